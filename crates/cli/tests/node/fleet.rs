//! A cluster whose nodes a test stops, wipes and restarts by id.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Output;
use std::time::Duration;

use chronik_client::{Client, ClientError, ClientOptions, ConfigOwner};
use chronik_node_launcher::{ClusterLayout, Signal, poll};
use serde_json::Value;
use tempfile::TempDir;

use crate::common::{Node, chronik, run, stderr, stdout};

/// Nodes 1 to `voters` vote. Nodes with higher ids join without a vote.
pub struct Fleet {
    pub nodes: BTreeMap<u16, Node>,
    pub voters: u16,
    directory: TempDir,
    addresses: Vec<String>,
}

impl Fleet {
    /// No node runs yet.
    pub fn new(voters: u16) -> Self {
        let (directory, addresses) = (TempDir::new().unwrap(), ClusterLayout::new(6).unwrap().addresses);
        Self { nodes: BTreeMap::new(), voters, directory, addresses }
    }

    /// A healthy cluster of `nodes` nodes.
    pub fn running(voters: u16, nodes: u16) -> Self {
        let mut fleet = Self::new(voters);
        (1..=nodes).for_each(|id| fleet.start(id));
        wait_until("all nodes are registered", || {
            fleet.status()["brokers"].as_array().is_some_and(|brokers| brokers.len() == usize::from(nodes))
        });
        fleet.wait_healthy();
        fleet
    }

    /// Gives all nodes new addresses for their next start.
    pub fn change_addresses(&mut self) {
        self.addresses = ClusterLayout::new(6).unwrap().addresses;
    }

    pub fn address(&self, id: u16) -> String {
        self.layout().address(id)
    }

    pub fn layout(&self) -> ClusterLayout {
        ClusterLayout { addresses: self.addresses.clone(), voters: self.voters }
    }

    /// The addresses of the running nodes.
    pub fn servers(&self) -> String {
        self.nodes.keys().map(|id| self.address(*id)).collect::<Vec<_>>().join(",")
    }

    pub fn data_dir(&self, id: u16) -> PathBuf {
        self.directory.path().join(format!("data-{id}"))
    }

    pub fn start(&mut self, id: u16) {
        self.start_with(id, &[]);
    }

    pub fn start_with(&mut self, id: u16, flags: &[&str]) {
        let [mode, _, cluster] = self.layout().arguments(id);
        self.launch(&mode, id, &[&[cluster.as_str()], flags].concat());
    }

    /// Starts a node in any mode.
    pub fn launch(&mut self, mode: &str, id: u16, flags: &[&str]) {
        let mut command = chronik();
        command.args([mode, "--node-id", &id.to_string(), "--listen", &self.address(id)]).args(flags);
        self.nodes.insert(id, Node::start_command(command.arg("--data-dir").arg(self.data_dir(id))));
    }

    pub fn stop(&mut self, id: u16) {
        let mut node = self.nodes.remove(&id).unwrap();
        node.signal(Signal::TERM);
        assert_eq!(node.wait(), Some(0));
    }

    /// Kills a node, and waits until it is fenced.
    pub fn crash(&mut self, id: u16) {
        self.nodes.remove(&id);
        wait_until("the node is fenced", || self.broker(id)["fenced"] == true);
    }

    pub fn wipe(&self, id: u16) {
        std::fs::remove_dir_all(self.data_dir(id)).unwrap();
    }

    /// Runs `chronik` with these words against the running nodes.
    pub fn attempt(&self, words: &str) -> Output {
        let (mut words, servers): (Vec<&str>, _) = (words.split(' ').collect(), self.servers());
        if !words.contains(&"--bootstrap-server") {
            words.extend(["--bootstrap-server", &servers]);
        }
        run(&words)
    }

    /// The command must succeed and print no error.
    pub fn ok(&self, words: &str) -> String {
        let output = self.attempt(words);
        let (printed, errors) = (stdout(&output), stderr(&output));
        assert!(output.status.success() && !errors.contains("error"), "{words}: {printed}{errors}");
        printed
    }

    /// The command must exit with 1. Returns all that it printed.
    pub fn fails(&self, words: &str) -> String {
        let output = self.attempt(words);
        let printed = stdout(&output) + &stderr(&output);
        assert_eq!(output.status.code(), Some(1), "{words}: {printed}");
        printed
    }

    /// Null if no node responds.
    pub fn status(&self) -> Value {
        serde_json::from_slice(&self.attempt("cluster status --json").stdout).unwrap_or_default()
    }

    pub fn broker(&self, id: u16) -> Value {
        let status = self.status();
        status["brokers"]
            .as_array()
            .into_iter()
            .flatten()
            .find(|broker| broker["id"] == id)
            .cloned()
            .unwrap_or_default()
    }

    pub fn wait_healthy(&self) {
        self.ok("cluster status --wait");
    }

    /// Creates a topic with one partition on these nodes.
    pub fn topic_on(&self, topic: &str, nodes: &str) {
        self.ok(&format!("topic create {topic} -p 1 -r 1"));
        self.ok(&format!("topic reassign {topic} --replicas 0={nodes} --watch"));
    }

    /// `words` are the topic, and any flags.
    pub fn produce(&self, words: &str, lines: &str) {
        let words = Vec::from_iter(["produce"].into_iter().chain(words.split(' ')));
        let output = self.nodes.values().next().unwrap().admin_with_input(&words, lines);
        assert!(output.status.success(), "{}", stderr(&output));
    }

    /// Sets a dynamic broker setting, as `kafka-configs.sh` does.
    pub fn set(&self, owner: ConfigOwner<'_>, name: &str, value: &str) -> Result<(), ClientError> {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
            let client =
                Client::connect(ClientOptions { bootstrap: self.servers(), ..ClientOptions::default() })
                    .await?;
            client.alter_configs(owner, &[(name.to_owned(), value.to_owned())], &[], false).await
        })
    }

    /// Writes so much to `topic`, and throttles replication so hard, that no new copy completes before
    /// [`Fleet::unthrottle`].
    pub fn fill_and_throttle(&self, topic: &str) {
        self.produce(topic, &format!("{}\n", "x".repeat(100_000)).repeat(100));
        self.set(ConfigOwner::AllBrokers, THROTTLE, "1024").unwrap();
    }

    pub fn unthrottle(&self) {
        self.set(ConfigOwner::AllBrokers, THROTTLE, "0").unwrap();
    }
}

const THROTTLE: &str = "replication.throttle.bytes.per.sec";

pub fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let seen = poll(Duration::from_secs(90), || holds().then_some(()).ok_or(()));
    assert!(seen.is_ok(), "never seen: {what}");
}
