//! The classic group protocol, in which one of the members computes the assignment.
//!
//! This module holds the state of a group. The request handlers are in `classic_handlers`.

mod group;
mod member;
pub(crate) mod rebalance;
mod session;
mod subscription;

pub(crate) use group::{CONSUMER, ClassicGroup, ClassicState};
pub(crate) use member::{Member, owned, protocol_bytes};
pub(crate) use subscription::subscribed_topics;
