//! The rpm artifact.

use super::Release;
use anyhow::{Result, bail};
use std::path::PathBuf;

/// Builds the artifact in `release.out`, and returns its path.
pub fn build(_release: &Release) -> Result<PathBuf> {
    bail!("rpm is not implemented yet")
}
