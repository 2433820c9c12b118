//! Connections between nodes: one for each direction of a pair, on the one port.
//!
//! Node A dials B. The connection A→B carries A's calls and their answers, A's messages to B, and B's replies
//! to those. For its own calls B dials A. [`Peers`] keeps these connections, dials again when they break, and
//! reports the problem of each. `docs/internals/peer-protocol.md` has the bytes.
//!
//! ```text
//!  Transport::call, send ──► LinkShared (queue) ──►┐            ┌──► Handler::call, message, reply_message
//!  InboundLink::send, wake ─► Source::next ───────►┴ Link: task ┴──► answers to who waits
//! ```
//!
//! Queued frames (calls, answers, messages, heartbeats) go before bulk from a [`Source`]. The source is asked
//! only when the socket can take more. So memory is bounded by what is being written, and bulk delays a
//! heartbeat by one frame at most.
//!
//! Where the cluster has a secret ([`ClusterSecret`]), both sides prove that they know it before the acceptor
//! greets. Nothing else is taken from a node before that. If both can, they encrypt the connection first.

mod accept;
mod admission;
mod by_address;
mod dial;
mod error;
mod file_copier;
mod file_sender;
mod frame;
mod handler;
mod hello;
mod inbound;
mod link;
mod link_shared;
mod link_socket;
mod log_limit;
mod out_frame;
mod output;
mod peers;
mod proof;
mod read_ahead;
mod reader;
mod routes;
mod secret;
mod send_queue;
mod socket_options;
mod status;
mod target;

pub use chronik_identity::Registration;
pub use error::{AddressCallError, DialError, LinkEnd, SendError};
pub use file_copier::FileCopier;
pub use file_sender::FileSender;
pub use frame::{
    BULK_FRAME_BYTES, FrameError, GREETING_BYTES_MAX, HEADER_BYTES, MAGIC, PAYLOAD_BYTES_MAX,
    PROTOCOL_VERSION,
};
pub use handler::{Handler, PeerEvent, PeerInfo, Source};
pub use hello::Hello;
pub use inbound::InboundLink;
pub use out_frame::OutFrame;
pub use peers::{PeerSettings, Peers, PeersOptions};
pub use read_ahead::ReadAhead;
pub use reader::count_frames;
pub use routes::PersistAddresses;
pub use secret::{ClusterSecret, UnusableSecret};
pub use send_queue::SendQueue;
pub use status::{InboundStatus, PeerLinkStatus, PeerState, RejectedConnection, Rejection};
