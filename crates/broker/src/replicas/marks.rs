//! Propagates high watermark and log start offset changes that come without records, batched after a short delay.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::sync::Mutex;
use tokio::sync::Notify;

use super::Replicas;
use super::partition::Partition;

/// The maximum delay before an idle follower receives a new high watermark.
const INTERVAL: Duration = Duration::from_millis(50);

/// Partitions whose followers need an offset update.
#[derive(Default)]
pub(super) struct OffsetPropagator {
    partitions: Mutex<Vec<Weak<Partition>>>,
    added: Notify,
}

impl OffsetPropagator {
    /// Sends offset updates to followers. Runs as long as the replicas exist.
    pub(super) async fn run(replicas: Weak<Replicas>) {
        loop {
            let Some(strong) = replicas.upgrade() else { return };
            if strong.marks.partitions.lock().is_empty() {
                let added = strong.marks.added.notified();
                tokio::select! {
                    () = added => {}
                    () = strong.node.closing() => return,
                }
            }
            drop(strong);
            tokio::time::sleep(INTERVAL).await;
            let Some(strong) = replicas.upgrade() else { return };
            let moved = std::mem::take(&mut *strong.marks.partitions.lock());
            for partition in moved.iter().filter_map(Weak::upgrade) {
                partition.on_marks_list.store(false, Ordering::Release);
                let key = partition.key();
                for of in partition.feeds().iter().filter(|of| of.feed.owes_marks(key)) {
                    of.feed.poke(key, of.is_awaited);
                }
            }
        }
    }

    /// Records that a partition's high watermark or log start offset moved. Followers receive it with the next records,
    /// or shortly afterwards.
    pub(super) fn moved(&self, partition: &Arc<Partition>) {
        let listed = &partition.on_marks_list;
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
