//! Requests that arrive while another operation is in progress.

use std::sync::Arc;

use chronik_base::{ErrorCode, TopicPartition};
use chronik_coordinator::transactions::*;

use crate::harness::*;

#[test]
fn the_next_transaction_waits_for_the_markers_of_the_last() {
    let mut h = Harness::new();
    let producer = h.init();
    h.add(producer, &[0, 1]).unwrap();
    h.writes_markers = false;
    let next = h.end(producer, true).unwrap();
    let adding = h.send(TransactionRequest::AddPartitions(add(next, &[2])));
    let again = h.send(end(producer, true, true));
    let (ending, _, partitions) = h.markers.remove(0);
    h.event(TransactionEvent::Marked { ending, partitions: partitions[..1].to_vec() });
    assert!(!h.responses.contains_key(&adding));
    h.event(TransactionEvent::Marked { ending, partitions });
    assert_eq!(h.responses[&adding], TransactionResponse::AddPartitions(Ok(())));
    // The request was for a transaction that has ended in the meantime.
    assert_eq!(h.responses[&again], TransactionResponse::End(Err(ErrorCode::ProducerFenced)));
    assert_eq!(h.value().partitions, [TopicPartition::new("t", 2)].into());
}

/// The client gets its new producer id in the EndTxn response, before the markers are written.
#[test]
fn the_next_transaction_waits_also_where_it_has_a_new_producer_id() {
    let mut h = Harness::new();
    let last = (0..i16::MAX).fold(None, |_, _| Some(h.init())).unwrap();
    h.add(last, &[0]).unwrap();
    h.writes_markers = false;
    let next = h.end(last, true).unwrap();
    assert!(next.id != last.id, "{next:?}");
    let adding = h.send(TransactionRequest::AddPartitions(add(next, &[0])));
    let (ending, _, partitions) = h.markers.remove(0);
    h.event(TransactionEvent::Marked { ending, partitions });
    assert_eq!(h.responses[&adding], TransactionResponse::AddPartitions(Ok(())));
}

/// Its successor may have opened a transaction that the replaced coordinator does not know about.
#[test]
fn a_replaced_coordinator_returns_no_fatal_errors() {
    let mut h = Harness::new();
    let producer = h.init();
    h.write_error = Some(ErrorCode::NotLeaderOrFollower);
    let later = with_epoch(producer, 3);
    for producer in [producer, later] {
        assert_eq!(h.end(producer, true), Err(ErrorCode::NotCoordinator));
    }
    assert_eq!(h.init_as(Some(later)), Err(ErrorCode::NotCoordinator));
    assert_eq!(h.add(later, &[0]), Err(ErrorCode::NotCoordinator));
    let verified = h.call(TransactionRequest::Verify(add(producer, &[0])));
    assert_eq!(verified, TransactionResponse::Verify(Err(ErrorCode::NotCoordinator)));
    h.write_error = None;
    assert_eq!(h.end(producer, true), Err(ErrorCode::InvalidTxnState));
    assert_eq!(h.end(later, true), Err(ErrorCode::ProducerFenced));
}

/// The replaced coordinator knows only the last commit, and would mistake the next one for a retry.
#[test]
fn a_replaced_coordinator_does_not_respond_from_memory() {
    let mut h = Harness::new();
    let producer = h.init();
    h.add(producer, &[0]).unwrap();
    h.write_error = Some(ErrorCode::NotLeaderOrFollower);
    assert_eq!(h.add(producer, &[0]), Err(ErrorCode::NotCoordinator));
    let verify = TransactionRequest::Verify(add(producer, &[0]));
    assert_eq!(h.call(verify), TransactionResponse::Verify(Err(ErrorCode::NotCoordinator)));
    h.write_error = None;
    h.end(producer, true).unwrap();
    h.write_error = Some(ErrorCode::NotLeaderOrFollower);
    assert_eq!(h.end(producer, true), Err(ErrorCode::NotCoordinator));
}

/// franz-go does this after a poll that returned no records.
#[test]
fn an_empty_abort_waits_for_the_previous_commit() {
    let mut h = Harness::new();
    let producer = h.init();
    h.add(producer, &[0]).unwrap();
    h.writes_markers = false;
    let next = h.end(producer, true).unwrap();
    let aborting = h.send(end(next, false, true));
    assert!(!h.responses.contains_key(&aborting));
    let (ending, _, partitions) = h.markers.remove(0);
    h.event(TransactionEvent::Marked { ending, partitions });
    assert_eq!(h.responses[&aborting], TransactionResponse::End(Ok(with_epoch(next, next.epoch + 1))));
}

#[test]
fn waiting_requests_time_out() {
    let mut h = Harness::new();
    let producer = h.init();
    h.add(producer, &[0]).unwrap();
    h.writes_markers = false;
    h.end(producer, true).unwrap();
    let waits = h.send(init(None));
    h.pass(499);
    assert!(!h.responses.contains_key(&waits));
    h.pass(1);
    assert_eq!(h.responses[&waits], TransactionResponse::Init(Err(ErrorCode::ConcurrentTransactions)));
    assert_eq!(h.end(producer, false), Err(ErrorCode::InvalidTxnState));
}

#[test]
fn concurrently_added_partitions_share_one_write() {
    let mut h = Harness::new();
    let producer = h.init();
    h.add(producer, &[0]).unwrap();
    h.writes_markers = false;
    let next = h.end(producer, true).unwrap();
    let adding: Vec<_> = (0..6).map(|p| h.send(TransactionRequest::AddPartitions(add(next, &[p])))).collect();
    let before = h.log.len();
    let (ending, _, partitions) = h.markers.remove(0);
    h.event(TransactionEvent::Marked { ending, partitions });
    for id in adding {
        assert_eq!(h.responses[&id], TransactionResponse::AddPartitions(Ok(())));
    }
    // One record completes the last transaction, and one adds the partitions of the next.
    assert_eq!(h.log.len(), before + 2);
    assert_eq!(h.log.last().unwrap().value.as_ref().unwrap().partitions.len(), 6);
}

#[test]
fn resigning_fails_all_waiting_requests() {
    let mut h = Harness::new();
    let producer = h.init();
    h.add(producer, &[0]).unwrap();
    h.writes_markers = false;
    h.end(producer, true).unwrap();
    let waits = h.send(init(None));
    h.fail_over();
    assert_eq!(h.responses[&waits], TransactionResponse::Init(Err(ErrorCode::NotCoordinator)));
}

#[test]
fn partitions_are_verified_and_listed() {
    let mut h = Harness::new();
    let producer = h.init();
    h.add(producer, &[0]).unwrap();
    let joined = |partition, error| (TopicPartition::new("t", partition), error);
    assert_eq!(
        h.call(TransactionRequest::Verify(add(producer, &[0, 1]))),
        TransactionResponse::Verify(Ok(vec![
            joined(0, ErrorCode::None),
            joined(1, ErrorCode::TransactionAbortable)
        ]))
    );
    h.pass(10);
    let mut listed = |filter| match h.call(TransactionRequest::List(filter)) {
        TransactionResponse::List(Ok(listed)) => listed.len(),
        other => panic!("{other:?}"),
    };
    assert_eq!(listed(ListFilter::default()), 1);
    assert_eq!(listed(ListFilter { states: [TransactionState::Empty].into(), ..Default::default() }), 0);
    let of = |id: i64| ListFilter { producer_ids: Arc::new([id].into()), ..Default::default() };
    assert_eq!((listed(of(producer.id)), listed(of(1))), (1, 0));
    assert_eq!(listed(ListFilter { longer_than_ms: Some(9), ..Default::default() }), 1);
    assert_eq!(listed(ListFilter { longer_than_ms: Some(10), ..Default::default() }), 0);
    let unknown = TransactionResponse::Describe(Err(ErrorCode::TransactionalIdNotFound));
    assert_eq!(h.call(TransactionRequest::Describe("unknown".into())), unknown);
}

#[test]
fn a_failed_write_is_not_retried_immediately() {
    let mut h = Harness::new();
    let producer = h.init();
    h.add(producer, &[0]).unwrap();
    // The open transaction must be aborted first, and that write fails.
    h.write_error = Some(ErrorCode::NotEnoughReplicas);
    assert_eq!(h.init_as(None), Err(ErrorCode::CoordinatorNotAvailable));
    // The same applies to a transaction that times out.
    h.pass(u64::try_from(TIMEOUT_MS).unwrap() + 5_000);
    assert!((5..=12).contains(&h.timed_out.len()), "{} times", h.timed_out.len());
    h.write_error = None;
    h.pass(1_000);
    assert_eq!(h.state(), TransactionState::CompleteAbort);
}

#[test]
fn a_clock_that_is_behind_prolongs_no_transaction() {
    let mut h = Harness::new();
    let producer = h.init();
    h.add(producer, &[0]).unwrap();
    h.now.wall_ms -= 3_600_000;
    h.fail_over();
    h.pass(u64::try_from(TIMEOUT_MS).unwrap());
    assert_eq!(h.state(), TransactionState::CompleteAbort);
}

#[test]
fn a_pause_delays_commits_until_it_is_ended_or_expires() {
    for expires in [false, true] {
        let mut h = Harness::new();
        let producer = h.init();
        h.add(producer, &[0]).unwrap();
        h.event(TransactionEvent::PauseCommits(h.now.monotonic_ms + 10));
        h.writes_markers = false;
        let committing = h.send(end(producer, true, true));
        h.pass(9);
        assert!(!h.responses.contains_key(&committing) && h.coordinator.has_finished_commits());
        match expires {
            true => h.pass(1),
            false => h.event(TransactionEvent::PauseCommits(0)),
        }
        assert!(matches!(h.responses[&committing], TransactionResponse::End(Ok(_))));
        assert!(!h.coordinator.has_finished_commits());
        let (ending, _, partitions) = h.markers.remove(0);
        h.event(TransactionEvent::Marked { ending, partitions });
        assert!(h.coordinator.has_finished_commits());
    }
}

#[test]
fn a_pause_does_not_delay_aborts() {
    let mut h = Harness::new();
    let producer = h.init();
    h.add(producer, &[0]).unwrap();
    h.event(TransactionEvent::PauseCommits(h.now.monotonic_ms + 10));
    h.writes_markers = false;
    h.end(producer, false).unwrap();
    assert!(h.coordinator.has_finished_commits());
}
