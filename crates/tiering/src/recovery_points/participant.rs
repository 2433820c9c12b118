//! Finds an end offset for every partition, such that no committed transaction and no committed offset crosses them.
//!
//! The metadata leader runs each phase on all partition leaders before it starts the next.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::sync::Mutex;
use chronik_base::{NodeId, TopicId, Uuid, random};
use chronik_context::topic_names::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use chronik_log::PartitionKey;
use chronik_meta::Image;
use serde::de::DeserializeOwned;
use tokio::task::JoinSet;

use crate::broker_api::PausableCoordinator;
use crate::calls::{
    CALL_TIMEOUT, CutOptions, CutPhase, LeaderCut, LogEnds, RemoteStorageCall, StoreView, call_peer,
    encode_response, parse_response,
};
use crate::context::TieringContext;
use crate::error::TieringError;
use crate::state::TieringState;
use crate::uploads::{cuts, turn_off};

/// The longest time for which commits are delayed. The attempt then fails.
const PAUSE_MAX_MS: u64 = 2_000;
const DRAIN_INTERVAL: Duration = Duration::from_millis(1);
/// How long a requested recovery point waits for fsyncs. Below `min.insync.replicas`, they commit nothing.
const FLUSH_WAIT: Duration = Duration::from_secs(2);

/// A pause of this node's transaction coordinators.
pub(crate) struct CommitPause {
    attempt: u64,
    until_ms: u64,
    coordinators: Vec<Arc<dyn PausableCoordinator>>,
}

/// How an attempt deals with delays.
#[derive(Clone, Copy)]
pub(crate) struct AttemptMode {
    /// False for an operator's request, which writes no bundles, and waits for every upload.
    pub(crate) is_scheduled: bool,
    /// Whether partitions that hold up the point are marked as incomplete, instead of failing it.
    pub(crate) is_lenient: bool,
}

/// The cuts of the available partitions in `image`.
pub(crate) struct ClusterCut {
    pub(crate) attempt: u64,
    pub(crate) mode: AttemptMode,
    pub(crate) time_ms: i64,
    pub(crate) image: Arc<Image>,
    pub(crate) nodes: Vec<NodeId>,
    pub(crate) reports: BTreeMap<(TopicId, i32), LeaderCut>,
}

pub(crate) fn has_offline_partition(image: &Image) -> bool {
    image.topics().any(|topic| topic.partitions.iter().any(|(_, partition)| partition.leader < 0))
}

/// This node's side of the calls between nodes: it runs the phases of a cut, and makes the other nodes run them.
pub(crate) struct Participant {
    context: Arc<TieringContext>,
    state: Arc<TieringState>,
    paused: Mutex<Option<CommitPause>>,
    /// Whether an attempt has waited in vain for transactions, since a partition went offline.
    pub(crate) has_blocked_transactions: AtomicBool,
}

impl Participant {
    pub(crate) fn new(context: &Arc<TieringContext>, state: &Arc<TieringState>) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            state: state.clone(),
            paused: Mutex::default(),
            has_blocked_transactions: AtomicBool::new(false),
        })
    }

    /// Runs all phases.
    ///
    /// # Errors
    /// A partition has no leader, or leadership has changed meanwhile.
    pub(crate) async fn cut(self: &Arc<Self>, mode: AttemptMode) -> Result<ClusterCut, TieringError> {
        let (attempt, time_ms, before) =
            (random::u64(), self.context.node.wall_ms(), self.context.metadata.image());
        let (mut nodes, mut options) =
            (BTreeSet::new(), CutOptions { bundles: mode.is_scheduled, has_stuck_transactions: false });
        for topic in before.topics() {
            for (index, partition) in topic.partitions.iter() {
                match partition.leader {
                    leader @ 0.. => _ = nodes.insert(leader),
                    _ if mode.is_lenient => {
                        options.has_stuck_transactions |= &*topic.name == TRANSACTIONS_TOPIC
                    }
                    _ => {
                        return Err(TieringError::Unavailable(format!(
                            "{}-{index} has no leader",
                            topic.name
                        )));
                    }
                }
            }
        }
        let nodes: Vec<NodeId> = nodes.into_iter().collect();
        let may_be_stuck = mode.is_lenient && self.context.upgraded_nodes().is_ok();
        let is_offline = has_offline_partition(&before);
        options.has_stuck_transactions |=
            self.has_blocked_transactions.fetch_and(is_offline, Ordering::Relaxed)
                && is_offline
                && may_be_stuck;
        let (mut reports, mut failure) = (BTreeMap::new(), None);
        if options.has_stuck_transactions && !may_be_stuck {
            return Err(TieringError::Unavailable(format!(
                "a partition of {TRANSACTIONS_TOPIC} has no leader"
            )));
        }
        for phase in [CutPhase::Pause, CutPhase::Offsets, CutPhase::Records, CutPhase::Resume] {
            if failure.is_some() && phase != CutPhase::Resume {
                continue;
            }
            let results = self
                .call_all::<Vec<LeaderCut>>(&nodes, &RemoteStorageCall::Cut { attempt, phase, options })
                .await;
            for (_, result) in results {
                match result {
                    Ok(cuts) => {
                        reports.extend(cuts.into_iter().map(|cut| ((Uuid(cut.topic), cut.partition), cut)))
                    }
                    Err(TieringError::StuckCommits(_)) if may_be_stuck => {
                        options.has_stuck_transactions = true
                    }
                    Err(error) => failure = failure.or(Some(error)),
                }
            }
        }
        failure.map_or(Ok(()), Err)?;
        // Any leader that reported may have been deposed, and a partition may have been created.
        self.context.metadata.quorum().catch_up().await?;
        let image = self.context.metadata.image();
        for topic in image.topics() {
            for (index, partition) in topic.partitions.iter() {
                let earlier = before.topic_by_id(&topic.id).and_then(|topic| topic.partitions.get(index));
                let is_valid = match reports.get(&(topic.id, index)) {
                    Some(report) => report.epoch == partition.leader_epoch,
                    // A coordinator that has not paused may have committed a whole transaction between two cuts.
                    None if &*topic.name == TRANSACTIONS_TOPIC && partition.leader >= 0 => false,
                    None => {
                        mode.is_lenient
                            && earlier.is_some_and(|earlier| earlier.leader_epoch == partition.leader_epoch)
                    }
                };
                if !is_valid {
                    return Err(TieringError::Unavailable(format!(
                        "the leader of {}-{index} has changed, or is not ready",
                        topic.name
                    )));
                }
            }
        }
        Ok(ClusterCut { attempt, mode, time_ms, image, nodes, reports })
    }

    /// Runs one phase on this node.
    async fn run_phase(
        &self,
        attempt: u64,
        phase: CutPhase,
        options: CutOptions,
    ) -> Result<Vec<LeaderCut>, TieringError> {
        let uploader = self.state.uploader()?;
        match phase {
            CutPhase::Pause => self.pause(attempt).await.map(|()| Vec::new()),
            CutPhase::Resume => self.resume(attempt),
            CutPhase::Offsets | CutPhase::Records => {
                let is_due = |name: &str| {
                    name != TRANSACTIONS_TOPIC && (name == OFFSETS_TOPIC) == (phase == CutPhase::Offsets)
                };
                let mut cuts = Vec::new();
                for topic in self.context.replicas.topics().all().iter().filter(|topic| is_due(&topic.name)) {
                    // A new leader does not know the high watermark yet.
                    for partition in topic.partitions().filter(|partition| partition.latest().is_ok()) {
                        let Some(epoch) = partition.led_epoch() else { continue };
                        cuts.push(cuts::cut(uploader, partition, epoch, attempt, options));
                    }
                }
                Ok(cuts)
            }
        }
    }

    async fn pause(&self, attempt: u64) -> Result<(), TieringError> {
        let (coordinators, until_ms) =
            (self.context.broker.transaction_coordinators(), self.context.node.now_ms() + PAUSE_MAX_MS);
        {
            let mut paused = self.paused.lock();
            coordinators.iter().for_each(|coordinator| coordinator.pause_commits(until_ms));
            *paused = Some(CommitPause { attempt, until_ms, coordinators: coordinators.clone() });
        }
        for coordinator in coordinators {
            while !coordinator.has_finished_commits() {
                if self.context.node.now_ms() + PAUSE_MAX_MS / 2 >= until_ms {
                    return Err(TieringError::StuckCommits(self.context.node.id));
                }
                tokio::time::sleep(DRAIN_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// Ends the pause. Reports the coordinators that took part, so that the caller can check that all did.
    fn resume(&self, attempt: u64) -> Result<Vec<LeaderCut>, TieringError> {
        let mut paused = self.paused.lock();
        let pause = paused.take_if(|pause| pause.attempt == attempt);
        let has_lasted = pause.as_ref().is_some_and(|pause| self.context.node.now_ms() < pause.until_ms);
        let mut reports = Vec::new();
        for coordinator in pause.into_iter().flat_map(|pause| pause.coordinators) {
            coordinator.pause_commits(0);
            let (key, epoch) = coordinator.leadership();
            reports.push(LeaderCut {
                topic: key.topic_id.0,
                partition: key.partition,
                epoch,
                ..LeaderCut::default()
            });
        }
        match has_lasted || reports.is_empty() {
            true => Ok(reports),
            false => Err(TieringError::Unavailable(format!(
                "the nodes took more than {PAUSE_MAX_MS} ms to report their offsets"
            ))),
        }
    }

    /// Fsyncs the records that were acknowledged with `acks=1`, here and on the followers, so that a cut includes them.
    pub(crate) async fn flush_led_partitions(&self) {
        let mut waiting = Vec::new();
        for topic in self.context.replicas.topics().all().iter() {
            for partition in topic.partitions().filter(|partition| partition.led_epoch().is_some()) {
                if partition.has_unflushed() {
                    waiting.push((partition.clone(), partition.local_log().written_offset()));
                }
            }
        }
        self.context.replicas.storage().wait_until_flushed(&waiting, FLUSH_WAIT).await;
    }

    async fn store_view(&self, key: String) -> Result<Option<StoreView>, TieringError> {
        let Ok(store) = self.state.uploader().map(|uploader| &uploader.store) else { return Ok(None) };
        let (sees_probe, cluster) = (store.has(key).await?, self.context.metadata.image().cluster_id());
        Ok(Some(StoreView {
            sees_probe,
            is_verified: store.is_writable(),
            origin: store.origin(&self.context, cluster),
        }))
    }

    async fn log_ends(&self, topics: &[[u8; 16]]) -> Result<LogEnds, TieringError> {
        self.context.metadata.quorum().catch_up().await?;
        let topics =
            Vec::from_iter(topics.iter().filter_map(|id| self.context.replicas.topics().by_id(Uuid(*id))));
        let led =
            topics.iter().flat_map(|topic| topic.partitions()).filter(|partition| partition.is_leader());
        Ok(led.map(|one| (one.key().topic_id.0, one.index, one.local_log().log_end_offset())).collect())
    }

    /// Responds to a call that any node may get.
    pub(crate) async fn respond(&self, call: RemoteStorageCall) -> Result<Bytes, String> {
        let context = &self.context;
        match call {
            RemoteStorageCall::Cut { attempt, phase, options } => {
                encode_response(context, self.run_phase(attempt, phase, options).await)
            }
            RemoteStorageCall::Published { attempt } => encode_response(
                context,
                self.state.uploader().map(|uploader| cuts::on_published(uploader, attempt)),
            ),
            RemoteStorageCall::Sync
            | RemoteStorageCall::Preserve { .. }
            | RemoteStorageCall::Purge
            | RemoteStorageCall::RestoreTopic(_) => Err("this call is for the metadata leader".to_owned()),
            RemoteStorageCall::Bundle { attempt, number } => {
                let tails = async { cuts::write_bundles(self.state.uploader()?, attempt, number).await };
                encode_response(context, tails.await)
            }
            RemoteStorageCall::BundleUnstable { attempt, number, starts } => {
                let tails =
                    async { cuts::bundle_unstable(self.state.uploader()?, attempt, number, &starts).await };
                encode_response(context, tails.await)
            }
            RemoteStorageCall::Undeleted { attempt } => encode_response(
                context,
                self.state.uploader().map(|uploader| cuts::undeleted(uploader, attempt)),
            ),
            RemoteStorageCall::Probe { key } => encode_response(context, self.store_view(key).await),
            RemoteStorageCall::LocalStart { topic, partition } => encode_response(
                context,
                turn_off::local_start(context, PartitionKey { topic_id: Uuid(topic), partition }).await,
            ),
            RemoteStorageCall::LogEnds { topics } => encode_response(context, self.log_ends(&topics).await),
            RemoteStorageCall::Change { id, change } => encode_response(
                context,
                self.state.uploader().and_then(|uploader| uploader.request(id, change)),
            ),
            RemoteStorageCall::Claim => {
                let claimed = async {
                    if self.state.uploader()?.store.claim(context).await? {
                        // The new directory lacks that point.
                        *self.state.latest.lock().await = None;
                    }
                    Ok(())
                };
                encode_response(context, claimed.await)
            }
            RemoteStorageCall::Flush => {
                self.flush_led_partitions().await;
                encode_response(context, Ok(()))
            }
            RemoteStorageCall::Status { topic } => {
                encode_response(context, Ok(self.state.own_status(topic.as_deref())))
            }
        }
    }

    /// Calls a node, which may be this one.
    fn call<T: DeserializeOwned + Send + 'static>(
        self: &Arc<Self>,
        node: NodeId,
        call: &RemoteStorageCall,
        timeout: Duration,
    ) -> chronik_base::BoxFuture<Result<T, TieringError>> {
        let (this, call) = (self.clone(), call.clone());
        Box::pin(async move {
            match node == this.context.node.id {
                true => parse_response(node, &this.respond(call).await.map_err(TieringError::Conflict)?),
                false => call_peer(&this.context, node, &call, timeout).await,
            }
        })
    }

    /// Calls several nodes at once. Returns the results in the order of the node ids.
    pub(crate) async fn call_all<T: DeserializeOwned + Send + 'static>(
        self: &Arc<Self>,
        nodes: &[NodeId],
        call: &RemoteStorageCall,
    ) -> Vec<(NodeId, Result<T, TieringError>)> {
        self.call_all_within(nodes, call, CALL_TIMEOUT).await
    }

    pub(crate) async fn call_all_within<T: DeserializeOwned + Send + 'static>(
        self: &Arc<Self>,
        nodes: &[NodeId],
        call: &RemoteStorageCall,
        timeout: Duration,
    ) -> Vec<(NodeId, Result<T, TieringError>)> {
        let mut calls = JoinSet::new();
        for &node in nodes {
            let response = self.call(node, call, timeout);
            calls.spawn(async move { (node, response.await) });
        }
        let mut results = calls.join_all().await;
        results.sort_by_key(|(node, _)| *node);
        results
    }
}
