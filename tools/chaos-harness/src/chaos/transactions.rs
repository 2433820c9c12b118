//! The transactional workloads, which run through every fault.
//!
//! - Producers transfer amounts between accounts. `read_committed` consumers must see every committed transfer
//!   completely and once, and nothing of other transfers.
//! - Processors consume the transfers and write an output for each, with their offsets in the same transaction. Each
//!   transfer must be processed exactly once.

mod balances;
mod bank;
mod client;
mod history;
mod java;
mod once;
mod processors;
mod transfers;

use super::cluster::{Cluster, Console};
use super::report::Summary;
use crate::admin;
use anyhow::{Context, Result, bail};
use bank::Outcome;
use history::{Histories, History, TailingReader, Topic};
use java::Java;
use processors::Processors;
use rdkafka::ClientConfig;
use serde::Serialize;
use std::path::Path;
use std::time::{Duration, Instant};
use transfers::TransferProducers;

/// The topic of transfers.
pub const BANK: Topic = ("chaos-bank", 6);

/// An output topic and the function that checks it against the transfers.
type Output = (Topic, fn(&History, &History) -> Vec<String>);
const OUTPUT: Output = (processors::OUTPUT, once::compare);
const JAVA_OUTPUTS: [Output; 2] = [(java::PROCESSED, once::compare), (java::BALANCES, balances::compare)];

/// The results of the transactional workloads.
#[derive(Serialize)]
pub struct Report {
    pub committed: usize,
    pub aborted: usize,
    /// Transfers whose producer was dropped before it learned the outcome.
    pub unknown: usize,
    pub longest_ms: u128,
    pub processed: Vec<Processed>,
}

/// The results of one processor workload.
#[derive(Serialize)]
pub struct Processed {
    pub topic: &'static str,
    pub records: usize,
    /// The number of processor starts.
    pub starts: usize,
}

/// What the Java clients need.
pub struct JavaEnvironment<'a> {
    pub class_path: &'a str,
    pub console: &'a Console,
    pub home: &'a Path,
}

/// All transactional workloads.
pub struct Transactions {
    outputs: Vec<Output>,
    producers: TransferProducers,
    processors: Processors,
    java: Option<Java>,
    along: TailingReader,
}

impl Transactions {
    /// Creates the topics and starts the workloads, including the Java ones if their environment is given.
    pub fn start(
        clients: &ClientConfig,
        place: Option<&JavaEnvironment<'_>>,
        (replicas, min_isr): (i32, &str),
        seed: u64,
    ) -> Result<Self> {
        let mut outputs = vec![OUTPUT];
        outputs.extend(place.iter().flat_map(|_| JAVA_OUTPUTS));
        let topics = topics(&outputs);
        let settings = [("min.insync.replicas", min_isr), ("segment.bytes", "262144")];
        let new: Vec<admin::Topic<'_>> = topics
            .iter()
            .map(|(name, partitions)| admin::Topic { name, partitions: *partitions, settings: &settings })
            .collect();
        admin::create_replicated(clients, &new, replicas)?;
        Ok(Self {
            along: TailingReader::start(clients, &topics)?,
            java: place.map(|place| Java::start(place, replicas, seed)).transpose()?,
            processors: Processors::start(clients, seed),
            producers: TransferProducers::start(clients, seed),
            outputs,
        })
    }

    /// Returns the names of the workloads' topics.
    pub fn topic_names(&self) -> Vec<&'static str> {
        topics(&self.outputs).into_iter().map(|(name, _)| name).collect()
    }

    /// Stops the workloads and compares their ledgers with what consumers receive.
    pub fn settle(&mut self, cluster: &Cluster, within: Duration, summary: &mut Summary) -> Result<()> {
        self.java.iter().for_each(Java::drain);
        let (ledger, failures) = self.producers.finish();
        let clients = cluster.clients();
        let transfers = history::read_all(&clients, &[BANK], within)?;
        self.wait_processed(transfers.get(BANK.0).map_or(0, History::count), within);
        failures.into_iter().chain(self.processors.finish()).for_each(|failure| summary.finding(failure));
        self.java.as_mut().and_then(Java::finish).into_iter().for_each(|failure| summary.finding(failure));
        if let Some(open) = wait_ended(cluster, within)? {
            summary.finding(format!("transactions are open for more than {} s: {open}", within.as_secs()));
        }
        let topics = topics(&self.outputs);
        let last = history::read_all(&clients, &topics, within)?;
        let (first, failures) = self.along.finish(&last, within);
        failures.into_iter().for_each(|failure| summary.finding(failure));
        let of = |histories: &Histories, (topic, _): Topic| histories.get(topic).cloned().unwrap_or_default();
        let mut report = |topic: Topic, findings: Vec<String>| {
            findings.into_iter().for_each(|finding| summary.finding(format!("{}: {finding}", topic.0)));
        };
        topics.into_iter().for_each(|topic| report(topic, of(&first, topic).compare(&of(&last, topic))));
        let transfers = of(&last, BANK);
        report(BANK, ledger.compare(&transfers));
        let mut processed = Vec::new();
        for (topic, compare) in &self.outputs {
            let records = of(&last, *topic);
            report(*topic, compare(&transfers, &records));
            let starts = match &self.java {
                Some(java) if *topic != processors::OUTPUT => java.starts(),
                _ => self.processors.starts(),
            };
            processed.push(Processed { topic: topic.0, records: records.count(), starts });
        }
        summary.transactions = Some(Report {
            committed: ledger.count(Outcome::Committed),
            aborted: ledger.count(Outcome::Aborted),
            unknown: ledger.count(Outcome::Unknown),
            longest_ms: ledger.longest().as_millis(),
            processed,
        });
        Ok(())
    }

    /// Waits until every processor has written output for `records` records.
    fn wait_processed(&self, records: usize, within: Duration) {
        let started = Instant::now();
        let lacks = |((topic, _), _): &Output| self.along.count(topic) < records;
        while self.outputs.iter().any(lacks) && started.elapsed() < within {
            std::thread::sleep(Duration::from_millis(100));
        }
    }
}

/// Returns the error for a thread that panicked.
fn panicked() -> Result<()> {
    bail!("the thread panicked; see the message above")
}

/// Returns the topic of transfers and the output topics.
fn topics(outputs: &[Output]) -> Vec<Topic> {
    [BANK].into_iter().chain(outputs.iter().map(|(topic, _)| *topic)).collect()
}

/// Waits until no transaction is open. Returns those still open on timeout.
fn wait_ended(cluster: &Cluster, within: Duration) -> Result<Option<String>> {
    let started = Instant::now();
    loop {
        let open = cluster.command(&["transaction", "list", "--open", "--json"])?;
        let list: Vec<serde_json::Value> =
            serde_json::from_str(&open).context("reading the open transactions")?;
        if list.is_empty() {
            return Ok(None);
        }
        if started.elapsed() > within {
            return Ok(Some(open));
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}
