//! The entry point to a node's storage.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use chronik_base::Clock;
use chronik_base::sync::Mutex;
use chronik_base::thread::{self, JoinHandle};

use crate::disk::Disk;
use crate::error::LogError;
use crate::fault::StorageFault;
use crate::housekeeping::{Cleaner, CleanerOptions, Housekeeping, Scrubber, ScrubberOptions};
use crate::ids::PartitionKey;
use crate::journal::Journal;
use crate::layout::DataDir;
use crate::listener::LogListener;
use crate::options::{LogOptions, PartitionOptions};
use crate::partition::quarantine::quarantine_segments;
use crate::partition::{PartitionLog, segments};
use crate::quarantine::{self, KnownTopic, QuarantineEntry};
use crate::recovery;
use crate::storage::{Shortage, StorageState};
use crate::summary::{LogStats, RecoverySummary};

/// The logs of a node, and the journal that they share.
pub struct LogManager {
    pub(crate) house: Arc<Housekeeping>,
    cleaner: Arc<Cleaner>,
    scrubber: Arc<Scrubber>,
    threads: Mutex<Threads>,
    /// Holds the data directory's lock until the log is closed.
    dir: Mutex<Option<DataDir>>,
}

#[derive(Default)]
struct Threads {
    writer: Option<JoinHandle>,
    /// The flushers and the watchdog.
    flushers: Vec<JoinHandle>,
    /// The checkpointer, the spiller, the cleaner and the scrubber.
    background: Vec<JoinHandle>,
}

impl LogManager {
    /// Opens the logs in a data directory, and recovers them unless the last run ended with [`LogManager::close`].
    ///
    /// # Errors
    /// An I/O error occurred. Torn tails are not errors, and corruption takes partitions offline instead of the node.
    pub fn open(
        dir: DataDir,
        disk: Arc<dyn Disk>,
        clock: Arc<dyn Clock>,
        options: LogOptions,
        listener: Arc<dyn LogListener>,
    ) -> Result<(Arc<Self>, RecoverySummary), LogError> {
        let (house, summary) = recovery::open(&dir, disk, clock, options, listener.clone())?;
        quarantine::remove_unfinished(&*house.shared.disk, dir.path());
        let scrubber = Arc::new(house.scrubber(listener.clone()));
        for partition in house.partitions.all() {
            partition.count_producers(&mut partition.lock());
        }
        let cleaner = Arc::new(Cleaner::new(&house, listener));
        let journal = &house.journal;
        let threads = Threads {
            writer: Some(start("log-writer", &dir, journal, Journal::run_writer)?),
            flushers: vec![
                start("log-flusher", &dir, journal, Journal::run_flusher)?,
                start("log-bulk-flush", &dir, journal, Journal::run_bulk_flusher)?,
                start("log-watchdog", &dir, journal, Journal::run_watchdog)?,
            ],
            background: vec![
                start("log-checkpoint", &dir, &house, Housekeeping::run_checkpointer)?,
                start("log-spill", &dir, &house, Housekeeping::run_spiller)?,
                start("log-cleaner", &dir, &cleaner, Cleaner::run)?,
                start("log-scrubber", &dir, &scrubber, Scrubber::run)?,
            ],
        };
        let (threads, dir) = (Mutex::new(threads), Mutex::new(Some(dir)));
        Ok((Arc::new(Self { house, cleaner, scrubber, threads, dir }), summary))
    }

    /// Returns the log of a partition, creating it if necessary. The options replace those of an existing log. If the
    /// partition was just deleted, this waits for a checkpoint and for its files to be removed.
    ///
    /// # Errors
    /// The log does not exist and storage is rejecting writes.
    pub fn create_partition(
        &self,
        key: PartitionKey,
        options: Arc<PartitionOptions>,
    ) -> Result<Arc<PartitionLog>, LogError> {
        let partition = self.house.create_partition(key, options)?;
        self.house.shared.queue.kick();
        Ok(partition)
    }

    /// Returns the log of a partition.
    pub fn partition(&self, key: &PartitionKey) -> Option<Arc<PartitionLog>> {
        self.house.partitions.get(key)
    }

    /// Returns all partitions, ordered by key.
    pub fn partitions(&self) -> Vec<Arc<PartitionLog>> {
        self.house.partitions.all()
    }

    /// Deletes a partition without waiting for the disk, and frees its space shortly. Returns false if it does not exist.
    pub fn delete_partition(&self, key: &PartitionKey) -> bool {
        let deleted = self.house.delete_partition(key);
        if deleted {
            self.house.shared.queue.kick();
            if self.house.storage.is_full() {
                self.request_checkpoint();
            }
            self.house.shared.requests.wake_checkpointer();
        }
        deleted
    }

    /// Durably saves a log that takes no more appends in the quarantine, and returns the entry's path. The caller then
    /// deletes the partition. With hard links, this needs no space for the records. Blocks on disk I/O.
    ///
    /// # Errors
    /// The disk rejects writes. The log is unchanged.
    pub fn quarantine(
        &self,
        log: &Arc<PartitionLog>,
        topic: Option<KnownTopic>,
    ) -> Result<PathBuf, LogError> {
        log.check_responsive()?;
        if !self.flush_and_wait() {
            return Err(StorageFault::Unwritten.into());
        }
        self.house.checkpoint_one(log)?;
        quarantine_segments(log, topic)
    }

    /// Returns the entries of this directory's quarantine. Blocks on disk I/O.
    ///
    /// # Errors
    /// It cannot be listed.
    pub fn quarantined(&self) -> Result<Vec<QuarantineEntry>, LogError> {
        QuarantineEntry::list(&*self.house.shared.disk, &self.house.shared.root)
    }

    /// See [`LogDirs::delete_orphans`](crate::LogDirs::delete_orphans).
    pub(crate) fn delete_orphans(&self, is_selected: &dyn Fn(&PartitionKey) -> bool) {
        if self.house.partitions.delete_orphans(is_selected) {
            self.house.shared.requests.request_paced_checkpoint();
        }
    }

    /// Starts writing pending appends. Cheap; call it once after a burst of appends.
    pub fn kick(&self) {
        self.house.journal.kick();
    }

    /// Requests a flush of everything appended so far. [`LogManager::kick`] must follow, and may serve several
    /// requests.
    pub fn request_flush(&self) {
        self.house.journal.request_flush();
    }

    /// Returns whether connections should stop reading because too much memory waits for the disk.
    /// [`LogListener::on_pressure_relieved`] signals the end of the backpressure.
    pub fn pressure(&self) -> bool {
        self.house.journal.pressure()
    }

    /// Returns whether connections that deliver [history](crate::BatchOrigin::Leader) should stop reading because
    /// the disk lags behind. Relief is signalled as for [`LogManager::pressure`].
    pub fn copy_pressure(&self) -> bool {
        self.house.journal.copy_pressure()
    }

    /// Returns whether the write queue is so long that bulk producers' connections should stop reading until
    /// [`LogListener::on_pressure_relieved`] signals the next write.
    pub fn has_backlog(&self) -> bool {
        self.house.journal.has_backlog()
    }

    /// See [`PartitionLog::is_congested`]. [`LogListener::on_pressure_relieved`] signals when this becomes true.
    pub fn is_congested(&self) -> bool {
        self.house.shared.monitor.is_congested.load(Ordering::SeqCst)
    }

    /// Returns the directory's disk. Operations on it count towards [`StorageState::Stalled`].
    pub fn disk(&self) -> Arc<dyn Disk> {
        self.house.shared.disk.clone()
    }

    /// Returns whether storage accepts writes.
    pub fn state(&self) -> StorageState {
        self.house.storage.state()
    }

    /// Returns the exhausted resource while the disk is [full](StorageState::Full).
    pub fn shortage(&self) -> Option<Shortage> {
        self.house.storage.is_full().then(|| self.house.storage.shortage().0)
    }

    /// Returns the recent pauses of the disk, if it has had several.
    pub fn pauses(&self) -> Option<crate::monitor::DiskPauses> {
        self.house.shared.monitor.pauses()
    }

    /// Returns statistics since startup.
    pub fn stats(&self) -> LogStats {
        let c = &self.house.shared.counters;
        let get = |n: &AtomicU64| n.load(Ordering::Relaxed);
        LogStats {
            appended_bytes: self.house.shared.queue.appended_bytes(),
            journal_bytes: get(&c.journal_bytes),
            segment_bytes: get(&c.segment_bytes),
            checkpoint_bytes: get(&c.checkpoint_bytes),
            groups: get(&c.groups),
            flushes: get(&c.flushes),
            flush_us: get(&c.flush_us),
            flush_us_max: get(&c.flush_us_max),
            queued_bytes: self.house.shared.queue.bytes(),
            memory_bytes: get(&c.tail_bytes),
            checkpoints: get(&c.checkpoints),
            producer_ids: get(&c.producer_ids),
            producer_id_rejections: get(&c.producer_id_rejections),
            uncleanable: get(&c.uncleanable),
            scrubbed_bytes: get(&c.scrubbed_bytes),
            scrub_passes: get(&c.scrub_passes),
            scrub_damaged_ranges: get(&c.scrub_damaged_ranges),
            partitions: self.house.partitions.count() as u64,
        }
    }

    /// Applies retention as of wall clock time `now_ms`. The checkpointer also does this periodically.
    pub fn maintain(&self, now_ms: i64) {
        self.house.retain(now_ms);
    }

    /// Sets `max.producer.ids.per.node`. While [`LogStats::producer_ids`] is at the limit, a client's batch is
    /// rejected unless its partition knows the producer. Replication and transaction markers are not limited.
    /// The same holds for a principal that has `percent` of what all other producer ids leave.
    pub fn set_max_producer_ids(&self, limit: u64, percent: usize) {
        self.house.shared.producer_id_limits.set(limit, percent);
    }

    /// Sets the cleaner's options, effective from its next pass.
    pub fn set_cleaner(&self, options: CleanerOptions) {
        self.cleaner.set_options(options);
    }

    /// Compacts the dirtiest log as of wall clock time `now_ms`. Returns false if none needs it. The cleaner thread
    /// also does this periodically.
    pub fn clean(&self, now_ms: i64) -> bool {
        self.cleaner.clean_dirtiest(now_ms)
    }

    /// Sets the scrubber's options, with immediate effect.
    pub fn set_scrubber(&self, options: ScrubberOptions) {
        self.scrubber.set_options(options);
    }

    /// Checks all segments now, unthrottled. The scrubber thread also does this periodically.
    pub fn scrub(&self) {
        self.scrubber.scrub_all(&|_| true);
    }

    /// Writes a checkpoint now.
    ///
    /// # Errors
    /// The write failed.
    pub fn checkpoint(&self) -> Result<(), LogError> {
        self.house.checkpoint(false)
    }

    /// Flushes everything, writes a checkpoint and stops the threads, so that the next startup reads no log. Further
    /// writes are rejected.
    ///
    /// # Errors
    /// A write failed. The next startup runs recovery.
    pub fn close(&self) -> Result<(), LogError> {
        self.close_and_then(|| {})
    }

    /// Like [`LogManager::close`]. If that succeeds, calls `when_clean` while the directory is still locked.
    pub(crate) fn close_and_then(&self, when_clean: impl FnOnce()) -> Result<(), LogError> {
        if self.is_stalled() {
            tracing::warn!(path = %self.house.shared.root.display(), "waiting for a stalled disk before shutting down; killing the node loses nothing that was fsynced");
        }
        self.house.shared.queue.refuse_new(StorageFault::Closed);
        let flushed = self.house.journal.flush_and_wait();
        // Neither another checkpoint nor a compaction may follow the clean shutdown checkpoint.
        self.stop_background();
        if self.house.storage.is_full() {
            // The checkpoint must not consume the space that the next run needs to delete data.
            let _ = self.house.storage.claim_reserve();
        }
        segments::rescue_removed_segments(&self.house.shared, &self.house.partitions.all());
        let result = if flushed { self.house.checkpoint(true) } else { Err(StorageFault::Unwritten.into()) };
        self.end();
        if result.is_ok() {
            when_clean();
        }
        // Remaining handles to a closed log must not keep the directory locked.
        drop(self.dir.lock().take());
        result
    }

    fn stop_background(&self) {
        self.house.shared.requests.stop();
        self.cleaner.stop();
        self.scrubber.stop();
        let background = std::mem::take(&mut self.threads.lock().background);
        for thread in background {
            thread.join();
        }
    }

    /// Stops the threads without a checkpoint. The next startup recovers as after a crash.
    fn end(&self) {
        let (writer, flushers) = {
            let mut threads = self.threads.lock();
            (threads.writer.take(), std::mem::take(&mut threads.flushers))
        };
        self.house.shared.queue.stop();
        // Stop the writer first, because the flushers may have to flush its last writes.
        if let Some(writer) = writer {
            writer.join();
        }
        // This also releases threads waiting for a flush.
        self.house.journal.stop_flushers();
        for flusher in flushers {
            flusher.join();
        }
        self.stop_background();
    }

    /// Returns whether a log is in this directory.
    pub fn holds(&self, log: &PartitionLog) -> bool {
        Arc::ptr_eq(log.shared(), &self.house.shared)
    }

    /// Returns whether a partition has no log here, and no crash can bring one back.
    pub(crate) fn is_gone(&self, key: &PartitionKey) -> bool {
        self.partition(key).is_none() && !self.is_deleting(key)
    }

    /// Flushes everything appended so far, and waits for it. Returns false on failure.
    pub(crate) fn flush_and_wait(&self) -> bool {
        self.house.journal.flush_and_wait()
    }

    /// Like [`LogManager::flush_and_wait`], but gives up if the disk stops responding.
    pub(crate) fn flush_if_responsive(&self) -> bool {
        self.house.journal.flush_if_responsive()
    }

    /// Has the checkpointer write a checkpoint at once.
    pub(crate) fn request_checkpoint(&self) {
        self.house.shared.requests.request_checkpoint();
    }

    /// Returns whether no checkpoint has the deletion of this partition yet, so that creating it would wait for the disk.
    pub(crate) fn is_deleting(&self, key: &PartitionKey) -> bool {
        self.house.partitions.is_deleted(key)
    }

    /// Returns whether the disk is not responding, even if it has also failed.
    pub(crate) fn is_stalled(&self) -> bool {
        self.house.shared.monitor.is_stalled.load(Ordering::SeqCst)
    }

    /// Rejects all further writes.
    pub(crate) fn fail(&self, what: &str) {
        self.house.journal.poison(what);
    }
}

impl Drop for LogManager {
    fn drop(&mut self) {
        self.end();
    }
}

/// Spawns a thread that runs a storage component until it is stopped.
fn start<T: Send + Sync + 'static>(
    name: &str,
    dir: &DataDir,
    part: &Arc<T>,
    run: fn(&T),
) -> Result<JoinHandle, LogError> {
    let part = part.clone();
    thread::spawn(name, move || run(&part)).map_err(LogError::io("start a thread for", dir.path()))
}

#[cfg(test)]
pub(crate) mod tests {
    use chronik_base::{ManualClock, Uuid};
    use chronik_records::{BatchBuilder, BatchOptions};

    use super::*;
    use crate::disk::OsDisk;
    use crate::listener::LogProgress;
    use crate::options::CleanupPolicy;

    struct Deaf;

    impl LogListener for Deaf {
        fn on_written(&self, _: &[LogProgress]) {}
        fn on_flushed(&self, _: &[LogProgress]) {}
        fn on_failed(&self, _: &[LogProgress], _: &str) {}
        fn on_state(&self, _: &StorageState) {}
    }

    pub(crate) const KEY: PartitionKey = PartitionKey { topic_id: Uuid([7; 16]), partition: 0 };

    fn open(folder: &tempfile::TempDir) -> Arc<LogManager> {
        let dir = DataDir::open(folder.path()).unwrap();
        let clock = Arc::new(ManualClock::new(0));
        let opened = LogManager::open(dir, Arc::new(OsDisk), clock, LogOptions::default(), Arc::new(Deaf));
        opened.unwrap().0
    }

    /// An empty log in its own directory.
    pub(crate) fn a_log() -> (tempfile::TempDir, Arc<LogManager>, Arc<PartitionLog>) {
        let folder = tempfile::tempdir().unwrap();
        let manager = open(&folder);
        let log = manager.create_partition(KEY, Arc::default()).unwrap();
        (folder, manager, log)
    }

    /// Opens a directory without starting any threads.
    pub(crate) fn recover(folder: &tempfile::TempDir) -> (Arc<Housekeeping>, RecoverySummary) {
        recover_on(Arc::new(OsDisk), folder.path())
    }

    pub(crate) fn recover_on(
        disk: Arc<dyn Disk>,
        path: &std::path::Path,
    ) -> (Arc<Housekeeping>, RecoverySummary) {
        let (dir, clock) = (DataDir::unlocked(path), Arc::new(ManualClock::new(0)));
        recovery::open(&dir, disk, clock, LogOptions::default(), Arc::new(Deaf)).unwrap()
    }

    /// Storage without any threads, and `count` logs that each have one written record.
    pub(crate) fn without_threads(
        count: i32,
    ) -> (tempfile::TempDir, Arc<Housekeeping>, Vec<Arc<PartitionLog>>) {
        let folder = tempfile::tempdir().unwrap();
        let (house, _) = recover(&folder);
        let create =
            |partition| house.create_partition(PartitionKey { partition, ..KEY }, Arc::default()).unwrap();
        let logs = (0..count).map(create).inspect(|log| append(log, 100)).collect();
        house.journal.write_queued();
        (folder, house, logs)
    }

    /// Appends one record of `size` bytes.
    pub(crate) fn append(log: &Arc<PartitionLog>, size: usize) {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        batch.append(1, None, Some(&vec![7; size]), &[]).unwrap();
        log.append(batch.finish().unwrap(), crate::BatchOrigin::producer(0, 0)).unwrap();
    }

    /// A log whose only batch is in its segment but not in the index, as after a truncation that failed before the
    /// index rebuild.
    fn a_log_without_index() -> (tempfile::TempDir, Arc<LogManager>, Arc<PartitionLog>) {
        let (folder, manager, log) = a_log();
        let mut batch = BatchBuilder::new(BatchOptions::default());
        batch.append(5_000, None, Some(b"value"), &[]).unwrap();
        log.append(batch.finish().unwrap(), crate::BatchOrigin::producer(0, 0)).unwrap();
        manager.checkpoint().unwrap();
        {
            let mut state = log.lock();
            let mut stored = *state.segments.stored();
            (stored.index.max_timestamp, stored.reindex) = (-1, true);
            state.segments.extend(stored, Vec::new());
            log.mark_dirty(&mut state);
        }
        (folder, manager, log)
    }

    /// The clock stands still, so the last fsync is always recent.
    #[test]
    fn beside_producers_each_read_of_a_backlog_is_loaded_first() {
        let (_folder, manager, log) = a_log();
        (0..3).for_each(|_| append(&log, 300_000));
        manager.checkpoint().unwrap();
        log.evict(i64::MAX);
        let at = |offset| crate::ReadRequest {
            offset,
            max_bytes: 1,
            upper_bound: 3,
            at_least_one: true,
            is_committed: false,
            verifies: false,
        };
        log.load(&at(0));
        assert!(log.try_read(&at(1)).is_none());
        assert_eq!(log.load(&at(1)).outcome.unwrap().0.next_offset, 2);
        let cold = Vec::from_iter((0..=3).filter(|offset| log.lock().reads.is_cold(*offset)));
        assert_eq!(cold, [2]);
    }

    #[test]
    fn a_full_journal_file_is_little_larger_than_its_nominal_size() {
        let (_folder, house, logs) = without_threads(1);
        let (file, nominal) =
            (logs[0].lock().journal.applied().file, house.storage.journal_file_bytes(&house.shared.options));
        (0..nominal / 4_000).for_each(|_| append(&logs[0], 4_000));
        house.journal.write_queued();
        let length = OsDisk.file_len(&house.journal.path(file)).unwrap();
        assert!((nominal..nominal / 10 * 11).contains(&length), "{length}");
    }

    /// As when retention runs between a truncation and its index rebuild.
    #[test]
    fn a_segment_that_ends_before_its_index_is_made_again_is_found_by_time() {
        let (_folder, _manager, log) = a_log_without_index();
        assert!(segments::roll_segment(&log).unwrap());
        assert_eq!(log.offset_for_timestamp(5_000).unwrap().map(|found| found.offset), Some(0));
    }

    #[test]
    fn nothing_is_kept_of_a_deleted_partition_that_was_written_to() {
        let (_folder, manager, log) = a_log();
        let mut batch = BatchBuilder::new(BatchOptions::default());
        batch.append(0, None, Some(b"value"), &[]).unwrap();
        log.append(batch.finish().unwrap(), crate::BatchOrigin::producer(0, 0)).unwrap();
        let journal = &manager.house.journal;
        // Waits for any write in progress.
        journal.write_queued();
        assert!(journal.tails() > 0);
        assert!(manager.delete_partition(&log.key()));
        manager.checkpoint().unwrap();
        assert_eq!(journal.tails(), 0);
    }

    #[test]
    fn a_deletion_frees_the_files_without_a_checkpoint_and_survives_a_crash() {
        let (folder, manager, log) = a_log();
        (0..2).for_each(|_| append(&log, 100));
        manager.checkpoint().unwrap();
        // The replay meets each kind of entry without its files.
        [100, 300_000, 100].into_iter().for_each(|size| append(&log, size));
        log.truncate_quickly(4).unwrap();
        log.delete_records(1).unwrap();
        append(&log, 300_000);
        assert!(manager.flush_and_wait());
        let (checkpoints, memory) = (manager.stats().checkpoints, Arc::downgrade(&log));
        drop(log);
        assert!(manager.delete_partition(&KEY));
        let began = std::time::Instant::now();
        while memory.strong_count() > 0 || folder.path().join("partitions").read_dir().unwrap().count() > 0 {
            assert!(began.elapsed().as_secs() < 60, "the log stays");
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
        assert_eq!(manager.stats().checkpoints, checkpoints);
        drop(manager);
        let (house, summary) = recover(&folder);
        assert_eq!((house.partitions.count(), summary.offline, summary.cut), (0, vec![], vec![]));
    }

    #[test]
    fn the_cleaner_requests_only_a_paced_checkpoint() {
        let (_folder, house, logs) = without_threads(1);
        let cleanup = CleanupPolicy { compact: true, delete: false };
        logs[0].set_options(Arc::new(PartitionOptions {
            cleanup,
            max_compaction_lag_ms: 1,
            ..Default::default()
        }));
        assert!(segments::cleanable_range(&logs[0], 1_000).unwrap().is_none());
        let requested = house.shared.requests.pending();
        assert_eq!((requested.paced_checkpoint, requested.checkpoint), (true, false));
    }

    #[test]
    fn a_start_finds_by_time_what_was_not_in_the_index_before() {
        let (folder, manager, log) = a_log_without_index();
        manager.close().unwrap();
        drop((manager, log));
        let manager = open(&folder);
        let log = manager.partition(&KEY).unwrap();
        assert_eq!(log.offset_for_timestamp(5_000).unwrap().map(|found| found.offset), Some(0));
    }
}
