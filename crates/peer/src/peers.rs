//! All connections of a node to other nodes.

use std::collections::{HashMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::sync::Mutex;
use chronik_base::{BoxFuture, CallError, Chunk, NodeId, Transport, Uuid};
use chronik_identity::{AddressBook, NodeRegistration};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::Instant;

use crate::accept;
use crate::admission::{NotAdmitted, PeerAdmission, Ticket};
use crate::by_address::Addresses;
use crate::dial::{DialTimes, dial};
use crate::error::{AddressCallError, DialError, SendError};
use crate::handler::{PeerHandler, PeerInfo};
use crate::hello::{Greeting, Hello, RejectionCode};
use crate::inbound::InboundLink;
use crate::link::LinkTimeouts;
use crate::link_shared::LinkShared;
use crate::link_socket::LinkSocket;
use crate::log_limit::PeerLogLimiter;
use crate::network::{PeerNetwork, PeerStream};
use crate::out_frame::OutFrame;
use crate::proof::AuthClaim;
use crate::routes::{PeerRoutes, PersistAddresses};
use crate::secret::ClusterSecret;
use crate::status::{InboundStatus, PeerLinkStatus, RejectedConnection, Rejection};
use crate::target::DialTarget;

/// The maximum number of TLS handshakes computed concurrently. Few nodes connect, but unauthenticated clients can start
/// a handshake too.
const HANDSHAKES_MAX: usize = 1;

/// The number of rejected connections that are remembered.
const REJECTED_MAX: usize = 16;

/// The options of the connections between nodes.
#[derive(Clone)]
pub struct PeersOptions {
    /// This node's identity.
    pub me: Hello,
    /// Receives calls, messages and events.
    pub handler: Arc<dyn PeerHandler>,
    /// The runtime for the connection tasks.
    pub runtime: Handle,
    /// Timeouts and limits.
    pub settings: PeerSettings,
    /// The inter-broker authentication settings.
    pub secret: ClusterSecret,
}

/// Timeouts and limits of inter-broker connections.
#[derive(Clone, Copy, Debug)]
pub struct PeerSettings {
    /// The maximum bytes of queued messages per link (16 MiB). Further messages are rejected, and so are calls while
    /// this much of any kind is queued. Bulk data from a [`BulkSource`](crate::BulkSource) is never queued here.
    pub queued_bytes_max: usize,
    /// A link that has sent nothing for this long sends a heartbeat (400 ms).
    pub heartbeat: Duration,
    /// A link that has received nothing for this long ends (1.5 s).
    pub silence_max: Duration,
    /// How long to wait for a connection, and before that for the lookup of the host's address (2 s each).
    pub connect_timeout: Duration,
    /// The timeout for the peer's hello (5 s).
    pub greeting_timeout: Duration,
    /// The backoff after the first failed dial (50 ms). It doubles with each further failure.
    pub backoff_min: Duration,
    /// The maximum backoff (2 s).
    pub backoff_max: Duration,
    /// The idle timeout of a transient connection (10 s).
    pub address_idle_max: Duration,
}

impl Default for PeerSettings {
    fn default() -> Self {
        Self {
            queued_bytes_max: 16 << 20,
            heartbeat: Duration::from_millis(400),
            silence_max: Duration::from_millis(1_500),
            connect_timeout: Duration::from_secs(2),
            greeting_timeout: Duration::from_secs(5),
            backoff_min: Duration::from_millis(50),
            backoff_max: Duration::from_secs(2),
            address_idle_max: Duration::from_secs(10),
        }
    }
}

impl PeerSettings {
    /// Returns the defaults for `broker.session.timeout.ms`. A broken link ends a session early, so a link must
    /// tolerate as much silence as the session does.
    pub fn for_session(session: Duration) -> Self {
        let defaults = Self::default();
        Self { silence_max: defaults.silence_max.max(session), ..defaults }
    }

    /// Returns how long after a hello the data of another process with that node id shows that it still runs. It does
    /// not grow with the session, because the decision must come within the dialler's `greeting_timeout`.
    fn admission_wait(&self) -> Duration {
        self.silence_max.min(Self::default().silence_max)
    }

    pub(crate) fn dial_times(&self) -> DialTimes {
        DialTimes { connect: self.connect_timeout, greeting: self.greeting_timeout }
    }

    pub(crate) fn link_settings(&self, idle_max: Option<Duration>) -> LinkTimeouts {
        LinkTimeouts { heartbeat: self.heartbeat, silence_max: self.silence_max, idle_max }
    }
}

/// A node's connections to other nodes. Clones are handles of the same connections.
#[derive(Clone)]
pub struct Peers {
    shared: Arc<PeersShared>,
}

pub(crate) struct PeersShared {
    pub(crate) handler: Arc<dyn PeerHandler>,
    pub(crate) runtime: Handle,
    /// `None` for TCP.
    pub(crate) network: Option<Box<dyn PeerNetwork>>,
    pub(crate) settings: PeerSettings,
    pub(crate) log: PeerLogLimiter,
    /// Notified when an inbound link is gone.
    pub(crate) inbound_changed: Notify,
    /// One permit for each TLS handshake that may be computed concurrently.
    pub(crate) turns: Semaphore,
    pub(crate) admission: PeerAdmission,
    pub(crate) routes: PeerRoutes,
    me: Mutex<Hello>,
    secret: Mutex<Arc<ClusterSecret>>,
    targets: Mutex<HashMap<NodeId, Arc<DialTarget>>>,
    second_addresses: Mutex<Vec<(Option<NodeId>, String)>>,
    inbound: Mutex<Inbound>,
    addresses: Addresses,
    rejected: Mutex<VecDeque<(SocketAddr, String, Instant)>>,
    links: AtomicU64,
    dials: AtomicU64,
    is_closed: AtomicBool,
}

#[derive(Default)]
struct Inbound {
    /// The persistent link of each node, with its dial number.
    lasting: HashMap<NodeId, (InboundLink, u64)>,
    /// Transient links, by link id.
    passing: HashMap<u64, InboundLink>,
}

impl Peers {
    /// Starts without any node to dial.
    pub fn start(options: PeersOptions) -> Self {
        Self::start_on(None, options)
    }

    /// Like [`Peers::start`], but connects through `network` if there is one.
    pub fn start_on(network: Option<Box<dyn PeerNetwork>>, options: PeersOptions) -> Self {
        let PeersOptions { me, handler, runtime, settings, secret } = options;
        Self {
            shared: Arc::new(PeersShared {
                handler,
                runtime,
                network,
                settings,
                log: PeerLogLimiter::default(),
                inbound_changed: Notify::new(),
                turns: Semaphore::new(HANDSHAKES_MAX),
                admission: PeerAdmission::new(settings.admission_wait()),
                routes: PeerRoutes::default(),
                me: Mutex::new(me),
                secret: Mutex::new(Arc::new(secret)),
                targets: Mutex::default(),
                second_addresses: Mutex::default(),
                inbound: Mutex::default(),
                addresses: Addresses::default(),
                rejected: Mutex::default(),
                links: AtomicU64::new(0),
                dials: AtomicU64::new(0),
                is_closed: AtomicBool::new(false),
            }),
        }
    }

    /// Sets the nodes to dial and their addresses (`HOST:PORT`; the host is resolved at each attempt). Nodes that are
    /// no longer listed, or whose address changed, are disconnected. This node's own id is ignored. A node with an
    /// empty address is tried only at the fallback addresses.
    pub fn set_addresses(&self, addresses: Vec<(NodeId, String)>) {
        self.shared.set_addresses(addresses);
    }

    /// Sets the address book for [`Peers::set_registrations`]. Without one, no address is former.
    pub fn set_address_book(&self, book: AddressBook, persist: PersistAddresses) {
        self.shared.routes.set_book(book, persist);
    }

    /// Takes all broker registrations of a new metadata image. They decide which process of each node is admitted,
    /// and replace the addresses to dial. `known` are the addresses of nodes that may not be registered. This
    /// blocks if the address book has to be persisted.
    pub fn set_registrations(&self, registrations: Vec<NodeRegistration>, known: &[(NodeId, String)]) {
        self.shared.admission.on_image(&registrations);
        self.shared.routes.on_image(&self.shared, registrations, known);
    }

    /// The brokers that are registered at a former address: one from before the cluster was copied or moved.
    /// Clients must not be sent there.
    pub fn at_former_addresses(&self) -> Vec<NodeId> {
        self.shared.routes.hidden()
    }

    /// Whether this stored inter-broker address of `node` is a former one.
    pub fn is_former_address(&self, node: NodeId, address: &str) -> bool {
        self.shared.routes.is_former(node, address)
    }

    /// The last processes that this node rejected because their node id is in use, the latest first.
    pub fn id_conflicts(&self) -> Vec<RejectedConnection> {
        self.shared.admission.conflicts()
    }

    /// The last rejection of this process because its node id is in use. It is sent again at each failed dial.
    pub fn rejections(&self) -> watch::Receiver<Option<Rejection>> {
        self.shared.admission.rejection.subscribe()
    }

    /// Checks whether the node at `address` would admit this process under its node id, and disconnects again.
    ///
    /// # Errors
    /// [`DialError::Rejected`] or [`DialError::SameNodeId`] if the id is in use. Others decide nothing.
    pub async fn check_node_id(&self, address: &str) -> Result<(), DialError> {
        let shared = &self.shared;
        let (secret, times) = (shared.secret(), shared.settings.dial_times());
        let node = dial(shared.network.as_deref(), address, &shared.greeting(None), &secret, times)
            .await?
            .hello
            .node_id;
        dial(shared.network.as_deref(), address, &shared.greeting(Some(node)), &secret, times).await.map(drop)
    }

    /// Sets the fallback addresses for nodes that do not respond at their own. If an entry has no id, the id is taken
    /// from the hello of the node there.
    pub fn set_second_addresses(&self, addresses: Vec<(Option<NodeId>, String)>) {
        *self.shared.second_addresses.lock() = addresses;
    }

    /// The address at which the node is dialled, if it is.
    pub fn address_of(&self, node: NodeId) -> Option<String> {
        let address = self.shared.targets.lock().get(&node).map(|target| target.address().to_owned());
        address.filter(|address| !address.is_empty())
    }

    /// Sets this node's cluster id for all future hellos. See [`Peers::update_hello`].
    pub fn set_cluster_id(&self, cluster_id: Uuid) {
        self.update_hello(|hello| hello.cluster_id = cluster_id);
    }

    /// Returns this node's current hello.
    pub fn hello(&self) -> Hello {
        self.shared.hello()
    }

    /// Updates this node's hello. If its identity changes (its id, or its cluster unless it had none), the persistent
    /// links are closed, so that both sides repeat the handshake. A node that joins a cluster keeps its links, except
    /// those to nodes of other clusters.
    pub fn update_hello(&self, change: impl FnOnce(&mut Hello)) {
        let shared = &self.shared;
        let (before, after) = {
            let mut me = shared.me.lock();
            let before = me.clone();
            change(&mut me);
            (before, me.clone())
        };
        for target in shared.targets.lock().values() {
            if target.open_link().is_some_and(|link| contradicts(&before, &after, &link.peer.hello)) {
                target.close("reconnecting after an identity change");
            }
        }
        for (link, _) in shared.inbound.lock().lasting.values() {
            if contradicts(&before, &after, &link.peer().hello) {
                link.close("reconnecting after an identity change");
            }
        }
    }

    /// Returns the current cluster secret.
    pub fn secret(&self) -> Arc<ClusterSecret> {
        self.shared.secret()
    }

    /// Sets the cluster secret for new connections. Open connections are not affected.
    pub fn set_secret(&self, secret: ClusterSecret) {
        *self.shared.secret.lock() = Arc::new(secret);
    }

    /// Serves a peer connection until it closes. The node's listener has recognised it by its first bytes, `read`
    /// ([`MAGIC`](crate::MAGIC)).
    pub async fn serve(&self, socket: TcpStream, read: Bytes) {
        let Ok(address) = socket.peer_addr() else { return };
        self.serve_with(socket, address, read, || {}).await;
    }

    /// Like [`Peers::serve`], for a connection of a [`PeerNetwork`].
    pub async fn serve_stream(&self, stream: Box<dyn PeerStream>, from: SocketAddr) {
        accept::serve(self.shared.clone(), LinkSocket::Stream(stream), from, Bytes::new(), || ()).await;
    }

    /// Like [`Peers::serve`], and calls `on_authenticated` once the peer is accepted. `address` is the peer's source
    /// address, which differs from the socket's behind a proxy.
    pub async fn serve_with(
        &self,
        socket: TcpStream,
        address: SocketAddr,
        read: Bytes,
        on_authenticated: impl FnOnce(),
    ) {
        accept::serve(self.shared.clone(), LinkSocket::new(socket), address, read, on_authenticated).await;
    }

    /// Sends a one-way message on the link that this node dials. Messages to one node keep their order.
    ///
    /// # Errors
    /// See [`SendError`]. Success does not guarantee delivery.
    pub fn send(&self, node: NodeId, kind: u8, chunks: Vec<Chunk>) -> Result<(), SendError> {
        self.link_to(node)?.send(OutFrame::new(kind, chunks).into_outgoing())
    }

    /// Sends a message that is not part of a burst. If it is small and the link is idle, it is written to the socket
    /// before this returns, which saves waking a task. Never blocks.
    ///
    /// # Errors
    /// See [`Peers::send`].
    pub fn send_single(&self, node: NodeId, kind: u8, chunks: Vec<Chunk>) -> Result<(), SendError> {
        self.link_to(node)?.send_single(OutFrame::new(kind, chunks).into_outgoing())
    }

    fn link_to(&self, node: NodeId) -> Result<Arc<LinkShared>, SendError> {
        let target = self.target(node).ok_or_else(|| {
            let problem = "no address is known for this node id".to_owned();
            SendError::Disconnected { node, problem }
        })?;
        target.link_now()
    }

    /// Closes the outbound link to `node`, if there is one. The node is then dialled again.
    pub fn close_link(&self, node: NodeId, reason: &'static str) {
        if let Some(target) = self.target(node) {
            target.close(reason);
        }
    }

    /// Whether there is a connection that this node dialled.
    pub fn is_connected(&self, node: NodeId) -> bool {
        self.target(node).is_some_and(|target| target.open_link().is_some())
    }

    /// Calls the node at `address` (`HOST:PORT`), whose id is unknown. The connection stays open for further calls.
    /// Returns the response and the node's hello on that connection.
    ///
    /// # Errors
    /// See [`AddressCallError`].
    pub async fn call_address(
        &self,
        address: &str,
        kind: u8,
        payload: Bytes,
        timeout: Duration,
    ) -> Result<(Bytes, Hello), AddressCallError> {
        let deadline = Instant::now() + timeout;
        let link = match self.known_link(address) {
            Some(link) => link,
            None => self.link_at(address, timeout, false).await?,
        };
        let left = deadline.saturating_duration_since(Instant::now());
        let response = link.call(kind, payload, left).await?;
        Ok((response, link.peer.hello.clone()))
    }

    /// Fetches the hello of the node at `address` (`HOST:PORT`) on a new connection, which further calls reuse.
    ///
    /// # Errors
    /// See [`AddressCallError`].
    pub async fn hello_at(&self, address: &str, timeout: Duration) -> Result<Hello, AddressCallError> {
        Ok(self.link_at(address, timeout, true).await?.peer.hello.clone())
    }

    /// The link to a node that is already dialled at this address.
    fn known_link(&self, address: &str) -> Option<Arc<LinkShared>> {
        let target = self.shared.targets.lock().values().find(|target| target.address() == address).cloned();
        target?.open_link()
    }

    async fn link_at(
        &self,
        address: &str,
        timeout: Duration,
        fresh: bool,
    ) -> Result<Arc<LinkShared>, AddressCallError> {
        let shared = &self.shared;
        tokio::time::timeout(timeout, shared.addresses.link(shared, address, fresh)).await.unwrap_or_else(
            |_| {
                let waited_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
                Err(AddressCallError::TimedOut { address: address.to_owned(), waited_ms })
            },
        )
    }

    /// The nodes that this node dials, by id, each with the link that it dials to this node.
    pub fn status(&self) -> Vec<PeerLinkStatus> {
        let targets: Vec<_> = self.shared.targets.lock().values().cloned().collect();
        let inbound = self.shared.inbound.lock();
        let mut list: Vec<_> = targets
            .iter()
            .map(|target| {
                let mut status = target.status();
                status.inbound = inbound.lasting.get(&status.node).map(|(link, _)| inbound_status(link));
                status
            })
            .collect();
        list.sort_by_key(|status| status.node);
        list
    }

    /// Every link that other nodes dialled.
    pub fn inbound_links(&self) -> Vec<InboundLink> {
        let inbound = self.shared.inbound.lock();
        let lasting = inbound.lasting.values().map(|(link, _)| link);
        lasting.chain(inbound.passing.values()).cloned().collect()
    }

    /// Returns the persistent link that `node` dialled.
    pub fn inbound_link(&self, node: NodeId) -> Option<InboundLink> {
        self.shared.inbound.lock().lasting.get(&node).map(|(link, _)| link.clone())
    }

    /// Returns the most recently rejected connections, latest first.
    pub fn rejected(&self) -> Vec<RejectedConnection> {
        let list = self.shared.rejected.lock();
        let rejected = |(address, problem, at): &(SocketAddr, String, Instant)| RejectedConnection {
            address: *address,
            problem: problem.clone(),
            ago: at.elapsed(),
        };
        list.iter().rev().map(rejected).collect()
    }

    /// Closes every connection, notifying the peers of the shutdown. No new connections are made.
    pub fn close(&self) {
        let shared = &self.shared;
        shared.is_closed.store(true, Ordering::SeqCst);
        for (_, target) in shared.targets.lock().drain() {
            target.stop(STOPS);
        }
        for link in self.inbound_links() {
            link.close(STOPS);
        }
        shared.addresses.close(STOPS);
    }

    fn target(&self, node: NodeId) -> Option<Arc<DialTarget>> {
        self.shared.targets.lock().get(&node).cloned()
    }
}

/// The close reason sent to peers at shutdown.
const STOPS: &str = "the node is shutting down";

impl Transport for Peers {
    fn caller_incarnation(&self, node: NodeId) -> Option<Uuid> {
        self.inbound_link(node).map(|link| link.peer().hello.incarnation)
    }

    fn call(
        &self,
        to: NodeId,
        kind: u8,
        payload: Bytes,
        timeout: Duration,
    ) -> BoxFuture<Result<Bytes, CallError>> {
        let target = self.target(to);
        Box::pin(async move {
            let target = target.ok_or(CallError::UnknownNode(to))?;
            if let Some(link) = target.open_link() {
                return link.call(kind, payload, timeout).await;
            }
            let deadline = Instant::now() + timeout;
            let link = target.link(deadline).await?;
            link.call(kind, payload, deadline.saturating_duration_since(Instant::now())).await
        })
    }
}

impl PeersShared {
    /// See [`Peers::set_addresses`].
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

    pub(crate) fn hello(&self) -> Hello {
        self.me.lock().clone()
    }

    /// Returns the inter-broker authentication settings.
    pub(crate) fn secret(&self) -> Arc<ClusterSecret> {
        self.secret.lock().clone()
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

    /// Builds the hello for the next dial.
    pub(crate) fn greeting(&self, expected: Option<NodeId>) -> Greeting {
        let dial = self.dials.fetch_add(1, Ordering::Relaxed) + 1;
        Greeting { hello: self.hello(), expected, dial, claim: AuthClaim::default() }
    }

    /// Whether a link on which this node sent the hello `sent` must close, because this node's identity has changed.
    pub(crate) fn contradicts(&self, sent: &Hello, theirs: &Hello) -> bool {
        contradicts(sent, &self.hello(), theirs)
    }

    pub(crate) fn new_link(&self, hello: Hello, address: SocketAddr, is_encrypted: bool) -> Arc<LinkShared> {
        let link = self.links.fetch_add(1, Ordering::Relaxed) + 1;
        LinkShared::new(PeerInfo { hello, address, is_encrypted, link }, self.settings.queued_bytes_max)
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::SeqCst)
    }

    /// Registers an inbound link. Returns the earlier link of the same node, if that has to end first. An
    /// error means that this link must not exist.
    pub(crate) fn register_inbound(
        &self,
        link: &InboundLink,
        dial: u64,
    ) -> Result<Option<InboundLink>, RejectionCode> {
        let mut inbound = self.inbound.lock();
        if self.is_closed() {
            return Err(RejectionCode::Stopping);
        }
        if !link.is_lasting() {
            inbound.passing.insert(link.id(), link.clone());
            return Ok(None);
        }
        let hello = &link.peer().hello;
        if let Some((earlier, earlier_dial)) = inbound.lasting.get(&hello.node_id) {
            if earlier.peer().hello.incarnation == hello.incarnation && *earlier_dial > dial {
                return Err(RejectionCode::Superseded);
            }
            return Ok(Some(earlier.clone()));
        }
        inbound.lasting.insert(hello.node_id, (link.clone(), dial));
        Ok(None)
    }

    pub(crate) fn unregister_inbound(&self, link: &InboundLink) {
        {
            let mut inbound = self.inbound.lock();
            inbound.passing.remove(&link.id());
            let node = link.peer().node();
            if inbound.lasting.get(&node).is_some_and(|(registered, _)| registered.id() == link.id()) {
                inbound.lasting.remove(&node);
            }
        }
        self.inbound_changed.notify_waiters();
    }

    /// Dials `node` immediately: it has connected to this node, so the dial will probably succeed.
    pub(crate) fn nudge(&self, node: NodeId) {
        if let Some(target) = self.targets.lock().get(&node) {
            target.nudge();
        }
    }

    /// Removes a closed transient link.
    pub(crate) async fn forget_address(&self, address: &str, link: &Arc<LinkShared>) {
        self.addresses.forget(address, link).await;
    }

    pub(crate) fn rejected(&self, address: SocketAddr, problem: &str) {
        self.log.warn(&format!("rejected a peer connection from {}", address.ip()), problem);
        let mut list = self.rejected.lock();
        list.retain(|(other, line, _)| other.ip() != address.ip() || line != problem);
        if list.len() >= REJECTED_MAX {
            list.pop_front();
        }
        list.push_back((address, problem.to_owned(), Instant::now()));
    }
}

/// Whether a link must close: this node presented itself to the peer (`theirs`) as `sent`, but is `now` a different
/// node or in a different cluster.
fn contradicts(sent: &Hello, now: &Hello, theirs: &Hello) -> bool {
    let is_another = sent.node_id != now.node_id || sent.directory != now.directory;
    let left_cluster = !sent.cluster_id.is_zero() && sent.cluster_id != now.cluster_id;
    is_another || left_cluster || now.is_of_another_cluster(theirs)
}

fn inbound_status(link: &InboundLink) -> InboundStatus {
    let (received_bytes, sent_bytes) = link.counted_bytes();
    InboundStatus {
        hello: link.peer().hello.clone(),
        address: link.peer().address,
        open_for: link.shared().opened_at.elapsed(),
        received_bytes,
        sent_bytes,
    }
}
