//! A node's volumes: [`SimulatedDisk`]s with latency, a page cache, and faults that take time.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use chronik_files::disk::{Disk, DiskFile, OpenMode};
use chronik_simulated_disk::{Crash, SimulatedDisk};
use parking_lot::Mutex;

use super::system::counting;
use super::time::{after_ms, now_us, wall_ms};
use super::trace::{self, OrFail};
use super::{chance, executor, within};

/// The free space that a volume reports unless it is full. The log sizes its journal files and its reserve by it.
const FREE_BYTES: u64 = 12 << 20;
/// The `journal.dir` of a node that has one, on its first volume.
pub const JOURNAL_DIR: &str = "/journal";
const EIO: i32 = 5;
const ENOSPC: i32 = 28;

/// The disk of one log directory.
pub struct Volume {
    pub root: PathBuf,
    pub state: Mutex<VolumeState>,
}

#[derive(Default)]
pub struct VolumeState {
    pub contents: SimulatedDisk,
    /// The creation time of all directories, which a copy of the files does not preserve.
    pub created_ns: u128,
    pub hung_until_us: u64,
    pub slow_until_us: u64,
    /// Journal writes wait for the start of this period, and fail for lack of space during it.
    pub journal_full_us: Range<u64>,
    /// Reads of segments fail until then.
    pub unreadable_until_us: u64,
    /// Whether writes and fsyncs of logs fail, until the process ends.
    pub is_unwritable: bool,
    /// When a fault first hit the journal, or a read of a segment.
    pub first_failure_us: Option<u64>,
}

#[derive(Clone, Copy, PartialEq)]
enum DiskOperation {
    Read,
    Write,
    Fsync,
    Other,
}

impl Volume {
    pub fn new(index: usize) -> Arc<Self> {
        let volume = Self { root: format!("/d{index}").into(), state: Mutex::default() };
        volume.wipe();
        Arc::new(volume)
    }

    pub fn wipe(&self) {
        let contents = SimulatedDisk::new(within(0..u64::MAX));
        contents.journal();
        for dir in [&self.root, Path::new(JOURNAL_DIR)] {
            contents.create_dir_all(dir).or_fail("cannot format a volume");
        }
        *self.state.lock() = VolumeState { contents, created_ns: now_us().into(), ..VolumeState::default() };
    }

    pub fn contents(&self) -> SimulatedDisk {
        self.state.lock().contents.clone()
    }

    /// Returns whether a startup may fail on it.
    pub fn is_faulty(&self) -> bool {
        let state = self.state.lock();
        let is_full = state.contents.free_bytes(&self.root).is_ok_and(|free| free < FREE_BYTES);
        is_full || state.is_unwritable || now_us() < state.unreadable_until_us
    }

    pub fn crash(&self, how: Crash) {
        let mut state = self.state.lock();
        (state.contents, state.is_unwritable) = (state.contents.crash(how), false);
    }

    /// Waits for the disk, and then performs an operation.
    fn perform<T>(
        &self,
        kind: DiskOperation,
        path: &Path,
        operation: impl FnOnce(&SimulatedDisk) -> io::Result<T>,
    ) -> io::Result<T> {
        let name = path.as_os_str().as_encoded_bytes();
        let is_journal = name.ends_with(b".journal");
        let is_segment = || name.ends_with(b".log") && path.starts_with(self.root.join("partitions"));
        trace::record(name);
        let mut state = self.state.lock();
        let fails = match kind {
            DiskOperation::Read => now_us() < state.unreadable_until_us && is_segment(),
            DiskOperation::Write => state.is_unwritable && is_journal && chance(50),
            DiskOperation::Fsync => state.is_unwritable && (is_journal || is_segment()),
            DiskOperation::Other => false,
        };
        if fails && kind == DiskOperation::Read || is_journal && (fails || now_us() < state.hung_until_us) {
            state.first_failure_us.get_or_insert(now_us());
        }
        let latency_us = match (kind, now_us() < state.slow_until_us) {
            (DiskOperation::Fsync, true) => within(20_000..300_000),
            (DiskOperation::Fsync, false) => within(200..4_000),
            (_, true) => within(0..20_000),
            (_, false) if chance(30) => within(1..300),
            (_, false) => 0,
        };
        let is_full = is_journal && kind == DiskOperation::Write && now_us() < state.journal_full_us.end;
        let held_until_us = if is_full { state.journal_full_us.start } else { state.hung_until_us };
        let until_us = held_until_us.max(now_us() + latency_us);
        drop(state);
        executor::wait_for_disk(until_us, path);
        if fails || is_full {
            return Err(io::Error::from_raw_os_error(if fails { EIO } else { ENOSPC }));
        }
        let state = self.state.lock();
        state.contents.set_time(wall_ms());
        counting(false, || operation(&state.contents))
    }
}

/// The file system of a node.
pub struct Mounts(pub Vec<Arc<Volume>>);

impl Mounts {
    fn index_of(&self, path: &Path) -> usize {
        self.0.iter().position(|volume| path.starts_with(&volume.root)).unwrap_or(0)
    }

    fn volume(&self, path: &Path) -> &Arc<Volume> {
        &self.0[self.index_of(path)]
    }

    fn perform<T>(
        &self,
        path: &Path,
        operation: impl FnOnce(&SimulatedDisk) -> io::Result<T>,
    ) -> io::Result<T> {
        self.volume(path).perform(DiskOperation::Other, path, operation)
    }
}

impl Disk for Mounts {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let (file, volume) = (self.perform(path, |disk| disk.open(path, mode))?, self.volume(path).clone());
        Ok(Arc::new(VolumeFile { file, volume, path: path.to_owned(), cached_until_us: 0.into() }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.perform(to, |disk| disk.rename(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.perform(path, |disk| disk.remove(path))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.perform(path, |disk| disk.remove_dir_all(path))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.perform(path, |disk| disk.create_dir_all(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.volume(path).perform(DiskOperation::Fsync, path, |disk| disk.sync_dir(path))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        self.perform(path, |disk| disk.list(path))
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.perform(path, |disk| disk.exists(path))
    }

    fn file_len(&self, path: &Path) -> io::Result<u64> {
        self.perform(path, |disk| disk.file_len(path))
    }

    fn modified_ms(&self, path: &Path) -> io::Result<i64> {
        self.perform(path, |disk| disk.modified_ms(path))
    }

    fn set_modified_ms(&self, path: &Path, ms: i64) -> io::Result<()> {
        self.perform(path, |disk| disk.set_modified_ms(path, ms))
    }

    fn symlink(&self, target: &Path, path: &Path) -> io::Result<()> {
        self.perform(path, |disk| disk.symlink(target, path))
    }

    fn read_link(&self, path: &Path) -> io::Result<Option<PathBuf>> {
        self.perform(path, |disk| disk.read_link(path))
    }

    /// A local file system knows its free space without the disk.
    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        Ok(self.volume(path).contents().free_bytes(path)?.min(FREE_BYTES))
    }

    fn space(&self, path: &Path) -> Option<(u64, u64, u64)> {
        Some((self.index_of(path) as u64, 2 * FREE_BYTES, self.free_bytes(path).ok()?))
    }

    fn created_ns(&self, path: &Path) -> Option<u128> {
        Some(self.volume(path).state.lock().created_ns)
    }
}

struct VolumeFile {
    file: Arc<dyn DiskFile>,
    volume: Arc<Volume>,
    path: PathBuf,
    /// The whole file stays in the page cache for a while after each use.
    cached_until_us: AtomicU64,
}

impl VolumeFile {
    fn perform<T>(&self, kind: DiskOperation, operation: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let result = self.volume.perform(kind, &self.path, |_| operation())?;
        self.cached_until_us.store(after_ms(within(0..500)), Relaxed);
        Ok(result)
    }
}

impl DiskFile for VolumeFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.perform(DiskOperation::Read, || self.file.read_at(buf, position))
    }

    fn write_at(&self, slices: &mut [IoSlice<'_>], position: u64) -> io::Result<()> {
        self.perform(DiskOperation::Write, || self.file.write_at(slices, position))
    }

    fn sync_data(&self) -> io::Result<()> {
        // An fsync does not cover what is written while it runs, and may be lost until it returns.
        self.perform(DiskOperation::Fsync, || self.file.sync_data())?;
        executor::wait_for_disk(now_us() + within(0..500), &self.path);
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.perform(DiskOperation::Other, || self.file.set_len(length))
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        self.perform(DiskOperation::Other, || self.file.allocate(length))
    }

    fn os_file(&self) -> Option<&Arc<std::fs::File>> {
        None
    }

    fn read_cached_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        match self.is_cached(position, buf.len() as u64) {
            true => self.file.read_at(buf, position),
            false => Err(io::ErrorKind::WouldBlock.into()),
        }
    }

    fn is_cached(&self, _: u64, _: u64) -> bool {
        now_us() < self.cached_until_us.load(Relaxed)
    }
}
