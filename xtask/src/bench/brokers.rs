//! The running brokers of a subject.

use super::cpus::{self, CoreAssignment};
use super::rows::Row;
use crate::apache_kafka::KafkaCluster;
use anyhow::{Context, Result, ensure};
use chronik_node_launcher::{ClusterLayout, Node};
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const DELETING_THREADS: usize = 64;

/// Starts a new Chronik cluster for a row. Dropping the nodes kills them.
pub fn start_chronik(binary: &Path, row: &Row, cores: &CoreAssignment, home: &Path) -> Result<Vec<Node>> {
    let layout = ClusterLayout::new(row.nodes)?;
    let mut nodes = Vec::new();
    for id in 1..=row.nodes {
        let mut command = cpus::command(binary, cores.broker(nodes.len()));
        match row.nodes {
            1 => command.arg("standalone"),
            _ => command.args(layout.arguments(id)),
        };
        if row.is_long() {
            // With the default of five minutes, retention would run only once.
            command.args(["--log-retention-check-interval-ms", "5000"]);
        }
        let mut node = Node::new(&command, &layout.address(id), &home.join(format!("node{id}")))?;
        node.wipe()?;
        node.spawn()?;
        nodes.push(node);
    }
    nodes.iter_mut().try_for_each(Node::wait_ready)?;
    Ok(nodes)
}

/// Kills the nodes and removes their data. Their logs remain.
pub fn discard(nodes: &mut [Node]) -> Result<()> {
    nodes.iter_mut().try_for_each(Node::kill)?;
    nodes.iter().try_for_each(|node| remove_in_parallel(&node.data_dir()))
}

/// Removes a directory tree. On a file system mounted with `discard`, each file can take milliseconds.
pub fn remove_in_parallel(directory: &Path) -> Result<()> {
    let mut levels = vec![vec![directory.to_owned()]];
    while let Some(level) = levels.last().filter(|level| !level.is_empty()) {
        let below = level
            .iter()
            .flat_map(fs::read_dir)
            .flatten()
            .flatten()
            .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
        levels.push(below.map(|entry| entry.path()).collect());
    }
    // The widest level is that of the partitions.
    let widest = levels.into_iter().max_by_key(Vec::len).unwrap_or_default();
    std::thread::scope(|scope| {
        for share in widest.chunks(widest.len() / DELETING_THREADS + 1) {
            scope.spawn(|| share.iter().try_for_each(fs::remove_dir_all));
        }
    });
    // This also reports what the threads could not remove.
    crate::shell::remove_directory(directory)
}

/// Polls until a condition holds.
pub fn wait_until(what: &str, mut holds: impl FnMut() -> bool) -> Result<()> {
    let started = Instant::now();
    while !holds() {
        ensure!(
            started.elapsed() < TIMEOUT,
            "timed out after {TIMEOUT:?} waiting until {what}; check the broker's log"
        );
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Waits until Kafka has removed the files of a deleted topic. That I/O must not affect the next run.
pub fn wait_for_deletion(kafka: &mut KafkaCluster, topic: &str) -> Result<()> {
    let prefix = format!("{topic}-");
    wait_until("Kafka has deleted the topic", || {
        let directories = kafka.nodes().iter().flat_map(|node| fs::read_dir(node.data_dir()));
        !directories.flatten().flatten().any(|entry| entry.file_name().to_string_lossy().starts_with(&prefix))
    })
}

/// The CPU time of some JVMs, in clock ticks.
#[derive(Default)]
pub struct JvmTicks {
    total: u64,
    compiler: u64,
}

impl JvmTicks {
    pub fn read(nodes: &[Node]) -> Result<Self> {
        let mut sum = Self::default();
        for pid in nodes.iter().filter_map(Node::pid) {
            for thread in
                fs::read_dir(format!("/proc/{pid}/task")).context("listing Kafka's threads")?.flatten()
            {
                let stat = fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
                let Some((name, fields)) = stat.rsplit_once(')') else { continue };
                // User and system time.
                let ticks: u64 = fields.split_whitespace().skip(11).take(2).flat_map(str::parse::<u64>).sum();
                sum.total += ticks;
                sum.compiler += if name.contains("CompilerThre") { ticks } else { 0 };
            }
        }
        Ok(sum)
    }

    /// Returns the JIT compiler's share of the CPU time since `before`.
    pub fn jit_fraction(&self, before: &Self) -> f64 {
        self.compiler.saturating_sub(before.compiler) as f64
            / self.total.saturating_sub(before.total).max(1) as f64
    }
}
