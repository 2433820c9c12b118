//! Inter-broker connections: one per direction for each pair of nodes, on the client port.
//!
//! Node A dials B. The connection A→B carries A's calls and their responses, A's messages to B, and B's replies to
//! those. For its own calls, B dials A. [`Peers`] maintains these connections, reconnects when they fail, and reports
//! their errors. `docs/internals/peer-protocol.md` specifies the wire format.
//!
//! ```text
//!  Transport::call, send ──► LinkShared (queue) ──►┐                ┌──► PeerHandler::call, message, reply_message
//!  InboundLink::send, wake ─► BulkSource::next ───►┴ PeerLink: task ┴──► responses to waiting callers
//! ```
//!
//! Queued frames (calls, responses, messages, heartbeats) have priority over bulk data from a [`BulkSource`]. The
//! source is polled only when the socket has room. So memory is bounded by the data being written, and bulk data delays
//! a heartbeat by at most one frame.
//!
//! If the cluster has a secret ([`ClusterSecret`]), both sides authenticate before the acceptor sends its hello or
//! accepts any other frame. If both support TLS, they encrypt the connection first.

mod accept;
mod admission;
mod bulk_source;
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
mod network;
mod out_frame;
mod outbound;
mod output;
mod peer_info;
mod peers;
mod peers_shared;
mod proof;
mod read_ahead;
mod reader;
mod routes;
mod secret;
mod send_queue;
mod settings;
mod socket_options;
mod status;
mod target;

pub use bulk_source::BulkSource;
pub use chronik_identity::NodeRegistration;
pub use error::{AddressCallError, DialError, LinkEnd, Rejection, SendError};
pub use file_copier::FileCopier;
pub use file_sender::FileSender;
pub use frame::{
    BULK_FRAME_BYTES, FrameError, GREETING_BYTES_MAX, HEADER_BYTES, MAGIC, PAYLOAD_BYTES_MAX,
    PROTOCOL_VERSION,
};
pub use handler::{PeerEvent, PeerHandler};
pub use hello::Hello;
pub use inbound::InboundLink;
pub use network::{PeerNetwork, PeerStream};
pub use out_frame::OutFrame;
pub use peer_info::PeerInfo;
pub use peers::{Peers, PeersOptions};
pub use read_ahead::ReadAhead;
pub use reader::count_frames;
pub use routes::PersistAddresses;
pub use secret::{ClusterSecret, UnusableSecret};
pub use send_queue::SendQueue;
pub use settings::PeerSettings;
pub use status::{DialState, InboundStatus, PeerLinkStatus, RejectedConnection};
