//! [`RaftNode`]: the owner's interface to a quorum member.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{BoxFuture, Capacity, NodeId};
use chronik_meta::{Command, Image, MetaOffset, Results};
use openraft::{Config, ReadPolicy, SnapshotPolicy};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;

use crate::blocking_work::blocking;
use crate::core::Core;
use crate::driver::{Driver, replace_leader};
use crate::error::{RaftStartError, WriteError};
use crate::leadership::Leadership;
use crate::machine::{Machine, Raft};
use crate::network::{Network, RaftLinks};
use crate::options::{RaftOptions, Timing};
use crate::status::RaftStatus;
use crate::storage::{self, RaftLogTruncation, StorageOptions};
use crate::types::{EntryBytes, node_id, raft_id};
use crate::writer::{self, RaftSubmission};

/// A log segment is rolled when it exceeds this size.
const SEGMENT_BYTES: Capacity<u64> = Capacity::new(4 << 20, 512);

/// The maximum bytes of commands in one entry.
const MAX_WRITE_BYTES: usize = 64 << 20;

/// The number of entries retained before a snapshot's end, so that a briefly unavailable voter needs no snapshot.
const KEEP_ENTRIES: Capacity<u64> = Capacity::new(1000, 2);

/// A node of the metadata quorum. Clones are cheap handles of the same node. It stops on [`RaftNode::shutdown`], or
/// when the last clone is dropped.
#[derive(Clone)]
pub struct RaftNode {
    pub(crate) running: Arc<RunningRaftNode>,
}

pub(crate) struct RunningRaftNode {
    pub(crate) core: Arc<Core>,
    submissions: mpsc::UnboundedSender<RaftSubmission>,
    tasks: Vec<JoinHandle<()>>,
    truncation: Option<RaftLogTruncation>,
    runtime: tokio::runtime::Handle,
}

impl Drop for RunningRaftNode {
    fn drop(&mut self) {
        self.core.closing.store(true, Ordering::Relaxed);
        for task in &self.tasks {
            task.abort();
        }
        // Running requests may keep openraft alive for a while. It must not go on without an owner.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let core = Arc::clone(&self.core);
            runtime.spawn(async move { core.stop().await });
        }
    }
}

impl RaftNode {
    /// Starts the node from the files in its directory. With an empty directory it waits for [`RaftNode::initialize`],
    /// or for a leader to add it.
    ///
    /// # Errors
    /// See [`RaftStartError`]. The node never starts with corrupt files.
    pub fn start(options: RaftOptions) -> BoxFuture<Result<Self, RaftStartError>> {
        // Boxed, so that the Raft library is compiled in this crate, and not in each that starts a node.
        Box::pin(Self::open(options))
    }

    async fn open(options: RaftOptions) -> Result<Self, RaftStartError> {
        options.check()?;
        let me = raft_id(options.node);
        let storage_options = StorageOptions {
            host: options.host.clone(),
            directory: options.directory.clone(),
            durable: options.durable,
            segment_bytes: SEGMENT_BYTES.get(),
        };
        let opened = blocking(&options.host, move || storage::open(&storage_options)).await;
        let opened = opened.map_err(|error| RaftStartError::Library(error.to_string()))??;
        if let Some(truncation) = &opened.truncation {
            tracing::warn!(path = %truncation.path.display(), position = truncation.position, bytes = truncation.bytes, reason = %truncation.reason, "truncated an incomplete, unacknowledged write at the end of the Raft log");
        }
        let log = opened.log.clone();
        let snapshots = opened.snapshot_file;
        let (machine, applied) = Machine::start(snapshots.clone(), log.clone(), options.on_change)?;
        let links = Arc::new(RaftLinks::new(options.host, options.transport));
        let config = Arc::new(library_config(&options.timing));
        let raft =
            Raft::new(me, config, Network(Arc::clone(&links), Arc::clone(log.shared())), opened.log, machine);
        #[cfg(simulation)]
        let raft = crate::types::Runtime::scope(options.seed, raft);
        let raft = raft.await;
        let raft = raft.map_err(|error| RaftStartError::Library(error.to_string()))?;
        // After this round trip, the metrics reflect the files instead of the initial values.
        let ready = raft.with_raft_state(|_| ()).await;
        ready.map_err(|error| RaftStartError::Library(error.to_string()))?;
        let core = Arc::new(Core {
            me,
            timing: options.timing,
            raft,
            links,
            machine: applied,
            log: Arc::clone(log.shared()),
            log_store: log,
            snapshots,
            last_contact: Default::default(),
            leadership: Default::default(),
            elected: Default::default(),
            campaigns: options.campaigns.into(),
            min_term: options.min_term,
            closing: Default::default(),
            incoming: Default::default(),
        });
        let (submissions, receiver) = mpsc::unbounded_channel();
        let tasks = vec![
            tokio::spawn(Driver::new(Arc::clone(&core), options.snapshot_after_bytes).run()),
            tokio::spawn(writer::run(Arc::clone(&core), receiver)),
        ];
        Ok(Self {
            running: Arc::new(RunningRaftNode {
                core,
                submissions,
                tasks,
                truncation: opened.truncation,
                runtime: tokio::runtime::Handle::current(),
            }),
        })
    }

    pub(crate) fn core(&self) -> &Arc<Core> {
        &self.running.core
    }

    /// True if this node has a vote or a log, so that it already belongs to a quorum.
    pub fn is_initialized(&self) -> bool {
        self.core().log.has_begun()
    }

    /// The image with all entries that this node has applied.
    pub fn image(&self) -> Arc<Image> {
        self.core().machine.image()
    }

    /// Writes and applies commands in order, on the leader only. Each is validated against the image that the preceding
    /// commands produce, and a rejected one changes nothing. Returns when this node's image includes the commands and
    /// `on_change` has returned.
    ///
    /// # Errors
    /// See [`WriteError`]. After all but [`WriteError::TimedOut`], [`WriteError::Deposed`], [`WriteError::Stopped`] and
    /// [`WriteError::Closed`], nothing was or will be written.
    pub async fn write(&self, commands: Vec<Command>) -> Result<Results, WriteError> {
        self.write_in(self.term(), commands).await
    }

    /// [`RaftNode::write`], only if this node leads in `term`.
    ///
    /// # Errors
    /// The same.
    pub async fn write_in(&self, term: u64, commands: Vec<Command>) -> Result<Results, WriteError> {
        let payload = EntryBytes::commands(&commands);
        if payload.0.len() > MAX_WRITE_BYTES {
            return Err(WriteError::TooLarge { bytes: payload.0.len(), limit: MAX_WRITE_BYTES });
        }
        let (done, outcome) = oneshot::channel();
        let submission = RaftSubmission { payload, count: commands.len(), term, done };
        self.running.submissions.send(submission).map_err(|_| WriteError::Closed)?;
        outcome.await.unwrap_or(Err(WriteError::Closed))
    }

    /// Returns the leader, as far as this node knows. `None` if it has had no contact with one for an election timeout,
    /// or while this node leads without a majority.
    pub fn leader(&self) -> Option<NodeId> {
        self.core().with_metrics(|metrics| self.core().leader(metrics))
    }

    /// The term, including its era: see [`era_of`](crate::era_of).
    pub fn term(&self) -> u64 {
        self.core().with_metrics(|metrics| metrics.current_term)
    }

    /// Returns the voters, with the addresses that they had when they were added.
    pub fn voters(&self) -> BTreeMap<NodeId, String> {
        self.core().with_metrics(|metrics| {
            let membership = metrics.membership_config.membership();
            let address = |id| membership.get_node(&id).map(|node| node.addr.clone()).unwrap_or_default();
            membership.voter_ids().map(|id| (node_id(id), address(id))).collect()
        })
    }

    /// Whether this node may act as the leader: a majority confirmed its leadership within the lease, and everything
    /// that earlier leaders acknowledged is applied. Each call reads the clock, so the result is correct even directly
    /// after a process pause.
    pub fn is_leader(&self) -> bool {
        self.core().with_metrics(|metrics| self.core().is_serving(metrics))
    }

    /// A read barrier: has a majority confirm that this node still leads, and waits until everything that was
    /// committed before the call is applied here. Returns the offset of the image then.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn decided(&self) -> Result<MetaOffset, WriteError> {
        let core = self.core();
        if let Some(error) = writer::obstacle(core) {
            return Err(error);
        }
        let timeout = core.timing.write_timeout;
        // Boxed, or the types of its callers get too deep for the compiler.
        let barrier = Box::pin(core.raft.ensure_linearizable(ReadPolicy::ReadIndex));
        match tokio::time::timeout(timeout, barrier).await {
            Ok(Ok(_)) => Ok(self.image().offset()),
            Ok(Err(_)) => Err(writer::obstacle(core).unwrap_or(WriteError::NotLeader { leader: None })),
            Err(_) => Err(WriteError::TimedOut { waited_ms: timeout.as_millis() as u64 }),
        }
    }

    /// Subscribes to leadership changes.
    pub fn watch(&self) -> watch::Receiver<Leadership> {
        self.core().leadership.subscribe()
    }

    /// Handles another node's request of kind 1 to 15.
    pub fn handle(&self, from: NodeId, kind: u8, payload: Bytes) -> BoxFuture<Result<Bytes, String>> {
        let core = Arc::clone(self.core());
        Box::pin(async move { core.respond(from, kind, payload).await })
    }

    /// The state of the quorum, as this node sees it.
    pub fn status(&self) -> RaftStatus {
        self.core().status()
    }

    /// Returns the torn log tail that was truncated at startup, if any.
    pub fn truncation(&self) -> Option<&RaftLogTruncation> {
        self.running.truncation.as_ref()
    }

    /// Reports that a node's host refuses connections, so its process has exited. If it was the leader, the voters
    /// elect another one immediately.
    pub fn on_refused(&self, node: NodeId) {
        let core = self.core();
        let (leader, vote) = core.with_metrics(|metrics| (metrics.current_leader, metrics.vote));
        if leader == Some(raft_id(node)) && leader != Some(core.me) {
            self.running.runtime.spawn(replace_leader(Arc::clone(core), vote));
        }
    }

    /// Allows this node to start elections, and starts one now unless it has contact with a leader.
    pub async fn campaign(&self) {
        let core = self.core();
        core.campaigns.store(true, Ordering::Relaxed);
        if core.allow_elections()
            && let Err(error) = core.raft.trigger().elect(true).await
        {
            tracing::debug!(%error, "failed to trigger an election");
        }
    }

    /// Starts a snapshot. It is ready a little later.
    pub async fn snapshot(&self) {
        if let Err(error) = self.core().raft.trigger().snapshot().await {
            tracing::debug!(%error, "failed to trigger a snapshot");
        }
    }

    /// Takes this node out of the quorum: see [`Leadership::diverged_from`].
    pub fn diverge(&self, term: u64) {
        self.core().diverge(term);
    }

    /// Transfers the leadership to the most current voter that responds. True when this node no longer leads.
    pub async fn step_down(&self) -> bool {
        let (core, status) = (self.core(), self.status());
        if status.role != crate::RaftRole::Leader {
            return true;
        }
        let responds = |ago: Option<Duration>| ago.is_some_and(|ago| ago < core.timing.lease);
        let able = status
            .followers
            .iter()
            .filter(|other| status.voters.contains_key(&other.node) && responds(other.last_response_ago));
        let Some(next) = able.min_by_key(|other| (other.lag, other.last_response_ago)) else { return false };
        let mut watch = self.watch();
        // If openraft has stopped, the wait ends too.
        let _ = core.raft.trigger().transfer_leader(raft_id(next.node)).await;
        let elected = watch.wait_for(|known| known.leader.is_some_and(|leader| raft_id(leader) != core.me));
        tokio::time::timeout(core.timing.lease * 4, elected).await.is_ok()
    }

    /// Stops the node's tasks and threads, and closes its files. Unfinished writes fail with an error.
    pub async fn shutdown(&self) {
        let core = self.core();
        core.closing.store(true, Ordering::Relaxed);
        for task in &self.running.tasks {
            task.abort();
        }
        core.stop().await;
    }
}

impl std::fmt::Debug for RaftNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "RaftNode({})", self.core().me)
    }
}

/// In openraft, `election_timeout_max` is also the lease, `election_timeout_min` the time limit of a vote, and
/// `heartbeat_interval` that of a heartbeat. [`Driver`] sends the heartbeats.
fn library_config(timing: &Timing) -> Config {
    let lease_ms = u64::try_from(timing.lease.as_millis()).unwrap_or(u64::MAX).clamp(4, u64::from(u32::MAX));
    Config {
        cluster_name: "chronik".to_owned(),
        election_timeout_min: lease_ms * 3 / 4,
        election_timeout_max: lease_ms,
        heartbeat_interval: lease_ms * 3 / 4 - 1,
        enable_heartbeat: false,
        enable_elect: false,
        enable_pre_vote: Some(true),
        // A leader whose requests arrive, and whose responses don't, must let the others elect.
        quorum_loss_probe_interval: Some(lease_ms * 3),
        // A restored leader would give other entries the ids of entries that it wrote after the snapshot.
        enable_leader_restore: Some(false),
        // A follower that was restored or wiped is sent everything again.
        allow_log_reversion: Some(true),
        backoff: Some("20ms 40ms ...200ms".to_owned()),
        max_payload_entries: 1000,
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: KEEP_ENTRIES.get(),
        purge_batch_size: KEEP_ENTRIES.get() / 4 + 1,
        ..Config::default()
    }
}
