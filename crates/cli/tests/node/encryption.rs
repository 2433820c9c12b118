//! Inter-broker encryption, checked with a proxy that records the traffic between two nodes.

use std::fs;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use chronik_node_launcher::free_ports;
use serde_json::Value;
use tempfile::TempDir;

use crate::cluster::wait_for_status;
use crate::common::{Node, chronik, run, stderr, stdout};

const MARK: &str = "only for those who may read this topic";

/// All bytes that passed through the proxy.
type Record = Arc<Mutex<Vec<u8>>>;

/// Forwards connections from port `from` to port `to`, and records their bytes.
fn record(from: u16, to: u16, record: &Record) {
    let listener = TcpListener::bind(("127.0.0.1", from)).unwrap();
    let record = record.clone();
    thread::spawn(move || {
        for one in listener.incoming().flatten() {
            let Ok(other) = TcpStream::connect(("127.0.0.1", to)) else { continue };
            let (Ok(back), Ok(forth)) = (one.try_clone(), other.try_clone()) else { continue };
            let records = [record.clone(), record.clone()];
            let [there, here] = records;
            thread::spawn(move || pass(one, forth, &there));
            thread::spawn(move || pass(other, back, &here));
        }
    });
}

fn pass(mut from: TcpStream, mut to: TcpStream, record: &Record) {
    let mut bytes = vec![0; 64 << 10];
    while let Ok(count @ 1..) = from.read(&mut bytes) {
        record.lock().unwrap().extend_from_slice(&bytes[..count]);
        if to.write_all(&bytes[..count]).is_err() {
            break;
        }
    }
    let _ = to.shutdown(Shutdown::Both);
    let _ = from.shutdown(Shutdown::Both);
}

/// Replicates a record between two nodes, and returns whether the proxy saw it in plaintext. `proof` holds the
/// inter-broker authentication flags, and `directory` the data.
fn is_read_on_the_way(directory: &TempDir, proof: &[&str], encryption: &str) -> bool {
    let first = free_ports(4).unwrap();
    let recorded = Record::default();
    // Each node is reached by the other at the port after its own.
    for port in [first, first + 2] {
        record(port + 1, port, &recorded);
    }
    let peers = format!("1@127.0.0.1:{},2@127.0.0.1:{}", first + 1, first + 3);
    let nodes = [(1, first), (2, first + 2)].map(|(id, port)| {
        let address = format!("127.0.0.1:{port}");
        let mut command = chronik();
        command.args(["raft-cluster", "--node-id", &id.to_string(), "--peers", &peers]);
        command.args(["--listen", &address, "--advertise", &address, "--cluster-encryption", encryption]);
        command.args(proof).arg("--data-dir").arg(directory.path().join(format!("{encryption}-{id}")));
        Node::start_command(&mut command)
    });
    let wanted = Value::Bool(encryption != "off");
    // The nodes connect before they register as brokers, and the topic needs both.
    for node in &nodes {
        wait_for_status(node, "both nodes are connected and registered", |status| {
            let links: Vec<&Value> = status["peers"].as_array().into_iter().flatten().collect();
            let is_registered = status["brokers"].as_array().is_some_and(|brokers| brokers.len() == 2);
            is_registered && links.len() == 2 && links.iter().all(|link| link["encrypted"] == wanted)
        });
    }
    let screen = stdout(&nodes[0].admin(&["cluster", "status"]));
    let message = if encryption == "off" { "none encrypted" } else { "all encrypted" };
    assert!(screen.contains(&format!("2 inter-broker connections, {message}")), "{screen}");

    let created = nodes[0].admin(&["topic", "create", "private", "--replication-factor", "2"]);
    assert!(created.status.success(), "{}", stderr(&created));
    // Both nodes acknowledge the record.
    let produced = nodes[0].admin_with_input(&["produce", "private"], MARK);
    assert!(produced.status.success(), "{}", stderr(&produced));
    let recorded = recorded.lock().unwrap();
    assert!(recorded.windows(4).any(|bytes| bytes == b"\xC7CHK"), "the traffic passes through the proxy");
    recorded.windows(MARK.len()).any(|bytes| bytes == MARK.as_bytes())
}

#[test]
fn replication_traffic_is_encrypted() {
    let directory = TempDir::new().unwrap();
    let secret = directory.path().join("secret").display().to_string();
    fs::write(&secret, "shared").unwrap();
    let proof = ["--cluster-secret-file", &secret];
    assert!(!is_read_on_the_way(&directory, &proof, "preferred"));
    let is_read = is_read_on_the_way(&directory, &proof, "off");
    assert!(is_read, "plaintext must be visible, or this test checks nothing");
}

#[test]
fn nodes_authenticate_with_certificates() {
    let directory = TempDir::new().unwrap();
    let certificates = directory.path().join("certs");
    let made = run(&["tls", "dev", "--out", certificates.to_str().unwrap()]);
    assert!(made.status.success(), "{}", stderr(&made));
    let [certificate, key, trust] =
        ["node.pem", "node.key", "ca.pem"].map(|name| certificates.join(name).display().to_string());
    let proof = ["--tls-certificate", &certificate, "--tls-key", &key, "--ssl-truststore-location", &trust];
    let proof = [&proof[..], &["--cluster-principals", "User:CN=node"]].concat();
    assert!(!is_read_on_the_way(&directory, &proof, "required"));
}
