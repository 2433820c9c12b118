//! Assigns the partitions of a consumer or share group, from a copy of its state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::member::{MemberProfile, WorkSource, WorkUnit};
use super::request::ResolvedRegex;
use super::target::{hash_topics, subscriptions};
use crate::assignor::{Assignor, AssignorMember, PoolTopic, TopicPool, assign_shared};
use crate::view::{MetadataView, TopicView};

/// The input of an assignor. It can run on any thread.
#[derive(Clone, Debug)]
pub struct AssignmentJob {
    pub(crate) group: Arc<str>,
    /// Unique within the coordinator.
    pub(super) number: u64,
    pub(super) epoch: i32,
    /// `None` for a share group.
    pub(super) assignor: Option<Assignor>,
    pub(super) members: Vec<AssignedMember>,
    pub(super) regexes: BTreeMap<Arc<str>, ResolvedRegex>,
    pub(super) metadata: Arc<dyn MetadataView>,
}

#[derive(Clone, Debug)]
pub(super) struct AssignedMember {
    pub(super) id: Arc<str>,
    pub(super) profile: MemberProfile,
    pub(super) target: BTreeSet<WorkUnit>,
}

/// The result of an [`AssignmentJob`].
#[derive(Clone, Debug)]
pub struct ComputedAssignment {
    /// Its members have their new targets.
    pub(crate) job: AssignmentJob,
    pub(super) topics: Vec<TopicView>,
    pub(super) metadata_hash: i64,
}

impl PartialEq for AssignmentJob {
    fn eq(&self, other: &Self) -> bool {
        self.number == other.number
    }
}

impl AssignmentJob {
    /// Runs the assignor.
    pub fn run(mut self) -> ComputedAssignment {
        let (members, metadata) = (&mut self.members, &*self.metadata);
        // Static members come first, so that `range` gives a restarted member the same partitions.
        members
            .sort_by_key(|member| (member.profile.instance_id.is_none(), member.profile.instance_id.clone()));
        let subscriptions = subscriptions(members.iter().map(|member| &member.profile), &self.regexes);
        let mut subscribed_by: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for (at, (names, _)) in subscriptions.iter().enumerate() {
            names.iter().for_each(|name| subscribed_by.entry(name).or_default().push(at));
        }
        let topics = Vec::from_iter(subscribed_by.keys().filter_map(|name| metadata.topic(name)));
        let has_racks = members.iter().any(|member| member.profile.rack_id.is_some());
        let mut pools: BTreeMap<Vec<usize>, Vec<PoolTopic>> = BTreeMap::new();
        for (number, topic) in topics.iter().enumerate() {
            let racks =
                (0..topic.partitions).filter(|_| has_racks).map(|index| metadata.racks(topic.id, index));
            let pool = pools.entry(subscribed_by.remove(&*topic.name).unwrap_or_default()).or_default();
            pool.push(PoolTopic { number, partitions: topic.partitions, racks: racks.collect() });
        }
        let pools: Vec<TopicPool> = (pools.into_iter())
            .map(|(subscribers, topics)| {
                let members =
                    subscribers.iter().filter_map(|at| subscriptions.get(*at)).flat_map(|(_, of)| of);
                let mut members: Vec<usize> = members.copied().collect();
                members.sort();
                TopicPool { members, topics }
            })
            .filter(|pool| !pool.members.is_empty())
            .collect();

        let sources: Vec<WorkSource> = topics.iter().map(|topic| WorkSource::Topic(topic.id)).collect();
        let numbers: BTreeMap<&WorkSource, usize> = sources.iter().zip(0..).collect();
        let inputs: Vec<AssignorMember> = (members.iter())
            .map(|member| {
                let previous =
                    member.target.iter().filter_map(|(source, index)| Some((*numbers.get(source)?, *index)));
                AssignorMember { rack: member.profile.rack_id.clone(), previous: previous.collect() }
            })
            .collect();
        let assignment = match self.assignor {
            None => assign_shared(&inputs, &pools),
            Some(assignor) => assignor.assign(&inputs, &pools),
        };

        for (member, partitions) in members.iter_mut().zip(assignment) {
            let units = partitions
                .into_iter()
                .filter_map(|(number, index)| Some((sources.get(number)?.clone(), index)));
            member.target = units.collect();
        }
        ComputedAssignment { metadata_hash: hash_topics(metadata, &topics, has_racks), topics, job: self }
    }
}
