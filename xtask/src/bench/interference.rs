//! Measures how other clients affect one that sends small requests over open connections.

use super::matrix::{Row, RowKind};
use super::measures::{Tools, printed};
use super::results::Plan;
use super::servers::Server;
use crate::shell;
use anyhow::{Context, Result};
use serde_json::Value;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// Requests per second of the observed client.
const RATE: &str = "500";
/// New connections per second during the measurement.
const HANDSHAKES: &str = "1000";
/// The greedy client's produce quota, per second.
const QUOTA: &str = "10MiB";
/// The duration of background loads, which are interrupted long before it elapses.
const LONG: &str = "600s";
/// The time for a background load to reach its steady rate.
const HEAD_START: Duration = Duration::from_millis(1500);

/// The loads of one row, on a running server.
pub struct Interference<'a> {
    pub tools: &'a Tools,
    pub row: &'a Row,
    pub server: &'a dyn Server,
    pub plan: Plan,
    /// Distinguishes the topics of this run from those of others.
    pub run: &'a str,
}

impl Interference<'_> {
    /// Measures the row's figures.
    pub fn measure(&self) -> Result<Vec<(&'static str, f64)>> {
        let values = if self.row.kind == RowKind::Greedy { self.greedy() } else { self.handshakes() }?;
        self.server.discard_data()?;
        Ok(values)
    }

    /// Runs the row as a warm-up, and returns the rate of its unthrottled load.
    pub fn peak_rate(&self) -> Result<Option<f64>> {
        let is_peak = |name: &str| matches!(name, "most_per_second" | "free_megabytes");
        Ok(self.measure()?.into_iter().find(|(name, _)| is_peak(name)).map(|(_, rate)| rate))
    }

    /// Measures the maximum handshake rate, then the observed client alone and during handshakes.
    fn handshakes(&self) -> Result<Vec<(&'static str, f64)>> {
        let most = self.connect(&self.seconds(), &[])?;
        let most = printed(most)?;
        let alone = self.quiet("alone")?;
        // A low rate lets a smoke test open some connections in time even on a busy machine.
        let rate = if self.plan.quick { "10" } else { HANDSHAKES };
        let others = self.connect(LONG, &["--rate", rate, "--concurrency", "200"])?;
        let (beside, others) = self.beside("beside", others)?;
        Ok(vec![
            ("most_per_second", figure(&most, "messages_per_second")?),
            ("alone_ms", alone),
            ("beside_ms", beside),
            ("times", beside / alone),
            ("handshakes_per_second", figure(&others, "messages_per_second")?),
            ("handshake_ms", figure(&others, "latency/p99_ms")?),
        ])
    }

    /// Measures the observed client alone, then next to a greedy client with and without a quota.
    fn greedy(&self) -> Result<Vec<(&'static str, f64)>> {
        let mut quota = self.tools.client("quota", self.row, self.server);
        shell::output(quota.args(["held", QUOTA]))?;
        let alone = self.quiet("alone")?;
        let (held, held_load) = self.beside("held", self.produce_greedily("held")?)?;
        let (free, free_load) = self.beside("free", self.produce_greedily("free")?)?;
        Ok(vec![
            ("alone_ms", alone),
            ("held_ms", held),
            ("held_times", held / alone),
            ("held_megabytes", figure(&held_load, "megabytes_per_second")?),
            ("free_ms", free),
            ("free_times", free / alone),
            ("free_megabytes", figure(&free_load, "megabytes_per_second")?),
        ])
    }

    fn seconds(&self) -> String {
        format!("{}s", self.plan.seconds)
    }

    fn warmup(&self) -> String {
        format!("{:.0}ms", self.plan.warmup_seconds * 1000.0)
    }

    /// Returns a unique topic name, because the previous topic may still be being deleted.
    fn topic(&self, name: &str) -> String {
        format!("{}-{name}-{}", self.row.name, self.run)
    }

    /// Runs the observed client and returns its p99 latency in milliseconds.
    fn quiet(&self, name: &str) -> Result<f64> {
        let mut command = self.tools.command("produce", self.row, self.server);
        command.args(["--acks", "all", "--rate", RATE, "--topic", &self.topic(name), "--no-disk-probe"]);
        command.args(["--warmup", &self.warmup(), "--duration", &self.seconds()]);
        figure(&printed(start(&mut command)?)?, "latency/p99_ms")
    }

    /// Runs the observed client during a background load. Returns its p99 and the result of that load.
    fn beside(&self, name: &str, mut others: Child) -> Result<(f64, Value)> {
        std::thread::sleep(HEAD_START);
        let found = self.quiet(name);
        // An interrupted load prints its partial result and deletes its topic.
        let interrupted = shell::run(Command::new("kill").args(["-INT", &others.id().to_string()]));
        if interrupted.is_err() {
            let _ = others.kill();
        }
        let others = printed(others)?;
        Ok((found?, others))
    }

    fn connect(&self, duration: &str, options: &[&str]) -> Result<Child> {
        let mut command = self.tools.client("connect", self.row, self.server);
        command.args(["--json", "--no-disk-probe", "--warmup", "500ms", "--duration", duration]);
        start(command.args(options))
    }

    fn produce_greedily(&self, client_id: &str) -> Result<Child> {
        let mut command = self.tools.command("produce", self.row, self.server);
        command.args(["--topic", &self.topic(&format!("greedy-{client_id}")), "--no-disk-probe"]);
        command.args(["--queue", "10000", "--linger", "5ms", "--message-size", "1KiB"]);
        command.args(["--warmup", "500ms", "--duration", LONG, "-X", &format!("client.id={client_id}")]);
        start(&mut command)
    }
}

fn start(command: &mut Command) -> Result<Child> {
    command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().context("starting chronik-bench")
}

/// Returns a figure of a result's only stream.
fn figure(result: &Value, name: &str) -> Result<f64> {
    let found = result.pointer(&format!("/streams/0/{name}")).and_then(Value::as_f64);
    found.with_context(|| format!("chronik-bench printed no {name}"))
}
