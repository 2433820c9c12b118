//! The schema registry on real nodes, used over HTTP as Confluent's clients use it.

use std::collections::BTreeSet;
use std::fs;
use std::io::{Read, Write};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chronik_base::Random;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cluster::three_nodes_with;
use crate::common::{Node, chronik, stderr, stdout};

const TYPE: &str = "application/vnd.schemaregistry.v1+json";

/// Sends a request, and returns the status and the JSON body of the response.
pub(crate) fn call_as(
    node: &Node,
    user: Option<&str>,
    method: &str,
    path: &str,
    body: Option<Value>,
) -> (u16, Value) {
    let mut stream = node.connect();
    let body = body.map(|body| body.to_string()).unwrap_or_default();
    let mut head = format!("{method} {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n");
    if let Some(user) = user {
        head += &format!("Authorization: Basic {}\r\n", STANDARD.encode(user));
    }
    head +=
        &format!("Accept: {TYPE}\r\nContent-Type: {TYPE}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    stream.write_all(head.as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    let status = head.split(' ').nth(1).unwrap().parse().unwrap();
    (status, serde_json::from_str(body).unwrap_or(Value::Null))
}

pub(crate) fn call(node: &Node, method: &str, path: &str, body: Option<Value>) -> (u16, Value) {
    call_as(node, None, method, path, body)
}

fn get(node: &Node, path: &str) -> (u16, Value) {
    call(node, "GET", path, None)
}

/// A record with these fields; those that end with `?` have a default.
fn avro(fields: &[&str]) -> Value {
    let field = |name: &&str| match name.strip_suffix('?') {
        Some(name) => json!({"name": name, "type": "int", "default": 0}),
        None => json!({"name": name, "type": "int"}),
    };
    let fields: Vec<Value> = fields.iter().map(field).collect();
    json!({"schema": json!({"type": "record", "name": "Order", "fields": fields}).to_string()})
}

fn register(node: &Node, subject: &str, schema: Value) -> (u16, Value) {
    call(node, "POST", &format!("/subjects/{subject}/versions"), Some(schema))
}

#[test]
fn schemas_are_registered_found_and_deleted() {
    let node = Node::start(&["--ephemeral"]);
    assert_eq!(get(&node, "/subjects"), (200, json!([])));
    let topics = stdout(&node.admin(&["topic", "list"]));
    assert!(!topics.contains("_schemas"), "a read creates no topic: {topics}");

    let (status, first) = register(&node, "orders-value", avro(&["a"]));
    assert_eq!((status, &first["id"], &first["version"]), (200, &json!(1), &json!(1)), "{first}");
    assert_eq!(register(&node, "orders-value", avro(&["a"])).1["id"], 1);
    assert_eq!(register(&node, "returns-value", avro(&["a"])).1["id"], 1, "one schema has one id");
    assert_eq!(register(&node, "orders-value", avro(&["a", "b?"])).1["version"], 2);
    let (status, rejected) = register(&node, "orders-value", avro(&["a", "b?", "c"]));
    assert_eq!((status, &rejected["error_code"]), (409, &json!(40901)), "{rejected}");

    assert_eq!(get(&node, "/schemas/ids/1").1["schema"], avro(&["a"])["schema"]);
    assert_eq!(get(&node, "/schemas/ids/9").1["error_code"], 40403);
    assert_eq!(get(&node, "/subjects/orders-value/versions"), (200, json!([1, 2])));
    assert_eq!(get(&node, "/registry/subjects/orders-value/versions/latest").1["id"], 2);
    assert_eq!(get(&node, "/subjects/orders-value/versions/0").1["error_code"], 42202);
    assert_eq!(get(&node, "/subjects/none/versions").1["error_code"], 40401);
    assert_eq!(call(&node, "POST", "/subjects/orders-value", Some(avro(&["a"]))).1["version"], 1);
    assert_eq!(call(&node, "POST", "/subjects/orders-value", Some(avro(&["z"]))).1["error_code"], 40403);
    let path = "/compatibility/subjects/orders-value/versions/latest?verbose=true";
    let (_, fit) = call(&node, "POST", path, Some(avro(&["a", "c"])));
    assert_eq!(fit["is_compatible"], false);
    assert!(fit["messages"].to_string().contains("oldSchemaVersion: 2"), "{fit}");

    assert_eq!(call(&node, "PUT", "/config/orders-value", Some(json!({"compatibility": "NONE"}))).0, 200);
    assert_eq!(get(&node, "/config/orders-value").1, json!({"compatibilityLevel": "NONE"}));
    assert_eq!(register(&node, "orders-value", avro(&["c"])).1["version"], 3);

    assert_eq!(call(&node, "DELETE", "/subjects/orders-value/versions/3", None), (200, json!(3)));
    let gone = "/subjects/orders-value?permanent=true";
    assert_eq!(call(&node, "DELETE", gone, None).1["error_code"], 40405);
    assert_eq!(call(&node, "DELETE", "/subjects/orders-value", None), (200, json!([1, 2])));
    assert_eq!(get(&node, "/schemas/ids/3").0, 200, "records with a deleted schema are still read");
    assert_eq!(call(&node, "DELETE", gone, None), (200, json!([1, 2, 3])));
    assert_eq!(get(&node, "/schemas/ids/3").0, 404);
    assert_eq!(register(&node, "orders-value", avro(&["d"])).1["id"], 4, "ids are never reused");
    assert_eq!(get(&node, "/subjects").1, json!(["orders-value", "returns-value"]));

    let note = json!({"schemaType": "PROTOBUF", "schema": "syntax = \"proto3\"; message Note {}"});
    let (_, shown) = call(&node, "POST", "/subjects/notes-value/versions?format=serialized", Some(note));
    let descriptor = STANDARD.decode(shown["schema"].as_str().unwrap()).unwrap();
    assert!(String::from_utf8_lossy(&descriptor).contains("Note"), "{shown}");
    // Serializers request this first, and then fall back to the topic name.
    let path = "/associations/resources/-/notes?resourceType=topic&associationType=value";
    for path in [path, "/associations/resources/notes", "/associations/subjects/notes-value"] {
        assert_eq!(get(&node, path), (200, json!([])), "{path}");
    }
}

#[test]
fn a_slash_at_the_end_of_a_path_changes_nothing() {
    let node = Node::start(&["--ephemeral"]);
    register(&node, "orders-value", avro(&["a"]));
    // The path that the Java client uses to check compatibility with all versions.
    let path = "/compatibility/subjects/orders-value/versions/?normalize=false&verbose=true";
    let (status, fit) = call(&node, "POST", path, Some(avro(&["a", "b"])));
    assert_eq!((status, &fit["is_compatible"]), (200, &json!(false)), "{fit}");
    assert_eq!(get(&node, "/subjects/"), (200, json!(["orders-value"])));
    assert_eq!(get(&node, "/contexts/.lab/subjects/"), (200, json!([])));
    assert_eq!(get(&node, "/registry/contexts/"), (200, json!(["."])));
}

#[test]
fn the_server_reports_its_metadata() {
    let node = Node::start(&["--ephemeral"]);
    let cluster = get(&node, "/v3/clusters").1["data"][0]["cluster_id"].clone();
    for base in ["", "/registry", "/contexts/.lab"] {
        let (status, id) = get(&node, &format!("{base}/v1/metadata/id"));
        let clusters = json!({ "kafka-cluster": cluster, "schema-registry-cluster": "schema-registry" });
        assert_eq!((status, id), (200, json!({ "id": "", "scope": { "path": [], "clusters": clusters } })));
        let version = get(&node, &format!("{base}/v1/metadata/version")).1;
        assert!(version["version"].is_string() && version["commitId"].is_string(), "{version}");
        assert_eq!(get(&node, &format!("{base}/v1/metadata/deployment")).1, json!({ "attributes": [] }));
    }
}

#[test]
fn the_topic_is_in_confluents_format_and_survives_a_restart() {
    let directory = TempDir::new().unwrap();
    let data = ["--data-dir", directory.path().to_str().unwrap()];
    let mut node = Node::start(&data);
    register(&node, "orders-value", json!({"schema": "\"string\""}));
    let written = stdout(&node.admin(&["consume", "_schemas"]));
    let value = r#"{"subject":"orders-value","version":1,"id":1,"schemaType":"AVRO","schema":"\"string\"","deleted":false}"#;
    assert!(written.contains(value), "{written}");
    node.signal(chronik_node_launcher::Signal::TERM);
    node.wait();
    // Records written by another registry are loaded too.
    let node = Node::start(&data);
    let key = r#"{"keytype":"SCHEMA","subject":"mirrored","version":4,"magic":1}"#;
    let value = r#"{"subject":"mirrored","version":4,"id":100,"schema":"\"long\"","deleted":false}"#;
    let produced =
        node.admin_with_input(&["produce", "_schemas", "--key-separator", "\t"], format!("{key}\t{value}\n"));
    assert!(produced.status.success(), "{}", stderr(&produced));
    assert_eq!(get(&node, "/subjects"), (200, json!(["mirrored", "orders-value"])));
    assert_eq!(get(&node, "/subjects/mirrored/versions/4").1["id"], 100);
    assert_eq!(register(&node, "orders-key", json!({"schema": "\"int\""})).1["id"], 101);
}

#[test]
fn any_node_of_a_cluster_registers_and_no_id_is_given_twice() {
    let directory = TempDir::new().unwrap();
    let nodes = three_nodes_with(&directory, |_| Vec::new());
    let ids: Vec<i64> = std::thread::scope(|scope| {
        let register = |at: usize| {
            let (node, other) = (&nodes[at], &nodes[(at + 1) % 3]);
            scope.spawn(move || {
                let one = |number: usize| {
                    let (status, response) =
                        register(node, &format!("s{number}"), avro(&[&format!("f{at}_{number}")]));
                    assert_eq!(status, 200, "{response}");
                    let id = response["id"].as_i64().unwrap();
                    // Another node knows it at once.
                    let (status, found) = get(other, &format!("/schemas/ids/{id}"));
                    assert_eq!(status, 200, "{found}");
                    id
                };
                (0..10).map(one).collect::<Vec<_>>()
            })
        };
        // A schema may be incompatible with those that other threads registered under the same subject.
        assert_eq!(call(&nodes[0], "PUT", "/config", Some(json!({"compatibility": "none"}))).0, 200);
        let running: Vec<_> = (0..3).map(register).collect();
        running.into_iter().flat_map(|one| one.join().unwrap()).collect()
    });
    assert_eq!(ids.iter().collect::<BTreeSet<_>>().len(), 30, "{ids:?}");
    for node in &nodes {
        assert_eq!(get(node, "/subjects/s0/versions"), (200, json!([1, 2, 3])));
    }
}

#[test]
fn in_a_secured_cluster_a_subject_belongs_to_its_topic() {
    let folder = TempDir::new().unwrap();
    let file = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    fs::write(file("admin.pw"), "secret\n").unwrap();
    let mut command = chronik();
    command.args(["standalone", "--ephemeral", "--listen", "127.0.0.1:0", "--security", "required"]);
    let node = Node::start_command(command.args(["--admin-password-file", &file("admin.pw")]));
    let admin = ["--user", "admin", "--user-password-file", &file("admin.pw")].map(str::to_owned);
    let run = |args: &[&str]| {
        let admin = admin.each_ref().map(String::as_str);
        let done = node.admin(&[args, &admin].concat());
        assert!(done.status.success(), "{args:?}: {}", stderr(&done));
    };
    run(&["user", "create", "alice", "--password-file", &file("admin.pw")]);
    run(&["acl", "allow", "User:alice", "write", "--topic", "orders"]);
    let alice = |method, path, body| call_as(&node, Some("alice:secret"), method, path, body);
    let admin = |method, path, body| call_as(&node, Some("admin:secret"), method, path, body);

    let anonymous = call(&node, "GET", "/subjects", None);
    assert_eq!((anonymous.0, &anonymous.1["error_code"]), (401, &json!(401)));
    assert_eq!(admin("POST", "/subjects/other-value/versions", Some(avro(&["a"]))).0, 200);
    let (status, denied) = alice("POST", "/subjects/other-value/versions", Some(avro(&["a"])));
    assert_eq!((status, &denied["error_code"]), (403, &json!(40301)), "{denied}");
    assert_eq!(alice("GET", "/schemas/ids/1", None).0, 403);
    assert_eq!(alice("POST", "/subjects/orders-value/versions", Some(avro(&["a"]))).1["id"], 1);
    // The same schema is now also registered under one of Alice's subjects.
    assert_eq!(alice("GET", "/schemas/ids/1", None).0, 200);
    assert_eq!(alice("GET", "/subjects", None).1, json!(["orders-value"]));
    assert_eq!(admin("GET", "/subjects", None).1, json!(["orders-value", "other-value"]));
    assert_eq!(alice("DELETE", "/subjects/orders-value", None).0, 403);
    assert_eq!(alice("PUT", "/config", Some(json!({"compatibility": "NONE"}))).0, 403);
    assert_eq!(admin("PUT", "/config", Some(json!({"compatibility": "NONE"}))).0, 200);

    // A lookup by GUID sees each context in which the schema is under one of Alice's subjects.
    assert_eq!(admin("POST", "/subjects/other-value/versions", Some(avro(&["b"]))).0, 200);
    let (_, latest) = admin("GET", "/subjects/other-value/versions/latest", None);
    let by_guid = format!("/schemas/guids/{}", latest["guid"].as_str().unwrap());
    let ids = format!("{by_guid}/ids");
    assert_eq!((alice("GET", &by_guid, None).0, alice("GET", &ids, None).1), (403, json!([])));
    assert_eq!(alice("POST", "/contexts/.hers/subjects/orders-value/versions", Some(avro(&["b"]))).0, 200);
    assert_eq!(alice("GET", &by_guid, None).0, 200);
    let count = |(_, ids): (u16, Value)| ids.as_array().unwrap().len();
    assert_eq!((count(alice("GET", &ids, None)), count(admin("GET", &ids, None))), (1, 2));
}

#[test]
fn aliases_and_contexts_are_listed() {
    let node = Node::start(&["--ephemeral"]);
    for subject in ["orders-value", "returns-value", ":.lab:trials-value"] {
        assert_eq!(register(&node, subject, avro(&["a"])).0, 200);
    }
    assert_eq!(call(&node, "PUT", "/config/sales", Some(json!({"alias": "orders-value"}))).0, 200);
    let listed = |query: &str| {
        let (_, schemas) = get(&node, &format!("/schemas?{query}"));
        schemas
            .as_array()
            .unwrap()
            .iter()
            .map(|one| json!([one["subject"], one["aliases"]]))
            .collect::<Value>()
    };
    assert_eq!(listed("aliases=true"), json!([["orders-value", ["sales"]], ["returns-value", null]]));
    assert_eq!(listed("aliases=true&subjectPrefix=sal"), json!([["orders-value", ["sales"]]]));
    assert_eq!(listed("subjectPrefix=sal"), json!([]));
    assert_eq!(listed("subjectPrefix=ord"), json!([["orders-value", null]]));
    for path in ["/contexts", "/contexts/.lab/contexts", "/registry/contexts/.lab/contexts/"] {
        assert_eq!(get(&node, path), (200, json!([".", ".lab"])), "{path}");
    }
}

#[test]
fn a_schema_of_the_documented_size_is_registered() {
    let node = Node::start(&["--ephemeral"]);
    // Text that compresses badly, and in which quoting adds a lot.
    let mut random = Random::new(38);
    let mut schema = |bytes: usize| {
        let mut text = String::from(r#"{"type":"enum","name":"E","symbols":["A"],"doc":""#);
        while text.len() < bytes - 4 {
            match char::from(b' ' + random.below(95) as u8) {
                '"' | '\\' => text.push_str("\\\""),
                other => text.push(other),
            }
        }
        text + "\"}"
    };
    let largest = schema(1 << 20);
    assert_eq!(register(&node, "large", json!({"schema": largest})).1["id"], 1);
    assert_eq!(get(&node, "/schemas/ids/1").1["schema"].as_str().map(str::len), Some(largest.len()));
    let (status, error) = register(&node, "larger", json!({"schema": schema((1 << 20) + 8)}));
    assert!(status == 422 && error["message"].as_str().unwrap().contains("1048576"), "{error}");

    let set_limit = |bytes: &str| {
        let set = format!("max.message.bytes={bytes}");
        assert!(node.admin(&["topic", "alter", "_schemas", "--set", &set]).status.success());
    };
    set_limit("10000");
    let medium = json!({"schema": schema(20_000)});
    let (_, error) = register(&node, "medium", medium.clone());
    let remedy = error["message"].as_str().unwrap().split_once("--set max.message.bytes=").unwrap().1;
    set_limit(remedy.trim_end_matches('`'));
    assert_eq!(register(&node, "medium", medium).0, 200);
}

#[test]
fn a_comparison_past_its_limit_is_an_error_and_not_a_verdict() {
    let node = Node::start(&["--ephemeral"]);
    // The two cycles align only after 10,100 levels.
    let cycle = |length: usize| {
        let link = |at: usize| {
            let next = json!({"$ref": format!("#/definitions/d{}", (at + 1) % length)});
            (format!("d{at}"), json!({"type": "object", "properties": {"next": next}}))
        };
        let schema =
            json!({"$ref": "#/definitions/d0", "definitions": (0..length).map(link).collect::<Value>()});
        json!({"schemaType": "JSON", "schema": schema.to_string()})
    };
    assert_eq!(register(&node, "cycle", cycle(100)).0, 200);
    for path in ["/subjects/cycle/versions", "/compatibility/subjects/cycle/versions/latest?verbose=true"] {
        let (status, error) = call(&node, "POST", path, Some(cycle(101)));
        assert_eq!((status, &error["error_code"]), (422, &json!(42209)), "{error}");
    }
    assert_eq!(call(&node, "PUT", "/config/cycle", Some(json!({"compatibility": "NONE"}))).0, 200);
    assert_eq!(register(&node, "cycle", cycle(101)).1["version"], 2);
}
