//! DescribeGroups, ListGroups and DeleteGroups.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ErrorCode;

use crate::classic::{CONSUMER, ClassicGroup, ClassicState};
use crate::context::{GroupContext, WriteCompletion};
use crate::coordinator::GroupCoordinator;
use crate::correlation::RequestId;
use crate::group::{Group, GroupMembership};
use crate::group_offsets::OffsetKey;
use crate::group_type::{GroupState, GroupType};
use crate::records::GroupRecord;
use crate::request::{DeleteGroupsRequest, DescribeGroupsRequest, ListGroupsRequest};
use crate::response::{
    DeleteGroupsResponse, DescribeGroupsResponse, GroupDescription, GroupListing, GroupResponse,
    ListGroupsResponse, MemberDescription,
};

/// The first DescribeGroups version that returns an error for an unknown group (KIP-1043).
const GROUP_ID_NOT_FOUND_FROM: i16 = 6;
impl GroupCoordinator {
    pub(crate) fn describe_groups(&mut self, id: RequestId, request: &DescribeGroupsRequest) {
        let describe = |group_id: &Arc<str>| {
            let group = self.groups.get(group_id);
            if let Some(classic) = group.and_then(|group| group.classic()) {
                return describe(classic);
            }
            let error = if request.api_version >= GROUP_ID_NOT_FOUND_FROM {
                ErrorCode::GroupIdNotFound
            } else {
                ErrorCode::None
            };
            GroupDescription {
                other_type: group.map(|group| group.group_type()),
                ..GroupDescription::without_members(error, group_id.clone(), Some(GroupState::Dead))
            }
        };
        let groups = request.groups.iter().map(describe).collect();
        self.ctx.reply(id, GroupResponse::DescribeGroups(DescribeGroupsResponse { groups }));
    }

    pub(crate) fn list_groups(&mut self, id: RequestId, request: &ListGroupsRequest) {
        let matches = |filter: &[Arc<str>], name: &str| {
            filter.is_empty() || filter.iter().any(|requested| requested.eq_ignore_ascii_case(name))
        };
        // Evaluate the filter once rather than per group: it may be as long as the request.
        let states =
            GroupState::ALL.into_iter().filter(|state| matches(&request.states_filter, state.name()));
        let types = GroupType::ALL.into_iter().filter(|kind| matches(&request.types_filter, kind.name()));
        let (states, types): (Vec<_>, Vec<_>) = (states.collect(), types.collect());
        let groups = self
            .groups
            .values()
            .map(|group| listing(group))
            .filter(|group| states.contains(&group.state) && types.contains(&group.group_type))
            .collect();
        self.ctx.reply(id, GroupResponse::ListGroups(ListGroupsResponse { error: ErrorCode::None, groups }));
    }

    pub(crate) fn delete_groups(&mut self, id: RequestId, request: &DeleteGroupsRequest) {
        let ctx = &mut self.ctx;
        let mut results = Vec::with_capacity(request.groups.len());
        let mut records = Vec::new();
        let mut deleted = Vec::new();
        for group_id in &request.groups {
            let error = match self.groups.get_mut(group_id) {
                None => ErrorCode::GroupIdNotFound,
                Some(group) if group.is_dead() => ErrorCode::GroupIdNotFound,
                Some(group) if group.is_empty() => {
                    records.append(&mut begin_deletion(group, ctx));
                    deleted.push(group_id.clone());
                    ErrorCode::None
                }
                Some(_) => ErrorCode::NonEmptyGroup,
            };
            results.push((group_id.clone(), error));
        }
        let response = GroupResponse::DeleteGroups(DeleteGroupsResponse { groups: results });
        if records.is_empty() {
            ctx.reply(id, response);
        } else {
            ctx.persist(
                records,
                WriteCompletion::DeleteGroups { groups: deleted, reply: Some((id, response)) },
            );
        }
    }
}

/// Starts deleting a group without members. Returns the tombstones that remove it from the log, which the caller must
/// write with the next token.
pub(crate) fn begin_deletion(group: &mut Group, ctx: &mut GroupContext) -> Vec<GroupRecord> {
    group.set_dead(true);
    group.writes.fail_waiting(ctx, ErrorCode::CoordinatorNotAvailable);
    if let Some(classic) = group.classic_mut() {
        for (_, (timer, _)) in std::mem::take(&mut classic.pending_joins) {
            ctx.timers.cancel(Some(timer));
        }
    }
    group.offset_write = Some(ctx.next_token());
    let removed = group.offsets.entries().filter(|(_, entry)| entry.may_exist());
    let mut records: Vec<GroupRecord> =
        group.offsets.entries().filter_map(|(_, entry)| ctx.mark_deleted(group, entry)).collect();
    records.dedup();
    records.extend(removed.map(|(key, _)| OffsetKey::new(&group.id, key).record(None)));
    records.append(&mut group.membership_tombstones());
    records
}

fn listing(group: &Group) -> GroupListing {
    let protocol_type = match &group.membership {
        GroupMembership::Classic(classic) => classic.protocol_type.clone().unwrap_or_default(),
        GroupMembership::Modern(modern) if modern.group_type == GroupType::Consumer => CONSUMER.into(),
        GroupMembership::Modern(modern) => modern.group_type.name().into(),
    };
    GroupListing {
        group_id: group.id.clone(),
        protocol_type,
        state: group.state(),
        group_type: group.group_type(),
    }
}

fn describe(group: &ClassicGroup) -> GroupDescription {
    let stable = group.is(ClassicState::Stable);
    let protocol = group.protocol.clone().filter(|_| stable);
    let members = group.members().map(|member| MemberDescription {
        member_id: member.id.clone(),
        group_instance_id: member.instance_id.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        metadata: match &protocol {
            Some(protocol) => member.metadata(protocol),
            None => Bytes::new(),
        },
        assignment: member.assignment.clone(),
    });
    GroupDescription {
        error: ErrorCode::None,
        group_id: group.id.clone(),
        state: Some(group.state.into()),
        other_type: None,
        protocol_type: group.protocol_type.clone().unwrap_or_default(),
        members: members.collect(),
        protocol: protocol.unwrap_or_default(),
    }
}
