//! Black-box tests of the group coordinator's events and actions, with one file per event.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests")]

mod admin;
mod assignors;
mod departures;
mod expiry;
mod harness;
mod heartbeat;
mod histories;
mod join;
mod leave;
mod limits;
mod link_offsets;
mod loading;
mod modern;
mod offsets;
mod static_members;
mod sync;
mod time_budget;
mod transactional_offsets;
