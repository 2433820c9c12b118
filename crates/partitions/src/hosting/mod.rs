//! Opens, moves, repairs, yields and drops replicas, as the metadata and the storage require.

pub(crate) mod absent;
pub(crate) mod download;
pub(crate) mod log_events;
pub(crate) mod moves;
pub(crate) mod open_log;
pub(crate) mod quarantine;
pub(crate) mod reconcile;
pub(crate) mod repair;
pub(crate) mod roles;
pub(crate) mod upload_check;
pub(crate) mod yielding;
