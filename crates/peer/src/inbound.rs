//! The owner's handle of a link that another node dialled.

use std::fmt;
use std::sync::Arc;

use chronik_base::Chunk;

use crate::bulk_source::BulkSource;
use crate::error::{LinkEnd, SendError};
use crate::link_shared::LinkShared;
use crate::out_frame::OutFrame;
use crate::peer_info::PeerInfo;

/// A link that another node dialled. Clones are handles of the same link, and do not keep it open.
#[derive(Clone)]
pub struct InboundLink {
    shared: Arc<LinkShared>,
    is_lasting: bool,
}

impl InboundLink {
    pub(crate) fn new(shared: Arc<LinkShared>, is_lasting: bool) -> Self {
        Self { shared, is_lasting }
    }

    pub(crate) fn shared(&self) -> &Arc<LinkShared> {
        &self.shared
    }

    /// Returns the link id, which is unique within this process and increasing.
    pub fn id(&self) -> u64 {
        self.shared.peer.link
    }

    /// The node that dialled.
    pub fn peer(&self) -> &PeerInfo {
        &self.shared.peer
    }

    /// True for the one persistent link that a node keeps open to this node. False for a transient link from a node
    /// that knows only this node's address ([`Peers::call_address`](crate::Peers::call_address)).
    pub fn is_lasting(&self) -> bool {
        self.is_lasting
    }

    /// Queues a small message to the node that dialled. Such messages keep their order, and go out before
    /// bulk from the source.
    ///
    /// # Errors
    /// See [`SendError`].
    pub fn send(&self, kind: u8, chunks: Vec<Chunk>) -> Result<(), SendError> {
        self.shared.send(OutFrame::new(kind, chunks).into_outgoing())
    }

    /// Sets or replaces the bulk source, and polls it. The link drops the source when it closes.
    pub fn set_source(&self, source: Arc<dyn BulkSource>) {
        self.shared.set_source(source);
    }

    /// Makes the link poll its source again. Cheap, and callable from any thread. Concurrent calls are coalesced.
    pub fn wake(&self) {
        self.shared.wake_source();
    }

    /// Closes the link. The other node will dial again.
    pub fn close(&self, reason: &'static str) {
        self.shared.close(LinkEnd::Ours(reason));
    }

    /// Returns the duration of the silence in milliseconds if the link timed out. Returns 0 while it is open, or if it
    /// closed for another reason.
    pub fn silent_ms(&self) -> u64 {
        self.shared.silent_ms()
    }

    /// Whether messages are still accepted.
    pub fn is_open(&self) -> bool {
        self.shared.is_open()
    }

    /// Bytes of small messages that wait to be sent.
    pub fn queued_bytes(&self) -> usize {
        self.shared.queued_bytes()
    }

    /// Bytes received and sent since the link began.
    pub fn counted_bytes(&self) -> (u64, u64) {
        self.shared.counted()
    }
}

impl fmt::Debug for InboundLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "InboundLink({} from node {})", self.id(), self.peer().node())
    }
}
