//! Which panics end the process. Only a debug build can inject them.

#![cfg(debug_assertions)]

use std::io::Write;

use serde_json::json;

use crate::common::{Node, api_versions_request, is_closed, receive_frame, send_frame};
use crate::log_dirs::ok;
use crate::schemas::call;

/// Starts a node that panics where it logs `message`, and dumps no core.
fn panicking_at(message: &str) -> Node {
    let mut command = chronik_node_launcher::chronik("sh");
    command.args(["-c", "ulimit -c 0 && exec \"$0\" \"$@\"", env!("CARGO_BIN_EXE_chronik")]);
    command.args(["standalone", "--ephemeral", "--listen=127.0.0.1:0", "--log-level=info,chronik_log=debug"]);
    command.args(["--checkpoint-interval-ms=100", "--log-retention-check-interval-ms=100"]);
    Node::start_command(command.env("PANIC_ON_LOG", message))
}

#[test]
fn a_panic_in_a_thread_of_the_log_ends_the_process() {
    let mut node = panicking_at("retention advanced the log start offset");
    ok(&node, "topic create events -p 1");
    assert!(node.admin_with_input(&["produce", "events"], "x\n").status.success());
    // The node may abort before it responds.
    let (mut connection, body) = (node.connect(), json!({ "settings": { "retention.ms": "1" } }).to_string());
    let head = "PATCH /v1/topics/events HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json";
    write!(connection, "{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).unwrap();
    assert_eq!(node.wait(), None);
    let line = node.expect_log("aborting the process");
    assert!(line.contains("thread=\"log-") && line.contains("injected by PANIC_ON_LOG"), "{line}");
}

#[test]
fn a_panic_in_a_request_closes_only_its_connection() {
    // The audit log's line.
    let mut node = panicking_at("changed");
    ok(&node, "cluster status --wait");
    let (mut failing, mut other) = (node.connect(), node.connect());
    // CreateTopics, version 2: topic "t" with one partition and one replica.
    let header = [0, 19, 0, 2, 0, 0, 0, 7, 0, 0];
    let topic = [0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 1, 0, 1];
    send_frame(&mut failing, &[&header[..], &topic, &[0; 8], &30_000_i32.to_be_bytes(), &[0]].concat());
    assert!(is_closed(&mut failing));
    assert!(node.expect_log("the node continues").contains("injected by PANIC_ON_LOG"));
    send_frame(&mut other, &api_versions_request());
    receive_frame(&mut other);
}

#[test]
fn a_json_schema_validation_that_unwinds_is_not_a_panic() {
    let node = Node::start(&["--ephemeral"]);
    ok(&node, "topic create events -p 1");
    let schema = json!({ "schemaType": "JSON", "schema": r#"{"minimum":1}"# });
    assert_eq!(call(&node, "POST", "/subjects/events-value/versions", Some(schema)).0, 200);
    let body = r#"{"value_schema_id":1,"records":[{"value":1e99999999999999999999}]}"#;
    let response = node.send(
        "POST",
        "/topics/events",
        "Content-Type: application/vnd.kafka.jsonschema.v2+json\r\n",
        body,
    );
    assert!(response.body.contains("exceeds 64 bits"), "{}", response.body);
    assert!(!node.log_lines().concat().contains("panicked"));
}
