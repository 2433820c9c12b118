//! Threads for work that may block indefinitely, apart from tokio's blocking pool.

use std::io;
use std::sync::Arc;

use tokio::sync::{Semaphore, oneshot};

use crate::panics;

/// A bounded number of threads, one for each job. If they all hang, only the group's own callers wait.
#[derive(Clone, Debug)]
pub struct ThreadGroup {
    name: &'static str,
    permits: Arc<Semaphore>,
}

impl ThreadGroup {
    /// Creates a group of at most `threads` threads with this name.
    pub fn new(name: &'static str, threads: usize) -> Self {
        Self { name, permits: Arc::new(Semaphore::new(threads)) }
    }

    /// Runs `work` outside any tokio context, in the caller's [panic scope](panics). Dropping the future cancels work
    /// that has not started, so callers that time out leave no queue behind.
    ///
    /// # Errors
    /// No thread can be started, or the work panicked.
    pub async fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
        let permit = self.permits.clone().acquire_owned().await;
        let ((sender, result), work) = (oneshot::channel(), panics::inherit(work));
        chronik_base::thread::spawn(self.name, move || {
            let _permit = permit;
            let _ = sender.send(work());
        })?;
        result.await.map_err(|_| io::Error::other(format!("a {} thread panicked", self.name)))
    }
}
