//! Finding and reading records.

use std::time::{Duration, Instant};

use chronik_client::{Client, ClientOptions};
use chronik_records::{BatchBuilder, BatchOptions};

use super::{get, link};
use crate::cluster::{is_healthy, ok, three_nodes_with, wait_for_status};
use crate::common::{Node, stderr};

const RECORDS: &str = "/console/topics/t/records";

/// Returns the first step of a search.
fn step(node: &Node, query: &str) -> String {
    let response = get(node, &format!("{RECORDS}{query}"));
    assert_eq!(response.status, 200, "{query}: {}", response.body);
    response.body
}

/// Follows the Continue links until the page is finished.
fn page(node: &Node, query: &str) -> String {
    let mut page = step(node, query);
    while page.contains(">Continue<") {
        page = step(node, &link(&page, ">Continue<"));
    }
    page
}

/// Returns the partition and offset of each row.
fn rows(page: &str) -> Vec<(i32, i64)> {
    let paths =
        page.split("href=\"/console/topics/t/records/").skip(1).filter_map(|rest| rest.split('"').next());
    paths
        .filter_map(|path| path.split_once('/'))
        .map(|(a, b)| (a.parse().unwrap(), b.parse().unwrap()))
        .collect()
}

/// Returns the rows of each page that following the link `label` reaches, and the last page.
fn walk(node: &Node, mut current: String, label: &str) -> (Vec<Vec<(i32, i64)>>, String) {
    let mut pages = vec![rows(&current)];
    while current.contains(label) {
        current = page(node, &link(&current, label));
        pages.push(rows(&current));
    }
    (pages, current)
}

pub(super) fn produce(node: &Node, args: &[&str], lines: String) {
    let sent = node.admin_with_input(&[&["produce", "t"], args].concat(), lines);
    assert!(sent.status.success(), "{}", stderr(&sent));
}

#[test]
fn a_truncated_scan_is_never_reported_complete() {
    let node = Node::start(&["--ephemeral"]);
    ok(&node, &["topic", "create", "t", "--partitions", "1"]);
    produce(&node, &[], format!("needle\n{}needle\n", "x\n".repeat(229_998)));
    for (from, expected) in [("newest", [(0, 229_999), (0, 0)]), ("oldest", [(0, 0), (0, 229_999)])] {
        let (mut page, mut steps) = (step(&node, &format!("?q=needle&from={from}")), 0);
        while page.contains(">Continue<") {
            assert!(page.contains("1 match so far") && page.contains("Not searched: "), "{page}");
            assert!(!page.contains("Searched all") && page.contains("partial=1"), "{page}");
            (page, steps) = (step(&node, &link(&page, ">Continue<")), steps + 1);
        }
        assert!(
            steps > 0 && page.contains("Searched all 230,000 offsets in 1 partition, with a scan."),
            "{page}"
        );
        assert!(page.contains(">2 matches<") && !page.contains("partial=1"), "{page}");
        assert_eq!(rows(&page), expected);
    }
}

/// Record `n` of 3,600 is in partition `n % 3`, and has the timestamp `START + n` seconds. Some values are large.
async fn produce_interleaved(node: &Node) {
    const START: i64 = 1_767_225_600_000;
    let options = ClientOptions { bootstrap: node.bootstrap.clone(), ..ClientOptions::default() };
    let client = Client::connect(options).await.unwrap();
    for partition in 0..3 {
        for first in (0..1_200).step_by(100) {
            let mut batch = BatchBuilder::new(BatchOptions::default());
            for n in (first..first + 100).map(|offset| 3 * offset + i64::from(partition)) {
                let padding = " ".repeat(if (1_500..2_400).contains(&n) { 4_000 } else { 0 });
                let value = format!(r#"{{"n":{n},"rest":{}{padding}}}"#, n % 10);
                batch.append(START + 1_000 * n, None, Some(value.as_bytes()), &[]).unwrap();
            }
            client
                .produce("t", partition, batch.finish().unwrap(), -1, Duration::from_secs(60))
                .await
                .unwrap();
        }
    }
}

#[tokio::test]
async fn pages_merge_partitions_by_time_with_and_without_the_index() {
    let node = Node::start(&["--ephemeral"]);
    ok(&node, &["topic", "create", "t", "--partitions", "3", "--search", "--config", "retention.ms=-1"]);
    produce_interleaved(&node).await;
    let address = |n: i64| ((n % 3) as i32, n / 3);
    // Whatever the index has not covered yet is scanned.
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let found = page(&node, "?q=n:3599+OR+n:7");
        assert_eq!(rows(&found), [address(3_599), address(7)]);
        if found.contains("Searched all 3,600 offsets in 3 partitions, with the index.") {
            break;
        }
        assert!(Instant::now() < deadline, "{found}");
    }
    // The index has more matches of `-rest:0` in each partition than one lookup returns.
    for (query, has_all) in [("", true), ("q=-rest:0", false), ("q=-rest:0&index=off", false)] {
        let expected: Vec<_> = (0..3_600).rev().filter(|n| has_all || n % 10 != 0).map(address).collect();
        let first = page(&node, &format!("?limit=500&{query}"));
        assert_eq!(first.contains("with the index."), query == "q=-rest:0", "{first}");
        assert_eq!(first.contains(">Showing 500 of 3,240 matches<"), query == "q=-rest:0", "{first}");
        let (older, last) = walk(&node, first, ">Older<");
        assert_eq!(older.concat(), expected, "{query}");
        let (mut newer, _) = walk(&node, last, ">Newer<");
        newer.reverse();
        assert_eq!(newer.concat(), expected, "{query}");
    }
    let from = |first: i64| (first..first + 50).map(address).collect::<Vec<_>>();
    assert_eq!(rows(&page(&node, "?from=oldest")), from(0));
    let at_time = page(&node, "?from=time&at=2026-01-01+00:30");
    assert_eq!(rows(&at_time), from(1_800));
    assert_eq!(rows(&page(&node, &link(&at_time, ">Older<"))), from(1_750));
    assert_eq!(rows(&page(&node, "?from=offset&at=1%2C100&partition=2&limit=1")), [(2, 1_100)]);
    let file = get(&node, &link(&at_time, ">CSV<"));
    assert_eq!(file.header("content-disposition"), "attachment; filename=\"t-partial.csv\"");
}

#[test]
fn an_offline_partition_is_named_and_the_others_are_shown() {
    let directory = tempfile::TempDir::new().unwrap();
    let mut nodes = three_nodes_with(&directory, |_| Vec::new());
    wait_for_status(&nodes[0], "three nodes", is_healthy);
    ok(&nodes[0], &["topic", "create", "t", "--partitions", "3", "--replication-factor", "1"]);
    for partition in ["0", "1", "2"] {
        produce(&nodes[0], &["--partition", partition], "needle\n".to_owned());
    }
    drop(nodes.pop());
    // Before the node is fenced, its partition is unreachable; afterwards it is offline.
    let deadline = Instant::now() + Duration::from_secs(90);
    loop {
        let found = page(&nodes[0], "?q=needle");
        assert!(found.contains("Cannot read partition") && !found.contains("Searched all"), "{found}");
        if found.contains(": offline") && rows(&found).len() == 2 {
            let offline = 3 - rows(&found).iter().map(|(partition, _)| partition).sum::<i32>();
            assert!(found.contains(&format!("Cannot read partition {offline}: offline")), "{found}");
            assert!(
                found.contains("2 matches in the readable partitions") && found.contains("2 of 3 partitions")
            );
            let alone = page(&nodes[0], &format!("?partition={offline}"));
            assert!(alone.contains("No records could be read") && !alone.contains("0 offsets"), "{alone}");
            assert_eq!(get(&nodes[0], &format!("{RECORDS}/{offline}/0")).status, 503);
            assert_eq!(get(&nodes[0], &link(&found, ">Download all matches as CSV<")).status, 503);
            break;
        }
        assert!(Instant::now() < deadline, "{found}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

#[test]
fn an_empty_page_explains_itself() {
    let node = Node::start(&["--ephemeral"]);
    ok(&node, &["topic", "create", "t", "--partitions", "1"]);
    produce(&node, &[], "{\"orderId\":4711,\"status\":\"SHIPPED\"}\n".to_owned());
    for (typed, corrected) in [
        ("status%3DSHIPPED", ">status:SHIPPED</a>"),
        ("4%2C711", ">4711</a>"),
        ("order_id:4711", ">orderId:4711</a>"),
    ] {
        let empty = page(&node, &format!("?q={typed}"));
        assert_eq!(rows(&page(&node, &link(&empty, corrected))), [(0, 0)], "{typed}");
    }
    let unknown = page(&node, "?q=stauts:SHIPPED");
    let hint =
        "no field <code>stauts</code>. Their fields include <code>orderId</code>, <code>status</code>.";
    assert!(unknown.contains(hint), "{unknown}");
    let absent = page(&node, "?q=status:NEW+offset:0");
    assert!(!absent.contains("no field") && !absent.contains("Did you mean"), "{absent}");
    for (start, text) in
        [("time&at=2200-01-01+19:43", ">2200-01-01 19:43:00 UTC<"), ("offset&at=1", "offset 1.")]
    {
        let beyond = page(&node, &format!("?from={start}"));
        assert!(beyond.contains("There are no records at or after ") && beyond.contains(text), "{beyond}");
        assert_eq!(rows(&page(&node, &link(&beyond, ">Show the newest records<"))), [(0, 0)]);
    }
    assert!(page(&node, "?from=time&at=2001-01-01").contains("Starting at <time"));
}

#[test]
fn earlier_parameters_work_and_errors_keep_the_input() {
    let node = Node::start(&["--ephemeral"]);
    ok(&node, &["topic", "create", "t", "--partitions", "1"]);
    produce(&node, &["--key", "a \"b\" OR c", "--header", "trace=abcdef"], "first\n".to_owned());
    produce(&node, &["--key", "a"], "second\n".to_owned());
    for (query, offset) in [
        ("from=newest&at=&partition=&text=econ&key=", 1),
        ("text=cde", 0),
        ("key=a", 1),
        ("key=a+%22b%22+OR+c", 0),
        ("q=headers.trace:abcdef", 0),
        ("q=first+OR+second&key=a", 1),
    ] {
        assert_eq!(rows(&page(&node, &format!("?{query}"))), [(0, offset)], "{query}");
    }
    for (query, input) in [("q=(open", "(open"), ("from=time&at=soon", "soon"), ("partition=7", "7")] {
        let rejected = get(&node, &format!("{RECORDS}?{query}"));
        assert_eq!(rejected.status, 400);
        assert!(
            rejected.body.contains("role=\"alert\"") && rejected.body.contains(&format!("value=\"{input}\""))
        );
    }
    assert_eq!(
        get(&node, &format!("{RECORDS}?again=0:1")).header("location"),
        "/console/topics/t/produce?again=0:1"
    );

    let record = get(&node, &format!("{RECORDS}/0/0")).body;
    assert!(record.contains("<dt>trace</dt><dd>abcdef</dd>"), "{record}");
    assert_eq!(get(&node, &link(&record, ">Download the raw value<")).body, "first");
    for (address, status) in
        [("0/2", 404), ("0/-1", 404), ("0/9223372036854775807", 404), ("1/0", 404), ("0/x", 400)]
    {
        assert_eq!(get(&node, &format!("{RECORDS}/{address}")).status, status, "{address}");
    }
}
