//! Rolling restarts and replacements: the probe, the safe-to-stop check, cordons, maintenance mode and the runbooks.

use chronik_base::ErrorCode;
use chronik_client::ConfigOwner;
use serde_json::Value;

use crate::fleet::{Fleet, wait_until};
use crate::runbook::Runbook;

fn get(fleet: &Fleet, id: u16, path: &str) -> (u16, String) {
    let response = fleet.nodes[&id].send("GET", path, "", "");
    (response.status, response.body)
}

fn sorted_records(fleet: &Fleet, topic: &str) -> Vec<String> {
    let mut records: Vec<String> = fleet.ok(&format!("consume {topic}")).lines().map(str::to_owned).collect();
    records.sort();
    records
}

#[test]
fn a_node_that_is_still_copying_is_ready_but_not_in_sync_and_no_other_may_stop() {
    let mut fleet = Fleet::running(3, 3);
    fleet.ok("topic create orders -p 1 -r 3 -c min.insync.replicas=2");
    fleet.fill_and_throttle("orders");
    assert_eq!(fleet.ok("cluster safe-to-stop 1 --wait"), "node 1 is safe to stop\n");
    fleet.crash(3);
    assert!(fleet.fails("cluster safe-to-stop 1").contains("needs 2 of 3 voters, and 1 would be left"));
    fleet.fails("cluster status --check");
    fleet.wipe(3);
    fleet.start(3);
    wait_until("only the replica is missing", || {
        get(&fleet, 3, "/health/in-sync")
            == (503, r#"{"status":"not in sync","reason":"1 replica is not in the ISR"}"#.to_owned())
    });
    assert_eq!(get(&fleet, 3, "/health/ready").0, 200);
    assert!(fleet.fails("cluster safe-to-stop 1").contains("below min.insync.replicas (orders-0)"));
    assert_eq!(get(&fleet, 2, "/v1/cluster/safe-to-stop").0, 409);
    assert!(fleet.fails("cluster status --wait 1s").contains("AT RISK"));

    fleet.unthrottle();
    wait_until("in sync", || get(&fleet, 3, "/health/in-sync").0 == 200);
    fleet.ok("cluster safe-to-stop 1 --wait");
    wait_until("safe over HTTP", || get(&fleet, 2, "/v1/cluster/safe-to-stop").0 == 200);
    assert!(fleet.fails("cluster safe-to-stop 9").contains("not registered"));

    // Its own metadata may still show three healthy nodes.
    fleet.nodes.retain(|id, _| *id == 3);
    wait_until("not in sync without a quorum", || get(&fleet, 3, "/health/in-sync").0 == 503);
    assert!(fleet.fails("cluster safe-to-stop 3").contains("NOT safe"));
    fleet.nodes.clear();
    let unreachable = format!("cluster safe-to-stop 3 --bootstrap-server {}", fleet.address(3));
    assert!(fleet.fails(&unreachable).contains("the check failed"));
}

#[test]
fn the_rolling_restart_runbook() {
    let mut fleet = Fleet::running(3, 3);
    fleet.ok("topic create orders -p 6 -r 3 -c min.insync.replicas=2");
    let mut book = Runbook::open("rolling-restart");
    book.set("localhost:9092", fleet.servers()).set("30m", "2m");
    book.run("status --check");
    for id in 1..=3 {
        if id > 1 {
            book.back_to("maintenance enable");
        }
        let printed = book.set("$NODE", id).run("maintenance enable");
        assert_eq!(printed, format!("node {id} is in maintenance, and leads no partition\n"));
        book.run("safe-to-stop");
        book.take("systemctl restart");
        fleet.stop(id);
        fleet.produce("orders", &format!("while {id} is down\n"));
        fleet.start(id);
        assert!(book.run("status --wait").contains("up, in maintenance"));
        book.run("maintenance disable");
        wait_until("it leads again", || fleet.broker(id)["leaders"] == 2);
    }
    assert_eq!(sorted_records(&fleet, "orders"), [1, 2, 3].map(|id| format!("while {id} is down")));
}

#[test]
fn the_replace_a_node_runbook() {
    let mut fleet = Fleet::running(3, 3);
    fleet.ok("topic create orders -p 3 -r 3");
    fleet.topic_on("scratch", "3");
    fleet.produce("orders", "kept\n");
    fleet.crash(3);
    fleet.wipe(3);
    let mut book = Runbook::open("replace-a-node");
    book.set("localhost:9092", fleet.servers())
        .set("/var/lib/chronik", fleet.data_dir(3).display())
        .set("2h", "2m");
    for id in 1..=3 {
        book.set(&format!("10.0.0.{id}:9092"), fleet.address(id));
    }
    assert!(book.run("cluster status").contains("replace-a-node.md"));
    fleet.nodes.insert(3, book.start("raft-cluster"));
    wait_until("the replacement is up", || fleet.broker(3)["fenced"] == false);
    book.run("elect scratch --unclean");
    book.run("status --wait");
    book.run("--leaders-only");
    wait_until("it leads and votes", || {
        fleet.broker(3)["leaders"] == 2 && get(&fleet, 3, "/health/in-sync").0 == 200
    });
    fleet.crash(1);
    assert_eq!(sorted_records(&fleet, "orders"), ["kept"]);
}

#[test]
fn a_drained_node_gets_no_replicas_until_it_is_uncordoned() {
    let mut fleet = Fleet::running(3, 3);
    fleet.ok("topic create orders -p 6 -r 2");
    fleet.ok("cluster drain 3 --dry-run");
    assert_eq!(fleet.broker(3)["cordoned"], false);
    fleet.ok("cluster drain 3");
    fleet.stop(3);
    fleet.start(3);
    assert!(fleet.ok("cluster status --wait").contains("up, cordoned"));
    fleet.ok("topic create later -p 6 -r 2");
    fleet.ok("topic alter orders --partitions 12");
    fleet.ok("cluster rebalance");
    assert!(fleet.fails("topic create wide -r 3").contains("Brokers [3] are cordoned"));
    assert!(fleet.fails("topic reassign orders --replicas 0=3,1").contains("cluster uncordon 3"));
    assert_eq!(fleet.broker(3)["replicas"], 0);

    wait_until("the offsets topic is created", || {
        fleet.attempt("group describe readers");
        fleet.broker(3)["replicas"] != 0
    });
    let internal = fleet.broker(3)["replicas"].as_u64().unwrap();
    fleet.ok("cluster uncordon 3");
    fleet.ok("topic create wide -p 1 -r 3");
    wait_until("it has a new replica", || fleet.broker(3)["replicas"] == internal + 1);
}

#[test]
fn cordoned_log_dirs_is_validated_as_in_kafka() {
    let mut fleet = Fleet::new(1);
    fleet.launch("standalone", 1, &[]);
    fleet.wait_healthy();
    let set = |owner, value: &str| fleet.set(owner, "cordoned.log.dirs", value).map_err(|error| error.code());
    let (own, invalid) = (fleet.data_dir(1).display().to_string(), Err(Some(ErrorCode::InvalidRequest)));
    assert_eq!(set(ConfigOwner::AllBrokers, "*"), invalid);
    assert_eq!(set(ConfigOwner::Broker(1), "/elsewhere"), invalid);
    assert_eq!(set(ConfigOwner::Broker(1), &format!("*,{own}")), invalid);
    assert_eq!(set(ConfigOwner::Broker(1), &own), Ok(()));
    assert!(fleet.fails("topic create orders").contains("cordoned"));
    assert_eq!(set(ConfigOwner::Broker(1), ""), Ok(()));
    fleet.ok("topic create orders");
}

#[test]
fn maintenance_keeps_leadership_away_across_restarts_and_elections() {
    let mut fleet = Fleet::running(3, 3);
    fleet.topic_on("orders", "1,2,3");
    fleet.topic_on("alone", "2");
    fleet.ok("cluster rebalance --leaders-only");
    assert!(fleet.ok("cluster maintenance enable 2").contains("still leads 1 partition without another"));
    assert!(fleet.fails("cluster maintenance enable 1").contains("maintenance disable 2"));
    assert!(fleet.fails("cluster safe-to-stop 2").contains("no in-sync replica (alone-0)"));
    fleet.stop(2);
    fleet.start(2);
    fleet.wait_healthy();
    let leader = |fleet: &Fleet| {
        let described = fleet.attempt("topic describe orders --json").stdout;
        serde_json::from_slice::<Value>(&described).unwrap_or_default()[0]["partitions"][0]["leader"].clone()
    };
    // The election picks node 2, the next replica.
    fleet.crash(1);
    wait_until("node 3 leads", || leader(&fleet) == 3);
    fleet.start(1);
    fleet.wait_healthy();
    fleet.ok("topic reassign orders --replicas 0=2,1,3 --watch");
    assert!(fleet.ok("cluster rebalance --leaders-only").contains("skipped 1 partition"));
    assert_eq!((leader(&fleet), fleet.broker(2)["replicas"].clone()), (3.into(), 2.into()));
    fleet.ok("cluster maintenance disable 2");
    wait_until("node 2 leads", || leader(&fleet) == 2);
}

#[test]
fn the_cluster_lines_of_the_readme_work_when_pasted() {
    let readme = include_str!("../../../../README.md");
    let block = readme.split("```").find(|block| block.contains("chronik raft-cluster")).unwrap();
    let first = chronik_node_launcher::free_ports(3).unwrap();
    let mut book = Runbook::parse("README", &format!("```{block}```"));
    for at in 0..3 {
        book.set(&format!(":{}", 9092 + at), format!(":{}", first + at));
    }
    book.set("9091", first - 1).set("localhost:9092", format!("127.0.0.1:{first}"));
    let script = ["P=", "raft-cluster", "cluster status"].map(|expected| book.take(expected)).join("\n");
    // The shell's jobs are the three nodes.
    let script = format!("{script}\ncode=$?; jobs -p > pids; kill -9 $(cat pids); wait; exit $code");
    let output = book.shell(&script).output().unwrap();
    let printed = crate::common::stdout(&output);
    assert!(
        output.status.success() && printed.contains("no problems found"),
        "{printed}{}",
        crate::common::stderr(&output)
    );
    assert_eq!(printed.matches("  up  ").count(), 3, "{printed}");
}

#[test]
fn a_node_that_is_starting_is_not_in_sync() {
    let fleet = Fleet::new(1);
    let mut command = crate::common::chronik();
    command.args(["raft-cluster", "--node-id", "2", "--join", &fleet.address(1)]);
    let mut node = chronik_node_launcher::Node::new(&command, &fleet.address(2), &fleet.data_dir(2)).unwrap();
    node.spawn().unwrap();
    let probe = || {
        chronik_node_launcher::get(&fleet.address(2), "/health/in-sync", std::time::Duration::from_secs(30))
    };
    wait_until("the probe responds", || {
        probe().is_some_and(|(status, body)| status == 503 && body.contains("not in sync"))
    });
}
