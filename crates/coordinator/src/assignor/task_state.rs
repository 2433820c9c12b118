//! Steers the active tasks of a Streams group to the processes that have reported their state.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::input::{AssignorMember, NumberedPartition};

/// The changelog offset of each task whose state a process has on its disk.
pub(crate) type ReportedOffsets<'a> = BTreeMap<(&'a str, NumberedPartition), i64>;

/// Changes the previous tasks of members, whose racks are their processes. A member below its quota takes tasks whose
/// state it has, the most advanced first. One above its quota first gives up those with the least.
pub(crate) fn prefer_reported_state(
    members: &mut [AssignorMember],
    quotas: &[usize],
    reported: &ReportedOffsets<'_>,
) {
    let (mut owners, mut threads) = (BTreeMap::new(), BTreeMap::<_, Vec<usize>>::new());
    let processes = Vec::from_iter(members.iter().map(|member| member.rack.clone().unwrap_or_default()));
    let mut loads = Vec::from_iter(members.iter().map(|member| member.previous.len()));
    for (at, member) in members.iter_mut().enumerate() {
        owners.extend(member.previous.drain(..).map(|task| (task, at)));
        threads.entry(&*processes[at]).or_default().push(at);
    }
    let offset_at = |at: usize, task| reported.get(&(&*processes[at], task));
    let mut best = BTreeMap::new();
    for ((_, task), offset) in reported {
        best.entry(*task).and_modify(|best| *best = *offset.max(best)).or_insert(*offset);
    }
    let mut reports = Vec::from_iter(reported);
    reports.sort_by_key(|((_, task), offset)| (best[task].abs_diff(**offset), Reverse(**offset)));
    // The best states go first, also if their owners are within their quotas. Those then have room for their own.
    for (displaces, needs_best) in [(false, true), (true, true), (true, true), (false, false)] {
        for &(&(process, task), offset) in
            reports.iter().filter(|((_, task), offset)| !needs_best || best[task] == **offset)
        {
            let owner = owners.get(&task).copied();
            let is_free = owner
                .is_none_or(|at| loads[at] > quotas[at] || (displaces && offset_at(at, task) < Some(offset)));
            let mut candidates = threads.get(process).filter(|_| is_free).into_iter().flatten();
            if let Some(&at) = candidates.find(|at| loads[**at] < quotas[**at]) {
                owners.insert(task, at).into_iter().for_each(|owner| loads[owner] -= 1);
                loads[at] += 1;
            }
        }
    }
    let mut owners = Vec::from_iter(owners);
    owners.sort_by_key(|(task, at)| Reverse(offset_at(*at, *task)));
    for (task, at) in owners {
        if members[at].previous.len() < quotas[at] {
            members[at].previous.push(task);
        }
    }
}
