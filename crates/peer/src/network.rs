//! Connections other than TCP, for the simulation.

use std::io;
use std::net::SocketAddr;

use chronik_base::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};

/// A connection of a [`PeerNetwork`]. It carries neither TLS nor file ranges.
pub trait PeerStream: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

/// Opens the connections to other nodes, in place of TCP.
pub trait PeerNetwork: Send + Sync {
    /// Connects to an address. The error `ConnectionRefused` means that no process listens there.
    fn connect(&self, address: SocketAddr) -> BoxFuture<io::Result<Box<dyn PeerStream>>>;
}
