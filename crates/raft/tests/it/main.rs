//! Tests of the metadata log and its consensus with in-process clusters, one file per guarantee.

#![allow(clippy::expect_used, clippy::unwrap_used, reason = "tests fail by panicking")]

mod common;
mod damage;
mod election;
mod format;
mod full_disk;
mod membership;
mod restart;
mod soak;
mod writes;
