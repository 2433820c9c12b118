//! Fixtures for unit tests.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::{TopicId, Uuid};
use chronik_meta::{
    Image, LinkCommand, LinkSettings, MirrorOrigin, MirrorStop, MirrorStopCause, NewLinkedPartition,
    NewLinkedTopic,
};

use crate::context::MirrorTopic;
use crate::report::{MirrorReport, MirrorReports};
use crate::source::{SourceConfig, SourceConfigOrigin, SourceMetadata, SourcePartition, SourceTopic};

pub(crate) const LINK: Uuid = Uuid([20; 16]);
pub(crate) const ORDERS: TopicId = Uuid([21; 16]);
pub(crate) const SOURCE_ORDERS: TopicId = Uuid([22; 16]);

/// Broker 1, the local topic "t", and the link "old" with the mirror "orders", which has two partitions in epoch 10.
pub(crate) fn linked_image() -> Image {
    let mut image = chronik_context::testing::image(1, &[]);
    let settings =
        Arc::new(LinkSettings { bootstrap_servers: vec!["source:9092".into()], ..Default::default() });
    let link = LinkCommand::Create {
        name: "old".into(),
        id: LINK,
        created: 0,
        source_cluster_id: "source".into(),
        settings,
    };
    image.apply(&link.into());
    let topic = NewLinkedTopic {
        link: LINK,
        name: "orders".into(),
        id: ORDERS,
        partitions: vec![NewLinkedPartition { replicas: vec![1], leader_epoch: 10 }; 2],
        source: MirrorOrigin { topic_id: SOURCE_ORDERS, ..Default::default() },
        ..Default::default()
    };
    image.apply(&LinkCommand::CreateTopic(Box::new(topic)).into());
    image
}

/// [`linked_image`] after all partitions of "orders" have stopped.
pub(crate) fn stopped_image(cause: MirrorStopCause) -> Image {
    let mut image = linked_image();
    let stop = MirrorStop { cause, at_ms: 0, local_offset: Some(5), source_offset: Some(3) };
    image.apply(&LinkCommand::StopTopic { topic: ORDERS, stop }.into());
    image
}

pub(crate) fn orders(image: &Image) -> MirrorTopic<'_> {
    (image.topic_by_id(&ORDERS).unwrap(), image.linked_topic(&ORDERS).unwrap())
}

/// A partition that has everything of an idle source.
pub(crate) fn caught_up(end: i64) -> MirrorReport {
    MirrorReport {
        leader_epoch: 10,
        log_end: end,
        high_watermark: end,
        source_end: Some(end),
        source_age_ms: Some(100),
        caught_up_age_ms: Some(100),
        ..Default::default()
    }
}

/// The reports of "orders", from partition 0 on.
pub(crate) fn reports(partitions: impl IntoIterator<Item = MirrorReport>) -> MirrorReports {
    MirrorReports {
        partitions: (0..).map(|index| (ORDERS, index)).zip(partitions).collect(),
        failures: Vec::new(),
    }
}

/// A source whose topics all have this id and partition count, in epoch 7.
pub(crate) fn source_metadata(names: &[&str], id: TopicId, count: usize) -> SourceMetadata {
    let partition =
        |_| SourcePartition { leader: Some(1), leader_epoch: 7, current_leader_epoch: 7, replicas: 1 };
    let topic = || SourceTopic { id, is_internal: false, partitions: (0..count).map(partition).collect() };
    let topics = names.iter().map(|name| ((*name).to_owned(), Ok(topic()))).collect();
    SourceMetadata { cluster_id: "source".into(), brokers: BTreeMap::new(), topics }
}

/// The configs of a source topic that inherits unlimited retention from its broker, and has these overrides.
pub(crate) fn source_configs(overrides: &[(&str, &str)]) -> BTreeMap<String, SourceConfig> {
    let config =
        |name: &str, value: &str, origin| (name.to_owned(), SourceConfig { value: value.to_owned(), origin });
    let mut configs = BTreeMap::from([
        config("cleanup.policy", "delete", SourceConfigOrigin::Default),
        config("retention.ms", "-1", SourceConfigOrigin::Broker),
        config("segment.bytes", "1048576", SourceConfigOrigin::Broker),
    ]);
    configs.extend(overrides.iter().map(|&(name, value)| config(name, value, SourceConfigOrigin::Topic)));
    configs
}
