//! Opens outbound connections: the dial loop of each node, and transient links. An admitted connection can confirm an
//! address, which changes the routes and so starts and stops dial loops.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_base::{Backoff, NodeId};
use chronik_identity::NodeRegistration;
use tokio::time::Instant;

use crate::admission::{NotAdmitted, Ticket};
use crate::by_address::Addresses;
use crate::dial::{Dialled, dial};
use crate::error::{AddressCallError, DialError, LinkEnd};
use crate::handler::PeerEvent;
use crate::hello::{Greeting, Hello};
use crate::link::{LinkSide, PeerLink};
use crate::link_shared::LinkShared;
use crate::peers_shared::PeersShared;
use crate::routes::{PeerRoutes, RoutesState};
use crate::status::DialState;
use crate::target::DialTarget;

impl PeersShared {
    /// See [`Peers::set_addresses`](crate::Peers::set_addresses).
    pub(crate) fn set_addresses(self: &Arc<Self>, addresses: Vec<(NodeId, String)>) {
        let me = self.hello().node_id;
        let desired: HashMap<NodeId, String> =
            addresses.into_iter().filter(|(node, _)| *node != me).collect();
        let mut targets = self.targets.lock();
        let mut turns = HashMap::new();
        targets.retain(|node, target| {
            let stays = desired.get(node).is_some_and(|address| address == target.address());
            if !stays {
                target.stop("the peer's address was removed or changed");
                turns.insert(*node, target.turn());
            }
            stays
        });
        if self.is_closed() {
            return;
        }
        for (node, address) in desired {
            targets.entry(node).or_insert_with(|| {
                let target = DialTarget::new(node, address, turns.remove(&node).unwrap_or_default());
                self.runtime.spawn(target.clone().run(self.clone()));
                target
            });
        }
    }

    /// Waits until the process at the other end of `link` is admitted.
    pub(crate) async fn admit(self: &Arc<Self>, link: &Arc<LinkShared>) -> Result<Ticket<'_>, NotAdmitted> {
        let ticket = self.admission.admit(link).await?;
        self.routes.on_admitted(self);
        Ok(ticket)
    }

    /// Returns a fallback address for `node` other than its own `address`.
    pub(crate) async fn second_address(self: &Arc<Self>, node: NodeId, address: &str) -> Option<String> {
        let others = self.second_addresses.lock().clone();
        for (id, other) in others.into_iter().filter(|(_, other)| other != address) {
            let id = match id {
                Some(id) => Some(id),
                None => {
                    let link = self.addresses.link(self, &other, false).await;
                    link.ok().map(|link| link.peer.hello.node_id)
                }
            };
            if id == Some(node) {
                return Some(other);
            }
        }
        None
    }
}

impl PeerRoutes {
    pub(crate) fn on_image(
        &self,
        peers: &Arc<PeersShared>,
        registrations: Vec<NodeRegistration>,
        known: &[(NodeId, String)],
    ) {
        let mut state = self.state.lock();
        (state.registrations, state.known) = (registrations, known.to_vec());
        self.update(&mut state, peers);
    }

    /// A process was admitted. That may confirm its address.
    pub(crate) fn on_admitted(&self, peers: &Arc<PeersShared>) {
        if self.is_relocated.load(Ordering::Acquire) {
            let peers = peers.clone();
            peers.runtime.clone().spawn_blocking(move || {
                peers.routes.update(&mut peers.routes.state.lock(), &peers);
            });
        }
    }

    fn update(&self, state: &mut RoutesState, peers: &Arc<PeersShared>) {
        // After the close, the data directory may belong to a restarted node.
        if peers.is_closed() {
            return;
        }
        let RoutesState { book, persist, registrations, known } = state;
        let changed = book.update(registrations, &peers.admission.connected_as_registered());
        if let (Some(record), Some(persist)) = (changed, persist) {
            persist(record);
        }
        let hidden = book.hidden();
        let mut published = self.hidden.lock();
        if published.is_empty() && !hidden.is_empty() {
            tracing::info!(
                nodes = ?hidden,
                "the cluster was copied or moved: ignoring the stored addresses of these nodes until they register again"
            );
        }
        *published = hidden;
        drop(published);
        self.is_newly_relocated.store(book.is_newly_relocated(), Ordering::Release);
        self.is_relocated.store(book.is_relocated(), Ordering::Release);
        let routes = book.routes(known).into_iter();
        peers.set_addresses(routes.map(|(node, address)| (node, address.unwrap_or_default())).collect());
    }
}

/// A connection that lasted this long counts as a success: the backoff is reset, and the next dial is immediate. 1 s.
const SUCCESS: Duration = Duration::from_secs(1);

impl DialTarget {
    /// Dials until it is stopped, as soon as the node's last target has ended.
    pub(crate) async fn run(self: Arc<Self>, peers: Arc<PeersShared>) {
        let _turn = self.turn.lock().await;
        let settings = peers.settings;
        let mut backoff = Backoff::new(settings.backoff_min, settings.backoff_max);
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
                    backoff.reset();
                    continue;
                }
            }
            let _ = tokio::time::timeout(with_jitter(backoff.on_failure()), self.nudge.notified()).await;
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

/// A random time between half of `delay` and all of it, so that two nodes don't dial each other at the same
/// moment again.
fn with_jitter(delay: Duration) -> Duration {
    let random = chronik_base::random::u64();
    let thousandth = u32::try_from(random % 500).unwrap_or(0) + 500;
    delay * thousandth / 1000
}

impl Addresses {
    /// The open link to `address`, or a new one. With `fresh` always a new one.
    pub(crate) async fn link(
        &self,
        peers: &Arc<PeersShared>,
        address: &str,
        fresh: bool,
    ) -> Result<Arc<LinkShared>, AddressCallError> {
        let slot = self.lock().entry(address.to_owned()).or_default().clone();
        let mut place = slot.lock().await;
        if let Some(link) = place.as_ref().filter(|link| !fresh && link.is_open()) {
            return Ok(link.clone());
        }
        *place = None;
        let greeting = peers.greeting(None);
        let dialled =
            dial(peers.network.as_deref(), address, &greeting, &peers.secret(), peers.settings.dial_times())
                .await;
        if dialled.is_err() {
            // Tasks that wait for this entry still hold it. The map must not keep addresses that are never requested
            // again.
            self.lock().remove(address);
        }
        let Dialled { socket, reader, address: peer, hello } = dialled?;
        let link = peers.new_link(hello, peer, socket.is_encrypted());
        *place = Some(link.clone());
        let future = PeerLink::new(
            (socket, reader),
            link.clone(),
            peers.handler.clone(),
            LinkSide::Dialler,
            greeting.hello,
            peers.settings.link_settings(Some(peers.settings.address_idle_max)),
        );
        if peers.is_closed() {
            link.close(LinkEnd::Ours("the node is shutting down"));
        }
        let (ended, peers, address) = (link.clone(), peers.clone(), address.to_owned());
        peers.runtime.clone().spawn(async move {
            // Use a separate task, so that the link does not appear open after a handler panics.
            let end = peers.runtime.spawn(future).await.unwrap_or(LinkEnd::Stopped);
            tracing::debug!(%address, reason = %end, "transient peer connection closed");
            ended.end(end);
            peers.forget_address(&address, &ended).await;
        });
        Ok(link)
    }
}
