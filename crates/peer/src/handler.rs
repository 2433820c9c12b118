//! The interface between the connections and their owner.

use std::task::{Context, Poll};

use bytes::Bytes;
use chronik_base::{BoxFuture, NodeId};

use crate::inbound::InboundLink;
use crate::peer_info::PeerInfo;

/// A change of the link that this node dials.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerEvent {
    /// The handshake has completed.
    Connected,
    /// The connection is gone.
    Disconnected,
    /// The node's address refuses connections: its process is not running. Reported at each attempt.
    Refused,
}

/// The owner of the connections. All methods run on a link's task and must not block; only the future that
/// [`PeerHandler::call`] returns may be slow.
pub trait PeerHandler: Send + Sync + 'static {
    /// Handles a call from node `from`. Calls run concurrently, and responses are sent as they complete. The caller
    /// receives an error as [`CallError::Refused`](chronik_base::CallError). Return an error for an unknown kind too.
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

    /// Polls whether a message of this kind can be accepted. If not, reading from that link pauses until the waker of
    /// `cx` is called, which applies TCP backpressure. Calls and responses behind the message wait too.
    fn poll_ready(&self, from: &PeerInfo, kind: u8, cx: &mut Context<'_>) -> Poll<()> {
        let _ = (from, kind, cx);
        Poll::Ready(())
    }

    /// Called after all messages of one read have been delivered.
    fn end_of_read(&self, from: &PeerInfo) {
        let _ = from;
    }

    /// Called when an inbound handshake has completed. The node's messages follow.
    fn accepted(&self, link: &InboundLink) {
        let _ = link;
    }

    /// Called when an inbound link has closed. It delivers nothing more.
    fn closed(&self, link: &InboundLink) {
        let _ = link;
    }

    /// The state of the link that this node dials to `node` changed.
    fn event(&self, node: NodeId, event: PeerEvent) {
        let _ = (node, event);
    }
}
