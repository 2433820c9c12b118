//! The leader's view of a follower.

use chronik_base::NodeId;

use crate::subscription::StreamId;

/// How long a disconnected ISR member still counts towards `min.insync.replicas`, in milliseconds. A brief
/// disconnection must not fail producers.
pub const DISCONNECT_GRACE_MS: u64 = 500;

/// How long after a follower's stream ends the leader retains the tombstones that the follower has yet to replicate, in
/// milliseconds. Replication of a compacted log can then resume where it stopped instead of restarting.
pub const COPY_GRACE_MS: u64 = 600_000;

/// The state of a follower, as seen by the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberState {
    /// The follower has not subscribed in this leader epoch.
    NeverSubscribed,
    /// The follower is streaming and is behind.
    CatchingUp,
    /// The follower is streaming, and had flushed the leader's whole log at the last check.
    CaughtUp,
    /// The follower's stream ended.
    Disconnected,
    /// The follower's address refuses connections.
    Refused,
    /// The follower is connected but cannot write, because its disk is full or has failed.
    Unable,
}

/// The state of the connection to the follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FollowerLink {
    Never,
    Up,
    Down,
    Refused,
    Unable,
}

/// The leader's state for one follower.
#[derive(Debug)]
pub(crate) struct FollowerTracker {
    pub(crate) node: NodeId,
    /// Whether the follower is in the ISR committed by the quorum.
    pub(crate) in_isr: bool,
    /// Whether the follower is in an ISR that this leader proposed on the current partition epoch and that the quorum
    /// may still accept.
    pub(crate) maybe_in_isr: bool,
    /// Everything below this offset is on the follower's disk and matches the leader's log.
    pub(crate) flushed: i64,
    /// The follower's stream; `None` before its first stream in this leader epoch.
    pub(crate) stream: Option<StreamId>,
    link: FollowerLink,
    /// When `link` last changed.
    pub(crate) link_since_ms: u64,
    pub(crate) last_ack_ms: Option<u64>,
    /// True if no tombstone that the follower has yet to replicate was removed since it subscribed.
    pub(crate) gets_tombstones: bool,
    /// The last time at which the follower is known to have held the leader's whole log. While it has no catch-up
    /// target, it still does.
    caught_up_ms: u64,
    /// The follower's catch-up targets, oldest first. Only the first `target_count` entries are valid. Several are kept
    /// so that reaching one late does not restart the full lag time for the next.
    targets: [CatchUpTarget; MAX_TARGETS],
    target_count: usize,
}

/// The number of catch-up targets kept for a lagging follower. They are `replica.lag.time.max.ms` divided by this
/// number apart, so the lag is known to that precision.
const MAX_TARGETS: usize = 4;

/// A catch-up target: the leader's log end offset at one point in time, which a lagging follower must reach within the
/// lag limit.
#[derive(Clone, Copy, Debug, Default)]
struct CatchUpTarget {
    end: i64,
    since_ms: u64,
}

impl FollowerTracker {
    /// Creates the state of a replica that has not subscribed yet. Its deadline to subscribe counts from `now_ms`.
    pub(crate) fn new(node: NodeId, in_isr: bool, now_ms: u64) -> Self {
        Self {
            node,
            in_isr,
            maybe_in_isr: false,
            flushed: 0,
            stream: None,
            link: FollowerLink::Never,
            link_since_ms: now_ms,
            last_ack_ms: None,
            gets_tombstones: false,
            caught_up_ms: now_ms,
            targets: [CatchUpTarget::default(); MAX_TARGETS],
            target_count: 0,
        }
    }

    /// Returns true if the follower is or may be in the ISR, so that the high watermark waits for it.
    pub(crate) fn counts(&self) -> bool {
        self.in_isr || self.maybe_in_isr
    }

    /// Returns the broker epoch from the follower's subscription, or -1 if it has not subscribed to this leader.
    pub(crate) fn broker_epoch(&self) -> i64 {
        self.stream.map_or(-1, |stream| stream.broker_epoch)
    }

    pub(crate) fn is_up(&self) -> bool {
        self.link == FollowerLink::Up
    }

    /// Returns true if the follower counts towards `min.insync.replicas`: it is connected, or disconnected only
    /// recently.
    pub(crate) fn is_present(&self, now_ms: u64) -> bool {
        self.absent_at().is_none_or(|at| now_ms < at)
    }

    /// Returns true if the follower is absent for an unknown reason, and so may be running on the other side of a
    /// network partition.
    pub(crate) fn is_unreachable(&self, now_ms: u64) -> bool {
        matches!(self.link, FollowerLink::Never | FollowerLink::Down) && !self.is_present(now_ms)
    }

    /// Returns when the follower stops being present unless it connects, or `None` while it is connected.
    pub(crate) fn absent_at(&self) -> Option<u64> {
        match self.link {
            FollowerLink::Up => None,
            FollowerLink::Refused | FollowerLink::Unable => Some(self.link_since_ms),
            FollowerLink::Never | FollowerLink::Down => {
                Some(self.link_since_ms.saturating_add(DISCONNECT_GRACE_MS))
            }
        }
    }

    /// Returns true if the follower has been disconnected for so long that tombstones are no longer retained for it.
    pub(crate) fn is_copy_grace_expired(&self, now_ms: u64) -> bool {
        !self.is_up() && now_ms.saturating_sub(self.link_since_ms) >= COPY_GRACE_MS
    }

    pub(crate) fn on_subscribed(&mut self, stream: StreamId, flushed: i64, now_ms: u64) {
        self.gets_tombstones = true;
        self.stream = Some(stream);
        self.flushed = flushed;
        self.link = FollowerLink::Up;
        self.link_since_ms = now_ms;
    }

    pub(crate) fn on_flushed(&mut self, end: i64, now_ms: u64) {
        self.flushed = self.flushed.max(end);
        self.last_ack_ms = Some(now_ms);
    }

    /// Updates the catch-up targets for the leader's current log end offset, `leader_end`.
    pub(crate) fn update_targets(&mut self, leader_end: i64, now_ms: u64, lag_time_max_ms: u64) {
        let open = self.targets.get(..self.target_count).unwrap_or_default();
        let reached = open.iter().take_while(|goal| self.flushed >= goal.end).count();
        match open.get(..reached).and_then(<[CatchUpTarget]>::last) {
            Some(goal) => self.caught_up_ms = goal.since_ms,
            // The follower was caught up until now.
            None if open.is_empty() => self.caught_up_ms = self.caught_up_ms.max(now_ms),
            None => {}
        }
        self.targets.rotate_left(reached);
        self.target_count -= reached;
        if self.flushed >= leader_end {
            return;
        }
        let apart = lag_time_max_ms / MAX_TARGETS as u64;
        let last = self.targets.get(..self.target_count).and_then(<[CatchUpTarget]>::last);
        if last.is_none_or(|last| now_ms >= last.since_ms.saturating_add(apart))
            && let Some(free) = self.targets.get_mut(self.target_count)
        {
            *free = CatchUpTarget { end: leader_end, since_ms: now_ms };
            self.target_count += 1;
        }
    }

    /// Returns the time of the oldest catch-up target that the follower has not reached.
    fn behind_since_ms(&self) -> Option<u64> {
        self.targets.get(..self.target_count)?.first().map(|goal| goal.since_ms)
    }

    /// Records that the leader's log was truncated to `leader_end`.
    pub(crate) fn on_truncated(&mut self, leader_end: i64) {
        for goal in &mut self.targets {
            goal.end = goal.end.min(leader_end);
        }
    }

    /// Returns the time since the follower last held the leader's whole log, in milliseconds.
    pub(crate) fn behind_ms(&self, leader_end: i64, now_ms: u64) -> u64 {
        if self.flushed >= leader_end { 0 } else { now_ms.saturating_sub(self.caught_up_ms) }
    }

    pub(crate) fn on_disconnected(&mut self, now_ms: u64) {
        if self.link == FollowerLink::Up {
            self.link = FollowerLink::Down;
            self.link_since_ms = now_ms;
        }
    }

    /// Records that the follower has had no connection to subscribe over since `since_ms`.
    pub(crate) fn on_unconnected(&mut self, since_ms: u64) {
        if self.link == FollowerLink::Never {
            self.link = FollowerLink::Down;
            self.link_since_ms = since_ms;
        }
    }

    /// Records a refused connection. Ignored while a stream is active, which is stronger evidence than a failed dial.
    pub(crate) fn on_refused(&mut self, now_ms: u64) {
        if !matches!(self.link, FollowerLink::Refused | FollowerLink::Up) {
            self.link = FollowerLink::Refused;
            self.link_since_ms = now_ms;
        }
    }

    /// Records that the follower's disk is not writable. The follower resubscribes when the disk recovers.
    pub(crate) fn on_unable(&mut self, now_ms: u64) {
        if !matches!(self.link, FollowerLink::Refused | FollowerLink::Unable) {
            self.link = FollowerLink::Unable;
            self.link_since_ms = now_ms;
        }
    }

    /// Returns when the follower must leave the ISR if nothing changes, or `None` while it is connected and caught up.
    pub(crate) fn out_of_sync_at(
        &self,
        leader_end: i64,
        committed: i64,
        lag_time_max_ms: u64,
    ) -> Option<u64> {
        match self.link {
            FollowerLink::Refused | FollowerLink::Unable => Some(self.link_since_ms),
            // A member that reconnects with less than the committed offset has lost records that it had acknowledged.
            FollowerLink::Up if self.in_isr && self.flushed < committed => Some(self.link_since_ms),
            FollowerLink::Up if self.flushed >= leader_end => None,
            FollowerLink::Up => {
                self.behind_since_ms().map(|since_ms| since_ms.saturating_add(lag_time_max_ms))
            }
            // A follower that has disconnected delays producers for at most the grace period. It can rejoin as soon as
            // it is back.
            FollowerLink::Down => {
                Some(self.link_since_ms.saturating_add(DISCONNECT_GRACE_MS.min(lag_time_max_ms)))
            }
            // A follower that never connected cannot report that it is caught up, however small its lag.
            FollowerLink::Never => {
                let since_ms = self.behind_since_ms().unwrap_or(u64::MAX).min(self.link_since_ms);
                Some(since_ms.saturating_add(lag_time_max_ms))
            }
        }
    }

    pub(crate) fn state(&self, leader_end: i64) -> MemberState {
        match self.link {
            FollowerLink::Down if self.stream.is_some() => MemberState::Disconnected,
            FollowerLink::Never | FollowerLink::Down => MemberState::NeverSubscribed,
            FollowerLink::Refused => MemberState::Refused,
            FollowerLink::Unable => MemberState::Unable,
            FollowerLink::Up if self.flushed >= leader_end => MemberState::CaughtUp,
            FollowerLink::Up => MemberState::CatchingUp,
        }
    }
}
