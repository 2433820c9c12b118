//! Mixed load: large batches of one topic alongside small ones of another.

use std::path::Path;
use std::sync::Arc;

use crate::common::*;
use chronik_base::Uuid;
use chronik_log::{LogManager, LogOptions, PartitionKey, PartitionLog, PartitionOptions};
use chronik_simulated_disk::SimulatedDisk;

/// A partition of another topic than those of [`key`].
const OTHER: PartitionKey = PartitionKey { topic_id: Uuid([8; 16]), partition: 0 };

/// A node that has written a large batch and a small one together.
struct Met {
    disk: SimulatedDisk,
    manager: Arc<LogManager>,
    listener: Arc<Listener>,
    bulk: Arc<PartitionLog>,
    small: Arc<PartitionLog>,
}

impl Met {
    fn new() -> Self {
        let disk = SimulatedDisk::new(21);
        let options = LogOptions { flush_ms: 60_000, ..LogOptions::default() };
        let (manager, _, listener) = open_on(Arc::new(disk.clone()), Path::new("/data"), options);
        let held = hold_writer(&disk);
        let [bulk, small] = [key(0), OTHER]
            .map(|key| manager.create_partition(key, topic(PartitionOptions::default())).unwrap());
        // The writer may have taken the first of them with the partitions' definitions.
        for _ in 0..2 {
            bulk.append_leader(batch(1, 100_000, 0), 0, 0).unwrap();
            small.append_leader(batch(1, 100, 0), 0, 0).unwrap();
        }
        drop(held);
        manager.kick();
        assert!(listener.wait(small.key(), |reported| reported.written == 2));
        Self { disk, manager, listener, bulk, small }
    }

    /// Returns whether two megabytes in the queue count as a backlog, and then writes them.
    fn has_backlog(&self) -> bool {
        let held = hold_writer(&self.disk);
        self.bulk.append_leader(batch(1, 2_000_000, 0), 0, 0).unwrap();
        let has_backlog = self.manager.has_backlog();
        drop(held);
        self.manager.kick();
        assert!(self.listener.wait(key(0), |reported| reported.written == 3));
        has_backlog
    }
}

/// A failed test must still terminate.
impl Drop for Met {
    fn drop(&mut self) {
        self.disk.stall_flushes(None);
    }
}

#[test]
fn bulk_waits_for_the_next_write() {
    let met = Met::new();
    assert!(!met.manager.has_backlog(), "nothing is queued");
    assert!(met.has_backlog());
    until("the end of the backlog is reported", || met.listener.reliefs() > 0);
    assert!(!met.manager.has_backlog());
}

#[test]
fn small_appends_never_wait_for_a_segment_flush() {
    let met = Met::new();
    met.disk.stall_flushes(Some(50_000));
    met.manager.request_flush();
    met.manager.kick();
    assert!(met.listener.wait(OTHER, |reported| reported.flushed == 2));
    assert_eq!((met.bulk.flushed_offset(), met.small.flushed_offset()), (0, 2));
    met.disk.stall_flushes(None);
    assert!(met.listener.wait(key(0), |reported| reported.flushed == 2));
}
