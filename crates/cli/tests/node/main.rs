//! End-to-end tests of the binary. Each test starts its own node processes.

#![allow(clippy::unwrap_used, reason = "the helpers are tests too")]

mod administration;
mod advice;
mod audit;
mod balancer;
mod cluster;
mod cluster_secret;
mod command_config;
mod common;
mod console;
mod damage;
mod encryption;
mod fleet;
mod group_types;
mod http_authentication;
mod identity;
mod isolation;
mod joining;
mod kraft_properties;
mod listeners;
mod memory_limit;
mod offline_log;
mod overload;
mod proxy_protocol;
mod recovery;
mod rest;
mod rest_proxy;
mod rest_proxy_v3;
mod rest_schemas;
mod restore;
mod rolling;
mod runbook;
mod scaling;
mod schema_checks;
mod schema_values;
mod schemas;
mod security;
mod service;
mod settings;
mod sockets;
mod start_and_stop;
mod stored_formats;
mod transactional_ids;
mod unauthenticated;
mod user_input;
