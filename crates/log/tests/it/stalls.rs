//! A disk that does not respond.

use std::path::Path;
use std::sync::Arc;

use chronik_log::{AppendError, LogOptions, ReadRequest, StorageFault, StorageState};
use chronik_simulated_disk::SimulatedDisk;

use crate::common::{Appends, batch, hold_writer, key, open_on, read_all, small_options, until};

#[test]
fn a_hung_disk_rejects_appends_instead_of_pausing_connections_and_loses_none() {
    // Beside other directories, this begins long before the timeout.
    for (timeout_ms, has_other_dirs, state) in
        [(500, false, StorageState::Stalled), (600_000, true, StorageState::Writable)]
    {
        let disk = SimulatedDisk::new(1);
        let options = LogOptions {
            io_timeout_ms: Some(timeout_ms),
            other_dirs: u64::from(has_other_dirs),
            journal_memory_bytes: 0,
            ..small_options()
        };
        let (manager, _, listener) = open_on(Arc::new(disk.clone()), Path::new("/data"), options);
        let [log, other] = [0, 1].map(|n| manager.create_partition(key(n), Arc::default()).unwrap());
        manager.checkpoint().unwrap();
        let held = hold_writer(&disk);
        log.append_leader(batch(1, 100_000, 0), 0, 0).unwrap();
        manager.kick();
        until("relieved", || listener.reliefs() > 0 && !manager.pressure() && manager.state() == state);
        assert!(log.is_congested());
        let rejected = log.append_leader(batch(1, 10, 1), 0, 0);
        assert!(matches!(rejected, Err(AppendError::Storage(StorageFault::TimedOut))), "{rejected:?}");
        assert!(manager.delete_partition(&other.key()));

        drop(held);
        until("writable", || log.append_leader(batch(1, 10, 1), 0, 0).is_ok());
        manager.checkpoint().unwrap();
        assert_eq!(read_all(&log, 1).len(), 2);
    }
}

#[test]
fn a_long_queue_of_a_hung_disk_neither_pauses_nor_rejects_producers_before_memory_is_full() {
    let disk = SimulatedDisk::new(1);
    let options = LogOptions { io_timeout_ms: Some(600_000), other_dirs: 1, ..small_options() };
    let (manager, _, listener) = open_on(Arc::new(disk.clone()), Path::new("/data"), options);
    let log = manager.create_partition(key(0), Arc::default()).unwrap();
    manager.checkpoint().unwrap();
    let _held = hold_writer(&disk);
    log.append_leader(batch(1, 100_000, 0), 0, 0).unwrap();
    manager.kick();
    until("relieved", || listener.reliefs() > 0 && !manager.has_backlog());
    assert!(!log.is_congested());
}

#[test]
fn a_read_from_a_hung_disk_does_not_rely_on_samples_of_the_page_cache() {
    let disk = SimulatedDisk::new(1);
    let options = LogOptions { io_timeout_ms: Some(500), ..small_options() };
    let (manager, ..) = open_on(Arc::new(disk.clone()), Path::new("/data"), options);
    let log = manager.create_partition(key(0), Arc::default()).unwrap();
    log.append_leader(batch(1, 100_000, 0), 0, 0).unwrap();
    manager.checkpoint().unwrap();
    // Only a read of every byte notices this, as it would a page that is not cached.
    let segment = disk.files().into_iter().find(|file| file.0.extension().is_some_and(|e| e == "log"));
    assert!(disk.flip(&segment.unwrap().0, 50_000, 0));
    let request = ReadRequest {
        offset: 0,
        max_bytes: 1,
        upper_bound: 1,
        at_least_one: true,
        is_committed: false,
        verifies: false,
    };
    assert!(log.try_read(&request).is_some());
    let _held = hold_writer(&disk);
    log.append_leader(batch(1, 10, 1), 0, 0).unwrap();
    manager.kick();
    until("stalled", || manager.state() == StorageState::Stalled);
    assert!(log.try_read(&request).is_none());
}
