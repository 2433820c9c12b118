//! Waits until the store has the records of a cut, and assembles the recovery point.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_base::{NodeId, TopicId, Uuid};
use chronik_config::{FeaturesUpgrade, topic_settings};
use chronik_context::topic_names::{OFFSETS_TOPIC, is_tiered};
use chronik_meta::{Image, MetaError, REMOTE_LOG_LEVEL, RemoteLog, RemoteLogKind};
use chronik_remote::{DeletedTopic, PartitionCut, RecoveryPoint};

use super::participant::{ClusterCut, Participant, has_offline_partition};
use crate::calls::{BundledTails, LeaderCut, RemoteStorageCall};
use crate::context::TieringContext;
use crate::error::TieringError;
use crate::state::TieringState;

/// A scheduled point goes on without the missing uploads once none has advanced for an interval and at least this long.
/// Open transactions get more time than `transaction.max.timeout.ms` has by default.
const STALL_MS: u64 = 60_000;
const TRANSACTION_STALL_MS: u64 = 20 * 60_000;
/// How long it waits for transactions while a partition is offline, which may be what they wait for.
const BLOCKED_MS: u64 = 2_000;
/// How long it waits for transactions while a deletion waits for the point. Some clients give a deletion only 3 s.
const HURRIED_MS: u64 = 250;
const UPLOAD_POLL: Duration = Duration::from_millis(50);
const BUNDLE_TIMEOUT: Duration = Duration::from_secs(300);

/// The remote log that the point has for each partition.
type PointLogs = BTreeMap<(TopicId, i32), RemoteLog>;

/// An attempt whose cut is taken.
pub(crate) struct PendingPoint<'a> {
    pub(crate) context: &'a TieringContext,
    pub(crate) state: &'a TieringState,
    pub(crate) participant: &'a Arc<Participant>,
    pub(crate) previous: Option<&'a RecoveryPoint>,
    pub(crate) cut: ClusterCut,
}

impl PendingPoint<'_> {
    pub(crate) async fn complete(mut self) -> Result<RecoveryPoint, TieringError> {
        let number = self.previous.map_or(0, |point| point.number).saturating_add(1);
        self.write_bundles(number).await?;
        let (logs, behind) = self.wait_for_uploads().await?;
        self.bundle_for_deletions(number, &logs).await?;
        for id in behind {
            if let Some(LeaderCut { cut, .. }) = self.cut.reports.get_mut(&id) {
                cut.incomplete |= cut.tail.is_none_or(|tail| tail.end() < cut.end);
            }
        }
        self.check_deletions(&logs).await?;
        let now = self.context.metadata.image();
        let image = self.cut.image.exported(&now.with_remote_logs(logs));
        let mut cuts = BTreeMap::new();
        for topic in image.topics() {
            let (before, is_tiered) = (
                self.previous.and_then(|point| point.cuts.get(&topic.id)),
                is_tiered(&topic.name, &topic.configs),
            );
            let all = topic.partitions.iter().map(|(index, _)| {
                let report = self.cut.reports.remove(&(topic.id, index)).map(|report| report.cut);
                let before = before.and_then(|cuts| cuts.get(index as usize));
                let cut = final_cut(report, before, &image.remote_log(topic.id, index).unwrap_or_default());
                PartitionCut { tail: cut.tail.filter(|_| is_tiered), ..cut }
            });
            cuts.insert(topic.id, all.collect());
        }
        let settings = self.context.settings.now();
        let defaults =
            topic_settings().iter().filter(|setting| !setting.inert && !setting.defaults.is_empty());
        Ok(RecoveryPoint {
            number,
            time_ms: self.cut.time_ms,
            written_ms: self.context.node.wall_ms(),
            position: now.position(),
            deleted: self.deleted_topics(&now),
            image,
            cuts,
            topic_defaults: defaults
                .map(|one| (one.name.to_owned(), one.default_value(&settings.settings).to_string()))
                .collect(),
            held_until_ms: self.previous.map_or(0, |point| point.held_until_ms),
            links: self.cut.image.links().map(|link| link.name.to_string()).collect(),
            delays_deletion: self.previous.is_none_or(|point| point.delays_deletion),
        })
    }

    fn leader_of(&self, (topic, index): (TopicId, i32)) -> Option<NodeId> {
        Some(self.cut.image.topic_by_id(&topic)?.partitions.get(index)?.leader)
    }

    /// The partitions that end up in no bundle are uploaded as usual.
    async fn write_bundles(&mut self, number: u64) -> Result<(), TieringError> {
        let bundled = self.cut.reports.iter().filter(|(_, report)| report.is_bundled);
        let nodes = Vec::from_iter(BTreeSet::from_iter(bundled.filter_map(|(id, _)| self.leader_of(*id))));
        self.add_tails(&nodes, &RemoteStorageCall::Bundle { attempt: self.cut.attempt, number }).await
    }

    /// Bundles the records that open transactions keep from being uploaded, if a deletion would lose them: those of its
    /// topics, and of the groups that read them.
    async fn bundle_for_deletions(&mut self, number: u64, logs: &PointLogs) -> Result<(), TieringError> {
        let mut topics = self.state.topics_in_deletion();
        if topics.is_empty() || !self.context.bundles_open_transactions() {
            return Ok(());
        }
        topics.extend(self.cut.image.topic(OFFSETS_TOPIC).map(|topic| topic.id));
        let (mut nodes, mut starts) = (BTreeSet::new(), Vec::new());
        for (&id, LeaderCut { cut, is_awaited, .. }) in &self.cut.reports {
            let start = logs.get(&id).map_or(0, RemoteLog::uploaded_end).max(cut.start);
            let is_copied = *is_awaited || cut.incomplete;
            if topics.contains(&id.0) && is_copied && !cut.open.is_empty() && start < cut.end {
                nodes.extend(self.leader_of(id));
                starts.push((id.0.0, id.1, start));
            }
        }
        let call = RemoteStorageCall::BundleUnstable { attempt: self.cut.attempt, number, starts };
        self.add_tails(&Vec::from_iter(nodes), &call).await
    }

    async fn add_tails(&mut self, nodes: &[NodeId], call: &RemoteStorageCall) -> Result<(), TieringError> {
        for (_, tails) in self.participant.call_all_within::<BundledTails>(nodes, call, BUNDLE_TIMEOUT).await
        {
            for (topic, index, tail) in tails? {
                if let Some(report) = self.cut.reports.get_mut(&(Uuid(topic), index)) {
                    (report.cut.tail, report.is_awaited) = (Some(tail), false);
                }
            }
        }
        Ok(())
    }

    /// Returns each partition's first known remote log that reaches the cut. A later one may have lost records. Also
    /// returns the partitions for which it has stopped waiting.
    async fn wait_for_uploads(&self) -> Result<(PointLogs, Vec<(TopicId, i32)>), TieringError> {
        let (context, ClusterCut { image: at_cut, reports, mode, .. }) = (self.context, &self.cut);
        let mut logs = PointLogs::from_iter(at_cut.remote_logs());
        let mut waiting = Vec::from_iter(reports.iter().filter(|(_, report)| report.is_awaited));
        let (mut image, mut advanced_at_ms) = (at_cut.clone(), context.node.now_ms());
        while context.is_leader() {
            let mut behind = Vec::new();
            for (key @ &(id, index), report) in waiting {
                let (Some(topic), Some(before)) = (image.topic_by_id(&id), at_cut.topic_by_id(&id)) else {
                    continue;
                };
                // Only this leader ends a segment at the cut, and only with these settings.
                let epoch = topic.partitions.get(index).map(|partition| partition.leader_epoch);
                if epoch != Some(report.epoch) || topic.configs != before.configs {
                    return Err(TieringError::Unavailable(format!(
                        "the leader or the settings of {}-{index} have changed",
                        topic.name
                    )));
                }
                let log = image.remote_log(id, index);
                if let Some(log) = log
                    && logs.insert(*key, log).is_none_or(|before| before.end < log.end)
                {
                    advanced_at_ms = context.node.now_ms();
                }
                if log.is_none_or(|log| log.uploaded_end() < report.upload_end.unwrap_or(report.cut.end)) {
                    behind.push((key, report));
                }
            }
            let Some(((id, index), report)) = behind.first() else { return Ok((logs, Vec::new())) };
            let is_manual = context.settings.fixed.features_upgrade == FeaturesUpgrade::Manual;
            if is_manual && image.level() < REMOTE_LOG_LEVEL {
                return Err(MetaError::Held { level: image.level(), needed: REMOTE_LOG_LEVEL }.into());
            }
            let name = image.topic_by_id(id).map_or("", |topic| &topic.name);
            let (hint, stall_ms) = match report.cut.open.is_empty() {
                true => ("", STALL_MS),
                // No timeout ends a mirrored transaction while the link is paused or the source is down.
                false if image.linked_topic(id).is_some_and(|linked| linked.state.follows_source()) => {
                    (", where mirrored transactions were open (`chronik link status`)", STALL_MS)
                }
                false => {
                    (", where transactions were open (`chronik transaction list`)", TRANSACTION_STALL_MS)
                }
            };
            let delay =
                format!("waiting for the upload of {name}-{index} up to offset {}{hint}", report.cut.end);
            let stalled_ms = context.node.now_ms().saturating_sub(advanced_at_ms);
            let awaits_marker =
                report.upload_end.is_none_or(|end| end > report.cut.stable()) && !report.cut.open.is_empty();
            if awaits_marker && stalled_ms > BLOCKED_MS && has_offline_partition(&image) {
                self.participant.has_blocked_transactions.store(true, Ordering::Relaxed);
                return Err(TieringError::Unavailable(delay));
            }
            self.state.report_delay(delay, !report.cut.open.is_empty());
            // The deleted topic's records would be lost, while those behind a transaction are in the next point.
            let is_hurried = stalled_ms > HURRIED_MS
                && !self.state.topics_in_deletion().is_empty()
                && behind.iter().all(|(_, report)| !report.cut.open.is_empty());
            if is_hurried || (mode.is_scheduled && stalled_ms > context.interval_ms().max(stall_ms)) {
                return Ok((logs, behind.into_iter().map(|(id, _)| *id).collect()));
            }
            waiting = behind;
            tokio::time::sleep(UPLOAD_POLL).await;
            image = context.metadata.image();
        }
        Err(TieringError::Unavailable("the metadata leader has changed".to_owned()))
    }

    /// Handles the records that were deleted between the cut and their upload. After DeleteRecords, as by Kafka
    /// Streams, the committed offsets of the cut may still need them. Expired ones are no loss.
    async fn check_deletions(&mut self, logs: &PointLogs) -> Result<(), TieringError> {
        let has_lost = |id: &(TopicId, i32), LeaderCut { cut, .. }: &LeaderCut| {
            logs.get(id).filter(|_| cut.start < cut.end).is_some_and(|log| {
                log.start > cut.start || (log.kind == RemoteLogKind::Tier && log.recovery_offset > cut.start)
            })
        };
        let suspects = BTreeSet::from_iter(
            self.cut.reports.iter().filter(|(id, report)| has_lost(id, report)).map(|(id, _)| *id),
        );
        let nodes = Vec::from_iter(BTreeSet::from_iter(suspects.iter().filter_map(|id| self.leader_of(*id))));
        let call = RemoteStorageCall::Undeleted { attempt: self.cut.attempt };
        let mut undeleted = BTreeSet::new();
        for (_, partitions) in self.participant.call_all::<Vec<([u8; 16], i32)>>(&nodes, &call).await {
            undeleted.extend(partitions.into_iter().flatten().map(|(topic, index)| (Uuid(topic), index)));
        }
        for id in suspects {
            let is_old = self.leader_of(id).is_some_and(|node| self.context.is_old_node(node));
            let (Some(LeaderCut { cut, .. }), Some(log)) = (self.cut.reports.get_mut(&id), logs.get(&id))
            else {
                continue;
            };
            if is_old || undeleted.contains(&id) {
                cut.start = log.start.max(cut.start).min(cut.end);
            } else if self.cut.mode.is_lenient {
                cut.incomplete = true;
            } else {
                let name = self.cut.image.topic_by_id(&id.0).map_or("", |topic| &topic.name);
                return Err(TieringError::Unavailable(format!(
                    "records of {name}-{} were deleted during the attempt",
                    id.1
                )));
            }
        }
        Ok(())
    }

    /// Returns the deleted topics that have remote logs, that a remaining recovery point has, or that have replaced one of
    /// those under its name.
    fn deleted_topics(&self, now: &Image) -> BTreeMap<TopicId, DeletedTopic> {
        let mut deleted = self.previous.map(|point| point.deleted.clone()).unwrap_or_default();
        let (time_ms, is_gone) = (self.cut.time_ms, |id: &TopicId| now.topic_by_id(id).is_none());
        let stored = BTreeSet::from_iter(now.remote_logs().map(|((topic, _), _)| topic).filter(is_gone));
        let history = self.state.history.lock();
        let oldest = history.oldest.map_or(1, |(number, _)| number);
        let restorable = deleted.values().filter(|topic| topic.last_point >= oldest);
        let names = BTreeSet::from_iter(restorable.map(|topic| topic.name.clone()));
        deleted.retain(|id, topic| {
            let is_namesake = topic.last_point == 0 && names.contains(&topic.name);
            stored.contains(id) || (is_gone(id) && (topic.last_point >= oldest || is_namesake))
        });
        if let Some(point) = self.previous {
            for topic in point
                .image
                .topics()
                .filter(|topic| is_gone(&topic.id) && is_tiered(&topic.name, &topic.configs))
            {
                deleted.insert(
                    topic.id,
                    DeletedTopic { name: topic.name.to_string(), last_point: point.number, time_ms },
                );
            }
        }
        for (id, name) in history.unsaved.iter().filter(|(id, _)| is_gone(id)) {
            deleted.entry(*id).or_insert_with(|| DeletedTopic { name: name.clone(), last_point: 0, time_ms });
        }
        for id in stored {
            deleted.entry(id).or_insert(DeletedTopic { time_ms, ..DeletedTopic::default() });
        }
        deleted
    }
}

/// Returns a partition's cut. Without its leader's report, it has what is uploaded. It never has less than `before`.
fn final_cut(report: Option<PartitionCut>, before: Option<&PartitionCut>, log: &RemoteLog) -> PartitionCut {
    let mut cut = report.unwrap_or_else(|| {
        let mut cut = before.cloned().unwrap_or_default();
        if cut.end < log.uploaded_end() {
            (cut.end, cut.open) = (log.uploaded_end(), Vec::new());
        }
        PartitionCut { start: cut.start.max(log.start), tail: None, last: false, incomplete: true, ..cut }
    });
    let needed = log.uploaded_end().max(cut.start) + 1..=cut.end;
    cut.tail =
        cut.tail.or(before.and_then(PartitionCut::stable_tail).filter(|tail| needed.contains(&tail.end())));
    cut
}
