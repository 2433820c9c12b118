//! The client's connection, as the listener describes it.

use std::net::SocketAddr;
use std::sync::Arc;

use chronik_access::Principal;

/// Information about the client's connection. The listener adds it to each request as an extension.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpPeer {
    /// The client's address.
    pub peer: SocketAddr,
    /// Whether the listener is reachable only from this machine.
    pub is_local: bool,
    /// Whether the connection is encrypted.
    pub is_over_tls: bool,
    /// The principal of the client's certificate, if it presented one.
    pub certified: Option<Arc<Principal>>,
}
