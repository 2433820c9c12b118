//! Evens out a quantity between nodes by moving weighted items: replicas by size, or leaderships by load.

use std::collections::HashMap;

use chronik_base::NodeId;

/// The maximum item weight, relative to the amount that would equalize two nodes. Any factor below 2 lowers the
/// variance. This one leaves at most a third of the gap on the other side, so noise cannot make the reverse move
/// worthwhile.
const OVERSHOOT: f64 = 4.0 / 3.0;

/// The load of one node.
pub(super) struct NodeWeights {
    node: NodeId,
    amount: u64,
    capacity: f64,
    /// The movable items as (weight, partition), heaviest first.
    items: Vec<(u64, usize)>,
}

impl NodeWeights {
    pub(super) fn new(
        node: NodeId,
        amount: u64,
        capacity: u64,
        items: impl Iterator<Item = (u64, usize)>,
    ) -> Self {
        let mut items: Vec<_> = items.filter(|(weight, _)| *weight > 0).collect();
        items.sort_by(|a, b| b.cmp(a));
        Self { node, amount, capacity: capacity.max(1) as f64, items }
    }

    fn share(&self) -> f64 {
        self.amount as f64 / self.capacity
    }
}

/// An imbalance between two nodes.
pub(super) struct Gap {
    pub(super) from: NodeId,
    pub(super) to: NodeId,
    /// The amounts on `from` and `to`.
    pub(super) amounts: [u64; 2],
    /// The amounts as fractions of the nodes' capacities.
    pub(super) shares: [f64; 2],
}

/// Offers moves to `accept`, the widest gap and the heaviest fitting item first, until the nodes are within the
/// tolerance or `steps_max` were accepted. An item is offered to each node at most once.
///
/// Returns the widest gap if there is one and nothing was accepted.
pub(super) fn level(
    mut scales: Vec<NodeWeights>,
    tolerance_percent: u64,
    min_gap: u64,
    steps_max: usize,
    mut accept: impl FnMut(usize, &Gap) -> bool,
) -> Option<Gap> {
    let total: f64 = scales.iter().map(|scale| scale.amount as f64).sum();
    let average = total / scales.iter().map(|scale| scale.capacity).sum::<f64>();
    let tolerance = average * tolerance_percent as f64 / 100.0;
    let mut offered: HashMap<(NodeId, NodeId), usize> = HashMap::new();
    for step in 0..steps_max {
        scales.sort_by(|a, b| a.share().total_cmp(&b.share()).then(a.node.cmp(&b.node)));
        let (mut widest, mut moved) = (None, None);
        'pairs: for from in scales.iter().rev() {
            for to in scales.iter().take_while(|to| from.share() - to.share() > tolerance) {
                let equalizing = (from.share() - to.share()) / (1.0 / from.capacity + 1.0 / to.capacity);
                if 2.0 * equalizing < min_gap as f64 {
                    continue;
                }
                let (amounts, shares) = ([from.amount, to.amount], [from.share(), to.share()]);
                let gap = Gap { from: from.node, to: to.node, amounts, shares };
                let too_heavy = from.items.partition_point(|item| item.0 as f64 > equalizing * OVERSHOOT);
                let next = offered.entry((from.node, to.node)).or_default();
                *next = too_heavy.max(*next);
                while let Some(&(weight, partition)) = from.items.get(*next) {
                    *next += 1;
                    if accept(partition, &gap) {
                        moved = Some((gap, weight));
                        break 'pairs;
                    }
                }
                widest.get_or_insert(gap);
            }
        }
        let Some((gap, weight)) = moved else { return widest.filter(|_| step == 0) };
        for scale in &mut scales {
            if scale.node == gap.from {
                scale.amount = scale.amount.saturating_sub(weight);
            } else if scale.node == gap.to {
                scale.amount = scale.amount.saturating_add(weight);
            }
        }
    }
    None
}
