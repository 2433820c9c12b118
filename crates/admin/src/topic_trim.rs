//! `chronik topic trim`: deletes the records before an offset or a time (KIP-107).

use std::collections::BTreeMap;
use std::process::ExitCode;

use anyhow::{Context, ensure};
use chronik_client::{Client, ConfigOwner, timestamp};
use clap::{ArgGroup, Args};
use serde::Serialize;

use crate::connect::RejectionCounter;
use crate::topic_offsets::{OffsetsRow, TopicPartitionsArgs};
use crate::{arg_parsers, output};

/// Arguments of `chronik topic trim`.
#[derive(Args)]
#[command(group = ArgGroup::new("target").required(true))]
pub struct TrimArgs {
    #[command(flatten)]
    selection: TopicPartitionsArgs,
    /// Delete the records before this offset. Needs --partition if the topic has several
    #[arg(long, group = "target", value_name = "OFFSET", value_parser = arg_parsers::number::<i64>)]
    to_offset: Option<i64>,
    /// Delete the records before the first one at or after a time: 2026-01-31T12:00:00Z, 30d (ago), or milliseconds
    /// since the Unix epoch
    #[arg(long, group = "target", value_name = "TIME", value_parser = past_time)]
    to_datetime: Option<i64>,
    /// Only show the new start offsets
    #[arg(long)]
    dry_run: bool,
}

#[derive(Serialize)]
struct TrimRow {
    partition: i32,
    old_start_offset: i64,
    new_start_offset: i64,
    end_offset: i64,
}

fn past_time(text: &str) -> Result<i64, String> {
    let time = arg_parsers::time(text)?;
    if time > timestamp::now_ms() {
        return Err(
            "the time is in the future (UTC unless it has a zone); `chronik topic empty` deletes all records"
                .to_owned(),
        );
    }
    Ok(time)
}

/// Runs the command.
pub async fn run(is_json: bool, client: &Client, args: &TrimArgs) -> anyhow::Result<ExitCode> {
    let mut rows = plan(args, &args.selection.offsets(client, args.to_datetime).await?)?;
    let mut rejections = RejectionCounter::default();
    if args.dry_run {
        check_not_read_only(client, &args.selection.topic).await?;
        check_cleanup_policy(client, &args.selection.topic).await?;
    } else {
        // Unchanged partitions are included, so that a retry persists a deletion that the leader failed to.
        let offsets: BTreeMap<i32, i64> =
            rows.iter().map(|row| (row.partition, row.new_start_offset)).collect();
        let failed = client
            .delete_records(&args.selection.topic, &offsets)
            .await
            .context("some partitions may have been trimmed; `chronik topic offsets` shows their start")?;
        failed.values().for_each(|error| rejections.note(error));
        rows.retain(|row| !failed.contains_key(&row.partition));
    }
    if is_json {
        output::json(&rows);
    } else if !rows.is_empty() {
        let cells = rows.iter().map(|row| {
            [row.partition.into(), row.old_start_offset, row.new_start_offset, row.end_offset]
                .map(|number: i64| number.to_string())
        });
        output::table(["PARTITION", "OLD-START", "NEW-START", "END"], cells);
    }
    if args.dry_run {
        output::note("nothing was deleted, because of --dry-run");
    }
    Ok(rejections.exit_code())
}

async fn check_not_read_only(client: &Client, topic: &str) -> anyhow::Result<()> {
    let is_read_only = client.is_read_only_topic(topic).await.unwrap_or_else(|error| {
        output::warning(&format!("cannot check that the topic is writable: {error}"));
        false
    });
    ensure!(
        !is_read_only,
        "topic {topic} cannot be trimmed: it is a read-only copy. Trim it in the source cluster, and the copy follows"
    );
    Ok(())
}

/// Fails if the brokers would reject the deletion because of `cleanup.policy`. DeleteRecords has no dry run.
async fn check_cleanup_policy(client: &Client, topic: &str) -> anyhow::Result<()> {
    let configs = client.configs(ConfigOwner::Topic(topic), Some(&["cleanup.policy"])).await;
    // Deleting records needs no permission to describe configs.
    let configs = configs.unwrap_or_else(|error| {
        output::warning(&format!("cannot check that cleanup.policy allows a trim: {error}"));
        Vec::new()
    });
    let policy = configs.first().and_then(|config| config.value.as_deref()).unwrap_or_default();
    ensure!(
        policy.contains("delete") || !policy.contains("compact"),
        "topic {topic} cannot be trimmed: its cleanup.policy is compact only. cleanup.policy=compact,delete allows \
         it, but also deletes records by retention.ms and retention.bytes"
    );
    Ok(())
}

/// Computes the new start offsets. Fails unless the target is valid for every partition.
fn plan(args: &TrimArgs, partitions: &[OffsetsRow]) -> anyhow::Result<Vec<TrimRow>> {
    let topic = &args.selection.topic;
    ensure!(
        args.to_offset.is_none() || partitions.len() == 1 || !args.selection.partition.is_empty(),
        "topic {topic} has {} partitions, each with its own offsets: add --partition, or use --to-datetime",
        partitions.len()
    );
    let row = |&OffsetsRow { partition, start_offset, end_offset, offset_at_time }: &OffsetsRow| {
        let target =
            args.to_offset.or(offset_at_time).map_or(start_offset, |offset| offset.max(start_offset));
        ensure!(
            target <= end_offset,
            "offset {target} is beyond the end of {topic}-{partition}, so nothing was deleted: use at most {end_offset}"
        );
        Ok(TrimRow { partition, old_start_offset: start_offset, new_start_offset: target, end_offset })
    };
    partitions.iter().map(row).collect()
}
