//! The writer thread. For each group it writes the direct batches to their segments, then the journal entries in one
//! write.

use std::io::{self, IoSlice};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use chronik_base::Capacity;

use super::direct::WriteFailure;
use super::spares::{OpenedJournalFile, end_entry};
use super::{Journal, JournalFile};
use crate::counters::count;
use crate::disk::{DiskFile, OpenMode, are_too_many_open, flush, is_full};
use crate::entry::{
    ENTRY_HEADER, FILE_HEADER, JournalEntryKind, JournalPosition, encode_file_header, encode_header,
};
use crate::listener::LogProgress;
use crate::options::FlushMode;
use crate::partition::{PartitionLog, head};
use crate::queue::AppendGroup;

/// The error for appends after storage has failed.
const TOO_LATE: &str = "storage is rejecting writes after an earlier failure";

/// Preallocation step. Each step makes one fsync slower.
const ALLOCATION: Capacity<u64> = Capacity::new(16 << 20, 4 << 10);

/// One page of zeros.
static PADDING: [u8; 4 << 10] = [0; _];

/// Size of a flush mark entry.
const MARK: usize = ENTRY_HEADER + 8;

impl Journal {
    /// Writes groups until the queue is stopped.
    pub(crate) fn run_writer(&self) {
        while self.shared.queue.wait() {
            self.write_queued();
        }
    }

    /// Writes all queued groups.
    pub(crate) fn write_queued(&self) {
        let mut journal = self.file.lock();
        while let Some(group) = self.shared.queue.take() {
            self.write_group(&mut journal, group);
        }
    }

    fn write_group(&self, journal: &mut JournalFile, mut group: AppendGroup<PartitionLog>) {
        if self.storage.is_poisoned() {
            self.fail_group(group);
            return;
        }
        let has_direct = !group.directs.is_empty();
        let written = loop {
            // A retry has no batches.
            let direct = if has_direct { self.write_direct(&mut group) } else { Ok(()) };
            match direct.and_then(|()| self.write_entries(journal, &group)) {
                Err((_, e)) if self.makes_room_for(&group, &e) => {}
                written => break written,
            }
        };
        let start = match written {
            Ok(start) => start,
            Err((what, e)) if is_full(&e) => {
                self.shared.queue.release(&group);
                self.out_of_space(vec![group], &what, &e);
                return;
            }
            Err((what, e)) => {
                self.poison(&format!("{what} failed: {e}"));
                self.fail_group(group);
                return;
            }
        };
        count(&self.shared.counters.groups, 1);
        let now = self.shared.clock.monotonic_ms();
        let tail_bytes = self.keep_tails(&group, start);
        self.shared.queue.release(&group);
        let progress: Vec<LogProgress> = group.parts.drain(..).map(|p| (p.partition, p.end)).collect();
        self.listener.on_written(&progress);
        if self.shared.options.flush == FlushMode::Os {
            for (partition, end) in &progress {
                partition.note_flushed(*end);
            }
            self.listener.on_flushed(&progress);
        }
        if !self.flush.note_written(&progress, group.last_sequence, journal.at, now) {
            let failed: Vec<LogProgress> =
                progress.iter().map(|(p, _)| (p.clone(), p.flushed_offset())).collect();
            self.listener.on_failed(&failed, TOO_LATE);
        }
        if tail_bytes > 0 {
            self.note_tails(progress);
        }
        let written = group.journal_bytes + group.batch_bytes;
        self.shared.queue.recycle(group);
        self.after_write(written);
    }

    /// Releases part of the deletion reserve if `error` is a lack of space and `group` only deletes data. Returns
    /// whether to retry the write.
    #[cold]
    fn makes_room_for(&self, group: &AppendGroup<PartitionLog>, error: &io::Error) -> bool {
        is_full(error)
            && !are_too_many_open(error)
            && group.batch_bytes == 0
            && group
                .entries
                .iter()
                .any(|entry| matches!(entry.kind, JournalEntryKind::LogStart | JournalEntryKind::Delete))
            && self.storage.release_for_deletion()
    }

    /// Fails a group that was queued before storage failed.
    pub(super) fn fail_group(&self, group: AppendGroup<PartitionLog>) {
        let failed: Vec<LogProgress> = group
            .parts
            .into_iter()
            .map(|p| {
                let from = p.partition.flushed_offset();
                (p.partition, from)
            })
            .collect();
        self.listener.on_failed(&failed, TOO_LATE);
    }

    /// Checks the limits that a write may have reached.
    fn after_write(&self, written: u64) {
        if self.is_checkpoint_due() {
            self.shared.requests.wake_checkpointer();
        }
        if self.needs_spill() {
            self.shared.requests.request_spill();
        }
        if self.storage.wrote(written).is_some() {
            self.check_free_space();
        }
        self.check_relief();
    }

    /// Closes the last written file if it precedes `first`, so that removing it frees its space. A busy writer is about to
    /// do that itself.
    pub(super) fn close_before(&self, first: u64) {
        if let Some(mut journal) = self.file.try_lock().filter(|journal| journal.at.file < first) {
            self.flush.forget_journal();
            journal.file = None;
        }
    }

    /// Creates a new journal file.
    pub(super) fn new_journal(&self, number: u64) -> io::Result<OpenedJournalFile> {
        let file = self.shared.disk.open(&self.path(number), OpenMode::Create)?;
        file.write_at(&mut [IoSlice::new(&encode_file_header(number))], 0)?;
        Ok(OpenedJournalFile { file, length: 0 })
    }

    /// Writes a group's entries. Returns the journal position of the first.
    fn write_entries(
        &self,
        journal: &mut JournalFile,
        group: &AppendGroup<PartitionLog>,
    ) -> Result<u64, WriteFailure> {
        let failed = |e: io::Error| (format!("writing journal file {}", self.path(group.file).display()), e);
        if journal.file.is_none() || journal.at.file != group.file {
            let OpenedJournalFile { file, length } =
                match self.spares.reuse(group.file, &self.path(group.file)) {
                    Some(reused) => reused,
                    None => self.new_journal(group.file).map_err(failed)?,
                };
            journal.at = JournalPosition { file: group.file, position: FILE_HEADER as u64 };
            journal.noted_flush = JournalPosition::default();
            (journal.allocated, journal.former) = (length, length);
            self.flush.note_journal(group.file, &file);
            journal.file = Some(file);
        }
        let Some(file) = journal.file.clone() else { return Ok(0) };
        let mut slices = Vec::with_capacity(group.chunks.len() + 2);
        // Each write records the flushed position, which lets recovery distinguish corruption from a torn tail. The
        // position may be in an earlier file that is only partly flushed.
        let flushed = self.flush.journal_flushed();
        let mut mark = [0; MARK];
        let mut before = 0;
        let files_back = u32::try_from(group.file.saturating_sub(flushed.file));
        if flushed > journal.noted_flush
            && let Ok(files_back) = files_back
            && !self.torn_behind.load(Ordering::Relaxed)
        {
            let payload = flushed.position.to_le_bytes();
            let header = encode_header(group.file, JournalEntryKind::Flushed, files_back, 8, &payload);
            mark[..ENTRY_HEADER].copy_from_slice(&header);
            mark[ENTRY_HEADER..].copy_from_slice(&payload);
            before = mark.len() as u64;
            slices.push(IoSlice::new(&mark));
        }
        slices.extend(group.chunks.iter().map(|c| IoSlice::new(c)));
        let end = journal.at.position + before + group.journal_bytes;
        if end > journal.allocated {
            let file_bytes = self.storage.journal_file_bytes(&self.shared.options);
            // A file ends a little after its nominal size.
            let step = ALLOCATION.get().min(if end > file_bytes { file_bytes / 64 } else { file_bytes });
            // Do not preallocate the last free space of a full disk.
            let step = if self.storage.is_full() { 1 } else { step };
            journal.allocated = end.next_multiple_of(step);
            // If preallocation fails (unsupported, or low on space), the file grows as it is written.
            let _ = file.allocate(journal.allocated);
        }
        let last = end_entry(group.file);
        if end < journal.former {
            slices.push(IoSlice::new(&last));
            // The kernel would first read a partly overwritten page that has left its cache.
            let (used, page) = (end + last.len() as u64, PADDING.len() as u64);
            if used / page > (journal.at.position + last.len() as u64 - 1) / page {
                let padding = used.next_multiple_of(page).min(journal.former).saturating_sub(used);
                slices.push(IoSlice::new(PADDING.get(..padding as usize).unwrap_or_default()));
            }
        }
        if let Err(e) = file.write_at(&mut slices, journal.at.position) {
            // Part of the group may be in the file. The group is failed, so recovery must not find it.
            if is_full(&e) {
                (journal.allocated, journal.former) = (journal.at.position, 0);
                self.roll_back(&file, journal.at).map_err(failed)?;
            }
            return Err(failed(e));
        }
        if before > 0 {
            journal.noted_flush = flushed;
        }
        let start = journal.at.position + before;
        journal.at.position = start + group.journal_bytes;
        let bytes = before + group.journal_bytes;
        count(&self.shared.counters.journal_bytes, bytes);
        count(&self.replay_since_checkpoint, bytes);
        Ok(start)
    }

    /// Durably truncates a journal file at `at`, so that a power loss cannot restore a partial write.
    fn roll_back(&self, file: &Arc<dyn DiskFile>, at: JournalPosition) -> io::Result<()> {
        file.set_len(at.position)?;
        if self.shared.options.flush == FlushMode::Os {
            return Ok(());
        }
        // Use a separate handle: an fsync error is reported once per handle, and the flusher must see it too.
        let own = self.shared.disk.open(&self.path(at.file), OpenMode::Write);
        flush(&**own.as_ref().unwrap_or(file))
    }

    /// Adds the group's batches to their logs' in-memory tails. Returns the memory used, in bytes.
    fn keep_tails(&self, group: &AppendGroup<PartitionLog>, start: u64) -> u64 {
        let mut total = 0;
        // Compute where each entry ends in the file. Entries are in file order.
        let mut ends = Vec::with_capacity(group.entries.len());
        let mut at = start;
        for entry in &group.entries {
            at += u64::from(entry.length);
            ends.push(at);
        }
        for part in &group.parts {
            total += head::keep_tail(&part.partition, part, group, &ends);
        }
        total
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manager::tests::without_threads;

    /// A full disk may get no further write, and needs that space to resume.
    #[test]
    fn a_checkpoint_closes_the_file_that_it_releases() {
        let (_folder, house, _logs) = without_threads(1);
        let file = Arc::downgrade(house.journal.file.lock().file.as_ref().unwrap());
        house.checkpoint(false).unwrap();
        // Only the pending fsync still has it.
        assert_eq!(file.strong_count(), 1);
    }
}
