//! Limits duplicate entries in a request.

use std::collections::BTreeMap;

use chronik_protocol::{Encode, Str, Writer};

/// The total number of duplicates allowed per request.
const REPEATS_MAX: usize = 10;

/// The total size of the duplicate group descriptions in a response, in bytes.
const REPEATED_BYTES_MAX: usize = 1 << 20;

/// A request's remaining budget of duplicates. Kafka responds once for each occurrence of an entry. So does this node,
/// but only up to a limit, because a response entry can be a thousand times as long as its name.
#[derive(Debug)]
pub(super) struct Repeats {
    left: usize,
}

impl Repeats {
    pub(super) fn new() -> Self {
        Self { left: REPEATS_MAX }
    }

    /// Returns whether to respond to an entry. A first occurrence (`is_new`) is always allowed.
    pub(super) fn allow(&mut self, is_new: bool) -> bool {
        let is_allowed = is_new || self.left > 0;
        if !is_new {
            self.left = self.left.saturating_sub(1);
        }
        is_allowed
    }
}

/// The duplicates among the groups that a request describes. A description can have tens of megabytes, so each group
/// is described once, and copied only within [`REPEATED_BYTES_MAX`].
#[derive(Debug)]
pub(super) struct RepeatedGroups {
    /// For each duplicate, the index of its group among the distinct ones, and how many of those precede it.
    positions: Vec<(usize, usize)>,
    version: i16,
}

impl RepeatedGroups {
    /// Removes the duplicates from `ids`. `version` is that of the request.
    pub(super) fn remove(ids: &mut Vec<Str>, version: i16) -> Self {
        let (mut indexes, mut positions) = (BTreeMap::new(), Vec::new());
        ids.retain(|id| {
            let distinct = indexes.len();
            let index = *indexes.entry(id.clone()).or_insert(distinct);
            if index < distinct && positions.len() < REPEATS_MAX {
                positions.push((index, distinct));
            }
            index == distinct
        });
        Self { positions, version }
    }

    /// Inserts the duplicates into the descriptions of the distinct groups, until a limit is reached.
    pub(super) fn restore<T: Clone + Encode>(self, mut groups: Vec<T>) -> Vec<T> {
        let (mut repeated, mut copies) = (Writer::new(), Vec::new());
        for (index, position) in self.positions {
            let Some(group) = groups.get(index) else { break };
            group.encode(&mut repeated, self.version);
            if repeated.len() > REPEATED_BYTES_MAX {
                break;
            }
            copies.push((position.min(groups.len()), group.clone()));
        }
        for (position, group) in copies.into_iter().rev() {
            groups.insert(position, group);
        }
        groups
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_first_occurrence_is_always_allowed() {
        let mut repeats = Repeats::new();
        let allowed = (0..50).filter(|_| repeats.allow(false)).count();
        assert_eq!(allowed, REPEATS_MAX);
        assert!(repeats.allow(true) && !repeats.allow(false));
    }
}
