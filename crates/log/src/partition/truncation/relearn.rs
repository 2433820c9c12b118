//! Rebuilds transaction state from a log's batches after a truncation that exceeds the retained history.

use std::collections::HashMap;

use crate::disk::OpenMode;
use crate::error::LogError;
use crate::partition::faults::offline_if_damaged;
use crate::partition::log::PartitionLog;
use crate::partition::segments::{
    ensure_listed_locked, floor_position, read_transactions, remove_aborted_files, segment_file, spill,
    spill_locked, stored_segments,
};
use crate::segment::Scanner;

/// Reads as many batch headers as needed to find the open transactions, which after an unclean election is all of
/// them. No appends run concurrently.
///
/// # Errors
/// An I/O error occurred. Corruption takes the partition offline and is not an error.
pub(crate) fn relearn_transactions(log: &PartitionLog) -> Result<(), LogError> {
    let (is_unsure, unknown) = {
        let state = log.lock();
        if state.usable().is_err() {
            return Ok(());
        }
        (state.head.producers.transactions.is_unsure(), state.head.producers.of_unknown_extent())
    };
    if !is_unsure {
        return if unknown.is_empty() { Ok(()) } else { find_last_records(log, unknown) };
    }
    tracing::info!(partition = %log.key(), "rebuilding open transaction state from the segments");
    let _io = log.lock_io();
    spill_locked(log).map_err(LogError::io("write segments of", log.dir()))?;
    ensure_listed_locked(log)?;
    match read_transactions(log).map_err(|e| offline_if_damaged(log, e)) {
        Ok(learned) => {
            {
                let mut state = log.lock();
                state.head.producers.learn_transactions(learned);
                log.publish_unstable(&mut state);
            }
            remove_aborted_files(log).map_err(LogError::io("remove files in", log.dir()))
        }
        Err(LogError::Damaged { .. }) => Ok(()),
        Err(e) => Err(e),
    }
}

/// Finds the last record of each open transaction after a truncation, given the first offsets by producer.
fn find_last_records(log: &PartitionLog, mut last: HashMap<i64, i64>) -> Result<(), LogError> {
    spill(log).map_err(LogError::io("write segments of", log.dir()))?;
    let from = last.values().copied().min().unwrap_or(0).max(log.log_start_offset());
    for segment in stored_segments(log)?.0.iter().filter(|segment| segment.end > from) {
        let path = log.segment_path(segment.base);
        let file = segment_file(log, segment.base, OpenMode::Read).map_err(LogError::io("open", &path))?;
        let position = floor_position(log, segment, &*file, |index| index.by_offset(from))?;
        let mut scanner = Scanner::new(&*file, position, segment.size);
        while let Some((_, header)) = scanner.next_header().map_err(|f| f.into_error(&path))? {
            if header.attributes.is_transactional()
                && let Some(last) = last.get_mut(&header.producer_id)
            {
                *last = header.last_offset().max(*last);
            }
        }
    }
    let mut state = log.lock();
    for (producer_id, last) in last {
        state.head.producers.note_extent(producer_id, last);
    }
    state.head.producers.advance_start(log.log_start_offset());
    log.publish_unstable(&mut state);
    Ok(())
}
