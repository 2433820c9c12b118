//! `kafka-console-producer` and `kafka-console-consumer`, translated to `chronik produce` and `chronik consume`.

use std::os::unix::process::CommandExt;
use std::process::Command;

use anyhow::{Context, bail};
use clap::Args;

use super::ToolConnection;

#[derive(Args)]
pub(super) struct ConsoleProducerArgs {
    #[command(flatten)]
    connection: ToolConnection,
    /// The topic
    #[arg(long)]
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
    #[arg(long)]
    topic: String,
    /// Start with the earliest record
    #[arg(long)]
    from_beginning: bool,
    /// Exit after this many records
    #[arg(long, value_name = "N")]
    max_messages: Option<u64>,
    /// print.key or key.separator
    #[arg(long, alias = "formatter-property", value_name = "NAME=VALUE")]
    property: Vec<String>,
}

pub(super) fn produce(args: &ConsoleProducerArgs) -> anyhow::Result<()> {
    let mut flags = args.connection.flags();
    flags.extend(key_flag(&args.property, "parse.key")?);
    exec("produce", &flags, &args.topic)
}

pub(super) fn consume(args: &ConsoleConsumerArgs) -> anyhow::Result<()> {
    let mut flags = args.connection.flags();
    let from = if args.from_beginning { "--from=earliest" } else { "--from=latest" };
    flags.extend([from, "--follow"].map(str::to_owned));
    flags.extend(args.max_messages.map(|count| format!("--max={count}")));
    flags.extend(key_flag(&args.property, "print.key")?);
    exec("consume", &flags, &args.topic)
}

/// Returns `--key-separator` if the property `switch` is true.
fn key_flag(properties: &[String], switch: &str) -> anyhow::Result<Option<String>> {
    let (mut has_keys, mut separator) = (false, "\t");
    for property in properties {
        match property.split_once('=') {
            Some((name, value)) if name == switch => has_keys = value.trim().eq_ignore_ascii_case("true"),
            Some(("key.separator", value)) => separator = value,
            _ => bail!(
                "--property {property}: only {switch} and key.separator are supported; use `chronik produce` or \
                 `chronik consume` for other formats"
            ),
        }
    }
    Ok(has_keys.then(|| format!("--key-separator={}", separator.replace('\\', "\\\\"))))
}

/// Replaces this process with a command of `chronik`.
fn exec(command: &str, flags: &[String], topic: &str) -> anyhow::Result<()> {
    let program = std::env::current_exe().context("failed to find this program's file")?;
    let error = Command::new(program).arg0("chronik").arg(command).args(flags).args(["--", topic]).exec();
    Err(error).with_context(|| format!("failed to run `chronik {command}`"))
}
