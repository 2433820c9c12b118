//! Finds the positions of matching records, and reports exactly which offsets were searched. The console reads the
//! records itself, and scans what the index has not covered.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_http::{ApiError, InProgress, Requester};

use crate::api::{LIMIT_MAX, api_error, partitions};
use crate::bad_request::{bad, parse_query};
use crate::field_names::FieldNames;
use crate::gather::Search;
use crate::problem::ProblemKind;
use crate::shard::{HitOrder, Rank, ShardRequest};
use crate::time;

/// A search for record positions in one topic.
#[derive(Clone, Debug, Default)]
pub struct LocateRequest {
    /// The query. If it is empty, every record matches.
    pub query: String,
    /// The paths of its fields, from [`Search::resolve_names`].
    pub names: FieldNames,
    /// The partitions to search; all of them if empty.
    pub partitions: Vec<u32>,
    /// The earliest record time, in milliseconds since the Unix epoch (inclusive).
    pub since: Option<i64>,
    /// The latest record time (inclusive).
    pub until: Option<i64>,
    /// Whether the positions are in descending order.
    pub newest_first: bool,
    /// The cursor: only positions beyond it, in the requested order, are returned.
    pub after: Option<RecordPosition>,
    /// The maximum number of positions, up to 1,000.
    pub limit: usize,
}

/// The place of a record in its topic's time order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordPosition {
    /// The timestamp, in milliseconds since the Unix epoch. The index limits it to the years 1677 to 2262.
    pub timestamp: i64,
    /// The partition.
    pub partition: i32,
    /// The offset.
    pub offset: i64,
}

/// The positions that a search found.
#[derive(Clone, Debug, Default)]
pub struct Located {
    /// The positions, in the requested order.
    pub positions: Vec<RecordPosition>,
    /// Whether more positions follow the last one.
    pub has_more: bool,
    /// The number of matches in the covered offsets, regardless of the cursor.
    pub total: u64,
    /// What was searched, for each requested partition.
    pub coverage: BTreeMap<i32, Coverage>,
    /// Why matches may be missing from the covered offsets.
    pub warnings: Vec<String>,
}

/// The searched part of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Coverage {
    /// The partition was searched up to an offset.
    Indexed {
        /// Every offset below this one was searched, and no other.
        to: i64,
        /// The offset after the last committed record.
        high_watermark: i64,
    },
    /// Why the partition was not searched. It adds nothing to the positions or the total.
    Unavailable(String),
}

impl Search {
    /// Returns whether search is enabled for a topic, and on this node.
    pub fn is_indexed(&self, topic: &str) -> bool {
        self.find_searched(topic).is_ok()
    }

    /// Searches a topic as the requesting principal, with the ACL, limits and quota of the HTTP route.
    ///
    /// # Errors
    /// The principal may not read the topic or is over its quota, or as for [`Search::search`].
    pub async fn locate(
        self: &Arc<Self>,
        requester: &Requester,
        in_progress: &InProgress,
        topic: &str,
        request: LocateRequest,
    ) -> Result<Located, ApiError> {
        let _permit = in_progress.begin_read(requester, topic).await?;
        let located = self.positions(topic, &request).await?;
        // The principal's next read is throttled for these bytes.
        requester.rights.charge_read(size_of_val(located.positions.as_slice()) as u64);
        Ok(located)
    }

    pub(crate) async fn positions(
        self: &Arc<Self>,
        topic: &str,
        request: &LocateRequest,
    ) -> Result<Located, ApiError> {
        let topic = self.find_searched(topic)?;
        let limit = request.limit;
        if limit > LIMIT_MAX {
            return Err(bad("bad_limit", format!("limit {limit} exceeds the maximum of {LIMIT_MAX}")));
        }
        let order = if request.newest_first { HitOrder::LastPosition } else { HitOrder::FirstPosition };
        let signed = |rank: Rank| Rank {
            by: order.signed(rank.by),
            partition: order.signed_partition(rank.partition),
            offset: order.signed(rank.offset),
        };
        let after = request.after.map(|RecordPosition { timestamp, partition, offset }| Rank {
            by: time::clamp(timestamp),
            partition,
            offset,
        });
        let names = self.fit_to_index(&topic, request.names.clone()).await;
        let shards = ShardRequest {
            partitions: partitions(&topic, &request.partitions)?,
            time: (request.since.map(time::clamp), request.until.map(time::clamp)),
            order,
            // The extra hit shows whether there are more.
            limit: limit + 1,
            after: after.map(signed),
            with_records: false,
            ..self.plain(&topic.id, names.apply(parse_query(&request.query)?.without_scores()))
        };
        let found = self.gather(&topic, &shards).await.map_err(api_error)?;
        let ranks = found.hits.iter().take(limit).map(|hit| signed(hit.rank));
        let indexed = found.index.iter().map(|index| {
            let coverage = Coverage::Indexed { to: index.indexed_to, high_watermark: index.high_watermark };
            (index.partition.cast_signed(), coverage)
        });
        let unavailable =
            found.unsearched.into_iter().map(|(partition, why)| (partition, Coverage::Unavailable(why)));
        // The coverage already shows what the other problems have caused.
        let warnings =
            found.problems.into_iter().filter(|problem| problem.kind == ProblemKind::RecordsSkipped);
        Ok(Located {
            positions: ranks
                .map(|Rank { by, partition, offset }| RecordPosition { timestamp: by, partition, offset })
                .collect(),
            has_more: found.hits.len() > limit,
            total: found.count,
            coverage: indexed.chain(unavailable).collect(),
            warnings: warnings.map(|problem| problem.message).collect(),
        })
    }
}
