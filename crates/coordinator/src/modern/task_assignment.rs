//! Assigns the active and standby tasks of a Streams group.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::group::ModernGroup;
use super::member::{ModernMember, by_subtopology};
use super::streams_state::StreamsState;
use super::target::TargetAssignment;
use crate::assignor::{
    Assignor, AssignorMember, NumberedPartition, PoolTopic, ReportedOffsets, StandbyMember, TopicPool,
    assign_standbys, prefer_reported_state,
};
use crate::member_profile::{WorkSource, WorkUnit};

impl ModernGroup {
    /// The `sticky` assignor. Active tasks are balanced like partitions, with the processes that have a task's state in
    /// the role of its racks.
    pub(super) fn assign_tasks(&self) -> TargetAssignment {
        let Some(streams) = self.streams.as_ref().filter(|_| !self.members.is_empty()) else {
            return Vec::new();
        };
        // Alternate between processes, so that a few tasks do not all go to the threads of one.
        let mut threads: BTreeMap<&str, usize> = BTreeMap::new();
        let ranked = self.members.values().map(|member| {
            let rank = threads.entry(member.profile().process_id()).or_default();
            *rank += 1;
            ((*rank, &member.id), &**member)
        });
        let members: Vec<&ModernMember> = ranked.collect::<BTreeMap<_, _>>().into_values().collect();
        let numbered = |member: &ModernMember, is_active: bool| {
            let tasks = by_subtopology(&member.target, is_active).filter_map(|(id, indexes)| {
                let (number, _) = streams.subtopology(&id)?;
                Some(indexes.into_iter().map(move |index| (number, index)))
            });
            tasks.flatten().collect::<Vec<NumberedPartition>>()
        };

        let mut topics: Vec<PoolTopic> = (streams.task_counts().enumerate())
            .map(|(number, partitions)| PoolTopic {
                number,
                partitions,
                racks: vec![Vec::new(); partitions.unsigned_abs() as usize],
            })
            .collect();
        let mut with_state = Vec::new();
        for member in &members {
            let tasks = [numbered(member, false), numbered(member, true)].concat();
            add_holder(&mut topics, &tasks, member.profile().process_id());
            with_state.push(tasks);
        }
        let inputs = members.iter().map(|member| AssignorMember {
            rack: Some(member.profile().process_id().into()),
            previous: numbered(member, true),
        });
        let (mut inputs, mut pool) =
            (Vec::from_iter(inputs), TopicPool { members: (0..members.len()).collect(), topics });
        let mut active = Assignor::Uniform.assign(&inputs, std::slice::from_ref(&pool));
        let reported = reported_offsets(streams, &members);
        if !reported.is_empty() {
            prefer_reported_state(&mut inputs, &Vec::from_iter(active.iter().map(Vec::len)), &reported);
            for ((member, input), tasks) in members.iter().zip(&inputs).zip(&mut with_state) {
                let process = member.profile().process_id();
                add_holder(&mut pool.topics, &input.previous, process);
                let [offsets, _] = &member.task_offsets;
                tasks.extend(
                    offsets
                        .iter()
                        .filter_map(|one| Some((streams.subtopology(&one.subtopology_id)?.0, one.partition))),
                );
            }
            active = Assignor::Uniform.assign(&inputs, &[pool]);
        }

        let standby_members =
            members.iter().zip(&active).zip(with_state).map(|((member, active), previous)| {
                let tag =
                    |name: &String| Some(&**member.profile().streams.as_ref()?.tags.get(name.as_str())?);
                let tags = self.settings.rack_aware_tags.iter().map(tag).collect();
                StandbyMember { process: member.profile().process_id(), tags, active, previous }
            });
        let all = &streams.topology.subtopologies;
        let is_stateful =
            |number: usize| all.get(number).is_some_and(|one| !one.state_changelog_topics.is_empty());
        let standby = assign_standbys(
            &standby_members.collect::<Vec<_>>(),
            is_stateful,
            self.settings.standby_replicas,
        );

        let ids: Vec<Arc<str>> = all.iter().map(|one| Arc::from(&*one.subtopology_id)).collect();
        let units = |tasks: &[NumberedPartition], role: fn(Arc<str>) -> WorkSource| -> Vec<WorkUnit> {
            tasks
                .iter()
                .filter_map(|(number, index)| Some((role(ids.get(*number)?.clone()), *index)))
                .collect()
        };
        let targets = members.iter().zip(active.iter().zip(&standby)).map(|(member, (active, standby))| {
            let target =
                units(active, WorkSource::Active).into_iter().chain(units(standby, WorkSource::Standby));
            (member.id.clone(), target.collect())
        });
        targets.collect()
    }
}

fn add_holder(topics: &mut [PoolTopic], tasks: &[NumberedPartition], process: &str) {
    for (number, index) in tasks {
        let racks =
            topics.get_mut(*number).and_then(|topic| topic.racks.get_mut(usize::try_from(*index).ok()?));
        racks.into_iter().for_each(|racks| racks.push(process.to_owned()));
    }
}

/// Omits tasks that do not exist.
fn reported_offsets<'a>(streams: &StreamsState, members: &[&'a ModernMember]) -> ReportedOffsets<'a> {
    let (counts, mut reported) = (Vec::from_iter(streams.task_counts()), ReportedOffsets::new());
    for member in members {
        let [offsets, _] = &member.task_offsets;
        for one in offsets.iter().filter(|one| one.offset > 0) {
            if let Some((number, _)) = streams.subtopology(&one.subtopology_id)
                && counts.get(number).is_some_and(|count| (0..*count).contains(&one.partition))
            {
                let known =
                    reported.entry((member.profile().process_id(), (number, one.partition))).or_default();
                *known = one.offset.max(*known);
            }
        }
    }
    reported
}
