//! Classic, consumer and Streams groups of two members. They must keep their offsets, and settle after the faults.
//! The group simulation checks the assignment protocols in depth.

use chronik_base::ErrorCode;
use chronik_protocol::Str;
use chronik_protocol::messages::consumer_group_heartbeat::{ConsumerGroupHeartbeatRequest, TopicPartitions};
use chronik_protocol::messages::heartbeat::HeartbeatRequest;
use chronik_protocol::messages::join_group::*;
use chronik_protocol::messages::leave_group::LeaveGroupRequest;
use chronik_protocol::messages::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, Subtopology, TaskIds, Topology,
};
use chronik_protocol::messages::sync_group::*;

use super::connection::{Destination, Reply, SimulatedClient, check, is_retriable, message};
use super::offsets::Committer;
use crate::host::time::sleep_ms;
use crate::host::trace::ensure;
use crate::host::{chance, reach, within};
use crate::plan::{GroupKind, PartitionId, Topic};
use crate::world::{World, eventually};

struct GroupClient {
    client: SimulatedClient,
    committer: Committer,
    kind: GroupKind,
    group: &'static str,
    id: Str,
    /// The generation or member epoch; 0 while it must join.
    epoch: i32,
    assigned: Vec<i32>,
}

pub async fn run(world: &'static World, kind: GroupKind) {
    let group: &str = format!("{kind:?}").leak();
    let [mut first, mut second] = [0, 1].map(|index| GroupClient {
        client: SimulatedClient::new(world),
        committer: Committer::new(group, index),
        kind,
        group,
        id: if kind == GroupKind::Classic { Str::default() } else { format!("member-{index}").into() },
        epoch: 0,
        assigned: Vec::new(),
    });
    tokio::join!(first.run(), second.run());
    eventually(60_000, async || {
        let results = tokio::join!(first.poll_repeatedly(), second.poll_repeatedly());
        let mut assigned = [&first.assigned[..], &second.assigned].concat();
        assigned.sort_unstable();
        let is_settled = results == (Ok(()), Ok(())) && assigned == [0, 1];
        is_settled.then_some(()).ok_or(format!("group {group} has the partitions {assigned:?}: {results:?}"))
    })
    .await;
}

/// A request that needs a feature has succeeded.
pub fn check_enabled(world: &World, feature: &str) {
    let is_enabled = || world.image().feature(feature) > 0;
    // The node may have crashed before another learned of the change.
    ensure!(is_enabled() || !world.is_unfinalized.get(), "a request succeeds before {feature} is enabled");
}

impl GroupClient {
    async fn run(&mut self) {
        while !self.client.world.is_ending.get() {
            if self.poll().await.is_ok() && chance(10) {
                let _ = self.commit_stale().await;
            }
            sleep_ms(within(200..1_000)).await;
        }
    }

    /// Commits in an earlier generation, or after leaving. Both must be rejected.
    async fn commit_stale(&mut self) -> Reply {
        let (mut id, mut epoch) = (self.id.clone(), self.epoch);
        if self.kind != GroupKind::Classic {
            self.leave().await?;
        } else if epoch > 1 && chance(50) {
            epoch -= 1;
        } else {
            self.leave().await?;
            // As in Kafka, only the next rebalance stores this departure, so a new coordinator may still know the member.
            id = "unknown".into();
        }
        reach("a stale member commits");
        self.committer.commit_stale(&mut self.client, id, epoch).await;
        Ok(())
    }

    async fn leave(&mut self) -> Reply {
        (self.epoch, self.assigned) = (-1, Vec::new());
        let result = match self.kind {
            GroupKind::Classic => {
                let request = message!(LeaveGroupRequest {
                    group_id: self.group.into(),
                    member_id: std::mem::take(&mut self.id)
                });
                self.client
                    .send(Destination::Group(self.group), (2, &request), |got| check(got.error_code))
                    .await
            }
            GroupKind::Streams => self.streams_heartbeat().await,
            _ => self.consumer_heartbeat().await,
        };
        (self.epoch, self.assigned) = (0, Vec::new());
        result
    }

    /// A member must notice a rebalance while the other waits for it.
    async fn poll_repeatedly(&mut self) -> Reply {
        for _ in 0..2 {
            let _ = self.poll().await;
            sleep_ms(200).await;
        }
        self.poll().await
    }

    async fn poll(&mut self) -> Reply {
        let result = match self.kind {
            GroupKind::Classic => self.classic_heartbeat().await,
            GroupKind::Streams => self.streams_heartbeat().await,
            _ => self.consumer_heartbeat().await,
        };
        if let Some(error) = result.err().filter(|error| !is_retriable(*error)) {
            use ErrorCode::*;
            let must_join = matches!(
                error,
                UnknownMemberId
                    | FencedMemberEpoch
                    | RebalanceInProgress
                    | IllegalGeneration
                    | MemberIdRequired
            );
            let is_gated = error == UnsupportedVersion && self.client.world.plan.is_unfinalized;
            ensure!(must_join || is_gated, "a member of group {} is rejected with {error:?}", self.group);
            (self.epoch, self.assigned) = (0, Vec::new());
            if self.kind == GroupKind::Classic && error == UnknownMemberId {
                self.id = Str::default();
            }
        }
        result?;
        self.committer.commit(&mut self.client, self.id.clone(), self.epoch).await
    }

    async fn classic_heartbeat(&mut self) -> Reply {
        let (to, group_id, member_id) = (Destination::Group(self.group), self.group.into(), self.id.clone());
        if self.epoch > 0 {
            let request = message!(HeartbeatRequest { group_id, generation_id: self.epoch, member_id });
            match self.client.send(to, (4, &request), |got| check(got.error_code)).await {
                Err(ErrorCode::RebalanceInProgress) => self.epoch = 0,
                result => return result,
            }
        }
        let request = JoinGroupRequest {
            group_id: self.group.into(),
            session_timeout_ms: 6_000,
            rebalance_timeout_ms: 2_000,
            member_id: self.id.clone(),
            protocol_type: "simulated".into(),
            protocols: vec![message!(JoinGroupRequestProtocol { name: "alternate".into() })],
            ..Default::default()
        };
        let joined = self.client.send(to, (3, &request), |got| check(got.error_code).map(|()| got)).await?;
        self.id = joined.member_id;
        let assignments = joined.members.iter().zip(0..).map(|(member, first)| SyncGroupRequestAssignment {
            member_id: member.member_id.clone(),
            assignment: (first..2).step_by(joined.members.len()).collect(),
        });
        let (generation_id, assignments) = (joined.generation_id, assignments.collect());
        let request = message!(SyncGroupRequest {
            group_id: request.group_id,
            generation_id,
            member_id: self.id.clone(),
            assignments
        });
        let assigned =
            self.client.send(to, (3, &request), |got| check(got.error_code).map(|()| got.assignment)).await?;
        (self.epoch, self.assigned) = (generation_id, assigned.into_iter().map(i32::from).collect());
        Ok(())
    }

    async fn consumer_heartbeat(&mut self) -> Reply {
        let topic_id = self.client.world.key_of(PartitionId { topic: Topic::Events, index: 0 }).topic_id;
        let owned = TopicPartitions { topic_id, partitions: self.assigned.clone() };
        let request = ConsumerGroupHeartbeatRequest {
            group_id: self.group.into(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: 5_000,
            subscribed_topic_names: Some(vec![Topic::Events.name().into()]),
            topic_partitions: Some(Vec::from_iter((!self.assigned.is_empty()).then_some(owned))),
            ..Default::default()
        };
        let to = Destination::Group(self.group);
        let response = self.client.send(to, (1, &request), |got| check(got.error_code).map(|()| got)).await?;
        check_enabled(self.client.world, "group.version");
        self.epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            self.assigned =
                assignment.topic_partitions.into_iter().flat_map(|topic| topic.partitions).collect();
        }
        Ok(())
    }

    async fn streams_heartbeat(&mut self) -> Reply {
        let source = message!(Subtopology {
            subtopology_id: "0".into(),
            source_topics: vec![Topic::Events.name().into()]
        });
        let owned = TaskIds { subtopology_id: "0".into(), partitions: self.assigned.clone() };
        let request = StreamsGroupHeartbeatRequest {
            group_id: self.group.into(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: 5_000,
            topology: (self.epoch == 0).then(|| Topology { epoch: 0, subtopologies: vec![source] }),
            active_tasks: Some(Vec::from_iter((!self.assigned.is_empty()).then_some(owned))),
            standby_tasks: Some(Vec::new()),
            warmup_tasks: Some(Vec::new()),
            process_id: Some(self.id.clone()),
            ..Default::default()
        };
        let to = Destination::Group(self.group);
        let response = self.client.send(to, (0, &request), |got| check(got.error_code).map(|()| got)).await?;
        check_enabled(self.client.world, "streams.version");
        self.epoch = response.member_epoch;
        if let Some(tasks) = response.active_tasks {
            self.assigned = tasks.into_iter().flat_map(|tasks| tasks.partitions).collect();
        }
        Ok(())
    }
}
