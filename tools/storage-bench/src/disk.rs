//! A disk that takes the time of a real one, and discards its data.

use std::cell::RefCell;
use std::collections::HashMap;
use std::fs::File;
use std::io::{self, IoSlice};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use chronik_log::disk::{Disk, DiskFile, OpenMode, OsDisk};
use parking_lot::Mutex;

/// The largest operation. Those of concurrent transfers alternate in turns of four.
const OPERATION_BYTES: u64 = 256 << 10;
const PAGE_BYTES: u64 = 4 << 10;
/// Beyond this many unflushed bytes of a file, a write waits for the device, as when Linux throttles it.
const DIRTY_BYTES_MAX: u64 = 16 << 20;

/// A device with a budget of bytes and one of operations. A read and an fsync each add its latency.
pub struct TimedDisk {
    device: Arc<Device>,
    /// By inode, so that unflushed bytes outlast a handle.
    files: Mutex<HashMap<u64, Arc<TimedFile>>>,
}

struct Device {
    latency: Duration,
    /// Bytes and operations per second, and until when each budget is used up.
    budgets: [f64; 2],
    busy_until: Mutex<[Instant; 2]>,
}

struct TimedFile {
    device: Arc<Device>,
    length: AtomicU64,
    dirty: AtomicU64,
    /// The length at the last fsync. A change costs a write of metadata.
    synced_length: AtomicU64,
}

thread_local! {
    /// Stands in for the page cache, so that a write costs a copy.
    static PAGES: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

impl TimedDisk {
    pub fn new(latency: Duration, megabytes_per_second: u32, operations_per_second: u32) -> Self {
        let budgets = [f64::from(megabytes_per_second) * 1e6, f64::from(operations_per_second)];
        let device = Arc::new(Device { latency, budgets, busy_until: Mutex::new([Instant::now(); 2]) });
        Self { device, files: Mutex::default() }
    }
}

impl Device {
    /// Charges both budgets, and returns how long the transfer takes.
    fn charge(&self, bytes: u64) -> Duration {
        let (now, mut busy_until) = (Instant::now(), self.busy_until.lock());
        let costs = [bytes.next_multiple_of(PAGE_BYTES), bytes.div_ceil(OPERATION_BYTES)];
        for ((until, cost), budget) in busy_until.iter_mut().zip(costs).zip(self.budgets) {
            *until = now.max(*until) + Duration::from_secs_f64(cost as f64 / budget);
        }
        busy_until[0].max(busy_until[1]) - now
    }

    fn transfer(&self, mut bytes: u64, latency: Duration) {
        while bytes > 4 * OPERATION_BYTES {
            bytes -= 4 * OPERATION_BYTES;
            std::thread::sleep(self.charge(4 * OPERATION_BYTES));
        }
        std::thread::sleep(self.charge(bytes) + latency);
    }
}

impl DiskFile for TimedFile {
    fn read_at(&self, buffer: &mut [u8], _: u64) -> io::Result<usize> {
        self.device.transfer(buffer.len() as u64, self.device.latency);
        Ok(0)
    }

    fn write_at(&self, slices: &mut [IoSlice<'_>], position: u64) -> io::Result<()> {
        let bytes = PAGES.with_borrow_mut(|pages| {
            pages.clear();
            slices.iter().for_each(|slice| pages.extend_from_slice(slice));
            std::hint::black_box(pages).len() as u64
        });
        if self.dirty.load(Ordering::Relaxed) > DIRTY_BYTES_MAX {
            self.device.transfer(bytes, Duration::ZERO);
        } else {
            self.dirty.fetch_add(bytes, Ordering::Relaxed);
        }
        self.allocate(position + bytes)
    }

    fn sync_data(&self) -> io::Result<()> {
        let length = self.len()?;
        if self.synced_length.swap(length, Ordering::Relaxed) != length {
            self.device.charge(PAGE_BYTES);
        }
        self.device.transfer(self.dirty.swap(0, Ordering::Relaxed), self.device.latency);
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.length.load(Ordering::Relaxed))
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.length.store(length, Ordering::Relaxed);
        Ok(())
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        self.length.fetch_max(length, Ordering::Relaxed);
        Ok(())
    }

    fn os_file(&self) -> Option<&Arc<File>> {
        None
    }
}

/// Names are kept in the real file system, as empty files.
impl Disk for TimedDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let is_new = !path.exists();
        OsDisk.open(path, mode)?;
        let (inode, mut files) = (path.metadata()?.ino(), self.files.lock());
        if is_new {
            files.remove(&inode);
        }
        let empty = || TimedFile {
            device: self.device.clone(),
            length: 0.into(),
            dirty: 0.into(),
            synced_length: 0.into(),
        };
        Ok(files.entry(inode).or_insert_with(|| Arc::new(empty())).clone())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        OsDisk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        OsDisk.remove(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        OsDisk.remove_dir_all(path)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        OsDisk.create_dir_all(path)
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        self.device.transfer(PAGE_BYTES, self.device.latency);
        Ok(())
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        OsDisk.list(path)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        OsDisk.exists(path)
    }

    fn file_len(&self, path: &Path) -> io::Result<u64> {
        OsDisk.file_len(path)
    }

    fn modified_ms(&self, path: &Path) -> io::Result<i64> {
        OsDisk.modified_ms(path)
    }

    fn set_modified_ms(&self, path: &Path, ms: i64) -> io::Result<()> {
        OsDisk.set_modified_ms(path, ms)
    }

    fn free_bytes(&self, _: &Path) -> io::Result<u64> {
        Ok(1 << 40)
    }
}
