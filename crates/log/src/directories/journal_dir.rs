//! `journal.dir`: the journals of a node's log directories, on a volume of their own.
//!
//! While a node runs, and after a crash, `journal` in each log directory is a symbolic link to a directory on that
//! volume. Earlier releases follow it too. Each start gives that directory a new name, so a link never leads to the
//! journal of another run. A clean shutdown removes both, and leaves the log directory self-contained.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use chronik_base::Uuid;

use super::error::DirError;
use super::table::FIRST;
use crate::disk::{self, Disk};
use crate::error::LogError;
use crate::journal::{FSYNCED_END, JOURNAL, record_loss};

/// The link to the journal's new name, while that is changed.
const NEXT_LINK: &str = "journal.next";
/// In a log directory, the id and the path of the volume that it last used, and its own path at that time.
const RECORD: &str = "journal.txt";
/// On the volume, its id. An empty mount point has none.
const VOLUME_ID: &str = "volume.txt";

/// The volume of `journal.dir`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct JournalVolume {
    id: Uuid,
    path: PathBuf,
}

/// What a log directory knows about the place of its journal.
pub(super) struct JournalPlace {
    dir: Uuid,
    root: PathBuf,
    last_volume: Option<JournalVolume>,
    last_root: Option<PathBuf>,
    /// The targets of the link, and of its successor.
    target: Option<PathBuf>,
    next_target: Option<PathBuf>,
}

/// Returns the log directory's id in the name of a journal, or `None` for any other name.
fn owner_of(journal: &Path) -> Option<Uuid> {
    let (dir, run) = journal.file_name()?.to_str()?.split_once('.')?;
    Uuid::from_hex(run).and(Uuid::from_hex(dir))
}

fn read_text(disk: &dyn Disk, path: &Path) -> Result<String, LogError> {
    match disk::read_file(disk, path, 16 << 10) {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
        Err(error) => Err(LogError::io("read", path)(error)),
    }
}

fn write_text(disk: &dyn Disk, path: &Path, text: &str) -> Result<(), LogError> {
    disk::replace_file(disk, path, text.as_bytes(), true).map_err(LogError::io("write", path))
}

fn sync(disk: &dyn Disk, dir: &Path) -> Result<(), LogError> {
    disk.sync_dir(dir).map_err(LogError::io("fsync", dir))
}

/// Removes a directory, or a link without its target.
fn remove(disk: &dyn Disk, path: &Path) -> Result<(), LogError> {
    disk.remove_dir_all(path).map_err(LogError::io("remove", path))
}

fn list(disk: &dyn Disk, dir: &Path) -> Result<Vec<String>, LogError> {
    disk.list(dir).map_err(LogError::io("list", dir))
}

fn volume_id(disk: &dyn Disk, volume: &Path) -> Result<Option<Uuid>, LogError> {
    Ok(read_text(disk, &volume.join(VOLUME_ID))?.trim().parse().ok())
}

/// Returns whether a journal has nothing that recovery would read.
fn is_unused(disk: &dyn Disk, journal: &Path) -> Result<bool, LogError> {
    Ok(list(disk, journal)?.iter().all(|name| name.ends_with(".spare") || name.ends_with(".damaged")))
}

impl JournalVolume {
    /// Checks that `path` has the journal of each of `places` that needs one, and no other. Gives a new volume its id.
    /// The first place is that of the first log directory.
    pub(super) fn open(
        disk: &dyn Disk,
        path: Option<&Path>,
        places: &[&JournalPlace],
        new_id: &dyn Fn() -> Uuid,
    ) -> Result<Option<Self>, DirError> {
        let first = || places.first().map(|place| place.root.clone()).unwrap_or_default();
        let id = path.map(|path| volume_id(disk, path)).transpose()?.flatten();
        let mut linked = Vec::new();
        for place in places {
            let (log_dir, journal) = (place.root.clone(), path.map(|path| place.find(disk, path)));
            let journal = journal.transpose()?.flatten();
            place.check_unshared(disk, journal.as_deref())?;
            match (journal, place.volume_path()) {
                (Some(journal), _) => linked.push(journal),
                (None, Some(volume)) if place.is_missing(disk, volume)? && Some(volume) == path => {
                    let (volume, first) = (volume.to_owned(), first());
                    return Err(match place.target {
                        Some(_) => DirError::MissingJournal { log_dir, volume, first },
                        None => DirError::MissingVolume { volume, first },
                    });
                }
                (None, Some(volume)) if place.target.is_some() => {
                    let volume = volume.to_owned();
                    return Err(DirError::JournalElsewhere { log_dir, volume, first: first() });
                }
                (None, _) => {}
            }
        }
        let Some(path) = path else { return Ok(None) };
        for journal in list(disk, path)?.iter().map(|name| path.join(name)) {
            let Some(owner) = owner_of(&journal).filter(|_| !linked.contains(&journal)) else { continue };
            // The others belong to log directories that are offline, or were given up.
            let log_dir = places.iter().find(|place| place.dir == owner).map(|place| place.root.clone());
            if let Some(log_dir) = log_dir
                && !is_unused(disk, &journal)?
            {
                return Err(DirError::ForeignJournal { journal, log_dir });
            }
        }
        let volume = Self { id: id.unwrap_or_else(new_id), path: path.to_owned() };
        if id.is_none() {
            write_text(disk, &path.join(VOLUME_ID), &format!("{}\n", volume.id))?;
        }
        // An interrupted start may have left its changes in the page cache.
        sync(disk, path)?;
        Ok(Some(volume))
    }
}

impl JournalPlace {
    /// Reads the place of the log directory with the id `dir`.
    pub(super) fn read(disk: &dyn Disk, dir: Uuid, root: &Path) -> Result<Self, LogError> {
        let text = read_text(disk, &root.join(RECORD))?;
        let value = |name: &str| text.lines().find_map(|line| line.strip_prefix(name));
        let volume =
            || Some(JournalVolume { id: value("volume ")?.parse().ok()?, path: value("path ")?.into() });
        let target = |name: &str| {
            let target = disk.read_link(&root.join(name)).map_err(LogError::io("read", root.join(name)))?;
            // An operator's own link is only followed.
            Ok::<_, LogError>(target.filter(|target| owner_of(target).is_some()))
        };
        let (target, next_target) = (target(JOURNAL)?, target(NEXT_LINK)?);
        let last_root = value("directory ").map(PathBuf::from);
        Ok(Self { dir, root: root.to_owned(), last_volume: volume(), last_root, target, next_target })
    }

    /// Fails if this is a copy of a log directory that still needs `journal`, which by default is the linked one.
    fn check_unshared(&self, disk: &dyn Disk, journal: Option<&Path>) -> Result<(), DirError> {
        let Some(journal) = journal.or(self.target.as_deref()) else { return Ok(()) };
        let Some(original) = self.last_root.as_ref().filter(|last| **last != self.root) else {
            return Ok(());
        };
        // Two paths may lead to one directory.
        let is_other = disk.created_ns(original) != disk.created_ns(&self.root);
        if is_other
            && disk.read_link(&original.join(JOURNAL)).is_ok_and(|link| link.as_deref() == Some(journal))
        {
            let (log_dir, original, journal) = (self.root.clone(), original.clone(), journal.to_owned());
            return Err(DirError::SharedJournal { log_dir, original, journal });
        }
        Ok(())
    }

    /// Returns the `journal.dir` of the last run.
    fn volume_path(&self) -> Option<&Path> {
        let linked = self.target.as_deref().and_then(Path::parent);
        linked.or(self.last_volume.as_ref().map(|volume| volume.path.as_path()))
    }

    /// Returns the linked journal, if `volume` has it. The volume may be mounted elsewhere than in the last run.
    fn find(&self, disk: &dyn Disk, volume: &Path) -> Result<Option<PathBuf>, LogError> {
        let targets = self.target.iter().flat_map(|target| [target].into_iter().chain(&self.next_target));
        for journal in targets.filter_map(|target| Some(volume.join(target.file_name()?))) {
            if disk.exists(&journal).map_err(LogError::io("stat", &journal))? {
                return Ok(Some(journal));
            }
        }
        Ok(None)
    }

    /// Returns whether the directory `volume` is not what the last run left there.
    fn is_missing(&self, disk: &dyn Disk, volume: &Path) -> Result<bool, LogError> {
        match &self.target {
            Some(_) => Ok(self.find(disk, volume)?.is_none()),
            None => Ok(volume_id(disk, volume)? != self.last_volume.as_ref().map(|volume| volume.id)),
        }
    }

    /// Puts the journal on `volume`, under a name with `run`. Returns whether it is there.
    pub(super) fn attach(
        &self,
        disk: &dyn Disk,
        volume: Option<&JournalVolume>,
        run: Uuid,
    ) -> Result<bool, LogError> {
        let (link, record) = (self.root.join(JOURNAL), self.root.join(RECORD));
        let Some(volume) = volume else {
            if self.last_volume.is_some() {
                disk.remove(&record).map_err(LogError::io("remove", record))?;
            }
            return Ok(false);
        };
        if self.target.is_none() && !is_unused(disk, &link)? {
            tracing::warn!(path = %link.display(), "the journal has files of the last run, so it stays in place; journal.dir takes effect after the next clean shutdown");
            return Ok(false);
        }
        if self.last_volume.as_ref() != Some(volume) || self.last_root.as_ref() != Some(&self.root) {
            let (path, root) = (volume.path.display(), self.root.display());
            write_text(disk, &record, &format!("volume {}\npath {path}\ndirectory {root}\n", volume.id))?;
        }
        let mut journal = volume.path.join(format!("{}.{}", self.dir.to_hex(), run.to_hex()));
        match self.find(disk, &volume.path)? {
            Some(found) => match self.rename(disk, &found, &journal, &volume.path) {
                // A full disk must not prevent startup.
                Err(error)
                    if error.is_full()
                        && self.target.as_ref() == Some(&found)
                        && disk.exists(&found).unwrap_or(false) =>
                {
                    journal = found;
                }
                renamed => renamed?,
            },
            None => {
                disk.create_dir_all(&journal).map_err(LogError::io("create", &journal))?;
                sync(disk, &volume.path)?;
                self.keep_damaged_files(disk, &link)?;
                remove(disk, &link)?;
                disk.symlink(&journal, &link).map_err(LogError::io("create", &link))?;
            }
        }
        sync(disk, &self.root)?;
        remove(disk, &self.root.join(NEXT_LINK))?;
        tracing::info!(path = %self.root.display(), journal = %journal.display(), "the journal is in journal.dir");
        Ok(true)
    }

    /// Renames the linked journal. Wherever that is interrupted, one of the two links has its name.
    fn rename(&self, disk: &dyn Disk, from: &Path, to: &Path, volume: &Path) -> Result<(), LogError> {
        if self.target.as_deref() != Some(from) {
            self.replace_link(disk, JOURNAL, from)?;
        }
        // Until then, the successor may be the only durable link to this name.
        sync(disk, &self.root)?;
        self.replace_link(disk, NEXT_LINK, to)?;
        sync(disk, &self.root)?;
        disk.rename(from, to).map_err(LogError::io("rename", from))?;
        sync(disk, volume)?;
        self.replace_link(disk, JOURNAL, to)
    }

    fn replace_link(&self, disk: &dyn Disk, name: &str, target: &Path) -> Result<(), LogError> {
        let (link, new) = (self.root.join(name), self.root.join("journal.tmp"));
        remove(disk, &new)?;
        disk.symlink(target, &new)
            .and_then(|()| disk.rename(&new, &link))
            .map_err(LogError::io("create", link))
    }

    /// Saves the copies of corrupt files in the log directory, because `journal` is about to be removed.
    fn keep_damaged_files(&self, disk: &dyn Disk, journal: &Path) -> Result<(), LogError> {
        for name in list(disk, journal)?.iter().filter(|name| name.ends_with(".damaged")) {
            let kept = self.root.join(name);
            disk.remove(&kept)
                .and_then(|()| disk.link(&journal.join(name), &kept))
                .map_err(LogError::io("create", kept))?;
        }
        Ok(())
    }

    /// Removes the linked journal, which a clean shutdown has emptied.
    pub(super) fn detach(&self, disk: &dyn Disk) -> Result<(), LogError> {
        let Some(journal) = &self.target else { return Ok(()) };
        if !disk.exists(journal).map_err(LogError::io("stat", journal))? {
            return self.unlink(disk);
        }
        if !is_unused(disk, journal)? {
            return Ok(());
        }
        // Files that a power loss restored would look like another run's.
        sync(disk, journal)?;
        self.keep_damaged_files(disk, journal)?;
        self.unlink(disk)?;
        remove(disk, journal)
    }

    /// Replaces the link with an empty directory.
    fn unlink(&self, disk: &dyn Disk) -> Result<(), LogError> {
        let link = self.root.join(JOURNAL);
        remove(disk, &self.root.join(NEXT_LINK))?;
        let end = self.root.join(FSYNCED_END);
        disk.remove(&end).map_err(LogError::io("remove", end))?;
        remove(disk, &link)?;
        disk.create_dir_all(&link).map_err(LogError::io("create", link))?;
        sync(disk, &self.root)
    }
}

/// Fails if the log directory `root` is a copy that links to the journal of its original.
pub(crate) fn check_own_journal(disk: &dyn Disk, root: &Path) -> Result<(), DirError> {
    JournalPlace::read(disk, FIRST, &std::path::absolute(root).map_err(LogError::io("open", root))?)?
        .check_unshared(disk, None)
}

/// Returns the `journal.dir` that a log directory last used, unless it was given up.
pub(super) fn last_volume_path(disk: &dyn Disk, root: &Path) -> Result<Option<PathBuf>, LogError> {
    Ok(JournalPlace::read(disk, FIRST, root)?.volume_path().map(Path::to_owned))
}

/// Gives up the `journal.dir` at `volume`, for the log directories `roots` of a stopped node. Returns whether one of
/// them needed its journal, or `None` if none has used that path.
pub(super) fn forget_volume(
    disk: &dyn Disk,
    volume: &Path,
    roots: &[PathBuf],
) -> Result<Option<bool>, DirError> {
    let (mut is_known, mut forgotten) = (false, None);
    for root in roots {
        let place = JournalPlace::read(disk, FIRST, root)?;
        if place.volume_path() != Some(volume) {
            continue;
        }
        is_known = true;
        if !place.is_missing(disk, volume)? {
            continue;
        }
        if place.target.is_some() {
            record_loss(disk, root).map_err(LogError::io("write to", root))?;
            place.unlink(disk)?;
            // The command may run as root.
            let (owner, journal) = (std::fs::metadata(root), root.join(JOURNAL));
            let _ = owner
                .and_then(|owner| std::os::unix::fs::lchown(journal, Some(owner.uid()), Some(owner.gid())));
        }
        let record = root.join(RECORD);
        disk.remove(&record).map_err(LogError::io("remove", record))?;
        sync(disk, root)?;
        forgotten = Some(forgotten == Some(true) || place.target.is_some());
    }
    if is_known && forgotten.is_none() {
        let why = "it is present. To stop using it, shut the node down cleanly, and remove journal.dir from its settings";
        return Err(DirError::NotForgotten(volume.to_owned(), why.to_owned()));
    }
    Ok(forgotten)
}
