//! The quorum's decisions, as state machines without I/O. Time is passed in, as milliseconds of a monotonic clock.

pub(crate) mod feed;
pub(crate) mod following;
pub(crate) mod formation;
pub(crate) mod joining;
pub(crate) mod loss;
pub(crate) mod promotion;
pub(crate) mod rejoin;
pub(crate) mod voters;
