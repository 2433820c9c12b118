//! The object store under tiered storage: a directory, S3, Google Cloud Storage or Azure Blob Storage.
//!
//! [`open`] builds a store from the `remote.storage.*` settings, and [`probe`] checks that it supports conditional
//! writes. Requests must run on a Tokio runtime with I/O and timers.

mod backend;
mod cloud;
mod credentials;
mod directory;
mod error;
mod http;
mod interface;
mod location;
mod operation;
mod options;
mod probe;
mod sas;

pub use backend::memory;
pub use cloud::open;
pub use directory::{DirectoryMark, StoreDirectory};
pub use error::StoreError;
pub use interface::{ObjectStore, SizedKeys};
pub use options::StoreOptions;
pub use probe::{ProbeError, probe};
