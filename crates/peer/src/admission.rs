//! Executes the decisions of [`AdmissionControl`]: at most one process of each node is connected.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::NodeId;
use chronik_base::sync::{Mutex, MutexGuard};
use chronik_identity::{AdmissionControl, AdmissionDecision, Conflict, NodeRegistration, PeerConnectionId};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::error::{LinkEnd, Rejection};
use crate::link_shared::LinkShared;
use crate::log_limit::PeerLogLimiter;
use crate::peer_info::PeerInfo;
use crate::status::RejectedConnection;

/// How often a waiting connection checks whether the incumbent has sent data. Polling the byte counters keeps admission
/// control off the read path.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The number of rejected processes that are remembered for the status.
const CONFLICTS_MAX: usize = 16;

/// The admission state machine and the connections that it has admitted.
pub(crate) struct PeerAdmission {
    state: Mutex<AdmissionState>,
    /// Notified when a connection ends or the registrations change.
    changed: Notify,
    started: Instant,
    wait_max: Duration,
    log: PeerLogLimiter,
    /// The last rejection of this process by another node.
    pub(crate) rejection: watch::Sender<Option<Rejection>>,
}

struct AdmissionState {
    control: AdmissionControl,
    links: BTreeMap<PeerConnectionId, AdmittedLink>,
    conflicts: VecDeque<(PeerInfo, String, Instant)>,
}

struct AdmittedLink {
    link: Arc<LinkShared>,
    /// Its received bytes at `sampled_ms`.
    received_bytes: u64,
    sampled_ms: u64,
}

/// Why a connection is not admitted.
pub(crate) struct NotAdmitted {
    /// `None` if the wait ended without a decision, so that a retry may succeed.
    pub(crate) conflict: Option<Conflict>,
    pub(crate) problem: String,
}

/// Keeps a connection admitted until it is dropped.
pub(crate) struct Ticket<'a> {
    admission: &'a PeerAdmission,
    node: NodeId,
    connection: PeerConnectionId,
}

impl PeerAdmission {
    /// `silence_max` is the time after which no more data of a dead process is expected.
    pub(crate) fn new(silence_max: Duration) -> Self {
        let control = AdmissionControl::new(millis(silence_max));
        Self {
            state: Mutex::new(AdmissionState { control, links: BTreeMap::new(), conflicts: VecDeque::new() }),
            changed: Notify::new(),
            started: Instant::now(),
            wait_max: silence_max.saturating_mul(2),
            log: PeerLogLimiter::default(),
            rejection: watch::Sender::new(None),
        }
    }

    fn lock(&self) -> MutexGuard<'_, AdmissionState> {
        self.state.lock()
    }

    /// Waits for the admission decision on `link`, whose task has not started yet.
    pub(crate) async fn admit(&self, link: &Arc<LinkShared>) -> Result<Ticket<'_>, NotAdmitted> {
        let (node, arrived) = (link.node(), self.started.elapsed());
        let mut was_rejected = false;
        loop {
            let changed = self.changed.notified();
            let decision = self.lock().decide(link, millis(arrived), millis(self.started.elapsed()));
            match decision {
                AdmissionDecision::Admit { .. } => {
                    return Ok(Ticket { admission: self, node, connection: link.peer.link });
                }
                // A rejection ends a process. If this one was stalled, the incumbent's last bytes may have been
                // read only now, with the end of its connection right behind them. So decide once more.
                AdmissionDecision::Reject { incumbent: Some(_), .. } if !was_rejected => {
                    was_rejected = true;
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
                AdmissionDecision::Reject { conflict, incumbent } => {
                    let problem = self.report(&link.peer, incumbent);
                    return Err(NotAdmitted { conflict: Some(conflict), problem });
                }
                AdmissionDecision::Wait
                    if self.started.elapsed().saturating_sub(arrived) >= self.wait_max =>
                {
                    let problem = format!("an earlier process of node {node} is still connected");
                    return Err(NotAdmitted { conflict: None, problem });
                }
                AdmissionDecision::Wait => drop(tokio::time::timeout(POLL_INTERVAL, changed).await),
            }
        }
    }

    /// Logs and remembers a rejection. Returns its description.
    fn report(&self, peer: &PeerInfo, incumbent: Option<PeerConnectionId>) -> String {
        let mut state = self.lock();
        let node = peer.node();
        let registered = state.control.registration(node);
        let incumbent = incumbent.and_then(|connection| state.links.get(&connection));
        let incumbent = incumbent.map(|admitted| &admitted.link.peer);
        let holder = match (incumbent, registered) {
            (Some(other), _)
                if registered.is_none_or(|known| known.incarnation != other.hello.incarnation) =>
            {
                format!(
                    "a running process on {} with directory id {}",
                    other.address.ip(),
                    other.hello.directory
                )
            }
            (_, Some(NodeRegistration { address, directory, .. })) => format!(
                "a {} process at {} with directory id {directory}",
                if incumbent.is_some() { "running" } else { "more recently registered" },
                address.as_deref().unwrap_or("an unknown address"),
            ),
            (_, None) => "another process".to_owned(),
        };
        let problem = format!(
            "node id {node} is in use by {holder}, so the process on {} with directory id {} is rejected: if it is a \
             copy, leave it stopped, or start it with another node.id and an empty data directory. If it is the original, keep \
             its data, stop the other process, and start it again",
            peer.address.ip(),
            peer.hello.directory
        );
        state.conflicts.retain(|(other, ..)| other.hello.incarnation != peer.hello.incarnation);
        if state.conflicts.len() >= CONFLICTS_MAX {
            state.conflicts.pop_front();
        }
        state.conflicts.push_back((peer.clone(), problem.clone(), Instant::now()));
        drop(state);
        if self.log.admit(&node.to_string(), &problem, Instant::now()).is_some() {
            tracing::warn!(node, cause = %problem, "rejected a second process with the same node id");
        }
        problem
    }

    /// Updates the registrations from a new image, and closes the connections of stale processes.
    pub(crate) fn on_image(&self, registrations: &[NodeRegistration]) {
        let mut state = self.lock();
        let stale = state.control.on_image(registrations);
        state.evict(&stale);
        drop(state);
        self.changed.notify_waiters();
    }

    /// See [`AdmissionControl::connected_as_registered`].
    pub(crate) fn connected_as_registered(&self) -> Vec<NodeId> {
        self.lock().control.connected_as_registered()
    }

    /// The last rejected processes, the latest first.
    pub(crate) fn conflicts(&self) -> Vec<RejectedConnection> {
        let state = self.lock();
        let describe = |(peer, problem, at): &(PeerInfo, String, Instant)| RejectedConnection {
            address: peer.address,
            problem: problem.clone(),
            ago: at.elapsed(),
        };
        state.conflicts.iter().rev().map(describe).collect()
    }
}

impl AdmissionState {
    fn decide(&mut self, link: &Arc<LinkShared>, arrived_ms: u64, now_ms: u64) -> AdmissionDecision {
        let node = link.node();
        for (connection, admitted) in self.links.iter_mut().filter(|(_, other)| other.link.node() == node) {
            let (received_bytes, _) = admitted.link.counted();
            if received_bytes != admitted.received_bytes {
                self.control.on_data_received(node, *connection, admitted.sampled_ms);
            }
            (admitted.received_bytes, admitted.sampled_ms) = (received_bytes, now_ms);
        }
        let decision = self.control.admit(link.peer.link, &link.peer.hello.process(), arrived_ms);
        if let AdmissionDecision::Admit { evict } = &decision {
            self.evict(evict);
            let admitted = AdmittedLink { link: link.clone(), received_bytes: 0, sampled_ms: now_ms };
            self.links.insert(link.peer.link, admitted);
        }
        decision
    }

    fn evict(&mut self, connections: &[PeerConnectionId]) {
        for admitted in connections.iter().filter_map(|connection| self.links.remove(connection)) {
            admitted.link.close(LinkEnd::Ours("another process is registered with that node id"));
        }
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        let mut state = self.admission.lock();
        state.links.remove(&self.connection);
        state.control.on_closed(self.node, self.connection);
        drop(state);
        self.admission.changed.notify_waiters();
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
