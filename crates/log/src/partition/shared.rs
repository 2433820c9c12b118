//! State shared by all logs of a node.

use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use chronik_base::Clock;
use chronik_base::sync::Mutex;

use super::producer_ids::ProducerIdLimits;
use crate::counters::LogCounters;
use crate::disk::Disk;
use crate::error::LogError;
use crate::fault::StorageFault;
use crate::files::FileCache;
use crate::ids::PartitionKey;
use crate::monitor::DiskMonitor;
use crate::options::LogOptions;
use crate::policy::FlushPolicy;
use crate::queue::JournalQueue;
use crate::requests::BackgroundRequests;

/// The first serial number of the next directory, so that the copies of a moved log differ.
static SERIAL_RANGES: AtomicU64 = AtomicU64::new(1);

/// The interface of a log `L` to the journal and the checkpointer.
pub(crate) trait Housekeeper<L>: Send + Sync {
    /// Waits until everything queued so far is written. Returns false on failure.
    fn write_and_wait(&self) -> bool;

    /// Flushes everything appended so far, and waits for it. Returns false on failure.
    fn flush_and_wait(&self) -> bool;

    /// Reports an unrecoverable write failure.
    fn storage_failed(&self, what: &str);

    /// Reports that a partition went offline, or that its disk failed a read.
    fn on_damage(&self, partition: PartitionKey);

    /// Requests that the scrubber inspect a partition now.
    fn inspect(&self, partition: PartitionKey);

    /// Marks a log as changed since its last checkpoint.
    fn note_changed(&self, log: &Arc<L>);

    /// Checkpoints one log, so that recovery does not replay its earlier entries.
    fn checkpoint_one(&self, log: &Arc<L>) -> Result<(), LogError>;
}

/// State shared by all logs `L`. It owns no log, except that the queue holds logs until their entries are written, so a log
/// is dropped with its last handle.
pub(crate) struct SharedByLogs<L> {
    /// The data directory.
    pub(crate) root: PathBuf,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) monitor: Arc<DiskMonitor>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) options: LogOptions,
    pub(crate) policy: FlushPolicy,
    pub(crate) queue: JournalQueue<L>,
    pub(crate) counters: LogCounters,
    pub(crate) producer_id_limits: ProducerIdLimits,
    pub(crate) requests: BackgroundRequests,
    pub(super) files: FileCache,
    /// The size of the [copies](crate::PartitionLog::save_copy_from) of truncated records.
    pub(super) copy_bytes: AtomicU64,
    /// Held while a piece of a segment is fsynced for a checkpoint, so that the disk handles one piece at a time.
    pub(super) settling: Mutex<()>,
    housekeeper: Weak<dyn Housekeeper<L>>,
    next_serial: AtomicU64,
}

impl<L> SharedByLogs<L> {
    pub(crate) fn new(
        root: PathBuf,
        disk: Arc<dyn Disk>,
        monitor: Arc<DiskMonitor>,
        clock: Arc<dyn Clock>,
        options: LogOptions,
        queue: JournalQueue<L>,
        housekeeper: Weak<dyn Housekeeper<L>>,
    ) -> Self {
        Self {
            policy: FlushPolicy::new(&options),
            queue,
            counters: LogCounters::default(),
            producer_id_limits: ProducerIdLimits::default(),
            requests: BackgroundRequests::default(),
            files: FileCache::new(options.max_open_files),
            copy_bytes: AtomicU64::new(0),
            settling: Mutex::default(),
            housekeeper,
            next_serial: AtomicU64::new(SERIAL_RANGES.fetch_add(1 << 40, Ordering::Relaxed)),
            root,
            disk,
            monitor,
            clock,
            options,
        }
    }

    /// See [`FileCache::close_unused`].
    pub(crate) fn close_unused_files(&self) {
        self.files.close_unused();
    }

    /// Returns the housekeeper. Fails once the log is closed and the housekeeper is dropped.
    pub(super) fn housekeeper(&self) -> Result<Arc<dyn Housekeeper<L>>, LogError> {
        self.housekeeper.upgrade().ok_or(LogError::Storage(StorageFault::Closed))
    }

    /// Allocates a partition serial number that is unique in this process.
    pub(super) fn serial(&self) -> u64 {
        self.next_serial.fetch_add(1, Ordering::Relaxed)
    }
}
