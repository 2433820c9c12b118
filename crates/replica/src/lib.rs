//! Partition replication as a state machine without I/O: leader epochs, the in-sync replicas (ISR), the high watermark,
//! and waits for acknowledgements.
//!
//! - [`Leader`] is the leader of one partition in one leader epoch. Its inputs are the flushed offsets of its own log
//!   and of its followers, follower connects and disconnects, and the metadata quorum's decisions. Its outputs are the
//!   high watermark, completed waits and ISR proposals.
//! - [`Follower`] is a follower of one partition in one leader epoch. It subscribes at the end of its log, truncates
//!   where its log diverges from the leader's, accepts batches in order, and acknowledges what it has flushed.
//! - [`respond_to_subscription`] is the leader's side of a subscription, and [`Leader::on_truncation_request`] that of
//!   the truncation that may follow.
//!
//! The crate has no clock: the caller passes monotonic milliseconds. A standalone node runs the same code, as a leader
//! that is the only member of its ISR.
//!
//! Invariants:
//! - The high watermark never exceeds the flushed end of any member of the quorum's ISR, **nor** of any replica that a
//!   proposal of this leader may have added since (KIP-497). It never decreases within a leader epoch.
//! - A message from another leader epoch, from another stream, or from a node that is not a replica has no effect.
//! - The high watermark does not advance while the ISR is smaller than `min.insync.replicas` (KIP-966).

mod acks;
mod follower;
mod leader;
mod member;
mod mirror;
mod partition;
mod position;
mod proposal;
mod proposal_state;
mod report;
mod subscription;
mod truncation;

pub use acks::{AckQueue, AckTimeout};
pub use follower::{Ack, Append, Follower, FollowerAction, FollowerError, FollowerState};
pub use leader::{AckOutcome, Leader, LeaderError, LeaderStart, StreamStart, WatermarkProgress};
pub use member::{COPY_GRACE_MS, DISCONNECT_GRACE_MS, MemberState};
pub use partition::PartitionUpdate;
pub use position::{LogPosition, most_complete};
pub use proposal::{IsrProposal, PROPOSAL_RETRY_MS, ProposalFailure};
pub use report::{FollowerLagReport, WaitCause, WaitingOn};
pub use subscription::{
    EpochLog, LeaderLog, StreamId, SubscriptionRefusal, SubscriptionRequest, SubscriptionResponse,
    respond_to_subscription,
};
pub use truncation::{CommitEvidence, HANDOVER_MS, TruncationRequest, TruncationVerdict};
