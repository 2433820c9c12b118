//! `try_read` never waits for the disk, and `load` performs the reads that it declines.

use std::cell::Cell;
use std::collections::HashSet;
use std::fs::File;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use chronik_log::disk::{Disk, DiskFile, OpenMode, OsDisk};
use chronik_log::{
    FlushMode, LogManager, LogOptions, PartitionLog, PartitionOptions, ReadError, ReadPlan, ReadRequest,
};

use crate::common::*;

const PAGE: u64 = 4_096;
const BATCHES: i64 = 100;

thread_local!(static MAY_BLOCK: Cell<bool> = const { Cell::new(true) });

/// The real disk behind a modelled page cache, which writes bypass. A call that could block fails the test if it is
/// made within [`try_read`].
#[derive(Clone, Default)]
struct ModelledCache(Arc<Mutex<HashSet<(PathBuf, u64)>>>);

struct ModelledFile {
    file: Arc<dyn DiskFile>,
    path: PathBuf,
    cache: ModelledCache,
}

fn blocking() -> OsDisk {
    assert!(MAY_BLOCK.get(), "a call that may block");
    OsDisk
}

fn pages(position: u64, length: u64) -> Range<u64> {
    position / PAGE..(position + length).div_ceil(PAGE)
}

impl ModelledCache {
    fn evict(&self, extension: &str, pages: Range<u64>) {
        let mut cached = self.0.lock().unwrap();
        cached.retain(|(path, page)| {
            path.extension().unwrap_or_default() != extension || !pages.contains(page)
        });
    }
}

impl Disk for ModelledCache {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(ModelledFile {
            file: blocking().open(path, mode)?,
            path: path.into(),
            cache: self.clone(),
        }))
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        blocking().rename(from, to)
    }
    fn remove(&self, path: &Path) -> io::Result<()> {
        blocking().remove(path)
    }
    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        blocking().remove_dir_all(path)
    }
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        blocking().create_dir_all(path)
    }
    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        blocking();
        Ok(())
    }
    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        blocking().list(path)
    }
    fn exists(&self, path: &Path) -> io::Result<bool> {
        blocking().exists(path)
    }
    fn file_len(&self, path: &Path) -> io::Result<u64> {
        blocking().file_len(path)
    }
    fn modified_ms(&self, path: &Path) -> io::Result<i64> {
        blocking().modified_ms(path)
    }
    fn set_modified_ms(&self, path: &Path, ms: i64) -> io::Result<()> {
        blocking().set_modified_ms(path, ms)
    }
    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        blocking().free_bytes(path)
    }
}

impl DiskFile for ModelledFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        blocking();
        let read = pages(position, buf.len() as u64);
        self.cache.0.lock().unwrap().extend(read.map(|page| (self.path.clone(), page)));
        self.file.read_at(buf, position)
    }
    fn read_cached_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let gap = pages(position, buf.len() as u64).find(|page| !self.is_cached(page * PAGE, 1));
        match gap.map_or(buf.len(), |page| (page * PAGE).saturating_sub(position) as usize) {
            0 => Err(io::ErrorKind::WouldBlock.into()),
            count => self.file.read_at(&mut buf[..count], position),
        }
    }
    fn is_cached(&self, position: u64, length: u64) -> bool {
        let cached = self.cache.0.lock().unwrap();
        pages(position, length).all(|page| cached.contains(&(self.path.clone(), page)))
    }
    fn write_at(&self, slices: &mut [IoSlice<'_>], position: u64) -> io::Result<()> {
        blocking();
        self.file.write_at(slices, position)
    }
    fn sync_data(&self) -> io::Result<()> {
        blocking();
        Ok(())
    }
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }
    fn set_len(&self, length: u64) -> io::Result<()> {
        blocking();
        self.file.set_len(length)
    }
    fn allocate(&self, length: u64) -> io::Result<()> {
        self.file.allocate(length)
    }
    fn os_file(&self) -> Option<&Arc<File>> {
        self.file.os_file()
    }
}

fn request(offset: i64, max_bytes: usize) -> ReadRequest {
    ReadRequest {
        offset,
        max_bytes,
        upper_bound: BATCHES,
        at_least_one: true,
        is_committed: false,
        verifies: false,
    }
}

fn try_read(log: &PartitionLog, request: &ReadRequest) -> Option<Result<ReadPlan, ReadError>> {
    MAY_BLOCK.set(false);
    let outcome = log.try_read(request);
    MAY_BLOCK.set(true);
    outcome.map(|outcome| outcome.map(|(plan, _)| plan))
}

/// Checks that a read needs a load, and afterwards returns the same batches without one.
#[track_caller]
fn assert_cold(log: &Arc<PartitionLog>, request: &ReadRequest) {
    assert!(try_read(log, request).is_none());
    let loaded = log.load(request);
    assert!(loaded.satisfies(log, request));
    let (loaded, cached) = (loaded.outcome.unwrap().0, try_read(log, request).unwrap().unwrap());
    assert!(loaded.bytes > 0 && concatenate(&loaded.chunks) == concatenate(&cached.chunks));
}

/// Returns a restarted log of two segments, with batches of about 10 kB.
fn history(disk: &ModelledCache, dir: &Path) -> (Arc<LogManager>, Arc<PartitionLog>) {
    let options = LogOptions { flush: FlushMode::Os, ..small_options() };
    let (manager, _, listener) = open_on(Arc::new(disk.clone()), dir, options.clone());
    let segments = topic(PartitionOptions { segment_bytes: 900_000, ..PartitionOptions::default() });
    let log = manager.create_partition(key(0), segments).unwrap();
    for tag in 0..BATCHES {
        log.append_leader(batch(1, 10_000, tag as u64), 0, 0).unwrap();
    }
    manager.kick();
    assert!(listener.wait(key(0), |reported| reported.written == BATCHES));
    manager.close().unwrap();
    let (manager, ..) = open_on(Arc::new(disk.clone()), dir, options);
    let log = manager.partition(&key(0)).unwrap();
    (manager, log)
}

#[test]
fn whatever_is_not_cached_needs_a_load() {
    let (disk, dir) = (ModelledCache::default(), tempfile::tempdir().unwrap());
    let (_manager, log) = history(&disk, dir.path());
    // The segments are not listed, and their files not open.
    assert_cold(&log, &request(0, 100_000));
    assert_cold(&log, &request(95, 100_000));
    // Both ends of the range are cached, and so is every header.
    disk.evict("log", 8..9);
    assert_cold(&log, &request(0, 100_000));
    disk.evict("index", 0..u64::MAX);
    assert_cold(&log, &request(3, 100_000));
    assert!(matches!(try_read(&log, &request(BATCHES + 1, 1)), Some(Err(ReadError::OutOfRange(_)))));

    // Only a load rebuilds an index.
    let index = dir.path().join(format!("partitions/{}/{:020}.index", key(0), 0));
    std::fs::write(index, [0xff; 32]).unwrap();
    assert_cold(&log, &request(5, 100_000));
}

#[test]
fn only_sequential_readers_get_readahead() {
    let (disk, dir) = (ModelledCache::default(), tempfile::tempdir().unwrap());
    let (_manager, log) = history(&disk, dir.path());
    disk.evict("log", 0..u64::MAX);
    assert_eq!(log.load(&request(20, 50_000)).readahead_bytes, 0);
    let (bytes, mut next) = (log.load(&request(24, 50_000)).readahead_bytes, 28);
    assert!(try_read(&log, &request(next, 50_000)).is_none());
    log.read_ahead(next, bytes);
    for _ in 0..5 {
        next = try_read(&log, &request(next, 50_000)).unwrap().unwrap().next_offset;
    }
    assert_eq!(next, 48);
}

#[test]
fn many_readers_get_readahead_beside_a_fast_one() {
    let (disk, dir) = (ModelledCache::default(), tempfile::tempdir().unwrap());
    let (_manager, log) = history(&disk, dir.path());
    let slow = [1, 3, 5, 7, 9, 11];
    for offset in slow.into_iter().chain(14..BATCHES) {
        log.load(&request(offset, 1));
    }
    for offset in slow {
        assert_ne!(log.load(&request(offset + 1, 1)).readahead_bytes, 0, "{offset}");
    }
}

#[test]
fn a_loaded_read_satisfies_only_requests_that_it_fits() {
    let (disk, dir) = (ModelledCache::default(), tempfile::tempdir().unwrap());
    let (_manager, log) = history(&disk, dir.path());
    let three = request(10, 35_000);
    let loaded = log.load(&three);
    assert!(loaded.satisfies(&log, &ReadRequest { max_bytes: 99_000, upper_bound: 13, ..three }));
    assert!(!loaded.satisfies(&log, &ReadRequest { max_bytes: 25_000, ..three }));
    assert!(!loaded.satisfies(&log, &ReadRequest { upper_bound: 12, ..three }));
    assert!(!loaded.satisfies(&log, &ReadRequest { offset: 11, ..three }));
    assert!(!loaded.satisfies(&log, &ReadRequest { is_committed: true, ..three }));

    let (oversized, nothing) = (request(10, 1), ReadRequest { at_least_one: false, ..request(10, 1) });
    assert!(
        log.load(&oversized).satisfies(&log, &oversized) && !log.load(&oversized).satisfies(&log, &nothing)
    );
    assert!(log.load(&nothing).satisfies(&log, &nothing) && !log.load(&nothing).satisfies(&log, &oversized));

    let other_dir = tempfile::tempdir().unwrap();
    assert!(!loaded.satisfies(&history(&disk, other_dir.path()).1, &three));
    log.truncate_to(12).unwrap();
    assert!(!loaded.satisfies(&log, &three));
}
