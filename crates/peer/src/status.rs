//! The status of the connections.

use std::net::SocketAddr;
use std::time::Duration;

use chronik_base::NodeId;

use crate::error::DialError;
use crate::hello::Hello;

/// The state of the link that this node dials to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DialState {
    /// A connection is being made.
    Dialling,
    /// The handshake has completed.
    Connected,
    /// The last attempt or connection failed; a retry follows soon.
    Waiting,
}

/// One node that this node dials.
#[derive(Clone, Debug)]
pub struct PeerLinkStatus {
    /// The node.
    pub node: NodeId,
    /// Where it is dialled; empty if only a former address is known.
    pub address: String,
    /// The state of that link.
    pub state: DialState,
    /// For how long it has been connected or disconnected. Failed tries don't restart this time.
    pub state_for: Duration,
    /// Why the last try failed or the last connection broke, in one line; `None` while connected.
    pub problem: Option<String>,
    /// The error of the last dial, if it failed.
    pub dial_error: Option<DialError>,
    /// Whether the connection is encrypted; `None` if there is none.
    pub is_encrypted: Option<bool>,
    /// Failed attempts since the last connection.
    pub failed_dials: u64,
    /// The node's last hello.
    pub hello: Option<Hello>,
    /// Bytes received and sent on this link, over all its connections.
    pub received_bytes: u64,
    /// See [`PeerLinkStatus::received_bytes`].
    pub sent_bytes: u64,
    /// The link that the node dials to this node, if there is one.
    pub inbound: Option<InboundStatus>,
}

/// A link that another node dialled.
#[derive(Clone, Debug)]
pub struct InboundStatus {
    /// The node's hello.
    pub hello: Hello,
    /// The address of its socket.
    pub address: SocketAddr,
    /// How long the link has been open.
    pub open_for: Duration,
    /// Bytes received and sent on this link.
    pub received_bytes: u64,
    /// See [`InboundStatus::received_bytes`].
    pub sent_bytes: u64,
}

/// A connection that this node rejected.
#[derive(Clone, Debug)]
pub struct RejectedConnection {
    /// The source address.
    pub address: SocketAddr,
    /// The reason, in one line.
    pub problem: String,
    /// The time since the rejection.
    pub ago: Duration,
}
