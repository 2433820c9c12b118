//! Regression tests for bugs known from other brokers.

use std::path::Path;
use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_log::{LogManager, LogOptions, PartitionLog, PartitionOptions};
use chronik_simulated_disk::{Crash, SimulatedDisk};

use crate::common::*;
use crate::transaction_model::read_committed;
use crate::transactions::transactional;

fn open(disk: &SimulatedDisk) -> (Arc<LogManager>, Arc<PartitionLog>) {
    let options = LogOptions { is_replicated: true, ..small_options() };
    let (manager, _, _) = open_on(Arc::new(disk.clone()), Path::new("/data"), options);
    let log = manager.create_partition(key(0), topic(PartitionOptions::default())).unwrap();
    (manager, log)
}

/// Everything is written, flushed, and below the high watermark.
fn settle((manager, log): &(Arc<LogManager>, Arc<PartitionLog>)) {
    manager.request_flush();
    manager.kick();
    while log.flushed_offset() < log.log_end_offset() {
        std::thread::sleep(std::time::Duration::from_millis(1));
    }
    log.set_high_watermark(log.log_end_offset());
}

/// The process is killed, and another one starts.
fn reopen(
    disk: SimulatedDisk,
    opened: (Arc<LogManager>, Arc<PartitionLog>),
) -> (Arc<LogManager>, Arc<PartitionLog>) {
    settle(&opened);
    drop(opened);
    open(&disk.crash(Crash::Kill))
}

fn begin(log: &Arc<PartitionLog>, producer_id: i64, epoch: i16) -> i64 {
    let guard = log.begin_verification(producer_id, epoch, 0, 2);
    log.append_transactional(transactional(producer_id, epoch, 0, 2), 0, 1_000, guard).unwrap().base_offset
}

fn end(log: &Arc<PartitionLog>, producer_id: i64, epoch: i16, commit: bool) {
    log.append_marker(&marker_of(producer_id, epoch, commit, 2), 0, 1_000).unwrap().unwrap();
}

/// redpanda#3039: a batch retried after the leader was killed was rejected as out of order. Clients then bump the epoch
/// and send it again.
#[test]
fn a_batch_that_comes_again_after_a_kill_is_there_once() {
    let disk = SimulatedDisk::new(1);
    let opened = open(&disk);
    let sent = |sequence| idempotent(7, 0, sequence, 2);
    // As many as a producer has in flight.
    for sequence in [0, 2, 4, 6, 8] {
        opened.1.append_leader(sent(sequence), 0, 0).unwrap();
    }
    let (_manager, log) = reopen(disk, opened);
    for sequence in [0, 2, 4, 6, 8] {
        let again = log.append_leader(sent(sequence), 0, 0).unwrap();
        assert_eq!((again.base_offset, again.duplicate), (i64::from(sequence), true));
    }
    assert_eq!(log.log_end_offset(), 10);
    assert!(!log.append_leader(sent(10), 0, 0).unwrap().duplicate);
}

/// redpanda#3036: consumers with `read_committed` were shown records of aborted transactions.
#[test]
fn aborted_records_are_not_read_by_the_log_that_wrote_them_nor_after_a_kill() {
    let disk = SimulatedDisk::new(1);
    let opened = open(&disk);
    let log = &opened.1;
    let (aborted, committed) = (begin(log, 1, 0), begin(log, 2, 0));
    end(log, 1, 1, false);
    end(log, 2, 1, true);
    // The same producer continues, and commits.
    let next = begin(log, 1, 1);
    end(log, 1, 2, true);
    let seen = |opened: &(_, Arc<PartitionLog>)| {
        settle(opened);
        read_committed(&opened.1, 0, 100_000).into_keys().collect::<Vec<_>>()
    };
    let expected = [committed, committed + 1, next, next + 1];
    assert!(!expected.contains(&aborted));
    assert_eq!(seen(&opened), expected);
    assert_eq!(seen(&reopen(disk, opened)), expected);
}

/// redpanda#10671: the last stable offset was derived from the replicated offset while the transaction state was older.
/// So an open transaction was missed, and its records were read.
#[test]
fn the_last_stable_offset_is_never_ahead_of_what_is_known_of_transactions() {
    let disk = SimulatedDisk::new(1);
    let opened = open(&disk);
    let log = &opened.1;
    log.append_leader(batch(3, 10, 0), 0, 0).unwrap();
    let first = begin(log, 1, 0);
    let is_unstable = |opened: &(_, Arc<PartitionLog>)| {
        let log = &opened.1;
        log.set_high_watermark(log.log_end_offset());
        assert_eq!((log.high_watermark(), log.last_stable_offset()), (first + 2, first));
        settle(opened);
        assert_eq!(read_committed(log, 0, 100_000).into_keys().max(), Some(first - 1));
    };
    // Immediately on the leader, on a follower with the transaction's first batch, and on a freshly opened log.
    is_unstable(&opened);
    let follower = open(&SimulatedDisk::new(2));
    for bytes in read_all(log, 2_000) {
        follower.1.append_follower(bytes).unwrap();
    }
    is_unstable(&follower);
    is_unstable(&reopen(disk, opened));
}

/// librdkafka aborts with a batch that never got a response, and reuses its sequence in the next transaction. Apache
/// Kafka acknowledges that as a duplicate, and the transaction commits without it.
#[test]
fn a_transaction_is_refused_the_sequence_of_an_aborted_one() {
    let send = |log: &Arc<PartitionLog>, epoch, sequence, count| {
        let guard = log.begin_verification(7, epoch, sequence, 0);
        let appended = log.append_transactional(transactional(7, epoch, sequence, count), 0, 1_000, guard);
        appended.map(|appended| appended.duplicate).map_err(|error| error.error_code())
    };
    let disk = SimulatedDisk::new(1);
    let opened = open(&disk);
    assert_eq!(send(&opened.1, 0, 0, 2), Ok(false));
    assert_eq!(send(&opened.1, 0, 0, 2), Ok(true));
    opened.1.append_marker(&marker_of(7, 0, false, 0), 0, 1_000).unwrap().unwrap();
    let refuses = |log: &Arc<PartitionLog>| {
        for count in 1..=3 {
            assert_eq!(send(log, 0, 0, count), Err(ErrorCode::UnknownProducerId));
        }
    };
    refuses(&opened.1);
    let (_manager, log) = reopen(disk, opened);
    refuses(&log);
    // The following batch is in sequence and opens the transaction. Without a response, both are retried.
    assert_eq!(send(&log, 0, 2, 1), Ok(false));
    refuses(&log);
    assert_eq!(send(&log, 0, 2, 1), Ok(true));
    log.append_marker(&marker_of(7, 0, false, 0), 0, 1_000).unwrap().unwrap();
    assert_eq!(send(&log, 1, 0, 2), Ok(false));
}

/// The log start offset also advances when the records move to tiered storage.
#[test]
fn the_sequence_of_an_aborted_batch_stays_rejected_when_its_records_are_gone() {
    let (manager, log) = open(&SimulatedDisk::new(1));
    let send = || {
        let appended =
            log.append_transactional(transactional(7, 0, 0, 2), 0, 1_000, log.begin_verification(7, 0, 0, 0));
        appended.map(|appended| appended.duplicate).map_err(|error| error.error_code())
    };
    assert_eq!(send(), Ok(false));
    log.append_marker(&marker_of(7, 0, false, 0), 0, 1_000).unwrap().unwrap();
    manager.checkpoint().unwrap();
    log.delete_records(3).unwrap();
    assert_eq!(send(), Err(ErrorCode::UnknownProducerId));
}
