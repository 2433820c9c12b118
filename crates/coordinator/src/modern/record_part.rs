//! The parts of a group that have a record of their own.

use std::sync::Arc;

use chronik_base::TopicId;

/// One record of a group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RecordPart {
    /// The group's main record.
    Epoch,
    Topology,
    Description,
    Regex(Arc<str>),
    Member(Arc<str>),
    Target(Arc<str>),
    TargetEpoch,
    Current(Arc<str>),
    SharePage(TopicId, i32, i32),
    ShareState(TopicId, i32),
}

impl RecordPart {
    pub(super) fn of_member(id: &Arc<str>) -> [Self; 3] {
        [Self::Member(id.clone()), Self::Target(id.clone()), Self::Current(id.clone())]
    }
}
