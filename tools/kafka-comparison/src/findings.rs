//! Differences between the two servers, by kind.

use std::collections::BTreeMap;

/// How often each kind of difference was seen, with an example of it.
pub struct Findings<Kind, Example>(BTreeMap<Kind, (u64, Example)>);

impl<Kind, Example> Default for Findings<Kind, Example> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<Kind: Ord, Example> Findings<Kind, Example> {
    /// Counts a difference whose kind is known; true if it is not, and [`Findings::add`] has to follow.
    pub fn count(&mut self, kind: &Kind) -> bool {
        let known = self.0.get_mut(kind);
        known.map(|(count, _)| *count += 1).is_none()
    }

    /// Adds a kind that was seen once, or gives it another example.
    pub fn add(&mut self, kind: Kind, example: Example) {
        self.0.insert(kind, (1, example));
    }

    /// How many kinds there are.
    pub fn kinds(&self) -> usize {
        self.0.len()
    }

    /// Each kind, how often it was seen, and its example.
    pub fn iter(&self) -> impl Iterator<Item = (&Kind, u64, &Example)> {
        self.0.iter().map(|(kind, (count, example))| (kind, *count, example))
    }
}

/// What only `of` has. What it has twice counts twice.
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
    fn what_is_there_twice_counts_twice() {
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
