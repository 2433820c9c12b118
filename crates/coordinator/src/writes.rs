//! Handles completed and failed log writes.

use std::sync::Arc;

use chronik_base::ErrorCode;

use crate::classic::{ClassicState, rebalance};
use crate::classic_handlers;
use crate::context::{PendingWrite, WriteCompletion};
use crate::coordinator::GroupCoordinator;
use crate::correlation::{RequestId, WriteToken};
use crate::group_offsets::{LogOrder, OffsetEntry, OffsetKey};
use crate::log_error::client_error;
use crate::response::GroupResponse;

impl GroupCoordinator {
    /// Records the result of a write. Results take effect in log order, regardless of the order in which they are
    /// reported.
    pub(crate) fn persisted(&mut self, token: WriteToken, result: Result<(), ErrorCode>) {
        match self.ctx.writes.get_mut(&token) {
            Some(write) => write.result = Some(result),
            // A write from before the coordinator resigned, whose request already got its response.
            None => return,
        }
        while let Some(first) = self.ctx.writes.first_entry() {
            let token = *first.key();
            let Some(result) = first.get().result else { break };
            let PendingWrite { write, fetches, .. } = first.remove();
            self.apply(token, write, result.map_err(client_error));
            self.end_transactions();
            for (id, request) in fetches {
                self.fetch_offsets(id, &request);
            }
        }
    }

    fn apply(&mut self, token: WriteToken, write: WriteCompletion, result: Result<(), ErrorCode>) {
        let ctx = &mut self.ctx;
        match write {
            WriteCompletion::EmptyGroup { group } => {
                if let (Some(group), Ok(())) = (self.groups.get_mut(&group), result) {
                    group.on_classic_record_written(ctx);
                }
            }
            WriteCompletion::Membership { group } => {
                if let Some(group) = self.groups.get_mut(&group) {
                    group.on_membership_written(ctx, result);
                }
            }
            WriteCompletion::Assignment { group, generation, assignment } => {
                let Some(group) = self.groups.get_mut(&group) else { return };
                if result.is_ok() {
                    group.on_classic_record_written(ctx);
                }
                let Some(group) = group.classic_mut() else { return };
                // Another rebalance may have started, in which case the waiting members already got their responses.
                if group.assignment_write != Some(token)
                    || group.generation != generation
                    || !group.is(ClassicState::CompletingRebalance)
                {
                    return;
                }
                match result {
                    Ok(()) => classic_handlers::on_assignment_written(group, ctx, assignment),
                    Err(error) => {
                        rebalance::drop_assignments(group, ctx, error);
                        rebalance::begin(group, ctx);
                    }
                }
            }
            WriteCompletion::StaticMember { group, generation, member, request, response } => {
                let Some(group) = self.groups.get_mut(&group).and_then(|group| group.classic_mut()) else {
                    return;
                };
                // A rebalance has started in the meantime, and responds to the JoinGroup request when it completes.
                if !group.is(ClassicState::Stable)
                    || group.generation != generation
                    || group.member(&member).is_none_or(|member| member.join != Some(request))
                {
                    return;
                }
                group.take_join(&member);
                // The member's session, and with it its timer, may have expired while it was waiting.
                let group_id = group.id.clone();
                if let Some(member) = group.member_mut(&member) {
                    ctx.keep_session(&group_id, member);
                }
                match result {
                    Ok(()) => ctx.reply_join(request, response),
                    // The member keeps its new id although no client knows it. The client retries and replaces it.
                    Err(error) => ctx.reject_join(request, error, Arc::default()),
                }
            }
            WriteCompletion::Offsets { offsets, reply } => {
                for (key, value) in offsets {
                    if result.is_ok() && value.is_none() {
                        self.cancel_transactional(&key);
                    }
                    self.end_offset_write(&key, token, result.is_ok(), |entry| {
                        entry.apply(LogOrder::written(token), value);
                    });
                }
                self.respond(reply, result);
            }
            WriteCompletion::InTransaction { producer, offsets, reply } => {
                for (key, value) in offsets {
                    self.end_offset_write(&key, token, result.is_ok(), |entry| {
                        entry.apply_in_transaction(producer, LogOrder::written(token), value);
                    });
                    if result.is_ok() {
                        self.ctx.transactional.add(producer, key);
                    }
                }
                self.respond(reply, result);
            }
            WriteCompletion::DeleteGroups { groups, reply } => {
                for id in groups {
                    if result.is_err() {
                        if let Some(group) = self.groups.get_mut(&id) {
                            group.set_dead(false);
                        }
                        self.forget_if_unused(&id);
                    } else if let Some(group) = self.groups.remove(&id) {
                        for (key, entry) in group.offsets.entries() {
                            self.ctx.unindex_topic(&key.topic, &id);
                            self.ctx.transactional.cancel(&OffsetKey::new(&id, key), entry);
                        }
                    }
                }
                self.respond(reply, result);
            }
        }
    }

    /// Handles the completed write of an offset record. If the record is in the log, `apply` makes it take effect.
    fn end_offset_write(
        &mut self,
        key: &OffsetKey,
        token: WriteToken,
        is_written: bool,
        apply: impl FnOnce(&mut OffsetEntry),
    ) {
        let Some(group) = self.groups.get_mut(&key.group) else { return };
        group.in_log |= is_written;
        self.ctx.update_offset(group, key, |entry| {
            entry.end_write(token);
            if is_written {
                apply(entry);
            }
        });
        self.forget_if_unused(&key.group);
    }

    fn respond(&mut self, reply: Option<(RequestId, GroupResponse)>, result: Result<(), ErrorCode>) {
        if let Some((id, mut response)) = reply {
            if let Err(error) = result {
                response.fail(error);
            }
            self.ctx.reply(id, response);
        }
    }
}
