//! How both programs are started, and how they end.

use std::process::ExitCode;

use anyhow::Result;

/// Which servers are compared, and with how many random cases.
#[derive(clap::Args)]
pub struct Arguments {
    /// HOST:PORT of an Apache Kafka.
    #[arg(long)]
    pub kafka: String,
    /// HOST:PORT of a Chronik.
    #[arg(long)]
    pub chronik: String,
    /// How many random cases are tried.
    #[arg(long, default_value_t = 300)]
    pub rounds: u64,
    /// Where the cases come from: the same seed makes the same ones.
    #[arg(long)]
    seed: Option<u64>,
    /// Only APIs whose names hold this.
    #[arg(long, default_value = "")]
    pub api: String,
}

impl Arguments {
    /// The seed that was given; without one, another each time.
    pub fn seed(&self) -> u64 {
        self.seed.unwrap_or_else(|| fastrand::u64(..1_000_000))
    }
}

/// How a program ends that has found so many kinds of differences: any of them is a failure, and so is an error.
pub fn ended(program: &str, found: Result<usize>) -> ExitCode {
    match found {
        Ok(0) => ExitCode::SUCCESS,
        Ok(_) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{program}: {error:#}");
            ExitCode::FAILURE
        }
    }
}
