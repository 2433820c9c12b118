//! Limits on the state that clients can make the coordinators of one node hold.
//!
//! Every piece of state owns a [`Charge`], which returns its share when it is dropped. A request is checked
//! only for what it adds. So stored state always loads, and above a limit clients can still update and delete
//! what exists. Coordinators check and charge without a common lock: requests that are in flight together can
//! exceed a limit by their own size.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use chronik_base::ErrorCode;

/// Something that coordinators hold a limited amount of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource {
    /// Groups, with or without members.
    Groups,
    /// Committed offsets, and those of open transactions.
    Offsets,
    /// Group members, and member ids that were handed out and not yet used.
    Members,
    /// Bytes of group and member ids, subscriptions, assignments and offset metadata.
    GroupBytes,
    /// Transactional ids. A long one counts once for every 256 bytes.
    TransactionalIds,
    /// Partitions in open transactions.
    TransactionPartitions,
}

impl Resource {
    /// All resources.
    pub const ALL: [Resource; 6] = [
        Resource::Groups,
        Resource::Offsets,
        Resource::Members,
        Resource::GroupBytes,
        Resource::TransactionalIds,
        Resource::TransactionPartitions,
    ];
}

/// A request was rejected because it would have exceeded a limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LimitExceeded {
    /// The group or transactional id of the request.
    pub name: Arc<str>,
    /// The resource that ran out.
    pub resource: Resource,
    /// How much the request would have added.
    pub requested: usize,
}

impl LimitExceeded {
    /// The error that the client gets.
    pub const ERROR: ErrorCode = ErrorCode::PolicyViolation;
}

#[derive(Debug)]
struct ResourceAccount {
    used: AtomicUsize,
    max: AtomicUsize,
}

impl Default for ResourceAccount {
    fn default() -> Self {
        Self { used: AtomicUsize::new(0), max: AtomicUsize::new(usize::MAX) }
    }
}

/// The limit and the usage of each [`Resource`]. Clones share them. `Default` has no limits.
#[derive(Clone, Debug, Default)]
pub struct Limits(Arc<[ResourceAccount; Resource::ALL.len()]>);

impl Limits {
    fn account(&self, resource: Resource) -> &ResourceAccount {
        &self.0[resource as usize]
    }

    /// Sets a limit. State above it stays.
    pub fn set_max(&self, resource: Resource, max: usize) {
        // Called for every request, on any core: write only when it changes.
        if self.max(resource) != max {
            self.account(resource).max.store(max, Ordering::Relaxed);
        }
    }

    /// The limit.
    pub fn max(&self, resource: Resource) -> usize {
        self.account(resource).max.load(Ordering::Relaxed)
    }

    /// How much is in use.
    pub fn used(&self, resource: Resource) -> usize {
        self.account(resource).used.load(Ordering::Relaxed)
    }

    /// Whether `amount` more is within the limit. Zero always is.
    pub(crate) fn has_room(&self, resource: Resource, amount: usize) -> bool {
        amount == 0 || self.used(resource).saturating_add(amount) <= self.max(resource)
    }

    /// Checks that there is room for what a request about `name` adds.
    pub(crate) fn check(&self, name: &Arc<str>, growth: &[(Resource, usize)]) -> Result<(), LimitExceeded> {
        match growth.iter().find(|(resource, amount)| !self.has_room(*resource, *amount)) {
            Some(&(resource, requested)) => Err(LimitExceeded { name: name.clone(), resource, requested }),
            None => Ok(()),
        }
    }

    /// Charges two resources until the result is dropped, even above their limits.
    pub(crate) fn charge(&self, resources: [Resource; 2], amounts: [usize; 2]) -> Charge {
        let mut charge = Charge { limits: self.clone(), resources, amounts: [0; 2] };
        charge.set(amounts);
        charge
    }
}

/// The share of two resources that one piece of state holds.
#[derive(Debug)]
pub(crate) struct Charge {
    limits: Limits,
    resources: [Resource; 2],
    amounts: [usize; 2],
}

impl Charge {
    pub(crate) fn limits(&self) -> &Limits {
        &self.limits
    }

    pub(crate) fn amounts(&self) -> [usize; 2] {
        self.amounts
    }

    pub(crate) fn set(&mut self, amounts: [usize; 2]) {
        for ((resource, old), new) in self.resources.into_iter().zip(self.amounts).zip(amounts) {
            if new != old {
                // Wrapping addition subtracts as well.
                self.limits.account(resource).used.fetch_add(new.wrapping_sub(old), Ordering::Relaxed);
            }
        }
        self.amounts = amounts;
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set([0; 2]);
    }
}
