//! `chronik topic elect`: triggers leader elections.

use std::process::ExitCode;

use chronik_base::topic_name;
use chronik_client::{Client, ClientError};
use chronik_protocol::Str;
use chronik_protocol::messages::elect_leaders::TopicPartitions;
use chronik_status::count;
use clap::Args;
use serde::Serialize;

use crate::connect::{ConnectArgs, RejectionCounter};
use crate::{names, output};

/// Arguments of `chronik topic elect`.
#[derive(Args)]
pub struct ElectArgs {
    /// Topics [default: all]
    #[arg(required_if_eq("unclean", "true"), value_parser = topic_name)]
    names: Vec<String>,
    /// Elect an out-of-sync replica for partitions without a leader: records that only other replicas have are lost
    #[arg(long)]
    unclean: bool,
}

#[derive(Serialize)]
struct ElectionRow {
    elected: u64,
    not_needed: u64,
}

/// Elects leaders.
pub async fn run(connect: &ConnectArgs, client: &Client, args: &ElectArgs) -> anyhow::Result<ExitCode> {
    let names: Vec<&str> = args.names.iter().map(String::as_str).collect();
    if args.unclean {
        return elect(connect, client, true, Some(&names)).await;
    }
    elect(connect, client, false, (!names.is_empty()).then_some(&names[..])).await
}

async fn elect(
    connect: &ConnectArgs,
    client: &Client,
    unclean: bool,
    topics: Option<&[&str]>,
) -> anyhow::Result<ExitCode> {
    let topic_partitions = match topics {
        None => None,
        Some(topics) => {
            let response = client.metadata(Some(topics), false).await?;
            let mut partitions = Vec::new();
            for topic in &response.topics {
                let name = topic.name.as_deref().unwrap_or_default();
                let hint = names::hint(client, topic.error_code, name).await;
                ClientError::check(topic.error_code, hint.as_deref(), || format!("topic {name}"))?;
                partitions.push(TopicPartitions {
                    topic: Str::from(name),
                    partitions: topic.partitions.iter().map(|partition| partition.partition_index).collect(),
                });
            }
            Some(partitions)
        }
    };
    let chronik_placement::ElectionSummary { elected, not_needed, rejections: refused, .. } =
        chronik_placement::elect(client, unclean, topic_partitions).await?;
    let mut rejections = RejectionCounter::default();
    refused.iter().for_each(|refusal| rejections.note(refusal));
    if connect.json {
        output::json(&ElectionRow { elected, not_needed });
    } else {
        output::line(&format!("{} a new leader", count(elected, "partition has", "partitions have")));
    }
    Ok(rejections.exit_code())
}
