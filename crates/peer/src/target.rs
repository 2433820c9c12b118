//! The outbound connection to one node, which is redialled until it is stopped.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use chronik_base::sync::{Mutex, MutexGuard};
use chronik_base::{CallError, NodeId};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::error::{DialError, LinkEnd, SendError};
use crate::hello::Hello;
use crate::link_shared::LinkShared;
use crate::status::{DialState, PeerLinkStatus};

/// How long a call waits for a dial that has just begun: 200 ms.
const DIAL_WAIT: Duration = Duration::from_millis(200);

/// A lock shared by a node's successive targets when its address changes. The old connection's close must not be
/// reported after the new one opens, or the owner would consider the node disconnected.
pub(crate) type DialLock = Arc<tokio::sync::Mutex<()>>;

/// One node that is dialled.
pub(crate) struct DialTarget {
    pub(crate) node: NodeId,
    pub(crate) address: String,
    /// Held while the node is dialled or connected.
    pub(crate) turn: DialLock,
    state: Mutex<DialTargetState>,
    /// Counts changes of the link's state.
    changes: watch::Sender<u64>,
    /// Interrupts the backoff.
    pub(crate) nudge: Notify,
    is_stopped: AtomicBool,
}

pub(crate) struct DialTargetState {
    pub(crate) state: DialState,
    pub(crate) link: Option<Arc<LinkShared>>,
    pub(crate) since: Instant,
    pub(crate) dial_began: Instant,
    pub(crate) problem: Option<String>,
    pub(crate) dial_error: Option<DialError>,
    pub(crate) failed_dials: u64,
    pub(crate) hello: Option<Hello>,
    /// On earlier connections.
    pub(crate) received_bytes: u64,
    pub(crate) sent_bytes: u64,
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

    pub(crate) fn change(&self, change: impl FnOnce(&mut DialTargetState)) {
        change(&mut self.lock());
        self.changes.send_modify(|count| *count += 1);
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Acquire)
    }
}

fn problem(state: &DialTargetState) -> String {
    state.problem.clone().unwrap_or_else(|| "still connecting".to_owned())
}
