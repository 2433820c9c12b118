//! The interface between the connections and their owner.

use std::net::SocketAddr;
use std::task::{Context, Poll};

use bytes::Bytes;
use chronik_base::{BoxFuture, NodeId};

use crate::hello::Hello;
use crate::inbound::InboundLink;
use crate::out_frame::OutFrame;

/// The other end of a link.
#[derive(Clone, Debug)]
pub struct PeerInfo {
    /// Its greeting.
    pub hello: Hello,
    /// The address of its socket. For an accepted link that is not where it listens.
    pub address: SocketAddr,
    /// Whether others on the way can read what both say.
    pub is_encrypted: bool,
    /// Tells links of this process apart; a later link has a larger number.
    pub link: u64,
}

impl PeerInfo {
    /// The other node's id.
    pub fn node(&self) -> NodeId {
        self.hello.node_id
    }
}

/// A change of the link that this node dials.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerEvent {
    /// There is a connection, and both sides have greeted.
    Connected,
    /// The connection is gone.
    Disconnected,
    /// The node's address refuses connections: its process is not running. Reported at each try.
    Refused,
}

/// The owner of the connections. All methods run on a link's task and must be quick; only the future that
/// [`Handler::call`] returns may take its time.
pub trait Handler: Send + Sync + 'static {
    /// Answers a call of node `from`. Several run at once, and answers go out as they are ready. The caller
    /// gets an error as [`CallError::Refused`](chronik_base::CallError). Return one also for an unknown kind.
    fn call(&self, from: &PeerInfo, kind: u8, payload: Bytes) -> BoxFuture<Result<Bytes, String>>;

    /// A message from a node, on the link that it dialled.
    fn message(&self, link: &InboundLink, kind: u8, payload: Bytes) {
        tracing::warn!(kind, node = link.peer().node(), "dropped a peer message of unknown kind");
        drop(payload);
    }

    /// A message from a node, on the link that this node dialled.
    fn reply_message(&self, from: &PeerInfo, kind: u8, payload: Bytes) {
        tracing::warn!(kind, node = from.node(), "dropped a peer message of unknown kind");
        drop(payload);
    }

    /// Whether a message of this kind can be taken now. If not, nothing more is read from that link until the
    /// waker of `cx` is called, so TCP slows the other side down. Calls and answers behind the message wait
    /// too.
    fn poll_ready(&self, from: &PeerInfo, kind: u8, cx: &mut Context<'_>) -> Poll<()> {
        let _ = (from, kind, cx);
        Poll::Ready(())
    }

    /// All messages of one read have been passed on.
    fn end_of_read(&self, from: &PeerInfo) {
        let _ = from;
    }

    /// A node has connected and greeted. Its messages follow.
    fn accepted(&self, link: &InboundLink) {
        let _ = link;
    }

    /// The link of a connected node is gone. Nothing more of it will come.
    fn closed(&self, link: &InboundLink) {
        let _ = link;
    }

    /// The state of the link that this node dials to `node` changed.
    fn event(&self, node: NodeId, event: PeerEvent) {
        let _ = (node, event);
    }
}

/// Bulk data for an accepted link. The link asks for it when its socket can take more and no small message
/// waits.
pub trait Source: Send + Sync + 'static {
    /// The next message, or `None` if there is none now; after that, [`InboundLink::wake`] makes the link ask
    /// again. Runs on the link's task and must be quick: return bytes on disk as a range of a file. A payload
    /// should not exceed [`BULK_FRAME_BYTES`](crate::BULK_FRAME_BYTES).
    fn next(&self) -> Option<OutFrame>;
}
