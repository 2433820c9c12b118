//! The request that `chronik health` sends.
//!
//! A container's health check has no client certificate, so a listener that requires TLS serves this one request in
//! plaintext, and only to its own host. Any other plaintext request is rejected there, also for the same routes.

use std::net::SocketAddr;

/// The length of the longest [`HealthProbe::request`], at most.
pub(crate) const PROBE_BYTES_MAX: usize = 128;

/// One of the routes under `/health/`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HealthProbe {
    /// The process runs.
    Live,
    /// The node can serve all requests.
    Ready,
    /// The node is ready, and its replicas and metadata are in sync.
    InSync,
}

impl HealthProbe {
    /// Returns the complete HTTP request.
    pub fn request(self) -> String {
        let route = match self {
            Self::Live => "live",
            Self::Ready => "ready",
            Self::InSync => "in-sync",
        };
        format!(
            "GET /health/{route} HTTP/1.1\r\nHost: localhost\r\nUser-Agent: chronik-health\r\nConnection: close\r\n\r\n"
        )
    }
}

/// Whether a connection's first bytes are exactly a [`HealthProbe::request`].
pub(crate) fn is_request(bytes: &[u8]) -> bool {
    let all = [HealthProbe::Live, HealthProbe::Ready, HealthProbe::InSync];
    all.iter().any(|probe| probe.request().as_bytes() == bytes)
}

/// Whether a connection from `peer` to `local` stays on this host.
pub(crate) fn is_same_host(peer: SocketAddr, local: SocketAddr) -> bool {
    let peer = peer.ip().to_canonical();
    peer.is_loopback() || peer == local.ip().to_canonical()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_exact_request_is_a_probe() {
        let request = HealthProbe::InSync.request();
        assert!(is_request(request.as_bytes()) && request.len() < PROBE_BYTES_MAX);
        assert!(!is_request(format!("{request}GET /metrics HTTP/1.1\r\n\r\n").as_bytes()));
        assert!(!is_request(request.replace("chronik-health", "curl").as_bytes()));
    }

    #[test]
    fn other_hosts_are_recognised() {
        let is_same = |peer: &str, local: &str| is_same_host(peer.parse().unwrap(), local.parse().unwrap());
        assert!(is_same("127.0.0.1:5000", "127.0.0.2:9092"));
        assert!(is_same("10.0.0.1:5000", "[::ffff:10.0.0.1]:9092"));
        assert!(!is_same("10.0.0.2:5000", "10.0.0.1:9092"));
    }
}
