//! Produce and fetch requests that wait for partitions.

pub(crate) mod fetch;
pub(crate) mod produce;
pub(crate) mod stages;
pub(crate) mod timed;
pub(crate) mod wakers;
