//! The leader's side of replication.

pub(crate) mod balancing;
pub(crate) mod feed;
pub(crate) mod handler;
pub(crate) mod isr;
pub(crate) mod propagator;
pub(crate) mod timeouts;
