//! Queues and group configs follow the source, and a group that has stopped following is reported.

use super::{Clusters, assert_contains, commit, committed};
use crate::fleet::wait_until;

#[test]
fn waiting_jobs_and_their_configs_survive_a_failover() {
    let mut clusters = Clusters::new();
    let source = &clusters.source;
    source.ok("group alter workers --set share.auto.offset.reset=earliest --set share.delay.header=due");
    assert_eq!(source.ok("consume orders --share-group workers --max 2"), "a\nb\n");
    source.ok("group alter workers --unset share.auto.offset.reset");
    source.ok("group alter unstarted --set share.auto.offset.reset=earliest");
    source.produce("orders --header due=2200-01-01T00:00:00Z", "later\n");
    source.produce("orders", "d\n");
    clusters = clusters.linked();
    let Clusters { source, target } = &mut clusters;
    target.ok("link sync old");
    // Looking at the group does not end its sync.
    target.ok("group describe workers");
    assert_eq!(source.ok("consume orders --share-group workers --max 1"), "c\n");
    target.ok("link sync old");
    source.nodes.clear();
    let output = target.ok("link failover old --topics * --execute");
    assert!(!output.contains("did not follow"), "{output}");
    assert_contains(&output, "has not copied the source's schemas, users, user groups, ACLs, quotas");
    assert_eq!(target.ok("consume orders --share-group workers"), "d\n");
    assert_eq!(target.ok("consume orders --share-group unstarted --max 1"), "a\n");
}

#[test]
fn a_group_that_was_tried_on_the_standby_is_reported_until_it_follows_again() {
    let mut clusters = Clusters::new();
    commit(&clusters.source, "billing", 0);
    clusters.source.ok("group reset-offsets workers --share --topic orders --to-offset 0 --execute");
    clusters = clusters.linked();
    let Clusters { source, target } = &mut clusters;
    let problems = || String::from_utf8(target.attempt("cluster status").stdout).unwrap();
    for (flag, group) in [("--group", "billing"), ("--share-group", "workers")] {
        target.ok("link sync old");
        assert_eq!(target.ok(&format!("consume orders {flag} {group} --max 1")), "a\n");
        source.ok(&format!("consume orders {flag} {group} --max 2"));
        let problem =
            format!("group {group} has been used in this cluster, so it does not follow the source");
        wait_until(&problem, || problems().contains(&format!("{problem}, where it got further")));
        target.ok(&format!("group delete {group}"));
        target.ok("link sync old");
        target.ok("cluster status");
    }
    assert_eq!(committed(target, "billing"), Some(2));
    assert_eq!(target.ok("consume orders --share-group workers"), "c\n");

    commit(target, "billing", 1);
    source.nodes.clear();
    let output = target.ok("link failover old --topics * --execute");
    assert_contains(&output, "used in this cluster, and did not follow the source (billing");
}
