//! Copies of data directories and duplicate node ids: neither disturbs the running cluster.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;

use chronik_client::{Client, ClientOptions, To};
use chronik_node_launcher::{Signal, free_ports};
use chronik_protocol::Str;
use chronik_protocol::messages::describe_cluster::DescribeClusterRequest;
use chronik_protocol::messages::describe_quorum::DescribeQuorumRequest;
use chronik_protocol::messages::find_coordinator::FindCoordinatorRequest;
use serde_json::Value;
use tempfile::TempDir;

use crate::cluster::{ok, wait_for_status};
use crate::common::{Node, chronik, stderr};

/// The exit code of a process whose node id is in use. systemd does not restart after it.
const ID_IN_USE: Option<i32> = Some(2);

/// The ports and data directories of up to four nodes.
struct Site {
    first_port: u16,
    directory: TempDir,
}

impl Site {
    fn new() -> Self {
        Self { first_port: free_ports(4).unwrap(), directory: TempDir::new().unwrap() }
    }

    fn address(&self, id: u16) -> String {
        format!("127.0.0.1:{}", self.first_port + id - 1)
    }

    fn data(&self, id: u16) -> PathBuf {
        self.directory.path().join(id.to_string())
    }

    fn command(&self, mode: &str, id: u16, args: &[&str]) -> Command {
        let mut command = chronik();
        command.args([mode, "--node-id", &id.to_string(), "--listen", &self.address(id)]).args(args);
        command.arg("--data-dir").arg(self.data(id));
        command
    }

    fn start(&self, mode: &str, id: u16, args: &[&str]) -> Node {
        Node::start_command(&mut self.command(mode, id, args))
    }

    fn voter(&self, id: u16) -> Node {
        self.start("raft-cluster", id, &["--peers", &peers([self; 3])])
    }

    fn observer(&self, voters: &Site) -> Node {
        self.start("raft-cluster", 4, &["--join", &voters.address(1)])
    }

    /// Copies the data directory of a stopped node.
    fn restore(&self, id: u16, from: &Site) {
        copy_directory(&from.data(id), &self.data(id));
    }
}

/// `peers` with each voter at the given site.
fn peers(sites: [&Site; 3]) -> String {
    let entries: Vec<String> =
        (1..).zip(sites).map(|(id, site)| format!("{id}@{}", site.address(id))).collect();
    entries.join(",")
}

fn copy_directory(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}

fn kill(node: &mut Node) {
    node.signal(Signal::KILL);
    node.wait();
}

fn live(status: &Value) -> Vec<&str> {
    let brokers = status["brokers"].as_array().unwrap().iter().filter(|broker| broker["fenced"] == false);
    brokers.map(|broker| broker["address"].as_str().unwrap()).collect()
}

/// `cluster status` has the metadata leader's readiness, whichever node is the bootstrap server.
fn is_ready(node: &Node) -> bool {
    node.http("GET", "/health/ready").starts_with("HTTP/1.1 200")
}

/// Waits until exactly `nodes` are the live brokers, each of them knows it, and every replica is in sync.
fn wait_for_cluster(nodes: &[Node]) -> Value {
    let addresses: Vec<&str> = nodes.iter().map(|node| node.bootstrap.as_str()).collect();
    let is_complete = |status: &Value| {
        live(status) == addresses
            && status["totals"]["under_replicated"] == 0
            && status["totals"]["offline"] == 0
    };
    let mut status = Value::Null;
    for node in nodes {
        status = wait_for_status(node, "a complete cluster", |status| is_complete(status) && is_ready(node));
    }
    status
}

/// Three voters and an observer, with one record in `orders` and a topic `invoices`.
fn start_cluster(site: &Site) -> Vec<Node> {
    let nodes = restart_cluster(site);
    ok(&nodes[0], &["topic", "create", "orders", "invoices", "-p", "1", "-r", "3"]);
    produce(&nodes[0], "orders", "before");
    nodes
}

fn restart_cluster(site: &Site) -> Vec<Node> {
    let mut nodes: Vec<Node> = (1..=3).map(|id| site.voter(id)).collect();
    nodes.push(site.observer(site));
    wait_for_cluster(&nodes);
    nodes
}

fn produce(node: &Node, topic: &str, value: &str) {
    let output = node.admin_with_input(&["produce", topic], format!("{value}\n"));
    assert!(output.status.success(), "{}", stderr(&output));
}

fn records(node: &Node, topic: &str) -> Vec<String> {
    ok(node, &["consume", topic]).lines().map(str::to_owned).collect()
}

/// Asserts that `node` names no address of `original` to clients, in any API or in its status.
fn assert_names_nothing_of(node: &Node, original: &Site) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let ports: BTreeSet<i32> = runtime.block_on(async {
        let options = ClientOptions { bootstrap: node.bootstrap.clone(), ..ClientOptions::default() };
        let client = Client::connect(options).await.unwrap();
        let metadata = client.metadata(None, false).await.unwrap();
        let mut ports: BTreeSet<i32> = metadata.brokers.iter().map(|broker| broker.port).collect();
        let request =
            DescribeClusterRequest { endpoint_type: 1, include_fenced_brokers: true, ..Default::default() };
        ports.extend(client.send(To::Any, &request).await.unwrap().brokers.iter().map(|broker| broker.port));
        let quorum = client.send(To::Any, &DescribeQuorumRequest::default()).await.unwrap();
        ports.extend(quorum.nodes.iter().flat_map(|voter| &voter.listeners).map(|one| i32::from(one.port)));
        let coordinator_keys = (0..20).map(|group| Str::from(format!("group-{group}"))).collect();
        let request = FindCoordinatorRequest { coordinator_keys, ..Default::default() };
        ports.extend(client.send(To::Any, &request).await.unwrap().coordinators.iter().map(|one| one.port));
        ports
    });
    let status = node.http("GET", "/v1/cluster/status");
    for id in 1..=4 {
        assert!(!ports.contains(&i32::from(original.first_port + id - 1)), "node {id} is in {ports:?}");
        assert!(!status.contains(&original.address(id)), "node {id} is in {status}");
    }
}

/// Listeners at the addresses of stopped nodes, which show whether anything connected.
struct Tripwires(Vec<TcpListener>);

impl Tripwires {
    fn at(site: &Site, ids: impl Iterator<Item = u16>) -> Self {
        Self(ids.map(|id| TcpListener::bind(site.address(id)).unwrap()).collect())
    }

    fn assert_untouched(self) {
        for listener in self.0 {
            listener.set_nonblocking(true).unwrap();
            let accepted = listener.accept().map_err(|error| error.kind());
            assert_eq!(accepted.err(), Some(ErrorKind::WouldBlock), "{:?}", listener.local_addr());
            // Frees the port even if a process that another test is starting holds a copy of the socket.
            let _ = rustix::net::shutdown(&listener, rustix::net::Shutdown::Both);
        }
    }
}

/// A stopped cluster, and a copy of all its data directories at other addresses.
fn original_and_copy() -> (Site, Site) {
    let (original, copy) = (Site::new(), Site::new());
    let mut nodes = start_cluster(&original);
    ok(&nodes[0], &["topic", "create", "__consumer_offsets", "-p", "6", "-r", "3"]);
    wait_for_cluster(&nodes);
    nodes.iter().for_each(|node| node.signal(Signal::STOP));
    nodes.iter_mut().for_each(kill);
    (1..=4).for_each(|id| copy.restore(id, &original));
    (original, copy)
}

#[test]
fn a_restored_copy_never_reaches_the_running_original() {
    let (original, copy) = original_and_copy();
    let mut production = restart_cluster(&original);
    // With node 3 down, no live process keeps its copy out of the original.
    kill(&mut production[2]);
    let rehearsal = restart_cluster(&copy);
    produce(&rehearsal[0], "orders", "rehearsal");
    ok(&rehearsal[0], &["topic", "delete", "invoices"]);
    produce(&production[0], "orders", "production");
    production[2] = original.voter(3);
    wait_for_cluster(&production);
    assert_eq!(records(&production[0], "orders"), ["before", "production"]);
    assert_eq!(records(&rehearsal[0], "orders"), ["before", "rehearsal"]);
    assert!(ok(&production[0], &["topic", "list"]).contains("invoices"));
    for node in &production {
        let log = node.log_lines().join("\n");
        assert!(!log.contains("rejected a second process"), "the copy has connected: {log}");
    }
}

#[test]
fn a_partial_or_restarted_copy_neither_dials_nor_names_the_stopped_original() {
    let (original, copy) = original_and_copy();
    let tripwires = Tripwires::at(&original, 1..=4);
    // One node alone has no quorum, so its metadata keep the original's brokers unfenced.
    for _ in 0..2 {
        let mut alone = copy.voter(1);
        alone.expect_log("no connection to node 4");
        assert_names_nothing_of(&alone, &original);
        kill(&mut alone);
    }
    // Once nodes 1 and 2 have registered, `peers` agrees with the metadata, and only the record remembers.
    for value in ["first", "second"] {
        let mut nodes = [copy.voter(1), copy.voter(2)];
        let addresses = [copy.address(1), copy.address(2)];
        for node in &nodes {
            wait_for_status(node, "two nodes", |status| live(status) == addresses && is_ready(node));
            assert_names_nothing_of(node, &original);
        }
        ok(&nodes[0], &["topic", "create", "rehearsal", "-p", "1", "-r", "2", "--if-not-exists"]);
        produce(&nodes[0], "rehearsal", value);
        nodes.iter_mut().for_each(kill);
    }
    let nodes = restart_cluster(&copy);
    assert_eq!(records(&nodes[3], "orders"), ["before"]);
    assert_eq!(records(&nodes[3], "rehearsal"), ["first", "second"]);
    tripwires.assert_untouched();
}

#[test]
fn nodes_can_still_move_one_at_a_time_or_all_at_once() {
    let (old, new, newest) = (Site::new(), Site::new(), Site::new());
    let mut nodes = start_cluster(&old);
    // A voter has its new address only in its own `peers`.
    kill(&mut nodes[1]);
    new.restore(2, &old);
    nodes[1] = new.start("raft-cluster", 2, &["--peers", &peers([&old, &new, &old])]);
    wait_for_cluster(&nodes);
    // An observer knows its cluster under another name than the registered one.
    kill(&mut nodes[3]);
    new.restore(4, &old);
    nodes[3] = new.start("raft-cluster", 4, &["--join", &format!("localhost:{}", old.first_port)]);
    wait_for_cluster(&nodes);
    // All voters move. The observer stays, and gets a new `join`.
    nodes.iter_mut().for_each(kill);
    [(1, &old), (2, &new), (3, &old)].into_iter().for_each(|(id, site)| newest.restore(id, site));
    nodes = (1..=3).map(|id| newest.voter(id)).collect();
    nodes.push(new.observer(&newest));
    wait_for_cluster(&nodes);
    assert_eq!(records(&nodes[3], "orders"), ["before"]);
}

fn directory_id(site: &Site, id: u16) -> String {
    let identity = chronik_meta::NodeIdentity::find(&site.data(id)).unwrap().unwrap();
    identity.directory.to_string()
}

/// Asserts that `second` exits because of node `id` of `site`, and that it and one of `nodes` say why.
fn assert_rejected(mut second: Node, second_site: &Site, id: u16, site: &Site, nodes: &[Node]) {
    assert_eq!(second.wait(), ID_IN_USE, "{}", second.log_lines().join("\n"));
    let cause = [
        format!("node id {id} is in use"),
        site.address(id),
        directory_id(site, id),
        directory_id(second_site, id),
    ];
    let has_cause = |line: &String| cause.iter().all(|part| line.contains(part));
    let own = second.log_lines();
    assert!(own.iter().any(|line| has_cause(line) && line.contains(&second.bootstrap)), "{}", own.join("\n"));
    assert!(nodes.iter().any(|node| node.log_lines().iter().any(has_cause)));
    wait_for_status(&nodes[0], "the conflict", |status| has_cause(&status["problems"].to_string()));
}

fn epochs(status: &Value) -> Vec<&Value> {
    status["brokers"].as_array().unwrap().iter().map(|broker| &broker["epoch"]).collect()
}

#[test]
fn a_second_process_with_a_running_nodes_id_exits_and_takes_nothing() {
    let (site, copied, empty) = (Site::new(), Site::new(), Site::new());
    let mut nodes = start_cluster(&site);
    ok(&nodes[0], &["topic", "create", "single", "-p", "1", "-r", "1"]);
    ok(&nodes[0], &["topic", "reassign", "single", "--replicas", "0=2", "--watch"]);
    for id in [2, 4] {
        kill(&mut nodes[usize::from(id) - 1]);
        copied.restore(id, &site);
    }
    (nodes[1], nodes[3]) = (site.voter(2), site.observer(&site));
    let before = wait_for_cluster(&nodes);
    produce(&nodes[0], "single", "acknowledged");

    for other in [&copied, &empty] {
        let second = other.start("raft-cluster", 2, &["--peers", &peers([&site, other, &site])]);
        assert_rejected(second, other, 2, &site, &nodes);
    }
    assert_rejected(copied.observer(&site), &copied, 4, &site, &nodes);
    // A node that has not joined yet never serves.
    for id in [1, 4] {
        let output = empty.command("raft-cluster", id, &["--join", &site.address(1)]).output().unwrap();
        assert_eq!(output.status.code(), ID_IN_USE, "{}", stderr(&output));
        let causes = [format!("id {id} "), format!("has the same id as this node ({id})")];
        assert!(causes.iter().any(|cause| stderr(&output).contains(cause)), "{}", stderr(&output));
    }

    assert_eq!(epochs(&wait_for_cluster(&nodes)), epochs(&before));
    assert_eq!(records(&nodes[0], "single"), ["acknowledged"]);
}

#[test]
fn a_paused_node_that_was_replaced_exits_when_it_resumes() {
    let (site, other) = (Site::new(), Site::new());
    let mut nodes = start_cluster(&site);
    nodes[3].signal(Signal::STOP);
    wait_for_status(&nodes[0], "node 4 is fenced", |status| live(status).len() == 3);
    other.restore(4, &site);
    let mut replaced = std::mem::replace(&mut nodes[3], other.observer(&site));
    let before = wait_for_cluster(&nodes);
    replaced.signal(Signal::CONT);
    assert_eq!(replaced.wait(), ID_IN_USE);
    replaced.expect_log("more recently registered");
    assert_eq!(epochs(&wait_for_cluster(&nodes)), epochs(&before));
}

#[test]
fn a_copy_of_a_standalone_leader_does_not_take_its_followers() {
    let (site, same_settings, rehearsal) = (Site::new(), Site::new(), Site::new());
    let follower = site.address(2);
    let followers = ["--replication-followers", follower.as_str()];
    let mut nodes = vec![site.start("standalone", 1, &followers), site.start("standalone", 2, &[])];
    wait_for_cluster(&nodes);
    ok(&nodes[0], &["topic", "create", "orders", "-p", "1", "-r", "2"]);
    produce(&nodes[0], "orders", "before");
    nodes.iter_mut().for_each(kill);
    same_settings.restore(1, &site);
    (1..=2).for_each(|id| rehearsal.restore(id, &site));
    // A backup by an earlier release has no address book.
    (1..=2).for_each(|id| std::fs::remove_file(rehearsal.data(id).join("addresses.txt")).unwrap());

    let tripwires = Tripwires::at(&site, 1..=2);
    let copy = [
        rehearsal.start("standalone", 1, &[]),
        rehearsal.start("standalone", 2, &["--join", &rehearsal.address(1)]),
    ];
    wait_for_cluster(&copy);
    produce(&copy[0], "orders", "rehearsal");
    tripwires.assert_untouched();

    nodes = vec![site.start("standalone", 1, &followers), site.start("standalone", 2, &[])];
    let before = wait_for_cluster(&nodes);
    assert_rejected(same_settings.start("standalone", 1, &followers), &same_settings, 1, &site, &nodes);
    produce(&nodes[0], "orders", "production");
    assert_eq!(epochs(&wait_for_cluster(&nodes)), epochs(&before));
    assert_eq!(records(&nodes[1], "orders"), ["before", "production"]);
}
