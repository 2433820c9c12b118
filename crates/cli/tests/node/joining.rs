//! Nodes that form a cluster at startup: each keeps its configured id, and none exits. A leader that was replaced while
//! it was down rejoins as a follower.

use std::process::Command;
use std::time::{Duration, Instant};

use chronik_node_launcher::{Signal, free_ports};
use serde_json::Value;
use tempfile::TempDir;

use crate::cluster::wait_for_status;
use crate::common::{Node, chronik, stderr};

/// Builds a `chronik standalone` command for a local port, with its data in `directory`.
fn standalone(directory: &TempDir, port: u16, args: &[&str]) -> Command {
    let mut command = chronik();
    command.arg("standalone").args(args).args(["--listen", &format!("127.0.0.1:{port}")]);
    command.arg("--data-dir").arg(directory.path().join(port.to_string()));
    command
}

/// The ports of the live brokers, by id.
fn alive(status: &Value) -> Vec<(i64, String)> {
    let brokers = status["brokers"].as_array().unwrap().iter().filter(|broker| broker["fenced"] == false);
    let port = |broker: &Value| broker["address"].as_str().unwrap().rsplit(':').next().unwrap().to_owned();
    brokers.map(|broker| (broker["id"].as_i64().unwrap(), port(broker))).collect()
}

#[test]
fn followers_keep_the_ids_that_they_were_started_with() {
    let directory = TempDir::new().unwrap();
    let first = free_ports(4).unwrap();
    let [one, two, three, four] = [0, 1, 2, 3].map(|nth| first + nth);
    let followers = format!("127.0.0.1:{two},127.0.0.1:{three},127.0.0.1:{four}");
    let leader =
        Node::start_command(standalone(&directory, one, &[]).env("CHRONIK_REPLICATION_FOLLOWERS", followers));
    let wanted = |nodes: &[(i64, u16)]| {
        let wanted: Vec<(i64, String)> = nodes.iter().map(|(id, port)| (*id, port.to_string())).collect();
        move |status: &Value| alive(status) == wanted
    };
    // The nodes start in a different order than they are listed in.
    let mut third = Node::start_command(&mut standalone(&directory, three, &["--node-id", "3"]));
    wait_for_status(&leader, "node 3 follows", wanted(&[(1, one), (3, three)]));
    let mut second = Node::start_command(&mut standalone(&directory, two, &["--node-id", "2"]));
    wait_for_status(&leader, "node 2 follows", wanted(&[(1, one), (2, two), (3, three)]));
    // A node with a duplicate id is reported, and keeps running on its own.
    let mut doubled = Node::start_command(&mut standalone(&directory, four, &["--node-id", "1"]));
    let status = wait_for_status(&leader, "the duplicate node id", |status| {
        status.to_string().contains("node id 1 is in use")
    });
    assert_eq!(alive(&status).len(), 3);
    for node in [&mut second, &mut third, &mut doubled] {
        assert!(node.is_running(), "{}", node.log_lines().join("\n"));
    }
}

#[test]
fn a_follower_that_restarts_to_join_keeps_its_port_and_its_data() {
    let mut follower = Node::start(&["--ephemeral"]);
    let directory = TempDir::new().unwrap();
    let first = free_ports(4).unwrap();
    let leader = Node::start_command(
        standalone(&directory, first, &[]).env("CHRONIK_REPLICATION_FOLLOWERS", &follower.bootstrap),
    );
    let port = follower.bootstrap.rsplit(':').next().unwrap().to_owned();
    wait_for_status(&leader, "the follower is registered", |status| {
        alive(status) == [(1, first.to_string()), (2, port.clone())]
    });
    assert!(follower.is_running());
    let restarts = follower.log_lines().iter().filter(|line| line.contains("restarting the node")).count();
    assert_eq!(restarts, 1);
}

/// Whether the topic of [`replaced`] is on both nodes, and both are in sync.
fn is_in_sync(status: &Value) -> bool {
    let total = |what: &str| status["totals"][what].as_u64();
    alive(status).len() == 2
        && total("partitions") >= Some(4)
        && (total("offline"), total("under_replicated")) == (Some(0), Some(0))
}

/// Kills a leader and promotes its follower. Returns the command that restarts the old leader, and the follower.
fn replaced(directory: &TempDir) -> (Command, Node) {
    let first = free_ports(2).unwrap();
    let follower = Node::start_command(&mut standalone(directory, first + 1, &[]));
    let mut command = standalone(directory, first, &[]);
    command.env("CHRONIK_REPLICATION_FOLLOWERS", &follower.bootstrap);
    let mut leader = Node::start_command(&mut command);
    wait_for_status(&leader, "the follower is registered", |status| alive(status).len() == 2);
    let topic = ["topic", "create", "orders", "--partitions", "4", "--replication-factor", "2"];
    let created = leader.admin(&topic);
    assert!(created.status.success(), "{}", stderr(&created));
    wait_for_status(&follower, "the follower has the topic", is_in_sync);
    leader.signal(Signal::KILL);
    assert_eq!(leader.wait(), None);
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        // The follower rejects the promotion until it has detected that its leader is down.
        let promoted = follower.admin(&["cluster", "promote", "--voters-are-gone"]);
        if promoted.status.success() {
            return (command, follower);
        }
        assert!(Instant::now() < deadline, "{}", stderr(&promoted));
        std::thread::sleep(Duration::from_millis(100));
    }
}

#[test]
fn a_leader_that_was_replaced_gets_in_sync_when_it_comes_back() {
    let directory = TempDir::new().unwrap();
    let (mut command, follower) = replaced(&directory);
    let _former = Node::start_command(&mut command);
    wait_for_status(&follower, "both nodes are in sync", is_in_sync);
}

#[test]
fn a_replaced_leader_that_fenced_its_successor_gets_in_sync() {
    let directory = TempDir::new().unwrap();
    let (mut command, follower) = replaced(&directory);
    follower.signal(Signal::STOP);
    let former = Node::start_command(&mut command);
    wait_for_status(&former, "offline partitions", |status| status["totals"]["offline"].as_u64() > Some(0));
    follower.signal(Signal::CONT);
    wait_for_status(&follower, "both nodes are in sync", is_in_sync);
}
