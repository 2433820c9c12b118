//! Records that a node took out of service without proof that they were deleted. Only an operator erases them.
//!
//! An entry is a directory in `quarantine/`, with a description and files of record batches. It never changes, so tools
//! may read or discard it while the node runs. The copies in `truncated/` are listed as entries that expire.

use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use chronik_records::Batch;

use crate::disk::{self, Disk, OpenMode};
use crate::error::LogError;
use crate::ids::PartitionKey;
use crate::segment::{Scanner, parse_log_name};

const DIR: &str = "quarantine";
/// The directory of the copies that a follower saves before it truncates.
pub(crate) const COPIES: &str = "truncated";
const DESCRIPTION: &str = "entry.txt";
const DESCRIPTION_BYTES: u64 = 4 << 10;
/// The suffix of an entry that is being created or discarded.
const UNFINISHED: &str = ".tmp";
/// The suffix of a file of record batches.
pub(crate) const BATCHES: &str = ".log";

/// Why records are in the quarantine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuarantineReason {
    /// The metadata no longer has the replica, and does not show its deletion.
    Stray,
    /// The leader lacks committed records, and no operator has accepted their loss.
    Committed,
    /// A follower truncated records that an unclean election gave up, or that were committed if its leader went back in time.
    Truncated,
    /// A follower truncated records without such a sign, or its topic allows their loss. The entry expires.
    Diverged,
}

impl QuarantineReason {
    /// The reasons of the entries that only an operator removes.
    pub const PERMANENT: [Self; 3] = [Self::Stray, Self::Committed, Self::Truncated];

    /// Returns the name in descriptions and in output.
    pub fn name(self) -> &'static str {
        match self {
            Self::Stray => "stray",
            Self::Truncated => "truncated",
            Self::Committed => "committed",
            Self::Diverged => "diverged",
        }
    }
}

/// What the metadata last said about a log's topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownTopic {
    /// Its name.
    pub name: String,
    /// Its number of partitions.
    pub partitions: i32,
}

/// Records of one replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuarantineEntry {
    /// Its directory; for [`QuarantineReason::Diverged`], its file.
    pub path: PathBuf,
    /// The partition.
    pub key: PartitionKey,
    /// `None` if only the topic id is known.
    pub topic: Option<KnownTopic>,
    /// Why it exists.
    pub reason: QuarantineReason,
    /// When it was created, in milliseconds since the Unix epoch.
    pub time_ms: i64,
    /// The first offset. The files may also have earlier records, which were deleted.
    pub start_offset: i64,
    /// The offset after the last record, if it is known.
    pub end_offset: Option<i64>,
    /// The size of its files of record batches.
    pub bytes: u64,
}

impl QuarantineEntry {
    /// Returns the entries of a log directory, by partition. Blocks on disk I/O.
    ///
    /// # Errors
    /// A directory cannot be listed. An entry whose description is unreadable is listed without it.
    pub fn list(disk: &dyn Disk, root: &Path) -> Result<Vec<Self>, LogError> {
        let list = |dir: &Path| disk.list(dir).map_err(LogError::io("list", dir));
        let (dir, copies) = (root.join(DIR), root.join(COPIES));
        let (names, mut entries) = (list(&dir)?, Vec::new());
        for name in names.iter().filter(|name| !name.ends_with(UNFINISHED)) {
            let Some(mut entry) = Self::named(dir.join(name), name, QuarantineReason::Stray) else {
                continue;
            };
            let description = disk::read_file(disk, &entry.path.join(DESCRIPTION), DESCRIPTION_BYTES);
            entry.read_description(&String::from_utf8_lossy(&description.unwrap_or_default()));
            entry.bytes = entry.files(disk)?.iter().filter_map(|(_, file)| disk.file_len(file).ok()).sum();
            entries.push(entry);
        }
        for name in list(&copies)? {
            let stem = name.strip_suffix(BATCHES);
            let stem = stem.filter(|stem| names.binary_search_by(|kept| kept.as_str().cmp(stem)).is_err());
            let copy =
                stem.and_then(|stem| Self::named(copies.join(&name), stem, QuarantineReason::Diverged));
            entries.extend(copy.map(|copy| Self {
                time_ms: disk.modified_ms(&copy.path).unwrap_or(0),
                bytes: disk.file_len(&copy.path).unwrap_or(0),
                ..copy
            }));
        }
        entries.sort_by_key(|entry| (entry.key, entry.time_ms));
        Ok(entries)
    }

    fn named(path: PathBuf, name: &str, reason: QuarantineReason) -> Option<Self> {
        let (key, start_offset) = parse_name(name)?;
        Some(Self { path, key, topic: None, reason, time_ms: 0, start_offset, end_offset: None, bytes: 0 })
    }

    /// Returns the path of an entry. `serial` distinguishes those with the same partition and first offset.
    pub(crate) fn path_in(root: &Path, key: PartitionKey, start_offset: i64, serial: i64) -> PathBuf {
        root.join(DIR).join(format!("{key}-{:020}-{:010}", start_offset.max(0), serial.max(0)))
    }

    fn read_description(&mut self, text: &str) {
        let fields: BTreeMap<&str, &str> = text.lines().filter_map(|line| line.split_once(' ')).collect();
        let number = |name| fields.get(name).and_then(|value| value.parse::<i64>().ok());
        let is_named = |reason: &QuarantineReason| fields.get("reason") == Some(&reason.name());
        self.reason = QuarantineReason::PERMANENT.into_iter().find(is_named).unwrap_or(self.reason);
        let partitions = number("partitions").and_then(|count| i32::try_from(count).ok());
        self.topic = fields
            .get("topic")
            .zip(partitions)
            .map(|(name, partitions)| KnownTopic { name: (*name).to_owned(), partitions });
        (self.time_ms, self.end_offset) = (number("time-ms").unwrap_or(0), number("end-offset"));
    }

    fn description(&self) -> String {
        let topic = self.topic.as_ref();
        let topic = topic.map(|topic| format!("topic {}\npartitions {}\n", topic.name, topic.partitions));
        let end = self.end_offset.map(|end| format!("end-offset {end}\n"));
        let (topic, end) = (topic.unwrap_or_default(), end.unwrap_or_default());
        format!("reason {}\ntime-ms {}\n{topic}{end}", self.reason.name(), self.time_ms)
    }

    /// Durably and atomically creates this entry, with links to fsynced files. Each gets the name beside it.
    pub(crate) fn create(&self, disk: &dyn Disk, files: &[(String, PathBuf)]) -> Result<(), LogError> {
        let (unfinished, dir) = (self.unfinished_path(), self.path.parent().unwrap_or(&self.path));
        let write = || {
            if !disk.exists(&self.path)? {
                disk.remove_dir_all(&unfinished)?;
                disk.create_dir_all(&unfinished)?;
                files.iter().try_for_each(|(name, file)| disk.link(file, &unfinished.join(name)))?;
                // This also fsyncs the directory, and thus the links.
                disk::replace_file(disk, &unfinished.join(DESCRIPTION), self.description().as_bytes(), true)?;
                disk.rename(&unfinished, &self.path)?;
            }
            disk.sync_dir(dir)?;
            disk.sync_dir(dir.parent().unwrap_or(dir))
        };
        let written = write().inspect_err(|_| drop(disk.remove_dir_all(&unfinished)));
        written.map_err(LogError::io("write", &self.path))
    }

    fn unfinished_path(&self) -> PathBuf {
        let mut path = self.path.clone().into_os_string();
        path.push(UNFINISHED);
        path.into()
    }

    /// Returns its short id: eight hexadecimal digits.
    pub fn id(&self) -> String {
        format!("{:08x}", crc32c::crc32c(self.path.file_name().unwrap_or_default().as_encoded_bytes()))
    }

    /// Returns the name of its topic, or else the topic id.
    pub fn topic_name(&self) -> String {
        self.topic.as_ref().map_or_else(|| self.key.topic_id.to_string(), |topic| topic.name.clone())
    }

    /// Returns the files of record batches in offset order, each with its base offset.
    fn files(&self, disk: &dyn Disk) -> Result<Vec<(i64, PathBuf)>, LogError> {
        if self.reason == QuarantineReason::Diverged {
            return Ok(vec![(self.start_offset, self.path.clone())]);
        }
        let names = disk.list(&self.path).map_err(LogError::io("list", &self.path))?;
        Ok(names.iter().filter_map(|name| Some((parse_log_name(name)?, self.path.join(name)))).collect())
    }

    /// Calls `visit` with each batch in offset order, after checking its CRC. The first may begin before
    /// [`QuarantineEntry::start_offset`]. After an error, which `visit` gets too, the rest of that file is skipped.
    /// Returns the value with which `visit` breaks.
    pub fn walk<B>(
        &self,
        disk: &dyn Disk,
        visit: &mut dyn FnMut(Result<&Batch<'_>, LogError>) -> ControlFlow<B>,
    ) -> ControlFlow<B> {
        let files = match self.files(disk) {
            Ok(files) => files,
            Err(error) => return visit(Err(error)),
        };
        let (end, mut next, mut has_failed) = (self.end_offset.unwrap_or(i64::MAX), self.start_offset, false);
        // A segment may end in bytes that were rolled back or truncated.
        let limits = files.iter().skip(1).map(|(base, _)| *base).chain([end]).map(|limit| limit.min(end));
        for ((_, path), limit) in files.iter().zip(limits) {
            let mut scan = || {
                let file = disk.open(path, OpenMode::Read).map_err(LogError::io("open", path))?;
                let mut scanner = Scanner::new(&*file, 0, file.len().map_err(LogError::io("stat", path))?);
                while next < limit
                    && let Some((_, batch)) =
                        scanner.next_batch_from(next).map_err(|fault| fault.into_error(path))?
                    && batch.header().base_offset < limit
                {
                    next = batch.header().next_offset();
                    if let ControlFlow::Break(with) = visit(Ok(&batch)) {
                        return Ok(ControlFlow::Break(with));
                    }
                }
                Ok(ControlFlow::Continue(()))
            };
            let scanned = scan();
            has_failed = scanned.is_err();
            scanned.unwrap_or_else(|error| visit(Err(error)))?;
        }
        if self.end_offset.is_some() && next < end && !has_failed {
            let missing = format!("the records from offset {next} up to {end} are missing");
            return visit(Err(LogError::io("read", &self.path)(io::Error::other(missing))));
        }
        ControlFlow::Continue(())
    }

    /// Erases the entry. Blocks on disk I/O.
    ///
    /// # Errors
    /// It cannot be removed. No partial entry remains listed.
    pub fn discard(&self, disk: &dyn Disk) -> Result<(), LogError> {
        let (unfinished, dir) = (self.unfinished_path(), self.path.parent().unwrap_or(&self.path));
        let remove = || {
            if self.reason == QuarantineReason::Diverged {
                return disk.remove(&self.path);
            }
            disk.remove(&self.copy_path())?;
            disk.remove_dir_all(&unfinished)?;
            disk.rename(&self.path, &unfinished)?;
            disk.sync_dir(dir)?;
            disk.remove_dir_all(&unfinished)
        };
        remove().map_err(LogError::io("remove", &self.path))
    }

    /// Returns the path of the copy in `truncated/` that has this entry's name.
    pub(crate) fn copy_path(&self) -> PathBuf {
        let mut name = self.path.file_name().unwrap_or_default().to_owned();
        name.push(BATCHES);
        self.path.ancestors().nth(2).unwrap_or(&self.path).join(COPIES).join(name)
    }
}

/// Returns the partition and the first offset in the name of an entry or a copy.
pub(crate) fn parse_name(name: &str) -> Option<(PartitionKey, i64)> {
    let mut parts = name.rsplitn(3, '-').skip(1);
    let start_offset = parts.next()?.parse().ok()?;
    Some((PartitionKey::parse(parts.next()?)?, start_offset))
}

/// Removes what a crash left of entries that were being created or discarded. The next startup retries any failure.
pub(crate) fn remove_unfinished(disk: &dyn Disk, root: &Path) {
    let dir = root.join(DIR);
    for name in disk.list(&dir).unwrap_or_default().iter().filter(|name| name.ends_with(UNFINISHED)) {
        let _ = disk.remove_dir_all(&dir.join(name));
    }
}
