//! Runs the rows of one setup, alternating between the servers in each round.

use super::certificates::Certificates;
use super::interference::Interference;
use super::matrix::{Row, RowKind, Setup};
use super::measures::{Tools, idle_connection, printed};
use super::results::{Plan, Results};
use super::run_queue::{LoadOutcome, LoadProcess, RunQueue};
use super::servers::{Nodes, QUOTA_WINDOWS, Server};
use super::warmup::{NOT_STEADY, Warmup, figure_of_load};
use crate::apache_kafka::{KafkaCluster, KafkaDistribution};
use crate::shell;
use anyhow::{Context, Result, bail};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

/// A server under test, started on first use.
pub struct Side {
    server: Box<dyn Server>,
    is_up: bool,
    /// The row that the running processes were last warmed up for, and whether its runs agreed.
    warmed_up: Option<(String, bool)>,
}

/// The servers that are available to measure.
pub struct AvailableServers {
    pub chronik: PathBuf,
    pub kafka: Option<KafkaDistribution>,
    pub baseline: Option<PathBuf>,
}

impl AvailableServers {
    /// Configures the servers of a setup, with their data under `run`. Does not start them.
    pub fn sides(&self, setup: Setup, run: &Path) -> Result<Vec<Side>> {
        let chronik = &self.chronik;
        if setup == Setup::Secured {
            return self.secured(run);
        }
        let mut servers: Vec<Box<dyn Server>> =
            vec![Box::new(Nodes::chronik("chronik", setup, chronik, run, None)?)];
        if matches!(setup, Setup::Standalone | Setup::ThreeNodes) {
            if let Some(distribution) = &self.kafka {
                servers.push(Box::new(KafkaCluster::new(distribution.clone(), setup.nodes(), run)?));
            }
            servers.push(Box::new(Nodes::chronik("chronik-os", setup, chronik, run, None)?));
            if let Some(baseline) = &self.baseline {
                for side in ["floor", "floor-flush"] {
                    servers.push(Box::new(Nodes::baseline(side, setup, baseline, run)?));
                }
            }
        }
        Ok(servers.into_iter().map(Side::new).collect())
    }

    /// Configures one node of each server, with the same certificate.
    fn secured(&self, run: &Path) -> Result<Vec<Side>> {
        let certificates = Certificates::make(&self.chronik, &run.join("certificates"))?;
        let run = run.join("secured");
        let chronik = Nodes::chronik("chronik", Setup::Secured, &self.chronik, &run, Some(&certificates))?;
        let mut sides = vec![Side::new(Box::new(chronik))];
        if let Some(distribution) = &self.kafka {
            let kafka = KafkaCluster::new(distribution.clone(), 1, &run)?
                .with_tls(&certificates.both, &certificates.authority)
                .with_settings([format!("quota.window.num={QUOTA_WINDOWS}")]);
            sides.push(Side::new(Box::new(kafka)));
        }
        Ok(sides)
    }
}

impl Side {
    /// Wraps a server that is not running.
    pub fn new(server: Box<dyn Server>) -> Self {
        Self { server, is_up: false, warmed_up: None }
    }

    fn takes(&self, row: &Row) -> bool {
        row.sides.contains(&self.server.side())
    }

    fn stop(&mut self) -> Result<()> {
        self.is_up = false;
        self.warmed_up = None;
        self.server.stop()
    }
}

/// State shared by all rows.
pub struct Runner<'a> {
    pub results: &'a Results,
    pub plan: Plan,
    pub rounds: u32,
    pub tools: Tools,
    /// The parent of the servers' data directories.
    pub run: PathBuf,
    /// Number of Chronik runs that could not run.
    pub missed: usize,
}

impl Runner<'_> {
    /// Measures the rows of one setup. If a run fails, the reason is recorded and the others continue.
    pub fn measure(&mut self, queue: &mut RunQueue, rows: &[&Row], mut sides: Vec<Side>) -> Result<()> {
        for (index, row) in rows.iter().enumerate() {
            for round in 1..=self.rounds {
                for side in sides.iter_mut().filter(|side| side.takes(row)) {
                    self.run_once(queue, row, side, round)?;
                }
            }
            // Stop servers that are no longer needed, so that they do not affect the others.
            let rest = rows.get(index + 1..).unwrap_or_default();
            for side in sides.iter_mut().filter(|side| side.is_up && !rest.iter().any(|row| side.takes(row)))
            {
                side.stop()?;
            }
        }
        Ok(())
    }

    fn run_once(&mut self, queue: &mut RunQueue, row: &Row, side: &mut Side, round: u32) -> Result<()> {
        let name = side.server.side();
        let label = format!("{:28} {name:12} round {round}", row.name);
        let path = self.results.path(&row.name, name, round);
        let outcome = queue.execute(&label, &path, || self.warm_up_and_measure(row, side, round));
        if let Err(error) = outcome {
            self.missed += usize::from(name.starts_with("chronik"));
            let reason = format!("{error:#}");
            self.results.record_error(row, name, round, reason.lines().last().unwrap_or("unknown error"))?;
            // The server's state is unknown, so the next row starts a new one.
            side.stop()?;
        }
        Ok(())
    }

    fn warm_up_and_measure(&self, row: &Row, side: &mut Side, round: u32) -> Result<String> {
        let needs_new_server = !matches!(
            row.kind,
            RowKind::Load | RowKind::Killed | RowKind::PartOf { .. } | RowKind::Handshakes | RowKind::Greedy
        );
        if needs_new_server {
            side.stop()?;
        }
        let is_steady = row.warmup_load().map_or(Ok(true), |load| self.up(&load, side))?;
        let summary = match row.kind {
            RowKind::Handshakes | RowKind::Greedy => {
                let values = self.interference(row, &*side.server, &round.to_string()).measure()?;
                self.keep(row, side, round, &values)?
            }
            _ if row.figures().is_empty() => self.load(row, side, round)?,
            _ => {
                let values = self.tools.measure(row, &mut *side.server, round)?;
                side.stop()?;
                self.keep(row, side, round, &values)?
            }
        };
        if is_steady {
            return Ok(summary);
        }
        self.results.mark_not_warmed_up(row, side.server.side(), round, NOT_STEADY)?;
        Ok(format!("{summary}; {NOT_STEADY}"))
    }

    fn interference<'a>(&'a self, row: &'a Row, server: &'a dyn Server, run: &'a str) -> Interference<'a> {
        Interference { tools: &self.tools, row, server, plan: self.plan, run }
    }

    /// Writes the figures and returns a summary.
    fn keep(&self, row: &Row, side: &Side, round: u32, values: &[(&str, f64)]) -> Result<String> {
        self.results.measured(row, side.server.side(), round, values)?;
        let said: Vec<String> = values.iter().map(|(name, value)| format!("{name} {value:.1}")).collect();
        Ok(said.join(", "))
    }

    /// Starts a server on an empty directory, unless it is running, and warms up Kafka with the load. Returns false
    /// if the warm-up runs never agreed.
    fn up(&self, load: &Row, side: &mut Side) -> Result<bool> {
        if !side.is_up {
            side.server.start(false)?;
            side.is_up = true;
        }
        let new_jvms = match &side.warmed_up {
            _ if side.server.side() != "kafka" => return Ok(true),
            Some((name, is_steady)) if *name == load.name => return Ok(*is_steady),
            Some(_) => 0,
            None => load.setup.nodes(),
        };
        let is_steady = Warmup::new(new_jvms, self.plan.quick)
            .until_steady(|number| self.warmup_run(load, &*side.server, &format!("warm-up-{number}")))
            .context("warming up Apache Kafka")?;
        side.warmed_up = Some((load.name.clone(), is_steady));
        Ok(is_steady)
    }

    /// Runs a load without keeping its result, and returns the figure that two runs must agree on.
    fn warmup_run(&self, load: &Row, server: &dyn Server, run: &str) -> Result<Option<f64>> {
        if matches!(load.kind, RowKind::Handshakes | RowKind::Greedy) {
            return self.interference(load, server, run).peak_rate();
        }
        let mut command = self.command(load, server, run)?;
        command.stdin(Stdio::null()).stdout(Stdio::piped());
        let result = printed(command.spawn().context("starting chronik-bench")?)?;
        server.discard_data()?;
        shell::output(&mut Command::new("sync"))?;
        Ok(figure_of_load(&result))
    }

    /// Runs one chronik-bench load.
    fn load(&self, row: &Row, side: &mut Side, round: u32) -> Result<String> {
        let mut idle = Vec::new();
        if let RowKind::Beside { partitions, connections } = row.kind {
            if partitions > 0 {
                self.tools.fill(row, &*side.server, partitions, partitions.into())?;
            }
            let address = side.server.bootstrap();
            idle = (0..connections).map(|_| idle_connection(&address)).collect::<Result<_>>()?;
        }
        if row.kind == RowKind::Killed {
            // Make the server create the state that its first consumer group needs.
            let mut command = self.tools.command("consume", row, &*side.server);
            command.args(["--messages", "1000", "--topic", "first-group"]);
            shell::output(&mut command).context("running a first consumer group")?;
        }
        let name = side.server.side();
        let output = self.results.path(&row.name, name, round);
        let mut command = self.command(row, &*side.server, &round.to_string())?;
        if let Some(rate) = self.ceiling(row, round) {
            command.args(["--generator-ceiling", &format!("{rate:.0}")]);
        }
        let load = LoadProcess::start(command.stderr(Stdio::piped()), &output)?;
        if row.kind == RowKind::Killed {
            // Kill during the measurement, allowing time to set up topics, groups and connections.
            std::thread::sleep(Duration::from_secs_f64(self.plan.warmup_seconds + 3.0));
            side.server.kill_node(2)?;
        }
        let outcome = load.wait();
        compact_result(&output)?;
        drop(idle);
        match row.kind {
            // Restart all nodes for the following rows.
            RowKind::Killed => {
                side.server.kill()?;
                side.server.start(true)?;
                side.warmed_up = None;
            }
            RowKind::Beside { .. } => side.stop()?,
            _ => side.server.discard_data()?,
        }
        // Write back this server's dirty pages before the next server runs.
        shell::output(&mut Command::new("sync"))?;
        let rate = self.results.rate(&row.name, name, round);
        let rate = rate.map_or("no rate".to_owned(), |rate| format!("{rate:.0} msg/s"));
        match outcome? {
            LoadOutcome::Passed => Ok(rate),
            LoadOutcome::Failed => Ok(format!("{rate}, FAILED: see failures in {}", output.display())),
            LoadOutcome::Aborted(status) => bail!("chronik-bench ended with {status}"),
        }
    }

    /// Returns the command for a row's load on a running server.
    fn command(&self, row: &Row, server: &dyn Server, run: &str) -> Result<Command> {
        let side = server.side();
        let (name, options) = row.arguments.split_first().context("the row has no command")?;
        let mut command = self.tools.command(name, row, server);
        command.arg("--disk-probe").arg(&self.run);
        // The baseline server does not support Fetch, so records cannot be read back.
        let readable = !side.starts_with("floor");
        command.args(options.iter().filter(|option| readable || *option != "--verify"));
        self.size(&mut command, row, name);
        if row.setup == Setup::ThreeNodes {
            command.args(["--topic-config", "min.insync.replicas=2"]);
        }
        if let RowKind::PartOf { saturation, percent } = row.kind {
            // A smoke test on a busy machine may find no knee, and must continue anyway.
            let knee = self.results.knee(saturation, side, self.rounds);
            let knee = knee.or(self.plan.quick.then_some(2000.0));
            let knee = knee.with_context(|| format!("{saturation} found no knee to derive the rate from"))?;
            command.args(["--rate", &format!("{:.0}", knee * f64::from(percent) / 100.0)]);
        }
        // Each run has its own topic, because the previous one may still be being deleted.
        command.args(["--topic", &format!("{}-{side}-{run}", row.name)]);
        command.args(["--label", &format!("{}, {side}", row.title)]);
        // The resource usage of a killed process cannot be read.
        let pids = if row.kind == RowKind::Killed { Vec::new() } else { server.pids() };
        for pid in pids {
            command.args(["--server-pids", &pid.to_string()]);
        }
        Ok(command)
    }

    /// Adds the options for the duration of the load, or for the amount that it reads.
    fn size(&self, command: &mut Command, row: &Row, name: &str) {
        let Plan { seconds, warmup_seconds, quick, .. } = self.plan;
        if name == "consume" {
            command.args(["--messages", if quick { "50000" } else { "2000000" }]);
            return;
        }
        // Long enough for the slowest server to elect a new leader.
        let seconds =
            if row.kind == RowKind::Killed { seconds.max(if quick { 8 } else { 25 }) } else { seconds };
        if !row.arguments.iter().any(|argument| argument == "--warmup") {
            command.args(["--warmup", &format!("{:.0}ms", warmup_seconds * 1000.0)]);
        }
        command.args(["--duration", &format!("{seconds}s")]);
        if name == "saturate" {
            let (factor, refine) = if quick { ("4", "1") } else { ("3", "3") };
            command.args(["--factor", factor, "--refine", refine]);
        }
    }

    /// Returns the rate that the generator reached against the baseline server in the same round, with the
    /// same linger.
    fn ceiling(&self, row: &Row, round: u32) -> Option<f64> {
        let linger = row.name.strip_prefix("standalone-acks-")?.split_once("linger-")?.1;
        self.results.rate(&format!("standalone-acks-1-linger-{linger}"), "floor", round)
    }
}

/// Prepares a result file to be committed: removes the path of this checkout, indentation and line breaks.
fn compact_result(result: &Path) -> Result<()> {
    let Ok(text) = std::fs::read_to_string(result) else { return Ok(()) };
    let root = format!("{}/", shell::root()?.display());
    let compact: String = text.replace(&root, "").lines().map(str::trim_start).collect();
    std::fs::write(result, compact + "\n").with_context(|| format!("writing {}", result.display()))
}
