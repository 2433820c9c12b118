//! Marks that a group's offsets of a mirror topic were deleted or have expired here, so that the cluster link does not
//! restore the source's outdated ones.
//!
//! A mark outlives its group. It ends when the group commits at the source, when the source has no offsets either, or
//! with the mirroring. It takes effect before it is written, which is harmless: it only keeps absent offsets absent.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::{TopicId, Uuid};

use crate::context::GroupContext;
use crate::deletion_mark_key::{DELETION_MARK_KEY, DeletionMark};
use crate::group::Group;
use crate::group_offsets::OffsetEntry;
use crate::limits::{CoordinatorResource, UsageAccount};
use crate::offsets::OffsetWrites;
use crate::records::GroupRecord;
use crate::view::MirrorView;

impl GroupContext {
    /// Sets a mark and charges it to its group's account. Without an account, removes it.
    pub(crate) fn load_mark(&mut self, mark: DeletionMark, account: Option<&UsageAccount>) {
        if let Some(account) = account {
            let resources = [CoordinatorResource::Offsets, CoordinatorResource::GroupBytes];
            let charge = account.charge(resources, [1, mark.0.len()]);
            self.deletion_marks.insert(mark, charge);
        } else {
            self.deletion_marks.remove(&mark);
        }
    }

    /// Like [`Self::load_mark`], and returns the record to write.
    pub(crate) fn change_mark(&mut self, mark: DeletionMark, account: Option<&UsageAccount>) -> GroupRecord {
        let (group, Uuid(topic)) = &mark;
        let key = [DELETION_MARK_KEY.to_be_bytes().as_slice(), topic.as_slice(), group.as_bytes()].concat();
        self.load_mark(mark, account);
        GroupRecord::Modern { key: key.into(), value: account.map(|_| Bytes::from_static(&[0, 0])) }
    }

    /// Sets the mark for an offset that is about to be deleted, if its topic follows a source.
    pub(crate) fn mark_deleted(&mut self, group: &Group, entry: &OffsetEntry) -> Option<GroupRecord> {
        let topic = entry.committed()?.topic_id;
        self.follows_source(topic).then(|| self.change_mark((group.id.clone(), topic), Some(group.account())))
    }

    pub(crate) fn marked_topics(&self, group: &Arc<str>) -> Vec<TopicId> {
        let all = (group.clone(), Uuid::ZERO)..=(group.clone(), Uuid([u8::MAX; 16]));
        self.deletion_marks.range(all).map(|((_, topic), _)| *topic).collect()
    }

    /// Removes the marks of promoted and deleted topics.
    pub(crate) fn remove_obsolete_marks(&mut self) {
        let obsolete: Vec<DeletionMark> =
            self.deletion_marks.keys().filter(|(_, topic)| !self.follows_source(*topic)).cloned().collect();
        let mut writes = OffsetWrites::default();
        writes.marks.extend(obsolete.into_iter().map(|mark| self.change_mark(mark, None)));
        writes.write(self, None);
    }

    pub(crate) fn follows_source(&self, topic: TopicId) -> bool {
        self.metadata.mirror(topic) == Some(MirrorView::Following)
    }
}
