//! Runs the suites in tests/clients and tests/install. Each is a directory with a `run.sh` whose last line is
//! "N passed, N failed". It prints "SKIPPED test - reason" for each test that this machine cannot run.

use crate::outcome::{Outcome, Skip};
use crate::progress::Activity;
use crate::shell;
use crate::toolchains::language;
use anyhow::{Context, Result, bail};
use parking_lot::Mutex;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Number of languages tested in parallel. Installation waits on the network, and clients wait on timeouts.
const PARALLEL_LANGUAGES: usize = 2;

/// The directories of the suites, each with the prefix of their names.
const DIRECTORIES: [(&str, &str); 2] = [("tests/clients", ""), ("tests/install", "install-")];

/// A directory in tests/clients or tests/install.
pub struct ClientSuite {
    pub name: String,
    /// Skipped with `--without`.
    pub is_skipped: bool,
    /// Additional environment variables.
    pub variables: Vec<(&'static str, OsString)>,
    script: PathBuf,
}

/// Returns the suites, restricted to `only` if it is given. Suites named in `without` are marked as skipped.
pub fn find(without: &[String], only: Option<&[String]>) -> Result<Vec<ClientSuite>> {
    let mut suites = Vec::new();
    for (directory, prefix) in DIRECTORIES {
        for entry in
            fs::read_dir(shell::root()?.join(directory)).with_context(|| format!("listing {directory}"))?
        {
            let entry = entry?;
            let name = format!("{prefix}{}", entry.file_name().to_string_lossy());
            let script = entry.path().join("run.sh");
            if script.is_file() {
                suites.push(ClientSuite {
                    is_skipped: names(without, &name),
                    name,
                    variables: vec![],
                    script,
                });
            }
        }
    }
    suites.sort_by(|a, b| a.name.cmp(&b.name));
    for requested in without.iter().chain(only.unwrap_or_default()) {
        if !suites.iter().any(|suite| names(std::slice::from_ref(requested), &suite.name)) {
            let known: Vec<&str> = suites.iter().map(|suite| suite.name.as_str()).collect();
            bail!("unknown client suite {requested}; the suites are {}", known.join(", "));
        }
    }
    if let Some(only) = only.filter(|only| !only.is_empty()) {
        suites.retain(|suite| names(only, &suite.name));
    }
    Ok(suites)
}

/// Returns whether one of the names selects the suite or its language.
fn names(requested: &[String], suite: &str) -> bool {
    requested.iter().any(|name| name == suite || name == language(suite))
}

/// Runs the suites against a broker binary. Suites of one language share installed packages, so they run sequentially.
pub fn run_all(suites: &[ClientSuite], broker: &Path) -> Vec<Outcome> {
    let mut languages: Vec<&[ClientSuite]> =
        suites.chunk_by(|a, b| language(&a.name) == language(&b.name)).collect();
    // Languages are popped from the end, so the one with the most suites starts first and does not finish last.
    languages.sort_by_key(|suites| suites.len());
    let languages = Mutex::new(languages);
    let next = || languages.lock().pop();
    let lane = || -> Vec<Outcome> {
        std::iter::from_fn(next)
            .flatten()
            .map(|suite| Outcome::of(&suite.name, || suite.run(broker)))
            .collect()
    };
    let mut outcomes: Vec<Outcome> = std::thread::scope(|scope| {
        let lanes: Vec<_> = (0..PARALLEL_LANGUAGES).map(|_| scope.spawn(lane)).collect();
        lanes.into_iter().flat_map(shell::joined).collect()
    });
    outcomes.sort_by(|a, b| a.name.cmp(&b.name));
    outcomes
}

impl ClientSuite {
    /// Returns a suite that [`find`] does not list, because its caller must prepare servers for it.
    pub fn of_script(name: &str, script: PathBuf) -> Self {
        Self { name: name.to_owned(), is_skipped: false, variables: Vec::new(), script }
    }

    /// Runs the suite against a broker binary. Its output goes to `target/clients/NAME.log`, and is printed only if
    /// it fails. A skipped suite counts as one skipped test.
    pub fn run(&self, broker: &Path) -> Result<Outcome> {
        if self.is_skipped {
            return Ok(Outcome::all_skipped(&self.name, "excluded; run without --without"));
        }
        let _activity = Activity::start(&self.name);
        let installs = shell::target_dir()?.join("clients");
        fs::create_dir_all(&installs).with_context(|| format!("creating {}", installs.display()))?;
        let log_path = installs.join(format!("{}.log", self.name));
        let mut log = File::create(&log_path).with_context(|| format!("creating {}", log_path.display()))?;
        let (mut counts, mut printed) = (None, Vec::new());
        let mut command = Command::new(&self.script);
        shell::remove_package_variables(&mut command);
        command.env("CHRONIK_BIN", broker).env("CHRONIK_CLIENTS_DIR", &installs);
        command.env("XTASK", shell::target_dir()?.join("debug/xtask")).envs(self.variables.iter().cloned());
        let status = shell::lines(&mut command, |line| {
            // The lines are also kept in memory.
            let _ = writeln!(log, "{line}");
            counts = closing_line(line).or(counts);
            printed.push(line.to_owned());
        })?;
        let (passed, failed) = counts.unwrap_or((0, 0));
        let skips: Vec<Skip> = printed.iter().filter_map(|line| Skip::parse(line.trim_start())).collect();
        let mut outcome =
            Outcome { passed, failed, skipped: skips.len() as u64, skips, ..Outcome::default() };
        if counts.is_none() || (!status.success() && failed == 0) {
            outcome.failed += 1;
            outcome.note =
                format!("{} exited with {status} and reported no failure count", self.script.display());
        }
        if outcome.failed > 0 {
            printed.retain(|line| !is_passing_test(line));
            printed.push(format!("the whole output of {} is in {}", self.name, log_path.display()));
            shell::line(printed.join("\n"));
            outcome.keep_failure(&printed);
        }
        Ok(outcome)
    }
}

/// Returns whether a line only says that a test has started or passed, in the words of one of the test runners.
fn is_passing_test(line: &str) -> bool {
    let line = line.trim_start();
    ["ok ", "--- PASS: ", "=== "].iter().any(|start| line.starts_with(start))
        || line.contains(" PASSED ")
        || (line.starts_with("test ") && line.ends_with(" ok"))
}

/// Parses a line such as `12 passed, 0 failed`.
fn closing_line(line: &str) -> Option<(u64, u64)> {
    let (passed, rest) = line.trim().split_once(" passed, ")?;
    let failed =
        rest.strip_suffix(" failed").or_else(|| rest.split_once(" failed").map(|(failed, _)| failed))?;
    Some((passed.parse().ok()?, failed.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_closing_line_is_read_and_others_are_not() {
        assert_eq!(closing_line("12 passed, 3 failed"), Some((12, 3)));
        assert_eq!(closing_line("12 passed, 3 failed, 1 skipped"), Some((12, 3)));
        assert_eq!(closing_line("test x passed"), None);
    }

    #[test]
    fn a_failed_suite_omits_only_its_passing_tests() {
        for line in ["test_a.py::test_b PASSED [ 50%]", "  --- PASS: TestA (0.1s)", "ok a", "test a ... ok"] {
            assert!(is_passing_test(line), "{line}");
        }
        for line in [
            "test_a.py::test_b FAILED [ 50%]",
            "--- FAIL: TestA",
            "FAIL a",
            "test a ... FAILED",
            "==== FAILURES",
        ] {
            assert!(!is_passing_test(line), "{line}");
        }
    }

    #[test]
    fn a_failed_install_is_a_skip_with_its_reason_and_is_tried_again() {
        let installs = tempfile::tempdir().unwrap();
        let run = |install: &str| {
            let script = r#"source "$(dirname "$0")/../common.sh"; once "$0" -- sh -c "$1"; echo installed"#;
            let mut bash = Command::new("bash");
            bash.args(["-c", script]).arg(shell::root().unwrap().join("tests/clients/kcat/run.sh"));
            bash.arg(install).env("BOOTSTRAP", "unused").env("CHRONIK_CLIENTS_DIR", installs.path());
            let output = bash.output().unwrap();
            (output.status.success(), String::from_utf8(output.stdout).unwrap())
        };
        let (is_success, printed) = run("echo fetching; echo 'npm ERR! no headers'; exit 1");
        assert!(is_success && printed.ends_with("0 passed, 0 failed, 1 skipped\n"), "{printed}");
        let skip = printed.lines().find(|line| Skip::parse(line).is_some()).unwrap();
        assert!(skip.contains("could not be installed (npm ERR! no headers)"), "{skip}");
        assert!(!run("echo COMPILATION ERROR; exit 1").0);
        assert_eq!(run("true"), (true, "installed\n".to_owned()));
    }

    #[test]
    fn a_language_names_all_its_suites() {
        assert!(names(&["python".to_owned()], "python-confluent"));
        assert!(names(&["kcat".to_owned()], "kcat"));
        assert!(!names(&["java".to_owned()], "python-confluent"));
    }
}
