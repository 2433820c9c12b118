//! Producing and consuming records with schemas over HTTP.

use crate::common::Node;
use serde_json::{Value, json};

const PLAIN: &str = "application/json";
const OTHER: &str = "application/vnd.kafka.v2+json";
const AVRO: &str = "application/vnd.kafka.avro.v2+json";
const ORDER: &str = r#"{"type":"record","name":"shop.Order","fields":[
    {"name":"to","type":["null","string"]},{"name":"on","type":{"type":"int","logicalType":"date"}}]}"#;

fn send(node: &Node, method: &str, path: &str, kind: &str, body: &Value) -> (u16, Value) {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let response = node.send(method, path, &format!("Content-Type: {kind}\r\n"), &body);
    (response.status, response.json())
}

/// Reads a topic's keys and values with a new version 2 consumer.
fn read(node: &Node, topic: &str, format: &str) -> Vec<(Value, Value)> {
    let new = json!({ "format": format, "auto.offset.reset": "earliest" });
    let made = send(node, "POST", &format!("/consumers/{topic}-{format}"), OTHER, &new).1;
    let uri = made["base_uri"].as_str().unwrap_or_else(|| panic!("{made}"));
    let path = uri.strip_prefix(&format!("http://{}", node.bootstrap)).unwrap();
    let assignments = json!({ "partitions": [{ "topic": topic, "partition": 0 }] });
    assert_eq!(send(node, "POST", &format!("{path}/assignments"), OTHER, &assignments).0, 204);
    let (status, records) = send(node, "GET", &format!("{path}/records?timeout=5000"), PLAIN, &Value::Null);
    assert_eq!(status, 200, "{records}");
    let records = records.as_array().unwrap();
    records.iter().map(|one| (one["key"].clone(), one["value"].clone())).collect()
}

#[test]
fn version_2_writes_by_schemas_and_reads_what_was_written() {
    let mut node = Node::start(&["--ephemeral", "--log-level", "info"]);
    // Avro's JSON encoding tags unions with their type, and encodes a date as a number.
    let order = json!({ "to": { "string": "Oslo" }, "on": 1 });
    let body =
        json!({ "key_schema": "\"int\"", "value_schema": ORDER, "records": [{ "key": 7, "value": order }] });
    let (status, written) = send(&node, "POST", "/topics/orders", AVRO, &body);
    let ids = [&written["key_schema_id"], &written["value_schema_id"]];
    assert_eq!((status, ids), (200, [&json!(1), &json!(2)]), "{written}");
    let line = node.expect_log("/topics/{topic}");
    assert!(line.contains("registered schema 2 as version 1 of orders-value"), "{line}");
    let by_id = json!({ "value_schema_id": 2, "records": [{ "value": order }, { "value": null }] });
    assert_eq!(send(&node, "POST", "/topics/orders/partitions/0", AVRO, &by_id).0, 200);

    assert_eq!(
        read(&node, "orders", "avro"),
        [(json!(7), order.clone()), (Value::Null, order), (Value::Null, Value::Null)]
    );
    for (format, schema, value) in [
        ("jsonschema", r#"{"type":"object"}"#, json!({ "a": [1] })),
        ("protobuf", "syntax = \"proto3\"; message M { int64 n = 1; }", json!({ "n": "5" })),
    ] {
        let body = json!({ "value_schema": schema, "records": [{ "value": value }] });
        let kind = format!("application/vnd.kafka.{format}.v2+json");
        let (status, written) = send(&node, "POST", &format!("/topics/{format}"), &kind, &body);
        assert_eq!(status, 200, "{written}");
        assert_eq!(read(&node, format, format), [(Value::Null, value)]);
    }
}

#[test]
fn version_2_returns_the_rest_proxys_error_codes() {
    let node = Node::start(&["--ephemeral"]);
    let value = json!([{ "value": 1 }]);
    for (number, body) in [
        (42_201, json!({ "value_schema": "\"int\"", "records": [{ "key": 1, "value": 1 }] })),
        (42_202, json!({ "records": value })),
        (42_203, json!({ "value_schema": "\"int\"", "records": [{ "value": "one" }] })),
        (42_205, json!({ "value_schema": "\"number\"", "records": value })),
        (42_207, json!({ "value_schema_id": 100, "records": value })),
        (400, json!({ "value_schema_id": 1, "value_schema": "\"int\"", "records": value })),
    ] {
        let (status, rejected) = send(&node, "POST", "/topics/wrong", AVRO, &body);
        let expected = if number > 1_000 { 422 } else { 400 };
        assert_eq!((status, &rejected["error_code"]), (expected, &json!(number)), "{rejected}");
    }
}

#[test]
fn version_3_writes_by_schemas_however_they_are_named() {
    let node = Node::start(&["--ephemeral"]);
    let cluster = send(&node, "GET", "/v3/clusters", PLAIN, &Value::Null).1["data"][0]["cluster_id"].clone();
    let path = format!("/v3/clusters/{}/topics/orders/records", cluster.as_str().unwrap());
    let write = |value: Value| send(&node, "POST", &path, PLAIN, &json!({ "value": value }));
    let written = |value: Value| {
        let (status, written) = write(value);
        assert_eq!(status, 200, "{written}");
        let value = &written["value"];
        (
            value["type"].clone(),
            value["subject"].clone(),
            value["schema_id"].clone(),
            value["schema_version"].clone(),
        )
    };
    let by = |kind: &str, subject: &str, id: i32| (json!(kind), json!(subject), json!(id), json!(1));
    let plain = (json!("BINARY"), Value::Null, Value::Null, Value::Null);
    let order = json!({ "to": null, "on": 0 });

    // Without a schema, untyped data is Base64.
    assert_eq!(written(json!({ "data": "AQ==" })), plain);
    let new = json!({ "type": "AVRO", "schema": ORDER, "data": order });
    assert_eq!(written(new), by("AVRO", "orders-value", 1));
    for named in [
        json!({}),
        json!({ "schema_id": 1 }),
        json!({ "schema_version": 1 }),
        json!({ "subject": "orders-value" }),
    ] {
        let mut data = json!({ "data": order });
        data.as_object_mut().unwrap().extend(named.as_object().unwrap().clone());
        assert_eq!(written(data), by("AVRO", "orders-value", 1), "{named}");
    }
    // Clients that serialize their own records still work, because the value has the schema id.
    assert_eq!(written(json!({ "data": "AAAAAAEAAA==" })), plain);
    // Other data must fit the topic's schema, even if it is valid Base64.
    let rejected = write(json!({ "data": "1234" })).1;
    assert_eq!(rejected["error_code"], 400, "{rejected}");
    assert!(rejected["message"].as_str().unwrap().contains(r#"set "type":"BINARY""#), "{rejected}");
    assert_eq!(written(json!({ "type": "BINARY", "data": "1234" })), plain);
    let after_record =
        json!({ "type": "AVRO", "subject_name_strategy": "RECORD_NAME", "schema": ORDER, "data": order });
    assert_eq!(written(after_record), by("AVRO", "shop.Order", 1));
    let after_both = json!({ "subject_name_strategy": "TOPIC_RECORD_NAME", "schema_id": 1, "data": order });
    assert_eq!(write(after_both).1["error_code"], 42_207);

    for (code, wrong) in [
        (400, json!({ "type": "JSON", "schema_id": 1, "data": order })),
        (400, json!({ "type": "AVRO", "schema_id": 1, "data": order })),
        (400, json!({ "subject": "a", "subject_name_strategy": "TOPIC_NAME", "data": order })),
        (400, json!({ "subject_name_strategy": "RECORD_NAME", "data": order })),
        (400, json!({ "data": { "to": 1 } })),
        (42_207, json!({ "schema_version": 9, "data": order })),
    ] {
        let (status, report) = write(wrong.clone());
        assert_eq!((status, &report["error_code"]), (200, &json!(code)), "{wrong}");
    }
    assert_eq!(read(&node, "orders", "avro").into_iter().filter(|(_, value)| *value == order).count(), 7);
}

#[test]
fn our_own_route_writes_by_the_topics_schemas() {
    let node = Node::start(&["--ephemeral"]);
    let register = |subject: &str, schema: &str| {
        let body = json!({ "schema": schema });
        assert_eq!(send(&node, "POST", &format!("/subjects/{subject}/versions"), PLAIN, &body).0, 200);
    };
    register("orders-key", "\"int\"");
    register("orders-value", ORDER);
    let write = |schema: Value, value: Value| {
        let body =
            json!({ "key_schema": 1, "value_schema": schema, "records": [{ "key": 7, "value": value }] });
        send(&node, "POST", "/v1/topics/orders/records", PLAIN, &body)
    };
    // Plain JSON, not Avro's JSON encoding.
    let (status, written) = write(json!("latest"), json!({ "to": "Oslo", "on": "1970-01-02" }));
    assert_eq!((status, &written["records"][0]["offset"]), (200, &json!(0)), "{written}");
    assert_eq!(read(&node, "orders", "avro"), [(json!(7), json!({ "to": { "string": "Oslo" }, "on": 1 }))]);
    for (code, schema, value) in [
        ("bad_record", json!("latest"), json!({ "to": 5 })),
        ("no_schema", json!(99), json!({})),
        ("bad_body", json!("first"), json!({})),
    ] {
        let (status, rejected) = write(schema, value);
        assert_eq!((status, &rejected["code"]), (400, &json!(code)), "{rejected}");
    }
}
