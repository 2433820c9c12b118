//! Truncations that producers wait for, and that skip the checkpoint. Recovery learns of them only from the journal,
//! which also holds the truncated batches.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::common::*;
use bytes::Bytes;
use chronik_log::{LogManager, LogOptions, PartitionLog, PartitionOptions, RecoverySummary, StorageState};
use chronik_simulated_disk::{Crash, SimulatedDisk};

fn options() -> LogOptions {
    LogOptions { checkpoint_interval_ms: 3_600_000, ..small_options() }
}

/// With these options, recovery spills batches before it reaches a truncation.
fn little_memory() -> LogOptions {
    LogOptions { journal_memory_bytes: 0, ..options() }
}

fn open(disk: &SimulatedDisk, options: LogOptions) -> (Arc<LogManager>, RecoverySummary) {
    let (manager, summary, _) = open_on(Arc::new(disk.clone()), Path::new("/data"), options);
    (manager, summary)
}

fn flush(manager: &LogManager, log: &PartitionLog) {
    manager.request_flush();
    manager.kick();
    while log.flushed_offset() < log.log_end_offset() {
        std::thread::sleep(Duration::from_millis(1));
    }
}

fn batches(log: &PartitionLog) -> Vec<Bytes> {
    read_all(log, 1 << 20)
}

#[test]
fn truncated_batches_do_not_overwrite_later_ones() {
    let disk = SimulatedDisk::new(3);
    let (manager, _) = open(&disk, options());
    let log = manager.create_partition(key(0), Arc::default()).unwrap();
    for tag in 0..40 {
        log.append_leader(batch(1, 3_000, tag), 3, 0).unwrap();
    }
    flush(&manager, &log);
    log.truncate_quickly(2).unwrap();
    // The large batches are written directly.
    for size in [9_000, 300, 9_000, 300] {
        log.append_leader(batch(1, size, 100), 4, 0).unwrap();
    }
    flush(&manager, &log);
    let expected = batches(&log);
    assert_eq!((log.log_end_offset(), log.end_offset_for_epoch(3)), (6, Some((3, 2))));
    drop((manager, log));
    for how in [Crash::Kill, Crash::PowerLoss] {
        let (manager, summary) = open(&disk.crash(how), little_memory());
        assert!(summary.offline.is_empty() && summary.cut.is_empty(), "{how:?}: {summary:?}");
        assert!(batches(&manager.partition(&key(0)).unwrap()) == expected, "{how:?}");
    }
}

/// As when leadership moves back and forth, and nodes are killed in between.
#[test]
fn recovery_finds_the_result_of_repeated_truncations() {
    let some =
        topic(PartitionOptions { segment_bytes: 64 << 10, retention_ms: -1, ..PartitionOptions::default() });
    for seed in 0..12 {
        println!("seed {seed}");
        let (mut random, mut disk) = (Random::new(seed), SimulatedDisk::new(seed));
        for _ in 0..3 {
            let (manager, _) = open(&disk, options());
            let log = manager.create_partition(key(0), some.clone()).unwrap();
            let append = |random: &mut Random| {
                // Some batches are written directly.
                let size = if random.below(6) == 0 { 5_000 } else { 3_000 };
                log.append_leader(batch(1, size, random.below(1_000)), 0, 0).unwrap();
            };
            for _ in 0..4 {
                for _ in 0..5 + random.below(20) {
                    append(&mut random);
                }
                let to = (log.log_end_offset() - random.below(12) as i64).max(0);
                log.truncate_quickly(to).unwrap();
                assert_eq!(log.log_end_offset(), to);
            }
            for _ in 0..random.below(4) {
                append(&mut random);
            }
            flush(&manager, &log);
            let expected = batches(&log);
            assert_eq!(expected.len() as i64, log.log_end_offset());
            drop((manager, log));

            let how = if random.below(2) == 0 { Crash::Kill } else { Crash::PowerLoss };
            disk = disk.crash(how);
            // The first recovery is interrupted, or the node stops soon after it.
            disk.stop_after(1 + random.below(60));
            drop(try_open_on(Arc::new(disk.clone()), Path::new("/data"), little_memory()));
            disk = disk.crash(Crash::Kill);
            let (manager, summary) = open(&disk, little_memory());
            assert!(summary.offline.is_empty(), "{how:?}: {summary:?}");
            let found = batches(&manager.partition(&key(0)).unwrap());
            assert!(found == expected, "{how:?}: {} batches, not {}", found.len(), expected.len());
            drop(manager);
            disk = disk.crash(Crash::Kill);
        }
    }
}

/// A checkpoint is slow if many partitions have changed since the last one.
#[test]
fn recovery_needs_no_checkpoint_if_the_log_rolled_after_truncation() {
    let disk = SimulatedDisk::new(4);
    let (manager, _) = open(&disk, options());
    let log = manager.create_partition(key(0), Arc::default()).unwrap();
    for tag in 0..5 {
        log.append_leader(batch(1, 300, tag), 0, 0).unwrap();
    }
    log.truncate_quickly(2).unwrap();
    log.append_leader(batch(1, 300, 5), 0, 0).unwrap();
    flush(&manager, &log);
    drop((manager, log));
    let disk = disk.crash(Crash::Kill);
    // Every fsync with pending data blocks.
    disk.stall_flushes(Some(0));
    let has_started = std::thread::scope(|scope| {
        let start = scope.spawn(|| open(&disk, options()));
        let began = Instant::now();
        while !start.is_finished() && began.elapsed() < Duration::from_secs(60) {
            std::thread::sleep(Duration::from_millis(1));
        }
        let has_started = start.is_finished();
        // Before any assertion, because the log's threads wait for this.
        disk.stall_flushes(None);
        has_started
    });
    assert!(has_started, "it waits for a checkpoint");
}

/// The next append would reuse the positions of truncated batches that are still in the journal.
#[test]
fn recovery_that_cannot_checkpoint_a_truncation_rejects_writes() {
    let disk = SimulatedDisk::new(5);
    let (manager, _) = open(&disk, options());
    let log = manager.create_partition(key(0), Arc::default()).unwrap();
    for tag in 0..5 {
        log.append_leader(batch(1, 300, tag), 0, 0).unwrap();
    }
    log.truncate_quickly(2).unwrap();
    drop((manager, log));
    let disk = disk.crash(Crash::Kill);
    // The disk fails at that moment only.
    let failing = disk.clone();
    disk.before_open("checkpoint.new", move || {
        failing.fail_writes(true);
        let repaired = failing.clone();
        failing.before_open("checkpoint.new", move || repaired.fail_writes(false));
    });
    let (manager, _) = open(&disk, options());
    let state = manager.state();
    assert!(matches!(state, StorageState::Poisoned(_)), "{state:?}");
    drop(manager);
    let (manager, _) = open(&disk.crash(Crash::Kill), options());
    assert_eq!(manager.state(), StorageState::Writable);
    assert_eq!(manager.partition(&key(0)).unwrap().log_end_offset(), 2);
}
