//! The root of a `file://` store, which must stay the directory that has the node's objects.
//!
//! After an unmount, the same path leads to another directory, and the next mount hides what is written there. So a
//! node leaves a mark, an empty directory with a random name, and every request first looks for it.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::UNIX_EPOCH;

use chronik_base::sync::Mutex;
use chronik_base::{Timestamp, random};
use chronik_tasks::ThreadGroup;
use serde::{Deserialize, Serialize};

use crate::StoreError;
use crate::operation::Operation;

/// The parent of all nodes' marks.
const MARKS: &str = ".nodes";

/// The number of calls to the directory that run at once.
const THREADS: usize = 16;

/// A mark that a node has left in a `file://` store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryMark {
    /// The store's path.
    pub path: PathBuf,
    name: String,
}

/// The directory of a `file://` store. Clones share their state.
#[derive(Clone)]
pub struct StoreDirectory {
    pub(crate) path: Arc<Path>,
    /// The mark's name. Without one, any directory at the path is accepted.
    mark: Arc<Mutex<Option<String>>>,
    /// The result of the last check.
    was_replaced: Arc<AtomicBool>,
    /// A directory can hang, as a network mount does, and must not occupy the node's blocking pool then.
    pub(crate) threads: ThreadGroup,
}

impl StoreDirectory {
    /// Creates the directory if it is missing, and expects the one of `marks` that has its path.
    pub(crate) fn open(path: &Path, marks: &[DirectoryMark]) -> io::Result<Self> {
        create_durably(path)?;
        let mark = marks.iter().find(|mark| mark.path == path).map(|mark| mark.name.clone());
        let threads = ThreadGroup::new("remote-store", THREADS);
        Ok(Self {
            path: path.into(),
            mark: Arc::new(Mutex::new(mark)),
            was_replaced: Arc::default(),
            threads,
        })
    }

    /// Returns the mark that requests look for.
    pub fn current_mark(&self) -> Option<DirectoryMark> {
        self.mark.lock().clone().map(|name| DirectoryMark { path: self.path.to_path_buf(), name })
    }

    /// Leaves a mark unless there is one, and returns the directory's creation time if the file system has one.
    ///
    /// # Errors
    /// The directory is replaced, cannot be written, or does not respond.
    pub async fn mark(&self) -> Result<Option<Timestamp>, StoreError> {
        self.run("mark", |this| {
            this.check()?;
            if this.current_mark().is_none() {
                let name = random::uuid().to_hex().to_string();
                create_durably(&this.path.join(MARKS).join(&name))?;
                *this.mark.lock() = Some(name);
            }
            let created = fs::metadata(&this.path)?.created().ok();
            Ok(created.and_then(|time| time.duration_since(UNIX_EPOCH).ok()?.as_millis().try_into().ok()))
        })
        .await
    }

    /// Returns whether the directory is missing, or lacks the mark.
    ///
    /// # Errors
    /// It does not respond.
    pub async fn is_replaced(&self) -> Result<bool, StoreError> {
        self.run("check", |this| Ok(this.check().is_err())).await
    }

    /// Returns whether anything is at the path.
    ///
    /// # Errors
    /// It cannot be examined, or does not respond.
    pub async fn exists(&self) -> Result<bool, StoreError> {
        self.run("check", |this| this.path.try_exists()).await
    }

    /// Describes the replacement of the directory, if the last request or check found one.
    pub fn replacement(&self) -> Option<String> {
        self.was_replaced.load(Ordering::Relaxed).then(|| self.describe_replacement())
    }

    fn describe_replacement(&self) -> String {
        format!(
            "the directory {} is missing, or is not the one that this node has used, as after an unmount or a mount \
             over it; bring that one back or, if it is lost for good or has nothing that you need, run `chronik storage \
             claim`",
            self.path.display()
        )
    }

    /// Accepts any directory at the path until the next [`Self::mark`].
    pub fn forget_mark(&self) {
        *self.mark.lock() = None;
    }

    /// Fails if the directory is replaced. Any other failure is left to the request. Blocks on disk I/O.
    pub(crate) fn check(&self) -> io::Result<()> {
        let mark = self.mark.lock().as_ref().map(|name| self.path.join(MARKS).join(name));
        let found = fs::metadata(mark.as_deref().unwrap_or(&self.path));
        let is_replaced = found.is_err_and(|error| error.kind() == io::ErrorKind::NotFound);
        self.was_replaced.store(is_replaced, Ordering::Relaxed);
        if is_replaced { Err(io::Error::other(self.describe_replacement())) } else { Ok(()) }
    }

    async fn run<T: Send + 'static>(
        &self,
        verb: &'static str,
        call: impl FnOnce(&Self) -> io::Result<T> + Send + 'static,
    ) -> Result<T, StoreError> {
        let (operation, this) = (Operation::start(verb, "the directory of remote.storage.url"), self.clone());
        let result = operation.run(0, self.threads.run(move || call(&this))).await?;
        result.unwrap_or_else(Err).map_err(|error| operation.failed(&error.to_string()))
    }
}

fn create_durably(path: &Path) -> io::Result<()> {
    let missing = path.ancestors().take_while(|directory| !directory.exists()).count();
    fs::create_dir_all(path)?;
    path.ancestors()
        .skip(1)
        .take(missing)
        .try_for_each(|parent| chronik_platform::sync_all(&File::open(parent)?))
}
