//! The scrubber reads all segments in the background to detect corruption before a consumer does, while another replica
//! still has the records. Fetches send segments without checking their CRCs.

mod scan;

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use chronik_base::sync::{Condvar, Mutex};

use super::{Housekeeping, PartitionLogs};
use crate::counters::count;
use crate::disk::OpenMode;
use crate::error::LogError;
use crate::listener::LogListener;
use crate::partition::{LogShared, PartitionLog, StoredSegment};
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

#[derive(Default)]
struct ScrubberSignals {
    options: ScrubberOptions,
    stop: bool,
}

/// Verifies stored batches in the background.
pub(crate) struct Scrubber {
    shared: Arc<LogShared>,
    partitions: Arc<PartitionLogs>,
    listener: Arc<dyn LogListener>,
    signals: Mutex<ScrubberSignals>,
    wake: Condvar,
}

impl Scrubber {
    pub(crate) fn new(house: &Housekeeping, listener: Arc<dyn LogListener>) -> Self {
        let (shared, partitions) = (house.shared.clone(), house.partitions.clone());
        Self { shared, partitions, listener, signals: Mutex::default(), wake: Condvar::default() }
    }

    /// Sets the options, with immediate effect.
    pub(crate) fn set_options(&self, options: ScrubberOptions) {
        self.signals.lock().options = options;
        self.wake.notify_all();
    }

    /// Stops the thread, even in the middle of a pass.
    pub(crate) fn stop(&self) {
        self.signals.lock().stop = true;
        self.wake.notify_all();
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

    /// Sleeps for a time that depends on the options, and for as long as the scrubber is off. Returns false once
    /// stopped.
    fn sleep(&self, duration: impl Fn(ScrubberOptions) -> Duration) -> bool {
        let began = Instant::now();
        let mut signals = self.signals.lock();
        while !signals.stop {
            let left = match signals.options.io_bytes_per_second {
                0 => SLEEP_MAX,
                _ => duration(signals.options).saturating_sub(began.elapsed()),
            };
            if left.is_zero() {
                return true;
            }
            signals = self.wake.wait_for(signals, left.min(SLEEP_MAX));
        }
        false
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
                Err(error) => first_failure = first_failure.or(Some(error)),
            }
        }
        if let Some(error) = first_failure {
            tracing::warn!(%error, "scrubber skipped unreadable logs");
        }
        count(&self.shared.counters.scrub_passes, 1);
    }

    /// Scrubs one log. Returns false if the pass was aborted.
    fn scrub_log(&self, log: &PartitionLog, throttle: &dyn Fn(u64) -> bool) -> Result<bool, LogError> {
        // A log may grow faster than the scrubber reads.
        let end = log.log_end_offset();
        let mut base = i64::MIN;
        while let Some((segment, generation)) = log.segment_to_scrub(base)?.filter(|(s, _)| s.base < end) {
            base = segment.base + 1;
            if segment.end <= log.log_start_offset() {
                continue;
            }
            let Some(scan) = self.scan(log, segment, throttle)? else { return Ok(false) };
            let known = log.damaged_ranges();
            if log.record_scrub(segment.base, generation, &scan.found) && !scan.found.is_empty() {
                let mut new = log.damaged_ranges();
                new.retain(|range| !known.contains(range));
                // Also for known ranges: a repair may have cleared them during the scan.
                self.listener.on_damage(log.key());
                let Some(first) = new.first() else { continue };
                count(&self.shared.counters.scrub_damaged_ranges, new.len() as u64);
                tracing::error!(partition = %log.key(), path = %first.path.display(), position = first.bytes.start, first_offset = first.first_offset, last_offset = first.next_offset - 1, ranges = new.len(), cause = scan.cause.as_deref(), "scrubber found corrupt records; run `chronik cluster status` for the remedy");
            }
        }
        Ok(true)
    }

    /// Scans one segment. Returns `None` if the pass was aborted.
    fn scan(
        &self,
        log: &PartitionLog,
        segment: StoredSegment,
        throttle: &dyn Fn(u64) -> bool,
    ) -> Result<Option<SegmentScan>, LogError> {
        let path = log.segment_path(segment.base);
        let mut scan = SegmentScan::new(path.clone(), segment, log.log_start_offset());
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
