//! Bipartite matching, for the subschemas of two groups. Testing a pair is expensive, so pairs are tested on demand and
//! the likely ones first: a group that gains, loses, reorders or changes members takes linear time.

use std::collections::{BTreeSet, HashMap, VecDeque};

use super::fingerprint::Fingerprint;

/// Returns whether each of `few` can have a partner of its own among `many`. Members are given by their fingerprints,
/// which only decide the order of the tests. `fits` tests a pair of indexes.
pub(super) fn covers(
    few: &[Fingerprint],
    many: &[Fingerprint],
    mut fits: impl FnMut(usize, usize) -> bool,
) -> bool {
    let mut matching =
        Matching { free: (0..many.len()).collect(), partners: HashMap::new(), size: many.len() };
    let mut unmatched: Vec<_> = few.iter().enumerate().collect();
    let hashes: [fn(&Fingerprint) -> u64; 2] = [|it| it.structure, |it| it.constants];
    for hash in hashes {
        let mut alike: HashMap<u64, VecDeque<usize>> = HashMap::new();
        for (other, fingerprint) in many.iter().enumerate().filter(|(other, _)| matching.free.contains(other))
        {
            alike.entry(hash(fingerprint)).or_default().push_back(other);
        }
        unmatched.retain(|(one, fingerprint)| {
            let likely = alike.get_mut(&hash(fingerprint)).and_then(VecDeque::pop_front);
            let partner = likely.filter(|other| fits(*one, *other));
            partner.inspect(|other| matching.pair(*one, *other)).is_none()
        });
    }
    unmatched.into_iter().all(|(one, _)| matching.augment(one, &mut fits))
}

struct Matching {
    /// The members of the larger group that have no partner.
    free: BTreeSet<usize>,
    /// The partners of the others.
    partners: HashMap<usize, usize>,
    /// The size of the larger group.
    size: usize,
}

impl Matching {
    fn pair(&mut self, one: usize, other: usize) {
        self.free.remove(&other);
        self.partners.insert(other, one);
    }

    /// Finds a partner for `start`, if necessary by moving other members along an augmenting path.
    fn augment(&mut self, start: usize, fits: &mut impl FnMut(usize, usize) -> bool) -> bool {
        // For each displaced member: the member that would take its partner, and that partner.
        let mut displaced_by = HashMap::new();
        let mut unvisited: Option<Vec<(usize, usize)>> = None;
        let mut queue = VecDeque::from([start]);
        while let Some(one) = queue.pop_front() {
            if let Some(other) = self.free.iter().copied().find(|other| fits(one, *other)) {
                let mut next = Some((one, other));
                while let Some((one, other)) = next {
                    self.pair(one, other);
                    next = displaced_by.remove(&one);
                }
                return true;
            }
            let taken =
                || (0..self.size).filter_map(|other| Some((other, *self.partners.get(&other)?))).collect();
            unvisited.get_or_insert_with(taken).retain(|(other, partner)| {
                let is_fit = fits(one, *other);
                if is_fit {
                    displaced_by.insert(*partner, (one, *other));
                    queue.push_back(*partner);
                }
                !is_fit
            });
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Tries every assignment.
    fn covers_by_force(one: usize, used: u32, fits: &dyn Fn(usize, usize) -> bool) -> bool {
        let takes = |other: usize| fits(one, other) && covers_by_force(one + 1, used | 1 << other, fits);
        one == 3 || (0..4).any(|other| used & 1 << other == 0 && takes(other))
    }

    #[test]
    fn every_small_graph_gets_the_right_result_whatever_the_fingerprints() {
        for graph in 0..1u32 << 12 {
            let fits = |one: usize, other: usize| graph >> (one * 4 + other) & 1 == 1;
            let expected = covers_by_force(0, 0, &fits);
            for many in [[0, 1, 2, 3], [3, 2, 1, 0], [1, 1, 1, 1], [7, 7, 7, 7]] {
                let print = |structure| Fingerprint { structure, constants: structure % 2 };
                assert_eq!(
                    covers(&[0, 1, 2].map(print), &many.map(print), fits),
                    expected,
                    "{graph:012b} {many:?}"
                );
            }
        }
    }
}
