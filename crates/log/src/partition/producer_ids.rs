//! The node-wide count of producer ids, and its limits for the node and for each principal.
//!
//! A producer id counts for the principal that sent its first batch to this node. Ids that were recovered or replicated,
//! or that a transaction marker has added, cannot be rejected and have no owner. So that they lock no principal
//! out, they count against a principal only as much as one other principal could.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use chronik_base::{LogLimiter, UsageByPrincipal, principal_limit};
use chronik_records::BatchHeader;

use super::{LogState, PartitionLog};
use crate::counters::{count, uncount};
use crate::error::AppendError;

/// Returns the authenticated principal that sent a batch. It is called only for a producer's first batch.
pub type PrincipalLookup<'a> = &'a dyn Fn() -> Option<Arc<str>>;

/// The owner of the producer ids that cluster links mirror from their sources' own clients.
const LINKS: &str = "cluster links";
/// As many as the batches that a link queues for one partition.
const FORWARDED_MAX: usize = 1024;

/// The owners of one partition's producer ids.
#[derive(Default)]
pub(crate) struct ProducerIdOwners {
    by_principal: BTreeMap<Arc<str>, Vec<i64>>,
    /// New producers whose first batch was forwarded to a link's source, and is not mirrored yet; oldest first.
    forwarded: VecDeque<(i64, Arc<str>)>,
}

impl LogState {
    /// Remembers the principal of a new producer until its forwarded batch is mirrored.
    pub(super) fn expect_producer(&mut self, header: &BatchHeader, principal: PrincipalLookup<'_>) {
        if header.has_producer_id()
            && !self.producers.contains(header.producer_id)
            && let Some(principal) = principal()
        {
            let forwarded = &mut self.producer_owners.get_or_insert_default().forwarded;
            forwarded.retain(|(id, _)| *id != header.producer_id);
            if forwarded.len() == FORWARDED_MAX {
                forwarded.pop_front();
            }
            forwarded.push_back((header.producer_id, principal));
        }
    }
}

/// See [`LogManager::set_max_producer_ids`](crate::LogManager::set_max_producer_ids).
pub(crate) struct ProducerIdLimits {
    max: AtomicU64,
    percent: AtomicUsize,
    /// Below this count, neither the node nor any principal can be at its limit.
    checked_from: AtomicU64,
    by_principal: UsageByPrincipal<1>,
    /// The sum of `by_principal`.
    owned: AtomicU64,
    log_line: LogLimiter,
}

impl Default for ProducerIdLimits {
    fn default() -> Self {
        Self {
            max: AtomicU64::new(u64::MAX),
            percent: AtomicUsize::new(100),
            checked_from: AtomicU64::new(u64::MAX),
            by_principal: UsageByPrincipal::default(),
            owned: AtomicU64::new(0),
            log_line: LogLimiter::default(),
        }
    }
}

impl ProducerIdLimits {
    pub(crate) fn set(&self, max: u64, percent: usize) {
        self.max.store(max, Ordering::Relaxed);
        self.percent.store(percent, Ordering::Relaxed);
        self.checked_from.store(principal_limit(size(max), 0, percent) as u64, Ordering::Relaxed);
    }

    /// Returns how many producer ids a principal may have that has `used` of the node's `total`.
    fn of_principal(&self, used: usize, total: u64) -> usize {
        let (max, percent) = (size(self.max.load(Ordering::Relaxed)), self.percent.load(Ordering::Relaxed));
        let owned = size(self.owned.load(Ordering::Relaxed));
        let of_others = owned.saturating_sub(used);
        let ownerless = size(total).saturating_sub(owned);
        // Rounded so that at least one id is left.
        let reserved = principal_limit(max, of_others, 100_usize.saturating_sub(percent));
        principal_limit(max, of_others.saturating_add(ownerless).min(max.saturating_sub(reserved)), percent)
    }
}

fn size(count: u64) -> usize {
    usize::try_from(count).unwrap_or(usize::MAX)
}

impl PartitionLog {
    /// Rejects a client's batch if it would add a producer id while the node or the principal is at its limit. A
    /// coordinator's batch, which has no sequence, belongs to a transaction that has begun already, and is accepted.
    #[inline]
    pub(super) fn check_producer_limit(
        &self,
        state: &LogState,
        header: &BatchHeader,
        principal: PrincipalLookup<'_>,
    ) -> Result<(), AppendError> {
        if !header.has_producer_id() {
            return Ok(());
        }
        let total = self.shared.counters.producer_ids.load(Ordering::Relaxed);
        if total < self.shared.producer_id_limits.checked_from.load(Ordering::Relaxed)
            || header.base_sequence < 0
            || state.producers.contains(header.producer_id)
        {
            return Ok(());
        }
        self.check_new_producer(header.producer_id, total, principal)
            .inspect_err(|_| count(&self.shared.counters.producer_id_rejections, 1))
    }

    #[cold]
    fn check_new_producer(
        &self,
        producer_id: i64,
        total: u64,
        principal: PrincipalLookup<'_>,
    ) -> Result<(), AppendError> {
        let limits = &self.shared.producer_id_limits;
        let max = limits.max.load(Ordering::Relaxed);
        let node_is_full =
            (total >= max).then_some(AppendError::TooManyProducers { producer_id, limit: max });
        let Some(principal) = principal() else { return node_is_full.map_or(Ok(()), Err) };
        let [used] = limits.by_principal.get(&principal);
        let limit = limits.of_principal(used, total);
        if used < limit {
            return Ok(());
        }
        if let Some(suppressed) = limits.log_line.allow(self.shared.clock.monotonic_ms()) {
            tracing::warn!(
                suppressed,
                ?principal,
                used,
                limit,
                "rejected a new producer at its principal's limit; reuse producers, or raise max.producer.ids.per.node"
            );
        }
        Err(node_is_full.unwrap_or(AppendError::TooManyProducersOfPrincipal { producer_id, used, limit }))
    }

    /// Returns the owner of a mirrored batch's producer id, if that is new to this partition. A forwarded one was
    /// admitted already: rejecting it now would stop the mirror.
    pub(super) fn admit_mirrored_producer(
        &self,
        state: &mut LogState,
        header: &BatchHeader,
    ) -> Result<Option<Arc<str>>, AppendError> {
        if !header.has_producer_id() || state.producers.contains(header.producer_id) {
            return Ok(None);
        }
        if let Some(owners) = &mut state.producer_owners
            && let Some(index) = owners.forwarded.iter().position(|(id, _)| *id == header.producer_id)
        {
            return Ok(owners.forwarded.remove(index).map(|(_, principal)| principal));
        }
        let owner = || Some(Arc::from(LINKS));
        // Only this cluster's coordinators are exempt for having no sequence.
        self.check_producer_limit(state, &BatchHeader { base_sequence: 0, ..*header }, &owner)?;
        Ok(owner())
    }

    /// Counts a producer id that a batch has just added to this partition for the batch's principal.
    #[cold]
    pub(super) fn assign_producer(
        &self,
        state: &mut LogState,
        producer_id: i64,
        principal: PrincipalLookup<'_>,
    ) {
        if let Some(principal) = principal() {
            let limits = &self.shared.producer_id_limits;
            let principal = limits.by_principal.replace(&principal, [0], [1]);
            count(&limits.owned, 1);
            let owners = state.producer_owners.get_or_insert_default();
            owners.by_principal.entry(principal).or_default().push(producer_id);
        }
    }

    /// Updates the node's count after this partition may have gained or lost producers.
    #[inline]
    pub(crate) fn count_producers(&self, state: &mut LogState) {
        let now = if state.deleted { 0 } else { state.producers.len() as u64 };
        if now != state.counted_producers {
            let before = std::mem::replace(&mut state.counted_producers, now);
            let total = &self.shared.counters.producer_ids;
            if now > before {
                count(total, now - before);
            } else {
                uncount(total, before - now);
                self.release_producers(state);
            }
        }
    }

    /// Stops counting the producer ids that this partition has lost for their principals.
    #[cold]
    fn release_producers(&self, state: &mut LogState) {
        let LogState { producer_owners: Some(owners), producers, deleted, .. } = state else { return };
        let limits = &self.shared.producer_id_limits;
        owners.by_principal.retain(|principal, ids| {
            let before = ids.len();
            ids.retain(|id| !*deleted && producers.contains(*id));
            ids.shrink_to_fit();
            limits.by_principal.replace(principal, [before], [ids.len()]);
            uncount(&limits.owned, (before - ids.len()) as u64);
            !ids.is_empty()
        });
    }
}
