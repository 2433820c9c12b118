//! Consumer, share and Streams groups. Tests that name a pull request of apache/kafka cover a bug that it fixed.

mod consumer;
mod migration;
mod share;
mod streams;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::{ErrorCode, TopicId, Uuid};
use chronik_coordinator::*;
use chronik_protocol::messages::consumer_group_heartbeat::{ConsumerGroupHeartbeatRequest, TopicPartitions};

use crate::harness::{GROUP, Harness, writes};

/// The id of topic `t`.
const T: TopicId = Uuid([b't'; 16]);

/// Topics whose names start with different letters, and the configs of all groups.
#[derive(Clone, Debug, Default)]
struct Cluster {
    topics: BTreeMap<&'static str, i32>,
    settings: GroupSettings,
}

impl MetadataView for Cluster {
    fn topic(&self, name: &str) -> Option<TopicView> {
        Some(TopicView {
            partitions: *self.topics.get(name)?,
            id: Uuid([name.as_bytes()[0]; 16]),
            name: name.into(),
        })
    }

    fn topic_by_id(&self, id: TopicId) -> Option<TopicView> {
        self.topics.keys().filter_map(|name| self.topic(name)).find(|topic| topic.id == id)
    }

    fn racks(&self, _topic: TopicId, _partition: i32) -> Vec<String> {
        Vec::new()
    }

    fn topics_version(&self) -> i64 {
        self.topics.len() as i64
    }

    fn settings(&self, _group: &str, _group_type: GroupType) -> GroupSettings {
        self.settings.clone()
    }
}

/// A coordinator whose writes succeed at once, with its log.
struct LoggedGroup {
    harness: Harness,
    cluster: Cluster,
    log: Vec<GroupRecord>,
    jobs: Vec<AssignmentJob>,
}

/// A member's epoch, and its partitions of `t` if the response has an assignment.
type Beat = Result<(i32, Option<Vec<i32>>), ErrorCode>;

impl LoggedGroup {
    /// Creates a cluster with topic `t`.
    fn new(partitions: i32) -> Self {
        let mut group =
            Self { harness: Harness::new(), cluster: Cluster::default(), log: Vec::new(), jobs: Vec::new() };
        group.set_topic("t", partitions);
        group
    }

    fn set_topic(&mut self, name: &'static str, partitions: i32) {
        self.cluster.topics.insert(name, partitions);
        self.harness.handle(Event::MetadataChanged(Arc::new(self.cluster.clone())));
    }

    fn complete(&mut self, actions: Vec<Action>) -> Option<GroupResponse> {
        let actions = self.harness.persist_all(actions);
        self.log.extend(writes(&actions).into_iter().flat_map(|(_, records)| records).cloned());
        self.jobs.extend(
            actions.iter().filter_map(|action| {
                if let Action::Assign(job) = action { Some(*job.clone()) } else { None }
            }),
        );
        actions.into_iter().find_map(|action| match action {
            Action::Reply { request, response } if request == self.harness.last() => Some(response),
            _ => None,
        })
    }

    /// Returns `None` if the response is still pending.
    fn send(&mut self, request: GroupRequest) -> Option<GroupResponse> {
        let actions = self.harness.send(request);
        self.complete(actions)
    }

    fn pass(&mut self, ms: u64) {
        let actions = self.harness.pass(ms);
        self.complete(actions);
    }

    fn execute(&mut self, operation: ModernOperation) -> Result<ModernResponse, ErrorCode> {
        match self.send(modern(operation)) {
            Some(GroupResponse::Modern(result)) => {
                result.map(|response| *response).map_err(|error| error.code)
            }
            other => panic!("{other:?}"),
        }
    }

    fn heartbeat(&mut self, request: ConsumerGroupHeartbeatRequest) -> Beat {
        match self.execute(ModernOperation::ConsumerHeartbeat(HeartbeatSender::default(), request, None))? {
            ModernResponse::ConsumerHeartbeat(response) => {
                let topics = response.assignment.map(|assignment| assignment.topic_partitions.into_iter());
                let of_t = topics.map(|topics| {
                    topics.filter(|topic| topic.topic_id == T).flat_map(|topic| topic.partitions)
                });
                Ok((response.member_epoch, of_t.map(Iterator::collect)))
            }
            other => panic!("{other:?}"),
        }
    }

    /// Sends a heartbeat of a member that owns these partitions of `t`, and that sends all fields.
    fn beat(&mut self, member: &str, epoch: i32, owned: &[i32]) -> Beat {
        self.heartbeat(full(member, epoch, owned))
    }

    /// Replaces the coordinator with one that loads the log, or only the last record of each key.
    fn fail_over(&mut self, is_compacted: bool) {
        let key = |record: &GroupRecord| match record {
            GroupRecord::Modern { key, .. } => key.clone(),
            GroupRecord::GroupMetadata { .. } => Bytes::new(),
            GroupRecord::OffsetCommit { partition, .. } => partition.to_string().into(),
        };
        let last: BTreeMap<Bytes, usize> = self.log.iter().map(key).zip(0..).collect();
        let now = self.harness.now;
        self.harness = Harness::loading(CoordinatorConfig::default());
        self.harness.now = now;
        self.harness.handle(Event::MetadataChanged(Arc::new(self.cluster.clone())));
        for (at, record) in self.log.iter().enumerate() {
            if !is_compacted || last[&key(record)] == at {
                self.harness.coordinator.load_record(record.clone());
            }
        }
        assert_eq!(self.harness.coordinator.loaded(now), []);
    }
}

fn modern(operation: ModernOperation) -> GroupRequest {
    GroupRequest::Modern(Box::new(ModernRequest { group_id: GROUP.into(), operation }))
}

fn full(member: &str, epoch: i32, owned: &[i32]) -> ConsumerGroupHeartbeatRequest {
    let owned = (!owned.is_empty()).then(|| TopicPartitions { topic_id: T, partitions: owned.to_vec() });
    ConsumerGroupHeartbeatRequest {
        member_id: member.into(),
        member_epoch: epoch,
        rebalance_timeout_ms: 10_000,
        subscribed_topic_names: Some(vec!["t".into()]),
        topic_partitions: Some(owned.into_iter().collect()),
        ..ConsumerGroupHeartbeatRequest::default()
    }
}

fn assigned(epoch: i32, partitions: &[i32]) -> Beat {
    Ok((epoch, Some(partitions.to_vec())))
}
