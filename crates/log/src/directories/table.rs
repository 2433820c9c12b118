//! `log-dirs.txt` in the first log directory: the other directories, and which copy of each partition is authoritative.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use chronik_base::Uuid;
use chronik_files::FileError;

use super::DirError;
use crate::disk::{self, Disk};
use crate::ids::PartitionKey;

/// The file's name.
pub(super) const TABLE: &str = "log-dirs.txt";
/// Enough for four million replicas.
const TABLE_BYTES: u64 = 256 << 20;
/// The id that stands for the first directory.
pub(super) const FIRST: Uuid = Uuid::ZERO;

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
            Ok(bytes) => str::from_utf8(&bytes)
                .ok()
                .and_then(Self::parse)
                .map(Some)
                .ok_or(DirError::CorruptTable(path)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(source) => Err(FileError { action: "read", path, source }.into()),
        }
    }

    /// Replaces the file atomically and durably.
    pub(super) fn write(&self, disk: &dyn Disk, first: &Path) -> Result<(), FileError> {
        chronik_files::replace_on(&disk, &first.join(TABLE), self.text().as_bytes(), true)
    }

    fn text(&self) -> String {
        let mut text =
            "# The log directories and their replicas. Written by the node; do not edit.\n".to_owned();
        for KnownDir { id, cluster, path } in &self.dirs {
            let _ = writeln!(text, "directory {id} {cluster} {}", path.display());
        }
        let mut copy = |kind: &str, key: &PartitionKey, dir: &Uuid| {
            let _ = writeln!(text, "{kind} {dir} {} {}", key.topic_id, key.partition);
        };
        self.homes.iter().for_each(|(key, dir)| copy("replica", key, dir));
        self.futures.iter().for_each(|(key, dir)| copy("future", key, dir));
        self.stale.iter().for_each(|(key, dir)| copy("stale", key, dir));
        let crc = crc32c::crc32c(text.as_bytes());
        text + &format!("crc {crc:08x}\n")
    }

    fn parse(text: &str) -> Option<Self> {
        let (body, crc) = text.rsplit_once("crc ")?;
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
        let text = table.text();
        assert_eq!(DirTable::parse(&text), Some(table));
        assert!((0..text.len() - 1).all(|length| DirTable::parse(&text[..length]).is_none()));
        assert_eq!(DirTable::parse(&text.replace("future", "stale")), None);
    }
}
