//! Conformance tests for the schema formats, and tests with hostile schemas.

#![allow(clippy::expect_used, reason = "tests fail by panicking")]

mod avro;
mod hostile;
mod json;
mod large_unions;
