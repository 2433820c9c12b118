//! A disk that takes the time of a real one, and discards its data.

use std::cell::RefCell;
use std::fs::File;
use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use chronik_log::disk::{Disk, DiskFile, OpenMode, OsDisk};
use parking_lot::Mutex;

/// The size of the requests into which a transfer is split. Those of concurrent transfers alternate.
const REQUEST_BYTES: u64 = 1 << 20;
/// Beyond this many unflushed bytes of a file, a write waits for the device, as when Linux throttles it.
const DIRTY_BYTES_MAX: u64 = 16 << 20;

/// A device that transfers one request after the other. A direct write and an fsync each add their latency.
pub struct TimedDisk(Arc<Device>);

struct Device {
    fsync: Duration,
    bytes_per_second: f64,
    busy_until: Mutex<Instant>,
}

struct TimedFile {
    device: Arc<Device>,
    length: AtomicU64,
    dirty: AtomicU64,
}

thread_local! {
    /// Stands in for the page cache, so that a write costs a copy.
    static PAGES: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

impl TimedDisk {
    pub fn new(fsync: Duration, megabytes_per_second: u32) -> Self {
        let bytes_per_second = f64::from(megabytes_per_second) * 1e6;
        Self(Arc::new(Device { fsync, bytes_per_second, busy_until: Mutex::new(Instant::now()) }))
    }
}

impl Device {
    fn transfer(&self, mut bytes: u64, latency: Duration) {
        loop {
            let (now, request) = (Instant::now(), bytes.min(REQUEST_BYTES));
            bytes -= request;
            let mut busy_until = self.busy_until.lock();
            *busy_until =
                now.max(*busy_until) + Duration::from_secs_f64(request as f64 / self.bytes_per_second);
            let wait = *busy_until - now;
            drop(busy_until);
            if bytes == 0 {
                return std::thread::sleep(wait + latency);
            }
            std::thread::sleep(wait);
        }
    }
}

impl DiskFile for TimedFile {
    fn read_at(&self, _: &mut [u8], _: u64) -> io::Result<usize> {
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
        self.device.transfer(self.dirty.swap(0, Ordering::Relaxed), self.device.fsync);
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
        OsDisk.open(path, mode)?;
        Ok(Arc::new(TimedFile { device: self.0.clone(), length: 0.into(), dirty: 0.into() }))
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
        self.0.transfer(0, self.0.fsync);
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
