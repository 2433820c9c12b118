//! A disk out of bytes, inodes or quota: the state is stable, offsets are still written, and deleting data resumes
//! writes.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::common::*;
use chronik_log::disk::Disk;
use chronik_log::{LogManager, LogOptions, PartitionLog, PartitionOptions, Shortage, StorageState};
use chronik_simulated_disk::{Crash, SimulatedDisk};

const SHORTAGES: [Shortage; 3] = [Shortage::Bytes, Shortage::Inodes, Shortage::Quota];
/// Partitions that are on the disk, and those that are only in the journal, when it fills up.
const STORED: std::ops::Range<i32> = 0..110;
const PENDING: std::ops::Range<i32> = 110..120;
/// The partition that may use the reserve.
const OFFSETS: i32 = 199;

fn forever() -> Arc<PartitionOptions> {
    topic(PartitionOptions { retention_ms: -1, ..PartitionOptions::default() })
}

fn open(disk: &SimulatedDisk) -> Arc<LogManager> {
    let options = LogOptions {
        keeps_reserve: true,
        checkpoint_interval_ms: 600_000,
        journal_segment_bytes: 256 << 10,
        direct_bytes: 50_000,
        without: BY_SIZE,
        ..small_options()
    };
    let (manager, summary, _) = open_on(Arc::new(disk.clone()), Path::new("/data"), options);
    assert!(summary.offline.is_empty(), "{summary:?}");
    manager.partitions().iter().for_each(|log| log.set_options(forever()));
    manager
}

fn flush(manager: &LogManager, log: &PartitionLog) {
    manager.request_flush();
    manager.kick();
    until("flushed", || log.flushed_offset() == log.log_end_offset());
}

fn used(disk: &SimulatedDisk) -> usize {
    disk.files().iter().map(|file| file.1).sum()
}

/// Another process fills the disk while the journal holds more than the reserve.
fn full(shortage: Shortage) -> (SimulatedDisk, Arc<LogManager>) {
    let disk = SimulatedDisk::new(1);
    match shortage {
        Shortage::Quota => disk.set_quota(32 << 20),
        _ => disk.set_capacity(Some(32 << 20)),
    }
    let manager = open(&disk);
    for n in STORED {
        let log = manager.create_partition(key(n), forever()).unwrap();
        log.append_leader(batch(1, 90_000, 0), 0, 0).unwrap();
    }
    // A clean stop leaves no spare journal files.
    manager.close().unwrap();
    let manager = open(&disk);
    // Checkpoints become rarer with each one: none is due for what follows.
    (0..8).for_each(|_| manager.checkpoint().unwrap());
    for n in PENDING {
        let log = manager.create_partition(key(n), forever()).unwrap();
        (0..3).for_each(|tag| assert!(log.append_leader(batch(1, 30_000, tag), 0, 0).is_ok()));
        flush(&manager, &log);
    }
    match shortage {
        Shortage::Inodes => disk.limit_inodes(Some(0)),
        Shortage::Quota => disk.set_quota(used(&disk)),
        _ => disk.set_capacity(Some(used(&disk))),
    }
    if shortage == Shortage::Quota {
        // Only a write detects this.
        manager.checkpoint().unwrap_err();
    }
    until("full", || manager.state() == StorageState::Full);
    (disk, manager)
}

/// Writes a record like a committed offset, to a new partition if need be.
fn commit(manager: &LogManager) {
    until("committed", || {
        let Ok(log) = manager.create_partition(key(OFFSETS), forever()) else { return false };
        log.allow_reserve();
        let Ok(appended) = log.append_leader(batch(1, 50, 0), 0, 0) else { return false };
        flush(manager, &log);
        log.flushed_offset() > appended.last_offset
    });
}

/// The node as it is, after a kill, or after a clean stop.
fn in_each_run(test: impl Fn(&SimulatedDisk, &LogManager, Shortage) + Sync) {
    sum_of_seeds(0..9, |n| {
        let shortage = SHORTAGES[n as usize % 3];
        let (mut disk, mut manager) = full(shortage);
        commit(&manager);
        if n >= 3 {
            if n >= 6 {
                // The checkpoint may have no room.
                let _ = manager.close();
            }
            drop(manager);
            disk = disk.crash(Crash::Kill);
            manager = open(&disk);
        }
        test(&disk, &manager, shortage);
        0
    });
}

fn is_writable_again(manager: &LogManager) {
    until("writable", || manager.state() == StorageState::Writable);
    for n in PENDING {
        let log = manager.partition(&key(n)).unwrap();
        assert_eq!(log.append_leader(batch(1, 100, 0), 0, 0).unwrap().base_offset, 3);
        flush(manager, &log);
        assert_eq!(read_all(&log, 100_000).len() as i64, 4 - log.log_start_offset());
    }
}

#[test]
fn the_state_is_steady_and_consumers_keep_working() {
    in_each_run(|_, manager, shortage| {
        let log = manager.partition(&key(PENDING.start)).unwrap();
        for _ in 0..50 {
            assert_eq!((manager.state(), manager.shortage()), (StorageState::Full, Some(shortage)));
            let refused = log.append_leader(batch(1, 100, 0), 0, 0).unwrap_err();
            assert!(refused.to_string().contains(shortage.remedy()), "{refused}");
            commit(manager);
            std::thread::sleep(Duration::from_millis(20));
        }
        assert_eq!(read_all(&log, 100_000).len(), 3);
    });
}

#[test]
fn deleting_partitions_frees_the_disk() {
    in_each_run(|_, manager, _| {
        STORED.for_each(|n| assert!(manager.delete_partition(&key(n))));
        is_writable_again(manager);
    });
}

#[test]
fn deleting_all_records_frees_the_last_segments() {
    in_each_run(|disk, manager, _| {
        for log in manager.partitions().iter().filter(|log| log.key() != key(OFFSETS)) {
            log.delete_records(log.log_end_offset()).unwrap();
        }
        manager.kick();
        is_writable_again(manager);
        let segments = disk.files().into_iter().filter(|file| file.0.starts_with("/data/partitions"));
        assert!(segments.map(|file| file.1).sum::<usize>() < 10_000);
        let manager = open(&disk.crash(Crash::PowerLoss));
        let offsets =
            |n| manager.partition(&key(n)).map(|log| (log.log_start_offset(), log.log_end_offset()));
        assert_eq!((offsets(STORED.start), offsets(PENDING.start)), (Some((1, 1)), Some((3, 4))));
    });
}

#[test]
fn shorter_retention_frees_the_disk_without_waiting_for_its_interval() {
    in_each_run(|_, manager, _| {
        let short = topic(PartitionOptions { retention_ms: 1, ..PartitionOptions::default() });
        STORED.for_each(|n| manager.partition(&key(n)).unwrap().set_options(short.clone()));
        is_writable_again(manager);
    });
}

#[test]
fn a_stuck_table_holds_unspilled_batches_only_within_its_hold() {
    without_any_room(|_, manager| {
        let [held, released] = [(PENDING.start, 1), (PENDING.start + 1, 0)].map(|(n, bytes)| {
            let table_hold = Some(chronik_base::TableHold { ms: 0, bytes });
            let log = manager.partition(&key(n)).unwrap();
            log.set_options(topic(PartitionOptions { retention_ms: 1, table_hold, ..Default::default() }));
            log
        });
        manager.maintain(i64::MAX / 2);
        until("the batches expire", || released.log_start_offset() == 3);
        assert_eq!(held.log_start_offset(), 0);
    });
}

/// The number of a file in the reserve. Those from 32 on are kept for deletions.
fn reserve_number(path: &Path) -> Option<u32> {
    path.strip_prefix("/data/reserve").ok()?.to_str()?.parse().ok()
}

/// Another process also consumes the released reserve.
fn take_the_rest(disk: &SimulatedDisk, shortage: Shortage) {
    let used = std::cell::Cell::new(0);
    until("the reserve is released", || {
        // List only once, because under a quota the node claims the reserve repeatedly.
        let files = disk.files();
        used.set(files.iter().map(|file| file.1).sum());
        files.iter().filter_map(|file| reserve_number(&file.0)).all(|number| number >= 32)
    });
    let used = used.get();
    match shortage {
        Shortage::Inodes => disk.limit_inodes(Some(0)),
        Shortage::Quota => disk.set_quota(used),
        _ => disk.set_capacity(Some(used)),
    }
}

/// Nothing at all is free, in the run that filled the disk or after a restart.
fn without_any_room(test: impl Fn(&SimulatedDisk, &LogManager) + Sync) {
    sum_of_seeds(0..6, |n| {
        let shortage = SHORTAGES[n as usize % 3];
        let (mut disk, mut manager) = full(shortage);
        take_the_rest(&disk, shortage);
        if n >= 3 {
            let _ = manager.close();
            drop(manager);
            disk = disk.crash(Crash::Kill);
            manager = open(&disk);
        }
        test(&disk, &manager);
        0
    });
}

#[test]
fn without_any_room_deleted_records_stay_deleted() {
    without_any_room(|disk, manager| {
        // This frees no file.
        let log = manager.partition(&key(PENDING.start)).unwrap();
        log.delete_records(2).unwrap();
        assert_eq!(PartitionLog::flush_log_starts(&[log]), []);
        let manager = open(&disk.crash(Crash::PowerLoss));
        assert_eq!(manager.partition(&key(PENDING.start)).unwrap().log_start_offset(), 2);
    });
}

#[test]
fn without_any_room_deleting_records_frees_the_disk() {
    without_any_room(|_, manager| {
        for n in STORED {
            let log = manager.partition(&key(n)).unwrap();
            log.delete_records(1).unwrap();
            assert_eq!(PartitionLog::flush_log_starts(&[log]), []);
        }
        is_writable_again(manager);
    });
}

#[test]
fn without_any_room_shorter_retention_frees_the_disk() {
    without_any_room(|_, manager| {
        let short = topic(PartitionOptions { retention_ms: 1, ..PartitionOptions::default() });
        STORED.for_each(|n| manager.partition(&key(n)).unwrap().set_options(short.clone()));
        is_writable_again(manager);
    });
}

#[test]
fn without_any_room_a_deleted_partition_does_not_come_back_offline() {
    without_any_room(|disk, manager| {
        let (deleted, folder) = (key(STORED.start), key(STORED.start).to_string());
        assert!(manager.delete_partition(&deleted));
        until("removed", || disk.files().iter().all(|file| !file.0.to_string_lossy().contains(&folder)));
        assert!(open(&disk.crash(Crash::PowerLoss)).partition(&deleted).is_none());
    });
}

#[test]
fn a_deletion_that_cannot_be_stored_fails_until_a_partition_is_deleted() {
    for shortage in [Shortage::Bytes, Shortage::Inodes] {
        let (disk, manager) = full(shortage);
        take_the_rest(&disk, shortage);
        for (path, _) in disk.files().iter().filter(|file| reserve_number(&file.0).is_some()) {
            disk.remove(path).unwrap();
        }
        take_the_rest(&disk, shortage);
        let logs = [manager.partition(&key(PENDING.start)).unwrap()];
        for _ in 0..2 {
            logs[0].delete_records(2).unwrap();
            assert_eq!(PartitionLog::flush_log_starts(&logs), [key(PENDING.start)]);
        }
        assert!(manager.delete_partition(&key(STORED.start)));
        until("stored", || PartitionLog::flush_log_starts(&logs).is_empty());
        // The deletion of the partition may not have been persisted.
        let options = LogOptions { keeps_reserve: true, ..small_options() };
        let (manager, ..) = open_on(Arc::new(disk.crash(Crash::PowerLoss)), Path::new("/data"), options);
        assert_eq!(manager.partition(&key(PENDING.start)).unwrap().log_start_offset(), 2);
    }
}

#[test]
fn offsets_leave_room_for_deletions() {
    for shortage in SHORTAGES {
        let (_disk, manager) = full(shortage);
        commit(&manager);
        let log = manager.partition(&key(OFFSETS)).unwrap();
        until("the budget is used up", || {
            let _ = log.append_leader(batch(1, 500, 0), 0, 0);
            let _ = log.append_leader(batch(1, 20_000, 0), 0, 0);
            flush(&manager, &log);
            log.size() > 40_000 && !log.is_using_reserve()
        });
        STORED.for_each(|n| assert_eq!(manager.partition(&key(n)).unwrap().delete_records(1).unwrap(), 1));
        is_writable_again(&manager);
    }
}

#[test]
fn retention_removes_a_last_segment_whose_records_are_deleted() {
    let disk = SimulatedDisk::new(2);
    let manager = open(&disk);
    let log = manager.create_partition(key(0), forever()).unwrap();
    log.append_leader(batch(1, 400, 0), 0, 0).unwrap();
    manager.checkpoint().unwrap();
    log.append_leader(batch(1, 400, 1), 0, 0).unwrap();
    flush(&manager, &log);
    log.delete_records(2).unwrap();
    manager.maintain(0);
    assert_eq!((log.size(), manager.stats().memory_bytes), (0, 0));
    assert!(disk.files().iter().all(|file| !file.0.starts_with("/data/partitions")));
    log.append_leader(batch(1, 400, 2), 0, 0).unwrap();
    flush(&manager, &log);
    for crash in [Crash::Kill, Crash::PowerLoss] {
        let log = open(&disk.crash(crash));
        assert_eq!(read_all(&log.partition(&key(0)).unwrap(), 10_000).len(), 1);
    }
}

#[test]
fn a_restart_does_not_lower_the_threshold() {
    let disk = SimulatedDisk::new(3);
    // An unlimited disk would get a reserve that is large enough to resume writes with.
    disk.set_capacity(Some(40 << 20));
    let manager = open(&disk);
    let log = manager.create_partition(key(0), forever()).unwrap();
    (0..24).for_each(|tag| assert!(log.append_leader(batch(1, 1 << 20, tag), 0, 0).is_ok()));
    manager.close().unwrap();
    // Less than an eighth of the disk, and more than the smallest threshold.
    disk.set_capacity(Some(used(&disk) + (2 << 20)));
    let manager = open(&disk);
    // It tries to resume writes at once, and again after 100 ms.
    std::thread::sleep(Duration::from_millis(300));
    assert_eq!(manager.state(), StorageState::Full);
}

#[test]
fn a_transaction_marker_uses_the_reserve() {
    let (_disk, manager) = full(Shortage::Bytes);
    let log = manager.partition(&key(STORED.start)).unwrap();
    let end = log.log_end_offset();
    until("appended", || log.append_marker(&marker_of(7, 0, true, 1), 1, 0).is_ok());
    flush(&manager, &log);
    assert_eq!(log.flushed_offset(), end + 1);
    assert!(log.append_leader(batch(1, 10, 0), 1, 0).is_err());
}
