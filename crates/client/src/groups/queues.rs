//! The records of a share group by state. Only Chronik reports them.

use chronik_protocol::messages::describe_share_group_offsets::QueueReport;
use schemars::JsonSchema;
use serde::Serialize;

/// A share group's records in one topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct QueueCounts {
    /// The topic.
    pub topic: String,
    /// Records that can be delivered. Like the lag, this includes unread offsets without a record.
    pub ready: i64,
    /// Records that a worker holds.
    pub in_flight: i64,
    /// Records that wait for a retry or their due time.
    pub delayed: i64,
    /// Records whose dead letters are not written yet.
    pub archiving: i64,
    /// All records that got a dead letter, including redriven ones.
    pub dead: i64,
    /// All records that were neither accepted nor dead-lettered.
    pub dropped: DroppedRecords,
    /// All records that were not delayed, because their due time is invalid.
    pub invalid_due_times: i64,
    /// The age of the oldest incomplete record, or 0.
    pub oldest_age_ms: i64,
    /// How much of the topic's retention that record has used, or will have at its due time.
    pub retention_percent: i32,
    /// The partitions whose leaders did not respond, and whose incomplete records are not counted.
    pub unreported_partitions: Vec<i32>,
    /// The records that workers hold in each partition.
    #[serde(skip)]
    pub(super) locks: Vec<(i32, i64)>,
    /// What a leader has reported as wrong, and its partition.
    #[serde(skip)]
    pub(super) problems: Vec<(i32, String)>,
}

/// Dropped records by reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct DroppedRecords {
    /// A worker rejected them.
    pub rejected: i64,
    /// They reached the delivery limit.
    pub delivery_limit: i64,
    /// Retention or DeleteRecords removed them.
    pub retention: i64,
    /// Compaction removed them while they waited for a retry or their due time.
    pub compaction: i64,
}

impl DroppedRecords {
    /// Returns their sum.
    pub fn total(&self) -> i64 {
        [self.rejected, self.delivery_limit, self.retention, self.compaction]
            .into_iter()
            .fold(0, i64::saturating_add)
    }
}

/// Adds up reports that are sorted by topic.
pub(super) fn queue_counts(reports: &[QueueReport]) -> Vec<QueueCounts> {
    let topics = reports.chunk_by(|one, next| one.topic_name == next.topic_name).filter_map(|all| {
        let sum = |part: &dyn Fn(&QueueReport) -> i64| all.iter().map(part).fold(0, i64::saturating_add);
        let [rejected, delivery_limit, retention, compaction] =
            [0, 1, 2, 3].map(|at| sum(&|one| one.dropped.get(at).copied().unwrap_or(0)));
        Some(QueueCounts {
            topic: all.first()?.topic_name.to_string(),
            ready: sum(&|one| one.ready),
            in_flight: sum(&|one| one.in_flight),
            delayed: sum(&|one| one.delayed),
            archiving: sum(&|one| one.archiving),
            dead: sum(&|one| one.dead_lettered),
            dropped: DroppedRecords { rejected, delivery_limit, retention, compaction },
            invalid_due_times: sum(&|one| one.invalid_due),
            oldest_age_ms: all.iter().map(|one| one.oldest_age_ms).max()?,
            retention_percent: all.iter().map(|one| one.retention_percent).max()?,
            unreported_partitions: all
                .iter()
                .filter(|one| !one.is_current)
                .map(|one| one.partition_index)
                .collect(),
            locks: all.iter().map(|one| (one.partition_index, one.in_flight)).collect(),
            problems: all
                .iter()
                .flat_map(|one| one.problems.iter().map(|text| (one.partition_index, text.to_string())))
                .collect(),
        })
    });
    topics.collect()
}
