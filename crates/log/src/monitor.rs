//! Measures how long the operations on a directory's disk have been pending.
//!
//! Operations only count themselves. A periodic [`DiskMonitor::tick`] supplies the time, so a process that was paused
//! does not blame its disk.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};

use chronik_base::sync::Mutex;

use crate::disk::{Disk, DiskFile, OpenMode, SyncDir};

/// An operation whose duration depends on the size of a file may take this many times longer than the others.
const BULK_FACTOR: u64 = 12;

/// Operations in progress, in two generations. A new generation begins once the older one has completed.
#[derive(Default)]
struct PendingIo {
    counts: [AtomicU64; 2],
    current: AtomicBool,
    /// The minimum age of the older generation.
    age_ms: AtomicU64,
}

impl PendingIo {
    fn count(&self, generation: bool) -> &AtomicU64 {
        &self.counts[usize::from(generation)]
    }

    fn run<T>(&self, operation: impl FnOnce() -> T) -> T {
        let count = self.count(self.current.load(SeqCst));
        count.fetch_add(1, SeqCst);
        let result = operation();
        count.fetch_sub(1, SeqCst);
        result
    }

    fn tick(&self, elapsed_ms: u64) {
        let older = !self.current.load(SeqCst);
        if self.count(older).load(SeqCst) == 0 {
            self.current.store(older, SeqCst);
            self.age_ms.store(0, SeqCst);
        } else {
            self.age_ms.fetch_add(elapsed_ms, SeqCst);
        }
    }
}

/// A shorter operation is no pause.
const PAUSE_MS: u64 = 1_000;
/// How long a pause is remembered.
const PAUSES_WINDOW_MS: u64 = 60_000;
/// Several pauses are reported once they have taken this long together.
const REPORTED_PAUSES_MS: u64 = 4_000;

/// The recent times at which a disk stopped responding, each for less than its timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskPauses {
    /// Their number within the last minute.
    pub count: u64,
    /// The duration of the longest.
    pub longest_ms: u64,
}

#[derive(Default)]
struct PauseHistory {
    now_ms: u64,
    /// The age of the oldest operation at the last tick.
    age_ms: u64,
    /// When each pause ended, and its duration.
    ended: VecDeque<(u64, u64)>,
}

/// The responsiveness of one log directory.
#[derive(Default)]
pub(crate) struct DiskMonitor {
    small: PendingIo,
    /// Fsyncs of segments, and removals.
    bulk: PendingIo,
    pauses: Mutex<PauseHistory>,
    /// See [`StorageState::Stalled`](crate::StorageState::Stalled).
    pub(crate) is_stalled: AtomicBool,
    /// Whether an operation takes so long that the disk may be hung.
    pub(crate) is_slow: AtomicBool,
    /// See [`PartitionLog::is_congested`](crate::PartitionLog::is_congested).
    pub(crate) is_congested: AtomicBool,
    /// Whether producers get an error instead of backpressure.
    pub(crate) rejects_producers: AtomicBool,
}

impl DiskMonitor {
    /// Ages the operations in progress.
    pub(crate) fn tick(&self, elapsed_ms: u64) {
        self.small.tick(elapsed_ms);
        self.bulk.tick(elapsed_ms);
        let (history, age_ms) = (&mut *self.pauses.lock(), self.small.age_ms.load(SeqCst));
        history.now_ms += elapsed_ms;
        let before_ms = std::mem::replace(&mut history.age_ms, age_ms);
        // A stall is reported by itself, and its partitions fail over.
        if age_ms < before_ms && before_ms >= PAUSE_MS && !self.is_stalled.load(SeqCst) {
            history.ended.push_back((history.now_ms, before_ms));
        }
        history.ended.retain(|(at_ms, _)| history.now_ms - at_ms < PAUSES_WINDOW_MS);
    }

    /// Returns the recent pauses, if they are more than an accident.
    pub(crate) fn pauses(&self) -> Option<DiskPauses> {
        let history = self.pauses.lock();
        let running = Some(history.age_ms).filter(|ms| *ms >= PAUSE_MS && !self.is_stalled.load(SeqCst));
        let durations = history.ended.iter().map(|(_, ms)| *ms).chain(running);
        let (count, total_ms) = (durations.clone().count() as u64, durations.clone().sum::<u64>());
        let longest_ms = durations.max().filter(|_| count > 1 && total_ms >= REPORTED_PAUSES_MS)?;
        Some(DiskPauses { count, longest_ms })
    }

    /// Returns for how long the oldest operation has been in progress, at least.
    pub(crate) fn waiting_ms(&self) -> u64 {
        self.small.age_ms.load(SeqCst).max(self.bulk.age_ms.load(SeqCst))
    }

    /// Returns whether an operation has exceeded the timeout.
    pub(crate) fn exceeds(&self, timeout_ms: u64) -> bool {
        self.small.age_ms.load(SeqCst).max(self.bulk.age_ms.load(SeqCst) / BULK_FACTOR) >= timeout_ms
    }
}

/// A disk that reports its operations to a monitor.
pub(crate) struct MonitoredDisk {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) monitor: Arc<DiskMonitor>,
}

struct MonitoredFile {
    file: Arc<dyn DiskFile>,
    monitor: Arc<DiskMonitor>,
    /// Whether the file belongs to a partition, so that an fsync may have a whole segment to write.
    is_bulk: bool,
    /// Whether an fsync of such a file has failed. Held during one: several threads share the handle, and the system
    /// reports a failure to only one of them.
    has_failed: Mutex<bool>,
}

impl Disk for MonitoredDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.monitor.small.run(|| self.disk.open(path, mode))?;
        let is_bulk = path.ancestors().nth(2).is_some_and(|dir| dir.ends_with("partitions"));
        Ok(Arc::new(MonitoredFile {
            file,
            monitor: self.monitor.clone(),
            is_bulk,
            has_failed: Mutex::new(false),
        }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.monitor.small.run(|| self.disk.rename(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.monitor.bulk.run(|| self.disk.remove(path))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        // A partition may have any number of files, so no duration is too long.
        self.disk.remove_dir_all(path)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        // This may copy a whole segment, so no duration is too long.
        self.disk.link(from, to)
    }

    fn symlink(&self, target: &Path, path: &Path) -> io::Result<()> {
        self.monitor.small.run(|| self.disk.symlink(target, path))
    }

    fn read_link(&self, path: &Path) -> io::Result<Option<PathBuf>> {
        self.monitor.small.run(|| self.disk.read_link(path))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.monitor.small.run(|| self.disk.create_dir_all(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.monitor.small.run(|| self.disk.sync_dir(path))
    }

    fn open_dir<'a>(&'a self, path: &'a Path) -> io::Result<SyncDir<'a>> {
        let sync_dir = self.monitor.small.run(|| self.disk.open_dir(path))?;
        Ok(Box::new(move || self.monitor.small.run(&sync_dir)))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        self.monitor.small.run(|| self.disk.list(path))
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.monitor.small.run(|| self.disk.exists(path))
    }

    fn file_len(&self, path: &Path) -> io::Result<u64> {
        self.monitor.small.run(|| self.disk.file_len(path))
    }

    fn modified_ms(&self, path: &Path) -> io::Result<i64> {
        self.monitor.small.run(|| self.disk.modified_ms(path))
    }

    fn set_modified_ms(&self, path: &Path, ms: i64) -> io::Result<()> {
        self.monitor.small.run(|| self.disk.set_modified_ms(path, ms))
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        self.monitor.small.run(|| self.disk.free_bytes(path))
    }

    fn free_inodes(&self, path: &Path) -> Option<u64> {
        self.monitor.small.run(|| self.disk.free_inodes(path))
    }

    fn space(&self, path: &Path) -> Option<(u64, u64, u64)> {
        self.disk.space(path)
    }

    fn created_ns(&self, path: &Path) -> Option<u128> {
        self.disk.created_ns(path)
    }
}

impl DiskFile for MonitoredFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.monitor.small.run(|| self.file.read_at(buf, position))
    }

    fn write_at(&self, slices: &mut [IoSlice<'_>], position: u64) -> io::Result<()> {
        self.monitor.small.run(|| self.file.write_at(slices, position))
    }

    fn sync_data(&self) -> io::Result<()> {
        if !self.is_bulk {
            return self.monitor.small.run(|| self.file.sync_data());
        }
        let mut has_failed = self.has_failed.lock();
        if *has_failed {
            return Err(io::Error::other("an earlier fsync of this file failed"));
        }
        self.monitor.bulk.run(|| self.file.sync_data()).inspect_err(|_| *has_failed = true)
    }

    fn start_writeback(&self, end: u64) {
        self.monitor.bulk.run(|| self.file.start_writeback(end));
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.monitor.small.run(|| self.file.set_len(length))
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        self.monitor.small.run(|| self.file.allocate(length))
    }

    fn os_file(&self) -> Option<&Arc<File>> {
        self.file.os_file()
    }

    fn read_cached_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.file.read_cached_at(buf, position)
    }

    fn is_cached(&self, position: u64, length: u64) -> bool {
        self.file.is_cached(position, length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_fsync_of_a_segment_fails_the_later_ones() {
        let (disk, dir) = (chronik_simulated_disk::SimulatedDisk::new(1), Path::new("/data/partitions/0"));
        disk.create_dir_all(dir).unwrap();
        let monitored = MonitoredDisk { disk: Arc::new(disk.clone()), monitor: Arc::default() };
        let file = monitored.open(&dir.join("0.log"), OpenMode::Create).unwrap();
        let results = [false, true, false].map(|fails| {
            disk.fail_flushes(fails);
            file.sync_data().is_ok()
        });
        assert_eq!(results, [true, false, false]);
    }

    #[test]
    fn repeated_pauses_are_reported_for_a_minute_but_stalls_are_not() {
        let monitor = DiskMonitor::default();
        let ticks = |count| (0..count).for_each(|_| monitor.tick(100));
        let pause = |count, is_stall| {
            monitor.small.run(|| ticks(count));
            monitor.is_stalled.store(is_stall, SeqCst);
            ticks(1);
            monitor.is_stalled.store(false, SeqCst);
        };
        (0..20).for_each(|_| pause(9, false));
        (0..2).for_each(|_| pause(60, true));
        pause(46, false);
        assert_eq!(monitor.pauses(), None);
        pause(31, false);
        ticks(500);
        assert_eq!(monitor.pauses(), Some(DiskPauses { count: 2, longest_ms: 4_500 }));
        ticks(100);
        assert_eq!(monitor.pauses(), None);
    }

    #[test]
    fn only_the_age_of_a_single_operation_counts() {
        let monitor = DiskMonitor::default();
        let ticks = |count| (0..count).for_each(|_| monitor.tick(100));
        // The disk is always busy, but each operation completes.
        (0..100).for_each(|_| monitor.small.run(|| ticks(3)));
        assert!(!monitor.exceeds(300));
        monitor.small.run(|| (0..6).for_each(|_| monitor.small.run(|| ticks(1))));
        assert!(monitor.exceeds(500) && !monitor.exceeds(600));
        monitor.bulk.run(|| ticks(13));
        assert!(monitor.exceeds(100) && !monitor.exceeds(200) && monitor.waiting_ms() == 1_200);
        ticks(1);
        assert_eq!(monitor.waiting_ms(), 0);
    }
}
