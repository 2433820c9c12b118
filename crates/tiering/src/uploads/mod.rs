//! Runs tiered storage for the partitions that this node leads. A partition has a task only while a step is due.

pub(crate) mod cuts;
mod expired;
pub(crate) mod leadership;
mod led;
mod lost;
pub(crate) mod turn_off;
mod uploader;

pub(crate) use uploader::Uploader;
