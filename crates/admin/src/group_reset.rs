//! `chronik group reset-offsets`: resets the committed offsets of a group, or the start offsets of a share group.

use std::collections::BTreeMap;
use std::process::ExitCode;

use anyhow::{anyhow, ensure};
use chronik_base::topic_name;
use chronik_client::{Client, MoveTo, TopicPartition};
use clap::Args;

use crate::connect::RejectionCounter;
use crate::{arg_parsers, names, output};

/// Arguments of `chronik group reset-offsets`.
#[derive(Args)]
pub struct ResetOffsetsArgs {
    /// The group; it must have no active members
    #[arg(value_parser = arg_parsers::group)]
    group: String,
    /// A topic, or some of its partitions
    #[arg(long, value_name = "TOPIC[:PARTITION,...]", required_unless_present = "all_topics")]
    topic: Vec<String>,
    /// Every partition for which the group has committed offsets
    #[arg(long, conflicts_with = "topic")]
    all_topics: bool,
    #[command(flatten)]
    target: ResetTargetArgs,
    /// Create the group as a share group if it does not exist; the type of an existing group is detected
    #[arg(long)]
    share: bool,
    /// Commit the new offsets; without this flag, only show them
    #[arg(long)]
    execute: bool,
}

#[derive(Args)]
#[group(required = true, multiple = false)]
struct ResetTargetArgs {
    /// Reset to the earliest offset
    #[arg(long)]
    to_earliest: bool,
    /// Reset to the latest offset
    #[arg(long)]
    to_latest: bool,
    /// Reset to this offset
    #[arg(long, value_name = "OFFSET", value_parser = arg_parsers::number::<i64>)]
    to_offset: Option<i64>,
    /// Shift by this many records, backwards if negative
    #[arg(long, value_name = "N", allow_hyphen_values = true)]
    shift_by: Option<i64>,
    /// Reset to the first record at or after a time: 2026-01-31T12:00:00Z, 1h (ago), or milliseconds since the Unix
    /// epoch
    #[arg(long, value_name = "TIME", value_parser = arg_parsers::lenient_time)]
    to_datetime: Option<i64>,
}

impl ResetTargetArgs {
    fn position(&self) -> MoveTo {
        match *self {
            ResetTargetArgs { to_earliest: true, .. } => MoveTo::Earliest,
            ResetTargetArgs { to_offset: Some(offset), .. } => MoveTo::Offset(offset),
            ResetTargetArgs { shift_by: Some(by), .. } => MoveTo::Shift(by),
            ResetTargetArgs { to_datetime: Some(time), .. } => MoveTo::Time(time),
            // Exactly one target is always given.
            ResetTargetArgs { .. } => MoveTo::Latest,
        }
    }
}

/// Runs the command.
pub async fn run(is_json: bool, client: &Client, reset: &ResetOffsetsArgs) -> anyhow::Result<ExitCode> {
    let positions = client.group_positions(&reset.group, reset.share).await?;
    let partitions = partitions(client, reset, &positions.committed).await?;
    let moves = client.plan_moves(&partitions, &positions.committed, reset.target.position()).await?;
    let mut rejections = RejectionCounter::default();
    if reset.execute {
        let refused = client.reset_offsets(&positions, &moves).await?;
        refused.iter().for_each(|error| rejections.note(error));
    }
    if is_json {
        output::json(&moves);
    } else {
        let rows = moves.iter().map(|moved| {
            let before = moved.before.map_or_else(|| "-".to_owned(), |offset| offset.to_string());
            [moved.topic.clone(), moved.partition.to_string(), before, moved.after.to_string()]
        });
        output::table(["TOPIC", "PARTITION", "BEFORE", "AFTER"], rows);
        if !reset.execute {
            output::line("nothing was committed; add --execute to commit these offsets");
        }
    }
    Ok(rejections.exit_code())
}

async fn partitions(
    client: &Client,
    reset: &ResetOffsetsArgs,
    committed: &BTreeMap<TopicPartition, i64>,
) -> anyhow::Result<Vec<TopicPartition>> {
    if reset.all_topics {
        ensure!(!committed.is_empty(), "group {} has no committed offsets; specify --topic", reset.group);
        return Ok(committed.keys().cloned().collect());
    }
    let mut partitions = Vec::new();
    for text in &reset.topic {
        let name = text.split(':').next().unwrap_or_default();
        topic_name(name).map_err(|problem| anyhow!("--topic {text:?}: {problem}"))?;
        match text.split_once(':') {
            Some((topic, list)) => {
                let known = names::topic(client, topic, false).await?.partitions;
                let last = known.keys().last().copied().unwrap_or_default();
                for index in list.split(',').map(str::trim) {
                    let index = index.parse().map_err(|_| {
                        anyhow!(
                            "--topic {text}: invalid partition {index:?}; expected TOPIC:PARTITION,..., \
                             for example orders:0,1"
                        )
                    })?;
                    ensure!(
                        known.contains_key(&index),
                        "topic {topic} has no partition {index}: its partitions are 0 to {last}"
                    );
                    partitions.push((topic.to_owned(), index));
                }
            }
            None => {
                let topic = names::topic(client, text, false).await?;
                partitions.extend(topic.partitions.keys().map(|index| (text.clone(), *index)));
            }
        }
    }
    Ok(partitions)
}
