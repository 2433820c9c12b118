//! The cluster-wide part of tiered storage: writing, verifying, restoring and following recovery points.

pub(crate) mod collector;
pub(crate) mod completion;
pub(crate) mod import;
pub(crate) mod inherit;
pub(crate) mod maintenance;
pub(crate) mod participant;
pub(crate) mod publish;
pub(crate) mod read_replica;
pub(crate) mod report;
pub(crate) mod restore;
mod restored_configs;
mod restored_groups;
pub(crate) mod topic_restore;
