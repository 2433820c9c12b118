//! Why a producer's batch or a transaction marker is rejected.

use chronik_base::ErrorCode;

/// Why an idempotent producer's batch is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SequenceError {
    /// There is a sequence gap, or the batch is older than the cached ones.
    #[error("out of order sequence: producer {producer_id} sent sequence {found}, expected {expected}")]
    OutOfOrder {
        /// The producer.
        producer_id: i64,
        /// The expected sequence.
        expected: i32,
        /// The received sequence.
        found: i32,
    },
    /// A newer instance of the producer has already written.
    #[error("producer {producer_id} has epoch {current}, but the batch has epoch {found}")]
    OldEpoch {
        /// The producer.
        producer_id: i64,
        /// The current epoch.
        current: i16,
        /// The received epoch.
        found: i16,
    },
    /// The preceding batch was rejected with a retriable error and has not been retried yet.
    #[error(
        "producer {producer_id} sent sequence {found} before retrying sequence {expected}, which was \
         rejected with {refused:?}"
    )]
    AfterRefused {
        /// The producer.
        producer_id: i64,
        /// The rejected sequence, which is expected next.
        expected: i32,
        /// The received sequence.
        found: i32,
        /// The error that the batch at `expected` was rejected with.
        refused: ErrorCode,
    },
    /// The batch is a duplicate, but older than the cached batches.
    #[error("producer {producer_id} sent duplicate sequence {found}, which is older than the cached batches")]
    LongAgo {
        /// The producer.
        producer_id: i64,
        /// The received sequence.
        found: i32,
        /// Whether the original is committed. Only then may the duplicate be acknowledged.
        committed: bool,
    },
    /// A transactional batch reuses the sequence of an aborted batch. librdkafka does this after aborting with a batch
    /// that never got a response. If it were treated as a duplicate, its records would be missing from a committed
    /// transaction.
    #[error(
        "producer {producer_id} sent sequence {found}, which one of its aborted transactions already \
         used: abort, and continue with a new epoch"
    )]
    OfAbortedTransaction {
        /// The producer.
        producer_id: i64,
        /// The received sequence.
        found: i32,
    },
    /// This node just became leader and lacks the producer's earlier batches, which may still be in flight to the
    /// previous leader.
    #[error(
        "producer {producer_id} sent sequence {found}, but this log lacks the preceding batches, which \
         may still be in flight to the previous leader"
    )]
    BeforeMissing {
        /// The producer.
        producer_id: i64,
        /// The received sequence.
        found: i32,
    },
}

impl SequenceError {
    /// Returns the error code for the Produce response.
    pub fn error_code(self) -> ErrorCode {
        match self {
            SequenceError::OutOfOrder { .. } => ErrorCode::OutOfOrderSequenceNumber,
            SequenceError::OldEpoch { .. } => ErrorCode::InvalidProducerEpoch,
            SequenceError::AfterRefused { refused, .. } => refused,
            // Clients treat this as an acknowledgement without an offset.
            SequenceError::LongAgo { committed: true, .. } => ErrorCode::DuplicateSequenceNumber,
            SequenceError::LongAgo { committed: false, .. } => ErrorCode::RequestTimedOut,
            // Clients abort and request a new epoch (KIP-360).
            SequenceError::OfAbortedTransaction { .. } => ErrorCode::UnknownProducerId,
            SequenceError::BeforeMissing { .. } => ErrorCode::NotLeaderOrFollower,
        }
    }
}

/// Why a batch or marker conflicts with its producer's transaction state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransactionError {
    /// The batch would open a transaction that its coordinator has not verified or has since ended (KIP-890).
    #[error(
        "producer {producer_id} has no open transaction with epoch {epoch} in this partition, and its \
         coordinator has not verified one"
    )]
    NotOpen {
        /// The producer.
        producer_id: i64,
        /// The batch's epoch.
        epoch: i16,
    },
    /// A marker arrived during the batch's verification. It may repeat that of an earlier transaction, so only another
    /// verification can decide.
    #[error(
        "a transaction marker for producer {producer_id} arrived while the batch was being verified; retry"
    )]
    Overtaken {
        /// The producer.
        producer_id: i64,
    },
    /// The producer has an open transaction, and the batch is not transactional.
    #[error("producer {producer_id} sent a non-transactional batch while it has an open transaction")]
    Outside {
        /// The producer.
        producer_id: i64,
    },
    /// A newer coordinator has written markers for the producer.
    #[error(
        "marker for producer {producer_id} has coordinator epoch {found}, which is fenced by epoch \
         {current}"
    )]
    OldCoordinator {
        /// The producer.
        producer_id: i64,
        /// The current coordinator epoch.
        current: i32,
        /// The received coordinator epoch.
        found: i32,
    },
    /// The epoch or the sequence is invalid.
    #[error(transparent)]
    Sequence(#[from] SequenceError),
}

impl TransactionError {
    /// Returns the error code for the response.
    pub fn error_code(self) -> ErrorCode {
        match self {
            TransactionError::NotOpen { .. } | TransactionError::Outside { .. } => ErrorCode::InvalidTxnState,
            // Every client retries this.
            TransactionError::Overtaken { .. } => ErrorCode::NotEnoughReplicas,
            TransactionError::OldCoordinator { .. } => ErrorCode::TransactionCoordinatorFenced,
            TransactionError::Sequence(error) => error.error_code(),
        }
    }
}
