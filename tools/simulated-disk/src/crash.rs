//! What is left on the disk when a run ends.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use crate::{Change, Contents, Entry, Inode, SimulatedDisk, apply, hold};

/// What survives a torn write is a multiple of this.
pub(crate) const SECTOR: usize = 512;

/// How a run of the node ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crash {
    /// The process is killed: what it wrote is there, and the system has brought it to the disk since.
    Kill,
    /// The process is killed, and the next one comes at once. What was not flushed can be read, and a later power
    /// loss may still take it.
    KillUnflushed,
    /// The machine loses its power: what was not flushed is there, is not there, or is torn, by chance.
    PowerLoss,
}

impl SimulatedDisk {
    /// The disk as the next start finds it. This one answers nothing any more.
    pub fn crash(&self, how: Crash) -> Self {
        hold(&self.contents).stopped = true;
        self.copy(how)
    }

    /// From now on a folder is renamed atomically with its content, and an interrupted write ends between
    /// two sectors, as on a journaling file system.
    pub fn journal(&self) {
        hold(&self.contents).is_journaled = true;
    }

    /// A snapshot: the disk as such a crash would leave it. This disk continues to work.
    pub fn copy(&self, how: Crash) -> Self {
        let mut contents = hold(&self.contents);
        let mut next = Contents {
            random: contents.random(u64::MAX),
            next_inode: contents.next_inode,
            capacity: contents.capacity,
            is_quota: contents.is_quota,
            inode_limit: contents.inode_limit,
            is_journaled: contents.is_journaled,
            reserves_nothing: contents.reserves_nothing,
            ..Contents::default()
        };
        next.names = match how {
            Crash::Kill | Crash::KillUnflushed => contents.names.clone(),
            Crash::PowerLoss => surviving_names(&mut contents),
        };
        next.flushed_names = match how {
            Crash::KillUnflushed => contents.flushed_names.clone(),
            Crash::Kill | Crash::PowerLoss => next.names.clone(),
        };
        let named = next.names.values().chain(next.flushed_names.values()).filter_map(|entry| match entry {
            Entry::File(id) => Some(*id),
            Entry::Folder => None,
        });
        // In order, so that the seed decides what becomes of each.
        for id in named.collect::<BTreeSet<u64>>() {
            let Some(inode) = contents.inodes.get(&id).cloned() else { continue };
            let on_disk = |bytes: Vec<u8>| Inode { now: bytes.clone(), flushed: bytes, ..Inode::default() };
            let inode = match how {
                Crash::Kill => on_disk(inode.now),
                Crash::KillUnflushed => inode,
                Crash::PowerLoss => on_disk(survivors(&mut contents, inode)),
            };
            next.inodes.insert(id, inode);
        }
        Self { contents: Arc::new(Mutex::new(next)) }
    }
}

/// What a power loss leaves of the names of files and folders.
fn surviving_names(contents: &mut Contents) -> BTreeMap<PathBuf, Entry> {
    let mut names = contents.flushed_names.clone();
    // Changes of names that were not flushed may have come through; each by itself.
    let all: Vec<PathBuf> = contents.names.keys().chain(contents.flushed_names.keys()).cloned().collect();
    for path in all {
        if contents.random(2) == 0 {
            match contents.names.get(&path) {
                Some(entry) => names.insert(path, *entry),
                None => names.remove(&path),
            };
        }
    }
    let left = names.clone();
    names.retain(|path, _| {
        !path.ancestors().skip(1).any(|a| contents.names.contains_key(a) && !left.contains_key(a))
    });
    names
}

/// What a power loss leaves of a file.
fn survivors(contents: &mut Contents, inode: Inode) -> Vec<u8> {
    let mut bytes = inode.flushed;
    for change in &inode.since_flush {
        match change {
            Change::Length(_) if contents.random(2) == 0 => {}
            Change::Length(_) => apply(&mut bytes, change),
            Change::Write { position, bytes: new } => {
                // All of it, nothing, or some of its sectors.
                match contents.random(4) {
                    0 => {}
                    1 | 2 => apply(&mut bytes, change),
                    _ => {
                        for (i, sector) in new.chunks(SECTOR).enumerate() {
                            if contents.random(2) == 0 {
                                let position = position + i * SECTOR;
                                apply(&mut bytes, &Change::Write { position, bytes: sector.to_vec() });
                            }
                        }
                    }
                }
            }
        }
    }
    bytes
}
