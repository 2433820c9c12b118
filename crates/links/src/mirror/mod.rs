//! Copies a source's batches into the mirror partitions that this node leads. [`Mirrors`] is the interface.
//!
//! | module | purpose |
//! |---|---|
//! | `assignment`, `progress` | a partition in the metadata; its lag |
//! | `response`, `session` | checking a partition's data; fetch sessions |
//! | `validation` | whether the source's log continues the mirror |
//! | `partition` | the state machine of one partition |
//! | `throttle`, `lane`, `job`, `scheduler` | which requests a link sends, and when |
//! | `logs`, `executor`, `driver`, `mirrors` | the only modules with I/O: the local logs, requests, and a task per link |

mod assignment;
mod driver;
mod executor;
mod job;
mod lane;
mod logs;
mod mirrors;
mod partition;
mod progress;
mod response;
mod scheduler;
mod session;
#[cfg(test)]
mod tests;
mod throttle;
mod validation;

pub(crate) use assignment::AwaitedPartitions;
pub(crate) use mirrors::Mirrors;
pub use response::{MirrorFetch, MirrorTarget};
pub use session::{MirrorResponse, MirrorSession};
