//! Orders the runs, and performs them. Chronik starts anew for each run, while Kafka keeps its warm JVMs.

use super::brokers::{self, JvmTicks};
use super::cpus::{self, CoreAssignment};
use super::figures::{Figure, number, rounded};
use super::loads::{RowLoad, Tools};
use super::results::{BenchRun, Plan, Results, Subject, WARM_JIT_FRACTION};
use super::rows::{Procedure, Row};
use super::volume::Volume;
use crate::apache_kafka::{KafkaCluster, KafkaDistribution};
use crate::shell;
use anyhow::{Context, Result};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

const FSYNC: &str = "flush.messages=1";
const NO_FSYNC: &str = "flush.messages=9223372036854775807";
/// The length of one of Kafka's warm-up runs. Shorter ones would mostly create and delete topics.
const WARMUP_RUN_SECONDS: u32 = 6;
const RETRY_BACKOFF: Duration = Duration::from_secs(3);

/// A run to perform.
#[derive(Clone, Copy)]
pub struct PlannedRun<'a> {
    row: &'a Row,
    subject: Subject,
    round: u32,
}

/// Groups the rows by the Kafka cluster that they need, and lets another subject begin each round.
pub fn schedule<'a>(rows: &'a [Row], subjects: &[Subject], rounds: u32) -> Vec<PlannedRun<'a>> {
    let mut rows = Vec::from_iter(rows);
    // The shared topic is never deleted, so its rows are the last on their cluster.
    rows.sort_by_key(|row| (!row.runs_on(Subject::Kafka), row.is_long(), row.nodes, row.shares_topic));
    let mut runs = Vec::new();
    for row in rows {
        let subjects: Vec<_> = subjects.iter().filter(|subject| row.runs_on(**subject)).collect();
        for round in 1..=rounds {
            let rotated = subjects.iter().cycle().skip(round as usize - 1).take(subjects.len());
            let due = rotated.filter(|&&&subject| round == 1 || !row.runs_once(subject));
            runs.extend(due.map(|&&subject| PlannedRun { row, subject, round }));
        }
    }
    runs
}

/// A Kafka cluster that outlives its runs.
struct WarmKafka {
    cluster: KafkaCluster,
    /// The last row that it was warmed up for.
    row: Option<&'static str>,
    has_fsynced: bool,
    topics: u32,
    has_shared_topic: bool,
}

pub struct Runner {
    tools: Tools,
    plan: Plan,
    distribution: Option<KafkaDistribution>,
    kafka: Option<WarmKafka>,
    /// Holds the brokers' data and logs.
    data: PathBuf,
    _lock: File,
}

impl Runner {
    /// Removes the data that an interrupted benchmark has left in `home`.
    pub fn new(
        tools: Tools,
        plan: Plan,
        distribution: Option<KafkaDistribution>,
        home: &Path,
    ) -> Result<Self> {
        let (data, lock) = (home.join("bench-brokers"), home.join("bench.lock"));
        shell::write(&lock, "")?;
        let lock = File::open(lock)?;
        lock.try_lock()
            .with_context(|| format!("another benchmark is using {}; wait for it", home.display()))?;
        brokers::remove_in_parallel(&data)?;
        std::fs::create_dir(&data).with_context(|| format!("creating {}", data.display()))?;
        Ok(Self { tools, plan, distribution, kafka: None, data, _lock: lock })
    }

    /// Performs the runs that `results` lacks, and saves it to `file` after each. A failed run is a result too.
    pub fn run(&mut self, runs: &[PlannedRun<'_>], results: &mut Results, file: &Path) -> Result<()> {
        let is_missing = |planned: &&PlannedRun<'_>| {
            results.rounds(planned.row.name, planned.subject).all(|run| run.round != planned.round)
        };
        let missing: Vec<_> = runs.iter().filter(is_missing).collect();
        let (started, total, complete) = (Instant::now(), runs.len(), runs.len() - missing.len());
        if complete > 0 {
            shell::note(format_args!(
                "resuming: {complete} of {total} runs are complete (--fresh repeats them)"
            ));
        }
        for (position, &planned) in (complete + 1..).zip(missing) {
            let PlannedRun { row, subject, round } = planned;
            if row.is_long() {
                shell::note(format_args!("{} takes {} s", row.name, row.seconds(self.plan)));
            }
            let mut run = match self.check_machine(row).map(|()| self.measure(planned)) {
                Ok(Ok(run)) => run,
                Ok(Err(error)) => BenchRun { error: Some(format!("{error:#}")), ..BenchRun::default() },
                Err(reason) => BenchRun { skipped: Some(format!("{reason:#}")), ..BenchRun::default() },
            };
            run.figures.values_mut().for_each(|value| *value = rounded(*value, 4));
            let seconds = started.elapsed().as_secs();
            let progress = format!("{position:3}/{total} {:2}:{:02}", seconds / 60, seconds % 60);
            shell::note(format_args!(
                "{progress} {:16} {:16} round {round}: {}",
                row.name,
                subject.title(),
                status(row, &run)
            ));
            results.runs.push(BenchRun { row: row.name.to_owned(), subject, round, ..run });
            results.write(file)?;
        }
        self.kafka.take().map_or(Ok(()), |mut kafka| brokers::discard(kafka.cluster.nodes()))
    }

    /// Fails if this machine or user cannot run the row.
    fn check_machine(&self, row: &Row) -> Result<()> {
        CoreAssignment::new(row.is_replay())?;
        if row.drops_caches() {
            let control = File::options().write(true).open("/proc/sys/vm/drop_caches");
            control.context("cannot empty the page cache (needs root)")?;
        }
        row.on_volume.then(|| Volume::create(&self.data)).transpose().map(drop)
    }

    fn measure(&mut self, planned: PlannedRun<'_>) -> Result<BenchRun> {
        let PlannedRun { row, subject, round } = planned;
        let is_obsolete = |kafka: &mut WarmKafka| {
            kafka.cluster.nodes().len() != usize::from(row.nodes) || !row.runs_on(Subject::Kafka)
        };
        if let Some(mut kafka) = self.kafka.take_if(is_obsolete) {
            brokers::discard(kafka.cluster.nodes())?;
        }
        // The previous run's writes and deletions must not reach the disk during this one.
        shell::run(Command::new("sync").arg("-f").arg(&self.data))?;
        match subject {
            Subject::Disk => self.tools.disk_rate(&self.data),
            Subject::Chronik => self.measure_chronik(&self.tools.chronik, planned),
            Subject::Other => {
                self.measure_chronik(self.tools.other.as_ref().context("--against is missing")?, planned)
            }
            Subject::Kafka | Subject::KafkaFsync => {
                // After a failure the cluster's state is unknown, so it is dropped.
                let mut kafka = self.kafka.take().map_or_else(|| self.start_kafka(row), Ok)?;
                if kafka.row != Some(row.name) {
                    self.warm_up(&mut kafka, row, NO_FSYNC)?;
                }
                let flush = if subject == Subject::KafkaFsync { FSYNC } else { NO_FSYNC };
                // The first fsync invalidates the compiled append path.
                if flush == FSYNC && !std::mem::replace(&mut kafka.has_fsynced, true) {
                    self.warm_up(&mut kafka, row, FSYNC)?;
                }
                let run = self.run_on_kafka(&mut kafka, row, flush, Some(round))?;
                self.kafka = Some(kafka);
                Ok(run)
            }
        }
    }

    fn measure_chronik(
        &self,
        binary: &Path,
        PlannedRun { row, round, .. }: PlannedRun<'_>,
    ) -> Result<BenchRun> {
        let Self { tools, plan, data, .. } = self;
        let cores = CoreAssignment::new(row.is_replay())?;
        let nodes = &mut brokers::start_chronik(binary, row, &cores, &data.join(row.name))?;
        let mut load =
            RowLoad { tools, plan: *plan, row, nodes, client_cores: cores.client(), data, topic: row.name };
        let run = load.measure(round, &["--keep-topic"]);
        brokers::discard(nodes)?;
        run
    }

    fn start_kafka(&self, row: &Row) -> Result<WarmKafka> {
        let distribution = self.distribution.clone().context("Apache Kafka is unavailable")?;
        // None of these waits is part of what the rows measure.
        let settings = [
            "group.initial.rebalance.delay.ms=0",
            "log.initial.task.delay.ms=0",
            "log.segment.delete.delay.ms=200",
        ];
        let mut cluster =
            KafkaCluster::new(distribution, row.nodes, &self.data)?.with_settings(settings.map(String::from));
        cluster.start()?;
        Ok(WarmKafka { cluster, row: None, has_fsynced: false, topics: 0, has_shared_topic: false })
    }

    /// Runs the row's load until the JIT compiler is nearly idle, or the time is up.
    fn warm_up(&self, kafka: &mut WarmKafka, row: &Row, flush: &str) -> Result<()> {
        let shares = if kafka.row.replace(row.name).is_none() { 1 + 2 * u64::from(row.nodes) } else { 1 };
        let started = Instant::now();
        loop {
            let jit =
                self.run_on_kafka(kafka, row, flush, None).map(|run| run.jit_fraction.unwrap_or_default());
            // A cold JVM can be so slow that requests time out.
            let status = jit
                .as_ref()
                .map_or_else(|error| format!("{error:#}"), |jit| format!("{:.0}% JIT", jit * 100.0));
            shell::note(format_args!("{:13} {:16} warming up Kafka: {status}", "", row.name));
            let is_late = started.elapsed().as_secs() >= shares * u64::from(self.plan.kafka_warmup_seconds);
            if is_late || jit.as_ref().is_ok_and(|jit| *jit <= WARM_JIT_FRACTION) {
                return jit.map(drop).context("warming up");
            }
            if jit.is_err() {
                std::thread::sleep(RETRY_BACKOFF);
            }
        }
    }

    /// Performs a round, or without one a warm-up run, in which the compiler may use every core.
    fn run_on_kafka(
        &self,
        kafka: &mut WarmKafka,
        row: &Row,
        flush: &str,
        round: Option<u32>,
    ) -> Result<BenchRun> {
        let Self { tools, data, .. } = self;
        let cores = CoreAssignment::new(row.is_replay() && round.is_some())?;
        let nodes = kafka.cluster.nodes();
        for (index, node) in nodes.iter().enumerate() {
            cpus::pin_process(node.pid().context("a Kafka node has exited")?, cores.broker(index))?;
        }
        let mut plan = self.plan;
        if round.is_none() && !plan.quick {
            (plan.seconds, plan.warmup_seconds) = (Some(WARMUP_RUN_SECONDS), Some(0));
        } else if row.shares_topic {
            // Its files exist since the warm-up runs.
            plan.warmup_seconds.get_or_insert(1);
        }
        kafka.topics += 1;
        let topic = &if row.shares_topic { "shared".to_owned() } else { format!("run{}", kafka.topics) };
        let mut load = RowLoad { tools, plan, row, nodes, client_cores: cores.client(), data, topic };
        let options: &[&str] = if !row.shares_topic {
            &["--topic-config", flush]
        } else if std::mem::replace(&mut kafka.has_shared_topic, true) {
            load.set_topic_config(flush)?;
            &["--use-existing"]
        } else {
            &["--topic-config", flush, "--keep-topic"]
        };
        let before = JvmTicks::read(load.nodes)?;
        let mut run = match round {
            Some(round) => load.measure(round, options)?,
            None => load.run_command(options)?,
        };
        if row.procedure == Procedure::Failover && round.is_some() {
            kafka.cluster.start_stopped_nodes()?;
            return Ok(run);
        }
        run.jit_fraction = Some(rounded(JvmTicks::read(load.nodes)?.jit_fraction(&before), 2));
        if !row.shares_topic {
            brokers::wait_for_deletion(&mut kafka.cluster, topic)?;
        }
        Ok(run)
    }
}

/// Describes a run in a progress line.
fn status(row: &Row, run: &BenchRun) -> String {
    let shown = [row.headline, Figure::MegabytesPerSecond, Figure::P99Ms, Figure::DeviceBytesPerByte];
    let figures = run.figures.iter().filter(|(figure, _)| shown.contains(figure));
    let figures: Vec<_> =
        figures.map(|(figure, value)| format!("{} {}", figure.title(), number(*value))).collect();
    run.problem().unwrap_or_else(|| figures.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use Subject::{Chronik, Kafka, KafkaFsync};

    #[test]
    fn subjects_alternate_and_each_kafka_cluster_starts_once() {
        let rows = super::super::rows::all();
        let runs = schedule(&rows, &[Chronik, Kafka, KafkaFsync], 2);
        let order =
            |name| Vec::from_iter(runs.iter().filter(|run| run.row.name == name).map(|run| run.subject));
        assert_eq!(order("one-acks-1"), [Chronik, Kafka, Kafka, Chronik]);
        assert_eq!(order("one-acks-all"), [Chronik, Kafka, KafkaFsync, Kafka, KafkaFsync, Chronik]);
        assert_eq!(order("retention"), [Chronik]);
        assert!(runs.iter().filter(|run| run.subject == Kafka).is_sorted_by_key(|run| run.row.nodes));
    }
}
