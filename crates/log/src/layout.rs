//! The data directory: its lock, format version and layout.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Seek, Write};
use std::path::{Path, PathBuf};

use chronik_base::DATA_FORMAT_VERSION;
use chronik_files::{FileError, Host};
use rustix::fs::{FlockOperation, flock};

/// The file that holds the format version.
const FORMAT: &str = "format";
/// The oldest format that this build can keep to. An older directory is raised to it when it is opened.
const OLDEST_WRITTEN: u32 = 3;

/// Why a data directory can't be used.
#[derive(Debug, thiserror::Error)]
pub enum LayoutError {
    /// Another process holds the lock.
    #[error("data directory {path} is in use by process {pid}; stop it, or use another --data-dir")]
    InUse {
        /// The directory.
        path: PathBuf,
        /// The process id in the lock file, or "unknown" if there is none.
        pid: String,
    },
    /// Another process holds the lock of `journal.dir`.
    #[error(
        "journal.dir {path} is in use by process {pid}; stop it, or give each node a directory of its own"
    )]
    JournalDirInUse {
        /// The directory.
        path: PathBuf,
        /// As for [`LayoutError::InUse`].
        pid: String,
    },
    /// A newer version wrote the directory.
    #[error(
        "data directory {path} has storage format {found}; this version supports formats up to \
         {DATA_FORMAT_VERSION}: use the version that wrote it, or a newer one"
    )]
    NewerFormat {
        /// The directory.
        path: PathBuf,
        /// The format found.
        found: String,
    },
    /// An I/O error.
    #[error(
        "cannot {action} {path}: {source}; check that the directory exists, is writable by this user, \
         and has free space"
    )]
    Io {
        /// The operation.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
}

/// A data directory, locked by this process until dropped.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    /// `None` if no other process can access the directory.
    _lock: Option<File>,
}

impl From<FileError> for LayoutError {
    fn from(FileError { action, path, source }: FileError) -> Self {
        LayoutError::Io { action, path, source }
    }
}

impl DataDir {
    /// The format of a new directory. It does not follow [`DATA_FORMAT_VERSION`], because the node may join a cluster
    /// whose upgrade is not finalized.
    pub const INITIAL_FORMAT: u32 = 5;

    /// Creates the directory if necessary, locks it and checks its format version. It keeps that format until
    /// [`DataDir::raise_format`].
    ///
    /// # Errors
    /// Another process holds the lock, a newer version wrote the directory, or an I/O error occurred.
    pub fn open(path: impl Into<PathBuf>) -> Result<Self, LayoutError> {
        Self::make(path.into(), true)
    }

    /// Opens a directory for data that does not outlive the process, without any fsync.
    ///
    /// # Errors
    /// As [`DataDir::open`].
    pub fn open_ephemeral(path: impl Into<PathBuf>) -> Result<Self, LayoutError> {
        Self::make(path.into(), false)
    }

    /// Locks a directory for inspection and checks its format, without modifying it.
    ///
    /// # Errors
    /// As [`DataDir::open`]; also if the directory does not exist.
    pub fn look(path: impl Into<PathBuf>) -> Result<Self, LayoutError> {
        let path = path.into();
        let lock = take_lock(&path)?;
        format_of(&Host::default(), &path)?;
        Ok(Self { path, _lock: Some(lock) })
    }

    /// Creates the directory of `journal.dir` if necessary, and locks it. Its log directories hold the format version.
    pub(crate) fn open_journal_dir(path: PathBuf) -> Result<Self, LayoutError> {
        chronik_files::make_folder(&path, true)?;
        match take_lock(&path) {
            Err(LayoutError::InUse { path, pid }) => Err(LayoutError::JournalDirInUse { path, pid }),
            lock => Ok(Self { _lock: Some(lock?), path }),
        }
    }

    fn make(path: PathBuf, flush: bool) -> Result<Self, LayoutError> {
        chronik_files::make_folder(&path, flush)?;
        let lock = take_lock(&path)?;
        Self::raise_format(&Host::default(), &path, OLDEST_WRITTEN, flush)?;
        Ok(Self { path, _lock: Some(lock) })
    }

    /// Raises the format of a directory that this process has locked to at least `needed`, and returns its format.
    /// Versions that do not support it reject the directory afterwards.
    ///
    /// # Errors
    /// The format file cannot be read or written.
    pub fn raise_format(host: &Host, path: &Path, needed: u32, flush: bool) -> Result<u32, LayoutError> {
        let stored = format_of(host, path)?;
        let format = stored.unwrap_or(Self::INITIAL_FORMAT).max(needed);
        if stored != Some(format) {
            host.replace(&path.join(FORMAT), format!("{format}\n").as_bytes(), flush)?;
            if let Some(from) = stored {
                tracing::info!(path = %path.display(), from, to = format, "raised the data format");
            }
        }
        Ok(format)
    }

    /// Reads the directory's format version.
    ///
    /// # Errors
    /// The format file cannot be read.
    pub fn format(&self) -> Result<u32, LayoutError> {
        Ok(format_of(&Host::default(), &self.path)?.unwrap_or(Self::INITIAL_FORMAT))
    }

    /// Wraps a directory on an in-memory disk, which needs no lock.
    pub fn unlocked(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into(), _lock: None }
    }

    /// Returns the directory's path.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

fn io_error(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> LayoutError {
    let path = path.to_owned();
    move |source| LayoutError::Io { action, path, source }
}

/// Takes an OS file lock, which is released however the process exits. The pid in the file is only for the error
/// message.
fn take_lock(dir: &Path) -> Result<File, LayoutError> {
    let path = dir.join("lock");
    let mut file = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(&path)
        .map_err(io_error("open", &path))?;
    match flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => {}
        Err(rustix::io::Errno::WOULDBLOCK) => {
            let mut pid = String::new();
            let _ = file.read_to_string(&mut pid);
            let pid = pid.trim();
            let pid = if pid.is_empty() { "unknown".to_owned() } else { pid.to_owned() };
            return Err(LayoutError::InUse { path: dir.to_owned(), pid });
        }
        Err(e) => return Err(io_error("lock", &path)(e.into())),
    }
    // A full disk must not prevent startup, so failing to write the pid is not an error.
    let _ =
        file.set_len(0).and_then(|()| file.rewind()).and_then(|()| writeln!(file, "{}", std::process::id()));
    Ok(file)
}

/// Reads the directory's format version. Returns `None` if the directory is new, or has format 1 and lost the file in a
/// power loss. Later formats fsync the file before anything else.
fn format_of(host: &Host, dir: &Path) -> Result<Option<u32>, LayoutError> {
    let Some(bytes) = host.read(&dir.join(FORMAT))? else { return Ok(None) };
    let text = String::from_utf8_lossy(&bytes);
    match text.trim() {
        "" => Ok(None),
        number => match number.parse() {
            Ok(version) if version <= DATA_FORMAT_VERSION => Ok(Some(version)),
            _ => Err(LayoutError::NewerFormat { path: dir.to_owned(), found: number.to_owned() }),
        },
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_second_process_gets_the_pid_of_the_lock_holder() {
        let temporary = tempfile::tempdir().unwrap();
        let path = temporary.path().join("new/data");
        let held = DataDir::open(&path).unwrap();
        let refused = DataDir::open(&path).unwrap_err();
        assert!(matches!(&refused, LayoutError::InUse { pid, .. } if *pid == std::process::id().to_string()));
        assert!(refused.to_string().contains("--data-dir"));
        drop(held);
        DataDir::open(&path).unwrap();
    }

    #[test]
    fn a_newer_format_is_refused_and_an_earlier_one_is_kept_if_it_can_be_written() {
        let temporary = tempfile::tempdir().unwrap();
        let format = temporary.path().join(FORMAT);
        // Empty, zeros or missing: the states of an unsynced file after a power loss.
        let blank = [Some(""), Some("\0\0"), Some("\n"), None].map(|left| (left, "5\n"));
        for (left, opened) in [(Some("1\n"), "3\n"), (Some("4\n"), "4\n")].into_iter().chain(blank) {
            match left {
                Some(text) => fs::write(&format, text).unwrap(),
                None => fs::remove_file(&format).unwrap(),
            }
            let before = fs::read(&format).ok();
            drop(DataDir::look(temporary.path()).unwrap());
            assert_eq!(fs::read(&format).ok(), before, "who only looks changes nothing");
            drop(DataDir::open(temporary.path()).unwrap());
            assert_eq!(fs::read_to_string(&format).unwrap(), opened, "{left:?}");
        }
        let newer = (DATA_FORMAT_VERSION + 1).to_string();
        for text in [&*newer, "x"] {
            fs::write(&format, text).unwrap();
            for refused in [DataDir::open(temporary.path()), DataDir::look(temporary.path())] {
                assert!(matches!(refused, Err(LayoutError::NewerFormat { found, .. }) if found == text));
            }
            assert_eq!(fs::read_to_string(&format).unwrap(), text);
        }
    }
}
