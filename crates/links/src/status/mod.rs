//! Builds a link's status from the metadata and the reports, without I/O.

mod cutover;
mod lag;
mod link;
#[cfg(test)]
mod tests;
mod topic;

pub(crate) use cutover::{add_late_writes, cutover_response};
pub(crate) use lag::partition_lag;
pub(crate) use link::{describe, link_status};
pub(crate) use topic::LinkView;
