//! Consumer, share and Streams groups, whose assignment the coordinator computes (KIP-848, KIP-932, KIP-1071).
//!
//! All three use one mechanism. A change of members, subscriptions or topics raises the group epoch. The assignor then
//! computes a target assignment for that epoch (`target.rs`), and each member converges to its part over its heartbeats:
//! it first gives up what it loses, and then receives what others have given up (`reconcile.rs`).

mod classic_members;
mod commits;
mod consumer;
mod describe;
mod group;
mod member;
mod migration;
mod partition_assignment;
mod reconcile;
mod records;
mod request;
mod share;
mod share_state;
mod streams;
mod target;
mod task_assignment;
mod topology;

pub(crate) use group::ModernGroup;
pub use partition_assignment::{AssignmentJob, ComputedAssignment};
pub use records::is_modern_key;
pub(crate) use records::{RecordPart, encode_key};
pub use request::{
    GroupError, HeartbeatSender, ModernOperation, ModernRequest, ModernResponse, ResolvedRegex, ShareProgress,
};
