//! Consumer groups: listing, members, committed offsets and lag.

use std::collections::BTreeMap;

use chronik_protocol::Str;
use chronik_protocol::messages::describe_groups::DescribeGroupsRequest;
use chronik_protocol::messages::list_groups::ListGroupsRequest;
use chronik_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use chronik_protocol::messages::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup};
use schemars::JsonSchema;
use serde::Serialize;

use crate::member::assigned;
use crate::read::LATEST;
use crate::{Client, ClientError, To, TopicPartition};

/// The last versions that identify topics by name.
const OFFSET_FETCH_BY_NAME: i16 = 9;
const OFFSET_COMMIT_BY_NAME: i16 = 9;

/// A group in a listing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct GroupSummary {
    /// The group id.
    pub group: String,
    /// `Stable`, `Empty`, and so on.
    pub state: String,
    /// `classic`, `consumer`, and so on.
    pub r#type: String,
    /// The protocol type: `consumer` for consumer groups.
    pub protocol: String,
}

/// A listing of groups.
#[derive(Debug, Default)]
pub struct GroupListing {
    /// The groups, unordered.
    pub groups: Vec<GroupSummary>,
    /// The errors of brokers that did not list their groups.
    pub rejections: Vec<ClientError>,
}

/// A group with its members, offsets and lag.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct GroupDescription {
    /// The group id.
    pub group: String,
    /// `Stable`, `Empty`, and so on.
    pub state: String,
    /// The partition assignor: `range`, `cooperative-sticky`, and so on.
    pub protocol: String,
    /// The members.
    pub members: Vec<GroupMember>,
    /// The partitions that have a committed offset or are assigned to a member.
    pub offsets: Vec<GroupOffset>,
}

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct GroupMember {
    /// The member id.
    pub id: String,
    /// The static membership id (`group.instance.id`).
    pub instance_id: Option<String>,
    /// The client id.
    pub client_id: String,
    /// The client's host.
    pub host: String,
    /// The assigned partitions, such as `orders-0`.
    pub partitions: Vec<String>,
}

/// A group's offset and lag in one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct GroupOffset {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The committed offset, if there is one.
    pub committed: Option<i64>,
    /// The partition's end offset; absent if the partition no longer exists.
    pub end: Option<i64>,
    /// The end offset minus the committed offset.
    pub lag: Option<i64>,
    /// The client id of the member that the partition is assigned to.
    pub client_id: Option<String>,
}

impl GroupDescription {
    /// Returns the total lag over all partitions.
    pub fn lag(&self) -> i64 {
        self.offsets.iter().filter_map(|offset| offset.lag).sum()
    }
}

impl Client {
    /// Lists the groups in the given states, or all groups.
    ///
    /// # Errors
    /// Fails if no broker is reachable.
    pub async fn groups(&self, states: &[String]) -> Result<GroupListing, ClientError> {
        let request =
            ListGroupsRequest { states_filter: states.iter().map(Str::from).collect(), ..Default::default() };
        // Each broker lists only the groups that it coordinates, so query all of them.
        let brokers = self.metadata(Some(&[]), false).await?.brokers;
        let mut found = GroupListing::default();
        for broker in brokers {
            let response = self.send(To::Broker(broker.node_id), &request).await?;
            let checked =
                ClientError::check(response.error_code, None, || format!("broker {}", broker.node_id));
            found.rejections.extend(checked.err());
            found.groups.extend(response.groups.into_iter().map(|group| GroupSummary {
                group: group.group_id.to_string(),
                state: group.group_state.to_string(),
                r#type: group.group_type.to_string(),
                protocol: group.protocol_type.to_string(),
            }));
        }
        Ok(found)
    }

    /// Describes a group with its members, offsets and lag.
    ///
    /// # Errors
    /// Fails if the group does not exist or the request fails.
    pub async fn describe_group(&self, group: &str) -> Result<GroupDescription, ClientError> {
        let what = || format!("group {group}");
        let request = DescribeGroupsRequest { groups: vec![Str::from(group)], ..Default::default() };
        let response = self.send(To::Group(group), &request).await?;
        let described = response.groups.into_iter().next().unwrap_or_default();
        ClientError::check(described.error_code, described.error_message.as_deref(), what)?;
        let mut owners = BTreeMap::new();
        let mut members = Vec::new();
        for member in &described.members {
            let assigned = assigned(&member.member_assignment);
            for partition in &assigned {
                owners.insert(partition.clone(), member.client_id.to_string());
            }
            members.push(GroupMember {
                id: member.member_id.to_string(),
                instance_id: member.group_instance_id.as_ref().map(ToString::to_string),
                client_id: member.client_id.to_string(),
                host: member.client_host.to_string(),
                partitions: assigned
                    .iter()
                    .map(|(topic, partition)| format!("{topic}-{partition}"))
                    .collect(),
            });
        }
        let committed = self.committed_offsets(group).await?;
        let mut partitions: Vec<TopicPartition> = committed.keys().chain(owners.keys()).cloned().collect();
        partitions.sort();
        partitions.dedup();
        // Offsets may outlive their topic.
        let ends = self.offsets_at(&partitions, LATEST).await?;
        let offset = |key: TopicPartition| {
            let (committed, end) = (committed.get(&key).copied(), ends.get(&key).copied());
            GroupOffset {
                committed,
                end,
                lag: committed.zip(end).map(|(committed, end)| end - committed),
                client_id: owners.get(&key).cloned(),
                topic: key.0,
                partition: key.1,
            }
        };
        Ok(GroupDescription {
            group: group.to_owned(),
            state: described.group_state.to_string(),
            protocol: described.protocol_data.to_string(),
            members,
            offsets: partitions.into_iter().map(offset).collect(),
        })
    }

    /// Fetches a group's committed offsets.
    ///
    /// # Errors
    /// Fails if the request fails or is rejected.
    pub async fn committed_offsets(&self, group: &str) -> Result<BTreeMap<TopicPartition, i64>, ClientError> {
        let make = |version| {
            if version >= 8 {
                let group = OffsetFetchRequestGroup {
                    group_id: Str::from(group),
                    topics: None,
                    ..Default::default()
                };
                OffsetFetchRequest { groups: vec![group], ..Default::default() }
            } else {
                OffsetFetchRequest { group_id: Str::from(group), topics: None, ..Default::default() }
            }
        };
        let response = self.send_up_to(To::Group(group), OFFSET_FETCH_BY_NAME, make).await?;
        let mut committed = BTreeMap::new();
        let what = || format!("group {group}");
        ClientError::check(response.error_code, None, what)?;
        for topic in response.topics {
            for partition in topic.partitions {
                let key = (topic.name.to_string(), partition.partition_index);
                committed.insert(key, partition.committed_offset);
            }
        }
        for entry in response.groups {
            ClientError::check(entry.error_code, None, what)?;
            for topic in entry.topics {
                for partition in topic.partitions {
                    let key = (topic.name.to_string(), partition.partition_index);
                    committed.insert(key, partition.committed_offset);
                }
            }
        }
        committed.retain(|_, offset| *offset >= 0);
        Ok(committed)
    }

    /// Commits offsets for an empty group. Returns the errors of rejected partitions.
    ///
    /// # Errors
    /// Fails if the group coordinator is unreachable.
    pub async fn commit_offsets(
        &self,
        group: &str,
        offsets: impl IntoIterator<Item = (TopicPartition, i64)>,
    ) -> Result<Vec<ClientError>, ClientError> {
        let mut topics: BTreeMap<String, Vec<OffsetCommitRequestPartition>> = BTreeMap::new();
        for ((topic, partition_index), committed_offset) in offsets {
            topics.entry(topic).or_default().push(OffsetCommitRequestPartition {
                partition_index,
                committed_offset,
                ..Default::default()
            });
        }
        let topic = |(name, partitions): (String, _)| OffsetCommitRequestTopic {
            name: Str::from(name),
            partitions,
            ..Default::default()
        };
        let make = |_| OffsetCommitRequest {
            group_id: Str::from(group),
            // No generation: only an empty group accepts this.
            generation_id_or_member_epoch: -1,
            topics: topics.into_iter().map(topic).collect(),
            ..Default::default()
        };
        let response = self.send_up_to(To::Group(group), OFFSET_COMMIT_BY_NAME, make).await?;
        let results = response.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(move |partition| {
                ClientError::check(partition.error_code, None, || {
                    let index = partition.partition_index;
                    format!("{}-{index} (cannot reset a group with active members)", topic.name)
                })
            })
        });
        Ok(results.filter_map(Result::err).collect())
    }
}
