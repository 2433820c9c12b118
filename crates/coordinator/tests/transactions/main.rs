//! Tests of the transaction coordinator.
#![allow(clippy::unwrap_used, reason = "tests")]

mod ends;
mod harness;
mod histories;
mod producers;
mod waits;
