//! Follows `docs/guides/disaster-recovery.md`, and checks the safeguards of the offline commands.

use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use crate::common::{run, stderr, stdout};
use crate::fleet::{Fleet, wait_until};
use crate::restore::{
    assert_identical_replicas, cluster, file, on_node, power_off, records, start_nodes, use_coordinators,
    wait_for_checkpoint, wait_for_nodes,
};
use crate::runbook::Runbook;

/// The name and checksum of every file but the lock.
fn contents(directory: &Path) -> String {
    let script = "find . -type f ! -name '*lock' -exec cksum {} + | sort";
    stdout(&Command::new("sh").args(["-c", script]).current_dir(directory).output().unwrap())
}

/// Node 1 is in sync for `orders`, is behind for `lagging`, and has no replica of `scratch`.
fn cluster_with_risks() -> Fleet {
    let mut fleet = cluster();
    fleet.produce("orders", "before\n");
    fleet.topic_on("scratch", "2");
    fleet.produce("scratch", "elsewhere\n");
    fleet.topic_on("lagging", "2,3,1");
    fleet.produce("lagging", "early\n");
    fleet.crash(1);
    fleet.fill_and_throttle("lagging");
    fleet.start(1);
    wait_until("only `lagging` is under-replicated", || {
        fleet.nodes[&1].send("GET", "/health/ready", "", "").status == 200
            && fleet.nodes[&1].send("GET", "/v1/cluster/status", "", "").json()["totals"]["under_replicated"]
                == 1
    });
    wait_for_stored_metadata(&fleet);
    fleet
}

/// Waits until every node has stored the metadata. A node serves committed changes before its own log has them, but a
/// recovery reads only that log.
fn wait_for_stored_metadata(fleet: &Fleet) {
    wait_until("every node has stored the metadata", || {
        fleet.nodes.values().any(|node| {
            let metadata = &node.send("GET", "/v1/cluster/status", "", "").json()["metadata"];
            let mut members =
                ["voters", "observers"].iter().flat_map(|list| metadata[list].as_array()).flatten();
            metadata["role"] == "leader" && members.all(|member| member["lag"] == 0)
        })
    });
}

/// Steps 2 to 5.
fn recover_node_1(fleet: &mut Fleet) -> Runbook {
    let mut book = Runbook::open("disaster-recovery");
    let before = contents(&fleet.data_dir(1));
    let plan = on_node(&mut book, fleet, 1).run("cluster recover");
    for part in
        ["would become the only voter", "lagging-0: replicas 2,3,1", "scratch-0: replicas 2,", "voters (2,3)"]
    {
        assert!(plan.contains(part) && !plan.contains("orders"), "{plan}");
    }
    assert_eq!(contents(&fleet.data_dir(1)), before);
    assert!(book.run("--voters-are-gone").contains("next steps"));
    start_nodes(&mut book, fleet, &[1]);
    wait_until("node 1 serves", || fleet.nodes[&1].send("GET", "/health/ready", "", "").status == 200);
    assert_eq!(records(fleet, "orders"), ["before"]);
    fleet.produce("orders", "alone\n");
    book.run("elect lagging");
    fleet.unthrottle();
    book
}

/// Steps 6 to 8.
fn add_the_other_voters(mut book: Runbook, fleet: &mut Fleet) {
    start_nodes(&mut book, fleet, &[2, 3]);
    wait_until("they are back", || [2, 3].iter().all(|id| fleet.broker(*id)["fenced"] == false));
    book.run("elect scratch");
    wait_for_nodes(fleet, 3);
    book.run("cluster status --wait");
    book.run("rebalance");
    fleet.produce("orders", "after\n");
    assert_eq!(records(fleet, "orders"), ["before", "alone", "after"]);
    assert_eq!(records(fleet, "lagging")[0], "early");
    use_coordinators(fleet, "after", 2);
}

#[test]
fn the_survivor_of_two_lost_disks_rebuilds_the_cluster() {
    let mut fleet = cluster_with_risks();
    power_off(&mut fleet);
    [2, 3].into_iter().for_each(|id| fleet.wipe(id));
    let book = recover_node_1(&mut fleet);
    add_the_other_voters(book, &mut fleet);
    assert!(records(&fleet, "scratch").is_empty());
    assert_identical_replicas(&mut fleet, &["scratch"]);
}

#[test]
fn old_disks_that_come_back_after_a_recovery_join_the_new_quorum() {
    let mut fleet = cluster_with_risks();
    fleet.crash(1);
    fleet.ok("topic create late -p 1 -r 2");
    fleet.produce("orders", "lost\n");
    power_off(&mut fleet);
    let book = recover_node_1(&mut fleet);
    add_the_other_voters(book, &mut fleet);
    assert_eq!(records(&fleet, "scratch"), ["elsewhere"]);
    for id in [2, 3] {
        assert!(file(&fleet, id, "lost-metadata.txt").contains("topic late "));
    }
    assert_identical_replicas(&mut fleet, &["scratch"]);
}

/// The ISR is below `min.insync.replicas`, so the high watermark can't advance.
#[test]
fn the_survivor_serves_the_records_that_it_knows_to_be_committed() {
    let mut fleet = cluster();
    fleet.ok("topic alter orders --set min.insync.replicas=2");
    fleet.produce("orders", "before\n");
    // On a slow machine, the first checkpoint precedes the record.
    wait_for_checkpoint(&fleet, 1, "orders", 1);
    wait_for_stored_metadata(&fleet);
    power_off(&mut fleet);
    let survivor = fleet.data_dir(1);
    assert!(
        run(&["cluster", "recover", "--voters-are-gone", "--data-dir", survivor.to_str().unwrap()])
            .status
            .success()
    );
    fleet.start(1);
    wait_until("node 1 serves", || fleet.nodes[&1].send("GET", "/health/ready", "", "").status == 200);
    assert_eq!(records(&fleet, "orders"), ["before"]);
}

#[test]
fn returning_voters_keep_the_records_that_the_survivor_has_lost() {
    let mut fleet = cluster();
    fleet.produce("orders", "before\n");
    [2, 3, 1].into_iter().for_each(|id| fleet.stop(id));
    let survivor = fleet.data_dir(1);
    std::fs::remove_dir_all(survivor.join("partitions")).unwrap();
    let output = run(&["cluster", "recover", "--voters-are-gone", "--data-dir", survivor.to_str().unwrap()]);
    assert!(
        stdout(&output).contains("corrupt on this node") && stdout(&output).contains("orders-0"),
        "{}",
        stdout(&output)
    );

    (1..=3).for_each(|id| fleet.start(id));
    fleet.topic_on("later", "1");
    wait_until("they are back", || [2, 3].iter().all(|id| fleet.broker(*id)["fenced"] == false));
    fleet.ok("topic reassign later --replicas 0=1,2,3 --watch");
    wait_until("all three vote", || fleet.status()["metadata"]["voters"].as_array().unwrap().len() == 3);
    fleet.stop(1);
    fleet.ok("topic elect orders --unclean");
    assert_eq!(records(&fleet, "orders"), ["before"]);
}

#[test]
fn a_node_without_the_files_of_its_log_does_not_start() {
    let mut fleet = cluster();
    fleet.produce("orders", "before\n");
    [2, 3, 1].into_iter().for_each(|id| fleet.stop(id));
    let directory = fleet.data_dir(1);
    std::fs::remove_file(directory.join("checkpoint")).unwrap();
    for name in ["journal", "partitions"] {
        std::fs::remove_dir_all(directory.join(name)).unwrap();
    }
    let (listen, directory) = (fleet.address(1), directory.to_str().unwrap());
    let peers = format!("1@{listen}");
    for command in [
        &["raft-cluster", "--node-id=1", "--listen", &listen, "--peers", &peers][..],
        &["cluster", "recover"],
    ] {
        let output = run(&[command, &["--data-dir", directory]].concat());
        assert!(!output.status.success() && stderr(&output).contains("had records"), "{}", stderr(&output));
    }
}

#[test]
fn an_observer_can_become_the_only_voter() {
    let mut fleet = Fleet::running(1, 2);
    fleet.ok("topic create orders -p 1 -r 2");
    fleet.produce("orders", "before\n");
    wait_for_stored_metadata(&fleet);
    power_off(&mut fleet);
    let directory = fleet.data_dir(2);
    // It is repeated, as after an interruption.
    for former_voters in [json!([1]), json!([])] {
        let output = run(&[
            "cluster",
            "recover",
            "--json",
            "--voters-are-gone",
            "--data-dir",
            directory.to_str().unwrap(),
        ]);
        let printed: Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!((&printed["done"], &printed["former_voters"]), (&json!(true), &former_voters));
    }
    assert!(file(&fleet, 2, "node.toml").contains("role = \"voter\""));
    fleet.launch("raft-cluster", 2, &[&format!("--peers=2@{}", fleet.address(2))]);
    fleet.produce("orders", "after\n");
    assert_eq!(records(&fleet, "orders"), ["before", "after"]);
}

#[test]
fn the_offline_commands_reject_unsafe_changes() {
    let mut fleet = Fleet::new(1);
    fleet.launch("standalone", 1, &[]);
    let rejects = |words: &[&str], directory: &Path, cause: &str| {
        let output = run(&[&["cluster"], words, &["--data-dir", directory.to_str().unwrap()]].concat());
        assert!(
            !output.status.success() && stderr(&output).contains(cause),
            "{words:?}: {}",
            stderr(&output)
        );
    };
    let (recover, new_id) = (&["recover", "--voters-are-gone"][..], &["new-id"][..]);
    let both_reject = |directory: &Path, cause: &str| {
        [recover, new_id].into_iter().for_each(|words| rejects(words, directory, cause));
    };
    let (directory, other) = (fleet.data_dir(1), fleet.data_dir(2));
    both_reject(&directory, "in use");
    fleet.stop(1);
    both_reject(&other, "no node.toml");
    std::fs::create_dir(&other).unwrap();
    std::fs::write(other.join("meta.properties"), "").unwrap();
    both_reject(&other, "Apache Kafka");
    assert_eq!(std::fs::read_dir(&other).unwrap().count(), 1);

    let (before, format) = (contents(&directory), file(&fleet, 1, "format"));
    rejects(recover, &directory, "standalone node");
    rejects(&["new-id", "--cluster-id", "AAAAAAAAAAAAAAAAAAAAAA"], &directory, "reserved");
    rejects(&["new-id", "--cluster-id", "short"], &directory, "short");
    std::fs::write(directory.join("format"), "999\n").unwrap();
    both_reject(&directory, "999");
    std::fs::write(directory.join("format"), &format).unwrap();
    assert_eq!(contents(&directory), before);

    // A change upgrades an earlier format, but 0.2.0 can still read the directory.
    std::fs::write(directory.join("format"), "1\n").unwrap();
    let id = "-T1uWl0PTtGwVfD1FhcSxA";
    assert!(
        run(&["cluster", "new-id", "--cluster-id", id, "--data-dir", directory.to_str().unwrap()])
            .status
            .success()
    );
    assert_eq!(file(&fleet, 1, "format"), "5\n");
    fleet.launch("standalone", 1, &[]);
    assert_eq!(fleet.status()["cluster_id"], id);
}
