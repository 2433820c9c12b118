//! Sends the writes to a mirror topic to its source, from the partition's leader.
//!
//! A batch is acknowledged only once it has been mirrored back and committed here. So neither a failover nor a deposed
//! leader loses an acknowledged write, and the log knows every acknowledged sequence when the topic is promoted.
//!
//! A producer retries a write that times out, which duplicates it. So a batch is sent only while the mirror keeps up,
//! and one that was sent waits for about as long as its producer does.
//!
//! | module | purpose |
//! |---|---|
//! | `result` | the producer's response, and the choice of error codes |
//! | `policy` | whether a write is forwarded, delayed or rejected; no I/O |
//! | `queue` | the order, retries and timeouts of one partition's batches; no I/O |
//! | `window` | how much may wait for the mirror; no I/O |
//! | `direct_writes` | distinguishes other writes at the source from ours; no I/O |
//! | `request` | Produce requests to the source |
//! | `confirm` | finds a batch in the local log |
//! | `backlog`, `sender` | a link's unacknowledged batches, and the task that works on them |
//! | `forwarder` | the interface |

mod backlog;
mod confirm;
mod direct_writes;
mod forwarder;
mod policy;
mod queue;
mod request;
mod result;
mod sender;
#[cfg(test)]
mod tests;
mod window;

pub use forwarder::Forwarder;
pub use result::{ForwardAck, ForwardError, ForwardedWrite};
