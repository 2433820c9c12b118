//! Executes a sequence of benchmark runs, one result file each, and resumes where an earlier attempt stopped.
//!
//! This is the runner of both `chronik-bench suite` and `cargo xtask bench`. xtask includes this file by path,
//! so that it does not have to build librdkafka. Do not import other modules of the crate here.

use anyhow::{Context, Result, bail};
use serde_json::Value;
use std::fmt::Arguments;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Instant;

/// Returns the path of a result file: `NAME.ROUND.json`, or `NAME.SIDE.ROUND.json` if servers are compared.
pub fn result_path(directory: &Path, name: &str, side: Option<&str>, round: u32) -> PathBuf {
    let side = side.map(|side| format!(".{side}")).unwrap_or_default();
    directory.join(format!("{name}{side}.{round}.json"))
}

/// Returns whether the file holds the result of a run that was not interrupted and had no error.
pub fn is_complete(path: &Path) -> bool {
    let result = std::fs::read(path).ok().and_then(|bytes| serde_json::from_slice::<Value>(&bytes).ok());
    result.is_some_and(|result| {
        result.get("schema").is_some()
            && result.get("interrupted").and_then(Value::as_bool) != Some(true)
            && result.get("error").is_none_or(Value::is_null)
    })
}

/// Counts runs, skips those that are complete, and prints a progress line for each.
pub struct RunQueue {
    /// Repeat runs that are already complete.
    pub rerun: bool,
    /// No run starts after this time.
    pub deadline: Option<Instant>,
    position: usize,
    total: usize,
    print: fn(Arguments<'_>),
}

impl RunQueue {
    /// Creates a queue of `total` runs that reports progress through `print`.
    pub fn new(total: usize, print: fn(Arguments<'_>)) -> Self {
        Self { rerun: false, deadline: None, position: 0, total, print }
    }

    /// Calls `run`, which writes `output` and returns a summary, unless the run is skipped.
    ///
    /// # Errors
    /// Returns the error of `run`, after printing it. The caller may continue with the next run.
    pub fn execute(
        &mut self,
        label: &str,
        output: &Path,
        run: impl FnOnce() -> Result<String>,
    ) -> Result<()> {
        self.position += 1;
        let report = |status: &str| {
            (self.print)(format_args!("{:>4}/{} {label}: {status}", self.position, self.total))
        };
        if !self.rerun && is_complete(output) {
            report("already complete");
        } else if self.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            report("skipped: time limit reached");
        } else {
            let started = Instant::now();
            let summary = run().inspect_err(|error| report(&format!("could not run: {error:#}")))?;
            report(&format!("{summary} ({:.0} s)", started.elapsed().as_secs_f64()));
        }
        Ok(())
    }
}

/// A running `chronik-bench` load.
pub struct LoadProcess(Child);

/// How a load ended.
#[derive(Debug, PartialEq)]
pub enum LoadOutcome {
    /// Exit code 0.
    Passed,
    /// Exit code 1: messages were lost, corrupt or failed. The result file lists the failures.
    Failed,
    /// The process was killed by a signal or panicked.
    Aborted(ExitStatus),
}

impl LoadProcess {
    /// Starts a load that writes its result to `output`. The caller configures standard error.
    pub fn start(command: &mut Command, output: &Path) -> Result<Self> {
        command.arg("--output").arg(output).stdin(Stdio::null()).stdout(Stdio::null());
        command.spawn().map(Self).with_context(|| format!("starting {}", command.get_program().display()))
    }

    /// Waits for the load to end.
    ///
    /// # Errors
    /// The load could not run (exit code 2). The error includes its message if standard error was piped.
    pub fn wait(self) -> Result<LoadOutcome> {
        let output = self.0.wait_with_output().context("waiting for chronik-bench")?;
        match output.status.code() {
            Some(0) => Ok(LoadOutcome::Passed),
            Some(1) => Ok(LoadOutcome::Failed),
            Some(2) => {
                let stderr = String::from_utf8_lossy(&output.stderr);
                // clap prints the error first and a usage hint last; other errors are the last line.
                let message = stderr.lines().find(|line| line.starts_with("error: "));
                bail!("{}", message.or(stderr.lines().last()).unwrap_or("chronik-bench exited with code 2"))
            }
            _ => Ok(LoadOutcome::Aborted(output.status)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_incomplete_runs_are_repeated() {
        let path = std::env::temp_dir().join(format!("chronik-run-queue-{}.json", std::process::id()));
        let runs = |queue: &mut RunQueue| queue.execute("a", &path, || bail!("ran")).is_err();
        let mut queue = RunQueue::new(1, |_| {});
        assert!(runs(&mut queue));
        for incomplete in
            [r#"{"schema":"#, r#"{"schema":"s","interrupted":true}"#, r#"{"schema":"s","error":"e"}"#]
        {
            std::fs::write(&path, incomplete).unwrap();
            assert!(runs(&mut queue), "{incomplete}");
        }
        std::fs::write(&path, r#"{"schema":"s","interrupted":false}"#).unwrap();
        assert!(!runs(&mut queue));
        queue.rerun = true;
        assert!(runs(&mut queue));
        queue.deadline = Some(Instant::now());
        assert!(!runs(&mut queue));
        std::fs::remove_file(&path).unwrap();
    }

    #[test]
    fn exit_codes_map_to_outcomes() {
        let run = |script: &str| {
            let mut shell = Command::new("sh");
            LoadProcess::start(shell.args(["-c", script]).stderr(Stdio::piped()), Path::new("unused"))?.wait()
        };
        assert_eq!(run("exit 0").unwrap(), LoadOutcome::Passed);
        assert_eq!(run("exit 1").unwrap(), LoadOutcome::Failed);
        assert!(matches!(run("exit 101").unwrap(), LoadOutcome::Aborted(_)));
        let error = run("echo 'error: bad flag' >&2; echo 'try --help' >&2; exit 2").unwrap_err();
        assert_eq!(error.to_string(), "error: bad flag");
    }
}
