//! Repairs the corrupt ranges of a log, by copying the same batches from another replica. The replica keeps its
//! role and stays in the ISR, and nothing is discarded: it may have the only intact copy of other records.
//!
//! If the other replicas have compacted the range differently, mixing their batches with this log's could bring deleted
//! keys back. The whole log is then copied, but only after another replica has verified its own, and after
//! this one has stopped being electable.

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::sync::Mutex;
use chronik_base::{CallError, NodeId, Transport};
use chronik_context::node_calls::READ_FOR_REPAIR;
use chronik_log::{DamagedRange, LogError, PartitionKey, Patch};
use chronik_meta::{Command, PartitionChange};
use chronik_tasks::spawn_blocking;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::context::{ReplicaContext, state_of};
use crate::elections::commit_elections;
use crate::partition::state::Partition;
use crate::subscriptions::Subscriptions;
use crate::wire;

/// The response to a request for no offsets, if the whole log is verified. Older versions respond with nothing.
const INTACT: &[u8] = &[1];
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The backoff before retrying failed repairs is ten times the duration of the attempts, within these bounds.
const RETRY_MIN: Duration = Duration::from_secs(2);
const RETRY_MAX: Duration = Duration::from_secs(600);
/// How often a replica tries to leave the ISR in one repair. The leader's own changes can make an attempt stale.
const LEAVE_ATTEMPTS: usize = 3;

/// The reason why a replica could not repair a range.
enum RepairFailure {
    /// The replica is skipped for the partition's other ranges in this attempt.
    Unreachable(CallError),
    /// The replica has other batches.
    Mismatch,
    Other(String),
}

/// The partitions with corrupt ranges. One task repairs them, a range at a time.
pub(crate) struct Repairs {
    context: Arc<ReplicaContext>,
    subscriptions: Arc<Subscriptions>,
    /// Whether the last attempt left corruption, by partition.
    has_failed: Mutex<HashMap<PartitionKey, bool>>,
    wake: Arc<Notify>,
}

impl Repairs {
    pub(crate) fn new(context: &Arc<ReplicaContext>, subscriptions: &Arc<Subscriptions>) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            subscriptions: subscriptions.clone(),
            has_failed: Mutex::default(),
            wake: Arc::default(),
        })
    }

    /// Queues a partition in which the scrubber found corruption.
    pub(crate) fn enqueue(&self, key: PartitionKey) {
        self.has_failed.lock().entry(key).or_default();
        self.wake.notify_one();
    }

    /// Returns whether the last attempt left corruption in this partition.
    pub(crate) fn has_failed(&self, key: PartitionKey) -> bool {
        self.has_failed.lock().get(&key) == Some(&true)
    }

    /// Runs as long as the replicas exist.
    pub(crate) async fn run(weak: Weak<Self>) {
        while let Some(this) = weak.upgrade() {
            let began = Instant::now();
            let keys: Vec<PartitionKey> = this.has_failed.lock().keys().copied().collect();
            for key in keys {
                let partition = this.context.hosted(key);
                if let Some(partition) =
                    partition.as_ref().filter(|found| found.log.check_responsive().is_ok())
                {
                    this.repair(partition).await;
                }
                // Check under the lock, so that a concurrent finding is not lost.
                let mut has_failed = this.has_failed.lock();
                if this.context.hosted(key).is_some_and(|partition| !repairable(&partition).is_empty()) {
                    has_failed.insert(key, partition.is_some());
                } else {
                    has_failed.remove(&key);
                }
            }
            let wake = this.wake.clone();
            drop(this);
            let pause = began.elapsed().saturating_mul(10).clamp(RETRY_MIN, RETRY_MAX);
            let _ = tokio::time::timeout(pause, wake.notified()).await;
        }
    }

    /// Tries each other replica for each corrupt range.
    async fn repair(&self, partition: &Arc<Partition>) {
        let key = partition.key();
        let mut others: Vec<NodeId> = {
            let image = self.context.metadata.image();
            let state =
                image.topic_by_id(&key.topic_id).and_then(|topic| topic.partitions.get(key.partition));
            state
                .iter()
                .flat_map(|state| &state.replicas)
                .copied()
                .filter(|id| *id != self.context.node.id)
                .collect()
        };
        let mut is_logged = self.has_failed(key);
        let (replicas, mut different) = (others.len(), Vec::new());
        for range in repairable(partition) {
            let mut mismatches = Vec::new();
            let (topic, first_offset, last_offset) =
                (&partition.topic, range.first_offset, range.next_offset - 1);
            let mut causes = Vec::new();
            for from in others.clone() {
                match self.repair_from(from, partition, range.clone()).await {
                    Ok(()) => {
                        tracing::info!(%topic, partition = partition.index, first_offset, last_offset, from, "repaired corrupt records from another replica");
                        causes.clear();
                        mismatches.clear();
                        break;
                    }
                    Err(RepairFailure::Unreachable(error)) => {
                        others.retain(|id| *id != from);
                        causes.push(format!("node {from}: {error}"));
                    }
                    Err(RepairFailure::Mismatch) => {
                        mismatches.push(from);
                        causes.push(format!("node {from}: {}", LogError::RepairMismatch));
                    }
                    Err(RepairFailure::Other(cause)) => causes.push(format!("node {from}: {cause}")),
                }
            }
            if !causes.is_empty() && !std::mem::replace(&mut is_logged, true) {
                tracing::warn!(%topic, partition = partition.index, first_offset, last_offset, cause = causes.join("; "), "failed to repair corrupt records; will retry");
            }
            if different.is_empty() {
                different = mismatches;
            }
        }
        // Consumers retry while there is hope. The first attempt may have met a replica that was starting.
        let is_first = replicas > 0 && !self.has_failed(key);
        partition.log.set_repairable(is_first || others.len() < replicas || !different.is_empty());
        for from in different.into_iter().filter(|from| self.context.is_eligible(partition, *from)) {
            let confirmed = self
                .context
                .peers
                .call(from, READ_FOR_REPAIR, wire::encode_repair_read(key, 0..0), CALL_TIMEOUT)
                .await;
            if confirmed.is_ok_and(|response| response == INTACT) && self.give_up(partition, from).await {
                return;
            }
        }
    }

    /// Takes the log offline, so that it is copied again, provided that `intact` is electable. Returns whether it did.
    ///
    /// That cannot be undone, so the replica first stops being electable. Otherwise a failure of the others could
    /// leave the partition with only an offline log to elect.
    async fn give_up(&self, partition: &Arc<Partition>, intact: NodeId) -> bool {
        partition.is_leaving_isr.store(true, Ordering::Release);
        self.subscriptions.stop_following(std::slice::from_ref(partition));
        let has_left = self.leave_isr(partition.key(), intact).await;
        if has_left {
            partition
                .log
                .take_offline("its corrupt records cannot be repaired in place, so the log is copied again");
        }
        partition.is_leaving_isr.store(false, Ordering::Release);
        has_left
    }

    /// Returns whether this replica stopped being electable while `intact` was electable. The change is committed even
    /// if the replica is not in the ISR, because that voids a leader's pending change that adds it.
    async fn leave_isr(&self, key: PartitionKey, intact: NodeId) -> bool {
        let id = self.context.node.id;
        for _ in 0..LEAVE_ATTEMPTS {
            if !self.context.metadata.is_up_to_date(|| self.context.node.now_ms()).await {
                return false;
            }
            let change = match state_of(&self.context.metadata.image(), key) {
                Some(state) if state.is_electable(intact) && state.leader == id => {
                    PartitionChange::hand_over(key.topic_id, key.partition, state, intact)
                }
                Some(state) if state.is_electable(intact) => {
                    PartitionChange::end_eligibility(key.topic_id, key.partition, state, id)
                }
                _ => return false,
            };
            if commit_elections(&self.context, vec![Command::ChangePartition(change)]).await > 0 {
                return true;
            }
        }
        false
    }

    async fn repair_from(
        &self,
        from: NodeId,
        partition: &Arc<Partition>,
        range: DamagedRange,
    ) -> Result<(), RepairFailure> {
        let mut patch = Patch::new(range);
        while let Some(offsets) = patch.wanted() {
            let request = wire::encode_repair_read(partition.key(), offsets);
            let bytes = match self.context.peers.call(from, READ_FOR_REPAIR, request, CALL_TIMEOUT).await {
                Ok(bytes) => bytes,
                Err(error @ CallError::Refused { .. }) => {
                    return Err(RepairFailure::Other(error.to_string()));
                }
                Err(error) => return Err(RepairFailure::Unreachable(error)),
            };
            let partition = partition.clone();
            let applied =
                spawn_blocking(move || partition.log.apply_patch(&mut patch, &bytes).map(|()| patch));
            let applied = applied.await.map_err(|error| RepairFailure::Other(error.to_string()))?;
            patch = applied.map_err(|error| match error {
                LogError::RepairMismatch => RepairFailure::Mismatch,
                error => RepairFailure::Other(error.to_string()),
            })?;
        }
        Ok(())
    }

    /// Responds to another node's [`READ_FOR_REPAIR`].
    pub(crate) async fn read_for_repair(self: Arc<Self>, payload: Bytes) -> Result<Bytes, String> {
        let (key, offsets) = wire::decode_repair_read(payload).map_err(|error| error.to_string())?;
        let partition = self.context.hosted(key).ok_or("the node has no replica of the partition")?;
        if offsets.is_empty() {
            return Ok(Bytes::from_static(if partition.log.confirm_intact() { INTACT } else { &[] }));
        }
        let read = spawn_blocking(move || partition.log.read_for_repair(offsets));
        read.await.map_err(|error| error.to_string())?.map(Bytes::from).map_err(|error| error.to_string())
    }

    /// Returns the repair status of a partition's log, or `None` if it is not corrupt.
    pub(crate) fn repair_of(&self, partition: &Partition) -> Option<RepairState> {
        if !partition.log.is_damaged() {
            return None;
        }
        let (key, id, image) = (partition.key(), self.context.node.id, self.context.metadata.image());
        let topic = image.topic_by_id(&key.topic_id)?;
        let state = topic.partitions.get(key.partition)?;

        let is_possible = match partition.log.offline() {
            Some(_) => state.replicas.iter().any(|other| *other != id && state.is_electable(*other)),
            None => state.replicas.len() > 1 && !self.has_failed(key),
        };
        Some(RepairState {
            replicas: state.replicas.len(),
            is_possible,
            has_successor: state.leader == id && state.isr.len() > 1,
            is_electable: state.is_electable(id),
        })
    }
}

/// Returns the corrupt ranges of a log that is not offline.
fn repairable(partition: &Partition) -> Vec<DamagedRange> {
    if partition.log.offline().is_some() { Vec::new() } else { partition.log.damaged_ranges() }
}

/// The repair status of a corrupt log.
#[derive(Clone, Copy)]
pub struct RepairState {
    /// The partition's replication factor.
    pub replicas: usize,
    /// False while no other replica can supply the corrupt ranges, or the partition depends on the offline replica.
    pub is_possible: bool,
    /// This node leads, and another replica is in the ISR.
    pub(crate) has_successor: bool,
    /// This replica is in the ISR or an eligible leader. That must end before an offline log is replaced.
    pub(crate) is_electable: bool,
}
