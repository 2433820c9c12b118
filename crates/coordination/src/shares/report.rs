//! Counts the records of share groups by state. The coordinator has the totals, and requests the rest from the leaders.
//! A leader loads a share-partition for this if it has incomplete records, so a group needs no running worker.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{BoxFuture, ErrorCode, NodeId, Timestamp};
use chronik_config::{ShareOffsetReset, TopicConfig};
use chronik_context::node_calls::KafkaCall;
use chronik_coordinator::ShareProgress;
use chronik_log::ReadRequest;
use chronik_partitions::Partition;
use chronik_protocol::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsResponse, DescribeShareGroupOffsetsResponseGroup, QueueReport,
};
use chronik_protocol::messages::share_group_records::ShareTotals;
use chronik_protocol::{Str, encode_payload};
use chronik_records::{Batch, Batches};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::{LedSharePartition, ShareGroups, due_time};

/// How long a leader works on its reports, and how much of that it spends reading due times.
const REPORT_TIME: Duration = Duration::from_secs(2);
const SCAN_TIME: Duration = Duration::from_millis(500);
/// How long the coordinator waits for a leader.
pub(super) const LEADER_WAIT: Duration = Duration::from_secs(3);
const SCAN_BYTES: usize = 256 << 10;
/// How many reads may return only markers and aborted records, in the search for the oldest record.
const OLDEST_READS_MAX: usize = 16;
const PERCENT_MAX: f64 = 1_000.0;

/// Reports, each with its group.
pub type QueueReports = Vec<(Str, QueueReport)>;

/// Why records are dropped, in the order of [`QueueReport::dropped`].
pub(super) const DROP_REASONS: [&str; 4] = ["rejected", "delivery_limit", "retention", "compaction"];

pub(super) fn dropped(totals: &ShareTotals) -> [i64; 4] {
    [totals.rejected, totals.delivery_limit, totals.deleted, totals.compacted]
}

fn blank(topic: &str, partition_index: i32, position: i64) -> QueueReport {
    QueueReport { topic_name: topic.into(), partition_index, position, ..QueueReport::default() }
}

fn set_totals(report: &mut QueueReport, totals: &ShareTotals) {
    (report.dead_lettered, report.dropped, report.invalid_due) =
        (totals.dead_lettered, dropped(totals).to_vec(), totals.invalid_due);
}

/// Returns the timestamp of an unreadable record, if an earlier report has read it. Otherwise estimates that of a remote
/// one from its position, because retention goes on.
fn estimated_timestamp(led: &LedSharePartition, offset: i64) -> Option<Timestamp> {
    let known = led.oldest.lock().filter(|(known, _)| *known == offset);
    known.map(|(_, timestamp)| timestamp).or_else(|| {
        let remote = led.partition.remote().filter(|remote| offset < remote.end)?;
        let part = (offset - remote.first_end).max(0) as f64 / (remote.end - remote.first_end).max(1) as f64;
        let span_ms = remote.max_timestamp.saturating_sub(remote.first_timestamp);
        Some(remote.first_timestamp.saturating_add((span_ms as f64 * part) as i64))
    })
}

fn to_message(reports: QueueReports) -> DescribeShareGroupOffsetsResponse {
    let group = |(group_id, report)| DescribeShareGroupOffsetsResponseGroup {
        group_id,
        queues: vec![report],
        ..Default::default()
    };
    DescribeShareGroupOffsetsResponse {
        groups: reports.into_iter().map(group).collect(),
        throttle_time_ms: 0,
    }
}

fn from_message(message: DescribeShareGroupOffsetsResponse) -> Option<QueueReports> {
    message.groups.into_iter().map(|mut group| Some((group.group_id, group.queues.pop()?))).collect()
}

impl ShareGroups {
    /// Returns the reports of these partitions, sorted. It omits those that will start at their end.
    pub fn reports(self: Arc<Self>, partitions: Vec<(Arc<str>, ShareProgress)>) -> BoxFuture<QueueReports> {
        Box::pin(async move {
            let starts_at_end = |group: &str| {
                self.groups.view().config(group).share_auto_offset_reset == ShareOffsetReset::Latest
            };
            let known = partitions
                .into_iter()
                .filter(|(group, progress)| progress.start_offset >= 0 || !starts_at_end(group));
            let stored = Vec::from_iter(known.map(|(group, progress)| {
                let mut report = blank(
                    &progress.topic.name,
                    progress.partition,
                    progress.start_offset + progress.completed,
                );
                set_totals(&mut report, &progress.totals);
                (group.into(), report)
            }));
            self.request_reports(stored).await
        })
    }

    /// Makes the leaders of a topic's partitions choose their start offsets now. A worker may not fetch from all of them
    /// soon, and a later start would skip the records until then.
    pub(super) fn start_topic(self: &Arc<Self>, led: &LedSharePartition) {
        let (image, name) = (self.groups.metadata.image(), &led.partition.topic);
        let others = image
            .topic(name)
            .into_iter()
            .flat_map(|topic| topic.partitions.iter())
            .filter(|(index, _)| *index != led.partition.index);
        let reports = others.map(|(index, _)| (led.group.clone().into(), blank(name, index, -1))).collect();
        self.groups.runtime.spawn(self.clone().request_reports(reports));
    }

    async fn request_reports(self: Arc<Self>, stored: QueueReports) -> QueueReports {
        let (image, mut by_leader) = (self.groups.metadata.image(), BTreeMap::<NodeId, QueueReports>::new());
        for (group, mut report) in stored {
            report.topic_created_ms = image.topic(&report.topic_name).map_or(0, |topic| topic.created);
            let leader =
                image.partition(&report.topic_name, report.partition_index).map_or(-1, |state| state.leader);
            by_leader.entry(leader).or_default().push((group, report));
        }
        let mut calls = JoinSet::new();
        for (leader, stored) in by_leader {
            let shares = self.clone();
            calls.spawn(async move {
                if leader == shares.groups.node.id || leader < 0 {
                    return shares.complete_all(stored).await;
                }
                let call = to_message(stored.clone()).send(0, &shares.peers, leader, LEADER_WAIT);
                call.await.ok().and_then(from_message).unwrap_or(stored)
            });
        }
        let mut reports = QueueReports::new();
        while let Some(some) = calls.join_next().await {
            reports.extend(some.unwrap_or_default());
        }
        reports.sort_by_cached_key(|(group, report)| {
            (group.clone(), report.topic_name.clone(), report.partition_index)
        });
        reports
    }

    /// Handles another node's `REPORT_QUEUES` call.
    pub fn handle_report_call(self: Arc<Self>, payload: Bytes) -> BoxFuture<Result<Bytes, String>> {
        Box::pin(async move {
            let (version, request) = DescribeShareGroupOffsetsResponse::receive(payload)?;
            let stored = from_message(request).ok_or("malformed call payload: a group has no queue")?;
            Ok(encode_payload(&to_message(self.complete_all(stored).await), version))
        })
    }

    async fn complete_all(self: Arc<Self>, stored: QueueReports) -> QueueReports {
        let (started, mut tasks, mut reports) = (Instant::now(), JoinSet::new(), QueueReports::new());
        for (group, mut report) in stored {
            let shares = self.clone();
            tasks.spawn(async move {
                let name = Arc::from(&*group);
                let outcome = loop {
                    match timeout_at(started + REPORT_TIME, shares.complete(&name, &mut report, started))
                        .await
                    {
                        // The loaded state was idle, or from before a reset.
                        Ok(Err(ErrorCode::FencedStateEpoch | ErrorCode::None))
                            if started.elapsed() < SCAN_TIME =>
                        {
                            tokio::time::sleep(SCAN_TIME / 10).await
                        }
                        outcome => break outcome,
                    }
                };
                report.is_current = outcome == Ok(Ok(()));
                (group, report)
            });
        }
        while let Some(report) = tasks.join_next().await {
            reports.extend(report.ok());
        }
        reports
    }

    async fn complete(
        self: &Arc<Self>,
        group: &Arc<str>,
        report: &mut QueueReport,
        started: Instant,
    ) -> Result<(), ErrorCode> {
        let partition = self.groups.replicas.topics().partition(&report.topic_name, report.partition_index);
        let partition =
            partition.filter(|partition| partition.is_leader()).ok_or(ErrorCode::NotLeaderOrFollower)?;
        if report.position >= 0 && report.position >= partition.latest()? {
            return Ok(());
        }
        let led = self.load(group, partition.key(), true, &|| None)?;
        led.stored(1, started).await?;
        while started.elapsed() < SCAN_TIME
            && let Some(revision) = self.read_due_times(&led).await
        {
            led.stored(revision, started).await?;
        }
        while started.elapsed() < SCAN_TIME && self.find_gaps(&led).await.is_some() {}
        let counted = led.change(|loaded| {
            loaded.used_ms = self.groups.node.now_ms();
            let (bound, machine) = (loaded.readable_end(&partition), &mut loaded.machine);
            machine.delete_before(partition.log_start());
            machine.touch();
            let counts = machine.counts();
            report.ready = counts.ready + machine.unread_gaps.records_in(machine.end_offset()..bound);
            (report.in_flight, report.delayed, report.archiving) = (counts.in_flight, counts.delayed, counts.archiving);
            set_totals(report, machine.totals());
            report.problems = Vec::from_iter(loaded.dead_letter_error.clone().map(Str::from));
            report.problems.extend(loaded.read_error.as_ref().map(|error| {
                let count: i64 = machine.suspended().map(|(first, last)| last - first + 1).sum();
                format!("{count} ready records wait, because reading them fails ({error}): see `chronik cluster status`").into()
            }));
            report.problems.extend(match machine.is_coordinator_full {
                _ if !machine.is_full() => None,
                true => Some("no new records are read, because the waiting ones fill the coordinator's memory: raise max.group.bytes.per.node".into()),
                false => Some("no new records are read, because the partition has the maximum of waiting ones: add partitions, or use shorter delays".into()),
            });
            let start = machine.start_offset().max(partition.log_start());
            ((start, start < machine.suspended_below()), [machine.first_due_ms(), machine.last_due_ms()], loaded.is_read_committed())
        });
        let (((start, is_suspended), due_ms, is_committed), revision) = counted.ok_or(ErrorCode::None)?;
        led.stored(revision, started).await?;
        let timestamp = match is_suspended {
            true => estimated_timestamp(&led, start),
            false => match self.first_timestamp(&led, start, is_committed).await {
                Ok(timestamp) => timestamp,
                Err(ErrorCode::OffsetOutOfRange) => None,
                Err(error) => {
                    let problem = format!(
                        "its oldest record is unreadable ({}): see `chronik cluster status`",
                        error.name()
                    );
                    report.problems.push(problem.into());
                    estimated_timestamp(&led, start)
                }
            },
        };
        if let Some(timestamp) = timestamp {
            self.add_retention(report, &partition, (start, timestamp), due_ms);
        }
        Ok(())
    }

    async fn read(
        &self,
        partition: &Arc<Partition>,
        offset: i64,
        max_bytes: usize,
        is_committed: bool,
    ) -> Result<(Bytes, i64), ErrorCode> {
        let upper_bound =
            if is_committed { partition.last_stable_offset() } else { partition.high_watermark() };
        if offset >= upper_bound {
            return Ok((Bytes::new(), offset));
        }
        let request =
            ReadRequest { offset, max_bytes, upper_bound, at_least_one: true, is_committed, verifies: true };
        self.groups
            .replicas
            .reader()
            .read_batches(partition, request)
            .await
            .map_err(|error| error.error_code())
    }

    /// Reads some records that no fetch has reached, if the group has due times. Returns the revision that must be
    /// stored before more can be read, or `None` at the end.
    async fn read_due_times(&self, led: &LedSharePartition) -> Option<u64> {
        let next = led.change(|loaded| {
            self.refresh_config(led, loaded);
            loaded.machine.delete_before(led.partition.log_start());
            let is_needed = !loaded.config.share_delay_header.is_empty() && !loaded.machine.is_full();
            is_needed.then(|| (loaded.machine.end_offset(), loaded.is_read_committed()))
        });
        let (from, is_committed) = next?.0?;
        let (bytes, next_offset) = self.read(&led.partition, from, SCAN_BYTES, is_committed).await.ok()?;
        let admitted = led.change(|loaded| {
            let (machine, mut decoded) = (&mut loaded.machine, 0);
            for batch in Batches::new(&bytes) {
                let batch = batch.ok()?;
                if decoded > SCAN_BYTES || !machine.reads_new() {
                    return Some(machine.needs_write());
                }
                if !batch.header().attributes.is_control() {
                    decoded += due_time::admit(
                        machine,
                        &batch,
                        &loaded.config.share_delay_header,
                        self.groups.settings.fixed.max_decompressed_bytes,
                    );
                }
            }
            machine.admit(next_offset - 1, std::iter::empty());
            Some(machine.needs_write())
        });
        let (needs_write, revision) = admitted.filter(|_| next_offset > from)?;
        Some(if needs_write? { revision } else { 0 })
    }

    /// Looks for markers and aborted transactions in some local records that no fetch has reached. Returns `None` at the
    /// end. A partition without transactions is not read.
    async fn find_gaps(&self, led: &LedSharePartition) -> Option<()> {
        let partition = &led.partition;
        let next = led.change(|loaded| {
            self.refresh_config(led, loaded);
            let (end, is_committed) = (loaded.machine.end_offset(), loaded.is_read_committed());
            Some((loaded.machine.unread_gaps.next_offset(end, is_committed)?, is_committed))
        });
        let (from, is_committed) = next?.0?;
        let from = Some(from.max(partition.local_start()))
            .filter(|from| *from < partition.local_log().markers_end())?;
        let (bytes, next_offset) = self.read(partition, from, SCAN_BYTES, is_committed).await.ok()?;
        let batches =
            Batches::new(&bytes).collect::<Result<Vec<_>, _>>().ok().filter(|_| next_offset > from)?;
        let records = batches.iter().map(Batch::header).filter(|header| !header.attributes.is_control());
        let records = records.map(|header| header.base_offset..header.next_offset());
        led.change(|loaded| loaded.machine.unread_gaps.add(from..next_offset, is_committed, records))
            .map(drop)
    }

    /// Returns the timestamp of the first record from `start` on.
    async fn first_timestamp(
        &self,
        led: &LedSharePartition,
        start: i64,
        is_committed: bool,
    ) -> Result<Option<Timestamp>, ErrorCode> {
        let (mut known, mut from) = (led.oldest.lock().filter(|(offset, _)| *offset == start), start);
        for _ in 0..OLDEST_READS_MAX {
            if known.is_some() || from >= led.partition.high_watermark() {
                break;
            }
            let (bytes, next_offset) = self.read(&led.partition, from, 0, is_committed).await?;
            let most = self.groups.settings.fixed.max_decompressed_bytes;
            let find = move || {
                let batch =
                    Batches::new(&bytes).flatten().find(|batch| !batch.header().attributes.is_control())?;
                let Ok(records) = batch.records(most) else { return Some(batch.header().max_timestamp) };
                records.iter().flatten().find(|record| record.offset >= start).map(|record| record.timestamp)
            };
            known =
                chronik_tasks::spawn_blocking(find).await.ok().flatten().map(|timestamp| (start, timestamp));
            from = next_offset;
        }
        *led.oldest.lock() = known;
        Ok(known.map(|(_, timestamp)| timestamp))
    }

    /// Adds the age of the first incomplete record, and how close retention is to it.
    fn add_retention(
        &self,
        report: &mut QueueReport,
        partition: &Partition,
        (offset, timestamp): (i64, Timestamp),
        [due_ms, last_due_ms]: [Timestamp; 2],
    ) {
        let age_at = |time_ms: i64| if timestamp < 0 { 0 } else { time_ms.saturating_sub(timestamp).max(0) };
        report.oldest_age_ms = age_at(self.groups.node.wall_ms());
        let image = self.groups.metadata.image();
        let config = image
            .topic(&partition.topic)
            .map(|topic| TopicConfig::resolve(&topic.configs, &self.groups.settings.now().settings));
        let Some(config) = config.filter(|config| config.cleanup_policy.delete) else { return };
        let local_start = partition.local_start().max(offset);
        let remote_bytes = partition.remote().map_or(0.0, |remote| {
            remote.bytes as f64 * (local_start - offset) as f64 / (remote.end - remote.start).max(1) as f64
        });
        let bytes =
            remote_bytes + partition.local_log().estimated_bytes(local_start, partition.log_end()) as f64;
        let percent = |used: f64, limit: i64| {
            if limit < 0 { 0 } else { (100.0 * used / limit.max(1) as f64).min(PERCENT_MAX) as i32 }
        };
        // A delayed record cannot leave before its due time.
        let age_ms = report
            .oldest_age_ms
            .max(age_at(due_ms))
            .max(last_due_ms.saturating_sub(self.groups.node.wall_ms()));
        report.retention_percent =
            percent(age_ms as f64, config.retention_ms).max(percent(bytes, config.retention_bytes));
    }
}
