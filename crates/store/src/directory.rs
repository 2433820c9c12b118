//! The root of a `file://` store, which must stay the directory that has the objects.

use std::ffi::OsStr;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use chronik_base::sync::Mutex;
use serde::{Deserialize, Serialize};

/// The directory of all clusters' recovery points. A cluster's other objects are under its id in hex.
pub const RECOVERY_POINTS: &str = "recovery-points";

/// Distinguishes a `file://` store's directory from another one at the same path, such as its volume's mount point.
///
/// It has no device number, which changes from one mount to the next.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryIdentity {
    path: PathBuf,
    inode: u64,
    /// The creation time in nanoseconds since the Unix epoch, if the file system has one.
    pub created_ns: Option<u128>,
}

impl DirectoryIdentity {
    fn read(path: &Path) -> io::Result<Self> {
        let metadata = fs::metadata(path)?;
        let created = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        Ok(Self {
            path: path.to_owned(),
            inode: metadata.ino(),
            created_ns: created.map(|age| age.as_nanos()),
        })
    }
}

pub(crate) struct StoreDirectory {
    pub(crate) path: PathBuf,
    accepted: Mutex<DirectoryIdentity>,
}

impl StoreDirectory {
    /// Expects the `previous` directory if that had this path, and otherwise the present one.
    pub(crate) fn open(path: &Path, previous: Option<&DirectoryIdentity>) -> io::Result<Self> {
        let present = DirectoryIdentity::read(path)?;
        let accepted = previous.filter(|previous| previous.path == path).cloned().unwrap_or(present);
        Ok(Self { path: path.to_owned(), accepted: Mutex::new(accepted) })
    }

    pub(crate) fn identity(&self) -> DirectoryIdentity {
        self.accepted.lock().clone()
    }

    /// Returns whether the directory is missing, or was replaced by one without objects, as after an unmount. A write
    /// would then put its object where the next mount hides it. A copy that has objects becomes the expected directory.
    pub(crate) fn is_gone(&self) -> bool {
        let present = match DirectoryIdentity::read(&self.path) {
            Ok(present) if present == *self.accepted.lock() => return false,
            Ok(present) => present,
            Err(error) => return error.kind() == io::ErrorKind::NotFound,
        };
        let has_objects = fs::read_dir(&self.path).is_ok_and(|entries| {
            entries.map_while(Result::ok).any(|entry| is_for_objects(&entry.file_name()))
        });
        if has_objects {
            *self.accepted.lock() = present;
        }
        !has_objects
    }

    /// Describes the state that [`Self::is_gone`] finds.
    pub(crate) fn outage(&self) -> String {
        format!(
            "the directory {} is missing, or was replaced by one without objects; mount or move the original back \
             or, if that is lost for good, create the directory {}",
            self.path.display(),
            self.path.join(RECOVERY_POINTS).display()
        )
    }
}

/// Other programs' files and `lost+found` do not show that a directory is a bucket.
fn is_for_objects(name: &OsStr) -> bool {
    let is_cluster_id = name.len() == 32 && name.as_encoded_bytes().iter().all(u8::is_ascii_hexdigit);
    is_cluster_id || name == RECOVERY_POINTS
}
