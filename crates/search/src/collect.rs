//! Counts the hits of a query, and keeps the top ones in the requested order.

use std::collections::BinaryHeap;

use tantivy::collector::{Collector, SegmentCollector};
use tantivy::columnar::Column;
use tantivy::{COLLECT_BLOCK_BUFFER_LEN, DateTime, DocId, Score, SegmentOrdinal, SegmentReader};

use crate::fields::{OFFSET, PARTITION, TIMESTAMP};
use crate::shard::{HitOrder, Rank};

/// Collects the first `limit` hits after `after`.
pub(crate) struct TopHitsCollector {
    pub(crate) order: HitOrder,
    pub(crate) limit: usize,
    pub(crate) after: Option<Rank>,
}

/// The collected hits.
#[derive(Debug, Default)]
pub(crate) struct CollectedHits {
    pub(crate) count: u64,
    /// The hits, in order.
    pub(crate) hits: Vec<Rank>,
}

pub(crate) struct SegmentTopHits {
    order: HitOrder,
    limit: usize,
    after: Option<Rank>,
    timestamps: Column<DateTime>,
    partitions: Column<u64>,
    offsets: Column<i64>,
    count: u64,
    heap: BinaryHeap<Rank>,
}

impl Collector for TopHitsCollector {
    type Fruit = CollectedHits;
    type Child = SegmentTopHits;

    fn for_segment(&self, _: SegmentOrdinal, reader: &SegmentReader) -> tantivy::Result<SegmentTopHits> {
        let columns = reader.fast_fields();
        Ok(SegmentTopHits {
            order: self.order,
            limit: self.limit,
            after: self.after,
            timestamps: columns.date(TIMESTAMP)?,
            partitions: columns.u64(PARTITION)?,
            offsets: columns.i64(OFFSET)?,
            count: 0,
            heap: BinaryHeap::new(),
        })
    }

    fn requires_scoring(&self) -> bool {
        self.order == HitOrder::Score
    }

    fn merge_fruits(&self, segments: Vec<CollectedHits>) -> tantivy::Result<CollectedHits> {
        let count = segments.iter().map(|found| found.count).sum();
        let mut hits: Vec<Rank> = segments.into_iter().flat_map(|found| found.hits).collect();
        hits.sort_unstable();
        hits.truncate(self.limit);
        Ok(CollectedHits { count, hits })
    }
}

impl SegmentTopHits {
    /// Returns the sort value of a hit with this timestamp.
    fn by_time(&self, time: Option<DateTime>) -> i64 {
        self.order.signed(time.map_or(-1, DateTime::into_timestamp_millis))
    }

    /// Keeps a hit if it is among the top ones.
    fn consider(&mut self, doc: DocId, by: i64) {
        let is_full = self.heap.len() >= self.limit;
        if is_full && self.heap.peek().is_some_and(|last| by > last.by)
            || self.after.is_some_and(|after| by < after.by)
        {
            return;
        }
        let partition = self.partitions.first(doc).and_then(|index| i32::try_from(index).ok()).unwrap_or(-1);
        let offset = self.order.signed(self.offsets.first(doc).unwrap_or(-1));
        let rank = Rank { by, partition: self.order.signed_partition(partition), offset };
        if self.after.is_some_and(|after| rank <= after) {
            return;
        }
        if !is_full {
            self.heap.push(rank);
        } else if let Some(mut last) = self.heap.peek_mut()
            && rank < *last
        {
            *last = rank;
        }
    }
}

impl SegmentCollector for SegmentTopHits {
    type Fruit = CollectedHits;

    fn collect(&mut self, doc: DocId, score: Score) {
        self.count += 1;
        if self.limit == 0 {
            return;
        }
        let by = match self.order {
            HitOrder::Score => rank_of_score(score),
            HitOrder::Offset => self.offsets.first(doc).unwrap_or(-1).saturating_neg(),
            _ => self.by_time(self.timestamps.first(doc)),
        };
        self.consider(doc, by);
    }

    /// Looks up timestamps in bulk, which is cheaper than one by one.
    fn collect_block(&mut self, docs: &[DocId]) {
        let by_time = self.limit > 0 && !matches!(self.order, HitOrder::Score | HitOrder::Offset);
        let mut times = [None; COLLECT_BLOCK_BUFFER_LEN];
        let Some(times) = times.get_mut(..docs.len()).filter(|_| by_time) else {
            // Scored documents do not arrive in blocks.
            return docs.iter().for_each(|doc| self.collect(*doc, 0.0));
        };
        self.timestamps.first_vals(docs, times);
        self.count += docs.len() as u64;
        for (doc, time) in docs.iter().zip(times) {
            self.consider(*doc, self.by_time(*time));
        }
    }

    fn harvest(self) -> CollectedHits {
        CollectedHits { count: self.count, hits: self.heap.into_sorted_vec() }
    }
}

/// Converts a score to a rank. Higher scores have lower ranks.
fn rank_of_score(score: f32) -> i64 {
    // Positive floats sort in the same order as their bit patterns.
    -i64::from(score.max(0.0).to_bits())
}

/// Converts a rank back to its score.
pub(crate) fn score_of_rank(by: i64) -> f32 {
    f32::from_bits(u32::try_from(by.saturating_neg()).unwrap_or(0))
}

impl Rank {
    /// Returns the offset of the hit.
    pub(crate) fn offset_in(&self, order: HitOrder) -> i64 {
        order.signed(self.offset)
    }
}

/// Formats a rank as a cursor.
pub(crate) fn rank_text(order: HitOrder, rank: &Rank) -> String {
    format!("{}_{}_{}_{}", letter(order), rank.by, rank.partition, rank.offset)
}

/// Parses a cursor. Returns `None` if it is invalid or belongs to another order.
pub(crate) fn parse_rank(order: HitOrder, text: &str) -> Option<Rank> {
    let mut parts = text.split('_');
    if parts.next() != Some(letter(order)) {
        return None;
    }
    let rank = Rank {
        by: parts.next()?.parse().ok()?,
        partition: parts.next()?.parse().ok()?,
        offset: parts.next()?.parse().ok()?,
    };
    parts.next().is_none().then_some(rank)
}

fn letter(order: HitOrder) -> &'static str {
    match order {
        HitOrder::Newest => "n",
        HitOrder::Oldest => "o",
        HitOrder::Score => "s",
        HitOrder::Offset => "f",
        HitOrder::FirstPosition => "p",
        HitOrder::LastPosition => "q",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursors_are_specific_to_their_order() {
        let rank = Rank { by: -5, partition: 3, offset: -77 };
        let text = rank_text(HitOrder::Newest, &rank);
        assert_eq!(parse_rank(HitOrder::Newest, &text), Some(rank));
        for (order, text) in
            [(HitOrder::Oldest, text.as_str()), (HitOrder::Newest, "n_1_2"), (HitOrder::Newest, "n_1_2_3_4")]
        {
            assert_eq!(parse_rank(order, text), None);
        }
    }

    #[test]
    fn scores_are_ordered() {
        let scores = [0.0, 0.1, 1.0, 17.5];
        let ranks: Vec<i64> = scores.iter().map(|score| rank_of_score(*score)).collect();
        assert!(ranks.is_sorted_by(|a, b| a > b));
        assert_eq!(score_of_rank(ranks[3]), 17.5);
    }
}
