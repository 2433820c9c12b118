//! Disks that fail, fill up or lie.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::common::*;
use chronik_base::ErrorCode;
use chronik_log::{
    DataDir, LogListener, LogManager, LogOptions, LogProgress, PartitionLog, PartitionOptions,
    RecoverySummary, StorageState,
};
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

fn partition_options() -> Arc<PartitionOptions> {
    topic(PartitionOptions {
        segment_bytes: 40 << 10,
        index_interval_bytes: 700,
        ..PartitionOptions::default()
    })
}

fn open(disk: &SimulatedDisk) -> (Arc<LogManager>, RecoverySummary, Arc<Listener>) {
    open_on(Arc::new(disk.clone()), Path::new("/data"), options())
}

fn flush(manager: &LogManager, log: &PartitionLog) {
    manager.request_flush();
    manager.kick();
    until("flushed", || log.flushed_offset() == log.log_end_offset());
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

fn file(disk: &SimulatedDisk, part: &str) -> PathBuf {
    let found = disk.files().into_iter().rev().find(|(path, _)| path.to_str().unwrap().contains(part));
    found.unwrap().0
}

/// A log of `count` batches, flushed; with a checkpoint after half of them.
fn filled(disk: &SimulatedDisk, count: u64, close: bool) {
    let (manager, _, _) = open(disk);
    for p in 0..2 {
        let log = manager.create_partition(key(p), partition_options()).unwrap();
        for i in 0..count {
            let size = if i % 13 == 5 { 5_000 } else { 400 };
            log.append_leader(batch(2, size, i), 1, 0).unwrap();
            if i == count / 2 {
                manager.kick();
                manager.checkpoint().unwrap();
            }
        }
        flush(&manager, &log);
    }
    if close {
        manager.close().unwrap();
    }
}

#[test]
fn after_a_failed_flush_nothing_is_acknowledged() {
    let disk = SimulatedDisk::new(1);
    let (manager, _, listener) = open(&disk);
    let log = manager.create_partition(key(0), partition_options()).unwrap();
    log.append_leader(batch(1, 100, 0), 0, 0).unwrap();
    flush(&manager, &log);
    disk.fail_flushes(true);
    log.append_leader(batch(1, 100, 1), 0, 0).unwrap();
    manager.request_flush();
    manager.kick();
    assert!(listener.wait(key(0), |h| h.failed_from == Some(1)));
    disk.fail_flushes(false);
    assert!(matches!(manager.state(), StorageState::Poisoned(why) if why.contains("fsync of journal")));
    let refused = log.append_leader(batch(1, 100, 2), 0, 0).unwrap_err();
    assert_eq!(refused.error_code(), ErrorCode::KafkaStorageError);
    assert_eq!(log.flushed_offset(), 1, "a later flush that works is not believed");
    assert!(manager.checkpoint().is_err());
    // Reads continue.
    assert_eq!(log.read(0, 1 << 20, 1, true).unwrap().next_offset, 1);
    assert!(manager.close().is_err());
}

/// The fsync of new file names must open their directory.
#[test]
fn a_flush_waits_while_too_many_files_are_open() {
    let disk = SimulatedDisk::new(1);
    let (manager, _, _) = open(&disk);
    let log = manager.create_partition(key(0), partition_options()).unwrap();
    // One batch in the journal, and one written directly.
    for size in [100, 5_000] {
        log.append_leader(batch(1, size, 0), 0, 0).unwrap();
    }
    manager.kick();
    until("written", || log.written_offset() == 2);
    disk.limit_open_files(Some(0));
    manager.request_flush();
    manager.kick();
    std::thread::sleep(Duration::from_millis(300));
    assert_eq!((manager.state(), log.flushed_offset()), (StorageState::Writable, 0));
    disk.limit_open_files(None);
    until("flushed", || log.flushed_offset() == 2);
}

#[test]
fn after_a_failed_write_nothing_is_acknowledged() {
    let disk = SimulatedDisk::new(1);
    let (manager, _, listener) = open(&disk);
    let log = manager.create_partition(key(0), partition_options()).unwrap();
    log.append_leader(batch(1, 100, 0), 0, 0).unwrap();
    flush(&manager, &log);
    disk.fail_writes(true);
    log.append_leader(batch(1, 100, 1), 0, 0).unwrap();
    manager.kick();
    assert!(listener.wait(key(0), |h| h.failed_from == Some(1)));
    assert_eq!(log.written_offset(), 1);
    assert!(log.append_leader(batch(1, 100, 2), 0, 0).is_err());
    drop(manager);
    let (manager, _, _) = open(&disk.crash(Crash::PowerLoss));
    let log = manager.partition(&key(0)).unwrap();
    assert_eq!(log.log_end_offset(), 1);
    assert!(log.append_leader(batch(1, 100, 2), 0, 0).is_ok());
}

#[test]
fn a_full_disk_refuses_writes_serves_reads_and_recovers_by_itself() {
    let disk = SimulatedDisk::new(3);
    disk.set_capacity(Some(6 << 20));
    let (manager, _, listener) = open(&disk);
    let log = manager.create_partition(key(0), partition_options()).unwrap();
    let mut refused = None;
    for i in 0..50_000 {
        match log.append_leader(batch(1, if i % 9 == 0 { 4_000 } else { 900 }, i), 0, 0) {
            Ok(_) => manager.kick(),
            Err(e) => {
                refused = Some(e);
                break;
            }
        }
        if i % 50 == 0 {
            manager.request_flush();
            manager.kick();
            until("written", || {
                log.written_offset() == log.log_end_offset() || manager.state() == StorageState::Full
            });
        }
    }
    assert_eq!(refused.unwrap().error_code(), ErrorCode::KafkaStorageError);
    assert_eq!(manager.state(), StorageState::Full);
    // The unwritten batches are failed and removed from the log.
    until("settled", || log.written_offset() == log.log_end_offset());
    let end = log.log_end_offset();
    assert!(listener.reported(key(0)).failed_from.is_none_or(|from| from == end));
    let kept = read_all(&log, 100_000).len();
    assert_eq!(kept as i64, end);
    // The node starts on a full disk.
    drop((manager, log));
    let disk = disk.crash(Crash::Kill);
    disk.set_capacity(Some(disk.files().iter().map(|f| f.1).sum()));
    let (manager, summary, _) = open(&disk);
    assert!(summary.offline.is_empty(), "{summary:?}");
    let log = manager.create_partition(key(0), partition_options()).unwrap();
    assert_eq!(log.log_end_offset(), end);
    assert_eq!(read_all(&log, 100_000).len(), kept);
    // Recycled journal files have room for some more.
    until("full", || {
        let _ = log.append_leader(batch(1, 4_000, 1), 0, 0);
        manager.kick();
        manager.state() == StorageState::Full
    });
    assert!(log.append_leader(batch(1, 900, 1), 0, 0).is_err());
    until("settled", || log.written_offset() == log.log_end_offset());
    let end = log.log_end_offset();
    let kept = read_all(&log, 100_000).len();
    disk.set_capacity(Some(64 << 20));
    until("writable", || manager.state() == StorageState::Writable);
    assert_eq!(log.log_end_offset(), end);
    log.append_leader(batch(1, 900, 1), 0, 0).unwrap();
    flush(&manager, &log);
    assert_eq!(read_all(&log, 100_000).len(), kept + 1);
}

#[test]
fn retention_makes_room_on_a_full_disk() {
    let disk = SimulatedDisk::new(14);
    disk.set_capacity(Some(8 << 20));
    let (manager, _, _) = open(&disk);
    let kept = |retention_ms| {
        topic(PartitionOptions { segment_bytes: 100 << 10, retention_ms, ..PartitionOptions::default() })
    };
    let log = manager.create_partition(key(0), kept(-1)).unwrap();
    // Until the log has nothing left to free.
    let mut refused = 0;
    while refused < 5 {
        if log.append_leader(batch(1, 40_000, 1), 0, 0).is_ok() {
            refused = 0;
            manager.kick();
            until("written", || log.written_offset() == log.log_end_offset());
        } else {
            refused += 1;
            std::thread::sleep(Duration::from_millis(250));
        }
    }
    let end = log.log_end_offset();
    log.set_options(kept(1_000));
    until("writable", || {
        manager.maintain(1_000_000);
        manager.state() == StorageState::Writable
    });
    assert_eq!(log.append_leader(batch(1, 10_000, 1), 0, 0).unwrap().base_offset, end);
    flush(&manager, &log);
}

/// There is not even space for a new journal file.
#[test]
fn nothing_is_removed_before_the_journal_records_it() {
    let disk = SimulatedDisk::new(16);
    filled(&disk, 100, true);
    let (manager, _, _) = open(&disk);
    let little =
        topic(PartitionOptions { retention_bytes: 1, retention_ms: -1, ..PartitionOptions::default() });
    let cut = manager.create_partition(key(0), little.clone()).unwrap();
    let shortened = manager.create_partition(key(1), little).unwrap();
    let segments = || {
        let files = disk.files().into_iter();
        files.filter(|f| f.0.extension().is_some_and(|e| e == "log")).collect::<Vec<_>>()
    };
    let before = segments();
    disk.set_capacity(Some(disk.files().iter().map(|f| f.1).sum()));
    assert!(cut.truncate_to(50).is_err());
    manager.maintain(0);
    assert_eq!(segments(), before);
    disk.set_capacity(None);
    until("writable", || manager.state() == StorageState::Writable);
    manager.maintain(0);
    assert!(segments().len() < before.len(), "{:?}", segments());
    drop((manager, cut, shortened));
    let (manager, summary, _) = open(&disk.crash(Crash::Kill));
    assert!(summary.offline.is_empty(), "{summary:?}");
    for (p, is_shorter) in [(0, false), (1, true)] {
        let log = manager.partition(&key(p)).unwrap();
        assert_eq!((log.log_start_offset() > 0, log.log_end_offset()), (is_shorter, 200));
        assert_eq!(read_all(&log, 10_000).len() as i64 * 2, 200 - log.log_start_offset());
    }
}

/// A journal entry after the truncation would record the log's previous start and end.
#[test]
fn retention_waits_for_a_pending_truncation() {
    let disk = SimulatedDisk::new(17);
    filled(&disk, 100, true);
    let (manager, _, _) = open(&disk);
    let log = manager.create_partition(key(0), partition_options()).unwrap();
    let has_first = || {
        let mut files = disk.files().into_iter().map(|f| f.0.to_string_lossy().into_owned());
        files.any(|path| path.contains("-0/") && path.ends_with("/00000000000000000000.log"))
    };
    disk.set_capacity(Some(disk.files().iter().map(|f| f.1).sum()));
    log.delete_records(150).unwrap();
    assert!(log.truncate_to(180).is_err());
    disk.set_capacity(None);
    until("writable", || manager.state() == StorageState::Writable);
    manager.maintain(0);
    assert!(log.is_truncation_pending() && has_first());
    log.truncate_to(180).unwrap();
    manager.maintain(0);
    assert!(!has_first());
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (150, 180));
}

#[test]
fn nothing_is_appended_behind_what_a_full_disk_is_about_to_refuse() {
    let disk = SimulatedDisk::new(15);
    let (manager, _, _) = open(&disk);
    let log = manager.create_partition(key(0), partition_options()).unwrap();
    for i in 0..2_000 {
        log.append_leader(batch(1, 900, i), 0, 0).unwrap();
        if i % 100 == 99 {
            flush(&manager, &log);
        }
    }
    // The checkpoints that the journal requested are then complete.
    std::thread::sleep(Duration::from_millis(500));
    manager.checkpoint().unwrap();
    log.append_leader(batch(1, 900, 1), 0, 0).unwrap();
    flush(&manager, &log);
    // Spare journal files, which are removed to free space when the disk is full.
    assert!(disk.files().iter().any(|f| f.0.extension().is_some_and(|e| e == "spare")));
    let (freed, another, (sender, receiver)) = (disk.clone(), log.clone(), std::sync::mpsc::channel());
    disk.meanwhile(".spare", move || {
        freed.set_capacity(None);
        for _ in 0..1_000 {
            if let Ok(appended) = another.append_leader(batch(1, 900, 1), 0, 0) {
                return sender.send(appended.base_offset).unwrap();
            }
            std::thread::sleep(Duration::from_millis(10));
        }
    });
    let end = log.log_end_offset();
    disk.set_capacity(Some(disk.files().iter().map(|f| f.1).sum()));
    // Large enough for a direct write.
    log.append_leader(batch(1, 4_000, 1), 0, 0).unwrap();
    manager.kick();
    assert_eq!(receiver.recv_timeout(Duration::from_secs(20)), Ok(end));
    flush(&manager, &log);
    assert_eq!(read_all(&log, 100_000).len() as i64, end + 1);
}

/// Retention has sealed the segment of the last records in memory.
#[test]
fn a_rollback_on_a_full_disk_leaves_a_rolled_segment_closed() {
    let disk = SimulatedDisk::new(13);
    let (manager, _, _) = open(&disk);
    let options = topic(PartitionOptions { retention_ms: 1_000, ..PartitionOptions::default() });
    let log = manager.create_partition(key(0), options).unwrap();
    for i in 0..3 {
        log.append_leader(batch(1, 1_000, i), 0, 0).unwrap();
    }
    flush(&manager, &log);
    manager.checkpoint().unwrap();
    manager.maintain(1_000_000);
    assert_eq!((log.log_start_offset(), log.log_end_offset(), log.size()), (3, 3, 0));
    disk.set_capacity(Some(disk.files().iter().map(|f| f.1).sum()));
    until("full", || {
        let _ = log.append_leader(batch(1, 4_000, 1), 0, 0);
        manager.kick();
        manager.state() == StorageState::Full
    });
    until("settled", || log.log_end_offset() == 3);
    disk.set_capacity(None);
    until("writable", || manager.state() == StorageState::Writable);
    assert_eq!(log.append_leader(batch(1, 1_000, 3), 0, 0).unwrap().base_offset, 3);
    flush(&manager, &log);
    manager.checkpoint().unwrap();
    drop((manager, log));
    // Evicted batches are read from their segment.
    let (manager, summary, _) = open(&disk.crash(Crash::Kill));
    assert!(summary.offline.is_empty(), "{summary:?}");
    assert_eq!(read_all(&manager.partition(&key(0)).unwrap(), 10_000).len(), 1);
}

/// Frees the disk during the full-disk notification, for long enough that the log notices.
struct Freeing {
    disk: SimulatedDisk,
    receiver: Mutex<Option<StorageState>>,
    is_refusing: AtomicBool,
}

impl LogListener for Freeing {
    fn on_written(&self, _: &[LogProgress]) {}
    fn on_flushed(&self, _: &[LogProgress]) {}

    fn on_failed(&self, _: &[LogProgress], _: &str) {
        self.is_refusing.store(true, Ordering::SeqCst);
        self.disk.set_capacity(None);
        std::thread::sleep(Duration::from_millis(700));
        self.is_refusing.store(false, Ordering::SeqCst);
    }

    fn on_state(&self, state: &StorageState) {
        *self.receiver.lock().unwrap() = Some(state.clone());
    }
}

#[test]
fn a_disk_that_recovers_at_once_is_not_reported_as_full() {
    let disk = SimulatedDisk::new(5);
    let listener = Arc::new(Freeing {
        disk: disk.clone(),
        receiver: Mutex::default(),
        is_refusing: AtomicBool::default(),
    });
    let dir = DataDir::unlocked(Path::new("/data"));
    let (manager, _) =
        LogManager::open(dir, Arc::new(disk.clone()), Arc::new(RealClock), options(), listener.clone())
            .unwrap();
    let log = manager.create_partition(key(0), partition_options()).unwrap();
    disk.set_capacity(Some(disk.files().iter().map(|f| f.1).sum()));
    until("full", || {
        let _ = log.append_leader(batch(1, 900, 1), 0, 0);
        manager.kick();
        listener.receiver.lock().unwrap().is_some()
    });
    until("writable", || manager.state() == StorageState::Writable);
    assert!(
        !listener.is_refusing.load(Ordering::SeqCst),
        "an append accepted now would be reported as failed"
    );
    // Until the thread that found the disk full has finished its notifications.
    std::thread::sleep(Duration::from_secs(1));
    assert_eq!(*listener.receiver.lock().unwrap(), Some(StorageState::Writable));
    log.append_leader(batch(1, 900, 1), 0, 0).unwrap();
    flush(&manager, &log);
}

/// The disk has less and less space for the truncation's writes, so that it fails at each step in turn.
#[test]
fn a_truncation_that_failed_on_a_full_disk_is_completed_by_the_next() {
    let mut failed = 0;
    for room in (0..24).map(|step| step * 700) {
        for anew in [false, true] {
            let disk = SimulatedDisk::new(7);
            let (manager, _, _) = open(&disk);
            let log = manager.create_partition(key(0), partition_options()).unwrap();
            for i in 0..40 {
                log.append_leader(batch(2, 400, i), 1, 0).unwrap();
            }
            flush(&manager, &log);
            let kept = read_all(&log, 100_000);
            disk.set_capacity(Some(disk.files().iter().map(|f| f.1).sum::<usize>() + room));
            let cut = if anew { log.reset_to(500) } else { log.truncate_to(50) };
            disk.set_capacity(None);
            until("writable", || manager.state() == StorageState::Writable);
            assert_eq!(cut.is_err(), log.is_truncation_pending(), "{room} {anew}: {cut:?}");
            if cut.is_err() {
                failed += 1;
                assert!(log.append_leader(batch(1, 400, 1), 1, 0).is_err());
                // Another leader would keep the log at its current length.
                log.truncate_to(log.log_end_offset()).unwrap();
            }
            assert!(!log.is_truncation_pending());
            assert_eq!(log.log_end_offset(), if anew { 500 } else { 50 }, "{room}");
            log.append_leader(batch(1, 400, 99), 1, 0).unwrap();
            flush(&manager, &log);
            let now = read_all(&log, 100_000);
            if !anew {
                assert_eq!(now[..25], kept[..25], "{room}");
            }
            assert_eq!(now.len(), if anew { 1 } else { 26 });
            drop((manager, log));
            let (manager, summary, _) = open(&disk.crash(Crash::PowerLoss));
            assert!(summary.offline.is_empty(), "{room} {anew}: {summary:?}");
            assert!(read_all(&manager.partition(&key(0)).unwrap(), 100_000) == now, "{room} {anew}");
        }
    }
    assert!(failed > 10, "{failed}");
}

#[test]
fn a_checkpoint_keeps_no_flush_of_the_journal_waiting_for_long() {
    let disk = SimulatedDisk::new(5);
    let options = LogOptions { without: BY_SIZE, ..LogOptions::default() };
    let (manager, _, _) = open_on(Arc::new(disk.clone()), Path::new("/data"), options);
    let log = manager.create_partition(key(0), topic(PartitionOptions::default())).unwrap();
    for i in 0..400 {
        log.append_leader(batch(2, 5_000, i), 1, 0).unwrap();
    }
    flush(&manager, &log);
    manager.checkpoint().unwrap();
    let largest = disk.largest_flush("partitions");
    // The 4 MB reach the disk in pieces, with room for other writes between them.
    assert!((100_000..=256 << 10).contains(&largest), "{largest} bytes in one flush");
    manager.close().unwrap();
}

#[test]
fn a_checkpoint_that_failed_forgets_no_partition() {
    let disk = SimulatedDisk::new(3);
    let (manager, _, _) = open(&disk);
    let logs: Vec<_> =
        (0..20).map(|p| manager.create_partition(key(p), partition_options()).unwrap()).collect();
    for log in &logs {
        log.append_leader(batch(1, 500, 1), 0, 0).unwrap();
    }
    flush(&manager, &logs[0]);
    until("flushed", || logs.iter().all(|l| l.flushed_offset() == 1));
    // There is no room for the segments.
    disk.set_capacity(Some(disk.files().iter().map(|f| f.1).sum()));
    assert!(manager.checkpoint().is_err());
    disk.set_capacity(None);
    until("writable", || manager.state() == StorageState::Writable);
    for log in &logs {
        log.append_leader(batch(1, 500, 2), 0, 0).unwrap();
    }
    flush(&manager, &logs[0]);
    manager.checkpoint().unwrap();
    drop((manager, logs));
    let (manager, _, _) = open(&disk.crash(Crash::PowerLoss));
    for p in 0..20 {
        assert_eq!(read_all(&manager.partition(&key(p)).unwrap(), 1_000).len(), 2, "partition {p}");
    }
}

#[test]
fn a_start_after_a_kill_is_followed_by_a_checkpoint() {
    let disk = SimulatedDisk::new(3);
    let (manager, _, _) = open(&disk);
    let log = manager.create_partition(key(0), partition_options()).unwrap();
    for tag in 0..100 {
        log.append_leader(batch(1, 500, tag), 0, 0).unwrap();
    }
    flush(&manager, &log);
    drop((manager, log));
    let disk = disk.crash(Crash::Kill);
    let (manager, summary, _) = open(&disk);
    assert_eq!(summary.batches, 100);
    until("checkpoint", || manager.stats().checkpoints > 0);
    drop(manager);
    let (manager, summary, _) = open(&disk.crash(Crash::Kill));
    assert_eq!((summary.batches, summary.journal_bytes), (0, 0), "{summary:?}");
    assert_eq!(read_all(&manager.partition(&key(0)).unwrap(), 5_000).len(), 100);
}

#[test]
fn a_lost_or_damaged_checkpoint_is_made_again() {
    for how in ["gone", "first byte", "middle", "last byte"] {
        for close in [true, false] {
            let disk = SimulatedDisk::new(4);
            filled(&disk, 100, close);
            let disk = disk.crash(Crash::Kill);
            let path = file(&disk, "checkpoint");
            let length = disk.files().iter().find(|f| f.0 == path).unwrap().1;
            match how {
                "gone" => chronik_log::disk::Disk::remove(&disk, &path).unwrap(),
                "first byte" => assert!(disk.flip(&path, 0, 1)),
                "middle" => assert!(disk.flip(&path, length / 2, 3)),
                _ => assert!(disk.flip(&path, length - 1, 7)),
            }
            let (manager, summary, _) = open(&disk);
            assert!(summary.offline.is_empty(), "{how} {close}: {summary:?}");
            for p in 0..2 {
                let log = manager.create_partition(key(p), partition_options()).unwrap();
                assert_eq!(log.log_end_offset(), 200, "{how} {close}: {summary:?}");
                assert_eq!(read_all(&log, 10_000).len(), 100);
                assert_eq!(log.latest_epoch(), Some(1));
                log.append_leader(batch(1, 10, 1), 2, 0).unwrap();
            }
        }
    }
}

#[test]
fn lost_and_damaged_indexes_are_made_again() {
    let disk = SimulatedDisk::new(5);
    filled(&disk, 300, true);
    let disk = disk.crash(Crash::Kill);
    for (n, (path, length)) in
        disk.files().into_iter().filter(|f| f.0.extension().unwrap_or_default() == "index").enumerate()
    {
        match n % 3 {
            0 => chronik_log::disk::Disk::remove(&disk, &path).unwrap(),
            1 => (0..length).step_by(16).for_each(|at| assert!(disk.flip(&path, at + 5, 2))),
            _ => assert!(disk.flip(&path, length - 1, 0)),
        }
    }
    let (manager, summary, _) = open(&disk);
    assert!(summary.clean);
    for p in 0..2 {
        let log = manager.create_partition(key(p), partition_options()).unwrap();
        assert_eq!(read_all(&log, 3_000).len(), 300);
        for i in [0, 77, 299] {
            let found = log.offset_for_timestamp(1_000 + i).unwrap().unwrap();
            assert_eq!((found.offset, found.timestamp), (2 * i, 1_000 + i));
        }
        assert_eq!(log.offline(), None);
    }
}

#[test]
fn damage_that_a_read_finds_leaves_the_partition_online() {
    let disk = SimulatedDisk::new(6);
    filled(&disk, 300, true);
    let disk = disk.crash(Crash::Kill);
    let path = file(&disk, "-0/00000000000000000000.log");
    // The magic byte of the first batch.
    assert!(disk.flip(&path, 16, 3));
    let (manager, summary, _) = open(&disk);
    assert!(summary.clean, "a start doesn't read segments");
    let log = manager.create_partition(key(0), partition_options()).unwrap();
    let error = log.read(0, 1 << 20, 600, true).unwrap_err();
    assert_eq!(error.error_code(), ErrorCode::KafkaStorageError);
    assert!(error.to_string().contains("00000000000000000000.log"), "{error}");
    crate::common::until("located", || log.is_damaged());
    log.append_leader(batch(1, 10, 1), 1, 0).unwrap();
    let other = manager.create_partition(key(1), partition_options()).unwrap();
    assert_eq!(read_all(&other, 10_000).len(), 300);
    assert_eq!(manager.state(), StorageState::Writable);
    // An offline log stays offline.
    log.take_offline("a test");
    manager.close().unwrap();
    drop((manager, log, other));
    let (_, summary, _) = open(&disk);
    assert_eq!(summary.offline.len(), 1);
}

#[test]
fn damage_in_the_flushed_journal_takes_a_partition_offline_and_keeps_the_file() {
    let disk = SimulatedDisk::new(7);
    {
        let (manager, _, _) = open(&disk);
        for p in 0..2 {
            let log = manager.create_partition(key(p), partition_options()).unwrap();
            for i in 0..20 {
                log.append_leader(batch(1, 500, i), 1, 0).unwrap();
                flush(&manager, &log);
            }
        }
    }
    let disk = disk.crash(Crash::Kill);
    let path = file(&disk, ".journal");
    // In the value of one of the first partition's batches.
    assert!(disk.flip(&path, 5_000, 1));
    let (manager, summary, _) = open(&disk);
    assert_eq!(summary.offline.len(), 1, "{summary:?}");
    assert_eq!(summary.offline[0].0, key(0));
    let other = manager.create_partition(key(1), partition_options()).unwrap();
    assert_eq!(read_all(&other, 10_000).len(), 20);
    assert!(disk.files().iter().any(|f| f.0.extension().unwrap_or_default() == "damaged"));
}

#[test]
fn a_torn_journal_tail_is_truncated_and_reported() {
    let disk = SimulatedDisk::new(8);
    {
        let (manager, _, _) = open(&disk);
        let log = manager.create_partition(key(0), partition_options()).unwrap();
        for i in 0..20 {
            log.append_leader(batch(1, 500, i), 1, 0).unwrap();
        }
        manager.kick();
        until("written", || log.written_offset() == 20);
    }
    let whole = disk.crash(Crash::Kill);
    let path = file(&whole, ".journal");
    let length = whole.files().iter().find(|f| f.0 == path).unwrap().1;
    // Within the last of the batches, which take some 600 bytes each.
    let (written, space) = (20 * 600, length);
    assert!(space > written);
    let file = chronik_log::disk::Disk::open(&whole, &path, chronik_log::disk::OpenMode::Write).unwrap();
    file.set_len(11_500).unwrap();
    let (manager, summary, _) = open(&whole);
    let log = manager.partition(&key(0)).unwrap();
    let end = log.log_end_offset();
    assert!((15..20).contains(&end), "{summary:?}");
    assert_eq!(read_all(&log, 10_000).len() as i64, end);
    assert!(summary.offline.is_empty());
    assert!(summary.cut.iter().any(|c| c.contains("was truncated at offset")), "{summary:?}");
    assert_eq!(log.append_leader(batch(1, 10, 1), 1, 0).unwrap().base_offset, end);
}

#[test]
fn retention_and_deletion_give_space_back() {
    let disk = SimulatedDisk::new(9);
    let (manager, _, _) = open(&disk);
    let by_size = topic(PartitionOptions {
        segment_bytes: 10_000,
        retention_bytes: 30_000,
        retention_ms: -1,
        ..PartitionOptions::default()
    });
    let by_time =
        topic(PartitionOptions { segment_bytes: 10_000, retention_ms: 1_000, ..PartitionOptions::default() });
    let sized = manager.create_partition(key(0), by_size).unwrap();
    let timed = manager.create_partition(key(1), by_time).unwrap();
    for i in 0..100 {
        sized.append_leader(batch(1, 1_000, i), 0, 0).unwrap();
        timed.append_leader(batch(1, 1_000, i), 0, 0).unwrap();
    }
    flush(&manager, &timed);
    manager.checkpoint().unwrap();
    assert!(disk.files().iter().map(|f| f.1).sum::<usize>() > 200_000);
    // The newest record is of 1,099 ms.
    manager.maintain(2_050);
    assert!(sized.size() < 42_000 && sized.size() >= 30_000, "{}", sized.size());
    assert!(sized.log_start_offset() > 50);
    assert!(timed.log_start_offset() > 30 && timed.log_start_offset() <= 51, "{}", timed.log_start_offset());
    assert_eq!(read_all(&timed, 5_000).len() as i64, 100 - timed.log_start_offset());
    // Everything has expired: even the active segment is removed, and the log continues after it.
    manager.maintain(1_000_000);
    assert_eq!((timed.log_start_offset(), timed.log_end_offset(), timed.size()), (100, 100, 0));
    assert_eq!(timed.append_leader(batch(1, 10, 7), 0, 0).unwrap().base_offset, 100);
    // DeleteRecords.
    let to = sized.log_end_offset() - 5;
    assert_eq!(sized.delete_records(to).unwrap(), to);
    assert!(sized.read(to - 1, 1, 100, true).is_err());
    flush(&manager, &sized);
    manager.maintain(0);
    assert!(sized.size() < 12_000, "{}", sized.size());
    // Deletion.
    assert!(manager.delete_partition(&key(0)));
    assert!(!manager.delete_partition(&key(0)));
    assert!(sized.append_leader(batch(1, 10, 7), 0, 0).is_err());
    manager.checkpoint().unwrap();
    assert!(disk.files().iter().all(|f| !f.0.to_str().unwrap().contains("-0")));
    drop((manager, sized, timed));
    let (manager, _, _) = open(&disk.crash(Crash::Kill));
    assert!(manager.partition(&key(0)).is_none());
    let timed = manager.partition(&key(1)).unwrap();
    assert_eq!((timed.log_start_offset(), timed.log_end_offset()), (100, 101));
}

/// Retention removes a whole log, and the process is killed before a checkpoint records that.
#[test]
fn a_log_goes_on_after_a_kill_where_retention_had_just_emptied_it() {
    // How many of the three records are in the segment at the checkpoint.
    for stored in [1, 3] {
        let disk = SimulatedDisk::new(12);
        let by_time = topic(PartitionOptions { retention_ms: 1_000, ..PartitionOptions::default() });
        let (manager, _, _) = open(&disk);
        let log = manager.create_partition(key(0), by_time.clone()).unwrap();
        for i in 0..3 {
            log.append_leader(batch(1, 1_000, i), 0, 0).unwrap();
            if i + 1 == stored {
                flush(&manager, &log);
                manager.checkpoint().unwrap();
            }
        }
        flush(&manager, &log);
        // The second pass removes what the first one found in memory.
        manager.maintain(1_000_000);
        manager.maintain(1_000_000);
        assert_eq!((log.log_start_offset(), log.log_end_offset(), log.size()), (3, 3, 0));
        drop((manager, log));
        let disk = disk.crash(Crash::Kill);
        let (manager, summary, _) = open(&disk);
        assert!(summary.offline.is_empty(), "{summary:?}");
        let log = manager.create_partition(key(0), by_time).unwrap();
        assert_eq!(log.append_leader(batch(1, 1_000, 3), 0, 0).unwrap().base_offset, 3);
        flush(&manager, &log);
        manager.checkpoint().unwrap();
        drop((manager, log));
        // Evicted batches are read from their segment.
        let (manager, summary, _) = open(&disk.crash(Crash::Kill));
        assert!(summary.offline.is_empty(), "{summary:?}");
        assert_eq!(read_all(&manager.partition(&key(0)).unwrap(), 10_000).len(), 1, "{stored}");
    }
}

#[test]
fn memory_is_bounded_and_idle_partitions_hold_nothing() {
    let disk = SimulatedDisk::new(10);
    let options = LogOptions { journal_memory_bytes: 256 << 10, ..options() };
    let (manager, _, _) = open_on(Arc::new(disk.clone()), Path::new("/data"), options);
    let log = manager.create_partition(key(0), topic(PartitionOptions::default())).unwrap();
    for i in 0..4_000 {
        log.append_leader(batch(1, 1_000, i), 0, 0).unwrap();
        manager.kick();
        let mut waited = 0;
        while manager.pressure() {
            std::thread::sleep(Duration::from_millis(1));
            waited += 1;
            assert!(waited < 10_000, "pressure never ends: {:?}", manager.stats());
        }
        assert!(manager.stats().memory_bytes < 1 << 20, "{:?}", manager.stats());
    }
    flush(&manager, &log);
    assert_eq!(read_all(&log, 100_000).len(), 4_000);
}

#[test]
fn what_a_lost_checkpoint_had_read_again_takes_no_memory() {
    let disk = SimulatedDisk::new(18);
    filled(&disk, 100, false);
    let disk = disk.crash(Crash::Kill);
    chronik_log::disk::Disk::remove(&disk, Path::new("/data/checkpoint")).unwrap();
    let (manager, summary, _) = open(&disk);
    assert!(summary.batches > 0 && summary.offline.is_empty(), "{summary:?}");
    assert_eq!((summary.rebuilt, manager.stats().memory_bytes), (2, 0));
}

#[test]
fn what_checkpoints_have_stored_is_not_kept_in_memory_for_ever() {
    let disk = SimulatedDisk::new(10);
    let options = LogOptions { journal_memory_bytes: 256 << 10, ..options() };
    let (manager, _, _) = open_on(Arc::new(disk.clone()), Path::new("/data"), options);
    let log = manager.create_partition(key(0), topic(PartitionOptions::default())).unwrap();
    for i in 0..1_000 {
        log.append_leader(batch(1, 1_000, i), 0, 0).unwrap();
        // Often enough that little data is ever only in the journal.
        if i % 50 == 49 {
            manager.checkpoint().unwrap();
        }
    }
    until("given back", || manager.stats().memory_bytes <= 256 << 10);
    assert_eq!(read_all(&log, 100_000).len(), 1_000);
}
