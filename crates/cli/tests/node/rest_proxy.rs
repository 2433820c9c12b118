//! The Confluent REST Proxy API, mainly version 2.

use crate::common::Node;
use serde_json::{Value, json};

const JSON_RECORDS: &str = "application/vnd.kafka.json.v2+json";
const BINARY_RECORDS: &str = "application/vnd.kafka.binary.v2+json";
const OTHER: &str = "application/vnd.kafka.v2+json";

fn send(node: &Node, method: &str, path: &str, kind: &str, body: &Value) -> (u16, Value) {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let response = node.send(method, path, &format!("Content-Type: {kind}\r\n"), &body);
    (response.status, response.json())
}

#[test]
fn records_are_written_and_topics_described() {
    let node = Node::start(&["--ephemeral", "--num-partitions", "2"]);
    let body = json!({ "records": [{ "key": "k", "value": { "a": 1 }, "partition": 1 }, { "value": "text", "partition": 1 }] });
    let (status, written) = send(&node, "POST", "/topics/jsontest", JSON_RECORDS, &body);
    let place = |offset| json!({ "partition": 1, "offset": offset, "error_code": null, "error": null });
    assert_eq!((status, &written["offsets"]), (200, &json!([place(0), place(1)])), "{written}");
    let body = json!({ "records": [{ "value": "/w==" }] });
    let (status, written) = send(&node, "POST", "/topics/jsontest/partitions/0", BINARY_RECORDS, &body);
    assert_eq!((status, &written["offsets"][0]["offset"]), (200, &json!(0)), "{written}");
    assert_eq!(send(&node, "POST", "/topics/jsontest", OTHER, &body).0, 415);
    let (status, rejected) = send(&node, "POST", "/topics/jsontest/partitions/7", BINARY_RECORDS, &body);
    assert_eq!((status, &rejected["error_code"]), (404, &json!(40402)), "{rejected}");

    let get = |path| send(&node, "GET", path, OTHER, &Value::Null);
    assert_eq!(get("/topics").1, json!(["jsontest"]));
    assert_eq!(get("/brokers").1, json!({ "brokers": [1] }));
    let replica = json!([{ "broker": 1, "leader": true, "in_sync": true }]);
    assert_eq!(
        get("/topics/jsontest").1["partitions"][1],
        json!({ "partition": 1, "leader": 1, "replicas": replica })
    );
    assert_eq!(
        get("/topics/jsontest/partitions/1/offsets").1,
        json!({ "beginning_offset": 0, "end_offset": 2 })
    );
    let (status, rejected) = get("/topics/none");
    assert_eq!((status, rejected), (404, json!({ "error_code": 40401, "message": "Topic not found." })));
    assert_eq!(get("/topics/jsontest/partitions/7").1["error_code"], 40402);
}

#[test]
fn requests_are_as_lenient_as_confluents() {
    let node = Node::start(&["--ephemeral", "--num-partitions", "2"]);
    let avro = "application/vnd.kafka.avro.v2+json";
    let body = json!({ "value_schema": "\"int\"", "records": [{ "value": 1, "partition": "1" }] });
    assert_eq!(send(&node, "POST", "/topics/t/", avro, &body).1["offsets"][0]["partition"], 1);
    let body =
        json!({ "value_schema_id": "1", "records": [{ "value": 1, "partition": 1.0 }, { "value": 2 }] });
    let (_, written) = send(&node, "POST", "/topics/t/partitions/0/", avro, &body);
    assert_eq!([0, 1].map(|at| &written["offsets"][at]["partition"]), [1, 0], "{written}");
    let body = json!({ "records": [{ "value": 1, "partition": 0.5 }] });
    assert_eq!(send(&node, "POST", "/topics/t", JSON_RECORDS, &body).0, 400);
    assert_eq!(send(&node, "POST", "/topics/empty", JSON_RECORDS, &json!({ "records": [] })).0, 422);
    assert_eq!(send(&node, "GET", "/topics/", OTHER, &Value::Null).1, json!(["_schemas", "t"]));

    let call = |method, path: &str, body: Value| send(&node, method, path, "application/json", &body);
    let clusters = call("GET", "/kafka/v3/clusters/", Value::Null).1;
    let topics = format!("/v3/clusters/{}/topics/", clusters["data"][0]["cluster_id"].as_str().unwrap());
    let configs = json!([{ "name": "retention.ms", "value": 1_000_000 }]);
    let new =
        json!({ "topic_name": "u", "partitions_count": "3", "configs": configs, "validate_only": "false" });
    assert_eq!(call("POST", &topics, new).1["partitions_count"], 3);
    assert_eq!(call("GET", &format!("{topics}u/configs/retention.ms/"), Value::Null).1["value"], "1000000");
    let record = json!({ "partition_id": "1", "headers": null, "value": { "schema_id": "1", "data": 3 } });
    let (_, written) = call("POST", &format!("{topics}t/records/"), record);
    assert_eq!((&written["offset"], &written["value"]["schema_id"]), (&json!(2), &json!(1)), "{written}");
}

#[test]
fn two_consumers_share_a_topic() {
    let node = Node::start(&["--ephemeral", "--num-partitions", "4"]);
    let records: Vec<Value> = (0..8).map(|n| json!({ "value": n, "partition": n % 4 })).collect();
    assert_eq!(send(&node, "POST", "/topics/shared", JSON_RECORDS, &json!({ "records": records })).0, 200);
    let make = |name: &str| {
        let new = json!({ "name": name, "format": "json", "auto.offset.reset": "earliest", "auto.commit.enable": "false" });
        let (status, made) = send(&node, "POST", "/consumers/readers", OTHER, &new);
        assert_eq!(status, 200, "{made}");
        let uri = made["base_uri"].as_str().unwrap();
        let path = uri.strip_prefix(&format!("http://{}", node.bootstrap)).unwrap().to_owned();
        let subscribed =
            send(&node, "POST", &format!("{path}/subscription"), OTHER, &json!({ "topics": ["shared"] }));
        assert_eq!(subscribed.0, 204, "{subscribed:?}");
        path
    };
    let read = |path: &str| {
        let (status, records) =
            send(&node, "GET", &format!("{path}/records?timeout=300"), JSON_RECORDS, &Value::Null);
        assert_eq!(status, 200, "{records}");
        records.as_array().unwrap().iter().map(|one| one["value"].as_i64().unwrap()).collect::<Vec<_>>()
    };
    let (one, other) = (make("one"), make("other"));
    assert_eq!(
        send(&node, "POST", "/consumers/readers", OTHER, &json!({ "name": "one" })).1["error_code"],
        40902
    );
    // The first consumer owns all partitions until the second one triggers a rebalance.
    let assigned = |path: &str| {
        let places = send(&node, "GET", &format!("{path}/assignments"), OTHER, &Value::Null).1;
        places["partitions"].as_array().unwrap().len()
    };
    let deadline = std::time::Instant::now() + std::time::Duration::from_secs(30);
    while (assigned(&one), assigned(&other)) != (2, 2) {
        assert!(std::time::Instant::now() < deadline, "{} and {}", assigned(&one), assigned(&other));
        std::thread::scope(|scope| {
            scope.spawn(|| read(&one));
            scope.spawn(|| read(&other));
        });
    }
    // Version 3 shows the same assignment through its links.
    let follow = |link: &Value| {
        let path = link.as_str().unwrap().strip_prefix(&format!("http://{}", node.bootstrap)).unwrap();
        node.send("GET", path, "", "").json()
    };
    let clusters = node.send("GET", "/v3/clusters", "", "").json();
    let groups = follow(&clusters["data"][0]["consumer_groups"]["related"]);
    let members = follow(&groups["data"][0]["consumers"]["related"]);
    let member = follow(&members["data"][0]["metadata"]["self"]);
    let partitions = follow(&member["assignments"]["related"]);
    assert_eq!(partitions["data"].as_array().unwrap().len(), 2, "{partitions}");
    let partition = follow(&partitions["data"][0]["metadata"]["self"]);
    assert_eq!(partition["topic_name"], "shared", "{partition}");
    // Nothing is committed, so each reads its half from the beginning.
    for path in [&one, &other] {
        let places = send(&node, "GET", &format!("{path}/assignments"), OTHER, &Value::Null).1;
        assert_eq!(send(&node, "POST", &format!("{path}/positions/beginning"), OTHER, &places).0, 204);
    }
    let mut all = [read(&one), read(&other)].concat();
    all.sort_unstable();
    assert_eq!(all, (0..8).collect::<Vec<_>>());
    assert_eq!(send(&node, "POST", &format!("{one}/offsets"), OTHER, &Value::Null).0, 200);
    let committed = send(&node, "GET", &format!("{one}/offsets"), OTHER, &Value::Null).1;
    assert_eq!(committed["offsets"].as_array().unwrap().len(), 2, "{committed}");
    for path in [one, other] {
        assert_eq!(send(&node, "DELETE", &path, OTHER, &Value::Null).0, 204);
        assert_eq!(send(&node, "DELETE", &path, OTHER, &Value::Null).1["error_code"], 40403);
    }
}

#[test]
fn a_consumer_resets_an_out_of_range_offset() {
    let node = Node::start(&["--ephemeral", "--num-partitions", "2"]);
    let write = |value: i64| {
        let records = [0, 1].map(|partition| json!({ "value": value, "partition": partition }));
        let written = send(&node, "POST", "/topics/short", JSON_RECORDS, &json!({ "records": records }));
        assert_eq!(written.0, 200, "{written:?}");
    };
    write(1);
    let committed = ["group", "reset-offsets", "slow", "--topic", "short", "--to-earliest", "--execute"];
    assert!(node.admin(&committed).status.success());
    assert!(node.admin(&["topic", "empty", "short"]).status.success());
    write(2);
    let new = json!({ "name": "one", "format": "json", "auto.offset.reset": "earliest" });
    assert_eq!(send(&node, "POST", "/consumers/slow", OTHER, &new).0, 200);
    let path = "/consumers/slow/instances/one";
    let topics = json!({ "topics": ["short"] });
    assert_eq!(send(&node, "POST", &format!("{path}/subscription"), OTHER, &topics).0, 204);
    let mut found = Vec::new();
    let deadline = std::time::Instant::now() + std::time::Duration::from_secs(60);
    while found.len() < 2 {
        assert!(std::time::Instant::now() < deadline, "{found:?}");
        let (status, read) =
            send(&node, "GET", &format!("{path}/records?timeout=1000"), JSON_RECORDS, &Value::Null);
        assert_eq!(status, 200, "{read}");
        found.extend(read.as_array().unwrap().iter().map(|one| one["value"].clone()));
    }
    assert_eq!(found, [2, 2]);
}

#[test]
fn a_consumers_base_uri_is_percent_encoded() {
    let node = Node::start(&["--ephemeral"]);
    let new = json!({ "name": "x y#1" });
    let (status, made) = send(&node, "POST", "/consumers/a%2Fb", OTHER, &new);
    assert_eq!((status, &made["instance_id"]), (200, &json!("x y#1")), "{made}");
    let path = "/consumers/a%2Fb/instances/x%20y%231";
    assert_eq!(made["base_uri"], json!(format!("http://{}{path}", node.bootstrap)));
    assert_eq!(send(&node, "DELETE", path, OTHER, &Value::Null).0, 204);
    let (status, made) = send(&node, "POST", "/consumers/plain", OTHER, &Value::Null);
    assert_eq!((status, made["instance_id"].is_string()), (200, true), "{made}");
    assert_eq!(node.send("POST", "/consumers/plain", "", "").status, 415);
}

#[test]
fn a_consumer_seeks_to_a_timestamp() {
    let node = Node::start(&["--ephemeral", "--num-partitions", "1"]);
    let times = ["2020-01-01T00:00:00Z", "2020-01-02T00:00:00Z", "2020-01-03T00:00:00Z"];
    let cluster = node.send("GET", "/v3/clusters", "", "").json()["data"][0]["cluster_id"].clone();
    let records = format!("/v3/clusters/{}/topics/days/records", cluster.as_str().unwrap());
    for time in times {
        let record = json!({ "value": { "type": "JSON", "data": time }, "timestamp": time });
        assert_eq!(send(&node, "POST", &records, "application/json", &record).0, 200);
    }
    let new = json!({ "name": "one", "format": "json", "auto.offset.reset": "earliest" });
    assert_eq!(send(&node, "POST", "/consumers/days", OTHER, &new).0, 200);
    let path = "/consumers/days/instances/one";
    let places = json!({ "partitions": [{ "topic": "days", "partition": 0 }] });
    assert_eq!(send(&node, "POST", &format!("{path}/assignments"), OTHER, &places).0, 204);
    let go_to = |time: &str| {
        let wanted = json!({ "timestamps": [{ "topic": "days", "partition": 0, "timestamp": time }] });
        send(&node, "POST", &format!("{path}/positions"), OTHER, &wanted).0
    };
    let read = || {
        let (_, read) =
            send(&node, "GET", &format!("{path}/records?timeout=1000"), JSON_RECORDS, &Value::Null);
        read.as_array().unwrap().iter().map(|one| one["value"].clone()).collect::<Vec<_>>()
    };
    assert_eq!((go_to("2020-01-01T12:00:00Z"), read()), (204, vec![json!(times[1]), json!(times[2])]));
    assert_eq!((go_to("2020-01-04T00:00:00Z"), read()), (204, vec![]));
    assert_eq!(go_to("yesterday"), 422);
}

#[test]
fn a_consumer_finds_topics_by_a_pattern() {
    let node = Node::start(&["--ephemeral", "--num-partitions", "1"]);
    for topic in ["eu-orders", "us-orders", "orders-eu"] {
        let body = json!({ "records": [{ "value": topic }] });
        assert_eq!(send(&node, "POST", &format!("/topics/{topic}"), JSON_RECORDS, &body).0, 200);
    }
    let new = json!({ "name": "one", "format": "json", "auto.offset.reset": "earliest" });
    assert_eq!(send(&node, "POST", "/consumers/all", OTHER, &new).0, 200);
    let path = "/consumers/all/instances/one";
    let subscribe = |body: Value| send(&node, "POST", &format!("{path}/subscription"), OTHER, &body).0;
    assert_eq!([subscribe(json!({})), subscribe(json!({ "topic_pattern": "(" }))], [400, 400]);
    assert_eq!(subscribe(json!({ "topic_pattern": "[a-z]+-orders" })), 204);
    let subscribed = send(&node, "GET", &format!("{path}/subscription"), OTHER, &Value::Null).1;
    assert_eq!(subscribed["topics"], json!(["eu-orders", "us-orders"]));
    let mut found = Vec::new();
    while found.len() < 2 {
        let read = send(&node, "GET", &format!("{path}/records?timeout=5000"), JSON_RECORDS, &Value::Null).1;
        let read = read.as_array().unwrap();
        assert!(!read.is_empty(), "{found:?}");
        found.extend(read.iter().map(|one| one["value"].as_str().unwrap().to_owned()));
    }
    found.sort_unstable();
    assert_eq!(found, ["eu-orders", "us-orders"]);
}

#[test]
fn version_3_shows_and_changes_the_settings_of_nodes() {
    let node = Node::start(&["--ephemeral"]);
    let call = |method: &str, path: &str, body: Value| send(&node, method, path, "application/json", &body);
    let clusters = call("GET", "/v3/clusters", Value::Null).1;
    let cluster = format!("/v3/clusters/{}", clusters["data"][0]["cluster_id"].as_str().unwrap());
    let of_node = format!("{cluster}/brokers/1/configs");
    let of_all = format!("{cluster}/broker-configs");
    let shown = |path: &str| {
        let one = call("GET", &format!("{path}/log.retention.ms"), Value::Null).1;
        (one["kind"].clone(), one["value"].clone(), one["source"].clone())
    };
    let is = |kind: &str, value: &str, source: &str| (json!(kind), json!(value), json!(source));
    let every = call("GET", &of_node, Value::Null).1;
    assert!(every["data"].as_array().unwrap().len() > 20, "{every}");
    assert_eq!(call("GET", &format!("{cluster}/brokers/-/configs"), Value::Null).1["data"], every["data"]);

    let set = call("PUT", &format!("{of_all}/log.retention.ms"), json!({ "value": "1000000" }));
    assert_eq!(set.0, 204, "{set:?}");
    assert_eq!(shown(&of_all), is("KafkaClusterConfig", "1000000", "DYNAMIC_DEFAULT_BROKER_CONFIG"));
    assert_eq!(shown(&of_node), is("KafkaBrokerConfig", "1000000", "DYNAMIC_DEFAULT_BROKER_CONFIG"));
    let change = json!({ "data": [{ "name": "log.retention.ms", "value": "2000000" }] });
    assert_eq!(call("POST", &format!("{of_node}:alter"), change).0, 204);
    assert_eq!(shown(&of_node), is("KafkaBrokerConfig", "2000000", "DYNAMIC_BROKER_CONFIG"));
    assert_eq!(call("DELETE", &format!("{of_node}/log.retention.ms"), Value::Null).0, 204);
    assert_eq!(shown(&of_node).1, "1000000");
    assert_eq!(call("GET", &format!("{cluster}/brokers/7/configs"), Value::Null).0, 404);

    // A single node has no reassignments.
    assert_eq!(call("POST", &format!("{cluster}/topics"), json!({ "topic_name": "orders" })).0, 201);
    for topic in ["-", "orders"] {
        let moving = call("GET", &format!("{cluster}/topics/{topic}/partitions/-/reassignment"), Value::Null);
        assert_eq!((moving.0, &moving.1["data"]), (200, &json!([])), "{moving:?}");
    }
    let one = format!("{cluster}/topics/orders/partitions/0/reassignment");
    assert_eq!(call("GET", &one, Value::Null).0, 404);
}

#[test]
fn version_3_deletes_only_matching_acls() {
    let acl = ["--authorizer-class-name", "acl", "--super-users", "User:ANONYMOUS"];
    let node = Node::start(&[&["--ephemeral"][..], &acl].concat());
    let call = |method: &str, path: &str, body: Value| send(&node, method, path, "application/json", &body);
    let clusters = call("GET", "/v3/clusters", Value::Null).1;
    let acls = format!("/v3/clusters/{}/acls", clusters["data"][0]["cluster_id"].as_str().unwrap());
    let lists = [
        ("TOPIC", "orders", "LITERAL"),
        ("TOPIC", "orders", "PREFIXED"),
        ("GROUP", "orders", "LITERAL"),
        ("TOPIC", "news", "LITERAL"),
    ];
    let lists = lists.map(|(kind, name, pattern)| {
        json!({ "resource_type": kind, "resource_name": name, "pattern_type": pattern,
            "principal": "User:alice", "host": "*", "operation": "READ", "permission": "ALLOW" })
    });
    let [first, others @ ..] = &lists;
    assert_eq!(call("POST", &acls, first.clone()).0, 201);
    let several = format!("{acls}:batch");
    assert_eq!(call("POST", &several, json!({ "data": [first, { "principal": "User:bob" }] })).0, 400);
    assert_eq!(call("POST", &several, json!({ "data": others })).0, 204);
    let count = |method: &str, query: &str| {
        let (status, found) = call(method, &format!("{acls}?{query}"), Value::Null);
        assert_eq!(status, 200, "{query}: {found}");
        found["data"].as_array().unwrap().len()
    };
    assert_eq!(count("GET", "principal=User:alice&host=&operation=&pattern_type="), 4);
    assert_eq!(count("GET", "resource_name=orders"), 3);
    assert_eq!(count("GET", "resource_name=orders&pattern_type=LITERAL"), 2);
    assert_eq!(count("GET", "resource_type=TOPIC&resource_name=orders&pattern_type=ANY"), 2);
    assert_eq!(count("GET", "resource_type=TOPIC&resource_name=orders-1&pattern_type=MATCH"), 1);
    assert_eq!(count("DELETE", "resource_name=news&principal=User:alice"), 1);
    assert_eq!(count("DELETE", "pattern_type=PREFIXED&principal=User:alice"), 1);
    assert_eq!(count("GET", ""), 2);
    for unclear in ["resource_type=ANY", "pattern_type=LITERAL", "resource_name=&principal=User:alice"] {
        assert_eq!(call("DELETE", &format!("{acls}?{unclear}"), Value::Null).0, 400, "{unclear}");
    }
}

#[test]
fn version_3_has_resources_with_links() {
    let node = Node::start(&["--ephemeral"]);
    let plain = "application/json";
    let host = format!("http://{}", node.bootstrap);
    let call = |method: &str, url: &str, body: Value| {
        send(&node, method, url.strip_prefix(&host).unwrap_or(url), plain, &body)
    };
    let get = |url: &str| call("GET", url, Value::Null);
    let clusters = get("/v3/clusters").1;
    let cluster = clusters["data"][0]["metadata"]["self"].as_str().unwrap().to_owned();
    let id = clusters["data"][0]["cluster_id"].as_str().unwrap().to_owned();
    assert_eq!(cluster, format!("{host}/v3/clusters/{id}"));
    assert_eq!(get("/v3/clusters/other/topics").0, 404);

    let new = json!({ "topic_name": "orders", "partitions_count": 2, "configs": [{ "name": "retention.ms", "value": "1000000" }] });
    let (status, topic) = call("POST", &format!("{cluster}/topics"), new);
    assert_eq!(
        (status, &topic["kind"], &topic["partitions_count"]),
        (201, &json!("KafkaTopic"), &json!(2)),
        "{topic}"
    );
    let partitions = get(topic["partitions"]["related"].as_str().unwrap()).1;
    assert_eq!(partitions["data"].as_array().unwrap().len(), 2);
    let leader = get(partitions["data"][0]["leader"]["related"].as_str().unwrap()).1;
    assert_eq!((&leader["broker_id"], &leader["is_leader"]), (&json!(1), &json!(true)), "{leader}");
    let broker = get(leader["broker"]["related"].as_str().unwrap()).1;
    let replicas = get(broker["partition_replicas"]["related"].as_str().unwrap()).1;
    assert!(replicas["data"].as_array().unwrap().contains(&leader), "{replicas}");
    let topic = topic["metadata"]["self"].as_str().unwrap();
    let config = format!("{topic}/configs/retention.ms");
    assert_eq!(get(&config).1["source"], "DYNAMIC_TOPIC_CONFIG");
    assert_eq!(call("DELETE", &config, Value::Null).0, 204);
    assert_eq!(get(&config).1["is_default"], true);

    // Two records in one body.
    let body = r#"{"partition_id":1,"key":{"type":"STRING","data":"k"},"value":{"type":"JSON","data":{"a":1}}} {"partition_id":1,"value":{"data":"/w=="}}"#;
    let path = format!("/v3/clusters/{id}/topics/orders/records");
    let response = node.send("POST", &path, "Content-Type: application/json\r\n", body);
    let responses = response.body.as_str();
    let responses: Vec<Value> =
        serde_json::Deserializer::from_str(responses).into_iter().map(Result::unwrap).collect();
    assert_eq!((&responses[0]["offset"], &responses[1]["offset"]), (&json!(0), &json!(1)), "{responses:?}");
    assert_eq!(
        (&responses[0]["error_code"], &responses[0]["value"]),
        (&json!(200), &json!({ "size": 7, "type": "JSON" }))
    );

    let moved =
        node.admin(&["group", "reset-offsets", "billing", "--topic", "orders", "--to-earliest", "--execute"]);
    assert!(moved.status.success());
    let groups = get(&format!("{cluster}/consumer-groups")).1;
    assert_eq!(
        (&groups["data"][0]["state"], &groups["data"][0]["is_simple"]),
        (&json!("EMPTY"), &json!(true)),
        "{groups}"
    );
    let lag = get(groups["data"][0]["lag_summary"]["related"].as_str().unwrap()).1;
    assert_eq!((&lag["total_lag"], &lag["max_lag_partition_id"]), (&json!(2), &json!(1)), "{lag}");
    let lags = get(&format!("{cluster}/consumer-groups/billing/lags")).1;
    let (status, lag) = get(lags["data"][1]["metadata"]["self"].as_str().unwrap());
    assert_eq!((status, &lag["lag"]), (200, &json!(2)), "{lag}");
    // Invalid records fail individually, and the others are written.
    let body = r#"{"value":{"type":"BINARY","data":"?"}} {"partition_id":7} {"partition_id":"x"} {"partition_id":0}"#;
    let response = node.send("POST", &path, "Content-Type: application/json\r\n", body);
    let responses =
        serde_json::Deserializer::from_str(&response.body).into_iter::<Value>().map(Result::unwrap);
    let codes: Vec<Value> = responses.map(|one| one["error_code"].clone()).collect();
    assert_eq!((response.status, codes), (200, vec![json!(400), json!(400), json!(400), json!(200)]));
    assert_eq!(call("DELETE", topic, Value::Null).0, 204);
    assert_eq!(get(topic).1["error_code"], 40403);
}
