//! Fault injection: the kinds of faults, their preconditions, and how each begins and ends.

use super::cluster::Cluster;
use super::network::Network;
use super::{Mode, PARTITIONS, TOPIC, compacted, leaders};
use anyhow::Result;
use chronik_base::Random;
use chronik_node_launcher::Signal;
use std::collections::BTreeSet;
use std::time::Duration;

/// The maximum time for the cluster to recover.
pub const WHOLE_WITHIN: Duration = Duration::from_secs(60);

/// Kinds of faults.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, clap::ValueEnum)]
pub enum FaultKind {
    /// `kill -9`, then a delayed restart.
    Kill,
    /// SIGSTOP, then a delayed SIGCONT.
    Pause,
    /// A one-way network partition between two nodes.
    CutOneWay,
    /// A network partition between two nodes.
    Cut,
    /// A node is partitioned from all other nodes, but not from clients.
    Isolate,
    /// A node's outbound bandwidth is limited.
    Slow,
    /// A node's disk is full to the last block.
    FullDisk,
    /// A node restarts with an empty disk.
    Wipe,
    /// SIGTERM, then a delayed restart.
    Term,
    /// A rolling restart with SIGTERM.
    Rolling,
    /// Partitions lose a replica and regain it in a different position.
    Reassign,
    /// Preferred leaders are elected.
    Elect,
    /// One node becomes the coordinator of all groups and transactions, then coordinators are rebalanced.
    Coordinators,
    /// Requests to the object store fail on all nodes. No node starts meanwhile, because it would reject the directory.
    StoreOutage,
}

impl FaultKind {
    pub const ALL: [Self; 14] = [
        Self::Kill,
        Self::Pause,
        Self::CutOneWay,
        Self::Cut,
        Self::Isolate,
        Self::Slow,
        Self::FullDisk,
        Self::Wipe,
        Self::Term,
        Self::Rolling,
        Self::Reassign,
        Self::Elect,
        Self::Coordinators,
        Self::StoreOutage,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill -9",
            Self::Pause => "SIGSTOP",
            Self::CutOneWay => "cut one way",
            Self::Cut => "cut",
            Self::Isolate => "isolated",
            Self::Slow => "slow link",
            Self::FullDisk => "full disk",
            Self::Wipe => "wiped",
            Self::Term => "SIGTERM",
            Self::Rolling => "rolling restart",
            Self::Reassign => "reassign",
            Self::Elect => "elect",
            Self::Coordinators => "coordinators",
            Self::StoreOutage => "store outage",
        }
    }

    /// Returns the goal for the longest acknowledgement gap, for three voters with default settings.
    pub fn goal(self, has_tuned_clients: bool) -> Option<Duration> {
        match self {
            Self::Kill => Some(Duration::from_secs(1)),
            // By default clients wait 30 s or more for a silent node, and 100 ms or more before a retry.
            Self::Pause | Self::Term | Self::Rolling if !has_tuned_clients => None,
            Self::CutOneWay | Self::Cut | Self::Isolate if !has_tuned_clients => Some(Duration::from_secs(3)),
            Self::Pause | Self::CutOneWay | Self::Cut | Self::Isolate => Some(Duration::from_millis(2500)),
            Self::Term | Self::Rolling => Some(Duration::from_millis(100)),
            Self::Slow
            | Self::FullDisk
            | Self::Wipe
            | Self::Reassign
            | Self::Elect
            | Self::Coordinators
            | Self::StoreOutage => None,
        }
    }

    fn needs_links(self) -> bool {
        matches!(self, Self::CutOneWay | Self::Cut | Self::Isolate | Self::Slow)
    }

    /// Returns whether this fault may overlap with a fault on another node.
    fn goes_along(self) -> bool {
        matches!(
            self,
            Self::Pause
                | Self::CutOneWay
                | Self::Slow
                | Self::Reassign
                | Self::Elect
                | Self::Coordinators
                | Self::StoreOutage
        )
    }

    /// Returns the range of durations, in milliseconds.
    fn lasts(self) -> std::ops::Range<u64> {
        match self {
            Self::Pause => 500..5000,
            Self::Kill | Self::Term => 200..4000,
            Self::FullDisk | Self::Coordinators => 1000..4000,
            Self::Wipe => 100..1000,
            Self::CutOneWay | Self::Cut | Self::Isolate | Self::Slow | Self::Reassign => 1000..7000,
            Self::Rolling | Self::Elect => 0..500,
            Self::StoreOutage => 2000..10_000,
        }
    }
}

/// Returns the fault kinds that this run skips, with the reasons. Printed at the start.
pub fn skipped(cluster: &Cluster) -> Vec<(FaultKind, &'static str)> {
    let reason = |kind: FaultKind| {
        if kind.needs_links() && cluster.network != Network::Namespaces {
            Some("needs network namespaces")
        } else if kind == FaultKind::FullDisk && cluster.disks.is_empty() {
            Some("needs per-node file systems")
        } else if kind == FaultKind::Wipe && cluster.mode == Mode::Raft && cluster.nodes.len() < 3 {
            Some("two voters cannot tolerate the loss of one")
        } else if kind == FaultKind::Reassign && cluster.nodes.len() < 3 {
            Some("needs a third node")
        } else if kind == FaultKind::StoreOutage && cluster.bucket.is_none() {
            Some("needs --tiered")
        } else {
            None
        }
    };
    FaultKind::ALL.into_iter().filter_map(|kind| Some((kind, reason(kind)?))).collect()
}

/// One fault.
#[derive(Clone, Debug)]
pub struct Fault {
    pub kind: FaultKind,
    pub node: usize,
    /// The other end of the link, or the replica that is removed.
    other: usize,
    /// The rate of a slow link in kbit/s, or the first partition to reassign.
    amount: u32,
    pub lasts: Duration,
}

impl Fault {
    /// Draws a random fault of one of these kinds.
    pub fn draw(random: &mut Random, kinds: &[FaultKind], cluster: &Cluster) -> Option<Self> {
        let kind = *random.choose(kinds)?;
        let nodes = cluster.nodes.len();
        // The only voter's disk must survive, because the metadata depends on it. Only the follower that uses `--join`
        // may be wiped: the others would serve clients as a separate cluster until invited.
        let first = if kind == FaultKind::Wipe && cluster.mode == Mode::Followers { nodes } else { 1 };
        let node = first + random.index(nodes + 1 - first);
        let other = (node + random.index(nodes - 1)) % nodes + 1;
        let amount = random.within(500..8000) as u32;
        Some(Self { kind, node, other, amount, lasts: Duration::from_millis(random.within(kind.lasts())) })
    }

    /// Draws a fault that may overlap with this one.
    pub fn draw_beside(&self, random: &mut Random, kinds: &[FaultKind], cluster: &Cluster) -> Option<Self> {
        let kinds: Vec<FaultKind> =
            kinds.iter().copied().filter(|kind| kind.goes_along() && *kind != self.kind).collect();
        // A wiped node counts as failed, so the remaining nodes must stay healthy.
        if matches!(self.kind, FaultKind::Wipe | FaultKind::Rolling) {
            return None;
        }
        Self::draw(random, &kinds, cluster).filter(|fault| fault.node != self.node)
    }

    pub fn describe(&self) -> String {
        let (name, node, other) = (self.kind.name(), self.node, self.other);
        match self.kind {
            FaultKind::CutOneWay => format!("{name} {node}→{other}"),
            FaultKind::Cut => format!("{name} {node}↔{other}"),
            FaultKind::Slow => format!("{name} of {node}, {} kbit/s", self.amount),
            FaultKind::Rolling | FaultKind::Elect | FaultKind::StoreOutage => name.to_owned(),
            FaultKind::Reassign => format!("{name} {:?} off {other}", self.moving()),
            _ => format!("{name} {node}"),
        }
    }

    pub fn begin(&self, cluster: &mut Cluster) -> Result<()> {
        let network = cluster.network;
        match self.kind {
            FaultKind::Kill => cluster.node(self.node)?.kill(),
            FaultKind::Pause => {
                cluster.paused.insert(self.node);
                cluster.node(self.node)?.signal(Signal::STOP)
            }
            FaultKind::CutOneWay => network.cut(self.node, self.other),
            FaultKind::Cut => network.cut(self.node, self.other).and(network.cut(self.other, self.node)),
            FaultKind::Isolate => self.links(cluster).try_for_each(|(from, to)| network.cut(from, to)),
            FaultKind::Slow => network.slow(self.node, self.amount, 2000),
            FaultKind::FullDisk => cluster.disk(self.node)?.fill(),
            FaultKind::Wipe => {
                let node = cluster.node(self.node)?;
                node.kill()?;
                node.wipe()
            }
            FaultKind::Term => cluster.node(self.node)?.stop(),
            FaultKind::Rolling => {
                for number in 1..=cluster.nodes.len() {
                    let node = cluster.node(number)?;
                    node.stop()?;
                    node.spawn()?;
                    node.wait_ready()?;
                    cluster.wait_in_sync(WHOLE_WITHIN)?;
                }
                Ok(())
            }
            FaultKind::Reassign => self.reassign(cluster, false),
            FaultKind::Elect => leaders::elect(cluster, &[]),
            FaultKind::Coordinators => leaders::coordinate(cluster, Some(self.node)),
            FaultKind::StoreOutage => cluster.bucket()?.set_available(false),
        }
    }

    pub fn end(&self, cluster: &mut Cluster) -> Result<()> {
        let network = cluster.network;
        match self.kind {
            FaultKind::Kill | FaultKind::Wipe | FaultKind::Term => cluster.node(self.node)?.spawn(),
            FaultKind::Pause => {
                cluster.paused.remove(&self.node);
                cluster.node(self.node)?.signal(Signal::CONT)
            }
            FaultKind::CutOneWay => network.join(self.node, self.other),
            FaultKind::Cut => network.join(self.node, self.other).and(network.join(self.other, self.node)),
            FaultKind::Isolate => self.links(cluster).try_for_each(|(from, to)| network.join(from, to)),
            FaultKind::Slow => network.full_speed(self.node),
            FaultKind::FullDisk => {
                cluster.disk(self.node)?.free()?;
                let node = cluster.node(self.node)?;
                // A node may exit on a full disk, and must then be restarted.
                if node.ended().is_some() { node.spawn() } else { Ok(()) }
            }
            FaultKind::Reassign => self.reassign(cluster, true),
            FaultKind::Coordinators => leaders::coordinate(cluster, None),
            FaultKind::StoreOutage => cluster.bucket()?.set_available(true),
            FaultKind::Rolling | FaultKind::Elect => Ok(()),
        }
    }

    fn links(&self, cluster: &Cluster) -> impl Iterator<Item = (usize, usize)> + use<> {
        let node = self.node;
        let others = (1..=cluster.nodes.len()).filter(move |other| *other != node);
        others.flat_map(move |other| [(node, other), (other, node)])
    }

    fn moving(&self) -> Vec<usize> {
        (0..4).map(|at| (self.amount as usize + at * 5) % PARTITIONS).collect()
    }

    /// Removes a replica from some partitions, or restores it as the preferred leader.
    fn reassign(&self, cluster: &Cluster, back: bool) -> Result<()> {
        let mut replicas: Vec<usize> = (1..=cluster.nodes.len()).filter(|node| *node != self.other).collect();
        if back {
            replicas.insert(0, self.other);
        }
        let replicas = replicas.iter().map(usize::to_string).collect::<Vec<_>>().join(",");
        let compacted: BTreeSet<usize> =
            self.moving().iter().map(|partition| partition % compacted::PARTITIONS).collect();
        for (topic, partitions) in [(TOPIC, self.moving()), (compacted::TOPIC, Vec::from_iter(compacted))] {
            let targets: Vec<String> =
                partitions.iter().map(|partition| format!("{partition}={replicas}")).collect();
            let mut words = vec!["topic", "reassign", topic, "--timeout", "20", "--replicas"];
            words.extend(targets.iter().map(String::as_str));
            cluster.command(&words)?;
        }
        Ok(())
    }
}
