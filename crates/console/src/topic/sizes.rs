//! The sizes of topics, on disk and in the object store.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use chronik_access::Operation as Right;
use chronik_client::To;
use chronik_client::protocol::Str;
use chronik_client::protocol::messages::describe_log_dirs::{DescribableLogDirTopic, DescribeLogDirsRequest};
use chronik_http::Requester;
use chronik_rest::client_of;
use maud::{Html, html};
use tokio::task::JoinSet;

use crate::page::sees_cluster;
use crate::state::Console;
use crate::values::bytes;

/// How long a page waits for one node's sizes or offsets.
pub(super) const NODE_TIMEOUT: Duration = Duration::from_secs(3);

/// The size of a topic, as far as nodes reported it.
#[derive(Debug, Default)]
pub(crate) struct TopicSize {
    /// The bytes of each partition's largest replica.
    pub(super) partitions: BTreeMap<i32, u64>,
    /// The bytes of all replicas.
    pub(super) on_disk: u64,
    /// The bytes in the object store, and in either tier, of the topic or of each partition.
    pub(super) tiered: BTreeMap<Option<i32>, (u64, u64)>,
}

impl TopicSize {
    /// Returns the bytes of one copy of the topic.
    pub(crate) fn bytes(&self) -> u64 {
        self.partitions.values().sum::<u64>().max(self.tiered.values().map(|(_, total)| total).sum())
    }

    /// Returns the bytes of one copy of a partition, and its bytes in the object store.
    pub(super) fn of_partition(&self, index: i32) -> Option<(u64, u64)> {
        let (remote, total) = self.tiered.get(&Some(index)).copied().unwrap_or_default();
        Some((total.max(*self.partitions.get(&index)?), remote))
    }

    /// Renders a size, and how much is in the object store.
    pub(super) fn with_remote((total, remote): (u64, u64)) -> Html {
        html! { (bytes(total)) @if remote > 0 { " " small { "(" (bytes(remote)) " remote)" } } }
    }

    /// Renders the size of a topic with this many partitions.
    pub(crate) fn shown(size: Option<&Self>, partitions: usize) -> Html {
        html! {
            @match size {
                Some(size) => {
                    @if size.partitions.len() < partitions { "at least " }
                    (Self::with_remote((size.bytes(), size.tiered.values().map(|(remote, _)| remote).sum())))
                }
                None => { "–" }
            }
        }
    }
}

/// Returns the sizes of topics, each given with its partition count. `None` if the principal may not see sizes.
pub(crate) async fn sizes_of(
    console: &Console,
    requester: &Requester,
    topics: &[(&str, usize)],
) -> Option<HashMap<String, TopicSize>> {
    if !sees_cluster(requester, Right::Describe) {
        return None;
    }
    let topic = |&(name, partitions): &(&str, usize)| DescribableLogDirTopic {
        topic: Str::from(name),
        partitions: (0..).take(partitions).collect(),
    };
    let request = DescribeLogDirsRequest { topics: Some(topics.iter().map(topic).collect()) };
    let client = client_of(requester);
    let nodes = client.metadata(Some(&[]), false).await.map(|metadata| metadata.brokers).unwrap_or_default();
    let mut responses = JoinSet::new();
    for node in nodes {
        let (client, request) = (client.clone(), request.clone());
        responses.spawn(async move {
            tokio::time::timeout(NODE_TIMEOUT, client.send(To::Broker(node.node_id), &request))
                .await
                .ok()?
                .ok()
        });
    }
    let mut sizes = HashMap::<String, TopicSize>::new();
    let directories = responses.join_all().await.into_iter().flatten().flat_map(|response| response.results);
    for topic in directories.flat_map(|directory| directory.topics) {
        let size = sizes.entry(topic.name.to_string()).or_default();
        for partition in topic.partitions {
            let replica = u64::try_from(partition.partition_size).unwrap_or_default();
            let largest = size.partitions.entry(partition.partition_index).or_default();
            *largest = replica.max(*largest);
            size.on_disk += replica;
        }
    }
    if console.node.has_remote_logs() {
        let only = if let [(name, _)] = topics { Some((*name).to_owned()) } else { None };
        for log in console.node.remote_storage(only).await.unwrap_or_default().logs {
            if let Some(size) = sizes.get_mut(&log.topic) {
                size.tiered.insert(log.partition, (log.remote_bytes, log.total_bytes.max(log.remote_bytes)));
            }
        }
    }
    Some(sizes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_counts_both_tiers() {
        let size =
            TopicSize { partitions: [(0, 10)].into(), on_disk: 30, tiered: [(Some(0), (500, 510))].into() };
        assert_eq!(TopicSize::shown(Some(&size), 1).into_string(), "510 B <small>(500 B remote)</small>");
        assert_eq!(size.of_partition(0), Some((510, 500)));
    }

    #[test]
    fn a_partial_size_says_so() {
        let size = TopicSize { partitions: [(0, 512), (2, 512)].into(), on_disk: 3072, ..Default::default() };
        assert_eq!(TopicSize::shown(Some(&size), 2).into_string(), bytes(1024));
        assert_eq!(TopicSize::shown(Some(&size), 3).into_string(), format!("at least {}", bytes(1024)));
    }
}
