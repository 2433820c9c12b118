//! Reads the counters of a block device. They include every process, and the file system's own writes.

use anyhow::{Context, Result, ensure};
use serde::Serialize;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

/// The unit of the kernel's counters, regardless of the device's sector size.
const SECTOR_BYTES: u64 = 512;

/// What a device has completed since boot.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct DeviceCounters {
    read_bytes: u64,
    written_bytes: u64,
    writes: u64,
    flushes: u64,
}

/// What a device did during an interval.
#[derive(Serialize)]
pub struct DeviceUse {
    /// Bytes written per byte of batches on the wire, for all replicas on the device. Absent if none were produced.
    pub written_bytes_per_byte_received: Option<f64>,
    /// The write rate.
    pub written_megabytes_per_second: f64,
    /// The read rate.
    pub read_megabytes_per_second: f64,
    /// Write operations after merging, without flushes.
    pub writes_per_second: f64,
    /// Flushes of the device's write cache. Linux counts them only for whole disks, not for partitions.
    pub flushes_per_second: f64,
}

impl DeviceCounters {
    /// Reads the counters of the device that holds `directory`.
    pub fn read(directory: &Path) -> Result<Self> {
        let what = || format!("--device {}", directory.display());
        let device =
            directory.metadata().with_context(|| format!("{}: pass an existing directory", what()))?.dev();
        let path = format!("/sys/dev/block/{}:{}/stat", libc::major(device as _), libc::minor(device as _));
        std::fs::read_to_string(&path).ok().as_deref().and_then(Self::parse).with_context(|| {
            format!(
                "{}: cannot read the counters in {path}; use a directory on a block device (not tmpfs, overlayfs \
                 or Btrfs), under Linux 5.5 or later",
                what()
            )
        })
    }

    /// Writes the page cache out first, which charges a broker for the writes that it has left there.
    pub fn read_after_sync(directory: &Path) -> Result<Self> {
        let status =
            Command::new("sync").arg("-f").arg(directory).status().context("running sync for --device")?;
        ensure!(
            status.success(),
            "--device {}: sync ended with {status}; check the disk",
            directory.display()
        );
        Self::read(directory)
    }

    fn parse(stat: &str) -> Option<Self> {
        let field = |index| stat.split_whitespace().nth(index)?.parse::<u64>().ok();
        Some(Self {
            read_bytes: field(2)? * SECTOR_BYTES,
            writes: field(4)?,
            written_bytes: field(6)? * SECTOR_BYTES,
            flushes: field(15)?,
        })
    }

    /// Returns the rates since `before`.
    pub fn since(self, before: Self, seconds: f64, received_bytes: u64) -> DeviceUse {
        let written = self.written_bytes.saturating_sub(before.written_bytes) as f64;
        let flushes = self.flushes.saturating_sub(before.flushes);
        DeviceUse {
            written_bytes_per_byte_received: (received_bytes > 0).then(|| written / received_bytes as f64),
            written_megabytes_per_second: written / 1e6 / seconds,
            read_megabytes_per_second: self.read_bytes.saturating_sub(before.read_bytes) as f64
                / 1e6
                / seconds,
            // The kernel also counts the empty write that requests a flush.
            writes_per_second: self.writes.saturating_sub(before.writes + flushes) as f64 / seconds,
            flushes_per_second: flushes as f64 / seconds,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flushes_do_not_count_as_writes() {
        let before = DeviceCounters::parse("1 0 8 0 10 0 100 0 0 0 0 0 0 0 0 5 0").unwrap();
        let after = DeviceCounters::parse("1 0 8 0 40 0 108 0 0 0 0 0 0 0 0 15 0").unwrap();
        let used = after.since(before, 2.0, 2048);
        assert_eq!((used.writes_per_second, used.flushes_per_second), (10.0, 5.0));
        assert_eq!(used.written_bytes_per_byte_received, Some(2.0));
        assert_eq!(DeviceCounters::parse("1 0 8 0 10 0 100 0 0 0 0"), None);
    }
}
