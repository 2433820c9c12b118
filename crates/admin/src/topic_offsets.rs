//! `chronik topic offsets`: the start and end offsets of partitions, and their offsets at a time.

use std::collections::BTreeSet;
use std::process::ExitCode;

use anyhow::{Context, bail};
use chronik_base::topic_name;
use chronik_client::{Client, EARLIEST, LATEST};
use clap::Args;
use serde::Serialize;

use crate::{arg_parsers, names, output};

/// A topic, or some of its partitions.
#[derive(Args)]
pub struct TopicPartitionsArgs {
    /// The topic
    #[arg(value_parser = topic_name)]
    pub topic: String,
    /// Only these partitions
    #[arg(long, short, value_name = "N,...", value_delimiter = ',', value_parser = arg_parsers::number::<i32>)]
    pub partition: Vec<i32>,
}

/// The offsets of a partition.
#[derive(Serialize)]
pub struct OffsetsRow {
    pub partition: i32,
    pub start_offset: i64,
    pub end_offset: i64,
    /// The first record at or after the requested time, or the end if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub offset_at_time: Option<i64>,
}

impl TopicPartitionsArgs {
    /// Returns the selected partitions. Fails if one does not exist.
    pub async fn partitions(&self, client: &Client) -> anyhow::Result<BTreeSet<i32>> {
        let known = names::topic(client, &self.topic, false).await?.partitions;
        if let Some(index) = self.partition.iter().find(|index| !known.contains_key(index)) {
            let last = known.len().saturating_sub(1);
            bail!("topic {} has no partition {index}: its partitions are 0 to {last}", self.topic);
        }
        Ok(if self.partition.is_empty() {
            known.into_keys().collect()
        } else {
            self.partition.iter().copied().collect()
        })
    }

    /// Fetches the offsets of the selected partitions. Fails if any lookup fails.
    pub async fn offsets(&self, client: &Client, time: Option<i64>) -> anyhow::Result<Vec<OffsetsRow>> {
        let (topic, mut rows) = (&self.topic, Vec::new());
        for partition in self.partitions(client).await? {
            let missing = || format!("the leader of {topic}-{partition} reports no offsets");
            let start_offset = client.offset_at(topic, partition, EARLIEST).await?.with_context(missing)?;
            // The end comes first, so that records that arrive after the lookup by time never count as older.
            let end_offset = client.offset_at(topic, partition, LATEST).await?.with_context(missing)?;
            let offset_at_time = match time {
                Some(time) => Some(
                    client
                        .offset_at(topic, partition, time)
                        .await?
                        .map_or(end_offset, |at| at.min(end_offset)),
                ),
                None => None,
            };
            rows.push(OffsetsRow { partition, start_offset, end_offset, offset_at_time });
        }
        Ok(rows)
    }
}

/// Runs the command.
pub async fn run(
    is_json: bool,
    client: &Client,
    selection: &TopicPartitionsArgs,
    time: Option<i64>,
) -> anyhow::Result<ExitCode> {
    let rows = selection.offsets(client, time).await?;
    let cells = rows.iter().map(|row| {
        [
            row.partition.to_string(),
            row.start_offset.to_string(),
            row.end_offset.to_string(),
            output::or_dash(row.offset_at_time),
        ]
    });
    if is_json {
        output::json(&rows);
    } else if time.is_some() {
        output::table(["PARTITION", "START", "END", "AT-TIME"], cells);
    } else {
        output::table(["PARTITION", "START", "END"], cells.map(|[cells @ .., _]| cells));
    }
    Ok(ExitCode::SUCCESS)
}
