//! Bulk writes to segments on a disk with slow fsyncs.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::common::*;
use chronik_log::disk::Disk;
use chronik_log::{BatchOrigin, LogManager, LogOptions, PartitionLog, PartitionOptions, StorageState};
use chronik_simulated_disk::{Crash, SimulatedDisk};

/// Number of records written in bulk.
const BULK: i64 = 40;

/// A node with one partition that has [`BULK`] directly written records whose fsync blocks, and another with a few
/// records and a requested flush.
struct Stalled {
    disk: SimulatedDisk,
    manager: Arc<LogManager>,
    listener: Arc<Listener>,
    bulk: Arc<PartitionLog>,
    small: Arc<PartitionLog>,
}

fn options() -> LogOptions {
    LogOptions { direct_bytes: 3_000, flush_ms: 60_000, without: BY_SIZE, ..LogOptions::default() }
}

fn stalled() -> Stalled {
    let disk = SimulatedDisk::new(11);
    let (manager, _, listener) = open_on(Arc::new(disk.clone()), Path::new("/data"), options());
    let [bulk, small] =
        [0, 1].map(|p| manager.create_partition(key(p), topic(PartitionOptions::default())).unwrap());
    disk.stall_flushes(Some(100_000));
    for tag in 0..BULK as u64 {
        bulk.append_leader(batch(1, 5_000, tag), 0, 0).unwrap();
    }
    manager.kick();
    let stalled = Stalled { disk, manager, listener, bulk, small };
    // Append everything before requesting a flush, or it would be flushed in parts too small to stall.
    assert!(stalled.listener.wait(key(0), |h| h.written == BULK), "never written");
    // The second flush starts while the first bulk flush is still in progress.
    for end in 1..=2 {
        stalled.small.append_leader(batch(1, 100, 0), 0, 0).unwrap();
        stalled.flush();
        assert!(
            stalled.listener.wait(key(1), |h| h.flushed == end),
            "a few records wait for the bulk of others"
        );
    }
    stalled
}

/// A failed test must still terminate.
impl Drop for Stalled {
    fn drop(&mut self) {
        self.disk.stall_flushes(None);
    }
}

impl Stalled {
    fn flush(&self) {
        self.manager.request_flush();
        self.manager.kick();
    }
}

#[test]
fn batches_that_lie_side_by_side_take_one_write() {
    let disk = SimulatedDisk::new(12);
    let (manager, _, listener) = open_on(Arc::new(disk.clone()), Path::new("/data"), options());
    let held = hold_writer(&disk);
    let log = manager.create_partition(key(0), topic(PartitionOptions::default())).unwrap();
    for tag in 0..20 {
        log.append_leader(batch(1, 5_000, tag), 0, 0).unwrap();
    }
    let before = disk.operations();
    drop(held);
    manager.kick();
    assert!(listener.wait(key(0), |h| h.written == 20));
    // Files are created too.
    let operations = disk.operations() - before;
    assert!(operations < 15, "{operations} operations");
    assert_eq!(read_all(&log, 100_000).len(), 20);
}

#[test]
fn a_few_records_do_not_wait_for_the_bulk_of_others() {
    let stalled = stalled();
    // Later records of the same log are not reported before the bulk, although they are in the journal.
    stalled.bulk.append_leader(batch(1, 100, 0), 0, 0).unwrap();
    stalled.flush();
    std::thread::sleep(Duration::from_millis(50));
    assert_eq!(stalled.bulk.flushed_offset(), 0);
    stalled.disk.stall_flushes(None);
    assert!(stalled.listener.wait(key(0), |h| h.flushed == BULK + 1));
    stalled.manager.close().unwrap();
}

#[test]
fn appends_do_not_wait_for_copied_history() {
    let disk = SimulatedDisk::new(13);
    let (manager, _, listener) = open_on(Arc::new(disk.clone()), Path::new("/data"), options());
    let [bulk, small] =
        [0, 1].map(|p| manager.create_partition(key(p), topic(PartitionOptions::default())).unwrap());
    let stalled = Stalled { disk, manager, listener, bulk, small };
    stalled.disk.stall_flushes(Some(50_000));
    stalled.bulk.append(copies(100, 1_000), BatchOrigin::copy(true)).unwrap();
    stalled.manager.kick();
    assert!(stalled.listener.wait(key(0), |h| h.written == 100));
    stalled.small.append_leader(batch(1, 100, 0), 0, 0).unwrap();
    stalled.flush();
    assert!(stalled.listener.wait(key(1), |h| h.flushed == 1), "a record waits for copies of others");
    assert_eq!(stalled.bulk.flushed_offset(), 0);
    stalled.disk.stall_flushes(None);
    assert!(stalled.listener.wait(key(0), |h| h.flushed == 100));
}

#[test]
fn a_power_loss_takes_the_bulk_that_was_not_flushed_and_nothing_else() {
    let stalled = stalled();
    let disk = stalled.disk.crash(Crash::PowerLoss);
    drop(stalled);
    let (manager, summary, _) = open_on(Arc::new(disk), Path::new("/data"), options());
    let [bulk, small] = [0, 1].map(|p| manager.partition(&key(p)).unwrap());
    assert_eq!(small.log_end_offset(), 2, "{summary:?}");
    assert!(bulk.log_end_offset() <= BULK);
    assert_eq!(read_all(&bulk, 100_000).len() as i64, bulk.log_end_offset());
    assert!(bulk.append_leader(batch(1, 100, 0), 0, 0).is_ok(), "a torn end is no damage");
}

/// A replica had started to copy a partition. With little memory, recovery spills batches before it checks for missing
/// ones.
#[test]
fn a_node_starts_though_a_power_loss_took_a_folder_that_its_journal_speaks_of() {
    let mut lost = 0;
    for seed in 0..8 {
        let disk = SimulatedDisk::new(seed);
        let (manager, _, listener) = open_on(Arc::new(disk.clone()), Path::new("/data"), options());
        let [bulk, small] =
            [0, 1].map(|p| manager.create_partition(key(p), topic(PartitionOptions::default())).unwrap());
        let stalled = Stalled { disk, manager, listener, bulk, small };
        stalled.disk.stall_flushes(Some(100_000));
        stalled.bulk.append(copies(150, 1_000), BatchOrigin::copy(true)).unwrap();
        for tag in 0..60 {
            stalled.small.append_leader(batch(1, 900, tag), 0, 0).unwrap();
        }
        stalled.manager.kick();
        assert!(stalled.listener.wait(key(0), |h| h.written == 150), "never written");
        stalled.flush();
        assert!(stalled.listener.wait(key(1), |h| h.flushed == 60), "never flushed");
        let disk = stalled.disk.crash(Crash::PowerLoss);
        drop(stalled);
        let folder = Path::new("/data/partitions").join(key(0).to_string());
        lost += u32::from(!disk.exists(&folder).unwrap());
        let little = LogOptions { journal_memory_bytes: 64 << 10, ..options() };
        let (manager, summary, _) = open_on(Arc::new(disk), Path::new("/data"), little);
        assert!(summary.offline.is_empty(), "{seed}: {summary:?}");
        let [bulk, small] = [0, 1].map(|p| manager.partition(&key(p)).unwrap());
        assert_eq!(small.log_end_offset(), 60, "{seed}: {summary:?}");
        assert_eq!(read_all(&bulk, 100_000).len() as i64, bulk.log_end_offset(), "{seed}");
    }
    assert!(lost > 0);
}

#[test]
fn bulk_that_can_not_be_flushed_is_failed() {
    let stalled = stalled();
    stalled.disk.fail_flushes(true);
    stalled.disk.stall_flushes(None);
    assert!(stalled.listener.wait(key(0), |h| h.failed_from == Some(0)));
    let state = stalled.manager.state();
    assert!(matches!(&state, StorageState::Poisoned(why) if why.contains("fsync of segment")), "{state:?}");
    assert_eq!((stalled.bulk.flushed_offset(), stalled.small.flushed_offset()), (0, 2));
    assert!(stalled.small.append_leader(batch(1, 100, 0), 0, 0).is_err());
}
