//! Measures the rate at which a disk makes sequential writes durable.

use crate::interrupt;
use crate::random;
use anyhow::{Context, Result};
use chronik_base::Random;
use serde::Serialize;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::path::Path;
use std::time::{Duration, Instant};

/// Writes and fsyncs are large, so that their latency does not limit the rate.
const WRITE_BYTES: usize = 4 << 20;
const WRITES_PER_FSYNC: usize = 16;
/// Each method writes for this long, or 4 GiB if that takes less.
const DURATION: Duration = Duration::from_secs(2);
const FSYNCS_MAX: usize = 64;
/// Direct I/O needs a buffer that is aligned to the disk's block size.
const ALIGNMENT: usize = 4096;

/// The sequential write rate of a disk, in MB/s.
#[derive(Serialize)]
pub struct DiskRate {
    /// The directory that was written to.
    pub directory: String,
    /// The better of the two methods.
    pub megabytes_per_second: f64,
    /// Through the page cache.
    pub buffered_megabytes_per_second: f64,
    /// With direct I/O; absent if the system or the file system does not support it.
    pub direct_megabytes_per_second: Option<f64>,
}

/// Writes temporary files in the directory, with and without the page cache.
pub fn measure(directory: &Path) -> Result<DiskRate> {
    let what = || format!("measuring the disk's rate in {}", directory.display());
    let mut buffer = Vec::new();
    // Random data, because storage may compress or skip zeros.
    random::append(&mut Random::new(0), WRITE_BYTES + ALIGNMENT, &mut buffer);
    let aligned = buffer.get(buffer.as_ptr().addr().wrapping_neg() % ALIGNMENT..);
    let data = aligned.and_then(|aligned| aligned.get(..WRITE_BYTES)).with_context(what)?;
    let path = directory.join(format!(".chronik-bench-disk-rate-{}", std::process::id()));
    let buffered = rate(OpenOptions::new(), &path, data).with_context(what)?;
    let direct = match direct_options().map(|options| rate(options, &path, data)) {
        Some(Err(error)) if error.kind() == io::ErrorKind::InvalidInput => None,
        direct => direct.transpose().with_context(what)?,
    };
    Ok(DiskRate {
        directory: directory.display().to_string(),
        megabytes_per_second: buffered.max(direct.unwrap_or_default()),
        buffered_megabytes_per_second: buffered,
        direct_megabytes_per_second: direct,
    })
}

#[cfg(target_os = "linux")]
fn direct_options() -> Option<OpenOptions> {
    use std::os::unix::fs::OpenOptionsExt;
    let mut options = OpenOptions::new();
    options.custom_flags(libc::O_DIRECT);
    Some(options)
}

#[cfg(not(target_os = "linux"))]
fn direct_options() -> Option<OpenOptions> {
    None
}

fn rate(mut options: OpenOptions, path: &Path, data: &[u8]) -> io::Result<f64> {
    let opened = options.write(true).create_new(true).open(path);
    // The file is removed at once, so that it never outlives the process. Opening can create it and still fail.
    let removed = fs::remove_file(path);
    let mut file = opened?;
    removed?;
    let started = Instant::now();
    let mut written = 0;
    for _ in 0..FSYNCS_MAX {
        (0..WRITES_PER_FSYNC).try_for_each(|_| file.write_all(data))?;
        file.sync_data()?;
        written += WRITES_PER_FSYNC * data.len();
        if started.elapsed() >= DURATION || interrupt::requested() {
            break;
        }
    }
    Ok(written as f64 / 1e6 / started.elapsed().as_secs_f64())
}
