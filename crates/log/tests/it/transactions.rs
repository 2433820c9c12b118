//! Transactions in a log: the last stable offset, aborted transactions, and which batches and markers are accepted.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ErrorCode;
use chronik_log::disk::OsDisk;
use chronik_log::{
    AbortedTransaction, AppendError, CleanerOptions, CleanupPolicy, LogManager, LogOptions, PartitionLog,
    PartitionOptions, TransactionMarker,
};
use chronik_records::{Batch, BatchBuilder, BatchOptions};
use chronik_simulated_disk::{Crash, SimulatedDisk};

use crate::common::*;
use crate::transaction_model::read_committed;

/// A batch of a transaction.
pub fn transactional(producer_id: i64, epoch: i16, sequence: i32, count: i32) -> Bytes {
    let options = BatchOptions {
        producer_id,
        producer_epoch: epoch,
        base_sequence: sequence,
        transactional: true,
        ..BatchOptions::default()
    };
    let mut builder = BatchBuilder::new(options);
    for i in 0..count {
        builder
            .append(1_000, Some(&producer_id.to_be_bytes()), Some(&(sequence + i).to_be_bytes()), &[])
            .unwrap();
    }
    builder.finish().unwrap()
}

/// Appends a batch after the coordinator has verified it.
fn verified(
    log: &Arc<PartitionLog>,
    producer_id: i64,
    epoch: i16,
    sequence: i32,
) -> Result<i64, AppendError> {
    let guard = log.begin_verification(producer_id, epoch, sequence, 2);
    let batch = transactional(producer_id, epoch, sequence, 1);
    log.append_transactional(batch, 0, 1_000, guard).map(|appended| appended.base_offset)
}

fn end(
    log: &Arc<PartitionLog>,
    producer_id: i64,
    epoch: i16,
    commit: bool,
) -> Result<Option<i64>, AppendError> {
    let appended = log.append_marker(&marker_of(producer_id, epoch, commit, 2), 0, 1_000)?;
    Ok(appended.map(|appended| appended.base_offset))
}

fn code<T: std::fmt::Debug>(result: Result<T, AppendError>) -> ErrorCode {
    result.unwrap_err().error_code()
}

fn with_log(test: impl FnOnce(&Arc<PartitionLog>)) {
    let dir = tempfile::tempdir().unwrap();
    let options = LogOptions { is_replicated: true, ..small_options() };
    let (manager, _, _) = open_on(Arc::new(OsDisk), dir.path(), options);
    test(&manager.create_partition(key(0), topic(PartitionOptions::default())).unwrap());
}

#[test]
fn what_is_open_or_ended_above_the_high_watermark_is_not_stable() {
    with_log(|log| {
        assert_eq!(log.first_unstable_offset(), i64::MAX);
        log.append_leader(batch(3, 10, 0), 0, 0).unwrap();
        assert_eq!(verified(log, 1, 0, 0).unwrap(), 3);
        assert_eq!(verified(log, 2, 0, 0).unwrap(), 4);
        log.set_high_watermark(5);
        assert_eq!((log.first_unstable_offset(), log.last_stable_offset()), (3, 3));
        assert_eq!(end(log, 1, 1, true).unwrap(), Some(5));
        assert_eq!(log.first_unstable_offset(), 3, "its marker may still be lost");
        log.set_high_watermark(6);
        assert_eq!(log.first_unstable_offset(), 4);
        assert_eq!(end(log, 2, 1, false).unwrap(), Some(6));
        log.set_high_watermark(7);
        assert_eq!((log.first_unstable_offset(), log.last_stable_offset()), (i64::MAX, 7));
        let aborted = vec![AbortedTransaction { producer_id: 2, first_offset: 4 }];
        assert_eq!(log.aborted_transactions(0, 4).unwrap(), []);
        assert_eq!(log.aborted_transactions(0, 5).unwrap(), aborted);
        assert_eq!(log.aborted_transactions(6, 7).unwrap(), aborted);
        assert_eq!(log.aborted_transactions(7, 9).unwrap(), []);
    });
}

#[test]
fn a_transaction_begins_only_with_a_guard_that_no_marker_has_passed() {
    with_log(|log| {
        let batch = || transactional(1, 0, 0, 1);
        assert_eq!(code(log.append_leader(batch(), 0, 0)), ErrorCode::InvalidTxnState);
        let guard = log.begin_verification(1, 0, 0, 2);
        assert!(guard.is_some());
        assert_eq!(log.begin_verification(1, 0, 1, 2), guard, "one verification per transaction");
        // The coordinator verified the batch, and then ended the transaction.
        log.append_marker(&marker_of(1, 0, false, 1), 0, 1_000).unwrap().unwrap();
        assert_eq!(code(log.append_transactional(batch(), 0, 0, guard)), ErrorCode::NotEnoughReplicas);
        assert_eq!(end(log, 1, 1, false).unwrap(), Some(1));
        assert_eq!(code(log.append_transactional(batch(), 0, 0, guard)), ErrorCode::InvalidProducerEpoch);
        // A late batch of an earlier transaction does not affect the next one.
        let guard = log.begin_verification(1, 1, 0, 2);
        assert_eq!(end(log, 1, 1, false).unwrap(), None);
        log.append_transactional(transactional(1, 1, 0, 1), 0, 0, guard).unwrap();
        assert_eq!(log.begin_verification(1, 1, 1, 2), None);
        log.append_leader(transactional(1, 1, 1, 1), 0, 0).unwrap();
        assert_eq!(code(log.append_leader(idempotent(1, 1, 2, 1), 0, 0)), ErrorCode::InvalidTxnState);
        assert_eq!(end(log, 1, 1, true).unwrap(), None, "it belongs to the transaction before");
        assert_eq!(end(log, 1, 2, true).unwrap(), Some(4));
        assert_eq!(
            code(log.append_transactional(transactional(1, 1, 2, 1), 0, 0, guard)),
            ErrorCode::InvalidProducerEpoch
        );
    });
}

#[test]
fn verification_may_begin_before_the_previous_marker() {
    with_log(|log| {
        verified(log, 1, 0, 0).unwrap();
        let next = log.begin_verification(1, 1, 0, 2);
        // A late batch belongs to the transaction that is still open.
        log.append_leader(transactional(1, 0, 1, 1), 0, 0).unwrap();
        assert_eq!(end(log, 1, 1, true).unwrap(), Some(2));
        log.append_transactional(transactional(1, 1, 0, 1), 0, 0, next).unwrap();
        assert_eq!(end(log, 1, 2, true).unwrap(), Some(4));
    });
}

/// As when too few replicas were in sync for the producer's first batch.
#[test]
fn verification_may_begin_before_the_marker_of_an_empty_transaction() {
    with_log(|log| {
        let next = log.begin_verification(1, 1, 0, 2);
        assert_eq!(end(log, 1, 1, false).unwrap(), Some(0));
        log.append_transactional(transactional(1, 1, 0, 1), 0, 0, next).unwrap();
        assert_eq!(end(log, 1, 2, true).unwrap(), Some(2));
    });
}

#[test]
fn a_rejected_batch_of_a_higher_epoch_does_not_fence_the_producer() {
    with_log(|log| {
        let real = log.begin_verification(1, 0, 0, 2);
        // One is rejected, the other still waits for the coordinator.
        log.cancel_verification(1, 8, log.begin_verification(1, 8, 0, 2).unwrap());
        log.begin_verification(1, 9, 0, 2).unwrap();
        log.append_transactional(transactional(1, 0, 0, 1), 0, 1_000, real).unwrap();
        end(log, 1, 1, true).unwrap();
        assert_eq!(verified(log, 1, 1, 0).unwrap(), 2, "the successor");
    });
}

#[test]
fn a_rejected_batch_does_not_decide_which_sequence_comes_first() {
    with_log(|log| {
        log.cancel_verification(1, 0, log.begin_verification(1, 0, 3, 0).unwrap());
        let guard = log.begin_verification(1, 0, 10, 0);
        log.append_transactional(transactional(1, 0, 10, 1), 0, 1_000, guard).unwrap();
    });
}

#[test]
fn a_later_batch_does_not_begin_a_transaction() {
    with_log(|log| {
        let second = log.begin_verification(1, 0, 5, 2);
        let sent = |sequence| log.append_transactional(transactional(1, 0, sequence, 5), 0, 0, second);
        assert_eq!(code(sent(5)), ErrorCode::OutOfOrderSequenceNumber);
        sent(0).unwrap();
        sent(5).unwrap();
        // Before version 2, sequences continue across transactions.
        let first = log.begin_verification(2, 0, 15, 1);
        let second = log.begin_verification(2, 0, 10, 1);
        let sent = |sequence, guard| log.append_transactional(transactional(2, 0, sequence, 5), 0, 0, guard);
        assert_eq!(code(sent(15, first)), ErrorCode::OutOfOrderSequenceNumber);
        sent(10, second).unwrap();
        sent(15, first).unwrap();
    });
}

#[test]
fn a_batch_that_comes_again_does_not_stop_the_next_transaction() {
    with_log(|log| {
        // Before version 2 the epoch stays the same.
        let verify = |sequence| log.begin_verification(1, 0, sequence, 0);
        let send = |sequence, guard| {
            log.append_transactional(transactional(1, 0, sequence, 1), 0, 1_000, guard).unwrap()
        };
        send(0, verify(0));
        log.append_marker(&marker_of(1, 0, true, 0), 0, 1_000).unwrap();
        let guard = verify(1);
        assert_eq!(verify(0), guard);
        assert!(send(0, guard).duplicate);
        assert_eq!(send(1, guard).base_offset, 2);
    });
}

#[test]
fn a_leader_does_not_decide_alone_that_there_is_nothing_to_end() {
    with_log(|log| {
        // The leader may be stale, and its successor may have the transaction. So it must write the marker, which no
        // replica will acknowledge.
        assert_eq!(end(log, 1, 1, true).unwrap(), Some(0));
        assert_eq!(end(log, 1, 1, true).unwrap(), None, "it is in the log now");
        assert_eq!(log.first_unstable_offset(), i64::MAX);
        // A late batch does not reopen the transaction.
        assert_eq!(code(verified(log, 1, 0, 0)), ErrorCode::InvalidProducerEpoch);
        verified(log, 1, 1, 0).unwrap();
    });
}

#[test]
fn markers_are_written_by_the_last_coordinator() {
    with_log(|log| {
        let mark = |epoch, coordinator, version| {
            log.append_marker(
                &TransactionMarker {
                    producer_id: 1,
                    producer_epoch: epoch,
                    commit: true,
                    coordinator_epoch: coordinator,
                    version,
                },
                0,
                0,
            )
            .map(|a| a.map(|a| a.base_offset))
        };
        verified(log, 1, 0, 0).unwrap();
        assert_eq!(mark(0, 7, 1).unwrap(), Some(1));
        // Sequences continue within an epoch.
        let guard = log.begin_verification(1, 0, 1, 1);
        assert_eq!(
            code(log.append_transactional(transactional(1, 0, 2, 1), 0, 0, guard)),
            ErrorCode::OutOfOrderSequenceNumber
        );
        log.append_transactional(transactional(1, 0, 1, 1), 0, 0, guard).unwrap();
        assert_eq!(code(mark(0, 6, 1)), ErrorCode::TransactionCoordinatorFenced);
        let info = log.producers()[0];
        assert_eq!((info.current_txn_start_offset, info.coordinator_epoch, info.last_sequence), (2, 7, 1));
        // A new instance of the producer ends the previous one's transaction.
        assert_eq!(mark(1, 8, 1).unwrap(), Some(3));
        assert_eq!(code(mark(0, 8, 1)), ErrorCode::InvalidProducerEpoch);
        let info = log.producers()[0];
        assert_eq!((info.producer_epoch, info.current_txn_start_offset, info.last_sequence), (1, -1, -1));
        // A new epoch begins with sequence 0.
        assert_eq!(code(verified(log, 1, 1, 1)), ErrorCode::OutOfOrderSequenceNumber);
        assert_eq!(
            code(log.append_leader(idempotent(1, 1, 1, 1), 0, 0)),
            ErrorCode::OutOfOrderSequenceNumber
        );
        verified(log, 1, 1, 0).unwrap();
    });
}

fn compacted(disk: &SimulatedDisk) -> (Arc<LogManager>, Arc<PartitionLog>) {
    let (manager, _, _) = open_on(Arc::new(disk.clone()), Path::new("/data"), small_options());
    manager.set_cleaner(CleanerOptions { enabled: false, io_bytes_per_second: 1e12, ..Default::default() });
    let options = PartitionOptions {
        segment_bytes: 1_000,
        cleanup: CleanupPolicy { delete: false, compact: true },
        delete_retention_ms: 1_000,
        min_cleanable_dirty_ratio: 0.01,
        ..PartitionOptions::default()
    };
    let log = manager.create_partition(key(0), topic(options)).unwrap();
    (manager, log)
}

fn flush(manager: &LogManager, log: &PartitionLog) {
    manager.request_flush();
    manager.kick();
    while log.flushed_offset() < log.log_end_offset() {
        std::thread::sleep(std::time::Duration::from_millis(1));
    }
}

/// Rolls new segments, and compacts the earlier ones.
fn clean(manager: &LogManager, log: &Arc<PartitionLog>, now_ms: i64) {
    for tag in 100..103 {
        log.append_leader(batch(1, 800, tag), 0, now_ms).unwrap();
    }
    flush(manager, log);
    manager.checkpoint().unwrap();
    assert!(manager.clean(now_ms));
}

/// Returns the offsets of the remaining markers.
fn markers(log: &PartitionLog) -> Vec<i64> {
    let all = read_all(log, 2_000);
    let headers = all.iter().map(|bytes| *Batch::parse(bytes).unwrap().header());
    let markers = headers.filter(|header| header.attributes.is_control() && header.record_count > 0);
    markers.map(|header| header.base_offset).collect()
}

#[test]
fn a_marker_stays_with_its_transaction_and_then_for_a_while() {
    let disk = SimulatedDisk::new(1);
    let (manager, log) = compacted(&disk);
    verified(&log, 1, 0, 0).unwrap();
    end(&log, 1, 1, false).unwrap();
    // Without this, compaction would retain the producer's last batch.
    verified(&log, 1, 1, 0).unwrap();
    end(&log, 1, 2, true).unwrap();
    let aborted = vec![AbortedTransaction { producer_id: 1, first_offset: 0 }];
    let listed = |log: &PartitionLog| log.aborted_transactions(0, 4).unwrap();
    let sees = |log: &PartitionLog| read_committed(log, 0, 100_000).contains_key(&2);
    let has_aborted = |log: &PartitionLog| read_all(log, 2_000)[0][..8] == [0; 8];
    flush(&manager, &log);
    assert!(listed(&log) == aborted && sees(&log) && has_aborted(&log));
    clean(&manager, &log, 10_000);
    assert!(listed(&log) == aborted && sees(&log) && !has_aborted(&log));
    assert_eq!(markers(&log), [1, 3], "a consumer may have read some aborted records");
    // The transaction has no records left, so the marker's retention time starts.
    clean(&manager, &log, 20_000);
    assert!(listed(&log).is_empty() && sees(&log));
    assert!(!manager.clean(20_999));
    assert_eq!(markers(&log), [1, 3]);
    assert!(manager.clean(21_000));
    assert_eq!(markers(&log), [3]);
    assert!(sees(&log));
    // The checkpoint before the compaction's own still lists the aborted transaction.
    drop((manager, log));
    let (_manager, log) = compacted(&disk.crash(Crash::Kill));
    assert!(listed(&log).is_empty() && sees(&log), "{:?}", listed(&log));
}
