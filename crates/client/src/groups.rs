//! Groups of every type: listing, members, offsets and lag.

mod members;
mod offsets;
mod problems;
mod queues;
mod share_warnings;

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::{ErrorCode, NodeId};
use chronik_protocol::Str;
use chronik_protocol::messages::list_groups::ListGroupsRequest;
use chronik_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use chronik_protocol::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchResponseTopics,
};
use schemars::JsonSchema;
use serde::Serialize;

use self::offsets::share_offsets_in;
pub use self::offsets::{GroupOffset, GroupPositions};
pub use self::queues::{DroppedRecords, QueueCounts};
use crate::read::{EARLIEST, LATEST};
use crate::{Client, ClientError, To, TopicPartition};

/// The last versions that identify topics by name.
const OFFSET_FETCH_BY_NAME: i16 = 9;
const OFFSET_COMMIT_BY_NAME: i16 = 9;

/// The protocol by which a group's members coordinate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum GroupType {
    /// JoinGroup and SyncGroup.
    #[default]
    Classic,
    /// The consumer protocol (KIP-848).
    Consumer,
    /// A queue (KIP-932).
    Share,
    /// The Streams protocol (KIP-1071).
    Streams,
}

impl GroupType {
    /// All types.
    pub const ALL: [Self; 4] = [Self::Classic, Self::Consumer, Self::Share, Self::Streams];

    /// Returns Kafka's name of the type.
    pub fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Consumer => "consumer",
            Self::Share => "share",
            Self::Streams => "streams",
        }
    }

    /// Parses a name, ignoring case.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|one| one.name().eq_ignore_ascii_case(name))
    }
}

/// A group in a listing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct GroupSummary {
    /// The group id.
    pub group: String,
    /// `Stable`, `Empty`, and so on.
    pub state: String,
    /// `classic`, `consumer`, `share` or `streams`.
    pub r#type: String,
    /// The protocol type: `consumer` for consumer groups.
    pub protocol: String,
}

impl GroupSummary {
    /// Returns the type. Brokers that report none have only classic groups.
    pub fn group_type(&self) -> GroupType {
        GroupType::from_name(&self.r#type).unwrap_or_default()
    }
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
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct GroupDescription {
    /// The group id.
    pub group: String,
    /// The group type.
    pub r#type: GroupType,
    /// `Stable`, `Empty`, and so on.
    pub state: String,
    /// The partition assignor: `range`, `cooperative-sticky`, and so on.
    pub protocol: String,
    /// The group epoch; null for a classic group.
    pub epoch: Option<i32>,
    /// The group epoch for which the target assignment was computed; null for a classic group.
    pub assignment_epoch: Option<i32>,
    /// The topics of a Streams group.
    pub topology: Option<TopologyTopics>,
    /// The members.
    pub members: Vec<GroupMember>,
    /// The partitions that have a committed offset or are assigned to a member.
    pub offsets: Vec<GroupOffset>,
    /// The records of a share group by topic and state, if the brokers report them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub queues: Vec<QueueCounts>,
    /// What delays or drops the records of a share group. Some warnings need DescribeConfigs on the group.
    pub warnings: Vec<String>,
}

/// The topics of a Streams group's topology.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct TopologyTopics {
    /// The topics that the application consumes.
    pub source_topics: Vec<String>,
    /// The repartition and changelog topics.
    pub internal_topics: Vec<String>,
}

/// A member of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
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
    /// The member epoch, which is -2 for a static member that has left; null in a classic group.
    pub epoch: Option<i32>,
    /// Whether the member uses the classic protocol, as it may in a consumer group during a migration.
    pub is_classic: bool,
    /// The subscribed topics; null for members of a Streams group, and for those that are not consumers.
    pub topics: Option<Vec<String>>,
    /// The subscribed regular expression, if the broker evaluates it.
    pub regex: Option<String>,
    /// The partitions that the member has once the rebalance ends; null in classic and share groups.
    pub target_partitions: Option<Vec<String>>,
    /// The active tasks in a Streams group, such as `0_1`.
    pub active_tasks: Option<Vec<String>>,
    /// The standby tasks in a Streams group.
    pub standby_tasks: Option<Vec<String>>,
    /// Why the member gets no records, or none from some of its target partitions.
    pub problem: Option<String>,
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
            let by_offsets =
                offset.committed.zip(offset.end).map(|(at, end)| chronik_base::consumer_lag(at, end));
            offset.lag = offset.committed.and(offset.share_lag).or(by_offsets);
        }
    }

    /// Sets the offsets, and adds the assigned partitions that have none.
    fn set_offsets(&mut self, offsets: Vec<GroupOffset>) {
        let keyed = offsets.into_iter().map(|offset| ((offset.topic.clone(), offset.partition), (offset, 0)));
        let mut all: BTreeMap<TopicPartition, (GroupOffset, usize)> = keyed.collect();
        for member in &self.members {
            for (topic, partition) in member.partitions.iter().filter_map(|name| partition_of(name)) {
                let entry = all.entry((topic.to_owned(), partition));
                let (offset, owners) =
                    entry.or_insert_with_key(|key| (GroupOffset::uncommitted(key.clone()), 0));
                offset.client_id = (*owners == 0).then(|| member.client_id.clone());
                *owners += 1;
            }
        }
        self.offsets = all.into_values().map(|(offset, _)| offset).collect();
    }
}

/// Splits a name such as `orders-0`. Members list no negative partitions, so the last dash is the separator.
fn partition_of(name: &str) -> Option<(&str, i32)> {
    let (topic, partition) = name.rsplit_once('-')?;
    Some((topic, partition.parse().ok()?))
}

fn committed_offset((key, committed): (TopicPartition, i64)) -> GroupOffset {
    GroupOffset { committed: Some(committed), ..GroupOffset::uncommitted(key) }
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

    /// Describes a group of any type with its members, offsets and lag.
    ///
    /// # Errors
    /// Fails if the group does not exist or the request fails.
    pub async fn describe_group(&self, group: &str) -> Result<GroupDescription, ClientError> {
        self.with_lag(self.members_and_offsets(group).await?).await
    }

    /// Like [`Client::describe_group`], but with all partitions of the group's topics, even those that have neither a
    /// committed offset nor a member.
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
        let mut description = self.members_of(group).await?;
        let offsets = match description.r#type {
            GroupType::Share => {
                let described = self.share_offsets(group, true).await?;
                description.queues = queues::queue_counts(&described.queues);
                share_offsets_in(&described)
            }
            _ => self.committed_offsets(group).await?.into_iter().map(committed_offset).collect(),
        };
        description.set_offsets(offsets);
        self.find_problems(&mut description).await?;
        Ok(description)
    }

    async fn with_lag(&self, mut description: GroupDescription) -> Result<GroupDescription, ClientError> {
        let partitions: Vec<TopicPartition> = description.partitions().collect();
        let starts = self.offsets_at(&partitions, EARLIEST).await?;
        description.set_log_offsets(&starts, &self.offsets_at(&partitions, LATEST).await?);
        if description.r#type == GroupType::Share {
            description.warnings = self.share_warnings(&description).await?;
        }
        Ok(description)
    }

    /// Describes many groups of one coordinator with two requests per type, and omits those that it rejects. Members
    /// have no [`GroupMember::problem`], and the lag is unknown until [`GroupDescription::set_log_offsets`] is called.
    ///
    /// # Errors
    /// Fails if the coordinator is unreachable.
    pub async fn describe_groups(
        &self,
        coordinator: NodeId,
        groups: &[GroupSummary],
    ) -> Result<Vec<GroupDescription>, ClientError> {
        let (to, mut descriptions) = (To::Broker(coordinator), Vec::new());
        for group_type in GroupType::ALL {
            let of_type = groups.iter().filter(|group| group.group_type() == group_type);
            let ids: Vec<Str> = of_type.map(|group| Str::from(&group.group)).collect();
            if ids.is_empty() {
                continue;
            }
            let described = self.members_of_all(group_type, to, ids.clone()).await?;
            let mut offsets = self.offsets_of_all(group_type, to, ids).await?;
            for mut description in described.into_iter().flatten() {
                let Some(offsets) = offsets.remove(&description.group) else { continue };
                description.set_offsets(offsets);
                descriptions.push(description);
            }
        }
        Ok(descriptions)
    }

    /// Fetches the offsets of groups that have one type and one coordinator, and omits those that it rejects.
    async fn offsets_of_all(
        &self,
        group_type: GroupType,
        to: To<'_>,
        ids: Vec<Str>,
    ) -> Result<BTreeMap<String, Vec<GroupOffset>>, ClientError> {
        let mut offsets = BTreeMap::new();
        if group_type == GroupType::Share {
            for group in self
                .describe_share_offsets(to, ids, false)
                .await?
                .iter()
                .filter(|group| group.error_code == 0)
            {
                offsets.insert(group.group_id.to_string(), share_offsets_in(group));
            }
            return Ok(offsets);
        }
        let all_offsets = |group_id| OffsetFetchRequestGroup { group_id, topics: None, ..Default::default() };
        let make = |_| OffsetFetchRequest {
            groups: ids.into_iter().map(all_offsets).collect(),
            ..Default::default()
        };
        let fetched = self.send_up_to(to, OFFSET_FETCH_BY_NAME, make).await?;
        for group in fetched.groups.iter().filter(|group| group.error_code == 0) {
            offsets.insert(
                group.group_id.to_string(),
                committed_in(&group.topics).map(committed_offset).collect(),
            );
        }
        Ok(offsets)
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
        let response = self.send_to_coordinator(To::Group(group), OFFSET_FETCH_BY_NAME, make).await?;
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
        let response = self.send_to_coordinator(To::Group(group), OFFSET_COMMIT_BY_NAME, make).await?;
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
