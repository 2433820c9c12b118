//! The cost of idle transactional ids.

use std::time::{Duration, Instant};

use chronik_base::ErrorCode;
use chronik_client::{Client, ClientOptions, To};
use chronik_node_launcher::Signal;
use chronik_protocol::Str;
use chronik_protocol::messages::init_producer_id::InitProducerIdRequest;

use crate::common::{Node, data_dir};

const IDS: usize = 10_000;
const CLIENTS: usize = 50;

async fn connect(node: &Node) -> Client {
    Client::connect(ClientOptions { bootstrap: node.bootstrap.clone(), ..ClientOptions::default() })
        .await
        .unwrap()
}

/// Initializes a transactional id, and retries until its coordinator is ready.
async fn begin(client: &Client, id: String) {
    let request = InitProducerIdRequest {
        transactional_id: Some(Str::from(id.clone())),
        transaction_timeout_ms: 60_000,
        producer_id: -1,
        producer_epoch: -1,
        ..Default::default()
    };
    loop {
        let code = client.send(To::Transaction(&id), &request).await.unwrap().error_code;
        match ErrorCode::from_code(code) {
            Some(ErrorCode::None) => return,
            Some(ErrorCode::CoordinatorLoadInProgress | ErrorCode::NotCoordinator) => {}
            other => panic!("{id}: {other:?}"),
        }
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

async fn begin_all(node: &Node, count: usize) {
    let mut clients = tokio::task::JoinSet::new();
    for first in 0..CLIENTS.min(count) {
        let client = connect(node).await;
        clients.spawn(async move {
            for number in (first..count).step_by(CLIENTS) {
                begin(&client, format!("payments-{number}")).await;
            }
        });
    }
    clients.join_all().await;
}

#[tokio::test]
async fn ten_thousand_transactional_ids_cost_little() {
    let dir = tempfile::tempdir().unwrap();
    let restart = |mut node: Node| {
        node.signal(Signal::TERM);
        node.wait();
        Node::start(&["--data-dir", &data_dir(&dir)])
    };
    let node = Node::start(&["--data-dir", &data_dir(&dir)]);
    begin_all(&node, CLIENTS).await;
    let node = restart(node);
    begin_all(&node, CLIENTS).await;
    let before = node.resident_kib();
    begin_all(&node, IDS).await;
    let node = restart(node);
    let started_at = Instant::now();
    // Roughly one id for each of the coordinator's partitions.
    begin_all(&node, CLIENTS).await;
    let took = started_at.elapsed();
    let each = (node.resident_kib().saturating_sub(before) << 10) / IDS as u64;
    println!("{each} bytes for each of {IDS} transactional ids; loaded after {took:.1?}");
    assert!(each <= 2 << 10, "{each} bytes for each of {IDS} transactional ids");
}
