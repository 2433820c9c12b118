//! The npm artifact.

use super::Release;
use anyhow::{Result, bail};
use std::path::PathBuf;

/// Builds the artifact in `release.out`, and returns its path.
pub fn build(_release: &Release) -> Result<PathBuf> {
    bail!("npm is not implemented yet")
}
