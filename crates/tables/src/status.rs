//! The operations on any table of the cluster, whichever node commits it: status, sync and drop.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{BoxFuture, NodeId, TopicId, Uuid};
use chronik_meta::{Image, Table, TableCommand, TableProgress, Topic};
use chronik_status::{RemoteNotice, TableDrop, TableList, TableState, TableStatus, count, duration};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use crate::committer::read_problem;
use crate::error::{Result, TableError};
use crate::options::TableTopic;
use crate::partitions::{
    self, CALL_TIMEOUT, LedOffsets, TableCall, committer_of, decode, encode, skipped_offsets,
};
use crate::service::{CommittedTable, FORWARDED_SYNCS_MAX, Tables};

/// How long a sync waits for a backfill.
const SYNC_TIMEOUT: Duration = Duration::from_secs(600);
/// How often a sync follows the committer to another node, and how long it waits for that.
const SYNC_ATTEMPTS: u32 = 8;
const SYNC_PAUSE: Duration = Duration::from_millis(500);
/// The status works without a quorum.
const CATCH_UP_WAIT: Duration = Duration::from_secs(1);
/// The cluster's status reports a table that is this much older than its commit interval.
const STALE_MS: u64 = 10 * 60_000;
/// How long it reports skipped offsets.
const SKIPPED_SHOWN_MS: i64 = 24 * 3_600_000;
const NOTICES_MAX: usize = 20;

/// The state of a table that this node commits.
pub struct CommitterFigures {
    /// Its topic.
    pub topic: Arc<Topic>,
    /// Whether it does not get all new records, or is not maintained.
    pub is_failing: bool,
    /// The time beyond its commit interval since it last had all records.
    pub overdue_ms: u64,
    /// The offsets that the topic has deleted before the table had them.
    pub skipped_offsets: u64,
}

/// What one node knows of a table.
#[derive(Serialize, Deserialize)]
struct NodeReport {
    offsets: LedOffsets,
    unstable_offsets: u64,
    /// From its committer.
    problem: Option<String>,
}

type NodeReports = BTreeMap<NodeId, Result<BTreeMap<TopicId, NodeReport>, String>>;

/// Returns a topic's table, unless it is another cluster's.
pub(crate) fn own_table(image: &Image, topic: TopicId) -> Option<&Arc<Table>> {
    image.table(topic).filter(|table| table.cluster == image.cluster_id())
}

impl Tables {
    /// Responds to a call from another node.
    pub fn handle_peer_call(self: Arc<Self>, payload: Bytes) -> BoxFuture<Result<Bytes, String>> {
        Box::pin(async move {
            let host = &**self.host();
            match decode(&payload)?.0 {
                TableCall::Offsets { topic, awaits_fsync } => {
                    encode(&partitions::offsets_here(host, Uuid(topic), awaits_fsync).await?, &[])
                }
                TableCall::Read { topic, partition, from, end } => {
                    let (outcome, batches) =
                        partitions::read_here(host, Uuid(topic), partition, from, end).await?;
                    encode(&outcome, &batches)
                }
                TableCall::Report { topics } => encode(&self.reports_here(&topics), &[]),
                TableCall::Sync { topic } => {
                    let synced = tokio::time::timeout(SYNC_TIMEOUT, self.sync_here(Uuid(topic))).await;
                    encode(&synced.map_err(|error| error.to_string())?, &[])
                }
            }
        })
    }

    fn reports_here(&self, topics: &[[u8; 16]]) -> Vec<NodeReport> {
        let image = self.host().image();
        let unstable_offsets = |id: TopicId| {
            let indexes = image.topic_by_id(&id).into_iter().flat_map(|topic| topic.partitions.iter());
            let led = indexes.filter_map(|(index, _)| self.host().led(id, index));
            led.map(|led| u64::try_from(led.high_watermark() - led.offsets().end).unwrap_or(0)).sum()
        };
        let report = |topic: &[u8; 16]| NodeReport {
            offsets: partitions::led_offsets(&**self.host(), Uuid(*topic)),
            unstable_offsets: unstable_offsets(Uuid(*topic)),
            problem: self.health(Uuid(*topic)).and_then(|health| {
                health
                    .problem
                    .or(health.maintenance_problem.map(|error| format!("maintenance failed: {error}")))
            }),
        };
        topics.iter().map(report).collect()
    }

    /// Returns the metadata, with the latest changes if the quorum responds quickly.
    pub(crate) async fn recent_image(&self) -> Arc<Image> {
        let _ = tokio::time::timeout(CATCH_UP_WAIT, self.host().catch_up()).await;
        self.host().image()
    }

    /// Returns the status of the tables whose topics are wanted.
    pub async fn list(self: &Arc<Self>, is_wanted: &(dyn Fn(&str) -> bool + Sync)) -> TableList {
        let image = self.recent_image().await;
        let topics =
            Vec::from_iter(image.topics().filter(|topic| image.has_table(topic) && is_wanted(&topic.name)));
        let mut led: BTreeMap<NodeId, Vec<[u8; 16]>> = BTreeMap::new();
        for topic in &topics {
            partitions::leaders(topic)
                .into_iter()
                .for_each(|node| led.entry(node).or_default().push(topic.id.0));
        }
        let (mut calls, mut reports) = (JoinSet::new(), NodeReports::new());
        for (node, topics) in led {
            let tables = self.clone();
            calls.spawn(async move {
                let call = TableCall::Report { topics: topics.clone() };
                let found: Result<Vec<NodeReport>, String> = match node == tables.host().node_id() {
                    true => Ok(tables.reports_here(&topics)),
                    false => call.send(&**tables.host(), node, CALL_TIMEOUT).await.map(|(found, _)| found),
                };
                (node, found.map(|found| topics.into_iter().map(Uuid).zip(found).collect()))
            });
        }
        while let Some(done) = calls.join_next().await {
            reports.extend(done);
        }
        let tables = topics.into_iter().map(|topic| self.describe(&image, topic, &reports)).collect();
        TableList { catalog: self.catalog.options.catalog.clone(), tables }
    }

    fn describe(&self, image: &Image, topic: &Arc<Topic>, reports: &NodeReports) -> TableStatus {
        let (config, none) = (TableTopic::new(topic).config, Table::default());
        let table = own_table(image, topic.id).map_or(&none, |table| &**table);
        let of_node = |node: NodeId| {
            let found = reports.get(&node)?.as_ref().map_err(Clone::clone);
            Some((
                node,
                found.map(|all| all.get(&topic.id).map(|one| one.offsets.clone()).unwrap_or_default()),
            ))
        };
        let offsets =
            partitions::combine(topic, &partitions::leaders(topic).into_iter().filter_map(of_node).collect());
        let lags = (0..).zip(&offsets).map(|(index, offsets)| {
            let offsets = offsets.as_ref().ok()?;
            Some(u64::try_from(offsets.end.offset - table.next_offset(index).max(offsets.start)).unwrap_or(0))
        });
        let committer = committer_of(topic).filter(|_| config.table_enable);
        let reported =
            committer.and_then(|node| reports.get(&node)?.as_ref().ok()?.get(&topic.id)?.problem.clone());
        let problem = reported.or_else(|| read_problem(&offsets)).filter(|_| config.table_enable);
        let (progress, has_commit) = (&table.progress, table.progress.commit_ms > 0);
        TableStatus {
            topic: topic.name.to_string(),
            state: match problem {
                Some(_) => TableState::Failing,
                None if !config.table_enable => TableState::Paused,
                None if has_commit => TableState::Active,
                None => TableState::Starting,
            },
            committer,
            rows: progress.rows,
            dead_letters: progress.dead_letters,
            skipped_offsets: skipped_offsets(progress, &offsets),
            lag: lags.sum(),
            unstable_offsets: reports
                .values()
                .flatten()
                .filter_map(|all| all.get(&topic.id))
                .map(|one| one.unstable_offsets)
                .sum(),
            commit_age_ms: has_commit
                .then(|| u64::try_from(self.host().wall_ms() - progress.commit_ms).unwrap_or(0)),
            commit_interval_ms: config.table_commit_interval_ms,
            hold_ms: config.table_retention_hold_ms.unsigned_abs(),
            hold_bytes: config.table_retention_hold_bytes,
            metadata_location: table.records_metadata.clone(),
            problem,
        }
    }

    /// Returns the topic with this name, if it has a table.
    pub(crate) async fn find(&self, name: &str) -> Result<(Arc<Image>, Arc<Topic>)> {
        let image = self.recent_image().await;
        match image.topic(name).cloned() {
            Some(topic) if image.has_table(&topic) => Ok((image, topic)),
            _ => Err(self.missing(name)),
        }
    }

    /// Returns the error for a name that has no table.
    pub fn missing(&self, name: &str) -> TableError {
        TableError::NotFound(match self.host().image().topic(name) {
            Some(_) => format!("topic {name} has no table: {}", enabling(name)),
            None => format!("topic {name:.250} does not exist"),
        })
    }

    /// Returns the figures of the tables that this node commits.
    pub fn figures(&self) -> Vec<CommitterFigures> {
        let image = self.host().image();
        let figures = |(id, committed): (TopicId, Arc<CommittedTable>)| {
            let health = committed.health.lock().clone();
            Some(CommitterFigures {
                topic: image.topic_by_id(&id)?.clone(),
                is_failing: health.problem.is_some() || health.maintenance_problem.is_some(),
                overdue_ms: health.overdue_ms(),
                skipped_offsets: health.skipped_offsets,
            })
        };
        self.committed().into_iter().filter_map(figures).collect()
    }

    /// Commits a topic's table now, and waits until it has every committed record that was acknowledged before the call.
    ///
    /// # Errors
    /// Why it does not have them.
    pub async fn sync(&self, name: &str) -> Result<(), TableError> {
        let synced = async {
            let mut outcome = Ok(());
            for _ in 0..SYNC_ATTEMPTS {
                let (_, topic) = self.find(name).await?;
                if !topic.is_table_enabled() {
                    return Err(TableError::Conflict(format!(
                        "the table of {name} is paused: {}",
                        enabling(name)
                    )));
                }
                let committer = committer_of(&topic);
                let reported = match committer {
                    None => Err("no partition has a leader; see `chronik cluster status`".to_owned()),
                    Some(node) if node == self.host().node_id() => Ok(self.sync_here(topic.id).await),
                    Some(node) => {
                        let _turn = self.forwarded_syncs.try_acquire().map_err(|_| {
                            format!("{FORWARDED_SYNCS_MAX} syncs are already waiting for other nodes; see `chronik table list`")
                        })?;
                        let call = TableCall::Sync { topic: topic.id.0 };
                        call.send(&**self.host(), node, SYNC_TIMEOUT).await.map(|(outcome, _)| outcome)
                    }
                };
                let is_final = reported.is_ok();
                outcome = reported.map_err(TableError::Failed).flatten();
                if outcome.is_ok() || (is_final && committer_of(&self.find(name).await?.1) == committer) {
                    break;
                }
                tokio::time::sleep(SYNC_PAUSE).await;
            }
            outcome
        };
        let late = || {
            format!(
                "the table is still catching up after {SYNC_TIMEOUT:?}; `chronik table status {name}` shows its lag"
            )
        };
        tokio::time::timeout(SYNC_TIMEOUT, synced).await.map_err(|_| late())?
    }

    /// Detaches a topic's table, so that its files are deleted.
    ///
    /// # Errors
    /// The topic has none, or the metadata cannot be changed.
    pub async fn drop_table(&self, name: &str) -> Result<TableDrop, TableError> {
        self.host().catch_up().await?;
        let (image, topic) = self.find(name).await?;
        let table = image.table(topic.id);
        if let Some(table) = table {
            self.host().propose(TableCommand::Drop { topic: topic.id, id: table.id }).await?;
            tracing::info!(topic = name, "dropped a table");
        }
        Ok(TableDrop {
            is_rebuilt: topic.is_table_enabled(),
            is_external: table.is_some_and(|table| table.is_external),
        })
    }

    /// Returns the problems of the tables that this node commits, for the cluster's status.
    pub fn notices(&self) -> Vec<RemoteNotice> {
        let (image, mut notices) = (self.host().image(), BTreeSet::new());
        for (id, committed) in self.committed() {
            let Some(topic) = image.topic_by_id(&id) else { continue };
            let (health, name) = (committed.health.lock().clone(), &topic.name);
            let mut add = |what: String, action: String| {
                notices.insert((format!("the table of {name} {what}"), action))
            };
            let hold =
                "retention waits for it only within table.retention.hold.ms and table.retention.hold.bytes";
            if let Some(problem) = &health.problem {
                add(format!("is failing: {problem}"), format!("see `chronik table status {name}`; {hold}"));
            } else if health.overdue_ms() > STALE_MS {
                add(
                    format!("is at least {} behind", duration(health.overdue_ms())),
                    format!("watch `chronik table status {name}`; {hold}"),
                );
            }
            if let Some(problem) = &health.maintenance_problem {
                add(
                    format!("is not maintained: {problem}"),
                    "it is retried every two minutes; until then, queries get slower, or fail if a file is missing".to_owned(),
                );
            }
            let progress = own_table(&image, id).map(|table| &table.progress);
            let is_shown = |one: &&TableProgress| {
                health.skipped_offsets > one.skipped_offsets
                    || one.skipped_ms > self.host().wall_ms() - SKIPPED_SHOWN_MS
            };
            if let Some(progress) = progress.filter(is_shown) {
                let skipped = progress.skipped_offsets.max(health.skipped_offsets);
                add(
                    format!("lacks {} that the topic deleted first", count(skipped, "offset", "offsets")),
                    "raise table.retention.hold.ms and table.retention.hold.bytes, and sync before you pause or trim".to_owned(),
                );
            }
        }
        let omitted = notices.len().saturating_sub(NOTICES_MAX) as u64;
        let more = (omitted > 0).then(|| {
            (
                format!("tables have {}", count(omitted, "more problem", "more problems")),
                "see `chronik table list`".to_owned(),
            )
        });
        notices
            .into_iter()
            .take(NOTICES_MAX)
            .chain(more)
            .map(|(what, action)| RemoteNotice { what, action })
            .collect()
    }
}

fn enabling(topic: &str) -> String {
    format!("run `chronik topic alter {topic} --set table.enable=true`")
}
