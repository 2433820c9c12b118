//! Opens the log directories, and removes the copies that an interrupted move or deletion left.

use std::path::Path;
use std::sync::Arc;

use chronik_base::sync::Mutex;
use chronik_base::thread;
use chronik_base::{Clock, Uuid};

use super::error::DirError;
use super::identity::{DirOwner, FoundDir, FoundDirs, absolute};
use super::journal_dir::{JournalPlace, JournalVolume};
use super::table::{DirTable, FIRST};
use super::{LogDir, LogDirs, Placement};
use crate::disk::Disk;
use crate::error::LogError;
use crate::ids::PartitionKey;
use crate::layout::DataDir;
use crate::listener::LogListener;
use crate::manager::LogManager;
use crate::options::LogOptions;
use crate::summary::RecoverySummary;

/// The inputs of [`LogDirs::open`].
pub struct DirOptions<'a> {
    /// The file system.
    pub disk: Arc<dyn Disk>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// The node's options. Each directory gets an equal share of the memory and of the open files.
    pub log: LogOptions,
    /// Receives the events of all directories.
    pub listener: Arc<dyn LogListener>,
    /// The node.
    pub owner: DirOwner,
    /// Returns a random id for a new directory.
    pub new_id: &'a dyn Fn() -> Uuid,
}

impl LogDirs {
    /// Opens and recovers all directories in parallel. One that fails is offline, unless it is the first.
    ///
    /// # Errors
    /// The first directory cannot be opened, a newer version wrote one, or they do not belong together.
    pub fn open(mut found: FoundDirs, options: DirOptions<'_>) -> Result<(Self, RecoverySummary), DirError> {
        let DirOptions { disk, clock, mut log, listener, owner, new_id } = options;
        let first = found.first.path().to_owned();
        found.claim(&*disk, owner, new_id);
        if let Some(table) = &found.table {
            if DirTable::read(&*disk, &first)?.as_ref() == Some(table) {
                // After a crash the table may be only in the page cache, and copies are about to be deleted.
                disk.sync_dir(&first).map_err(LogError::io("fsync", &first))?;
            } else {
                table.write(&*disk, &first)?;
            }
        }
        let first_place = JournalPlace::read(&*disk, FIRST, &absolute(&first))?;
        let mut all = vec![(Some(FIRST), absolute(&first), Ok((found.first, first_place)))];
        for FoundDir { id, path, locked, .. } in found.others {
            let place =
                || JournalPlace::read(&*disk, id.unwrap_or_default(), &path).map_err(|e| e.to_string());
            let placed = locked.and_then(|locked| Ok((locked, place()?)));
            all.push((id, path, placed));
        }
        let places = Vec::from_iter(all.iter().filter_map(|(.., dir)| Some(&dir.as_ref().ok()?.1)));
        let journal_dir = found.journal_dir.as_ref().map(DataDir::path);
        let volume = JournalVolume::open(&*disk, journal_dir, &places, new_id)?;
        let (online, run) = (places.len(), volume.as_ref().map(|_| new_id()).unwrap_or_default());
        log.other_dirs = online as u64 - 1;
        log.journal_memory_bytes /= online as u64;
        log.max_open_files = log.max_open_files.div_ceil(online);
        let open = |(dir, place): (DataDir, JournalPlace)| {
            let is_separate = place.attach(&*disk, volume.as_ref(), run)?;
            LogManager::open(dir, disk.clone(), clock.clone(), log.clone(), listener.clone())
                .map(|(manager, summary)| (manager, summary, is_separate))
        };
        let opened =
            thread::map_parallel("log-recovery", all, |(id, path, locked)| (id, path, locked.map(open)));
        let (mut dirs, mut summary) = (Vec::new(), RecoverySummary::default());
        for (id, path, opened) in opened {
            let journal_dir =
                journal_dir.filter(|_| matches!(opened, Ok(Ok((.., true))))).map(Path::to_owned);
            let manager = match opened {
                Ok(opened) if dirs.is_empty() => {
                    let manager;
                    (manager, summary, _) = opened?;
                    Ok(manager)
                }
                Ok(Ok((manager, recovered, _))) => {
                    summary.add(recovered);
                    Ok(manager)
                }
                Ok(Err(error @ LogError::Newer { .. })) => return Err(error.into()),
                Ok(Err(error)) => Err(error.to_string()),
                Err(why) => Err(why),
            };
            if let Err(error) = &manager {
                tracing::error!(path = %path.display(), error, "log directory is offline; starting without its replicas. Mount or repair the disk and restart, or replace it (docs/guides/disks.md)");
            }
            dirs.push(LogDir { id, path, manager, journal_dir });
        }
        let managers = dirs.iter().filter_map(LogDir::manager).cloned().collect();
        let mut opened = Self {
            dirs,
            managers,
            disk,
            first,
            journal_dir: Mutex::new(found.journal_dir),
            placement: None,
            targets: Mutex::default(),
        };
        if let Some(mut table) = found.table {
            opened.reconcile(&mut table, summary.clean)?;
            opened.publish_targets(&table);
            opened.placement = Some(Mutex::new(Placement { table, ..Placement::default() }));
        }
        Ok((opened, summary))
    }

    /// Leaves at most one copy of each partition in the directories that are online. `is_clean` means that the
    /// last run shut down cleanly.
    fn reconcile(&self, table: &mut DirTable, is_clean: bool) -> Result<(), DirError> {
        let mut unlisted = Vec::new();
        for dir in &self.dirs {
            let (Some(id), Some(manager)) = (dir.id, dir.manager()) else { continue };
            for log in manager.partitions() {
                let key = log.key();
                let is_home = table.home(&key) == id;
                // After a clean shutdown, a move's copy is not ahead of its source, unless the table is outdated.
                let source = self.manager(table.home(&key)).and_then(|home| home.partition(&key));
                if is_clean
                    && table.futures.get(&key) == Some(&id)
                    && log.offline().is_none()
                    && source.is_some_and(|source| log.log_end_offset() > source.log_end_offset())
                {
                    return Err(DirError::Conflict { path: dir.path.clone(), key });
                }
                // A log is empty until the table lists it.
                if table.is_disposable(key, id) || !is_home && log.log_end_offset() == 0 {
                    tracing::info!(partition = %key, path = %dir.path.display(), log_end_offset = log.log_end_offset(), "deleting an obsolete or incomplete copy of a log");
                    manager.delete_partition(&key);
                } else if !is_home {
                    unlisted.push((key, id, dir));
                }
            }
        }
        // The first directory is from an earlier backup than this one.
        for (key, id, dir) in unlisted {
            if self.manager(table.home(&key)).is_none_or(|home| home.partition(&key).is_some()) {
                return Err(DirError::Conflict { path: dir.path.clone(), key });
            }
            table.set_home(key, id);
        }
        for (key, target) in table.futures.clone() {
            let has_source =
                self.manager(table.home(&key)).is_some_and(|home| home.partition(&key).is_some());
            if !has_source || self.manager(target).is_none() || table.home(&key) == target {
                table.cancel(key);
                table.set_home(key, table.home(&key));
            }
        }
        Ok(())
    }
}

impl RecoverySummary {
    /// Adds the outcome in another directory.
    pub(crate) fn add(&mut self, other: Self) {
        // A new directory has had no shutdown.
        self.clean &= other.clean || other.partitions == 0;
        self.partitions += other.partitions;
        self.journal_bytes += other.journal_bytes;
        self.batches += other.batches;
        self.rebuilt += other.rebuilt;
        self.cut.extend(other.cut);
        self.quarantined.extend(other.quarantined);
        self.offline.extend(other.offline);
        self.lost_journals.extend(other.lost_journals);
        self.elapsed_ms = self.elapsed_ms.max(other.elapsed_ms);
    }
}

impl FoundDirs {
    /// Returns the partitions that are placed outside the first directory.
    pub(crate) fn listed(&self) -> Vec<PartitionKey> {
        self.table.iter().flat_map(DirTable::homes).map(|(key, _)| key).collect()
    }

    /// Returns the locked directories, each with a test for its authoritative logs, and why the others are offline.
    pub(crate) fn into_readable(self) -> (Vec<(DataDir, IsAuthoritative)>, Vec<String>) {
        let table = Arc::new(self.table.unwrap_or_default());
        let test = |id: Uuid| -> IsAuthoritative {
            let table = table.clone();
            Box::new(move |key| table.home(&key) == id && !table.is_disposable(key, id))
        };
        let (mut readable, mut offline) = (vec![(self.first, test(FIRST))], Vec::new());
        for dir in self.others {
            match (dir.locked, dir.id) {
                (Ok(locked), Some(id)) => readable.push((locked, test(id))),
                (Ok(_), None) => {}
                (Err(why), _) => {
                    offline.push(format!("log directory {} is offline: {why}", dir.path.display()))
                }
            }
        }
        (readable, offline)
    }
}

/// Whether a directory's copy of a partition is the authoritative one.
pub(crate) type IsAuthoritative = Box<dyn Fn(PartitionKey) -> bool>;
