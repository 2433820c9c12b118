//! Consumer, share and Streams groups, whose assignment the coordinator computes (KIP-848, KIP-932, KIP-1071).
//!
//! All three use one mechanism. A change of members, subscriptions or topics raises the group epoch. The assignor then
//! computes a target assignment for that epoch (`target.rs`), and each member converges to its part over its heartbeats:
//! it first gives up what it loses, and then receives what others have given up (`reconcile.rs`).
//!
//! This module holds the state of a group. The request handlers are in `modern_handlers`.

mod commits;
mod describe;
mod group;
mod member;
mod reconcile;
mod record_part;
mod records;
mod share_state;
mod streams_state;
mod target;
mod task_assignment;
pub(crate) mod topology;

pub(crate) use group::{MemberClaim, ModernGroup, check_size, regex_bytes};
pub(crate) use member::{LEAVE_EPOCH, ModernMember, by_subtopology, by_topic, task_offset_bytes, units_of};
pub(crate) use record_part::RecordPart;
pub use records::is_modern_key;
pub(crate) use records::{decode_key, encode_key};
pub(crate) use streams_state::{DECODED_FACTOR, StreamsState};
