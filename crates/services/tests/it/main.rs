//! Tests of whole nodes, started in this process.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests fail by panicking")]

mod group_lag;
mod metrics;
mod peer_authentication;
