//! Runs the coordinators of groups and transactions, and the share-partitions that this node leads.
//!
//! The decisions are made by the state machines of `chronik_coordinator`. This crate gives them their I/O: internal
//! topics, timers and calls to other nodes.

pub mod coordinators;
pub mod groups;
pub mod producers;
pub mod shares;
pub mod transactions;
