//! Tests of the group coordinator by its events and actions: one file for each event.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests")]

mod admin;
mod departures;
mod expiry;
mod harness;
mod heartbeat;
mod histories;
mod join;
mod leave;
mod limits;
mod loading;
mod offsets;
mod static_members;
mod sync;
mod transactional_offsets;
