//! The events that a transaction coordinator takes, and the actions that it returns.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_base::{ErrorCode, Timestamp, TopicPartition};

use super::record::{TransactionRecord, TransactionState, TransactionValue};
use crate::event::{RequestId, WriteToken};
use crate::limits::LimitExceeded;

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
    /// How long a transaction may take, in milliseconds.
    pub timeout_ms: i32,
    /// What the producer has already, if it only wants a new epoch after an error (KIP-360).
    pub current: Option<ProducerIdAndEpoch>,
}

/// AddPartitionsToTxn; AddOffsetsToTxn with the partition of the group's offsets; and a partition's leader
/// that was written to (KIP-890).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddPartitionsRequest {
    /// The transactional id.
    pub transactional_id: Arc<str>,
    /// The producer.
    pub producer: ProducerIdAndEpoch,
    /// The partitions that are to join.
    pub partitions: Vec<TopicPartition>,
}

/// EndTxn.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndRequest {
    /// The transactional id.
    pub transactional_id: Arc<str>,
    /// The producer.
    pub producer: ProducerIdAndEpoch,
    /// Whether to commit; else to abort.
    pub commit: bool,
    /// Whether the client takes a new epoch with the answer (EndTxn from version 5 on, KIP-890).
    pub bumps_epoch: bool,
}

/// What ListTransactions asks for. Empty sets ask for everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListFilter {
    /// Only these states.
    pub states: BTreeSet<TransactionState>,
    /// Only these producers. There may be millions, and every coordinator is asked.
    pub producer_ids: Arc<BTreeSet<i64>>,
    /// Only transactions that began longer ago than this, in milliseconds.
    pub longer_than_ms: Option<i64>,
}

/// A client's request, or that of a partition's leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransactionRequest {
    /// A producer begins or begins anew.
    Init(InitRequest),
    /// Partitions join.
    AddPartitions(AddPartitionsRequest),
    /// Have these partitions joined? Nothing changes.
    Verify(AddPartitionsRequest),
    /// Commit or abort.
    End(EndRequest),
    /// How does this id stand?
    Describe(Arc<str>),
    /// Which ids are there?
    List(ListFilter),
}

/// One transactional id of a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionListing {
    /// The transactional id.
    pub transactional_id: Arc<str>,
    /// The producer's id.
    pub producer_id: i64,
    /// Where it is.
    pub state: TransactionState,
}

/// The answer to a request of the same name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransactionResponse {
    /// The producer's id and epoch.
    Init(Result<ProducerIdAndEpoch, ErrorCode>),
    /// Whether all of them joined.
    AddPartitions(Result<(), ErrorCode>),
    /// Whether each has joined, in the order of the request.
    Verify(Result<Vec<(TopicPartition, ErrorCode)>, ErrorCode>),
    /// The decision is made. The producer's id and epoch for the next transaction.
    End(Result<ProducerIdAndEpoch, ErrorCode>),
    /// How the id stands.
    Describe(Result<TransactionValue, ErrorCode>),
    /// The ids that were asked for.
    List(Result<Vec<TransactionListing>, ErrorCode>),
}

impl TransactionResponse {
    /// Refuses a request.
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

    /// The error, if the whole request was refused.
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

/// Names one end of one transaction. Never used twice by a coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EndingId(pub u64);

/// What ends a transaction in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    /// The producer. Where [`Marker::bumps_epoch`], its epoch is above that of the transaction's records.
    pub producer: ProducerIdAndEpoch,
    /// Whether the transaction is committed; else it is aborted.
    pub commit: bool,
    /// Whether the producer's epoch changed with this end.
    pub bumps_epoch: bool,
}

/// Something that happened.
#[derive(Clone, Debug)]
pub enum TransactionEvent {
    /// A request arrived.
    Request {
        /// Identifies the answer.
        id: RequestId,
        /// What is asked.
        request: TransactionRequest,
    },
    /// The records of a [`TransactionAction::Persist`] are safely in the log, or may never be.
    Persisted {
        /// Which write.
        token: WriteToken,
        /// The log's error, if it failed.
        result: Result<(), ErrorCode>,
    },
    /// The markers of these partitions are safely in their logs, or the partitions no longer exist.
    Marked {
        /// Which end.
        ending: EndingId,
        /// The partitions.
        partitions: Vec<TopicPartition>,
    },
    /// The answer to [`TransactionAction::NeedProducerId`].
    ProducerId(Result<i64, ErrorCode>),
    /// The time of [`TransactionCoordinator::next_deadline`](super::TransactionCoordinator::next_deadline)
    /// has come.
    Tick,
}

/// An action to carry out, in the given order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransactionAction {
    /// Answer a request.
    Reply {
        /// The id of the request.
        request: RequestId,
        /// The answer.
        response: TransactionResponse,
    },
    /// Append records to the coordinator's partition, after those of all earlier tokens. Report
    /// [`TransactionEvent::Persisted`] when they are as safe as `acks=all` makes them.
    Persist {
        /// The name of this write.
        token: WriteToken,
        /// The records, never empty.
        records: Vec<TransactionRecord>,
        /// Whether somebody waits for them to be safe.
        is_awaited: bool,
    },
    /// Write the marker into the logs of these partitions, again and again until each has it, and report
    /// [`TransactionEvent::Marked`] for those that do.
    WriteMarkers {
        /// Which end.
        ending: EndingId,
        /// The marker.
        marker: Marker,
        /// The partitions, never empty.
        partitions: Vec<TopicPartition>,
    },
    /// Report a producer id that nobody had before with [`TransactionEvent::ProducerId`].
    NeedProducerId,
    /// A request was rejected at a limit. Needs no reaction.
    LimitExceeded(LimitExceeded),
    /// A transaction took longer than its timeout, and is aborted. Needs no reaction.
    TimedOut {
        /// The transactional id.
        transactional_id: Arc<str>,
        /// When it began, by the wall clock.
        started_ms: Timestamp,
        /// Its timeout, in milliseconds.
        timeout_ms: i32,
    },
}
