//! Tests of settings parsing and of the settings reference.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests fail by panicking")]

mod docs;
mod kafka;
mod properties;
