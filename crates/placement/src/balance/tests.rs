//! Known cases, and seeded random clusters that run the plans round after round while nodes fail and return.

use chronik_base::Random;

use super::*;

const GIB: u64 = 1 << 30;

fn policy() -> Policy {
    Policy {
        balances_disks: true,
        balances_leaders: true,
        dead_after_ms: Some(100_000),
        max_moves: 3,
        tolerance_percent: 10,
        disk_max_percent: 80,
        min_disk_gap: 1,
        min_load_gap: 1,
    }
}

fn partition(index: usize, replicas: &[NodeId], bytes: u64) -> PartitionSnapshot {
    PartitionSnapshot {
        topic: "t".to_owned(),
        partition: index as i32,
        replicas: replicas.to_vec(),
        isr: replicas.to_vec(),
        leader: replicas.first().copied(),
        bytes,
        ..PartitionSnapshot::default()
    }
}

/// Nodes from 1 with 100 GiB each, and partitions of 1 GiB.
fn cluster(nodes: NodeId, replicas: &[&[NodeId]]) -> BalanceSnapshot {
    let node = |id| NodeState { id, disk_bytes: 100 * GIB, ..NodeState::default() };
    let partitions = replicas.iter().enumerate().map(|(index, replicas)| partition(index, replicas, GIB));
    BalanceSnapshot { nodes: (1..=nodes).map(node).collect(), partitions: partitions.collect() }
}

fn original(partition: &PartitionSnapshot) -> Vec<NodeId> {
    let staying = partition.replicas.iter().filter(|id| !partition.adding.contains(id));
    staying.chain(&partition.removing).copied().collect()
}

/// A model of the metadata and the disks.
impl BalanceSnapshot {
    fn node(&mut self, id: NodeId) -> &mut NodeState {
        self.nodes.iter_mut().find(|node| node.id == id).unwrap()
    }

    fn kill(&mut self, id: NodeId, down_ms: u64) {
        self.node(id).down_ms = Some(down_ms);
        for partition in &mut self.partitions {
            partition.isr.retain(|other| *other != id);
            if partition.leader == Some(id) {
                partition.leader = partition.isr.first().copied();
            }
        }
    }

    fn reassign(&mut self, at: usize, target: &[NodeId], is_own_move: bool) {
        let partition = &mut self.partitions[at];
        let before = original(partition);
        partition.adding = target.iter().copied().filter(|id| !before.contains(id)).collect();
        partition.removing = before.iter().copied().filter(|id| !target.contains(id)).collect();
        partition.isr.retain(|id| before.contains(id) || target.contains(id));
        partition.replicas = target.to_vec();
        partition.is_own_move = is_own_move && partition.is_reassigned();
    }

    fn execute(&mut self, plan: &BalancePlan) {
        for step in plan.steps.iter().filter(|step| step.is_due) {
            let at = step.change.partition as usize;
            self.reassign(at, &step.change.to, true);
            if step.kind == BalanceKind::Leader {
                self.partitions[at].leader = Some(step.change.to[0]);
            }
        }
    }

    /// The replicas of the chosen partitions catch up on nodes that are up, and reassignments complete.
    fn catch_up(&mut self, mut is_chosen: impl FnMut() -> bool) {
        let up: Vec<NodeId> = self.nodes.iter().filter(|n| n.down_ms.is_none()).map(|n| n.id).collect();
        for one in self.partitions.iter_mut().filter(|one| one.leader.is_some() && is_chosen()) {
            one.isr =
                one.replicas.iter().chain(&one.removing).copied().filter(|id| up.contains(id)).collect();
            if one.replicas.iter().all(|id| up.contains(id)) {
                one.leader = one.next_leader();
                one.isr.clone_from(&one.replicas);
                (one.adding, one.removing, one.is_own_move) = (Vec::new(), Vec::new(), false);
            }
        }
        for node in &mut self.nodes {
            let is_here =
                |one: &&PartitionSnapshot| original(one).contains(&node.id) || one.isr.contains(&node.id);
            node.disk_used_bytes = self.partitions.iter().filter(is_here).map(|one| one.bytes).sum();
        }
    }

    fn racks(&self, replicas: &[NodeId]) -> usize {
        let rack = |id: &NodeId| self.nodes[*id as usize - 1].rack.clone().ok_or(*id);
        replicas.iter().map(rack).collect::<BTreeSet<_>>().len()
    }
}

fn targets(plan: &BalancePlan) -> Vec<(BalanceKind, &[NodeId])> {
    plan.steps.iter().map(|step| (step.kind, &step.change.to[..])).collect()
}

#[track_caller]
fn assert_waits(snapshot: &BalanceSnapshot, policy: &Policy, text: &str) {
    let plan = plan(snapshot, policy);
    assert!(plan.steps.is_empty() && plan.waiting.iter().any(|line| line.contains(text)), "{plan:?}");
}

#[test]
fn replicas_move_by_size_and_in_proportion_to_the_disks() {
    // The counts are even, the sizes are not.
    let mut snapshot = cluster(2, &[&[1], &[1], &[2], &[2]]);
    (snapshot.partitions[0].bytes, snapshot.partitions[1].bytes) = (10 * GIB, 8 * GIB);
    let planned = plan(&snapshot, &policy());
    assert_eq!((targets(&planned)[0], planned.steps[0].bytes), ((BalanceKind::Disk, &[2][..]), 10 * GIB));
    assert_eq!(
        planned.steps[0].reason,
        "node 1 stores 18.0 GiB (18.0% of its disk) and node 2 stores 2.0 GiB (2.0%)"
    );
    assert!(plan(&snapshot, &Policy { min_disk_gap: 17 * GIB, ..policy() }).steps.is_empty());
    assert!(plan(&snapshot, &Policy { balances_disks: false, ..policy() }).steps.is_empty());
    snapshot.node(2).disk_used_bytes = 75 * GIB;
    assert_waits(&snapshot, &policy(), "balancer.disk.max.percent");
    snapshot.node(1).disk_bytes = 900 * GIB;
    assert_eq!(plan(&snapshot, &policy()).waiting, [""; 0]);
}

#[test]
fn a_full_disk_is_relieved() {
    let mut snapshot = cluster(3, &[&[2, 1], &[3, 1], &[2, 1], &[3, 1]]);
    snapshot.node(1).rejects_writes = true;
    snapshot.partitions.iter_mut().for_each(|partition| partition.isr.truncate(1));
    assert_eq!(targets(&plan(&snapshot, &policy()))[0], (BalanceKind::Disk, &[3, 2][..]));
}

#[test]
fn leaders_move_by_load() {
    let mut snapshot = cluster(2, &[&[1, 2], &[1, 2], &[2, 1], &[2, 1]]);
    (snapshot.partitions[0].bytes_out, snapshot.partitions[1].bytes_in) = (1_000, 990);
    let planned = plan(&snapshot, &policy());
    assert_eq!((planned.usage[&1].load, planned.usage[&2].load), (2_980, 990));
    assert_eq!(targets(&planned), [(BalanceKind::Leader, &[2, 1][..])]);
    snapshot.partitions.iter_mut().for_each(|partition| partition.is_cooling_down = true);
    assert_waits(&snapshot, &policy(), "moved recently");
}

#[test]
fn a_dead_node_is_replaced_only_after_the_timeout_and_not_in_maintenance() {
    let mut snapshot = cluster(4, &[&[1, 2, 3]]);
    snapshot.kill(3, 40_000);
    assert_waits(&snapshot, &policy(), "node 3 has been down for 40 s: its replicas are re-created in 60 s");
    snapshot.kill(3, 100_000);
    assert_eq!(targets(&plan(&snapshot, &policy())), [(BalanceKind::DeadNode, &[1, 2, 4][..])]);
    assert_waits(&snapshot, &Policy { dead_after_ms: None, ..policy() }, "is not set");
    snapshot.node(3).in_maintenance = true;
    assert_waits(&snapshot, &policy(), "it is in maintenance");
}

#[test]
fn nothing_moves_while_more_than_a_third_of_the_nodes_are_down() {
    let mut snapshot = cluster(5, &[&[1, 2, 3], &[1, 2, 4]]);
    snapshot.kill(3, 100_000);
    snapshot.kill(4, 0);
    assert_waits(&snapshot, &policy(), "more than a third of the nodes are down (2 of 5: 3,4)");
    // A node without replicas does not count.
    snapshot.partitions.pop();
    assert_eq!(targets(&plan(&snapshot, &policy())), [(BalanceKind::DeadNode, &[1, 2, 5][..])]);
}

#[test]
fn the_partition_with_the_fewest_replicas_left_is_repaired_first() {
    let mut snapshot = cluster(4, &[&[1, 2, 3], &[1, 3]]);
    snapshot.kill(3, 100_000);
    let planned = plan(&snapshot, &Policy { max_moves: 1, ..policy() });
    let order: Vec<_> = planned.steps.iter().map(|step| (step.change.partition, step.is_due)).collect();
    assert_eq!(order, [(1, true), (0, false)]);
}

#[test]
fn a_move_completes_when_the_dead_node_returns() {
    let mut snapshot = cluster(4, &[&[1, 2, 3]]);
    snapshot.kill(3, 100_000);
    snapshot.execute(&plan(&snapshot, &policy()));
    snapshot.node(3).down_ms = None;
    assert!(plan(&snapshot, &policy()).steps.is_empty());
    snapshot.catch_up(|| true);
    assert_eq!(snapshot.partitions[0].isr, [1, 2, 4]);
}

#[test]
fn a_copy_to_a_failed_target_is_cancelled_or_redirected() {
    let mut snapshot = cluster(7, &[&[1, 2, 3]]);
    snapshot.reassign(0, &[1, 2, 4], true);
    snapshot.kill(4, 59_000);
    assert!(plan(&snapshot, &policy()).steps.is_empty(), "it may only be restarting");
    snapshot.kill(4, 60_000);
    assert_eq!(targets(&plan(&snapshot, &policy())), [(BalanceKind::Cancel, &[1, 2, 3][..])]);
    snapshot.kill(3, 100_000);
    assert_eq!(targets(&plan(&snapshot, &policy())), [(BalanceKind::DeadNode, &[1, 2, 5][..])]);
    snapshot.partitions[0].is_own_move = false;
    snapshot.kill(4, 100_000);
    assert_waits(&snapshot, &policy(), "an operator's reassignment is in progress");
}

#[test]
fn a_new_replica_that_is_in_sync_is_kept_when_another_replica_dies() {
    let mut snapshot = cluster(7, &[&[1, 2, 3]]);
    snapshot.kill(3, 100_000);
    snapshot.reassign(0, &[1, 2, 4], true);
    snapshot.kill(2, 100_000);
    snapshot.catch_up(|| true);
    assert_eq!(targets(&plan(&snapshot, &policy())), [(BalanceKind::DeadNode, &[1, 5, 4][..])]);
}

/// Picks `count` distinct nodes, biased toward low ids.
fn random_replicas(random: &mut Random, nodes: u64, count: u64) -> Vec<NodeId> {
    let mut replicas = Vec::new();
    while (replicas.len() as u64) < count {
        let id = random.below(nodes).min(random.below(nodes)) as NodeId + 1;
        if !replicas.contains(&id) {
            replicas.push(id);
        }
    }
    replicas
}

fn random_cluster(random: &mut Random, nodes: u64, partitions: usize) -> BalanceSnapshot {
    let mut snapshot = cluster(nodes as NodeId, &[]);
    let racks = random.below(5);
    for node in &mut snapshot.nodes {
        node.rack = (racks > 0).then(|| random.below(racks).to_string());
        node.disk_bytes = (1 + random.below(4)) * partitions as u64 * GIB;
    }
    for index in 0..partitions {
        let count = 1 + random.below(3);
        let (replicas, bytes) =
            (random_replicas(random, nodes, count), random.below(8 * GIB) >> random.below(4));
        let (bytes_in, bytes_out) = (random.below(1 << 20) >> random.below(8), random.below(1 << 20));
        snapshot.partitions.push(PartitionSnapshot {
            bytes_in,
            bytes_out,
            ..partition(index, &replicas, bytes)
        });
    }
    snapshot
}

/// Asserts what must hold for every plan.
fn check(snapshot: &BalanceSnapshot, policy: &Policy, plan: &BalancePlan, seed: u64) {
    let mut used: BTreeMap<NodeId, u64> = snapshot.nodes.iter().map(|n| (n.id, n.disk_used_bytes)).collect();
    let (mut copying, mut seen) = (BTreeSet::new(), BTreeSet::new());
    for one in &snapshot.partitions {
        for id in one.adding.iter().filter(|id| !one.isr.contains(id)) {
            *used.get_mut(id).unwrap() += one.bytes;
            if one.is_own_move && one.leader.is_some() {
                copying.insert(one.partition);
            }
        }
    }
    let limit = policy.max_moves.max(copying.len());
    for step in &plan.steps {
        let (one, to) = (&snapshot.partitions[step.change.partition as usize], &step.change.to);
        let context = format!("seed {seed}: {step:?} of {one:?}");
        let before = original(one);
        assert!(seen.insert(one.partition) && one.leader.is_some(), "{context}");
        assert!(one.is_own_move || !one.is_reassigned(), "an operator's reassignment; {context}");
        assert_eq!((to.len(), BTreeSet::from_iter(to).len()), (before.len(), before.len()), "{context}");
        assert!(snapshot.racks(to) >= snapshot.racks(&before), "racks; {context}");
        assert!(one.isr.iter().all(|id| to.contains(id) || before.contains(id)), "in sync; {context}");
        let is_new = |id: &&NodeId| !before.contains(id) && !one.adding.contains(id);
        let new_leader = to.first().filter(|_| step.kind == BalanceKind::Leader);
        for id in to.iter().filter(is_new).chain(new_leader) {
            let node = &snapshot.nodes[*id as usize - 1];
            let is_excluded = node.is_cordoned || node.in_maintenance || node.rejects_writes;
            assert!(node.down_ms.is_none() && !is_excluded, "{node:?}; {context}");
        }
        for id in to.iter().filter(is_new) {
            let used = used.get_mut(id).unwrap();
            *used += one.bytes;
            let size = snapshot.nodes[*id as usize - 1].disk_bytes;
            assert!(*used * 100 <= size * policy.disk_max_percent, "disk; {context}");
            if step.is_due {
                copying.insert(one.partition);
            }
        }
        assert!(copying.len() <= limit, "too many moves; {context}");
    }
}

/// Executes plans until one is empty. Asserts that the cluster is never in the same state twice.
fn converge(snapshot: &mut BalanceSnapshot, policy: &Policy, seed: u64) {
    let mut states = BTreeSet::new();
    // Nodes that are down stay down.
    snapshot.nodes.iter_mut().filter_map(|node| node.down_ms.as_mut()).for_each(|ms| *ms += 100_000);
    for _ in 0..200 {
        snapshot.catch_up(|| true);
        let plan = plan(snapshot, policy);
        check(snapshot, policy, &plan, seed);
        if plan.steps.is_empty() {
            return;
        }
        let state: Vec<_> =
            snapshot.partitions.iter().map(|one| (one.replicas.clone(), one.leader)).collect();
        assert!(states.insert(state), "seed {seed} oscillates: {plan:?}");
        snapshot.execute(&plan);
    }
    panic!("seed {seed} does not converge");
}

#[test]
fn plans_are_safe_under_faults_and_converge_when_the_faults_end() {
    let mut kinds = BTreeSet::new();
    for seed in 0..200 {
        let mut random = Random::new(seed);
        let nodes = 4 + random.below(6);
        let mut snapshot = random_cluster(&mut random, nodes, 30);
        let policy = Policy { max_moves: 1 + random.below(5) as usize, ..policy() };
        for _ in 0..30 {
            let id = 1 + random.below(nodes) as NodeId;
            match random.below(16) {
                0 | 1 => snapshot.kill(id, random.below(200_000)),
                2 => snapshot.node(id).is_cordoned = true,
                3 => snapshot.node(id).in_maintenance = true,
                4 => snapshot.node(id).rejects_writes = true,
                5 => {
                    let (at, target) = (random.below(30) as usize, random_replicas(&mut random, nodes, 2));
                    if !snapshot.partitions[at].is_reassigned() {
                        snapshot.reassign(at, &target, false);
                    }
                }
                _ => {
                    let node = snapshot.node(id);
                    (node.is_cordoned, node.in_maintenance, node.rejects_writes) = (false, false, false);
                    node.down_ms = None;
                }
            }
            snapshot.catch_up(|| random.below(3) == 0);
            let plan = plan(&snapshot, &policy);
            check(&snapshot, &policy, &plan, seed);
            kinds.extend(plan.steps.iter().map(|step| step.kind.name()));
            snapshot.execute(&plan);
        }
        converge(&mut snapshot, &policy, seed);
    }
    assert_eq!(kinds.len(), BalanceKind::ALL.len(), "{kinds:?}");
}

#[test]
fn disks_end_within_the_tolerance_and_noise_moves_nothing_back() {
    for seed in 0..20 {
        let mut random = Random::new(seed);
        let mut snapshot = random_cluster(&mut random, 8, 200);
        for node in &mut snapshot.nodes {
            (node.rack, node.disk_bytes) = (None, (3 + random.below(2)) * 500 * GIB);
        }
        let policy = Policy { max_moves: 20, ..policy() };
        converge(&mut snapshot, &policy, seed);
        let shares = snapshot.nodes.iter().map(|node| node.disk_used_bytes * 10_000 / node.disk_bytes);
        let (least, most) = (shares.clone().min().unwrap(), shares.max().unwrap());
        assert!(most * 100 <= least * 112, "seed {seed}: {least} to {most}");
        let mut moves = BTreeMap::<i32, u32>::new();
        let steady = snapshot.partitions.clone();
        for _ in 0..20 {
            for (one, steady) in snapshot.partitions.iter_mut().zip(&steady) {
                one.bytes = steady.bytes * (95 + random.below(11)) / 100;
                one.bytes_out = steady.bytes_out * (95 + random.below(11)) / 100;
            }
            let plan = plan(&snapshot, &policy);
            plan.steps.iter().for_each(|step| *moves.entry(step.change.partition).or_default() += 1);
            snapshot.execute(&plan);
            snapshot.catch_up(|| true);
        }
        assert!(moves.len() <= 10 && moves.values().all(|times| *times <= 2), "seed {seed}: {moves:?}");
    }
}

#[test]
fn a_dead_node_ends_without_replicas_if_there_is_room() {
    for seed in 0..50 {
        let mut snapshot = random_cluster(&mut Random::new(seed), 6, 30);
        for node in &mut snapshot.nodes {
            (node.rack, node.disk_bytes) = (Some((node.id % 3).to_string()), 1_000 * GIB);
        }
        snapshot.kill(1, 100_000);
        converge(&mut snapshot, &policy(), seed);
        let left = snapshot.partitions.iter().find(|one| one.replicas.contains(&1) && one.leader.is_some());
        assert_eq!(left, None, "seed {seed}");
    }
}

/// Counts work instead of time, in the worst case: the nodes are uneven and nearly every move is rejected.
#[test]
fn the_cost_is_linear_in_the_partitions() {
    const NODES: u64 = 12;
    for (is_blocked, has_dead_node) in [(false, false), (true, false), (true, true)] {
        let mut snapshot = random_cluster(&mut Random::new(7), NODES, 100_000);
        if is_blocked {
            snapshot.nodes.iter_mut().for_each(|node| node.disk_used_bytes = node.disk_bytes);
        }
        if has_dead_node {
            snapshot.kill(1, 100_000);
        }
        let replicas: u64 = snapshot.partitions.iter().map(|one| one.replicas.len() as u64).sum();
        let plan = plan(&snapshot, &policy());
        assert_eq!(plan.steps.iter().any(|step| step.kind != BalanceKind::Leader), !is_blocked);
        assert!(plan.examined <= replicas * NODES && plan.steps.len() <= 3 * STEPS_MAX, "{}", plan.examined);
    }
}

#[test]
fn copies_must_fit_on_one_disk_of_their_target() {
    let mut cluster = cluster(2, &[&[1], &[1], &[1], &[1]]);
    cluster.partitions.iter_mut().for_each(|partition| partition.bytes = 15 * GIB);
    let moves = [1, 4, 10].map(|disks| {
        cluster.node(2).target_disks = vec![(0, 100 * GIB / disks); disks as usize];
        plan(&cluster, &policy()).steps.len()
    });
    assert_eq!(moves, [2, 1, 0]);
}
