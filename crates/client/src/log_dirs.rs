//! A broker's log directories, and moves of replicas between them (KIP-113).

use std::collections::BTreeMap;

use chronik_base::{ErrorCode, NodeId};
use chronik_protocol::Str;
use chronik_protocol::messages::alter_replica_log_dirs::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use chronik_protocol::messages::describe_log_dirs::{DescribeLogDirsRequest, DescribeLogDirsResult};
use serde::Serialize;

use crate::{Client, ClientError, To, TopicPartition};

/// A log directory with its replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LogDirDescription {
    /// The broker.
    pub node: NodeId,
    /// The path on that broker.
    pub path: String,
    /// Whether the directory has failed. It then lists no replicas.
    pub offline: bool,
    /// Whether the directory gets no new replicas.
    pub cordoned: bool,
    /// The size of its volume, if the broker reports it.
    pub total_bytes: Option<u64>,
    /// The free space of its volume, if the broker reports it.
    pub usable_bytes: Option<u64>,
    /// The replicas, by topic and partition.
    pub replicas: Vec<LogDirReplica>,
}

/// A replica in a log directory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct LogDirReplica {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The size of the local log.
    pub size_bytes: u64,
    /// Whether this is the copy of a replica that is being moved here.
    pub future: bool,
    /// The offsets by which the replica trails the high watermark, or a future replica trails the current one.
    pub lag: i64,
}

impl LogDirDescription {
    fn new(node: NodeId, result: &DescribeLogDirsResult) -> Self {
        let mut replicas = Vec::new();
        for topic in &result.topics {
            replicas.extend(topic.partitions.iter().map(|partition| LogDirReplica {
                topic: topic.name.to_string(),
                partition: partition.partition_index,
                size_bytes: partition.partition_size.try_into().unwrap_or(0),
                future: partition.is_future_key,
                lag: partition.offset_lag,
            }));
        }
        replicas.sort();
        Self {
            node,
            path: result.log_dir.to_string(),
            offline: result.error_code != 0,
            cordoned: result.is_cordoned,
            total_bytes: result.total_bytes.try_into().ok(),
            usable_bytes: result.usable_bytes.try_into().ok(),
            replicas,
        }
    }
}

impl Client {
    /// Describes the log directories of a broker.
    ///
    /// # Errors
    /// Fails if the request fails or is rejected.
    pub async fn log_dirs(&self, node: NodeId) -> Result<Vec<LogDirDescription>, ClientError> {
        let response = self.send(To::Broker(node), &DescribeLogDirsRequest { topics: None }).await?;
        let is_denied = response.error_code == ErrorCode::ClusterAuthorizationFailed.code();
        let remedy = is_denied.then_some("this needs the Describe operation on the cluster");
        ClientError::check(response.error_code, remedy, || format!("log directories of broker {node}"))?;
        Ok(response.results.iter().map(|result| LogDirDescription::new(node, result)).collect())
    }

    /// Starts moving replicas of a broker to its log directory `path`. Returns the errors of rejected replicas.
    ///
    /// # Errors
    /// Fails if the request gets no response.
    pub async fn move_to_log_dir(
        &self,
        node: NodeId,
        replicas: &[TopicPartition],
        path: &str,
    ) -> Result<BTreeMap<TopicPartition, ClientError>, ClientError> {
        let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        for (topic, partition) in replicas {
            topics.entry(topic).or_default().push(*partition);
        }
        let topic =
            |(name, partitions): (&str, _)| AlterReplicaLogDirTopic { name: Str::from(name), partitions };
        let dir =
            AlterReplicaLogDir { path: Str::from(path), topics: topics.into_iter().map(topic).collect() };
        let response = self.send(To::Broker(node), &AlterReplicaLogDirsRequest { dirs: vec![dir] }).await?;
        let mut rejections = BTreeMap::new();
        for topic in &response.results {
            for result in &topic.partitions {
                let (name, index, code) = (&topic.topic_name, result.partition_index, result.error_code);
                if let Err(error) = ClientError::check(code, move_remedy(code), || format!("{name}-{index}"))
                {
                    rejections.insert((name.to_string(), index), error);
                }
            }
        }
        Ok(rejections)
    }
}

fn move_remedy(code: i16) -> Option<&'static str> {
    match ErrorCode::from_code(code)? {
        ErrorCode::ClusterAuthorizationFailed => Some("this needs the Alter operation on the cluster"),
        ErrorCode::InvalidReplicaAssignment => {
            Some("remove the target from the node's cordoned.log.dirs first")
        }
        ErrorCode::KafkaStorageError => Some(
            "the target has failed or lacks the space, or the replica is damaged; `chronik cluster status` shows \
             the cause",
        ),
        _ => None,
    }
}
