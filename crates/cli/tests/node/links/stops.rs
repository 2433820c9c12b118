//! What stops a partition, and the remedies.

use std::fs;

use super::{Clusters, assert_contains, orders_by_offset, start};
use crate::fleet::wait_until;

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
