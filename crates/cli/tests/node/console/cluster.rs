//! The overview, groups, nodes and the audit log.

use std::time::{Duration, Instant};

use chronik_client::{Client, ClientOptions};
use chronik_node_launcher::Signal;
use serde_json::{Value, json};

use super::{get, post};
use crate::cluster::{is_healthy, ok, three_nodes_with, wait_for_status};
use crate::common::{Node, stderr};

/// Requests a page until it contains `text`.
fn page_with(node: &Node, path: &str, text: &str) -> String {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let page = get(node, path).body;
        if page.contains(text) {
            return page;
        }
        assert!(Instant::now() < deadline, "{path} never showed {text:?}: {page}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

fn produce(node: &Node, topic: &str, partition: &str, lines: &str) {
    let produced = node.admin_with_input(&["produce", topic, "--partition", partition], lines);
    assert!(produced.status.success(), "{}", stderr(&produced));
}

#[test]
fn the_lag_of_a_group_that_never_committed_is_not_zero_anywhere() {
    let node = Node::start(&["--ephemeral"]);
    ok(&node, &["topic", "create", "orders", "--partitions", "2"]);
    produce(&node, "orders", "0", &"order\n".repeat(20_000));
    let v2 = "Content-Type: application/vnd.kafka.v2+json\r\n";
    let member = "/consumers/new/instances/one";
    assert_eq!(
        node.send("POST", "/consumers/new", v2, r#"{"name":"one","auto.commit.enable":"false"}"#).status,
        200
    );
    assert_eq!(
        node.send("POST", &format!("{member}/subscription"), v2, r#"{"topics":["orders"]}"#).status,
        204
    );
    let group = || node.send("GET", "/v1/groups/new", "", "").json();
    let deadline = Instant::now() + Duration::from_secs(60);
    while group()["lag"] != json!(20_000) {
        assert!(Instant::now() < deadline, "{}", group());
        node.send("GET", &format!("{member}/records?timeout=100"), "", "");
    }
    for path in ["/console", "/console/groups", "/console/groups/new"] {
        assert!(page_with(&node, path, "20,000 records").contains(">unknown<"), "{path}");
    }
    let described: Value = serde_json::from_str(&ok(&node, &["group", "describe", "new", "--json"])).unwrap();
    assert_eq!(described[0]["offsets"][0]["lag"], Value::Null);
    assert!(!node.http("GET", "/metrics").contains("chronik_consumer_lag{"));
    let cluster = node.send("GET", "/v3/clusters", "", "").json()["data"][0]["cluster_id"].take();
    let summary = format!("/v3/clusters/{}/consumer-groups/new/lag-summary", cluster.as_str().unwrap());
    let summary = node.send("GET", &summary, "", "");
    assert!(summary.status == 404 && summary.body.contains("no committed offsets"), "{}", summary.body);

    // Without its member, the group has no partitions.
    assert_eq!(node.send("DELETE", member, v2, "").status, 204);
    page_with(&node, "/console/groups/new", "<dt>Lag</dt><dd>unknown</dd>");
    assert_eq!(group().get("lag"), Some(&Value::Null));
    assert_eq!(post(&node, "/console/groups/new/offsets", "", "to=latest").status, 400);
    assert_eq!(
        post(&node, "/console/groups/new/offsets", "", "to=offset&value=5&topic=orders&partition=0").status,
        303
    );
    page_with(&node, "/console/groups/new", "<dt>Lag</dt><dd>19,995</dd>");
}

#[test]
fn every_page_shows_the_lag_of_the_metric_and_a_skip_never_rewinds() {
    let node = Node::start(&["--ephemeral"]);
    ok(&node, &["topic", "create", "orders", "--partitions", "3"]);
    produce(&node, "orders", "0", &"order\n".repeat(700));
    produce(&node, "orders", "1", &"order\n".repeat(300));
    let reset = |target: &str| {
        post(&node, "/console/groups/billing/offsets", "", &format!("topic=orders&partition=1&{target}"))
            .status
    };
    assert_eq!(reset("to=offset&value=288"), 303);
    for path in ["/console", "/console/groups", "/console/topics/orders", "/console/groups/billing"] {
        let page = page_with(&node, path, "700 records");
        assert!(page.contains(">12</td>") && !page.contains(" 712<"), "{page}");
    }
    let metrics = node.http("GET", "/metrics");
    let lags: Vec<&str> = metrics.lines().filter(|line| line.starts_with("chronik_consumer_lag{")).collect();
    assert!(matches!(lags[..], [line] if line.ends_with(" 12")), "{lags:?}");
    let page = page_with(&node, "/console/groups/billing", "to=skip&amp;value=288");
    let (_, uncommitted) = page.split_once("Partitions without a commit").unwrap();
    assert_eq!(
        [0, 1, 2].map(|index| uncommitted.contains(&format!(">orders-{index}<"))),
        [true, false, true]
    );
    page_with(&node, "/console/groups/billing?to=latest", "2 partitions without a committed offset");

    assert_eq!(reset("to=skip&value=297"), 303);
    page_with(&node, "/console/groups/billing?topic=orders&partition=1&to=skip&value=288", "nothing to skip");
    assert_eq!(reset("to=skip&value=288"), 400);
    page_with(&node, "/console/groups/billing", "<dt>Lag</dt><dd>2</dd>");
}

#[tokio::test]
async fn the_overview_finds_the_largest_of_many_topics_and_groups() {
    let node = Node::start(&["--ephemeral"]);
    let topics: Vec<String> = (0..210).map(|index| format!("t{index:03}")).collect();
    let mut create = vec!["topic", "create"];
    create.extend(topics.iter().map(String::as_str));
    ok(&node, &create);
    produce(&node, "t209", "0", &"record\n".repeat(1_000));
    let options = ClientOptions { bootstrap: node.bootstrap.clone(), ..ClientOptions::default() };
    let client = Client::connect(options).await.unwrap();
    for index in 0..600 {
        let offsets = [(("t209".to_owned(), 0), 1_000 - index)];
        assert!(client.commit_offsets(&format!("g{index:03}"), offsets).await.unwrap().is_empty());
    }
    let overview = page_with(&node, "/console", ">g599<");
    assert!(overview.contains("/console/topics/t209/records") && overview.contains(">1,000<"), "{overview}");
    assert!(overview.contains("All 600 groups") && !overview.contains(">g591<"), "{overview}");
    assert!(overview.contains("and again every 30 s") && overview.len() < 50_000, "{overview}");
    let list = get(&node, "/console/groups?sort=-lag&from=400").body;
    assert!(list.contains(">g199<") && !list.contains(">g200<"), "{list}");

    // A change in the console shows at once, although large surveys are reused.
    assert_eq!(post(&node, "/console/groups/g599/offsets", "", "to=latest").status, 303);
    assert!(!get(&node, "/console").body.contains(">g599<"));
}

#[test]
fn a_standalone_node_has_no_heartbeat_and_explains_the_audit_topic() {
    let node = Node::start(&["--ephemeral"]);
    for path in ["/console", "/console/nodes", "/console/nodes/1"] {
        let page = page_with(&node, path, ">up<");
        assert!(!page.contains("last heartbeat"), "{page}");
    }
    assert_eq!(get(&node, "/console/nodes/2").status, 404);
    page_with(&node, "/console/audit", "--audit-topic audit");
}

#[test]
fn a_node_that_hangs_is_named() {
    let directory = tempfile::tempdir().unwrap();
    // The node must not be fenced during the test.
    let nodes =
        three_nodes_with(&directory, |_| vec!["--broker-session-timeout-ms".to_owned(), "120000".to_owned()]);
    wait_for_status(&nodes[0], "three healthy nodes", is_healthy);
    nodes[2].signal(Signal::STOP);
    let overview = page_with(&nodes[0], "/console", "so its traffic and disk are omitted");
    assert!(
        overview.contains("Node 3 did not respond") || overview.contains("Node 3 is unreachable"),
        "{overview}"
    );
    // The node may have listed its groups just before the signal stopped it.
    crate::fleet::wait_until("the groups count as unknown", || {
        !get(&nodes[0], "/console").body.contains("There are no consumer groups")
    });
    assert!(overview.contains("2 of 3") && !overview.contains("is healthy"), "{overview}");
    page_with(&nodes[0], "/console/nodes/3", "The settings are missing");
    nodes[2].signal(Signal::CONT);
}

#[test]
fn the_audit_page_shows_each_entry_once_and_says_what_it_covered() {
    let node = Node::start(&["--ephemeral", "--audit-topic", "audit"]);
    ok(&node, &["topic", "create", "first"]);
    page_with(&node, "/console/audit?resource=first", "1 match in");
    ok(&node, &["topic", "alter", "audit", "--partitions", "3"]);
    let entry = |index: usize| {
        let fields = json!({
            "id": index.to_string(), "node": 1, "principal": "User:bulk", "host": "", "api": "CreateTopics",
            "operation": "Create", "resource_type": "Topic", "resource": format!("r{index}"), "outcome": "done",
        });
        format!("{fields}\n")
    };
    produce(&node, "audit", "0", &(0..130).map(entry).collect::<String>());
    produce(&node, "audit", "2", &(130..250).chain([249]).map(entry).collect::<String>());
    let (mut path, mut shown) = ("/console/audit?principal=bulk".to_owned(), Vec::new());
    loop {
        let page = get(&node, &path).body;
        let resources = page.split("resource=r").skip(1);
        shown.extend(resources.map(|rest| rest.split('"').next().unwrap().parse::<usize>().unwrap()));
        let Some((before, _)) = page.split_once("\" rel=\"next\"") else { break };
        path = before.rsplit('"').next().unwrap().replace("&amp;", "&");
    }
    assert_eq!(shown, (0..250).rev().collect::<Vec<_>>());

    produce(&node, "audit", "2", &"other\n".repeat(110_000));
    let partial = get(&node, "/console/audit?resource=first").body;
    assert!(partial.contains("0 matches in") && partial.contains("were not searched yet"), "{partial}");
    assert!(partial.contains("records are not audit entries"), "{partial}");
    let future = get(&node, "/console/audit?since=2100-01-01").body;
    assert!(future.contains("0 matches in 0 entries") && future.contains("in this period"), "{future}");
}
