//! Inspection of a stopped node's data directory. Recovery runs in memory, so only an applied [`FileRepair`] changes files.

mod loss;
mod markers;
mod repair;

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::{Chunk, ManualClock};
use chronik_records::{Batch, BatchHeader, DEFAULT_MAX_DECOMPRESSED_BYTES, RecordsError};

use crate::directories::{DirError, FoundDirs, check_own_journal};
use crate::disk::{Disk, OpenMode, OsDisk};
use crate::error::{LogError, ReadError};
use crate::housekeeping::Housekeeping;
use crate::ids::PartitionKey;
use crate::layout::{DataDir, LayoutError};
use crate::listener::{LogListener, LogProgress};
use crate::options::LogOptions;
use crate::overlay::OverlayDisk;
use crate::partition::PartitionLog;
use crate::partition::quarantine::saved_copies;
use crate::recovery;
use crate::segment::Scanner;
use crate::storage::StorageState;
use crate::summary::RecoverySummary;

pub use loss::LostRecords;
pub use repair::{FileRepair, LostJournal, RestoredSegment};

/// Bytes read at a time.
const READ_BYTES: usize = 1 << 20;

/// The logs of a node's directories.
pub struct OfflineLogs {
    logs: BTreeMap<PartitionKey, Arc<PartitionLog>>,
    /// Holds the directories' locks, so that no node starts meanwhile.
    dirs: Vec<(Arc<Housekeeping>, DataDir)>,
    /// Why directories cannot be read. Their partitions are omitted.
    pub offline_dirs: Vec<String>,
    /// The partitions whose directory is offline or lost.
    pub absent: Vec<PartitionKey>,
    /// Whether the journal has batches that recovery writes to their positions in the segments.
    has_replayed: bool,
}

/// Why a data directory cannot be inspected.
#[derive(Debug, thiserror::Error)]
pub enum OfflineError {
    /// No node has used the directory, so the path is probably wrong.
    #[error("{0} is not a data directory: it contains neither a `format` file nor a `journal` directory")]
    NoDataDir(PathBuf),
    /// The directory is missing, locked by a node, or was written by a newer version.
    #[error(transparent)]
    Layout(#[from] LayoutError),
    /// The directory cannot be read.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The log directories do not belong together.
    #[error(transparent)]
    Dirs(#[from] DirError),
    /// A partition can't be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A file cannot be restored from this backup.
    #[error("{path} is no backup of this log: {why}")]
    Backup {
        /// The backup.
        path: PathBuf,
        /// What does not fit.
        why: String,
    },
    /// A segment cannot be rewritten, because recovery would write the journal's batches over it.
    #[error(
        "the journal still has batches of {0}; start the node, stop it with SIGTERM, and repeat the command"
    )]
    InJournal(PathBuf),
    /// There is no such partition.
    #[error("the data directory has no log for partition {0}")]
    NoPartition(PartitionKey),
}

/// The result of [`OfflineLogs::verify`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verified {
    /// Offset of the first record.
    pub log_start_offset: i64,
    /// Offset after the last record.
    pub log_end_offset: i64,
    /// Number of batches with a valid CRC and decodable records.
    pub batches: u64,
    /// Number of records in those batches.
    pub records: u64,
    /// Size of those batches in bytes.
    pub bytes: u64,
    /// The first error, at which verification stopped.
    pub fault: Option<String>,
}

/// The result of [`OfflineLogs::digest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Digest {
    /// Base offset of the first batch covered, or the log end offset if there is none.
    pub from: i64,
    /// Offset after the last batch covered.
    pub to: i64,
    /// Number of batches covered.
    pub batches: u64,
    /// Number of records in those batches.
    pub records: u64,
    /// 24 hexadecimal digits: CRC-32C and 64-bit FNV-1a of the batches in offset order. It does not depend on how the
    /// batches are distributed over segments and the journal.
    pub digest: String,
}

struct NoopListener;

impl LogListener for NoopListener {
    fn on_written(&self, _: &[LogProgress]) {}
    fn on_flushed(&self, _: &[LogProgress]) {}
    fn on_failed(&self, _: &[LogProgress], _: &str) {}
    fn on_state(&self, _: &StorageState) {}
}

impl OfflineLogs {
    /// Opens a data directory. The summary describes what recovery would do.
    ///
    /// # Errors
    /// The directory is missing, in use, written by a newer version, or unreadable.
    pub fn open(path: &Path) -> Result<(Self, RecoverySummary), OfflineError> {
        Self::open_all(path, &[])
    }

    /// Like [`OfflineLogs::open`], with the paths of the node's other log directories if they have changed.
    ///
    /// # Errors
    /// As [`OfflineLogs::open`], or the directories do not belong together.
    pub fn open_all(path: &Path, others: &[PathBuf]) -> Result<(Self, RecoverySummary), OfflineError> {
        FoundDirs::check_paths(&[&[path.to_owned()], others].concat())?;
        if let Err(source) = std::fs::metadata(path) {
            return Err(LayoutError::Io { action: "open", path: path.to_owned(), source }.into());
        }
        // Check before locking, which would leave a file behind. A power loss may have lost the format file but kept
        // the journal directory.
        if !["format", "journal"].iter().any(|name| path.join(name).exists()) {
            return Err(OfflineError::NoDataDir(path.to_owned()));
        }
        let found = FoundDirs::look(DataDir::look(path)?, others)?;
        let mut absent = found.listed();
        let (readable, offline_dirs) = found.into_readable();
        let (mut logs, mut dirs) = (BTreeMap::new(), Vec::new());
        let mut total: Option<RecoverySummary> = None;
        for (dir, is_authoritative) in readable {
            check_own_journal(&OsDisk, dir.path())?;
            let (house, mut summary) = recover(&dir, Arc::new(OverlayDisk::default()))?;
            let found = house.partitions.all().into_iter().map(|log| (log.key(), log));
            logs.extend(found.filter(|(key, _)| is_authoritative(*key)));
            summary.offline.retain(|(key, _)| is_authoritative(*key));
            match &mut total {
                Some(total) => total.add(summary),
                None => total = Some(summary),
            }
            dirs.push((house, dir));
        }
        absent.retain(|key| !logs.contains_key(key));
        let total = total.unwrap_or_default();
        Ok((Self { logs, dirs, offline_dirs, absent, has_replayed: total.batches > 0 }, total))
    }

    /// Recovers one log directory of another disk, which it changes.
    ///
    /// # Errors
    /// The directory cannot be read or written.
    pub fn recover_on(disk: Arc<dyn Disk>, path: &Path) -> Result<Self, OfflineError> {
        let dir = DataDir::unlocked(path);
        let (house, summary) = recover(&dir, disk)?;
        let has_replayed = summary.batches > 0;
        let logs = house.partitions.all().into_iter().map(|log| (log.key(), log)).collect();
        Ok(Self {
            logs,
            dirs: vec![(house, dir)],
            offline_dirs: Vec::new(),
            absent: Vec::new(),
            has_replayed,
        })
    }

    /// Returns the paths of the directories that were read.
    pub fn paths(&self) -> Vec<&Path> {
        self.dirs.iter().map(|(_, dir)| dir.path()).collect()
    }

    /// Returns the partitions that have a log, in order.
    pub fn partitions(&self) -> Vec<PartitionKey> {
        self.logs.keys().copied().collect()
    }

    /// Returns the log of a partition, for reading.
    ///
    /// # Errors
    /// The partition has no log.
    pub fn log(&self, key: &PartitionKey) -> Result<Arc<PartitionLog>, OfflineError> {
        self.logs.get(key).cloned().ok_or(OfflineError::NoPartition(*key))
    }

    /// Calls `visit` for every batch with offsets in `range`, in order, after checking its CRC. Stops early and returns
    /// the value if `visit` breaks.
    ///
    /// # Errors
    /// The partition does not exist, is offline, or cannot be read to the end.
    pub fn walk<B>(
        &self,
        key: &PartitionKey,
        range: Range<i64>,
        mut visit: impl FnMut(&Batch<'_>) -> ControlFlow<B>,
    ) -> Result<Option<B>, OfflineError> {
        let log = self.log(key)?;
        if let Some(why) = log.offline() {
            return Err(ReadError::Log(LogError::Offline(why)).into());
        }
        let end = log.log_end_offset();
        let mut offset = log.log_start_offset().max(range.start);
        let mut max_bytes = READ_BYTES;
        while offset < end.min(range.end) {
            let plan = match log.read(offset, max_bytes, end, true) {
                // Visit the intact batches before the fault.
                Err(_) if max_bytes > 0 => {
                    max_bytes = 0;
                    continue;
                }
                read => read?,
            };
            if plan.bytes == 0 {
                break;
            }
            for chunk in &plan.chunks {
                // The overlay has no OS files, so every chunk is in memory.
                let Chunk::Bytes(bytes) = chunk else { continue };
                let mut rest: Bytes = bytes.clone();
                while !rest.is_empty() {
                    let damaged = |what: String| {
                        ReadError::Log(LogError::Damaged { path: log.dir(), position: 0, what })
                    };
                    let at = |e: String| damaged(format!("batch at or after offset {offset}: {e}"));
                    let batch = Batch::parse(&rest).map_err(|e| at(e.to_string()))?;
                    batch.verify_crc().map_err(|e| at(e.to_string()))?;
                    let header: BatchHeader = *batch.header();
                    if header.base_offset >= range.end {
                        return Ok(None);
                    }
                    if let ControlFlow::Break(with) = visit(&batch) {
                        return Ok(Some(with));
                    }
                    offset = header.next_offset();
                    let _ = rest.split_to(header.total_size().min(rest.len()));
                }
            }
            offset = offset.max(plan.next_offset);
        }
        Ok(None)
    }

    /// Like [`OfflineLogs::walk`], for the [copies](PartitionLog::save_copy_from) that the replica saved before it
    /// truncated its log. Several may have the same offsets.
    ///
    /// # Errors
    /// The partition does not exist, or a copy cannot be read to the end. The later copies are still visited.
    pub fn walk_truncated<B>(
        &self,
        key: &PartitionKey,
        range: Range<i64>,
        mut visit: impl FnMut(&Batch<'_>) -> ControlFlow<B>,
    ) -> Result<Option<B>, OfflineError> {
        let mut walk = |path: &Path| {
            let file = OsDisk.open(path, OpenMode::Read).map_err(LogError::io("open", path))?;
            let mut scanner = Scanner::new(&*file, 0, file.len().map_err(LogError::io("stat", path))?);
            while let Some((_, batch)) =
                scanner.next_batch_from(range.start..i64::MAX).map_err(|fault| fault.into_error(path))?
            {
                if batch.header().base_offset >= range.end {
                    break;
                }
                if let ControlFlow::Break(with) = visit(&batch) {
                    return Ok(Some(with));
                }
            }
            Ok::<_, LogError>(None)
        };
        let mut outcome = Ok(None);
        for path in saved_copies(&*self.log(key)?)? {
            match walk(&path) {
                Ok(Some(with)) => return Ok(Some(with)),
                walked => outcome = outcome.and(walked),
            }
        }
        Ok(outcome?)
    }

    /// Reads a partition's log, checks every CRC and decodes every record.
    ///
    /// # Errors
    /// The partition does not exist. Corruption is reported in the result.
    pub fn verify(&self, key: &PartitionKey) -> Result<Verified, OfflineError> {
        let log = self.log(key)?;
        let mut verified = Verified {
            log_start_offset: log.log_start_offset(),
            log_end_offset: log.log_end_offset(),
            ..Verified::default()
        };
        let walked = self.walk(key, i64::MIN..i64::MAX, |batch| {
            match count_records(batch) {
                Ok(count) => verified.records += count,
                Err(e) => return ControlFlow::Break(e),
            }
            verified.batches += 1;
            verified.bytes += batch.bytes().len() as u64;
            ControlFlow::Continue(())
        });
        verified.fault = match walked {
            Ok(undecodable) => undecodable.map(|e| e.to_string()),
            Err(e) => Some(e.to_string()),
        };
        Ok(verified)
    }

    /// Computes a digest of a partition's batches within `from..to`. A bound of `None` means the start or end of the
    /// log.
    ///
    /// # Errors
    /// The partition does not exist or cannot be read.
    pub fn digest(
        &self,
        key: &PartitionKey,
        from: Option<i64>,
        to: Option<i64>,
    ) -> Result<Digest, OfflineError> {
        let end = self.log(key)?.log_end_offset();
        let (from, to) = (from.unwrap_or(i64::MIN), to.unwrap_or(i64::MAX));
        let mut digest = Digest { from: end, to: end, batches: 0, records: 0, digest: String::new() };
        let (mut crc, mut fnv) = (0, 0xcbf2_9ce4_8422_2325_u64);
        self.walk(key, from..to, |batch| {
            let header = batch.header();
            if header.base_offset < from || header.next_offset() > to {
                return ControlFlow::<()>::Continue(());
            }
            if digest.batches == 0 {
                digest.from = header.base_offset;
            }
            digest.batches += 1;
            digest.records += u64::try_from(header.record_count).unwrap_or(0);
            digest.to = header.next_offset();
            crc = crc32c::crc32c_append(crc, batch.bytes());
            for byte in batch.bytes() {
                fnv = (fnv ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
            }
            ControlFlow::Continue(())
        })?;
        digest.digest = format!("{crc:08x}{fnv:016x}");
        Ok(digest)
    }
}

fn recover(dir: &DataDir, disk: Arc<dyn Disk>) -> Result<(Arc<Housekeeping>, RecoverySummary), LogError> {
    recovery::open(dir, disk, Arc::new(ManualClock::new(0)), LogOptions::default(), Arc::new(NoopListener))
}

/// Decodes and counts the records of a batch.
fn count_records(batch: &Batch<'_>) -> Result<u64, RecordsError> {
    let mut count = 0;
    for record in &batch.records(DEFAULT_MAX_DECOMPRESSED_BYTES)? {
        record?;
        count += 1;
    }
    Ok(count)
}
