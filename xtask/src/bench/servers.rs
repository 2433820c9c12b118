//! The servers under test: Chronik nodes and the baseline server.

use super::certificates::Certificates;
use super::matrix::Setup;
use anyhow::{Context, Result};
use chronik_node_launcher::{Node, chronik, free_ports};
use std::fs::File;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

/// `quota.window.num`. By default a client may burst ten seconds' worth of its quota, so most of a
/// measurement would pass before it is throttled.
pub const QUOTA_WINDOWS: &str = "2";

/// A server under test, consisting of one or more nodes. Node ids start at 1.
pub trait Server {
    /// Returns the server's name in result files.
    fn side(&self) -> &'static str;
    /// Returns a comma-separated list of HOST:PORT, which is stable across restarts.
    fn bootstrap(&self) -> String;
    /// Returns the TLS address and the CA certificate, or `None` if TLS is disabled.
    fn tls(&self) -> Option<(String, PathBuf)>;
    /// Returns the ids of the running processes.
    fn pids(&self) -> Vec<u32>;
    /// Starts all nodes, on their existing data if `keep` is set, and waits until they are ready. Returns the
    /// start time of the first process, in milliseconds since the Unix epoch.
    fn start(&mut self, keep: bool) -> Result<f64>;
    /// Kills all nodes with `kill -9` and keeps their data.
    fn kill(&mut self) -> Result<()>;
    /// Stops all nodes and removes their data.
    fn stop(&mut self) -> Result<()>;
    /// Frees the space that the server still holds after a measurement's topic was deleted.
    fn discard_data(&self) -> Result<()>;
    /// Kills one node with `kill -9`.
    fn kill_node(&mut self, node: usize) -> Result<()>;
    /// Restarts a killed node on an empty directory, without waiting until it is ready.
    fn start_node_empty(&mut self, node: usize) -> Result<()>;
    /// Returns a node's data directory.
    fn data_dir(&self, node: usize) -> PathBuf;
}

/// The processes of Chronik or of the baseline server.
pub struct Nodes {
    side: &'static str,
    bootstrap: String,
    nodes: Vec<Node>,
    certificates: Option<Certificates>,
}

impl Nodes {
    /// Configures the side `chronik`, or `chronik-os`, which acknowledges from the page cache as Apache Kafka
    /// does.
    pub fn chronik(
        side: &'static str,
        setup: Setup,
        binary: &Path,
        run: &Path,
        certificates: Option<&Certificates>,
    ) -> Result<Self> {
        let count = setup.nodes();
        let first = free_ports(count)?;
        let addresses: Vec<String> = (first..first + count).map(|port| format!("127.0.0.1:{port}")).collect();
        let peers: Vec<String> =
            (1..).zip(&addresses).map(|(id, address)| format!("{id}@{address}")).collect();
        let node = |(id, address): (usize, &String)| {
            let mut command = chronik(binary);
            match setup {
                Setup::TwoNodes | Setup::ThreeNodes => {
                    command.args(["raft-cluster", "--node-id", &id.to_string(), "--peers", &peers.join(",")]);
                }
                Setup::Followers if id == 1 => {
                    let followers = addresses.iter().skip(1).cloned().collect::<Vec<_>>().join(",");
                    command.args(["standalone", "--replication-followers", &followers]);
                }
                Setup::Standalone | Setup::Followers | Setup::Secured => drop(command.arg("standalone")),
            }
            if let Some(Certificates { node, key, .. }) = certificates {
                command.arg("--tls-certificate").arg(node).arg("--tls-key").arg(key);
                command.args(["--quota-window-num", QUOTA_WINDOWS]);
            }
            command.args(["--flush", if side == "chronik-os" { "os" } else { "disk" }]);
            Node::new(&command, address, &run.join(format!("{side}-{id}-of-{count}")))
        };
        let nodes = (1..).zip(&addresses).map(node).collect::<Result<_>>()?;
        // A follower is a separate standalone node until it has joined.
        let known = if setup == Setup::Followers { 1 } else { addresses.len() };
        let bootstrap = addresses.into_iter().take(known).collect::<Vec<_>>().join(",");
        Ok(Self { side, bootstrap, nodes, certificates: certificates.cloned() })
    }

    /// Configures the baseline server. The side `floor-flush` fsyncs before it responds; `floor` does not.
    pub fn baseline(side: &'static str, setup: Setup, binary: &Path, run: &Path) -> Result<Self> {
        let count = setup.nodes();
        // Every topic appears to have this many partitions. Single-node rows use up to 1,000.
        let partitions = if count == 1 { "1000" } else { "6" };
        // Each node has a client port and, one higher, a replication port.
        let first = free_ports(2 * count)?;
        let addresses: Vec<String> =
            (0..count).map(|node| format!("127.0.0.1:{}", first + 2 * node)).collect();
        let node = |(id, address): (usize, &String)| {
            let home = run.join(format!("{side}-{id}-of-{count}"));
            let mut command = Command::new(binary);
            command.args(["--node", &id.to_string(), "--nodes", &addresses.join(",")]);
            command.args([
                "--partitions",
                partitions,
                "--fsync",
                if side == "floor" { "none" } else { "group" },
            ]);
            Node::of_command(command.arg("--data-dir").arg(home.join("data")), address, &home)
        };
        let nodes = (1..).zip(&addresses).map(node).collect::<Result<_>>()?;
        Ok(Self { side, bootstrap: addresses.join(","), nodes, certificates: None })
    }

    fn is_baseline(&self) -> bool {
        self.side.starts_with("floor")
    }

    fn node(&mut self, node: usize) -> Result<&mut Node> {
        self.nodes.get_mut(node.wrapping_sub(1)).with_context(|| format!("node {node} does not exist"))
    }
}

impl Server for Nodes {
    fn side(&self) -> &'static str {
        self.side
    }
    fn bootstrap(&self) -> String {
        self.bootstrap.clone()
    }
    fn tls(&self) -> Option<(String, PathBuf)> {
        // One port serves both TLS and plaintext.
        Some((self.bootstrap(), self.certificates.as_ref()?.authority.clone()))
    }
    fn pids(&self) -> Vec<u32> {
        self.nodes.iter().filter_map(Node::pid).collect()
    }
    fn start(&mut self, keep: bool) -> Result<f64> {
        if !keep {
            self.nodes.iter().try_for_each(Node::wipe)?;
        }
        let (began, is_baseline) = (epoch_ms(SystemTime::now()), self.is_baseline());
        // Start the first node last, because it may connect to the others as its followers.
        self.nodes.iter_mut().rev().try_for_each(Node::spawn)?;
        for node in &mut self.nodes {
            let address = node.address().to_owned();
            match is_baseline {
                true => node.wait_until("its port is open", || TcpStream::connect(&address).is_ok())?,
                false => node.wait_ready()?,
            }
        }
        Ok(began)
    }
    fn kill(&mut self) -> Result<()> {
        self.nodes.iter_mut().try_for_each(Node::kill)
    }
    fn stop(&mut self) -> Result<()> {
        self.kill()?;
        self.nodes.iter().try_for_each(Node::wipe)
    }
    fn discard_data(&self) -> Result<()> {
        if !self.is_baseline() {
            return Ok(());
        }
        // The baseline server appends to one file forever. The next append goes to the truncated end.
        self.nodes.iter().try_for_each(|node| {
            let log = node.data_dir().join("baseline.log");
            let file = File::options().write(true).open(&log);
            file.and_then(|file| file.set_len(0)).with_context(|| format!("truncating {}", log.display()))
        })
    }
    fn kill_node(&mut self, node: usize) -> Result<()> {
        self.node(node)?.kill()
    }
    fn start_node_empty(&mut self, node: usize) -> Result<()> {
        let node = self.node(node)?;
        node.wipe()?;
        node.spawn()
    }
    fn data_dir(&self, node: usize) -> PathBuf {
        self.nodes.get(node.wrapping_sub(1)).map(Node::data_dir).unwrap_or_default()
    }
}

/// Converts a time to milliseconds since the Unix epoch.
pub fn epoch_ms(time: SystemTime) -> f64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64() * 1000.0
}
