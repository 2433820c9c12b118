//! One partition's log: its offsets, its state and its locks. The parts that do I/O build on these methods.

use std::any::Any;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use chronik_base::sync::{Mutex, MutexGuard};

use super::offsets::PublishedOffsets;
use super::shared::SharedByLogs;
use super::state::LogState;
use crate::error::LogError;
use crate::fault::StorageFault;
use crate::ids::PartitionKey;
use crate::options::PartitionOptions;
use crate::producers::ProducerInfo;
use crate::queue::QueueItem;
use crate::segment::{log_name, partition_dir};

/// Follows the path of the last segment in the reason why a log is offline.
pub(crate) const SHORT_SEGMENT: &str = "is missing, or shorter than when it was fsynced";

/// State shared by all logs of a directory.
pub(crate) type LogShared = SharedByLogs<PartitionLog>;

/// One partition's log. Calls are cheap and thread-safe; only timestamp lookups and reads may wait for the disk, and
/// [`PartitionLog::try_read`] does not.
pub struct PartitionLog {
    pub(super) key: PartitionKey,
    /// Unique in this process, unlike the key, so that a recreated partition never gets the deleted one's open files.
    pub(super) serial: u64,
    pub(super) shared: Arc<LogShared>,
    owner: OnceLock<Weak<dyn Any + Send + Sync>>,
    pub(super) offsets: PublishedOffsets,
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
    pub(super) truncations: Mutex<()>,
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

    pub(super) fn new(shared: Arc<LogShared>, key: PartitionKey, log_start: i64, state: LogState) -> Self {
        let end = state.head.end();
        let size = state.segments.bytes();
        let high_watermark = if shared.options.is_replicated { log_start } else { i64::MAX };
        Self {
            key,
            serial: shared.serial(),
            shared,
            owner: OnceLock::new(),
            offsets: PublishedOffsets::new(log_start, end, size),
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
        self.offsets.start()
    }

    /// Offset that the next record gets.
    pub fn log_end_offset(&self) -> i64 {
        self.offsets.end()
    }

    /// Offset after the last written record, which survives a process crash.
    pub fn written_offset(&self) -> i64 {
        self.offsets.written()
    }

    /// Offset after the last flushed record, which survives a power loss.
    pub fn flushed_offset(&self) -> i64 {
        self.offsets.flushed()
    }

    /// Returns the log's size in bytes.
    pub fn size(&self) -> u64 {
        self.offsets.size()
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

    /// Returns an offset from which on the log has no transaction marker.
    pub fn markers_end(&self) -> i64 {
        let state = self.lock();
        let transactions = &state.head.producers.transactions;
        transactions.ended().back().map_or(0, |ended| ended.marker + 1).max(transactions.forgotten_to())
    }

    /// Returns the compaction progress: the offset below which each key occurs once, and when the first tombstone there
    /// may be removed, in milliseconds since the Unix epoch. One of them changes whenever cleaning removes records.
    pub fn cleaned(&self) -> (i64, i64) {
        let cleaned = self.lock().compaction.cleaned();
        (cleaned.to, cleaned.horizon_ms)
    }

    /// Returns the offset below which compaction may have removed records, also in a round that is still running.
    pub fn compacted_end(&self) -> i64 {
        self.lock().compaction.compacted_end()
    }

    /// Returns the offset below which compaction may have removed tombstones without a trace.
    ///
    /// A replica whose log ends lower, and that [`LogListener::copied_from`](crate::LogListener::copied_from) has not
    /// tracked continuously, may hold values that those tombstones deleted. It must reset its log, or the keys would
    /// reappear. What earlier runs removed counts only once it [was searched for](Self::must_search_deletions).
    pub fn deletions_forgotten_to(&self) -> i64 {
        let state = self.lock();
        if self.is_compacted(&state) { state.compaction.deletions_forgotten_to() } else { i64::MIN }
    }

    /// Returns whether [`Self::deletions_forgotten_to`] needs [`Self::search_deletions`] before it can judge a replica
    /// that ends at `offset`.
    pub fn must_search_deletions(&self, offset: i64) -> bool {
        let state = self.lock();
        self.is_compacted(&state) && state.compaction.unsearched_from(offset).is_some()
    }

    /// Returns whether the topic is compacted, or was while some of its records were.
    fn is_compacted(&self, state: &LogState) -> bool {
        state.options.cleanup.compact || state.compaction.cleaned().to > self.log_start_offset()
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
        if self.queue(&mut state, &QueueItem::Delete).is_err() {
            // That records the deletion instead.
            self.shared.requests.request_checkpoint();
        }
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
        self.offsets.on_flushed(end);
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

    /// States whether the following appends are acknowledged only after an fsync, as with `acks=all`. If so, the caller
    /// requests that fsync.
    #[inline]
    pub fn expect_fsync(&self, is_expected: bool) {
        self.expects_fsync.store(is_expected, Ordering::Relaxed);
    }

    #[inline]
    pub(super) fn expects_fsync(&self) -> bool {
        self.expects_fsync.load(Ordering::Relaxed)
    }

    /// Enqueues a journal entry for this partition.
    pub(crate) fn queue(
        self: &Arc<Self>,
        state: &mut LogState,
        item: &QueueItem<'_>,
    ) -> Result<(), StorageFault> {
        // Recovery would recreate the log for an entry that follows its deletion.
        if state.deleted {
            return Err(StorageFault::Closed);
        }
        let mut mark = state.journal.mark;
        let end = match item {
            QueueItem::Batch { header, .. } => header.next_offset(),
            _ => state.head.end(),
        };
        let define = || state.definition(self.key, self.log_start_offset());
        let pushed = self.shared.queue.push(self, &mut mark, end, define, item, || state.uses_reserve);
        state.journal.mark = mark;
        pushed
    }

    /// Returns the first offset of the earliest transaction that is open or whose marker is not below the high
    /// watermark, or [`i64::MAX`] if there is none. Never below the log start offset.
    pub fn first_unstable_offset(&self) -> i64 {
        self.first_unstable.load(Ordering::Acquire)
    }

    /// Returns the last stable offset. It is at most the high watermark, and all transactions below it are complete.
    pub fn last_stable_offset(&self) -> i64 {
        // Order matters: a transaction is published as unstable before the high watermark passes its records.
        let high_watermark = self.high_watermark();
        high_watermark.min(self.first_unstable_offset())
    }

    /// Updates the first unstable offset after the high watermark has passed a marker.
    #[cold]
    pub(super) fn settle_transactions(&self) {
        self.publish_unstable(&mut self.lock());
    }

    /// Publishes the transaction state to readers, and updates the producer id count. Must be called before the
    /// appended batches become readable.
    pub(crate) fn publish_unstable(&self, state: &mut LogState) {
        self.count_producers(state);
        let stored = state.segments.stored().end;
        let unstable = state.head.producers.transactions.settle(self.high_watermark(), stored);
        let first =
            if unstable.first == i64::MAX { i64::MAX } else { unstable.first.max(self.log_start_offset()) };
        self.awaited_marker.store(unstable.awaited, Ordering::Release);
        self.first_unstable.store(first, Ordering::Release);
    }

    /// Lists the partition for the next checkpoint.
    pub(crate) fn mark_dirty(self: &Arc<Self>, state: &mut LogState) {
        // Once the log is closed there is no next checkpoint.
        if state.journal.mark_dirty()
            && let Ok(housekeeper) = self.shared.housekeeper()
        {
            housekeeper.note_changed(self);
        }
    }

    /// Evicts stored batches below `end` from the cache.
    pub(crate) fn evict(&self, end: i64) {
        self.lock().head.tail.evict(end).uncount(&self.shared.counters);
    }

    pub(crate) fn dir(&self) -> PathBuf {
        partition_dir(&self.shared.root, &self.key.to_string())
    }

    pub(crate) fn segment_path(&self, segment: i64) -> PathBuf {
        self.dir().join(log_name(segment))
    }

    /// Returns the log directory.
    pub(crate) fn root(&self) -> &std::path::Path {
        &self.shared.root
    }

    /// Recomputes the log's size.
    pub(crate) fn recount(&self, state: &LogState) {
        let waiting: u64 = state.head.tail.unspilled().map(|b| u64::from(b.size)).sum();
        let size = state.segments.bytes() + waiting;
        self.offsets.set_size(size);
    }

    /// Returns whether the files were replaced since `version`. Waits for a swap in progress.
    pub(crate) fn changed_since(&self, version: u64) -> bool {
        let _io = self.lock_io();
        self.lock().reads.version() != version
    }

    pub(crate) fn undecodable(&self, error: &dyn std::error::Error) -> LogError {
        LogError::Undecodable { partition: self.key(), what: error.to_string() }
    }

    /// Has the scrubber inspect a segment now.
    pub(crate) fn suspect(&self, segment: i64) {
        let is_new = self.lock().integrity.suspect(segment);
        if is_new && let Ok(housekeeper) = self.shared.housekeeper() {
            housekeeper.inspect(self.key);
        }
    }

    pub(crate) fn note_read_failure(&self, error: &str) {
        let is_new = self.lock().integrity.note_read_failure(error, self.shared.clock.monotonic_ms());
        if is_new && let Ok(housekeeper) = self.shared.housekeeper() {
            tracing::error!(partition = %self.key, error, "failed to read the log; check the disk");
            housekeeper.on_damage(self.key);
        }
    }

    /// Returns the error of a read that the disk has failed recently.
    pub fn read_failure(&self) -> Option<String> {
        self.lock().integrity.read_failure(|| self.shared.clock.monotonic_ms()).map(str::to_owned)
    }

    /// Returns whether the log is offline, [fails reads](PartitionLog::read_failure), or has [corrupt
    /// ranges](PartitionLog::damaged_ranges).
    pub fn is_damaged(&self) -> bool {
        if self.read_failure().is_some() {
            return true;
        }
        let log_start = self.log_start_offset();
        let state = self.lock();
        state.integrity.offline().is_some() || state.integrity.ranges_above(log_start).next().is_some()
    }

    /// Records that tiered storage has the records below `offset`, so that local retention may expire them.
    pub fn set_uploaded(&self, offset: i64) {
        self.lock().segments.uploads.set_uploaded(offset);
    }

    /// Returns the last value passed to [`PartitionLog::set_uploaded`].
    pub fn uploaded(&self) -> i64 {
        self.lock().segments.uploads.uploaded()
    }

    /// Records that the topic's table has the records below `offset`, so that retention and compaction may remove them.
    pub fn set_table_offset(&self, offset: i64) {
        self.lock().segments.uploads.set_table_offset(offset);
    }

    /// Returns the last value passed to [`PartitionLog::set_table_offset`].
    pub fn table_offset(&self) -> i64 {
        self.lock().segments.uploads.table_offset()
    }

    /// Returns the end of the records that local retention has expired, once after each of its passes. They stay until
    /// [`PartitionLog::confirm_uploads`].
    pub fn take_expired_uploads(&self) -> Option<i64> {
        self.lock().segments.uploads.take_expired()
    }

    /// Lets local retention delete the expired records below `end`, which were just found readable in tiered storage.
    pub fn confirm_uploads(&self, end: i64) {
        let has_advanced = self.lock().segments.uploads.confirm(end);
        if has_advanced {
            self.shared.requests.request_retention();
        }
    }

    /// Persists the log's state in a checkpoint.
    pub(crate) fn checkpoint(self: &Arc<Self>) -> Result<(), LogError> {
        self.shared.housekeeper()?.checkpoint_one(self)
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
