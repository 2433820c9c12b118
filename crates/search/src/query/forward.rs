//! A forward-only wrapper for excluded queries.

use std::fmt;
use std::sync::Arc;

use tantivy::query::{EnableScoring, Explanation, Query, Scorer, Weight};
use tantivy::{DocId, DocSet, Score, SeekDangerResult, SegmentReader};

/// Wraps a query whose documents are excluded. The index may seek it to documents before its current one. Some query
/// types cannot handle that after looking ahead, so the wrapper handles those seeks.
#[derive(Clone)]
pub(crate) struct Forward(pub(crate) Arc<dyn Query>);

impl fmt::Debug for Forward {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Query for Forward {
    fn weight(&self, scoring: EnableScoring<'_>) -> tantivy::Result<Box<dyn Weight>> {
        Ok(Box::new(ForwardWeight(self.0.weight(scoring)?)))
    }
}

struct ForwardWeight(Box<dyn Weight>);

impl Weight for ForwardWeight {
    fn scorer(&self, reader: &SegmentReader, boost: Score) -> tantivy::Result<Box<dyn Scorer>> {
        let scorer = self.0.scorer(reader, boost)?;
        let next = scorer.doc();
        Ok(Box::new(ForwardScorer { scorer, next, is_there: true }))
    }

    fn explain(&self, reader: &SegmentReader, doc: DocId) -> tantivy::Result<Explanation> {
        self.0.explain(reader, doc)
    }
}

struct ForwardScorer {
    scorer: Box<dyn Scorer>,
    /// No matches remain before this document.
    next: DocId,
    /// Whether that document matches.
    is_there: bool,
}

impl DocSet for ForwardScorer {
    fn advance(&mut self) -> DocId {
        self.next = self.scorer.advance();
        self.is_there = true;
        self.next
    }

    fn seek(&mut self, target: DocId) -> DocId {
        if !self.is_there || self.next < target {
            self.next = self.scorer.seek(target);
            self.is_there = true;
        }
        self.next
    }

    fn seek_danger(&mut self, target: DocId) -> SeekDangerResult {
        if target < self.next {
            return SeekDangerResult::SeekLowerBound(self.next);
        }
        if target > self.next || !self.is_there {
            match self.scorer.seek_danger(target) {
                SeekDangerResult::Found => (self.next, self.is_there) = (target, true),
                SeekDangerResult::SeekLowerBound(next) => {
                    (self.next, self.is_there) = (next, false);
                    return SeekDangerResult::SeekLowerBound(next);
                }
            }
        }
        SeekDangerResult::Found
    }

    fn doc(&self) -> DocId {
        self.next
    }

    fn size_hint(&self) -> u32 {
        self.scorer.size_hint()
    }
}

impl Scorer for ForwardScorer {
    fn score(&mut self) -> Score {
        self.scorer.score()
    }
}
