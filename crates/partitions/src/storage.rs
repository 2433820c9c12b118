//! The node's log directories as a whole: starting writes and fsyncs, backpressure, and health.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use chronik_base::sync::Mutex;
use chronik_log::{LogDir, LogDirs, LogManager, PartitionKey, Shortage, StorageState};
use tokio::sync::Notify;

use crate::delayed::fetch::{FetchWait, WatermarkAdvanced};
use crate::partition::local_log::LocalLogView;
use crate::partition::state::Partition;

/// What the log's threads report about the storage as a whole. It exists before the log is opened.
#[derive(Default)]
pub(crate) struct StorageSignals {
    /// Client connections that stopped reading because of backpressure wait here.
    pressure_relieved: Notify,
    /// The wakers of connections to leaders that are under backpressure.
    paused: Mutex<Vec<Waker>>,
    /// Whether any log directory has rejected writes since startup.
    has_rejected_writes: AtomicBool,
}

impl StorageSignals {
    /// Records that a log directory rejects writes.
    pub(crate) fn on_unwritable(&self) {
        self.has_rejected_writes.store(true, Ordering::Release);
    }

    /// Wakes the connections that are under backpressure.
    pub(crate) fn on_pressure_relieved(&self) {
        self.pressure_relieved.notify_waiters();
        let paused = std::mem::take(&mut *self.paused.lock());
        paused.into_iter().for_each(Waker::wake);
    }

    /// Returns whether any log directory may be rejecting writes. Cheaper than looking at a directory.
    pub(crate) fn has_rejected_writes(&self) -> bool {
        self.has_rejected_writes.load(Ordering::Acquire)
    }

    /// Wakes a task once backpressure is relieved.
    pub(crate) fn wake_when_relieved(&self, waker: &Waker) {
        let mut paused = self.paused.lock();
        if !paused.iter().any(|known| known.will_wake(waker)) {
            paused.push(waker.clone());
        }
    }
}

/// The node's log directories.
pub struct Storage {
    pub(crate) dirs: LogDirs,
    pub(crate) signals: Arc<StorageSignals>,
}

impl Storage {
    /// Returns the log directories, in the order of their indexes.
    pub fn log_dirs(&self) -> &[LogDir] {
        self.dirs.all()
    }

    /// Returns the index of the directory that holds a log.
    pub fn dir_index(&self, log: LocalLogView<'_>) -> Option<usize> {
        self.dirs.dir_of(log.0).map(|(index, _)| index)
    }

    /// Makes the log start offsets durable, and returns the partitions for which that failed. Blocks on disk I/O.
    pub fn flush_log_starts(partitions: &[Arc<Partition>]) -> Vec<PartitionKey> {
        LogDirs::flush_log_starts(partitions.iter().map(|partition| partition.log.clone()).collect())
    }

    /// Returns the resource that the first full disk has run out of.
    pub fn shortage(&self) -> Shortage {
        self.dirs.managers().iter().find_map(|log| log.shortage()).unwrap_or_default()
    }

    /// Starts writing all pending appends. Call it once for all requests of one socket read.
    #[inline]
    pub fn write(&self) {
        self.dirs.managers().iter().for_each(|log| log.kick());
    }

    /// Makes the next [`Storage::write`] request an fsync.
    #[inline]
    pub fn request_flush(&self) {
        self.dirs.managers().iter().for_each(|log| log.request_flush());
    }

    /// Returns true while unwritten data fills the memory budget. Connections then stop reading, as backpressure.
    #[inline]
    pub fn pressured(&self) -> bool {
        self.any_dir(LogManager::pressure)
    }

    pub(crate) fn any_dir(&self, holds: impl Fn(&LogManager) -> bool) -> bool {
        self.dirs.managers().iter().any(|log| holds(log))
    }

    /// Completes when [`Storage::pressured`] may have become false.
    pub async fn pressure_relieved(&self) {
        let relieved = self.signals.pressure_relieved.notified();
        if self.pressured() {
            relieved.await;
        }
    }

    /// Returns whether the log has a large write backlog.
    #[inline]
    pub fn has_backlog(&self) -> bool {
        self.any_dir(LogManager::has_backlog)
    }

    /// Completes when the log has written part of its backlog, or has none.
    pub async fn backlog_shrunk(&self) {
        let relieved = self.signals.pressure_relieved.notified();
        if self.has_backlog() {
            relieved.await;
        }
    }

    /// Polls whether storage can accept replicated records. If not, the task is woken when that may have changed.
    pub fn poll_unpressured(&self, cx: &mut Context<'_>) -> Poll<()> {
        let is_behind = || self.any_dir(|log| !log.is_congested() && (log.pressure() || log.copy_pressure()));
        if !is_behind() {
            return Poll::Ready(());
        }
        self.signals.wake_when_relieved(cx.waker());
        if is_behind() { Poll::Pending } else { Poll::Ready(()) }
    }

    /// Waits up to `most` for these partitions' high watermarks to reach these offsets.
    pub async fn wait_until_flushed(&self, waiting: &[(Arc<Partition>, i64)], most: Duration) {
        let wait = Arc::new(FetchWait::default());
        let timeout = tokio::time::sleep(most);
        tokio::pin!(timeout);
        loop {
            let mut owed = false;
            for (partition, offset) in waiting {
                if partition.high_watermark() < *offset {
                    partition.watchers.add(&wait);
                    owed |= partition.high_watermark() < *offset;
                }
            }
            if !owed {
                return;
            }
            for (partition, offset) in waiting {
                if partition.high_watermark() < *offset {
                    partition.request_follower_flush();
                }
            }
            self.request_flush();
            self.write();
            tokio::select! {
                () = WatermarkAdvanced(wait.clone()) => {}
                () = &mut timeout => return,
            }
        }
    }

    /// Returns the state of the node's storage as a whole: that of its healthiest log directory.
    pub fn state(&self) -> StorageState {
        let rank = |state: &StorageState| match state {
            StorageState::Writable => 0,
            StorageState::Full => 1,
            StorageState::Stalled => 2,
            StorageState::Poisoned(_) => 3,
        };
        self.dirs.all().iter().map(LogDir::state).min_by_key(rank).unwrap_or(StorageState::Writable)
    }

    /// Returns whether a partition's log accepts appends.
    pub(crate) fn can_write(&self, partition: &Partition) -> bool {
        !self.signals.has_rejected_writes()
            || self.dirs.dir_of(&partition.log).is_some_and(|(_, dir)| dir.is_writable())
            || (partition.log.is_using_reserve() && self.is_full(partition))
    }

    /// Returns whether a partition's disk is full.
    pub(crate) fn is_full(&self, partition: &Partition) -> bool {
        self.dirs.dir_of(&partition.log).is_some_and(|(_, dir)| dir.state() == StorageState::Full)
    }

    /// Returns the used and the total bytes of the file systems of the log directories that have not failed.
    pub fn disk_usage(&self) -> (u64, u64) {
        let dirs = self.dirs.all();
        let usable =
            dirs.iter().filter(|dir| dirs.len() == 1 || !matches!(dir.state(), StorageState::Poisoned(_)));
        let disks: HashMap<_, _> =
            usable.filter_map(LogDir::space).map(|(id, total, free)| (id, (total, free))).collect();
        disks.values().fold((0, 0), |(used, all): (u64, u64), (total, free)| {
            (used.saturating_add(total.saturating_sub(*free)), all.saturating_add(*total))
        })
    }
}
