//! DeleteTopics (20), versions 1 to 6: deletes topics by name, or by id from version 6 (KIP-516).
//!
//! - All topics of a request share one fsync, and each has its own outcome.
//! - When the response is sent, the topic is gone from the metadata and its logs are gone from this node.
//! - A tiered topic's last records are uploaded first, within half of the timeout, but 2 to 10 s. If an open
//!   transaction prevents that, the topic gets `POLICY_VIOLATION`, unless the request has Chronik's tagged field `force`.
//! - `delete.topic.enable=false` rejects all deletions.
//! - `Delete` on the cluster authorizes deleting any topic, as in Kafka. Unlike in Kafka, the offsets topic cannot be
//!   deleted.
//! - A topic that is named twice, even once by name and once by id, is listed once with `INVALID_REQUEST` and is not
//!   deleted, as in Kafka.
//! - A change that is not committed within the request's timeout gets `REQUEST_TIMED_OUT`, but may still take effect. A
//!   timeout of 0 means none.
//! - A client over its `controller_mutation_rate` gets `THROTTLING_QUOTA_EXCEEDED` (KIP-599). Older clients, which do
//!   not know that error, are throttled.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_access::{CLUSTER_NAME, Operation, ResourceKind};
use chronik_base::{ErrorCode, TopicId, Uuid};
use chronik_context::refusal::{RequestError, outcome_of};
use chronik_context::topic_names::is_internal;
use chronik_meta::{Command, Image, Topic};
use chronik_protocol::messages::delete_topics::{
    DeletableTopicResult, DeleteTopicState, DeleteTopicsRequest, DeleteTopicsResponse,
};
use chronik_protocol::{ApiKey, Str};
use chronik_security::audit::AuditEntry;
use chronik_security::quotas::QuotaManager;
use chronik_tiering::RemoteStorage;

use super::recorded::AuditExtractor;
use crate::administration::Administration;
use crate::call::Call;
use crate::old_errors::code_in;
use crate::outcome::Outcome;

/// Returns the audit entries.
pub(crate) fn changes(_request: &DeleteTopicsRequest) -> Option<AuditExtractor<DeleteTopicsResponse>> {
    Some(Box::new(|response| {
        let change = |deleted: &DeletableTopicResult| {
            let name =
                deleted.name.as_ref().map_or_else(|| deleted.topic_id.to_string(), ToString::to_string);
            AuditEntry::new(Operation::Delete, ResourceKind::Topic, &name, deleted.error_code, "")
        };
        response.responses.iter().map(change).collect()
    }))
}

pub(crate) fn handle(
    call: &Call<'_>,
    request: DeleteTopicsRequest,
    administration: &Arc<Administration>,
    quotas: &QuotaManager,
    remote_storage: &Arc<RemoteStorage>,
) -> Outcome {
    let (timeout_ms, is_forced) = (request.timeout_ms, request.force);
    let requested = if call.version >= 6 {
        request.topics
    } else {
        let by_name = |name| DeleteTopicState { name: Some(name), topic_id: Uuid::ZERO };
        request.topic_names.into_iter().map(by_name).collect()
    };
    let administration = administration.clone();
    let enabled = administration.settings().config.delete_topic_enable;
    let mut found = find_all(call, &administration.image(), quotas, &requested, enabled);
    let ids = |found: &[TopicDeletion]| -> Vec<TopicId> {
        found.iter().filter_map(|found| found.outcome.as_ref().ok().copied()).collect()
    };
    if found.iter().all(|found| found.outcome.is_err()) {
        return call.ready(&build_response(found, call.version));
    }
    let (version, remote_storage) = (call.version, remote_storage.clone());
    call.spawn(async move {
        let mut unsaved = remote_storage.preserve(ids(&found), timeout_ms).await;
        for found in found.iter_mut().filter(|found| found.outcome.is_ok() && !is_forced) {
            if let Some(cause) = unsaved.remove(&found.topic_id) {
                found.outcome = Err(RequestError::new(ErrorCode::PolicyViolation, cause));
            }
        }
        let commands = ids(&found).into_iter().map(|id| Command::DeleteTopic { id }).collect();
        let mut results = administration.commit_within(commands, timeout_ms).await.into_iter();
        let settled = found.into_iter().map(|mut found| {
            if found.outcome.is_ok()
                && let Some(Err(error)) = results.next()
            {
                found.outcome = Err(error.into());
            }
            found
        });
        build_response(settled.collect(), version)
    })
}

/// A topic of the request, and its id if it is to be deleted.
struct TopicDeletion {
    name: Option<Str>,
    topic_id: TopicId,
    outcome: Result<TopicId, RequestError>,
}

fn find_all(
    call: &Call<'_>,
    image: &Image,
    quotas: &QuotaManager,
    requested: &[DeleteTopicState],
    enabled: bool,
) -> Vec<TopicDeletion> {
    let refuse = |requested: &DeleteTopicState, code: ErrorCode, message: &str| TopicDeletion {
        name: requested.name.clone(),
        topic_id: requested.topic_id,
        outcome: Err(RequestError::new(code, message)),
    };
    if !enabled {
        let message = "Topic deletion is disabled (delete.topic.enable).";
        let all =
            requested.iter().map(|requested| refuse(requested, ErrorCode::TopicDeletionDisabled, message));
        return all.collect();
    }
    let requester = call.requester;
    let mut times: BTreeMap<(Option<&str>, TopicId), usize> = BTreeMap::new();
    for topic in requested {
        *times.entry((topic.name.as_deref(), topic.topic_id)).or_default() += 1;
    }
    let named_once = times.iter().filter(|(_, times)| **times == 1).map(|(named, _)| named);
    let named_both_ways: BTreeSet<TopicId> = named_once
        .filter(|(_, id)| id.is_zero())
        .filter_map(|(name, _)| Some(image.topic((*name)?)?.id))
        .filter(|id| times.contains_key(&(None::<&str>, *id)))
        .collect();
    let may_delete_all = requester.sees(Operation::Delete, ResourceKind::Cluster, CLUSTER_NAME);
    let find = |requested: &DeleteTopicState| {
        let topic = find(image, requested);
        let name = topic.as_ref().ok().map(|topic| &*topic.name).or(requested.name.as_deref());
        if let Some(name) = name
            && !may_delete_all
            && let is_seen = requester.sees(Operation::Describe, ResourceKind::Topic, name)
            // A client that may describe a topic may learn that it does not exist.
            && !(is_seen && topic.is_err())
            && !(is_seen && requester.may(Operation::Delete, ResourceKind::Topic, name))
        {
            return Some(TopicDeletion {
                // A name that was not in the request is revealed only to clients that may describe the topic.
                name: requested.name.clone().or_else(|| is_seen.then(|| Str::from(name))),
                topic_id: requested.topic_id,
                outcome: Err(RequestError::new(
                    ErrorCode::TopicAuthorizationFailed,
                    "Topic authorization failed.",
                )),
            });
        }
        let outcome = match &topic {
            Err(refusal) => Err(refusal.clone()),
            Ok(topic) if is_internal(&topic.name) => {
                let message = format!("{} is an internal topic and cannot be deleted.", topic.name);
                Err(RequestError::new(ErrorCode::InvalidRequest, message))
            }
            Ok(topic) if named_both_ways.contains(&topic.id) => {
                // The entry with the topic's name carries the error.
                requested.name.as_ref()?;
                let message = "The provided topic name maps to an ID that was already supplied.";
                Err(RequestError::new(ErrorCode::InvalidRequest, message))
            }
            Ok(topic) => call.change_partitions(quotas, topic.partitions.len()).map(|()| topic.id),
        };
        let topic = topic.ok();
        Some(TopicDeletion {
            name: topic.map(|topic| Str::from(&*topic.name)).or_else(|| requested.name.clone()),
            topic_id: topic.map_or(requested.topic_id, |topic| topic.id),
            outcome,
        })
    };
    let found = requested.iter().filter_map(|requested| {
        let invalid = |message| Some(refuse(requested, ErrorCode::InvalidRequest, message));
        match (&requested.name, requested.topic_id.is_zero()) {
            (Some(_), false) => return invalid("You may not specify both topic name and topic id."),
            (None, true) => return invalid("Neither topic name nor id were specified."),
            _ => {}
        }
        match times.remove(&(requested.name.as_deref(), requested.topic_id))? {
            1 => find(requested),
            _ if requested.name.is_some() => invalid("Duplicate topic name."),
            _ => invalid("Duplicate topic id."),
        }
    });
    found.collect()
}

/// Looks up a topic by name or id.
fn find<'a>(image: &'a Image, requested: &DeleteTopicState) -> Result<&'a Topic, RequestError> {
    let found = match &requested.name {
        Some(name) => image.topic(name).ok_or_else(RequestError::unknown_topic),
        None => image.topic_by_id(&requested.topic_id).ok_or_else(|| {
            RequestError::new(ErrorCode::UnknownTopicId, "This server does not host this topic ID.")
        }),
    };
    found.map(|topic| &**topic)
}

fn build_response(found: Vec<TopicDeletion>, version: i16) -> DeleteTopicsResponse {
    let responses = found.into_iter().map(|found| {
        let (error_code, error_message) = outcome_of(&found.outcome);
        let error_code = code_in(ApiKey::DeleteTopics, version, error_code);
        DeletableTopicResult { name: found.name, topic_id: found.topic_id, error_code, error_message }
    });
    DeleteTopicsResponse { responses: responses.collect(), ..DeleteTopicsResponse::default() }
}
