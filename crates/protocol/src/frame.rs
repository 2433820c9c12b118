//! Framing: length prefix, header and body.

use bytes::BytesMut;
use chronik_base::Chunk;

use crate::messages::produce::ProduceResponse;
use crate::{ApiKey, Decode, Encode, Reader, Request, RequestHeader, ResponseHeader, Str, Writer, messages};

/// Encodes the response frame (length, header and `body`) for a request of `key` at `version`.
pub fn response_frame(key: ApiKey, version: i16, correlation_id: i32, body: &impl Encode) -> Vec<Chunk> {
    let mut w = Writer::new();
    w.i32(0);
    ResponseHeader { correlation_id }.encode(&mut w, ResponseHeader::version(key, version));
    body.encode(&mut w, version);
    w.patch_frame_length();
    w.into_chunks()
}

/// Sets the quota throttle time in an already encoded response (KIP-219). Responses without a throttle time field are
/// unchanged.
pub fn set_throttle_time(frame: &mut Vec<Chunk>, key: ApiKey, version: i16, throttle_time_ms: i32) {
    if key == ApiKey::Produce {
        if let Some(changed) = throttled_produce(frame, version, throttle_time_ms) {
            *frame = changed;
        }
        return;
    }
    let Some((from, before)) = messages::throttle_time_position(key) else { return };
    let Some(Chunk::Bytes(first)) = frame.first_mut().filter(|_| version >= from) else { return };
    let header = if ResponseHeader::version(key, version) == 0 { 8 } else { 9 };
    let mut bytes = BytesMut::from(std::mem::take(first));
    if let Some(field) = bytes.get_mut(header + before..).and_then(|rest| rest.first_chunk_mut::<4>()) {
        *field = throttle_time_ms.to_be_bytes();
    }
    *first = bytes.freeze();
}

/// Re-encodes a Produce response, in which the fields before the throttle time have a variable length.
fn throttled_produce(frame: &[Chunk], version: i16, throttle_time_ms: i32) -> Option<Vec<Chunk>> {
    let [Chunk::Bytes(bytes)] = frame else { return None };
    let mut reader = Reader::new(bytes.slice(4.min(bytes.len())..));
    let header =
        ResponseHeader::decode(&mut reader, ResponseHeader::version(ApiKey::Produce, version)).ok()?;
    let response = ProduceResponse::decode(&mut reader, version).ok()?;
    let response = ProduceResponse { throttle_time_ms, ..response };
    Some(response_frame(ApiKey::Produce, version, header.correlation_id, &response))
}

/// Encodes the request frame (length, header and `request`) at `version`.
pub fn request_frame<R: Request>(
    version: i16,
    correlation_id: i32,
    client_id: Option<Str>,
    request: &R,
) -> Vec<Chunk> {
    let mut w = Writer::new();
    w.i32(0);
    RequestHeader { api_key: R::KEY.code(), api_version: version, correlation_id, client_id }.encode(&mut w);
    request.encode(&mut w, version);
    w.patch_frame_length();
    w.into_chunks()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::fetch::FetchResponse;
    use crate::messages::heartbeat::HeartbeatResponse;
    use crate::messages::offset_delete::OffsetDeleteResponse;
    use crate::messages::produce::{NodeEndpoint, TopicProduceResponse};

    /// Returns the response after `set_throttle_time` with 1234 ms.
    fn throttled<B: Encode + Decode>(key: ApiKey, version: i16, body: &B) -> B {
        let mut frame = response_frame(key, version, 7, body);
        let length: usize = frame.iter().map(Chunk::len).sum();
        set_throttle_time(&mut frame, key, version, 1234);
        assert_eq!(frame.iter().map(Chunk::len).sum::<usize>(), length);
        let [Chunk::Bytes(bytes)] = &frame[..] else { panic!("more than one piece") };
        let mut reader = Reader::new(bytes.slice(4..));
        let header = ResponseHeader::decode(&mut reader, ResponseHeader::version(key, version)).unwrap();
        assert_eq!(header.correlation_id, 7);
        B::decode(&mut reader, version).unwrap()
    }

    #[test]
    fn throttle_time_is_patched_into_the_response() {
        for version in [3, 9, 13] {
            let mut response = ProduceResponse {
                responses: vec![TopicProduceResponse::default(); 2],
                ..ProduceResponse::default()
            };
            if version == 13 {
                response.node_endpoints = vec![NodeEndpoint { node_id: 3, ..NodeEndpoint::default() }];
            }
            let expected = ProduceResponse { throttle_time_ms: 1234, ..response.clone() };
            assert_eq!(throttled(ApiKey::Produce, version, &response), expected);
        }
        for version in [4, 12] {
            let response = FetchResponse::default();
            let changed = throttled(ApiKey::Fetch, version, &response);
            assert_eq!((changed.throttle_time_ms, changed.error_code), (1234, 0));
        }
        let response = OffsetDeleteResponse { error_code: 5, ..OffsetDeleteResponse::default() };
        let expected = OffsetDeleteResponse { throttle_time_ms: 1234, ..response.clone() };
        assert_eq!(throttled(ApiKey::OffsetDelete, 0, &response), expected);
        let response = HeartbeatResponse { error_code: 5, ..HeartbeatResponse::default() };
        assert_eq!(
            throttled(ApiKey::Heartbeat, 0, &response),
            response,
            "version 0 has no throttle time field"
        );
        assert_eq!(throttled(ApiKey::Heartbeat, 4, &response).throttle_time_ms, 1234);
    }
}
