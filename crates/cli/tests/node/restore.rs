//! Follows `docs/guides/backup-and-restore.md`.

use std::path::PathBuf;
use std::process::Command;

use chronik_client::{Client, ClientOptions, ConfigOwner, To};
use chronik_node_launcher::Signal;
use chronik_protocol::Str;
use chronik_protocol::messages::add_partitions_to_txn::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic};
use chronik_protocol::messages::end_txn::EndTxnRequest;
use chronik_protocol::messages::init_producer_id::InitProducerIdRequest;
use chronik_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use chronik_records::{BatchBuilder, BatchOptions};
use serde_json::Value;

use crate::common::{run, stderr, stdout};
use crate::disk_faults::partition;
use crate::fleet::{Fleet, wait_until};
use crate::quarantine::{discard, entries, wait_until_recorded};
use crate::runbook::Runbook;

/// `tests/clients/python-docs` runs the first.
const SECTIONS: [&str; 5] = [
    "Try it on one machine",
    "Take a backup",
    "Restore the cluster",
    "Restore a copy at new addresses",
    "Restore one node",
];

fn section(heading: &str) -> Runbook {
    Runbook::section("backup-and-restore", heading, &SECTIONS)
}

fn backup_of(fleet: &Fleet, id: u16) -> PathBuf {
    fleet.data_dir(id).with_extension("backup")
}

/// Makes the page's commands those of node `id`, whichever node the page uses as its example.
pub fn on_node<'a>(book: &'a mut Runbook, fleet: &Fleet, id: u16) -> &'a mut Runbook {
    for example in 1..=3 {
        for network in ["10.0.0", "10.1.0"] {
            book.set(&format!("{network}.{example}:9092"), fleet.address(example));
            book.set(
                &format!("--node-id {example} --listen {network}.{example}:9092"),
                format!("--node-id {id} --listen {}", fleet.address(id)),
            );
        }
    }
    book.set("/var/lib/chronik", fleet.data_dir(id).display())
        .set("/backup/node-1", backup_of(fleet, id).display())
        .set("localhost:9092", fleet.address(1))
        .set("--wait 1h", "--wait 90s")
        .set("--wait 2h", "--wait 90s")
}

/// Runs the next command once for each of `ids`.
pub fn on_each(book: &mut Runbook, ids: &[u16], command: &str, mut step: impl FnMut(&mut Runbook, u16)) {
    for (at, id) in ids.iter().enumerate() {
        if at > 0 {
            book.back_to(command);
        }
        step(book, *id);
    }
}

pub fn start_nodes(book: &mut Runbook, fleet: &mut Fleet, ids: &[u16]) {
    on_each(book, ids, "raft-cluster", |book, id| {
        let node = on_node(book, fleet, id).start("raft-cluster");
        fleet.nodes.insert(id, node);
    });
}

/// Copies the directory of a paused or stopped node, which is what a snapshot of its volume holds.
fn back_up(fleet: &Fleet, id: u16) {
    let mut book = section("Take a backup");
    on_node(&mut book, fleet, id).run("cluster status --wait");
    fleet.nodes[&id].signal(Signal::STOP);
    book.run("cp -a");
    fleet.nodes[&id].signal(Signal::CONT);
    fleet.wait_healthy();
}

/// Kills all nodes at the same moment, so that none reacts to another's end.
pub fn power_off(fleet: &mut Fleet) {
    fleet.nodes.values().for_each(|node| node.signal(Signal::STOP));
    fleet.nodes.clear();
}

pub fn records(fleet: &Fleet, topic: &str) -> Vec<String> {
    fleet.ok(&format!("consume {topic}")).lines().map(str::to_owned).collect()
}

/// The contents of a file in a node's data directory; empty if there is none.
pub fn file(fleet: &Fleet, id: u16, name: &str) -> String {
    std::fs::read_to_string(fleet.data_dir(id).join(name)).unwrap_or_default()
}

/// Waits until a node has checkpointed this high watermark for partition 0 of `topic`.
pub fn wait_for_checkpoint(fleet: &Fleet, id: u16, topic: &str, high_watermark: usize) {
    let topic_id = with_client(fleet, async |client| client.topic(topic, false).await.unwrap().id);
    let line = format!("{topic_id} 0 {high_watermark} ");
    wait_until("the checkpoint", || file(fleet, id, "high-watermarks.txt").contains(&line));
}

/// Waits until these nodes, and no others, are live and in sync, and `voters` of them vote.
pub fn wait_for_nodes(fleet: &Fleet, voters: usize) {
    wait_until("all nodes are back", || {
        let status = fleet.status();
        let live = status["brokers"].as_array().into_iter().flatten().filter(|node| node["fenced"] == false);
        live.count() == fleet.nodes.len()
            && status["metadata"]["voters"].as_array().is_some_and(|all| all.len() == voters)
            && fleet.nodes.values().all(|node| node.send("GET", "/health/in-sync", "", "").status == 200)
    });
}

pub fn with_client<T>(fleet: &Fleet, work: impl AsyncFnOnce(&Client) -> T) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        work(
            &Client::connect(ClientOptions { bootstrap: fleet.servers(), ..ClientOptions::default() })
                .await
                .unwrap(),
        )
        .await
    })
}

/// Commits `value` to the topic `payments` in a transaction, and an offset for the group `billing`.
pub fn use_coordinators(fleet: &Fleet, value: &str, offset: i64) {
    const ID: &str = "checkout";
    let to = || To::Transaction(ID);
    let mut producer = (-1, -1);
    wait_until("a producer id", || {
        let request = InitProducerIdRequest {
            transactional_id: Some(Str::from(ID)),
            transaction_timeout_ms: 600_000,
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        };
        let response = with_client(fleet, async |client| client.send(to(), &request).await);
        response.is_ok_and(|response| {
            producer = (response.producer_id, response.producer_epoch);
            response.error_code == 0
        })
    });
    let (producer_id, producer_epoch) = producer;
    with_client(fleet, async |client| {
        let add = |_| AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: Str::from(ID),
            v3_and_below_producer_id: producer_id,
            v3_and_below_producer_epoch: producer_epoch,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic {
                name: Str::from("payments"),
                partitions: vec![0],
            }],
            ..Default::default()
        };
        client.send_up_to(to(), 3, add).await.unwrap();
        let mut batch = BatchBuilder::new(BatchOptions {
            producer_id,
            producer_epoch,
            base_sequence: 0,
            transactional: true,
            ..BatchOptions::default()
        });
        batch
            .append(
                chronik_base::Clock::wall_ms(&chronik_node::SystemClock::new()),
                None,
                Some(value.as_bytes()),
                &[],
            )
            .unwrap();
        let leader = client.leader("payments", 0).await.unwrap();
        let data = PartitionProduceData { index: 0, records: Some(batch.finish().unwrap()) };
        let produce = |_| ProduceRequest {
            transactional_id: Some(Str::from(ID)),
            acks: -1,
            timeout_ms: 30_000,
            topic_data: vec![TopicProduceData {
                name: Str::from("payments"),
                partition_data: vec![data],
                ..Default::default()
            }],
        };
        let response = client.send_up_to(To::Broker(leader), 11, produce).await.unwrap();
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
        let end = |_| EndTxnRequest {
            transactional_id: Str::from(ID),
            producer_id,
            producer_epoch,
            committed: true,
        };
        assert_eq!(client.send_up_to(to(), 3, end).await.unwrap().error_code, 0);
        let partition = ("payments".to_owned(), 0);
        assert!(client.commit_offsets("billing", [(partition.clone(), offset)]).await.unwrap().is_empty());
        assert_eq!(client.committed_offsets("billing").await.unwrap()[&partition], offset);
    });
    wait_until("the transaction is complete", || {
        fleet.ok(&format!("transaction describe {ID}")).contains("CompleteCommit")
            && records(fleet, "payments").last().is_some_and(|last| last == value)
    });
}

/// Kills the cluster, and asserts that all nodes have the same batches in every partition, except in `single` topics.
pub fn assert_identical_replicas(fleet: &mut Fleet, single: &[&str]) {
    let ids: Vec<u16> = fleet.nodes.keys().copied().collect();
    wait_for_nodes(fleet, usize::from(fleet.voters));
    power_off(fleet);
    let digests = |id: u16| -> Vec<String> {
        let output = run(&["log", "digest", "--data-dir", fleet.data_dir(id).to_str().unwrap()]);
        assert!(output.status.success(), "{}", stderr(&output));
        let printed = stdout(&output);
        let lines = printed.lines().filter(|line| !single.iter().any(|topic| line.starts_with(topic)));
        lines.map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
    };
    let first = digests(ids[0]);
    assert!(first.iter().any(|line| line.starts_with("orders")), "{first:?}");
    ids[1..].iter().for_each(|id| assert_eq!(digests(*id), first, "node {id}"));
}

/// Three voters with the topics `orders` and `payments`, and internal topics of one partition.
pub fn cluster() -> Fleet {
    let fleet = Fleet::running(3, 3);
    fleet.ok("topic create orders payments -p 1 -r 3");
    fleet.ok("topic create __consumer_offsets __transaction_state -p 1 -r 3 --config cleanup.policy=compact");
    use_coordinators(&fleet, "before", 1);
    fleet
}

/// Backs up nodes 1, 2 and 3 in turn. Before the backup of node N, `orders` gets the record `N` and the topic
/// `topic-N` is created. Node 1 leads `orders` at first, and node 3 at last.
fn staggered_backups(fleet: &mut Fleet) -> Runbook {
    for (id, replicas) in [(1, "1,2,3"), (2, "1,2,3"), (3, "3,1,2")] {
        fleet.ok(&format!("topic reassign orders --replicas 0={replicas} --watch"));
        fleet.ok("topic elect orders");
        fleet.ok(&format!("topic create topic-{id} -p 1 -r 3"));
        fleet.produce(&format!("topic-{id}"), "first\n");
        fleet.produce("orders", &format!("{id}\n"));
        wait_for_checkpoint(fleet, id, "orders", usize::from(id));
        wait_until_recorded(fleet, id, &format!("topic-{id}"));
        back_up(fleet, id);
    }
    fleet.ok("topic delete orders");
    power_off(fleet);
    let mut book = section("Restore the cluster");
    on_each(&mut book, &[1, 2, 3], "cp -a", |book, id| drop(on_node(book, fleet, id).run("cp -a")));
    book
}

/// The last steps of a restore. Returns the reports of each node.
fn finish_restore(mut book: Runbook, fleet: &Fleet) -> Vec<String> {
    wait_for_nodes(fleet, 3);
    for id in 1..=3 {
        let committed = entries(fleet, id).into_iter().filter(|entry| entry["reason"] == "committed");
        let topics = std::collections::BTreeSet::from_iter(
            committed.map(|entry| entry["topic"].as_str().unwrap().to_owned()),
        );
        topics.iter().for_each(|topic| discard(fleet, id, topic));
    }
    book.run("cluster status --wait");
    let mut reports = Vec::new();
    on_each(&mut book, &[1, 2, 3], "lost-", |book, id| reports.push(on_node(book, fleet, id).run("lost-")));
    reports
}

fn topics_of(fleet: &Fleet, id: u16) -> Vec<String> {
    let list = fleet.ok(&format!("topic list --bootstrap-server {}", fleet.address(id)));
    list.split_whitespace().filter(|word| word.starts_with("topic-")).map(str::to_owned).collect()
}

#[test]
fn staggered_snapshots_that_start_together_keep_the_latest_metadata() {
    let mut fleet = cluster();
    let mut book = staggered_backups(&mut fleet);
    // The latest node is first, so that the result doesn't depend on how fast the others start.
    start_nodes(&mut book, &mut fleet, &[3, 2, 1]);
    let reports = finish_restore(book, &fleet);
    (1..=3).for_each(|id| assert_eq!(topics_of(&fleet, id), ["topic-1", "topic-2", "topic-3"]));
    assert_eq!(records(&fleet, "orders"), ["1", "2", "3"]);
    assert!(!reports.concat().contains("topic=orders"), "{reports:?}");
    assert_eq!(records(&fleet, "topic-1"), ["first"]);
    for topic in ["orders", "topic-1", "topic-2", "topic-3"] {
        fleet.produce(topic, "after\n");
    }
    use_coordinators(&fleet, "after", 2);
    assert_eq!(records(&fleet, "payments"), ["before", "after"]);
    assert_identical_replicas(&mut fleet, &[]);
}

#[test]
fn the_latest_snapshot_that_starts_late_discards_its_history_and_reports_it() {
    let mut fleet = cluster();
    fleet.set(ConfigOwner::AllBrokers, "min.insync.replicas", "2").unwrap();
    // Node 3 has the only copy. In the metadata that it replays, the partition leaves it and comes back.
    fleet.topic_on("single", "3");
    fleet.produce("single", "only copy\n");
    for node in [1, 3] {
        fleet.ok(&format!("topic reassign single --replicas 0={node} --watch"));
    }
    let mut book = staggered_backups(&mut fleet);
    start_nodes(&mut book, &mut fleet, &[2, 1]);
    // Until they have yielded their partitions, the restored metadata still shows leaders.
    wait_until("both are ready", || {
        fleet.nodes.values().all(|node| node.send("GET", "/health/ready", "", "").status == 200)
    });
    wait_until("two nodes serve", || {
        // If node 1 was the eligible one, it has found that it lacks records.
        fleet.attempt(
            "topic elect orders payments topic-1 topic-2 __consumer_offsets __transaction_state --unclean",
        );
        let status = fleet.status();
        fleet.broker(3)["fenced"] == true && status["totals"]["offline"] == 1
    });
    fleet.produce("orders", "new-1\nnew-2\nnew-3\n");
    let served = records(&fleet, "orders");
    assert!(served[0] == "1" && !served.contains(&"3".to_owned()), "{served:?}");

    book.back_to("raft-cluster");
    start_nodes(&mut book, &mut fleet, &[3]);
    discard(&fleet, 3, "topic-3");
    let reports = finish_restore(book, &fleet);
    for lost in [
        "topic topic-3 (id ",
        "action=dropped topic=orders partition=0 first_offset=0 last_committed_offset=2 last_offset=2",
    ] {
        assert!(reports[2].contains(lost), "{}", reports[2]);
    }
    fleet.nodes.get_mut(&3).unwrap().expect_log("discarded committed records");
    (1..=3).for_each(|id| assert_eq!(topics_of(&fleet, id), ["topic-1", "topic-2"]));
    fleet.ok("topic reassign orders --replicas 0=3,1,2 --watch");
    fleet.ok("topic elect orders");
    assert_eq!(records(&fleet, "orders"), served);
    assert_eq!(records(&fleet, "single"), ["only copy"]);
    use_coordinators(&fleet, "after", 2);
    assert_identical_replicas(&mut fleet, &["single"]);
}

#[test]
fn a_copy_with_a_new_id_runs_beside_the_original() {
    let (original, mut copy) = (cluster(), Fleet::new(3));
    original.produce("orders", "before\n");
    (1..=3).for_each(|id| back_up(&original, id));
    let mut book = section("Restore a copy at new addresses");
    on_each(&mut book, &[1, 2, 3], "cp -a", |book, id| {
        on_node(book, &copy, id).set("/backup/node-1", backup_of(&original, id).display()).run("cp -a");
    });
    let before = file(&copy, 1, "node.toml");
    let printed = on_node(&mut book, &copy, 1).run("new-id");
    let id = printed.split_whitespace().last().unwrap();
    assert!(printed.contains("each other node (2,3)"), "{printed}");
    // After a crash before node.toml was written, the command completes the change.
    std::fs::write(copy.data_dir(1).join("node.toml"), before).unwrap();
    book.back_to("new-id");
    assert_eq!(book.run("new-id"), printed);
    on_each(book.set("NEW_ID", id), &[2, 3, 1], "--cluster-id", |book, node| {
        let printed = on_node(book, &copy, node).run("--cluster-id");
        assert_eq!(printed.contains("nothing was changed"), node == 1, "{printed}");
    });
    start_nodes(&mut book, &mut copy, &[3, 2, 1]);
    wait_for_nodes(&copy, 3);
    book.run("cluster status --wait");
    assert_eq!(book.run("consume orders"), "before\n");

    copy.produce("orders", "copy\n");
    original.produce("orders", "original\n");
    assert_eq!(records(&copy, "orders"), ["before", "copy"]);
    assert_eq!(records(&original, "orders"), ["before", "original"]);
    assert_eq!(copy.status()["cluster_id"], Value::from(id));
    assert_ne!(original.status()["cluster_id"], Value::from(id));
}

/// With `follower_runs`, the follower meets the restored leader at once. Without, the leader first reuses the leader
/// epoch and the offset of a record that the follower has.
fn restore_a_standalone_leader(follower_runs: bool) {
    let mut fleet = Fleet::new(1);
    let join = format!("--join={}", fleet.address(1));
    let start_follower = |fleet: &mut Fleet| {
        fleet.launch("standalone", 2, &[&join]);
        wait_for_nodes(fleet, 1);
    };
    fleet.launch("standalone", 1, &[]);
    start_follower(&mut fleet);
    fleet.ok("topic create orders -p 1 -r 2");
    fleet.produce("orders", "before\n");
    fleet.crash(2);
    fleet.stop(1);
    assert!(
        Command::new("cp")
            .arg("-a")
            .args([fleet.data_dir(1), backup_of(&fleet, 1)])
            .status()
            .unwrap()
            .success()
    );
    fleet.launch("standalone", 1, &[]);
    start_follower(&mut fleet);
    fleet.ok("topic create late -p 1 -r 2");
    fleet.produce("orders", "lost\n");
    wait_for_checkpoint(&fleet, 2, "orders", 2);
    fleet.nodes.remove(&1);
    if !follower_runs {
        fleet.nodes.clear();
    }

    let mut book = section("Restore one node");
    on_node(&mut book, &fleet, 1).run("cp -a");
    fleet.nodes.insert(1, book.start("standalone"));
    fleet.produce("orders", "new\n");
    if !follower_runs {
        start_follower(&mut fleet);
    }
    wait_for_nodes(&fleet, 1);
    wait_until("the follower is in sync", || partition(&fleet.servers(), "orders")["isr"][1].is_number());
    // The record survives if the leader learns of it before the follower discards its metadata.
    let served = records(&fleet, "orders");
    let is_kept = follower_runs && served == ["before", "lost", "new"];
    assert!(is_kept || served == ["before", "new"], "{served:?}");
    if !is_kept {
        discard(&fleet, 2, "orders");
    }
    book.run("cluster status --wait");
    let reports = file(&fleet, 2, "lost-metadata.txt") + &file(&fleet, 2, "lost-records.txt");
    assert_identical_replicas(&mut fleet, &[]);
    assert!(reports.contains("topic late "), "{reports}");
    assert_eq!(reports.contains("action=dropped topic=orders"), !is_kept, "{reports}");
}

#[test]
fn a_running_follower_follows_a_restored_standalone_leader() {
    restore_a_standalone_leader(true);
}

#[test]
fn a_follower_drops_records_whose_epoch_a_restored_leader_has_reused() {
    restore_a_standalone_leader(false);
}

#[test]
fn only_the_truncation_of_committed_records_is_reported() {
    let mut fleet = Fleet::running(1, 3);
    for topic in ["clean", "unclean"] {
        fleet.topic_on(topic, "2,3");
        fleet.produce(topic, "both\n");
    }
    // Its high watermark stands still while one replica is in sync.
    fleet.ok("topic alter clean --set min.insync.replicas=2");
    fleet.crash(3);
    for topic in ["clean", "unclean"] {
        assert!(
            fleet.nodes[&1].admin_with_input(&["produce", topic, "--acks", "1"], "a\nb\n").status.success()
        );
    }
    wait_for_checkpoint(&fleet, 2, "unclean", 3);
    fleet.crash(2);
    fleet.start(3);
    wait_until("node 3 is back", || fleet.broker(3)["fenced"] == false);
    fleet.ok("topic elect unclean --unclean");
    // Node 2 takes over with its longer log, and node 3 truncates this record.
    assert!(fleet.nodes[&1].admin_with_input(&["produce", "clean", "--acks", "1"], "c\n").status.success());
    fleet.start(2);
    wait_for_nodes(&fleet, 1);
    assert_eq!(records(&fleet, "clean"), ["both", "a", "b"]);
    assert_eq!(records(&fleet, "unclean"), ["both"]);
    let report = file(&fleet, 2, "lost-records.txt");
    assert_eq!(
        report.split_once(' ').unwrap().1,
        "action=truncated topic=unclean partition=0 first_offset=1 last_committed_offset=2 last_offset=2 leader=3\n"
    );
    assert_eq!(file(&fleet, 3, "lost-records.txt"), "");
    assert!(entries(&fleet, 2).iter().any(|entry| entry["topic"] == "unclean" && entry["expires"] == false));
    wait_until("the notice", || fleet.ok("cluster status").contains("node 2 has quarantined records of"));
    let is_noted = || fleet.ok("cluster status --check").contains("node 2 has discarded committed records");
    fleet.wait_healthy();
    assert!(is_noted());
    std::fs::remove_file(fleet.data_dir(2).join("lost-records.txt")).unwrap();
    wait_until("the notice is gone", || !is_noted());
}
