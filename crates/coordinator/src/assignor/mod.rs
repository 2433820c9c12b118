//! The assignors of consumer, share and Streams groups.
//!
//! They work on indexes: a member is a position in the list of members, and a topic is a number that the caller chooses.
//! Each assignor first decides how many partitions a member gets (`quotas.rs`), and then which ones (`placement.rs`).

mod input;
mod placement;
mod quotas;
mod shared;
mod standby;
mod task_state;

use std::collections::BTreeMap;

pub use input::{AssignorMember, NumberedPartition, PoolTopic, TopicPool};
use placement::{Candidate, place};
pub use shared::assign_shared;
pub(crate) use standby::{StandbyMember, assign_standbys};
pub(crate) use task_state::{ReportedOffsets, prefer_reported_state};

/// An assignor of consumer groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Assignor {
    /// Balances the partitions of all topics together, with the fewest moves.
    Uniform,
    /// Splits each topic into ranges, so that equal partition indexes of equally large topics go to one member.
    Range,
}

impl Assignor {
    /// All assignors.
    pub const ALL: [Assignor; 2] = [Assignor::Uniform, Assignor::Range];

    /// Returns the name that members request.
    pub const fn name(self) -> &'static str {
        match self {
            Assignor::Uniform => "uniform",
            Assignor::Range => "range",
        }
    }

    /// Returns the partitions of each member. Every partition goes to one of its subscribers.
    ///
    /// # Panics
    /// A pool names a position that is not in `members`.
    pub fn assign(self, members: &[AssignorMember], pools: &[TopicPool]) -> Vec<Vec<NumberedPartition>> {
        match self {
            Assignor::Uniform => uniform(members, pools, vec![Vec::new(); members.len()]),
            Assignor::Range => range(members, pools),
        }
    }
}

/// Adds the partitions of `pools` to an assignment.
fn uniform(
    members: &[AssignorMember],
    pools: &[TopicPool],
    mut assignment: Vec<Vec<NumberedPartition>>,
) -> Vec<Vec<NumberedPartition>> {
    let mut owners = BTreeMap::new();
    for (position, member) in members.iter().enumerate().rev() {
        owners.extend(member.previous.iter().map(|partition| (*partition, position)));
    }
    let partitions: Vec<_> = pools.iter().map(TopicPool::partitions).collect();
    let candidates: Vec<Vec<Candidate<'_>>> = (pools.iter().zip(&partitions))
        .map(|(pool, partitions)| {
            let candidates = partitions.iter().map(|(index, topic)| {
                let owner = owners.get(&(topic.number, *index));
                let owner = owner.and_then(|owner| pool.members.binary_search(owner).ok());
                Candidate { owner, racks: topic.racks_of(*index) }
            });
            candidates.collect()
        })
        .collect();
    let quotas = quotas::balance(assignment.iter().map(Vec::len).collect(), pools, &candidates);
    for (at, (pool, quotas)) in pools.iter().zip(quotas).enumerate() {
        let placed = place(&candidates[at], quotas, &pool.racks(members));
        for ((index, topic), seat) in partitions[at].iter().zip(placed) {
            assignment[pool.members[seat]].push((topic.number, *index));
        }
    }
    assignment
}

fn range(members: &[AssignorMember], pools: &[TopicPool]) -> Vec<Vec<NumberedPartition>> {
    let mut assignment = vec![Vec::new(); members.len()];
    for pool in pools {
        let mut by_size: BTreeMap<i32, Vec<&PoolTopic>> = BTreeMap::new();
        pool.topics.iter().for_each(|topic| by_size.entry(topic.partitions).or_default().push(topic));
        for (size, topics) in by_size {
            // An index is local to a rack only if it is so in all topics.
            let common_racks = |index| {
                let mut racks = topics[0].racks_of(index).to_vec();
                racks.retain(|rack| topics.iter().all(|topic| topic.racks_of(index).contains(rack)));
                racks
            };
            let racks: Vec<_> = (0..size).map(common_racks).collect();
            let candidates: Vec<_> = racks.iter().map(|racks| Candidate { owner: None, racks }).collect();
            let (each, extra) = (racks.len() / pool.members.len(), racks.len() % pool.members.len());
            let quotas = (0..pool.members.len()).map(|seat| each + usize::from(seat < extra)).collect();
            for (index, seat) in (0..).zip(place(&candidates, quotas, &pool.racks(members))) {
                assignment[pool.members[seat]].extend(topics.iter().map(|topic| (topic.number, index)));
            }
        }
    }
    assignment
}
