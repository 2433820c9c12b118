//! Phrases of three or more words with slop. Tantivy's own verdict on these depends on how frequent each word is in a
//! segment, so it can differ between replicas, and from a scan.

use tantivy::postings::{Postings, SegmentPostings};
use tantivy::query::{ConstScorer, EmptyScorer, EnableScoring, Explanation, Query, Scorer, Weight};
use tantivy::schema::IndexRecordOption;
use tantivy::{DocId, DocSet, Score, SegmentReader, TERMINATED, TantivyError, Term};

use super::condition::has_phrase;

/// Matches the documents in which [`has_phrase`] holds for these terms.
#[derive(Clone, Debug)]
pub(crate) struct SloppyPhraseQuery {
    /// The distinct terms.
    terms: Vec<Term>,
    /// The phrase, as indexes into `terms`.
    phrase: Vec<usize>,
    slop: u32,
}

impl SloppyPhraseQuery {
    pub(crate) fn new(words: &[Term], slop: u32) -> Self {
        let mut terms = words.to_vec();
        terms.sort_unstable();
        terms.dedup();
        let phrase = words.iter().filter_map(|word| terms.binary_search(word).ok()).collect();
        Self { terms, phrase, slop }
    }
}

impl Query for SloppyPhraseQuery {
    fn weight(&self, _: EnableScoring<'_>) -> tantivy::Result<Box<dyn Weight>> {
        Ok(Box::new(self.clone()))
    }
}

impl Weight for SloppyPhraseQuery {
    fn scorer(&self, reader: &SegmentReader, boost: Score) -> tantivy::Result<Box<dyn Scorer>> {
        let mut postings = Vec::new();
        for term in &self.terms {
            let index = reader.inverted_index(term.field())?;
            match index.read_postings(term, IndexRecordOption::WithFreqsAndPositions)? {
                Some(found) => postings.push((found, Vec::new())),
                None => return Ok(Box::new(EmptyScorer)),
            }
        }
        let mut docs = SloppyPhraseDocs { postings, phrase: self.phrase.clone(), slop: self.slop, doc: 0 };
        docs.find_from(0);
        Ok(Box::new(ConstScorer::new(docs, boost)))
    }

    fn explain(&self, _: &SegmentReader, _: DocId) -> tantivy::Result<Explanation> {
        Err(TantivyError::InvalidArgument("phrases with slop have no explanation".to_owned()))
    }
}

struct SloppyPhraseDocs {
    /// The postings of each term, with a buffer for its positions.
    postings: Vec<(SegmentPostings, Vec<u32>)>,
    phrase: Vec<usize>,
    slop: u32,
    doc: DocId,
}

impl SloppyPhraseDocs {
    /// Moves to the first match at or after a document.
    fn find_from(&mut self, mut doc: DocId) -> DocId {
        while doc < TERMINATED {
            let reach = |(docs, _): &mut (SegmentPostings, _)| {
                if docs.doc() < doc { docs.seek(doc) } else { docs.doc() }
            };
            let furthest = self.postings.iter_mut().map(reach).max().unwrap_or(TERMINATED);
            if furthest > doc {
                doc = furthest;
                continue;
            }
            self.postings.iter_mut().for_each(|(docs, positions)| docs.positions(positions));
            let words = self.phrase.iter().filter_map(|term| self.postings.get(*term));
            if has_phrase(words.map(|(_, positions)| positions.as_slice()), self.slop) {
                break;
            }
            doc += 1;
        }
        self.doc = doc.min(TERMINATED);
        self.doc
    }
}

impl DocSet for SloppyPhraseDocs {
    fn advance(&mut self) -> DocId {
        self.find_from(self.doc.saturating_add(1))
    }

    fn seek(&mut self, target: DocId) -> DocId {
        if target > self.doc { self.find_from(target) } else { self.doc }
    }

    fn doc(&self) -> DocId {
        self.doc
    }

    fn size_hint(&self) -> u32 {
        self.postings.iter().map(|(docs, _)| docs.size_hint()).min().unwrap_or(0)
    }
}
