//! The transaction coordinator's input events and output actions.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_base::{ErrorCode, Timestamp, TopicPartition};

use super::record::{TransactionRecord, TransactionState, TransactionValue};
use crate::correlation::{RequestId, WriteToken};
use crate::limits::{LimitExceeded, RequestSource};

/// A producer's id and epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProducerIdAndEpoch {
    /// The id.
    pub id: i64,
    /// The epoch.
    pub epoch: i16,
}

/// InitProducerId with a transactional id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitRequest {
    /// The transactional id.
    pub transactional_id: Arc<str>,
    /// The transaction timeout, in milliseconds.
    pub timeout_ms: i32,
    /// The producer's current id and epoch, if it only needs an epoch bump after an error (KIP-360).
    pub current: Option<ProducerIdAndEpoch>,
}

/// AddPartitionsToTxn. Also used for AddOffsetsToTxn, with the group's offsets partition, and by a partition leader
/// that received a transactional write (KIP-890).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddPartitionsRequest {
    /// The transactional id.
    pub transactional_id: Arc<str>,
    /// The producer.
    pub producer: ProducerIdAndEpoch,
    /// The partitions to add.
    pub partitions: Vec<TopicPartition>,
}

/// EndTxn.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndRequest {
    /// The transactional id.
    pub transactional_id: Arc<str>,
    /// The producer.
    pub producer: ProducerIdAndEpoch,
    /// True to commit, false to abort.
    pub commit: bool,
    /// Whether the client accepts a new epoch in the response (EndTxn version 5 and later, KIP-890).
    pub bumps_epoch: bool,
}

/// The filter of a ListTransactions request. An empty set matches everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListFilter {
    /// Only these states.
    pub states: BTreeSet<TransactionState>,
    /// Only these producers. The set is shared, because it may have millions of entries and goes to every coordinator.
    pub producer_ids: Arc<BTreeSet<i64>>,
    /// Only transactions that have been running for longer than this, in milliseconds.
    pub longer_than_ms: Option<i64>,
}

/// A request from a client or from a partition leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransactionRequest {
    /// Initializes or reinitializes a producer.
    Init(InitRequest),
    /// Adds partitions to the transaction.
    AddPartitions(AddPartitionsRequest),
    /// Verifies that partitions are in the transaction, without changing anything.
    Verify(AddPartitionsRequest),
    /// Commits or aborts the transaction.
    End(EndRequest),
    /// Describes a transactional id.
    Describe(Arc<str>),
    /// Lists transactional ids.
    List(ListFilter),
}

/// One entry of a ListTransactions response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionListing {
    /// The transactional id.
    pub transactional_id: Arc<str>,
    /// The producer's id.
    pub producer_id: i64,
    /// The transaction's state.
    pub state: TransactionState,
}

/// The response to the request variant of the same name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransactionResponse {
    /// The producer's id and epoch.
    Init(Result<ProducerIdAndEpoch, ErrorCode>),
    /// Whether all partitions were added.
    AddPartitions(Result<(), ErrorCode>),
    /// Whether each partition is in the transaction, in request order.
    Verify(Result<Vec<(TopicPartition, ErrorCode)>, ErrorCode>),
    /// The outcome is decided. Carries the producer's id and epoch for the next transaction.
    End(Result<ProducerIdAndEpoch, ErrorCode>),
    /// The id's state.
    Describe(Result<TransactionValue, ErrorCode>),
    /// The ids that match the filter.
    List(Result<Vec<TransactionListing>, ErrorCode>),
}

impl TransactionResponse {
    /// Builds the error response to a request.
    pub fn refusal(request: &TransactionRequest, error: ErrorCode) -> Self {
        match request {
            TransactionRequest::Init(_) => TransactionResponse::Init(Err(error)),
            TransactionRequest::AddPartitions(_) => TransactionResponse::AddPartitions(Err(error)),
            TransactionRequest::Verify(_) => TransactionResponse::Verify(Err(error)),
            TransactionRequest::End(_) => TransactionResponse::End(Err(error)),
            TransactionRequest::Describe(_) => TransactionResponse::Describe(Err(error)),
            TransactionRequest::List(_) => TransactionResponse::List(Err(error)),
        }
    }

    /// Returns the error, if the whole request was rejected.
    pub fn error(&self) -> Option<ErrorCode> {
        match self {
            TransactionResponse::Init(Err(error))
            | TransactionResponse::AddPartitions(Err(error))
            | TransactionResponse::Verify(Err(error))
            | TransactionResponse::End(Err(error))
            | TransactionResponse::Describe(Err(error))
            | TransactionResponse::List(Err(error)) => Some(*error),
            _ => None,
        }
    }
}

/// Identifies the commit or abort of one transaction. A coordinator never reuses it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EndingId(pub u64);

/// The control record that ends a transaction in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    /// The producer. If [`Marker::bumps_epoch`] is set, its epoch is above that of the transaction's records.
    pub producer: ProducerIdAndEpoch,
    /// True for a commit, false for an abort.
    pub commit: bool,
    /// Whether ending the transaction bumped the producer's epoch.
    pub bumps_epoch: bool,
}

/// An input to the transaction coordinator.
#[derive(Clone, Debug)]
pub enum TransactionEvent {
    /// A request arrived.
    Request {
        /// Correlates the response with the request.
        id: RequestId,
        /// The request.
        request: TransactionRequest,
        /// Its sender.
        source: RequestSource,
    },
    /// The write of a [`TransactionAction::Persist`] completed: its records are durable in the log, or may never be.
    Persisted {
        /// Identifies the write.
        token: WriteToken,
        /// The log's error, if the write failed.
        result: Result<(), ErrorCode>,
    },
    /// The markers are durable in the logs of these partitions, or the partitions no longer exist.
    Marked {
        /// Identifies the commit or abort.
        ending: EndingId,
        /// The partitions.
        partitions: Vec<TopicPartition>,
    },
    /// The result of [`TransactionAction::NeedProducerId`].
    ProducerId(Result<i64, ErrorCode>),
    /// Delays the decision of commits until this time on the monotonic clock; 0 ends the pause. Commits that are
    /// already decided go on.
    PauseCommits(u64),
    /// The deadline from [`TransactionCoordinator::next_deadline`](super::TransactionCoordinator::next_deadline) was
    /// reached.
    Tick,
}

/// An action for the caller to perform. Actions must be performed in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransactionAction {
    /// Send the response to a request.
    Reply {
        /// The id of the request.
        request: RequestId,
        /// The response.
        response: TransactionResponse,
    },
    /// Append records to the coordinator's partition, after those of all earlier tokens. Report
    /// [`TransactionEvent::Persisted`] once they are durable to the level of `acks=all`.
    Persist {
        /// Identifies the write.
        token: WriteToken,
        /// The records, never empty.
        records: Vec<TransactionRecord>,
        /// Whether anything is waiting for the records to become durable.
        is_awaited: bool,
    },
    /// Write the marker to the logs of these partitions, retrying until each has it. Report
    /// [`TransactionEvent::Marked`] for those that do.
    WriteMarkers {
        /// Identifies the commit or abort.
        ending: EndingId,
        /// The marker.
        marker: Marker,
        /// The partitions, never empty.
        partitions: Vec<TopicPartition>,
    },
    /// Allocate an unused producer id and report it with [`TransactionEvent::ProducerId`].
    NeedProducerId,
    /// A request was rejected because it exceeded a limit. Informational only.
    LimitExceeded(LimitExceeded),
    /// A transaction exceeded its timeout and is being aborted. Informational only.
    TimedOut {
        /// The transactional id.
        transactional_id: Arc<str>,
        /// The transaction's start time, by the wall clock.
        started_ms: Timestamp,
        /// The transaction's timeout, in milliseconds.
        timeout_ms: i32,
    },
}
