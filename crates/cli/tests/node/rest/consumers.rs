//! The commits, subscriptions and positions of REST Proxy v2 consumers.

use serde_json::{Value, json};

use super::send;
use crate::common::Node;

/// A node with three records in `orders-0`, and a consumer that does not commit automatically.
struct Consumer(Node);

impl Consumer {
    fn start() -> Self {
        let node = Node::start(&["--ephemeral", "--num-partitions", "2"]);
        let records = json!({ "records": [{ "value": 0 }, { "value": 1 }, { "value": 2 }] });
        assert_eq!(send(&node, "POST", "/topics/orders/partitions/0", "", &records).0, 200);
        let new = json!({ "name": "c", "format": "json", "auto.offset.reset": "earliest", "auto.commit.enable": false });
        assert_eq!(send(&node, "POST", "/consumers/g", "", &new).0, 200);
        Self(node)
    }

    fn call(&self, method: &str, path: &str, body: &Value) -> (u16, Value) {
        send(&self.0, method, &format!("/consumers/g/instances/c/{path}"), "", body)
    }

    fn post(&self, path: &str, body: &Value) -> u16 {
        self.call("POST", path, body).0
    }

    /// Replaces the topic with one that has a single partition, and three records again.
    fn recreate_topic(&self) {
        assert!(self.0.admin(&["topic", "delete", "orders"]).status.success());
        assert!(self.0.admin(&["topic", "create", "orders", "-p", "1"]).status.success());
        assert!(self.0.admin_with_input(&["produce", "orders"], "3\n4\n5\n").status.success());
    }

    /// Returns the offset of the first record of a poll.
    fn poll(&self) -> Value {
        self.call("GET", "records?timeout=20000&max_bytes=1", &Value::Null).1[0]["offset"].clone()
    }
}

fn partitions(indexes: &[i32]) -> Value {
    let partition = |index| json!({ "topic": "orders", "partition": index });
    json!({ "partitions": indexes.iter().map(partition).collect::<Value>() })
}

fn offsets(offset: Value, metadata: &str) -> Value {
    json!({ "offsets": [{ "topic": "orders", "partition": 0, "offset": offset, "metadata": metadata }] })
}

#[test]
fn a_commit_stores_exactly_the_given_offsets_and_metadata() {
    let consumer = Consumer::start();
    let committed = |wanted: &Value| consumer.call("GET", "offsets", wanted).1;
    let none = json!({ "offsets": [] });
    assert_eq!((consumer.post("assignments", &partitions(&[0])), consumer.poll()), (204, json!(0)));
    assert_eq!((consumer.post("offsets", &none), committed(&Value::Null)), (200, none.clone()));
    assert_eq!(
        (consumer.post("offsets", &Value::Null), committed(&Value::Null)),
        (200, offsets(json!(1), ""))
    );
    assert_eq!(consumer.post("offsets", &offsets(json!("1"), "batch é")), 200);
    for invalid in [-2, i64::MAX] {
        assert_eq!(consumer.post("offsets", &offsets(json!(invalid), "")), 422);
        assert_eq!(consumer.post("positions", &offsets(json!(invalid), "")), 422);
    }
    assert_eq!(consumer.post("offsets", &offsets(json!(0), &"x".repeat(5_000))), 400);
    assert_eq!(committed(&partitions(&[0, 1])), offsets(json!(2), "batch é"));
    assert_eq!(committed(&partitions(&[])), none);
}

#[test]
fn topics_patterns_and_assignments_are_mutually_exclusive() {
    let consumer = Consumer::start();
    let requests = [
        ("subscription", json!({ "topics": ["orders"] })),
        ("subscription", json!({ "topic_pattern": "none.*" })),
        ("assignments", partitions(&[0])),
    ];
    let unsubscribes = [
        ("POST", "assignments", partitions(&[])),
        ("DELETE", "subscription", Value::Null),
        ("POST", "subscription", json!({ "topics": [] })),
    ];
    for (first, (method, path, body)) in requests.iter().zip(&unsubscribes) {
        assert_eq!(consumer.post(first.0, &first.1), 204, "{first:?}");
        for second in &requests {
            let (status, response) = consumer.call("POST", second.0, &second.1);
            let expected = if first == second { (204, None) } else { (409, Some(40_903)) };
            assert_eq!((status, response["error_code"].as_u64()), expected, "{first:?}, {second:?}");
        }
        assert_eq!(consumer.call(method, path, body).0, 204);
    }
    assert_eq!(consumer.call("GET", "assignments", &Value::Null).1, partitions(&[]));
}

#[test]
fn positions_survive_an_assignment_and_an_empty_seek_moves_all() {
    let consumer = Consumer::start();
    assert_eq!((consumer.post("assignments", &partitions(&[0])), consumer.poll()), (204, json!(0)));
    assert_eq!((consumer.post("assignments", &partitions(&[0, 1])), consumer.poll()), (204, json!(1)));
    assert_eq!((consumer.post("positions/beginning", &partitions(&[])), consumer.poll()), (204, json!(0)));
}

#[test]
fn positions_in_a_deleted_topic_do_not_apply_to_a_recreated_one() {
    for (path, body) in
        [("assignments", partitions(&[0, 1])), ("subscription", json!({ "topics": ["orders"] }))]
    {
        let consumer = Consumer::start();
        let committed = || consumer.call("GET", "offsets", &Value::Null).1;
        assert_eq!((consumer.post(path, &body), consumer.poll()), (204, json!(0)));
        consumer.recreate_topic();
        for commit in [Value::Null, offsets(json!(0), "")] {
            assert_eq!((consumer.post("offsets", &commit), committed()), (404, json!({ "offsets": [] })));
        }
        assert_eq!(consumer.poll(), 0, "{path}");
        assert_eq!((consumer.post("offsets", &Value::Null), committed()), (200, offsets(json!(1), "")));
    }
}

#[test]
fn a_seek_and_an_assignment_apply_to_the_recreated_topic() {
    let consumer = Consumer::start();
    assert_eq!(consumer.post("assignments", &partitions(&[0])), 204);
    consumer.recreate_topic();
    assert_eq!((consumer.post("positions", &offsets(json!(1), "")), consumer.poll()), (204, json!(1)));
    consumer.recreate_topic();
    assert_eq!((consumer.post("assignments", &partitions(&[0])), consumer.poll()), (204, json!(0)));
}
