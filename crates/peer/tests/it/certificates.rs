//! Certificate authentication between nodes, instead of or in addition to a secret.

use std::collections::HashMap;
use std::fs::DirEntry;
use std::sync::{Arc, LazyLock};
use std::time::{SystemTime, UNIX_EPOCH};

use crate::common::*;
use bytes::Bytes;
use chronik_access::Principal;
use chronik_auth::{
    LinkTls, LinkTlsSettings, Secret, TlsIdentity, TlsSettings, TlsSource, TrustStore, make_dev_certificates,
};
use chronik_peer::ClusterSecret;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// The files of two authorities, each with certificates for `CN=node` and `CN=client`.
static FILES: LazyLock<[HashMap<String, String>; 2]> = LazyLock::new(|| {
    [(); 2].map(|()| {
        let folder = tempfile::tempdir().unwrap();
        make_dev_certificates(folder.path(), &[], now_ms()).unwrap();
        let files = std::fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap());
        let read = |file: DirEntry| {
            (file.file_name().into_string().unwrap(), std::fs::read_to_string(file.path()).unwrap())
        };
        files.map(read).collect()
    })
});

fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as i64
}

/// The certificate `name` of one authority, in a cluster that trusts the first.
fn tls(authority: usize, name: &str) -> Arc<LinkTls> {
    let source = |authority: usize, name: &str| TlsSource::Text {
        setting: name.to_owned(),
        pem: Secret::from(&*FILES[authority][name]),
    };
    let settings = LinkTlsSettings {
        identity: TlsIdentity {
            certificate: source(authority, &format!("{name}.pem")),
            key: Some(source(authority, &format!("{name}.key"))),
            store_password: None,
            key_password: None,
        },
        trust: TrustStore { source: source(0, "ca.pem"), password: None },
        rules: "DEFAULT".parse().unwrap(),
    };
    settings.load(now_ms()).unwrap().config
}

fn nodes(names: &[&str]) -> Vec<Principal> {
    names.iter().map(|name| Principal::user(format!("CN={name}"))).collect()
}

/// A node that authenticates peers by certificate only.
fn certified(authority: usize, name: &str, names: &[&str]) -> ClusterSecret {
    ClusterSecret::none(true).encrypted(tls(authority, name), false).known_as(nodes(names))
}

async fn node_of(id: i32, secret: ClusterSecret) -> Node {
    node_knowing(secret, TcpListener::bind(free_address()).await.unwrap(), hello(id), settings())
}

/// Whether node 1 connects to node 2, and with encryption. Otherwise, the errors of both nodes.
async fn dial(a: &ClusterSecret, b: &ClusterSecret) -> Result<bool, (String, String)> {
    let (a, b) = (node_of(1, a.clone()).await, node_of(2, b.clone()).await);
    match a.peers.call_address(&b.address, ECHO, Bytes::from_static(b"hi"), SOON).await {
        Ok(_) => Ok(b.recorder.links.lock().unwrap()[0].1.peer().is_encrypted),
        Err(error) => {
            until("a word of node 2", || !b.peers.rejected().is_empty()).await;
            assert!(b.recorder.links.lock().unwrap().is_empty(), "the handler is not notified");
            Err((error.to_string(), b.peers.rejected().remove(0).problem))
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_moves_to_certificates_step_by_step() {
    let secret = ClusterSecret::new(&[Secret::from("one")], true).unwrap();
    let both = ["node", "client"];
    let open = (ClusterSecret::default(), false, false, false);
    let with_secret =
        (secret.clone().encrypted(Arc::new(LinkTls::unnamed().unwrap()), false), true, false, true);
    let with_both = (secret.encrypted(tls(0, "node"), false).known_as(nodes(&both)), true, true, true);
    let alone = (certified(0, "client", &both), false, true, true);
    let introduced = ClusterSecret::none(false).encrypted(tls(0, "node"), false).known_as(nodes(&both));
    let all = [open, with_secret, with_both, alone, (introduced, false, true, false)];
    for (a, a_has_secret, a_has_certificate, a_requires) in &all {
        for (b, b_has_secret, b_has_certificate, b_requires) in &all {
            let is_authenticated = *a_has_secret && *b_has_secret || *a_has_certificate && *b_has_certificate;
            let encrypts = (*a_has_secret || *a_has_certificate) && (*b_has_secret || *b_has_certificate);
            let expected = (is_authenticated || !a_requires && !b_requires).then_some(encrypts);
            let dialled = dial(a, b).await;
            let case =
                (a_has_secret, a_has_certificate, a_requires, b_has_secret, b_has_certificate, b_requires);
            assert_eq!(dialled.clone().ok(), expected, "{case:?}: {dialled:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_certificates_of_nodes_are_taken() {
    let b = certified(0, "node", &["node"]);
    let (_, at_b) = dial(&certified(0, "client", &["node"]), &b).await.unwrap_err();
    assert!(
        at_b.contains(
            "node 1 presented the certificate of User:CN=client, which is not in cluster.principals"
        ),
        "{at_b}"
    );
    let (_, at_b) = dial(&certified(1, "node", &["node"]), &b).await.unwrap_err();
    assert!(at_b.contains("node 1 presented an untrusted certificate"), "{at_b}");
    let (at_a, _) = dial(&b, &certified(1, "node", &["node"])).await.unwrap_err();
    assert!(at_a.contains("presented an untrusted certificate"), "{at_a}");
    let (_, at_b) = dial(&ClusterSecret::default(), &b).await.unwrap_err();
    assert!(at_b.contains("node 1 presented no certificate: check tls.certificate of node 1"), "{at_b}");
    let (_, at_b) = dial(&b, &ClusterSecret::default()).await.unwrap_err();
    assert!(
        at_b.contains("set tls.certificate, ssl.truststore.location and cluster.principals on node 2"),
        "{at_b}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_without_its_key_is_worth_nothing() {
    let certificate = CertificateDer::from_pem_slice(FILES[0]["node.pem"].as_bytes()).unwrap();
    let other_key = PrivateKeyDer::from_pem_slice(FILES[1]["node.key"].as_bytes()).unwrap();
    let own = LinkTls::unnamed().unwrap();
    let key = own.client.crypto_provider().key_provider.load_private_key(other_key).unwrap();
    let stolen = Arc::new(SingleCertAndKey::from(CertifiedKey::new(vec![certificate], key)));

    let b = node_of(2, certified(0, "node", &["node"])).await;
    let mut client = (*own.client).clone();
    client.client_auth_cert_resolver = stolen.clone();
    let mut socket = raw_connection(&b).await;
    socket.write_all(&raw_greeting_and(&hello(1), 2, 1, &[1, 0, 1])).await.unwrap();
    assert_eq!(read_raw(&mut socket).await.unwrap().0, ENCRYPT);
    let dialled = TlsConnector::from(Arc::new(client)).connect("b".try_into().unwrap(), socket).await;
    // The dialler is done before the acceptor has looked at its certificate.
    if let Ok(mut socket) = dialled {
        let _ = socket.write_all(&raw_greeting(&hello(1), 2, 1)).await;
        let _ = soon("the end", socket.read_to_end(&mut Vec::new())).await;
    }
    until("a word of node 2", || !b.peers.rejected().is_empty()).await;
    let reported = b.peers.rejected().remove(0).problem;
    assert!(reported.contains("TLS handshake failed") && reported.contains("BadSignature"), "{reported}");

    let a = node_of(1, certified(0, "node", &["node"])).await;
    let listener = TcpListener::bind(free_address()).await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let mut server = (*own.server).clone();
    server.cert_resolver = stolen;
    let accepting = tokio::spawn(async move {
        let (mut socket, _) = listener.accept().await.unwrap();
        read_raw(&mut socket).await.unwrap();
        socket.write_all(&raw_frame(ENCRYPT, 0, 0, b"")).await.unwrap();
        TlsAcceptor::from(Arc::new(server)).accept(socket).await.is_err()
    });
    let error = a.peers.hello_at(&address, SOON).await.unwrap_err().to_string();
    assert!(error.contains("BadSignature"), "{error}");
    assert!(soon("the end", accepting).await.unwrap());
}
