//! The parts that differ between coordinator types: the state machine and the internal topic.

use bytes::Bytes;
use chronik_base::ErrorCode;
use chronik_config::NodeConfig;
use chronik_context::NodeSettings;
use chronik_coordinator::transactions::ProducerIdAndEpoch;
use chronik_coordinator::{Now, RequestId, RequestSource, TransactionalWrite, WriteToken};
use chronik_protocol::DecodeError;

/// The creation parameters of a coordinator's internal topic.
pub(crate) struct InternalTopic {
    pub(crate) partitions: i32,
    pub(crate) replicas: usize,
    /// Topic configs in addition to those common to all internal topics.
    pub(crate) configs: Vec<(&'static str, String)>,
}

/// An action to execute for a coordinator.
pub(crate) enum ShardAction<K: CoordinatorKind> {
    Reply(RequestId, K::Response),
    /// Writes records. `is_awaited` is set if a request waits for their durability, and `transaction` if they belong to
    /// one.
    Persist {
        token: WriteToken,
        records: Vec<K::Record>,
        is_awaited: bool,
        transaction: Option<TransactionalWrite>,
    },
    /// An action specific to this coordinator type.
    Other(K::Other),
}

/// The author of a record: the coordinator itself, or a producer within a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RecordOrigin {
    Plain,
    Transaction(ProducerIdAndEpoch),
}

/// A type of coordinator.
pub(crate) trait CoordinatorKind: Send + Sync + Sized + 'static {
    /// The state machine of one partition.
    type Machine: Send;
    type Event;
    type Action: Send;
    type Request: Clone + Send + 'static;
    type Response: Send + 'static;
    type Record: Send;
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

    fn requested(id: RequestId, request: Self::Request, source: RequestSource) -> Self::Event;
    fn persisted(token: WriteToken, result: Result<(), ErrorCode>) -> Self::Event;
    fn tick() -> Self::Event;
    fn handle(machine: &mut Self::Machine, now: Now, event: Self::Event) -> Vec<Self::Action>;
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
    fn loaded(machine: &mut Self::Machine, now: Now) -> Vec<Self::Action>;
    fn resign(machine: &mut Self::Machine) -> Vec<Self::Action>;
    fn start_loading(machine: &mut Self::Machine);
    fn has_writes(machine: &Self::Machine) -> bool;
    fn next_deadline(machine: &Self::Machine) -> Option<u64>;

    fn refusal(error: ErrorCode, request: &Self::Request) -> Self::Response;
    /// Returns whether the request is read-only, so that a coordinator that may have been replaced still serves it.
    fn is_query(request: &Self::Request) -> bool;
    /// Returns whether a coordinator that is still loading handles this request.
    fn is_for_loading(_request: &Self::Request) -> bool {
        false
    }

    fn encode(record: &Self::Record) -> (Bytes, Option<Bytes>);
    /// Decodes a record. Returns `None` for an unknown key type.
    fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<Self::Record>, DecodeError>;
}
