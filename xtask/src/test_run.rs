//! `cargo xtask test`: runs all test suites and prints a summary.
//!
//! The Rust tests and the client suites run side by side, because both wait much of the time. The simulators are built
//! meanwhile at the lowest priority, and run last.
//!
//! A test that this machine cannot run is skipped. A test with `#[ignore]` is not: it belongs to `--long`.

use crate::client_suites::{self, ClientSuite};
use crate::outcome::{self, Outcome};
use crate::rust_tests::RustTests;
use crate::test_build::TestBuild;
use crate::{demo, fallbacks, guard, long_tests, shell, simulate, toolchains};
use anyhow::{Result, bail};
use std::collections::BTreeSet;
use std::path::PathBuf;

/// The options that `--long` excludes. So must its own options, because clap drops a `requires` that has a conflict.
const NOT_WITH_LONG: [&str; 6] = ["fast", "only", "without", "clients", "release", "jobs"];

#[derive(clap::Args)]
pub struct Args {
    /// For quick iteration: runs only the Rust tests, with fewer property test cases.
    #[arg(long)]
    fast: bool,
    /// Runs only the Rust tests with this text in their full name, such as crates/log or cluster::.
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    #[arg(long, value_delimiter = ',', value_name = "TEXT", conflicts_with_all = ["without", "clients", "release"])]
    only: Vec<String>,
    /// Client suites to skip: a language (java, node, go, python, rust, kcat) or a single suite.
    #[arg(long, value_delimiter = ',', value_name = "NAME")]
    without: Vec<String>,
    /// Runs only client suites: the named suites or languages, or all of them.
    #[arg(long, value_delimiter = ',', value_name = "NAME", num_args = 0.., conflicts_with = "fast")]
    clients: Option<Vec<String>>,
    /// Runs the client suites against the release binary.
    #[arg(long, conflicts_with = "fast")]
    release: bool,
    /// Runs the checks that take too long for CI instead: the given parts or steps, or all of them. `list` names them.
    #[arg(long, value_delimiter = ',', value_name = "PART", num_args = 0..)]
    #[arg(conflicts_with_all = NOT_WITH_LONG)]
    long: Option<Vec<String>>,
    /// The seed of an earlier run of --long, to repeat its random choices (default: a new one).
    #[arg(long, requires = "long", conflicts_with_all = NOT_WITH_LONG)]
    seed: Option<u32>,
    /// The chronik binary for --long faults, which saves an optimised build.
    #[arg(long, requires = "long", conflicts_with_all = NOT_WITH_LONG, value_name = "PATH")]
    binary: Option<PathBuf>,
    /// The number of Rust tests that run at once (default: two for each core).
    #[arg(long, short, value_parser = clap::value_parser!(u16).range(1..=512))]
    jobs: Option<u16>,
    /// Fails if a test is skipped, for example because a tool is missing.
    #[arg(long)]
    no_skips: bool,
}

const RUST_TESTS: &str = "Rust tests";
const TINY_CAPACITIES: &str = "tiny capacities";

/// Property tests run this many cases with `--fast` (256 otherwise).
pub const FAST_PROPERTY_CASES: &str = "32";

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

/// Runs the tests. Returns an error if any failed, or with `--no-skips` if any was skipped.
pub fn run(args: &Args) -> Result<()> {
    let missing = toolchains::missing_for_build();
    if !missing.is_empty() {
        bail!("cannot build the tests:\n  {}", missing.join("\n  "));
    }
    let (outcomes, hint) = match &args.long {
        Some(names) if names.iter().any(|name| name == "list") => {
            shell::line(long_tests::list());
            return Ok(());
        }
        Some(names) => (long_tests::run(names, args.seed, args.binary.as_deref())?, None),
        None => (
            run_suites(args)?,
            Some("`cargo xtask test --long list` names the slow checks, which did not run"),
        ),
    };
    outcome::summary(&mut std::io::stdout().lock(), &outcomes, hint, args.no_skips)
}

fn run_suites(args: &Args) -> Result<Vec<Outcome>> {
    if args.fast || !args.only.is_empty() {
        return Ok(vec![rust_tests(args, &TestBuild::run()?)?]);
    }
    let mut suites = client_suites::find(&args.without, args.clients.as_deref())?;
    if args.clients.is_none() {
        suites.retain(|suite| !long_tests::has_suite(&suite.name));
    }
    announce_missing_toolchains(&suites);
    if args.clients.is_some() {
        let broker = if args.release { release_broker()? } else { TestBuild::run()?.broker()? };
        return Ok(client_suites::run_all(&suites, &broker));
    }
    let build = TestBuild::run()?;
    let broker = if args.release { release_broker()? } else { build.broker()? };
    Ok(std::thread::scope(|scope| {
        let simulators = scope.spawn(simulate::build_in_background);
        let clients = scope.spawn(|| client_suites::run_all(&suites, &broker));
        let mut outcomes = own_suites(args, &build);
        outcomes.extend(simulate::suite(shell::joined(simulators)));
        outcomes.extend(shell::joined(clients));
        outcomes
    }))
}

/// Runs the suites that need only the debug build.
fn own_suites(args: &Args, build: &TestBuild) -> Vec<Outcome> {
    let jobs = args.jobs.map(usize::from);
    vec![
        Outcome::of(RUST_TESTS, || rust_tests(args, build)),
        Outcome::of(TINY_CAPACITIES, || tiny_capacities(build, jobs)),
        Outcome::of(fallbacks::SUITE, || fallbacks::quick_suite(build, jobs)),
        Outcome::of(demo::CRASH_SUITE, || demo::crash_suite(&build.directory)),
        Outcome::of(guard::system_calls::SUITE, || guard::system_calls::suite(&build.broker()?)),
    ]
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

fn release_broker() -> Result<PathBuf> {
    Ok(shell::build_broker("release")?.join("chronik"))
}

/// Runs the unit, property and end-to-end tests.
fn rust_tests(args: &Args, build: &TestBuild) -> Result<Outcome> {
    let tests = RustTests {
        // A selection keeps the saved times of the whole run.
        name: if args.only.is_empty() { RUST_TESTS } else { "selected Rust tests" },
        only: &Vec::from_iter(args.only.iter().map(String::as_str)),
        without: if args.only.is_empty() {
            &[CLIENT_SUITE, long_tests::API_COST, long_tests::ROUTE_COST]
        } else {
            &[]
        },
        variables: Vec::from_iter(args.fast.then(|| ("PROPTEST_CASES", FAST_PROPERTY_CASES.into()))),
        jobs: args.jobs.map(usize::from),
        lists_binaries: true,
        ..RustTests::default()
    };
    tests.run(build)
}

fn tiny_capacities(build: &TestBuild, jobs: Option<usize>) -> Result<Outcome> {
    let tests = RustTests {
        name: TINY_CAPACITIES,
        only: &TINY_CAPACITY_TESTS,
        // These tests only check that the models detect injected bugs.
        without: &["mutants_in_callers", "an_omitted_step_is_detected"],
        variables: vec![("TINY_CAPACITIES", "1".into())],
        jobs,
        ..RustTests::default()
    };
    tests.run(build)
}
