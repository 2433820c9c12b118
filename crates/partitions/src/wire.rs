//! The wire format of replication: one-way messages on the follower's connection to the leader
//! (`docs/internals/replication-protocol.md`).
//!
//! All integers are big-endian. A subscription names its stream (`chronik_replica::StreamId`), and every message of the
//! stream carries that id, so that stale messages from an earlier connection or epoch are recognized.

use std::ops::Range;

use bytes::{BufMut, Bytes, BytesMut};
use chronik_base::{BigEndian, ByteReader, Capacity, CodecError};
use chronik_context::node_calls::{CHECK_TRUNCATIONS, GET_LOG_POSITIONS, READ_FOR_REPAIR};
use chronik_log::PartitionKey;
use chronik_replica::{
    CommitEvidence, LogPosition, StreamId, SubscriptionRefusal, SubscriptionRequest, SubscriptionResponse,
    TruncationRequest, TruncationVerdict,
};

/// The first call and message kind that belongs to replication.
pub const FIRST_REPLICATION_KIND: u8 = SUBSCRIBE;
/// The reason for closing a connection that cannot queue a message that is never resent. Both sides then start over, so
/// that neither waits forever.
pub(crate) const SEND_QUEUE_FULL: &str =
    "the send queue is full and cannot take a replication control message";

/// Follower to leader: the partitions to replicate, and their start offsets.
pub(crate) const SUBSCRIBE: u8 = 32;
/// Leader to follower: record batches.
pub(crate) const APPEND: u8 = 33;
/// Follower to leader: the durable offsets of partitions.
pub(crate) const ACK: u8 = 34;
/// Leader to follower: a high watermark or log start offset that moved without records.
pub(crate) const PROGRESS: u8 = 35;
/// Leader to follower: fsync the sent records now, because a request waits for them.
pub(crate) const FLUSH: u8 = 36;
/// Leader to follower: this stream has ended, so resubscribe.
pub(crate) const ENDED: u8 = 37;
/// Leader to follower: the responses to a subscription.
pub(crate) const SUBSCRIBED: u8 = 38;
/// Follower to leader: the follower cannot write, and the streams have ended.
pub(crate) const UNABLE: u8 = 39;

/// The maximum number of partitions per subscription message.
pub(crate) const SUBSCRIPTIONS_MAX: Capacity = Capacity::new(2_000, 2);

const KEY_BYTES: usize = 16 + 4;
const STREAM_BYTES: usize = 8 + 8;
const SUBSCRIBE_BYTES: usize = KEY_BYTES + STREAM_BYTES + 4 + 8 + 8 + 4;
const SUBSCRIBED_BYTES: usize = KEY_BYTES + STREAM_BYTES + 1 + 8 + 8 + 8;
const APPEND_HEAD_BYTES: usize = KEY_BYTES + STREAM_BYTES + 4 + 8 + 8 + 8 + 8 + 1;
const ACK_BYTES: usize = KEY_BYTES + STREAM_BYTES + 4 + 8;
const LEADER_OFFSETS_BYTES: usize = KEY_BYTES + STREAM_BYTES + 4 + 8 + 8;
const STREAM_KEY_BYTES: usize = KEY_BYTES + STREAM_BYTES;

/// A malformed frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("malformed replication frame of kind {kind}: {cause}")]
pub(crate) struct BadFrame {
    kind: u8,
    cause: CodecError,
}

/// The header that precedes the batches of an [`APPEND`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct AppendHead {
    pub(crate) key: PartitionKey,
    pub(crate) stream: StreamId,
    pub(crate) leader_epoch: i32,
    /// The follower's required log end offset before these batches. The next field is the one after them.
    pub(crate) from: i64,
    pub(crate) to: i64,
    pub(crate) high_watermark: i64,
    pub(crate) log_start: i64,
    /// Whether a request waits for the fsync.
    pub(crate) flush: bool,
}

/// A follower's durable offset for one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PartitionAck {
    pub(crate) key: PartitionKey,
    pub(crate) ack: chronik_replica::Ack,
}

/// A partition's high watermark and log start offset on its leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LeaderOffsets {
    pub(crate) key: PartitionKey,
    pub(crate) stream: StreamId,
    pub(crate) leader_epoch: i32,
    pub(crate) high_watermark: i64,
    pub(crate) log_start: i64,
}

fn put_key(to: &mut BytesMut, key: PartitionKey) {
    to.put_slice(&key.topic_id.0);
    to.put_i32(key.partition);
}

fn put_stream_key(to: &mut BytesMut, key: PartitionKey, stream: StreamId) {
    put_key(to, key);
    to.put_i64(stream.broker_epoch);
    to.put_u64(stream.number);
}

type FieldReader = ByteReader<Bytes, BigEndian>;

#[inline]
fn get_key(from: &mut FieldReader) -> Result<PartitionKey, CodecError> {
    Ok(PartitionKey { topic_id: from.uuid("topic_id")?, partition: from.i32("partition")? })
}

#[inline]
fn get_stream_key(from: &mut FieldReader) -> Result<(PartitionKey, StreamId), CodecError> {
    Ok((get_key(from)?, StreamId { broker_epoch: from.i64("broker_epoch")?, number: from.u64("stream")? }))
}

/// Decodes a frame of `kind` with `read`.
#[inline]
fn decode<T>(
    kind: u8,
    bytes: Bytes,
    read: impl FnOnce(FieldReader) -> Result<T, CodecError>,
) -> Result<T, BadFrame> {
    read(FieldReader::new(bytes)).map_err(|cause| BadFrame { kind, cause })
}

/// Decodes a frame that consists of entries of `size` bytes each.
fn decode_entries<T>(
    kind: u8,
    bytes: Bytes,
    size: usize,
    entry: impl Fn(&mut FieldReader) -> Result<T, CodecError>,
) -> Result<Vec<T>, BadFrame> {
    let count = bytes.len() / size;
    decode(kind, bytes, |mut from| {
        let mut all = Vec::with_capacity(count);
        for _ in 0..count {
            all.push(entry(&mut from)?);
        }
        from.finish().map(|()| all)
    })
}

pub(crate) fn encode_subscribe(all: &[(PartitionKey, SubscriptionRequest)]) -> Bytes {
    let mut to = BytesMut::with_capacity(all.len() * SUBSCRIBE_BYTES);
    for (key, one) in all {
        put_stream_key(&mut to, *key, one.stream);
        to.put_i32(one.epoch);
        to.put_i64(one.log_end);
        to.put_i64(one.flushed_end);
        to.put_i32(one.last_epoch);
    }
    to.freeze()
}

pub(crate) fn decode_subscribe(bytes: Bytes) -> Result<Vec<(PartitionKey, SubscriptionRequest)>, BadFrame> {
    decode_entries(SUBSCRIBE, bytes, SUBSCRIBE_BYTES, |from| {
        let (key, stream) = get_stream_key(from)?;
        let subscription = SubscriptionRequest {
            stream,
            epoch: from.i32("epoch")?,
            log_end: from.i64("log_end")?,
            flushed_end: from.i64("flushed_end")?,
            last_epoch: from.i32("last_epoch")?,
        };
        Ok((key, subscription))
    })
}

pub(crate) fn encode_subscribed(all: &[(PartitionKey, StreamId, SubscriptionResponse)]) -> Bytes {
    let mut to = BytesMut::with_capacity(all.len() * SUBSCRIBED_BYTES);
    for (key, stream, response) in all {
        put_stream_key(&mut to, *key, *stream);
        let (tag, a, b, c) = match *response {
            SubscriptionResponse::Stream { high_watermark, log_start } => (0, high_watermark, log_start, 0),
            SubscriptionResponse::Diverged { epoch, end_offset, log_start } => {
                (1, i64::from(epoch), end_offset, log_start)
            }
            SubscriptionResponse::Reset { log_start } => (2, log_start, 0, 0),
            SubscriptionResponse::Refused(SubscriptionRefusal::StaleEpoch { found, current }) => {
                (3, i64::from(found), i64::from(current), 0)
            }
            SubscriptionResponse::Refused(SubscriptionRefusal::NewerEpoch { found, current }) => {
                (4, i64::from(found), i64::from(current), 0)
            }
            SubscriptionResponse::Refused(SubscriptionRefusal::NotLeader) => (5, 0, 0, 0),
            SubscriptionResponse::Refused(SubscriptionRefusal::NotReplica(node)) => {
                (6, i64::from(node), 0, 0)
            }
        };
        to.put_u8(tag);
        [a, b, c].into_iter().for_each(|field| to.put_i64(field));
    }
    to.freeze()
}

pub(crate) fn decode_subscribed(
    bytes: Bytes,
) -> Result<Vec<(PartitionKey, StreamId, SubscriptionResponse)>, BadFrame> {
    decode_entries(SUBSCRIBED, bytes, SUBSCRIBED_BYTES, |from| {
        let (key, stream) = get_stream_key(from)?;
        let (tag, a, b, c) =
            (from.u8("tag")?, from.i64("a field")?, from.i64("a field")?, from.i64("a field")?);
        let bad = CodecError::Malformed("a subscription response");
        let small = |field: i64| i32::try_from(field).map_err(|_| bad);
        let response = match tag {
            0 => SubscriptionResponse::Stream { high_watermark: a, log_start: b },
            1 => SubscriptionResponse::Diverged { epoch: small(a)?, end_offset: b, log_start: c },
            2 => SubscriptionResponse::Reset { log_start: a },
            3 => SubscriptionResponse::Refused(SubscriptionRefusal::StaleEpoch {
                found: small(a)?,
                current: small(b)?,
            }),
            4 => SubscriptionResponse::Refused(SubscriptionRefusal::NewerEpoch {
                found: small(a)?,
                current: small(b)?,
            }),
            5 => SubscriptionResponse::Refused(SubscriptionRefusal::NotLeader),
            6 => SubscriptionResponse::Refused(SubscriptionRefusal::NotReplica(small(a)?)),
            _ => return Err(bad),
        };
        Ok((key, stream, response))
    })
}

pub(crate) fn encode_append(head: &AppendHead) -> Bytes {
    let mut to = BytesMut::with_capacity(APPEND_HEAD_BYTES);
    put_stream_key(&mut to, head.key, head.stream);
    to.put_i32(head.leader_epoch);
    to.put_i64(head.from);
    to.put_i64(head.to);
    to.put_i64(head.high_watermark);
    to.put_i64(head.log_start);
    to.put_u8(u8::from(head.flush));
    to.freeze()
}

/// Decodes the header, and returns the batches as a slice of the frame.
pub(crate) fn decode_append(bytes: Bytes) -> Result<(AppendHead, Bytes), BadFrame> {
    decode(APPEND, bytes, |mut from| {
        let (key, stream) = get_stream_key(&mut from)?;
        let head = AppendHead {
            key,
            stream,
            leader_epoch: from.i32("leader_epoch")?,
            from: from.i64("from")?,
            to: from.i64("to")?,
            high_watermark: from.i64("high_watermark")?,
            log_start: from.i64("log_start")?,
            flush: from.u8("flush")? != 0,
        };
        Ok((head, from.rest()))
    })
}

pub(crate) fn encode_acks(all: &[PartitionAck]) -> Bytes {
    let mut to = BytesMut::with_capacity(all.len() * ACK_BYTES);
    for PartitionAck { key, ack } in all {
        put_stream_key(&mut to, *key, ack.stream);
        to.put_i32(ack.epoch);
        to.put_i64(ack.flushed_end);
    }
    to.freeze()
}

pub(crate) fn decode_acks(bytes: Bytes) -> Result<Vec<PartitionAck>, BadFrame> {
    decode_entries(ACK, bytes, ACK_BYTES, |from| {
        let (key, stream) = get_stream_key(from)?;
        let ack =
            chronik_replica::Ack { stream, epoch: from.i32("epoch")?, flushed_end: from.i64("flushed_end")? };
        Ok(PartitionAck { key, ack })
    })
}

pub(crate) fn encode_leader_offsets(one: &LeaderOffsets) -> Bytes {
    let mut to = BytesMut::with_capacity(LEADER_OFFSETS_BYTES);
    put_stream_key(&mut to, one.key, one.stream);
    to.put_i32(one.leader_epoch);
    to.put_i64(one.high_watermark);
    to.put_i64(one.log_start);
    to.freeze()
}

pub(crate) fn decode_leader_offsets(bytes: Bytes) -> Result<Vec<LeaderOffsets>, BadFrame> {
    decode_entries(PROGRESS, bytes, LEADER_OFFSETS_BYTES, |from| {
        let (key, stream) = get_stream_key(from)?;
        Ok(LeaderOffsets {
            key,
            stream,
            leader_epoch: from.i32("leader_epoch")?,
            high_watermark: from.i64("high_watermark")?,
            log_start: from.i64("log_start")?,
        })
    })
}

/// Encodes a partition and stream id, the payload of [`FLUSH`] and [`ENDED`].
pub(crate) fn encode_stream_key(key: PartitionKey, stream: StreamId) -> Bytes {
    let mut to = BytesMut::with_capacity(STREAM_KEY_BYTES);
    put_stream_key(&mut to, key, stream);
    to.freeze()
}

/// Encodes several partitions and stream ids, for [`UNABLE`].
pub(crate) fn encode_stream_keys(all: &[(PartitionKey, StreamId)]) -> Bytes {
    let mut to = BytesMut::with_capacity(all.len() * STREAM_KEY_BYTES);
    all.iter().for_each(|(key, stream)| put_stream_key(&mut to, *key, *stream));
    to.freeze()
}

pub(crate) fn decode_stream_keys(kind: u8, bytes: Bytes) -> Result<Vec<(PartitionKey, StreamId)>, BadFrame> {
    decode_entries(kind, bytes, STREAM_KEY_BYTES, get_stream_key)
}

/// Encodes a [`GET_LOG_POSITIONS`] request.
pub(crate) fn encode_keys(keys: &[PartitionKey]) -> Bytes {
    let mut to = BytesMut::with_capacity(keys.len() * KEY_BYTES);
    keys.iter().for_each(|key| put_key(&mut to, *key));
    to.freeze()
}

pub(crate) fn decode_keys(bytes: Bytes) -> Result<Vec<PartitionKey>, BadFrame> {
    decode_entries(GET_LOG_POSITIONS, bytes, KEY_BYTES, get_key)
}

/// Encodes a [`GET_LOG_POSITIONS`] response.
pub(crate) fn encode_positions(all: impl Iterator<Item = (PartitionKey, LogPosition)>) -> Bytes {
    let mut to = BytesMut::new();
    for (key, position) in all {
        put_key(&mut to, key);
        to.put_i32(position.last_epoch);
        to.put_i64(position.log_end);
        to.put_i64(position.committed);
        to.put_u8(position.is_offline.into());
    }
    to.freeze()
}

pub(crate) fn decode_positions(bytes: Bytes) -> Result<Vec<(PartitionKey, LogPosition)>, BadFrame> {
    decode_entries(GET_LOG_POSITIONS, bytes, KEY_BYTES + 4 + 8 + 8 + 1, |from| {
        Ok((
            get_key(from)?,
            LogPosition {
                last_epoch: from.i32("last_epoch")?,
                log_end: from.i64("log_end")?,
                committed: from.i64("committed")?,
                is_offline: from.u8("is_offline")? != 0,
            },
        ))
    })
}

/// Encodes a [`CHECK_TRUNCATIONS`] request.
pub(crate) fn encode_truncations(all: impl Iterator<Item = (PartitionKey, TruncationRequest)>) -> Bytes {
    let mut to = BytesMut::new();
    for (key, request) in all {
        put_key(&mut to, key);
        to.put_i32(request.leader_epoch);
        to.put_i64(request.offset);
        to.put_u8(match request.evidence {
            CommitEvidence::None => 0,
            CommitEvidence::Committed => 1,
            CommitEvidence::MaybeGivenUp => 2,
        });
    }
    to.freeze()
}

pub(crate) fn decode_truncations(bytes: Bytes) -> Result<Vec<(PartitionKey, TruncationRequest)>, BadFrame> {
    decode_entries(CHECK_TRUNCATIONS, bytes, KEY_BYTES + 4 + 8 + 1, |from| {
        let (key, leader_epoch, offset) = (get_key(from)?, from.i32("leader_epoch")?, from.i64("offset")?);
        let evidence = match from.u8("evidence")? {
            0 => CommitEvidence::None,
            1 => CommitEvidence::Committed,
            2 => CommitEvidence::MaybeGivenUp,
            _ => return Err(CodecError::Malformed("evidence")),
        };
        Ok((key, TruncationRequest { leader_epoch, offset, evidence }))
    })
}

/// Encodes a [`CHECK_TRUNCATIONS`] response, in the order of the request.
pub(crate) fn encode_verdicts(all: &[TruncationVerdict]) -> Bytes {
    let code = |verdict: &TruncationVerdict| match verdict {
        TruncationVerdict::Retry => 0,
        TruncationVerdict::Truncate => 1,
        TruncationVerdict::Unconfirmed => 2,
        TruncationVerdict::Conflict => 3,
        TruncationVerdict::HandOver => 4,
    };
    all.iter().map(code).collect()
}

/// An unknown verdict keeps the log.
pub(crate) fn decode_verdicts(bytes: &[u8]) -> Vec<TruncationVerdict> {
    let verdict = |code: &u8| match code {
        1 => TruncationVerdict::Truncate,
        2 => TruncationVerdict::Unconfirmed,
        3 => TruncationVerdict::Conflict,
        4 => TruncationVerdict::HandOver,
        _ => TruncationVerdict::Retry,
    };
    bytes.iter().map(verdict).collect()
}

/// Encodes a [`READ_FOR_REPAIR`] request.
pub(crate) fn encode_repair_read(key: PartitionKey, offsets: Range<i64>) -> Bytes {
    let mut to = BytesMut::with_capacity(KEY_BYTES + 8 + 8);
    to.put_slice(&key.topic_id.0);
    to.put_i32(key.partition);
    to.put_i64(offsets.start);
    to.put_i64(offsets.end);
    to.freeze()
}

pub(crate) fn decode_repair_read(bytes: Bytes) -> Result<(PartitionKey, Range<i64>), BadFrame> {
    decode(READ_FOR_REPAIR, bytes, |mut from| Ok((get_key(&mut from)?, from.i64("start")?..from.i64("end")?)))
}

/// Returns whether a message carries records, and is therefore subject to storage backpressure.
#[inline]
pub fn carries_records(kind: u8) -> bool {
    kind == APPEND
}

#[cfg(test)]
mod tests {
    use super::*;
    use chronik_base::Uuid;
    use proptest::prelude::*;

    const STREAM: StreamId = StreamId { broker_epoch: 12, number: 3 };

    #[inline]
    fn key(partition: i32) -> PartitionKey {
        PartitionKey { topic_id: Uuid([7; 16]), partition }
    }

    #[test]
    fn all_messages_round_trip() {
        let subscription =
            SubscriptionRequest { epoch: 2, stream: STREAM, log_end: 3, flushed_end: 2, last_epoch: -1 };
        let subscribe = [(key(1), subscription)];
        assert_eq!(decode_subscribe(encode_subscribe(&subscribe)).unwrap(), subscribe);
        let responses = [
            SubscriptionResponse::Stream { high_watermark: 5, log_start: 1 },
            SubscriptionResponse::Diverged { epoch: -1, end_offset: 9, log_start: 2 },
            SubscriptionResponse::Reset { log_start: 8 },
            SubscriptionResponse::Refused(SubscriptionRefusal::StaleEpoch { found: 1, current: 2 }),
            SubscriptionResponse::Refused(SubscriptionRefusal::NewerEpoch { found: 3, current: 2 }),
            SubscriptionResponse::Refused(SubscriptionRefusal::NotLeader),
            SubscriptionResponse::Refused(SubscriptionRefusal::NotReplica(9)),
        ]
        .map(|response| (key(4), STREAM, response));
        assert_eq!(decode_subscribed(encode_subscribed(&responses)).unwrap(), responses);
        let head = AppendHead {
            key: key(3),
            stream: STREAM,
            leader_epoch: 4,
            from: 10,
            to: 12,
            high_watermark: 9,
            log_start: 2,
            flush: true,
        };
        let mut frame = encode_append(&head).to_vec();
        frame.extend_from_slice(b"batches");
        assert_eq!(decode_append(frame.into()).unwrap(), (head, Bytes::from_static(b"batches")));
        let ack = chronik_replica::Ack { epoch: 1, stream: STREAM, flushed_end: 7 };
        let acks = [PartitionAck { key: key(0), ack }; 3];
        assert_eq!(decode_acks(encode_acks(&acks)).unwrap(), acks);
        let offsets =
            LeaderOffsets { key: key(2), stream: STREAM, leader_epoch: 1, high_watermark: 3, log_start: 0 };
        assert_eq!(decode_leader_offsets(encode_leader_offsets(&offsets)).unwrap(), [offsets]);
        assert_eq!(decode_stream_keys(FLUSH, encode_stream_key(key(5), STREAM)).unwrap(), [(key(5), STREAM)]);
        let two = [(key(5), STREAM), (key(6), StreamId { number: 9, ..STREAM })];
        assert_eq!(decode_stream_keys(UNABLE, encode_stream_keys(&two)).unwrap(), two);
    }

    proptest! {
        #[test]
        fn malformed_frames_are_rejected_without_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let bytes = Bytes::from(bytes);
            let _ = decode_subscribe(bytes.clone());
            let _ = decode_subscribed(bytes.clone());
            let _ = decode_append(bytes.clone());
            let _ = decode_acks(bytes.clone());
            let _ = decode_leader_offsets(bytes.clone());
            let _ = decode_positions(bytes.clone());
            let _ = decode_stream_keys(FLUSH, bytes);
        }
    }
}
