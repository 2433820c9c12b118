//! Keeps a node that may lack acknowledged records from leading (KIP-966).
//!
//! Before it is unfenced, a node checks whether its disk went back in time, and if so leaves every ISR and stops being
//! an eligible leader. A partition that has no electable replica left then waits for all of its replicas, and the most
//! complete log leads. `follower/truncation.rs` handles what this check misses.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::sync::Mutex;
use chronik_base::{NodeId, Transport, Uuid};
use chronik_config::Flush;
use chronik_context::node_calls::GET_LOG_POSITIONS;
use chronik_identity::DiskGap;
use chronik_log::{PartitionKey, RecoverySummary};
use chronik_meta::{Command, Image, Partition, PartitionChange, ReplicaFault};
use chronik_quorum::Host;
use chronik_replica::{LogPosition, most_complete};
use tokio::task::JoinSet;

use super::last_run::{LastRun, LastRunFile};
use super::lost::LostRecords;
use crate::context::{ReplicaContext, state_of};
use crate::elections::{commit_elections, yield_partitions};
use crate::wire;

/// The backoff while the metadata cannot be changed, or replicas are missing.
const RETRY: Duration = Duration::from_millis(250);
/// An unreachable replica delays the start of an electable one by this long.
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// What this process knows about the previous one.
pub(crate) struct Eligibility {
    context: Arc<ReplicaContext>,
    lost: Arc<LostRecords>,
    file: Arc<LastRunFile>,
    previous: LastRun,
    /// This run's [`LastRun::created`].
    created: BTreeMap<Uuid, u128>,
    /// See [`Eligibility::lost_journals`].
    lost_journals: Mutex<Vec<PathBuf>>,
    /// Whether the metadata no longer relies on records that the previous process may have lost.
    is_checked: AtomicBool,
}

impl Eligibility {
    pub(crate) fn open(
        context: &Arc<ReplicaContext>,
        lost: &Arc<LostRecords>,
        recovery: &RecoverySummary,
    ) -> Self {
        let (node, config, log) = (&context.node, &context.settings.fixed, &context.storage.dirs);
        let (file, found) =
            LastRunFile::open(&node.host, &node.data_path, log.other_dirs(), !config.ephemeral);
        let is_incomplete = config.flush == Flush::Os && !recovery.clean;
        let previous =
            found.unwrap_or(LastRun { broker_epoch: i64::MAX, is_incomplete, ..LastRun::default() });
        let created = log.creation_times();
        let has_older_directory = file.has_older_dir(&previous);
        node.judge_disk(|evidence| {
            evidence.was_incomplete = previous.is_incomplete;
            evidence.is_copy_of_running_node =
                created.iter().any(|(dir, now)| previous.created.get(dir).is_some_and(|then| then != now));
            evidence.has_older_directory = has_older_directory;
            evidence.has_lost_journal = !recovery.lost_journals.is_empty();
        });
        Self {
            context: context.clone(),
            lost: lost.clone(),
            file: Arc::new(file),
            previous,
            created,
            lost_journals: Mutex::new(recovery.lost_journals.clone()),
            is_checked: AtomicBool::new(false),
        }
    }

    /// Notices the markers of lost journals that an operator has removed. Blocks on disk I/O.
    pub(crate) fn check_lost_journals(&self, host: &Host) {
        let mut markers = self.lost_journals.lock().clone();
        markers.retain(|marker| host.exists(marker).unwrap_or(true));
        *self.lost_journals.lock() = markers;
    }

    /// Records the shutdown. Blocks on disk I/O.
    pub(crate) fn close(&self, is_fsynced: bool) {
        self.file.close(is_fsynced && self.is_checked.load(Ordering::Acquire));
    }

    async fn persist(&self, run: &LastRun) {
        let (file, run) = (self.file.clone(), run.clone());
        let _ = chronik_tasks::spawn_blocking(move || file.write(run)).await;
    }

    /// Lets the broker be unfenced once that is safe, and then recovers the partitions that it left without a leader.
    pub(crate) async fn become_ready(self: Arc<Self>) {
        let work = async {
            let mut run = self.check_eligibility().await;
            self.context.metadata.quorum().set_ready(true);
            while !run.recovering.is_empty() {
                tokio::time::sleep(RETRY).await;
                self.elect_most_complete(&mut run.recovering).await;
                self.persist(&run).await;
            }
        };
        tokio::select! {
            () = work => {}
            () = self.context.node.closing() => {}
        }
    }

    async fn check_eligibility(&self) -> LastRun {
        let broker_epoch = self.wait_for_registration().await;
        let mut run = LastRun { broker_epoch, created: self.created.clone(), ..self.previous.clone() };
        let (id, image) = (self.context.node.id, self.context.metadata.image());
        let mut is_indispensable = false;
        for partition in self.context.topics.all().iter().flat_map(|topic| topic.partitions()) {
            match state_of(&image, partition.key()).filter(|state| state.is_electable(id)) {
                Some(state) => is_indispensable |= state.isr.len() + state.eligible_leaders.len() == 1,
                // The metadata may have changed before this process was registered.
                None => partition.role.lock().unconfirmed_end = None,
            }
        }
        let keys = electable_with_others(&image, id);
        if !keys.is_empty()
            && let Some(gap) = self.find_gap(&keys).await
        {
            // The next process would not find the same evidence.
            run.is_incomplete = true;
            run.recovering.extend(&keys);
            self.persist(&run).await;
            self.give_up_eligibility(&keys, gap.reason()).await;
        }
        self.is_checked.store(true, Ordering::Release);
        run.is_incomplete = self.context.settings.fixed.flush == Flush::Os;
        let (file, mut markers) = (self.file.clone(), Vec::new());
        if !is_indispensable {
            // Other replicas have every record that was in a lost journal.
            markers = std::mem::take(&mut *self.lost_journals.lock());
        }
        let (begun, host) = (run.clone(), self.context.node.host.clone());
        let begin = move || {
            markers.iter().for_each(|marker| drop(host.remove(marker, false)));
            file.begin(begun)
        };
        chronik_tasks::spawn_blocking(begin).await.unwrap_or(run)
    }

    /// Returns the markers of the lost journal files that may have held the only copy of records.
    pub(crate) fn lost_journals(&self) -> Vec<PathBuf> {
        self.lost_journals.lock().clone()
    }

    /// Returns the broker epoch once the replicas reflect the latest metadata.
    async fn wait_for_registration(&self) -> i64 {
        let quorum = self.context.metadata.quorum();
        loop {
            quorum.wait_for(|_| quorum.broker_epoch().is_some()).await;
            if quorum.catch_up().await.is_ok()
                && let Some(epoch) = quorum.broker_epoch()
            {
                return epoch;
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    /// Adds the evidence of the metadata and, if that shows no gap, of the other replicas.
    async fn find_gap(&self, keys: &[PartitionKey]) -> Option<DiskGap> {
        let node = &self.context.node;
        let has_missed_run = self.context.metadata.previous_broker_epoch() > self.previous.broker_epoch;
        if let Some(gap) = node.judge_disk(|evidence| evidence.has_missed_run = has_missed_run).gap {
            return Some(gap);
        }
        let lacks_records = self.lacks_committed_records(keys).await;
        node.judge_disk(|evidence| evidence.lacks_committed_records = lacks_records).gap
    }

    /// This is the only sign of a volume snapshot of a running node, which otherwise looks like a crash.
    async fn lacks_committed_records(&self, keys: &[PartitionKey]) -> bool {
        let id = self.context.node.id;
        let positions = self.positions(replicas_of(&self.context.metadata.image(), keys)).await;
        let mut lacking = Vec::new();
        for ((key, _), other) in &positions {
            if positions.get(&(*key, id)).is_some_and(|own| !own.is_offline && own.lacks_records_of(other)) {
                lacking.push(*key);
            }
        }
        if lacking.is_empty() {
            return false;
        }
        // The others may have ended this node's eligibility, and continued without it.
        self.wait_for_registration().await;
        let image = self.context.metadata.image();
        let is_relied_on = |key| state_of(&image, key).is_some_and(|state| state.is_electable(id));
        lacking.into_iter().any(is_relied_on)
    }

    async fn give_up_eligibility(&self, keys: &[PartitionKey], reason: &str) {
        let fault = ReplicaFault::Lost;
        let needed =
            Command::YieldPartitions { id: self.context.node.id, epoch: 0, fault, partitions: Vec::new() };
        while !yield_partitions(&self.context, keys, fault, reason).await {
            if self.context.metadata.image().level() < needed.level() {
                return tracing::warn!(
                    reason,
                    "this node may lack records, but stays electable because the upgrade is not finalized; see `chronik cluster upgrade status`"
                );
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    /// Elects leaders where no replica is electable, and removes the partitions that have one from `recovering`.
    async fn elect_most_complete(&self, recovering: &mut BTreeSet<PartitionKey>) {
        let image = self.context.metadata.image();
        recovering.retain(|key| state_of(&image, *key).is_some_and(|state| state.leader == -1));
        let is_due = |state: &Partition| {
            state.isr.is_empty()
                && state.eligible_leaders.is_empty()
                && state.replicas.iter().all(|id| image.broker(*id).is_some_and(|broker| broker.may_lead()))
        };
        let due: Vec<_> =
            recovering.iter().copied().filter(|key| state_of(&image, *key).is_some_and(is_due)).collect();
        let positions = self.positions(replicas_of(&image, &due)).await;
        let election = |key: PartitionKey| {
            let state = state_of(&image, key)?;
            let leader = most_complete(&state.replicas, |node| positions.get(&(key, node)).copied())?;
            Some(Command::ChangePartition(PartitionChange::sole_leader(
                key.topic_id,
                key.partition,
                state,
                leader,
            )))
        };
        let elections = due.into_iter().filter_map(election).collect();
        let partitions = commit_elections(&self.context, elections).await;
        if partitions > 0 {
            tracing::warn!(
                partitions,
                "elected the replicas with the most complete logs, because none was known to have all records"
            );
        }
    }

    /// Returns `None` if this node has no log of the partition.
    fn position(&self, key: PartitionKey) -> Option<LogPosition> {
        let partition = self.context.hosted(key)?;
        let is_discarded = self.context.metadata.quorum().is_repairing() || self.lost.is_suspect(key);
        Some(LogPosition {
            last_epoch: partition.log.latest_epoch().unwrap_or(-1),
            log_end: partition.log.log_end_offset(),
            committed: if is_discarded { 0 } else { self.lost.committed(&partition.log) },
            is_offline: partition.log.offline().is_some(),
        })
    }

    /// Responds to another node's [`GET_LOG_POSITIONS`].
    pub(crate) fn report_positions(&self, payload: Bytes) -> Result<Bytes, String> {
        let keys = wire::decode_keys(payload).map_err(|error| error.to_string())?;
        Ok(wire::encode_positions(keys.into_iter().filter_map(|key| Some((key, self.position(key)?)))))
    }

    /// Returns the positions of those `wanted` replicas that respond.
    pub(crate) async fn positions(&self, wanted: Vec<(PartitionKey, NodeId)>) -> LogPositions {
        let mut by_node: BTreeMap<NodeId, Vec<PartitionKey>> = BTreeMap::new();
        for (key, node) in wanted {
            by_node.entry(node).or_default().push(key);
        }
        let own = by_node.remove(&self.context.node.id).unwrap_or_default();
        let mut calls = JoinSet::new();
        for (node, keys) in by_node {
            let peers = self.context.peers.clone();
            calls.spawn(async move {
                let mut found = LogPositions::new();
                for some in keys.chunks(wire::SUBSCRIPTIONS_MAX.get()) {
                    let response =
                        peers.call(node, GET_LOG_POSITIONS, wire::encode_keys(some), CALL_TIMEOUT).await;
                    let Ok(Ok(positions)) = response.map(wire::decode_positions) else { break };
                    found.extend(positions.into_iter().map(|(key, position)| ((key, node), position)));
                }
                found
            });
        }
        let mut all = LogPositions::new();
        while let Some(found) = calls.join_next().await {
            all.extend(found.unwrap_or_default());
        }
        // Read last, because a follower's log grows meanwhile.
        all.extend(
            own.into_iter().filter_map(|key| Some(((key, self.context.node.id), self.position(key)?))),
        );
        all
    }
}

fn replicas_of(image: &Image, keys: &[PartitionKey]) -> Vec<(PartitionKey, NodeId)> {
    let states = keys.iter().filter_map(|key| Some((*key, state_of(image, *key)?)));
    states.flat_map(|(key, state)| state.replicas.iter().map(move |node| (key, *node))).collect()
}

/// Returns the partitions that could elect `node`. An only replica leads with whatever it has.
fn electable_with_others(image: &Image, node: NodeId) -> Vec<PartitionKey> {
    let mut keys = Vec::new();
    for topic in image.topics() {
        let electable =
            topic.partitions.iter().filter(|(_, state)| state.replicas.len() > 1 && state.is_electable(node));
        keys.extend(electable.map(|(partition, _)| PartitionKey { topic_id: topic.id, partition }));
    }
    keys
}

/// The positions that are known, by partition and replica.
pub(crate) type LogPositions = BTreeMap<(PartitionKey, NodeId), LogPosition>;
