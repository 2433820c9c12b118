//! Integration tests of the quorum, one file per scenario.

#![allow(clippy::expect_used, clippy::unwrap_used, reason = "tests fail by panicking")]

mod common;
mod formation;
mod join;
mod once;
mod promote;
mod raft;
mod sessions;
mod single;
