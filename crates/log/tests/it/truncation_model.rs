//! Random histories of appends, truncations, resets and deletions, on a disk that fills up, runs out of file
//! descriptors or crashes. Each log is checked against its expected contents.
//!
//! - A failed truncation either took effect or did not, and the next one completes it.
//! - Written data survives a kill, and flushed data survives a power loss.
//! - A restart may lose a new log start offset until it is checkpointed, but then the deleted records must still be
//!   there.
//!
//! The injected faults in [`Lie`] show that the checks are effective.
//!
//! `SEEDS=1..3000 cargo test -p chronik-log --test it -- --ignored truncations_of_many_seeds` explores; `SEEDS=17`
//! repeats one.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use chronik_log::{BatchOrigin, LogManager, LogOptions, PartitionLog, PartitionOptions, StorageState};
use chronik_records::Batch;
use chronik_simulated_disk::{Crash, SimulatedDisk};

use crate::common::expected::{Expected, Stored, Unfinished};
use crate::common::*;

const LOGS: i32 = 2;
/// The log that records are deleted from. It is not truncated below its start, because the resulting end would depend
/// on retention.
const SHORTENED: usize = 1;
const STEPS: usize = 120;

/// An operation that the disk acknowledges but skips, which is equivalent to the log omitting a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lie {
    /// The journal does not record the truncation.
    Journal,
    /// No checkpoint follows the truncation.
    Checkpoint,
    /// The segments keep truncated data, or lose their writes.
    Segments,
}

impl Lie {
    fn path(self) -> &'static str {
        match self {
            Lie::Journal => "/journal/",
            Lie::Checkpoint => "/checkpoint",
            Lie::Segments => "/partitions/",
        }
    }
}

/// The fault during a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    None,
    /// The disk is full after this many operations.
    Full(u64),
    /// After the first number of opens, the second number of them fail. The failures are bounded, or a flush would wait
    /// forever.
    OpenFailures(u64, u64),
    /// The node crashes at this operation.
    Stop(u64),
}

struct History {
    random: Random,
    /// If the disk lies, timestamp lookups are skipped, because the index is not fsynced.
    loses_power: bool,
    /// Whether producers wait for the truncations.
    is_urgent: bool,
    lie: Option<Lie>,
    disk: SimulatedDisk,
    /// `None` only while the node starts.
    manager: Option<Arc<LogManager>>,
    logs: Vec<Arc<PartitionLog>>,
    expected: Vec<Expected>,
    epoch: i32,
    tag: u64,
    /// Number of truncations that failed midway.
    failed: u64,
    story: Vec<String>,
}

fn options() -> LogOptions {
    LogOptions {
        direct_bytes: 1_500,
        without: BY_SIZE,
        journal_segment_bytes: 64 << 10,
        flush_ms: 60_000,
        checkpoint_interval_ms: 600_000,
        ..LogOptions::default()
    }
}

fn partition_options() -> Arc<PartitionOptions> {
    topic(PartitionOptions {
        segment_bytes: 4_000,
        index_interval_bytes: 500,
        retention_ms: -1,
        ..PartitionOptions::default()
    })
}

/// Retries an operation that is rejected without a current fault: an automatic checkpoint may have hit the previous
/// step's fault, which briefly stops writes.
fn insist<T, E>(fault: Fault, what: impl Fn() -> Result<T, E>) -> Result<T, E> {
    let began = Instant::now();
    loop {
        let done = what();
        if done.is_ok() || fault != Fault::None || began.elapsed() > Duration::from_secs(5) {
            return done;
        }
        std::thread::sleep(Duration::from_millis(1));
    }
}

impl History {
    fn new(seed: u64, is_urgent: bool, lie: Option<Lie>) -> Self {
        let disk = SimulatedDisk::new(seed);
        let mut new = Self {
            random: Random::new(seed),
            loses_power: seed % 2 == 1,
            is_urgent,
            lie,
            disk,
            manager: None,
            logs: Vec::new(),
            expected: vec![Expected::default(); LOGS as usize],
            epoch: 0,
            tag: 0,
            failed: 0,
            story: Vec::new(),
        };
        new.start();
        new
    }

    fn trace(&mut self, what: String) {
        self.story.push(what);
    }

    fn manager(&self) -> Arc<LogManager> {
        self.manager.clone().unwrap()
    }

    fn start(&mut self) {
        let (manager, summary, _) = open_on(Arc::new(self.disk.clone()), Path::new("/data"), options());
        assert!(summary.offline.is_empty(), "{summary:?}");
        self.logs =
            (0..LOGS).map(|n| manager.create_partition(key(n), partition_options()).unwrap()).collect();
        self.logs[0].expect_fsync(true);
        self.manager = Some(manager);
    }

    fn fault(&mut self) -> Fault {
        let operations = self.random.below(14);
        match self.random.below(10) {
            0..3 => Fault::Full(operations),
            3 => Fault::OpenFailures(operations / 2, 1 + self.random.below(4)),
            4 => Fault::Stop(operations + 1),
            _ => Fault::None,
        }
    }

    /// Runs an operation under this disk fault. Returns whether the node is still running.
    fn under<T>(&mut self, fault: Fault, what: impl FnOnce(&Self) -> T) -> (T, bool) {
        match fault {
            Fault::None => {}
            Fault::Full(after) => self.disk.fill_after(after),
            Fault::OpenFailures(before, count) => self.disk.fail_opens(before, count),
            Fault::Stop(after) => self.disk.stop_after(after),
        }
        let done = what(self);
        if matches!(fault, Fault::Full(_)) && self.random.below(4) == 0 {
            // Long enough that the checkpoint triggered by the lack of space fails too.
            std::thread::sleep(Duration::from_millis(300));
        }
        self.disk.set_capacity(None);
        self.disk.fail_opens(0, 0);
        if matches!(fault, Fault::Stop(_)) {
            return (done, false);
        }
        let manager = self.manager();
        until("writable", || match manager.state() {
            StorageState::Writable => true,
            StorageState::Full | StorageState::Stalled => false,
            StorageState::Poisoned(why) => panic!("{fault:?} passes, and yet: {why}"),
        });
        (done, true)
    }

    fn append(&mut self, n: usize) {
        let fault = self.fault();
        let expected = &self.expected[n];
        self.tag += 1;
        let count = 1 + self.random.below(3) as i32;
        let producer = self.random.below(6) as i64;
        let first = expected.next_sequence(producer);
        let (bytes, sequence, time) = if producer < 3 {
            (idempotent(producer, 0, first, count), Some((producer, first + count - 1)), 1_000)
        } else {
            let size = [30, 300, 300, 2_000][self.random.below(4) as usize];
            (batch(count, size, self.tag), None, 1_000 + self.tag as i64)
        };
        // As its leader stored it.
        let (base, epoch) = (expected.end, self.epoch);
        let mut bytes = bytes.to_vec();
        bytes[..8].copy_from_slice(&base.to_be_bytes());
        bytes[12..16].copy_from_slice(&epoch.to_be_bytes());
        let bytes = Bytes::from(bytes);
        let next = Batch::parse(&bytes).unwrap().header().next_offset();
        let is_unfinished = expected.unfinished.is_some();
        // Mix direct and journalled batches.
        let is_history = self.tag.is_multiple_of(2);
        let (appended, runs) = self.under(fault, |this| {
            let append = || this.logs[n].append(bytes.clone(), BatchOrigin::Leader { epoch, is_history });
            let appended = if is_unfinished { append() } else { insist(fault, append) };
            this.manager().kick();
            if appended.is_ok() {
                let log = &this.logs[n];
                until("written or rejected", || {
                    log.written_offset() == log.log_end_offset() || this.disk.is_stopped()
                });
            }
            appended
        });
        let what = if is_history { "copies" } else { "gets" };
        self.trace(format!("{n} {what} {base}..{next} under {fault:?}: {appended:?}"));
        assert!(!is_unfinished || appended.is_err(), "{n}: appended during a truncation");
        if appended.is_ok() {
            self.expected[n].push(Stored { base, next, epoch, sequence, time, bytes });
        }
        if !runs {
            self.restart();
        } else if fault == Fault::None {
            assert!(is_unfinished || appended.is_ok(), "{appended:?}");
        } else {
            let end = self.logs[n].log_end_offset();
            assert!(end == next || end == base || is_unfinished, "{n}: ends at {end} after {base}..{next}");
            if !is_unfinished {
                self.expected[n].cut(end);
            }
        }
    }

    fn cut(&mut self, n: usize) {
        let fault = self.fault();
        let Expected { start, end, unfinished, .. } = self.expected[n];
        let anew = self.random.below(6) == 0;
        let to = match self.random.below(8) {
            0 => end + self.random.below(20) as i64,
            1 => start + self.random.below((end - start + 1) as u64) as i64,
            2 if n != SHORTENED => (start - self.random.below(5) as i64).max(0),
            _ => (end - self.random.below(12) as i64).max(start),
        };
        // This truncation completes any pending one.
        let cut = match unfinished {
            _ if anew => Unfinished::Reset(to),
            Some(Unfinished::BackTo(begun)) => Unfinished::BackTo(begun.min(to)),
            Some(begun) => begun,
            None => Unfinished::BackTo(to),
        };
        self.disk.lose_changes(self.lie.map(Lie::path));
        let (done, runs) = self.under(fault, |this| {
            let log = &this.logs[n];
            insist(fault, || match (anew, this.is_urgent) {
                (true, _) => log.reset_to(to),
                (false, false) => log.truncate_to(to),
                (false, true) => log.truncate_quickly(to),
            })
        });
        self.disk.lose_changes(None);
        let what = if anew { "is reset to" } else { "is truncated to" };
        self.trace(format!("{n} {what} {to} under {fault:?}: {done:?}"));
        if done.is_ok() {
            self.expected[n].apply(cut);
            self.expected[n].unfinished = None;
        } else {
            assert_ne!(fault, Fault::None, "{done:?}");
            self.failed += 1;
            self.expected[n].unfinished = Some(cut);
        }
        if runs {
            assert_eq!(self.logs[n].is_truncation_pending(), done.is_err());
        } else {
            self.restart();
        }
        if self.random.below(2) == 0 {
            self.epoch += 1;
        }
    }

    /// Deletes records, and makes retention remove their segments.
    fn delete(&mut self) {
        let fault = self.fault();
        let Expected { start, end, unfinished, .. } = self.expected[SHORTENED];
        let to = start + self.random.below((end - start + 1) as u64) as i64;
        let (deleted, runs) = self.under(fault, |this| {
            let deleted = this.logs[SHORTENED].delete_records(to);
            this.manager().maintain(0);
            deleted
        });
        self.trace(format!("{SHORTENED} begins at {to} under {fault:?}: {deleted:?}"));
        assert!(deleted.is_ok() || fault != Fault::None || unfinished.is_some(), "{deleted:?}");
        if deleted.is_ok() {
            self.expected[SHORTENED].start = to;
        }
        if !runs {
            self.restart();
        }
    }

    /// The log start offsets are now durable.
    fn keep_starts(&mut self) {
        self.expected.iter_mut().for_each(|expected| expected.safe_start = expected.start);
    }

    fn flush(&mut self) {
        self.manager().request_flush();
        self.manager().kick();
        let all = self.logs.clone();
        until("flushed", || all.iter().all(|log| log.flushed_offset() == log.log_end_offset()));
        self.trace("flushed".to_owned());
    }

    fn checkpoint(&mut self) {
        let fault = self.fault();
        let (done, runs) = self.under(fault, |this| this.manager().checkpoint());
        self.trace(format!("checkpoint under {fault:?}: {done:?}"));
        assert!(done.is_ok() || fault != Fault::None, "{done:?}");
        if done.is_ok() {
            self.keep_starts();
        }
        if !runs {
            self.restart();
        }
    }

    fn crash(&mut self) -> Crash {
        if self.loses_power && self.random.below(4) > 0 { Crash::PowerLoss } else { Crash::Kill }
    }

    /// Stops the node in a random way and restarts it, possibly crashing during recovery too.
    fn restart(&mut self) {
        let mut how = self.crash();
        let is_closed = !self.disk.is_stopped()
            && self.random.below(3) == 0
            && self.manager.take().is_some_and(|manager| manager.close().is_ok());
        if is_closed {
            self.keep_starts();
        }
        let least: Vec<i64> = self
            .logs
            .iter()
            .map(|log| match how {
                _ if is_closed => log.log_end_offset(),
                Crash::Kill => log.written_offset(),
                Crash::KillUnflushed | Crash::PowerLoss => log.flushed_offset(),
            })
            .collect();
        self.trace(format!("{how:?}, closed: {is_closed}; at least {least:?} are there"));
        loop {
            self.logs.clear();
            self.manager = None;
            self.disk = self.disk.crash(how);
            if self.random.below(4) > 0 {
                break;
            }
            let stop = 1 + self.random.below(40);
            self.disk.stop_after(stop);
            let started = try_open_on(Arc::new(self.disk.clone()), Path::new("/data"), options());
            self.trace(format!("starts, and ends at {stop}: {:?}", started.map(|(_, summary, _)| summary)));
            how = self.crash();
        }
        self.start();
        for (n, least) in least.into_iter().enumerate() {
            let (log, expected) = (&self.logs[n], &mut self.expected[n]);
            let (start, end) = (log.log_start_offset(), log.log_end_offset());
            if let Some(cut) = expected.if_truncated(log) {
                *expected = cut;
            } else {
                assert!(end >= least, "{n}: ends at {end}, and {least} was safe");
                assert!(end <= expected.end, "{n}: ends at {end}, and had {}", expected.end);
                expected.cut(end);
                assert_eq!(expected.end, end, "{n}: ends within a batch");
            }
            let (safe, last) = (expected.safe_start, expected.start);
            assert!(expected.fits(log), "{n}: begins at {start}, and not from {safe} to {last}");
            (expected.start, expected.safe_start, expected.unfinished) = (start, start, None);
        }
    }

    /// Checks the logs against their expected contents.
    fn check(&mut self) {
        self.manager().kick();
        for n in 0..self.logs.len() {
            let (log, expected) = (&self.logs[n], &mut self.expected[n]);
            until("written", || log.written_offset() == log.log_end_offset());
            // The effects of a failed truncation are permanent. The next one may fail earlier.
            if let Some(cut) = expected.if_truncated(log) {
                *expected = cut;
            }
            assert_eq!((log.log_start_offset(), log.log_end_offset()), (expected.start, expected.end), "{n}");
            let found = read_all(log, 900);
            let differs = expected.readable().zip(&found).find(|(stored, found)| stored.bytes != **found);
            assert!(differs.is_none(), "{n}: the batch at {} is another", differs.unwrap().0.base);
            assert_eq!(found.len(), expected.readable().count(), "{n}: so many batches");
            // A log may or may not know an epoch without records.
            let epochs = if found.is_empty() { 0 } else { self.epoch + 2 };
            for epoch in 0..epochs {
                let end = log.end_offset_for_epoch(epoch);
                assert_eq!(end, expected.end_of_epoch(epoch), "{n}: the end of epoch {epoch}");
            }
            // A failed truncation may have left the index rebuild to the next one.
            if expected.unfinished.is_none() && !self.loses_power {
                let time = 1_000 + self.random.below(self.tag + 2) as i64;
                let found = log.offset_for_timestamp(time).unwrap().map(|found| found.offset);
                let first = expected.readable().find(|batch| batch.time >= time);
                let right = first.map(|batch| batch.base.max(expected.start));
                assert_eq!(found, right, "{n}: the first record from {time} on");
            }
            let known = log.producers();
            for (id, remembered) in (0..).zip(expected.remembered) {
                let last = known.iter().find(|p| p.producer_id == id).map_or(-1, |p| p.last_sequence);
                let right = expected.next_sequence(id) - 1;
                assert!(last == right || remembered == 0 && last == -1, "{n}: {id} sent {right}, not {last}");
            }
        }
    }

    fn step(&mut self) {
        let n = self.random.below(LOGS as u64) as usize;
        match self.random.below(42) {
            0..18 => self.append(n),
            18..29 => self.cut(n),
            29..32 => self.flush(),
            32..36 => self.checkpoint(),
            36..38 => self.restart(),
            38..40 => self.delete(),
            _ => self.epoch += 1,
        }
    }
}

/// Prints the history if a check fails.
struct TraceOnPanic(u64, History);

impl Drop for TraceOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("seed {}\n{}", self.0, self.1.story.join("\n"));
        }
    }
}

/// Returns the number of truncations that failed midway.
fn run(seed: u64, is_urgent: bool, lie: Option<Lie>) -> u64 {
    let mut traced = TraceOnPanic(seed, History::new(seed, is_urgent, lie));
    for _ in 0..STEPS {
        traced.1.step();
        traced.1.check();
    }
    // Cached batches could hide data missing from the files.
    for _ in 0..2 {
        traced.1.restart();
        traced.1.check();
    }
    traced.1.failed
}

/// Returns the number of truncations that failed midway.
fn run_all(seeds: std::ops::Range<u64>, is_urgent: bool) -> u64 {
    sum_of_seeds(seeds, |seed| run(seed, is_urgent, None))
}

#[test]
fn truncation_is_atomic_under_disk_faults() {
    let failed = run_all(1..33, false);
    assert!(failed > 50, "only {failed} truncations failed");
}

#[test]
fn quick_truncation_is_atomic_under_disk_faults() {
    run_all(1..33, true);
}

#[test]
fn an_omitted_step_is_detected() {
    for lie in [Lie::Journal, Lie::Checkpoint, Lie::Segments] {
        let finds = |seed| std::panic::catch_unwind(|| run(seed, false, Some(lie))).is_err();
        assert!((1..50).any(finds), "{lie:?} goes unnoticed");
    }
}

#[test]
#[ignore = "for exploring: SEEDS=from..to, or SEEDS=n"]
fn truncations_of_many_seeds() {
    for is_urgent in [false, true] {
        println!("{} truncations failed midway", run_all(seeds(), is_urgent));
    }
}
