//! Errors of inter-broker connections, each with a one-line message.

use chronik_base::{CallError, NodeId, Uuid};
use chronik_identity::Conflict;

use crate::frame::{FrameError, PAYLOAD_BYTES_MAX, PROTOCOL_VERSION};

/// Why a node cannot be reached at an address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DialError {
    /// The address is not of the form `HOST:PORT`, or its host has no address.
    #[error("cannot resolve {address} ({problem}): correct the address or the DNS configuration")]
    Unresolved {
        /// The address.
        address: String,
        /// The resolver's error.
        problem: String,
    },
    /// No process is listening at the address.
    #[error(
        "no process is listening at {address} (connection refused): start the node there, or correct \
         the address"
    )]
    Refused {
        /// The address.
        address: String,
    },
    /// The connection failed for another reason.
    #[error("{address} is unreachable ({problem}): check the network, firewalls and the address")]
    Unreachable {
        /// The address.
        address: String,
        /// The OS error, or the timeout.
        problem: String,
    },
    /// The program there does not speak this protocol.
    #[error("the service at {address} is not a Chronik node: it {what}; correct the address")]
    NotChronik {
        /// The address.
        address: String,
        /// The observed behaviour.
        what: String,
    },
    /// The connection was accepted, but no hello arrived.
    #[error(
        "{address} accepted the connection but sent nothing for {waited_ms} ms: check whether the \
         process is paused or overloaded"
    )]
    Silent {
        /// The address.
        address: String,
        /// The timeout, in milliseconds.
        waited_ms: u64,
    },
    /// The peer is not the expected node.
    #[error("{address} is node {found}, not node {expected}: correct the address or the node's id")]
    WrongNode {
        /// The address.
        address: String,
        /// The expected node.
        expected: NodeId,
        /// The node that responded.
        found: NodeId,
    },
    /// A node of another cluster.
    #[error(
        "{address} belongs to cluster {theirs}, this node to {ours}: a node cannot be in two clusters; \
         correct the address, or compare the clusters before you delete any data \
         (docs/guides/scaling.md#two-clusters)"
    )]
    OtherCluster {
        /// The address.
        address: String,
        /// The peer's cluster.
        theirs: Uuid,
        /// The cluster of this node.
        ours: Uuid,
    },
    /// A node that speaks another version of the protocol.
    #[error(
        "{address} uses version {theirs} of the peer protocol, this node version {PROTOCOL_VERSION}: \
         upgrade the older of the two"
    )]
    Version {
        /// The address.
        address: String,
        /// The version that the other node speaks.
        theirs: u8,
    },
    /// The address leads to this node itself.
    #[error("{address} is this node itself: correct the address, or remove it")]
    Myself {
        /// The address.
        address: String,
    },
    /// Another node that has this node's id.
    #[error(
        "the node at {address} has the same id as this node ({node}): give one of the two a different id"
    )]
    SameNodeId {
        /// The address.
        address: String,
        /// The id of both.
        node: NodeId,
    },
    /// The peer did not authenticate with the cluster secret.
    #[error(
        "the node at {address} did not authenticate with the cluster secret: upgrade it if it runs an \
         earlier version, and set cluster.secret.file on it"
    )]
    Unauthenticated {
        /// The address.
        address: String,
    },
    /// The peer's certificate was not accepted, and there is no secret.
    #[error(
        "the node at {address} {problem}: check tls.certificate there, and ssl.truststore.location and cluster.principals here"
    )]
    Uncertified {
        /// The address.
        address: String,
        /// The certificate error.
        problem: String,
    },
    /// A node that does not encrypt.
    #[error(
        "the node at {address} does not encrypt inter-broker traffic, but this node requires it \
         (cluster.encryption = required): upgrade that node if it runs an earlier version, or set \
         cluster.encryption = preferred on it"
    )]
    Unencrypted {
        /// The address.
        address: String,
    },
    /// The other node is connected to a different process with this node's id.
    #[error("the node at {} rejected this process: {}", .0.address, .0.problem)]
    Rejected(Rejection),
    /// The responding process is not admitted, because a different one has its node id.
    #[error("the process at {address} is not admitted: {problem}")]
    NotAdmitted {
        /// The address.
        address: String,
        /// The cause.
        problem: String,
    },
    /// The only known address of the node is from before the cluster was copied or moved.
    #[error(
        "its stored address is from before the cluster was copied or moved, and is not dialled: start it with an address of this cluster in peers or join, or add its address to peers or join here"
    )]
    FormerAddress,
    /// The peer rejected this connection.
    #[error("the node at {address} rejected the connection: {problem}")]
    Declined {
        /// The address.
        address: String,
        /// The peer's error message.
        problem: String,
    },
}

/// Why a message was not accepted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SendError {
    /// There is no connection to the node.
    #[error("there is no connection to node {node}: {problem}")]
    Disconnected {
        /// The node.
        node: NodeId,
        /// The connection error.
        problem: String,
    },
    /// The send queue is full. The message was dropped, and the connection stays open. A sender that cannot resend a
    /// message that the peer relies on must close the connection.
    #[error(
        "the send queue for node {node} is full: {queued_bytes} bytes are queued, and the limit is {limit}"
    )]
    QueueFull {
        /// The node.
        node: NodeId,
        /// The queued bytes.
        queued_bytes: usize,
        /// The queue limit ([`PeersOptions::queued_bytes_max`](crate::PeersOptions)).
        limit: usize,
    },
    /// The message is larger than the peer accepts.
    #[error("a message of {bytes} bytes exceeds the limit of {PAYLOAD_BYTES_MAX}")]
    TooLarge {
        /// Bytes of the payload.
        bytes: usize,
    },
}

/// Why a connection between nodes ended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LinkEnd {
    /// The other node closed it, or its process ended.
    #[error("the other node closed the connection")]
    Closed,
    /// The other node gave a reason and closed the connection.
    #[error("the other node ended the connection: {0}")]
    Ended(String),
    /// The socket failed.
    #[error("the connection failed: {0}")]
    Socket(String),
    /// Nothing was received for too long.
    #[error(
        "no data received for {silent_ms} ms: the network is partitioned, or the remote process is paused"
    )]
    Silent {
        /// The duration of the silence, in milliseconds.
        silent_ms: u64,
    },
    /// The other side sent bytes that are not a valid frame.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// The peer sent a frame that is not allowed in this state or direction.
    #[error("the other node sent an unexpected frame: {0}")]
    UnexpectedFrame(String),
    /// A later connection of the same node replaced it.
    #[error("replaced by a newer connection from the same node")]
    Replaced,
    /// This node no longer needs it.
    #[error("this node closed the connection: {0}")]
    Ours(&'static str),
    /// The source returned a frame that is larger than the other side accepts.
    #[error("an outgoing frame of {bytes} bytes exceeds the limit of {PAYLOAD_BYTES_MAX}")]
    TooLarge {
        /// Bytes of its payload.
        bytes: usize,
    },
    /// The task that served it was stopped.
    #[error("the connection's task was stopped")]
    Stopped,
}

/// The error of a call by address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressCallError {
    /// The connection failed.
    #[error(transparent)]
    Dial(#[from] DialError),
    /// The call failed.
    #[error(transparent)]
    Call(#[from] CallError),
    /// There was no connection within the time limit.
    #[error("timed out connecting to {address} after {waited_ms} ms")]
    TimedOut {
        /// The address.
        address: String,
        /// The timeout, in milliseconds.
        waited_ms: u64,
    },
}

/// Another node has rejected this process, because a different one has its node id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    /// The address of the rejecting node.
    pub address: String,
    /// That node's view of the id conflict.
    pub conflict: Conflict,
    /// The cause and the remedy, in one line.
    pub problem: String,
}

/// A hello or rejection that cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot decode the peer's {0}")]
pub(crate) struct MalformedField(pub(crate) &'static str);
