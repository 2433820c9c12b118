//! The aborted transactions of a log: the last ones in memory, and where the others are.

use std::collections::VecDeque;

/// A transaction that was aborted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Aborted {
    pub(crate) producer_id: i64,
    /// Offset of its first record.
    pub(crate) first: i64,
    /// Offset of the marker that ended it.
    pub(crate) marker: i64,
}

/// A file with some of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AbortedFile {
    /// The markers of those in it. The first one names the file.
    pub(crate) first_marker: i64,
    pub(crate) last_marker: i64,
    /// None of them has a record below this offset.
    pub(crate) first: i64,
}

impl AbortedFile {
    /// The file for these, which are in the order of their markers; `None` without any.
    pub(crate) fn of(aborted: &[Aborted]) -> Option<Self> {
        let first = aborted.iter().map(|aborted| aborted.first).min()?;
        let (first_marker, last_marker) = (aborted.first()?.marker, aborted.last()?.marker);
        Some(Self { first_marker, last_marker, first })
    }

    /// Whether it may have something to say to a reader of `from..to`.
    pub(crate) fn concerns(&self, from: i64, to: i64) -> bool {
        self.last_marker >= from && self.first < to
    }
}

/// See the module's description. Everything is in the order of the markers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AbortedIndex {
    pub(crate) files: Vec<AbortedFile>,
    pub(crate) recent: VecDeque<Aborted>,
}

impl AbortedIndex {
    pub(crate) fn is_empty(&self) -> bool {
        self.files.is_empty() && self.recent.is_empty()
    }

    /// Forgets those whose markers are at `end` or above. Files hold none that a cut takes back.
    pub(super) fn truncate(&mut self, end: i64) {
        while self.recent.back().is_some_and(|aborted| aborted.marker >= end) {
            self.recent.pop_back();
        }
    }

    /// The log begins at `start` now. Files are left to [`AbortedIndex::take_old_files`].
    pub(super) fn advance_start(&mut self, start: i64) {
        while self.recent.front().is_some_and(|aborted| aborted.marker < start) {
            self.recent.pop_front();
        }
    }

    /// Takes files out that say nothing about the log from `start` on.
    pub(crate) fn take_old_files(&mut self, start: i64) -> Vec<AbortedFile> {
        let old = self.files.partition_point(|file| file.last_marker < start);
        self.files.drain(..old).collect()
    }

    /// Those in memory with a marker at `from` or above and a first record below `to`.
    pub(crate) fn between(&self, from: i64, to: i64) -> impl Iterator<Item = &Aborted> {
        let behind = self.recent.partition_point(|aborted| aborted.marker < from);
        self.recent.range(behind..).filter(move |aborted| aborted.first < to)
    }

    /// Whether a producer's record was aborted. True also where only a file could tell.
    pub(crate) fn may_have(&self, producer_id: i64, offset: i64) -> bool {
        self.between(offset, offset + 1).any(|aborted| aborted.producer_id == producer_id)
            || self.files.iter().any(|file| file.concerns(offset, offset + 1))
    }

    /// What is to go to a file, where more than `most` are in memory. Their markers are below `settled`.
    pub(crate) fn too_many(&self, most: usize, settled: i64) -> Vec<Aborted> {
        if self.recent.len() <= most {
            return Vec::new();
        }
        // So that there is not a file for each of those that come next.
        let over = self.recent.len() - most / 2;
        self.recent.iter().take(over).take_while(|aborted| aborted.marker < settled).copied().collect()
    }

    /// Those that [`AbortedIndex::too_many`] gave are in a file now.
    pub(crate) fn moved(&mut self, file: AbortedFile) {
        self.advance_start(file.last_marker + 1);
        self.files.push(file);
    }
}
