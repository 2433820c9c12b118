//! The object store under tiered storage: a directory, S3, Google Cloud Storage or Azure Blob Storage.
//!
//! [`open`] builds a store from the `remote.storage.*` settings, and [`probe`] checks that it supports conditional
//! writes. Requests must run on a Tokio runtime with I/O and timers.

mod backend;
mod credentials;
mod http;
mod interface;
mod location;
mod options;
mod probe;

pub use backend::memory;
pub use interface::{ObjectStore, StoreError};
pub use options::{StoreOptions, open};
pub use probe::{ProbeError, probe};
