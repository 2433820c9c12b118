//! Members that use the classic protocol, with an eager or a cooperative assignor.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::{ErrorCode, Random};
use chronik_coordinator::{
    GroupRequest, GroupResponse, HeartbeatRequest, JoinGroupMember, JoinGroupRequest, JoinGroupResponse,
    LeaveGroupRequest, MemberIdentity, SyncGroupRequest,
};
use chronik_protocol::messages::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, TopicPartition,
};
use chronik_protocol::{decode_member_payload, encode_payload};

use crate::distributions::Distributions;
use crate::member::MemberProcess;
use crate::metadata::{
    GROUP, HEARTBEAT_MS, PartitionSet, SESSION_MS, TOPICS, by_topic, flatten, topic_named,
};
use crate::world::GroupWorld;

const PAYLOAD_VERSION: i16 = 3;
const REBALANCE_TIMEOUT_MS: i32 = 2_000;
/// As in Kafka, a classic group reassigns the partitions of a static member that misses a rebalance, although it stays a
/// member. So this timeout outlasts the faults.
const STATIC_REBALANCE_TIMEOUT_MS: i32 = 60_000;

#[derive(Debug)]
pub(crate) struct ClassicClient {
    is_cooperative: bool,
    must_join: bool,
    /// For the leader, the partition counts that its assignment covers.
    covered: Option<[i32; 3]>,
    /// It joined with partitions after it had been removed. As in Kafka, a consumer group accepts the old member id.
    pub(crate) was_removed: bool,
}

impl ClassicClient {
    pub(crate) fn new(random: &mut Random) -> Self {
        Self { is_cooperative: random.per_mille(500), must_join: true, covered: None, was_removed: false }
    }
}

impl MemberProcess {
    pub(crate) fn rejoin_classic(&mut self) {
        self.classic.iter_mut().for_each(|classic| classic.must_join = true);
    }

    /// Returns the request of a closing member. A static member sends none.
    pub(crate) fn classic_leave(&self) -> Option<GroupRequest> {
        let members = vec![MemberIdentity { member_id: self.id.clone(), ..Default::default() }];
        (self.instance_id.is_none() && !self.id.is_empty())
            .then(|| GroupRequest::LeaveGroup(LeaveGroupRequest { group_id: GROUP.into(), members }))
    }
}

impl GroupWorld {
    pub(crate) fn must_rejoin(&self, member: usize) -> bool {
        self.members[member].classic.as_ref().is_some_and(|classic| {
            classic.must_join || classic.covered.is_some_and(|covered| covered != self.metadata.partitions)
        })
    }

    pub(crate) fn poll_classic(&mut self, member: usize) {
        let must_rejoin = self.must_rejoin(member);
        let process = &mut self.members[member];
        let (group_id, member_id) = (GROUP.into(), process.id.clone());
        let group_instance_id = process.instance_id.clone();
        if !must_rejoin {
            process.next_heartbeat_ms = self.now + HEARTBEAT_MS;
            let request =
                HeartbeatRequest { group_id, generation: process.epoch, member_id, group_instance_id };
            return self.send_request(member, GroupRequest::Heartbeat(request));
        }
        process.rejoin_classic();
        if process.classic.as_ref().is_some_and(|classic| !classic.is_cooperative) {
            process.keep_only(&Default::default());
        }
        let subscription = ConsumerProtocolSubscription {
            topics: process.topic_names(),
            owned_partitions: encode(&process.owned),
            generation_id: process.epoch,
            ..Default::default()
        };
        let request = JoinGroupRequest {
            api_version: 9,
            rebalance_timeout_ms: if group_instance_id.is_some() {
                STATIC_REBALANCE_TIMEOUT_MS
            } else {
                REBALANCE_TIMEOUT_MS
            },
            group_id,
            member_id,
            group_instance_id,
            client_id: format!("m{member}").into(),
            client_host: Arc::default(),
            session_timeout_ms: SESSION_MS as i32,
            protocol_type: "consumer".into(),
            protocols: vec![("sticky".into(), encode_payload(&subscription, PAYLOAD_VERSION))],
            random: u128::from(self.random.u64()).to_le_bytes(),
        };
        self.send_request(member, GroupRequest::JoinGroup(request));
    }

    /// Called when a JoinGroup request reaches a coordinator.
    pub(crate) fn note_classic_join(&mut self, member: usize) {
        if !self.members[member].owned.is_empty()
            && self.known_members().is_some_and(|known| !known.contains_key(&*self.members[member].id))
        {
            self.members[member].classic.iter_mut().for_each(|classic| classic.was_removed = true);
        }
    }

    /// Returns the response's error.
    pub(crate) fn on_classic_response(&mut self, member: usize, response: GroupResponse) -> ErrorCode {
        match response {
            GroupResponse::JoinGroup(response) => {
                match response.error {
                    ErrorCode::None => self.on_joined(member, &response),
                    ErrorCode::MemberIdRequired => self.members[member].id = response.member_id,
                    _ => {}
                }
                response.error
            }
            GroupResponse::SyncGroup(response) => {
                if response.error == ErrorCode::None {
                    self.on_synced(member, response.assignment);
                }
                response.error
            }
            GroupResponse::Heartbeat(response) => response.error,
            _ => ErrorCode::UnknownServerError,
        }
    }

    fn on_joined(&mut self, member: usize, response: &JoinGroupResponse) {
        let (assignments, is_complete) = self.assign(&response.members);
        let process = &mut self.members[member];
        (process.id, process.epoch) = (response.member_id.clone(), response.generation);
        if let Some(classic) = &mut process.classic {
            // A leader that withholds partitions, or that does not know the assignment, starts another rebalance.
            let covered =
                if is_complete && !response.skip_assignment { self.metadata.partitions } else { [0; 3] };
            classic.covered = (response.leader == response.member_id).then_some(covered);
        }
        let request = SyncGroupRequest {
            api_version: 5,
            group_id: GROUP.into(),
            generation: response.generation,
            member_id: response.member_id.clone(),
            group_instance_id: process.instance_id.clone(),
            protocol_type: response.protocol_type.clone(),
            protocol_name: response.protocol_name.clone(),
            assignments: if response.skip_assignment { Vec::new() } else { assignments },
        };
        self.send_request(member, GroupRequest::SyncGroup(request));
    }

    /// Assigns round-robin, and withholds partitions that another member owns. Also returns whether none is withheld.
    fn assign(&self, members: &[JoinGroupMember]) -> (Vec<(Arc<str>, Bytes)>, bool) {
        let members = members.iter().map(|member| {
            let (_, subscription): (_, ConsumerProtocolSubscription) =
                decode_member_payload(member.metadata.clone()).unwrap_or_default();
            (member.member_id.clone(), subscription.topics.len(), decode(subscription.owned_partitions))
        });
        let mut members: Vec<_> = members.collect();
        members.sort();
        let (mut assigned, mut is_complete) = (vec![PartitionSet::new(); members.len()], true);
        for (turn, partition) in self.metadata.partitions_of(2).enumerate() {
            let subscribers: Vec<usize> =
                (0..members.len()).filter(|at| members[*at].1 > partition.0).collect();
            let Some(&to) = subscribers.get(turn % subscribers.len().max(1)) else { continue };
            if (0..members.len()).any(|at| at != to && members[at].2.contains(&partition)) {
                is_complete = false;
            } else {
                assigned[to].insert(partition);
            }
        }
        let assignments = members.into_iter().zip(assigned).map(|((id, ..), partitions)| {
            let assignment =
                ConsumerProtocolAssignment { assigned_partitions: encode(&partitions), user_data: None };
            (id, encode_payload(&assignment, PAYLOAD_VERSION))
        });
        (assignments.collect(), is_complete)
    }

    fn on_synced(&mut self, member: usize, assignment: Bytes) {
        let (_, assignment): (_, ConsumerProtocolAssignment) =
            decode_member_payload(assignment).unwrap_or_default();
        let assigned = decode(assignment.assigned_partitions);
        let process = &mut self.members[member];
        if let Some(classic) = &mut process.classic {
            classic.must_join = !process.owned.is_subset(&assigned);
            if std::mem::take(&mut classic.was_removed) {
                process.positions.clear();
            }
        }
        process.owned.extend(&assigned);
        process.keep_only(&[assigned, PartitionSet::new()]);
        self.on_assigned(member);
    }
}

fn encode(partitions: &PartitionSet) -> Vec<TopicPartition> {
    by_topic(partitions, |topic, partitions| TopicPartition { topic: TOPICS[topic].into(), partitions })
}

fn decode(topics: Vec<TopicPartition>) -> PartitionSet {
    flatten(topics, |one| (topic_named(&one.topic), one.partitions))
}
