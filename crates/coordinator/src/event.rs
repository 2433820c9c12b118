//! The events that a coordinator takes, and the actions that it returns.

use std::sync::Arc;

use chronik_base::{ErrorCode, Timestamp, TopicId};

use crate::departure::Departure;
use crate::limits::LimitExceeded;
use crate::records::Record;
use crate::request::{InTransaction, Request};
use crate::response::Response;

/// The time of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Now {
    /// Milliseconds on a clock that never goes back. Sessions and rebalances are timed by it.
    pub monotonic_ms: u64,
    /// Milliseconds since the Unix epoch. It goes into records and decides when offsets expire.
    pub wall_ms: Timestamp,
}

/// Identifies a request. It comes back in exactly one [`Action::Reply`]. Never use one twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// Identifies a write. Tokens rise by one from write to write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WriteToken(pub u64);

/// Something that happened.
#[derive(Clone, Debug)]
pub enum Event {
    /// A client's request arrived.
    Request {
        /// Identifies the answer.
        id: RequestId,
        /// What is asked.
        request: Request,
    },
    /// The records of an [`Action::Persist`] are safely in the log, or will never be.
    Persisted {
        /// Which write.
        token: WriteToken,
        /// The log's error, if it failed. Clients get the error that Kafka would send.
        result: Result<(), ErrorCode>,
    },
    /// A producer's transaction has ended in the coordinator's partition: its marker is in the log.
    TransactionEnded {
        /// The producer.
        producer_id: i64,
        /// What it wrote with this epoch or a later one belongs to its next transaction: a report may come
        /// late, or twice.
        next_epoch: i16,
        /// Whether it was committed.
        is_committed: bool,
    },
    /// A topic was deleted: its offsets are no longer needed.
    TopicDeleted {
        /// The topic's name.
        topic: Arc<str>,
    },
    /// A topic has this id now. Offsets that were committed for an earlier topic of the same name are removed.
    TopicIdentified {
        /// The topic's name.
        topic: Arc<str>,
        /// Its current id.
        topic_id: TopicId,
    },
    /// The time of [`GroupCoordinator::next_deadline`](crate::GroupCoordinator::next_deadline) has come.
    Tick,
}

/// An action to carry out, in the given order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Answer a request.
    Reply {
        /// The id of the request.
        request: RequestId,
        /// The answer.
        response: Response,
    },
    /// Append records to the coordinator's partition, after those of all earlier tokens, and as one batch if
    /// they fit. Report [`Event::Persisted`] when they are as safe as `acks=all` makes them.
    Persist {
        /// The name of this write.
        token: WriteToken,
        /// The records, never empty.
        records: Vec<Record>,
    },
    /// The same for records that belong to a transaction: append them as one batch of it.
    PersistInTransaction {
        /// The name of this write.
        token: WriteToken,
        /// The transaction.
        transaction: InTransaction,
        /// The records, never empty.
        records: Vec<Record>,
    },
    /// Report that a member left its group. Needs no reaction.
    MemberLeft(Departure),
    /// Report that a request was rejected at a limit. Needs no reaction.
    LimitExceeded(LimitExceeded),
}
