//! `cargo xtask kerberos-compare`: compares `sasl.kerberos.principal.to.local.rules` with Apache Kafka's, on seeded
//! rules and principals.

use crate::apache_kafka::{self, KafkaDistribution};
use crate::shell;
use crate::test_build::TestBuild;
use anyhow::{Context, Result};
use std::path::PathBuf;
use std::process::Command;

/// The program that prints the cases with Kafka's results. Java runs it from source.
const GENERATOR: &str = "xtask/src/kerberos_compare/KafkaShortNames.java";
const CASES: &str = "20000";

/// Fails on a case with another result than Kafka's.
pub fn run() -> Result<()> {
    shell::run(test_command()?.arg("--nocapture"))
}

/// Writes the cases to a file, and returns the test command that applies Chronik's rules to them.
pub fn test_command() -> Result<Command> {
    let directory = std::env::var_os("CHRONIK_KAFKA").map(PathBuf::from);
    let mut java = apache_kafka::java_with_jars(&KafkaDistribution::fetch(directory.as_deref())?.libs());
    java.current_dir(shell::root()?).args([GENERATOR, CASES]);
    let cases = shell::target_dir()?.join("kafka-short-names.txt");
    std::fs::write(&cases, shell::output(&mut java)?).with_context(|| cases.display().to_string())?;
    let mut test = TestBuild::run()?.ignored_tests("crates/auth/tests/it", "kerberos::")?;
    test.env("KAFKA_SHORT_NAMES", &cases);
    Ok(test)
}
