//! The Kafka APIs of the modelled source. It has no fetch sessions, and its groups have no members.

use std::cell::RefMut;

use bytes::Bytes;
use chronik_base::{Chunk, ErrorCode, NodeId};
use chronik_protocol::messages::api_versions::{ApiVersion, ApiVersionsResponse};
use chronik_protocol::messages::describe_configs::*;
use chronik_protocol::messages::describe_groups::*;
use chronik_protocol::messages::describe_share_group_offsets::*;
use chronik_protocol::messages::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, FetchableTopicResponse, PartitionData,
};
use chronik_protocol::messages::find_coordinator::FindCoordinatorResponse;
use chronik_protocol::messages::list_groups::{ListGroupsResponse, ListedGroup};
use chronik_protocol::messages::list_offsets::*;
use chronik_protocol::messages::metadata::*;
use chronik_protocol::messages::offset_fetch::*;
use chronik_protocol::messages::offset_for_leader_epoch::*;
use chronik_protocol::messages::produce::*;
use chronik_protocol::{ApiKey, Decode, Encode, Reader, RequestHeader, Str, response_frame};

use super::log::ModelLog;
use super::{BROKERS, EVENTS, FOLLOWING_GROUP, MOVED_GROUP, ModelSource, TOPICS};
use crate::clients::connection::{Reply, concat, message};
use crate::clients::consumer::EARLIEST;
use crate::host::network::{CLIENTS, address_of};
use crate::host::time::{after_ms, now_us, sleep_ms};
use crate::host::trace::{OrFail, ensure, fail};
use crate::host::{chance, within};
use crate::plan::{PartitionId, Topic};

/// The `config_source` of a value that is set on the topic.
const TOPIC_CONFIG: i8 = 1;

struct ReceivedRequest {
    key: ApiKey,
    header: RequestHeader,
}

impl ReceivedRequest {
    fn decode<R: Decode>(&self, mut body: Reader) -> R {
        R::decode(&mut body, self.header.api_version).or_fail("the source got a malformed request")
    }

    fn respond(&self, body: impl Encode) -> Bytes {
        concat(&response_frame(self.key, self.header.api_version, self.header.correlation_id, &body))
            .split_off(4)
    }
}

fn topic_named(name: &str) -> Option<Topic> {
    TOPICS.into_iter().find(|topic| topic.name() == name)
}

fn code_of<T>(result: &Reply<T>) -> i16 {
    result.as_ref().err().map_or(0, |error| error.code())
}

pub(super) struct ModelBroker {
    pub(super) source: &'static ModelSource,
    pub(super) id: NodeId,
}

impl ModelBroker {
    /// Request and response are frames without their length.
    pub(super) async fn handle(&self, frame: Bytes) -> Bytes {
        let mut body = Reader::new(frame);
        let header = RequestHeader::decode(&mut body).or_fail("the source got a malformed header");
        let request = ReceivedRequest { key: header.key().or_fail("the source got an unknown API"), header };
        match request.key {
            ApiKey::ApiVersions => request.respond(self.api_versions()),
            ApiKey::Metadata => request.respond(self.metadata(request.decode(body))),
            ApiKey::Fetch => request.respond(self.fetch(request.decode(body)).await),
            ApiKey::Produce => request.respond(self.produce(request.decode(body))),
            ApiKey::ListOffsets => request.respond(self.list_offsets(request.decode(body))),
            ApiKey::OffsetForLeaderEpoch => request.respond(self.epoch_ends(request.decode(body))),
            ApiKey::DescribeConfigs => request.respond(describe_configs(request.decode(body))),
            ApiKey::ListGroups => request.respond(self.list_groups()),
            ApiKey::DescribeGroups => request.respond(describe_groups(request.decode(body))),
            ApiKey::OffsetFetch => request.respond(self.group_offsets()),
            ApiKey::DescribeShareGroupOffsets => request.respond(self.start_offsets()),
            ApiKey::FindCoordinator => {
                request.respond(message!(FindCoordinatorResponse { node_id: self.source.coordinator.get() }))
            }
            other => fail(format_args!("a link sends {other}, which its source does not offer")),
        }
    }

    fn api_versions(&self) -> ApiVersionsResponse {
        let highest = [
            (ApiKey::ApiVersions, 3),
            (ApiKey::Fetch, self.source.versions.0),
            (ApiKey::Metadata, self.source.versions.1),
            (ApiKey::Produce, 9),
            (ApiKey::ListOffsets, 6),
            (ApiKey::OffsetForLeaderEpoch, 4),
            (ApiKey::DescribeConfigs, 4),
            (ApiKey::ListGroups, 4),
            (ApiKey::DescribeGroups, 5),
            (ApiKey::OffsetFetch, 7),
            (ApiKey::DescribeShareGroupOffsets, 0),
            (ApiKey::FindCoordinator, 3),
        ];
        let apis =
            highest.map(|(key, max_version)| ApiVersion { api_key: key.code(), min_version: 0, max_version });
        message!(ApiVersionsResponse { api_keys: apis.into() })
    }

    fn metadata(&self, request: MetadataRequest) -> MetadataResponse {
        let names: Vec<Str> = match request.topics {
            Some(topics) => topics.into_iter().filter_map(|topic| topic.name).collect(),
            None => TOPICS.iter().map(|topic| Str::from(topic.name())).collect(),
        };
        let host = Str::from(address_of(CLIENTS).ip().to_string());
        let broker = |node_id: NodeId| MetadataResponseBroker {
            node_id,
            host: host.clone(),
            port: 9_092 + node_id,
            rack: None,
        };
        let topics = names.into_iter().map(|name| self.topic_metadata(name)).collect();
        message!(MetadataResponse {
            brokers: BROKERS.map(broker).into(),
            cluster_id: Some("model".into()),
            topics
        })
    }

    fn topic_metadata(&self, name: Str) -> MetadataResponseTopic {
        let Some(topic) = topic_named(&name) else {
            let error_code = ErrorCode::UnknownTopicOrPartition.code();
            return message!(MetadataResponseTopic { name: Some(name), error_code });
        };
        let partitions = topic.partitions().into_iter().map(|partition| {
            let (leader_id, leader_epoch) = self.source.log(partition).advertised_leadership();
            message!(MetadataResponsePartition {
                partition_index: partition.index,
                leader_id,
                leader_epoch,
                replica_nodes: BROKERS.into()
            })
        });
        let topic_id = self.source.topic_ids[&topic];
        message!(MetadataResponseTopic { name: Some(name), topic_id, partitions: partitions.collect() })
    }

    /// Returns a log that this broker leads in `epoch`, where -1 is any.
    fn led_log(&self, topic: &str, index: i32, epoch: i32) -> Reply<RefMut<'static, ModelLog>> {
        let topic = topic_named(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let log = self.source.log(PartitionId { topic, index });
        let (leader, current) = log.leadership;
        if leader != self.id {
            Err(ErrorCode::NotLeaderOrFollower)
        } else if (0..current).contains(&epoch) {
            Err(ErrorCode::FencedLeaderEpoch)
        } else if epoch > current {
            Err(ErrorCode::UnknownLeaderEpoch)
        } else {
            Ok(log)
        }
    }

    async fn fetch(&self, request: FetchRequest) -> FetchResponse {
        ensure!(request.isolation_level == 0, "a link fetches with read_committed");
        let deadline_us = after_ms(request.max_wait_ms as u64);
        loop {
            if let Some(delay_us @ 1_000..) = self.source.quota_until_us.get().checked_sub(now_us()) {
                return message!(FetchResponse { throttle_time_ms: (delay_us / 1_000) as i32 });
            }
            let responses =
                Vec::from_iter(request.topics.iter().map(|topic| self.fetch_topic(topic, request.max_bytes)));
            let has_result =
                |data: &PartitionData| data.error_code != 0 || data.records.iter().flatten().next().is_some();
            if responses.iter().flat_map(|topic| &topic.partitions).any(has_result) || now_us() >= deadline_us
            {
                return message!(FetchResponse { responses });
            }
            sleep_ms(within(1..40)).await;
        }
    }

    fn fetch_topic(&self, topic: &FetchTopic, max_bytes: i32) -> FetchableTopicResponse {
        let by_id = self.source.topic_ids.iter().find(|(_, id)| **id == topic.topic_id);
        let name = by_id.map_or(topic.topic.as_str(), |(known, _)| known.name());
        let partitions = topic.partitions.iter().map(|wanted| {
            let data = self.fetch_partition(name, wanted, max_bytes).unwrap_or_else(|error| {
                message!(PartitionData { error_code: error.code(), high_watermark: -1 })
            });
            PartitionData { partition_index: wanted.partition, ..data }
        });
        FetchableTopicResponse {
            topic: topic.topic.clone(),
            topic_id: topic.topic_id,
            partitions: partitions.collect(),
        }
    }

    fn fetch_partition(&self, topic: &str, wanted: &FetchPartition, max_bytes: i32) -> Reply<PartitionData> {
        let log = self.led_log(topic, wanted.partition, wanted.current_leader_epoch)?;
        let records = log.read(wanted.fetch_offset, wanted.partition_max_bytes.min(max_bytes) as usize)?;
        Ok(message!(PartitionData {
            high_watermark: log.end,
            last_stable_offset: log.stable_end(),
            log_start_offset: log.start,
            records: Some(if records.is_empty() { Vec::new() } else { vec![Chunk::Bytes(records)] })
        }))
    }

    fn produce(&self, request: ProduceRequest) -> ProduceResponse {
        ensure!(request.acks == -1, "a link forwards with acks={}", request.acks);
        let responses = request.topic_data.iter().map(|topic| {
            let partitions = topic.partition_data.iter().map(|data| {
                let offset = self.append(&topic.name, data);
                message!(PartitionProduceResponse {
                    index: data.index,
                    error_code: code_of(&offset),
                    base_offset: offset.unwrap_or(-1)
                })
            });
            message!(TopicProduceResponse {
                name: topic.name.clone(),
                partition_responses: partitions.collect()
            })
        });
        message!(ProduceResponse { responses: responses.collect() })
    }

    fn append(&self, topic: &str, data: &PartitionProduceData) -> Reply<i64> {
        let offset =
            self.led_log(topic, data.index, -1)?.produce(data.records.as_deref().unwrap_or_default())?;
        if !self.source.is_reliable.get() && chance(5) {
            Err(ErrorCode::NotEnoughReplicasAfterAppend)
        } else {
            Ok(offset)
        }
    }

    fn list_offsets(&self, request: ListOffsetsRequest) -> ListOffsetsResponse {
        let topics = request.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|wanted| {
                let log = self.led_log(&topic.name, wanted.partition_index, wanted.current_leader_epoch);
                let offset = log.map(|log| match (wanted.timestamp, request.isolation_level) {
                    (EARLIEST, _) => log.start,
                    (_, 0) => log.end,
                    _ => log.stable_end(),
                });
                message!(ListOffsetsPartitionResponse {
                    partition_index: wanted.partition_index,
                    error_code: code_of(&offset),
                    offset: offset.unwrap_or(-1)
                })
            });
            ListOffsetsTopicResponse { name: topic.name.clone(), partitions: partitions.collect() }
        });
        message!(ListOffsetsResponse { topics: topics.collect() })
    }

    fn epoch_ends(&self, request: OffsetForLeaderEpochRequest) -> OffsetForLeaderEpochResponse {
        let topics = request.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|wanted| {
                let log = self.led_log(&topic.topic, wanted.partition, wanted.current_leader_epoch);
                let error_code = code_of(&log);
                let (leader_epoch, end_offset) =
                    log.map_or((-1, -1), |log| log.epoch_end(wanted.leader_epoch));
                EpochEndOffset { error_code, partition: wanted.partition, leader_epoch, end_offset }
            });
            OffsetForLeaderTopicResult { topic: topic.topic.clone(), partitions: partitions.collect() }
        });
        message!(OffsetForLeaderEpochResponse { topics: topics.collect() })
    }

    fn is_coordinator(&self) -> bool {
        self.source.coordinator.get() == self.id
    }

    fn list_groups(&self) -> ListGroupsResponse {
        let all = [(FOLLOWING_GROUP, ""), (MOVED_GROUP, ""), (&*self.source.queue, "share")];
        let groups = all.into_iter().filter(|_| self.is_coordinator()).map(|(id, protocol)| {
            message!(ListedGroup {
                group_id: id.into(),
                protocol_type: protocol.into(),
                group_state: "Empty".into()
            })
        });
        message!(ListGroupsResponse { groups: groups.collect() })
    }

    fn start_offsets(&self) -> DescribeShareGroupOffsetsResponse {
        let (partition_index, start_offset) = (EVENTS.index, self.source.queue_start.get());
        let partitions =
            vec![message!(DescribeShareGroupOffsetsResponsePartition { partition_index, start_offset })];
        let topic_name = EVENTS.topic.name().into();
        let group = message!(DescribeShareGroupOffsetsResponseGroup {
            group_id: self.source.queue.as_str().into(),
            topics: vec![message!(DescribeShareGroupOffsetsResponseTopic { topic_name, partitions })],
            error_code: if self.is_coordinator() { 0 } else { ErrorCode::NotCoordinator.code() }
        });
        message!(DescribeShareGroupOffsetsResponse { groups: vec![group] })
    }

    fn group_offsets(&self) -> OffsetFetchResponse {
        if !self.is_coordinator() {
            return message!(OffsetFetchResponse { error_code: ErrorCode::NotCoordinator.code() });
        }
        let (partition_index, committed_offset) = (EVENTS.index, self.source.group_offset.get());
        let partitions = vec![message!(OffsetFetchResponsePartition { partition_index, committed_offset })];
        let topics = vec![OffsetFetchResponseTopic { name: EVENTS.topic.name().into(), partitions }];
        message!(OffsetFetchResponse { topics })
    }
}

fn describe_configs(request: DescribeConfigsRequest) -> DescribeConfigsResponse {
    let results = request.resources.into_iter().map(|resource| {
        let DescribeConfigsResource { resource_type, resource_name, .. } = resource;
        let policy = if resource_name == Topic::SourceTable.name() { "compact" } else { "delete" };
        let configs = [("cleanup.policy", policy), ("retention.ms", "604800000")].map(|(name, value)| {
            message!(DescribeConfigsResourceResult {
                name: name.into(),
                value: Some(value.into()),
                config_source: TOPIC_CONFIG
            })
        });
        message!(DescribeConfigsResult { resource_type, resource_name, configs: configs.into() })
    });
    message!(DescribeConfigsResponse { results: results.collect() })
}

fn describe_groups(request: DescribeGroupsRequest) -> DescribeGroupsResponse {
    let empty = |group_id| message!(DescribedGroup { group_id, group_state: "Empty".into() });
    message!(DescribeGroupsResponse { groups: request.groups.into_iter().map(empty).collect() })
}
