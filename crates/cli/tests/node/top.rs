//! `chronik top` and the console's traffic. Rates cover only the last seconds, so each check repeats its traffic.

use serde_json::Value;

use crate::common::{Node, stderr, stdout};
use crate::fleet::{Fleet, wait_until};

/// Returns one field of each row of a table.
fn column<'a>(top: &'a Value, table: &str, field: &str) -> Vec<&'a Value> {
    top[table]["rows"].as_array().unwrap().iter().map(|row| &row[field]).collect()
}

fn page(node: &Node, path: &str, cookie: &str) -> String {
    let response = node.send("GET", path, &format!("Accept: text/html\r\n{cookie}"), "");
    assert_eq!(response.status, 200, "{path}: {}", response.body);
    response.body
}

fn appended(node: &Node, topic: &str) -> Option<u64> {
    let series = format!("chronik_topic_appended_records_total{{topic=\"{topic}\"}} ");
    node.http("GET", "/metrics").lines().find_map(|line| line.strip_prefix(&series)?.parse().ok())
}

#[test]
fn the_whole_cluster_is_ranked_and_a_missing_node_is_named() {
    let mut fleet = Fleet::running(3, 3);
    fleet.topic_on("large", "2");
    fleet.topic_on("small", "3");
    let top = |fleet: &Fleet| serde_json::from_str::<Value>(&fleet.ok("top --json")).unwrap();
    wait_until("both topics and their closed connections are listed", || {
        fleet.produce("large", &format!("{}\n", "x".repeat(10_000)).repeat(10));
        fleet.produce("small", "x\n");
        let (top, page) = (top(&fleet), page(&fleet.nodes[&1], "/console/traffic", ""));
        assert_eq!((&top["is_partial"], top["nodes"].as_array().unwrap().len()), (&Value::Bool(false), 3));
        column(&top, "topics", "topic") == ["large", "small"]
            && column(&top, "partitions", "partition") == [0, 0]
            && column(&top, "principals", "principal") == ["User:ANONYMOUS"]
            && column(&top, "clients", "per_second").len() == 1
            && page.split_once(">large-0<").is_some_and(|(_, rest)| rest.contains(">small-0<"))
    });
    wait_until("a topic's page has its traffic alone", || {
        fleet.produce("small", "x\n");
        let page = page(&fleet.nodes[&1], "/console/topics/small", "");
        assert!(!page.contains("large"), "{page}");
        page.contains(">small-0<") && !page.contains("<dt>Bytes in</dt><dd>0 B/s")
    });

    fleet.stop(3);
    let partial = fleet.attempt("top");
    assert!(partial.status.success() && stderr(&partial).contains("partial"), "{}", stderr(&partial));
    let text = stdout(&partial);
    assert!(text.starts_with("2 of 3 nodes") && text.contains("PARTIAL: no traffic from node 3"), "{text}");
    let top = top(&fleet);
    assert_eq!((&top["is_partial"], &top["silent"][0]["id"]), (&Value::Bool(true), &Value::from(3)));
    for path in ["/console/traffic", "/console/topics/small"] {
        assert!(page(&fleet.nodes[&1], path, "").contains("Node 3 is "), "{path}");
    }
    wait_until("old traffic is forgotten", || !fleet.ok("top").contains("large"));
}

#[test]
fn a_topics_series_omit_replication_and_survive_a_reassignment() {
    let fleet = Fleet::running(1, 2);
    fleet.topic_on("orders", "1,2");
    fleet.ok("topic elect orders");
    let counts = || [1, 2].map(|id| appended(&fleet.nodes[&id], "orders"));
    fleet.produce("orders", "a\nb\nc\n");
    assert_eq!(counts(), [Some(3), Some(0)]);
    assert!(
        fleet.nodes[&1]
            .http("GET", "/metrics")
            .contains("chronik_topic_fetched_bytes_total{topic=\"orders\"} 0\n")
    );
    fleet.ok("topic reassign orders --replicas 0=2 --watch");
    fleet.produce("orders", "d\n");
    assert_eq!(counts(), [Some(3), Some(1)]);
    fleet.ok("topic delete orders");
    wait_until("the series are gone", || counts() == [None, None]);
}

#[test]
fn acls_decide_what_is_listed() {
    let folder = tempfile::tempdir().unwrap();
    let password = folder.path().join("password");
    std::fs::write(&password, "a-secret").unwrap();
    let password = password.to_str().unwrap();
    let node = Node::start(&["--ephemeral", "--security", "required", "--admin-password-file", password]);
    let run = |user: &str, words: &str, input: &str| {
        let login = ["--user", user, "--user-password-file", password];
        node.admin_with_input(&Vec::from_iter(words.split(' ').chain(login)), input)
    };
    let ok = |user: &str, words: &str, input: &str| {
        let output = run(user, words, input);
        assert!(output.status.success(), "{words}: {}", stderr(&output));
        stdout(&output)
    };
    let create_user = format!("user create bob --password-file {password}");
    for words in
        ["topic create orders", "topic create wages", &create_user, "acl allow User:bob write --topic orders"]
    {
        ok("admin", words, "");
    }
    let form = "Content-Type: application/x-www-form-urlencoded\r\n";
    let entered = node.send("POST", "/console/sign-in", form, "user=bob&password=a-secret");
    let bob = format!("Cookie: {}\r\n", entered.header("set-cookie").split(';').next().unwrap());
    let produce = || {
        ok("admin", "produce wages", "x\n");
        ok("bob", "produce orders", "x\n");
    };

    let denied = run("bob", "top", "");
    assert!(!denied.status.success() && stderr(&denied).contains("Describe"), "{}", stderr(&denied));
    assert_eq!(node.send("GET", "/v1/cluster/traffic", &bob, "").status, 403);
    wait_until("bob sees his topic in the console", || {
        produce();
        let page = page(&node, "/console/traffic", &bob);
        assert!(!page.contains("wages") && !page.contains("User:admin") && !page.contains("<dt>"), "{page}");
        page.contains(">orders<") && ok("admin", "top", "").contains("wages")
    });

    ok("admin", "acl allow User:bob describe --cluster", "");
    wait_until("bob sees the principals", || {
        produce();
        let views = [ok("bob", "top", ""), page(&node, "/console/traffic", &bob)];
        assert!(views.iter().all(|view| !view.contains("wages")), "{views:?}");
        views.iter().all(|view| ["orders", "User:admin", "User:bob"].iter().all(|name| view.contains(name)))
    });
}

#[test]
fn http_clients_are_counted_and_a_client_id_stays_text() {
    let node = Node::start(&["--ephemeral"]);
    let folder = tempfile::tempdir().unwrap();
    let properties = folder.path().join("client.properties");
    std::fs::write(&properties, "client.id=<b>\\u001b[2J\n").unwrap();
    assert!(node.admin(&["topic", "create", "orders", "-p", "1"]).status.success());
    wait_until("both clients are listed", || {
        let produce = ["produce", "orders", "--command-config", properties.to_str().unwrap()];
        assert!(node.admin_with_input(&produce, "x\n").status.success());
        assert_eq!(node.send("GET", "/v1/topics/orders/partitions/0/records?offset=0", "", "").status, 200);
        let (text, page) = (stdout(&node.admin(&["top"])), page(&node, "/console/traffic", ""));
        assert!(!text.contains('\x1b') && !page.contains("<b>"), "{text}{page}");
        text.contains(r"<b>\u{1b}[2J") && text.contains("chronik-http") && page.contains("&lt;b&gt;")
    });
    let metrics = node.http("GET", "/metrics");
    assert!(!metrics.contains("chronik_topic_fetched_records_total{topic=\"orders\"} 0\n"), "{metrics}");
    for path in
        ["/v1/cluster/traffic?sort=size", "/v1/cluster/traffic?limit=-1", "/console/traffic?sort=size"]
    {
        assert_eq!(node.send("GET", path, "", "").status, 400, "{path}");
    }
}
