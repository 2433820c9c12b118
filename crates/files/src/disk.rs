//! File system abstraction. Logs and metadata use only these two traits, so tests can substitute a disk that loses
//! unsynced writes, fills up or fails.

use std::fs::{self, File, OpenOptions};
use std::io::{self, IoSlice};
use std::os::fd::AsFd;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

/// How [`Disk::open`] handles an existing or missing file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Must exist; opened for reading only.
    Read,
    /// Must exist; opened for reading and writing.
    Write,
    /// Created if missing, preserved otherwise; opened for reading and writing.
    Create,
}

/// An open file. All I/O is positional, so handles can be shared freely.
#[allow(clippy::len_without_is_empty, reason = "no caller needs `is_empty`")]
pub trait DiskFile: Send + Sync + 'static {
    /// Reads up to `buf.len()` bytes at `position`; fewer only at the end of the file.
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize>;

    /// Writes all slices contiguously, starting at `position`.
    fn write_at(&self, slices: &mut [IoSlice<'_>], position: u64) -> io::Result<()>;

    /// Blocks until all written data is durable (`fdatasync`).
    fn sync_data(&self) -> io::Result<()>;

    /// Starts writing the changes below `end` to the disk, if possible. They are durable only after
    /// [`DiskFile::sync_data`], which also reports any failure.
    fn start_writeback(&self, end: u64) {
        if let Some(file) = self.os_file() {
            chronik_platform::start_writeback(file, end);
        }
    }

    /// Returns the file's length in bytes.
    fn len(&self) -> io::Result<u64>;

    /// Truncates or zero-extends the file to `length` bytes.
    fn set_len(&self, length: u64) -> io::Result<()>;

    /// Preallocates the file to `length` bytes, zero-filled. An fsync of preallocated space is cheaper than one of a
    /// growing file. Fails on systems and file systems without preallocation.
    fn allocate(&self, length: u64) -> io::Result<()>;

    /// Returns the underlying OS file, if any, for zero-copy sends.
    fn os_file(&self) -> Option<&Arc<File>>;

    /// Like [`DiskFile::read_at`], but stops at the first byte that is not in the page cache. Fails with `WouldBlock`
    /// if that is the one at `position`.
    fn read_cached_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        match self.os_file() {
            Some(file) => chronik_platform::read_cached(file.as_fd(), buf, position),
            None => self.read_at(buf, position),
        }
    }

    /// Returns whether `length` bytes at `position` appear to be in the page cache.
    fn is_cached(&self, position: u64, length: u64) -> bool {
        self.os_file().is_none_or(|file| chronik_platform::is_range_cached(file.as_fd(), position, length))
    }
}

impl dyn DiskFile {
    /// Makes the next reads of fsynced data come from the disk, if possible.
    pub fn evict_from_cache(&self) {
        if let Some(file) = self.os_file() {
            chronik_platform::evict_from_cache(file);
        }
    }

    /// Writes `bytes` at `position`.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn write_all_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.write_at(&mut [IoSlice::new(bytes)], position)
    }
}

/// Fsyncs the directory that [`Disk::open_dir`] has opened.
pub type SyncDir<'a> = Box<dyn Fn() -> io::Result<()> + 'a>;

/// A file system.
pub trait Disk: Send + Sync + 'static {
    /// Opens a file.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>>;
    /// Renames a file or directory, replacing an existing file.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file. A missing file is not an error.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Removes a directory recursively. A missing directory is not an error.
    fn remove_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Creates a directory and its missing parents.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Fsyncs a directory, making creations, renames and removals in it durable.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Returns the sorted names in a directory, or none if it is missing.
    fn list(&self, path: &Path) -> io::Result<Vec<String>>;
    /// Returns whether the file or directory exists.
    ///
    /// # Errors
    /// The operating system cannot determine this.
    fn exists(&self, path: &Path) -> io::Result<bool>;
    /// Returns a file's length in bytes.
    fn file_len(&self, path: &Path) -> io::Result<u64>;
    /// Returns a file's modification time in milliseconds since the Unix epoch.
    fn modified_ms(&self, path: &Path) -> io::Result<i64>;
    /// Sets a file's modification time.
    fn set_modified_ms(&self, path: &Path, ms: i64) -> io::Result<()>;
    /// Returns the free space that the file system reports, in bytes.
    fn free_bytes(&self, path: &Path) -> io::Result<u64>;

    /// Opens a directory for later fsyncs, which then cannot fail for lack of file descriptors.
    fn open_dir<'a>(&'a self, path: &'a Path) -> io::Result<SyncDir<'a>> {
        Ok(Box::new(|| self.sync_dir(path)))
    }

    /// Gives an fsynced file a second name, which must not exist. Without hard links, that is an fsynced copy.
    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        copy_file(&*self.open(from, OpenMode::Read)?, &*self.open(to, OpenMode::Create)?)
    }

    /// Creates a symbolic link at `path`, which must not exist.
    fn symlink(&self, _target: &Path, _path: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Returns the target of a symbolic link, or `None` if `path` is missing or is no link.
    fn read_link(&self, _path: &Path) -> io::Result<Option<PathBuf>> {
        Ok(None)
    }

    /// Returns the number of free inodes, or `None` if the file system has no limit or does not report it.
    fn free_inodes(&self, _path: &Path) -> Option<u64> {
        None
    }

    /// Returns the file system's id, size and free bytes, if it reports them.
    fn space(&self, _path: &Path) -> Option<(u64, u64, u64)> {
        None
    }

    /// Removes the permissions of the group and of other users, if the file system has any.
    fn restrict_to_owner(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }

    /// Returns when a directory was created, in nanoseconds since the Unix epoch, if the file system records it.
    fn created_ns(&self, _path: &Path) -> Option<u128> {
        None
    }
}

/// The operating system's file system.
#[derive(Debug, Default, Clone, Copy)]
pub struct OsDisk;

struct OsFile {
    file: Arc<File>,
}

impl Disk for OsDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let mut options = OpenOptions::new();
        options.read(true);
        match mode {
            OpenMode::Read => {}
            OpenMode::Write => {
                options.write(true);
            }
            OpenMode::Create => {
                options.write(true).create(true).truncate(false);
            }
        }
        let file = options.open(path)?;
        chronik_platform::skip_access_time(&file);
        Ok(Arc::new(OsFile { file: Arc::new(file) }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        ignore_missing(fs::remove_file(path))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        ignore_missing(fs::remove_dir_all(path))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::create_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        chronik_platform::sync_all(&File::open(path)?)
    }

    fn open_dir<'a>(&'a self, path: &'a Path) -> io::Result<SyncDir<'a>> {
        let dir = File::open(path)?;
        Ok(Box::new(move || chronik_platform::sync_all(&dir)))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let entries = match fs::read_dir(path) {
            Ok(entries) => entries,
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            Err(e) => return Err(e),
        };
        let mut names = Vec::new();
        for entry in entries {
            if let Ok(name) = entry?.file_name().into_string() {
                names.push(name);
            }
        }
        names.sort();
        Ok(names)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        path.try_exists()
    }

    fn file_len(&self, path: &Path) -> io::Result<u64> {
        Ok(fs::metadata(path)?.len())
    }

    fn modified_ms(&self, path: &Path) -> io::Result<i64> {
        let since_epoch = fs::metadata(path)?.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
        Ok(i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX))
    }

    fn set_modified_ms(&self, path: &Path, ms: i64) -> io::Result<()> {
        let since_epoch = Duration::from_millis(u64::try_from(ms).unwrap_or(0));
        OpenOptions::new().write(true).open(path)?.set_modified(UNIX_EPOCH + since_epoch)
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        let stat = rustix::fs::statvfs(path)?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        match fs::hard_link(from, to) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                copy_file(&*self.open(from, OpenMode::Read)?, &*self.open(to, OpenMode::Create)?)
            }
            linked => linked,
        }
    }

    fn symlink(&self, target: &Path, path: &Path) -> io::Result<()> {
        std::os::unix::fs::symlink(target, path)
    }

    fn read_link(&self, path: &Path) -> io::Result<Option<PathBuf>> {
        match fs::read_link(path) {
            Err(e) if matches!(e.kind(), io::ErrorKind::NotFound | io::ErrorKind::InvalidInput) => Ok(None),
            target => target.map(Some),
        }
    }

    fn free_inodes(&self, path: &Path) -> Option<u64> {
        rustix::fs::statvfs(path).ok().filter(|stat| stat.f_files > 0).map(|stat| stat.f_favail)
    }

    fn space(&self, path: &Path) -> Option<(u64, u64, u64)> {
        let (device, stat) = (fs::metadata(path).ok()?.dev(), rustix::fs::statvfs(path).ok()?);
        let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
        Some((device, bytes(stat.f_blocks), bytes(stat.f_bavail)))
    }

    fn restrict_to_owner(&self, path: &Path) -> io::Result<()> {
        let mode = fs::metadata(path)?.permissions().mode();
        if mode & 0o77 != 0 {
            fs::set_permissions(path, fs::Permissions::from_mode(mode & 0o7700))?;
        }
        Ok(())
    }

    fn created_ns(&self, path: &Path) -> Option<u128> {
        Some(fs::metadata(path).ok()?.created().ok()?.duration_since(UNIX_EPOCH).ok()?.as_nanos())
    }
}

fn copy_file(from: &dyn DiskFile, to: &dyn DiskFile) -> io::Result<()> {
    let (mut piece, mut position) = (vec![0; 256 << 10], 0);
    loop {
        let read = from.read_at(&mut piece, position)?;
        if read == 0 {
            return to.sync_data();
        }
        to.write_all_at(piece.get(..read).unwrap_or_default(), position)?;
        position += read as u64;
    }
}

fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

/// Maximum number of slices per `pwritev`.
const MAX_SLICES: usize = 1024;

impl DiskFile for OsFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let mut done = 0;
        while let Some(rest) = buf.get_mut(done..).filter(|rest| !rest.is_empty()) {
            match self.file.read_at(rest, position + done as u64) {
                Ok(0) => break,
                Ok(n) => done += n,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        Ok(done)
    }

    fn write_at(&self, mut slices: &mut [IoSlice<'_>], mut position: u64) -> io::Result<()> {
        IoSlice::advance_slices(&mut slices, 0);
        while !slices.is_empty() {
            let take = slices.len().min(MAX_SLICES);
            let written = match slices.get(..take) {
                Some([only]) => self.file.write_at(only, position),
                Some(some) => chronik_platform::write_vectored_at(&self.file, some, position),
                None => break,
            };
            match written {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(n) => {
                    position += n as u64;
                    IoSlice::advance_slices(&mut slices, n);
                }
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        crate::flush_data(&self.file)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.file.set_len(length)
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        let have = self.len()?;
        if have < length {
            chronik_platform::allocate(&self.file, have, length - have)?;
        }
        Ok(())
    }

    fn os_file(&self) -> Option<&Arc<File>> {
        Some(&self.file)
    }
}

impl crate::Steps for &dyn Disk {
    fn write(&self, path: &Path, bytes: &[u8], flush: bool) -> io::Result<()> {
        // An earlier attempt may have left a longer file.
        self.remove(path)?;
        let file = self.open(path, OpenMode::Create)?;
        file.write_at(&mut [IoSlice::new(bytes)], 0)?;
        if flush { file.sync_data() } else { Ok(()) }
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        Disk::rename(*self, from, to)
    }

    fn flush_folder(&self, folder: &Path) -> io::Result<()> {
        self.sync_dir(folder)
    }
}
