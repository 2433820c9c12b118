//! Runs blocking work outside the async runtime's threads.

use std::io;

use chronik_files::Host;

/// Runs work that may block: on the runtime's blocking pool, or inline on a simulated host.
///
/// # Errors
/// The work panicked, or the runtime is shutting down.
pub async fn blocking<T: Send + 'static>(
    host: &Host,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    if host.is_simulated() {
        Ok(work())
    } else {
        chronik_tasks::spawn_blocking(work).await.map_err(io::Error::other)
    }
}
