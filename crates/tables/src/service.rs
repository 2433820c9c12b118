//! Starts a committer for each table that this node is responsible for, and schedules its rounds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::sync::Mutex;
use chronik_base::{Backoff, BoxFuture, TopicId};
use chronik_meta::Image;
use tokio::sync::{Notify, Semaphore, oneshot};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;

use crate::catalog::{Catalog, CatalogTransport};
use crate::committer::{Committer, RoundOutcome, StagedCommit};
use crate::error::{Result, TableError};
use crate::host::TableHost;
use crate::options::{TableOptions, TableTopic};
use crate::partitions::{self, TopicOffsets, committer_of, skipped_offsets};

/// How often the node looks for changes of the metadata.
const TICK: Duration = Duration::from_millis(250);
/// Only a running round has buffers, so this bounds the memory of all tables.
const ROUNDS_MAX: usize = 2;
const BACKOFF: Backoff = Backoff::from_millis(500, 30_000);
const MAINTENANCE_INTERVAL_MAX_MS: u64 = 3_600_000;
const MAINTENANCE_RETRY: Duration = Duration::from_secs(120);
/// A sync fails after this many rounds with a problem. One or two are usual while a leader changes.
const SYNC_FAILURES_MAX: u32 = 4;
const SYNCS_MAX: usize = 1_000;
/// Each holds a call to another node, which stops reading heartbeats too while it has 1,024 from this one.
pub(crate) const FORWARDED_SYNCS_MAX: usize = 256;

/// The tables of a node.
pub struct Tables {
    pub(crate) catalog: Catalog,
    rounds: Semaphore,
    pub(crate) forwarded_syncs: Semaphore,
    committed: Mutex<BTreeMap<TopicId, Arc<CommittedTable>>>,
    /// Makes the node look at the metadata at once.
    changed: Notify,
}

/// A table that this node commits.
pub(crate) struct CommittedTable {
    pub(crate) health: Mutex<TableHealth>,
    /// Those that wait for a round that has not started yet.
    syncs: Mutex<Vec<PendingSync>>,
    wake: Notify,
}

struct PendingSync {
    done: oneshot::Sender<Result<()>>,
    failures: u32,
}

#[derive(Clone)]
pub(crate) struct TableHealth {
    /// The table has all records that were committed before this time. At first, when this node took it over.
    complete_at: Instant,
    interval_ms: u64,
    /// The table of the last round that was completed.
    table_id: Option<chronik_base::Uuid>,
    /// Why the last round did not get all records.
    pub(crate) problem: Option<String>,
    pub(crate) maintenance_problem: Option<String>,
    /// As of the last round, even if that has failed.
    pub(crate) skipped_offsets: u64,
}

impl TableHealth {
    pub(crate) fn overdue_ms(&self) -> u64 {
        (self.complete_at.elapsed().as_millis() as u64).saturating_sub(self.interval_ms)
    }
}

impl Tables {
    /// Creates the service. Without an `external` catalog, the cluster is the catalog.
    pub fn new(
        host: Arc<dyn TableHost>,
        options: TableOptions,
        external: Option<Arc<dyn CatalogTransport>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            catalog: Catalog::new(host, options, external),
            rounds: Semaphore::new(ROUNDS_MAX),
            forwarded_syncs: Semaphore::new(FORWARDED_SYNCS_MAX),
            committed: Mutex::default(),
            changed: Notify::new(),
        })
    }

    pub(crate) fn host(&self) -> &Arc<dyn TableHost> {
        &self.catalog.host
    }

    pub(crate) fn committed(&self) -> BTreeMap<TopicId, Arc<CommittedTable>> {
        self.committed.lock().clone()
    }

    pub(crate) fn health(&self, topic: TopicId) -> Option<TableHealth> {
        Some(self.committed.lock().get(&topic)?.health.lock().clone())
    }

    /// Commits this node's tables until the future is dropped.
    pub fn run(self: Arc<Self>) -> BoxFuture<()> {
        Box::pin(async move {
            let (mut before, mut tasks) = (Arc::<Image>::default(), JoinSet::new());
            let mut running: BTreeMap<TopicId, AbortHandle> = BTreeMap::new();
            // The paused tables that this process has updated.
            let mut updated = BTreeSet::new();
            loop {
                let image = self.host().image();
                for change in Image::changed_partitions(&before, &image) {
                    if change.after.is_none() {
                        updated.remove(&change.id);
                    }
                    let node = Some(self.host().node_id());
                    let own =
                        change.after.filter(|topic| image.has_table(topic) && committer_of(topic) == node);
                    if !own.as_ref().is_some_and(|topic| topic.is_table_enabled()) {
                        self.committed.lock().remove(&change.id);
                        running.remove(&change.id).iter().for_each(AbortHandle::abort);
                        if own.is_some() && updated.insert(change.id) {
                            tasks.spawn(self.clone().update_paused(change.id));
                        }
                        continue;
                    }
                    let table =
                        self.committed.lock().entry(change.id).or_insert_with(CommittedTable::new).clone();
                    table.wake.notify_one();
                    running
                        .entry(change.id)
                        .or_insert_with(|| tasks.spawn(self.clone().commit(change.id, table)));
                }
                for id in
                    Image::changed_tables(&before, &image).into_iter().filter(|id| image.table(*id).is_none())
                {
                    self.committed.lock().get(&id).iter().for_each(|dropped| dropped.wake.notify_one());
                }
                before = image;
                while tasks.try_join_next().is_some() {}
                let _ = tokio::time::timeout(TICK, self.changed.notified()).await;
            }
        })
    }

    /// Commits a table of this node now, and waits until it has every record that was acknowledged before the call.
    pub(crate) async fn sync_here(&self, topic: TopicId) -> Result<()> {
        let moved = || {
            TableError::Failed(format!("node {} is not the table's committer; retry", self.host().node_id()))
        };
        if self.health(topic).is_none() {
            self.host().catch_up().await?;
            self.changed.notify_one();
            tokio::time::sleep(TICK / 5).await;
        }
        let (done, outcome) = oneshot::channel();
        {
            let table = self.committed.lock().get(&topic).cloned().ok_or_else(moved)?;
            let mut syncs = table.syncs.lock();
            syncs.retain(|sync| !sync.done.is_closed());
            if syncs.len() >= SYNCS_MAX {
                return Err(TableError::Failed(format!(
                    "{SYNCS_MAX} syncs of the table are already waiting"
                )));
            }
            syncs.push(PendingSync { done, failures: 0 });
            table.wake.notify_one();
        }
        outcome.await.map_err(|_| moved())?
    }

    /// Gives a paused table its latest state in the bucket. After a restore, the files of its earlier one may be gone.
    async fn update_paused(self: Arc<Self>, id: TopicId) {
        let mut backoff = BACKOFF;
        loop {
            let turn = self.rounds.acquire().await;
            let image = self.host().image();
            let Some(topic) = image.topic_by_id(&id).filter(|topic| !topic.is_table_enabled()) else {
                return;
            };
            match self.catalog.adopt_later_state(&TableTopic::new(topic)).await {
                Ok(()) => return,
                Err(error) => {
                    tracing::debug!(topic = %topic.name, %error, "failed to look for a paused table's later state")
                }
            }
            drop((turn, image));
            tokio::time::sleep(backoff.on_failure()).await;
        }
    }

    async fn commit(self: Arc<Self>, id: TopicId, table: Arc<CommittedTable>) {
        let (mut staged, mut backoff, mut settled) = (None, BACKOFF, None);
        let (mut maintained_at, mut syncs, mut is_first) = (Instant::now(), Vec::new(), true);
        loop {
            let started = Instant::now();
            syncs.append(&mut table.syncs.lock());
            syncs.retain(|sync| !sync.done.is_closed());
            // A sync must know of the latest partitions and leaders.
            let caught_up = if syncs.is_empty() { Ok(()) } else { self.host().catch_up().await };
            let Some(topic) = self.host().image().topic_by_id(&id).map(TableTopic::new) else { return };
            let maintenance =
                Duration::from_millis(topic.config.table_orphan_grace_ms.min(MAINTENANCE_INTERVAL_MAX_MS));
            let has_failed = table.health.lock().maintenance_problem.is_some();
            let maintenance = if has_failed { maintenance.min(MAINTENANCE_RETRY) } else { maintenance };
            let is_periodic = maintained_at.elapsed() >= maintenance;
            let offsets = partitions::offsets(self.host(), &topic.topic, !syncs.is_empty()).await;
            let outcome = match caught_up {
                Err(error) => Err(error.into()),
                // A quiet topic costs no request to the bucket.
                Ok(())
                    if settled.as_ref() == Some(&offsets)
                        && !is_periodic
                        && syncs.is_empty()
                        && self.has_all(id, &offsets) =>
                {
                    Ok(RoundOutcome {
                        maintenance_problem: table.health.lock().maintenance_problem.clone(),
                        ..RoundOutcome::default()
                    })
                }
                Ok(()) => self.round(&topic, offsets.clone(), (is_periodic, is_first), &mut staged).await,
            };
            is_first = outcome.is_err();
            if is_periodic && outcome.is_ok() {
                maintained_at = Instant::now();
            }
            let is_behind = outcome.as_ref().is_ok_and(|outcome| outcome.is_behind);
            let problem = table.record(&topic, outcome, started, is_periodic);
            table.health.lock().skipped_offsets =
                self.host().image().table(id).map_or(0, |entry| skipped_offsets(&entry.progress, &offsets));
            settled = (problem.is_none() && !is_behind).then_some(offsets);
            if !is_behind {
                syncs = respond(syncs, problem.as_ref());
            }
            let interval = Duration::from_millis(topic.config.table_commit_interval_ms);
            let wait = match problem {
                _ if is_behind => continue,
                Some(_) if syncs.is_empty() => backoff.on_failure(),
                Some(_) => BACKOFF.delay(),
                None => {
                    backoff.reset();
                    interval
                        .saturating_sub(started.elapsed())
                        .min(maintenance.saturating_sub(maintained_at.elapsed()))
                }
            };
            let _ = tokio::time::timeout(wait, table.wake.notified()).await;
        }
    }

    fn has_all(&self, id: TopicId, offsets: &TopicOffsets) -> bool {
        let ends = offsets.iter().map(|offsets| offsets.as_ref().ok().map(|offsets| offsets.end.offset));
        self.host()
            .image()
            .table(id)
            .is_some_and(|table| ends.eq(table.progress.next_offsets.iter().copied().map(Some)))
    }

    async fn round(
        self: &Arc<Self>,
        topic: &TableTopic,
        offsets: TopicOffsets,
        (is_periodic, is_first): (bool, bool),
        staged: &mut Option<StagedCommit>,
    ) -> Result<RoundOutcome> {
        let _turn = self.rounds.acquire().await;
        let (tables, topic, mut kept) = (self.clone(), topic.clone(), staged.take());
        let (done, result) = oneshot::channel();
        let work = async move {
            let committer = Committer {
                catalog: &tables.catalog,
                topic: &topic,
                offsets,
                is_periodic,
                is_first,
                staged: &mut kept,
            };
            let outcome = committer.run().await;
            let _ = done.send((outcome, kept));
        };
        self.host().run_in_background(Box::pin(work)).await;
        let (outcome, kept) =
            result.await.map_err(|_| "internal error; see the node's log for details".to_owned())?;
        *staged = kept;
        outcome
    }
}

/// Completes the syncs after a round, and returns those that wait for another.
fn respond(syncs: Vec<PendingSync>, problem: Option<&TableError>) -> Vec<PendingSync> {
    let respond = |sync: PendingSync| match problem {
        Some(TableError::Failed(_)) if sync.failures + 1 < SYNC_FAILURES_MAX => {
            Some(PendingSync { failures: sync.failures + 1, ..sync })
        }
        _ => {
            let _ = sync.done.send(problem.cloned().map_or(Ok(()), Err));
            None
        }
    };
    syncs.into_iter().filter_map(respond).collect()
}

impl CommittedTable {
    fn new() -> Arc<Self> {
        let health = TableHealth {
            complete_at: Instant::now(),
            interval_ms: 0,
            table_id: None,
            problem: None,
            maintenance_problem: None,
            skipped_offsets: 0,
        };
        Arc::new(Self { health: Mutex::new(health), syncs: Mutex::default(), wake: Notify::new() })
    }

    /// Updates the health after a round, and returns why that did not get all records.
    fn record(
        &self,
        topic: &TableTopic,
        outcome: Result<RoundOutcome>,
        started: Instant,
        is_periodic: bool,
    ) -> Option<TableError> {
        let mut health = self.health.lock();
        health.interval_ms = topic.config.table_commit_interval_ms;
        let topic = &topic.topic.name;
        let problem = match outcome {
            Ok(RoundOutcome { table_id, is_behind, read_problem, maintenance_problem }) => {
                if table_id.is_some_and(|id| health.table_id.replace(id) != Some(id)) {
                    health.maintenance_problem = None;
                }
                if let Some(error) =
                    maintenance_problem.as_ref().filter(|_| health.maintenance_problem.is_none())
                {
                    tracing::warn!(%topic, %error, "failed to maintain a table");
                }
                // Only a periodic round repeats every step.
                if is_periodic || maintenance_problem.is_some() {
                    health.maintenance_problem = maintenance_problem;
                }
                if !is_behind && read_problem.is_none() {
                    health.complete_at = started;
                }
                read_problem.map(TableError::Failed)
            }
            Err(error) => Some(error),
        };
        match (&problem, &health.problem) {
            (Some(error), None) => tracing::warn!(%topic, %error, "a table is not getting all new records"),
            (None, Some(_)) => tracing::info!(%topic, "a table is getting all new records again"),
            _ => {}
        }
        health.problem = problem.as_ref().map(ToString::to_string);
        problem
    }
}
