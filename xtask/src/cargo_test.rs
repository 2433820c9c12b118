//! Follows the output of `cargo test` or of one test binary.

use crate::outcome::{Outcome, Skip};
use crate::shell;
use anyhow::Result;
use chronik_node_launcher::SKIP_MARKER;
use std::process::Command;
use std::time::Instant;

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
            binary: name.to_owned(),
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
}
