//! Records that a node took out of service without proof that they were deleted. Only an operator erases them.
//!
//! An entry is a directory in `quarantine/`, with a description and files of record batches. It never changes, so tools
//! may read or discard it while the node runs. The copies in `truncated/` are listed as entries that expire.

use std::collections::BTreeMap;
use std::io;
use std::ops::{ControlFlow, Range};
use std::path::{Path, PathBuf};

use chronik_records::Batch;

use crate::disk::{self, Disk, DiskFile, OpenMode};
use crate::error::LogError;
use crate::ids::PartitionKey;
use crate::segment::{ScanFault, Scanner, log_name, parse_log_name};

const DIR: &str = "quarantine";
/// The directory of the copies that a follower saves before it truncates.
pub(crate) const COPIES: &str = "truncated";
const DESCRIPTION: &str = "entry.txt";
const DESCRIPTION_BYTES: u64 = 4 << 10;
/// The bytes that are copied at a time.
const COPIED_BYTES: usize = 256 << 10;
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
    /// Recovery without a checkpoint truncated the log at a corrupt batch, with which these records begin.
    Corrupt,
    /// A follower truncated records without such a sign, or its topic allows their loss. The entry expires.
    Diverged,
}

impl QuarantineReason {
    /// The reasons of the entries that only an operator removes.
    pub const PERMANENT: [Self; 4] = [Self::Stray, Self::Committed, Self::Truncated, Self::Corrupt];

    /// Returns the name in descriptions and in output.
    pub fn name(self) -> &'static str {
        match self {
            Self::Stray => "stray",
            Self::Truncated => "truncated",
            Self::Committed => "committed",
            Self::Corrupt => "corrupt",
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
            entry.read_description(&entry.stored_description(disk));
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

    fn stored_description(&self, disk: &dyn Disk) -> String {
        let bytes = disk::read_file(disk, &self.path.join(DESCRIPTION), DESCRIPTION_BYTES);
        String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned()
    }

    /// Returns whether its files had more bytes when it was created.
    fn has_shrunk(&self, disk: &dyn Disk) -> bool {
        let description = self.stored_description(disk);
        description
            .lines()
            .filter_map(|line| line.strip_prefix("bytes ")?.parse().ok())
            .any(|bytes| self.bytes < bytes)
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

    fn description(&self, bytes: u64) -> String {
        let topic = self.topic.as_ref();
        let topic = topic.map(|topic| format!("topic {}\npartitions {}\n", topic.name, topic.partitions));
        let end = self.end_offset.map(|end| format!("end-offset {end}\n"));
        let (topic, end) = (topic.unwrap_or_default(), end.unwrap_or_default());
        format!("reason {}\ntime-ms {}\nbytes {bytes}\n{topic}{end}", self.reason.name(), self.time_ms)
    }

    /// Durably and atomically creates this entry, with links to fsynced files. Each gets the name beside it.
    pub(crate) fn create(&self, disk: &dyn Disk, files: &[(String, PathBuf)]) -> Result<(), LogError> {
        self.create_with(disk, |dir| {
            files.iter().try_for_each(|(name, file)| disk.link(file, &dir.join(name)))?;
            files.iter().map(|(_, file)| disk.file_len(file)).sum()
        })
    }

    /// Like [`QuarantineEntry::create`], with a copy of the batches from byte `start` of a file.
    pub(crate) fn create_with_copy(
        &self,
        disk: &dyn Disk,
        from: &dyn DiskFile,
        start: u64,
    ) -> Result<(), LogError> {
        self.create_with(disk, |dir| {
            let copy = disk.open(&dir.join(log_name(self.start_offset)), OpenMode::Create)?;
            let (mut piece, mut bytes) = (vec![0; COPIED_BYTES], 0);
            while let read @ 1.. = from.read_at(&mut piece, start + bytes)? {
                copy.write_all_at(piece.get(..read).unwrap_or_default(), bytes)?;
                bytes += read as u64;
            }
            disk::flush(&*copy).map(|()| bytes)
        })
    }

    /// `fill` puts the files of record batches into a directory, and returns their size.
    fn create_with(
        &self,
        disk: &dyn Disk,
        fill: impl FnOnce(&Path) -> io::Result<u64>,
    ) -> Result<(), LogError> {
        let (unfinished, dir) = (self.unfinished_path(), self.path.parent().unwrap_or(&self.path));
        let write = || {
            if !disk.exists(&self.path)? {
                disk.remove_dir_all(&unfinished)?;
                disk.create_dir_all(&unfinished)?;
                let bytes = fill(&unfinished)?;
                // This also fsyncs the directory, and thus the links.
                disk::replace_file(
                    disk,
                    &unfinished.join(DESCRIPTION),
                    self.description(bytes).as_bytes(),
                    true,
                )?;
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
    /// [`QuarantineEntry::start_offset`]. `visit` also gets an error in place of corrupt or missing batches. Returns
    /// the value with which `visit` breaks.
    pub fn walk<B>(
        &self,
        disk: &dyn Disk,
        visit: &mut dyn FnMut(Result<&Batch<'_>, LogError>) -> ControlFlow<B>,
    ) -> ControlFlow<B> {
        let files = match self.files(disk) {
            Ok(files) => files,
            Err(error) => return visit(Err(error)),
        };
        let end = self.end_offset.unwrap_or(i64::MAX);
        let mut walk =
            EntryWalk { entry: self, next: self.start_offset, has_shrunk: self.has_shrunk(disk), visit };
        // A segment may end in bytes that were rolled back or truncated.
        let limits = files.iter().skip(1).map(|(base, _)| *base).chain([end]).map(|limit| limit.min(end));
        for ((base, path), limit) in files.iter().zip(limits) {
            walk.file(disk, path, *base..limit).unwrap_or_else(|error| walk.skip_to(limit, error))?;
        }
        match walk.next < end && (self.end_offset.is_some() || walk.has_shrunk) {
            true => walk.skip_missing(end),
            false => ControlFlow::Continue(()),
        }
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

/// The progress of [`QuarantineEntry::walk`].
struct EntryWalk<'a, B> {
    entry: &'a QuarantineEntry,
    /// The first offset that `visit` has not got, in a batch or an error.
    next: i64,
    /// Otherwise a gap between two files is from compaction.
    has_shrunk: bool,
    visit: &'a mut dyn FnMut(Result<&Batch<'_>, LogError>) -> ControlFlow<B>,
}

impl<B> EntryWalk<'_, B> {
    /// Visits the batches of a file, which has these `offsets` at most.
    fn file(
        &mut self,
        disk: &dyn Disk,
        path: &Path,
        mut offsets: Range<i64>,
    ) -> Result<ControlFlow<B>, LogError> {
        let file = disk.open(path, OpenMode::Read).map_err(LogError::io("open", path))?;
        let mut scanner = Scanner::new(&*file, 0, file.len().map_err(LogError::io("stat", path))?);
        // A copy begins with the batch that contains its first offset.
        let is_copy = !matches!(self.entry.reason, QuarantineReason::Stray | QuarantineReason::Corrupt);
        let first = match scanner.next_header() {
            Ok(Some((_, first))) if is_copy && first.last_offset() >= offsets.start => first.base_offset,
            _ => offsets.start,
        };
        scanner.back_to(0);
        let mut scanner = scanner.expecting(first.min(offsets.start));
        let mut flow = match self.has_shrunk && self.next < offsets.start.min(offsets.end) {
            true => self.skip_missing(offsets.start.min(offsets.end)),
            false => ControlFlow::Continue(()),
        };
        while flow.is_continue() && self.next.max(offsets.start) < offsets.end {
            match scanner.next_batch_from(self.next..offsets.end) {
                Ok(Some((_, batch))) => {
                    (self.next, offsets.start) = (batch.header().next_offset(), batch.header().next_offset());
                    flow = (self.visit)(Ok(&batch));
                }
                Ok(None) => break,
                Err(ScanFault::Bad { position, what }) => {
                    let intact =
                        scanner.skip_damage(position, &offsets).map_err(|fault| fault.into_error(path))?;
                    let end = intact.map_or(offsets.end, |(_, header)| header.base_offset);
                    // Damage in deleted records costs nothing.
                    if end > self.next {
                        let what = format!("{what}, in {}", self.records_until(end));
                        flow = self.skip_to(end, LogError::Damaged { path: path.to_owned(), position, what });
                    }
                }
                Err(fault) => return Err(fault.into_error(path)),
            }
        }
        Ok(flow)
    }

    fn skip_missing(&mut self, end: i64) -> ControlFlow<B> {
        let missing = io::Error::other(format!("{} are missing", self.records_until(end)));
        self.skip_to(end, LogError::io("read", &self.entry.path)(missing))
    }

    fn skip_to(&mut self, end: i64, error: LogError) -> ControlFlow<B> {
        self.next = self.next.max(end);
        (self.visit)(Err(error))
    }

    fn records_until(&self, end: i64) -> String {
        match end {
            i64::MAX => format!("the records from offset {} on", self.next),
            end => format!("the records from offset {} up to {end}", self.next),
        }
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
