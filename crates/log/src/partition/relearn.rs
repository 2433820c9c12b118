//! Rebuilds transaction state from a log's batches after a truncation that exceeds the retained history.

use std::collections::HashMap;

use super::PartitionLog;
use crate::disk::OpenMode;
use crate::error::LogError;
use crate::producers::PartitionProducers;
use crate::segment::Scanner;

impl PartitionLog {
    /// Reads as many batch headers as needed to find the open transactions, which after an unclean election is all of
    /// them. No appends run concurrently.
    ///
    /// # Errors
    /// An I/O error occurred. Corruption takes the partition offline and is not an error.
    pub(crate) fn relearn_transactions(&self) -> Result<(), LogError> {
        let (is_unsure, unknown) = {
            let state = self.lock();
            if state.usable().is_err() {
                return Ok(());
            }
            (state.head.producers.transactions.is_unsure(), state.head.producers.of_unknown_extent())
        };
        if !is_unsure {
            return if unknown.is_empty() { Ok(()) } else { self.find_last_records(unknown) };
        }
        tracing::info!(partition = %self.key(), "rebuilding open transaction state from the segments");
        let _io = self.lock_io();
        self.spill_locked().map_err(LogError::io("write segments of", self.dir()))?;
        self.ensure_listed_locked()?;
        match self.read_transactions().map_err(|e| self.offline_if_damaged(e)) {
            Ok(learned) => {
                {
                    let mut state = self.lock();
                    state.head.producers.learn_transactions(learned);
                    self.publish_unstable(&mut state);
                }
                self.remove_aborted_files().map_err(LogError::io("remove files in", self.dir()))
            }
            Err(LogError::Damaged { .. }) => Ok(()),
            Err(e) => Err(e),
        }
    }

    /// Finds the last record of each open transaction after a truncation, given the first offsets by producer.
    fn find_last_records(&self, mut last: HashMap<i64, i64>) -> Result<(), LogError> {
        self.spill().map_err(LogError::io("write segments of", self.dir()))?;
        let from = last.values().copied().min().unwrap_or(0).max(self.log_start_offset());
        for segment in self.stored_segments()?.0.iter().filter(|segment| segment.end > from) {
            let path = self.segment_path(segment.base);
            let file =
                self.segment_file(segment.base, OpenMode::Read).map_err(LogError::io("open", &path))?;
            let position = self.floor(segment, &*file, |index| index.by_offset(from))?;
            let mut scanner = Scanner::new(&*file, position, segment.size);
            while let Some((_, header)) = scanner.next_header().map_err(|f| f.into_error(&path))? {
                if header.attributes.is_transactional()
                    && let Some(last) = last.get_mut(&header.producer_id)
                {
                    *last = header.last_offset().max(*last);
                }
            }
        }
        let mut state = self.lock();
        for (producer_id, last) in last {
            state.head.producers.note_extent(producer_id, last);
        }
        state.head.producers.advance_start(self.log_start_offset());
        self.publish_unstable(&mut state);
        Ok(())
    }

    /// Rebuilds producer state from the stored batches. The caller holds the I/O lock.
    pub(super) fn read_transactions(&self) -> Result<PartitionProducers, LogError> {
        let segments: Vec<_> = self.lock().segments.all().collect();
        let (log_start, now_ms) = (self.log_start_offset(), self.shared.clock.wall_ms());
        let mut learned = PartitionProducers::default();
        for segment in segments {
            let path = self.segment_path(segment.base);
            let file =
                self.segment_file(segment.base, OpenMode::Read).map_err(LogError::io("open", &path))?;
            let mut scanner = Scanner::new(&*file, 0, segment.size);
            while let Some((position, header)) = scanner.next_header().map_err(|f| f.into_error(&path))? {
                if header.last_offset() < log_start {
                    // A power loss may have corrupted this batch.
                } else if header.attributes.is_control() {
                    scanner.back_to(position);
                    if let Some((_, batch)) = scanner.next_batch().map_err(|f| f.into_error(&path))? {
                        learned.note_batch(&batch, now_ms);
                    }
                } else {
                    learned.note(&header, now_ms);
                }
            }
        }
        learned.transactions.shorten_history();
        Ok(learned)
    }
}
