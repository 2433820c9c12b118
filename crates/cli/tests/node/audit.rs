//! The audit log: all nodes write to one topic, and to their own logs.

use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;

use crate::cluster::three_nodes_with;
use crate::common::{Node, stderr, stdout};

/// Waits until the creation of these topics is audited, and returns the audit records.
fn wait_for_topics(node: &Node, names: &[&str]) -> Vec<Value> {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let output = node.admin(&["consume", "changes"]);
        let lines = stdout(&output);
        let records = lines.lines().map(|line| serde_json::from_str(line).unwrap());
        let made: Vec<Value> = records.filter(|record: &Value| record["api"] == "Metadata").collect();
        if names.iter().all(|name| made.iter().any(|record| record["resource"] == *name)) {
            return made;
        }
        assert!(Instant::now() < deadline, "{names:?} are not all among {made:?}; {}", stderr(&output));
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Auto-creates a topic on a node by producing to it. Other topic requests go to the metadata leader.
fn create_by_writing(node: &Node, topic: &str) {
    let written = node.admin_with_input(&["produce", topic], "hello\n");
    assert!(written.status.success(), "{}", stderr(&written));
}

fn create(node: &Node, topic: &str) {
    let created = node.admin(&["topic", "create", topic]);
    assert!(created.status.success(), "{}", stderr(&created));
}

#[test]
fn all_nodes_audit_to_one_topic() {
    let directory = TempDir::new().unwrap();
    let further = |_| ["--audit-topic", "changes", "--log-level", "info"].map(str::to_owned).to_vec();
    let mut nodes = three_nodes_with(&directory, further);
    let names = ["one", "two", "three"];
    for (node, name) in nodes.iter().zip(names) {
        create_by_writing(node, name);
    }
    let mut by: Vec<i64> =
        wait_for_topics(&nodes[0], &names).iter().filter_map(|record| record["node"].as_i64()).collect();
    by.sort_unstable();
    assert_eq!(by, [1, 2, 3], "each node handled one request");

    // A change made while the audit topic has no leader is recorded once it has one.
    let described = stdout(&nodes[0].admin(&["topic", "describe", "changes", "--json"]));
    let described: Value = serde_json::from_str(&described).unwrap();
    assert_eq!(described[0]["partitions"][0]["replicas"].as_array().map(Vec::len), Some(3), "{described}");
    let leader = described[0]["partitions"][0]["leader"].as_u64().unwrap() as usize;
    drop(nodes.remove(leader - 1));
    create_by_writing(&nodes[0], "four");
    wait_for_topics(&nodes[1], &["one", "two", "three", "four"]);
}

#[test]
fn changes_can_be_searched() {
    let node = Node::start(&["--ephemeral", "--audit-topic", "changes"]);
    let made = node.admin(&["topic", "create", "changes", "--search"]);
    assert!(made.status.success(), "{}", stderr(&made));
    create(&node, "orders");
    let deadline = Instant::now() + Duration::from_secs(60);
    let query = r#"principal:"User:ANONYMOUS" AND outcome:done AND resource:orders"#;
    loop {
        let found = node.admin(&["search", "changes", query, "--since", "7d"]);
        if stdout(&found).contains("CreateTopics") {
            return;
        }
        assert!(Instant::now() < deadline, "{}{}", stdout(&found), stderr(&found));
        std::thread::sleep(Duration::from_millis(100));
    }
}

#[test]
fn audit_lines_are_json_with_the_json_log_format() {
    let filter = ["--log-format", "json", "--log-level", "info"];
    let mut node = Node::start(&[&["--ephemeral"][..], &filter].concat());
    create(&node, "orders");
    let line: Value = serde_json::from_str(&node.expect_log("CreateTopics")).unwrap();
    let field = |name: &str| line[name].as_str().unwrap_or_default().to_owned();
    let who = ["target", "principal", "host"].map(field);
    assert_eq!(who, ["chronik_broker::audit", "User:ANONYMOUS", "127.0.0.1"]);
    let what = ["operation", "resource_type", "resource", "outcome"].map(field);
    assert_eq!(what, ["Create", "Topic", "orders", "done"]);
    // A mutating HTTP request, here without a body.
    node.http("POST", "/v1/cluster/promote");
    let line: Value = serde_json::from_str(&node.expect_log("/v1/cluster/promote")).unwrap();
    assert_eq!((&line["outcome"], &line["operation"]), (&"failed".into(), &"Alter".into()));
    assert!(node.log_lines().iter().all(|line| !line.starts_with('{') || line.ends_with('}')));
}

#[test]
fn the_log_filter_can_disable_the_audit_target() {
    let mut node = Node::start(&["--ephemeral", "--log-level", "info,chronik_broker::audit=off"]);
    create(&node, "orders");
    node.signal(chronik_node_launcher::Signal::TERM);
    node.wait();
    let log = node.log_lines().join("\n");
    assert!(!log.contains("CreateTopics") && log.contains("shutdown complete"), "{log}");
}

#[test]
fn a_write_that_http_writes_forbids_is_recorded_only_with_a_principal() {
    let folder = TempDir::new().unwrap();
    let password = folder.path().join("admin.pw").display().to_string();
    std::fs::write(&password, "secret").unwrap();
    let secured = ["--security", "required", "--admin-password-file", &password];
    let mut node = Node::start(
        &[&secured[..], &["--ephemeral", "--audit-topic", "changes", "--http-writes", "off"]].concat(),
    );
    let promote = |headers| node.send("POST", "/v1/cluster/promote", headers, "").status;
    // No credentials, admin:wrong, and admin:secret.
    let headers =
        ["", "Authorization: Basic YWRtaW46d3Jvbmc=\r\n", "Authorization: Basic YWRtaW46c2VjcmV0\r\n"];
    assert_eq!(headers.map(promote), [401, 401, 403]);
    node.expect_log("rejected an unauthenticated request");
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let output =
            node.admin(&["consume", "changes", "--user", "admin", "--user-password-file", &password]);
        if let Some(first) = stdout(&output).lines().find(|line| line.contains("/v1/cluster/promote")) {
            let record: Value = serde_json::from_str(first).unwrap();
            assert_eq!([&record["principal"], &record["outcome"]], ["User:admin", "denied"]);
            return;
        }
        assert!(Instant::now() < deadline, "{}", stderr(&output));
        std::thread::sleep(Duration::from_millis(100));
    }
}
