//! Follows `docs/guides/scaling.md`, and checks records and committed offsets with librdkafka.

use std::collections::BTreeSet;
use std::io::Read;
use std::time::Duration;

use chronik_status::{Advice, ClusterStatus};
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::producer::{FutureProducer, FutureRecord};
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};

use crate::advice::advised;
use crate::common::{send_frame, stdout};
use crate::fleet::{Fleet, wait_until};
use crate::runbook::Runbook;

const TO_THREE: &str = "From one node to three";
const TO_FIVE: &str = "From three voters to five";
const BROKER: &str = "Add a broker without a vote";
const REMOVE: &str = "Remove nodes";
const TO_STANDALONE: &str = "Back to a standalone node";
const TWO_CLUSTERS: &str = "Two clusters";

const PARTITIONS: i32 = 6;
const TIMEOUT: Duration = Duration::from_secs(5);

fn runbook(fleet: &Fleet, heading: &str) -> Runbook {
    let tested = [TO_THREE, TO_FIVE, BROKER, REMOVE, TO_STANDALONE, TWO_CLUSTERS];
    let mut book = Runbook::section("scaling", heading, &tested);
    for id in 1..=5 {
        book.set(&format!("10.0.0.{id}:9092"), fleet.address(id));
    }
    book.set("localhost:9092", fleet.address(1));
    book
}

/// Runs the next command, which starts node `id`.
fn start(book: &mut Runbook, fleet: &mut Fleet, id: u16, expected: &str) {
    let node = book.set("/var/lib/chronik", fleet.data_dir(id).display()).start(expected);
    fleet.nodes.insert(id, node);
}

/// Repeats the next command, `cluster status --wait`, until it prints `text`.
fn wait_for(book: &mut Runbook, text: &str) {
    let line = book.take("status --wait");
    wait_until(text, || {
        let output = book.shell(&line).output().unwrap();
        assert!(output.status.success(), "{}", stdout(&output));
        stdout(&output).contains(text)
    });
}

/// The topic `orders`, with the records that were acknowledged, and a group that has committed an offset.
struct Orders(BTreeSet<(i32, String)>);

impl Orders {
    fn create(fleet: &Fleet, replicas: u16) -> Self {
        fleet.ok(&format!("topic create orders -p {PARTITIONS} -r {replicas}"));
        let mut orders = Self(BTreeSet::new());
        orders.write(fleet);
        let group = Self::consumer(fleet);
        wait_until("the offset is committed", || {
            group.commit(&Self::all_at(Offset::Offset(3)), CommitMode::Sync).is_ok()
        });
        orders
    }

    fn config(fleet: &Fleet) -> ClientConfig {
        ClientConfig::new().set("bootstrap.servers", fleet.servers()).clone()
    }

    fn consumer(fleet: &Fleet) -> BaseConsumer {
        Self::config(fleet).set("group.id", "readers").create().unwrap()
    }

    fn all_at(offset: Offset) -> TopicPartitionList {
        let mut list = TopicPartitionList::new();
        list.add_partition_range("orders", 0, PARTITIONS - 1);
        list.set_all_offsets(offset).unwrap();
        list
    }

    fn write(&mut self, fleet: &Fleet) {
        let producer: FutureProducer = Self::config(fleet).create().unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        for partition in (0..PARTITIONS).cycle().take(30) {
            let value = self.0.len().to_string();
            let record = FutureRecord::<(), _>::to("orders").partition(partition).payload(&value);
            let delivery = producer.send_result(record).unwrap();
            let acknowledged = async { tokio::time::timeout(Duration::from_secs(90), delivery).await };
            runtime.block_on(acknowledged).unwrap().unwrap().unwrap();
            self.0.insert((partition, value));
        }
    }

    /// Writes more records, and expects all records and the group's offsets.
    fn check(&mut self, fleet: &Fleet) {
        self.write(fleet);
        let consumer = Self::consumer(fleet);
        wait_until("the offsets are kept", || {
            let committed = consumer.committed_offsets(Self::all_at(Offset::Invalid), TIMEOUT);
            committed.is_ok_and(|list| list.elements().iter().all(|at| at.offset() == Offset::Offset(3)))
        });
        // A group of its own, because the consumer commits what it reads.
        let consumer: BaseConsumer = Self::config(fleet).set("group.id", "checker").create().unwrap();
        consumer.assign(&Self::all_at(Offset::Beginning)).unwrap();
        let mut read = BTreeSet::new();
        wait_until("every record is read", || {
            while let Some(Ok(message)) = consumer.poll(Duration::from_millis(100)) {
                read.insert((
                    message.partition(),
                    message.payload_view::<str>().unwrap().unwrap().to_owned(),
                ));
            }
            read.len() >= self.0.len()
        });
        assert_eq!(read, self.0);
    }
}

/// Node 1, with data, and nothing else.
fn one_node(is_standalone: bool) -> (Fleet, Orders) {
    let mut fleet = Fleet::new(1);
    if is_standalone {
        fleet.launch("standalone", 1, &[]);
    } else {
        fleet.start(1);
    }
    fleet.wait_healthy();
    let orders = Orders::create(&fleet, 1);
    fleet.voters = 3;
    (fleet, orders)
}

/// Follows the runbook with the new nodes first. `while_waiting` runs before node 1 restarts.
fn grow_to_three(mut fleet: Fleet, mut orders: Orders, while_waiting: impl FnOnce(&Fleet, &mut Orders)) {
    let mut book = runbook(&fleet, TO_THREE);
    start(&mut book, &mut fleet, 2, "--node-id 2");
    start(&mut book, &mut fleet, 3, "--node-id 3");
    while_waiting(&fleet, &mut orders);
    let status = book.run("cluster status");
    for wrong in ["empty data directory", "empty --data-dir", "disaster-recovery", "different clusters"] {
        assert!(!status.contains(wrong), "{status}");
    }
    book.take("systemctl stop");
    if fleet.nodes.contains_key(&1) {
        fleet.stop(1);
    }
    start(&mut book, &mut fleet, 1, "--node-id 1");
    wait_for(&mut book, "voters 1,2,3;");
    book.run("reassign orders");
    book.run("reassign __consumer_offsets");
    book.run("cluster rebalance");
    fleet.crash(1);
    orders.check(&fleet);
}

/// Waits until the new nodes have logged `reason`, which they do only after several rounds of probes.
fn both_wait(fleet: &Fleet, reason: &str) {
    for id in [2, 3] {
        wait_until(reason, || fleet.nodes[&id].log_lines().iter().any(|line| line.contains(reason)));
        assert_eq!(fleet.nodes[&id].send("GET", "/health/ready", "", "").status, 503);
    }
}

/// A client that receives `UNKNOWN_TOPIC_OR_PARTITION` drops its records, and one that receives no brokers may stall.
fn assert_sends_clients_away(fleet: &Fleet, id: u16) {
    let mut stream = fleet.nodes[&id].connect();
    // Metadata version 0 for `orders`.
    send_frame(&mut stream, b"\0\x03\0\0\0\0\0\x07\0\0\0\0\0\x01\0\x06orders");
    assert_eq!(stream.read(&mut [0]).unwrap(), 0, "the node responded");
}

pub fn grow_beside_a_standalone_node(advice: Advice) {
    let (fleet, orders) = one_node(true);
    grow_to_three(fleet, orders, |fleet, orders| {
        both_wait(fleet, "node 1 runs standalone");
        // Node 1 doesn't know the new nodes.
        let status = fleet.ok(&format!("cluster status --json --bootstrap-server {}", fleet.address(2)));
        let status: ClusterStatus = serde_json::from_str(&status).unwrap();
        let advised = status.problems.iter().filter(|problem| problem.advice == advice);
        let restarts = advised.filter(|problem| problem.action.starts_with("restart it with `raft-cluster`"));
        assert_eq!(restarts.count(), 2, "{:#?}", status.problems);
        assert_sends_clients_away(fleet, 2);
        // The waiting nodes are among the bootstrap servers.
        orders.write(fleet);
    });
}

#[test]
fn grow_beside_a_quorum_of_one() {
    let (fleet, orders) = one_node(false);
    grow_to_three(fleet, orders, |fleet, orders| {
        wait_until("they vote", || fleet.ok("cluster status").contains("voters 1,2,3;"));
        orders.write(fleet);
    });
}

fn grow_while_the_node_is_down(is_standalone: bool) {
    let (mut fleet, orders) = one_node(is_standalone);
    fleet.stop(1);
    grow_to_three(fleet, orders, |fleet, _| {
        both_wait(fleet, "still missing: [1]");
        let action = advised(fleet, Advice::StartVoters);
        assert!(
            action.starts_with(&format!("start node 1 at {}; keep the existing data", fleet.address(1))),
            "{action}"
        );
    });
}

#[test]
fn grow_while_a_standalone_node_is_down() {
    grow_while_the_node_is_down(true);
}

#[test]
fn grow_while_a_quorum_of_one_is_down() {
    grow_while_the_node_is_down(false);
}

#[test]
fn grow_with_the_old_node_first() {
    let (mut fleet, mut orders) = one_node(true);
    fleet.stop(1);
    fleet.start(1);
    orders.write(&fleet);
    assert!(advised(&fleet, Advice::RemoveFromPeers).starts_with("if it is a new node, start it"));
    fleet.start(2);
    fleet.start(3);
    wait_until("they vote", || fleet.ok("cluster status").contains("voters 1,2,3;"));
    orders.check(&fleet);
}

fn restart_in_turn(fleet: &mut Fleet) {
    for id in 1..=3 {
        fleet.stop(id);
        fleet.start(id);
        fleet.wait_healthy();
    }
}

/// When nodes 1 to 3 restart with the extended `peers`.
#[derive(PartialEq)]
enum Restart {
    Before,
    After,
    Never,
}

fn grow_to_five(restart: &Restart) {
    let mut fleet = Fleet::running(3, 3);
    let mut orders = Orders::create(&fleet, 3);
    fleet.voters = 5;
    if *restart == Restart::Before {
        restart_in_turn(&mut fleet);
    }
    let mut book = runbook(&fleet, TO_FIVE);
    start(&mut book, &mut fleet, 4, "--node-id 4");
    start(&mut book, &mut fleet, 5, "--node-id 5");
    wait_for(&mut book, "voters 1,2,3,4,5;");
    orders.write(&fleet);
    book.run("rebalance");
    assert!([4, 5].iter().all(|id| fleet.broker(*id)["replicas"].as_u64() > Some(0)));
    if *restart == Restart::After {
        restart_in_turn(&mut fleet);
    }
    // Three voters would have no majority now.
    fleet.wait_healthy();
    fleet.crash(1);
    fleet.crash(2);
    fleet.ok("topic create later -p 1 -r 3");
    orders.check(&fleet);
}

#[test]
fn grow_to_five_after_the_old_nodes_restarted() {
    grow_to_five(&Restart::Before);
}

#[test]
fn grow_to_five_and_then_restart_the_old_nodes() {
    grow_to_five(&Restart::After);
}

#[test]
fn grow_to_five_without_restarting_the_old_nodes() {
    grow_to_five(&Restart::Never);
}

#[test]
fn add_a_broker_without_a_vote() {
    let mut fleet = Fleet::running(3, 3);
    let mut orders = Orders::create(&fleet, 3);
    let mut book = runbook(&fleet, BROKER);
    start(&mut book, &mut fleet, 4, "--join");
    wait_for(&mut book, &fleet.address(4));
    book.run("--dry-run");
    assert_eq!(fleet.broker(4)["replicas"], 0);
    book.run("rebalance");
    assert!(fleet.broker(4)["replicas"].as_u64() > Some(0));
    assert!(fleet.ok("cluster status").contains("voters 1,2,3;"));
    assert!(book.run("add-voter").contains("voters are 1,2,3,4"));
    orders.check(&fleet);
}

#[test]
fn shrink_from_five_to_three() {
    let mut fleet = Fleet::running(5, 5);
    let mut orders = Orders::create(&fleet, 3);
    for id in [5, 4] {
        let mut book = runbook(&fleet, REMOVE);
        book.set("$NODE", id).run("remove-voter");
        book.run("drain");
        book.take("systemctl disable");
        fleet.stop(id);
        book.run("--unregister");
        orders.write(&fleet);
    }
    fleet.voters = 3;
    restart_in_turn(&mut fleet);
    let status = fleet.ok("cluster status");
    assert!(status.contains("voters 1,2,3;") && !status.contains("not a member"), "{status}");
    fleet.crash(1);
    orders.check(&fleet);
}

#[test]
fn back_to_a_standalone_node() {
    let mut fleet = Fleet::running(3, 3);
    let mut orders = Orders::create(&fleet, 3);
    let mut book = runbook(&fleet, TO_STANDALONE);
    book.run("reassign orders");
    book.run("reassign __consumer_offsets");
    for id in [3, 2] {
        if id == 2 {
            book.back_to("remove-voter");
        }
        book.set("$NODE", id).run("remove-voter");
        book.take("systemctl disable");
        fleet.stop(id);
        book.run("--unregister");
    }
    book.take("systemctl stop");
    fleet.stop(1);
    start(&mut book, &mut fleet, 1, "standalone");
    assert!(fleet.ok("cluster status --wait").contains("(standalone)"));
    orders.check(&fleet);
}

pub fn keep_one_of_two_clusters(advice: Advice) {
    let (mut fleet, mut orders) = one_node(true);
    fleet.stop(1);
    let peers = format!("--peers=2@{},3@{}", fleet.address(2), fleet.address(3));
    for id in [2, 3] {
        fleet.launch("raft-cluster", id, &[&peers]);
    }
    fleet.wait_healthy();
    fleet.ok("topic create stray -p 1 -r 2");
    fleet.start(1);
    assert!(advised(&fleet, advice).starts_with("do not delete any data yet"));

    let mut book = runbook(&fleet, TWO_CLUSTERS);
    let status = book.run("cluster status");
    assert!(status.contains("2 topics on node 1") && status.contains("1 topic on nodes 2,3"), "{status}");
    assert!(!status.contains("empty") && !status.contains("start it"), "{status}");
    fleet.fails("cluster status --check");
    assert!(book.run("topic list").contains("orders"));
    assert!(book.run("topic list").contains("stray"));
    for id in [2, 3] {
        if id == 3 {
            book.back_to("systemctl stop");
        }
        book.take("systemctl stop");
        fleet.stop(id);
        book.set("/var/lib/chronik", fleet.data_dir(id).display()).run("mv");
    }
    for id in [2, 3] {
        if id == 3 {
            book.back_to("raft-cluster");
        }
        book.set("$NODE", id).set("$ADDRESS", fleet.address(id));
        start(&mut book, &mut fleet, id, "raft-cluster");
    }
    wait_until("they vote", || fleet.ok("cluster status").contains("voters 1,2,3;"));
    fleet.wait_healthy();
    orders.check(&fleet);
}
