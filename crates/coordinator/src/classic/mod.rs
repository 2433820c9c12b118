//! The classic group protocol, in which one of the members computes the assignment.

mod group;
mod heartbeat;
mod join;
mod leave;
mod member;
pub(crate) mod rebalance;
mod subscription;
pub(crate) mod sync;

pub(crate) use group::{CONSUMER, ClassicGroup, ClassicState};
pub(crate) use join::new_member_id;
pub(crate) use member::Member;
