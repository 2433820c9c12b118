//! The sizes of topics on disk.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use chronik_access::Operation as Right;
use chronik_client::To;
use chronik_client::protocol::Str;
use chronik_client::protocol::messages::describe_log_dirs::{DescribableLogDirTopic, DescribeLogDirsRequest};
use chronik_http::Requester;
use chronik_rest::client_of;
use maud::{Markup, html};
use tokio::task::JoinSet;

use crate::access::sees_cluster;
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
}

impl TopicSize {
    /// Returns the bytes of one copy of the topic.
    pub(crate) fn bytes(&self) -> u64 {
        self.partitions.values().sum()
    }

    /// Renders the size of a topic with this many partitions.
    pub(crate) fn shown(size: Option<&Self>, partitions: usize) -> Markup {
        html! {
            @match size {
                Some(size) => { @if size.partitions.len() < partitions { "at least " } (bytes(size.bytes())) }
                None => { "–" }
            }
        }
    }
}

/// Returns the sizes of topics, each given with its partition count. `None` if the principal may not see sizes.
pub(crate) async fn sizes_of(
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
    Some(sizes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partial_size_says_so() {
        let size = TopicSize { partitions: [(0, 512), (2, 512)].into(), on_disk: 3072 };
        assert_eq!(TopicSize::shown(Some(&size), 2).0, bytes(1024));
        assert_eq!(TopicSize::shown(Some(&size), 3).0, format!("at least {}", bytes(1024)));
    }
}
