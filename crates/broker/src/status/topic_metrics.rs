//! The traffic metrics by topic.

use std::cmp::Reverse;
use std::sync::Arc;

use chronik_context::metric_families as families;
use chronik_metrics::{Family, MetricsPage};
use chronik_partitions::{Topic, TrafficCounts};

/// Writes the series of at most `most` topics: those with the most bytes, and else the first of `topics`.
///
/// A topic with a local replica has its series from the start, so that `increase()` sees its first error.
pub(super) fn write_topics(topics: &[Arc<Topic>], most: usize, page: &mut MetricsPage) {
    let counted = topics.iter().map(|topic| (topic, topic.traffic.total()));
    let mut shown = Vec::from_iter(
        counted.filter(|(topic, total)| !total.is_zero() || topic.partitions().next().is_some()),
    );
    let omitted = shown.len().saturating_sub(most);
    if omitted > 0 {
        shown.sort_by_key(|(_, total)| Reverse(total.volume()));
        shown.truncate(most);
    }
    let mut each = |family: &Family, value: fn(&TrafficCounts) -> u64| {
        page.lines(family, shown.iter().map(|(topic, total)| ([&*topic.name], value(total) as f64)));
    };
    each(&families::TOPIC_APPENDED_BYTES, |total| total.bytes_in);
    each(&families::TOPIC_APPENDED_RECORDS, |total| total.records_in);
    each(&families::TOPIC_FETCHED_BYTES, |total| total.bytes_out);
    each(&families::TOPIC_FETCHED_RECORDS, |total| total.records_out);
    each(&families::TOPIC_PRODUCE_ERRORS, |total| total.produce_errors);
    each(&families::TOPIC_FETCH_ERRORS, |total| total.fetch_errors);
    page.value(&families::TOPIC_OMITTED, omitted);
}
