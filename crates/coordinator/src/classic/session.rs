//! The sessions of a classic group's members.

use std::sync::Arc;

use super::member::Member;
use crate::context::GroupContext;
use crate::timers::Timer;

impl GroupContext {
    // Sessions.

    /// Restarts a member's session, which lasts `ms` milliseconds.
    pub(crate) fn start_session(&mut self, group: &Arc<str>, member: &mut Member, ms: u64) {
        member.session_deadline = self.after(ms);
        match member.session_timer {
            // A timer that fires too early is rearmed, so a heartbeat never has to touch the ordered timer queue.
            Some(timer) if timer.deadline() <= member.session_deadline => {}
            timer => {
                self.timers.cancel(timer);
                self.set_session_timer(group, member);
            }
        }
    }

    /// Extends the session of a member that sent a request.
    pub(crate) fn keep_session(&mut self, group: &Arc<str>, member: &mut Member) {
        self.start_session(group, member, member.session_timeout_ms);
    }

    pub(crate) fn set_session_timer(&mut self, group: &Arc<str>, member: &mut Member) {
        let timer = Timer::Session { group: group.clone(), member: member.id.clone() };
        member.session_timer = Some(self.timers.set(member.session_deadline, timer));
    }

    pub(crate) fn end_session(&mut self, member: &mut Member) {
        self.timers.cancel(member.session_timer.take());
    }
}
