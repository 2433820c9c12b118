//! Transactions through every fault. Tellers transfer between accounts, and what readers with
//! `read_committed` are given must be every committed transfer, whole and once, and nothing of the others.
//! Others read these transfers and write something for each, with their offsets in the same transaction: each
//! must count once.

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

/// Where transfers are written.
pub const BANK: Topic = ("chaos-bank", 6);

/// What is written for the transfers: where, and what must be there.
type Output = (Topic, fn(&History, &History) -> Vec<String>);
const OUTPUT: Output = (processors::OUTPUT, once::compare);
const JAVA_OUTPUTS: [Output; 2] = [(java::PROCESSED, once::compare), (java::BALANCES, balances::compare)];

/// What was done.
#[derive(Serialize)]
pub struct Report {
    pub committed: usize,
    pub aborted: usize,
    /// The teller went away before it knew.
    pub unknown: usize,
    pub longest_ms: u128,
    pub processed: Vec<Processed>,
}

/// What became of the transfers' records with those who processed them.
#[derive(Serialize)]
pub struct Processed {
    pub topic: &'static str,
    pub records: usize,
    /// How often they were started.
    pub starts: usize,
}

/// What the Java clients need.
pub struct JavaEnvironment<'a> {
    pub class_path: &'a str,
    pub console: &'a Console,
    pub home: &'a Path,
}

/// Everybody who uses transactions.
pub struct Transactions {
    outputs: Vec<Output>,
    producers: TransferProducers,
    processors: Processors,
    java: Option<Java>,
    along: TailingReader,
}

impl Transactions {
    /// Makes the topics, and works from now on; Java's clients do where there is a place for them.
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

    /// Lets all work end, and compares what was done with what readers are given.
    pub fn settle(&mut self, cluster: &Cluster, within: Duration, summary: &mut Summary) -> Result<()> {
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

    /// Waits until everybody has written something for so many records.
    fn wait_processed(&self, records: usize, within: Duration) {
        let started = Instant::now();
        let lacks = |((topic, _), _): &Output| self.along.count(topic) < records;
        while self.outputs.iter().any(lacks) && started.elapsed() < within {
            std::thread::sleep(Duration::from_millis(100));
        }
    }
}

/// What became of a thread that did not end.
fn panicked() -> Result<()> {
    bail!("its thread panicked; the message is above")
}

/// The topic of transfers, and those of what is written for them.
fn topics(outputs: &[Output]) -> Vec<Topic> {
    [BANK].into_iter().chain(outputs.iter().map(|(topic, _)| *topic)).collect()
}

/// Waits until no transaction is open; those that still are in the end.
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
