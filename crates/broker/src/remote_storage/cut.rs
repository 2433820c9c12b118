//! Finds an end offset for every partition, such that no committed transaction and no committed offset crosses them.
//!
//! The metadata leader runs each phase on all partition leaders before it starts the next.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::{NodeId, TopicId};
use chronik_coordinator::transactions::{TransactionCoordinator, TransactionEvent};
use chronik_meta::Image;
use chronik_remote::PartitionCut;
use serde::{Deserialize, Serialize};

use super::{RemoteStorage, RemoteStorageCall};
use crate::coordinators::Shard;
use crate::topic_names::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use crate::transactions::TransactionalIds;

/// The longest time for which commits are delayed. The attempt then fails.
const PAUSE_MAX_MS: u64 = 2_000;
const DRAIN_INTERVAL: Duration = Duration::from_millis(1);

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum CutPhase {
    /// Delay new commits, and wait until the decided ones have all their markers.
    Pause,
    /// Read the committed offsets' partitions. The others are read later, so they reach at least that far.
    Offsets,
    Records,
    /// Confirm that the pause has lasted until now, and end it.
    Resume,
}

/// A pause of this node's transaction coordinators.
pub(super) struct CommitPause {
    attempt: u64,
    until_ms: u64,
    shards: Vec<Arc<Shard<TransactionalIds>>>,
}

/// A partition's state, as its leader reports it.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct LeaderCut {
    topic: [u8; 16],
    partition: i32,
    pub(super) epoch: i32,
    pub(super) cut: PartitionCut,
    /// Whether the leader now uploads the records up to the cut.
    pub(super) is_awaited: bool,
}

/// The cuts of all partitions in `image`.
pub(super) struct ClusterCut {
    pub(super) image: Arc<Image>,
    pub(super) nodes: Vec<NodeId>,
    /// On the monotonic clock.
    pub(super) taken_at_ms: u64,
    pub(super) topics: BTreeMap<TopicId, Vec<LeaderCut>>,
}

impl RemoteStorage {
    /// Runs all phases.
    ///
    /// # Errors
    /// A partition has no leader, or leadership has changed meanwhile.
    pub(super) async fn cut(self: &Arc<Self>, attempt: u64) -> Result<ClusterCut, String> {
        let before = self.metadata.image();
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
        self.metadata.quorum().catch_up().await.map_err(|error| error.to_string())?;
        let (image, mut topics) = (self.metadata.image(), BTreeMap::new());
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
        Ok(ClusterCut { image, nodes, taken_at_ms: self.node.now_ms(), topics })
    }

    /// Runs one phase on this node.
    pub(super) async fn take_part(&self, attempt: u64, phase: CutPhase) -> Result<Vec<LeaderCut>, String> {
        let tiering = self.tiering()?;
        match phase {
            CutPhase::Pause => self.pause(attempt).await.map(|()| Vec::new()),
            CutPhase::Resume => self.resume(attempt),
            CutPhase::Offsets | CutPhase::Records => {
                let is_due = |name: &str| {
                    name != TRANSACTIONS_TOPIC && (name == OFFSETS_TOPIC) == (phase == CutPhase::Offsets)
                };
                let mut cuts = Vec::new();
                for topic in self.replicas.topics.all().iter().filter(|topic| is_due(&topic.name)) {
                    // A new leader does not know the high watermark yet.
                    for partition in topic.partitions().filter(|partition| partition.latest().is_ok()) {
                        let Some(epoch) = partition.led_epoch() else { continue };
                        let (cut, is_awaited) = tiering.cut(partition, epoch, attempt);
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
        let (shards, until_ms) = (self.transactions.shards(), self.node.now_ms() + PAUSE_MAX_MS);
        {
            let mut paused = self.paused.lock();
            shards.iter().for_each(|shard| {
                shard.handle_event(&self.transactions, TransactionEvent::PauseCommits(until_ms))
            });
            *paused = Some(CommitPause { attempt, until_ms, shards: shards.clone() });
        }
        for shard in shards {
            while !shard.inspect(TransactionCoordinator::has_finished_commits) {
                if self.node.now_ms() + PAUSE_MAX_MS / 2 >= until_ms {
                    return Err(format!(
                        "a transaction coordinator on node {} is loading, or cannot finish a commit",
                        self.node.id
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
        let has_lasted = pause.as_ref().is_some_and(|pause| self.node.now_ms() < pause.until_ms);
        let mut reports = Vec::new();
        for shard in pause.into_iter().flat_map(|pause| pause.shards) {
            shard.handle_event(&self.transactions, TransactionEvent::PauseCommits(0));
            let (key, epoch) = (shard.partition.key(), shard.epoch);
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
}
