//! `chronik topic size`: the disk space that topics use on the brokers.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use chronik_client::{Client, EARLIEST, EARLIEST_LOCAL};
use chronik_protocol::messages::metadata::MetadataResponseTopic;
use chronik_status::bytes;
use serde::Serialize;

use crate::connect::RejectionCounter;
use crate::{cluster, names, output};

#[derive(Default, Serialize)]
struct TopicSizeRow {
    topic: String,
    partitions: usize,
    /// One copy: the largest replica of each partition.
    size_bytes: u64,
    all_replicas_bytes: u64,
    /// Replicas that no broker reported. The sizes omit them.
    unknown_replicas: usize,
    /// Whether some records are only in the object store. The sizes omit them.
    has_remote_records: bool,
}

/// The sizes of the replicas of each partition.
type SizesByPartition<'a> = BTreeMap<(&'a str, i32), Vec<u64>>;

/// Prints the sizes of these topics, or of all, with the largest first.
pub async fn run(is_json: bool, client: &Client, topics: &[String]) -> anyhow::Result<ExitCode> {
    let wanted: Vec<&str> = topics.iter().map(String::as_str).collect();
    let metadata = client.metadata((!wanted.is_empty()).then_some(&wanted[..]), false).await?;
    let mut rejections = RejectionCounter::default();
    let dirs = cluster::describe_log_dirs(client, None, &mut rejections).await?;
    let mut sizes = SizesByPartition::new();
    for replica in dirs.iter().flat_map(|dir| &dir.replicas).filter(|replica| !replica.future) {
        sizes.entry((replica.topic.as_str(), replica.partition)).or_default().push(replica.size_bytes);
    }
    let mut rows = Vec::new();
    for topic in &metadata.topics {
        let name = topic.name.as_deref().unwrap_or_default();
        let hint = names::hint(client, topic.error_code, name).await;
        if rejections.check(topic.error_code, hint.as_deref(), || format!("topic {name}")) {
            rows.push(sum(name, topic, &sizes));
        }
    }
    let tiered = with_remote_records(client, &metadata.topics).await;
    rows.iter_mut().for_each(|row| row.has_remote_records = tiered.contains(&row.topic));
    rows.sort_by(|a, b| b.size_bytes.cmp(&a.size_bytes).then_with(|| a.topic.cmp(&b.topic)));
    if is_json {
        output::json(&rows);
    } else {
        output::table(["TOPIC", "PARTITIONS", "SIZE", "ALL-REPLICAS"], rows.iter().map(cells));
    }
    if !tiered.is_empty() {
        output::note(&format!(
            "these are local sizes; {} further records that are only in the object store, which `chronik storage status` shows",
            chronik_status::count(tiered.len() as u64, "topic has", "topics have")
        ));
    }
    let unknown: usize = rows.iter().map(|row| row.unknown_replicas).sum();
    anyhow::ensure!(
        unknown == 0,
        "the sizes omit {} that no broker reported; `chronik cluster status` shows nodes and disks that are down",
        chronik_status::count(unknown as u64, "replica", "replicas")
    );
    Ok(rejections.exit_code())
}

/// Returns the topics with records that are only in the object store, as far as their leaders respond.
async fn with_remote_records(client: &Client, topics: &[MetadataResponseTopic]) -> BTreeSet<String> {
    let partitions = Vec::from_iter(topics.iter().flat_map(|topic| {
        let name = topic.name.as_deref().unwrap_or_default();
        topic.partitions.iter().map(move |partition| (name.to_owned(), partition.partition_index))
    }));
    // In this order, retention between the requests is not mistaken for tiering.
    let local_starts = client.offsets_at(&partitions, EARLIEST_LOCAL).await.unwrap_or_default();
    let mut starts = client.offsets_at(&partitions, EARLIEST).await.unwrap_or_default();
    starts.retain(|key, start| local_starts.get(key) > Some(start));
    starts.into_keys().map(|(topic, _)| topic).collect()
}

fn sum(name: &str, topic: &MetadataResponseTopic, sizes: &SizesByPartition<'_>) -> TopicSizeRow {
    let mut row =
        TopicSizeRow { topic: name.to_owned(), partitions: topic.partitions.len(), ..Default::default() };
    for partition in &topic.partitions {
        let known = sizes.get(&(name, partition.partition_index)).map(Vec::as_slice).unwrap_or_default();
        row.size_bytes = row.size_bytes.saturating_add(known.iter().copied().max().unwrap_or(0));
        row.all_replicas_bytes = known.iter().copied().fold(row.all_replicas_bytes, u64::saturating_add);
        row.unknown_replicas += partition.replica_nodes.len().saturating_sub(known.len());
    }
    row
}

fn cells(row: &TopicSizeRow) -> [String; 4] {
    let size = |size| format!("{}{}", if row.unknown_replicas > 0 { ">=" } else { "" }, bytes(size));
    [row.topic.clone(), row.partitions.to_string(), size(row.size_bytes), size(row.all_replicas_bytes)]
}

#[cfg(test)]
mod tests {
    use chronik_protocol::messages::metadata::MetadataResponsePartition;

    use super::*;

    #[test]
    fn a_size_with_unreported_replicas_is_a_lower_bound() {
        let partition = |partition_index| MetadataResponsePartition {
            partition_index,
            replica_nodes: vec![1, 2],
            ..Default::default()
        };
        let topic =
            MetadataResponseTopic { partitions: vec![partition(0), partition(1)], ..Default::default() };
        let mut sizes = SizesByPartition::from([(("t", 0), vec![90, 100])]);
        assert_eq!(cells(&sum("t", &topic, &sizes)), ["t", "2", ">=100 B", ">=190 B"]);
        sizes.insert(("t", 1), vec![5, 5]);
        assert_eq!(cells(&sum("t", &topic, &sizes)), ["t", "2", "105 B", "200 B"]);
    }
}
