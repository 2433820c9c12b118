//! The accepting side: performs the handshake, then serves the link.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_auth::{Binding, LinkTls};
use chronik_base::NodeId;
use chronik_identity::{AdmissionControl, Mismatch};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio::time::{timeout, timeout_at};

use crate::admission::NotAdmitted;
use crate::dial::write_frame;
use crate::error::LinkEnd;
use crate::frame::{FrameError, FrameType, GREETING_BYTES_MAX, PAYLOAD_BYTES_MAX, PROTOCOL_VERSION};
use crate::hello::{Greeting, Hello, RejectionCode, RejectionFrame};
use crate::inbound::InboundLink;
use crate::link::{LinkSide, PeerLink};
use crate::link_socket::LinkSocket;
use crate::peers_shared::PeersShared;
use crate::proof::{self, EncryptionOffer, PROOF_BYTES_MAX};
use crate::reader::{FrameReadError, PeerFrameReader};
use crate::secret::ClusterSecret;

/// How long a rejected connection stays open, so that the rejection is delivered: 1 s.
const LINGER: Duration = Duration::from_secs(1);

/// How long a new link waits for the one that it replaces: 1 s.
const REPLACE_WAIT: Duration = Duration::from_secs(1);

/// The reason for rejecting a connection, as one line, and the rejection code for the peer.
struct HandshakeRejection {
    problem: String,
    refusal: Option<RejectionCode>,
}

impl HandshakeRejection {
    fn silently(problem: String) -> Self {
        Self { problem, refusal: None }
    }

    fn with_code(refusal: RejectionCode, problem: String) -> Self {
        Self { problem, refusal: Some(refusal) }
    }
}

/// Serves a peer connection until it closes. `read` holds the bytes already read from it.
pub(crate) async fn serve(
    peers: Arc<PeersShared>,
    mut socket: LinkSocket,
    address: SocketAddr,
    read: Bytes,
    on_authenticated: impl FnOnce(),
) {
    let mut reader = PeerFrameReader::new(GREETING_BYTES_MAX, &read);
    drop(read);
    let (greeting, proofs) = match admit(&peers, &mut socket, &mut reader).await {
        Ok(admitted) => admitted,
        Err(rejected) => return reject(&peers, socket, address, rejected).await,
    };
    if let Err(rejected) = judge(&peers.hello(), &greeting) {
        return reject(&peers, socket, address, rejected).await;
    }
    let shared = peers.new_link(greeting.hello.clone(), address, socket.is_encrypted());
    // The node id on a transient connection is provisional, so it bypasses admission control.
    let _ticket = match greeting.expected {
        None => None,
        Some(_) => match peers.admit(&shared).await {
            Ok(ticket) => Some(ticket),
            Err(NotAdmitted { conflict, problem }) => {
                let code = conflict.map_or(RejectionCode::Superseded, RejectionCode::IdInUse);
                return reject(&peers, socket, address, HandshakeRejection::with_code(code, problem)).await;
            }
        },
    };
    let link = InboundLink::new(shared, greeting.expected.is_some());
    let mut registered = match InboundRegistration::register(&peers, link.clone(), greeting.dial).await {
        Ok(registered) => registered,
        Err(rejected) => return reject(&peers, socket, address, rejected).await,
    };
    // From here on, the link closes if this node's identity changes. Until now the link has not disclosed it.
    let me = peers.hello();
    if let Err(rejected) = judge(&me, &greeting) {
        drop(registered);
        return reject(&peers, socket, address, rejected).await;
    }
    if let Err(error) = greet(&mut socket, proofs, &me).await {
        tracing::debug!(%address, %error, "inbound peer connection failed");
        return;
    }
    reader.set_limit(PAYLOAD_BYTES_MAX);
    on_authenticated();
    registered.accepted();
    peers.nudge(link.peer().node());
    let end = PeerLink::new(
        (socket, reader),
        link.shared().clone(),
        peers.handler.clone(),
        LinkSide::Acceptor(link.clone()),
        me,
        peers.settings.link_settings(None),
    )
    .await;
    tracing::debug!(node = link.peer().node(), %address, reason = %end, "inbound peer connection closed");
    link.shared().end(end);
}

/// Sends this node's hello. Its own proof of the cluster secret is sent only now, because the proof also asserts that
/// it is the node that the dialler expects.
async fn greet(socket: &mut LinkSocket, proofs: Option<Bytes>, me: &Hello) -> io::Result<()> {
    if let Some(proofs) = proofs {
        write_frame(socket, FrameType::Proof, proofs).await?;
    }
    write_frame(socket, FrameType::Hello, me.encode()).await
}

/// Reads the dialler's hello and authenticates it. Also returns this node's own proof. If both sides support TLS, the
/// connection is encrypted first, and certificates may authenticate instead of the secret.
async fn admit(
    peers: &PeersShared,
    socket: &mut LinkSocket,
    reader: &mut PeerFrameReader,
) -> Result<(Greeting, Option<Bytes>), HandshakeRejection> {
    let time = peers.settings.greeting_timeout;
    let deadline = Instant::now() + time;
    let late =
        |what| HandshakeRejection::silently(format!("no {what} received within {} ms", time.as_millis()));
    let mut greeting = timeout_at(deadline, greeting(socket, reader)).await.map_err(|_| late("hello"))??;
    let secret = peers.secret();
    let mut binding = secret.unencrypted();
    if let Some(tls) = secret.tls().filter(|_| greeting.claim.encryption != EncryptionOffer::None) {
        let encrypted = timeout_at(deadline, encrypt(tls, &peers.turns, socket, reader)).await;
        (binding, greeting) = encrypted.map_err(|_| late("encrypted hello"))??;
    } else if let Some(problem) = unencrypted(&secret, &greeting, peers.hello().node_id) {
        return Err(HandshakeRejection::with_code(RejectionCode::Unencrypted, problem));
    }
    let proofs = timeout_at(deadline, proofs(&secret, &greeting, binding, socket, reader)).await;
    let proofs = proofs.map_err(|_| late("authentication proof"))??;
    if proofs.is_some() {
        return Ok((greeting, proofs));
    }
    let known = secret.check(socket);
    let is_auth_required = secret.is_required() && known.is_err() || greeting.claim.wants_proof;
    if known.is_ok() && !is_auth_required {
        return Ok((greeting, None));
    }
    let problem = authentication_problem(&secret, &greeting, known, peers.hello().node_id);
    if is_auth_required {
        return Err(HandshakeRejection::with_code(RejectionCode::Unauthenticated, problem));
    }
    if secret.is_set() {
        let node = greeting.hello.node_id;
        peers.log.warn(
            &format!("accepted node {node} without authentication because cluster.secret.required = false"),
            &problem,
        );
    }
    Ok((greeting, None))
}

/// Upgrades the connection to TLS. The dialler then repeats its hello, because the plaintext one may have been tampered
/// with.
async fn encrypt(
    tls: &LinkTls,
    turns: &Semaphore,
    socket: &mut LinkSocket,
    reader: &mut PeerFrameReader,
) -> Result<(Binding, Greeting), HandshakeRejection> {
    if !reader.buffered().is_empty() {
        let problem = "the peer sent data before the TLS handshake".to_owned();
        return Err(HandshakeRejection::with_code(RejectionCode::Protocol, problem));
    }
    let broken = |error: io::Error| HandshakeRejection::silently(format!("TLS handshake failed: {error}"));
    write_frame(socket, FrameType::Encrypt, Bytes::new()).await.map_err(broken)?;
    let binding = socket.encrypt_accepted(tls, turns).await.map_err(broken)?;
    Ok((binding, greeting(socket, reader).await?))
}

async fn greeting(
    socket: &mut LinkSocket,
    reader: &mut PeerFrameReader,
) -> Result<Greeting, HandshakeRejection> {
    let payload = payload(FrameType::Hello, "its hello", socket, reader).await?;
    Greeting::decode(payload)
        .map_err(|error| HandshakeRejection::with_code(RejectionCode::Protocol, error.to_string()))
}

/// Runs the SCRAM exchange. Returns this node's own proof if the dialler authenticates.
async fn proofs(
    secret: &ClusterSecret,
    greeting: &Greeting,
    binding: Binding,
    socket: &mut LinkSocket,
    reader: &mut PeerFrameReader,
) -> Result<Option<Bytes>, HandshakeRejection> {
    let broken = |error: io::Error| HandshakeRejection::silently(error.to_string());
    let Some((acceptor, challenges)) = secret.accept(greeting, binding) else { return Ok(None) };
    write_frame(socket, FrameType::Proof, proof::encode(&challenges)).await.map_err(broken)?;
    reader.set_limit(PROOF_BYTES_MAX);
    let proofs = payload(FrameType::Proof, "its authentication proof", socket, reader).await?;
    let proofs = proof::decode(proofs)
        .map_err(|error| HandshakeRejection::with_code(RejectionCode::Protocol, error.to_string()))?;
    Ok(acceptor.check(&proofs).map(|own| proof::encode(&own)))
}

/// Returns the error for an unencrypted connection if either side requires encryption. An authentication failure takes
/// precedence.
fn unencrypted(secret: &ClusterSecret, greeting: &Greeting, me: NodeId) -> Option<String> {
    let node = greeting.hello.node_id;
    if !secret.has_secret() || greeting.claim.first_messages.is_empty() {
        return None;
    }
    if secret.is_encryption_required() {
        return Some(format!(
            "node {node} does not encrypt inter-broker traffic, but node {me} requires it \
             (cluster.encryption = required): upgrade node {node} if it runs an earlier version, or set \
             cluster.encryption = preferred on it"
        ));
    }
    (greeting.claim.encryption == EncryptionOffer::Required).then(|| {
        format!(
            "node {node} accepts only encrypted connections (cluster.encryption = required), but node \
             {me} does not encrypt: set cluster.encryption = preferred on node {me}"
        )
    })
}

/// Describes an authentication failure. The text is logged on both nodes.
fn authentication_problem(
    secret: &ClusterSecret,
    greeting: &Greeting,
    known: Result<(), String>,
    me: NodeId,
) -> String {
    let node = greeting.hello.node_id;
    if secret.rejects_all_peers() {
        format!(
            "node {me} accepts no connections from other nodes, because its listener restricts clients (TLS, \
             authentication or ACLs) and it has no inter-broker authentication: set cluster.secret.file on both"
        )
    } else if let Some(problem) = known.err().filter(|_| secret.wants_certificates()) {
        format!(
            "node {node} {problem}: check tls.certificate of node {node}, and ssl.truststore.location and cluster.principals of \
             node {me}"
        )
    } else if !secret.has_secret()
        && greeting.claim.first_messages.is_empty()
        && greeting.claim.encryption != EncryptionOffer::None
    {
        format!(
            "node {node} requires certificate authentication, but node {me} presented no certificate: \
             set tls.certificate, ssl.truststore.location and cluster.principals on node {me}"
        )
    } else if !secret.has_secret() {
        format!(
            "node {node} requires authentication with the cluster secret, but node {me} has none: set \
             cluster.secret.file on node {me}"
        )
    } else if greeting.claim.first_messages.is_empty() {
        format!(
            "node {node} did not authenticate with the cluster secret: upgrade it if it runs an earlier \
             version, and set cluster.secret.file on it"
        )
    } else if secret.tls().is_some()
        && greeting.claim.first_messages.iter().any(|first| first.starts_with(b"y"))
    {
        format!(
            "nodes {node} and {me} both support encryption, but the connection was downgraded in \
             transit: check the proxies and network devices between them"
        )
    } else {
        format!(
            "authentication failed because node {node} has a different cluster secret than node {me}: \
             the first line of its cluster.secret.file must be one of the first two lines of that file \
             on node {me}"
        )
    }
}

/// Reads the payload of the next frame, which must be of type `expected_type`.
async fn payload(
    expected_type: FrameType,
    what: &str,
    socket: &mut LinkSocket,
    reader: &mut PeerFrameReader,
) -> Result<Bytes, HandshakeRejection> {
    let frame = match reader.read_frame(socket).await {
        Ok(Some(frame)) => frame,
        Ok(None) => {
            return Err(HandshakeRejection::silently(format!(
                "the peer closed the connection before {what}"
            )));
        }
        Err(FrameReadError::Socket(error)) => return Err(HandshakeRejection::silently(error.to_string())),
        Err(FrameReadError::Frame(FrameError::Version(theirs))) => {
            let problem = format!(
                "the peer uses version {theirs} of the peer protocol, this node version \
                 {PROTOCOL_VERSION}: upgrade the older of the two"
            );
            return Err(HandshakeRejection::with_code(RejectionCode::Version, problem));
        }
        Err(FrameReadError::Frame(error)) => {
            return Err(HandshakeRejection::with_code(RejectionCode::Protocol, error.to_string()));
        }
    };
    if frame.frame_type != expected_type {
        let problem = format!("the peer sent a {:?} frame before {what}", frame.frame_type);
        return Err(HandshakeRejection::with_code(RejectionCode::Protocol, problem));
    }
    Ok(frame.payload)
}

/// Validates the hello against this node's identity.
fn judge(me: &Hello, greeting: &Greeting) -> Result<(), HandshakeRejection> {
    let Greeting { hello, expected, .. } = greeting;
    let node = hello.node_id;
    AdmissionControl::check(&hello.process(), &me.process(), *expected).map_err(|mismatch| match mismatch {
        Mismatch::Myself => HandshakeRejection::with_code(
            RejectionCode::Myself,
            "this node connected to itself: its own address is listed for another node".to_owned(),
        ),
        Mismatch::WrongNode { expected } => HandshakeRejection::with_code(
            RejectionCode::WrongNode,
            format!("node {node} expects node {expected} at this address, but this is node {}", me.node_id),
        ),
        Mismatch::OtherCluster => HandshakeRejection::with_code(
            RejectionCode::OtherCluster,
            format!(
                "node {node} belongs to cluster {}, this node to {}: a node cannot be in two clusters",
                hello.cluster_id, me.cluster_id
            ),
        ),
        Mismatch::SameNodeId => HandshakeRejection::with_code(
            RejectionCode::SameNodeId,
            format!("another node also has id {node}: give one of the two a different id"),
        ),
    })
}

async fn reject(
    peers: &PeersShared,
    mut socket: LinkSocket,
    address: SocketAddr,
    rejected: HandshakeRejection,
) {
    let HandshakeRejection { problem, refusal } = rejected;
    // Admission control has already logged a conflict.
    if !matches!(refusal, Some(RejectionCode::IdInUse(_))) {
        peers.rejected(address, &problem);
    }
    let Some(code) = refusal else { return };
    let hello = match code {
        RejectionCode::Unauthenticated
        | RejectionCode::Unencrypted
        | RejectionCode::Protocol
        | RejectionCode::Version
            if peers.secret().is_required() =>
        {
            Hello::unknown()
        }
        _ => peers.hello(),
    };
    let payload = RejectionFrame { code, hello, text: problem }.encode();
    // Closing a socket with unread bytes would discard the rejection, so drain them for a while.
    let _ = timeout(LINGER, async {
        write_frame(&mut socket, FrameType::Refused, payload).await?;
        socket.shutdown().await?;
        let mut sink = [0; 4096];
        let mut left = GREETING_BYTES_MAX;
        while left > 0 {
            match socket.read(&mut sink).await? {
                0 => break,
                read => left = left.saturating_sub(read),
            }
        }
        std::io::Result::Ok(())
    })
    .await;
}

/// Keeps a link registered until this is dropped.
struct InboundRegistration {
    peers: Arc<PeersShared>,
    link: InboundLink,
    is_accepted: bool,
}

impl InboundRegistration {
    /// Registers `link`, and replaces an earlier one of the same node.
    async fn register(
        peers: &Arc<PeersShared>,
        link: InboundLink,
        dial: u64,
    ) -> Result<Self, HandshakeRejection> {
        let deadline = Instant::now() + REPLACE_WAIT;
        loop {
            let changed = peers.inbound_changed.notified();
            match peers.register_inbound(&link, dial) {
                Ok(None) => {
                    return Ok(Self { peers: peers.clone(), link, is_accepted: false });
                }
                Ok(Some(earlier)) => {
                    earlier.shared().close(LinkEnd::Replaced);
                    if tokio::time::timeout_at(deadline, changed).await.is_err() {
                        let problem = "an earlier connection from the same node has not closed".to_owned();
                        return Err(HandshakeRejection::with_code(RejectionCode::Superseded, problem));
                    }
                }
                Err(code) => {
                    let problem = match code {
                        RejectionCode::Stopping => "this node is shutting down",
                        _ => "a newer connection from the same node is open",
                    };
                    return Err(HandshakeRejection::with_code(code, problem.to_owned()));
                }
            }
        }
    }

    fn accepted(&mut self) {
        self.is_accepted = true;
        self.peers.handler.accepted(&self.link);
    }
}

impl Drop for InboundRegistration {
    fn drop(&mut self) {
        self.link.shared().end(LinkEnd::Stopped);
        if self.is_accepted {
            self.peers.handler.closed(&self.link);
        }
        self.peers.unregister_inbound(&self.link);
    }
}
