//! ISR changes that the leader proposes to the quorum (KIP-497).
//!
//! The quorum may accept a proposal long before the leader learns of it. So from the moment of the proposal, the high
//! watermark also waits for every replica that it would add (the *maximal* ISR). This lasts until the proposal can no
//! longer be accepted: either it was rejected and no other copy of it is in flight, or its partition epoch is
//! superseded. A removal takes effect only after the quorum has committed it.

use chronik_base::{NodeId, debug_invariant};

use crate::leader::Leader;
use crate::member::FollowerTracker;

/// The backoff after a failed proposal, in milliseconds.
pub const PROPOSAL_RETRY_MS: u64 = 250;

/// An ISR proposed to the quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrProposal {
    /// The proposing leader's epoch.
    pub leader_epoch: i32,
    /// The partition epoch that the proposal is based on. The quorum rejects it on any other.
    pub partition_epoch: i32,
    /// The members with their broker epochs (KIP-903). -1 marks an epoch that the leader does not know: its own, and
    /// that of a member that has not subscribed to it. The caller fills those in from the metadata.
    pub isr: Vec<(NodeId, i64)>,
}

/// How a proposal failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProposalFailure {
    /// The quorum rejected the proposal. This copy will never be accepted.
    Refused,
    /// The outcome is unknown: the quorum may have accepted the proposal, or may still do so.
    Unknown,
}

impl<T> Leader<T> {
    /// Returns the ISR to propose now, if it differs from the ISR committed by the quorum.
    ///
    /// - Shrink: removes followers that lag or stay disconnected for too long (`replica.lag.time.max.ms`,
    ///   [`DISCONNECT_GRACE_MS`](crate::DISCONNECT_GRACE_MS)), and those whose address refuses connections.
    /// - Expand: adds followers that are connected, have flushed up to the high watermark and to the start of the
    ///   leader epoch, and are `eligible`. The caller determines eligibility from the metadata, by node and broker
    ///   epoch: registered with this epoch, unfenced and not shutting down.
    ///
    /// Only one proposal is in flight at a time. It ends with [`Leader::on_partition`] (a newer partition epoch) or
    /// [`Leader::on_proposal_failed`].
    pub fn propose(&mut self, now_ms: u64, eligible: impl Fn(NodeId, i64) -> bool) -> Option<IsrProposal> {
        if self.proposals.not_before(0).is_none_or(|at| now_ms < at) {
            return None;
        }
        let belongs_in_isr = |member: &FollowerTracker| match member.in_isr {
            true => self.out_of_sync_at(member).is_none_or(|at| now_ms < at),
            // A follower that would be removed again immediately stays out until it has caught up.
            false => {
                self.may_join(member)
                    && self.out_of_sync_at(member).is_none_or(|at| now_ms < at)
                    && eligible(member.node, member.broker_epoch())
            }
        };
        if self.followers.iter().all(|member| belongs_in_isr(member) == member.in_isr)
            && !self.wants_to_settle()
        {
            if self.wants_to_grow() {
                // Only the metadata makes these followers ineligible, so check again later.
                self.proposals.retry_ms = now_ms.saturating_add(PROPOSAL_RETRY_MS);
            }
            return None;
        }
        let mut isr = Vec::with_capacity(self.followers.len() + 1);
        isr.push((self.node, -1));
        let members = self.followers.iter().filter(|&member| belongs_in_isr(member));
        isr.extend(members.map(|member| (member.node, member.broker_epoch())));
        for member in &mut self.followers {
            member.maybe_in_isr |= !member.in_isr && isr.iter().any(|(node, _)| *node == member.node);
        }
        debug_invariant(
            || isr.iter().skip(1).all(|(node, _)| self.waits_for(*node)),
            "the high watermark waits for every replica of a proposed ISR",
        );
        self.proposals.in_flight = true;
        Some(IsrProposal { leader_epoch: self.epoch, partition_epoch: self.partition_epoch, isr })
    }

    /// Handles the failure of the proposal made on `partition_epoch`. A rejected proposal is finished, and newer
    /// metadata will arrive. If the outcome is unknown, the high watermark keeps waiting for the replicas that the
    /// proposal would add, and the leader retries after [`PROPOSAL_RETRY_MS`].
    pub fn on_proposal_failed(&mut self, partition_epoch: i32, failure: ProposalFailure, now_ms: u64) {
        if partition_epoch != self.partition_epoch || !self.proposals.in_flight {
            return;
        }
        self.proposals.in_flight = false;
        self.proposals.unknown |= failure == ProposalFailure::Unknown;
        self.proposals.retry_ms = now_ms.saturating_add(PROPOSAL_RETRY_MS);
        // An earlier copy that got no response may still be accepted, even if a later copy was rejected.
        if !self.proposals.unknown {
            self.followers.iter_mut().for_each(|member| member.maybe_in_isr = false);
        }
    }

    /// Returns true if a proposal is in flight.
    pub fn is_proposing(&self) -> bool {
        self.proposals.in_flight
    }

    /// Returns true if the follower may join the ISR (KIP-497). It must hold all committed records, and also all
    /// records that were in the log when this leader epoch began, because a new leader's high watermark may be behind
    /// the one that its predecessor announced.
    fn may_join(&self, member: &FollowerTracker) -> bool {
        member.is_up() && member.flushed >= self.high_watermark && member.flushed >= self.epoch_start
    }

    pub(crate) fn wants_to_grow(&self) -> bool {
        self.followers.iter().any(|member| !member.in_isr && self.may_join(member))
    }

    /// Returns true if the high watermark waits for a replica that is no longer a candidate, only because a proposal
    /// got no response. Any decision on this partition epoch, even for the unchanged ISR, resolves the outcome of that
    /// proposal.
    pub(crate) fn wants_to_settle(&self) -> bool {
        self.proposals.unknown
            && self.followers.iter().any(|member| member.maybe_in_isr && !self.may_join(member))
    }
}
