//! The records of `__transaction_state`, in decoded form. The broker serializes and deserializes them.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_base::{Timestamp, TopicPartition};

use super::{LAST_EPOCH, NO_PRODUCER_EPOCH, NO_PRODUCER_ID};

/// One record: a transactional id and, unless it is a tombstone, its state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionRecord {
    /// The transactional id.
    pub transactional_id: Arc<str>,
    /// The id's state; `None` is a tombstone.
    pub value: Option<TransactionValue>,
}

/// The state of a transactional id, with Kafka's names and codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TransactionState {
    /// No transaction since the producer was initialised.
    Empty = 0,
    /// Partitions have been added.
    Ongoing = 1,
    /// The decision to commit is final.
    PrepareCommit = 2,
    /// The decision to abort is final.
    PrepareAbort = 3,
    /// Committed, and every partition has its marker.
    CompleteCommit = 4,
    /// Aborted, and every partition has its marker.
    CompleteAbort = 5,
}

impl TransactionState {
    /// All states, ordered by code.
    pub const ALL: [TransactionState; 6] = [
        TransactionState::Empty,
        TransactionState::Ongoing,
        TransactionState::PrepareCommit,
        TransactionState::PrepareAbort,
        TransactionState::CompleteCommit,
        TransactionState::CompleteAbort,
    ];

    /// Returns Kafka's name for the state.
    pub const fn name(self) -> &'static str {
        match self {
            TransactionState::Empty => "Empty",
            TransactionState::Ongoing => "Ongoing",
            TransactionState::PrepareCommit => "PrepareCommit",
            TransactionState::PrepareAbort => "PrepareAbort",
            TransactionState::CompleteCommit => "CompleteCommit",
            TransactionState::CompleteAbort => "CompleteAbort",
        }
    }

    /// Returns the code stored in the log.
    pub const fn code(self) -> i8 {
        self as i8
    }

    /// Returns the state with this code. 6 and 7 (`Dead`, `PrepareEpochFence`) never appear in a log.
    pub fn from_code(code: i8) -> Option<Self> {
        Self::ALL.get(usize::try_from(code).ok()?).copied()
    }

    /// Returns true if the outcome is decided but markers are still to be written.
    pub const fn is_ending(self) -> bool {
        matches!(self, TransactionState::PrepareCommit | TransactionState::PrepareAbort)
    }

    /// Returns true if no transaction is in progress.
    pub const fn is_idle(self) -> bool {
        matches!(
            self,
            TransactionState::Empty | TransactionState::CompleteCommit | TransactionState::CompleteAbort
        )
    }
}

/// The persisted state of a transactional id (`TransactionLogValue`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionValue {
    /// The producer's id.
    pub producer_id: i64,
    /// The producer id before the last id change, used to recognise a retried request; -1 if there is none.
    pub previous_producer_id: i64,
    /// The id that the producer gets once the transaction has ended, if its epochs are exhausted; otherwise -1.
    pub next_producer_id: i64,
    /// The producer's epoch. If the epoch is bumped with each transaction, this is already the next one while a
    /// transaction is ending.
    pub producer_epoch: i16,
    /// The transaction timeout, in milliseconds.
    pub timeout_ms: i32,
    /// The transaction's state.
    pub state: TransactionState,
    /// The partitions that the transaction wrote to; empty if there is no transaction.
    pub partitions: BTreeSet<TopicPartition>,
    /// When this record was created, by the wall clock.
    pub updated_ms: Timestamp,
    /// When the first partition was added to the last transaction; -1 if there was none.
    pub started_ms: Timestamp,
    /// The client's transaction version: 2 if the epoch is bumped with each transaction.
    pub client_version: i16,
}

impl TransactionValue {
    /// Creates the state of a new transactional id. Its first epoch will be 0.
    pub(super) fn new(producer_id: i64, timeout_ms: i32, now_ms: Timestamp) -> Self {
        Self {
            producer_id,
            previous_producer_id: NO_PRODUCER_ID,
            next_producer_id: NO_PRODUCER_ID,
            producer_epoch: NO_PRODUCER_EPOCH,
            timeout_ms,
            state: TransactionState::Empty,
            partitions: BTreeSet::new(),
            updated_ms: now_ms,
            started_ms: -1,
            client_version: 0,
        }
    }

    /// Returns true if this producer id has no epochs left.
    pub(super) fn is_exhausted(&self) -> bool {
        self.producer_epoch >= LAST_EPOCH
    }
}
