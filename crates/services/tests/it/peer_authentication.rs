//! The peer protocol is never easier to enter than the client protocol of the same listener.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{BoxFuture, Chunk, Uuid};
use chronik_config::Settings;
use chronik_peer::{
    AddressCallError, ClusterSecret, DialError, Hello, PeerHandler, PeerInfo, PeerSettings, Peers,
    PeersOptions,
};
use chronik_protocol::messages::create_topics::{CreatableTopic, CreateTopicsRequest, CreateTopicsResponse};
use chronik_protocol::{Decode, Reader, Str, request_frame};
use chronik_services::start_node;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const TIMEOUT: Duration = Duration::from_secs(60);

struct NoCalls;

impl PeerHandler for NoCalls {
    fn call(&self, _: &PeerInfo, _: u8, _: Bytes) -> BoxFuture<Result<Bytes, String>> {
        Box::pin(std::future::ready(Err("not served".to_owned())))
    }
}

/// Whether a node without a secret or a certificate is accepted.
async fn accepts_anonymous_node(address: SocketAddr) -> bool {
    let peers = Peers::start(PeersOptions {
        me: Hello {
            cluster_id: Uuid::ZERO,
            node_id: 99,
            incarnation: Uuid([9; 16]),
            directory: Uuid([9; 16]),
            version: "test".to_owned(),
            has_metadata: false,
            keeps_id: None,
        },
        handler: Arc::new(NoCalls),
        runtime: tokio::runtime::Handle::current(),
        settings: PeerSettings { connect_timeout: TIMEOUT, greeting_timeout: TIMEOUT, ..Default::default() },
        secret: ClusterSecret::default(),
    });
    let hello = peers.hello_at(&address.to_string(), TIMEOUT).await;
    peers.close();
    match hello {
        Ok(_) => true,
        Err(AddressCallError::Dial(DialError::Declined { problem, .. })) => {
            assert!(problem.contains("set cluster.secret.file"), "{problem}");
            false
        }
        Err(other) => panic!("{other}"),
    }
}

/// Whether an anonymous plaintext client may create a topic.
async fn serves_anonymous_client(address: SocketAddr) -> bool {
    let topic = CreatableTopic {
        name: Str::from("t"),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 60_000, validate_only: true };
    let mut frame = Vec::new();
    for chunk in request_frame(4, 7, None, &request) {
        let Chunk::Bytes(bytes) = chunk else { panic!("a request has no files") };
        frame.extend_from_slice(&bytes);
    }
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(&frame).await.unwrap();
    let Ok(length) = tokio::time::timeout(TIMEOUT, stream.read_u32()).await.unwrap() else { return false };
    let mut response = vec![0; length as usize];
    stream.read_exact(&mut response).await.unwrap();
    let mut body = Reader::new(Bytes::from(response).split_off(4));
    CreateTopicsResponse::decode(&mut body, 4).unwrap().topics[0].error_code == 0
}

/// Starts a node for every combination of the settings that restrict clients, and connects both ways.
#[tokio::test(flavor = "multi_thread")]
async fn an_anonymous_node_is_accepted_only_where_an_anonymous_client_may_do_everything() {
    let folder = tempfile::tempdir().unwrap();
    let now_ms = chronik_base::Clock::wall_ms(&chronik_node::SystemClock::new());
    let files = chronik_auth::make_dev_certificates(folder.path(), &[], now_ms).unwrap();
    let [certificate, key, authority] =
        [files.node, files.node_key, files.authority].map(|path| path.display().to_string());
    let dimensions: [(&str, &[&str]); 6] = [
        ("listener.security.protocol.map", &["", "L:PLAINTEXT", "L:SSL", "L:SASL_PLAINTEXT", "L:SASL_SSL"]),
        ("security", &["open", "mixed", "required"]),
        ("tls.required", &["false", "true"]),
        ("ssl.client.auth", &["none", "requested", "required"]),
        ("authorizer.class.name", &["", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"]),
        ("super.users", &["", "User:ANONYMOUS"]),
    ];
    let mut combinations: Vec<Vec<(&str, &str)>> = vec![Vec::new()];
    for (name, values) in dimensions {
        let extend = |before: &Vec<_>| {
            values.iter().map(|value| [&before[..], &[(name, *value)]].concat()).collect::<Vec<_>>()
        };
        combinations = combinations.iter().flat_map(extend).collect();
    }
    let common = [
        ("ephemeral", "true"),
        ("listeners", "L://127.0.0.1:0"),
        ("tls.certificate", &*certificate),
        ("tls.key", &*key),
        ("ssl.truststore.location", &*authority),
    ];
    let mut open = 0;
    for mut values in combinations {
        values.retain(|(_, value)| !value.is_empty());
        let node = start_node(Settings::from_pairs(&[&common[..], &values].concat()).unwrap()).await.unwrap();
        // `security = required` demands inter-broker authentication even of a `PLAINTEXT` listener.
        let is_open =
            serves_anonymous_client(node.address()).await && !values.contains(&("security", "required"));
        assert_eq!(accepts_anonymous_node(node.address()).await, is_open, "{values:?}");
        open += usize::from(is_open);
        node.stop().await;
    }
    // 3 listeners that take plaintext, 2 of `security`, 3 of `ssl.client.auth`, 3 without effective ACLs.
    assert_eq!(open, 54);
}
