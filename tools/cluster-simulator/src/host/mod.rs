//! Everything that a node takes from its surroundings. It is global, because a process runs only one seed.

pub mod disk;
pub mod network;
pub mod store;

pub use chronik_simulation_host::reach::reach;
pub use chronik_simulation_host::{chance, executor, pick, random, system, tasks, time, trace, within};
