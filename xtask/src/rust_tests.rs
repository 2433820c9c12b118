//! Runs the Rust tests side by side, each in its own process.
//!
//! `cargo test` runs one binary at a time, with one test per core, although many tests only wait for their nodes.

use crate::outcome::{Outcome, Skip};
use crate::progress::Activity;
use crate::shell;
use crate::test_build::{TestBinary, TestBuild};
use anyhow::{Context, Result, ensure};
use chronik_node_launcher::SKIP_MARKER;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt::Write;
use std::io::{Read, Seek};
use std::process::{Child, Command, ExitStatus};
use std::time::{Duration, Instant};

/// The number of tests that run at once, for each core.
const JOBS_PER_CORE: usize = 2;
/// A test is killed after this long, unless it has `#[ignore]`.
const TIMEOUT: Duration = Duration::from_secs(900);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(50);

/// Which tests to run, and how.
#[derive(Default)]
pub struct RustTests<'a> {
    /// The name in the summary.
    pub name: &'a str,
    /// A test must have one of these in `BINARY::TEST`, unless there are none.
    pub only: &'a [&'a str],
    /// A test must have none of these.
    pub without: &'a [&'a str],
    /// Whether to run the tests with `#[ignore]` instead of the others. They run one at a time, because they are large.
    pub ignored: bool,
    pub variables: Vec<(&'static str, OsString)>,
    /// The number of tests that run at once (default: [`JOBS_PER_CORE`] for each core).
    pub jobs: Option<usize>,
    /// Whether to print a line for each test binary.
    pub lists_binaries: bool,
}

struct TestCase<'a> {
    binary: &'a TestBinary,
    name: String,
}

impl TestCase<'_> {
    fn id(&self) -> String {
        format!("{}::{}", self.binary.name, self.name)
    }
}

/// The state that the workers share.
#[derive(Default)]
struct Tally<'a> {
    /// For each binary's name, the number of unfinished tests and the results of the others.
    binaries: BTreeMap<&'a str, (usize, Outcome)>,
    times: Vec<(Duration, String)>,
}

impl RustTests<'_> {
    /// Runs the tests. Failures are printed as they occur, and the time of each test is saved in `target/test-times`.
    pub fn run(&self, build: &TestBuild) -> Result<Outcome> {
        let (activity, started) = (Activity::start(self.name), Instant::now());
        let cases = self.list(&build.tests)?;
        ensure!(
            !cases.is_empty(),
            "{}: no test has {} in its full name, which has the form crates/log::MODULE::TEST or crates/log/tests/it::MODULE::TEST",
            self.name,
            self.only.join(" or ")
        );
        let mut tally = Tally::default();
        cases.iter().for_each(|case| tally.binaries.entry(&case.binary.name).or_default().0 += 1);
        let (queue, tally) = (Mutex::new(cases.iter()), Mutex::new(tally));
        let next = || queue.lock().next();
        let work = || {
            while let Some(case) = next() {
                let outcome = self.run_one(case);
                let finished = self.record(&mut tally.lock(), case, outcome);
                activity.set(format!("{} {finished}/{}", self.name, cases.len()));
            }
        };
        std::thread::scope(|scope| (0..self.workers()).for_each(|_| drop(scope.spawn(work))));

        let Tally { binaries, times } = tally.into_inner();
        self.save_times(times)?;
        let mut total = Outcome { name: self.name.to_owned(), ..Outcome::default() };
        binaries.into_values().for_each(|(_, outcome)| total.merge(outcome));
        Ok(Outcome { took: started.elapsed(), ..total })
    }

    fn workers(&self) -> usize {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        self.jobs.unwrap_or(if self.ignored { 1 } else { JOBS_PER_CORE * cores })
    }

    fn list<'b>(&self, binaries: &'b [TestBinary]) -> Result<Vec<TestCase<'b>>> {
        let mut binaries = Vec::from_iter(binaries);
        // The slow tests are among the end-to-end ones, and must not be the last to start.
        binaries.sort_by_key(|binary| (!binary.is_end_to_end, &binary.name));
        let mut cases = Vec::new();
        for binary in binaries {
            let names = |options: &[&str]| -> Result<Vec<String>> {
                let list =
                    shell::output(self.command(binary).args(["--list", "--format", "terse"]).args(options))?;
                Ok(list.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect())
            };
            let ignored = names(&["--ignored"])?;
            let names = names(&[])?.into_iter().filter(|name| ignored.contains(name) == self.ignored);
            cases.extend(names.map(|name| TestCase { binary, name }).filter(|case| self.selects(&case.id())));
        }
        Ok(cases)
    }

    fn selects(&self, id: &str) -> bool {
        let has = |parts: &[&str]| parts.iter().any(|part| id.contains(part));
        (self.only.is_empty() || has(self.only)) && !has(self.without)
    }

    fn command(&self, binary: &TestBinary) -> Command {
        let mut command = binary.command();
        command.envs(self.variables.iter().cloned());
        command
    }

    fn run_one(&self, case: &TestCase<'_>) -> Outcome {
        let started = Instant::now();
        let mut outcome = Outcome::default();
        let (problem, printed) = match self.execute(case) {
            Ok((Some(status), printed)) => (problem(status, &printed), printed),
            Ok((None, printed)) => (Some(format!("killed after {} s", TIMEOUT.as_secs())), printed),
            Err(error) => (Some(format!("{error:#}")), String::new()),
        };
        let skip = printed.lines().find_map(|line| Skip::parse(line.get(line.find(SKIP_MARKER)?..)?));
        match (problem, skip) {
            (Some(problem), _) => {
                let variables =
                    self.variables.iter().map(|(name, value)| format!("{name}={} ", value.display()));
                let (id, variables) = (case.id(), variables.collect::<String>());
                let mut lines: Vec<String> =
                    printed.lines().filter(|line| !line.is_empty()).map(str::to_owned).collect();
                lines.push(format!("FAILED {id}: {problem}"));
                if !self.ignored {
                    lines.push(format!("repeat it with `{variables}cargo xtask test --only {id}`"));
                }
                outcome.fail(&lines);
            }
            (None, Some(skip)) => (outcome.skipped, outcome.skips) = (1, vec![skip]),
            (None, None) => outcome.passed = 1,
        }
        Outcome { took: started.elapsed(), ..outcome }
    }

    /// Returns a test's exit status, or `None` after a timeout, and its output.
    fn execute(&self, case: &TestCase<'_>) -> Result<(Option<ExitStatus>, String)> {
        // A pipe would stay open for as long as a process that the test has left behind.
        let mut output = tempfile::tempfile().context("creating a file for the output")?;
        let mut command = self.command(case.binary);
        command.args(["--exact", &case.name, "--include-ignored", "--quiet"]);
        let child = command.stdout(output.try_clone()?).stderr(output.try_clone()?).spawn();
        let status = wait(
            &mut child.context("starting the test")?,
            if self.ignored { Duration::MAX } else { TIMEOUT },
        )?;
        let mut printed = Vec::new();
        output.rewind().and_then(|()| output.read_to_end(&mut printed)).context("reading the output")?;
        Ok((status, String::from_utf8_lossy(&printed).into_owned()))
    }

    /// Returns the number of finished tests.
    fn record<'b>(&self, tally: &mut Tally<'b>, case: &TestCase<'b>, outcome: Outcome) -> usize {
        tally.times.push((outcome.took, case.id()));
        let (unfinished, total) = tally.binaries.entry(&case.binary.name).or_default();
        *unfinished -= 1;
        total.took += outcome.took;
        total.merge(outcome);
        if *unfinished == 0 && self.lists_binaries {
            total.name.clone_from(&case.binary.name);
            total.announce();
        }
        tally.times.len()
    }

    fn save_times(&self, mut times: Vec<(Duration, String)>) -> Result<()> {
        times.sort_by(|a, b| b.cmp(a));
        let mut text = String::new();
        for (took, id) in times {
            writeln!(text, "{:.2}\t{id}", took.as_secs_f64())?;
        }
        shell::write(
            &shell::target_dir()?.join(format!("test-times/{}.tsv", self.name.replace(' ', "-"))),
            &text,
        )
    }
}

/// Describes why a test has not passed. The code under test can end the process with status 0.
fn problem(status: ExitStatus, printed: &str) -> Option<String> {
    match (status.success(), printed.contains("test result: ok. 1 passed")) {
        (true, true) => None,
        (true, false) => Some("exited without a result".to_owned()),
        (false, _) => Some(status.to_string()),
    }
}

/// Waits for a process. Kills it and returns `None` after `timeout`.
fn wait(child: &mut Child, timeout: Duration) -> Result<Option<ExitStatus>> {
    let started = Instant::now();
    while started.elapsed() < timeout {
        if let Some(status) = child.try_wait()? {
            return Ok(Some(status));
        }
        std::thread::sleep((started.elapsed() / 4).clamp(Duration::from_millis(1), POLL_INTERVAL_MAX));
    }
    child.kill()?;
    child.wait()?;
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a shell script in place of a test binary, as the test `case`.
    fn outcome_of(script: &str) -> Outcome {
        let directory = tempfile::tempdir().unwrap();
        // The first argument is `--exact`, which no shell takes for a script.
        let path = directory.path().join("harness");
        let write = format!("cat >{0} <<'END'\n#!/bin/sh\n{script}\nEND\nchmod +x {0}", path.display());
        assert!(Command::new("sh").args(["-c", &write]).status().unwrap().success());
        let package_directory = directory.path().to_owned();
        let binary =
            TestBinary { path, package_directory, name: "crates/a".to_owned(), is_end_to_end: false };
        RustTests::default().run_one(&TestCase { binary: &binary, name: "case".to_owned() })
    }

    #[test]
    fn a_test_passes_only_with_a_result_and_status_0() {
        let counts = |script: &str| {
            let Outcome { passed, failed, skipped, .. } = outcome_of(script);
            (passed, failed, skipped)
        };
        let ok = "echo 'test result: ok. 1 passed; 0 failed'";
        assert_eq!(counts(ok), (1, 0, 0));
        assert_eq!(counts(&format!("echo 'SKIPPED case - needs root' >&2; {ok}")), (0, 0, 1));
        for script in ["exit 0", "echo 'test result: ok. 0 passed'", &format!("{ok}; exit 1"), "kill -9 $$"] {
            assert_eq!(counts(script), (0, 1, 0), "{script}");
        }
    }

    #[test]
    fn a_failure_has_its_output_and_the_command_that_repeats_it() {
        assert_eq!(
            outcome_of("echo lost a record; exit 101").failures,
            [
                "lost a record",
                "FAILED crates/a::case: exit status: 101",
                "repeat it with `cargo xtask test --only crates/a::case`"
            ]
        );
    }

    #[test]
    fn a_test_that_hangs_is_killed() {
        let mut child = Command::new("sleep").arg("600").spawn().unwrap();
        assert_eq!(wait(&mut child, Duration::from_millis(10)).unwrap(), None);
        assert!(child.try_wait().unwrap().is_some());
    }

    #[test]
    fn an_empty_selection_shows_the_form_of_a_name() {
        let tests = RustTests { only: &["docs.rs"], ..RustTests::default() };
        let error = tests.run(&TestBuild { directory: "target".into(), tests: Vec::new() }).err().unwrap();
        assert!(
            error.to_string().contains("no test has docs.rs in its full name, which has the form crates/")
        );
    }

    #[test]
    fn tests_are_selected_by_crate_or_name() {
        let tests =
            RustTests { only: &["crates/log", "cluster::"], without: &["soak"], ..RustTests::default() };
        assert!(tests.selects("crates/log::a") && tests.selects("crates/cli/tests/node::cluster::b"));
        assert!(!tests.selects("crates/meta::a") && !tests.selects("crates/log::soak"));
    }
}
