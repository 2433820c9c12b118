//! Limits on the state that clients can create in the coordinators of one node.
//!
//! Every piece of state owns a [`Charge`], which releases its share when dropped. A request is checked only for the
//! state that it adds. So stored state always loads, and clients can still update and delete existing state above a
//! limit. Coordinators check and charge without a shared lock, so concurrent requests can exceed a limit by their own
//! size.
//!
//! The charges of a group or a transactional id form one [`UsageAccount`], which also counts for its owner: the
//! principal whose request last added to it. Owners are not stored, so loaded state has none until it grows.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use chronik_base::sync::Mutex;
use chronik_base::{ErrorCode, UsageByPrincipal, principal_limit};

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
    /// Producer ids that transactions have left in partitions, once for each partition.
    TransactionProducerIds,
}

impl CoordinatorResource {
    /// All resources.
    pub const ALL: [CoordinatorResource; 7] = [
        CoordinatorResource::Groups,
        CoordinatorResource::Offsets,
        CoordinatorResource::Members,
        CoordinatorResource::GroupBytes,
        CoordinatorResource::TransactionalIds,
        CoordinatorResource::TransactionPartitions,
        CoordinatorResource::TransactionProducerIds,
    ];
}

const RESOURCES: usize = CoordinatorResource::ALL.len();

/// The sender of a request, which determines the owner of the state that it adds to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum RequestSource {
    /// A node of the cluster. The owner stays, and its limit applies.
    #[default]
    Node,
    /// An unauthenticated client. The state loses its owner, and only the node's limits apply.
    Anonymous,
    /// An authenticated principal, such as `User:alice`, which becomes the owner.
    Principal(Arc<str>),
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
    /// Set if the node has room, but the principal does not.
    pub principal: Option<PrincipalAtLimit>,
}

/// A principal that has no room for more of a resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrincipalAtLimit {
    /// The principal.
    pub name: Arc<str>,
    /// Its usage.
    pub used: usize,
    /// How much it may use at present.
    pub limit: usize,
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

#[derive(Debug)]
struct SharedUsage {
    accounts: [ResourceAccount; RESOURCES],
    by_principal: UsageByPrincipal<RESOURCES>,
    principal_percent: AtomicUsize,
}

impl Default for SharedUsage {
    fn default() -> Self {
        Self {
            accounts: Default::default(),
            by_principal: UsageByPrincipal::default(),
            principal_percent: AtomicUsize::new(100),
        }
    }
}

/// The limit and the usage of each [`CoordinatorResource`]. Clones share them. `Default` has no limits.
#[derive(Clone, Debug, Default)]
pub struct ResourceLimits(Arc<SharedUsage>);

impl ResourceLimits {
    fn account(&self, resource: CoordinatorResource) -> &ResourceAccount {
        &self.0.accounts[resource as usize]
    }

    /// Sets a limit. Existing state above it is kept.
    pub fn set_max(&self, resource: CoordinatorResource, max: usize) {
        // This runs for every request, on any core, so write only if the value changes.
        if self.max(resource) != max {
            self.account(resource).max.store(max, Ordering::Relaxed);
        }
    }

    /// Sets the percentage of each limit that one principal may use, of what the others leave.
    pub fn set_principal_percent(&self, percent: usize) {
        if self.0.principal_percent.load(Ordering::Relaxed) != percent {
            self.0.principal_percent.store(percent, Ordering::Relaxed);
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

    /// Returns the usage of the groups or transactional ids that a principal owns.
    pub fn used_by(&self, principal: &str, resource: CoordinatorResource) -> usize {
        self.0.by_principal.get(principal)[resource as usize]
    }
}

/// The usage of one group or transactional id. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct UsageAccount(Arc<(ResourceLimits, Mutex<OwnedUsage>)>);

#[derive(Debug, Default)]
struct OwnedUsage {
    used: [usize; RESOURCES],
    owner: Option<Arc<str>>,
}

impl UsageAccount {
    /// Creates an empty account without an owner.
    pub(crate) fn new(limits: &ResourceLimits) -> Self {
        Self(Arc::new((limits.clone(), Mutex::default())))
    }

    /// Returns true if adding `amount` stays within the limits of the node and of the owner. Adding zero always does.
    pub(crate) fn has_room(&self, resource: CoordinatorResource, amount: usize) -> bool {
        amount == 0 || self.check(&RequestSource::Node, resource, amount).is_ok()
    }

    /// Checks that the state added by a request for `name` fits the limits. If there is any, `source` becomes the owner.
    pub(crate) fn admit(
        &self,
        name: &Arc<str>,
        source: &RequestSource,
        growth: &[(CoordinatorResource, usize)],
    ) -> Result<(), LimitExceeded> {
        let mut grows = false;
        for &(resource, requested) in growth.iter().filter(|(_, amount)| *amount > 0) {
            grows = true;
            self.check(source, resource, requested).map_err(|principal| LimitExceeded {
                name: name.clone(),
                resource,
                requested,
                principal,
            })?;
        }
        if grows {
            self.set_owner(source);
        }
        Ok(())
    }

    /// The error is `None` at the node's limit.
    fn check(
        &self,
        source: &RequestSource,
        resource: CoordinatorResource,
        amount: usize,
    ) -> Result<(), Option<PrincipalAtLimit>> {
        let (limits, state) = &*self.0;
        let (total, max) = (limits.used(resource), limits.max(resource));
        if total.saturating_add(amount) > max {
            return Err(None);
        }
        let state = state.lock();
        let Some(name) = state.owner_after(source) else { return Ok(()) };
        let taken_over = if state.owner.as_ref() == Some(name) { 0 } else { state.used[resource as usize] };
        let used = limits.used_by(name, resource).saturating_add(taken_over);
        let percent = limits.0.principal_percent.load(Ordering::Relaxed);
        let limit = principal_limit(max, total.saturating_sub(used), percent);
        if used.saturating_add(amount) > limit {
            return Err(Some(PrincipalAtLimit { name: name.clone(), used, limit }));
        }
        Ok(())
    }

    /// Makes `source` the owner, even if that exceeds its limits.
    pub(crate) fn set_owner(&self, source: &RequestSource) {
        let (limits, state) = &*self.0;
        let mut state = state.lock();
        let new = state.owner_after(source);
        if new != state.owner.as_ref() {
            let usage = &limits.0.by_principal;
            let new = new.map(|new| usage.replace(new, [0; RESOURCES], state.used));
            if let Some(old) = std::mem::replace(&mut state.owner, new) {
                usage.replace(&old, state.used, [0; RESOURCES]);
            }
        }
    }

    /// Charges resources until the result is dropped, even if that exceeds their limits.
    pub(crate) fn charge<const N: usize>(
        &self,
        resources: [CoordinatorResource; N],
        amounts: [usize; N],
    ) -> Charge<N> {
        let mut charge = Charge { account: self.clone(), resources, amounts: [0; N] };
        charge.set(amounts);
        charge
    }
}

impl OwnedUsage {
    fn owner_after<'a>(&'a self, source: &'a RequestSource) -> Option<&'a Arc<str>> {
        match source {
            RequestSource::Node => self.owner.as_ref(),
            RequestSource::Anonymous => None,
            RequestSource::Principal(name) => Some(name),
        }
    }
}

/// The share of `N` resources that one piece of state holds.
#[derive(Debug)]
pub(crate) struct Charge<const N: usize = 2> {
    account: UsageAccount,
    resources: [CoordinatorResource; N],
    amounts: [usize; N],
}

impl<const N: usize> Charge<N> {
    pub(crate) fn account(&self) -> &UsageAccount {
        &self.account
    }

    pub(crate) fn amounts(&self) -> [usize; N] {
        self.amounts
    }

    pub(crate) fn set(&mut self, amounts: [usize; N]) {
        if amounts == self.amounts {
            return;
        }
        let (limits, state) = &*self.account.0;
        let mut state = state.lock();
        let before = state.used;
        for ((resource, old), new) in self.resources.into_iter().zip(self.amounts).zip(amounts) {
            if new != old {
                // Wrapping addition subtracts as well.
                let change = new.wrapping_sub(old);
                limits.account(resource).used.fetch_add(change, Ordering::Relaxed);
                state.used[resource as usize] = before[resource as usize].wrapping_add(change);
            }
        }
        state.owner =
            state.owner.as_ref().map(|owner| limits.0.by_principal.replace(owner, before, state.used));
        self.amounts = amounts;
    }
}

impl<const N: usize> Drop for Charge<N> {
    fn drop(&mut self) {
        self.set([0; N]);
    }
}
