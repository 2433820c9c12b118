//! `chronik schema`.

use serde_json::json;
use tempfile::TempDir;

use crate::admin_commands::{column, expect, json_of};
use crate::common::Node;
use crate::log_dirs::ok;

fn save(dir: &TempDir, name: &str, text: &str) -> String {
    let path = dir.path().join(name);
    std::fs::write(&path, text).unwrap();
    path.display().to_string()
}

#[test]
fn schemas_are_checked_registered_and_deleted() {
    let (node, dir) = (Node::start(&["--ephemeral"]), tempfile::tempdir().unwrap());
    let [int, long, string, invalid] = ["int", "long", "string", "invalid"]
        .map(|kind| save(&dir, &format!("{kind}.avsc"), &format!("\u{feff}\"{kind}\"\r\n")));
    expect(&node, &format!("schema check a/b-value {int}"), 0, "nothing to compare with");
    expect(&node, &format!("schema check a/b-value {invalid}"), 1, "Invalid schema");
    for (file, version) in [(&int, 1), (&long, 2), (&int, 1)] {
        assert_eq!(json_of(&node, &format!("schema register a/b-value {file}"))["version"], version);
    }
    for command in ["check", "register"] {
        expect(&node, &format!("schema {command} a/b-value {string}"), 1, "compared with version 2");
    }
    ok(&node, &format!("schema check a/b-value {int} --version 1"));
    assert_eq!(ok(&node, "schema get a/b-value"), "\"long\"\n");
    assert_eq!(ok(&node, "schema get --id 1"), "\"int\"\n");
    expect(&node, "schema get a/b", 1, "did you mean a/b-value?");
    expect(&node, "schema delete a/b-value --version 3", 1, "has no version 3");
    expect(&node, "schema delete a/b-value --permanent", 1, "without --permanent first");
    expect(&node, "schema delete a/b-value --version 1", 0, &node.bootstrap);
    assert_eq!(column(&node, "schema versions a/b-value --deleted", "deleted"), json!([true, false]));
    assert_eq!(ok(&node, "schema delete a/b-value"), "soft-deleted a/b-value version 2\n");
    expect(&node, "schema delete a/b-value", 1, "add --permanent");
    assert_eq!(json_of(&node, "schema list --deleted"), json!(["a/b-value"]));
    ok(&node, "schema delete a/b-value --permanent");
    assert_eq!(json_of(&node, "schema list --deleted"), json!([]));
}

#[test]
fn a_printed_schema_registers_as_the_same_version() {
    let (node, dir) = (Node::start(&["--ephemeral"]), tempfile::tempdir().unwrap());
    let to = save(&dir, "to.proto", "syntax = \"proto3\"; message To { string city = 1; }");
    let order = save(&dir, "order", "syntax = \"proto3\"; import \"to.proto\"; message Order { To to = 1; }");
    ok(&node, &format!("schema register to {to}"));
    expect(&node, &format!("schema register order {order}"), 1, "add --type");
    let register = format!("schema register order {order} --type PROTOBUF --reference to.proto=to");
    let registered = ok(&node, &register);
    save(&dir, "order", &ok(&node, "schema get order"));
    assert_eq!(ok(&node, &register), registered);
    assert_eq!(
        json_of(&node, "schema get order")["references"],
        json!([{"name": "to.proto", "subject": "to", "version": 1}])
    );
}

#[test]
fn a_subject_overrides_the_level_and_mode_of_the_registry() {
    let node = Node::start(&["--ephemeral"]);
    let config = r#"{"normalize": true}"#;
    assert_eq!(node.send("PUT", "/config/n", "Content-Type: application/json\r\n", config).status, 200);
    for (words, printed) in [
        ("compatibility --global --set full", "compatibility of the registry: FULL\n"),
        ("compatibility s --set NONE", "compatibility of s: NONE\n"),
        ("compatibility s --unset", "compatibility of s: FULL (inherited)\n"),
        ("compatibility other --unset", "compatibility of other: FULL (inherited)\n"),
        ("mode s --set readonly", "mode of s: READONLY\n"),
        ("mode", "mode of the registry: READWRITE\n"),
        ("mode s --unset", "mode of s: READWRITE (inherited)\n"),
    ] {
        assert_eq!(ok(&node, &format!("schema {words}")), printed);
    }
    expect(&node, "schema compatibility n --unset", 1, "also has normalize");
    assert_eq!(node.send("GET", "/config/n", "", "").json()["normalize"], true);
    expect(&node, "schema compatibility --set NONE", 2, "--global");
}
