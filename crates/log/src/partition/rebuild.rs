//! Learning about a log from its segments alone: slow, and only where nothing else is left.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use chronik_records::{Batch, BatchHeader};

use super::epochs::LeaderEpochCache;
use super::{PartitionLog, StoredEnd};
use crate::counters::uncount;
use crate::decision::{LogCoverage, RecoveryAction, RecoveryFinding, decide};
use crate::disk::OpenMode;
use crate::error::LogError;
use crate::index::{self, IndexCursor};
use crate::producers::PartitionProducers;
use crate::segment::{ScanFault, Scanner, Sealed, index_name, parse_log_name};

/// The next batch, checked, and where it is. Of records below the log's start only the header is read: a power loss
/// may have left anything of them.
fn next_checked<'a>(
    scanner: &'a mut Scanner<'_>,
    log_start: i64,
) -> Result<Option<(u64, BatchHeader, Option<Batch<'a>>)>, ScanFault> {
    let Some((position, header)) = scanner.next_header()? else { return Ok(None) };
    if header.last_offset() < log_start && !header.attributes.is_control() {
        return Ok(Some((position, header, None)));
    }
    scanner.back_to(position);
    Ok(scanner.next_batch()?.map(|(_, batch)| (position, header, Some(batch))))
}

impl PartitionLog {
    /// How many bytes the last stored segment's file has compared with those that it should have.
    pub(crate) fn compare_length(&self) -> std::cmp::Ordering {
        let (segment, position) = {
            let state = self.lock();
            (state.stored.segment, state.stored.position)
        };
        match self.shared.disk.file_len(&self.segment_path(segment)) {
            Ok(length) => length.cmp(&position),
            Err(e) if e.kind() == io::ErrorKind::NotFound => 0.cmp(&position),
            Err(_) => std::cmp::Ordering::Equal,
        }
    }

    /// Removes what lies behind the log's end: an earlier run wrote it, and it was lost or taken back. Should
    /// the checkpoint be lost one day, it must not pass for a part of the log.
    pub(crate) fn tidy(&self) -> Result<(), LogError> {
        let (segment, position) = {
            let state = self.lock();
            if state.deleted || state.offline.is_some() {
                return Ok(());
            }
            (state.active.segment, state.active.position)
        };
        self.remove_reset_segments().map_err(LogError::io("remove old segments in", self.dir()))?;
        let path = self.segment_path(segment);
        if self.shared.disk.file_len(&path).is_ok_and(|length| length > position) {
            self.truncate_segment(segment, position).map_err(LogError::io("truncate", path))?;
            self.lock().note_unsettled(segment);
        }
        self.remove_stale(segment, i64::MAX).map_err(LogError::io("remove old segments in", self.dir()))
    }

    /// Reads all segments, checking every batch. `journalled` says that the journal told how the log ends.
    /// Gives what was cut off, if something was.
    ///
    /// # Errors
    /// There is damage before the log's end.
    pub(crate) fn rebuild(self: &Arc<Self>, journalled: bool) -> Result<Option<String>, LogError> {
        let _io = self.lock_io();
        let dir = self.dir();
        crate::swap::finish_swaps(&*self.shared.disk, &dir).map_err(LogError::io("list", &dir))?;
        self.remove_reset_segments().map_err(LogError::io("remove old segments in", &dir))?;
        self.remove_aborted_files().map_err(LogError::io("remove files in", &dir))?;
        let before = self.lock().stored;
        let names = self.shared.disk.list(&dir).map_err(LogError::io("list", &dir))?;
        let mut bases: Vec<i64> = names.iter().filter_map(|n| parse_log_name(n)).collect();
        if journalled && before.end <= self.log_start_offset() {
            return self.leave_all(before.segment, &bases).map(|()| None);
        }
        if journalled {
            // Behind the segment that the journal names there is only what was taken back.
            bases.retain(|b| *b <= before.segment);
        }
        self.remove_empty(&mut bases, journalled.then_some(before.segment))?;
        // What lies below the log's start doesn't matter any more; retention removes it.
        let log_start = self.log_start_offset();
        let below =
            bases.windows(2).take_while(|pair| pair.get(1).is_some_and(|next| *next <= log_start)).count();
        for old in bases.drain(..below) {
            self.remove_segment(old).map_err(LogError::io("remove", self.segment_path(old)))?;
        }
        let (Some(first), Some(last)) = (bases.first().copied(), bases.last().copied()) else {
            if before.position > 0 {
                let path = self.segment_path(before.segment);
                return Err(LogError::Damaged { path, position: 0, what: "the file is missing".to_owned() });
            }
            return Ok(None);
        };
        let now_ms = self.shared.clock.wall_ms();
        let interval = self.lock().options.index_interval_bytes;
        let mut epochs = LeaderEpochCache::default();
        let mut producers = PartitionProducers::default();
        let mut stored = StoredEnd { end: first, applied: before.applied, ..StoredEnd::default() };
        let mut sealed = Vec::new();
        // Offset after the last batch.
        let mut reached = first;
        let mut truncation = None;
        for base in bases {
            if stored.position > 0 {
                let max_timestamp = Some(stored.index.max_timestamp);
                sealed.push(Sealed { base: stored.segment, size: stored.position, max_timestamp });
                stored.sealed_bytes += stored.position;
            }
            stored.segment = base;
            stored.position = 0;
            stored.index = IndexCursor::default();
            stored.end = stored.end.max(base);
            let path = self.segment_path(base);
            let file = self.segment_file(base, OpenMode::Read).map_err(LogError::io("open", &path))?;
            let length = file.len().map_err(LogError::io("stat", &path))?;
            let is_end_known = journalled && base == before.segment;
            let length = if is_end_known { before.position } else { length };
            let mut entries = Vec::new();
            let mut scanner = Scanner::new(&*file, 0, length);
            let fault = loop {
                match next_checked(&mut scanner, log_start) {
                    Ok(None) => break None,
                    Ok(Some((position, header, batch))) => {
                        if header.base_offset < stored.end {
                            let what =
                                format!("found offset {}, expected {}", header.base_offset, stored.end);
                            break Some(ScanFault::Bad { position, what });
                        }
                        // As with an append: it may have begun in the gap before.
                        epochs.note(header.partition_leader_epoch, reached);
                        reached = header.next_offset();
                        match batch {
                            Some(batch) => producers.note_batch(&batch, now_ms),
                            None => producers.note(&header, now_ms),
                        }
                        let (offset, time) = (header.base_offset, header.max_timestamp);
                        stored.index.batch(base, offset, position, time, interval, &mut entries);
                        stored.position = position + header.total_size() as u64;
                        stored.end = header.next_offset();
                    }
                    Err(fault) => break Some(fault),
                }
            };
            let flaw =
                if base == last { RecoveryFinding::LastSegment } else { RecoveryFinding::EarlierSegment };
            let extent = if is_end_known { LogCoverage::Inside } else { LogCoverage::Unknown };
            match fault {
                Some(ScanFault::Bad { position, what })
                    if decide(flaw, extent, false) == RecoveryAction::Cut =>
                {
                    let left = length - position;
                    truncation = Some(format!(
                        "partition {} was truncated at offset {}: dropped {left} bytes of {} from byte \
                         {position}: {what}",
                        self.key(),
                        stored.end,
                        path.display()
                    ));
                    self.truncate_segment(base, position).map_err(LogError::io("truncate", &path))?;
                }
                Some(fault) => return Err(fault.into_error(&path)),
                None => {}
            }
            if base != last {
                stored.index.seal(base, stored.end, stored.position, &mut entries);
            }
            self.write_rebuilt(base, &entries).map_err(LogError::io("write", dir.join(index_name(base))))?;
        }
        if stored.position == 0 && stored.segment < stored.end {
            // Nothing in it continues the log: it was left behind when the log's end was cut back.
            self.remove_segment(stored.segment).map_err(LogError::io("remove", &dir))?;
            stored.segment = stored.end;
        }
        let mut state = self.lock();
        let end = if journalled { before.end.max(stored.end) } else { stored.end };
        state.end = end;
        state.stored = StoredEnd { end, ..stored };
        state.active.segment = stored.segment;
        state.active.position = stored.position;
        state.active.created_ms = now_ms;
        state.epochs = epochs;
        producers.advance_start(self.log_start_offset());
        producers.transactions.shorten_history();
        state.producers = producers;
        let memory: u64 = state.tail.iter().map(|b| b.memory()).sum();
        let unspilled: u64 = state.tail.iter().skip(state.spilled).map(|b| b.memory()).sum();
        uncount(&self.shared.counters.tail_bytes, memory);
        uncount(&self.shared.counters.unspilled, unspilled);
        state.tail = Default::default();
        state.spilled = 0;
        // Nobody knows which of them a run that was killed had flushed.
        for segment in sealed.iter().map(|s| s.base).chain([last]) {
            state.note_unsettled(segment);
            state.new_segments.push(segment);
        }
        state.sealed = sealed;
        state.listed = true;
        state.forget_deletions(end);
        state.whole_to = -1;
        self.mark_dirty(&mut state);
        self.log_start.fetch_max(first, Ordering::AcqRel);
        for offset in [&self.log_end, &self.written, &self.flushed] {
            offset.store(end, Ordering::Release);
        }
        self.publish_unstable(&mut state);
        self.recount(&state);
        Ok(truncation)
    }

    /// The journal says that nothing is left of the log. Retention may have removed its `last` segment as well, so
    /// that the replay has made it again, with a hole.
    fn leave_all(self: &Arc<Self>, last: i64, bases: &[i64]) -> Result<(), LogError> {
        self.evict(i64::MAX);
        self.leave_segment(last)?;
        for base in bases {
            self.remove_segment(*base).map_err(LogError::io("remove", self.segment_path(*base)))?;
        }
        let mut state = self.lock();
        (state.sealed, state.listed, state.stored.sealed_bytes) = (Vec::new(), true, 0);
        self.recount(&state);
        Ok(())
    }

    /// Removes segments without a byte, but for the one that the journal names, and the last one of all: its
    /// name tells where the log is.
    fn remove_empty(&self, bases: &mut Vec<i64>, named: Option<i64>) -> Result<(), LogError> {
        let mut left = bases.len();
        let mut kept = Vec::with_capacity(left);
        for base in bases.drain(..) {
            let path = self.segment_path(base);
            let length = self.shared.disk.file_len(&path).map_err(LogError::io("stat", &path))?;
            if length == 0 && left > 1 && named != Some(base) {
                self.remove_segment(base).map_err(LogError::io("remove", path))?;
                left -= 1;
            } else {
                kept.push(base);
            }
        }
        *bases = kept;
        Ok(())
    }

    fn write_rebuilt(&self, base: i64, entries: &[u8]) -> io::Result<()> {
        index::write(&*self.index_file(base, OpenMode::Create)?, entries)
    }

    /// Flushes the segments that were written to before this start, as far as the journal does not hold what
    /// they do.
    pub(crate) fn flush_unsettled(&self) -> Result<(), LogError> {
        let segments = std::mem::take(&mut self.lock().unsettled);
        for segment in segments {
            let path = self.segment_path(segment);
            let sync = || {
                // What retention removed since is not missed.
                if !self.shared.disk.exists(&path)? {
                    return Ok(());
                }
                self.segment_file(segment, OpenMode::Read)?.sync_data()?;
                self.sync_new_files(segment)
            };
            sync().map_err(LogError::io("fsync", path))?;
        }
        Ok(())
    }
}
