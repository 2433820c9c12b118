//! Plans to move replicas off some nodes, or onto a given set of nodes.

use std::collections::BTreeSet;

use chronik_base::NodeId;

use super::board::Board;
use super::{Move, Placement, PlacementNode, PlanError, listed, moves};

/// Moves every replica on a `leaving` node to another node, preferring racks that the partition does not span yet, and
/// then the node with the fewest replicas. Other replicas stay. The replica count is unchanged unless
/// `replication_factor` is given.
///
/// # Errors
/// [`PlanError::TooFewNodes`].
pub fn evacuate(
    placements: &[Placement],
    nodes: &[PlacementNode],
    leaving: impl Fn(NodeId) -> bool,
    replication_factor: Option<usize>,
) -> Result<Vec<Move>, PlanError> {
    let mut board = Board::new(placements, nodes);
    // (partition, node): replicas that this plan moves anyway, so it may also choose another node for them.
    let mut placed: BTreeSet<(usize, NodeId)> = BTreeSet::new();
    for (at, placement) in placements.iter().enumerate() {
        let wanted = replication_factor.unwrap_or(placement.replicas.len());
        let staying = placement.replicas.iter().copied().filter(|id| !leaving(*id));
        let possible: BTreeSet<NodeId> = staying.chain(board.nodes()).collect();
        if wanted > possible.len() {
            return Err(PlanError::TooFewNodes {
                topic: placement.topic.clone(),
                partition: placement.partition,
                replicas: wanted,
                nodes: possible.len(),
                available: possible.into_iter().collect(),
            });
        }
        let leader_leaves = placement.replicas.first().is_none_or(|first| leaving(*first));
        shrink(&mut board, at, wanted, &leaving);
        let going: Vec<NodeId> = board.of(at).iter().copied().filter(|id| leaving(*id)).collect();
        for from in going {
            if let Some(to) = best(&board, at, Some(from)) {
                board.replace(at, from, to);
                placed.insert((at, to));
            }
        }
        while board.of(at).len() < wanted {
            let Some(to) = best(&board, at, None) else { break };
            board.add(at, to);
            placed.insert((at, to));
        }
        // The new leader should already have the records, and lead few other partitions.
        let stays = |id: &NodeId| placement.replicas.contains(id);
        let first = board.of(at).first().copied();
        let leads_beside = |id: NodeId| board.leads(id) - usize::from(Some(id) == first);
        if leader_leaves
            && let Some(leader) =
                board.of(at).iter().copied().min_by_key(|id| (!stays(id), leads_beside(*id)))
        {
            board.prefer(at, leader);
        }
    }
    even_out(&mut board, &mut placed);
    Ok(moves(placements, board.replicas))
}

/// Removes replicas until there are `wanted`: first those that would have to move anyway, then the last ones.
fn shrink(board: &mut Board<'_>, at: usize, wanted: usize, leaving: &impl Fn(NodeId) -> bool) {
    while board.of(at).len() > wanted {
        let replicas = board.of(at);
        let goes = replicas.iter().rev().find(|id| leaving(**id)).or(replicas.last()).copied();
        match goes {
            Some(id) => board.remove(at, id),
            None => break,
        }
    }
}

/// Returns the best node for an additional replica of a partition, or for the one that leaves `from`.
fn best(board: &Board<'_>, at: usize, from: Option<NodeId>) -> Option<NodeId> {
    let key = |id: &NodeId| (usize::MAX - board.racks_after(at, from, Some(*id)), board.load(*id), *id);
    board.nodes().filter(|id| !board.of(at).contains(id)).min_by_key(key)
}

/// Evens out the load with the replicas that the plan moves anyway. No others are moved for it.
fn even_out(board: &mut Board<'_>, placed: &mut BTreeSet<(usize, NodeId)>) {
    // Each path brings two loads closer together. The limit ends the loop if steps undo each other.
    for _ in 0..placed.len() {
        let mut by_load: Vec<NodeId> = board.nodes().collect();
        by_load.sort_by_key(|id| usize::MAX - board.load(*id));
        let found = by_load.iter().find_map(|start| {
            let goal_load = board.load(*start).checked_sub(2)?;
            board.path(
                *start,
                |to| board.load(to) <= goal_load,
                |from, to| {
                    board
                        .held_by(from, 0)
                        .find(|at| placed.contains(&(*at, from)) && board.may_move(*at, from, to))
                },
            )
        });
        let Some(path) = found else { return };
        for (at, from, to) in path {
            // An earlier step may have moved the same partition. Then the rest of the path is searched again.
            if !board.may_move(at, from, to) {
                break;
            }
            board.replace(at, from, to);
            placed.remove(&(at, from));
            placed.insert((at, to));
        }
    }
}

/// Summarizes a plan in one line: the number of partitions, and the target nodes.
pub fn summary(moves: &[Move]) -> String {
    let copies: usize = moves.iter().map(Move::copies).sum();
    let targets: BTreeSet<NodeId> =
        moves.iter().flat_map(|one| one.to.iter().filter(|id| !one.from.contains(id))).copied().collect();
    format!(
        "{} to reassign, {} to copy{}",
        chronik_status::count(moves.len() as u64, "partition", "partitions"),
        chronik_status::count(copies as u64, "replica", "replicas"),
        match Vec::from_iter(targets).as_slice() {
            [] => String::new(),
            [one] => format!(", onto node {one}"),
            more => format!(", onto nodes {}", listed(more)),
        }
    )
}
