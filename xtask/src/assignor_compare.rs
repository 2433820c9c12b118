//! `cargo xtask assignor-compare`: compares the balance and the moves of the group assignors with those of
//! Apache Kafka, on seeded rebalances.

use crate::apache_kafka::{self, KafkaDistribution};
use crate::shell;
use crate::test_build::TestBuild;
use anyhow::{Context, Result};
use std::path::PathBuf;
use std::process::Command;

/// The program that prints the cases with Kafka's assignments. Java runs it from source.
const GENERATOR: &str = "xtask/src/assignor_compare/KafkaAssignments.java";
/// The first 1,000 are of consumer groups, and the others of share groups.
const CASES: &str = "1500";

/// Prints the totals, and fails on a case in which Kafka does better.
pub fn run() -> Result<()> {
    let mut test = test_command()?;
    shell::step("comparing the assignments");
    shell::run(test.arg("--nocapture"))
}

/// Writes the cases to a file, and returns the test command that runs Chronik's assignors on them.
pub fn test_command() -> Result<Command> {
    let directory = std::env::var_os("CHRONIK_KAFKA").map(PathBuf::from);
    let libs = KafkaDistribution::fetch(directory.as_deref())?.libs();
    shell::step("running Kafka's assignors");
    let mut java = apache_kafka::java_with_jars(&libs);
    java.current_dir(shell::root()?).args([GENERATOR, CASES]);
    let cases = shell::target_dir()?.join("kafka-assignments.txt");
    std::fs::write(&cases, shell::output(&mut java)?).with_context(|| cases.display().to_string())?;
    let mut test = TestBuild::run()?.ignored_tests("crates/coordinator/tests/it", "assignors::")?;
    test.env("KAFKA_ASSIGNMENTS", &cases);
    Ok(test)
}
