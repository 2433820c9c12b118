//! The cluster under test: startup, status checks and admin commands.

use super::disk::Disk;
use super::network::Network;
use super::secured::Secured;
use super::tiered::Bucket;
use super::{Mode, TOPIC};
use crate::admin;
use anyhow::{Context, Result, bail};
use chronik_node_launcher::{self as launch, ClusterLayout, Node, chronik, output};
use rdkafka::ClientConfig;
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Timeout of an HTTP request to a node.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// A node's minimum replication rate in bytes per second, while it shares CPUs with the clients and other nodes.
const COPIED_A_SECOND: u64 = 50 << 20;
/// Size of a node's file system. The run's data must fit next to the ballast that fills it.
const DISK_MEGABYTES: u64 = 8192;

/// All nodes of a run.
pub struct Cluster {
    pub nodes: Vec<Node>,
    /// One per node, or empty. Declared after the nodes, which must exit before their disks are unmounted.
    pub disks: Vec<Disk>,
    pub network: Network,
    pub mode: Mode,
    /// The object store, in a tiered run.
    pub bucket: Option<Bucket>,
    console: Console,
    /// The numbers of the paused nodes. A command that bootstraps from one waits for 30 s, and so prolongs the pause.
    pub paused: BTreeSet<usize>,
}

/// Runs `chronik` admin commands from any thread.
#[derive(Clone)]
pub struct Console {
    pub binary: PathBuf,
    pub bootstrap: String,
    /// The credentials, in a secured run.
    pub secured: Option<Arc<Secured>>,
    /// Whether clients have short timeouts instead of their defaults (`--tuned-clients`).
    pub has_tuned_clients: bool,
}

impl Console {
    /// Runs `chronik` with these arguments against the cluster.
    pub fn command(&self, arguments: &[&str]) -> Result<String> {
        let mut command = chronik(&self.binary);
        command.args(arguments).args(["--bootstrap-server", &self.bootstrap]);
        command.args(self.secured.iter().flat_map(|secured| secured.administrator()));
        output(&mut command)
    }
}

impl Cluster {
    /// Creates the cluster without starting it.
    pub fn new(
        binary: &Path,
        home: &Path,
        network: Network,
        (mode, count): (Mode, usize),
        bucket: Option<Bucket>,
        is_secured: bool,
        has_tuned_clients: bool,
    ) -> Result<Self> {
        let addresses: Vec<String> = (1..=count).map(|number| network.address(number)).collect();
        let secured = is_secured.then(|| Secured::new(binary, home, &addresses)).transpose()?.map(Arc::new);
        let node = |(number, address): (usize, &String)| {
            let mut command = network.command(number, binary);
            command.args(arguments(mode, number, &addresses));
            command.args(secured.iter().flat_map(|secured| secured.settings(number)));
            command.args(bucket.iter().flat_map(Bucket::settings));
            let create = if bucket.is_some() { Node::with_two_dirs } else { Node::new };
            create(&command, address, &home_of(home, number))
        };
        let nodes = (1..).zip(&addresses).map(node).collect::<Result<_>>()?;
        let console =
            Console { binary: binary.to_owned(), bootstrap: addresses.join(","), secured, has_tuned_clients };
        Ok(Self { nodes, disks: Vec::new(), network, mode, bucket, console, paused: BTreeSet::new() })
    }

    /// Mounts a separate file system for each node. Fails if this machine does not allow it.
    pub fn mount_disks(&mut self, home: &Path) -> Result<()> {
        let mount = |number| Disk::mount(&home_of(home, number), DISK_MEGABYTES);
        self.disks = (1..=self.nodes.len()).map(mount).collect::<Result<_>>()?;
        Ok(())
    }

    /// Starts all nodes and waits until they serve.
    pub fn start(&mut self) -> Result<()> {
        self.nodes.iter_mut().try_for_each(Node::spawn)?;
        self.nodes.iter_mut().try_for_each(Node::wait_ready)
    }

    /// Returns the client configuration: librdkafka's defaults, unless clients are tuned.
    pub fn clients(&self) -> ClientConfig {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", &self.console.bootstrap);
        if self.console.has_tuned_clients {
            config = admin::client_config(&self.console.bootstrap);
            // A paused node sends nothing, so only the client's own timeouts end the wait.
            config
                .set("socket.timeout.ms", "1500")
                .set("socket.connection.setup.timeout.ms", "1500")
                .set("topic.metadata.refresh.interval.ms", "500");
        }
        self.console.secured.iter().for_each(|secured| secured.configure_authentication(&mut config));
        config
    }

    /// Returns the handle for running admin commands from another thread.
    pub fn console(&self) -> &Console {
        &self.console
    }

    /// Returns a node's HTTP address, with credentials if required.
    pub fn http_address(&self, node: &Node) -> String {
        self.console
            .secured
            .as_ref()
            .map_or_else(|| node.address().to_owned(), |secured| secured.with_credentials(node.address()))
    }

    pub fn node(&mut self, number: usize) -> Result<&mut Node> {
        let count = self.nodes.len();
        self.nodes.get_mut(number - 1).with_context(|| format!("node {number} of {count}"))
    }

    pub fn disk(&self, number: usize) -> Result<&Disk> {
        self.disks.get(number - 1).with_context(|| format!("node {number} has no dedicated disk"))
    }

    pub fn bucket(&self) -> Result<&Bucket> {
        self.bucket.as_ref().context("the run is not tiered")
    }

    /// Waits until every node is running, sees all others as unfenced, and reports a full ISR for each partition. A
    /// wiped node gets extra time in proportion to the data it must copy. The error lists what is missing.
    pub fn wait_in_sync(&mut self, within: Duration) -> Result<Duration> {
        let started = Instant::now();
        let used = || self.disks.iter().map(Disk::used_bytes);
        let to_copy = used().max().unwrap_or(0) - used().min().unwrap_or(0);
        let within = within + Duration::from_secs(to_copy / COPIED_A_SECOND);
        loop {
            let missing = self.out_of_sync();
            if missing.is_empty() {
                return Ok(started.elapsed());
            }
            if started.elapsed() > within {
                bail!("not in sync within {} s: {}", within.as_secs(), missing.join("; "));
            }
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Returns why each node is not in sync with the others.
    pub fn out_of_sync(&mut self) -> Vec<String> {
        let count = self.nodes.len();
        let mut missing = Vec::new();
        let addresses: Vec<String> = self.nodes.iter().map(|node| self.http_address(node)).collect();
        for ((number, node), address) in (1..).zip(&mut self.nodes).zip(addresses) {
            if let Err(error) = node.check_running() {
                missing.push(format!("node {number}: {error:#}"));
            } else if let Some(reason) = status(&address)
                .map_or_else(|| Some("does not respond".to_owned()), |status| not_in_sync(&status, count))
            {
                missing.push(format!("node {number} reports: {reason}"));
            }
        }
        missing
    }

    /// Returns the panic lines in the node logs.
    pub fn panics(&self) -> Vec<String> {
        let mut panics = Vec::new();
        for (number, node) in (1..).zip(&self.nodes) {
            let log = node.log();
            let bad = log.lines().filter(|line| line.contains("panicked at"));
            panics.extend(bad.map(|line| format!("node {number}: {line}")));
        }
        panics
    }

    /// Runs `chronik` with these arguments against the cluster.
    pub fn command(&self, arguments: &[&str]) -> Result<String> {
        let running = (1..=self.nodes.len()).filter(|number| !self.paused.contains(number));
        let bootstrap = running.map(|number| self.network.address(number)).collect::<Vec<_>>().join(",");
        Console { bootstrap, ..self.console.clone() }.command(arguments)
    }

    /// Returns a digest per node and partition of the topic. `flags` narrow it down. The nodes must have exited.
    pub fn digests(&self, topic_id: &str, flags: &[&str]) -> Result<Vec<Vec<Value>>> {
        let digest = |node: &Node| -> Result<Vec<Value>> {
            let mut command = chronik(&self.console.binary);
            command.args(["log", "digest", "--json", "--topic", topic_id, "--data-dir"]).arg(node.data_dir());
            serde_json::from_str(&output(command.args(flags))?).context("reading the digests")
        };
        self.nodes.iter().map(digest).collect()
    }

    /// Returns the id of the run's topic.
    pub fn topic_id(&self) -> Result<String> {
        let described: Value = serde_json::from_str(&self.command(&["topic", "describe", TOPIC, "--json"])?)?;
        let topic = described.get(0).unwrap_or(&described);
        let id = topic.get("id").or_else(|| topic.get("topic_id")).and_then(Value::as_str);
        Ok(id.with_context(|| format!("no id in {described}"))?.to_owned())
    }
}

fn home_of(home: &Path, number: usize) -> PathBuf {
    home.join(format!("node-{number}"))
}

fn arguments(mode: Mode, number: usize, addresses: &[String]) -> Vec<String> {
    let words = match mode {
        Mode::Raft => ClusterLayout { addresses: addresses.to_vec(), voters: addresses.len() as u16 }
            .arguments(number as u16)
            .to_vec(),
        Mode::Followers if number == 1 => {
            let mut words = vec!["standalone".to_owned()];
            let followers = addresses.get(1..addresses.len() - 1).unwrap_or_default().join(",");
            if !followers.is_empty() {
                words.extend(["--replication-followers".to_owned(), followers]);
            }
            words
        }
        // This node joins on its own initiative, so with an empty disk it never forms a separate cluster.
        Mode::Followers if number == addresses.len() => {
            let leader = addresses.first().cloned().unwrap_or_default();
            vec!["standalone".to_owned(), "--join".to_owned(), leader]
        }
        Mode::Followers => vec!["standalone".to_owned()],
    };
    // Rebalance leaders automatically within a run, and roll files often.
    let settings = [
        "--leader-imbalance-check-interval-seconds",
        "10",
        "--checkpoint-interval-ms",
        "2000",
        // A killed Streams instance keeps its tasks for a session.
        "--group-streams-session-timeout-ms",
        "6000",
        "--log-cleaner-backoff-ms",
        "500",
    ];
    words.into_iter().chain(settings.map(str::to_owned)).collect()
}

/// Returns the cluster status as reported by a node.
pub fn status(address: &str) -> Option<Value> {
    serde_json::from_str(&launch::get(address, "/v1/cluster/status", RESPONSE_TIMEOUT)?.1).ok()
}

/// Returns a total from the status.
pub fn total(status: &Value, name: &str) -> Option<u64> {
    status.get("totals")?.get(name)?.as_u64()
}

fn not_in_sync(status: &Value, nodes: usize) -> Option<String> {
    if let Some(reason) = status.get("not_ready").and_then(Value::as_str) {
        return Some(format!("not ready: {reason}"));
    }
    let brokers = status.get("brokers").and_then(Value::as_array)?;
    let fenced: Vec<_> = brokers
        .iter()
        .filter(|broker| broker.get("fenced").and_then(Value::as_bool) != Some(false))
        .filter_map(|broker| broker.get("id"))
        .collect();
    if brokers.len() != nodes || !fenced.is_empty() {
        return Some(format!("{} of {nodes} brokers are registered; fenced: {fenced:?}", brokers.len()));
    }
    for name in ["offline", "under_min_isr", "under_replicated", "reassigning"] {
        let count = total(status, name)?;
        if count > 0 {
            let partitions = status.get("partitions").map(Value::to_string).unwrap_or_default();
            return Some(format!("{count} partitions are {name}: {partitions:.600}"));
        }
    }
    None
}
