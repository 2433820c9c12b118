//! Decides how many partitions of each pool a member gets: as balanced as the subscriptions allow, and then with the
//! fewest moves.
//!
//! Filling and levelling one pool at a time is optimal if there is one pool. With several, the result is improved as a
//! minimum-cost flow, within a work limit that only large groups with many different subscriptions reach.

use std::collections::BTreeSet;

use super::input::TopicPool;
use super::placement::Candidate;

/// The maximum number of times that all pools are levelled.
const ROUNDS_MAX: usize = 16;
/// The maximum number of edges that the search for improvements visits, which takes about 10 ms.
const SEARCH_STEPS_MAX: usize = 2_000_000;

/// Partition counts by pool and seat.
type Counts = Vec<Vec<usize>>;

/// Returns the quotas by pool and seat. `loads` has the number of other partitions of each member.
pub(super) fn balance(
    mut loads: Vec<usize>,
    pools: &[TopicPool],
    candidates: &[Vec<Candidate<'_>>],
) -> Counts {
    let mut previous: Counts = pools.iter().map(|pool| vec![0; pool.members.len()]).collect();
    for (at, pool) in pools.iter().enumerate() {
        for seat in candidates[at].iter().filter_map(|candidate| candidate.owner) {
            previous[at][seat] += 1;
            loads[pool.members[seat]] += 1;
        }
    }
    let mut quotas = previous.clone();
    // The pools with the fewest subscribers have the fewest choices.
    let mut order: Vec<usize> = (0..pools.len()).collect();
    order.sort_by_key(|at| (pools[*at].members.len(), *at));
    for round in 0..ROUNDS_MAX {
        let mut has_moved = false;
        for &at in &order {
            let free = candidates[at].len() - quotas[at].iter().sum::<usize>();
            has_moved |= level(&pools[at].members, &mut quotas[at], &mut loads, free);
        }
        if !has_moved || (round == 0 && pools.len() == 1) {
            break;
        }
    }
    let mut steps = if pools.len() > 1 { SEARCH_STEPS_MAX } else { 0 };
    while steps > 0 && improve(pools, &previous, &mut quotas, &mut loads, &mut steps) {}
    quotas
}

/// Gives `free` partitions to the least loaded members of a pool, and then moves partitions from the most loaded ones
/// while that helps. Returns whether anything changed.
fn level(members: &[usize], quotas: &mut [usize], loads: &mut [usize], mut free: usize) -> bool {
    let mut all: BTreeSet<_> = members.iter().enumerate().map(|(seat, at)| (loads[*at], seat)).collect();
    let mut donors: BTreeSet<_> = all.iter().copied().filter(|(_, seat)| quotas[*seat] > 0).collect();
    let mut has_changed = false;
    while let Some(&(least, receiver)) = all.first() {
        let donor = match donors.last() {
            _ if free > 0 => None,
            Some(&(most, donor)) if most > least + 1 => Some(donor),
            _ => break,
        };
        free = free.saturating_sub(1);
        for (seat, change) in donor.map(|donor| (donor, -1)).into_iter().chain([(receiver, 1)]) {
            let load = &mut loads[members[seat]];
            all.remove(&(*load, seat));
            donors.remove(&(*load, seat));
            *load = load.saturating_add_signed(change);
            quotas[seat] = quotas[seat].saturating_add_signed(change);
            all.insert((*load, seat));
            if quotas[seat] > 0 {
                donors.insert((*load, seat));
            }
        }
        has_changed = true;
    }
    has_changed
}

/// An edge of the residual graph, whose nodes are the members, the pools and a sink.
struct ResidualEdge {
    from: usize,
    to: usize,
    cost: i64,
    /// The pool, the seat and the change of its quota, for an edge between a pool and a member.
    effect: Option<(usize, usize, isize)>,
}

/// Applies one cycle of changes that lowers the sum of the squared loads, or else the number of moves. Returns false if
/// there is none, or if `steps` run out.
fn improve(
    pools: &[TopicPool],
    previous: &Counts,
    quotas: &mut Counts,
    loads: &mut [usize],
    steps: &mut usize,
) -> bool {
    let sink = loads.len() + pools.len();
    // Any gain in balance outweighs all moves of one cycle.
    let weight = sink as i64 + 1;
    let mut edges = Vec::new();
    for (member, load) in loads.iter().enumerate() {
        let load = *load as i64;
        edges.push(ResidualEdge { from: member, to: sink, cost: weight * (2 * load + 1), effect: None });
        edges.push(ResidualEdge { from: sink, to: member, cost: -weight * (2 * load - 1), effect: None });
    }
    for (at, pool) in pools.iter().enumerate() {
        let node = loads.len() + at;
        for (seat, member) in pool.members.iter().enumerate() {
            let (quota, kept) = (quotas[at][seat], previous[at][seat]);
            let cost = i64::from(quota >= kept);
            edges.push(ResidualEdge { from: node, to: *member, cost, effect: Some((at, seat, 1)) });
            if quota > 0 {
                let cost = -i64::from(quota > kept);
                edges.push(ResidualEdge { from: *member, to: node, cost, effect: Some((at, seat, -1)) });
            }
        }
    }
    let Some(cycle) = negative_cycle(sink + 1, &edges, steps) else { return false };
    for (at, seat, change) in cycle.into_iter().filter_map(|edge| edge.effect) {
        quotas[at][seat] = quotas[at][seat].saturating_add_signed(change);
        let load = &mut loads[pools[at].members[seat]];
        // The member's gain may come later in the cycle than its loss, but its load covers that loss.
        *load = load.saturating_add_signed(change);
    }
    true
}

/// Finds a cycle of negative cost with the Bellman-Ford algorithm.
fn negative_cycle<'a>(
    nodes: usize,
    edges: &'a [ResidualEdge],
    steps: &mut usize,
) -> Option<Vec<&'a ResidualEdge>> {
    let mut distances = vec![0; nodes];
    let mut reached_by: Vec<Option<&ResidualEdge>> = vec![None; nodes];
    loop {
        *steps = steps.checked_sub(edges.len())?;
        let mut last = None;
        for edge in edges {
            if distances[edge.from] + edge.cost < distances[edge.to] {
                distances[edge.to] = distances[edge.from] + edge.cost;
                reached_by[edge.to] = Some(edge);
                last = Some(edge.to);
            }
        }
        // A path of as many edges as there are nodes ends in a cycle.
        let Some(start) = (0..nodes).try_fold(last?, |node, _| Some(reached_by[node]?.from)) else {
            continue;
        };
        let mut cycle = vec![reached_by[start]?];
        while cycle.last()?.from != start {
            cycle.push(reached_by[cycle.last()?.from]?);
        }
        return Some(cycle);
    }
}
