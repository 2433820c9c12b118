//! Writes a group's direct batches to their segments, several partitions at once.

use std::io::{self, IoSlice};
use std::sync::Arc;

use chronik_base::Capacity;

use super::Journal;
use crate::counters::count;
use crate::disk::OpenMode;
use crate::partition::{PartitionLog, segments};
use crate::queue::{AppendGroup, DirectWrite, WritePath};

/// Crash recovery verifies a direct batch without rewriting it. This many such bytes cost about as much as one journal
/// byte.
const DIRECT_WEIGHT: u64 = 2;

/// The bytes that justify waking one more thread.
const THREAD_BYTES: Capacity<u64> = Capacity::new(256 << 10, 100);

/// What failed, and why.
pub(super) type WriteFailure = (String, io::Error);

/// Contiguous batches of one segment.
struct SegmentRun {
    partition: Arc<PartitionLog>,
    batches: Vec<DirectWrite>,
    bytes: usize,
}

impl SegmentRun {
    /// Writes the run. Returns `None` if the partition was deleted.
    fn write(self) -> Result<Option<Self>, WriteFailure> {
        let Some(&DirectWrite { segment, position, .. }) = self.batches.first() else { return Ok(None) };
        let failed = |what: &str, e| (format!("{what} segment {segment} of {}", self.partition.key()), e);
        let file = match segments::segment_file(&self.partition, segment, OpenMode::Create) {
            Ok(file) => file,
            // The directory may just have been removed, and these batches are no longer needed.
            Err(_) if self.partition.lock().deleted => return Ok(None),
            Err(e) => return Err(failed("opening", e)),
        };
        let pieces = self.batches.iter().flat_map(DirectWrite::pieces);
        let written = file.write_at(&mut Vec::from_iter(pieces.map(IoSlice::new)), position);
        written.map_err(|e| failed("writing to", e))?;
        Ok(Some(self))
    }
}

impl Journal {
    /// Writes the direct batches of `group`.
    pub(super) fn write_direct(&self, group: &mut AppendGroup<PartitionLog>) -> Result<(), WriteFailure> {
        let runs = Self::runs_of(group);
        let bytes: u64 = runs.iter().map(|run| run.bytes as u64).sum();
        let threads = runs.len().min((bytes / THREAD_BYTES.get()) as usize).saturating_sub(1);
        let results = self.segment_writers.run(runs, threads, SegmentRun::write);
        let panicked = || ("writing segments".to_owned(), io::Error::other("a thread panicked"));
        let mut failure: Option<WriteFailure> = None;
        for result in results.ok_or_else(panicked)? {
            match result {
                Ok(Some(written)) => self.note_run(&written),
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
    fn runs_of(group: &mut AppendGroup<PartitionLog>) -> Vec<SegmentRun> {
        let mut runs: Vec<SegmentRun> = Vec::new();
        // The index of each partition's last run.
        let mut last = vec![usize::MAX; group.parts.len()];
        for batch in group.directs.drain(..) {
            let (part, size) = (batch.part as usize, batch.body.len());
            let (Some(last), Some(part)) = (last.get_mut(part), group.parts.get(part)) else { continue };
            let continues =
                |run: &&mut SegmentRun| run.batches.last().is_some_and(|b| b.is_followed_by(&batch));
            if let Some(run) = runs.get_mut(*last).filter(continues) {
                run.bytes += size;
                run.batches.push(batch);
            } else {
                *last = runs.len();
                let partition = part.partition.clone();
                runs.push(SegmentRun { partition, batches: vec![batch], bytes: size });
            }
        }
        runs
    }

    fn note_run(&self, run: &SegmentRun) {
        let (Some(first), bytes) = (run.batches.first(), run.bytes as u64) else { return };
        count(&self.shared.counters.segment_bytes, bytes);
        count(&self.replay_since_checkpoint, bytes / DIRECT_WEIGHT);
        self.flush.note_direct(&run.partition, first.segment, bytes, first.way == WritePath::Copied);
    }
}
