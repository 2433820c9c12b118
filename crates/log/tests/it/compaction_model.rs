//! Random histories of a compacted partition with three replicas, checked against a model of compaction.
//!
//! The logs are real, on simulated disks. One thread decides leadership, ISR membership and outages. Every replica must
//! have:
//!
//! - nothing that was not appended;
//! - every uncommitted record;
//! - the latest record of each key, and no deleted key;
//! - a log end that a reader can reach;
//! - the last sequence of each producer.
//!
//! The injected bugs in [`Mutant`] show that the checks are effective.
//!
//! `SEEDS=1..3000 cargo test -p chronik-log --test it -- --ignored compaction_of_many_seeds` explores; `SEEDS=17`
//! repeats one.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use bytes::Bytes;
use chronik_log::{
    BatchOrigin, CleanupPolicy, DataDir, LogListener, LogManager, LogOptions, LogProgress, PartitionLog,
    PartitionOptions,
};
use chronik_records::{Batch, BatchBuilder, BatchOptions, Compression};
use chronik_simulated_disk::{Crash, SimulatedDisk};

use crate::common::*;

const REPLICAS: usize = 3;
const DELETE_RETENTION_MS: i64 = 1_000;

/// Bugs that a user of the log could have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mutant {
    /// Tombstones are removed while a replica copies the values that they delete.
    ForgetCopies,
    /// A returning replica resumes where it was, regardless of deletions since.
    KeepStaleCopy,
    /// Batches without records are not copied.
    SkipEmptyBatches,
    /// Unreplicated records count as committed.
    SettleAll,
}

#[derive(Clone, PartialEq, Eq)]
struct Entry {
    key: u64,
    value: Option<Vec<u8>>,
}

impl std::fmt::Debug for Entry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.value {
            Some(value) => {
                write!(f, "{}={}*{}", self.key, value.len(), value.first().copied().unwrap_or(b'-') as char)
            }
            None => write!(f, "{} deleted", self.key),
        }
    }
}

/// A replica's state from the leader's view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    InSync,
    Copying,
    Away,
}

/// Reports the replicas for which tombstones are retained.
struct Copies(AtomicI64);

impl LogListener for Copies {
    fn on_written(&self, _: &[LogProgress]) {}
    fn on_flushed(&self, _: &[LogProgress]) {}
    fn on_failed(&self, _: &[LogProgress], error: &str) {
        panic!("{error}");
    }
    fn copied_from(&self, _: &Arc<PartitionLog>) -> i64 {
        self.0.load(Ordering::SeqCst)
    }
}

struct Replica {
    disk: SimulatedDisk,
    copies: Arc<Copies>,
    manager: Arc<LogManager>,
    log: Arc<PartitionLog>,
    standing: Standing,
}

impl Replica {
    fn open(disk: SimulatedDisk, standing: Standing) -> Self {
        let copies = Arc::new(Copies(AtomicI64::new(i64::MAX)));
        let options = LogOptions {
            direct_bytes: 700,
            without: BY_SIZE,
            journal_segment_bytes: 256 << 10,
            flush_ms: 60_000,
            checkpoint_interval_ms: 600_000,
            is_replicated: true,
            ..LogOptions::default()
        };
        let dir = DataDir::unlocked(Path::new("/data"));
        let (manager, summary) =
            LogManager::open(dir, Arc::new(disk.clone()), Arc::new(RealClock), options, copies.clone())
                .unwrap();
        assert!(summary.offline.is_empty(), "{summary:?}");
        manager.set_cleaner(cleaner_with_key_map(1_000));
        let options = topic(PartitionOptions {
            segment_bytes: 1_500,
            index_interval_bytes: 200,
            cleanup: CleanupPolicy { delete: false, compact: true },
            delete_retention_ms: DELETE_RETENTION_MS,
            min_cleanable_dirty_ratio: 0.01,
            max_compaction_lag_ms: 5_000,
            ..PartitionOptions::default()
        });
        let log = manager.create_partition(key(0), options).unwrap();
        Self { disk, copies, manager, log, standing }
    }

    fn flush(&self) {
        self.manager.request_flush();
        self.manager.kick();
        until(|| self.log.flushed_offset() >= self.log.log_end_offset());
    }
}

fn until(done: impl Fn() -> bool) {
    for _ in 0..200_000 {
        if done() {
            return;
        }
        std::thread::sleep(std::time::Duration::from_micros(50));
    }
    panic!("it takes too long");
}

/// The possible steps, with their relative weights.
type Steps = [(u64, Step); 10];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Append,
    /// A replica copies a number of pieces of bounded size.
    Copy(u64, u64),
    Flush,
    Clean,
    Wait,
    Restart,
    Elect,
    Leave,
    Return,
    Delete,
}

/// A bit of everything.
const MIXED: Steps = [
    (40, Step::Append),
    (22, Step::Copy(6, 2_000)),
    (4, Step::Flush),
    (18, Step::Clean),
    (5, Step::Wait),
    (3, Step::Restart),
    (2, Step::Elect),
    (2, Step::Leave),
    (3, Step::Return),
    (1, Step::Delete),
];

/// Replicas come and go, and copy slowly while tombstones go.
const COPIES: Steps = [
    (24, Step::Append),
    (24, Step::Copy(1, 400)),
    (6, Step::Flush),
    (24, Step::Clean),
    (10, Step::Wait),
    (1, Step::Restart),
    (1, Step::Elect),
    (3, Step::Leave),
    (7, Step::Return),
    (0, Step::Delete),
];

struct History {
    random: Random,
    steps: Steps,
    /// A few hot keys are overwritten constantly, while many others rarely change.
    keys: u64,
    /// Keys that the cleaner's key map holds.
    key_map: usize,
    mutant: Option<Mutant>,
    replicas: Vec<Replica>,
    leader: usize,
    epoch: i32,
    now_ms: i64,
    high_watermark: i64,
    /// Everything that the leader holds or held, by offset.
    entries: BTreeMap<i64, Entry>,
    /// The producer and the last sequence of each batch of an idempotent one, by last offset.
    sequences: BTreeMap<i64, (i64, i32)>,
    story: Vec<String>,
}

impl History {
    fn new(seed: u64, mutant: Option<Mutant>) -> Self {
        let replica = |n| Replica::open(SimulatedDisk::new(seed * 31 + n), Standing::InSync);
        let mut new = Self {
            random: Random::new(seed),
            steps: if seed.is_multiple_of(2) { MIXED } else { COPIES },
            keys: if seed.is_multiple_of(2) { 6 } else { 40 },
            key_map: [1_000, 1, 3][seed as usize % 3],
            mutant,
            replicas: (0..REPLICAS as u64).map(replica).collect(),
            leader: 0,
            epoch: 0,
            now_ms: 100_000,
            high_watermark: 0,
            entries: BTreeMap::new(),
            sequences: BTreeMap::new(),
            story: Vec::new(),
        };
        new.replicas[0].log.begin_epoch(0);
        new.settle();
        new
    }

    fn trace(&mut self, what: String) {
        self.story.push(what);
    }

    fn last_sequence(&self, producer: i64) -> i32 {
        self.sequences.values().rev().find(|(id, _)| *id == producer).map_or(-1, |(_, last)| *last)
    }

    fn append(&mut self) {
        let mut producer = self.random.below(6) as i64;
        let in_flight = self.sequences.range(self.high_watermark..).filter(|(_, (id, _))| *id == producer);
        if in_flight.count() >= 5 {
            // An idempotent producer waits for acknowledgements before sending more, so use another one.
            producer = 5;
        }
        let count = 1 + self.random.below(4) as i32;
        let first = self.last_sequence(producer) + 1;
        let compression =
            [Compression::None, Compression::None, Compression::Lz4][self.random.below(3) as usize];
        let mut options = BatchOptions { encoding: compression.into(), ..BatchOptions::default() };
        let is_idempotent = producer < 3;
        if is_idempotent {
            options =
                BatchOptions { producer_id: producer, producer_epoch: 0, base_sequence: first, ..options };
        }
        let mut builder = BatchBuilder::new(options);
        let mut entries = Vec::new();
        for _ in 0..count {
            let key = self.random.below(self.keys);
            let is_large = count == 1 && self.random.below(8) == 0;
            let size = if is_large { 900 } else { self.random.below(40) } as usize;
            let value = (self.random.below(3) > 0).then(|| vec![b'a' + (self.random.below(26) as u8); size]);
            builder.append(self.now_ms, Some(&key.to_be_bytes()), value.as_deref(), &[]).unwrap();
            entries.push(Entry { key, value });
        }
        let log = &self.replicas[self.leader].log;
        let appended = log.append_leader(builder.finish().unwrap(), self.epoch, self.now_ms);
        let appended = appended.unwrap_or_else(|e| panic!("producer {producer} at sequence {first}: {e}"));
        assert!(!appended.duplicate, "sequence {first} of producer {producer} is new");
        let by = if is_idempotent { format!("producer {producer} at {first}") } else { "others".to_owned() };
        self.trace(format!(
            "append {}..={} of {by}: {entries:?}",
            appended.base_offset, appended.last_offset
        ));
        for (offset, entry) in (appended.base_offset..).zip(entries) {
            self.entries.insert(offset, entry);
        }
        if is_idempotent {
            self.sequences.insert(appended.last_offset, (producer, first + count - 1));
        }
    }

    /// Copies some missing batches to a replica, as its leader would send them.
    fn copy(&mut self, to: usize, rounds: u64, most: u64) {
        if to == self.leader || self.replicas[to].standing == Standing::Away {
            return;
        }
        let leader = self.replicas[self.leader].log.clone();
        let log = self.replicas[to].log.clone();
        if log.log_end_offset() < leader.log_start_offset() {
            // The stream ends where there is nothing to send.
            self.subscribe(to);
        }
        let mut next = log.log_end_offset();
        for _ in 0..rounds {
            let end = leader.written_offset();
            if next >= end {
                break;
            }
            let most = 100 + self.random.below(most) as usize;
            let plan = leader.read(next.max(leader.log_start_offset()), most, end, true).unwrap();
            assert!(plan.next_offset > next, "nothing is read at {next} of {leader:?}");
            let mut bytes = Bytes::from(concatenate(&plan.chunks));
            if self.mutant == Some(Mutant::SkipEmptyBatches) {
                bytes = with_records(&bytes);
            }
            if !bytes.is_empty() {
                // As the broker does it.
                let base = Batch::parse(&bytes).unwrap().header().base_offset;
                if log.size() == 0 && base < log.log_end_offset() {
                    log.reset_to(base).unwrap();
                }
                let is_history = plan.next_offset < self.high_watermark;
                log.append(bytes, BatchOrigin::Leader { epoch: self.epoch, is_history }).unwrap();
            }
            next = plan.next_offset;
        }
        self.replicas[to].flush();
        let start = leader.log_start_offset().min(self.high_watermark);
        if start > log.log_start_offset() && start <= log.log_end_offset() {
            log.delete_records(start).unwrap();
        }
        let is_whole = next >= leader.log_end_offset();
        if is_whole {
            self.replicas[to].standing = Standing::InSync;
        }
        self.trace(format!("{to} copies up to {next}, {:?}", self.replicas[to].standing));
        self.settle();
    }

    /// Updates the high watermark and the logs' view of each other.
    fn settle(&mut self) {
        let in_sync = self.replicas.iter().filter(|r| r.standing == Standing::InSync);
        let committed = in_sync.map(|r| r.log.flushed_offset()).min().unwrap_or(0);
        self.high_watermark = self.high_watermark.max(committed);
        let copying = self.replicas.iter().filter(|r| r.standing == Standing::Copying);
        let copied_from = copying.map(|r| r.log.flushed_offset()).min().unwrap_or(i64::MAX);
        for (n, replica) in self.replicas.iter().enumerate() {
            let settled = match self.mutant {
                Some(Mutant::SettleAll) => i64::MAX,
                _ => self.high_watermark.min(replica.log.log_end_offset()),
            };
            replica.log.set_high_watermark(settled);
            let keeps = n == self.leader && self.mutant != Some(Mutant::ForgetCopies);
            replica.copies.0.store(if keeps { copied_from } else { i64::MAX }, Ordering::SeqCst);
        }
    }

    /// An out-of-sync replica, for which no tombstones were retained, checks with the leader how to continue.
    fn subscribe(&mut self, n: usize) {
        let leader = &self.replicas[self.leader].log;
        let (start, end) = (leader.first_offset().unwrap(), self.replicas[n].log.log_end_offset());
        if end > start && leader.must_search_deletions(end) {
            leader.search_deletions(end).unwrap();
        }
        let is_stale = end > start && end < leader.deletions_forgotten_to();
        if end < start || is_stale && self.mutant != Some(Mutant::KeepStaleCopy) {
            self.replicas[n].log.reset_to(start).unwrap();
            self.trace(format!("{n} is reset to {start} instead of continuing at {end}"));
        }
        self.replicas[n].standing = Standing::Copying;
    }

    /// An in-sync replica becomes leader.
    fn elect(&mut self) {
        let in_sync: Vec<usize> =
            (0..REPLICAS).filter(|n| self.replicas[*n].standing == Standing::InSync).collect();
        self.leader = in_sync[self.random.below(in_sync.len() as u64) as usize];
        self.epoch += 1;
        let log = self.replicas[self.leader].log.clone();
        log.begin_epoch(self.epoch);
        let end = log.log_end_offset();
        assert!(end >= self.high_watermark, "{end} of {}", self.high_watermark);
        self.entries.split_off(&end);
        self.sequences.split_off(&end);
        self.trace(format!("{} leads in epoch {} from {end} on", self.leader, self.epoch));
        let leader = self.leader;
        for n in (0..REPLICAS).filter(|n| *n != leader) {
            self.replicas[n].log.truncate_to(self.high_watermark).unwrap();
            if self.replicas[n].standing == Standing::Copying {
                self.subscribe(n);
            }
        }
        self.settle();
    }

    fn restart(&mut self, n: usize) {
        let how = [Crash::Kill, Crash::PowerLoss][self.random.below(2) as usize];
        let old = self.replicas.remove(n);
        let is_closed = self.random.below(3) == 0;
        if is_closed {
            old.manager.close().unwrap();
        }
        let standing = old.standing;
        let disk = old.disk.clone();
        drop(old);
        self.replicas.insert(n, Replica::open(disk.crash(how), standing));
        self.trace(format!(
            "{n} starts again after {how:?}, closed: {is_closed}; {:?}",
            self.replicas[n].log
        ));
        if n == self.leader || standing == Standing::InSync {
            self.elect();
        } else if standing == Standing::Copying {
            self.subscribe(n);
        }
        self.settle();
    }

    fn step(&mut self) {
        let n = self.random.below(REPLICAS as u64) as usize;
        let mut drawn = self.random.below(self.steps.iter().map(|(weight, _)| weight).sum());
        let step = self.steps.iter().find(|(weight, _)| {
            let is_it = drawn < *weight;
            drawn = drawn.saturating_sub(*weight);
            is_it
        });
        match step.unwrap().1 {
            Step::Append => self.append(),
            Step::Copy(rounds, most) => {
                let rounds = 1 + self.random.below(rounds);
                self.copy(n, rounds, most);
            }
            Step::Flush => {
                self.replicas[self.leader].flush();
                self.settle();
            }
            Step::Clean => {
                let (manager, log) = (self.replicas[n].manager.clone(), self.replicas[n].log.clone());
                manager.checkpoint().unwrap();
                manager.set_cleaner(cleaner_with_key_map(self.key_map));
                // With a small key map, time passes and other things happen between the passes.
                let most = if self.key_map < 1_000 { 1 + self.random.below(6) } else { u64::MAX };
                let mut rounds = 0;
                while rounds < most && manager.clean(self.now_ms) {
                    rounds += 1;
                    assert!(rounds < 50, "{n} cleans for ever: {log:?} {:?}", log.cleaned());
                }
                let cleaned = log.cleaned();
                self.trace(format!("{n} cleans {rounds} times at {}: {cleaned:?}", self.now_ms));
            }
            Step::Wait => self.now_ms += self.random.below(3 * DELETE_RETENTION_MS as u64) as i64,
            Step::Restart => self.restart(n),
            Step::Elect => self.elect(),
            Step::Leave if n != self.leader => {
                let leader = &self.replicas[self.leader];
                // Another replica holds the committed records.
                if leader.log.flushed_offset() >= self.high_watermark {
                    self.replicas[n].standing = Standing::Away;
                    self.trace(format!("{n} is away"));
                    self.settle();
                }
            }
            Step::Return if self.replicas[n].standing == Standing::Away => {
                self.replicas[n].log.truncate_to(self.high_watermark).unwrap();
                self.subscribe(n);
                self.settle();
            }
            Step::Delete => {
                let log = self.replicas[self.leader].log.clone();
                let start = log.log_start_offset();
                let to =
                    start + self.random.below((self.high_watermark - start).max(0) as u64 / 2 + 1) as i64;
                log.delete_records(to).unwrap();
                self.trace(format!("delete below {to}"));
            }
            Step::Leave | Step::Return => {}
        }
    }

    /// Checks a replica against the model.
    fn check(&self, n: usize) {
        let Replica { log, standing, .. } = &self.replicas[n];
        let (start, end) = (log.log_start_offset(), log.log_end_offset());
        let (mut found, mut reached) = (BTreeMap::new(), start);
        for bytes in written(log) {
            let batch = Batch::parse(&bytes).unwrap();
            reached = batch.header().next_offset();
            for record in batch.records(1 << 20).unwrap().iter() {
                let record = record.unwrap();
                let key = u64::from_be_bytes(record.key.unwrap().try_into().unwrap());
                found.insert(record.offset, Entry { key, value: record.value.map(<[u8]>::to_vec) });
            }
        }
        assert_eq!(reached, end, "{n}: a reader does not reach the end");
        for (offset, entry) in &found {
            assert_eq!(self.entries.get(offset), Some(entry), "{n}: offset {offset} is another");
        }
        let settled = self.high_watermark.max(start);
        let missing =
            self.entries.range(settled..end.max(settled)).find(|(offset, _)| !found.contains_key(offset));
        assert_eq!(missing, None, "{n}: it is not settled yet, and gone");
        let cleaned_to = log.cleaned().0;
        let below: Vec<u64> = found.range(..cleaned_to.max(0)).map(|(_, entry)| entry.key).collect();
        let mut once = below.clone();
        once.sort_unstable();
        once.dedup();
        assert_eq!(once.len(), below.len(), "{n}: a key is there twice below {cleaned_to}");
        // A replica that is catching up has only some of the newer records.
        if *standing != Standing::InSync {
            return;
        }
        let last = |entries: &mut dyn Iterator<Item = (&i64, &Entry)>| {
            let mut last = BTreeMap::new();
            for (_, entry) in entries {
                last.insert(entry.key, entry.value.clone());
            }
            last.retain(|_, value| value.is_some());
            last
        };
        let expected = last(&mut self.entries.range(start..end.max(start)));
        assert_eq!(last(&mut found.range(start..)), expected, "{n}: what each key is at last");
        for producer in log.producers() {
            let sent = self.sequences.range(..end).rev().find(|(_, (id, _))| *id == producer.producer_id);
            let (offset, expected) = sent.map_or((-1, -1), |(offset, (_, last))| (*offset, *last));
            // A replica that copied the log has no deleted records.
            let is_unknown = producer.last_sequence == -1 && offset < start;
            assert!(producer.last_sequence == expected || is_unknown, "{n}: {producer:?} sent {expected}");
        }
        let known = log.producers().len();
        let expected = self.sequences.range(start..end.max(start)).map(|(_, (id, _))| *id);
        let expected = expected.collect::<std::collections::BTreeSet<_>>().len();
        assert!(known >= expected, "{n} knows {known} producers of {expected}");
    }
}

/// All written batches.
fn written(log: &PartitionLog) -> Vec<Bytes> {
    until(|| log.written_offset() >= log.log_end_offset());
    read_all(log, 900)
}

/// The batches that have records.
fn with_records(bytes: &Bytes) -> Bytes {
    let (mut rest, mut out) = (bytes.clone(), Vec::new());
    while !rest.is_empty() {
        let header = *Batch::parse(&rest).unwrap().header();
        let batch = rest.split_to(header.total_size());
        if header.record_count > 0 {
            out.extend_from_slice(&batch);
        }
    }
    Bytes::from(out)
}

/// Prints the history if a check fails.
struct TraceOnPanic(u64, History);

impl Drop for TraceOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let from = self.1.story.len().saturating_sub(150);
            println!("seed {}\n{}", self.0, self.1.story[from..].join("\n"));
        }
    }
}

fn run(seed: u64, mutant: Option<Mutant>) {
    let mut traced = TraceOnPanic(seed, History::new(seed, mutant));
    let history = &mut traced.1;
    for step in 0..400 {
        history.step();
        if step % 10 == 0 {
            for n in 0..REPLICAS {
                history.replicas[n].manager.kick();
                history.check(n);
            }
        }
    }
    // All replicas catch up, and everything removable is removed.
    history.replicas[history.leader].flush();
    for n in 0..REPLICAS {
        if history.replicas[n].standing == Standing::Away {
            history.replicas[n].log.truncate_to(history.high_watermark).unwrap();
            history.subscribe(n);
        }
        history.copy(n, u64::MAX, 2_000);
        history.replicas[n].flush();
    }
    history.settle();
    for _ in 0..3 {
        history.now_ms += 100_000;
        for n in 0..REPLICAS {
            history.replicas[n].manager.set_cleaner(cleaner_with_key_map(history.key_map * 8));
            // The first round rolls the active segment, and the next one cleans it.
            for _ in 0..2 {
                history.replicas[n].manager.checkpoint().unwrap();
                while history.replicas[n].manager.clean(history.now_ms) {}
            }
        }
    }
    for n in 0..REPLICAS {
        let log = &history.replicas[n].log;
        assert_eq!(history.replicas[n].standing, Standing::InSync);
        history.check(n);
        assert_eq!(log.cleaned().0, log.log_end_offset(), "{n} is not cleaned to its end: {log:?}");
        let tombstones = written(log).iter().map(tombstones).sum::<usize>();
        assert_eq!(tombstones, 0, "{n} has tombstones whose time is over");
    }
}

fn tombstones(batch: &Bytes) -> usize {
    let batch = Batch::parse(batch).unwrap();
    batch.records(1 << 20).unwrap().iter().filter(|r| r.as_ref().unwrap().value.is_none()).count()
}

#[test]
fn compaction_keeps_what_it_must() {
    // In the last, a new leader has a batch that spans the offset to which a replica was reset.
    for seed in (1..=15).chain([1_798_895_950]) {
        run(seed, None);
    }
}

#[test]
fn mutants_in_callers_are_detected() {
    let all = [Mutant::ForgetCopies, Mutant::KeepStaleCopy, Mutant::SkipEmptyBatches, Mutant::SettleAll];
    for mutant in all {
        let finds = |seed| std::panic::catch_unwind(|| run(seed, Some(mutant))).is_err();
        assert!((1..100).step_by(2).any(finds), "{mutant:?} goes unnoticed");
    }
}

#[test]
#[ignore = "for exploring: SEEDS=from..to, or SEEDS=n"]
fn compaction_of_many_seeds() {
    for seed in seeds() {
        run(seed, None);
    }
}
