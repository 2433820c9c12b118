//! The errors between nodes, with one clear line for each.

use chronik_base::{CallError, NodeId, Uuid};

use crate::frame::{FrameError, PAYLOAD_BYTES_MAX, PROTOCOL_VERSION};
use crate::status::Rejection;

/// Why a node can't be reached at an address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DialError {
    /// The address is not of the form `HOST:PORT`, or its host has no address.
    #[error("cannot resolve {address} ({problem}): correct the address or the DNS configuration")]
    Unresolved {
        /// The address.
        address: String,
        /// What the resolver said.
        problem: String,
    },
    /// Nothing listens there.
    #[error(
        "no process is listening at {address} (connection refused): start the node there, or correct \
         the address"
    )]
    Refused {
        /// The address.
        address: String,
    },
    /// There is no connection, for another reason.
    #[error("{address} is unreachable ({problem}): check the network, firewalls and the address")]
    Unreachable {
        /// The address.
        address: String,
        /// The system's error, or how long this node waited.
        problem: String,
    },
    /// The program there does not speak this protocol.
    #[error("the service at {address} is not a Chronik node: it {what}; correct the address")]
    NotChronik {
        /// The address.
        address: String,
        /// What it did instead.
        what: String,
    },
    /// The connection was accepted, but no greeting came.
    #[error(
        "{address} accepted the connection but sent nothing for {waited_ms} ms: check whether the \
         process is paused or overloaded"
    )]
    Silent {
        /// The address.
        address: String,
        /// The time it was given, in milliseconds.
        waited_ms: u64,
    },
    /// Another node answered than the expected one.
    #[error("{address} is node {found}, not node {expected}: correct the address or the node's id")]
    WrongNode {
        /// The address.
        address: String,
        /// The node that was meant.
        expected: NodeId,
        /// The node that answered.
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
        /// The cluster of the node that answered.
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
    /// This very node.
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
    /// A node that did not prove that it knows the cluster's secret.
    #[error(
        "the node at {address} did not authenticate with the cluster secret: upgrade it if it runs an \
         earlier version, and set cluster.secret.file on it"
    )]
    Unauthenticated {
        /// The address.
        address: String,
    },
    /// A node that is not known by its certificate, where there is no secret.
    #[error(
        "the node at {address} {problem}: check tls.certificate there, and ssl.truststore.location and cluster.principals here"
    )]
    Uncertified {
        /// The address.
        address: String,
        /// What is wrong with its certificate.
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
    /// The process that answered is not admitted, because a different one has its node id.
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
    /// The other node refused this connection.
    #[error("the node at {address} rejected the connection: {problem}")]
    Declined {
        /// The address.
        address: String,
        /// Its words.
        problem: String,
    },
}

/// Why a message was not accepted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SendError {
    /// There is no connection to the node; the text says why.
    #[error("there is no connection to node {node}: {problem}")]
    Disconnected {
        /// The node.
        node: NodeId,
        /// What is wrong with the connection.
        problem: String,
    },
    /// Too many bytes wait to be sent. The message was dropped; the connection stays. Whoever can't repeat the
    /// message, and has the other side count on it, ends the connection.
    #[error(
        "the send queue for node {node} is full: {queued_bytes} bytes are queued, and the limit is {limit}"
    )]
    QueueFull {
        /// The node.
        node: NodeId,
        /// Bytes that wait.
        queued_bytes: usize,
        /// The most bytes that may wait ([`PeersOptions::queued_bytes_max`](crate::PeersOptions)).
        limit: usize,
    },
    /// It is larger than the other side accepts.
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
        /// For how long, in milliseconds.
        silent_ms: u64,
    },
    /// The other side sent bytes that are not a valid frame.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// The other side sent a frame that is not allowed there.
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

/// Why a call to an address gave no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressCallError {
    /// No connection came about.
    #[error(transparent)]
    Dial(#[from] DialError),
    /// The node there gave no answer.
    #[error(transparent)]
    Call(#[from] CallError),
    /// There was no connection within the time limit.
    #[error("timed out connecting to {address} after {waited_ms} ms")]
    TimedOut {
        /// The address.
        address: String,
        /// The time that was given, in milliseconds.
        waited_ms: u64,
    },
}
