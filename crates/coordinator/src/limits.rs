//! Limits on the state that clients can create in the coordinators of one node.
//!
//! Every piece of state owns a [`Charge`], which releases its share when dropped. A request is checked only for the
//! state that it adds. So stored state always loads, and clients can still update and delete existing state above a
//! limit. Coordinators check and charge without a shared lock, so concurrent requests can exceed a limit by their own
//! size.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use chronik_base::ErrorCode;

/// A kind of coordinator state that has a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CoordinatorResource {
    /// Groups, with or without members.
    Groups,
    /// Committed offsets, and those of open transactions.
    Offsets,
    /// Group members, and member ids that were issued but not yet used.
    Members,
    /// Bytes of group and member ids, subscriptions, assignments and offset metadata.
    GroupBytes,
    /// Transactional ids. A long one counts once for every 256 bytes.
    TransactionalIds,
    /// Partitions in open transactions.
    TransactionPartitions,
}

impl CoordinatorResource {
    /// All resources.
    pub const ALL: [CoordinatorResource; 6] = [
        CoordinatorResource::Groups,
        CoordinatorResource::Offsets,
        CoordinatorResource::Members,
        CoordinatorResource::GroupBytes,
        CoordinatorResource::TransactionalIds,
        CoordinatorResource::TransactionPartitions,
    ];
}

/// A request was rejected because it would have exceeded a limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LimitExceeded {
    /// The group or transactional id of the request.
    pub name: Arc<str>,
    /// The exhausted resource.
    pub resource: CoordinatorResource,
    /// How much the request would have added.
    pub requested: usize,
}

impl LimitExceeded {
    /// The error returned to the client.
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

/// The limit and the usage of each [`CoordinatorResource`]. Clones share them. `Default` has no limits.
#[derive(Clone, Debug, Default)]
pub struct ResourceLimits(Arc<[ResourceAccount; CoordinatorResource::ALL.len()]>);

impl ResourceLimits {
    fn account(&self, resource: CoordinatorResource) -> &ResourceAccount {
        &self.0[resource as usize]
    }

    /// Sets a limit. Existing state above it is kept.
    pub fn set_max(&self, resource: CoordinatorResource, max: usize) {
        // This runs for every request, on any core, so write only if the value changes.
        if self.max(resource) != max {
            self.account(resource).max.store(max, Ordering::Relaxed);
        }
    }

    /// Returns the limit.
    pub fn max(&self, resource: CoordinatorResource) -> usize {
        self.account(resource).max.load(Ordering::Relaxed)
    }

    /// Returns the current usage.
    pub fn used(&self, resource: CoordinatorResource) -> usize {
        self.account(resource).used.load(Ordering::Relaxed)
    }

    /// Returns true if adding `amount` stays within the limit. Adding zero always does.
    pub(crate) fn has_room(&self, resource: CoordinatorResource, amount: usize) -> bool {
        amount == 0 || self.used(resource).saturating_add(amount) <= self.max(resource)
    }

    /// Checks that the state added by a request for `name` fits the limits.
    pub(crate) fn check(
        &self,
        name: &Arc<str>,
        growth: &[(CoordinatorResource, usize)],
    ) -> Result<(), LimitExceeded> {
        match growth.iter().find(|(resource, amount)| !self.has_room(*resource, *amount)) {
            Some(&(resource, requested)) => Err(LimitExceeded { name: name.clone(), resource, requested }),
            None => Ok(()),
        }
    }

    /// Charges two resources until the result is dropped, even if that exceeds their limits.
    pub(crate) fn charge(&self, resources: [CoordinatorResource; 2], amounts: [usize; 2]) -> Charge {
        let mut charge = Charge { limits: self.clone(), resources, amounts: [0; 2] };
        charge.set(amounts);
        charge
    }
}

/// The share of two resources that one piece of state holds.
#[derive(Debug)]
pub(crate) struct Charge {
    limits: ResourceLimits,
    resources: [CoordinatorResource; 2],
    amounts: [usize; 2],
}

impl Charge {
    pub(crate) fn limits(&self) -> &ResourceLimits {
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
