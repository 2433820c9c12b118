//! The state that all connections of a node share.

use std::collections::{HashMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use chronik_base::NodeId;
use chronik_base::sync::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Notify, Semaphore};
use tokio::time::Instant;

use crate::admission::PeerAdmission;
use crate::by_address::Addresses;
use crate::handler::PeerHandler;
use crate::hello::{Greeting, Hello, RejectionCode};
use crate::inbound::InboundLink;
use crate::link_shared::LinkShared;
use crate::log_limit::PeerLogLimiter;
use crate::network::PeerNetwork;
use crate::peer_info::PeerInfo;
use crate::proof::AuthClaim;
use crate::routes::PeerRoutes;
use crate::secret::ClusterSecret;
use crate::settings::PeerSettings;
use crate::target::DialTarget;

/// The number of rejected connections that are remembered.
const REJECTED_MAX: usize = 16;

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
    pub(crate) me: Mutex<Hello>,
    pub(crate) secret: Mutex<Arc<ClusterSecret>>,
    pub(crate) targets: Mutex<HashMap<NodeId, Arc<DialTarget>>>,
    pub(crate) second_addresses: Mutex<Vec<(Option<NodeId>, String)>>,
    pub(crate) inbound: Mutex<Inbound>,
    pub(crate) addresses: Addresses,
    pub(crate) rejected: Mutex<VecDeque<(SocketAddr, String, Instant)>>,
    pub(crate) links: AtomicU64,
    pub(crate) dials: AtomicU64,
    pub(crate) is_closed: AtomicBool,
}

#[derive(Default)]
pub(crate) struct Inbound {
    /// The persistent link of each node, with its dial number.
    pub(crate) lasting: HashMap<NodeId, (InboundLink, u64)>,
    /// Transient links, by link id.
    pub(crate) passing: HashMap<u64, InboundLink>,
}

impl PeersShared {
    pub(crate) fn hello(&self) -> Hello {
        self.me.lock().clone()
    }

    /// Returns the inter-broker authentication settings.
    pub(crate) fn secret(&self) -> Arc<ClusterSecret> {
        self.secret.lock().clone()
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
pub(crate) fn contradicts(sent: &Hello, now: &Hello, theirs: &Hello) -> bool {
    let is_another = sent.node_id != now.node_id || sent.directory != now.directory;
    let left_cluster = !sent.cluster_id.is_zero() && sent.cluster_id != now.cluster_id;
    is_another || left_cluster || now.is_of_another_cluster(theirs)
}
