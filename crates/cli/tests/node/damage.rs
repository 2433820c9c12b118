//! A log that is damaged where its partition is led.

use std::path::Path;
use std::time::{Duration, Instant};

use chronik_launch::free_ports;
use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;

use crate::cluster::{is_well, ok, start_of_three, wait_for_status};
use crate::common::{Node, data_dir, stdout};

fn lines() -> String {
    (0..2000).map(|i| format!("a value that is long enough to be found {i}\n")).collect()
}

/// Stops a node, and flips a bit in the magic byte of its first batch.
fn stop_and_damage(node: &mut Node, data: &Path) {
    node.signal(Signal::TERM);
    assert_eq!(node.wait(), Some(0));
    let folders = std::fs::read_dir(data.join("partitions")).unwrap();
    let files = folders.flat_map(|folder| std::fs::read_dir(folder.unwrap().path()).unwrap());
    let mut paths = files.map(|file| file.unwrap().path());
    let segment = paths.find(|path| path.extension().is_some_and(|ending| ending == "log")).unwrap();
    let mut bytes = std::fs::read(&segment).unwrap();
    bytes[16] ^= 1;
    std::fs::write(segment, bytes).unwrap();
}

fn wait_until(what: &str, holds: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !holds() {
        assert!(Instant::now() < deadline, "never seen: {what}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

fn consume(node: &Node) -> String {
    stdout(&node.admin(&["consume", "orders", "--timeout", "2"]))
}

fn has_damaged(node: &Node, count: u32) -> bool {
    node.http("GET", "/metrics").contains(&format!("\nchronik_log_damaged_partitions {count}\n"))
}

#[test]
fn a_leader_with_a_damaged_log_hands_over_copies_it_and_leads_again() {
    let directory = TempDir::new().unwrap();
    let first = free_ports(3).unwrap();
    let soon = ["--leader-imbalance-check-interval-seconds=1".to_owned()];
    let start = |at| start_of_three(&directory, first, at, &soon);
    let mut nodes: Vec<Node> = (0..3).map(start).collect();
    wait_for_status(&nodes[0], "three nodes and nothing wrong", is_well);
    ok(&nodes[0], &["topic", "create", "orders", "-p", "1", "-r", "3"]);
    assert!(nodes[0].admin_with_input(&["produce", "orders"], lines()).status.success());
    let leader = |node: &Node| {
        let described = node.admin(&["topic", "describe", "orders", "--json"]).stdout;
        serde_json::from_slice::<Value>(&described).ok()?[0]["partitions"][0]["leader"].as_u64()
    };
    let id = leader(&nodes[0]).unwrap();
    let at = u16::try_from(id - 1).unwrap();
    let node = &mut nodes[usize::from(at)];
    stop_and_damage(node, &directory.path().join(format!("data-{at}")));
    *node = start(at);
    wait_until("it leads again", || leader(node) == Some(id));

    wait_until("all records", || consume(node) == lines());
    node.expect_log("is damaged: other nodes lead");
    wait_until("it leads a whole copy", || leader(node) == Some(id) && has_damaged(node, 0));
    assert_eq!(consume(node), lines());
}

#[test]
fn a_damaged_log_without_other_replicas_shows_in_the_metrics() {
    let directory = TempDir::new().unwrap();
    let data = data_dir(&directory);
    let mut node = Node::start(&["--data-dir", &data]);
    assert!(node.admin_with_input(&["produce", "orders"], lines()).status.success());
    assert!(has_damaged(&node, 0));
    stop_and_damage(&mut node, Path::new(&data));
    let node = Node::start(&["--data-dir", &data]);
    assert_ne!(consume(&node), lines());
    assert!(has_damaged(&node, 1));
}
