//! One partition's log.

mod aborted;
mod append;
mod compact;
mod damage;
pub(crate) mod epochs;
mod producer_ids;
mod read;
mod rebuild;
mod record;
mod relearn;
mod repair;
mod replay;
mod reset;
mod retention;
mod segments;
mod shared;
mod state;
mod tail;
mod times;
mod transactions;
mod truncate;
mod verify;

use std::any::Any;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};

use crate::error::LogError;
use crate::ids::PartitionKey;
use crate::options::PartitionOptions;
pub(crate) use crate::producers::ProducerAnchor;
use crate::producers::ProducerInfo;
use crate::queue::QueueItem;
use crate::sync::Lock;

pub(crate) use aborted::AbortedRanges;
pub use aborted::AbortedTransaction;
pub use append::Appended;
pub(crate) use compact::{CleanableRange, CleanerProgress};
pub use damage::DamagedRange;
pub(crate) use damage::RANGES_MAX;
pub use read::ReadPlan;
pub use repair::Patch;
pub(crate) use segments::StoredSegment;
pub(crate) use shared::{Housekeeper, LogShared};
use state::{LogState, StoredEnd};
pub use times::TimestampAndOffset;

/// One partition's log. Cheap calls, safe from any thread; only [`PartitionLog::read`] and the look-ups by
/// time may read the disk.
pub struct PartitionLog {
    key: PartitionKey,
    /// Unlike the key, never used again in this process: a deleted partition's open files are not another's.
    serial: u64,
    shared: Arc<LogShared>,
    owner: OnceLock<Weak<dyn Any + Send + Sync>>,
    log_start: AtomicI64,
    log_end: AtomicI64,
    written: AtomicI64,
    flushed: AtomicI64,
    size: AtomicU64,
    /// Offset below which retention and compaction may work; see [`PartitionLog::set_high_watermark`].
    high_watermark: AtomicI64,
    /// See [`PartitionLog::first_unstable_offset`].
    first_unstable: AtomicI64,
    /// Offset of a transaction's marker that `first_unstable` waits for: it moves once that is below the high
    /// watermark.
    awaited_marker: AtomicI64,
    /// The partition's place in the list of what is to be flushed; under that list's lock.
    flush_mark: AtomicU64,
    /// Held while the log's end is cut back, or the log is thrown away. Taken before `io`.
    truncations: Mutex<()>,
    /// Held while the partition's files are written to or exchanged. Taken before `state`.
    io: Mutex<()>,
    state: Mutex<LogState>,
}

impl PartitionLog {
    /// An empty log that begins at offset 0, if the storage takes it.
    pub(crate) fn create(
        shared: &Arc<LogShared>,
        key: PartitionKey,
        options: Arc<PartitionOptions>,
    ) -> Result<Arc<Self>, LogError> {
        let log = Arc::new(Self::new(shared.clone(), key, 0, LogState::empty(options, 0)));
        log.queue(&mut log.lock(), &QueueItem::Create).map_err(|e| LogError::Refused(e.to_string()))?;
        Ok(log)
    }

    fn new(shared: Arc<LogShared>, key: PartitionKey, log_start: i64, state: LogState) -> Self {
        let end = state.end;
        let size = state.stored.sealed_bytes + state.stored.position;
        let high_watermark = if shared.options.is_replicated { log_start } else { i64::MAX };
        Self {
            key,
            serial: shared.serial(),
            shared,
            owner: OnceLock::new(),
            log_start: AtomicI64::new(log_start),
            log_end: AtomicI64::new(end),
            written: AtomicI64::new(end),
            flushed: AtomicI64::new(end),
            size: AtomicU64::new(size),
            high_watermark: AtomicI64::new(high_watermark),
            first_unstable: AtomicI64::new(i64::MAX),
            awaited_marker: AtomicI64::new(i64::MAX),
            flush_mark: AtomicU64::new(0),
            truncations: Mutex::new(()),
            io: Mutex::new(()),
            state: Mutex::new(state),
        }
    }

    /// Which partition this is.
    pub fn key(&self) -> PartitionKey {
        self.key
    }

    /// Its number, which no other partition of this process has.
    pub(crate) fn serial(&self) -> u64 {
        self.serial
    }

    /// Notes whose partition this is, once; later calls change nothing.
    pub fn set_owner(&self, owner: Weak<dyn Any + Send + Sync>) {
        let _ = self.owner.set(owner);
    }

    /// What [`PartitionLog::set_owner`] noted, if it is still there.
    pub fn owner(&self) -> Option<Arc<dyn Any + Send + Sync>> {
        self.owner.get().and_then(Weak::upgrade)
    }

    /// Offset of the first record that may be read.
    pub fn log_start_offset(&self) -> i64 {
        self.log_start.load(Ordering::Acquire)
    }

    /// Offset that the next record gets.
    pub fn log_end_offset(&self) -> i64 {
        self.log_end.load(Ordering::Acquire)
    }

    /// Offset after the last record that is written (survives a kill of the process).
    pub fn written_offset(&self) -> i64 {
        self.written.load(Ordering::Acquire)
    }

    /// Offset after the last record that is flushed (survives a power loss).
    pub fn flushed_offset(&self) -> i64 {
        self.flushed.load(Ordering::Acquire)
    }

    /// Bytes in the log.
    pub fn size(&self) -> u64 {
        self.size.load(Ordering::Relaxed)
    }

    /// Notes up to which offset all replicas in sync have the log: what is above may be taken back by a new
    /// leader, so retention removes nothing there and compaction takes nothing there for newer. Cheap; to be
    /// called whenever it moves. For what is there before the first call see
    /// [`LogOptions::is_replicated`](crate::LogOptions::is_replicated).
    pub fn set_high_watermark(&self, offset: i64) {
        self.high_watermark.store(offset, Ordering::Release);
        if self.awaited_marker.load(Ordering::Acquire) < offset {
            self.settle_transactions();
        }
    }

    /// The last word of [`PartitionLog::set_high_watermark`].
    pub fn high_watermark(&self) -> i64 {
        self.high_watermark.load(Ordering::Acquire)
    }

    /// Offset below which retention may work. Compaction stops at the last stable offset as well.
    pub(crate) fn settled_offset(&self) -> i64 {
        self.flushed_offset().min(self.high_watermark())
    }

    /// Where the log begins, and in which leader epoch; `None` if no epoch is known there.
    pub fn log_start(&self) -> (i64, Option<i32>) {
        let state = self.lock();
        let start = self.log_start_offset();
        let first = state.epochs.entries().first().filter(|(_, begins)| *begins <= start);
        (start, first.map(|(epoch, _)| *epoch))
    }

    /// Notes that this node leads the partition from now on, in `epoch`: the epoch begins at the log's end,
    /// though no record is of it yet (KIP-101). Does nothing if the log has this epoch or a later one. It is
    /// kept in memory until the first batch of the epoch is appended; a leader that starts again notes it
    /// again.
    pub fn begin_epoch(&self, epoch: i32) {
        let mut state = self.lock();
        let end = state.end;
        state.epochs.note(epoch, end);
        // In the first epoch of all there was nobody else whom clients could have sent anything.
        state.led_since = (epoch > 0).then(|| (self.shared.clock.wall_ms(), end));
    }

    /// The end of leader epoch `epoch` in this log, as OffsetForLeaderEpoch tells it (KIP-101, KIP-279): the
    /// largest epoch known that is not above `epoch`, and where the next one begins (the log end offset for
    /// the last). For an epoch below all known ones, whose records are gone, that epoch and where the first
    /// known one begins. `None` if no epoch is known, or for a negative one. An epoch above all known ones
    /// gets the last one's end: whether a leader may have such an epoch is for the caller to say.
    pub fn end_offset_for_epoch(&self, epoch: i32) -> Option<(i32, i64)> {
        let state = self.lock();
        state.epochs.end_offset(epoch, state.end)
    }

    /// The last leader epoch known: that of the leader that appended the last record, or of
    /// [`PartitionLog::begin_epoch`] since. A follower names it when it fetches (KIP-595's last fetched
    /// epoch).
    pub fn latest_epoch(&self) -> Option<i32> {
        self.lock().epochs.latest()
    }

    /// The idempotent and transactional producers that the log remembers.
    pub fn producers(&self) -> Vec<ProducerInfo> {
        self.lock().producers.infos()
    }

    /// How far the log is compacted: the offset below which each key is there once, and when the first of the
    /// tombstones there may go, in milliseconds since the Unix epoch. Either changes whenever cleaning has
    /// taken something away.
    pub fn cleaned(&self) -> (i64, i64) {
        let cleaned = self.lock().cleaned;
        (cleaned.to, cleaned.horizon_ms)
    }

    /// Offset below which a compacted log may lack tombstones, with nothing in it that tells of them. A
    /// replica whose log ends lower, and that was not followed all the time by
    /// [`LogListener::copied_from`](crate::LogListener::copied_from), may hold values that they deleted: it
    /// has to begin anew, or these keys come back with it. Rather too high than too low: after a start it is
    /// the log's end.
    pub fn deletions_forgotten_to(&self) -> i64 {
        let state = self.lock();
        if state.options.cleanup.compact { state.deletions_forgotten_to } else { i64::MIN }
    }

    /// The options in force.
    pub fn options(&self) -> Arc<PartitionOptions> {
        self.lock().options.clone()
    }

    /// Sets new options, in force from the next append on.
    pub fn set_options(&self, options: Arc<PartitionOptions>) {
        self.lock().options = options;
    }

    /// Lets appends to this log continue on a full disk, for as long as the
    /// [reserve](crate::LogOptions::keeps_reserve) lasts.
    pub fn allow_reserve(&self) {
        self.lock().uses_reserve = true;
    }

    /// True if the disk is full, and this log can be appended to all the same.
    pub fn is_using_reserve(&self) -> bool {
        let uses_reserve = self.lock().uses_reserve;
        uses_reserve && self.shared.queue.has_reserve()
    }

    /// Why the partition is offline, if it is.
    pub fn offline(&self) -> Option<String> {
        self.lock().offline.as_deref().map(str::to_owned)
    }

    /// Takes the partition offline: what is there stays, and nothing is read or appended.
    pub(crate) fn take_offline(&self, why: &str) {
        let mut state = self.lock();
        if state.offline.is_some() || state.deleted {
            return;
        }
        tracing::error!(partition = %self.key, error = %why, "partition is offline");
        state.offline = Some(why.into());
        drop(state);
        if let Ok(housekeeper) = self.shared.housekeeper() {
            housekeeper.went_offline(self.key);
        }
    }

    /// Lets go of everything; what is queued is written and then forgotten.
    pub(crate) fn delete(self: &Arc<Self>) {
        let _io = self.lock_io();
        let mut state = self.lock();
        // Where the storage takes no writes the next checkpoint says it.
        let _ = self.queue(&mut state, &QueueItem::Delete);
        state.deleted = true;
        self.count_producers(&mut state);
        let memory: u64 = state.tail.iter().map(|b| b.memory()).sum();
        let unspilled: u64 = state.tail.iter().skip(state.spilled).map(|b| b.memory()).sum();
        state.tail = Default::default();
        state.spilled = 0;
        drop(state);
        crate::counters::uncount(&self.shared.counters.tail_bytes, memory);
        crate::counters::uncount(&self.shared.counters.unspilled, unspilled);
        self.shared.files.forget_partition(self.serial);
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, LogState> {
        self.state.hold()
    }

    pub(crate) fn lock_io(&self) -> MutexGuard<'_, ()> {
        self.io.hold()
    }

    /// Everything below `end` is flushed.
    pub(crate) fn note_flushed(&self, end: i64) {
        self.flushed.fetch_max(end, Ordering::AcqRel);
    }

    /// The partition's place in the list number `generation`; `next` if it is not in it yet.
    pub(crate) fn flush_slot(&self, generation: u64, next: usize) -> usize {
        let tag = (generation + 1) << 32;
        let mark = self.flush_mark.load(Ordering::Relaxed);
        if mark & !u64::from(u32::MAX) == tag {
            return (mark & u64::from(u32::MAX)) as usize;
        }
        self.flush_mark.store(tag | next as u64, Ordering::Relaxed);
        next
    }
}

impl std::fmt::Debug for PartitionLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (start, end) = (self.log_start_offset(), self.log_end_offset());
        write!(f, "PartitionLog({} {start}..{end})", self.key)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_idle_partition_takes_little_memory() {
        // With its place in the map of all partitions, and two pointers to what it shares.
        assert!(std::mem::size_of::<super::PartitionLog>() < 1_200);
    }
}
