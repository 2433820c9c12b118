//! The one way from a tokio task to a thread that may block, so that a simulation can schedule that work itself.

use tokio::task::JoinHandle;

/// Runs `work` on tokio's blocking pool. The work also runs if the handle is dropped.
pub fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    tokio::task::spawn_blocking(work)
}
