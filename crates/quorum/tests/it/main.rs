//! Tests of the quorum from outside: one file for each thing that happens to it.

#![allow(clippy::expect_used, clippy::unwrap_used, reason = "tests fail by panicking")]

mod common;
mod formation;
mod join;
mod once;
mod promote;
mod raft;
mod sessions;
mod single;
