//! What a leader has seen of a partition's source, from which it reports the lag.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use chronik_base::Timestamp;
use chronik_base::sync::Mutex;
use chronik_log::PartitionKey;
use chronik_partitions::MirrorPosition;

use crate::report::MirrorReport;

const SAMPLES_MAX: usize = 16;
/// How long the source's end must stay lower to count. That of a new leader is briefly behind (KIP-207).
const LOWER_END_MS: u64 = 5_000;

pub(super) type SharedProgress = Arc<Mutex<MirrorProgress>>;

/// The progress of all mirror partitions that this node leads.
pub(super) type ProgressTable = Arc<Mutex<BTreeMap<PartitionKey, SharedProgress>>>;

/// The source's high watermark at one time.
#[derive(Clone, Copy)]
struct EndSample {
    end: i64,
    at_ms: u64,
}

/// Times are on the monotonic clock.
#[derive(Default)]
pub(super) struct MirrorProgress {
    first: Option<EndSample>,
    latest: Option<EndSample>,
    /// Ends that were not committed here yet, in ascending order.
    pending: Vec<EndSample>,
    caught_up_ms: Option<u64>,
    grown_ms: Option<u64>,
    lower_since_ms: Option<u64>,
    pub(super) last_timestamp: Option<Timestamp>,
    /// The transactions that this leader aborted, as producer id and first offset.
    aborted: Vec<(i64, i64)>,
    pub(super) problem: Option<String>,
    /// While the partition is fetched, the time until which its lane is throttled.
    pub(super) resume_ms: Option<Arc<AtomicU64>>,
}

impl MirrorProgress {
    /// Records the source's high watermark.
    pub(super) fn observe(&mut self, end: i64, at_ms: u64, position: &MirrorPosition) {
        let before = self.latest.map_or(end, |latest| latest.end);
        if end < position.log_end
            || (end < before && at_ms < *self.lower_since_ms.get_or_insert(at_ms) + LOWER_END_MS)
        {
            return;
        }
        if end > before {
            self.grown_ms = Some(at_ms);
        }
        let sample = EndSample { end, at_ms };
        self.first.get_or_insert(sample);
        (self.latest, self.lower_since_ms) = (Some(sample), None);
        self.caught_up_ms = self.caught_up_ms(position);
        self.pending.retain(|earlier| earlier.end > position.high_watermark && earlier.end < end);
        self.pending.push(sample);
        if self.pending.len() > SAMPLES_MAX {
            self.drop_densest_sample();
        }
    }

    /// Keeps the samples spread evenly, however long the lag is.
    fn drop_densest_sample(&mut self) {
        let pairs = self.pending.iter().zip(self.pending.iter().skip(2));
        let spans = pairs.map(|(before, after)| after.at_ms.saturating_sub(before.at_ms));
        if let Some((_, index)) = spans.zip(1_usize..).min() {
            self.pending.remove(index);
        }
    }

    /// Returns the last known time at which the source had no more than what is committed here now.
    pub(super) fn caught_up_ms(&self, position: &MirrorPosition) -> Option<u64> {
        let reached = self.pending.iter().rfind(|sample| sample.end <= position.high_watermark);
        reached.map(|sample| sample.at_ms).max(self.caught_up_ms)
    }

    /// Records the transactions that are about to be aborted. A retry finds only the remaining ones.
    pub(super) fn note_aborted(&mut self, open: Vec<(i64, i64)>) {
        if self.aborted.is_empty() {
            self.aborted = open;
        }
    }

    pub(super) fn report(&self, position: &MirrorPosition, now_ms: u64) -> MirrorReport {
        let age = |at_ms: u64| now_ms.saturating_sub(at_ms);
        MirrorReport {
            leader_epoch: position.leader_epoch,
            log_start: position.log_start,
            log_end: position.log_end,
            high_watermark: position.high_watermark,
            source_end: self.latest.map(|latest| latest.end),
            source_age_ms: self.latest.map(|latest| age(latest.at_ms)),
            caught_up_age_ms: self.caught_up_ms(position).map(age),
            last_timestamp: self.last_timestamp,
            direct_write_age_ms: self.grown_ms.map(age),
            watched_ms: self.first.map(|first| if first.end == 0 { u64::MAX } else { age(first.at_ms) }),
            is_busy: !position.is_ready || self.resume_ms.is_none(),
            is_throttled: self.resume_ms.as_ref().is_some_and(|at_ms| now_ms < at_ms.load(Ordering::Relaxed)),
            transactions: self.aborted.clone(),
            sealed_end: position.sealed_end,
            problem: self.problem.clone(),
            ..MirrorReport::default()
        }
    }
}
