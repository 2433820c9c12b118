//! StreamsGroupHeartbeat (88), versions 0 and 1: joins, stays in or leaves a Streams group, and returns the member's
//! tasks (KIP-1071).
//!
//! - Responds once every change that the response depends on is durable in the offsets topic.
//! - Missing repartition and changelog topics are created like a CreateTopics request of the member, with its ACLs and
//!   quotas, and are audited. The status `MISSING_INTERNAL_TOPICS` reports a failure.
//!
//! Gap: as in Kafka, source topics cannot be regular expressions.

use std::cell::Cell;
use std::sync::Arc;

use chronik_access::{Operation, ResourceKind};
use chronik_base::ErrorCode;
use chronik_context::text::arc;
use chronik_context::topic_names::{is_internal, is_reserved};
use chronik_coordination::coordinators::CoordinatorResponses;
use chronik_coordination::groups::{Groups, ModernResult, modern_request, modern_result};
use chronik_coordinator::{GroupError, GroupType, ModernOperation, ModernResponse};
use chronik_meta::topic_name_problem;
use chronik_protocol::messages::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest, CreateTopicsResponse,
};
use chronik_protocol::messages::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, TopicInfo,
};
use chronik_protocol::{ApiKey, Str};
use chronik_security::access::{OwnedRequestContext, RequestContext};
use chronik_security::audit::Audit;
use chronik_security::quotas::QuotaManager;
use tokio::time::Instant;

use super::modern_groups::{admit, failure, may_subscribe, sender, wire_error};
use super::{p19_create_topics, recorded};
use crate::administration::Administration;
use crate::call::{Call, Responder};
use crate::outcome::Outcome;

const STALE_TOPOLOGY: i8 = 0;
const MISSING_SOURCE_TOPICS: i8 = 1;
const MISSING_INTERNAL_TOPICS: i8 = 3;
const CREATE_TOPICS_VERSION: i16 = 7;
/// How long a heartbeat waits for its topics, in milliseconds.
const CREATE_TIMEOUT_MS: i32 = 5_000;

pub(crate) fn handle(
    call: &Call<'_>,
    request: StreamsGroupHeartbeatRequest,
    groups: &Arc<Groups>,
    administration: &Arc<Administration>,
    quotas: &Arc<QuotaManager>,
    audit: &Arc<Audit>,
) -> Outcome {
    let admitted = admit(call, groups, GroupType::Streams, Operation::Read, &request.group_id);
    if let Err(error) = admitted.and_then(|()| check_topics(call, &request)) {
        return call.ready(&build_response(Err(error)).0);
    }
    let group = arc(&request.group_id);
    let operation = ModernOperation::StreamsHeartbeat(sender(call), Box::new(request));
    let responses = match groups.submit(call.source(), vec![modern_request(group, operation)]) {
        CoordinatorResponses::Deferred(responses) => Err(responses),
        CoordinatorResponses::Ready(mut responses) => match build_response(modern_result(responses.pop())) {
            (response, missing) if missing.is_empty() => {
                return call.ready(&visible(call.requester, response));
            }
            built => Ok(built),
        },
    };
    let creator = TopicCreator {
        requester: call.requester.audited_from_response().later(),
        client_id: call.client_id.clone(),
        groups: groups.clone(),
        administration: administration.clone(),
        quotas: quotas.clone(),
        audit: audit.clone(),
    };
    call.spawn(async move {
        let (mut response, missing) = match responses {
            Ok(built) => built,
            Err(responses) => {
                build_response(modern_result(responses.await.and_then(|mut responses| responses.pop())))
            }
        };
        if !missing.is_empty()
            && let Some(problem) = creator.create(missing).await
        {
            let statuses = response.status.iter_mut().flatten();
            for status in statuses.filter(|status| status.status_code == MISSING_INTERNAL_TOPICS) {
                status.status_detail = Str::from(format!("{}; {problem}", status.status_detail));
            }
        }
        visible(creator.requester.now(), response)
    })
}

/// Removes the topics that the member may not describe. Its own topology may differ from the group's.
fn visible(
    requester: RequestContext<'_>,
    mut response: StreamsGroupHeartbeatResponse,
) -> StreamsGroupHeartbeatResponse {
    for endpoint in response.partitions_by_user_endpoint.iter_mut().flatten() {
        for topics in [&mut endpoint.active_partitions, &mut endpoint.standby_partitions] {
            topics.retain(|one| requester.sees(Operation::Describe, ResourceKind::Topic, &one.topic));
        }
    }
    // These details name topics of the group's topology, which a stale member has not been authorized for.
    if let Some(statuses) = &mut response.status
        && statuses.iter().any(|status| status.status_code == STALE_TOPOLOGY)
    {
        let about_topics = MISSING_SOURCE_TOPICS..=MISSING_INTERNAL_TOPICS;
        for status in statuses.iter_mut().filter(|status| about_topics.contains(&status.status_code)) {
            status.status_detail = Str::from_static(
                "Topics of the group's topology are missing or incorrectly partitioned: see the status of a member \
                 with that topology.",
            );
        }
    }
    response
}

/// Checks the names of a topology's topics, and that the member may describe them.
fn check_topics(call: &Call<'_>, request: &StreamsGroupHeartbeatRequest) -> Result<(), GroupError> {
    let topics = request.topology.iter().flat_map(|topology| &topology.subtopologies).flat_map(|one| {
        let internal = one.repartition_source_topics.iter().chain(&one.state_changelog_topics);
        one.source_topics.iter().chain(&one.repartition_sink_topics).chain(internal.map(|topic| &topic.name))
    });
    for topic in topics.clone() {
        let is_prohibited = is_internal(topic) || is_reserved(topic);
        let prohibited =
            || is_prohibited.then(|| format!("A Streams topology cannot use the internal topic {topic}."));
        if let Some(problem) = topic_name_problem(topic).or_else(prohibited) {
            return Err(GroupError::new(ErrorCode::StreamsInvalidTopology, problem));
        }
    }
    may_subscribe(call, topics)
}

fn build_response(result: ModernResult) -> (StreamsGroupHeartbeatResponse, Vec<TopicInfo>) {
    if let Ok(ModernResponse::StreamsHeartbeat(response, missing)) = result {
        return (*response, missing);
    }
    let (error_code, error_message) = wire_error(failure(result));
    (StreamsGroupHeartbeatResponse { error_code, error_message, ..Default::default() }, Vec::new())
}

/// Creates topics on behalf of a member.
struct TopicCreator {
    requester: OwnedRequestContext,
    client_id: Option<Str>,
    groups: Arc<Groups>,
    administration: Arc<Administration>,
    quotas: Arc<QuotaManager>,
    audit: Arc<Audit>,
}

impl TopicCreator {
    /// Returns the first failure.
    async fn create(&self, missing: Vec<TopicInfo>) -> Option<String> {
        let names: Vec<&str> = missing.iter().map(|topic| &*topic.name).collect();
        if let Some(name) = self.administration.about_to_mirror(&names).await.first() {
            return Some(format!("waiting for a cluster link to mirror {name}: see `chronik link status`"));
        }
        let frame = match self.submit(missing) {
            Outcome::Ready(frame) => frame,
            Outcome::Pending(work) => work.await,
            _ => return None,
        };
        let response: CreateTopicsResponse =
            recorded::decode_response(&frame, ApiKey::CreateTopics, CREATE_TOPICS_VERSION)?;
        // Another member's heartbeat may have created a topic first.
        let failed = response
            .topics
            .into_iter()
            .find(|topic| ![0, ErrorCode::TopicAlreadyExists.code()].contains(&topic.error_code))?;
        let code = ErrorCode::from_code(failed.error_code).unwrap_or(ErrorCode::UnknownServerError);
        Some(format!(
            "failed to create {}: {} {}",
            failed.name,
            code.name(),
            failed.error_message.unwrap_or_default()
        ))
    }

    fn submit(&self, missing: Vec<TopicInfo>) -> Outcome {
        let topics = missing.into_iter().map(|topic| CreatableTopic {
            name: topic.name,
            num_partitions: topic.partitions,
            replication_factor: if topic.replication_factor == 0 { -1 } else { topic.replication_factor },
            assignments: Vec::new(),
            configs: (topic.topic_configs.into_iter())
                .map(|config| CreatableTopicConfig { name: config.key, value: Some(config.value) })
                .collect(),
        });
        let request = CreateTopicsRequest {
            topics: topics.collect(),
            timeout_ms: CREATE_TIMEOUT_MS,
            validate_only: false,
        };
        let call = Call {
            requester: self.requester.now(),
            version: CREATE_TOPICS_VERSION,
            client_id: self.client_id.clone(),
            responder: Responder {
                key: ApiKey::CreateTopics,
                version: CREATE_TOPICS_VERSION,
                correlation_id: 0,
            },
            began: Instant::now(),
            is_limited: self.quotas.are_any(),
            wait_ms: Cell::new(0),
        };
        let changes = p19_create_topics::changes(&request);
        let outcome = p19_create_topics::handle(
            &call,
            request,
            &self.administration,
            &self.groups.replicas,
            &self.quotas,
        );
        recorded::record(&self.audit, &call, changes, outcome)
    }
}
