//! What the histories of consumer, share and Streams groups have in common: members, topics and group configs.

use chronik_base::{ErrorCode, Random};
use chronik_kafka_comparison::ANY_VERSION;
use chronik_protocol::Str;
use chronik_protocol::messages::create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use chronik_protocol::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use chronik_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};

use super::{GROUPS, name, pick, some};
use crate::namespace::{MemberState, Namespace};
use crate::template::RequestTemplate;

/// The topics and their partition counts. One, two or three members can divide the first evenly.
pub const TOPIC_SIZES: [(&str, i32); 3] = [("a", 6), ("b", 2), ("c", 1)];
/// The config resource type.
pub const GROUP: i8 = 32;
const SET: i8 = 0;
const DELETE: i8 = 1;

/// Valid and invalid group configs. None makes a response depend on timing.
const SETTINGS: &[(&str, &str)] = &[
    ("consumer.heartbeat.interval.ms", "6000"),
    ("consumer.heartbeat.interval.ms", "4999"),
    ("consumer.heartbeat.interval.ms", "15001"),
    ("consumer.session.timeout.ms", "50000"),
    ("consumer.session.timeout.ms", "60001"),
    ("consumer.session.timeout.ms", "soon"),
    ("consumer.assignment.interval.ms", "15001"),
    ("share.heartbeat.interval.ms", "7000"),
    ("share.session.timeout.ms", "44999"),
    ("share.record.lock.duration.ms", "20000"),
    ("share.record.lock.duration.ms", "3600001"),
    ("share.delivery.count.limit", "2"),
    ("share.delivery.count.limit", "11"),
    ("share.partition.max.record.locks", "99"),
    ("share.auto.offset.reset", "earliest"),
    ("share.auto.offset.reset", "by_duration:P9000D"),
    ("share.auto.offset.reset", "by_duration:-PT1H"),
    ("share.auto.offset.reset", "none"),
    ("share.isolation.level", "read_committed"),
    ("share.isolation.level", "dirty"),
    ("share.renew.acknowledge.enable", "false"),
    ("streams.heartbeat.interval.ms", "8000"),
    ("streams.session.timeout.ms", "50000"),
    ("streams.num.standby.replicas", "3"),
    ("streams.acceptable.recovery.lag", "5"),
    ("streams.task.offset.interval.ms", "20000"),
    ("streams.assignor.name", "none"),
    ("errors.deadletterqueue.topic.name", "__consumer_offsets"),
    ("no.such.setting", "1"),
];

/// The epoch that a member sends.
#[derive(Clone, Copy)]
pub enum Epoch {
    /// The latest that it received, plus an offset. A member that has none joins.
    Current(i32),
    Fixed(i32),
}

/// The member that sends a request.
#[derive(Clone, Copy)]
pub struct Sender {
    pub group: &'static str,
    pub member: &'static str,
    pub instance: Option<&'static str>,
    pub epoch: Epoch,
}

impl Sender {
    pub fn random(random: &mut Random) -> Self {
        let member =
            rarely(random, 40, &[""]).unwrap_or_else(|| pick(random, &["m0", "m0", "m1", "m1", "m2"]));
        // The last member is static. Others occasionally replace it, or try to.
        let instance = match rarely(random, 12, &[Some("i"), Some("i"), Some("j"), Some(""), None]) {
            Some(unusual) => unusual,
            None => (member == "m2").then_some("i"),
        };
        let epoch = match random.below(20) {
            0 | 1 => Epoch::Current(-1),
            2 => Epoch::Current(5),
            3..=6 => Epoch::Fixed(pick(random, &[0, 0, -1, -1, -1, -2, -2, -3])),
            _ => Epoch::Current(0),
        };
        Self { group: group(random), member, instance, epoch }
    }

    pub fn id(&self, namespace: &Namespace) -> Str {
        namespace.name(self.member)
    }

    pub fn instance_id(&self) -> Option<Str> {
        self.instance.map(Str::from_static)
    }

    pub fn state(&self, namespace: &Namespace) -> MemberState {
        namespace.member_states.get(&(self.group, self.member)).cloned().unwrap_or_default()
    }

    pub fn state_mut<'a>(&self, namespace: &'a mut Namespace) -> &'a mut MemberState {
        namespace.member_states.entry((self.group, self.member)).or_default()
    }

    pub fn epoch(&self, namespace: &Namespace) -> i32 {
        match (self.epoch, self.state(namespace).epoch) {
            (Epoch::Current(_), 0) => 0,
            (Epoch::Current(offset), epoch) => epoch.saturating_add(offset),
            (Epoch::Fixed(epoch), _) => epoch,
        }
    }

    /// Records the result of a heartbeat, and returns the member's state.
    pub fn learn<'a>(
        &self,
        namespace: &'a mut Namespace,
        error_code: i16,
        epoch: i32,
    ) -> &'a mut MemberState {
        let state = self.state_mut(namespace);
        if error_code == 0 {
            state.epoch = epoch.max(0);
        } else if error_code == ErrorCode::UnknownMemberId.code() {
            state.epoch = 0;
        }
        state
    }
}

/// Picks a group, usually the first.
pub fn group(random: &mut Random) -> &'static str {
    rarely(random, 15, &["h", "h", ""]).unwrap_or(GROUPS[0])
}

/// Picks one of `some` once in `times`.
pub fn rarely<T: Clone>(random: &mut Random, times: u64, some: &[T]) -> Option<T> {
    random.one_in(times).then(|| pick(random, some))
}

/// Creates the topics of [`TOPIC_SIZES`].
pub fn create_topics(_: &mut Random) -> RequestTemplate {
    // Records have old timestamps and must not expire.
    let retention = CreatableTopicConfig { name: "retention.ms".into(), value: Some("-1".into()) };
    let make = move |namespace: &Namespace| {
        let topic = |(name, num_partitions)| CreatableTopic {
            name: namespace.name(name),
            num_partitions,
            replication_factor: 1,
            configs: vec![retention.clone()],
            ..Default::default()
        };
        CreateTopicsRequest { topics: TOPIC_SIZES.map(topic).into(), ..Default::default() }
    };
    RequestTemplate::new(ANY_VERSION, make, |_, _| {})
}

/// Sets the configs of a resource, and deletes those without a value. `configs` gets the history's namespace.
pub fn set_configs(
    resource_type: i8,
    name: &'static str,
    configs: impl Fn(&Namespace) -> Vec<(&'static str, Option<Str>)> + 'static,
) -> RequestTemplate {
    let config = |(name, value): (&'static str, Option<Str>)| AlterableConfig {
        name: name.into(),
        config_operation: if value.is_some() { SET } else { DELETE },
        value,
    };
    let make = move |namespace: &Namespace| IncrementalAlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type,
            resource_name: namespace.name(name),
            configs: configs(namespace).into_iter().map(config).collect(),
        }],
        validate_only: false,
    };
    RequestTemplate::new(ANY_VERSION, make, |_, _| {})
}

pub fn describe_configs_of(resource_type: i8, name: &'static str) -> RequestTemplate {
    let make = move |namespace: &Namespace| DescribeConfigsRequest {
        resources: vec![DescribeConfigsResource {
            resource_type,
            resource_name: namespace.name(name),
            configuration_keys: None,
        }],
        ..Default::default()
    };
    RequestTemplate::new(ANY_VERSION, make, |_, _| {})
}

pub fn alter_configs(random: &mut Random) -> RequestTemplate {
    let configs = some(random, 2, |random| {
        let (name, value) = pick(random, SETTINGS);
        (name, (!random.one_in(8)).then(|| value.into()))
    });
    set_configs(GROUP, group(random), move |_| configs.clone())
}

pub fn describe_configs(random: &mut Random) -> RequestTemplate {
    describe_configs_of(GROUP, name(random, &GROUPS))
}
