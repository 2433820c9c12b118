//! This node's role in a partition, and the state that the role's lock guards.

use chronik_log::PartitionLog;
use chronik_replica::{EpochLog, Follower, Leader};

use super::link::{LinkStage, LinkedReplica};
use crate::delayed::produce::ProduceWaiter;
use crate::delayed::timed::TimedRequests;

/// This node's role in a partition.
#[derive(Default)]
pub(crate) enum ReplicaRole {
    /// No role: the metadata has not assigned one yet, or the partition is gone.
    #[default]
    None,
    Leader(Leader<ProduceWaiter>),
    /// A follower. The leader is -1 while the partition has none.
    Follower(Follower),
}

/// The current role and any pending change.
#[derive(Default)]
pub(crate) struct RoleState {
    pub(crate) role: ReplicaRole,
    /// Whether the log is being truncated to the leader's divergence point. The role does not change until that is
    /// done.
    pub(crate) is_truncating: bool,
    pub(crate) switch: LogSwitch,
    /// The metadata update that arrived meanwhile.
    pub(crate) next: Option<Box<chronik_meta::Partition>>,
    /// A leader epoch whose stream delivered records of a later epoch, which were rejected. If the leader grants
    /// another stream, it is still the leader and they are accepted: a former voter assigned such epochs.
    pub(crate) doubted_epoch: Option<i32>,
    /// The base offset of the leader's batch within which this empty log ends. The log was reset to the start offset of
    /// an earlier leader, which had compacted that batch away.
    pub(crate) spanning_batch: Option<i64>,
    /// The log end offset when the log was opened, while the metadata relies on it and no other leader has confirmed it.
    /// See [`Leader::on_truncation_request`].
    pub(crate) unconfirmed_end: Option<i64>,
    /// See [`crate::Partition::conflict`].
    pub(crate) conflict: Option<i64>,
    /// The leader epoch in which this node may lead without [comparing](crate::Partition::doubtful_uploads) its log.
    pub(crate) compared_epoch: Option<i32>,
    /// Produce requests whose stages are timed.
    pub(crate) timed: TimedRequests,
    /// `None` unless a cluster link has created the topic.
    pub(crate) link: Option<Box<LinkedReplica>>,
}

impl RoleState {
    pub(crate) fn link_stage(&self) -> Option<LinkStage> {
        self.link.as_ref().map(|link| link.stage)
    }

    /// Returns the link's state while the topic follows its source.
    pub(crate) fn following_link(&mut self) -> Option<&mut LinkedReplica> {
        self.link.as_deref_mut().filter(|link| link.stage.state.follows_source())
    }

    /// See [`LinkedReplica::reconciled_end`].
    pub(crate) fn reconciled_end(&self, log: &PartitionLog) -> Option<i64> {
        self.link.as_ref()?.reconciled_end(log)
    }
}

/// A log's leader epochs, for the state machines.
pub(crate) struct LogEpochView<'a>(pub(crate) &'a PartitionLog);

impl EpochLog for LogEpochView<'_> {
    fn log_start(&self) -> i64 {
        self.0.log_start_offset()
    }

    fn log_end(&self) -> i64 {
        self.0.log_end_offset()
    }

    fn end_of_epoch(&self, epoch: i32) -> Option<(i32, i64)> {
        self.0.end_offset_for_epoch(epoch)
    }
}

/// How far a partition is in switching to a copy of its log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum LogSwitch {
    #[default]
    None,
    /// The rest is being copied. That needs the log's threads, which a waiting append may block, so it can be abandoned.
    Copying,
    /// The switch is being written to disk.
    Committing,
}
