//! The administration commands, against a real node.

use chronik_client::{Client, ClientOptions, To};
use chronik_protocol::Str;
use chronik_protocol::messages::add_partitions_to_txn::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic};
use chronik_protocol::messages::init_producer_id::InitProducerIdRequest;
use serde_json::Value;

use crate::common::{Node, run, stderr, stdout};

fn json(node: &Node, args: &[&str]) -> Value {
    let output = node.admin(&[args, &["--json"]].concat());
    assert!(output.status.success(), "{args:?}: {}", stderr(&output));
    serde_json::from_slice(&output.stdout).unwrap()
}

#[test]
fn topics_are_created_altered_and_deleted() {
    let node = Node::start(&["--ephemeral"]);
    let create = ["topic", "create", "orders", "--partitions", "2", "--config", "retention.ms=1000"];
    assert_eq!(stdout(&node.admin(&create)), "created orders\n  retention.ms = 1000 (1 second)\n");
    let again = node.admin(&create);
    assert_eq!(again.status.code(), Some(1));
    assert!(stderr(&again).contains("TOPIC_ALREADY_EXISTS"), "{}", stderr(&again));
    assert!(node.admin(&[&create[..], &["--if-not-exists"]].concat()).status.success());

    let described = json(&node, &["topic", "describe", "orders"]);
    assert_eq!(described[0]["configs"][0]["name"], "retention.ms");
    assert_eq!(described[0]["partitions"].as_array().unwrap().len(), 2);

    let altered =
        ["topic", "alter", "orders", "-p", "3", "--set", "cleanup.policy=compact", "--unset", "retention.ms"];
    let altered = node.admin(&altered);
    assert!(altered.status.success(), "{}", stderr(&altered));
    let described = json(&node, &["topic", "describe", "orders"]);
    assert_eq!(described[0]["configs"][0]["name"], "cleanup.policy");
    assert_eq!(described[0]["configs"].as_array().unwrap().len(), 1);
    assert_eq!(described[0]["partitions"].as_array().unwrap().len(), 3);

    assert_eq!(json(&node, &["topic", "list"])[0]["partitions"], 3);
    assert_eq!(stdout(&node.admin(&["topic", "delete", "orders"])), "deleted orders\n");
    assert_eq!(json(&node, &["topic", "list"]).as_array().unwrap().len(), 0);
    assert_eq!(node.admin(&["topic", "delete", "orders"]).status.code(), Some(1));
    assert!(node.admin(&["topic", "delete", "orders", "--if-exists"]).status.success());
}

#[test]
fn an_emptied_topic_stays_usable() {
    let node = Node::start(&["--ephemeral"]);
    assert!(node.admin(&["topic", "create", "orders", "--partitions", "3"]).status.success());
    assert!(node.admin(&["topic", "create", "latest", "-c", "cleanup.policy=compact"]).status.success());
    let write = |topic: &str, lines: &str| {
        let sent = node.admin_with_input(&["produce", topic, "--key-separator", ":"], lines);
        assert!(sent.status.success(), "{}", stderr(&sent));
    };
    write("orders", "a:1\nb:2\nc:3\n");
    write("latest", "a:1\n");
    let done = node.admin(&["topic", "empty", "orders", "latest", "order"]);
    assert_eq!((done.status.code(), &*stdout(&done)), (Some(1), "emptied orders\n"));
    let rejected = stderr(&done);
    assert!(
        rejected.contains("cleanup.policy is compact only") && rejected.contains("did you mean orders?"),
        "{rejected}"
    );
    assert_eq!(stdout(&node.admin(&["consume", "orders"])), "");
    assert_eq!(stdout(&node.admin(&["consume", "latest"])), "1\n");
    write("orders", "a:4\n");
    let after = json(&node, &["consume", "orders"]);
    assert!(after["value"] == "4" && after["offset"].as_i64() > Some(0), "{after}");
}

#[test]
fn records_round_trip_with_every_codec() {
    let node = Node::start(&["--ephemeral"]);
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"] {
        let sent = node.admin_with_input(
            &["produce", codec, "--compression", codec, "--key-separator", ":", "-H", "a=b"],
            "k1:v1\nno key\nk2:\n",
        );
        assert!(sent.status.success(), "{}", stderr(&sent));
        assert_eq!(stdout(&node.admin(&["consume", codec, "--keys"])), "k1\tv1\n\tno key\nk2\t\n", "{codec}");
        let one = node.admin(&["consume", codec, "--from", "1", "--max", "1", "--json"]);
        let record: Value = serde_json::from_slice(&one.stdout).unwrap();
        assert_eq!(record["offset"], 1);
        assert_eq!(record["key"], Value::Null);
        assert_eq!(record["value"], "no key");
        assert_eq!(record["headers"][0]["value"], "b");
    }
}

#[test]
fn offsets_of_groups_are_reset() {
    let node = Node::start(&["--ephemeral"]);
    assert!(node.admin_with_input(&["produce", "orders"], "1\n2\n3\n").status.success());
    let reset = ["group", "reset-offsets", "billing", "--topic", "orders"];
    let shown = node.admin(&[&reset[..], &["--to-latest"]].concat());
    assert!(stdout(&shown).contains("--execute"), "{}{}", stdout(&shown), stderr(&shown));
    let done = node.admin(&[&reset[..], &["--to-latest", "--execute"]].concat());
    assert!(done.status.success(), "{}", stderr(&done));
    let described = json(&node, &["group", "describe", "billing"]);
    assert_eq!(described[0]["offsets"][0]["committed"], 3);
    assert_eq!(described[0]["offsets"][0]["lag"], 0);
    let back = node.admin(&[&reset[..], &["--shift-by", "-2", "--execute"]].concat());
    assert!(back.status.success(), "{}", stderr(&back));
    let described = json(&node, &["group", "describe", "billing"]);
    assert_eq!(described[0]["offsets"][0]["lag"], 2);
    assert_eq!(described[0]["state"], "Empty");
    assert_eq!(json(&node, &["group", "list"])[0]["group"], "billing");
    assert_eq!(stdout(&node.admin(&["group", "delete", "billing"])), "deleted billing\n");
    assert_eq!(json(&node, &["group", "list"]).as_array().unwrap().len(), 0);
}

#[test]
fn an_unreachable_cluster_is_named() {
    let free = chronik_node_launcher::free_address().unwrap();
    let output = run(&["topic", "list", "--bootstrap-server", &free]);
    assert_eq!(output.status.code(), Some(1));
    assert!(stderr(&output).contains(&free), "{}", stderr(&output));
    assert_eq!(stderr(&output).lines().count(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_are_listed_and_aborted() {
    let node = Node::start(&["--ephemeral"]);
    assert!(node.admin(&["topic", "create", "orders"]).status.success());
    let options = ClientOptions { bootstrap: node.bootstrap.clone(), ..ClientOptions::default() };
    let client = Client::connect(options).await.unwrap();
    let id = Str::from_static("payments");
    let begin = InitProducerIdRequest {
        transactional_id: Some(id.clone()),
        transaction_timeout_ms: 60_000,
        ..Default::default()
    };
    let begun = client.send(To::Transaction("payments"), &begin).await.unwrap();
    let topic = AddPartitionsToTxnTopic { name: Str::from_static("orders"), partitions: vec![0] };
    let join = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: id,
        v3_and_below_producer_id: begun.producer_id,
        v3_and_below_producer_epoch: begun.producer_epoch,
        v3_and_below_topics: vec![topic],
        ..Default::default()
    };
    let joined = client.send_up_to(To::Transaction("payments"), 3, |_| join).await.unwrap();
    assert_eq!(joined.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code, 0);

    let open = || json(&node, &["transaction", "list", "--open"]);
    assert_eq!(open()[0]["transactional_id"], "payments");
    assert_eq!(json(&node, &["transaction", "list", "--longer-than", "1h"]).as_array().unwrap().len(), 0);
    let described = json(&node, &["transaction", "describe", "payments"]);
    assert_eq!(described[0]["partitions"][0], "orders-0");
    assert_eq!(described[0]["state"], "Ongoing");
    let aborted = node.admin(&["transaction", "abort", "payments"]);
    assert_eq!(stdout(&aborted), "aborted the transaction of payments\n", "{}", stderr(&aborted));
    assert_eq!(open().as_array().unwrap().len(), 0);
    let missing = node.admin(&["transaction", "describe", "missing"]);
    assert!(stderr(&missing).contains("chronik transaction list"), "{}", stderr(&missing));
}
