//! Limits blocking work by log directory, so that a disk that hangs takes only its own threads.

use std::collections::HashMap;
use std::sync::Arc;

use chronik_base::sync::Mutex;
use chronik_log::PartitionLog;
use tokio::sync::Semaphore;

/// The same number of permits for each log directory.
pub(crate) struct DirThreads {
    by_dir: Mutex<HashMap<usize, Arc<Semaphore>>>,
    permits: usize,
}

impl DirThreads {
    pub(crate) fn new(permits: usize) -> Self {
        Self { by_dir: Mutex::default(), permits }
    }

    /// Returns the permits of the directory that `log` is in.
    pub(crate) fn of(&self, log: &PartitionLog) -> Arc<Semaphore> {
        self.by_dir
            .lock()
            .entry(log.dir_id())
            .or_insert_with(|| Arc::new(Semaphore::new(self.permits)))
            .clone()
    }
}
