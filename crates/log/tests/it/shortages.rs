//! A temporary lack of space or file descriptors loses no acknowledged data.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::common::*;
use bytes::Bytes;
use chronik_log::{LogManager, LogOptions, PartitionLog, PartitionOptions, RecoverySummary, StorageState};
use chronik_simulated_disk::{Crash, SimulatedDisk};

fn options() -> LogOptions {
    LogOptions {
        direct_bytes: 3_000,
        without: BY_SIZE,
        journal_segment_bytes: 256 << 10,
        flush_ms: 60_000,
        checkpoint_interval_ms: 600_000,
        ..LogOptions::default()
    }
}

fn open(disk: &SimulatedDisk) -> (Arc<LogManager>, RecoverySummary) {
    let (manager, summary, _) = open_on(Arc::new(disk.clone()), Path::new("/data"), options());
    (manager, summary)
}

fn until(what: &str, done: impl Fn() -> bool) {
    for _ in 0..5_000 {
        if done() {
            return;
        }
        std::thread::sleep(Duration::from_millis(2));
    }
    panic!("never {what}");
}

fn flush(manager: &LogManager, log: &PartitionLog) {
    manager.request_flush();
    manager.kick();
    until("flushed", || log.flushed_offset() == log.log_end_offset());
}

/// Recovery checks that the direct batches are in their segments.
#[test]
fn a_start_that_can_not_open_a_segment_takes_no_batch_for_lost() {
    let disk = SimulatedDisk::new(1);
    let (manager, _) = open(&disk);
    let log = manager.create_partition(key(0), Arc::default()).unwrap();
    for tag in 0..20 {
        log.append_leader(batch(1, if tag % 4 == 1 { 5_000 } else { 400 }, tag), 0, 0).unwrap();
    }
    flush(&manager, &log);
    drop((manager, log));
    let mut refused = 0;
    for before in 0..30 {
        let disk = disk.crash(Crash::Kill);
        // A file that can't be opened for writing is opened for reading.
        disk.fail_opens(before, 2);
        refused += u32::from(try_open_on(Arc::new(disk.clone()), Path::new("/data"), options()).is_err());
        let (manager, summary) = open(&disk.crash(Crash::Kill));
        assert!(summary.offline.is_empty() && summary.cut.is_empty(), "{before}: {summary:?}");
        let log = manager.partition(&key(0)).unwrap();
        assert_eq!((log.log_end_offset(), read_all(&log, 10_000).len()), (20, 20), "{before}");
    }
    assert!(refused > 3, "{refused}");
}

/// The process is killed before a truncation is checkpointed, and recovery has no space for a checkpoint.
#[test]
fn a_recovery_truncation_is_checkpointed_before_new_appends() {
    let disk = SimulatedDisk::new(2);
    let (manager, _) = open(&disk);
    let log = manager.create_partition(key(0), Arc::default()).unwrap();
    for tag in 0..100 {
        log.append_leader(batch(1, 900, tag), 0, 0).unwrap();
    }
    flush(&manager, &log);
    let (killed, (sender, receiver)) = (disk.clone(), std::sync::mpsc::channel());
    disk.meanwhile("checkpoint", move || sender.send(killed.crash(Crash::Kill)).unwrap());
    assert!(log.truncate_to(10).is_err());
    drop((manager, log));

    let disk = receiver.recv().unwrap();
    disk.set_capacity(Some(disk.files().iter().map(|f| f.1).sum()));
    let (manager, _) = open(&disk);
    assert_eq!(manager.state(), StorageState::Full);
    // The checkpoint that recovery requested is then complete.
    std::thread::sleep(Duration::from_millis(500));
    // There is space, but no file can be opened. The checkpoint is retried with backoff.
    disk.limit_open_files(Some(0));
    disk.set_capacity(None);
    let before = disk.operations();
    std::thread::sleep(Duration::from_millis(500));
    let operations = disk.operations() - before;
    assert!(operations < 200, "{operations} operations");
    assert_eq!(manager.state(), StorageState::Full);
    disk.limit_open_files(None);
    until("writable", || manager.state() == StorageState::Writable);
    let log = manager.partition(&key(0)).unwrap();
    assert_eq!(log.log_end_offset(), 10);
    // Written directly over the truncated batches.
    for tag in 0..4 {
        log.append_leader(batch(1, 5_000, tag), 0, 0).unwrap();
    }
    flush(&manager, &log);
    let expected = read_all(&log, 100_000);
    drop((manager, log));

    // With little memory, recovery spills batches before it reaches the truncation.
    let options = LogOptions { journal_memory_bytes: 64 << 10, ..options() };
    let disk = Arc::new(disk.crash(Crash::Kill));
    let (manager, summary, _) = open_on(disk, Path::new("/data"), options);
    assert!(summary.offline.is_empty() && summary.cut.is_empty(), "{summary:?}");
    assert!(read_all(&manager.partition(&key(0)).unwrap(), 100_000) == expected);
}

/// The journal has no space for the DeleteRecords entry, and nothing is appended to the partition afterwards.
#[test]
fn deleted_records_stay_deleted_where_the_disk_was_full() {
    let disk = SimulatedDisk::new(3);
    let (manager, _) = open(&disk);
    let log = manager.create_partition(key(0), Arc::default()).unwrap();
    for tag in 0..20 {
        log.append_leader(batch(1, 400, tag), 0, 0).unwrap();
    }
    manager.close().unwrap();
    drop((manager, log));
    // Now there is no spare journal file.
    let (manager, _) = open(&disk);
    let log = manager.partition(&key(0)).unwrap();
    // The next checkpoint contains only changes from here on.
    manager.checkpoint().unwrap();
    // Room for the beginning of a journal file, and for a checkpoint without partitions.
    disk.set_capacity(Some(disk.files().iter().map(|f| f.1).sum::<usize>() + 60));
    assert_eq!(log.delete_records(10).unwrap(), 10);
    manager.kick();
    until("full", || manager.state() == StorageState::Full);
    disk.set_capacity(None);
    until("writable", || manager.state() == StorageState::Writable);
    manager.close().unwrap();
    drop((manager, log));
    let (manager, _) = open(&disk);
    assert_eq!(manager.partition(&key(0)).unwrap().log_start_offset(), 10);
}

/// After a truncation or a failed checkpoint, a log is on the list of changed logs more than once.
#[test]
fn a_checkpoint_names_each_partition_once() {
    let disk = SimulatedDisk::new(4);
    let (manager, _) = open(&disk);
    let log = manager.create_partition(key(0), Arc::default()).unwrap();
    let append = || {
        log.append_leader(batch(1, 400, 1), 0, 0).unwrap();
        flush(&manager, &log);
    };
    let checkpoint = || {
        let before = manager.stats().checkpoint_bytes;
        manager.checkpoint().unwrap();
        manager.stats().checkpoint_bytes - before
    };
    (0..3).for_each(|_| append());
    let once = checkpoint();
    append();
    log.truncate_to(3).unwrap();
    append();
    assert_eq!(checkpoint(), once);
}

/// Other processes have filled the disk, so the journal's batches do not fit in the segments.
#[test]
fn a_start_on_a_full_disk_does_not_try_with_each_record_to_make_room_in_memory() {
    let disk = SimulatedDisk::new(5);
    let long = LogOptions { journal_segment_bytes: 4 << 20, ..options() };
    let (manager, _, _) = open_on(Arc::new(disk.clone()), Path::new("/data"), long);
    let log = manager.create_partition(key(0), Arc::default()).unwrap();
    for tag in 0..1_200 {
        log.append_leader(batch(1, 900, tag), 0, 0).unwrap();
    }
    flush(&manager, &log);
    drop((manager, log));
    let disk = disk.crash(Crash::Kill);
    disk.set_capacity(Some(disk.files().iter().map(|f| f.1).sum()));
    let (manager, _) = open(&disk);
    let operations = disk.operations();
    assert!(operations < 200, "{operations} operations");
    disk.set_capacity(None);
    until("writable", || manager.state() == StorageState::Writable);
    assert_eq!(read_all(&manager.partition(&key(0)).unwrap(), 100_000).len(), 1_200);
}

/// A single-record batch as a leader sends it, at this offset.
fn sent(offset: i64, size: usize) -> Bytes {
    let mut bytes = batch(1, size, 0).to_vec();
    bytes[..8].copy_from_slice(&offset.to_be_bytes());
    bytes.into()
}

/// A follower's direct batch is in its segment, but the journal has no space for its marker. By the time there is
/// space, the leader has compacted it away.
#[test]
fn what_a_full_disk_refused_does_not_come_back_in_a_gap() {
    let disk = SimulatedDisk::new(6);
    let small = || topic(PartitionOptions { segment_bytes: 8 << 10, ..PartitionOptions::default() });
    let (manager, _) = open(&disk);
    manager.create_partition(key(0), small()).unwrap().reset_to(100).unwrap();
    manager.close().unwrap();
    drop(manager);
    // Now there is no spare journal file.
    let (manager, _) = open(&disk);
    let log = manager.create_partition(key(0), small()).unwrap();
    manager.checkpoint().unwrap();
    let large = sent(100, 5_000);
    disk.set_capacity(Some(disk.files().iter().map(|f| f.1).sum::<usize>() + large.len() + 60));
    log.append_follower(large).unwrap();
    manager.kick();
    until("full", || manager.state() == StorageState::Full);
    disk.set_capacity(None);
    until("writable", || manager.state() == StorageState::Writable);
    assert_eq!(log.log_end_offset(), 100);
    for offset in 110..116 {
        log.append_follower(sent(offset, 2_500)).unwrap();
    }
    manager.close().unwrap();
    drop((manager, log));
    let (manager, _) = open(&disk);
    let offset_of = |batch: &Bytes| i64::from_be_bytes(batch[..8].try_into().unwrap());
    let found = read_all(&manager.partition(&key(0)).unwrap(), 10_000);
    assert_eq!(found.iter().map(offset_of).collect::<Vec<_>>(), (110..116).collect::<Vec<_>>());
}

/// The segment is not open when a consumer reads it.
#[test]
fn a_segment_that_was_read_while_too_many_files_were_open_can_be_written_to() {
    let disk = SimulatedDisk::new(7);
    let (manager, _) = open(&disk);
    let log = manager.create_partition(key(0), Arc::default()).unwrap();
    log.append_leader(batch(1, 400, 0), 0, 0).unwrap();
    manager.close().unwrap();
    drop((manager, log));
    let (manager, _) = open(&disk);
    let log = manager.partition(&key(0)).unwrap();
    // Opening it for writing fails, and opening it for reading then succeeds.
    disk.fail_opens(0, 1);
    assert_eq!(read_all(&log, 10_000).len(), 1);
    log.append_leader(batch(1, 400, 1), 0, 0).unwrap();
    manager.checkpoint().unwrap();
    assert_eq!(manager.state(), StorageState::Writable);
    assert_eq!(read_all(&log, 10_000).len(), 2);
}
