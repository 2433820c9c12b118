//! Forces the portable fallbacks on Linux, for tests.

use std::fs::File;
use std::path::PathBuf;
use std::sync::LazyLock;

/// The value of `PORTABLE_FALLBACKS`. Release builds never read it.
static DIRECTORY: LazyLock<Option<PathBuf>> =
    LazyLock::new(|| std::env::var_os("PORTABLE_FALLBACKS").map(PathBuf::from));

/// Returns whether this process uses the fallbacks. In a release build it is the constant false.
#[inline]
pub(crate) fn is_forced() -> bool {
    cfg!(debug_assertions) && DIRECTORY.is_some()
}

/// Creates the file that shows that this program used the fallback of `function`.
pub(crate) fn record_use(function: &str) {
    let Some(directory) = DIRECTORY.as_ref().filter(|directory| directory.is_dir()) else { return };
    let program = std::env::current_exe().unwrap_or_default();
    let program = program.file_name().unwrap_or_default().to_string_lossy();
    // `cargo xtask test` reports a missing file.
    let _ = File::create(directory.join(format!("{program}.{function}")));
}
