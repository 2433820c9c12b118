//! The follower's side of replication.

pub(crate) mod handler;
pub(crate) mod producer_transfer;
pub(crate) mod truncation;
