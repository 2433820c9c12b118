//! `kafka-topics`.

use anyhow::{Context, ensure};
use chronik_base::ErrorCode;
use chronik_client::{Client, NewTopic};
use chronik_placement::listed;
use chronik_protocol::messages::metadata::{MetadataResponsePartition, MetadataResponseTopic};
use clap::{ArgGroup, Args};
use regex::Regex;

use super::connection::ToolConnection;
use crate::{arg_parsers, config_changes, output, topic_describe};

#[derive(Args)]
#[command(group = ArgGroup::new("action").required(true))]
pub(super) struct KafkaTopicsArgs {
    #[command(flatten)]
    connection: ToolConnection,
    /// List topics
    #[arg(long, group = "action")]
    list: bool,
    /// Create a topic
    #[arg(long, group = "action", requires = "topic")]
    create: bool,
    /// Show partitions and config overrides
    #[arg(long, group = "action")]
    describe: bool,
    /// Add partitions
    #[arg(long, group = "action", requires_all = ["topic", "partitions"], conflicts_with_all = ["config", "replication_factor"])]
    alter: bool,
    /// Delete topics
    #[arg(long, group = "action", requires = "topic")]
    delete: bool,
    /// The topic; except with --create, a regular expression
    #[arg(long)]
    topic: Option<String>,
    /// Number of partitions
    #[arg(long, value_name = "N", value_parser = arg_parsers::positive::<i32>)]
    partitions: Option<i32>,
    /// Replication factor
    #[arg(long, value_name = "N", value_parser = arg_parsers::positive::<i16>)]
    replication_factor: Option<i16>,
    /// A config of the new topic
    #[arg(long, value_name = "NAME=VALUE", value_parser = config_changes::assignment)]
    config: Vec<config_changes::ConfigAssignment>,
    /// Do not fail if the topic already exists
    #[arg(long)]
    if_not_exists: bool,
    /// Do not fail if no topic matches
    #[arg(long)]
    if_exists: bool,
    /// Omit internal topics
    #[arg(long)]
    exclude_internal: bool,
    /// Describe only partitions with replicas that are not in sync
    #[arg(long)]
    under_replicated_partitions: bool,
    /// Describe only partitions without a leader
    #[arg(long)]
    unavailable_partitions: bool,
    #[arg(long, hide = true, value_parser = reject_zookeeper)]
    zookeeper: Option<String>,
}

fn reject_zookeeper(_: &str) -> Result<String, &'static str> {
    Err("ZooKeeper is not used: pass the broker's address as --bootstrap-server HOST:PORT")
}

pub(super) async fn run(args: &KafkaTopicsArgs) -> anyhow::Result<()> {
    let client = args.connection.connect().await?;
    let pattern = args.topic.as_deref().unwrap_or(".*");
    if args.create {
        return create(args, &client, pattern).await;
    }
    let topics = matching(&client, pattern, args.exclude_internal).await?;
    let may_be_empty = args.list || args.if_exists || args.topic.is_none();
    ensure!(may_be_empty || !topics.is_empty(), "Topic '{pattern}' does not exist as expected");
    for topic in &topics {
        let name = name_of(topic);
        if args.list {
            output::line(name);
        } else if args.describe {
            describe(args, &client, topic).await?;
        } else if args.delete {
            let outcomes = client.delete_topics(&[name.to_owned()]).await?;
            outcomes.into_iter().try_for_each(|(_, outcome)| outcome)?;
        } else if let Some(count) = args.partitions.filter(|_| args.alter) {
            client.add_partitions(name, count).await?;
        }
    }
    Ok(())
}

fn name_of(topic: &MetadataResponseTopic) -> &str {
    topic.name.as_deref().unwrap_or_default()
}

/// Returns the topics whose whole name matches, in order. As in Kafka, a comma separates alternatives.
async fn matching(
    client: &Client,
    pattern: &str,
    excludes_internal: bool,
) -> anyhow::Result<Vec<MetadataResponseTopic>> {
    let alternatives = pattern.replace(',', "|").replace(' ', "");
    let alternatives = alternatives.trim_matches(['"', '\'']);
    // Checked by itself first, so that an unbalanced parenthesis cannot escape the anchors.
    let regex = Regex::new(alternatives)
        .and_then(|_| Regex::new(&format!("^(?:{alternatives})$")))
        .with_context(|| format!("--topic {pattern} is not a regular expression"))?;
    let mut topics = client.metadata(None, false).await?.topics;
    topics.retain(|topic| regex.is_match(name_of(topic)) && !(excludes_internal && topic.is_internal));
    topics.sort_by(|a, b| name_of(a).cmp(name_of(b)));
    Ok(topics)
}

async fn create(args: &KafkaTopicsArgs, client: &Client, name: &str) -> anyhow::Result<()> {
    let topic = NewTopic {
        name: name.to_owned(),
        partitions: args.partitions,
        replicas: args.replication_factor,
        configs: config_changes::review(&args.config, &[]),
        ..NewTopic::default()
    };
    for (name, outcome) in client.create_topics(&[topic], false).await? {
        match outcome {
            Ok(()) => output::line(&format!("Created topic {name}.")),
            Err(error) if args.if_not_exists && error.code() == Some(ErrorCode::TopicAlreadyExists) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

async fn describe(
    args: &KafkaTopicsArgs,
    client: &Client,
    topic: &MetadataResponseTopic,
) -> anyhow::Result<()> {
    let name = name_of(topic);
    let shows_all = !args.under_replicated_partitions && !args.unavailable_partitions;
    if shows_all {
        let configs = topic_describe::configs_of(client, name).await?.into_iter();
        let configs = configs.map(|config| format!("{}={}", config.name, config.value.unwrap_or_default()));
        output::line(&format!(
            "Topic: {name}\tTopicId: {}\tPartitionCount: {}\tReplicationFactor: {}\tConfigs: {}",
            topic.topic_id,
            topic.partitions.len(),
            topic.partitions.first().map_or(0, |partition| partition.replica_nodes.len()),
            configs.collect::<Vec<_>>().join(",")
        ));
    }
    let is_shown = |partition: &&MetadataResponsePartition| {
        shows_all
            || args.unavailable_partitions && partition.leader_id < 0
            || args.under_replicated_partitions && partition.isr_nodes.len() < partition.replica_nodes.len()
    };
    let mut partitions: Vec<_> = topic.partitions.iter().filter(is_shown).collect();
    partitions.sort_by_key(|partition| partition.partition_index);
    for partition in partitions {
        let leader =
            if partition.leader_id < 0 { "none".to_owned() } else { partition.leader_id.to_string() };
        output::line(&format!(
            "\tTopic: {name}\tPartition: {}\tLeader: {leader}\tReplicas: {}\tIsr: {}",
            partition.partition_index,
            listed(&partition.replica_nodes),
            listed(&partition.isr_nodes)
        ));
    }
    Ok(())
}
