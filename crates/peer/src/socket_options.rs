//! The options of every socket between nodes.

use std::os::fd::AsFd;

use tokio::net::TcpStream;

/// The limit on unsent bytes in the kernel for a link: 256 KiB. Without it, megabytes of bulk data could delay a
/// response on a slow network.
const NOT_SENT_BYTES_MAX: usize = 256 << 10;

/// Sets the options. If one cannot be set, links are slower but work.
pub(crate) fn set(socket: &TcpStream) {
    // Small frames are latency-sensitive.
    let _ = socket.set_nodelay(true);
    let _ = chronik_platform::limit_unsent_bytes(socket.as_fd(), NOT_SENT_BYTES_MAX);
}
