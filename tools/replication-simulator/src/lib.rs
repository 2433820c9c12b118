//! A deterministic simulation of a cluster of the state machines: a seed always produces the same history.
//!
//! The product's I/O-free code runs unchanged: the partition leader and follower (`replica`), the metadata image with
//! its commands and sessions (`meta`), the group and transaction coordinators (`coordinator`), and the log's producer
//! and transaction state (`log`).
//!
//! The rest is simulated: the clock, connections that break, disks that flush late and lose unflushed data, processes
//! that are killed, paused and wiped, and clients. The metadata quorum is a register with delays and outages. [`plan`]
//! chooses the faults of a seed, and [`checker`] checks the invariants at each step. At the end all faults are removed,
//! and the cluster must recover completely.
//!
//! - [`run`] runs one seed, [`shorten`] looks for fewer faults that cause the same failure, and [`search`] runs many
//!   seeds.
//! - A [`Mutant`] is an injected bug. The simulation must catch each of them.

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
