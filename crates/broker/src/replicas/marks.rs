//! High watermarks and log start offsets that move without records: followers hear of them soon after, many
//! at a time.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::sync::Notify;

use super::Replicas;
use super::partition::Partition;
use crate::util::sync::Hold;

/// How long a follower waits for a new high watermark while no records are sent.
const INTERVAL: Duration = Duration::from_millis(50);

/// Partitions whose followers have marks to hear of.
#[derive(Default)]
pub(super) struct Marks {
    partitions: Mutex<Vec<Weak<Partition>>>,
    added: Notify,
}

impl Marks {
    /// Tells followers of marks that moved; runs for as long as the replicas are there.
    pub(super) async fn run(replicas: Weak<Replicas>) {
        loop {
            let Some(strong) = replicas.upgrade() else { return };
            if strong.marks.partitions.hold().is_empty() {
                let added = strong.marks.added.notified();
                tokio::select! {
                    () = added => {}
                    () = strong.node.closing() => return,
                }
            }
            drop(strong);
            tokio::time::sleep(INTERVAL).await;
            let Some(strong) = replicas.upgrade() else { return };
            let moved = std::mem::take(&mut *strong.marks.partitions.hold());
            for partition in moved.iter().filter_map(Weak::upgrade) {
                partition.on_marks_list.store(false, Ordering::Release);
                let key = partition.key();
                for of in partition.feeds().iter().filter(|of| of.feed.owes_marks(key)) {
                    of.feed.poke(key, of.is_awaited);
                }
            }
        }
    }

    /// The high watermark or the log start offset of a partition moved: its followers hear of it, with
    /// records or soon.
    pub(super) fn moved(&self, partition: &Arc<Partition>) {
        let listed = &partition.on_marks_list;
        if partition.feeds().is_empty()
            || listed.load(Ordering::Relaxed)
            || listed.swap(true, Ordering::AcqRel)
        {
            return;
        }
        let mut partitions = self.partitions.hold();
        partitions.push(Arc::downgrade(partition));
        if partitions.len() == 1 {
            self.added.notify_one();
        }
    }
}
