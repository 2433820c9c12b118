//! Describes the members of groups. Each group type has its own API, which reports the other types as not found.

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::ErrorCode;
use chronik_protocol::Str;
use chronik_protocol::messages::consumer_group_describe::{self as consumer, ConsumerGroupDescribeRequest};
use chronik_protocol::messages::describe_groups::{self as classic, DescribeGroupsRequest};
use chronik_protocol::messages::share_group_describe::{self as share, ShareGroupDescribeRequest};
use chronik_protocol::messages::streams_group_describe::{self as streams, StreamsGroupDescribeRequest};

use super::problems::PartitionCounts;
use super::{GroupDescription, GroupMember, GroupType, TopologyTopics};
use crate::member::{assigned, subscribed};
use crate::{Client, ClientError, To};

/// The member type of ConsumerGroupDescribe for the classic protocol (KIP-1099).
const CLASSIC_MEMBER: i8 = 0;

/// A group without its offsets, or why the coordinator did not describe it.
type Described = Result<GroupDescription, ClientError>;

impl Client {
    /// Describes the members of a group of any type.
    pub(super) async fn members_of(&self, group: &str) -> Described {
        self.retry_transient(|| self.members_of_any_type(group)).await
    }

    async fn members_of_any_type(&self, group: &str) -> Described {
        let coordinator = To::Broker(self.coordinator(group).await?);
        let classic = self.members_as(GroupType::Classic, coordinator, group).await;
        // Before version 6, DescribeGroups reports a missing group as dead.
        if !classic.as_ref().map_or_else(is_of_other_type, |group| group.state == "Dead") {
            return classic;
        }
        for group_type in [GroupType::Consumer, GroupType::Share, GroupType::Streams] {
            match self.members_as(group_type, coordinator, group).await {
                Err(error) if is_of_other_type(&error) => {}
                described => return described,
            }
        }
        classic
    }

    /// Returns whether the group exists and is a share group.
    pub(super) async fn is_share_group(&self, group: &str) -> Result<bool, ClientError> {
        match self.retry_transient(|| self.members_as(GroupType::Share, To::Group(group), group)).await {
            Err(error) if is_of_other_type(&error) => Ok(false),
            // The group exists, and reads a topic that the principal may not describe.
            Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => Ok(true),
            described => described.map(|_| true),
        }
    }

    async fn members_as(&self, group_type: GroupType, to: To<'_>, group: &str) -> Described {
        let described = self.members_of_all(group_type, to, vec![Str::from(group)]).await?.pop();
        described.unwrap_or_else(|| {
            let code = ErrorCode::GroupIdNotFound.code();
            Err(ClientError::Refused { what: format!("group {group}"), code, message: None })
        })
    }

    /// Describes the members of groups that have one type and one coordinator.
    pub(super) async fn members_of_all(
        &self,
        group_type: GroupType,
        to: To<'_>,
        group_ids: Vec<Str>,
    ) -> Result<Vec<Described>, ClientError> {
        Ok(match group_type {
            GroupType::Classic => {
                let request = DescribeGroupsRequest { groups: group_ids, ..Default::default() };
                self.send(to, &request).await?.groups.iter().map(of_classic).collect()
            }
            GroupType::Consumer => {
                let request = ConsumerGroupDescribeRequest { group_ids, ..Default::default() };
                self.send(to, &request).await?.groups.iter().map(of_consumer).collect()
            }
            GroupType::Share => {
                let request = ShareGroupDescribeRequest { group_ids, ..Default::default() };
                self.send(to, &request).await?.groups.iter().map(of_share).collect()
            }
            GroupType::Streams => {
                let request = StreamsGroupDescribeRequest { group_ids, ..Default::default() };
                let groups = self.send(to, &request).await?.groups;
                let topics = groups.iter().flat_map(subtopologies).flat_map(input_topics).collect();
                let counts = self.partition_counts(topics).await?;
                groups.iter().map(|group| of_streams(group, &counts)).collect()
            }
        })
    }
}

/// Returns whether the group does not have the requested type, or the broker does not have that type at all.
fn is_of_other_type(error: &ClientError) -> bool {
    matches!(error, ClientError::Unsupported { .. })
        || matches!(error.code(), Some(ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion))
}

fn empty_group(r#type: GroupType, id: &str, state: &str, code: i16, message: Option<&str>) -> Described {
    ClientError::check(code, message, || format!("group {id}"))?;
    Ok(GroupDescription { group: id.to_owned(), r#type, state: state.to_owned(), ..Default::default() })
}

fn idle_member(id: &str, instance_id: Option<&str>, client_id: &str, host: &str) -> GroupMember {
    GroupMember {
        id: id.to_owned(),
        instance_id: instance_id.map(str::to_owned),
        client_id: client_id.to_owned(),
        host: host.to_owned(),
        ..Default::default()
    }
}

fn texts(names: &[Str]) -> Vec<String> {
    names.iter().map(ToString::to_string).collect()
}

/// Appends names such as `orders-0`, or `1_0` for tasks. Omits negative numbers: `t--1` is partition 1 of `t-`.
fn add_numbered(names: &mut Vec<String>, prefix: &str, separator: char, numbers: &[i32]) {
    let mut numbers = numbers.to_vec();
    numbers.retain(|number| *number >= 0);
    numbers.sort();
    names.extend(numbers.iter().map(|number| format!("{prefix}{separator}{number}")));
}

fn of_classic(group: &classic::DescribedGroup) -> Described {
    let (code, message) = (group.error_code, group.error_message.as_deref());
    let mut described = empty_group(GroupType::Classic, &group.group_id, &group.group_state, code, message)?;
    described.protocol = group.protocol_data.to_string();
    for one in &group.members {
        let mut member =
            idle_member(&one.member_id, one.group_instance_id.as_deref(), &one.client_id, &one.client_host);
        member.is_classic = true;
        // Other protocols, such as Kafka Connect's, do not assign partitions.
        if &*group.protocol_type == "consumer" {
            for (topic, partition) in assigned(&one.member_assignment) {
                add_numbered(&mut member.partitions, &topic, '-', &[partition]);
            }
            member.topics = Some(subscribed(&one.member_metadata));
        }
        described.members.push(member);
    }
    Ok(described)
}

fn of_consumer(group: &consumer::DescribedGroup) -> Described {
    let (code, message) = (group.error_code, group.error_message.as_deref());
    let mut described = empty_group(GroupType::Consumer, &group.group_id, &group.group_state, code, message)?;
    described.protocol = group.assignor_name.to_string();
    (described.epoch, described.assignment_epoch) = (Some(group.group_epoch), Some(group.assignment_epoch));
    let partitions = |assignment: &consumer::Assignment| {
        let mut names = Vec::new();
        for topic in &assignment.topic_partitions {
            add_numbered(&mut names, &topic.topic_name, '-', &topic.partitions);
        }
        names
    };
    for one in &group.members {
        described.members.push(GroupMember {
            epoch: Some(one.member_epoch),
            is_classic: one.member_type == CLASSIC_MEMBER,
            topics: Some(texts(&one.subscribed_topic_names)),
            regex: one.subscribed_topic_regex.as_deref().filter(|regex| !regex.is_empty()).map(str::to_owned),
            partitions: partitions(&one.assignment),
            target_partitions: Some(partitions(&one.target_assignment)),
            ..idle_member(&one.member_id, one.instance_id.as_deref(), &one.client_id, &one.client_host)
        });
    }
    Ok(described)
}

fn of_share(group: &share::DescribedGroup) -> Described {
    let (code, message) = (group.error_code, group.error_message.as_deref());
    let mut described = empty_group(GroupType::Share, &group.group_id, &group.group_state, code, message)?;
    described.protocol = group.assignor_name.to_string();
    (described.epoch, described.assignment_epoch) = (Some(group.group_epoch), Some(group.assignment_epoch));
    for one in &group.members {
        let mut member = idle_member(&one.member_id, None, &one.client_id, &one.client_host);
        (member.epoch, member.topics) = (Some(one.member_epoch), Some(texts(&one.subscribed_topic_names)));
        for topic in &one.assignment.topic_partitions {
            add_numbered(&mut member.partitions, &topic.topic_name, '-', &topic.partitions);
        }
        described.members.push(member);
    }
    Ok(described)
}

fn subtopologies(group: &streams::DescribedGroup) -> &[streams::Subtopology] {
    group.topology.as_ref().and_then(|topology| topology.subtopologies.as_deref()).unwrap_or_default()
}

/// Returns the topics that the tasks of a subtopology consume.
fn input_topics(subtopology: &streams::Subtopology) -> impl Iterator<Item = &str> {
    let repartition = subtopology.repartition_source_topics.iter().map(|topic| &topic.name);
    subtopology.source_topics.iter().chain(repartition).map(|name| &**name)
}

fn of_streams(group: &streams::DescribedGroup, counts: &PartitionCounts) -> Described {
    let (code, message) = (group.error_code, group.error_message.as_deref());
    let mut described = empty_group(GroupType::Streams, &group.group_id, &group.group_state, code, message)?;
    described.protocol = group.assignor_name.as_deref().unwrap_or_default().to_owned();
    (described.epoch, described.assignment_epoch) = (Some(group.group_epoch), Some(group.assignment_epoch));
    let (mut by_id, mut sources, mut internal) = (BTreeMap::new(), BTreeSet::new(), BTreeSet::new());
    for subtopology in subtopologies(group) {
        by_id.insert(&*subtopology.subtopology_id, subtopology);
        sources.extend(subtopology.source_topics.iter().map(|name| &**name));
        let topics = subtopology.repartition_source_topics.iter().chain(&subtopology.state_changelog_topics);
        internal.extend(topics.map(|topic| &*topic.name));
    }
    let owned = |names: BTreeSet<&str>| names.into_iter().map(str::to_owned).collect();
    described.topology =
        Some(TopologyTopics { source_topics: owned(sources), internal_topics: owned(internal) });
    let tasks = |all: &[streams::TaskIds]| {
        let mut names = Vec::new();
        all.iter().for_each(|tasks| add_numbered(&mut names, &tasks.subtopology_id, '_', &tasks.partitions));
        Some(names)
    };
    // Task N consumes partition N of each input topic that has so many.
    let partitions = |assignment: &streams::Assignment| {
        let mut names = Vec::new();
        for tasks in &assignment.active_tasks {
            for topic in by_id.get(&*tasks.subtopology_id).into_iter().flat_map(|one| input_topics(one)) {
                let existing = 0..counts.get(topic).copied().unwrap_or(0);
                let mut numbers = tasks.partitions.clone();
                numbers.retain(|number| existing.contains(number));
                add_numbered(&mut names, topic, '-', &numbers);
            }
        }
        names
    };
    for one in &group.members {
        described.members.push(GroupMember {
            epoch: Some(one.member_epoch),
            is_classic: one.is_classic,
            partitions: partitions(&one.assignment),
            target_partitions: Some(partitions(&one.target_assignment)),
            active_tasks: tasks(&one.assignment.active_tasks),
            standby_tasks: tasks(&one.assignment.standby_tasks),
            ..idle_member(&one.member_id, one.instance_id.as_deref(), &one.client_id, &one.client_host)
        });
    }
    Ok(described)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_negative_partition_does_not_name_another_topic() {
        let mut member = GroupMember::default();
        add_numbered(&mut member.partitions, "t", '-', &[0, -1]);
        add_numbered(&mut member.partitions, "u-", '-', &[1]);
        let mut group = GroupDescription { members: vec![member], ..Default::default() };
        group.set_offsets(Vec::new());
        assert_eq!(Vec::from_iter(group.partitions()), [("t".to_owned(), 0), ("u-".to_owned(), 1)]);
    }
}
