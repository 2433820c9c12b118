//! `log-dirs.txt` in the first log directory: the other directories, and which copy of each partition is authoritative.
//!
//! New replicas are appended in whole sectors, each of which ends with the CRC of the file so far. The file is thus
//! valid wherever a crash ends it. The CRCs are comments, because earlier releases check only the last one.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::io::{self, ErrorKind, IoSlice};
use std::path::{Path, PathBuf};

use chronik_base::Uuid;
use chronik_files::FileError;

use super::error::{DirError, TABLE};
use crate::disk::{self, Disk, OpenMode};
use crate::ids::PartitionKey;

/// Enough for four million replicas.
const TABLE_BYTES: u64 = 256 << 20;
/// The id that stands for the first directory.
pub(super) const FIRST: Uuid = Uuid::ZERO;

/// The unit of appends, and the number of `replica` lines that fit into it.
const SECTOR: usize = 512;
const SECTOR_REPLICAS: usize = 7;
/// The file is rewritten once appends have doubled it, and added this much.
const APPENDED_BYTES_MIN: usize = 64 << 10;

/// Where the file can be appended to.
#[derive(Clone, Copy)]
pub(super) struct TableEnd {
    length: usize,
    length_max: usize,
    crc: u32,
}

/// Ends `text` with a CRC line that fills its last sector. `crc` covers the preceding sectors, and then this text too.
fn seal(mut text: String, crc: &mut u32) -> String {
    text += "# ";
    let own = crc32c::crc32c_append(*crc, text.as_bytes());
    let _ = write!(text, "crc {own:08x}");
    text += &" ".repeat(SECTOR - 1 - text.len() % SECTOR);
    text += "\n";
    *crc = crc32c::crc32c_append(*crc, text.as_bytes());
    text
}

/// Removes an append that a crash tore: everything from the first sector that is incomplete or was not written.
fn without_torn_append(bytes: &[u8]) -> &[u8] {
    let is_written = |sector: &&[u8; SECTOR]| !sector.ends_with(&[0, 0]);
    let length = bytes.as_chunks().0.iter().take_while(is_written).count() * SECTOR;
    bytes.get(..length).unwrap_or(bytes)
}

fn write_copy(text: &mut String, kind: &str, key: &PartitionKey, dir: &Uuid) {
    let _ = writeln!(text, "{kind} {dir} {} {}", key.topic_id, key.partition);
}

/// A directory other than the first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KnownDir {
    pub(super) id: Uuid,
    /// The cluster id that was last written to the directory, or zero.
    pub(super) cluster: Uuid,
    /// Where the directory was last found.
    pub(super) path: PathBuf,
}

/// The contents of the file. Directories are named by id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct DirTable {
    pub(super) dirs: Vec<KnownDir>,
    /// The directory of each replica that is not in the first. If it is not in `dirs`, the replica is lost.
    homes: BTreeMap<PartitionKey, Uuid>,
    /// The target of each unfinished move.
    pub(super) futures: BTreeMap<PartitionKey, Uuid>,
    /// Obsolete copies that may still exist.
    pub(super) stale: BTreeSet<(PartitionKey, Uuid)>,
}

impl DirTable {
    /// Returns the directory of a partition's authoritative copy.
    pub(super) fn home(&self, key: &PartitionKey) -> Uuid {
        self.homes.get(key).copied().unwrap_or(FIRST)
    }

    pub(super) fn set_home(&mut self, key: PartitionKey, dir: Uuid) {
        self.stale.remove(&(key, dir));
        if dir == FIRST {
            self.homes.remove(&key);
        } else {
            self.homes.insert(key, dir);
        }
    }

    /// Returns the replicas outside the first directory.
    pub(super) fn homes(&self) -> impl Iterator<Item = (PartitionKey, Uuid)> {
        self.homes.iter().map(|(key, dir)| (*key, *dir))
    }

    /// Returns whether a copy in `dir` is obsolete, or part of an unfinished move.
    pub(super) fn is_disposable(&self, key: PartitionKey, dir: Uuid) -> bool {
        self.stale.contains(&(key, dir)) || self.futures.get(&key) == Some(&dir)
    }

    /// Ends a partition's move, if it has one, and returns its target.
    pub(super) fn cancel(&mut self, key: PartitionKey) -> Option<Uuid> {
        let target = self.futures.remove(&key)?;
        self.stale.insert((key, target));
        Some(target)
    }

    /// Removes a directory. Its replicas stay listed, as lost.
    pub(super) fn forget(&mut self, dir: Uuid) {
        self.dirs.retain(|known| known.id != dir);
        self.futures.retain(|_, target| *target != dir);
        self.stale.retain(|(_, id)| *id != dir);
    }

    /// Reads the file. Returns `None` if the node has never had several directories.
    pub(super) fn read(disk: &dyn Disk, first: &Path) -> Result<Option<Self>, DirError> {
        let path = first.join(TABLE);
        match disk::read_file(disk, &path, TABLE_BYTES) {
            Ok(bytes) => Self::parse(&bytes)
                .or_else(|| Self::parse(without_torn_append(&bytes)))
                .map(Some)
                .ok_or(DirError::CorruptTable(path)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(source) => Err(FileError { action: "read", path, source }.into()),
        }
    }

    /// Truncates a torn append of a file that was [read](Self::read), and fsyncs those that a crash left in the page
    /// cache. Needs no free space.
    pub(super) fn recover(disk: &dyn Disk, first: &Path) -> io::Result<()> {
        let path = first.join(TABLE);
        let bytes = disk::read_file(disk, &path, TABLE_BYTES)?;
        let (file, intact) = (disk.open(&path, OpenMode::Write)?, without_torn_append(&bytes));
        if intact.len() < bytes.len() && Self::parse(intact).is_some() {
            file.set_len(intact.len() as u64)?;
        }
        disk::flush(&*file)
    }

    /// Replaces the file atomically and durably.
    pub(super) fn write(&self, disk: &dyn Disk, first: &Path) -> Result<TableEnd, FileError> {
        let mut crc = 0;
        let text = seal(self.text(), &mut crc);
        chronik_files::replace_on(&disk, &first.join(TABLE), text.as_bytes(), true)?;
        let length_max = (2 * text.len() + APPENDED_BYTES_MIN).min(TABLE_BYTES as usize);
        Ok(TableEnd { length: text.len(), length_max, crc })
    }

    /// Durably adds this table's replicas to a file that lacks them. Returns `None` if it must be replaced instead.
    pub(super) fn append(&self, disk: &dyn Disk, first: &Path, mut end: TableEnd) -> Option<TableEnd> {
        let new: Vec<_> = self.homes.iter().collect();
        let sectors = new.chunks(SECTOR_REPLICAS).map(|replicas| {
            let mut text = String::new();
            replicas.iter().for_each(|(key, dir)| write_copy(&mut text, "replica", key, dir));
            seal(text, &mut end.crc)
        });
        let (text, position) = (sectors.collect::<String>(), end.length as u64);
        end.length += text.len();
        if end.length > end.length_max {
            return None;
        }
        if !text.is_empty() {
            let file = disk.open(&first.join(TABLE), OpenMode::Write).ok()?;
            file.len().ok().filter(|length| *length == position)?;
            file.write_at(&mut [IoSlice::new(text.as_bytes())], position).ok()?;
            disk::flush(&*file).ok()?;
        }
        Some(end)
    }

    fn text(&self) -> String {
        let mut text =
            "# The log directories and their replicas. Written by the node; do not edit.\n".to_owned();
        for KnownDir { id, cluster, path } in &self.dirs {
            let _ = writeln!(text, "directory {id} {cluster} {}", path.display());
        }
        self.homes.iter().for_each(|(key, dir)| write_copy(&mut text, "replica", key, dir));
        self.futures.iter().for_each(|(key, dir)| write_copy(&mut text, "future", key, dir));
        self.stale.iter().for_each(|(key, dir)| write_copy(&mut text, "stale", key, dir));
        text
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        let (body, crc) = str::from_utf8(bytes).ok()?.rsplit_once("crc ")?;
        if u32::from_str_radix(crc.trim_end(), 16).ok()? != crc32c::crc32c(body.as_bytes()) {
            return None;
        }
        let mut table = Self::default();
        for line in body.lines().filter(|line| !line.starts_with('#')) {
            let mut words = line.splitn(4, ' ');
            let (kind, dir) = (words.next()?, words.next()?.parse().ok()?);
            let (id, rest) = (words.next()?.parse().ok()?, words.next()?);
            let key = || Some(PartitionKey { topic_id: id, partition: rest.parse().ok()? });
            match kind {
                "directory" => table.dirs.push(KnownDir { id: dir, cluster: id, path: rest.into() }),
                "replica" => _ = table.homes.insert(key()?, dir),
                "future" => _ = table.futures.insert(key()?, dir),
                "stale" => _ = table.stale.insert((key()?, dir)),
                _ => return None,
            }
        }
        Some(table)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_read_whole_or_not_at_all() {
        let (dir, key) = (Uuid([3; 16]), |partition| PartitionKey { topic_id: Uuid([7; 16]), partition });
        let mut table = DirTable::default();
        table.dirs.push(KnownDir { id: dir, cluster: Uuid::ZERO, path: "/mnt/crc disk".into() });
        table.set_home(key(0), dir);
        table.futures.insert(key(0), FIRST);
        table.stale.insert((key(1), dir));
        let (text, parse) = (seal(table.text(), &mut 0), |text: &str| DirTable::parse(text.as_bytes()));
        assert_eq!(parse(&text), Some(table));
        assert!((0..text.trim_end().len() - 1).all(|length| parse(&text[..length]).is_none()));
        assert_eq!(parse(&text.replace("future", "stale")), None);
    }
}
