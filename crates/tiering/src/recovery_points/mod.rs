//! The cluster-wide part of tiered storage: writing, verifying, restoring and following recovery points.

pub(crate) mod import;
pub(crate) mod participant;
pub(crate) mod publish;
pub(crate) mod read_replica;
pub(crate) mod report;
pub(crate) mod restore;
