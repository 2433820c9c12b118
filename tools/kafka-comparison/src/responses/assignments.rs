//! Decides whether two servers' assignors made equivalent choices.
//!
//! Responses are compared by the number of partitions per topic. Those numbers must be equal as long as renumbering
//! each topic's partitions turns all of one server's target assignments into the other's.

use std::collections::BTreeMap;

/// A partition or task: its group, its topic or subtopology, and its index.
pub type Assignable = (String, String, i32);

/// The target assignments of a history on one server.
#[derive(Default)]
pub struct TargetHistory {
    steps: usize,
    /// The steps in which each partition had an owner, with the owner.
    owners: BTreeMap<Assignable, Vec<(usize, String)>>,
}

impl TargetHistory {
    /// Records the current target assignments, as partitions with their members.
    pub fn record(&mut self, targets: impl IntoIterator<Item = (Assignable, String)>) {
        self.steps += 1;
        for (partition, member) in targets {
            self.owners.entry(partition).or_default().push((self.steps, member));
        }
    }

    /// Returns whether both servers assigned the same partitions at each step, but in ways that no renumbering
    /// reconciles. A partition that only one server assigned is not a choice, and is left to the comparison.
    pub fn chose_differently(&self, other: &Self) -> bool {
        self.assigned() == other.assigned() && self.without_indexes() != other.without_indexes()
    }

    fn assigned(&self) -> Vec<(&Assignable, usize)> {
        let owners = self.owners.iter();
        owners
            .flat_map(|(partition, owners)| owners.iter().map(move |(step, _)| (partition, *step)))
            .collect()
    }

    fn without_indexes(&self) -> Vec<impl Ord> {
        let mut all: Vec<_> =
            self.owners.iter().map(|((group, topic, _), owners)| (group, topic, owners)).collect();
        all.sort();
        all
    }
}

/// Replaces partition indexes with as many from 0.
pub fn renumber(partitions: &mut [i32]) {
    partitions.iter_mut().zip(0..).for_each(|(partition, index)| *partition = index);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each step lists the owners of a topic's partitions, one letter each.
    fn history(steps: &[&str]) -> TargetHistory {
        let mut history = TargetHistory::default();
        for step in steps {
            let target = |(index, owner): (i32, char)| (("g".into(), "a".into(), index), owner.to_string());
            history.record((0..).zip(step.chars()).map(target));
        }
        history
    }

    #[test]
    fn only_irreconcilable_owners_are_a_different_choice() {
        let differ = |one, other| history(one).chose_differently(&history(other));
        assert!(!differ(&["xx", "xy"], &["xx", "yx"]));
        assert!(differ(&["xxy"], &["xyy"]));
        assert!(differ(&["xy", "xy"], &["xy", "yx"]));
        assert!(!differ(&["xy"], &["x"]));
    }
}
