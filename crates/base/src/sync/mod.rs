//! Locks and a channel for threads. In a simulation, they wait through its [scheduler](crate::scheduler).

mod channel;
#[cfg_attr(not(simulation), allow(dead_code))]
mod scheduled;
mod system;

pub use channel::{Receiver, Sender, channel};
#[cfg(simulation)]
pub use scheduled::*;
#[cfg(not(simulation))]
pub use system::*;
