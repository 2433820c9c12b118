//! Detection and repair of corrupt logs.

use std::path::Path;

use chronik_node_launcher::free_ports;
use rustix::process::Signal;

use tempfile::TempDir;

use crate::cluster::{is_healthy, ok, start_of_three, wait_for_status};
use crate::common::{Node, data_dir, stdout};
use crate::fleet::wait_until;

fn lines() -> String {
    (0..2000).map(|i| format!("a value that is long enough to be found {i}\n")).collect()
}

/// Stops a node, and flips a bit in the magic byte of its first batch.
fn stop_and_damage(node: &mut Node, data: &Path) {
    stop_and_flip(node, data, 16);
}

/// Stops a node, and flips a bit in this byte of a segment.
fn stop_and_flip(node: &mut Node, data: &Path, byte: usize) {
    node.signal(Signal::TERM);
    assert_eq!(node.wait(), Some(0));
    let folders = std::fs::read_dir(data.join("partitions")).unwrap();
    let files = folders.flat_map(|folder| std::fs::read_dir(folder.unwrap().path()).unwrap());
    let mut paths = files.map(|file| file.unwrap().path());
    let segment = paths.find(|path| path.extension().is_some_and(|ending| ending == "log")).unwrap();
    let mut bytes = std::fs::read(&segment).unwrap();
    bytes[byte] ^= 1;
    std::fs::write(segment, bytes).unwrap();
}

fn consume(node: &Node) -> String {
    stdout(&node.admin(&["consume", "orders", "--timeout", "2"]))
}

fn has_damaged(node: &Node, count: u32) -> bool {
    node.http("GET", "/metrics").contains(&format!("\nchronik_log_damaged_partitions {count}\n"))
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
    wait_until("reported", || has_damaged(&node, 1));
}

const SCRUB_OFTEN: &str = "--log-scrubber-interval-ms=500";

/// No client reads or writes the partition.
#[test]
fn the_scrubber_repairs_a_follower_and_a_leader() {
    let directory = TempDir::new().unwrap();
    let first = free_ports(3).unwrap();
    let flags = ["--leader-imbalance-check-interval-seconds=1".to_owned(), SCRUB_OFTEN.to_owned()];
    let mut nodes: Vec<Node> = (0..3).map(|at| start_of_three(&directory, first, at, &flags)).collect();
    wait_for_status(&nodes[0], "three healthy nodes", is_healthy);
    ok(&nodes[0], &["topic", "create", "orders", "-p", "1", "-r", "3"]);
    assert!(nodes[0].admin_with_input(&["produce", "orders"], lines()).status.success());
    let segment = |at: usize| {
        let folder =
            std::fs::read_dir(directory.path().join(format!("data-{at}/partitions"))).ok()?.next()?;
        Some(folder.ok()?.path().join(format!("{:020}.log", 0)))
    };
    // A clean stop moves the records to their segment.
    for (at, node) in (0..).zip(&mut nodes) {
        node.signal(Signal::TERM);
        assert_eq!(node.wait(), Some(0));
        *node = start_of_three(&directory, first, at, &flags);
        wait_for_status(node, "healthy after a restart", is_healthy);
    }
    let intact = std::fs::read(segment(0).unwrap()).unwrap();
    for (at, node) in nodes.iter_mut().enumerate() {
        let file = std::fs::OpenOptions::new().write(true).open(segment(at).unwrap()).unwrap();
        std::os::unix::fs::FileExt::write_all_at(&file, &[intact[100] ^ 1], 100).unwrap();
        node.expect_log("scrubber found corrupt records");
        wait_until("repaired", || has_damaged(node, 0));
        wait_for_status(node, "healthy after the repair", is_healthy);
    }
    assert_eq!(consume(&nodes[0]), lines());
    for (at, node) in nodes.iter_mut().enumerate() {
        node.signal(Signal::TERM);
        assert_eq!(node.wait(), Some(0));
        assert!(std::fs::read(segment(at).unwrap()).unwrap() == intact, "node {at}");
    }
}

/// Each replica has the only intact copy of a record, and the ISR can spare neither.
#[test]
fn two_replicas_that_are_damaged_at_different_offsets_repair_each_other() {
    let directory = TempDir::new().unwrap();
    let first = free_ports(3).unwrap();
    let start_all = |flags: &[String]| {
        let nodes: Vec<Node> = (0..3).map(|at| start_of_three(&directory, first, at, flags)).collect();
        wait_for_status(&nodes[0], "three healthy nodes", is_healthy);
        nodes
    };
    let mut nodes = start_all(&[]);
    let topics = [("orders", "min.insync.replicas=1"), ("payments", "min.insync.replicas=2")];
    let values = ["first-value\n", "second-value\n", "third-value\n"];
    for (topic, setting) in topics {
        ok(&nodes[0], &["topic", "create", topic, "-p", "1", "-r", "2", "-c", setting]);
        for value in values {
            assert!(nodes[0].admin_with_input(&["produce", topic], value).status.success());
        }
    }
    // A clean stop moves the records to their segments.
    for node in &mut nodes {
        node.signal(Signal::TERM);
        assert_eq!(node.wait(), Some(0));
    }
    let folders =
        (0..3).flat_map(|at| std::fs::read_dir(directory.path().join(format!("data-{at}/partitions"))));
    let mut segments: Vec<_> = folders
        .flatten()
        .map(|folder| folder.unwrap().path().join(format!("{:020}.log", 0)))
        .filter_map(|path| Some((std::fs::read(&path).ok()?, path)))
        .collect();
    assert_eq!(segments.len(), 4);
    segments.sort_by_key(|(_, path)| path.parent().unwrap().file_name().unwrap().to_owned());
    for ((intact, path), value) in segments.iter().zip([b"first", b"third"].iter().cycle()) {
        let mut bytes = intact.clone();
        bytes[intact.windows(5).position(|window| window == *value).unwrap()] ^= 1;
        std::fs::write(path, bytes).unwrap();
    }

    let nodes =
        start_all(&["--leader-imbalance-check-interval-seconds=1".to_owned(), SCRUB_OFTEN.to_owned()]);
    wait_until("all segments are intact", || {
        segments.iter().all(|(intact, path)| std::fs::read(path).is_ok_and(|bytes| bytes == *intact))
    });
    for node in &nodes {
        wait_until("no damage is reported", || has_damaged(node, 0));
        wait_for_status(node, "healthy after the repair", is_healthy);
    }
    for (topic, _) in topics {
        wait_until("all records", || {
            stdout(&nodes[0].admin(&["consume", topic, "--timeout", "2"])) == values.concat()
        });
    }
}

#[test]
fn without_other_replicas_the_scrubber_reports_damage_and_the_rest_is_served() {
    let directory = TempDir::new().unwrap();
    let data = data_dir(&directory);
    let mut node = Node::start(&["--data-dir", &data]);
    for line in ["first\n", "second\n"] {
        assert!(node.admin_with_input(&["produce", "orders"], line).status.success());
    }
    stop_and_flip(&mut node, Path::new(&data), 69);
    let node = Node::start(&["--data-dir", &data, SCRUB_OFTEN]);
    let status = wait_for_status(&node, "damage", |status| status["problems"][0].is_object());
    assert_eq!(status["problems"][0]["what"], "offsets 0 to 0 of orders-0 are corrupt on node 1");
    assert!(has_damaged(&node, 1));
    assert!(node.admin_with_input(&["produce", "orders"], "third\n").status.success());
    assert_eq!(ok(&node, &["consume", "orders", "--from", "1"]), "second\nthird\n");
}
