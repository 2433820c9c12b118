//! A node is partitioned from the other nodes, but not from its clients. The clients are librdkafka with default
//! settings, which refreshes metadata only every five minutes unless an error triggers it.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicI32, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{scope, sleep, spawn};
use std::time::{Duration, Instant};

use chronik_node_launcher::{Node, free_address};
use rdkafka::admin::{AdminClient, AdminOptions, NewTopic, TopicReplication};
use rdkafka::client::DefaultClientContext;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::error::RDKafkaErrorCode;
use rdkafka::message::DeliveryResult;
use rdkafka::producer::{BaseRecord, Producer, ProducerContext, ThreadedProducer};
use rdkafka::{ClientConfig, ClientContext, Message, Offset, TopicPartitionList};
use tempfile::TempDir;

use crate::clients::{partitions, wait_for_brokers, wait_in_sync};
use crate::nodes::{TIMEOUT, command, eventually};

const TOPIC: &str = "orders";
const OBSERVER: i32 = 4;

/// Three voters and an observer, whose connections to each other pass through relays.
struct Cluster {
    nodes: Vec<Node>,
    /// The node whose traffic the relays drop; 0 for none.
    isolated: Arc<AtomicI32>,
    _home: TempDir,
}

impl Cluster {
    fn start() -> Self {
        let (home, isolated) = (TempDir::new().unwrap(), Arc::new(AtomicI32::new(0)));
        let inner: Vec<String> = (1..=OBSERVER).map(|_| free_address().unwrap()).collect();
        let relays: Vec<String> = (1..).zip(&inner).map(|(id, to)| relay(id, to, &isolated)).collect();
        let peers = format!("1@{},2@{},3@{}", relays[0], relays[1], relays[2]);
        let node = |(id, (inner, relay)): (i32, (&String, &String))| {
            let (address, home) = (free_address().unwrap(), home.path().join(format!("node-{id}")));
            let mut command = command();
            command.args(["raft-cluster", "--until-stdin-closes", "--node-id", &id.to_string()]);
            command.args(if id == OBSERVER { ["--join", &relays[0]] } else { ["--peers", &peers] });
            command.args(["--listeners", &format!("CLIENTS://{address},NODES://{inner}")]);
            command.args(["--advertised-listeners", &format!("CLIENTS://{address},NODES://{relay}")]);
            command.args(["--inter-broker-listener-name", "NODES", "--min-insync-replicas", "2"]);
            command.args([
                "--offsets-topic-num-partitions",
                "8",
                "--transaction-state-log-num-partitions",
                "8",
            ]);
            Node::of_command(command.arg("--data-dir").arg(home.join("data")), &address, &home).unwrap()
        };
        let mut nodes: Vec<Node> = (1..).zip(inner.iter().zip(&relays)).map(node).collect();
        nodes.iter_mut().for_each(|node| node.spawn().unwrap());
        nodes.iter_mut().for_each(|node| node.wait_ready().unwrap());
        nodes.iter().for_each(|node| wait_for_brokers(node.address(), 4));
        Self { nodes, isolated, _home: home }
    }

    fn bootstrap(&self) -> String {
        self.nodes.iter().map(Node::address).collect::<Vec<_>>().join(",")
    }

    fn metadata_leader(&self) -> i32 {
        let mut leader = -1;
        eventually("there is a metadata leader", || {
            let (_, status) =
                chronik_node_launcher::get(self.nodes[0].address(), "/v1/cluster/status", TIMEOUT).unwrap();
            let status: serde_json::Value = serde_json::from_str(&status).unwrap();
            leader = status["metadata"]["leader"].as_i64().map_or(-1, |id| i32::try_from(id).unwrap());
            leader > 0
        });
        leader
    }

    fn config(&self, settings: &[(&str, &str)]) -> ClientConfig {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", self.bootstrap());
        config.extend(settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
        config
    }

    fn producer(&self, settings: &[(&str, &str)]) -> ThreadedProducer<Deliveries> {
        self.config(settings).create_with_context(Deliveries::default()).unwrap()
    }

    fn consumer(&self, group: &str) -> BaseConsumer {
        self.config(&[("group.id", group)]).create().unwrap()
    }

    /// Returns a group or transactional id that `node` coordinates. `topic` is the coordinators' internal topic.
    fn name_coordinated_by(&self, node: i32, topic: &str) -> String {
        wait_in_sync(&self.bootstrap(), topic, 3);
        let all = partitions(&self.bootstrap(), topic);
        // Java's hash code of a name of one character is that character.
        let name = (b'a'..=b'z').find(|name| all[usize::from(*name) % all.len()].0 == node);
        char::from(name.expect("every node leads a partition")).to_string()
    }
}

/// Forwards connections to the node `id`, and returns the relay's address. Drops traffic to and from the isolated node,
/// as a network partition does.
fn relay(id: i32, target: &str, isolated: &Arc<AtomicI32>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, target, isolated) = (listener.local_addr().unwrap(), target.to_owned(), isolated.clone());
    let serve = move |mut from: TcpStream| -> std::io::Result<()> {
        // The frame header, three ids of 16 bytes, and the dialler's node id: see docs/internals/peer-protocol.md.
        let mut hello = [0; 84];
        from.read_exact(&mut hello)?;
        let dialler = i32::from_be_bytes(*hello.last_chunk().unwrap());
        let is_cut = || [id, dialler].contains(&isolated.load(Ordering::SeqCst));
        let mut to = TcpStream::connect(&target)?;
        if !is_cut() {
            to.write_all(&hello)?;
        }
        let copy = |mut from: &TcpStream, mut to: &TcpStream| {
            let _ = to.set_nodelay(true);
            let mut bytes = [0; 16_384];
            while let Ok(count @ 1..) = from.read(&mut bytes) {
                if !is_cut() && to.write_all(&bytes[..count]).is_err() {
                    break;
                }
            }
            if !is_cut() {
                let _ = to.shutdown(Shutdown::Both);
            }
        };
        scope(|threads| {
            threads.spawn(|| copy(&from, &to));
            copy(&to, &from);
        });
        Ok(())
    };
    spawn(move || {
        for from in listener.incoming().flatten() {
            let serve = serve.clone();
            spawn(move || serve(from));
        }
    });
    address.to_string()
}

/// The result of the last delivery.
#[derive(Default)]
struct Deliveries(Mutex<Option<Result<(), RDKafkaErrorCode>>>);

impl ClientContext for Deliveries {}

impl ProducerContext for Deliveries {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        let result = result.as_ref().map(|_| ()).map_err(|(error, _)| error.rdkafka_error_code().unwrap());
        *self.0.lock().unwrap() = Some(result);
    }
}

fn write(producer: &ThreadedProducer<Deliveries>, value: &str) -> Result<(), RDKafkaErrorCode> {
    producer.send(BaseRecord::<(), str>::to(TOPIC).payload(value)).unwrap();
    let mut result = None;
    eventually(&format!("the record {value:?} is delivered"), || {
        result = producer.context().0.lock().unwrap().take();
        result.is_some()
    });
    result.unwrap()
}

fn transact(producer: &ThreadedProducer<Deliveries>, value: &str) {
    producer.begin_transaction().unwrap();
    write(producer, value).unwrap();
    producer.commit_transaction(TIMEOUT).unwrap();
}

fn at(offset: i64) -> TopicPartitionList {
    let mut list = TopicPartitionList::new();
    list.add_partition_offset(TOPIC, 0, Offset::Offset(offset)).unwrap();
    list
}

fn commit(consumer: &BaseConsumer, offset: i64) {
    eventually("an offset is committed", || consumer.commit(&at(offset), CommitMode::Sync).is_ok());
}

/// Returns whether the consumer has received `value` since the last call.
fn has_read(consumer: &BaseConsumer, value: &str) -> bool {
    let mut records = std::iter::from_fn(|| consumer.poll(Duration::from_millis(10))).flatten();
    records.any(|record| record.payload() == Some(value.as_bytes()))
}

/// Isolates a node that leads a partition and coordinates a group and a transactional id.
fn clients_leave(choose: impl Fn(&Cluster) -> i32) {
    let cluster = Cluster::start();
    let node = choose(&cluster);
    let replicas: Vec<i32> = [node].into_iter().chain((1..=3).filter(|id| *id != node).take(2)).collect();
    let admin: AdminClient<DefaultClientContext> = cluster.config(&[]).create().unwrap();
    let assignment = [replicas.as_slice()];
    let topic = [NewTopic::new(TOPIC, 1, TopicReplication::Variable(&assignment))];
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(admin.create_topics(&topic, &AdminOptions::new())).unwrap().remove(0).unwrap();
    wait_in_sync(&cluster.bootstrap(), TOPIC, 3);

    // The first use creates the coordinators' topics.
    commit(&cluster.consumer("first"), 0);
    cluster.producer(&[("transactional.id", "first")]).init_transactions(TIMEOUT).unwrap();
    let committer = cluster.consumer(&cluster.name_coordinated_by(node, "__consumer_offsets"));
    let id = cluster.name_coordinated_by(node, "__transaction_state");
    let transactional = cluster.producer(&[("transactional.id", &id)]);
    transactional.init_transactions(TIMEOUT).unwrap();
    let (default, acks_1) = (cluster.producer(&[]), cluster.producer(&[("acks", "1")]));
    let without_retries = cluster.producer(&[("retries", "0")]);
    // This consumer commits nothing, so only its fetches can reveal the new leader.
    let reader: BaseConsumer =
        cluster.config(&[("group.id", "reader"), ("enable.auto.commit", "false")]).create().unwrap();
    reader.assign(&at(0)).unwrap();
    commit(&committer, 1);
    transact(&transactional, "before");
    for producer in [&acks_1, &without_retries] {
        write(producer, "before").unwrap();
    }
    write(&default, "last").unwrap();
    eventually("the consumer has read everything", || has_read(&reader, "last"));

    cluster.isolated.store(node, Ordering::SeqCst);
    let cut_at = Instant::now();
    let resumed =
        |client: &str| eprintln!("node {node} isolated: {client} resumed after {:?}", cut_at.elapsed());
    scope(|threads| {
        threads.spawn(|| {
            write(&default, "after").unwrap();
            resumed("acks=all");
        });
        threads.spawn(|| {
            // librdkafka resends after NOT_LEADER_OR_FOLLOWER even without retries. The isolated node disconnects it
            // after a Metadata response, which fails a resend that is pipelined behind that request.
            eventually("a record without retries is acknowledged", || {
                match write(&without_retries, "once") {
                    Ok(()) => true,
                    Err(
                        RDKafkaErrorCode::NotLeaderForPartition | RDKafkaErrorCode::BrokerTransportFailure,
                    ) => false,
                    Err(error) => panic!("the producer is not redirected: {error}"),
                }
            });
            resumed("retries=0");
        });
        threads.spawn(|| {
            transact(&transactional, "after");
            resumed("transactions");
        });
        threads.spawn(|| {
            commit(&committer, 2);
            resumed("offset commits");
        });
        // The old leader never commits these records, so both clients must have moved.
        eventually("a record with acks=1 reaches the consumer", || {
            write(&acks_1, "acks=1").unwrap();
            sleep(Duration::from_millis(20));
            has_read(&reader, "acks=1")
        });
        resumed("acks=1 and the consumer");
    });
}

#[test]
fn clients_leave_an_isolated_metadata_leader() {
    clients_leave(Cluster::metadata_leader);
}

#[test]
fn clients_leave_an_isolated_voter() {
    clients_leave(|cluster| cluster.metadata_leader() % 3 + 1);
}

#[test]
fn clients_leave_an_isolated_observer() {
    clients_leave(|_| OBSERVER);
}
