//! Assigns the partitions of a consumer or share group, from a copy of its state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::assignor::{Assignor, AssignorMember, PoolTopic, TopicPool, assign_shared};
use crate::member_profile::{MemberProfile, WorkSource, WorkUnit};
use crate::metadata_hash::hash_topics;
use crate::modern_request::ResolvedRegex;
use crate::view::{MetadataView, TopicView};

/// The input of an assignor. It can run on any thread.
#[derive(Clone, Debug)]
pub struct AssignmentJob {
    pub(crate) group: Arc<str>,
    /// Unique within the coordinator.
    pub(crate) number: u64,
    pub(crate) epoch: i32,
    /// `None` for a share group.
    pub(crate) assignor: Option<Assignor>,
    pub(crate) members: Vec<AssignedMember>,
    pub(crate) regexes: BTreeMap<Arc<str>, ResolvedRegex>,
    pub(crate) metadata: Arc<dyn MetadataView>,
}

#[derive(Clone, Debug)]
pub(crate) struct AssignedMember {
    pub(crate) id: Arc<str>,
    pub(crate) profile: MemberProfile,
    pub(crate) target: BTreeSet<WorkUnit>,
}

/// The result of an [`AssignmentJob`].
#[derive(Clone, Debug)]
pub struct ComputedAssignment {
    /// Its members have their new targets.
    pub(crate) job: AssignmentJob,
    pub(crate) topics: Vec<TopicView>,
    pub(crate) metadata_hash: i64,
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

/// Groups the members' positions by subscription.
pub(crate) fn subscriptions<'a>(
    profiles: impl Iterator<Item = &'a MemberProfile>,
    regexes: &BTreeMap<Arc<str>, ResolvedRegex>,
) -> Vec<(BTreeSet<Arc<str>>, Vec<usize>)> {
    let mut alike: BTreeMap<_, Vec<usize>> = BTreeMap::new();
    for (at, profile) in profiles.enumerate() {
        alike.entry((&profile.topics, &profile.regex)).or_default().push(at);
    }
    let subscriptions = alike.into_iter().map(|((names, regex), members)| {
        let matched = regex.iter().filter_map(|regex| regexes.get(regex)).flat_map(|found| &found.topics);
        (names.iter().chain(matched).cloned().collect(), members)
    });
    subscriptions.collect()
}
