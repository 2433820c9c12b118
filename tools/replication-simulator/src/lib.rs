//! A cluster of the state machines in a deterministic simulation: one seed always gives the same history.
//!
//! The product's own code runs here, as far as it has no I/O: the partition's leader and follower
//! (`replica`), the metadata image with its commands and sessions (`meta`), the coordinators of groups and of
//! transactions (`coordinator`), and what a log knows of producers and their transactions (`log`). The rest
//! is simulated: the clock, connections that break, disks that flush late and forget unflushed data,
//! processes that are killed, paused and wiped, and clients. The metadata quorum is a register with delays
//! and outages. [`plan`] chooses the faults of a seed, and [`checker`] checks the promises at each step. At
//! the end all faults are removed, and the cluster must recover completely.
//!
//! - [`run`] runs one seed, [`shorten`] looks for fewer faults that cause the same failure, [`search`] runs
//!   many seeds.
//! - A [`Mutant`] is a known mistake. The simulation must find each of them.

pub mod checker;
mod client;
mod coups;
pub mod event;
mod faults;
mod following;
mod groups;
mod leading;
pub mod log;
mod mutant;
mod net;
mod node;
pub mod plan;
mod quorum;
mod rest;
mod rng;
mod roles;
mod runner;
pub mod trace;
mod transactions;
mod world;

pub use checker::Violation;
pub use mutant::Mutant;
pub use plan::{Capacities, Fault, Plan};
pub use rng::Rng;
pub use runner::{Failure, Outcome, Search, run, run_plan, search, shorten};
