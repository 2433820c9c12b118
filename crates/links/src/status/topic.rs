//! The status of one topic, and whether it is safe to promote.

use std::mem::discriminant;

use chronik_base::{NodeId, Timestamp};
use chronik_meta::{Link, MirrorState};
use chronik_status::{
    LinkNotice, MirrorLag, MirrorPartitionStatus, MirrorTopicState, MirrorTopicStatus, count,
};

use super::lag::{partition_lag, total_lag};
use crate::blockers::{
    PRODUCER_QUIET_MS, PartitionBlocker, check_mirroring, check_quiet, check_transactions, schemas_notice,
    stop_name,
};
use crate::context::MirrorTopic;
use crate::report::{ControllerReport, MirrorReports};

/// The highest lag that a promotion is expected to drain.
const DRAINABLE_LAG_MS: u64 = 10_000;

pub(super) fn topic_state(state: MirrorState) -> MirrorTopicState {
    match state {
        MirrorState::Mirroring => MirrorTopicState::Mirroring,
        MirrorState::Draining { .. } => MirrorTopicState::Draining,
        MirrorState::Sealing { .. } => MirrorTopicState::Sealing,
        MirrorState::Promoted { is_failover: false, .. } => MirrorTopicState::Promoted,
        MirrorState::Promoted { is_failover: true, .. } => MirrorTopicState::FailedOver,
    }
}

/// What is known about a link.
pub(crate) struct LinkView<'a> {
    pub(crate) link: &'a Link,
    /// The requested topics; empty for all.
    pub(crate) patterns: &'a [String],
    pub(crate) reports: &'a MirrorReports,
    pub(crate) controller: &'a ControllerReport,
    pub(crate) wall_ms: Timestamp,
}

impl LinkView<'_> {
    /// Returns a topic's status, without regard to groups and to the link's own blockers.
    pub(super) fn topic(&self, mirror @ (topic, linked): MirrorTopic<'_>) -> MirrorTopicStatus {
        let is_mirror = linked.state.follows_source();
        let partitions: Vec<_> = topic
            .partitions
            .iter()
            .map(|(index, known)| self.partition(mirror, index, known.leader))
            .collect();
        let mut blockers = self.blockers(mirror, &partitions);
        if let Some(error) = self.controller.topic_errors.get(&*topic.name).filter(|_| is_mirror) {
            blockers
                .push(LinkNotice::new(format!("topic {} cannot follow the source: {error}", topic.name), ""));
        }
        blockers.extend(self.controller.offsets_blocker(self.link, &topic.name).filter(|_| is_mirror));
        blockers.extend(schemas_notice(self.link, topic).filter(|_| is_mirror));
        let write_age_ms = |status: &MirrorPartitionStatus| {
            self.reports.get(topic.id, status.partition)?.direct_write_age_ms
        };
        MirrorTopicStatus {
            topic: topic.name.to_string(),
            state: topic_state(linked.state),
            partition_count: partitions.len() as u64,
            stopped_partitions: partitions.iter().filter(|partition| partition.stopped.is_some()).count()
                as u64,
            skipped_offsets: partitions.iter().map(|one| one.skipped_offsets).fold(0, u64::saturating_add),
            lag: is_mirror.then(|| total_lag(partitions.iter().filter_map(|partition| partition.lag))),
            source_write_age_ms: partitions.iter().filter_map(write_age_ms).min(),
            safe_to_promote: is_mirror && blockers.is_empty(),
            blockers,
            rollback: linked.rollback.clone(),
            promoted_ms: match linked.state {
                MirrorState::Promoted { at_ms, .. } => Some(at_ms),
                _ => None,
            },
            late_writes: self.controller.late_writes.get(&*topic.name).filter(|_| !is_mirror).cloned(),
            partitions,
        }
    }

    fn partition(
        &self,
        (topic, linked): MirrorTopic<'_>,
        partition: i32,
        leader: NodeId,
    ) -> MirrorPartitionStatus {
        let mut status = MirrorPartitionStatus {
            partition,
            leader: (leader >= 0).then_some(leader),
            skipped_offsets: linked.first_copy(partition).skipped,
            ..Default::default()
        };
        if linked.state.follows_source() {
            let (stop, report) = (linked.stopped.get(&partition), self.reports.get(topic.id, partition));
            status.end_offset = report.map(|report| report.high_watermark);
            status.source_end_offset = report.and_then(|report| report.source_end);
            status.lag =
                Some(partition_lag(report, stop.is_none() && !self.link.settings.paused, self.wall_ms));
            status.stopped = stop.map(|stop| stop_name(stop.cause).to_owned());
            status.problem = check_mirroring(stop, report)
                .err()
                .map(|blocker| blocker.notice(&self.link.name, &topic.name, partition));
        } else if let Some(end) = linked.ends.get(&partition) {
            (status.end_offset, status.source_end_offset) = (Some(end.local_end), end.source_end);
        }
        status
    }

    /// Returns one notice for each cause.
    fn blockers(&self, mirror: MirrorTopic<'_>, partitions: &[MirrorPartitionStatus]) -> Vec<LinkNotice> {
        let mut causes: Vec<(PartitionBlocker<'_>, &MirrorPartitionStatus, u64)> = Vec::new();
        for status in partitions {
            let Err(blocker) = self.check(mirror, status) else { continue };
            let same = causes.iter_mut().find(|(known, first, _)| {
                discriminant(known) == discriminant(&blocker) && first.stopped == status.stopped
            });
            match same {
                Some((_, _, others)) => *others += 1,
                None => causes.push((blocker, status, 0)),
            }
        }
        let notices = causes.into_iter().map(|(blocker, first, others)| {
            let mut notice = blocker.notice(&self.link.name, &mirror.0.name, first.partition);
            if others > 0 {
                notice.what += &format!(" (and {})", count(others, "more partition", "more partitions"));
            }
            notice
        });
        notices.collect()
    }

    fn check(
        &self,
        (topic, linked): MirrorTopic<'_>,
        status: &MirrorPartitionStatus,
    ) -> Result<(), PartitionBlocker<'_>> {
        let report = self.reports.get(topic.id, status.partition);
        if linked.state.is_promoted() || report.is_some_and(|report| report.sealed_end.is_some()) {
            return Ok(());
        }
        let Some(MirrorLag { records, ms, stale }) = status.lag else {
            return check_mirroring(None, report).and(Err(PartitionBlocker::Unsealed));
        };
        let report = check_mirroring(linked.stopped.get(&status.partition), report)?;
        if self.link.settings.paused {
            // The link's own blocker explains the stale lag.
            return Ok(());
        }
        let records = records.filter(|_| !stale).ok_or(PartitionBlocker::UnknownLag)?;
        if ms.is_none_or(|ms| ms > DRAINABLE_LAG_MS) || (records > 0 && report.caught_up_age_ms.is_none()) {
            return Err(PartitionBlocker::Behind { records });
        }
        check_quiet(report, PRODUCER_QUIET_MS)?;
        check_transactions(report)
    }
}
