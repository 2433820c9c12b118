//! Makes groups, ACLs and quotas follow the source's. Each sync compares the whole state, so any metadata
//! leader can continue it. The `*_plan` modules decide, without I/O.

mod access;
mod acl_plan;
mod group_configs;
mod left_behind;
mod limits;
mod offset_plan;
mod offsets;
mod preview;
mod progress;
mod quota_plan;
mod retry;
mod visibility;

pub(crate) use access::{sync_acls, sync_quotas};
pub(crate) use left_behind::{UnsyncedState, sync_of};
pub(crate) use offsets::OffsetSync;
pub(crate) use preview::dry_run;
pub(crate) use progress::GroupProgress;
pub(crate) use retry::{LinkSyncCause, LinkSyncRetry};
pub(crate) use visibility::{hidden_groups, hidden_subjects};
