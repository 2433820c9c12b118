//! The scrubber finds damage in stored segments, and nothing but the damaged batches is lost.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::common::*;
use chronik_base::ErrorCode;
use chronik_log::disk::Disk;
use chronik_log::{CleanupPolicy, LogManager, PartitionLog, PartitionOptions, ScrubberOptions};
use chronik_records::Batch;
use chronik_simulated_disk::SimulatedDisk;

/// Batches of two records, ten in each segment. The last segment is the active one.
const BATCHES: i64 = 30;

struct Stored {
    disk: SimulatedDisk,
    manager: Arc<LogManager>,
    log: Arc<PartitionLog>,
    batch_size: usize,
}

fn stored(value_size: usize) -> Stored {
    let disk = SimulatedDisk::new(1);
    let open = || open_on(Arc::new(disk.clone()), Path::new("/data"), small_options()).0;
    let batch_size = batch(2, value_size, 0).len();
    let options = topic(PartitionOptions {
        segment_bytes: 10 * batch_size as u64,
        index_interval_bytes: 3 * batch_size as u64,
        retention_ms: -1,
        ..PartitionOptions::default()
    });
    let manager = open();
    let log = manager.create_partition(key(0), options.clone()).unwrap();
    (0..BATCHES).for_each(|tag| assert!(log.append_leader(batch(2, value_size, tag as u64), 0, 0).is_ok()));
    // Afterwards nothing is in memory.
    manager.close().unwrap();
    let manager = open();
    let log = manager.create_partition(key(0), options).unwrap();
    Stored { disk, manager, log, batch_size }
}

impl Stored {
    fn segment(&self, batch: i64) -> PathBuf {
        let name = format!("{:020}.log", batch / 10 * 20);
        self.disk.files().into_iter().map(|file| file.0).find(|path| path.ends_with(&name)).unwrap()
    }

    fn flip(&self, batch: i64, byte: usize, bit: u8) {
        assert!(self.disk.flip(&self.segment(batch), batch as usize % 10 * self.batch_size + byte, bit));
    }

    fn damage(&self) -> Vec<(i64, i64)> {
        self.log.damaged_ranges().iter().map(|range| (range.first_offset, range.next_offset)).collect()
    }

    /// Reads from every offset. Returns those that fail, and checks what the others return.
    fn unreadable(&self) -> Vec<i64> {
        let fails = |offset: &i64| {
            [(1, 2 * BATCHES), (1 << 24, 2 * BATCHES), (1 << 24, offset / 2 * 2 + 4)].iter().any(
                |&(max, end)| {
                    let plan = match self.log.read(*offset, max, end, true) {
                        Ok(plan) => plan,
                        Err(error) => {
                            assert_eq!(error.error_code(), ErrorCode::CorruptMessage, "{offset}: {error}");
                            return true;
                        }
                    };
                    let bytes: Vec<u8> =
                        plan.chunks.iter().flat_map(|chunk| bytes_of(chunk).to_vec()).collect();
                    let mut next = offset / 2 * 2;
                    for bytes in bytes.chunks(self.batch_size) {
                        let batch = Batch::parse(bytes).unwrap();
                        batch.verify_crc().unwrap();
                        assert_eq!(batch.header().base_offset, next);
                        next += 2;
                    }
                    assert!(
                        next > *offset && next == plan.next_offset,
                        "{offset}: {next}, {}",
                        plan.next_offset
                    );
                    false
                },
            )
        };
        (self.log.log_start_offset()..2 * BATCHES).filter(fails).collect()
    }
}

#[test]
fn a_flipped_bit_anywhere_costs_its_batch_and_no_other() {
    let stored = stored(20);
    // The first and last of a segment, one with an index entry, and the last of the log.
    for batch in [0, 9, 13, 14, 29] {
        // No checksum covers the leader epoch.
        for byte in (0..stored.batch_size).filter(|byte| !(12..16).contains(byte)) {
            let bit = (byte as u8 + batch as u8) % 8;
            stored.flip(batch, byte, bit);
            stored.manager.scrub();
            assert_eq!(stored.damage(), [(2 * batch, 2 * batch + 2)], "batch {batch}, byte {byte}");
            assert_eq!(stored.unreadable(), [2 * batch, 2 * batch + 1], "batch {batch}, byte {byte}");
            assert!(stored.log.is_damaged() && stored.log.offline().is_none());
            stored.flip(batch, byte, bit);
        }
    }
    // The file was restored.
    stored.manager.scrub();
    assert!(!stored.log.is_damaged() && stored.unreadable().is_empty());
}

#[test]
fn large_batches_several_ranges_and_a_missing_file() {
    let stored = stored(150_000);
    stored.manager.scrub();
    assert_eq!(stored.damage(), []);
    assert_eq!(stored.manager.stats().scrubbed_bytes, stored.log.size());
    [2, 5, 6].into_iter().for_each(|batch| stored.flip(batch, 290_000, 0));
    stored.disk.remove(&stored.segment(10)).unwrap();
    (0..2).for_each(|_| stored.manager.scrub());
    assert_eq!(stored.damage(), [(4, 6), (10, 14), (20, 40)]);
    assert_eq!(stored.manager.stats().scrub_damaged_ranges, 3);
}

#[test]
fn damage_ends_with_the_records() {
    let stored = stored(20);
    [3, 15, 25].into_iter().for_each(|batch| stored.flip(batch, 16, 0));
    stored.manager.scrub();
    stored.log.delete_records(8).unwrap();
    assert_eq!(stored.unreadable(), [30, 31, 50, 51]);
    stored.log.truncate_to(40).unwrap();
    assert_eq!(stored.damage(), [(30, 32)]);
    stored.log.reset_to(0).unwrap();
    assert!(!stored.log.is_damaged());
}

#[test]
fn the_cleaner_does_not_take_a_log_with_known_damage_offline() {
    let stored = stored(20);
    let cleanup = CleanupPolicy { delete: false, compact: true };
    stored.log.set_options(topic(PartitionOptions { cleanup, ..(*stored.log.options()).clone() }));
    stored.flip(3, 70, 0);
    stored.manager.scrub();
    assert!(stored.manager.clean(10_000));
    assert_eq!(stored.unreadable(), [6, 7]);
}

#[test]
fn a_segment_that_is_compacted_or_removed_meanwhile_is_no_damage() {
    for compact in [false, true] {
        let stored = stored(20);
        let cleanup = CleanupPolicy { delete: !compact, compact };
        stored.log.set_options(topic(PartitionOptions {
            cleanup,
            retention_bytes: 1,
            ..(*stored.log.options()).clone()
        }));
        let (manager, before) = (stored.manager.clone(), stored.log.size());
        stored.disk.before_opening(".log", move || {
            manager.clean(10_000);
            manager.maintain(10_000);
        });
        stored.manager.scrub();
        assert!(stored.log.size() < before);
        assert_eq!(stored.manager.stats().scrub_damaged_ranges, 0);
    }
}

#[test]
fn the_background_scrubber_keeps_to_its_rate() {
    let stored = stored(5_000);
    stored.flip(29, 100, 0);
    let began = Instant::now();
    stored
        .manager
        .set_scrubber(ScrubberOptions { io_bytes_per_second: stored.log.size() * 2, interval_ms: 1 });
    until("found", || stored.log.is_damaged());
    assert!(began.elapsed() >= Duration::from_millis(450), "{:?}", began.elapsed());
    // Closing does not wait for the throttle.
    stored.manager.set_scrubber(ScrubberOptions { io_bytes_per_second: 1, interval_ms: 1 });
    stored.manager.close().unwrap();
}
