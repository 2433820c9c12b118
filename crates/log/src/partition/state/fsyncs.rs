//! The segment files and directory entries of a log that still need an fsync.

/// Segments by base offset.
#[derive(Default)]
pub(crate) struct PendingFsyncs {
    /// Segments written to since the last checkpoint.
    written: Vec<i64>,
    /// Segments with data that is not in the journal and may not be durable. Recovery fsyncs them.
    unsettled: Vec<i64>,
    /// Segments whose fsync must include their directory. One is listed for each change, so that an fsync in progress
    /// does not cover a later change.
    entries: Vec<i64>,
    /// Whether the partition directory's own entry was fsynced since startup.
    is_dir_durable: bool,
}

/// The directory fsyncs that a segment needed at one moment.
pub(crate) struct DirectoryFsync {
    segment: i64,
    changes: usize,
    /// Whether the parent directory needs one too.
    pub(crate) includes_parent: bool,
}

impl PendingFsyncs {
    pub(crate) fn note_written(&mut self, segment: i64) {
        if !self.written.contains(&segment) {
            self.written.push(segment);
        }
    }

    /// Marks a segment as written to with data that exists only in its file.
    pub(crate) fn note_unsettled(&mut self, segment: i64) {
        self.note_written(segment);
        if !self.unsettled.contains(&segment) {
            self.unsettled.push(segment);
        }
    }

    /// Makes the segment's next fsync include its directory, in which a file was created or removed.
    pub(crate) fn note_directory_change(&mut self, segment: i64) {
        self.entries.push(segment);
    }

    /// Takes the written segments. The caller fsyncs them, or passes them to [`PendingFsyncs::note_failure`].
    pub(crate) fn take_written(&mut self) -> Vec<i64> {
        std::mem::take(&mut self.written)
    }

    pub(crate) fn note_failure(&mut self, segments: &[i64]) {
        self.written.extend(segments);
    }

    pub(crate) fn take_unsettled(&mut self) -> Vec<i64> {
        std::mem::take(&mut self.unsettled)
    }

    pub(crate) fn directory_fsync(&self, segment: i64) -> Option<DirectoryFsync> {
        let changes = self.entries.iter().filter(|changed| **changed == segment).count();
        (changes > 0).then_some(DirectoryFsync { segment, changes, includes_parent: !self.is_dir_durable })
    }

    pub(crate) fn complete(&mut self, mut done: DirectoryFsync) {
        self.is_dir_durable = true;
        self.entries.retain(|segment| {
            let is_done = *segment == done.segment && done.changes > 0;
            done.changes -= usize::from(is_done);
            !is_done
        });
    }

    /// Forgets the writes to segments that were removed or replaced.
    pub(super) fn forget_writes(&mut self, is_gone: impl Fn(i64) -> bool) {
        self.written.retain(|segment| !is_gone(*segment));
    }

    /// Forgets their directory changes too.
    pub(super) fn forget(&mut self, is_gone: impl Fn(i64) -> bool) {
        self.entries.retain(|segment| !is_gone(*segment));
        self.forget_writes(is_gone);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_fsync_covers_only_the_changes_before_it() {
        let mut pending = PendingFsyncs::default();
        assert!(pending.directory_fsync(4).is_none());
        pending.note_directory_change(4);
        let first = pending.directory_fsync(4).unwrap();
        assert!(first.includes_parent);
        pending.note_directory_change(4);
        pending.complete(first);
        let second = pending.directory_fsync(4).unwrap();
        assert!(!second.includes_parent);
        pending.complete(second);
        assert!(pending.directory_fsync(4).is_none());
    }

    #[test]
    fn a_segment_is_listed_once_and_again_after_a_failure() {
        let mut pending = PendingFsyncs::default();
        [0, 4, 0].into_iter().for_each(|segment| pending.note_written(segment));
        pending.note_unsettled(8);
        let taken = pending.take_written();
        assert_eq!((&taken[..], pending.take_written()), (&[0, 4, 8][..], vec![]));
        pending.note_failure(&taken);
        pending.forget(|segment| segment == 4);
        assert_eq!((pending.take_written(), pending.take_unsettled()), (vec![0, 8], vec![8]));
    }
}
