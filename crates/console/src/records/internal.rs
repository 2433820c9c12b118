//! Decodes the records of `__consumer_offsets` and `__transaction_state` to JSON. Each function returns `None` for bytes
//! that are not such a record.

mod fields;

use bytes::Bytes;
use chronik_client::protocol::messages::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription,
};
use chronik_client::protocol::messages::streams_group_heartbeat::Topology;
use chronik_client::protocol::messages::streams_group_topology_description_update::TopologyDescription;
use chronik_client::protocol::messages::transaction_records::{TransactionLogKey, TransactionLogValue};
use chronik_client::protocol::messages::{
    consumer_group_records as consumer, group_records as group, share_group_records as share,
    streams_group_records as streams,
};
use chronik_client::protocol::{Decode, Reader, Versioned, decode_member_payload};
use chronik_coordinator::transactions::TransactionState;
use serde_json::{Value, json};

use self::fields::MessageJson;

type PayloadDecoder = fn(&[u8]) -> Option<Value>;

/// Returns the name of the record type that a key's version identifies, and the decoders of its key and value.
fn record_type(key: &[u8]) -> Option<(&'static str, PayloadDecoder, PayloadDecoder)> {
    let of_group: PayloadDecoder = to_json::<group::ModernGroupKey>;
    let of_member: PayloadDecoder = |key| entry_key(key, "member_id");
    let target_epoch: PayloadDecoder = to_json::<consumer::ConsumerGroupTargetAssignmentMetadataValue>;
    let target: PayloadDecoder = to_json::<consumer::ConsumerGroupTargetAssignmentMemberValue>;
    let is = |name, key: PayloadDecoder, value: PayloadDecoder| Some((name, key, value));
    match i16::from_be_bytes(*key.first_chunk()?) {
        0 | 1 => is("OffsetCommit", to_json::<group::OffsetCommitKey>, to_json::<group::OffsetCommitValue>),
        2 => is("GroupMetadata", to_json::<group::GroupMetadataKey>, classic_group),
        3 => is("ConsumerGroupMetadata", of_group, to_json::<consumer::ConsumerGroupMetadataValue>),
        5 => is(
            "ConsumerGroupMemberMetadata",
            of_member,
            to_json::<consumer::ConsumerGroupMemberMetadataValue>,
        ),
        6 => is("ConsumerGroupTargetAssignmentMetadata", of_group, target_epoch),
        7 => is("ConsumerGroupTargetAssignmentMember", of_member, target),
        8 => is(
            "ConsumerGroupCurrentMemberAssignment",
            of_member,
            to_json::<consumer::ConsumerGroupCurrentMemberAssignmentValue>,
        ),
        10 => is("ShareGroupMemberMetadata", of_member, to_json::<share::ShareGroupMemberMetadataValue>),
        11 => is("ShareGroupMetadata", of_group, to_json::<share::ShareGroupMetadataValue>),
        12 => is("ShareGroupTargetAssignmentMetadata", of_group, target_epoch),
        13 => is("ShareGroupTargetAssignmentMember", of_member, target),
        14 => is(
            "ShareGroupCurrentMemberAssignment",
            of_member,
            to_json::<share::ShareGroupCurrentMemberAssignmentValue>,
        ),
        16 => is(
            "ConsumerGroupRegularExpression",
            |key| entry_key(key, "regular_expression"),
            to_json::<consumer::ConsumerGroupRegularExpressionValue>,
        ),
        17 => is("StreamsGroupMetadata", of_group, to_json::<streams::StreamsGroupMetadataValue>),
        19 => {
            is("StreamsGroupMemberMetadata", of_member, to_json::<streams::StreamsGroupMemberMetadataValue>)
        }
        20 => is("StreamsGroupTargetAssignmentMetadata", of_group, target_epoch),
        21 => is(
            "StreamsGroupTargetAssignmentMember",
            of_member,
            to_json::<streams::StreamsGroupTargetAssignmentMemberValue>,
        ),
        22 => is(
            "StreamsGroupCurrentMemberAssignment",
            of_member,
            to_json::<streams::StreamsGroupCurrentMemberAssignmentValue>,
        ),
        23 => is("StreamsGroupTopology", of_group, to_json::<Topology>),
        1000 => is("ShareState", to_json::<group::ShareStateKey>, to_json::<share::ShareStateValue>),
        1001 => is("StreamsGroupTopologyDescription", of_group, to_json::<TopologyDescription>),
        1002 => is("SharePage", to_json::<group::SharePageKey>, to_json::<share::SharePage>),
        1003 => is("LinkDeletionMark", deletion_mark_key, |value| (value.len() == 2).then(|| json!({}))),
        _ => None,
    }
}

pub(super) fn group_key(key: &[u8]) -> Option<Value> {
    let (name, decode_key, _) = record_type(key)?;
    let mut json = decode_key(key)?;
    json.as_object_mut()?.shift_insert(0, "type".to_owned(), name.into());
    Some(json)
}

pub(super) fn group_value(key: &[u8], value: &[u8]) -> Option<Value> {
    let (.., decode_value) = record_type(key)?;
    decode_value(value)
}

pub(super) fn transaction_key(key: &[u8]) -> Option<Value> {
    to_json::<TransactionLogKey>(key)
}

pub(super) fn transaction_value(value: &[u8]) -> Option<Value> {
    let value: TransactionLogValue = decode(value)?;
    let mut json = value.json();
    if let Some(state) = TransactionState::from_code(value.transaction_status) {
        // First, because a row shows only the beginning.
        json.as_object_mut()?.shift_insert(0, "transaction_status".to_owned(), state.name().into());
    }
    Some(json)
}

/// Decodes a version and a message, which must take all the bytes.
fn decode<T: Decode>(bytes: &[u8]) -> Option<T> {
    let (version, rest) = bytes.split_first_chunk()?;
    let mut reader = Reader::new(Bytes::copy_from_slice(rest));
    T::decode(&mut reader, i16::from_be_bytes(*version)).ok().filter(|_| reader.remaining() == 0)
}

fn to_json<T: Decode + MessageJson>(bytes: &[u8]) -> Option<Value> {
    decode::<T>(bytes).map(|message| message.json())
}

fn entry_key(key: &[u8], entry: &str) -> Option<Value> {
    let key: group::ModernGroupEntryKey = decode(key)?;
    Some(json!({ "group": &*key.group, entry: &*key.entry }))
}

fn deletion_mark_key(key: &[u8]) -> Option<Value> {
    let (topic, group) = key.get(2..)?.split_first_chunk()?;
    Some(json!({ "group": str::from_utf8(group).ok()?, "topic_id": chronik_base::Uuid(*topic).to_string() }))
}

/// Decodes a classic group, with the subscriptions and assignments of its members if they are consumers.
fn classic_group(value: &[u8]) -> Option<Value> {
    let value: group::GroupMetadataValue = decode(value)?;
    let mut json = value.json();
    if &*value.protocol_type == "consumer" {
        for (member, json) in value.members.iter().zip(json.get_mut("members")?.as_array_mut()?) {
            *json.get_mut("subscription")? =
                member_payload::<ConsumerProtocolSubscription>(&member.subscription);
            *json.get_mut("assignment")? = member_payload::<ConsumerProtocolAssignment>(&member.assignment);
        }
    }
    Some(json)
}

fn member_payload<T: Decode + Versioned + MessageJson>(bytes: &Bytes) -> Value {
    decode_member_payload::<T>(bytes.clone()).map_or_else(|_| bytes.json(), |(_, payload)| payload.json())
}

#[cfg(test)]
mod tests {
    use chronik_client::protocol::encode_payload;

    use super::*;

    #[test]
    fn every_record_type_of_the_coordinator_is_known() {
        for version in 3..=i16::MAX {
            let is_known = record_type(&version.to_be_bytes()).is_some();
            assert_eq!(is_known, chronik_coordinator::is_modern_key(version), "{version}");
        }
    }

    #[test]
    fn subscriptions_and_transaction_states_are_readable() {
        let subscription =
            ConsumerProtocolSubscription { topics: vec!["orders".into()], ..Default::default() };
        let (subscription, assignment) = (encode_payload(&subscription, 1), Bytes::from_static(b"\xff"));
        let members = vec![group::MemberMetadata { subscription, assignment, ..Default::default() }];
        let value =
            group::GroupMetadataValue { protocol_type: "consumer".into(), members, ..Default::default() };
        let member = &group_value(b"\0\x02", &encode_payload(&value, 3)).unwrap()["members"][0];
        assert_eq!(
            (&member["subscription"]["topics"], &member["assignment"]),
            (&json!(["orders"]), &json!("ff"))
        );

        let value = TransactionLogValue { producer_id: 7, transaction_status: 4, ..Default::default() };
        let json = transaction_value(&encode_payload(&value, 1)).unwrap().to_string();
        assert!(json.starts_with(r#"{"transaction_status":"CompleteCommit","producer_id":7,"#), "{json}");
    }
}
