//! The replicated state of one partition.

use chronik_base::NodeId;

/// The replicated state of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// The broker that leads it; -1 if none does.
    pub leader: NodeId,
    /// Raised with each new leader.
    pub leader_epoch: i32,
    /// The leader epoch of the last unclean election; 0 if there was none, or only below metadata level 7.
    pub unclean_epoch: i32,
    /// Raised with each change of these fields.
    pub partition_epoch: i32,
    /// The replicas, preferred leader first.
    pub replicas: Box<[NodeId]>,
    /// The in-sync replicas, in the order of `replicas`. While there is a leader it is one of them, and none
    /// is fenced. Empty if the last one's disk was wiped.
    pub isr: Box<[NodeId]>,
    /// Replicas that left an ISR below `min.insync.replicas` but still hold all acknowledged records
    /// (KIP-966), because the high watermark does not move while the ISR is that small.
    pub eligible_leaders: Box<[NodeId]>,
    /// Replicas that are being added by a reassignment (KIP-455).
    pub adding: Box<[NodeId]>,
    /// Replicas that are being removed by a reassignment.
    pub removing: Box<[NodeId]>,
}

impl Partition {
    /// A new partition on `replicas`: the first one leads, all are in sync.
    pub fn new(replicas: &[NodeId]) -> Self {
        Self {
            leader: replicas.first().copied().unwrap_or(-1),
            leader_epoch: 0,
            unclean_epoch: 0,
            partition_epoch: 0,
            replicas: replicas.into(),
            isr: replicas.into(),
            eligible_leaders: Box::default(),
            adding: Box::default(),
            removing: Box::default(),
        }
    }

    /// Returns the target replicas of the ongoing reassignment, or all replicas if there is none.
    pub fn target(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.replicas.iter().copied().filter(|id| !self.removing.contains(id))
    }

    /// Whether a clean election may choose `node`, which therefore must have all committed records.
    pub fn is_electable(&self, node: NodeId) -> bool {
        self.isr.contains(&node) || self.eligible_leaders.contains(&node)
    }

    /// Whether a reassignment is in progress.
    pub fn is_reassigned(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// Returns the ISR size needed to advance the high watermark if `min.insync.replicas` is `min`: at least 1, and at
    /// most the replica count before or after an ongoing reassignment.
    pub fn needed_in_sync(&self, min: usize) -> usize {
        let after = self.replicas.len().saturating_sub(self.removing.len());
        let before = self.replicas.len().saturating_sub(self.adding.len());
        min.min(before).min(after).max(1)
    }
}
