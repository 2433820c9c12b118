//! Ranges of floats on a numeric column, whose type differs between segments.

use std::ops::Bound;

use tantivy::columnar::ColumnType;
use tantivy::query::{EmptyScorer, EnableScoring, Explanation, Query, RangeQuery, Scorer, Weight};
use tantivy::{DocId, Score, SegmentReader, Term};

/// Matches the documents that have a number from `min` to `max` in a column.
#[derive(Clone, Debug)]
pub(crate) struct ColumnRangeQuery {
    /// The name of the column, and its term without a value.
    pub(crate) column: (String, Term),
    pub(crate) min: f64,
    pub(crate) max: f64,
}

impl Query for ColumnRangeQuery {
    fn weight(&self, scoring: EnableScoring<'_>) -> tantivy::Result<Box<dyn Weight>> {
        let bound = |value: f64| {
            let mut term = self.column.1.clone();
            term.append_type_and_fast_value(value);
            Bound::Included(term)
        };
        let range = RangeQuery::new(bound(self.min), bound(self.max)).weight(scoring)?;
        Ok(Box::new(ColumnRangeWeight { column: self.column.0.clone(), max: self.max, range }))
    }
}

struct ColumnRangeWeight {
    column: String,
    max: f64,
    range: Box<dyn Weight>,
}

impl Weight for ColumnRangeWeight {
    fn scorer(&self, reader: &SegmentReader, boost: Score) -> tantivy::Result<Box<dyn Scorer>> {
        // Tantivy drops an upper bound that is below the minimum of an integer column's type, and matches everything.
        for (kind, least) in [(ColumnType::U64, 0.0), (ColumnType::I64, i64::MIN as f64)] {
            if self.max < least
                && reader.fast_fields().u64_lenient_for_type(Some(&[kind]), &self.column)?.is_some()
            {
                return Ok(Box::new(EmptyScorer));
            }
        }
        self.range.scorer(reader, boost)
    }

    fn explain(&self, reader: &SegmentReader, doc: DocId) -> tantivy::Result<Explanation> {
        self.range.explain(reader, doc)
    }
}
