//! Tiered storage (KIP-405): the part of a partition's log that is in an object store.
//!
//! The metadata has one [`RemoteLog`](chronik_meta::RemoteLog) per partition, which names the committed manifest. The
//! manifest lists the remote segments. `docs/internals/tiered-storage.md` has the protocol and the bucket's format.
//!
//! - `plan`: what a partition's leader does next, without I/O
//! - `writer`: executes those steps
//! - `reader`, `cache`: reads by offset and by time
//! - `format`, `names`: the objects and their keys

mod cache;
mod error;
mod format;
mod names;
mod plan;
mod reader;
mod writer;

pub use error::RemoteError;
pub use format::AbortedRange;
pub use names::PartitionPrefix;
pub use plan::{LocalLog, Step, TieringPolicy, log_start, next_step, upload_start};
pub use reader::{FoundRecord, RemoteBatches, RemoteRead, RemoteReader};
pub use writer::{LedPartition, LocalBatches, RemoteWriter, delete_partition};
