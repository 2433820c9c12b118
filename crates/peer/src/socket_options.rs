//! The options of every socket between nodes.

use tokio::net::TcpStream;

/// The limit on unsent bytes in the kernel for a link: 256 KiB. Without it, megabytes of bulk data could delay a
/// response on a slow network.
#[cfg(target_os = "linux")]
const NOT_SENT_BYTES_MAX: u32 = 256 << 10;

/// Sets the options. If one cannot be set, links are slower but work.
pub(crate) fn set(socket: &TcpStream) {
    // Small frames are latency-sensitive.
    let _ = socket.set_nodelay(true);
    #[cfg(target_os = "linux")]
    let _ = socket2::SockRef::from(socket).set_tcp_notsent_lowat(NOT_SENT_BYTES_MAX);
}
