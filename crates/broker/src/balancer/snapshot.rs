//! Combines the metadata and the nodes' reports into the planner's input.

use std::collections::{BTreeMap, HashMap, HashSet};

use chronik_base::{NodeId, Uuid};
use chronik_config::NodeConfig;
use chronik_log::PartitionKey;
use chronik_meta::Image;
use chronik_placement::balance::{BalanceSnapshot, NodeState, PartitionSnapshot, Policy};
use chronik_quorum::{is_cordoned, is_in_maintenance};

use super::usage::NodeUsage;

/// The metadata leader's observations in addition to the metadata.
#[derive(Default)]
pub(super) struct Observed {
    pub(super) usages: BTreeMap<NodeId, NodeUsage>,
    pub(super) down_ms: BTreeMap<NodeId, u64>,
    pub(super) own_moves: HashSet<PartitionKey>,
    pub(super) cooling_down: HashSet<PartitionKey>,
}

/// One partition, over the reports of its replicas.
#[derive(Clone, Copy, Default)]
struct PartitionUsage {
    /// The largest replica.
    bytes: u64,
    /// The lowest rate: a replica that caught up has appended more than was produced.
    bytes_in: Option<u64>,
    /// The sum, so that it stays the same when the leadership moves.
    bytes_out: u64,
}

pub(super) fn policy(config: &NodeConfig) -> Policy {
    let has_goal = |goal: &str| config.balancer_goals.iter().any(|one| one == goal);
    Policy {
        balances_disks: has_goal("disk"),
        balances_leaders: has_goal("leaders"),
        dead_after_ms: config.balancer_dead_node_timeout_ms,
        max_moves: config.balancer_max_concurrent_moves,
        tolerance_percent: config.balancer_tolerance_percent,
        disk_max_percent: config.balancer_disk_max_percent,
        min_disk_gap: config.balancer_min_disk_gap_bytes,
        min_load_gap: config.balancer_min_load_gap_bytes_per_sec,
    }
}

pub(super) fn snapshot(image: &Image, observed: &Observed) -> BalanceSnapshot {
    let mut totals: HashMap<PartitionKey, PartitionUsage> = HashMap::new();
    for (topic_id, replicas) in observed.usages.values().flat_map(|usage| &usage.topics) {
        for &(partition, bytes, rates) in replicas {
            let totals = totals.entry(PartitionKey { topic_id: Uuid(*topic_id), partition }).or_default();
            totals.bytes = totals.bytes.max(bytes);
            if let Some((bytes_in, bytes_out)) = rates {
                totals.bytes_in = Some(totals.bytes_in.map_or(bytes_in, |other| other.min(bytes_in)));
                totals.bytes_out = totals.bytes_out.saturating_add(bytes_out);
            }
        }
    }
    let nodes = image.brokers().map(|broker| {
        let usage = observed.usages.get(&broker.id);
        NodeState {
            id: broker.id,
            rack: broker.rack.clone().filter(|rack| !rack.is_empty()),
            down_ms: (!broker.may_lead()).then(|| observed.down_ms.get(&broker.id).copied().unwrap_or(0)),
            is_cordoned: is_cordoned(image, broker.id),
            in_maintenance: is_in_maintenance(image, broker.id),
            rejects_writes: usage.is_some_and(|usage| usage.rejects_writes),
            disk_bytes: usage.map_or(0, |usage| usage.disk_bytes),
            disk_used_bytes: usage.map_or(0, |usage| usage.disk_used_bytes),
            target_disks: usage.map(|usage| usage.target_disks.clone()).unwrap_or_default(),
        }
    });
    // No move may elect an unhealthy replica, but a full disk must be relieved.
    let has_full_disk = |id: &NodeId| observed.usages.get(id).is_some_and(|usage| usage.rejects_writes);
    let mut partitions = Vec::with_capacity(image.partition_count());
    for topic in image.topics() {
        for (index, partition) in topic.partitions.iter() {
            let key = PartitionKey { topic_id: topic.id, partition: index };
            let totals = totals.get(&key).copied().unwrap_or_default();
            partitions.push(PartitionSnapshot {
                topic: topic.name.to_string(),
                partition: index,
                replicas: partition.target().collect(),
                adding: partition.adding.to_vec(),
                removing: partition.removing.to_vec(),
                isr: partition.isr.to_vec(),
                leader: (partition.leader >= 0).then_some(partition.leader),
                is_own_move: observed.own_moves.contains(&key),
                is_cooling_down: observed.cooling_down.contains(&key)
                    || partition
                        .isr
                        .iter()
                        .any(|id| !has_full_disk(id) && image.is_unhealthy_replica(*id, topic.id, index)),
                bytes: totals.bytes,
                bytes_in: totals.bytes_in.unwrap_or(0),
                bytes_out: totals.bytes_out,
            });
        }
    }
    BalanceSnapshot { nodes: nodes.collect(), partitions }
}

#[cfg(test)]
mod tests {
    use chronik_meta::Command;

    use super::*;
    use chronik_context::testing::image;

    #[test]
    fn reports_and_broker_settings_reach_the_planner() {
        let mut image = image(4, &[4]);
        for (broker, name, value) in [(1, "cordoned.log.dirs", "*"), (2, "maintenance.mode", "true")] {
            let changes = vec![(name.to_owned(), Some(value.to_owned()))];
            image.apply(&Command::AlterBrokerConfigs { broker: Some(broker), changes });
        }
        let usage = |bytes, rates| NodeUsage {
            topics: vec![([9; 16], vec![(0, bytes, rates)])],
            ..NodeUsage::default()
        };
        let usages = [(1, usage(700, Some((10, 40)))), (2, usage(900, Some((500, 2)))), (3, usage(0, None))];
        let observed = Observed { usages: usages.into(), down_ms: [(4, 7)].into(), ..Observed::default() };
        let BalanceSnapshot { nodes, partitions } = snapshot(&image, &observed);
        let states: Vec<_> =
            nodes.iter().map(|node| (node.is_cordoned, node.in_maintenance, node.down_ms)).collect();
        assert_eq!(
            states,
            [(true, false, None), (false, true, None), (false, false, None), (false, false, Some(7))]
        );
        assert_eq!((partitions[0].bytes, partitions[0].bytes_in, partitions[0].bytes_out), (900, 10, 42));
    }
}
