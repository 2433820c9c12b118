//! Reads of records that expand greatly share `http.response.memory.bytes`.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::Duration;

use chronik_client::{Client, ClientOptions};
use chronik_records::{BatchBuilder, BatchOptions, Compression};
use serde_json::{Value, json};

use super::limits::wait_until;
use super::send;
use crate::common::Node;

/// As JSON, each value exceeds what the sockets buffer.
const VALUE_BYTES: usize = 2_200_000;
const RECORDS: &str = "/v1/topics/large/partitions/0/records?limit=1";
const TAIL: &str = "/v1/topics/large/tail?from_start=true";

fn post(node: &Node, path: &str, body: Value) {
    let response = node.send("POST", path, "Content-Type: application/json\r\n", &body.to_string());
    assert!(response.status < 300, "{path}: {}", response.body);
}

/// Starts a node whose topic `large` has a record of control characters, which exceeds the pool.
async fn start() -> Node {
    let limits = ["--http-response-memory-bytes=1MiB", "--http-request-timeout-ms=2min"];
    let node = Node::start(&[&["--ephemeral"][..], &limits].concat());
    post(
        &node,
        "/v1/topics",
        json!({ "name": "large", "partitions": 1, "settings": { "search.enabled": "true" } }),
    );
    let options = ClientOptions { bootstrap: node.bootstrap.clone(), ..ClientOptions::default() };
    let mut batch =
        BatchBuilder::new(BatchOptions { encoding: Compression::Gzip.into(), ..BatchOptions::default() });
    batch.append(chronik_client::timestamp::now_ms(), Some(b"k"), Some(&vec![1; VALUE_BYTES]), &[]).unwrap();
    let client = Client::connect(options).await.unwrap();
    client.produce("large", 0, batch.finish().unwrap(), -1, Duration::from_secs(30)).await.unwrap();
    wait_until(|| node.send("GET", "/v1/search/large?limit=0", "", "").json()["count"] == 1);
    node
}

/// Sends a request, and reads its response up to the first character of the value. HTTP/1.0 has no chunks.
fn begin(node: &Node, method: &str, path: &str) -> BufReader<TcpStream> {
    begin_with_start(node, method, path).1
}

fn begin_with_start(node: &Node, method: &str, path: &str) -> (String, BufReader<TcpStream>) {
    let mut stream = node.connect();
    stream.set_read_timeout(Some(Duration::from_secs(120))).unwrap();
    write!(stream, "{method} {path} HTTP/1.0\r\nHost: localhost\r\n\r\n").unwrap();
    let mut response = BufReader::new(stream);
    let mut start = Vec::new();
    response.read_until(b'\\', &mut start).unwrap();
    (String::from_utf8(start).unwrap(), response)
}

fn has_whole_value(mut response: BufReader<TcpStream>) -> bool {
    let mut value = vec![b'\\'];
    response.read_until(b'"', &mut value).is_ok()
        && value == (r"\u0001".repeat(VALUE_BYTES) + "\"").as_bytes()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn every_route_waits_for_memory_and_outlasts_a_stalled_reader() {
    let node = &start().await;
    post(node, "/v1/topics/small/records", json!({ "records": [{ "value": 1, "partition": 0 }] }));
    post(
        node,
        "/v1/groups/workers/offsets",
        json!({ "share": true, "topic": "large", "to": "earliest", "execute": true }),
    );
    post(node, "/consumers/g", json!({ "name": "c", "format": "json", "auto.offset.reset": "earliest" }));
    post(
        node,
        "/consumers/g/instances/c/assignments",
        json!({ "partitions": [{ "topic": "large", "partition": 0 }] }),
    );

    let paused = begin(node, "GET", RECORDS);
    assert_eq!(
        send(node, "GET", "/v1/topics/small/partitions/0/records", "", &Value::Null).1["next_offset"],
        1
    );
    assert!(has_whole_value(paused), "a small read does not wait for a large one");

    let stalled = begin(node, "GET", TAIL);
    std::thread::scope(|scope| {
        for (method, path) in [
            ("GET", RECORDS),
            ("GET", TAIL),
            ("GET", "/v1/topics/large/keys/k"),
            ("GET", "/v1/search/large"),
            ("GET", "/v1/es/large/_search"),
            ("GET", "/consumers/g/instances/c/records?timeout=20000"),
            ("GET", "/console/topics/large/records/file?form=jsonl&records=0:0"),
            ("POST", "/v1/queues/workers/large/receive?timeout=20000"),
        ] {
            scope.spawn(move || assert!(has_whole_value(begin(node, method, path)), "{path}"));
        }
    });
    assert!(!has_whole_value(stalled));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_stalled_response_is_aborted_for_a_waiting_one() {
    let mut node = start().await;
    let stalled = begin(&node, "GET", RECORDS);
    let (start, waiting) = begin_with_start(&node, "GET", TAIL);
    assert!(start.contains(": \n\nid: 0:1\n"), "a waiting stream is kept alive: {start}");
    assert!(has_whole_value(waiting) && !has_whole_value(stalled));
    node.expect_log("raise http.response.memory.bytes");
}
