//! The topic of a replay, under the rules of [`crate::topic`], but without librdkafka and its need for OpenSSL.

use super::TIMEOUT;
use crate::args::Target;
use crate::interrupt;
use anyhow::{Context, Result, bail, ensure};
use chronik_base::ErrorCode;
use chronik_client::{Client, EARLIEST, LATEST, NewTopic};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The pause between attempts while a cluster is not ready.
pub const RETRY_BACKOFF: Duration = Duration::from_millis(20);

/// A broker and the partitions that it leads.
pub struct PartitionLeader {
    /// HOST:PORT.
    pub address: String,
    /// The end offset of each partition; at least one.
    pub ends: BTreeMap<i32, i64>,
}

/// Creates the topic and returns true, or with `--use-existing` checks that it exists and returns false.
pub async fn create(client: &Client, target: &Target) -> Result<bool> {
    if target.use_existing {
        client.topic(&target.topic, false).await.context("--use-existing")?;
        return Ok(false);
    }
    let topic = NewTopic {
        name: target.topic.clone(),
        partitions: Some(target.partitions),
        replicas: Some(i16::try_from(target.replication_factor).context("--replication-factor")?),
        configs: target.topic_config.clone(),
        ..NewTopic::default()
    };
    for (name, outcome) in client.create_topics(&[topic], false).await? {
        match outcome {
            Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => bail!(
                "topic {name} already exists, and this tool writes only to topics that it created: \
                 choose another (--topic), or allow it (--use-existing)"
            ),
            outcome => outcome.context("creating the topic")?,
        }
    }
    Ok(true)
}

/// Deletes the topic.
pub async fn delete(client: &Client, target: &Target) -> Result<()> {
    let what = || format!("deleting topic {} of this run", target.topic);
    let outcomes = client.delete_topics(std::slice::from_ref(&target.topic)).await.with_context(what)?;
    outcomes.into_iter().try_for_each(|(_, outcome)| outcome).with_context(what)
}

/// Returns the fraction of the topic's records that have been deleted, or `None` if its offsets are unavailable.
pub async fn deleted_fraction(client: &Client, target: &Target) -> Option<f64> {
    let partitions = client.topic(&target.topic, false).await.ok()?.partitions;
    let sum = async |time| {
        let offsets =
            client.offsets_by_partition(&target.topic, partitions.keys().copied(), time, false).await;
        offsets.ok()?.into_values().map(|offset| offset.ok().flatten()).sum::<Option<i64>>()
    };
    Some(sum(EARLIEST).await? as f64 / sum(LATEST).await?.max(1) as f64)
}

/// Waits until every partition has a leader that serves requests.
pub async fn leaders(client: &Client, target: &Target) -> Result<Vec<PartitionLeader>> {
    let started = Instant::now();
    loop {
        match current_leaders(client, target).await {
            Err(_) if started.elapsed() < TIMEOUT && !interrupt::requested() => {
                tokio::time::sleep(RETRY_BACKOFF).await;
            }
            found => return found.with_context(|| format!("finding the leaders of topic {}", target.topic)),
        }
    }
}

async fn current_leaders(client: &Client, target: &Target) -> Result<Vec<PartitionLeader>> {
    let brokers = client.metadata(Some(&[&target.topic]), false).await?.brokers;
    let partitions = client.topic(&target.topic, false).await?.partitions;
    ensure!(!partitions.is_empty(), "the topic has no partitions");
    let mut leaders = BTreeMap::new();
    for (index, end) in
        client.offsets_by_partition(&target.topic, partitions.keys().copied(), LATEST, false).await?
    {
        let end = match end {
            Ok(end) => end.with_context(|| format!("partition {index} has no end offset"))?,
            Err(failure) => bail!("partition {index}: {}", failure.reason),
        };
        let id = partitions.get(&index).and_then(|partition| partition.leader);
        let broker = brokers.iter().find(|broker| Some(broker.node_id) == id);
        let broker = broker.with_context(|| format!("partition {index} has no leader"))?;
        let leader = leaders.entry(broker.node_id).or_insert_with(|| {
            let (host, port) = (broker.host.trim_matches(['[', ']']), broker.port);
            let address =
                if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
            PartitionLeader { address, ends: BTreeMap::new() }
        });
        leader.ends.insert(index, end);
    }
    Ok(leaders.into_values().collect())
}
