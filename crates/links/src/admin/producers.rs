//! Watches for producers at the source before a promotion starts. Forwarding continues meanwhile.
//!
//! A recent write may be the last of a producer that has just been stopped, so only a further one rejects the promotion.

use std::time::Duration;

use chronik_base::{TopicId, TopicPartition};
use chronik_meta::Link;
use chronik_status::LinkNotice;
use tokio::time::{Instant, sleep, timeout};

use crate::blockers::{DRAIN_QUIET_MS, PRODUCER_QUIET_MS, PartitionBlocker, recent_write};
use crate::context::{LinkContext, MirrorTopic};
use crate::controller::LinkController;
use crate::report::{MirrorReport, MirrorReports};
use crate::source::{ByPartition, OffsetBound};

const POLL: Duration = Duration::from_millis(250);
const ENDS_TIMEOUT: Duration = Duration::from_secs(3);
/// A write that is seen this soon after the request may have preceded it.
const GRACE_MS: u64 = 500;
/// The time for a new mirror to reach the source.
const STARTUP_MS: u64 = 3_000;
/// It covers a write that a throttled mirror sees late, and the marker of a transaction that was open.
const WATCH_MS_MAX: u64 = 25_000;

struct ProducerWatch {
    allows_producers: bool,
    /// The source's ends at the request, with room for the markers of open transactions.
    expected_ends: ByPartition<i64>,
}

impl ProducerWatch {
    /// Returns whether a partition lets the drain start, or the age of the write that rejects the promotion.
    fn judge(
        &self,
        key: &TopicPartition,
        report: Option<&MirrorReport>,
        elapsed_ms: u64,
    ) -> Result<bool, u64> {
        let Some((report, end)) = report.and_then(|report| Some((report, report.source_end?))) else {
            // The drain reports why the source is not seen.
            return Ok(elapsed_ms >= STARTUP_MS);
        };
        let (quiet_ms, limit_ms) = match self.allows_producers {
            true => (DRAIN_QUIET_MS, PRODUCER_QUIET_MS),
            false => (PRODUCER_QUIET_MS, WATCH_MS_MAX),
        };
        match recent_write(report, quiet_ms) {
            None => Ok(true),
            Some(PartitionBlocker::Written { age_ms }) => {
                let is_new = age_ms + GRACE_MS < elapsed_ms
                    && !matches!(self.expected_ends.get(key), Some(Ok(expected)) if end <= *expected);
                if (is_new && !self.allows_producers) || elapsed_ms >= limit_ms {
                    Err(age_ms)
                } else {
                    Ok(false)
                }
            }
            Some(_) => Ok(elapsed_ms >= limit_ms),
        }
    }

    fn judge_all(
        &self,
        link: &Link,
        topics: &[MirrorTopic<'_>],
        reports: &MirrorReports,
        elapsed_ms: u64,
    ) -> Result<bool, LinkNotice> {
        partitions(topics).try_fold(true, |is_quiet, (id, key)| {
            let verdict = self.judge(&key, reports.get(id, key.partition), elapsed_ms);
            verdict.map(|is_also_quiet| is_quiet && is_also_quiet).map_err(|age_ms| {
                let mut notice =
                    PartitionBlocker::Written { age_ms }.notice(&link.name, &key.topic, key.partition);
                notice.action += match self.allows_producers {
                    true => "; they never pause, so only `chronik link failover` can leave them behind",
                    false => "; to leave their later records behind, pass --allow-active-producers",
                };
                notice
            })
        })
    }
}

fn partitions(topics: &[MirrorTopic<'_>]) -> impl Iterator<Item = (TopicId, TopicPartition)> {
    topics.iter().flat_map(|(topic, _)| {
        topic.partitions.iter().map(|(index, _)| (topic.id, TopicPartition::new(topic.name.clone(), index)))
    })
}

/// Waits until no producer writes directly to these topics at the source.
pub(super) async fn await_quiet(
    controller: &LinkController,
    link: &Link,
    topics: &[MirrorTopic<'_>],
    allows_producers: bool,
) -> Result<(), LinkNotice> {
    let (context, mut watch) =
        (&*controller.context, ProducerWatch { allows_producers, expected_ends: ByPartition::new() });
    let mut started: Option<Instant> = None;
    loop {
        let reports = controller.reporter.collect(&context.metadata.image(), topics).await;
        let elapsed_ms = started.map_or(0, |started| started.elapsed().as_millis() as u64);
        if watch.judge_all(link, topics, &reports, elapsed_ms)? {
            return Ok(());
        }
        if started.is_none() {
            let ends = timeout(ENDS_TIMEOUT, expected_ends(context, link, topics, &reports)).await;
            (watch.expected_ends, started) = (ends.ok().flatten().unwrap_or_default(), Some(Instant::now()));
        }
        sleep(POLL).await;
    }
}

async fn expected_ends(
    context: &LinkContext,
    link: &Link,
    topics: &[MirrorTopic<'_>],
    reports: &MirrorReports,
) -> Option<ByPartition<i64>> {
    let source = context.sources.of(link).ok()?;
    let names = Vec::from_iter(topics.iter().map(|(topic, _)| &*topic.name));
    let metadata = source.metadata(Some(&names)).await.ok()?;
    let keys = Vec::from_iter(partitions(topics).map(|(_, key)| key));
    let mut ends = source.offsets(&metadata, &keys, OffsetBound::End).await;
    for (id, key) in partitions(topics) {
        if let (Some(Ok(end)), Some(report)) = (ends.get_mut(&key), reports.get(id, key.partition)) {
            *end = end.saturating_add(report.transactions.len() as i64);
        }
    }
    Some(ends)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::caught_up;

    #[test]
    fn only_a_further_write_rejects_the_promotion() {
        let key = TopicPartition::new("orders", 0);
        for (case, allows_producers, end, age_ms, elapsed_ms, expected) in [
            ("just stopped", false, 50, 3_000, 2_000, Ok(false)),
            ("seen late", false, 50, 100, 4_000, Ok(false)),
            ("quiet", false, 50, 10_000, 9_000, Ok(true)),
            ("every 4 s", false, 51, 100, 4_000, Err(100)),
            ("busy", false, 900, 5, 750, Err(5)),
            ("forced", true, 51, 100, 4_000, Ok(false)),
            ("forced, in a pause", true, 51, 2_000, 6_000, Ok(true)),
            ("forced, without a pause", true, 900, 5, 10_000, Err(5)),
        ] {
            let watch = ProducerWatch { allows_producers, expected_ends: [(key.clone(), Ok(50))].into() };
            let report = MirrorReport { direct_write_age_ms: Some(age_ms), ..caught_up(end) };
            assert_eq!(watch.judge(&key, Some(&report), elapsed_ms), expected, "{case}");
        }
    }
}
