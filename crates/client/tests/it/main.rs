//! Tests the client against fake brokers and servers.

#![allow(clippy::unwrap_used, reason = "a test fails by them")]

mod fake_cluster;
mod http;
mod inline_properties;
mod oauth;
