//! Prototypes of three storage layouts. They perform only the I/O of each design, so their rates are upper bounds.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use chronik_log::disk::{Disk, DiskFile, OpenMode};

/// The size of the journal, which is overwritten after each checkpoint.
const CHECKPOINT_BYTES: u64 = 128 << 20;
const BATCH_BYTES: usize = 1 << 10;
/// The fsyncs or reads in flight.
const THREADS: usize = 8;
/// The most reads that are timed.
const READS_MAX: usize = 2_000;

/// How a group commit reaches the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Design {
    /// One fsync of the journal. Segments are fsynced by checkpoints.
    Twice,
    /// An fsync of each partition's segment, and no journal.
    Once,
    /// One fsync of the journal, which is kept and serves reads. There are no segments.
    Retained,
}

/// The results of a run.
pub struct Rates {
    pub write_megabytes_per_second: f64,
    /// The mean duration of a group commit, with its share of the checkpoints.
    pub commit_ms: f64,
    /// For one partition that is not in the page cache.
    pub read_megabytes_per_second: f64,
}

fn in_parallel<T: Sync>(items: &[T], work: impl Fn(&T) -> io::Result<()> + Sync) -> io::Result<()> {
    let shares = items.chunks(items.len().div_ceil(THREADS).max(1));
    chronik_base::thread::map_parallel("design", shares, |some| some.iter().try_for_each(&work))
        .into_iter()
        .collect()
}

/// Writes group commits of `in_flight` bytes, spread evenly over the partitions, and then reads the first partition.
pub fn run(
    parent: &Path,
    disk: &dyn Disk,
    design: Design,
    (partitions, in_flight): (usize, usize),
    duration: Duration,
) -> Result<Rates> {
    let directory = tempfile::tempdir_in(parent)?;
    let open = |name: usize| disk.open(&directory.path().join(name.to_string()), OpenMode::Create);
    let (journal, segments) = (open(partitions)?, (0..partitions).map(open).collect::<io::Result<Vec<_>>>()?);
    let (group, share) = (vec![b'x'; in_flight], vec![b'x'; in_flight / partitions]);
    let (began, mut commits, mut position) = (Instant::now(), 0, 0);
    while began.elapsed() < duration || (design == Design::Twice && position > 0) {
        if design != Design::Once {
            journal.write_all_at(&group, position)?;
            journal.sync_data()?;
            position += in_flight as u64;
        }
        if design != Design::Retained {
            segments
                .iter()
                .try_for_each(|segment| segment.write_all_at(&share, commits * share.len() as u64))?;
            if design == Design::Once || position >= CHECKPOINT_BYTES {
                in_parallel(&segments, |segment| segment.sync_data())?;
                position = 0;
            }
        }
        commits += 1;
    }
    let seconds = began.elapsed().as_secs_f64();
    Ok(Rates {
        write_megabytes_per_second: commits as f64 * in_flight as f64 / 1e6 / seconds,
        commit_ms: seconds * 1e3 / commits as f64,
        read_megabytes_per_second: match design {
            Design::Retained => read_rate(&journal, BATCH_BYTES, BATCH_BYTES * partitions)?,
            // One segment is too short to time, so a longer file stands in for it.
            Design::Twice | Design::Once => {
                journal.write_all_at(&vec![b'x'; 32 << 20], 0)?;
                journal.set_len(32 << 20)?;
                journal.sync_data()?;
                read_rate(&journal, 1 << 20, 1 << 20)?
            }
        },
    })
}

/// Returns the MB/s of reading `size` bytes in every `stride` from the disk.
fn read_rate(file: &Arc<dyn DiskFile>, size: usize, stride: usize) -> io::Result<f64> {
    file.evict_from_cache();
    let (positions, began) =
        (Vec::from_iter((0..file.len()?).step_by(stride).take(READS_MAX)), Instant::now());
    in_parallel(&positions, |position| file.read_at(&mut vec![0; size], *position).map(drop))?;
    Ok((positions.len() * size) as f64 / 1e6 / began.elapsed().as_secs_f64())
}
