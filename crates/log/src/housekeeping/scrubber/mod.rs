//! The scrubber reads all segments in the background to detect corruption before a consumer does, while another replica
//! still has the records. It also inspects suspect segments on request: at once, unthrottled, and even if it is off.

mod findings;
mod scan;

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use chronik_base::sync::{Condvar, Mutex};

use super::partitions::PartitionLogs;
use crate::counters::count;
use crate::disk::OpenMode;
use crate::error::LogError;
use crate::ids::PartitionKey;
use crate::listener::LogListener;
use crate::partition::faults::on_read_error;
use crate::partition::{LogShared, PartitionLog, StoredSegment, integrity, segments};
use scan::SegmentScan;

/// Options of the scrubber. By default it is off.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScrubberOptions {
    /// Setting `log.scrubber.io.max.bytes.per.second`: the read rate; 0 turns the scrubber off.
    pub io_bytes_per_second: u64,
    /// Setting `log.scrubber.interval.ms`: the pause between two passes.
    pub interval_ms: u64,
}

/// Maximum delay of the first pass after startup, so that frequent restarts do not prevent it.
const FIRST_PASS_AFTER: Duration = Duration::from_secs(600);
/// Minimum cost of a read in bytes, which limits the seeks on small segments.
const READ_COST_MIN: u64 = 16 << 10;
/// Maximum interval at which a sleeping scrubber rechecks its options.
const SLEEP_MAX: Duration = Duration::from_secs(3_600);

/// The pause before segments that failed reads are inspected again, and before a failed inspection is retried.
const RETRY: Duration = Duration::from_secs(10);
/// The pause between the inspections of a segment that keeps changing.
const CHANGED_PAUSE: Duration = Duration::from_millis(20);

#[derive(Default)]
struct ScrubberSignals {
    options: ScrubberOptions,
    stop: bool,
    /// The partitions to inspect now.
    requested: BTreeSet<PartitionKey>,
    /// The partitions to inspect at `retry_at`, each with any segment that becomes suspect then.
    deferred: BTreeSet<(PartitionKey, Option<i64>)>,
    retry_at: Option<Instant>,
}

/// The requests to the scrubber's thread.
#[derive(Default)]
pub(super) struct ScrubberMailbox {
    signals: Mutex<ScrubberSignals>,
    wake: Condvar,
}

impl ScrubberMailbox {
    pub(super) fn inspect(&self, partition: PartitionKey) {
        self.signals.lock().requested.insert(partition);
        self.wake.notify_all();
    }

    fn defer(&self, partition: PartitionKey, segment: Option<i64>, at: Instant) {
        let mut signals = self.signals.lock();
        signals.deferred.insert((partition, segment));
        signals.retry_at = Some(signals.retry_at.map_or(at, |earlier| earlier.min(at)));
        self.wake.notify_all();
    }
}

/// Verifies stored batches in the background.
pub(crate) struct Scrubber {
    shared: Arc<LogShared>,
    partitions: Arc<PartitionLogs>,
    listener: Arc<dyn LogListener>,
    mailbox: Arc<ScrubberMailbox>,
    /// The contents of the file. Held while it is written.
    findings: Mutex<findings::Findings>,
}

impl Scrubber {
    pub(super) fn new(
        shared: Arc<LogShared>,
        partitions: Arc<PartitionLogs>,
        mailbox: Arc<ScrubberMailbox>,
        listener: Arc<dyn LogListener>,
    ) -> Self {
        let mut findings = findings::read(&shared);
        findings.retain(|(key, base)| partitions.get(key).inspect(|log| log.suspect(*base)).is_some());
        Self { shared, partitions, listener, mailbox, findings: Mutex::new(findings) }
    }

    /// Sets the options, with immediate effect.
    pub(crate) fn set_options(&self, options: ScrubberOptions) {
        self.mailbox.signals.lock().options = options;
        self.mailbox.wake.notify_all();
    }

    /// Stops the thread, even in the middle of a pass.
    pub(crate) fn stop(&self) {
        self.mailbox.signals.lock().stop = true;
        self.mailbox.wake.notify_all();
    }

    /// Scrubs until stopped.
    pub(crate) fn run(&self) {
        let throttle = |bytes: u64| {
            let bytes = bytes.max(READ_COST_MIN) as f64;
            self.sleep(|options| Duration::from_secs_f64(bytes / options.io_bytes_per_second as f64))
        };
        let mut longest = FIRST_PASS_AFTER;
        while self.sleep(|options| Duration::from_millis(options.interval_ms).min(longest)) {
            self.scrub_all(&throttle);
            longest = Duration::MAX;
        }
    }

    /// Sleeps for a time that depends on the options, and for as long as the scrubber is off. Serves requests
    /// meanwhile. Returns false once stopped.
    fn sleep(&self, duration: impl Fn(ScrubberOptions) -> Duration) -> bool {
        let began = self.shared.clock.instant();
        let mut signals = self.mailbox.signals.lock();
        while !signals.stop {
            let is_due = signals.retry_at.take_if(|at| *at <= self.shared.clock.instant()).is_some();
            if is_due || !signals.requested.is_empty() {
                let mut work = if is_due { std::mem::take(&mut signals.deferred) } else { BTreeSet::new() };
                work.extend(std::mem::take(&mut signals.requested).into_iter().map(|key| (key, None)));
                drop(signals);
                work.into_iter().for_each(|(key, segment)| self.inspect(key, segment));
                signals = self.mailbox.signals.lock();
                continue;
            }
            let until_retry = signals
                .retry_at
                .map_or(SLEEP_MAX, |at| at.saturating_duration_since(self.shared.clock.instant()));
            let left = match signals.options.io_bytes_per_second {
                0 => SLEEP_MAX,
                _ => duration(signals.options)
                    .saturating_sub(self.shared.clock.instant().duration_since(began)),
            };
            if left.is_zero() {
                return true;
            }
            signals = self.mailbox.wake.wait_for(signals, left.min(until_retry));
        }
        false
    }

    fn defer(&self, partition: PartitionKey, segment: Option<i64>, pause: Duration) {
        self.mailbox.defer(partition, segment, self.shared.clock.instant() + pause);
    }

    /// Inspects one segment of a log, so that logs take turns.
    fn inspect(&self, key: PartitionKey, suspect: Option<i64>) {
        let Some(log) = self.partitions.get(&key) else { return };
        suspect.into_iter().for_each(|base| log.suspect(base));
        let step = || {
            let Some((segment, generation)) = integrity::segment_to_inspect(&log)? else { return Ok(()) };
            let began = self.shared.clock.instant();
            let Some(scan) = self.scan(&log, segment, &|_| !self.mailbox.signals.lock().stop)? else {
                return Ok(());
            };
            if !self.record(&log, segment, generation, &scan) {
                self.defer(
                    key,
                    None,
                    CHANGED_PAUSE.max(4 * self.shared.clock.instant().duration_since(began)),
                );
                return Ok(());
            }
            integrity::finish_inspection(&log, &segment, scan.found.is_empty());
            if scan.read_error.is_some() {
                self.defer(
                    key,
                    Some(segment.base),
                    RETRY.max(20 * self.shared.clock.instant().duration_since(began)),
                );
            }
            self.mailbox.inspect(key);
            Ok(())
        };
        match step() {
            Ok(()) | Err(LogError::Deleted) => {}
            Err(error) => {
                on_read_error(&log, error);
                self.defer(key, None, RETRY);
            }
        }
    }

    /// Runs one pass over all logs. `throttle` receives the size of each read, and aborts the pass by returning
    /// `false`.
    pub(crate) fn scrub_all(&self, throttle: &dyn Fn(u64) -> bool) {
        let mut keys: Vec<_> = self.partitions.all().iter().map(|log| log.key()).collect();
        // Progress is not persisted, so passes interrupted by restarts must not all begin with the same log.
        let first = self.shared.clock.wall_ms().unsigned_abs() as usize % keys.len().max(1);
        keys.rotate_left(first);
        let mut first_failure = None;
        for log in keys.iter().filter_map(|key| self.partitions.get(key)) {
            match self.scrub_log(&log, throttle) {
                Ok(false) => return,
                Ok(true) | Err(LogError::Deleted | LogError::Offline(_)) => {}
                Err(error) => first_failure = first_failure.or(Some(on_read_error(&log, error))),
            }
        }
        if let Some(error) = first_failure {
            tracing::warn!(%error, "scrubber skipped unreadable logs");
        }
        count(&self.shared.counters.scrub_passes, 1);
    }

    /// Scrubs one log. Returns false if the pass was aborted.
    fn scrub_log(&self, log: &Arc<PartitionLog>, throttle: &dyn Fn(u64) -> bool) -> Result<bool, LogError> {
        // A log may grow faster than the scrubber reads.
        let end = log.log_end_offset();
        let mut base = i64::MIN;
        while let Some((segment, generation)) =
            integrity::segment_to_scrub(log, base)?.filter(|(s, _)| s.base < end)
        {
            base = segment.base + 1;
            if segment.end <= log.log_start_offset() {
                continue;
            }
            let Some(scan) = self.scan(log, segment, throttle)? else { return Ok(false) };
            if self.record(log, segment, generation, &scan) && scan.read_error.is_some() {
                self.defer(log.key(), Some(segment.base), RETRY);
            }
        }
        Ok(true)
    }

    /// Records and reports the result of a scan. Returns false if the segment changed meanwhile.
    fn record(
        &self,
        log: &Arc<PartitionLog>,
        segment: StoredSegment,
        generation: u64,
        scan: &SegmentScan<'_>,
    ) -> bool {
        let known = log.damaged_ranges();
        if !integrity::record_scrub(log, segment.base, generation, &scan.found) {
            return false;
        }
        let new = Vec::from_iter(
            scan.found
                .iter()
                .filter(|range| range.next_offset > log.log_start_offset() && !known.contains(range)),
        );
        if let Some(first) = new.first() {
            count(&self.shared.counters.scrub_damaged_ranges, new.len() as u64);
            tracing::error!(partition = %log.key(), path = %first.path.display(), position = first.bytes.start, first_offset = first.first_offset, last_offset = first.next_offset - 1, ranges = new.len(), cause = scan.cause.as_deref(), "scrubber found corrupt records; run `chronik cluster status` for the remedy");
            if !segment.sealed && self.shared.disk.exists(&first.path).is_ok_and(|exists| !exists) {
                // Appends may be going to the removed file. If this roll fails, the next append rolls.
                log.lock().head.leave_segment();
                let _ = segments::roll_segment(log);
            }
        }
        if let Some(error) = &scan.read_error {
            log.note_read_failure(error);
        }
        let (mut findings, entry) = (self.findings.lock(), (log.key(), segment.base));
        let has_changed =
            if scan.found.is_empty() { findings.remove(&entry) } else { findings.insert(entry) };
        if has_changed {
            findings.retain(|(key, base)| {
                self.partitions.get(key).is_some_and(|log| log.lock().integrity.concerns(*base))
            });
            findings::write(&self.shared, &findings);
        }
        if !scan.found.is_empty() {
            // Also for known ranges: a repair may have cleared them during the scan.
            self.listener.on_damage(log.key());
        }
        true
    }

    /// Scans one segment. Returns `None` if the pass was aborted.
    fn scan<'a>(
        &self,
        log: &'a PartitionLog,
        segment: StoredSegment,
        throttle: &dyn Fn(u64) -> bool,
    ) -> Result<Option<SegmentScan<'a>>, LogError> {
        let path = log.segment_path(segment.base);
        segments::rescue_if_removed(log, segment.base);
        let mut scan = SegmentScan::new(log, segment);
        while !scan.is_done() {
            // Opened for each step: an open file would keep the space of a deleted segment.
            let read = match self.shared.disk.open(&path, OpenMode::Read).and_then(|file| scan.step(&*file)) {
                Ok(read) => read,
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    scan.give_up("the file is missing".to_owned());
                    0
                }
                Err(error) => return Err(LogError::io("read", path)(error)),
            };
            count(&self.shared.counters.scrubbed_bytes, read);
            if !throttle(read) {
                return Ok(None);
            }
        }
        Ok(Some(scan))
    }
}
