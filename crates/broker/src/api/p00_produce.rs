//! Produce (0), versions 3 to 13: appends record batches and responds once they are acknowledged.
//!
//! - Topics are identified by name up to version 12, and by id from version 13 (KIP-516).
//! - Each partition takes one v2 batch, validated by `chronik_records::validate_produce`. A response lists at most 1000
//!   rejected records (KIP-467).
//! - `acks=0` gets no response. An error closes the connection, as in Kafka.
//! - From version 10, `NOT_LEADER_OR_FOLLOWER` includes the current leader and its address (KIP-951).
//! - With an ISR below `min.insync.replicas`, `acks=all` fails at once with `NOT_ENOUGH_REPLICAS`, or with
//!   `NOT_ENOUGH_REPLICAS_AFTER_APPEND` if the ISR shrinks during the wait. A leader that may have been replaced
//!   responds with `NOT_LEADER_OR_FOLLOWER` instead.
//! - Once decompression has added 256 MiB to a request, its remaining batches get the retriable `NOT_ENOUGH_REPLICAS`.
//!
//! # Idempotence
//! Sequences are checked as in Kafka, with two differences that prevent duplicates:
//!
//! - After a batch fails with a transient error, its successors get the same error instead of an out-of-order error.
//! - For two minutes after leadership moves here, the previous leader may still hold batches. An unknown producer gets
//!   `NOT_LEADER_OR_FOLLOWER` for up to 30 s, and known duplicates older than the last five batches get
//!   `DUPLICATE_SEQUENCE_NUMBER` once they are committed.
//!
//! # Transactions
//! - A transaction's first batch in a partition waits for verification by the coordinator (KIP-890). From version 12,
//!   this also adds the partition to the transaction.
//! - A batch with the sequence of an aborted batch is not a duplicate, and gets `UNKNOWN_PRODUCER_ID`.
//!
//! # Mirror topics
//! - A link that forwards writes sends the batch to its source. Whatever `acks` is, the request completes once both
//!   clusters have committed it. Otherwise, and for a transactional batch, the error is `INVALID_TOPIC_EXCEPTION`.
//! - A request waits for the first seconds of a promotion. After that, it gets `NOT_ENOUGH_REPLICAS`.

use std::sync::Arc;

use bytes::Bytes;
use chronik_access::{Operation, ResourceKind};
use chronik_base::{BoxFuture, ErrorCode};
use chronik_context::text::arc;
use chronik_coordination::transactions::{AppendResultSlot, TransactionalAppend, Transactions};
use chronik_links::{ForwardAck, ForwardError, ForwardedWrite, Links};
use chronik_log::LogAppendInfo;
use chronik_partitions::{
    Acks, AppendTime, BatchSender, Partition, PartitionAppendError, ProduceCompletion, ProduceWait,
    ProduceWaiter, Replicas, Topic, WriteSource,
};
use chronik_protocol::messages::produce::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, ProduceRequest,
    ProduceResponse, TopicProduceData, TopicProduceResponse,
};
use chronik_protocol::{ApiKey, Str};
use chronik_records::{BatchHeader, Compression, RECORD_ISSUES_MAX, RecordError, validate_produce};
use chronik_security::access::CloseReason;
use chronik_security::access::{ConnectionContext, RequestContext};
use tokio::time::Instant;

use super::transaction_requests::{may_write, producer};
use crate::call::{Call, Responder};
use crate::cluster::Cluster;
use crate::cluster::{Address, LeaderHints};
use crate::old_errors::code_in;
use crate::outcome::{Outcome, Response};
use crate::requests::Requests;
use crate::schemas::{SchemaChecks, SchemaReferences, SchemaRejections, SchemaValidation};

/// The first version that identifies topics by id.
const BY_ID_FROM: i16 = 13;
/// The first version whose response names the current leader.
const LEADERS_FROM: i16 = 10;
/// The first version in which a write adds the partition to the transaction.
const JOINS_FROM: i16 = 12;

#[allow(clippy::too_many_arguments, reason = "the API table passes each component")]
pub(crate) fn handle(
    call: &Call<'_>,
    request: ProduceRequest,
    requests: &Arc<Requests>,
    replicas: &Arc<Replicas>,
    cluster: &Arc<Cluster>,
    transactions: &Arc<Transactions>,
    schemas: &Arc<SchemaChecks>,
    links: &Arc<Links>,
) -> Outcome {
    let Some(acks) = Acks::from_wire(request.acks) else {
        return call.ready(&refuse_all(request, ErrorCode::InvalidRequiredAcks));
    };
    if let Some(id) = &request.transactional_id
        && let Err(error) = may_write(call.requester, id)
    {
        return call.ready(&refuse_all(request, error));
    }
    let topics: ResolvedTopics = request
        .topic_data
        .iter()
        .map(|topic| find_topic(call.requester, replicas, topic, call.version))
        .collect();
    let producing = ProduceContext {
        responder: call.responder,
        began: call.began,
        connection: call.requester.connection(),
        requests,
        replicas,
        cluster,
        transactions,
        links,
    };
    let promotion = match links.forwarder().has_promotions() {
        true => promotion_wait(links, &topics, request.timeout_ms),
        false => None,
    };
    if promotion.is_none() && !topics.iter().flatten().any(|topic| topic.wants_schemas()) {
        return producing.append_all(request, acks, topics, SchemaRejections::new());
    }
    match schemas.check(named_schemas(&request, &topics)) {
        SchemaValidation::Now(refusals) if promotion.is_none() => {
            producing.append_all(request, acks, topics, refusals)
        }
        validation => producing.append_later(request, acks, topics, validation, promotion),
    }
}

#[cold]
fn promotion_wait(links: &Links, topics: &ResolvedTopics, timeout_ms: i32) -> Option<BoxFuture<()>> {
    links.forwarder().promotion_wait(topics.iter().flatten().map(|topic| topic.id).collect(), timeout_ms)
}

/// The topics of a request, in request order.
type ResolvedTopics = Vec<Result<Arc<Topic>, ErrorCode>>;

/// Returns the schemas referenced by each batch, by batch index, for topics with schema validation.
fn named_schemas(request: &ProduceRequest, topics: &ResolvedTopics) -> Vec<(usize, SchemaReferences)> {
    let mut named = Vec::new();
    let batches = request.topic_data.iter().zip(topics).flat_map(|(of_topic, topic)| {
        of_topic.partition_data.iter().map(move |data| (topic.as_ref().ok(), data))
    });
    for (slot, (topic, data)) in batches.enumerate() {
        let partition = topic.and_then(|topic| Some((topic, topic.led(data.index).ok()?)));
        if let Some((topic, partition)) = partition
            && let Some(records) = &data.records
            && let settings = partition.settings()
            && let Some(rule) = settings.schema_rule
        {
            let limit = settings.max_decompressed_bytes();
            named
                .extend(SchemaReferences::read(rule, &topic.name, records, limit).map(|named| (slot, named)));
        }
    }
    named
}

/// The context for appending a request's batches and responding.
struct ProduceContext<'a> {
    responder: Responder,
    began: Instant,
    connection: &'a Arc<ConnectionContext>,
    requests: &'a Arc<Requests>,
    replicas: &'a Arc<Replicas>,
    cluster: &'a Arc<Cluster>,
    transactions: &'a Arc<Transactions>,
    links: &'a Arc<Links>,
}

/// The node handles that a deferred response needs. The connection stores them.
struct Handles {
    requests: Arc<Requests>,
    replicas: Arc<Replicas>,
    cluster: Arc<Cluster>,
}

impl ProduceContext<'_> {
    /// Appends once the schemas are known and `promotion` has ended. The connection's later requests wait too.
    #[cold]
    fn append_later(
        &self,
        request: ProduceRequest,
        acks: Acks,
        topics: ResolvedTopics,
        validation: SchemaValidation,
        promotion: Option<BoxFuture<()>>,
    ) -> Outcome {
        let (responder, began, connection) = (self.responder, self.began, self.connection.clone());
        let (requests, replicas, cluster) =
            (self.requests.clone(), self.replicas.clone(), self.cluster.clone());
        let (transactions, links) = (self.transactions.clone(), self.links.clone());
        Outcome::Deferred(Box::pin(async move {
            let refusals = match validation {
                SchemaValidation::Now(refusals) => refusals,
                SchemaValidation::Deferred(refusals) => refusals.await,
            };
            if let Some(promotion) = promotion {
                promotion.await;
            }
            let producing = ProduceContext {
                responder,
                began,
                connection: &connection,
                requests: &requests,
                replicas: &replicas,
                cluster: &cluster,
                transactions: &transactions,
                links: &links,
            };
            let outcome = producing.append_all(request, acks, topics, refusals);
            replicas.storage().write();
            outcome
        }))
    }

    fn append_all(
        &self,
        request: ProduceRequest,
        acks: Acks,
        topics: ResolvedTopics,
        refusals: SchemaRejections,
    ) -> Outcome {
        let (version, replicas) = (self.responder.version, self.replicas);
        let transaction = request.transactional_id.as_ref().map(|id| TransactionalProduce {
            id: arc(id),
            joins: version >= JOINS_FROM,
            transactions: self.transactions,
            opened: Vec::new(),
        });
        let time = replicas.append_time(request.timeout_ms);
        let partitions = request.topic_data.iter().map(|topic| topic.partition_data.len()).sum();
        let wait = ProduceWait::timed(partitions, self.requests.stages(self.began));
        let mut slot = 0;
        // The limit applies per batch, and a request can have any number of batches.
        let mut record_errors_left = RECORD_ISSUES_MAX;
        let mut appender = BatchAppender {
            version,
            replicas,
            acks,
            time,
            transaction,
            refusals,
            expansion: Expansion::default(),
            connection: self.connection,
            links: self.links,
            timeout_ms: request.timeout_ms,
            forwarded: Vec::new(),
        };
        let mut response = ProduceResponse {
            responses: Vec::with_capacity(request.topic_data.len()),
            ..ProduceResponse::default()
        };
        for (topic, found) in request.topic_data.into_iter().zip(topics) {
            let mut reply = TopicProduceResponse {
                name: topic.name,
                topic_id: topic.topic_id,
                partition_responses: Vec::with_capacity(topic.partition_data.len()),
            };
            for data in topic.partition_data {
                let waiter = wait.waiter(slot);
                let partition = match &found {
                    Ok(topic) => topic.led(data.index),
                    Err(error) => Err(*error),
                };
                let records = data.records.unwrap_or_default();
                let mut result = match partition {
                    Ok(partition) => appender.append(partition, records, waiter, slot),
                    Err(error) => {
                        // This node may be the leader by the time the producer's next batch arrives.
                        if let Some(replica) = found.as_ref().ok().and_then(|topic| topic.hosted(data.index))
                        {
                            replica.note_rejected(&records, error, time.wall_ms);
                        }
                        waiter.settle(error);
                        refused(data.index, error, None)
                    }
                };
                if !result.record_errors.is_empty() {
                    result.record_errors.truncate(record_errors_left);
                    result.record_errors.shrink_to_fit();
                    record_errors_left -= result.record_errors.len();
                }
                reply.partition_responses.push(result);
                slot += 1;
            }
            response.responses.push(reply);
        }
        if acks == Acks::All {
            replicas.storage().request_flush();
        }
        wait.stages().inspect(|stages| stages.queued());
        let opened = appender.transaction.map(|transaction| transaction.opened).unwrap_or_default();
        if !appender.forwarded.is_empty() {
            self.respond_after_forwarding(response, wait, acks, opened, appender.forwarded)
        } else if acks == Acks::None {
            without_response(&response)
        } else {
            self.respond(response, wait, acks, opened)
        }
    }

    /// Responds once all batches are acknowledged.
    fn respond(
        &self,
        mut response: ProduceResponse,
        wait: Arc<ProduceWait>,
        acks: Acks,
        opened: Vec<(usize, AppendResultSlot)>,
    ) -> Outcome {
        let (responder, version, arrived) = (self.responder, self.responder.version, self.began);
        if wait.finish_submitting() {
            fill_verified_results(&mut response, opened);
            settle_errors(&mut response, &wait, version);
            redirect(self.cluster, self.replicas, self.connection, &mut response, version);
            return Outcome::Ready(responder.frame(&response));
        }
        let connection = self.connection.clone();
        connection.keep(|| Handles {
            requests: self.requests.clone(),
            replicas: self.replicas.clone(),
            cluster: self.cluster.clone(),
        });
        // Only `acks=all` is timed: waiting for the leader's own write is not an acknowledgement wait.
        let began = (acks == Acks::All).then(Instant::now);
        Outcome::Pending(Box::pin(async move {
            ProduceCompletion(wait.clone()).await;
            fill_verified_results(&mut response, opened);
            settle_errors(&mut response, &wait, version);
            let Some(node) = connection.kept::<Handles>() else { return responder.frame(&response) };
            if let Some(began) = began {
                let waited_us = u64::try_from(began.elapsed().as_micros()).unwrap_or(u64::MAX);
                node.replicas.counters().ack_wait.observe_us(waited_us);
            }
            redirect(&node.cluster, &node.replicas, &connection, &mut response, version);
            let reply = responder.frame(&response);
            node.requests.produced(responder, arrived, &connection, wait.stages());
            reply
        }))
    }

    /// Like [`Self::respond`], with forwarded batches. Even with `acks=0` the request stays pending, so that its memory
    /// is accounted for, and a failure closes the connection.
    #[cold]
    fn respond_after_forwarding(
        &self,
        mut response: ProduceResponse,
        wait: Arc<ProduceWait>,
        acks: Acks,
        opened: Vec<(usize, AppendResultSlot)>,
        forwarded: Vec<(usize, ForwardedWrite)>,
    ) -> Outcome {
        let (responder, began, connection) = (self.responder, self.began, self.connection.clone());
        let (requests, replicas, cluster) =
            (self.requests.clone(), self.replicas.clone(), self.cluster.clone());
        let is_congested = forwarded.iter().any(|(_, write)| write.is_congested);
        wait.finish_submitting();
        let reply = async move {
            fill_forwarded_results(&mut response, forwarded).await;
            ProduceCompletion(wait.clone()).await;
            requests.record_response(responder, began, &connection);
            if acks == Acks::None {
                let close = matches!(without_response(&response), Outcome::Close(_));
                return Response { close, ..Response::default() };
            }
            fill_verified_results(&mut response, opened);
            settle_errors(&mut response, &wait, responder.version);
            redirect(&cluster, &replicas, &connection, &mut response, responder.version);
            responder.frame(&response)
        };
        match is_congested {
            true => Outcome::Deferred(Box::pin(async { Outcome::Ready(reply.await) })),
            false => Outcome::Pending(Box::pin(reply)),
        }
    }
}

/// Returns the outcome of an `acks=0` request. There is no response, so closing the connection is the only way to
/// signal an error.
fn without_response(response: &ProduceResponse) -> Outcome {
    let mut partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    match partitions.find(|partition| partition.error_code != 0) {
        Some(failed) => Outcome::Close(CloseReason {
            kind: "acks=0 produce failed",
            detail: format!(
                "{:?}",
                ErrorCode::from_code(failed.error_code).unwrap_or(ErrorCode::UnknownServerError)
            ),
        }),
        None => Outcome::NoResponse,
    }
}

fn find_topic(
    requester: RequestContext<'_>,
    replicas: &Replicas,
    topic: &TopicProduceData,
    version: i16,
) -> Result<Arc<Topic>, ErrorCode> {
    let may_write = |name: &str| requester.may(Operation::Write, ResourceKind::Topic, name);
    let found = if version >= BY_ID_FROM {
        let found = replicas.topics().by_id(topic.topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        if !may_write(&found.name) {
            return Err(ErrorCode::TopicAuthorizationFailed);
        }
        found
    } else if may_write(&topic.name) {
        replicas.topics().by_name(&topic.name).ok_or(ErrorCode::UnknownTopicOrPartition)?
    } else {
        return Err(ErrorCode::TopicAuthorizationFailed);
    };
    // Only the group coordinator writes to the offsets topic. A client's record there would be read as a commit.
    if found.is_internal() { Err(ErrorCode::InvalidTopicException) } else { Ok(found) }
}

/// The additional state of a request with a transactional id.
struct TransactionalProduce<'a> {
    id: Arc<str>,
    /// Whether this request adds partitions to the transaction.
    joins: bool,
    transactions: &'a Arc<Transactions>,
    /// The outcomes of batches that await verification, by index in the request.
    opened: Vec<(usize, AppendResultSlot)>,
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
    fn refusal() -> RecordError {
        let message = "The earlier batches of this request decompress to over 256 MiB. Retry this batch.";
        RecordError { code: ErrorCode::NotEnoughReplicas, message: message.to_owned(), records: Vec::new() }
    }
}

/// Validates and appends the batches of one request.
struct BatchAppender<'a> {
    version: i16,
    replicas: &'a Replicas,
    acks: Acks,
    time: AppendTime,
    transaction: Option<TransactionalProduce<'a>>,
    /// The batches that failed schema validation, by index in the request.
    refusals: SchemaRejections,
    expansion: Expansion,
    connection: &'a ConnectionContext,
    links: &'a Links,
    timeout_ms: i32,
    /// The batches that go to a link's source, by index in the request.
    forwarded: Vec<(usize, ForwardedWrite)>,
}

impl BatchAppender<'_> {
    /// Appends the batch at index `slot` of the request.
    fn append(
        &mut self,
        partition: &Arc<Partition>,
        records: Bytes,
        waiter: ProduceWaiter,
        slot: usize,
    ) -> PartitionProduceResponse {
        let Self { version, replicas, acks, time, connection, .. } = *self;
        let Self { transaction, refusals, expansion, .. } = self;
        let refusal = if refusals.is_empty() { None } else { refusals.remove(&slot) };
        let index = partition.index;
        let settings = partition.settings();
        let checked = match refusal {
            Some(refusal) => Err(refusal),
            None if expansion.bytes > Expansion::MAX => Err(Expansion::refusal()),
            None => validate_produce(records.clone(), &settings.produce_rules(version), time.wall_ms),
        };
        let batch = match checked {
            Ok(batch) => batch,
            Err(error) => {
                // The batch cannot be validated now, and the producer will retry.
                if error.code == ErrorCode::NotEnoughReplicas {
                    partition.note_rejected(&records, error.code, time.wall_ms);
                } else {
                    expansion.add_rejected(&records, settings.produce_rules(version).max_decompressed_bytes);
                }
                waiter.settle(error.code);
                replicas.counters().rejected_batches.inc();
                return PartitionProduceResponse {
                    record_errors: error
                        .records
                        .into_iter()
                        .map(|issue| BatchIndexAndErrorMessage {
                            batch_index: issue.batch_index,
                            batch_index_error_message: Some(Str::from(issue.message)),
                        })
                        .collect(),
                    ..refused(index, error.code, Some(error.message))
                };
            }
        };
        expansion.bytes += batch.uncompressed_size.saturating_sub(records.len() as u64);
        if partition.write_source() == WriteSource::Link {
            waiter.settle(ErrorCode::None);
            return self.forward(partition, &records, slot);
        }
        let (size, count) = (batch.size(), batch.count());
        let bytes = if batch.rewritten { batch.to_bytes(0, 0) } else { records };
        let principal = || connection.limited_principal();
        if batch.header.attributes.is_transactional() {
            let Some(transaction) = transaction else {
                // No transactional id was authorized. If the batch's producer has an open transaction, the batch would
                // become part of it.
                let error = ErrorCode::TransactionalIdAuthorizationFailed;
                waiter.settle(error);
                replicas.counters().rejected_batches.inc();
                let message = "A transactional batch requires a transactional id in the request.";
                return refused(index, error, Some(message.to_owned()));
            };
            let opened = AppendResultSlot::default();
            transaction.opened.push((slot, opened.clone()));
            let pending = TransactionalAppend {
                transactional_id: transaction.id.clone(),
                joins: transaction.joins,
                producer: producer(batch.header.producer_id, batch.header.producer_epoch),
                partition: partition.clone(),
                batch: bytes,
                count,
                acks,
                waiter,
                time,
                opened,
                principal: None,
            };
            transaction.transactions.open(pending, &principal);
            return PartitionProduceResponse { index, ..PartitionProduceResponse::default() };
        }
        let sender = BatchSender { principal: Some(&principal), ..BatchSender::default() };
        let appended = partition.append(bytes, acks, sender, waiter, time);
        if appended.is_ok() {
            replicas.on_appended(partition, acks, size, count);
        }
        partition_response(index, appended)
    }

    #[cold]
    fn forward(
        &mut self,
        partition: &Arc<Partition>,
        records: &Bytes,
        slot: usize,
    ) -> PartitionProduceResponse {
        let principal = || self.connection.limited_principal();
        match self.links.forwarder().forward(partition, records, self.timeout_ms, self.time, &principal) {
            Ok(write) => {
                self.forwarded.push((slot, write));
                PartitionProduceResponse { index: partition.index, ..PartitionProduceResponse::default() }
            }
            Err(error) => forwarded_response(partition.index, Err(error)),
        }
    }
}

fn forwarded_response(index: i32, result: Result<ForwardAck, ForwardError>) -> PartitionProduceResponse {
    match result {
        Ok(ack) => PartitionProduceResponse {
            index,
            base_offset: ack.base_offset,
            log_append_time_ms: ack.log_append_time,
            log_start_offset: ack.log_start_offset,
            ..PartitionProduceResponse::default()
        },
        Err(ForwardError { code, message, log_start_offset }) => {
            PartitionProduceResponse { log_start_offset, ..refused(index, code, Some(message)) }
        }
    }
}

async fn fill_forwarded_results(response: &mut ProduceResponse, forwarded: Vec<(usize, ForwardedWrite)>) {
    let mut partitions: Vec<_> =
        response.responses.iter_mut().flat_map(|topic| &mut topic.partition_responses).collect();
    for (slot, write) in forwarded {
        let result = write.committed().await;
        if let Some(partition) = partitions.get_mut(slot) {
            **partition = forwarded_response(partition.index, result);
        }
    }
}

fn partition_response(
    index: i32,
    appended: Result<LogAppendInfo, PartitionAppendError>,
) -> PartitionProduceResponse {
    match appended {
        Ok(appended) => PartitionProduceResponse {
            index,
            base_offset: appended.base_offset,
            log_append_time_ms: appended.log_append_time,
            log_start_offset: appended.log_start_offset,
            ..PartitionProduceResponse::default()
        },
        Err(error) => refused(index, error.error_code(), Some(error.to_string())),
    }
}

/// Fills in the results of batches that waited for transaction verification. Batches that were never appended are
/// reported through their waiters.
fn fill_verified_results(response: &mut ProduceResponse, opened: Vec<(usize, AppendResultSlot)>) {
    if opened.is_empty() {
        return;
    }
    let mut partitions = response.responses.iter_mut().flat_map(|topic| &mut topic.partition_responses);
    let mut next = 0;
    for (slot, opened) in opened {
        let Some(partition) = partitions.nth(slot - next) else { return };
        next = slot + 1;
        if let Some(appended) = opened.lock().take() {
            *partition = partition_response(partition.index, appended);
        }
    }
}

fn refused(index: i32, error: ErrorCode, message: Option<String>) -> PartitionProduceResponse {
    PartitionProduceResponse {
        index,
        error_code: error.code(),
        base_offset: -1,
        log_start_offset: -1,
        error_message: message.map(Str::from),
        ..PartitionProduceResponse::default()
    }
}

fn refuse_all(request: ProduceRequest, error: ErrorCode) -> ProduceResponse {
    let topics = request.topic_data.into_iter().map(|topic| TopicProduceResponse {
        name: topic.name,
        topic_id: topic.topic_id,
        partition_responses: topic
            .partition_data
            .iter()
            .map(|data| refused(data.index, error, None))
            .collect(),
    });
    ProduceResponse { responses: topics.collect(), ..ProduceResponse::default() }
}

/// Fills in the errors of appends that were accepted but failed later, mapped to the codes that clients of `version`
/// know.
fn settle_errors(response: &mut ProduceResponse, wait: &ProduceWait, version: i16) {
    let partitions = response.responses.iter_mut().flat_map(|topic| &mut topic.partition_responses);
    for (slot, partition) in partitions.enumerate() {
        let error = wait.error(slot);
        if !error.is_ok() && partition.error_code == 0 {
            *partition = refused(partition.index, error, None);
        }
        partition.error_code = code_in(ApiKey::Produce, version, partition.error_code);
    }
}

/// Redirects the producer to the current leaders of the partitions that failed here.
#[inline]
fn redirect(
    cluster: &Cluster,
    replicas: &Replicas,
    connection: &ConnectionContext,
    response: &mut ProduceResponse,
    version: i16,
) {
    let mut all = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    if all.any(|partition| partition.error_code != 0) {
        disclaim_leadership(cluster, replicas, response, version);
        name_leaders(cluster, connection, response, version);
    }
}

/// Clients do not refresh their metadata on `NOT_ENOUGH_REPLICAS`, so only a leader that is sure of its leadership may
/// respond with it. Followers become unreachable up to a session timeout before this node counts as isolated.
#[cold]
fn disclaim_leadership(cluster: &Cluster, replicas: &Replicas, response: &mut ProduceResponse, version: i16) {
    const SHORTAGES: [ErrorCode; 2] = [ErrorCode::NotEnoughReplicas, ErrorCode::NotEnoughReplicasAfterAppend];
    let is_shortage = |code: i16| SHORTAGES.iter().any(|shortage| shortage.code() == code);
    let mut all = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    if !all.any(|partition| is_shortage(partition.error_code)) || !cluster.can_be_outvoted() {
        return;
    }
    let (is_isolated, now_ms) = (cluster.is_isolated(), cluster.now_ms());
    for topic in &mut response.responses {
        let known = match version >= BY_ID_FROM {
            true => replicas.topics().by_id(topic.topic_id),
            false => replicas.topics().by_name(&topic.name),
        };
        for failed in topic.partition_responses.iter_mut().filter(|one| is_shortage(one.error_code)) {
            let hosted = known.as_ref().and_then(|topic| topic.hosted(failed.index));
            if is_isolated || hosted.is_none_or(|partition| partition.may_be_deposed(now_ms)) {
                *failed = refused(failed.index, ErrorCode::NotLeaderOrFollower, None);
            }
        }
    }
}

/// Adds the current leader, if known, for partitions that this node does not lead.
fn name_leaders(
    cluster: &Cluster,
    connection: &ConnectionContext,
    response: &mut ProduceResponse,
    version: i16,
) {
    let misled =
        |partition: &PartitionProduceResponse| partition.error_code == ErrorCode::NotLeaderOrFollower.code();
    let mut all = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    if !all.any(misled) {
        return;
    }
    if cluster.is_isolated() {
        connection.note_refused();
        return;
    }
    if version < LEADERS_FROM {
        return;
    }
    let image = cluster.image();
    let mut hints = LeaderHints::new(cluster.gone_nodes(&image));
    for topic in &mut response.responses {
        let known =
            if version >= BY_ID_FROM { image.topic_by_id(&topic.topic_id) } else { image.topic(&topic.name) };
        let known = known.map(|topic| &**topic);
        for partition in topic.partition_responses.iter_mut().filter(|partition| misled(partition)) {
            if let Some((leader_id, leader_epoch)) = hints.leader(&image, known, partition.index) {
                partition.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
            }
        }
    }
    let addresses = hints.addresses(cluster, &image, connection).into_iter();
    let endpoint = |Address { id, host, port, rack, .. }| NodeEndpoint {
        node_id: id,
        host: Str::from(host),
        port,
        rack: rack.map(Str::from),
    };
    response.node_endpoints = addresses.map(endpoint).collect();
}
