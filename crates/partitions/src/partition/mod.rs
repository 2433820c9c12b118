//! One local replica. It calls no component: its methods return the follow-up work.

pub(crate) mod appends;
pub(crate) mod current_log;
pub(crate) mod follower;
pub(crate) mod follower_feed;
pub(crate) mod leader;
pub(crate) mod link;
pub(crate) mod local_log;
pub(crate) mod mirror;
pub(crate) mod role;
pub(crate) mod state;
pub(crate) mod tiers;
pub(crate) mod tombstones;
pub(crate) mod transitions;
