//! Tests of whole nodes, started in this process.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by them")]

mod group_lag;
mod metrics;
mod peer_authentication;
