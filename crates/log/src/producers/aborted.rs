//! The aborted transaction index of a log: the latest entries in memory, and the files with older ones.

use std::collections::VecDeque;

/// An aborted transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Aborted {
    pub(crate) producer_id: i64,
    /// Offset of its first record.
    pub(crate) first: i64,
    /// Offset of the marker that ended it.
    pub(crate) marker: i64,
}

/// A file of aborted transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AbortedFile {
    /// The range of markers in the file. The first one names the file.
    pub(crate) first_marker: i64,
    pub(crate) last_marker: i64,
    /// A lower bound on the first offsets of its transactions.
    pub(crate) first: i64,
}

impl AbortedFile {
    /// Describes the file for these transactions, which are in marker order. Returns `None` if there are none.
    pub(crate) fn of(aborted: &[Aborted]) -> Option<Self> {
        let first = aborted.iter().map(|aborted| aborted.first).min()?;
        let (first_marker, last_marker) = (aborted.first()?.marker, aborted.last()?.marker);
        Some(Self { first_marker, last_marker, first })
    }

    /// Returns whether the file may be relevant to a read of `from..to`.
    pub(crate) fn concerns(&self, from: i64, to: i64) -> bool {
        self.last_marker >= from && self.first < to
    }
}

/// The aborted transactions of a log, in marker order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AbortedIndex {
    pub(crate) files: Vec<AbortedFile>,
    pub(crate) recent: VecDeque<Aborted>,
}

impl AbortedIndex {
    pub(crate) fn is_empty(&self) -> bool {
        self.files.is_empty() && self.recent.is_empty()
    }

    /// Removes transactions with markers at or above `end`. Files never hold any that a truncation affects.
    pub(super) fn truncate(&mut self, end: i64) {
        while self.recent.back().is_some_and(|aborted| aborted.marker >= end) {
            self.recent.pop_back();
        }
    }

    /// Advances the log start offset to `start`. Files are left to [`AbortedIndex::take_old_files`].
    pub(super) fn advance_start(&mut self, start: i64) {
        while self.recent.front().is_some_and(|aborted| aborted.marker < start) {
            self.recent.pop_front();
        }
    }

    /// Removes and returns the files that only cover offsets below `start`.
    pub(crate) fn take_old_files(&mut self, start: i64) -> Vec<AbortedFile> {
        let old = self.files.partition_point(|file| file.last_marker < start);
        self.files.drain(..old).collect()
    }

    /// Returns the in-memory transactions with a marker at or above `from` and a first record below `to`.
    pub(crate) fn between(&self, from: i64, to: i64) -> impl Iterator<Item = &Aborted> {
        let behind = self.recent.partition_point(|aborted| aborted.marker < from);
        self.recent.range(behind..).filter(move |aborted| aborted.first < to)
    }

    /// Returns whether a producer's record may have been aborted. Also true if only a file has that information.
    pub(crate) fn may_have(&self, producer_id: i64, offset: i64) -> bool {
        self.between(offset, offset + 1).any(|aborted| aborted.producer_id == producer_id)
            || self.files.iter().any(|file| file.concerns(offset, offset + 1))
    }

    /// Returns the transactions to spill if more than `most` are in memory. Their markers are below `settled`.
    pub(crate) fn too_many(&self, most: usize, settled: i64) -> Vec<Aborted> {
        if self.recent.len() <= most {
            return Vec::new();
        }
        // Spill extra, to avoid creating a file for each further transaction.
        let over = self.recent.len() - most / 2;
        self.recent.iter().take(over).take_while(|aborted| aborted.marker < settled).copied().collect()
    }

    /// Records that the transactions from [`AbortedIndex::too_many`] were spilled to `file`.
    pub(crate) fn moved(&mut self, file: AbortedFile) {
        self.advance_start(file.last_marker + 1);
        self.files.push(file);
    }
}
