//! The floor does what it is there to be compared with: what it acknowledges is in the files of all three nodes.

use std::net::TcpStream;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use chronik_client::{Client, Options};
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
async fn acknowledged_records_are_in_three_files() {
    let folder = tempfile::tempdir().unwrap();
    let first = chronik_node_launcher::free_ports(6).unwrap();
    let addresses: Vec<String> = (0..3).map(|node| format!("127.0.0.1:{}", first + 2 * node)).collect();
    let start = |node: usize| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_chronik-baseline-server"));
        command.args(["--node", &node.to_string(), "--nodes", &addresses.join(","), "--data-dir"]);
        command.arg(folder.path().join(node.to_string())).spawn().unwrap()
    };
    let _nodes = Nodes((1..=3).map(start).collect());
    let deadline = Instant::now() + Duration::from_secs(30);
    for address in &addresses {
        while TcpStream::connect(address).is_err() {
            assert!(Instant::now() < deadline, "{address} does not answer");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
    let client = Client::connect(Options { bootstrap: addresses.join(","), ..Options::default() });
    let client = client.await.unwrap();
    let mut bytes = 0;
    for partition in 0..6 {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        batch.append(1, None, Some(&[7; 100]), &[]).unwrap();
        let batch = batch.finish().unwrap();
        bytes += batch.len() as u64;
        client.produce("any", partition, batch, -1, Duration::from_secs(10)).await.unwrap();
        for node in 1..=3 {
            let log = folder.path().join(format!("{node}/floor.log"));
            assert_eq!(log.metadata().unwrap().len(), bytes, "node {node}, partition {partition}");
        }
    }
}
