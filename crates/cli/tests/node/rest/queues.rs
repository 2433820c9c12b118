//! Share groups as work queues over HTTP.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::send;
use crate::common::Node;
use crate::fleet::{Fleet, wait_until};

fn post(node: &Node, path: &str, body: &Value) -> (u16, Value) {
    send(node, "POST", path, "", body)
}

fn receive(node: &Node, query: &str) -> Vec<Value> {
    let (status, response) = post(node, &format!("/v1/queues/workers/jobs/receive?{query}"), &Value::Null);
    assert_eq!(status, 200, "{response}");
    response["records"].as_array().unwrap().clone()
}

fn apply(node: &Node, outcome: &str, records: &[Value]) -> (u16, Value) {
    let receipts: Value = records.iter().map(|record| record["receipt"].clone()).collect();
    post(node, &format!("/v1/queues/workers/jobs/{outcome}"), &json!({ "receipts": receipts }))
}

fn start_at_earliest(node: &Node) {
    let reset = json!({ "share": true, "topic": "jobs", "to": "earliest", "execute": true });
    wait_until("the group is created", || post(node, "/v1/groups/workers/offsets", &reset).0 == 200);
}

fn deliveries(records: &[Value]) -> Value {
    records.iter().map(|record| json!([record["offset"], record["delivery_count"]])).collect()
}

#[test]
fn records_are_received_acknowledged_released_rejected_and_extended() {
    let node = Node::start(&["--ephemeral"]);
    let produce = |values: &[Value]| {
        let records: Value = values.iter().map(|value| json!({ "value": value, "partition": 0 })).collect();
        assert_eq!(post(&node, "/v1/topics/jobs/records", &json!({ "records": records })).0, 200);
    };
    produce(&[json!({ "n": 0 }), json!(1), json!(2), json!(3)]);
    start_at_earliest(&node);
    let first = receive(&node, "limit=3");
    assert_eq!(
        (deliveries(&first), &first[0]["value"]),
        (json!([[0, 1], [1, 1], [2, 1]]), &json!({ "n": 0 }))
    );
    let (status, extended) = apply(&node, "extend", &first);
    assert_eq!((status, extended), (200, json!({ "applied": 3, "lock_timeout_ms": 30_000 })));
    for (outcome, record) in ["acknowledge", "release", "reject"].into_iter().zip(first.chunks(1)) {
        assert_eq!(apply(&node, outcome, record), (200, json!({ "applied": 1 })));
    }
    let second = receive(&node, "limit=500");
    assert_eq!(deliveries(&second), json!([[1, 2], [3, 1]]));
    // The receipt of an earlier delivery does not complete the current one.
    let (status, stale) = apply(&node, "acknowledge", &first[1..2]);
    assert_eq!((status, &stale["code"]), (409, &json!("invalid_record_state")), "{stale}");
    assert_eq!(apply(&node, "acknowledge", &[json!({ "receipt": "x" })]).1["code"], "bad_receipt");
    assert_eq!(apply(&node, "acknowledge", &second).0, 200);
    assert_eq!(receive(&node, "timeout=50"), [] as [Value; 0]);

    let waited = std::thread::scope(|scope| {
        let waiting = scope.spawn(|| receive(&node, "timeout=20000"));
        produce(&[json!(4)]);
        waiting.join().unwrap()
    });
    assert_eq!(deliveries(&waited), json!([[4, 1]]));
    assert_eq!(send(&node, "GET", "/v1/groups/workers", "", &Value::Null).1["lag"], 1);
    assert_eq!(post(&node, "/v1/queues/workers/jobs/receive?limit=501", &Value::Null).0, 400);
    assert_eq!(post(&node, "/v1/queues/workers/other/receive", &Value::Null).0, 404);
    assert_eq!(post(&node, "/v1/queues/workers/jobs/receive", &json!({})).0, 200);
    let hint = |path, body: Value| post(&node, path, &body).1["hint"].to_string();
    assert!(hint("/v1/queues/workers/jobs/receive", json!({ "limit": 10 })).contains("?limit="));
    assert!(hint("/v1/queues/workers/jobs/reject", json!({ "receipts": ["x"] })).contains("recreated"));
    assert!(stale["hint"].to_string().contains("offset reset"), "{stale}");
    let classic = json!({ "topic": "jobs", "to": "earliest", "execute": true });
    assert_eq!(post(&node, "/v1/groups/classic/offsets", &classic).0, 200);
    assert!(hint("/v1/queues/classic/jobs/receive", Value::Null).contains("chronik group delete"));
}

#[test]
fn large_compressed_records_do_not_use_up_delivery_attempts() {
    let node = Node::start(&["--ephemeral"]);
    let lines = ("x".repeat(300_000) + "\n").repeat(70);
    assert!(node.admin_with_input(&["produce", "jobs", "--compression", "zstd"], lines).status.success());
    start_at_earliest(&node);
    let received = [receive(&node, "limit=500"), receive(&node, "limit=500")].concat();
    let expected: Value = (0..26).map(|offset| json!([offset, 1])).collect();
    assert_eq!(deliveries(&received), expected);
}

#[test]
fn any_node_serves_the_partitions_of_all_leaders() {
    let fleet = Fleet::running(1, 2);
    fleet.ok("topic create jobs --partitions 2 --replication-factor 1");
    let (one, other) = (&fleet.nodes[&1], &fleet.nodes[&2]);
    let records: Value = (0..4).map(|value| json!({ "value": value, "partition": value % 2 })).collect();
    assert_eq!(post(one, "/v1/topics/jobs/records", &json!({ "records": records })).0, 200);
    start_at_earliest(one);
    let received: Vec<Value> = (0..4).flat_map(|_| receive(one, "timeout=20000")).collect();
    let values: BTreeSet<_> = received.iter().map(|record| record["value"].as_i64().unwrap()).collect();
    assert_eq!((received.len(), values.len()), (4, 4));
    assert!(received.iter().all(|record| record["delivery_count"] == 1), "{received:?}");
    assert_eq!(apply(other, "acknowledge", &received), (200, json!({ "applied": 4 })));
    assert_eq!(send(other, "GET", "/v1/groups/workers", "", &Value::Null).1["lag"], 0);
}

#[test]
fn a_last_delivery_is_made_alone_and_a_reset_does_not_fail_the_next_receive() {
    let node = Node::start(&["--ephemeral"]);
    assert!(node.admin_with_input(&["produce", "jobs", "--partition", "0"], "a\nb\n").status.success());
    start_at_earliest(&node);
    for count in 1..5 {
        let received = receive(&node, "limit=10");
        assert_eq!(
            deliveries(&received),
            if count == 1 { json!([[0, 1], [1, 1]]) } else { json!([[0, count]]) }
        );
        assert_eq!(apply(&node, "release", &received).0, 200);
    }
    assert_eq!(deliveries(&receive(&node, "limit=10")), json!([[0, 5]]));
    start_at_earliest(&node);
    assert_eq!(deliveries(&receive(&node, "limit=10")), json!([[0, 1], [1, 1]]));
}
