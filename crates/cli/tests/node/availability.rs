//! Checks and elections that depend on another node's settings or disks.

use std::fs;

use chronik_client::ConfigOwner;

use crate::fleet::{Fleet, wait_until};
use crate::restore::{records, wait_for_nodes, with_client};

#[test]
fn every_check_uses_the_min_isr_of_the_leaders_own_settings() {
    let mut fleet = Fleet::new(1);
    fleet.start(1);
    [2, 3].into_iter().for_each(|id| fleet.start_with(id, &["--min-insync-replicas=2"]));
    wait_for_nodes(&fleet, 1);
    fleet.topic_on("orders", "2,3");
    assert!(fleet.fails("cluster safe-to-stop 3").contains("below min.insync.replicas (orders-0)"));
    fleet.crash(3);
    assert_eq!(fleet.status()["totals"]["under_min_isr"], 1);
    wait_until("the leader's metric", || {
        fleet.nodes[&2].send("GET", "/metrics", "", "").body.contains("\nchronik_under_min_isr_partitions 1")
    });
    fleet.set(ConfigOwner::AllBrokers, "min.insync.replicas", "1").unwrap();
    assert_eq!(fleet.status()["totals"]["under_min_isr"], 0);
}

#[test]
fn a_replica_on_a_missing_disk_is_listed_as_offline_and_never_wins_an_unclean_election() {
    let mut fleet = Fleet::new(1);
    let (first, second) = (fleet.data_dir(2), fleet.data_dir(2).with_extension("b"));
    let dirs = format!("--log-dirs={},{}", first.display(), second.display());
    fleet.start(1);
    fleet.start_with(2, &[&dirs]);
    fleet.start(3);
    wait_for_nodes(&fleet, 1);
    fleet.set(ConfigOwner::Broker(2), "cordoned.log.dirs", first.to_str().unwrap()).unwrap();
    fleet.topic_on("orders", "2,3");
    fleet.produce("orders", "both\n");
    fleet.crash(3);
    fleet.produce("orders", "lost\n");
    fleet.stop(2);
    fs::rename(&second, second.with_extension("unmounted")).unwrap();
    let wait_for = |fleet: &Fleet, leader: i32, offline: &[i32]| {
        wait_until("the leader and the offline replicas", || {
            let is_ready =
                fleet.nodes.values().all(|node| node.send("GET", "/health/ready", "", "").status == 200);
            let metadata =
                with_client(fleet, async |client| client.metadata(Some(&["orders"]), false).await.unwrap());
            let partition = &metadata.topics[0].partitions[0];
            is_ready && partition.leader_id == leader && partition.offline_replicas == offline
        });
    };
    fleet.start_with(2, &[&dirs]);
    wait_for(&fleet, -1, &[2, 3]);
    assert!(fleet.fails("topic elect orders --unclean").contains("log directory is offline"));
    fleet.start(3);
    wait_for(&fleet, -1, &[2]);
    fleet.ok("topic elect orders --unclean");
    wait_for(&fleet, 3, &[2]);

    fleet.stop(2);
    fs::rename(second.with_extension("unmounted"), &second).unwrap();
    fleet.start_with(2, &[&dirs]);
    wait_for_nodes(&fleet, 1);
    assert_eq!(records(&fleet, "orders"), ["both"]);
}
