//! Sends batches to the leader of a partition.

use std::time::Duration;

use bytes::Bytes;
use chronik_base::{ErrorCode, Timestamp};
use chronik_protocol::Str;
use chronik_protocol::messages::init_producer_id::InitProducerIdRequest;
use chronik_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use chronik_records::BatchHeader;

use crate::backoff::RetryBackoff;
use crate::error::is_retriable;
use crate::{Client, ClientError, To};

/// The last Produce version that identifies topics by name.
const BY_NAME: i16 = 12;

/// The result of producing a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProduceAck {
    /// The offset of the first record; `None` with `acks=0`.
    pub base_offset: Option<i64>,
    /// The broker's append time, in milliseconds since the epoch; `None` if the records keep their own timestamps.
    pub log_append_time: Option<Timestamp>,
}

impl Client {
    /// Obtains a producer id and epoch for an idempotent producer.
    ///
    /// # Errors
    /// Fails if the cluster does not assign one.
    pub async fn producer_id(&self) -> Result<(i64, i16), ClientError> {
        let request = InitProducerIdRequest {
            transactional_id: None,
            transaction_timeout_ms: i32::MAX,
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        };
        let response = self.send_to_any(i16::MAX, |_| request.clone()).await?;
        ClientError::check(response.error_code, None, || "cannot obtain a producer id".to_owned())?;
        Ok((response.producer_id, response.producer_epoch))
    }

    /// Appends one batch (from [`chronik_records::BatchBuilder`]) to a partition and waits for the acknowledgement:
    /// `acks` is 1 for the leader, -1 for all in-sync replicas, 0 for none. Retries after a change of the leader,
    /// which can duplicate a batch without a producer id. After a broken connection, it retries only a batch that has one.
    ///
    /// # Errors
    /// Fails if the batch is not acknowledged.
    pub async fn produce(
        &self,
        topic: &str,
        partition: i32,
        batch: Bytes,
        acks: i16,
        timeout: Duration,
    ) -> Result<ProduceAck, ClientError> {
        let is_idempotent = BatchHeader::parse(&batch).is_ok_and(|header| header.producer_id >= 0);
        let mut backoff = RetryBackoff::new(timeout);
        loop {
            let produced =
                self.produce_while_connected(topic, partition, &batch, acks, timeout, &mut backoff).await;
            let is_disconnected = matches!(
                produced,
                Err(ClientError::Io { .. }
                    | ClientError::BrokerUnreachable { .. }
                    | ClientError::NoBootstrap(_))
            );
            if !(is_idempotent && is_disconnected && backoff.pause().await) {
                return produced;
            }
            self.forget_topic(topic);
        }
    }

    async fn produce_while_connected(
        &self,
        topic: &str,
        partition: i32,
        batch: &Bytes,
        acks: i16,
        timeout: Duration,
        backoff: &mut RetryBackoff,
    ) -> Result<ProduceAck, ClientError> {
        loop {
            let leader = self.leader(topic, partition).await?;
            let make = |_| ProduceRequest {
                acks,
                timeout_ms: i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX),
                topic_data: vec![TopicProduceData {
                    name: Str::from(topic),
                    partition_data: vec![PartitionProduceData {
                        index: partition,
                        records: Some(batch.clone()),
                    }],
                    ..Default::default()
                }],
                ..Default::default()
            };
            if acks == 0 {
                self.send_one_way(To::Broker(leader), BY_NAME, make).await?;
                return Ok(ProduceAck { base_offset: None, log_append_time: None });
            }
            let response = self.send_with_extra_timeout(To::Broker(leader), BY_NAME, timeout, make).await?;
            let result = response.responses.into_iter().flat_map(|topic| topic.partition_responses).next();
            let what = || format!("{topic}-{partition}");
            let Some(result) = result else {
                let message = Some("the response does not include the partition".to_owned());
                let code = ErrorCode::UnknownServerError.code();
                return Err(ClientError::Refused { what: what(), code, message });
            };
            if result.error_code == 0 {
                let time = result.log_append_time_ms;
                return Ok(ProduceAck {
                    base_offset: Some(result.base_offset),
                    log_append_time: (time >= 0).then_some(time),
                });
            }
            self.forget_topic(topic);
            if !is_retriable(result.error_code) || !backoff.pause().await {
                ClientError::check(result.error_code, result.error_message.as_deref(), what)?;
            }
        }
    }
}
