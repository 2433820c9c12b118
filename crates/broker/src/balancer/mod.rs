//! The background balancer. On the metadata leader it collects usage from all nodes, plans with
//! [`chronik_placement::balance`], and starts the reassignments. On every node it measures usage and throttles the
//! balancer's copies. While `balancer.mode` is off, its task sleeps and nothing is measured.
//!
//! Nothing is persisted: each round plans from the metadata, so a new metadata leader simply continues.

mod moves;
mod round;
mod snapshot;
mod usage;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::NodeId;
use chronik_base::sync::Mutex;
use chronik_config::BalancerMode;
use chronik_context::{Metadata, Node, NodeSettings, metric_families as families};
use chronik_log::PartitionKey;
use chronik_meta::Image;
use chronik_metrics::MetricsPage;
use chronik_partitions::Replicas;
use chronik_peer::Peers;
use chronik_security::audit::Audit;
use chronik_status::{BalanceKind, BalanceReport};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use moves::{OwnMove, OwnMoves};
use usage::{Meters, NodeUsage};

/// How often a node checks whether it has become the metadata leader, and the shortest pause between two rounds,
/// unless `balancer.interval.ms` is shorter.
const TICK: Duration = Duration::from_secs(1);

/// The broker components that the balancer uses.
pub(crate) struct BalancerParts {
    pub(crate) node: Arc<Node>,
    pub(crate) settings: Arc<NodeSettings>,
    pub(crate) metadata: Arc<Metadata>,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) peers: Peers,
    pub(crate) audit: Arc<Audit>,
    /// The node is a standalone leader, whose followers all have every partition.
    pub(crate) is_standalone: bool,
}

/// The background balancer.
pub(crate) struct Balancer {
    parts: BalancerParts,
    settings_changed: Notify,
    /// Since when this node has seen each of the others down, on the monotonic clock. Every node tracks it, so
    /// that the timeout of a dead node does not restart with each metadata leader.
    down_since: Mutex<BTreeMap<NodeId, u64>>,
    own_moves: Mutex<OwnMoves>,
    meters: Mutex<Meters>,
    /// Until when balancing skips the partitions that it has changed.
    cooldowns: Mutex<HashMap<PartitionKey, u64>>,
    /// The outcome of the last round, and when it ended.
    last_round: Mutex<Option<(BalanceReport, u64)>>,
    /// Changes made, in the order of [`BalanceKind::ALL`].
    changes: [AtomicU64; BalanceKind::ALL.len()],
}

/// The metadata leader's call to each node, as JSON. Fields may only be added.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct BalancerRequest {
    /// The balancer's reassignments that are in progress or about to start.
    moves: Vec<OwnMove>,
    /// Set to request the node's usage: `balancer.interval.ms` of the caller.
    interval_ms: Option<u64>,
}

/// The response to a [`BalancerRequest`].
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct BalancerResponse {
    /// The balancer's reassignments that the node knows of. A new metadata leader adopts them.
    moves: Vec<OwnMove>,
    usage: NodeUsage,
}

impl Balancer {
    pub(crate) fn new(parts: BalancerParts) -> Arc<Self> {
        Arc::new(Self {
            parts,
            settings_changed: Notify::new(),
            down_since: Mutex::default(),
            own_moves: Mutex::default(),
            meters: Mutex::default(),
            cooldowns: Mutex::default(),
            last_round: Mutex::default(),
            changes: Default::default(),
        })
    }

    /// Runs until the node shuts down.
    pub(crate) async fn run(self: Arc<Self>) {
        let node = self.parts.node.clone();
        tokio::select! {
            () = node.closing() => {}
            () = self.run_rounds() => {}
        }
    }

    async fn run_rounds(self: &Arc<Self>) {
        let BalancerParts { node, metadata, .. } = &self.parts;
        let mut was_enabled = false;
        loop {
            let settings = self.parts.settings.now();
            let is_enabled = settings.config.balancer_mode != BalancerMode::Off;
            if std::mem::replace(&mut was_enabled, is_enabled) && !is_enabled {
                self.parts.replicas.balancing().count_fetches(false);
                *self.meters.lock() = Meters::default();
            }
            let interval = Duration::from_millis(settings.config.balancer_interval_ms);
            let (began_ms, is_active) = (node.now_ms(), is_enabled && metadata.quorum().is_leader());
            let report = if is_active { Some(self.round(&settings).await) } else { None };
            let has_moves = self.own_moves.lock().is_copying(&metadata.image())
                || report.as_ref().is_some_and(|(_, has_started)| *has_started);
            self.publish(report.map(|(report, _)| report));
            // Rounds take at most a tenth of the time, however fast the copies complete.
            let shortest = TICK.max(Duration::from_millis(node.now_ms().saturating_sub(began_ms)) * 10);
            let copies_completed = async {
                tokio::time::sleep(shortest).await;
                metadata.quorum().wait_for(|image| !self.own_moves.lock().is_copying(image)).await;
            };
            let pause = if is_active { interval } else { interval.min(TICK) };
            tokio::select! {
                () = self.settings_changed.notified() => {}
                () = tokio::time::sleep(pause), if is_enabled => {}
                () = copies_completed, if is_active && has_moves => {}
            }
        }
    }

    /// Stores the outcome of a round, and logs what is new in it.
    fn publish(&self, report: Option<BalanceReport>) {
        let mut last = self.last_round.lock();
        if let Some(report) = &report {
            let before = last.as_ref().map(|(before, _)| before);
            // Sizes and durations change with each round, so only the words are compared.
            let is_word = |word: &&str| word.len() > 3 && word.chars().all(char::is_lowercase);
            let gist = |line: &str| line.split(' ').filter(is_word).collect::<String>();
            for reason in &report.waiting {
                if !before.is_some_and(|before| before.waiting.iter().any(|old| gist(old) == gist(reason))) {
                    tracing::info!(reason, "the balancer is waiting");
                }
            }
            let planned = report.planned.len();
            let is_dry_run = report.mode == BalancerMode::DryRun.word();
            if is_dry_run && before.is_none_or(|before| before.planned.len() != planned) {
                tracing::info!(planned, "balancer dry run; `chronik cluster balance` shows the plan");
            }
        }
        *last = report.map(|report| (report, self.parts.node.now_ms()));
    }

    /// Handles a change of the dynamic settings.
    pub(crate) fn on_settings(&self) {
        self.settings_changed.notify_one();
    }

    /// Handles a new metadata image.
    pub(crate) fn follow(&self, image: &Image) {
        {
            let mut down_since = self.down_since.lock();
            down_since.retain(|id, _| image.broker(*id).is_some_and(|broker| !broker.may_lead()));
            for broker in image.brokers().filter(|broker| !broker.may_lead()) {
                down_since.entry(broker.id).or_insert_with(|| self.parts.node.now_ms());
            }
        }
        let mut moves = self.own_moves.lock();
        if moves.forget_ended(image) {
            self.parts.replicas.balancing().throttle_copies(moves.copies());
        }
    }

    /// Adds moves to those that are in progress by `image`, and throttles their copies. Returns all of them.
    fn adopt(&self, image: &Image, more: Vec<OwnMove>) -> Vec<OwnMove> {
        let mut moves = self.own_moves.lock();
        moves.merge(image, more);
        self.parts.replicas.balancing().throttle_copies(moves.copies());
        moves.all()
    }

    /// Responds to the metadata leader's call.
    pub(crate) async fn respond_to_node(self: Arc<Self>, payload: Bytes) -> Result<Bytes, String> {
        let respond = move || serde_json::to_vec(&self.respond(serde_json::from_slice(&payload)?));
        let response = chronik_tasks::spawn_blocking(respond).await.map_err(|error| error.to_string())?;
        response.map(Bytes::from).map_err(|error| format!("invalid balancer request: {error}"))
    }

    fn respond(&self, request: BalancerRequest) -> BalancerResponse {
        let BalancerParts { node, metadata, replicas, .. } = &self.parts;
        let moves = self.adopt(&metadata.image(), request.moves);
        let usage =
            request.interval_ms.map(|interval_ms| self.meters.lock().read(node, replicas, interval_ms));
        BalancerResponse { moves, usage: usage.unwrap_or_default() }
    }

    /// Returns the outcome of the last round, if this node runs the balancer.
    pub(crate) fn report(&self) -> BalanceReport {
        let BalancerParts { node, metadata, settings, .. } = &self.parts;
        let mode = settings.now().config.balancer_mode.word();
        let last = self.last_round.lock().clone();
        let last = last.filter(|(report, _)| report.mode == mode && metadata.quorum().is_leader());
        BalanceReport {
            node_id: node.id,
            metadata_leader: metadata.quorum().leader(),
            mode: mode.to_owned(),
            plan_age_ms: last.as_ref().map(|(_, at_ms)| node.now_ms().saturating_sub(*at_ms)),
            ..last.map(|(report, _)| report).unwrap_or_default()
        }
    }

    /// Writes the balancer's metrics.
    pub(crate) fn write_metrics(&self, page: &mut MetricsPage) {
        let changes = BalanceKind::ALL.iter().zip(&self.changes);
        let changes = changes.map(|(kind, count)| ([kind.name()], count.load(Ordering::Relaxed) as f64));
        page.lines(&families::BALANCER_CHANGES, changes);
        let [in_progress, planned, waiting] =
            self.last_round.lock().as_ref().map_or([0; 3], |(report, _)| {
                [report.in_progress.len(), report.planned.len(), report.waiting.len()]
            });
        page.value(&families::BALANCER_IN_PROGRESS, in_progress as u64);
        page.value(&families::BALANCER_PLANNED, planned as u64);
        page.value(&families::BALANCER_WAITING, waiting as u64);
    }
}
