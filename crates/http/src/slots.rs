//! Tracks each principal's share of a node's resource, so that no principal can exhaust it.

use std::collections::HashMap;
use std::sync::Arc;

use chronik_access::Principal;
use chronik_base::sync::{Mutex, MutexGuard};
use tokio::sync::Semaphore;

/// The concurrent searches and record reads per principal. Further ones wait, so they don't queue ahead of other
/// principals.
const CONCURRENT_READS: usize = 8;

/// The slots of one resource that are taken, in total and by principal.
#[derive(Default)]
pub struct Slots {
    taken: Mutex<SlotUsage>,
}

#[derive(Default)]
struct SlotUsage {
    total: usize,
    /// Only principals that hold a slot.
    by_principal: HashMap<Arc<Principal>, PrincipalUsage>,
}

struct PrincipalUsage {
    slots: usize,
    reads: Arc<Semaphore>,
}

/// Which limit was reached, and its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoSlot {
    /// All slots are taken.
    Total(usize),
    /// The principal has reached its own limit.
    Principal(usize),
}

/// One slot, released on drop.
pub struct Slot {
    slots: Arc<Slots>,
    principal: Option<Arc<Principal>>,
}

impl Slots {
    /// Takes one of `max` slots, of which one principal may hold `max_per_principal`. Without a principal only
    /// `max` applies.
    ///
    /// # Errors
    /// The limit that was reached.
    pub fn acquire(
        self: &Arc<Self>,
        principal: Option<Arc<Principal>>,
        max: usize,
        max_per_principal: usize,
    ) -> Result<Slot, NoSlot> {
        let mut taken = self.taken();
        let share = principal.as_ref().and_then(|principal| taken.by_principal.get(principal));
        if share.is_some_and(|share| share.slots >= max_per_principal) {
            return Err(NoSlot::Principal(max_per_principal));
        }
        if taken.total >= max {
            return Err(NoSlot::Total(max));
        }
        taken.total += 1;
        if let Some(principal) = &principal {
            let empty = || PrincipalUsage { slots: 0, reads: Arc::new(Semaphore::new(CONCURRENT_READS)) };
            taken.by_principal.entry(principal.clone()).or_insert_with(empty).slots += 1;
        }
        Ok(Slot { slots: self.clone(), principal })
    }

    fn taken(&self) -> MutexGuard<'_, SlotUsage> {
        self.taken.lock()
    }
}

impl Slot {
    /// Returns the semaphore that limits the concurrent reads of the slot's principal.
    pub(crate) fn reads(&self) -> Option<Arc<Semaphore>> {
        Some(self.slots.taken().by_principal.get(self.principal.as_ref()?)?.reads.clone())
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut taken = self.slots.taken();
        taken.total -= 1;
        let Some(principal) = &self.principal else { return };
        let Some(share) = taken.by_principal.get_mut(principal) else { return };
        share.slots -= 1;
        if share.slots == 0 {
            taken.by_principal.remove(principal);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_principal_leaves_slots_for_the_others() {
        let slots = Arc::new(Slots::default());
        let acquire = |name: &str| slots.acquire(Some(Arc::new(Principal::user(name))), 3, 2);
        let (first, second) = (acquire("alice").unwrap(), acquire("alice").unwrap());
        assert_eq!(acquire("alice").err(), Some(NoSlot::Principal(2)));
        let of_bob = acquire("bob").unwrap();
        assert_eq!(acquire("carol").err(), Some(NoSlot::Total(3)));
        assert!(Arc::ptr_eq(&first.reads().unwrap(), &second.reads().unwrap()));
        assert!(!Arc::ptr_eq(&first.reads().unwrap(), &of_bob.reads().unwrap()));
        drop(first);
        drop((acquire("alice").unwrap(), second, of_bob));
        assert!(slots.taken().by_principal.is_empty());
        let unauthenticated = [(); 4].map(|()| slots.acquire(None, 3, 2));
        assert_eq!(unauthenticated.map(|slot| slot.err()), [None, None, None, Some(NoSlot::Total(3))]);
    }
}
