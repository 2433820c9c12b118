//! What tells one kind of coordinator from another: its state machine, and the topic that it lives in.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ErrorCode;
use chronik_config::NodeConfig;
use chronik_coordinator::transactions::ProducerIdAndEpoch;
use chronik_coordinator::{InTransaction, Now, RequestId, WriteToken};
use chronik_protocol::DecodeError;

use super::{Coordinators, Shard};
use crate::settings::NodeSettings;

/// How the topic that a kind of coordinator lives in is created.
pub(crate) struct InternalTopic {
    pub(crate) partitions: i32,
    pub(crate) replicas: usize,
    /// Its settings beside those of every such topic.
    pub(crate) configs: Vec<(&'static str, String)>,
}

/// Something to do for a coordinator.
pub(crate) enum Todo<K: Kind> {
    Reply(RequestId, K::Response),
    /// `is_awaited` where somebody waits for the records to be safe; `transaction` where they belong to one.
    Persist {
        token: WriteToken,
        records: Vec<K::Record>,
        is_awaited: bool,
        transaction: Option<InTransaction>,
    },
    /// What only this kind does.
    Other(K::Other),
}

/// Who wrote a record: nobody in particular, or a producer within a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Writer {
    Plain,
    Transaction(ProducerIdAndEpoch),
}

/// A kind of coordinator.
pub(crate) trait Kind: Send + Sync + Sized + 'static {
    /// The state machine of one partition.
    type Machine: Send;
    type Event;
    type Action: Send;
    type Request: Clone + Send + 'static;
    type Response: Send + 'static;
    type Record: Send;
    type Other;

    /// The topic that it lives in.
    const TOPIC: &'static str;
    /// What it keeps there, for the log.
    const KEEPS: &'static str;

    /// The topic as it is to be created with so many nodes.
    fn topic(settings: &NodeSettings, nodes: usize) -> InternalTopic;
    /// A coordinator that waits to be loaded.
    fn machine(&self) -> Self::Machine;
    /// Takes over the settings that can change while the node runs. Called before requests are handled.
    fn apply_settings(&self, config: &NodeConfig);

    fn requested(id: RequestId, request: Self::Request) -> Self::Event;
    fn persisted(token: WriteToken, result: Result<(), ErrorCode>) -> Self::Event;
    fn tick() -> Self::Event;
    fn handle(machine: &mut Self::Machine, now: Now, event: Self::Event) -> Vec<Self::Action>;
    fn todo(action: Self::Action) -> Todo<Self>;
    /// Whether these are written only to learn whether this is still the coordinator.
    fn is_proof_of_office(_records: &[Self::Record]) -> bool {
        false
    }

    /// Takes a record of the log while loading.
    fn load(machine: &mut Self::Machine, writer: Writer, record: Self::Record);
    /// A transaction that wrote here has ended, while loading.
    fn load_end(_machine: &mut Self::Machine, _producer_id: i64, _is_committed: bool) {}
    fn loaded(machine: &mut Self::Machine, now: Now) -> Vec<Self::Action>;
    fn resign(machine: &mut Self::Machine) -> Vec<Self::Action>;
    fn start_loading(machine: &mut Self::Machine);
    fn has_writes(machine: &Self::Machine) -> bool;
    fn next_deadline(machine: &Self::Machine) -> Option<u64>;

    fn refusal(error: ErrorCode, request: &Self::Request) -> Self::Response;
    /// Whether the request only reads, so that a coordinator that may have been replaced still serves it.
    fn is_query(request: &Self::Request) -> bool;
    /// Whether a coordinator that is still loading may be asked this.
    fn is_for_loading(_request: &Self::Request) -> bool {
        false
    }

    fn encode(record: &Self::Record) -> (Bytes, Option<Bytes>);
    /// `None` for a key of a kind that is not known here.
    fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<Self::Record>, DecodeError>;

    /// Does what only this kind does. Called with the shard's state locked: events that follow from it have
    /// to come later.
    fn carry_out(coordinators: &Arc<Coordinators<Self>>, shard: &Arc<Shard<Self>>, other: Self::Other);
    /// A shard has loaded.
    fn on_loaded(_coordinators: &Arc<Coordinators<Self>>, _shard: &Arc<Shard<Self>>) {}
    /// A topic was deleted.
    fn on_topic_deleted(_coordinators: &Arc<Coordinators<Self>>, _topic: &str) {}
}
