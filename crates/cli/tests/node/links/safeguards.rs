//! The checks that keep a promotion or a new copy from losing records and offsets unnoticed.

use std::net::TcpStream;
use std::time::{Duration, Instant};

use chronik_node_launcher::Signal;
use chronik_status::{CutoverResponse, LinkStatus, MirrorTopicState};
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use super::security::{admin, create_alice, source_config};
use super::{Clusters, TIMEOUT, assert_contains, commit, committed, json, open_transaction, standalone};
use crate::common::{receive_frame, run, send_frame, stderr, stdout};
use crate::fleet::{Fleet, wait_until};
use crate::security::Secured;

/// Returns a source that allows alice these operations on `orders`, and the command that links it as alice.
pub(super) fn restricted_source(operations: &str) -> (Secured, String) {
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

/// Joins a classic group without completing the rebalance, so that the group reports no subscription.
fn start_rebalance(fleet: &Fleet, group: &str) {
    let text = |text: &str| [&(text.len() as u16).to_be_bytes()[..], text.as_bytes()].concat();
    let (header, timeout) = (vec![0, 11, 0, 3, 0, 0, 0, 1], 600_000_u32.to_be_bytes().to_vec());
    let subscription = [vec![0, 0, 0, 0, 0, 1], text("orders"), vec![0; 4]].concat();
    let protocols = [vec![0, 0, 0, 1], text("range"), vec![0, 0, 0, subscription.len() as u8], subscription];
    let join = [
        header,
        text("test"),
        text(group),
        timeout.clone(),
        timeout,
        text(""),
        text("consumer"),
        protocols.concat(),
    ];
    let mut connection = TcpStream::connect(fleet.address(1)).unwrap();
    wait_until("the member has joined", || {
        send_frame(&mut connection, &join.concat());
        // The error code follows the correlation id and the throttle time.
        receive_frame(&mut connection)[8..10] == [0, 0]
    });
}

/// Syncs only on request.
fn link_without_periodic_syncs(Clusters { source, target }: &Clusters, flags: &str) {
    target.ok(&format!("link create old --from {} --sync-interval 1h {flags}", source.address(1)));
    wait_until("the lag is known", || json::<LinkStatus>(target, "link sync old").lag.records == Some(0));
    // That sync may have limited the groups' offsets to the records that were mirrored when it began.
    target.ok("link sync old");
}

#[test]
fn hidden_groups_block_the_promotion() {
    const HIDDEN: &str = "the source may hide groups that match '*'";
    let ((source, create), target) = (restricted_source("read,describe-configs"), standalone(&[]));
    admin(&source, "group reset-offsets billing --topic orders --to-offset 0 --execute");
    assert_contains(&failed_dry_run(&target, &create), HIDDEN);
    assert_contains(&failed_dry_run(&target, &format!("{create} --groups billing")), "match 'billing'");
    target.ok(&format!("{create} --dry-run --sync-offsets=false"));
    assert_contains(&target.fails(&create), "the link exists, and retries");
    wait_until(HIDDEN, || target.ok("link status old").contains(HIDDEN));
    target.fails("link status old --check");
    let rejection = target.fails("link promote old --topics orders --allow-active-groups");
    assert_contains(&rejection, &format!("nothing was promoted: {HIDDEN}"));

    admin(&source, "acl allow User:alice describe --group billing");
    target.ok("link alter old --groups billing");
    target.ok("link status old --wait");
    target.ok("link alter old --groups *");
    assert_contains(&target.fails("link promote old --topics orders"), HIDDEN);
    admin(&source, "acl allow User:alice describe --group *");
    target.ok("link promote old --topics orders");
    assert_eq!(committed(&target, "billing"), Some(0));
}

#[test]
fn hidden_groups_need_consent_if_offsets_are_not_synced() {
    const HIDDEN: &str =
        "groups may still consume at the source: the link's principal may not describe them all";
    let ((_source, create), target) = (restricted_source("read,describe-configs"), standalone(&[]));
    target.ok(&format!("{create} --sync-offsets=false"));
    target.ok("link sync old");
    assert_contains(&target.fails("link status old --check"), HIDDEN);
    assert_contains(&target.fails("link promote old --topics orders"), HIDDEN);
    target.ok("link promote old --topics orders --allow-active-groups");
}

#[test]
fn an_explicit_sync_waits_for_the_mirrors_that_it_creates() {
    let clusters = Clusters::new();
    let Clusters { source, target } = &clusters;
    link_without_periodic_syncs(&clusters, "--topics *");
    for topic in ["a", "b", "c"] {
        source.ok(&format!("topic create {topic} -p 20"));
        source.ok(&format!("group reset-offsets billing --topic {topic} --to-offset 0 --execute"));
        target.ok("link sync old");
    }
}

#[test]
fn a_rebalancing_group_blocks_the_promotion() {
    let Clusters { source, target } = &Clusters::new().linked();
    let assert_blocked = |cause: &str| {
        target.attempt("link sync old");
        assert_contains(&target.fails("link status old --check"), cause);
        assert_contains(&target.fails("link promote old --topics orders"), cause);
    };
    source.produce("other", "x\n");
    source.ok("group reset-offsets unrelated --topic other --to-offset 0 --execute");
    start_rebalance(source, "unrelated");
    target.ok("link sync old");
    target.ok("link status old --topics orders --wait");

    start_rebalance(source, "new");
    assert_blocked("group new is rebalancing");
    commit(source, "billing", 1);
    start_rebalance(source, "billing");
    assert_blocked("1 group still consumes at the source (billing)");
}

#[test]
fn a_group_without_members_blocks_the_promotion_while_it_commits() {
    const ACTIVE: &str = "1 group still consumes at the source (flink)";
    let clusters = Clusters::new();
    let Clusters { source, target } = &clusters;
    commit(source, "flink", 0);
    link_without_periodic_syncs(&clusters, "--topics orders");
    target.ok("link sync old");
    // Only the final sync sees this commit.
    commit(source, "flink", 1);
    wait_until(ACTIVE, || target.fails("link promote old --topics orders --timeout 3").contains(ACTIVE));
    commit(source, "flink", 2);
    let rejection = target.fails("link promote old --topics orders");
    assert_contains(&rejection, &format!("nothing was promoted: {ACTIVE}"));
    assert_contains(&target.fails("link status old --check"), ACTIVE);

    assert_eq!(target.ok("consume orders --group flink"), "c\n");
    target.ok("link promote old --topics orders");
}

#[test]
fn the_status_finds_a_new_group_despite_a_long_sync_interval() {
    let clusters = Clusters::new();
    commit(&clusters.source, "billing", 1);
    link_without_periodic_syncs(&clusters, "--topics orders");
    start_rebalance(&clusters.source, "billing");
    wait_until("the status shows the group", || clusters.status().source_groups.len() == 1);
    assert!(!clusters.status().safe_to_promote);
}

#[test]
fn a_group_that_starts_during_the_drain_rolls_the_promotion_back() {
    let clusters = Clusters::new();
    let producer = open_transaction(&clusters.source, "pending");
    commit(&clusters.source, "billing", 1);
    let clusters = clusters.linked();
    let promote = ["link", "promote", "old", "--topics", "orders", "--timeout", "20", "--bootstrap-server"];
    let address = clusters.target.address(1);
    let promotion = std::thread::spawn(move || run(&[&promote[..], &[&address]].concat()));
    wait_until("the drain starts", || clusters.orders().state == MirrorTopicState::Draining);
    start_rebalance(&clusters.source, "billing");
    producer.commit_transaction(TIMEOUT).unwrap();
    let rejection = stderr(&promotion.join().unwrap());
    assert_contains(&rejection, "rolled back");
    assert_contains(&rejection, "1 group still consumes at the source (billing)");
    clusters.target.ok("link promote old --topics orders --allow-active-groups");
}

#[test]
fn a_topic_without_a_mirror_blocks_the_patterns_that_match_it() {
    const MISSING: &str = "topic payments has no mirror";
    let clusters = Clusters::with_target(standalone(&["--max-partitions-per-node=20"]));
    let Clusters { source, target } = &clusters;
    link_without_periodic_syncs(&clusters, "--topics *");
    source.ok("topic create payments -p 30");
    assert_contains(&target.fails("link promote old --topics *"), MISSING);
    target.fails("link sync old");
    target.ok("link status old --topics ord* --wait");
    for words in ["status old --check", "promote old --topics *", "promote old --topics orders,payments"] {
        let rejection = target.fails(&format!("link {words}"));
        assert_contains(&rejection, &format!("{MISSING}: "));
        assert_contains(&rejection, "max.partitions.per.node");
    }
    target.ok("link promote old --topics ord*");
    assert_contains(&target.ok("link failover old --topics * --execute"), MISSING);
    assert_contains(&target.fails("link promote old --topics *"), MISSING);

    target.ok("link alter old --exclude-topics payments");
    target.ok("link promote old --topics *");
    target.ok("link alter old --exclude-topics none");
    target.fails("link sync old");
    target.ok("cluster alter --set max.partitions.per.node=100");
    assert_contains(&target.ok("link promote old --topics *"), "promoted payments");
}

#[test]
fn a_group_that_does_not_get_its_offset_blocks_the_promotion() {
    let clusters = Clusters::new();
    let Clusters { source, target } = &clusters;
    source.ok("topic alter orders --partitions 2");
    let set = |fleet: &Fleet, group: &str| {
        fleet.ok(&format!("group reset-offsets {group} --topic orders:0 --to-offset 2 --execute"))
    };
    // This group moves as the guide says, and has no commit in orders-1.
    set(source, "moved");
    link_without_periodic_syncs(&clusters, "--topics orders");
    assert_eq!(target.ok("consume orders --group moved"), "c\n");
    target.produce("local", "x\n");
    let groups = ["a-deleted", "b-reset", "c-excluded"];
    for group in groups {
        target.ok(&format!("consume local --group {group}"));
        set(source, group);
    }
    let lacks = |group: &str| format!("group {group} does not get its offset 2 in orders-0");
    // No sync has found them yet, so the final one does.
    wait_until("the final sync runs", || {
        target.fails("link promote old --topics orders --timeout 3").contains(&lacks(groups[0]))
    });
    let remedies = [
        "group delete a-deleted",
        "group reset-offsets b-reset --topic orders:0 --to-offset 2 --execute",
        "link alter old --exclude-groups c-*",
    ];
    for (group, remedy) in groups.into_iter().zip(remedies) {
        target.ok("link sync old");
        assert_contains(&target.fails("link status old --check"), &lacks(group));
        let rejection = target.fails("link promote old --topics orders --allow-active-groups");
        assert_contains(&rejection, &format!("nothing was promoted: {}", lacks(group)));
        target.ok(remedy);
    }
    target.ok("link promote old --topics orders");
    assert_eq!(committed(target, "a-deleted"), Some(2));
}

#[test]
fn a_repeated_cutover_queries_the_source_or_says_that_late_writes_are_unknown() {
    const UNKNOWN: &str = "later writes at the source are unknown";
    let mut clusters = Clusters::new();
    link_without_periodic_syncs(&clusters, "--topics orders");
    let Clusters { source, target } = &mut clusters;
    let repeat = || {
        ["promote old --topics orders", "failover old --topics orders --execute"]
            .map(|words| target.ok(&format!("link {words}")))
    };
    target.ok("link promote old --topics orders");
    source.produce("orders", "d\n");
    wait_until("the write is counted", || {
        repeat().iter().all(|text| text.contains("1 offset is only at the source") && !text.contains(UNKNOWN))
    });
    target.ok("link pause old");
    repeat().iter().for_each(|text| assert_contains(text, &format!("{UNKNOWN}: link old is paused")));
    assert_contains(&target.ok("link status old"), UNKNOWN);
    target.ok("link resume old");
    source.nodes.clear();
    repeat().iter().for_each(|text| assert_contains(text, UNKNOWN));
}

#[test]
fn missing_permissions_on_topics_are_found_before_a_change() {
    let ((source, create), target) = (restricted_source("describe,describe-configs"), standalone(&[]));
    admin(&source, "acl allow User:alice describe --cluster");
    assert_contains(&failed_dry_run(&target, &create), "lacks Read on orders");
    target.fails(&create);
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
        assert_contains(&response.notices[0].what, "2 offsets are only at the source");
    }
}

#[test]
fn a_topic_that_validates_schemas_needs_them_and_waits_for_a_new_one() {
    let clusters = Clusters::new();
    clusters.source.ok("topic alter orders --set schema.validation.value=true");
    let clusters = clusters.linked();
    let (source, target) = (&clusters.source, &clusters.target);
    let lacks_schemas =
        || clusters.orders().blockers.iter().any(|one| one.what.contains("does not sync schemas"));
    assert!(lacks_schemas() && !clusters.orders().safe_to_promote);
    assert_contains(&stderr(&target.attempt("link promote old --topics orders")), "--sync-schemas");

    let folder = tempfile::tempdir().unwrap();
    let [config, schema] = ["source.properties", "n.avsc"].map(|name| folder.path().join(name));
    std::fs::write(&config, format!("schema.registry.url=http://{}", source.address(1))).unwrap();
    std::fs::write(&schema, "\"int\"").unwrap();
    let flags = "--sync-schemas --forward-writes --sync-interval 10min";
    target.ok(&format!("link alter old {flags} --source-config {}", config.display()));
    target.ok("link sync old");
    assert!(!lacks_schemas());

    source.ok(&format!("schema register orders-value {}", schema.display()));
    let producer: BaseProducer =
        ClientConfig::new().set("bootstrap.servers", target.servers()).create().unwrap();
    producer.send(BaseRecord::<str, [u8]>::to("orders").payload(&[0, 0, 0, 0, 1, 2])).unwrap();
    wait_until("the record is rejected", || {
        let metrics = target.nodes.values().next().unwrap().http("GET", "/metrics");
        metrics
            .lines()
            .any(|line| line.starts_with("chronik_rejected_batches_total") && !line.ends_with(" 0"))
    });
    target.ok("link sync old");
    producer.flush(TIMEOUT).unwrap();
    assert_eq!(source.ok("consume orders --format %o,"), "0,1,2,3,");
}

#[test]
fn a_standby_starts_although_its_file_has_a_schema_that_the_source_lacks() {
    let (mut clusters, folder) = (Clusters::new().linked(), tempfile::tempdir().unwrap());
    let Clusters { source, target } = &mut clusters;
    let [config, file] = ["source.properties", "cluster.yaml"].map(|name| folder.path().join(name));
    std::fs::write(&config, format!("schema.registry.url=http://{}", source.address(1))).unwrap();
    std::fs::write(&file, "topics: [{name: own}]\nschemas: [{subject: new-value, schema: '\"int\"'}]")
        .unwrap();
    target.ok(&format!("link alter old --sync-schemas --source-config {}", config.display()));
    super::start(target, &[&format!("--apply-file={}", file.display())]);
    target.wait_healthy();
    target.ok("topic describe own");
    assert!(!target.ok("schema list").contains("new-value"));
}
