//! The log's events: written, fsynced, failed. Each event goes to its partition. Tasks are woken after all events of a
//! call are handled.

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, Weak};

use chronik_base::{LogLimiter, NodeId};
use chronik_log::{LogListener, LogProgress, PartitionKey, PartitionLog, StorageState};
use chronik_replica::StreamId;

use super::yielding::Yielding;
use crate::context::ReplicaContext;
use crate::delayed::wakers::Wakers;
use crate::leader::propagator::OffsetPropagator;
use crate::partition::appends::Flushed;
use crate::partition::state::partition_of;
use crate::storage::StorageSignals;
use crate::subscriptions::Subscriptions;
use crate::wire::PartitionAck;

/// The listener for log events.
#[derive(Default)]
pub(crate) struct LogEvents {
    pub(crate) signals: Arc<StorageSignals>,
    /// Set once the components exist. They own the log, which owns this listener.
    targets: OnceLock<Weak<EventTargets>>,
    failed_appends: LogLimiter,
}

/// The components that act on log events.
pub(crate) struct EventTargets {
    pub(crate) context: Arc<ReplicaContext>,
    pub(crate) propagator: Arc<OffsetPropagator>,
    pub(crate) subscriptions: Arc<Subscriptions>,
    pub(crate) yielding: Arc<Yielding>,
}

impl LogEvents {
    /// Routes subsequent log events to `targets`, for as long as the caller keeps them.
    pub(crate) fn set_targets(&self, targets: &Arc<EventTargets>) {
        let _ = self.targets.set(Arc::downgrade(targets));
    }

    fn targets(&self) -> Option<Arc<EventTargets>> {
        self.targets.get().and_then(Weak::upgrade)
    }

    /// Passes an fsync on to the partitions. The caller wakes the tasks.
    pub(crate) fn deliver_flushed(&self, progress: &[LogProgress], wakers: &mut Wakers) {
        let targets = self.targets();
        let mut acknowledged = false;
        for (log, end) in progress {
            let Some(partition) = partition_of(log) else { continue };
            match (partition.on_flushed(*end, wakers), &targets) {
                (Flushed::Advanced, Some(targets)) => {
                    targets.propagator.moved(&partition);
                }
                (Flushed::Follower { leader, ack }, Some(targets)) => {
                    let ack = PartitionAck { key: partition.key(), ack };
                    targets.subscriptions.acks.acknowledge(leader, ack);
                    acknowledged = true;
                }
                _ => {}
            }
        }
        if let Some(targets) = targets.filter(|_| acknowledged) {
            targets.subscriptions.acks.send_acks(&targets.context.peers);
        }
    }
}

impl LogListener for LogEvents {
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
        let targets = self.targets();
        if let Some(suppressed) =
            self.failed_appends.allow(targets.as_ref().map_or(0, |r| r.context.node.now_ms()))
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
        if let Some(targets) = targets {
            over.iter().for_each(|(leader, streams)| {
                targets.subscriptions.send_unable(*leader, streams);
            });
            let again = over.into_values().flatten().map(|(key, _)| key).collect();
            targets.subscriptions.retry_later(again);
        }
        wakers.wake_all();
    }

    fn copied_from(&self, log: &Arc<PartitionLog>) -> i64 {
        let Some(targets) = self.targets() else { return i64::MIN };
        partition_of(log).map_or(i64::MIN, |partition| {
            partition
                .copied_from(targets.context.node.now_ms())
                .min(partition.moved_to.load(Ordering::Acquire))
        })
    }

    fn on_pressure_relieved(&self) {
        self.signals.on_pressure_relieved();
    }

    fn on_damage(&self, partition: PartitionKey) {
        if let Some(targets) = self.targets() {
            targets.yielding.on_damage(partition);
        }
    }

    /// Handles a storage state change, which the log has already logged.
    fn on_state(&self, state: &StorageState) {
        if *state != StorageState::Writable {
            self.signals.on_unwritable();
            if let Some(targets) = self.targets() {
                targets.yielding.yield_while_unwritable();
            }
        }
    }
}
