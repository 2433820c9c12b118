//! Files that occupy bytes and inodes while the disk has room, and are deleted when it is full.
//!
//! Deleting data needs a little space: for the metadata record, the journal entry, the next journal file. A free
//! space threshold can't guarantee it, because quotas are not reported and other processes share the disk.
//!
//! Those processes can also take the released reserve. So a few more files, the deletion reserve, are kept even then.
//! One is released at the moment when the journal has no room for a deletion.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use super::NodeStorage;
use crate::disk::{DiskFile, OpenMode, is_full};

/// Number of files in the reserve.
pub(crate) const RESERVE_FILES: u64 = 16;
/// The files of the deletion reserve. They are numbered after those of the reserve and of [`NodeStorage::probe`].
const DELETION_FILES: Range<u64> = 2 * RESERVE_FILES..2 * RESERVE_FILES + 8;

impl NodeStorage {
    /// Bytes in the complete reserve: from 256 KiB on the smallest disks to 4 MiB. 0 if none is kept.
    pub(crate) fn reserve_bytes(&self) -> u64 {
        if self.keeps_reserve { (self.min_free_bytes() / 16).max(256 << 10) } else { 0 }
    }

    /// Creates the missing files of the deletion reserve and then of the reserve, as far as the disk has room.
    ///
    /// # Errors
    /// The disk has no room for all of them.
    pub(crate) fn claim_reserve(&self) -> io::Result<()> {
        self.create_files(DELETION_FILES)?;
        self.create_files(0..RESERVE_FILES)
    }

    /// Frees the reserve's space for subsequent writes.
    pub(crate) fn release_reserve(&self) {
        self.remove_files(0..2 * RESERVE_FILES);
    }

    /// Releases one file of the deletion reserve. Returns false if none is left.
    pub(crate) fn release_for_deletion(&self) -> bool {
        DELETION_FILES.rev().filter(|_| self.keeps_reserve).any(|number| {
            let path = self.reserve_dir().join(number.to_string());
            self.disk.exists(&path).unwrap_or(false) && self.disk.remove(&path).is_ok()
        })
    }

    /// Releases the deletion reserve too, for a recovery that otherwise has no space.
    pub(crate) fn release_all_reserves(&self) {
        self.remove_files(0..DELETION_FILES.end);
    }

    /// Checks that `count` more files, at most [`RESERVE_FILES`], fit in addition to the reserve. Only a write can
    /// detect a quota.
    ///
    /// # Errors
    /// The files do not fit.
    pub(crate) fn probe(&self, count: u64) -> io::Result<()> {
        let files = RESERVE_FILES..RESERVE_FILES + count.min(RESERVE_FILES);
        let created = self.create_files(files.clone());
        self.remove_files(files);
        created
    }

    fn reserve_dir(&self) -> PathBuf {
        self.root.join("reserve")
    }

    fn create_files(&self, numbers: Range<u64>) -> io::Result<()> {
        if !self.keeps_reserve {
            return Ok(());
        }
        let (dir, size) = (self.reserve_dir(), self.reserve_bytes() / RESERVE_FILES);
        let create = |number: u64| {
            let file = self.disk.open(&dir.join(number.to_string()), OpenMode::Create)?;
            match file.allocate(size) {
                Err(error) if is_full(&error) => Err(error),
                Ok(()) if !is_sparse(&*file, size) => Ok(()),
                // Some file systems can't allocate, and ZFS only extends the file.
                _ => file.write_at(&mut [IoSlice::new(&incompressible(number, size))], 0),
            }
        };
        match self.disk.create_dir_all(&dir).and_then(|()| numbers.into_iter().try_for_each(create)) {
            // The log works without a reserve. If the disk is broken, the log's own writes detect that.
            Err(error) if !is_full(&error) => {
                tracing::debug!(path = %dir.display(), %error, "failed to create the disk reserve");
                Ok(())
            }
            created => created,
        }
    }

    fn remove_files(&self, numbers: Range<u64>) {
        for number in numbers.filter(|_| self.keeps_reserve) {
            let path = self.reserve_dir().join(number.to_string());
            if let Err(error) = self.disk.remove(&path) {
                tracing::debug!(path = %path.display(), %error, "failed to release the disk reserve");
            }
        }
    }
}

fn is_sparse(file: &dyn DiskFile, size: u64) -> bool {
    file.os_file().and_then(|file| file.metadata().ok()).is_some_and(|found| found.blocks() * 512 < size)
}

/// Returns the contents of a file, which neither compression nor deduplication shrinks.
fn incompressible(number: u64, size: u64) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(size as usize);
    for word in 0..size.div_ceil(8) {
        bytes.extend_from_slice(
            &BuildHasherDefault::<DefaultHasher>::new().hash_one(number << 32 | word).to_le_bytes(),
        );
    }
    bytes
}
