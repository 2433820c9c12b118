//! The counters of a running load, and their collection once per second.

use crate::histogram::Latencies;
use crate::ledger::{Acknowledged, Lane};
use crate::result::{Counts, Second};
use crate::window::Window;
use anyhow::Result;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;

/// The number of locks shared by the handles of a load. More would only cost memory.
const SHARDS: usize = 16;

/// One shard of a load's counters.
pub struct Tally {
    /// Latencies since the last collection, inside and outside the measurement.
    measured: Latencies,
    other: Latencies,
    second: Second,
    counts: Counts,
    whole_run: Counts,
    /// Bytes of the measured messages.
    bytes: u64,
    /// When the last measured message was acknowledged, on the run's clock.
    last_ns: u64,
    /// For consumers: when the first message was received.
    first_ns: Option<u64>,
    errors: BTreeMap<String, u64>,
    acknowledged: Option<Acknowledged>,
}

/// One message that was acknowledged or received.
#[derive(Clone, Copy)]
pub struct Completion {
    /// When its operation began, on the run's clock.
    pub begun_ns: u64,
    /// When the acknowledgement or message arrived.
    pub now_ns: u64,
    /// Bytes of key and value.
    pub bytes: usize,
    /// Whether the message belongs to the measurement.
    pub measured: bool,
}

impl Tally {
    fn new(tracks_acks: bool) -> Result<Self> {
        Ok(Self {
            measured: Latencies::new()?,
            other: Latencies::new()?,
            second: Second::default(),
            counts: Counts::default(),
            whole_run: Counts::default(),
            bytes: 0,
            last_ns: 0,
            first_ns: None,
            errors: BTreeMap::new(),
            acknowledged: tracks_acks.then(Acknowledged::default),
        })
    }

    /// Counts a message, as exactly one sample.
    pub fn record(&mut self, completion: &Completion) {
        self.second.messages += 1;
        self.second.bytes += completion.bytes as u64;
        self.whole_run.sent += 1;
        self.whole_run.acknowledged += 1;
        self.first_ns.get_or_insert(completion.now_ns);
        let latency = completion.now_ns.saturating_sub(completion.begun_ns);
        if completion.measured {
            self.counts.sent += 1;
            self.counts.acknowledged += 1;
            self.bytes += completion.bytes as u64;
            self.last_ns = self.last_ns.max(completion.now_ns);
            self.measured.record(latency);
        } else {
            self.other.record(latency);
        }
    }

    /// Records the identity of an acknowledged message, if tracking is enabled.
    pub fn book(&mut self, lane: Lane, sequence: u64) {
        if let Some(books) = &mut self.acknowledged {
            books.insert(lane, sequence);
        }
    }

    /// Counts a message that failed.
    pub fn failed(&mut self, reason: String, measured: bool) {
        self.second.failed += 1;
        self.whole_run.sent += 1;
        self.whole_run.failed += 1;
        if measured {
            self.counts.sent += 1;
            self.counts.failed += 1;
        }
        *self.errors.entry(reason).or_default() += 1;
    }

    /// Counts messages that were due and never sent.
    pub fn unsent(&mut self, messages: u64, measured: u64) {
        self.whole_run.unsent += messages;
        self.counts.unsent += measured;
    }
}

/// All counters of one load.
pub struct LoadCounters {
    shards: Vec<Mutex<Tally>>,
}

impl LoadCounters {
    /// Creates the counters for `handles` handles. Set `tracks_acks` to track which messages were
    /// acknowledged.
    pub fn new(handles: usize, tracks_acks: bool) -> Result<Self> {
        let shards = (0..handles.clamp(1, SHARDS)).map(|_| Ok(Mutex::new(Tally::new(tracks_acks)?)));
        Ok(Self { shards: shards.collect::<Result<_>>()? })
    }

    /// Returns the shard that a handle uses.
    pub fn tally(&self, handle: usize) -> MutexGuard<'_, Tally> {
        // There is at least one shard, so the index is in range.
        #[allow(clippy::indexing_slicing, reason = "the modulus keeps the index in range")]
        let shard = &self.shards[handle % self.shards.len()];
        shard.lock()
    }

    fn all(&self) -> impl Iterator<Item = MutexGuard<'_, Tally>> {
        self.shards.iter().map(|shard| shard.lock())
    }

    /// Returns the counts of the measurement and of the whole run.
    pub fn counts(&self) -> (Counts, Counts) {
        self.all().fold((Counts::default(), Counts::default()), |(counts, whole), tally| {
            (add(counts, tally.counts), add(whole, tally.whole_run))
        })
    }

    /// Bytes of the measured messages.
    pub fn bytes(&self) -> u64 {
        self.all().map(|tally| tally.bytes).sum()
    }

    /// Returns the times of the first message and of the last measured one.
    pub fn first_and_last(&self) -> (Option<u64>, u64) {
        let last = self.all().map(|tally| tally.last_ns).max().unwrap_or(0);
        (self.all().filter_map(|tally| tally.first_ns).min(), last)
    }

    /// Returns the failures by reason.
    pub fn errors(&self) -> BTreeMap<String, u64> {
        let mut errors = BTreeMap::new();
        for tally in self.all() {
            for (reason, count) in &tally.errors {
                *errors.entry(reason.clone()).or_default() += count;
            }
        }
        errors
    }

    /// Returns the acknowledged messages.
    pub fn acknowledged(&self) -> Acknowledged {
        let mut all = Acknowledged::default();
        for tally in self.all() {
            if let Some(books) = &tally.acknowledged {
                all.merge(books);
            }
        }
        all
    }
}

fn add(one: Counts, two: Counts) -> Counts {
    Counts {
        sent: one.sent + two.sent,
        acknowledged: one.acknowledged + two.acknowledged,
        failed: one.failed + two.failed,
        unsent: one.unsent + two.unsent,
    }
}

/// The samples collected from a load's counters, second by second.
pub struct CollectedSamples {
    /// All measured latencies.
    pub measured: Latencies,
    /// One entry for each second so far.
    pub series: Vec<Second>,
    /// The measured latencies of each second, for an interval log.
    pub intervals: Option<Vec<(i64, Latencies)>>,
}

impl CollectedSamples {
    /// Creates an empty collection. Set `intervals` to keep a histogram for each second.
    pub fn new(intervals: bool) -> Result<Self> {
        Ok(Self { measured: Latencies::new()?, series: Vec::new(), intervals: intervals.then(Vec::new) })
    }

    /// Collects the samples since the last call. `second` counts from the start of the measurement.
    pub fn gather(&mut self, board: &LoadCounters, second: i64) -> Result<()> {
        let (mut interval, mut both) = (Latencies::new()?, Latencies::new()?);
        let mut sum = Second { second, ..Second::default() };
        for mut tally in board.all() {
            interval.merge(&tally.measured)?;
            both.merge(&tally.other)?;
            tally.measured.clear();
            tally.other.clear();
            let part = std::mem::take(&mut tally.second);
            sum.messages += part.messages;
            sum.bytes += part.bytes;
            sum.failed += part.failed;
        }
        both.merge(&interval)?;
        self.measured.merge(&interval)?;
        sum.p50_ms = both.quantile_ms(0.5);
        sum.p99_ms = both.quantile_ms(0.99);
        sum.max_ms = both.max_ms();
        match self.series.last_mut() {
            // The drain ended within a second that was already collected, so add to it.
            Some(last) if last.second == second => {
                last.messages += sum.messages;
                last.bytes += sum.bytes;
                last.failed += sum.failed;
                last.p99_ms = last.p99_ms.max(sum.p99_ms);
                last.max_ms = last.max_ms.max(sum.max_ms);
            }
            _ => self.series.push(sum),
        }
        if let Some(intervals) = &mut self.intervals
            && interval.count() > 0
        {
            intervals.push((second, interval));
        }
        Ok(())
    }
}

/// Returns the second that contains `now_ns`, counted from the start of the measurement.
pub fn second_of(window: &Window, now_ns: u64) -> i64 {
    (now_ns as i64).saturating_sub(window.start() as i64).div_euclid(1_000_000_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_measured_message_is_one_sample_and_the_warm_up_none() {
        let board = LoadCounters::new(40, true).unwrap();
        let mut gathered = CollectedSamples::new(true).unwrap();
        for n in 0..1000u64 {
            let completion = Completion { begun_ns: 0, now_ns: n * 1_000_000, bytes: 10, measured: n >= 300 };
            let mut tally = board.tally(n as usize);
            tally.record(&completion);
            tally.book((0, 0), n);
            drop(tally);
            if n % 100 == 99 {
                gathered.gather(&board, n as i64 / 100).unwrap();
            }
        }
        let (counts, whole) = board.counts();
        assert_eq!((counts.acknowledged, whole.acknowledged), (700, 1000));
        assert_eq!(gathered.measured.count(), 700);
        assert_eq!(board.bytes(), 7000);
        assert_eq!(gathered.series.iter().map(|second| second.messages).sum::<u64>(), 1000);
        assert_eq!(gathered.intervals.unwrap().len(), 7);
        assert_eq!(board.acknowledged().len(), 1000);
    }

    #[test]
    fn what_was_sent_is_what_was_acknowledged_or_failed() {
        let board = LoadCounters::new(1, false).unwrap();
        board.tally(0).record(&Completion { begun_ns: 0, now_ns: 1, bytes: 1, measured: true });
        board.tally(0).failed("timed out".to_owned(), true);
        board.tally(0).failed("timed out".to_owned(), false);
        board.tally(0).unsent(5, 3);
        let (counts, whole) = board.counts();
        assert_eq!(counts, Counts { sent: 2, acknowledged: 1, failed: 1, unsent: 3 });
        assert_eq!(whole, Counts { sent: 3, acknowledged: 1, failed: 2, unsent: 5 });
        assert_eq!(board.errors()["timed out"], 2);
    }
}
