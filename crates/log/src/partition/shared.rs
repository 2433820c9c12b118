//! What the logs of a node share.

use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};

use chronik_base::Clock;

use super::PartitionLog;
use crate::counters::LogCounters;
use crate::disk::Disk;
use crate::error::LogError;
use crate::files::FileCache;
use crate::ids::PartitionKey;
use crate::options::LogOptions;
use crate::queue::JournalQueue;
use crate::requests::CheckpointerRequests;

/// What a log asks of those who write, flush and keep all logs.
pub(crate) trait Housekeeper: Send + Sync {
    /// Waits until everything queued before is written. False if it failed.
    fn write_and_wait(&self) -> bool;

    /// Flushes everything appended so far, and waits for it. False if it failed.
    fn flush_and_wait(&self) -> bool;

    /// A write failed in a way that nothing can be built on.
    fn storage_failed(&self, what: &str);

    /// A partition went offline.
    fn went_offline(&self, partition: PartitionKey);

    /// Notes that a log changed since its last checkpoint.
    fn note_changed(&self, log: &Arc<PartitionLog>);

    /// Notes for good how one log stands, so that no start replays what was before.
    fn checkpoint_one(&self, log: &Arc<PartitionLog>) -> Result<(), LogError>;
}

/// See the module's description. Nothing here owns a log (the queue has some until their entries are
/// written), so a log goes with its last handle.
pub(crate) struct LogShared {
    /// The data directory.
    pub(crate) root: PathBuf,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) options: LogOptions,
    pub(crate) queue: JournalQueue<PartitionLog>,
    pub(crate) counters: LogCounters,
    /// See [`LogManager::set_max_producer_ids`](crate::LogManager::set_max_producer_ids).
    pub(crate) max_producer_ids: AtomicU64,
    pub(crate) requests: CheckpointerRequests,
    pub(super) files: FileCache,
    /// Held while a piece of a segment is flushed on the way to a checkpoint, so that the disk has one of
    /// them to do at a time.
    pub(super) settling: Mutex<()>,
    housekeeper: Weak<dyn Housekeeper>,
    next_serial: AtomicU64,
}

impl LogShared {
    pub(crate) fn new(
        root: PathBuf,
        disk: Arc<dyn Disk>,
        clock: Arc<dyn Clock>,
        options: LogOptions,
        queue: JournalQueue<PartitionLog>,
        housekeeper: Weak<dyn Housekeeper>,
    ) -> Self {
        Self {
            queue,
            counters: LogCounters::default(),
            max_producer_ids: AtomicU64::new(u64::MAX),
            requests: CheckpointerRequests::default(),
            files: FileCache::new(options.max_open_files),
            settling: Mutex::default(),
            housekeeper,
            next_serial: AtomicU64::new(1),
            root,
            disk,
            clock,
            options,
        }
    }

    /// Batches of at least so many bytes go straight to their segment: what the journal holds of them is a
    /// marker.
    pub(super) fn direct_bytes(&self) -> usize {
        self.options.direct_bytes.clamp(256, crate::entry::MAX_PAYLOAD / 2)
    }

    /// Fails once the log is closed and nobody keeps it any more.
    pub(super) fn housekeeper(&self) -> Result<Arc<dyn Housekeeper>, LogError> {
        self.housekeeper.upgrade().ok_or_else(|| LogError::Refused("the log is closed".to_owned()))
    }

    /// A number for a partition that no other has in this process.
    pub(super) fn serial(&self) -> u64 {
        self.next_serial.fetch_add(1, Ordering::Relaxed)
    }
}
