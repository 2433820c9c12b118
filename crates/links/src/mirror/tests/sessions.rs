//! Incremental fetches.

use chronik_base::{Chunk, ErrorCode, Uuid};
use chronik_log::PartitionKey;
use chronik_protocol::messages::fetch::{FetchResponse, FetchableTopicResponse, PartitionData};

use super::harness::{batch, key};
use crate::mirror::{MirrorSession, MirrorTarget};
use crate::testing::SOURCE_ORDERS;

fn target(offset: i64) -> MirrorTarget {
    MirrorTarget {
        topic: "orders".into(),
        source_id: SOURCE_ORDERS,
        offset,
        log_end: offset,
        ..Default::default()
    }
}

fn response(partitions: impl Iterator<Item = i32>) -> FetchResponse {
    let data = |partition_index| PartitionData {
        partition_index,
        log_start_offset: 0,
        high_watermark: 5,
        ..Default::default()
    };
    let topic = FetchableTopicResponse {
        topic_id: SOURCE_ORDERS,
        partitions: partitions.map(data).collect(),
        ..Default::default()
    };
    FetchResponse { session_id: 7, responses: vec![topic], ..Default::default() }
}

/// Returns the next request's epoch, partitions and forgotten partitions.
fn request(session: &mut MirrorSession) -> (i32, Vec<i32>, Vec<i32>) {
    let request = session.request(1);
    let partitions = request.topics.into_iter().flat_map(|topic| topic.partitions).map(|one| one.partition);
    let forgotten = request.forgotten_topics_data.into_iter().flat_map(|topic| topic.partitions);
    (request.session_epoch, partitions.collect(), forgotten.collect())
}

fn established(count: i32) -> MirrorSession {
    let mut session = MirrorSession::default();
    for partition in 0..count {
        session.set(key(partition), target(0));
    }
    assert_eq!(request(&mut session), (0, Vec::from_iter(0..count), vec![]));
    session.read(17, &response(0..count), false).unwrap();
    session
}

#[test]
fn idle_partitions_are_not_sent_and_keep_their_offsets() {
    let mut session = established(10_000);
    session.set(key(1), target(0));
    session.set(key(2), target(5));
    session.remove(key(3));
    assert_eq!(request(&mut session), (1, vec![2], vec![3]));
    let partitions = session.read(17, &response(3..5), false).unwrap().partitions;
    assert_eq!(Vec::from_iter(partitions.into_keys()), [key(2), key(4)]);
    assert_eq!(request(&mut session), (2, vec![], vec![]));
    let partitions = session.read(17, &response(4..5), true).unwrap().partitions;
    assert_eq!((partitions.len(), partitions[&key(9)].1.as_ref().unwrap().end), (9_999, 5));
}

#[test]
fn an_evicted_session_is_replaced_and_a_full_response_must_be_complete() {
    let mut session = established(2);
    let evicted =
        FetchResponse { error_code: ErrorCode::FetchSessionIdNotFound.code(), ..Default::default() };
    assert!(session.read(17, &evicted, true).unwrap().partitions.is_empty());
    assert_eq!(request(&mut session), (0, vec![0, 1], vec![]));
    assert!(session.read(17, &response(0..1), false).unwrap().partitions[&key(1)].1.is_err());
}

#[test]
fn a_throttled_response_confirms_nothing() {
    let throttled = FetchResponse { session_id: 7, throttle_time_ms: i32::MAX, ..Default::default() };
    let checked = established(2).read(17, &throttled, true).unwrap();
    assert_eq!((checked.partitions.len(), checked.throttle_ms, checked.is_exhausted()), (0, 60_000, false));
}

#[test]
fn without_a_session_partitions_take_turns() {
    let (mut session, mut response) = (established(3), FetchResponse { session_id: 0, ..response(0..3) });
    response.responses[0].partitions[0].records = Some(vec![Chunk::Bytes(batch(0, 0, 0).into())]);
    session.read(17, &response, false).unwrap();
    assert_eq!(request(&mut session), (0, vec![1, 2, 0], vec![]));
}

#[test]
fn a_new_copy_of_a_topic_is_not_forgotten_with_the_old_one() {
    let (mut session, copy) = (established(1), PartitionKey { topic_id: Uuid([9; 16]), partition: 0 });
    session.set(copy, target(0));
    session.remove(key(0));
    assert_eq!(request(&mut session), (0, vec![0], vec![]));
    assert!(session.read(17, &response(0..1), false).unwrap().partitions[&copy].1.is_ok());
}

#[test]
fn the_offsets_of_a_partition_have_a_bounded_span() {
    const SPAN: i64 = 1 << 44;
    for (start, base, end, is_valid) in [
        (SPAN, SPAN, 2 * SPAN, true),
        (SPAN, SPAN, 2 * SPAN + 1, false),
        // An empty mirror takes batches below the log start offset too.
        (2 * SPAN, 0, 2 * SPAN + 5, false),
    ] {
        let (mut session, mut response) = (established(1), response(0..1));
        session.set(key(0), MirrorTarget { log_end: 0, ..target(start) });
        let data = &mut response.responses[0].partitions[0];
        (data.log_start_offset, data.high_watermark) = (start, end);
        data.records = Some(vec![Chunk::Bytes(batch(base, 0, 0).into())]);
        let (_, fetched) = session.read(17, &response, false).unwrap().partitions.remove(&key(0)).unwrap();
        assert_eq!(fetched.is_ok(), is_valid, "{fetched:?}");
    }
}
