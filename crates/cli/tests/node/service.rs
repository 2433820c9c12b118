//! What packages and images rely on: `chronik start`, `health` and `version`, and the notification of systemd.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::os::unix::net::UnixDatagram;
use std::process::{Command, Output};
use std::time::Duration;

use chronik_node_launcher::{Signal, free_address, skip};

use crate::common::{Node, chronik, data_dir, is_closed, run, stderr, stdout};
use crate::start_and_stop::fails;

fn start(args: &[&str]) -> Node {
    Node::start_command(chronik().arg("start").args(args))
}

fn health(check: &str, settings: &[&str]) -> Output {
    run(&[&["health", "--timeout", "60s", "--check", check], settings].concat())
}

/// Starts a node without waiting for it.
fn spawn(command: &Command, address: &str, home: &tempfile::TempDir) -> chronik_node_launcher::Node {
    let mut node = chronik_node_launcher::Node::of_command(command, address, home.path()).unwrap();
    node.spawn().unwrap();
    node
}

fn stop(mut node: Node) {
    node.signal(Signal::TERM);
    assert_eq!(node.wait(), Some(0));
}

fn mode(node: &Node) -> String {
    let status = stdout(&node.admin(&["cluster", "status", "--json"]));
    serde_json::from_str::<serde_json::Value>(&status).unwrap()["mode"].as_str().unwrap().to_owned()
}

/// Receives notifications up to the one that contains `text`, and returns them all.
fn receive_until(socket: &UnixDatagram, text: &str) -> String {
    socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let (mut all, mut buffer) = (String::new(), [0; 4096]);
    while !all.contains(text) {
        let length = socket.recv(&mut buffer).unwrap_or_else(|error| panic!("{error}: no {text} in {all}"));
        all.push_str(std::str::from_utf8(&buffer[..length]).unwrap());
    }
    all
}

#[test]
fn start_follows_the_settings_and_keeps_the_data() {
    let (dir, address) = (tempfile::tempdir().unwrap(), free_address().unwrap());
    let (data, peers) = (data_dir(&dir), format!("1@{address}"));
    let alone = ["--listen", &address, "--data-dir", &data];
    let node = start(&alone);
    assert_eq!(mode(&node), "standalone");
    assert!(node.admin_with_input(&["produce", "t"], "one\n").status.success());
    stop(node);

    let node = start(&[&alone[..], &["--peers", &peers]].concat());
    assert_eq!(stdout(&node.admin(&["consume", "t"])), "one\n");
    assert!(mode(&node).starts_with("raft"));
    stop(node);

    // The cluster has no other node, so there is nothing to split from.
    let node = start(&alone);
    assert_eq!((&*mode(&node), &*stdout(&node.admin(&["consume", "t"]))), ("standalone", "one\n"));
}

#[test]
fn a_voter_with_an_observer_does_not_start_without_peers() {
    let (dir, address) = (tempfile::tempdir().unwrap(), free_address().unwrap());
    let (data, peers) = (data_dir(&dir), format!("1@{address}"));
    let voter = start(&["--listen", &address, "--data-dir", &data, "--peers", &peers]);
    let observer = start(&["--listen", "127.0.0.1:0", "--ephemeral", "--node-id", "2", "--join", &address]);
    assert!(mode(&observer).starts_with("raft"));
    drop((observer, voter));
    fails(&["start", "--listen", &address, "--data-dir", &data], 2, &["restore peers", &peers]);
}

#[test]
fn the_first_node_of_a_cluster_completes_startup_and_never_forms_its_own() {
    let (dir, address) = (tempfile::tempdir().unwrap(), free_address().unwrap());
    let (data, peers) = (data_dir(&dir), format!("1@{address},2@{}", free_address().unwrap()));
    let alone = ["start", "--listen", &address, "--data-dir", &data, "--node-id", "1"];
    let path = dir.path().join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    let node =
        Node::start_command(chronik().args(alone).args(["--peers", &peers]).env("NOTIFY_SOCKET", &path));
    let received = receive_until(&socket, "READY=1");
    assert!(received.contains("STATUS=not ready: ") && !received.contains("serving"), "{received}");
    assert!(health("live", &["--listen", &address]).status.success());
    fails(&["health", "--timeout", "60s", "--listen", &address], 1, &["not ready: "]);
    stop(node);
    fails(&alone, 2, &["neither peers nor join is set", &peers]);
}

#[test]
fn a_joining_node_completes_startup_and_is_probed_despite_tls() {
    let (dir, address) = (tempfile::tempdir().unwrap(), free_address().unwrap());
    let (data, certificates) = (data_dir(&dir), dir.path().join("certs"));
    assert!(run(&["tls", "dev", "--out", certificates.to_str().unwrap()]).status.success());
    std::fs::write(dir.path().join("secret"), "a secret that is long enough for a cluster").unwrap();
    let path = dir.path().join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    let mut command = chronik();
    command.args(["start", "--listen", &address, "--data-dir", &data, "--node-id", "2", "--tls-required"]);
    command.args(["--join", &free_address().unwrap()]).env("NOTIFY_SOCKET", &path);
    command.arg("--cluster-secret-file").arg(dir.path().join("secret"));
    command.arg("--tls-certificate").arg(certificates.join("node.pem"));
    command.arg("--tls-key").arg(certificates.join("node.key"));
    let _node = spawn(&command, &address, &dir);
    assert!(receive_until(&socket, "READY=1").contains("STATUS=not ready: the node is waiting to join"));
    assert_eq!(stdout(&health("live", &["--listen", &address])), "live\n");
    fails(
        &["health", "--timeout", "60s", "--listen", &address],
        1,
        &["not ready: the node is waiting to join"],
    );
}

#[test]
fn an_abstract_socket_is_notified_of_startup_and_shutdown() {
    let name = format!("chronik-test-{}", std::process::id());
    let Ok(address) = chronik_node::abstract_socket_address(name.as_bytes()) else {
        return skip("this system has no abstract sockets; run on Linux");
    };
    let socket = UnixDatagram::bind_addr(&address).unwrap();
    let args = ["start", "--ephemeral", "--listen", "127.0.0.1:0"];
    let node = Node::start_command(chronik().args(args).env("NOTIFY_SOCKET", format!("@{name}")));
    let received = receive_until(&socket, &format!("STATUS=serving on {}\n", node.bootstrap));
    assert!(received.contains("READY=1\n"), "{received}");
    stop(node);
    receive_until(&socket, "STOPPING=1\n");
}

#[test]
fn an_unusable_notification_socket_does_not_stop_the_node() {
    let dir = tempfile::tempdir().unwrap();
    for socket in [dir.path().join("missing"), "relative".into()] {
        let args = ["start", "--ephemeral", "--listen", "127.0.0.1:0"];
        let mut node = Node::start_command(chronik().args(args).env("NOTIFY_SOCKET", socket));
        node.expect_log("check NOTIFY_SOCKET");
        stop(node);
    }
}

#[test]
fn health_needs_no_credentials_on_any_listener() {
    let dir = tempfile::tempdir().unwrap();
    let file = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
    assert!(run(&["tls", "dev", "--out", &file("")]).status.success());
    std::fs::write(file("admin.pw"), "a long password").unwrap();
    let mutual_tls = format!(
        "tls.certificate = {:?}\ntls.key = {:?}\nssl.truststore.location = {:?}\nssl.client.auth = \"required\"\n\
         security = \"required\"\nadmin.password.file = {:?}\n",
        file("node.pem"),
        file("node.key"),
        file("ca.pem"),
        file("admin.pw")
    );
    for listeners in [
        "listen = \"0.0.0.0:PORT\"\ntls.required = true",
        "listen = \"[::]:PORT\"\ntls.required = true\nproxy.protocol.trusted.addresses = \"127.0.0.1\"",
        "listeners = \"SSL://127.0.0.1:0,SASL_SSL://localhost:PORT\"",
        "listeners = \"SASL_PLAINTEXT://127.0.0.1:PORT\"",
    ] {
        let address = free_address().unwrap();
        let listeners = listeners.replace("PORT", address.rsplit_once(':').unwrap().1);
        std::fs::write(file("chronik.toml"), format!("{mutual_tls}{listeners}")).unwrap();
        let settings = ["--config", &file("chronik.toml"), "--ephemeral"];
        let _node = start(&settings);
        for (check, status) in [("live", "live\n"), ("ready", "ready\n"), ("in-sync", "in sync\n")] {
            let output = health(check, &settings);
            assert_eq!(
                (output.status.code(), &*stdout(&output)),
                (Some(0), status),
                "{listeners}: {output:?}"
            );
        }
        if !listeners.contains("PLAINTEXT") {
            // Every other client still needs TLS.
            let mut stream = std::net::TcpStream::connect(&address).unwrap();
            stream
                .write_all(b"GET /health/ready HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
                .unwrap();
            assert!(!matches!(stream.read(&mut [0]), Ok(1)) && is_closed(&mut stream), "{listeners}");
        }
    }
}

#[test]
fn a_failed_health_check_exits_with_1_and_one_line() {
    fails(&["health", "--listen", &free_address().unwrap()], 1, &["failed to connect", "--config"]);
    fails(&["health", "--listen", "127.0.0.1:0"], 1, &["random port"]);
    fails(&["health", "--listen", "9092", "--flush", "never"], 1, &["listen", "flush"]);

    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = other.local_addr().unwrap().to_string();
    let server = std::thread::spawn(move || {
        let (mut stream, _) = other.accept().unwrap();
        assert!(stream.read(&mut [0; 1024]).unwrap() > 0);
        stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n<html>").unwrap();
        other
    });
    let output = health("ready", &["--listen", &address]);
    assert!(output.status.code() == Some(1) && stderr(&output).contains("unexpected response"), "{output:?}");
    let _silent = server.join().unwrap();
    fails(&["health", "--listen", &address, "--timeout", "100ms"], 1, &["no response", "--timeout"]);
}

#[test]
fn only_a_debug_build_says_so_at_startup() {
    let is_debug = stdout(&run(&["version"])).contains("\nprofile:     debug");
    assert_eq!(is_debug, cfg!(debug_assertions));
    let lines = Node::start(&["--ephemeral"]).log_lines();
    assert_eq!(lines.iter().any(|line| line.contains("this is a debug build")), is_debug);
}

#[test]
fn version_describes_the_build() {
    let json: serde_json::Value = serde_json::from_str(&stdout(&run(&["version", "--json"]))).unwrap();
    let keys: Vec<&String> = json.as_object().unwrap().keys().collect();
    assert_eq!(keys, ["version", "commit", "data_format", "features", "target", "profile"]);
    assert_eq!(json["data_format"], chronik_base::DATA_FORMAT_VERSION);
    assert!(json["target"].as_str().unwrap().starts_with(std::env::consts::ARCH));
    let short = stdout(&run(&["--version"]));
    assert_eq!(short, format!("chronik {}\n", json["version"].as_str().unwrap()));
    let text = stdout(&run(&["version"]));
    assert!(
        text.starts_with(&short) && text.contains(json["commit"].as_str().unwrap_or("unknown")),
        "{text}"
    );
}
