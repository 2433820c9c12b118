//! The group coordinator's input events and output actions.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::{ErrorCode, TopicId};

use crate::correlation::{RequestId, WriteToken};
use crate::departure::MemberDeparture;
use crate::limits::{LimitExceeded, RequestSource};
use crate::partition_assignment::{AssignmentJob, ComputedAssignment};
use crate::records::GroupRecord;
use crate::request::{GroupRequest, TransactionalWrite};
use crate::response::GroupResponse;
use crate::view::MetadataView;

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

/// Where the mirroring of a promoted partition ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MirroredLogEnd {
    /// The offset after the last mirrored batch.
    pub offset: i64,
    /// Whether mirroring had stopped, so that the source's later offsets may refer to other records.
    pub has_stopped: bool,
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
