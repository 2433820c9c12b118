//! Finding and reading records.
