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

mod batches;
mod leaders;
mod response;
mod results;

use std::sync::Arc;

use chronik_access::{Operation, ResourceKind};
use chronik_base::{BoxFuture, ErrorCode};
use chronik_links::Links;
use chronik_partitions::{Acks, ProduceWait, Replicas, Topic, WriteSource};
use chronik_protocol::messages::produce::{
    ProduceRequest, ProduceResponse, TopicProduceData, TopicProduceResponse,
};
use chronik_security::access::RequestContext;
use tokio::time::Instant;

use self::batches::BatchAppender;
use self::leaders::BY_ID_FROM;
use self::response::{PendingResponse, count_errors};
use self::results::rejected;
use super::transaction_requests::may_write;
use crate::call::{Call, Responder};
use crate::connection::KafkaConnection;
use crate::outcome::Outcome;
use crate::schemas::{SchemaReferences, SchemaRejections, SchemaValidation};

pub(crate) fn handle(call: &Call<'_>, request: ProduceRequest, connection: &Arc<KafkaConnection>) -> Outcome {
    // Later steps count without the request's header.
    connection.traffic(call.client_id.as_ref());
    let Some(acks) = Acks::from_wire(request.acks) else {
        return reject_all(call, request, connection, ErrorCode::InvalidRequiredAcks);
    };
    if let Some(id) = &request.transactional_id
        && let Err(error) = may_write(call.requester, id)
    {
        return reject_all(call, request, connection, error);
    }
    let parts = &connection.parts;
    let find = |topic| find_topic(call.requester, &parts.replicas, topic, call.version);
    let topics = request.topic_data.iter().map(find).collect();
    let produce = AuthorizedProduce { responder: call.responder, began: call.began, acks, request, topics };

    let promotion = match parts.links.forwarder().has_promotions() {
        true => produce.promotion_wait(&parts.links),
        false => None,
    };
    let validation = match produce.topics.iter().flatten().any(|topic| topic.wants_schemas()) {
        true => parts.schemas.check(produce.schema_references(&parts.links)),
        false => SchemaValidation::Now(SchemaRejections::new()),
    };
    match (validation, promotion) {
        (SchemaValidation::Now(rejections), None) => produce.append(connection, rejections),
        (validation, promotion) => produce.append_later(connection.clone(), validation, promotion),
    }
}

/// A request whose topics have been looked up and authorized.
struct AuthorizedProduce {
    responder: Responder,
    began: Instant,
    acks: Acks,
    request: ProduceRequest,
    /// In request order.
    topics: Vec<Result<Arc<Topic>, ErrorCode>>,
}

impl AuthorizedProduce {
    /// Appends each batch, and responds once all are acknowledged.
    fn append(self, connection: &Arc<KafkaConnection>, rejections: SchemaRejections) -> Outcome {
        let Self { responder, began, acks, request, topics } = self;
        let parts = &connection.parts;
        let batches = request.topic_data.iter().map(|topic| topic.partition_data.len()).sum();
        let wait = ProduceWait::timed(batches, parts.requests.stages(began));
        let mut appender =
            BatchAppender::new(connection, &request, responder.version, acks, rejections, &wait);
        let responses = request.topic_data.into_iter().zip(&topics).map(|(topic, found)| {
            let mut partition_responses = Vec::with_capacity(topic.partition_data.len());
            for batch in topic.partition_data {
                partition_responses.push(appender.append(found, batch));
            }
            TopicProduceResponse { name: topic.name, topic_id: topic.topic_id, partition_responses }
        });
        let body = ProduceResponse { responses: responses.collect(), ..ProduceResponse::default() };
        let late = appender.finish();
        if acks == Acks::All {
            parts.replicas.storage().request_flush();
        }
        wait.stages().inspect(|stages| stages.queued());
        PendingResponse { responder, began, acks, body, wait, late }.send(connection)
    }

    /// Appends once the schemas are known and `promotion` has ended. The connection's later requests wait too.
    #[cold]
    fn append_later(
        self,
        connection: Arc<KafkaConnection>,
        validation: SchemaValidation,
        promotion: Option<BoxFuture<()>>,
    ) -> Outcome {
        Outcome::Deferred(Box::pin(async move {
            let rejections = match validation {
                SchemaValidation::Now(rejections) => rejections,
                SchemaValidation::Deferred(rejections) => rejections.await,
            };
            if let Some(promotion) = promotion {
                promotion.await;
            }
            let outcome = self.append(&connection, rejections);
            connection.parts.replicas.storage().write();
            outcome
        }))
    }

    #[cold]
    fn promotion_wait(&self, links: &Links) -> Option<BoxFuture<()>> {
        let topics = self.topics.iter().flatten().map(|topic| topic.id).collect();
        links.forwarder().promotion_wait(topics, self.request.timeout_ms)
    }

    /// Returns the schemas referenced by each batch, by batch index, for topics with schema validation.
    fn schema_references(&self, links: &Links) -> Vec<(usize, SchemaReferences)> {
        let mut references = Vec::new();
        let batches = self.request.topic_data.iter().zip(&self.topics).flat_map(|(of_topic, topic)| {
            of_topic.partition_data.iter().map(move |data| (topic.as_ref().ok(), data))
        });
        for (slot, (topic, data)) in batches.enumerate() {
            let partition = topic.and_then(|topic| Some((topic, topic.led(data.index).ok()?)));
            if let Some((topic, partition)) = partition
                && let Some(records) = &data.records
                && let settings = partition.settings()
                && let Some(rule) = settings.schema_rule
            {
                let read =
                    SchemaReferences::read(rule, &topic.name, records, settings.max_decompressed_bytes());
                references.extend(read.map(|mut read| {
                    read.awaits_link = partition.write_source() == WriteSource::Link
                        && links.forwarder().awaits_schemas(topic.id);
                    (slot, read)
                }));
            }
        }
        references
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
    } else {
        // Each conversion validates the name again.
        let name = topic.name.as_str();
        if !may_write(name) {
            return Err(ErrorCode::TopicAuthorizationFailed);
        }
        replicas.topics().by_name(name).ok_or(ErrorCode::UnknownTopicOrPartition)?
    };
    // Only the group coordinator writes to the offsets topic. A client's record there would be read as a commit.
    if found.is_internal() { Err(ErrorCode::InvalidTopicException) } else { Ok(found) }
}

#[cold]
fn reject_all(
    call: &Call<'_>,
    request: ProduceRequest,
    connection: &KafkaConnection,
    error: ErrorCode,
) -> Outcome {
    let topics = request.topic_data.into_iter().map(|topic| TopicProduceResponse {
        name: topic.name,
        topic_id: topic.topic_id,
        partition_responses: topic
            .partition_data
            .iter()
            .map(|data| rejected(data.index, error, None))
            .collect(),
    });
    let response = ProduceResponse { responses: topics.collect(), ..ProduceResponse::default() };
    count_errors(connection, &response, call.version);
    call.ready(&response)
}
