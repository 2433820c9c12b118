//! Crash-safe handling of the files that are read at startup.
//!
//! - **Small files** are replaced atomically. [`replace`] writes a temporary file, fsyncs it, renames it and fsyncs the
//!   directory. [`read`] treats a blank file as missing, because a power loss leaves an unsynced file blank.
//! - **Metadata logs** consist of frames: [`frame`] distinguishes a torn write from corruption.
//! - **All logs** are fsynced with [`flush_data`], so that recovery never reads data that failed to reach the disk.
//! - A [`Host`] supplies the metadata layer's disk and threads, so that a simulation can replace both.

pub mod disk;
mod flush;
pub mod frame;
mod host;

use std::fmt;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

pub use flush::flush_data;
pub use host::{Host, Scheduler, Worker};

/// Suffix of temporary files.
const TEMP_SUFFIX: &str = ".new";

/// A failed file operation.
#[derive(Debug)]
pub struct FileError {
    /// The operation, such as "write", "fsync" or "rename to".
    pub action: &'static str,
    /// The file or directory.
    pub path: PathBuf,
    /// The underlying error.
    pub source: io::Error,
}

impl fmt::Display for FileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cannot {} {}: {}", self.action, self.path.display(), self.source)
    }
}

impl std::error::Error for FileError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(&self.source)
    }
}

/// The steps of [`replace`], for disks other than the operating system's.
pub trait Steps {
    /// Creates or overwrites a file, and fsyncs it if `flush` is set.
    ///
    /// # Errors
    /// Any I/O error.
    fn write(&self, path: &Path, bytes: &[u8], flush: bool) -> io::Result<()>;

    /// Renames a file, replacing any file with the new name.
    ///
    /// # Errors
    /// Any I/O error.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Fsyncs a directory, making its entries durable.
    ///
    /// # Errors
    /// Any I/O error.
    fn flush_folder(&self, folder: &Path) -> io::Result<()>;
}

/// The operating system's file system.
struct System;

impl Steps for System {
    fn write(&self, path: &Path, bytes: &[u8], flush: bool) -> io::Result<()> {
        let mut file = File::create(path)?;
        file.write_all(bytes)?;
        if flush { chronik_platform::sync_all(&file) } else { Ok(()) }
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn flush_folder(&self, folder: &Path) -> io::Result<()> {
        chronik_platform::sync_all(&File::open(folder)?)
    }
}

/// Atomically replaces `path` with a file containing `bytes`. A crash leaves either the complete old file or the
/// complete new one. With `flush`, the same holds for a power loss, and the new file is durable on return.
///
/// # Errors
/// Any I/O error. Either the old file or the new one remains.
pub fn replace(path: &Path, bytes: &[u8], flush: bool) -> Result<(), FileError> {
    replace_on(&System, path, bytes, flush)
}

/// [`replace`] on another disk.
///
/// # Errors
/// As [`replace`].
pub fn replace_on(disk: &dyn Steps, path: &Path, bytes: &[u8], flush: bool) -> Result<(), FileError> {
    let beside = beside(path);
    disk.write(&beside, bytes, flush).map_err(error("write", &beside))?;
    disk.rename(&beside, path).map_err(error("rename to", path))?;
    match folder_of(path) {
        Some(folder) if flush => disk.flush_folder(folder).map_err(error("fsync", folder)),
        _ => Ok(()),
    }
}

/// Reads a file. Returns `None` if it is missing, empty or all zeros, as a power loss can leave an unsynced file.
///
/// # Errors
/// The file exists and cannot be read.
pub fn read(path: &Path) -> Result<Option<Vec<u8>>, FileError> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes).filter(|bytes| !is_blank(bytes))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(error("read", path)(source)),
    }
}

/// Returns whether `bytes` is empty or all zeros, as a power loss can leave an unsynced file.
pub fn is_blank(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == 0)
}

/// Creates a directory and its missing parents. With `flush`, their names are durable; otherwise even fsynced files
/// inside them can be lost.
///
/// # Errors
/// Any I/O error.
pub fn make_folder(path: &Path, flush: bool) -> Result<(), FileError> {
    let missing = path.ancestors().take_while(|folder| !folder.as_os_str().is_empty() && !folder.exists());
    let missing: Vec<&Path> = missing.collect();
    fs::create_dir_all(path).map_err(error("create", path))?;
    for above in missing.into_iter().filter(|_| flush).filter_map(folder_of) {
        flush_folder(above)?;
    }
    Ok(())
}

/// Fsyncs a directory, making its entries durable.
///
/// # Errors
/// Any I/O error.
pub fn flush_folder(folder: &Path) -> Result<(), FileError> {
    System.flush_folder(folder).map_err(error("fsync", folder))
}

fn error(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> FileError {
    let path = path.to_owned();
    move |source| FileError { action, path, source }
}

fn beside(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(TEMP_SUFFIX);
    PathBuf::from(name)
}

/// Returns the parent directory, which is the working directory for a bare file name.
fn folder_of(path: &Path) -> Option<&Path> {
    path.parent().map(|folder| if folder.as_os_str().is_empty() { Path::new(".") } else { folder })
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: &[u8] = b"old content";
    const NEW: &[u8] = b"the new content";

    /// The possible states of an unsynced file after a power loss: missing, empty, zeros, or a prefix of its content.
    fn torn(bytes: &[u8]) -> Vec<Option<Vec<u8>>> {
        let mut half = bytes.to_vec();
        half[bytes.len() / 2..].fill(0);
        vec![None, Some(Vec::new()), Some(vec![0; bytes.len()]), Some(half), Some(bytes.to_vec())]
    }

    fn put(path: &Path, content: Option<&[u8]>) {
        match content {
            Some(bytes) => fs::write(path, bytes).unwrap(),
            None => drop(fs::remove_file(path)),
        }
    }

    #[test]
    fn power_loss_leaves_either_the_old_file_or_the_new_one() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        // Before the rename, the old file exists regardless of the temporary file. After it, the new file exists and
        // was already fsynced.
        for (file, seen) in [(None, None), (Some(OLD), Some(OLD)), (Some(NEW), Some(NEW))] {
            for left in torn(NEW) {
                put(&path, file);
                put(&beside(&path), left.as_deref());
                assert_eq!(read(&path).unwrap().as_deref(), seen, "{left:?} is beside");
                replace(&path, b"next", true).unwrap();
                assert_eq!(read(&path).unwrap().unwrap(), b"next", "{left:?} was beside");
                assert!(!beside(&path).exists());
            }
        }
    }

    /// Records the operations on a disk.
    #[derive(Default)]
    struct Noted(std::cell::RefCell<Vec<String>>);

    impl Steps for Noted {
        fn write(&self, path: &Path, _: &[u8], flush: bool) -> io::Result<()> {
            self.0.borrow_mut().push(format!(
                "write {}{}",
                path.display(),
                if flush { ", flush" } else { "" }
            ));
            Ok(())
        }

        fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
            self.0.borrow_mut().push(format!("rename {} to {}", from.display(), to.display()));
            Ok(())
        }

        fn flush_folder(&self, folder: &Path) -> io::Result<()> {
            self.0.borrow_mut().push(format!("flush {}", folder.display()));
            Ok(())
        }
    }

    #[test]
    fn what_is_renamed_was_flushed_and_the_name_is_flushed_after_it() {
        let disk = Noted::default();
        replace_on(&disk, Path::new("/d/f"), NEW, true).unwrap();
        assert_eq!(disk.0.take(), ["write /d/f.new, flush", "rename /d/f.new to /d/f", "flush /d"]);
        replace_on(&disk, Path::new("f"), NEW, false).unwrap();
        assert_eq!(disk.0.take(), ["write f.new", "rename f.new to f"]);
    }

    #[test]
    fn a_file_that_was_never_flushed_counts_as_missing() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        for (content, seen) in [(&b""[..], None), (&[0; 40][..], None), (&b"\0x"[..], Some(&b"\0x"[..]))] {
            fs::write(&path, content).unwrap();
            assert_eq!(read(&path).unwrap().as_deref(), seen);
        }
        let error = read(folder.path()).unwrap_err();
        assert!(error.to_string().starts_with("cannot read "), "{error}");
    }

    #[test]
    fn folders_are_made_with_those_above_them() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a/b/c");
        make_folder(&path, true).unwrap();
        make_folder(&path, true).unwrap();
        assert!(path.is_dir());
    }
}
