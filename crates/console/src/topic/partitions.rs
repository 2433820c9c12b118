//! The partitions of a topic: replicas, offsets and sizes.

use std::collections::BTreeMap;

use chronik_client::protocol::messages::metadata::MetadataResponsePartition;
use chronik_client::{Client, EARLIEST, LATEST, TopicPartition};
use maud::{Html, html};
use tokio::task::JoinSet;

use super::sizes::{NODE_TIMEOUT, TopicSize};
use crate::paging::{ListWindow, Sort};
use crate::values::signed;

/// The start and end offsets of the partitions whose leaders responded.
pub(super) type OffsetRanges = BTreeMap<i32, (i64, i64)>;

/// Queries each leader separately, so that one that hangs does not hide the others' offsets.
pub(super) async fn offsets(
    client: &Client,
    topic: &str,
    partitions: &[MetadataResponsePartition],
) -> OffsetRanges {
    let mut by_leader = BTreeMap::<i32, Vec<TopicPartition>>::new();
    for partition in partitions {
        by_leader.entry(partition.leader_id).or_default().push((topic.to_owned(), partition.partition_index));
    }
    let mut responses = JoinSet::new();
    for keys in by_leader.into_values() {
        let client = client.clone();
        responses.spawn(tokio::time::timeout(NODE_TIMEOUT, async move {
            let starts = client.offsets_at(&keys, EARLIEST).await.unwrap_or_default();
            let ends = client.offsets_at(&keys, LATEST).await.unwrap_or_default();
            let range = |key: &TopicPartition| Some((key.1, (*starts.get(key)?, *ends.get(key)?)));
            keys.iter().filter_map(range).collect::<Vec<_>>()
        }));
    }
    responses.join_all().await.into_iter().flatten().flatten().collect()
}

/// A row of the table.
struct PartitionRow<'a> {
    metadata: &'a MetadataResponsePartition,
    range: Option<(i64, i64)>,
    /// In both tiers, and in the object store.
    size: Option<(u64, u64)>,
}

impl PartitionRow<'_> {
    fn out_of_sync(&self) -> Vec<i32> {
        let MetadataResponsePartition { replica_nodes, isr_nodes, .. } = self.metadata;
        replica_nodes.iter().filter(|node| !isr_nodes.contains(node)).copied().collect()
    }

    fn count(&self) -> Option<i64> {
        self.range.map(|(start, end)| end - start)
    }

    fn sort_key(&self, column: &str) -> Option<i64> {
        match column {
            "leader" => Some(self.metadata.leader_id.into()),
            "isr" => i64::try_from(self.metadata.isr_nodes.len()).ok(),
            "start" => self.range.map(|(start, _)| start),
            "end" => self.range.map(|(_, end)| end),
            "count" => self.count(),
            "size" => self.size.and_then(|(size, _)| i64::try_from(size).ok()),
            _ => Some(self.metadata.partition_index.into()),
        }
    }

    fn render(&self, topic: &str, may_read: bool) -> Html {
        let MetadataResponsePartition { partition_index, leader_id, replica_nodes, isr_nodes, .. } =
            self.metadata;
        let offset = |offset: Option<i64>| offset.map_or("–".to_owned(), signed);
        let out_of_sync = self.out_of_sync();
        html! {
            tr {
                th scope="row" {
                    @if may_read {
                        a href={ "/console/topics/" (topic) "/records?partition=" (partition_index) } { span.unseen { "Browse partition " } (partition_index) }
                    } @else { (partition_index) }
                }
                td { @if *leader_id < 0 { span.failing { "none (offline)" } } @else { (leader_id) } }
                td.unbroken { (listed(replica_nodes)) }
                td.unbroken {
                    (listed(isr_nodes))
                    @if !out_of_sync.is_empty() { " " span.at-risk { "(" (listed(&out_of_sync)) " out of sync)" } }
                }
                td.number { (offset(self.range.map(|(start, _)| start))) }
                td.number { (offset(self.range.map(|(_, end)| end))) }
                td.number { (offset(self.count())) }
                td.number { @if let Some(size) = self.size { (TopicSize::with_remote(size)) } @else { "–" } }
            }
        }
    }
}

fn listed(nodes: &[i32]) -> String {
    match nodes {
        [] => "none".to_owned(),
        _ => nodes.iter().map(i32::to_string).collect::<Vec<_>>().join(", "),
    }
}

/// What is known about a topic's partitions.
pub(super) struct PartitionTable<'a> {
    pub(super) topic: &'a str,
    pub(super) partitions: &'a [MetadataResponsePartition],
    pub(super) offsets: &'a OffsetRanges,
    pub(super) size: Option<&'a TopicSize>,
}

impl PartitionTable<'_> {
    pub(super) fn render(&self, sort: &Sort, window: ListWindow, may_read: bool) -> Html {
        let mut rows = Vec::new();
        for metadata in self.partitions {
            let index = metadata.partition_index;
            let size = self.size.and_then(|size| size.of_partition(index));
            rows.push(PartitionRow { metadata, range: self.offsets.get(&index).copied(), size });
        }
        rows.sort_by_key(|row| row.metadata.partition_index);
        sort.apply(&mut rows, |row| row.sort_key(sort.column()));
        let heading = |column, label, is_number| sort.heading("", column, label, is_number);
        html! {
            div.scroll {
                table {
                    thead { tr {
                        (heading("partition", "Partition", false)) (heading("leader", "Leader", false)) th { "Replicas" }
                        (heading("isr", "ISR", false)) (heading("start", "Start offset", true)) (heading("end", "End offset", true))
                        (heading("count", "Offset count", true)) (heading("size", "Size", true))
                    } }
                    tbody { @for row in window.of(&rows) { (row.render(self.topic, may_read)) } }
                }
            }
            (window.links(&sort.query(), rows.len()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_outside_the_isr_are_named_in_text() {
        let metadata = MetadataResponsePartition {
            leader_id: 1,
            replica_nodes: vec![1, 2, 3],
            isr_nodes: vec![1, 3],
            ..Default::default()
        };
        let row =
            PartitionRow { metadata: &metadata, range: None, size: None }.render("t", false).into_string();
        assert!(
            row.contains(">1, 2, 3<") && row.contains(">1, 3 <") && row.contains("(2 out of sync)"),
            "{row}"
        );
    }
}
