//! chronik-response-compare: sends the same random sequences of requests (histories) to Chronik and Apache Kafka, and
//! compares the complete responses. `cargo xtask response-compare` starts both servers.

mod assignments;
mod departures;
mod differences;
mod lines;
mod namespace;
mod replay;
mod report;
mod requests;
mod server;
mod template;

use std::process::ExitCode;

use anyhow::Result;
use chronik_base::Random;
use chronik_kafka_comparison::{Arguments, exit_code};
use clap::Parser;
use replay::Replayer;
use report::{Example, Report};
use template::RequestTemplate;

/// Requests per history.
const LENGTH: usize = 30;

#[derive(Parser)]
#[command(name = "chronik-response-compare", about = "Compares the responses of Chronik and Apache Kafka")]
struct Args {
    #[command(flatten)]
    common: Arguments,
    /// Prints the report as JSON.
    #[arg(long)]
    json: bool,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    exit_code("response-compare", run(&Args::parse()).await)
}

/// Returns the number of kinds of differences.
async fn run(args: &Args) -> Result<usize> {
    let mut report = Report::new(args.common.seed());
    eprintln!("seed {0}: repeat these histories with --seed {0}", report.seed);
    let compared = compare(&args.common, &mut report).await;
    // Report the findings even if a server has crashed.
    if args.json {
        println!("{:#}", report.as_json());
    } else {
        print!("{report}");
    }
    compared.map(|()| report.findings.kinds())
}

async fn compare(args: &Arguments, report: &mut Report) -> Result<()> {
    let mut replayer = Replayer::open(&args.kafka, &args.chronik).await?;
    for round in 0..args.rounds {
        let seed = report.seed.wrapping_add(round);
        let history = requests::history(&mut Random::new(seed), LENGTH, &args.api);
        let history: Vec<&RequestTemplate> = history.iter().collect();
        let replayed = replayer.replay(&history).await?;
        report.histories += 1;
        report.requests += replayed.sent;
        for departure in replayed.on_purpose {
            report.on_purpose(departure);
        }
        let Some(found) = replayed.found else { continue };
        for kind in &found.kinds {
            if report.findings.count(kind) {
                eprintln!("history {seed}: {kind}");
                // Record the example before shrinking it, in case the request crashed a server.
                report.findings.add(kind.clone(), Example { seed, found: found.clone() });
                let shrunk = replayer.shrink(&history[..replayed.sent], found.clone(), kind).await?;
                report.findings.add(kind.clone(), Example { seed, found: shrunk });
            }
        }
    }
    Ok(())
}
