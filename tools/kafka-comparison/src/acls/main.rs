//! chronik-acl-compare: asks Chronik and Apache Kafka the same, as the same users, under the same access
//! control lists, and compares who may do and see what. `cargo xtask acl-compare` starts both.

mod case;
mod cases;
mod findings;
mod lists;
mod side;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::Result;
use case::{Case, Seen};
use chronik_access::ScramMechanism;
use chronik_auth::{Mechanism, Secret};
use chronik_kafka_comparison::{Arguments, ended};
use clap::Parser;
use fastrand::Rng;
use findings::{Example, Findings, Kind, compare};
use lists::Lists;
use side::{ADMIN, Door, Side, USERS};

/// How long a server may take to act on new lists in all its parts. A difference that is gone by then is
/// none.
const SETTLES_WITHIN: Duration = Duration::from_millis(50);

#[derive(Parser)]
#[command(
    name = "chronik-acl-compare",
    about = "Compares what access control lists mean to Chronik and to Apache Kafka"
)]
struct Args {
    // In Kafka, the users admin, alice and bob sign in with PLAIN; in Chronik, admin does with SCRAM-SHA-256.
    #[command(flatten)]
    common: Arguments,
    /// The password of every user.
    #[arg(long)]
    password: String,
}

/// Who asks what.
#[derive(Clone, Copy)]
struct Question<'a> {
    user: &'static str,
    case: &'a Case,
    version: i16,
}

struct Both {
    kafka: Side,
    chronik: Side,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    ended("acl-compare", run(&Args::parse()).await)
}

/// Gives how many kinds of differences there are.
async fn run(Args { common: args, password }: &Args) -> Result<usize> {
    let seed = args.seed();
    println!("seed {seed}: the same lists come with --seed {seed}");
    let password = Secret::from(password.as_str());
    let door = |address, mechanism| Door { address, mechanism, password: &password };
    let mut both = Both {
        kafka: Side::open("Kafka", door(&args.kafka, Mechanism::Plain), false).await?,
        chronik: Side::open("Chronik", door(&args.chronik, Mechanism::Scram(ScramMechanism::Sha256)), true)
            .await?,
    };
    let cases: Vec<Case> =
        cases::all().into_iter().filter(|case| case.key.name().contains(&args.api)).collect();
    let (mut findings, mut asked, started) = (Findings::default(), 0_u64, Instant::now());
    for round in 0..args.rounds {
        let mut random = Rng::with_seed(seed.wrapping_add(round));
        let lists = Lists::random(&mut random);
        both.apply(&lists).await?;
        // What the administrator may do does not depend on lists.
        let users = USERS.into_iter().chain((round == 0).then_some(ADMIN));
        for user in users {
            for case in cases.iter().filter(|case| round == 0 || !case.is_once) {
                asked += 1;
                let versions = (&both.kafka.versions, &both.chronik.versions);
                let version = versions.0.common(versions.1, case.key, &case.versions, random.u64(..))?;
                let question = Question { user, case, version };
                let Some(kind) = both.differ(question).await? else { continue };
                if findings.count(&kind) {
                    let example = both.example(question, &kind, lists.clone()).await?;
                    findings.add(kind, Example { round, ..example });
                    both.apply(&lists).await?;
                }
            }
        }
    }
    for (kind, count, example) in findings.iter() {
        print!("{}", example.in_words(kind, count));
    }
    println!(
        "{asked} questions under {} sets of lists in {:.1} s: {} kinds of differences",
        args.rounds,
        started.elapsed().as_secs_f64(),
        findings.kinds()
    );
    Ok(findings.kinds())
}

impl Both {
    async fn apply(&self, lists: &Lists) -> Result<()> {
        tokio::try_join!(self.kafka.apply(lists), self.chronik.apply(lists)).map(drop)
    }

    async fn ask(&mut self, question: Question<'_>) -> Result<(Seen, Seen)> {
        let Question { user, case, version } = question;
        tokio::try_join!(self.kafka.ask(user, case, version), self.chronik.ask(user, case, version))
    }

    /// How the answers differ, if they do so for longer than new lists take to be known everywhere.
    async fn differ(&mut self, question: Question<'_>) -> Result<Option<Kind>> {
        let (kafka, chronik) = self.ask(question).await?;
        if kafka == chronik {
            return Ok(None);
        }
        tokio::time::sleep(SETTLES_WITHIN).await;
        let (kafka, chronik) = self.ask(question).await?;
        Ok(compare(question.case, &kafka, &chronik))
    }

    /// The same difference with as few lists as it takes.
    async fn example(&mut self, question: Question<'_>, kind: &Kind, lists: Lists) -> Result<Example> {
        let mut fewest = lists;
        'again: loop {
            for fewer in fewest.smaller().collect::<Vec<_>>() {
                self.apply(&fewer).await?;
                if self.differ(question).await?.as_ref() == Some(kind) {
                    fewest = fewer;
                    continue 'again;
                }
            }
            break;
        }
        self.apply(&fewest).await?;
        tokio::time::sleep(SETTLES_WITHIN).await;
        let (kafka, chronik) = self.ask(question).await?;
        Ok(Example {
            user: question.user,
            version: question.version,
            round: 0,
            lists: fewest,
            kafka,
            chronik,
        })
    }
}
