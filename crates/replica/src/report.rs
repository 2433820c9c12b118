//! Status reports about a partition's followers, for operators and tools.

use chronik_base::NodeId;

use crate::leader::Leader;
use crate::member::MemberState;

/// The replica that the high watermark is waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WaitingOn {
    /// The replica, which is the leader itself if its own disk is slow.
    pub node: NodeId,
    /// The end offset of the replica's last acknowledgement. It has flushed everything below.
    pub acked_end: i64,
    /// The age of that acknowledgement in milliseconds; `None` if there was none in this leader epoch.
    pub acked_ago_ms: Option<u64>,
    /// The reason for the delay.
    pub cause: WaitCause,
}

/// The reason a replica delays the high watermark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitCause {
    /// The leader's own fsync is pending.
    OwnFlush,
    /// The follower is connected but has not flushed yet.
    Slow,
    /// The follower's stream ended.
    Disconnected,
    /// The follower's address refuses connections.
    Refused,
    /// The follower's disk is not writable.
    Unable,
    /// The follower has not subscribed in this leader epoch.
    NeverSubscribed,
    /// The ISR is smaller than `min.insync.replicas`. The reported node is the leader.
    TooFewInSync,
}

impl std::fmt::Display for WaitCause {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            WaitCause::OwnFlush => "local fsync pending",
            WaitCause::Slow => "slow",
            WaitCause::Disconnected => "disconnected",
            WaitCause::Refused => "connection refused",
            WaitCause::Unable => "disk not writable",
            WaitCause::NeverSubscribed => "never subscribed",
            WaitCause::TooFewInSync => "ISR smaller than min.insync.replicas",
        })
    }
}

/// The replication lag of one follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerLagReport {
    /// The follower.
    pub node: NodeId,
    /// Whether the follower is in the ISR committed by the quorum.
    pub in_isr: bool,
    /// The follower's state.
    pub state: MemberState,
    /// The offset up to which the follower has flushed.
    pub flushed_end: i64,
    /// The number of records in the leader's log that the follower has not flushed.
    pub records: i64,
    /// The time since the follower was last caught up, in milliseconds; 0 while it is.
    pub behind_ms: u64,
    /// The time since its last acknowledgement, in milliseconds; `None` if there was none in this leader epoch.
    pub acked_ago_ms: Option<u64>,
    /// How long its connection has been in this state, in milliseconds.
    pub link_ms: u64,
}

impl<T> Leader<T> {
    /// Returns the replica that the high watermark is waiting for: the one with the lowest flushed offset, preferring a
    /// disconnected one on a tie. Returns `None` if nothing is waiting.
    pub fn waiting_on(&self, now_ms: u64) -> Option<WaitingOn> {
        let rank = |state: MemberState| match state {
            MemberState::Refused | MemberState::Unable => 0,
            MemberState::Disconnected => 1,
            MemberState::NeverSubscribed => 2,
            MemberState::CatchingUp => 3,
            MemberState::CaughtUp => 4,
        };
        let slowest = self
            .followers
            .iter()
            .filter(|member| member.counts() && member.flushed < self.appended)
            .min_by_key(|member| (member.flushed, rank(member.state(self.appended))));
        let own = WaitingOn {
            node: self.node,
            acked_end: self.flushed,
            acked_ago_ms: None,
            cause: WaitCause::OwnFlush,
        };
        match slowest {
            Some(member) if member.flushed <= self.flushed => Some(WaitingOn {
                node: member.node,
                acked_end: member.flushed,
                acked_ago_ms: member.last_ack_ms.map(|at| now_ms.saturating_sub(at)),
                cause: match member.state(self.appended) {
                    MemberState::NeverSubscribed => WaitCause::NeverSubscribed,
                    MemberState::Disconnected => WaitCause::Disconnected,
                    MemberState::Refused => WaitCause::Refused,
                    MemberState::Unable => WaitCause::Unable,
                    MemberState::CatchingUp | MemberState::CaughtUp => WaitCause::Slow,
                },
            }),
            _ if self.flushed < self.appended => Some(own),
            _ if self.high_watermark < self.appended => {
                Some(WaitingOn { cause: WaitCause::TooFewInSync, ..own })
            }
            _ => None,
        }
    }

    /// Returns the lag of each follower.
    pub fn lag(&self, now_ms: u64) -> impl Iterator<Item = FollowerLagReport> {
        self.followers.iter().map(move |member| FollowerLagReport {
            node: member.node,
            in_isr: member.in_isr,
            state: member.state(self.appended),
            flushed_end: member.flushed,
            records: self.appended.saturating_sub(member.flushed).max(0),
            behind_ms: member.behind_ms(self.appended, now_ms),
            acked_ago_ms: member.last_ack_ms.map(|at| now_ms.saturating_sub(at)),
            link_ms: now_ms.saturating_sub(member.link_since_ms),
        })
    }
}
