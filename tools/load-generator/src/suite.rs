//! `chronik-bench suite`: many runs against one broker, one after the other, each by this program in a
//! process of its own.

use crate::print;
use crate::run_queue::{LoadOutcome, LoadProcess, RunQueue};
use crate::security::SecurityArgs;
use crate::suite_plan::{BUILT_IN, Suite};
use crate::units::servers;
use anyhow::{Context, Result, bail};
use clap::Args;
use std::path::PathBuf;
use std::process::Command;

/// What `suite` takes.
#[derive(Args)]
#[command(after_help = "Examples:\n  \
    chronik-bench suite --list\n  \
    chronik-bench suite smoke --bootstrap-server localhost:9092\n  \
    chronik-bench suite my.toml --results results/ --fresh\n\n\
    A file has `common = [OPTION...]`, `rounds = 3` and for each run a `[[run]]` with `name`, `command` and `options = [...]`.\n\
    What is in the results already is not run again; `chronik-bench report DIR` makes a report of it.")]
pub struct SuiteArgs {
    /// A file (TOML), or the name of a suite that is built in.
    #[arg(value_name = "FILE", required_unless_present = "list")]
    suite: Option<String>,
    /// Names the suites that are built in, or the runs of FILE, and ends.
    #[arg(long)]
    list: bool,
    /// Broker addresses, HOST:PORT[,…].
    #[arg(long, default_value = "localhost:9092", value_parser = servers)]
    bootstrap_server: String,
    #[command(flatten)]
    security: SecurityArgs,
    /// Folder that the result files go to.
    #[arg(long, value_name = "DIR", default_value = "chronik-bench-results")]
    results: PathBuf,
    /// Runs again what is in the results already.
    #[arg(long)]
    fresh: bool,
}

/// Runs a suite. False where a run failed (exit code 1 of it: something was lost, corrupt, or not taken).
///
/// # Errors
/// No suite of that name, or a run could not be made at all.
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
    std::fs::create_dir_all(&args.results).with_context(|| format!("making {}", args.results.display()))?;
    let program = std::env::current_exe().context("finding this program")?;
    let (mut clean, mut not_run) = (true, Vec::new());
    let mut queue = RunQueue::new(turns.len(), |line| print::note(line));
    queue.rerun = args.fresh;
    for turn in &turns {
        let label = format!("{} round {}", turn.name, turn.round);
        let mut aborted = false;
        let outcome = queue.execute(&label, &turn.output, || {
            let mut command = Command::new(&program);
            command.args(&turn.arguments).args(args.security.as_flags());
            match LoadProcess::start(&mut command, &turn.output)?.wait()? {
                LoadOutcome::Passed => Ok("passed".to_owned()),
                LoadOutcome::Failed => {
                    clean = false;
                    Ok(format!("FAILED: see failures in {}", turn.output.display()))
                }
                LoadOutcome::Aborted(status) => {
                    aborted = true;
                    bail!("{label} ended with {status}; run the same command to resume")
                }
            }
        });
        match outcome {
            Err(error) if aborted => return Err(error),
            Err(_) => not_run.push(label),
            Ok(()) => {}
        }
    }
    if !not_run.is_empty() {
        bail!("could not run: {}", not_run.join(", "));
    }
    print::note(format_args!("results in {}", args.results.display()));
    Ok(clean)
}
