//! The state and members of the source's groups. Each group type has its own API, which does not find the others.

use std::collections::BTreeSet;

use chronik_base::ErrorCode;
use chronik_protocol::messages::consumer_group_describe::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse,
};
use chronik_protocol::messages::consumer_protocol::ConsumerProtocolSubscription;
use chronik_protocol::messages::describe_groups::{DescribeGroupsRequest, DescribeGroupsResponse};
use chronik_protocol::messages::share_group_describe::{
    ShareGroupDescribeRequest, ShareGroupDescribeResponse,
};
use chronik_protocol::messages::streams_group_describe::{
    StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
};
use chronik_protocol::{Decode, Reader, Str};

use super::batches::{BatchQuery, ENTRY_BYTES, QueryBatch};
use super::cluster::Source;
use super::error::{ByName, SourceError, SourceErrorKind, SourceResult, printable};

/// The state of a group that does not exist.
const DEAD: &str = "Dead";

/// The members of a classic Streams group have large subscriptions and assignments.
const GROUPS_PER_REQUEST: usize = 20;

/// A group at the source.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SourceGroup {
    /// The state, such as `Stable` or `Empty`; `Dead` if the group does not exist.
    pub state: String,
    /// The members.
    pub members: Vec<SourceMember>,
    /// The topics that the members consume.
    pub topics: BTreeSet<String>,
    /// Whether a member's subscription is missing or unreadable. A classic group has none while it rebalances.
    pub has_unknown_topics: bool,
}

/// A member of a group at the source. Its text is [`printable`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceMember {
    /// The client id.
    pub client_id: String,
    /// The client's address.
    pub host: String,
}

impl SourceGroup {
    fn without_members(id: &str, code: i16, state: &str) -> SourceResult<Self> {
        // A broker can list the API of a group type that is not enabled.
        if matches!(
            ErrorCode::from_code(code),
            Some(ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion)
        ) {
            return Ok(Self { state: DEAD.to_owned(), ..Self::default() });
        }
        SourceError::check(code, None, format_args!("group {id}"))?;
        Ok(Self { state: printable(state), ..Self::default() })
    }

    fn add_member(&mut self, client_id: &str, host: &str) {
        self.members.push(SourceMember {
            client_id: printable(client_id),
            host: printable(host.trim_start_matches('/')),
        });
    }

    /// A client can subscribe to any text, but consumes only from valid names.
    fn add_topics<'a>(&mut self, names: impl IntoIterator<Item = &'a Str>) {
        self.topics.extend(names.into_iter().filter_map(|name| chronik_base::topic_name(name).ok()));
    }

    fn memory(&self) -> usize {
        let members = self.members.iter().map(|member| member.client_id.len() + member.host.len());
        members.chain(self.topics.iter().map(String::len)).map(|text| ENTRY_BYTES + text).sum()
    }
}

impl Source {
    /// Describes classic, consumer, Streams and share groups.
    pub async fn describe_groups(&self, groups: &[&str]) -> ByName<SourceGroup> {
        let groups = groups.iter().map(|group| (*group).to_owned()).collect();
        let mut results = self.query_groups(&ClassicGroupsQuery, groups).await;
        self.describe_missing(&ConsumerGroupsQuery, &mut results).await;
        self.describe_missing(&StreamsGroupsQuery, &mut results).await;
        self.describe_missing(&ShareGroupsQuery, &mut results).await;
        results
    }

    /// Looks for the groups that were not found among those of another type.
    async fn describe_missing<Q>(&self, query: &Q, results: &mut ByName<SourceGroup>)
    where
        Q: BatchQuery<Key = String, Value = SourceGroup>,
    {
        let missing = dead_groups(results);
        let mut found = self.query_groups(query, missing).await;
        found.retain(|_, group| !matches!(group, Err(error) if error.kind() == SourceErrorKind::Unsupported));
        results.extend(found);
    }
}

fn dead_groups(results: &ByName<SourceGroup>) -> Vec<String> {
    let dead = results.iter().filter(|(_, group)| matches!(group, Ok(group) if group.state == DEAD));
    dead.map(|(id, _)| id.clone()).collect()
}

/// Returns the topics in a classic member's subscription, whose later versions only append fields.
fn subscribed(mut metadata: Reader) -> Option<Vec<Str>> {
    metadata.i16("payload.version").ok()?;
    ConsumerProtocolSubscription::decode(&mut metadata, 0).ok().map(|subscription| subscription.topics)
}

struct ClassicGroupsQuery;

impl BatchQuery for ClassicGroupsQuery {
    type Key = String;
    type Value = SourceGroup;
    type Request = DescribeGroupsRequest;

    fn batch_max(_: i16) -> usize {
        GROUPS_PER_REQUEST
    }

    fn request(&self, groups: &[String]) -> DescribeGroupsRequest {
        DescribeGroupsRequest { groups: groups.iter().map(Str::from).collect(), ..Default::default() }
    }

    fn read(response: DescribeGroupsResponse, batch: &mut QueryBatch<'_, String, SourceGroup>) {
        for found in &response.groups {
            batch.set(found.group_id.to_string(), |id| {
                let mut group = SourceGroup::without_members(id, found.error_code, &found.group_state)?;
                for member in &found.members {
                    group.add_member(&member.client_id, &member.client_host);
                    if found.protocol_type == "consumer" {
                        let topics = subscribed(Reader::new(member.member_metadata.clone()));
                        group.has_unknown_topics |= topics.is_none();
                        group.add_topics(topics.iter().flatten());
                    }
                }
                Ok(group)
            });
        }
    }

    fn memory(group: &SourceGroup) -> usize {
        group.memory()
    }
}

struct ConsumerGroupsQuery;

impl BatchQuery for ConsumerGroupsQuery {
    type Key = String;
    type Value = SourceGroup;
    type Request = ConsumerGroupDescribeRequest;

    fn batch_max(_: i16) -> usize {
        GROUPS_PER_REQUEST
    }

    fn request(&self, groups: &[String]) -> ConsumerGroupDescribeRequest {
        ConsumerGroupDescribeRequest {
            group_ids: groups.iter().map(Str::from).collect(),
            ..Default::default()
        }
    }

    fn read(response: ConsumerGroupDescribeResponse, batch: &mut QueryBatch<'_, String, SourceGroup>) {
        for found in &response.groups {
            batch.set(found.group_id.to_string(), |id| {
                let mut group = SourceGroup::without_members(id, found.error_code, &found.group_state)?;
                for member in &found.members {
                    group.add_member(&member.client_id, &member.client_host);
                    group.add_topics(&member.subscribed_topic_names);
                    // A member with a regular expression has only a target until others release its partitions.
                    for assignment in [&member.assignment, &member.target_assignment] {
                        group.add_topics(assignment.topic_partitions.iter().map(|one| &one.topic_name));
                    }
                }
                Ok(group)
            });
        }
    }

    fn memory(group: &SourceGroup) -> usize {
        group.memory()
    }
}

struct StreamsGroupsQuery;

impl BatchQuery for StreamsGroupsQuery {
    type Key = String;
    type Value = SourceGroup;
    type Request = StreamsGroupDescribeRequest;

    fn batch_max(_: i16) -> usize {
        GROUPS_PER_REQUEST
    }

    fn request(&self, groups: &[String]) -> StreamsGroupDescribeRequest {
        StreamsGroupDescribeRequest {
            group_ids: groups.iter().map(Str::from).collect(),
            ..Default::default()
        }
    }

    fn read(response: StreamsGroupDescribeResponse, batch: &mut QueryBatch<'_, String, SourceGroup>) {
        for found in &response.groups {
            batch.set(found.group_id.to_string(), |id| {
                let mut group = SourceGroup::without_members(id, found.error_code, &found.group_state)?;
                for member in &found.members {
                    group.add_member(&member.client_id, &member.client_host);
                }
                let subtopologies = found.topology.as_ref().and_then(|all| all.subtopologies.as_deref());
                for subtopology in subtopologies.unwrap_or_default() {
                    group.add_topics(&subtopology.source_topics);
                    group.add_topics(subtopology.repartition_source_topics.iter().map(|one| &one.name));
                }
                Ok(group)
            });
        }
    }

    fn memory(group: &SourceGroup) -> usize {
        group.memory()
    }
}

struct ShareGroupsQuery;

impl BatchQuery for ShareGroupsQuery {
    type Key = String;
    type Value = SourceGroup;
    type Request = ShareGroupDescribeRequest;

    fn batch_max(_: i16) -> usize {
        GROUPS_PER_REQUEST
    }

    fn request(&self, groups: &[String]) -> ShareGroupDescribeRequest {
        ShareGroupDescribeRequest { group_ids: groups.iter().map(Str::from).collect(), ..Default::default() }
    }

    fn read(response: ShareGroupDescribeResponse, batch: &mut QueryBatch<'_, String, SourceGroup>) {
        for found in &response.groups {
            batch.set(found.group_id.to_string(), |id| {
                let mut group = SourceGroup::without_members(id, found.error_code, &found.group_state)?;
                for member in &found.members {
                    group.add_member(&member.client_id, &member.client_host);
                    group.add_topics(&member.subscribed_topic_names);
                }
                Ok(group)
            });
        }
    }

    fn memory(group: &SourceGroup) -> usize {
        group.memory()
    }
}
