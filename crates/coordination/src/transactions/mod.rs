//! Transaction coordinators, which store their state in `__transaction_state`, and their interaction with partitions.
//!
//! A partition's leader verifies a transaction with its coordinator before the first write (`verification.rs`). The
//! coordinator ends the transaction by writing a marker to every partition (`markers.rs`). Each may be on any node.

mod codec;
mod hooks;
mod markers;
mod pending;
mod verification;

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::{ErrorCode, NodeId};
use chronik_config::NodeConfig;
use chronik_context::topic_names::TRANSACTIONS_TOPIC;
use chronik_context::{NodeSettings, metric_families as families};
use chronik_coordinator::transactions::{
    TransactionAction, TransactionConfig, TransactionCoordinator, TransactionEvent, TransactionRecord,
    TransactionRequest, TransactionResponse, TransactionState,
};
use chronik_coordinator::{Now, RequestId, RequestSource, WriteToken};
use chronik_metrics::MetricsPage;
use chronik_peer::Peers;
use chronik_protocol::DecodeError;
use prometheus_client::metrics::counter::Counter;

use crate::coordinators::{CoordinatorKind, Coordinators, InternalTopic, RecordOrigin, ShardAction};
use crate::groups::Groups;
use crate::producers::ProducerIdAllocator;
pub use markers::write_markers;
use pending::PendingVerifications;
pub use pending::{AppendResultSlot, TransactionalAppend};

/// The feature that every node must support before transactions are enabled.
const FEATURE: &str = "transaction.version";

/// The transaction coordinators on this node.
pub type Transactions = Coordinators<TransactionalIds>;

/// The state shared by the transaction coordinators.
pub struct TransactionalIds {
    config: TransactionConfig,
    peers: Peers,
    producers: Arc<ProducerIdAllocator>,
    groups: Arc<Groups>,
    verifications: PendingVerifications,
    timed_out: Counter,
}

impl TransactionalIds {
    /// Creates the shared state. Its resource limits are those of `groups`.
    pub fn new(
        config: &NodeConfig,
        peers: Peers,
        producers: Arc<ProducerIdAllocator>,
        groups: Arc<Groups>,
    ) -> Self {
        let config = TransactionConfig {
            max_timeout_ms: config.transaction_max_timeout_ms,
            expiration_ms: i64::from(config.transactional_id_expiration_ms),
            producer_id_expiration_ms: config.producer_id_expiration_ms,
            expiry_interval_ms: config.transaction_remove_expired_interval_ms,
            limits: groups.kind.limits.shared.clone(),
            ..TransactionConfig::default()
        };
        Self {
            config,
            peers,
            producers,
            groups,
            verifications: PendingVerifications::default(),
            timed_out: Counter::default(),
        }
    }
}

impl Transactions {
    /// Starts loading the persisted state in the background, and starts the timers.
    pub fn start(self: &Arc<Self>) {
        // Called here, the generic tasks are compiled in this crate instead of the broker.
        self.start_shards();
    }

    /// Returns whether transactions are enabled, which requires support on every node.
    #[inline]
    pub fn are_served(&self) -> bool {
        self.metadata.image().brokers().all(|broker| broker.supports(FEATURE) >= 1)
    }

    /// Writes the metrics.
    pub fn write_metrics(&self, page: &mut MetricsPage) {
        let mut states = TransactionState::ALL.map(|state| (state, 0usize));
        let mut oldest = None;
        for shard in self.shards() {
            shard.inspect(|coordinator| {
                for (total, (_, count)) in states.iter_mut().zip(coordinator.by_state()) {
                    total.1 += count;
                }
                oldest = coordinator.oldest_open().into_iter().chain(oldest).min();
            });
        }
        let lines = states.map(|(state, count)| ([state.name()], count as f64));
        page.lines(&families::TRANSACTIONAL_IDS, lines);
        let age_ms = oldest.map_or(0, |started| self.node.wall_ms().saturating_sub(started).max(0));
        page.value(&families::TRANSACTION_AGE, age_ms as f64 / 1000.0);
        page.value(&families::TRANSACTIONS_TIMED_OUT, self.kind.timed_out.get());
    }

    /// Returns the current coordinator of a transactional id, if any.
    fn coordinator(&self, transactional_id: &str) -> Option<NodeId> {
        let partition = self.partition_of(transactional_id)?;
        let image = self.metadata.image();
        let leader = image.partition(TRANSACTIONS_TOPIC, partition)?.leader;
        (leader >= 0).then_some(leader)
    }
}

impl CoordinatorKind for TransactionalIds {
    type Machine = TransactionCoordinator;
    type Event = TransactionEvent;
    type Action = TransactionAction;
    type Request = TransactionRequest;
    type Response = TransactionResponse;
    type Record = TransactionRecord;
    type Other = TransactionAction;

    const TOPIC: &'static str = TRANSACTIONS_TOPIC;
    const STATE_NAME: &'static str = "transactions";

    fn topic(settings: &NodeSettings, nodes: usize) -> InternalTopic {
        let replicas = settings.now().settings.transactions_replication_factor(nodes);
        // Transactions must survive the loss of one replica.
        let in_sync = usize::try_from(settings.fixed.transaction_state_log_min_isr).unwrap_or(1);
        let in_sync = in_sync.min(replicas.min(nodes).saturating_sub(1)).max(1);
        InternalTopic {
            partitions: settings.fixed.transaction_state_log_num_partitions,
            replicas,
            configs: vec![
                ("compression.type", "uncompressed".to_owned()),
                ("min.insync.replicas", in_sync.to_string()),
                ("segment.bytes", settings.fixed.transaction_state_log_segment_bytes.to_string()),
                ("unclean.leader.election.enable", "false".to_owned()),
            ],
        }
    }

    fn machine(&self) -> TransactionCoordinator {
        TransactionCoordinator::new(self.config.clone())
    }

    fn apply_settings(&self, config: &NodeConfig) {
        self.groups.kind.limits.configure(config);
    }

    fn requested(id: RequestId, request: TransactionRequest, source: RequestSource) -> TransactionEvent {
        TransactionEvent::Request { id, request, source }
    }

    fn persisted(token: WriteToken, result: Result<(), ErrorCode>) -> TransactionEvent {
        TransactionEvent::Persisted { token, result }
    }

    fn tick() -> TransactionEvent {
        TransactionEvent::Tick
    }

    fn handle(
        machine: &mut TransactionCoordinator,
        now: Now,
        event: TransactionEvent,
    ) -> Vec<TransactionAction> {
        machine.handle(now, event)
    }

    fn todo(action: TransactionAction) -> ShardAction<Self> {
        match action {
            TransactionAction::Reply { request, response } => ShardAction::Reply(request, response),
            TransactionAction::Persist { token, records, is_awaited } => {
                ShardAction::Persist { token, records, is_awaited, transaction: None }
            }
            other => ShardAction::Other(other),
        }
    }

    fn is_epoch_check(records: &[TransactionRecord]) -> bool {
        records.iter().all(TransactionRecord::changes_nothing)
    }

    fn load(machine: &mut TransactionCoordinator, _writer: RecordOrigin, record: TransactionRecord) {
        machine.load_record(record);
    }

    fn loaded(machine: &mut TransactionCoordinator, now: Now) -> Vec<TransactionAction> {
        machine.loaded(now)
    }

    fn resign(machine: &mut TransactionCoordinator) -> Vec<TransactionAction> {
        machine.resign()
    }

    fn start_loading(machine: &mut TransactionCoordinator) {
        machine.start_loading();
    }

    fn has_writes(machine: &TransactionCoordinator) -> bool {
        machine.has_writes()
    }

    fn next_deadline(machine: &TransactionCoordinator) -> Option<u64> {
        machine.next_deadline()
    }

    fn refusal(error: ErrorCode, request: &TransactionRequest) -> TransactionResponse {
        TransactionResponse::refusal(request, error)
    }

    fn is_query(request: &TransactionRequest) -> bool {
        matches!(request, TransactionRequest::Describe(_) | TransactionRequest::List(_))
    }

    fn encode(record: &TransactionRecord) -> (Bytes, Option<Bytes>) {
        codec::encode(record)
    }

    fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<TransactionRecord>, DecodeError> {
        codec::decode(key, value)
    }
}

/// Maps a producer id allocation failure to an error that clients retry.
pub fn for_clients(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::RequestTimedOut | ErrorCode::NotController | ErrorCode::BrokerNotAvailable => {
            ErrorCode::CoordinatorLoadInProgress
        }
        error => error,
    }
}
