//! Fetch (1), versions 4 to 18: record batches for consumers, waiting for `min_bytes` up to `max_wait_ms`,
//! unless there is already more than fits. With `min_bytes` 0 nothing is waited for.
//!
//! Incremental sessions (KIP-227) from version 7 on, topics by id from version 13 on (KIP-516), leader epochs
//! are checked (KIP-320) and a diverging `last_fetched_epoch` is answered with the end of the epoch
//! (KIP-595). The first batch of the answer is always whole. From version 11 on any replica may be read up to
//! the high watermark that it knows; an offset that it does not have yet is `OFFSET_NOT_AVAILABLE`, and so is
//! what comes next once its leader goes on without it. A leader sends readers that name their rack to an
//! in-sync replica there (KIP-392, `replica.selector.class=rack`). A leader makes sure that it was not
//! replaced before it says that it lacks an offset (`OFFSET_OUT_OF_RANGE`). Below version 11 only the leader
//! answers. With `NOT_LEADER_OR_FOLLOWER` and `FENCED_LEADER_EPOCH` go the leader and its address from
//! version 16 on (KIP-951). Batches are given as they are stored, those in zstd to every version, as in
//! Kafka 4. Gaps: Kafka's own followers can't replicate through it (a `replica_id` is ignored).

use std::sync::Arc;
use std::time::Duration;

use chronik_base::{ErrorCode, Uuid};
use chronik_protocol::messages::fetch::{FetchRequest, FetchResponse};

use crate::call::{Call, Responder};
use crate::fetches::{Consumer, Fetch, Fetches, Limits};
use crate::fetches::{FINAL_EPOCH, INITIAL_EPOCH, PartitionRef, Session, TopicRef, Wanted};
use crate::node::Node;
use crate::outcome::{Outcome, Response};
use crate::quotas::Quotas;
use crate::replicas::{FetchWait, Moved};
use crate::util::sync::Hold;

pub(crate) fn handle(
    call: &Call<'_>,
    request: FetchRequest,
    fetches: &Arc<Fetches>,
    quotas: &Arc<Quotas>,
) -> Outcome {
    let max_bytes = usize::try_from(request.max_bytes.min(fetches.settings.fixed.fetch_max_bytes))
        .unwrap_or(0)
        .min(quotas.fetch_bytes_max(call));
    let limits = Limits {
        min_bytes: usize::try_from(request.min_bytes).unwrap_or(0).min(max_bytes),
        max_bytes,
        read_committed: request.isolation_level == 1,
    };
    let max_wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0));
    let consumer =
        Consumer { version: call.version, rack: request.rack_id.clone(), asker: call.asker.later() };
    let fetch = match open(fetches, request, consumer, limits) {
        Ok(fetch) => fetch,
        Err(error) => {
            return call.ready(&FetchResponse { error_code: error.code(), ..FetchResponse::default() });
        }
    };
    let responder = call.responder;
    if let Some(response) = fetch.attempt(max_wait.is_zero()) {
        return Outcome::Ready(responder.frame(&response));
    }
    Outcome::Pending(Box::pin(wait(fetches.node.clone(), fetch, responder, max_wait)))
}

/// Waits until there is enough, or for as long as the client wants to.
async fn wait(node: Arc<Node>, fetch: Fetch, responder: Responder, max_wait: Duration) -> Response {
    let wait = Arc::new(FetchWait::default());
    let timeout = tokio::time::sleep(max_wait);
    tokio::pin!(timeout);
    loop {
        // First watch, then look: what comes in between is seen either way.
        fetch.watch(&wait);
        if let Some(response) = fetch.attempt(false) {
            return responder.frame(&response);
        }
        if fetch.make_sure().await {
            continue;
        }
        fetch.ask_for_flush();
        tokio::select! {
            () = Moved(wait.clone()) => {}
            () = &mut timeout => break,
            () = node.closing() => break,
        }
    }
    loop {
        if let Some(response) = fetch.attempt(true) {
            return responder.frame(&response);
        }
        if !fetch.make_sure().await {
            return responder.frame(&FetchResponse::default());
        }
    }
}

/// Finds or opens the session that the request is part of, and applies the request to it.
fn open(
    fetches: &Arc<Fetches>,
    request: FetchRequest,
    consumer: Consumer,
    limits: Limits,
) -> Result<Fetch, ErrorCode> {
    let version = consumer.version;
    let by_id = version >= 13;
    let now = fetches.node.now_ms();
    let wanted = request.topics.into_iter().flat_map(|topic| {
        let reference = topic_ref(by_id, topic.topic, topic.topic_id);
        topic.partitions.into_iter().map(move |partition| {
            (
                PartitionRef { topic: reference.clone(), partition: partition.partition },
                Wanted {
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
        let is_opening = version >= 7 && request.session_epoch == INITIAL_EPOCH;
        let mut session = if is_opening { Session::lasting() } else { Session::default() };
        session.update(wanted);
        let opened = if is_opening && !session.partitions().is_empty() {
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
        let (id, session) = opened.unwrap_or_else(|| (0, Arc::new(std::sync::Mutex::new(session))));
        return Ok(Fetch::new(fetches, consumer, session, id, false, limits));
    }
    let session = sessions.resume(request.session_id, request.session_epoch, by_id, now)?;
    {
        let mut session = session.hold();
        let before = session.partitions().len();
        session.update(wanted);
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
