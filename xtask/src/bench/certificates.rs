//! Certificates shared by all servers of a row, so that TLS costs them the same.

use crate::shell;
use anyhow::{Context, Result};
use std::fs;
use std::path::{Path, PathBuf};

/// PEM files.
#[derive(Clone)]
pub struct Certificates {
    /// The CA certificate that clients trust.
    pub authority: PathBuf,
    pub node: PathBuf,
    pub key: PathBuf,
    /// Key and certificate in one file, as Apache Kafka requires.
    pub both: PathBuf,
}

impl Certificates {
    /// Generates new certificates in `directory` with `chronik tls dev`.
    pub fn make(chronik: &Path, directory: &Path) -> Result<Self> {
        // `tls dev` does not overwrite the files of an earlier run.
        if directory.exists() {
            fs::remove_dir_all(directory).with_context(|| format!("removing {}", directory.display()))?;
        }
        shell::output(chronik_node_launcher::chronik(chronik).args(["tls", "dev", "--out"]).arg(directory))?;
        let file = |name: &str| directory.join(name);
        let made = Self {
            authority: file("ca.pem"),
            node: file("node.pem"),
            key: file("node.key"),
            both: file("both.pem"),
        };
        let read =
            |path: &Path| fs::read_to_string(path).with_context(|| format!("reading {}", path.display()));
        fs::write(&made.both, read(&made.key)? + &read(&made.node)?)
            .with_context(|| format!("writing {}", made.both.display()))?;
        Ok(made)
    }
}
