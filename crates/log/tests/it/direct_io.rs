//! Bulk writes with `acks=all`: written once, in long runs that bypass the page cache, and still read from memory.

use std::path::Path;
use std::sync::Arc;

use crate::common::*;
use chronik_base::Chunk;
use chronik_log::disk::{Disk, OsDisk};
use chronik_log::{LogManager, LogOptions, PartitionLog, PartitionOptions};
use chronik_simulated_disk::{Crash, SimulatedDisk};

const MEMORY: u64 = 1 << 20;
/// The size of a value that makes the load heavy by itself.
const LARGE: usize = 1_100_000;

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

    /// Writes a batch under heavy load. Returns its offset if it bypassed the page cache.
    fn write_uncached(&self) -> Option<i64> {
        // A busy machine may let the heavy load expire between the two writes.
        (0..5).find_map(|_| {
            self.append(LARGE);
            self.flush();
            let before = self.manager.stats().uncached_bytes;
            let offset = self.append(200_000);
            self.flush();
            (self.manager.stats().uncached_bytes > before).then_some(offset)
        })
    }

    fn is_read_from_memory(&self, offset: i64) -> bool {
        matches!(self.log.read(offset, 1, i64::MAX, true).unwrap().chunks[..], [Chunk::Bytes(_)])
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
fn a_tailing_reader_is_served_from_memory_and_a_lagging_one_restores_the_page_cache() {
    let directory = tempfile::tempdir().unwrap();
    let node = Node::open(Arc::new(OsDisk), directory.path(), options());
    let first = node.write_uncached().unwrap();
    assert!(node.is_read_from_memory(first));
    node.write_uncached().expect("a tailing reader changes nothing");
    assert!(node.manager.stats().memory_bytes < MEMORY + 10_000);
    assert!(!node.is_read_from_memory(first));
    assert_eq!(node.write_uncached(), None);
    node.assert_intact();
    node.manager.close().unwrap();
    Node::open(Arc::new(OsDisk), directory.path(), options()).assert_intact();
}

#[test]
fn acks_1_and_the_setting_keep_the_page_cache() {
    let open = |options| Node::open(Arc::new(SimulatedDisk::new(1)), Path::new("/data"), options);
    assert_eq!(open(LogOptions { direct_io: false, ..options() }).write_uncached(), None);
    let node = open(options());
    node.log.expect_fsync(false);
    assert_eq!(node.write_uncached(), None);
}

#[test]
fn a_truncated_batch_is_not_read_from_its_copy() {
    let directory = tempfile::tempdir().unwrap();
    let node = Node::open(Arc::new(OsDisk), directory.path(), options());
    let offset = node.write_uncached().unwrap();
    node.log.truncate_to(offset).unwrap();
    let other = batch(1, 200_000, 999);
    node.log.append_leader(other.clone(), 0, 0).unwrap();
    node.flush();
    assert!(read_all(&node.log, 3 << 20).last().unwrap()[16..] == other[16..]);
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
fn deferred_bulk_delays_no_other_append() {
    /// A failed test must still terminate.
    struct Stall(SimulatedDisk);
    impl Drop for Stall {
        fn drop(&mut self) {
            self.0.stall_flushes(None);
        }
    }
    let disk = SimulatedDisk::new(3);
    let node = Node::open(Arc::new(disk.clone()), Path::new("/data"), options());
    let other = node.manager.create_partition(key(1), topic(PartitionOptions::default())).unwrap();
    node.append(100);
    node.flush();
    let stall = Stall(disk.clone());
    disk.stall_flushes(Some(50_000));
    node.append(100_000);
    node.manager.kick();
    assert!(node.listener.wait(key(0), |reported| reported.written == 2));
    other.append_leader(batch(1, 100, 0), 0, 0).unwrap();
    node.append(100_000);
    node.manager.kick();
    assert!(node.listener.wait(key(1), |reported| reported.written == 1));
    node.append(100_000);
    node.manager.kick();
    drop(stall);
    node.flush();
    node.assert_intact();
}
