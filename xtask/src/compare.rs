//! What the comparisons with a running Apache Kafka share: both servers, and the program that asks them.

use crate::bench::kafka::{Kafka, Peers};
use crate::bench::servers::Server;
use crate::shell;
use anyhow::{Context, Result};
use std::fs;
use std::path::PathBuf;
use std::process::Command;

#[derive(clap::Args)]
pub struct Comparison {
    /// How many random cases are tried.
    #[arg(long, default_value_t = 300)]
    rounds: u64,
    /// Repeats the cases of an earlier run, which printed its seed.
    #[arg(long)]
    seed: Option<u64>,
    /// Only APIs whose names hold this.
    #[arg(long, value_name = "NAME")]
    api: Option<String>,
    /// Folder with kafka-get.sh, kafka-up.sh and kafka-down.sh.
    #[arg(long, env = "CHRONIK_PEERS", default_value = "../shared/peers")]
    peers: PathBuf,
    /// Where Apache Kafka is, or is assembled (default: kafka in the target folder).
    #[arg(long, env = "CHRONIK_KAFKA")]
    kafka: Option<PathBuf>,
}

/// What a comparison needs, built.
pub struct Prepared {
    pub kafka: Kafka,
    /// The broker.
    pub chronik: PathBuf,
    /// An empty folder.
    pub folder: PathBuf,
    program: PathBuf,
}

impl Comparison {
    /// Builds the broker and the comparisons, of which `program` is one, and sets Apache Kafka up. Nothing is started
    /// yet.
    pub fn prepare(&self, program: &str, settings: impl IntoIterator<Item = String>) -> Result<Prepared> {
        let target = shell::target_dir()?;
        let place = self.kafka.clone().unwrap_or_else(|| target.join("kafka"));
        let peers = Peers::find(shell::root()?.join(&self.peers), place)?;
        let peers = peers.context("there is nothing to compare with")?;
        shell::step(&format!("building chronik and {program}"));
        shell::run(shell::cargo()?.args([
            "build",
            "--quiet",
            "-p",
            "chronik-cli",
            "-p",
            "chronik-kafka-comparison",
        ]))?;
        let folder = target.join(program);
        if folder.exists() {
            fs::remove_dir_all(&folder).with_context(|| format!("emptying {}", folder.display()))?;
        }
        fs::create_dir_all(&folder).with_context(|| format!("making {}", folder.display()))?;
        shell::step("starting Apache Kafka and Chronik");
        let binaries = target.join("debug");
        Ok(Prepared {
            kafka: Kafka::new(peers, 1, &folder)?.with(settings),
            chronik: binaries.join("chronik"),
            folder,
            program: binaries.join(program),
        })
    }

    /// The program that asks both servers.
    pub fn command(&self, prepared: &Prepared, chronik: &str) -> Command {
        let mut command = Command::new(&prepared.program);
        command.args(["--kafka", &prepared.kafka.bootstrap(), "--chronik", chronik]);
        command.args(["--rounds", &self.rounds.to_string()]);
        command.args(self.seed.iter().flat_map(|seed| ["--seed".to_owned(), seed.to_string()]));
        command.args(self.api.iter().flat_map(|api| ["--api", api]));
        command
    }
}
