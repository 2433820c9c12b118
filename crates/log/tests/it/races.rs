//! Races between concurrent operations.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use chronik_log::{BatchOrigin, LogManager, PartitionOptions, ReadError, StorageState};
use chronik_simulated_disk::{Crash, SimulatedDisk};

use crate::common::*;
use crate::transactions::transactional;

fn open(disk: &SimulatedDisk) -> (Arc<LogManager>, Arc<Listener>) {
    let (manager, _, listener) = open_on(Arc::new(disk.clone()), Path::new("/data"), small_options());
    (manager, listener)
}

/// Records are spilled to their segment during a timestamp lookup there.
#[test]
fn a_look_up_by_time_misses_nothing_that_is_stored_meanwhile() {
    let disk = SimulatedDisk::new(1);
    let (manager, listener) = open(&disk);
    let log = manager.create_partition(key(0), topic(PartitionOptions::default())).unwrap();
    // The segment's largest timestamp belongs to a deleted record, so it is searched without a match.
    log.append_leader(batch(1, 10, 4_000), 0, 0).unwrap();
    log.append_leader(batch(1, 10, 0), 0, 0).unwrap();
    log.delete_records(1).unwrap();
    manager.checkpoint().unwrap();
    log.append_leader(batch(1, 10, 2_000), 0, 0).unwrap();
    manager.kick();
    assert!(listener.wait(key(0), |reported| reported.written == 3));
    let checkpointer = manager.clone();
    disk.meanwhile(".log", move || checkpointer.checkpoint().unwrap());
    let found = log.offset_for_timestamp(2_500).unwrap().unwrap();
    assert_eq!((found.offset, found.timestamp), (2, 3_000));
}

/// Retention or a client deletes the records while a `read_committed` consumer reads them.
#[test]
fn aborted_records_are_not_read_as_committed_while_they_are_deleted() {
    let disk = SimulatedDisk::new(1);
    let (manager, listener) = open(&disk);
    let log = manager.create_partition(key(0), topic(PartitionOptions::default())).unwrap();
    let guard = log.begin_verification(7, 0, 0, 2);
    // Large enough for a direct write, so that the read goes to the segment.
    log.append_transactional(transactional(7, 0, 0, 500), 0, 0, guard).unwrap();
    log.append_marker(&marker_of(7, 1, false, 2), 0, 0).unwrap().unwrap();
    log.append_leader(batch(1, 10, 0), 0, 0).unwrap();
    manager.kick();
    assert!(listener.wait(key(0), |reported| reported.written == 502));
    let (_, aborted) = log.read_committed(0, 100_000, 502, true).unwrap();
    assert_eq!(aborted.len(), 1);
    let later = log.clone();
    disk.meanwhile(".log", move || assert_eq!(later.delete_records(501).unwrap(), 501));
    let read = log.read_committed(0, 100_000, 502, true);
    assert!(matches!(read, Err(ReadError::OutOfRange(_))), "{read:?}");
}

/// A flush fails just before a write finds the disk full.
#[test]
fn appends_that_hit_a_full_disk_after_a_storage_failure_are_failed() {
    let disk = SimulatedDisk::new(1);
    let (manager, listener) = open(&disk);
    let logs = [0, 1].map(|p| manager.create_partition(key(p), topic(PartitionOptions::default())).unwrap());
    for log in &logs {
        log.append_leader(batch(1, 10, 0), 0, 0).unwrap();
    }
    manager.request_flush();
    manager.kick();
    assert!([0, 1].iter().all(|p| listener.wait(key(*p), |reported| reported.flushed == 1)));
    logs[1].append_leader(batch(1, 10, 1), 0, 0).unwrap();
    manager.kick();
    assert!(listener.wait(key(1), |reported| reported.written == 2));
    let (failing, storage) = (disk.clone(), manager.clone());
    disk.meanwhile("-0/", move || {
        failing.fail_flushes(true);
        storage.request_flush();
        storage.kick();
        while !matches!(storage.state(), StorageState::Poisoned(_)) {
            std::thread::sleep(Duration::from_millis(1));
        }
        failing.set_capacity(Some(0));
    });
    // Large enough for a direct write.
    logs[0].append_leader(batch(1, 9_000, 1), 0, 0).unwrap();
    manager.kick();
    assert!(listener.wait(key(0), |reported| reported.failed_from == Some(1)));
}

/// Nothing was appended since the previous checkpoint, so no journal file follows it.
#[test]
fn a_checkpoint_that_a_crash_tears_is_not_a_lost_one() {
    for (seed, how) in (0..8).flat_map(|seed| [(seed, Crash::Kill), (seed, Crash::PowerLoss)]) {
        for operations in 1..12 {
            let disk = SimulatedDisk::new(seed);
            let (manager, _) = open(&disk);
            let log = manager.create_partition(key(0), topic(PartitionOptions::default())).unwrap();
            for i in 0..4 {
                log.append_leader(batch(1, 10, i), 0, 0).unwrap();
            }
            manager.checkpoint().unwrap();
            log.delete_records(2).unwrap();
            manager.checkpoint().unwrap();
            disk.stop_after(operations);
            let _ = manager.checkpoint();
            drop((manager, log));
            let next = Arc::new(disk.crash(how));
            let (manager, summary, _) = open_on(next, Path::new("/data"), small_options());
            assert_eq!(summary.rebuilt, 0, "{how:?} {seed} {operations}: {summary:?}");
            let log = manager.partition(&key(0)).unwrap();
            assert_eq!((log.log_start_offset(), log.log_end_offset()), (2, 4), "{how:?} {seed} {operations}");
        }
    }
}

/// Records are deleted while retention removes the files of those that were deleted before.
#[test]
fn retention_removes_only_what_lies_below_a_flushed_start() {
    let disk = SimulatedDisk::new(1);
    let (manager, _) = open(&disk);
    let options =
        topic(PartitionOptions { segment_bytes: 1_500, retention_ms: -1, ..PartitionOptions::default() });
    let logs = [0, 1].map(|p| manager.create_partition(key(p), options.clone()).unwrap());
    for log in &logs {
        for i in 0..4 {
            log.append_leader(batch(1, 900, i), 0, 0).unwrap();
        }
    }
    manager.checkpoint().unwrap();
    for log in &logs {
        log.delete_records(1).unwrap();
    }
    let later = logs[1].clone();
    disk.meanwhile("-0/", move || assert_eq!(later.delete_records(3).unwrap(), 3));
    let segments = || {
        let files = disk.files().into_iter().map(|f| f.0.to_string_lossy().into_owned());
        files.filter(|path| path.contains("-1/") && path.ends_with(".log")).count()
    };
    manager.maintain(0);
    assert_eq!(segments(), 3);
    manager.maintain(0);
    assert_eq!(segments(), 1);
}

/// Otherwise a node at its open file limit would reject writes at each checkpoint.
#[test]
fn a_checkpoint_needs_no_further_open_files() {
    let disk = SimulatedDisk::new(1);
    let (manager, listener) = open(&disk);
    let log = manager.create_partition(key(0), topic(PartitionOptions::default())).unwrap();
    let append = |end| {
        log.append_leader(batch(1, 10, 0), 0, 0).unwrap();
        manager.request_flush();
        manager.kick();
        assert!(listener.wait(key(0), |reported| reported.flushed == end));
    };
    append(1);
    manager.checkpoint().unwrap();
    append(2);
    // Once this append is flushed, the log has recorded the previous flush.
    append(3);
    disk.limit_open_files(Some(0));
    manager.checkpoint().unwrap();
}

/// As during compaction on a quiet node.
#[test]
fn a_checkpoint_names_only_what_changed_though_nothing_was_appended() {
    let disk = SimulatedDisk::new(1);
    let (manager, _) = open(&disk);
    for p in 0..100 {
        manager.create_partition(key(p), topic(PartitionOptions::default())).unwrap();
    }
    manager.checkpoint().unwrap();
    let before = manager.stats().checkpoint_bytes;
    for _ in 0..3 {
        manager.checkpoint().unwrap();
    }
    let written = manager.stats().checkpoint_bytes - before;
    assert!(written < 1_000, "{written} bytes");
}

/// A directory fsync makes the file system commit all of its pending metadata.
#[test]
fn a_new_segment_takes_one_flush_of_a_folder() {
    let disk = SimulatedDisk::new(1);
    let (manager, _) = open(&disk);
    let options = topic(PartitionOptions { segment_bytes: 5_000, ..PartitionOptions::default() });
    let log = manager.create_partition(key(0), options).unwrap();
    for i in 0..40 {
        log.append_leader(batch(1, 1_000, i), 0, 0).unwrap();
    }
    manager.checkpoint().unwrap();
    let partitions = Path::new("/data/partitions");
    assert!(disk.folder_flushes(&partitions.join(key(0).to_string())) > 5);
    assert_eq!(disk.folder_flushes(partitions), 1, "the partition's own directory is fsynced once");
}

/// A replica is reassigned while it copies a partition, and its directory is removed just before a segment is opened.
#[test]
fn a_write_to_a_partition_that_is_being_deleted_is_no_failure_of_the_disk() {
    let disk = SimulatedDisk::new(1);
    let (manager, listener) = open(&disk);
    let [copy, other] =
        [0, 1].map(|p| manager.create_partition(key(p), topic(PartitionOptions::default())).unwrap());
    let its_manager = manager.clone();
    disk.before_open("-0/", move || assert!(its_manager.delete_partition(&key(0))));
    copy.append(copies(3, 100), BatchOrigin::copy(true)).unwrap();
    other.append_leader(batch(1, 10, 0), 0, 0).unwrap();
    manager.kick();
    assert!(listener.wait(key(1), |reported| reported.written == 1), "{:?}", manager.state());
    assert!(manager.partition(&key(0)).is_none());
    assert_eq!(manager.state(), StorageState::Writable);
}

/// A partition is deleted during a checkpoint, while a direct batch is being written.
#[test]
fn a_deleted_partition_leaves_nothing_behind() {
    let disk = SimulatedDisk::new(1);
    let (manager, _) = open(&disk);
    let [deleted, slow, other] =
        [0, 1, 2].map(|p| manager.create_partition(key(p), topic(PartitionOptions::default())).unwrap());
    manager.checkpoint().unwrap();
    let (checkpointed, is_made) = std::sync::mpsc::channel();
    let (its_disk, its_manager) = (disk.clone(), manager.clone());
    // The checkpoint waits for the journal, but not for later appends.
    disk.meanwhile(".journal", move || {
        slow.append_leader(batch(1, 9_000, 0), 0, 0).unwrap();
        deleted.append_leader(batch(1, 9_000, 0), 0, 0).unwrap();
        assert!(its_manager.delete_partition(&key(0)));
        its_disk.meanwhile("-1/", move || is_made.recv_timeout(Duration::from_secs(10)).unwrap());
    });
    other.append_leader(batch(1, 10, 0), 0, 0).unwrap();
    manager.checkpoint().unwrap();
    checkpointed.send(()).unwrap();
    manager.checkpoint().unwrap();
    let left: Vec<_> = disk.files().into_iter().filter(|f| f.0.to_string_lossy().contains("-0")).collect();
    assert!(left.is_empty(), "{left:?}");
}
