//! The chaos test: injects random faults into a cluster under load, then verifies every acknowledged record.

mod cluster;
mod compacted;
mod disk;
mod encrypted;
mod faults;
mod gaps;
mod group_history;
mod indexed;
mod java;
mod leaders;
mod load;
mod network;
mod reader;
mod report;
mod rotation;
mod secured;
mod tiered;
mod timeline;
mod transactions;
mod watch;

use crate::admin;
use crate::crash::Target;
use crate::crash::verify::{Findings, Verifier};
use anyhow::{Context, Result, bail};
use chronik_base::Random;
use chronik_node_launcher::{Node, free_ports};
use cluster::Cluster;
use compacted::Compacted;
use encrypted::Encrypted;
use faults::{Fault, FaultKind, WHOLE_WITHIN};
use gaps::Acknowledgements;
use group_history::Log;
use java::Java;
use load::Load;
use network::Network;
use rdkafka::ClientConfig;
use reader::Readers;
use report::Summary;
use rotation::CredentialRotation;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tiered::Bucket;
use transactions::{JavaEnvironment, Transactions};
use watch::Watch;

const TOPIC: &str = "chaos";
const PARTITIONS: usize = 12;
const SETTLE_WITHIN: Duration = Duration::from_secs(60);
/// Cluster recoveries that take longer than this are logged.
const LONG_WAIT: Duration = Duration::from_secs(5);

#[derive(clap::Args)]
pub struct Args {
    /// The broker binary.
    #[arg(long)]
    broker: PathBuf,
    /// How long to inject faults.
    #[arg(long, default_value_t = 10.0)]
    minutes: f64,
    /// Repeats the random choices of an earlier run (not the machine's timing).
    #[arg(long)]
    seed: Option<u64>,
    /// Cluster size: 3, or 2 (fewer kinds of faults; writes stop while a node is down).
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(2..=5))]
    nodes: u8,
    /// The deployment mode of the cluster.
    #[arg(long, value_enum, default_value_t = Mode::Raft)]
    mode: Mode,
    /// Inject only these kinds of faults.
    #[arg(long, value_enum, value_delimiter = ',')]
    faults: Vec<FaultKind>,
    /// Records per second, across all producers.
    #[arg(long, default_value_t = 1000)]
    rate: u32,
    /// Require clients and nodes to authenticate, send part of the load over TLS, and continuously rotate certificates,
    /// passwords and the cluster secret.
    #[arg(long)]
    secured: bool,
    /// Tier the topics to a shared `file://` bucket with a short local retention, inject outages of the bucket, and
    /// finally restore a new node from it.
    #[arg(long)]
    tiered: bool,
    /// Class path of Kafka's Java clients, which then produce part of the load.
    #[arg(long, value_name = "JARS")]
    java_class_path: Option<String>,
    /// Disable the transactional workloads.
    #[arg(long)]
    without_transactions: bool,
    /// Use short client timeouts and backoffs instead of the defaults, to measure the cluster's own share of a
    /// failover.
    #[arg(long)]
    tuned_clients: bool,
    /// Count an acknowledgement gap that exceeds its goal as a finding. Use only on an otherwise idle machine.
    #[arg(long)]
    hold_goals: bool,
    /// Seconds to leave the nodes running for inspection if they fail to get back in sync.
    #[arg(long, default_value_t = 0)]
    hold: u64,
    /// Print one line of JSON instead of the table.
    #[arg(long)]
    json: bool,
    /// Output path for the SVG timeline of the run.
    #[arg(long)]
    svg: Option<PathBuf>,
}

/// The deployment mode of the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub enum Mode {
    /// `chronik raft-cluster`: every node is a voter.
    Raft,
    /// `chronik standalone`: the first node is the only voter and the others follow it. The last follower uses --join;
    /// the others are invited.
    Followers,
}

/// An injected fault. Times are relative to the start of the run.
pub struct Event {
    fault: Fault,
    from: Duration,
    to: Duration,
}

/// Runs the test. Returns false if a guarantee was violated.
pub fn run(args: &Args) -> Result<bool> {
    let refused = network::enter_namespaces();
    let seed = args.seed.unwrap_or_else(chronik_base::random::u64);
    eprintln!("chaos: seed {seed}, {} nodes, {:?}, {} minutes", args.nodes, args.mode, args.minutes);
    let home = tempfile::Builder::new()
        .prefix("chronik-chaos-")
        .tempdir()
        .context("creating a temporary directory")?;
    let network = match refused {
        None => Network::namespaces(args.nodes.into())?,
        Some(reason) => {
            eprintln!("chaos: network faults are disabled: {reason}");
            Network::Loopback { first_port: free_ports(args.nodes.into())? }
        }
    };
    let mut summary =
        Summary::new(seed, args.hold_goals && args.mode == Mode::Raft && args.nodes >= 3, args.tuned_clients);
    let outcome = Run::new(args, network, seed, home.path()).and_then(|run| run.finish(&mut summary));
    if let Err(error) = &outcome {
        summary.finding(format!("{error:#}"));
    }
    if let Some(path) = &args.svg {
        let title = format!("chaos, seed {seed}, {} nodes, {:?}", args.nodes, args.mode);
        std::fs::write(path, timeline::svg(&summary.samples, &summary.events, &title))
            .with_context(|| format!("writing {}", path.display()))?;
    }
    summary.print(args.json)?;
    if !summary.is_clean() {
        // The mounts disappear with the namespaces; disk images and logs remain.
        eprintln!("chaos: failed, repeat with --seed {seed}; kept in {}", home.keep().display());
    }
    Ok(summary.is_clean())
}

/// A cluster with its clients.
struct Run<'a> {
    args: &'a Args,
    seed: u64,
    started: Instant,
    cluster: Cluster,
    acknowledgements: Arc<Acknowledgements>,
    load: Load,
    compacted: Compacted,
    transactions: Option<Transactions>,
    readers: Vec<Readers>,
    java: Option<Java>,
    secured: Option<(Encrypted, CredentialRotation)>,
    watch: Watch,
}

impl<'a> Run<'a> {
    fn new(args: &'a Args, network: Network, seed: u64, home: &Path) -> Result<Self> {
        let binary = args.broker.canonicalize();
        let binary = binary.with_context(|| format!("looking for {} (--broker)", args.broker.display()))?;
        let count = usize::from(args.nodes);
        let bucket = args.tiered.then(|| Bucket::create(home)).transpose()?;
        let mut cluster = Cluster::new(
            &binary,
            home,
            network,
            (args.mode, count),
            bucket,
            args.secured,
            args.tuned_clients,
        )?;
        let wants_disks = args.faults.is_empty() || args.faults.contains(&FaultKind::FullDisk);
        if wants_disks && let Err(error) = cluster.mount_disks(home) {
            eprintln!("chaos: cannot mount per-node file systems: {error:#}");
        }
        cluster.start()?;
        wait_registered(&mut cluster)?;
        let (clients, console) = (cluster.clients(), cluster.console().clone());
        if let Some(secured) = &console.secured {
            secured.create_users(&console)?;
        }
        // A two-node cluster needs min ISR 1, or no write could succeed while a node is down.
        let min_isr = if count > 2 { "2" } else { "1" };
        let settings =
            [("min.insync.replicas", min_isr), ("segment.bytes", "1048576"), ("search.enabled", "true")];
        let topic = admin::Topic { name: TOPIC, partitions: PARTITIONS as i32, settings: &settings };
        admin::create_replicated(&clients, &[topic], count.min(3) as i32)?;
        cluster.wait_in_sync(WHOLE_WITHIN)?;
        let started = Instant::now();
        let acknowledgements = Arc::new(Acknowledgements::new(started, PARTITIONS));
        let producers = load::PRODUCERS + u16::from(args.java_class_path.is_some());
        let rate = f64::from(args.rate) / f64::from(producers);
        let java = args.java_class_path.as_ref().map(|class_path| {
            let share = java::Share { producer: load::PRODUCERS, rate, seed };
            Java::start(class_path, &console, home, share, &acknowledgements)
        });
        let java = java.transpose()?;
        let load = Load::start(&clients, rate, seed, &acknowledgements)?;
        let compacted = Compacted::start(&clients, count.min(3) as i32, min_isr, seed)?;
        let place = args.java_class_path.as_deref().map(|class_path| JavaEnvironment {
            class_path,
            console: &console,
            home,
        });
        let transactions = (!args.without_transactions)
            .then(|| Transactions::start(&clients, place.as_ref(), (count.min(3) as i32, min_isr), seed))
            .transpose()?;
        if args.tiered {
            tiered::enable(&cluster, &tiered::topics(transactions.as_ref()))?;
        }
        let readers =
            reader::GROUPS.into_iter().map(|group| Readers::start(&clients, group)).collect::<Result<_>>()?;
        let secured = console.secured.as_ref().map(|secured| {
            let encrypted = Encrypted::start(&console, secured, producers, seed, &acknowledgements);
            (encrypted, CredentialRotation::start(&console, secured, count))
        });
        let addresses = cluster.nodes.iter().map(|node| cluster.http_address(node)).collect();
        let watch = Watch::start(started, addresses, acknowledgements.clone());
        Ok(Self {
            args,
            seed,
            started,
            cluster,
            acknowledgements,
            load,
            compacted,
            transactions,
            readers,
            java,
            secured,
            watch,
        })
    }

    fn finish(mut self, summary: &mut Summary) -> Result<()> {
        let outcome = self.faults(summary).and_then(|()| self.settle(summary));
        (summary.acknowledged, summary.failed) = self.acknowledgements.totals();
        self.cluster.panics().into_iter().for_each(|line| summary.finding(line));
        self.client_failures(summary);
        summary.samples = self.watch.finish();
        summary.seconds = self.started.elapsed().as_secs_f64();
        outcome?;
        self.groups(summary)?;
        let topic_id = self.cluster.topic_id()?;
        if let Some(report) = &mut summary.tiered {
            report.verified_segments = tiered::sync_and_verify(&self.cluster)?;
        }
        self.cluster.nodes.iter_mut().try_for_each(Node::stop)?;
        compare_digests(&self.cluster, &topic_id, summary)?;
        self.compare_restored(summary).context("on a node restored from the bucket")
    }

    /// Verifies the records on a node restored from the bucket. Nothing else reads the compacted topic's snapshot.
    fn compare_restored(&self, summary: &mut Summary) -> Result<()> {
        let Some(bucket) = &self.cluster.bucket else { return Ok(()) };
        let (mut node, clients) = bucket.restore(&self.cluster.console().binary)?;
        let findings = self.compare_ledgers(&clients)?;
        findings.details.iter().for_each(|detail| summary.finding(format!("after a restore: {detail}")));
        self.compacted.compare(clients, "after a restore", summary)?;
        node.stop()
    }

    /// Injects faults until the time is up, leaving the first second of the load undisturbed.
    fn faults(&mut self, summary: &mut Summary) -> Result<()> {
        if self.java.is_none() {
            eprintln!("chaos: skipped: Java clients: no --java-class-path");
            summary.skipped.push("Java clients: no --java-class-path".to_owned());
        }
        let mut random = Random::new(self.seed);
        let skipped = faults::skipped(&self.cluster);
        let wanted = |kind: &FaultKind| self.args.faults.is_empty() || self.args.faults.contains(kind);
        for (kind, reason) in skipped.iter().filter(|(kind, _)| wanted(kind)) {
            eprintln!("chaos: skipped: {}: {reason}", kind.name());
            summary.skipped.push(format!("{}: {reason}", kind.name()));
        }
        let possible = |kind: &FaultKind| skipped.iter().all(|(out, _)| out != kind);
        let kinds: Vec<FaultKind> = FaultKind::ALL.into_iter().filter(wanted).filter(possible).collect();
        self.readers.iter().try_for_each(|readers| readers.wait_for_commit(SETTLE_WITHIN))?;
        std::thread::sleep(Duration::from_secs(2));
        let until = Instant::now() + Duration::from_secs_f64(self.args.minutes * 60.0);
        while Instant::now() < until {
            let Some(fault) = Fault::draw(&mut random, &kinds, &self.cluster) else {
                bail!("no fault is possible")
            };
            let beside = random.chance(25).then(|| fault.draw_beside(&mut random, &kinds, &self.cluster));
            let beside = beside.flatten();
            let outcome = self.one_fault(fault, beside, summary);
            if let Err(error) = outcome {
                if self.args.hold > 0 {
                    eprintln!("chaos: {error:#}\nchaos: leaving the nodes running for {} s", self.args.hold);
                    std::thread::sleep(Duration::from_secs(self.args.hold));
                }
                return Err(error);
            }
            std::thread::sleep(Duration::from_millis(random.within(500..2000)));
        }
        Ok(())
    }

    /// Injects one fault, optionally with a concurrent one, and waits for the cluster to recover.
    fn one_fault(&mut self, fault: Fault, beside: Option<Fault>, summary: &mut Summary) -> Result<()> {
        let from = self.started.elapsed();
        let label = fault.describe();
        eprintln!(
            "chaos: {:7.2} s  {label}{}",
            from.as_secs_f64(),
            beside.as_ref().map_or_else(String::new, |beside| format!(" + {}", beside.describe()))
        );
        fault.begin(&mut self.cluster).with_context(|| label.clone())?;
        if let Some(beside) = &beside {
            std::thread::sleep(fault.lasts / 2);
            let from = self.started.elapsed();
            // A command may fail during another fault. Only the resulting cluster state matters.
            let begun = beside.begin(&mut self.cluster);
            std::thread::sleep(beside.lasts);
            let ended = beside.end(&mut self.cluster);
            if let Err(error) = begun.and(ended) {
                // Print only the first line: a command may print one per partition.
                let error = format!("{error:#}");
                eprintln!(
                    "chaos:            {}: {}",
                    beside.describe(),
                    error.lines().next().unwrap_or_default()
                );
            }
            summary.events.push(Event { fault: beside.clone(), from, to: self.started.elapsed() });
            std::thread::sleep(fault.lasts / 2);
        } else {
            std::thread::sleep(fault.lasts);
        }
        fault.end(&mut self.cluster).with_context(|| format!("after {label}"))?;
        let to = self.started.elapsed();
        let whole = self.cluster.wait_in_sync(WHOLE_WITHIN);
        if beside.as_ref().is_some_and(|beside| beside.kind == FaultKind::Reassign) && whole.is_ok() {
            // Ending it may have been rejected during the other fault, and no partition may keep a reduced replica set.
            beside.as_ref().map_or(Ok(()), |beside| beside.end(&mut self.cluster))?;
            self.cluster.wait_in_sync(WHOLE_WITHIN)?;
        }
        let whole_at = self.started.elapsed();
        if whole_at - to > LONG_WAIT {
            eprintln!("chaos:            in sync again after {:.1} s", (whole_at - to).as_secs_f64());
        }
        if beside.is_none() {
            // Wait a little longer, so that a gap that is still open gets closed.
            std::thread::sleep(Duration::from_millis(300));
            let longest = self.acknowledgements.longest(from, to + Duration::from_secs(1));
            if let Some(goal) = fault.kind.goal(self.args.tuned_clients) {
                report_long_gaps(&longest, goal);
            }
            summary.gaps(fault.kind, &longest);
        }
        summary.whole_after(fault.kind, whole_at - to);
        summary.events.push(Event { fault, from, to });
        whole.map(drop).with_context(|| format!("after {label}"))
    }

    /// Stops the load and compares every acknowledged record with the log.
    fn settle(&mut self, summary: &mut Summary) -> Result<()> {
        for waiting in self.load.finish(SETTLE_WITHIN) {
            summary.finding(waiting);
        }
        if let Some(waiting) = self.java.as_ref().and_then(|java| java.finish_sending(SETTLE_WITHIN)) {
            summary.finding(waiting);
        }
        if let Some((encrypted, upkeep)) = &mut self.secured {
            encrypted.finish_sending(SETTLE_WITHIN);
            let done = upkeep.finish();
            done.failures.iter().for_each(|failure| summary.finding(failure.clone()));
            summary.secured(encrypted.ledger().acknowledged(), encrypted.authentications(), done);
        }
        self.cluster.wait_in_sync(WHOLE_WITHIN)?;
        if self.args.tiered {
            let topics = tiered::topics(self.transactions.as_ref());
            summary.tiered = Some(tiered::wait_remote_only(&self.cluster, &topics, SETTLE_WITHIN)?);
        }
        let findings = self.compare_ledgers(&self.cluster.clients())?;
        findings.details.iter().for_each(|detail| summary.finding(detail.clone()));
        summary.log = findings;
        if let Some(transactions) = &mut self.transactions {
            transactions.settle(&self.cluster, SETTLE_WITHIN, summary)?;
        }
        self.compacted.settle(&mut self.cluster, SETTLE_WITHIN, summary)
    }

    /// Reads the main topic from its start, and compares it with the producers' ledgers.
    fn compare_ledgers(&self, clients: &ClientConfig) -> Result<Findings> {
        let mut repeating = load::repeating();
        repeating.extend(self.secured.as_ref().map(|_| load::PRODUCERS + u16::from(self.java.is_some())));
        let targets: Vec<Target<'static>> =
            (0..PARTITIONS as i32).map(|partition| Target { topic: TOPIC, partition }).collect();
        let mut findings = Findings::default();
        let mut verifier = Verifier::new(&targets, self.seed).with_repeating(repeating);
        let mut ledgers = self.load.ledgers();
        ledgers.extend(self.java.as_ref().map(Java::ledger));
        ledgers.extend(self.secured.as_ref().map(|(encrypted, _)| encrypted.ledger()));
        verifier.read_new(clients, &ledgers, &mut findings)?;
        Ok(findings)
    }

    /// Reports client errors that should never occur.
    fn client_failures(&self, summary: &mut Summary) {
        self.load.failures().into_iter().for_each(|failure| summary.finding(failure));
        let java = self.java.as_ref().map(Java::failures);
        java.into_iter().flatten().for_each(|failure| summary.finding(failure));
    }

    /// Lets the groups consume to the end, then compares their records and the search results with the log.
    fn groups(&mut self, summary: &mut Summary) -> Result<()> {
        let mut groups: Vec<_> = self.readers.iter().map(|readers| readers.seen().clone()).collect();
        groups.extend(self.java.iter().flat_map(Java::seen));
        groups.extend(self.secured.as_ref().map(|(encrypted, _)| encrypted.seen().clone()));
        let log = Log::look(&self.cluster.clients())?;
        log.wait_given(&groups, SETTLE_WITHIN);
        if let Some((encrypted, _)) = &mut self.secured {
            encrypted.stop().into_iter().for_each(|failure| summary.finding(failure));
        }
        self.readers.iter_mut().for_each(Readers::stop);
        if let Some(java) = &mut self.java {
            java.stop()?;
            java.failures().into_iter().for_each(|failure| summary.finding(failure));
        }
        log.compare(&groups)?;
        for group in &groups {
            summary.group(&group.lock());
        }
        indexed::compare(&self.cluster, log.ends(), SETTLE_WITHIN)
    }
}

/// Prints the partitions whose acknowledgement gap exceeded the goal, for correlation with the node logs.
fn report_long_gaps(longest: &[Duration], goal: Duration) {
    let late = longest.iter().enumerate().filter(|(_, gap)| **gap > goal);
    let late: Vec<_> = late.map(|(partition, gap)| format!("{partition}: {} ms", gap.as_millis())).collect();
    if !late.is_empty() {
        eprintln!("chaos:            longer than {} ms: partition {}", goal.as_millis(), late.join(", "));
    }
}

/// Waits until every node has registered. A topic created earlier would get fewer replicas.
fn wait_registered(cluster: &mut Cluster) -> Result<()> {
    cluster.wait_in_sync(WHOLE_WITHIN).map(drop).context("starting the cluster")
}

/// Returns digests of the offsets that all replicas have locally. With tiering, their local logs start at different
/// offsets.
fn common_digests(cluster: &Cluster, topic_id: &str, whole: &[Vec<Value>]) -> Result<Vec<Vec<Value>>> {
    let mut common = vec![Vec::new(); whole.len()];
    for partition in 0..PARTITIONS as i64 {
        let replicas =
            whole.iter().flatten().filter(|digest| digest.get("partition") == Some(&partition.into()));
        let from = replicas.filter_map(|digest| digest.get("from")?.as_i64()).max().unwrap_or(0);
        let range = ["--partition", &partition.to_string(), "--from", &from.to_string()];
        for (all, digests) in common.iter_mut().zip(cluster.digests(topic_id, &range)?) {
            all.extend(digests);
        }
    }
    Ok(common)
}

fn compare_digests(cluster: &Cluster, topic_id: &str, summary: &mut Summary) -> Result<()> {
    let mut digests = cluster.digests(topic_id, &[])?;
    if cluster.bucket.is_some() {
        digests = common_digests(cluster, topic_id, &digests)?;
    }
    let Some((first, others)) = digests.split_first() else { return Ok(()) };
    summary.digests = first.len();
    for (node, other) in (2..).zip(others) {
        for partition in 0..first.len().max(other.len()) {
            let (here, there) = (first.get(partition), other.get(partition));
            if here != there {
                summary.finding(format!("replicas differ: node 1 has {here:?}, node {node} has {there:?}"));
            }
        }
    }
    Ok(())
}
