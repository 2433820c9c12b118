//! A node's log directories (`log.dirs`). Each has its own [`LogManager`], and thus its own journal and threads.
//!
//! The table in the first directory names the authoritative copy of every partition. It is durable before a new log is
//! used, so a partition whose directory is missing is never mistaken for a new one. A node that has only ever had one
//! directory has no table.

mod error;
mod identity;
mod journal_dir;
mod moves;
mod startup;
mod table;
mod table_writer;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_base::Uuid;
use chronik_base::sync::Mutex;
use chronik_files::FileError;

use crate::disk::Disk;
use crate::error::LogError;
use crate::fault::StorageFault;
use crate::housekeeping::{CleanerOptions, ScrubberOptions};
use crate::ids::PartitionKey;
use crate::layout::DataDir;
use crate::manager::LogManager;
use crate::options::PartitionOptions;
use crate::partition::PartitionLog;
use crate::storage::StorageState;
use crate::summary::LogStats;
pub use error::DirError;
pub use identity::{DirOwner, ForgottenDir, FoundDirs};
use journal_dir::JournalPlace;
pub(crate) use journal_dir::check_own_journal;
pub use moves::{LogMove, MoveError};
pub use startup::DirOptions;
use table::{DirTable, FIRST, TableEnd};

/// One log directory.
pub struct LogDir {
    id: Option<Uuid>,
    path: PathBuf,
    /// The error says why the directory could not be opened.
    manager: Result<Arc<LogManager>, String>,
    /// `journal.dir`, if its journal is there.
    journal_dir: Option<PathBuf>,
}

impl LogDir {
    /// Returns the absolute path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns `journal.dir`, if the directory's journal is there.
    pub fn journal_dir(&self) -> Option<&Path> {
        self.journal_dir.as_deref()
    }

    /// Returns the directory's logs, unless it is offline.
    pub fn manager(&self) -> Option<&Arc<LogManager>> {
        self.manager.as_ref().ok()
    }

    /// Returns whether the directory accepts writes. An offline directory counts as failed.
    pub fn state(&self) -> StorageState {
        match &self.manager {
            Ok(manager) => manager.state(),
            Err(why) => StorageState::Poisoned(why.clone()),
        }
    }

    /// Returns whether the directory accepts writes.
    pub fn is_writable(&self) -> bool {
        self.manager().is_some_and(|manager| manager.state() == StorageState::Writable)
    }

    /// Closes its logs, and removes its journal from `journal.dir`.
    fn close(&self) -> Result<(), LogError> {
        let (Some(id), Some(manager)) = (self.id, self.manager()) else { return Ok(()) };
        // A full disk may have no room for the directory that replaces the link.
        let (detaches, disk) = (self.journal_dir.is_some() && manager.shortage().is_none(), manager.disk());
        manager.close_and_then(|| {
            if detaches
                && let Err(error) = JournalPlace::read(&*disk, id, &self.path).and_then(|place| place.detach(&*disk))
            {
                tracing::warn!(%error, "failed to remove the journal from journal.dir; the next start needs the same setting");
            }
        })
    }

    /// Returns whether a copy of `log` would leave room for the directory's other logs, or the free space is unknown.
    pub fn has_room_for(&self, log: &PartitionLog) -> bool {
        self.space()
            .is_none_or(|(_, total, free)| free.saturating_sub(log.size()) > (total / 8).min(128 << 20))
    }

    /// Returns the file system's id, size and free bytes, unless they are unknown or the directory is offline.
    pub fn space(&self) -> Option<(u64, u64, u64)> {
        self.manager()?.disk().space(&self.path)
    }
}

/// Why a partition has no log that can be opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Absence {
    /// Its directory is offline, and may return with all records.
    Offline,
    /// Its directory was given up, or no longer has the log.
    Lost,
}

/// The directories that a new log should or should not be placed in, by index.
#[derive(Clone, Copy, Debug, Default)]
pub struct DirChoice<'a> {
    /// Used if it is writable and not cordoned.
    pub preferred: Option<usize>,
    /// Used only if no other directory is writable.
    pub cordoned: &'a [usize],
}

#[derive(Default)]
struct Placement {
    table: DirTable,
    /// New logs that the table on disk does not have yet.
    unpersisted: BTreeSet<PartitionKey>,
    /// Set while the table on disk lacks only `unpersisted`, so that those can be appended.
    end: Option<TableEnd>,
    /// The first directory is no longer locked, so the table must not be written.
    is_closed: bool,
    /// A write that timed out. No other may begin before it ends.
    abandoned_write: Option<chronik_base::thread::JoinHandle>,
}

/// All log directories of a node.
pub struct LogDirs {
    dirs: Vec<LogDir>,
    /// The managers of the directories that are not offline.
    managers: Vec<Arc<LogManager>>,
    disk: Arc<dyn Disk>,
    first: PathBuf,
    /// Holds the lock of `journal.dir` until the logs are closed.
    journal_dir: Mutex<Option<DataDir>>,
    /// `None` without a table. Held while the table is written, and while logs are created or deleted.
    placement: Option<Mutex<Placement>>,
    /// The target of each unfinished move, for readers that must not wait for the disk.
    targets: Mutex<BTreeMap<PartitionKey, usize>>,
}

impl LogDirs {
    /// Returns the directories in the configured order.
    pub fn all(&self) -> &[LogDir] {
        &self.dirs
    }

    /// Returns the managers of the directories that are not offline.
    #[inline]
    pub fn managers(&self) -> &[Arc<LogManager>] {
        &self.managers
    }

    /// Returns when each directory's `journal` was created, in nanoseconds since the Unix epoch, by directory id. With
    /// `journal.dir`, its `partitions` counts. It omits directories that are offline, and file systems that do not record
    /// it. Blocks on disk I/O.
    pub fn creation_times(&self) -> BTreeMap<Uuid, u128> {
        let created = |dir: &LogDir| {
            let name = if dir.journal_dir.is_some() { "partitions" } else { "journal" };
            dir.id.zip(dir.manager()?.disk().created_ns(&dir.path.join(name)))
        };
        self.dirs.iter().filter_map(created).collect()
    }

    /// Returns the ids and paths of the directories after the first that are not offline.
    pub fn other_dirs(&self) -> Vec<(Uuid, PathBuf)> {
        let online = self.dirs.iter().skip(1).filter(|dir| dir.manager().is_some());
        online.filter_map(|dir| Some((dir.id?, dir.path.clone()))).collect()
    }

    /// Returns the directory that a log is in, with its index.
    pub fn dir_of(&self, log: &PartitionLog) -> Option<(usize, &LogDir)> {
        self.dirs.iter().enumerate().find(|(_, dir)| dir.manager().is_some_and(|manager| manager.holds(log)))
    }

    fn by_id(&self, id: Uuid) -> Option<&LogDir> {
        self.dirs.iter().find(|dir| dir.id == Some(id))
    }

    fn manager(&self, id: Uuid) -> Option<&Arc<LogManager>> {
        self.by_id(id)?.manager()
    }

    /// Returns the authoritative logs.
    pub fn partitions(&self) -> Vec<Arc<PartitionLog>> {
        let placement = self.placement.as_ref().map(Mutex::lock);
        let mut all = Vec::new();
        for (id, manager) in self.dirs.iter().filter_map(|dir| dir.id.zip(dir.manager())) {
            let is_home = |log: &Arc<PartitionLog>| {
                placement.as_ref().is_none_or(|placement| placement.table.home(&log.key()) == id)
            };
            all.extend(manager.partitions().into_iter().filter(is_home));
        }
        all
    }

    /// Returns the authoritative log of a partition, unless it is new or [absent](LogDirs::absence).
    pub fn partition(&self, key: &PartitionKey) -> Option<Arc<PartitionLog>> {
        let home = self.placement.as_ref().map_or(FIRST, |placement| placement.lock().table.home(key));
        self.manager(home)?.partition(key)
    }

    /// Returns whether the partition has no log, and neither a crash nor a directory that returns can bring one back.
    pub fn is_gone(&self, key: &PartitionKey) -> bool {
        let may_have = |id| {
            let table = self.placement.as_ref().map(Mutex::lock);
            table.is_some_and(|held| held.table.home(key) == id || held.table.is_disposable(*key, id))
        };
        self.dirs.iter().all(|dir| match dir.manager() {
            Some(manager) => manager.is_gone(key),
            None => !dir.id.is_none_or(may_have),
        })
    }

    /// Returns the partitions that are placed in a directory, but have no log that can be opened.
    pub fn absent(&self) -> Vec<PartitionKey> {
        let Some(placement) = self.placement.as_ref().map(Mutex::lock) else { return Vec::new() };
        let homes = placement.table.homes();
        homes.filter(|(key, dir)| self.absence_in(key, *dir).is_some()).map(|(key, _)| key).collect()
    }

    /// Returns why a partition's log cannot be opened, or `None` if it exists or is new.
    pub fn absence(&self, key: &PartitionKey) -> Option<Absence> {
        let home = self.placement.as_ref()?.lock().table.home(key);
        self.absence_in(key, home)
    }

    fn absence_in(&self, key: &PartitionKey, home: Uuid) -> Option<Absence> {
        match self.by_id(home).map(LogDir::manager) {
            Some(None) => Some(Absence::Offline),
            Some(Some(manager)) if home == FIRST || manager.partition(key).is_some() => None,
            _ => Some(Absence::Lost),
        }
    }

    /// Returns the log of a partition, creating it if it is new. [`LogDirs::persist_new`] must follow before a new log
    /// is used.
    ///
    /// # Errors
    /// The log is [absent](LogDirs::absence), its predecessor is still being deleted, or it is new and no directory
    /// accepts writes.
    pub fn create_partition(
        &self,
        key: PartitionKey,
        options: Arc<PartitionOptions>,
        choice: DirChoice<'_>,
    ) -> Result<Arc<PartitionLog>, LogError> {
        let absent = || LogError::Storage(StorageFault::Absent);
        let mut placement = self.placement.as_ref().map(Mutex::lock);
        let home = placement.as_ref().map_or(FIRST, |placement| placement.table.home(&key));
        let manager =
            self.manager(home).filter(|_| self.absence_in(&key, home).is_none()).ok_or_else(absent)?;
        let is_in_the_way = |dir: &&Arc<LogManager>| {
            dir.is_deleting(&key) && (Arc::ptr_eq(dir, manager) || dir.state() == StorageState::Writable)
        };
        if manager.partition(&key).is_none()
            && let Some(dir) = self.managers.iter().find(is_in_the_way)
        {
            dir.request_checkpoint();
            return Err(StorageFault::Deleting.into());
        }
        let Some(placement) = placement.as_mut().filter(|_| manager.partition(&key).is_none()) else {
            return manager.create_partition(key, options);
        };
        let (id, manager) = self.choose(choice).unwrap_or((home, manager));
        let log = manager.create_partition(key, options)?;
        if placement.table.stale.contains(&(key, id)) {
            // An append cannot remove that line.
            placement.end = None;
        }
        placement.table.set_home(key, id);
        placement.unpersisted.insert(key);
        Ok(log)
    }

    /// Picks the directory for a new log: the candidate that then has the most free space for each of its logs.
    fn choose(&self, choice: DirChoice<'_>) -> Option<(Uuid, &Arc<LogManager>)> {
        let candidates = self.candidates(choice).into_iter();
        let candidates = candidates.filter_map(|(dir, free)| Some((free, dir.id?, dir.manager()?)));
        let best = candidates.min_by_key(|(free, _, manager)| {
            let logs = manager.stats().partitions;
            (Reverse(free / (logs + 1)), logs)
        });
        best.map(|(_, id, manager)| (id, manager))
    }

    /// Returns the directories that a new log may be placed in, with their free bytes. One is omitted if it is much
    /// fuller than others, both in bytes and relative to its size. Blocks on disk I/O.
    pub fn candidates(&self, choice: DirChoice<'_>) -> Vec<(&LogDir, u64)> {
        let mut usable: Vec<_> = self.dirs.iter().enumerate().filter(|(_, dir)| dir.is_writable()).collect();
        if usable.iter().any(|(at, _)| !choice.cordoned.contains(at)) {
            usable.retain(|(at, _)| !choice.cordoned.contains(at));
        }
        if usable.iter().any(|(at, _)| Some(*at) == choice.preferred) {
            usable.retain(|(at, _)| Some(*at) == choice.preferred);
        }
        let with_space = usable.into_iter().map(|(_, dir)| {
            let percent = dir.space().map(|(_, total, free)| free / (total / 100).max(1));
            (dir, self.disk.free_bytes(&dir.path).unwrap_or(0), percent)
        });
        let all: Vec<_> = with_space.collect();
        let most_bytes = all.iter().map(|(_, free, _)| *free).max().unwrap_or(0);
        let most_percent = all.iter().filter_map(|(.., percent)| *percent).max().unwrap_or(0);
        let is_near = |free: u64, most: u64| free >= most - most / 4;
        let roomy = all.into_iter().filter(|(_, free, percent)| {
            is_near(*free, most_bytes) || percent.is_some_and(|percent| is_near(percent, most_percent))
        });
        roomy.map(|(dir, free, _)| (dir, free)).collect()
    }

    /// Makes the placement of new logs durable. Blocks on disk I/O if there are any.
    ///
    /// # Errors
    /// The partitions that must not be used yet, and the cause.
    pub fn persist_new(&self) -> Result<(), (BTreeSet<PartitionKey>, String)> {
        let placement = self.placement.as_ref().map(Mutex::lock);
        let Some(mut placement) = placement.filter(|placement| !placement.unpersisted.is_empty()) else {
            return Ok(());
        };
        // The logs first: after a crash, a listed log that does not exist counts as lost.
        let homes: BTreeSet<Uuid> =
            placement.unpersisted.iter().map(|key| placement.table.home(key)).collect();
        let mut failed = None;
        for (home, manager) in homes.into_iter().filter_map(|home| Some((home, self.manager(home)?))) {
            // A log on a disk that hangs has no durable records to lose.
            if !manager.flush_if_responsive()
                && home != FIRST
                && let StorageState::Poisoned(why) = manager.state()
            {
                // These logs may not exist after the restart, so the next attempt places them elsewhere.
                let Placement { table, unpersisted, .. } = &mut *placement;
                let keys = Vec::from_iter(unpersisted.extract_if(.., |key| table.home(key) == home));
                for key in keys {
                    table.set_home(key, FIRST);
                    manager.delete_partition(&key);
                    failed.get_or_insert_with(|| (BTreeSet::new(), why.clone())).0.insert(key);
                }
            }
        }
        if let Err(error) = self.list_new(&mut placement) {
            let (keys, _) = failed.unwrap_or_default();
            return Err((&keys | &placement.unpersisted, error.to_string()));
        }
        failed.map_or(Ok(()), Err)
    }

    /// Adds the new logs to the table on disk.
    fn list_new(&self, placement: &mut Placement) -> Result<(), FileError> {
        if placement.unpersisted.is_empty() {
            return Ok(());
        }
        let end = placement.end.take().filter(|_| !placement.is_closed);
        if let Some(end) = end {
            let mut new = DirTable::default();
            placement.unpersisted.iter().for_each(|key| new.set_home(*key, placement.table.home(key)));
            placement.end = self
                .write_in_first(placement, move |disk, first| new.append(disk, first, end))
                .ok()
                .flatten();
        }
        if placement.end.is_some() {
            placement.unpersisted.clear();
            return Ok(());
        }
        self.write(placement)
    }

    /// Deletes all copies of a partition, and forgets where it was. Does not wait for the disk.
    pub fn delete_partition(&self, key: &PartitionKey) {
        let mut placement = self.placement.as_ref().map(Mutex::lock);
        if let Some(placement) = &mut placement {
            // The table on disk may keep the entry until the next write: it matters only if the partition returns.
            let home = placement.table.home(key);
            placement.table.set_home(*key, FIRST);
            placement.table.cancel(*key);
            placement.unpersisted.remove(key);
            placement.end = None;
            if self.by_id(home).is_some() {
                placement.table.stale.insert((*key, home));
            }
            self.targets.lock().remove(key);
        }
        for manager in &self.managers {
            manager.delete_partition(key);
        }
    }

    /// Deletes the files of the selected partitions that belong to no log. A power loss with `flush=os` can leave
    /// such files. Does not wait for the disk.
    pub fn delete_orphans(&self, is_selected: &dyn Fn(&PartitionKey) -> bool) {
        self.managers.iter().for_each(|manager| manager.delete_orphans(is_selected));
    }

    /// Writes the table.
    fn write(&self, placement: &mut Placement) -> Result<(), FileError> {
        if placement.is_closed {
            let source = std::io::Error::other("the log is closed");
            return Err(FileError { action: "write", path: self.first.join(error::TABLE), source });
        }
        placement
            .table
            .stale
            .retain(|(key, dir)| !self.manager(*dir).is_some_and(|manager| manager.is_gone(key)));
        // After a failure, the file may be the old or the new one.
        placement.end = None;
        let table = placement.table.clone();
        placement.end = Some(self.write_in_first(placement, move |disk, first| table.write(disk, first))??);
        placement.unpersisted.clear();
        Ok(())
    }

    /// Like [`PartitionLog::flush_log_starts`], for logs in any directories.
    pub fn flush_log_starts(mut logs: Vec<Arc<PartitionLog>>) -> Vec<PartitionKey> {
        logs.sort_by(|a, b| a.shared().root.cmp(&b.shared().root));
        let by_dir = logs.chunk_by(|a, b| Arc::ptr_eq(a.shared(), b.shared()));
        by_dir.flat_map(PartitionLog::flush_log_starts).collect()
    }

    /// Returns the statistics of all directories together.
    pub fn stats(&self) -> LogStats {
        let all: Vec<LogStats> = self.managers.iter().map(|manager| manager.stats()).collect();
        let sum = |field: fn(&LogStats) -> u64| all.iter().map(field).fold(0, u64::saturating_add);
        LogStats {
            appended_bytes: sum(|stats| stats.appended_bytes),
            journal_bytes: sum(|stats| stats.journal_bytes),
            segment_bytes: sum(|stats| stats.segment_bytes),
            checkpoint_bytes: sum(|stats| stats.checkpoint_bytes),
            groups: sum(|stats| stats.groups),
            flushes: sum(|stats| stats.flushes),
            flush_us: sum(|stats| stats.flush_us),
            queued_bytes: sum(|stats| stats.queued_bytes),
            memory_bytes: sum(|stats| stats.memory_bytes),
            checkpoints: sum(|stats| stats.checkpoints),
            producer_ids: sum(|stats| stats.producer_ids),
            producer_id_rejections: sum(|stats| stats.producer_id_rejections),
            partitions: sum(|stats| stats.partitions),
            uncleanable: sum(|stats| stats.uncleanable),
            scrubbed_bytes: sum(|stats| stats.scrubbed_bytes),
            scrub_damaged_ranges: sum(|stats| stats.scrub_damaged_ranges),
            flush_us_max: all.iter().map(|stats| stats.flush_us_max).max().unwrap_or(0),
            // A pass of the node is complete once every directory has had one.
            scrub_passes: all.iter().map(|stats| stats.scrub_passes).min().unwrap_or(0),
        }
    }

    /// Sets the node's limit on producer ids, of which each directory gets an equal part. See
    /// [`LogManager::set_max_producer_ids`].
    pub fn set_max_producer_ids(&self, limit: u64, percent: usize) {
        let each = limit.div_ceil(self.managers.len() as u64);
        self.managers.iter().for_each(|manager| manager.set_max_producer_ids(each, percent));
    }

    /// Sets the cleaner's options. Each directory gets an equal part of its memory and rate.
    pub fn set_cleaner(&self, options: &CleanerOptions) {
        let dirs = self.managers.len();
        for manager in &self.managers {
            manager.set_cleaner(CleanerOptions {
                dedupe_buffer_bytes: options.dedupe_buffer_bytes / dirs,
                io_bytes_per_second: options.io_bytes_per_second / dirs as f64,
                ..*options
            });
        }
    }

    /// Sets the scrubber's options. Each directory gets an equal part of its rate.
    pub fn set_scrubber(&self, options: &ScrubberOptions) {
        let io_bytes_per_second = options.io_bytes_per_second.div_ceil(self.managers.len() as u64);
        for manager in &self.managers {
            manager.set_scrubber(ScrubberOptions { io_bytes_per_second, ..*options });
        }
    }

    /// Closes every directory: see [`LogManager::close`].
    ///
    /// # Errors
    /// The first failure.
    pub fn close(&self) -> Result<(), LogError> {
        if let Some(placement) = &self.placement {
            let mut placement = placement.lock();
            placement.is_closed = true;
            // The copy of an unfinished move begins again anyway, so one that remains shows that the table is outdated.
            placement.table.futures.iter().for_each(|(key, dir)| self.delete_copy(*key, *dir));
        }
        // A stalled directory may never close.
        let mut dirs = Vec::from_iter(&self.dirs);
        dirs.sort_by_cached_key(|dir| dir.manager().is_some_and(|manager| manager.is_stalled()));
        let closed = dirs.iter().map(|dir| dir.close()).fold(Ok(()), Result::and);
        drop(self.journal_dir.lock().take());
        closed
    }
}
