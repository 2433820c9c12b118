//! Deliberate bugs that the cluster simulation must find. They exist only in builds with `--cfg simulation`.
//!
//! `tools/cluster-simulator/src/mutants.rs` lists them.

use std::sync::OnceLock;

static PLANTED: OnceLock<&str> = OnceLock::new();

/// Activates one bug for the rest of the process.
pub fn plant(name: &'static str) {
    let _ = PLANTED.set(name);
}

/// Returns whether a bug is active. In the product, this is the constant `false`.
#[inline(always)]
pub fn is_planted(name: &str) -> bool {
    cfg!(simulation) && PLANTED.get() == Some(&name)
}
