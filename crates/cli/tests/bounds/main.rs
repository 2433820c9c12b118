//! Every string, array and nested field of every Kafka API and HTTP route is sent at 1, 10 and 100 times a
//! large size, to a node with ACLs of every pattern type and 1 GiB of memory. The node's CPU time and memory
//! must grow linearly or the request be rejected cheaply, and a neighbouring producer must be served meanwhile.
//!
//! The cases come from the node's ApiVersions response with `crates/protocol/schemas`, and from its OpenAPI
//! document, so a new API is covered without a change here. Wall time is never judged.
//!
//! | variable | effect |
//! |---|---|
//! | `BOUNDS_ONLY=TEXT` | runs only the cases with this text in their name |
//! | `BOUNDS_ELEMENTS=N` | the length of the longest array, 10,000 by default |
//! | `BOUNDS_BINARY=PATH` | tests another binary, such as an optimized one |
//!
//! With `--nocapture`, the measurements of every case are printed.

#![cfg(target_os = "linux")]
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "the helpers are tests too")]

mod connection;
mod groups;
mod http;
mod judge;
mod kafka;
#[allow(dead_code, reason = "the code generator uses the rest")]
#[path = "../../../../xtask/src/codegen/schema.rs"]
mod schema;
mod target;
