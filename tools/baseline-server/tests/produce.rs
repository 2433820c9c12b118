//! Acknowledged records are in the log file of every node.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::net::TcpStream;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use chronik_client::{Client, ClientOptions};
use chronik_records::{BatchBuilder, BatchOptions};

struct Nodes(Vec<Child>);

impl Drop for Nodes {
    fn drop(&mut self) {
        for node in &mut self.0 {
            let _ = node.kill();
            let _ = node.wait();
        }
    }
}

#[tokio::test]
async fn three_nodes_store_every_acknowledged_record() {
    produce_and_check(3, "group").await;
}

#[tokio::test]
async fn a_standalone_node_stores_every_acknowledged_record() {
    produce_and_check(1, "group").await;
    produce_and_check(1, "none").await;
}

async fn produce_and_check(count: u16, fsync: &str) {
    let directory = tempfile::tempdir().unwrap();
    let first = chronik_node_launcher::free_ports(2 * count).unwrap();
    let addresses: Vec<String> = (0..count).map(|node| format!("127.0.0.1:{}", first + 2 * node)).collect();
    let start = |node: u16| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_chronik-baseline-server"));
        command.args(["--fsync", fsync]);
        command.args(["--node", &node.to_string(), "--nodes", &addresses.join(","), "--data-dir"]);
        command.arg(directory.path().join(node.to_string())).spawn().unwrap()
    };
    let _nodes = Nodes((1..=count).map(start).collect());
    let deadline = Instant::now() + Duration::from_secs(30);
    for address in &addresses {
        while TcpStream::connect(address).is_err() {
            assert!(Instant::now() < deadline, "{address} is not listening");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
    let client =
        Client::connect(ClientOptions { bootstrap: addresses.join(","), ..ClientOptions::default() });
    let client = client.await.unwrap();
    let mut bytes = 0;
    for partition in 0..6 {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        batch.append(1, None, Some(&[7; 100]), &[]).unwrap();
        let batch = batch.finish().unwrap();
        bytes += batch.len() as u64;
        client.produce("any", partition, batch, -1, Duration::from_secs(10)).await.unwrap();
        for node in 1..=count {
            let log = directory.path().join(format!("{node}/baseline.log"));
            assert_eq!(log.metadata().unwrap().len(), bytes, "node {node}, partition {partition}");
        }
    }
}
