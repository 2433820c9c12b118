//! Monitors free disk space, so that writes are rejected before the disk is completely full.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::disk::Disk;

/// Minimum free space on the smallest disks: enough for a checkpoint and the rest of a group.
const RESERVE_MIN: u64 = 1 << 20;
/// Minimum free space on large disks: enough to spill the batches in memory.
const RESERVE_MAX: u64 = 64 << 20;
/// Maximum bytes written between checks of the free space.
const CHECK_BYTES: u64 = 8 << 20;

/// The tracked state of disk space.
#[derive(Debug)]
pub(crate) struct Space {
    /// The most free space ever observed. The minimum free space is a fraction of it.
    most_free: AtomicU64,
    written_since: AtomicU64,
    /// Bytes to write before the next check.
    check_after: AtomicU64,
}

impl Space {
    pub(crate) fn new(disk: &dyn Disk, root: &Path) -> Self {
        let free = disk.free_bytes(root).unwrap_or(u64::MAX);
        let space = Self {
            most_free: AtomicU64::new(0),
            written_since: AtomicU64::new(0),
            check_after: AtomicU64::new(0),
        };
        space.note(free);
        space
    }

    /// Returns the number of bytes that must stay free.
    pub(crate) fn reserve(&self) -> u64 {
        (self.most_free.load(Ordering::Relaxed) / 8).clamp(RESERVE_MIN, RESERVE_MAX)
    }

    /// Returns the share of this disk that journals may use to make checkpoints cheaper.
    pub(crate) fn journal_allowance(&self) -> u64 {
        self.most_free.load(Ordering::Relaxed) / 32
    }

    /// Records the space that would be available if the logs were empty.
    pub(crate) fn note_capacity(&self, bytes: u64) {
        self.most_free.fetch_max(bytes, Ordering::Relaxed);
    }

    fn note(&self, free: u64) {
        self.most_free.fetch_max(free, Ordering::Relaxed);
        self.written_since.store(0, Ordering::Relaxed);
        let over = free.saturating_sub(self.reserve());
        self.check_after.store((over / 4).clamp(64 << 10, CHECK_BYTES), Ordering::Relaxed);
    }

    /// Accounts for written bytes, and checks free space if due. Returns `Some(free)` if it is below the minimum.
    pub(crate) fn wrote(&self, disk: &dyn Disk, root: &Path, bytes: u64) -> Option<u64> {
        let since = self.written_since.fetch_add(bytes, Ordering::Relaxed) + bytes;
        if since < self.check_after.load(Ordering::Relaxed) {
            return None;
        }
        self.look(disk, root).err()
    }

    /// Checks free space. Returns `Err(free)` if it is below the minimum.
    pub(crate) fn look(&self, disk: &dyn Disk, root: &Path) -> Result<u64, u64> {
        // If the file system does not report free space, the write itself fails when it is full.
        let free = disk.free_bytes(root).unwrap_or(u64::MAX);
        self.note(free);
        if free < self.reserve() { Err(free) } else { Ok(free) }
    }
}
