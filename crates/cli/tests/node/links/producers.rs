//! Producers and topics that a promotion would leave at the source.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use super::{Clusters, TIMEOUT, assert_contains, commit};
use crate::common::stderr;
use crate::fleet::{Fleet, wait_until};

/// Runs `work` while a producer writes to `orders` at this interval.
fn while_writing(source: &Fleet, interval: Duration, work: impl FnOnce()) {
    struct StopOnDrop<'a>(&'a AtomicBool);
    impl Drop for StopOnDrop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let producer: BaseProducer =
        ClientConfig::new().set("bootstrap.servers", source.servers()).create().unwrap();
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                producer.send(BaseRecord::<str, str>::to("orders").payload("direct")).unwrap();
                producer.flush(TIMEOUT).unwrap();
                std::thread::sleep(interval);
            }
        });
        let _stop = StopOnDrop(&is_done);
        work();
    });
}

#[test]
fn a_producer_at_the_source_rejects_the_promotion_before_its_drain() {
    let clusters = Clusters::new().linked();
    let Clusters { source, target } = &clusters;
    for interval_ms in [20, 4_000] {
        while_writing(source, Duration::from_millis(interval_ms), || {
            let rejection = target.fails("link promote old --topics *");
            assert_contains(&rejection, "nothing was promoted: orders-0 is still written at the source");
            assert_contains(&rejection, "--allow-active-producers");
            assert_eq!(clusters.orders().rollback, None);
        });
    }
    while_writing(source, Duration::from_secs(4), || {
        target.ok("link promote old --topics * --allow-active-producers");
    });
    source.produce("orders", "late\n");
    assert_contains(&stderr(&target.attempt("link delete old")), "only at the source: orders-0 from offset");
    assert_eq!(target.ok("link list --json"), "[]\n");
}

#[test]
fn a_topic_in_both_clusters_blocks_the_promotion_until_it_is_mirrored() {
    const BOTH: &str = "1 topic exists in both clusters, so the source's records are not mirrored (payments)";
    let clusters = Clusters::new();
    for fleet in [&clusters.source, &clusters.target] {
        fleet.produce("payments", "x\n");
        fleet.ok("topic create empty");
    }
    let clusters = clusters.linked();
    let target = &clusters.target;
    for words in ["status old --check", "promote old --topics *", "promote old --topics orders,payments"] {
        assert_contains(&target.fails(&format!("link {words}")), BOTH);
    }
    assert_contains(&target.ok("link failover old --topics *"), "topic payments is not mirrored");
    target.ok("topic delete payments");
    target.ok("link sync old");
    assert_contains(&target.ok("link promote old --topics *"), "promoted payments");

    // Another link finds that these topics have come along.
    target.ok("link delete old");
    target.ok(&format!("link create new --from {} --topics *", clusters.source.address(1)));
    assert!(!target.ok("link status new").contains("both clusters"));
}

#[test]
fn the_name_of_a_deleted_mirror_stays_reserved_and_reported() {
    let clusters = Clusters::new();
    clusters.source.produce("payments", "x\n");
    let Clusters { target, .. } = &clusters.linked();
    target.ok("topic delete payments");
    assert_contains(&target.fails("produce payments --timeout 3"), "a cluster link selects this name");
    target.ok("topic create payments");
    target.ok("link sync old");
    assert_contains(&target.fails("link status old --check"), "link recopy old --topics payments --execute");
    target.ok("topic delete payments");
    let promoted = target.attempt("link promote old --topics *");
    let printed = String::from_utf8_lossy(&promoted.stdout).into_owned() + &stderr(&promoted);
    assert_contains(&printed, "1 topic was deleted in this cluster, and not promoted (payments)");
    target.ok("topic create payments");
    target.ok("link sync old");
    assert_contains(&stderr(&target.attempt("link delete old")), "1 topic exists in both clusters");
}

#[test]
fn a_status_finds_new_topics_and_groups_despite_a_long_sync_interval() {
    let Clusters { source, target } = &Clusters::new().linked();
    target.ok("link alter old --sync-interval 1h");
    target.ok("link sync old");
    source.produce("payments", "x\n");
    commit(source, "flink", 1);
    wait_until("the status has both", || {
        let status = target.ok("link status old");
        status.contains("payments")
            && status.contains("just committed at the source for the first time (flink)")
    });
}
