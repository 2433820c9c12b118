//! Tests of the protocol between nodes: one file for each side of it.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

mod calls;
mod certificates;
mod common;
mod encryption;
mod hostile;
mod identity;
mod links;
mod messages;
mod rejections;
mod secrets;
