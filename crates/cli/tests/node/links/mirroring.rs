//! What follows the source.

use std::time::Duration;

use chronik_status::LinkDescription;
use rdkafka::producer::Producer;
use serde_json::Value;

use super::{
    Clusters, TIMEOUT, assert_contains, commit, committed, json, open_transaction, orders_by_offset, start,
};
use crate::common::{stderr, stdout};
use crate::fleet::{Fleet, wait_until};

#[test]
fn offsets_survive_markers_and_a_log_start_inside_a_batch() {
    let clusters = Clusters::new();
    let Clusters { source, target } = &clusters;
    let offset = |fleet: &Fleet, name: &str| json::<Value>(fleet, "topic offsets orders")[0][name].as_i64();
    source.ok("topic trim orders --to-offset 1");
    open_transaction(source, "aborted").abort_transaction(TIMEOUT).unwrap();
    wait_until("the marker is written", || offset(source, "end_offset") == Some(5));
    source.produce("orders", "d\n");
    target.ok(&format!("link create old --from {} --topics orders", source.address(1)));
    clusters.wait_mirrored("orders");
    assert_eq!(orders_by_offset(target), "1:b,2:c,5:d,");

    // No further record arrives with the new log start, and the emptied partition has no negative lag.
    source.ok("topic trim orders --to-offset 6");
    wait_until("the log start follows", || offset(target, "start_offset") == Some(6));
    wait_until("there is no lag", || clusters.status().lag.records == Some(0));
}

#[test]
fn topics_partitions_and_configs_follow_by_rule() {
    let clusters = Clusters::new().linked();
    let Clusters { source, target } = &clusters;
    target.ok("link alter old --exclude-topics private-*");
    target.ok("topic alter orders --set max.message.bytes=2222222");
    target.ok("link sync old");
    source.produce("private-notes", "x\n");
    source.produce("payments", "y\n");
    source.ok("topic alter orders --partitions 2 --set max.message.bytes=3333333");
    assert!(source.nodes[&1].admin_with_input(&["produce", "orders", "-p", "1"], "d\n").status.success());
    // The topic only inherits this.
    source.ok("cluster alter --set log.retention.ms=444444444");
    clusters.wait_mirrored("payments");
    clusters.wait_mirrored("orders");
    wait_until("the retention follows", || {
        target.ok("topic configs orders retention.ms").contains("444444444")
    });
    assert_contains(&target.ok("topic configs orders max.message.bytes"), "2222222");

    target.ok("topic delete payments");
    target.ok("link sync old");
    let topics = target.ok("topic list");
    assert!(!topics.contains("private-notes") && !topics.contains("payments"), "{topics}");
    target.ok("link recopy old --topics payments --execute");
    clusters.wait_mirrored("payments");
}

#[test]
fn a_mirror_is_read_only_and_searchable() {
    let clusters = Clusters::new().linked();
    let Clusters { source, target } = &clusters;
    let produced = target.nodes[&1].admin_with_input(&["produce", "orders"], "local\n");
    assert_eq!(produced.status.code(), Some(1));
    assert_contains(&stderr(&produced), "chronik link promote");
    for words in ["topic trim orders --to-offset 1", "topic alter orders --partitions 2", "link delete old"] {
        assert_contains(&target.fails(words), "mirror");
    }
    target.ok("topic alter orders --set search.enabled=true");
    source.produce("orders", "needle in a haystack\n");
    wait_until("the record is found", || {
        stdout(&target.attempt("search orders needle")).contains("haystack")
    });
    assert_eq!(orders_by_offset(target), "0:a,1:b,2:c,3:needle in a haystack,");
}

#[test]
fn mirroring_continues_after_a_pause_and_after_crashes() {
    let mut clusters = Clusters::new().linked();
    assert_eq!(clusters.target.ok("link pause old"), "paused link old\n");
    clusters.source.produce("orders", "d\n");
    start(&mut clusters.target, &[]);
    assert!(json::<Vec<LinkDescription>>(&clusters.target, "link list")[0].paused);
    assert_contains(&clusters.target.fails("link promote old --topics orders"), "chronik link resume");
    // Long enough for an active link to fetch the record.
    std::thread::sleep(Duration::from_millis(500));
    assert_eq!(orders_by_offset(&clusters.target), "0:a,1:b,2:c,");
    assert_eq!(clusters.target.ok("link resume old"), "resumed link old\n");
    clusters.wait_mirrored("orders");

    start(&mut clusters.source, &[]);
    clusters.source.produce("orders", "e\n");
    clusters.wait_mirrored("orders");
    assert_eq!(orders_by_offset(&clusters.target), "0:a,1:b,2:c,3:d,4:e,");
}

#[test]
fn committed_offsets_follow_until_the_group_moves() {
    let mut clusters = Clusters::new().linked();
    commit(&clusters.source, "billing", 1);
    wait_until("the offset follows", || committed(&clusters.target, "billing") == Some(1));
    start(&mut clusters.target, &[]);
    let Clusters { source, target } = &clusters;
    commit(source, "billing", 2);
    wait_until("it follows after a restart", || committed(target, "billing") == Some(2));
    assert_eq!(target.ok("consume orders --group billing"), "c\n");

    target.ok("link alter old --exclude-groups test-*");
    target.ok("link sync old");
    let groups = ["billing", "test-run", "shipping"];
    for group in groups {
        commit(source, group, 1);
    }
    target.ok("link sync old");
    assert_eq!(groups.map(|group| committed(target, group)), [Some(3), None, Some(1)]);
}
