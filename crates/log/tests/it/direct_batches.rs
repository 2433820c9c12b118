//! Which batches of a few kilobytes are written once, directly to their segment.

use std::path::Path;
use std::sync::Arc;

use crate::common::*;
use chronik_log::disk::Disk;
use chronik_log::{LogManager, LogOptions, PartitionLog, PartitionOptions};
use chronik_simulated_disk::{Crash, SimulatedDisk};

const MEMORY: u64 = 1 << 20;

fn options() -> LogOptions {
    LogOptions { journal_memory_bytes: MEMORY, flush_ms: 60_000, ..LogOptions::default() }
}

struct Node {
    manager: Arc<LogManager>,
    listener: Arc<Listener>,
    log: Arc<PartitionLog>,
}

impl Node {
    fn open(disk: Arc<dyn Disk>, path: &Path, options: LogOptions) -> Self {
        let (manager, _, listener) = open_on(disk, path, options);
        let log = manager.create_partition(key(0), topic(PartitionOptions::default())).unwrap();
        log.expect_fsync(true);
        Self { manager, listener, log }
    }

    fn append(&self, size: usize) -> i64 {
        self.log.append_leader(batch(1, size, self.log.log_end_offset() as u64), 0, 0).unwrap().base_offset
    }

    fn flush(&self) {
        self.manager.request_flush();
        self.manager.kick();
        until("the log is flushed", || self.log.flushed_offset() == self.log.log_end_offset());
    }

    fn assert_intact(&self) {
        let batches = read_all(&self.log, 3 << 20);
        assert_eq!(batches.len() as i64, self.log.log_end_offset());
        for (offset, batch) in (0u64..).zip(batches) {
            assert_eq!(
                (&batch[..8], batch[batch.len() - 2]),
                (&offset.to_be_bytes()[..], (offset % 251) as u8)
            );
        }
    }
}

#[test]
fn small_batches_of_a_busy_partition_are_written_once() {
    let disk = SimulatedDisk::new(2);
    let node = Node::open(Arc::new(disk.clone()), Path::new("/data"), options());
    for _ in 0..20 {
        node.append(16_000);
        node.flush();
    }
    let before = node.manager.stats();
    assert!(before.journal_bytes > before.appended_bytes, "one at a time, they share the journal's fsync");
    let held = hold_writer(&disk);
    for _ in 0..200 {
        node.append(16_000);
    }
    drop(held);
    node.flush();
    let after = node.manager.stats();
    assert!((after.journal_bytes - before.journal_bytes) * 20 < after.appended_bytes - before.appended_bytes);
    let recovered = Node::open(Arc::new(disk.crash(Crash::PowerLoss)), Path::new("/data"), options());
    assert_eq!(recovered.log.log_end_offset(), 220);
    recovered.assert_intact();
}

#[test]
fn a_steady_load_with_acks_1_stays_in_the_journal() {
    let node = Node::open(Arc::new(SimulatedDisk::new(3)), Path::new("/data"), options());
    node.log.expect_fsync(false);
    for _ in 0..50 {
        let offset = node.append(8_000);
        node.manager.kick();
        assert!(node.listener.wait(key(0), |reported| reported.written > offset));
    }
    let stats = node.manager.stats();
    assert!(stats.journal_bytes > stats.appended_bytes);
    node.assert_intact();
}
