//! Topics: creating, changing and deleting them, what was set for them, and how large they are.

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

/// DeleteRecords takes this for the end of a partition.
const END: i64 = -1;

/// A topic that is to be created. What is left out is the broker's default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewTopic {
    /// Its name.
    pub name: String,
    /// Its partitions.
    pub partitions: Option<i32>,
    /// Replicas of each partition.
    pub replicas: Option<i16>,
    /// The nodes that get the replicas of each partition, the preferred leader first. Then neither of the two
    /// numbers may be there.
    pub assignments: BTreeMap<i32, Vec<NodeId>>,
    /// Its configs.
    pub configs: Vec<(String, String)>,
}

/// What became of each topic of a request.
pub type Outcomes = Vec<(String, Result<(), ClientError>)>;

impl Client {
    /// Creates topics, or only checks whether they could be.
    ///
    /// # Errors
    /// The cluster can't be asked.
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
        let answer = self.send(To::Controller, &request).await?;
        let outcomes = answer
            .topics
            .iter()
            .map(|topic| outcome(topic.name.to_string(), topic.error_code, topic.error_message.as_deref()));
        Ok(outcomes.collect())
    }

    /// Deletes topics with their records.
    ///
    /// # Errors
    /// The cluster can't be asked.
    pub async fn delete_topics(&self, names: &[String]) -> Result<Outcomes, ClientError> {
        let make = |version| {
            let by_name =
                |name: &String| DeleteTopicState { name: Some(Str::from(name)), ..Default::default() };
            // From version 6 on topics can be named by id as well, so names have moved.
            let (topics, topic_names) = if version >= 6 {
                (names.iter().map(by_name).collect(), Vec::new())
            } else {
                (Vec::new(), names.iter().map(Str::from).collect())
            };
            DeleteTopicsRequest { topics, topic_names, timeout_ms: self.timeout_ms() }
        };
        let answer = self.send_up_to(To::Controller, i16::MAX, make).await?;
        let outcomes = answer.responses.iter().map(|topic| {
            let name = topic.name.as_deref().unwrap_or_default();
            outcome(name.to_owned(), topic.error_code, topic.error_message.as_deref())
        });
        Ok(outcomes.collect())
    }

    /// Deletes all records that a topic has now. It stays, with its settings, and its offsets go on. Gives
    /// why some partitions still have theirs.
    ///
    /// # Errors
    /// The cluster can't be asked, or has no such topic.
    pub async fn empty_topic(&self, name: &str) -> Result<Vec<ClientError>, ClientError> {
        let mut by_leader: BTreeMap<NodeId, Vec<DeleteRecordsPartition>> = BTreeMap::new();
        for &partition_index in self.topic(name, false).await?.partitions.keys() {
            let leader = self.leader(name, partition_index).await?;
            by_leader
                .entry(leader)
                .or_default()
                .push(DeleteRecordsPartition { partition_index, offset: END });
        }
        let mut refusals = Vec::new();
        for (leader, partitions) in by_leader {
            let topics = vec![DeleteRecordsTopic { name: Str::from(name), partitions }];
            let request = DeleteRecordsRequest { topics, timeout_ms: self.timeout_ms() };
            let answer = self.send(To::Broker(leader), &request).await?;
            for partition in answer.topics.iter().flat_map(|topic| &topic.partitions) {
                let code = partition.error_code;
                let why = if code == ErrorCode::KafkaStorageError.code() {
                    Some(
                        "the leader could not store the deletion, so a restart may bring the records back; `chronik cluster status` names the cause. If its disk is full, delete a topic or remove other files from it, and try again",
                    )
                } else {
                    (code == ErrorCode::PolicyViolation.code())
                        .then_some("by its cleanup.policy it is only compacted")
                };
                let what = || format!("{name}-{}", partition.partition_index);
                refusals.extend(ClientError::check(code, why, what).err());
            }
        }
        Ok(refusals)
    }

    /// Sets configs of a topic, and sets others back to the broker's defaults.
    ///
    /// # Errors
    /// Why that was refused.
    pub async fn alter_topic(
        &self,
        name: &str,
        set: &[(String, String)],
        unset: &[String],
    ) -> Result<(), ClientError> {
        self.alter_configs(ConfigOwner::Topic(name), set, unset, false).await
    }

    /// Gives a topic more partitions, so that it has `count`.
    ///
    /// # Errors
    /// Why that was refused.
    pub async fn add_partitions(&self, name: &str, count: i32) -> Result<(), ClientError> {
        let topic = CreatePartitionsTopic { name: Str::from(name), count, assignments: None };
        let request = CreatePartitionsRequest {
            topics: vec![topic],
            timeout_ms: self.timeout_ms(),
            validate_only: false,
        };
        let answer = self.send(To::Controller, &request).await?;
        answer.results.iter().try_for_each(|result| {
            outcome(name.to_owned(), result.error_code, result.error_message.as_deref()).1
        })
    }

    /// Some configs of a topic, or all, with where each comes from.
    ///
    /// # Errors
    /// Why they can't be told.
    pub async fn topic_configs(
        &self,
        name: &str,
        keys: Option<&[&'static str]>,
    ) -> Result<Vec<DescribeConfigsResourceResult>, ClientError> {
        self.configs(ConfigOwner::Topic(name), keys).await
    }

    /// The bytes that each replica of these topics takes, or of all.
    ///
    /// # Errors
    /// The cluster can't be asked. Nodes that don't answer are left out.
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
            let Ok(answer) = self.send(To::Broker(broker.node_id), &request).await else { continue };
            for topic in answer.results.into_iter().flat_map(|directory| directory.topics) {
                for partition in topic.partitions {
                    let of_nodes =
                        sizes.entry((topic.name.to_string(), partition.partition_index)).or_default();
                    of_nodes.insert(broker.node_id, partition.partition_size);
                }
            }
        }
        Ok(sizes)
    }

    /// The timeout as requests carry it.
    fn timeout_ms(&self) -> i32 {
        i32::try_from(self.options().request_timeout.as_millis()).unwrap_or(i32::MAX)
    }
}

fn outcome(name: String, code: i16, message: Option<&str>) -> (String, Result<(), ClientError>) {
    let checked = ClientError::check(code, message, || format!("topic {name}"));
    (name, checked)
}
