//! Selects documents by partition and offset, to remove those whose records were deleted.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use tantivy::query::{
    BitSetDocSet, ConstScorer, EmptyScorer, EnableScoring, Explanation, Query, Scorer, Weight,
};
use tantivy::{BitSet, DocId, Score, SegmentReader};

use crate::fields::{OFFSET, PARTITION};

/// The number of groups at which an offset set is full. It then takes 2 MiB.
const GROUPS_MAX: usize = 128 << 10;

/// A sparse bitmap of offsets: the number and bits of each non-empty group of 64. A log that was compacted for years
/// thus needs memory only for its remaining records.
#[derive(Default)]
pub(crate) struct OffsetSet(Vec<(i64, u64)>);

impl OffsetSet {
    /// Adds an offset. Offsets must be added in ascending order.
    pub(crate) fn add(&mut self, offset: i64) {
        let (group, bit) = (offset >> 6, 1_u64 << (offset & 63));
        match self.0.last_mut() {
            Some((last, bits)) if *last == group => *bits |= bit,
            _ => self.0.push((group, bit)),
        }
    }

    /// Returns whether further offsets should go into a new set.
    pub(crate) fn is_full(&self) -> bool {
        self.0.len() >= GROUPS_MAX
    }

    fn has(&self, offset: i64) -> bool {
        let found = self.0.binary_search_by_key(&(offset >> 6), |(group, _)| *group);
        let bits = found.ok().and_then(|at| self.0.get(at)).map_or(0, |(_, bits)| *bits);
        (bits >> (offset & 63)) & 1 == 1
    }

    /// Returns whether the set has any offset in or near this range.
    fn may_have(&self, least: i64, most: i64) -> bool {
        self.0.first().is_some_and(|(group, _)| *group <= most >> 6)
            && self.0.last().is_some_and(|(group, _)| *group >= least >> 6)
    }
}

/// A selection of offsets.
#[derive(Clone)]
pub(crate) enum OffsetSelection {
    /// Offsets below this one.
    Below(i64),
    /// Offsets at or above this one.
    From(i64),
    /// The offsets in this set.
    These(Arc<OffsetSet>),
    /// The offsets in the range, except those in the set.
    Gone(Range<i64>, Arc<OffsetSet>),
}

impl OffsetSelection {
    fn has(&self, offset: i64) -> bool {
        match self {
            OffsetSelection::Below(end) => offset < *end,
            OffsetSelection::From(start) => offset >= *start,
            OffsetSelection::These(offsets) => offsets.has(offset),
            OffsetSelection::Gone(range, left) => range.contains(&offset) && !left.has(offset),
        }
    }

    /// Returns whether any offset in this range may be selected.
    fn may_have(&self, least: i64, most: i64) -> bool {
        match self {
            OffsetSelection::Below(end) => least < *end,
            OffsetSelection::From(start) => most >= *start,
            OffsetSelection::These(offsets) => offsets.may_have(least, most),
            OffsetSelection::Gone(range, _) => most >= range.start && least < range.end,
        }
    }
}

/// A query for the documents of one partition at selected offsets.
#[derive(Clone)]
pub(crate) struct OffsetQuery {
    pub(crate) partition: i32,
    pub(crate) which: OffsetSelection,
}

impl fmt::Debug for OffsetQuery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Offsets({})", self.partition)
    }
}

impl Query for OffsetQuery {
    fn weight(&self, _: EnableScoring<'_>) -> tantivy::Result<Box<dyn Weight>> {
        Ok(Box::new(self.clone()))
    }
}

impl Weight for OffsetQuery {
    fn scorer(&self, reader: &SegmentReader, boost: Score) -> tantivy::Result<Box<dyn Scorer>> {
        let partitions = reader.fast_fields().u64(PARTITION)?;
        let offsets = reader.fast_fields().i64(OFFSET)?;
        let wanted = u64::from(self.partition.unsigned_abs());
        let none = wanted < partitions.min_value()
            || wanted > partitions.max_value()
            || !self.which.may_have(offsets.min_value(), offsets.max_value());
        if none {
            return Ok(Box::new(EmptyScorer));
        }
        let mut found = BitSet::with_max_value(reader.max_doc());
        for doc in 0..reader.max_doc() {
            if partitions.first(doc) == Some(wanted)
                && offsets.first(doc).is_some_and(|offset| self.which.has(offset))
            {
                found.insert(doc);
            }
        }
        Ok(Box::new(ConstScorer::new(BitSetDocSet::from(found), boost)))
    }

    fn explain(&self, _: &SegmentReader, _: DocId) -> tantivy::Result<Explanation> {
        Ok(Explanation::new("offsets", 1.0))
    }
}
