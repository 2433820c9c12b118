//! The commands for configs, quotas, sizes, trimming, lag and log directories.

use serde_json::{Value, json};

use crate::common::{Node, stderr, stdout};
use crate::fleet::{Fleet, wait_until};
use crate::log_dirs::ok;

/// Runs a command, checks its exit code and a part of its standard error, and returns its standard output.
#[track_caller]
pub fn expect(node: &Node, words: &str, code: i32, message: &str) -> String {
    let output = node.admin(&words.split(' ').collect::<Vec<_>>());
    assert!(output.status.code() == Some(code) && stderr(&output).contains(message), "{words}: {output:?}");
    stdout(&output)
}

pub fn json_of(node: &Node, words: &str) -> Value {
    serde_json::from_str(&ok(node, &format!("{words} --json"))).unwrap()
}

/// Returns one field of each row.
pub fn column(node: &Node, words: &str, field: &str) -> Value {
    json_of(node, words).as_array().unwrap().iter().map(|row| row[field].clone()).collect()
}

fn produce(node: &Node, words: &str, lines: &str) {
    let output = node.admin_with_input(&format!("produce {words}").split(' ').collect::<Vec<_>>(), lines);
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn a_config_is_stated_as_understood() {
    let node = Node::start(&["--ephemeral"]);
    assert_eq!(
        ok(&node, "topic create t -c retention.ms=1y"),
        "created t\n  retention.ms = 31536000000 (365 days)\n"
    );
    assert_eq!(ok(&node, "topic create t -c retention.ms=1d --if-not-exists"), "");
    assert_eq!(
        ok(&node, "topic alter t --set retention.ms=6mo"),
        "altered t\n  retention.ms = 15552000000 (180 days)\n"
    );
    for command in [
        "topic alter t --set retention.ms",
        "topic create u -c retention.ms",
        "cluster alter --set log.retention.ms",
    ] {
        expect(&node, &format!("{command}=6M"), 2, "6mo for months, or 6min for minutes");
    }
    assert_eq!(column(&node, "topic configs t retention.ms", "value"), json!(["15552000000"]));
    for command in [
        "topic alter t --set segment.ms",
        "group alter g --set consumer.session.timeout.ms",
        "cluster alter --set log.roll.ms",
    ] {
        assert!(
            expect(&node, &format!("{command}=1M"), 0, "is read as minutes")
                .ends_with(" = 60000 (1 minute)\n")
        );
    }
    let printed = expect(&node, "topic alter t --set retention.bytes=1GiB --json", 0, "1073741824 (1 GiB)");
    assert_eq!(serde_json::from_str::<Value>(&printed).unwrap(), json!([{"topic": "t", "done": "altered"}]));
    expect(&node, "topic alter t --unset retention", 0, "no such config");
    expect(&node, "topic configs t retension.ms", 1, "did you mean retention.ms?");
}

#[test]
fn a_node_overrides_the_config_of_the_cluster() {
    let node = Node::start(&["--ephemeral"]);
    let effective = || {
        let row = &json_of(&node, "cluster configs message.max.bytes")[0];
        json!([row["source"], row["value"]])
    };
    ok(&node, "cluster alter --set message.max.bytes=2MiB --validate-only");
    assert_eq!(effective()[0], "default");
    ok(&node, "cluster alter --node 1 --set message.max.bytes=3MiB");
    let remedy = "cluster alter --node 1 --unset message.max.bytes";
    expect(&node, "cluster alter --set message.max.bytes=2MiB", 0, remedy);
    assert_eq!(effective(), json!(["node", "3145728"]));
    ok(&node, remedy);
    assert_eq!(effective(), json!(["cluster", "2097152"]));
    let changed = ok(&node, "cluster configs --changed");
    assert!(changed.contains("2097152 (2 MiB)") && !changed.contains("num.partitions"), "{changed}");
    expect(&node, "cluster alter --set node.id=2", 1, "node.id");
    expect(&node, "cluster configs --node 7", 1, "broker 7");
}

#[test]
fn client_metrics_subscriptions_are_set_replaced_and_deleted() {
    let node = Node::start(&["--ephemeral"]);
    ok(
        &node,
        "client-metrics set a --metrics x.,y. --interval 30s --match client_id=shop-.* --match client_software_name=go",
    );
    let patterns = ["client_id=shop-.*", "client_software_name=go"];
    assert_eq!(
        json_of(&node, "client-metrics list"),
        json!([{"name": "a", "metrics": ["x.", "y."], "interval_ms": 30_000, "match": patterns}])
    );
    for (words, code, message) in [
        ("set a --metrics * --interval 30000", 2, "with a unit"),
        ("set a --metrics * --interval 2h", 1, "interval.ms"),
        ("set a --metrics x.*", 2, "no wildcard"),
        ("set a --metrics * --match client_id=a{1,2}", 2, "comma"),
        ("set a --metrics * --match host=a", 1, "INVALID_CONFIG"),
        ("delete b", 1, "subscription b does not exist"),
    ] {
        expect(&node, &format!("client-metrics {words}"), code, message);
    }
    ok(&node, "client-metrics set a --metrics *");
    assert_eq!(
        json_of(&node, "client-metrics list"),
        json!([{"name": "a", "metrics": ["*"], "interval_ms": 300_000, "match": []}])
    );
    ok(&node, "client-metrics delete a");
    assert_eq!(json_of(&node, "client-metrics list"), json!([]));
    expect(&node, "delegation-token list", 1, "authenticate as a user");
}

#[test]
fn quotas_are_set_listed_and_deleted() {
    let node = Node::start(&["--ephemeral"]);
    let set = ok(&node, "quota set --for-user alice producer_byte_rate=1MiB/s request_percentage=12.5%");
    assert!(set.contains("producer_byte_rate = 1048576 (1.0 MiB/s)"), "{set}");
    ok(&node, "quota set --for-user alice --for-default client-id consumer_byte_rate=5");
    ok(&node, "quota set --for-ip 192.0.2.7 connection_creation_rate=10");
    ok(&node, "quota delete --for-user alice producer_byte_rate");
    let of_clients =
        json!({"entity": {"user": "alice", "client-id": null}, "quotas": {"consumer_byte_rate": 5.0}});
    let of_user = json!({"entity": {"user": "alice"}, "quotas": {"request_percentage": 12.5}});
    assert_eq!(json_of(&node, "quota list --for-user alice"), json!([of_user, of_clients]));
    ok(&node, "quota delete --for-user alice");
    assert_eq!(json_of(&node, "quota list --for-user alice"), json!([of_clients]));
    for (words, code, message) in [
        ("delete --for-user alice", 1, "user=alice has no quota"),
        ("delete", 2, "--for-user"),
        ("set --for-user User:a producer_byte_rate=1", 1, "use --for-user a"),
        ("set --for-user a --for-default user producer_byte_rate=1", 1, "use either"),
        ("set --for-user a request_percentage=inf", 2, "positive number"),
        ("set --for-user a producer_byte_rate=0", 2, "quota delete"),
        ("set --for-user a connection_creation_rate=1", 1, "INVALID_REQUEST"),
    ] {
        expect(&node, &format!("quota {words}"), code, message);
    }
    ok(&node, "quota set --for-client-id a\x1b[2J producer_byte_rate=1");
    assert!(ok(&node, "quota list").contains("client-id=a\\u{1b}[2J"));
}

#[test]
fn a_topic_is_trimmed_only_as_far_as_requested() {
    let node = Node::start(&["--ephemeral"]);
    ok(&node, "topic create t -p 3 -c retention.ms=-1");
    produce(&node, "t -p 0 --timestamp 3d", "a\nb\n");
    produce(&node, "t -p 0", "c\nd\n");
    produce(&node, "t -p 1 --timestamp 3d", "e\n");
    let starts = || column(&node, "topic offsets t", "start_offset");
    for (flags, code, message) in [
        ("-p 0", 2, "--to-offset"),
        ("--to-offset 1", 1, "add --partition"),
        ("--to-offset 2 -p 0,1", 1, "beyond the end of t-1"),
        ("--to-offset 1 -p 0,3", 1, "no partition 3"),
        ("--to-offset -1 -p 0", 2, "non-negative"),
        ("--to-datetime 6M", 2, "6mo for months"),
        ("--to-datetime now-6M", 2, "6mo for months"),
        ("--to-datetime 9026-01-01", 2, "in the future"),
        ("--to-datetime 1d --dry-run", 0, "nothing was deleted"),
        ("--to-datetime 100y", 0, &node.bootstrap),
    ] {
        expect(&node, &format!("topic trim t {flags}"), code, message);
        assert_eq!(starts(), json!([0, 0, 0]), "{flags}");
    }
    assert_eq!(column(&node, "topic offsets t --at 1d", "offset_at_time"), json!([2, 1, 0]));
    ok(&node, "topic trim t --to-datetime 1d");
    assert_eq!(starts(), json!([2, 1, 0]));
    ok(&node, "topic trim t -p 0 --to-offset 3");
    assert_eq!(column(&node, "topic trim t -p 0 --to-offset 1", "new_start_offset"), json!([3]));
    assert_eq!(ok(&node, "consume t"), "d\n");
    ok(&node, "topic alter t --set cleanup.policy=compact");
    assert_eq!(expect(&node, "topic trim t -p 0 --to-offset 4", 1, "compact only"), "");
    assert_eq!(expect(&node, "topic trim t -p 0 --to-offset 4 --dry-run", 1, "compact only"), "");
}

#[test]
fn a_dry_run_rejects_trimming_a_mirror() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().display();
    let store = format!("--remote-storage-url=file://{path}/remote");
    let source = Node::start(&[&format!("--data-dir={path}/source"), &store]);
    ok(&source, "topic create t -p 1 -c remote.storage.enable=true");
    produce(&source, "t", "a\n");
    ok(&source, "storage sync");
    let replica =
        Node::start(&[&format!("--data-dir={path}/replica"), &store, "--remote-storage-follow=auto"]);
    wait_until("the topic is mirrored", || stdout(&replica.admin(&["consume", "t"])) == "a\n");
    expect(&replica, "topic trim t --to-offset 1", 1, "read replica's mirror");
    expect(&replica, "topic trim t --to-offset 1 --dry-run", 1, "Trim it in the source cluster");
    ok(&source, "topic trim t --to-offset 1 --dry-run");
    produce(&replica, "own", "a\n");
    ok(&replica, "topic trim own --to-offset 1 --dry-run");
}

#[test]
fn the_total_lag_is_the_sum_of_the_metric() {
    let node = Node::start(&["--ephemeral"]);
    ok(&node, "topic create t -p 3");
    (0..3).for_each(|partition| produce(&node, &format!("t -p {partition}"), "a\nb\nc\n"));
    ok(&node, "group reset-offsets g --topic t:0,1 --to-offset 1 --execute");
    ok(&node, "group reset-offsets done --topic t --to-latest --execute");
    assert_eq!(column(&node, "group lag", "total_lag"), json!([4, 0]));
    assert_eq!(column(&node, "group lag g", "partitions_without_commit"), json!([1]));
    assert_eq!(column(&node, "group describe g", "total_lag"), json!([4]));
    assert_eq!(node.send("GET", "/v1/groups/g", "", "").json()["total_lag"], 4);
    wait_until("the metric agrees", || {
        let metrics = node.http("GET", "/metrics");
        let series = metrics.lines().filter(|line| line.starts_with("chronik_consumer_lag{"));
        series.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()).sum::<f64>() == 4.0
    });
    expect(&node, "group lag dome", 1, "did you mean done?");
}

#[test]
fn replicas_are_measured_and_moved_between_log_directories() {
    let root = tempfile::tempdir().unwrap();
    let [one, two] = ["one", "two"].map(|name| root.path().join(name).display().to_string());
    let node = Node::start(&[&format!("--log-dirs={one},{two}")]);
    ok(&node, "topic create empty t -p 2");
    let record = "x".repeat(50_000) + "\n";
    produce(&node, "t -p 0", &record);
    let largest = &json_of(&node, "topic size")[0];
    assert!(
        largest["topic"] == "t" && (50_000..50_200).contains(&largest["size_bytes"].as_u64().unwrap()),
        "{largest}"
    );
    let counts = || {
        [0, 1].map(|at| column(&node, "cluster log-dirs --topic t", "replicas")[at].as_array().unwrap().len())
    };
    let command = |flags: &str, to: &str| format!("cluster move-replicas --node 1 {flags} --to {to}");
    ok(&node, &command(&format!("--from {two}/"), &one));
    ok(&node, &command("--topic t --dry-run", &two));
    expect(&node, &command("--topic t -p 0,5", &two), 1, "no replica of t-5");
    expect(&node, &command("--topic t", "three"), 1, &format!("it has {one}, {two}"));
    assert_eq!(counts(), [2, 0]);
    assert_eq!(column(&node, &command("--topic t -p 0", &two), "state"), json!(["done"]));
    assert_eq!(counts(), [1, 1]);
    assert_eq!(ok(&node, "consume t"), record);
    ok(&node, &format!("cluster alter --node 1 --set cordoned.log.dirs={two}"));
    assert_eq!(column(&node, "cluster log-dirs", "cordoned"), json!([false, true]));
    assert!(expect(&node, &command("--topic t -p 1", &two), 1, "cordoned.log.dirs").contains("failed"));
}

#[test]
fn an_open_transaction_is_found_in_its_partition() {
    use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

    let node = Node::start(&["--ephemeral"]);
    produce(&node, "t", "a\n");
    let (mut config, timeout) = (rdkafka::ClientConfig::new(), std::time::Duration::from_secs(30));
    config.set("bootstrap.servers", &node.bootstrap).set("transactional.id", "payments");
    let producer: BaseProducer = config.create().unwrap();
    producer.init_transactions(timeout).unwrap();
    producer.begin_transaction().unwrap();
    producer.send(BaseRecord::<(), _>::to("t").payload("b")).unwrap();
    producer.flush(timeout).unwrap();
    assert_eq!(column(&node, "topic producers t", "transaction_start_offset"), json!([null, 1]));
}

#[test]
fn a_change_states_its_effect() {
    let node = Node::start(&["--ephemeral"]);
    ok(&node, "cluster alter --set log.retention.ms=1d");
    expect(
        &node,
        "cluster alter --set log.retention.hours=2y",
        0,
        "log.retention.ms = 86400000 (1 day) takes",
    );
    ok(&node, "topic create t -c retention.ms=1y");
    for (words, line) in [
        ("topic alter t --unset retention.ms", "retention.ms = 86400000 (1 day), the cluster value"),
        ("cluster alter --unset log.retention.ms", "log.retention.hours = 17520 (730 days), the cluster"),
        ("group alter g --unset share.isolation.level", "= read_uncommitted, the default value"),
    ] {
        let printed = ok(&node, words);
        assert!(printed.contains(line), "{printed}");
    }
    ok(&node, "cluster alter --node 1 --set log.retention.minutes=5");
    expect(&node, "cluster alter --set log.retention.hours=1", 0, "set log.retention.minutes with --node 1");
    assert!(!stderr(&node.admin(&["cluster", "alter", "--set", "log.retention.ms=1d"])).contains("warning"));
    let denied = |principal| stderr(&node.admin(&["acl", "deny", principal, "read", "--topic", "t"]));
    assert!(denied("user:al").contains("write User:al") && !denied("User:al").contains("write User:"));
}

#[test]
fn a_listing_names_the_node_that_it_omits() {
    let mut fleet = Fleet::new(3);
    (1..=3).for_each(|id| fleet.start_with(id, &["--offsets-topic-replication-factor=1"]));
    wait_until("all nodes are live", || fleet.attempt("topic create t -r 3").status.success());
    fleet.ok("consume t --group g");
    fleet.stop(3);
    wait_until("node 3 is fenced", || stderr(&fleet.attempt("cluster brokers")).contains("omits node 3"));
    for (words, code) in [("group list", 0), ("group lag", 1)] {
        wait_until(words, || {
            let output = fleet.attempt(words);
            output.status.code() == Some(code) && stderr(&output).contains("omits groups")
        });
    }
    for words in ["cluster log-dirs", "cluster configs"] {
        wait_until(words, || fleet.fails(words).contains("omits node 3"));
        fleet.ok(&format!("{words} --node 1"));
    }
}

#[test]
fn malformed_properties_reveal_no_password() {
    let node = Node::start(&["--ephemeral"]);
    let file = tempfile::NamedTempFile::new().unwrap();
    for (text, message) in [
        (format!("schema.registry.url=http://admin:SEK/RET@{}", node.bootstrap), "remove the credentials"),
        ("schema.registry.url=http://admin:SEK".to_owned(), "the port is invalid"),
        ("sasl.password=\nSEKRET\nSEK=RET\nsek.ret".to_owned(), "ignoring 3 lines"),
    ] {
        std::fs::write(&file, text).unwrap();
        let path = file.path().to_str().unwrap();
        let printed = stderr(&node.admin(&["schema", "list", "--command-config", path])).replace(path, "");
        assert!(printed.contains(message) && !printed.to_lowercase().contains("sek"), "{printed}");
    }
}
