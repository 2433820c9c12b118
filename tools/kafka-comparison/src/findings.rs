//! Differences between the two servers, by kind.

use std::collections::BTreeMap;

/// The count and one example of each kind of difference.
pub struct Findings<K, E>(BTreeMap<K, (u64, E)>);

impl<K, E> Default for Findings<K, E> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Ord, E> Findings<K, E> {
    /// Counts a difference of a known kind. Returns true if the kind is new; the caller must then call
    /// [`Findings::add`].
    pub fn count(&mut self, kind: &K) -> bool {
        let known = self.0.get_mut(kind);
        known.map(|(count, _)| *count += 1).is_none()
    }

    /// Adds a kind with a count of one, replacing any earlier example.
    pub fn add(&mut self, kind: K, example: E) {
        self.0.insert(kind, (1, example));
    }

    /// Returns the number of kinds.
    pub fn kinds(&self) -> usize {
        self.0.len()
    }

    /// Iterates over the kinds with their counts and examples.
    pub fn iter(&self) -> impl Iterator<Item = (&K, u64, &E)> {
        self.0.iter().map(|(kind, (count, example))| (kind, *count, example))
    }
}

/// Returns the multiset difference of `of` and `other`.
pub fn only<'a, T: Ord>(of: &'a [T], other: &[T]) -> Vec<&'a T> {
    let mut others: BTreeMap<&T, usize> = BTreeMap::new();
    for one in other {
        *others.entry(one).or_default() += 1;
    }
    let is_own = |one: &&'a T| match others.get_mut(*one) {
        Some(count) if *count > 0 => {
            *count -= 1;
            false
        }
        _ => true,
    };
    of.iter().filter(is_own).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicates_count_separately() {
        assert_eq!(only(&["a", "b", "a"], &["c", "a"]), [&"b", &"a"]);
        assert_eq!(only(&["a"], &["a", "a"]), [&""; 0]);
    }

    #[test]
    fn a_kind_has_one_example_and_a_count() {
        let mut findings = Findings::default();
        for seen in ["b", "a", "b"] {
            if findings.count(&seen) {
                findings.add(seen, seen.len());
            }
        }
        assert_eq!(findings.iter().collect::<Vec<_>>(), [(&"a", 1, &1), (&"b", 2, &1)]);
        assert_eq!(findings.kinds(), 2);
    }
}
