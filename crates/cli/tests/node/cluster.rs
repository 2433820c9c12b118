//! A Raft cluster of real nodes, administered with the CLI: how a failed node is reported and decommissioned.

use std::time::{Duration, Instant};

use chronik_client::{Client, ClientOptions, To};
use chronik_node_launcher::{ClusterLayout, Signal, free_ports, poll};
use chronik_protocol::Str;
use chronik_protocol::messages::create_acls::{AclCreation, CreateAclsRequest};
use chronik_protocol::messages::create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic};
use chronik_protocol::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest,
};
use chronik_protocol::messages::delete_acls::{DeleteAclsFilter, DeleteAclsRequest};
use chronik_protocol::messages::delete_topics::{DeleteTopicState, DeleteTopicsRequest};
use chronik_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use serde_json::Value;
use tempfile::TempDir;

use crate::common::{Node, chronik, run, stderr, stdout};

/// Polls the status until it satisfies `is_expected`.
pub fn wait_for_status(node: &Node, what: &str, is_expected: impl Fn(&Value) -> bool) -> Value {
    let seen = poll(Duration::from_secs(60), || {
        let output = node.admin(&["cluster", "status", "--json"]);
        serde_json::from_slice(&output.stdout).ok().filter(&is_expected).ok_or(output)
    });
    seen.unwrap_or_else(|last| panic!("never seen: {what}; last:\n{}{}", stdout(&last), stderr(&last)))
}

pub fn ok(node: &Node, args: &[&str]) -> String {
    let output = node.admin(args);
    assert!(output.status.success(), "{args:?}: {}", stderr(&output));
    stdout(&output)
}

/// Starts a Raft cluster of three nodes, with their data in `directory`.
fn three_nodes(directory: &TempDir) -> Vec<Node> {
    three_nodes_with(directory, |_| Vec::new())
}

/// Like [`three_nodes`], with extra arguments for each node.
pub fn three_nodes_with(directory: &TempDir, further: impl Fn(u16) -> Vec<String>) -> Vec<Node> {
    let first = free_ports(3).unwrap();
    (0..3).map(|at| start_of_three(directory, first, at, &further(at))).collect()
}

/// Starts one of three nodes, which use consecutive ports from `first`.
pub fn start_of_three(directory: &TempDir, first: u16, at: u16, further: &[String]) -> Node {
    let layout = ClusterLayout::from_port(first, 3);
    let mut command = chronik();
    command
        .args(layout.arguments(at + 1))
        .args(["--listen", &layout.address(at + 1)])
        .arg("--data-dir")
        .arg(directory.path().join(format!("data-{at}")))
        .args(further);
    Node::start_command(&mut command)
}

/// Consumers connect as soon as one node is up, and the topic keeps its initial replication factor.
#[test]
fn the_offsets_topic_waits_for_the_last_voter() {
    let directory = TempDir::new().unwrap();
    let first = free_ports(3).unwrap();
    // Two of three nodes serve only in a cluster that grows from a standalone node.
    let (listen, data_dir) = (format!("--listen=127.0.0.1:{first}"), directory.path().join("data-0"));
    let alone = Node::start_command(chronik().args(["standalone", &listen, "--data-dir"]).arg(data_dir));
    ok(&alone, &["topic", "create", "orders"]);
    drop(alone);
    let mut nodes: Vec<Node> = (0..2).map(|at| start_of_three(&directory, first, at, &[])).collect();
    wait_for_status(&nodes[0], "two nodes", |status| {
        status["brokers"]
            .as_array()
            .is_some_and(|brokers| brokers.iter().filter(|one| one["fenced"] == false).count() == 2)
    });
    let address = nodes[0].bootstrap.clone();
    let describe = ["group", "describe", "readers", "--bootstrap-server", address.as_str()];
    std::thread::scope(|scope| {
        scope.spawn(|| run(&describe));
        std::thread::sleep(Duration::from_secs(1));
        nodes.push(start_of_three(&directory, first, 2, &[]));
    });
    // The first attempt may have timed out.
    run(&describe);
    let described = ok(&nodes[0], &["topic", "describe", "__consumer_offsets", "--json"]);
    let described: Value = serde_json::from_str(&described).unwrap();
    for partition in described[0]["partitions"].as_array().unwrap() {
        assert_eq!(partition["replicas"].as_array().unwrap().len(), 3, "{partition}");
    }
}

#[test]
fn nodes_that_create_the_offsets_topic_concurrently_agree() {
    let directory = TempDir::new().unwrap();
    let mut nodes = three_nodes(&directory);
    wait_for_status(&nodes[0], "three nodes", |status| {
        status["brokers"]
            .as_array()
            .is_some_and(|brokers| brokers.iter().filter(|one| one["fenced"] == false).count() == 3)
    });
    let addresses: Vec<String> = nodes.iter().map(|node| node.bootstrap.clone()).collect();
    std::thread::scope(|scope| {
        for address in &addresses {
            scope.spawn(|| run(&["group", "describe", "readers", "--bootstrap-server", address]));
        }
    });
    for node in &mut nodes {
        let log = node.log_lines().join("\n");
        assert!(!log.contains("ERROR"), "{log}");
    }
}

/// Returns whether all three nodes are registered and there are no problems.
pub fn is_healthy(status: &Value) -> bool {
    let all_in = status["brokers"].as_array().is_some_and(|brokers| brokers.len() == 3);
    all_in && status["problems"].as_array().is_some_and(Vec::is_empty)
}

/// Each request goes to another node than the one before it.
#[tokio::test]
async fn a_topic_can_be_created_extended_and_deleted_at_every_node() {
    let directory = TempDir::new().unwrap();
    let nodes = three_nodes(&directory);
    wait_for_status(&nodes[0], "three healthy nodes", is_healthy);
    let options = ClientOptions { bootstrap: nodes[0].bootstrap.clone(), ..ClientOptions::default() };
    let client = Client::connect(options).await.unwrap();
    let mut brokers = [1, 2, 3, 1, 3, 2, 3].into_iter().cycle().map(To::Broker);
    let name = Str::from_static("orders");
    for round in 0..60 {
        let topic = CreatableTopic {
            name: name.clone(),
            num_partitions: 1,
            replication_factor: 1,
            ..CreatableTopic::default()
        };
        let create = CreateTopicsRequest { topics: vec![topic], ..CreateTopicsRequest::default() };
        let created = client.send(brokers.next().unwrap(), &create).await.unwrap();
        assert_eq!(created.topics[0].error_code, 0, "round {round}");
        if round % 2 == 0 {
            let topic = CreatePartitionsTopic { name: name.clone(), count: 2, assignments: None };
            let extend =
                CreatePartitionsRequest { topics: vec![topic], ..CreatePartitionsRequest::default() };
            let extended = client.send(brokers.next().unwrap(), &extend).await.unwrap();
            assert_eq!(extended.results[0].error_code, 0, "round {round}");
        }
        let topic = DeleteTopicState { name: Some(name.clone()), ..DeleteTopicState::default() };
        let delete = DeleteTopicsRequest { topics: vec![topic], ..DeleteTopicsRequest::default() };
        let deleted = client.send(brokers.next().unwrap(), &delete).await.unwrap();
        assert_eq!(deleted.responses[0].error_code, 0, "round {round}");
    }
}

/// The follower is paused while the topic is replaced, so the request arrives before it has applied that.
#[tokio::test]
async fn a_follower_changes_the_topic_that_has_just_replaced_another() {
    let directory = TempDir::new().unwrap();
    let nodes = three_nodes_with(&directory, |_| vec!["--broker-session-timeout-ms=20000".to_owned()]);
    let status = wait_for_status(&nodes[0], "three healthy nodes", is_healthy);
    let leader = i32::try_from(status["metadata"]["leader"].as_i64().unwrap()).unwrap();
    let (follower, paused) = (To::Broker(leader % 3 + 1), &nodes[leader as usize % 3]);
    let options = ClientOptions { bootstrap: nodes[0].bootstrap.clone(), ..ClientOptions::default() };
    let client = Client::connect(options).await.unwrap();
    let name = Str::from_static("orders");
    let create = async |to| {
        let assignments = vec![CreatableReplicaAssignment { partition_index: 0, broker_ids: vec![leader] }];
        let topic = CreatableTopic {
            name: name.clone(),
            num_partitions: -1,
            replication_factor: -1,
            assignments,
            ..CreatableTopic::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], ..CreateTopicsRequest::default() };
        client.send(to, &request).await.unwrap().topics[0].error_code
    };
    let extend = async |to| {
        let topic = CreatePartitionsTopic { name: name.clone(), count: 2, assignments: None };
        let request = CreatePartitionsRequest { topics: vec![topic], ..CreatePartitionsRequest::default() };
        client.send(to, &request).await.unwrap().results[0].error_code
    };
    let delete = async |to| {
        let topic = DeleteTopicState { name: Some(name.clone()), ..DeleteTopicState::default() };
        let request = DeleteTopicsRequest { topics: vec![topic], ..DeleteTopicsRequest::default() };
        client.send(to, &request).await.unwrap().responses[0].error_code
    };
    let pause_and_replace = async || {
        paused.signal(Signal::STOP);
        assert_eq!((delete(To::Broker(leader)).await, create(To::Broker(leader)).await), (0, 0));
    };
    let resume = async || {
        tokio::time::sleep(Duration::from_millis(50)).await;
        paused.signal(Signal::CONT);
    };
    assert_eq!(create(follower).await, 0);
    pause_and_replace().await;
    let (extended, ()) = tokio::join!(extend(follower), resume());
    pause_and_replace().await;
    let (deleted, ()) = tokio::join!(delete(follower), resume());
    assert_eq!((extended, deleted), (0, 0));
}

/// Clients may send configuration changes to any node.
#[tokio::test]
async fn a_new_topic_can_be_altered_at_every_node() {
    let directory = TempDir::new().unwrap();
    let nodes = three_nodes(&directory);
    wait_for_status(&nodes[0], "three healthy nodes", is_healthy);
    let options = ClientOptions { bootstrap: nodes[0].bootstrap.clone(), ..ClientOptions::default() };
    let client = Client::connect(options).await.unwrap();
    for number in 0..100 {
        let name = Str::from(format!("t{number}"));
        let topic = CreatableTopic {
            name: name.clone(),
            num_partitions: 1,
            replication_factor: 1,
            ..CreatableTopic::default()
        };
        let create = CreateTopicsRequest { topics: vec![topic], ..CreateTopicsRequest::default() };
        let made = client.send(To::Broker(1 + number % 3), &create).await.unwrap();
        assert_eq!(made.topics[0].error_code, 0, "{name}");
        let config = AlterableConfig {
            name: Str::from_static("retention.ms"),
            config_operation: 0,
            value: Some(Str::from_static("1000")),
        };
        let resource =
            AlterConfigsResource { resource_type: 2, resource_name: name.clone(), configs: vec![config] };
        let alter = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
        let another = 1 + (number + 1 + number / 3 % 2) % 3;
        let altered = client.send(To::Broker(another), &alter).await.unwrap();
        assert_eq!(altered.responses[0].error_code, 0, "{name}: {:?}", altered.responses[0].error_message);
    }
}

/// An ACL created through one node must be deletable through another immediately.
#[tokio::test]
async fn a_new_acl_can_be_deleted_at_every_node() {
    let directory = TempDir::new().unwrap();
    let acl = ["--authorizer-class-name", "acl", "--super-users", "User:ANONYMOUS"];
    let nodes = three_nodes_with(&directory, |_| acl.map(str::to_owned).into());
    wait_for_status(&nodes[0], "three healthy nodes", is_healthy);
    let options = ClientOptions { bootstrap: nodes[0].bootstrap.clone(), ..ClientOptions::default() };
    let client = Client::connect(options).await.unwrap();
    for number in 0..100 {
        let name = Str::from(format!("t{number}"));
        let creation = AclCreation {
            resource_type: 2,
            resource_name: name.clone(),
            resource_pattern_type: 3,
            principal: Str::from_static("User:alice"),
            host: Str::from_static("*"),
            operation: 3,
            permission_type: 3,
        };
        let create = CreateAclsRequest { creations: vec![creation] };
        let made = client.send(To::Broker(1 + number % 3), &create).await.unwrap();
        assert_eq!(made.results[0].error_code, 0, "{name}");
        let filter = DeleteAclsFilter {
            resource_type_filter: 2,
            resource_name_filter: Some(name.clone()),
            pattern_type_filter: 3,
            principal_filter: None,
            host_filter: None,
            operation: 1,
            permission_type: 1,
        };
        let delete = DeleteAclsRequest { filters: vec![filter] };
        let another = 1 + (number + 1 + number / 3 % 2) % 3;
        let deleted = client.send(To::Broker(another), &delete).await.unwrap();
        assert_eq!(deleted.filter_results[0].matching_acls.len(), 1, "{name}");
    }
}

#[test]
fn a_failed_node_is_reported_and_decommissioned() {
    let directory = TempDir::new().unwrap();
    let mut nodes = three_nodes(&directory);
    wait_for_status(&nodes[0], "three healthy nodes", is_healthy);
    ok(&nodes[0], &["topic", "create", "orders", "--partitions", "6", "--replication-factor", "2"]);
    wait_for_status(&nodes[0], "a healthy cluster with a topic", is_healthy);

    drop(nodes.pop());
    let status = wait_for_status(&nodes[0], "node 3 is down", |status| {
        status["problems"][0]["kind"] == "fenced-broker"
    });
    let what = status["problems"][0]["what"].as_str().unwrap();
    assert!(what.starts_with("node 3 ") && what.contains(" is down"), "{what}");
    let screen = ok(&nodes[1], &["cluster", "status"]);
    assert!(screen.contains("AT RISK  node 3 "), "{screen}");

    assert_eq!(
        ok(&nodes[1], &["cluster", "remove-voter", "3", "--force"]).lines().next(),
        Some("node 3 is no longer a voter; voters are 1,2")
    );
    let printed = ok(&nodes[1], &["cluster", "drain", "3", "--unregister"]);
    assert!(printed.ends_with("node 3 is unregistered\n"), "{printed}");
    let described: Value =
        serde_json::from_str(&ok(&nodes[0], &["topic", "describe", "orders", "--json"])).unwrap();
    for partition in described[0]["partitions"].as_array().unwrap() {
        let mut replicas: Vec<i64> =
            partition["replicas"].as_array().unwrap().iter().filter_map(Value::as_i64).collect();
        replicas.sort_unstable();
        assert_eq!(replicas, [1, 2], "{partition}");
    }
    wait_for_status(&nodes[0], "nothing is at risk any more", |status| {
        let problems = status["problems"].as_array().unwrap();
        status["brokers"].as_array().unwrap().len() == 2
            && problems.iter().all(|problem| problem["severity"] == "notice")
    });
    let lag: Value = serde_json::from_str(&ok(&nodes[0], &["cluster", "lag", "--json"])).unwrap();
    assert!(lag["followers"].as_array().unwrap().iter().all(|follower| follower["id"] != 3), "{lag}");
}

/// The node's `peers` setting still lists it as a voter.
#[test]
fn a_running_voter_is_removed_and_drained() {
    let directory = TempDir::new().unwrap();
    let nodes = three_nodes(&directory);
    let status = wait_for_status(&nodes[0], "three healthy nodes", is_healthy);
    let leader = status["metadata"]["leader"].as_i64().unwrap();
    let (stays, removed) = (&nodes[leader as usize - 1], leader % 3 + 1);
    let epoch = |status: &Value| {
        let mut brokers = status["brokers"].as_array()?.iter();
        brokers.find(|broker| broker["id"] == removed && broker["fenced"] == false)?["epoch"].as_i64()
    };
    let before = epoch(&status);
    // With one replica, the node has the only copy of its partitions.
    ok(stays, &["topic", "create", "orders", "--partitions", "6", "--replication-factor", "1"]);
    ok(stays, &["cluster", "remove-voter", &removed.to_string()]);
    wait_for_status(stays, "the node has restarted and registered", |status| epoch(status) > before);
    ok(stays, &["cluster", "drain", &removed.to_string()]);
    let described: Value =
        serde_json::from_str(&ok(stays, &["topic", "describe", "orders", "--json"])).unwrap();
    for partition in described[0]["partitions"].as_array().unwrap() {
        assert_ne!(partition["replicas"][0], removed, "{partition}");
    }
}

/// All addresses change at once, and the stored metadata still has the old ones.
#[test]
fn a_cluster_moves_as_a_whole() {
    let directory = TempDir::new().unwrap();
    let nodes = three_nodes(&directory);
    wait_for_status(&nodes[0], "three healthy nodes", is_healthy);
    ok(&nodes[0], &["topic", "create", "orders", "--partitions", "6"]);
    drop(nodes);
    let nodes = three_nodes(&directory);
    let is_there = |broker: &Value| nodes.iter().any(|node| broker["address"] == node.bootstrap.as_str());
    wait_for_status(&nodes[0], "all three are at their new addresses", |status| {
        // Preferred leaders are elected only after some minutes.
        let is_notice = |problem: &Value| problem["severity"] == "notice";
        status["problems"].as_array().is_some_and(|problems| problems.iter().all(is_notice))
            && status["brokers"].as_array().is_some_and(|all| all.len() == 3 && all.iter().all(is_there))
    });
    ok(&nodes[2], &["topic", "describe", "orders"]);
}

/// The node's stored metadata has no live leaders, and librdkafka would cache that for minutes.
#[tokio::test]
async fn a_restarted_node_delays_metadata_responses_while_it_waits_for_its_cluster() {
    let (directory, first) = (TempDir::new().unwrap(), free_ports(3).unwrap());
    let mut nodes: Vec<_> = (0..3).map(|at| start_of_three(&directory, first, at, &[])).collect();
    wait_for_status(&nodes[0], "three healthy nodes", is_healthy);
    ok(&nodes[0], &["topic", "create", "orders"]);
    // The other two may have committed it alone. These changes need the first node's disk, so it has caught up.
    drop(nodes.pop());
    for topic in ["later", "last"] {
        ok(&nodes[0], &["topic", "create", topic, "--replication-factor", "1"]);
    }
    drop(nodes);
    let started = Instant::now();
    let alone = start_of_three(&directory, first, 0, &[]);
    // The wait is bounded: without a quorum, the node responds with what it has.
    let options = ClientOptions { bootstrap: alone.bootstrap.clone(), ..ClientOptions::default() };
    let client = Client::connect(options).await.unwrap();
    client.topic("orders", false).await.unwrap();
    assert!(started.elapsed() >= Duration::from_secs(3));
}

/// Requests are in flight throughout, so some are assigned to the broker before it is fenced, and committed afterwards.
#[tokio::test]
async fn automatic_assignments_succeed_while_a_broker_is_fenced() {
    let directory = TempDir::new().unwrap();
    let mut nodes = three_nodes(&directory);
    let status = wait_for_status(&nodes[0], "three healthy nodes", is_healthy);
    let leader = status["metadata"]["leader"].as_i64().unwrap() as i32;
    let bootstrap = nodes[leader as usize - 1].bootstrap.clone();
    let (progress, mut created) = tokio::sync::mpsc::unbounded_channel();
    let mut clients = tokio::task::JoinSet::new();
    for number in 0..16 {
        let options = ClientOptions { bootstrap: bootstrap.clone(), ..ClientOptions::default() };
        // A follower forwards its requests, and gets only the code and message of a rejection.
        let (progress, target) = (progress.clone(), [leader, (leader + 1) % 3 + 1][number % 2]);
        clients.spawn(async move {
            let client = Client::connect(options).await.unwrap();
            for round in 0..6 {
                let name = Str::from(format!("orders-{number}-{round}"));
                let topic = CreatableTopic {
                    name: name.clone(),
                    num_partitions: 3,
                    replication_factor: 1,
                    ..CreatableTopic::default()
                };
                let create = CreateTopicsRequest { topics: vec![topic], ..CreateTopicsRequest::default() };
                let result = &client.send(To::Broker(target), &create).await.unwrap().topics[0];
                assert_eq!(result.error_code, 0, "{:?}", result.error_message);
                progress.send(()).unwrap();
                let topics = vec![CreatePartitionsTopic { name, count: 6, assignments: None }];
                let grow = CreatePartitionsRequest { topics, ..CreatePartitionsRequest::default() };
                let result = &client.send(To::Broker(target), &grow).await.unwrap().results[0];
                assert_eq!(result.error_code, 0, "{:?}", result.error_message);
            }
        });
    }
    drop(progress);
    created.recv().await;
    drop(nodes.remove(leader as usize % 3));
    clients.join_all().await;
}
