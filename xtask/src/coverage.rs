//! `cargo xtask coverage`: reports the line coverage of the workspace's tests, by crate. No threshold is enforced.

use crate::{cargo_test, shell, test_run, toolchains};
use anyhow::{Context, Result, bail};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The version of cargo-llvm-cov to install if it is missing.
const LLVM_COV: &str = "cargo-llvm-cov@0.9.1";

#[derive(clap::Args)]
pub struct Args {
    /// Covers only these packages, and runs only their own tests.
    #[arg(long, short, value_name = "NAME")]
    package: Vec<String>,
}

/// Runs the unit and integration tests with instrumentation, and prints the line coverage by crate.
///
/// Writes the table, LLVM's summary and a page per file to `target/coverage/`. If a test failed, returns an error after
/// the report.
pub fn run(args: &Args) -> Result<()> {
    let missing = toolchains::missing_for_build();
    if !missing.is_empty() {
        bail!("missing toolchains:\n  {}", missing.join("\n  "));
    }
    find_llvm_tools()?;
    let program = llvm_cov()?;
    let folder = shell::target_dir()?.join("coverage");
    fs::create_dir_all(&folder).with_context(|| format!("creating {}", folder.display()))?;

    // Remove the profiles and binaries of earlier runs, which would distort the result.
    shell::run(command(&program, "clean")?.arg("--workspace"))?;
    let mut tests = command(&program, "test")?;
    tests.args(["--no-report", "--no-fail-fast", "--tests"]);
    if args.package.is_empty() {
        tests.arg("--workspace");
    }
    tests.args(args.package.iter().flat_map(|package| ["--package", package]));
    tests.args(["--", "--skip", test_run::CLIENT_SUITE]);
    let name = "unit, property and end to end, instrumented";
    let outcome = cargo_test::follow(name, tests.env("PROPTEST_CASES", test_run::FAST_PROPERTY_CASES))?;

    shell::step("reading the coverage profiles");
    let json = folder.join("lines.json");
    let mut report = command(&program, "report")?;
    // A broker that a test killed while writing its profile leaves a corrupt file.
    report.args(["--failure-mode", "all", "--json", "--summary-only", "--output-path"]).arg(&json);
    shell::run(&mut report)?;
    let mut pages = command(&program, "report")?;
    shell::run(pages.args(["--failure-mode", "all", "--html", "--output-dir"]).arg(&folder))?;

    let text = fs::read_to_string(&json).with_context(|| format!("reading {}", json.display()))?;
    let table = table(&by_crate(&text, &shell::root()?)?);
    let file = folder.join("crates.txt");
    fs::write(&file, &table).with_context(|| format!("writing {}", file.display()))?;
    shell::line(format_args!("\n{}", table.trim_end()));
    shell::line(format_args!(
        "{} tests passed, {} failed, {} skipped; coverage by line: {}",
        outcome.passed,
        outcome.failed,
        outcome.skipped,
        folder.join("html/index.html").display()
    ));
    if outcome.failed > 0 {
        bail!("{} tests failed; their output is above. {}", outcome.failed, outcome.note);
    }
    Ok(())
}

fn command(program: &Path, subcommand: &str) -> Result<Command> {
    let mut command = Command::new(program);
    command.current_dir(shell::root()?).args(["llvm-cov", subcommand]);
    Ok(command)
}

/// Finds cargo-llvm-cov on `PATH` or in the target directory, and installs it there if it is missing.
fn llvm_cov() -> Result<PathBuf> {
    if shell::is_installed("cargo-llvm-cov") {
        return Ok("cargo-llvm-cov".into());
    }
    let tools = shell::target_dir()?.join("tools");
    let program = tools.join("bin/cargo-llvm-cov");
    if !program.is_file() {
        shell::step(&format!("installing {LLVM_COV} into {}", tools.display()));
        shell::run(shell::cargo()?.args(["install", "--quiet", "--locked", LLVM_COV, "--root"]).arg(&tools))
            .context("failed to install cargo-llvm-cov; install it with `cargo install cargo-llvm-cov`")?;
    }
    Ok(program)
}

/// Installs the rustup component llvm-tools, which reads the profiles, if it is missing.
fn find_llvm_tools() -> Result<()> {
    if ["LLVM_COV", "LLVM_PROFDATA"].iter().all(|tool| std::env::var_os(tool).is_some()) {
        return Ok(());
    }
    let sysroot =
        shell::output(Command::new("rustc").current_dir(shell::root()?).args(["--print", "sysroot"]))?;
    let tools = Path::new(sysroot.trim()).join("lib/rustlib").join(shell::host()?).join("bin");
    let there = || ["llvm-cov", "llvm-profdata"].iter().all(|tool| tools.join(tool).is_file());
    if !there() && shell::is_installed("rustup") {
        shell::step("installing llvm-tools with rustup");
        // The result is checked below.
        let mut rustup = Command::new("rustup");
        rustup.current_dir(shell::root()?).args(["component", "add", "llvm-tools"]).status()?;
    }
    if !there() {
        bail!(
            "llvm-tools is missing (no llvm-cov and llvm-profdata in {}); install it with `rustup \
             component add llvm-tools`, or set LLVM_COV and LLVM_PROFDATA to programs of rustc's LLVM \
             version",
            tools.display()
        );
    }
    Ok(())
}

/// The per-file output of `llvm-cov export`.
#[derive(Deserialize)]
struct Export {
    data: Vec<Data>,
}

#[derive(Deserialize)]
struct Data {
    files: Vec<File>,
}

#[derive(Deserialize)]
struct File {
    filename: PathBuf,
    summary: Summary,
}

#[derive(Deserialize)]
struct Summary {
    lines: Lines,
}

/// The number of executable lines, and how many of them ran.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq)]
struct Lines {
    count: u64,
    covered: u64,
}

/// The message structs that `cargo xtask codegen` generates.
const GENERATED: &str = "crates/protocol/src/messages";

/// Sums the lines by crate directory. Generated code is counted separately.
fn by_crate(json: &str, root: &Path) -> Result<BTreeMap<String, Lines>> {
    let export: Export = serde_json::from_str(json).context("parsing the llvm-cov export")?;
    let mut crates = BTreeMap::<String, Lines>::new();
    for file in export.data.iter().flat_map(|data| &data.files) {
        let path = file.filename.strip_prefix(root).unwrap_or(&file.filename);
        let parts: Vec<_> = path.iter().map(|part| part.to_string_lossy()).collect();
        let folder = if parts.first().is_some_and(|part| part == "crates" || part == "tools") {
            parts.get(1)
        } else {
            parts.first()
        };
        let Some(folder) = folder else { continue };
        let generated = path.starts_with(GENERATED);
        let name = if generated { format!("{folder}, generated") } else { folder.to_string() };
        let lines = crates.entry(name).or_default();
        lines.count += file.summary.lines.count;
        lines.covered += file.summary.lines.covered;
    }
    Ok(crates)
}

fn table(crates: &BTreeMap<String, Lines>) -> String {
    let width = crates.keys().map(String::len).max().unwrap_or(0).max("crate".len());
    let mut all = Lines::default();
    let mut text = format!("{:width$}  {:>7} {:>7} {:>7}\n", "crate", "lines", "covered", "percent");
    let mut row = |name: &str, lines: Lines| {
        let percent = 100.0 * lines.covered as f64 / (lines.count as f64).max(1.0);
        // Writing to a `String` cannot fail.
        let _ = writeln!(text, "{name:width$}  {:>7} {:>7} {percent:>7.1}", lines.count, lines.covered);
    };
    for (name, lines) in crates {
        row(name, *lines);
        all.count += lines.count;
        all.covered += lines.covered;
    }
    row("all", all);
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXPORT: &str = r#"{"type":"llvm.coverage.json.export","version":"3.1.0","data":[{"totals":{},"files":[
        {"filename":"/w/crates/log/src/lib.rs","summary":{"lines":{"count":10,"covered":9,"percent":90.0}}},
        {"filename":"/w/crates/log/src/index.rs","summary":{"lines":{"count":30,"covered":21,"percent":70.0}}},
        {"filename":"/w/crates/protocol/src/messages/fetch.rs","summary":{"lines":{"count":5,"covered":0,"percent":0.0}}},
        {"filename":"/w/xtask/src/main.rs","summary":{"lines":{"count":5,"covered":0,"percent":0.0}}}]}]}"#;

    #[test]
    fn lines_are_added_up_by_crate() {
        let crates = by_crate(EXPORT, Path::new("/w")).unwrap();
        let found: Vec<_> =
            crates.iter().map(|(name, lines)| (name.as_str(), lines.count, lines.covered)).collect();
        assert_eq!(found, [("log", 40, 30), ("protocol, generated", 5, 0), ("xtask", 5, 0)]);
    }

    #[test]
    fn the_table_has_percentages_and_a_sum() {
        let table = table(&by_crate(EXPORT, Path::new("/w")).unwrap());
        let lines: Vec<Vec<&str>> = table.lines().map(|line| line.split_whitespace().collect()).collect();
        assert_eq!(lines[1], ["log", "40", "30", "75.0"]);
        assert_eq!(lines.last().unwrap(), &["all", "50", "30", "60.0"]);
    }
}
