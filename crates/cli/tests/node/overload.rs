//! Request memory and connection slots under load: no client keeps another client, a node or a probe waiting.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use chronik_auth::TlsSettings;
use chronik_client::{Client, ClientError, ClientOptions};
use chronik_node_launcher::{Signal, free_ports};
use chronik_records::{BatchBuilder, BatchOptions};
use tempfile::TempDir;

use crate::cluster::{is_healthy, ok, start_of_three, wait_for_status};
use crate::common::{Node, api_versions_request, chronik, is_closed, receive_frame, send_frame, stderr};
use crate::fleet::wait_until;
use crate::security::{ADMIN, make_certificates};

fn metric(node: &Node, name: &str) -> usize {
    let page = node.http("GET", "/metrics");
    page.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok()).unwrap()
}

/// A connection that has announced a frame of `length` bytes, and has sent up to `sent` of them.
fn partial_frame(node: &Node, length: u32, sent: usize) -> TcpStream {
    let mut stream = node.connect();
    stream.write_all(&length.to_be_bytes()).unwrap();
    // The node may not read it all.
    stream.set_write_timeout(Some(Duration::from_millis(200))).unwrap();
    let _ = stream.write_all(&vec![0; sent]);
    stream
}

/// Whether the node responds to ApiVersions on `stream`.
fn is_served(stream: &mut TcpStream) -> bool {
    let request = [&14u32.to_be_bytes()[..], &api_versions_request()].concat();
    let mut length = [0; 4];
    stream.write_all(&request).and_then(|()| stream.read_exact(&mut length)).is_ok()
        && stream.read_exact(&mut vec![0; u32::from_be_bytes(length) as usize]).is_ok()
}

fn is_open(stream: &TcpStream) -> bool {
    stream.set_nonblocking(true).unwrap();
    stream.peek(&mut [0]).is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
}

/// Produces one record of `bytes` bytes on a connection of its own, without a retry after a disconnect.
fn produce(node: &Node, topic: &str, bytes: usize) -> Result<(), ClientError> {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.append(1_000, None, Some(&vec![7; bytes]), &[]).unwrap();
    let batch = builder.finish().unwrap();
    let timeout = Duration::from_secs(120);
    let options = ClientOptions {
        bootstrap: node.bootstrap.clone(),
        request_timeout: timeout,
        ..ClientOptions::default()
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime
        .block_on(async { Client::connect(options).await?.produce(topic, 0, batch, -1, timeout).await })?;
    Ok(())
}

/// A node that requires authentication, and the flags with which commands authenticate as the administrator.
fn secured(folder: &TempDir, more: &[&str]) -> (Node, Vec<String>) {
    let file = folder.path().join("admin.pw");
    std::fs::write(&file, ADMIN).unwrap();
    let file = file.to_str().unwrap();
    let required = ["--ephemeral", "--security", "required", "--admin-password-file", file];
    let flags = ["--user", "admin", "--user-password-file", file];
    (Node::start(&[&required, more].concat()), flags.map(str::to_owned).to_vec())
}

#[test]
fn claimed_lengths_are_not_charged() {
    let node = Node::start(&["--ephemeral"]);
    let streams: Vec<_> = (0..400).map(|_| partial_frame(&node, 500_000, 16)).collect();
    wait_until("the received bytes", || metric(&node, "chronik_queued_request_bytes") == 400 * 20);
    ok(&node, &["topic", "create", "t"]);
    produce(&node, "t", 500_000).unwrap();
    assert!(streams.iter().all(is_open));
}

#[test]
fn unauthenticated_connections_take_no_memory_from_clients() {
    let folder = TempDir::new().unwrap();
    let limits = ["--queued-max-request-bytes", "1MiB", "--authentication-timeout-ms", "600000"];
    let (node, admin) = secured(&folder, &limits);
    let before = node.resident_kib();
    let _streams: Vec<_> = (0..400).map(|_| partial_frame(&node, 500_000, 100_000)).collect();
    let args: Vec<&str> = ["produce", "t"].into_iter().chain(admin.iter().map(String::as_str)).collect();
    let sent = node.admin_with_input(&args, "x".repeat(500_000));
    assert!(sent.status.success(), "{}", stderr(&sent));
    assert!(node.http("GET", "/health/live").starts_with("HTTP/1.1 200"));
    let grown = node.resident_kib().saturating_sub(before);
    assert!(grown < 36 << 10, "{grown} KiB, for 40 MB that were sent");
}

#[test]
fn large_requests_are_all_served_with_default_settings() {
    let node = Node::start(&["--ephemeral"]);
    ok(&node, &["topic", "create", "t", "--config", "max.message.bytes=100000000"]);
    produce(&node, "t", 80_000_000).unwrap();
    std::thread::scope(|scope| {
        let producers: Vec<_> = (0..24).map(|_| scope.spawn(|| produce(&node, "t", 8_000_000))).collect();
        assert!(is_served(&mut node.connect()));
        producers.into_iter().for_each(|producer| producer.join().unwrap().unwrap());
    });
    assert_eq!(metric(&node, "chronik_queued_request_bytes"), 0);
    assert!(!node.log_lines().iter().any(|line| line.contains("stalled")));
}

#[test]
fn stalled_requests_are_closed_when_others_need_their_memory() {
    let limits = ["--queued-max-request-bytes", "1MiB", "--socket-request-max-bytes", "9MiB"];
    let mut node = Node::start(&[&["--ephemeral"][..], &limits].concat());
    ok(&node, &["topic", "create", "t", "--config", "max.message.bytes=9000000"]);
    let mut stalled = partial_frame(&node, 8 << 20, 2 << 20);
    wait_until("the stalled bytes", || metric(&node, "chronik_queued_request_bytes") > 1 << 20);
    produce(&node, "t", 900_000).unwrap();
    produce(&node, "t", 8_000_000).unwrap();
    assert!(is_closed(&mut stalled));
    let line = node.expect_log("stalled connection holds memory");
    assert!(line.contains("queued.max.request.bytes"), "{line}");
}

#[test]
fn http_bodies_and_responses_are_charged() {
    let mut node = Node::start(&["--ephemeral", "--queued-max-request-bytes", "1MiB"]);
    ok(&node, &["topic", "create", "t", "--config", "max.message.bytes=9000000"]);
    let head = "POST /v1/topics/t/records HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n";
    let mut stalled = node.connect();
    write!(stalled, "{head}Content-Length: 8000000\r\n\r\n{}", " ".repeat(3 << 20)).unwrap();
    wait_until("the stalled body", || metric(&node, "chronik_queued_request_bytes") > 1 << 20);
    let body = format!(r#"{{"records":[{{"value":"{}"}}]}}"#, "x".repeat(7_000_000));
    let written = node.send("POST", "/v1/topics/t/records", "Content-Type: application/json\r\n", &body);
    assert_eq!(written.status, 200, "{}", written.body);
    assert!(is_closed(&mut stalled));
    node.expect_log("sends its request too slowly");
    wait_until("free memory", || metric(&node, "chronik_queued_request_bytes") == 0);

    let before = node.descriptors();
    let mut unread: Vec<_> = (0..4).map(|_| node.connect()).collect();
    let read = "GET /v1/topics/t/partitions/0/records?offset=0 HTTP/1.1\r\nHost: localhost\r\n\r\n";
    for stream in &mut unread {
        // More than the socket buffers hold.
        stream.write_all(read.repeat(3).as_bytes()).unwrap();
        stream.read_exact(&mut [0; 12]).unwrap();
    }
    wait_until("closed connections", || node.descriptors() < before + unread.len());
}

#[test]
fn a_large_request_keeps_its_place_in_the_order() {
    let node = Node::start(&["--ephemeral", "--auto-create-topics-enable=false"]);
    // Metadata v1 with correlation id 9, no client id, and 30,000 topics.
    let mut metadata = [&[0, 3, 0, 1, 0, 0, 0, 9, 0, 0][..], &30_000u32.to_be_bytes()].concat();
    (0..30_000).for_each(|n| metadata.extend([&[0, 8], format!("t{n:07}").as_bytes()].concat()));
    let mut stream = node.connect();
    for request in [api_versions_request(), metadata, api_versions_request()] {
        send_frame(&mut stream, &request);
    }
    let responses = [(); 3].map(|()| receive_frame(&mut stream));
    assert_eq!(responses.each_ref().map(|response| response[3]), [7, 9, 7]);
    assert!(responses[1].len() > 30_000 * 17);
}

#[test]
fn a_batch_that_cannot_be_replicated_is_rejected() {
    let (directory, first) = (TempDir::new().unwrap(), free_ports(3).unwrap());
    let limit = ["--socket-request-max-bytes".to_owned(), "200MiB".to_owned()];
    let nodes: Vec<Node> = (0..3).map(|at| start_of_three(&directory, first, at, &limit)).collect();
    wait_for_status(&nodes[0], "a healthy cluster", is_healthy);
    ok(&nodes[0], &["topic", "create", "t", "--config", "max.message.bytes=200000000"]);
    let error = produce(&nodes[0], "t", 140_000_000).unwrap_err().to_string();
    assert!(error.contains("exceeds the limit of 133169152 for a replicated partition"), "{error}");
    produce(&nodes[0], "t", 100).unwrap();
}

#[test]
fn nodes_and_probes_connect_while_a_client_holds_every_slot() {
    let (directory, first) = (TempDir::new().unwrap(), free_ports(3).unwrap());
    let limit = ["--max-connections".to_owned(), "20".to_owned()];
    let mut nodes: Vec<Node> = (0..3).map(|at| start_of_three(&directory, first, at, &limit)).collect();
    wait_for_status(&nodes[0], "a healthy cluster", is_healthy);
    ok(&nodes[0], &["topic", "create", "t", "--partitions", "3"]);
    nodes[2].signal(Signal::TERM);
    assert_eq!(nodes[2].wait(), Some(0));
    let mut leaked = Vec::new();
    for node in &nodes[..2] {
        let wanted = leaked.len() + 20;
        wait_until("all slots", || {
            leaked.extend(Some(node.connect()).filter(|stream| is_served(&mut stream.try_clone().unwrap())));
            leaked.len() == wanted
        });
        assert!(!is_served(&mut node.connect()));
        leaked.extend((0..50).map(|_| node.connect()));
        assert!(node.http("GET", "/health/live").starts_with("HTTP/1.1 200"));
        wait_until("in sync", || node.http("GET", "/health/in-sync").starts_with("HTTP/1.1 200"));
        let rejected = node.send("GET", "/v1/cluster/status", "", "");
        assert_eq!((rejected.status, rejected.json()["code"].as_str()), (503, Some("too_many_connections")));
    }
    nodes[2] = start_of_three(&directory, first, 2, &limit);
    let is_in_sync = || {
        let status = nodes[2].send("GET", "/v1/cluster/status", "", "").json();
        status["totals"]["partitions"] == 3 && status["totals"]["under_replicated"] == 0
    };
    wait_until("the restarted node in sync", is_in_sync);
    // Longer than a connection may stay without a slot.
    std::thread::sleep(Duration::from_secs(7));
    assert!(!nodes[2].log_lines().iter().any(|line| line.contains("lost connection to node")));
    assert!(is_served(&mut leaked[0]));
}

#[test]
fn unauthenticated_connections_do_not_lock_users_out() {
    let folder = TempDir::new().unwrap();
    let limits = ["--max-connections", "20", "--http-max-connections", "5"];
    let (node, admin) = secured(&folder, &[&limits[..], &["--authentication-timeout-ms", "600000"]].concat());
    let mut streams: Vec<_> = (0..20).map(|_| node.connect()).collect();
    for stream in &mut streams[..10] {
        send_frame(stream, &api_versions_request());
        receive_frame(stream);
    }
    streams[10..].iter_mut().for_each(|stream| stream.write_all(b"GET / HTTP/1.1\r\n").unwrap());
    for command in [["topic", "list"], ["cluster", "status"]] {
        ok(&node, &command.into_iter().chain(admin.iter().map(String::as_str)).collect::<Vec<_>>());
    }
}

#[test]
fn probes_are_served_while_a_node_waits_to_join() {
    let (folder, first) = (TempDir::new().unwrap(), free_ports(2).unwrap());
    let [own, seed] = [first, first + 1].map(|port| format!("127.0.0.1:{port}"));
    make_certificates(&folder.path().join("certs"));
    let mut command = chronik();
    command.args(["raft-cluster", "--node-id", "2", "--join", &seed]);
    command.arg("--tls-certificate").arg(folder.path().join("certs/node.pem"));
    command.arg("--tls-key").arg(folder.path().join("certs/node.key"));
    let mut node = chronik_node_launcher::Node::new(&command, &own, folder.path()).unwrap();
    node.spawn().unwrap();
    node.wait_for_log("failed to join the cluster").unwrap();
    let _silent: Vec<_> = (0..300).map(|_| TcpStream::connect(&own).unwrap()).collect();
    let get = |path| chronik_node_launcher::get(&own, path, Duration::from_secs(30)).unwrap();
    assert_eq!(get("/health/live"), (200, r#"{"status":"live"}"#.to_owned()));
    let (status, body) = get("/health/ready");
    assert!(status == 503 && body.contains(&format!("join the cluster at {seed}")), "{status} {body}");

    let trust = chronik_auth::TlsSource::File(folder.path().join("certs/ca.pem"));
    let trust = Some(chronik_auth::TrustStore { source: trust, password: None });
    let config = chronik_auth::ClientTls { trust, ..Default::default() }.load(0).unwrap().config;
    let tls = rustls::ClientConnection::new(config, "localhost".try_into().unwrap()).unwrap();
    let mut tls = rustls::StreamOwned::new(tls, TcpStream::connect(&own).unwrap());
    tls.write_all(b"GET /health/live HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
    let mut status_line = [0; 12];
    tls.read_exact(&mut status_line).unwrap();
    assert_eq!(&status_line, b"HTTP/1.1 200");

    let (status, body) = get("/v1/cluster/status");
    assert!(status == 503 && body.contains("\"starting\""), "{status} {body}");
    let _seed = Node::start_command(chronik().args(["standalone", "--ephemeral", "--listen", &seed]));
    node.wait_ready().unwrap();
}
