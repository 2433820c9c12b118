//! Detects produce timeouts and lagging followers. Only partitions with a waiting request or an unhealthy follower are
//! checked.

use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::LogLimiter;
use chronik_base::sync::Mutex;
use chronik_replica::{WaitCause, WaitingOn};
use tokio::sync::Notify;

use super::isr::IsrChanges;
use super::propagator::OffsetPropagator;
use crate::context::ReplicaContext;
use crate::delayed::wakers::Wakers;
use crate::partition::state::Partition;

/// The sweep interval, which bounds how late a timeout is reported.
const INTERVAL: Duration = Duration::from_millis(200);

/// Partitions that may have a waiting request or a lagging follower.
pub(crate) struct TimeoutSweeper {
    context: Arc<ReplicaContext>,
    isr: Arc<IsrChanges>,
    propagator: Arc<OffsetPropagator>,
    partitions: Mutex<Vec<Weak<Partition>>>,
    added: Notify,
    log_line: LogLimiter,
}

impl TimeoutSweeper {
    pub(crate) fn new(
        context: &Arc<ReplicaContext>,
        isr: &Arc<IsrChanges>,
        propagator: &Arc<OffsetPropagator>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            isr: isr.clone(),
            propagator: propagator.clone(),
            partitions: Mutex::default(),
            added: Notify::default(),
            log_line: LogLimiter::default(),
        })
    }

    /// Adds `partition` to the sweep. Costs one atomic read if it is already included.
    pub(crate) fn add(&self, partition: &Arc<Partition>) {
        if partition.mark_waiting() {
            self.partitions.lock().push(Arc::downgrade(partition));
            self.added.notify_one();
        }
    }

    /// Fails requests past their deadline and detects lagging followers. Runs as long as the replicas exist.
    pub(crate) async fn run(weak: Weak<Self>) {
        loop {
            let Some(this) = weak.upgrade() else { return };
            if this.partitions.lock().is_empty() {
                let added = this.added.notified();
                tokio::select! {
                    () = added => {}
                    () = this.context.node.closing() => return,
                }
            }
            drop(this);
            tokio::time::sleep(INTERVAL).await;
            let Some(this) = weak.upgrade() else { return };
            this.sweep();
        }
    }

    fn sweep(&self) {
        let now_ms = self.context.node.now_ms();
        let is_isolated = self.context.metadata.quorum().is_isolated(now_ms);
        let mut wakers = Wakers::default();
        let waiting = std::mem::take(&mut *self.partitions.lock());
        for partition in waiting.iter().filter_map(Weak::upgrade) {
            partition.unmark_waiting();
            let ticked = partition.tick(now_ms, is_isolated, &mut wakers, |offset, waited_ms, on| {
                self.context.counters.ack_timeout(on.map(|on| on.cause));
                self.log_timeout(&partition, offset, waited_ms, on);
            });
            if ticked.is_replicated {
                self.isr.consider(&partition);
                // The tick, or the subscription or ISR change that led to it, may have advanced the high watermark.
                self.propagator.moved(&partition);
            }
            if ticked.needs_write {
                self.context.storage.write();
            }
            if ticked.again {
                self.add(&partition);
            }
        }
        wakers.wake_all();
    }

    fn log_timeout(&self, partition: &Partition, offset: i64, waited_ms: u64, on: Option<WaitingOn>) {
        if let Some(suppressed) = self.log_line.allow(self.context.node.now_ms()) {
            let on = on.unwrap_or(WaitingOn {
                node: self.context.node.id,
                acked_end: partition.log.flushed_offset(),
                acked_ago_ms: None,
                cause: WaitCause::OwnFlush,
            });
            let address = match self.context.peers.address_of(on.node) {
                Some(address) if on.node != self.context.node.id => address,
                _ => self.context.node.address.to_string(),
            };
            let ago = on.acked_ago_ms.map(|ms| format!("{} ago, ", Seconds(ms))).unwrap_or_default();
            tracing::warn!(
                suppressed,
                "ISR quorum timeout for {}-{} offset {offset} after {}: waiting on broker {} at {address} (last ack {}, {ago}{})",
                partition.topic,
                partition.index,
                Seconds(waited_ms),
                on.node,
                on.acked_end,
                on.cause,
            );
        }
    }
}

struct Seconds(u64);

impl std::fmt::Display for Seconds {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.0.is_multiple_of(1000) { write!(f, "{}s", self.0 / 1000) } else { write!(f, "{}ms", self.0) }
    }
}
