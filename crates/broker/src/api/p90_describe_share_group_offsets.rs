//! DescribeShareGroupOffsets (90), versions 0 and 1: returns the start offsets of share groups, and from version 1 their
//! lag (KIP-1226).
//!
//! - A partition that the group has not read, and any partition of an unknown group, has start offset -1.
//! - The lag counts the offsets that are not complete. It is -1 if the partition's leader does not respond in time.
//! - A request for all topics omits those that the client may not describe.
//! - Duplicate groups are listed again, up to a limit.
//! - With Chronik's own tag `include_queues`, the first group also has its records by state, in all visible topics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_access::{Operation, ResourceKind};
use chronik_base::ErrorCode;
use chronik_context::text::arc;
use chronik_coordination::groups::Groups;
use chronik_coordination::shares::ShareGroups;
use chronik_coordinator::{
    GroupError, GroupType, ModernOperation, ModernResponse, RequestSource, ShareProgress,
};
use chronik_protocol::Str;
use chronik_protocol::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsResponse, DescribeShareGroupOffsetsResponseGroup as GroupOffsets,
    DescribeShareGroupOffsetsResponsePartition as PartitionOffset,
    DescribeShareGroupOffsetsResponseTopic as TopicOffsets,
};
use chronik_security::access::RequestContext;

use super::modern_groups::{admit, failure, wire_error};
use super::repeats::Repeats;
use crate::call::Call;
use crate::outcome::Outcome;

/// A group's progress by topic name and partition.
type GroupProgress = BTreeMap<(Arc<str>, i32), ShareProgress>;

pub(crate) fn handle(
    call: &Call<'_>,
    request: DescribeShareGroupOffsetsRequest,
    shares: &Arc<ShareGroups>,
) -> Outcome {
    let groups = &shares.groups;
    let (mut met, mut repeats) = (BTreeSet::new(), Repeats::new());
    let requested =
        request.groups.into_iter().filter(|group| repeats.allow(met.insert(group.group_id.clone())));
    let requested: Vec<_> = requested
        .map(|group| (admit(call, groups, GroupType::Share, Operation::Describe, &group.group_id), group))
        .collect();
    let (groups, shares, requester) = (groups.clone(), shares.clone(), call.requester.later());
    call.spawn(async move {
        let mut queues = Vec::new();
        // First, because the leaders may drop deleted records, which changes the lag.
        if let Some((Ok(()), group)) = requested.first().filter(|_| request.include_queues) {
            let (id, all) =
                (arc(&group.group_id), progress(&groups, &group.group_id).await.unwrap_or_default());
            let visible = all.into_values().filter(|one| {
                requester.now().sees(Operation::Describe, ResourceKind::Topic, &one.topic.name)
            });
            let visible = visible.map(|one| (id.clone(), one)).collect();
            queues.extend(shares.reports(visible).await.into_iter().map(|(_, report)| report));
        }
        let mut results = Vec::with_capacity(requested.len());
        for (admitted, group) in requested {
            let progress = match admitted {
                Ok(()) => progress(&groups, &group.group_id).await,
                Err(error) => Err(error),
            };
            results.push((group, progress));
        }
        // Requesting end offsets from other nodes blocks.
        let build = move || {
            let ends = groups
                .ends(results.iter().flat_map(|(_, progress)| progress.iter().flat_map(BTreeMap::keys)));
            let described = results.into_iter().map(|(group, progress)| match progress {
                Ok(progress) => describe(requester.now(), &groups, group, &progress, &ends),
                Err(error) => {
                    let (error_code, error_message) = wire_error(error);
                    GroupOffsets {
                        group_id: group.group_id,
                        error_code,
                        error_message,
                        ..GroupOffsets::default()
                    }
                }
            });
            described.map(|group| GroupOffsets { queues: std::mem::take(&mut queues), ..group }).collect()
        };
        DescribeShareGroupOffsetsResponse {
            groups: chronik_tasks::spawn_blocking(build).await.unwrap_or_default(),
            throttle_time_ms: 0,
        }
    })
}

async fn progress(groups: &Arc<Groups>, group: &str) -> Result<GroupProgress, GroupError> {
    match groups.execute(RequestSource::Node, arc(group), ModernOperation::DescribeShareOffsets).await {
        Ok(ModernResponse::ShareOffsets(all)) => {
            Ok(all.into_iter().map(|one| ((one.topic.name.clone(), one.partition), one)).collect())
        }
        Err(error) if error.code == ErrorCode::GroupIdNotFound => Ok(GroupProgress::new()),
        result => Err(failure(result)),
    }
}

fn describe(
    requester: RequestContext<'_>,
    groups: &Groups,
    group: DescribeShareGroupOffsetsRequestGroup,
    progress: &GroupProgress,
    ends: &BTreeMap<(Arc<str>, i32), i64>,
) -> GroupOffsets {
    let requested: Vec<(Str, Vec<i32>)> = match group.topics {
        Some(topics) => topics.into_iter().map(|topic| (topic.topic_name, topic.partitions)).collect(),
        None => {
            let mut all: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
            progress.keys().for_each(|(name, partition)| all.entry(name).or_default().push(*partition));
            all.retain(|name, _| requester.sees(Operation::Describe, ResourceKind::Topic, name));
            all.into_iter().map(|(name, partitions)| (Str::from(name), partitions)).collect()
        }
    };
    let topics = requested.into_iter().map(|(topic_name, partitions)| {
        let is_allowed = requester.may(Operation::Describe, ResourceKind::Topic, &topic_name);
        let name = arc(&topic_name);
        let partitions = partitions.into_iter().map(|partition_index| {
            let key = (name.clone(), partition_index);
            let found = progress.get(&key).filter(|found| is_allowed && found.start_offset >= 0);
            let lag = found
                .zip(ends.get(&key))
                .map(|(found, end)| (end - found.start_offset - found.completed).max(0));
            PartitionOffset {
                partition_index,
                start_offset: found.map_or(-1, |found| found.start_offset),
                leader_epoch: found.map_or(0, |found| found.leader_epoch),
                lag: lag.unwrap_or(-1),
                error_code: if is_allowed { 0 } else { ErrorCode::TopicAuthorizationFailed.code() },
                error_message: None,
            }
        });
        let topic = groups.replicas.topics().by_name(&topic_name).filter(|_| is_allowed);
        TopicOffsets {
            topic_id: topic.map(|topic| topic.id).unwrap_or_default(),
            partitions: partitions.collect(),
            topic_name,
        }
    });
    GroupOffsets { group_id: group.group_id, topics: topics.collect(), ..GroupOffsets::default() }
}
