//! Handles the replicas of a node that has discarded metadata from a divergent history.
//!
//! Their records may have leader epochs that the cluster has reused for other records, so epochs cannot show where two
//! logs diverge. Each replica is marked as suspect. It may be the only copy, so it is kept until this node leads the
//! partition, or until a leader with an intact log can resend the records.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::Replicas;

/// The backoff after a disk failure.
const RETRY: Duration = Duration::from_secs(1);

impl Replicas {
    /// Marks the replicas when the quorum requests it. Until then this node is fenced, and follows no leader.
    pub(super) async fn distrust_diverged(self: Arc<Self>) {
        tokio::select! {
            () = self.metadata.quorum().must_distrust_replicas() => {}
            () = self.node.closing() => return,
        }
        while !self.node.is_closing() {
            let replicas = self.clone();
            let done = chronik_tasks::spawn_blocking(move || replicas.mark_suspects()).await;
            match done.unwrap_or_else(|error| Err(error.to_string())) {
                Ok(()) => return self.metadata.quorum().replicas_distrusted(),
                Err(_) if self.node.is_closing() => return,
                Err(error) => {
                    tracing::warn!(%error, "failed to mark the replicas of a discarded history; the node stays fenced and retries");
                }
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    fn mark_suspects(&self) -> Result<(), String> {
        // Wait until the replicas reflect the published image.
        drop(self.metadata.hold_still());
        if self.awaits_registration.load(Ordering::Acquire) {
            return Err("the replicas are not open yet".to_owned());
        }
        let mut logs = self.log.partitions();
        logs.retain(|log| log.log_end_offset() > 0);
        logs.iter().for_each(|log| self.lost.suspect(log.key()));
        self.log.absent().into_iter().for_each(|key| self.lost.suspect(key));
        self.checkpoint_high_watermarks()?;
        tracing::warn!(
            replicas = logs.len(),
            "replicas of a discarded history will be copied again from their leaders"
        );
        Ok(())
    }
}
