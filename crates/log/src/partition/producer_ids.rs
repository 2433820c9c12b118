//! The node-wide count of producer ids, and its limits for the node and for each principal.
//!
//! A producer id counts for the principal that sent its first batch to this node. Ids that were recovered or replicated,
//! or that a transaction marker has added, cannot be rejected and have no owner. So that they lock no principal
//! out, they count against a principal only as much as one other principal could.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use chronik_base::{Clock, LogLimiter, UsageByPrincipal, principal_limit};
use chronik_records::BatchHeader;

use crate::counters::{LogCounters, count, uncount};
use crate::error::AppendError;
use crate::producers::PartitionProducers;

/// Returns the authenticated principal that sent a batch. It is called only for a producer's first batch.
pub type PrincipalLookup<'a> = &'a dyn Fn() -> Option<Arc<str>>;

/// As many as the batches that a link queues for one partition.
const FORWARDED_MAX: usize = 1024;

/// The owners of one partition's producer ids.
#[derive(Default)]
struct ProducerIdOwners {
    by_principal: BTreeMap<Arc<str>, Vec<i64>>,
    /// New producers whose first batch was forwarded to a link's source, and is not mirrored yet; oldest first.
    forwarded: VecDeque<(i64, Arc<str>)>,
}

/// One partition's share of the node's producer ids.
#[derive(Default)]
pub(crate) struct CountedProducerIds {
    count: u64,
    /// Boxed, because an idle partition has none.
    owners: Option<Box<ProducerIdOwners>>,
}

impl CountedProducerIds {
    #[inline]
    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    /// Remembers the principal of a new producer until its forwarded batch is mirrored.
    pub(crate) fn note_forwarded(&mut self, producer_id: i64, principal: Arc<str>) {
        let forwarded = &mut self.owners.get_or_insert_default().forwarded;
        forwarded.retain(|(id, _)| *id != producer_id);
        if forwarded.len() == FORWARDED_MAX {
            forwarded.pop_front();
        }
        forwarded.push_back((producer_id, principal));
    }

    /// Returns and forgets the principal that was passed to [`CountedProducerIds::note_forwarded`].
    pub(crate) fn take_forwarded(&mut self, producer_id: i64) -> Option<Arc<str>> {
        let forwarded = &mut self.owners.as_mut()?.forwarded;
        let index = forwarded.iter().position(|(id, _)| *id == producer_id)?;
        forwarded.remove(index).map(|(_, principal)| principal)
    }

    /// Counts a producer id that a batch has just added to this partition for the batch's principal.
    #[cold]
    pub(crate) fn assign(&mut self, limits: &ProducerIdLimits, producer_id: i64, principal: &Arc<str>) {
        let principal = limits.by_principal.replace(principal, [0], [1]);
        count(&limits.owned, 1);
        self.owners.get_or_insert_default().by_principal.entry(principal).or_default().push(producer_id);
    }

    /// Updates the node's count after this partition may have gained or lost `producers`. A deleted log has none.
    #[inline]
    pub(crate) fn update(
        &mut self,
        limits: &ProducerIdLimits,
        counters: &LogCounters,
        producers: Option<&PartitionProducers>,
    ) {
        let now = producers.map_or(0, |producers| producers.len() as u64);
        if now != self.count {
            let before = std::mem::replace(&mut self.count, now);
            if now > before {
                count(&counters.producer_ids, now - before);
            } else {
                uncount(&counters.producer_ids, before - now);
                self.release(limits, producers);
            }
        }
    }

    /// Stops counting the producer ids that this partition has lost for their principals.
    #[cold]
    fn release(&mut self, limits: &ProducerIdLimits, producers: Option<&PartitionProducers>) {
        let Some(owners) = &mut self.owners else { return };
        owners.by_principal.retain(|principal, ids| {
            let before = ids.len();
            ids.retain(|id| producers.is_some_and(|producers| producers.contains(*id)));
            ids.shrink_to_fit();
            limits.by_principal.replace(principal, [before], [ids.len()]);
            uncount(&limits.owned, (before - ids.len()) as u64);
            !ids.is_empty()
        });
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

    /// Rejects a client's batch if it would add a producer id while the node or the principal is at its limit. A
    /// coordinator's batch, which has no sequence, belongs to a transaction that has begun already, and is accepted.
    #[inline]
    pub(crate) fn check(
        &self,
        counters: &LogCounters,
        clock: &dyn Clock,
        producers: &PartitionProducers,
        header: &BatchHeader,
        principal: PrincipalLookup<'_>,
    ) -> Result<(), AppendError> {
        if !header.has_producer_id() {
            return Ok(());
        }
        let total = counters.producer_ids.load(Ordering::Relaxed);
        if total < self.checked_from.load(Ordering::Relaxed)
            || header.base_sequence < 0
            || producers.contains(header.producer_id)
        {
            return Ok(());
        }
        self.check_new_producer(clock, header.producer_id, total, principal)
            .inspect_err(|_| count(&counters.producer_id_rejections, 1))
    }

    #[cold]
    fn check_new_producer(
        &self,
        clock: &dyn Clock,
        producer_id: i64,
        total: u64,
        principal: PrincipalLookup<'_>,
    ) -> Result<(), AppendError> {
        let max = self.max.load(Ordering::Relaxed);
        let node_is_full =
            (total >= max).then_some(AppendError::TooManyProducers { producer_id, limit: max });
        let Some(principal) = principal() else { return node_is_full.map_or(Ok(()), Err) };
        let [used] = self.by_principal.get(&principal);
        let limit = self.of_principal(used, total);
        if used < limit {
            return Ok(());
        }
        if let Some(suppressed) = self.log_line.allow(clock.monotonic_ms()) {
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
