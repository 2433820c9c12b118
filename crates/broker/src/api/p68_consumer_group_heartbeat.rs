//! ConsumerGroupHeartbeat (68), versions 0 and 1: joins, stays in or leaves a consumer group, and returns the member's
//! assignment (KIP-848).
//!
//! - Responds once every change that the response depends on is durable in the offsets topic.
//! - In version 0 the broker generates the member id. From version 1 the client does (KIP-1082), and it may subscribe
//!   with a regular expression.
//! - A regular expression matches only topics that the client may describe. It is matched again with the first heartbeat
//!   after topics or ACLs change.
//!
//! The group logic is in `chronik_coordinator`.

use std::sync::Arc;

use chronik_access::{Operation, ResourceKind};
use chronik_base::ErrorCode;
use chronik_base::random;
use chronik_context::text::arc;
use chronik_coordination::coordinators::CoordinatorResponses;
use chronik_coordination::groups::{Groups, ModernResult, modern_request, modern_result};
use chronik_coordinator::{GroupType, ModernOperation, ModernResponse};
use chronik_protocol::Str;
use chronik_protocol::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};

use super::modern_groups::{admit, failure, may_subscribe, sender, wire_error};
use crate::call::Call;
use crate::outcome::Outcome;

pub(crate) fn handle(
    call: &Call<'_>,
    mut request: ConsumerGroupHeartbeatRequest,
    groups: &Arc<Groups>,
) -> Outcome {
    let admitted = admit(call, groups, GroupType::Consumer, Operation::Read, &request.group_id)
        .and_then(|()| may_subscribe(call, request.subscribed_topic_names.iter().flatten()));
    if let Err(error) = admitted {
        return call.ready(&build_response(Err(error)));
    }
    if call.version == 0 && request.member_epoch == 0 && request.member_id.is_empty() {
        request.member_id = Str::from(random::uuid().to_string());
    }
    let (group, sender) = (arc(&request.group_id), sender(call));
    let operation = ModernOperation::ConsumerHeartbeat(sender.clone(), request.clone(), None);
    let first = match groups.submit(call.source(), vec![modern_request(group.clone(), operation)]) {
        CoordinatorResponses::Deferred(responses) => Err(responses),
        CoordinatorResponses::Ready(mut responses) => match modern_result(responses.pop()) {
            result @ Ok(ModernResponse::UnresolvedRegex(_)) => Ok(result),
            result => return call.ready(&build_response(result)),
        },
    };
    let (groups, requester, source) = (groups.clone(), call.requester.later(), call.source());
    call.spawn(async move {
        let first = match first {
            Ok(result) => result,
            Err(responses) => modern_result(responses.await.and_then(|mut responses| responses.pop())),
        };
        let Ok(ModernResponse::UnresolvedRegex(regex)) = first else { return build_response(first) };
        let view = groups.view();
        let resolve = move || {
            view.resolve(regex, |topic| requester.now().sees(Operation::Describe, ResourceKind::Topic, topic))
        };
        build_response(match chronik_tasks::spawn_blocking(resolve).await {
            Ok(Ok(resolved)) => {
                groups
                    .execute(
                        source,
                        group,
                        ModernOperation::ConsumerHeartbeat(sender, request, Some(resolved)),
                    )
                    .await
            }
            Ok(Err(error)) => Err(error),
            Err(_) => Err(ErrorCode::NotCoordinator.into()),
        })
    })
}

fn build_response(result: ModernResult) -> ConsumerGroupHeartbeatResponse {
    if let Ok(ModernResponse::ConsumerHeartbeat(response)) = result {
        return response;
    }
    let (error_code, error_message) = wire_error(failure(result));
    ConsumerGroupHeartbeatResponse { error_code, error_message, ..ConsumerGroupHeartbeatResponse::default() }
}
