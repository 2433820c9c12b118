//! Finds an offset in the tail or in a segment.

use super::listing::ensure_listed;
use super::read_file::{ReadMode, would_block};
use crate::error::LogError;
use crate::partition::log::PartitionLog;
use crate::partition::state::{StoredSegment, TailBatch};

/// Where a read finds its data.
pub(crate) enum ReadLocation {
    Memory(Vec<TailBatch>),
    Stored(StoredSegment, Option<u64>),
    Nothing,
}

/// Locates the data for a read from `offset`.
pub(crate) fn locate(
    log: &PartitionLog,
    mode: ReadMode,
    offset: i64,
    max_bytes: usize,
    limit: i64,
    at_least_one: bool,
) -> Result<(ReadLocation, u64), LogError> {
    {
        let state = log.lock();
        if mode != ReadMode::Repair || state.deleted {
            state.usable()?;
        }
        if offset >= state.segments.stored().end || state.head.tail.reaches_back_to(offset) {
            let batches = state.head.tail.read(offset, max_bytes, limit, at_least_one);
            let source =
                if batches.is_empty() { ReadLocation::Nothing } else { ReadLocation::Memory(batches) };
            return Ok((source, state.reads.version()));
        }
        if offset >= state.segments.stored().segment && state.segments.stored().position > 0 {
            let segment = state.segments.last();
            return Ok((
                ReadLocation::Stored(segment, state.reads.hint(offset, segment.base)),
                state.reads.version(),
            ));
        }
        if mode.is_cached() && !state.segments.is_listed() {
            return Err(would_block());
        }
    }
    if !mode.is_cached() {
        ensure_listed(log)?;
    }
    let state = log.lock();
    // Retention has removed everything below the first segment, so start there.
    let source = match state.segments.sealed_for(offset) {
        Some(segment) => ReadLocation::Stored(segment, state.reads.hint(offset, segment.base)),
        None if state.segments.stored().position > 0 => ReadLocation::Stored(state.segments.last(), None),
        None => ReadLocation::Nothing,
    };
    Ok((source, state.reads.version()))
}
