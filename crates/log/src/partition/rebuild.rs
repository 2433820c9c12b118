//! Rebuilds a log's state from its segments alone. This is slow, and a last resort.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use chronik_records::{Batch, BatchHeader};

use super::state::{ActiveSegment, LeaderEpochCache};

use super::{PartitionLog, StoredEnd};
use crate::decision::{LogCoverage, RecoveryAction, RecoveryFinding, decide};
use crate::disk::OpenMode;
use crate::error::LogError;
use crate::index::{self, IndexCursor};
use crate::producers::PartitionProducers;
use crate::segment::{ScanFault, Scanner, Sealed, index_name, parse_log_name};

/// Returns the next verified batch and its position. Below the log start offset only the header is read, because a
/// power loss may have corrupted the records.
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
    /// Compares the length of the last stored segment's file with its expected length.
    pub(crate) fn compare_length(&self) -> std::cmp::Ordering {
        let (segment, position) = {
            let state = self.lock();
            (state.segments.stored().segment, state.segments.stored().position)
        };
        match self.shared.disk.file_len(&self.segment_path(segment)) {
            Ok(length) => length.cmp(&position),
            Err(e) if e.kind() == io::ErrorKind::NotFound => 0.cmp(&position),
            Err(_) => std::cmp::Ordering::Equal,
        }
    }

    /// Removes data past the log end that an earlier run wrote and then lost or rolled back. Otherwise a rebuild after
    /// a lost checkpoint would treat it as part of the log.
    pub(crate) fn tidy(&self) -> Result<(), LogError> {
        let (segment, position) = {
            let state = self.lock();
            if state.deleted || state.integrity.offline().is_some() {
                return Ok(());
            }
            (state.head.active().segment, state.head.active().position)
        };
        self.remove_reset_segments().map_err(LogError::io("remove old segments in", self.dir()))?;
        let path = self.segment_path(segment);
        if self.shared.disk.file_len(&path).is_ok_and(|length| length > position) {
            self.truncate_segment(segment, position).map_err(LogError::io("truncate", path))?;
            self.lock().segments.fsyncs.note_unsettled(segment);
        }
        self.remove_stale(segment, i64::MAX).map_err(LogError::io("remove old segments in", self.dir()))
    }

    /// Reads all segments and verifies every batch. `journalled` is whether the journal determined the log end. Returns
    /// a description of any truncation.
    ///
    /// # Errors
    /// There is corruption before the log end.
    pub(crate) fn rebuild(self: &Arc<Self>, journalled: bool) -> Result<Option<String>, LogError> {
        let _io = self.lock_io();
        let dir = self.dir();
        crate::swap::finish_swaps(&*self.shared.disk, &dir).map_err(LogError::io("list", &dir))?;
        self.remove_reset_segments().map_err(LogError::io("remove old segments in", &dir))?;
        self.remove_aborted_files().map_err(LogError::io("remove files in", &dir))?;

        let before = *self.lock().segments.stored();
        let names = self.shared.disk.list(&dir).map_err(LogError::io("list", &dir))?;
        let mut bases: Vec<i64> = names.iter().filter_map(|n| parse_log_name(n)).collect();
        if journalled && before.end <= self.log_start_offset() {
            self.check_manifest(&[])?;
            return self.leave_all(before.segment, &bases).map(|()| None);
        }
        if journalled {
            // Segments after the one that the journal names hold only discarded data.
            bases.retain(|b| *b <= before.segment);
        }
        self.check_manifest(&bases)?;
        self.remove_empty(&mut bases, journalled.then_some(before.segment))?;
        // Data below the log start offset is irrelevant, and retention removes it.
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
                        // As in an append, the epoch may have started in the preceding gap.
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
                    if decide(flaw, extent, false) == RecoveryAction::Truncate =>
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
            // The segment does not continue the log: it is left over from a truncation.
            self.remove_segment(stored.segment).map_err(LogError::io("remove", &dir))?;
            stored.segment = stored.end;
        }
        let mut state = self.lock();
        let end = if journalled { before.end.max(stored.end) } else { stored.end };
        state.segments.on_rebuilt(StoredEnd { end, ..stored }, sealed, last);
        let active = ActiveSegment { segment: stored.segment, position: stored.position, created_ms: now_ms };
        state.head.restore(end, active, epochs);
        producers.advance_start(self.log_start_offset());
        producers.transactions.shorten_history();
        state.head.producers = producers;
        state.head.tail.clear().uncount(&self.shared.counters);
        state.compaction.on_recovery(end);
        self.mark_dirty(&mut state);
        self.log_start.fetch_max(first, Ordering::AcqRel);
        for offset in [&self.log_end, &self.written, &self.flushed] {
            offset.store(end, Ordering::Release);
        }
        self.publish_unstable(&mut state);
        self.recount(&state);
        Ok(truncation)
    }

    /// Finds the end of a log whose rebuild has failed, from the headers in its last segment. The log stays offline, but
    /// must not look empty: clients, coordinators and other replicas would act on that.
    pub(crate) fn find_end(&self) -> io::Result<()> {
        let names = self.shared.disk.list(&self.dir())?;
        let bases = Vec::from_iter(names.iter().filter_map(|name| parse_log_name(name)));
        let Some((&last, earlier)) = bases.split_last() else { return Ok(()) };
        let sizes = earlier.iter().map(|base| self.shared.disk.file_len(&self.segment_path(*base)));
        let sealed_bytes = sizes.sum::<io::Result<u64>>()?;
        let mut stored = StoredEnd { end: last, segment: last, sealed_bytes, ..StoredEnd::default() };
        let (file, mut epochs) = (self.segment_file(last, OpenMode::Read)?, LeaderEpochCache::default());
        let mut scanner = Scanner::new(&*file, 0, file.len()?);
        while let Some((position, header)) = scanner.next_header().ok().flatten() {
            epochs.note(header.partition_leader_epoch, stored.end);
            (stored.end, stored.position) =
                (stored.end.max(header.next_offset()), position + header.total_size() as u64);
        }
        let mut state = self.lock();
        let active =
            ActiveSegment { segment: stored.segment, position: stored.position, ..state.head.active() };
        state.head.restore(stored.end, active, epochs);
        state.segments.on_end_found(stored);
        for offset in [&self.log_end, &self.written, &self.flushed] {
            offset.store(stored.end, Ordering::Release);
        }
        self.recount(&state);
        Ok(())
    }

    /// Handles a log that is empty according to the journal. Retention may have removed its `last` segment too, so that
    /// replay recreated it with a hole.
    fn leave_all(self: &Arc<Self>, last: i64, bases: &[i64]) -> Result<(), LogError> {
        self.evict(i64::MAX);
        self.leave_segment(last)?;
        for base in bases {
            self.remove_segment(*base).map_err(LogError::io("remove", self.segment_path(*base)))?;
        }
        let mut state = self.lock();
        state.segments.remove_sealed();
        self.recount(&state);
        Ok(())
    }

    /// Removes empty segments, except the one that the journal names and the very last, whose name preserves the log's
    /// offset.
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

    /// Fsyncs the segments written before this startup whose data is not in the journal.
    pub(crate) fn flush_unsettled(&self) -> Result<(), LogError> {
        let segments = self.lock().segments.fsyncs.take_unsettled();
        for segment in segments {
            let path = self.segment_path(segment);
            let sync = || {
                // Retention may have removed the segment since.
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
