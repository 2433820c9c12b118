//! The replicas of a node that has discarded metadata of another history.
//!
//! Their records may have leader epochs that the cluster has used for other records, so epochs can't show where two
//! logs diverge. A replica that the partition can spare is emptied and copied again. Any other may be the only copy:
//! it stays, as a suspect, until this node leads the partition or the partition can spare it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_base::NodeId;
use chronik_meta::Image;

use super::Replicas;
use super::lost::Loss;
use super::partition::Partition;
use super::produce_wait::Wakers;

/// The pause after a failure of the disk.
const RETRY: Duration = Duration::from_secs(1);

impl Replicas {
    /// Drops the replicas when the quorum asks for it. Until then this node is fenced, and follows no leader.
    pub(super) async fn drop_diverged(self: Arc<Self>) {
        tokio::select! {
            () = self.metadata.quorum().must_drop_replicas() => {}
            () = self.node.closing() => return,
        }
        while !self.node.is_closing() {
            let replicas = self.clone();
            let done = tokio::task::spawn_blocking(move || replicas.drop_spare_replicas()).await;
            match done.unwrap_or_else(|error| Err(error.to_string())) {
                Ok(()) => return self.metadata.quorum().replicas_dropped(),
                Err(_) if self.node.is_closing() => return,
                Err(error) => {
                    tracing::warn!(%error, "failed to drop the replicas of a discarded history; the node stays fenced and retries");
                }
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    fn drop_spare_replicas(&self) -> Result<(), String> {
        // Waits until the replicas reflect the image that is published.
        drop(self.metadata.hold_still());
        if self.awaits_registration.load(Ordering::Acquire) {
            return Err("the replicas are not open yet".to_owned());
        }
        let (mut dropped, mut kept) = (0_u64, 0_u64);
        for log in self.log.partitions().into_iter().filter(|log| log.log_end_offset() > 0) {
            if self.node.is_closing() {
                return Err("the node is stopping".to_owned());
            }
            // Logs that the cluster doesn't want here are removed as strays.
            let Some(partition) = self.hosted(log.key()) else { continue };
            let Some(leader) = self.copy_source(&self.metadata.image(), &partition) else {
                self.lost.suspect(log.key());
                kept += 1;
                continue;
            };
            let (offsets, committed) =
                (log.log_start_offset()..log.log_end_offset(), self.lost.committed(&log));
            log.reset_to(0).map_err(|error| format!("{}-{}: {error}", partition.topic, partition.index))?;
            // Publishes the high watermark of the empty log.
            partition.change(&mut Wakers::default(), |_, _| ());
            self.lost.on_emptied(log.key());
            self.report_loss(&partition, Loss::Dropped, offsets, committed, leader);
            dropped += 1;
        }
        self.checkpoint_high_watermarks()?;
        tracing::warn!(dropped, kept, "dropped the replicas of a discarded history that other nodes lead");
        Ok(())
    }

    /// The live leader of a partition that can spare this node's replica.
    fn copy_source(&self, image: &Image, partition: &Partition) -> Option<NodeId> {
        let state = image.topic_by_id(&partition.key().topic_id)?.partitions.get(partition.index)?;
        let is_needed = state.isr.contains(&self.node.id) || state.eligible_leaders.contains(&self.node.id);
        let is_live = image.broker(state.leader).is_some_and(|leader| !leader.fenced);
        (is_live && !is_needed && state.leader != self.node.id).then_some(state.leader)
    }
}
