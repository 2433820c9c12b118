//! chronik-answer-compare: sends the same random requests to Chronik and to Apache Kafka, one after the other,
//! and compares their whole answers. `cargo xtask answer-compare` starts both.

mod both;
mod departures;
mod differences;
mod question;
mod questions;
mod report;
mod shown;
mod side;
mod world;

use std::process::ExitCode;

use anyhow::Result;
use both::Both;
use chronik_kafka_comparison::{Arguments, ended};
use clap::Parser;
use fastrand::Rng;
use question::Question;
use report::{Example, Report};

/// Requests in a history.
const LENGTH: usize = 30;

#[derive(Parser)]
#[command(name = "chronik-answer-compare", about = "Compares what Chronik and Apache Kafka answer")]
struct Args {
    #[command(flatten)]
    common: Arguments,
    /// Prints the report as JSON.
    #[arg(long)]
    json: bool,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    ended("answer-compare", run(&Args::parse()).await)
}

/// Gives how many kinds of differences there are.
async fn run(args: &Args) -> Result<usize> {
    let mut report = Report::new(args.common.seed());
    eprintln!("seed {0}: the same histories come with --seed {0}", report.seed);
    let compared = compare(&args.common, &mut report).await;
    // What was found counts, even if a server has ended meanwhile.
    if args.json {
        println!("{:#}", report.as_json());
    } else {
        print!("{report}");
    }
    compared.map(|()| report.findings.kinds())
}

async fn compare(args: &Arguments, report: &mut Report) -> Result<()> {
    let mut both = Both::open(&args.kafka, &args.chronik).await?;
    for round in 0..args.rounds {
        let seed = report.seed.wrapping_add(round);
        let history = questions::history(&mut Rng::with_seed(seed), LENGTH, &args.api);
        let history: Vec<&Question> = history.iter().collect();
        let replayed = both.replay(&history).await?;
        report.histories += 1;
        report.requests += replayed.asked;
        for departure in replayed.on_purpose {
            report.on_purpose(departure);
        }
        let Some(found) = replayed.found else { continue };
        for kind in &found.kinds {
            if report.findings.count(kind) {
                eprintln!("history {seed}: {kind}");
                // A server that ends by it answers no more, and then this is all that there is.
                report.findings.add(kind.clone(), Example { seed, found: found.clone() });
                let smallest = both.smallest(&history[..replayed.asked], found.clone(), kind).await?;
                report.findings.add(kind.clone(), Example { seed, found: smallest });
            }
        }
    }
    Ok(())
}
