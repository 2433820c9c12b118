//! Version 3 of the Confluent REST Proxy API, which Confluent's brokers also serve.

use crate::common::Node;
use serde_json::{Value, json};

/// A node, and the URL path of its cluster.
struct Cluster {
    node: Node,
    path: String,
}

impl Cluster {
    fn start(flags: &[&str]) -> Self {
        let node = Node::start(&[&["--ephemeral"][..], flags].concat());
        let clusters = node.send("GET", "/v3/clusters", "", "").json();
        let path = format!("/v3/clusters/{}", clusters["data"][0]["cluster_id"].as_str().unwrap());
        Self { node, path }
    }

    /// Sends a request to a path relative to the cluster.
    fn call(&self, method: &str, path: &str, body: &str) -> (u16, Value) {
        let path = format!("{}{path}", self.path);
        let response = self.node.send(method, &path, "Content-Type: application/json\r\n", body);
        (response.status, response.json())
    }

    fn get(&self, path: &str) -> Value {
        let (status, found) = self.call("GET", path, "");
        assert_eq!(status, 200, "{path}: {found}");
        found
    }
}

#[test]
fn each_record_of_a_batch_gets_a_result_with_its_id() {
    let cluster = Cluster::start(&["--num-partitions", "2"]);
    let path = "/topics/orders/records:batch";
    let batch = r#"{"entries": [
        {"id": "whole", "partition_id": 1, "value": {"type": "JSON", "data": {"n": 18446744073709551616}}},
        {"id": "bad", "value": {"type": "BINARY", "data": "?"}},
        {"id": "lost", "partition_id": 7},
        {"id": "old", "partition_id": 1, "timestamp": "2020-01-01T00:00:00Z"}
    ]}"#;
    let (status, written) = cluster.call("POST", path, batch);
    let [whole, old] = [0, 1].map(|at| &written["successes"][at]);
    assert_eq!((status, &whole["id"], &whole["offset"]), (207, &json!("whole"), &json!(0)), "{written}");
    assert_eq!(whole["value"], json!({ "size": 26, "type": "JSON" }), "no digit is lost");
    assert_eq!((&old["id"], &old["offset"]), (&json!("old"), &json!(1)), "{written}");
    assert_eq!(old["timestamp"], "2020-01-01T00:00:00Z");
    let failures = written["failures"].as_array().unwrap();
    let failures: Vec<_> = failures.iter().map(|one| (&one["id"], &one["error_code"])).collect();
    assert_eq!(failures, [(&json!("bad"), &json!(400)), (&json!("lost"), &json!(400))], "{written}");

    // A topic error applies to every record.
    let batch = r#"{"entries": [{"id": "a"}, {"id": "b", "value": {"schema_id": 9, "data": 1}}]}"#;
    let (status, written) = cluster.call("POST", "/topics/a%24b/records:batch", batch);
    let codes = [0, 1].map(|at| written["failures"][at]["error_code"].clone());
    assert_eq!((status, codes), (207, [json!(400), json!(42_207)]), "{written}");
}

#[test]
fn a_batch_with_invalid_record_ids_is_rejected() {
    let cluster = Cluster::start(&[]);
    let long = "x".repeat(81);
    for (entries, status, number) in [
        (json!([]), 422, 42_208),
        (json!([{ "id": "a" }, { "id": "a" }]), 422, 42_208),
        (json!([{ "id": "" }]), 422, 42_208),
        (json!([{ "id": "a b" }]), 422, 42_208),
        (json!([{ "id": long }]), 422, 42_208),
        (json!([{ "id": 1 }]), 400, 400),
        (json!([{}]), 400, 400),
        (json!([["a"]]), 400, 400),
    ] {
        let batch = json!({ "entries": entries }).to_string();
        let (rejected, error) = cluster.call("POST", "/topics/orders/records:batch", &batch);
        assert_eq!((rejected, &error["error_code"]), (status, &json!(number)), "{batch}: {error}");
    }
    assert_eq!(cluster.get("/topics")["data"], json!([]), "nothing was created");
}

#[test]
fn validate_only_changes_nothing() {
    let cluster = Cluster::start(&[]);
    let new = json!({ "topic_name": "orders", "validate_only": true });
    assert_eq!(cluster.call("POST", "/topics", &new.to_string()).0, 200);
    assert_eq!(cluster.get("/topics")["data"], json!([]));
    assert_eq!(cluster.call("POST", "/topics", r#"{"topic_name": "orders"}"#).0, 201);
    let alter = |value: &str, validate_only: bool| {
        let change = json!({ "name": "retention.ms", "value": value });
        let changes = json!({ "data": [change], "validate_only": validate_only });
        cluster.call("POST", "/topics/orders/configs:alter", &changes.to_string()).0
    };
    let retention = || cluster.get("/topics/orders/configs/retention.ms")["value"].clone();
    let before = retention();
    assert_eq!((alter("1000000", true), retention()), (204, before));
    assert_eq!(alter("soon", true), 400);
    assert_eq!((alter("1000000", false), retention()), (204, json!("1000000")));
}

#[test]
fn a_topic_has_manual_assignments_and_authorized_operations() {
    let cluster = Cluster::start(&[]);
    let create = |replicas: Value| {
        // The assignments override the partition count.
        let new = json!({ "topic_name": "orders", "partitions_count": 9, "replicas_assignments": replicas });
        cluster.call("POST", "/topics", &new.to_string())
    };
    for wrong in [json!({ "0": [7] }), json!({ "first": [1] })] {
        assert_eq!(create(wrong).0, 400);
    }
    let (status, topic) = create(json!({ "0": [1], "1": [1] }));
    assert_eq!((status, &topic["partitions_count"]), (201, &json!(2)), "{topic}");
    assert_eq!(cluster.get("/topics/orders")["authorized_operations"], json!([]));
    let topic = cluster.get("/topics/orders?include_authorized_operations=true");
    let allowed = topic["authorized_operations"].as_array().unwrap();
    assert!(allowed.contains(&json!("WRITE")) && allowed.contains(&json!("ALTER_CONFIGS")), "{topic}");
}

#[test]
fn the_settings_of_every_topic_come_in_one_list() {
    let cluster = Cluster::start(&[]);
    for topic in ["orders", "news"] {
        assert_eq!(cluster.call("POST", "/topics", &json!({ "topic_name": topic }).to_string()).0, 201);
    }
    let found = cluster.get("/topics/-/configs");
    let settings = found["data"].as_array().unwrap();
    let of = |topic: &str| {
        let all = settings.iter().filter(|one| one["topic_name"] == topic);
        all.cloned().collect::<Vec<Value>>()
    };
    assert_eq!(json!(of("orders")), cluster.get("/topics/orders/configs")["data"]);
    assert_eq!(of("orders").len() + of("news").len(), settings.len());
}

#[test]
fn the_api_is_also_served_under_the_kafka_prefix() {
    let cluster = Cluster::start(&[]);
    let below = format!("/kafka{}", cluster.path);
    let response = cluster.node.send("GET", &below, "", "");
    let found = response.json();
    assert_eq!(response.status, 200, "{found}");
    let links = format!("http://{}{below}", cluster.node.bootstrap);
    assert_eq!(found["metadata"]["self"], json!(links));
    assert_eq!(found["topics"]["related"], json!(format!("{links}/topics")));
    assert_eq!(cluster.node.send("GET", "/kafka/v3/clusters/other", "", "").status, 404);
}
