//! Logic shared by the APIs of consumer, share and Streams groups.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_access::{Operation, ResourceKind};
use chronik_base::ErrorCode;
use chronik_context::text::arc;
use chronik_coordination::groups::{Groups, ModernResult, modern_request, modern_result};
use chronik_coordinator::{GroupError, GroupType, HeartbeatSender, ModernOperation};
use chronik_protocol::{Encode, Str};
use chronik_security::access::RequestContext;

use super::group_requests::{client_host, forward};
use super::repeats::RepeatedGroups;
use crate::call::Call;
use crate::outcome::Outcome;

/// The maximum length of a share group's id, in bytes. The state of each of its partitions is stored with it.
const SHARE_GROUP_ID_BYTES_MAX: usize = 1_024;

/// Checks that the cluster serves groups of this type, and that the client may perform `operation` on the group.
pub(super) fn admit(
    call: &Call<'_>,
    groups: &Groups,
    group_type: GroupType,
    operation: Operation,
    group: &str,
) -> Result<(), GroupError> {
    groups.check_enabled(group_type)?;
    if !call.requester.may(operation, ResourceKind::Group, group) {
        return Err(ErrorCode::GroupAuthorizationFailed.into());
    }
    if (group_type, operation) == (GroupType::Share, Operation::Read)
        && group.len() > SHARE_GROUP_ID_BYTES_MAX
    {
        let message = format!(
            "The id of a share group can have {SHARE_GROUP_ID_BYTES_MAX} bytes, but this one has {}.",
            group.len()
        );
        return Err(GroupError::new(ErrorCode::InvalidGroupId, message));
    }
    Ok(())
}

/// Checks that a member may describe the topics that it names. Its assignment would reveal them.
pub(super) fn may_subscribe<'a>(
    call: &Call<'_>,
    topics: impl IntoIterator<Item = &'a Str>,
) -> Result<(), GroupError> {
    match topics
        .into_iter()
        .find(|topic| !call.requester.may(Operation::Describe, ResourceKind::Topic, topic))
    {
        Some(topic) => Err(GroupError::new(
            ErrorCode::TopicAuthorizationFailed,
            format!("Not authorized to describe topic {topic}."),
        )),
        None => Ok(()),
    }
}

/// Checks that the client may describe all topics in a group's description.
pub(super) fn may_see<'a>(
    requester: RequestContext<'_>,
    topics: impl Iterator<Item = &'a Str>,
) -> Result<(), GroupError> {
    if topics
        .collect::<BTreeSet<_>>()
        .iter()
        .all(|topic| requester.sees(Operation::Describe, ResourceKind::Topic, topic))
    {
        return Ok(());
    }
    let message = "The group has described topic(s) that the client is not authorized to describe.";
    Err(GroupError::new(ErrorCode::TopicAuthorizationFailed, message))
}

pub(super) fn sender(call: &Call<'_>) -> HeartbeatSender {
    HeartbeatSender {
        api_version: call.version,
        client_id: call.client_id.as_deref().map(arc).unwrap_or_default(),
        client_host: client_host(call.requester.connection()),
    }
}

/// Returns an error's code and message in wire form. A message that quotes long input is truncated.
pub(super) fn wire_error(error: GroupError) -> (i16, Option<Str>) {
    const MESSAGE_CHARS_MAX: usize = 2_000;
    let message = error.message.map(|message| message.chars().take(MESSAGE_CHARS_MAX).collect::<String>());
    (error.code.code(), message.map(Str::from))
}

/// Returns the error of a result that is not the expected response.
pub(super) fn failure(result: ModernResult) -> GroupError {
    result.err().unwrap_or(ErrorCode::UnknownServerError.into())
}

/// Executes an operation at a group's coordinator, and responds with what `into` makes of the result.
pub(super) fn forward_one<B: Encode + Send + 'static>(
    call: &Call<'_>,
    groups: &Arc<Groups>,
    group: &str,
    operation: ModernOperation,
    into: impl FnOnce(ModernResult) -> B + Send + 'static,
) -> Outcome {
    forward(call, groups, vec![modern_request(arc(group), operation)], |mut responses| {
        into(modern_result(responses.pop()))
    })
}

/// Describes groups of one type. `into` gets the id and result of each distinct group, in request order, and the
/// duplicates.
pub(super) fn describe<B: Encode + Send + 'static>(
    call: &Call<'_>,
    groups: &Arc<Groups>,
    (group_type, operation): (GroupType, ModernOperation),
    mut ids: Vec<Str>,
    into: impl FnOnce(RequestContext<'_>, Vec<(Str, ModernResult)>, RepeatedGroups) -> B + Send + 'static,
) -> Outcome {
    let repeated = RepeatedGroups::remove(&mut ids, call.version);
    let checked = ids.into_iter().map(|id| {
        let admitted = admit(call, groups, group_type, Operation::Describe, &id);
        let is_named = if id.is_empty() { Err(ErrorCode::InvalidGroupId.into()) } else { Ok(()) };
        (id, admitted.and(is_named))
    });
    let checked: Vec<(Str, Result<(), GroupError>)> = checked.collect();
    let requests = checked.iter().filter(|(_, admitted)| admitted.is_ok());
    let requests = requests.map(|(id, _)| modern_request(arc(id), operation.clone())).collect();
    let requester = call.requester.later();
    forward(call, groups, requests, move |responses| {
        let mut responses = responses.into_iter();
        let results = checked
            .into_iter()
            .map(|(id, admitted)| (id, admitted.and_then(|()| modern_result(responses.next()))));
        into(requester.now(), results.collect(), repeated)
    })
}
