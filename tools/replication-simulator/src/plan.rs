//! The faults of a history. They are chosen before it begins, so that a failing history can be repeated with
//! fewer faults.

use chronik_base::NodeId;
use chronik_meta::ReplicaFault;

use crate::event::Tp;
use crate::rng::Rng;
use crate::world::{OFFSETS, TRANSACTIONS};

/// A fault or a change at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// kill -9: written data stay, and the process is gone for `down_ms`.
    Kill {
        /// The node.
        node: NodeId,
        /// The downtime, in milliseconds.
        down_ms: u64,
    },
    /// Machines lose power together. Unflushed data may be lost or torn.
    PowerLoss {
        /// The nodes.
        nodes: Vec<NodeId>,
        /// The downtime, in milliseconds.
        down_ms: u64,
    },
    /// A machine fails and loses its disk.
    Wipe {
        /// The node.
        node: NodeId,
        /// The downtime, in milliseconds.
        down_ms: u64,
    },
    /// SIGSTOP.
    Pause {
        /// The node.
        node: NodeId,
        /// The duration, in milliseconds.
        ms: u64,
    },
    /// SIGTERM: the broker announces a controlled shutdown, and stops once its leaderships have moved.
    Shutdown {
        /// The node.
        node: NodeId,
        /// The downtime, in milliseconds.
        down_ms: u64,
    },
    /// A one-way network partition between two nodes.
    Cut {
        /// The sender.
        from: NodeId,
        /// The receiver.
        to: NodeId,
        /// The duration, in milliseconds.
        ms: u64,
    },
    /// A node is partitioned from all other nodes and from the quorum.
    Isolate {
        /// The node.
        node: NodeId,
        /// The duration, in milliseconds.
        ms: u64,
    },
    /// A node receives nothing from the quorum, or (`mute`) cannot send to it.
    CutQuorum {
        /// The node.
        node: NodeId,
        /// Whether the direction to the quorum is the one that fails.
        mute: bool,
        /// The duration, in milliseconds.
        ms: u64,
    },
    /// Connections between two nodes break.
    Reset {
        /// One node.
        from: NodeId,
        /// The other node.
        to: NodeId,
    },
    /// Messages from one node to another are delayed.
    SlowLink {
        /// The sender.
        from: NodeId,
        /// The receiver.
        to: NodeId,
        /// The duration, in milliseconds.
        ms: u64,
    },
    /// A node receives metadata late.
    SlowMetadata {
        /// The node.
        node: NodeId,
        /// The duration, in milliseconds.
        ms: u64,
    },
    /// The quorum has no majority.
    QuorumOutage {
        /// The duration, in milliseconds.
        ms: u64,
    },
    /// The quorum's leader changes.
    QuorumFailover,
    /// Flushes are slow.
    SlowDisk {
        /// The node.
        node: NodeId,
        /// The duration, in milliseconds.
        ms: u64,
    },
    /// The disk is full.
    FullDisk {
        /// The node.
        node: NodeId,
        /// The duration, in milliseconds.
        ms: u64,
    },
    /// One of a node's log directories fails. If it is offline or lost, the node restarts without it.
    FailedDir {
        /// The node.
        node: NodeId,
        /// The partitions in the directory.
        partitions: Vec<Tp>,
        /// What becomes of their replicas.
        fault: ReplicaFault,
        /// The time until the node restarts with a directory that was offline, in milliseconds.
        ms: u64,
    },
    /// The wall clock jumps.
    ClockJump {
        /// The node.
        node: NodeId,
        /// The jump, in milliseconds.
        by_ms: i64,
    },
    /// A partition is reassigned.
    Reassign {
        /// The partition.
        tp: Tp,
        /// The target replicas. `None` cancels the reassignment.
        target: Option<Vec<NodeId>>,
    },
    /// Elect the preferred leader.
    ElectPreferred {
        /// The partition.
        tp: Tp,
    },
    /// Reorder the replicas, and make the first one the leader.
    Lead {
        /// The partition.
        tp: Tp,
        /// The order.
        order: Vec<NodeId>,
    },
    /// The leader is partitioned from the quorum and keeps leading, while the newly elected one loses power.
    Coup {
        /// The partition.
        tp: Tp,
    },
    /// The leadership moves to another replica and back before a message of a third one arrives over a bad
    /// link. Then the leader loses its power.
    Relay {
        /// The partition.
        tp: Tp,
    },
    /// A follower learns late of two consecutive elections. The winner of the first never learns of the second.
    Straggler {
        /// The partition.
        tp: Tp,
    },
    /// A node receives metadata in order, but late.
    LateMetadata {
        /// The node.
        node: NodeId,
        /// The delay, in milliseconds.
        by_ms: u64,
        /// The duration, in milliseconds.
        ms: u64,
    },
    /// `min.insync.replicas` of a topic changes.
    MinInsync {
        /// The topic.
        topic: u8,
        /// The new value.
        to: usize,
    },
    /// Old records of a partition are deleted.
    Retention {
        /// The partition.
        tp: Tp,
    },
}

/// Sizes of frames, fetches and the cleaner's key map.
#[derive(Clone, Copy, Debug)]
pub struct Capacities {
    /// Batches in one replication frame.
    pub frame_batches: usize,
    /// Batches in one fetch of a consumer.
    pub fetch_batches: usize,
    /// Keys that one pass of the cleaner can track.
    pub key_map: usize,
}

impl Capacities {
    /// Draws the capacities. A third of all histories get tiny ones, so that the limits are hit often.
    fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed, 9);
        if !rng.chance(333) {
            return Self { frame_batches: 8, fetch_batches: 20, key_map: usize::MAX };
        }
        let mut tiny = || rng.between(1, 3) as usize;
        Self { frame_batches: tiny(), fetch_batches: tiny(), key_map: tiny() }
    }
}

/// The cluster configuration and the faults of a history.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Brokers, numbered from 1.
    pub nodes: NodeId,
    /// When each broker starts for the first time, in microseconds.
    pub starts_us: Vec<u64>,
    /// Partitions of each topic with their replicas.
    pub topics: Vec<Vec<Vec<NodeId>>>,
    /// `min.insync.replicas` of each topic.
    pub min_insync: Vec<usize>,
    /// Whether `unclean.leader.election.enable` is on, with the loss that it allows.
    pub unclean: bool,
    /// Whether the second topic is compacted.
    pub compacted: bool,
    /// Sizes of frames, fetches and the cleaner's key map.
    pub capacities: Capacities,
    /// The faults with the time of each, in microseconds.
    pub faults: Vec<(u64, Fault)>,
    /// When all faults end, in microseconds.
    pub heal_us: u64,
}

impl Plan {
    /// Returns the plan of a seed.
    pub fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed, 1);
        // Almost half of the histories are about leadership, with enough time in between for the ISR to
        // become complete.
        let coups = rng.chance(450);
        let nodes = if coups || rng.chance(600) { 3 } else { rng.between(2, 5) as NodeId };
        let all: Vec<NodeId> = (1..=nodes).collect();
        // With more than three nodes, the last one joins late, and only gets partitions by reassignment.
        let first = if nodes > 3 { nodes - 1 } else { nodes };
        let mut topics = Vec::new();
        let mut min_insync = Vec::new();
        for topic in 0..3 {
            let factor =
                (if coups || rng.chance(750) { 3 } else { rng.between(1, 3) }).min(first as u64) as usize;
            let partitions = if topic == 2 { 1 } else { rng.between(1, 2) };
            let mut placed = Vec::new();
            for _ in 0..partitions {
                let mut replicas: Vec<NodeId> = (1..=first).collect();
                rng.shuffle(&mut replicas);
                replicas.truncate(factor);
                placed.push(replicas);
            }
            topics.push(placed);
            min_insync.push(if factor > 1 && rng.chance(450) { 2 } else { 1 });
        }
        let mut starts_us: Vec<u64> = all.iter().map(|_| rng.between(0, 300_000)).collect();
        if nodes > 3
            && let Some(last) = starts_us.last_mut()
        {
            *last = rng.between(3_000_000, 8_000_000);
        }
        let heal_us = rng.between(8, 20) * 1_000_000;
        let unclean = rng.chance(100);
        // Drawn from a separate generator, so that nothing else depends on it.
        let compacted = Rng::new(seed, 6).chance(500);
        if !unclean && (!compacted || Rng::new(seed, 8).chance(400)) {
            let mut rng = Rng::new(seed, 7);
            let mut replicas: Vec<NodeId> = (1..=first).collect();
            rng.shuffle(&mut replicas);
            replicas.truncate(3);
            min_insync.push(if replicas.len() > 2 { 2 } else { 1 });
            topics.push(vec![replicas]);
        }
        let faults = Vec::new();
        let capacities = Capacities::new(seed);
        let mut plan =
            Self { nodes, starts_us, topics, min_insync, unclean, compacted, capacities, faults, heal_us };
        let mut at = 1_500_000;
        // Vary the fault rate between histories.
        let pace = if coups { 2_000_000 } else { rng.between(100, 900) * 1000 };
        while at < heal_us {
            if coups && rng.chance(850) {
                plan.coup(&mut rng, at);
            } else {
                plan.burst(&mut rng, at);
            }
            at += rng.about(pace);
        }
        plan.fail_dirs(&mut Rng::new(seed, 10));
        plan.faults.sort_by_key(|(at, _)| *at);
        plan
    }

    /// Returns whether clients use transactions.
    pub fn has_transactions(&self) -> bool {
        self.topics.len() > usize::from(TRANSACTIONS)
    }

    fn partition(&self, rng: &mut Rng) -> Tp {
        let mut topic = rng.below(3) as u8;
        // The two coordinators' partitions take turns.
        if topic == OFFSETS && self.has_transactions() && self.faults.len().is_multiple_of(2) {
            topic = TRANSACTIONS;
        }
        let count = self.topics.get(usize::from(topic)).map_or(1, Vec::len);
        Tp { topic, index: rng.below(count as u64) as i32 }
    }

    /// Fails log directories in a third of all histories.
    fn fail_dirs(&mut self, rng: &mut Rng) {
        for _ in 0..if rng.chance(333) { rng.between(1, 4) } else { 0 } {
            let node = rng.between(1, self.nodes as u64) as NodeId;
            let partitions = (0..3).map(|_| self.partition(rng)).collect();
            let fault = match rng.below(4) {
                0 => ReplicaFault::Unwritable,
                1 => ReplicaFault::Lost,
                _ => ReplicaFault::Offline,
            };
            let at = rng.between(1_500_000, self.heal_us - 1);
            self.faults.push((at, Fault::FailedDir { node, partitions, fault, ms: rng.about(2_500) }));
        }
    }

    fn coup(&mut self, rng: &mut Rng, at: u64) {
        let tp = self.partition(rng);
        let fault = match rng.below(5) {
            0 => Fault::Coup { tp },
            1..4 => Fault::Relay { tp },
            _ => Fault::Straggler { tp },
        };
        self.faults.push((at, fault));
    }

    /// Adds one fault, or a few that compound each other.
    fn burst(&mut self, rng: &mut Rng, at: u64) {
        let node = rng.between(1, self.nodes as u64) as NodeId;
        let other = 1 + (node - 1 + rng.between(1, self.nodes as u64 - 1) as NodeId) % self.nodes;
        let tp = self.partition(rng);
        let mut add = |after: u64, fault| self.faults.push((at + after, fault));
        match rng.below(100) {
            0..10 => add(0, Fault::Kill { node, down_ms: rng.about(400) }),
            10..16 => {
                let nodes = if rng.chance(500) { vec![node] } else { vec![node, other] };
                add(0, Fault::PowerLoss { nodes, down_ms: rng.about(600) });
            }
            16..18 => add(0, Fault::Wipe { node, down_ms: rng.about(800) }),
            18..27 => add(0, Fault::Pause { node, ms: rng.about(900) }),
            27..32 => add(0, Fault::Shutdown { node, down_ms: rng.about(300) }),
            32..38 => add(0, Fault::Cut { from: node, to: other, ms: rng.about(800) }),
            38..41 => add(0, Fault::Isolate { node, ms: rng.about(1_200) }),
            41..45 => add(0, Fault::CutQuorum { node, mute: rng.chance(500), ms: rng.about(1_200) }),
            45..50 => add(0, Fault::Reset { from: node, to: other }),
            50..55 => add(0, Fault::SlowLink { from: node, to: other, ms: rng.about(1_000) }),
            55..62 => add(0, Fault::SlowMetadata { node, ms: rng.about(1_500) }),
            62..64 => add(0, Fault::QuorumOutage { ms: rng.about(700) }),
            64..67 => add(0, Fault::QuorumFailover),
            67..71 => add(0, Fault::SlowDisk { node, ms: rng.about(900) }),
            71..73 => add(0, Fault::FullDisk { node, ms: rng.about(500) }),
            73..75 => add(0, Fault::ClockJump { node, by_ms: rng.between(0, 20_000) as i64 - 10_000 }),
            75..80 => {
                let replicas = self.topics.get(usize::from(tp.topic)).and_then(|topic| topic.first());
                let mut target: Vec<NodeId> = (1..=self.nodes).collect();
                rng.shuffle(&mut target);
                target.truncate(replicas.map_or(1, Vec::len));
                add(0, Fault::Reassign { tp, target: Some(target) });
                if rng.chance(300) {
                    add(rng.about(300_000), Fault::Reassign { tp, target: None });
                }
            }
            80..86 => add(0, Fault::ElectPreferred { tp }),
            86..88 => add(0, Fault::MinInsync { topic: tp.topic, to: rng.between(1, 2) as usize }),
            88..90 => add(0, Fault::Retention { tp }),
            90..92 => self.coup(rng, at),
            92..96 => {
                // Leadership moves back and forth while one node learns of it late.
                add(0, Fault::SlowMetadata { node, ms: 2_500 });
                add(20_000, Fault::Pause { node: other, ms: rng.between(1_600, 2_400) });
                add(rng.between(1_800_000, 2_600_000), Fault::ElectPreferred { tp });
            }
            _ => {
                // The leader's links are bad, then it dies.
                add(0, Fault::SlowLink { from: node, to: other, ms: 600 });
                add(rng.between(0, 600_000), Fault::SlowMetadata { node, ms: 800 });
                add(
                    rng.between(100_000, 900_000),
                    Fault::PowerLoss { nodes: vec![node], down_ms: rng.about(1_500) },
                );
            }
        }
    }
}
