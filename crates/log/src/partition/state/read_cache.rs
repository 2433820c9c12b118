//! What reads have learned about a log's segment files. It is valid for one version of the files.

use std::collections::BTreeMap;

use chronik_base::Capacity;

/// The position at which a sequential reader will resume.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadHint {
    /// The offset at which the read began.
    pub(crate) from: i64,
    /// Whether the reader drains a backlog from the disk, and its next read has not been loaded.
    pub(crate) is_cold: bool,
    pub(crate) offset: i64,
    pub(crate) segment: i64,
    pub(crate) position: u64,
}

/// Number of verified parts tracked per segment, and so of readers that can scan it concurrently.
const PARTS: Capacity = Capacity::new(8, 1);

/// A verified, contiguous part of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CheckedPart {
    pub(crate) from: u64,
    pub(crate) to: u64,
    /// Base offset of its first batch.
    pub(crate) first: i64,
    /// Offset after its last batch.
    pub(crate) next: i64,
}

/// The results of earlier reads.
#[derive(Default)]
pub(crate) struct ReadCache {
    version: u64,
    /// Where recent segment reads ended, most recent last.
    hints: Vec<ReadHint>,
    /// The parts of segments that reads have verified, by base offset.
    checked: BTreeMap<i64, Vec<CheckedPart>>,
    /// The offset of the first batch, for a log start offset and a version. Boxed, because few logs need it.
    first_offset: Option<Box<(i64, (i64, u64))>>,
}

impl ReadCache {
    /// Returns a number that rises when segment files are replaced or truncated.
    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    /// Forgets everything, because the files are changing.
    pub(crate) fn invalidate(&mut self) {
        self.hints.clear();
        self.checked.clear();
        self.version += 1;
    }

    /// Returns the position at which an earlier read ended, if it matches `offset`.
    pub(crate) fn hint(&self, offset: i64, segment: i64) -> Option<u64> {
        let found = self.hints.iter().find(|h| h.offset == offset && h.segment == segment && h.position > 0);
        found.map(|h| h.position)
    }

    pub(crate) fn remember(&mut self, hint: ReadHint) {
        /// Two for each reader: where its last read began, and where it ended.
        const KEPT: Capacity = Capacity::new(64, 1);
        // A read is repeated after its load, and while its fetch waits for more.
        if self.hint(hint.offset, hint.segment) == Some(hint.position) {
            return;
        }
        // A fast reader replaces its own hints, not those of the others.
        if let Some(passed) = self.hints.iter().find(|last| last.offset == hint.from).map(|last| last.from) {
            self.hints.retain(|old| old.offset != passed);
        }
        if self.hints.len() == KEPT.get() {
            self.hints.remove(0);
        }
        self.hints.push(hint);
    }

    /// Returns the hint of a read that ended at `offset`.
    pub(crate) fn ended_at(&self, offset: i64) -> Option<ReadHint> {
        self.hints.iter().find(|hint| hint.offset == offset).copied()
    }

    /// Returns whether the read at `offset` continues a backlog, and has not been loaded.
    pub(crate) fn is_cold(&self, offset: i64) -> bool {
        self.hints.iter().any(|hint| hint.is_cold && hint.offset == offset)
    }

    pub(crate) fn note_loaded(&mut self, offset: i64) {
        self.hints.iter_mut().for_each(|hint| hint.is_cold &= hint.offset != offset);
    }

    /// Returns the base offset of the batch that contains `log_start`, if a read has found it.
    pub(crate) fn first_offset(&self, log_start: i64) -> Option<i64> {
        let (first, of) = self.first_offset.as_deref()?;
        (*of == (log_start, self.version)).then_some(*first)
    }

    pub(crate) fn note_first_offset(&mut self, first: i64, log_start: i64, version: u64) {
        self.first_offset = Some(Box::new((first, (log_start, version))));
    }

    /// Returns the verified part of a segment that contains or ends at a position.
    pub(crate) fn checked_part(&self, segment: i64, at: u64) -> Option<CheckedPart> {
        self.checked.get(&segment)?.iter().find(|p| p.from <= at && at <= p.to).copied()
    }

    /// Records a verified part, merging it with adjacent ones. Fails if their offsets are inconsistent.
    pub(crate) fn note_checked(&mut self, segment: i64, mut part: CheckedPart) -> Result<(), String> {
        let parts = self.checked.entry(segment).or_default();
        let mut kept = Vec::with_capacity(parts.len() + 1);
        for known in parts.drain(..) {
            if known.to < part.from || part.to < known.from {
                kept.push(known);
                continue;
            }
            let parts_ways = known.to == part.from && part.first < known.next
                || part.to == known.from && known.first < part.next;
            if parts_ways {
                return Err(format!(
                    "adjacent batches have inconsistent offsets {}..{} and {}..{}",
                    known.first, known.next, part.first, part.next
                ));
            }
            if known.from < part.from {
                (part.from, part.first) = (known.from, known.first);
            }
            if known.to > part.to {
                (part.to, part.next) = (known.to, known.next);
            }
        }
        kept.push(part);
        if kept.len() > PARTS.get() {
            let shortest = (0..kept.len()).min_by_key(|i| kept.get(*i).map(|p| p.to - p.from));
            kept.remove(shortest.unwrap_or(0));
        }
        *parts = kept;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(from: u64, to: u64) -> CheckedPart {
        CheckedPart { from, to, first: from as i64, next: to as i64 }
    }

    #[test]
    fn parts_grow_together() {
        let mut cache = ReadCache::default();
        cache.note_checked(0, part(100, 200)).unwrap();
        cache.note_checked(0, part(300, 400)).unwrap();
        assert_eq!(cache.checked_part(0, 250), None);
        assert_eq!(cache.checked_part(0, 200), Some(part(100, 200)));
        cache.note_checked(0, part(200, 300)).unwrap();
        assert_eq!(cache.checked_part(0, 250), Some(part(100, 400)));
        assert_eq!(cache.checked_part(1, 250), None);
        // The next batches are not contiguous.
        assert!(cache.note_checked(0, CheckedPart { first: 399, ..part(400, 500) }).is_err());
        assert!(cache.note_checked(7, part(0, 10)).is_ok());
        assert!(cache.note_checked(7, CheckedPart { first: 10, ..part(10, 20) }).is_ok());
    }

    #[test]
    fn parts_are_bounded() {
        let mut cache = ReadCache::default();
        cache.note_checked(0, part(0, 50)).unwrap();
        for i in 1..100 {
            cache.note_checked(0, part(i * 100, i * 100 + 1)).unwrap();
        }
        assert_eq!(cache.checked.get(&0).map(Vec::len), Some(PARTS.get()));
        assert_eq!(cache.checked_part(0, 20), Some(part(0, 50)));
    }

    #[test]
    fn nothing_outlasts_a_change_of_the_files() {
        let mut cache = ReadCache::default();
        cache.remember(ReadHint { from: 0, is_cold: true, offset: 5, segment: 0, position: 70 });
        cache.note_checked(0, part(0, 70)).unwrap();
        cache.note_first_offset(1, 2, cache.version());
        assert_eq!(
            (cache.hint(5, 0), cache.first_offset(2), cache.first_offset(3)),
            (Some(70), Some(1), None)
        );
        cache.invalidate();
        assert_eq!((cache.hint(5, 0), cache.first_offset(2), cache.checked_part(0, 0)), (None, None, None));
    }
}
