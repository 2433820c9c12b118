//! `cargo xtask guard`: counts the instructions of the hot paths under valgrind, and checks them against limits in the
//! repository. Counts do not depend on machine load, so a regression is visible immediately. [`system_calls`] does the
//! same for the system calls of a real node.

mod atomics;
pub mod system_calls;

use crate::shell;
use anyhow::{Context, Result, bail};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::str::FromStr;

/// The limits file, with one line per path.
const LIMITS: &str = "tools/instruction-counts/limits.txt";
/// The ratio of a new limit to the measured count.
const HEADROOM: f64 = 1.10;
/// The function whose instructions are counted, including its callees.
const COUNTED: &str = "*chronik_instruction_counts::counted*";
/// Overhead limits: a path, its baseline, and the maximum overhead in percent.
const OVERHEAD_LIMITS: &[(&str, &str, f64)] = &[("request-with-acls", "request", 1.5)];
const MISSING: &str = "needs valgrind; run `sudo apt-get install valgrind`";

#[derive(clap::Args)]
pub struct Args {
    /// Writes the measured counts, with a margin, as the new limits.
    #[arg(long)]
    set: bool,
    /// A release build of chronik-instruction-counts (default: built from this workspace).
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
    /// Shows each path's atomic writes by function instead. They limit scaling across cores.
    #[arg(long, conflicts_with = "set")]
    atomics: bool,
    /// Counts the system calls of a chronik binary instead (default: a debug build of this workspace). Needs strace.
    #[arg(long, value_name = "BROKER", conflicts_with_all = ["binary", "atomics"])]
    system_calls: Option<Option<PathBuf>>,
}

/// The instruction count of one path.
struct Count {
    path: String,
    instructions: u64,
    limit: Option<u64>,
}

impl Count {
    fn is_within(&self) -> bool {
        self.limit.is_some_and(|limit| self.instructions <= limit)
    }

    fn line(&self) -> String {
        let verdict = match self.limit {
            None => format!("no limit in {LIMITS}; run `cargo xtask guard --set`"),
            Some(limit) if self.instructions > limit => format!("limit {limit}: EXCEEDED"),
            Some(limit) => format!("limit {limit}"),
        };
        format!("  {:16} {:>7} instructions   {verdict}", self.path, self.instructions)
    }
}

/// Prints the counts, and fails if a path exceeds its limit.
pub fn run(args: &Args) -> Result<()> {
    if let Some(broker) = &args.system_calls {
        return system_calls::run(broker.as_deref(), args.set);
    }
    if !shell::is_installed("valgrind") {
        bail!("{MISSING}");
    }
    if args.atomics {
        let binary = binary(args.binary.as_deref())?;
        return atomics::print(&binary, &paths(&binary)?);
    }
    let counts = count(args.binary.as_deref())?;
    if args.set {
        let path = shell::root()?.join(LIMITS);
        std::fs::write(&path, limits_text(&counts)).with_context(|| format!("writing {}", path.display()))?;
        counts.iter().for_each(|count| {
            shell::line(format_args!("  {:16} {:>7} instructions", count.path, count.instructions))
        });
        shell::line(format_args!("limits written to {LIMITS}"));
        return Ok(());
    }
    counts.iter().for_each(|count| shell::line(count.line()));
    if let Some(excess_overhead) = excess_overhead(&counts) {
        bail!("{excess_overhead}");
    }
    if counts.iter().any(|count| !count.is_within()) {
        bail!(
            "a hot path exceeds its instruction limit in {LIMITS}; find the cause with \
             `callgrind_annotate` on a run of chronik-instruction-counts, or run `cargo xtask guard \
             --set` if the increase is intended"
        );
    }
    Ok(())
}

/// Describes the first path that exceeds its overhead limit, if any.
fn excess_overhead(counts: &[Count]) -> Option<String> {
    let of = |path: &str| Some(counts.iter().find(|count| count.path == path)?.instructions as f64);
    OVERHEAD_LIMITS.iter().find_map(|(with, without, most)| {
        let more = (of(with)? / of(without)? - 1.0) * 100.0;
        (more > *most).then(|| {
            format!("{with} takes {more:.1} % more instructions than {without}; the limit is {most} %")
        })
    })
}

/// Returns the given chronik-instruction-counts binary, or builds one.
fn binary(given: Option<&Path>) -> Result<PathBuf> {
    match given {
        Some(binary) => Ok(binary.to_owned()),
        None => {
            Ok(shell::build_tool("release", "chronik-instruction-counts")?.join("chronik-instruction-counts"))
        }
    }
}

/// Returns the paths, each with its number of iterations per run.
fn paths(binary: &Path) -> Result<Vec<(String, u64)>> {
    let list = shell::output(Command::new(binary).arg("list"))?;
    let path = |line: &str| {
        let (path, iterations) = line.split_once(' ')?;
        Some((path.to_owned(), iterations.parse().ok()?))
    };
    list.lines()
        .map(|line| path(line).context("parsing the path list of chronik-instruction-counts"))
        .collect()
}

fn count(given: Option<&Path>) -> Result<Vec<Count>> {
    let binary = binary(given)?;
    let limits: BTreeMap<String, u64> = read_limits(LIMITS)?;
    let mut counts = Vec::new();
    for (path, iterations) in paths(&binary)? {
        let instructions = instructions(&binary, &path)?.div_ceil(iterations);
        let limit = limits.get(&path).copied();
        counts.push(Count { path, instructions, limit });
    }
    Ok(counts)
}

/// Returns the number of instructions in the measured section of one run.
fn instructions(binary: &Path, path: &str) -> Result<u64> {
    // The count is in valgrind's output, so the profile is discarded.
    let printed = callgrind(binary, path, Path::new("/dev/null"), &[])?;
    match collected(&printed) {
        Some(0) | None => {
            bail!(
                "valgrind counted no instructions in {COUNTED} of chronik-instruction-counts \
                 {path}:\n{printed}"
            )
        }
        Some(instructions) => Ok(instructions),
    }
}

/// Runs a path under callgrind, profiling its measured section, and returns valgrind's output.
fn callgrind(binary: &Path, path: &str, profile: &Path, options: &[&str]) -> Result<String> {
    let mut command = Command::new("valgrind");
    command.arg("--tool=callgrind").arg(format!("--toggle-collect={COUNTED}")).args(options);
    command.arg(format!("--callgrind-out-file={}", profile.display())).arg(binary).arg(path);
    let output = command
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("starting valgrind on {}", binary.display()))?;
    let printed = String::from_utf8_lossy(&output.stderr).into_owned();
    if !output.status.success() {
        bail!("valgrind on chronik-instruction-counts {path} exited with {}:\n{printed}", output.status);
    }
    Ok(printed)
}

/// Parses the number in the line `==PID== Collected : N`.
fn collected(printed: &str) -> Option<u64> {
    printed.lines().find_map(|line| line.split_once("Collected : ")?.1.trim().parse().ok())
}

/// Reads a file of the repository whose lines have a name and a limit.
fn read_limits<T: FromStr>(file: &str) -> Result<BTreeMap<String, T>> {
    let path = shell::root()?.join(file);
    let text = std::fs::read_to_string(&path).with_context(|| format!("reading {}", path.display()))?;
    parse_limits(&text).with_context(|| format!("parsing {file}"))
}

fn parse_limits<T: FromStr>(text: &str) -> Result<BTreeMap<String, T>> {
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines
        .map(|line| {
            let (name, limit) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
            let limit =
                limit.trim().parse::<T>().ok().with_context(|| format!("invalid limit in \"{line}\""))?;
            Ok((name.to_owned(), limit))
        })
        .collect()
}

fn limits_text(counts: &[Count]) -> String {
    let mut text = String::from(
        "# Instruction limit per iteration of each hot path (release profile, x86-64), about 10 % above \
         the measured count.\n# `cargo xtask guard` checks the limits; `cargo xtask guard --set` writes \
         this file.\n",
    );
    for Count { path, instructions, .. } in counts {
        let limit = (*instructions as f64 * HEADROOM / 10.0).ceil() as u64 * 10;
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{path:16} {limit}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_is_read_as_it_was_written() {
        let count = Count { path: "produce".to_owned(), instructions: 1_001, limit: None };
        let limits = parse_limits::<u64>(&limits_text(&[count])).unwrap();
        assert_eq!(limits.get("produce"), Some(&1_110));
        assert!(parse_limits::<u64>("produce many").is_err());
    }

    #[test]
    fn a_path_above_its_limit_or_without_one_is_not_within() {
        let count = |limit| Count { path: "produce".to_owned(), instructions: 100, limit };
        assert!(count(Some(100)).is_within());
        assert!(!count(Some(99)).is_within() && count(Some(99)).line().contains("EXCEEDED"));
        assert!(!count(None).is_within());
    }

    #[test]
    fn acl_overhead_is_limited() {
        let count = |path: &str, instructions| Count { path: path.to_owned(), instructions, limit: None };
        let excess_overhead =
            |with| excess_overhead(&[count("request", 1_000), count("request-with-acls", with)]);
        assert_eq!(excess_overhead(1_014), None);
        assert!(excess_overhead(1_020).unwrap().contains("2.0 % more"));
    }

    #[test]
    fn the_count_is_parsed_from_valgrind_output() {
        assert_eq!(collected("==7== \n==7== Events    : Ir\n==7== Collected : 123456\n"), Some(123_456));
        assert_eq!(collected("==7== nothing"), None);
    }
}
