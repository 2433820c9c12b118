//! Matches the configured paths with the node's directories by their ids (KIP-858), before any log is opened.

use std::io::ErrorKind;
use std::path::{Component, Path, PathBuf};

use chronik_base::{NodeId, Uuid};

use super::error::{DirError, TABLE};
use super::journal_dir::{forget_volume, last_volume_path};
use super::table::{DirTable, KnownDir};
use crate::disk::{self, Disk, OsDisk};
use crate::layout::{DataDir, LayoutError};

/// The identity of a directory other than the first, which has `node.toml`.
const IDENTITY: &str = "directory.txt";
/// The maximum number of log directories. Each has its own threads.
const DIRS_MAX: usize = 64;
/// The maximum length of a chain of symbolic links that is followed.
const LINKS_MAX: u32 = 4;

/// The node that directories belong to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DirOwner {
    /// The node id.
    pub node: NodeId,
    /// The cluster id, or zero if the node does not know it yet.
    pub cluster: Uuid,
}

/// A configured directory other than the first.
#[derive(Debug)]
pub(super) struct FoundDir {
    pub(super) path: PathBuf,
    /// `None` for a new directory.
    pub(super) id: Option<Uuid>,
    /// The owner in its identity file.
    owner: Option<DirOwner>,
    /// The lock, or why the directory is offline.
    pub(super) locked: Result<DataDir, String>,
}

/// A path, the id of its directory unless that is new, and its owner or why it is offline.
type SeenDir = (PathBuf, Option<Uuid>, Result<Option<DirOwner>, String>);

/// A node's log directories, checked and locked.
#[derive(Debug)]
pub struct FoundDirs {
    pub(super) first: DataDir,
    pub(super) others: Vec<FoundDir>,
    /// `None` if the node has never had several directories.
    pub(super) table: Option<DirTable>,
    /// `journal.dir`.
    pub(super) journal_dir: Option<DataDir>,
}

/// The errors of a path that no retry can use.
const WRONG_PATH: [ErrorKind; 5] = [
    ErrorKind::PermissionDenied,
    ErrorKind::ReadOnlyFilesystem,
    ErrorKind::NotADirectory,
    ErrorKind::AlreadyExists,
    ErrorKind::InvalidFilename,
];

/// What [`FoundDirs::forget`] has given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ForgottenDir {
    /// A log directory, with this many replicas.
    Logs(usize),
    /// `journal.dir`.
    Journal {
        /// Whether recovery needed it, because the node had not shut down cleanly.
        was_needed: bool,
    },
}

impl From<DataDir> for FoundDirs {
    /// Wraps the directory of a node that has never had another.
    fn from(first: DataDir) -> Self {
        Self { first, others: Vec::new(), table: None, journal_dir: None }
    }
}

impl FoundDirs {
    /// Returns where a node last found the log directories after `first`. Takes no lock.
    ///
    /// # Errors
    /// Their table is unreadable.
    pub fn last_paths(first: &Path) -> Result<Vec<PathBuf>, DirError> {
        let dirs = DirTable::read(&OsDisk, first)?.map(|table| table.dirs).unwrap_or_default();
        Ok(dirs.into_iter().map(|dir| dir.path).collect())
    }

    /// Checks the configured paths, the first included, before anything is written to them.
    ///
    /// # Errors
    /// Paths are repeated or nested, or the first is not a first directory.
    pub fn check_paths(paths: &[PathBuf]) -> Result<(), DirError> {
        if paths.len() > DIRS_MAX {
            return Err(DirError::Invalid(format!(
                "{} directories exceed the limit of {DIRS_MAX}",
                paths.len()
            )));
        }
        let resolved: Vec<_> = paths.iter().map(|path| (path.display(), resolve(path, LINKS_MAX))).collect();
        for (at, (name, path)) in resolved.iter().enumerate() {
            if paths.len() > 1 && name.to_string().contains(['\n', '\r']) {
                return Err(DirError::Invalid(format!("{path:?} contains a line break")));
            }
            for (_, (other_name, other)) in resolved.iter().enumerate().filter(|(other, _)| *other != at) {
                if path.starts_with(other) {
                    let relation = if path == other { "the same directory as" } else { "inside" };
                    return Err(DirError::Invalid(format!(
                        "{name} is {relation} {other_name}; remove one of them"
                    )));
                }
            }
        }
        match paths.first() {
            Some(first) if first.join(IDENTITY).exists() => Err(DirError::NotFirst(first.clone())),
            _ => Ok(()),
        }
    }

    /// Checks `journal.dir` against the paths of all log directories, creates it if necessary, and locks it.
    ///
    /// # Errors
    /// It overlaps a log directory, is in use, or cannot be written.
    pub fn lock_journal_dir(path: &Path, log_dirs: &[PathBuf]) -> Result<DataDir, DirError> {
        let invalid = |why: String| Err(DirError::InvalidJournalDir(format!("{path:?} {why}")));
        if path.to_string_lossy().contains(['\n', '\r']) {
            return invalid("contains a line break".to_owned());
        }
        // Otherwise a list, as in `log.dirs`, would become one new path on whichever volume has its parent.
        if path.to_string_lossy().contains(",/") && !path.is_dir() {
            return invalid("is a list, but one directory serves all log directories".to_owned());
        }
        let own = resolve(path, LINKS_MAX);
        for (log_dir, other) in log_dirs.iter().map(|dir| (dir.display(), resolve(dir, LINKS_MAX))) {
            if own.starts_with(&other)
                || other.starts_with(&own)
                || absolute(path).starts_with(other.join("journal"))
            {
                return invalid(format!("overlaps log directory {log_dir}"));
            }
        }
        match ["partitions", "node.toml", "meta.properties"].iter().find(|name| path.join(name).exists()) {
            Some(name) => invalid(format!("contains `{name}`, so it is the log directory of a node")),
            None => DataDir::open_journal_dir(absolute(path)).map_err(|error| match error {
                LayoutError::Io { action, path, source } if WRONG_PATH.contains(&source.kind()) => {
                    DirError::UnusableJournalDir { action, path, source }
                }
                error => error.into(),
            }),
        }
    }

    /// Puts the journals into a locked `journal.dir`, whose path is absolute.
    #[must_use]
    pub fn with_journal_dir(self, journal_dir: Option<DataDir>) -> Self {
        Self { journal_dir, ..self }
    }

    /// Returns whether `first` lists replicas in other directories.
    pub fn has_other_replicas(first: &Path) -> bool {
        DirTable::read(&OsDisk, first).is_ok_and(|table| table.is_some_and(|t| t.homes().next().is_some()))
    }

    /// Identifies the directories at `paths`, and locks them with `lock`. One that is missing or unreadable is offline.
    /// `cluster` is the node's cluster id, or zero.
    ///
    /// # Errors
    /// A directory belongs to another node, is in use, or has replicas and is not among `paths`.
    pub fn find(
        first: DataDir,
        paths: &[PathBuf],
        cluster: Uuid,
        disk: &dyn Disk,
        lock: &dyn Fn(&Path) -> Result<DataDir, LayoutError>,
    ) -> Result<Self, DirError> {
        let stored = DirTable::read(disk, first.path())?;
        if stored.is_none() && paths.is_empty() {
            return Ok(first.into());
        }
        let has_table = stored.is_some();
        let mut table = stored.unwrap_or_default();
        let mut seen: Vec<SeenDir> = Vec::new();
        for path in paths.iter().map(|path| absolute(path)) {
            let foreign = |what: String| Err(DirError::Foreign { path: path.clone(), what });
            let has = |name| disk.exists(&path.join(name)).unwrap_or(false);
            if has("node.toml") {
                return Err(DirError::FirstListedLater(path));
            }
            let identity = read_identity(disk, &path);
            let Ok(Some((id, owner))) = identity else {
                seen.push((path, None, identity.map(|_| None)));
                continue;
            };
            // A directory has no cluster id until the start after its node has joined.
            let is_own = |known: &KnownDir| {
                known.id == id && [known.cluster, cluster, Uuid::ZERO].contains(&owner.cluster)
            };
            if let Some((other, ..)) = seen.iter().find(|(_, other, _)| *other == Some(id)) {
                return foreign(format!(
                    "has the same directory id as {}, so one is a copy",
                    other.display()
                ));
            } else if table.dirs.iter().any(is_own) {
                seen.push((path, Some(id), Ok(Some(owner))));
            } else if has("journal") && !has_table {
                return Err(DirError::NoTable { first: first.path().to_owned(), path });
            } else if has("journal") {
                let of = if owner.cluster.is_zero() {
                    String::new()
                } else {
                    format!(" of cluster {}", owner.cluster)
                };
                return foreign(format!(
                    "(id {id}) was written by node {}{of}, and is not listed in {}",
                    owner.node,
                    first.path().join(TABLE).display()
                ));
            } else {
                // A start was interrupted before it listed the directory.
                seen.push((path, None, Ok(None)));
            }
        }
        let mut missing = table.dirs.clone();
        missing.retain(|known| seen.iter().all(|(_, id, _)| *id != Some(known.id)));
        for known in missing {
            // An empty mount point must not be taken for a new directory.
            if let Some((_, id, state)) =
                seen.iter_mut().find(|(path, id, _)| id.is_none() && *path == known.path)
            {
                *id = Some(known.id);
                if disk.exists(&known.path.join("journal")).unwrap_or(false) {
                    let why = state
                        .as_ref()
                        .err()
                        .cloned()
                        .unwrap_or_else(|| format!("it has data, but no {IDENTITY}"));
                    *state = Err(format!(
                        "{why}; if this is the right disk, write the two lines `directory {}` and `cluster {}` to that file",
                        known.id, known.cluster
                    ));
                } else if state.is_ok() {
                    *state = Err(format!("it has no {IDENTITY}, so its disk is not mounted or was replaced"));
                }
                continue;
            }
            match table.homes().filter(|(_, dir)| *dir == known.id).count() {
                0 => table.forget(known.id),
                replicas => {
                    return Err(DirError::Removed {
                        path: known.path,
                        replicas,
                        first: first.path().to_owned(),
                    });
                }
            }
        }
        let mut others = Vec::new();
        for (path, id, state) in seen {
            let has = |name: &&str| disk.exists(&path.join(name)).unwrap_or(false);
            if id.is_none()
                && state.is_ok()
                && let Some(name) = ["meta.properties", "journal", "partitions"].into_iter().find(has)
            {
                let what = format!(
                    "contains `{name}` but no {IDENTITY}, so it has the data of Apache Kafka or of another node"
                );
                return Err(DirError::Foreign { path, what });
            }
            let owner = state.clone().ok().flatten();
            let locked = match state.map(|_| lock(&path)) {
                Ok(Ok(locked)) => Ok(locked),
                Ok(Err(error @ LayoutError::Io { .. })) => Err(error.to_string()),
                Ok(Err(error)) => return Err(error.into()),
                Err(why) => Err(why),
            };
            others.push(FoundDir { path, id, owner, locked });
        }
        Ok(Self { first, others, table: Some(table), journal_dir: None })
    }

    /// Like [`FoundDirs::find`], for inspection. Without `paths`, the directories are where the node last found them.
    pub(crate) fn look(first: DataDir, paths: &[PathBuf]) -> Result<Self, DirError> {
        let known = DirTable::read(&OsDisk, first.path())?.unwrap_or_default().dirs;
        let recorded: Vec<PathBuf> = known.into_iter().map(|known| known.path).collect();
        let paths = if paths.is_empty() { &recorded } else { paths };
        Self::find(first, paths, Uuid::ZERO, &OsDisk, &|path| DataDir::look(path))
    }

    /// Returns the first directory's path.
    pub fn first_path(&self) -> &Path {
        self.first.path()
    }

    /// Returns the absolute paths of all directories, or none if the node has never had several.
    pub fn paths(&self) -> Vec<PathBuf> {
        let first = self.table.as_ref().map(|_| absolute(self.first.path()));
        first.into_iter().chain(self.others.iter().map(|dir| dir.path.clone())).collect()
    }

    /// Gives up a log directory of a stopped node, or its `journal.dir`.
    ///
    /// # Errors
    /// The node has no such directory, it is present and needed, or the log directories cannot be written.
    pub fn forget(first: &DataDir, path: &Path) -> Result<ForgottenDir, DirError> {
        let mut table = DirTable::read(&OsDisk, first.path())?.unwrap_or_default();
        let others = table.dirs.iter().map(|known| known.path.clone());
        let roots = Vec::from_iter([first.path().to_owned()].into_iter().chain(others));
        if let Some(was_needed) = forget_volume(&OsDisk, &absolute(path), &roots)? {
            return Ok(ForgottenDir::Journal { was_needed });
        }
        let Some(id) = table.dirs.iter().find(|known| known.path == absolute(path)).map(|known| known.id)
        else {
            let known: Vec<_> = table.dirs.iter().map(|known| known.path.display().to_string()).collect();
            let journal_dir = last_volume_path(&OsDisk, first.path())?;
            let why = format!(
                "the node's directories after the first are [{}], and {}",
                known.join(", "),
                journal_dir.map_or_else(
                    || "it has no journal.dir, or that is already forgotten".to_owned(),
                    |path| format!("its journal.dir is {}", path.display())
                )
            );
            return Err(DirError::NotForgotten(path.to_owned(), why));
        };
        let replicas = table.homes().filter(|(_, dir)| *dir == id).count();
        if replicas > 0
            && read_identity(&OsDisk, path).is_ok_and(|found| found.is_some_and(|(found, _)| found == id))
        {
            let why = format!(
                "it is present, and holds {replicas} of the node's replicas. To keep them, move them to another \
                 directory; to give them up, unmount, rename or empty it first"
            );
            return Err(DirError::NotForgotten(path.to_owned(), why));
        }
        table.forget(id);
        table.write(&OsDisk, first.path())?;
        Ok(ForgottenDir::Logs(replicas))
    }

    /// Writes the identities that are missing or outdated, and lists the directories in the table.
    pub(super) fn claim(&mut self, disk: &dyn Disk, owner: DirOwner, new_id: &dyn Fn() -> Uuid) {
        let Some(table) = &mut self.table else { return };
        if let Err(error) = DirTable::recover(disk, self.first.path())
            && error.kind() != ErrorKind::NotFound
        {
            tracing::warn!(file = TABLE, %error, "failed to fsync the list of log directories");
        }
        for dir in self.others.iter_mut().filter(|dir| dir.locked.is_ok()) {
            let id = dir.id.unwrap_or_else(new_id);
            if dir.owner != Some(owner) {
                let text = format!("directory {id}\nnode {}\ncluster {}\n", owner.node, owner.cluster);
                match chronik_files::replace_on(&disk, &dir.path.join(IDENTITY), text.as_bytes(), true) {
                    Ok(()) => dir.owner = Some(owner),
                    Err(error) if dir.id.is_none() => dir.locked = Err(error.to_string()),
                    // A full disk keeps its earlier identity.
                    Err(_) => {}
                }
            }
            let Some(owner) = dir.owner else { continue };
            let known = KnownDir { id, cluster: owner.cluster, path: dir.path.clone() };
            match table.dirs.iter_mut().find(|known| known.id == id) {
                Some(listed) => *listed = known,
                None => table.dirs.push(known),
            }
            dir.id = Some(id);
        }
    }
}

/// Reads a directory's id and owner. The error says why the directory is offline.
fn read_identity(disk: &dyn Disk, dir: &Path) -> Result<Option<(Uuid, DirOwner)>, String> {
    let path = dir.join(IDENTITY);
    let bytes = match disk::read_file(disk, &path, 4096) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(format!("cannot read {}: {error}", path.display())),
    };
    let text = String::from_utf8_lossy(&bytes);
    let value = |name: &str| text.lines().find_map(|line| line.strip_prefix(name));
    let parse = || {
        let (node, cluster) =
            (value("node ").unwrap_or("-1").parse().ok()?, value("cluster ")?.parse().ok()?);
        Some((value("directory ")?.parse().ok()?, DirOwner { node, cluster }))
    };
    parse().map(Some).ok_or_else(|| format!("{} is corrupt", path.display()))
}

/// Returns the path as clients see it.
pub(super) fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

/// Resolves `..` and symbolic links, also in a path that does not exist yet.
fn resolve(path: &Path, links: u32) -> PathBuf {
    let mut resolved = PathBuf::new();
    for component in absolute(path).components() {
        if component == Component::ParentDir {
            resolved.pop();
            continue;
        }
        let next = resolved.join(component);
        resolved = match (next.canonicalize(), next.read_link()) {
            (Ok(real), _) => real,
            (_, Ok(target)) if links > 0 => resolve(&resolved.join(target), links - 1),
            _ => next,
        };
    }
    resolved
}
