//! Queries with a deadline. The result has everything that matched until then.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use tantivy::query::{EmptyScorer, EnableScoring, Explanation, Query, Scorer, Weight};
use tantivy::{COLLECT_BLOCK_BUFFER_LEN, DocId, DocSet, Score, SegmentReader, TERMINATED};

/// The number of documents between clock checks.
const LOOK_EVERY: u32 = 1024;

/// A query's deadline, and whether the query hit it.
#[derive(Debug)]
pub(crate) struct QueryDeadline {
    at: Instant,
    deadline: AtomicBool,
}

impl QueryDeadline {
    pub(crate) fn new(at: Instant) -> Arc<Self> {
        Arc::new(Self { at, deadline: AtomicBool::new(false) })
    }

    /// Returns true once the deadline has passed.
    pub(crate) fn is_over(&self) -> bool {
        if self.has_timed_out() {
            return true;
        }
        let over = Instant::now() >= self.at;
        if over {
            self.deadline.store(true, Ordering::Relaxed);
        }
        over
    }

    /// Returns whether the query timed out.
    pub(crate) fn has_timed_out(&self) -> bool {
        self.deadline.load(Ordering::Relaxed)
    }
}

/// A query that stops matching at its deadline.
#[derive(Clone)]
pub(crate) struct TimeLimitedQuery {
    pub(crate) query: Arc<dyn Query>,
    pub(crate) deadline: Arc<QueryDeadline>,
}

impl fmt::Debug for TimeLimitedQuery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.query.fmt(f)
    }
}

impl Query for TimeLimitedQuery {
    fn weight(&self, scoring: EnableScoring<'_>) -> tantivy::Result<Box<dyn Weight>> {
        Ok(Box::new(LimitedWeight { weight: self.query.weight(scoring)?, deadline: self.deadline.clone() }))
    }
}

struct LimitedWeight {
    weight: Box<dyn Weight>,
    deadline: Arc<QueryDeadline>,
}

impl Weight for LimitedWeight {
    fn scorer(&self, reader: &SegmentReader, boost: Score) -> tantivy::Result<Box<dyn Scorer>> {
        if self.deadline.is_over() {
            return Ok(Box::new(EmptyScorer));
        }
        let scorer = self.weight.scorer(reader, boost)?;
        Ok(Box::new(LimitedScorer { scorer, deadline: self.deadline.clone(), seen: 0, over: false }))
    }

    fn explain(&self, reader: &SegmentReader, doc: DocId) -> tantivy::Result<Explanation> {
        self.weight.explain(reader, doc)
    }
}

struct LimitedScorer {
    scorer: Box<dyn Scorer>,
    deadline: Arc<QueryDeadline>,
    seen: u32,
    over: bool,
}

impl LimitedScorer {
    /// Counts documents, and checks the clock periodically.
    fn count(&mut self, documents: u32) -> bool {
        self.seen += documents;
        if self.seen >= LOOK_EVERY {
            self.seen = 0;
            self.over |= self.deadline.is_over();
        }
        self.over
    }
}

impl DocSet for LimitedScorer {
    fn advance(&mut self) -> DocId {
        if self.count(1) { TERMINATED } else { self.scorer.advance() }
    }

    fn seek(&mut self, target: DocId) -> DocId {
        if self.count(1) { TERMINATED } else { self.scorer.seek(target) }
    }

    fn fill_buffer(&mut self, buffer: &mut [DocId; COLLECT_BLOCK_BUFFER_LEN]) -> usize {
        if self.count(64) { 0 } else { self.scorer.fill_buffer(buffer) }
    }

    fn doc(&self) -> DocId {
        if self.over { TERMINATED } else { self.scorer.doc() }
    }

    fn size_hint(&self) -> u32 {
        self.scorer.size_hint()
    }
}

impl Scorer for LimitedScorer {
    fn score(&mut self) -> Score {
        self.scorer.score()
    }
}
