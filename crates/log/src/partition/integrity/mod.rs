//! Verifies a log's batches, finds its damage, and repairs or rebuilds it.

mod inspection;
mod rebuild;
mod repair;
mod verify;

pub(crate) use inspection::{finish_inspection, record_scrub, segment_to_inspect, segment_to_scrub};
pub(crate) use rebuild::{find_end, rebuild};
pub use repair::Patch;
pub(crate) use repair::{apply_patch, read_for_repair};
pub(crate) use verify::{
    BesideGaps, check_range, epoch_check, follows, header_check, verify_direct, verify_length,
};
