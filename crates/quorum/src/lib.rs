//! The metadata interface of a node in every mode: as the only voter, in a Raft quorum, or as an observer of either.
//!
//! A [`Quorum`] provides the image and accepts changes on every node, forwarding them to the leader. It registers the
//! node as a broker and sends its heartbeats. On the metadata leader it also tracks the other brokers. See
//! [`QuorumMode`] for the three modes.
//!
//! The decisions are made by state machines without I/O, in `state` and `lineage`. Each has one owner, which
//! executes them:
//!
//! | state machine | decides | owner |
//! |---|---|---|
//! | `Formation` | how an empty voter enters a quorum | `start_voter` |
//! | `Rejoin` | when a restarted voter participates again | `start_voter` |
//! | `voters` | which nodes are admitted, replaced and promoted | `Voters` |
//! | `Joining` | the ids of new brokers | `Registrar` |
//! | `ObserverFeed`, `ObserverState` | what an observer is sent, and which node it fetches from | `Publisher`, `follow` |
//! | `Promotion` | which node is the voter of a single-voter cluster | `Authority` |
//! | `lineage` | whether a caller's metadata is from this history | `Authority` |

mod address;
mod agent;
mod authority;
mod components;
mod context;
mod controller;
mod counters;
mod data_dir;
mod dispatch;
mod divergence;
mod error;
mod follow;
mod generation;
mod guard;
mod history;
mod image_comparison;
mod join;
mod lineage;
mod lost_identity;
mod lost_response;
mod message;
mod metadata_push;
mod offline;
mod open;
mod options;
mod placement;
mod plan;
mod precheck;
mod promote;
mod published;
mod publisher;
mod quorum;
mod registrar;
mod repair;
mod signals;
mod start_voter;
mod state;
mod status;
mod storage;
mod submission_cache;
mod submit;
#[cfg(test)]
mod testing;
mod voters;
mod wire;

pub use chronik_files::Host;
pub use chronik_raft::Timing as RaftTiming;
pub use counters::QuorumCounters;
pub use data_dir::QuorumDataDir;
pub use error::QuorumError;
pub use generation::{VoterStateError, has_voted};
pub use join::{Invitation, InviteResponse, Invited, JoinRequest, Joined, decide_invitation};
pub use lost_identity::{StartupHints, lost_identity};
pub use message::{QuorumRole, kind};
pub use offline::{RecoveryOptions, StoredMetadata, amend_recovered, read_metadata, recover, set_cluster_id};
pub use options::{
    ConnectionEvent, OnChange, OnRestart, QuorumMode, QuorumOptions, QuorumTiming, RegistrationOptions,
    Restart,
};
pub use plan::{is_cordoned, is_dir_cordoned, is_in_maintenance, prefers_another};
pub use quorum::Quorum;
pub use repair::LOSS_REPORT;
pub use status::{ObserverFetchStatus, QuorumStatus, RaftNumbers, VoterReplicationStatus};
