//! `cargo xtask link-test --benchmark`: starts Apache Kafka, and runs tests/clients/links/benchmark.py.

use crate::apache_kafka::{KafkaCluster, KafkaDistribution};
use crate::{maven, shell};
use anyhow::Result;
use std::path::{Path, PathBuf};
use std::process::Command;

const MIRROR_MAKER_VERSION: &str = "4.3.1";

/// Runs the benchmark at `percent` of its full size, by default with the release binary.
pub fn run(distribution: KafkaDistribution, binary: Option<&Path>, percent: u8) -> Result<()> {
    let broker = match binary {
        Some(binary) => std::path::absolute(binary)?,
        None => shell::build_broker("release")?.join("chronik"),
    };
    let jars = mirror_maker_jars()?;
    let version = distribution.version()?;
    let directory = shell::target_dir()?.join("link-test/benchmark");
    shell::remove_directory(&directory)?;
    shell::step(&format!("starting Apache Kafka {version}; all logs are in {}", directory.display()));
    let mut kafka = KafkaCluster::new(distribution, 1, &directory)?;
    kafka.start()?;

    shell::line(format_args!("Kafka {version}, MirrorMaker {MIRROR_MAKER_VERSION}, {percent}% size\n"));
    let mut script = Command::new(shell::root()?.join("tests/clients/links/benchmark.sh"));
    script.arg(percent.to_string()).env_remove("BOOTSTRAP").env("CHRONIK_BIN", broker);
    shell::run(script.env("CLIENT_JARS", jars).env("RUN_DIRECTORY", &directory))?;
    drop(kafka);
    shell::remove_directory(&directory)
}

fn mirror_maker_jars() -> Result<PathBuf> {
    let jars = shell::target_dir()?.join(format!("connect-mirror-{MIRROR_MAKER_VERSION}"));
    if !jars.is_dir() {
        let mirror_maker = ("org.apache.kafka", "connect-mirror", MIRROR_MAKER_VERSION);
        maven::download(&[mirror_maker, ("org.slf4j", "slf4j-simple", "1.7.36")], &jars)?;
    }
    Ok(jars)
}
