//! The PROXY protocol, versions 1 and 2: a load balancer names the client in a header that precedes everything else.
//!
//! The header is read before the connection is registered, so that every limit applies to the client's address.
//! Exactly the header is consumed; what follows stays in the socket.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use chronik_broker::CloseReason;
use chronik_config::IpRange;
use chronik_protocol::{FirstBytes, first_bytes};
use proxy_header::{ParseConfig, ProxyHeader};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::listener_context::ListenerContext;
use crate::serve::{Origin, admit, canonical};
use crate::sniff::{self, PROXY_SETTING};

/// Enough bytes to recognise a health probe.
const PROBE_BYTES: usize = b"HEAD /health/".len();

/// The largest header, with its TLVs: 4 KiB.
const HEADER_BYTES_MAX: usize = 4_096;

/// How long a header may take: 5 s.
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);

/// Connections of one socket whose header has not arrived yet.
const PENDING_MAX: usize = 64;

/// A pending connection is not displaced before it has had this long: 100 ms. A burst waits in the backlog instead.
const PENDING_GRACE: Duration = Duration::from_millis(100);

/// The interval between peeks while there are too few bytes to recognise the protocol: 20 ms.
const PEEK_INTERVAL: Duration = Duration::from_millis(20);

/// Whether `peer` is a trusted proxy.
pub(crate) fn is_trusted(trusted: &[IpRange], peer: SocketAddr) -> bool {
    trusted.iter().any(|range| range.contains(peer.ip()))
}

/// The connections of one socket whose header is being read. Dropping it closes them.
#[derive(Default)]
pub(crate) struct PendingHeaders {
    tasks: JoinSet<()>,
    by_age: VecDeque<(Instant, AbortHandle)>,
}

impl PendingHeaders {
    /// Reads the header of a connection from a trusted proxy in the background, and admits the connection then.
    pub(crate) async fn add(
        &mut self,
        stream: TcpStream,
        proxy: Origin,
        listener_context: &Arc<ListenerContext>,
    ) {
        loop {
            while self.tasks.try_join_next().is_some() {}
            self.by_age.retain(|(_, task)| !task.is_finished());
            let is_full = self.by_age.len() >= PENDING_MAX;
            let Some((accepted_at, _)) = self.by_age.front().filter(|_| is_full) else { break };
            if timeout_at(*accepted_at + PENDING_GRACE, self.tasks.join_next()).await.is_err()
                && let Some((_, oldest)) = self.by_age.pop_front()
            {
                oldest.abort();
                warn(listener_context, proxy, &too_many());
            }
        }
        let listener_context = listener_context.clone();
        let task = self.tasks.spawn(chronik_tasks::panics::contained_task(async move {
            let mut stream = stream;
            match read_origin(&mut stream, proxy).await {
                Ok(Some(origin)) => {
                    admit(stream, origin, &listener_context);
                }
                Ok(None) => {}
                Err(reason) => warn(&listener_context, proxy, &reason),
            }
        }));
        self.by_age.push_back((Instant::now(), task));
    }
}

fn too_many() -> CloseReason {
    CloseReason {
        kind: "too many connections without a PROXY protocol header",
        detail: format!(
            "{PENDING_MAX} are waiting; have the load balancer send the header as soon as it connects"
        ),
    }
}

fn warn(listener_context: &ListenerContext, proxy: Origin, reason: &CloseReason) {
    let shared = &listener_context.shared;
    if let Some(suppressed) = shared.log_limit.admit(reason.kind, shared.clock.now_ms()) {
        tracing::warn!(proxy = %proxy.peer, %reason, suppressed, "closed a connection from a trusted proxy");
    }
}

/// Reads the header of a connection from a trusted proxy, and returns where the connection really comes from.
/// `None` if the proxy closed the connection first, as a TCP health check does.
///
/// # Errors
/// The header is malformed, too large or late, or it is missing and the connection is neither a health probe nor
/// that of another node.
pub(crate) async fn read_origin(
    stream: &mut TcpStream,
    proxy: Origin,
) -> Result<Option<Origin>, CloseReason> {
    timeout(HEADER_TIMEOUT, read(stream, proxy)).await.unwrap_or_else(|_| {
        Err(CloseReason {
            kind: "no complete PROXY protocol header in time",
            detail: format!(
                "addresses in {PROXY_SETTING} must send it within {} s of connecting",
                HEADER_TIMEOUT.as_secs()
            ),
        })
    })
}

async fn read(stream: &mut TcpStream, proxy: Origin) -> Result<Option<Origin>, CloseReason> {
    // Without a client's address in the header, the client may be anywhere.
    let unnamed = Origin { is_local: false, ..proxy };
    let mut buffer = vec![0; HEADER_BYTES_MAX];
    loop {
        let Ok(count @ 1..) = stream.peek(&mut buffer).await else { return Ok(None) };
        let first = buffer.get(..count).unwrap_or_default();
        match first_bytes(first, 0) {
            _ if sniff::is_proxy_header(first) => break,
            _ if sniff::is_health_probe(first) => return Ok(Some(Origin { is_probe_only: true, ..unnamed })),
            FirstBytes::Peer => return Ok(Some(unnamed)),
            // Peeking returns at once while the socket has any bytes.
            FirstBytes::TooFew => sleep(PEEK_INTERVAL).await,
            FirstBytes::Http if count < PROBE_BYTES => sleep(PEEK_INTERVAL).await,
            _ => {
                return Err(CloseReason {
                    kind: "the PROXY protocol header is missing",
                    detail: format!(
                        "enable the PROXY protocol in the load balancer, or remove the address from {PROXY_SETTING}"
                    ),
                });
            }
        }
    }
    let malformed = |detail: String| CloseReason { kind: "invalid PROXY protocol header", detail };
    let config = ParseConfig { include_tlvs: false, ..ParseConfig::default() };
    let mut consumed = 0;
    while let Some(free @ [_, ..]) = buffer.get_mut(consumed..) {
        let Ok(count @ 1..) = stream.peek(free).await else { return Ok(None) };
        let (end, parsed) =
            match ProxyHeader::parse(buffer.get(..consumed + count).unwrap_or_default(), config) {
                Ok((header, length)) => (length, Some(header.proxied_address().cloned())),
                Err(proxy_header::Error::BufferTooShort) => (consumed + count, None),
                Err(_) => return Err(malformed("it is neither version 1 nor version 2".to_owned())),
            };
        if stream.read_exact(buffer.get_mut(consumed..end).unwrap_or_default()).await.is_err() {
            return Ok(None);
        }
        match parsed {
            Some(Some(addresses)) => {
                let peer = canonical(addresses.source);
                let is_local = proxy.is_local && peer.ip().is_loopback();
                return Ok(Some(Origin { peer, local: Some(addresses.destination), is_local, ..proxy }));
            }
            // LOCAL or UNKNOWN.
            Some(None) => return Ok(Some(unnamed)),
            None => consumed = end,
        }
    }
    Err(malformed(format!(
        "it is longer than {HEADER_BYTES_MAX} bytes; have the load balancer send fewer TLVs"
    )))
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;
    use tokio::net::TcpListener;

    use super::*;

    const V2: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";

    fn v2(command: u8, family: u8, body: &[u8]) -> Vec<u8> {
        [V2, &[command, family], &u16::try_from(body.len()).unwrap().to_be_bytes(), body].concat()
    }

    /// A header for 192.0.2.7:1000 to 192.0.2.1:9092, with a TLV of the given size.
    fn v2_with_tlv(length: u16) -> Vec<u8> {
        let addresses = [192, 0, 2, 7, 192, 0, 2, 1, 0x03, 0xE8, 0x23, 0x84];
        v2(0x21, 0x11, &[&addresses[..], &[0x04], &length.to_be_bytes(), &vec![0; length.into()]].concat())
    }

    async fn connected() -> (TcpStream, TcpStream, Origin) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        client.set_nodelay(true).unwrap();
        (client, listener.accept().await.unwrap().0, Origin::direct("127.0.0.1:1".parse().unwrap(), true))
    }

    /// Sends `bytes` in pieces; returns the result and what is left in the socket.
    async fn receive(bytes: &[u8], piece: usize) -> (Result<Option<Origin>, &'static str>, Vec<u8>) {
        let (mut client, mut server, proxy) = connected().await;
        let send = async move {
            for piece in bytes.chunks(piece) {
                client.write_all(piece).await.unwrap();
                sleep(Duration::from_millis(1)).await;
            }
        };
        let ((), origin) = tokio::join!(send, read(&mut server, proxy));
        let mut rest = Vec::new();
        server.read_to_end(&mut rest).await.unwrap();
        (origin.map_err(|reason| reason.kind), rest)
    }

    #[tokio::test]
    async fn exactly_the_header_is_consumed_however_it_is_split() {
        let mut ipv6 = [0; 36];
        (ipv6[15], ipv6[31], ipv6[33], ipv6[35]) = (1, 2, 3, 4);
        for (header, peer, local, is_local) in [
            (
                b"PROXY TCP4 192.0.2.7 192.0.2.1 1000 9092\r\n".to_vec(),
                "192.0.2.7:1000",
                "192.0.2.1:9092",
                false,
            ),
            (b"PROXY TCP6 ::ffff:127.0.0.9 ::2 3 4\r\n".to_vec(), "127.0.0.9:3", "[::2]:4", true),
            (b"PROXY UNKNOWN\r\n".to_vec(), "127.0.0.1:1", "", false),
            (v2_with_tlv(5), "192.0.2.7:1000", "192.0.2.1:9092", false),
            (v2(0x21, 0x21, &ipv6), "[::1]:3", "[::2]:4", true),
            (v2(0x20, 0x00, &[]), "127.0.0.1:1", "", false),
            (v2(0x20, 0x21, &ipv6), "127.0.0.1:1", "", false),
        ] {
            let expected =
                Origin { local: local.parse().ok(), ..Origin::direct(peer.parse().unwrap(), is_local) };
            for piece in [1, 7, 1_000] {
                let received = receive(&[&header, &b"payload"[..]].concat(), piece).await;
                assert_eq!(received, (Ok(Some(expected)), b"payload".to_vec()), "{}", header.escape_ascii());
            }
        }
    }

    #[tokio::test]
    async fn only_probes_and_nodes_need_no_header() {
        for piece in [1, 1_000] {
            let (origin, rest) = receive(b"GET /health/ready HTTP/1.1\r\n", piece).await;
            assert!(origin.unwrap().is_some_and(|origin| origin.is_probe_only && !origin.is_local));
            assert!(rest.starts_with(b"GET"));
            assert!(matches!(receive(b"\xC7CHK\x01", piece).await.0, Ok(Some(_))));
            for bytes in [&b"POST /v1/topics HTTP/1.1\r\n"[..], b"\0\0\0\x20\0\x12", b"\x16\x03\x01\x02\0"] {
                assert_eq!(receive(bytes, piece).await.0, Err("the PROXY protocol header is missing"));
            }
        }
        assert_eq!(receive(b"", 1).await.0, Ok(None));
        assert_eq!(receive(b"PROXY TCP4 192", 100).await.0, Ok(None));
    }

    #[tokio::test]
    async fn malformed_and_oversized_headers_are_rejected() {
        assert_eq!(v2_with_tlv(4_065).len(), HEADER_BYTES_MAX);
        assert!(matches!(receive(&v2_with_tlv(4_065), 1_500).await.0, Ok(Some(_))));
        for header in [
            v2_with_tlv(4_066),
            v2(0x21, 0x11, &[0; 11]),
            v2(0x31, 0x11, &[0; 12]),
            b"PROXY TCP4 example.com 192.0.2.1 1 2\r\n".to_vec(),
            [&b"PROXY UNKNOWN"[..], &[b' '; 200]].concat(),
        ] {
            let received = receive(&[&header, &b"payload"[..]].concat(), 1_500).await;
            assert_eq!(received.0, Err("invalid PROXY protocol header"));
        }
    }

    #[tokio::test]
    async fn an_incomplete_header_times_out() {
        let (mut client, mut server, proxy) = connected().await;
        client.write_all(b"PROXY TCP4").await.unwrap();
        let reason = read_origin(&mut server, proxy).await.unwrap_err();
        assert_eq!(reason.kind, "no complete PROXY protocol header in time");
    }
}
