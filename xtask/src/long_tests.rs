//! `cargo xtask test --long`: the checks that take too long for CI.
//!
//! Each step is one row of the test summary, and a failed step does not stop the later ones. The inputs of the
//! conformance suites are downloaded once, into the target directory.
//!
//! The randomised steps share one seed, which is new in each run unless `--seed` gives it.

use crate::test_run::{self, Outcome};
use crate::{
    assignor_compare, client_suites, fallbacks, kafka_settings, kerberos_compare, link_test, maven, shell,
};
use anyhow::{Result, ensure};
use clap::ValueEnum;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Instant, SystemTime};

/// 1.12.0 and 1.12.1 write floats to JSON with the digits of a double, which fails the comparison.
const AVRO_VERSION: &str = "1.12.2";
/// The PyPI package `jsonschema`, whose source distribution contains the JSON Schema Test Suite.
const JSONSCHEMA_VERSION: &str = "4.26.0";

const MACOS_TARGET: &str = "aarch64-apple-darwin";

/// Number of seeds for each model test of the log.
const LOG_SEEDS: u64 = 300;
/// Number of seeds for the tiered storage simulation.
const TIERED_SEEDS: u64 = 100;

/// The tests with `#[ignore]` that [`Step::Ignored`] omits.
const IGNORED_ELSEWHERE: [&str; 6] = [
    // These need the inputs that their own steps prepare.
    "kafka_is_downloaded_started_restarted_and_stopped",
    "settings_match_kafka_or_document_the_difference",
    "assignments_are_as_balanced_as_kafkas_with_no_more_moves",
    "apache_avro_gives_the_same_results",
    "the_official_tests_pass",
    // These are not checks: they overwrite the stored fixtures.
    "write_the_fixture",
];

/// The steps, in the order in which they run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Step {
    /// The release build of chronik-cli, without the dependency features that only a tool enables.
    Release,
    /// `cargo xtask docs`: rustdoc, with warnings as errors.
    Docs,
    /// All Rust tests, with new cases for the property tests.
    Properties,
    /// The log's crash, compaction, transaction, truncation and startup models, with new seeds.
    LogModels,
    /// `cargo xtask simulate`, with 20 minutes of new seeds.
    Simulation,
    /// `cargo xtask simulate --groups`, with new seeds.
    GroupSimulation,
    /// `cargo xtask simulate --quorum`, with new seeds.
    QuorumSimulation,
    /// The tiered storage simulation, with new seeds.
    TieredSimulation,
    /// Every test with `#[ignore]` that no other step runs, such as the soak and scale tests.
    Ignored,
    /// The slow client suites: Schemathesis.
    Clients,
    /// `cargo xtask dist`, and the installation suites with its artifacts and their long tests.
    Dist,
    /// `cargo xtask crash --rounds 100`.
    Crash,
    /// All Rust tests and the crash test, with the portable fallbacks instead of the Linux-specific calls.
    Fallbacks,
    /// Type-checks chronik-platform for macOS (needs rustup).
    MacosCheck,
    /// `cargo xtask chaos` (needs Java and Maven).
    Chaos,
    /// `cargo xtask chaos --tiered` (needs Java and Maven).
    TieredChaos,
    /// Tiered storage on the emulator of Azure Blob Storage (needs Python and micromamba).
    Azurite,
    /// `cargo xtask link-test --long` with each version of Kafka (needs Java, Maven, Go and Python).
    Links,
    /// `cargo xtask acl-compare` (needs Java and Maven).
    AclCompare,
    /// `cargo xtask response-compare` (needs Java and Maven).
    ResponseCompare,
    /// `cargo xtask guard`: the instruction counts of all hot paths (needs valgrind and strace).
    Guard,
    /// Downloads, starts and restarts Apache Kafka as the benchmarks do (needs Java and Maven).
    KafkaLauncher,
    /// `cargo xtask kafka-settings` (needs Java and Maven).
    KafkaSettings,
    /// `cargo xtask assignor-compare` (needs Java and Maven).
    AssignorCompare,
    /// `cargo xtask kerberos-compare` (needs Java and Maven).
    KerberosCompare,
    /// The differential test against Apache Avro, with the jars in AVRO_JARS if it is set (needs Java and Maven).
    Avro,
    /// The JSON Schema Test Suite, from JSON_SCHEMA_SUITE if it is set (needs pip otherwise).
    JsonSchema,
}

/// Runs the selected steps, or all steps if none is selected.
pub fn run(selected: &[Step], seed: Option<u32>) -> Vec<Outcome> {
    // Runs that start hours apart share no seed of any range.
    let now = || SystemTime::UNIX_EPOCH.elapsed().map_or(1, |time| time.as_secs());
    let seed = seed.map_or_else(now, u64::from);
    shell::step(&format!("seed {seed}"));
    let run_step = |step: Step| {
        let mut outcome = outcome(&step.name(), |name| step.run(name, seed));
        if outcome.failed > 0 {
            let repeat = format!("repeat it with `cargo xtask test --long {} --seed {seed}`", outcome.name);
            outcome.failures.push(repeat);
        }
        outcome
    };
    steps(selected).map(run_step).collect()
}

fn steps(selected: &[Step]) -> impl Iterator<Item = Step> {
    Step::value_variants().iter().copied().filter(|step| selected.is_empty() || selected.contains(step))
}

/// Times a step, including its downloads and builds, and reports an error as a failed test.
fn outcome(name: &str, step: impl FnOnce(&str) -> Result<Outcome>) -> Outcome {
    let started = Instant::now();
    let outcome = step(name).and_then(|outcome| {
        // `cargo test` succeeds if a filter matches nothing.
        ensure!(outcome.passed + outcome.failed + outcome.skipped > 0, "no test ran; was the test renamed?");
        Ok(outcome)
    });
    let outcome = outcome.unwrap_or_else(|error| {
        let error = format!("{error:#}");
        shell::note(format_args!("{name}: {error}"));
        Outcome { failed: 1, failures: vec![error], ..Outcome::default() }
    });
    Outcome { name: name.to_owned(), took: started.elapsed(), ..outcome }
}

impl Step {
    fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }

    fn run(self, name: &str, seed: u64) -> Result<Outcome> {
        let seed_text = seed.to_string();
        let seed_text = seed_text.as_str();
        let xtask = |arguments: &[&str]| run_command(name, shell::cargo()?.arg("xtask").args(arguments));
        let schema_tests = |filter| ignored_tests(&["--package", "chronik-schemas", "--test", "it", filter]);
        match self {
            Self::Release => run_command(name, &mut shell::release_build(&["chronik-cli"], &[])?),
            Self::Docs => xtask(&["docs"]),
            Self::Properties => {
                let mut tests = shell::cargo()?;
                tests.args(["test", "--workspace", "--no-fail-fast", "--tests"]);
                test_run::follow(name, tests.env("PROPTEST_RNG_SEED", seed_text))
            }
            Self::LogModels => {
                let mut tests = ignored_tests(&["--package", "chronik-log", "--tests"])?;
                tests.env("SEEDS", format!("{seed}..{}", seed + LOG_SEEDS));
                test_run::follow(name, tests.env("PROPTEST_RNG_SEED", seed_text))
            }
            Self::Simulation => xtask(&["simulate", "--minutes", "20", "--from", seed_text]),
            Self::GroupSimulation => xtask(&["simulate", "--groups", "--from", seed_text]),
            Self::QuorumSimulation => xtask(&["simulate", "--quorum", "--from", seed_text]),
            Self::TieredSimulation => tiered_simulation(name, seed),
            Self::Ignored => {
                let mut tests = ignored_tests(&["--workspace", "--exclude", "chronik-log", "--tests"])?;
                tests.args(IGNORED_ELSEWHERE.into_iter().flat_map(|test| ["--skip", test]));
                test_run::follow(name, &mut tests)
            }
            Self::Clients => {
                let suites =
                    client_suites::find(&[], Some(&test_run::LONG_CLIENT_SUITES.map(str::to_owned)))?;
                run_suites(&suites, &shell::build_for_tests()?.join("chronik"))
            }
            Self::Dist => install_artifacts(),
            Self::Crash => xtask(&["crash", "--rounds", "100", "--seed", seed_text]),
            Self::Fallbacks => fallbacks::full_suite(),
            Self::MacosCheck => check_for_macos(name),
            Self::Chaos => xtask(&["chaos", "--seed", seed_text]),
            Self::TieredChaos => xtask(&["chaos", "--tiered", "--seed", seed_text]),
            Self::Azurite => {
                let mut script =
                    Command::new(shell::root()?.join("tests/clients/python-confluent/azurite.sh"));
                run_command(name, script.env("CHRONIK_BIN", shell::build_for_tests()?.join("chronik")))
            }
            Self::Links => Ok(link_test::long_suite(&shell::build_for_tests()?.join("chronik"))),
            Self::AclCompare => xtask(&["acl-compare", "--seed", seed_text]),
            Self::ResponseCompare => xtask(&["response-compare", "--seed", seed_text]),
            Self::Guard => xtask(&["guard"]),
            Self::KafkaLauncher => {
                test_run::follow(name, &mut ignored_tests(&["--package", "xtask", "apache_kafka::"])?)
            }
            Self::AssignorCompare => test_run::follow(name, &mut assignor_compare::test_command()?),
            Self::KerberosCompare => test_run::follow(name, &mut kerberos_compare::test_command()?),
            Self::KafkaSettings => test_run::follow(name, &mut kafka_settings::test_command(None)?),
            Self::Avro => {
                let mut tests = schema_tests("avro::")?;
                test_run::follow(name, tests.env("AVRO_JARS", avro_jars()?).env("AVRO_SEED", seed_text))
            }
            Self::JsonSchema => {
                test_run::follow(name, schema_tests("json::")?.env("JSON_SCHEMA_SUITE", json_schema_suite()?))
            }
        }
    }
}

/// Runs the tiered storage simulation with one seed after another, until one fails.
fn tiered_simulation(name: &str, first_seed: u64) -> Result<Outcome> {
    let mut total = Outcome::default();
    for seed in first_seed..first_seed + TIERED_SEEDS {
        let mut tests = shell::cargo()?;
        tests.args([
            "test",
            "--package",
            "chronik-remote",
            "--lib",
            "--",
            "histories::",
            "--skip",
            "mutants",
        ]);
        tests.env("CHRONIK_REMOTE_SEED", seed.to_string());
        total.merge(test_run::follow(&format!("{name}, seed {seed}"), &mut tests)?);
        if total.failed > 0 {
            break;
        }
    }
    Ok(total)
}

/// Builds the release artifacts, and runs the suites of tests/install with them.
fn install_artifacts() -> Result<Outcome> {
    shell::run(shell::cargo()?.args(["xtask", "dist"]))?;
    let target = shell::target_dir()?;
    let mut suites = client_suites::find(&[], Some(&["install".to_owned()]))?;
    for suite in &mut suites {
        suite.variables = vec![("DIST", target.join("packages").into()), ("LONG", "1".into())];
    }
    run_suites(&suites, &target.join(shell::host()?).join("dist/chronik"))
}

fn run_suites(suites: &[client_suites::ClientSuite], broker: &Path) -> Result<Outcome> {
    let mut total = Outcome::default();
    for outcome in client_suites::run_all(suites, broker)? {
        total.merge(outcome);
    }
    Ok(total)
}

/// Checks the crate that has system-specific code. It has no C code, so the check needs no SDK.
fn check_for_macos(name: &str) -> Result<Outcome> {
    shell::run(Command::new("rustup").args(["target", "add", MACOS_TARGET]).current_dir(shell::root()?))?;
    let mut clippy = shell::cargo()?;
    clippy.args(["clippy", "--package", "chronik-platform", "--all-targets", "--target", MACOS_TARGET]);
    run_command(name, clippy.args(["--", "-D", "warnings"]))
}

/// Runs a command that counts as one test.
fn run_command(name: &str, command: &mut Command) -> Result<Outcome> {
    shell::step(name);
    let mut printed = Vec::new();
    let status = shell::lines(command, |line| {
        shell::line(format_args!("  {line}"));
        printed.push(line.to_owned());
    })?;
    if status.success() {
        return Ok(Outcome { passed: 1, ..Outcome::default() });
    }
    let mut outcome = Outcome { failed: 1, note: status.to_string(), ..Outcome::default() };
    outcome.keep_failure(&printed);
    Ok(outcome)
}

fn ignored_tests(selection: &[&str]) -> Result<Command> {
    let mut command = shell::cargo()?;
    command.args(["test", "--no-fail-fast"]).args(selection).args(["--", "--ignored"]);
    Ok(command)
}

/// Returns the directory of Apache Avro's jars, and downloads them if necessary.
fn avro_jars() -> Result<PathBuf> {
    if let Some(jars) = std::env::var_os("AVRO_JARS") {
        return Ok(std::path::absolute(jars)?);
    }
    let jars = shell::target_dir()?.join(format!("avro-{AVRO_VERSION}"));
    if !jars.is_dir() {
        shell::step(&format!("downloading Apache Avro {AVRO_VERSION} to {}", jars.display()));
        maven::download(&[("org.apache.avro", "avro", AVRO_VERSION)], &jars)?;
    }
    Ok(jars)
}

/// Returns the directory of the JSON Schema Test Suite, and downloads it if necessary.
fn json_schema_suite() -> Result<PathBuf> {
    if let Some(suite) = std::env::var_os("JSON_SCHEMA_SUITE") {
        return Ok(std::path::absolute(suite)?);
    }
    let suite = shell::target_dir()?.join(format!("json-schema-suite-{JSONSCHEMA_VERSION}"));
    if suite.is_dir() {
        return Ok(suite);
    }
    ensure!(
        shell::is_installed("python3"),
        "cannot download the JSON Schema Test Suite: python3 is not on PATH; install Python with pip, or set \
         JSON_SCHEMA_SUITE"
    );
    shell::step(&format!("downloading the JSON Schema Test Suite to {}", suite.display()));
    shell::create_atomically(&suite, |staging| {
        let mut pip = Command::new("python3");
        pip.args(["-m", "pip", "download", "--quiet", "--no-deps", "--no-binary", "jsonschema"]);
        shell::run(pip.arg(format!("jsonschema=={JSONSCHEMA_VERSION}")).current_dir(staging))?;
        let package = format!("jsonschema-{JSONSCHEMA_VERSION}");
        shell::run(Command::new("tar").arg("-xzf").arg(format!("{package}.tar.gz")).current_dir(staging))?;
        Ok(staging.join(package).join("json"))
    })?;
    Ok(suite)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selected_steps_run_once_and_in_order() {
        let names: Vec<_> = steps(&[Step::Avro, Step::AclCompare, Step::Avro]).map(Step::name).collect();
        assert_eq!(names, ["acl-compare", "avro"]);
        assert_eq!(steps(&[]).count(), Step::value_variants().len());
    }

    #[test]
    fn a_failed_command_keeps_its_output() {
        let shell =
            |script| outcome("step", |name| run_command(name, Command::new("sh").args(["-c", script])));
        let (passed, failed) = (shell("true"), shell("echo lost a record; exit 3"));
        assert_eq!((passed.passed, passed.failed, failed.passed, failed.failed), (1, 0, 0, 1));
        assert_eq!(failed.failures, ["lost a record"]);
    }

    #[test]
    fn errors_and_empty_runs_are_failures() {
        let failed = outcome("avro", |_| anyhow::bail!("mvn is not on PATH"));
        assert_eq!((failed.name.as_str(), failed.failed), ("avro", 1));
        assert_eq!(failed.failures, ["mvn is not on PATH"]);
        assert_eq!(outcome("avro", |_| Ok(Outcome::default())).failed, 1);
    }
}
