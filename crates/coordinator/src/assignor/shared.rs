//! The assignor of share groups. In a pool with more members than partitions, every partition gets equally many.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::input::{AssignorMember, NumberedPartition, TopicPool};
use super::uniform;

/// Returns the partitions of each member of a share group.
///
/// # Panics
/// A pool names a position that is not in `members`.
pub fn assign_shared(members: &[AssignorMember], pools: &[TopicPool]) -> Vec<Vec<NumberedPartition>> {
    let (crowded, others): (Vec<_>, Vec<_>) =
        pools.iter().cloned().partition(|pool| pool.members.len() > pool.partitions().len());
    let mut assignment = vec![Vec::new(); members.len()];
    let mut loads = vec![0; members.len()];
    crowded.iter().flat_map(|pool| &pool.members).for_each(|member| loads[*member] += 1);
    crowded.iter().for_each(|pool| share(members, pool, &mut loads, &mut assignment));
    uniform(members, &others, assignment)
}

/// Gives each member of a pool one of its partitions, and as many a second one as make the partitions equal. Those
/// are the members with the lowest `loads`, which count the first partitions of all such pools already.
fn share(
    members: &[AssignorMember],
    pool: &TopicPool,
    loads: &mut [usize],
    assignment: &mut [Vec<NumberedPartition>],
) {
    let partitions = pool.partitions();
    let sharers = pool.members.len().div_ceil(partitions.len().max(1));
    let mut room =
        BTreeMap::from_iter(partitions.iter().map(|(index, topic)| ((topic.number, *index), sharers)));
    let mut seconds = (sharers * partitions.len()).saturating_sub(pool.members.len());
    let mut seats = Vec::from_iter(pool.members.iter().map(|member| (*member, Vec::new())));
    // Members that had one partition have no other to keep.
    seats.sort_by_key(|(member, _)| members[*member].previous.len());
    let mut sorted = Vec::from_iter(pool.members.iter().map(|member| loads[*member]));
    sorted.sort();
    let most = seconds.checked_sub(1).and_then(|at| sorted.get(at)).copied().unwrap_or(0);
    for count in 0..2 {
        for (member, own) in seats
            .iter_mut()
            .filter(|(member, own)| own.len() == count && (count == 0 || loads[*member] <= most))
        {
            let keepable = members[*member]
                .previous
                .iter()
                .filter(|one| !own.contains(*one) && room.get(one) > Some(&0));
            if let Some(&kept) = keepable.max_by_key(|one| room.get(one)).filter(|_| seconds >= count) {
                room.entry(kept).and_modify(|room| *room -= 1);
                own.push(kept);
                seconds -= count;
            }
        }
        seats.sort_by_key(|(member, _)| loads[*member]);
    }
    let mut by_room = BTreeSet::from_iter(room.into_iter().map(|(partition, room)| (room, partition)));
    for (_, own) in seats.iter_mut().filter(|(_, own)| own.is_empty()) {
        if let Some((room @ 1.., partition)) = by_room.pop_last() {
            own.push(partition);
            by_room.insert((room - 1, partition));
        }
    }

    let mut singles = VecDeque::from_iter(seats.iter_mut().map(|(_, own)| own).filter(|own| own.len() == 1));
    for partition in by_room.into_iter().flat_map(|(room, partition)| std::iter::repeat_n(partition, room)) {
        let at = singles.iter().position(|own| !own.contains(&partition));
        at.and_then(|at| singles.remove(at)).into_iter().for_each(|own| own.push(partition));
    }
    for (member, own) in seats {
        loads[member] += own.len().saturating_sub(1);
        assignment[member].extend(own);
    }
}
