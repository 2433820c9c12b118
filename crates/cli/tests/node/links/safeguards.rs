//! The checks that keep a promotion or a new copy from losing records and offsets unnoticed.

use std::time::{Duration, Instant};

use chronik_node_launcher::Signal;
use chronik_status::CutoverResponse;

use super::security::{admin, create_alice, source_config};
use super::{Clusters, assert_contains, commit, committed, json, standalone};
use crate::common::stdout;
use crate::fleet::{Fleet, wait_until};
use crate::security::Secured;

/// Returns a source that allows alice these operations on `orders`, and the command that links it as alice.
fn restricted_source(operations: &str) -> (Secured, String) {
    let source = Secured::start(&[]);
    create_alice(&source);
    admin(&source, "topic create orders -p 1");
    admin(&source, &format!("acl allow User:alice {operations} --topic orders"));
    let config = source_config(&source, "alice", "marked-secret-of-alice");
    (source, format!("link create old --topics orders --sync-interval 200ms {config}"))
}

fn failed_dry_run(target: &Fleet, create: &str) -> String {
    let output = target.attempt(&format!("{create} --dry-run"));
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    stdout(&output)
}

#[test]
fn hidden_groups_block_the_promotion() {
    const HIDDEN: &str = "the source may hide groups that match '*'";
    let ((source, create), target) = (restricted_source("read,describe-configs"), standalone(&[]));
    admin(&source, "group reset-offsets billing --topic orders --to-offset 0 --execute");
    assert_contains(&failed_dry_run(&target, &create), HIDDEN);
    assert_contains(&failed_dry_run(&target, &format!("{create} --groups billing")), "match 'billing'");
    target.ok(&format!("{create} --dry-run --sync-offsets=false"));
    target.ok(&create);
    wait_until(HIDDEN, || target.ok("link status old").contains(HIDDEN));
    target.fails("link status old --check");
    let rejection = target.fails("link promote old --topics orders --allow-active-groups");
    assert_contains(&rejection, &format!("nothing was promoted: {HIDDEN}"));

    admin(&source, "acl allow User:alice describe --group billing");
    for remedy in ["--sync-offsets=false", "--sync-offsets --groups billing"] {
        target.ok(&format!("link alter old {remedy}"));
        target.ok("link status old --wait");
    }
    target.ok("link alter old --groups *");
    assert_contains(&target.fails("link promote old --topics orders"), HIDDEN);
    admin(&source, "acl allow User:alice describe --group *");
    target.ok("link promote old --topics orders");
    assert_eq!(committed(&target, "billing"), Some(0));
}

#[test]
fn missing_permissions_on_topics_are_found_before_a_change() {
    let ((source, create), target) = (restricted_source("describe,describe-configs"), standalone(&[]));
    admin(&source, "acl allow User:alice describe --cluster");
    assert_contains(&failed_dry_run(&target, &create), "lacks Read on orders");
    target.ok(&create);
    assert_contains(&target.fails("link recopy old --topics orders --execute"), "lacks Read on orders");

    admin(&source, "acl allow User:alice read --topic orders");
    target.ok("link recopy old --topics orders --execute");
    assert_contains(&target.fails("link alter old --forward-writes"), "lacks Write on orders");
    assert_contains(
        &failed_dry_run(&standalone(&[]), &format!("{create} --forward-writes")),
        "lacks Write on orders",
    );
    admin(&source, "acl allow User:alice write --topic orders");
    target.ok("link alter old --forward-writes");
}

#[test]
fn a_new_copy_does_not_drop_the_offsets_of_local_groups() {
    let clusters = Clusters::new().linked();
    let Clusters { source, target } = &clusters;
    commit(source, "following", 2);
    wait_until("the group is synced", || committed(target, "following") == Some(2));
    commit(target, "moved", 1);
    for flag in ["", " --execute"] {
        assert_contains(
            &target.fails(&format!("link recopy old --topics orders{flag}")),
            "this cluster (moved)",
        );
    }
    assert_eq!(committed(target, "moved"), Some(1));

    target.ok("group delete-offsets moved --topic orders");
    target.ok("link recopy old --topics orders --execute");
    clusters.wait_mirrored("orders");
    commit(target, "moved", 1);
    assert_eq!(target.ok("consume orders --group moved"), "b\nc\n");
    wait_until("the group is synced again", || committed(target, "following") == Some(2));
}

#[test]
fn a_frozen_source_does_not_extend_the_timeout() {
    let Clusters { source, target } = &Clusters::new().linked();
    source.nodes[&1].signal(Signal::STOP);
    let started = Instant::now();
    let rejection = target.fails("link promote old --topics orders --timeout 1");
    source.nodes[&1].signal(Signal::CONT);
    assert!(started.elapsed() < Duration::from_secs(9));
    assert_contains(&rejection, "nothing was promoted: the source did not respond");
}

#[test]
fn a_promotion_does_not_start_while_the_groups_of_the_source_are_unknown() {
    let Clusters { source, target } = &Clusters::new().linked();
    source.nodes[&1].signal(Signal::STOP);
    let rejection = target.fails("link promote old --topics orders --timeout 18");
    source.nodes[&1].signal(Signal::CONT);
    assert_contains(&rejection, "nothing was promoted: groups may still consume at the source");
    target.ok("link promote old --topics orders --allow-active-groups");
}

#[test]
fn a_repeated_cutover_reports_late_writes() {
    let clusters = Clusters::new().linked();
    clusters.target.ok("link promote old --topics orders");
    clusters.source.produce("orders", "d\ne\n");
    wait_until("the writes are found", || {
        clusters.orders().late_writes.is_some_and(|late| late.records == 2)
    });
    for command in ["link promote old --topics orders", "link failover old --topics orders --execute"] {
        let response: CutoverResponse = json(&clusters.target, command);
        let end = &response.topics[0].partitions[0];
        assert_eq!((end.end_offset, end.source_end_offset, end.missing_records), (3, Some(5), Some(2)));
        assert_contains(&response.notices[0].what, "2 records are only at the source");
    }
}
