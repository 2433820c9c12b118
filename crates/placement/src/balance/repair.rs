//! Re-creates the replicas of dead nodes, and cancels the balancer's own copies to nodes that have failed.

use std::cmp::Reverse;

use chronik_base::NodeId;
use chronik_status::{BalanceKind, count, duration};

use super::{PartitionSnapshot, Planner, STEPS_MAX};

/// A copy survives a restart of its target that is shorter than this, and than [`super::Policy::dead_after_ms`].
const TARGET_GRACE_MS: u64 = 60_000;

impl Planner<'_> {
    /// `down` are the nodes that store replicas and are down.
    pub(super) fn repair(&mut self, down: &[NodeId]) {
        self.explain(down);
        let is_affected = |partition: &PartitionSnapshot| {
            partition.replicas.iter().any(|id| self.dead_for(*id).is_some())
                || partition.is_own_move && partition.copying().any(|id| self.failure(id).is_some())
        };
        let partitions = self.partitions;
        let mut affected: Vec<_> =
            partitions.iter().enumerate().filter(|(_, one)| is_affected(one)).collect();
        // Moves in progress first, because they hold the slots. Then the partitions closest to data loss.
        affected.sort_by_key(|(_, partition)| (!partition.holds_slot(), partition.isr.len()));
        let (mut foreign, mut offline, mut homeless) = (0, 0, 0);
        for (at, partition) in affected {
            if self.plan.steps.len() >= STEPS_MAX {
                break;
            }
            if partition.is_reassigned() && !partition.is_own_move {
                foreign += 1;
            } else if partition.leader.is_none() {
                offline += 1;
            } else if !self.repair_partition(at, partition) {
                homeless += 1;
            }
        }
        for (number, why) in [
            (
                foreign,
                "an operator's reassignment is in progress; `chronik topic reassign --cancel` cancels it",
            ),
            (offline, "there is no leader to copy from; `chronik cluster status` shows the remedy"),
            (
                homeless,
                "no other node is up, uncordoned, out of maintenance, below balancer.disk.max.percent and in a rack that keeps the rack spread; add such a node",
            ),
        ] {
            if number > 0 {
                let partitions = count(number, "partition", "partitions");
                self.plan.waiting.push(format!("{partitions} cannot be re-replicated: {why}"));
            }
        }
    }

    /// Explains why the replicas of nodes that are down are not moved.
    fn explain(&mut self, down: &[NodeId]) {
        for node in down.iter().filter_map(|id| self.nodes.get(id)) {
            let down_ms = node.down_ms.unwrap_or(0);
            let why = match self.policy.dead_after_ms {
                None => "its replicas stay, because balancer.dead.node.timeout.ms is not set".to_owned(),
                Some(_) if node.in_maintenance => {
                    "its replicas stay, because it is in maintenance".to_owned()
                }
                Some(timeout) if down_ms < timeout => {
                    format!("its replicas are re-created in {}", duration(timeout - down_ms))
                }
                Some(_) => continue,
            };
            self.plan.waiting.push(format!(
                "node {} has been down for {}: {why}",
                node.id,
                duration(down_ms)
            ));
        }
    }

    /// Returns how long a node has been down, if its replicas are due to be re-created.
    fn dead_for(&self, id: NodeId) -> Option<u64> {
        let (node, timeout) = (self.nodes.get(&id)?, self.policy.dead_after_ms?);
        node.down_ms.filter(|down_ms| *down_ms >= timeout && !node.in_maintenance)
    }

    /// Returns the reason to cancel a copy to this node, if any.
    fn failure(&self, id: NodeId) -> Option<String> {
        let node = self.nodes.get(&id)?;
        let grace_ms = self.policy.dead_after_ms.unwrap_or(u64::MAX).min(TARGET_GRACE_MS);
        match node.down_ms {
            Some(ms) if ms >= grace_ms => {
                Some(format!("target node {id} has been down for {}", duration(ms)))
            }
            _ if node.is_cordoned => Some(format!("target node {id} is cordoned")),
            _ if node.rejects_writes => Some(format!("the disk of target node {id} is full or has failed")),
            _ => None,
        }
    }

    /// Returns false if a dead replica has no target node.
    fn repair_partition(&mut self, at: usize, partition: &PartitionSnapshot) -> bool {
        let mut reasons = Vec::new();
        // Only the failed copy is undone. Cancelling the whole reassignment could drop a new replica that is in
        // sync.
        for target in partition.copying() {
            let Some(reason) = self.failure(target) else { continue };
            let former = partition.removing.iter().copied().filter(|id| !self.board.of(at).contains(id));
            let rank = |id: &NodeId| {
                (self.board.racks_after(at, Some(target), Some(*id)), partition.isr.contains(id))
            };
            if let Some(former) = former.max_by_key(rank) {
                self.replace(at, target, former);
                reasons.push(reason);
            }
        }
        let (mut kind, mut is_placed) = (BalanceKind::Cancel, true);
        for from in self.board.of(at).to_vec() {
            let Some(down_ms) = self.dead_for(from) else { continue };
            let Some(to) = self.best_target(at, from) else {
                is_placed = false;
                continue;
            };
            self.replace(at, from, to);
            reasons.push(format!("node {from} has been down for {}", duration(down_ms)));
            kind = BalanceKind::DeadNode;
        }
        if !reasons.is_empty() {
            let is_due = kind == BalanceKind::Cancel || partition.holds_slot() || self.take_slot();
            self.push(at, kind, reasons.join("; "), is_due);
        }
        is_placed
    }

    /// Returns the node that maximizes the rack count, and among those the one with the emptiest disk.
    fn best_target(&mut self, at: usize, from: NodeId) -> Option<NodeId> {
        self.plan.examined += self.nodes.len() as u64;
        let share = |id: NodeId| {
            let stored = u128::from(self.replica_bytes.get(&id).copied().unwrap_or(0));
            (stored << 32) / u128::from(self.nodes.get(&id).map_or(1, |node| node.disk_bytes.max(1)))
        };
        let racks = |id: NodeId| self.board.racks_after(at, Some(from), Some(id));
        let possible =
            self.board.nodes().filter(|id| self.has_room(at, *id) && self.board.may_move(at, from, *id));
        possible.min_by_key(|id| (Reverse(racks(*id)), share(*id), self.board.load(*id), *id))
    }
}
