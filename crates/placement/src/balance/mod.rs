//! The planner of the background balancer: re-replicates from dead nodes, moves replicas by disk use, and moves
//! leaders by load. It has no I/O, no clock and no memory: each plan follows from one [`BalanceSnapshot`].
//!
//! Every balancing step strictly lowers the variance between the nodes, so repeated plans converge.

mod level;
mod repair;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::NodeId;
use chronik_status::{BalanceKind, bytes, count};

use crate::board::Board;
use crate::{Move, PlacementNode, listed};
use level::{Gap, NodeWeights};

/// The maximum steps of one kind in a plan. The next plan continues from there.
pub const STEPS_MAX: usize = 1_000;

/// The balancer's policy: the `balancer.*` settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Policy {
    /// Move replicas to even out disk use.
    pub balances_disks: bool,
    /// Move leaders to even out load.
    pub balances_leaders: bool,
    /// Re-create the replicas of a node that has been down for this long; `None` for never.
    pub dead_after_ms: Option<u64>,
    /// The maximum concurrent partition copies, and leader changes per round.
    pub max_moves: usize,
    /// Two nodes are balanced if they differ by at most this percentage of the average.
    pub tolerance_percent: u64,
    /// No copy may fill a disk beyond this percentage.
    pub disk_max_percent: u64,
    /// Smaller differences in disk use, in bytes, are ignored.
    pub min_disk_gap: u64,
    /// Smaller differences in load, in bytes per second, are ignored.
    pub min_load_gap: u64,
}

/// The cluster at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BalanceSnapshot {
    /// All registered nodes.
    pub nodes: Vec<NodeState>,
    /// All partitions.
    pub partitions: Vec<PartitionSnapshot>,
}

/// A node, as the planner sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeState {
    /// The node id.
    pub id: NodeId,
    /// The rack, if any.
    pub rack: Option<String>,
    /// How long the node has been fenced or shutting down, in milliseconds; `None` while it is up.
    pub down_ms: Option<u64>,
    /// The node accepts no new replicas (KIP-1066).
    pub is_cordoned: bool,
    /// The node is in maintenance mode, and so is expected to go down and come back.
    pub in_maintenance: bool,
    /// The node's disk is full or has failed.
    pub rejects_writes: bool,
    /// The size of the file system in bytes; 0 if unknown.
    pub disk_bytes: u64,
    /// The unavailable bytes of the file system, whatever uses them.
    pub disk_used_bytes: u64,
    /// The used and total bytes of each disk that may get a new replica. Without any, the node counts as one disk.
    pub target_disks: Vec<(u64, u64)>,
}

/// A partition, as the planner sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionSnapshot {
    /// The topic.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// The replicas, with the preferred leader first. During a reassignment, the target replicas.
    pub replicas: Vec<NodeId>,
    /// The replicas that a reassignment adds.
    pub adding: Vec<NodeId>,
    /// The replicas that a reassignment removes.
    pub removing: Vec<NodeId>,
    /// The in-sync replicas.
    pub isr: Vec<NodeId>,
    /// The leader, if there is one.
    pub leader: Option<NodeId>,
    /// The balancer started the reassignment that is in progress.
    pub is_own_move: bool,
    /// The partition was moved recently, so balancing skips it. Re-replication does not.
    pub is_cooling_down: bool,
    /// The size of one replica in bytes.
    pub bytes: u64,
    /// Bytes produced per second.
    pub bytes_in: u64,
    /// Bytes fetched by consumers per second.
    pub bytes_out: u64,
}

/// One change of a partition's replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedMove {
    /// The change. If a reassignment is in progress, `from` is its target.
    pub change: Move,
    /// The goal of the step.
    pub kind: BalanceKind,
    /// The partition's size in bytes.
    pub bytes: u64,
    /// The reason, for the operator.
    pub reason: String,
    /// The step fits within [`Policy::max_moves`], so it can start now.
    pub is_due: bool,
}

/// A node's usage once the reassignments in progress have completed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProjectedUsage {
    /// The total size of its replicas, in bytes.
    pub replica_bytes: u64,
    /// Bytes per second received and sent for producers, followers and consumers.
    pub load: u64,
}

/// The planned steps, and the reasons for deferred work.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BalancePlan {
    /// The steps, the most urgent first. A partition has at most one.
    pub steps: Vec<PlannedMove>,
    /// Why work is deferred, for the operator.
    pub waiting: Vec<String>,
    /// Each node's usage before the steps.
    pub usage: BTreeMap<NodeId, ProjectedUsage>,
    /// How many pairs of a replica and a target were examined: the cost of the plan.
    pub examined: u64,
}

impl NodeState {
    /// Returns whether balancing may move replicas off the node.
    fn takes_part(&self) -> bool {
        self.down_ms.is_none() && !self.is_cordoned && !self.in_maintenance && self.disk_bytes > 0
    }

    /// Returns whether the node may receive replicas and leaderships.
    fn is_eligible(&self) -> bool {
        self.takes_part() && !self.rejects_writes
    }
}

impl PartitionSnapshot {
    fn is_reassigned(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// Returns the new replicas that are not in sync yet.
    fn copying(&self) -> impl Iterator<Item = NodeId> {
        self.adding.iter().copied().filter(|id| !self.isr.contains(id))
    }

    /// Returns whether the partition counts toward [`Policy::max_moves`].
    fn holds_slot(&self) -> bool {
        self.is_own_move && self.leader.is_some() && self.copying().next().is_some()
    }

    /// Returns whether balancing may move the partition off `source`. That replica need not be in sync: its disk may be
    /// full.
    fn is_movable(&self, source: NodeId) -> bool {
        !self.is_reassigned()
            && !self.is_cooling_down
            && self.leader.is_some()
            && self.replicas.iter().all(|id| *id == source || self.isr.contains(id))
    }

    /// Returns the leader once the reassignment in progress has completed.
    fn next_leader(&self) -> Option<NodeId> {
        let leader = self.leader?;
        if self.replicas.contains(&leader) { Some(leader) } else { self.replicas.first().copied() }
    }

    /// Returns the extra load of the leader over a follower.
    fn leader_load(&self) -> u64 {
        let followers = self.replicas.len().saturating_sub(1) as u64;
        self.bytes_in.saturating_mul(followers).saturating_add(self.bytes_out)
    }
}

/// Plans the next changes. The cost is linear in the number of replicas times the number of nodes, plus a sort.
pub fn plan(snapshot: &BalanceSnapshot, policy: &Policy) -> BalancePlan {
    let nodes = snapshot.nodes.iter();
    let nodes: Vec<PlacementNode> = nodes
        .map(|node| PlacementNode {
            id: node.id,
            rack: node.rack.clone(),
            takes_replicas: node.is_eligible(),
        })
        .collect();
    let mut planner = Planner::new(snapshot, policy, &nodes);
    planner.run();
    planner.plan
}

/// A plan under construction, and the cluster state after its steps.
struct Planner<'a> {
    policy: &'a Policy,
    partitions: &'a [PartitionSnapshot],
    nodes: BTreeMap<NodeId, &'a NodeState>,
    board: Board<'a>,
    replica_bytes: BTreeMap<NodeId, u64>,
    /// Bytes that each node can still accept. Replicas that leave it are credited only once they are gone.
    room: BTreeMap<NodeId, u64>,
    /// The partitions that have a step.
    changed: BTreeSet<usize>,
    free_slots: usize,
    plan: BalancePlan,
}

impl<'a> Planner<'a> {
    fn new(snapshot: &'a BalanceSnapshot, policy: &'a Policy, nodes: &'a [PlacementNode]) -> Self {
        let partitions = &snapshot.partitions;
        let disk_room = |&(used, total): &(u64, u64)| {
            let limit = u128::from(total) * u128::from(policy.disk_max_percent) / 100;
            u64::try_from(limit).unwrap_or(u64::MAX).saturating_sub(used)
        };
        let room = |node: &NodeState| {
            // A node picks the disk before it knows a replica's size, so its copies must fit on any.
            let least = node.target_disks.iter().map(disk_room).min();
            let room = least.unwrap_or_else(|| disk_room(&(node.disk_used_bytes, node.disk_bytes)));
            if node.is_eligible() { room } else { 0 }
        };
        let mut room: BTreeMap<_, _> = snapshot.nodes.iter().map(|node| (node.id, room(node))).collect();
        let mut usage: BTreeMap<_, _> =
            snapshot.nodes.iter().map(|node| (node.id, ProjectedUsage::default())).collect();
        for partition in partitions {
            for id in &partition.replicas {
                let usage = usage.entry(*id).or_default();
                let leading = if partition.next_leader() == Some(*id) { partition.leader_load() } else { 0 };
                usage.replica_bytes = usage.replica_bytes.saturating_add(partition.bytes);
                usage.load = usage.load.saturating_add(partition.bytes_in).saturating_add(leading);
            }
            for id in partition.copying() {
                subtract(&mut room, id, partition.bytes);
            }
        }
        let busy = partitions.iter().filter(|partition| partition.holds_slot()).count();
        Self {
            policy,
            partitions,
            nodes: snapshot.nodes.iter().map(|node| (node.id, node)).collect(),
            board: Board::of_replicas(partitions.iter().map(|one| one.replicas.clone()).collect(), nodes),
            replica_bytes: usage.iter().map(|(id, usage)| (*id, usage.replica_bytes)).collect(),
            room,
            changed: BTreeSet::new(),
            free_slots: policy.max_moves.saturating_sub(busy),
            plan: BalancePlan { usage, ..BalancePlan::default() },
        }
    }

    fn run(&mut self) {
        // A node that is down but stores no replicas loses nothing, and would otherwise be counted forever.
        let mut storing = BTreeSet::new();
        for partition in self.partitions {
            let replicas = partition.replicas.iter().filter(|id| !partition.adding.contains(id));
            storing.extend(replicas.chain(&partition.removing).copied());
        }
        let (down, up): (Vec<&NodeState>, Vec<&NodeState>) =
            self.nodes.values().partition(|node| node.down_ms.is_some());
        let down: Vec<NodeId> = down.iter().map(|node| node.id).filter(|id| storing.contains(id)).collect();
        let total = down.len() + up.len();
        if down.len() * 3 > total {
            return self.plan.waiting.push(format!(
                "more than a third of the nodes are down ({} of {total}: {}), so nothing is moved: \
                 start them, or run `chronik cluster drain` for those that are permanently lost",
                down.len(),
                listed(&down)
            ));
        }
        self.repair(&down);
        if !self.policy.balances_disks && !self.policy.balances_leaders {
            return;
        }
        let foreign = self.partitions.iter().filter(|one| one.is_reassigned() && !one.is_own_move).count();
        if !down.is_empty() {
            let waiting = format!("balancing waits while nodes with replicas are down: {}", listed(&down));
            self.plan.waiting.push(waiting);
        } else if foreign > 0 {
            self.plan.waiting.push(format!(
                "balancing waits for {} that it did not start: `chronik topic reassign --watch` shows the progress",
                count(foreign as u64, "reassignment", "reassignments")
            ));
        } else {
            if self.policy.balances_disks {
                self.balance_disks();
            }
            if self.policy.balances_leaders {
                self.balance_leaders();
            }
        }
    }

    /// Returns the load of each included node, with the movable partitions that `weight` assigns a weight to there.
    fn scales(
        &self,
        is_included: fn(&NodeState) -> bool,
        amount_and_capacity: impl Fn(&NodeState) -> (u64, u64),
        weight: impl Fn(NodeId, &PartitionSnapshot) -> u64,
    ) -> Vec<NodeWeights> {
        let scale = |node: &&NodeState| {
            let held = self.board.held_by(node.id, 0).filter_map(|at| Some((at, self.partitions.get(at)?)));
            let items =
                held.filter(|(_, one)| one.is_movable(node.id)).map(|(at, one)| (weight(node.id, one), at));
            let (amount, capacity) = amount_and_capacity(node);
            NodeWeights::new(node.id, amount, capacity, items)
        };
        self.nodes.values().filter(|node| is_included(node)).map(scale).collect()
    }

    fn balance_disks(&mut self) {
        let stored = |id| self.replica_bytes.get(&id).copied().unwrap_or(0);
        let scales = self.scales(
            NodeState::takes_part,
            |node| (stored(node.id), node.disk_bytes),
            |_, partition| partition.bytes,
        );
        let policy = self.policy;
        let stuck =
            level::level(scales, policy.tolerance_percent, policy.min_disk_gap, STEPS_MAX, |at, gap| {
                self.plan.examined += 1;
                let may_move = !self.changed.contains(&at)
                    && self.has_room(at, gap.to)
                    && self.board.may_move(at, gap.from, gap.to);
                if may_move {
                    self.replace(at, gap.from, gap.to);
                    let is_due = self.take_slot();
                    self.push(at, BalanceKind::Disk, disk_gap(gap), is_due);
                }
                may_move
            });
        self.plan.waiting.extend(stuck.map(|gap| {
            format!(
                "{}, but no replica can move between them now: each is too large, is on both, would lose a rack, would exceed balancer.disk.max.percent, is under-replicated, or was moved recently",
                disk_gap(&gap)
            )
        }));
    }

    fn balance_leaders(&mut self) {
        let load = |id| self.plan.usage.get(&id).map_or(0, |usage| usage.load);
        let weight = |id, one: &PartitionSnapshot| if one.leader == Some(id) { one.leader_load() } else { 0 };
        let scales = self.scales(NodeState::is_eligible, |node| (load(node.id), 1), weight);
        let (policy, mut planned) = (self.policy, 0);
        let stuck =
            level::level(scales, policy.tolerance_percent, policy.min_load_gap, STEPS_MAX, |at, gap| {
                self.plan.examined += 1;
                let may_move = self.board.of(at).contains(&gap.to) && !self.changed.contains(&at);
                if may_move {
                    self.board.prefer(at, gap.to);
                    planned += 1;
                    self.push(at, BalanceKind::Leader, load_gap(gap), planned <= policy.max_moves);
                }
                may_move
            });
        self.plan.waiting.extend(stuck.map(|gap| {
            format!(
                "{}, but no leadership can move between them now: each partition is too busy, has no replica on node {}, is under-replicated, or was moved recently",
                load_gap(&gap),
                gap.to
            )
        }));
    }

    fn bytes_of(&self, at: usize) -> u64 {
        self.partitions.get(at).map_or(0, |partition| partition.bytes)
    }

    fn has_room(&self, at: usize, to: NodeId) -> bool {
        // An empty partition grows too, so a disk at the limit gets none.
        self.room.get(&to).is_some_and(|room| *room > 0 && *room >= self.bytes_of(at))
    }

    fn replace(&mut self, at: usize, from: NodeId, to: NodeId) {
        let bytes = self.bytes_of(at);
        self.board.replace(at, from, to);
        subtract(&mut self.replica_bytes, from, bytes);
        subtract(&mut self.room, to, bytes);
        let stored = self.replica_bytes.entry(to).or_default();
        *stored = stored.saturating_add(bytes);
    }

    fn take_slot(&mut self) -> bool {
        let is_free = self.free_slots > 0;
        self.free_slots -= usize::from(is_free);
        is_free
    }

    /// Adds the step that assigns a partition its planned replicas.
    fn push(&mut self, at: usize, kind: BalanceKind, reason: String, is_due: bool) {
        let Some(partition) = self.partitions.get(at) else { return };
        let change = Move {
            topic: partition.topic.clone(),
            partition: partition.partition,
            from: partition.replicas.clone(),
            to: self.board.of(at).to_vec(),
        };
        self.changed.insert(at);
        self.plan.steps.push(PlannedMove { change, kind, bytes: partition.bytes, reason, is_due });
    }
}

fn subtract(amounts: &mut BTreeMap<NodeId, u64>, node: NodeId, bytes: u64) {
    if let Some(amount) = amounts.get_mut(&node) {
        *amount = amount.saturating_sub(bytes);
    }
}

fn disk_gap(gap: &Gap) -> String {
    let [more, less] = gap.amounts.map(bytes);
    let [fuller, emptier] = gap.shares.map(|share| share * 100.0);
    format!(
        "node {} stores {more} ({fuller:.1}% of its disk) and node {} stores {less} ({emptier:.1}%)",
        gap.from, gap.to
    )
}

fn load_gap(gap: &Gap) -> String {
    let [more, less] = gap.amounts.map(bytes);
    format!("node {} handles {more}/s and node {} handles {less}/s", gap.from, gap.to)
}
