//! One group: its offsets, and its membership in one of the protocols. The offsets outlive a change of protocol.

use std::sync::Arc;

use chronik_base::{ErrorCode, Timestamp, TopicPartition};

use crate::classic::{ClassicGroup, ClassicState};
use crate::context::{GroupContext, WriteCompletion};
use crate::correlation::{RequestId, WriteToken};
use crate::group_offsets::{GroupOffsets, OffsetEntry, OffsetKey};
use crate::group_type::{GroupState, GroupType};
use crate::limits::{Charge, CoordinatorResource, ResourceLimits, UsageAccount};
use crate::membership_writes::{MembershipWrites, respond};
use crate::modern::{ModernGroup, RecordPart, encode_key};
use crate::records::GroupRecord;
use crate::response::GroupResponse;

/// The members of a group.
#[derive(Debug)]
pub(crate) enum GroupMembership {
    Classic(Box<ClassicGroup>),
    Modern(Box<ModernGroup>),
}

/// A group.
#[derive(Debug)]
pub(crate) struct Group {
    pub(crate) id: Arc<str>,
    pub(crate) membership: GroupMembership,
    pub(crate) writes: MembershipWrites,
    pub(crate) offsets: GroupOffsets,
    /// The last write that changes the offsets. It may have completed.
    pub(crate) offset_write: Option<WriteToken>,
    /// Whether the log has records of the group. If so, the group remains until it is deleted or expires, even without
    /// members and offsets.
    pub(crate) in_log: bool,
    /// The charge for the group itself. Members and offsets have their own.
    charge: Charge,
}

impl Group {
    /// Creates an empty classic group.
    pub(crate) fn new(id: Arc<str>, now: Option<Timestamp>, account: &UsageAccount) -> Box<Self> {
        Box::new(Self {
            charge: account
                .charge([CoordinatorResource::Groups, CoordinatorResource::GroupBytes], [1, id.len()]),
            membership: GroupMembership::Classic(ClassicGroup::new(id.clone(), now, account)),
            id,
            writes: MembershipWrites::default(),
            offsets: GroupOffsets::new(account),
            offset_write: None,
            in_log: false,
        })
    }

    /// Creates an empty classic group for records of the log.
    pub(crate) fn loaded(id: &Arc<str>, limits: &ResourceLimits) -> Box<Self> {
        Self::new(id.clone(), None, &UsageAccount::new(limits))
    }

    pub(crate) fn account(&self) -> &UsageAccount {
        self.charge.account()
    }

    pub(crate) fn classic(&self) -> Option<&ClassicGroup> {
        match &self.membership {
            GroupMembership::Classic(classic) => Some(classic),
            GroupMembership::Modern(_) => None,
        }
    }

    pub(crate) fn classic_mut(&mut self) -> Option<&mut ClassicGroup> {
        match &mut self.membership {
            GroupMembership::Classic(classic) => Some(classic),
            GroupMembership::Modern(_) => None,
        }
    }

    pub(crate) fn modern(&self) -> Option<&ModernGroup> {
        match &self.membership {
            GroupMembership::Modern(modern) => Some(modern),
            GroupMembership::Classic(_) => None,
        }
    }

    pub(crate) fn modern_mut(&mut self) -> Option<&mut ModernGroup> {
        match &mut self.membership {
            GroupMembership::Modern(modern) => Some(modern),
            GroupMembership::Classic(_) => None,
        }
    }

    pub(crate) fn group_type(&self) -> GroupType {
        self.modern().map_or(GroupType::Classic, |modern| modern.group_type)
    }

    /// Returns the group's state. For a consumer or Streams group, this looks at every member.
    pub(crate) fn state(&self) -> GroupState {
        match &self.membership {
            GroupMembership::Classic(classic) => classic.state.into(),
            GroupMembership::Modern(modern) => modern.state(),
        }
    }

    /// Returns true if the group has no members, and is not being deleted.
    pub(crate) fn is_empty(&self) -> bool {
        match &self.membership {
            GroupMembership::Classic(classic) => classic.is(ClassicState::Empty),
            GroupMembership::Modern(modern) => modern.members.is_empty() && !modern.is_dead,
        }
    }

    /// Returns true if clients of this cluster use or have used the group, and not only a cluster link.
    pub(crate) fn is_local(&self) -> bool {
        self.classic().is_none_or(|classic| classic.protocol_type.is_some())
            || self.offsets.entries().any(|(_, entry)| entry.is_local())
    }

    /// Returns true while the group's deletion is being written.
    pub(crate) fn is_dead(&self) -> bool {
        match &self.membership {
            GroupMembership::Classic(classic) => classic.is(ClassicState::Dead),
            GroupMembership::Modern(modern) => modern.is_dead,
        }
    }

    /// Marks the start of an empty group's deletion, or its failure.
    pub(crate) fn set_dead(&mut self, is_dead: bool) {
        match &mut self.membership {
            GroupMembership::Classic(classic) => {
                classic.state = if is_dead { ClassicState::Dead } else { ClassicState::Empty };
            }
            GroupMembership::Modern(modern) => modern.is_dead = is_dead,
        }
    }

    /// Returns a test for whether the members subscribe to a topic, or might.
    pub(crate) fn subscription(&self) -> Box<dyn Fn(&str) -> bool + '_> {
        match &self.membership {
            GroupMembership::Classic(classic) => Box::new(|topic| classic.is_subscribed(topic)),
            GroupMembership::Modern(modern) => {
                let topics = modern.subscribed_topics();
                Box::new(move |topic| topics.contains(topic))
            }
        }
    }

    /// Marks every record that the log may have of the current membership as needing a write.
    pub(crate) fn mark_all_records(&mut self) {
        let group_type = self.group_type();
        let parts = match &mut self.membership {
            GroupMembership::Classic(classic) if classic.in_log => vec![RecordPart::Epoch],
            GroupMembership::Classic(_) => Vec::new(),
            GroupMembership::Modern(modern) => {
                modern.parts().into_iter().chain(std::mem::take(&mut modern.changed)).collect()
            }
        };
        self.writes.unwritten.extend(parts.into_iter().map(|part| (group_type, part)));
    }

    /// Changes the group's protocol. A later write removes the records of the old membership from the log.
    pub(crate) fn replace_membership(&mut self, membership: GroupMembership) {
        self.in_log |= self.classic().is_some_and(|classic| classic.in_log);
        self.mark_all_records();
        self.membership = membership;
    }

    /// Returns true if the group can be discarded: it has no members and no offsets, and never had records in the log.
    pub(crate) fn is_unused(&self) -> bool {
        let is_blank = match &self.membership {
            GroupMembership::Classic(classic) => !classic.in_log && classic.pending_joins.is_empty(),
            GroupMembership::Modern(modern) => modern.share_states.is_empty(),
        };
        is_blank && self.is_empty() && !self.in_log && self.offsets.is_empty()
    }
}

impl GroupContext {
    // Offsets.

    /// Updates the entry of one partition in a group, and keeps [`Self::groups_by_topic`] up to date.
    pub(crate) fn update_offset(
        &mut self,
        group: &mut Group,
        key: &OffsetKey,
        change: impl FnOnce(&mut OffsetEntry),
    ) {
        // All groups share one copy of a topic's name.
        let (topic, is_indexed) = match self.groups_by_topic.get_key_value(&key.topic) {
            Some((topic, groups)) => (topic.clone(), groups.contains(&group.id)),
            None => (key.topic.clone(), false),
        };
        let exists = group.offsets.update(TopicPartition::new(topic, key.partition), change);
        if exists && !is_indexed {
            self.groups_by_topic.entry(key.topic.clone()).or_default().insert(group.id.clone());
        } else if !exists && group.offsets.of_topic(&key.topic).next().is_none() {
            self.unindex_topic(&key.topic, &group.id);
        }
    }
}

impl Group {
    /// Writes the changes of a modern group, and sends the response once they and all earlier ones are durable.
    pub(crate) fn write_changes(
        &mut self,
        ctx: &mut GroupContext,
        reply: Option<(RequestId, GroupResponse)>,
    ) {
        let Some(modern) = self.modern_mut().filter(|modern| !modern.is_dead) else {
            return respond(ctx, reply.into_iter().collect(), Ok(()));
        };
        let (group_type, changed) = (modern.group_type, std::mem::take(&mut modern.changed));
        let writes = &mut self.writes;
        writes.unwritten.extend(changed.into_iter().map(|part| (group_type, part)));
        match (reply, &mut writes.in_flight) {
            (None, _) => {}
            (Some(reply), _) if !writes.unwritten.is_empty() => writes.waiting.push(reply),
            (Some(reply), Some(write)) => write.1.push(reply),
            (Some((id, response)), None) => ctx.reply(id, response),
        }
        self.start_write(ctx);
    }

    /// Removes the records of an earlier protocol, once the classic group's own record has replaced them.
    pub(crate) fn on_classic_record_written(&mut self, ctx: &mut GroupContext) {
        if self.classic().is_some_and(|classic| classic.in_log) && !self.is_dead() {
            self.writes.unwritten.remove(&(GroupType::Classic, RecordPart::Epoch));
            self.start_write(ctx);
        }
    }

    fn start_write(&mut self, ctx: &mut GroupContext) {
        if self.writes.in_flight.is_some() || self.writes.unwritten.is_empty() {
            return;
        }
        let keys = std::mem::take(&mut self.writes.unwritten);
        let records = keys.iter().map(|(group_type, part)| {
            let current = self.modern().filter(|modern| modern.group_type == *group_type);
            self.record(*group_type, part, current.and_then(|modern| modern.encode_value(part)))
        });
        ctx.persist(records.collect(), WriteCompletion::Membership { group: self.id.clone() });
        self.in_log = true;
        self.writes.in_flight = Some(Box::new((keys, std::mem::take(&mut self.writes.waiting))));
    }

    /// Handles the result of the write in flight.
    pub(crate) fn on_membership_written(&mut self, ctx: &mut GroupContext, result: Result<(), ErrorCode>) {
        let Some(write) = self.writes.in_flight.take() else { return };
        let (keys, responses) = *write;
        respond(ctx, responses, result);
        if result.is_err() {
            self.writes.unwritten.extend(keys);
        }
        // After a failure, only a request triggers the retry.
        if result.is_ok() || !self.writes.waiting.is_empty() {
            self.write_changes(ctx, None);
        }
    }

    /// Returns the tombstones of all membership records. The records stay marked, in case the deletion fails.
    pub(crate) fn membership_tombstones(&mut self) -> Vec<GroupRecord> {
        self.mark_all_records();
        let mut keys = self.writes.unwritten.clone();
        keys.extend(self.writes.in_flight.iter().flat_map(|write| write.0.iter().cloned()));
        keys.insert((self.group_type(), RecordPart::Epoch));
        keys.iter().map(|(group_type, part)| self.record(*group_type, part, None)).collect()
    }

    fn record(&self, group_type: GroupType, part: &RecordPart, value: Option<bytes::Bytes>) -> GroupRecord {
        match encode_key(&self.id, group_type, part) {
            Some(key) => GroupRecord::Modern { key, value },
            None => GroupRecord::GroupMetadata { group: self.id.clone(), value: None },
        }
    }
}
