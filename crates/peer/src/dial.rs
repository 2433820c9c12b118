//! The dialling side: connects to another node and performs the handshake.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use chronik_auth::{Binding, LinkTls};
use chronik_identity::{AdmissionControl, Mismatch};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

use crate::error::{DialError, Rejection};
use crate::frame::{FrameError, FrameType, GREETING_BYTES_MAX, HEADER_BYTES, PAYLOAD_BYTES_MAX, PeerFrame};
use crate::hello::{Greeting, Hello, RejectionCode, RejectionFrame};
use crate::link_socket::LinkSocket;
use crate::network::PeerNetwork;
use crate::out_frame::Outgoing;
use crate::proof;
use crate::reader::{FrameReadError, PeerFrameReader};
use crate::secret::{ClusterSecret, Dialler};

/// The number of bytes of a foreign protocol's response to show in errors.
const SHOWN_BYTES: usize = 16;

/// The error text for a peer that closes the connection without a response.
const CLOSES: &str = "closes the connection without a response (a Chronik node does so only if it has too many \
     connections)";

/// The timeouts of a dial.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DialTimes {
    /// For the DNS lookup, and for connecting to each address.
    pub(crate) connect: Duration,
    /// From the connect to the peer's hello.
    pub(crate) greeting: Duration,
}

/// A connection with a completed handshake.
pub(crate) struct Dialled {
    pub(crate) socket: LinkSocket,
    pub(crate) reader: PeerFrameReader,
    pub(crate) address: SocketAddr,
    pub(crate) hello: Hello,
}

/// Connects to `address` and exchanges hellos. `me` has this node's hello and the expected node. Both sides
/// authenticate with `secret`, unless that is not required, and use TLS if both support it.
pub(crate) async fn dial(
    network: Option<&dyn PeerNetwork>,
    address: &str,
    me: &Greeting,
    secret: &ClusterSecret,
    times: DialTimes,
) -> Result<Dialled, DialError> {
    let (mut socket, peer) = connect(network, address, times.connect).await?;
    let mut reader = PeerFrameReader::new(GREETING_BYTES_MAX, &[]);
    let greeted = timeout(times.greeting, greet(&mut socket, &mut reader, address, me, secret)).await;
    let hello = greeted.unwrap_or_else(|_| {
        let waited_ms = u64::try_from(times.greeting.as_millis()).unwrap_or(u64::MAX);
        Err(DialError::Silent { address: address.to_owned(), waited_ms })
    })?;
    check(address, me, &hello)?;
    reader.set_limit(PAYLOAD_BYTES_MAX);
    Ok(Dialled { socket, reader, address: peer, hello })
}

/// Connects to the first of the host's addresses that accepts the connection.
async fn connect(
    network: Option<&dyn PeerNetwork>,
    address: &str,
    time: Duration,
) -> Result<(LinkSocket, SocketAddr), DialError> {
    let unresolved = |problem: String| DialError::Unresolved { address: address.to_owned(), problem };
    let waited = format!("no response within {} ms", time.as_millis());
    let candidates = match timeout(time, lookup_host(address)).await {
        Ok(Ok(candidates)) => candidates,
        Ok(Err(error)) => return Err(unresolved(error.to_string())),
        Err(_) => return Err(unresolved(waited)),
    };
    let mut error = unresolved("the host has no address".to_owned());
    let (mut any_refused, mut any_timed_out) = (false, false);
    for candidate in candidates {
        let connected = async {
            match network {
                Some(network) => network.connect(candidate).await.map(LinkSocket::Stream),
                None => TcpStream::connect(candidate).await.map(LinkSocket::new),
            }
        };
        let problem = match timeout(time, connected).await {
            Ok(Ok(socket)) => return Ok((socket, candidate)),
            Ok(Err(error)) => {
                any_refused |= error.kind() == io::ErrorKind::ConnectionRefused;
                error.to_string()
            }
            Err(_) => {
                any_timed_out = true;
                waited.clone()
            }
        };
        error = DialError::Unreachable { address: address.to_owned(), problem };
    }
    // Some addresses of a host may be unreachable from here. If one of them refuses the connection, the
    // process is known to be gone, unless another address timed out and might still lead to it.
    if any_refused && !any_timed_out {
        error = DialError::Refused { address: address.to_owned() };
    }
    Err(error)
}

async fn greet(
    socket: &mut LinkSocket,
    reader: &mut PeerFrameReader,
    address: &str,
    me: &Greeting,
    secret: &ClusterSecret,
) -> Result<Hello, DialError> {
    let not_chronik = |what: String| DialError::NotChronik { address: address.to_owned(), what };
    let (mut dialler, greeting) = begin(me, secret, secret.unencrypted(), false);
    let mut is_authenticated = false;
    write_frame(socket, FrameType::Hello, greeting).await.map_err(|error| broken(address, &error))?;
    let mut frame = response(socket, reader, address).await?;
    if let (FrameType::Encrypt, Some(tls)) = (frame.frame_type, secret.tls()) {
        let binding = encrypt(socket, reader, tls).await.map_err(|error| broken(address, &error))?;
        let known = secret.check(socket);
        is_authenticated = known.is_ok();
        if let Some(problem) = known.err().filter(|_| secret.is_required() && secret.wants_certificates()) {
            return Err(DialError::Uncertified { address: address.to_owned(), problem });
        }
        let greeting;
        (dialler, greeting) = begin(me, secret, binding, is_authenticated);
        write_frame(socket, FrameType::Hello, greeting).await.map_err(|error| broken(address, &error))?;
        frame = response(socket, reader, address).await?;
    } else if frame.frame_type == FrameType::Proof && secret.is_encryption_required() {
        return Err(DialError::Unencrypted { address: address.to_owned() });
    }
    if frame.frame_type == FrameType::Proof {
        let challenges = proof::decode(frame.payload).map_err(|error| not_chronik(error.to_string()))?;
        let (dialler, proofs) = prove(dialler, challenges).await;
        let proofs = proof::encode(&proofs);
        write_frame(socket, FrameType::Proof, proofs).await.map_err(|error| broken(address, &error))?;
        frame = response(socket, reader, address).await?;
        if frame.frame_type == FrameType::Proof {
            let theirs = proof::decode(frame.payload).map_err(|error| not_chronik(error.to_string()))?;
            is_authenticated |= dialler.is_some_and(|dialler| dialler.check(&theirs));
            frame = response(socket, reader, address).await?;
        }
    }
    match frame.frame_type {
        FrameType::Hello if !is_authenticated && secret.is_required() && secret.wants_certificates() => {
            let problem = "presented no certificate".to_owned();
            Err(DialError::Uncertified { address: address.to_owned(), problem })
        }
        FrameType::Hello if !is_authenticated && secret.is_required() => {
            Err(DialError::Unauthenticated { address: address.to_owned() })
        }
        FrameType::Hello => Hello::decode(frame.payload).map_err(|error| not_chronik(error.to_string())),
        FrameType::Refused => match RejectionFrame::decode(frame.payload) {
            Ok(refusal) => Err(refused(address, me, refusal)),
            Err(error) => Err(not_chronik(error.to_string())),
        },
        other => Err(not_chronik(format!("sends a {other:?} frame before its hello"))),
    }
}

/// Builds the hello with the first SCRAM messages. `is_authenticated` means that the peer is already authenticated.
fn begin(
    me: &Greeting,
    secret: &ClusterSecret,
    binding: Binding,
    is_authenticated: bool,
) -> (Dialler, Bytes) {
    let (dialler, mut claim) = secret.dial(me, binding);
    claim.wants_proof &= !is_authenticated;
    (dialler, Greeting { claim, ..me.clone() }.encode())
}

/// Upgrades the connection to TLS. Everything exchanged before is discarded.
async fn encrypt(
    socket: &mut LinkSocket,
    reader: &mut PeerFrameReader,
    tls: &LinkTls,
) -> io::Result<Binding> {
    if !reader.buffered().is_empty() {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "the peer sent data before the TLS handshake",
        ));
    }
    socket.encrypt_dialled(tls).await
}

/// Reads the acceptor's next frame.
async fn response(
    socket: &mut LinkSocket,
    reader: &mut PeerFrameReader,
    address: &str,
) -> Result<PeerFrame, DialError> {
    let not_chronik = |what: String| DialError::NotChronik { address: address.to_owned(), what };
    match reader.read_frame(socket).await {
        Ok(Some(frame)) => Ok(frame),
        Ok(None) => Err(not_chronik(CLOSES.to_owned())),
        Err(FrameReadError::Socket(error)) => Err(broken(address, &error)),
        Err(FrameReadError::Frame(FrameError::Version(theirs))) => {
            Err(DialError::Version { address: address.to_owned(), theirs })
        }
        Err(FrameReadError::Frame(FrameError::Magic(_))) => {
            let shown = reader.buffered();
            let shown = shown.get(..SHOWN_BYTES).unwrap_or(shown).escape_ascii();
            Err(not_chronik(format!("responds with \"{shown}\"")))
        }
        Err(FrameReadError::Frame(error)) => Err(not_chronik(format!("sends an invalid response: {error}"))),
    }
}

/// Responds to the acceptor's challenges. The acceptor chooses the iteration count, so this must not block other links.
async fn prove(mut dialler: Dialler, challenges: Vec<Vec<u8>>) -> (Option<Dialler>, Vec<Vec<u8>>) {
    let computed = tokio::task::spawn_blocking(move || {
        let proofs = dialler.prove(&challenges);
        (Some(dialler), proofs)
    });
    computed.await.unwrap_or_default()
}

/// Validates the acceptor's identity.
fn check(address: &str, me: &Greeting, found: &Hello) -> Result<(), DialError> {
    let address = address.to_owned();
    let ours = &me.hello;
    AdmissionControl::check(&ours.process(), &found.process(), me.expected).map_err(|mismatch| match mismatch
    {
        Mismatch::Myself => DialError::Myself { address },
        Mismatch::WrongNode { expected } => DialError::WrongNode { address, expected, found: found.node_id },
        Mismatch::OtherCluster => {
            DialError::OtherCluster { address, theirs: found.cluster_id, ours: ours.cluster_id }
        }
        Mismatch::SameNodeId => DialError::SameNodeId { address, node: found.node_id },
    })
}

/// Converts the peer's rejection into an error.
fn refused(address: &str, me: &Greeting, refusal: RejectionFrame) -> DialError {
    let RejectionFrame { code, hello, text } = refusal;
    let address = address.to_owned();
    match (code, me.expected) {
        (RejectionCode::WrongNode, Some(expected)) => {
            DialError::WrongNode { address, expected, found: hello.node_id }
        }
        (RejectionCode::OtherCluster, _) => {
            DialError::OtherCluster { address, theirs: hello.cluster_id, ours: me.hello.cluster_id }
        }
        (RejectionCode::Myself, _) => DialError::Myself { address },
        (RejectionCode::SameNodeId, _) => DialError::SameNodeId { address, node: hello.node_id },
        (RejectionCode::IdInUse(conflict), _) => {
            DialError::Rejected(Rejection { address, conflict, problem: text })
        }
        _ => DialError::Declined { address, problem: text },
    }
}

/// Builds the error for a connection that fails before the hello. Programs that do not know the protocol often reset
/// it.
fn broken(address: &str, error: &io::Error) -> DialError {
    let address = address.to_owned();
    match error.kind() {
        io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe => {
            DialError::NotChronik { address, what: "resets the connection without a response".to_owned() }
        }
        _ => DialError::Unreachable { address, problem: error.to_string() },
    }
}

/// Writes one frame whose bytes are all in memory.
pub(crate) async fn write_frame(
    socket: &mut LinkSocket,
    frame_type: FrameType,
    payload: Bytes,
) -> io::Result<()> {
    let header = Outgoing::new(frame_type, 0, 0, payload.clone()).header();
    let mut bytes = Vec::with_capacity(HEADER_BYTES + payload.len());
    bytes.extend_from_slice(&header);
    bytes.extend_from_slice(&payload);
    socket.write_all(&bytes).await?;
    socket.flush().await
}
