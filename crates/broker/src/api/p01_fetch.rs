//! Fetch (1), versions 4 to 18: returns record batches to consumers.
//!
//! - Waits up to `max_wait_ms` for `min_bytes`, unless `min_bytes` is 0 or the response is already full. The first
//!   batch of a response is always complete.
//! - Records that are not cached are loaded in the background. If other partitions have enough records, the response
//!   goes without them. An empty response waits for them, up to 10 s beyond `max_wait_ms`, or 2 s for remote ones.
//! - Supports incremental sessions from version 7 (KIP-227) and topic ids from version 13 (KIP-516).
//! - Validates leader epochs (KIP-320). A diverging `last_fetched_epoch` gets the end offset of the epoch (KIP-595).
//! - Below version 11, only the leader serves fetches. From version 11, any replica serves up to its own high
//!   watermark. It returns `OFFSET_NOT_AVAILABLE` for an offset that it does not have yet, and for its next offset once
//!   the leader continues without it.
//! - The leader redirects a consumer that names its rack to an in-sync replica there (KIP-392,
//!   `replica.selector.class=rack`).
//! - A leader confirms that it has not been replaced before it returns `OFFSET_OUT_OF_RANGE`.
//! - From version 16, `NOT_LEADER_OR_FOLLOWER` and `FENCED_LEADER_EPOCH` include the current leader and its address
//!   (KIP-951).
//! - Batches are returned as stored. As in Kafka 4, that includes zstd in every version.
//!
//! Gaps: Kafka followers cannot replicate through this API, since `replica_id` is ignored.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::{ErrorCode, Uuid};
use chronik_context::Node;
use chronik_partitions::{FetchWait, WatermarkAdvanced};
use chronik_protocol::messages::fetch::{FetchRequest, FetchResponse};
use chronik_security::quotas::QuotaManager;

use crate::call::{Call, Responder};
use crate::connection::KafkaConnection;
use crate::fetches::{FINAL_EPOCH, FetchParams, FetchSession, INITIAL_EPOCH, PartitionRef, TopicRef};
use crate::fetches::{Fetch, FetchClient, FetchLimits, FetchPhase, Fetches};
use crate::outcome::{Outcome, Response};

/// How long a fetch without records waits for the disk after the client's maximum wait. Clients time out after 30 s.
const LOAD_WAIT: Duration = Duration::from_secs(10);
/// The same for the object store. The load continues, and serves the next fetch.
const REMOTE_LOAD_WAIT: Duration = Duration::from_secs(2);

pub(crate) fn handle(
    call: &Call<'_>,
    request: FetchRequest,
    fetches: &Arc<Fetches>,
    quotas: &Arc<QuotaManager>,
    connection: &KafkaConnection,
) -> Outcome {
    let max_bytes = usize::try_from(request.max_bytes.min(fetches.settings.fixed.fetch_max_bytes))
        .unwrap_or(0)
        .min(call.fetch_bytes_max(quotas));
    let limits = FetchLimits {
        min_bytes: usize::try_from(request.min_bytes).unwrap_or(0).min(max_bytes),
        max_bytes,
        read_committed: request.isolation_level == 1,
    };
    let max_wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0));
    let consumer = FetchClient {
        version: call.version,
        rack: request.rack_id.clone(),
        requester: call.requester.later(),
        traffic: connection.traffic(call.client_id.as_ref()).clone(),
    };
    let mut fetch = match open(fetches, request, consumer, limits) {
        Ok(fetch) => fetch,
        Err(error) => {
            return call.ready(&FetchResponse { error_code: error.code(), ..FetchResponse::default() });
        }
    };
    let responder = call.responder;
    let phase = if max_wait.is_zero() { FetchPhase::Expired } else { FetchPhase::Waiting };
    if let Some(response) = fetch.attempt(phase, None) {
        return Outcome::Ready(responder.frame(&response));
    }
    Outcome::Pending(Box::pin(wait(fetches.node.clone(), fetch, responder, max_wait)))
}

/// Waits until enough bytes are available or the client's maximum wait expires.
async fn wait(node: Arc<Node>, mut fetch: Fetch, responder: Responder, max_wait: Duration) -> Response {
    let wait = Arc::new(FetchWait::default());
    let timeout = tokio::time::sleep(max_wait);
    tokio::pin!(timeout);
    loop {
        // Register the watcher before reading, so that no append in between is missed.
        fetch.watch(&wait);
        if let Some(response) = fetch.attempt(FetchPhase::Waiting, Some(&wait)) {
            return responder.frame(&response);
        }
        if fetch.confirm_leadership().await {
            continue;
        }
        fetch.request_flush();
        tokio::select! {
            () = WatermarkAdvanced(wait.clone()) => {}
            () = &mut timeout => break,
            () = node.closing() => break,
        }
    }
    let load_deadline = timeout.deadline() + if fetch.reads_remote() { REMOTE_LOAD_WAIT } else { LOAD_WAIT };
    loop {
        if let Some(response) = fetch.attempt(FetchPhase::Expired, Some(&wait)) {
            return responder.frame(&response);
        }
        if fetch.confirm_leadership().await {
            continue;
        }
        timeout.as_mut().reset(load_deadline);
        tokio::select! {
            () = WatermarkAdvanced(wait.clone()) => fetch.watch(&wait),
            () = &mut timeout => break,
            () = node.closing() => break,
        }
    }
    loop {
        if let Some(response) = fetch.attempt(FetchPhase::Final, None) {
            return responder.frame(&response);
        }
        if !fetch.confirm_leadership().await {
            return responder.frame(&FetchResponse::default());
        }
    }
}

/// Finds or creates the request's fetch session, and applies the request to it.
fn open(
    fetches: &Arc<Fetches>,
    request: FetchRequest,
    consumer: FetchClient,
    limits: FetchLimits,
) -> Result<Fetch, ErrorCode> {
    let version = consumer.version;
    let by_id = version >= 13;
    let now = fetches.node.now_ms();
    let params = request.topics.into_iter().flat_map(|topic| {
        let reference = topic_ref(by_id, topic.topic, topic.topic_id);
        topic.partitions.into_iter().map(move |partition| {
            (
                PartitionRef { topic: reference.clone(), partition: partition.partition },
                FetchParams {
                    fetch_offset: partition.fetch_offset,
                    max_bytes: partition.partition_max_bytes,
                    current_leader_epoch: partition.current_leader_epoch,
                    last_fetched_epoch: partition.last_fetched_epoch,
                },
            )
        })
    });
    let sessions = &fetches.sessions;
    if version < 7 || matches!(request.session_epoch, FINAL_EPOCH | INITIAL_EPOCH) {
        if request.session_id != 0 {
            sessions.close(request.session_id);
        }
        let creates_session = version >= 7 && request.session_epoch == INITIAL_EPOCH;
        let mut session = if creates_session { FetchSession::lasting() } else { FetchSession::default() };
        session.update(params);
        let opened = if creates_session && !session.partitions().is_empty() {
            let fresh = std::mem::take(&mut session);
            match sessions.open(fresh, by_id, now) {
                Ok((id, shared)) => Some((id, shared)),
                Err(returned) => {
                    session = returned;
                    None
                }
            }
        } else {
            None
        };
        let (id, session) = opened.unwrap_or_else(|| (0, Arc::new(chronik_base::sync::Mutex::new(session))));
        return Ok(Fetch::new(fetches, consumer, session, id, false, limits));
    }
    let session = sessions.resume(request.session_id, request.session_epoch, by_id, now)?;
    {
        let mut session = session.lock();
        let before = session.partitions().len();
        session.update(params);
        let grown = session.partitions().len();
        session.forget(request.forgotten_topics_data.into_iter().flat_map(|topic| {
            let reference = topic_ref(by_id, topic.topic, topic.topic_id);
            topic
                .partitions
                .into_iter()
                .map(move |partition| PartitionRef { topic: reference.clone(), partition })
        }));
        if grown != before || session.partitions().len() != before {
            sessions.resize(request.session_id, &session, now)?;
        }
    }
    Ok(Fetch::new(fetches, consumer, session, request.session_id, true, limits))
}

fn topic_ref(by_id: bool, name: chronik_protocol::Str, id: Uuid) -> TopicRef {
    if by_id { TopicRef::Id(id) } else { TopicRef::Name(name) }
}
