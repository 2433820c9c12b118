//! ConsumerGroupDescribe, ShareGroupDescribe and StreamsGroupDescribe.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_base::TopicId;
use chronik_protocol::messages::streams_group_heartbeat::{TaskOffset, TopicInfo};
use chronik_protocol::messages::{
    consumer_group_describe as consumer, share_group_describe as share, streams_group_describe as streams,
};
use chronik_protocol::{Decode, Reader, Str};

use super::group::ModernGroup;
use super::member::{ModernMember, by_subtopology, by_topic};
use super::streams_state::StreamsState;
use crate::context::GroupContext;
use crate::member_profile::WorkUnit;

/// The values of `topology_description_status`.
const DESCRIPTION_NOT_STORED: i8 = 1;
const DESCRIPTION_AVAILABLE: i8 = 3;

pub(super) fn text(text: &Arc<str>) -> Str {
    Str::from(&**text)
}

/// Returns the partitions among the units by topic, with the topic's name. Deleted topics are omitted.
fn named_partitions<'a, T>(
    ctx: &GroupContext,
    units: impl IntoIterator<Item = &'a WorkUnit>,
    build: impl Fn(TopicId, Str, Vec<i32>) -> T,
) -> Vec<T> {
    let named = |(id, partitions)| Some(build(id, text(&ctx.metadata.topic_by_id(id)?.name), partitions));
    by_topic(units).filter_map(named).collect()
}

impl ModernGroup {
    pub(crate) fn describe_consumer(&self, ctx: &GroupContext) -> consumer::DescribedGroup {
        let topic =
            |topic_id, topic_name, partitions| consumer::TopicPartitions { topic_id, topic_name, partitions };
        let members = self.members.values().map(|member| {
            let profile = member.profile();
            let held: BTreeSet<_> = member.assigned.keys().chain(member.revoking.keys()).collect();
            consumer::Member {
                member_id: text(&member.id),
                instance_id: profile.instance_id.as_ref().map(text),
                rack_id: profile.rack_id.as_ref().map(text),
                member_epoch: member.epoch,
                client_id: text(&profile.client_id),
                client_host: text(&profile.client_host),
                subscribed_topic_names: profile.topics.iter().map(text).collect(),
                subscribed_topic_regex: Some(profile.regex.as_ref().map(text).unwrap_or_default()),
                assignment: consumer::Assignment { topic_partitions: named_partitions(ctx, held, topic) },
                target_assignment: consumer::Assignment {
                    topic_partitions: named_partitions(ctx, &member.target, topic),
                },
                member_type: i8::from(!member.is_classic()),
            }
        });
        consumer::DescribedGroup {
            group_id: text(&self.id),
            group_state: Str::from_static(self.state().name()),
            group_epoch: self.epoch,
            assignment_epoch: self.assignment_epoch,
            assignor_name: Str::from_static(self.assignor(ctx).name()),
            members: members.collect(),
            ..consumer::DescribedGroup::default()
        }
    }

    pub(crate) fn describe_share(&self, ctx: &GroupContext) -> share::DescribedGroup {
        let topic =
            |topic_id, topic_name, partitions| share::TopicPartitions { topic_id, topic_name, partitions };
        let members = self.members.values().map(|member| {
            let profile = member.profile();
            share::Member {
                member_id: text(&member.id),
                rack_id: profile.rack_id.as_ref().map(text),
                member_epoch: member.epoch,
                client_id: text(&profile.client_id),
                client_host: text(&profile.client_host),
                subscribed_topic_names: profile.topics.iter().map(text).collect(),
                assignment: share::Assignment {
                    topic_partitions: named_partitions(ctx, member.assigned.keys(), topic),
                },
            }
        });
        share::DescribedGroup {
            group_id: text(&self.id),
            group_state: Str::from_static(self.state().name()),
            group_epoch: self.epoch,
            assignment_epoch: self.assignment_epoch,
            assignor_name: Str::from_static("simple"),
            members: members.collect(),
            ..share::DescribedGroup::default()
        }
    }

    pub(crate) fn describe_streams(&self, with_description: bool) -> streams::DescribedGroup {
        let stored =
            self.streams.as_ref().and_then(|state| state.description.clone()).filter(|_| with_description);
        // After its version, the stored description has the layout of version 1 of this response.
        let description = stored.and_then(|stored| {
            let mut reader = Reader::new(stored);
            reader.i16("version").ok()?;
            streams::TopologyDescription::decode(&mut reader, 1).ok()
        });
        streams::DescribedGroup {
            group_id: text(&self.id),
            group_state: Str::from_static(self.state().name()),
            group_epoch: self.epoch,
            assignment_epoch: self.assignment_epoch,
            topology: self.streams.as_deref().map(describe_topology),
            members: self.members.values().map(|member| describe_streams_member(member)).collect(),
            topology_description_status: match (&description, with_description) {
                (Some(_), _) => DESCRIPTION_AVAILABLE,
                (None, true) => DESCRIPTION_NOT_STORED,
                (None, false) => 0,
            },
            topology_description: description,
            assignor_name: Some(Str::from_static("sticky")),
            ..streams::DescribedGroup::default()
        }
    }
}

fn describe_topology(state: &StreamsState) -> streams::Topology {
    let topics = |topics: &[TopicInfo]| {
        let topics = topics.iter().map(|topic| streams::TopicInfo {
            name: topic.name.clone(),
            partitions: state.configured.counts.get(&topic.name).copied().unwrap_or(topic.partitions),
            replication_factor: topic.replication_factor,
            topic_configs: (topic.topic_configs.iter())
                .map(|config| streams::KeyValue { key: config.key.clone(), value: config.value.clone() })
                .collect(),
        });
        topics.collect()
    };
    let subtopologies = state.topology.subtopologies.iter().map(|one| streams::Subtopology {
        subtopology_id: one.subtopology_id.clone(),
        source_topics: one.source_topics.clone(),
        repartition_sink_topics: one.repartition_sink_topics.clone(),
        state_changelog_topics: topics(&one.state_changelog_topics),
        repartition_source_topics: topics(&one.repartition_source_topics),
    });
    streams::Topology { epoch: state.topology.epoch, subtopologies: Some(subtopologies.collect()) }
}

fn describe_streams_member(member: &ModernMember) -> streams::Member {
    let assignment = |units: Vec<&WorkUnit>| {
        let tasks = |is_active| {
            let tasks = by_subtopology(units.iter().copied(), is_active);
            tasks
                .map(|(subtopology_id, partitions)| streams::TaskIds { subtopology_id, partitions })
                .collect()
        };
        streams::Assignment {
            active_tasks: tasks(true),
            standby_tasks: tasks(false),
            warmup_tasks: Vec::new(),
        }
    };
    let offset = |one: &TaskOffset| streams::TaskOffset {
        subtopology_id: one.subtopology_id.clone(),
        partition: one.partition,
        offset: one.offset,
    };
    let [task_offsets, task_end_offsets] =
        member.task_offsets.each_ref().map(|all| all.iter().map(offset).collect());
    let profile = member.profile();
    let own = profile.streams.clone().unwrap_or_default();
    streams::Member {
        member_id: text(&member.id),
        member_epoch: member.epoch,
        instance_id: profile.instance_id.as_ref().map(text),
        rack_id: profile.rack_id.as_ref().map(text),
        client_id: text(&profile.client_id),
        client_host: text(&profile.client_host),
        topology_epoch: own.topology_epoch,
        process_id: text(&own.process_id),
        user_endpoint: own
            .endpoint
            .as_ref()
            .map(|(host, port)| streams::Endpoint { host: text(host), port: *port }),
        client_tags: own
            .tags
            .iter()
            .map(|(key, value)| streams::KeyValue { key: text(key), value: text(value) })
            .collect(),
        task_offsets,
        task_end_offsets,
        assignment: assignment(member.assigned.keys().collect()),
        target_assignment: assignment(member.target.iter().collect()),
        is_classic: false,
    }
}
