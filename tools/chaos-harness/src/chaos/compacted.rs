//! The compacted-topic workload. At the end each replica becomes leader in turn and must return the acknowledged state.

use super::cluster::Cluster;
use super::faults::WHOLE_WITHIN;
use super::leaders;
use super::report::Summary;
use crate::admin;
use crate::keyed::{SETTINGS, State, Writer};
use anyhow::{Context, Result, ensure};
use rdkafka::ClientConfig;
use serde_json::Value;
use std::time::{Duration, Instant};

pub const TOPIC: &str = "chaos-compacted";
pub const PARTITIONS: usize = 4;
/// Records per second.
const RATE: f64 = 300.0;
/// Time after which compaction is complete and tombstones are gone: several times the topic's configured delays.
const COMPACTED_AFTER: Duration = Duration::from_secs(8);
const READ_WITHIN: Duration = Duration::from_secs(60);

/// The running load.
pub struct Compacted {
    writer: Writer,
}

impl Compacted {
    /// Creates the topic and starts producing to it.
    pub fn start(clients: &ClientConfig, replicas: i32, min_isr: &str, seed: u64) -> Result<Self> {
        let settings: Vec<(&str, &str)> =
            SETTINGS.into_iter().chain([("min.insync.replicas", min_isr)]).collect();
        let topic = admin::Topic { name: TOPIC, partitions: PARTITIONS as i32, settings: &settings };
        admin::create_replicated(clients, &[topic], replicas)?;
        let writer =
            Writer::start(super::load::producer_config(clients), TOPIC, PARTITIONS as i32, RATE, seed)?;
        Ok(Self { writer })
    }

    /// Stops the load and reads the topic with each replica as the leader.
    pub fn settle(&mut self, cluster: &mut Cluster, within: Duration, summary: &mut Summary) -> Result<()> {
        self.writer.finish(within).into_iter().for_each(|finding| summary.finding(finding));
        self.compare(cluster.clients(), "immediately", summary)?;
        std::thread::sleep(COMPACTED_AFTER);
        let nodes = cluster.nodes.len();
        for leader in 1..=nodes {
            lead(cluster, leader)?;
            let left = self.compare(cluster.clients(), &format!("led by node {leader}"), summary)?;
            if left > self.writer.sent() / 2 && self.writer.sent() > 10_000 {
                summary.finding(format!(
                    "{TOPIC} led by node {leader}: too little was compacted, {left} records remain"
                ));
            }
        }
        Ok(())
    }

    /// Compares the topic with the acknowledged state. Returns its number of records.
    pub fn compare(&self, clients: ClientConfig, when: &str, summary: &mut Summary) -> Result<u64> {
        let state =
            State::read(clients, TOPIC, PARTITIONS as i32, READ_WITHIN).with_context(|| when.to_owned())?;
        eprintln!(
            "chaos: compacted topic {when}: {} of {} records left, {} tombstones",
            state.records,
            self.writer.sent(),
            state.tombstones
        );
        for difference in self.writer.compare(&state) {
            summary.finding(format!("{TOPIC} {when}: {difference}"));
        }
        summary.compacted(self.writer.sent(), state.records);
        Ok(state.records)
    }
}

/// Makes a node the leader of every partition.
fn lead(cluster: &mut Cluster, leader: usize) -> Result<()> {
    leaders::prefer(cluster, TOPIC, PARTITIONS, leader)?;
    let started = Instant::now();
    loop {
        let described: Value =
            serde_json::from_str(&cluster.command(&["topic", "describe", TOPIC, "--json"])?)?;
        let partitions = described.pointer("/0/partitions").and_then(Value::as_array);
        let leads =
            |partition: &Value| partition.get("leader").and_then(Value::as_u64) == Some(leader as u64);
        if partitions.is_some_and(|all| all.len() == PARTITIONS && all.iter().all(leads)) {
            return Ok(());
        }
        ensure!(
            started.elapsed() < WHOLE_WITHIN,
            "node {leader} did not become the leader of {TOPIC}: {described}"
        );
        std::thread::sleep(Duration::from_millis(100));
    }
}
