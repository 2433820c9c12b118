//! Queries to the leaders of partitions: offsets, the ends of leader epochs, and producers.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::{ErrorCode, NodeId, Timestamp, TopicPartition};
use chronik_protocol::Str;
use chronik_protocol::messages::describe_producers::{
    DescribeProducersRequest, DescribeProducersResponse, ProducerState, TopicRequest,
};
use chronik_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use chronik_protocol::messages::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, OffsetForLeaderPartition, OffsetForLeaderTopic,
};

use super::batches::{BatchQuery, ItemRoutes, QueryBatch};
use super::cluster::Source;
use super::error::{ByPartition, SourceError, SourceResult};
use super::metadata::SourceMetadata;

/// The replica id of a consumer, to which only a leader responds.
const CONSUMER: i32 = -1;

const PARTITIONS_PER_REQUEST: usize = 2000;

/// An offset of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetBound {
    /// The log start offset, including tiered records.
    Start,
    /// The high watermark.
    End,
    /// The last stable offset, where the oldest open transaction starts.
    Stable,
    /// The first record from this time on, or `i64::MAX` if there is none.
    Time(Timestamp),
}

/// Where a leader epoch ends at the source (KIP-320).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SourceEpochEnd {
    /// The largest epoch up to the requested one, or -1 if the source does not know.
    pub leader_epoch: i32,
    /// The offset after that epoch's records, or -1.
    pub end_offset: i64,
}

/// An idempotent or transactional producer of a partition at the source (KIP-664).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SourceProducer {
    /// The producer id.
    pub id: i64,
    /// The producer epoch.
    pub epoch: i32,
    /// The sequence of its last record, or -1.
    pub last_sequence: i32,
    /// The timestamp of its last batch, in milliseconds since the epoch, or -1.
    pub last_timestamp: i64,
    /// The first offset of its open transaction.
    pub transaction_start: Option<i64>,
}

impl Source {
    /// Returns an offset of each partition, from its leader in `metadata`. No offset is negative.
    pub async fn offsets(
        &self,
        metadata: &SourceMetadata,
        partitions: &[TopicPartition],
        bound: OffsetBound,
    ) -> ByPartition<i64> {
        let routes = leaders(metadata, partitions);
        let mut offsets = self.query(&ListOffsetsQuery { metadata, bound }, routes).await;
        for (key, found) in &mut offsets {
            match (&found, bound) {
                (Ok(-1), OffsetBound::Time(_)) => *found = Ok(i64::MAX),
                (Ok(offset @ ..0), _) => {
                    *found = Err(SourceError::invalid(format!("{key} has the offset {offset}")))
                }
                _ => {}
            }
        }
        offsets
    }

    /// Returns where the given leader epoch of each partition ends. Kafka 2.1 and 2.2 require ClusterAction.
    pub async fn epoch_ends(
        &self,
        metadata: &SourceMetadata,
        epochs: &[(TopicPartition, i32)],
    ) -> ByPartition<SourceEpochEnd> {
        let epochs: BTreeMap<TopicPartition, i32> = epochs.iter().cloned().collect();
        let routes = leaders(metadata, epochs.keys());
        self.query(&EpochEndsQuery { metadata, epochs }, routes).await
    }

    /// Returns the producers of which each partition has state. Needs Kafka 2.8.
    pub async fn producers(
        &self,
        metadata: &SourceMetadata,
        partitions: &[TopicPartition],
    ) -> ByPartition<Vec<SourceProducer>> {
        let routes = leaders(metadata, partitions);
        self.query(&DescribeProducersQuery, routes).await
    }
}

fn leaders<'a>(
    metadata: &SourceMetadata,
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
) -> ItemRoutes<TopicPartition> {
    partitions.into_iter().map(|key| (key.clone(), leader(metadata, key).map(Some))).collect()
}

fn leader(metadata: &SourceMetadata, key: &TopicPartition) -> SourceResult<NodeId> {
    let leader = metadata.partition(&key.topic, key.partition)?.leader;
    leader.ok_or_else(|| SourceError::rejected(ErrorCode::LeaderNotAvailable.code(), None, key))
}

fn current_epoch(metadata: &SourceMetadata, key: &TopicPartition) -> i32 {
    metadata.partition(&key.topic, key.partition).map_or(-1, |partition| partition.current_leader_epoch)
}

/// Builds the topics of a request from sorted partitions.
fn by_topic<P, T>(
    keys: &[TopicPartition],
    partition: impl Fn(&TopicPartition) -> P,
    topic: impl Fn(Str, Vec<P>) -> T,
) -> Vec<T> {
    let build = |keys: &[TopicPartition]| {
        Some(topic(Str::from(&*keys.first()?.topic), keys.iter().map(&partition).collect()))
    };
    keys.chunk_by(|a, b| a.topic == b.topic).filter_map(build).collect()
}

struct ListOffsetsQuery<'a> {
    metadata: &'a SourceMetadata,
    bound: OffsetBound,
}

impl BatchQuery for ListOffsetsQuery<'_> {
    type Key = TopicPartition;
    type Value = i64;
    type Request = ListOffsetsRequest;

    /// Later versions only add other kinds of lookups.
    const VERSION_MAX: i16 = 6;

    fn batch_max(_: i16) -> usize {
        PARTITIONS_PER_REQUEST
    }

    fn request(&self, keys: &[TopicPartition]) -> ListOffsetsRequest {
        let partition = |key: &TopicPartition| ListOffsetsPartition {
            partition_index: key.partition,
            current_leader_epoch: current_epoch(self.metadata, key),
            timestamp: match self.bound {
                OffsetBound::Start => chronik_client::EARLIEST,
                OffsetBound::End | OffsetBound::Stable => chronik_client::LATEST,
                OffsetBound::Time(time_ms) => time_ms,
            },
        };
        ListOffsetsRequest {
            replica_id: CONSUMER,
            isolation_level: i8::from(self.bound == OffsetBound::Stable),
            topics: by_topic(keys, partition, |name, partitions| ListOffsetsTopic { name, partitions }),
            ..Default::default()
        }
    }

    fn read(response: ListOffsetsResponse, batch: &mut QueryBatch<'_, TopicPartition, i64>) {
        for topic in response.topics {
            let name: Arc<str> = topic.name.as_str().into();
            for found in topic.partitions {
                batch.set(TopicPartition::new(Arc::clone(&name), found.partition_index), |key| {
                    SourceError::check(found.error_code, None, format_args!("offsets of {key}"))?;
                    Ok(found.offset)
                });
            }
        }
    }
}

struct EpochEndsQuery<'a> {
    metadata: &'a SourceMetadata,
    epochs: BTreeMap<TopicPartition, i32>,
}

impl BatchQuery for EpochEndsQuery<'_> {
    type Key = TopicPartition;
    type Value = SourceEpochEnd;
    type Request = OffsetForLeaderEpochRequest;

    fn batch_max(_: i16) -> usize {
        PARTITIONS_PER_REQUEST
    }

    fn request(&self, keys: &[TopicPartition]) -> OffsetForLeaderEpochRequest {
        let partition = |key: &TopicPartition| OffsetForLeaderPartition {
            partition: key.partition,
            current_leader_epoch: current_epoch(self.metadata, key),
            leader_epoch: self.epochs.get(key).copied().unwrap_or(-1),
        };
        let topics =
            by_topic(keys, partition, |topic, partitions| OffsetForLeaderTopic { topic, partitions });
        OffsetForLeaderEpochRequest { replica_id: CONSUMER, topics }
    }

    fn read(
        response: OffsetForLeaderEpochResponse,
        batch: &mut QueryBatch<'_, TopicPartition, SourceEpochEnd>,
    ) {
        for topic in response.topics {
            let name: Arc<str> = topic.topic.as_str().into();
            for found in topic.partitions {
                batch.set(TopicPartition::new(Arc::clone(&name), found.partition), |key| {
                    SourceError::check(found.error_code, None, format_args!("leader epochs of {key}"))?;
                    Ok(SourceEpochEnd {
                        leader_epoch: found.leader_epoch.max(-1),
                        end_offset: found.end_offset.max(-1),
                    })
                });
            }
        }
    }
}

struct DescribeProducersQuery;

impl BatchQuery for DescribeProducersQuery {
    type Key = TopicPartition;
    type Value = Vec<SourceProducer>;
    type Request = DescribeProducersRequest;

    /// A partition can have thousands of producers.
    fn batch_max(_: i16) -> usize {
        100
    }

    fn request(&self, keys: &[TopicPartition]) -> DescribeProducersRequest {
        let topics = by_topic(
            keys,
            |key| key.partition,
            |name, partition_indexes| TopicRequest { name, partition_indexes },
        );
        DescribeProducersRequest { topics }
    }

    fn read(response: DescribeProducersResponse, batch: &mut QueryBatch<'_, TopicPartition, Self::Value>) {
        for topic in response.topics {
            let name: Arc<str> = topic.name.as_str().into();
            for found in topic.partitions {
                batch.set(TopicPartition::new(Arc::clone(&name), found.partition_index), |key| {
                    let message = found.error_message.as_deref();
                    SourceError::check(found.error_code, message, format_args!("producers of {key}"))?;
                    Ok(found.active_producers.iter().map(read_producer).collect())
                });
            }
        }
    }

    fn memory(producers: &Self::Value) -> usize {
        size_of_val(producers.as_slice())
    }
}

fn read_producer(state: &ProducerState) -> SourceProducer {
    SourceProducer {
        id: state.producer_id,
        epoch: state.producer_epoch,
        last_sequence: state.last_sequence,
        last_timestamp: state.last_timestamp.max(-1),
        transaction_start: (state.current_txn_start_offset >= 0).then_some(state.current_txn_start_offset),
    }
}
