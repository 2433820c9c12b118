//! The Raft metadata quorum: voters that agree on one command log, and so on one [`Image`](chronik_meta::Image).
//!
//! `openraft` implements the consensus, including pre-vote and leadership transfer. This crate provides its storage (a
//! log, a vote and a snapshot, each fsynced before it takes effect), its network (messages over
//! [`chronik_base::Transport`]), and its state machine (the metadata image).
//!
//! - [`RaftNode`] is the owner's interface: the image, `write` for commands on the leader, the voters, and a status.
//! - An entry carries commands. Each is validated against the image that the preceding commands produce, and then
//!   applied. A rejected command is a no-op on every node.
//! - A leader serves only while a majority has responded within its lease. A restarted leader needs a new election.
//! - A node never mixes two histories. If a leader contradicts an entry that the node knows to be committed, or belongs
//!   to a recovered quorum, the node stops participating: see [`Leadership::diverged_from`].

mod blocking_work;
mod codec;
mod core;
mod driver;
mod error;
mod leadership;
mod machine;
mod membership;
mod messages;
mod network;
mod node;
mod offline;
mod options;
mod reversion;
mod status;
mod storage;
mod types;
mod writer;

pub use blocking_work::blocking;
pub use error::{ChangeError, RaftStartError, WriteError};
pub use leadership::Leadership;
pub use node::RaftNode;
pub use offline::{StoredVoter, create, read_stored, rewrite_image};
pub use options::{OnRaftChange, RaftOptions, Timing};
pub use reversion::{era_of, first_term_of, term_in_era};
pub use status::{FollowerStatus, RaftRole, RaftStatus};
pub use storage::RaftLogTruncation;
