//! Identifies the other end of a link.

use std::net::SocketAddr;

use chronik_base::NodeId;

use crate::hello::Hello;

/// The other end of a link.
#[derive(Clone, Debug)]
pub struct PeerInfo {
    /// The peer's hello.
    pub hello: Hello,
    /// The address of its socket. For an accepted link that is not where it listens.
    pub address: SocketAddr,
    /// Whether the connection uses TLS.
    pub is_encrypted: bool,
    /// The link id, unique within this process and increasing.
    pub link: u64,
}

impl PeerInfo {
    /// The other node's id.
    pub fn node(&self) -> NodeId {
        self.hello.node_id
    }
}
