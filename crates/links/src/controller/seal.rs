//! Decides where mirroring ended, and when a sealing topic accepts writes.

use std::collections::BTreeMap;

use chronik_meta::{MirrorEnd, MirrorTransition};

use crate::blockers::offsets_between;
use crate::context::MirrorTopic;
use crate::report::{MirrorReport, MirrorReports};

/// Returns a change of state that fails if the topic has changed meanwhile.
pub(crate) fn transition(
    (topic, linked): MirrorTopic<'_>,
    ends: BTreeMap<i32, MirrorEnd>,
) -> MirrorTransition {
    MirrorTransition { topic: topic.id, version: linked.version, ends }
}

/// Returns what the leaders know before sealing. Their successors cannot learn it from the source.
pub(crate) fn provisional_ends(
    (topic, _): MirrorTopic<'_>,
    reports: &MirrorReports,
) -> BTreeMap<i32, MirrorEnd> {
    topic
        .partitions
        .iter()
        .filter_map(|(index, _)| Some((index, reported_end(reports.get(topic.id, index)?))))
        .collect()
}

/// Returns the ends of a topic whose partitions are all sealed.
pub(super) fn final_ends(
    (topic, linked): MirrorTopic<'_>,
    reports: &MirrorReports,
) -> Option<BTreeMap<i32, MirrorEnd>> {
    let end = |index: i32| final_end(reports.get(topic.id, index)?, linked.ends.get(&index));
    topic.partitions.iter().map(|(index, _)| Some((index, end(index)?))).collect()
}

fn reported_end(report: &MirrorReport) -> MirrorEnd {
    let aborted: Vec<_> = report.transactions.iter().copied().take(MirrorEnd::ABORTED_MAX).collect();
    MirrorEnd {
        local_end: report.high_watermark,
        source_end: report.source_end,
        aborted_count: aborted.len() as u64,
        aborted,
    }
}

fn final_end(report: &MirrorReport, provisional: Option<&MirrorEnd>) -> Option<MirrorEnd> {
    let mut end = MirrorEnd { local_end: report.sealed_end?, ..reported_end(report) };
    // Only abort markers follow the mirrored batches.
    end.aborted_count = end.aborted_count.max(offsets_between(end.local_end, report.log_end));
    if let Some(provisional) = provisional {
        end.source_end = end.source_end.max(provisional.source_end);
        // A leader that has never fetched takes its predecessor's abort markers for mirrored batches.
        let appended = offsets_between(provisional.local_end, report.log_end);
        if report.source_end.is_none()
            && end.aborted_count < provisional.aborted_count
            && appended >= provisional.aborted_count
        {
            (end.aborted, end.aborted_count) = (provisional.aborted.clone(), provisional.aborted_count);
            if appended == provisional.aborted_count {
                end.local_end = provisional.local_end;
            }
        }
    }
    Some(end)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{caught_up, linked_image, orders, reports};

    fn sealed(end: i64, markers: i64) -> MirrorReport {
        MirrorReport { sealed_end: Some(end), source_end: None, ..caught_up(end + markers) }
    }

    #[test]
    fn all_partitions_must_be_sealed() {
        let ends = |all: Vec<MirrorReport>| final_ends(orders(&linked_image()), &reports(all));
        assert_eq!(ends(vec![sealed(5, 0)]), None);
        assert_eq!(ends(vec![sealed(5, 0), caught_up(5)]), None);
        assert_eq!(ends(vec![sealed(5, 0), sealed(7, 1)]).unwrap()[&1].local_end, 7);
    }

    #[test]
    fn what_is_missing_survives_a_leader_change() {
        let before =
            reported_end(&MirrorReport { source_end: Some(9), transactions: vec![(77, 2)], ..caught_up(5) });
        assert_eq!(final_end(&sealed(6, 0), Some(&before)).as_ref(), Some(&before));
        // The transaction's own marker arrived before the link was fenced.
        let committed = MirrorEnd { local_end: 6, source_end: Some(9), ..Default::default() };
        assert_eq!(
            final_end(&MirrorReport { source_end: Some(9), ..sealed(6, 0) }, Some(&before)),
            Some(committed)
        );
    }
}
