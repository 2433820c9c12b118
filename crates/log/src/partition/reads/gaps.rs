//! Finds the offsets whose records compaction has removed.

use std::io;
use std::ops::Range;

use chronik_base::Capacity;
use chronik_records::Batches;

use super::join_chunks;
use crate::error::{LogError, ReadError};
use crate::partition::faults::on_read_error_since;
use crate::partition::log::PartitionLog;

/// The most bytes that one read returns, unless a batch is larger.
const READ_BYTES: Capacity = Capacity::new(1 << 20, 200);

/// See [`PartitionLog::search_deletions`].
pub(crate) fn search_deletions(log: &PartitionLog, offset: i64) -> Result<(), ReadError> {
    let (unsearched, truncations) = {
        let state = log.lock();
        (state.compaction.unsearched_from(offset), state.head.truncations())
    };
    let Some(unsearched) = unsearched else { return Ok(()) };
    let gap = first_gap(log, unsearched)?;
    let mut state = log.lock();
    if state.head.truncations() == truncations {
        state.compaction.on_search(offset, gap);
    }
    Ok(())
}

/// Returns the first of `offsets` that has no batch, or whose batch lacks records.
fn first_gap(log: &PartitionLog, offsets: Range<i64>) -> Result<Option<i64>, ReadError> {
    let mut next = offsets.start;
    while next < offsets.end {
        let version = log.lock().reads.version();
        let failed = |error| on_read_error_since(log, version, LogError::io("read", log.dir())(error));
        // The last offset may be in the middle of a batch.
        let plan = log.read(next, READ_BYTES.get(), i64::MAX, true)?;
        let bytes = join_chunks(&plan.chunks).map_err(failed)?;
        if bytes.is_empty() {
            return Ok(Some(next));
        }
        for batch in Batches::new(&bytes) {
            let header = *batch.map_err(|error| failed(io::Error::other(error)))?.header();
            if header.base_offset > next || header.lacks_records() {
                return Ok(Some(next));
            }
            next = header.next_offset().max(next + 1);
            if next >= offsets.end {
                break;
            }
        }
    }
    Ok(None)
}
