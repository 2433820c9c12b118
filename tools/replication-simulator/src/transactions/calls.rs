//! Inter-node transaction requests. Requests and responses may be lost, delayed or duplicated.

use chronik_base::{ErrorCode, NodeId};
use chronik_coordinator::transactions::TransactionRequest;

use super::coordinator::{Caller, MarkerFor};
use crate::event::{Event, NodeEvent, Process};
use crate::world::World;

/// A request or a response.
#[derive(Clone, Debug)]
pub enum Call {
    /// A partition leader adds the partition to a transaction, or verifies that it was added. The leader chooses the
    /// number.
    Join(u64, TransactionRequest),
    /// The response to `Join`.
    Joined(u64, Result<(), ErrorCode>),
    /// A coordinator requests a marker.
    Mark(MarkerFor),
    /// The response to `Mark`.
    Marked(MarkerFor, Result<(), ErrorCode>),
}

impl World {
    pub(crate) fn call(&mut self, from: NodeId, to: NodeId, call: Call) {
        let sender = self.process(from);
        let (copies, late) = match self.net.rng.below(100) {
            0..2 => (0, false),
            2..8 => (2, true),
            8..11 => (1, true),
            _ => (1, false),
        };
        if to < 1 || !self.is_on(to) || from != to && self.net.is_cut(from, to) {
            return;
        }
        for copy in 0..copies {
            let is_late = late && copy + 1 == copies;
            let delay = if is_late { self.net.rng.about(900_000) } else { self.net.delay(from, to) };
            let event = Event::Node(self.process(to), NodeEvent::Call(sender, call.clone()));
            self.schedule.at(self.now + delay, event);
        }
    }

    pub(crate) fn on_call(&mut self, id: NodeId, from: Process, call: Call) {
        match call {
            Call::Join(number, request) => {
                self.on_transaction_request(id, Caller::Node(from, number), request)
            }
            Call::Joined(number, result) => self.on_joined(id, number, result),
            // A marker of the older protocol ends any open transaction, so it must not be repeated once confirmed.
            // Nodes use one connection for their calls, and retry only after the previous call has failed.
            Call::Mark(marker)
                if !marker.marker.bumps_epoch
                    && self.marked.contains(&(marker.epoch, marker.ending, marker.tp)) => {}
            Call::Mark(marker) => self.write_marker(id, from, marker),
            Call::Marked(marker, result) => self.on_marked(id, &marker, result),
        }
    }
}
