//! Detects the protocol from a connection's first bytes, and provides the errors for unsupported protocols.

use std::time::Duration;

use chronik_broker::CloseReason;
use chronik_protocol::{FirstBytes, first_bytes};
use tokio::net::TcpStream;

use crate::probe;

/// The setting that enables the PROXY protocol.
pub(crate) const PROXY_SETTING: &str = "proxy.protocol.trusted.addresses";

/// The first bytes of a PROXY protocol header of version 1 and of version 2.
const PROXY_SIGNATURES: [&[u8]; 2] = [b"PROX", b"\r\n\r\n"];

/// The protocol that a connection's first bytes belong to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum DetectedProtocol {
    /// Too few bytes to decide.
    Undecided,
    /// A Kafka protocol request.
    Kafka,
    /// An HTTP request.
    Http,
    /// A TLS handshake.
    Tls,
    /// The peer protocol.
    Peer,
    /// None of these.
    Refused(CloseReason),
}

/// Detects the protocol of a connection that accepts requests of up to `request_bytes_max` bytes.
pub(crate) fn detect_protocol(bytes: &[u8], request_bytes_max: usize) -> DetectedProtocol {
    if let Some(reason) = unexpected_proxy_header(bytes) {
        return DetectedProtocol::Refused(reason);
    }
    let limit = u32::try_from(request_bytes_max).unwrap_or(u32::MAX);
    match first_bytes(bytes, limit) {
        FirstBytes::TooFew => DetectedProtocol::Undecided,
        FirstBytes::Kafka { .. } => DetectedProtocol::Kafka,
        FirstBytes::Http => DetectedProtocol::Http,
        FirstBytes::Peer => DetectedProtocol::Peer,
        FirstBytes::TlsClientHello => DetectedProtocol::Tls,
        FirstBytes::Unknown { length } => DetectedProtocol::Refused(CloseReason {
            kind: "unrecognised protocol: neither Kafka nor HTTP",
            detail: format!(
                "the first bytes are \"{}\"; as a Kafka request length they would be {length}, but the \
                 valid range is 10 to {limit} (socket.request.max.bytes)",
                bytes.get(..4).unwrap_or(bytes).escape_ascii()
            ),
        }),
    }
}

/// Whether a connection begins with a PROXY protocol header.
pub(crate) fn is_proxy_header(bytes: &[u8]) -> bool {
    PROXY_SIGNATURES.iter().any(|signature| bytes.starts_with(signature))
}

/// The rejection of a connection that begins with a PROXY protocol header where none is expected.
fn unexpected_proxy_header(bytes: &[u8]) -> Option<CloseReason> {
    is_proxy_header(bytes).then(|| CloseReason {
        kind: "PROXY protocol header from an untrusted address",
        detail: format!("if this is your load balancer, add its address to {PROXY_SETTING}"),
    })
}

/// The rejection of a plaintext client on a listener that requires TLS.
pub(crate) fn tls_is_required() -> CloseReason {
    CloseReason {
        kind: "the client does not use TLS",
        detail: "tls.required is set: set security.protocol=SSL or SASL_SSL in the client, or use https:// \
                 instead of http://"
            .to_owned(),
    }
}

/// Peeks at a connection's first bytes. Returns none if nothing arrives within `limit`.
pub(crate) async fn peek(stream: &TcpStream, limit: Duration) -> Vec<u8> {
    let mut bytes = vec![0; probe::PROBE_BYTES_MAX];
    let peeked = tokio::time::timeout(limit, stream.peek(&mut bytes)).await;
    bytes.truncate(peeked.ok().and_then(Result::ok).unwrap_or(0));
    bytes
}

/// Whether a connection's first bytes are a request for a probe under `/health/`.
pub(crate) fn is_health_probe(bytes: &[u8]) -> bool {
    bytes.starts_with(b"GET /health/") || bytes.starts_with(b"HEAD /health/")
}
