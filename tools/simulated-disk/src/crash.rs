//! The state of the disk after a crash.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::{Change, Contents, Entry, Inode, SimulatedDisk, apply};

/// The granularity of a torn write.
pub(crate) const SECTOR: usize = 512;

/// How a run of the node ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crash {
    /// The process is killed. Its writes survive, and the operating system has since flushed them.
    Kill,
    /// The process is killed and restarts immediately. Unflushed data is readable, but a later power loss may still
    /// lose it.
    KillUnflushed,
    /// The machine loses power. Unflushed data randomly survives, is lost or is torn.
    PowerLoss,
}

impl SimulatedDisk {
    /// Returns the disk as the next start finds it. All further operations on this disk fail.
    pub fn crash(&self, how: Crash) -> Self {
        self.contents.lock().stopped = true;
        self.copy(how)
    }

    /// From now on, renames a directory atomically with its contents, and ends an interrupted write on a sector
    /// boundary, as a journaling file system does.
    pub fn journal(&self) {
        self.contents.lock().is_journaled = true;
    }

    /// Returns a disk with only what this one has flushed: the worst outcome of a power loss. It has no faults.
    pub fn flushed_copy(&self) -> Self {
        let contents = self.contents.lock();
        let mut names = contents.flushed_names.clone();
        names.retain(|path, _| path.ancestors().skip(1).all(|dir| contents.flushed_names.contains_key(dir)));
        let inode = |entry: &Entry| {
            let Entry::File(id) = entry else { return None };
            let bytes = &contents.inodes.get(id)?.flushed;
            Some((*id, Inode { now: bytes.clone(), flushed: bytes.clone(), ..Inode::default() }))
        };
        let next = Contents {
            inodes: names.values().filter_map(inode).collect(),
            flushed_names: names.clone(),
            names,
            next_inode: contents.next_inode,
            is_journaled: contents.is_journaled,
            ..Contents::default()
        };
        Self { contents: Arc::new(Mutex::new(next)) }
    }

    /// Returns a snapshot of the disk as such a crash would leave it. This disk continues to work.
    pub fn copy(&self, how: Crash) -> Self {
        let mut contents = self.contents.lock();
        let mut next = Contents {
            random: Some(chronik_base::Random::new(contents.random(u64::MAX))),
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
        // Iterate in order, so that the seed determines each file's outcome.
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

/// Returns the directory entries that survive a power loss.
fn surviving_names(contents: &mut Contents) -> BTreeMap<PathBuf, Entry> {
    let mut names = contents.flushed_names.clone();
    // Each unflushed directory change may have been persisted, independently of the others.
    let all: Vec<PathBuf> = contents.names.keys().chain(contents.flushed_names.keys()).cloned().collect();
    for path in all {
        if contents.random(2) == 0 {
            match contents.names.get(&path) {
                Some(entry) => names.insert(path, *entry),
                None => names.remove(&path),
            };
        }
    }
    // A rename is atomic: a file that had a durable name keeps that or its new one.
    let files = |names: &BTreeMap<PathBuf, Entry>| -> BTreeSet<u64> {
        names
            .values()
            .filter_map(|entry| if let Entry::File(id) = entry { Some(*id) } else { None })
            .collect()
    };
    let nameless = &files(&contents.flushed_names) - &files(&names);
    let renamed =
        contents.names.iter().filter(|(_, entry)| matches!(entry, Entry::File(id) if nameless.contains(id)));
    names.extend(renamed.map(|(path, entry)| (path.clone(), *entry)));
    let left = names.clone();
    names.retain(|path, _| {
        !path
            .ancestors()
            .skip(1)
            .any(|a| (contents.is_journaled || contents.names.contains_key(a)) && !left.contains_key(a))
    });
    names
}

/// Returns the contents of a file after a power loss.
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
