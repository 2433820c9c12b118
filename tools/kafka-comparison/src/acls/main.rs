//! chronik-acl-compare: sends the same requests to Chronik and Apache Kafka, as the same users and under the same ACLs,
//! and compares the authorization results. `cargo xtask acl-compare` starts both servers.

mod acl_set;
mod case;
mod cases;
mod findings;
mod server;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use acl_set::AclSet;
use anyhow::Result;
use case::{Case, Outcome};
use chronik_access::ScramMechanism;
use chronik_auth::{Mechanism, Secret};
use chronik_base::Random;
use chronik_kafka_comparison::{Arguments, exit_code};
use clap::Parser;
use findings::{AclDifference, AclExample, Findings, compare};
use server::{ADMIN, Endpoint, Server, USERS};

/// How long a server may take to apply new ACLs everywhere. A difference that disappears within this time is ignored.
const SETTLE_TIMEOUT: Duration = Duration::from_millis(50);

#[derive(Parser)]
#[command(name = "chronik-acl-compare", about = "Compares how Chronik and Apache Kafka apply ACLs")]
struct Args {
    // Kafka authenticates admin, alice and bob with PLAIN; Chronik uses SCRAM-SHA-256.
    #[command(flatten)]
    common: Arguments,
    /// The password of every user.
    #[arg(long)]
    password: String,
}

/// A case, with the user that sends it and the request version.
#[derive(Clone, Copy)]
struct Probe<'a> {
    user: &'static str,
    case: &'a Case,
    version: i16,
}

struct ServerPair {
    kafka: Server,
    chronik: Server,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    exit_code("acl-compare", run(&Args::parse()).await)
}

/// Returns the number of kinds of differences.
async fn run(Args { common: args, password }: &Args) -> Result<usize> {
    let seed = args.seed();
    println!("seed {seed}: repeat these ACLs with --seed {seed}");
    let password = Secret::from(password.as_str());
    let endpoint = |address, mechanism| Endpoint { address, mechanism, password: &password };
    let mut servers = ServerPair {
        kafka: Server::open("Kafka", endpoint(&args.kafka, Mechanism::Plain), false).await?,
        chronik: Server::open(
            "Chronik",
            endpoint(&args.chronik, Mechanism::Scram(ScramMechanism::Sha256)),
            true,
        )
        .await?,
    };
    let cases: Vec<Case> =
        cases::all().into_iter().filter(|case| case.key.name().contains(&args.api)).collect();
    let (mut findings, mut sent, started) = (Findings::default(), 0_u64, Instant::now());
    for round in 0..args.rounds {
        let mut random = Random::new(seed.wrapping_add(round));
        let acls = AclSet::random(&mut random);
        servers.apply(&acls).await?;
        // The superuser's permissions do not depend on ACLs.
        let users = USERS.into_iter().chain((round == 0).then_some(ADMIN));
        for user in users {
            for case in cases.iter().filter(|case| round == 0 || !case.is_once) {
                sent += 1;
                let versions = (&servers.kafka.versions, &servers.chronik.versions);
                let version = versions.0.common(versions.1, case.key, &case.versions, random.u64())?;
                let probe = Probe { user, case, version };
                let Some(kind) = servers.differ(probe).await? else { continue };
                if findings.count(&kind) {
                    let example = servers.example(probe, &kind, acls.clone()).await?;
                    findings.add(kind, AclExample { round, ..example });
                    servers.apply(&acls).await?;
                }
            }
        }
    }
    for (kind, count, example) in findings.iter() {
        print!("{}", example.describe(kind, count));
    }
    println!(
        "{sent} requests under {} ACL sets in {:.1} s: {} kinds of differences",
        args.rounds,
        started.elapsed().as_secs_f64(),
        findings.kinds()
    );
    Ok(findings.kinds())
}

impl ServerPair {
    async fn apply(&self, acls: &AclSet) -> Result<()> {
        tokio::try_join!(self.kafka.apply(acls), self.chronik.apply(acls)).map(drop)
    }

    async fn send(&mut self, probe: Probe<'_>) -> Result<(Outcome, Outcome)> {
        let Probe { user, case, version } = probe;
        tokio::try_join!(self.kafka.send(user, case, version), self.chronik.send(user, case, version))
    }

    /// Returns how the responses differ, if they still do after new ACLs have had time to propagate.
    async fn differ(&mut self, probe: Probe<'_>) -> Result<Option<AclDifference>> {
        let (kafka, chronik) = self.send(probe).await?;
        if kafka == chronik {
            return Ok(None);
        }
        tokio::time::sleep(SETTLE_TIMEOUT).await;
        let (kafka, chronik) = self.send(probe).await?;
        Ok(compare(probe.case, &kafka, &chronik))
    }

    /// Shrinks the ACLs to a minimal set that shows the same difference.
    async fn example(&mut self, probe: Probe<'_>, kind: &AclDifference, acls: AclSet) -> Result<AclExample> {
        let mut fewest = acls;
        'again: loop {
            for fewer in fewest.smaller().collect::<Vec<_>>() {
                self.apply(&fewer).await?;
                if self.differ(probe).await?.as_ref() == Some(kind) {
                    fewest = fewer;
                    continue 'again;
                }
            }
            break;
        }
        self.apply(&fewest).await?;
        tokio::time::sleep(SETTLE_TIMEOUT).await;
        let (kafka, chronik) = self.send(probe).await?;
        Ok(AclExample { user: probe.user, version: probe.version, round: 0, acls: fewest, kafka, chronik })
    }
}
