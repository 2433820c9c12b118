//! A link in the metrics, the cluster's status and the console.

use super::{Clusters, assert_contains, standalone};
use crate::common::stdout;
use crate::fleet::wait_until;

#[test]
fn problems_of_a_link_are_visible_and_leave_the_cluster_healthy() {
    let mut clusters = Clusters::with_target(standalone(&["--audit-topic=audit"])).linked();
    let target = &clusters.target;
    let send = |method: &str, path: &str| target.nodes[&1].send(method, path, "", "");
    let get = |path: &str| send("GET", path).body;
    let metric = |name: &str| {
        let series = format!("chronik_link_{name}{{link=\"old\"}} ");
        get("/metrics").lines().find_map(|line| line.strip_prefix(&series)?.parse::<u64>().ok())
    };
    let wait_for = |name: &str, value: u64| wait_until(name, || metric(name) == Some(value));
    let expect_notice = |text: &str| assert_contains(&target.ok("cluster status --wait"), text);

    for (name, value) in
        [("partitions", 1), ("stale_partitions", 0), ("lag_records", 0), ("source_reachable", 1)]
    {
        wait_for(name, value);
    }
    assert!(metric("received_bytes_total").unwrap() > 0);
    assert_contains(&get("/console/links"), "href=\"/console/links/old\"");
    assert_contains(&get("/console/topics/orders"), "Mirror topic");
    assert_eq!(send("GET", "/console/links/other").status, 404);

    for (verb, paused) in [("pause", true), ("resume", false)] {
        let path = format!("/console/links/old/{verb}");
        assert_contains(&get("/console/links/old"), &path);
        assert_eq!(send("POST", &path).status, 303);
        wait_for("paused", u64::from(paused));
        let change = format!("alter link old: paused={paused}");
        wait_until(&change, || stdout(&target.attempt("consume audit")).contains(&change));
    }

    clusters.source.ok("topic create gone -p 1");
    wait_for("partitions", 2);
    clusters.source.ok("topic delete gone");
    wait_for("stopped_partitions", 1);
    expect_notice("link old: gone-0 stopped");
    assert_contains(&get("/console/links/old"), "the topic was deleted at the source");

    target.ok("link failover old --topics orders --execute");
    assert!(!get("/console/topics/orders").contains("Mirror topic"));
    clusters.source.produce("orders", "d\ne\n");
    wait_for("late_records", 2);
    expect_notice("link old: the source has 2 offsets beyond the cutover of orders");

    clusters.source.nodes.clear();
    wait_for("source_reachable", 0);
    assert_eq!(send("GET", "/health/ready").status, 200);
    target.ok("cluster status --check");
}
