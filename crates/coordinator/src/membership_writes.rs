//! Writes the records of consumer, share and Streams groups.
//!
//! A change takes effect in memory at once, and marks its records. A write stores the current values of the marked
//! records, and responses wait for it. A group has one write in flight, and a failed write marks its records again. So
//! the log always holds a state that the group was in, and no client learns of a later one.

use std::collections::BTreeSet;

use chronik_base::ErrorCode;

use crate::context::{GroupContext, WriteCompletion};
use crate::event::RequestId;
use crate::group::Group;
use crate::group_type::GroupType;
use crate::modern::{RecordPart, encode_key};
use crate::records::GroupRecord;
use crate::response::GroupResponse;

type RecordKeys = BTreeSet<(GroupType, RecordPart)>;
type Responses = Vec<(RequestId, GroupResponse)>;

/// The pending membership writes of one group.
#[derive(Debug, Default)]
pub(crate) struct MembershipWrites {
    /// The records for the next write. Those of another type than the group's get tombstones.
    pub(crate) unwritten: RecordKeys,
    /// The responses that wait for the next write.
    waiting: Responses,
    in_flight: Option<Box<(RecordKeys, Responses)>>,
}

impl MembershipWrites {
    /// Fails the responses that wait for a write that has not started.
    pub(crate) fn fail_waiting(&mut self, ctx: &mut GroupContext, error: ErrorCode) {
        respond(ctx, std::mem::take(&mut self.waiting), Err(error));
    }

    /// Fails all responses, because the coordinator resigns.
    pub(crate) fn abandon(&mut self, ctx: &mut GroupContext, error: ErrorCode) {
        if let Some(write) = self.in_flight.take() {
            respond(ctx, write.1, Err(error));
        }
        self.fail_waiting(ctx, error);
    }
}

impl Group {
    /// Writes the changes of a modern group, and sends the response once they and all earlier ones are durable.
    pub(crate) fn write_changes(
        &mut self,
        ctx: &mut GroupContext,
        reply: Option<(RequestId, GroupResponse)>,
    ) {
        let Some(modern) = self.modern_mut().filter(|modern| !modern.is_dead) else {
            return respond(ctx, reply.into_iter().collect(), Ok(()));
        };
        let (group_type, changed) = (modern.group_type, std::mem::take(&mut modern.changed));
        let writes = &mut self.writes;
        writes.unwritten.extend(changed.into_iter().map(|part| (group_type, part)));
        match (reply, &mut writes.in_flight) {
            (None, _) => {}
            (Some(reply), _) if !writes.unwritten.is_empty() => writes.waiting.push(reply),
            (Some(reply), Some(write)) => write.1.push(reply),
            (Some((id, response)), None) => ctx.reply(id, response),
        }
        self.start_write(ctx);
    }

    /// Removes the records of an earlier protocol, once the classic group's own record has replaced them.
    pub(crate) fn on_classic_record_written(&mut self, ctx: &mut GroupContext) {
        if self.classic().is_some_and(|classic| classic.in_log) && !self.is_dead() {
            self.writes.unwritten.remove(&(GroupType::Classic, RecordPart::Epoch));
            self.start_write(ctx);
        }
    }

    fn start_write(&mut self, ctx: &mut GroupContext) {
        if self.writes.in_flight.is_some() || self.writes.unwritten.is_empty() {
            return;
        }
        let keys = std::mem::take(&mut self.writes.unwritten);
        let records = keys.iter().map(|(group_type, part)| {
            let current = self.modern().filter(|modern| modern.group_type == *group_type);
            self.record(*group_type, part, current.and_then(|modern| modern.encode_value(part)))
        });
        ctx.persist(records.collect(), WriteCompletion::Membership { group: self.id.clone() });
        self.in_log = true;
        self.writes.in_flight = Some(Box::new((keys, std::mem::take(&mut self.writes.waiting))));
    }

    /// Handles the result of the write in flight.
    pub(crate) fn on_membership_written(&mut self, ctx: &mut GroupContext, result: Result<(), ErrorCode>) {
        let Some(write) = self.writes.in_flight.take() else { return };
        let (keys, responses) = *write;
        respond(ctx, responses, result);
        if result.is_err() {
            self.writes.unwritten.extend(keys);
        }
        // After a failure, only a request triggers the retry.
        if result.is_ok() || !self.writes.waiting.is_empty() {
            self.write_changes(ctx, None);
        }
    }

    /// Returns the tombstones of all membership records. The records stay marked, in case the deletion fails.
    pub(crate) fn membership_tombstones(&mut self) -> Vec<GroupRecord> {
        self.mark_all_records();
        let mut keys = self.writes.unwritten.clone();
        keys.extend(self.writes.in_flight.iter().flat_map(|write| write.0.iter().cloned()));
        keys.insert((self.group_type(), RecordPart::Epoch));
        keys.iter().map(|(group_type, part)| self.record(*group_type, part, None)).collect()
    }

    fn record(&self, group_type: GroupType, part: &RecordPart, value: Option<bytes::Bytes>) -> GroupRecord {
        match encode_key(&self.id, group_type, part) {
            Some(key) => GroupRecord::Modern { key, value },
            None => GroupRecord::GroupMetadata { group: self.id.clone(), value: None },
        }
    }
}

fn respond(ctx: &mut GroupContext, responses: Responses, result: Result<(), ErrorCode>) {
    for (id, mut response) in responses {
        if let Err(error) = result {
            response.fail(error);
        }
        ctx.reply(id, response);
    }
}
