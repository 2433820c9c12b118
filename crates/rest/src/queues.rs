//! `/v1/queues/{group}/{topic}`: a share group as a work queue (KIP-932).
//!
//! The routes keep no state. Each receive acquires records under a new member id, which the receipts carry, so any node
//! can acknowledge them.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use chronik_access::{Operation as Right, ResourceKind};
use chronik_base::{ErrorCode, TopicId};
use chronik_client::{AcknowledgeType, Acknowledgement, AcquiredPartition, ClientError, ShareReader};
use chronik_http::axum::extract::State;
use chronik_http::axum::extract::rejection::BytesRejection;
use chronik_http::axum::http::StatusCode;
use chronik_http::axum::response::Response;
use chronik_http::schemars::JsonSchema;
use chronik_http::{
    ApiError, Base64Record, CallerPresence, Json, MemoryLease, MemoryShortfall, Operation, Path, Query,
    Requester, ResponseText, Routes,
};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout_at};

use crate::client::{authorize_topic, client_of};
use crate::fetched::{CopiedRecord, RecordRenderer, TailRecord};
use crate::state::SharedRestState;

/// The maximum records per receive, and receipts per request. They fit the default `http.request.max.bytes`.
const RECORDS_MAX: u16 = 500;

/// A receive acquires this many records first, and from their size estimates how many more fit into [`TARGET_BYTES`].
/// A fetch limits only the compressed size.
const SAMPLE_RECORDS: usize = 8;
const TARGET_BYTES: usize = 4 << 20;

/// Records beyond this size of a response are returned to the queue.
const RESPONSE_BYTES_MAX: usize = 16 << 20;

/// The maximum wait of a receive.
const WAIT_MAX: Duration = Duration::from_secs(20);

/// How long a receive continues after its wait, while it acquires only offsets without records.
const GAP_GRACE: Duration = Duration::from_secs(1);

/// The longest delay of a release: a year.
const DELAY_MS_MAX: u64 = 365 * 24 * 3_600_000;

/// The maximum length of a share group's member id.
const MEMBER_ID_BYTES_MAX: usize = 36;

/// The maximum number of failures that an error names.
const FAILURES_SHOWN: usize = 10;

type QueuePath = Path<(String, String)>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ReceiveQuery {
    limit: Option<u16>,
    #[serde(default)]
    timeout: u32,
    #[serde(default)]
    base64: bool,
}

/// The records that are now locked for the caller.
#[derive(JsonSchema)]
#[expect(dead_code, reason = "describes the JSON that `receive` writes record by record")]
struct ReceivedRecords {
    /// Empty if none was available in time.
    records: Vec<QueueRecord>,
    /// After this many milliseconds, records that were neither acknowledged nor extended are delivered again.
    lock_timeout_ms: i32,
}

/// A record of a queue.
#[derive(Serialize, JsonSchema)]
struct QueueRecord {
    /// Identifies this delivery when it is acknowledged, released, rejected or extended.
    receipt: String,
    /// 1 for the first delivery.
    delivery_count: i16,
    #[serde(flatten)]
    record: TailRecord,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ReceiptList {
    /// Up to 500 receipts. Those of one receive and partition succeed or fail together.
    receipts: Vec<String>,
    /// For `release` only: the milliseconds until the next delivery, up to a year. It replaces the group's backoff.
    delay_ms: Option<u64>,
}

#[derive(Serialize, JsonSchema)]
struct ReceiptsApplied {
    /// The number of distinct receipts.
    applied: usize,
    /// The new duration of extended locks, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    lock_timeout_ms: Option<i32>,
}

/// One delivery of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Receipt<'a> {
    member_id: &'a str,
    topic_id: TopicId,
    partition: i32,
    offset: i64,
}

impl fmt::Display for Receipt<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}.{}", self.member_id, self.topic_id, self.partition, self.offset)
    }
}

impl<'a> Receipt<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let mut parts = text.splitn(4, '.');
        Some(Self {
            member_id: parts.next().filter(|id| (1..=MEMBER_ID_BYTES_MAX).contains(&id.len()))?,
            topic_id: parts.next()?.parse().ok()?,
            partition: parts.next()?.parse().ok().filter(|partition| *partition >= 0)?,
            offset: parts.next()?.parse().ok().filter(|offset| *offset >= 0)?,
        })
    }

    fn with(self, r#type: AcknowledgeType) -> Acknowledgement {
        Acknowledgement {
            partition: self.partition,
            first_offset: self.offset,
            last_offset: self.offset,
            r#type,
        }
    }
}

pub(crate) fn add(mut routes: Routes<SharedRestState>) -> Routes<SharedRestState> {
    let of_queue = |path, id, about| {
        Operation::post(path, id, about)
            .writes_data()
            .recorded_by_cluster()
            .path::<String>("group", "The share group, which is created on first use")
            .path::<String>("topic", "The topic")
            .refuses(404, "The topic does not exist, or the group is not a share group")
    };
    routes = routes.add(
        of_queue("/v1/queues/{group}/{topic}/receive", "receive_records", "Receives and locks records")
            .query::<u16>("limit", "The maximum number of records, from 1 (the default) to 500")
            .query::<u32>(
                "timeout",
                "How long to wait for a record, in ms; 0 by default, and capped at 20,000",
            )
            .query::<bool>("base64", Base64Record::ABOUT)
            .responds::<ReceivedRecords>("The records"),
        receive,
    );
    use AcknowledgeType::{Accept, Reject, Release, Renew};
    for (path, id, about, r#type) in [
        ("/v1/queues/{group}/{topic}/acknowledge", "acknowledge_records", "Completes records", Accept),
        (
            "/v1/queues/{group}/{topic}/release",
            "release_records",
            "Returns records for another delivery",
            Release,
        ),
        ("/v1/queues/{group}/{topic}/reject", "reject_records", "Discards or dead-letters records", Reject),
        ("/v1/queues/{group}/{topic}/extend", "extend_locks", "Renews the locks of records", Renew),
    ] {
        routes = routes.add(
            of_queue(path, id, about)
                .body::<ReceiptList>("The receipts of the records")
                .responds::<ReceiptsApplied>("All receipts were applied")
                .refuses(409, "A record's lock has expired, or its receipt was already used"),
            move |requester, path, body| acknowledge(r#type, requester, path, body),
        );
    }
    routes
}

/// Maps a failed request of a queue to an HTTP error.
fn refusal(error: ClientError) -> ApiError {
    // A group that does not exist is created.
    let is_of_other_type = error.code() == Some(ErrorCode::GroupIdNotFound);
    let error = crate::client::refusal(error);
    if !is_of_other_type {
        return error;
    }
    error.hint(
        "a group of another type has this name: use another name, or delete that group with `chronik group delete` \
         and create a share group with `chronik group reset-offsets --share`",
    )
}

/// Rejects a receive whose body has content, which would be ignored.
fn check_no_body(body: Result<Bytes, BytesRejection>) -> Result<(), ApiError> {
    let is_empty = |body: Bytes| {
        let content = || body.iter().filter(|byte| !byte.is_ascii_whitespace());
        content().next().is_none() || content().eq(b"{}") || content().eq(b"null")
    };
    if body.is_ok_and(is_empty) {
        return Ok(());
    }
    Err(ApiError::new(StatusCode::BAD_REQUEST, "bad_body", "a receive has no request body")
        .hint("use the query parameters `limit` and `timeout`, as in receive?limit=10&timeout=20000"))
}

async fn open(requester: &Requester, group: &str, topic: &str) -> Result<ShareReader, ApiError> {
    if !requester.rights.may(Right::Read, ResourceKind::Group, group) {
        let message =
            format!("{} is not authorized to {} the group {group:?}", requester.principal, Right::Read);
        return Err(ApiError::new(StatusCode::FORBIDDEN, "group_authorization_failed", message)
            .hint(requester.rights.denial_cause(Right::Read, ResourceKind::Group, group).remedy()));
    }
    authorize_topic(requester, Right::Read, topic)?;
    ShareReader::within(&client_of(requester), group, topic).await.map_err(refusal)
}

async fn receive(
    State(shared): State<SharedRestState>,
    requester: Requester,
    caller: CallerPresence,
    Path((group, topic)): QueuePath,
    Query(query): Query<ReceiveQuery>,
    body: Result<Bytes, BytesRejection>,
) -> Result<Response, ApiError> {
    let limit = query.limit.unwrap_or(1);
    if !(1..=RECORDS_MAX).contains(&limit) {
        let message = format!("limit is {limit}: expected 1 to {RECORDS_MAX}");
        return Err(ApiError::new(StatusCode::BAD_REQUEST, "bad_parameter", message));
    }
    // The response must precede the request timeout, which would discard acquired records.
    let wait_max = WAIT_MAX.min(requester.rights.read_time_limit() * 2 / 3);
    let deadline = Instant::now() + Duration::from_millis(query.timeout.into()).min(wait_max);
    let respond_by = Instant::now() + requester.rights.read_time_limit() * 5 / 6;
    let mut reader = open(&requester, &group, &topic).await?;
    check_no_body(body)?;
    let mut delivery = QueueDelivery {
        renderer: RecordRenderer::new(&shared.registry, &requester, &topic, query.base64),
        memory: &requester.memory,
        respond_by,
        held: Vec::new(),
        text: ResponseText::default(),
        has_redelivery: false,
    };
    delivery.text.push_str(r#"{"records":["#);
    let (limit, sample) = (usize::from(limit), usize::from(limit).min(SAMPLE_RECORDS));
    loop {
        let fetched = reader.fetch(sample as i32, deadline.saturating_duration_since(Instant::now())).await;
        let lock_timeout_ms = reader.lock_timeout_ms();
        // Records may follow offsets that had none, such as transaction markers.
        let has_acquired = fetched.as_ref().is_ok_and(|acquired| !acquired.is_empty());
        let grace = if has_acquired { GAP_GRACE } else { Duration::ZERO };
        let outcome = match fetched {
            Ok(acquired) => delivery.add(&mut reader, &acquired, limit).await,
            Err(error) => Err(error),
        };
        let count = delivery.held.len();
        if count > 0 {
            let fitting = TARGET_BYTES / delivery.text.unsent_bytes().div_ceil(count).max(1);
            let more = limit.min(fitting).saturating_sub(count);
            // A second fetch would exceed the size that a redelivery's response may have.
            if more > 0 && outcome.is_ok() && !delivery.has_redelivery {
                // The casts are exact: `count + more` is at most `limit`.
                let acquired = reader.fetch_more(count as i32, more as i32).await;
                // The next receive reports an unreadable batch.
                let _ = delivery.add(&mut reader, &acquired, limit).await;
            }
        }
        if caller.has_left() {
            give_back(&mut reader, std::mem::take(&mut delivery.held)).await;
        }
        let is_last = caller.ends_wait() || Instant::now() >= deadline + grace;
        match outcome {
            Err(error) if count == 0 && (is_last || !ShareReader::may_retry(&error)) => {
                return Err(refusal(error));
            }
            _ if count > 0 || is_last => {
                delivery.text.push_str(&format!(r#"],"lock_timeout_ms":{lock_timeout_ms}}}"#));
                return Ok(delivery.text.respond("application/json", &requester.memory));
            }
            _ => {}
        }
    }
}

/// The records of a receive's response.
struct QueueDelivery<'a> {
    renderer: RecordRenderer<'a>,
    memory: &'a MemoryLease,
    /// Records that still wait for memory then are returned to the queue.
    respond_by: Instant,
    /// What returns each record to the queue.
    held: Vec<Acknowledgement>,
    text: ResponseText,
    has_redelivery: bool,
}

/// The acquired records that fit a response.
struct AcquiredCopies {
    /// Each record with its delivery count.
    records: Vec<(CopiedRecord, i16)>,
    bytes: usize,
    outcomes: Vec<Acknowledgement>,
    read: Result<(), ClientError>,
    shortfall: Option<MemoryShortfall>,
}

impl QueueDelivery<'_> {
    async fn copy(&self, acquired: &[AcquiredPartition], limit: usize) -> AcquiredCopies {
        let (mut records, mut bytes, mut shortfall) = (Vec::new(), 0, None);
        let (mut outcomes, mut read) = (Vec::new(), Ok(()));
        for one in acquired {
            let _turn = one.batches.decompression_turn().await;
            read = read.and(one.visit(&mut outcomes, &mut |record, delivery_count| {
                if self.text.unsent_bytes() + bytes >= RESPONSE_BYTES_MAX
                    || self.held.len() + records.len() >= limit
                {
                    return false;
                }
                let copy = CopiedRecord::of(one.partition, record, self.memory);
                let Ok(copy) = copy.inspect_err(|missing| shortfall = Some(*missing)) else { return false };
                bytes += copy.bytes;
                records.push((copy, delivery_count));
                true
            }));
        }
        AcquiredCopies { records, bytes, outcomes, read, shortfall }
    }

    /// Renders the acquired records, up to `limit` in all. Returns those that do not fit, and acknowledges gaps.
    async fn add(
        &mut self,
        reader: &mut ShareReader,
        acquired: &[AcquiredPartition],
        limit: usize,
    ) -> Result<(), ClientError> {
        let mut copies = self.copy(acquired, limit).await;
        if let Some(shortfall) =
            copies.shortfall.filter(|_| self.held.is_empty() && copies.records.is_empty())
            && timeout_at(self.respond_by, self.memory.wait_for(shortfall)).await.is_ok()
        {
            copies = self.copy(acquired, limit).await;
        }
        let AcquiredCopies { records, mut bytes, mut outcomes, read, .. } = copies;
        // The caller decides about the records that it gets.
        outcomes.retain(|outcome| outcome.r#type != AcknowledgeType::Accept);
        // An unreadable batch must reach the delivery limit.
        for outcome in
            outcomes.iter_mut().filter(|one| one.r#type == AcknowledgeType::Release && read.is_ok())
        {
            outcome.r#type = AcknowledgeType::Undelivered;
        }
        for (copy, delivery_count) in records {
            let (member_id, topic_id) = (reader.member_id(), reader.topic_id());
            let receipt = Receipt { member_id, topic_id, partition: copy.partition, offset: copy.offset };
            self.has_redelivery |= delivery_count > 1;
            // A few encoded bytes may decode to a long value.
            if self.text.unsent_bytes() >= RESPONSE_BYTES_MAX {
                outcomes.push(receipt.with(AcknowledgeType::Undelivered));
                continue;
            }
            bytes -= copy.bytes;
            match timeout_at(self.respond_by, self.renderer.render(copy)).await {
                Ok(Some(record)) => {
                    self.text.push_str(if self.held.is_empty() { "" } else { "," });
                    self.text.push_json(&QueueRecord {
                        receipt: receipt.to_string(),
                        delivery_count,
                        record,
                    });
                    self.held.push(receipt.with(AcknowledgeType::Undelivered));
                }
                Ok(None) => outcomes.push(receipt.with(AcknowledgeType::Release)),
                Err(_) => outcomes.push(receipt.with(AcknowledgeType::Undelivered)),
            }
            self.memory.settle(bytes + self.text.held_bytes());
        }
        give_back(reader, outcomes).await;
        read
    }
}

/// Acknowledges offsets that the caller does not get. If this fails, their locks expire.
async fn give_back(reader: &mut ShareReader, mut outcomes: Vec<Acknowledgement>) {
    let failed = reader.acknowledge(&outcomes).await;
    // A leader of version 0.2.0 can only release them.
    outcomes.retain(|one| {
        failed.iter().any(|(partition, error)| {
            *partition == one.partition && error.code() == Some(ErrorCode::InvalidRequest)
        })
    });
    for outcome in outcomes.iter_mut().filter(|one| one.r#type == AcknowledgeType::Undelivered) {
        outcome.r#type = AcknowledgeType::Release;
    }
    reader.acknowledge(&outcomes).await;
}

async fn acknowledge(
    r#type: AcknowledgeType,
    requester: Requester,
    Path((group, topic)): QueuePath,
    Json(ReceiptList { receipts, delay_ms }): Json<ReceiptList>,
) -> Result<Json<ReceiptsApplied>, ApiError> {
    if receipts.len() > RECORDS_MAX.into() {
        let message = format!("{} receipts exceed the limit of {RECORDS_MAX}", receipts.len());
        return Err(ApiError::new(StatusCode::BAD_REQUEST, "bad_body", message).hint("split the request"));
    }
    let r#type = match (r#type, delay_ms) {
        (_, None) => r#type,
        (AcknowledgeType::Release, Some(..=DELAY_MS_MAX)) => AcknowledgeType::ReleaseAfter,
        (_, Some(delay_ms)) => {
            let message =
                format!("delay_ms is {delay_ms}: only release has a delay, of at most {DELAY_MS_MAX} ms");
            return Err(ApiError::new(StatusCode::BAD_REQUEST, "bad_body", message));
        }
    };
    let mut reader = open(&requester, &group, &topic).await?;
    reader.release_delay_ms = delay_ms.unwrap_or(0).cast_signed();
    let mut by_member: BTreeMap<&str, Vec<Acknowledgement>> = BTreeMap::new();
    for (at, text) in receipts.iter().enumerate() {
        let Some(receipt) = Receipt::parse(text).filter(|receipt| receipt.topic_id == reader.topic_id())
        else {
            let message = format!("receipt {at} is not a receipt of the topic {topic:?}");
            return Err(ApiError::new(StatusCode::BAD_REQUEST, "bad_receipt", message)
                .hint("send the `receipt` of a received record unchanged, to the path that it came from; receipts from \
                 before the topic was deleted and recreated are invalid"));
        };
        let of_member = by_member.entry(receipt.member_id).or_default();
        if !of_member.contains(&receipt.with(r#type)) {
            of_member.push(receipt.with(r#type));
        }
    }
    let (mut total, mut failed, mut cause) = (0, Vec::new(), None);
    for (member_id, acknowledgements) in by_member {
        reader.set_member_id(member_id);
        total += acknowledgements.len();
        for (partition, error) in reader.acknowledge(&acknowledgements).await {
            let of_partition = acknowledgements.iter().filter(|one| one.partition == partition);
            failed.extend(of_partition.map(|one| format!("{partition}:{}", one.first_offset)));
            cause.get_or_insert(error);
        }
    }
    match cause {
        Some(cause) if delay_ms.is_some() && cause.code() == Some(ErrorCode::InvalidRequest) => {
            Err(not_applied(cause, &failed, total)
                .hint("after an upgrade, delay_ms needs `chronik cluster upgrade finalize`"))
        }
        Some(cause) => Err(not_applied(cause, &failed, total)),
        None => {
            let lock_timeout_ms =
                (r#type == AcknowledgeType::Renew && total > 0).then(|| reader.lock_timeout_ms());
            Ok(Json(ReceiptsApplied { applied: total, lock_timeout_ms }))
        }
    }
}

/// Builds the error for the records in `failed`, each of which is `PARTITION:OFFSET`.
fn not_applied(cause: ClientError, failed: &[String], total: usize) -> ApiError {
    let shown = failed.get(..FAILURES_SHOWN).unwrap_or(failed).join(", ");
    let more = if failed.len() > FAILURES_SHOWN { ", ..." } else { "" };
    let message = format!(
        "{} of {total} receipts were not applied (partition:offset {shown}{more}): {cause}",
        failed.len()
    );
    if cause.code() == Some(ErrorCode::InvalidRecordState) {
        return ApiError::new(StatusCode::CONFLICT, "invalid_record_state", message).hint(
            "the receipt was already used, or the lock was lost and the record is delivered again; extend locks \
             in time, or raise the group's share.record.lock.duration.ms. An offset reset also invalidates locks",
        );
    }
    let error = refusal(cause);
    ApiError::new(error.status(), &error.body().code, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_receipt_identifies_its_delivery() {
        let receipt =
            Receipt { member_id: "m-1", topic_id: TopicId::METADATA_TOPIC, partition: 2, offset: 7 };
        let text = &receipt.to_string();
        assert_eq!(Receipt::parse(text), Some(receipt));
        let long = text.replace("m-1", &"m".repeat(37));
        for wrong in ["", &long, &text.replace("m-1", ""), &text.replace(".7", ".-7"), &format!("{text}.1")] {
            assert_eq!(Receipt::parse(wrong), None, "{wrong}");
        }
    }
}
