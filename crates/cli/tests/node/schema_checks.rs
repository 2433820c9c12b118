//! Broker-side schema validation.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use crate::common::Node;
use crate::schemas::call;

#[test]
fn a_topic_accepts_only_records_with_a_schema_of_its_subject() {
    let node = Node::start(&["--ephemeral"]);
    let call = |method, path: &str, body: Value| call(&node, method, path, Some(body));
    let topic = |name: &str, settings: Value| {
        let made = call("POST", "/v1/topics", json!({ "name": name, "partitions": 1, "settings": settings }));
        assert_eq!(made.0, 200, "{made:?}");
    };
    topic("orders", json!({ "schema.validation.value": "true" }));
    let none = json!({ "compatibility": "NONE" });
    assert_eq!(call("PUT", "/config", none).0, 200);
    let strategy = "schema.validation.subject.name.strategy";
    topic("any", json!({ "schema.validation.key": "true", strategy: "RecordNameStrategy" }));
    let register = |subject: &str, size: i32| {
        let schema = json!({ "type": "fixed", "name": "Bytes", "size": size }).to_string();
        let (status, made) =
            call("POST", &format!("/subjects/{subject}/versions"), json!({ "schema": schema }));
        assert_eq!(status, 200, "{made}");
        u8::try_from(made["id"].as_i64().unwrap()).unwrap()
    };
    let framed = |id: u8| STANDARD.encode([0, 0, 0, 0, id, b'x']);
    let write = |topic: &str, record: Value| {
        call("POST", &format!("/v1/topics/{topic}/records"), json!({ "records": [record] }))
    };
    let (own, other) = (register("orders-value", 1), register("payments-value", 2));
    assert_eq!(write("orders", json!({ "value_base64": framed(own) })).0, 200);
    assert_eq!(write("orders", json!({ "key": "deleted" })).0, 200, "a tombstone");
    for (value, reason) in [
        (json!({ "value_base64": framed(other) }), "schema 2 of the value is not in subject orders-value"),
        (json!({ "value_base64": framed(77) }), "schema 77 of the value is not in subject orders-value"),
        (json!({ "value": "text" }), "the value has no schema id: it begins with 0x74"),
    ] {
        let (status, rejected) = write("orders", value);
        assert!(status == 400 && rejected.to_string().contains(reason), "{status} {rejected}");
    }
    assert_eq!(write("any", json!({ "key_base64": framed(other), "value": "text" })).0, 200);
    assert_eq!(write("any", json!({ "key_base64": framed(77) })).0, 400);
    // A new schema is accepted immediately, and without the setting every record is accepted.
    let late = register("orders-value", 3);
    assert_eq!(write("orders", json!({ "value_base64": framed(late) })).0, 200);
    let off = json!({ "settings": { "schema.validation.value": null } });
    assert_eq!(call("PATCH", "/v1/topics/orders", off).0, 200);
    assert_eq!(write("orders", json!({ "value": "text" })).0, 200);
}
