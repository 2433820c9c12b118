//! Producer initialization and fencing.

use chronik_base::ErrorCode;
use chronik_coordinator::transactions::*;
use chronik_coordinator::{CoordinatorResource, ResourceLimits};

use crate::harness::*;

#[test]
fn each_init_bumps_the_epoch_of_the_same_id() {
    let mut h = Harness::new();
    let first = h.init();
    assert_eq!(first.epoch, 0);
    assert_eq!(h.init(), with_epoch(first, 1));
    h.fail_over();
    assert_eq!(h.init(), with_epoch(first, 2));
    // The previous producer is fenced.
    assert_eq!(h.add(first, &[0]), Err(ErrorCode::ProducerFenced));
    assert_eq!(h.end_with(first, true, false), Err(ErrorCode::ProducerFenced));
}

#[test]
fn invalid_requests_are_rejected() {
    let mut h = Harness::new();
    for (id, timeout_ms, error) in [
        ("", 1, ErrorCode::InvalidRequest),
        ("x", 0, ErrorCode::InvalidTransactionTimeout),
        ("x", 900_001, ErrorCode::InvalidTransactionTimeout),
    ] {
        let request = InitRequest { transactional_id: id.into(), timeout_ms, current: None };
        let response = h.call(TransactionRequest::Init(request));
        assert_eq!(response, TransactionResponse::Init(Err(error)), "{id:?} {timeout_ms}");
    }
    let unknown_member = ProducerIdAndEpoch { id: 7, epoch: 0 };
    assert_eq!(h.add(unknown_member, &[0]), Err(ErrorCode::InvalidProducerIdMapping));
    assert_eq!(h.end(unknown_member, true), Err(ErrorCode::InvalidProducerIdMapping));
}

/// KIP-360: a producer continues after an error, unless another producer has initialized.
#[test]
fn a_producer_may_request_an_epoch_bump() {
    let mut h = Harness::new();
    let first = h.init();
    let second = h.init_as(Some(first)).unwrap();
    assert_eq!(second, with_epoch(first, 1));
    // The response was lost.
    assert_eq!(h.init_as(Some(first)), Ok(second));
    assert_eq!(h.init_as(Some(first)), Ok(second));
    assert_eq!(h.init_as(Some(with_epoch(first, 7))), Err(ErrorCode::ProducerFenced));
    let another = h.init();
    assert_eq!(another.epoch, 2);
    assert_eq!(h.init_as(Some(second)), Err(ErrorCode::ProducerFenced));
    assert_eq!(h.init_as(Some(first)), Err(ErrorCode::ProducerFenced));
}

#[test]
fn init_aborts_the_previous_producers_open_transaction() {
    let mut h = Harness::new();
    let first = h.init();
    h.add(first, &[0, 1]).unwrap();
    let second = h.init();
    assert_eq!(second.epoch, 2);
    let [(_, marker, partitions)] = &h.markers[..] else { panic!("{:?}", h.markers) };
    // The marker has an epoch that no producer holds, so the first producer's late writes are also fenced in the
    // partitions.
    assert_eq!((marker.producer.epoch, marker.commit, marker.bumps_epoch), (1, false, true));
    assert_eq!(partitions.len(), 2);
    assert_eq!(h.end_with(first, true, false), Err(ErrorCode::ProducerFenced));
}

#[test]
fn a_producer_continues_after_its_own_open_transaction() {
    let mut h = Harness::new();
    let first = h.init();
    h.add(first, &[0]).unwrap();
    let next = h.init_as(Some(first)).unwrap();
    assert_eq!(next, with_epoch(first, 1));
    h.add(next, &[0]).unwrap();
    // A producer that does not know it was fenced aborts nothing.
    assert_eq!(h.init_as(Some(first)), Err(ErrorCode::ProducerFenced));
    assert_eq!(h.state(), TransactionState::Ongoing);
}

#[test]
fn exhausted_epochs_yield_a_new_producer_id() {
    let mut h = Harness::new();
    let first = h.init();
    let last = (1..i16::MAX).fold(first, |_, _| h.init());
    assert_eq!(last, with_epoch(first, i16::MAX - 1));
    let next = h.init_as(Some(last)).unwrap();
    assert!(next.id != first.id && next.epoch == 0, "{next:?}");
    // The response was lost.
    assert_eq!(h.init_as(Some(last)), Ok(next));
    h.add(next, &[0]).unwrap();
    assert_eq!(h.add(last, &[0]), Err(ErrorCode::InvalidProducerIdMapping));
}

#[test]
fn unused_ids_expire() {
    let config = TransactionConfig { expiration_ms: 10_000, expiry_interval_ms: 1_000, ..Default::default() };
    let mut h = Harness::with(config);
    let first = h.init();
    h.pass(9_000);
    assert!(h.coordinator.transaction(ID).is_some());
    h.add(first, &[0]).unwrap();
    h.pass(20_000);
    assert_eq!(h.state(), TransactionState::Ongoing);
    h.end(first, true).unwrap();
    h.write_error = Some(ErrorCode::NotEnoughReplicas);
    h.pass(12_000);
    assert_eq!(h.state(), TransactionState::CompleteCommit);
    h.write_error = None;
    h.pass(2_000);
    assert_eq!(h.coordinator.transaction(ID), None);
    assert_eq!(h.log.last().unwrap().value, None);
    h.fail_over();
    assert_eq!(h.coordinator.transaction(ID), None);
}

#[test]
fn transactional_ids_are_limited_but_stored_ones_load() {
    let limits = ResourceLimits::default();
    limits.set_max(CoordinatorResource::TransactionalIds, 2);
    let config = TransactionConfig { limits: limits.clone(), expiration_ms: 1_000, ..Default::default() };
    let mut h = Harness::with(config);
    let init_id = |h: &mut Harness, id: &str| {
        let request = InitRequest { transactional_id: id.into(), timeout_ms: TIMEOUT_MS, current: None };
        h.call(TransactionRequest::Init(request)).error()
    };
    h.init();
    assert_eq!(init_id(&mut h, &"x".repeat(257)), Some(ErrorCode::PolicyViolation), "it counts twice");
    assert_eq!(init_id(&mut h, &"x".repeat(256)), None);
    assert_eq!(init_id(&mut h, "third"), Some(ErrorCode::PolicyViolation));
    assert_eq!(h.coordinator.transaction("third"), None);
    limits.set_max(CoordinatorResource::TransactionalIds, 1);
    h.fail_over();
    assert_eq!(limits.used(CoordinatorResource::TransactionalIds), 2);
    assert_eq!(h.init().epoch, 1);
    h.pass(3_600_000);
    assert_eq!(init_id(&mut h, "third"), None, "the others have expired");
}

#[test]
fn partitions_in_open_transactions_are_limited() {
    let limits = ResourceLimits::default();
    limits.set_max(CoordinatorResource::TransactionPartitions, 2);
    let mut h = Harness::with(TransactionConfig { limits: limits.clone(), ..Default::default() });
    let producer = h.init();
    assert_eq!(h.add(producer, &[0, 1, 2]), Err(ErrorCode::PolicyViolation));
    assert_eq!(h.state(), TransactionState::Empty);
    assert_eq!(h.add(producer, &[0, 1, 1]), Ok(()));
    assert_eq!(h.add(producer, &[1]), Ok(()));
    assert_eq!(h.add(producer, &[2]), Err(ErrorCode::PolicyViolation));
    let next = h.end(producer, true).unwrap();
    assert_eq!(limits.used(CoordinatorResource::TransactionPartitions), 0);
    assert_eq!(h.add(next, &[2, 3]), Ok(()));
}

#[test]
fn the_producer_ids_that_markers_leave_are_limited_until_they_expire() {
    let limits = ResourceLimits::default();
    limits.set_max(CoordinatorResource::TransactionProducerIds, 2);
    let mut h = Harness::with(TransactionConfig { limits: limits.clone(), ..Default::default() });
    let mut producer = h.init();
    for partitions in [&[0, 1][..], &[1]] {
        assert_eq!(h.add(producer, partitions), Ok(()));
        producer = h.end(producer, false).unwrap();
        assert_eq!(h.add(producer, &[2]), Err(ErrorCode::PolicyViolation));
        h.pass(13 * 3_600_000);
    }
    assert_eq!(limits.used(CoordinatorResource::TransactionProducerIds), 1);
    assert_eq!(h.add(producer, &[1, 2]), Ok(()));
}
