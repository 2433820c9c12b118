//! The validated metadata of a source.

use std::collections::BTreeMap;

use chronik_base::{ErrorCode, NodeId, TopicId};
use chronik_protocol::messages::metadata::{MetadataResponse, MetadataResponseBroker, MetadataResponseTopic};

use super::error::{ByName, SourceError, SourceErrorKind, SourceResult, printable};

/// Earlier brokers can report a stale leader epoch until the next election (KAFKA-9212).
const RELIABLE_EPOCHS_VERSION: i16 = 9;

const BROKERS_MAX: usize = 2000;
const HOST_BYTES_MAX: usize = 255;

/// One broker's view of the source, which may be older than a previous one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SourceMetadata {
    /// The cluster id.
    pub cluster_id: String,
    /// The `HOST:PORT` of each live broker.
    pub brokers: BTreeMap<NodeId, String>,
    /// The requested topics, or all that the link's principal may describe.
    pub topics: ByName<SourceTopic>,
}

/// A topic at the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceTopic {
    /// The topic id; zero before Kafka 2.8.
    pub id: TopicId,
    /// Whether the source marks the topic as internal.
    pub is_internal: bool,
    /// The partitions by index; at least one.
    pub partitions: Vec<SourcePartition>,
}

/// A partition at the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SourcePartition {
    /// The leader, if there is one.
    pub leader: Option<NodeId>,
    /// The reported leader epoch, or -1.
    pub leader_epoch: i32,
    /// The epoch to send in requests. It is -1 before Kafka 2.4, where a stale one would fence them all.
    pub current_leader_epoch: i32,
    /// The number of replicas.
    pub replicas: usize,
}

impl SourceMetadata {
    /// Validates the response to a request for `names`.
    pub(super) fn read(
        cluster_id: &str,
        names: Option<&[&str]>,
        version: i16,
        response: MetadataResponse,
    ) -> SourceResult<Self> {
        let brokers = read_brokers(&response.brokers)?;
        let omitted = SourceError::invalid("Metadata omits a requested topic");
        let mut topics: ByName<SourceTopic> =
            names.unwrap_or_default().iter().map(|name| ((*name).to_owned(), Err(omitted.clone()))).collect();
        for topic in response.topics {
            let name = topic.name.as_deref().unwrap_or_default().to_owned();
            if names.is_none() {
                check_topic_name(&name)?;
            } else if !topics.contains_key(&name) {
                continue;
            }
            let topic = read_topic(&name, version, topic);
            topics.insert(name, topic);
        }
        Ok(Self { cluster_id: cluster_id.to_owned(), brokers, topics })
    }

    /// Returns a partition.
    ///
    /// # Errors
    /// The topic's error, or `UNKNOWN_TOPIC_OR_PARTITION`.
    pub fn partition(&self, topic: &str, index: i32) -> SourceResult<&SourcePartition> {
        let unknown = || {
            SourceError::rejected(ErrorCode::UnknownTopicOrPartition.code(), None, format!("{topic}-{index}"))
        };
        let found = self.topics.get(topic).ok_or_else(unknown)?.as_ref().map_err(SourceError::clone)?;
        usize::try_from(index).ok().and_then(|index| found.partitions.get(index)).ok_or_else(unknown)
    }
}

pub(super) fn check_topic_name(name: &str) -> SourceResult<()> {
    match chronik_base::topic_name(name) {
        Ok(_) => Ok(()),
        Err(_) => Err(SourceError::invalid(format!("\"{}\" is not a topic name", printable(name)))),
    }
}

fn read_brokers(brokers: &[MetadataResponseBroker]) -> SourceResult<BTreeMap<NodeId, String>> {
    match brokers.len() {
        // Such a broker also lists no topics, which must not look like their deletion.
        0 => Err(SourceError::new(
            SourceErrorKind::Unreachable,
            "the source lists no brokers: wait until it has started",
        )),
        1..=BROKERS_MAX => brokers.iter().map(read_broker).collect(),
        count => Err(SourceError::invalid(format!("{count} brokers exceed the limit of {BROKERS_MAX}"))),
    }
}

fn read_broker(broker: &MetadataResponseBroker) -> SourceResult<(NodeId, String)> {
    let host = broker.host.trim_matches(['[', ']']);
    let address = chronik_client::broker_address(host, broker.port);
    if host.len() <= HOST_BYTES_MAX
        && chronik_base::parse_servers(&address).is_ok_and(|all| all == [address.as_str()])
    {
        return Ok((broker.node_id, address));
    }
    let message = format!(
        "broker {} of the source advertises the invalid address {}: correct its advertised.listeners",
        broker.node_id,
        printable(&address)
    );
    Err(SourceError::new(SourceErrorKind::InvalidResponse, message))
}

fn read_topic(name: &str, version: i16, mut topic: MetadataResponseTopic) -> SourceResult<SourceTopic> {
    SourceError::check(topic.error_code, None, format_args!("topic {name}"))?;
    topic.partitions.sort_unstable_by_key(|partition| partition.partition_index);
    let has_gap =
        topic.partitions.iter().zip(0_i32..).any(|(partition, index)| partition.partition_index != index);
    if has_gap || topic.partitions.is_empty() {
        // A ZooKeeper cluster propagates the partitions of a new or deleted topic separately.
        let (code, problem) = (ErrorCode::LeaderNotAvailable.code(), "its list of partitions is incomplete");
        return Err(SourceError::rejected(code, Some(problem), format_args!("topic {name}")));
    }
    let partitions = topic.partitions.iter().map(|partition| {
        let leader_epoch = partition.leader_epoch.max(-1);
        SourcePartition {
            leader: (partition.leader_id >= 0).then_some(partition.leader_id),
            leader_epoch,
            current_leader_epoch: if version >= RELIABLE_EPOCHS_VERSION { leader_epoch } else { -1 },
            replicas: partition.replica_nodes.len(),
        }
    });
    Ok(SourceTopic { id: topic.topic_id, is_internal: topic.is_internal, partitions: partitions.collect() })
}
