//! The metadata for the rest of a node, in every mode: as the only voter, in a Raft quorum, or as an observer
//! of either.
//!
//! A [`Quorum`] has the image to read and accepts changes on every node, whichever node decides them. It
//! registers the node as a broker and sends its heartbeats. On the metadata leader it also watches the other
//! brokers. See [`Mode`] for the three ways to take part.

mod agent;
mod answer;
mod duties;
mod fetch;
mod follow;
mod formation;
mod generation;
mod guard;
mod held_back;
mod history;
mod join;
mod leave;
mod lost_identity;
mod message;
mod options;
mod overhear;
mod placement;
mod plan;
mod promote;
mod published;
mod quorum;
mod remembered;
mod shared;
mod status;
mod submit;
#[cfg(test)]
mod testing;
mod unanswered;
mod voters;
mod wire;

pub use chronik_raft::Timing as RaftTiming;
pub use generation::{StandingError, has_voted};
pub use join::{Invitation, InviteAnswer, Invited, JoinRequest, Joined, decide_invitation};
pub use lost_identity::{Started, lost_identity};
pub use message::{QuorumRole, kind};
pub use options::{Mode, OnChange, OnRestart, PeerEvent, QuorumOptions, Registration, Restart, Timing};
pub use plan::{is_cordoned, is_in_maintenance};
pub use quorum::{Quorum, QuorumError};
pub use status::{ObserverStatus, QuorumCounters, QuorumStatus, RaftNumbers, VoterStatus};
pub use wire::WireError;
