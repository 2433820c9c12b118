//! Carries what groups had in a topic over to its restored copy: committed offsets, and the state of queues.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::{ErrorCode, TopicId, TopicPartition};
use chronik_protocol::messages::share_group_records::{SharePage, ShareStateValue};
use chronik_protocol::{DecodeError, decode_payload};

use crate::coordinator::GroupCoordinator;
use crate::correlation::RequestId;
use crate::group_offsets::OffsetKey;
use crate::group_type::GroupType;
use crate::modern::{RecordPart, decode_key};
use crate::offset_sync_response::OffsetSyncResponse;
use crate::offsets::{OffsetWrites, fits_log};
use crate::records::{GroupRecord, OffsetCommitRecord};
use crate::request::OffsetRestoreRequest;
use crate::response::GroupResponse;

/// A group and a partition.
type GroupPartition = (Arc<str>, i32);

/// What groups have in one topic, according to the records of the offsets topic.
pub struct TopicGroups {
    name: Arc<str>,
    id: TopicId,
    offsets: BTreeMap<GroupPartition, OffsetCommitRecord>,
    states: BTreeMap<GroupPartition, ShareStateValue>,
    pages: BTreeMap<(GroupPartition, i32), SharePage>,
}

impl TopicGroups {
    /// Creates the state of a topic that no group has read.
    pub fn new(name: Arc<str>, id: TopicId) -> Self {
        Self { name, id, offsets: BTreeMap::new(), states: BTreeMap::new(), pages: BTreeMap::new() }
    }

    /// Applies the next committed record.
    ///
    /// # Errors
    /// The record concerns the topic, and is malformed.
    pub fn apply(&mut self, record: GroupRecord) -> Result<(), DecodeError> {
        match record {
            GroupRecord::OffsetCommit { group, topic, partition, value } if topic == self.name => {
                set(&mut self.offsets, (group, partition), value.filter(|value| value.is_for(self.id)));
            }
            GroupRecord::Modern { key, value } => match decode_key(key) {
                Some((group, _, RecordPart::ShareState(topic, partition))) if topic == self.id => {
                    set(&mut self.states, (group, partition), decode(value)?);
                }
                Some((group, _, RecordPart::SharePage(topic, partition, slot))) if topic == self.id => {
                    set(&mut self.pages, ((group, partition), slot), decode(value)?);
                }
                _ => {}
            },
            _ => {}
        }
        Ok(())
    }

    /// Iterates over the committed offsets as group, partition and commit.
    pub fn offsets(&self) -> impl Iterator<Item = (&Arc<str>, i32, &OffsetCommitRecord)> {
        self.offsets.iter().map(|((group, partition), commit)| (group, *partition, commit))
    }

    /// Iterates over the partitions that share groups have fetched, as group, partition, state and pages.
    pub fn queues(&self) -> impl Iterator<Item = (&Arc<str>, i32, &ShareStateValue, Vec<SharePage>)> {
        self.states.iter().filter(|(_, state)| state.end_offset >= 0).map(|(key, state)| {
            let pages = self.pages.range((key.clone(), i32::MIN)..=(key.clone(), i32::MAX));
            (&key.0, key.1, state, pages.map(|(_, page)| page.clone()).collect())
        })
    }
}

fn set<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}

fn decode<T: chronik_protocol::Decode + chronik_protocol::Versioned>(
    value: Option<Bytes>,
) -> Result<Option<T>, DecodeError> {
    value.map(|value| Ok(decode_payload(value)?.1)).transpose()
}

impl GroupCoordinator {
    pub(crate) fn restore_offsets(&mut self, id: RequestId, request: &OffsetRestoreRequest) {
        let mut writes = OffsetWrites::default();
        let result = self.begin_offset_restore(request, &mut writes);
        writes.write(&mut self.ctx, Some((id, GroupResponse::OffsetSync(result))));
    }

    fn begin_offset_restore(
        &mut self,
        request: &OffsetRestoreRequest,
        writes: &mut OffsetWrites,
    ) -> Result<OffsetSyncResponse, ErrorCode> {
        // This node's metadata may lag.
        let topic = self.ctx.metadata.topic_by_id(request.topic).ok_or(ErrorCode::UnknownTopicId)?;
        fits_log(&request.group_id, [(&topic.name, request.commits.len())].into_iter())?;
        self.create_group(&request.group_id)?;
        let group = self.groups.get_mut(&request.group_id).filter(|group| !group.is_dead());
        let (ctx, group) = (&mut self.ctx, group.ok_or(ErrorCode::CoordinatorNotAvailable)?);
        if group.group_type() == GroupType::Share {
            return Err(ErrorCode::GroupIdNotFound);
        }
        let entries = request.commits.iter().filter_map(|(index, ..)| group.offsets.get(&topic.name, *index));
        if entries.into_iter().any(|entry| entry.may_exist() && entry.settled().is_none()) {
            return Err(ErrorCode::UnstableOffsetCommit);
        }
        let mut response = OffsetSyncResponse { has_members: !group.is_empty(), ..Default::default() };
        for (partition, offset, metadata) in &request.commits {
            let key = TopicPartition::new(topic.name.clone(), *partition);
            let old = group.offsets.get(&key.topic, key.partition).and_then(|entry| entry.committed());
            if let Some(old) = old.filter(|old| old.is_for(topic.id)) {
                response.skipped += usize::from(old.offset != *offset);
                continue;
            }
            let value = OffsetCommitRecord {
                offset: *offset,
                leader_epoch: -1,
                topic_id: topic.id,
                metadata: metadata.clone(),
                commit_timestamp_ms: ctx.now.wall_ms,
                expire_timestamp_ms: None,
                source_offset: None,
            };
            ctx.admit(&group.id, group.account(), &group.offsets.growth(&key, None, &value))?;
            let key = OffsetKey::new(&group.id, &key);
            writes.set(ctx, group, key, Some(value));
        }
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::Uuid;
    use chronik_protocol::encode_payload;

    use super::*;
    use crate::modern::encode_key;

    const TOPIC: TopicId = Uuid([1; 16]);
    const NAMESAKE: TopicId = Uuid([2; 16]);

    #[test]
    fn only_the_latest_records_of_the_topic_count() {
        let mut groups = TopicGroups::new("jobs".into(), TOPIC);
        for (group, topic, topic_id, offset) in [
            ("kept", "jobs", TOPIC, Some(1)),
            ("kept", "jobs", TOPIC, Some(2)),
            ("kept", "other", TopicId::ZERO, Some(3)),
            ("earlier", "jobs", NAMESAKE, Some(4)),
            ("deleted", "jobs", TOPIC, Some(5)),
            ("deleted", "jobs", TOPIC, None),
        ] {
            let commit = offset.map(|offset| OffsetCommitRecord {
                offset,
                leader_epoch: 0,
                topic_id,
                metadata: Arc::default(),
                commit_timestamp_ms: 0,
                expire_timestamp_ms: None,
                source_offset: None,
            });
            let (id, name) = (Arc::from(group), Arc::from(topic));
            groups
                .apply(GroupRecord::OffsetCommit { group: id, topic: name, partition: 0, value: commit })
                .unwrap();
            let key =
                encode_key(&group.into(), GroupType::Share, &RecordPart::ShareState(topic_id, 0)).unwrap();
            let state = offset.map(|end_offset| ShareStateValue { end_offset, ..Default::default() });
            groups
                .apply(GroupRecord::Modern { key, value: state.map(|state| encode_payload(&state, 0)) })
                .unwrap();
        }
        let offsets = Vec::from_iter(groups.offsets().map(|(group, _, commit)| (&**group, commit.offset)));
        let queues = Vec::from_iter(groups.queues().map(|(group, _, state, _)| (&**group, state.end_offset)));
        assert_eq!([offsets, queues], [[("kept", 2)], [("kept", 2)]]);
    }
}
