//! Runs the blocking work of tokio tasks, so that a simulation can schedule that work itself, and decides which panics
//! end the process.

pub mod panics;
mod thread_group;

pub use thread_group::ThreadGroup;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::JoinHandle;

/// Runs `work` on tokio's blocking pool, in the caller's [panic scope](panics). The work also runs if the handle is
/// dropped.
///
/// The work must never wait for a future, which may need a thread of the same pool. Use a [`ThreadGroup`] for that.
pub fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    // Boxed, because tokio's task machinery is compiled again for each type of work.
    spawn_boxed(Box::new(work))
}

fn spawn_boxed<T: Send + 'static>(work: Box<dyn FnOnce() -> T + Send>) -> JoinHandle<T> {
    #[cfg(simulation)]
    if let Some(scheduler) = chronik_base::scheduler::current() {
        let (sender, result) = tokio::sync::oneshot::channel();
        scheduler.spawn("blocking", Box::new(move || drop(sender.send(work()))));
        return tokio::spawn(async move {
            match result.await {
                Ok(result) => result,
                // The simulated process has ended.
                Err(_) => std::future::pending().await,
            }
        });
    }
    // The smaller simulators have no scheduler, and a real thread would make their seeds unrepeatable.
    if cfg!(simulation) {
        return tokio::spawn(async move { work() });
    }
    tokio::task::spawn_blocking(panics::inherit(work))
}

/// Runs a long wait. If the caller is a task, another thread takes over its worker's other tasks.
pub fn block_in_place<T>(wait: impl FnOnce() -> T) -> T {
    if let Some(scheduler) = chronik_base::scheduler::current() {
        scheduler.allow_blocking(true);
        let result = wait();
        scheduler.allow_blocking(false);
        return result;
    }
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(wait),
        _ => wait(),
    }
}
