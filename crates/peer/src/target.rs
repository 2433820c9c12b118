//! The outbound connection to one node, which is redialled until it is stopped.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use chronik_base::sync::{Mutex, MutexGuard};
use chronik_base::{CallError, NodeId};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::admission::{NotAdmitted, Ticket};
use crate::dial::{Dialled, dial};
use crate::error::{DialError, LinkEnd, SendError};
use crate::handler::PeerEvent;
use crate::hello::{Greeting, Hello};
use crate::link::{LinkSide, PeerLink};
use crate::link_shared::LinkShared;
use crate::peers::PeersShared;
use crate::status::{DialState, PeerLinkStatus};

/// How long a call waits for a dial that has just begun: 200 ms.
const DIAL_WAIT: Duration = Duration::from_millis(200);

/// A connection that lasted this long counts as a success: the backoff is reset, and the next dial is immediate. 1 s.
const SUCCESS: Duration = Duration::from_secs(1);

/// A lock shared by a node's successive targets when its address changes. The old connection's close must not be
/// reported after the new one opens, or the owner would consider the node disconnected.
pub(crate) type DialLock = Arc<tokio::sync::Mutex<()>>;

/// One node that is dialled.
pub(crate) struct DialTarget {
    node: NodeId,
    address: String,
    /// Held while the node is dialled or connected.
    turn: DialLock,
    state: Mutex<DialTargetState>,
    /// Counts changes of the link's state.
    changes: watch::Sender<u64>,
    /// Interrupts the backoff.
    nudge: Notify,
    is_stopped: AtomicBool,
}

struct DialTargetState {
    state: DialState,
    link: Option<Arc<LinkShared>>,
    since: Instant,
    dial_began: Instant,
    problem: Option<String>,
    dial_error: Option<DialError>,
    failed_dials: u64,
    hello: Option<Hello>,
    /// On earlier connections.
    received_bytes: u64,
    sent_bytes: u64,
}

impl DialTarget {
    /// Creates a target. `turn` is the lock of the node's previous target, if there was one.
    pub(crate) fn new(node: NodeId, address: String, turn: DialLock) -> Arc<Self> {
        let now = Instant::now();
        Arc::new(Self {
            node,
            address,
            turn,
            state: Mutex::new(DialTargetState {
                state: DialState::Dialling,
                link: None,
                since: now,
                dial_began: now,
                problem: None,
                dial_error: None,
                failed_dials: 0,
                hello: None,
                received_bytes: 0,
                sent_bytes: 0,
            }),
            changes: watch::Sender::new(0),
            nudge: Notify::new(),
            is_stopped: AtomicBool::new(false),
        })
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// Returns the lock to pass to the node's next target.
    pub(crate) fn turn(&self) -> DialLock {
        self.turn.clone()
    }

    fn lock(&self) -> MutexGuard<'_, DialTargetState> {
        self.state.lock()
    }

    /// The link, if it is open.
    pub(crate) fn open_link(&self) -> Option<Arc<LinkShared>> {
        self.lock().link.clone()
    }

    /// The link. If a dial has just begun, waits for it until `deadline` at the latest.
    pub(crate) async fn link(&self, deadline: Instant) -> Result<Arc<LinkShared>, CallError> {
        let mut changes = self.changes.subscribe();
        loop {
            let wait_until = {
                let state = self.lock();
                match (&state.link, state.state) {
                    (Some(link), _) => return Ok(link.clone()),
                    (None, DialState::Dialling) => deadline.min(state.dial_began + DIAL_WAIT),
                    (None, _) => return Err(self.disconnected(&state)),
                }
            };
            let change = tokio::time::timeout_at(wait_until, changes.changed()).await;
            if !matches!(change, Ok(Ok(()))) {
                return self.open_link().ok_or_else(|| self.disconnected(&self.lock()));
            }
        }
    }

    /// The link, without waiting.
    pub(crate) fn link_now(&self) -> Result<Arc<LinkShared>, SendError> {
        let state = self.lock();
        state
            .link
            .clone()
            .ok_or_else(|| SendError::Disconnected { node: self.node, problem: problem(&state) })
    }

    fn disconnected(&self, state: &DialTargetState) -> CallError {
        CallError::Disconnected { node: self.node, problem: problem(state) }
    }

    /// Skips the current backoff.
    pub(crate) fn nudge(&self) {
        if self.lock().state == DialState::Waiting {
            self.nudge.notify_one();
        }
    }

    /// Ends the connection and stops dialling.
    pub(crate) fn stop(&self, why: &'static str) {
        self.is_stopped.store(true, Ordering::Release);
        self.close(why);
        self.nudge.notify_one();
    }

    /// Closes the connection. The node is then dialled again.
    pub(crate) fn close(&self, why: &'static str) {
        if let Some(link) = self.open_link() {
            link.close(LinkEnd::Ours(why));
        }
    }

    pub(crate) fn status(&self) -> PeerLinkStatus {
        let state = self.lock();
        let (received, sent) = state.link.as_ref().map_or((0, 0), |link| link.counted());
        PeerLinkStatus {
            node: self.node,
            address: self.address.clone(),
            state: state.state,
            state_for: state.since.elapsed(),
            problem: state.problem.clone(),
            dial_error: state.dial_error.clone(),
            is_encrypted: state.link.as_ref().map(|link| link.peer.is_encrypted),
            failed_dials: state.failed_dials,
            hello: state.hello.clone(),
            received_bytes: state.received_bytes + received,
            sent_bytes: state.sent_bytes + sent,
            inbound: None,
        }
    }

    fn change(&self, change: impl FnOnce(&mut DialTargetState)) {
        change(&mut self.lock());
        self.changes.send_modify(|count| *count += 1);
    }

    fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Acquire)
    }

    /// Dials until it is stopped, as soon as the node's last target has ended.
    pub(crate) async fn run(self: Arc<Self>, peers: Arc<PeersShared>) {
        let _turn = self.turn.lock().await;
        let settings = peers.settings;
        let mut delay = settings.backoff_min;
        while !self.is_stopped() {
            self.change(|state| {
                state.state = DialState::Dialling;
                state.dial_began = Instant::now();
            });
            let greeting = peers.greeting(Some(self.node));
            let dialled = tokio::select! {
                dialled = connect(&self.address, &greeting, &peers) => dialled,
                () = self.stopped() => break,
            };
            let dialled = match dialled {
                Ok(dialled) => Some((dialled, self.address.clone())),
                Err(error) => {
                    self.failed(error, &peers);
                    tokio::select! {
                        dialled = self.dial_elsewhere(&greeting, &peers) => dialled,
                        // The peer has connected to this node, or this target was stopped.
                        () = self.nudge.notified() => continue,
                    }
                }
            };
            if let Some((dialled, address)) = dialled {
                let began = Instant::now();
                self.serve(dialled, &address, greeting.hello, &peers).await;
                if began.elapsed() >= SUCCESS {
                    delay = settings.backoff_min;
                    continue;
                }
            }
            let _ = tokio::time::timeout(with_jitter(delay), self.nudge.notified()).await;
            delay = (2 * delay).min(settings.backoff_max);
        }
        self.change(|state| state.state = DialState::Waiting);
    }

    async fn stopped(&self) {
        while !self.is_stopped() {
            self.nudge.notified().await;
        }
    }

    /// Dials the node at a fallback address. If all nodes have moved, none can publish its new address to the others.
    async fn dial_elsewhere<'a>(
        &self,
        greeting: &Greeting,
        peers: &'a Arc<PeersShared>,
    ) -> Option<(AdmittedConnection<'a>, String)> {
        let address = peers.second_address(self.node, &self.address).await?;
        Some((connect(&address, greeting, peers).await.ok()?, address))
    }

    /// Serves a connection until it closes. `at` is the dialled address.
    async fn serve(&self, connection: AdmittedConnection<'_>, at: &str, me: Hello, peers: &Arc<PeersShared>) {
        let AdmittedConnection { dialled: Dialled { socket, reader, hello, .. }, link, ticket } = connection;
        let future = PeerLink::new(
            (socket, reader),
            link.clone(),
            peers.handler.clone(),
            LinkSide::Dialler,
            me.clone(),
            peers.settings.link_settings(None),
        );
        self.change(|state| {
            state.state = DialState::Connected;
            state.link = Some(link.clone());
            state.since = Instant::now();
            state.problem = None;
            state.dial_error = None;
            state.failed_dials = 0;
            state.hello = Some(hello);
        });
        peers.log.forget(&self.no_connection());
        tracing::info!(
            node = self.node,
            address = at,
            encrypted = link.peer.is_encrypted,
            "connected to peer"
        );
        peers.handler.event(self.node, PeerEvent::Connected);
        if self.is_stopped() || peers.contradicts(&me, &link.peer.hello) {
            link.close(LinkEnd::Ours("reconnecting after an identity change"));
        }
        // Use a separate task, so that a handler panic closes the connection without ending the dial loop.
        let end = peers.runtime.spawn(future).await.unwrap_or(LinkEnd::Stopped);
        link.end(end.clone());
        let (received, sent) = link.counted();
        self.change(|state| {
            state.state = DialState::Waiting;
            state.link = None;
            state.since = Instant::now();
            state.problem = Some(end.to_string());
            state.received_bytes += received;
            state.sent_bytes += sent;
        });
        if !self.is_stopped() {
            peers.log.warn(&format!("lost connection to node {} at {at}", self.node), &end.to_string());
        }
        peers.handler.event(self.node, PeerEvent::Disconnected);
        drop(ticket);
    }

    /// The subject of log lines about dials that fail.
    fn no_connection(&self) -> String {
        format!("no connection to node {}", self.node)
    }

    fn failed(&self, error: DialError, peers: &PeersShared) {
        let is_refused = matches!(error, DialError::Refused { .. });
        peers.log.warn(&self.no_connection(), &error.to_string());
        self.change(|state| {
            state.state = DialState::Waiting;
            state.problem = Some(error.to_string());
            state.dial_error = Some(error);
            state.failed_dials += 1;
        });
        if is_refused {
            peers.handler.event(self.node, PeerEvent::Refused);
        }
    }
}

/// A connection that both sides have admitted.
struct AdmittedConnection<'a> {
    dialled: Dialled,
    link: Arc<LinkShared>,
    ticket: Ticket<'a>,
}

/// Dials `address`, and waits until the process there is admitted.
async fn connect<'a>(
    address: &str,
    greeting: &Greeting,
    peers: &'a Arc<PeersShared>,
) -> Result<AdmittedConnection<'a>, DialError> {
    if address.is_empty() {
        return Err(DialError::FormerAddress);
    }
    let dialled =
        dial(peers.network.as_deref(), address, greeting, &peers.secret(), peers.settings.dial_times()).await;
    if let Err(DialError::Rejected(rejection)) = &dialled {
        peers.admission.rejection.send_replace(Some(rejection.clone()));
    }
    let dialled = dialled?;
    let link = peers.new_link(dialled.hello.clone(), dialled.address, dialled.socket.is_encrypted());
    match peers.admit(&link).await {
        Ok(ticket) => Ok(AdmittedConnection { dialled, link, ticket }),
        Err(NotAdmitted { problem, .. }) => {
            Err(DialError::NotAdmitted { address: address.to_owned(), problem })
        }
    }
}

fn problem(state: &DialTargetState) -> String {
    state.problem.clone().unwrap_or_else(|| "still connecting".to_owned())
}

/// A random time between half of `delay` and all of it, so that two nodes don't dial each other at the same
/// moment again.
fn with_jitter(delay: Duration) -> Duration {
    let random = chronik_base::random::u64();
    let thousandth = u32::try_from(random % 500).unwrap_or(0) + 500;
    delay * thousandth / 1000
}
