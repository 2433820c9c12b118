//! State shared by all components of a [`Quorum`](crate::Quorum): the node's identity, its environment, and the image.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::sync::Mutex;
use chronik_base::{CallError, Clock, NodeId, Transport, Uuid};
use chronik_meta::{Command, Image, MetaOffset};
use tokio::runtime::Handle;
use tokio::sync::{broadcast, watch};
use tokio::task::JoinSet;

use crate::address::address_of;
use crate::counters::Counts;
use crate::data_dir::QuorumDataDir;
use crate::guard::cluster_of;
use crate::message::HeartbeatMessage;
use crate::options::{ConnectionEvent, OnRestart, QuorumTiming, RegistrationOptions};
use crate::published::PublishedImage;

pub(crate) struct QuorumContext {
    pub(crate) registration: RegistrationOptions,
    /// The cluster of the data directory, if it is not new.
    pub(crate) cluster_id: Option<Uuid>,
    pub(crate) data_dir: QuorumDataDir,
    pub(crate) timing: QuorumTiming,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) transport: Option<Arc<dyn Transport>>,
    pub(crate) on_restart: OnRestart,
    pub(crate) published: Arc<PublishedImage>,
    /// Counts changes of the leader, the mode, the connections and the registration. Tasks that wait for one of them
    /// re-check on each change.
    pub(crate) turns: watch::Sender<u64>,
    pub(crate) connections: Connections,
    pub(crate) presence: Presence,
    pub(crate) problems: QuorumProblems,
    pub(crate) counts: Counts,
    pub(crate) tasks: Mutex<JoinSet<()>>,
    /// Needed because `submit` may be called on a thread outside of the runtime.
    pub(crate) runtime: Handle,
}

/// The state that this node's heartbeats report, and the time of the leader's last response.
#[derive(Default)]
pub(crate) struct Presence {
    /// The broker can serve.
    pub(crate) ready: AtomicBool,
    /// The broker's logs may still have records of a discarded history, so it must stay fenced.
    pub(crate) is_repairing: AtomicBool,
    pub(crate) wants_shutdown: AtomicBool,
    /// On the monotonic clock, in milliseconds.
    pub(crate) last_response_ms: AtomicU64,
}

/// The state of the connections to other nodes.
pub(crate) struct Connections {
    pub(crate) last_event: Mutex<BTreeMap<NodeId, ConnectionEvent>>,
    lost: broadcast::Sender<NodeId>,
}

impl Connections {
    pub(crate) fn new() -> Self {
        Self { last_event: Mutex::default(), lost: broadcast::Sender::new(64) }
    }

    /// Whether the node's host refuses connections, so that its process is gone.
    pub(crate) fn is_refused(&self, node: NodeId) -> bool {
        self.last_event.lock().get(&node) == Some(&ConnectionEvent::Refused)
    }

    /// Ends the waits of [`Connections::lost`] for this node.
    pub(crate) fn lose(&self, node: NodeId) {
        // It does no harm if nothing waits.
        let _ = self.lost.send(node);
    }

    /// Resolves when a heartbeat or the connection shows that `node` is gone.
    pub(crate) async fn lost(&self, node: NodeId) {
        let mut lost = self.lost.subscribe();
        // After missed notifications, a spurious retry is harmless.
        while lost.recv().await.is_ok_and(|other| other != node) {}
    }
}

/// The category of a problem with a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ProblemCategory {
    /// Its registration. Only for this node itself.
    Registration,
    /// Its calls.
    Calls,
    /// Its metadata.
    Metadata,
    /// Its vote.
    Vote,
    /// Its invitation.
    Invitation,
}

/// Problems to report to the operator, each logged once.
#[derive(Default)]
pub(crate) struct QuorumProblems {
    /// The reason why this process can no longer participate.
    pub(crate) fatal: Mutex<Option<String>>,
    /// The condition that this node is still waiting for.
    pub(crate) waiting: Mutex<Option<String>>,
    pub(crate) with_nodes: Mutex<BTreeMap<(NodeId, ProblemCategory), String>>,
}

impl QuorumProblems {
    /// Logs a problem with a node once per category; `None` clears it.
    pub(crate) fn note(&self, node: NodeId, matter: ProblemCategory, problem: Option<String>) {
        let mut problems = self.with_nodes.lock();
        match problem {
            Some(problem) if problems.get(&(node, matter)) != Some(&problem) => {
                tracing::warn!(node, cause = %problem, "metadata quorum problem");
                problems.insert((node, matter), problem);
            }
            Some(_) => {}
            None => {
                problems.remove(&(node, matter));
            }
        }
    }

    /// Records a problem that permanently keeps this process out of its cluster.
    pub(crate) fn set_fatal(&self, problem: &str) {
        log_once(&self.fatal, problem);
    }

    /// Records why this node is still waiting for metadata.
    pub(crate) fn set_waiting(&self, waiting: Option<String>) {
        *self.waiting.lock() = waiting;
    }

    /// Records why this node cannot join until something changes elsewhere.
    pub(crate) fn set_blocked(&self, problem: &str) {
        log_once(&self.waiting, problem);
    }
}

fn log_once(last: &Mutex<Option<String>>, problem: &str) {
    if last.lock().replace(problem.to_owned()).as_deref() != Some(problem) {
        tracing::error!(cause = %problem, "cannot join the cluster");
    }
}

impl QuorumContext {
    pub(crate) fn me(&self) -> NodeId {
        self.registration.node_id
    }

    pub(crate) fn now(&self) -> u64 {
        self.clock.monotonic_ms()
    }

    pub(crate) fn image(&self) -> Arc<Image> {
        self.published.image()
    }

    /// The address at which other nodes reach this one.
    pub(crate) fn address(&self) -> String {
        address_of(&self.registration.endpoints)
    }

    /// The cluster that this node belongs to; [`Uuid::ZERO`] if none yet.
    pub(crate) fn cluster(&self) -> Uuid {
        cluster_of(&self.published, self.cluster_id)
    }

    pub(crate) async fn call(
        &self,
        to: NodeId,
        kind: u8,
        payload: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        match &self.transport {
            Some(transport) => transport.call(to, kind, payload, timeout).await,
            None => Err(CallError::UnknownNode(to)),
        }
    }

    /// Wakes the tasks that wait for another leader, mode or registration.
    pub(crate) fn turn(&self) {
        self.turns.send_modify(|count| *count += 1);
    }

    /// Waits until the image includes `offset` and the owner has handled it.
    pub(crate) async fn applied(&self, offset: MetaOffset) {
        let mut applied = self.published.watch();
        // The sender lives as long as `self`.
        let _ = applied.wait_for(|at| *at >= offset).await;
    }

    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut tasks = self.tasks.lock();
        while tasks.try_join_next().is_some() {}
        // One type for all tasks, so that tokio's task machinery is compiled once.
        let task: chronik_base::BoxFuture<()> = Box::pin(task);
        tasks.spawn_on(task, &self.runtime);
    }

    /// The epoch of this process's registration, once the image has it.
    pub(crate) fn broker_epoch(&self) -> Option<i64> {
        let image = self.image();
        let broker = image.broker(self.me())?;
        (broker.incarnation == self.registration.incarnation).then_some(broker.epoch)
    }

    /// The command that registers this node's broker.
    pub(crate) fn register_command(&self) -> Command {
        let registration = &self.registration;
        Command::RegisterBroker {
            id: registration.node_id,
            rack: registration.rack.clone(),
            endpoints: registration.endpoints.clone(),
            incarnation: registration.incarnation,
            directory: registration.directory,
        }
    }

    /// This node's own heartbeat.
    pub(crate) fn heartbeat(&self, broker_epoch: i64) -> HeartbeatMessage {
        let Presence { ready, is_repairing, wants_shutdown, .. } = &self.presence;
        HeartbeatMessage {
            broker_epoch,
            offset: self.published.applied(),
            wants_shutdown: wants_shutdown.load(Ordering::Acquire),
            ready: ready.load(Ordering::Acquire) && !is_repairing.load(Ordering::Acquire),
        }
    }
}
