//! A wrapper for the blocking work of tokio tasks, so that a simulation can schedule that work itself.

use tokio::task::JoinHandle;

/// Runs `work` on tokio's blocking pool. The work also runs if the handle is dropped.
pub fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    tokio::task::spawn_blocking(work)
}
