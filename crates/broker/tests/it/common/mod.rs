//! An in-process broker that tests call without sockets.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "chronik-instruction-counts uses it, too, and ends by them"
)]

use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use bytes::{Bytes, BytesMut};
use chronik_base::{Chunk, Clock, Timestamp, Uuid};
use chronik_broker::{
    Broker, BrokerOptions, BrokerPeerHandler, ConnectionContext, Outcome, QuorumMembership, Response,
};
use chronik_config::{NodeConfig, Settings};
use chronik_log::DataDir;
use chronik_peer::{ClusterSecret, Hello, PeerSettings, Peers, PeersOptions};
use chronik_protocol::{ApiKey, Decode, Reader, Request, Str, request_frame};
use chronik_quorum::{QuorumMode, RegistrationOptions};

struct RealClock(Instant);

impl Clock for RealClock {
    fn wall_ms(&self) -> Timestamp {
        SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as i64
    }

    fn monotonic_ms(&self) -> u64 {
        self.0.elapsed().as_millis() as u64
    }
}

/// A running broker, and one connection to it.
pub struct TestBroker {
    pub broker: Arc<Broker>,
    connection: Arc<ConnectionContext>,
}

impl TestBroker {
    /// Starts a broker on the data in `directory`.
    pub async fn start(directory: &Path, settings: &[(&str, &str)]) -> Self {
        Self::start_with(directory, settings, |_| {}).await
    }

    /// Starts a broker with custom options.
    pub async fn start_with(
        directory: &Path,
        settings: &[(&str, &str)],
        change: impl FnOnce(&mut BrokerOptions),
    ) -> Self {
        let address = "127.0.0.1:9092".parse().unwrap();
        // Tests of linear cost send more elements than a request may have by default.
        let mut settings = settings.to_vec();
        if settings.iter().all(|(name, _)| *name != "request.max.elements") {
            settings.push(("request.max.elements", "1000000"));
        }
        let settings = Settings::from_pairs(&settings).unwrap();
        let (incarnation, directory_id) = (chronik_broker::random_uuid(), Uuid([7; 16]));
        let peer_handler = Arc::new(BrokerPeerHandler::default());
        let me = Hello {
            cluster_id: Uuid::ZERO,
            node_id: 1,
            incarnation,
            directory: directory_id,
            version: "test".to_owned(),
            has_metadata: false,
            keeps_id: None,
        };
        let peers = Peers::start(PeersOptions {
            me,
            handler: peer_handler.clone(),
            runtime: tokio::runtime::Handle::current(),
            settings: PeerSettings::default(),
            secret: ClusterSecret::default(),
        });
        let rack = NodeConfig::from_settings(&settings).broker_rack;
        let registration = RegistrationOptions {
            node_id: 1,
            keeps_id: true,
            rack,
            endpoints: chronik_meta::feature_endpoints().collect(),
            incarnation,
            directory: directory_id,
        };
        let mut options = BrokerOptions {
            settings,
            log_dirs: DataDir::open(directory).unwrap().into(),
            disk: Arc::new(chronik_log::disk::OsDisk),
            link_connector: chronik_broker::SourceConnector::default(),
            object_store: None,
            address,
            advertised: None,
            administrator: None,
            bearers: None,
            clock: Arc::new(RealClock(Instant::now())),
            membership: QuorumMembership {
                mode: QuorumMode::Single,
                cluster_id: None,
                registration,
                replicate_everything: false,
                is_bound: false,
                on_restart: Box::new(|_| {}),
            },
            peers,
            peer_handler,
            first_peers: Vec::new(),
        };
        change(&mut options);
        let (broker, _) = Broker::start(options).await.unwrap();
        let peer = "127.0.0.1:50000".parse().unwrap();
        Self { broker, connection: Arc::new(ConnectionContext::new(peer, address)) }
    }

    /// Sends a request and decodes its response.
    pub async fn send<R: Request>(&self, version: i16, request: &R) -> R::Response {
        self.send_on(&self.connection, version, request).await
    }

    /// Sends a request on another connection.
    pub async fn send_on<R: Request>(
        &self,
        connection: &Arc<ConnectionContext>,
        version: i16,
        request: &R,
    ) -> R::Response {
        decode_response::<R>(version, &self.respond(connection, None, version, request).await)
    }

    /// Sends a request with a client id, and returns the raw response with its connection instructions.
    pub async fn respond<R: Request>(
        &self,
        connection: &Arc<ConnectionContext>,
        client_id: Option<&str>,
        version: i16,
        request: &R,
    ) -> Response {
        let mut outcome = self.handle(connection, client_id, version, request);
        self.broker.end_of_read();
        loop {
            match outcome {
                Outcome::Ready(response) => return response,
                Outcome::Pending(future) => return future.await,
                Outcome::Deferred(future) => outcome = future.await,
                Outcome::NoResponse => panic!("{} has no response", R::KEY.name()),
                Outcome::Close(reason) => panic!("{} closes the connection: {reason}", R::KEY.name()),
            }
        }
    }

    /// Returns the immediate outcome of a request.
    pub fn handle<R: Request>(
        &self,
        connection: &Arc<ConnectionContext>,
        client_id: Option<&str>,
        version: i16,
        request: &R,
    ) -> Outcome {
        let frame = joined(&request_frame(version, 7, client_id.map(Str::from), request)).split_off(4);
        self.broker.connect(connection.clone()).handle(frame)
    }

    /// Shuts the broker down cleanly.
    pub async fn stop(self) {
        self.broker.shutdown().await;
    }
}

/// Creates an authenticated connection.
pub fn connection(user: &str) -> Arc<ConnectionContext> {
    let (peer, local) = ("10.0.0.7:50000".parse().unwrap(), "127.0.0.1:9092".parse().unwrap());
    Arc::new(ConnectionContext::new(peer, local).of(format!("User:{user}").parse().unwrap()))
}

/// Decodes the response to a request of `version`.
pub fn decode_response<R: Request>(version: i16, response: &Response) -> R::Response {
    // Clients read the ApiVersions response before they know which versions the node supports.
    let flexible = R::KEY.is_flexible(version) && R::KEY != ApiKey::ApiVersions;
    let header = if flexible { 9 } else { 8 };
    let mut reader = Reader::new(joined(&response.chunks).split_off(header));
    <R::Response as Decode>::decode(&mut reader, version).expect("the response is readable")
}

/// Concatenates the chunks of a response.
pub fn joined(chunks: &[Chunk]) -> Bytes {
    let mut bytes = BytesMut::new();
    for chunk in chunks {
        match chunk {
            Chunk::Bytes(piece) => bytes.extend_from_slice(piece),
            Chunk::File(range) => {
                let file = std::fs::File::from(range.file.as_fd().try_clone_to_owned().unwrap());
                let start = bytes.len();
                bytes.resize(start + chunk.len(), 0);
                file.read_exact_at(&mut bytes[start..], range.position).unwrap();
            }
        }
    }
    bytes.freeze()
}
