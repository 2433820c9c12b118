//! [`Quorum`]: startup, public interface and shutdown.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::sync::Mutex;
use chronik_base::{BoxFuture, NodeId};
use chronik_meta::{Command, Image, MetaError, Results};
use tokio::runtime::Handle;
use tokio::sync::watch;

use crate::agent::Agent;
use crate::authority::{Authority, Store};
use crate::components::QuorumComponents;
use crate::context::{Connections, Presence, QuorumContext};
use crate::controller::Controller;
use crate::counters::QuorumCounters;
use crate::data_dir::QuorumDataDir;
use crate::divergence::Discarded;
use crate::error::QuorumError;
use crate::join::{JoinRequest, Joined};
use crate::message::VoterChange;
use crate::metadata_push::MetadataPush;
use crate::open::{OpenedMetadata, open};
use crate::options::{ConnectionEvent, QuorumMode, QuorumOptions};
use crate::placement::PlacementTask;
use crate::promote;
use crate::published::PublishedImage;
use crate::publisher::Publisher;
use crate::registrar::Registrar;
use crate::repair::RepairStep;
use crate::signals::{ControllerSignals, LEADERSHIPS};
use crate::status::QuorumStatus;
use crate::submit::Submitter;
use crate::voters::Voters;

/// The metadata interface for the rest of a node: reads the image, and submits changes from any node of the cluster.
#[derive(Clone)]
pub struct Quorum {
    pub(crate) parts: Arc<QuorumComponents>,
}

impl std::fmt::Debug for Quorum {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Quorum(node {}, {:?})", self.parts.context.me(), self.parts.authority.role())
    }
}

impl Quorum {
    /// Starts this node's metadata service. Call it within a tokio runtime.
    ///
    /// When this returns, a sole voter is registered and has a cluster id. It is also unfenced if it is ready or no
    /// other broker is registered. Other nodes have the image from their disk.
    ///
    /// # Errors
    /// The files are unusable, or an I/O or OS operation fails.
    pub fn start(options: QuorumOptions) -> BoxFuture<Result<Self, QuorumError>> {
        Box::pin(Self::assemble(options))
    }

    async fn assemble(options: QuorumOptions) -> Result<Self, QuorumError> {
        let signals: Arc<ControllerSignals> = Arc::default();
        let context = Arc::new(QuorumContext {
            registration: options.registration,
            cluster_id: options.cluster_id,
            data_dir: QuorumDataDir { host: options.host, path: options.data_dir, durable: options.durable },
            timing: options.timing,
            clock: options.clock,
            transport: options.transport,
            on_restart: options.on_restart,
            published: Arc::new(PublishedImage::new(options.on_change, Arc::clone(&signals))),
            turns: watch::Sender::new(0),
            connections: Connections::new(),
            presence: Presence { ready: AtomicBool::new(options.ready), ..Presence::default() },
            problems: Default::default(),
            counts: Default::default(),
            tasks: Mutex::default(),
            runtime: Handle::current(),
        });
        let OpenedMetadata { store, state, discarded } = open(&context, &options.mode, options.raft).await?;
        context.presence.is_repairing.store(discarded.is_some(), Ordering::Release);
        let listed = match options.mode {
            QuorumMode::Raft { voters } => voters,
            QuorumMode::Single | QuorumMode::Observer { .. } => Vec::new(),
        };
        let former_nodes = discarded.as_ref().map(Discarded::nodes).unwrap_or_default();
        let authority = Arc::new(Authority::new(context.clone(), store, listed, former_nodes, state));
        let submitter =
            Arc::new(Submitter::new(context.clone(), authority.clone(), options.manual_feature_upgrades));
        let publisher = Arc::new(Publisher {
            context: context.clone(),
            authority: authority.clone(),
            feed: Mutex::default(),
        });
        let controller = Arc::new(Controller {
            context: context.clone(),
            authority: authority.clone(),
            submitter: submitter.clone(),
            publisher: publisher.clone(),
            signals: signals.clone(),
            cluster_id: options.cluster_id.unwrap_or(options.new_cluster_id),
            leading: Mutex::default(),
        });
        let parts = Arc::new(QuorumComponents {
            agent: Arc::new(Agent {
                context: context.clone(),
                authority: authority.clone(),
                submitter: submitter.clone(),
                controller: controller.clone(),
                was_registered: AtomicBool::new(false),
                may_shut_down: watch::Sender::new(false),
            }),
            placement: Arc::new(PlacementTask {
                context: context.clone(),
                authority: authority.clone(),
                submitter: submitter.clone(),
                signals,
                replicate_everything: options.replicate_everything,
                rebalance_leaders: AtomicBool::new(options.rebalance_leaders),
            }),
            push: Arc::new(MetadataPush {
                context: context.clone(),
                authority: authority.clone(),
                voter_contact_ms: AtomicU64::new(0),
            }),
            voters: Arc::new(Voters {
                context: context.clone(),
                authority: authority.clone(),
                controller: controller.clone(),
                changing: Default::default(),
            }),
            registrar: Arc::new(Registrar {
                context: context.clone(),
                authority: authority.clone(),
                submitter: submitter.clone(),
                joining: Mutex::default(),
            }),
            repair: watch::Sender::new(RepairStep::Idle),
            context,
            authority,
            submitter,
            publisher,
            controller,
        });
        parts.start_tasks(discarded).await?;
        Ok(Self { parts })
    }

    /// Resolves when this node has discarded metadata of another history and has received its cluster's. Its logs may
    /// hold records of the discarded history under leader epochs that the cluster has reused. So the owner must mark
    /// its replicas for re-replication, and then call [`Quorum::replicas_distrusted`]. The broker stays fenced until
    /// then.
    pub async fn must_distrust_replicas(&self) {
        // The sender lives as long as `self`.
        drop(self.parts.repair.subscribe().wait_for(|step| *step == RepairStep::DistrustReplicas).await);
    }

    /// True from the start of a node that has discarded its metadata until its replicas are marked.
    pub fn is_repairing(&self) -> bool {
        self.parts.context.presence.is_repairing.load(Ordering::Acquire)
    }

    /// See [`Quorum::must_distrust_replicas`].
    pub fn replicas_distrusted(&self) {
        self.parts.repair.send_replace(RepairStep::Idle);
    }

    /// Returns the addresses of the other nodes while this node has no image because it has discarded its metadata.
    pub fn former_addresses(&self) -> &[(NodeId, String)] {
        let has_image = self.broker_epoch().is_some();
        if has_image { &[] } else { &self.parts.authority.former_nodes }
    }

    /// This node's image.
    pub fn image(&self) -> Arc<Image> {
        self.parts.context.image()
    }

    /// Validates, persists and applies `commands` in order, locally or at the metadata leader. `done` gets the result
    /// of each once this node's image includes them and its owner has handled them. It is called on the metadata thread
    /// or on a runtime task, and must not block.
    ///
    /// After [`MetaError::NoQuorum`] or [`MetaError::NotLeader`], nothing was applied. After [`MetaError::TimedOut`],
    /// the commands may have been applied, or still be.
    pub fn submit(&self, commands: Vec<Command>, done: impl FnOnce(Results) + Send + 'static) {
        self.parts.submitter.submit(commands, done);
    }

    /// [`Quorum::submit`] that waits for the results.
    pub async fn commit(&self, commands: Vec<Command>) -> Results {
        self.parts.submitter.commit(commands).await
    }

    /// Waits until this node's image includes everything committed before this call. Other nodes may see a change
    /// before this one does.
    ///
    /// # Errors
    /// The metadata leader is unreachable.
    pub fn catch_up(&self) -> BoxFuture<Result<(), MetaError>> {
        let parts = Arc::clone(&self.parts);
        Box::pin(async move { parts.submitter.catch_up().await })
    }

    /// The metadata leader, as far as this node knows.
    pub fn leader(&self) -> Option<NodeId> {
        self.parts.authority.leader()
    }

    /// Whether this node is the metadata leader now.
    pub fn is_leader(&self) -> bool {
        self.parts.authority.is_leader()
    }

    /// Whether this node has had no contact with another voter for a broker session, so that it may have been fenced.
    /// The partitions that it leads may then have other leaders. `now_ms` is from the quorum's clock; callers already
    /// have it for each request.
    pub fn is_isolated(&self, now_ms: u64) -> bool {
        self.parts.push.is_isolated(now_ms)
    }

    /// The epoch of this process's registration, once this node's image has it.
    pub fn broker_epoch(&self) -> Option<i64> {
        self.parts.context.broker_epoch()
    }

    /// Sets whether this node can serve. Until it can, it leads no partition.
    pub fn set_ready(&self, ready: bool) {
        self.parts.context.presence.ready.store(ready, Ordering::Release);
        self.parts.controller.signals.sessions_changed.notify_one();
        self.parts.context.turn();
    }

    /// Sets whether this node elects preferred leaders while it is the metadata leader.
    pub fn set_rebalance_leaders(&self, rebalances: bool) {
        let before = self.parts.placement.rebalance_leaders.swap(rebalances, Ordering::AcqRel);
        if rebalances && !before {
            self.parts.controller.signals.raise(LEADERSHIPS);
        }
    }

    /// Why this node cannot serve yet; `None` when it is registered and unfenced.
    pub fn not_ready(&self) -> Option<String> {
        self.parts.not_ready()
    }

    /// Waits until [`Quorum::not_ready`] returns `None`.
    ///
    /// # Errors
    /// Its last result, on timeout.
    pub async fn wait_ready(&self, timeout: Duration) -> Result<(), String> {
        let wait = async {
            loop {
                let (mut applied, mut turns) =
                    (self.parts.context.published.watch(), self.parts.context.turns.subscribe());
                if self.not_ready().is_none() {
                    return;
                }
                tokio::select! {
                    _ = applied.changed() => {}
                    _ = turns.changed() => {}
                }
            }
        };
        match tokio::time::timeout(timeout, wait).await {
            Ok(()) => Ok(()),
            Err(_) => self.not_ready().map_or(Ok(()), Err),
        }
    }

    /// Waits until this node's image satisfies `predicate`.
    pub async fn wait_for(&self, predicate: impl Fn(&Image) -> bool) {
        let mut applied = self.parts.context.published.watch();
        while !predicate(&self.image()) && applied.changed().await.is_ok() {}
    }

    /// The state of the metadata, as this node sees it.
    pub fn status(&self) -> QuorumStatus {
        self.parts.status()
    }

    /// Returns the counters since process start.
    pub fn counters(&self) -> QuorumCounters {
        self.parts.context.counts.read(self.parts.publisher.feed.lock().snapshots_made)
    }

    /// Handles another node's call of the kinds 1 to 31. The error is a message for that node's operator.
    pub fn handle(&self, from: NodeId, kind: u8, payload: Bytes) -> BoxFuture<Result<Bytes, String>> {
        let parts = Arc::clone(&self.parts);
        Box::pin(async move { parts.dispatch(from, kind, payload).await })
    }

    /// Reports a change of the connection to a node.
    pub fn on_peer(&self, node: NodeId, event: ConnectionEvent) {
        self.parts.on_peer(node, event);
    }

    /// Performs a controlled shutdown: moves this node's leaderships to other brokers, and waits at most five seconds
    /// until every broker has applied that.
    pub async fn begin_shutdown(&self) {
        self.parts.agent.begin_shutdown().await;
    }

    /// Requests a preferred leader check after this node yielded its leaderships and can lead again. If the request
    /// cannot be written, they return at the next broker or replica change.
    pub async fn offer_to_lead(&self) {
        let (id, image) = (self.parts.context.me(), self.image());
        let Some(epoch) = self.broker_epoch() else { return };
        if image.broker(id).is_some_and(|broker| !broker.fenced) {
            // This is a no-op, but leaders of all versions check the placement after it.
            let results = self.parts.submitter.commit(vec![Command::UnfenceBroker { id, epoch }]).await;
            if let Some(Err(error)) = results.first() {
                tracing::debug!(%error, "failed to request preferred leader election");
            }
        }
    }

    /// Adds the node at `address` as a voter.
    ///
    /// # Errors
    /// The reason, for the operator.
    pub fn add_voter(&self, node: NodeId, address: String) -> BoxFuture<Result<(), String>> {
        let parts = Arc::clone(&self.parts);
        Box::pin(async move { parts.voters.request(VoterChange::Add(node, address)).await })
    }

    /// Removes a voter, which becomes an observer.
    ///
    /// # Errors
    /// The reason, for the operator.
    pub fn remove_voter(&self, node: NodeId) -> BoxFuture<Result<(), String>> {
        let parts = Arc::clone(&self.parts);
        Box::pin(async move { parts.voters.request(VoterChange::Remove(node)).await })
    }

    /// Makes this follower of a single voter the voter, with its copy of the metadata. If the earlier voter
    /// returns, it follows.
    ///
    /// # Errors
    /// The reason, for the operator.
    pub fn promote(&self) -> BoxFuture<Result<(), String>> {
        let parts = Arc::clone(&self.parts);
        Box::pin(async move { promote::promote(&parts.context, &parts.authority).await })
    }

    /// Assigns an id to a joining node, and registers it as fenced. The same data directory always gets the same id.
    /// Any node of the cluster accepts the request.
    ///
    /// # Errors
    /// The reason, for the joining node's operator.
    pub fn join(&self, request: JoinRequest) -> BoxFuture<Result<Joined, String>> {
        let parts = Arc::clone(&self.parts);
        Box::pin(async move { parts.registrar.join(request).await })
    }

    /// Shuts down. Pending submissions are rejected.
    pub async fn close(&self) {
        // The lock must not be held during the wait.
        let mut tasks = std::mem::take(&mut *self.parts.context.tasks.lock());
        tasks.abort_all();
        while tasks.join_next().await.is_some() {}
        match &self.parts.authority.store {
            Store::Raft(raft) => raft.shutdown().await,
            Store::Local(handle) => handle.close(),
        }
    }
}
