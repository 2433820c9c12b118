//! Per-principal limits and authorization over HTTP, and the start offsets of HTTP readers.

use std::io::{BufRead, BufReader, Lines, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chronik_client::{Client, ClientOptions, To};
use chronik_node_launcher::Signal;
use chronik_protocol::Str;
use chronik_protocol::messages::add_partitions_to_txn::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic};
use chronik_protocol::messages::end_txn::EndTxnRequest;
use chronik_protocol::messages::init_producer_id::InitProducerIdRequest;
use chronik_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use chronik_records::{BatchBuilder, BatchOptions};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::common::{HttpResponse, Node, data_dir, stderr, stdout};

const JSON: &str = "Content-Type: application/json\r\n";

/// A node that requires authentication, with the users `admin` and `alice`.
pub(super) struct Secured {
    pub(super) node: Node,
    password: String,
    _folder: TempDir,
}

impl Secured {
    pub(super) fn start(args: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let password = folder.path().join("password").to_str().unwrap().to_owned();
        std::fs::write(&password, "secret").unwrap();
        let node =
            Node::start(&[args, &["--security", "required", "--admin-password-file", &password]].concat());
        let secured = Self { node, password, _folder: folder };
        secured.admin(&["user", "create", "alice", "--password-file", &secured.password]);
        secured
    }

    pub(super) fn admin(&self, args: &[&str]) {
        let ran =
            self.node.admin(&[args, &["--user", "admin", "--user-password-file", &self.password]].concat());
        assert!(ran.status.success(), "{args:?}: {}", stderr(&ran));
    }

    pub(super) fn allow(&self, operation: &str, resource: &str, name: &str) {
        self.admin(&["acl", "allow", "User:alice", operation, resource, name]);
    }

    pub(super) fn get(&self, user: &str, path: &str) -> HttpResponse {
        self.node.send("GET", path, &basic(user), "")
    }

    pub(super) fn post(&self, user: &str, path: &str, body: &Value) -> HttpResponse {
        self.node.send("POST", path, &(basic(user) + JSON), &body.to_string())
    }
}

pub(super) fn basic(user: &str) -> String {
    format!("Authorization: Basic {}\r\n", STANDARD.encode(format!("{user}:secret")))
}

/// Opens an event stream; returns its status line and its further lines.
fn stream(node: &Node, path: &str, headers: &str) -> (String, Lines<BufReader<TcpStream>>) {
    let mut stream = node.connect();
    write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n").unwrap();
    let mut lines = BufReader::new(stream).lines();
    (lines.next().unwrap().unwrap(), lines)
}

pub(super) fn wait_until(mut is_done: impl FnMut() -> bool) {
    let began = Instant::now();
    while !is_done() {
        assert!(began.elapsed() < Duration::from_secs(60));
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn consumer_instances_are_authorized_and_limited_per_principal() {
    let limits = ["--http-max-consumers", "3", "--http-max-consumers-per-principal", "2"];
    let secured = Secured::start(&[&["--ephemeral"][..], &limits].concat());
    let create = |user, name: &str| secured.post(user, "/consumers/billing", &json!({ "name": name }));
    let denied = create("alice", "a");
    assert_eq!((denied.status, &denied.json()["error_code"]), (403, &json!(40_301)));
    secured.allow("read", "--group", "billing");
    assert_eq!(["a", "b"].map(|name| create("alice", name).status), [200, 200]);
    let rejected = create("alice", "c");
    assert!(rejected.status == 429 && rejected.body.contains("http.max.consumers.per.principal"));
    assert_eq!(["d", "e"].map(|name| create("admin", name).status), [200, 503]);
    assert_eq!(
        secured.node.send("DELETE", "/consumers/billing/instances/a", &basic("alice"), "").status,
        204
    );
    assert_eq!(create("alice", "c").status, 200);
}

#[test]
fn a_queue_needs_read_on_the_group_and_the_topic() {
    let secured = Secured::start(&["--ephemeral"]);
    secured.admin(&["topic", "create", "jobs"]);
    let codes = || {
        let post = |action| {
            secured.post("alice", &format!("/v1/queues/workers/jobs/{action}"), &json!({ "receipts": [] }))
        };
        ["receive", "acknowledge"].map(|action| post(action).json()["code"].take())
    };
    assert_eq!(codes(), ["group_authorization_failed"; 2]);
    secured.allow("read", "--group", "workers");
    assert_eq!(codes(), ["topic_authorization_failed"; 2]);
    secured.allow("read", "--topic", "jobs");
    assert_eq!(secured.post("alice", "/v1/queues/workers/jobs/receive", &Value::Null).status, 200);
}

#[test]
fn event_streams_are_authorized_and_count_as_requests_in_progress() {
    let secured = Secured::start(&["--ephemeral", "--http-max-requests-per-principal", "2"]);
    secured.admin(&["topic", "create", "news"]);
    let paths = ["/v1/topics/news/tail", "/console/topics/news/live"];
    let open = |path: &str| stream(&secured.node, path, &basic("alice"));
    secured.allow("describe", "--topic", "news");
    assert!(paths.iter().all(|path| open(path).0.contains("403")));
    secured.allow("read", "--topic", "news");
    let streams = paths.map(open);
    assert!(streams.iter().all(|(status, _)| status.contains("200")));
    let rejected = secured.get("alice", "/v1/topics");
    assert_eq!((rejected.status, &rejected.json()["code"]), (429, &json!("too_many_requests")));
    assert_eq!(secured.get("admin", "/v1/topics").status, 200);
    drop(streams);
    wait_until(|| secured.get("alice", "/v1/topics").status == 200);
}

#[test]
fn record_reads_and_searches_count_against_the_consumer_quota() {
    let secured = Secured::start(&["--ephemeral", "--http-request-timeout-ms", "12s"]);
    secured.admin(&["topic", "create", "logs", "--search"]);
    secured.admin(&["acl", "allow", "User:*", "read", "--topic", "logs"]);
    let record = json!({ "key": "k", "value": "x".repeat(100_000), "partition": 0 });
    let body = json!({ "records": [record, record] });
    assert_eq!(secured.post("admin", "/v1/topics/logs/records", &body).status, 200);
    wait_until(|| secured.get("admin", "/v1/search/logs?limit=0").json()["count"] == 2);
    let check = |user: &str, path: &str| {
        secured.admin(&["user", "create", user, "--password-file", &secured.password]);
        let headers = basic("admin") + "Content-Type: application/x-www-form-urlencoded\r\n";
        let quota = format!("user={user}&limit=consumer_byte_rate&value=10");
        assert_eq!(secured.node.send("POST", "/console/access/quotas", &headers, &quota).status, 303);
        let began = Instant::now();
        let first = secured.get(user, path);
        assert!(first.status == 200 && first.body.len() > 100_000, "{path}: {}", first.status);
        assert!(began.elapsed() >= Duration::from_secs(7), "{path} was not throttled");
        assert!(user != "reads" || first.json()["next_offset"] == 1, "one record exceeds the quota");
        let second = secured.get(user, path);
        assert_eq!((second.status, &second.json()["code"]), (429, &json!("quota_exceeded")), "{path}");
        assert!(second.header("retry-after").parse::<u32>().unwrap() > 9_000);
        assert_eq!(secured.get("admin", path).status, 200);
    };
    std::thread::scope(|scope| {
        scope.spawn(|| check("reads", "/v1/topics/logs/partitions/0/records"));
        scope.spawn(|| check("keys", "/v1/topics/logs/keys/k"));
        scope.spawn(|| check("searches", "/v1/search/logs"));
        scope.spawn(|| check("elastic", "/v1/es/logs/_search"));
    });
}

const PAYROLL: &str = r#"{"type":"record","name":"Pay","fields":[{"name":"secret_bonus","type":"int"}]}"#;

/// Registers the schema 1 for `payroll`, and writes a record that names it to `mine`.
fn write_with_foreign_schema(node: &Node, headers: &str) {
    let post = |path, body: Value| {
        let response = node.send("POST", path, &format!("{headers}{JSON}"), &body.to_string());
        assert_eq!(response.status, 200, "{}", response.body);
    };
    post("/v1/topics", json!({ "name": "mine", "partitions": 1, "settings": { "search.enabled": "true" } }));
    post("/subjects/payroll-value/versions", json!({ "schema": PAYROLL }));
    let record = json!({ "key": "k", "value_base64": STANDARD.encode(b"\0\0\0\0\x01\x02") });
    post("/v1/topics/mine/records", json!({ "records": [record] }));
}

#[test]
fn a_foreign_schema_is_used_only_for_principals_that_may_read_it() {
    let secured = Secured::start(&["--ephemeral"]);
    write_with_foreign_schema(&secured.node, &basic("admin"));
    secured.allow("read", "--topic", "mine");
    secured.allow("read", "--group", "g");
    let new = json!({ "name": "c", "format": "avro", "auto.offset.reset": "earliest", "auto.commit.enable": false });
    assert_eq!(secured.post("alice", "/consumers/g", &new).status, 200);
    let shows_field = |path: &str| {
        let response = secured.get("alice", path);
        assert!(response.status == 200 && response.body.len() > 2, "{path}: {}", response.body);
        response.body.contains("secret_bonus")
    };
    let decoded = || {
        let partitions = json!({ "partitions": [{ "topic": "mine", "partition": 0 }] });
        assert_eq!(secured.post("alice", "/consumers/g/instances/c/assignments", &partitions).status, 204);
        assert_eq!(
            secured.post("alice", "/consumers/g/instances/c/positions/beginning", &partitions).status,
            204
        );
        [
            "/consumers/g/instances/c/records?timeout=20000",
            "/console/topics/mine/records",
            "/console/topics/mine/records/file?form=jsonl&records=0:0",
        ]
        .map(shows_field)
    };
    let searched = || {
        wait_until(|| secured.get("alice", "/v1/search/mine").json()["count"] == 1);
        ["/v1/search/mine", "/v1/topics/mine/keys/k", "/v1/es/mine/_search", "/v1/es/mine/_mapping"]
            .map(shows_field)
    };
    assert_eq!(secured.get("alice", "/schemas/ids/1").status, 403);
    assert_eq!((decoded(), searched()), ([false; 3], [false; 4]));
    secured.allow("describe", "--topic", "payroll");
    assert_eq!((decoded(), searched()), ([true; 3], [false; 4]), "the index is shared by all readers");
    assert_eq!(
        secured.post("admin", "/subjects/mine-value/versions", &json!({ "schema": PAYROLL })).status,
        200
    );
    wait_until(|| searched() == [true; 4]);
}

#[test]
fn an_index_with_foreign_fields_is_rebuilt_once_acls_are_enforced() {
    let folder = tempfile::tempdir().unwrap();
    let args = ["--data-dir", &data_dir(&folder)];
    let mut open = Node::start(&args);
    write_with_foreign_schema(&open, "");
    wait_until(|| open.http("GET", "/v1/es/mine/_mapping").contains("secret_bonus"));
    open.signal(Signal::TERM);
    assert_eq!(open.wait(), Some(0));
    let secured = Secured::start(&args);
    wait_until(|| secured.get("admin", "/v1/search/mine").json()["count"] == 1);
    let mapping = secured.get("admin", "/v1/es/mine/_mapping");
    assert!(mapping.status == 200 && !mapping.body.contains("secret_bonus"), "{}", mapping.body);
}

#[test]
fn a_version_2_write_without_permission_is_forbidden() {
    let secured = Secured::start(&["--ephemeral"]);
    secured.admin(&["topic", "create", "news"]);
    let write = || {
        let response = secured.post("alice", "/topics/news", &json!({ "records": [{ "value": 1 }] }));
        (response.status, response.json()["error_code"].clone())
    };
    assert_eq!(write(), (403, json!(40_301)));
    secured.allow("describe", "--topic", "news");
    assert_eq!(write(), (403, json!(40_301)));
}

#[test]
fn skipping_the_compatibility_check_needs_alter() {
    let secured = Secured::start(&["--ephemeral"]);
    secured.allow("write", "--topic", "orders");
    let register = |query: &str, schema: &str| {
        let path = format!("/subjects/orders-value/versions{query}");
        secured.post("alice", &path, &json!({ "schema": schema })).status
    };
    assert_eq!(register("", "\"int\""), 200);
    assert_eq!([register("", PAYROLL), register("?force=true", PAYROLL)], [409, 403]);
    secured.allow("alter", "--topic", "orders");
    assert_eq!(register("?force=true", PAYROLL), 200);
}

#[test]
fn requests_that_expand_in_memory_are_rejected() {
    let node = Node::start(&["--ephemeral"]);
    let rejects = |path: &str, body: String, status, text: &str| {
        let response = node.send("POST", path, JSON, &body);
        assert!(response.status == status && response.body.contains(text), "{path}: {:.300}", response.body);
    };
    let records = |count| format!(r#"{{"records":[{}{{}}]}}"#, "{},".repeat(count));
    for path in ["/v1/topics/t/records", "/topics/t"] {
        rejects(path, records(100_000), 400, "exceeds the limit of 100000 records");
        rejects(path, records(1_000_000), 413, "exceeds the limit of 1000000 JSON values");
    }
    let references = vec![json!({ "name": "a", "subject": "a", "version": 1 }); 1_001];
    let schema = json!({ "schema": "\"int\"", "references": references });
    rejects("/subjects/t-value/versions", schema.to_string(), 422, "more than 1000 schemas");
    let searches = format!("{}\n{{}}\n", json!({ "index": "*,".repeat(2_000) }));
    rejects("/v1/es/_msearch", searches, 200, "exceeds the limit of 1024 names");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn readers_from_the_end_start_at_the_last_stable_offset() {
    let node = Node::start(&["--ephemeral"]);
    let post = |path: &str, body: Value| {
        let response = node.send("POST", path, JSON, &body.to_string());
        assert!(response.status < 300, "{path}: {}", response.body);
    };
    post("/v1/topics", json!({ "name": "orders", "partitions": 1 }));
    post("/v1/topics/orders/records", json!({ "records": [{ "value": "before" }] }));
    let transaction = Transaction::begin(&node).await;
    transaction.write(0, "first").await;

    let last = node.admin(&["consume", "orders", "--from=-1"]);
    assert_eq!(stdout(&last), "before\n", "{}", stderr(&last));
    let streams =
        ["/v1/topics/orders/tail", "/console/topics/orders/live"].map(|path| stream(&node, path, "").1);
    let partitions = json!({ "partitions": [{ "topic": "orders", "partition": 0 }] });
    for (name, reset) in [("latest", "latest"), ("seeks", "earliest")] {
        post("/consumers/g", json!({ "name": name, "format": "json", "auto.offset.reset": reset }));
        post(&format!("/consumers/g/instances/{name}/assignments"), partitions.clone());
    }
    post("/consumers/g/instances/seeks/positions/end", partitions);

    transaction.write(1, "second").await;
    transaction.commit().await;
    for mut lines in streams {
        let event = lines.find(|line| line.as_ref().unwrap().contains("offset")).unwrap().unwrap();
        assert!(event.contains("first") && !event.contains("before"), "{event}");
    }
    for name in ["latest", "seeks"] {
        let read = node.send("GET", &format!("/consumers/g/instances/{name}/records?timeout=20000"), "", "");
        assert_eq!(read.json()[0]["value"], "first", "{name}: {}", read.body);
    }
}

/// An open transaction on partition 0 of `orders`.
struct Transaction {
    client: Client,
    producer_id: i64,
    producer_epoch: i16,
}

impl Transaction {
    const ID: &str = "payments";

    async fn begin(node: &Node) -> Self {
        let options = ClientOptions { bootstrap: node.bootstrap.clone(), ..ClientOptions::default() };
        let client = Client::connect(options).await.unwrap();
        let request = InitProducerIdRequest {
            transactional_id: Some(Str::from(Self::ID)),
            transaction_timeout_ms: 600_000,
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        };
        let began = Instant::now();
        let (producer_id, producer_epoch) = loop {
            let response = client.send(To::Transaction(Self::ID), &request).await.unwrap();
            if response.error_code == 0 {
                break (response.producer_id, response.producer_epoch);
            }
            assert!(began.elapsed() < Duration::from_secs(60), "{}", response.error_code);
            tokio::time::sleep(Duration::from_millis(20)).await;
        };
        let add = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: Str::from(Self::ID),
            v3_and_below_producer_id: producer_id,
            v3_and_below_producer_epoch: producer_epoch,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic {
                name: Str::from("orders"),
                partitions: vec![0],
            }],
            ..Default::default()
        };
        client.send_up_to(To::Transaction(Self::ID), 3, |_| add).await.unwrap();
        Self { client, producer_id, producer_epoch }
    }

    async fn write(&self, base_sequence: i32, value: &str) {
        let Self { producer_id, producer_epoch, .. } = *self;
        let options = BatchOptions {
            producer_id,
            producer_epoch,
            base_sequence,
            transactional: true,
            ..Default::default()
        };
        let mut batch = BatchBuilder::new(options);
        batch.append(0, None, Some(value.as_bytes()), &[]).unwrap();
        let partition_data = vec![PartitionProduceData { index: 0, records: Some(batch.finish().unwrap()) }];
        let request = ProduceRequest {
            transactional_id: Some(Str::from(Self::ID)),
            acks: -1,
            timeout_ms: 30_000,
            topic_data: vec![TopicProduceData {
                name: Str::from("orders"),
                partition_data,
                ..Default::default()
            }],
        };
        let response = self.client.send_up_to(To::Broker(1), 9, |_| request).await.unwrap();
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    }

    async fn commit(self) {
        let request = EndTxnRequest {
            transactional_id: Str::from(Self::ID),
            producer_id: self.producer_id,
            producer_epoch: self.producer_epoch,
            committed: true,
        };
        assert_eq!(
            self.client.send_up_to(To::Transaction(Self::ID), 3, |_| request).await.unwrap().error_code,
            0
        );
    }
}
