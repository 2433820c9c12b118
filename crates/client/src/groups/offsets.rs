//! Reads, resets and deletes the offsets of a group of any type. Share groups have their own APIs (KIP-932).

use std::collections::BTreeMap;

use chronik_base::ErrorCode;
use chronik_protocol::Str;
use chronik_protocol::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use chronik_protocol::messages::delete_groups::DeleteGroupsRequest;
use chronik_protocol::messages::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequestTopic,
};
use chronik_protocol::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsResponseGroup,
};
use chronik_protocol::messages::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use schemars::JsonSchema;
use serde::Serialize;

use crate::{Client, ClientError, OffsetMove, To, TopicPartition};

/// A group's offset and lag in one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct GroupOffset {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The committed offset, if there is one. For a share group it is the start offset: all records before it are
    /// complete.
    pub committed: Option<i64>,
    /// The partition's log start offset; absent if the partition has no leader or no longer exists.
    pub start: Option<i64>,
    /// The partition's end offset; absent if the partition has no leader or no longer exists.
    pub end: Option<i64>,
    /// The end offset minus the committed offset; absent if either is. A share group's lag excludes the records that
    /// were completed out of order.
    pub lag: Option<i64>,
    /// The lag that the coordinator of a share group reports.
    #[serde(skip)]
    pub share_lag: Option<i64>,
    /// The client id of the member that the partition is assigned to; absent if several members share it.
    pub client_id: Option<String>,
}

impl GroupOffset {
    /// Returns an unassigned partition without a committed offset, whose start and end offsets are unknown.
    pub fn uncommitted((topic, partition): TopicPartition) -> Self {
        Self { topic, partition, ..Self::default() }
    }

    /// Returns the lag or, without a committed offset, its upper bound: all records of the partition. Returns `None` if
    /// the partition's offsets are unknown.
    pub fn unread(&self) -> Option<i64> {
        let by_offsets = || Some(self.end?.saturating_sub(self.committed.or(self.start)?).max(0));
        self.committed.and(self.share_lag).or_else(by_offsets)
    }
}

/// The offsets of a group before a reset.
#[derive(Clone, Debug)]
pub struct GroupPositions {
    group: String,
    is_share: bool,
    /// The committed offsets, or the start offsets of a share group.
    pub committed: BTreeMap<TopicPartition, i64>,
}

/// Returns the start offset and lag of each share-partition.
pub(super) fn share_offsets_in(group: &DescribeShareGroupOffsetsResponseGroup) -> Vec<GroupOffset> {
    let mut offsets = Vec::new();
    for topic in &group.topics {
        // A partition's error may concern only its lag.
        offsets.extend(topic.partitions.iter().map(|partition| GroupOffset {
            committed: Some(partition.start_offset).filter(|offset| *offset >= 0),
            share_lag: Some(partition.lag).filter(|lag| *lag >= 0 && partition.error_code == 0),
            ..GroupOffset::uncommitted((topic.topic_name.to_string(), partition.partition_index))
        }));
    }
    offsets
}

impl Client {
    pub(super) async fn describe_share_offsets(
        &self,
        to: To<'_>,
        group_ids: Vec<Str>,
        include_queues: bool,
    ) -> Result<Vec<DescribeShareGroupOffsetsResponseGroup>, ClientError> {
        let all_topics = |group_id| DescribeShareGroupOffsetsRequestGroup { group_id, topics: None };
        let request = DescribeShareGroupOffsetsRequest {
            groups: group_ids.into_iter().map(all_topics).collect(),
            include_queues,
        };
        Ok(self.send(to, &request).await?.groups)
    }

    pub(super) async fn share_offsets(
        &self,
        group: &str,
        include_queues: bool,
    ) -> Result<DescribeShareGroupOffsetsResponseGroup, ClientError> {
        let attempt = || async move {
            let mut described =
                self.describe_share_offsets(To::Group(group), vec![Str::from(group)], include_queues).await?;
            let described = described.pop().unwrap_or_default();
            let message = described.error_message.as_deref();
            ClientError::check(described.error_code, message, || format!("group {group}"))?;
            Ok(described)
        };
        self.retry_transient(attempt).await
    }

    /// Returns the topics of a share group, each with its creation time if the brokers report it.
    pub(crate) async fn share_topics(
        &self,
        group: &str,
    ) -> Result<BTreeMap<String, Option<i64>>, ClientError> {
        let described = self.share_offsets(group, true).await?;
        let created =
            described.queues.iter().map(|one| (one.topic_name.to_string(), Some(one.topic_created_ms)));
        Ok(described.topics.iter().map(|topic| (topic.topic_name.to_string(), None)).chain(created).collect())
    }

    /// Fetches the offsets of a group of any type. With `is_share`, a group that does not exist is a new share group.
    ///
    /// # Errors
    /// Fails if a request fails or is rejected.
    pub async fn group_positions(&self, group: &str, is_share: bool) -> Result<GroupPositions, ClientError> {
        let mut positions = GroupPositions { group: group.to_owned(), is_share, committed: BTreeMap::new() };
        if self.is_share_group(group).await? {
            positions.is_share = true;
            for offset in share_offsets_in(&self.share_offsets(group, false).await?) {
                positions
                    .committed
                    .extend(offset.committed.map(|start| ((offset.topic, offset.partition), start)));
            }
        } else if !is_share {
            positions.committed = self.committed_offsets(group).await?;
        }
        Ok(positions)
    }

    /// Resets the offsets of an empty group. A share group also discards its delivery state in these partitions.
    /// Returns the errors of rejected partitions.
    ///
    /// # Errors
    /// Fails if the coordinator is unreachable, or rejects the whole request.
    pub async fn reset_offsets(
        &self,
        GroupPositions { group, is_share, .. }: &GroupPositions,
        moves: &[OffsetMove],
    ) -> Result<Vec<ClientError>, ClientError> {
        if !is_share {
            return self.commit_offsets(group, moves.iter().map(OffsetMove::commit)).await;
        }
        let mut topics: Vec<AlterShareGroupOffsetsRequestTopic> = Vec::new();
        for one in moves {
            let partition = AlterShareGroupOffsetsRequestPartition {
                partition_index: one.partition,
                start_offset: one.after,
            };
            match topics.iter_mut().rfind(|topic| *topic.topic_name == *one.topic) {
                Some(topic) => topic.partitions.push(partition),
                None => topics.push(AlterShareGroupOffsetsRequestTopic {
                    topic_name: Str::from(&one.topic),
                    partitions: vec![partition],
                }),
            }
        }
        let request = AlterShareGroupOffsetsRequest { group_id: Str::from(group), topics };
        let response = self.send_to_coordinator(To::Group(group), i16::MAX, |_| request).await?;
        ClientError::check(response.error_code, response.error_message.as_deref(), || {
            format!("group {group}")
        })?;
        let mut rejections = Vec::new();
        for topic in &response.responses {
            for one in &topic.partitions {
                let what = || format!("{}-{}", topic.topic_name, one.partition_index);
                rejections
                    .extend(ClientError::check(one.error_code, one.error_message.as_deref(), what).err());
            }
        }
        Ok(rejections)
    }

    /// Deletes a group that has no members, with its offsets.
    ///
    /// # Errors
    /// Fails if a request fails or is rejected.
    pub async fn delete_group(&self, group: &str) -> Result<(), ClientError> {
        let request = DeleteGroupsRequest { groups_names: vec![Str::from(group)] };
        let response = self.send_to_coordinator(To::Group(group), i16::MAX, |_| request).await?;
        response.results.iter().try_for_each(|one| {
            ClientError::check(one.error_code, one.error_message.as_deref(), || format!("group {group}"))
        })
    }

    /// Deletes a group's offsets in a topic that its members do not subscribe to. A share group must be empty.
    ///
    /// # Errors
    /// Fails if a request fails or is rejected.
    pub async fn delete_offsets(&self, group: &str, topic: &str) -> Result<(), ClientError> {
        let (group_id, name) = (Str::from(group), Str::from(topic));
        let (of_group, of_topic) = (|| format!("group {group}"), || format!("topic {topic}"));
        if self.is_share_group(group).await? {
            let topics = vec![DeleteShareGroupOffsetsRequestTopic { topic_name: name }];
            let request = DeleteShareGroupOffsetsRequest { group_id, topics };
            let response = self.send_to_coordinator(To::Group(group), i16::MAX, |_| request).await?;
            ClientError::check(response.error_code, response.error_message.as_deref(), of_group)?;
            let mut results = response.responses.iter();
            return results.try_for_each(|one| {
                ClientError::check(one.error_code, one.error_message.as_deref(), of_topic)
            });
        }
        let indexes = self.topic(topic, false).await?.partitions.into_keys();
        let partitions =
            indexes.map(|partition_index| OffsetDeleteRequestPartition { partition_index }).collect();
        let request =
            OffsetDeleteRequest { group_id, topics: vec![OffsetDeleteRequestTopic { name, partitions }] };
        let response = self.send_to_coordinator(To::Group(group), i16::MAX, |_| request).await?;
        ClientError::check(response.error_code, None, of_group)?;
        response.topics.iter().flat_map(|topic| &topic.partitions).try_for_each(|one| {
            let is_subscribed = one.error_code == ErrorCode::GroupSubscribedToTopic.code();
            let remedy = is_subscribed.then_some("stop the members that subscribe to it first");
            ClientError::check(one.error_code, remedy, of_topic)
        })
    }
}
