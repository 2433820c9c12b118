//! Dispatches the requests of consumer, share and Streams groups.

use std::sync::Arc;

use chronik_base::ErrorCode;

use crate::context::GroupContext;
use crate::coordinator::GroupCoordinator;
use crate::correlation::RequestId;
use crate::group::GroupMembership;
use crate::group_type::GroupType;
use crate::modern::ModernGroup;
use crate::modern_request::{GroupError, ModernOperation, ModernRequest, ModernResponse};
use crate::response::GroupResponse;

impl GroupCoordinator {
    pub(crate) fn modern_request(&mut self, id: RequestId, request: &ModernRequest) {
        let result = self.execute(&request.group_id, &request.operation);
        // A description shows the state in memory, and an error reveals none.
        let must_wait = !matches!(
            result,
            Err(_)
                | Ok(ModernResponse::UnresolvedRegex(_)
                    | ModernResponse::ConsumerDescription(_)
                    | ModernResponse::ShareDescription(_)
                    | ModernResponse::StreamsDescription(_))
        );
        let response = GroupResponse::Modern(result.map(Box::new));
        match self.groups.get_mut(&request.group_id).filter(|group| !group.is_unused()) {
            Some(group) if must_wait => group.write_changes(&mut self.ctx, Some((id, response))),
            group => {
                if let Some(group) = group {
                    group.write_changes(&mut self.ctx, None);
                }
                self.ctx.reply(id, response);
            }
        }
    }

    fn execute(&mut self, id: &Arc<str>, operation: &ModernOperation) -> Result<ModernResponse, GroupError> {
        match operation {
            ModernOperation::ConsumerHeartbeat(sender, request, resolved) => {
                self.consumer_heartbeat(id, sender, request, resolved.as_ref())
            }
            ModernOperation::ShareHeartbeat(sender, request) => self.share_heartbeat(id, sender, request),
            ModernOperation::StreamsHeartbeat(sender, request) => self.streams_heartbeat(id, sender, request),
            ModernOperation::StoreTopologyDescription(request) => {
                let (group, ctx) = self.modern_group(id, GroupType::Streams, false)?;
                group.store_description(ctx, request)
            }
            ModernOperation::DescribeConsumer => {
                let (group, ctx) = self.modern_group(id, GroupType::Consumer, false)?;
                Ok(ModernResponse::ConsumerDescription(Box::new(group.describe_consumer(ctx))))
            }
            ModernOperation::DescribeShare => {
                let (group, ctx) = self.modern_group(id, GroupType::Share, false)?;
                Ok(ModernResponse::ShareDescription(Box::new(group.describe_share(ctx))))
            }
            ModernOperation::DescribeStreams { with_description } => {
                let (group, _) = self.modern_group(id, GroupType::Streams, false)?;
                Ok(ModernResponse::StreamsDescription(Box::new(group.describe_streams(*with_description))))
            }
            ModernOperation::ShareState(call) => self.share_state_call(id, call),
            ModernOperation::DescribeShareOffsets => {
                let (group, ctx) = self.modern_group(id, GroupType::Share, false)?;
                Ok(ModernResponse::ShareOffsets(group.share_progress(&*ctx.metadata).collect()))
            }
            ModernOperation::AlterShareOffsets(offsets) => {
                let (group, ctx) = self.modern_group(id, GroupType::Share, true)?;
                group.alter_share_offsets(ctx, offsets)
            }
            ModernOperation::SyncShareOffsets(offsets) => {
                let (group, ctx) = self.modern_group(id, GroupType::Share, true)?;
                group.sync_share_offsets(ctx, offsets).map(ModernResponse::ShareOffsetsSynced)
            }
            ModernOperation::RestoreShareState(call) => {
                let (group, ctx) = self.modern_group(id, GroupType::Share, true)?;
                group.restore_share_state(ctx, call)
            }
            ModernOperation::DeleteShareOffsets(topics) => {
                self.modern_group(id, GroupType::Share, false)?.0.delete_share_offsets(topics)
            }
        }
    }

    /// Returns a group of this type. With `may_create`, a missing group is created, and a classic one is converted if
    /// possible.
    pub(super) fn modern_group(
        &mut self,
        id: &Arc<str>,
        group_type: GroupType,
        may_create: bool,
    ) -> Result<(&mut ModernGroup, &mut GroupContext), GroupError> {
        let not_found = |message: String| GroupError::new(ErrorCode::GroupIdNotFound, message);
        if may_create {
            self.create_group(id)?;
        }
        let ctx = &mut self.ctx;
        let group = self.groups.get_mut(id).ok_or_else(|| not_found(format!("Group {id} not found.")))?;
        if group.is_dead() {
            return Err(ErrorCode::CoordinatorNotAvailable.into());
        }
        if may_create && group.classic().is_some() {
            // A share group has no use for committed offsets, so it does not take over a group that may have some.
            if group.is_unused() || (group.is_empty() && group_type != GroupType::Share) {
                let modern = ModernGroup::new(group.id.clone(), group_type, group.account());
                group.end_classic(ctx, modern);
            } else if group_type == GroupType::Consumer {
                group.upgrade(ctx)?;
            }
        }
        let actual = group.group_type();
        match &mut group.membership {
            GroupMembership::Modern(modern) if actual == group_type => Ok((modern, ctx)),
            _ => Err(not_found(format!("Group {id} is not a {group_type} group: its type is {actual}."))),
        }
    }
}
