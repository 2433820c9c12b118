//! The way of each batch: validated, and then forwarded, passed to its transaction, or appended.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ErrorCode;
use chronik_context::text::arc;
use chronik_coordination::transactions::{AppendResultSlot, TransactionalAppend};
use chronik_partitions::{
    Acks, AppendTime, BatchSender, Partition, ProduceWait, ProduceWaiter, Topic, TrafficCounters, WriteSource,
};
use chronik_protocol::Str;
use chronik_protocol::messages::produce::{
    BatchIndexAndErrorMessage, PartitionProduceData, PartitionProduceResponse, ProduceRequest,
};
use chronik_records::{
    BatchHeader, Compression, ProduceBatch, RECORD_ISSUES_MAX, RecordError, validate_produce,
};
use chronik_security::access::ConnectionContext;

use super::response::LateResults;
use super::results::{append_result, forward_result, rejected, undecided};
use crate::api::transaction_requests::producer;
use crate::connection::KafkaConnection;
use crate::parts::Parts;
use crate::schemas::SchemaRejections;

/// The first version in which a write adds the partition to the transaction.
const JOINS_FROM: i16 = 12;

/// Takes the batches of one request, in order. A batch's slot is its index in the request.
pub(super) struct BatchAppender<'a> {
    parts: &'a Parts,
    client: &'a ConnectionContext,
    traffic: Option<&'a TrafficCounters>,
    version: i16,
    acks: Acks,
    timeout_ms: i32,
    time: AppendTime,
    transactional_id: Option<Arc<str>>,
    schema_rejections: SchemaRejections,
    wait: &'a Arc<ProduceWait>,
    /// The slot of the current batch.
    slot: usize,
    expansion: Expansion,
    /// Validation limits them per batch, and a request can have any number of batches.
    record_errors_left: usize,
    late: LateResults,
}

impl<'a> BatchAppender<'a> {
    #[inline]
    pub(super) fn new(
        connection: &'a KafkaConnection,
        request: &ProduceRequest,
        version: i16,
        acks: Acks,
        schema_rejections: SchemaRejections,
        wait: &'a Arc<ProduceWait>,
    ) -> Self {
        Self {
            parts: &connection.parts,
            client: &connection.context,
            traffic: connection.known_traffic(),
            version,
            acks,
            timeout_ms: request.timeout_ms,
            time: connection.parts.replicas.append_time(request.timeout_ms),
            transactional_id: request.transactional_id.as_ref().map(|id| arc(id)),
            schema_rejections,
            wait,
            slot: 0,
            expansion: Expansion::default(),
            record_errors_left: RECORD_ISSUES_MAX,
            late: LateResults::default(),
        }
    }

    /// Takes the next batch, and returns its result as far as it is known.
    #[inline]
    pub(super) fn append(
        &mut self,
        topic: &Result<Arc<Topic>, ErrorCode>,
        data: PartitionProduceData,
    ) -> PartitionProduceResponse {
        let (waiter, records) = (self.wait.waiter(self.slot), data.records.unwrap_or_default());
        let topic = topic.as_ref().map_err(|error| *error);
        let result = match topic.and_then(|topic| topic.led(data.index)) {
            Ok(partition) => self.append_to(partition, records, waiter),
            Err(error) => {
                // This node may be the leader by the time the producer's next batch arrives.
                if let Some(replica) = topic.ok().and_then(|topic| topic.hosted(data.index)) {
                    replica.note_rejected(&records, error, self.time.wall_ms);
                }
                waiter.settle(error);
                rejected(data.index, error, None)
            }
        };
        self.slot += 1;
        result
    }

    /// Returns the results that are not known yet.
    pub(super) fn finish(self) -> LateResults {
        self.late
    }

    fn append_to(
        &mut self,
        partition: &Arc<Partition>,
        records: Bytes,
        waiter: ProduceWaiter,
    ) -> PartitionProduceResponse {
        let batch = match self.validate(partition, &records) {
            Ok(batch) => batch,
            Err(error) => return self.reject(partition.index, error, waiter),
        };
        // The client has caused this load, whatever becomes of the batch.
        if let Some(traffic) = self.traffic {
            traffic.add_in(batch.size() as u64, batch.count() as u64);
        }
        if partition.write_source() == WriteSource::Link {
            return self.forward(partition, &records, waiter);
        }
        let bytes = if batch.rewritten { batch.to_bytes(0, 0) } else { records };
        if batch.header.attributes.is_transactional() {
            return self.pass_to_transaction(partition, &batch, bytes, waiter);
        }
        let principal = || self.client.limited_principal();
        let sender = BatchSender { principal: Some(&principal), ..BatchSender::default() };
        let appended = partition.append(bytes, self.acks, sender, waiter, self.time);
        if appended.is_ok() {
            self.parts.replicas.on_appended(partition, self.acks, batch.size(), batch.count());
        }
        append_result(partition.index, appended)
    }

    /// Checks the batch's schemas, and then its records.
    #[inline]
    fn validate(&mut self, partition: &Partition, records: &Bytes) -> Result<ProduceBatch, RecordError> {
        let settings = partition.settings();
        let rules = settings.produce_rules(self.version);
        let schema_rejection =
            if self.schema_rejections.is_empty() { None } else { self.schema_rejections.remove(&self.slot) };
        let checked = match schema_rejection {
            Some(error) => Err(error),
            None if self.expansion.bytes > Expansion::MAX => Err(Expansion::error()),
            None => validate_produce(records.clone(), &rules, self.time.wall_ms),
        };
        match &checked {
            Ok(batch) => self.expansion.bytes += batch.uncompressed_size.saturating_sub(records.len() as u64),
            // The batch cannot be validated now, and the producer will retry.
            Err(error) if error.code == ErrorCode::NotEnoughReplicas => {
                partition.note_rejected(records, error.code, self.time.wall_ms);
            }
            Err(_) => self.expansion.add_rejected(records, rules.max_decompressed_bytes),
        }
        checked
    }

    #[cold]
    fn reject(&mut self, index: i32, error: RecordError, waiter: ProduceWaiter) -> PartitionProduceResponse {
        waiter.settle(error.code);
        self.parts.replicas.counters().rejected_batches.inc();
        let listed = error.records.into_iter().take(self.record_errors_left);
        let mut record_errors = Vec::from_iter(listed.map(|issue| BatchIndexAndErrorMessage {
            batch_index: issue.batch_index,
            batch_index_error_message: Some(Str::from(issue.message)),
        }));
        record_errors.shrink_to_fit();
        self.record_errors_left -= record_errors.len();
        PartitionProduceResponse { record_errors, ..rejected(index, error.code, Some(error.message)) }
    }

    /// Sends the batch to the source of the partition's link.
    #[cold]
    fn forward(
        &mut self,
        partition: &Arc<Partition>,
        records: &Bytes,
        waiter: ProduceWaiter,
    ) -> PartitionProduceResponse {
        waiter.settle(ErrorCode::None);
        let principal = || self.client.limited_principal();
        match self.parts.links.forwarder().forward(partition, records, self.timeout_ms, self.time, &principal)
        {
            Ok(write) => {
                self.late.forwarded.push((self.slot, write));
                undecided(partition.index)
            }
            Err(error) => forward_result(partition.index, Err(error)),
        }
    }

    /// Has the batch appended once its transaction is known to include the partition.
    fn pass_to_transaction(
        &mut self,
        partition: &Arc<Partition>,
        batch: &ProduceBatch,
        bytes: Bytes,
        waiter: ProduceWaiter,
    ) -> PartitionProduceResponse {
        let Some(transactional_id) = self.transactional_id.clone() else {
            // No transactional id was authorized. If the batch's producer has an open transaction, the batch would
            // become part of it.
            let error = RecordError {
                code: ErrorCode::TransactionalIdAuthorizationFailed,
                message: "A transactional batch requires a transactional id in the request.".to_owned(),
                records: Vec::new(),
            };
            return self.reject(partition.index, error, waiter);
        };
        let opened = AppendResultSlot::default();
        self.late.transactional.push((self.slot, opened.clone()));
        let append = TransactionalAppend {
            transactional_id,
            joins: self.version >= JOINS_FROM,
            producer: producer(batch.header.producer_id, batch.header.producer_epoch),
            partition: partition.clone(),
            batch: bytes,
            count: batch.count(),
            acks: self.acks,
            waiter,
            time: self.time,
            opened,
            principal: None,
        };
        self.parts.transactions.open(append, &|| self.client.limited_principal());
        undecided(partition.index)
    }
}

/// The bytes that decompression has added to the batches of one request. `max.decompressed.bytes` bounds a single
/// batch, but 2 KiB on the wire can reach it, and a request can have thousands of those.
#[derive(Default)]
struct Expansion {
    bytes: u64,
}

impl Expansion {
    /// Beyond this, no further batch of the request is validated.
    const MAX: u64 = 256 << 20;
    /// The highest ratio of any codec: zstd stores a run of 128 KiB in 4 bytes.
    const RATIO_MAX: usize = 32 << 10;

    /// It is not known how far a rejected batch was decompressed, so it counts for the most that it can hold.
    #[cold]
    fn add_rejected(&mut self, records: &Bytes, max_decompressed_bytes: usize) {
        let codec = BatchHeader::parse(records).ok().and_then(|header| header.attributes.compression());
        if codec.is_some_and(|codec| codec != Compression::None) {
            self.bytes += records.len().saturating_mul(Self::RATIO_MAX).min(max_decompressed_bytes) as u64;
        }
    }

    /// Every client retries after this code, and the first batch of its next request is always validated.
    #[cold]
    fn error() -> RecordError {
        let message = "The earlier batches of this request decompress to over 256 MiB. Retry this batch.";
        RecordError { code: ErrorCode::NotEnoughReplicas, message: message.to_owned(), records: Vec::new() }
    }
}
