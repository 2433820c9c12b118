//! Runs tests with the portable fallbacks of chronik-platform forced, and checks that the tests used each of them.

use crate::harness::Harness;
use crate::outcome::Outcome;
use crate::rust_tests::RustTests;
use crate::test_build::TestBuild;
use crate::{demo, shell};
use anyhow::{Context, Result, ensure};
use std::fs;
use std::path::PathBuf;

pub const SUITE: &str = "portable fallbacks";

/// Forces the fallbacks in a debug build. Each process records the fallbacks that it uses in this directory.
const VARIABLE: &str = "PORTABLE_FALLBACKS";

/// The tests that CI runs a second time.
const QUICK_TESTS: &[&str] = &[
    // Storage on the real file system, and fetches from segments.
    "basics::",
    "after_a_failed_flush",
    "every_data_format_opens_completely",
    "a_kill_loses_nothing",
    "files_are_sent_whole",
    "a_file_that_is_too_short",
    "through_writebacks",
    // Replicas that catch up from segments.
    "files_and_memory_arrive",
    "a_node_that_is_still_copying",
    "a_leader_with_a_damaged_log_hands_over",
    // TLS, including a request that arrives in pieces.
    "replication_traffic_is_encrypted",
    "closed_after_the_authentication_timeout",
    // Limits, ports and process metrics.
    "too_few_descriptors",
    "an_address_in_use",
    "http_shares_the_port",
];

/// The fallbacks that a node uses only after a failed fsync or under a long load, so that only a unit test reaches them.
const UNIT_TESTED: &[&str] = &["evict_from_cache", "start_writeback"];

/// Runs a subset of the tests, and three rounds of the crash test.
pub fn quick_suite(build: &TestBuild, jobs: Option<usize>) -> Result<Outcome> {
    suite(build, RustTests { only: QUICK_TESTS, jobs, ..RustTests::default() }, 3)
}

/// Runs all Rust tests except `without`, and twenty rounds of the crash test.
pub fn full_suite(build: &TestBuild, without: &[&str]) -> Result<Outcome> {
    suite(build, RustTests { without, ..RustTests::default() }, 20)
}

fn suite(build: &TestBuild, tests: RustTests<'_>, crash_rounds: u64) -> Result<Outcome> {
    let uses = empty_directory()?;
    let variables = vec![(VARIABLE, uses.clone().into())];
    let mut outcome = RustTests { name: SUITE, variables, ..tests }.run(build)?;
    outcome.merge(demo::run_rounds(
        Harness::in_directory(&build.directory).command("crash").env(VARIABLE, &uses),
        crash_rounds,
    )?);

    // Other systems have only the fallbacks, and record nothing.
    if cfg!(target_os = "linux") {
        let source = fs::read_to_string(shell::root()?.join("crates/platform/src/lib.rs"))?;
        let recorded =
            fs::read_dir(&uses)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
        for function in unused(&source, &recorded.collect::<Result<Vec<_>>>()?)? {
            outcome.fail(&[format!(
                "no node used the fallback of {function}; add a test that does to xtask/src/fallbacks.rs"
            )]);
        }
    }
    Ok(outcome)
}

fn empty_directory() -> Result<PathBuf> {
    let directory = shell::target_dir()?.join("used-fallbacks");
    shell::remove_directory(&directory)?;
    fs::create_dir_all(&directory).with_context(|| format!("creating {}", directory.display()))?;
    Ok(directory)
}

/// Returns the functions of `source` that have a fallback, but no `PROGRAM.FUNCTION` among `recorded`.
fn unused<'a>(source: &'a str, recorded: &[String]) -> Result<Vec<&'a str>> {
    let calls = source.lines().filter_map(|line| line.trim_start().strip_prefix("dispatch!("));
    let mut functions: Vec<&str> = calls.filter_map(|call| call.split('(').next()).collect();
    ensure!(!functions.is_empty(), "crates/platform/src/lib.rs has no `dispatch!`; was the macro renamed?");
    for (program, used) in recorded.iter().filter_map(|name| name.rsplit_once('.')) {
        if program == "chronik" || UNIT_TESTED.contains(&used) {
            functions.retain(|function| *function != used);
        }
    }
    Ok(functions)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fallback_counts_only_if_a_node_used_it() {
        let source =
            "dispatch!(allocate(file))\n  dispatch!(send_file(a, b))\ndispatch!(evict_from_cache(file))";
        let recorded =
            ["chronik.allocate", "it-0123.send_file", "it-0123.evict_from_cache"].map(String::from);
        assert_eq!(unused(source, &recorded).unwrap(), ["send_file"]);
        assert_eq!(unused(source, &[]).unwrap().len(), 3);
        assert!(unused("fn allocate() {}", &recorded).is_err());
    }
}
