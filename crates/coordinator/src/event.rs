//! The group coordinator's input events and output actions.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::{ErrorCode, Timestamp, TopicId};

use crate::departure::MemberDeparture;
use crate::limits::{LimitExceeded, RequestSource};
use crate::link_offsets::MirroredLogEnd;
use crate::modern::{AssignmentJob, ComputedAssignment};
use crate::records::GroupRecord;
use crate::request::{GroupRequest, TransactionalWrite};
use crate::response::GroupResponse;
use crate::view::MetadataView;

/// The time of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Now {
    /// Milliseconds on a monotonic clock, used to time sessions and rebalances.
    pub monotonic_ms: u64,
    /// Milliseconds since the Unix epoch, stored in records and used for offset expiry.
    pub wall_ms: Timestamp,
}

/// Identifies a request. It is returned in exactly one [`Action::Reply`], and must never be reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// Identifies a write. Tokens increase by one with each write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WriteToken(pub u64);

/// An input to the coordinator.
#[derive(Clone, Debug)]
pub enum Event {
    /// A client's request arrived.
    Request {
        /// Correlates the response with the request.
        id: RequestId,
        /// The request.
        request: GroupRequest,
        /// Its sender.
        source: RequestSource,
    },
    /// The write of an [`Action::Persist`] completed: its records are durable in the log, or never will be.
    Persisted {
        /// Identifies the write.
        token: WriteToken,
        /// The log's error, if the write failed. Clients get the error that Kafka would send.
        result: Result<(), ErrorCode>,
    },
    /// A producer's transaction has ended in the coordinator's partition: its marker is in the log.
    TransactionEnded {
        /// The producer.
        producer_id: i64,
        /// Records written with this epoch or a later one belong to the producer's next transaction. This matters
        /// because the event may be late or duplicated.
        next_epoch: i16,
        /// Whether the transaction was committed.
        is_committed: bool,
    },
    /// A topic was deleted, so its offsets are no longer needed.
    TopicDeleted {
        /// The topic's name.
        topic: Arc<str>,
    },
    /// Reports a topic's current id. Offsets committed for an earlier topic of the same name are deleted.
    TopicIdentified {
        /// The topic's name.
        topic: Arc<str>,
        /// The topic's current id.
        topic_id: TopicId,
    },
    /// A cluster link's mirror topic has been promoted, so its synced offsets are clamped again. It may be repeated.
    MirrorPromoted {
        /// The topic's name.
        topic: Arc<str>,
        /// Where mirroring ended, by partition.
        ends: Arc<BTreeMap<i32, MirroredLogEnd>>,
    },
    /// Topics, racks or group configs changed. Groups notice with their next heartbeat.
    MetadataChanged(Arc<dyn MetadataView>),
    /// An [`Action::Assign`] has completed.
    Assigned(Box<ComputedAssignment>),
    /// The deadline from [`GroupCoordinator::next_deadline`](crate::GroupCoordinator::next_deadline) was reached.
    Tick,
}

/// An action for the caller to perform. Actions must be performed in order.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Send the response to a request.
    Reply {
        /// The id of the request.
        request: RequestId,
        /// The response.
        response: GroupResponse,
    },
    /// Append records to the coordinator's partition, after those of all earlier tokens, and as one batch if they fit.
    /// Report [`Event::Persisted`] once they are durable to the level of `acks=all`.
    Persist {
        /// Identifies the write.
        token: WriteToken,
        /// The records, never empty.
        records: Vec<GroupRecord>,
    },
    /// Like `Persist`, for records that belong to a transaction. Append them as one transactional batch.
    PersistInTransaction {
        /// Identifies the write.
        token: WriteToken,
        /// The transaction.
        transaction: TransactionalWrite,
        /// The records, never empty.
        records: Vec<GroupRecord>,
    },
    /// Run the job without delaying other events, and report [`Event::Assigned`].
    Assign(Box<AssignmentJob>),
    /// Reports that a member left its group. Informational only.
    MemberLeft(MemberDeparture),
    /// Reports that a request was rejected because it exceeded a limit. Informational only.
    LimitExceeded(LimitExceeded),
}
