//! Finds an end offset for every partition, such that no committed transaction and no committed offset crosses them.
//!
//! The metadata leader runs each phase on all partition leaders before it starts the next.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::sync::Mutex;
use chronik_base::{NodeId, TopicId, Transport};
use chronik_context::node_calls::REMOTE_STORAGE;
use chronik_context::topic_names::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use chronik_meta::Image;
use chronik_remote::PartitionCut;
use serde::de::DeserializeOwned;
use tokio::task::JoinSet;

use crate::broker_api::PausableCoordinator;
use crate::calls::{CutPhase, LeaderCut, RemoteStorageCall, json};
use crate::context::TieringContext;
use crate::state::TieringState;

/// The longest time for which commits are delayed. The attempt then fails.
const PAUSE_MAX_MS: u64 = 2_000;
const DRAIN_INTERVAL: Duration = Duration::from_millis(1);
/// How long a requested recovery point waits for fsyncs. Below `min.insync.replicas`, they commit nothing.
const FLUSH_WAIT: Duration = Duration::from_secs(2);
/// The timeout of a call that does not use the object store.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// A pause of this node's transaction coordinators.
pub(crate) struct CommitPause {
    attempt: u64,
    until_ms: u64,
    coordinators: Vec<Arc<dyn PausableCoordinator>>,
}

/// The cuts of all partitions in `image`.
pub(crate) struct ClusterCut {
    pub(crate) image: Arc<Image>,
    pub(crate) nodes: Vec<NodeId>,
    /// On the monotonic clock.
    pub(crate) taken_at_ms: u64,
    pub(crate) topics: BTreeMap<TopicId, Vec<LeaderCut>>,
}

/// This node's side of the calls between nodes: it runs the phases of a cut, and makes the other nodes run them.
pub(crate) struct Participant {
    context: Arc<TieringContext>,
    state: Arc<TieringState>,
    paused: Mutex<Option<CommitPause>>,
}

impl Participant {
    pub(crate) fn new(context: &Arc<TieringContext>, state: &Arc<TieringState>) -> Arc<Self> {
        Arc::new(Self { context: context.clone(), state: state.clone(), paused: Mutex::default() })
    }

    /// Runs all phases.
    ///
    /// # Errors
    /// A partition has no leader, or leadership has changed meanwhile.
    pub(crate) async fn cut(self: &Arc<Self>, attempt: u64) -> Result<ClusterCut, String> {
        let before = self.context.metadata.image();
        let mut nodes = BTreeSet::new();
        for topic in before.topics() {
            for (index, partition) in topic.partitions.iter() {
                if partition.leader < 0 {
                    return Err(format!("{}-{index} has no leader", topic.name));
                }
                nodes.insert(partition.leader);
            }
        }
        let nodes: Vec<NodeId> = nodes.into_iter().collect();
        let (mut reports, mut failure) = (BTreeMap::new(), None);
        for phase in [CutPhase::Pause, CutPhase::Offsets, CutPhase::Records, CutPhase::Resume] {
            if failure.is_some() && phase != CutPhase::Resume {
                continue;
            }
            for (_, result) in
                self.call_all::<Vec<LeaderCut>>(&nodes, &RemoteStorageCall::Cut { attempt, phase }).await
            {
                match result {
                    Ok(cuts) => reports.extend(cuts.into_iter().map(|cut| ((cut.topic, cut.partition), cut))),
                    Err(error) => failure = failure.or(Some(error)),
                }
            }
        }
        failure.map_or(Ok(()), Err)?;
        // Any leader that reported may have been deposed, and a partition may have been created.
        self.context.metadata.quorum().catch_up().await.map_err(|error| error.to_string())?;
        let (image, mut topics) = (self.context.metadata.image(), BTreeMap::new());
        for topic in image.topics() {
            let cuts = topic.partitions.iter().map(|(index, partition)| {
                let report = reports
                    .remove(&(topic.id.0, index))
                    .filter(|report| report.epoch == partition.leader_epoch);
                report.ok_or_else(|| {
                    format!("the leader of {}-{index} has changed, or is not ready", topic.name)
                })
            });
            topics.insert(topic.id, cuts.collect::<Result<_, _>>()?);
        }
        Ok(ClusterCut { image, nodes, taken_at_ms: self.context.node.now_ms(), topics })
    }

    /// Runs one phase on this node.
    pub(crate) async fn run_phase(&self, attempt: u64, phase: CutPhase) -> Result<Vec<LeaderCut>, String> {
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
                        let (cut, is_awaited) = uploader.cut(partition, epoch, attempt);
                        cuts.push(LeaderCut {
                            topic: topic.id.0,
                            partition: partition.index,
                            epoch,
                            cut,
                            is_awaited,
                        });
                    }
                }
                Ok(cuts)
            }
        }
    }

    async fn pause(&self, attempt: u64) -> Result<(), String> {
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
                    return Err(format!(
                        "a transaction coordinator on node {} is loading, or cannot finish a commit",
                        self.context.node.id
                    ));
                }
                tokio::time::sleep(DRAIN_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// Ends the pause. Reports the coordinators that took part, so that the caller can check that all did.
    fn resume(&self, attempt: u64) -> Result<Vec<LeaderCut>, String> {
        let mut paused = self.paused.lock();
        let pause = paused.take_if(|pause| pause.attempt == attempt);
        let has_lasted = pause.as_ref().is_some_and(|pause| self.context.node.now_ms() < pause.until_ms);
        let mut reports = Vec::new();
        for coordinator in pause.into_iter().flat_map(|pause| pause.coordinators) {
            coordinator.pause_commits(0);
            let (key, epoch) = coordinator.leadership();
            let cut = PartitionCut::default();
            reports.push(LeaderCut {
                topic: key.topic_id.0,
                partition: key.partition,
                epoch,
                cut,
                is_awaited: false,
            });
        }
        match has_lasted || reports.is_empty() {
            true => Ok(reports),
            false => Err(format!("the nodes took more than {PAUSE_MAX_MS} ms to report their offsets")),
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

    /// Responds to a call that the metadata leader makes to every node.
    pub(crate) async fn respond(&self, call: RemoteStorageCall) -> Result<Bytes, String> {
        match call {
            RemoteStorageCall::Cut { attempt, phase } => json(&self.run_phase(attempt, phase).await),
            RemoteStorageCall::Published { attempt } => {
                json(&self.state.uploader().map(|uploader| uploader.on_published(attempt)))
            }
            RemoteStorageCall::Sync => Err("only the publisher writes recovery points".to_owned()),
            RemoteStorageCall::Flush => {
                self.flush_led_partitions().await;
                json(&Ok::<(), String>(()))
            }
            RemoteStorageCall::Status { topic } => {
                json(&Ok::<_, String>(self.state.own_status(topic.as_deref())))
            }
        }
    }

    /// Calls a node, which may be this one.
    pub(crate) fn call<T: DeserializeOwned + Send + 'static>(
        self: &Arc<Self>,
        node: NodeId,
        call: &RemoteStorageCall,
        timeout: Duration,
    ) -> chronik_base::BoxFuture<Result<T, String>> {
        let (this, call) = (self.clone(), call.clone());
        Box::pin(async move {
            let response = match node == this.context.node.id {
                true => this.respond(call).await?,
                false => this
                    .context
                    .peers
                    .call(node, REMOTE_STORAGE, json(&call)?, timeout)
                    .await
                    .map_err(|error| error.to_string())?,
            };
            serde_json::from_slice(&response)
                .map_err(|error| format!("node {node} sent an invalid response: {error}"))?
        })
    }

    /// Calls several nodes at once. Returns the results in the order of the node ids.
    pub(crate) async fn call_all<T: DeserializeOwned + Send + 'static>(
        self: &Arc<Self>,
        nodes: &[NodeId],
        call: &RemoteStorageCall,
    ) -> Vec<(NodeId, Result<T, String>)> {
        let mut calls = JoinSet::new();
        for &node in nodes {
            let response = self.call(node, call, CALL_TIMEOUT);
            calls.spawn(async move { (node, response.await) });
        }
        let mut results = calls.join_all().await;
        results.sort_by_key(|(node, _)| *node);
        results
    }
}
