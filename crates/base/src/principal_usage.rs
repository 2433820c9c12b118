//! How much of a node's limits each principal uses, and may use.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::sync::Mutex;

/// Returns how much of a limit of `max` one principal may use: `percent` of what everything else, `others`, leaves,
/// rounded up.
///
/// A fixed fraction of `max` would not do. Stored state has no owner after a restart, so the same principal could then
/// use the rest.
pub fn principal_limit(max: usize, others: usize, percent: usize) -> usize {
    let left = max.saturating_sub(others) as u128;
    usize::try_from((left * percent as u128).div_ceil(100)).unwrap_or(usize::MAX)
}

/// The usage of `N` resources by each principal. A principal that uses nothing takes no memory.
#[derive(Debug, Default)]
pub struct UsageByPrincipal<const N: usize>(Mutex<BTreeMap<Arc<str>, [usize; N]>>);

impl<const N: usize> UsageByPrincipal<N> {
    /// Returns a principal's usage.
    pub fn get(&self, principal: &str) -> [usize; N] {
        self.0.lock().get(principal).copied().unwrap_or([0; N])
    }

    /// Replaces `old` with `new` in a principal's usage. Returns the stored copy of its name, for the caller to share.
    pub fn replace(&self, principal: &Arc<str>, old: [usize; N], new: [usize; N]) -> Arc<str> {
        let mut all = self.0.lock();
        let entry = all.entry(principal.clone());
        let name = entry.key().clone();
        let usage = entry.or_insert([0; N]);
        for ((used, old), new) in usage.iter_mut().zip(old).zip(new) {
            *used = used.saturating_sub(old).saturating_add(new);
        }
        if *usage == [0; N] {
            all.remove(principal);
        }
        name
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_principal_gets_a_percentage_of_what_the_others_leave() {
        assert_eq!(
            [0, 900, 999, 1_000, 2_000].map(|others| principal_limit(1_000, others, 95)),
            [950, 95, 1, 0, 0]
        );
        assert_eq!(principal_limit(usize::MAX, 7, 100), usize::MAX - 7);
    }

    #[test]
    fn a_principal_is_stored_once_and_only_while_it_uses_something() {
        let (usage, alice) = (UsageByPrincipal::<2>::default(), Arc::from("User:alice"));
        usage.replace(&alice, [0, 0], [1, 10]);
        assert!(Arc::ptr_eq(&usage.replace(&Arc::from("User:alice"), [0, 10], [1, 4]), &alice));
        assert_eq!((usage.get("User:alice"), usage.get("User:bob")), ([2, 4], [0, 0]));
        usage.replace(&alice, [2, 4], [0, 0]);
        assert!(usage.0.lock().is_empty());
    }
}
