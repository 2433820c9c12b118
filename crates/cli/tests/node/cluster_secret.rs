//! Inter-broker authentication with a cluster secret, between real nodes.

use std::fs;

use chronik_node_launcher::free_ports;
use serde_json::Value;
use tempfile::TempDir;

use crate::cluster::{is_healthy, ok, start_of_three, wait_for_status};
use crate::common::{Node, chronik, run, stderr};

#[test]
fn a_node_with_the_wrong_secret_is_rejected_until_its_file_is_corrected() {
    let directory = TempDir::new().unwrap();
    let file = |at: u16| directory.path().join(format!("secret-{at}"));
    (0..3).for_each(|at| fs::write(file(at), "shared").unwrap());
    let first = free_ports(3).unwrap();
    let start = |at: u16| {
        start_of_three(&directory, first, at, &[format!("--cluster-secret-file={}", file(at).display())])
    };
    let mut nodes: Vec<Node> = (0..3).map(start).collect();
    let brokers = |status: &Value| {
        let all = status["brokers"].as_array()?;
        Some(all.iter().filter(|broker| broker["fenced"] == false).count())
    };
    wait_for_status(&nodes[0], "three nodes", |status| brokers(status) == Some(3));
    nodes.pop();
    fs::write(file(2), "mistyped").unwrap();
    nodes.push(start(2));
    wait_for_status(&nodes[0], "two nodes", |status| brokers(status) == Some(2));
    for node in [0, 2] {
        nodes[node].expect_log("node 3 has a different cluster secret than node 1");
    }

    fs::write(file(2), "shared\n").unwrap();
    wait_for_status(&nodes[2], "three healthy nodes", |status| {
        brokers(status) == Some(3) && status["problems"].as_array().is_some_and(Vec::is_empty)
    });
}

#[test]
fn a_joining_node_reloads_its_secret() {
    let directory = TempDir::new().unwrap();
    let [right, wrong] = ["right", "wrong"].map(|name| {
        let path = directory.path().join(name);
        fs::write(&path, name).unwrap();
        path.display().to_string()
    });
    let leader = Node::start(&["--ephemeral", "--cluster-secret-file", &right]);
    let mut joins = chronik();
    joins.args(["standalone", "--join", &leader.bootstrap, "--cluster-secret-file", &wrong]);
    let address = format!("127.0.0.1:{}", free_ports(1).unwrap());
    let mut joining =
        chronik_node_launcher::Node::new(&joins, &address, &directory.path().join("joining")).unwrap();
    joining.spawn().unwrap();
    let line = joining.wait_for_log("failed to join the cluster").unwrap();
    assert!(line.contains("has a different cluster secret"), "{line}");
    fs::copy(right, wrong).unwrap();
    joining.wait_ready().unwrap();
}

#[test]
fn a_secured_cluster_requires_a_secret() {
    let several = ["--replication-followers", "127.0.0.1:9093"];
    let output =
        run(&[&["standalone", "--listen", "127.0.0.1:0", "--security", "required"], &several[..]].concat());
    let message = stderr(&output);
    assert!(output.status.code() == Some(2) && message.contains("set cluster.secret.file"), "{message}");
}

/// Follows `docs/guides/inter-broker-authentication.md`. The nodes start like those of a release that had ACLs and no
/// inter-broker authentication: they neither offer nor require it.
#[test]
fn a_running_cluster_gets_inter_broker_authentication_in_two_rolling_restarts() {
    let directory = TempDir::new().unwrap();
    let secret = directory.path().join("secret").display().to_string();
    fs::write(&secret, "shared").unwrap();
    let first = free_ports(3).unwrap();
    let mut nodes: Vec<Node> = (0..3).map(|at| start_of_three(&directory, first, at, &[])).collect();
    wait_for_status(&nodes[0], "three healthy nodes", is_healthy);
    ok(&nodes[0], &["topic", "create", "t"]);
    let acls = ["--authorizer-class-name", "acl", "--allow-everyone-if-no-acl-found=true"];
    let with_secret = [&acls[..], &["--cluster-secret-file", &secret]].concat();
    let optional = [&with_secret[..], &["--cluster-secret-required=false"]].concat();
    // After a restart, partitions are not on their preferred leader for a while. The ACL settings differ during the
    // first round.
    let is_in_sync = |status: &Value| {
        let is_expected = |problem: &Value| {
            problem["kind"] == "not-led-by-preferred" || problem["advice"] == "align-settings"
        };
        status["brokers"].as_array().is_some_and(|brokers| brokers.len() == 3)
            && status["problems"].as_array().is_some_and(|problems| problems.iter().all(is_expected))
    };
    let mut produced = String::new();
    for flags in [optional, with_secret] {
        let flags: Vec<String> = flags.into_iter().map(str::to_owned).collect();
        for at in 0..3 {
            let mut node = nodes.remove(0);
            node.signal(chronik_node_launcher::Signal::TERM);
            node.wait();
            nodes.push(start_of_three(&directory, first, at, &flags));
            wait_for_status(&nodes[2], "three nodes, in sync", is_in_sync);
            let output = nodes[2].admin_with_input(&["produce", "t"], "record\n");
            assert!(output.status.success(), "{}", stderr(&output));
            produced += "record\n";
        }
    }
    assert_eq!(ok(&nodes[0], &["consume", "t"]), produced);

    let mut command = chronik();
    command.args(["standalone", "--join", &nodes[0].bootstrap]);
    let address = format!("127.0.0.1:{}", free_ports(1).unwrap());
    let mut joining =
        chronik_node_launcher::Node::new(&command, &address, &directory.path().join("joining")).unwrap();
    joining.spawn().unwrap();
    joining.wait_for_log("did not authenticate with the cluster secret").unwrap();
}
