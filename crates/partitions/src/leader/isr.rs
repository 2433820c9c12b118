//! ISR changes, which leaders propose and the metadata quorum commits. One task batches the proposals of all partitions
//! into one submission.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use chronik_base::sync::Mutex;
use chronik_base::{Capacity, ErrorCode};
use chronik_log::PartitionKey;
use chronik_meta::{AlterPartition, Command, MetaError};
use chronik_replica::ProposalFailure;
use tokio::sync::Notify;

use crate::context::ReplicaContext;
use crate::partition::state::Partition;

/// The maximum number of proposals per submission.
const PROPOSALS_MAX: Capacity = Capacity::new(1_000, 1);

/// Partitions that may need an ISR change.
pub(crate) struct IsrChanges {
    context: Arc<ReplicaContext>,
    /// In order, because applying a submission costs time for each topic and page of the image that it touches.
    partitions: Mutex<BTreeMap<PartitionKey, Weak<Partition>>>,
    added: Notify,
}

impl IsrChanges {
    pub(crate) fn new(context: &Arc<ReplicaContext>) -> Arc<Self> {
        Arc::new(Self { context: context.clone(), partitions: Mutex::default(), added: Notify::default() })
    }

    /// Queues `partition` after an event that may change its ISR.
    pub(crate) fn consider(&self, partition: &Arc<Partition>) {
        self.partitions.lock().insert(partition.key(), Arc::downgrade(partition));
        self.added.notify_one();
    }

    /// Submits proposals, and passes the partitions that need a tick to `recheck`. Runs for the lifetime of the broker.
    pub(crate) async fn run(weak: Weak<Self>, recheck: impl Fn(&Arc<Partition>)) {
        // Partitions that are queued again wait for the next pass, so none starves.
        let mut pass = BTreeMap::new().into_values();
        loop {
            let Some(this) = weak.upgrade() else { return };
            if pass.len() == 0 {
                pass = std::mem::take(&mut *this.partitions.lock()).into_values();
            }
            let some: Vec<_> = pass.by_ref().take(PROPOSALS_MAX.get()).collect();
            if some.is_empty() {
                let added = this.added.notified();
                tokio::select! {
                    () = added => {}
                    () = this.context.node.closing() => return,
                }
                continue;
            }
            this.propose(&some, &recheck).await;
        }
    }

    async fn propose(&self, some: &[Weak<Partition>], recheck: &impl Fn(&Arc<Partition>)) {
        let image = self.context.metadata.image();
        let now_ms = self.context.node.now_ms();
        let mut proposed = Vec::new();
        let mut commands = Vec::new();
        for partition in some.iter().filter_map(Weak::upgrade) {
            let eligible = |node, epoch| {
                image.broker(node).is_some_and(|other| {
                    !other.fenced && !other.in_shutdown && (epoch < 0 || other.epoch == epoch)
                })
            };
            // Followers cannot get the records that a stalled leader has not written.
            let Some(proposal) =
                partition.log.check_responsive().ok().and_then(|()| partition.propose(now_ms, eligible))
            else {
                // The metadata keeps the follower out of the ISR for now, and it will send nothing more. A tick checks it
                // again.
                if partition.needs_tick() {
                    recheck(&partition);
                }
                continue;
            };
            let isr = proposal.isr.iter().map(|&(node, epoch)| match epoch {
                -1 => (node, image.broker(node).map_or(-1, |other| other.epoch)),
                known => (node, known),
            });
            let key = partition.key();
            commands.push(Command::AlterPartition(AlterPartition {
                topic: key.topic_id,
                partition: key.partition,
                leader: self.context.node.id,
                leader_epoch: proposal.leader_epoch,
                partition_epoch: proposal.partition_epoch,
                isr: isr.collect(),
            }));
            proposed.push((partition, proposal));
        }
        if commands.is_empty() {
            return;
        }
        let results = self.context.metadata.commit(commands).await;
        let now_ms = self.context.node.now_ms();
        let mut changed = 0_usize;
        for ((partition, proposal), result) in proposed.iter().zip(results) {
            match result {
                Ok(_) => {
                    self.context.counters.isr_changes.inc();
                    changed += 1;
                    tracing::debug!(topic = %partition.topic, partition = partition.index, isr = ?nodes(&proposal.isr), "ISR change committed");
                }
                Err(error) => {
                    let failure = if is_rejection(&error) {
                        ProposalFailure::Refused
                    } else {
                        ProposalFailure::Unknown
                    };
                    tracing::debug!(topic = %partition.topic, partition = partition.index, isr = ?nodes(&proposal.isr), %error, "ISR change failed");
                    partition.on_proposal_failed(proposal.partition_epoch, failure, now_ms);
                    // A tick checks it again.
                    recheck(partition);
                }
            }
        }
        if changed > 0 {
            tracing::info!(partitions = changed, "committed ISR changes (ISR shrink or expand)");
        }
    }
}

/// Returns whether the quorum rejected the proposal. After any other error it may still take effect.
fn is_rejection(error: &MetaError) -> bool {
    matches!(
        error.code(),
        ErrorCode::UnknownTopicId
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::InvalidUpdateVersion
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::IneligibleReplica
            | ErrorCode::StaleBrokerEpoch
            | ErrorCode::NotLeaderOrFollower
    )
}

fn nodes(isr: &[(chronik_base::NodeId, i64)]) -> Vec<chronik_base::NodeId> {
    isr.iter().map(|(node, _)| *node).collect()
}
