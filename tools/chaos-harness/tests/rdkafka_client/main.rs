//! The client suite for the `rdkafka` crate (librdkafka for Rust). It covers the same cases as every client in
//! tests/clients.
//!
//! It lives here because this crate builds librdkafka anyway. `tests/clients/rust-rdkafka/run.sh` runs it as one of the
//! client suites; the end-to-end tests skip it by the prefix of its test names.
//!
//! Environment variables:
//!
//! - `BROKER`: the broker binary. The default is the one next to this test.
//! - `BOOTSTRAP`: the address of a broker that is already running.
//! - `BROKER_LOG`: the file for the broker's log.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test's helpers fail the test")]

mod chronik;
mod clients;

mod rdkafka_admin;
mod rdkafka_errors;
mod rdkafka_groups;
mod rdkafka_records;
