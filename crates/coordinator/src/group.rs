//! One group: its offsets, and its membership in one of the protocols. The offsets outlive a change of protocol.

use std::sync::Arc;

use chronik_base::Timestamp;

use crate::classic::{ClassicGroup, ClassicState};
use crate::event::WriteToken;
use crate::group_offsets::GroupOffsets;
use crate::group_type::{GroupState, GroupType};
use crate::limits::{Charge, CoordinatorResource, ResourceLimits, UsageAccount};
use crate::membership_writes::MembershipWrites;
use crate::modern::{ModernGroup, RecordPart};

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
