//! Fuzzes frame decoding: requests as in a broker, responses as in a client.

use bytes::Bytes;
use chronik_protocol::messages::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription,
};
use chronik_protocol::{
    Decode, Encode, Reader, Request, RequestHeader, Versioned, Writer, decode_member_payload, decode_payload,
    first_bytes,
};

/// The default frame size limit, in bytes.
const FRAME_MAX: u32 = 100 << 20;

/// Reads `data` as the first bytes of a connection, as a request (header and body, without the length), as a response,
/// and as group records and member payloads. Everything that decodes must survive a round trip.
pub fn frame(data: &[u8]) {
    let bytes = Bytes::copy_from_slice(data);
    let _ = first_bytes(data, FRAME_MAX);
    payloads(&bytes);
    let mut reader = Reader::new(bytes.clone());
    let Ok(header) = RequestHeader::decode(&mut reader) else {
        return;
    };
    let mut writer = Writer::new();
    header.encode(&mut writer);
    let written = writer.into_bytes().expect("a header is in memory");
    assert_eq!(RequestHeader::decode(&mut Reader::new(written)), Ok(header.clone()));

    // Decode the request body as a response of the same API and version too.
    let body = bytes.slice(bytes.len() - reader.remaining()..);
    let (key, version) = (header.api_key, header.api_version);
    macro_rules! try_each {
        ($($module:ident $name:ident $response:ident;)*) => {
            $(try_one::<chronik_protocol::messages::$module::$name>(key, version, &body);)*
        };
    }
    chronik_protocol::with_each_api!(try_each);
}

fn try_one<R: Request>(key: i16, version: i16, body: &Bytes) {
    if key == R::KEY.code() {
        if R::VERSIONS.contains(&version) {
            round_trip::<R>(body, version);
        }
        if R::Response::VERSIONS.contains(&version) {
            round_trip::<R::Response>(body, version);
        }
    }
}

fn round_trip<T: Decode + Encode>(body: &Bytes, version: i16) {
    if let Ok(message) = T::decode(&mut Reader::new(body.clone()), version) {
        let once = write(&message, version);
        let mut reader = Reader::new(once.clone());
        let again = T::decode(&mut reader, version).expect("an encoded message decodes");
        assert_eq!(reader.remaining(), 0, "decoding consumes the whole message");
        assert_eq!(write(&again, version), once);
    }
}

fn write<T: Encode>(message: &T, version: i16) -> Bytes {
    let mut writer = Writer::new();
    message.encode(&mut writer, version);
    let length = writer.len();
    let bytes = writer.into_bytes().unwrap_or_default();
    assert_eq!(bytes.len(), length);
    bytes
}

fn payloads(bytes: &Bytes) {
    macro_rules! records {
        ($($module:ident $($name:ident)*;)*) => {
            $($(payload::<chronik_protocol::messages::$module::$name>(bytes);)*)*
        };
    }
    records! {
        group_records OffsetCommitKey OffsetCommitValue GroupMetadataKey GroupMetadataValue
            ModernGroupKey ModernGroupEntryKey ShareStateKey SharePageKey;
        consumer_group_records ConsumerGroupMetadataValue ConsumerGroupMemberMetadataValue
            ConsumerGroupTargetAssignmentMetadataValue ConsumerGroupTargetAssignmentMemberValue
            ConsumerGroupCurrentMemberAssignmentValue ConsumerGroupRegularExpressionValue;
        share_group_records ShareGroupMetadataValue ShareGroupMemberMetadataValue
            ShareGroupCurrentMemberAssignmentValue ShareStateValue SharePage ShareStateCall ShareStateResult;
        streams_group_records StreamsGroupMetadataValue StreamsGroupMemberMetadataValue
            StreamsGroupTargetAssignmentMemberValue StreamsGroupCurrentMemberAssignmentValue;
    }
    let _ = decode_member_payload::<ConsumerProtocolSubscription>(bytes.clone());
    let _ = decode_member_payload::<ConsumerProtocolAssignment>(bytes.clone());
}

fn payload<T: Decode + Encode + Versioned>(bytes: &Bytes) {
    if let Ok((version, message)) = decode_payload::<T>(bytes.clone()) {
        round_trip::<T>(&write(&message, version), version);
    }
}
