//! The result of a test suite, and the summary of a run.

use crate::{progress, shell};
use anyhow::{Context, Result, bail};
use chronik_node_launcher::SKIP_MARKER;
use std::collections::BTreeMap;
use std::io::Write;
use std::time::{Duration, Instant};

/// Number of output lines per failure that the summary repeats.
const REPEATED_LINES: usize = 60;

/// Number of failed tests per suite that the end of the summary names.
const NAMED_FAILURES: usize = 3;

/// A test that did not run on this machine.
#[derive(Debug, PartialEq, Eq)]
pub struct Skip {
    pub test: String,
    /// What is missing, and how to add it.
    pub reason: String,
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

    /// Times a suite and prints its line. An error counts as a failed test, so that the other suites still report.
    pub fn of(name: &str, suite: impl FnOnce() -> Result<Self>) -> Self {
        let started = Instant::now();
        let outcome = suite().unwrap_or_else(|error| {
            let mut outcome = Self::default();
            outcome.fail(&[format!("{error:#}")]);
            outcome
        });
        let outcome = Self { name: name.to_owned(), took: started.elapsed(), ..outcome };
        outcome.announce();
        outcome
    }

    /// Prints one line with the counts.
    pub fn announce(&self) {
        let Self { name, passed, failed, skipped, took, .. } = self;
        let verdict = match (failed, passed) {
            (1.., _) => "FAIL",
            (0, 0) => "skip",
            (0, 1..) => "ok  ",
        };
        let counts = [(passed, "passed"), (failed, "failed"), (skipped, "skipped")];
        let counts =
            counts.iter().filter(|(count, _)| **count > 0).map(|(count, what)| format!("{count} {what}"));
        let (clock, counts) = (progress::clock(), Vec::from_iter(counts).join(", "));
        shell::line(format_args!("{clock} {verdict} {name}: {counts} ({} s)", took.as_secs()));
    }

    /// Counts a failed test, prints its output, and saves the end of it for the summary.
    pub fn fail(&mut self, printed: &[String]) {
        self.failed += 1;
        shell::line(printed.join("\n"));
        self.keep_failure(printed);
    }

    /// Saves the last output lines of a failure for the summary.
    pub fn keep_failure(&mut self, printed: &[String]) {
        let end = printed.len().saturating_sub(REPEATED_LINES);
        self.failures.extend_from_slice(&printed[end..]);
    }
}

/// Prints the failures, a table and the totals. Fails if a test failed or, with `no_skips`, was skipped.
pub fn summary(out: &mut impl Write, outcomes: &[Outcome], hint: Option<&str>, no_skips: bool) -> Result<()> {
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
    for outcome in outcomes {
        for line in failed_tests(&outcome.failures).take(NAMED_FAILURES) {
            writeln!(out, "{}: {:.300}", outcome.name, line.trim())?;
        }
    }
    if let Some(hint) = hint {
        writeln!(out, "{hint}")?;
    }
    writeln!(out, "{passed} passed, {failed} failed, {skipped} skipped").context("writing the summary")?;
    if failed > 0 {
        bail!("{failed} tests failed; their output is above");
    }
    if skipped > 0 && no_skips {
        bail!("{skipped} tests were skipped, which --no-skips forbids; their remedies are above");
    }
    Ok(())
}

/// Returns the lines that name a failed test. A runner that starts such lines with `FAILED` also uses the word in others.
fn failed_tests(lines: &[String]) -> impl Iterator<Item = &String> {
    let has_list = lines.iter().any(|line| line.starts_with("FAILED "));
    lines.iter().filter(move |line| match has_list {
        true => line.starts_with("FAILED "),
        false => line.split_whitespace().any(|word| word.starts_with("FAIL")),
    })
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
    fn a_skip_is_listed_with_its_remedy_and_fails_only_with_the_flag() {
        let outcomes = [Outcome::all_skipped("kcat", "needs kcat; install it")];
        for no_skips in [false, true] {
            let mut out = Vec::new();
            assert_eq!(summary(&mut out, &outcomes, None, no_skips).is_err(), no_skips);
            let out = String::from_utf8(out).unwrap();
            assert!(out.contains("skipped: needs kcat; install it\n  kcat: all tests\n"), "{out}");
            assert!(out.ends_with("0 passed, 0 failed, 1 skipped\n"), "{out}");
        }
    }

    #[test]
    fn each_failed_test_is_named_once() {
        let rust =
            ["a --- FAILED", "test result: FAILED. 0 passed", "FAILED crates/log::a"].map(String::from);
        assert_eq!(Vec::from_iter(failed_tests(&rust)), ["FAILED crates/log::a"]);
        let go = ["=== RUN TestA", "--- FAIL: TestA"].map(String::from);
        assert_eq!(Vec::from_iter(failed_tests(&go)), ["--- FAIL: TestA"]);
    }

    #[test]
    fn only_the_summary_line_of_pytest_is_a_skip() {
        let skip = Skip::parse("SKIPPED test_a.py::test_b - Skipped: needs minio").unwrap();
        assert_eq!((skip.test.as_str(), skip.reason.as_str()), ("test_a.py::test_b", "needs minio"));
        assert_eq!(Skip::parse("test_a.py::test_b SKIPPED (needs minio) [ 50%]"), None);
    }
}
