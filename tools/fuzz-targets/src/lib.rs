//! The fuzz targets of `fuzz/`. Each takes arbitrary bytes and panics if an invariant is violated.
//!
//! This crate is in the workspace, separate from the fuzzer, so that `tests/replay.rs` can run the stored inputs as
//! ordinary tests.

#![allow(clippy::expect_used, reason = "a panic is how a target reports a finding")]

mod batch;
mod bearer;
mod frame;
mod greeting;
mod groups;
mod input;
mod names;
mod properties;
mod provider;
mod query;
mod recovery;
mod sasl;
mod sasl_gssapi;
mod schemas;
mod seeds;
mod source;

pub use batch::batch;
pub use bearer::bearer;
pub use frame::frame;
pub use greeting::greeting;
pub use groups::groups;
pub use names::names;
pub use properties::properties;
pub use query::query;
pub use recovery::recovery;
pub use sasl::sasl;
pub use schemas::schemas;
pub use seeds::{Seed, seeds};
pub use source::source;

/// A fuzz target.
pub type Target = fn(&[u8]);

/// Every target, by the name of its binary and of its directory in `fuzz/corpus`.
pub const TARGETS: &[(&str, Target)] = &[
    ("batch", batch),
    ("bearer", bearer),
    ("frame", frame),
    ("greeting", greeting),
    ("groups", groups),
    ("names", names),
    ("properties", properties),
    ("query", query),
    ("recovery", recovery),
    ("sasl", sasl),
    ("schemas", schemas),
    ("source", source),
];
