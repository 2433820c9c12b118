//! Writes a group's direct batches to their segments, several partitions at once.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use chronik_base::Capacity;
use parking_lot::Mutex;

use super::Journal;
use crate::counters::count;
use crate::disk::{AlignedBuffer, DiskFile, OpenMode};
use crate::partition::PartitionLog;
use crate::queue::{AppendGroup, DirectWrite, WritePath};

/// Crash recovery verifies a direct batch without rewriting it. This many such bytes cost about as much as one journal
/// byte.
const DIRECT_WEIGHT: u64 = 2;

/// The bytes that justify waking one more thread.
const THREAD_BYTES: Capacity<u64> = Capacity::new(256 << 10, 100);

/// The maximum size of a write, unless it is a single batch. A reader of any part keeps all of it in memory.
const RUN_BYTES: Capacity = Capacity::new(2 << 20, 10_000);

/// Writes that bypassed the page cache stay in memory for this long after the last one.
const IDLE_MS: u64 = 10_000;

/// What failed, and why.
pub(super) type WriteFailure = (String, io::Error);

/// Contiguous batches of one segment.
struct SegmentRun {
    partition: Arc<PartitionLog>,
    batches: Vec<DirectWrite>,
    bytes: usize,
    bypasses_cache: bool,
}

/// A run that was written.
struct WrittenRun {
    run: SegmentRun,
    file: Arc<dyn DiskFile>,
    buffer: Option<Arc<AlignedBuffer>>,
}

/// Owns the latest writes that bypassed the page cache. The logs' tails refer to them weakly, to serve readers.
#[derive(Default)]
pub(super) struct RecentWrites(Mutex<RecentBuffers>);

#[derive(Default)]
struct RecentBuffers {
    buffers: VecDeque<Arc<AlignedBuffer>>,
    bytes: u64,
    last_ms: u64,
}

impl RecentWrites {
    fn add(&self, buffer: Arc<AlignedBuffer>, limit: u64, now_ms: u64) {
        let mut recent = self.0.lock();
        recent.bytes += buffer.bytes().len() as u64;
        recent.buffers.push_back(buffer);
        recent.last_ms = now_ms;
        while recent.bytes > limit
            && let Some(oldest) = recent.buffers.pop_front()
        {
            recent.bytes -= oldest.bytes().len() as u64;
        }
    }
}

impl SegmentRun {
    /// Writes the run. Returns `None` if the partition was deleted.
    fn write(self) -> Result<Option<WrittenRun>, WriteFailure> {
        let Some(&DirectWrite { segment, position, .. }) = self.batches.first() else { return Ok(None) };
        let failed = |what: &str, e| (format!("{what} segment {segment} of {}", self.partition.key()), e);
        let file = match self.partition.segment_file(segment, OpenMode::Create) {
            Ok(file) => file,
            // The directory may just have been removed, and these batches are no longer needed.
            Err(_) if self.partition.lock().deleted => return Ok(None),
            Err(e) => return Err(failed("opening", e)),
        };
        let pieces = self.batches.iter().flat_map(DirectWrite::pieces);
        let (written, buffer) = if self.bypasses_cache {
            let buffer = AlignedBuffer::join(position, self.bytes, pieces);
            (file.write_uncached(&buffer), Some(Arc::new(buffer)))
        } else {
            (file.write_at(&mut Vec::from_iter(pieces.map(IoSlice::new)), position), None)
        };
        written.map_err(|e| failed("writing to", e))?;
        Ok(Some(WrittenRun { run: self, file, buffer }))
    }
}

impl Journal {
    /// Writes the direct batches of `group`, and links their entries to the copies that stay in memory.
    pub(super) fn write_direct(&self, group: &mut AppendGroup<PartitionLog>) -> Result<(), WriteFailure> {
        let now = self.shared.clock.monotonic_ms();
        let runs = self.runs_of(group, now);
        let bytes: u64 = runs.iter().map(|run| run.bytes as u64).sum();
        let threads = runs.len().min((bytes / THREAD_BYTES.get()) as usize).saturating_sub(1);
        let results = self.segment_writers.run(runs, threads, SegmentRun::write);
        let panicked = || ("writing segments".to_owned(), io::Error::other("a thread panicked"));
        let mut failure: Option<WriteFailure> = None;
        for result in results.ok_or_else(panicked)? {
            match result {
                Ok(Some(written)) => self.note_run(written, group, now),
                Ok(None) => {}
                // A full disk is temporary, and must not hide a failed one.
                Err(error) if failure.as_ref().is_none_or(|(_, e)| crate::disk::is_full(e)) => {
                    failure = Some(error);
                }
                Err(_) => {}
            }
        }
        failure.map_or(Ok(()), Err)
    }

    /// Divides the direct batches of `group` into writes.
    fn runs_of(&self, group: &mut AppendGroup<PartitionLog>, now_ms: u64) -> Vec<SegmentRun> {
        let mut runs: Vec<SegmentRun> = Vec::new();
        // The index of each partition's last run.
        let mut last = vec![usize::MAX; group.parts.len()];
        for batch in group.directs.drain(..) {
            let (part, size) = (batch.part as usize, batch.body.len());
            let (Some(last), Some(part)) = (last.get_mut(part), group.parts.get(part)) else { continue };
            let continues = |run: &&mut SegmentRun| {
                run.bytes + size <= RUN_BYTES.get()
                    && run.batches.last().is_some_and(|b| b.is_followed_by(&batch))
            };
            if let Some(run) = runs.get_mut(*last).filter(continues) {
                run.bytes += size;
                run.batches.push(batch);
            } else {
                *last = runs.len();
                let partition = part.partition.clone();
                runs.push(SegmentRun { partition, batches: vec![batch], bytes: size, bypasses_cache: false });
            }
        }
        for run in &mut runs {
            if let Some(last) = run.batches.last().filter(|last| last.way != WritePath::Direct) {
                let end = group.entries.get(last.entry as usize).map_or(0, |entry| entry.last_offset + 1);
                run.bypasses_cache = run.partition.bypasses_cache(run.bytes as u64, end, now_ms);
            }
        }
        runs
    }

    fn note_run(&self, written: WrittenRun, group: &mut AppendGroup<PartitionLog>, now_ms: u64) {
        let WrittenRun { run, file, buffer } = written;
        let (Some(first), bytes) = (run.batches.first(), run.bytes as u64) else { return };
        count(&self.shared.counters.segment_bytes, bytes);
        count(&self.replay_since_checkpoint, bytes / DIRECT_WEIGHT);
        self.flush.note_direct(&run.partition, first.segment, &file, bytes, first.way == WritePath::Copied);
        let Some(buffer) = buffer else { return };
        count(&self.shared.counters.uncached_bytes, bytes);
        for batch in &run.batches {
            if let Some(entry) = group.entries.get_mut(batch.entry as usize) {
                entry.copy = Arc::downgrade(&buffer);
            }
        }
        // The copies share the memory of the journalled batches.
        let (limit, used) = (self.memory_limit(), self.shared.counters.tail_bytes.load(Ordering::Relaxed));
        self.recent.add(buffer, limit.saturating_sub(used).max(limit / 4), now_ms);
    }

    /// Frees the copies of direct writes if there has been none for a while.
    pub(crate) fn drop_idle_copies(&self, now_ms: u64) {
        let mut recent = self.recent.0.lock();
        if now_ms.saturating_sub(recent.last_ms) >= IDLE_MS {
            *recent = RecentBuffers::default();
        }
    }

    /// Returns the size of those copies in bytes.
    pub(crate) fn copy_bytes(&self) -> u64 {
        self.recent.0.lock().bytes
    }
}
