//! The members that are paused for a last delivery (`isolation.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::NodeId;

/// The pauses by group, member and the node that requested them.
pub(super) type MemberPauses = BTreeMap<(Arc<str>, Arc<str>, NodeId), MemberPause>;

pub(super) struct MemberPause {
    pub(super) id: u64,
    pub(super) until_ms: u64,
    /// False on the requesting node, until it has delivered the record.
    pub(super) is_in_force: bool,
}
