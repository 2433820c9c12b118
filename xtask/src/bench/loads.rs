//! Performs one run of a row against running brokers.

use super::figures::{self, Figure, Figures, RoundRange};
use super::results::{BenchRun, Plan};
use super::rows::{Procedure, Row};
use super::{brokers, cpus, volume};
use anyhow::{Context, Result, bail, ensure};
use chronik_node_launcher::{Node, chronik};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// From the start of a failover load. By then its warm-up is over.
const KILL_AFTER: Duration = Duration::from_secs(2);
const QUERIES: u32 = 21;
const QUERY_TIMEOUT: Duration = Duration::from_secs(30);
/// The report mentions if the host took more than this fraction of the CPU time.
const STOLEN_FRACTION_MAX: f64 = 0.1;

/// The binaries of a benchmark.
pub struct Tools {
    /// Also administers the topics of every subject.
    pub chronik: PathBuf,
    pub other: Option<PathBuf>,
    pub generator: PathBuf,
}

impl Tools {
    /// Measures the disk without a broker.
    pub fn disk_rate(&self, directory: &Path) -> Result<BenchRun> {
        Ok(summarize(&execute(Command::new(&self.generator).arg("disk-rate").arg(directory))?))
    }
}

/// A row, and where it runs.
pub struct RowLoad<'a> {
    pub tools: &'a Tools,
    pub plan: Plan,
    pub row: &'a Row,
    pub nodes: &'a mut [Node],
    pub client_cores: &'a [u32],
    pub data: &'a Path,
    pub topic: &'a str,
}

impl RowLoad<'_> {
    /// Measures the row. `topic_options` are the flags of chronik-bench for the topic.
    pub fn measure(&mut self, round: u32, topic_options: &[&str]) -> Result<BenchRun> {
        let volume = self.row.on_volume.then(|| volume::Volume::create(self.data)).transpose()?;
        if let Some(volume) = &volume {
            self.nodes.iter().filter_map(Node::pid).try_for_each(|pid| volume.add(pid))?;
        }
        let mut run = match self.row.procedure {
            Procedure::Failover => BenchRun { figures: self.failover(round)?, ..BenchRun::default() },
            Procedure::Search => BenchRun { figures: self.search()?, ..BenchRun::default() },
            _ => self.run_command(topic_options)?,
        };
        run.notes
            .extend(volume.map(|volume| format!("The volume was a cgroup of version {}.", volume.version)));
        Ok(run)
    }

    /// Runs the row's command, without its volume or fault.
    pub fn run_command(&self, topic_options: &[&str]) -> Result<BenchRun> {
        let pids: Vec<_> = self.nodes.iter().filter_map(Node::pid).map(|pid| pid.to_string()).collect();
        let mut command = self.generator(&self.row.arguments(self.plan));
        command.args(["--server-pids", &pids.join(",")]).args(topic_options);
        if !self.row.is_replay() {
            command.arg("--no-disk-probe");
        } else if volume::disk_number(self.data).is_ok() {
            command.arg("--device").arg(self.data);
        }
        Ok(summarize(&execute(&mut command)?))
    }

    /// Sets `KEY=VALUE` on the topic.
    pub fn set_topic_config(&self, config: &str) -> Result<()> {
        let mut command = chronik(&self.tools.chronik);
        command.args([
            "topic",
            "alter",
            self.topic,
            "--set",
            config,
            "--bootstrap-server",
            &self.bootstrap(),
        ]);
        chronik_node_launcher::output(&mut command).map(drop)
    }

    fn bootstrap(&self) -> String {
        self.nodes.iter().map(Node::address).collect::<Vec<_>>().join(",")
    }

    fn generator(&self, arguments: &str) -> Command {
        let mut command = cpus::command(&self.tools.generator, self.client_cores);
        command.args(arguments.split_whitespace());
        command.args(["--bootstrap-server", &self.bootstrap(), "--topic", self.topic]);
        command.args(["--replication-factor", &self.nodes.len().to_string()]);
        command
    }

    /// Kills another node in each round. The load waits for its outstanding messages, so its length does not cap
    /// the gap.
    fn failover(&mut self, round: u32) -> Result<Figures> {
        // A write with acks=all to every partition shows that the followers are replicating.
        execute(&mut self.generator(
            "replay --partitions 100 --warmup 0s --duration 500ms --max-in-flight 100 \
            --batch-size 512 --keep-topic",
        ))?;
        let mut command = self.generator(&self.row.arguments(self.plan));
        command.args(["--use-existing", "--no-disk-probe"]);
        let victim = round as usize % self.nodes.len();
        let victim = self.nodes.get_mut(victim).context("the cluster has no nodes")?;
        let output = std::thread::scope(|scope| {
            let load = scope.spawn(|| execute(&mut command));
            std::thread::sleep(KILL_AFTER);
            victim.kill()?;
            load.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })?;
        let gap = output.pointer("/streams/0/latency/max_ms").and_then(Value::as_f64);
        Ok([(Figure::GapMs, gap.context("chronik-bench printed no latency")?)].into())
    }

    fn search(&self) -> Result<Figures> {
        let filled = execute(self.generator(&self.row.arguments(self.plan)).arg("--keep-topic"))?;
        let records =
            filled["produce"]["records"].as_u64().context("chronik-bench printed no record count")?;
        let started = Instant::now();
        self.set_topic_config("search.enabled=true")?;
        brokers::wait_until("the topic is indexed", || {
            self.count_hits("limit=0").is_ok_and(|hits| hits == records)
        })?;
        let mut figures =
            Figures::from([(Figure::IndexedPerSecond, records as f64 / started.elapsed().as_secs_f64())]);
        for (figure, query) in [
            (Figure::SelectiveQueryMs, "q=duration_ms:{number}"),
            (Figure::BroadQueryMs, "q=type:checkout"),
            (Figure::AggregationMs, "terms=country&limit=0"),
        ] {
            let (mut times_ms, mut hits) = (Vec::new(), 0);
            for number in 0..QUERIES {
                let sent = Instant::now();
                hits += self.count_hits(&query.replace("{number}", &number.to_string()))?;
                times_ms.push(sent.elapsed().as_secs_f64() * 1000.0);
            }
            ensure!(
                hits > 0,
                "the search {query} found nothing; check that --generator is from this checkout"
            );
            figures.extend(RoundRange::of(times_ms).map(|times| (figure, times.median)));
        }
        Ok(figures)
    }

    fn count_hits(&self, query: &str) -> Result<u64> {
        let path = format!("/v1/search/{}?{query}", self.topic);
        let response = chronik_node_launcher::get(&self.bootstrap(), &path, QUERY_TIMEOUT);
        let (status, body) =
            response.with_context(|| format!("no response to {path}; check the broker's log"))?;
        let parsed: Value = serde_json::from_str(&body).unwrap_or_default();
        let count = parsed["count"].as_u64().filter(|_| parsed["partial"] != true);
        count.with_context(|| format!("{path} returned {status} without a complete result: {body:.300}"))
    }
}

/// Runs chronik-bench and parses its output. Lost, corrupt and failed messages are errors.
fn execute(command: &mut Command) -> Result<Value> {
    let output =
        command.stdin(Stdio::null()).output().context("starting chronik-bench with taskset (util-linux)")?;
    let parsed = serde_json::from_slice::<Value>(&output.stdout);
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        let cause =
            parsed.map_or_else(|_| stderr.trim().replace('\n', " "), |result| result["failures"].to_string());
        bail!("{cause} ({})", output.status);
    }
    let parsed = parsed.context("parsing the output of chronik-bench")?;
    ensure!(parsed["interrupted"] != true, "chronik-bench was interrupted");
    Ok(parsed)
}

fn summarize(output: &Value) -> BenchRun {
    let mut run = BenchRun { figures: figures::extract(output), ..BenchRun::default() };
    for point in output["series"].as_array().into_iter().flatten() {
        let value = |name: &str| figures::rounded(point[name].as_f64().unwrap_or_default(), 3);
        run.series.push(["seconds", "megabytes_per_second", "p50_ms", "p99_ms"].map(value));
    }
    if !run.series.is_empty() {
        run.figures
            .extend(output["deleted_fraction"].as_f64().map(|fraction| (Figure::DeletedFraction, fraction)));
    }
    if output["tool"]["build"] == "debug" {
        run.notes
            .push("**The load generator was a debug build**, which limits the librdkafka rows.".to_owned());
    }
    if output["processor_time"]["stolen_share"].as_f64().is_some_and(|stolen| stolen > STOLEN_FRACTION_MAX) {
        run.notes.push(format!("In some runs, CPU steal exceeded {:.0}%.", STOLEN_FRACTION_MAX * 100.0));
    }
    run
}
