//! Committing and aborting transactions.

use chronik_base::ErrorCode;
use chronik_coordinator::transactions::TransactionState::*;
use chronik_coordinator::transactions::*;

use crate::harness::*;

#[test]
fn a_transaction_from_begin_to_end() {
    let mut h = Harness::new();
    let producer = h.init();
    h.add(producer, &[0]).unwrap();
    h.add(producer, &[1, 2]).unwrap();
    assert_eq!(h.value().partitions.len(), 3);
    let next = h.end(producer, true).unwrap();
    assert_eq!(next, with_epoch(producer, 1));
    let [(_, marker, partitions)] = &h.markers[..] else { panic!("{:?}", h.markers) };
    assert_eq!(*marker, Marker { producer: next, commit: true, bumps_epoch: true });
    assert_eq!(partitions.len(), 3);
    assert_eq!(h.state(), CompleteCommit);
    let states: Vec<_> = h.log.iter().map(|record| record.value.as_ref().unwrap().state).collect();
    assert_eq!(states, [Empty, Ongoing, Ongoing, PrepareCommit, CompleteCommit]);
}

/// Checks the table in KIP-890, and the behaviour for clients that keep their epoch.
#[test]
fn end_txn_result_depends_on_the_previous_state() {
    use ErrorCode::{InvalidTxnState, ProducerFenced};
    // Columns: how the last transaction ended, commit or abort, whether the request is a retry, and the response with
    // and without epoch bumps.
    let cases = [
        (Empty, false, true, Err(ProducerFenced), Err(ProducerFenced)),
        (Empty, false, false, Ok(1), Err(InvalidTxnState)),
        (Empty, true, false, Err(InvalidTxnState), Err(InvalidTxnState)),
        (CompleteAbort, false, true, Ok(0), Ok(0)),
        (CompleteAbort, false, false, Ok(1), Ok(0)),
        (CompleteAbort, true, true, Err(ProducerFenced), Err(InvalidTxnState)),
        (CompleteAbort, true, false, Err(InvalidTxnState), Err(InvalidTxnState)),
        (CompleteCommit, false, true, Err(InvalidTxnState), Err(InvalidTxnState)),
        (CompleteCommit, false, false, Ok(1), Err(InvalidTxnState)),
        (CompleteCommit, true, true, Ok(0), Ok(0)),
        (CompleteCommit, true, false, Err(InvalidTxnState), Ok(0)),
    ];
    for (state, commit, again, bumping, keeping) in cases {
        for (bumps, expected) in [(true, bumping), (false, keeping)] {
            let mut h = Harness::new();
            let first = h.init();
            let mut now = first;
            if state != Empty {
                h.add(first, &[0]).unwrap();
                now = h.end_with(first, state == CompleteCommit, bumps).unwrap();
                assert_eq!(h.state(), state);
            }
            let sender = match (again, state) {
                (true, Empty) => with_epoch(first, -1),
                (true, _) => first,
                (false, _) => now,
            };
            let response = h.end_with(sender, commit, bumps);
            let expected = expected.map(|later| with_epoch(now, now.epoch + later));
            assert_eq!(response, expected, "{state:?} commit={commit} again={again} bumps={bumps}");
        }
    }
}

#[test]
fn a_fenced_producer_does_not_get_the_epoch_of_one_that_keeps_its_own() {
    for commits in [true, false] {
        let mut h = Harness::new();
        let fenced = h.init();
        let keeping = h.init();
        assert_eq!(keeping, with_epoch(fenced, fenced.epoch + 1));
        h.add(keeping, &[0]).unwrap();
        assert_eq!(h.end_with(keeping, commits, false), Ok(keeping));
        assert_eq!(h.end(fenced, commits), Err(ErrorCode::ProducerFenced));
    }
}

/// KAFKA-14402: a late EndTxn ended the producer's next transaction before it was complete.
#[test]
fn an_end_that_comes_late_does_not_end_the_next_transaction() {
    for (commits, comes_late) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut h = Harness::new();
        let producer = h.init();
        h.add(producer, &[0]).unwrap();
        let next = h.end(producer, commits).unwrap();
        h.add(next, &[0, 1]).unwrap();
        assert_eq!(h.end(producer, comes_late), Err(ErrorCode::ProducerFenced));
        // A late write cannot add its partition either.
        assert_eq!(h.add(producer, &[2]), Err(ErrorCode::ProducerFenced));
        assert_eq!((h.state(), h.value().partitions.len(), h.markers.len()), (Ongoing, 2, 1));
        h.end(next, true).unwrap();
    }
}

#[test]
fn a_decision_outlives_the_coordinator() {
    let mut h = Harness::new();
    let producer = h.init();
    h.add(producer, &[0, 1]).unwrap();
    h.writes_markers = false;
    let next = h.end(producer, true).unwrap();
    assert_eq!(h.state(), PrepareCommit);
    let marker = h.markers[0].1;
    h.writes_markers = true;
    h.fail_over();
    assert_eq!(h.markers.len(), 1);
    assert_eq!((h.markers[0].1, h.state()), (marker, CompleteCommit));
    // The client missed the response, and retries with the new coordinator.
    assert_eq!(h.end(producer, true), Ok(next));
    assert_eq!(h.end(producer, false), Err(ErrorCode::InvalidTxnState));
}

#[test]
fn an_unwritten_decision_has_no_effect() {
    let mut h = Harness::new();
    let producer = h.init();
    h.add(producer, &[0]).unwrap();
    h.write_error = Some(ErrorCode::NotEnoughReplicas);
    assert_eq!(h.end(producer, true), Err(ErrorCode::CoordinatorNotAvailable));
    assert!(h.markers.is_empty());
    h.write_error = None;
    assert_eq!(h.end(producer, false), Ok(with_epoch(producer, 1)));
    assert!(!h.markers[0].1.commit);
}

#[test]
fn a_transaction_that_takes_too_long_is_aborted() {
    let mut h = Harness::new();
    let producer = h.init();
    h.add(producer, &[0]).unwrap();
    h.pass(u64::try_from(TIMEOUT_MS).unwrap() - 1);
    // Neither adding partitions nor a coordinator failover extends the timeout.
    h.add(producer, &[1]).unwrap();
    h.fail_over();
    assert_eq!(h.state(), Ongoing);
    h.pass(1);
    assert_eq!((h.state(), h.timed_out.len()), (CompleteAbort, 1));
    assert_eq!(h.markers[0].1.producer, with_epoch(producer, 1));
    // The client gets an error, and can continue after an abort.
    assert_eq!(h.add(producer, &[0]), Err(ErrorCode::ProducerFenced));
    assert_eq!(h.end(producer, true), Err(ErrorCode::ProducerFenced));
    assert_eq!(h.end(producer, false), Ok(with_epoch(producer, 1)));
    assert_eq!(h.end_with(producer, true, false), Err(ErrorCode::ProducerFenced));
}

#[test]
fn a_commit_that_races_with_the_timeout_is_fenced_at_every_stage_of_the_abort() {
    let mut h = Harness::new();
    let producer = h.init();
    h.add(producer, &[0]).unwrap();
    h.writes_markers = false;
    h.held = Some(Vec::new());
    h.pass(u64::try_from(TIMEOUT_MS).unwrap());
    // The decision to abort is being written.
    let commit = h.send(end(producer, true, true));
    h.held.take().unwrap().into_iter().for_each(|event| h.event(event));
    // The markers are being written.
    assert_eq!((h.end(producer, true), h.state()), (Err(ErrorCode::ProducerFenced), PrepareAbort));
    let (ending, _, partitions) = h.markers.remove(0);
    h.event(TransactionEvent::Marked { ending, partitions });
    assert_eq!(h.responses[&commit], TransactionResponse::End(Err(ErrorCode::ProducerFenced)));
    h.fail_over();
    assert_eq!((h.end(producer, true), h.state()), (Err(ErrorCode::ProducerFenced), CompleteAbort));
}

#[test]
fn nothing_is_due_for_a_transaction_that_ended() {
    let mut h = Harness::new();
    let idle = h.coordinator.next_deadline().unwrap();
    let producer = h.init();
    h.add(producer, &[0]).unwrap();
    assert!(h.coordinator.next_deadline().unwrap() < idle);
    h.end(producer, true).unwrap();
    assert_eq!(h.coordinator.next_deadline(), Some(idle));
}

#[test]
fn a_timeout_does_not_abort_a_committing_transaction() {
    let mut h = Harness::new();
    let producer = h.init();
    h.add(producer, &[0]).unwrap();
    h.writes_markers = false;
    h.end(producer, true).unwrap();
    h.pass(u64::try_from(TIMEOUT_MS).unwrap() * 2);
    assert_eq!((h.state(), h.timed_out.len(), h.markers.len()), (PrepareCommit, 0, 1));
}

#[test]
fn a_timeout_does_not_abort_while_a_decision_is_being_written() {
    let mut h = Harness::new();
    let producer = h.init();
    h.add(producer, &[0]).unwrap();
    h.held = Some(Vec::new());
    let ending = h.send(end(producer, true, true));
    h.pass(u64::try_from(TIMEOUT_MS).unwrap() * 2);
    let held = h.held.take().unwrap();
    assert_eq!(held.len(), 1);
    held.into_iter().for_each(|event| h.event(event));
    assert_eq!(h.responses[&ending], TransactionResponse::End(Ok(with_epoch(producer, 1))));
    assert_eq!((h.state(), h.timed_out.len()), (CompleteCommit, 0));
}

#[test]
fn the_last_epoch_ends_with_a_new_producer_id() {
    let mut h = Harness::new();
    let first = h.init();
    let mut producer = first;
    while producer.epoch < i16::MAX - 1 {
        producer = h.end(producer, false).unwrap();
    }
    h.add(producer, &[0]).unwrap();
    let next = h.end(producer, true).unwrap();
    assert!(next.id != first.id && next.epoch == 0, "{next:?}");
    let marker = h.markers.last().unwrap().1;
    assert_eq!(marker.producer, with_epoch(first, i16::MAX));
    assert_eq!(h.end(producer, true), Ok(next));
    h.fail_over();
    assert_eq!(h.end(producer, true), Ok(next));
    h.add(next, &[0]).unwrap();
    assert_eq!(h.end(producer, true), Err(ErrorCode::ProducerFenced));
}

#[test]
fn a_producer_with_the_last_epoch_continues_after_a_timeout() {
    let mut h = Harness::new();
    let first = h.init();
    let mut producer = first;
    while producer.epoch < i16::MAX - 1 {
        producer = h.end(producer, false).unwrap();
    }
    h.add(producer, &[0]).unwrap();
    h.pass(u64::try_from(TIMEOUT_MS).unwrap());
    assert_eq!((h.state(), h.timed_out.len()), (CompleteAbort, 1));
    assert_eq!(h.end(producer, true), Err(ErrorCode::ProducerFenced));
    let next = h.end(producer, false).unwrap();
    assert!(next.id != first.id && next.epoch == 0, "{next:?}");
    // The response was lost.
    assert_eq!(h.end(producer, false), Ok(next));
    h.fail_over();
    assert_eq!(h.end(producer, false), Ok(next));
    h.add(next, &[0]).unwrap();
    assert_eq!(h.end(producer, false), Err(ErrorCode::ProducerFenced));
    h.end(next, true).unwrap();
}
