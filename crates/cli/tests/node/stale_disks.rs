//! Disks that go back in time: restored copies, and power losses with `flush=os`.

use std::fs;

use chronik_node_launcher::Signal;
use serde_json::Value;

use crate::common::{run, stdout};
use crate::disk_faults::partition;
use crate::fleet::{Fleet, wait_until};
use crate::quarantine::entries;
use crate::restore::{file, power_off, records, wait_for_nodes};
use crate::stored_formats::copy;

/// Starts nodes until `orders` has the record `old` on the last three of them.
fn cluster(voters: u16, nodes: u16, min_isr: u16, flags: &[&str]) -> Fleet {
    let mut fleet = Fleet::new(voters);
    (1..=nodes).for_each(|id| fleet.start_with(id, flags));
    wait_for_nodes(&fleet, voters.into());
    fleet.topic_on("orders", &format!("{},{},{nodes}", nodes - 2, nodes - 1));
    fleet.ok(&format!("topic alter orders --set min.insync.replicas={min_isr}"));
    fleet.produce("orders", "old\n");
    fleet
}

/// Copies a node's directory. That of a running node is what a power loss can leave of it with `flush=os`.
pub fn snapshot(fleet: &Fleet, id: u16) {
    let signal = |signal| fleet.nodes.get(&id).map(|node| node.signal(signal));
    signal(Signal::STOP);
    copy(&fleet.data_dir(id), &fleet.data_dir(id).with_extension("copy"));
    signal(Signal::CONT);
}

/// Restores the copy as `cp` would.
fn restore_files(fleet: &Fleet, id: u16) {
    fleet.wipe(id);
    fs::rename(fleet.data_dir(id).with_extension("copy"), fleet.data_dir(id)).unwrap();
}

/// Restores the copy as a volume snapshot would, which preserves the creation time of the journal's directory.
pub fn restore(fleet: &Fleet, id: u16) {
    let (journal, kept) = (fleet.data_dir(id).join("journal"), fleet.data_dir(id).with_extension("journal"));
    fs::rename(&journal, &kept).unwrap();
    fs::read_dir(&kept).unwrap().for_each(|file| fs::remove_file(file.unwrap().path()).unwrap());
    restore_files(fleet, id);
    copy(&journal, &kept);
    fs::remove_dir_all(&journal).unwrap();
    fs::rename(kept, journal).unwrap();
}

/// Leaves the nodes as if they had crashed before they checkpointed a high watermark.
fn forget_commits(fleet: &Fleet, ids: &[u16]) {
    ids.iter().for_each(|id| drop(fs::remove_file(fleet.data_dir(*id).join("high-watermarks.txt"))));
}

fn start(fleet: &mut Fleet, ids: &[u16]) {
    ids.iter().for_each(|id| fleet.start(*id));
    for id in ids {
        wait_until("the node is ready", || {
            fleet.nodes[id].send("GET", "/health/ready", "", "").status == 200
        });
    }
}

fn stop(fleet: &mut Fleet, id: u16) {
    fleet.stop(id);
    wait_until("the node is fenced", || fleet.broker(id)["fenced"] == true);
}

/// Waits for the leader of `orders`, which must be under-replicated.
fn wait_for_leader(fleet: &Fleet, leader: Option<u16>) {
    wait_until("the expected leader", || {
        fleet.status()["partitions"][0].get("leader") == Some(&Value::from(leader))
    });
}

fn assert_recovers(fleet: &Fleet) {
    wait_for_nodes(fleet, fleet.voters.into());
    fleet.produce("orders", "after\n");
    assert_eq!(records(fleet, "orders"), ["old", "new", "after"]);
    fleet.nodes.keys().for_each(|id| assert_eq!(file(fleet, *id, "lost-records.txt"), ""));
}

/// Node 1 votes. The others are stopped, and node 2, which was the last in the ISR, has lost the record `new`.
fn last_replica_goes_back(min_isr: u16, flags: &[&str]) -> Fleet {
    let fleet = last_replica_crashes(cluster(1, 4, min_isr, flags));
    restore(&fleet, 2);
    fleet
}

/// The same, before the copy of node 2 is restored.
fn last_replica_crashes(mut fleet: Fleet) -> Fleet {
    snapshot(&fleet, 2);
    wait_for_nodes(&fleet, 1);
    fleet.produce("orders", "new\n");
    for id in [4, 3] {
        // A leader is sure to know the high watermark.
        fleet.ok(&format!("topic reassign orders --replicas 0={id},{},2 --watch", 7 - id));
        fleet.ok("topic elect orders");
        wait_until("the leader serves", || records(&fleet, "orders").len() == 2);
    }
    [4, 3].into_iter().for_each(|id| stop(&mut fleet, id));
    fleet.crash(2);
    fleet
}

#[test]
fn a_restored_voter_waits_for_the_late_peer_that_has_the_records() {
    let mut fleet = cluster(3, 3, 2, &[]);
    fleet.stop(1);
    snapshot(&fleet, 1);
    fleet.start(1);
    wait_for_nodes(&fleet, 3);
    stop(&mut fleet, 2);
    fleet.produce("orders", "new\n");
    power_off(&mut fleet);
    restore(&fleet, 1);
    start(&mut fleet, &[2, 1]);
    wait_for_leader(&fleet, None);
    fleet.start(3);
    assert_recovers(&fleet);
}

#[test]
fn an_unclean_shutdown_without_fsync_ends_eligibility_and_a_clean_one_does_not() {
    let mut fleet = last_replica_goes_back(2, &["--flush=os"]);
    start(&mut fleet, &[2]);
    wait_for_leader(&fleet, None);
    start(&mut fleet, &[3]);
    assert_recovers(&fleet);
}

#[test]
fn without_an_eligible_replica_the_longest_log_leads_once_all_are_back() {
    let mut fleet = last_replica_goes_back(1, &[]);
    // Only the other replica shows that this was more than a crash.
    start(&mut fleet, &[3]);
    start(&mut fleet, &[2]);
    wait_for_leader(&fleet, None);
    assert!(fleet.ok("cluster status").contains("no replica is known to have all records"));
    stop(&mut fleet, 2);
    start(&mut fleet, &[2, 4]);
    assert_recovers(&fleet);
}

#[test]
fn a_follower_takes_over_from_a_leader_that_lacks_committed_records() {
    let mut fleet = last_replica_goes_back(2, &[]);
    start(&mut fleet, &[2]);
    wait_for_leader(&fleet, Some(2));
    start(&mut fleet, &[4]);
    assert_recovers(&fleet);
}

#[test]
fn conflicting_committed_records_are_kept_until_an_unclean_election() {
    let mut fleet = last_replica_goes_back(1, &[]);
    start(&mut fleet, &[2]);
    fleet.produce("orders", "other\n");
    start(&mut fleet, &[3]);
    fleet.nodes.get_mut(&3).unwrap().expect_log("this replica keeps its log");
    let status = fleet.fails("cluster status --check");
    assert!(status.contains("node 3 has committed records of orders-0 from offset 1 on"), "{status}");
    assert_eq!(records(&fleet, "orders"), ["old", "other"]);
    stop(&mut fleet, 2);
    fleet.ok("topic elect orders --unclean");
    start(&mut fleet, &[2]);
    wait_for_nodes(&fleet, 1);
    assert_eq!(records(&fleet, "orders"), ["old", "new"]);
}

#[test]
fn a_conflict_is_quarantined_for_good_although_the_topic_allows_unclean_elections() {
    let mut fleet = last_replica_goes_back(1, &[]);
    start(&mut fleet, &[2]);
    fleet.produce("orders", "other\n");
    fleet.ok("topic alter orders --set unclean.leader.election.enable=true");
    start(&mut fleet, &[3]);
    fleet.nodes.get_mut(&3).unwrap().expect_log("this replica keeps its log");
    assert_eq!(Vec::from_iter(entries(&fleet, 3).iter().map(|entry| &entry["reason"])), ["committed"]);
}

/// Which history wins, and how the loser notices, depends on the Raft terms.
#[test]
fn two_histories_without_epochs_converge_and_erase_nothing() {
    two_histories_converge(&[3]);
}

/// All nodes register again, so that only the rest of the metadata differs.
#[test]
fn two_histories_without_epochs_converge_when_all_nodes_start_together() {
    two_histories_converge(&[1, 2, 3]);
}

/// Nodes 1 and 2 are restored and take writes. Then the nodes `last` are started, or restarted.
fn two_histories_converge(last: &[u16]) {
    let flags = ["--features-upgrade=manual"];
    let mut fleet = cluster(3, 3, 1, &flags);
    let restart = |fleet: &mut Fleet, ids: &[u16]| ids.iter().for_each(|id| fleet.start_with(*id, &flags));
    // Node 3 stops first, so that the snapshots have a leader for the partition without it.
    (1..=3).rev().for_each(|id| fleet.stop(id));
    (1..=2).for_each(|id| snapshot(&fleet, id));
    restart(&mut fleet, &[1, 2, 3]);
    wait_for_nodes(&fleet, 3);
    fleet.produce("orders", "a\nb\nc\n");
    (1..=3).for_each(|id| fleet.stop(id));
    (1..=2).for_each(|id| restore_files(&fleet, id));
    restart(&mut fleet, &[1, 2]);
    wait_until("they take writes", || fleet.attempt("topic create fresh -p 1 -r 2").status.success());
    fleet.produce("orders", "other\n");
    last.iter().filter(|id| **id != 3).for_each(|id| fleet.stop(*id));
    restart(&mut fleet, last);
    wait_until("all replicas are in sync", || partition(&fleet.servers(), "orders")["isr"][2].is_number());
    let served = records(&fleet, "orders");
    let losers: &[u16] = if served == ["old", "other"] { &[3] } else { &[1, 2] };
    assert!(losers == [3] || served == ["old", "a", "b", "c"], "{served:?}");
    let is_kept = |id: &u16| entries(&fleet, *id).iter().any(|entry| entry["topic"] == "orders");
    assert!(losers.iter().any(is_kept));
}

#[test]
fn a_file_copy_of_a_running_node_does_not_lead() {
    let mut fleet = last_replica_crashes(cluster(1, 4, 1, &[]));
    restore_files(&fleet, 2);
    start(&mut fleet, &[2]);
    wait_until("the node is unfenced", || fleet.broker(2)["fenced"] == false);
    assert_eq!(fleet.status()["partitions"][0]["leader"], Value::Null);
    start(&mut fleet, &[3, 4]);
    assert_recovers(&fleet);
}

#[test]
fn a_follower_that_missed_the_commit_takes_over_from_a_restarted_leader() {
    // With 2 the follower is an eligible leader, and with 1 it is not.
    for min_isr in [2, 1] {
        let mut fleet = last_replica_goes_back(min_isr, &[]);
        forget_commits(&fleet, &[3, 4]);
        start(&mut fleet, &[2]);
        wait_for_leader(&fleet, Some(2));
        start(&mut fleet, &[3]);
        wait_until("the logs agree", || partition(&fleet.servers(), "orders")["isr"][1].is_number());
        assert_recovers(&fleet);
    }
}

#[test]
fn records_committed_just_before_all_nodes_crash_survive_a_snapshot_of_the_leader() {
    let mut fleet = cluster(3, 3, 2, &[]);
    wait_until("node 1 leads", || {
        fleet.attempt("topic elect orders");
        partition(&fleet.servers(), "orders")["leader"] == 1
    });
    snapshot(&fleet, 1);
    wait_for_nodes(&fleet, 3);
    fleet.produce("orders", "new\n");
    power_off(&mut fleet);
    restore(&fleet, 1);
    forget_commits(&fleet, &[2, 3]);
    start(&mut fleet, &[1, 2]);
    wait_until("the records are readable", || {
        stdout(&fleet.attempt("consume orders --timeout 2")) == "old\nnew\n"
    });
    fleet.start(3);
    assert_recovers(&fleet);
}

#[test]
fn an_unclean_election_of_another_partition_does_not_give_up_committed_records() {
    let fleet = cluster(1, 4, 1, &[]);
    fleet.topic_on("spare", "4,2");
    let mut fleet = last_replica_crashes(fleet);
    restore(&fleet, 2);
    start(&mut fleet, &[4]);
    wait_until("the election", || fleet.attempt("topic elect spare --unclean").status.success());
    fleet.ok("topic delete spare");
    stop(&mut fleet, 4);
    start(&mut fleet, &[2]);
    wait_until("node 2 leads", || partition(&fleet.servers(), "orders")["leader"] == 2);
    start(&mut fleet, &[3]);
    wait_until("the logs agree", || partition(&fleet.servers(), "orders")["isr"][1].is_number());
    assert_recovers(&fleet);
}

#[test]
fn records_that_may_be_committed_are_saved_before_they_are_truncated() {
    let mut fleet = last_replica_goes_back(1, &[]);
    forget_commits(&fleet, &[3]);
    start(&mut fleet, &[2]);
    fleet.produce("orders", "other\n");
    start(&mut fleet, &[3]);
    wait_until("the logs agree", || partition(&fleet.servers(), "orders")["isr"][1].is_number());
    fleet.nodes.get_mut(&3).unwrap().expect_log("truncating records that a restarted leader lacks");
    fleet.stop(3);
    let dir = fleet.data_dir(3).display().to_string();
    let saved = stdout(&run(&["log", "dump", "--truncated", "--records", "--data-dir", &dir]));
    assert!(saved.starts_with("orders-0 1: ") && saved.ends_with("value \"new\"\n"), "{saved}");
    assert_eq!(saved.lines().count(), 1);
    assert_eq!(Vec::from_iter(entries(&fleet, 3).iter().map(|entry| &entry["expires"])), [false]);

    // An earlier copy that is corrupt is reported, and does not hide this one.
    let copy = fs::read_dir(fleet.data_dir(3).join("truncated")).unwrap().next().unwrap().unwrap().path();
    fs::write(copy.to_str().unwrap().replace("0001-0", "0000-0"), "junk").unwrap();
    let output = run(&["log", "dump", "--truncated", "--records", "--data-dir", &dir]);
    assert_eq!((stdout(&output), output.status.code()), (saved, Some(1)));
}

#[test]
fn an_offline_log_that_has_no_more_records_does_not_prevent_the_election() {
    let mut fleet = last_replica_crashes(cluster(1, 4, 1, &[]));
    restore_files(&fleet, 2);
    let log = fs::read_dir(fleet.data_dir(4).join("partitions")).unwrap().next().unwrap().unwrap();
    fs::write(log.path().join(format!("{:020}.log", 0)), b"").unwrap();
    start(&mut fleet, &[2, 3, 4]);
    assert_recovers(&fleet);
}

#[test]
fn the_only_complete_log_takes_over_even_if_its_node_has_to_discard_its_metadata() {
    // With 3, node 2 is an eligible leader in the earlier metadata, in whatever order the nodes are fenced.
    let mut fleet = cluster(3, 3, 3, &[]);
    fleet.stop(1);
    snapshot(&fleet, 1);
    fleet.start(1);
    wait_for_nodes(&fleet, 3);
    fleet.crash(2);
    wait_until("the node is fenced", || fleet.broker(2)["fenced"] == true);
    fleet.ok("topic alter orders --set min.insync.replicas=2");
    fleet.produce("orders", "new\n");
    [1, 3].into_iter().for_each(|id| fleet.stop(id));
    restore_files(&fleet, 1);
    // These two form a quorum that has missed the fencing.
    start(&mut fleet, &[1, 2]);
    wait_until("they lead", || partition(&fleet.servers(), "orders")["isr"] == serde_json::json!([1, 2]));
    fleet.ok("topic alter orders --set min.insync.replicas=2");
    fleet.start(3);
    wait_until("the logs agree", || partition(&fleet.servers(), "orders")["isr"][2].is_number());
    assert_recovers(&fleet);
}

#[test]
fn a_lost_journal_ends_eligibility_and_is_reported_if_no_replica_has_its_records() {
    for (min_isr, is_reported) in [(2, false), (1, true)] {
        let mut fleet = last_replica_crashes(cluster(1, 4, min_isr, &[]));
        let dir = fleet.data_dir(2);
        fs::read_dir(dir.join("journal"))
            .unwrap()
            .for_each(|file| fs::write(file.unwrap().path(), b"").unwrap());
        assert_eq!(run(&["log", "verify", "--data-dir", dir.to_str().unwrap()]).status.code(), Some(1));
        start(&mut fleet, &[2]);
        wait_until("the node is unfenced", || fleet.broker(2)["fenced"] == false);
        assert_eq!(fleet.status()["partitions"][0]["leader"], Value::Null);
        start(&mut fleet, &[3, 4]);
        assert_recovers(&fleet);
        assert_eq!(fleet.status().to_string().contains("node 2 has lost a journal file"), is_reported);
        assert_eq!(fs::remove_file(dir.join("journal.lost")).is_ok(), is_reported);
        fleet.wait_healthy();
    }
}

#[test]
fn an_older_copy_of_a_second_log_directory_ends_eligibility() {
    let mut fleet = Fleet::new(1);
    let [second, older] = ["second", "older"].map(|name| fleet.data_dir(2).with_extension(name));
    let dirs = format!("--log-dirs={},{}", fleet.data_dir(2).display(), second.display());
    [1, 3].into_iter().for_each(|id| fleet.start(id));
    fleet.start_with(2, &[&dirs]);
    wait_for_nodes(&fleet, 1);
    fleet.topic_on("orders", "2,3");
    stop(&mut fleet, 2);
    copy(&second, &older);
    fleet.start_with(2, &[&dirs]);
    wait_until("node 2 is in sync", || partition(&fleet.servers(), "orders")["isr"][1].is_number());
    [3, 2].into_iter().for_each(|id| stop(&mut fleet, id));
    fs::remove_dir_all(&second).unwrap();
    fs::rename(older, second).unwrap();
    fleet.start_with(2, &[&dirs]);
    fleet.nodes.get_mut(&2).unwrap().expect_log("a log directory is older than the node's last run");
}

/// After an unclean election of another topic, the leader of `orders` has a restored log, and has committed another record.
fn unrelated_unclean_election(flags: &[&str]) -> Fleet {
    let fleet = cluster(1, 4, 1, flags);
    fleet.topic_on("spare", "4,2");
    let mut fleet = last_replica_crashes(fleet);
    restore(&fleet, 2);
    start(&mut fleet, &[4]);
    wait_until("the election", || fleet.attempt("topic elect spare --unclean").status.success());
    fleet.ok("topic delete spare");
    stop(&mut fleet, 4);
    start(&mut fleet, &[2]);
    fleet.produce("orders", "other\n");
    // Node 1 copies the restored log, and has no reason to doubt its own.
    fleet.ok("topic reassign orders --replicas 0=1,2,3");
    wait_until("node 1 leads", || {
        fleet.attempt("topic elect orders");
        partition(&fleet.servers(), "orders")["leader"] == 1
    });
    fleet
}

#[test]
fn an_unclean_election_permits_no_truncation_in_another_partition() {
    let mut fleet = unrelated_unclean_election(&[]);
    start(&mut fleet, &[3]);
    wait_until("the logs conflict", || {
        fleet.status().to_string().contains("node 3 has committed records of orders-0 from offset 1 on")
    });
}

#[test]
fn before_an_upgrade_is_finalized_such_records_are_truncated_only_once_they_are_quarantined() {
    let mut fleet = unrelated_unclean_election(&["--features-upgrade=manual"]);
    let obstacle = fleet.data_dir(3).join("quarantine");
    fs::write(&obstacle, "").unwrap();
    start(&mut fleet, &[3]);
    let status = || stdout(&fleet.attempt("cluster status"));
    wait_until("the replica keeps its log", || {
        status().contains("node 3 has yet to quarantine records of orders")
    });
    fs::remove_file(obstacle).unwrap();
    wait_until("it is in sync", || partition(&fleet.servers(), "orders")["isr"][2].is_number());
    wait_until("the entry is reported", || {
        status().contains("node 3 has quarantined committed records of orders")
    });
    let dir = fleet.data_dir(3).display().to_string();
    assert!(
        stdout(&run(&["quarantine", "dump", "orders", "--records", "--data-dir", &dir]))
            .ends_with("value \"new\"\n")
    );
}

#[test]
fn nodes_that_return_at_new_addresses_after_a_power_loss_do_not_wait_for_an_absent_one() {
    let mut fleet = cluster(3, 3, 1, &[]);
    power_off(&mut fleet);
    fleet.change_addresses();
    start(&mut fleet, &[1, 2]);
    wait_until("they are in sync", || {
        partition(&fleet.servers(), "orders")["isr"] == serde_json::json!([1, 2])
    });
}

#[test]
fn the_minimum_in_every_node_file_keeps_a_replica_eligible() {
    let mut fleet = Fleet::new(1);
    let flags = ["--min-insync-replicas=2"];
    (1..=3).for_each(|id| fleet.start_with(id, &flags));
    wait_for_nodes(&fleet, 1);
    fleet.topic_on("orders", "2,3");
    fleet.produce("orders", "old\n");
    [3, 2].into_iter().for_each(|id| fleet.crash(id));
    fleet.start_with(3, &flags);
    wait_for_leader(&fleet, Some(3));
}

/// The leader has copied the compacted log, and knows no high watermark. Only the gaps show what was committed.
#[test]
fn a_restored_replica_keeps_no_deleted_key_although_the_leader_has_forgotten_the_commits() {
    let mut fleet = Fleet::new(1);
    (1..=3).for_each(|id| fleet.start_with(id, &["--log-cleaner-backoff-ms=50"]));
    let no_cleaner = ["--log-cleaner-enable=false"];
    fleet.start_with(4, &no_cleaner);
    wait_for_nodes(&fleet, 1);
    fleet.topic_on("orders", "2,3");
    fleet.ok("topic alter orders --set cleanup.policy=compact --set min.insync.replicas=3");
    fleet.produce("orders -K :", "deleted:old\n");
    snapshot(&fleet, 2);
    wait_for_nodes(&fleet, 1);
    fleet.produce("orders -K : -Z", "deleted:\nkept:new\n");
    fleet.ok("topic alter orders --set delete.retention.ms=1 --set max.compaction.lag.ms=1");
    wait_until("the tombstone is removed", || records(&fleet, "orders").len() == 1);
    let compacted = records(&fleet, "orders");
    fleet.ok("topic reassign orders --replicas 0=2,3,4 --watch");
    [4, 3, 2].into_iter().for_each(|id| fleet.crash(id));
    restore(&fleet, 2);
    forget_commits(&fleet, &[4]);
    fleet.start_with(4, &no_cleaner);
    wait_for_leader(&fleet, Some(4));
    start(&mut fleet, &[2]);
    wait_until("node 2 is in sync", || fleet.status()["partitions"][0]["isr"][1].is_number());
    start(&mut fleet, &[3]);
    wait_until("node 2 leads", || {
        fleet.attempt("topic elect orders");
        partition(&fleet.servers(), "orders")["leader"] == 2
    });
    wait_for_nodes(&fleet, 1);
    assert_eq!(records(&fleet, "orders"), compacted);
}

/// Otherwise the leader would have the only copy until the followers had copied the log again.
#[test]
fn a_follower_that_has_missed_no_tombstone_keeps_its_compacted_log_after_a_crash_of_the_leader() {
    let mut fleet = cluster(1, 4, 1, &[]);
    fleet.ok("topic alter orders --set cleanup.policy=compact");
    [4, 3].into_iter().for_each(|id| fleet.crash(id));
    fleet.produce("orders -K :", "key:new\n");
    fleet.crash(2);
    start(&mut fleet, &[2, 3, 4]);
    wait_for_nodes(&fleet, 1);
    for id in [3, 4] {
        let log = fleet.nodes[&id].log_lines().join("\n");
        assert!(!log.contains("truncating log fully"), "{log}");
    }
}
