//! Log compaction (`cleanup.policy=compact`): retains only the latest record of each key.
//!
//! A pass reads the records added since the last pass into a bounded offset map, then rewrites the sealed segments
//! without the superseded records. Readers use the old files until the new ones are swapped in.

mod keys;
mod output;
mod round;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use chronik_base::sync::{Condvar, Mutex};
use chronik_records::FilteredBatch;

use super::{Housekeeping, PartitionLogs};
use crate::disk::OpenMode;
use crate::error::LogError;
use crate::ids::PartitionKey;
use crate::listener::LogListener;
use crate::partition::faults::on_read_error_since;
use crate::partition::{CleanableRange, CleanerProgress, LogShared, PartitionLog, StoredSegment, segments};
use crate::storage::NodeStorage;
use keys::OffsetMap;
use output::{CleanedSegment, group_segments};
use round::{OngoingTransactions, Round};

/// Options of the cleaner.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CleanerOptions {
    /// Setting `log.cleaner.enable`.
    pub enabled: bool,
    /// Setting `log.cleaner.backoff.ms`: the pause when there is nothing to clean.
    pub backoff_ms: u64,
    /// Setting `log.cleaner.dedupe.buffer.size`: memory for the offset map, in bytes.
    pub dedupe_buffer_bytes: usize,
    /// Setting `log.cleaner.io.max.bytes.per.second`: the limit on reads and writes combined.
    pub io_bytes_per_second: f64,
}

impl Default for CleanerOptions {
    fn default() -> Self {
        Self {
            enabled: true,
            backoff_ms: 15_000,
            dedupe_buffer_bytes: 32 << 20,
            io_bytes_per_second: 67_108_864.0,
        }
    }
}

/// How long an uncleanable log is skipped, in milliseconds. Other logs are still cleaned.
const SET_ASIDE_MS: i64 = 600_000;

/// Control state of the cleaner thread.
#[derive(Default)]
struct CleanerSignals {
    options: CleanerOptions,
    stop: bool,
}

/// Compacts logs, one at a time.
pub(crate) struct Cleaner {
    shared: Arc<LogShared>,
    storage: Arc<NodeStorage>,
    partitions: Arc<PartitionLogs>,
    /// Reports which replicas are still catching up on a log.
    listener: Arc<dyn LogListener>,
    signals: Mutex<CleanerSignals>,
    wake: Condvar,
    /// The logs that are skipped after a failure, and until which wall clock time, in milliseconds. Locked while a log is
    /// cleaned, because concurrent passes would write the same file.
    set_aside: Mutex<BTreeMap<PartitionKey, i64>>,
    /// The logs whose first pass may not be in a checkpoint yet, and the count of checkpoints at which it is.
    unsaved: Mutex<BTreeMap<PartitionKey, u64>>,
}

/// Keeps the cleaner's I/O below its limit.
struct CleanerThrottle<'a> {
    cleaner: &'a Cleaner,
    began: Instant,
    bytes: f64,
}

impl CleanerThrottle<'_> {
    /// Accounts for bytes read or written, and sleeps if over the limit. Returns false if the log is closing.
    fn spend(&mut self, bytes: usize) -> bool {
        self.bytes += bytes as f64;
        let mut signals = self.cleaner.signals.lock();
        loop {
            if signals.stop {
                return false;
            }
            let due = Duration::from_secs_f64(self.bytes / signals.options.io_bytes_per_second.max(1024.0));
            let ahead = due.saturating_sub(self.cleaner.shared.clock.instant() - self.began);
            // Accumulate short delays, for which a sleep is too expensive.
            if ahead < Duration::from_millis(20) {
                return true;
            }
            signals = self.cleaner.wake.wait_for(signals, ahead);
        }
    }
}

impl Cleaner {
    pub(crate) fn new(house: &Housekeeping, listener: Arc<dyn LogListener>) -> Self {
        Self {
            shared: house.shared.clone(),
            storage: house.storage.clone(),
            partitions: house.partitions.clone(),
            listener,
            signals: Mutex::default(),
            wake: Condvar::default(),
            set_aside: Mutex::default(),
            unsaved: Mutex::default(),
        }
    }

    /// Sets the options, effective from the next pass.
    pub(crate) fn set_options(&self, options: CleanerOptions) {
        self.signals.lock().options = options;
        self.wake.notify_all();
    }

    /// Stops the thread, even in the middle of a pass.
    pub(crate) fn stop(&self) {
        self.signals.lock().stop = true;
        self.wake.notify_all();
    }

    /// Cleans until stopped.
    pub(crate) fn run(&self) {
        loop {
            {
                let mut signals = self.signals.lock();
                if signals.stop {
                    return;
                }
                let backoff = Duration::from_millis(signals.options.backoff_ms.max(10));
                signals = self.wake.wait_for(signals, backoff);
                if signals.stop {
                    return;
                }
                if !signals.options.enabled {
                    continue;
                }
            }
            while self.clean_dirtiest(self.shared.clock.wall_ms()) {}
        }
    }

    /// Cleans the dirtiest log. Returns false if none needs cleaning.
    pub(crate) fn clean_dirtiest(&self, now_ms: i64) -> bool {
        if self.storage.is_poisoned() || self.storage.is_full() {
            return false;
        }
        let mut skipped = self.set_aside.lock();
        skipped.retain(|_, until_ms| now_ms < *until_ms);
        let mut best: Option<(Arc<PartitionLog>, CleanableRange)> = None;
        let mut uncleanable = 0;
        for partition in self.partitions.all() {
            if skipped.contains_key(&partition.key()) {
                uncleanable += 1;
                continue;
            }
            match segments::cleanable_range(&partition, now_ms) {
                Ok(Some(cleanable_range)) => {
                    let rank = |d: &CleanableRange| (d.due, d.ratio);
                    if best.as_ref().is_none_or(|(_, b)| rank(&cleanable_range) > rank(b)) {
                        best = Some((partition, cleanable_range));
                    }
                }
                Ok(None) => {}
                Err(error) => set_aside(&mut skipped, &partition, now_ms, &error),
            }
        }
        self.shared.counters.uncleanable.store(uncleanable, Ordering::Relaxed);
        let Some((partition, cleanable_range)) = best else { return false };
        let cleaned = self.clean(&partition, &cleanable_range, now_ms);
        segments::update_manifest(&partition);
        cleaned.unwrap_or_else(|error| {
            set_aside(&mut skipped, &partition, now_ms, &error);
            // The next log may succeed.
            true
        })
    }

    /// Runs one pass over a log. Returns false if the log is closing or has changed concurrently.
    fn clean(
        &self,
        partition: &Arc<PartitionLog>,
        cleanable_range: &CleanableRange,
        now_ms: i64,
    ) -> Result<bool, LogError> {
        let segments = &cleanable_range.segments;
        let mut throttle = CleanerThrottle { cleaner: self, began: self.shared.clock.instant(), bytes: 0.0 };
        let end = segments.last().map_or(0, |s| s.end);
        let (cleaned_to, producers, epoch_starts) = {
            let state = partition.lock();
            let epoch_starts = state.head.epochs().entries().iter().map(|(_, start)| *start).collect();
            (state.compaction.cleaned().to, state.head.producers.anchors(end), epoch_starts)
        };
        let buffer_bytes = self.signals.lock().options.dedupe_buffer_bytes;
        let spend = |bytes| throttle.spend(bytes);
        let Some(keys) = OffsetMap::read(partition, cleanable_range, cleaned_to, buffer_bytes, spend)? else {
            return Ok(false);
        };
        let options = partition.options();
        let mut cleaned = CleanerProgress { to: keys.end, horizon_ms: i64::MAX };
        let cleanable: Vec<StoredSegment> = segments.iter().filter(|s| s.base < keys.end).copied().collect();
        let round = Round {
            keys,
            now_ms,
            horizon_ms: now_ms.saturating_add(options.delete_retention_ms),
            copied_from: self.listener.copied_from(partition),
            log_start: partition.log_start_offset(),
            end,
            producers,
            epoch_starts,
            max_decompressed_bytes: options.max_decompressed_bytes,
        };
        let before: u64 = segments.iter().map(|s| s.size).sum();
        let (mut after, mut met) = (0, OngoingTransactions::default());
        let mut has_removed_deletions = false;
        partition.lock().compaction.begin_round(cleaned.to);
        for old in group_segments(&cleanable, options.segment_bytes) {
            let mut output = CleanedSegment::new(&self.shared, partition, old, options.index_interval_bytes)?;
            let (mut last_deletion, mut lone_markers, mut lacks_markers) = (-1, Vec::new(), false);
            for segment in old {
                let path = partition.segment_path(segment.base);
                let file = segments::segment_file(partition, segment.base, OpenMode::Read)
                    .map_err(LogError::io("open", &path))?;
                let aborted = segments::aborted_ranges(partition, segment.base, segment.end)?;
                let index = segments::FoundIndex::open(partition, segment);
                let mut scanner = index.scanner(&*file, 0);
                while let Some((_, batch)) =
                    scanner.next_batch_from(round.log_start..segment.end).map_err(|f| {
                        on_read_error_since(partition, cleanable_range.version, f.into_error(&path))
                    })?
                {
                    if !throttle.spend(batch.header().total_size()) {
                        output.abandon();
                        return Ok(false);
                    }
                    let kept =
                        round.keep(&batch, &aborted, &mut met).map_err(|e| partition.undecodable(&e))?;
                    if let Some(horizon) = kept.horizon_ms {
                        cleaned.horizon_ms = cleaned.horizon_ms.min(horizon);
                    }
                    if let Some(offset) = kept.last_deletion {
                        last_deletion = offset;
                        lacks_markers |= kept.lone_marker.is_some();
                    }
                    lone_markers.extend(kept.lone_marker);
                    let bytes = match &kept.filtered {
                        FilteredBatch::Unchanged => batch.bytes(),
                        FilteredBatch::Rewritten(bytes) => &bytes[..],
                        FilteredBatch::Removed => &[],
                    };
                    output.batch(bytes, matches!(kept.filtered, FilteredBatch::Unchanged))?;
                    if !throttle.spend(bytes.len()) {
                        output.abandon();
                        return Ok(false);
                    }
                }
            }
            if cleanable_range.to_the_end && old.last().is_some_and(|last| last.end == round.end) {
                let epoch = partition.lock().head.epochs().latest().unwrap_or(-1);
                if let Some(last) = round.last_batch(output.next_offset(), epoch) {
                    output.batch(&last, false)?;
                }
            }
            if last_deletion >= 0 {
                has_removed_deletions = true;
                // A replica that starts copying from now on sees this offset. One that started during the round may
                // miss tombstones that it needs.
                partition.lock().compaction.forget_deletions(last_deletion + 1);
                if self.listener.copied_from(partition) <= last_deletion {
                    output.abandon();
                    return Ok(false);
                }
            }
            after += output.position();
            // Do this first, and durably: given an aborted transaction whose marker is gone, a reader would skip the
            // producer's later records.
            segments::forget_aborted(partition, &lone_markers)?;
            if lacks_markers {
                partition.checkpoint()?;
            }
            if !output.swap_in(partition, old)? {
                return Ok(false);
            }
        }
        {
            let mut state = partition.lock();
            if state.head.truncations() != cleanable_range.truncations {
                return Ok(false);
            }
            state.compaction.set_cleaned(cleaned);
            partition.mark_dirty(&mut state);
        }
        if self.shared.options.is_replicated {
            self.save_progress(partition, cleaned_to <= round.log_start, has_removed_deletions)?;
        }
        tracing::info!(partition = %partition.key(), bytes_before = before, bytes_after = after, offset = cleaned.to, "log cleaner compacted partition");
        Ok(true)
    }

    /// After a crash and a change of `cleanup.policy`, only checkpointed progress shows that tombstones may be missing.
    /// A scheduled checkpoint has normally saved it by the time they are, and a forced one would interrupt the pacing.
    fn save_progress(
        &self,
        partition: &Arc<PartitionLog>,
        is_first_pass: bool,
        has_removed_deletions: bool,
    ) -> Result<(), LogError> {
        let checkpoints = self.shared.counters.checkpoints.load(Ordering::Relaxed);
        let mut unsaved = self.unsaved.lock();
        unsaved.retain(|_, saved_at| checkpoints < *saved_at);
        if is_first_pass {
            // The running checkpoint may be past this log.
            unsaved.insert(partition.key(), checkpoints + 2);
        }
        if has_removed_deletions && unsaved.contains_key(&partition.key()) {
            partition.checkpoint()?;
            unsaved.remove(&partition.key());
        }
        Ok(())
    }
}

/// Skips an uncleanable log for a while.
fn set_aside(
    skipped: &mut BTreeMap<PartitionKey, i64>,
    partition: &PartitionLog,
    now_ms: i64,
    error: &LogError,
) {
    skipped.insert(partition.key(), now_ms.saturating_add(SET_ASIDE_MS));
    tracing::warn!(partition = %partition.key(), %error, retry_minutes = SET_ASIDE_MS / 60_000, "log cleaner failed to compact partition; the log grows until a retry succeeds");
}
