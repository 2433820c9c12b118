//! The group that is being collected for the next write to the journal.
//!
//! Appends take the lock for as long as it takes to copy a small batch; the writer takes everything at once.
//! Logs put entries in here, so the queue knows nothing of them: it holds handles of whatever `P` is.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex};

use bytes::{Bytes, BytesMut};
use chronik_base::Capacity;
use chronik_records::{BatchHeader, HEADER_SIZE};

use crate::entry::{
    ENTRY_HEADER, FILE_HEADER, JournalEntryKind, PartitionDefinition, TruncationPoint, encode_header,
};
use crate::sync::Lock;

/// Bytes of a buffer that groups are collected in; it also serves the readers of the logs' tails.
const CHUNK: Capacity = Capacity::new(256 << 10, 200);
/// What an entry is charged to the reserve beside its batch: its header, a definition, a flush mark.
const RESERVE_OVERHEAD: u64 = 64;
/// Less than this is left of a budget that counts as used up.
const RESERVE_LOW: u64 = 1 << 10;
/// "No entry follows."
pub(crate) const NONE: u32 = u32::MAX;

/// What a partition knows of its place in the queue; kept under the partition's lock.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct QueueMark {
    file: u64,
    slot: u32,
    group: u64,
    part: u32,
}

/// One entry of a group.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QueuedEntry {
    /// Where in the group's buffers: which one, where in it, and how many bytes of journal.
    pub(crate) chunk: u32,
    pub(crate) start: u32,
    pub(crate) length: u32,
    pub(crate) kind: JournalEntryKind,
    /// The partition's next entry in the group.
    pub(crate) next: u32,
    /// For batches: offsets, place in the segment, and largest timestamp.
    pub(crate) base_offset: i64,
    pub(crate) last_offset: i64,
    pub(crate) segment: i64,
    pub(crate) position: u64,
    pub(crate) size: u32,
    pub(crate) max_timestamp: i64,
}

/// A partition's share of a group.
pub(crate) struct PartitionShare<P> {
    pub(crate) partition: Arc<P>,
    /// The log's end after the share.
    pub(crate) end: i64,
    pub(crate) first: u32,
    pub(crate) last: u32,
}

/// A batch that goes straight to its segment.
pub(crate) struct DirectWrite {
    pub(crate) part: u32,
    pub(crate) segment: i64,
    pub(crate) position: u64,
    /// The bytes that the broker owns, in place of the body's first 16.
    pub(crate) prefix: [u8; 16],
    pub(crate) body: Bytes,
    /// See [`WritePath::Copied`].
    pub(crate) is_copied: bool,
}

impl DirectWrite {
    /// Whether the next one lies behind it in the same segment.
    pub(crate) fn is_followed_by(&self, next: &Self) -> bool {
        let end = self.position + self.body.len() as u64;
        (self.part, self.segment, end) == (next.part, next.segment, next.position)
    }
}

/// What one write to the journal carries.
pub(crate) struct AppendGroup<P> {
    pub(crate) id: u64,
    /// The journal file it goes to.
    pub(crate) file: u64,
    pub(crate) chunks: Vec<Bytes>,
    /// Bytes of journal.
    pub(crate) journal_bytes: u64,
    /// Bytes of batches, direct ones included.
    pub(crate) batch_bytes: u64,
    /// Records in these batches.
    pub(crate) records: u64,
    pub(crate) entries: Vec<QueuedEntry>,
    pub(crate) parts: Vec<PartitionShare<P>>,
    pub(crate) directs: Vec<DirectWrite>,
    /// Entries ever queued, up to and with the last one of this group.
    pub(crate) last_sequence: u64,
}

impl<P> Default for AppendGroup<P> {
    fn default() -> Self {
        Self {
            id: 0,
            file: 0,
            chunks: Vec::new(),
            journal_bytes: 0,
            batch_bytes: 0,
            records: 0,
            entries: Vec::new(),
            parts: Vec::new(),
            directs: Vec::new(),
            last_sequence: 0,
        }
    }
}

/// How a batch gets to its segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WritePath {
    /// Through the journal, and later from memory.
    Journal,
    /// At once. The journal gets a marker.
    Direct,
    /// The same, and nobody waits for its flush.
    Copied,
}

/// What is to be queued.
pub(crate) enum QueueItem<'a> {
    Batch { header: &'a BatchHeader, bytes: &'a Bytes, location: SegmentLocation, way: WritePath },
    LogStart(i64),
    Truncate(TruncationPoint),
    Reset(i64),
    Delete,
    Create,
}

/// Where a batch goes in its log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SegmentLocation {
    pub(crate) segment: i64,
    pub(crate) position: u64,
    /// The segment begins with it.
    pub(crate) roll: bool,
}

/// Why nothing is taken.
struct QueueRejection {
    reason: Arc<str>,
    /// Space is short: what gives some back is taken all the same.
    for_space: bool,
}

/// What is collected, and where it will be written.
struct QueueState<P> {
    /// Why nothing is taken, if so.
    refusing: Option<QueueRejection>,
    /// Bytes that a full disk still accepts from the logs that may use its reserve, while `is_reserve_open`.
    reserve_budget: u64,
    is_reserve_open: bool,
    group: AppendGroup<P>,
    /// Complete groups that wait for the writer, because the file was left.
    ready: VecDeque<AppendGroup<P>>,
    /// Emptied groups, for their vectors.
    spare: Vec<AppendGroup<P>>,
    chunk: BytesMut,
    file: u64,
    file_bytes: u64,
    file_limit: u64,
    next_slot: u32,
    next_group: u64,
    sequence: u64,
    /// Bytes of all batches so far. It is under this lock so that appends share no further cache line.
    batch_bytes: u64,
    writer_waits: bool,
    stop: bool,
}

/// See the module's description.
pub(crate) struct JournalQueue<P> {
    collecting: Mutex<QueueState<P>>,
    wake: Condvar,
    appended: AtomicU64,
    bytes: AtomicU64,
}

impl<P> JournalQueue<P> {
    /// An empty queue whose first group goes to journal file `file`. Files are left at `file_limit` bytes.
    pub(crate) fn new(file: u64, file_limit: u64) -> Self {
        let group = AppendGroup { id: 1, file, ..AppendGroup::default() };
        Self {
            collecting: Mutex::new(QueueState {
                refusing: None,
                reserve_budget: 0,
                is_reserve_open: false,
                group,
                ready: VecDeque::new(),
                spare: Vec::new(),
                chunk: BytesMut::new(),
                file,
                file_bytes: FILE_HEADER as u64,
                file_limit,
                next_slot: 0,
                next_group: 2,
                sequence: 0,
                batch_bytes: 0,
                writer_waits: false,
                stop: false,
            }),
            wake: Condvar::new(),
            appended: AtomicU64::new(0),
            bytes: AtomicU64::new(0),
        }
    }

    /// Entries ever queued.
    pub(crate) fn appended(&self) -> u64 {
        self.appended.load(Ordering::Acquire)
    }

    /// Bytes of batches ever queued.
    pub(crate) fn appended_bytes(&self) -> u64 {
        self.collecting.hold().batch_bytes
    }

    /// Bytes of memory that wait to be written.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::SeqCst)
    }

    /// Adds an entry of a partition whose lock the caller holds; `define` says how its log stands before the
    /// entry. Fails with the reason if the storage takes no writes. `uses_reserve` is called only on a full disk.
    pub(crate) fn push(
        &self,
        partition: &Arc<P>,
        mark: &mut QueueMark,
        end: i64,
        define: impl FnOnce() -> PartitionDefinition,
        item: &QueueItem<'_>,
        uses_reserve: impl FnOnce() -> bool,
    ) -> Result<(), Arc<str>> {
        let mut collecting = self.collecting.hold();
        if collecting.refusing.is_some() {
            collecting.admit_despite_rejection(item, uses_reserve())?;
        }
        if collecting.file_bytes >= collecting.file_limit {
            collecting.leave_file();
        }
        if mark.file != collecting.file {
            mark.file = collecting.file;
            mark.slot = collecting.next_slot;
            collecting.next_slot += 1;
            let part = collecting.part(partition, mark, end);
            collecting.control(part, JournalEntryKind::Define, mark.slot, &define().encode());
        }
        let part = collecting.part(partition, mark, end);
        let slot = mark.slot;
        let mut memory = ENTRY_HEADER;
        match item {
            QueueItem::Batch { header, bytes, location, way } => {
                memory += bytes.len();
                collecting.batch(part, slot, header, bytes, *location, *way);
                collecting.batch_bytes += bytes.len() as u64;
                collecting.group.batch_bytes += bytes.len() as u64;
                collecting.group.records += u64::from(header.record_count.unsigned_abs());
            }
            QueueItem::LogStart(offset) => {
                collecting.control(part, JournalEntryKind::LogStart, slot, &offset.to_le_bytes())
            }
            QueueItem::Truncate(point) => {
                collecting.control(part, JournalEntryKind::Truncate, slot, &point.encode())
            }
            QueueItem::Reset(offset) => {
                collecting.control(part, JournalEntryKind::Reset, slot, &offset.to_le_bytes())
            }
            QueueItem::Delete => collecting.control(part, JournalEntryKind::Delete, slot, &[]),
            // The definition that precedes it, at a partition's first entry, says all.
            QueueItem::Create => {}
        }
        collecting.sequence += 1;
        collecting.group.last_sequence = collecting.sequence;
        self.appended.store(collecting.sequence, Ordering::Release);
        self.bytes.fetch_add(memory as u64, Ordering::Relaxed);
        Ok(())
    }

    /// Wakes the writer if there is something for it.
    pub(crate) fn kick(&self) {
        let mut collecting = self.collecting.hold();
        let has_work = !collecting.group.entries.is_empty() || !collecting.ready.is_empty();
        if collecting.writer_waits && has_work {
            collecting.writer_waits = false;
            // The writer would only wake to wait for the lock.
            drop(collecting);
            self.wake.notify_one();
        }
    }

    /// Takes the next group; `None` if there is none. Whoever takes one holds the journal's lock until it is
    /// written: groups go to the journal in their order.
    pub(crate) fn take(&self) -> Option<AppendGroup<P>> {
        self.collecting.hold().take()
    }

    /// The same if the next group has at most so many bytes, all of them for this journal file.
    pub(crate) fn take_small(&self, file: u64, bytes_max: u64) -> Option<AppendGroup<P>> {
        let mut collecting = self.collecting.hold();
        let group = &collecting.group;
        let is_small = group.journal_bytes <= bytes_max && group.directs.is_empty();
        let is_next = group.file == file && collecting.ready.is_empty();
        if is_small && is_next { collecting.take() } else { None }
    }

    /// Waits until there is a group; false once the queue is stopped and empty.
    pub(crate) fn wait(&self) -> bool {
        let mut collecting = self.collecting.hold();
        loop {
            if !collecting.group.entries.is_empty() || !collecting.ready.is_empty() {
                return true;
            }
            if collecting.stop {
                return false;
            }
            collecting.writer_waits = true;
            collecting = crate::sync::wait(&self.wake, collecting);
        }
    }

    /// Gives a group's vectors back after it was written.
    pub(crate) fn recycle(&self, mut group: AppendGroup<P>) {
        group.chunks.clear();
        group.entries.clear();
        group.parts.clear();
        group.directs.clear();
        let mut collecting = self.collecting.hold();
        if collecting.spare.len() < 2 && group.entries.capacity() <= 4096 {
            collecting.spare.push(group);
        }
    }

    /// Notes that memory of so many bytes no longer waits to be written.
    pub(crate) fn release(&self, group: &AppendGroup<P>) {
        let headers = (group.entries.len() * ENTRY_HEADER) as u64;
        let waiting = group.batch_bytes + headers;
        // Definitions are not counted when they are queued: never below zero.
        let _ =
            self.bytes.fetch_update(Ordering::SeqCst, Ordering::Relaxed, |b| Some(b.saturating_sub(waiting)));
    }

    /// What is appended from now on goes to the next journal file, whose number it gives.
    pub(crate) fn leave_file(&self) -> u64 {
        let mut collecting = self.collecting.hold();
        collecting.leave_file();
        collecting.file
    }

    /// Takes nothing more, for this reason, and gives what was waiting.
    pub(crate) fn refuse(&self, reason: Arc<str>) -> Vec<AppendGroup<P>> {
        let mut collecting = self.collecting.hold();
        collecting.refusing = Some(QueueRejection { reason, for_space: false });
        collecting.is_reserve_open = false;
        let mut groups = Vec::new();
        while let Some(group) = collecting.take() {
            groups.push(group);
        }
        self.bytes.store(0, Ordering::Relaxed);
        groups
    }

    /// Takes nothing new, for this reason, while what waits is still written. Where it is `for_space`, the
    /// starts of logs may still move up, and logs may be deleted.
    pub(crate) fn refuse_new(&self, reason: Arc<str>, for_space: bool) {
        self.collecting.hold().refusing = Some(QueueRejection { reason, for_space });
    }

    /// Takes entries again, unless it is stopped: nobody would write them.
    pub(crate) fn accept(&self) {
        let mut collecting = self.collecting.hold();
        if !collecting.stop {
            collecting.refusing = None;
            (collecting.reserve_budget, collecting.is_reserve_open) = (0, false);
        }
    }

    /// Sets how many bytes may be written to the reserve of a full disk.
    pub(crate) fn set_reserve_budget(&self, bytes: u64) {
        self.collecting.hold().reserve_budget = bytes;
    }

    /// Accepts entries within that budget, until the next [`JournalQueue::refuse`].
    pub(crate) fn open_reserve(&self) {
        self.collecting.hold().is_reserve_open = true;
    }

    /// True while entries are accepted within that budget.
    pub(crate) fn has_reserve(&self) -> bool {
        let collecting = self.collecting.hold();
        let is_full = collecting.refusing.as_ref().is_some_and(|rejection| rejection.for_space);
        is_full && collecting.is_reserve_open && collecting.reserve_budget >= RESERVE_LOW
    }

    /// Lets the writer end once it has written what is there.
    pub(crate) fn stop(&self) {
        let mut collecting = self.collecting.hold();
        collecting.stop = true;
        let closed = || QueueRejection { reason: "the log is closed".into(), for_space: false };
        collecting.refusing.get_or_insert_with(closed).for_space = false;
        collecting.writer_waits = false;
        self.wake.notify_all();
    }
}

impl<P> QueueState<P> {
    /// Admits what a full disk still accepts, and charges it to the reserve.
    #[cold]
    fn admit_despite_rejection(&mut self, item: &QueueItem<'_>, uses_reserve: bool) -> Result<(), Arc<str>> {
        let Some(rejection) = &self.refusing else { return Ok(()) };
        let payload = match item {
            QueueItem::LogStart(_) | QueueItem::Delete if rejection.for_space => return Ok(()),
            QueueItem::Batch { bytes, .. } if uses_reserve => Some(bytes.len() as u64),
            // The first consumer group creates the offsets topic.
            QueueItem::Create => Some(0),
            _ => None,
        };
        let cost = payload.filter(|_| rejection.for_space && self.is_reserve_open);
        let left = cost.and_then(|cost| self.reserve_budget.checked_sub(cost + RESERVE_OVERHEAD));
        self.reserve_budget = left.ok_or_else(|| rejection.reason.clone())?;
        Ok(())
    }

    fn take(&mut self) -> Option<AppendGroup<P>> {
        if let Some(group) = self.ready.pop_front() {
            return Some(group);
        }
        if self.group.entries.is_empty() {
            return None;
        }
        Some(self.seal())
    }

    /// Ends the current group and begins another.
    fn seal(&mut self) -> AppendGroup<P> {
        if !self.chunk.is_empty() {
            let bytes = self.chunk.split().freeze();
            self.group.chunks.push(bytes);
        }
        let mut next = self.spare.pop().unwrap_or_default();
        next.id = self.next_group;
        next.file = self.file;
        next.journal_bytes = 0;
        next.batch_bytes = 0;
        next.records = 0;
        next.last_sequence = self.sequence;
        self.next_group += 1;
        std::mem::replace(&mut self.group, next)
    }

    fn leave_file(&mut self) {
        if !self.group.entries.is_empty() {
            let group = self.seal();
            self.ready.push_back(group);
        }
        self.file += 1;
        self.file_bytes = FILE_HEADER as u64;
        self.next_slot = 0;
        self.group.file = self.file;
    }

    /// The partition's share of the group.
    fn part(&mut self, partition: &Arc<P>, mark: &mut QueueMark, end: i64) -> u32 {
        if mark.group == self.group.id
            && let Some(part) = self.group.parts.get_mut(mark.part as usize)
        {
            part.end = end;
            return mark.part;
        }
        mark.group = self.group.id;
        mark.part = self.group.parts.len() as u32;
        self.group.parts.push(PartitionShare { partition: partition.clone(), end, first: NONE, last: NONE });
        mark.part
    }

    /// Room for so many bytes in one piece; gives where they begin.
    fn room(&mut self, bytes: usize) -> (u32, u32) {
        if self.chunk.capacity() - self.chunk.len() < bytes {
            if !self.chunk.is_empty() {
                let full = self.chunk.split().freeze();
                self.group.chunks.push(full);
            }
            self.chunk = BytesMut::with_capacity(bytes.max(CHUNK.get()));
        }
        (self.group.chunks.len() as u32, self.chunk.len() as u32)
    }

    fn link(&mut self, part: u32, entry: QueuedEntry) {
        let index = self.group.entries.len() as u32;
        self.group.journal_bytes += u64::from(entry.length);
        self.file_bytes += u64::from(entry.length);
        self.group.entries.push(entry);
        let Some(part) = self.group.parts.get_mut(part as usize) else { return };
        if part.first == NONE {
            part.first = index;
        } else if let Some(last) = self.group.entries.get_mut(part.last as usize) {
            last.next = index;
        }
        part.last = index;
    }

    fn control(&mut self, part: u32, kind: JournalEntryKind, slot: u32, payload: &[u8]) {
        let length = ENTRY_HEADER + payload.len();
        let (chunk, start) = self.room(length);
        self.chunk.extend_from_slice(&encode_header(self.file, kind, slot, payload.len(), payload));
        self.chunk.extend_from_slice(payload);
        let length = length as u32;
        self.link(
            part,
            QueuedEntry {
                chunk,
                start,
                length,
                kind,
                next: NONE,
                base_offset: -1,
                last_offset: -1,
                segment: -1,
                position: 0,
                size: 0,
                max_timestamp: -1,
            },
        );
    }

    fn batch(
        &mut self,
        part: u32,
        slot: u32,
        header: &BatchHeader,
        bytes: &Bytes,
        location: SegmentLocation,
        way: WritePath,
    ) {
        let head = header.encode();
        let direct = way != WritePath::Journal;
        let (kind, payload) = match (direct, location.roll) {
            (false, false) => (JournalEntryKind::Batch, bytes.len()),
            (false, true) => (JournalEntryKind::BatchRoll, bytes.len()),
            (true, false) => (JournalEntryKind::Marker, HEADER_SIZE),
            (true, true) => (JournalEntryKind::MarkerRoll, HEADER_SIZE),
        };
        let (chunk, start) = self.room(ENTRY_HEADER + payload);
        self.chunk.extend_from_slice(&encode_header(self.file, kind, slot, payload, &head));
        self.chunk.extend_from_slice(&head);
        if direct {
            let mut prefix = [0; 16];
            prefix.copy_from_slice(&head[..16]);
            let (segment, position) = (location.segment, location.position);
            let (body, is_copied) = (bytes.clone(), way == WritePath::Copied);
            self.group.directs.push(DirectWrite { part, segment, position, prefix, body, is_copied });
        } else {
            self.chunk.extend_from_slice(bytes.get(HEADER_SIZE..).unwrap_or_default());
        }
        self.link(
            part,
            QueuedEntry {
                chunk,
                start,
                length: (ENTRY_HEADER + payload) as u32,
                kind,
                next: NONE,
                base_offset: header.base_offset,
                last_offset: header.last_offset(),
                segment: location.segment,
                position: location.position,
                size: bytes.len() as u32,
                max_timestamp: header.max_timestamp,
            },
        );
    }
}
