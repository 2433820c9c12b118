//! Nodes behind a load balancer that names each client in a PROXY protocol header.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

use chronik_node_launcher::free_address;
use tempfile::TempDir;

use crate::cluster::{ok, wait_for_status};
use crate::common::{Node, api_versions_request, chronik, is_closed, receive_frame, run, send_frame, stderr};
use crate::security::make_certificates;

const TRUSTED: &str = "--proxy-protocol-trusted-addresses";

/// A load balancer for `target` that says that every client is at `client`. Returns its address.
fn balancer(target: &str, client: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, target) = (listener.local_addr().unwrap(), target.to_owned());
    let copy = |mut from: TcpStream, mut to: TcpStream| {
        let _ = std::io::copy(&mut from, &mut to);
        let _ = to.shutdown(Shutdown::Both);
    };
    thread::spawn(move || {
        for from in listener.incoming().flatten() {
            let Ok(mut to) = TcpStream::connect(&target) else { continue };
            let _ = write!(to, "PROXY TCP4 {client} 127.0.0.1 40000 {}\r\n", address.port());
            let (back_from, back_to) = (to.try_clone().unwrap(), from.try_clone().unwrap());
            thread::spawn(move || copy(from, to));
            thread::spawn(move || copy(back_from, back_to));
        }
    });
    address.to_string()
}

/// A node whose main listener is used directly, and the address of its second one, which trusts 127.0.0.0/8.
fn node_with(args: &[&str]) -> (Node, String) {
    let outer = free_address().unwrap();
    let mut command = chronik();
    command.args([
        "standalone",
        "--ephemeral",
        "--listeners",
        &format!("INNER://127.0.0.1:0,OUTER://{outer}"),
    ]);
    command.env("CHRONIK_LISTENER_NAME_OUTER_PROXY_PROTOCOL_TRUSTED_ADDRESSES", "192.0.2.1,127.0.0.0/8");
    (Node::start_command(command.args(args)), outer)
}

fn connect(address: &str) -> TcpStream {
    let stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    stream
}

/// The status of the response to a request; `None` if the connection is closed without one.
fn status(address: &str, request: &str) -> Option<u16> {
    let mut stream = connect(address);
    let request = format!("{request} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).unwrap();
    let mut response = String::new();
    let _ = stream.read_to_string(&mut response);
    response.split(' ').nth(1)?.parse().ok()
}

#[test]
fn acls_and_the_audit_log_see_the_client() {
    let (mut node, outer) = node_with(&[
        "--authorizer-class-name",
        "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "--allow-everyone-if-no-acl-found",
    ]);
    ok(&node, &["acl", "allow", "User:ANONYMOUS", "all", "--topic", "orders", "--host", "192.0.2.7"]);
    let create =
        |client| run(&["topic", "create", "orders", "--bootstrap-server", &balancer(&outer, client)]);
    let created = create("192.0.2.7");
    assert!(created.status.success(), "{}", stderr(&created));
    node.expect_log("host=192.0.2.7 api=\"CreateTopics\"");
    let consume = |client| run(&["consume", "orders", "--bootstrap-server", &balancer(&outer, client)]);
    assert!(consume("192.0.2.7").status.success());
    assert!(!consume("192.0.2.8").status.success());
    assert!(node.expect_log("host=192.0.2.8").contains("denied"));
}

#[test]
fn connection_limits_count_each_client() {
    let (mut node, outer) = node_with(&["--max-connections-per-ip", "1"]);
    let request = |address: &str| {
        let mut stream = connect(address);
        send_frame(&mut stream, &api_versions_request());
        stream
    };
    let (one, other) = (balancer(&outer, "192.0.2.7"), balancer(&outer, "192.0.2.8"));
    let mut open = [request(&one), request(&other)];
    open.iter_mut().for_each(|stream| drop(receive_frame(stream)));
    assert!(is_closed(&mut request(&one)));
    node.expect_log("no slot for 192.0.2.7:40000");
}

#[test]
fn only_loopback_clients_may_write_over_http() {
    let (node, outer) = node_with(&[]);
    ok(&node, &["topic", "create", "orders"]);
    let remote = balancer(&outer, "192.0.2.7");
    assert_eq!(status(&remote, "GET /v1/topics/orders"), Some(200));
    assert_eq!(status(&remote, "DELETE /v1/topics/orders"), Some(403));
    assert_eq!(status(&outer, "PROXY UNKNOWN\r\nDELETE /v1/topics/orders"), Some(403));
    let deleted = status(&balancer(&outer, "127.0.0.1"), "DELETE /v1/topics/orders");
    assert!(matches!(deleted, Some(200..300)), "{deleted:?}");
}

#[test]
fn the_header_precedes_tls() {
    let directory = TempDir::new().unwrap();
    let path = |name: &str| directory.path().join(name).to_str().unwrap().to_owned();
    make_certificates(directory.path());
    let tls = ["--tls-certificate", &path("node.pem"), "--tls-key", &path("node.key"), "--tls-required"];
    let (mut node, outer) = node_with(&tls);
    let address = balancer(&outer, "192.0.2.7");
    let created =
        run(&["topic", "create", "orders", "--bootstrap-server", &address, "--ca", &path("ca.pem")]);
    assert!(created.status.success(), "{}", stderr(&created));
    node.expect_log("host=192.0.2.7 api=\"CreateTopics\"");
}

#[test]
fn a_header_is_required_from_trusted_addresses_and_rejected_from_others() {
    const FORGED: &str = "PROXY TCP4 127.0.0.1 127.0.0.1 1 2\r\nGET /v1/topics";
    let (mut node, outer) = node_with(&[]);
    for _ in 0..3 {
        assert_eq!(status(&node.bootstrap, FORGED), None);
    }
    assert!(node.expect_log("header from an untrusted address").contains("proxy.protocol.trusted.addresses"));
    // A client behind the load balancer can't add a header of its own.
    assert_eq!(status(&balancer(&outer, "192.0.2.7"), FORGED), None);
    assert_eq!(status(&outer, "GET /health/ready"), Some(200));
    assert_eq!(status(&outer, "GET /v1/topics"), None);
    assert!(node.expect_log("header is missing").contains("proxy.protocol.trusted.addresses"));

    let other = Node::start(&["--ephemeral", TRUSTED, "192.0.2.0/24"]);
    assert_eq!(status(&other.bootstrap, FORGED), None);
    assert_eq!(status(&other.bootstrap, "GET /v1/topics"), Some(200));
}

#[test]
fn silent_connections_of_a_proxy_make_room_for_others() {
    let (mut node, outer) = node_with(&[]);
    let silent: Vec<TcpStream> = (0..100).map(|_| connect(&outer)).collect();
    assert_eq!(status(&balancer(&outer, "192.0.2.7"), "GET /v1/topics"), Some(200));
    node.expect_log("too many connections without a PROXY protocol header");
    assert!(silent.into_iter().all(|mut stream| is_closed(&mut stream)));
}

#[test]
fn a_starting_node_reads_the_header_and_joins_through_a_proxy() {
    let (home, first, second) = (TempDir::new().unwrap(), free_address().unwrap(), free_address().unwrap());
    let mut command = chronik();
    command.args(["standalone", TRUSTED, "127.0.0.1", "--join", &balancer(&first, "192.0.2.7")]);
    let mut joining =
        chronik_node_launcher::Node::new(&command, &second, &home.path().join("second")).unwrap();
    joining.spawn().unwrap();
    let probed = balancer(&second, "192.0.2.8");
    joining.wait_for_log("failed to join the cluster").unwrap();
    assert_eq!(status(&probed, "GET /health/ready"), Some(503));
    assert_eq!(status(&second, "GET /health/live"), Some(200));

    // The nodes reach each other with a header and without one.
    let mut command = chronik();
    command.args([
        "standalone",
        "--ephemeral",
        "--listeners",
        &format!("ADMIN://127.0.0.1:0,NODES://{first}"),
    ]);
    command.args(["--inter-broker-listener-name", "NODES"]);
    command.env("CHRONIK_LISTENER_NAME_NODES_PROXY_PROTOCOL_TRUSTED_ADDRESSES", "127.0.0.1");
    wait_for_status(&Node::start_command(&mut command), "two nodes", |status| {
        status["brokers"].as_array().is_some_and(|brokers| brokers.len() == 2)
    });
}
