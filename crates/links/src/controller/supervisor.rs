//! Starts a task for each link and each cutover, so that no source can delay the work for another, or a failover.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::sync::Mutex;
use chronik_base::{Timestamp, Uuid};
use chronik_context::node_calls::json_payload;
use chronik_meta::{Image, MirrorState};
use chronik_status::LinkSyncKind;
use serde::de::DeserializeOwned;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout};

use super::promotion::{drain_topics, finish_sealing};
use super::syncer::{ALL_SYNCS, LinkSyncer, SchemaSlot};
use crate::blockers::paused_notice;
use crate::calls::{CALL_TIMEOUT, ControllerCall, LinkCall, call_peer, parse_response};
use crate::context::LinkContext;
use crate::report::{ControllerFaults, ControllerReport};
use crate::reporter::MirrorReporter;
use crate::sync::LinkSyncCause;

/// How often a node of a cluster with links checks whether it is the metadata leader.
const TICK: Duration = Duration::from_millis(250);
/// How long a call is retried, to outlast an election.
const ELECTION_WAIT: Duration = Duration::from_secs(3);
/// How long an operator waits for a sync.
const SYNC_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ControllerTask {
    Sync,
    Drain { deadline_ms: Timestamp, allows_active_groups: bool },
    Seal { is_failover: bool },
}

/// Returns the tasks that the metadata calls for, each with its link.
fn due_tasks(image: &Image) -> BTreeSet<(Uuid, ControllerTask)> {
    let cutovers = image.linked_topics().filter_map(|(_, linked)| match linked.state {
        MirrorState::Draining { deadline_ms, allows_active_groups } => {
            Some((linked.link, ControllerTask::Drain { deadline_ms, allows_active_groups }))
        }
        MirrorState::Sealing { is_failover } => Some((linked.link, ControllerTask::Seal { is_failover })),
        MirrorState::Mirroring | MirrorState::Promoted { .. } => None,
    });
    image.links().map(|link| (link.id, ControllerTask::Sync)).chain(cutovers).collect()
}

/// Controls the links while this node is the metadata leader, and reaches the leader otherwise.
pub(crate) struct LinkController {
    pub(crate) context: Arc<LinkContext>,
    pub(crate) reporter: Arc<MirrorReporter>,
    pub(crate) schemas: SchemaSlot,
    syncers: Mutex<BTreeMap<Uuid, Arc<LinkSyncer>>>,
}

impl LinkController {
    pub(crate) fn new(reporter: &Arc<MirrorReporter>) -> Self {
        Self {
            context: reporter.context.clone(),
            reporter: reporter.clone(),
            schemas: SchemaSlot::default(),
            syncers: Mutex::default(),
        }
    }

    /// Runs until it is dropped.
    pub(crate) async fn run(&self) {
        loop {
            self.context.metadata.quorum().wait_for(|image| image.links().next().is_some()).await;
            self.lead().await;
            self.syncers.lock().clear();
            sleep(TICK).await;
        }
    }

    /// Keeps the due tasks running, while this node leads a cluster with links. Returning aborts them.
    async fn lead(&self) {
        let quorum = self.context.metadata.quorum();
        let mut tasks = JoinSet::new();
        let mut running: BTreeMap<(Uuid, ControllerTask), AbortHandle> = BTreeMap::new();
        loop {
            let image = quorum.image();
            if !quorum.is_leader() || image.links().next().is_none() {
                return;
            }
            while tasks.try_join_next().is_some() {}
            running.retain(|(link, _), task| {
                if image.link_by_id(link).is_none() {
                    task.abort();
                }
                !task.is_finished()
            });
            self.syncers.lock().retain(|link, _| quorum.image().link_by_id(link).is_some());
            for (link, task) in due_tasks(&image) {
                let Some(syncer) = self.syncer(link) else { continue };
                running.entry((link, task)).or_insert_with(|| match task {
                    ControllerTask::Sync => tasks.spawn(syncer.run()),
                    ControllerTask::Drain { deadline_ms, allows_active_groups } => {
                        tasks.spawn(drain_topics(syncer, deadline_ms, allows_active_groups))
                    }
                    ControllerTask::Seal { is_failover } => tasks.spawn(finish_sealing(syncer, is_failover)),
                });
            }
            let offset = image.offset();
            let _ = timeout(TICK, quorum.wait_for(move |image| image.offset() != offset)).await;
        }
    }

    fn syncer(&self, link: Uuid) -> Option<Arc<LinkSyncer>> {
        let quorum = self.context.metadata.quorum();
        let new = || LinkSyncer::new(&self.reporter, &self.schemas, link);
        (quorum.is_leader() && quorum.image().link_by_id(&link).is_some())
            .then(|| self.syncers.lock().entry(link).or_insert_with(new).clone())
    }

    /// Returns a link's report, if this node is the metadata leader.
    pub(crate) fn report(&self, link: Uuid) -> Option<ControllerReport> {
        Some(self.syncer(link)?.report())
    }

    /// Returns when a link's failures began, if this node is the metadata leader.
    pub(crate) fn faults(&self, link: Uuid) -> Option<ControllerFaults> {
        self.syncer(link).map(|syncer| syncer.faults.lock().clone())
    }

    /// Makes a call to the metadata leader, which may be this node.
    pub(crate) async fn call<T: DeserializeOwned + Send + 'static>(
        &self,
        call: ControllerCall,
    ) -> Result<T, String> {
        let limit = match call {
            ControllerCall::SyncTopics { .. }
            | ControllerCall::SyncAll { .. }
            | ControllerCall::SyncSchemas { .. } => SYNC_TIMEOUT + CALL_TIMEOUT,
            ControllerCall::Report { .. } | ControllerCall::WallClock => CALL_TIMEOUT,
        };
        let started = Instant::now();
        loop {
            let outcome = match self.context.metadata.quorum().leader() {
                Some(leader) if leader == self.context.node.id => {
                    parse_response(leader, &self.respond(call).await?)
                }
                Some(leader) => call_peer(&self.context, leader, &LinkCall::Controller(call), limit).await,
                None => Err("the cluster has no metadata leader: see `chronik cluster status`".to_owned()),
            };
            if outcome.is_ok() || started.elapsed() >= ELECTION_WAIT {
                return outcome;
            }
            sleep(TICK).await;
        }
    }

    pub(crate) async fn respond(&self, call: ControllerCall) -> Result<Bytes, String> {
        match call {
            ControllerCall::Report { link } => {
                if let Some(syncer) = self.syncer(Uuid(link)) {
                    syncer.refresh().await;
                }
                json_payload(&self.report(Uuid(link)).ok_or_else(|| self.not_leader()))
            }
            ControllerCall::SyncTopics { link } => {
                json_payload(&self.sync_now(Uuid(link), &[LinkSyncKind::Topics]).await.map(drop))
            }
            ControllerCall::SyncAll { link } => {
                json_payload(&self.sync_now(Uuid(link), &ALL_SYNCS).await.map(drop))
            }
            ControllerCall::SyncSchemas { link } => json_payload(&self.sync_schemas(Uuid(link)).await),
            ControllerCall::WallClock => json_payload(&Ok::<_, String>(self.context.node.wall_ms())),
        }
    }

    async fn sync_schemas(&self, link: Uuid) -> Result<(), String> {
        let paused = || self.context.metadata.image().link_by_id(&link).and_then(|link| paused_notice(link));
        let before = paused();
        let error = self.sync_now(link, &[LinkSyncKind::Schemas]).await?;
        // A paused link skips its syncs.
        error.or(before.or_else(paused).map(|notice| notice.to_string())).map_or(Ok(()), Err)
    }

    /// Returns the first error of the syncs, if they have run.
    async fn sync_now(&self, link: Uuid, kinds: &[LinkSyncKind]) -> Result<Option<String>, String> {
        let syncer = self.syncer(link).ok_or_else(|| self.not_leader())?;
        let syncs = Box::pin(async {
            let mut error = None;
            for kind in kinds {
                error = error.or(syncer.sync(*kind, LinkSyncCause::Explicit).await);
            }
            error
        });
        let deposed = async {
            while self.context.metadata.quorum().is_leader() && !self.context.node.is_closing() {
                sleep(TICK).await;
            }
        };
        tokio::select! {
            biased;
            () = deposed => Err(self.not_leader()),
            done = timeout(SYNC_TIMEOUT, syncs) => done.map_err(|_| {
                format!("the sync took more than {} s: see `chronik link status`", SYNC_TIMEOUT.as_secs())
            }),
        }
    }

    fn not_leader(&self) -> String {
        format!("node {} no longer controls the link: try again", self.context.node.id)
    }
}
