//! Decides whether a follower may truncate its log, given that the leader's disk may have gone back in time.
//!
//! An elected leader has all committed records, unless it was restored from a snapshot. That looks like a crash, and a
//! follower learns of a commit only afterwards. So the log of a restarted node is *unconfirmed* until the node has followed
//! another leader, and a longer log takes precedence over it wherever that costs no record.

use chronik_base::NodeId;

use crate::leader::Leader;

/// How long the high watermark waits for the election of a handover, in milliseconds.
pub const HANDOVER_MS: u64 = 1_000;

/// What a follower knows about the records that it would truncate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitEvidence {
    /// They are above its high watermark, which may be outdated.
    None,
    /// Some were committed.
    Committed,
    /// Some were committed, but an unclean election may have accepted their loss.
    MaybeGivenUp,
}

/// A follower's request to truncate its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TruncationRequest {
    /// The leader epoch known to the follower.
    pub leader_epoch: i32,
    /// The first offset at which the logs differ.
    pub offset: i64,
    /// What the follower knows about its records from there on.
    pub evidence: CommitEvidence,
}

/// The leader's response to a [`TruncationRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TruncationVerdict {
    /// Nothing suggests that the leader has lost the records.
    Truncate,
    /// The records were committed only if the leader's disk went back in time, and the leader has appended others. The
    /// follower saves a copy before it truncates.
    Unconfirmed,
    /// Both logs have committed records at these offsets. The follower keeps its log.
    Conflict,
    /// The follower keeps its log, and must be elected.
    HandOver,
    /// The follower keeps its log, and subscribes again.
    Retry,
}

impl<T> Leader<T> {
    /// Responds to a follower's request. `unconfirmed_end` is the end of this log when the node started, unless the node
    /// has followed another leader or stopped being electable since. `may_lead` means that the follower can be elected now.
    ///
    /// After [`TruncationVerdict::HandOver`], submit the election on the current partition epoch. Until that epoch is
    /// superseded the high watermark waits for the follower, so the election cannot lose a committed record.
    pub fn on_truncation_request(
        &mut self,
        follower: NodeId,
        request: TruncationRequest,
        unconfirmed_end: Option<i64>,
        may_lead: bool,
        now_ms: u64,
    ) -> TruncationVerdict {
        let member = self.followers.iter_mut().find(|member| member.node == follower);
        let Some(member) = member.filter(|_| request.leader_epoch == self.epoch) else {
            return TruncationVerdict::Retry;
        };
        let is_unconfirmed = unconfirmed_end.is_some_and(|end| end <= request.offset);
        if !is_unconfirmed && request.evidence != CommitEvidence::Committed {
            return TruncationVerdict::Truncate;
        }
        let has_committed_others = self.high_watermark > request.offset;
        if request.evidence == CommitEvidence::None {
            // A handover gives up this log's records that were acknowledged with `acks=1`. A follower outside the ISR may
            // lack no more of those than a member may.
            let are_recent = self.epoch_start <= request.offset
                && now_ms.saturating_sub(self.started_ms) <= self.lag_time_max_ms;
            if has_committed_others || (self.appended > request.offset && !member.counts() && !are_recent) {
                return TruncationVerdict::Unconfirmed;
            }
        } else if has_committed_others {
            return TruncationVerdict::Conflict;
        }
        if !may_lead {
            return TruncationVerdict::Retry;
        }
        member.maybe_in_isr = true;
        self.proposals.await_decision(now_ms.saturating_add(HANDOVER_MS));
        TruncationVerdict::HandOver
    }
}
