//! Kafka's `server.properties` as the configuration file.

use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use chronik_node_launcher::free_ports;
use tempfile::TempDir;

use crate::cluster::{is_healthy, ok, wait_for_status};
use crate::common::{Node, chronik, run, stderr, stdout};

/// The tuning that Kafka's sample files have.
const TUNING: &str = "\
# Threads and sockets
num.network.threads=3
num.io.threads=8
socket.send.buffer.bytes=102400
socket.receive.buffer.bytes=102400
socket.request.max.bytes=104857600
num.partitions=1
num.recovery.threads.per.data.dir=2
offsets.topic.replication.factor=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
log.retention.hours=168
log.segment.bytes=1073741824
log.retention.check.interval.ms=300000
";

/// Writes the file of a node that is both broker and controller, with `lines` for its addresses.
fn write_file(home: &TempDir, id: u16, lines: &str) -> String {
    let path = |name: String| -> PathBuf { home.path().join(name) };
    let (file, data) = (path(format!("server-{id}.properties")), path(format!("logs-{id}")));
    let text = format!(
        "process.roles=broker,controller\nnode.id={id}\n{lines}\ninter.broker.listener.name=PLAINTEXT\n\
         controller.listener.names=CONTROLLER\nlog.dirs={}\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_SSL:SASL_SSL\n{TUNING}",
        data.display()
    );
    std::fs::write(&file, text).unwrap();
    file.to_str().unwrap().to_owned()
}

#[test]
fn the_file_of_a_single_kraft_node_gives_a_working_node() {
    // As in Kafka 4, and as in Kafka 3.
    for (quorum, host) in [("bootstrap.servers=", "localhost"), ("voters=1@", "")] {
        let (home, port) = (TempDir::new().unwrap(), free_ports(2).unwrap());
        let controller = port + 1;
        let lines = format!(
            "controller.quorum.{quorum}localhost:{controller}\n\
             listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://:{controller}\n\
             advertised.listeners=PLAINTEXT://localhost:{port},CONTROLLER://{host}:{controller}"
        );
        let node =
            Node::start_command(chronik().args(["standalone", "--config", &write_file(&home, 1, &lines)]));
        let written = node.admin_with_input(&["produce", "orders"], "hello\n");
        assert!(written.status.success(), "{}", stderr(&written));
        assert_eq!(ok(&node, &["consume", "orders"]), "hello\n");
        assert!(home.path().join("logs-1").is_dir());
    }
}

#[test]
fn the_files_of_a_kraft_cluster_give_a_working_cluster() {
    let (home, port) = (TempDir::new().unwrap(), free_ports(6).unwrap());
    let voters = [1, 2, 3].map(|id| format!("{id}@127.0.0.1:{}", port + 2 + id)).join(",");
    let nodes = [1, 2, 3].map(|id| {
        let (own, controller) = (port + id - 1, port + 2 + id);
        let lines = format!(
            "controller.quorum.voters={voters}\n\
             listeners=CONTROLLER://127.0.0.1:{controller},PLAINTEXT://127.0.0.1:{own}"
        );
        let mut file = write_file(&home, id, &lines);
        assert_eq!(run(&["standalone", "--config", &file]).status.code(), Some(2));
        // An imported file is interchangeable with the original.
        if id == 3 {
            let out = format!("{file}.toml");
            assert!(run(&["config", "import", &file, "--out", &out]).status.success());
            file = out;
        }
        Node::start_command(chronik().args(["raft-cluster", "--config", &file]))
    });
    wait_for_status(&nodes[0], "three healthy nodes", is_healthy);
    ok(&nodes[1], &["topic", "create", "orders", "--replication-factor", "3"]);
}

#[test]
fn import_reports_every_setting_and_overwrites_nothing() {
    let home = TempDir::new().unwrap();
    let out = home.path().join("chronik.toml");
    let import = |lines: &str| {
        let file =
            write_file(&home, 1, &format!("listeners=PLAINTEXT://:9092\nssl.key.password=hunter2\n{lines}"));
        let output = run(&["config", "import", &file, "--json", "--out", out.to_str().unwrap()]);
        assert!(!format!("{output:?}").contains("hunter2"));
        let report: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        (output.status.code(), report)
    };
    let outcome = |report: &serde_json::Value, name: &str| {
        report["settings"].as_array().unwrap().iter().find(|entry| entry["name"] == name).unwrap()["outcome"]
            .clone()
    };
    let (code, report) = import("principal.builder.class=a.Builder");
    assert!(code == Some(2) && outcome(&report, "principal.builder.class") == "rejected" && !out.exists());
    let (code, report) = import("");
    assert!(
        code == Some(0)
            && outcome(&report, "log.dirs") == "applied"
            && outcome(&report, "num.io.threads") == "no_effect"
    );
    assert_eq!(std::fs::metadata(&out).unwrap().permissions().mode() & 0o077, 0);
    let (code, report) = import("broker.rack=a");
    assert!(
        code == Some(1)
            && report["file"].is_null()
            && !std::fs::read_to_string(&out).unwrap().contains("broker.rack")
    );
}

#[test]
fn a_file_may_be_in_latin_1_and_its_size_is_bounded() {
    let home = TempDir::new().unwrap();
    let file = home.path().join("server.properties");
    std::fs::write(&file, b"# f\xfcr Z\xfcrich\nbroker.rack=Z\xfcrich\n").unwrap();
    let shown = run(&["config", "--config", file.to_str().unwrap(), "--changed"]);
    assert!(stdout(&shown).contains("Zürich"), "{}", stderr(&shown));
    assert!(stderr(&run(&["config", "--config", "/dev/zero"])).contains("larger than 16777216 bytes"));
}
