//! All connections of a node to other nodes.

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
use crate::admission::PeerAdmission;
use crate::by_address::Addresses;
use crate::dial::dial;
use crate::error::{AddressCallError, DialError, Rejection, SendError};
use crate::handler::PeerHandler;
use crate::hello::Hello;
use crate::inbound::InboundLink;
use crate::link_shared::LinkShared;
use crate::link_socket::LinkSocket;
use crate::log_limit::PeerLogLimiter;
use crate::network::{PeerNetwork, PeerStream};
use crate::out_frame::OutFrame;
use crate::peers_shared::{PeersShared, contradicts};
use crate::routes::{PeerRoutes, PersistAddresses};
use crate::secret::ClusterSecret;
use crate::settings::PeerSettings;
use crate::status::{InboundStatus, PeerLinkStatus, RejectedConnection};
use crate::target::DialTarget;

/// The maximum number of TLS handshakes computed concurrently. Few nodes connect, but unauthenticated clients can start
/// a handshake too.
const HANDSHAKES_MAX: usize = 1;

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

/// A node's connections to other nodes. Clones are handles of the same connections.
#[derive(Clone)]
pub struct Peers {
    shared: Arc<PeersShared>,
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

    /// Whether this process has found that the cluster was copied or moved as a whole.
    pub fn is_newly_relocated(&self) -> bool {
        self.shared.routes.is_newly_relocated.load(std::sync::atomic::Ordering::Acquire)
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
