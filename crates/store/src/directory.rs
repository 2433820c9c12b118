//! The root of a `file://` store, which must stay the directory that was opened.

use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

pub(crate) struct StoreDirectory {
    pub(crate) path: PathBuf,
    /// The device and the inode.
    identity: (u64, u64),
}

fn identity(metadata: &Metadata) -> (u64, u64) {
    (metadata.dev(), metadata.ino())
}

impl StoreDirectory {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        Ok(Self { path: path.to_owned(), identity: identity(&fs::metadata(path)?) })
    }

    /// Returns whether the directory is missing, or was replaced by an empty one, as after an unmount. A write would
    /// then put its object where the next mount hides it. Another mount may change the identity, but has the objects.
    pub(crate) fn is_gone(&self) -> bool {
        match fs::metadata(&self.path) {
            Ok(metadata) if identity(&metadata) == self.identity => false,
            Ok(_) => fs::read_dir(&self.path).is_ok_and(|mut entries| entries.next().is_none()),
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        }
    }
}
