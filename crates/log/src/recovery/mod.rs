//! Recovery at startup: loads the checkpoint and replays the journal after it. If the checkpoint is lost, rebuilds the
//! state from the segments.

mod reader;
mod replay;

use std::cmp::Ordering;
use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::Clock;

use crate::checkpoint::{CheckpointFile, LoadedCheckpoint};
use crate::decision::{LogCoverage, RecoveryAction, RecoveryFinding, decide};
use crate::disk::{self, Disk, OpenMode};
use crate::entry::JournalPosition;
use crate::error::LogError;
use crate::housekeeping::Housekeeping;
use crate::ids::PartitionKey;
use crate::journal::{JOURNAL, parse_journal_name, record_loss};
use crate::layout::DataDir;
use crate::listener::LogListener;
use crate::options::LogOptions;
use crate::parallel::map_chunks;
use crate::partition::record::restore_log;
use crate::partition::replay::{begins_with_hole, unknown_log};
use crate::partition::{PartitionLog, SHORT_SEGMENT, integrity, segments, truncation};
use crate::storage::DirPaths;
use crate::summary::RecoverySummary;
use replay::{JournalReplayOutcome, Replay};

/// Number of threads that fsync segments during recovery.
const FLUSHERS: usize = 8;
/// Steps that take longer than this are logged.
const LOG_AFTER: Duration = Duration::from_secs(1);

type FoundLogs = HashMap<PartitionKey, Arc<PartitionLog>>;

/// Opens and recovers the logs on disk.
pub(crate) fn open(
    dir: &DataDir,
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    options: LogOptions,
    listener: Arc<dyn LogListener>,
) -> Result<(Arc<Housekeeping>, RecoverySummary), LogError> {
    let attempt =
        |claims| recover(dir, disk.clone(), clock.clone(), options.clone(), listener.clone(), claims);
    if !options.keeps_reserve {
        return attempt(true);
    }
    let (house, summary) = match attempt(true) {
        Err(error) if error.is_full() => {
            let (house, summary) = attempt(false)?;
            let source = if let LogError::Io { source, .. } = &error { Some(source) } else { None };
            house.journal.refuse_for_space(source, &error.to_string());
            (house, summary)
        }
        opened => opened?,
    };
    house.storage.note_stored(house.partitions.all().iter().map(|log| log.size()).sum());
    house.journal.check_free_space();
    if let Err(error) = house.storage.claim_reserve().and_then(|()| house.storage.probe(1)) {
        house.journal.refuse_for_space(Some(&error), &format!("creating the reserve failed: {error}"));
    }
    if house.storage.is_full() {
        // The node writes to its metadata next.
        house.storage.release_reserve();
    }
    Ok((house, summary))
}

/// Recovers the logs. With `claims_reserve` the reserve is claimed first, so that the replay can't use it up.
/// Otherwise it is released.
fn recover(
    dir: &DataDir,
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    options: LogOptions,
    listener: Arc<dyn LogListener>,
    claims_reserve: bool,
) -> Result<(Arc<Housekeeping>, RecoverySummary), LogError> {
    let began = clock.instant();
    let root = dir.path().to_owned();
    let paths = DirPaths { root: root.clone(), linked_journal: linked_journal(&*disk, &root)? };
    let journal_dir = paths.linked_journal.clone().unwrap_or_else(|| root.join(JOURNAL));
    for folder in [&journal_dir, &root.join("partitions")] {
        if !disk.exists(folder).map_err(LogError::io("stat", folder))? {
            disk.create_dir_all(folder).map_err(LogError::io("create", folder))?;
            disk.sync_dir(&root).map_err(LogError::io("fsync", &root))?;
        }
    }
    let names = disk.list(&journal_dir).map_err(LogError::io("list", &journal_dir))?;
    let mut files: Vec<u64> = names.iter().filter_map(|n| parse_journal_name(n)).collect();
    files.sort();
    let (checkpoint, loaded) = CheckpointFile::load(&*disk, &root)?;
    let mut summary = RecoverySummary::default();
    let lost = is_lost(&loaded, &files);
    // A checkpoint may cover entries of a file that a power loss removed. If its number were reused, recovery would
    // skip that many entries of the new file.
    let covered = loaded.records.values().map(|record| record.applied.file);
    let first_file = covered.chain(files.last().copied()).fold(loaded.replay_from, u64::max) + 1;
    let house = Housekeeping::new(paths, disk, clock.clone(), options, listener, first_file, checkpoint);
    let journal = &house.journal;

    journal.spares.remove_old(&journal.dir(), &names);
    if claims_reserve {
        // A shortage is reported after the recovery.
        let _ = house.storage.claim_reserve();
    } else {
        house.storage.release_all_reserves();
    }
    let loss = journal.check_for_loss(loaded.replay_from);
    summary.lost_journals.extend(loss.map_err(LogError::io("check", &journal_dir))?);
    let has_old_files = !lost && files.first().is_some_and(|first| *first < loaded.replay_from);
    let mut partitions = FoundLogs::new();
    if !lost {
        files.retain(|f| *f >= loaded.replay_from);
        for (key, record) in loaded.records {
            partitions.insert(key, restore_log(&house.shared, key, record));
        }
    }
    flush_sources(&house, loaded.found, &files)?;
    if has_old_files {
        // A power loss may have restored only some obsolete files. If the checkpoint were lost, they would imply logs
        // that end too early. The directory is fsynced with this run's first file.
        journal.remove_before(loaded.replay_from, true);
    }
    let odd = MismatchedSegment::find(&partitions);
    let had_journal = !files.is_empty();
    let replayed = Replay::new(&house, partitions, lost, &mut summary).run(&files)?;
    let fsynced_end = journal.last_fsynced_end();
    if !lost
        && summary.lost_journals.is_empty()
        && lacks_entries(&replayed, &files, loaded.replay_from, fsynced_end)
    {
        tracing::error!(path = %journal_dir.display(), "the journal lacks entries that were fsynced, so the logs may lack records; it may be from another snapshot than the log directory");
        summary
            .lost_journals
            .push(record_loss(&*house.shared.disk, &root).map_err(LogError::io("write to", &root))?);
    }
    if fsynced_end.is_some() {
        journal.remove_fsynced_end().map_err(LogError::io("write to", &root))?;
    }
    partitions = replayed.partitions;
    if lost && (had_journal || loaded.broken || !partitions_on_disk(&house)?.is_empty()) {
        tracing::warn!(
            "checkpoint is missing or corrupt; rebuilding it from all segments, which may take a long time"
        );
        rebuild_all(&house, &mut partitions, &mut summary)?;
    }
    odd.iter().try_for_each(MismatchedSegment::settle)?;
    let mut is_short = odd.iter().any(|segment| segment.flaw == RecoveryFinding::LastSegment);
    for (key, segment) in replayed.truncated_segments.iter().filter(|_| !lost) {
        if let Some(log) = partitions.get(key).filter(|log| log.lock().usable().is_ok()) {
            is_short |= segments::leave_segment(log, *segment)?;
        }
    }
    for partition in house.partitions.changed() {
        segments::remove_leftovers(&partition)?;
    }
    if had_journal {
        settle(&house, &files)?;
    }
    summary.clean = !lost
        && loaded.clean
        && summary.lost_journals.is_empty()
        && summary.batches == 0
        && summary.cut.is_empty();
    summary.partitions = partitions.len();
    for partition in partitions.values() {
        truncation::relearn_transactions(partition)?;
        if let Some(why) = partition.offline() {
            summary.offline.push((partition.key(), why));
        }
    }
    summary.offline.sort_by_key(|o| o.0);
    house.partitions.found(partitions, partitions_on_disk(&house)?);
    // A checkpoint is needed now in three cases:
    //
    // - The journal has a torn tail, which was classified by how far this journal had been fsynced. A later journal
    //   would make that impossible, so the tail must not be read again. Until then, the new journal gets no flush
    //   marks.
    // - Batches were truncated, and a later recovery must not replay them over newer ones.
    // - There is no checkpoint. From here on even a new directory has one, so a missing checkpoint is a lost one.
    journal.note_torn(replayed.faults);
    if (replayed.faults || replayed.rolled_back || lost || is_short)
        && let Err(e) = checkpoint_after_faults(&house, &replayed.damaged)
    {
        // If the disk is full, appends are rejected until the checkpoint succeeds.
        journal.owe_checkpoint();
        tracing::warn!(error = %e, "checkpoint after recovery failed");
        if !e.is_full() {
            // Any other failure may be permanent, so it stops appends too.
            journal.poison(&format!("checkpointing the log end offsets failed: {e}"));
        }
    }
    if had_journal {
        // Spare the next recovery from replaying the same entries.
        house.shared.requests.request_checkpoint();
    }
    summary.elapsed_ms = u64::try_from(clock.instant().duration_since(began).as_millis()).unwrap_or(u64::MAX);
    for cut in &summary.cut {
        tracing::warn!(detail = %cut, "recovery skipped or truncated unreadable data");
    }
    Ok((house, summary))
}

/// Returns whether the replayed `files` lack fsynced entries from file `replay_from` on: they end before `fsynced_end`,
/// or refer to a file that is gone.
fn lacks_entries(
    replayed: &JournalReplayOutcome,
    files: &[u64],
    replay_from: u64,
    fsynced_end: Option<JournalPosition>,
) -> bool {
    fsynced_end.is_some_and(|end| end.file >= replay_from && end > replayed.end)
        || replayed.fsynced_files.range(replay_from..).any(|file| files.binary_search(file).is_err())
}

/// Returns the journal's directory, if the log directory has only a link to it.
fn linked_journal(disk: &dyn Disk, root: &Path) -> Result<Option<PathBuf>, LogError> {
    let link = root.join(JOURNAL);
    let Some(target) = disk.read_link(&link).map_err(LogError::io("read", &link))? else { return Ok(None) };
    let target = root.join(target);
    if !disk.exists(&target).map_err(LogError::io("stat", &target))? {
        let why =
            format!("it links to {}, which is missing; mount the journal's volume there", target.display());
        return Err(LogError::io("open", link)(io::Error::new(io::ErrorKind::NotFound, why)));
    }
    Ok(Some(target))
}

/// A last segment whose file length differs from the checkpoint.
struct MismatchedSegment {
    log: Arc<PartitionLog>,
    flaw: RecoveryFinding,
    /// The segment, and the log end according to the checkpoint.
    segment: i64,
    end: i64,
}

impl MismatchedSegment {
    /// Finds such segments, using only file lengths.
    fn find(partitions: &FoundLogs) -> Vec<Self> {
        let look_at = |log: &Arc<PartitionLog>| {
            let flaw = match segments::compare_length(log) {
                Ordering::Less => RecoveryFinding::LastSegment,
                Ordering::Equal => return None,
                Ordering::Greater => RecoveryFinding::MoreBytes,
            };
            let segment = log.lock().segments.stored().segment;
            Some(Self { log: log.clone(), flaw, segment, end: log.log_end_offset() })
        };
        let mut odd: Vec<Self> = partitions.values().filter_map(look_at).collect();
        odd.sort_by_key(|segment| segment.log.key());
        odd
    }

    /// Resolves the mismatch, after the journal has been replayed.
    fn settle(&self) -> Result<(), LogError> {
        let (log, end) = (&self.log, self.end);
        // Retention may have removed the segment, or a truncation shortened it, even if the log has grown again since.
        let was_truncated = log.lock().segments.were_truncated();
        let is_outside = was_truncated || log.log_start_offset() >= end || log.log_end_offset() < end;
        let extent = if is_outside { LogCoverage::Outside } else { LogCoverage::Inside };
        // A checkpoint covers only fsynced data.
        match decide(self.flaw, extent, true) {
            RecoveryAction::Keep => _ = segments::leave_segment(log, self.segment)?,
            RecoveryAction::Truncate => {
                // An interrupted recovery may have recreated the file with a hole.
                if is_outside && begins_with_hole(log, self.segment)? {
                    segments::leave_segment(log, self.segment)?;
                }
                segments::remove_leftovers(log)?;
            }
            RecoveryAction::Offline => log.take_offline(&format!(
                "{} {SHORT_SEGMENT} up to offset {end}; restore it from a backup with `chronik log restore`, accept the loss with `chronik log rebuild`, or delete the topic",
                log.segment_path(self.segment).display()
            )),
        }
        Ok(())
    }
}

/// Returns whether the checkpoint is unusable: it is missing although other data exists, or it is older than the one
/// that allowed the earlier journal files to be removed.
fn is_lost(loaded: &LoadedCheckpoint, files: &[u64]) -> bool {
    if !loaded.found {
        return true;
    }
    loaded.broken && !files.contains(&loaded.replay_from)
}

fn partitions_on_disk(house: &Housekeeping) -> Result<Vec<PartitionKey>, LogError> {
    let folder = house.shared.root.join("partitions");
    let names = house.shared.disk.list(&folder).map_err(LogError::io("list", folder))?;
    Ok(names.iter().filter_map(|name| PartitionKey::parse(name)).collect())
}

/// Fsyncs the checkpoint and the journal, which after a crash may be only in the page cache. They must be durable
/// before any truncation or append, or a power loss would keep the effect and lose the cause.
fn flush_sources(house: &Housekeeping, has_checkpoint: bool, files: &[u64]) -> Result<(), LogError> {
    let (disk, root) = (&house.shared.disk, &house.shared.root);
    let flush = |path: &Path| {
        let file = disk.open(path, OpenMode::Write).map_err(LogError::io("open", path))?;
        file.sync_data().map_err(LogError::io("fsync", path))
    };
    let flush_names = |dir: &Path| disk.sync_dir(dir).map_err(LogError::io("fsync", dir));
    if has_checkpoint {
        flush(&root.join("checkpoint"))?;
        flush_names(root)?;
    }
    if !files.is_empty() {
        files.iter().try_for_each(|file| flush(&house.journal.path(*file)))?;
        flush_names(&house.journal.dir())?;
    }
    Ok(())
}

/// Fsyncs the replayed data, so that it is as durable as the offsets claim. The journal files stay until the next
/// checkpoint.
fn settle(house: &Housekeeping, files: &[u64]) -> Result<(), LogError> {
    let dirty = house.partitions.changed();
    settle_all(&dirty, &*house.shared.clock)?;
    let progress = dirty
        .into_iter()
        .map(|p| {
            let end = p.log_end_offset();
            (p, end)
        })
        .collect();
    house.journal.note_tails(progress);
    let bytes = files.iter().filter_map(|f| house.shared.disk.file_len(&house.journal.path(*f)).ok()).sum();
    house.journal.add_replay_bytes(bytes);
    Ok(())
}

/// Fsyncs the data that only the segments hold.
fn settle_all(partitions: &[Arc<PartitionLog>], clock: &dyn Clock) -> Result<(), LogError> {
    let one = |partition: &Arc<PartitionLog>| {
        segments::flush_unsettled(partition)?;
        segments::reindex(partition)
    };
    let began = clock.instant();
    map_chunks(partitions, FLUSHERS, |some| some.iter().try_for_each(one))?;
    if clock.instant().duration_since(began) > LOG_AFTER {
        tracing::info!(
            partitions = partitions.len(),
            elapsed_ms = clock.instant().duration_since(began).as_millis(),
            "recovery fsynced partitions"
        );
    }
    Ok(())
}

/// Writes the checkpoint after a recovery that truncated data. Corrupt journal files are saved under another name for
/// inspection.
fn checkpoint_after_faults(house: &Housekeeping, damaged: &[u64]) -> Result<(), LogError> {
    for number in damaged {
        // Copy the file, because the original is needed until the checkpoint completes.
        let path = house.journal.path(*number);
        let copy = path.with_extension("damaged");
        let copied = disk::read_file(&*house.shared.disk, &path, 1 << 30)
            .and_then(|bytes| disk::replace_file(&*house.shared.disk, &copy, &bytes, false));
        match copied {
            Ok(()) => tracing::warn!(path = %copy.display(), "saved a copy of the corrupt journal file"),
            Err(e) => {
                tracing::warn!(path = %path.display(), error = %e, "failed to save a copy of the corrupt journal file")
            }
        }
    }
    house.checkpoint(false)
}

/// Rebuilds the state of all partitions from their segments.
fn rebuild_all(
    house: &Housekeeping,
    partitions: &mut FoundLogs,
    summary: &mut RecoverySummary,
) -> Result<(), LogError> {
    // The journal's batches must be in the segments first.
    for partition in partitions.values() {
        segments::spill(partition).map_err(LogError::io("write segments of", house.shared.root.clone()))?;
    }
    let known: Vec<PartitionKey> = partitions.keys().copied().collect();
    let deleted = house.partitions.deleted();
    for key in partitions_on_disk(house)? {
        if !deleted.contains(&key) {
            partitions.entry(key).or_insert_with(|| unknown_log(&house.shared, key));
        }
    }
    let all = partitions.len();
    for (done, (key, partition)) in partitions.iter().enumerate() {
        match integrity::rebuild(partition, known.contains(key)) {
            Ok(Some(truncation)) => {
                summary.quarantined.extend(truncation.is_quarantined.then_some(*key));
                summary.cut.push(truncation.description);
            }
            Ok(None) => {}
            Err(LogError::Io { source, action, path }) if source.kind() != io::ErrorKind::NotFound => {
                return Err(LogError::Io { source, action, path });
            }
            Err(e) => {
                partition.take_offline(&e.to_string());
                if !known.contains(key) {
                    integrity::find_end(partition).map_err(LogError::io("read", partition.dir()))?;
                }
            }
        }
        summary.rebuilt += 1;
        if (done + 1) % 100 == 0 {
            tracing::info!(
                done = done + 1,
                total = all,
                "recovery is rebuilding partitions from their segments"
            );
        }
    }
    Ok(())
}
