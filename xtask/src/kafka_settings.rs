//! `cargo xtask kafka-settings`: compares the topic and broker settings with those of Apache Kafka: names, types,
//! ranges, defaults, and whether they can be altered.

use crate::apache_kafka::{self, KafkaDistribution};
use crate::shell;
use crate::test_build::TestBuild;
use anyhow::{Context, Result};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The program that prints Kafka's settings. Java runs it from source.
const LISTER: &str = "xtask/src/kafka_settings/ListSettings.java";

#[derive(clap::Args)]
pub struct Args {
    /// Directory of Kafka's jars, `libs` in its distribution (default: downloaded with Maven, to CHRONIK_KAFKA or
    /// to kafka in the target directory).
    #[arg(value_name = "LIBS")]
    libs: Option<PathBuf>,
}

/// Prints the differences, and fails on any that the tables in `crates/config` do not mark as intentional.
pub fn run(args: &Args) -> Result<()> {
    let mut test = test_command(args.libs.as_deref())?;
    shell::step("comparing the settings");
    shell::run(test.arg("--nocapture"))
}

/// Writes Kafka's settings to a file, and returns the test command that compares Chronik's with them.
pub fn test_command(libs: Option<&Path>) -> Result<Command> {
    let libs = match libs {
        Some(libs) => libs.canonicalize().with_context(|| format!("opening {}", libs.display()))?,
        None => {
            let directory = std::env::var_os("CHRONIK_KAFKA").map(PathBuf::from);
            KafkaDistribution::fetch(directory.as_deref())?.libs()
        }
    };
    shell::step("listing Kafka's settings");
    let mut java = apache_kafka::java_with_jars(&libs);
    java.current_dir(shell::root()?).arg(LISTER);
    let list = shell::target_dir()?.join("kafka-settings.tsv");
    std::fs::write(&list, shell::output(&mut java)?).with_context(|| list.display().to_string())?;
    let mut test = TestBuild::run()?.ignored_tests("crates/config/tests/it", "kafka::")?;
    test.env("KAFKA_SETTINGS", &list);
    Ok(test)
}
