//! Encodes the records of the transaction state topic in Kafka's format, so that Kafka's tools can read them.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::TopicPartition;
use chronik_context::text::{arc, text};
use chronik_coordinator::transactions::{TransactionRecord, TransactionState, TransactionValue};
use chronik_protocol::messages::transaction_records::{
    TransactionLogKey, TransactionLogValue, TransactionPartitions,
};
use chronik_protocol::{DecodeError, decode_payload, encode_payload, payload_version};

const KEY_VERSION: i16 = 0;
const VALUE_VERSION: i16 = 1;

/// Encodes the key and value. A missing value is a tombstone.
pub(super) fn encode(record: &TransactionRecord) -> (Bytes, Option<Bytes>) {
    let key = TransactionLogKey { transactional_id: text(&record.transactional_id) };
    let value = record.value.as_ref().map(|value| encode_payload(&value_of(value), VALUE_VERSION));
    (encode_payload(&key, KEY_VERSION), value)
}

fn value_of(value: &TransactionValue) -> TransactionLogValue {
    let mut by_topic: BTreeMap<&Arc<str>, Vec<i32>> = BTreeMap::new();
    for partition in &value.partitions {
        by_topic.entry(&partition.topic).or_default().push(partition.partition);
    }
    let partitions = by_topic
        .into_iter()
        .map(|(topic, partition_ids)| TransactionPartitions { topic: text(topic), partition_ids });
    TransactionLogValue {
        producer_id: value.producer_id,
        previous_producer_id: value.previous_producer_id,
        next_producer_id: value.next_producer_id,
        producer_epoch: value.producer_epoch,
        transaction_timeout_ms: value.timeout_ms,
        transaction_status: value.state.code(),
        // Kafka writes null in the state that cannot have partitions.
        transaction_partitions: (value.state != TransactionState::Empty).then(|| partitions.collect()),
        last_update_timestamp: value.updated_ms,
        start_timestamp: value.started_ms,
        client_transaction_version: value.client_version,
        next_producer_epoch: -1,
    }
}

/// Decodes a record. Returns `None` for unknown key types and states.
pub(super) fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<TransactionRecord>, DecodeError> {
    if payload_version(&key)? != KEY_VERSION {
        return Ok(None);
    }
    let (_, key) = decode_payload::<TransactionLogKey>(key)?;
    let transactional_id = arc(&key.transactional_id);
    let Some(value) = value else { return Ok(Some(TransactionRecord { transactional_id, value: None })) };
    let (_, value) = decode_payload::<TransactionLogValue>(value)?;
    let Some(state) = TransactionState::from_code(value.transaction_status) else { return Ok(None) };
    let partitions = value.transaction_partitions.unwrap_or_default().into_iter().flat_map(|topic| {
        let name = arc(&topic.topic);
        topic.partition_ids.into_iter().map(move |partition| TopicPartition::new(name.clone(), partition))
    });
    let value = TransactionValue {
        producer_id: value.producer_id,
        previous_producer_id: value.previous_producer_id,
        next_producer_id: value.next_producer_id,
        producer_epoch: value.producer_epoch,
        timeout_ms: value.transaction_timeout_ms,
        state,
        partitions: partitions.collect(),
        updated_ms: value.last_update_timestamp,
        started_ms: value.start_timestamp,
        client_version: value.client_transaction_version,
    };
    Ok(Some(TransactionRecord { transactional_id, value: Some(value) }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_round_trip() {
        let value = TransactionValue {
            producer_id: 7,
            previous_producer_id: -1,
            next_producer_id: 9,
            producer_epoch: 3,
            timeout_ms: 60_000,
            state: TransactionState::PrepareCommit,
            partitions: [("a", 0), ("a", 2), ("b", 1)].map(|(t, p)| TopicPartition::new(t, p)).into(),
            updated_ms: 5,
            started_ms: 4,
            client_version: 2,
        };
        let empty = TransactionValue {
            state: TransactionState::Empty,
            partitions: Default::default(),
            next_producer_id: -1,
            ..value.clone()
        };
        for value in [None, Some(value), Some(empty)] {
            let record = TransactionRecord { transactional_id: "t".into(), value };
            let (key, value) = encode(&record);
            assert_eq!(decode(key, value), Ok(Some(record)));
        }
        assert!(decode(Bytes::from_static(b"\0"), None).is_err());
        assert_eq!(decode(Bytes::from_static(b"\0\x01\0\0"), None), Ok(None));
    }
}
