//! `cargo xtask link-test`: starts Apache Kafka, and runs the migrations of tests/clients/links from it.

use crate::apache_kafka::{KAFKA_VERSION, KafkaCluster, KafkaDistribution};
use crate::client_suites::ClientSuite;
use crate::outcome::Outcome;
use crate::progress::Activity;
use crate::test_build::TestBuild;
use crate::{link_benchmark, maven, shell};
use anyhow::{Context, Result, ensure};
use std::ffi::OsString;
use std::path::{Path, PathBuf};

const NAME: &str = "links";
const VERSIONS: [&str; 4] = ["2.1.1", "2.8.2", "3.9.1", KAFKA_VERSION];

const REGISTRY: maven::Artifact = ("io.apicurio", "apicurio-registry-app", "3.3.3");
/// These shorten the waits for internal topics, groups, compaction and elections.
const KAFKA_SETTINGS: [&str; 7] = [
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
    "group.initial.rebalance.delay.ms=0",
    "log.cleaner.backoff.ms=200",
    "broker.heartbeat.interval.ms=500",
    "broker.session.timeout.ms=6000",
    "zookeeper.session.timeout.ms=6000",
];

#[derive(clap::Args, Default)]
pub struct Args {
    /// The version of the source (default: that in --kafka, or the latest).
    #[arg(long, value_name = "VERSION", value_parser = VERSIONS)]
    kafka_version: Option<String>,
    /// Directory that Apache Kafka is downloaded to (default: in the target directory).
    #[arg(long, value_name = "DIR", env = "CHRONIK_KAFKA")]
    kafka: Option<PathBuf>,
    /// The Chronik binary (default: builds the debug binary).
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
    /// Also moves a Streams application and, before Kafka 3.0, tests the old message formats.
    #[arg(long)]
    long: bool,
    /// Tests a source of three brokers instead: OAUTHBEARER, a schema registry, retention, a throttle and an outage.
    #[arg(long, conflicts_with_all = ["long", "kafka_version", "benchmark"])]
    three_brokers: bool,
    /// Benchmarks a link beside MirrorMaker 2 instead, at this share of the full size (default: 100).
    /// Without --binary, builds the release binary.
    #[arg(long, value_name = "PERCENT", num_args = 0..=1, default_missing_value = "100")]
    #[arg(value_parser = clap::value_parser!(u8).range(1..=100), conflicts_with_all = ["long", "kafka_version"])]
    benchmark: Option<u8>,
}

/// Runs the test once.
pub fn run(args: &Args) -> Result<()> {
    if let Some(percent) = args.benchmark {
        let distribution = KafkaDistribution::fetch_version(KAFKA_VERSION, args.kafka.as_deref())?;
        return link_benchmark::run(distribution, args.binary.as_deref(), percent);
    }
    let broker = match &args.binary {
        Some(binary) => std::path::absolute(binary)?,
        None => TestBuild::run()?.broker()?,
    };
    let outcome = outcome(args, &broker);
    ensure!(outcome.failed + outcome.skipped == 0, "the link test did not pass; its output is above");
    Ok(())
}

/// Runs the migrations with each version of Kafka, and the source of three brokers.
pub fn long_suite(broker: &Path) -> Outcome {
    let mut total = Outcome::default();
    for version in VERSIONS {
        let args = Args { kafka_version: Some(version.to_owned()), long: true, ..Args::default() };
        total.merge(outcome(&args, broker));
    }
    total.merge(outcome(&Args { three_brokers: true, ..Args::default() }, broker));
    total
}

fn outcome(args: &Args, broker: &Path) -> Outcome {
    if args.three_brokers {
        return Outcome::of(&format!("{NAME} from three brokers"), || test_three_brokers(args, broker));
    }
    let name =
        args.kafka_version.as_ref().map_or(NAME.to_owned(), |version| format!("{NAME} from {version}"));
    Outcome::of(&name, || migrate(args, broker))
}

fn migrate(args: &Args, broker: &Path) -> Result<Outcome> {
    let requested = args.kafka_version.as_deref();
    let distribution =
        KafkaDistribution::fetch_version(requested.unwrap_or(KAFKA_VERSION), args.kafka.as_deref())?;
    let version = distribution.version()?;
    ensure!(
        requested.is_none_or(|requested| requested == version),
        "{} has Kafka {version}; pass another directory to --kafka, or omit --kafka-version",
        distribution.libs().display()
    );
    let jars = if args.long || version != KAFKA_VERSION { client_jars()? } else { distribution.libs() };
    let directory = shell::target_dir()?.join("link-test").join(&version);
    shell::remove_directory(&directory)?;
    let starting = Activity::start("starting Apache Kafka");
    let mut kafka = KafkaCluster::new(distribution, 2, &directory)?
        .with_settings(KAFKA_SETTINGS.map(str::to_owned))
        .for_short_run();
    kafka.start()?;
    drop(starting);
    let pid = kafka.nodes().last().and_then(|node| node.pid()).context("Kafka node 2 is not running")?;

    let variables = vec![
        ("SOURCE_BOOTSTRAP", kafka.bootstrap().into()),
        ("SOURCE_VERSION", version.into()),
        ("SOURCE_NODE_2_PID", pid.to_string().into()),
        ("CLIENT_JARS", jars.into()),
        ("LONG", if args.long { "1" } else { "" }.into()),
    ];
    run_suite(variables, &directory, broker)
}

/// The tests start these brokers themselves, in order to kill and restart them.
fn test_three_brokers(args: &Args, broker: &Path) -> Result<Outcome> {
    let jars = KafkaDistribution::fetch(args.kafka.as_deref())?.libs();
    let registry = shell::target_dir()?.join(format!("{}-{}", REGISTRY.1, REGISTRY.2));
    if !registry.is_dir() {
        maven::unpack(REGISTRY, "tar.gz:all", &registry)?;
    }
    let directory = shell::target_dir()?.join("link-test").join("three-brokers");
    shell::remove_directory(&directory)?;
    std::fs::create_dir_all(&directory).with_context(|| format!("creating {}", directory.display()))?;
    let variables = vec![
        ("SOURCE_JARS", jars.clone().into()),
        ("CLIENT_JARS", jars.into()),
        ("REGISTRY_DIRECTORY", registry.into()),
    ];
    run_suite(variables, &directory, broker)
}

fn run_suite(variables: Vec<(&'static str, OsString)>, directory: &Path, broker: &Path) -> Result<Outcome> {
    let mut suite = ClientSuite::of_script(NAME, shell::root()?.join("tests/clients/links/test.sh"));
    suite.variables = variables;
    suite.variables.push(("RUN_DIRECTORY", directory.into()));
    let mut outcome = suite.run(broker)?;
    outcome.failures.extend((outcome.failed > 0).then(|| format!("all logs are in {}", directory.display())));
    Ok(outcome)
}

/// Downloads the latest Java clients and Kafka Streams.
fn client_jars() -> Result<PathBuf> {
    let jars = shell::target_dir()?.join(format!("kafka-streams-{KAFKA_VERSION}"));
    if !jars.is_dir() {
        let artifacts =
            [("org.apache.kafka", "kafka-streams", KAFKA_VERSION), ("org.slf4j", "slf4j-simple", "1.7.36")];
        maven::download(&artifacts, &jars)?;
    }
    Ok(jars)
}
