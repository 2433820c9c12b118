//! Tests of batches against another implementation, and of corrupt batches.

#![allow(clippy::unwrap_used, reason = "a test fails by them")]

mod damage;
mod oracle;
