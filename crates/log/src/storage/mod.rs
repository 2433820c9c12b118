//! The state of the node's storage: writable, full, stalled or failed.

mod reserve;
mod space;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use chronik_base::sync::Mutex;

use crate::disk::{Disk, are_too_many_open};
use crate::monitor::DiskMonitor;
use crate::options::LogOptions;
pub(crate) use reserve::RESERVE_FILES;
use space::Space;

/// With fewer free inodes the disk counts as full. Writes resume at twice as many.
const MIN_FREE_INODES: u64 = 16;

/// The resource that a full disk has run out of.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Shortage {
    /// Free bytes.
    #[default]
    Bytes,
    /// Free inodes.
    Inodes,
    /// The quota of the node's user, group or project.
    Quota,
    /// File descriptors.
    OpenFiles,
    /// Free bytes or inodes on the journal's own volume.
    JournalSpace,
}

impl Shortage {
    /// Returns the remedy for operators.
    pub fn remedy(self) -> &'static str {
        match self {
            Shortage::Bytes => {
                "delete topics (`chronik topic delete`) or records (`chronik topic empty`), lower retention.ms or retention.bytes, or enlarge the disk"
            }
            Shortage::Inodes => {
                "delete topics (`chronik topic delete`) or records (`chronik topic empty`), or remove other files from the disk; a partition takes one inode, and each segment two"
            }
            Shortage::Quota => {
                "delete topics (`chronik topic delete`) or records (`chronik topic empty`), lower retention.ms or retention.bytes, or raise the quota"
            }
            Shortage::OpenFiles => {
                "raise the node's open file limit (`ulimit -n`), or lower max.open.files or \
                 max.connections"
            }
            Shortage::JournalSpace => "remove other files from the volume of journal.dir, or enlarge it",
        }
    }
}

impl std::fmt::Display for Shortage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Shortage::Bytes => "too few free bytes",
            Shortage::Inodes => "too few free inodes",
            Shortage::Quota => "disk quota exceeded",
            Shortage::OpenFiles => "too many open files",
            Shortage::JournalSpace => "too little free space for the journal",
        })
    }
}

/// Whether the node's storage accepts writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StorageState {
    /// Writes are accepted.
    Writable,
    /// The disk is full. Writes resume automatically once there is space.
    Full,
    /// The disk has not responded within `log.dir.io.timeout.ms`. Pending appends stay queued, and writes resume
    /// automatically once it responds.
    Stalled,
    /// A write or fsync failed, and its data may or may not be on disk. Nothing is acknowledged until the node restarts
    /// and recovers from the actual disk contents.
    Poisoned(String),
}

impl StorageState {
    /// Returns the state without its reason, as stored in [`NodeStorage::code`].
    fn code(&self) -> u8 {
        match self {
            StorageState::Writable | StorageState::Stalled => 0,
            StorageState::Full => FULL,
            StorageState::Poisoned(_) => POISONED,
        }
    }
}

const FULL: u8 = 1;
const POISONED: u8 = 2;

/// Where the files of a log directory are.
pub(crate) struct DirPaths {
    pub(crate) root: PathBuf,
    /// The journal's directory, if it is not in `root`.
    pub(crate) linked_journal: Option<PathBuf>,
}

/// The storage state, and the disk space that it depends on.
pub(crate) struct NodeStorage {
    disk: Arc<dyn Disk>,
    root: PathBuf,
    space: Space,
    /// The directory and the space of a journal that is not in `root`.
    linked_journal: Option<(PathBuf, Space)>,
    /// The number of journals that may use that space.
    journals: u64,
    monitor: Arc<DiskMonitor>,
    /// See [`LogOptions::keeps_reserve`].
    keeps_reserve: bool,
    /// Why the disk was last found full, and the details.
    shortage: Mutex<(Shortage, String)>,
    state: Mutex<StorageState>,
    /// The state's code, readable without a lock.
    code: AtomicU8,
    /// Held while the listener is notified of the state.
    notifying: Mutex<()>,
}

impl NodeStorage {
    /// Creates writable storage.
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        monitor: Arc<DiskMonitor>,
        DirPaths { root, linked_journal }: DirPaths,
        options: &LogOptions,
    ) -> Self {
        let space = Space::new(&*disk, &root);
        let linked_journal = linked_journal.map(|dir| (dir.clone(), Space::new(&*disk, &dir)));
        let state = StorageState::Writable;
        Self {
            disk,
            root,
            monitor,
            space,
            linked_journal,
            journals: options.other_dirs + 1,
            keeps_reserve: options.keeps_reserve,
            shortage: Mutex::default(),
            code: AtomicU8::new(state.code()),
            state: Mutex::new(state),
            notifying: Mutex::default(),
        }
    }

    /// Returns the journal's directory, if it is not in the log directory.
    pub(crate) fn linked_journal(&self) -> Option<&Path> {
        self.linked_journal.as_ref().map(|(dir, _)| dir.as_path())
    }

    pub(crate) fn state(&self) -> StorageState {
        match &*self.state.lock() {
            StorageState::Writable | StorageState::Full if self.monitor.is_stalled.load(Ordering::SeqCst) => {
                StorageState::Stalled
            }
            state => state.clone(),
        }
    }

    pub(crate) fn is_poisoned(&self) -> bool {
        self.code.load(Ordering::Acquire) == POISONED
    }

    pub(crate) fn is_full(&self) -> bool {
        self.code.load(Ordering::Acquire) == FULL
    }

    /// Changes the state, and calls `follow` under the same lock to update the queue. Otherwise two threads that
    /// concurrently find the disk full and free could leave the queue and the state inconsistent.
    ///
    /// Returns whether the state changed, or `None` if storage is poisoned.
    pub(crate) fn change<R>(&self, new: StorageState, follow: impl FnOnce() -> R) -> Option<(bool, R)> {
        let mut state = self.state.lock();
        if matches!(*state, StorageState::Poisoned(_)) {
            return None;
        }
        let changed = *state != new;
        self.code.store(new.code(), Ordering::Release);
        *state = new;
        Some((changed, follow()))
    }

    /// Calls `notify` with the current state. Calls are serialized, so the last one reports the latest state.
    pub(crate) fn notify(&self, notify: impl FnOnce(&StorageState)) {
        let _one_at_a_time = self.notifying.lock();
        notify(&self.state());
    }

    /// Returns the number of bytes that must stay free.
    pub(crate) fn min_free_bytes(&self) -> u64 {
        self.space.reserve()
    }

    /// Records the size of the recovered logs. It counts towards the disk's size, or each restart of a full node would
    /// lower [`NodeStorage::min_free_bytes`].
    pub(crate) fn note_stored(&self, bytes: u64) {
        let (Ok(free) | Err(free)) = self.look();
        self.space.note_capacity(free.saturating_add(bytes));
    }

    /// Returns why the disk was last found full, with details.
    pub(crate) fn shortage(&self) -> (Shortage, String) {
        self.shortage.lock().clone()
    }

    /// Records why the disk is about to count as full: because of `error`, or of too little free space.
    pub(crate) fn note_shortage(&self, error: Option<&io::Error>, cause: &str) {
        if self.is_full() {
            return;
        }
        let shortage = match error {
            Some(error) if error.kind() == io::ErrorKind::QuotaExceeded => Shortage::Quota,
            Some(error) if are_too_many_open(error) => Shortage::OpenFiles,
            _ if self.free_inodes() < MIN_FREE_INODES => Shortage::Inodes,
            _ if self.look().is_ok() && self.check_journal_space(2).is_err() => Shortage::JournalSpace,
            _ => Shortage::Bytes,
        };
        *self.shortage.lock() = (shortage, cause.to_owned());
    }

    fn free_inodes(&self) -> u64 {
        self.disk.free_inodes(&self.root).unwrap_or(u64::MAX)
    }

    /// Checks free bytes and inodes. The error names the one that is too low.
    pub(crate) fn check_free_space(&self) -> Result<(), String> {
        match (self.look(), self.free_inodes()) {
            (_, free @ ..MIN_FREE_INODES) => {
                Err(format!("{free} inodes are free, and {MIN_FREE_INODES} must stay free"))
            }
            (Err(free), _) => {
                Err(format!("{free} bytes are free, and {} must stay free", self.min_free_bytes()))
            }
            (Ok(_), _) => self.check_journal_space(2),
        }
    }

    /// Checks that the volume of a linked journal has so many halves of its minimum free space.
    fn check_journal_space(&self, halves: u64) -> Result<(), String> {
        let Some((dir, space)) = &self.linked_journal else { return Ok(()) };
        let (Ok(bytes) | Err(bytes)) = space.look(&*self.disk, dir);
        let inodes = self.disk.free_inodes(dir).unwrap_or(u64::MAX);
        for (free, unit, min) in [(bytes, "bytes", space.reserve()), (inodes, "inodes", MIN_FREE_INODES)] {
            if free < min / 2 * halves {
                return Err(format!("{free} {unit} are free in {}, and {min} must stay free", dir.display()));
            }
        }
        Ok(())
    }

    /// Returns whether a full disk has enough space again. This requires more than the minimum, or the next journal
    /// file would fill the disk again.
    pub(crate) fn has_room_to_resume(&self) -> bool {
        self.look().is_ok_and(|free| free >= self.min_free_bytes() / 2 * 3)
            && self.free_inodes() >= 2 * MIN_FREE_INODES
            && self.check_journal_space(3).is_ok()
    }

    /// Returns the bytes that may still be appended to a full disk, given that the reserve is claimed and about to be
    /// released. They are written twice, and half of the space stays for deletions.
    pub(crate) fn reserve_budget(&self) -> u64 {
        let (Ok(free) | Err(free)) = self.look();
        match self.shortage().0 {
            _ if !self.keeps_reserve => 0,
            // Free bytes do not reflect a quota.
            Shortage::Quota => self.reserve_bytes() / 4,
            _ => (free.min(self.min_free_bytes()) + self.reserve_bytes()) / 4,
        }
    }

    /// Returns the size at which the journal rolls. On a small disk the journal must leave space for the segments.
    pub(crate) fn journal_file_bytes(&self, options: &LogOptions) -> u64 {
        options.journal_segment_bytes.min(self.journal_allowance()).max(256 << 10)
    }

    /// Returns the disk space that the journal may use to make checkpoints cheaper.
    pub(crate) fn journal_allowance(&self) -> u64 {
        match &self.linked_journal {
            Some((_, space)) => space.journal_allowance() / self.journals,
            None => self.space.journal_allowance(),
        }
    }

    /// Accounts for written bytes, and checks free space if due. Returns `Some(free)` if it is below the minimum.
    pub(crate) fn wrote(&self, bytes: u64) -> Option<u64> {
        let in_journal =
            self.linked_journal.as_ref().and_then(|(dir, space)| space.wrote(&*self.disk, dir, bytes));
        self.space.wrote(&*self.disk, &self.root, bytes).or(in_journal)
    }

    /// Checks free space. Returns `Err(free)` if it is below the minimum.
    fn look(&self) -> Result<u64, u64> {
        self.space.look(&*self.disk, &self.root)
    }
}
