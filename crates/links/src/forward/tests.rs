//! Tests of forwarding's decisions.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ErrorCode;
use chronik_log::PartitionKey;
use chronik_meta::{Image, LinkCommand, LinkSettings, MirrorState, MirrorStopCause, MirrorTransition};
use chronik_protocol::messages::produce::{PartitionProduceResponse, ProduceResponse, TopicProduceResponse};
use chronik_records::{
    Attributes, Batch, BatchBuilder, BatchHeader, BatchOptions, Compression, TimestampType,
};

use super::confirm::ExpectedBatch;
use super::direct_writes::DirectWrites;
use super::policy::{ForwardDeadline, ForwardPolicy, promoting, wait_limit_ms};
use super::queue::{FETCH_MARGIN_MS, ForwardAction, ForwardQueue, RETRY_BACKOFF_MS, STALL_MS, SourceVerdict};
use super::request::{OutboundBatch, REQUEST_BYTES, by_broker, produce_request, verdicts};
use super::result::{ForwardAck, ForwardError};
use crate::report::MirrorReport;
use crate::source::{SourceError, SourceErrorKind};
use crate::testing::{LINK, ORDERS, caught_up, linked_image, stopped_image};

const KEY: PartitionKey = PartitionKey { topic_id: ORDERS, partition: 0 };
const PRODUCER: i64 = 1 << 50;
const DEADLINE_MS: u64 = 15_000;
const SENT_DEADLINE_MS: u64 = 54_000;
const NOT_WRITTEN: ErrorCode = ErrorCode::NotEnoughReplicas;
const MAYBE_WRITTEN: ErrorCode = ErrorCode::RequestTimedOut;
const READ_ONLY: ErrorCode = ErrorCode::InvalidTopicException;

/// A batch of ten records.
fn header(producer_id: i64, base_sequence: i32) -> BatchHeader {
    BatchHeader {
        base_offset: 0,
        batch_length: 49,
        partition_leader_epoch: -1,
        crc: 0,
        attributes: Attributes(0),
        last_offset_delta: 9,
        base_timestamp: 1,
        max_timestamp: 2,
        producer_id,
        producer_epoch: 0,
        base_sequence,
        record_count: 10,
    }
}

fn deadline(now_ms: u64) -> ForwardDeadline {
    ForwardDeadline::new(now_ms, 30_000)
}

fn ack(base_offset: i64) -> ForwardAck {
    ForwardAck { base_offset, log_append_time: -1, log_start_offset: 0 }
}

/// Queues batches by producer and sequence, with ids from 0. Each has a later deadline than the previous one.
fn queue_of(batches: &[(i64, i32)]) -> ForwardQueue {
    let mut queue = ForwardQueue::default();
    for (id, &(producer, sequence)) in (0..).zip(batches) {
        assert_eq!(queue.push(id, header(producer, sequence), deadline(id), None), []);
    }
    queue
}

fn send(queue: &mut ForwardQueue, now_ms: u64) -> Option<u64> {
    let id = queue.sendable(now_ms)?.id;
    queue.on_sent(id);
    Some(id)
}

fn errors(actions: Vec<ForwardAction>) -> Vec<(u64, ErrorCode)> {
    let error = |action: ForwardAction| match action {
        ForwardAction::Respond(id, Err(error)) => (id, error.code),
        other => panic!("{other:?}"),
    };
    actions.into_iter().map(error).collect()
}

fn verdict(code: ErrorCode) -> SourceVerdict {
    SourceVerdict::of(&SourceError::check(code.code(), None, "orders-0").unwrap_err(), 7)
}

#[test]
fn batches_are_sent_one_by_one_and_acknowledged_once_committed_here() {
    let mut queue = queue_of(&[(1, 0), (1, 10)]);
    for (id, offset) in [(0, 50), (1, 60)] {
        assert_eq!([send(&mut queue, 0), send(&mut queue, 0)], [Some(id), None]);
        let actions = queue.on_response(SourceVerdict::Appended(ack(offset)), 0);
        assert_eq!(actions, [ForwardAction::Confirm(id, ack(offset))]);
    }
    assert_eq!(queue.on_confirmed(0, true), [ForwardAction::Respond(0, Ok(ack(50)))]);
    assert_eq!(errors(queue.on_confirmed(1, false)), [(1, MAYBE_WRITTEN)]);
    assert!(queue.is_idle());
}

#[test]
fn no_batch_overtakes_a_first_one_that_fails() {
    for (at_source, code) in [
        (ErrorCode::NotEnoughReplicas, NOT_WRITTEN),
        (ErrorCode::UnknownTopicOrPartition, NOT_WRITTEN),
        (ErrorCode::NotLeaderOrFollower, MAYBE_WRITTEN),
        (ErrorCode::NotEnoughReplicasAfterAppend, MAYBE_WRITTEN),
        (ErrorCode::DuplicateSequenceNumber, MAYBE_WRITTEN),
    ] {
        let mut queue = queue_of(&[(1, 0), (1, 10), (2, 0), (1, 20)]);
        for now_ms in [0, RETRY_BACKOFF_MS] {
            assert_eq!(send(&mut queue, now_ms), Some(0));
            assert_eq!(queue.on_response(verdict(at_source), now_ms), []);
            assert_eq!(send(&mut queue, now_ms), None);
        }
        if code == MAYBE_WRITTEN {
            assert_eq!(queue.expire(DEADLINE_MS), []);
            assert_eq!(errors(queue.expire(SENT_DEADLINE_MS))[..2], [(0, code), (1, NOT_WRITTEN)]);
        } else {
            assert_eq!(errors(queue.expire(DEADLINE_MS)), [(0, code), (1, NOT_WRITTEN), (3, NOT_WRITTEN)]);
            assert_eq!(send(&mut queue, DEADLINE_MS), Some(2));
        }
    }
}

#[test]
fn a_final_error_reaches_only_a_batch_that_is_certainly_not_written() {
    let too_large = ErrorCode::MessageTooLarge;
    for (earlier, code) in [(SourceVerdict::Unavailable, too_large), (SourceVerdict::Unknown, MAYBE_WRITTEN)]
    {
        let mut queue = queue_of(&[(1, 0), (1, 10)]);
        send(&mut queue, 0);
        queue.on_response(earlier, 0);
        send(&mut queue, 500);
        assert_eq!(errors(queue.on_response(verdict(too_large), 500)), [(0, code), (1, NOT_WRITTEN)]);
    }
}

#[test]
fn a_batch_without_a_sequence_is_not_repeated_after_a_lost_response() {
    let mut queue = queue_of(&[(-1, -1), (-1, -1)]);
    send(&mut queue, 0);
    assert_eq!(queue.on_response(verdict(ErrorCode::NotLeaderOrFollower), 0), []);
    assert_eq!(send(&mut queue, 500), Some(0));
    let lost = SourceVerdict::of(&SourceError::new(SourceErrorKind::Interrupted, "reset"), -1);
    assert_eq!(errors(queue.on_response(lost, 500)), [(0, MAYBE_WRITTEN)]);
    assert_eq!(send(&mut queue, 500), Some(1));
}

#[test]
fn a_request_that_outlives_its_batch_blocks_the_drain_and_the_retry() {
    let mut queue = queue_of(&[(1, 0)]);
    send(&mut queue, 0);
    assert_eq!(errors(queue.expire(SENT_DEADLINE_MS)), [(0, MAYBE_WRITTEN)]);
    assert!(!queue.is_idle());
    queue.push(1, header(1, 0), deadline(SENT_DEADLINE_MS), None);
    assert_eq!(send(&mut queue, SENT_DEADLINE_MS), None);
    assert_eq!(queue.on_response(SourceVerdict::Appended(ack(0)), SENT_DEADLINE_MS), []);
    assert_eq!(send(&mut queue, SENT_DEADLINE_MS), Some(1));
}

#[test]
fn a_written_batch_outwaits_the_unsent_ones_and_holds_them_back() {
    let mut queue = queue_of(&[(-1, -1), (-1, -1)]);
    send(&mut queue, 0);
    queue.on_response(SourceVerdict::Appended(ack(0)), 0);
    assert!(queue.sendable(STALL_MS - 1).is_some() && queue.sendable(STALL_MS).is_none());
    assert_eq!(errors(queue.expire(SENT_DEADLINE_MS - 1)), [(1, NOT_WRITTEN)]);
    assert_eq!(queue.on_confirmed(0, true), [ForwardAction::Respond(0, Ok(ack(0)))]);
}

#[test]
fn only_the_mirror_decides_that_a_batch_is_out_of_order() {
    let out_of_order = ErrorCode::OutOfOrderSequenceNumber;
    for is_duplicate in [true, false] {
        let mut queue = queue_of(&[(1, 0), (1, 10)]);
        send(&mut queue, 0);
        assert_eq!(queue.on_response(verdict(out_of_order), 100), []);
        assert_eq!(queue.compare_with_log(Some(100), |_| None), []);
        assert_eq!(send(&mut queue, 500), None);
        let find = |batch: &BatchHeader| is_duplicate.then(|| Ok(ack(batch.base_sequence.into())));
        let actions = queue.compare_with_log(Some(100 + FETCH_MARGIN_MS), find);
        match is_duplicate {
            true => {
                assert_eq!(actions, [ForwardAction::Confirm(0, ack(0)), ForwardAction::Confirm(1, ack(10))])
            }
            false => assert_eq!(errors(actions), [(0, out_of_order), (1, NOT_WRITTEN)]),
        }
    }
}

#[test]
fn sent_batches_survive_a_leader_change_but_not_a_failover() {
    let mut queue = queue_of(&[(1, 0), (1, 10), (1, 20)]);
    send(&mut queue, 0);
    queue.on_response(SourceVerdict::Appended(ack(0)), 0);
    send(&mut queue, 0);
    assert_eq!(errors(queue.fail_unsent(&ForwardError::not_leader())), [(2, ErrorCode::NotLeaderOrFollower)]);
    assert_eq!(errors(queue.fail(&promoting(), |_| true)), [(0, MAYBE_WRITTEN), (1, MAYBE_WRITTEN)]);
    assert_eq!(queue.on_confirmed(0, true), []);
}

#[test]
fn a_duplicate_in_the_log_only_waits_for_its_commit() {
    let mut queue = ForwardQueue::default();
    assert_eq!(queue.push(0, header(1, 0), deadline(0), Some(ack(5))), [ForwardAction::Confirm(0, ack(5))]);
    assert_eq!(send(&mut queue, 0), None);
}

#[test]
fn a_predecessor_has_the_same_epoch_and_leaves_no_gap() {
    let queue = queue_of(&[(1, 0), (2, i32::MAX - 9)]);
    assert!(queue.has_predecessor(&header(1, 10)) && queue.has_predecessor(&header(2, 0)));
    for other in [header(1, 20), header(3, 10), BatchHeader { producer_epoch: 1, ..header(1, 10) }] {
        assert!(!queue.has_predecessor(&other), "{other:?}");
    }
}

#[test]
fn producers_can_recover_from_the_rejections_of_the_source() {
    for (at_source, code) in [
        (ErrorCode::UnknownProducerId, ErrorCode::UnknownProducerId),
        (ErrorCode::ClusterAuthorizationFailed, ErrorCode::TopicAuthorizationFailed),
    ] {
        let SourceVerdict::Rejected(error) = verdict(at_source) else { panic!("{at_source}") };
        assert_eq!((error.code, error.log_start_offset), (code, 7));
    }
}

fn outbound(id: u64, partition: i32, broker: i32, bytes: usize) -> OutboundBatch {
    let (key, records) = (PartitionKey { partition, ..KEY }, Bytes::from(vec![0_u8; bytes]));
    OutboundBatch { id, key, topic: "orders".into(), broker, records, count: 10, response_timeout_ms: 0 }
}

#[test]
fn the_oldest_batches_share_a_request_to_their_broker() {
    let requests = by_broker(
        vec![
            outbound(9, 0, 1, 1),
            outbound(5, 1, 1, REQUEST_BYTES),
            outbound(4, 2, 1, 1),
            outbound(7, 3, 2, 1),
            outbound(8, 4, 3, 1),
        ],
        |broker| if broker == 3 { 0 } else { usize::MAX },
    );
    assert!(!requests.contains_key(&3));
    for (broker, partitions) in [(1, vec![2, 1]), (2, vec![3])] {
        let request = produce_request(&requests[&broker]);
        assert_eq!((request.acks, request.topic_data.len()), (-1, 1));
        assert_eq!(
            Vec::from_iter(request.topic_data[0].partition_data.iter().map(|data| data.index)),
            partitions
        );
    }
}

#[test]
fn a_missing_or_absurd_offset_is_no_acknowledgement() {
    let results =
        [(9, 1), (2, i64::MAX), (1, -1), (0, 50)].map(|(index, base_offset)| PartitionProduceResponse {
            index,
            base_offset,
            log_append_time_ms: -1,
            log_start_offset: 0,
            ..Default::default()
        });
    let topic = TopicProduceResponse {
        name: "orders".into(),
        partition_responses: results.into(),
        ..Default::default()
    };
    let response = ProduceResponse { responses: vec![topic], ..Default::default() };
    let (verdicts, error) = verdicts(&[0, 1, 2, 3].map(|index| outbound(0, index, 1, 1)), &response);
    assert_eq!(
        verdicts,
        [
            SourceVerdict::Appended(ack(50)),
            SourceVerdict::Unknown,
            SourceVerdict::Unknown,
            SourceVerdict::Unknown
        ]
    );
    assert!(error.unwrap().to_string().contains("orders-3"));
}

#[test]
fn another_batch_at_the_acknowledged_offset_confirms_nothing() {
    let plain = BatchHeader { base_offset: 50, ..header(-1, -1) };
    let idempotent = BatchHeader { base_offset: 50, ..header(1, 0) };
    let later = BatchHeader { base_timestamp: 8, max_timestamp: 9, ..plain };
    for (case, sent, committed_before, stored, is_match) in [
        ("unchanged", plain, 50, Some(plain), true),
        ("compacted", plain, 50, Some(BatchHeader { base_offset: 60, ..later }), true),
        ("retried", idempotent, 90, Some(idempotent), true),
        ("other records", plain, 50, Some(later), false),
        ("overlap", plain, 40, Some(BatchHeader { base_offset: 45, ..plain }), false),
        ("other producer", idempotent, 50, Some(plain), false),
        ("other sequence", idempotent, 50, Some(BatchHeader { base_sequence: 10, ..idempotent }), false),
        ("truncated source", plain, 90, Some(plain), false),
        ("re-created source", idempotent, 90, None, false),
    ] {
        let records = Bytes::copy_from_slice(&sent.encode());
        let expected = ExpectedBatch { header: sent, records, log_append_time: -1, committed_before };
        let stored = stored.map(|stored| stored.encode());
        assert_eq!(
            expected.matches(stored.as_ref().map(|bytes| Batch::parse(bytes).unwrap())),
            is_match,
            "{case}"
        );
    }
}

/// A batch without a producer id for the offsets 0 to 2, with a record for each byte of `values`.
fn plain_batch(values: &str, time: i64, compression: Compression, timestamp_type: TimestampType) -> Vec<u8> {
    let options = BatchOptions { encoding: compression.into(), timestamp_type, ..Default::default() };
    let mut builder = BatchBuilder::new(options);
    for value in values.bytes() {
        builder.append(time, None, Some(&[value]), &[]).unwrap();
    }
    let mut bytes = builder.finish().unwrap().to_vec();
    let header = BatchHeader { last_offset_delta: 2, ..BatchHeader::parse(&bytes).unwrap() }.encode();
    bytes[..header.len()].copy_from_slice(&header);
    bytes
}

#[test]
fn a_batch_without_a_sequence_is_confirmed_by_its_records() {
    use Compression::{Gzip, None as Plain};
    use TimestampType::{CreateTime, LogAppendTime};
    let records = Bytes::from(plain_batch("abc", 5, Plain, CreateTime));
    let header = BatchHeader::parse(&records).unwrap();
    for (case, log_append_time, stored, is_match) in [
        ("unchanged", -1, plain_batch("abc", 5, Plain, CreateTime), true),
        ("recompressed", -1, plain_batch("abc", 5, Gzip, CreateTime), true),
        ("compacted", -1, plain_batch("ac", 5, Plain, CreateTime), true),
        ("restamped", 9, plain_batch("abc", 9, Plain, LogAppendTime), true),
        ("restamped silently", -1, plain_batch("abc", 9, Plain, LogAppendTime), true),
        ("all at once", 9, plain_batch("c", 9, Gzip, LogAppendTime), true),
        ("same millisecond", -1, plain_batch("abd", 5, Plain, CreateTime), false),
        ("same append time", 9, plain_batch("abd", 9, Plain, LogAppendTime), false),
        ("other append time", 9, plain_batch("abc", 8, Plain, LogAppendTime), false),
        ("other time", -1, plain_batch("abc", 6, Gzip, CreateTime), false),
        ("other order", -1, plain_batch("ca", 5, Gzip, CreateTime), false),
    ] {
        let expected =
            ExpectedBatch { header, records: records.clone(), log_append_time, committed_before: 0 };
        assert_eq!(expected.matches(Batch::parse(&stored).ok()), is_match, "{case}");
    }
}

#[test]
fn only_the_writes_of_others_are_direct() {
    let grown = |end, age_ms| MirrorReport { direct_write_age_ms: Some(age_ms), ..caught_up(end) };
    let mut direct = DirectWrites::default();
    direct.before_send(&caught_up(50), 0);
    assert_eq!(direct.age_ms(&grown(60, 0), true, 5), None);
    direct.on_forwarded(50..60, 10);
    assert_eq!(direct.age_ms(&grown(60, 95), false, 100), None);
    // Between two requests.
    assert_eq!(direct.age_ms(&grown(61, 300), false, 1_000), Some(300));
    direct.before_send(&grown(61, 300), 1_000);
    direct.on_forwarded(61..71, 1_010);
    assert_eq!(direct.age_ms(&grown(71, 990), false, 2_000), Some(1_300));
    // During a request.
    direct.before_send(&grown(71, 990), 2_000);
    direct.on_forwarded(72..82, 2_010);
    assert_eq!(direct.age_ms(&grown(82, 0), false, 2_020), Some(10));
}

fn forwarding(mut image: Image, paused: bool) -> ForwardPolicy {
    let settings = Arc::new(LinkSettings { forwards_writes: true, paused, ..Default::default() });
    image.apply(&LinkCommand::Alter { link: LINK, version: 1, settings }.into());
    image.apply(&LinkCommand::MoveProducerIds { next: PRODUCER, colliding_end: 1_000 }.into());
    ForwardPolicy::default().next(&Arc::new(image), 0)
}

fn in_state(policy: &ForwardPolicy, state: MirrorState, now_ms: u64) -> ForwardPolicy {
    let mut image = Image::clone(&policy.image);
    let version = image.linked_topic(&ORDERS).unwrap().version;
    let topics = vec![MirrorTransition { topic: ORDERS, version, ends: BTreeMap::new() }];
    image.apply(&LinkCommand::ChangeState { state, rollback: None, topics }.into());
    policy.next(&Arc::new(image), now_ms)
}

#[test]
fn writes_that_cannot_be_forwarded_get_a_final_error_with_the_remedy() {
    let (off, on) =
        (ForwardPolicy::default().next(&Arc::new(linked_image()), 0), forwarding(linked_image(), false));
    let transactional = BatchHeader { attributes: Attributes(0x10), ..header(PRODUCER, 0) };
    for (policy, batch, remedy) in [
        (&off, header(PRODUCER, 0), "chronik link alter old --forward-writes"),
        (&off, transactional, "until `chronik link promote old --topics TOPIC`"),
        (&on, transactional, "until `chronik link promote old --topics TOPIC`"),
        (&on, header(999, 0), "restart the producer"),
    ] {
        let error = policy.admit(KEY, &batch, 0).unwrap_err();
        assert!(error.code == READ_ONLY && error.message.contains(remedy), "{error:?}");
    }
    assert!(on.admit(KEY, &header(-1, -1), 0).is_ok() && on.admit(KEY, &header(PRODUCER, 0), 0).is_ok());
}

#[test]
fn nothing_is_sent_that_would_not_be_mirrored_soon() {
    let decide = |policy: &ForwardPolicy, report: MirrorReport| {
        policy.may_send(KEY, Some(&report)).map_err(|error| error.code)
    };
    let behind =
        |end, caught_up_age_ms| MirrorReport { source_end: Some(end), caught_up_age_ms, ..caught_up(0) };
    let policy = forwarding(linked_image(), false);
    assert_eq!(decide(&policy, behind(0, Some(14_000))), Ok(true));
    assert_eq!(decide(&policy, behind(50_000, Some(900))), Ok(true));
    assert_eq!(decide(&policy, behind(50, None)), Ok(false));
    assert_eq!(decide(&policy, behind(50_000, Some(9_000))), Err(NOT_WRITTEN));
    assert_eq!(decide(&policy, MirrorReport::default()), Ok(false));
    assert_eq!(decide(&policy, MirrorReport { is_throttled: true, ..caught_up(0) }), Ok(false));
    assert_eq!(decide(&policy, MirrorReport { is_busy: true, ..caught_up(0) }), Ok(false));
    assert_eq!(decide(&policy, MirrorReport { problem: Some("full".into()), ..caught_up(0) }), Ok(false));
    assert_eq!(decide(&forwarding(linked_image(), true), caught_up(0)), Err(NOT_WRITTEN));
    assert_eq!(
        decide(&forwarding(stopped_image(MirrorStopCause::Truncated), false), caught_up(0)),
        Err(NOT_WRITTEN)
    );
    assert_eq!(policy.may_send(KEY, None), Err(ForwardError::not_leader()));
}

#[test]
fn a_promotion_delays_requests_first_and_then_rejects_them() {
    let (batch, report) = (header(PRODUCER, 0), caught_up(0));
    let draining = in_state(
        &forwarding(linked_image(), false),
        MirrorState::Draining { deadline_ms: 0, allows_active_groups: false },
        1_000,
    );
    assert_eq!([2_000, 7_000].map(|now_ms| draining.promotion_wait_ms(&ORDERS, now_ms)), [Some(4_000), None]);
    assert!(draining.admit(KEY, &batch, 1_001).is_ok());
    assert_eq!(draining.admit(KEY, &batch, 1_100).unwrap_err(), promoting());
    assert_eq!(draining.may_send(KEY, Some(&report)), Ok(true));

    let rolled_back = in_state(&draining, MirrorState::Mirroring, 3_000);
    assert!(!rolled_back.has_promotions() && rolled_back.admit(KEY, &batch, 3_000).is_ok());

    let sealing = in_state(&draining, MirrorState::Sealing { is_failover: false }, 3_000);
    assert_eq!(sealing.promotion_wait_ms(&ORDERS, 3_000), Some(3_000));
    assert_eq!(sealing.may_send(KEY, Some(&report)), Err(promoting()));
    assert!(
        !in_state(&sealing, MirrorState::Promoted { at_ms: 0, is_failover: false }, 3_100).has_promotions()
    );
}

#[test]
fn waits_are_bounded_whatever_the_request_says() {
    assert_eq!([-1, 0, 10_000, i32::MAX].map(wait_limit_ms), [1_000, 1_000, 5_000, 15_000]);
}
