//! Fuzzes the inter-broker handshake with input from an unauthenticated peer.

use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::Bytes;
use chronik_auth::Secret;
use chronik_base::{BoxFuture, Uuid};
use chronik_peer::{
    ClusterSecret, HEADER_BYTES, Hello, InboundLink, MAGIC, PROTOCOL_VERSION, PeerHandler, PeerInfo,
    PeerSettings, Peers, PeersOptions, count_frames,
};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;

use crate::input::Input;

/// Must not be revealed before authentication.
const OWN: Uuid = Uuid(*b"node's own ident");
/// Longer than a greeting plus a two-message proof.
const RESPONSE_BYTES_MAX: usize = 4 << 10;
/// Far longer than a response takes.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Records whether any peer was accepted.
#[derive(Default)]
struct RecordingHandler(AtomicBool);

impl PeerHandler for RecordingHandler {
    fn call(&self, _from: &PeerInfo, _kind: u8, _payload: Bytes) -> BoxFuture<Result<Bytes, String>> {
        self.0.store(true, Ordering::SeqCst);
        Box::pin(async { Err(String::new()) })
    }

    fn accepted(&self, _link: &InboundLink) {
        self.0.store(true, Ordering::SeqCst);
    }
}

/// A node that accepts connections on loopback.
struct Node {
    runtime: Runtime,
    listener: TcpListener,
    peers: Peers,
    recorder: Arc<RecordingHandler>,
}

impl Node {
    fn start() -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let listener = runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, 0))).expect("a free port");
        let recorder = Arc::<RecordingHandler>::default();
        let me = Hello {
            cluster_id: OWN,
            node_id: 1,
            incarnation: OWN,
            directory: OWN,
            version: "1".to_owned(),
            has_metadata: true,
            keeps_id: None,
        };
        let secret = ClusterSecret::new(&[Secret::from("one"), Secret::from("two")], true);
        let peers = Peers::start(PeersOptions {
            me,
            handler: recorder.clone(),
            runtime: runtime.handle().clone(),
            settings: PeerSettings::default(),
            secret: secret.expect("two secrets"),
        });
        Self { runtime, listener, peers, recorder }
    }

    /// Sends these bytes as a peer and returns the response.
    fn exchange(&self, bytes: &[u8]) -> Vec<u8> {
        let round_trip = async {
            let address = self.listener.local_addr()?;
            let (stream, accepted) = tokio::join!(TcpStream::connect(address), self.listener.accept());
            let (mut stream, socket) = (stream?, accepted?.0);
            // Otherwise the port stays in `TIME_WAIT` for a minute.
            stream.set_zero_linger()?;
            let mut response = Vec::new();
            let client = async {
                // The node may close the connection before reading everything.
                let _ = stream.write_all(bytes).await;
                let _ = (&mut stream).take(RESPONSE_BYTES_MAX as u64 + 1).read_to_end(&mut response).await;
                drop(stream);
            };
            tokio::join!(self.peers.serve(socket, Bytes::new()), client);
            std::io::Result::Ok(response)
        };
        let response = self.runtime.block_on(async { tokio::time::timeout(TIMEOUT, round_trip).await });
        response.expect("the node closes the connection").expect("loopback works")
    }
}

/// Sends `data` to a node as frames with valid checksums. The node must reject the peer, and its response must be short
/// and must not reveal its identity.
pub fn greeting(data: &[u8]) {
    static NODE: LazyLock<Mutex<Node>> = LazyLock::new(|| Mutex::new(Node::start()));
    if let Ok((frames, payload_bytes)) = count_frames(&Bytes::copy_from_slice(data), RESPONSE_BYTES_MAX) {
        assert!(frames * HEADER_BYTES + payload_bytes <= data.len());
    }
    let mut input = Input::new(data);
    let mut bytes = Vec::new();
    while !input.is_empty() {
        let frame_type = input.below(10);
        let length = usize::from(input.u16() % 2048);
        bytes.extend(frame(frame_type, input.take(length)));
    }
    // An invalid frame header, so that the node does not wait for more.
    bytes.extend([0; HEADER_BYTES]);
    let node = NODE.lock();
    let response = node.exchange(&bytes);
    assert!(!node.recorder.0.load(Ordering::SeqCst), "an unauthenticated peer was accepted");
    assert!(response.len() <= RESPONSE_BYTES_MAX, "{} bytes", response.len());
    assert!(!response.windows(OWN.0.len()).any(|part| part == OWN.0), "the node revealed its identity");
}

/// Encodes a frame as described in `docs/internals/peer-protocol.md`.
fn frame(frame_type: u8, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).expect("inputs are short").to_be_bytes();
    let mut bytes = MAGIC.to_vec();
    bytes.extend([PROTOCOL_VERSION, frame_type, 0, 0]);
    bytes.extend([0; 8]);
    bytes.extend([length, length, crc32c::crc32c(payload).to_be_bytes()].concat());
    bytes.extend(crc32c::crc32c(&bytes).to_be_bytes());
    bytes.extend(payload);
    bytes
}
