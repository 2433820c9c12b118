//! Versioned payloads of records and group members. Each starts with a 16-bit version.

use bytes::Bytes;

use crate::{Decode, DecodeError, Encode, Reader, Versioned, Writer};

/// Encodes `payload` prefixed with its version, for example the key of a record in `__consumer_offsets`.
pub fn encode_payload(payload: &impl Encode, version: i16) -> Bytes {
    let mut w = Writer::new();
    w.i16(version);
    payload.encode(&mut w, version);
    // A payload never contains a file range, so `into_bytes` always succeeds.
    w.into_bytes().unwrap_or_default()
}

/// Returns the version of a payload. For a key in `__consumer_offsets`, the version identifies the key type.
///
/// # Errors
/// [`DecodeError::Truncated`].
pub fn payload_version(bytes: &Bytes) -> Result<i16, DecodeError> {
    Reader::new(bytes.clone()).i16("payload.version")
}

/// Decodes a payload and returns it with its version.
///
/// # Errors
/// The payload is malformed, or [`DecodeError::UnknownVersion`] if the codec does not support its version.
pub fn decode_payload<T: Decode + Versioned>(bytes: Bytes) -> Result<(i16, T), DecodeError> {
    let mut r = Reader::new(bytes);
    let version = r.i16("payload.version")?;
    Ok((version, T::decode(&mut r, version)?))
}

/// Decodes a member's subscription or assignment.
///
/// A version newer than the codec supports is decoded as the latest known version. The consumer protocol only appends
/// fields, so that old members can understand new ones.
///
/// # Errors
/// The payload is malformed, or [`DecodeError::UnknownVersion`] if its version is negative.
pub fn decode_member_payload<T: Decode + Versioned>(bytes: Bytes) -> Result<(i16, T), DecodeError> {
    let mut r = Reader::new(bytes);
    let version = r.i16("payload.version")?;
    Ok((version, T::decode(&mut r, version.min(*T::VERSIONS.end()))?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Str;
    use crate::messages::consumer_protocol::ConsumerProtocolSubscription;
    use crate::messages::group_records::{GroupMetadataKey, OffsetCommitKey, OffsetCommitValue};

    #[test]
    fn a_committed_offset_as_kafka_writes_it() {
        let key = OffsetCommitKey { group: Str::from("g"), topic: Str::from("t"), partition: 3 };
        let bytes = encode_payload(&key, 1);
        assert_eq!(bytes.as_ref(), b"\0\x01\0\x01g\0\x01t\0\0\0\x03");
        assert_eq!(payload_version(&bytes), Ok(1));
        assert_eq!(decode_payload(bytes), Ok((1, key)));
        let value =
            OffsetCommitValue { offset: 5, leader_epoch: 2, commit_timestamp: 9, ..Default::default() };
        let bytes = encode_payload(&value, 3);
        assert_eq!(bytes.as_ref(), b"\0\x03\0\0\0\0\0\0\0\x05\0\0\0\x02\0\0\0\0\0\0\0\0\0\x09");
        assert_eq!(decode_payload(bytes), Ok((3, value)));
    }

    #[test]
    fn kinds_of_keys_are_not_mixed_up() {
        let bytes = encode_payload(&GroupMetadataKey { group: Str::from("g") }, 2);
        let error = decode_payload::<OffsetCommitKey>(bytes).unwrap_err();
        assert_eq!(
            error.to_string(),
            "unsupported version 2 of OffsetCommitKey; supported versions are 0 to 1"
        );
    }

    #[test]
    fn decodes_a_subscription_of_a_newer_version() {
        let subscription =
            ConsumerProtocolSubscription { topics: vec![Str::from("t")], ..Default::default() };
        let mut bytes = encode_payload(&subscription, 3).to_vec();
        bytes[1] = 9;
        bytes.extend_from_slice(b"more");
        assert_eq!(decode_member_payload(Bytes::from(bytes)), Ok((9, subscription)));
    }
}
