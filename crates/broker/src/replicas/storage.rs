//! The storage state, and the log's events: written, fsynced, failed. Each event goes to its partition. Tasks are woken
//! after all events of a call are handled.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::task::Waker;

use chronik_base::sync::Mutex;
use chronik_base::{LogLimiter, NodeId};
use chronik_log::{LogDir, LogListener, LogProgress, PartitionKey, PartitionLog, StorageState};
use chronik_replica::StreamId;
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
    /// Whether any log directory has rejected writes since startup.
    has_trouble: AtomicBool,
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

    /// Returns whether any log directory may be rejecting writes. Cheaper than looking at a directory.
    pub(super) fn has_trouble(&self) -> bool {
        self.has_trouble.load(Ordering::Acquire)
    }

    /// Passes an fsync on to the partitions. The caller wakes the tasks.
    pub(super) fn deliver_flushed(&self, progress: &[LogProgress], wakers: &mut Wakers) {
        let replicas = self.replicas();
        let mut acknowledged = false;
        for (log, end) in progress {
            let Some(partition) = partition_of(log) else { continue };
            match (partition.on_flushed(*end, wakers), &replicas) {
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
    }

    /// Wakes a task once backpressure is relieved.
    pub(super) fn wake_when_relieved(&self, waker: &Waker) {
        let mut pressed = self.pressed.lock();
        if !pressed.iter().any(|known| known.will_wake(waker)) {
            pressed.push(waker.clone());
        }
    }
}

impl Replicas {
    /// Returns the state of the node's storage as a whole: that of its healthiest log directory.
    pub(crate) fn storage_state(&self) -> StorageState {
        let rank = |state: &StorageState| match state {
            StorageState::Writable => 0,
            StorageState::Full => 1,
            StorageState::Stalled => 2,
            StorageState::Poisoned(_) => 3,
        };
        self.log.all().iter().map(LogDir::state).min_by_key(rank).unwrap_or(StorageState::Writable)
    }

    /// Returns whether a partition's log accepts appends.
    pub(super) fn can_write(&self, partition: &Partition) -> bool {
        !self.storage.has_trouble()
            || self.log.dir_of(&partition.log).is_some_and(|(_, dir)| dir.is_writable())
            || (partition.log.is_using_reserve() && self.is_full(partition))
    }

    /// Returns whether a partition's disk is full.
    pub(super) fn is_full(&self, partition: &Partition) -> bool {
        self.log.dir_of(&partition.log).is_some_and(|(_, dir)| dir.state() == StorageState::Full)
    }

    /// Returns the used and the total bytes of the file systems of the log directories that have not failed.
    pub fn disk_usage(&self) -> (u64, u64) {
        let dirs = self.log.all();
        let usable =
            dirs.iter().filter(|dir| dirs.len() == 1 || !matches!(dir.state(), StorageState::Poisoned(_)));
        let disks: HashMap<_, _> =
            usable.filter_map(LogDir::space).map(|(id, total, free)| (id, (total, free))).collect();
        disks.values().fold((0, 0), |(used, all): (u64, u64), (total, free)| {
            (used.saturating_add(total.saturating_sub(*free)), all.saturating_add(*total))
        })
    }
}

/// Returns the partition that uses a log. The source of a completed move has none.
pub(super) fn partition_of(log: &Arc<PartitionLog>) -> Option<Arc<Partition>> {
    log.owner()?.downcast::<Partition>().ok().filter(|partition| Arc::ptr_eq(&partition.log, log))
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
        self.deliver_flushed(progress, &mut wakers);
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
        partition_of(log).map_or(i64::MIN, |partition| {
            partition.copied_from(replicas.node.now_ms()).min(partition.moved_to.load(Ordering::Acquire))
        })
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
        if *state != StorageState::Writable {
            self.has_trouble.store(true, Ordering::Release);
            if let Some(replicas) = self.replicas() {
                replicas.yield_while_unwritable();
            }
        }
    }
}
