//! A follower's log: replication of the leader's bytes, and truncation.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::common::*;
use crate::transactions::transactional;
use bytes::Bytes;
use chronik_base::ErrorCode;
use chronik_log::disk::Disk;
use chronik_log::{
    AppendError, BatchOrigin, DataDir, LogListener, LogManager, LogOptions, LogProgress, PartitionLog,
    PartitionOptions, StorageState,
};
use chronik_simulated_disk::{Crash, SimulatedDisk};

fn partition_options() -> Arc<PartitionOptions> {
    topic(PartitionOptions {
        segment_bytes: 8 << 10,
        index_interval_bytes: 600,
        ..PartitionOptions::default()
    })
}

fn flush(manager: &LogManager, log: &PartitionLog) {
    manager.request_flush();
    manager.kick();
    while log.flushed_offset() < log.log_end_offset() {
        std::thread::sleep(std::time::Duration::from_millis(1));
    }
}

fn bytes(log: &PartitionLog) -> Bytes {
    Bytes::from(read_all(log, 1 << 20).concat())
}

#[test]
fn a_follower_stores_the_leaders_bytes_and_truncates_at_the_divergence() {
    let disk = SimulatedDisk::new(1);
    let (manager, _, _) = open_on(Arc::new(disk.clone()), Path::new("/data"), small_options());
    let leader = manager.create_partition(key(0), Arc::default()).unwrap();
    let follower = manager.create_partition(key(1), partition_options()).unwrap();
    for i in 0..60 {
        let size = if i % 11 == 4 { 5_000 } else { 300 };
        leader.append_leader(batch(2, size, i), 3 + (i / 30) as i32, 0).unwrap();
    }
    flush(&manager, &leader);
    let appended = follower.append_follower(bytes(&leader)).unwrap();
    assert_eq!((appended.base_offset, appended.last_offset), (0, 119));
    flush(&manager, &follower);
    assert_eq!(bytes(&follower), bytes(&leader));
    assert_eq!(follower.end_offset_for_epoch(3), Some((3, 60)));
    assert_eq!(follower.end_offset_for_epoch(9), Some((4, 120)));
    // Non-contiguous batches are rejected, and so are batches corrupted in transit.
    assert!(matches!(
        follower.append_follower(bytes(&leader)),
        Err(AppendError::NotContiguous { expected: 120, found: 0 })
    ));
    let mut altered = bytes(&leader).to_vec();
    altered[100] ^= 1;
    let refused = follower.append_follower(Bytes::from(altered)).unwrap_err();
    assert_eq!(refused.error_code(), ErrorCode::CorruptMessage);

    for (to, end) in [(111, 110), (110, 110), (75, 74), (3, 2)] {
        follower.truncate_to(to).unwrap();
        assert_eq!((follower.log_end_offset(), follower.flushed_offset()), (end, end), "truncated to {to}");
        assert_eq!(read_all(&follower, 900).len() as i64, end / 2);
        assert!(follower.latest_epoch() == Some(if end > 60 { 4 } else { 3 }));
        // Other records replace the truncated ones.
        let other = follower.append_leader(batch(1, 700, 1_000 + to as u64), 9, 0).unwrap();
        assert_eq!(other.base_offset, end);
        flush(&manager, &follower);
        assert_eq!(read_all(&follower, 5_000).len() as i64, end / 2 + 1);
        follower.truncate_to(end).unwrap();
    }
    follower.truncate_to(0).unwrap();
    assert_eq!((follower.log_end_offset(), follower.size()), (0, 0));
    follower.append_follower(bytes(&leader)).unwrap();
    flush(&manager, &follower);
    assert_eq!(bytes(&follower), bytes(&leader));
    let expected = bytes(&leader);
    drop((manager, leader, follower));
    let (manager, summary, _) =
        open_on(Arc::new(disk.crash(Crash::PowerLoss)), Path::new("/data"), small_options());
    assert!(summary.offline.is_empty() && summary.cut.is_empty(), "{summary:?}");
    assert_eq!(bytes(&manager.partition(&key(1)).unwrap()), expected);
}

#[test]
fn a_follower_takes_nothing_of_a_later_epoch_than_its_leaders() {
    let (manager, _, _) = open_on(Arc::new(SimulatedDisk::new(1)), Path::new("/data"), small_options());
    let leader = manager.create_partition(key(0), Arc::default()).unwrap();
    let follower = manager.create_partition(key(1), Arc::default()).unwrap();
    for (tag, epoch) in [(0, 3), (1, 3), (2, 4)] {
        leader.append_leader(batch(2, 300, tag), epoch, 0).unwrap();
    }
    flush(&manager, &leader);
    let refused =
        follower.append(bytes(&leader), BatchOrigin::Leader { epoch: 3, is_history: false }).unwrap_err();
    assert!(matches!(refused, AppendError::LaterEpoch { base_offset: 4, found: 4, leaders: 3 }), "{refused}");
    assert_eq!((follower.log_end_offset(), follower.latest_epoch()), (4, Some(3)));
}

#[test]
fn history_is_written_once_and_survives() {
    let disk = SimulatedDisk::new(2);
    let (manager, _, _) = open_on(Arc::new(disk.clone()), Path::new("/data"), small_options());
    let leader = manager.create_partition(key(0), Arc::default()).unwrap();
    let follower = manager.create_partition(key(1), partition_options()).unwrap();
    for i in 0..100 {
        leader.append_leader(batch(1, 300, i), 3, 0).unwrap();
        if i == 50 {
            let guard = leader.begin_verification(7, 0, 0, 2);
            leader.append_transactional(transactional(7, 0, 0, 5), 3, 0, guard).unwrap();
            leader.append_marker(&marker_of(7, 1, true, 2), 3, 0).unwrap().unwrap();
        }
    }
    flush(&manager, &leader);
    let (sent, before) = (bytes(&leader), manager.stats().journal_bytes);
    follower.append(sent.clone(), BatchOrigin::Leader { epoch: 3, is_history: true }).unwrap();
    flush(&manager, &follower);
    let journal_bytes = manager.stats().journal_bytes - before;
    assert!(journal_bytes < sent.len() as u64 / 2, "{journal_bytes} of {} bytes", sent.len());
    assert_eq!(bytes(&follower), sent);
    drop((manager, leader, follower));
    for how in [Crash::Kill, Crash::PowerLoss] {
        let disk = Arc::new(disk.crash(how));
        let (manager, summary, _) = open_on(disk, Path::new("/data"), small_options());
        assert!(summary.offline.is_empty() && summary.cut.is_empty(), "{how:?}: {summary:?}");
        let follower = manager.partition(&key(1)).unwrap();
        assert_eq!(bytes(&follower), sent, "{how:?}");
        assert_eq!(follower.first_unstable_offset(), i64::MAX, "{how:?}: a transaction that ended is open");
    }
}

/// Copied batches reach their segments before a checkpoint covers these. Without a checkpoint, the leftovers of a
/// truncation would look like corruption.
#[test]
fn truncation_removes_directly_copied_segments() {
    let disk = SimulatedDisk::new(5);
    let (manager, _, _) = open_on(Arc::new(disk.clone()), Path::new("/data"), small_options());
    let log = manager.create_partition(key(0), partition_options()).unwrap();
    log.append(copies(40, 1_000), BatchOrigin::copy(true)).unwrap();
    flush(&manager, &log);
    log.truncate_to(2).unwrap();
    for i in 0..20 {
        log.append_leader(batch(1, 100, i), 0, 0).unwrap();
    }
    manager.close().unwrap();
    drop((manager, log));
    let disk = disk.crash(Crash::Kill);
    disk.remove(Path::new("/data/checkpoint")).unwrap();
    let (manager, summary, _) = open_on(Arc::new(disk), Path::new("/data"), small_options());
    assert!(summary.offline.is_empty(), "{summary:?}");
    assert_eq!(manager.partition(&key(0)).unwrap().log_end_offset(), 22);
}

#[derive(Default)]
struct Relief(AtomicUsize);

impl LogListener for Relief {
    fn on_written(&self, _: &[LogProgress]) {}
    fn on_flushed(&self, _: &[LogProgress]) {}
    fn on_failed(&self, _: &[LogProgress], error: &str) {
        panic!("{error}");
    }
    fn on_pressure_relieved(&self) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }
}

#[test]
fn pressure_relief_is_reported() {
    let (relief, disk) = (Arc::new(Relief::default()), SimulatedDisk::new(1));
    let options = LogOptions { journal_memory_bytes: 128 << 10, ..small_options() };
    let (manager, _) = LogManager::open(
        DataDir::unlocked("/data"),
        Arc::new(disk.clone()),
        Arc::new(RealClock),
        options,
        relief.clone(),
    )
    .unwrap();
    let held = hold_writer(&disk);
    let log = manager.create_partition(key(0), Arc::default()).unwrap();
    assert!(!manager.pressure());
    for i in 0..300 {
        log.append_leader(batch(1, 1_000, i), 0, 0).unwrap();
    }
    assert!(manager.pressure());
    drop(held);
    manager.kick();
    for _ in 0..5_000 {
        if relief.0.load(Ordering::SeqCst) > 0 {
            assert!(!manager.pressure());
            return;
        }
        std::thread::sleep(std::time::Duration::from_millis(1));
    }
    panic!("the pressure never ends: {:?}", manager.stats());
}

#[test]
fn pressure_relief_is_reported_before_all_logs_are_spilled() {
    let (relief, disk) = (Arc::new(Relief::default()), SimulatedDisk::new(4));
    let options =
        LogOptions { journal_memory_bytes: 512 << 10, journal_segment_bytes: 16 << 20, ..small_options() };
    let (manager, _) = LogManager::open(
        DataDir::unlocked("/data"),
        Arc::new(disk.clone()),
        Arc::new(RealClock),
        options,
        relief.clone(),
    )
    .unwrap();
    let logs = [0, 1].map(|p| manager.create_partition(key(p), Arc::default()).unwrap());
    // From here on, the logs are spilled in the order of their appends.
    manager.checkpoint().unwrap();
    let held = hold_writer(&disk);
    for log in &logs {
        for i in 0..300 {
            log.append_leader(batch(1, 1_000, i), 0, 0).unwrap();
        }
    }
    assert!(manager.pressure());
    let (sender, receiver) = std::sync::mpsc::channel();
    let reported = relief.clone();
    // Spilling the first log frees enough memory, while the second one waits for the disk.
    disk.meanwhile("-1/", move || {
        let is_notified = (0..5_000).any(|_| {
            std::thread::sleep(std::time::Duration::from_millis(1));
            reported.0.load(Ordering::SeqCst) > 0
        });
        sender.send(is_notified).unwrap();
    });
    drop(held);
    manager.kick();
    assert!(receiver.recv().unwrap(), "connections wait for more than they need");
}

#[test]
fn no_more_is_copied_than_the_disk_takes_and_others_do_not_wait_for_that() {
    let (relief, disk) = (Arc::new(Relief::default()), SimulatedDisk::new(3));
    let options = LogOptions { journal_memory_bytes: 128 << 10, ..small_options() };
    let (manager, _) = LogManager::open(
        DataDir::unlocked("/data"),
        Arc::new(disk.clone()),
        Arc::new(RealClock),
        options,
        relief.clone(),
    )
    .unwrap();
    let log = manager.create_partition(key(0), Arc::default()).unwrap();
    let until = |done: &dyn Fn() -> bool| {
        (0..5_000).any(|_| {
            std::thread::sleep(std::time::Duration::from_millis(1));
            done()
        })
    };
    disk.stall_flushes(Some(50_000));
    log.append(copies(200, 1_000), BatchOrigin::copy(true)).unwrap();
    manager.kick();
    let is_behind = until(&|| manager.stats().queued_bytes == 0 && manager.copy_pressure());
    let others_wait = manager.pressure();
    // Before any assertion, because teardown waits for the disk.
    disk.stall_flushes(None);
    assert!(is_behind && !others_wait);
    assert!(until(&|| relief.0.load(Ordering::SeqCst) > 0), "the pressure never ends");
    assert!(!manager.copy_pressure());
}

#[test]
fn no_connection_waits_for_a_full_disk() {
    let (relief, disk) = (Arc::new(Relief::default()), SimulatedDisk::new(2));
    let options = LogOptions { journal_memory_bytes: 128 << 10, direct_bytes: 1 << 20, ..small_options() };
    let (manager, _) = LogManager::open(
        DataDir::unlocked("/data"),
        Arc::new(disk.clone()),
        Arc::new(RealClock),
        options,
        relief.clone(),
    )
    .unwrap();
    let log = manager.create_partition(key(0), Arc::default()).unwrap();
    // The journal write succeeds, and then there is no space for the segment.
    let (connection, full) = (manager.clone(), disk.clone());
    disk.meanwhile(".log", move || {
        assert!(connection.pressure());
        full.set_capacity(Some(0));
    });
    log.append_leader(batch(300, 1_000, 0), 0, 0).unwrap();
    manager.kick();
    for _ in 0..5_000 {
        if relief.0.load(Ordering::SeqCst) > 0 {
            assert_eq!(manager.state(), StorageState::Full);
            assert!(!manager.pressure());
            return;
        }
        std::thread::sleep(std::time::Duration::from_millis(1));
    }
    panic!("connections wait until there is room: {:?}", manager.stats());
}
