//! Streaming produce of the REST Proxy v3 API, over a raw socket.

use std::collections::VecDeque;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use chronik_node_launcher::Signal;
use serde_json::{Value, json};

use super::limits::{Secured, basic, wait_until};
use super::send;
use crate::common::Node;

const CHUNKED: &str = "Transfer-Encoding: chunked\r\n";

/// An open produce request for the topic `t`, with a chunked response.
struct ProduceStream {
    socket: BufReader<TcpStream>,
    has_head: bool,
    received: VecDeque<u8>,
}

impl ProduceStream {
    fn open(node: &Node, headers: &str) -> Self {
        Self::open_as(node, "", headers)
    }

    fn open_as(node: &Node, credentials: &str, headers: &str) -> Self {
        let (path, mut socket) = (path_of(node, credentials), node.connect());
        write!(socket, "POST {path} HTTP/1.1\r\nHost: localhost\r\n{credentials}{headers}\r\n").unwrap();
        Self { socket: BufReader::new(socket), has_head: false, received: VecDeque::new() }
    }

    fn write(&mut self, bytes: &str) {
        self.socket.get_mut().write_all(bytes.as_bytes()).unwrap();
    }

    /// Sends a chunk. An empty one ends the request.
    fn send(&mut self, text: &str) {
        self.write(&chunk(text));
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        assert!(self.socket.read_line(&mut line).unwrap() > 0, "the response is truncated");
        line.trim_end().to_owned()
    }

    fn expect_head(&mut self, status: &str) {
        assert_eq!(self.line(), format!("HTTP/1.1 {status}"));
        while !self.line().is_empty() {}
    }

    /// Returns the next report as text, or `None` at the end of the response.
    fn next_line(&mut self) -> Option<Vec<u8>> {
        if !std::mem::replace(&mut self.has_head, true) {
            self.expect_head("200 OK");
        }
        let mut line = Vec::new();
        loop {
            self.received.read_until(b'\n', &mut line).unwrap();
            if line.ends_with(b"\n") {
                return Some(line);
            }
            let length = usize::from_str_radix(&self.line(), 16).unwrap();
            let mut chunk = vec![0; length + 2];
            self.socket.read_exact(&mut chunk).unwrap();
            chunk.truncate(length);
            self.received = chunk.into();
            if length == 0 {
                return None;
            }
        }
    }

    fn report(&mut self) -> Value {
        serde_json::from_slice(&self.next_line().unwrap()).unwrap()
    }

    fn produce(&mut self, text: &str) -> Value {
        self.send(text);
        self.report()
    }

    /// Checks that the next report is the last.
    fn expect_end(&mut self, code: u32, text: &str) {
        let report = self.report();
        assert!(
            report["error_code"] == code && report["message"].as_str().unwrap().contains(text),
            "{report}"
        );
        assert_eq!(self.next_line(), None);
    }
}

fn path_of(node: &Node, credentials: &str) -> String {
    let clusters = node.send("GET", "/v3/clusters", credentials, "").json();
    format!("/v3/clusters/{}/topics/t/records", clusters["data"][0]["cluster_id"].as_str().unwrap())
}

fn chunk(text: &str) -> String {
    format!("{:x}\r\n{text}\r\n", text.len())
}

fn record(data: &str) -> String {
    format!(r#"{{"partition_id":0,"value":{{"type":"STRING","data":"{data}"}}}}"#)
}

fn start(flags: &[&str]) -> Node {
    Node::start(&[&["--ephemeral", "--num-partitions", "1"][..], flags].concat())
}

#[test]
fn each_record_is_written_and_reported_while_the_request_is_open() {
    let node = start(&[]);
    let mut stream = ProduceStream::open(&node, &format!("{CHUNKED}Expect: 100-continue\r\n"));
    stream.expect_head("100 Continue");
    let first = stream.produce(&record("first"));
    assert_eq!((&first["error_code"], &first["offset"]), (&json!(200), &json!(0)), "{first}");
    let stored = send(&node, "GET", "/v1/topics/t/partitions/0/records", "", &Value::Null).1;
    assert_eq!(stored["records"][0]["value"], "first");
    let invalid = [
        r#"{"value":{"type":"BINARY","data":"?"}}"#,
        r#"{"value":{"type":"AVRO","schema":"\"int\"","data":"one"}}"#,
        r#"{"headers":[{"name":"h","value":"?"}]}"#,
        r#"{"timestamp":"yesterday"}"#,
        r#"{"partition_id":1}"#,
        r#"{"records":[{"value":1}]}"#,
        "[{}]",
        "7\n",
    ];
    for (at, text) in (1..).zip(invalid) {
        let report = stream.produce(text);
        let is_numbered =
            report["message"].as_str().unwrap_or_default().starts_with(&format!("record {at}: "));
        assert!(report["error_code"] == 400 && is_numbered, "{text}: {report}");
    }
    // A record may span chunks, and a partition may be added during the stream.
    assert_eq!(send(&node, "PATCH", "/v1/topics/t", "", &json!({ "partitions": 2 })).0, 200);
    assert_eq!(stream.produce(&(record("second") + "\r\n{\"partition"))["offset"], 1);
    assert_eq!(stream.produce("_id\":1}")["partition_id"], 1);
    stream.send("");
    assert_eq!(stream.next_line(), None);
}

#[test]
fn a_complete_request_gets_an_ordinary_response() {
    let node = start(&[]);
    let path = path_of(&node, "");
    let post = |body: &str| {
        let response = node.send("POST", &path, "", body);
        assert_eq!(response.header("content-length"), response.body.len().to_string());
        let reports = response.body.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        (response.status, reports.map(|report| report["error_code"].as_u64().unwrap()).collect::<Vec<_>>())
    };
    assert_eq!(post(""), (422, vec![42_206]));
    assert_eq!(post("{"), (200, vec![400]));
    assert_eq!(send(&node, "GET", "/topics", "", &Value::Null).1, json!([]), "no topic was created");
    assert_eq!(post("{}"), (200, vec![200]));
    assert_eq!(post("{} {oops} {}"), (200, vec![200, 400]));

    // The broker rejects whole batches, but only the invalid records fail, and the others keep their order.
    let settings = json!({ "settings": { "cleanup.policy": "compact", "max.message.bytes": "1000" } });
    assert_eq!(send(&node, "PATCH", "/v1/topics/t", "", &settings).0, 200);
    let keyed = |key: String| json!({ "key": { "type": "STRING", "data": key } }).to_string();
    let [a, b, c, large] =
        [("a", 600), ("b", 600), ("c", 1), ("x", 2_000)].map(|(key, n)| keyed(key.repeat(n)));
    assert_eq!(post(&format!("{a} {{}} {b} {large} {c}")), (200, vec![200, 400, 200, 400, 200]));
    let stored = send(&node, "GET", "/v1/topics/t/partitions/0/records?offset=2", "", &Value::Null).1;
    let keys = stored["records"].as_array().unwrap().iter().map(|one| &one["key"].as_str().unwrap()[..1]);
    assert_eq!(keys.collect::<String>(), "abc");
}

#[test]
fn a_stream_ends_where_its_records_cannot_be_separated() {
    let node = start(&[]);
    let mut stream = ProduceStream::open(&node, CHUNKED);
    assert_eq!(stream.produce("{}\n{\"key\":{}\n{}\n{}\n")["offset"], 0);
    stream.expect_end(400, "record 1 and later records were not written");
    // The client can finish sending, so it gets to read the report.
    let mut stream = ProduceStream::open(&node, CHUNKED);
    stream.send(&(record(&"x".repeat(20 << 20)) + "{}"));
    stream.expect_end(413, "exceeds the limit of 8388608 bytes");
    assert_eq!(ProduceStream::open(&node, CHUNKED).produce("{}")["offset"], 1);
}

#[test]
fn streams_carry_more_than_the_body_limit_and_the_memory_pool() {
    let node = start(&["--queued-max-request-bytes", "1MiB"]);
    let (one, count) = (record(&"x".repeat(700_000)), 13);
    let check = |headers: &str, piece: &str, end: &str| {
        let mut stream = ProduceStream::open(&node, headers);
        (0..count).for_each(|_| stream.write(piece));
        stream.write(end);
        (0..count).for_each(|_| assert_eq!(stream.report()["error_code"], 200));
        stream
    };
    let length = format!("Content-Length: {}\r\n", count * one.len());
    // The first stream stays open, and must not keep the reserve that the second needs.
    let mut open = check(CHUNKED, &chunk(&one), "");
    assert_eq!(check(&length, &one, "").next_line(), None);
    assert_eq!(open.produce("{}")["offset"], 2 * count);
}

#[test]
fn small_records_are_batched_for_a_client_that_reads_last() {
    let node = start(&[]);
    let (mut stream, count) = (ProduceStream::open(&node, CHUNKED), 40_000);
    stream.write(&(chunk("{}").repeat(count) + &chunk("")));
    (0..count).for_each(|offset| assert_eq!(stream.report()["offset"], offset));
    assert_eq!(stream.next_line(), None);
    let metrics = node.http("GET", "/metrics");
    let produce = metrics.lines().find(|line| line.starts_with("chronik_requests_total{api=\"Produce\""));
    let requests: usize = produce.unwrap().rsplit(' ').next().unwrap().parse().unwrap();
    assert!((1..count / 4).contains(&requests), "{requests}");
}

#[test]
fn a_client_that_never_reads_is_not_deadlocked() {
    let node = start(&[]);
    // Each report quotes its record. All of them exceed the limit and the socket buffers of both directions.
    let invalid = format!(r#"{{"{}":0}}"#, "x".repeat(400));
    let mut stream = ProduceStream::open(&node, CHUNKED);
    let piece = chunk(&invalid.repeat(1_000));
    (0..200).for_each(|_| stream.write(&piece));
    stream.send("");
    let (index, last) = std::iter::from_fn(|| stream.next_line()).enumerate().last().unwrap();
    let last: Value = serde_json::from_slice(&last).unwrap();
    let message = last["message"].as_str().unwrap();
    assert!(last["error_code"] == 413 && message.contains("reports are unread"), "{last}");
    assert!(message.starts_with(&format!("record {index} and later")), "{last}");
}

#[test]
fn an_idle_stream_outlives_the_request_timeout_until_the_idle_timeout() {
    let node = start(&["--http-request-timeout-ms", "3s"]);
    let [mut idle, mut stalled] = [(); 2].map(|()| ProduceStream::open(&node, CHUNKED));
    stalled.send("{\"key\"");
    stalled.expect_end(408, "http.request.timeout.ms");
    assert_eq!(idle.produce("{}")["offset"], 0);
    let node = start(&["--connections-max-idle-ms", "3s"]);
    ProduceStream::open(&node, CHUNKED).expect_end(408, "connections.max.idle.ms");
}

#[test]
fn a_stream_ends_with_a_report_at_shutdown() {
    let mut node = start(&[]);
    let mut stream = ProduceStream::open(&node, CHUNKED);
    assert_eq!(stream.produce("{}")["offset"], 0);
    node.signal(Signal::TERM);
    stream.expect_end(503, "record 1 and later records were not written: the node is shutting down");
    assert_eq!(node.wait(), Some(0));
    let log = node.log_lines().join("\n");
    assert!(!log.contains("closed connections with in-flight requests"), "{log}");
}

#[test]
fn a_stream_is_authorized_audited_and_counted_throughout() {
    let flags = ["--ephemeral", "--log-level", "info", "--http-max-requests-per-principal", "1"];
    let mut secured = Secured::start(&flags);
    secured.admin(&["topic", "create", "t"]);
    let open = |secured: &Secured| ProduceStream::open_as(&secured.node, &basic("alice"), CHUNKED);
    let ordinary = secured.post("alice", &path_of(&secured.node, &basic("admin")), &json!({}));
    assert_eq!((ordinary.status, &ordinary.json()["error_code"]), (403, &json!(40_301)));
    let mut stream = open(&secured);
    assert_eq!(stream.produce("{}")["error_code"], 40_301);
    assert_eq!(secured.get("alice", "/topics").status, 429);
    secured.allow("write", "--topic", "t");
    let with_schema = r#"{"value":{"type":"AVRO","schema":"\"int\"","data":1}}"#;
    assert_eq!(stream.produce(with_schema)["error_code"], 200);
    let line = secured.node.expect_log("registered schema 1 as version 1 of t-value");
    assert!(line.contains("User:alice"), "{line}");
    secured.admin(&["acl", "deny", "User:alice", "write", "--topic", "t"]);
    assert_eq!(stream.produce("{}")["error_code"], 40_301);
    drop(stream);
    wait_until(|| secured.get("alice", "/topics").status == 200);

    let mut stream = open(&secured);
    assert_eq!(stream.produce("{}")["error_code"], 40_301);
    secured.admin(&["user", "delete", "alice"]);
    stream.expect_end(40_101, "no longer valid");
}

#[test]
fn a_throttled_stream_does_not_time_out() {
    let node = start(&["--connections-max-idle-ms", "2s"]);
    let form = "Content-Type: application/x-www-form-urlencoded\r\n";
    let quota = "user=ANONYMOUS&limit=producer_byte_rate&value=10000";
    assert_eq!(node.send("POST", "/console/access/quotas", form, quota).status, 303);
    let mut stream = ProduceStream::open(&node, CHUNKED);
    assert_eq!(stream.produce("{}")["offset"], 0);
    let began = std::time::Instant::now();
    assert_eq!(stream.produce(&record(&"x".repeat(150_000)))["offset"], 1);
    assert!(began.elapsed().as_secs() >= 3, "it was not throttled");
    // In one batch, these would be throttled for longer than the produce timeout.
    let records = record(&"x".repeat(1_000)).repeat(900);
    let mut socket = stream.socket.get_ref().try_clone().unwrap();
    std::thread::spawn(move || socket.write_all(chunk(&records).as_bytes()));
    assert_eq!(stream.report()["offset"], 2);
}
