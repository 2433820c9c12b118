//! The invariants of assignments and offsets.

use std::collections::BTreeMap;

use chronik_base::ErrorCode;
use chronik_coordinator::{
    DescribeGroupsRequest, GroupRequest, GroupResponse, GroupState, GroupType, ModernOperation,
    ModernResponse, OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse,
    TopicPartitions,
};

use crate::coordinator::modern;
use crate::member::MemberProcess;
use crate::metadata::{GROUP, GroupPartition, TOPICS, by_topic, topic_id, topic_named};
use crate::world::GroupWorld;

/// Returns a partition or task that two members must not both have.
fn conflict(one: &MemberProcess, other: &MemberProcess) -> Option<GroupPartition> {
    // A Streams process has one state directory per task.
    let in_process = || {
        let mut tasks = one.owned.union(&one.standby).filter(|_| one.process_id() == other.process_id());
        tasks.find(|task| other.owned.contains(task) || other.standby.contains(task))
    };
    one.owned.intersection(&other.owned).next().or_else(in_process).copied()
}

impl GroupWorld {
    /// Returns the members that the current coordinator knows, with their epochs, or `None` while it loads.
    pub(crate) fn known_members(&mut self) -> Option<BTreeMap<String, i32>> {
        let request = match self.coordinator()?.group_states().next().map(|(group_type, _)| group_type) {
            Some(GroupType::Consumer) => modern(ModernOperation::DescribeConsumer),
            Some(GroupType::Share) => modern(ModernOperation::DescribeShare),
            Some(GroupType::Streams) => modern(ModernOperation::DescribeStreams { with_description: false }),
            _ => GroupRequest::DescribeGroups(DescribeGroupsRequest {
                api_version: 5,
                groups: vec![GROUP.into()],
            }),
        };
        macro_rules! epochs {
            ($group:expr) => {
                $group.members.iter().map(|one| (one.member_id.to_string(), one.member_epoch)).collect()
            };
        }
        Some(match self.inspect(request)? {
            GroupResponse::DescribeGroups(response) => {
                let generation = self.coordinator()?.group_generation(GROUP).unwrap_or(0);
                response.groups[0].members.iter().map(|one| (one.member_id.to_string(), generation)).collect()
            }
            GroupResponse::Modern(Ok(response)) => match *response {
                ModernResponse::ConsumerDescription(group) => epochs!(group),
                ModernResponse::ShareDescription(group) => epochs!(group),
                ModernResponse::StreamsDescription(group) => epochs!(group),
                _ => return None,
            },
            _ => return None,
        })
    }

    pub(crate) fn on_assigned(&mut self, member: usize) {
        self.reads += 1;
        let process = &self.members[member];
        self.note(|| format!("m{member} has {:?}, standby {:?}", process.owned, process.standby));
        self.check_owners();
    }

    /// No partition or task has two owners. A member that the coordinator has removed does not count: it cannot commit,
    /// and stops once it learns of its removal.
    fn check_owners(&mut self) {
        if self.group_type == GroupType::Share {
            return;
        }
        let owners = || {
            let running = self.running_members();
            running.filter(|(_, process)| process.classic.as_ref().is_none_or(|classic| !classic.was_removed))
        };
        let conflicts = owners().flat_map(|(first, one)| {
            let others = owners().filter(move |(second, _)| *second > first);
            others.filter_map(move |(second, other)| Some((first, second, conflict(one, other)?)))
        });
        for (first, second, partition) in conflicts.collect::<Vec<_>>() {
            let Some(known) = self.known_members() else { return };
            if [first, second].iter().all(|member| known.contains_key(&*self.members[*member].id)) {
                return self.fail(format!("m{first} and m{second} both have {partition:?}"));
            }
        }
    }

    pub(crate) fn check_after_loading(&mut self) {
        self.check_owners();
        let entry = |topic: usize, partitions| TopicPartitions {
            topic: TOPICS[topic].into(),
            topic_id: topic_id(topic),
            partitions,
        };
        let topics = Some(by_topic(&self.offsets.keys().copied().collect(), entry));
        let request = OffsetFetchRequest { group_id: GROUP.into(), topics, ..Default::default() };
        match self.inspect(GroupRequest::OffsetFetch(request)) {
            Some(GroupResponse::OffsetFetch(response)) if response.error == ErrorCode::None => {
                self.check_fetch(&response)
            }
            other => self.fail(format!("a loaded coordinator returns no offsets: {other:?}")),
        }
    }

    pub(crate) fn check_commit(&mut self, request: &OffsetCommitRequest, response: &OffsetCommitResponse) {
        for (topic, errors) in request.topics.iter().zip(&response.topics) {
            for (one, (_, error)) in topic.partitions.iter().zip(&errors.partitions) {
                if *error == ErrorCode::None {
                    let partition = (topic_named(&topic.topic), one.partition);
                    self.check_offset(partition, one.offset, "commit");
                    self.offsets.insert(partition, one.offset);
                    self.acknowledged += 1;
                }
            }
        }
    }

    pub(crate) fn check_fetch(&mut self, response: &OffsetFetchResponse) {
        for topic in &response.topics {
            for (index, found) in &topic.partitions {
                let offset = found.as_ref().map_or(-1, |found| found.offset);
                self.check_offset((topic_named(&topic.topic), *index), offset, "fetch");
            }
        }
    }

    fn check_offset(&mut self, partition: GroupPartition, offset: i64, request: &str) {
        if let Some(committed) = self.offsets.get(&partition).filter(|committed| **committed > offset) {
            self.fail(format!(
                "the offset of {partition:?} goes back from {committed} to {offset} in a {request}"
            ));
        }
    }

    /// Returns why the group has not settled.
    pub(crate) fn unsettled(&mut self) -> Option<String> {
        let state = self.coordinator().and_then(|coordinator| coordinator.group_state(GROUP));
        if state != Some(GroupState::Stable) {
            return Some(format!("its state is {state:?}"));
        }
        let known = self.known_members().unwrap_or_default();
        let running: Vec<&MemberProcess> = self.running_members().map(|(_, process)| process).collect();
        let expected: BTreeMap<_, _> =
            running.iter().map(|process| (process.id.to_string(), process.epoch)).collect();
        if known != expected {
            return Some(format!("its members are {known:?}, but {expected:?} are running"));
        }
        for partition in self.metadata.partitions_of(2) {
            let subscribers = running.iter().filter(|process| process.topics > partition.0);
            let most = match self.group_type {
                GroupType::Share => subscribers.clone().count(),
                _ => subscribers.clone().count().min(1),
            };
            let owners = running.iter().filter(|process| process.owned.contains(&partition)).count();
            let subscribed = subscribers.filter(|process| process.owned.contains(&partition)).count();
            if owners != subscribed || !(most.min(1)..=most).contains(&owners) {
                return Some(format!(
                    "{partition:?} has {owners} owners, of which {subscribed} subscribe to it"
                ));
            }
        }
        self.unconsumed()
    }
}
