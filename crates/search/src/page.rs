//! A page of hits. The size of one node response is limited, so nodes are queried repeatedly until the page is full. A
//! page that a limit shortens reports that.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tantivy::aggregation::agg_req::{AggregationVariants, Aggregations};
use tantivy::aggregation::bucket::HistogramBounds;
use tantivy::aggregation::intermediate_agg_result::IntermediateAggregationResults;

use crate::execute::aggregation_problem;
use crate::gather::{Gathered, Search};
use crate::host::TopicInfo;
use crate::problem::{Problem, ProblemKind};
use crate::shard::{ShardError, ShardRequest};

/// Histogram gaps are filled with empty buckets up to this many intervals from zero. Beyond that, floats are too coarse
/// to distinguish buckets, and the index's byte count for them could overflow.
const STEPS_MAX: f64 = 1e16;

/// A page of hits.
#[derive(Debug, Default)]
pub(crate) struct HitPage {
    pub(crate) found: Gathered,
    /// Whether the page has fewer hits than requested, because more would exceed `search.response.max.bytes`.
    pub(crate) is_truncated: bool,
}

impl Search {
    /// Returns as many hits as requested, within the byte and time limits.
    ///
    /// # Errors
    /// The query is invalid.
    pub(crate) async fn page(
        self: &Arc<Self>,
        topic: &TopicInfo,
        request: &ShardRequest,
    ) -> Result<HitPage, ShardError> {
        let began = Instant::now();
        let timeout = Duration::from_millis(request.timeout_ms);
        let bytes_max = self.options.max_response_bytes;
        let mut found = self.gather(topic, request).await?;
        let mut is_truncated = false;
        while let Some(upto) = found.upto
            && found.hits.len() < request.limit
        {
            let bytes: usize = found.hits.iter().map(|hit| hit.record.bytes()).sum();
            if bytes >= bytes_max {
                is_truncated = true;
                break;
            }
            let left = timeout.saturating_sub(began.elapsed());
            if left.is_zero() {
                found.add_problem(Problem::timed_out(request.timeout_ms));
                break;
            }
            let more = ShardRequest {
                after: Some(upto),
                limit: request.limit - found.hits.len(),
                aggregations: None,
                timeout_ms: u64::try_from(left.as_millis()).unwrap_or(u64::MAX).max(1),
                ..request.clone()
            };
            let more = self.gather(topic, &more).await?;
            found.hits.extend(more.hits);
            found.upto = more.upto;
            more.problems.into_iter().for_each(|problem| found.add_problem(problem));
        }
        let before = found.hits.len();
        found.hold(request.limit, bytes_max);
        is_truncated |= found.hits.len() < before;
        if is_truncated {
            found.add_problem(ProblemKind::ResponseTooLarge.with(format!(
                "returned {} of {} hits: the records of one response are limited to {bytes_max} bytes \
                 (search.response.max.bytes)",
                found.hits.len(),
                request.limit
            )));
        }
        Ok(HitPage { found, is_truncated })
    }

    /// Finalizes the aggregation results. Returns a problem instead if a limit was reached.
    ///
    /// # Errors
    /// The request is invalid.
    pub(crate) fn finish(
        &self,
        wanted: &str,
        merged: Option<IntermediateAggregationResults>,
    ) -> Result<Result<serde_json::Value, Problem>, ShardError> {
        let Some(engine) = &self.engine else {
            return Ok(Err(Problem::aggregations_omitted("this node keeps no indexes")));
        };
        let mut wanted: Aggregations =
            serde_json::from_str(wanted).map_err(|error| ShardError::Query(error.to_string()))?;
        limit_gaps(&mut wanted);
        match merged.unwrap_or_default().into_final_result(wanted, engine.aggregation_limits()) {
            Ok(all) => {
                serde_json::to_value(all).map(Ok).map_err(|error| ShardError::Failed(error.to_string()))
            }
            Err(error) => aggregation_problem(error).map(Err),
        }
    }
}

/// Limits the range in which gaps are filled. Non-empty buckets are unaffected.
fn limit_gaps(wanted: &mut Aggregations) {
    for one in wanted.values_mut() {
        if let AggregationVariants::Histogram(histogram) = &mut one.agg {
            let far = histogram.interval * STEPS_MAX;
            let own = histogram.hard_bounds.unwrap_or(HistogramBounds { min: -far, max: far });
            histogram.hard_bounds = Some(HistogramBounds { min: own.min.max(-far), max: own.max.min(far) });
        }
        limit_gaps(&mut one.sub_aggregation);
    }
}
