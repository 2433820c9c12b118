//! Handling of user input: arguments, typos and file encodings.

use serde_json::Value;

use crate::common::{Node, run, stderr, stdout};

const LINES: &str = "k1\tgrößer\nk2\t\nk3\ta\tb\n";

fn ok(node: &Node, args: &[&str]) -> String {
    let output = node.admin(args);
    assert!(output.status.success(), "{args:?}: {}", stderr(&output));
    stdout(&output)
}

#[test]
fn windows_text_files_are_decoded() {
    let node = Node::start(&["--ephemeral"]);
    let windows = format!("\u{feff}{}", LINES.replace('\n', "\r\n"));
    let utf16 = |bytes: fn(u16) -> [u8; 2]| windows.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
    for (topic, saved) in [
        ("plain", LINES.as_bytes().to_vec()),
        ("no-last-end", LINES.trim_end().as_bytes().to_vec()),
        ("utf-8", windows.clone().into_bytes()),
        ("utf-16le", utf16(u16::to_le_bytes)),
        ("utf-16be", utf16(u16::to_be_bytes)),
    ] {
        let sent = node.admin_with_input(&["produce", topic, "--key-separator", "\\t"], saved);
        assert!(sent.status.success() && sent.stderr.is_empty(), "{topic}: {}", stderr(&sent));
        assert_eq!(ok(&node, &["consume", topic, "--key-separator", "\\t"]), LINES, "{topic}");
        assert_eq!(ok(&node, &["consume", topic, "--key-separator", "=>", "-n", "1"]), "k1=>größer\n");
    }
    assert!(node.admin_with_input(&["produce", "raw", "--raw"], "a\r\nb\r").status.success());
    assert_eq!(ok(&node, &["consume", "raw"]), "a\r\nb\r\n");
}

#[test]
fn an_oversized_line_is_reported_with_the_number_of_records_sent() {
    let node = Node::start(&["--ephemeral"]);
    ok(&node, &["topic", "create", "small", "--config", "max.message.bytes=2000", "-p", "3"]);
    // Together they are far longer than a batch may be.
    let fitting = format!("{}\n", "x".repeat(500)).repeat(100);
    let sent = node.admin_with_input(&["produce", "small", "--json"], &fitting);
    assert!(sent.status.success(), "{}", stderr(&sent));
    assert_eq!(serde_json::from_slice::<Value>(&sent.stdout).unwrap()["records"], 100);

    // A batch must not exceed the segment size either.
    ok(&node, &["topic", "create", "short", "--config", "segment.bytes=10000", "-p", "1"]);
    let sent = node.admin_with_input(&["produce", "short"], &fitting);
    assert!(sent.status.success(), "{}", stderr(&sent));

    let one_too_long = format!("first\nsecond\n{}\nlast\n", "x".repeat(3000));
    let rejected = node.admin_with_input(&["produce", "small", "--json"], one_too_long);
    assert_eq!(rejected.status.code(), Some(1));
    assert_eq!(serde_json::from_slice::<Value>(&rejected.stdout).unwrap()["records"], 2);
    for part in [
        "line 3 ",
        "(3000 bytes)",
        "at most 2000 (max.message.bytes)",
        "2 records were sent before the error",
    ] {
        assert!(stderr(&rejected).contains(part), "{part} in {}", stderr(&rejected));
    }
    assert_eq!(ok(&node, &["consume", "small"]).lines().count(), 102);
}

#[test]
fn lines_that_look_wrong_are_named() {
    let node = Node::start(&["--ephemeral"]);
    let sent = node.admin_with_input(&["produce", "latin"], b"plain\ngr\xf6\xdfe\n\xfc\n");
    assert!(sent.status.success());
    let message = stderr(&sent);
    assert!(message.contains("line 2 is not UTF-8") && message.lines().count() == 1, "{message}");
    assert_eq!(node.admin(&["consume", "latin"]).stdout, b"plain\ngr\xf6\xdfe\n\xfc\n");
    let sent = node.admin_with_input(&["produce", "orders", "--key-separator", ":"], "a:1\nb;2\n");
    assert!(sent.status.success());
    assert!(stderr(&sent).contains("line 2 has no separator"), "{}", stderr(&sent));
}

#[test]
fn every_acks_value_is_accepted() {
    let node = Node::start(&["--ephemeral"]);
    for acks in
        [&["--acks", "-1"][..], &["--acks=-1"], &["--acks", "all"], &["--acks", "1"], &["--acks", "0"]]
    {
        let sent = node.admin_with_input(&[&["produce", "orders"], acks].concat(), "a\n");
        assert!(sent.status.success(), "{acks:?}: {}", stderr(&sent));
    }
    // With acks=0, no response confirms the write.
    let deadline = std::time::Instant::now() + std::time::Duration::from_secs(30);
    while ok(&node, &["consume", "orders"]).lines().count() < 5 {
        assert!(std::time::Instant::now() < deadline, "the record of acks=0 never came");
    }
}

#[test]
fn start_positions_can_be_relative() {
    let node = Node::start(&["--ephemeral"]);
    assert!(node.admin_with_input(&["produce", "orders"], "1\n2\n3\n").status.success());
    assert_eq!(ok(&node, &["consume", "orders", "--from", "-2"]), "2\n3\n");
    assert_eq!(ok(&node, &["consume", "orders", "--from", "1h"]), "1\n2\n3\n");
    let behind = node.admin(&["consume", "orders", "--from", "1700000000000"]);
    assert!(
        stderr(&behind).contains("end offset of orders, which is 3;")
            && stderr(&behind).contains("@1700000000000")
    );
}

#[test]
fn an_unknown_topic_suggests_the_closest_name() {
    let node = Node::start(&["--ephemeral"]);
    ok(&node, &["topic", "create", "orders"]);
    for command in [
        &["consume", "ordres"][..],
        &["topic", "describe", "ordres"],
        &["topic", "delete", "ordres"],
        &["topic", "alter", "ordres", "-p", "9"],
        &["topic", "alter", "ordres", "--set", "retention.ms=7d"],
        &["topic", "elect", "ordres"],
        &["topic", "reassign", "ordres", "--to-nodes", "0"],
        &["topic", "reassign", "ordres", "--cancel"],
        &["topic", "reassign", "ordres", "--watch"],
        &["group", "reset-offsets", "billing", "--topic", "ordres", "--to-latest"],
    ] {
        let output = node.admin(command);
        assert_eq!(output.status.code(), Some(1), "{command:?}");
        assert!(stderr(&output).contains("did you mean orders?"), "{command:?}: {}", stderr(&output));
    }
}

#[test]
fn deleted_users_are_listed_even_if_another_does_not_exist() {
    let node = Node::start(&["--ephemeral"]);
    let created = node.admin_with_input(&["user", "create", "alice"], "secret\n");
    assert!(created.status.success(), "{}", stderr(&created));
    let deleted = node.admin(&["user", "delete", "alice", "bob"]);
    assert_eq!((deleted.status.code(), stdout(&deleted).as_str()), (Some(1), "deleted alice\n"));
    assert!(stderr(&deleted).contains("user bob"), "{}", stderr(&deleted));
}

#[test]
fn pasted_addresses_are_accepted() {
    let node = Node::start(&["--ephemeral"]);
    for address in [
        format!("PLAINTEXT://{}", node.bootstrap),
        format!("http://{}/", node.bootstrap),
        format!("{}, {}", chronik_node_launcher::free_address().unwrap(), node.bootstrap),
    ] {
        let output = run(&["topic", "list", "--bootstrap-server", &address]);
        assert!(output.status.success(), "{address}: {}", stderr(&output));
    }
    let output = run(&["topic", "list", "--bootstrap-server", "SSL://localhost:9093"]);
    assert!(
        stderr(&output).contains("invalid broker address \"SSL://localhost:9093\""),
        "{}",
        stderr(&output)
    );
}

#[test]
fn kafka_reassignment_plans_are_accepted_in_any_encoding() {
    let node = Node::start(&["--ephemeral"]);
    ok(&node, &["topic", "create", "orders"]);
    let described: Value =
        serde_json::from_str(&ok(&node, &["topic", "describe", "orders", "--json"])).unwrap();
    let replicas = &described[0]["partitions"][0]["replicas"];
    let plan = format!(
        "\u{feff}{{\"version\":1,\r\n\"partitions\":[{{\"topic\":\"orders\",\"partition\":0,\"replicas\":{replicas}}}]}}\r\n"
    );
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("plan.json");
    for bytes in [plan.clone().into_bytes(), plan.encode_utf16().flat_map(u16::to_le_bytes).collect()] {
        std::fs::write(&path, bytes).unwrap();
        let moved = ok(&node, &["topic", "reassign", "--plan", path.to_str().unwrap()]);
        assert_eq!(moved, "nothing to move\n");
    }
}
