//! Searches several topics as if they were one.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tantivy::aggregation::intermediate_agg_result::IntermediateAggregationResults;

use super::rejection::EsRejection;
use crate::collect::{parse_rank, rank_text};
use crate::field_names::FieldNames;
use crate::gather::{Gathered, Search};
use crate::host::TopicInfo;
use crate::problem::Problem;
use crate::shard::{HitOrder, Rank, RawHit, ShardRequest};

/// The combined result of all topics.
#[derive(Debug, Default)]
pub(crate) struct MultiTopicResult {
    pub(crate) count: u64,
    /// The hits in order, each with the index of its topic in the request.
    pub(crate) hits: Vec<(usize, RawHit)>,
    pub(crate) aggregations: Option<IntermediateAggregationResults>,
    /// The total number of partitions, and the number that were searched.
    pub(crate) partitions: (usize, usize),
    pub(crate) problems: Vec<Problem>,
    /// Whether the byte limit reduced the hits below the requested number.
    pub(crate) is_truncated: bool,
}

/// A hit's position in the order across all topics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MultiTopicCursor {
    rank: Rank,
    topic: String,
}

impl MultiTopicCursor {
    pub(crate) fn of(topic: &str, hit: &RawHit) -> Self {
        Self { rank: hit.rank, topic: topic.to_owned() }
    }

    /// Returns the position after all hits with this timestamp.
    pub(crate) fn after_time(order: HitOrder, millis: i64) -> Self {
        let by = if order == HitOrder::Oldest { millis } else { millis.saturating_neg() };
        // No topic name sorts after this one.
        Self { rank: Rank { by, partition: i32::MAX, offset: i64::MAX }, topic: char::MAX.to_string() }
    }

    pub(crate) fn text(&self, order: HitOrder) -> String {
        format!("{}@{}", rank_text(order, &self.rank), self.topic)
    }

    pub(crate) fn parse(text: &str, order: HitOrder) -> Option<Self> {
        let (rank, topic) = text.split_once('@').unwrap_or((text, ""));
        let topic = if topic.is_empty() { char::MAX.to_string() } else { topic.to_owned() };
        Some(Self { rank: parse_rank(order, rank)?, topic })
    }

    /// Returns the rank after which a topic's hits resume.
    fn rank_in(&self, topic: &TopicInfo) -> Rank {
        if topic.name > self.topic {
            // In a later topic, a hit with the same rank also comes after the cursor.
            return Rank { offset: self.rank.offset.saturating_sub(1), ..self.rank };
        }
        self.rank
    }
}

impl Search {
    /// Searches the topics one by one, and merges the results.
    pub(crate) async fn across(
        self: &Arc<Self>,
        topics: &[TopicInfo],
        request: &ShardRequest,
        after: Option<&MultiTopicCursor>,
    ) -> Result<MultiTopicResult, EsRejection> {
        let began = Instant::now();
        let timeout = Duration::from_millis(request.timeout_ms);
        let mut all = MultiTopicResult::default();
        let mut counts = Gathered::default();
        // If a topic has more hits than it returned, later hits of other topics must wait for the next page.
        let mut upto: Option<Rank> = None;
        let names = FieldNames::of([&request.query], []);
        for (index, topic) in topics.iter().enumerate() {
            all.partitions.0 += topic.replicas.len();
            let left = timeout.saturating_sub(began.elapsed());
            if left.is_zero() && index > 0 {
                counts.add_problem(Problem::timed_out(request.timeout_ms));
                continue;
            }
            let names = self.indexed_names(topic, names.clone()).await;
            names.problem().into_iter().for_each(|problem| counts.add_problem(problem));
            let one = ShardRequest {
                query: names.apply(request.query.clone()),
                topic: topic.id.to_hex(),
                partitions: (0..i32::try_from(topic.replicas.len()).unwrap_or(i32::MAX)).collect(),
                after: after.map(|place| place.rank_in(topic)),
                timeout_ms: u64::try_from(left.as_millis()).unwrap_or(u64::MAX).max(1),
                ..request.clone()
            };
            let page = self.page(topic, &one).await.map_err(EsRejection::of_search)?;
            let found = page.found;
            all.count += found.count;
            all.partitions.1 += found.index.len();
            found.problems.into_iter().for_each(|problem| counts.add_problem(problem));
            if let Some(part) = found.aggregations
                && let Err(problem) = counts.add_aggregations(part)
            {
                return Err(EsRejection::of_argument(format!(
                    "cannot merge the aggregations of the topics: {problem}"
                )));
            }
            if page.is_truncated {
                upto = upto.into_iter().chain(found.upto).min();
            }
            all.hits.extend(found.hits.into_iter().map(|hit| (index, hit)));
            all.hits.sort_by_key(|(topic, hit)| (hit.rank, *topic));
            all.hits.truncate(request.limit);
            let mut bytes = 0;
            let fit = all.hits.iter().take_while(|(_, hit)| {
                let is_first = bytes == 0;
                bytes += hit.record.bytes();
                is_first || bytes <= self.options.max_response_bytes
            });
            let fit = fit.count();
            if fit < all.hits.len() {
                all.hits.truncate(fit);
                upto = upto.into_iter().chain(all.hits.last().map(|(_, hit)| hit.rank)).min();
            }
        }
        if let Some(upto) = upto {
            all.hits.retain(|(_, hit)| hit.rank <= upto);
            all.is_truncated = all.hits.len() < request.limit;
        }
        all.aggregations = counts.aggregations;
        all.problems = counts.problems;
        Ok(all)
    }
}
