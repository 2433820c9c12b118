//! Topic administration: creating, altering and deleting topics, and reading their configs and sizes.

use std::collections::BTreeMap;

use chronik_base::{ErrorCode, NodeId};
use chronik_protocol::Str;
use chronik_protocol::messages::create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic};
use chronik_protocol::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use chronik_protocol::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use chronik_protocol::messages::delete_topics::{DeleteTopicState, DeleteTopicsRequest};
use chronik_protocol::messages::describe_configs::DescribeConfigsResourceResult;
use chronik_protocol::messages::describe_log_dirs::{DescribableLogDirTopic, DescribeLogDirsRequest};

use crate::{Client, ClientError, ConfigOwner, To, TopicPartition};

/// The DeleteRecords offset that means the end of a partition.
const END: i64 = -1;

/// A topic to create. Omitted values use the broker's defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewTopic {
    /// The topic name.
    pub name: String,
    /// The partition count.
    pub partitions: Option<i32>,
    /// The replication factor.
    pub replicas: Option<i16>,
    /// The replica assignment of each partition, with the preferred leader first. Excludes the partition count and the
    /// replication factor.
    pub assignments: BTreeMap<i32, Vec<NodeId>>,
    /// The topic configs.
    pub configs: Vec<(String, String)>,
}

/// The result for each topic of a request.
pub type Outcomes = Vec<(String, Result<(), ClientError>)>;

impl Client {
    /// Creates topics, or only validates them.
    ///
    /// # Errors
    /// Fails if the request gets no response.
    pub async fn create_topics(
        &self,
        topics: &[NewTopic],
        validate_only: bool,
    ) -> Result<Outcomes, ClientError> {
        let config = |(name, value): &(String, String)| CreatableTopicConfig {
            name: Str::from(name),
            value: Some(Str::from(value)),
        };
        let assignment = |(partition_index, nodes): (&i32, &Vec<NodeId>)| CreatableReplicaAssignment {
            partition_index: *partition_index,
            broker_ids: nodes.clone(),
        };
        let topic = |topic: &NewTopic| CreatableTopic {
            name: Str::from(&topic.name),
            // -1: the broker's default (KIP-464).
            num_partitions: topic.partitions.unwrap_or(-1),
            replication_factor: topic.replicas.unwrap_or(-1),
            assignments: topic.assignments.iter().map(assignment).collect(),
            configs: topic.configs.iter().map(config).collect(),
        };
        let request = CreateTopicsRequest {
            topics: topics.iter().map(topic).collect(),
            timeout_ms: self.timeout_ms(),
            validate_only,
        };
        let response = self.send(To::Controller, &request).await?;
        let outcomes = response
            .topics
            .iter()
            .map(|topic| outcome(topic.name.to_string(), topic.error_code, topic.error_message.as_deref()));
        Ok(outcomes.collect())
    }

    /// Deletes topics and their records.
    ///
    /// # Errors
    /// Fails if the request gets no response.
    pub async fn delete_topics(&self, names: &[String]) -> Result<Outcomes, ClientError> {
        self.delete_topics_with(names, false).await
    }

    /// Like [`Self::delete_topics`]. With `force`, Chronik also deletes topics that it could not restore whole.
    ///
    /// # Errors
    /// Fails if the request gets no response.
    pub async fn delete_topics_with(&self, names: &[String], force: bool) -> Result<Outcomes, ClientError> {
        let make = |version| {
            let by_name =
                |name: &String| DeleteTopicState { name: Some(Str::from(name)), ..Default::default() };
            // Since version 6, topics can also be identified by id, so the names are in a different field.
            let (topics, topic_names) = if version >= 6 {
                (names.iter().map(by_name).collect(), Vec::new())
            } else {
                (Vec::new(), names.iter().map(Str::from).collect())
            };
            DeleteTopicsRequest { topics, topic_names, timeout_ms: self.timeout_ms(), force }
        };
        let response = self.send_up_to(To::Controller, i16::MAX, make).await?;
        let outcomes = response.responses.iter().map(|topic| {
            let name = topic.name.as_deref().unwrap_or_default();
            outcome(name.to_owned(), topic.error_code, topic.error_message.as_deref())
        });
        Ok(outcomes.collect())
    }

    /// Deletes all current records of a topic. The topic keeps its configs, and its offsets continue. Returns the
    /// errors of partitions that were not emptied.
    ///
    /// # Errors
    /// Fails if the cluster is unreachable or the topic does not exist.
    pub async fn empty_topic(&self, name: &str) -> Result<Vec<ClientError>, ClientError> {
        let ends = self.topic(name, false).await?.partitions.into_keys().map(|index| (index, END)).collect();
        Ok(self.delete_records(name, &ends).await?.into_values().collect())
    }

    /// Deletes the records before an offset, in each of these partitions. Returns the errors of rejected partitions.
    ///
    /// # Errors
    /// Fails if a partition does not exist or a leader is unreachable. Other leaders may have deleted their records.
    pub async fn delete_records(
        &self,
        name: &str,
        offsets: &BTreeMap<i32, i64>,
    ) -> Result<BTreeMap<i32, ClientError>, ClientError> {
        let mut by_leader: BTreeMap<NodeId, Vec<DeleteRecordsPartition>> = BTreeMap::new();
        for (&partition_index, &offset) in offsets {
            let leader = self.leader(name, partition_index).await?;
            by_leader.entry(leader).or_default().push(DeleteRecordsPartition { partition_index, offset });
        }
        let mut rejections = BTreeMap::new();
        for (leader, partitions) in by_leader {
            let topics = vec![DeleteRecordsTopic { name: Str::from(name), partitions }];
            let request = DeleteRecordsRequest { topics, timeout_ms: self.timeout_ms() };
            let response = self.send(To::Broker(leader), &request).await?;
            for partition in response.topics.iter().flat_map(|topic| &topic.partitions) {
                let code = partition.error_code;
                let why = if code == ErrorCode::KafkaStorageError.code() {
                    Some(
                        "the leader failed to persist the deletion, so a restart may bring the records \
                         back; `chronik cluster status` shows the cause. If its disk is full, delete a \
                         topic or remove other files from it, and retry",
                    )
                } else {
                    (code == ErrorCode::PolicyViolation.code())
                        .then_some("its cleanup.policy is compact only, or it is a read replica's mirror or a link's mirror topic")
                };
                let what = || format!("{name}-{}", partition.partition_index);
                if let Err(error) = ClientError::check(code, why, what) {
                    rejections.insert(partition.partition_index, error);
                }
            }
        }
        Ok(rejections)
    }

    /// Sets some topic configs, and resets others to the broker's defaults.
    ///
    /// # Errors
    /// Fails if the change is rejected.
    pub async fn alter_topic(
        &self,
        name: &str,
        set: &[(String, String)],
        unset: &[String],
    ) -> Result<(), ClientError> {
        self.alter_configs(ConfigOwner::Topic(name), set, unset, false).await
    }

    /// Increases a topic's partition count to `count`.
    ///
    /// # Errors
    /// Fails if the change is rejected.
    pub async fn add_partitions(&self, name: &str, count: i32) -> Result<(), ClientError> {
        self.request_partitions(name, count, false).await
    }

    /// Returns whether a topic is a link's mirror topic or a read replica's followed topic. Kafka's API has no field for
    /// that, but they reject an invalid partition count with another error.
    ///
    /// # Errors
    /// Fails if the topic does not exist, or without the Alter permission on it.
    pub async fn is_read_only_topic(&self, name: &str) -> Result<bool, ClientError> {
        let Err(error) = self.request_partitions(name, 0, true).await else { return Ok(false) };
        match error.code() {
            Some(ErrorCode::PolicyViolation) => Ok(true),
            Some(ErrorCode::InvalidPartitions | ErrorCode::InvalidRequest) => Ok(false),
            _ => Err(error),
        }
    }

    async fn request_partitions(
        &self,
        name: &str,
        count: i32,
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let topic = CreatePartitionsTopic { name: Str::from(name), count, assignments: None };
        let request =
            CreatePartitionsRequest { topics: vec![topic], timeout_ms: self.timeout_ms(), validate_only };
        let response = self.send(To::Controller, &request).await?;
        response.results.iter().try_for_each(|result| {
            outcome(name.to_owned(), result.error_code, result.error_message.as_deref()).1
        })
    }

    /// Describes the named topic configs, or all of them, with their sources.
    ///
    /// # Errors
    /// Fails if the request fails or is rejected.
    pub async fn topic_configs(
        &self,
        name: &str,
        keys: Option<&[&'static str]>,
    ) -> Result<Vec<DescribeConfigsResourceResult>, ClientError> {
        self.configs(ConfigOwner::Topic(name), keys).await
    }

    /// Returns the size in bytes of each replica of these topics, or of all topics.
    ///
    /// # Errors
    /// Fails if the cluster is unreachable. Nodes that do not respond are omitted.
    pub async fn replica_sizes(
        &self,
        topics: Option<&[&str]>,
    ) -> Result<BTreeMap<TopicPartition, BTreeMap<NodeId, i64>>, ClientError> {
        let metadata = self.metadata(topics.or(Some(&[])), false).await?;
        let named = topics.map(|_| {
            let topic = |topic: &chronik_protocol::messages::metadata::MetadataResponseTopic| {
                DescribableLogDirTopic {
                    topic: topic.name.clone().unwrap_or_default(),
                    partitions: topic.partitions.iter().map(|partition| partition.partition_index).collect(),
                }
            };
            metadata.topics.iter().map(topic).collect()
        });
        let request = DescribeLogDirsRequest { topics: named };
        let mut sizes: BTreeMap<TopicPartition, BTreeMap<NodeId, i64>> = BTreeMap::new();
        for broker in &metadata.brokers {
            let Ok(response) = self.send(To::Broker(broker.node_id), &request).await else { continue };
            for topic in response.results.into_iter().flat_map(|directory| directory.topics) {
                for partition in topic.partitions.into_iter().filter(|partition| !partition.is_future_key) {
                    let of_nodes =
                        sizes.entry((topic.name.to_string(), partition.partition_index)).or_default();
                    of_nodes.insert(broker.node_id, partition.partition_size);
                }
            }
        }
        Ok(sizes)
    }

    /// Returns the timeout in the form that requests carry.
    fn timeout_ms(&self) -> i32 {
        i32::try_from(self.options().request_timeout.as_millis()).unwrap_or(i32::MAX)
    }
}

fn outcome(name: String, code: i16, message: Option<&str>) -> (String, Result<(), ClientError>) {
    let checked = ClientError::check(code, message, || format!("topic {name}"));
    (name, checked)
}
