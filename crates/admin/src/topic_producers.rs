//! `chronik topic producers`: the idempotent and transactional producers of partitions (KIP-664).

use std::process::ExitCode;

use chronik_client::{Client, ClientError, To, timestamp};
use chronik_protocol::Str;
use chronik_protocol::messages::describe_producers::{DescribeProducersRequest, TopicRequest};
use serde::Serialize;

use crate::output;
use crate::topic_offsets::TopicPartitionsArgs;

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(crate) struct ActiveProducerRow {
    partition: i32,
    pub(crate) producer_id: i64,
    pub(crate) producer_epoch: i32,
    last_sequence: i32,
    last_timestamp: Option<i64>,
    /// The first offset of an open transaction, where `read_committed` consumers stop.
    pub(crate) transaction_start_offset: Option<i64>,
    #[serde(skip)]
    pub(crate) coordinator_epoch: i32,
}

/// Runs the command.
pub async fn run(
    is_json: bool,
    client: &Client,
    selection: &TopicPartitionsArgs,
) -> anyhow::Result<ExitCode> {
    let mut rows = Vec::new();
    for partition in selection.partitions(client).await? {
        rows.extend(producers(client, &selection.topic, partition).await?);
    }
    rows.sort();
    if is_json {
        output::json(&rows);
    } else {
        let age = |time: i64| chronik_status::duration((timestamp::now_ms() - time).try_into().unwrap_or(0));
        let cells = rows.iter().map(|row| {
            [
                row.partition.to_string(),
                row.producer_id.to_string(),
                row.producer_epoch.to_string(),
                row.last_sequence.to_string(),
                output::or_dash(row.transaction_start_offset),
                output::or_dash(row.last_timestamp.map(age)),
            ]
        });
        output::table(["PARTITION", "PRODUCER", "EPOCH", "SEQUENCE", "TRANSACTION-START", "AGE"], cells);
    }
    Ok(ExitCode::SUCCESS)
}

pub(crate) async fn producers(
    client: &Client,
    topic: &str,
    partition: i32,
) -> Result<Vec<ActiveProducerRow>, ClientError> {
    let topics = vec![TopicRequest { name: Str::from(topic), partition_indexes: vec![partition] }];
    let leader = To::Broker(client.leader(topic, partition).await?);
    let response = client.send(leader, &DescribeProducersRequest { topics }).await?;
    let known = |number: i64| (number >= 0).then_some(number);
    let mut rows = Vec::new();
    for found in response.topics.iter().flat_map(|topic| &topic.partitions) {
        ClientError::check(found.error_code, found.error_message.as_deref(), || {
            format!("{topic}-{partition}")
        })?;
        rows.extend(found.active_producers.iter().map(|producer| ActiveProducerRow {
            partition,
            producer_id: producer.producer_id,
            producer_epoch: producer.producer_epoch,
            last_sequence: producer.last_sequence,
            last_timestamp: known(producer.last_timestamp),
            transaction_start_offset: known(producer.current_txn_start_offset),
            coordinator_epoch: producer.coordinator_epoch,
        }));
    }
    Ok(rows)
}
