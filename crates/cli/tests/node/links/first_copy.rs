//! Where the copy of a partition starts, and starts again.

use chronik_client::timestamp;

use super::{Clusters, assert_contains, commit, orders_by_offset, start};
use crate::fleet::wait_until;

#[test]
fn a_first_copy_skips_what_the_source_deletes_first() {
    let mut clusters = Clusters::new();
    let Clusters { source, target } = &clusters;
    ["d\n", "e\n", "f\n"].iter().for_each(|line| source.produce("orders", line));
    source.ok("topic alter orders --set retention.ms=1h");
    let created = target.ok(&format!("link create old --from {} --topics * --throttle 1", source.address(1)));
    assert_contains(&created, "retention.ms=3600000 stops a partition with retention_overtook");
    wait_until("the first batch is mirrored", || orders_by_offset(target) == "0:a,1:b,2:c,");
    source.ok("topic trim orders --to-offset 5");
    target.ok("link alter old --throttle 0");
    clusters.wait_mirrored("orders");
    wait_until("the offsets are counted", || clusters.orders().skipped_offsets == 2);
    start(&mut clusters.target, &[]);
    assert_contains(&clusters.target.ok("link status old"), "the copy of orders skipped 2 offsets");
    assert_eq!(orders_by_offset(&clusters.target), "5:f,");
}

#[test]
fn a_stopped_partition_is_copied_again_without_the_others() {
    let clusters = Clusters::new();
    clusters.source.ok("topic alter orders --partitions 2");
    let clusters = clusters.linked();
    let Clusters { source, target } = &clusters;
    let recopy = |flags: &str| format!("link recopy old --topics orders --partitions {flags}");
    target.ok("link pause old");
    assert!(source.nodes[&1].admin_with_input(&["produce", "orders", "-p", "0"], "d\ne\n").status.success());
    source.ok("topic trim orders --partition 0 --to-offset 4");
    target.ok("link resume old");
    wait_until("it has stopped", || clusters.orders().stopped_partitions == 1);
    assert_contains(&target.ok("link status old"), &recopy("0"));
    assert_contains(&target.fails(&recopy("0,1 --execute")), "orders-1 has not stopped");
    assert_contains(&target.fails(&recopy("7")), "has no partition 7");
    assert_contains(&target.ok(&recopy("0")), "would copy 1 partition again");
    let described = |fleet: &crate::fleet::Fleet| {
        super::json::<serde_json::Value>(fleet, "topic describe orders")[0]["id"].clone()
    };
    let id = described(target);
    target.ok(&recopy("0 --execute"));
    clusters.wait_mirrored("orders");
    assert!(id.is_string() && described(target) == id);
    assert_eq!(orders_by_offset(target), "4:e,");
}

#[test]
fn a_start_time_leaves_history_behind_but_no_waiting_group() {
    let Clusters { source, target } = &Clusters::new();
    source.ok("topic create table -p 1 --config cleanup.policy=compact");
    assert!(source.nodes[&1].admin_with_input(&["produce", "table", "-K", ":"], "k:old\n").status.success());
    source.produce("idle", "old\n");
    commit(source, "billing", 1);
    let create = format!("link create old --from {} --topics * --start-time", source.address(1));
    assert_contains(&target.fails(&format!("{create} 2200-01-01")), "is in the future");
    let start_ms = timestamp::now_ms();
    source.produce("orders", "d\n");
    assert_contains(&target.ok(&format!("{create} {start_ms}")), "--start-time does not apply");
    wait_until("all is mirrored", || target.ok("link status old").contains("would skip from"));
    source.produce("idle", "new\n");
    wait_until("the records are mirrored", || {
        ["orders", "idle", "table"].map(|topic| target.ok(&format!("consume {topic} --format %o:%v,")))
            == ["3:d,", "1:new,", "0:old,"]
    });
    assert_contains(
        &target.fails("link promote old --topics orders"),
        "nothing was promoted: group billing would skip from offset 1 to 3",
    );
    commit(source, "billing", 3);
    target.ok("link promote old --topics * --allow-active-groups --allow-active-producers");
}
