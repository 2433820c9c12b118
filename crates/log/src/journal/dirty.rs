//! The fsync of a directly written segment.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::disk::{OpenMode, are_too_many_open};
use crate::partition::{PartitionLog, segments};

/// Retry interval for opening a directory when too many files are open.
const OPEN_AGAIN: Duration = Duration::from_millis(20);

/// A segment that was written to directly. It is not held open, because there may be more than `max.open.files`.
pub(crate) struct DirtySegment {
    pub(crate) partition: Arc<PartitionLog>,
    pub(crate) segment: i64,
}

/// By the partition's serial number, and the segment.
pub(crate) type DirtySegments = BTreeMap<(u64, i64), DirtySegment>;

impl DirtySegment {
    pub(super) fn sync(&self, is_over: &AtomicBool) -> Result<(), String> {
        let Self { partition, segment } = self;
        let shared = partition.shared();
        let is_mounted = || shared.disk.exists(&shared.root.join("partitions"));
        let sync = || match segments::segment_file(partition, *segment, OpenMode::Read) {
            // A truncation or retention has removed it.
            Err(e) if e.kind() == std::io::ErrorKind::NotFound && is_mounted()? => Ok(()),
            file => file?.sync_data(),
        };
        match sync_names(is_over, sync)
            .and_then(|()| sync_names(is_over, || segments::sync_new_files(partition, *segment)))
        {
            // The directory may be gone, and no request waits for a deleted partition.
            Err(e) if !partition.lock().deleted => {
                Err(format!("fsync of segment {segment} of partition {} failed: {e}", partition.key()))
            }
            _ => Ok(()),
        }
    }
}

/// Fsyncs directory entries, which requires opening the directory. Retries while too many files are open: unlike a
/// failed fsync, that puts no written data in doubt.
pub(super) fn sync_names(is_over: &AtomicBool, sync: impl Fn() -> io::Result<()>) -> io::Result<()> {
    loop {
        match sync() {
            Err(e) if are_too_many_open(&e) && !is_over.load(Ordering::Relaxed) => {
                chronik_base::thread::sleep(OPEN_AGAIN)
            }
            synced => return synced,
        }
    }
}
