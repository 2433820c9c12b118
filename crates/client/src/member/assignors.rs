//! The assignors with which the leader of a classic consumer group distributes partitions.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use chronik_protocol::Str;

/// The number of partitions of each topic.
pub(super) type PartitionCounts = BTreeMap<String, usize>;

/// One member's partitions, by topic.
type MemberShare = BTreeMap<String, Vec<i32>>;

/// What a member reports when it joins.
pub(super) struct MemberSubscription {
    pub(super) topics: BTreeSet<String>,
    /// The partitions that it keeps reading during a cooperative rebalance.
    pub(super) owned: Vec<(Str, i32)>,
}

/// A value of `partition.assignment.strategy`.
#[derive(Clone, Copy, Debug)]
pub(super) enum Assignor {
    Range,
    RoundRobin,
    CooperativeSticky,
}

impl Assignor {
    /// In order of preference. A group needs one that all its members support, and clients differ in their defaults.
    pub(super) const ALL: [Self; 3] = [Self::Range, Self::RoundRobin, Self::CooperativeSticky];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Range => "range",
            Self::RoundRobin => "roundrobin",
            Self::CooperativeSticky => "cooperative-sticky",
        }
    }

    /// Returns the share of each member, in the order of `members`.
    pub(super) fn assign(self, members: &[MemberSubscription], counts: &PartitionCounts) -> Vec<MemberShare> {
        let mut topics: BTreeMap<&str, TopicMembers> = BTreeMap::new();
        for (member, subscription) in members.iter().enumerate() {
            for topic in &subscription.topics {
                topics.entry(topic).or_default().subscribers.push(member);
            }
            for (topic, partition) in &subscription.owned {
                let owners = &mut topics.entry(topic).or_default().owners;
                owners.entry(*partition).and_modify(|owner| *owner = None).or_insert(Some(member));
            }
        }
        let mut shares = vec![MemberShare::new(); members.len()];
        // Each topic starts where the last one ended, which spreads topics with few partitions.
        let mut turn = 0;
        for (name, mut topic) in topics.into_iter().filter(|(_, topic)| !topic.subscribers.is_empty()) {
            let count = counts.get(name).copied().unwrap_or_default();
            if !matches!(self, Self::Range) {
                let first = turn % topic.subscribers.len();
                topic.subscribers.rotate_left(first);
                turn += count;
            }
            let assigned = match self {
                Self::Range => (0..).zip(slots(topic.quotas(count))).collect(),
                Self::RoundRobin => (0..).zip(topic.subscribers.into_iter().cycle().take(count)).collect(),
                Self::CooperativeSticky => topic.assign_cooperatively(count),
            };
            for (partition, member) in assigned {
                if let Some(share) = shares.get_mut(member) {
                    share.entry(name.to_owned()).or_default().push(partition);
                }
            }
        }
        shares
    }
}

/// The members that subscribe to one topic or own its partitions, by their index.
#[derive(Default)]
struct TopicMembers {
    subscribers: Vec<usize>,
    /// The owner of each owned partition, or `None` if several members claim it.
    owners: BTreeMap<i32, Option<usize>>,
}

impl TopicMembers {
    /// Returns how many partitions each subscriber gets. The first ones may get one more than the others.
    fn quotas(&self, count: usize) -> BTreeMap<usize, usize> {
        let members = self.subscribers.len().max(1);
        let quota = |at| count / members + usize::from(at < count % members);
        self.subscribers.iter().enumerate().map(|(at, member)| (*member, quota(at))).collect()
    }

    /// Owners keep partitions up to their quota. A partition that must move stays unassigned: its owner revokes it and
    /// rejoins, and the next rebalance assigns it (KIP-429).
    fn assign_cooperatively(mut self, count: usize) -> Vec<(i32, usize)> {
        let mut owned: BTreeMap<usize, usize> = BTreeMap::new();
        for owner in self.owners.values().flatten() {
            *owned.entry(*owner).or_default() += 1;
        }
        self.subscribers.sort_by_key(|member| Reverse(owned.get(member).copied()));
        let mut quotas = self.quotas(count);
        let (mut assigned, mut free) = (Vec::new(), Vec::new());
        for partition in (0..).take(count) {
            match self.owners.get(&partition) {
                None => free.push(partition),
                Some(None) => {}
                Some(Some(owner)) => {
                    if let Some(quota) = quotas.get_mut(owner).filter(|quota| **quota > 0) {
                        *quota -= 1;
                        assigned.push((partition, *owner));
                    }
                }
            }
        }
        assigned.extend(free.into_iter().zip(slots(quotas)));
        assigned
    }
}

/// Repeats each member as often as its quota.
fn slots(quotas: BTreeMap<usize, usize>) -> impl Iterator<Item = usize> {
    quotas.into_iter().flat_map(|(member, quota)| std::iter::repeat_n(member, quota))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Assigns one topic to members that own these partitions.
    fn assign(assignor: Assignor, count: usize, owned: &[Vec<i32>]) -> Vec<Vec<i32>> {
        let member = |owned: &Vec<i32>| MemberSubscription {
            topics: ["t".to_owned()].into(),
            owned: owned.iter().map(|partition| (Str::from("t"), *partition)).collect(),
        };
        let members: Vec<_> = owned.iter().map(member).collect();
        let shares = assignor.assign(&members, &[("t".to_owned(), count)].into());
        shares.into_iter().map(|mut share| share.remove("t").unwrap_or_default()).collect()
    }

    #[test]
    fn shares_are_as_equal_as_possible() {
        assert_eq!(assign(Assignor::Range, 5, &[vec![], vec![]]), [vec![0, 1, 2], vec![3, 4]]);
        assert_eq!(assign(Assignor::Range, 1, &[vec![], vec![]]), [vec![0], vec![]]);
        assert_eq!(assign(Assignor::Range, 0, &[vec![]]), [Vec::<i32>::new()]);
        assert_eq!(assign(Assignor::RoundRobin, 5, &[vec![], vec![]]), [vec![0, 2, 4], vec![1, 3]]);
    }

    #[test]
    fn a_partition_moves_only_after_its_owners_have_revoked_it() {
        let assign = |owned: &[Vec<i32>]| assign(Assignor::CooperativeSticky, 5, owned);
        let first = assign(&[vec![], vec![0, 1, 2, 3, 4]]);
        assert_eq!(first, [vec![], vec![0, 1, 2]]);
        let second = assign(&first);
        assert_eq!(second, [vec![3, 4], vec![0, 1, 2]]);
        assert_eq!(assign(&second), second);
        assert_eq!(assign(&[vec![0, 1, 2], vec![2, 3, 4]]), [vec![0, 1], vec![3, 4]]);
    }
}
