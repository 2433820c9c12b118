//! The background balancer in a raft cluster of real nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_client::{Client, ClientOptions, ConfigOwner};
use chronik_node_launcher::{Signal, free_address, poll};
use serde_json::Value;
use tempfile::TempDir;

use crate::cluster::{ok, three_nodes_with, wait_for_status};
use crate::common::{Node, chronik, stderr, stdout};

/// Three voters, and optionally observers.
struct Cluster {
    nodes: Vec<Node>,
    _directory: TempDir,
}

impl Cluster {
    /// With the balancer off, but tuned for little data on one shared disk.
    fn start(size: usize) -> Self {
        let directory = TempDir::new().unwrap();
        let mut nodes = three_nodes_with(&directory, |_| Vec::new());
        for id in 4..=size {
            let mut command = chronik();
            command.args(["raft-cluster", "--node-id", &id.to_string(), "--join", &nodes[0].bootstrap]);
            command.args(["--listen", &free_address().unwrap()]);
            nodes.push(Node::start_command(
                command.arg("--data-dir").arg(directory.path().join(id.to_string())),
            ));
        }
        wait_for_status(&nodes[0], "all nodes", |status| {
            status["brokers"].as_array().is_some_and(|brokers| brokers.len() == size)
                && status["problems"].as_array().is_some_and(Vec::is_empty)
        });
        let cluster = Self { nodes, _directory: directory };
        cluster.set(&[
            ("balancer.interval.ms", "200"),
            ("balancer.disk.max.percent", "100"),
            ("balancer.min.disk.gap.bytes", "1000"),
        ]);
        cluster
    }

    /// Returns the first running node.
    fn node(&self) -> &Node {
        &self.nodes[0]
    }

    fn set(&self, settings: &[(&str, &str)]) {
        let set: Vec<_> =
            settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let options =
                ClientOptions { bootstrap: self.node().bootstrap.clone(), ..ClientOptions::default() };
            let client = Client::connect(options).await.unwrap();
            client.alter_configs(ConfigOwner::AllBrokers, &set, &[], false).await.unwrap();
        });
    }

    /// Creates a topic with all of its partitions on `nodes`, and `kib` records of 1 KiB in each.
    fn create(&self, topic: &str, partitions: usize, nodes: &str, kib: usize) {
        let factor = nodes.split(',').count().to_string();
        let count = partitions.to_string();
        ok(self.node(), &["topic", "create", topic, "--partitions", &count, "--replication-factor", &factor]);
        ok(self.node(), &["topic", "reassign", topic, "--to-nodes", nodes, "--watch"]);
        for partition in 0..partitions {
            let records = format!("{}\n", "x".repeat(1024)).repeat(kib);
            let output = self
                .node()
                .admin_with_input(&["produce", topic, "--partition", &partition.to_string()], records);
            assert!(output.status.success(), "{}", stderr(&output));
        }
    }

    fn partitions(&self, topic: &str) -> Vec<Value> {
        let described: Value =
            serde_json::from_str(&ok(self.node(), &["topic", "describe", topic, "--json"])).unwrap();
        described[0]["partitions"].as_array().unwrap().clone()
    }

    /// How many replicas of the topic each node has.
    fn replicas(&self, topic: &str) -> BTreeMap<i64, usize> {
        let mut counts = BTreeMap::new();
        for partition in self.partitions(topic) {
            for id in partition["replicas"].as_array().unwrap() {
                *counts.entry(id.as_i64().unwrap()).or_default() += 1;
            }
        }
        counts
    }

    fn records(&self, topic: &str) -> usize {
        ok(self.node(), &["consume", topic]).lines().count()
    }

    /// Polls `chronik cluster balance --json` until there is a plan that satisfies `is_expected`.
    fn wait_for(&self, what: &str, is_expected: impl Fn(&Value) -> bool) -> Value {
        let seen = poll(Duration::from_secs(120), || {
            let output = self.node().admin(&["cluster", "balance", "--json"]);
            let report = serde_json::from_slice::<Value>(&output.stdout).ok();
            report.filter(|report| report["plan_age_ms"].is_u64() && is_expected(report)).ok_or(output)
        });
        seen.unwrap_or_else(|last| panic!("never seen: {what}; last:\n{}{}", stdout(&last), stderr(&last)))
    }

    /// The sum of `chronik_balancer_changes_total` over the nodes that run.
    fn changes(&self, kind: &str) -> f64 {
        let name = format!("chronik_balancer_changes_total{{kind=\"{kind}\"}} ");
        let of = |node: &Node| -> f64 {
            node.http("GET", "/metrics")
                .lines()
                .find_map(|line| line.strip_prefix(&name))
                .unwrap()
                .parse()
                .unwrap()
        };
        self.nodes.iter().map(of).sum()
    }

    fn log(&self) -> String {
        self.nodes.iter().flat_map(Node::log_lines).collect::<Vec<_>>().join("\n")
    }

    /// Kills the node at this position in `nodes`.
    fn kill(&mut self, at: usize) {
        let mut node = self.nodes.remove(at);
        node.signal(Signal::KILL);
        node.wait();
    }
}

fn list<'a>(report: &'a Value, name: &str) -> &'a [Value] {
    report[name].as_array().unwrap()
}

fn is_idle(report: &Value) -> bool {
    list(report, "planned").is_empty() && list(report, "in_progress").is_empty()
}

fn waits(report: &Value, text: &str) -> bool {
    report["waiting"].to_string().contains(text)
}

#[test]
fn a_broker_with_its_own_mode_is_named() {
    let fleet = crate::fleet::Fleet::running(3, 3);
    for id in [2, 3] {
        fleet.set(ConfigOwner::Broker(id), "balancer.mode", "on").unwrap();
    }
    crate::fleet::wait_until("both are named", || {
        stderr(&fleet.attempt("cluster balance --mode off")).contains("metadata leader: 2,3.")
    });
}

#[test]
fn a_dry_run_moves_nothing_and_then_replicas_are_balanced_by_size() {
    let cluster = Cluster::start(3);
    // The counts are even, and the sizes are not.
    cluster.create("large", 3, "1", 300);
    cluster.create("small2", 3, "2", 0);
    cluster.create("small3", 3, "3", 0);
    assert!(ok(cluster.node(), &["cluster", "balance"]).contains("the balancer is off"));

    let shown = ok(cluster.node(), &["cluster", "balance", "--mode", "dry-run"]);
    assert!(shown.contains("balancer: dry-run"), "{shown}");
    // Rates are known only after several rounds.
    cluster.wait_for("a plan, some rounds later", |report| {
        cluster.records("large");
        list(report, "planned").len() == 2 && report["nodes"][0]["load_bytes_per_sec"].as_u64() > Some(0)
    });
    let shown = ok(cluster.node(), &["cluster", "balance"]);
    assert!(
        shown.contains("1 -> 2") && shown.contains("1 -> 3") && shown.contains("node 1 stores"),
        "{shown}"
    );
    assert_eq!((cluster.replicas("large"), cluster.changes("disk")), ([(1, 3)].into(), 0.0));

    ok(cluster.node(), &["cluster", "balance", "--mode", "on"]);
    cluster.wait_for("even disks", |report| {
        is_idle(report) && cluster.replicas("large") == [(1, 1), (2, 1), (3, 1)].into()
    });
    assert_eq!((cluster.changes("disk"), cluster.records("large")), (2.0, 900));
    let log = cluster.log();
    assert_eq!(log.matches("the balancer reassigned a partition").count(), 2, "{log}");
    assert_eq!(log.matches("balancer (disk): large-").count(), 2, "the audit log: {log}");
}

#[test]
fn leaders_are_balanced_by_what_consumers_fetch() {
    let cluster = Cluster::start(3);
    cluster.create("hot", 6, "1,2,3", 20);
    let leaders = || -> Vec<i64> {
        cluster.partitions("hot").iter().map(|one| one["leader"].as_i64().unwrap()).collect()
    };
    let before = leaders();
    let busy: Vec<usize> = (0..6).filter(|at| before[*at] == before[0]).collect();
    assert_eq!(busy.len(), 2, "{before:?}");
    cluster.set(&[
        ("balancer.min.load.gap.bytes.per.sec", "1"),
        ("balancer.goals", "leaders"),
        ("balancer.mode", "on"),
    ]);
    cluster.wait_for("the two busy partitions on different leaders", |_| {
        for partition in &busy {
            ok(cluster.node(), &["consume", "hot", "--partition", &partition.to_string()]);
        }
        let now = leaders();
        now[busy[0]] != now[busy[1]] && cluster.changes("leader") >= 1.0
    });
    assert_eq!(cluster.replicas("hot"), [(1, 6), (2, 6), (3, 6)].into());
}

#[test]
fn replicas_of_a_dead_node_are_re_created_once_the_timeout_is_set() {
    let mut cluster = Cluster::start(3);
    cluster.create("orders", 4, "2,3", 50);
    cluster.set(&[("balancer.goals", ""), ("balancer.mode", "on")]);
    cluster.kill(2);
    let report =
        cluster.wait_for("node 3 down", |report| waits(report, "balancer.dead.node.timeout.ms is not set"));
    assert!(is_idle(&report) && cluster.replicas("orders") == [(2, 4), (3, 4)].into(), "{report}");
    cluster.set(&[("balancer.dead.node.timeout.ms", "1000")]);
    cluster.wait_for("new replicas", |report| {
        is_idle(report) && cluster.replicas("orders") == [(1, 4), (2, 4)].into()
    });
    for partition in cluster.partitions("orders") {
        assert_eq!(partition["isr"].as_array().unwrap().len(), 2, "{partition}");
    }
    assert_eq!((cluster.changes("dead_node"), cluster.records("orders")), (4.0, 200));
}

#[test]
fn a_new_metadata_leader_cancels_the_throttled_move_to_a_target_that_dies() {
    let mut cluster = Cluster::start(4);
    cluster.create("orders", 4, "1,2,3", 4_000);
    cluster.set(&[
        ("balancer.throttle.bytes.per.sec", "1000"),
        ("balancer.max.concurrent.moves", "1"),
        ("balancer.goals", "disk"),
        ("balancer.mode", "on"),
    ]);
    let is_held =
        |report: &Value| list(report, "in_progress").len() == 1 && !list(report, "planned").is_empty();
    let first = cluster.wait_for("one move, and more planned", is_held);

    // The throttle and the limit are for the balancer's moves only.
    cluster.create("other", 1, "1", 1_000);
    ok(cluster.node(), &["topic", "reassign", "other", "--to-nodes", "4", "--watch"]);
    ok(cluster.node(), &["topic", "delete", "other"]);
    assert_eq!(cluster.wait_for("the same move", is_held)["in_progress"], first["in_progress"]);

    let leader = first["node_id"].as_u64().unwrap();
    cluster.kill(leader as usize - 1);
    let second = cluster.wait_for("another metadata leader", |report| report["node_id"] != leader);
    assert_eq!(second["in_progress"], first["in_progress"]);
    cluster.kill(2);
    cluster.set(&[("balancer.dead.node.timeout.ms", "1000")]);
    let restored =
        |report: &Value| is_idle(report) && cluster.replicas("orders") == [(1, 4), (2, 4), (3, 4)].into();
    let report = cluster.wait_for("the move cancelled", restored);
    assert!(waits(&report, "4 partitions cannot be re-replicated"), "{report}");
    assert_eq!((cluster.changes("cancel"), cluster.records("orders")), (1.0, 16_000));
}
