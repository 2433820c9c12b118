//! The log of a mirror topic, which has gaps even in its uncommitted tail.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use chronik_log::{AppendError, BatchOrigin, LogManager, PartitionLog, PartitionOptions};
use chronik_records::BatchHeader;
use chronik_simulated_disk::{Crash, SimulatedDisk};

use crate::common::{Appends, batch, idempotent, key, open_on, read_all, small_options, topic, until};

/// Too far for one segment's index.
const FAR: i64 = 1 << 40;

fn open(disk: &SimulatedDisk) -> (Arc<LogManager>, Arc<PartitionLog>) {
    let (manager, _, _) = open_on(Arc::new(disk.clone()), Path::new("/data"), small_options());
    let options =
        PartitionOptions { segment_bytes: 8 << 10, retention_ms: -1, ..PartitionOptions::default() };
    let log = manager.create_partition(key(0), topic(options)).unwrap();
    (manager, log)
}

fn mirror(log: &Arc<PartitionLog>, batch: &Bytes, offset: i64) {
    let header = BatchHeader::parse(batch).unwrap().with_position(offset, 3);
    log.append(
        batch.clone(),
        BatchOrigin::Link { header: &header, log_end: log.log_end_offset(), now_ms: 0 },
    )
    .unwrap();
}

fn flush(manager: &LogManager, log: &PartitionLog) {
    manager.request_flush();
    manager.kick();
    until("flushed", || log.flushed_offset() == log.log_end_offset());
}

fn base_offsets(log: &PartitionLog) -> Vec<i64> {
    read_all(log, 1 << 20).iter().map(|batch| BatchHeader::parse(batch).unwrap().base_offset).collect()
}

#[test]
fn huge_gaps_and_batches_above_the_segment_size_survive_a_crash() {
    let disk = SimulatedDisk::new(1);
    let (manager, log) = open(&disk);
    for (offset, size) in [(500, 10), (FAR, 10), (FAR + 7, 20_000), (2 * FAR, 10)] {
        mirror(&log, &batch(2, size, 0), offset);
    }
    flush(&manager, &log);
    let (manager, log) = open(&disk.crash(Crash::Kill));
    manager.checkpoint().unwrap();
    assert_eq!(base_offsets(&log), [500, FAR, FAR + 7, 2 * FAR]);
    assert_eq!(log.end_offset_for_epoch(9), Some((3, 2 * FAR + 2)));
}

#[test]
fn a_batch_that_was_fetched_for_another_log_end_is_rejected() {
    let (_manager, log) = open(&SimulatedDisk::new(1));
    let batch = batch(2, 10, 0);
    mirror(&log, &batch, 0);
    for (offset, log_end) in [(4, 4), (1, 2)] {
        let header = BatchHeader::parse(&batch).unwrap().with_position(offset, 3);
        let rejected = log.append(batch.clone(), BatchOrigin::Link { header: &header, log_end, now_ms: 0 });
        assert!(matches!(rejected, Err(AppendError::NotContiguous { expected: 2, .. })));
    }
}

#[test]
fn a_gap_before_a_truncated_segment_can_be_filled() {
    for kept in [0, 1] {
        let disk = SimulatedDisk::new(1);
        let (manager, log) = open(&disk);
        (0..kept).chain([FAR]).for_each(|offset| mirror(&log, &batch(1, 10, 0), offset));
        flush(&manager, &log);
        manager.checkpoint().unwrap();
        log.truncate_to(kept).unwrap();
        // A direct batch is in its file before the log has stored it.
        mirror(&log, &batch(1, 9_000, 1), kept);
        flush(&manager, &log);
        let (manager, log) = open(&disk.crash(Crash::Kill));
        manager.checkpoint().unwrap();
        assert_eq!(base_offsets(&log), Vec::from_iter(0..=kept));
        assert!(!log.is_damaged());
    }
}

#[test]
fn only_the_mirrored_sequences_of_colliding_producers_are_forgotten() {
    let (_manager, log) = open(&SimulatedDisk::new(1));
    // As on a follower: the last batch is that of a local producer, after the promotion.
    for (offset, (id, epoch, sequence)) in
        (0..).zip([(1, 0, 0), (1, 0, 1), (2, 5, 0), (1_000, 0, 0), (1, 0, 0)])
    {
        mirror(&log, &idempotent(id, epoch, sequence, 1), offset);
    }
    log.forget_mirrored_producers(0..1_000, 4);
    let results = [(1, 0), (1, 1), (2, 0), (1_000, 0)].map(|(id, sequence)| {
        let appended = log.append_leader(idempotent(id, 0, sequence, 1), 20, 0).unwrap();
        (appended.base_offset, appended.duplicate)
    });
    assert_eq!(results, [(4, true), (5, false), (6, false), (3, true)]);
}
