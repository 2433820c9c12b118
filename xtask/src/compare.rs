//! Setup shared by the comparisons with Apache Kafka: both servers, and the program that sends them requests.

use crate::apache_kafka::{KafkaCluster, KafkaDistribution};
use crate::shell;
use crate::test_build::TestBuild;
use anyhow::{Context, Result};
use std::fs;
use std::path::PathBuf;
use std::process::Command;

#[derive(clap::Args)]
pub struct Comparison {
    /// Number of random cases.
    #[arg(long, default_value_t = 300)]
    rounds: u64,
    /// Seed printed by an earlier run, to repeat its cases.
    #[arg(long)]
    seed: Option<u64>,
    /// Compares only the APIs whose names contain NAME.
    #[arg(long, value_name = "NAME")]
    api: Option<String>,
    /// The chronik binary, such as the last release, to see whether a difference is new (default: the debug build).
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
    /// Directory that Apache Kafka is downloaded to (default: kafka in the target directory).
    #[arg(long, env = "CHRONIK_KAFKA")]
    kafka: Option<PathBuf>,
}

/// Settings for both servers: Kafka's heartbeat intervals, and assignments without delay.
const GROUP_SETTINGS: [(&str, &str); 10] = [
    ("group.consumer.heartbeat.interval.ms", "5000"),
    ("group.consumer.min.heartbeat.interval.ms", "5000"),
    ("group.consumer.assignment.interval.ms", "0"),
    ("group.share.heartbeat.interval.ms", "5000"),
    ("group.share.min.heartbeat.interval.ms", "5000"),
    ("group.share.assignment.interval.ms", "0"),
    ("group.streams.heartbeat.interval.ms", "5000"),
    ("group.streams.min.heartbeat.interval.ms", "5000"),
    ("group.streams.assignment.interval.ms", "0"),
    ("group.streams.initial.rebalance.delay.ms", "0"),
];

/// Returns the environment variables that give Chronik the group settings of the compared Kafka.
pub fn group_environment() -> impl Iterator<Item = (String, &'static str)> {
    let variable = |name: &str| format!("CHRONIK_{}", name.replace('.', "_").to_uppercase());
    GROUP_SETTINGS.into_iter().map(move |(name, value)| (variable(name), value))
}

/// The binaries and the Kafka cluster of a comparison.
pub struct ComparisonSetup {
    pub kafka: KafkaCluster,
    /// The broker binary.
    pub chronik: PathBuf,
    /// An empty working directory.
    pub directory: PathBuf,
    program: PathBuf,
}

impl Comparison {
    /// Builds the broker and the comparison `program`, and configures Apache Kafka. Starts nothing.
    pub fn prepare(
        &self,
        program: &str,
        settings: impl IntoIterator<Item = String>,
    ) -> Result<ComparisonSetup> {
        let given = self.binary.as_deref().map(|path| shell::given_program("--binary", "chronik", path));
        let given = given.transpose()?;
        let target = shell::target_dir()?;
        let distribution = KafkaDistribution::fetch(self.kafka.as_deref())?;
        let binaries = TestBuild::run()?.directory;
        let directory = target.join(program);
        if directory.exists() {
            fs::remove_dir_all(&directory).with_context(|| format!("removing {}", directory.display()))?;
        }
        fs::create_dir_all(&directory).with_context(|| format!("creating {}", directory.display()))?;
        shell::step("starting Apache Kafka and Chronik");
        let kafka = KafkaCluster::new(distribution, 1, &directory)?
            .with_client_metrics(&directory.join("plugins"))?
            .with_settings(GROUP_SETTINGS.map(|(name, value)| format!("{name}={value}")))
            .with_settings(settings);
        Ok(ComparisonSetup {
            kafka,
            chronik: given.unwrap_or_else(|| binaries.join("chronik")),
            directory,
            program: binaries.join(program),
        })
    }

    /// Returns the command that sends requests to both servers.
    pub fn command(&self, setup: &ComparisonSetup, chronik: &str) -> Command {
        let mut command = Command::new(&setup.program);
        command.args(["--kafka", &setup.kafka.bootstrap(), "--chronik", chronik]);
        command.args(["--rounds", &self.rounds.to_string()]);
        command.args(self.seed.iter().flat_map(|seed| ["--seed".to_owned(), seed.to_string()]));
        command.args(self.api.iter().flat_map(|api| ["--api", api]));
        command
    }
}
