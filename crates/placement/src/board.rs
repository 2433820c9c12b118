//! The working state of a plan: replica assignments, per-node load, and the effect of moves.

use std::collections::{BTreeSet, HashMap};

use chronik_base::NodeId;

use super::{Placement, PlacementNode};

/// Partitions with their replicas, and the load of each node.
pub struct Board<'a> {
    nodes: &'a [PlacementNode],
    /// The rack of each node that has one.
    racks: HashMap<NodeId, &'a str>,
    /// The replicas of each partition.
    pub replicas: Vec<Vec<NodeId>>,
    /// The partitions on each node.
    holds: HashMap<NodeId, BTreeSet<usize>>,
    /// Preferred leaderships of each node.
    leads: HashMap<NodeId, usize>,
}

impl<'a> Board<'a> {
    /// Builds the current state. `nodes` are all nodes whose rack is known.
    pub fn new(placements: &[Placement], nodes: &'a [PlacementNode]) -> Self {
        Self::of_replicas(placements.iter().map(|placement| placement.replicas.clone()).collect(), nodes)
    }

    /// Builds the state from the replicas of each partition.
    pub fn of_replicas(replicas: Vec<Vec<NodeId>>, nodes: &'a [PlacementNode]) -> Self {
        let mut board = Self {
            nodes,
            racks: nodes.iter().filter_map(|node| Some((node.id, node.rack.as_deref()?))).collect(),
            replicas,
            holds: HashMap::new(),
            leads: HashMap::new(),
        };
        for (at, replicas) in board.replicas.iter().enumerate() {
            for id in replicas {
                board.holds.entry(*id).or_default().insert(at);
            }
            if let Some(first) = replicas.first() {
                *board.leads.entry(*first).or_default() += 1;
            }
        }
        board
    }

    /// Returns the nodes that may receive replicas.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> + use<'a> {
        self.nodes.iter().filter(|node| node.takes_replicas).map(|node| node.id)
    }

    /// Returns the number of replicas on a node.
    pub fn load(&self, node: NodeId) -> usize {
        self.holds.get(&node).map_or(0, BTreeSet::len)
    }

    /// Returns the number of partitions that have this node as their preferred leader.
    pub fn leads(&self, node: NodeId) -> usize {
        self.leads.get(&node).copied().unwrap_or(0)
    }

    /// Iterates over the partitions on a node, starting at index `start`.
    pub fn held_by(&self, node: NodeId, start: usize) -> impl Iterator<Item = usize> {
        self.holds.get(&node).into_iter().flat_map(move |held| held.range(start..)).copied()
    }

    /// Returns a partition's replicas.
    pub fn of(&self, partition: usize) -> &[NodeId] {
        self.replicas.get(partition).map_or(&[], Vec::as_slice)
    }

    /// Returns the number of racks that a partition would span without `from` and with `to`. A node without a rack
    /// counts as its own rack.
    pub fn racks_after(&self, partition: usize, from: Option<NodeId>, to: Option<NodeId>) -> usize {
        let stays = self.of(partition).iter().copied().filter(|id| Some(*id) != from);
        let mut racks: Vec<(Option<&str>, NodeId)> = stays
            .chain(to)
            .map(|id| match self.racks.get(&id) {
                Some(rack) => (Some(*rack), 0),
                None => (None, id),
            })
            .collect();
        racks.sort();
        racks.dedup();
        racks.len()
    }

    /// Returns whether the replica on `from` may move to `to`: that node has no replica yet, and the partition does not
    /// lose a rack.
    pub fn may_move(&self, partition: usize, from: NodeId, to: NodeId) -> bool {
        !self.of(partition).contains(&to)
            && self.racks_after(partition, Some(from), Some(to)) >= self.racks_after(partition, None, None)
    }

    /// Replaces a replica, keeping its position.
    pub fn replace(&mut self, partition: usize, from: NodeId, to: NodeId) {
        let was_first = self.of(partition).first() == Some(&from);
        for id in self.replicas.get_mut(partition).into_iter().flatten() {
            if *id == from {
                *id = to;
            }
        }
        if let Some(held) = self.holds.get_mut(&from) {
            held.remove(&partition);
        }
        self.holds.entry(to).or_default().insert(partition);
        if was_first {
            self.pass_lead(from, to);
        }
    }

    /// Appends a replica.
    pub fn add(&mut self, partition: usize, to: NodeId) {
        if let Some(replicas) = self.replicas.get_mut(partition) {
            replicas.push(to);
            if replicas.len() == 1 {
                *self.leads.entry(to).or_default() += 1;
            }
            self.holds.entry(to).or_default().insert(partition);
        }
    }

    /// Removes a replica.
    pub fn remove(&mut self, partition: usize, from: NodeId) {
        let was_first = self.of(partition).first() == Some(&from);
        if let Some(replicas) = self.replicas.get_mut(partition) {
            replicas.retain(|id| *id != from);
        }
        if let Some(held) = self.holds.get_mut(&from) {
            held.remove(&partition);
        }
        if was_first {
            match self.of(partition).first().copied() {
                Some(next) => self.pass_lead(from, next),
                None => self.drop_lead(from),
            }
        }
    }

    /// Makes one of its replicas a partition's preferred leader.
    pub fn prefer(&mut self, partition: usize, leader: NodeId) {
        let Some(replicas) = self.replicas.get_mut(partition) else { return };
        let (Some(at), Some(old)) = (replicas.iter().position(|id| *id == leader), replicas.first().copied())
        else {
            return;
        };
        if at > 0 {
            replicas.swap(0, at);
            self.pass_lead(old, leader);
        }
    }

    fn pass_lead(&mut self, from: NodeId, to: NodeId) {
        self.drop_lead(from);
        *self.leads.entry(to).or_default() += 1;
    }

    fn drop_lead(&mut self, from: NodeId) {
        if let Some(leads) = self.leads.get_mut(&from) {
            *leads = leads.saturating_sub(1);
        }
    }

    /// Finds the shortest chain of moves from an overloaded to an underloaded node, as (item, from, to). `step` finds
    /// an item that can move between two nodes.
    pub fn path<T: Copy>(
        &self,
        start: NodeId,
        is_goal: impl Fn(NodeId) -> bool,
        mut step: impl FnMut(NodeId, NodeId) -> Option<T>,
    ) -> Option<Vec<(T, NodeId, NodeId)>> {
        let mut came_by: HashMap<NodeId, (T, NodeId)> = HashMap::new();
        let mut frontier = vec![start];
        while !frontier.is_empty() {
            let mut next = Vec::new();
            for from in frontier {
                for to in self.nodes() {
                    if to == start || came_by.contains_key(&to) {
                        continue;
                    }
                    let Some(thing) = step(from, to) else { continue };
                    came_by.insert(to, (thing, from));
                    if is_goal(to) {
                        return Some(trace(&came_by, start, to));
                    }
                    next.push(to);
                }
            }
            frontier = next;
        }
        None
    }
}

fn trace<T: Copy>(
    came_by: &HashMap<NodeId, (T, NodeId)>,
    start: NodeId,
    goal: NodeId,
) -> Vec<(T, NodeId, NodeId)> {
    let mut path = Vec::new();
    let mut to = goal;
    while to != start {
        let Some((thing, from)) = came_by.get(&to) else { break };
        path.push((*thing, *from, to));
        to = *from;
    }
    path
}
