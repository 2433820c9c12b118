//! Tests of the broker through its requests, without sockets, with one file per feature.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by them")]

mod acls;
mod admin;
mod at_once;
mod audit;
mod authentication;
mod client_metrics;
mod cluster;
mod cold_reads;
mod common;
mod controllers;
mod docs;
mod empty_node;
mod errors;
mod group_configs;
mod groups;
mod leader_epochs;
mod limits;
mod min_isr;
mod modern_groups;
mod near_replicas;
mod quotas;
mod repeats;
mod stored_limits;
#[path = "../../../coordinator/tests/it/time_budget.rs"]
mod time_budget;
mod traffic;
mod transactions;
mod versions;
mod waits;
