//! A node erases a log only if the metadata proves its deletion: `docs/guides/quarantine.md`.

use std::fs;
use std::process::Output;

use chronik_client::EARLIEST;
use chronik_status::Advice;
use serde_json::Value;

use crate::advice::{advised, commands};
use crate::common::{Node, run, stderr, stdout};
use crate::fleet::{Fleet, wait_until};
use crate::restore::{file, power_off, records, use_coordinators, wait_for_nodes, with_client};
use crate::stale_disks::{restore, snapshot};
use crate::stored_formats::copy;

fn quarantine(fleet: &Fleet, id: u16, words: &str) -> Output {
    let (dir, servers) = (fleet.data_dir(id).display().to_string(), fleet.servers());
    let mut words =
        Vec::from_iter(["quarantine"].into_iter().chain(words.split(' ')).chain(["--data-dir", &dir]));
    if words[1] == "recover" {
        words.extend(["-b", &servers]);
    }
    run(&words)
}

fn succeeds(output: &Output) -> String {
    assert!(output.status.success(), "{}{}", stdout(output), stderr(output));
    stdout(output)
}

fn fails(output: &Output) -> String {
    assert_eq!(output.status.code(), Some(1), "{}{}", stdout(output), stderr(output));
    stderr(output)
}

pub fn entries(fleet: &Fleet, id: u16) -> Vec<Value> {
    serde_json::from_str(&succeeds(&quarantine(fleet, id, "list --json"))).unwrap()
}

/// Waits for a node to quarantine a topic, and discards its entries.
pub fn discard(fleet: &Fleet, id: u16, topic: &str) {
    wait_until("the topic is quarantined", || entries(fleet, id).iter().any(|entry| entry["topic"] == topic));
    succeeds(&quarantine(fleet, id, &format!("discard {topic}")));
}

/// Until then, a node that crashes can neither prove the deletion of the topic nor name it in the quarantine.
pub fn wait_until_recorded(fleet: &Fleet, id: u16, topic: &str) {
    wait_until("the assignment is recorded", || file(fleet, id, "assignments.txt").contains(topic));
}

fn has_no_logs(fleet: &Fleet, id: u16) -> bool {
    fs::read_dir(fleet.data_dir(id).join("partitions")).unwrap().next().is_none()
}

/// Two of three voters return to snapshots from before a topic's creation, and the intact one starts late.
pub fn recover_a_lost_topic(advice: Advice) {
    let mut fleet = Fleet::running(3, 3);
    [1, 2].into_iter().for_each(|id| snapshot(&fleet, id));
    fleet.wait_healthy();
    fleet.ok("topic create orders -p 1 -r 3");
    let sent = Vec::from_iter((0..200).map(|n| format!("order-{n}")));
    fleet.produce("orders", &(sent.join("\n") + "\n"));
    wait_until_recorded(&fleet, 3, "orders");
    power_off(&mut fleet);
    for id in [1, 2] {
        restore(&fleet, id);
        fleet.start(id);
    }
    wait_until("they continue without node 3", || fleet.broker(3)["fenced"] == true);
    fleet.start(3);

    let action = advised(&fleet, advice);
    wait_for_nodes(&fleet, 3);
    let status = fleet.fails("cluster status --check");
    assert!(status.contains("node 3 has quarantined 1 log of orders"), "{status}");
    let metrics = fleet.nodes[&3].send("GET", "/metrics", "", "").body;
    assert!(metrics.contains("chronik_log_quarantine_entries{reason=\"stray\"} 1"));
    assert!(stderr(&fleet.attempt("cluster drain 3 --dry-run")).contains("which a drain does not move"));
    assert!(!stderr(&fleet.attempt("cluster drain 2 --dry-run")).contains("quarantine"));
    fleet.stop(3);
    fleet.start(3);
    assert_eq!(advised(&fleet, advice), action);
    assert_eq!(succeeds(&quarantine(&fleet, 3, "dump orders --records")).lines().count(), 200);
    let id = entries(&fleet, 3)[0]["id"].as_str().unwrap().to_owned();
    for command in commands(&action) {
        let servers =
            if command.contains("recover") { format!(" -b {}", fleet.servers()) } else { String::new() };
        let command = command.replace("ENTRY", &id).replace("TOPIC", "orders") + &servers;
        succeeds(&run(&Vec::from_iter(command.split(' '))));
    }
    fleet.wait_healthy();
    assert_eq!(records(&fleet, "orders"), sent);
    assert_eq!(entries(&fleet, 3), [] as [Value; 0]);
}

/// Returns a standalone node whose metadata was restored from before `fill`.
fn with_older_metadata(fill: impl FnOnce(&Fleet)) -> Fleet {
    let mut fleet = Fleet::new(1);
    let (meta, backup) = (fleet.data_dir(1).join("meta"), fleet.data_dir(1).with_extension("meta"));
    fleet.launch("standalone", 1, &[]);
    fleet.stop(1);
    copy(&meta, &backup);
    fleet.launch("standalone", 1, &[]);
    fill(&fleet);
    fleet.stop(1);
    fs::remove_dir_all(&meta).unwrap();
    fs::rename(backup, meta).unwrap();
    fleet.launch("standalone", 1, &[]);
    // The status never passes in between.
    assert!(fleet.fails("cluster status --check").contains("quarantine"));
    wait_until("the logs have moved", || has_no_logs(&fleet, 1));
    fleet
}

#[test]
fn recovered_records_keep_their_partitions_keys_headers_and_timestamps() {
    let content = |fleet: &Fleet, topic: &str| {
        let printed = fleet.ok(&format!("consume {topic} --format json")).replace(topic, "");
        let mut records =
            Vec::from_iter(printed.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()));
        records.sort_by_key(|record| record["partition"].as_i64());
        records.iter_mut().for_each(|record| _ = record["offset"].take());
        records
    };
    let mut before = Vec::new();
    let fleet = with_older_metadata(|fleet| {
        fleet.ok("topic create orders -p 4 --config retention.ms=-1 --config max.message.bytes=4000000");
        let large = "x".repeat(3 << 20);
        let lines = [
            r#"{"partition":0,"value":"deleted"}"#.to_owned(),
            r#"{"partition":0,"key":"k","value":null,"timestamp":1000}"#.to_owned(),
            r#"{"partition":2,"value":"v","headers":[{"name":"h","value":"1"},{"name":"h","value":null}]}"#
                .to_owned(),
            format!(r#"{{"partition":2,"value":"{large}"}}"#),
        ];
        let words = ["produce", "orders", "--format", "json", "--keep-partitions", "--compression", "zstd"];
        succeeds(&fleet.nodes[&1].admin_with_input(&words, lines.join("\n")));
        fleet.ok("topic trim orders --partition 0 --to-offset 1");
        before = content(fleet, "orders");
    });
    assert_eq!(before.len(), 3);
    assert_eq!(entries(&fleet, 1).len(), 2, "empty logs are erased");
    succeeds(&quarantine(&fleet, 1, "recover orders --to rescued"));
    assert_eq!(content(&fleet, "rescued"), before);
    let first = with_client(&fleet, async |client| client.offset_at("rescued", 3, EARLIEST).await.unwrap());
    assert_eq!(first, Some(0), "the topic has all of its partitions");

    assert!(fails(&quarantine(&fleet, 1, "recover orders --to rescued")).contains("already has records"));
    assert!(fails(&quarantine(&fleet, 1, "discard orders order")).contains("id or topic order:"));
    succeeds(&quarantine(&fleet, 1, "discard orders --dry-run"));
    assert_eq!((entries(&fleet, 1).len(), content(&fleet, "rescued")), (2, before));
}

#[test]
fn a_partial_recovery_says_so() {
    let fleet = with_older_metadata(|fleet| {
        fleet.ok("topic create payments -p 1");
        use_coordinators(fleet, "first", 1);
        use_coordinators(fleet, "second", 2);
    });
    succeeds(&quarantine(&fleet, 1, "recover payments"));
    assert_eq!(records(&fleet, "payments"), ["first", "second"]);
    assert!(
        fails(&quarantine(&fleet, 1, "recover payments __consumer_offsets")).contains("different topics")
    );

    assert!(fails(&quarantine(&fleet, 1, "recover __transaction_state")).contains("only the cluster writes"));

    // The last marker is torn.
    let entry = entries(&fleet, 1).into_iter().find(|entry| entry["topic"] == "payments").unwrap();
    let segment = format!("{}/{:020}.log", entry["path"].as_str().unwrap(), 0);
    let bytes = fs::read(&segment).unwrap();
    fs::write(&segment, &bytes[..bytes.len() - 1]).unwrap();
    assert!(fails(&quarantine(&fleet, 1, "dump payments")).contains("is corrupt"));
    assert!(fails(&quarantine(&fleet, 1, "recover payments --to a")).contains("nothing was recovered"));
    let errors = fails(&quarantine(&fleet, 1, "recover payments --to a --skip-corrupt"));
    assert!(errors.contains("omitted 1 record of transactions"), "{errors}");
    fails(&quarantine(&fleet, 1, "recover payments --to b --skip-corrupt --include-undecided"));
    assert_eq!([records(&fleet, "a"), records(&fleet, "b")].concat(), ["first", "first", "second"]);
}

#[test]
fn deletions_and_reassignments_that_a_node_has_missed_erase_its_logs() {
    let mut fleet = Fleet::running(1, 3);
    for topic in ["deleted", "moved"] {
        fleet.topic_on(topic, "2,3");
        fleet.produce(topic, "record\n");
    }
    fleet.crash(3);
    fleet.ok("topic delete deleted");
    fleet.ok("topic reassign moved --replicas 0=2 --watch");
    // A restarted voter no longer has the commands, and sends a snapshot.
    fleet.stop(1);
    fleet.start(1);
    fleet.start(3);
    wait_for_nodes(&fleet, 1);
    fleet.wait_healthy();
    wait_until("the logs are erased", || has_no_logs(&fleet, 3));
    assert_eq!(entries(&fleet, 3), [] as [Value; 0]);
}

/// Keeping the new metadata with the earlier logs is what a crash during the deletion leaves.
#[test]
fn an_interrupted_deletion_is_completed() {
    let mut fleet = Fleet::new(1);
    let dir = fleet.data_dir(1);
    fleet.launch("standalone", 1, &[]);
    fleet.produce("orders", "record\n");
    fleet.stop(1);
    snapshot(&fleet, 1);
    fleet.launch("standalone", 1, &[]);
    fleet.ok("topic delete orders");
    fleet.stop(1);
    let meta = dir.with_extension("copy").join("meta");
    fs::remove_dir_all(&meta).unwrap();
    fs::rename(dir.join("meta"), meta).unwrap();
    restore(&fleet, 1);
    assert!(!has_no_logs(&fleet, 1));
    fleet.launch("standalone", 1, &[]);
    fleet.ok("cluster status --check");
    wait_until("the log is erased", || has_no_logs(&fleet, 1));
    assert_eq!(entries(&fleet, 1), [] as [Value; 0]);
}

#[test]
fn a_replaced_voter_keeps_the_topic_that_only_it_had() {
    let mut fleet = Fleet::new(1);
    let join = format!("--join={}", fleet.address(1));
    fleet.launch("standalone", 1, &[]);
    fleet.launch("standalone", 2, &[&join]);
    wait_for_nodes(&fleet, 1);
    fleet.ok("topic create deleted -p 1 -r 2");
    fleet.ok("topic create lossy -p 1 -r 2 --config unclean.leader.election.enable=true");
    fleet.produce("deleted", "record\n");
    wait_until_recorded(&fleet, 1, "deleted");
    fleet.crash(2);
    fleet.ok("topic create late -p 1 -r 1");
    fleet.produce("late", "only copy\n");
    fleet.produce("lossy", "only copy\n");
    wait_until_recorded(&fleet, 1, "late");
    fleet.nodes.clear();
    fleet.launch("standalone", 2, &[&join, "--http-writes=on"]);
    wait_until("the promotion", || {
        fleet.attempt("cluster promote --voters-are-gone --unclean").status.success()
    });
    fleet.ok("topic delete deleted");
    fleet.produce("lossy", "other\n");
    fleet.launch("standalone", 1, &[]);
    advised(&fleet, Advice::RecoverOrDiscard);
    wait_for_nodes(&fleet, 1);
    let kept = entries(&fleet, 1).into_iter().map(|entry| format!("{} {}", entry["topic"], entry["reason"]));
    // The node may not have checkpointed the high watermark.
    let kept = kept.map(|entry| entry.replace("committed", "truncated"));
    assert_eq!(Vec::from_iter(kept), [r#""late" "stray""#, r#""lossy" "truncated""#]);
    succeeds(&quarantine(&fleet, 1, "recover late"));
    assert_eq!(records(&fleet, "late"), ["only copy"]);
}

#[test]
fn a_log_directory_that_is_not_covered_is_named() {
    let mut fleet = Fleet::new(1);
    let other = fleet.data_dir(2).display().to_string();
    let dirs = format!("{},{other}", fleet.data_dir(1).display());
    let node = Node::start(&["--log-dirs", &dirs]);
    fleet.nodes.insert(1, node);
    assert!(stderr(&quarantine(&fleet, 1, "list")).contains(&format!("add --data-dir {other}")));
    assert!(!stderr(&quarantine(&fleet, 1, &format!("list --data-dir {other}"))).contains("warning"));
}
