//! The queue that collects entries into groups, one per journal write.
//!
//! An append holds the lock only to copy a small batch, and the writer takes a whole group at once. Logs depend on the
//! queue, so it refers to them through the generic handle type `P`.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::{Bytes, BytesMut};
use chronik_base::Capacity;
use chronik_base::sync::{Condvar, Mutex};
use chronik_records::{BatchHeader, HEADER_SIZE};

use crate::entry::{
    ENTRY_HEADER, FILE_HEADER, JournalEntryKind, PartitionDefinition, TruncationPoint, encode_header,
};
use crate::fault::StorageFault;

/// Size of the buffers in which groups are collected. They also serve tail reads.
const CHUNK: Capacity = Capacity::new(256 << 10, 200);
/// An entry's charge to the reserve in addition to its batch: its header, a definition and a flush mark.
const RESERVE_OVERHEAD: u64 = 64;
/// A budget below this counts as exhausted.
const RESERVE_LOW: u64 = 1 << 10;
/// Marks the end of a partition's list of entries.
pub(crate) const NONE: u32 = u32::MAX;

/// A partition's position in the queue, guarded by the partition's lock.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct QueueMark {
    file: u64,
    slot: u32,
    group: u64,
    part: u32,
}

/// One entry of a group.
#[derive(Clone, Debug)]
pub(crate) struct QueuedEntry {
    /// The entry's location in the group's buffers: buffer index, start, and size in the journal.
    pub(crate) chunk: u32,
    pub(crate) start: u32,
    pub(crate) length: u32,
    pub(crate) kind: JournalEntryKind,
    /// The partition's next entry in the group.
    pub(crate) next: u32,
    /// For batches: offsets, segment position and largest timestamp.
    pub(crate) base_offset: i64,
    pub(crate) last_offset: i64,
    pub(crate) segment: i64,
    pub(crate) position: u64,
    pub(crate) size: u32,
    pub(crate) max_timestamp: i64,
}

/// A partition's entries in a group.
pub(crate) struct PartitionEntries<P> {
    pub(crate) partition: Arc<P>,
    /// The log end offset after these entries.
    pub(crate) end: i64,
    pub(crate) first: u32,
    pub(crate) last: u32,
}

/// A batch that is written directly to its segment.
pub(crate) struct DirectWrite {
    /// The index of its partition in the group.
    pub(crate) part: u32,
    pub(crate) segment: i64,
    pub(crate) position: u64,
    /// The broker-assigned bytes that replace the first 16 of the body.
    pub(crate) prefix: [u8; 16],
    pub(crate) body: Bytes,
    pub(crate) way: WritePath,
}

impl DirectWrite {
    /// Returns whether `next` directly follows this batch in the same segment, and is written in the same way.
    pub(crate) fn is_followed_by(&self, next: &Self) -> bool {
        let end = self.position + self.body.len() as u64;
        (self.part, self.segment, end, self.way) == (next.part, next.segment, next.position, next.way)
    }

    /// Returns the bytes to write.
    pub(crate) fn pieces(&self) -> [&[u8]; 2] {
        [&self.prefix, self.body.get(self.prefix.len()..).unwrap_or_default()]
    }
}

/// The entries of one journal write.
pub(crate) struct AppendGroup<P> {
    pub(crate) id: u64,
    /// The target journal file.
    pub(crate) file: u64,
    pub(crate) chunks: Vec<Bytes>,
    /// Size in the journal.
    pub(crate) journal_bytes: u64,
    /// Bytes of batches, direct ones included.
    pub(crate) batch_bytes: u64,
    pub(crate) entries: Vec<QueuedEntry>,
    pub(crate) parts: Vec<PartitionEntries<P>>,
    pub(crate) directs: Vec<DirectWrite>,
    /// Sequence number of the group's last entry.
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
    /// Through the journal, and spilled from memory later.
    Journal,
    /// Directly, with a marker in the journal.
    Direct,
    /// Directly, as copied history whose flush no request waits for.
    Copied,
}

/// An entry to enqueue.
pub(crate) enum QueueItem<'a> {
    Batch { header: &'a BatchHeader, bytes: &'a Bytes, location: SegmentLocation, way: WritePath },
    LogStart(i64),
    Truncate(TruncationPoint),
    Reset(i64),
    Delete,
    Create,
}

/// The location of a batch in its log's segments.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SegmentLocation {
    pub(crate) segment: i64,
    pub(crate) position: u64,
    /// Whether the batch starts the segment.
    pub(crate) roll: bool,
}

/// Why the queue rejects entries.
struct QueueRejection {
    reason: StorageFault,
    /// Whether the cause is lack of space, in which case entries that free space are still accepted.
    for_space: bool,
}

/// The queued groups and their target journal file.
struct QueueState<P> {
    /// Set while entries are rejected.
    refusing: Option<QueueRejection>,
    /// Bytes that a full disk still accepts from the logs that may use its reserve, while `is_reserve_open`.
    reserve_budget: u64,
    is_reserve_open: bool,
    group: AppendGroup<P>,
    /// Groups that were sealed by a journal roll and wait for the writer.
    ready: VecDeque<AppendGroup<P>>,
    /// Emptied groups, kept to reuse their allocations.
    spare: Vec<AppendGroup<P>>,
    chunk: BytesMut,
    file: u64,
    file_bytes: u64,
    file_limit: u64,
    next_slot: u32,
    next_group: u64,
    sequence: u64,
    /// Total bytes of batches. Kept under this lock so that appends contend on no other cache line.
    batch_bytes: u64,
    writer_waits: bool,
    stop: bool,
}

/// The entries that wait to be written to the journal.
pub(crate) struct JournalQueue<P> {
    collecting: Mutex<QueueState<P>>,
    wake: Condvar,
    appended: AtomicU64,
    bytes: AtomicU64,
}

impl<P> JournalQueue<P> {
    /// Creates an empty queue whose first group goes to journal file `file`. Files roll at `file_limit` bytes.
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
            wake: Condvar::default(),
            appended: AtomicU64::new(0),
            bytes: AtomicU64::new(0),
        }
    }

    /// Returns the total number of entries queued so far.
    pub(crate) fn appended(&self) -> u64 {
        self.appended.load(Ordering::Acquire)
    }

    /// Returns the total bytes of batches queued so far.
    pub(crate) fn appended_bytes(&self) -> u64 {
        self.collecting.lock().batch_bytes
    }

    /// Returns the bytes waiting to be written.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::SeqCst)
    }

    /// Adds an entry for a partition whose lock the caller holds. `define` returns the log's state before the entry.
    /// Fails with the reason if storage is rejecting writes. `uses_reserve` is called only on a full disk.
    pub(crate) fn push(
        &self,
        partition: &Arc<P>,
        mark: &mut QueueMark,
        end: i64,
        define: impl FnOnce() -> PartitionDefinition,
        item: &QueueItem<'_>,
        uses_reserve: impl FnOnce() -> bool,
    ) -> Result<(), StorageFault> {
        let mut collecting = self.collecting.lock();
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
            // The definition that precedes a partition's first entry is sufficient.
            QueueItem::Create => {}
        }
        collecting.sequence += 1;
        collecting.group.last_sequence = collecting.sequence;
        self.appended.store(collecting.sequence, Ordering::Release);
        self.bytes.fetch_add(memory as u64, Ordering::Relaxed);
        Ok(())
    }

    /// Wakes the writer if it has work.
    pub(crate) fn kick(&self) {
        let mut collecting = self.collecting.lock();
        if collecting.writer_waits && collecting.has_work() {
            collecting.writer_waits = false;
            // Unlock first, or the writer would wake only to block on the lock.
            drop(collecting);
            self.wake.notify_one();
        }
    }

    /// Takes the next group, if any. The caller must hold the journal's lock until it is written, to keep groups
    /// in order.
    pub(crate) fn take(&self) -> Option<AppendGroup<P>> {
        self.collecting.lock().take()
    }

    /// Waits for a group. Returns false once the queue is stopped and empty.
    pub(crate) fn wait(&self) -> bool {
        let mut collecting = self.collecting.lock();
        loop {
            if collecting.has_work() {
                return true;
            }
            if collecting.stop {
                return false;
            }
            collecting.writer_waits = true;
            collecting = self.wake.wait(collecting);
        }
    }

    /// Returns a written group's allocations for reuse.
    pub(crate) fn recycle(&self, mut group: AppendGroup<P>) {
        group.chunks.clear();
        group.entries.clear();
        group.parts.clear();
        group.directs.clear();
        let mut collecting = self.collecting.lock();
        if collecting.spare.len() < 2 && group.entries.capacity() <= 4096 {
            collecting.spare.push(group);
        }
    }

    /// Subtracts a group's bytes from those waiting to be written.
    pub(crate) fn release(&self, group: &AppendGroup<P>) {
        let headers = (group.entries.len() * ENTRY_HEADER) as u64;
        let waiting = group.batch_bytes + headers;
        // Saturate at zero, because definitions are not counted when queued.
        let _ =
            self.bytes.try_update(Ordering::SeqCst, Ordering::Relaxed, |b| Some(b.saturating_sub(waiting)));
    }

    /// Rolls to the next journal file for subsequent entries. Returns its number.
    pub(crate) fn leave_file(&self) -> u64 {
        let mut collecting = self.collecting.lock();
        collecting.leave_file();
        collecting.file
    }

    /// Rejects further entries with this reason, and returns the queued groups.
    pub(crate) fn refuse(&self, reason: StorageFault) -> Vec<AppendGroup<P>> {
        let mut collecting = self.collecting.lock();
        collecting.refusing = Some(QueueRejection { reason, for_space: false });
        collecting.is_reserve_open = false;
        let mut groups = Vec::new();
        while let Some(group) = collecting.take() {
            groups.push(group);
        }
        self.bytes.store(0, Ordering::Relaxed);
        groups
    }

    /// Rejects further entries with this reason, but still writes the queued ones. With `for_space`, log start advances
    /// and deletions are still accepted.
    pub(crate) fn refuse_new(&self, reason: StorageFault) {
        let for_space = matches!(reason, StorageFault::Full(_));
        self.collecting.lock().refusing = Some(QueueRejection { reason, for_space });
    }

    /// Accepts entries again, unless the queue is stopped and has no writer.
    pub(crate) fn accept(&self) {
        let mut collecting = self.collecting.lock();
        if !collecting.stop {
            collecting.refusing = None;
            (collecting.reserve_budget, collecting.is_reserve_open) = (0, false);
        }
    }

    /// Sets how many bytes may be written to the reserve of a full disk.
    pub(crate) fn set_reserve_budget(&self, bytes: u64) {
        self.collecting.lock().reserve_budget = bytes;
    }

    /// Accepts entries within that budget, until the next [`JournalQueue::refuse`].
    pub(crate) fn open_reserve(&self) {
        self.collecting.lock().is_reserve_open = true;
    }

    /// Returns whether entries are accepted within that budget.
    pub(crate) fn has_reserve(&self) -> bool {
        let collecting = self.collecting.lock();
        let is_full = collecting.refusing.as_ref().is_some_and(|rejection| rejection.for_space);
        is_full && collecting.is_reserve_open && collecting.reserve_budget >= RESERVE_LOW
    }

    /// Makes the writer exit once it has drained the queue.
    pub(crate) fn stop(&self) {
        let mut collecting = self.collecting.lock();
        collecting.stop = true;
        let closed = || QueueRejection { reason: StorageFault::Closed, for_space: false };
        collecting.refusing.get_or_insert_with(closed).for_space = false;
        collecting.writer_waits = false;
        self.wake.notify_all();
    }
}

impl<P> QueueState<P> {
    /// Admits an entry that a full disk still accepts, and charges it to the reserve.
    #[cold]
    fn admit_despite_rejection(
        &mut self,
        item: &QueueItem<'_>,
        uses_reserve: bool,
    ) -> Result<(), StorageFault> {
        let Some(rejection) = &self.refusing else { return Ok(()) };
        let payload = match item {
            QueueItem::LogStart(_) | QueueItem::Delete if rejection.for_space => return Ok(()),
            // A marker ends a transaction, which would otherwise block `read_committed` consumers.
            QueueItem::Batch { bytes, header, .. } if uses_reserve || header.attributes.is_control() => {
                Some(bytes.len() as u64)
            }
            // The first consumer group creates the offsets topic.
            QueueItem::Create => Some(0),
            _ => None,
        };
        let cost = payload.filter(|_| rejection.for_space && self.is_reserve_open);
        let left = cost.and_then(|cost| self.reserve_budget.checked_sub(cost + RESERVE_OVERHEAD));
        self.reserve_budget = left.ok_or_else(|| rejection.reason.clone())?;
        Ok(())
    }

    fn has_work(&self) -> bool {
        !self.ready.is_empty() || !self.group.entries.is_empty()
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

    /// Returns the index of the partition's part of the group.
    fn part(&mut self, partition: &Arc<P>, mark: &mut QueueMark, end: i64) -> u32 {
        if mark.group == self.group.id
            && let Some(part) = self.group.parts.get_mut(mark.part as usize)
        {
            part.end = end;
            return mark.part;
        }
        mark.group = self.group.id;
        mark.part = self.group.parts.len() as u32;
        self.group.parts.push(PartitionEntries {
            partition: partition.clone(),
            end,
            first: NONE,
            last: NONE,
        });
        mark.part
    }

    /// Reserves `bytes` contiguous bytes. Returns their location.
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
            let body = bytes.clone();
            self.group.directs.push(DirectWrite { part, segment, position, prefix, body, way });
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
