//! One partition's log.

mod aborted;
mod append;
mod cached;
mod compact;
mod damage;

mod manifest;
mod mirror;
mod producer_ids;
mod quarantine;
mod read;
mod rebuild;
mod record;
mod relearn;
mod repair;
mod replay;
mod rescue;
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
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use chronik_base::sync::{Mutex, MutexGuard};

use crate::error::LogError;
use crate::fault::StorageFault;
use crate::ids::PartitionKey;
use crate::options::PartitionOptions;
pub(crate) use crate::producers::ProducerAnchor;
use crate::producers::ProducerInfo;
use crate::queue::QueueItem;

pub(crate) use aborted::AbortedRanges;
pub use aborted::AbortedTransaction;
pub use append::{BatchOrigin, LogAppendInfo, ProducedBatch};
pub use cached::{LoadedRead, ReadOutcome, ReadRequest};
pub(crate) use compact::CleanableRange;
pub(crate) use manifest::ACCEPT_LOSS;
pub use producer_ids::PrincipalLookup;
pub use read::ReadPlan;
pub use repair::Patch;
pub(crate) use shared::{Housekeeper, LogShared};
pub(crate) use state::CleanerProgress;
pub use state::DamagedRange;
pub(crate) use state::RANGES_MAX;
pub(crate) use state::StoredSegment;
use state::{LogState, StoredEnd};
pub use times::TimestampAndOffset;

/// Follows the path of the last segment in the reason why a log is offline.
pub(crate) const SHORT_SEGMENT: &str = "is missing, or shorter than when it was fsynced";

/// One partition's log. Calls are cheap and thread-safe; only timestamp lookups and reads may wait for the disk, and
/// [`PartitionLog::try_read`] does not.
pub struct PartitionLog {
    key: PartitionKey,
    /// Unique in this process, unlike the key, so that a recreated partition never gets the deleted one's open files.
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
    /// Offset of the transaction marker that must fall below the high watermark before `first_unstable` advances.
    awaited_marker: AtomicI64,
    /// The partition's slot in the pending flush list, guarded by that list's lock.
    flush_mark: AtomicU64,
    /// See [`PartitionLog::expect_fsync`].
    expects_fsync: AtomicBool,
    /// Held during a truncation or reset. Acquired before `io`.
    truncations: Mutex<()>,
    /// Held while the partition's files are written or replaced. Acquired before `state`.
    io: Mutex<()>,
    state: Mutex<LogState>,
}

impl PartitionLog {
    /// Creates an empty log at offset 0, if storage accepts writes.
    pub(crate) fn create(
        shared: &Arc<LogShared>,
        key: PartitionKey,
        options: Arc<PartitionOptions>,
    ) -> Result<Arc<Self>, LogError> {
        let log = Arc::new(Self::new(shared.clone(), key, 0, LogState::empty(options, 0)));
        log.queue(&mut log.lock(), &QueueItem::Create)?;
        Ok(log)
    }

    fn new(shared: Arc<LogShared>, key: PartitionKey, log_start: i64, state: LogState) -> Self {
        let end = state.head.end();
        let size = state.segments.bytes();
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
            expects_fsync: AtomicBool::new(false),
            truncations: Mutex::new(()),
            io: Mutex::new(()),
            state: Mutex::new(state),
        }
    }

    /// Returns the partition's key.
    pub fn key(&self) -> PartitionKey {
        self.key
    }

    /// Returns the partition's serial number, which is unique in this process.
    pub(crate) fn serial(&self) -> u64 {
        self.serial
    }

    /// Returns the state of the log's directory.
    pub(crate) fn shared(&self) -> &Arc<LogShared> {
        &self.shared
    }

    /// Sets the partition's owner. Only the first call has an effect.
    pub fn set_owner(&self, owner: Weak<dyn Any + Send + Sync>) {
        let _ = self.owner.set(owner);
    }

    /// Returns the owner set by [`PartitionLog::set_owner`], unless it was dropped.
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

    /// Offset after the last written record, which survives a process crash.
    pub fn written_offset(&self) -> i64 {
        self.written.load(Ordering::Acquire)
    }

    /// Offset after the last flushed record, which survives a power loss.
    pub fn flushed_offset(&self) -> i64 {
        self.flushed.load(Ordering::Acquire)
    }

    /// Returns the log's size in bytes.
    pub fn size(&self) -> u64 {
        self.size.load(Ordering::Relaxed)
    }

    /// Sets the high watermark. Cheap; call it on every change.
    ///
    /// A new leader may truncate records above it, so retention does not remove them and compaction does not let them
    /// supersede older ones. For the initial value, see
    /// [`LogOptions::is_replicated`](crate::LogOptions::is_replicated).
    pub fn set_high_watermark(&self, offset: i64) {
        self.high_watermark.store(offset, Ordering::Release);
        if self.awaited_marker.load(Ordering::Acquire) < offset {
            self.settle_transactions();
        }
    }

    /// Returns the last value passed to [`PartitionLog::set_high_watermark`].
    pub fn high_watermark(&self) -> i64 {
        self.high_watermark.load(Ordering::Acquire)
    }

    /// Offset below which retention may work. Compaction stops at the last stable offset as well.
    pub(crate) fn settled_offset(&self) -> i64 {
        self.flushed_offset().min(self.high_watermark())
    }

    /// Returns the log start offset and its leader epoch, if known.
    pub fn log_start(&self) -> (i64, Option<i32>) {
        let state = self.lock();
        let start = self.log_start_offset();
        let first = state.head.epochs().entries().first().filter(|(_, begins)| *begins <= start);
        (start, first.map(|(epoch, _)| *epoch))
    }

    /// Returns the leader epoch of `offset`, if known.
    pub fn epoch_at(&self, offset: i64) -> Option<i32> {
        self.lock().head.epochs().epoch_at(offset)
    }

    /// Records that this node leads the partition in `epoch`, which starts at the log end offset although it has no
    /// records yet (KIP-101). Does nothing if the log has this epoch or a later one.
    ///
    /// The epoch is only in memory until its first batch is appended, so a restarted leader must call this again.
    pub fn begin_epoch(&self, epoch: i32) {
        self.lock().head.begin_epoch(epoch, self.shared.clock.wall_ms());
    }

    /// Declares that the epoch that has just begun is the partition's first, so no batch is on its way to another leader.
    pub fn mark_first_epoch(&self) {
        self.lock().head.mark_first_epoch();
    }

    /// Returns the end of leader epoch `epoch` for OffsetForLeaderEpoch (KIP-101, KIP-279): the largest known epoch not
    /// above `epoch`, and the start offset of the next one (the log end offset for the last).
    ///
    /// - An epoch below all known ones, whose records are gone, is returned with the start offset of the first known
    ///   epoch.
    /// - An epoch above all known ones gets the last one's end. The caller decides whether such an epoch is valid.
    /// - Returns `None` if no epoch is known or `epoch` is negative.
    pub fn end_offset_for_epoch(&self, epoch: i32) -> Option<(i32, i64)> {
        let state = self.lock();
        state.head.epochs().end_offset(epoch, state.head.end())
    }

    /// Returns the latest leader epoch: that of the last record, or of a later [`PartitionLog::begin_epoch`]. A
    /// follower sends it as its last fetched epoch (KIP-595).
    pub fn latest_epoch(&self) -> Option<i32> {
        self.lock().head.epochs().latest()
    }

    /// Returns the idempotent and transactional producers that the log tracks.
    pub fn producers(&self) -> Vec<ProducerInfo> {
        self.lock().head.producers.infos()
    }

    /// Returns the compaction progress: the offset below which each key occurs once, and when the first tombstone there
    /// may be removed, in milliseconds since the Unix epoch. One of them changes whenever cleaning removes records.
    pub fn cleaned(&self) -> (i64, i64) {
        let cleaned = self.lock().compaction.cleaned();
        (cleaned.to, cleaned.horizon_ms)
    }

    /// Returns the offset below which compaction may have removed tombstones without a trace.
    ///
    /// A replica whose log ends lower, and that [`LogListener::copied_from`](crate::LogListener::copied_from) has not
    /// tracked continuously, may hold values that those tombstones deleted. It must reset its log, or the keys would
    /// reappear. The value is conservative: after a restart it is the log end offset.
    pub fn deletions_forgotten_to(&self) -> i64 {
        let state = self.lock();
        if state.options.cleanup.compact { state.compaction.deletions_forgotten_to() } else { i64::MIN }
    }

    /// Returns the current options.
    pub fn options(&self) -> Arc<PartitionOptions> {
        self.lock().options.clone()
    }

    /// Sets new options, effective from the next append.
    pub fn set_options(&self, options: Arc<PartitionOptions>) {
        let mut state = self.lock();
        (state.options, state.is_configured) = (options, true);
    }

    /// Lets appends to this log continue on a full disk, for as long as the
    /// [reserve](crate::LogOptions::keeps_reserve) lasts.
    pub fn allow_reserve(&self) {
        self.lock().uses_reserve = true;
    }

    /// Returns whether the disk is full but this log still accepts appends.
    pub fn is_using_reserve(&self) -> bool {
        let uses_reserve = self.lock().uses_reserve;
        uses_reserve && self.shared.queue.has_reserve()
    }

    /// Returns why the partition is offline, if it is.
    pub fn offline(&self) -> Option<String> {
        self.lock().integrity.offline().map(str::to_owned)
    }

    /// Takes the partition offline. Its data is preserved, and reads and appends are rejected.
    pub fn take_offline(&self, why: &str) {
        let mut state = self.lock();
        if state.integrity.offline().is_some() || state.deleted {
            return;
        }
        tracing::error!(partition = %self.key, error = %why, "partition is offline");
        state.integrity.take_offline(why);
        drop(state);
        if let Ok(housekeeper) = self.shared.housekeeper() {
            housekeeper.on_damage(self.key);
        }
    }

    /// Returns whether the disk is not responding while too much data waits for it. A follower must not append then,
    /// because no backpressure limits it.
    #[inline]
    pub fn is_congested(&self) -> bool {
        self.shared.monitor.is_congested.load(Ordering::Relaxed)
    }

    /// Returns whether appends to the log's directory were fsynced within the last 100 ms.
    pub fn has_recent_fsync(&self) -> bool {
        self.shared.clock.monotonic_ms() < self.shared.counters.flushed_at_ms.load(Ordering::Relaxed) + 100
    }

    /// Returns an id of the log's directory, which is unique among the open ones.
    pub fn dir_id(&self) -> usize {
        Arc::as_ptr(&self.shared).addr()
    }

    /// Checks that the disk is responding, before a thread is made to wait for it.
    ///
    /// # Errors
    /// The directory is [stalled](crate::StorageState::Stalled).
    pub fn check_responsive(&self) -> Result<(), LogError> {
        if self.shared.monitor.is_stalled.load(Ordering::Relaxed) {
            return Err(StorageFault::TimedOut.into());
        }
        Ok(())
    }

    /// Marks the log as deleted, without I/O. Queued entries are written and then discarded. Returns false if it was
    /// deleted already.
    pub(crate) fn delete(self: &Arc<Self>) -> bool {
        let mut state = self.lock();
        // If storage is rejecting writes, the next checkpoint records the deletion.
        let _ = self.queue(&mut state, &QueueItem::Delete);
        let was_deleted = std::mem::replace(&mut state.deleted, true);
        self.count_producers(&mut state);
        !was_deleted
    }

    /// Frees the memory and the open files of a deleted log, once any write to its files has ended.
    pub(crate) fn release(&self) {
        let _io = self.lock_io();
        self.lock().head.tail.clear().uncount(&self.shared.counters);
        self.shared.files.forget_partition(self.serial);
    }

    /// Updates the node's count after this partition may have gained or lost producers.
    #[inline]
    pub(crate) fn count_producers(&self, state: &mut LogState) {
        let producers = (!state.deleted).then_some(&state.head.producers);
        state.producer_ids.update(&self.shared.producer_id_limits, &self.shared.counters, producers);
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, LogState> {
        self.state.lock()
    }

    pub(crate) fn lock_io(&self) -> MutexGuard<'_, ()> {
        self.io.lock()
    }

    /// Records that everything below `end` is flushed.
    pub(crate) fn note_flushed(&self, end: i64) {
        self.flushed.fetch_max(end, Ordering::AcqRel);
    }

    /// Returns the partition's slot in flush list `generation`, assigning `next` if it has none.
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
        // Includes its entry in the partition map, and two pointers to shared state.
        assert!(std::mem::size_of::<super::PartitionLog>() < 1_200);
    }
}
