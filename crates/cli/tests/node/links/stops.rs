//! What stops a partition, and the remedies.

use std::fs;

use super::{Clusters, assert_contains, orders_by_offset, standalone, start};
use crate::fleet::{Fleet, wait_until};
use crate::stored_formats::copy;

/// Waits for the stop, and checks that the mirror is as it was.
fn expect_stop(clusters: &Clusters, cause: &str) {
    wait_until(cause, || clusters.orders().partitions[0].stopped.as_deref() == Some(cause));
    assert_contains(&clusters.target.fails("link status old --check"), "NOT safe to promote");
    clusters.target.fails("link promote old --topics orders");
    assert_eq!(orders_by_offset(&clusters.target), "0:a,1:b,2:c,");
}

/// Follows the advice of the status to copy the topic again.
fn recopy(clusters: &Clusters) {
    let (target, command) = (&clusters.target, "link recopy old --topics orders");
    assert_contains(&target.ok("link status old"), command);
    assert_contains(&target.ok(command), "would copy 1 topic again");
    assert_eq!(orders_by_offset(target), "0:a,1:b,2:c,");
    target.ok(&format!("{command} --execute"));
    clusters.wait_mirrored("orders");
    assert_eq!(clusters.orders().stopped_partitions, 0);
}

#[test]
fn a_recreated_topic_is_not_appended_to_its_predecessor() {
    let mut clusters = Clusters::new().linked();
    clusters.target.stop(1);
    clusters.source.ok("topic delete orders");
    for lines in ["w\nx\ny\n", "z\n"] {
        clusters.source.produce("orders", lines);
    }
    start(&mut clusters.target, &[]);
    expect_stop(&clusters, "recreated");
    recopy(&clusters);
    assert_eq!(orders_by_offset(&clusters.target), "0:w,1:x,2:y,3:z,");
}

#[test]
fn records_that_the_source_deleted_first_are_not_skipped() {
    let mut clusters = Clusters::new().linked();
    // By then, the metadata has the end of the first copy.
    clusters.target.ok("link status old --wait");
    clusters.target.stop(1);
    clusters.source.produce("orders", "d\ne\n");
    clusters.source.ok("topic trim orders --to-offset 4");
    start(&mut clusters.target, &[]);
    expect_stop(&clusters, "retention_overtook");
    recopy(&clusters);
    assert_eq!(orders_by_offset(&clusters.target), "4:e,");
}

#[test]
fn a_mirror_outlives_its_source_topic() {
    let clusters = Clusters::new().linked();
    clusters.source.ok("topic delete orders");
    expect_stop(&clusters, "source_deleted");
    clusters.target.fails("link recopy old --topics orders --execute");
    clusters.target.ok("link failover old --topics orders --execute");
    clusters.target.produce("orders", "d\n");
    assert_eq!(orders_by_offset(&clusters.target), "0:a,1:b,2:c,3:d,");
}

#[test]
fn a_different_cluster_at_the_address_is_not_mirrored() {
    let mut clusters = Clusters::new().linked();
    let data = clusters.source.data_dir(1);
    let saved = data.with_extension("saved");
    clusters.source.nodes.clear();
    fs::rename(&data, &saved).unwrap();
    start(&mut clusters.source, &[]);
    for lines in ["w\nx\ny\n", "z\n"] {
        clusters.source.produce("orders", lines);
    }
    expect_stop(&clusters, "different_cluster");
    assert_contains(&clusters.target.fails("link sync old"), &clusters.status().link.source_cluster_id);

    clusters.source.nodes.clear();
    clusters.source.wipe(1);
    fs::rename(&saved, &data).unwrap();
    start(&mut clusters.source, &[]);
    clusters.source.produce("orders", "d\n");
    clusters.target.ok("link resume old");
    clusters.wait_mirrored("orders");
    assert_eq!(orders_by_offset(&clusters.target), "0:a,1:b,2:c,3:d,");
}

#[test]
fn a_source_that_was_restored_from_a_backup_is_not_appended() {
    let mut source = standalone(&[]);
    source.ok("topic create orders -p 1");
    source.produce("orders", "a\n");
    source.stop(1);
    let data = source.data_dir(1);
    let backup = data.with_extension("backup");
    copy(&data, &backup);
    start(&mut source, &[]);
    source.produce("orders", "b\nc\n");
    let mut clusters = Clusters { target: standalone(&[]), source }.linked();
    clusters.target.ok("link pause old");

    clusters.source.nodes.clear();
    clusters.source.wipe(1);
    fs::rename(&backup, &data).unwrap();
    start(&mut clusters.source, &[]);
    for lines in ["x\ny\n", "z\n"] {
        clusters.source.produce("orders", lines);
    }
    clusters.target.ok("link resume old");
    expect_stop(&clusters, "truncated");
    recopy(&clusters);
}

#[test]
fn a_later_config_change_does_not_hide_missed_tombstones() {
    for change in ["delete.retention.ms=1d", "cleanup.policy=delete"] {
        let source = standalone(&["--log-cleaner-backoff-ms=50", "--checkpoint-interval-ms=100"]);
        // The second partition keeps the topic's configs following after the first has stopped.
        source.ok("topic create orders -p 2");
        source.ok(COMPACT_AT_ONCE);
        produce_keyed(&source, "1:a\n2:b\n3:c\n");
        let mut clusters = Clusters { target: standalone(&[]), source }.linked();
        clusters.target.ok("link pause old");
        expire_tombstone(&clusters.source);
        clusters.source.ok(&format!("topic alter orders --set {change}"));
        clusters.target.ok("link resume old");
        expect_stop(&clusters, "missed_tombstones");

        clusters.target.attempt("link sync old");
        start(&mut clusters.target, &[]);
        clusters.target.ok("link resume old");
        expect_stop(&clusters, "missed_tombstones");
        recopy(&clusters);
    }
}

#[test]
fn compaction_that_begins_during_a_pause_does_not_hide_missed_tombstones() {
    let source = standalone(&["--log-cleaner-backoff-ms=50", "--checkpoint-interval-ms=100"]);
    source.ok("topic create orders");
    produce_keyed(&source, "1:a\n2:b\n3:c\n");
    let clusters = Clusters { target: standalone(&[]), source }.linked();
    clusters.target.ok("link alter old --sync-interval 1h");
    clusters.target.ok("link pause old");
    clusters.source.ok(COMPACT_AT_ONCE);
    expire_tombstone(&clusters.source);
    clusters.target.ok("link resume old");
    expect_stop(&clusters, "missed_tombstones");
}

const COMPACT_AT_ONCE: &str = "topic alter orders --set cleanup.policy=compact --set delete.retention.ms=1 \
                               --set segment.ms=1 --set min.cleanable.dirty.ratio=0";

fn expire_tombstone(source: &Fleet) {
    // The later records roll the tombstone's segment. Their keys differ, so that the log is final once it has
    // expired. Writing during the wait would add segments faster than a slow disk fsyncs them.
    for line in ["1:\n", "4:d\n", "5:e\n"] {
        produce_keyed(source, line);
    }
    wait_until("the tombstone has expired", || source.ok("consume orders --format %k,") == "2,3,4,5,");
}

/// Writes lines of `KEY:VALUE` to partition 0 of `orders`. An empty value is a tombstone.
fn produce_keyed(fleet: &Fleet, lines: &str) {
    let words = ["produce", "orders", "-p", "0", "-K", ":", "-Z"];
    let output = fleet.nodes[&1].admin_with_input(&words, lines);
    assert!(output.status.success(), "{output:?}");
}
