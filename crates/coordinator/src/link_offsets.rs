//! The offsets that a cluster link takes from its source.
//!
//! The link sends all of a group's offsets each time, and the coordinator writes the differences. It writes none once
//! clients of this cluster have used the group. The log alone shows that, so it holds across restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::{ErrorCode, TopicId, TopicPartition};

use crate::context::GroupContext;
use crate::coordinator::GroupCoordinator;
use crate::correlation::RequestId;
use crate::event::MirroredLogEnd;
use crate::group::Group;
use crate::group_offsets::OffsetKey;
use crate::offset_sync_response::OffsetSyncResponse;
use crate::offsets::{OffsetWrites, fits_log, metadata_fits};
use crate::records::OffsetCommitRecord;
use crate::request::OffsetSyncRequest;
use crate::response::GroupResponse;

impl OffsetSyncRequest {
    /// Returns the topic's id if a partition is to be synced.
    fn topic_id(&self, ctx: &GroupContext, key: &TopicPartition) -> Option<TopicId> {
        let (id, partitions) = self.scope.get(&key.topic)?;
        (partitions.contains(&key.partition) && ctx.follows_source(*id)).then_some(*id)
    }

    fn check(&self, ctx: &GroupContext) -> Result<(), ErrorCode> {
        // A record's key has a 16-bit length for it.
        if i16::try_from(self.group_id.len()).is_err() {
            return Err(ErrorCode::InvalidGroupId);
        }
        for (key, commit) in &self.commits {
            // This node's metadata may lag.
            if self.scope.get(&key.topic).is_some_and(|(id, _)| ctx.metadata.mirror(*id).is_none()) {
                return Err(ErrorCode::UnknownTopicId);
            }
            if !metadata_fits(&commit.metadata, ctx.config.offset_metadata_max) {
                return Err(ErrorCode::OffsetMetadataTooLarge);
            }
        }
        fits_log(&self.group_id, self.commits.keys().map(|key| (&key.topic, 1)))
    }

    /// Returns whether the request ends the deletion mark of a topic.
    fn ends_mark(&self, ctx: &GroupContext, topic: TopicId) -> bool {
        let Some(topic) = ctx.metadata.topic_by_id(topic) else { return false };
        let Some((_, partitions)) = self.scope.get(&topic.name) else { return false };
        let all = TopicPartition::new(topic.name.clone(), 0)..=TopicPartition::new(topic.name, i32::MAX);
        let is_whole = i32::try_from(partitions.len()) == Ok(topic.partitions);
        self.has_committed || (is_whole && self.commits.range(all).next().is_none())
    }
}

impl GroupCoordinator {
    /// Returns the groups that follow a link's source, or have a deletion mark, in any of these topics.
    pub fn synced_groups(&self, topics: &BTreeSet<String>) -> BTreeSet<Arc<str>> {
        let ctx = &self.ctx;
        let indexed = ctx.groups_by_topic.iter().filter(|&(topic, _)| topics.contains(&**topic));
        let mut groups: BTreeSet<Arc<str>> = indexed.flat_map(|(_, groups)| groups).cloned().collect();
        groups.retain(|id| self.groups.get(id).is_some_and(|group| !group.is_local()));
        for (group, topic) in ctx.deletion_marks.keys() {
            if ctx.metadata.topic_by_id(*topic).is_some_and(|topic| topics.contains(&*topic.name)) {
                groups.insert(group.clone());
            }
        }
        groups
    }

    /// Returns the share groups that have had members, and have a state in any of these topics.
    pub fn local_queues(&self, topics: &BTreeSet<String>) -> BTreeSet<Arc<str>> {
        let is_wanted = |(id, _): &(TopicId, i32)| {
            self.ctx.metadata.topic_by_id(*id).is_some_and(|topic| topics.contains(&*topic.name))
        };
        let local = self.groups.iter().filter(|(_, group)| {
            group
                .modern()
                .is_some_and(|queue| queue.has_had_members() && queue.share_states.keys().any(is_wanted))
        });
        local.map(|(id, _)| id.clone()).collect()
    }

    pub(crate) fn sync_offsets(&mut self, id: RequestId, request: &OffsetSyncRequest) {
        let mut writes = OffsetWrites::default();
        let result = self.begin_offset_sync(request, &mut writes);
        writes.write(&mut self.ctx, Some((id, GroupResponse::OffsetSync(result))));
    }

    fn begin_offset_sync(
        &mut self,
        request: &OffsetSyncRequest,
        writes: &mut OffsetWrites,
    ) -> Result<OffsetSyncResponse, ErrorCode> {
        self.create_group(&request.group_id)?;
        let group = self.groups.get_mut(&request.group_id).filter(|group| !group.is_dead());
        let (ctx, group) = (&mut self.ctx, group.ok_or(ErrorCode::CoordinatorNotAvailable)?);
        if group.is_local() {
            let ahead = request.commits.iter().filter(|(key, commit)| {
                committed(group, key).is_none_or(|local| local.offset < commit.source_offset)
            });
            let missing = request.commits.keys().filter(|key| committed(group, key).is_none());
            let is_further = request.commits.iter().any(|(key, commit)| {
                committed(group, key)
                    .is_some_and(|local| local.offset > commit.offset.max(commit.source_offset))
            });
            return Ok(OffsetSyncResponse {
                is_further,
                is_local: true,
                has_members: !group.is_empty(),
                skipped: ahead.count(),
                missing: missing.cloned().collect(),
            });
        }
        // The write in flight may be a client's first commit.
        if group.offset_write.is_some_and(|token| ctx.writes.contains_key(&token)) {
            return Err(ErrorCode::UnstableOffsetCommit);
        }
        request.check(ctx)?;
        for topic in ctx.marked_topics(&group.id) {
            if request.ends_mark(ctx, topic) {
                writes.marks.push(ctx.change_mark((group.id.clone(), topic), None));
            }
        }
        let keys = group.offsets.entries().map(|(key, _)| key);
        let gone =
            keys.filter(|key| !request.commits.contains_key(*key) && request.topic_id(ctx, key).is_some());
        let gone: Vec<OffsetKey> = gone.map(|key| OffsetKey::new(&group.id, key)).collect();
        for key in gone {
            writes.set(ctx, group, key, None);
        }
        let missing = write_changed(ctx, group, request, writes)?;
        Ok(OffsetSyncResponse { skipped: missing.len(), missing, ..OffsetSyncResponse::default() })
    }

    /// Moves a promoted topic's synced offsets as close to the source's as its log allows. After a failover, the log may
    /// end after the bound of the last sync or, if it has lost records, before it.
    pub(crate) fn clamp_synced_offsets(&mut self, topic: &Arc<str>, ends: &BTreeMap<i32, MirroredLogEnd>) {
        let mut writes = OffsetWrites::default();
        for id in self.ctx.groups_by_topic.get(topic).cloned().unwrap_or_default() {
            let Some(group) = self.groups.get_mut(&id).filter(|group| !group.is_dead()) else { continue };
            let is_local = group.is_local();
            let changes = group.offsets.of_topic(topic).filter_map(|(key, entry)| {
                let (old, end) = (entry.settled()?, ends.get(&key.partition)?);
                let source = old.source_offset?;
                let highest = if is_local || end.has_stopped { old.offset } else { old.offset.max(source) };
                let offset = highest.min(end.offset);
                (offset != old.offset)
                    .then(|| (OffsetKey::new(&id, key), OffsetCommitRecord { offset, ..old }))
            });
            let changes: Vec<_> = changes.collect();
            for (key, value) in changes {
                writes.set(&mut self.ctx, group, key, Some(value));
            }
        }
        writes.write(&mut self.ctx, None);
    }
}

fn committed(group: &Group, key: &TopicPartition) -> Option<OffsetCommitRecord> {
    group.offsets.get(&key.topic, key.partition)?.committed()
}

/// Adds the commits that differ from the group's, and returns the partitions in which deletion marks prevent that.
fn write_changed(
    ctx: &mut GroupContext,
    group: &mut Group,
    request: &OffsetSyncRequest,
    writes: &mut OffsetWrites,
) -> Result<Vec<TopicPartition>, ErrorCode> {
    let mut missing = Vec::new();
    for (key, commit) in &request.commits {
        let Some(topic_id) = request.topic_id(ctx, key) else { continue };
        let commit_timestamp_ms = ctx.now.wall_ms;
        let value = OffsetCommitRecord {
            offset: commit.offset,
            // With the source's epoch, a Java consumer could rewind or stall.
            leader_epoch: -1,
            topic_id,
            metadata: commit.metadata.clone(),
            commit_timestamp_ms,
            expire_timestamp_ms: None,
            source_offset: Some(commit.source_offset),
        };
        let old = committed(group, key).map(|old| OffsetCommitRecord { commit_timestamp_ms, ..old });
        if old.is_none() && ctx.deletion_marks.contains_key(&(group.id.clone(), topic_id)) {
            missing.push(key.clone());
        } else if old.as_ref() != Some(&value) {
            ctx.admit(&group.id, group.account(), &group.offsets.growth(key, None, &value))?;
            let key = OffsetKey::new(&group.id, key);
            writes.set(ctx, group, key, Some(value));
        }
    }
    Ok(missing)
}
