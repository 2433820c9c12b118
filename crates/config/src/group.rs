//! The table of group configs (resource type 32): Kafka's names, and the node settings that hold their defaults and
//! bounds.

use std::collections::BTreeMap;

use crate::error::ConfigError;
use crate::setting::{Unit, ValueType};
use crate::settings::Settings;
use crate::suggest::{nearest, suggestion};
use crate::value::{self, FromValue, Style, Value};

/// One config of a group.
#[derive(Clone, Copy, Debug)]
pub struct GroupSetting {
    /// Kafka's name.
    pub name: &'static str,
    /// The value's type and range.
    pub kind: ValueType,
    /// The unit of a plain number.
    pub unit: Unit,
    pub(crate) default: GroupDefault,
    /// The node setting that holds the minimum.
    min: Option<&'static str>,
    /// The node setting that holds the maximum.
    max: Option<&'static str>,
    /// True if DescribeConfigs lists the config only when it is set, as in Kafka.
    pub(crate) internal: bool,
    /// The description, in a sentence or two.
    pub doc: &'static str,
}

/// The source of a group config's default.
#[derive(Clone, Copy, Debug)]
pub(crate) enum GroupDefault {
    /// The node setting with this name.
    Node(&'static str),
    /// This value.
    Fixed(&'static str),
}

macro_rules! group_settings {
    ($($(#[doc = $doc:literal])+ $field:ident: $ty:ty = $name:literal, $kind:expr, $unit:ident,
        $source:ident($default:literal), $min:expr, $max:expr $(, $internal:ident)?;)*) => {
        /// A group's effective configs as plain fields: its overrides, otherwise the node's defaults.
        #[derive(Clone, Debug, PartialEq)]
        pub struct GroupConfig {
            $($(#[doc = $doc])+ #[doc = concat!("\n\nConfig `", $name, "`.")] pub $field: $ty,)*
        }

        static GROUP_SETTINGS: &[GroupSetting] = &[
            $(GroupSetting {
                name: $name,
                kind: $kind,
                unit: Unit::$unit,
                default: GroupDefault::$source($default),
                min: $min,
                max: $max,
                internal: group_settings!(@internal $($internal)?),
                doc: concat!($($doc),+),
            }),*
        ];

        impl GroupConfig {
            fn from_lookup(get: impl Fn(&str) -> Option<Value>) -> Self {
                Self {
                    $($field: <$ty as FromValue>::from_value(get($name).as_ref()).unwrap_or_default(),)*
                }
            }
        }

        #[cfg(test)]
        fn fits(get: impl Fn(&str) -> Option<Value>) -> Vec<(&'static str, bool)> {
            vec![$(($name, <$ty as FromValue>::from_value(get($name).as_ref()).is_some())),*]
        }
    };
    (@internal internal) => { true };
    (@internal) => { false };
}

group_settings! {
    /// A member of a consumer group is removed if it sends no heartbeat for this long.
    consumer_session_timeout_ms: i32 = "consumer.session.timeout.ms", ValueType::int_from(1), Millis,
        Node("group.consumer.session.timeout.ms"), Some("group.consumer.min.session.timeout.ms"), Some("group.consumer.max.session.timeout.ms");
    /// The heartbeat interval of the members of a consumer group.
    consumer_heartbeat_interval_ms: i32 = "consumer.heartbeat.interval.ms", ValueType::int_from(1), Millis,
        Node("group.consumer.heartbeat.interval.ms"), Some("group.consumer.min.heartbeat.interval.ms"), Some("group.consumer.max.heartbeat.interval.ms");
    /// The minimum time between two computations of the assignment of a consumer group.
    consumer_assignment_interval_ms: i32 = "consumer.assignment.interval.ms", ValueType::int_from(0), Millis,
        Node("group.consumer.assignment.interval.ms"), Some("group.consumer.min.assignment.interval.ms"), Some("group.consumer.max.assignment.interval.ms");
    /// Compute the assignments of a large group in the background.
    consumer_assignor_offload_enable: bool = "consumer.assignor.offload.enable", ValueType::Bool, None,
        Fixed("true"), None, None, internal;
    /// A member of a share group is removed if it sends no heartbeat for this long.
    share_session_timeout_ms: i32 = "share.session.timeout.ms", ValueType::int_from(1), Millis,
        Node("group.share.session.timeout.ms"), Some("group.share.min.session.timeout.ms"), Some("group.share.max.session.timeout.ms");
    /// The heartbeat interval of the members of a share group.
    share_heartbeat_interval_ms: i32 = "share.heartbeat.interval.ms", ValueType::int_from(1), Millis,
        Node("group.share.heartbeat.interval.ms"), Some("group.share.min.heartbeat.interval.ms"), Some("group.share.max.heartbeat.interval.ms");
    /// The minimum time between two computations of the assignment of a share group.
    share_assignment_interval_ms: i32 = "share.assignment.interval.ms", ValueType::int_from(0), Millis,
        Node("group.share.assignment.interval.ms"), Some("group.share.min.assignment.interval.ms"), Some("group.share.max.assignment.interval.ms");
    /// Compute the assignments of a large group in the background.
    share_assignor_offload_enable: bool = "share.assignor.offload.enable", ValueType::Bool, None,
        Fixed("true"), None, None, internal;
    /// How long a member holds an acquired record before the record becomes available again.
    share_record_lock_duration_ms: i32 = "share.record.lock.duration.ms", ValueType::int_from(1000), Millis,
        Node("group.share.record.lock.duration.ms"), Some("group.share.min.record.lock.duration.ms"), Some("group.share.max.record.lock.duration.ms");
    /// The maximum number of delivery attempts for a record.
    share_delivery_count_limit: i32 = "share.delivery.count.limit", ValueType::int_from(2), None,
        Node("group.share.delivery.count.limit"), Some("group.share.min.delivery.count.limit"), Some("group.share.max.delivery.count.limit");
    /// The maximum number of in-flight records per partition.
    share_partition_max_record_locks: i32 = "share.partition.max.record.locks", ValueType::int_from(100), None,
        Node("group.share.partition.max.record.locks"), Some("group.share.min.partition.max.record.locks"), Some("group.share.max.partition.max.record.locks");
    /// Where a share group starts in a partition for which it has no state: `earliest`, `latest`, or `by_duration:` and
    /// an ISO 8601 duration before the present, such as `by_duration:PT1H`.
    share_auto_offset_reset: ShareOffsetReset = "share.auto.offset.reset", ValueType::Text, None,
        Fixed("latest"), None, None;
    /// With `read_committed`, records of open and aborted transactions are not delivered.
    share_isolation_level: String = "share.isolation.level", ValueType::Choice(&["read_committed", "read_uncommitted"]), None,
        Fixed("read_uncommitted"), None, None;
    /// Allow members to renew their acquisition locks (KIP-1222).
    share_renew_acknowledge_enable: bool = "share.renew.acknowledge.enable", ValueType::Bool, None,
        Fixed("true"), None, None;
    /// How long a record waits for its second delivery. With 0, every redelivery is immediate.
    share_retry_backoff_ms: i32 = "share.retry.backoff.ms", ValueType::int_from(0), Millis,
        Fixed("0"), None, None;
    /// The factor by which that delay grows with each delivery.
    share_retry_backoff_multiplier: f64 = "share.retry.backoff.multiplier", ValueType::Double { min: 1.0, max: 1000.0 }, None,
        Fixed("2.0"), None, None;
    /// The delay grows up to this.
    share_retry_backoff_max_ms: i32 = "share.retry.backoff.max.ms", ValueType::int_from(0), Millis,
        Fixed("3600000"), None, None;
    /// Each record's delay is extended at random, by up to this part of it.
    share_retry_backoff_jitter: f64 = "share.retry.backoff.jitter", ValueType::Double { min: 0.0, max: 1.0 }, None,
        Fixed("0.0"), None, None;
    /// The name of the record header with the time before which a share group does not deliver the record. If empty, no
    /// record is delayed.
    share_delay_header: String = "share.delay.header", ValueType::Text, None,
        Fixed(""), None, None;
    /// The topic to which a share group writes records that were rejected or reached the delivery count limit
    /// (KIP-1191). If empty, there is none.
    errors_deadletterqueue_topic_name: String = "errors.deadletterqueue.topic.name", ValueType::Text, None,
        Fixed(""), None, None;
    /// Copy the key and value of a record to the dead-letter topic, in addition to the headers that identify it.
    errors_deadletterqueue_copy_record_enable: bool = "errors.deadletterqueue.copy.record.enable", ValueType::Bool, None,
        Fixed("false"), None, None;
    /// A member of a Streams group is removed if it sends no heartbeat for this long.
    streams_session_timeout_ms: i32 = "streams.session.timeout.ms", ValueType::int_from(1), Millis,
        Node("group.streams.session.timeout.ms"), Some("group.streams.min.session.timeout.ms"), Some("group.streams.max.session.timeout.ms");
    /// The heartbeat interval of the members of a Streams group.
    streams_heartbeat_interval_ms: i32 = "streams.heartbeat.interval.ms", ValueType::int_from(1), Millis,
        Node("group.streams.heartbeat.interval.ms"), Some("group.streams.min.heartbeat.interval.ms"), Some("group.streams.max.heartbeat.interval.ms");
    /// The minimum time between two computations of the assignment of a Streams group.
    streams_assignment_interval_ms: i32 = "streams.assignment.interval.ms", ValueType::int_from(0), Millis,
        Node("group.streams.assignment.interval.ms"), Some("group.streams.min.assignment.interval.ms"), Some("group.streams.max.assignment.interval.ms");
    /// Accepted but has no effect: the coordinator computes assignments itself.
    streams_assignor_offload_enable: bool = "streams.assignor.offload.enable", ValueType::Bool, None,
        Fixed("true"), None, None, internal;
    /// How long a new Streams group waits for more members before its first assignment.
    streams_initial_rebalance_delay_ms: i32 = "streams.initial.rebalance.delay.ms", ValueType::int_from(0), Millis,
        Node("group.streams.initial.rebalance.delay.ms"), None, None;
    /// The number of standby replicas of each stateful task.
    streams_num_standby_replicas: i32 = "streams.num.standby.replicas", ValueType::int_from(0), None,
        Node("group.streams.num.standby.replicas"), None, Some("group.streams.max.standby.replicas");
    /// The client tags across whose values standby replicas are spread.
    streams_rack_aware_assignment_tags: Vec<String> = "streams.rack.aware.assignment.tags", ValueType::List(&[]), None,
        Node("group.streams.rack.aware.assignment.tags"), None, None;
    /// The task assignor.
    streams_assignor_name: String = "streams.assignor.name", ValueType::Choice(&["sticky"]), None,
        Fixed("sticky"), None, None;
    /// How often members report the changelog offsets of their tasks.
    streams_task_offset_interval_ms: i32 = "streams.task.offset.interval.ms", ValueType::int_from(15_000), Millis,
        Fixed("60000"), None, None, internal;
    /// Accepted but has no effect: there are no warm-up tasks.
    streams_num_warmup_replicas: i32 = "streams.num.warmup.replicas", ValueType::Int { min: 0, max: 20 }, None,
        Fixed("2"), None, None, internal;
    /// Accepted but has no effect: there are no warm-up tasks.
    streams_acceptable_recovery_lag: i64 = "streams.acceptable.recovery.lag", ValueType::long_from(0), None,
        Fixed("10000"), None, None, internal;
}

/// The first data format in which share groups store due times.
pub const DELAYS_DATA_FORMAT: u16 = 6;

/// Returns whether a group config needs [`DELAYS_DATA_FORMAT`].
pub fn is_delay_setting(name: &str) -> bool {
    name.starts_with("share.retry.") || name.starts_with("share.delay.")
}

/// Returns every group config.
pub fn group_settings() -> &'static [GroupSetting] {
    GROUP_SETTINGS
}

/// Looks up a group config by name.
pub fn group_setting(name: &str) -> Option<&'static GroupSetting> {
    GROUP_SETTINGS.iter().find(|setting| setting.name == name)
}

/// Where a share group starts in a partition for which it has no state (`share.auto.offset.reset`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum ShareOffsetReset {
    /// At the log start offset.
    Earliest,
    /// At the end of the log.
    #[default]
    Latest,
    /// At the first record that is at most this many milliseconds old. The number fits an `i64`.
    ByDuration(u64),
}

impl ShareOffsetReset {
    fn parse(text: &str) -> Option<Self> {
        match text {
            "earliest" => Some(Self::Earliest),
            "latest" => Some(Self::Latest),
            _ => iso_duration_ms(text.strip_prefix("by_duration:")?).map(Self::ByDuration),
        }
    }
}

impl FromValue for ShareOffsetReset {
    fn from_value(value: Option<&Value>) -> Option<Self> {
        Self::parse(&String::from_value(value)?)
    }
}

/// Parses an ISO 8601 duration of the form `PnDTnHnMn.nS`, in which each part is optional, into milliseconds.
fn iso_duration_ms(text: &str) -> Option<u64> {
    let text = text.to_ascii_uppercase();
    let text = text.strip_prefix('P').filter(|rest| !rest.is_empty() && !rest.ends_with('T'))?;
    let (date, time) = text.split_once('T').unwrap_or((text, ""));
    let units: [&[(char, u64)]; 2] = [&[('D', 86_400_000)], &[('H', 3_600_000), ('M', 60_000), ('S', 1_000)]];
    let mut total = 0u64;
    for (mut rest, units) in [date, time].into_iter().zip(units) {
        for (letter, unit_ms) in units {
            let Some((number, after)) = rest.split_once(*letter) else { continue };
            let (whole, fraction) = number.split_once('.').filter(|_| *letter == 'S').unwrap_or((number, ""));
            if fraction.len() > 9 || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
                return None;
            }
            let fraction_ms: u64 = format!("{fraction:0<3.3}").parse().ok()?;
            let whole_ms = whole.parse::<u64>().ok()?.checked_mul(*unit_ms)?;
            total = total.checked_add(whole_ms)?.checked_add(fraction_ms)?;
            rest = after;
        }
        if !rest.is_empty() {
            return None;
        }
    }
    i64::try_from(total).is_ok().then_some(total)
}

impl GroupSetting {
    /// Parses a value in Kafka's wire form. The error uses Kafka's wording.
    pub fn parse(&self, text: &str) -> Result<Value, ConfigError> {
        value::parse(self.kind, self.unit, text, Style::Kafka)
            .map_err(|problem| ConfigError::topic(self.name, text, &problem))
    }

    /// Returns the value for groups without an override.
    pub fn default_value(&self, settings: &Settings) -> Value {
        let value = match self.default {
            GroupDefault::Node(name) => settings.get(name).cloned(),
            GroupDefault::Fixed(text) => self.parse(text).ok(),
        };
        value.unwrap_or(Value::Text(String::new()))
    }

    /// Returns the minimum and the maximum that the node allows.
    fn bounds(&self, settings: &Settings) -> (i64, i64) {
        let get = |name: Option<&str>| i64::from_value(settings.get(name?));
        (get(self.min).unwrap_or(i64::MIN), get(self.max).unwrap_or(i64::MAX))
    }

    /// Returns the effective value. An override is limited to the node's bounds, which may have changed since it was
    /// set.
    pub(crate) fn effective(&self, overrides: &BTreeMap<String, String>, settings: &Settings) -> Value {
        match overrides.get(self.name).and_then(|text| self.parse(text).ok()) {
            Some(Value::Int(number)) => {
                let (min, max) = self.bounds(settings);
                Value::Int(number.min(max).max(min))
            }
            Some(value) => value,
            None => self.default_value(settings),
        }
    }

    fn validate(&self, text: &str, settings: &Settings) -> Result<(), ConfigError> {
        let (name, (min, max)) = (self.name, self.bounds(settings));
        let problem = match (name, self.parse(text)?) {
            (_, Value::Int(number)) if !(min..=max).contains(&number) => {
                let range = match self.min {
                    Some(_) => format!("in the range {min} to {max} inclusive"),
                    None => format!("less than or equal to {max}"),
                };
                let bound = if number < min { self.min } else { self.max }.unwrap_or_default();
                return Err(ConfigError::conflict(format!(
                    "{name} must be {range}. To allow {number}, change the node setting {bound}."
                )));
            }
            ("share.auto.offset.reset", Value::Text(text)) if ShareOffsetReset::parse(&text).is_none() => {
                "Value must be earliest, latest, or by_duration: and an ISO 8601 duration, such as by_duration:PT1H".to_owned()
            }
            ("errors.deadletterqueue.topic.name", Value::Text(topic)) if topic.starts_with("__") => {
                "DLQ topic name must not start with '__'".to_owned()
            }
            ("errors.deadletterqueue.topic.name", Value::Text(topic)) if !topic.is_empty() => {
                let Err(problem) = chronik_base::topic_name(&topic) else { return Ok(()) };
                problem
            }
            // Parsing drops duplicate and empty entries.
            (_, Value::List(tags)) if !text.trim().is_empty() && tags.len() != text.split(',').count() => {
                "Value must not contain duplicate or empty tag keys".to_owned()
            }
            _ => return Ok(()),
        };
        Err(ConfigError::topic(name, text, &problem))
    }
}

impl GroupConfig {
    /// Resolves the configuration of a group with `overrides`, on a node with `settings`. An unparsable override is
    /// treated as unset. A heartbeat interval that is not below its session timeout, which node settings can cause,
    /// becomes a third of it.
    pub fn resolve(overrides: &BTreeMap<String, String>, settings: &Settings) -> Self {
        let mut config = Self::as_configured(overrides, settings);
        for (_, session, heartbeat) in config.timeouts() {
            if *heartbeat >= session {
                *heartbeat = (session / 3).max(1);
            }
        }
        config
    }

    fn as_configured(overrides: &BTreeMap<String, String>, settings: &Settings) -> Self {
        Self::from_lookup(|name| Some(group_setting(name)?.effective(overrides, settings)))
    }

    /// Returns the session timeout and the heartbeat interval of each group type.
    fn timeouts(&mut self) -> [(&'static str, i32, &mut i32); 3] {
        [
            ("consumer", self.consumer_session_timeout_ms, &mut self.consumer_heartbeat_interval_ms),
            ("share", self.share_session_timeout_ms, &mut self.share_heartbeat_interval_ms),
            ("streams", self.streams_session_timeout_ms, &mut self.streams_heartbeat_interval_ms),
        ]
    }
}

/// Validates the configs of a group as Kafka does: every name is known, every value is within the node's bounds, and
/// session timeouts exceed heartbeat intervals. The error is the `INVALID_CONFIG` message.
pub fn validate_group(overrides: &BTreeMap<String, String>, settings: &Settings) -> Result<(), ConfigError> {
    for (name, text) in overrides {
        group_setting(name)
            .ok_or_else(|| ConfigError::unknown_group_setting(name))?
            .validate(text, settings)?;
    }
    for (group_type, session, heartbeat) in GroupConfig::as_configured(overrides, settings).timeouts() {
        let names =
            [format!("{group_type}.session.timeout.ms"), format!("{group_type}.heartbeat.interval.ms")];
        if *heartbeat >= session && names.iter().any(|name| overrides.contains_key(name)) {
            let [first, second] = names;
            return Err(ConfigError::conflict(format!(
                "{first} must be greater than {second}, but they are {session} and {heartbeat}."
            )));
        }
    }
    Ok(())
}

impl ConfigError {
    pub(crate) fn unknown_group_setting(name: &str) -> Self {
        let near = nearest(name, group_settings().iter().map(|setting| setting.name));
        Self(format!("Unknown group config name: {name}{}", suggestion(near.map(str::to_owned))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node;

    fn overrides(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn every_default_fits_its_field_and_its_bounds() {
        let settings = Settings::defaults();
        for (name, fits) in fits(|name| Some(group_setting(name)?.default_value(&settings))) {
            assert!(fits, "{name}");
        }
        for setting in GROUP_SETTINGS {
            setting.validate(&setting.default_value(&settings).to_string(), &settings).unwrap();
            for bound in setting.min.iter().chain(&setting.max) {
                assert!(node::setting(bound).is_some_and(|bound| !bound.inert), "{bound}");
            }
        }
    }

    #[test]
    fn invalid_configs_are_rejected_with_the_remedy() {
        let settings = Settings::from_pairs(&[("group.share.min.session.timeout.ms", "1")]).unwrap();
        for (name, value, expected) in [
            (
                "consumer.session.timeout.ms",
                "1",
                "45000 to 60000 inclusive. To allow 1, change the node setting group.consumer.min.",
            ),
            (
                "streams.num.standby.replicas",
                "3",
                "equal to 2. To allow 3, change the node setting group.streams.max.",
            ),
            ("share.session.timeout.ms", "1000", "greater than share.heartbeat.interval.ms"),
            ("share.auto.offset.reset", "none", "by_duration:PT1H"),
            ("share.isolation.levl", "x", "did you mean share.isolation.level?"),
            ("errors.deadletterqueue.topic.name", "__dlq", "must not start with"),
            ("errors.deadletterqueue.topic.name", "a b", "Invalid value a b"),
            ("streams.rack.aware.assignment.tags", "a, a", "duplicate"),
        ] {
            let error = validate_group(&overrides(&[(name, value)]), &settings).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn contradictory_node_settings_still_give_a_usable_config() {
        let settings = Settings::from_pairs(&[
            ("group.consumer.heartbeat.interval.ms", "50000"),
            ("group.share.min.session.timeout.ms", "70000"),
        ])
        .unwrap();
        let own = overrides(&[("share.session.timeout.ms", "50000"), ("share.delivery.count.limit", "20")]);
        let config = GroupConfig::resolve(&own, &settings);
        assert_eq!(config.consumer_heartbeat_interval_ms, 15_000);
        assert_eq!((config.share_session_timeout_ms, config.share_delivery_count_limit), (70_000, 10));
    }

    #[test]
    fn durations_are_iso_8601() {
        for (text, ms) in
            [("PT1H", 3_600_000), ("p2d", 172_800_000), ("P1DT1M1.5S", 86_461_500), ("PT0.0019S", 1)]
        {
            assert_eq!(iso_duration_ms(text), Some(ms), "{text}");
        }
        for text in [
            "",
            "P",
            "PT",
            "P1DT",
            "P1H",
            "PT1S1M",
            "PT-1S",
            "-PT1S",
            "PT1.5H",
            "PT1.xS",
            "P999999999999999D",
        ] {
            assert_eq!(iso_duration_ms(text), None, "{text}");
        }
    }
}
