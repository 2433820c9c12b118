//! The storage state, and the log's events: written, fsynced, failed. Each event goes to its partition. Tasks are woken
//! after all events of a call are handled.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock, Weak};
use std::task::Waker;

use chronik_base::{LogLimiter, NodeId};
use chronik_log::{LogListener, LogProgress, PartitionKey, PartitionLog, StorageState};
use chronik_replica::StreamId;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::Replicas;
use super::appends::Flushed;
use super::partition::Partition;
use super::produce_wait::Wakers;
use super::wire::PartitionAck;

/// The listener for log events.
#[derive(Default)]
pub(crate) struct Storage {
    /// Client connections that stopped reading because of backpressure wait here.
    pub(super) pressure_relieved: Notify,
    /// The wakers of connections to leaders that are under backpressure.
    pressed: Mutex<Vec<Waker>>,
    /// The replicas to notify, once they exist.
    replicas: OnceLock<Weak<Replicas>>,
    state: Mutex<Option<StorageState>>,
    failed_appends: LogLimiter,
}

impl Storage {
    /// Routes subsequent log events to `replicas`.
    pub(super) fn set_replicas(&self, replicas: &Arc<Replicas>) {
        let _ = self.replicas.set(Arc::downgrade(replicas));
    }

    fn replicas(&self) -> Option<Arc<Replicas>> {
        self.replicas.get().and_then(Weak::upgrade)
    }

    /// Returns whether the log accepts writes, according to its last report.
    pub(crate) fn takes_writes(&self) -> bool {
        matches!(self.state(), None | Some(StorageState::Writable))
    }

    /// Returns whether the log has reported a full disk.
    pub(super) fn is_full(&self) -> bool {
        self.state() == Some(StorageState::Full)
    }

    /// Wakes a task once backpressure is relieved.
    pub(super) fn wake_when_relieved(&self, waker: &Waker) {
        let mut pressed = self.pressed.lock();
        if !pressed.iter().any(|known| known.will_wake(waker)) {
            pressed.push(waker.clone());
        }
    }

    /// Returns the last state that the log reported. `None` means writable, because it reports only changes.
    pub(crate) fn state(&self) -> Option<StorageState> {
        self.state.lock().clone()
    }
}

fn partition_of(log: &Arc<PartitionLog>) -> Option<Arc<Partition>> {
    log.owner()?.downcast::<Partition>().ok()
}

impl LogListener for Storage {
    fn on_written(&self, progress: &[LogProgress]) {
        let mut wakers = Wakers::default();
        for (log, end) in progress {
            if let Some(partition) = partition_of(log) {
                partition.on_written(*end, &mut wakers);
            }
        }
        wakers.wake_all();
    }

    fn on_flushed(&self, progress: &[LogProgress]) {
        let mut wakers = Wakers::default();
        let replicas = self.replicas();
        let mut acknowledged = false;
        for (log, end) in progress {
            let Some(partition) = partition_of(log) else { continue };
            match (partition.on_flushed(*end, &mut wakers), &replicas) {
                (Flushed::Advanced, Some(replicas)) => {
                    replicas.marks.moved(&partition);
                }
                (Flushed::Follower { leader, ack }, Some(replicas)) => {
                    let ack = PartitionAck { key: partition.key(), ack };
                    replicas.following.acknowledge(leader, ack);
                    acknowledged = true;
                }
                _ => {}
            }
        }
        if let Some(replicas) = replicas.filter(|_| acknowledged) {
            replicas.following.send_acks(&replicas.peers);
        }
        wakers.wake_all();
    }

    fn on_failed(&self, from: &[LogProgress], error: &str) {
        let mut wakers = Wakers::default();
        let replicas = self.replicas();
        if let Some(suppressed) = self.failed_appends.allow(replicas.as_ref().map_or(0, |r| r.node.now_ms()))
        {
            tracing::error!(
                suppressed,
                partitions = from.len(),
                error,
                "log write failed; the appends were not acknowledged"
            );
        }
        let mut over: HashMap<NodeId, Vec<(PartitionKey, StreamId)>> = HashMap::new();
        for (log, offset) in from {
            let Some(partition) = partition_of(log) else { continue };
            if let Some((leader, stream)) = partition.on_failed(*offset, &mut wakers) {
                over.entry(leader).or_default().push((partition.key(), stream));
            }
        }
        if let Some(replicas) = replicas {
            over.iter().for_each(|(leader, streams)| {
                replicas.following.unable(&replicas, *leader, streams);
            });
            let again = over.into_values().flatten().map(|(key, _)| key).collect();
            replicas.want_later(again);
        }
        wakers.wake_all();
    }

    fn copied_from(&self, log: &Arc<PartitionLog>) -> i64 {
        let Some(replicas) = self.replicas() else { return i64::MIN };
        partition_of(log).map_or(i64::MIN, |partition| partition.copied_from(replicas.node.now_ms()))
    }

    fn on_pressure_relieved(&self) {
        self.pressure_relieved.notify_waiters();
        let pressed = std::mem::take(&mut *self.pressed.lock());
        pressed.into_iter().for_each(Waker::wake);
    }

    fn on_damage(&self, partition: PartitionKey) {
        if let Some(replicas) = self.replicas() {
            replicas.yield_damaged(partition);
            replicas.repairs.want(partition);
        }
    }

    /// Handles a storage state change, which the log has already logged.
    fn on_state(&self, state: &StorageState) {
        *self.state.lock() = Some(state.clone());
        let Some(replicas) = self.replicas() else { return };
        match state {
            // This process can no longer write, so other nodes must lead.
            StorageState::Poisoned(_) => replicas.hand_over(),
            StorageState::Full => replicas.yield_while_full(),
            StorageState::Writable => {}
        }
    }
}
