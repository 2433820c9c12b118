//! The result of a promotion or a failover.

use chronik_meta::MirrorEnd;
use chronik_status::{
    CutoverAbort, CutoverPartition, CutoverResponse, CutoverTopic, LinkNotice, MirrorTopicState, count, names,
};

use super::topic::topic_state;
use crate::blockers::offsets_between;
use crate::context::MirrorTopic;
use crate::report::ControllerReport;

pub(crate) fn cutover_response(link: &str, selected: &[MirrorTopic<'_>]) -> CutoverResponse {
    let (mut topics, mut pending) = (Vec::new(), Vec::new());
    for (topic, linked) in selected {
        let mut partitions = Vec::new();
        match linked.state.is_promoted() {
            true => partitions.extend(linked.ends.iter().map(|(index, end)| partition(*index, end))),
            false => pending.push(topic.name.to_string()),
        }
        topics.push(CutoverTopic {
            topic: topic.name.to_string(),
            state: topic_state(linked.state),
            partitions,
        });
    }
    let mut notices = losses(link, &topics);
    if !pending.is_empty() {
        let what = format!("the cutover of {} is still in progress", names(&pending, 0));
        notices.push(LinkNotice::new(what, format!("`chronik link status {link}` shows what it waits for")));
    }
    CutoverResponse { done: pending.is_empty(), topics, notices }
}

/// Replaces the figures of the partitions that the source has more records of.
pub(crate) fn add_late_writes(link: &str, response: &mut CutoverResponse, report: &ControllerReport) {
    for topic in &mut response.topics {
        let Some(late) = report.late_writes.get(&topic.topic) else { continue };
        // Late writes are counted by topic, so the share of one among several partitions is unknown.
        let records = (late.first_offsets.len() == 1).then_some(late.records);
        for end in topic.partitions.iter_mut().filter(|end| late.first_offsets.contains_key(&end.partition)) {
            end.missing_records = records;
            end.source_end_offset = records.map(|records| end.end_offset.saturating_add_unsigned(records));
        }
        response.notices.push(LinkNotice::new(
            format!(
                "topic {}: {} only at the source",
                topic.topic,
                count(late.records, "offset is", "offsets are")
            ),
            format!("`chronik link status {link}` shows the partitions, and the remedy"),
        ));
    }
}

fn partition(partition: i32, end: &MirrorEnd) -> CutoverPartition {
    let aborted =
        end.aborted.iter().map(|&(producer_id, first_offset)| CutoverAbort { producer_id, first_offset });
    CutoverPartition {
        partition,
        end_offset: end.local_end,
        source_end_offset: end.source_end,
        missing_records: end.source_end.map(|source_end| offsets_between(end.local_end, source_end)),
        aborted_transactions: aborted.collect(),
        aborted_transactions_omitted: end.aborted_count.saturating_sub(end.aborted.len() as u64),
    }
}

/// Returns what a failover may have lost.
fn losses(link: &str, topics: &[CutoverTopic]) -> Vec<LinkNotice> {
    let failed_over = topics.iter().filter(|topic| topic.state == MirrorTopicState::FailedOver);
    let partitions: Vec<_> = failed_over.flat_map(|topic| &topic.partitions).collect();
    if partitions.is_empty() {
        return Vec::new();
    }
    let missing = match partitions.iter().filter_map(|one| one.missing_records).fold(0, u64::saturating_add) {
        0 => "records that the source received after the last fetch are missing, if there are any".to_owned(),
        known => format!("at least {} missing", count(known, "record is", "records are")),
    };
    let mut notices = vec![
        LinkNotice::new(
            missing,
            format!("if the source responds within 24 hours, `chronik link status {link}` counts them"),
        ),
        LinkNotice::new(
            "groups continue from their last synced offsets, and may repeat records",
            "a group that has started since the last sync has none: set them with `chronik group reset-offsets`, or it may skip records",
        ),
    ];
    let has_aborted =
        |one: &CutoverPartition| !one.aborted_transactions.is_empty() || one.aborted_transactions_omitted > 0;
    let aborted = partitions.iter().filter(|one| has_aborted(one)).count() as u64;
    if aborted > 0 {
        notices.push(LinkNotice::new(
            format!("open transactions were aborted in {}", count(aborted, "partition", "partitions")),
            "check whether they were committed in other partitions",
        ));
    }
    notices
}
