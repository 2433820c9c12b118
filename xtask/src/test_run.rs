//! `cargo xtask test`: runs all test suites and prints a summary.
//!
//! The end-to-end tests run first, beside only low-priority builds, because clusters are sensitive to CPU starvation.
//! The client suites mostly
//! wait for downloads and timeouts, so they run in parallel with the remaining suites.
//!
//! A test that this machine cannot run is a [`Skip`]. A test with `#[ignore]` is not: it belongs to `--long`.

use crate::client_suites::{self, ClientSuite};
use crate::shell::BackgroundBuild;
use crate::{demo, fallbacks, guard, link_test, long_tests, shell, simulate, toolchains};
use anyhow::{Context, Result, bail};
use chronik_node_launcher::SKIP_MARKER;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

#[derive(clap::Args, Default)]
pub struct Args {
    /// For quick iteration: skips the client suites and the crash test, and runs fewer property test cases.
    #[arg(long)]
    fast: bool,
    /// Client suites to skip: a language (java, node, go, python, rust, kcat) or a single suite.
    #[arg(long, value_delimiter = ',', value_name = "NAME")]
    without: Vec<String>,
    /// Runs only client suites: the named suites or languages, or all of them.
    #[arg(long, value_delimiter = ',', value_name = "NAME", num_args = 0.., conflicts_with = "fast")]
    clients: Option<Vec<String>>,
    /// Runs the client suites against the release binary.
    #[arg(long)]
    release: bool,
    /// Runs the checks that take too long for CI instead: the given steps, or all of them.
    #[arg(long, value_delimiter = ',', value_name = "STEP", num_args = 0..)]
    #[arg(conflicts_with_all = ["fast", "without", "clients", "release"])]
    long: Option<Vec<long_tests::Step>>,
    /// The seed of an earlier run of --long, to repeat its random choices (default: a new one).
    #[arg(long, requires = "long")]
    seed: Option<u32>,
    /// Fails if a test is skipped, for example because a tool is missing.
    #[arg(long)]
    no_skips: bool,
}

/// The packages that need an optimised build. Default features are off: optimising the whole broker takes ten minutes,
/// and counting its instructions takes only seconds.
const OPTIMISED: (&[&str], &[&str]) = (&["chronik-instruction-counts"], &["--no-default-features"]);

/// The slow installation suites. `--long dist` runs them with the real artifacts, and `--clients` with the debug binary.
const LONG_SUITES: [&str; 4] = ["install-chart", "install-image", "install-npm", "install-wheel"];

/// The slow client suites, which `--long clients` runs.
pub const LONG_CLIENT_SUITES: [&str; 1] = ["python-schemathesis"];

/// Property tests run this many cases with `--fast` (256 otherwise).
const FAST_PROPERTY_CASES: &str = "32";

/// Number of output lines per failure that the summary repeats.
const REPEATED_LINES: usize = 60;

/// Number of failed tests per suite that the end of the summary names.
const NAMED_FAILURES: usize = 3;

/// The name prefix of the tests in tools/chaos-harness that form a client suite.
pub const CLIENT_SUITE: &str = "rdkafka_";

/// The tests that run a second time with tiny internal capacities (`chronik_base::Capacity`): models, random
/// histories and clusters.
const TINY_CAPACITY_TESTS: [&str; 10] = [
    "_model::",
    "model_tests::",
    "the_model_holds",
    "histories::",
    "crashes::",
    "idle_producers::",
    "scrubber::",
    "promote::",
    "cluster::",
    "joining::",
];

/// A test that did not run on this machine.
#[derive(Debug, PartialEq, Eq)]
pub struct Skip {
    test: String,
    /// What is missing, and how to add it.
    reason: String,
}

impl Skip {
    /// Parses a line such as `SKIPPED test - reason`.
    pub fn parse(line: &str) -> Option<Self> {
        let text = line.strip_prefix(SKIP_MARKER)?;
        let (test, reason) = text.split_once(" - ").unwrap_or((text, "no reason was given"));
        // pytest adds this prefix.
        Some(Self { test: test.to_owned(), reason: reason.trim_start_matches("Skipped: ").to_owned() })
    }
}

/// The result of one suite.
#[derive(Default)]
pub struct Outcome {
    pub name: String,
    pub passed: u64,
    pub failed: u64,
    pub skipped: u64,
    /// The skipped tests, which the summary lists.
    pub skips: Vec<Skip>,
    /// Simulation seeds that passed. They are reported separately from the tests.
    pub seeds: u64,
    pub took: Duration,
    pub note: String,
    /// The last output lines of each failure, which the summary repeats.
    pub failures: Vec<String>,
}

impl Outcome {
    /// Returns the result of a suite that did not run. It counts as one skipped test.
    pub fn all_skipped(name: &str, reason: &str) -> Self {
        let skip = Skip { test: "all tests".to_owned(), reason: reason.to_owned() };
        Self { name: name.to_owned(), skipped: 1, skips: vec![skip], ..Self::default() }
    }

    /// Adds the tests of another result.
    pub fn merge(&mut self, other: Self) {
        self.passed += other.passed;
        self.failed += other.failed;
        self.skipped += other.skipped;
        self.skips.extend(other.skips);
        self.failures.extend(other.failures);
    }

    /// Saves the last output lines of a failure for the summary.
    pub fn keep_failure(&mut self, printed: &[String]) {
        let end = printed.len().saturating_sub(REPEATED_LINES);
        self.failures.extend_from_slice(&printed[end..]);
    }
}

/// Runs the tests. Returns an error if any failed, or with `--no-skips` if any was skipped.
pub fn run(args: &Args) -> Result<()> {
    let missing = toolchains::missing_for_build();
    if !missing.is_empty() {
        bail!("cannot build the tests:\n  {}", missing.join("\n  "));
    }
    let outcomes = match &args.long {
        Some(steps) => long_tests::run(steps, args.seed),
        None => run_suites(args)?,
    };
    summary(&mut std::io::stdout().lock(), &outcomes, args)
}

fn run_suites(args: &Args) -> Result<Vec<Outcome>> {
    if args.fast {
        // Build everything first, so that the end-to-end tests find the binary.
        shell::build_for_tests()?;
        return Ok(vec![unit_tests(true)?, end_to_end(true)?]);
    }
    let mut suites = client_suites::find(&args.without, args.clients.as_deref())?;
    if args.clients.is_none() {
        suites.retain(|suite| !LONG_SUITES.iter().chain(&LONG_CLIENT_SUITES).any(|long| *long == suite.name));
    }
    announce_missing_toolchains(&suites);
    if args.clients.is_some() {
        return client_suites::run_all(&suites, &broker(args.release)?);
    }
    let debug = shell::build_for_tests()?;
    let (packages, options) = OPTIMISED;
    let _builds = [shell::release_build(packages, options)?, simulate::build_command()?]
        .map(|build| BackgroundBuild::start(&build));
    let mut outcomes = vec![end_to_end(false)?, tiny_capacities()?, fallbacks::quick_suite(&debug)?];
    let broker = if args.release { broker(true)? } else { debug.join("chronik") };
    std::thread::scope(|scope| {
        let others = scope.spawn(|| {
            let mut outcomes =
                vec![unit_tests(false)?, documentation_examples()?, demo::crash_suite(&debug)?];
            outcomes.push(guard::system_calls::suite(&debug.join("chronik"))?);
            let binaries = shell::build_release_with(packages, options)?;

            outcomes.push(guard::suite(&binaries)?);
            outcomes.extend(simulate::suite()?);
            anyhow::Ok(outcomes)
        });
        let clients = client_suites::run_all(&suites, &broker);
        // It runs after the client suites, whose installs it reuses.
        let links = link_test::suite(&suites, &broker);
        outcomes.extend(others.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?);
        outcomes.extend(clients?);
        outcomes.push(links);
        anyhow::Ok(())
    })?;
    Ok(outcomes)
}

/// Names the missing toolchains before the long build, during which they can still be installed.
fn announce_missing_toolchains(suites: &[ClientSuite]) {
    let selected = suites.iter().filter(|suite| !suite.is_skipped);
    let missing: BTreeSet<String> =
        selected.filter_map(|suite| toolchains::missing_for_suite(&suite.name)).collect();
    if !missing.is_empty() {
        shell::note("the client suites of these toolchains will be skipped:");
        missing.iter().for_each(|line| shell::note(format_args!("  {line}")));
    }
}

fn broker(release: bool) -> Result<PathBuf> {
    let binaries = if release { shell::build_broker()? } else { shell::build_for_tests()? };
    let broker = binaries.join("chronik");
    if !broker.is_file() {
        bail!("the build did not produce {}", broker.display());
    }
    Ok(broker)
}

fn unit_tests(fast: bool) -> Result<Outcome> {
    cargo_test("unit and property", &["--lib", "--bins"], fast)
}

/// Runs the tests that drive whole crates and the binary through their public interfaces.
fn end_to_end(fast: bool) -> Result<Outcome> {
    cargo_test("end to end", &["--test", "*", "--", "--skip", CLIENT_SUITE], fast)
}

fn tiny_capacities() -> Result<Outcome> {
    let mut command = shell::cargo()?;
    command.args(["test", "--workspace", "--no-fail-fast", "--tests", "--"]).args(TINY_CAPACITY_TESTS);
    // These tests only check that the models detect injected bugs.
    command.args(["--skip", "mutants_in_callers", "--skip", "an_omitted_step_is_detected"]);
    command.env("TINY_CAPACITIES", "1");
    follow("tiny capacities", &mut command)
}

fn documentation_examples() -> Result<Outcome> {
    cargo_test("documentation examples", &["--doc"], false)
}

/// Runs `cargo test` on one kind of target.
fn cargo_test(name: &str, kind: &[&str], fast: bool) -> Result<Outcome> {
    let mut command = shell::cargo()?;
    command.args(["test", "--workspace", "--no-fail-fast"]).args(kind);
    follow(name, &mut if fast { with_fast_cases(command) } else { command })
}

/// Limits a command to the number of property test cases that `--fast` uses.
pub fn with_fast_cases(mut command: Command) -> Command {
    command.env("PROPTEST_CASES", FAST_PROPERTY_CASES);
    command
}

/// Runs a command with `cargo test` output, and prints a progress line per test binary.
pub fn follow(name: &str, command: &mut Command) -> Result<Outcome> {
    shell::step(name);
    let started = Instant::now();
    let mut reader = CargoTestReader::new(name);
    let status = shell::lines(command.env("CARGO_TERM_COLOR", "never"), |line| reader.line(line))?;
    reader.check_ended();
    let mut outcome = reader.outcome;
    outcome.took = started.elapsed();
    if !status.success() && outcome.failed == 0 {
        reader.buffered.iter().for_each(shell::line);
        outcome.keep_failure(&reader.buffered);
        outcome.failed = 1;
        outcome.note = format!("the tests exited with {status}");
    }
    Ok(outcome)
}

/// Parses `cargo test` output: counts results, shows progress, and buffers other lines in case of a failure.
struct CargoTestReader {
    outcome: Outcome,
    /// The output of the current test binary so far.
    buffered: Vec<String>,
    binary: String,
    /// Whether the current test binary has yet to report its result.
    is_running: bool,
    /// The skips of the current test binary, which counts them as passed.
    skips: Vec<Skip>,
    draws: bool,
}

impl CargoTestReader {
    fn new(name: &str) -> Self {
        Self {
            outcome: Outcome { name: name.to_owned(), ..Outcome::default() },
            buffered: Vec::new(),
            binary: String::new(),
            is_running: false,
            skips: Vec::new(),
            draws: shell::on_a_terminal(),
        }
    }

    fn line(&mut self, line: &str) {
        if let Some(binary) =
            line.trim_start().strip_prefix("Running ").or(line.trim_start().strip_prefix("Doc-tests "))
        {
            self.check_ended();
            self.is_running = true;
            binary.split(" (").next().unwrap_or(binary).clone_into(&mut self.binary);
            if let Some((_, path)) = binary.rsplit_once('/') {
                let crate_name = path.rsplit_once('-').map_or(path, |(name, _)| name);
                self.binary = format!("{crate_name}: {}", self.binary);
            }
            self.buffered.clear();
        } else if let Some(result) = line.strip_prefix("test result: ") {
            self.binary_done(result);
        } else if let Some(skip) = line.find(SKIP_MARKER).and_then(|start| Skip::parse(line.get(start..)?)) {
            // The marker may follow the unfinished line of another test.
            self.skips.push(skip);
        } else {
            if line.starts_with("test ") && self.draws {
                shell::draw(format_args!("  {}: {line}", self.binary));
            }
            self.buffered.push(line.to_owned());
        }
    }

    /// Counts a test binary that exited without a result, for example on a signal, as failed, and prints its output.
    fn check_ended(&mut self) {
        if std::mem::take(&mut self.is_running) {
            self.buffered.push(format!("  {}: exited without a result", self.binary));
            self.show_failure();
            self.outcome.failed += 1;
        }
    }

    fn show_failure(&mut self) {
        self.buffered.retain(|line| !(line.starts_with("test ") && line.ends_with(" ok")));
        self.buffered.iter().for_each(shell::line);
        self.outcome.keep_failure(&self.buffered);
    }

    fn binary_done(&mut self, result: &str) {
        self.is_running = false;
        let count = |what: &str| {
            result
                .split([';', '.'])
                .filter_map(|part| part.trim().strip_suffix(what))
                .find_map(|number| number.trim().parse::<u64>().ok())
                .unwrap_or(0)
        };
        let skipped = self.skips.len() as u64;
        let (passed, failed) = (count("passed").saturating_sub(skipped), count("failed"));
        self.outcome.passed += passed;
        self.outcome.failed += failed;
        self.outcome.skipped += skipped;
        self.outcome.skips.append(&mut self.skips);
        if self.draws {
            shell::draw("");
        }
        if failed > 0 {
            self.show_failure();
        }
        if passed + failed + skipped > 0 {
            shell::line(format_args!(
                "  {}: {passed} passed, {failed} failed, {skipped} skipped",
                self.binary
            ));
        }
        self.buffered.clear();
    }
}

fn summary(out: &mut impl Write, outcomes: &[Outcome], args: &Args) -> Result<()> {
    let width = outcomes.iter().map(|outcome| outcome.name.len()).max().unwrap_or(0);
    let (mut passed, mut failed, mut skipped) = (0, 0, 0);
    for outcome in outcomes.iter().filter(|outcome| !outcome.failures.is_empty()) {
        writeln!(out, "\nfailures in {}:", outcome.name)?;
        for line in &outcome.failures {
            writeln!(out, "  {line}")?;
        }
    }
    writeln!(out, "\n{:width$}  {:>7} {:>7} {:>8} {:>8}", "suite", "passed", "failed", "skipped", "seconds")?;
    for outcome in outcomes {
        let seconds = outcome.took.as_secs_f64();
        let line = format!(
            "{:width$}  {:>7} {:>7} {:>8} {seconds:>8.1}  {}",
            outcome.name, outcome.passed, outcome.failed, outcome.skipped, outcome.note
        );
        writeln!(out, "{}", line.trim_end())?;
        passed += outcome.passed;
        failed += outcome.failed;
        skipped += outcome.skipped;
    }
    let seeds: u64 = outcomes.iter().map(|outcome| outcome.seeds).sum();
    if seeds > 0 {
        writeln!(out, "{seeds} simulation seeds passed; each simulation run counts as one test")?;
    }
    list_skips(out, outcomes)?;
    // The end of a log may be all that a CI system keeps.
    let names_failure = |line: &&String| line.split_whitespace().any(|word| word.starts_with("FAIL"));
    for outcome in outcomes {
        for line in outcome.failures.iter().filter(names_failure).take(NAMED_FAILURES) {
            writeln!(out, "{}: {:.300}", outcome.name, line.trim())?;
        }
    }
    if args.long.is_none() {
        writeln!(out, "`cargo xtask test --long` runs the slow checks and the tests with #[ignore]")?;
    }
    writeln!(out, "{passed} passed, {failed} failed, {skipped} skipped").context("writing the summary")?;
    if failed > 0 {
        bail!("{failed} tests failed; their output is above");
    }
    if skipped > 0 && args.no_skips {
        bail!("{skipped} tests were skipped, which --no-skips forbids; their remedies are above");
    }
    Ok(())
}

/// Lists the skipped tests by reason.
fn list_skips(out: &mut impl Write, outcomes: &[Outcome]) -> Result<()> {
    let mut by_reason: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for outcome in outcomes {
        for skip in &outcome.skips {
            by_reason.entry(&skip.reason).or_default().push(format!("{}: {}", outcome.name, skip.test));
        }
    }
    for (reason, tests) in &by_reason {
        writeln!(out, "\nskipped: {reason}\n  {}", tests.join("\n  "))?;
    }
    if !by_reason.is_empty() {
        writeln!(out, "\nOn Debian or Ubuntu, `sudo .ci/install` installs the tools in one step.")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_of_cargo_test_are_added_up() {
        let mut reader = CargoTestReader::new("unit");
        for line in [
            "     Running unittests src/lib.rs (target/debug/deps/chronik_log-0123456789abcdef)",
            "test a ... SKIPPED c - needs root",
            "ok",
            "test result: ok. 12 passed; 0 failed; 1 ignored; 0 measured; 0 filtered out; finished in 0.02s",
            "     Running unittests src/lib.rs (target/debug/deps/chronik_base-0123456789abcdef)",
            "test b ... ok",
            "b has panicked",
            "test result: FAILED. 3 passed; 2 failed; 0 ignored; 0 measured; 0 filtered out; finished in 0.02s",
        ] {
            reader.line(line);
        }
        assert_eq!((reader.outcome.passed, reader.outcome.failed, reader.outcome.skipped), (14, 2, 1));
        assert_eq!(reader.outcome.skips, [Skip { test: "c".to_owned(), reason: "needs root".to_owned() }]);
        assert_eq!(
            reader.outcome.failures,
            ["b has panicked"],
            "only the failed binary, without its passing tests"
        );
        assert_eq!(reader.binary, "chronik_base: unittests src/lib.rs");
        for binary in ["a", "b"] {
            reader.line(&format!(
                "     Running tests/{binary}.rs (target/debug/deps/{binary}-0123456789abcdef)"
            ));
        }
        assert_eq!(reader.outcome.failed, 3, "a binary that exits without a result has failed");
    }

    #[test]
    fn a_skip_is_listed_with_its_remedy_and_fails_only_with_the_flag() {
        let outcomes = [Outcome::all_skipped("kcat", "needs kcat; install it")];
        for no_skips in [false, true] {
            let args = Args { no_skips, ..Args::default() };
            let mut out = Vec::new();
            assert_eq!(summary(&mut out, &outcomes, &args).is_err(), no_skips);
            let out = String::from_utf8(out).unwrap();
            assert!(out.contains("skipped: needs kcat; install it\n  kcat: all tests\n"), "{out}");
            assert!(out.ends_with("0 passed, 0 failed, 1 skipped\n"), "{out}");
        }
    }

    #[test]
    fn only_the_summary_line_of_pytest_is_a_skip() {
        let skip = Skip::parse("SKIPPED test_a.py::test_b - Skipped: needs minio").unwrap();
        assert_eq!((skip.test.as_str(), skip.reason.as_str()), ("test_a.py::test_b", "needs minio"));
        assert_eq!(Skip::parse("test_a.py::test_b SKIPPED (needs minio) [ 50%]"), None);
    }
}
