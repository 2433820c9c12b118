//! The advice of `chronik cluster status` works when followed: each test brings about a problem, runs the commands
//! that the advice prints, and expects a healthy cluster.

use std::path::PathBuf;

use chronik_status::{Advice, Problem};
use rustix::process::{Pid, Resource, Rlimit, prlimit};

use crate::fleet::{Fleet, wait_until};
use crate::quarantine::recover_a_lost_topic;
use crate::scaling::{grow_beside_a_standalone_node, keep_one_of_two_clusters};

/// Declares one test for each kind of advice. The `match` makes a kind without a case a compile error.
macro_rules! cases {
    ($($advice:ident => $case:ident,)* ; $($exempt:ident: $why:literal,)*) => {
        const _: fn(Advice) = |advice| match advice { $(Advice::$advice)|* | $(Advice::$exempt)|* => {} };
        mod follows {
            $(#[test] fn $case() { super::$case(chronik_status::Advice::$advice) })*
        }
    };
}

cases! {
    StartVoters => start_voters,
    StartOrPromote => promote,
    StartNodes => start_nodes,
    StartOrElectUnclean => elect_an_out_of_sync_replica,
    ElectUnclean => elect_after_a_lost_disk,
    StartOrReplace => replace_one_of_three,
    StartOrDecommission => decommission,
    StartOrRemoveVoter => remove_one_of_four_voters,
    StartOrCorrectAddress => start_a_follower,
    RestartWithSettings => grow_beside_a_standalone_node,
    CompareClusters => keep_one_of_two_clusters,
    RemoveFromPeers => remove_from_peers,
    CorrectAdvertise => correct_advertise,
    Wait => wait_for_a_start,
    WaitForReplicas => wait_for_replicas,
    WatchReassignment => watch_and_cancel,
    ElectPreferred => elect_preferred,
    RepairDisk => restart_after_a_failed_write,
    RestoreOrSkip => restore_or_skip,
    RestoreOrDelete => restore_or_delete,
    EnableRepair => enable_repair,
    AlignSettings => align_settings,
    RecoverOrDiscard => recover_a_lost_topic,
    ;
    Inspect: "it has no step to execute",
}

/// Waits until the status gives this advice, and returns its text.
pub fn advised(fleet: &Fleet, advice: Advice) -> String {
    let (mut action, mut shown) = (None, Vec::new());
    wait_until(&format!("{advice:?}"), || {
        let problems: Vec<Problem> =
            serde_json::from_value(fleet.status()["problems"].take()).unwrap_or_default();
        action =
            problems.iter().find(|problem| problem.advice == advice).map(|problem| problem.action.clone());
        if problems.iter().map(|problem| problem.advice).ne(shown.iter().copied()) {
            println!("{problems:#?}");
            shown = problems.iter().map(|problem| problem.advice).collect();
        }
        action.is_some()
    });
    action.unwrap()
}

/// The commands in an advice, without `chronik`.
pub fn commands(action: &str) -> Vec<&str> {
    action.split('`').filter_map(|part| part.strip_prefix("chronik ")).collect()
}

/// Runs every command of the advice, in order, and expects a healthy cluster.
fn follow(fleet: &Fleet, advice: Advice) {
    let action = advised(fleet, advice);
    assert!(!commands(&action).is_empty(), "{action}");
    for command in commands(&action) {
        fleet.ok(command);
    }
    fleet.wait_healthy();
}

fn voters(fleet: &Fleet) -> usize {
    fleet.status()["metadata"]["voters"].as_array().map_or(0, Vec::len)
}

fn start_voters(advice: Advice) {
    let mut fleet = Fleet::running(3, 3);
    fleet.nodes.retain(|id, _| *id == 1);
    let start = format!("start node 2 at {}, node 3 at {};", fleet.address(2), fleet.address(3));
    wait_until("both are named", || advised(&fleet, advice).starts_with(&start));
    assert!(
        !fleet.ok("cluster status").contains("`chronik cluster drain"),
        "nothing can change without a quorum"
    );
    fleet.start(2);
    fleet.start(3);
    fleet.wait_healthy();
}

fn align_settings(advice: Advice) {
    let has_gauge = |fleet: &Fleet, value: u8| {
        let line = format!("\nchronik_security_settings_differ {value}");
        fleet.nodes.values().all(|node| node.http("GET", "/metrics").contains(&line))
    };
    let mut fleet = Fleet::running(3, 3);
    for id in 1..=3 {
        fleet.stop(id);
        fleet.start_with(id, &["--sasl-oauthbearer-groups-claim-name=groups"]);
        fleet.ok("cluster status --wait --allow-different-settings");
        if id == 2 {
            assert!(advised(&fleet, advice).contains("--allow-different-settings"));
            wait_until("the node and the setting are named", || {
                let status = fleet.fails("cluster status --check --json");
                status.contains("on node 3 differ from those on nodes 1 and 2")
                    && status.contains("sasl.oauthbearer.groups.claim.name")
            });
            let warning =
                fleet.nodes.get_mut(&3).unwrap().expect_log("nodes have different security settings");
            assert!(warning.contains("sasl.oauthbearer.groups.claim.name"), "{warning}");
            wait_until("the metric shows the difference", || has_gauge(&fleet, 1));
        }
    }
    fleet.wait_healthy();
    wait_until("the metric shows no difference", || has_gauge(&fleet, 0));
}

fn promote(advice: Advice) {
    let mut fleet = Fleet::new(1);
    fleet.launch("standalone", 1, &[]);
    fleet.launch("standalone", 2, &["--join", &fleet.address(1)]);
    wait_until("the follower is up", || fleet.broker(2)["fenced"] == false);
    fleet.ok("topic create orders -p 1 -r 2");
    fleet.produce("orders", "kept\n");
    fleet.nodes.remove(&1);
    let action = advised(&fleet, advice);
    fleet.ok(commands(&action)[0]);
    fleet.ok(&format!("{} --voters-are-gone", commands(&action)[0]));
    assert_eq!(fleet.ok("consume orders"), "kept\n");
}

fn start_nodes(advice: Advice) {
    let mut fleet = Fleet::running(3, 3);
    fleet.topic_on("alone", "3");
    fleet.ok("topic create strict -p 1 -r 3 -c min.insync.replicas=3");
    fleet.crash(3);
    assert!(advised(&fleet, advice).starts_with("start node 3"));
    assert!(!fleet.ok("cluster status").contains("--unclean"), "no replica could be elected");
    fleet.ok("topic delete strict");
    assert!(fleet.fails("cluster drain 3").contains("alone-0 cannot be reassigned while node 3 is down"));
    fleet.start(3);
    fleet.wait_healthy();
}

fn elect_an_out_of_sync_replica(advice: Advice) {
    let mut fleet = Fleet::running(1, 3);
    fleet.topic_on("orders", "2,3");
    fleet.produce("orders", "kept\n");
    fleet.crash(2);
    fleet.produce("orders", "lost\n");
    fleet.crash(3);
    fleet.start(2);
    fleet.ok(commands(&advised(&fleet, advice))[0]);
    assert_eq!(fleet.ok("consume orders"), "kept\n");
    follow(&fleet, Advice::StartOrDecommission);
}

fn elect_after_a_lost_disk(advice: Advice) {
    let mut fleet = Fleet::running(1, 2);
    fleet.topic_on("alone", "2");
    fleet.crash(2);
    fleet.wipe(2);
    fleet.start(2);
    follow(&fleet, advice);
    fleet.produce("alone", "again\n");
}

fn replace_one_of_three(advice: Advice) {
    let mut fleet = Fleet::running(3, 3);
    fleet.ok("topic create orders -p 6 -r 3");
    fleet.produce("orders", "kept\n");
    fleet.crash(3);
    let action = advised(&fleet, advice);
    assert!(action.contains("an empty data directory") && commands(&action).is_empty(), "{action}");
    for command in ["cluster remove-voter 3", "cluster drain 3 --unregister", "cluster drain 3"] {
        assert!(fleet.fails(command).contains("replace-a-node.md"), "{command}");
    }
    assert!(fleet.fails("cluster remove-voter 2 --force").contains("no live majority"));
    assert!(fleet.ok("cluster rebalance").contains("skipped 2 partitions"));
    assert!(!fleet.ok("cluster status").contains("rebalance"));
    assert_eq!((voters(&fleet), fleet.broker(3)["cordoned"].as_bool()), (3, Some(false)));
    fleet.wipe(3);
    fleet.start(3);
    fleet.wait_healthy();
    wait_until("three voters", || voters(&fleet) == 3);
    assert_eq!(fleet.ok("consume orders"), "kept\n");
}

fn decommission(advice: Advice) {
    let mut fleet = Fleet::running(1, 3);
    fleet.ok("topic create orders -p 6 -r 2");
    fleet.ok("topic create wide -p 1 -r 3");
    fleet.crash(3);
    advised(&fleet, Advice::StartOrReplace);
    fleet.ok("topic delete wide");
    follow(&fleet, advice);
    assert!(fleet.broker(3).is_null());
}

fn three_voters_left_of_four(advice: Advice) -> Fleet {
    let mut fleet = Fleet::running(4, 4);
    fleet.ok("topic create orders -p 4 -r 3");
    fleet.crash(4);
    follow(&fleet, advice);
    fleet
}

fn remove_one_of_four_voters(advice: Advice) {
    let fleet = three_voters_left_of_four(advice);
    assert!(voters(&fleet) == 3 && fleet.broker(4).is_null());
}

fn remove_from_peers(advice: Advice) {
    let mut fleet = three_voters_left_of_four(Advice::StartOrRemoveVoter);
    advised(&fleet, advice);
    fleet.voters = 3;
    for id in 1..=3 {
        fleet.stop(id);
        fleet.start(id);
        fleet.wait_healthy();
    }
    follow(&fleet, Advice::ElectPreferred);
    wait_until("no problem", || fleet.ok("cluster status").contains("no problems found"));
}

fn start_a_follower(advice: Advice) {
    let mut fleet = Fleet::new(1);
    fleet.launch("standalone", 1, &["--replication-followers", &fleet.address(2)]);
    assert!(advised(&fleet, advice).starts_with("start the node there"));
    fleet.launch("standalone", 2, &[]);
    fleet.wait_healthy();
}

fn correct_advertise(advice: Advice) {
    let mut fleet = Fleet::running(3, 3);
    fleet.stop(2);
    fleet.start_with(2, &["--advertise", &fleet.address(6)]);
    wait_until("the wrong address is registered", || fleet.broker(2)["address"] == fleet.address(6));
    advised(&fleet, advice);
    fleet.fails("cluster status --check");
    fleet.stop(2);
    fleet.start(2);
    fleet.wait_healthy();
}

fn wait_for_a_start(advice: Advice) {
    let mut fleet = Fleet::running(3, 3);
    fleet.nodes.clear();
    fleet.start(1);
    let action = advised(&fleet, advice);
    let wait = format!("{} --bootstrap-server {}", commands(&action)[0], fleet.address(1));
    let waiting = std::thread::spawn(move || crate::common::run(&wait.split(' ').collect::<Vec<_>>()));
    fleet.start(2);
    fleet.start(3);
    assert!(waiting.join().unwrap().status.success());
}

fn wait_for_replicas(advice: Advice) {
    let mut fleet = Fleet::running(1, 2);
    fleet.topic_on("orders", "1,2");
    fleet.crash(2);
    fleet.fill_and_throttle("orders");
    // Kafka's tool sets this one, and leaves it unless it is run again.
    fleet.ok("cluster alter --node 1 --set leader.replication.throttled.rate=1000");
    fleet.start(2);
    let mut action = String::new();
    for setting in ["leader.replication.throttled.rate", "replication.throttle.bytes.per.sec"] {
        wait_until("the throttle is named", || {
            action = advised(&fleet, advice);
            action.contains(setting)
        });
        let [lift, lag, _] = commands(&action)[..] else { panic!("{action}") };
        assert!(fleet.ok(lag).contains("orders-0"));
        assert!(fleet.fails("cluster status --check").contains(&format!("/s by {setting} on node 1")));
        fleet.ok(lift);
    }
    fleet.ok(commands(&action)[2]);
}

fn watch_and_cancel(advice: Advice) {
    let fleet = Fleet::running(1, 2);
    fleet.topic_on("orders", "1");
    fleet.fill_and_throttle("orders");
    fleet.ok("topic reassign orders --replicas 0=2");
    let action = advised(&fleet, advice);
    let [watch, cancel] = commands(&action)[..] else { panic!("{action}") };
    assert_eq!(fleet.ok(cancel), "1 move cancelled\n");
    fleet.ok("topic reassign orders --replicas 0=2");
    fleet.unthrottle();
    fleet.ok(watch);
    assert!(fleet.ok("cluster status --wait").contains("no problems found"));
}

fn elect_preferred(advice: Advice) {
    let mut fleet = Fleet::running(1, 2);
    fleet.ok("topic create orders -p 2 -r 2");
    fleet.crash(2);
    fleet.start(2);
    follow(&fleet, advice);
    wait_until("no problem", || fleet.ok("cluster status").contains("no problems found"));
}

const SCRUB_OFTEN: &str = "--log-scrubber-interval-ms=500";
/// The scrubber detects corruption of this byte.
const FIRST_VALUE: usize = 69;

/// Flips a bit in the only segment of a stopped node. Returns the file and its backup.
fn damage(fleet: &Fleet, id: u16, byte: usize) -> (PathBuf, Vec<u8>) {
    let mut partitions = std::fs::read_dir(fleet.data_dir(id).join("partitions")).unwrap();
    let segment = partitions.next().unwrap().unwrap().path().join(format!("{:020}.log", 0));
    let backup = std::fs::read(&segment).unwrap();
    let mut bytes = backup.clone();
    bytes[byte] ^= 1;
    std::fs::write(&segment, bytes).unwrap();
    (segment, backup)
}

/// A stopped standalone node with two batches in `orders`.
fn stopped_with_records() -> Fleet {
    let mut fleet = Fleet::new(1);
    fleet.launch("standalone", 1, &[]);
    fleet.produce("orders", "first\n");
    fleet.produce("orders", "second\n");
    fleet.stop(1);
    fleet
}

/// A file size limit makes writes fail, also those to the file that receives standard error.
fn restart_after_a_failed_write(advice: Advice) {
    let mut fleet = stopped_with_records();
    let mut command = chronik_node_launcher::without_settings(std::process::Command::new("sh"));
    command.args(["-c", r#"trap '' XFSZ; exec "$0" "$@""#, env!("CARGO_BIN_EXE_chronik"), "standalone"]);
    command.args(["--listen", &fleet.address(1), "--data-dir"]).arg(fleet.data_dir(1));
    let node = crate::common::Node::start_command(&mut command);
    let limit = Rlimit { current: Some(1), maximum: Some(1) };
    let pid = Pid::from_raw(node.pid().try_into().unwrap()).unwrap();
    fleet.nodes.insert(1, node);
    fleet.wait_healthy();
    prlimit(Some(pid), Resource::Fsize, limit).unwrap();
    fleet.nodes[&1].admin_with_input(&["produce", "orders", "--timeout", "2"], "rejected\n");
    let action = advised(&fleet, advice);
    assert!(action.contains("restart the node"), "{action}");
    fleet.nodes.clear();
    fleet.launch("standalone", 1, &[]);
    fleet.wait_healthy();
    fleet.produce("orders", "third\n");
    assert_eq!(fleet.ok("consume orders"), "first\nsecond\nthird\n");
}

fn restore_or_skip(advice: Advice) {
    let mut fleet = stopped_with_records();
    let (segment, backup) = damage(&fleet, 1, FIRST_VALUE);
    fleet.launch("standalone", 1, &[SCRUB_OFTEN]);
    assert!(advised(&fleet, advice).contains("consumers can move to offset 1"));
    assert_eq!(fleet.ok("consume orders --from 1"), "second\n");
    fleet.stop(1);
    std::fs::write(segment, backup).unwrap();
    fleet.launch("standalone", 1, &[SCRUB_OFTEN]);
    assert_eq!(fleet.ok("consume orders"), "first\nsecond\n");
    fleet.wait_healthy();
}

fn restore_or_delete(advice: Advice) {
    let mut fleet = stopped_with_records();
    let start_damaged = |fleet: &mut Fleet| {
        let backup = damage(fleet, 1, FIRST_VALUE);
        // A short last segment takes the log offline.
        std::fs::write(&backup.0, b"").unwrap();
        fleet.launch("standalone", 1, &[]);
        backup
    };
    let (segment, backup) = start_damaged(&mut fleet);
    assert!(advised(&fleet, advice).contains("restore the file"));
    fleet.stop(1);
    std::fs::write(segment, backup).unwrap();

    fleet.launch("standalone", 1, &[]);
    assert_eq!(fleet.ok("consume orders"), "first\nsecond\n");
    fleet.stop(1);
    start_damaged(&mut fleet);
    // `log_repairs.rs` follows the alternatives that need a stopped node.
    let action = advised(&fleet, advice);
    assert_eq!(commands(&action), ["log restore", "log accept-loss", "log rebuild", "topic delete orders"]);
    fleet.ok("topic delete orders");
    fleet.wait_healthy();
}

fn enable_repair(advice: Advice) {
    let mut fleet = Fleet::running(1, 2);
    fleet.ok("topic create orders -p 1 -r 2");
    fleet.produce("orders", "first\n");
    fleet.stop(2);
    fleet.stop(1);
    damage(&fleet, 1, FIRST_VALUE);
    fleet.start_with(1, &[SCRUB_OFTEN]);
    assert!(advised(&fleet, advice).contains("Start replicas that are down"));
    fleet.start(2);
    fleet.wait_healthy();
    assert_eq!(fleet.ok("consume orders"), "first\n");
}
