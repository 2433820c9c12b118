//! The combination of features and faults that a seed picks.

use std::fmt;

use chronik_base::NodeId;
use chronik_meta::FeatureLevel;
use chronik_records::Compression;
use clap::ValueEnum;

use crate::host::{chance, pick, within};

pub const IO_TIMEOUT_MS: u64 = 2_000;
pub const STORE_URL: &str = "file:///simulated";
pub const REPLICA_LAG_MS: u64 = 4_000;

/// A period of faults, after which the cluster must become healthy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Episode {
    /// Overlapping faults and operator actions.
    Storm,
    /// One faulty node, which must not affect the others.
    FaultyNode,
    /// One disk that fails reads or writes, or is full.
    FaultyDisk,
    /// One disk that hangs.
    HungDisk,
    /// One disk pauses again and again, each time for less than its timeout.
    PausingDisk,
    /// A preferred leader cannot read its log.
    UnreadableLeader,
    /// A leader or coordinator keeps serving, unaware of its successor.
    DeposedLeader,
    /// The transaction coordinator misses its own replacement, or that of the partition leaders.
    StaleCoordinator,
    /// Leadership moves back and forth, while messages of earlier epochs are under way.
    Elections,
    /// A follower misses compaction and retention, and catches up slowly.
    LaggingFollower,
    /// Transaction markers and verifications arrive late.
    LateMarkers,
    /// The writes pause during faults, so that no later write makes up for a missed wake-up.
    Idle,
    /// A follower is elected, and then its full disk rejects records that it had queued.
    FullAfterElection,
    /// All nodes crash at once.
    Blackout,
    /// A file of a log is lost, emptied or corrupt.
    DamagedFile,
    /// Two replicas are corrupt at different offsets.
    DamagedReplicas,
    /// A node's disks are replaced, or one is missing.
    LostDisk,
    /// A node's disks return to an older state.
    RestoredDisk,
    /// Two of three voters return to a state without a topic.
    LostMetadata,
    /// The last in-sync replica loses its page cache, and starts first.
    LastReplica,
    /// A topic or another cluster is restored from the bucket, or a read replica follows it.
    Restore,
    /// A queue's topic is deleted and restored, or its cluster is restored. Then remote jobs are unreadable.
    QueueRestore,
    /// A survivor is recovered, a copy of the cluster runs, and one node may have another store.
    Ownership,
    /// Tiering is turned off while a new replica leads.
    TurnOff,
    /// The workers of a queue crash, vanish and choke on poison, sometimes during a storm.
    Queue,
    /// The upgrade is not finalized, and one node may have an earlier version until it is restarted during a storm.
    Upgrade,
    /// A link mirrors another cluster and is promoted or fails over, with faults on both sides.
    Link,
}

impl Episode {
    fn uses_bucket(&self) -> bool {
        matches!(self, Self::Restore | Self::QueueRestore | Self::Ownership | Self::TurnOff)
    }

    /// Returns whether it works with a standalone leader and this many nodes in all.
    fn suits_standalone(self, nodes: NodeId) -> bool {
        use Episode::*;
        matches!(self, Storm | Blackout)
            || nodes > 1
                && matches!(
                    self,
                    FaultyNode
                        | FaultyDisk
                        | DeposedLeader
                        | Elections
                        | LaggingFollower
                        | LateMarkers
                        | Queue
                )
    }

    fn destroys_data(self) -> bool {
        matches!(
            self,
            Self::DamagedFile
                | Self::DamagedReplicas
                | Self::LostDisk
                | Self::RestoredDisk
                | Self::LastReplica
        )
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    Events,
    /// Compacted.
    Table,
    /// Written in transactions.
    Ledger,
    /// Has a short retention.
    Expiring,
    /// Allows unclean elections.
    Lossy,
    /// This and the following topics are a link's mirrors, and exist only during its episode.
    SourceEvents,
    /// Compacted.
    SourceTable,
    /// Loses records at the source.
    SourceLossy,
}

impl Topic {
    pub fn name(self) -> &'static str {
        match self {
            Self::Events => "events",
            Self::Table => "table",
            Self::Ledger => "ledger",
            Self::Expiring => "expiring",
            Self::Lossy => "lossy",
            Self::SourceEvents => "source-events",
            Self::SourceTable => "source-table",
            Self::SourceLossy => "source-lossy",
        }
    }

    pub fn is_compacted(self) -> bool {
        matches!(self, Self::Table | Self::SourceTable)
    }

    pub fn partitions(self) -> Vec<PartitionId> {
        let count = if matches!(self, Self::Events | Self::Ledger | Self::SourceEvents) { 2 } else { 1 };
        (0..count).map(|index| PartitionId { topic: self, index }).collect()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionId {
    pub topic: Topic,
    pub index: i32,
}

impl fmt::Display for PartitionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic.name(), self.index)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupKind {
    Classic,
    Consumer,
    Streams,
    Share,
}

pub type Configs = Vec<(&'static str, String)>;

#[derive(Clone, Debug)]
pub struct Plan {
    pub episodes: Vec<Episode>,
    pub nodes: NodeId,
    /// The nodes with higher ids are observers.
    pub voters: NodeId,
    pub directories: usize,
    /// Whether the nodes have a `journal.dir`. It shares the faults of their only volume.
    pub has_journal_dir: bool,
    pub topics: Vec<Topic>,
    pub groups: Vec<GroupKind>,
    /// How often clients look a destination up although nothing failed. They then meet nodes with other metadata.
    pub refresh_percent: u64,
    pub is_tiered: bool,
    pub deletion_delay_ms: u64,
    /// False for `flush=os`.
    pub fsyncs: bool,
    /// Whether the cluster starts with data format 3, and with `features.upgrade=manual` or an old node.
    pub is_unfinalized: bool,
    /// A voter that at first registers like an earlier version, and that version's metadata level.
    pub old_node: Option<(NodeId, FeatureLevel)>,
    /// Whether one idempotent producer pipelines its requests, which have several partitions.
    pub is_pipelined: bool,
    /// The codec of half of the batches.
    pub compression: Compression,
    /// Whether node 1 is the only voter, and the others follow it.
    pub is_standalone: bool,
    /// The only node that may lose data. With one, `min.insync.replicas` is 2, so another has every committed record.
    pub victim: Option<NodeId>,
    pub settings: Configs,
}

impl Plan {
    /// With `only`, all episodes are of that kind.
    pub fn pick(only: Option<Episode>) -> Self {
        let standalone_nodes = pick(&[1, 3, 3]);
        let is_standalone =
            chance(12) && only.is_none_or(|episode| episode.suits_standalone(standalone_nodes));
        let mut kinds = Episode::value_variants().to_vec();
        kinds.retain(|episode| !is_standalone || episode.suits_standalone(standalone_nodes));
        let any = || if chance(35) { Episode::Storm } else { pick(&kinds) };
        let episodes = Vec::from_iter((0..3).map(|_| only.unwrap_or_else(any)));
        let nodes = if is_standalone { standalone_nodes } else { pick(&[3, 3, 4, 5]) };
        let upgrades = episodes.contains(&Episode::Upgrade);
        let has_victim = episodes.iter().any(|episode| episode.destroys_data())
            || chance(15) && !is_standalone && !upgrades;
        let uses_bucket = episodes.iter().any(Episode::uses_bucket);
        let restores =
            episodes.iter().any(|episode| matches!(episode, Episode::Restore | Episode::QueueRestore));
        let has_link = episodes.contains(&Episode::Link);
        let needs_features =
            episodes.iter().any(|episode| matches!(episode, Episode::Queue | Episode::UnreadableLeader));
        let is_unfinalized =
            !has_victim && !has_link && !uses_bucket && !needs_features && (upgrades || chance(15));
        let is_tiered = uses_bucket || (!is_unfinalized && chance(if has_link { 50 } else { 25 }));
        let topics = [
            (Topic::Events, true),
            (
                Topic::Table,
                episodes.contains(&Episode::LaggingFollower)
                    || episodes.contains(&Episode::RestoredDisk)
                    || chance(50),
            ),
            (
                Topic::Ledger,
                restores
                    || episodes.contains(&Episode::LateMarkers)
                    || episodes.contains(&Episode::StaleCoordinator)
                    || chance(50),
            ),
            (Topic::Expiring, chance(25)),
            (Topic::Lossy, !has_victim && chance(20)),
        ];
        let mut groups = vec![GroupKind::Classic, GroupKind::Consumer, GroupKind::Streams, GroupKind::Share];
        groups.retain(|_| chance(35));
        let directories = if is_unfinalized { 1 } else { pick(&[1, 1, 2, 2, 3]) };
        let mut plan = Self {
            nodes,
            voters: if is_standalone {
                1
            } else if nodes == 5 && chance(40) {
                5
            } else {
                3
            },
            is_standalone,
            old_node: (is_unfinalized && !is_standalone && chance(60))
                .then(|| (pick(&[1, 2, 3]), pick(&[3, 5, 6]))),
            is_pipelined: chance(40),
            compression: pick(&[
                Compression::None,
                Compression::Gzip,
                Compression::Snappy,
                Compression::Lz4,
                Compression::Zstd,
            ]),
            directories,
            has_journal_dir: directories == 1 && chance(40),
            topics: topics.into_iter().filter_map(|(topic, exists)| exists.then_some(topic)).collect(),
            groups,
            refresh_percent: if episodes.contains(&Episode::StaleCoordinator) {
                100
            } else {
                pick(&[2, 10, 10, 60])
            },
            is_tiered,
            deletion_delay_ms: if restores { 7 * 24 * 3_600_000 } else { pick(&[0, 3_000]) },
            fsyncs: !episodes.contains(&Episode::LastReplica) && chance(85),
            is_unfinalized,
            victim: has_victim.then(|| 1 + within(0..nodes as u64) as NodeId),
            episodes,
            settings: Vec::new(),
        };
        plan.settings = plan.pick_settings();
        plan
    }

    pub fn finalizes_manually(&self) -> bool {
        self.settings.iter().any(|(name, _)| *name == "features.upgrade")
    }

    pub fn partitions(&self) -> Vec<PartitionId> {
        self.topics.iter().flat_map(|topic| topic.partitions()).collect()
    }

    /// The intervals are short and the segments small, so that all background work happens within a seed.
    fn pick_settings(&self) -> Configs {
        let numbers = [
            ("min.insync.replicas", if self.victim.is_some() { 2 } else { pick(&[1, 2, 2]) }),
            ("log.dir.io.timeout.ms", IO_TIMEOUT_MS),
            ("replica.lag.time.max.ms", REPLICA_LAG_MS),
            ("leader.imbalance.check.interval.seconds", pick(&[3, 300])),
            ("checkpoint.interval.ms", pick(&[700, 3_000, 30_000])),
            ("journal.memory.bytes", 1 << 20),
            ("journal.direct.bytes", pick(&[300, 4_000, 64 << 10])),
            ("max.open.files", pick(&[16, 2_048])),
            ("log.segment.bytes", pick(&[6_000, 20_000, 100_000])),
            ("log.index.interval.bytes", pick(&[200, 4_096])),
            ("log.retention.check.interval.ms", 1_000),
            ("log.cleaner.backoff.ms", 500),
            ("log.scrubber.interval.ms", pick(&[10_000, 3_600_000])),
            ("offsets.topic.num.partitions", 2),
            ("offsets.topic.segment.bytes", 8_000),
            ("transaction.state.log.num.partitions", 1),
            ("transaction.state.log.segment.bytes", 8_000),
            ("group.share.min.record.lock.duration.ms", 2_000),
            ("group.share.record.lock.duration.ms", 2_000),
            ("group.share.max.delivery.count.limit", 25),
            ("remote.segment.bytes", pick(&[2_000, 50_000, 4 << 20])),
            ("remote.deletion.delay.ms", self.deletion_delay_ms),
            ("remote.upload.interval.ms", pick(&[500, 1_000, 2_000])),
            ("remote.cache.disk.bytes", if chance(80) { 1 << 20 } else { 0 }),
        ];
        let texts = [
            ("flush", "os", !self.fsyncs),
            ("features.upgrade", "manual", self.is_unfinalized && (self.old_node.is_none() || chance(30))),
            ("fetch.verify.crcs", "true", self.victim.is_some()),
            ("remote.storage.url", STORE_URL, self.is_tiered),
        ];
        let texts = texts.into_iter().filter(|text| text.2).map(|(name, value, _)| (name, value.to_owned()));
        numbers.into_iter().map(|(name, value)| (name, value.to_string())).chain(texts).collect()
    }

    pub fn pick_topic_configs(&self, topic: Topic) -> Configs {
        let mut configs = match topic {
            Topic::Events | Topic::Ledger => vec![],
            Topic::SourceEvents | Topic::SourceLossy => vec![("segment.ms", "1500")],
            Topic::SourceTable => vec![("min.cleanable.dirty.ratio", "0.01"), ("segment.ms", "1500")],
            Topic::Table => vec![
                ("cleanup.policy", "compact"),
                ("delete.retention.ms", "300"),
                ("min.cleanable.dirty.ratio", "0.01"),
                ("segment.ms", "700"),
            ],
            Topic::Expiring => vec![("retention.ms", "4000"), ("segment.ms", "1000")],
            Topic::Lossy => vec![("unclean.leader.election.enable", "true"), ("min.insync.replicas", "1")],
        };
        if self.is_tiered && (chance(75) || self.episodes.iter().any(Episode::uses_bucket)) {
            configs.push(("remote.storage.enable", "true"));
            configs.extend((!topic.is_compacted()).then_some(("local.retention.ms", "2000")));
        }
        configs.into_iter().map(|(name, value)| (name, value.to_owned())).collect()
    }
}
