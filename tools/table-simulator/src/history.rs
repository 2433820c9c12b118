//! One seed: producers and faults, then a quiet time in which the table must become complete and small.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_base::NodeId;
use chronik_meta::Command;
use chronik_simulation_host::reach::reach;
use chronik_simulation_host::{chance, ensure, pick, trace, within};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::backup::Backup;
use crate::catalog::write_as_another;
use crate::check::Checker;
use crate::node::{Network, RunningNode};
use crate::world::{NODES, PARTITIONS, SharedWorld, TOPIC, World};

const STEP: Duration = Duration::from_millis(250);
const FAULTY_STEPS: u32 = 240;
/// After the faults: the longest pause, a read's timeout and the longest backoff.
const RECOVERY_STEPS: u32 = 4 * 130;
/// The clocks' skew, and several periods of maintenance.
const MAINTENANCE_STEPS: u32 = 4 * 200;
/// Until the rounds and requests of stopped nodes have ended.
const SHUTDOWN: Duration = Duration::from_secs(120);

/// How a seed removes records before the table has them. Its kinds are not mixed, as each hides the other.
#[derive(Clone, Copy, PartialEq)]
enum RecordLoss {
    None,
    /// Trims, and compaction beyond the hold.
    Deletions,
    UncleanElections,
    /// The metadata and the logs go back to a backup.
    Restore,
}

struct History {
    world: SharedWorld,
    network: Network,
    nodes: BTreeMap<NodeId, RunningNode>,
    is_external: bool,
    loss: RecordLoss,
    /// Each partition loses records once.
    has_lost: [bool; PARTITIONS],
    /// The records that were deleted after the table's start. It must have or count each.
    deleted: Vec<usize>,
    /// Each returns the number of records before it, if it succeeds.
    syncs: JoinSet<Option<usize>>,
    checker: Checker,
    /// Of the table after a restore.
    generation_min: usize,
}

pub async fn simulate(seed: u64) -> String {
    let mut history = History {
        world: World::new(pick(&[1, 2, 4])),
        network: Network::default(),
        nodes: BTreeMap::new(),
        is_external: seed % 2 == 1,
        loss: [RecordLoss::None, RecordLoss::Deletions, RecordLoss::Restore, RecordLoss::UncleanElections]
            [(seed / 2 % 4) as usize],
        has_lost: [false; PARTITIONS],
        deleted: Vec::new(),
        syncs: JoinSet::new(),
        checker: Checker::default(),
        generation_min: 0,
    };
    NODES.into_iter().for_each(|node| history.restart(node));
    history.run_with_faults(FAULTY_STEPS / 2).await;
    if history.loss == RecordLoss::Restore {
        history.restore_a_backup().await;
    }
    history.run_with_faults(FAULTY_STEPS / 2).await;
    history.world.lock().fault_percent = 0;
    for _ in 0..RECOVERY_STEPS {
        history.step(false).await;
    }
    history.check_complete();
    for _ in 0..MAINTENANCE_STEPS {
        history.step(false).await;
    }
    history.check_maintained()
}

impl History {
    fn restart(&mut self, node: NodeId) {
        self.nodes.insert(node, RunningNode::start(&self.world, &self.network, node, self.is_external));
    }

    async fn run_with_faults(&mut self, steps: u32) {
        for _ in 0..steps {
            self.act();
            self.step(true).await;
        }
    }

    async fn restore_a_backup(&mut self) {
        while self.world.lock().image.table(TOPIC).is_none_or(|table| table.progress.generation == 0) {
            self.run_with_faults(1).await;
        }
        let backup = Backup::take(&self.world.lock());
        // The nodes were stopped for it, so the logs will begin the same epochs at the same offsets twice.
        if chance(70) {
            self.world.lock().begin_epochs();
        }
        self.run_with_faults(1 << within(2..7)).await;
        self.syncs = JoinSet::new();
        self.nodes.clear();
        sleep(SHUTDOWN).await;
        self.generation_min = self.checker.check(&self.world.lock()).sizes[0][0];
        backup.restore(&mut self.world.lock());
        NODES.into_iter().for_each(|node| self.restart(node));
    }

    fn act(&mut self) {
        let (shared, partition, node) =
            (self.world.clone(), within(0..PARTITIONS as u64) as usize, pick(&NODES));
        let mut guard = shared.lock();
        let world = &mut *guard;
        if chance(35) {
            world.logs[partition].append(partition, &mut world.records);
        }
        match within(0..100) {
            0..3 => world.elect(partition, node),
            // The committer is deposed in the middle of its work.
            3..5 => {
                let until = Instant::now() + Duration::from_millis(within(500..25_000));
                let committer = world.leader(0);
                world.nodes.get_mut(&committer).unwrap().paused_until = until;
                (0..PARTITIONS).for_each(|partition| world.elect(partition, committer % 3 + 1));
            }
            5..7 => {
                drop(guard);
                trace::note(format_args!("n{node} crashes"));
                self.restart(node);
            }
            7..17 => write_as_another(world),
            17..19 => {
                let (tables, count) = (self.nodes[&node].tables.clone(), world.records.len());
                self.syncs.spawn(async move { tables.sync("t").await.ok().map(|()| count) });
            }
            19 if chance(30) => {
                let changes =
                    vec![("table.partitioning".to_owned(), Some(pick(&["day", "none"]).to_owned()))];
                world.commit(&Command::AlterTopicConfigs { topic: TOPIC, changes }).unwrap();
            }
            // Retention deletes all that the metadata allows.
            20..30 if self.loss != RecordLoss::UncleanElections => {
                let allowed = world.image.table(TOPIC).map_or(0, |table| table.next_offset(partition as i32));
                world.logs[partition].start = allowed.max(world.logs[partition].start);
            }
            30..34
                if matches!(self.loss, RecordLoss::Deletions | RecordLoss::UncleanElections)
                    && world.records.len() > 40
                    && !self.has_lost[partition] =>
            {
                self.has_lost[partition] = true;
                self.lose_records(world, partition, node);
            }
            _ => {}
        }
    }

    fn lose_records(&mut self, world: &mut World, partition: usize, leader: NodeId) {
        let next = world.image.table(TOPIC).and_then(|table| table.progress.next_offsets.get(partition));
        let is_counted = self.loss == RecordLoss::Deletions && next.is_some_and(|next| *next >= 0);
        if self.loss == RecordLoss::UncleanElections {
            world.elect(partition, leader);
        }
        let log = &mut world.logs[partition];
        let lost = match self.loss {
            RecordLoss::Deletions if chance(60) => log.compact(),
            RecordLoss::Deletions => {
                log.start = log.end();
                Vec::from_iter(Some(0..log.end()))
            }
            _ => {
                log.lose_tail();
                Vec::from_iter(Some(log.end()..i64::MAX))
            }
        };
        for (index, record) in world.records.iter_mut().enumerate() {
            if record.partition == partition && lost.iter().any(|lost| lost.contains(&record.offset)) {
                record.is_excused = true;
                self.deleted.extend(is_counted.then_some(index));
            }
        }
    }

    async fn step(&mut self, has_faults: bool) {
        sleep(STEP).await;
        let mut world = self.world.lock();
        for node in NODES {
            if world.nodes[&node].paused_until <= Instant::now() && (!has_faults || chance(50)) {
                world.update_view(node);
            }
        }
        let synced = std::iter::from_fn(|| self.syncs.try_join_next()).filter_map(Result::unwrap).max();
        // Until its first change, the built-in catalog names a state whose files may be deleted.
        let is_outdated = world.image.table(TOPIC).map(|table| table.version) == world.restored_version;
        if (synced.is_some() || chance(if has_faults { 25 } else { 3 })) && !is_outdated {
            let content = self.checker.check(&world);
            let generation = content.sizes.first().map_or(0, |sizes| sizes[0]);
            ensure!(generation >= self.generation_min, "the table has gone back to generation {generation}");
            content.require(&world, synced.unwrap_or(0), "after a sync");
            synced.inspect(|_| reach("a sync succeeded"));
        }
    }

    fn check_complete(&mut self) {
        let world = self.world.lock();
        let content = self.checker.check(&world);
        content.require(&world, world.records.len(), "after the faults");
        let progress = &world.image.table(TOPIC).unwrap().progress;
        let ends = Vec::from_iter(world.logs.iter().map(|log| log.end()));
        ensure!(
            progress.next_offsets == ends,
            "the metadata has the offsets {:?}, not {ends:?}",
            progress.next_offsets
        );
        ensure!(
            progress.rows + progress.dead_letters == content.records.len() as u64,
            "the metadata has other counts"
        );
        ensure!(
            self.loss == RecordLoss::Deletions || progress.skipped_offsets == 0,
            "offsets count as skipped"
        );
        let lacking = self.deleted.iter().filter(|index| !content.records.contains(index)).count() as u64;
        ensure!(
            lacking <= progress.skipped_offsets,
            "the table lacks {lacking} deleted records, and counts fewer"
        );
    }

    fn check_maintained(&mut self) -> String {
        self.check_complete();
        let mut figures = self.nodes.values().flat_map(|node| node.tables.figures());
        ensure!(!figures.any(|one| one.is_failing), "the table is reported as failing");
        let world = self.world.lock();
        let content = self.checker.check(&world);
        for [_, snapshots, manifests, files] in content.sizes.iter().copied() {
            ensure!(snapshots <= 2, "{snapshots} snapshots have not expired");
            // With tiny capacities, a manifest is full with 12 files.
            ensure!(manifests <= 2 + files / 6, "{manifests} manifests of {files} files are not merged");
        }
        for key in world.objects.keys().filter(|key| !content.used.contains(*key)) {
            let generation: usize = key.rsplit('/').next().unwrap()[..10].parse().unwrap();
            let is_dead_letters = key.contains("/dead-letters/") && !key.contains("/new/");
            ensure!(generation >= content.sizes[usize::from(is_dead_letters)][0], "the orphan {key} remains");
        }
        format!("{} records, {:?}", content.records.len(), content.sizes)
    }
}
