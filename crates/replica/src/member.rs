//! The leader's view of a follower.

use chronik_base::NodeId;

use crate::subscription::StreamId;

/// How long a disconnected member of the ISR still counts for `min.insync.replicas`, in milliseconds. A
/// connection that breaks and comes back must not fail producers.
pub const DISCONNECT_GRACE_MS: u64 = 500;

/// How long after the end of a follower's stream the leader keeps the tombstones that the follower has yet to
/// copy, in milliseconds. A copy of a compacted log can then go on where it stopped, instead of starting
/// again.
pub const COPY_GRACE_MS: u64 = 600_000;

/// The state of a follower, as the leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberState {
    /// It never subscribed in this leader epoch.
    NeverSubscribed,
    /// It receives the stream and is behind.
    CatchingUp,
    /// It receives the stream, and had flushed all of the leader's log when that was last checked.
    CaughtUp,
    /// Its stream ended.
    Disconnected,
    /// Its address refuses connections.
    Refused,
    /// It is connected and can't write what it is sent: its disk is full or has failed.
    Unable,
}

/// The connection to the follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Link {
    Never,
    Up,
    Down,
    Refused,
    Unable,
}

/// The leader's state of one follower.
#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) node: NodeId,
    /// In the ISR that the quorum decided on.
    pub(crate) in_isr: bool,
    /// In an ISR that this leader proposed on the current partition epoch, and that the quorum may still
    /// accept.
    pub(crate) maybe_in_isr: bool,
    /// Everything below it is on the follower's disk, and equals the leader's log.
    pub(crate) flushed: i64,
    /// The stream that it reads; `None` before its first one in this leader epoch.
    pub(crate) stream: Option<StreamId>,
    link: Link,
    /// Since when `link` has its value.
    pub(crate) link_since_ms: u64,
    pub(crate) last_ack_ms: Option<u64>,
    /// Since the follower subscribed, no tombstone that it has yet to copy was removed.
    pub(crate) gets_tombstones: bool,
    /// The last time at which the follower is known to have held all that the leader's log held. While there
    /// is no goal, it still does.
    caught_up_ms: u64,
    /// What the follower has to reach, in the order of time. Only the first `goal_count` entries count. There
    /// are several, so that reaching one late doesn't give the next one the full time again.
    goals: [Goal; GOALS],
    goal_count: usize,
}

/// How many moments are kept for a follower that is behind. They are `replica.lag.time.max.ms / GOALS` apart,
/// so its lag is known to that precision.
const GOALS: usize = 4;

/// What a follower that is behind has to reach in time: everything that the leader's log held at one moment.
#[derive(Clone, Copy, Debug, Default)]
struct Goal {
    end: i64,
    since_ms: u64,
}

impl Member {
    /// A replica that has not subscribed yet. Its time to do so begins at `now_ms`.
    pub(crate) fn new(node: NodeId, in_isr: bool, now_ms: u64) -> Self {
        Self {
            node,
            in_isr,
            maybe_in_isr: false,
            flushed: 0,
            stream: None,
            link: Link::Never,
            link_since_ms: now_ms,
            last_ack_ms: None,
            gets_tombstones: false,
            caught_up_ms: now_ms,
            goals: [Goal::default(); GOALS],
            goal_count: 0,
        }
    }

    /// In the ISR, or possibly: it holds the high watermark back.
    pub(crate) fn counts(&self) -> bool {
        self.in_isr || self.maybe_in_isr
    }

    /// The broker epoch that the follower gave when it subscribed; -1 if it has not subscribed to this
    /// leader.
    pub(crate) fn broker_epoch(&self) -> i64 {
        self.stream.map_or(-1, |stream| stream.broker_epoch)
    }

    pub(crate) fn is_up(&self) -> bool {
        self.link == Link::Up
    }

    /// Whether the follower counts for `min.insync.replicas`: it is connected, or was until a moment ago.
    pub(crate) fn is_present(&self, now_ms: u64) -> bool {
        self.absent_at().is_none_or(|at| now_ms < at)
    }

    /// Whether the follower is absent for an unknown reason: it may be running on the other side of a network
    /// partition.
    pub(crate) fn is_unreachable(&self, now_ms: u64) -> bool {
        matches!(self.link, Link::Never | Link::Down) && !self.is_present(now_ms)
    }

    /// When the follower stops being present unless it connects; `None` while it is connected.
    pub(crate) fn absent_at(&self) -> Option<u64> {
        match self.link {
            Link::Up => None,
            Link::Refused | Link::Unable => Some(self.link_since_ms),
            Link::Never | Link::Down => Some(self.link_since_ms.saturating_add(DISCONNECT_GRACE_MS)),
        }
    }

    /// True if the follower has been gone for so long that tombstones are no longer kept for it.
    pub(crate) fn is_given_up(&self, now_ms: u64) -> bool {
        !self.is_up() && now_ms.saturating_sub(self.link_since_ms) >= COPY_GRACE_MS
    }

    pub(crate) fn on_subscribed(&mut self, stream: StreamId, flushed: i64, now_ms: u64) {
        self.gets_tombstones = true;
        self.stream = Some(stream);
        self.flushed = flushed;
        self.link = Link::Up;
        self.link_since_ms = now_ms;
    }

    pub(crate) fn on_flushed(&mut self, end: i64, now_ms: u64) {
        self.flushed = self.flushed.max(end);
        self.last_ack_ms = Some(now_ms);
    }

    /// The leader's log ends at `leader_end` now.
    pub(crate) fn look(&mut self, leader_end: i64, now_ms: u64, lag_time_max_ms: u64) {
        let open = self.goals.get(..self.goal_count).unwrap_or_default();
        let reached = open.iter().take_while(|goal| self.flushed >= goal.end).count();
        match open.get(..reached).and_then(<[Goal]>::last) {
            Some(goal) => self.caught_up_ms = goal.since_ms,
            // Until now it held everything.
            None if open.is_empty() => self.caught_up_ms = self.caught_up_ms.max(now_ms),
            None => {}
        }
        self.goals.rotate_left(reached);
        self.goal_count -= reached;
        if self.flushed >= leader_end {
            return;
        }
        let apart = lag_time_max_ms / GOALS as u64;
        let last = self.goals.get(..self.goal_count).and_then(<[Goal]>::last);
        if last.is_none_or(|last| now_ms >= last.since_ms.saturating_add(apart))
            && let Some(free) = self.goals.get_mut(self.goal_count)
        {
            *free = Goal { end: leader_end, since_ms: now_ms };
            self.goal_count += 1;
        }
    }

    /// The first moment for which it does not yet hold everything that the leader's log held then.
    fn behind_since_ms(&self) -> Option<u64> {
        self.goals.get(..self.goal_count)?.first().map(|goal| goal.since_ms)
    }

    /// The leader's log was cut back to `leader_end`.
    pub(crate) fn on_cut(&mut self, leader_end: i64) {
        for goal in &mut self.goals {
            goal.end = goal.end.min(leader_end);
        }
    }

    /// Time since the follower last held all of the leader's log, in milliseconds.
    pub(crate) fn behind_ms(&self, leader_end: i64, now_ms: u64) -> u64 {
        if self.flushed >= leader_end { 0 } else { now_ms.saturating_sub(self.caught_up_ms) }
    }

    pub(crate) fn on_disconnected(&mut self, now_ms: u64) {
        if self.link == Link::Up {
            self.link = Link::Down;
            self.link_since_ms = now_ms;
        }
    }

    /// The follower has had no connection to subscribe over since `since_ms`.
    pub(crate) fn on_unconnected(&mut self, since_ms: u64) {
        if self.link == Link::Never {
            self.link = Link::Down;
            self.link_since_ms = since_ms;
        }
    }

    /// Ignored while a stream is up: that is better evidence than a failed dial.
    pub(crate) fn on_refused(&mut self, now_ms: u64) {
        if !matches!(self.link, Link::Refused | Link::Up) {
            self.link = Link::Refused;
            self.link_since_ms = now_ms;
        }
    }

    /// Its disk takes no writes. It subscribes again when that is over.
    pub(crate) fn on_unable(&mut self, now_ms: u64) {
        if !matches!(self.link, Link::Refused | Link::Unable) {
            self.link = Link::Unable;
            self.link_since_ms = now_ms;
        }
    }

    /// When the follower has to leave the ISR if nothing changes; `None` while it is connected and caught up.
    pub(crate) fn out_of_sync_at(
        &self,
        leader_end: i64,
        committed: i64,
        lag_time_max_ms: u64,
    ) -> Option<u64> {
        match self.link {
            Link::Refused | Link::Unable => Some(self.link_since_ms),
            // A member that comes back with less than is committed has lost records that it had
            // acknowledged.
            Link::Up if self.in_isr && self.flushed < committed => Some(self.link_since_ms),
            Link::Up if self.flushed >= leader_end => None,
            Link::Up => self.behind_since_ms().map(|since_ms| since_ms.saturating_add(lag_time_max_ms)),
            // A follower that was connected and is gone delays others for the grace time at most. It can
            // rejoin as soon as it is back.
            Link::Down => Some(self.link_since_ms.saturating_add(DISCONNECT_GRACE_MS.min(lag_time_max_ms))),
            // A follower that never connected can't report that it is caught up, however little it lacks.
            Link::Never => {
                let since_ms = self.behind_since_ms().unwrap_or(u64::MAX).min(self.link_since_ms);
                Some(since_ms.saturating_add(lag_time_max_ms))
            }
        }
    }

    pub(crate) fn state(&self, leader_end: i64) -> MemberState {
        match self.link {
            Link::Down if self.stream.is_some() => MemberState::Disconnected,
            Link::Never | Link::Down => MemberState::NeverSubscribed,
            Link::Refused => MemberState::Refused,
            Link::Unable => MemberState::Unable,
            Link::Up if self.flushed >= leader_end => MemberState::CaughtUp,
            Link::Up => MemberState::CatchingUp,
        }
    }
}
