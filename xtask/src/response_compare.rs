//! Checks that Chronik responds as Apache Kafka does. Starts both, and sends them the same requests.

use crate::compare::{Comparison, ComparisonSetup, group_environment};
use crate::shell;
use anyhow::Result;
use chronik_node_launcher::{Node, chronik, free_address};

#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    comparison: Comparison,
    /// Prints the report as JSON.
    #[arg(long)]
    json: bool,
}

/// Settings in Kafka's `server.properties`. DescribeConfigs reports their source as static, not default.
const KAFKA_STATIC_CONFIG: [(&str, &str); 4] = [
    ("CHRONIK_LOG_RETENTION_HOURS", "168"),
    ("CHRONIK_LOG_SEGMENT_BYTES", "1073741824"),
    ("CHRONIK_LOG_SEGMENT_DELETE_DELAY_MS", "1000"),
    ("CHRONIK_MIN_INSYNC_REPLICAS", "1"),
];

/// Starts both servers and compares them.
pub fn run(args: &Args) -> Result<()> {
    // Do not delay the first rebalance of a group.
    let settings = ["group.initial.rebalance.delay.ms=0", "quorum.append.linger.ms=0"].map(str::to_owned);
    let mut setup = args.comparison.prepare("chronik-response-compare", settings)?;
    let ComparisonSetup { kafka, chronik: broker, directory, .. } = &mut setup;
    kafka.start()?;
    let mut command = chronik(broker.clone());
    // With `flush=disk`, an `acks=1` record is readable only after its fsync.
    command.args(["standalone", "--group-initial-rebalance-delay-ms", "0", "--flush", "os"]);
    command.envs(KAFKA_STATIC_CONFIG).envs(group_environment());
    let mut node = Node::new(&command, &free_address()?, &directory.join("chronik"))?;
    node.start()?;
    let mut comparison = args.comparison.command(&setup, node.address());
    let compared = shell::run(comparison.args(args.json.then_some("--json")));
    setup.kafka.stop()?;
    compared
}
