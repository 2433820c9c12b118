//! Decides when draining topics may be sealed: they have all of the source's records, and the source's end offsets were
//! the same before and after the final sync.

use std::collections::BTreeMap;

use chronik_base::TopicPartition;
use chronik_meta::Link;

use super::selection::origin_of;
use crate::blockers::{
    DRAIN_QUIET_MS, PartitionBlocker, check_mirroring, check_quiet, check_transactions, offsets_between,
};
use crate::context::MirrorTopic;
use crate::report::{MirrorReport, MirrorReports};
use crate::source::{ByPartition, SourceMetadata};

/// How long the source's end offsets must stand still. Producers wait meanwhile.
const STABLE_MS: u64 = 250;
/// The metadata's limit for a reason, in bytes.
const REASON_MAX: usize = 4_096;

/// The end offsets that both clusters agree on.
pub(super) type DrainedEnds = BTreeMap<TopicPartition, i64>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DrainStep {
    Wait,
    /// Sync configs, ACLs, quotas, schemas and committed offsets.
    Sync,
    Seal,
}

/// The progress of one promotion.
#[derive(Default)]
pub(super) struct MirrorDrain {
    /// The ends, and since when they have not changed.
    stable: Option<(DrainedEnds, u64)>,
    is_synced: bool,
    blocker: Option<String>,
    is_syncing: bool,
}

impl MirrorDrain {
    /// Handles a comparison that found nothing missing.
    pub(super) fn on_drained(&mut self, now_ms: u64, ends: DrainedEnds) -> DrainStep {
        match &self.stable {
            Some((known, _)) if *known == ends && self.is_synced => return DrainStep::Seal,
            Some((known, since_ms)) if *known == ends => {
                self.is_syncing = now_ms.saturating_sub(*since_ms) >= STABLE_MS;
                return if self.is_syncing { DrainStep::Sync } else { DrainStep::Wait };
            }
            Some(_) => {
                self.on_blocked("the topics are still written at the source: stop their producers".to_owned())
            }
            None => {}
        }
        self.stable = Some((ends, now_ms));
        DrainStep::Wait
    }

    pub(super) fn on_synced(&mut self) {
        (self.is_syncing, self.is_synced) = (false, true);
    }

    /// Handles a comparison, a sync or a seal that failed. The drain starts over.
    pub(super) fn on_blocked(&mut self, reason: String) {
        *self = Self { blocker: Some(reason), ..Self::default() };
    }

    /// Returns the reason for a rollback at this point.
    pub(super) fn reason(&self) -> String {
        const SLOW: &str = "the final sync with the source did not finish";
        let mut reason = match (&self.blocker, self.is_syncing) {
            (Some(blocker), false) => blocker.clone(),
            (Some(blocker), true) => format!("{SLOW}; before that, {blocker}"),
            (None, true) => format!("{SLOW}: raise --timeout"),
            (None, false) => "the source's end offsets were not confirmed in time: raise --timeout or, \
                              if the source is lost, use `chronik link failover`"
                .to_owned(),
        };
        reason.truncate(reason.floor_char_boundary(REASON_MAX));
        reason
    }
}

/// Compares mirrors with the source's metadata and end offsets, which must have been read after the reports.
pub(super) fn compare(
    link: &Link,
    topics: &[MirrorTopic<'_>],
    reports: &MirrorReports,
    metadata: &SourceMetadata,
    source_ends: &ByPartition<i64>,
) -> Result<DrainedEnds, String> {
    let mut ends = DrainedEnds::new();
    for mirror @ (topic, linked) in topics.iter().copied() {
        let (name, count) = (&topic.name, topic.partitions.len());
        let found = origin_of(metadata, mirror).map_err(|error| about_topic(name, &error))?;
        if found.partitions.len() != count {
            return Err(format!(
                "topic {name} has {} partitions at the source, but {count} here",
                found.partitions.len()
            ));
        }
        for (index, _) in topic.partitions.iter() {
            let explain = |blocker: PartitionBlocker<'_>| blocker.notice(&link.name, name, index).to_string();
            let report =
                check_mirroring(linked.stopped.get(&index), reports.get(topic.id, index)).map_err(explain)?;
            let key = TopicPartition::new(name.clone(), index);
            let end = source_ends.get(&key).ok_or(PartitionBlocker::UnknownLag).map_err(explain)?;
            let end = *end.as_ref().map_err(ToString::to_string)?;
            check_drained(report, end).map_err(explain)?;
            ends.insert(key, end);
        }
    }
    Ok(ends)
}

/// Names the topic, unless the source's error does.
fn about_topic(name: &str, error: &str) -> String {
    let prefix = format!("topic {name}: ");
    format!("{prefix}{}", error.strip_prefix(&prefix).unwrap_or(error))
}

fn check_drained(report: &MirrorReport, source_end: i64) -> Result<(), PartitionBlocker<'static>> {
    check_quiet(report, DRAIN_QUIET_MS)?;
    if report.is_forwarding {
        Err(PartitionBlocker::Forwarding)
    } else if report.log_end > source_end {
        Err(PartitionBlocker::Ahead { log_end: report.log_end, source_end })
    } else if report.high_watermark < source_end {
        Err(PartitionBlocker::Behind { records: offsets_between(report.high_watermark, source_end) })
    } else if report.source_end != Some(source_end) {
        // Equal offsets alone do not show that the records are the same.
        Err(PartitionBlocker::UnknownLag)
    } else {
        check_transactions(report)
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::Uuid;
    use chronik_meta::{Image, MirrorStopCause};

    use super::*;
    use crate::testing::{
        SOURCE_ORDERS, caught_up, linked_image, orders, reports, source_metadata, stopped_image,
    };

    fn ends(end: i64) -> DrainedEnds {
        (0..2).map(|index| (TopicPartition::new("orders", index), end)).collect()
    }

    fn syncing() -> MirrorDrain {
        let mut drain = MirrorDrain::default();
        let steps = [0, STABLE_MS - 1, STABLE_MS].map(|now_ms| drain.on_drained(now_ms, ends(5)));
        assert_eq!(steps, [DrainStep::Wait, DrainStep::Wait, DrainStep::Sync]);
        drain
    }

    #[test]
    fn a_write_during_the_sync_needs_another_sync() {
        let mut drain = syncing();
        drain.on_synced();
        assert_eq!(drain.on_drained(1_000, ends(6)), DrainStep::Wait);
        assert!(drain.reason().contains("still written"));
        assert_eq!(drain.on_drained(2_000, ends(6)), DrainStep::Sync);
        drain.on_synced();
        assert_eq!(drain.on_drained(2_000, ends(6)), DrainStep::Seal);
    }

    #[test]
    fn a_failed_sync_is_repeated_and_is_the_reason() {
        let mut drain = syncing();
        assert!(drain.reason().contains("did not finish"));
        drain.on_blocked("€".repeat(REASON_MAX));
        assert_eq!(drain.on_drained(1_000, ends(5)), DrainStep::Wait);
        assert_eq!(drain.reason(), "€".repeat(REASON_MAX / 3));
        assert_eq!(drain.on_drained(2_000, ends(5)), DrainStep::Sync);
    }

    /// Compares with a source that ends at offset 5, where the first partition has caught up.
    fn compared(
        image: &Image,
        second: Option<MirrorReport>,
        id: Uuid,
        count: usize,
    ) -> Result<DrainedEnds, String> {
        let source_ends: ByPartition<i64> = ends(5).into_iter().map(|(key, end)| (key, Ok(end))).collect();
        let reports = reports(std::iter::once(caught_up(5)).chain(second));
        compare(
            image.link("old").unwrap(),
            &[orders(image)],
            &reports,
            &source_metadata(&["orders"], id, count),
            &source_ends,
        )
    }

    #[test]
    fn every_partition_must_be_drained() {
        let with = |report| compared(&linked_image(), report, SOURCE_ORDERS, 2);
        assert_eq!(
            with(Some(MirrorReport { direct_write_age_ms: Some(DRAIN_QUIET_MS), ..caught_up(5) })),
            Ok(ends(5))
        );
        assert!(with(None).unwrap_err().starts_with("orders-1 has no responding leader"));
        for (report, expected) in [
            (caught_up(3), "2 records behind"),
            (caught_up(6), "the source ends at 5"),
            (MirrorReport { high_watermark: 4, ..caught_up(5) }, "1 record behind"),
            (MirrorReport { source_end: None, ..caught_up(5) }, "no recent response"),
            (MirrorReport { is_forwarding: true, ..caught_up(5) }, "forwarded write"),
            (MirrorReport { direct_write_age_ms: Some(900), ..caught_up(5) }, "still written"),
            (MirrorReport { transactions: vec![(77, 2)], ..caught_up(5) }, "transaction of producer 77"),
            (MirrorReport { problem: Some("denied".into()), ..caught_up(5) }, "denied"),
        ] {
            let reason = with(Some(report)).unwrap_err();
            assert!(reason.contains(expected), "{reason}");
        }
    }

    #[test]
    fn the_source_must_have_the_same_topic() {
        let reason = |image: Image, id, count| compared(&image, Some(caught_up(5)), id, count).unwrap_err();
        assert!(reason(linked_image(), SOURCE_ORDERS, 3).contains("3 partitions at the source"));
        assert!(reason(linked_image(), Uuid([1; 16]), 2).contains("re-created"));
        assert!(
            reason(stopped_image(MirrorStopCause::Truncated), SOURCE_ORDERS, 2)
                .contains("truncated at offset 3")
        );
    }

    #[test]
    fn a_reason_names_its_topic_once() {
        assert_eq!(
            ["denied", "topic pay: denied"].map(|error| about_topic("pay", error)),
            ["topic pay: denied"; 2]
        );
    }
}
