//! Reads the local and remote records of partitions.

pub(crate) mod batches;
pub(crate) mod cache;
pub(crate) mod committed;
pub(crate) mod epochs;
pub(crate) mod local;
pub(crate) mod remote;
pub(crate) mod routing;
pub(crate) mod uploads;
