//! Reads batches, and looks up offsets by timestamp.

mod cached;
mod chunks;
mod gaps;
mod plan;
mod times;

pub use cached::{LoadedRead, ReadRequest};
pub(crate) use cached::{load, read_ahead, try_read};
pub use chunks::join_chunks;
pub(crate) use gaps::search_deletions;
pub use plan::{ReadOutcome, ReadPlan};
pub(crate) use plan::{first_offset, known_first_offset, read_committed_in, read_in};
pub use times::TimestampAndOffset;
pub(crate) use times::{max_timestamp, offset_for_timestamp_from};
