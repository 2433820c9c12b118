//! `chronik topic describe`: shows a topic's partitions, reassignments, eligible leader replicas and config overrides.

use std::collections::BTreeMap;
use std::process::ExitCode;

use chronik_base::NodeId;
use chronik_client::{Client, ClientError, ConfigOwner, To};
use chronik_placement::{Ongoing, listed};
use chronik_protocol::Str;
use chronik_protocol::messages::describe_configs::DescribeConfigsResourceResult;
use chronik_protocol::messages::describe_topic_partitions::{DescribeTopicPartitionsRequest, TopicRequest};
use chronik_protocol::messages::metadata::MetadataResponseTopic;
use serde::Serialize;

use crate::connect::{ConnectArgs, RejectionCounter, error_name};
use crate::{names, output};

#[derive(Serialize)]
struct TopicDetails {
    name: String,
    id: String,
    configs: Vec<ConfigOverride>,
    partitions: Vec<PartitionDetails>,
}

/// A config that is set for a topic or a group.
#[derive(Serialize)]
pub struct ConfigOverride {
    pub name: String,
    pub value: Option<String>,
}

#[derive(Serialize)]
struct PartitionDetails {
    partition: i32,
    leader: i32,
    leader_epoch: i32,
    replicas: Vec<i32>,
    isr: Vec<i32>,
    /// Replicas that left the ISR and still have every committed record (KIP-966).
    eligible_leaders: Vec<i32>,
    /// Replicas that a reassignment adds.
    adding: Vec<i32>,
    /// Replicas that a reassignment removes.
    removing: Vec<i32>,
    start_offset: Option<i64>,
    end_offset: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

/// Describes these topics, or all that are not internal.
pub async fn run(connect: &ConnectArgs, client: &Client, topics: &[String]) -> anyhow::Result<ExitCode> {
    let wanted: Vec<&str> = topics.iter().map(String::as_str).collect();
    let response = client.metadata((!wanted.is_empty()).then_some(&wanted[..]), false).await?;
    let ongoing = none_where_unserved(chronik_placement::ongoing(client, None).await)?;
    let mut rejections = RejectionCounter::default();
    let mut topics = Vec::new();
    for topic in &response.topics {
        let name = topic.name.as_deref().unwrap_or_default();
        let hint = names::hint(client, topic.error_code, name).await;
        if wanted.is_empty() && topic.is_internal
            || !rejections.check(topic.error_code, hint.as_deref(), || format!("topic {name}"))
        {
            continue;
        }
        topics.push(described(client, topic, name, &ongoing).await?);
    }
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    if connect.json {
        output::json(&topics);
    } else {
        topics.iter().for_each(print_described);
    }
    Ok(rejections.exit_code())
}

async fn described(
    client: &Client,
    topic: &MetadataResponseTopic,
    name: &str,
    ongoing: &Ongoing,
) -> anyhow::Result<TopicDetails> {
    let eligible = none_where_unserved(eligible_leaders(client, name).await)?;
    let mut partitions = Vec::new();
    for partition in &topic.partitions {
        let index = partition.partition_index;
        let moving = ongoing.get(&(name.to_owned(), index));
        let has_leader = partition.leader_id >= 0;
        let offset_at = async |timestamp| {
            if has_leader { client.offset_at(name, index, timestamp).await } else { Ok(None) }
        };
        partitions.push(PartitionDetails {
            partition: index,
            leader: partition.leader_id,
            leader_epoch: partition.leader_epoch,
            replicas: partition.replica_nodes.clone(),
            isr: partition.isr_nodes.clone(),
            eligible_leaders: eligible.get(&index).cloned().unwrap_or_default(),
            adding: moving.map(|moving| moving.adding_replicas.clone()).unwrap_or_default(),
            removing: moving.map(|moving| moving.removing_replicas.clone()).unwrap_or_default(),
            start_offset: offset_at(chronik_client::EARLIEST).await.unwrap_or_default(),
            end_offset: offset_at(chronik_client::LATEST).await.unwrap_or_default(),
            error: (partition.error_code != 0).then(|| error_name(partition.error_code)),
        });
    }
    partitions.sort_by_key(|partition| partition.partition);
    let configs = configs_of(client, name).await?;
    Ok(TopicDetails { name: name.to_owned(), id: topic.topic_id.to_string(), configs, partitions })
}

/// Treats an API that an older broker does not support as an empty result.
fn none_where_unserved<T: Default>(response: Result<T, ClientError>) -> Result<T, ClientError> {
    match response {
        Err(ClientError::Unsupported { .. }) => Ok(T::default()),
        other => other,
    }
}

/// Returns the eligible leader replicas of each partition that has any.
async fn eligible_leaders(client: &Client, name: &str) -> Result<BTreeMap<i32, Vec<NodeId>>, ClientError> {
    let mut eligible = BTreeMap::new();
    let mut cursor = None;
    loop {
        let request = DescribeTopicPartitionsRequest {
            topics: vec![TopicRequest { name: Str::from(name) }],
            cursor,
            ..DescribeTopicPartitionsRequest::default()
        };
        let response = client.send(To::Any, &request).await?;
        for partition in response.topics.into_iter().flat_map(|topic| topic.partitions) {
            let replicas = partition.eligible_leader_replicas.unwrap_or_default();
            eligible.insert(partition.partition_index, replicas);
        }
        match response.next_cursor {
            Some(next) if *next.topic_name == *name => cursor = Some(next),
            _ => return Ok(eligible),
        }
    }
}

/// Returns the largest batch that a topic accepts, in bytes, and the config that sets this limit. Returns `None` if the
/// broker does not report it.
pub async fn largest_batch(client: &Client, name: &str) -> Option<(usize, &'static str)> {
    const LIMITS: [&str; 2] = ["max.message.bytes", "segment.bytes"];
    let configs = client.topic_configs(name, Some(&LIMITS)).await.ok()?;
    let limit = |config: &DescribeConfigsResourceResult| {
        let limit = LIMITS.into_iter().find(|limit| *config.name == **limit)?;
        Some((config.value.as_ref()?.parse().ok()?, limit))
    };
    configs.iter().filter_map(limit).min()
}

/// Returns a topic's config overrides.
pub async fn configs_of(client: &Client, name: &str) -> anyhow::Result<Vec<ConfigOverride>> {
    let configs = match client.topic_configs(name, None).await {
        // A principal may be allowed to describe a topic but not its configs.
        Err(ClientError::Refused { .. }) => Vec::new(),
        configs => configs?,
    };
    let set = configs.iter().filter(|config| ConfigOwner::Topic(name).overrides(config)).map(|config| {
        ConfigOverride {
            name: config.name.to_string(),
            value: config.value.as_ref().map(ToString::to_string),
        }
    });
    Ok(set.collect())
}

fn print_described(topic: &TopicDetails) {
    output::line(&format!("topic {} (id {})", topic.name, topic.id));
    for config in &topic.configs {
        output::line(&format!("  {} = {}", config.name, config.value.as_deref().unwrap_or_default()));
    }
    let number = |offset: Option<i64>| offset.map(|offset| offset.to_string()).unwrap_or_default();
    let signed = |sign: char, ids: &[i32]| ids.iter().map(|id| format!("{sign}{id}")).collect::<Vec<_>>();
    let rows = topic.partitions.iter().map(|partition| {
        [
            partition.partition.to_string(),
            match &partition.error {
                None => partition.leader.to_string(),
                Some(error) => error.clone(),
            },
            partition.leader_epoch.to_string(),
            listed(&partition.replicas),
            listed(&partition.isr),
            listed(&partition.eligible_leaders),
            [signed('+', &partition.adding), signed('-', &partition.removing)].concat().join(" "),
            number(partition.start_offset),
            number(partition.end_offset),
        ]
    });
    output::table(
        ["PARTITION", "LEADER", "EPOCH", "REPLICAS", "ISR", "ELIGIBLE", "REASSIGNING", "START", "END"],
        rows,
    );
}
