//! Whether Chronik answers as Apache Kafka does: starts both, and lets chronik-answer-compare ask them.

use crate::bench::servers::Server;
use crate::compare::{Comparison, Prepared};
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

/// What is in Kafka's file, and so has another source than a default: DescribeConfigs tells it.
const AS_IN_KAFKAS_FILE: [(&str, &str); 4] = [
    ("CHRONIK_LOG_RETENTION_HOURS", "168"),
    ("CHRONIK_LOG_SEGMENT_BYTES", "1073741824"),
    ("CHRONIK_LOG_SEGMENT_DELETE_DELAY_MS", "1000"),
    ("CHRONIK_MIN_INSYNC_REPLICAS", "1"),
];

/// Starts both servers and compares them.
pub fn run(args: &Args) -> Result<()> {
    // A group's first member need not wait for others.
    let settings = ["group.initial.rebalance.delay.ms=0", "quorum.append.linger.ms=0"].map(str::to_owned);
    let mut prepared = args.comparison.prepare("chronik-answer-compare", settings)?;
    let Prepared { kafka, chronik: broker, folder, .. } = &mut prepared;
    kafka.start(false)?;
    let mut command = chronik(broker.clone());
    // With `flush=disk`, a record of `acks=1` can be read only once it is flushed.
    command.args(["standalone", "--group-initial-rebalance-delay-ms", "0", "--flush", "os"]);
    command.envs(AS_IN_KAFKAS_FILE);
    let mut node = Node::new(&command, &free_address()?, &folder.join("chronik"))?;
    node.start()?;
    let mut comparison = args.comparison.command(&prepared, node.address());
    let compared = shell::run(comparison.args(args.json.then_some("--json")));
    prepared.kafka.stop()?;
    compared
}
