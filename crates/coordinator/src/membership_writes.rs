//! Writes the records of consumer, share and Streams groups.
//!
//! A change takes effect in memory at once, and marks its records. A write stores the current values of the marked
//! records, and responses wait for it. A group has one write in flight, and a failed write marks its records again. So
//! the log always holds a state that the group was in, and no client learns of a later one.

use std::collections::BTreeSet;

use chronik_base::ErrorCode;

use crate::context::GroupContext;
use crate::correlation::RequestId;
use crate::group_type::GroupType;
use crate::modern::RecordPart;
use crate::response::GroupResponse;

type RecordKeys = BTreeSet<(GroupType, RecordPart)>;
type Responses = Vec<(RequestId, GroupResponse)>;

/// The pending membership writes of one group.
#[derive(Debug, Default)]
pub(crate) struct MembershipWrites {
    /// The records for the next write. Those of another type than the group's get tombstones.
    pub(crate) unwritten: RecordKeys,
    /// The responses that wait for the next write.
    pub(crate) waiting: Responses,
    pub(crate) in_flight: Option<Box<(RecordKeys, Responses)>>,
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

pub(crate) fn respond(ctx: &mut GroupContext, responses: Responses, result: Result<(), ErrorCode>) {
    for (id, mut response) in responses {
        if let Err(error) = result {
            response.fail(error);
        }
        ctx.reply(id, response);
    }
}
