//! Group coordinators, which store group metadata and offsets in `__consumer_offsets`.

mod codec;
mod departures;
mod hooks;
mod lag;
mod lag_history;
mod lag_samples;
mod limits;
mod link_offsets;
mod modern;
mod regex;
mod restored_groups;
mod view;

pub use modern::{ModernResult, modern_request, modern_result};
pub use view::GroupsView;

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::sync::RwLock;
use chronik_base::{ErrorCode, TopicPartition};
use chronik_config::NodeConfig;
use chronik_context::NodeSettings;
use chronik_context::topic_names::OFFSETS_TOPIC;
use chronik_coordinator::assignor::Assignor;
use chronik_coordinator::{
    Action, CoordinatorConfig, Event, GroupCoordinator, GroupRecord, GroupRequest, GroupResponse, Now,
    RequestId, RequestSource, ResourceLimits, WriteToken,
};
use chronik_peer::Peers;
use chronik_protocol::DecodeError;

use crate::coordinators::{CoordinatorKind, Coordinators, InternalTopic, RecordOrigin, ShardAction};
use departures::Departures;
use lag_samples::LagHistory;
use limits::CoordinatorLimits;

/// The group coordinators on this node.
pub type Groups = Coordinators<ConsumerGroups>;

/// The state shared by the group coordinators.
pub struct ConsumerGroups {
    config: CoordinatorConfig,
    view: RwLock<Arc<GroupsView>>,
    peers: Peers,
    departures: Departures,
    lags: LagHistory,
    /// Held by the one assignment that runs in the background.
    assignor: Arc<tokio::sync::Mutex<()>>,
    /// Shared with the transaction coordinators.
    pub(crate) limits: CoordinatorLimits,
}

impl ConsumerGroups {
    /// Creates the shared state, with the timeouts and limits in `settings`.
    pub fn new(settings: &NodeSettings, peers: Peers) -> Self {
        let config = &settings.fixed;
        let limits = CoordinatorLimits::default();
        limits.configure(config);
        Self {
            config: coordinator_config(config, limits.shared.clone()),
            view: RwLock::new(Arc::new(GroupsView::new(settings.now()))),
            limits,
            peers,
            departures: Departures::default(),
            lags: LagHistory::default(),
            assignor: Arc::default(),
        }
    }
}

impl CoordinatorKind for ConsumerGroups {
    type Machine = GroupCoordinator;
    type Event = Event;
    type Action = Action;
    type Request = GroupRequest;
    type Response = GroupResponse;
    type Record = GroupRecord;
    type Other = Action;

    const TOPIC: &'static str = OFFSETS_TOPIC;
    const STATE_NAME: &'static str = "offsets and groups";

    fn topic(settings: &NodeSettings, nodes: usize) -> InternalTopic {
        InternalTopic {
            partitions: settings.fixed.offsets_topic_num_partitions,
            replicas: settings.now().settings.offsets_replication_factor(nodes),
            configs: vec![
                ("compression.type", "producer".to_owned()),
                ("segment.bytes", settings.fixed.offsets_topic_segment_bytes.to_string()),
            ],
        }
    }

    fn machine(&self) -> GroupCoordinator {
        let mut coordinator = GroupCoordinator::new(self.config.clone());
        coordinator.handle(Now::default(), Event::MetadataChanged(self.view.read().clone()));
        coordinator
    }

    fn apply_settings(&self, config: &NodeConfig) {
        self.limits.configure(config);
    }

    fn requested(id: RequestId, request: GroupRequest, source: RequestSource) -> Event {
        Event::Request { id, request, source }
    }

    fn persisted(token: WriteToken, result: Result<(), ErrorCode>) -> Event {
        Event::Persisted { token, result }
    }

    fn tick() -> Event {
        Event::Tick
    }

    fn handle(machine: &mut GroupCoordinator, now: Now, event: Event) -> Vec<Action> {
        machine.handle(now, event)
    }

    fn todo(action: Action) -> ShardAction<Self> {
        match action {
            Action::Reply { request, response } => ShardAction::Reply(request, response),
            Action::Persist { token, records } => {
                ShardAction::Persist { token, records, is_awaited: true, transaction: None }
            }
            Action::PersistInTransaction { token, transaction, records } => {
                ShardAction::Persist { token, records, is_awaited: true, transaction: Some(transaction) }
            }
            other => ShardAction::Other(other),
        }
    }

    fn is_atomic(records: &[GroupRecord]) -> bool {
        records.iter().any(|record| matches!(record, GroupRecord::Modern { .. }))
    }

    fn load(machine: &mut GroupCoordinator, writer: RecordOrigin, record: GroupRecord) {
        match writer {
            RecordOrigin::Plain => machine.load_record(record),
            RecordOrigin::Transaction(producer) => machine.load_record_in_transaction(producer, record),
        }
    }

    fn load_end(machine: &mut GroupCoordinator, producer_id: i64, is_committed: bool) {
        machine.load_end_of_transaction(producer_id, is_committed);
    }

    fn loaded(machine: &mut GroupCoordinator, now: Now) -> Vec<Action> {
        machine.loaded(now)
    }

    fn resign(machine: &mut GroupCoordinator) -> Vec<Action> {
        machine.resign()
    }

    fn start_loading(machine: &mut GroupCoordinator) {
        machine.start_loading();
    }

    fn has_writes(machine: &GroupCoordinator) -> bool {
        machine.has_writes()
    }

    fn next_deadline(machine: &GroupCoordinator) -> Option<u64> {
        machine.next_deadline()
    }

    fn refusal(error: ErrorCode, request: &GroupRequest) -> GroupResponse {
        GroupResponse::refusal(error, request)
    }

    fn is_query(request: &GroupRequest) -> bool {
        matches!(
            request,
            GroupRequest::OffsetFetch(_) | GroupRequest::DescribeGroups(_) | GroupRequest::ListGroups(_)
        )
    }

    /// Heartbeats are handled during loading, because a member whose heartbeat is delayed may abandon its session.
    fn is_for_loading(request: &GroupRequest) -> bool {
        matches!(request, GroupRequest::Heartbeat(_))
    }

    fn encode(record: &GroupRecord) -> (Bytes, Option<Bytes>) {
        codec::encode(record)
    }

    fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<GroupRecord>, DecodeError> {
        codec::decode(key, value)
    }
}

impl Groups {
    /// Starts loading the persisted state in the background, and starts the timers.
    pub fn start(self: &Arc<Self>) {
        // Called here, the generic tasks are compiled in this crate instead of the broker.
        self.start_shards();
    }

    /// Handles a transaction marker in a partition that this node leads, committing or discarding the transaction's
    /// pending offsets.
    pub(crate) fn transaction_ended(self: &Arc<Self>, partition: &TopicPartition, ended: Event) {
        if *partition.topic == *OFFSETS_TOPIC
            && let Some(shard) = self.shard_at(partition.partition)
        {
            shard.handle_event(self, ended);
        }
    }
}

fn coordinator_config(config: &NodeConfig, limits: ResourceLimits) -> CoordinatorConfig {
    let policy = config.group_consumer_migration_policy.to_ascii_lowercase();
    // Kafka also accepts the names of its classes.
    let find = |name: &String| {
        Assignor::ALL.into_iter().find(|known| name.to_ascii_lowercase().contains(known.name()))
    };
    let assignors: Vec<Assignor> = config.group_consumer_assignors.iter().filter_map(find).collect();
    CoordinatorConfig {
        assignors: if assignors.is_empty() { Assignor::ALL.to_vec() } else { assignors },
        allows_upgrade: policy == "bidirectional" || policy == "upgrade",
        allows_downgrade: policy == "bidirectional" || policy == "downgrade",
        min_session_timeout_ms: config.group_min_session_timeout_ms,
        max_session_timeout_ms: config.group_max_session_timeout_ms,
        max_group_size: usize::try_from(config.group_max_size).unwrap_or(1),
        initial_rebalance_delay_ms: u64::try_from(config.group_initial_rebalance_delay_ms).unwrap_or(0),
        offset_metadata_max: config.offset_metadata_max_bytes,
        offsets_retention_ms: i64::from(config.offsets_retention_minutes).saturating_mul(60_000),
        offsets_retention_check_interval_ms: config.offsets_retention_check_interval_ms,
        limits,
        ..CoordinatorConfig::default()
    }
}
