//! The log's files: numbered segments of frames. Frames are only appended, and segments are only removed from
//! the front.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::Capacity;
use chronik_files::Host;
use chronik_files::disk::{DiskFile, OpenMode};
use chronik_files::frame::FrameRead;

use super::directory::StorageOptions;
use super::errors::{are_too_many_open, damaged, io_error, unreadable};
use super::format::{HEAD, check_crc, check_head, head, put_crc};
use super::frame::{self, RaftLogRecord};
use crate::codec::{RaftReader, get_optional_log_id, put_optional_log_id};
use crate::error::RaftStartError;
use crate::types::{Entry, LogId};

const NAME: &[u8; 8] = b"CHRONQLG";
const PREFIX: &str = "log-";
/// The last segment is preallocated with zeros this far beyond its end. An fsync that changes neither the file's size
/// nor its blocks only waits for the data.
const AHEAD: Capacity<u64> = Capacity::new(256 << 10, 32);

/// The size of a segment header: magic, version, number (8), the log id before its first entry (25), and the CRC-32C of
/// the last two (4).
const SEGMENT_HEAD: usize = HEAD + 8 + 25 + 4;

/// The log content replayed from the files.
#[derive(Default)]
pub(super) struct ReplayedLog {
    pub(super) entries: VecDeque<Entry>,
    /// The last entry that was removed from the front.
    pub(super) purged: Option<LogId>,
    /// The last entry, also if it is purged.
    pub(super) last: Option<LogId>,
    pub(super) truncation: Option<RaftLogTruncation>,
    /// Files before a gap that an interrupted purge left.
    leftovers: Vec<PathBuf>,
}

struct Segment {
    number: u64,
    path: PathBuf,
    /// Bytes up to the end of its last frame.
    length: u64,
    /// Bytes of the file.
    allocated: u64,
    /// The index of the last entry before it.
    before: Option<u64>,
    /// The highest index of an entry that was ever written to it.
    highest: Option<u64>,
    /// The lowest index at which a frame in this segment truncates the log.
    lowest_truncation: Option<u64>,
}

impl Segment {
    fn new(number: u64, path: PathBuf, before: Option<LogId>) -> Self {
        let before = before.map(|id| id.index);
        Self { number, path, length: 0, allocated: 0, before, highest: None, lowest_truncation: None }
    }

    fn note(&mut self, record: &RaftLogRecord) {
        match record {
            RaftLogRecord::Entries(entries) => {
                self.highest = self.highest.max(entries.last().map(|entry| entry.log_id.index));
            }
            RaftLogRecord::Truncate(since) => self.note_truncation(*since),
            RaftLogRecord::Purge(_) => {}
        }
    }

    fn note_truncation(&mut self, since: u64) {
        self.lowest_truncation = Some(self.lowest_truncation.map_or(since, |lowest| lowest.min(since)));
    }
}

/// A truncated log tail. Its write was incomplete, so it was never acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftLogTruncation {
    /// The file.
    pub path: PathBuf,
    /// The byte position of the truncation.
    pub position: u64,
    /// The number of bytes removed.
    pub bytes: u64,
    /// Why the tail is not a valid frame.
    pub reason: String,
}

/// The files, open for appending.
pub(super) struct LogFile {
    host: Host,
    directory: PathBuf,
    durable: bool,
    segment_bytes: u64,
    segments: VecDeque<Segment>,
    /// The last segment's file.
    active: Option<Arc<dyn DiskFile>>,
    /// The last entry in the files, which the next segment's header records.
    last: Option<LogId>,
}

impl LogFile {
    /// Reads the log in the directory. `snapshot` is the last entry in the snapshot, which must have
    /// everything that was purged.
    pub(super) fn open(
        options: &StorageOptions,
        snapshot: Option<LogId>,
    ) -> Result<(Self, ReplayedLog), RaftStartError> {
        let mut log = Self {
            host: options.host.clone(),
            directory: options.directory.clone(),
            durable: options.durable,
            segment_bytes: options.segment_bytes,
            segments: VecDeque::new(),
            active: None,
            last: None,
        };
        let mut replayed = ReplayedLog::default();
        let numbers = segment_numbers(&options.host, &options.directory)?;
        let begin = first_of_run(&numbers);
        let run = numbers.get(begin..).unwrap_or(&[]);
        for number in run {
            log.read_segment(*number, Some(number) == run.last(), &mut replayed)?;
        }
        if replayed.purged.map(|id| id.index) > snapshot.map(|id| id.index) {
            let problem = format!(
                "the log starts after entry {}, but the snapshot ends at {}: the entries in between are \
                 missing",
                replayed.purged.map_or(0, |id| id.index),
                snapshot.map_or("nothing".to_owned(), |id| id.index.to_string()),
            );
            return Err(damaged(&options.directory.join("snapshot"), 0, problem));
        }
        // These files were deleted before a crash, but only some of the deletions were durable. The snapshot has their
        // entries.
        replayed.leftovers = numbers
            .get(..begin)
            .unwrap_or(&[])
            .iter()
            .map(|n| segment_path(&options.directory, *n))
            .collect();
        log.last = replayed.last;
        Ok((log, replayed))
    }

    /// Repairs the files to match the replayed log, and opens the last one: truncates the torn tail, and removes
    /// leftovers. This is separate from reading, so that nothing is modified if another check finds the log corrupt.
    pub(super) fn settle(&mut self, replayed: &ReplayedLog) -> Result<(), RaftStartError> {
        for path in &replayed.leftovers {
            self.host.disk().remove(path).map_err(io_error("remove", path))?;
        }
        match &replayed.truncation {
            Some(truncation) if truncation.position == 0 => {
                self.host.disk().remove(&truncation.path).map_err(io_error("remove", &truncation.path))?;
            }
            Some(truncation) => {
                truncate_file(&self.host, &truncation.path, truncation.position, self.durable)
                    .map_err(io_error("cut", &truncation.path))?
            }
            None => {}
        }
        if let Some(segment) = self.segments.back() {
            let file = self.host.disk().open(&segment.path, OpenMode::Write);
            self.active = Some(file.map_err(io_error("open", &segment.path))?);
        }
        Ok(())
    }

    fn read_segment(
        &mut self,
        number: u64,
        is_last: bool,
        replayed: &mut ReplayedLog,
    ) -> Result<(), RaftStartError> {
        let path = segment_path(&self.directory, number);
        let bytes = Bytes::from(self.host.read_raw(&path)?.unwrap_or_default());
        let Some(before) = read_head(&path, &bytes, number, is_last)? else {
            // Nothing in it was ever acknowledged.
            let reason = "the first write was incomplete".to_owned();
            replayed.truncation =
                Some(RaftLogTruncation { path, position: 0, bytes: bytes.len() as u64, reason });
            return Ok(());
        };
        if self.segments.is_empty() {
            replayed.purged = before;
            replayed.last = before;
        } else if before != replayed.last {
            let text = |id: Option<LogId>| id.map_or("nothing".to_owned(), |id| id.to_string());
            let problem = format!(
                "the segment continues from {}, but the preceding log ends at {}",
                text(before),
                text(replayed.last)
            );
            return Err(damaged(&path, HEAD, problem));
        }
        let mut segment = Segment::new(number, path.clone(), before);
        let mut position = SEGMENT_HEAD;
        loop {
            match frame::read(&bytes, position) {
                FrameRead::End => break,
                FrameRead::Frame { payload, end } => {
                    let record = frame::decode(bytes.slice_ref(payload))
                        .map_err(|error| unreadable(&path, position, error))?;
                    segment.note(&record);
                    replayed.take(record).map_err(|problem| damaged(&path, position, problem))?;
                    position = end;
                }
                FrameRead::Damaged { broken, next } => {
                    let reason = broken.reason();
                    let problem = format!("{reason}, and a complete frame follows at byte {next}");
                    return Err(damaged(&path, position, problem));
                }
                FrameRead::Torn(broken) if !is_last => {
                    let problem = format!("{}, and a later segment exists", broken.reason());
                    return Err(damaged(&path, position, problem));
                }
                FrameRead::Torn(broken) => {
                    let end = bytes.iter().rposition(|byte| *byte != 0).map_or(position, |last| last + 1);
                    let truncation = end.saturating_sub(position) as u64;
                    replayed.truncation = Some(RaftLogTruncation {
                        path: path.clone(),
                        position: position as u64,
                        bytes: truncation,
                        reason: broken.reason().to_owned(),
                    });
                    break;
                }
            }
        }
        segment.length = position as u64;
        segment.allocated = if replayed.truncation.is_some() { segment.length } else { bytes.len() as u64 };
        self.segments.push_back(segment);
        Ok(())
    }

    /// Appends and fsyncs the frame of `entries`; `last` is the last entry. After a transient error (a full disk), the
    /// partial write is removed and the call may be retried.
    pub(super) fn append(&mut self, frame: &[u8], last: LogId) -> io::Result<()> {
        self.write(frame)?;
        if let Some(segment) = self.segments.back_mut() {
            segment.highest = segment.highest.max(Some(last.index));
        }
        self.last = Some(last);
        Ok(())
    }

    /// Records the truncation of the entries from `since` on; `last` is the new last entry.
    pub(super) fn truncate(&mut self, since: u64, last: Option<LogId>) -> io::Result<()> {
        self.write(&frame::truncate(since))?;
        if let Some(segment) = self.segments.back_mut() {
            segment.note_truncation(since);
        }
        self.last = last;
        Ok(())
    }

    /// Records the purge of the entries up to `upto`, and deletes the segments that held nothing else.
    pub(super) fn purge(&mut self, upto: LogId) -> io::Result<()> {
        self.write(&frame::purge(&upto))?;
        if self.last.is_none_or(|last| last.index <= upto.index) {
            self.last = Some(upto);
        }
        let removed = Vec::from_iter(self.segments.drain(..self.removable(upto.index)));
        let Some((newest, older)) = removed.split_last() else { return Ok(()) };
        // Replay starts after the last gap, and an older segment may not be readable without its predecessor. So the gap
        // must be durable first.
        self.host.disk().remove(&newest.path)?;
        if self.durable && !older.is_empty() {
            self.flush_directory()?;
        }
        older.iter().try_for_each(|segment| self.host.disk().remove(&segment.path))
    }

    /// Returns the number of leading segments that can be deleted. All their entries must be purged, and no later frame
    /// may truncate entries that were in them, because that frame could not be replayed without them.
    fn removable(&self, purged: u64) -> usize {
        let done = self.segments.iter().take_while(|segment| segment.highest <= Some(purged)).count();
        let stands_alone = |first: &usize| {
            let before = self.segments.get(*first).and_then(|segment| segment.before);
            let mut truncations =
                self.segments.iter().skip(*first).filter_map(|segment| segment.lowest_truncation);
            truncations.all(|truncation| Some(truncation) > before)
        };
        let most = done.min(self.segments.len().saturating_sub(1));
        (1..=most).rev().find(stands_alone).unwrap_or(0)
    }

    /// Returns the path of the last segment, the only one that may hold unsynced data.
    pub(super) fn last_path(&self) -> Option<&Path> {
        self.segments.back().map(|segment| segment.path.as_path())
    }

    /// Bytes of all segments.
    pub(super) fn bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.length).sum()
    }

    /// The last segment's file, and where its last frame ends.
    #[cfg(test)]
    pub(super) fn end(&self) -> Option<(PathBuf, usize)> {
        self.segments.back().map(|segment| (segment.path.clone(), segment.length as usize))
    }

    /// Appends a frame, rolling a new segment if the last one is full. Costs one fsync, plus a directory fsync for a
    /// new segment.
    fn write(&mut self, frame: &[u8]) -> io::Result<()> {
        match (&self.active, self.segments.back_mut()) {
            (Some(file), Some(segment)) if segment.length < self.segment_bytes => {
                let end = segment.length + frame.len() as u64;
                let written = if end <= segment.allocated {
                    file.write_all_at(frame, segment.length)
                } else {
                    file.write_all_at(&with_room(frame.to_vec()), segment.length)
                };
                if let Err(error) = written {
                    // If even this fails, the file is not used any more: see the caller.
                    file.set_len(segment.length).map_err(flush_failed)?;
                    segment.allocated = segment.length;
                    return Err(error);
                }
                if self.durable {
                    file.sync_data().map_err(flush_failed)?;
                }
                if end > segment.allocated {
                    segment.allocated = end + AHEAD.get();
                }
                segment.length = end;
                Ok(())
            }
            (Some(file), Some(segment)) => {
                // Frees the unused space. If that fails, the zeros do no harm.
                if file.set_len(segment.length).is_ok() {
                    segment.allocated = segment.length;
                }
                self.begin_segment(frame)
            }
            _ => self.begin_segment(frame),
        }
    }

    fn begin_segment(&mut self, frame: &[u8]) -> io::Result<()> {
        let number = self.segments.back().map_or(1, |segment| segment.number + 1);
        let path = segment_path(&self.directory, number);
        let mut bytes = head(NAME);
        bytes.extend_from_slice(&number.to_le_bytes());
        put_optional_log_id(&mut bytes, self.last.as_ref());
        put_crc(&mut bytes, HEAD);
        bytes.extend_from_slice(frame);
        let mut segment = Segment::new(number, path, self.last);
        segment.length = bytes.len() as u64;
        segment.allocated = segment.length + AHEAD.get();
        let file = self.host.disk().open(&segment.path, OpenMode::Create)?;
        if let Err(error) = file.write_all_at(&with_room(bytes), 0) {
            self.host.disk().remove(&segment.path).map_err(flush_failed)?;
            return Err(error);
        }
        if self.durable {
            file.sync_data().map_err(flush_failed)?;
            self.flush_directory()?;
        }
        self.segments.push_back(segment);
        self.active = Some(file);
        Ok(())
    }

    /// If the directory cannot even be opened for the fsync, nothing is in doubt, and the error is transient.
    fn flush_directory(&self) -> io::Result<()> {
        self.host.flush_folder(&self.directory).map_err(|error| {
            if are_too_many_open(&error.source) { error.source } else { flush_failed(error.source) }
        })
    }
}

/// Pads the bytes with zeros for preallocation.
fn with_room(mut bytes: Vec<u8>) -> Vec<u8> {
    bytes.resize(bytes.len() + AHEAD.get() as usize, 0);
    bytes
}

/// After a failed fsync the disk content is unknown, so this is never a transient error.
fn flush_failed(error: io::Error) -> io::Error {
    io::Error::other(format!("fsync failed: {error}"))
}

impl ReplayedLog {
    fn take(&mut self, record: RaftLogRecord) -> Result<(), String> {
        match record {
            RaftLogRecord::Entries(entries) => {
                for entry in entries {
                    let next = self.last.map_or(0, |last| last.index + 1);
                    if entry.log_id.index != next {
                        return Err(format!("expected entry {next}, found {}", entry.log_id.index));
                    }
                    self.last = Some(entry.log_id);
                    self.entries.push_back(entry);
                }
            }
            RaftLogRecord::Truncate(since) => {
                while self.entries.back().is_some_and(|entry| entry.log_id.index >= since) {
                    self.entries.pop_back();
                }
                self.last = self.entries.back().map(|entry| entry.log_id).or(self.purged);
            }
            RaftLogRecord::Purge(upto) => {
                while self.entries.front().is_some_and(|entry| entry.log_id.index <= upto.index) {
                    self.entries.pop_front();
                }
                self.purged = self.purged.max(Some(upto));
                self.last = self.entries.back().map(|entry| entry.log_id).or(self.purged);
            }
        }
        Ok(())
    }
}

/// Reads the log id in a segment header. Returns `None` if this is the last segment and its first write was incomplete.
fn read_head(
    path: &Path,
    bytes: &Bytes,
    number: u64,
    is_last: bool,
) -> Result<Option<Option<LogId>>, RaftStartError> {
    let torn = is_last && !frame::has_whole_frame(bytes);
    let blank = bytes.len() < SEGMENT_HEAD || bytes.iter().all(|byte| *byte == 0);
    if torn && blank {
        return Ok(None);
    }
    check_head(path, bytes, NAME)?;
    let Some(body) = bytes.get(HEAD..SEGMENT_HEAD).and_then(check_crc) else {
        return if torn { Ok(None) } else { Err(damaged(path, HEAD, "segment header CRC mismatch")) };
    };
    let mut input = RaftReader::new(Bytes::copy_from_slice(body));
    let read =
        input.u64("a segment's number").and_then(|number| Ok((number, get_optional_log_id(&mut input)?)));
    match read {
        Ok((stated, before)) if stated == number => Ok(Some(before)),
        Ok((stated, _)) => Err(damaged(path, HEAD, format!("the header has segment number {stated}"))),
        Err(error) => Err(unreadable(path, HEAD, error)),
    }
}

fn truncate_file(host: &Host, path: &Path, length: u64, durable: bool) -> io::Result<()> {
    let file = host.disk().open(path, OpenMode::Write)?;
    file.set_len(length)?;
    if durable { file.sync_data() } else { Ok(()) }
}

fn segment_path(directory: &Path, number: u64) -> PathBuf {
    directory.join(format!("{PREFIX}{number:020}"))
}

fn segment_numbers(host: &Host, directory: &Path) -> Result<Vec<u64>, RaftStartError> {
    let names = host.disk().list(directory).map_err(io_error("read", directory))?;
    let mut numbers: Vec<u64> =
        names.iter().filter_map(|name| name.strip_prefix(PREFIX)?.parse().ok()).collect();
    numbers.sort();
    Ok(numbers)
}

/// Returns the start of the last run of consecutive numbers.
fn first_of_run(numbers: &[u64]) -> usize {
    let gap = numbers.windows(2).rposition(|pair| matches!(pair, [a, b] if *b != *a + 1));
    gap.map_or(0, |gap| gap + 1)
}
