//! A deterministic simulation of one consumer, share or Streams group per seed.
//!
//! The group coordinator and the share-partitions run unchanged. Replication, which the cluster simulation covers, is
//! reduced to its outcomes: a write commits, fails, or times out and commits later, and a failover keeps any prefix of
//! the uncommitted writes. Replaced coordinators and partition leaders keep serving for a while.
//!
//! Times are in milliseconds.

mod checks;
mod classic;
mod coordinator;
mod distributions;
mod member;
mod metadata;
mod mutant;
mod records;
mod runner;
mod shares;
mod trace;
mod world;

pub use mutant::GroupMutant;
pub use runner::{Failure, Outcome, Search, run, search};
