//! The location of a node's metadata.

use std::path::{Path, PathBuf};

use chronik_files::Host;

/// A node's data directory.
#[derive(Clone, Debug)]
pub struct QuorumDataDir {
    /// Its disk.
    pub host: Host,
    /// Its path.
    pub path: PathBuf,
    /// Whether writes are fsynced.
    pub durable: bool,
}

impl QuorumDataDir {
    /// Returns a durable directory on the OS file system.
    pub fn at(path: &Path) -> Self {
        Self { host: Host::default(), path: path.to_owned(), durable: true }
    }
}
