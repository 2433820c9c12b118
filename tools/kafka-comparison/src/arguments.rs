//! The arguments and exit codes of both programs.

use std::process::ExitCode;

use anyhow::Result;

/// The servers to compare, and the cases to run.
#[derive(clap::Args)]
pub struct Arguments {
    /// HOST:PORT of an Apache Kafka broker.
    #[arg(long)]
    pub kafka: String,
    /// HOST:PORT of a Chronik broker.
    #[arg(long)]
    pub chronik: String,
    /// Number of random cases.
    #[arg(long, default_value_t = 300)]
    pub rounds: u64,
    /// Random seed. The same seed generates the same cases.
    #[arg(long)]
    seed: Option<u64>,
    /// Compares only the APIs whose names contain this text.
    #[arg(long, default_value = "")]
    pub api: String,
}

impl Arguments {
    /// Returns the given seed, or a random one.
    pub fn seed(&self) -> u64 {
        self.seed.unwrap_or_else(|| chronik_base::random::u64() % 1_000_000)
    }
}

/// Returns the exit code for a number of kinds of differences. Any difference or error is a failure.
pub fn exit_code(program: &str, found: Result<usize>) -> ExitCode {
    match found {
        Ok(0) => ExitCode::SUCCESS,
        Ok(_) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{program}: {error:#}");
            ExitCode::FAILURE
        }
    }
}
