//! Reads for threads that must not block: [`PartitionLog::try_read`] serves what is in memory or in the page cache, and
//! [`PartitionLog::load`] performs any other read on a thread that may block.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use super::plan::{ReadOutcome, read_committed_in, read_in};
use crate::disk::OpenMode;
use crate::error::{LogError, ReadError};
use crate::partition::faults::on_read_error_since;
use crate::partition::integrity::epoch_check;
use crate::partition::log::PartitionLog;
use crate::partition::segments::{ReadMode, segment_file};
use crate::segment::verify_crcs;

/// The maximum bytes of one load, so that it does not occupy its thread for long.
const LOAD_BYTES_MAX: usize = 8 << 20;

/// A sequential reader's next reads are loaded in advance: this many, but at most [`READAHEAD_BYTES_MAX`], because an
/// fsync may have to wait behind them.
const READAHEAD_READS: u64 = 8;

const READAHEAD_BYTES_MAX: u64 = 2 << 20;

/// The arguments of [`PartitionLog::read`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadRequest {
    /// The first offset.
    pub offset: i64,
    /// The maximum size of the batches.
    pub max_bytes: usize,
    /// The offset below which the batches must end.
    pub upper_bound: i64,
    /// Whether the first batch may exceed `max_bytes`.
    pub at_least_one: bool,
    /// Whether to read like [`PartitionLog::read_committed`].
    pub is_committed: bool,
    /// Whether to verify the CRCs of batches in the page cache too. Those from the disk are always verified.
    pub verifies: bool,
}

/// The result of [`PartitionLog::load`].
#[derive(Debug)]
pub struct LoadedRead {
    log: Weak<PartitionLog>,
    request: ReadRequest,
    /// See `contents_version`.
    version: [u64; 2],
    /// The batches, whose file ranges are in the page cache.
    pub outcome: ReadOutcome,
    /// The size of the following batches that [`PartitionLog::read_ahead`] should load; 0 unless the read continued an
    /// earlier one.
    pub readahead_bytes: u64,
}

impl LoadedRead {
    /// Returns whether the outcome is valid for `request` in the current state of `log`.
    pub fn satisfies(&self, log: &PartitionLog, request: &ReadRequest) -> bool {
        let loaded = &self.request;
        let fits = match &self.outcome {
            Ok((plan, _)) if plan.bytes > 0 => {
                // A read exceeds its limit only with a single batch.
                let may_exceed = request.at_least_one && loaded.max_bytes <= request.max_bytes;
                plan.next_offset <= request.upper_bound && (plan.bytes <= request.max_bytes || may_exceed)
            }
            Ok(_) => loaded == request,
            Err(_) => true,
        };
        fits && (loaded.offset, loaded.is_committed) == (request.offset, request.is_committed)
            && std::ptr::eq(self.log.as_ptr(), log)
            && self.version == contents_version(log)
    }
}

/// See [`PartitionLog::try_read`].
#[inline]
pub(crate) fn try_read(log: &PartitionLog, request: &ReadRequest) -> Option<ReadOutcome> {
    // Samples can miss a gap in the page cache, and `sendfile` would then wait for the disk. Verifying finds every gap.
    let verifies = request.verifies || log.shared.monitor.is_slow.load(Ordering::Relaxed);
    match read_request(log, ReadMode::Cached { verifies }, request) {
        Err(ReadError::Log(LogError::Io { .. })) => None,
        outcome => Some(outcome),
    }
}

/// See [`PartitionLog::load`].
pub(crate) fn load(log: &Arc<PartitionLog>, request: &ReadRequest) -> LoadedRead {
    let version = contents_version(log);
    let limited = ReadRequest { max_bytes: request.max_bytes.min(LOAD_BYTES_MAX), ..*request };
    let is_sequential = log.lock().reads.ended_at(request.offset).is_some();
    let outcome = read_request(log, ReadMode::Blocking, &limited);
    log.lock().reads.note_loaded(request.offset);
    let bytes = outcome.as_ref().map_or(0, |(plan, _)| if is_sequential { plan.bytes as u64 } else { 0 });
    let readahead_bytes = (READAHEAD_READS * bytes).min(READAHEAD_BYTES_MAX);
    LoadedRead { log: Arc::downgrade(log), request: *request, version, outcome, readahead_bytes }
}

/// See [`PartitionLog::read_ahead`].
pub(crate) fn read_ahead(log: &PartitionLog, offset: i64, bytes: u64) {
    let state = log.lock();
    let Some(hint) = state.reads.ended_at(offset) else { return };
    let segment = state.segments.find_sealed(hint.segment).unwrap_or(state.segments.last());
    let (end, version) = (segment.size.min(hint.position + bytes), state.reads.version());
    drop(state);
    if let Ok(file) = segment_file(log, hint.segment, OpenMode::Read)
        && let Err(fault) = verify_crcs(&*file, hint.position, end, epoch_check(log))
    {
        on_read_error_since(log, version, fault.into_error(&log.segment_path(hint.segment)));
    }
    log.lock().reads.note_loaded(offset);
}

#[inline]
fn read_request(log: &PartitionLog, mode: ReadMode, request: &ReadRequest) -> ReadOutcome {
    let ReadRequest { offset, max_bytes, upper_bound, at_least_one, is_committed, .. } = *request;
    if is_committed {
        return read_committed_in(log, mode, offset, max_bytes, upper_bound, at_least_one);
    }
    read_in(log, mode, offset, max_bytes, upper_bound, at_least_one).map(|plan| (plan, Vec::new()))
}

/// Returns a value that changes when batches are replaced or truncated.
fn contents_version(log: &PartitionLog) -> [u64; 2] {
    let state = log.lock();
    [state.reads.version(), state.head.truncations()]
}
