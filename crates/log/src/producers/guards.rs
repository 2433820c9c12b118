//! Verification guards prevent a late batch from opening a transaction that its coordinator has ended (KIP-890).
//!
//! The first batch of a transaction in a partition is appended only after the coordinator confirms that the transaction
//! is open and includes this partition. A marker may arrive before the coordinator responds. So each verification
//! starts with a guard, which any marker that could belong to the transaction invalidates.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::atomic::{AtomicU64, Ordering};

use chronik_base::Capacity;
use chronik_records::BatchHeader;

use super::errors::{SequenceError, TransactionError};

/// An unfinished verification expires after this many milliseconds.
const KEPT_FOR_MS: i64 = 600_000;
/// Number of verifications below which no sweep for expired ones runs.
const KEPT: Capacity = Capacity::new(1_024, 1);

/// Guard numbers are unique in this process, because a log may be reset during a verification.
static NEXT: AtomicU64 = AtomicU64::new(1);

/// Identifies a transaction verification started with
/// [`PartitionLog::begin_verification`](crate::PartitionLog::begin_verification).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct VerificationGuard(u64);

impl VerificationGuard {
    /// Returns the guard as a number, for passing it on.
    pub fn number(self) -> u64 {
        self.0
    }

    /// Returns the guard with this number.
    pub fn from_number(number: u64) -> Self {
        Self(number)
    }
}

/// A verification in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct PendingVerification {
    guard: VerificationGuard,
    /// Batches that were given the guard and that the coordinator has not rejected.
    batches: u64,
    /// The lowest sequence under verification, if the log has none of this epoch. A later sequence must not be appended
    /// first, although the coordinator's responses may arrive out of order.
    lowest_sequence: i32,
    begun_ms: i64,
}

/// The verifications in progress, by producer id and epoch. Not persisted.
///
/// Until the coordinator responds, a batch's epoch is only the client's claim. So it has no effect on the
/// verifications of other epochs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Guards {
    by_producer: BTreeMap<(i64, i16), PendingVerification>,
    /// The size that triggers a sweep for expired verifications.
    sweep_at: usize,
}

impl Guards {
    /// Batches of one transaction share their guard.
    pub(super) fn begin(
        &mut self,
        producer_id: i64,
        epoch: i16,
        lowest_sequence: i32,
        now_ms: i64,
    ) -> VerificationGuard {
        if let Some(known) = self.by_producer.get_mut(&(producer_id, epoch)) {
            known.batches += 1;
            known.lowest_sequence = known.lowest_sequence.min(lowest_sequence);
            known.begun_ms = now_ms;
            return known.guard;
        }
        if self.by_producer.len() >= self.sweep_at.max(KEPT.get()) {
            self.by_producer.retain(|_, known| now_ms.saturating_sub(known.begun_ms) < KEPT_FOR_MS);
            self.sweep_at = 2 * self.by_producer.len();
        }
        let guard = VerificationGuard(NEXT.fetch_add(1, Ordering::Relaxed));
        let begun = PendingVerification { guard, batches: 1, lowest_sequence, begun_ms: now_ms };
        self.by_producer.insert((producer_id, epoch), begun);
        guard
    }

    /// Handles the coordinator's rejection of one batch with this guard. The verification ends with the last such
    /// batch.
    pub(super) fn cancel(&mut self, producer_id: i64, epoch: i16, guard: VerificationGuard) {
        if let Entry::Occupied(mut known) = self.by_producer.entry((producer_id, epoch))
            && known.get().guard == guard
        {
            known.get_mut().batches -= 1;
            if known.get().batches == 0 {
                known.remove();
            }
        }
    }

    /// Fails unless the batch comes with the guard of its producer's transaction.
    pub(super) fn check(
        &self,
        batch: &BatchHeader,
        guard: Option<VerificationGuard>,
    ) -> Result<(), TransactionError> {
        let producer_id = batch.producer_id;
        let known = self.by_producer.get(&(producer_id, batch.producer_epoch));
        let Some(known) = known.filter(|known| Some(known.guard) == guard) else {
            return Err(match guard {
                Some(_) => TransactionError::Overtaken { producer_id },
                None => TransactionError::NotOpen { producer_id, epoch: batch.producer_epoch },
            });
        };
        let (expected, found) = (known.lowest_sequence, batch.base_sequence);
        if found > expected {
            return Err(SequenceError::OutOfOrder { producer_id, expected, found }.into());
        }
        Ok(())
    }

    /// Removes the producer's guards up to this epoch, whose transactions are open in the log or have ended. The next
    /// transaction's verification may already be in progress, because producers need not wait for markers.
    pub(super) fn remove(&mut self, producer_id: i64, last_epoch: i16) {
        let epochs = (producer_id, i16::MIN)..=(producer_id, last_epoch);
        while !self.by_producer.is_empty()
            && let Some((&key, _)) = self.by_producer.range(epochs.clone()).next()
        {
            self.by_producer.remove(&key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejected_batches_leave_nothing_behind() {
        let mut guards = Guards::default();
        let guard = guards.begin(1, 5, 0, 0);
        assert_eq!(guards.begin(1, 5, 3, 0), guard);
        guards.cancel(1, 5, guard);
        assert_eq!(guards.by_producer.len(), 1, "the second batch still needs the guard");
        guards.cancel(1, 5, guard);
        assert_eq!(guards, Guards::default());
        // A late rejection does not cancel the next verification.
        guards.begin(1, 5, 0, 0);
        guards.cancel(1, 5, guard);
        assert_eq!(guards.by_producer.len(), 1);
    }

    #[test]
    fn abandoned_verifications_expire() {
        let mut guards = Guards::default();
        for id in 0..10_000 {
            guards.begin(id, 0, 0, id * 1_000);
        }
        assert!(guards.by_producer.len() < 2_500, "{}", guards.by_producer.len());
    }
}
