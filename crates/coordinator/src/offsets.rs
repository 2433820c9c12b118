//! OffsetCommit, OffsetFetch and OffsetDelete, and the cleanup of a deleted topic's offsets.

use std::sync::Arc;

use chronik_base::{ErrorCode, Timestamp, TopicPartition};

use crate::classic::{ClassicGroup, ClassicState};
use crate::context::{GroupContext, WriteCompletion};
use crate::coordinator::GroupCoordinator;
use crate::correlation::RequestId;
use crate::group::{Group, GroupMembership};
use crate::group_offsets::{OffsetEntry, OffsetKey};
use crate::group_type::GroupType;
use crate::records::{GroupRecord, OffsetCommitRecord};
use crate::request::{OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest};
use crate::response::{
    GroupResponse, OffsetCommitResponse, OffsetDeleteResponse, OffsetFetchResponse, OffsetFetchTopic,
    TopicErrors,
};
use crate::transactions::ProducerIdAndEpoch;

/// The first version in which a member of an unknown group gets `GROUP_ID_NOT_FOUND` (KIP-848).
const GROUP_ID_NOT_FOUND_FROM: i16 = 9;
/// The maximum number of bytes that one request may write to the log: 64 MiB.
const WRITTEN_BYTES_MAX: usize = 64 << 20;
/// The approximate size of an offset record, excluding the names in it.
const RECORD_BYTES: usize = 64;

/// Offset commits and deletions to write.
#[derive(Default)]
pub(crate) struct OffsetWrites {
    offsets: Vec<(OffsetKey, Option<OffsetCommitRecord>)>,
    /// Changed deletion marks, which are written first.
    pub(crate) marks: Vec<GroupRecord>,
}

impl OffsetWrites {
    /// Adds the deletion of an offset, which a cluster link will not undo.
    pub(crate) fn remove(&mut self, ctx: &mut GroupContext, group: &mut Group, key: OffsetKey) {
        let entry = group.offsets.get(&key.topic, key.partition);
        self.marks.extend(entry.and_then(|entry| ctx.mark_deleted(group, entry)));
        self.set(ctx, group, key, None);
    }

    /// Adds a value or a tombstone, without any check.
    pub(crate) fn set(
        &mut self,
        ctx: &mut GroupContext,
        group: &mut Group,
        key: OffsetKey,
        value: Option<OffsetCommitRecord>,
    ) {
        begin_write(ctx, group, &key, value.as_ref());
        self.offsets.push((key, value));
    }

    /// Writes the records. If there are none, the response is sent immediately.
    pub(crate) fn write(self, ctx: &mut GroupContext, reply: Option<(RequestId, GroupResponse)>) {
        let Self { offsets, marks: mut records } = self;
        records.dedup();
        records.extend(offsets.iter().map(|(key, value)| key.record(value.clone())));
        if !records.is_empty() {
            ctx.persist(records, WriteCompletion::Offsets { offsets, reply });
        } else if let Some((id, response)) = reply {
            ctx.reply(id, response);
        }
    }
}

/// Records that the next write changes an offset. The group's later OffsetFetch requests wait for it.
fn begin_write(
    ctx: &mut GroupContext,
    group: &mut Group,
    key: &OffsetKey,
    value: Option<&OffsetCommitRecord>,
) {
    let token = ctx.next_token();
    ctx.update_offset(group, key, |entry| entry.begin_write(token, value));
    group.offset_write = Some(token);
}

/// Validates each partition of a commit. `producer` is set for a transactional commit. Returns the accepted offsets,
/// which must go into the next write, and the response to send if that write succeeds.
pub(crate) fn begin_commit(
    ctx: &mut GroupContext,
    group: &mut Group,
    request: &OffsetCommitRequest,
    producer: Option<ProducerIdAndEpoch>,
    expire_timestamp_ms: Option<Timestamp>,
) -> (Vec<(OffsetKey, OffsetCommitRecord)>, GroupResponse) {
    let mut offsets = Vec::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in &topic.partitions {
            let key = TopicPartition::new(topic.topic.clone(), partition.partition);
            let value = OffsetCommitRecord {
                offset: partition.offset,
                leader_epoch: partition.leader_epoch,
                topic_id: topic.topic_id,
                metadata: partition.metadata.clone().unwrap_or_default(),
                commit_timestamp_ms: ctx.now.wall_ms,
                expire_timestamp_ms,
                source_offset: None,
            };
            let accepted = if metadata_fits(&value.metadata, ctx.config.offset_metadata_max) {
                ctx.admit(&group.id, group.account(), &group.offsets.growth(&key, producer, &value))
            } else {
                Err(ErrorCode::OffsetMetadataTooLarge)
            };
            if accepted.is_ok() {
                let key = OffsetKey::new(&group.id, &key);
                begin_write(ctx, group, &key, Some(&value));
                offsets.push((key, value));
            }
            partitions.push((partition.partition, accepted.err().unwrap_or(ErrorCode::None)));
        }
        topics.push(TopicErrors { topic: topic.topic.clone(), partitions });
    }
    (offsets, GroupResponse::OffsetCommit(OffsetCommitResponse { topics }))
}

impl GroupCoordinator {
    pub(crate) fn commit_offsets(&mut self, id: RequestId, request: &OffsetCommitRequest) {
        let unknown = if request.api_version >= GROUP_ID_NOT_FOUND_FROM {
            ErrorCode::GroupIdNotFound
        } else {
            ErrorCode::IllegalGeneration
        };
        let (ctx, group) = match self.group_to_commit(request, false, unknown) {
            Ok(found) => found,
            Err(error) => {
                let response = OffsetCommitResponse::refusal(error, request);
                return self.ctx.reply(id, GroupResponse::OffsetCommit(response));
            }
        };
        let now = ctx.now;
        // A commit also counts as a heartbeat.
        if let Some(classic) = group.classic_mut()
            && matches!(classic.state, ClassicState::Stable | ClassicState::PreparingRebalance)
        {
            let group_id = classic.id.clone();
            if let Some(member) = classic.member_mut(&request.member_id) {
                ctx.keep_session(&group_id, member);
            }
        }
        let expires =
            (request.retention_time_ms >= 0).then(|| now.wall_ms.saturating_add(request.retention_time_ms));
        let (offsets, response) = begin_commit(ctx, group, request, None, expires);
        let offsets = offsets.into_iter().map(|(key, value)| (key, Some(value))).collect();
        OffsetWrites { offsets, marks: Vec::new() }.write(ctx, Some((id, response)));
    }

    /// Returns the group of a commit, if the sender may commit to it. A commit by a non-member creates the group. A
    /// member of a nonexistent group gets the error `unknown`.
    pub(crate) fn group_to_commit(
        &mut self,
        request: &OffsetCommitRequest,
        in_transaction: bool,
        unknown: ErrorCode,
    ) -> Result<(&mut GroupContext, &mut Group), ErrorCode> {
        if request.generation < 0 {
            self.create_group(&request.group_id)?;
        }
        let group = self.groups.get_mut(&request.group_id).ok_or(unknown)?;
        match &group.membership {
            _ if group.is_dead() => return Err(ErrorCode::CoordinatorNotAvailable),
            GroupMembership::Classic(classic) => check_commit(classic, request, in_transaction)?,
            GroupMembership::Modern(modern) => modern.check_commit(request, in_transaction)?,
        }
        fits_log(
            &request.group_id,
            request.topics.iter().map(|topic| (&topic.topic, topic.partitions.len())),
        )?;
        Ok((&mut self.ctx, group))
    }

    pub(crate) fn fetch_offsets(&mut self, id: RequestId, request: &OffsetFetchRequest) {
        let group = self.groups.get(&request.group_id);
        if let Some(Err(error)) =
            group.and_then(|group| group.modern()).map(|modern| modern.check_fetch(request))
        {
            let response = OffsetFetchResponse { error, topics: Vec::new() };
            return self.ctx.reply(id, GroupResponse::OffsetFetch(response));
        }
        if let Some(token) = group.and_then(|group| group.offset_write)
            && let Some(write) = self.ctx.writes.get_mut(&token)
        {
            return write.fetches.push((id, request.clone()));
        }
        let offsets = group.map(|group| &group.offsets);
        let mut topics: Vec<OffsetFetchTopic> = match &request.topics {
            Some(topics) => topics
                .iter()
                .map(|requested| OffsetFetchTopic {
                    topic: requested.topic.clone(),
                    partitions: requested
                        .partitions
                        .iter()
                        .map(|partition| {
                            let committed =
                                offsets.and_then(|o| o.get(&requested.topic, *partition)?.committed());
                            let committed = committed.filter(|o| o.is_for(requested.topic_id));
                            (*partition, committed)
                        })
                        .collect(),
                    unstable: Vec::new(),
                })
                .collect(),
            None => {
                let mut topics: Vec<OffsetFetchTopic> = Vec::new();
                for (topic, partition, committed) in offsets.into_iter().flat_map(|o| o.committed()) {
                    let committed = (partition, Some(committed));
                    match topics.last_mut() {
                        Some(last) if last.topic == *topic => last.partitions.push(committed),
                        _ => topics.push(OffsetFetchTopic {
                            topic: topic.clone(),
                            partitions: vec![committed],
                            unstable: Vec::new(),
                        }),
                    }
                }
                topics
            }
        };
        if let Some(offsets) = offsets.filter(|_| request.require_stable) {
            for topic in &mut topics {
                let is_unstable = |partition: &i32| {
                    offsets.get(&topic.topic, *partition).is_some_and(OffsetEntry::is_in_transaction)
                };
                let partitions = topic.partitions.iter().map(|(partition, _)| *partition);
                topic.unstable = partitions.filter(is_unstable).collect();
            }
        }
        let response = OffsetFetchResponse { error: ErrorCode::None, topics };
        self.ctx.reply(id, GroupResponse::OffsetFetch(response));
    }

    pub(crate) fn delete_offsets(&mut self, id: RequestId, request: &OffsetDeleteRequest) {
        let ctx = &mut self.ctx;
        let checked = match self.groups.get_mut(&request.group_id) {
            _ if request.group_id.is_empty() => Err(ErrorCode::InvalidGroupId),
            None => Err(ErrorCode::GroupIdNotFound),
            Some(group) if group.is_dead() || group.group_type() == GroupType::Share => {
                Err(ErrorCode::GroupIdNotFound)
            }
            Some(group)
                if group.is_empty() || group.classic().is_none_or(ClassicGroup::is_consumer_group) =>
            {
                Ok(group)
            }
            Some(_) => Err(ErrorCode::NonEmptyGroup),
        };
        let sizes = request.topics.iter().map(|topic| (&topic.topic, topic.partitions.len()));
        let fits = fits_log(&request.group_id, sizes);
        let group = match checked.and_then(|group| fits.map(|()| group)) {
            Ok(group) => group,
            Err(error) => {
                return ctx.reply(id, GroupResponse::OffsetDelete(OffsetDeleteResponse::refusal(error)));
            }
        };
        let mut writes = OffsetWrites::default();
        let mut topics = Vec::with_capacity(request.topics.len());
        let is_subscribed = group.subscription();
        let subscribed: Vec<bool> = request.topics.iter().map(|topic| is_subscribed(&topic.topic)).collect();
        drop(is_subscribed);
        for (topic, subscribed) in request.topics.iter().zip(subscribed) {
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for &partition in &topic.partitions {
                let key = OffsetKey { group: group.id.clone(), topic: topic.topic.clone(), partition };
                let may_exist =
                    group.offsets.get(&topic.topic, partition).is_some_and(OffsetEntry::may_exist);
                if !subscribed && may_exist {
                    writes.remove(ctx, group, key);
                }
                let error = if subscribed { ErrorCode::GroupSubscribedToTopic } else { ErrorCode::None };
                partitions.push((partition, error));
            }
            topics.push(TopicErrors { topic: topic.topic.clone(), partitions });
        }
        let response = OffsetDeleteResponse { error: ErrorCode::None, topics };
        writes.write(ctx, Some((id, GroupResponse::OffsetDelete(response))));
    }

    /// Deletes the selected offsets of a topic from all groups, including those that are being written or are part of
    /// an open transaction.
    pub(crate) fn remove_offsets_of(&mut self, topic: &Arc<str>, is_selected: impl Fn(&OffsetEntry) -> bool) {
        let ctx = &mut self.ctx;
        let mut keys = Vec::new();
        for group in ctx.groups_by_topic.get(topic).into_iter().flatten().filter_map(|id| self.groups.get(id))
        {
            let selected =
                group.offsets.of_topic(topic).filter(|(_, entry)| entry.may_exist() && is_selected(entry));
            keys.extend(selected.map(|(key, _)| OffsetKey::new(&group.id, key)));
        }
        let mut writes = OffsetWrites::default();
        for key in keys {
            if let Some(group) = self.groups.get_mut(&key.group) {
                writes.remove(ctx, group, key);
            }
        }
        writes.write(ctx, None);
    }
}

/// Checks whether the sender may commit. For a transactional commit, the transaction coordinator already ensures that
/// only one producer does, so a client that omits its member id is trusted.
fn check_commit(
    group: &ClassicGroup,
    request: &OffsetCommitRequest,
    in_transaction: bool,
) -> Result<(), ErrorCode> {
    // A non-member (an administrator, or a consumer with manual assignment) may commit while the group is empty.
    if request.generation < 0 && group.is(ClassicState::Empty) {
        return Ok(());
    }
    if request.generation >= 0 || !request.member_id.is_empty() || request.group_instance_id.is_some() {
        group.check_member(&request.member_id, request.group_instance_id.as_deref())?;
        if request.generation != group.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
    } else if !group.is(ClassicState::Empty) && !in_transaction {
        return Err(ErrorCode::UnknownMemberId);
    }
    if group.is(ClassicState::CompletingRebalance) && !in_transaction {
        return Err(ErrorCode::RebalanceInProgress);
    }
    Ok(())
}

/// Checks that one record for each of these topics' partitions stays within the write limit. Every record repeats the
/// group and topic names, and a request may list a partition any number of times.
pub(crate) fn fits_log<'a>(
    group: &str,
    topics: impl Iterator<Item = (&'a Arc<str>, usize)>,
) -> Result<(), ErrorCode> {
    let bytes = topics.fold(0usize, |bytes, (topic, partitions)| {
        bytes.saturating_add(partitions.saturating_mul(group.len() + topic.len() + RECORD_BYTES))
    });
    if bytes <= WRITTEN_BYTES_MAX { Ok(()) } else { Err(ErrorCode::InvalidCommitOffsetSize) }
}

pub(crate) fn metadata_fits(text: &str, max: usize) -> bool {
    // A string never has more UTF-16 code units than bytes.
    text.len() <= max || text.encode_utf16().count() <= max
}
