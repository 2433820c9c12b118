//! What a log knows about one producer.

/// See [`TransactionRange::last`].
pub(super) const UNKNOWN: i64 = i64::MAX;

/// The sequences and offsets of a producer's batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchMark {
    pub(crate) first_sequence: i32,
    pub(crate) last_sequence: i32,
    pub(crate) base_offset: i64,
    pub(crate) last_offset: i64,
}

/// The offset range of a transaction's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TransactionRange {
    /// Offset of its first record in the log.
    pub(crate) first: i64,
    /// Offset of its last record; [`UNKNOWN`] if that was truncated and the new last record is not known yet.
    pub(crate) last: i64,
}

/// The state of one producer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ProducerEntry {
    pub(crate) epoch: i16,
    pub(crate) last_append_ms: i64,
    /// The latest batches of this epoch, newest last. May be empty if all were truncated or rolled back.
    pub(crate) batches: Vec<BatchMark>,
    /// The start of the contiguous run of sequences that ends with the last batch. Not persisted: after a restart it is
    /// that of the oldest cached batch.
    pub(super) run_first: i32,
    /// Whether the epoch began with a marker and `batches` holds all of its batches, so that sequence 0 must come
    /// first.
    pub(crate) from_zero: bool,
    pub(crate) transaction: Option<TransactionRange>,
    /// Epoch of the coordinator that wrote the last marker; -1 without one.
    pub(crate) coordinator_epoch: i32,
}

impl ProducerEntry {
    pub(crate) fn new(epoch: i16, last_append_ms: i64, batches: Vec<BatchMark>) -> Self {
        let run_first = batches.first().map_or(0, |oldest| oldest.first_sequence);
        Self {
            epoch,
            last_append_ms,
            batches,
            run_first,
            from_zero: false,
            transaction: None,
            coordinator_epoch: -1,
        }
    }

    /// Returns the batch of a completed transaction that starts with this sequence.
    pub(super) fn ended_at(&self, first_sequence: i32) -> Option<&BatchMark> {
        let open_from = self.transaction.map_or(i64::MAX, |open| open.first);
        self.batches.iter().find(|b| b.first_sequence == first_sequence && b.base_offset < open_from)
    }

    /// Returns whether the producer was idle for `expire_ms`. One with an open transaction never expires.
    pub(super) fn is_expired(&self, now_ms: i64, expire_ms: i64) -> bool {
        now_ms.saturating_sub(self.last_append_ms) > expire_ms && self.transaction.is_none()
    }

    /// Returns whether the producer has transactional state.
    pub(crate) fn is_transactional(&self) -> bool {
        self.transaction.is_some() || self.coordinator_epoch >= 0 || self.from_zero
    }

    /// Returns the range of a transaction after truncation to `end`. The truncated batches must already be removed.
    pub(super) fn truncate_range(&self, records: TransactionRange, end: i64) -> TransactionRange {
        if records.last < end {
            return records;
        }
        let last = self.batches.last().map(|batch| batch.last_offset).filter(|last| *last >= records.first);
        TransactionRange { last: last.unwrap_or(UNKNOWN), ..records }
    }
}
