//! ListGroups (16), versions 0 to 5: lists this node's groups, optionally filtered by state (KIP-518) and type
//! (KIP-848).
//!
//! While a coordinator is loading, the response has `COORDINATOR_LOAD_IN_PROGRESS` and
//! the groups of the other coordinators.

use std::sync::Arc;

use chronik_access::{CLUSTER_NAME, Operation, ResourceKind};
use chronik_base::ErrorCode;
use chronik_context::text::{arc, text};
use chronik_coordination::groups::Groups;
use chronik_coordinator as coordinator;
use chronik_protocol::Str;
use chronik_protocol::messages::list_groups::{ListGroupsRequest, ListGroupsResponse, ListedGroup};

use super::group_requests;
use crate::call::Call;
use crate::outcome::Outcome;

/// Returns a short filter that matches the same `known` names, because every coordinator gets a copy.
fn reduced(filter: &[Str], known: &[&str]) -> Vec<Arc<str>> {
    let is_wanted = |name: &&str| filter.iter().any(|requested| requested.eq_ignore_ascii_case(name));
    // Always keep the first entry: an empty filter matches everything.
    filter
        .first()
        .map(Str::as_str)
        .into_iter()
        .chain(known.iter().copied().filter(is_wanted))
        .map(arc)
        .collect()
}

pub(crate) fn handle(call: &Call<'_>, request: ListGroupsRequest, groups: &Arc<Groups>) -> Outcome {
    let requester = call.requester.later();
    let request = coordinator::GroupRequest::ListGroups(coordinator::ListGroupsRequest {
        states_filter: reduced(
            &request.states_filter,
            &coordinator::GroupState::ALL.map(|state| state.name()),
        ),
        types_filter: reduced(&request.types_filter, &coordinator::GroupType::ALL.map(|kind| kind.name())),
    });
    group_requests::respond(call, groups.submit_to_all(&request), move |responses| {
        let mut body = build_response(responses);
        let requester = requester.now();
        if !requester.sees(Operation::Describe, ResourceKind::Cluster, CLUSTER_NAME) {
            body.groups
                .retain(|group| requester.sees(Operation::Describe, ResourceKind::Group, &group.group_id));
        }
        body
    })
}

fn build_response(responses: Vec<coordinator::GroupResponse>) -> ListGroupsResponse {
    let mut body = ListGroupsResponse::default();
    for response in responses {
        let coordinator::GroupResponse::ListGroups(response) = response else { continue };
        // A partition that another node coordinates is not an error. That node lists its groups.
        if !matches!(response.error, ErrorCode::None | ErrorCode::NotCoordinator) {
            body.error_code = response.error.code();
        }
        body.groups.extend(response.groups.into_iter().map(|group| ListedGroup {
            group_id: text(&group.group_id),
            protocol_type: text(&group.protocol_type),
            group_state: text(group.state.name()),
            group_type: Str::from_static(group.group_type.name()),
        }));
    }
    body
}
