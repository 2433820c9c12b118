//! Tests of the per-producer batch cache.

use super::*;
use chronik_records::Attributes;

fn batch(epoch: i16, sequence: i32, count: i32, offset: i64) -> BatchHeader {
    BatchHeader {
        base_offset: offset,
        batch_length: 49,
        partition_leader_epoch: 0,
        crc: 0,
        attributes: Attributes(0),
        last_offset_delta: count - 1,
        base_timestamp: 0,
        max_timestamp: 0,
        producer_id: 7,
        producer_epoch: epoch,
        base_sequence: sequence,
        record_count: count,
    }
}

const DAY: i64 = 86_400_000;

#[test]
fn duplicates_get_their_first_offset() {
    let mut p = PartitionProducers::default();
    for i in 0..12 {
        let b = batch(0, i * 10, 10, 100 + i64::from(i) * 10);
        assert_eq!(p.check(&b, 0, DAY), Ok(SequenceVerdict::Append));
        p.note(&b, 0);
    }
    let again = batch(0, 70, 10, 0);
    assert_eq!(
        p.check(&again, 0, DAY),
        Ok(SequenceVerdict::Duplicate { base_offset: 170, last_offset: 179 })
    );
    assert!(matches!(
        p.check(&batch(0, 60, 10, 0), 0, DAY),
        Err(SequenceError::OutOfOrder { expected: 120, .. })
    ));
    // A new leader detects older duplicates.
    assert_eq!(
        p.sent_before(&batch(0, 60, 10, 0), 0),
        Some(Ok(SequenceVerdict::Duplicate { base_offset: 160, last_offset: 169 }))
    );
    assert_eq!(p.sent_before(&batch(0, 60, 5, 0), 0), None, "no batch that there was");
    assert!(matches!(p.check(&batch(0, 130, 1, 0), 0, DAY), Err(SequenceError::OutOfOrder { .. })));
}

#[test]
fn epochs_rise_and_begin_at_zero() {
    let mut p = PartitionProducers::default();
    p.note(&batch(3, 5, 1, 0), 0);
    assert!(matches!(
        p.check(&batch(2, 6, 1, 1), 0, DAY),
        Err(SequenceError::OldEpoch { current: 3, found: 2, .. })
    ));
    assert!(matches!(
        p.check(&batch(4, 6, 1, 1), 0, DAY),
        Err(SequenceError::OutOfOrder { expected: 0, .. })
    ));
    assert_eq!(p.check(&batch(4, 0, 1, 1), 0, DAY), Ok(SequenceVerdict::Append));
}

#[test]
fn unknown_and_expired_producers_go_on() {
    let mut p = PartitionProducers::default();
    assert_eq!(p.check(&batch(0, 99, 1, 0), 0, DAY), Ok(SequenceVerdict::Append));
    p.note(&batch(0, 99, 1, 0), 0);
    assert_eq!(p.check(&batch(0, 200, 1, 1), DAY + 1, DAY), Ok(SequenceVerdict::Append));
    p.expire(DAY + 1, DAY);
    assert!(p.infos().is_empty());
}

#[test]
fn a_rolled_back_batch_can_be_retried() {
    let mut p = PartitionProducers::default();
    p.note(&batch(0, 0, 5, 0), 0);
    p.note(&batch(0, 5, 5, 5), 0);
    let (snapshot, transactions) = p.as_of(5);
    assert_eq!(PartitionProducers::restore(&snapshot, transactions).infos()[0].last_sequence, 4);
    p.truncate(5);
    assert_eq!(p.check(&batch(0, 5, 5, 5), 0, DAY), Ok(SequenceVerdict::Append));
    assert_eq!(
        p.check(&batch(0, 0, 5, 0), 0, DAY),
        Ok(SequenceVerdict::Duplicate { base_offset: 0, last_offset: 4 })
    );
    assert!(p.check(&batch(0, 10, 5, 5), 0, DAY).is_err());
}

#[test]
fn what_follows_a_refused_batch_has_its_fate_until_that_comes_again() {
    let mut p = PartitionProducers::default();
    // A new producer's first batch is rejected: the second must not be appended instead.
    p.refuse(&batch(0, 0, 10, 0), ErrorCode::NotEnoughReplicas, 0);
    let second = p.check(&batch(0, 10, 10, 0), 5, DAY).unwrap_err();
    assert_eq!(second.error_code(), ErrorCode::NotEnoughReplicas);
    assert_eq!(p.check(&batch(0, 0, 10, 0), 6, DAY), Ok(SequenceVerdict::Append));
    p.note(&batch(0, 0, 10, 0), 6);
    // Once the batch is appended, a gap is out of order again.
    assert_eq!(
        p.check(&batch(0, 20, 10, 0), 7, DAY).unwrap_err().error_code(),
        ErrorCode::OutOfOrderSequenceNumber
    );
    // Two appended batches could not be written: both are retried in order, whatever overtook them.
    p.note(&batch(0, 10, 10, 10), 8);
    p.note(&batch(0, 20, 10, 20), 8);
    p.roll_back(10, ErrorCode::KafkaStorageError, 9);
    for early in [20, 30] {
        let error = p.check(&batch(0, early, 10, 10), 9, DAY).unwrap_err();
        assert_eq!(error.error_code(), ErrorCode::KafkaStorageError, "{error}");
    }
    assert_eq!(p.check(&batch(0, 10, 10, 10), 10, DAY), Ok(SequenceVerdict::Append));
    // A batch that a follower rejected arrived from the old leader after all, but its successor did not.
    p.note(&batch(0, 10, 10, 10), 10);
    p.refuse(&batch(0, 10, 10, 0), ErrorCode::NotLeaderOrFollower, 10);
    p.refuse(&batch(0, 20, 10, 0), ErrorCode::NotLeaderOrFollower, 10);
    let third = p.check(&batch(0, 30, 10, 20), 10, DAY).unwrap_err();
    assert_eq!(third.error_code(), ErrorCode::NotLeaderOrFollower, "{third}");
    assert!(matches!(p.check(&batch(0, 10, 10, 20), 10, DAY), Ok(SequenceVerdict::Duplicate { .. })));
    assert_eq!(p.check(&batch(0, 20, 10, 20), 10, DAY), Ok(SequenceVerdict::Append));
    // The rejection does not affect a later epoch.
    assert_eq!(p.check(&batch(1, 0, 1, 10), 10, DAY), Ok(SequenceVerdict::Append));
    // Nor does it affect batches after the request timeout.
    assert_eq!(
        p.check(&batch(0, 30, 10, 20), 10 + REFUSED_FOR_MS + 1, DAY).unwrap_err().error_code(),
        ErrorCode::OutOfOrderSequenceNumber
    );
}

#[test]
fn a_new_leader_takes_a_producers_batches_from_the_first_one_on() {
    let mut p = PartitionProducers::default();
    let second = batch(0, 10, 10, 0);
    let error = p.check_begin(&second, 1000, 1005).unwrap_err();
    assert_eq!(error.error_code(), ErrorCode::NotLeaderOrFollower, "{error}");
    assert_eq!(p.check_begin(&batch(0, 0, 10, 0), 1000, 1006), Ok(()));
    p.note(&batch(0, 0, 10, 0), 1006);
    assert_eq!(p.check_begin(&second, 1000, 1007), Ok(()));
    // A producer whose records retention removed can continue after a while.
    assert_eq!(PartitionProducers::default().check_begin(&second, 1000, 1000 + REFUSED_FOR_MS), Ok(()));
    // A clock that went backwards causes no wait.
    assert_eq!(PartitionProducers::default().check_begin(&second, 10_000, 5_000), Ok(()));
    // The request read the clock just before this node became leader.
    assert!(PartitionProducers::default().check_begin(&second, 10_000, 9_999).is_err());
}

#[test]
fn a_new_leader_waits_for_what_lies_between() {
    let mut p = PartitionProducers::default();
    p.note(&batch(3, 0, 10, 0), 0);
    let verdict = |p: &PartitionProducers, header: &BatchHeader, led_from, now_ms| {
        p.sent_ahead(header, led_from, 1000, now_ms).map(SequenceError::error_code)
    };
    let (ahead, retried) = (batch(3, 20, 10, 0), Some(ErrorCode::NotLeaderOrFollower));
    assert_eq!(verdict(&p, &ahead, 10, 1005), retried);
    assert_eq!(
        verdict(&p, &batch(4, 10, 10, 0), 10, 1005),
        retried,
        "the first one of that epoch is missing"
    );
    assert_eq!(verdict(&p, &batch(3, 5, 2, 0), 10, 1005), None, "it lies behind");
    assert_eq!(verdict(&p, &ahead, 10, 1000 + REFUSED_FOR_MS), None, "by now it had come");
    p.note(&batch(3, 10, 10, 10), 1006);
    assert_eq!(verdict(&p, &batch(3, 30, 10, 0), 10, 1007), None, "they come here by now");
}

#[test]
fn what_came_long_ago_is_known_as_far_as_the_run_is_unbroken() {
    let mut p = PartitionProducers::default();
    // Sequences before 100 are unknown.
    for i in 10..40 {
        p.note(&batch(0, i * 10, 10, 1000 + i64::from(i) * 10), 0);
    }
    let code = |committed| p.sent_before(&batch(0, 100, 10, 0), committed).unwrap().unwrap_err().error_code();
    assert_eq!(code(1299), ErrorCode::RequestTimedOut);
    assert_eq!(code(1300), ErrorCode::DuplicateSequenceNumber);
    for unknown in [batch(0, 90, 10, 0), batch(0, 95, 10, 0), batch(0, 400, 10, 0)] {
        assert_eq!(p.sent_before(&unknown, 2000), None);
    }
    // A new epoch starts a new run.
    p.note(&batch(1, 0, 10, 1400), 0);
    assert_eq!(p.sent_before(&batch(0, 100, 10, 0), 2000), None);
    // A rollback breaks the run.
    p.truncate(0);
    p.note(&batch(1, 50, 10, 0), 0);
    assert_eq!(p.sent_before(&batch(1, 0, 10, 0), 2000), None);
    assert!(
        PartitionProducers::is_young(10, 10 + YOUNG_FOR_MS - 1)
            && !PartitionProducers::is_young(10, 10 + YOUNG_FOR_MS)
    );
}

#[test]
fn sequences_wrap() {
    let mut p = PartitionProducers::default();
    p.note(&batch(0, i32::MAX, 1, 0), 0);
    assert_eq!(p.check(&batch(0, 0, 1, 1), 0, DAY), Ok(SequenceVerdict::Append));
}

#[test]
fn a_producer_with_an_open_transaction_does_not_expire() {
    let transactional = |sequence| BatchHeader { attributes: Attributes(0x10), ..batch(0, sequence, 1, 0) };
    let mut p = PartitionProducers::default();
    p.note(&transactional(0), 0);
    idle::forget_producers(&mut p, 2 * DAY, DAY);
    p.expire(2 * DAY, DAY);
    let gap = SequenceError::OutOfOrder { producer_id: 7, expected: 1, found: 5 };
    assert_eq!(p.check(&transactional(5), 2 * DAY, DAY), Err(gap));
    assert_eq!(p.check(&transactional(1), 2 * DAY, DAY), Ok(SequenceVerdict::Append));
}

#[test]
fn a_rejection_in_a_higher_epoch_does_not_hide_one_of_the_real_producer() {
    let mut p = PartitionProducers::default();
    p.refuse(&batch(9, 0, 1, 0), ErrorCode::NotLeaderOrFollower, 0);
    p.refuse(&batch(0, 0, 10, 0), ErrorCode::NotEnoughReplicas, 0);
    p.refuse(&batch(10, 0, 1, 0), ErrorCode::NotLeaderOrFollower, 0);
    let overtaking = p.check(&batch(0, 10, 10, 0), 1, DAY).map_err(SequenceError::error_code);
    assert_eq!(overtaking, Err(ErrorCode::NotEnoughReplicas));
}

#[test]
fn a_forwarded_batch_never_overtakes_a_missing_one() {
    let judge = |p: &PartitionProducers, sequence, now_ms| {
        p.judge_forwarded(&batch(0, sequence, 10, 0), Some(0), 1_000, now_ms, DAY)
            .map_err(SequenceError::error_code)
    };
    let (mut p, later) = (PartitionProducers::default(), 2 * YOUNG_FOR_MS);
    assert_eq!(
        judge(&p, 10, 1),
        Err(ErrorCode::NotLeaderOrFollower),
        "the previous leader may have sequence 0"
    );
    p.refuse(&batch(0, 0, 10, 0), ErrorCode::NotEnoughReplicas, later);
    assert_eq!(judge(&p, 10, later), Err(ErrorCode::NotEnoughReplicas));
    assert_eq!(judge(&p, 0, later), Ok(SequenceVerdict::Append));
    (0..12).for_each(|i: i32| p.note(&batch(0, i * 10, 10, i64::from(i) * 10), 1));
    assert_eq!(judge(&p, 130, 1), Err(ErrorCode::NotLeaderOrFollower));
    assert_eq!(judge(&p, 130, later), Ok(SequenceVerdict::Append), "the source decides");
    // The source remembers only five batches.
    assert_eq!(judge(&p, 30, later), Ok(SequenceVerdict::Duplicate { base_offset: 30, last_offset: 39 }));
    assert_eq!(judge(&p, 0, later), Err(ErrorCode::DuplicateSequenceNumber));
}
