//! The assignors of consumer and share groups.

use std::collections::{BTreeMap, BTreeSet};

use chronik_coordinator::assignor::{
    Assignor, AssignorMember, NumberedPartition, PoolTopic, TopicPool, assign_shared,
};
use proptest::prelude::*;

type Assignment = Vec<Vec<NumberedPartition>>;

/// Topics with their partition counts, and members with their subscriptions.
#[derive(Clone, Debug, Default)]
struct Rebalance {
    sizes: Vec<i32>,
    subscriptions: Vec<Vec<usize>>,
    previous: Assignment,
}

impl Rebalance {
    fn assign(&self, assignor: Assignor) -> Assignment {
        self.assign_in_racks(Some(assignor), |_| None, |_| Vec::new())
    }

    fn share(&self) -> Assignment {
        self.assign_in_racks(None, |_| None, |_| Vec::new())
    }

    /// Returns the largest difference between the members of two partitions of a topic, and between two loads.
    fn spreads(&self, assignment: &Assignment) -> (usize, usize) {
        let spread = |counts: Vec<usize>| counts.iter().max().unwrap() - counts.iter().min().unwrap();
        let sharers = |partition| assignment.iter().filter(|own| own.contains(&partition)).count();
        let topics = self
            .sizes
            .iter()
            .enumerate()
            .map(|(topic, size)| spread((0..*size).map(|index| sharers((topic, index))).collect()));
        (topics.max().unwrap(), spread(assignment.iter().map(Vec::len).collect()))
    }

    fn assign_in_racks(
        &self,
        assignor: Option<Assignor>,
        rack: fn(usize) -> Option<String>,
        racks: fn(i32) -> Vec<String>,
    ) -> Assignment {
        let mut pools: BTreeMap<Vec<usize>, Vec<PoolTopic>> = BTreeMap::new();
        for (number, &partitions) in self.sizes.iter().enumerate() {
            let members =
                (0..self.subscriptions.len()).filter(|at| self.subscriptions[*at].contains(&number));
            let topic = PoolTopic { number, partitions, racks: (0..partitions).map(racks).collect() };
            pools.entry(members.collect()).or_default().push(topic);
        }
        pools.remove(&Vec::new());
        let expected: BTreeSet<_> = pools
            .values()
            .flatten()
            .flat_map(|topic| (0..topic.partitions).map(|index| (topic.number, index)))
            .collect();
        let pools: Vec<_> =
            pools.into_iter().map(|(members, topics)| TopicPool { members, topics }).collect();
        let members = (0..self.subscriptions.len()).map(|at| AssignorMember {
            rack: rack(at).map(Into::into),
            previous: self.previous.get(at).cloned().unwrap_or_default(),
        });
        let members = Vec::from_iter(members);
        let assignment =
            assignor.map_or_else(|| assign_shared(&members, &pools), |one| one.assign(&members, &pools));
        let mut all = assignment.concat();
        all.sort_unstable();
        all.dedup_by(|one, other| one == other && assignor.is_none());
        assert!(all.iter().eq(&expected), "every partition has exactly one owner");
        for (partitions, subscription) in assignment.iter().zip(&self.subscriptions) {
            assert!(partitions.iter().all(|(topic, _)| subscription.contains(topic)));
        }
        assignment
    }

    /// Returns the sum of the squared loads, which is lowest for the most balanced assignment, and the number of
    /// partitions that members lose.
    fn cost(&self, assignment: &Assignment) -> (usize, usize) {
        let lost = self
            .previous
            .iter()
            .zip(assignment)
            .map(|(old, new)| old.iter().filter(|one| !new.contains(one)).count());
        (assignment.iter().map(|partitions| partitions.len().pow(2)).sum(), lost.sum())
    }
}

fn alike(sizes: &[i32], members: usize) -> Rebalance {
    Rebalance {
        sizes: sizes.to_vec(),
        subscriptions: vec![(0..sizes.len()).collect(); members],
        previous: Vec::new(),
    }
}

#[test]
fn a_new_member_takes_only_its_share() {
    let previous = alike(&[1_000], 100).assign(Assignor::Uniform);
    let rebalance = Rebalance { previous, ..alike(&[1_000], 101) };
    let assignment = rebalance.assign(Assignor::Uniform);
    assert_eq!((assignment[100].len(), rebalance.cost(&assignment).1), (9, 9));
}

#[test]
fn uniform_spreads_each_topic_over_the_members() {
    for partitions in alike(&[4, 4], 2).assign(Assignor::Uniform) {
        assert_eq!(partitions.iter().filter(|(topic, _)| *topic == 0).count(), 2);
    }
}

#[test]
fn range_keeps_equal_indexes_together() {
    let expected = [vec![(0, 0), (1, 0), (0, 1), (1, 1)], vec![(0, 2), (1, 2)]];
    assert_eq!(alike(&[3, 3], 2).assign(Assignor::Range), expected);
}

#[test]
fn members_get_the_partitions_of_their_rack() {
    for assignor in Assignor::ALL {
        let rebalance = Rebalance { previous: alike(&[12, 12], 6).assign(assignor), ..alike(&[12, 12], 6) };
        let assignment = rebalance.assign_in_racks(
            Some(assignor),
            |member| Some((member % 3).to_string()),
            |index| vec![(index % 3).to_string()],
        );
        for (member, partitions) in assignment.iter().enumerate() {
            assert_eq!(partitions.len(), 4);
            assert!(partitions.iter().all(|(_, index)| *index as usize % 3 == member % 3), "{assignor:?}");
        }
    }
}

#[test]
fn all_partitions_of_a_share_group_have_equally_many_members() {
    for partitions in 1..14 {
        let mut previous = Vec::new();
        for members in (1..40).chain((1..40).rev()) {
            let rebalance = Rebalance { previous, ..alike(&[partitions], members) };
            previous = rebalance.share();
            assert!(
                rebalance.spreads(&previous) <= (0, 1) && !previous.contains(&Vec::new()),
                "{previous:?}"
            );
            let again = Rebalance { previous: previous.clone(), ..rebalance };
            assert_eq!(again.cost(&again.share()).1, 0, "nothing moves without a change");
        }
    }
}

/// Returns the lowest cost of all assignments that extend this one.
fn best(rebalance: &Rebalance, open: &[NumberedPartition], assignment: &mut Assignment) -> (usize, usize) {
    let Some((next, rest)) = open.split_first() else { return rebalance.cost(assignment) };
    let subscribers = (0..assignment.len()).filter(|at| rebalance.subscriptions[*at].contains(&next.0));
    let costs = subscribers.map(|member| {
        assignment[member].push(*next);
        let cost = best(rebalance, rest, assignment);
        assignment[member].pop();
        cost
    });
    costs.min().unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn uniform_is_optimal_in_balance_and_then_in_moves(
        sizes in prop::collection::vec(1..=2i32, 3),
        subscriptions in prop::collection::vec(prop::sample::subsequence(vec![0usize, 1, 2], 0..=3), 1..=4),
        owners in prop::collection::vec(0..5usize, 6),
    ) {
        let mut previous = vec![Vec::new(); subscriptions.len()];
        let partitions = sizes.iter().enumerate().flat_map(|(topic, size)| (0..*size).map(move |index| (topic, index)));
        partitions.zip(owners).for_each(|(partition, owner)| previous.get_mut(owner).into_iter().for_each(|held| held.push(partition)));
        let rebalance = Rebalance { sizes, subscriptions, previous };
        let assignment = rebalance.assign(Assignor::Uniform);
        let optimum = best(&rebalance, &assignment.concat(), &mut vec![Vec::new(); assignment.len()]);
        prop_assert_eq!(rebalance.cost(&assignment), optimum);
    }
}

#[test]
#[ignore = "needs the cases that `cargo xtask assignor-compare` makes"]
fn assignments_are_as_balanced_as_kafkas_with_no_more_moves() {
    let text = std::fs::read_to_string(std::env::var("KAFKA_ASSIGNMENTS").unwrap()).unwrap();
    let partitions = |text: &str| {
        let pairs = text.split_whitespace().map(|pair| pair.split_once(':').unwrap());
        pairs.map(|(topic, index)| (topic.parse().unwrap(), index.parse().unwrap())).collect()
    };
    let (mut totals, mut worse) = (BTreeMap::<_, [usize; 5]>::new(), Vec::new());
    for (seed, case) in text.split("case ").skip(1).enumerate() {
        let (head, members) = case.split_once('\n').unwrap();
        let (name, sizes) = head.split_once(' ').unwrap();
        let mut rebalance = Rebalance {
            sizes: sizes.split(' ').map(|size| size.parse().unwrap()).collect(),
            ..Default::default()
        };
        let mut kafkas = Assignment::new();
        for member in members.lines() {
            let [topics, previous, next] = member.split('|').collect::<Vec<_>>()[..] else {
                panic!("{member}")
            };
            rebalance.subscriptions.push(topics.split(' ').map(|topic| topic.parse().unwrap()).collect());
            rebalance.previous.push(partitions(previous));
            kafkas.push(partitions(next));
        }
        let assignor = Assignor::ALL.into_iter().find(|known| known.name() == name);
        let assignment = assignor.map_or_else(|| rebalance.share(), |assignor| rebalance.assign(assignor));
        let (mut ours, mut theirs) = (rebalance.cost(&assignment), rebalance.cost(&kafkas));
        if assignor.is_none() {
            // The members of a share group hold no state, so only the balance must match.
            [ours.0, theirs.0] = [&assignment, &kafkas]
                .map(|one| rebalance.spreads(one))
                .map(|(sharers, loads)| 1_000 * sharers + loads);
        }
        // Better balance may take more moves.
        if ours.0 > theirs.0 || (ours > theirs && assignor.is_some()) {
            worse.push((seed, name, ours, theirs));
        }
        let counts = [1, usize::from(ours.0 < theirs.0), usize::from(ours.1 > theirs.1), ours.1, theirs.1];
        totals.entry(name).or_default().iter_mut().zip(counts).for_each(|(total, count)| *total += count);
    }
    for (name, [cases, better, more_moves, ours, theirs]) in &totals {
        println!(
            "{name}: {cases} cases, {better} better balanced, {more_moves} with more moves; moves: {ours}, Kafka {theirs}"
        );
    }
    assert_eq!((totals.len(), worse), (Assignor::ALL.len() + 1, Vec::new()));
}
