//! The node-wide count of producer ids, and its limits for the node and for each principal.
//!
//! A producer id counts for the principal that sent its first batch to the leader. That is kept in memory only, so ids
//! that were recovered or replicated, or that only a transaction marker has added, count for the node alone.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use chronik_base::{LogLimiter, UsageByPrincipal, principal_limit};
use chronik_records::BatchHeader;

use super::{LogState, PartitionLog};
use crate::counters::{count, uncount};
use crate::error::AppendError;

/// Returns the authenticated principal that sent a batch. It is called only for a producer's first batch.
pub type PrincipalLookup<'a> = &'a dyn Fn() -> Option<Arc<str>>;

/// The producer ids of one partition, by the principal that they count for.
#[derive(Default)]
pub(crate) struct ProducerIdOwners(BTreeMap<Arc<str>, Vec<i64>>);

/// See [`LogManager::set_max_producer_ids`](crate::LogManager::set_max_producer_ids).
pub(crate) struct ProducerIdLimits {
    max: AtomicU64,
    percent: AtomicUsize,
    /// Below this count, neither the node nor any principal can be at its limit.
    checked_from: AtomicU64,
    by_principal: UsageByPrincipal<1>,
    log_line: LogLimiter,
}

impl Default for ProducerIdLimits {
    fn default() -> Self {
        Self {
            max: AtomicU64::new(u64::MAX),
            percent: AtomicUsize::new(100),
            checked_from: AtomicU64::new(u64::MAX),
            by_principal: UsageByPrincipal::default(),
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
        if total >= max {
            return Err(AppendError::TooManyProducers { producer_id, limit: max });
        }
        let Some(principal) = principal() else { return Ok(()) };
        let [used] = limits.by_principal.get(&principal);
        let percent = limits.percent.load(Ordering::Relaxed);
        let limit = principal_limit(size(max), size(total).saturating_sub(used), percent);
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
        Err(AppendError::TooManyProducersOfPrincipal { producer_id, used, limit })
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
            let principal = self.shared.producer_id_limits.by_principal.replace(&principal, [0], [1]);
            state.producer_owners.get_or_insert_default().0.entry(principal).or_default().push(producer_id);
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
        owners.0.retain(|principal, ids| {
            let before = ids.len();
            ids.retain(|id| !*deleted && producers.contains(*id));
            ids.shrink_to_fit();
            self.shared.producer_id_limits.by_principal.replace(principal, [before], [ids.len()]);
            !ids.is_empty()
        });
    }
}
