//! Settings as people write them, and the page that lists them.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests fail by panicking")]

mod docs;
mod kafka;
mod properties;
