//! An operator's repairs of a stopped node's files. Each can be tried in memory first.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::loss::{LostRecords, SegmentRewrite, encode_markers, plan_rewrites, recorded_outcomes};
use super::markers::OpenTransaction;
use super::{OfflineError, OfflineLogs, READ_BYTES, recover};
use crate::disk::{self, Disk, OpenMode, OsDisk};
use crate::error::LogError;
use crate::ids::PartitionKey;
use crate::journal::LOST_JOURNAL;
use crate::overlay::OverlayDisk;
use crate::partition::{ACCEPT_LOSS, PartitionLog, segments};
use crate::segment::{ScanFault, Scanner, is_torn, log_name, parse_log_name};
use crate::swap::MANIFEST;

/// A change to the files of one log directory.
#[derive(Clone, Debug)]
pub struct FileRepair {
    root: PathBuf,
    change: FileChange,
}

#[derive(Clone, Debug)]
enum FileChange {
    AcceptLoss {
        dir: PathBuf,
        segments: Vec<SegmentRewrite>,
    },
    /// Replaces a torn tail.
    AppendMarkers {
        segment: PathBuf,
        position: u64,
        markers: Vec<u8>,
    },
    Restore {
        backup: PathBuf,
        segment: PathBuf,
    },
    RemoveCheckpoint,
}

/// What a backup of a segment would change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoredSegment {
    /// The segment's file.
    pub path: PathBuf,
    /// The offsets in the backup.
    pub offsets: Range<i64>,
    /// The offsets from the first to the last intact batch that it would overwrite with other bytes.
    pub overwritten: Option<Range<i64>>,
}

/// The record that a log directory has lost a journal file. Only an operator removes it, and the node may be running.
#[derive(Clone, Debug)]
pub struct LostJournal {
    /// Its path.
    pub path: PathBuf,
    /// When the lost file was first fsynced, in milliseconds since the Unix epoch.
    pub since_ms: i64,
}

impl LostJournal {
    /// Returns the record of a log directory, if it has one.
    ///
    /// # Errors
    /// The directory cannot be read.
    pub fn find(root: &Path) -> Result<Option<Self>, LogError> {
        let path = root.join(LOST_JOURNAL);
        match OsDisk.modified_ms(&path) {
            Ok(since_ms) => Ok(Some(Self { path, since_ms })),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(LogError::io("stat", path)(error)),
        }
    }

    /// Removes the record.
    ///
    /// # Errors
    /// It cannot be removed.
    pub fn accept(&self) -> Result<(), LogError> {
        remove(&OsDisk, &self.path).map_err(LogError::io("remove", &self.path))
    }
}

fn remove(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    disk.remove(path)?;
    disk.sync_dir(path.parent().unwrap_or(path))
}

impl FileRepair {
    /// Returns the log directory that it changes.
    pub fn directory(&self) -> &Path {
        &self.root
    }

    fn apply_to(&self, disk: &dyn Disk) -> Result<(), LogError> {
        match &self.change {
            FileChange::AcceptLoss { dir, segments } => {
                accept_loss(disk, dir, segments).map_err(LogError::io("change", dir))
            }
            FileChange::AppendMarkers { segment, position, markers } => {
                append_markers(disk, segment, *position, markers).map_err(LogError::io("write", segment))
            }
            FileChange::Restore { backup, segment } => {
                overwrite(disk, backup, segment).map_err(LogError::io("write", segment))
            }
            FileChange::RemoveCheckpoint => {
                let path = self.root.join("checkpoint");
                remove(disk, &path).map_err(LogError::io("remove", path))
            }
        }
    }
}

fn create_dir(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    disk.create_dir_all(dir)?;
    disk.sync_dir(dir.parent().unwrap_or(dir))
}

fn accept_loss(disk: &dyn Disk, dir: &Path, segments: &[SegmentRewrite]) -> io::Result<()> {
    create_dir(disk, dir)?;
    segments.iter().try_for_each(|segment| segment.apply_to(disk, dir))?;
    disk::replace_file(disk, &dir.join(MANIFEST), ACCEPT_LOSS, true)
}

fn append_markers(disk: &dyn Disk, segment: &Path, position: u64, markers: &[u8]) -> io::Result<()> {
    let file = disk.open(segment, OpenMode::Write)?;
    file.set_len(position)?;
    file.write_all_at(markers, position)?;
    file.sync_data()
}

/// Keeps the segment's later bytes, which recovery may have written from the journal.
fn overwrite(disk: &dyn Disk, backup: &Path, segment: &Path) -> io::Result<()> {
    let dir = segment.parent().unwrap_or(segment);
    create_dir(disk, dir)?;
    let (from, to) = (OsDisk.open(backup, OpenMode::Read)?, disk.open(segment, OpenMode::Create)?);
    let (mut bytes, mut present, mut position) = (vec![0; READ_BYTES], vec![0; READ_BYTES], 0);
    while let count @ 1.. = from.read_at(&mut bytes, position)? {
        let (bytes, found) = (bytes.get(..count).unwrap_or_default(), to.read_at(&mut present, position)?);
        if present.get(..found.min(count)) != Some(bytes) {
            to.write_all_at(bytes, position)?;
        }
        position += count as u64;
    }
    to.sync_data()?;
    disk.sync_dir(dir)
}

/// Visits a file's intact batches with their positions. Returns the damage at which it stops, if any. With the segment's
/// offsets in `resume_within`, it continues after damage.
fn scan(
    path: &Path,
    resume_within: Option<Range<i64>>,
    mut visit: impl FnMut(u64, Range<i64>, &[u8]) -> io::Result<()>,
) -> Result<Option<LogError>, LogError> {
    let file = match OsDisk.open(path, OpenMode::Read) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Ok(Some(LogError::io("open", path)(error)));
        }
        file => file.map_err(LogError::io("open", path))?,
    };
    let mut scanner = Scanner::new(&*file, 0, file.len().map_err(LogError::io("stat", path))?);
    loop {
        match scanner.next_batch() {
            Ok(Some((position, batch))) => {
                let offsets = batch.header().base_offset..batch.header().next_offset();
                visit(position, offsets, batch.bytes()).map_err(LogError::io("compare", path))?;
            }
            Ok(None) => return Ok(None),
            Err(ScanFault::Bad { position, .. }) if let Some(offsets) = &resume_within => {
                scanner.skip_damage(position, offsets).map_err(|fault| fault.into_error(path))?;
            }
            Err(fault @ ScanFault::Bad { .. }) => return Ok(Some(fault.into_error(path))),
            Err(fault) => return Err(fault.into_error(path)),
        }
    }
}

impl OfflineLogs {
    /// Plans to give up the missing and corrupt batches in the sealed segments of a log. The result is `None` if it has none.
    ///
    /// # Errors
    /// The partition has no log, its files cannot be read, or the journal still covers a damaged one.
    pub fn plan_loss(&self, key: &PartitionKey) -> Result<Option<(FileRepair, LostRecords)>, OfflineError> {
        let log = self.log(key)?;
        let (segments, lost) = plan_rewrites(&log)?;
        let Some(last) = segments.last() else { return Ok(None) };
        if self.has_replayed && (log.offline().is_some() || last.base >= log.lock().segments.settled_base()) {
            return Err(OfflineError::InJournal(log.segment_path(last.base)));
        }
        let change = FileChange::AcceptLoss { dir: log.dir(), segments };
        Ok(Some((FileRepair { root: log.root().to_owned(), change }, lost)))
    }

    /// Plans to write the markers again that a log had `before` a previewed rebuild, and that the rebuild loses. Their
    /// transactions would otherwise stay open. No other replica may have records at the log's new end.
    ///
    /// # Errors
    /// The log's files cannot be read.
    pub fn plan_markers(&self, before: &PartitionLog) -> Result<Option<FileRepair>, OfflineError> {
        let Ok(log) = self.log(&before.key()) else { return Ok(None) };
        let (stored, lost) = (*log.lock().segments.stored(), log.log_end_offset()..before.log_end_offset());
        if lost.is_empty() || log.offline().is_some() || log.open_transactions(1).is_empty() {
            return Ok(None);
        }
        let segment = log.segment_path(stored.segment);
        let file = match OsDisk.open(&segment, OpenMode::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            file => file.map_err(LogError::io("open", &segment))?,
        };
        // Anything else must reach the quarantine.
        if !is_torn(&*file, stored.position).map_err(|fault| fault.into_error(&segment))? {
            return Ok(None);
        }
        let open = log.producers().into_iter().filter(|producer| producer.current_txn_start_offset >= 0);
        let open = Vec::from_iter(open.map(|producer| OpenTransaction {
            producer_id: producer.producer_id,
            epoch: producer.producer_epoch,
            offsets: producer.current_txn_start_offset..lost.start,
        }));
        let markers = encode_markers(
            before,
            &recorded_outcomes(before, lost.start)?.markers_at_end(&open, lost.start),
        )?;
        let is_needed = !markers.is_empty();
        let change = FileChange::AppendMarkers { segment, position: stored.position, markers };
        Ok(is_needed.then(|| FileRepair { root: log.root().to_owned(), change }))
    }

    /// Plans to write a backup over the segment of the same name.
    ///
    /// # Errors
    /// The partition has no log, or the backup is unreadable, corrupt or another segment.
    pub fn plan_restore(
        &self,
        key: &PartitionKey,
        backup: &Path,
    ) -> Result<(FileRepair, RestoredSegment), OfflineError> {
        let unfit = |why: String| OfflineError::Backup { path: backup.to_owned(), why };
        let base = backup.file_name().and_then(|name| parse_log_name(name.to_str()?));
        let base = base
            .ok_or_else(|| unfit(format!("it must keep the name of its segment, such as {}", log_name(0))))?;
        let (log, mut offsets) = (self.log(key)?, None::<Range<i64>>);
        let damage = scan(backup, None, |_, batch, _| {
            offsets.get_or_insert(batch.clone()).end = batch.end;
            Ok(())
        })?;
        let offsets = match (damage, offsets) {
            (Some(damage), _) => return Err(unfit(damage.to_string())),
            (None, None) => return Err(unfit("it is empty".to_owned())),
            (None, Some(offsets)) => offsets,
        };
        let segments = segments::stored_segments(&log)?.0;
        let Some(end) = segments
            .iter()
            .find(|segment| segment.base == base)
            .map(|segment| if segment.sealed { segment.end } else { i64::MAX })
        else {
            return Err(unfit(format!(
                "no segment of the log begins at offset {base}; retention or compaction has removed it, or its loss was accepted"
            )));
        };
        if offsets.end <= base || offsets.end > end {
            return Err(unfit(format!(
                "its offsets {} to {} do not fit the segment",
                offsets.start,
                offsets.end - 1
            )));
        }
        let (path, mut overwritten, mut saved) = (log.segment_path(base), None::<Range<i64>>, Vec::new());
        let file = OsDisk.open(backup, OpenMode::Read).map_err(LogError::io("open", backup))?;
        scan(&path, Some(base..end.min(log.log_end_offset())), |position, batch, bytes| {
            saved.resize(bytes.len(), 0);
            let count = file.read_at(&mut saved, position)?;
            if saved.get(..count) != bytes.get(..count) {
                overwritten.get_or_insert(batch.clone()).end = batch.end;
            }
            Ok(())
        })?;
        let change = FileChange::Restore { backup: backup.to_owned(), segment: path.clone() };
        Ok((
            FileRepair { root: log.root().to_owned(), change },
            RestoredSegment { path, offsets, overwritten },
        ))
    }

    /// Plans to rebuild all logs from their files, in each directory that has an offline one.
    pub fn plan_rebuild(&self) -> Vec<FileRepair> {
        let has_offline =
            |root: &&Path| self.logs.values().any(|log| log.offline().is_some() && log.root() == *root);
        let roots = self.paths().into_iter().filter(has_offline);
        roots.map(|root| FileRepair { root: root.to_owned(), change: FileChange::RemoveCheckpoint }).collect()
    }

    /// Returns the logs as they would be after the repairs. No file changes, and the directories stay locked.
    ///
    /// # Errors
    /// A directory cannot be read.
    pub fn preview(mut self, repairs: &[FileRepair]) -> Result<Self, OfflineError> {
        for (house, dir) in
            self.dirs.iter_mut().filter(|(_, dir)| repairs.iter().any(|one| one.root == dir.path()))
        {
            let disk = OverlayDisk::default();
            repairs
                .iter()
                .filter(|repair| repair.root == dir.path())
                .try_for_each(|repair| repair.apply_to(&disk))?;
            *house = recover(dir, Arc::new(disk))?.0;
            let replaced = Vec::from_iter(
                self.logs.extract_if(.., |_, log| log.root() == dir.path()).map(|(key, _)| key),
            );
            let found = house.partitions.all().into_iter().map(|log| (log.key(), log));
            self.logs.extend(found.filter(|(key, _)| replaced.binary_search(key).is_ok()));
        }
        Ok(self)
    }

    /// Changes the files, durably. After an interruption, the same repairs can be planned again.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn apply(self, repairs: &[FileRepair]) -> Result<(), OfflineError> {
        Ok(repairs.iter().try_for_each(|repair| repair.apply_to(&OsDisk))?)
    }
}
