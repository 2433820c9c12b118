//! `chronik-bench suite`: runs a sequence of loads against one broker, each in a child process.

use crate::print;
use crate::security::SecurityArgs;
use crate::suite_plan::{BUILT_IN, Suite};
use crate::units::servers;
use anyhow::{Context, Result, bail};
use clap::Args;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

/// Arguments of `suite`.
#[derive(Args)]
#[command(after_help = "Examples:\n  \
    chronik-bench suite --list\n  \
    chronik-bench suite smoke --bootstrap-server localhost:9092\n  \
    chronik-bench suite my.toml --results results/ --fresh\n\n\
    A file has `common = [OPTION...]`, `rounds = 3`, and a `[[run]]` with `name`, `command` and `options = [...]` for each run.\n\
    Complete runs are not repeated. `chronik-bench report DIR` generates a report from the results.")]
pub struct SuiteArgs {
    /// A TOML file, or the name of a built-in suite.
    #[arg(value_name = "FILE", required_unless_present = "list")]
    suite: Option<String>,
    /// Lists the built-in suites, or the runs of FILE, and exits.
    #[arg(long)]
    list: bool,
    /// Broker addresses, HOST:PORT[,…].
    #[arg(long, default_value = "localhost:9092", value_parser = servers)]
    bootstrap_server: String,
    #[command(flatten)]
    security: SecurityArgs,
    /// Directory for the result files.
    #[arg(long, value_name = "DIR", default_value = "chronik-bench-results")]
    results: PathBuf,
    /// Repeats runs that already have a result.
    #[arg(long)]
    fresh: bool,
}

/// Runs a suite. Returns false if a run lost, corrupted or failed to deliver messages (exit code 1).
///
/// # Errors
///
/// The suite does not exist, or a run could not run.
pub fn run(args: &SuiteArgs) -> Result<bool> {
    let Some(given) = &args.suite else {
        for (name, _) in BUILT_IN {
            print::line(format_args!("{name:10} {}", Suite::load(name)?.title));
        }
        return Ok(true);
    };
    let suite = Suite::load(given)?;
    let turns = suite.turns(&args.bootstrap_server, &args.results);
    if args.list {
        for run in &suite.runs {
            print::line(format_args!("{:24} {} {}", run.name, run.command, run.options.join(" ")));
        }
        return Ok(true);
    }
    std::fs::create_dir_all(&args.results).with_context(|| format!("creating {}", args.results.display()))?;
    let program = std::env::current_exe().context("locating the chronik-bench executable")?;
    let (mut clean, mut not_run) = (true, Vec::new());
    for (position, turn) in (1..).zip(&turns) {
        let label = format!("{} round {}", turn.name, turn.round);
        let report =
            |status: &str| print::note(format_args!("{position:>4}/{} {label}: {status}", turns.len()));
        if !args.fresh && is_complete(&turn.output) {
            report("already complete");
            continue;
        }
        let (mut command, started) = (Command::new(&program), Instant::now());
        command.args(&turn.arguments).args(args.security.as_flags()).arg("--output").arg(&turn.output);
        let status =
            command.stdin(Stdio::null()).stdout(Stdio::null()).status().context("starting chronik-bench")?;
        match status.code() {
            Some(0) => report(&format!("passed ({:.0} s)", started.elapsed().as_secs_f64())),
            Some(1) => {
                report(&format!("FAILED: see failures in {}", turn.output.display()));
                clean = false;
            }
            Some(2) => {
                report("could not run");
                not_run.push(label);
            }
            _ => bail!("{label} ended with {status}; run the same command to resume"),
        }
    }
    if !not_run.is_empty() {
        bail!("could not run: {}", not_run.join(", "));
    }
    print::note(format_args!("results in {}", args.results.display()));
    Ok(clean)
}

/// Returns whether the file holds the result of a run that was not interrupted.
fn is_complete(path: &Path) -> bool {
    let result = std::fs::read(path).ok().and_then(|bytes| serde_json::from_slice::<Value>(&bytes).ok());
    result.is_some_and(|result| result.get("schema").is_some() && result["interrupted"] != true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn torn_and_interrupted_results_are_incomplete() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (end, expected) in [("", false), ("true}", false), ("false}", true)] {
            std::fs::write(&file, format!(r#"{{"schema":"s","interrupted":{end}"#)).unwrap();
            assert_eq!(is_complete(file.path()), expected, "{end}");
        }
    }
}
