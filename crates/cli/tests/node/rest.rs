//! Topics, records and groups over HTTP.

mod consumers;
mod expansion;
mod limits;
mod queues;
mod search;
mod streaming;

use std::io::{BufRead, BufReader, Write};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chronik_client::{Client, ClientOptions};
use chronik_node_launcher::Signal;

use crate::common::{Node, stderr};
use serde_json::{Value, json};

fn send(node: &Node, method: &str, path: &str, headers: &str, body: &Value) -> (u16, Value) {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let response = node.send(method, path, &format!("Content-Type: application/json\r\n{headers}"), &body);
    (response.status, response.json())
}

#[test]
fn topics_are_created_written_to_altered_and_deleted() {
    let node = Node::start(&["--ephemeral"]);
    let call = |method, path, body: Value| send(&node, method, path, "", &body);
    let new = json!({ "name": "orders", "partitions": 2, "settings": { "retention.ms": "1000000" } });
    let (status, checked) = call("POST", "/v1/topics?validate_only=true", new.clone());
    assert_eq!((status, &checked["partitions"]), (200, &json!(2)), "{checked}");
    assert_eq!(call("GET", "/v1/topics/orders", Value::Null).0, 404);
    let (status, made) = call("POST", "/v1/topics", new.clone());
    assert_eq!((status, &made["settings"]), (200, &json!({ "retention.ms": "1000000" })), "{made}");
    assert_eq!(made["partition_details"][1]["in_sync"], json!([1]), "{made}");
    let (status, again) = call("POST", "/v1/topics", new);
    assert_eq!((status, &again["code"]), (409, &json!("topic_already_exists")));

    let changes =
        json!({ "partitions": 3, "settings": { "retention.ms": null, "cleanup.policy": "compact" } });
    let (status, altered) = call("PATCH", "/v1/topics/orders", changes);
    assert_eq!(status, 200, "{altered}");
    assert_eq!(
        (&altered["partitions"], &altered["settings"]),
        (&json!(3), &json!({ "cleanup.policy": "compact" }))
    );
    assert_eq!(call("PATCH", "/v1/topics/orders", json!({})).0, 400);

    let records = json!({ "records": [
        { "key": "a", "value": { "n": 1.50 }, "partition": 2, "headers": { "h": "x" }, "timestamp": 5 },
        { "key": "a", "value": "text", "partition": 2 },
        { "key_base64": "/w==", "value_base64": "AP8=", "partition": 0 },
        { "key": "gone", "partition": 2 },
    ] });
    let (status, written) = call("POST", "/v1/topics/orders/records", records);
    let place = |partition, offset| json!({ "partition": partition, "offset": offset });
    assert_eq!(
        (status, &written["records"]),
        (200, &json!([place(2, 0), place(2, 1), place(0, 0), place(2, 2)]))
    );
    let (_, read) = call("GET", "/v1/topics/orders/partitions/2/records", Value::Null);
    assert_eq!(read["records"][0]["value"], json!({ "n": 1.50 }), "{read}");
    assert_eq!(read["records"][1]["value"], json!("text"));
    let (status, rejected) =
        call("POST", "/v1/topics/orders/records", json!({ "records": [{ "partition": 9 }] }));
    assert_eq!((status, &rejected["code"]), (400, &json!("bad_record")), "{rejected}");

    let (status, _) = call("DELETE", "/v1/topics/orders", Value::Null);
    assert_eq!((status, call("DELETE", "/v1/topics/orders", Value::Null).0), (200, 404));
}

#[test]
fn negative_timestamps_are_rejected() {
    let node = Node::start(&["--ephemeral"]);
    let post = |path: &str, body: Value| send(&node, "POST", path, "", &body).1;
    let write =
        |timestamp: i64| post("/v1/topics/t/records", json!({ "records": [{ "timestamp": timestamp }] }));
    assert_eq!([-1, i64::MIN].map(|timestamp| write(timestamp)["code"].take()), ["bad_record"; 2]);
    assert_eq!(write(0)["records"][0]["offset"], 0);
    let clusters = node.send("GET", "/v3/clusters", "", "").json();
    let path =
        format!("/v3/clusters/{}/topics/t/records", clusters["data"][0]["cluster_id"].as_str().unwrap());
    let timestamp = "1969-12-31T23:59:59.9995Z";
    assert_eq!(post(&path, json!({ "timestamp": timestamp }))["error_code"], 400);
    let batch = post(&format!("{path}:batch"), json!({ "entries": [{ "id": "a", "timestamp": timestamp }] }));
    assert_eq!(batch["failures"][0]["error_code"], 400, "{batch}");
}

#[test]
fn a_request_with_an_idempotency_key_writes_once() {
    let node = Node::start(&["--ephemeral"]);
    let write = |headers: &str| {
        let body = json!({ "records": [{ "value": 1, "partition": 0 }] });
        send(&node, "POST", "/v1/topics/once/records", headers, &body).1["records"][0]["offset"].clone()
    };
    let (one, other) = ("Idempotency-Key: one\r\n", "Idempotency-Key: other\r\n");
    assert_eq!([write(one), write(one), write(other), write(one), write("")], [0, 0, 1, 0, 2]);
}

#[test]
fn an_idempotency_key_is_rejected_for_other_records() {
    let node = Node::start(&["--ephemeral"]);
    let register = |schema: &str| {
        assert_eq!(
            send(&node, "POST", "/subjects/once-value/versions", "", &json!({ "schema": schema })).0,
            200
        );
    };
    let write =
        |body: &Value| send(&node, "POST", "/v1/topics/once/records", "Idempotency-Key: one\r\n", body);
    let latest = |records: Value| json!({ "value_schema": "latest", "records": records });
    register("\"int\"");
    let original = latest(json!([{ "value": 1 }]));
    let written = write(&original);
    assert_eq!(written.0, 200, "{written:?}");
    for other in [
        latest(json!([{ "value": 2 }])),
        latest(json!([{ "value": 1 }, { "value": 1 }])),
        latest(json!([{ "value": 1, "key": "k" }])),
        latest(json!([{ "value": 1, "headers": { "h": null } }])),
        latest(json!([{ "value": 1, "partition": 0 }])),
        latest(json!([{ "value": 1, "timestamp": 5 }])),
        json!({ "records": [{ "value": 1 }] }),
    ] {
        let (status, rejected) = write(&other);
        assert_eq!((status, &rejected["code"]), (422, &json!("idempotency_key_reused")), "{other}");
    }
    register("\"long\"");
    assert_eq!(write(&original), written, "a retry is recognised although its encoding has changed");
}

#[tokio::test]
async fn requests_with_idempotency_keys_share_a_producer() {
    let node = Node::start(&["--ephemeral"]);
    let options = ClientOptions { bootstrap: node.bootstrap.clone(), ..ClientOptions::default() };
    let client = Client::connect(options).await.unwrap();
    let (before, _) = client.producer_id().await.unwrap();
    let write = |key: i32| {
        let body = json!({ "records": [{ "value": 1, "partition": 0 }, { "value": 2, "partition": 0 }] });
        let headers = format!("Idempotency-Key: {key}\r\n");
        send(&node, "POST", "/v1/topics/shared/records", &headers, &body).1["records"][1]["offset"].clone()
    };
    for key in 0..20 {
        assert_eq!(write(key), 2 * key + 1);
    }
    assert_eq!(write(3), 7, "it is not written again");
    let (after, _) = client.producer_id().await.unwrap();
    assert_eq!(after - before, 2, "one shared producer id, and the one just requested");
}

#[test]
fn a_request_with_an_idempotency_key_that_failed_in_part_writes_only_what_is_missing() {
    let node = Node::start(&["--ephemeral"]);
    let limit = |bytes: u32| json!({ "max.message.bytes": bytes.to_string() });
    let topic = json!({ "name": "part", "partitions": 2, "settings": limit(500) });
    let made = send(&node, "POST", "/v1/topics", "", &topic);
    assert!(made.0 < 300, "{made:?}");
    let records = json!([{ "value": 1, "partition": 0 }, { "value": "x".repeat(1_000), "partition": 1 }]);
    let write = || {
        let key = "Idempotency-Key: one\r\n";
        send(&node, "POST", "/v1/topics/part/records", key, &json!({ "records": records }))
    };
    assert!(write().0 >= 400);
    let changed = send(&node, "PATCH", "/v1/topics/part", "", &json!({ "settings": limit(5_000) }));
    assert!(changed.0 < 300, "{changed:?}");
    let (_, written) = write();
    assert_eq!([&written["records"][0]["offset"], &written["records"][1]["offset"]], [0, 0], "{written}");
}

#[test]
fn a_request_may_be_larger_than_a_batch() {
    let node = Node::start(&["--ephemeral"]);
    let value = "x".repeat(600_000);
    let records: Vec<Value> = (0..4).map(|_| json!({ "value": value, "partition": 0 })).collect();
    let body = json!({ "records": records });
    let write = |headers: &str| {
        let (status, written) = send(&node, "POST", "/v1/topics/large/records", headers, &body);
        assert_eq!(status, 200, "{written}");
        let records = written["records"].as_array().unwrap().iter();
        records.map(|record| record["offset"].as_i64().unwrap()).collect::<Vec<_>>()
    };
    assert_eq!(write(""), [0, 1, 2, 3]);
    assert_eq!(write("Idempotency-Key: one\r\n"), [4, 5, 6, 7]);
}

#[test]
fn a_group_is_described_and_its_offsets_are_reset() {
    let node = Node::start(&["--ephemeral"]);
    let call = |method, path, body: Value| send(&node, method, path, "", &body);
    let records: Vec<Value> = (0..5).map(|n| json!({ "value": n, "partition": 0 })).collect();
    assert_eq!(call("POST", "/v1/topics/orders/records", json!({ "records": records })).0, 200);
    assert_eq!(call("GET", "/v1/groups/billing", Value::Null).0, 404);
    let moving = |more: Value| {
        let mut body = json!({ "topic": "orders" });
        body.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        call("POST", "/v1/groups/billing/offsets", body)
    };
    let (status, error) = moving(json!({ "shift": 1 }));
    assert_eq!((status, &error["code"]), (409, &json!("no_committed_offset")), "{error}");
    assert_eq!(moving(json!({ "to": "latest", "execute": true })).1["executed"], json!(true));
    let (_, shown) = moving(json!({ "shift": -2 }));
    assert_eq!((&shown["executed"], &shown["offsets"][0]["after"]), (&json!(false), &json!(3)), "{shown}");
    assert_eq!(moving(json!({ "shift": -2, "execute": true })).0, 200);
    let (_, group) = call("GET", "/v1/groups/billing", Value::Null);
    assert_eq!((&group["lag"], &group["offsets"][0]["committed"]), (&json!(2), &json!(3)), "{group}");
    assert_eq!(call("GET", "/v1/groups", Value::Null).1["groups"][0]["group"], json!("billing"));
    assert_eq!(moving(json!({})).0, 400);
    assert_eq!(call("DELETE", "/v1/groups/billing", Value::Null).0, 200);
}

#[test]
fn a_tail_resumes_from_the_last_event_id() {
    let node = Node::start(&["--ephemeral"]);
    let write = |value: u32| {
        let body = json!({ "records": [{ "value": value, "partition": 0 }] });
        assert_eq!(send(&node, "POST", "/v1/topics/news/records", "", &body).0, 200);
    };
    let follow = |path: &str, headers: &str| {
        let mut stream = node.connect();
        write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n").unwrap();
        BufReader::new(stream).lines().map(Result::unwrap)
    };
    write(1);
    write(2);
    let mut events = follow("/v1/topics/news/tail?from_start=true", "");
    let id = events.find(|line| line.starts_with("id:")).unwrap();
    let first = events.find(|line| line.starts_with("data:")).unwrap();
    assert!(first.contains("\"value\":1"), "{first}");
    let mut events = follow("/v1/topics/news/tail", &format!("Last-Event-ID: {}\r\n", id[3..].trim()));
    let next = events.find(|line| line.starts_with("data:")).unwrap();
    assert!(next.contains("\"value\":2"), "{next}");
    write(3);
    let next = events.find(|line| line.starts_with("data:")).unwrap();
    assert!(next.contains("\"value\":3"), "{next}");
    // More than 64 bits.
    let long = r#"{"n":18446744073709551616}"#;
    let body = format!(r#"{{"records":[{{"value":{long},"partition":0}}]}}"#);
    let kind = "Content-Type: application/json\r\n";
    assert_eq!(node.send("POST", "/v1/topics/news/records", kind, &body).status, 200);
    let next = events.find(|line| line.starts_with("data:")).unwrap();
    assert!(next.contains(long), "{next}");
}

#[test]
fn clients_of_elasticsearch_send_bodies_by_get_and_post() {
    let node = Node::start(&["--ephemeral"]);
    let kind = "Content-Type: application/json\r\n";
    for (path, body) in [
        ("/v1/es/_search", "{}"),
        ("/v1/es/_count", "{}"),
        ("/v1/es/_field_caps?fields=*", "{}"),
        ("/v1/es/_msearch", "{}\n{}\n"),
        ("/v1/es/_all/_msearch", "{}\n{}\n"),
    ] {
        for method in ["GET", "POST"] {
            let response = node.send(method, path, kind, body);
            assert_eq!(response.status, 200, "{method} {path}: {}", response.body);
        }
    }
}

#[test]
fn a_tail_ends_when_its_user_is_deleted() {
    let folder = tempfile::tempdir().unwrap();
    let password = folder.path().join("password");
    std::fs::write(&password, "secret").unwrap();
    let password = password.to_str().unwrap();
    let node = Node::start(&["--ephemeral", "--security", "required", "--admin-password-file", password]);
    let administer = |args: &[&str]| {
        let ran = node.admin(&[args, &["--user", "admin", "--user-password-file", password]].concat());
        assert!(ran.status.success(), "{}", stderr(&ran));
    };
    administer(&["topic", "create", "news"]);
    administer(&["user", "create", "alice", "--password-file", password]);
    administer(&["acl", "allow", "User:alice", "read", "--topic", "news"]);
    let mut stream = node.connect();
    let alice = STANDARD.encode("alice:secret");
    let head = format!("Host: localhost\r\nAuthorization: Basic {alice}\r\n\r\n");
    write!(stream, "GET /v1/topics/news/tail HTTP/1.1\r\n{head}").unwrap();
    let mut lines = BufReader::new(stream).lines().map(Result::unwrap);
    assert!(lines.next().unwrap().contains("200"));
    administer(&["user", "delete", "alice"]);
    let deadline = Instant::now() + Duration::from_secs(30);
    let mut lines = lines.take_while(|_| Instant::now() < deadline);
    assert!(lines.any(|line| line.starts_with("data:") && line.contains("no longer valid")));
}

#[test]
fn a_tail_does_not_delay_shutdown() {
    let mut node = Node::start(&["--ephemeral"]);
    assert_eq!(send(&node, "POST", "/v1/topics", "", &json!({ "name": "news" })).0, 200);
    let mut stream = node.connect();
    write!(stream, "GET /v1/topics/news/tail HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
    let mut lines = BufReader::new(stream).lines().map(Result::unwrap);
    assert!(lines.next().unwrap().contains("200"));
    node.signal(Signal::TERM);
    assert_eq!(node.wait(), Some(0));
    let log = node.log_lines().join("\n");
    assert!(!log.contains("closed connections with in-flight requests"), "{log}");
}
