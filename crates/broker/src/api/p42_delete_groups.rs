//! DeleteGroups (42), versions 0 to 3: deletes empty groups and their offsets, and responds once the deletion is in the
//! offsets topic.
//!
//! A group with members gets `NON_EMPTY_GROUP`, and an unknown one `GROUP_ID_NOT_FOUND`. Duplicates are listed once.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_access::{Operation, ResourceKind};
use chronik_base::ErrorCode;
use chronik_context::text::{arc, text};
use chronik_coordination::groups::Groups;
use chronik_coordinator as coordinator;
use chronik_protocol::Str;
use chronik_protocol::messages::delete_groups::{
    DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse,
};
use chronik_security::audit::AuditEntry;

use super::group_requests::{forward, group_error_message};
use super::recorded::AuditExtractor;
use crate::call::Call;
use crate::outcome::Outcome;

/// Returns the audit entries.
pub(crate) fn changes(_request: &DeleteGroupsRequest) -> Option<AuditExtractor<DeleteGroupsResponse>> {
    Some(Box::new(|response| {
        let change = |deleted: &DeletableGroupResult| {
            AuditEntry::new(Operation::Delete, ResourceKind::Group, &deleted.group_id, deleted.error_code, "")
        };
        response.results.iter().map(change).collect()
    }))
}

pub(crate) fn handle(call: &Call<'_>, request: DeleteGroupsRequest, groups: &Arc<Groups>) -> Outcome {
    let mut met = BTreeSet::new();
    let (allowed, denied): (Vec<Str>, Vec<Str>) = request
        .groups_names
        .into_iter()
        .filter(|group| met.insert(group.clone()))
        .partition(|group| call.requester.may(Operation::Delete, ResourceKind::Group, group));
    let requests = allowed.iter().map(|group| {
        let group: Arc<str> = arc(group);
        let request = coordinator::DeleteGroupsRequest { groups: vec![group.clone()] };
        (group, coordinator::GroupRequest::DeleteGroups(request))
    });
    forward(call, groups, requests.collect(), move |responses| {
        let groups = responses.into_iter().flat_map(|response| match response {
            coordinator::GroupResponse::DeleteGroups(response) => response.groups,
            _ => Vec::new(),
        });
        let results = groups.map(|(group, error)| DeletableGroupResult {
            group_id: text(&group),
            error_code: error.code(),
            error_message: group_error_message(error, &group),
        });
        let denied = denied.into_iter().map(|group_id| DeletableGroupResult {
            group_id,
            error_code: ErrorCode::GroupAuthorizationFailed.code(),
            error_message: None,
        });
        DeleteGroupsResponse { results: denied.chain(results).collect(), ..DeleteGroupsResponse::default() }
    })
}
