//! The rules of the tiered storage settings (KIP-405, KIP-950, KIP-1241).

use std::collections::BTreeMap;

use crate::error::ConfigError;
use crate::remote_urls::{FOLLOW, URL};
use crate::settings::Settings;
use crate::topic::TopicConfig;
use crate::value::Value;

/// The local retention that stands for the total retention.
const AS_TOTAL_RETENTION: i64 = -2;
/// The copy lag that stands for the local retention.
const AS_LOCAL_RETENTION: i64 = -1;

impl TopicConfig {
    /// Returns the local retention as (milliseconds, bytes), with -2 resolved to the total retention. A negative value
    /// is unlimited.
    pub fn local_retention(&self) -> (i64, i64) {
        let resolve = |local, total| if local == AS_TOTAL_RETENTION { total } else { local };
        (
            resolve(self.local_retention_ms, self.retention_ms),
            resolve(self.local_retention_bytes, self.retention_bytes),
        )
    }

    /// Returns the upload delay (KIP-1241) as (milliseconds, bytes), with -1 resolved to the local retention. Records
    /// are eligible for upload once they are that old, or once that many bytes follow them. So 0 in either means no
    /// delay. A negative value never makes records eligible.
    pub fn copy_lag(&self) -> (i64, i64) {
        let (local_ms, local_bytes) = self.local_retention();
        let resolve = |lag, local| if lag == AS_LOCAL_RETENTION { local } else { lag };
        (resolve(self.remote_copy_lag_ms, local_ms), resolve(self.remote_copy_lag_bytes, local_bytes))
    }
}

/// Validates a topic with `remote.storage.enable=true`. Apart from read replicas and compaction, the checks, their
/// order and their messages are Kafka's.
pub(crate) fn validate_tiered_topic(config: &TopicConfig, settings: &Settings) -> Result<(), ConfigError> {
    if settings.get(URL).is_none() {
        return Err(ConfigError::conflict(format!(
            "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log \
             storage. Set {URL} on every node to enable it."
        )));
    }
    if settings.get(FOLLOW).is_some() {
        return Err(ConfigError::conflict(format!(
            "This cluster is a read replica ({FOLLOW}), so it uploads nothing: remove remote.storage.enable=true."
        )));
    }
    let (local_ms, local_bytes) = config.local_retention();
    if config.cleanup_policy.compact
        && (local_ms, local_bytes) != (config.retention_ms, config.retention_bytes)
    {
        return Err(ConfigError::conflict(
            "A compacted topic stays whole on the local disks, and the object store has a copy of it: set \
             local.retention.ms and local.retention.bytes to -2."
                .to_owned(),
        ));
    }
    let limits = [
        ("bytes", config.retention_bytes, local_bytes, config.remote_copy_lag_bytes),
        ("ms", config.retention_ms, local_ms, config.remote_copy_lag_ms),
    ];
    for (unit, total, local, _) in limits {
        let problem = match local {
            _ if total < 0 => continue,
            -1 => format!("Value must not be -1 as retention.{unit} value is set as {total}."),
            _ if local > total => {
                format!("Value must not be more than retention.{unit} property value: {total}")
            }
            _ => continue,
        };
        return Err(ConfigError::topic(&format!("local.retention.{unit}"), &local.to_string(), &problem));
    }
    for (unit, _, local, lag) in limits {
        if local >= 0 && lag > local {
            let problem = format!("Value must not exceed local.retention.{unit} (effective value: {local})");
            return Err(ConfigError::topic(&format!("remote.copy.lag.{unit}"), &lag.to_string(), &problem));
        }
    }
    for (unit, total, local, _) in limits {
        if config.remote_log_copy_disable && local != total {
            return Err(ConfigError::conflict(format!(
                "When `remote.log.copy.disable` is set to true, the `local.retention.{unit}` and `retention.{unit}` \
                 must be set to the identical value because there will be no more logs copied to the remote storage."
            )));
        }
    }
    Ok(())
}

/// Validates the transition between two sets of a topic's overrides, as Kafka does (KIP-950).
/// [`validate_topic`](crate::validate_topic) checks `after` itself.
///
/// # Errors
/// `remote.storage.enable` is turned off or deleted without `remote.log.delete.on.disable=true` in `after`, or a tiered
/// topic becomes compacted.
pub fn validate_topic_change(
    before: &BTreeMap<String, String>,
    after: &BTreeMap<String, String>,
    settings: &Settings,
) -> Result<(), ConfigError> {
    let (before, after) = (TopicConfig::resolve(before, settings), TopicConfig::resolve(after, settings));
    if before.remote_storage_enable && !after.remote_storage_enable && !after.remote_log_delete_on_disable {
        return Err(ConfigError::conflict(
            "It is invalid to disable remote storage without deleting remote data. If you want to keep the remote \
             data and turn to read only, please set `remote.storage.enable=true,remote.log.copy.disable=true`. If \
             you want to disable remote storage and delete all remote data, please set \
             `remote.storage.enable=false,remote.log.delete.on.disable=true`."
                .to_owned(),
        ));
    }
    let stays_tiered = before.remote_storage_enable && after.remote_storage_enable;
    if stays_tiered && after.cleanup_policy.compact && !before.cleanup_policy.compact {
        return Err(ConfigError::conflict(
            "A topic with remote.storage.enable=true cannot change to cleanup.policy=compact, because records that are \
             only in the object store cannot be compacted: copy them to a new compacted topic."
                .to_owned(),
        ));
    }
    Ok(())
}

/// Returns an error if a setting needs an object store, but none is configured.
pub(crate) fn missing_url(settings: &Settings) -> Option<ConfigError> {
    let is_on = |name: &&str| settings.get(name).is_some_and(|value| *value != Value::Bool(false));
    let switch = ["remote.log.storage.system.enable", FOLLOW].into_iter().find(is_on)?;
    settings.get(URL).is_none().then(|| {
        ConfigError::conflict(format!(
            "{switch} is set ({}): tiered storage needs an object store: set {URL}, for example to s3://BUCKET/PREFIX",
            settings.source(switch)
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::remote_urls::ENDPOINT;
    use crate::{NodeConfig, Sources, validate_topic};

    /// Parses `NAME=VALUE` pairs that are separated by spaces.
    fn overrides(pairs: &str) -> BTreeMap<String, String> {
        let pairs = pairs.split(' ').filter_map(|pair| pair.split_once('='));
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    #[test]
    fn local_retention_and_copy_lag_are_resolved() {
        for (pairs, local, lag) in [
            ("", (604_800_000, -1), (0, -1)),
            ("retention.ms=9 retention.bytes=8 remote.copy.lag.ms=-1", (9, 8), (9, 8)),
            ("local.retention.ms=5 local.retention.bytes=4 remote.copy.lag.ms=-1", (5, 4), (5, 4)),
            ("retention.ms=-1 remote.copy.lag.ms=-1 remote.copy.lag.bytes=3", (-1, -1), (-1, 3)),
        ] {
            let config = TopicConfig::resolve(&overrides(pairs), &Settings::defaults());
            assert_eq!((config.local_retention(), config.copy_lag()), (local, lag), "{pairs}");
        }
    }

    #[test]
    fn tiered_topics_are_validated_as_in_kafka() {
        let settings = Settings::from_pairs(&[(URL, "file:///remote")]).unwrap();
        let check =
            |pairs| validate_topic(&overrides(&format!("remote.storage.enable=true {pairs}")), &settings);
        for (pairs, expected) in [
            ("cleanup.policy=compact,delete local.retention.ms=5", "stays whole on the local disks"),
            ("retention.ms=5 local.retention.ms=6", "must not be more than retention.ms property value: 5"),
            ("retention.bytes=5 local.retention.bytes=-1", "not be -1 as retention.bytes value is set as 5."),
            ("retention.ms=5 remote.copy.lag.ms=6", "not exceed local.retention.ms (effective value: 5)"),
            ("local.retention.bytes=0 remote.copy.lag.bytes=1", "1 for configuration remote.copy.lag.bytes"),
            ("remote.log.copy.disable=true local.retention.ms=5", "`local.retention.ms` and `retention.ms`"),
            ("remote.log.copy.disable=true local.retention.bytes=5", "`local.retention.bytes` and"),
        ] {
            let error = check(pairs).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
            assert_eq!(validate_topic(&overrides(pairs), &settings), Ok(()), "{pairs}");
        }
        for pairs in [
            "",
            "cleanup.policy=",
            "cleanup.policy=compact",
            "retention.ms=5 local.retention.ms=5 remote.copy.lag.ms=5 remote.log.copy.disable=true",
            "retention.ms=-1 local.retention.ms=-1 remote.copy.lag.ms=7 local.retention.bytes=9",
            "remote.log.copy.disable=true",
        ] {
            assert_eq!(check(pairs), Ok(()), "{pairs}");
        }
        let error = validate_topic(&overrides("remote.storage.enable=true"), &Settings::defaults());
        assert!(error.unwrap_err().to_string().contains(URL));
    }

    #[test]
    fn disabling_requires_deleting_the_remote_data() {
        let is_allowed = |before, after| {
            validate_topic_change(&overrides(before), &overrides(after), &Settings::defaults()).is_ok()
        };
        let on = "remote.storage.enable=true";
        assert!(is_allowed("", on) && is_allowed(on, on) && is_allowed("", "remote.storage.enable=false"));
        assert!(!is_allowed(on, "") && !is_allowed(on, "remote.storage.enable=false"));
        assert!(!is_allowed("remote.storage.enable=true remote.log.delete.on.disable=true", ""));
        assert!(is_allowed(on, "remote.log.delete.on.disable=true"));
        let compacted = "remote.storage.enable=true cleanup.policy=compact";
        assert!(is_allowed("", compacted) && is_allowed(compacted, on) && !is_allowed(on, compacted));
    }

    #[test]
    fn invalid_urls_are_rejected_without_showing_them() {
        for url in ["file:///a@b", "s3://bucket", "s3://bucket/a/b", "gs://b_1/p", "az://container/p"] {
            let settings =
                Settings::from_pairs(&[(URL, url), (ENDPOINT, "http://[::1]:9000/account")]).unwrap();
            assert_eq!(NodeConfig::from_settings(&settings).remote_storage_url.as_deref(), Some(url));
        }
        for (name, scheme) in [(URL, "s3"), (URL, "file"), (ENDPOINT, "https")] {
            let rests = ["key:s3cr3t@host", "s3cr3t/x@host", "host/p?sig=s3cr3t", "/p#s3cr3t", "s3cr3t x"];
            let urls = rests.map(|rest| format!("{scheme}://{rest}"));
            for url in urls.iter().map(String::as_str).chain(["s3cr3t", "ftp://s3cr3t"]) {
                let error = Settings::from_pairs(&[(name, url)]).unwrap_err().to_string();
                assert!(error.starts_with(name) && !error.contains("s3cr3t"), "{error}");
            }
        }
    }

    #[test]
    fn kafkas_switch_requires_a_url() {
        let load = |text: &str| {
            let file = Some(("server.properties".to_owned(), text.to_owned()));
            Settings::load(&Sources { file, ..Sources::default() })
        };
        let on = "remote.log.storage.system.enable=true\n";
        assert!(load(on).unwrap_err().to_string().contains("set remote.storage.url"));
        let settings = load(&format!("{on}{URL}=s3://bucket\nremote.storage.ca.file=/ca.pem")).unwrap();
        assert_eq!(NodeConfig::from_settings(&settings).remote_storage_ca_file, Some("/ca.pem".into()));
    }
}
