//! `chronik produce` and `chronik consume` with schema-encoded keys and values.

use std::fs;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::common::{Node, chronik, stderr, stdout};

const ORDER: &str = r#"{"type":"record","name":"Order","fields":[{"name":"id","type":"long"},
    {"name":"to","type":{"type":"record","name":"To","fields":[{"name":"city","type":"string"}]}}]}"#;

/// Registers a schema, and returns its id.
fn register(node: &Node, subject: &str, kind: &str, text: &str, references: Value) -> i64 {
    let body = json!({"schemaType": kind, "schema": text, "references": references}).to_string();
    let response = node.send(
        "POST",
        &format!("/subjects/{subject}/versions"),
        "Content-Type: application/json\r\n",
        &body,
    );
    assert_eq!(response.status, 200, "{}", response.body);
    response.json()["id"].as_i64().unwrap()
}

fn produce(node: &Node, args: &[&str], lines: &str) {
    let done = node.admin_with_input(&[&["produce"], args].concat(), lines);
    assert!(done.status.success(), "{args:?}: {}", stderr(&done));
}

/// Runs `chronik consume`, which must print no warning, and returns its output.
fn consume(node: &Node, args: &[&str]) -> String {
    let done = node.admin(&[&["consume"], args].concat());
    assert!(done.status.success() && stderr(&done).is_empty(), "{args:?}: {}", stderr(&done));
    stdout(&done)
}

#[test]
fn values_are_written_and_read_by_schemas_of_each_type() {
    let node = Node::start(&["--ephemeral"]);
    let lines = "{\"id\":1,\"to\":{\"city\":\"Oslo\"}}\n{\"id\":2,\"to\":{\"city\":\"Ulm\"}}\n";
    let id = register(&node, "orders-value", "AVRO", ORDER, json!([])).to_string();
    produce(&node, &["orders", "--value-schema-id", &id], lines);
    assert_eq!(consume(&node, &["orders", "--schema"]), lines);
    // Without the flag, the bytes are as they were sent.
    let raw = node.admin(&["consume", "orders", "-n", "1"]).stdout;
    assert_eq!(raw, b"\0\0\0\0\x01\x02\x08Oslo\n");
    let record: Value = serde_json::from_str(&consume(&node, &["orders", "--json", "-n", "1"])).unwrap();
    assert_eq!(
        (&record["value"], &record["value_schema_id"]),
        (&json!("\0\0\0\0\x01\x02\x08Oslo"), &Value::Null)
    );

    let city = "syntax = \"proto3\"; package geo; message To { string city = 1; }";
    register(&node, "geo%2Fto.proto", "PROTOBUF", city, json!([]));
    let order =
        "syntax = \"proto3\"; import \"geo/to.proto\"; message Order { int64 id = 1; geo.To to = 2; }";
    let city = json!([{"name": "geo/to.proto", "subject": "geo/to.proto", "version": 1}]);
    register(&node, "protos-value", "PROTOBUF", order, city);
    produce(&node, &["protos", "--value-schema-subject", "protos-value"], lines);
    assert_eq!(consume(&node, &["protos", "--schema"]), lines);
    let raw = node.admin(&["consume", "protos", "-n", "1"]).stdout;
    assert_eq!(raw, b"\0\0\0\0\x03\0\x08\x01\x12\x06\n\x04Oslo\n");

    let folder = TempDir::new().unwrap();
    let file = folder.path().join("order.json");
    fs::write(&file, r#"{"type": "object", "properties": {"id": {"type": "integer"}}}"#).unwrap();
    produce(&node, &["docs", "--value-schema-file", file.to_str().unwrap(), "--key", "k"], lines);
    assert!(node.http("GET", "/subjects").contains("\"docs-value\""));
    let record = consume(&node, &["docs", "--schema", "--json", "-n", "1"]);
    let record: Value = serde_json::from_str(&record).unwrap();
    assert_eq!(record["key"], "k");
    assert_eq!((&record["value"]["to"]["city"], &record["value_schema_id"]), (&json!("Oslo"), &json!(4)));
    let raw = node.admin(&["consume", "docs", "-n", "1"]).stdout;
    assert!(raw.starts_with(b"\0\0\0\0\x04{\"id\":1"), "{raw:?}");
}

#[test]
fn keys_are_written_by_schemas_and_files_refer_to_registered_ones() {
    let node = Node::start(&["--ephemeral"]);
    let folder = TempDir::new().unwrap();
    let file = |name: &str, text: &str| {
        let path = folder.path().join(name);
        fs::write(&path, text).unwrap();
        path.to_str().unwrap().to_owned()
    };
    let city = "syntax = \"proto3\"; package geo; message To { string city = 1; }";
    register(&node, "geo%2Fto.proto", "PROTOBUF", city, json!([]));
    let place = r#"{"type":"record","name":"Place","fields":[{"name":"city","type":"string"}]}"#;
    register(&node, "places", "AVRO", place, json!([]));
    let value =
        file("o.proto", "syntax = \"proto3\"; import \"geo/to.proto\"; message Order { geo.To to = 1; }");
    let key = file("k.avsc", r#"{"type":"record","name":"Key","fields":[{"name":"at","type":"Place"}]}"#);
    let line = "{\"at\":{\"city\":\"Ulm\"}}|{\"to\":{\"city\":\"Oslo\"}}\n";
    let by_both = [
        &["orders", "--key-separator", "|", "--value-schema-file", &value][..],
        &["--value-schema-reference", "geo/to.proto"],
        &["--key-schema-file", &key, "--key-schema-reference", "Place=places:1"],
    ];
    produce(&node, &by_both.concat(), line);
    assert_eq!(consume(&node, &["orders", "--schema", "--key-separator", "|"]), line);
    let subjects = node.http("GET", "/subjects");
    assert!(subjects.contains("\"orders-key\"") && subjects.contains("\"orders-value\""), "{subjects}");
    // One key for all records, and unencoded values.
    let key = ["--key", "{\"at\":{\"city\":\"Bonn\"}}", "--key-schema-subject", "orders-key"];
    produce(&node, &[&["plain"], &key[..]].concat(), "text\n");
    let shown = consume(&node, &["plain", "--schema=key", "--key-separator", "|"]);
    assert_eq!(shown, "{\"at\":{\"city\":\"Bonn\"}}|text\n");

    for (args, expected) in [
        (
            &["--key", "5", "--key-schema-subject", "orders-key"][..],
            "line 1: the key does not match schema 3",
        ),
        (&["--key-schema-subject", "orders-key"], "--key-separator"),
        (&["--value-schema-file", &value], "failed to register"),
        (
            &["--value-schema-file", &value, "--value-schema-reference", "geo/to.proto:7"],
            "failed to register",
        ),
        (&["--value-schema-file", &value, "--value-schema-reference", "a=b"], "failed to register"),
    ] {
        let done = node.admin_with_input(&[&["produce", "other"], args].concat(), "text\n");
        assert!(!done.status.success() && stderr(&done).contains(expected), "{args:?}: {}", stderr(&done));
    }
}

#[test]
fn an_invalid_value_is_reported_with_its_line_and_field() {
    let node = Node::start(&["--ephemeral"]);
    register(&node, "orders-value", "AVRO", ORDER, json!([]));
    let proto = "syntax = \"proto3\"; message A { B b = 1; } message B { int32 n = 1; }";
    register(&node, "protos-value", "PROTOBUF", proto, json!([]));
    let good = "{\"id\":1,\"to\":{\"city\":\"Oslo\"}}\n";
    let rejected = |topic: &str, lines: &str, expected: &[&str]| {
        let subject = format!("{topic}-value");
        let done = node.admin_with_input(&["produce", topic, "--value-schema-subject", &subject], lines);
        let error = stderr(&done);
        assert!(!done.status.success() && expected.iter().all(|part| error.contains(part)), "{error}");
    };
    let bad = format!("{good}{{\"id\":2,\"to\":{{\"city\":5}}}}\n{good}");
    rejected(
        "orders",
        &bad,
        &["line 2: ", "schema 1: to.city: 5 is not a valid string", "1 record was sent before"],
    );
    assert_eq!(consume(&node, &["orders", "--schema"]), good);
    rejected("orders", "{\"id\":2}\n", &["line 1: ", "to: the field is missing", "nothing was sent"]);
    rejected("orders", "hello\n", &["line 1: the value is not valid JSON: expected value, at byte 1"]);
    rejected("protos", "{\"b\":{\"n\":\"x\"}}\n", &["line 1: ", "schema 2: b.n: \"x\" is not a valid int32"]);
    rejected("other", good, &["no subject other-value"]);
    for (args, expected) in [
        (&["--value-schema-id", "9"][..], "no schema 9"),
        (&["--value-schema-file", "/no/such.avsc"], "failed to read /no/such.avsc"),
        (&["--value-schema-file", "/no/such"], "--value-schema-type"),
        (&["--schema-registry", &format!("http://{}", node.bootstrap)], "add --value-schema-id"),
        (&["--value-schema-id", "1", "--value-schema-subject", "a"], "cannot be used with"),
    ] {
        let done = node.admin_with_input(&[&["produce", "orders"], args].concat(), "");
        assert!(!done.status.success() && stderr(&done).contains(expected), "{args:?}: {}", stderr(&done));
    }
}

/// JSON that a float, or `serde_json`'s own parser, would change.
const EXACT: &str = r#"{"id":12345678901234567890123,"n":[1234567890123456.78,0.50,1e+400],"o":{"$serde_json::private::Number":"1"}}"#;

#[test]
fn json_is_exact_or_rejected_on_every_surface() {
    let node = Node::start(&["--ephemeral"]);
    let schema = r#"{"properties":{"id":{"const":12345678901234567890123}}}"#;
    let id = register(&node, "docs-value", "JSON", schema, json!([]));
    assert_eq!(node.send("GET", &format!("/schemas/ids/{id}"), "", "").json()["schema"], schema);
    let cluster = node.send("GET", "/v3/clusters", "", "").json()["data"][0]["cluster_id"].clone();
    let v3 = format!("/v3/clusters/{}/topics", cluster.as_str().unwrap());
    let v2 = |format| format!("application/vnd.kafka.{format}.v2+json");
    let json = || "application/json".to_owned();
    let requests = [
        ("/v1/topics/docs/records".to_owned(), json(), r#"{"value_schema":1,"records":[{"value":#}]}"#),
        ("/topics/docs".to_owned(), v2("jsonschema"), r#"{"value_schema_id":1,"records":[{"value":#}]}"#),
        (format!("{v3}/docs/records"), json(), r#"{"value":{"schema_id":1,"data":#}}"#),
        ("/v1/topics/plain/records".to_owned(), json(), r#"{"records":[{"value":#}]}"#),
        ("/topics/plain".to_owned(), v2("json"), r#"{"records":[{"value":#}]}"#),
        (format!("{v3}/plain/records"), json(), r#"{"value":{"type":"JSON","data":#}}"#),
    ];
    let by_schema = ["produce", "docs", "--value-schema-id", "1"];
    produce(&node, &by_schema[1..], &format!("{EXACT}\n"));
    produce(&node, &["plain"], &format!("{EXACT}\n"));
    for (value, has_schema, error) in [
        (EXACT, false, "\"offset\""),
        (r#"{"a":1,"a":2}"#, false, "duplicate key"),
        (r#"{"id":12345678901234567890124}"#, true, "is not 12345678901234567890123"),
    ] {
        for (path, kind, body) in requests.iter().filter(|(path, ..)| !has_schema || path.contains("docs")) {
            let response =
                node.send("POST", path, &format!("Content-Type: {kind}\r\n"), &body.replace('#', value));
            assert!(response.body.contains(error), "{path}: {}", response.body);
        }
        if value != EXACT {
            let done = node.admin_with_input(&by_schema, format!("{value}\n"));
            assert!(!done.status.success() && stderr(&done).contains(error), "{}", stderr(&done));
        }
    }
    let lines = format!("{EXACT}\n").repeat(4);
    assert_eq!(consume(&node, &["docs", "--schema"]), lines);
    assert_eq!(consume(&node, &["plain"]), lines);
    assert_eq!(consume(&node, &["docs", "--schema", "--json"]).matches(EXACT).count(), 4);
}

#[test]
fn undecodable_records_are_printed_unchanged() {
    let node = Node::start(&["--ephemeral"]);
    register(&node, "mixed-key", "AVRO", "\"string\"", json!([]));
    produce(
        &node,
        &["mixed", "--raw", "--key-separator", "|"],
        "\0\0\0\0\x01\x02a|plain\n\0\0\0\0\x01\x02b|\0\0\0\0\x07x\n",
    );
    let done = node.admin(&["consume", "mixed", "--schema", "--key-separator", "|"]);
    assert_eq!(stdout(&done), "\"a\"|plain\n\"b\"|\0\0\0\0\x07x\n");
    let warning = stderr(&done);
    assert!(
        warning.contains("the value at offset 1 of partition 0") && warning.contains("no schema 7"),
        "{warning}"
    );
    let keys = consume(&node, &["mixed", "--schema=key", "--keys", "-n", "1"]);
    assert_eq!(keys, "\"a\"\tplain\n");
    // Tombstones have no schema.
    let args = ["gone", "--value-schema-id", "1", "--null-when-empty", "--key-separator", "|"];
    produce(&node, &args, "k|\"v\"\nk|\n");
    assert_eq!(consume(&node, &["gone", "--schema", "--keys", "--null", "-"]), "k\t\"v\"\nk\t-\n");
}

#[test]
fn search_finds_such_values_by_their_fields() {
    let node = Node::start(&["--ephemeral"]);
    let created = node.admin(&["topic", "create", "orders", "--search"]);
    assert!(created.status.success(), "{}", stderr(&created));
    register(&node, "orders-value", "AVRO", ORDER, json!([]));
    let lines = "{\"id\":1,\"to\":{\"city\":\"Oslo\"}}\n{\"id\":2,\"to\":{\"city\":\"Ulm\"}}\n";
    produce(&node, &["orders", "--value-schema-subject", "orders-value"], lines);
    let began = Instant::now();
    loop {
        let found = stdout(&node.admin(&["search", "orders", "to.city:ulm id:>1"]));
        if found == "{\"id\":2,\"to\":{\"city\":\"Ulm\"}}\n" {
            return;
        }
        assert!(found.is_empty() && began.elapsed() < Duration::from_secs(60), "{found}");
    }
}

#[test]
fn only_the_clusters_own_registry_gets_its_credentials() {
    let folder = TempDir::new().unwrap();
    let file = |name: &str, text: &str| {
        let path = folder.path().join(name);
        fs::write(&path, text).unwrap();
        path.to_str().unwrap().to_owned()
    };
    let password = file("admin.pw", "secret\n");
    let schema = file("schema", "\"string\"");
    let mut command = chronik();
    command.args(["standalone", "--ephemeral", "--listen", "127.0.0.1:0", "--security", "required"]);
    let secured = Node::start_command(command.args(["--admin-password-file", &password]));
    let admin = ["--user", "admin", "--user-password-file", &password];
    let by_file = ["--value-schema-file", &schema, "--value-schema-type", "avro"];
    produce(&secured, &[&["words"], &by_file[..], &admin].concat(), "\"one\"\n");
    assert_eq!(consume(&secured, &[&["words", "--schema"], &admin[..]].concat()), "\"one\"\n");

    // Another cluster's registry needs its own credentials. The cluster's credentials are not sent to it.
    let open = Node::start(&["--ephemeral"]);
    let url = format!("http://{}/registry/", secured.bootstrap);
    let elsewhere = ["--schema-registry", &url];
    let rejected =
        open.admin_with_input(&[&["produce", "words"], &by_file[..], &elsewhere].concat(), "\"two\"\n");
    assert!(stderr(&rejected).contains("basic.auth.user.info"), "{}", stderr(&rejected));
    let properties = file("client.properties", "basic.auth.user.info=admin:secret\n");
    let elsewhere = [&elsewhere[..], &["--command-config", &properties]].concat();
    produce(&open, &[&["words"], &by_file[..], &elsewhere].concat(), "\"two\"\n");
    assert_eq!(consume(&open, &[&["words", "--schema"], &elsewhere[..]].concat()), "\"two\"\n");
    assert!(node_has_no_schemas(&open));
}

fn node_has_no_schemas(node: &Node) -> bool {
    node.http("GET", "/subjects").ends_with("\r\n\r\n[]")
}
