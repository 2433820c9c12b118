//! Consumer groups: listing, members, committed offsets and lag.

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::{ErrorCode, NodeId};
use chronik_protocol::Str;
use chronik_protocol::messages::describe_groups::{DescribeGroupsRequest, DescribedGroup};
use chronik_protocol::messages::list_groups::ListGroupsRequest;
use chronik_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use chronik_protocol::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchResponseTopics,
};
use schemars::JsonSchema;
use serde::Serialize;

use crate::member::assigned;
use crate::read::{EARLIEST, LATEST};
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
    /// The partition's log start offset; absent if the partition has no leader or no longer exists.
    pub start: Option<i64>,
    /// The partition's end offset; absent if the partition has no leader or no longer exists.
    pub end: Option<i64>,
    /// The end offset minus the committed offset; absent if either is.
    pub lag: Option<i64>,
    /// The client id of the member that the partition is assigned to.
    pub client_id: Option<String>,
}

impl GroupOffset {
    /// Returns an unassigned partition without a committed offset, whose start and end offsets are unknown.
    pub fn uncommitted((topic, partition): TopicPartition) -> Self {
        Self { topic, partition, committed: None, start: None, end: None, lag: None, client_id: None }
    }

    /// Returns the lag or, without a committed offset, its upper bound: all records of the partition. Returns `None` if
    /// the partition's offsets are unknown.
    pub fn unread(&self) -> Option<i64> {
        Some(self.end?.saturating_sub(self.committed.or(self.start)?).max(0))
    }
}

impl GroupDescription {
    /// Returns the sum of [`GroupOffset::unread`], or `None` if one is unknown or the group has no partitions.
    pub fn lag(&self) -> Option<i64> {
        let sum = |sum: i64, offset: &GroupOffset| Some(sum.saturating_add(offset.unread()?));
        self.offsets.iter().try_fold(0, sum).filter(|_| !self.offsets.is_empty())
    }

    /// Returns the partitions that have a committed offset or are assigned to a member.
    pub fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        self.offsets.iter().map(|offset| (offset.topic.clone(), offset.partition))
    }

    /// Sets each partition's start and end offsets, and its lag.
    pub fn set_log_offsets(
        &mut self,
        starts: &BTreeMap<TopicPartition, i64>,
        ends: &BTreeMap<TopicPartition, i64>,
    ) {
        for offset in &mut self.offsets {
            let key = (offset.topic.clone(), offset.partition);
            (offset.start, offset.end) = (starts.get(&key).copied(), ends.get(&key).copied());
            offset.lag = offset.committed.zip(offset.end).map(|(committed, end)| end - committed);
        }
    }

    fn new(described: &DescribedGroup, committed: &BTreeMap<TopicPartition, i64>) -> Self {
        let mut owners: BTreeMap<TopicPartition, Option<String>> =
            committed.keys().map(|key| (key.clone(), None)).collect();
        let mut members = Vec::new();
        for member in &described.members {
            // Other protocols, such as Kafka Connect's, do not assign partitions.
            let is_consumer = &*described.protocol_type == "consumer";
            let assigned = if is_consumer { assigned(&member.member_assignment) } else { Vec::new() };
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
            owners.extend(assigned.into_iter().map(|key| (key, Some(member.client_id.to_string()))));
        }
        let offset = |(key, client_id): (TopicPartition, Option<String>)| GroupOffset {
            committed: committed.get(&key).copied(),
            client_id,
            ..GroupOffset::uncommitted(key)
        };
        Self {
            group: described.group_id.to_string(),
            state: described.group_state.to_string(),
            protocol: described.protocol_data.to_string(),
            members,
            offsets: owners.into_iter().map(offset).collect(),
        }
    }
}

/// Returns the offsets of one group of an OffsetFetch response.
fn committed_in(topics: &[OffsetFetchResponseTopics]) -> impl Iterator<Item = (TopicPartition, i64)> {
    topics.iter().flat_map(|topic| {
        let committed = topic.partitions.iter().filter(|partition| partition.committed_offset >= 0);
        committed.map(|partition| {
            ((topic.name.to_string(), partition.partition_index), partition.committed_offset)
        })
    })
}

impl Client {
    /// Lists the groups in the given states, or all groups.
    ///
    /// # Errors
    /// Fails if no broker is reachable.
    pub async fn groups(&self, states: &[String]) -> Result<GroupListing, ClientError> {
        // Each broker lists only the groups that it coordinates, so query all of them.
        let brokers = self.metadata(Some(&[]), false).await?.brokers;
        let mut found = GroupListing::default();
        for broker in brokers {
            let listing = self.groups_of(broker.node_id, states).await?;
            found.groups.extend(listing.groups);
            found.rejections.extend(listing.rejections);
        }
        Ok(found)
    }

    /// Like [`Client::groups`], for the groups that one broker coordinates.
    ///
    /// # Errors
    /// Fails if the broker is unreachable.
    pub async fn groups_of(&self, broker: NodeId, states: &[String]) -> Result<GroupListing, ClientError> {
        let request =
            ListGroupsRequest { states_filter: states.iter().map(Str::from).collect(), ..Default::default() };
        let response = self.send(To::Broker(broker), &request).await?;
        let checked = ClientError::check(response.error_code, None, || format!("broker {broker}"));
        let groups = response.groups.into_iter().map(|group| GroupSummary {
            group: group.group_id.to_string(),
            state: group.group_state.to_string(),
            r#type: group.group_type.to_string(),
            protocol: group.protocol_type.to_string(),
        });
        Ok(GroupListing { groups: groups.collect(), rejections: checked.err().into_iter().collect() })
    }

    /// Describes a group with its members, offsets and lag.
    ///
    /// # Errors
    /// Fails if the group does not exist or the request fails.
    pub async fn describe_group(&self, group: &str) -> Result<GroupDescription, ClientError> {
        self.with_lag(self.members_and_offsets(group).await?).await
    }

    /// Like [`Client::describe_group`], but with all partitions of the group's topics. Those without a committed offset
    /// then count toward the lag even while no member is assigned to them.
    ///
    /// # Errors
    /// Fails if the group does not exist or the request fails.
    pub async fn describe_group_with_all_partitions(
        &self,
        group: &str,
    ) -> Result<GroupDescription, ClientError> {
        let mut description = self.members_and_offsets(group).await?;
        let listed: BTreeSet<TopicPartition> = description.partitions().collect();
        let mut names: Vec<&str> = listed.iter().map(|(topic, _)| topic.as_str()).collect();
        names.dedup();
        for topic in self.metadata(Some(&names), false).await?.topics {
            let name = topic.name.as_deref().unwrap_or_default();
            let all = topic.partitions.iter().map(|partition| (name.to_owned(), partition.partition_index));
            description.offsets.extend(all.filter(|key| !listed.contains(key)).map(GroupOffset::uncommitted));
        }
        description
            .offsets
            .sort_by(|one, other| (&one.topic, one.partition).cmp(&(&other.topic, other.partition)));
        self.with_lag(description).await
    }

    async fn members_and_offsets(&self, group: &str) -> Result<GroupDescription, ClientError> {
        let what = || format!("group {group}");
        let request = DescribeGroupsRequest { groups: vec![Str::from(group)], ..Default::default() };
        let response = self.send(To::Group(group), &request).await?;
        let described = response.groups.into_iter().next().unwrap_or_default();
        ClientError::check(described.error_code, described.error_message.as_deref(), what)?;
        Ok(GroupDescription::new(&described, &self.committed_offsets(group).await?))
    }

    async fn with_lag(&self, mut description: GroupDescription) -> Result<GroupDescription, ClientError> {
        let partitions: Vec<TopicPartition> = description.partitions().collect();
        let starts = self.offsets_at(&partitions, EARLIEST).await?;
        description.set_log_offsets(&starts, &self.offsets_at(&partitions, LATEST).await?);
        Ok(description)
    }

    /// Describes many groups of one coordinator with two requests, and omits those that it rejects. The lag is unknown
    /// until [`GroupDescription::set_log_offsets`] is called.
    ///
    /// # Errors
    /// Fails if the coordinator is unreachable.
    pub async fn describe_groups(
        &self,
        coordinator: NodeId,
        groups: &[GroupSummary],
    ) -> Result<Vec<GroupDescription>, ClientError> {
        let ids = || groups.iter().map(|group| Str::from(&group.group));
        let request = DescribeGroupsRequest { groups: ids().collect(), ..Default::default() };
        let described = self.send(To::Broker(coordinator), &request).await?;
        let all_offsets = |group_id| OffsetFetchRequestGroup { group_id, topics: None, ..Default::default() };
        let make = |_| OffsetFetchRequest { groups: ids().map(all_offsets).collect(), ..Default::default() };
        let fetched = self.send_up_to(To::Broker(coordinator), OFFSET_FETCH_BY_NAME, make).await?;
        let fetched = fetched.groups.iter().filter(|group| group.error_code == 0);
        let fetched: BTreeMap<&str, _> = fetched.map(|group| (&*group.group_id, &group.topics)).collect();
        let description = |group: &DescribedGroup| {
            Some(GroupDescription::new(group, &committed_in(fetched.get(&*group.group_id)?).collect()))
        };
        Ok(described.groups.iter().filter(|group| group.error_code == 0).filter_map(description).collect())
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
            committed.extend(committed_in(&entry.topics));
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
                    let has_members = partition.error_code == ErrorCode::UnknownMemberId.code();
                    let cause = if has_members { " (cannot reset a group with active members)" } else { "" };
                    format!("{}-{}{cause}", topic.name, partition.partition_index)
                })
            })
        });
        Ok(results.filter_map(Result::err).collect())
    }
}
