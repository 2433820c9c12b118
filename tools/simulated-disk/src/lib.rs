//! An in-memory disk with the failure modes of a real one: it loses unflushed data, tears writes, fills up, fails fsync
//! and flips bits. Used by the tests of the log and of the crates built on it.

mod crash;

use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::Random;
use chronik_files::disk::{Disk, DiskFile, OpenMode, SyncDir};
use parking_lot::{Mutex, MutexGuard};

pub use crash::Crash;

/// Precedes the target in a file that stands for a symbolic link.
const LINK: &str = "link to ";

#[derive(Clone, Debug)]
enum Change {
    Write { position: usize, bytes: Vec<u8> },
    Length(usize),
}

#[derive(Clone, Debug, Default)]
struct Inode {
    now: Vec<u8>,
    flushed: Vec<u8>,
    since_flush: Vec<Change>,
    /// The most bytes written by one flush.
    largest_flush: usize,
    /// The ends of the writebacks that were started. They make nothing durable.
    writebacks: Vec<u64>,
    modified_ms: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Entry {
    Folder,
    File(u64),
}

impl Inode {
    /// Returns the bytes written since the last flush.
    fn unflushed(&self) -> usize {
        let written = self.since_flush.iter().map(|change| match change {
            Change::Write { bytes, .. } => bytes.len(),
            Change::Length(_) => 0,
        });
        written.sum()
    }
}

/// A hook that runs once, before the next use of a file whose path contains the string.
type Meanwhile = (String, Box<dyn FnOnce() + Send>);

/// The contents of the disk and its fault settings.
#[derive(Default)]
struct Contents {
    inodes: HashMap<u64, Inode>,
    names: BTreeMap<PathBuf, Entry>,
    flushed_names: BTreeMap<PathBuf, Entry>,
    /// The number of flushes of each directory.
    folder_flushes: HashMap<PathBuf, u64>,
    next_inode: u64,
    random: Option<Random>,
    /// The number of mutating operations so far.
    operations: u64,
    /// The operation at which the run ends: it completes partially, and all later ones fail.
    stop_at: Option<u64>,
    stopped: bool,
    capacity: Option<usize>,
    /// The capacity is a quota, which the free bytes don't show.
    is_quota: bool,
    /// The maximum number of files and directories.
    inode_limit: Option<usize>,
    /// The operation at which the disk becomes full.
    full_at: Option<u64>,
    /// Changes to files whose path contains this are silently dropped.
    lost: Option<String>,
    fail_flushes: bool,
    fail_writes: bool,
    /// The number of mutating operations, opens, listings and reads.
    uses: u64,
    /// The single use that fails.
    fail_at: Option<u64>,
    /// Directories are renamed atomically and durably with their contents, and writes end only on sector boundaries.
    is_journaled: bool,
    /// Preallocation is unsupported.
    reserves_nothing: bool,
    /// The thread with this name blocks before it lists a directory.
    held_thread: Option<String>,
    /// The number of files and directories that can still be opened.
    opens_left: Option<u64>,
    /// The number of opens that succeed first, and the number that then fail.
    failing_opens: (u64, u64),
    /// Flushes of more than this many bytes block.
    slow_from: Option<usize>,
    time_ms: i64,
    meanwhile: Option<Meanwhile>,
    /// The hook that runs before a file is opened.
    before_open: Option<Meanwhile>,
}

/// An in-memory disk with fault injection. Clones share the disk.
#[derive(Clone, Default)]
pub struct SimulatedDisk {
    contents: Arc<Mutex<Contents>>,
}

struct SimulatedFile {
    contents: Arc<Mutex<Contents>>,
    inode: u64,
    is_writable: bool,
}

/// Locks the contents for the use of a file, after running any hook that is due.
fn hold_for(contents: &Mutex<Contents>, is_used: impl Fn(&Path, Entry) -> bool) -> MutexGuard<'_, Contents> {
    let mut held = contents.lock();
    if let Some(what) = held.due(is_used) {
        drop(held);
        what();
        held = contents.lock();
    }
    held
}

fn stopped() -> io::Error {
    io::Error::other("the simulated node has stopped")
}

impl Contents {
    /// Returns whether a flush of this file blocks.
    fn stalls(&self, inode: u64) -> bool {
        let unflushed = self.inodes.get(&inode).map_or(0, Inode::unflushed);
        self.slow_from.is_some_and(|over| unflushed > over)
    }

    fn holds_this_thread(&self) -> bool {
        self.held_thread.is_some() && self.held_thread.as_deref() == std::thread::current().name()
    }

    fn random(&mut self, below: u64) -> u64 {
        self.random.get_or_insert(Random::new(0)).below(below)
    }

    /// Takes the hook to run before a file is used, if any.
    fn due(&mut self, is_used: impl Fn(&Path, Entry) -> bool) -> Option<Box<dyn FnOnce() + Send>> {
        let (part, _) = self.meanwhile.as_ref()?;
        let is_it = |(path, entry): (&PathBuf, &Entry)| {
            is_used(path.as_path(), *entry) && path.to_string_lossy().contains(part.as_str())
        };
        if !self.names.iter().any(is_it) {
            return None;
        }
        self.meanwhile.take().map(|(_, what)| what)
    }

    /// Counts a use of the disk, which may be the one that fails.
    fn count_use(&mut self) -> io::Result<()> {
        self.uses += 1;
        // EIO
        if self.fail_at == Some(self.uses) { Err(io::Error::from_raw_os_error(5)) } else { Ok(()) }
    }

    /// Counts the opening of a file or directory, which may exceed the limit.
    fn count_open(&mut self) -> io::Result<()> {
        self.count_use()?;
        // EMFILE
        let refused = || Err(io::Error::from_raw_os_error(24));
        match &mut self.failing_opens {
            (0, 0) => {}
            (0, left) => {
                *left -= 1;
                return refused();
            }
            (before, _) => *before -= 1,
        }
        match &mut self.opens_left {
            Some(0) => return refused(),
            Some(left) => *left -= 1,
            None => {}
        }
        Ok(())
    }

    /// Counts an operation. Returns `Ok(true)` if it is the last one and must complete only partially.
    fn operation(&mut self) -> io::Result<bool> {
        if self.stopped {
            return Err(stopped());
        }
        self.count_use()?;
        self.operations += 1;
        if self.stop_at.is_some_and(|at| self.operations >= at) {
            self.stopped = true;
            return Ok(true);
        }
        if self.full_at.is_some_and(|at| self.operations >= at) {
            self.full_at = None;
            self.capacity = Some(self.used());
        }
        Ok(false)
    }

    fn free_inodes(&self) -> Option<u64> {
        self.inode_limit.map(|limit| limit.saturating_sub(self.names.len()) as u64)
    }

    fn take_inode(&self) -> io::Result<()> {
        if self.free_inodes() == Some(0) { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }

    fn out_of_bytes(&self) -> io::Error {
        if self.is_quota { io::ErrorKind::QuotaExceeded.into() } else { io::ErrorKind::StorageFull.into() }
    }

    fn used(&self) -> usize {
        let files = self.names.values().filter_map(|e| match e {
            Entry::File(inode) => self.inodes.get(inode),
            Entry::Folder => None,
        });
        files.map(|i| i.now.len()).sum()
    }

    fn children(names: &BTreeMap<PathBuf, Entry>, folder: &Path) -> Vec<(PathBuf, Entry)> {
        names
            .range(folder.to_owned()..)
            .take_while(|(path, _)| path.starts_with(folder))
            .filter(|(path, _)| path.parent() == Some(folder))
            .map(|(p, e)| (p.clone(), *e))
            .collect()
    }

    /// Returns whether changes to this file are dropped.
    fn loses(&self, path: &Path) -> bool {
        self.lost.as_ref().is_some_and(|part| path.to_string_lossy().contains(part.as_str()))
    }

    /// Returns whether changes to this open file are dropped.
    fn loses_of(&self, inode: u64) -> bool {
        self.lost.is_some() && self.names.iter().any(|(path, e)| *e == Entry::File(inode) && self.loses(path))
    }

    fn inode_of(&self, path: &Path) -> Option<u64> {
        match self.names.get(path) {
            Some(Entry::File(inode)) => Some(*inode),
            _ => None,
        }
    }
}

fn apply(bytes: &mut Vec<u8>, change: &Change) {
    match change {
        Change::Length(length) => bytes.resize(*length, 0),
        Change::Write { position, bytes: new } => {
            let end = position + new.len();
            if bytes.len() < end {
                bytes.resize(end, 0);
            }
            if let Some(place) = bytes.get_mut(*position..end) {
                place.copy_from_slice(new);
            }
        }
    }
}

impl SimulatedDisk {
    /// Sets the modification time for later writes, in milliseconds since the Unix epoch. Initially 0.
    pub fn set_time(&self, ms: i64) {
        self.contents.lock().time_ms = ms;
    }

    /// Creates an empty disk. `seed` determines what a power loss destroys.
    pub fn new(seed: u64) -> Self {
        let disk = Self::default();
        disk.contents.lock().random = Some(Random::new(seed));
        disk
    }

    /// Ends the run after `operations` more operations. The next one completes partially, and all later ones fail.
    pub fn stop_after(&self, operations: u64) {
        let mut contents = self.contents.lock();
        contents.stop_at = Some(contents.operations + operations);
    }

    /// Returns the number of mutating operations so far.
    pub fn operations(&self) -> u64 {
        self.contents.lock().operations
    }

    /// Returns the number of mutating operations, opens, listings and reads so far.
    pub fn uses(&self) -> u64 {
        self.contents.lock().uses
    }

    /// Fails the use that follows `uses` more with an I/O error and no effect. All others succeed.
    pub fn fail_after(&self, uses: u64) {
        let mut contents = self.contents.lock();
        contents.fail_at = Some(contents.uses + uses + 1);
    }

    /// Makes preallocation unsupported, also after crashes.
    pub fn reserve_nothing(&self) {
        self.contents.lock().reserves_nothing = true;
    }

    /// Blocks the named thread before it lists a directory, until lifted with `None` or the run ends.
    pub fn hold_thread(&self, name: Option<&str>) {
        self.contents.lock().held_thread = name.map(str::to_owned);
    }

    /// Returns the most bytes written by one flush of a file with `part` in its path.
    pub fn largest_flush(&self, part: &str) -> usize {
        let contents = self.contents.lock();
        let files = contents.names.keys().filter(|path| path.to_string_lossy().contains(part));
        let inodes = files.filter_map(|path| contents.inodes.get(&contents.inode_of(path)?));
        inodes.map(|inode| inode.largest_flush).max().unwrap_or(0)
    }

    /// Returns the ends of the writebacks that were started for a file.
    pub fn writebacks(&self, path: &Path) -> Vec<u64> {
        let contents = self.contents.lock();
        let inode = contents.inode_of(path).and_then(|id| contents.inodes.get(&id));
        inode.map(|inode| inode.writebacks.clone()).unwrap_or_default()
    }

    /// Returns the number of flushes of a directory.
    pub fn folder_flushes(&self, folder: &Path) -> u64 {
        self.contents.lock().folder_flushes.get(folder).copied().unwrap_or(0)
    }

    /// Returns whether the run has ended.
    pub fn is_stopped(&self) -> bool {
        self.contents.lock().stopped
    }

    /// Limits the total size of all files. `None` lifts the limit.
    pub fn set_capacity(&self, bytes: Option<usize>) {
        let mut contents = self.contents.lock();
        (contents.capacity, contents.full_at) = (bytes, None);
    }

    /// Like [`SimulatedDisk::set_capacity`], but the limit is a quota: the disk reports plenty of free bytes.
    pub fn set_quota(&self, bytes: usize) {
        let mut contents = self.contents.lock();
        (contents.capacity, contents.is_quota) = (Some(bytes), true);
    }

    /// Allows only `more` further files and directories. `None` lifts the limit.
    pub fn limit_inodes(&self, more: Option<usize>) {
        let mut contents = self.contents.lock();
        contents.inode_limit = more.map(|more| contents.names.len() + more);
    }

    /// Makes the disk full after `operations` more operations, until [`SimulatedDisk::set_capacity`] is called.
    pub fn fill_after(&self, operations: u64) {
        let mut contents = self.contents.lock();
        contents.full_at = Some(contents.operations + operations + 1);
    }

    /// Silently drops writes, truncations, renames and removals of files with `part` in their path, as if the caller
    /// had omitted that step. `None` ends this.
    pub fn lose_changes(&self, part: Option<&str>) {
        self.contents.lock().lost = part.map(str::to_owned);
    }

    /// Makes every flush fail, or succeed again.
    pub fn fail_flushes(&self, fail: bool) {
        self.contents.lock().fail_flushes = fail;
    }

    /// Blocks every flush of more than `over` bytes until lifted with `None`, as on a slow disk.
    pub fn stall_flushes(&self, over: Option<usize>) {
        self.contents.lock().slow_from = over;
    }

    /// Runs `what` once, as if on another thread, just before a file with `part` in its path is next read, written or
    /// removed.
    pub fn meanwhile(&self, part: &str, what: impl FnOnce() + Send + 'static) {
        self.contents.lock().meanwhile = Some((part.to_owned(), Box::new(what)));
    }

    /// Runs `what` once, just before a file with `part` in its path is next opened.
    pub fn before_open(&self, part: &str, what: impl FnOnce() + Send + 'static) {
        self.contents.lock().before_open = Some((part.to_owned(), Box::new(what)));
    }

    /// Fails all opens after `more` further ones, as when a process is out of file descriptors. `None` lifts the limit.
    pub fn limit_open_files(&self, more: Option<u64>) {
        self.contents.lock().opens_left = more;
    }

    /// Fails `count` opens after `before` further ones, as when a process is briefly out of file descriptors.
    pub fn fail_opens(&self, before: u64, count: u64) {
        self.contents.lock().failing_opens = (before, count);
    }

    /// Makes every write fail, or succeed again.
    pub fn fail_writes(&self, fail: bool) {
        self.contents.lock().fail_writes = fail;
    }

    /// Permanently flips one bit of a file. Returns false if the file is too short.
    pub fn flip(&self, path: &Path, position: usize, bit: u8) -> bool {
        let mut contents = self.contents.lock();
        let Some(inode) = contents.inode_of(path).and_then(|id| contents.inodes.get_mut(&id)) else {
            return false;
        };
        let mut done = false;
        for bytes in [&mut inode.now, &mut inode.flushed] {
            if let Some(byte) = bytes.get_mut(position) {
                *byte ^= 1 << (bit % 8);
                done = true;
            }
        }
        done
    }

    /// Returns all files with their lengths.
    pub fn files(&self) -> Vec<(PathBuf, usize)> {
        let contents = self.contents.lock();
        let files = contents.names.iter().filter_map(|(path, entry)| match entry {
            Entry::File(id) => Some((path.clone(), contents.inodes.get(id)?.now.len())),
            Entry::Folder => None,
        });
        files.collect()
    }

    fn flush_folder(&self, path: &Path) -> io::Result<()> {
        let mut contents = self.contents.lock();
        if contents.operation()? {
            return Err(stopped());
        }
        if contents.fail_flushes {
            return Err(io::Error::other("simulated failure of a flush"));
        }
        if !contents.names.contains_key(path) {
            return Err(io::ErrorKind::NotFound.into());
        }
        for (gone, _) in Contents::children(&contents.flushed_names, path) {
            let was_folder = contents.flushed_names.remove(&gone) == Some(Entry::Folder);
            if was_folder && contents.is_journaled && !contents.names.contains_key(&gone) {
                contents.flushed_names.retain(|path, _| !path.starts_with(&gone));
            }
        }
        for (path, entry) in Contents::children(&contents.names, path) {
            contents.flushed_names.insert(path, entry);
        }
        *contents.folder_flushes.entry(path.to_owned()).or_default() += 1;
        Ok(())
    }
}

impl Disk for SimulatedDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let is_it = |(part, _): &mut Meanwhile| path.to_string_lossy().contains(part.as_str());
        let due = self.contents.lock().before_open.take_if(is_it);
        if let Some((_, what)) = due {
            what();
        }
        let mut contents = self.contents.lock();
        if contents.stopped {
            return Err(stopped());
        }
        contents.count_open()?;
        let inode = match contents.names.get(path) {
            Some(Entry::File(inode)) => *inode,
            Some(Entry::Folder) => return Err(io::ErrorKind::IsADirectory.into()),
            None if mode == OpenMode::Create => {
                let parent = path.parent().unwrap_or(Path::new("")).to_owned();
                if !contents.names.contains_key(&parent) {
                    return Err(io::ErrorKind::NotFound.into());
                }
                contents.operation()?;
                contents.take_inode()?;
                let inode = contents.next_inode;
                contents.next_inode += 1;
                contents.inodes.insert(inode, Inode::default());
                contents.names.insert(path.to_owned(), Entry::File(inode));
                inode
            }
            None => return Err(io::ErrorKind::NotFound.into()),
        };
        let is_writable = mode != OpenMode::Read;
        Ok(Arc::new(SimulatedFile { contents: self.contents.clone(), inode, is_writable }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut contents = self.contents.lock();
        if contents.operation()? {
            return Err(stopped());
        }
        if contents.loses(to) {
            return Ok(());
        }
        let entry = contents.names.remove(from).ok_or(io::ErrorKind::NotFound)?;
        if entry == Entry::Folder && contents.is_journaled {
            let rename = |(path, entry): (PathBuf, Entry)| match path.strip_prefix(from) {
                Ok(rest) => Some((to.join(rest), entry)),
                Err(_) => (!path.starts_with(to)).then_some((path, entry)),
            };
            contents.flushed_names =
                std::mem::take(&mut contents.flushed_names).into_iter().filter_map(rename).collect();
        }
        contents.names.insert(to.to_owned(), entry);
        let below: Vec<PathBuf> = contents.names.keys().filter(|p| p.starts_with(from)).cloned().collect();
        for path in below {
            if let (Ok(rest), Some(entry)) = (path.strip_prefix(from), contents.names.get(&path).copied()) {
                let moved = to.join(rest);
                contents.names.remove(&path);
                contents.names.insert(moved, entry);
            }
        }
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut contents = hold_for(&self.contents, |used, _| used == path);
        if contents.operation()? {
            return Err(stopped());
        }
        if !contents.loses(path) {
            contents.names.remove(path);
        }
        Ok(())
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        let mut contents = self.contents.lock();
        if contents.operation()? {
            return Err(stopped());
        }
        contents.names.retain(|p, _| !p.starts_with(path));
        Ok(())
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        let mut contents = self.contents.lock();
        if contents.stopped {
            return Err(stopped());
        }
        for folder in path.ancestors() {
            if !contents.names.contains_key(folder) {
                contents.operation()?;
                contents.take_inode()?;
                contents.names.insert(folder.to_owned(), Entry::Folder);
                // The root and the parent of the data directory already existed.
                if folder.parent().is_none_or(|p| p.parent().is_none()) {
                    contents.flushed_names.insert(folder.to_owned(), Entry::Folder);
                }
            }
        }
        Ok(())
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.open_dir(path)?()
    }

    fn open_dir<'a>(&'a self, path: &'a Path) -> io::Result<SyncDir<'a>> {
        self.contents.lock().count_open()?;
        Ok(Box::new(|| self.flush_folder(path)))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let mut contents = self.contents.lock();
        while contents.holds_this_thread() && !contents.stopped {
            drop(contents);
            std::thread::sleep(Duration::from_millis(1));
            contents = self.contents.lock();
        }
        if contents.stopped {
            return Err(stopped());
        }
        contents.count_open()?;
        let names = Contents::children(&contents.names, path);
        Ok(names.iter().filter_map(|(p, _)| Some(p.file_name()?.to_str()?.to_owned())).collect())
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        let mut contents = self.contents.lock();
        contents.count_use()?;
        Ok(contents.names.contains_key(path))
    }

    fn file_len(&self, path: &Path) -> io::Result<u64> {
        let contents = self.contents.lock();
        let inode =
            contents.inode_of(path).and_then(|id| contents.inodes.get(&id)).ok_or(io::ErrorKind::NotFound)?;
        Ok(inode.now.len() as u64)
    }

    fn modified_ms(&self, path: &Path) -> io::Result<i64> {
        let contents = self.contents.lock();
        let inode = contents.inode_of(path).and_then(|id| contents.inodes.get(&id));
        inode.map(|inode| inode.modified_ms).ok_or(io::ErrorKind::NotFound.into())
    }

    fn set_modified_ms(&self, path: &Path, ms: i64) -> io::Result<()> {
        let mut contents = self.contents.lock();
        let inode = contents.inode_of(path).ok_or(io::ErrorKind::NotFound)?;
        if let Some(inode) = contents.inodes.get_mut(&inode) {
            inode.modified_ms = ms;
        }
        Ok(())
    }

    fn free_bytes(&self, _: &Path) -> io::Result<u64> {
        let contents = self.contents.lock();
        let capacity = contents.capacity.filter(|_| !contents.is_quota);
        Ok(capacity.map_or(1 << 40, |capacity| capacity.saturating_sub(contents.used()) as u64))
    }

    /// The link is a file that holds its target. No other operation follows it.
    fn symlink(&self, target: &Path, path: &Path) -> io::Result<()> {
        let mut contents = self.contents.lock();
        if contents.operation()? {
            return Err(stopped());
        }
        if contents.names.contains_key(path) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        contents.take_inode()?;
        let (inode, bytes) = (contents.next_inode, format!("{LINK}{}", target.display()).into_bytes());
        contents.next_inode += 1;
        contents.inodes.insert(inode, Inode { now: bytes.clone(), flushed: bytes, ..Inode::default() });
        contents.names.insert(path.to_owned(), Entry::File(inode));
        Ok(())
    }

    fn read_link(&self, path: &Path) -> io::Result<Option<PathBuf>> {
        let mut contents = self.contents.lock();
        contents.count_use()?;
        let inode = contents.inode_of(path).and_then(|id| contents.inodes.get(&id));
        Ok(inode.and_then(|inode| str::from_utf8(&inode.now).ok()?.strip_prefix(LINK)).map(PathBuf::from))
    }

    fn free_inodes(&self, _: &Path) -> Option<u64> {
        self.contents.lock().free_inodes()
    }
}

impl SimulatedFile {
    /// Fails for a file that was opened for reading.
    fn writable(&self) -> io::Result<()> {
        // EBADF
        if self.is_writable { Ok(()) } else { Err(io::Error::from_raw_os_error(9)) }
    }
}

impl DiskFile for SimulatedFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let mut contents = hold_for(&self.contents, |_, used| used == Entry::File(self.inode));
        if contents.stopped {
            return Err(stopped());
        }
        contents.count_use()?;
        let Some(inode) = contents.inodes.get(&self.inode) else { return Ok(0) };
        let rest = inode.now.get(position as usize..).unwrap_or_default();
        let count = rest.len().min(buf.len());
        if let (Some(to), Some(from)) = (buf.get_mut(..count), rest.get(..count)) {
            to.copy_from_slice(from);
        }
        Ok(count)
    }

    fn write_at(&self, slices: &mut [IoSlice<'_>], position: u64) -> io::Result<()> {
        self.writable()?;
        let mut contents = hold_for(&self.contents, |_, used| used == Entry::File(self.inode));
        let last = contents.operation()?;
        if contents.fail_writes {
            return Err(io::Error::other("simulated failure of a write"));
        }
        if contents.loses_of(self.inode) {
            return Ok(());
        }
        let mut bytes = slices.iter().map(|slice| &**slice).collect::<Vec<&[u8]>>().concat();
        let whole = bytes.len();
        let position = position as usize;
        if last {
            let keep = contents.random(bytes.len() as u64 + 1) as usize;
            let whole_sectors = ((position + keep) / crash::SECTOR * crash::SECTOR).saturating_sub(position);
            bytes.truncate(if contents.is_journaled { whole_sectors } else { keep });
        }
        let length = contents.inodes.get(&self.inode).map_or(0, |i| i.now.len());
        let grows = (position + bytes.len()).saturating_sub(length);
        let full = contents.capacity.is_some_and(|capacity| contents.used() + grows > capacity);
        if full {
            let room = contents.capacity.unwrap_or(0).saturating_sub(contents.used());
            bytes.truncate((length + room).saturating_sub(position));
        }
        let change = Change::Write { position, bytes };
        let time_ms = contents.time_ms;
        if let Some(inode) = contents.inodes.get_mut(&self.inode) {
            inode.modified_ms = time_ms;
            apply(&mut inode.now, &change);
            inode.since_flush.push(change);
        }
        match (last, full) {
            (true, _) => Err(stopped()),
            (_, true) if whole > 0 => Err(contents.out_of_bytes()),
            _ => Ok(()),
        }
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut contents = self.contents.lock();
        while contents.stalls(self.inode) && !contents.stopped {
            drop(contents);
            std::thread::sleep(Duration::from_millis(1));
            contents = self.contents.lock();
        }
        if contents.operation()? {
            return Err(stopped());
        }
        if contents.fail_flushes {
            return Err(io::Error::other("simulated failure of a flush"));
        }
        if let Some(inode) = contents.inodes.get_mut(&self.inode) {
            inode.largest_flush = inode.largest_flush.max(inode.unflushed());
            let changes = std::mem::take(&mut inode.since_flush);
            changes.iter().for_each(|change| apply(&mut inode.flushed, change));
        }
        Ok(())
    }

    fn start_writeback(&self, end: u64) {
        if let Some(inode) = self.contents.lock().inodes.get_mut(&self.inode) {
            inode.writebacks.push(end);
        }
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.contents.lock().inodes.get(&self.inode).map_or(0, |i| i.now.len() as u64))
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.writable()?;
        let mut contents = self.contents.lock();
        if contents.operation()? {
            return Err(stopped());
        }
        if contents.loses_of(self.inode) {
            return Ok(());
        }
        if let Some(inode) = contents.inodes.get_mut(&self.inode) {
            let change = Change::Length(length as usize);
            apply(&mut inode.now, &change);
            inode.since_flush.push(change);
        }
        Ok(())
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        let free = {
            let contents = self.contents.lock();
            if contents.reserves_nothing {
                return Err(io::ErrorKind::Unsupported.into());
            }
            contents.capacity.map_or(u64::MAX, |capacity| capacity.saturating_sub(contents.used()) as u64)
        };
        let have = self.len()?;
        if length.saturating_sub(have) > free {
            return Err(self.contents.lock().out_of_bytes());
        }
        if length > have { self.set_len(length) } else { Ok(()) }
    }

    fn os_file(&self) -> Option<&Arc<File>> {
        None
    }
}
