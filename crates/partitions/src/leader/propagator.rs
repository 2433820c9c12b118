//! Propagates high watermark and log start offset changes that come without records, batched after a short delay.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::sync::Mutex;
use tokio::sync::Notify;

use crate::context::ReplicaContext;
use crate::partition::state::Partition;

/// The maximum delay before an idle follower receives a new high watermark.
const INTERVAL: Duration = Duration::from_millis(50);

/// Partitions whose followers need an offset update.
pub(crate) struct OffsetPropagator {
    context: Arc<ReplicaContext>,
    partitions: Mutex<Vec<Weak<Partition>>>,
    added: Notify,
}

impl OffsetPropagator {
    pub(crate) fn new(context: &Arc<ReplicaContext>) -> Arc<Self> {
        Arc::new(Self { context: context.clone(), partitions: Mutex::default(), added: Notify::default() })
    }

    /// Sends offset updates to followers. Runs as long as the replicas exist.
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
            let moved = std::mem::take(&mut *this.partitions.lock());
            for partition in moved.iter().filter_map(Weak::upgrade) {
                partition.is_offset_update_queued.store(false, Ordering::Release);
                let key = partition.key();
                for of in partition.feeds().iter().filter(|of| of.feed.has_unsent_offsets(key)) {
                    of.feed.mark_pending(key, of.is_awaited);
                }
            }
        }
    }

    /// Records that a partition's high watermark or log start offset moved. Followers receive it with the next records,
    /// or shortly afterwards.
    pub(crate) fn moved(&self, partition: &Arc<Partition>) {
        let listed = &partition.is_offset_update_queued;
        if partition.feeds().is_empty()
            || listed.load(Ordering::Relaxed)
            || listed.swap(true, Ordering::AcqRel)
        {
            return;
        }
        let mut partitions = self.partitions.lock();
        partitions.push(Arc::downgrade(partition));
        if partitions.len() == 1 {
            self.added.notify_one();
        }
    }
}
