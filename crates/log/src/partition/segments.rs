//! A partition's segment and index files.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use super::cached::ReadMode;
use super::read::ATTEMPTS;
use super::{LogState, PartitionLog, StoredSegment};
use crate::disk::{DiskFile, OpenMode};
use crate::error::LogError;
use crate::files::{FileKey, FileKind};
use crate::index::{self, ENTRY_SIZE, IndexFault, SegmentIndex};
use crate::segment::{Sealed, index_name, log_name, parse_log_name, partition_dir};

impl PartitionLog {
    pub(crate) fn dir(&self) -> PathBuf {
        partition_dir(&self.shared.root, &self.key.to_string())
    }

    pub(crate) fn segment_path(&self, segment: i64) -> PathBuf {
        self.dir().join(log_name(segment))
    }

    pub(crate) fn file_key(&self, segment: i64, kind: FileKind) -> FileKey {
        FileKey { partition: self.serial, segment, kind }
    }

    /// Opens a segment file. Must not be called under the state lock.
    pub(crate) fn segment_file(&self, segment: i64, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let disk = &*self.shared.disk;
        self.shared.files.get(disk, self.file_key(segment, FileKind::Log), mode, || {
            let path = self.segment_path(segment);
            if mode == OpenMode::Create && !disk.exists(&path)? {
                self.ensure_dir()?;
                self.lock().segments.on_file_created(segment);
            }
            Ok(path)
        })
    }

    pub(crate) fn index_file(&self, segment: i64, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let disk = &*self.shared.disk;
        self.shared.files.get(disk, self.file_key(segment, FileKind::Index), mode, || {
            if mode == OpenMode::Create {
                self.ensure_dir()?;
            }
            Ok(self.dir().join(index_name(segment)))
        })
    }

    /// Creates the directory of a new log. A power loss may also have lost the directory but kept the journal entries for
    /// its batches, or another process may have removed it.
    pub(super) fn ensure_dir(&self) -> io::Result<()> {
        let (disk, dir) = (&*self.shared.disk, self.dir());
        if disk.exists(&dir)? {
            return Ok(());
        }
        self.lock().segments.on_dir_created();
        disk.create_dir_all(&dir)
    }

    /// Fsyncs the directory entry of a segment file if it is new. Only this file is known to exist: other new segments
    /// may not be created yet, and need their own fsync.
    pub(crate) fn sync_new_files(&self, segment: i64) -> io::Result<()> {
        let Some(fsync) = self.lock().segments.fsyncs.directory_fsync(segment) else { return Ok(()) };
        self.shared.disk.sync_dir(&self.dir())?;
        // The directory exists for as long as the log does.
        if fsync.includes_parent {
            self.shared.disk.sync_dir(&self.shared.root.join("partitions"))?;
        }
        self.lock().segments.fsyncs.complete(fsync);
        Ok(())
    }

    /// Truncates rolled-back data from the end of a segment that takes no more batches.
    pub(crate) fn truncate_segment(&self, segment: i64, size: u64) -> io::Result<()> {
        let file = self.segment_file(segment, OpenMode::Create)?;
        if file.len()? > size {
            file.set_len(size)?;
        }
        Ok(())
    }

    /// Removes stale segment files between two consecutive segments. An earlier run created them, and their contents
    /// were lost or rolled back.
    pub(crate) fn remove_stale(&self, before: i64, next: i64) -> io::Result<()> {
        if !self.lock().segments.knows_later_files() {
            let names = self.shared.disk.list(&self.dir())?;
            self.lock().segments.on_files_listed(names.iter().filter_map(|name| parse_log_name(name)));
        }
        let stale = self.lock().segments.files_between(before, next);
        stale.iter().try_for_each(|base| self.remove_segment(*base))?;
        let mut state = self.lock();
        state.segments.on_files_removed(&stale);
        if !stale.is_empty() {
            // The removals become durable with the next fsync of a segment's directory entry.
            let segment = if next == i64::MAX { before } else { next };
            state.segments.fsyncs.note_directory_change(segment);
        }
        Ok(())
    }

    /// Ensures that the older segments are known, listing the partition's directory on first use.
    pub(crate) fn ensure_listed(&self) -> Result<(), LogError> {
        if self.lock().segments.is_listed() {
            return Ok(());
        }
        let _io = self.lock_io();
        self.ensure_listed_locked().map_err(|error| self.damage(error))
    }

    /// Like `ensure_listed`, for a caller that holds the I/O lock.
    pub(crate) fn ensure_listed_locked(&self) -> Result<(), LogError> {
        let (active, known) = {
            let state = self.lock();
            if state.segments.is_listed() {
                return Ok(());
            }
            (state.segments.first_base(), state.segments.stored().sealed_bytes)
        };
        let dir = self.dir();
        let io = |e| LogError::io("list", &dir)(e);
        crate::swap::finish_swaps(&*self.shared.disk, &dir).map_err(io)?;
        let (names, mut found) = (self.shared.disk.list(&dir).map_err(io)?, Vec::new());
        for base in names.iter().filter_map(|n| parse_log_name(n)) {
            if base < active {
                let path = self.segment_path(base);
                let size = self.shared.disk.file_len(&path).map_err(LogError::io("stat", path))?;
                found.push(Sealed { base, size, max_timestamp: None });
            }
        }
        found.sort_by_key(|s| s.base);
        let mut lost = self.find_lost_segments(&mut found, active, &names)?;
        let start = self.log_start_offset();
        let is_dir_missing = names.is_empty() && !self.shared.disk.exists(&dir).map_err(io)?;
        let mut state = self.lock();
        let newer: u64 = state.segments.sealed().iter().map(|s| s.size).sum();
        if found.is_empty() && start < active && (is_dir_missing || state.segments.has_lost_dir()) {
            // The manifest was lost with the segments.
            found.push(Sealed { base: start, size: known.saturating_sub(newer), max_timestamp: None });
            lost.push(start);
        }
        state.segments.on_listed(found);
        let bytes = state.segments.stored().sealed_bytes;
        if bytes != known {
            // Compaction or retention changed them after the last checkpoint.
            tracing::debug!(partition = %self.key, bytes, expected = known, "size of sealed segments differs from the checkpoint");
            self.recount(&state);
        }
        drop(state);
        lost.into_iter().for_each(|base| self.suspect(base));
        Ok(())
    }

    /// Returns the log directory.
    pub(crate) fn root(&self) -> &std::path::Path {
        &self.shared.root
    }

    /// Recomputes the log's size.
    pub(crate) fn recount(&self, state: &LogState) {
        let waiting: u64 = state.head.tail.unspilled().map(|b| u64::from(b.size)).sum();
        let size = state.segments.bytes() + waiting;
        self.size.store(size, std::sync::atomic::Ordering::Relaxed);
    }

    /// Returns the stored segments, oldest first.
    pub(crate) fn stored_segments(&self) -> Result<(Vec<StoredSegment>, u64), LogError> {
        self.ensure_listed()?;
        let state = self.lock();
        Ok((state.segments.all().collect(), state.reads.version()))
    }

    /// Runs a lookup on a stored segment's index, rebuilding the index if it is missing or corrupt.
    pub(crate) fn with_index<T>(
        &self,
        segment: &StoredSegment,
        lookup: impl Fn(&SegmentIndex<'_>) -> Result<T, IndexFault>,
    ) -> Result<T, LogError> {
        let path = self.dir().join(index_name(segment.base));
        for attempt in 0..ATTEMPTS {
            match self.try_index(ReadMode::Blocking, segment, &lookup) {
                Ok(result) => return Ok(result),
                Err(IndexFault::Io(e)) if attempt == 0 && crate::disk::is_unreadable(&e) => {
                    self.rebuild_index(segment.base)?
                }
                Err(IndexFault::Io(e)) if e.kind() != io::ErrorKind::NotFound => {
                    return Err(LogError::io("read", &path)(e));
                }
                // The index is corrupt, or the segment was replaced since the caller's snapshot.
                Err(_) => self.rebuild_index(segment.base)?,
            }
        }
        let source = io::Error::new(io::ErrorKind::InvalidData, "the index does not match its segment");
        Err(LogError::Io { action: "use", path, source })
    }

    pub(super) fn try_index<T>(
        &self,
        mode: ReadMode,
        segment: &StoredSegment,
        lookup: impl Fn(&SegmentIndex<'_>) -> Result<T, IndexFault>,
    ) -> Result<T, IndexFault> {
        // The index may have been rebuilt, or the segment sealed, since the caller's snapshot.
        let (active, sealed) = {
            let state = self.lock();
            let active = (state.segments.stored().segment == segment.base)
                .then_some(state.segments.stored().index.count);
            (active, state.segments.find_sealed(segment.base).map(|s| s.size))
        };
        if active == Some(0) {
            return lookup(&SegmentIndex::new(&crate::disk::NoFile, segment.base, 0));
        }
        let file = self.file_for_read(mode, segment.base, FileKind::Index).map_err(IndexFault::Io)?;
        if let Some(count) = active {
            return lookup(&SegmentIndex::new(&file, segment.base, count));
        }
        let count = file.len().map_err(IndexFault::Io)? / ENTRY_SIZE;
        let index = SegmentIndex::new(&file, segment.base, count);
        // A sealed segment's index ends with the segment's end.
        if index.last()?.map(|e| e.position) != sealed {
            return Err(IndexFault::Bad);
        }
        lookup(&index)
    }

    /// Rebuilds a segment's index, if the segment is still part of the log.
    fn rebuild_index(&self, base: i64) -> Result<(), LogError> {
        let _io = self.lock_io();
        self.rebuild_index_locked(base).map_err(|error| self.damage(error))
    }

    /// Like `rebuild_index`, for a caller that holds the I/O lock.
    fn rebuild_index_locked(&self, base: i64) -> Result<(), LogError> {
        let path = self.segment_path(base);
        let (segment, interval) = {
            let state = self.lock();
            let Some(segment) = state.segments.find(base) else { return Ok(()) };
            (segment, state.options.index_interval_bytes)
        };
        tracing::warn!(path = %path.display(), "rebuilding segment index");
        let log = self.segment_file(base, OpenMode::Read).map_err(LogError::io("open", &path))?;
        let (bytes, cursor) =
            index::rebuild(&*log, base, segment.end, segment.size, interval, segment.sealed)
                .map_err(|fault| fault.into_error(&path))?;
        let index_path = self.dir().join(index_name(base));
        let written = self
            .index_file(base, OpenMode::Create)
            .and_then(|file| index::write(&*file, &bytes))
            .map_err(LogError::io("write", index_path));
        if !segment.sealed {
            // The I/O lock prevents concurrent updates.
            self.lock().segments.set_index(cursor);
        }
        written
    }

    pub(crate) fn remove_index(&self, base: i64) -> io::Result<()> {
        let removed = self.shared.disk.remove(&self.dir().join(index_name(base)));
        // Invalidate afterwards, so that a handle opened before the removal does not stay cached.
        self.shared.files.forget(self.file_key(base, FileKind::Index));
        removed
    }

    /// Rebuilds the index if a replay left it incomplete.
    ///
    /// # Errors
    /// An I/O error occurred. Corruption takes the partition offline.
    pub(crate) fn reindex(&self) -> Result<(), LogError> {
        let _io = self.lock_io();
        self.reindex_locked()
    }

    /// Like `reindex`, for a caller that holds the I/O lock.
    pub(crate) fn reindex_locked(&self) -> Result<(), LogError> {
        let segment = {
            let state = self.lock();
            if !state.segments.stored().reindex {
                return Ok(());
            }
            state.segments.stored().segment
        };
        match self.rebuild_index_locked(segment) {
            Err(error @ LogError::Damaged { .. }) => {
                self.take_offline(&error.to_string());
                Ok(())
            }
            rebuilt => rebuilt,
        }
    }

    /// Removes the files of a segment that is no longer in the log.
    pub(crate) fn remove_segment(&self, base: i64) -> io::Result<()> {
        self.remove_index(base)?;
        let removed = self.shared.disk.remove(&self.dir().join(log_name(base)));
        self.shared.files.forget(self.file_key(base, FileKind::Log));
        removed
    }
}
