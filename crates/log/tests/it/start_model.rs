//! Random histories in which a kill, power loss, I/O error or full disk hits during or soon after recovery. Unflushed
//! data is readable after a kill, but a later power loss may lose it.
//!
//! Data that was reported as flushed, or visible after a recovery, stays until it is truncated. Truncated data does not
//! reappear, and no log goes offline. One recovery of each history is interrupted at each of its operations in turn.
//!
//! `SEEDS=1..3000 cargo test -p chronik-log --test it -- --ignored starts_of_many_seeds` explores; `SEEDS=17` repeats
//! one. Thread interleaving varies, so a seed may need several runs.

use std::path::Path;

use bytes::Bytes;
use chronik_log::disk::Disk;
use chronik_log::{BatchOrigin, PartitionLog, PartitionOptions, StorageState};
use chronik_simulated_disk::{Crash, SimulatedDisk};

use crate::common::expected::{Expected, Stored, Unfinished};
use crate::common::node::{LARGE, Node, SMALL};
use crate::common::*;

const LOGS: usize = 3;
/// Runs of the node in a history.
const RUNS: u64 = 12;

/// The fault in a run, after a given number of disk operations or accesses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    None,
    Stop(u64),
    Error(u64),
    Full(u64),
}

/// The guarantees for a log.
#[derive(Clone, Default)]
struct Promised {
    log: Expected,
    /// The offsets that survive a kill, and a power loss.
    written: i64,
    flushed: i64,
}

#[derive(Clone)]
struct History {
    seed: u64,
    random: Random,
    disk: SimulatedDisk,
    promised: Vec<Promised>,
    /// Whether this run may have a fault.
    is_faulty: bool,
    /// The checkpointer is blocked, so there are no automatic checkpoints.
    is_held: bool,
    tag: u64,
    story: Vec<String>,
}

impl Drop for History {
    fn drop(&mut self) {
        // A branch's trace is dropped first, and includes its parent's.
        if std::thread::panicking() && !self.story.is_empty() {
            println!("seed {}\n{}\nend of seed {}", self.seed, self.story.join("\n"), self.seed);
        }
    }
}

impl History {
    fn new(seed: u64) -> Self {
        let disk = SimulatedDisk::new(seed);
        // Scanning preallocated space dominates recovery time.
        if !seed.is_multiple_of(8) {
            disk.reserve_nothing();
        }
        let promised = vec![Promised::default(); LOGS];
        Self {
            seed,
            random: Random::new(seed),
            disk,
            promised,
            is_faulty: false,
            is_held: true,
            tag: 0,
            story: Vec::new(),
        }
    }

    fn below(&mut self, n: u64) -> u64 {
        self.random.below(n)
    }

    fn trace(&mut self, what: String) {
        self.story.push(what);
    }

    fn arm(&mut self, fault: Fault) {
        self.is_faulty |= fault != Fault::None;
        match fault {
            Fault::None => {}
            Fault::Stop(after) => self.disk.stop_after(after + 1),
            Fault::Error(after) => self.disk.fail_after(after),
            Fault::Full(after) => self.disk.fill_after(after),
        }
    }

    fn fault(&mut self, within: u64) -> Fault {
        match self.below(4) {
            0 | 1 => Fault::Stop(self.below(within)),
            2 => Fault::Error(self.below(2 * within)),
            _ => Fault::Full(self.below(within)),
        }
    }

    /// Starts the node, and checks its logs against the guarantees.
    fn start(&mut self, fault: Fault) -> Option<Node> {
        (self.is_faulty, self.is_held) = (false, true);
        self.arm(fault);
        let started = Node::start(&self.disk);
        self.trace(format!("starts under {fault:?}: {:?}", started.as_ref().map(|(_, summary)| summary)));
        assert!(started.is_ok() || self.is_faulty);
        let (mut node, summary) = started.ok()?;
        assert!(summary.offline.is_empty(), "offline: {:?}", summary.offline);
        for n in 0..LOGS {
            self.check(n, node.manager.partition(&key(n as i32)).as_deref());
        }
        let segment_bytes = [12_000, 30_000, 1 << 20];
        for (n, segment_bytes) in (0..).zip(segment_bytes) {
            let options = PartitionOptions { segment_bytes, retention_ms: -1, ..PartitionOptions::default() };
            let log = node.manager.create_partition(key(n), topic(options));
            assert!(log.is_ok() || self.is_faulty, "{log:?}");
            node.logs.push(log.ok()?);
        }
        Some(node)
    }

    /// Checks a recovered log. Its contents are guaranteed from now on.
    fn check(&mut self, n: usize, log: Option<&PartitionLog>) {
        self.trace(format!("{n} is {log:?}"));
        let Promised { log: expected, written, flushed } = &mut self.promised[n];
        let Some(log) = log else {
            assert_eq!(*written, 0, "{n} is gone");
            *expected = Expected::default();
            return;
        };
        let (start, end) = (log.log_start_offset(), log.log_end_offset());
        if let Some(cut) = expected.if_truncated(log) {
            *expected = cut;
        } else {
            assert!(end >= *written, "{n}: ends at {end}, and {written} was safe");
            assert!(end <= expected.end, "{n}: ends at {end}, and had {}", expected.end);
            expected.cut(end);
            assert_eq!(expected.end, end, "{n}: ends within a batch");
        }
        let (safe, last) = (expected.safe_start, expected.start);
        assert!(expected.fits(log), "{n}: begins at {start}, and not from {safe} to {last}");
        (expected.start, expected.safe_start, expected.unfinished) = (start, start, None);
        (*written, *flushed) = (end, end);
        assert_eq!(log.flushed_offset(), end);
        // A read would hit the fault that is meant for a write.
        if !self.is_faulty {
            self.read(n, log);
        }
    }

    fn read(&self, n: usize, log: &PartitionLog) {
        let expected = &self.promised[n].log;
        let found = read_all(log, 1 << 20);
        let differs = expected.readable().zip(&found).find(|(stored, found)| stored.bytes != **found);
        assert!(differs.is_none(), "{n}: the batch at {} is another", differs.unwrap().0.base);
        assert_eq!(found.len(), expected.readable().count(), "{n}: so many batches");
    }

    fn append(&mut self, node: &Node, n: usize) {
        self.tag += 1;
        let count = 1 + self.below(2) as i32;
        let size = [40, 700, SMALL, SMALL, SMALL, LARGE, LARGE][self.below(7) as usize];
        let base = self.promised[n].log.end;
        let mut bytes = batch(count, size / count as usize, self.tag).to_vec();
        bytes[..8].copy_from_slice(&base.to_be_bytes());
        bytes[12..16].fill(0);
        let bytes = Bytes::from(bytes);
        let is_history = self.below(10) == 0;
        let appended =
            node.logs[n].append(bytes.clone(), BatchOrigin::Leader { epoch: 0, is_history }).map(drop);
        let next = base + i64::from(count);
        self.trace(format!("{n} gets {base}..{next} of {size} bytes, history: {is_history}: {appended:?}"));
        assert!(appended.is_ok() || self.is_faulty);
        if appended.is_ok() {
            let expected = &mut self.promised[n].log;
            expected.push(Stored { base, next, epoch: 0, sequence: None, time: 0, bytes });
            node.write();
            // A full disk may have rejected it.
            let end = node.logs[n].log_end_offset();
            assert!(end == next || (end == base && self.is_faulty), "{n}: ends at {end}");
            expected.cut(end);
        }
    }

    fn cut(&mut self, node: &Node, n: usize) {
        if self.promised[n].log.unfinished.is_some() {
            return;
        }
        let (kind, far) = (self.below(6), self.below(4) == 0);
        let back = self.below(if far { 20 } else { 4 }) as usize;
        let (log, expected) = (&node.logs[n], &self.promised[n].log);
        // Also to below the log's start.
        let first = expected.batches.first().map_or(expected.end, |batch| batch.base);
        let beyond = if far { (first - 3).max(0) } else { first };
        let to = expected.batches.iter().rev().nth(back).map_or(beyond, |batch| batch.base);
        let at = if far { expected.end + 7 } else { to };
        let (cut, done) = match kind {
            0 => (Unfinished::Reset(at), log.reset_to(at)),
            1 | 2 => (Unfinished::BackTo(to), log.truncate_to(to)),
            _ => (Unfinished::BackTo(to), log.truncate_quickly(to)),
        };
        self.trace(format!("{n} is truncated {cut:?}, quickly: {}: {done:?}", kind > 2));
        assert!(done.is_ok() || self.is_faulty);
        match done {
            Ok(()) => self.promised[n].log.apply(cut),
            Err(_) => self.promised[n].log.unfinished = Some(cut),
        }
    }

    /// Deletes records; retention may remove the segments that held them.
    fn delete(&mut self, node: &Node, n: usize) {
        let Expected { start, end, .. } = self.promised[n].log;
        if self.promised[n].log.unfinished.is_some() {
            return;
        }
        let to = if self.below(3) == 0 { end } else { start + self.below((end - start + 1) as u64) as i64 };
        let deleted = node.logs[n].delete_records(to);
        let removes = self.below(2) == 0;
        if removes {
            node.manager.maintain(0);
        }
        self.trace(format!("{n} begins at {to}, retention: {removes}: {deleted:?}"));
        assert!(deleted.is_ok() || self.is_faulty);
        if deleted.is_ok() {
            self.promised[n].log.start = to;
        }
    }

    fn expire(&mut self, node: &Node, n: usize) {
        if self.promised[n].log.unfinished.is_some() {
            return;
        }
        node.expire(n);
        let log = &node.logs[n];
        self.trace(format!("{n} expires: {log:?}"));
        self.promised[n].log.start = log.log_start_offset();
    }

    fn checkpoint(&mut self, node: &Node) {
        let done = node.manager.checkpoint();
        self.trace(format!("checkpoint: {done:?}"));
        assert!(done.is_ok() || self.is_faulty);
        for Promised { log, .. } in self.promised.iter_mut().filter(|_| done.is_ok()) {
            log.safe_start = log.start;
        }
    }

    fn let_checkpointer_run(&mut self) {
        self.trace("the checkpointer runs".to_owned());
        self.disk.hold_thread(None);
        self.is_held = false;
    }

    fn step(&mut self, node: &Node) {
        let n = self.below(LOGS as u64) as usize;
        match self.below(40) {
            // Into the next journal file.
            0 if self.below(6) == 0 => (0..110).for_each(|_| self.append(node, n)),
            0..20 => (0..1 + self.below(4)).for_each(|_| self.append(node, n)),
            20..26 => self.cut(node, n),
            26..32 => {
                node.flush();
                self.trace("flushed".to_owned());
            }
            32..34 => self.checkpoint(node),
            34..37 => self.delete(node, n),
            37 => self.expire(node, n),
            38 => self.let_checkpointer_run(),
            _ if node.manager.state() == StorageState::Full => {
                self.trace("there is room again".to_owned());
                self.disk.set_capacity(None);
                self.let_checkpointer_run();
                until("writable", || node.manager.state() != StorageState::Full || node.has_failed());
            }
            _ => {}
        }
    }

    /// One run of the node, up to its end. `fault` counts from the beginning of recovery, and `later` from its end.
    fn run(&mut self, fault: Fault, later: Fault, steps: u64) {
        let node = self.start(fault);
        let mut loses_checkpoint = false;
        if let Some(node) = &node {
            self.trace(format!("goes on under {later:?}"));
            self.arm(later);
            for _ in 0..steps {
                if !node.has_failed() {
                    self.step(node);
                }
            }
            // Without a checkpoint, only the journal records where a log ends, so it needs an entry for each.
            loses_checkpoint =
                self.is_held && !self.is_faulty && self.seed.is_multiple_of(3) && self.below(3) > 0;
            if loses_checkpoint {
                (0..LOGS).for_each(|n| self.append(node, n));
                (0..LOGS).for_each(|n| {
                    if self.below(4) == 0 {
                        self.expire(node, n);
                    }
                });
                node.flush();
            } else if self.below(3) == 0 {
                node.flush();
            } else if self.below(6) == 0 {
                self.let_checkpointer_run();
                let closed = node.manager.close();
                self.trace(format!("is closed: {closed:?}"));
                assert!(closed.is_ok() || self.is_faulty);
            }
            for (promised, log) in self.promised.iter_mut().zip(&node.logs) {
                (promised.written, promised.flushed) = (log.written_offset(), log.flushed_offset());
            }
        }
        let how = if self.below(2) == 0 { Crash::KillUnflushed } else { Crash::PowerLoss };
        self.disk = self.disk.crash(how);
        self.disk.set_capacity(None);
        drop(node);
        if how == Crash::PowerLoss {
            self.promised.iter_mut().for_each(|promised| promised.written = promised.flushed);
        }
        if loses_checkpoint {
            self.disk.remove(Path::new("/data/checkpoint")).unwrap();
            self.disk.sync_dir(Path::new("/data")).unwrap();
        }
        let safe: Vec<i64> = self.promised.iter().map(|promised| promised.written).collect();
        self.trace(format!("{how:?}, checkpoint lost: {loses_checkpoint}; {safe:?} are safe\n"));
    }

    /// Forks the history. The disk must not be in use.
    fn branch(&mut self) -> Self {
        let mut branch = self.clone();
        branch.disk = self.disk.crash(Crash::KillUnflushed);
        branch.random = Random::new(self.below(u64::MAX));
        branch
    }

    /// Fails the next recovery at each of its operations in turn. Returns the number of recoveries.
    fn stop_everywhere(&mut self) -> u64 {
        let counted = self.branch();
        let started = Node::start(&counted.disk);
        let (operations, uses) = (counted.disk.operations(), counted.disk.uses());
        drop((started, counted));
        let fault: fn(u64) -> Fault =
            [Fault::Stop, Fault::Stop, Fault::Error, Fault::Full][self.below(4) as usize];
        let count = if fault(0) == Fault::Error(0) { uses } else { operations };
        for at in 0..=count {
            let mut branch = self.branch();
            let story = std::mem::take(&mut self.story);
            let steps = branch.below(5);
            branch.run(fault(at), Fault::None, steps);
            if branch.below(3) == 0 {
                let (fault, steps) = (branch.fault(count + 1), branch.below(3));
                branch.run(fault, Fault::None, steps);
            }
            branch.start(Fault::None);
            self.story = story;
        }
        self.disk = self.disk.crash(Crash::KillUnflushed);
        count + 1
    }
}

/// Returns the number of interrupted recoveries.
fn run(seed: u64) -> u64 {
    let mut history = History::new(seed);
    let (swept, mut stopped) = (history.below(RUNS), 0);
    for run in 0..RUNS {
        let (fault, later, steps) = match history.below(5) {
            0 | 1 => (history.fault(50), Fault::None, history.below(10)),
            2 | 3 => (Fault::None, history.fault(60), 20),
            _ => (Fault::None, Fault::None, history.below(25)),
        };
        history.run(fault, later, steps);
        if run == swept {
            stopped = history.stop_everywhere();
        }
    }
    // Cached batches could hide data missing from the files.
    let node = history.start(Fault::None).unwrap();
    history.checkpoint(&node);
    history.disk = history.disk.crash(Crash::PowerLoss);
    drop(node);
    history.start(Fault::None);
    stopped
}

#[test]
fn a_start_that_goes_wrong_loses_nothing() {
    let stopped = sum_of_seeds(1..37, run);
    assert!(stopped > 500, "only {stopped} starts were stopped");
}

#[test]
#[ignore = "for exploring: SEEDS=from..to, or SEEDS=n"]
fn starts_of_many_seeds() {
    println!("{} starts were stopped in turn", sum_of_seeds(seeds(), run));
}

/// The truncation's entry names the segment that its first batch began, but a restart continues in the one before.
#[test]
fn a_lost_checkpoint_loses_no_direct_batch_that_followed_the_truncation_of_a_whole_segment() {
    let open = |disk: &SimulatedDisk| {
        let (node, summary) = Node::start(disk).unwrap();
        let options =
            PartitionOptions { segment_bytes: 8_000, retention_ms: -1, ..PartitionOptions::default() };
        let log = node.manager.create_partition(key(0), topic(options)).unwrap();
        (node, log, summary)
    };
    let at = |offset, size| {
        let mut bytes = batch(1, size, 0).to_vec();
        chronik_records::set_position(&mut bytes, offset, 0);
        Bytes::from(bytes)
    };
    let disk = SimulatedDisk::new(0);
    let (node, log, _) = open(&disk);
    for offset in 0..2 {
        log.append(at(offset, SMALL), BatchOrigin::Leader { epoch: 0, is_history: false }).unwrap();
    }
    log.truncate_to(1).unwrap();
    let disk = disk.crash(Crash::KillUnflushed);
    drop((node, log));

    let (mut node, log, _) = open(&disk);
    log.append(at(1, 700), BatchOrigin::Leader { epoch: 0, is_history: true }).unwrap();
    node.logs.push(log);
    node.flush();
    let expected = read_all(&node.logs[0], 1 << 20);
    let disk = disk.crash(Crash::KillUnflushed);
    drop(node);

    disk.remove(Path::new("/data/checkpoint")).unwrap();
    let (_node, log, summary) = open(&disk);
    assert_eq!((log.log_end_offset(), summary.cut), (2, Vec::new()));
    assert_eq!(read_all(&log, 1 << 20), expected);
}
