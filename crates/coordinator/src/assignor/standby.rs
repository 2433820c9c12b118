//! Places the standby tasks of a Streams group.

use std::collections::{BTreeMap, BTreeSet};

use super::input::NumberedPartition;

/// How many of the least loaded members are considered in the search for one with different tags.
const CANDIDATES_MAX: usize = 64;

/// A member that can run standby tasks.
#[derive(Debug)]
pub(crate) struct StandbyMember<'a> {
    pub(crate) process: &'a str,
    /// The member's value for each of `streams.rack.aware.assignment.tags`.
    pub(crate) tags: Vec<Option<&'a str>>,
    pub(crate) active: &'a [NumberedPartition],
    /// The tasks whose state the member had in the previous assignment, active or standby.
    pub(crate) previous: Vec<NumberedPartition>,
}

/// Returns each member's standby tasks. The copies of a task go to different processes and, where possible, to members
/// with different tags.
pub(crate) fn assign_standbys(
    members: &[StandbyMember<'_>],
    is_stateful: impl Fn(usize) -> bool,
    replicas: usize,
) -> Vec<Vec<NumberedPartition>> {
    let processes: BTreeSet<&str> = members.iter().map(|member| member.process).collect();
    let replicas = replicas.min(processes.len().saturating_sub(1));
    let mut loads: Vec<usize> = members.iter().map(|member| member.active.len()).collect();
    // The first holder of a task runs it.
    let mut holders: BTreeMap<NumberedPartition, Vec<usize>> = BTreeMap::new();
    for (at, member) in members.iter().enumerate() {
        let stateful = member.active.iter().filter(|(subtopology, _)| is_stateful(*subtopology));
        holders.extend(stateful.map(|task| (*task, vec![at])));
    }
    let quota = (loads.iter().sum::<usize>() + holders.len() * replicas).div_ceil(members.len().max(1));
    let is_elsewhere = |at: usize, holders: &[usize]| {
        holders.iter().all(|other| members[*other].process != members[at].process)
    };
    let shared_tags = |at: usize, holders: &[usize]| {
        let pairs = holders.iter().flat_map(|other| members[*other].tags.iter().zip(&members[at].tags));
        pairs.filter(|(theirs, own)| own.is_some() && theirs == own).count()
    };

    for (at, member) in members.iter().enumerate() {
        for task in &member.previous {
            if let Some(holders) = holders.get_mut(task)
                && holders.len() <= replicas
                && loads[at] < quota
                && is_elsewhere(at, holders)
                && shared_tags(at, holders) == 0
            {
                holders.push(at);
                loads[at] += 1;
            }
        }
    }
    let mut by_load: BTreeSet<(usize, usize)> = loads.into_iter().zip(0..).collect();
    let mut assignment = vec![Vec::new(); members.len()];
    for (task, mut holders) in holders {
        while holders.len() <= replicas {
            let candidates =
                by_load.iter().filter(|(_, at)| is_elsewhere(*at, &holders)).take(CANDIDATES_MAX);
            let Some(&(load, at)) = candidates.min_by_key(|(_, at)| shared_tags(*at, &holders)) else {
                break;
            };
            by_load.remove(&(load, at));
            by_load.insert((load + 1, at));
            holders.push(at);
        }
        holders.into_iter().skip(1).for_each(|at| assignment[at].push(task));
    }
    assignment
}
