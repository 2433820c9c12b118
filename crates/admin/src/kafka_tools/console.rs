//! `kafka-console-producer` and `kafka-console-consumer`, translated to `chronik produce` and `chronik consume`.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::bail;
use chronik_base::{ErrorCode, topic_name};
use clap::Args;

use super::connection::{RETRY_INTERVAL, ToolConnection, parse_flags};
use crate::connect::ConnectArgs;
use crate::consume::ConsumeArgs;
use crate::output;
use crate::produce::ProduceArgs;

#[derive(Args)]
pub(super) struct ConsoleProducerArgs {
    #[command(flatten)]
    connection: ToolConnection,
    /// The topic
    #[arg(long, value_parser = topic_name)]
    topic: String,
    /// parse.key or key.separator
    #[arg(long, alias = "reader-property", value_name = "NAME=VALUE")]
    property: Vec<String>,
}

#[derive(Args)]
pub(super) struct ConsoleConsumerArgs {
    #[command(flatten)]
    connection: ToolConnection,
    /// The topic
    #[arg(long, value_parser = topic_name)]
    topic: String,
    /// Start with the earliest record
    #[arg(long)]
    from_beginning: bool,
    /// Exit after this many records
    #[arg(long, value_name = "N")]
    max_messages: Option<u64>,
    /// Exit if no record arrives for this long
    #[arg(long, value_name = "MILLISECONDS")]
    timeout_ms: Option<u64>,
    /// print.key or key.separator
    #[arg(long, alias = "formatter-property", value_name = "NAME=VALUE")]
    property: Vec<String>,
}

pub(super) async fn produce(args: &ConsoleProducerArgs) -> anyhow::Result<()> {
    let mut flags = Vec::from_iter(key_flag(&args.property, "parse.key")?);
    flags.extend(["--".to_owned(), args.topic.clone()]);
    let mut command: ProduceArgs = parse_flags(flags)?;
    command.cluster = args.connection.cluster()?;
    crate::produce::execute(&command).await
}

pub(super) async fn consume(args: &ConsoleConsumerArgs) -> anyhow::Result<()> {
    let mut flags = Vec::from_iter(key_flag(&args.property, "print.key")?);
    let (cluster, timeout) = (args.connection.cluster()?, args.timeout_ms.map(Duration::from_millis));
    let from = match wait_for_topic(&cluster, &args.topic, timeout).await? {
        TopicWait::TimedOut => return Ok(()),
        TopicWait::Existed if !args.from_beginning => "--from=latest",
        // All records of a new topic are newer than this command.
        TopicWait::Existed | TopicWait::Appeared => "--from=earliest",
    };
    flags.extend(args.max_messages.map(|count| format!("--max={count}")));
    flags.extend([from, "--follow", "--null=null", "--", args.topic.as_str()].map(str::to_owned));
    let mut command: ConsumeArgs = parse_flags(flags)?;
    (command.cluster, command.idle_timeout) = (cluster, timeout);
    match crate::consume::consume(&Arc::new(command)).await {
        Err(error) if error.downcast_ref().map(io::Error::kind) == Some(io::ErrorKind::BrokenPipe) => Ok(()),
        outcome => outcome,
    }
}

enum TopicWait {
    Existed,
    Appeared,
    TimedOut,
}

async fn wait_for_topic(
    cluster: &ConnectArgs,
    topic: &str,
    timeout: Option<Duration>,
) -> anyhow::Result<TopicWait> {
    let (client, started) = (cluster.connect().await?, Instant::now());
    let exists = async || match client.topic(topic, false).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => Ok(false),
        found => found.map(|_| true),
    };
    if exists().await? {
        return Ok(TopicWait::Existed);
    }
    output::warning(&format!("topic {topic} does not exist; waiting for it"));
    while timeout.is_none_or(|timeout| started.elapsed() < timeout) {
        tokio::time::sleep(RETRY_INTERVAL).await;
        if exists().await? {
            return Ok(TopicWait::Appeared);
        }
    }
    output::note(&format!("topic {topic} was not created within --timeout-ms"));
    Ok(TopicWait::TimedOut)
}

/// Returns `--key-separator` if the property `switch` is true.
fn key_flag(properties: &[String], switch: &str) -> anyhow::Result<Option<String>> {
    let (mut has_keys, mut separator) = (false, "\t");
    for property in properties {
        match property.split_once('=') {
            Some((name, value)) if name == switch => has_keys = value.trim().eq_ignore_ascii_case("true"),
            Some(("key.separator", "")) => bail!("key.separator is empty: set it, or omit it for a tab"),
            Some(("key.separator", value)) => separator = value,
            _ => bail!(
                "--property {property}: only {switch} and key.separator are supported; use `chronik produce` or \
                 `chronik consume` for other formats"
            ),
        }
    }
    Ok(has_keys.then(|| format!("--key-separator={}", separator.replace('\\', "\\\\"))))
}
