//! On-disk metadata: a command log and an image snapshot in one directory. Only this module accesses the files.
//!
//! - A commit appends one frame to `metadata.log` and fsyncs it before it is applied and acknowledged.
//! - When the log has grown, the image is written to `metadata.snapshot` (temporary file, fsync, rename, directory
//!   fsync). The log is then replaced by an empty one in the same way.
//! - After a crash between the two steps, the log has commands that are also in the snapshot. They are skipped by
//!   offset.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_files::Host;
use chronik_files::disk::{DiskFile, OpenMode};
use chronik_files::frame::FrameRead;

use crate::command::{Command, Reply};
use crate::error::MetaError;
use crate::frame::{self, CommandFrame};
use crate::history::MetaOffset;
use crate::image::Image;
use crate::snapshot;
use crate::store_error::{StoreError, check_head, io};

const LOG: &str = "metadata.log";
const SNAPSHOT: &str = "metadata.snapshot";
/// A snapshot from another node that is about to replace the snapshot and the log.
const INSTALL: &str = "metadata.install";

/// The log header: a magic and the frame format version.
const LOG_HEAD: [u8; 12] = *b"CHRONMET\x01\0\0\0";

/// Options of the metadata store.
#[derive(Clone, Copy, Debug)]
pub struct StoreOptions {
    /// Whether to fsync each commit. Off only if nothing has to survive the process (`ephemeral`).
    pub flush: bool,
    /// The directory has been used before (it has an identity). A missing log is then an error, not a first
    /// start.
    pub existing: bool,
    /// When the log is larger than this, in bytes, and larger than twice the last snapshot, a new snapshot
    /// replaces it.
    pub snapshot_after_bytes: u64,
}

impl Default for StoreOptions {
    fn default() -> Self {
        Self { flush: true, existing: false, snapshot_after_bytes: 4 << 20 }
    }
}

/// The result of recovery at startup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreRecovery {
    /// The last offset in the snapshot; 0 without a snapshot.
    pub snapshot_offset: MetaOffset,
    /// The number of commands replayed from the log.
    pub replayed: usize,
    /// The torn tail that was truncated, if any.
    pub truncation: Option<MetaLogTruncation>,
}

/// A truncated log tail. Its write was incomplete, so it was never acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetaLogTruncation {
    /// The file.
    pub path: PathBuf,
    /// The byte position of the truncation.
    pub position: u64,
    /// The number of bytes removed.
    pub bytes: u64,
    /// Why the end could not be read.
    pub reason: &'static str,
}

/// The metadata on disk, with the image in memory. One thread owns it: see [`MetaHandle`](crate::MetaHandle).
pub struct MetaStore {
    host: Host,
    directory: PathBuf,
    log: Arc<dyn DiskFile>,
    log_bytes: u64,
    snapshot_bytes: u64,
    image: Arc<Image>,
    options: StoreOptions,
    /// False until this run has fsynced the directories: the previous run may have exited before it did.
    names_flushed: bool,
    /// The log's file was replaced, and the new one could not be opened yet.
    is_log_replaced: bool,
    /// Set after a failed fsync. The disk content is then unknown, so no more commits are accepted.
    poisoned: Option<String>,
}

impl std::fmt::Debug for MetaStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "MetaStore({}, at {})", self.directory.display(), self.image.offset)
    }
}

impl MetaStore {
    /// Opens or creates the metadata in `directory`. A torn tail is truncated and reported; corruption is an error.
    pub fn open(directory: &Path, options: StoreOptions) -> Result<(Self, StoreRecovery), StoreError> {
        Self::open_on(Host::default(), directory, options)
    }

    /// [`MetaStore::open`] on another host.
    pub fn open_on(
        host: Host,
        directory: &Path,
        options: StoreOptions,
    ) -> Result<(Self, StoreRecovery), StoreError> {
        host.make_folder(directory, false)?;
        let log_path = directory.join(LOG);
        let snapshot_path = directory.join(SNAPSHOT);
        let install_path = directory.join(INSTALL);
        if let Some(bytes) = host.read(&install_path)? {
            snapshot::decode(&install_path, &bytes)?;
            exchange(&host, directory, options.flush)?;
        }
        let (mut image, snapshot_bytes) = match host.read(&snapshot_path)? {
            Some(bytes) => (snapshot::decode(&snapshot_path, &bytes)?, Some(bytes.len() as u64)),
            None => (Image::default(), None),
        };
        let mut recovery = StoreRecovery { snapshot_offset: image.offset, ..StoreRecovery::default() };
        let log_bytes = match host.read_raw(&log_path)? {
            Some(bytes) if !is_blank(&bytes) => {
                check_head(&log_path, &bytes, LOG_HEAD)?;
                let end = replay(&log_path, &bytes, &mut image, &mut recovery)?;
                // The log is replaced by an empty one only when the snapshot has all its commands.
                let had_snapshot = options.existing || host.exists(&snapshot_path)?;
                if had_snapshot && snapshot_bytes.is_none() && image.offset == 0 {
                    return Err(StoreError::SnapshotMissing { path: snapshot_path });
                }
                end
            }
            _ if snapshot_bytes.is_some() || options.existing => {
                return Err(StoreError::LogMissing { path: log_path });
            }
            Some(bytes) if !bytes.is_empty() => {
                let reason = "the first write was incomplete";
                recovery.truncation = Some(MetaLogTruncation {
                    path: log_path.clone(),
                    position: 0,
                    bytes: bytes.len() as u64,
                    reason,
                });
                0
            }
            _ => 0,
        };
        let log = host.disk().open(&log_path, OpenMode::Create).map_err(io("open", &log_path))?;
        if recovery.truncation.is_some() {
            log.set_len(log_bytes).map_err(io("cut", &log_path))?;
        }
        // The previous run may have exited between a write and its fsync, and other nodes can fetch the recovered
        // commands.
        if recovery.truncation.is_some() || (options.flush && recovery.replayed > 0) {
            log.sync_data().map_err(io("flush", &log_path))?;
        }
        let store = Self {
            host,
            directory: directory.to_owned(),
            log,
            log_bytes,
            snapshot_bytes: snapshot_bytes.unwrap_or(0),
            image: Arc::new(image),
            options,
            names_flushed: false,
            is_log_replaced: false,
            poisoned: None,
        };
        Ok((store, recovery))
    }

    pub(crate) fn host(&self) -> &Host {
        &self.host
    }

    /// The image as of the last commit.
    pub fn image(&self) -> &Arc<Image> {
        &self.image
    }

    /// Validates each command against the image that the preceding ones produce, writes the valid ones with one fsync,
    /// and applies them. If the write fails, none is applied and each gets the error.
    pub fn commit(&mut self, commands: &[Command]) -> Vec<Result<Reply, MetaError>> {
        let mut next = (*self.image).clone();
        let first = next.offset + 1;
        let mut encoded = Vec::new();
        let mut results: Vec<_> = commands
            .iter()
            .map(|command| {
                next.check_basis(command)?;
                next.check(command)?;
                encoded.push(command.encode());
                Ok(next.apply(command))
            })
            .collect();
        if encoded.is_empty() {
            return results;
        }
        match self.append(&frame::encode(first, &encoded)) {
            Ok(()) => self.image = Arc::new(next),
            Err(problem) => {
                for result in results.iter_mut().filter(|result| result.is_ok()) {
                    *result = Err(MetaError::Storage(problem.clone()));
                }
            }
        }
        results
    }

    /// Writes commands that another node committed, starting at offset `first`, with one fsync, and applies them. Skips
    /// those that are already present.
    ///
    /// # Errors
    /// [`MetaError::Gap`] if commands are missing in between; any other error if one cannot be applied or written. None
    /// is applied then.
    pub fn follow(&mut self, first: MetaOffset, commands: &[Command]) -> Result<(), MetaError> {
        let have = self.image.offset;
        if first > have + 1 {
            return Err(MetaError::Gap { have, first });
        }
        let known = usize::try_from(have + 1 - first).unwrap_or(usize::MAX);
        let new = commands.get(known..).unwrap_or(&[]);
        if new.is_empty() {
            return Ok(());
        }
        let mut next = (*self.image).clone();
        let mut encoded = Vec::with_capacity(new.len());
        for command in new {
            next.check(command)?;
            next.apply(command);
            encoded.push(command.encode());
        }
        self.append(&frame::encode(have + 1, &encoded)).map_err(MetaError::Storage)?;
        self.image = Arc::new(next);
        Ok(())
    }

    fn append(&mut self, frame: &[u8]) -> Result<(), String> {
        if let Some(problem) = &self.poisoned {
            return Err(format!(
                "an earlier fsync failed ({problem}); restart the node when the disk is healthy"
            ));
        }
        if self.is_log_replaced {
            self.reopen().map_err(|error| error.to_string())?;
        }
        let path = self.directory.join(LOG);
        if frame.len() > frame::MAX_PAYLOAD {
            return Err(format!(
                "a command batch of {} bytes exceeds the limit of {}: send fewer commands at a time",
                frame.len(),
                frame::MAX_PAYLOAD
            ));
        }
        let head: &[u8] = if self.log_bytes == 0 { &LOG_HEAD } else { &[] };
        let bytes = [head, frame].concat();
        if let Err(error) = self.log.write_all_at(&bytes, self.log_bytes) {
            // Nothing was acknowledged yet. If the partial frame can be removed, as on a full disk, the next commit may
            // retry. Otherwise the file content is unknown, as after a failed fsync.
            if let Err(error) = self.log.set_len(self.log_bytes) {
                self.poison(&error);
            }
            return Err(format!("cannot write {}: {error}", path.display()));
        }
        if self.options.flush
            && let Err(error) = self.flush()
        {
            self.poison(&error);
            return Err(error.to_string());
        }
        self.log_bytes += bytes.len() as u64;
        Ok(())
    }

    fn poison(&mut self, error: &dyn std::fmt::Display) {
        tracing::error!(%error, "metadata store failed; rejecting all changes until the node is restarted");
        self.poisoned = Some(error.to_string());
    }

    /// Fsyncs the log. The first commit also fsyncs the directories, so that an empty start needs no fsync.
    fn flush(&mut self) -> Result<(), StoreError> {
        let path = self.directory.join(LOG);
        self.log.sync_data().map_err(io("flush", &path))?;
        if !self.names_flushed {
            self.host.flush_folder(&self.directory)?;
            match self.directory.parent() {
                Some(above) if !above.as_os_str().is_empty() => self.host.flush_folder(above)?,
                _ => {}
            }
            self.names_flushed = true;
        }
        Ok(())
    }

    /// True if the log has grown enough to be worth a snapshot.
    pub fn wants_snapshot(&self) -> bool {
        self.poisoned.is_none()
            && !self.is_log_replaced
            && self.log_bytes > self.options.snapshot_after_bytes.max(2 * self.snapshot_bytes)
    }

    /// Writes a snapshot of the image and starts an empty log.
    pub fn snapshot(&mut self) -> Result<(), StoreError> {
        let bytes = snapshot::encode(&self.image);
        replace(&self.host, &self.directory, SNAPSHOT, &bytes, self.options.flush)?;
        self.snapshot_bytes = bytes.len() as u64;
        let begun = replace(&self.host, &self.directory, LOG, &LOG_HEAD, self.options.flush);
        if begun.is_err() {
            // The new log's directory entry may not be durable yet. The next commit fsyncs it.
            self.names_flushed = false;
        }
        self.reopen()?;
        begun
    }

    /// Replaces all metadata by `image` from another node, atomically with respect to crashes: the image is first
    /// written to a separate file, and once that exists, [`open`](Self::open) completes the swap.
    ///
    /// # Errors
    /// If the image could not be written, the old state stays in use. If the swap could not be completed, no further
    /// change is accepted until the store is reopened.
    pub fn install(&mut self, image: Arc<Image>) -> Result<(), StoreError> {
        let bytes = snapshot::encode(&image);
        if let Err(error) = replace(&self.host, &self.directory, INSTALL, &bytes, self.options.flush) {
            self.forget_install();
            return Err(error);
        }
        let exchanged = exchange(&self.host, &self.directory, self.options.flush);
        self.image = image;
        self.snapshot_bytes = bytes.len() as u64;
        if let Err(error) = &exchanged {
            self.poison(error);
        }
        if let Err(error) = self.reopen() {
            self.poison(&error);
            return Err(error);
        }
        exchanged
    }

    /// Removes the leftover of a failed installation. Otherwise the next start would complete it, and lose all later
    /// commits.
    fn forget_install(&mut self) {
        match self.host.remove(&self.directory.join(INSTALL), false) {
            Err(error) => self.poison(&error),
            // The next commit makes the removal durable.
            Ok(()) => self.names_flushed = false,
        }
    }

    /// Opens the current log file. Also needed after a failure, which may have occurred before or after the old log was
    /// replaced: a commit to the replaced file would be lost. If opening fails, for example with too many open files,
    /// the next commit retries.
    fn reopen(&mut self) -> Result<(), StoreError> {
        let path = self.directory.join(LOG);
        let opened = self.host.disk().open(&path, OpenMode::Write);
        match opened.and_then(|log| Ok((log.len()?, log))) {
            Ok((length, log)) => {
                self.log = log;
                self.log_bytes = length;
                self.is_log_replaced = false;
                Ok(())
            }
            Err(error) => {
                self.is_log_replaced = true;
                Err(io("open", &path)(error))
            }
        }
    }
}

/// Atomically replaces the file `name` by one containing `bytes`.
fn replace(host: &Host, directory: &Path, name: &str, bytes: &[u8], flush: bool) -> Result<(), StoreError> {
    Ok(host.replace(&directory.join(name), bytes, flush)?)
}

/// Completes an installation: first an empty log, then the snapshot. Idempotent, so it can be repeated after a crash.
fn exchange(host: &Host, directory: &Path, flush: bool) -> Result<(), StoreError> {
    replace(host, directory, LOG, &LOG_HEAD, flush)?;
    Ok(host.rename(&directory.join(INSTALL), &directory.join(SNAPSHOT), flush)?)
}

/// Whether the first write to this file was never fsynced. Nothing in it was acknowledged.
fn is_blank(bytes: &[u8]) -> bool {
    bytes.len() < LOG_HEAD.len() || bytes.iter().all(|byte| *byte == 0)
}

/// Applies the log's commands to `image`. Returns the length of the valid part.
fn replay(
    path: &Path,
    bytes: &[u8],
    image: &mut Image,
    recovery: &mut StoreRecovery,
) -> Result<u64, StoreError> {
    let mut position = LOG_HEAD.len();
    let damaged = |position: usize, problem: String| StoreError::Damaged {
        path: path.to_owned(),
        position: position as u64,
        problem,
    };
    loop {
        match frame::read(bytes, position) {
            FrameRead::End => return Ok(position as u64),
            FrameRead::Frame { payload, end } => {
                let CommandFrame { first, commands } = frame::decode(payload).map_err(|source| {
                    StoreError::Unreadable { path: path.to_owned(), position: position as u64, source }
                })?;
                if first > image.offset + 1 {
                    let problem = format!("commands {} to {} are missing", image.offset + 1, first - 1);
                    return Err(damaged(position, problem));
                }
                for (offset, command) in (first..).zip(&commands) {
                    if offset <= image.offset {
                        continue;
                    }
                    image.check(command).map_err(|error| {
                        damaged(position, format!("command {offset} cannot be applied: {error}"))
                    })?;
                    image.apply(command);
                    recovery.replayed += 1;
                }
                position = end;
            }
            FrameRead::Damaged { broken, next } => {
                let reason = broken.reason();
                let problem = format!("{reason}, and a complete frame follows at byte {next}");
                return Err(damaged(position, problem));
            }
            FrameRead::Torn(broken) => {
                recovery.truncation = Some(MetaLogTruncation {
                    path: path.to_owned(),
                    position: position as u64,
                    bytes: (bytes.len() - position) as u64,
                    reason: broken.reason(),
                });
                return Ok(position as u64);
            }
        }
    }
}
