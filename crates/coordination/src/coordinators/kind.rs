//! The parts that differ between coordinator types: the state machine and the internal topic.

use bytes::Bytes;
use chronik_base::ErrorCode;
use chronik_config::NodeConfig;
use chronik_context::NodeSettings;
use chronik_coordinator::transactions::ProducerIdAndEpoch;
use chronik_coordinator::{Now, RequestId, RequestSource, TransactionalWrite, WriteToken};
use chronik_protocol::DecodeError;

/// The creation parameters of a coordinator's internal topic.
pub struct InternalTopic {
    pub(crate) partitions: i32,
    pub(crate) replicas: usize,
    /// Topic configs in addition to those common to all internal topics.
    pub(crate) configs: Vec<(&'static str, String)>,
}

/// An action to execute for a coordinator.
pub enum ShardAction<K: CoordinatorKind> {
    /// Responds to a waiting request.
    Reply(RequestId, K::Response),
    /// Writes records. `is_awaited` is set if a request waits for their durability, and `transaction` if they belong to
    /// one.
    Persist {
        /// Identifies the write when it completes.
        token: WriteToken,
        /// The records, in log order.
        records: Vec<K::Record>,
        /// Whether to flush the log at once.
        is_awaited: bool,
        /// The producer on whose behalf the records are written.
        transaction: Option<TransactionalWrite>,
    },
    /// An action specific to this coordinator type.
    Other(K::Other),
}

/// The author of a record: the coordinator itself, or a producer within a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RecordOrigin {
    /// The coordinator. The record takes effect at once.
    Plain,
    /// A producer. The record takes effect when the producer's transaction commits.
    Transaction(ProducerIdAndEpoch),
}

/// A type of coordinator.
pub trait CoordinatorKind: Send + Sync + Sized + 'static {
    /// The state machine of one partition.
    type Machine: Send;
    /// An input of the state machine.
    type Event;
    /// An output of the state machine.
    type Action: Send;
    /// A request that a client or another node submits.
    type Request: Clone + Send + 'static;
    /// The response to a request.
    type Response: Send + 'static;
    /// A decoded record of the internal topic.
    type Record: Send;
    /// An action that is neither a reply nor a write.
    type Other;

    /// The internal topic.
    const TOPIC: &'static str;
    /// A description of the stored state, for log lines.
    const STATE_NAME: &'static str;

    /// Returns the topic's parameters for a cluster of `nodes` nodes.
    fn topic(settings: &NodeSettings, nodes: usize) -> InternalTopic;
    /// Creates a state machine that is waiting to be loaded.
    fn machine(&self) -> Self::Machine;
    /// Applies the dynamic settings. Called before requests are handled.
    fn apply_settings(&self, config: &NodeConfig);

    /// Returns the event for a new request.
    fn requested(id: RequestId, request: Self::Request, source: RequestSource) -> Self::Event;
    /// Returns the event for a write that became durable or failed.
    fn persisted(token: WriteToken, result: Result<(), ErrorCode>) -> Self::Event;
    /// Returns the event that runs the timers that are due.
    fn tick() -> Self::Event;
    /// Applies an event, and returns the actions to execute in order.
    fn handle(machine: &mut Self::Machine, now: Now, event: Self::Event) -> Vec<Self::Action>;
    /// Classifies an action as a reply, a write or something else.
    fn todo(action: Self::Action) -> ShardAction<Self>;
    /// Returns whether these records are written only as a coordinator epoch check.
    fn is_epoch_check(_records: &[Self::Record]) -> bool {
        false
    }

    /// Returns whether these records should go into one batch, so that a failover keeps all of them or none.
    fn is_atomic(_records: &[Self::Record]) -> bool {
        false
    }

    /// Replays one record of the log during loading.
    fn load(machine: &mut Self::Machine, writer: RecordOrigin, record: Self::Record);
    /// Replays a transaction marker during loading.
    fn load_end(_machine: &mut Self::Machine, _producer_id: i64, _is_committed: bool) {}
    /// Ends loading, once all records are replayed.
    fn loaded(machine: &mut Self::Machine, now: Now) -> Vec<Self::Action>;
    /// Discards the state, and returns the replies to all waiting requests.
    fn resign(machine: &mut Self::Machine) -> Vec<Self::Action>;
    /// Prepares a state machine that has resigned for loading again.
    fn start_loading(machine: &mut Self::Machine);
    /// Returns whether a write is in flight.
    fn has_writes(machine: &Self::Machine) -> bool;
    /// Returns when the next tick is due, in milliseconds on the monotonic clock.
    fn next_deadline(machine: &Self::Machine) -> Option<u64>;

    /// Returns the response that rejects `request` with `error`.
    fn refusal(error: ErrorCode, request: &Self::Request) -> Self::Response;
    /// Returns whether the request is read-only, so that a coordinator that may have been replaced still serves it.
    fn is_query(request: &Self::Request) -> bool;
    /// Returns whether a coordinator that is still loading handles this request.
    fn is_for_loading(_request: &Self::Request) -> bool {
        false
    }

    /// Returns a record's key and value. A tombstone has no value.
    fn encode(record: &Self::Record) -> (Bytes, Option<Bytes>);
    /// Decodes a record. Returns `None` for an unknown key type.
    fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<Self::Record>, DecodeError>;
}
