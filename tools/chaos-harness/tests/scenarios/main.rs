//! Regression scenarios from the benchmark report that started this project. Each failed there and must pass here, with
//! librdkafka as the client.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test's helpers fail the test")]

mod clients;
mod isolated;
#[path = "../../src/keyed.rs"]
mod keyed;
mod nodes;

use std::time::{Duration, Instant};

use chronik_node_launcher::Signal;
use clients::*;
use nodes::*;
use rdkafka::error::RDKafkaErrorCode;

fn all_acknowledged(outcomes: &Outcomes, count: usize) {
    assert!(outcomes.failed.is_empty(), "{:?}", outcomes.failed);
    assert_eq!(outcomes.acknowledged.len(), count);
}

fn produce_and_read(bootstrap: &str, replicas: i32, acks: &str) {
    create_topic(bootstrap, "t", 3, replicas, &[]);
    let outcomes = produce(bootstrap, "t", 2_000, &[("acks", acks)]);
    all_acknowledged(&outcomes, 2_000);
    let read = read_all(bootstrap, "t", 3);
    assert_eq!(read.len(), 2_000);
    assert_kept(&outcomes, &read);
}

#[test]
fn standalone_acks_1() {
    let nodes = Nodes::with_followers(0, &[]).start();
    produce_and_read(&nodes.bootstrap(), 1, "1");
}

#[test]
fn standalone_acks_all() {
    let nodes = Nodes::with_followers(0, &[]).start();
    produce_and_read(&nodes.bootstrap(), 1, "-1");
}

#[test]
fn two_nodes_acks_1() {
    let nodes = Nodes::raft(2, &[]).start();
    produce_and_read(&nodes.bootstrap(), 2, "1");
}

#[test]
fn two_nodes_acks_all() {
    let nodes = Nodes::raft(2, &[]).start();
    produce_and_read(&nodes.bootstrap(), 2, "-1");
}

#[test]
fn three_nodes_acks_all() {
    let nodes = Nodes::raft(3, &[]).start();
    produce_and_read(&nodes.bootstrap(), 3, "-1");
}

#[test]
fn standalone_with_followers_acks_all() {
    let nodes = Nodes::with_followers(2, &[]).start();
    let bootstrap = nodes.bootstrap();
    // Until a follower has joined, it is a standalone node and would create the topic locally.
    for node in &nodes.nodes {
        wait_for_brokers(node.address(), 3);
    }
    produce_and_read(&bootstrap, 3, "-1");
}

#[test]
fn followers_configured_at_closed_ports() {
    let mut nodes = Nodes::with_followers(2, &[]);
    nodes.nodes[0].start().unwrap();
    let bootstrap = nodes.nodes[0].address().to_owned();
    // The ISR is only the leader, so acks=all succeeds.
    create_topic(&bootstrap, "alone", 1, 1, &[]);
    let started = Instant::now();
    let outcomes = produce(&bootstrap, "alone", 500, &[("acks", "all")]);
    all_acknowledged(&outcomes, 500);
    assert!(started.elapsed() < Duration::from_secs(10), "it took {:?}", started.elapsed());
    // min.insync.replicas is capped at the replication factor.
    create_topic(&bootstrap, "needs-two", 1, 1, &[("min.insync.replicas", "2")]);
    all_acknowledged(&produce(&bootstrap, "needs-two", 1, &[("acks", "all"), ("retries", "0")]), 1);
    // The log and the status name the missing follower and the cause.
    let follower = nodes.nodes[1].address().to_owned();
    let warning = format!("failed to add a follower; retrying address={follower}");
    let line = nodes.nodes[0].wait_for_log(&warning).unwrap();
    assert!(line.contains("connection refused"), "{line}");
    let (_, status) = chronik_node_launcher::get(&bootstrap, "/v1/cluster/status", TIMEOUT).unwrap();
    assert!(status.contains(&follower), "{status}");
    assert!(status.contains("refused"), "{status}");
}

#[test]
fn a_follower_stops_and_recovers() {
    let mut nodes = Nodes::raft(3, &[]).start();
    let bootstrap = nodes.bootstrap();
    create_topic(&bootstrap, "t", 3, 3, &[("min.insync.replicas", "2")]);
    let mut load = Load::new(&bootstrap, "t", &[("acks", "all"), ("enable.idempotence", "true")]);
    load.send_for(Duration::from_secs(1), 1_000);
    nodes.nodes[2].kill().unwrap();
    load.send_for(Duration::from_secs(2), 1_000);
    wait_in_sync(nodes.nodes[0].address(), "t", 2);
    nodes.nodes[2].start().unwrap();
    load.send_for(Duration::from_secs(1), 1_000);
    let outcomes = load.finish();
    assert!(outcomes.failed.is_empty(), "{:?}", outcomes.failed);
    wait_in_sync(&bootstrap, "t", 3);
    let read = read_all(&bootstrap, "t", 3);
    assert_kept(&outcomes, &read);
    assert_no_duplicates(&read);
}

#[test]
fn mixed_acks_1_and_acks_all() {
    let nodes = Nodes::raft(3, &[]).start();
    let bootstrap = nodes.bootstrap();
    create_topic(&bootstrap, "t", 3, 3, &[]);
    let mut one = Load::new(&bootstrap, "t", &[("acks", "1")]);
    let mut all = Load::new(&bootstrap, "t", &[("acks", "all")]);
    for _ in 0..20 {
        one.send(50);
        all.send(50);
        std::thread::sleep(Duration::from_millis(10));
    }
    let (one, all) = (one.finish(), all.finish());
    all_acknowledged(&one, 1_000);
    all_acknowledged(&all, 1_000);
    let read = read_all(&bootstrap, "t", 3);
    assert_eq!(read.len(), 2_000);
    assert_kept(&one, &read);
    assert_kept(&all, &read);
}

#[test]
fn consumers_read_on_while_a_leader_dies() {
    let mut nodes = Nodes::raft(3, &[]).start();
    let bootstrap = nodes.bootstrap();
    create_topic(&bootstrap, "t", 3, 3, &[]);
    let mut load = Load::new(&bootstrap, "t", &[("acks", "all"), ("enable.idempotence", "true")]);
    let reader = {
        use rdkafka::Message;
        use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
        let consumer: BaseConsumer = config(&bootstrap)
            .set("group.id", "readers")
            .set("auto.offset.reset", "earliest")
            .set("enable.auto.commit", "false")
            .create()
            .unwrap();
        consumer.subscribe(&["t"]).unwrap();
        std::thread::spawn(move || {
            let mut seen = std::collections::BTreeMap::new();
            let mut last = Instant::now();
            // Stop after a period without records.
            while last.elapsed() < Duration::from_secs(8) {
                if let Some(Ok(message)) = consumer.poll(Duration::from_millis(100)) {
                    let text = String::from_utf8(message.payload().unwrap().to_vec()).unwrap();
                    let place = (message.partition(), message.offset());
                    // A record that is read again after a rebalance must be unchanged.
                    let before = seen.insert(place, text.clone());
                    assert!(before.is_none_or(|before| before == text), "offset {place:?} changed");
                    last = Instant::now();
                    // A commit may fail while the coordinator moves. The next commit supersedes it.
                    let _ = consumer.commit_message(&message, CommitMode::Async);
                }
            }
            seen
        })
    };
    load.send_for(Duration::from_secs(3), 500);
    let leader = partitions(&bootstrap, "t")[0].0;
    nodes.nodes[usize::try_from(leader - 1).unwrap()].kill().unwrap();
    load.send_for(Duration::from_secs(3), 500);
    let outcomes = load.finish();
    assert!(outcomes.failed.is_empty(), "{:?}", outcomes.failed);
    let seen = reader.join().unwrap();
    assert_kept(&outcomes, &seen);
    assert_no_duplicates(&seen);
}

#[test]
fn nodes_on_neighbouring_ports() {
    let nodes = Nodes::raft(5, &[]).start();
    let bootstrap = nodes.bootstrap();
    create_topic(&bootstrap, "t", 5, 3, &[]);
    let outcomes = produce(&bootstrap, "t", 1_000, &[("acks", "all")]);
    all_acknowledged(&outcomes, 1_000);
    // Every node serves every client.
    for node in &nodes.nodes {
        assert_eq!(read_all(node.address(), "t", 5).len(), 1_000);
    }
}

#[test]
fn the_timeout_message() {
    // A paused follower stays connected, and stays in the ISR until its session expires. Use a long session timeout.
    let mut nodes = Nodes::raft(3, &["--broker-session-timeout-ms", "60000"]).start();
    let bootstrap = nodes.bootstrap();
    create_topic(&bootstrap, "t", 1, 3, &[]);
    let (leader, isr) = partitions(&bootstrap, "t").remove(0);
    let paused = isr.into_iter().find(|node| *node != leader).unwrap();
    let at = usize::try_from(paused - 1).unwrap();
    nodes.nodes[at].signal(Signal::STOP).unwrap();
    let others: Vec<&str> = nodes
        .nodes
        .iter()
        .enumerate()
        .filter(|(index, _)| *index != at)
        .map(|(_, node)| node.address())
        .collect();
    let outcomes = produce(
        &others.join(","),
        "t",
        1,
        &[("acks", "all"), ("request.timeout.ms", "1000"), ("retries", "0"), ("message.timeout.ms", "30000")],
    );
    nodes.nodes[at].signal(Signal::CONT).unwrap();
    assert!(outcomes.acknowledged.is_empty(), "{outcomes:?}");
    let waits_on = format!("waiting on broker {paused} at {} (last ack 0, ", nodes.nodes[at].address());
    let leader = &mut nodes.nodes[usize::try_from(leader - 1).unwrap()];
    let line = leader.wait_for_log("ISR quorum timeout for t-0 offset 0 after ").unwrap();
    assert!(line.contains(&waits_on), "{line}");
}

#[test]
fn a_leader_that_stops_in_order_hands_over_first() {
    let mut nodes = Nodes::raft(3, &[]).start();
    let bootstrap = nodes.bootstrap();
    create_topic(&bootstrap, "t", 6, 3, &[("min.insync.replicas", "2")]);
    let mut load = Load::new(&bootstrap, "t", &[("acks", "all"), ("enable.idempotence", "true")]);
    for node in &mut nodes.nodes {
        load.send_for(Duration::from_millis(500), 500);
        node.stop().unwrap();
        load.send_for(Duration::from_millis(500), 500);
        node.start().unwrap();
        wait_in_sync(&bootstrap, "t", 3);
    }
    let outcomes = load.finish();
    assert!(outcomes.failed.is_empty(), "{:?}", outcomes.failed);
    let read = read_all(&bootstrap, "t", 6);
    assert_kept(&outcomes, &read);
    assert_no_duplicates(&read);
}

#[test]
fn without_a_majority_producers_fail_at_once() {
    let mut nodes = Nodes::raft(3, &[]).start();
    let bootstrap = nodes.bootstrap();
    create_topic(&bootstrap, "t", 3, 3, &[("min.insync.replicas", "2")]);
    nodes.nodes[1].kill().unwrap();
    nodes.nodes[2].kill().unwrap();
    let led = partitions(nodes.nodes[0].address(), "t").iter().position(|(leader, _)| *leader == 1).unwrap();
    // The quorum, which would remove the dead replicas from the ISR, is down as well.
    std::thread::sleep(Duration::from_secs(1));
    let bootstrap = nodes.nodes[0].address().to_owned();
    let started = Instant::now();
    let outcomes = {
        let mut load =
            Load::new(&bootstrap, "t", &[("acks", "all"), ("retries", "0"), ("message.timeout.ms", "20000")]);
        load.send_to(i32::try_from(led).unwrap());
        load.finish()
    };
    assert_eq!(outcomes.failed.get(&0), Some(&RDKafkaErrorCode::NotEnoughReplicas), "{outcomes:?}");
    assert!(started.elapsed() < Duration::from_secs(10), "it took {:?}", started.elapsed());
}

#[test]
fn an_isolated_leader_makes_producers_look_for_another() {
    let nodes = Nodes::raft(3, &[]).start();
    create_topic(&nodes.bootstrap(), "t", 3, 3, &[("min.insync.replicas", "1")]);
    let bootstrap = nodes.nodes[0].address().to_owned();
    let led = partitions(&bootstrap, "t").iter().position(|(leader, _)| *leader == 1).unwrap();
    // To the first node this looks like a network partition: the others may have elected another leader.
    nodes.nodes[1..].iter().for_each(|node| node.signal(Signal::STOP).unwrap());
    let partition = led.to_string();
    let said = refused(&bootstrap, &["produce", "t", "--partition", &partition, "--timeout", "8"], "a\n");
    nodes.nodes[1..].iter().for_each(|node| node.signal(Signal::CONT).unwrap());
    assert!(said.contains("NOT_LEADER_OR_FOLLOWER"), "{said}");
    assert!(said.contains("it is unknown whether that batch was written"), "{said}");
}

#[test]
fn a_topic_that_cannot_be_created_without_a_quorum_is_not_called_missing() {
    let mut nodes = Nodes::raft(3, &[]).start();
    create_topic(&nodes.bootstrap(), "t", 1, 3, &[]);
    let bootstrap = nodes.nodes[0].address().to_owned();
    nodes.nodes.truncate(1);
    let said = refused(&bootstrap, &["produce", "new", "--timeout", "8"], "a\n");
    assert!(said.contains("topic new: LEADER_NOT_AVAILABLE"), "{said}");
}

#[test]
fn a_follower_that_missed_leaving_and_coming_back_follows_again() {
    let nodes = Nodes::raft(3, &[]).start();
    let bootstrap = nodes.bootstrap();
    create_topic(&bootstrap, "t", 1, 3, &[]);
    for _ in 0..3 {
        let (leader, _) = partitions(&bootstrap, "t")[0];
        // Not the partition's leader, and probably not the metadata leader in every round.
        let away = (1..=3).rev().find(|id| *id != leader).unwrap();
        let stay = 6 - leader - away;
        let paused = &nodes.nodes[usize::try_from(away).unwrap() - 1];
        let leader_address = nodes.nodes[usize::try_from(leader).unwrap() - 1].address().to_owned();
        paused.signal(Signal::STOP).unwrap();
        // The pause is too short for fencing. The first change is in flight to the node when the others are made, so on
        // resuming it learns of both reassignments at once.
        chronik(&leader_address, &["topic", "alter", "t", "--set", "retention.ms=100000000"]);
        chronik(&leader_address, &["topic", "reassign", "t", "--replicas", &format!("0={leader},{stay}")]);
        chronik(
            &leader_address,
            &["topic", "reassign", "t", "--replicas", &format!("0={leader},{stay},{away}")],
        );
        paused.signal(Signal::CONT).unwrap();
        wait_in_sync(&bootstrap, "t", 3);
        all_acknowledged(&produce(&bootstrap, "t", 100, &[("acks", "all")]), 100);
    }
}

#[test]
fn a_log_that_starts_in_the_midst_of_a_batch_is_copied() {
    let nodes = Nodes::raft(3, &[]).start();
    let bootstrap = nodes.bootstrap();
    create_topic(&bootstrap, "t", 1, 3, &[]);
    chronik(&bootstrap, &["topic", "reassign", "t", "--replicas", "0=1,2"]);
    wait_in_sync(&bootstrap, "t", 2);
    // One batch, of which the first half is deleted.
    all_acknowledged(&produce(&bootstrap, "t", 100, &[("linger.ms", "500")]), 100);
    delete_records(&bootstrap, "t", 50);
    chronik(&bootstrap, &["topic", "reassign", "t", "--replicas", "0=3,1"]);
    wait_in_sync(&bootstrap, "t", 2);
    let left = read_all(&bootstrap, "t", 1);
    assert_eq!(left.keys().map(|(_, offset)| *offset).collect::<Vec<_>>(), (50..100).collect::<Vec<_>>());
}

#[test]
fn a_compacted_topic_keeps_its_state_on_every_replica() {
    let mut nodes = Nodes::raft(3, &["--log-cleaner-backoff-ms", "200"]).start();
    let bootstrap = nodes.bootstrap();
    let settings: Vec<(&str, &str)> =
        keyed::SETTINGS.into_iter().chain([("min.insync.replicas", "2")]).collect();
    create_topic(&bootstrap, "t", 2, 3, &settings);
    let mut writer = keyed::Writer::start(config(&bootstrap), "t", 2, 1_000.0, 7).unwrap();
    std::thread::sleep(Duration::from_secs(3));
    // Segments are compacted while the node is down, so it must replicate across gaps.
    nodes.nodes[2].kill().unwrap();
    std::thread::sleep(Duration::from_secs(4));
    nodes.nodes[2].start().unwrap();
    wait_in_sync(&bootstrap, "t", 3);
    // Replicate from the beginning.
    chronik(&bootstrap, &["topic", "reassign", "t", "--replicas", "0=1,2", "1=1,2"]);
    wait_in_sync(&bootstrap, "t", 2);
    std::thread::sleep(Duration::from_secs(2));
    chronik(&bootstrap, &["topic", "reassign", "t", "--replicas", "0=1,2,3", "1=1,2,3"]);
    wait_in_sync(&bootstrap, "t", 3);
    assert_eq!(writer.finish(TIMEOUT), [""; 0]);
    // By then tombstones are gone, and no deleted key may reappear.
    std::thread::sleep(Duration::from_secs(6));
    for order in ["1,2,3", "2,3,1", "3,1,2"] {
        let leader = i32::from(order.as_bytes()[0] - b'0');
        chronik(
            &bootstrap,
            &["topic", "reassign", "t", "--replicas", &format!("0={order}"), &format!("1={order}")],
        );
        wait_in_sync(&bootstrap, "t", 3);
        chronik(&bootstrap, &["topic", "elect", "t"]);
        eventually("the node leads", || {
            partitions(&bootstrap, "t").iter().all(|(leads, _)| *leads == leader)
        });
        let state = keyed::State::read(config(&bootstrap), "t", 2, TIMEOUT).unwrap();
        assert_eq!(writer.compare(&state), [""; 0], "led by node {leader}");
        assert!(state.records < writer.sent() / 2, "{} of {} records are left", state.records, writer.sent());
    }
}
