//! Background maintenance of a node's logs: checkpoints, retention and compaction.

mod checkpointer;
mod checkpoints;
mod cleaner;
mod full_disk;
mod partitions;
mod retention;
mod scrubber;
mod spill;

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use chronik_base::Clock;
use chronik_base::sync::Mutex;

use crate::checkpoint::CheckpointFile;
use crate::disk::Disk;
use crate::error::LogError;
use crate::ids::PartitionKey;
use crate::journal::Journal;
use crate::listener::LogListener;
use crate::monitor::{DiskMonitor, MonitoredDisk};
use crate::options::{LogOptions, PartitionOptions};
use crate::partition::{Housekeeper, LogShared, PartitionLog};
use crate::pool::IoPool;
use crate::queue::JournalQueue;
use crate::storage::{DirPaths, NodeStorage};

pub(crate) use cleaner::Cleaner;
pub use cleaner::CleanerOptions;
pub(crate) use partitions::PartitionLogs;
pub(crate) use scrubber::Scrubber;
pub use scrubber::ScrubberOptions;

/// Suffix of a deleted partition's directory.
const DELETED: &str = ".deleted";

/// The threads that assist the spiller when memory is running out, so that one core does not limit a log directory.
const SPILL_THREADS: usize = 3;

/// A partition waiting for a checkpoint of its own.
struct PendingCheckpoint {
    partition: Arc<PartitionLog>,
    is_noted: AtomicBool,
}

/// Owns and maintains the logs of a node. The logs hold a weak reference to it as their [`Housekeeper`].
pub(crate) struct Housekeeping {
    pub(crate) shared: Arc<LogShared>,
    pub(crate) storage: Arc<NodeStorage>,
    pub(crate) journal: Arc<Journal>,
    pub(crate) partitions: Arc<PartitionLogs>,
    /// Held during a checkpoint.
    checkpoint: Mutex<CheckpointFile>,
    /// Partitions waiting for that lock to get a checkpoint of their own.
    to_note: Mutex<Vec<Arc<PendingCheckpoint>>>,
    /// The threads that wait for that lock. A paced checkpoint yields to them.
    checkpoint_waiters: AtomicU64,
    /// The paced checkpoints that have yielded since the last complete checkpoint.
    abandoned_checkpoints: AtomicU64,
    /// Deleted logs that still have their memory and their directory name.
    deleting: Mutex<Vec<Arc<PartitionLog>>>,
    scrubber: Arc<scrubber::ScrubberMailbox>,
    spillers: IoPool,
}

impl Housekeeping {
    /// Creates an instance without partitions. The journal starts at file number `first_file`.
    pub(crate) fn new(
        paths: DirPaths,
        disk: Arc<dyn Disk>,
        clock: Arc<dyn Clock>,
        options: LogOptions,
        listener: Arc<dyn LogListener>,
        first_file: u64,
        checkpoint: CheckpointFile,
    ) -> Arc<Self> {
        let monitor = Arc::<DiskMonitor>::default();
        let disk: Arc<dyn Disk> = Arc::new(MonitoredDisk { disk, monitor: monitor.clone() });
        let root = paths.root.clone();
        let storage = Arc::new(NodeStorage::new(disk.clone(), monitor.clone(), paths, &options));
        let queue = JournalQueue::new(first_file, storage.journal_file_bytes(&options));
        Arc::new_cyclic(|this: &Weak<Self>| {
            let shared = Arc::new(LogShared::new(root, disk, monitor, clock, options, queue, this.clone()));
            Self {
                journal: Arc::new(Journal::new(shared.clone(), storage.clone(), listener)),
                shared,
                storage,
                partitions: Arc::default(),
                checkpoint: Mutex::new(checkpoint),
                to_note: Mutex::default(),
                checkpoint_waiters: AtomicU64::new(0),
                abandoned_checkpoints: AtomicU64::new(0),
                deleting: Mutex::default(),
                scrubber: Arc::default(),
                spillers: IoPool::new("log-spill-pool", SPILL_THREADS),
            }
        })
    }

    /// Creates the scrubber that inspects these logs.
    pub(crate) fn scrubber(&self, listener: Arc<dyn LogListener>) -> Scrubber {
        Scrubber::new(self.shared.clone(), self.partitions.clone(), self.scrubber.clone(), listener)
    }

    /// Returns the log of a partition, creating it if necessary.
    ///
    /// If the partition was just deleted, this waits for a checkpoint and for its files to be removed: a replica that
    /// is reassigned away and back must not see its old data.
    pub(crate) fn create_partition(
        &self,
        key: PartitionKey,
        options: Arc<PartitionOptions>,
    ) -> Result<Arc<PartitionLog>, LogError> {
        if self.partitions.is_deleted(&key) {
            self.checkpoint(false)?;
        }
        self.partitions.create(&self.shared, key, options)
    }

    /// Deletes a partition without waiting for the disk. The checkpointer removes its files, and its next checkpoint
    /// lets the partition be created again. Returns false if it does not exist.
    pub(crate) fn delete_partition(&self, key: &PartitionKey) -> bool {
        let Some(partition) = self.partitions.get(key).filter(|log| log.delete()) else { return false };
        // First, so that a checkpoint that sees the deletion also completes it.
        self.deleting.lock().push(partition);
        self.partitions.remove(key)
    }

    /// Frees the memory of deleted logs, and renames their directories. The caller holds the checkpoint lock. Returns
    /// whether there were any.
    fn finish_deletions(&self) -> bool {
        let deleting = std::mem::take(&mut *self.deleting.lock());
        self.partitions.forget_changes(&deleting);
        for partition in &deleting {
            partition.release();
            let dir = partition.dir();
            let mut to = dir.clone().into_os_string();
            to.push(DELETED);
            if let Err(error) = self.shared.disk.rename(&dir, to.as_ref())
                && error.kind() != io::ErrorKind::NotFound
            {
                tracing::warn!(path = %dir.display(), %error, "failed to rename the directory of a deleted partition");
            }
        }
        !deleting.is_empty()
    }
}

impl Housekeeper<PartitionLog> for Housekeeping {
    fn write_and_wait(&self) -> bool {
        self.journal.write_and_wait()
    }

    fn flush_and_wait(&self) -> bool {
        self.journal.flush_and_wait()
    }

    fn storage_failed(&self, what: &str) {
        self.journal.poison(what);
    }

    fn inspect(&self, partition: PartitionKey) {
        self.scrubber.inspect(partition);
    }

    fn on_damage(&self, partition: PartitionKey) {
        self.journal.listener().on_damage(partition);
    }

    fn note_changed(&self, log: &Arc<PartitionLog>) {
        self.partitions.note_changed(log);
        self.shared.counters.changed_logs.fetch_max(self.partitions.changed_count(), Ordering::Relaxed);
    }

    fn checkpoint_one(&self, log: &Arc<PartitionLog>) -> Result<(), LogError> {
        Housekeeping::checkpoint_one(self, log)
    }
}
