//! When a flush waits for a whole round: the records of everybody who waits for an answer before sending again.
//!
//! Flushes that begin as soon as they can split such producers into groups, and each group waits for the flushes
//! of the others. In a cluster that happens on every replica, and each flush brings acknowledgements and answers
//! of its own. If all are answered together they come back together, and one flush serves them.
//!
//! Nobody tells a node how its producers behave, so it tries. It holds a flush back. If records stop coming, it
//! has counted a round, and flushes wait for so many from then on. That goes on only while more records a second
//! get through than before, which for such producers means that they are answered sooner. Producers that send at
//! their own pace gain nothing, and meet a trial ever more seldom.
//!
//! Replicas gain only together. So trials begin at round times of the wall clock; where clocks differ, they fail.

use std::time::Duration;

/// The rate of records is measured over at least this time, and so many flushes.
const WINDOW: Duration = Duration::from_millis(100);
const WINDOW_FLUSHES: u64 = 8;
/// Nothing is tried where flushes find fewer records on average.
const RECORDS_MIN: f64 = 4.0;
/// A flush waits for the rest of a round for twice the time that it takes, within these limits. The lower one
/// is a little more than a `linger.ms` of 1.
const PATIENCE_MIN: Duration = Duration::from_micros(1_250);
const PATIENCE_MAX: Duration = Duration::from_millis(10);
/// A flush that counts waits for at most so many times as long. So does one after a round that was split, to
/// bring its parts together again.
const LONGEST: u32 = 3;
/// So many flushes count at most, until two in a row agree. The first one may lack records that another replica
/// holds back.
const COUNTS_MAX: u32 = 3;
/// A round must have so many times the records that flushes find without waiting.
const LARGER: f64 = 1.25;
/// Rounds go on while they bring so many times the rate. Producers with a pace of their own keep theirs.
const GAIN: f64 = 1.03;
/// Each whole round earns one credit, up to the limit. One that lacks a few records costs one, and a flush with far
/// fewer or more so many. Rounds end when they can't be paid for.
const MISS_COST: u32 = 4;
const CREDIT_FIRST: u32 = 2;
const CREDIT_MAX: u32 = 3 * MISS_COST;
/// For so many flushes after one that found records of others, a round that seems whole may lack its last ones.
/// They are given this part of the patience.
const MIXED_FLUSHES: u32 = 32;
const MIXED_PART: u32 = 16;
/// Trials begin at multiples of this time. It grows with each one that confirms what was done before.
const TERM: Duration = Duration::from_millis(400);
/// It is doubled so often at most: where there are rounds (3.2 s), and where there are none (102 s).
const DOUBLINGS: u32 = 3;
const DOUBLINGS_WITHOUT: u32 = 8;
/// After so long without a flush, what comes is another load.
const IDLE: Duration = Duration::from_secs(1);

/// What a flush is to do that could begin.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Advice {
    /// There are no rounds.
    None,
    /// It begins.
    Begin,
    /// It waits at most so long, and no longer than until there are so many records.
    Wait { at_most: Duration, records: u64 },
}

/// What flushes have shown of rounds. Times never go back, and are close to those since the Unix epoch.
#[derive(Debug, Default)]
pub(crate) struct Rounds {
    phase: Phase,
    /// When the phase ends, unless it is [`Phase::Counting`].
    until: Duration,
    meter: Meter,
    /// What was measured last without rounds.
    free: Measured,
    /// When the last flush began, and since when the next one is held back.
    last: Duration,
    held_from: Option<Duration>,
    /// How often [`TERM`] is doubled with rounds, and without.
    won: u32,
    lost: u32,
}

#[derive(Clone, Copy, Debug, Default)]
enum Phase {
    /// Flushes wait for no rounds.
    #[default]
    Free,
    /// So many flushes have counted, the last one `counted` records. The next one has `found` so many, and hardly
    /// any since `quiet_from`.
    Counting { counts: u32, counted: u64, found: u64, quiet_from: Duration, is_quiet: bool },
    /// Flushes wait for rounds.
    Gathering(Gathering),
}

#[derive(Clone, Copy, Debug, Default)]
struct Gathering {
    /// Records in a round.
    round: u64,
    credit: u32,
    /// The last flush found far fewer.
    is_split: bool,
    /// See [`MIXED_FLUSHES`]: how many are left.
    mixed: u32,
    /// Since when a round's records wait for the next flush.
    whole_from: Option<Duration>,
}

impl Gathering {
    /// How long a flush still waits that was `held` so long, and for how many records.
    fn wait(&mut self, now: Duration, waiting: u64, held: Duration, patience: Duration) -> (Duration, u64) {
        if waiting < self.round {
            return ((patience * if self.is_split { LONGEST } else { 1 }).saturating_sub(held), self.round);
        }
        let more = if self.mixed > 0 { patience / MIXED_PART } else { Duration::ZERO };
        ((*self.whole_from.get_or_insert(now) + more).saturating_sub(now), u64::MAX)
    }

    /// How it stands after a flush of so many records; `None` if too many rounds were not whole.
    fn after(self, records: u64) -> Option<Self> {
        let is_near = is_near(records, self.round);
        let credit = match is_near {
            true if records >= self.round => (self.credit + 1).min(CREDIT_MAX),
            true => self.credit.checked_sub(1)?,
            false => self.credit.checked_sub(MISS_COST)?,
        };
        let is_split = !is_near && records < self.round;
        // A few records of others may have been counted with it.
        let round = if is_split { self.round } else { self.round.min(records) };
        let is_mixed = is_near && records != self.round;
        let mixed = if is_mixed { MIXED_FLUSHES } else { self.mixed.saturating_sub(1) };
        Some(Self { round, credit, is_split, mixed, whole_from: None })
    }
}

/// The flushes that began after a moment, and their records.
#[derive(Debug, Default)]
struct Meter {
    since: Duration,
    flushes: u64,
    records: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Measured {
    records_per_second: f64,
    records_per_flush: f64,
}

impl Meter {
    fn new(since: Duration) -> Self {
        Self { since, flushes: 0, records: 0 }
    }

    /// Counts a flush. Gives what was measured, once that is enough.
    fn count(&mut self, now: Duration, records: u64) -> Option<Measured> {
        self.flushes += 1;
        self.records += records;
        let (time, records) = (now.saturating_sub(self.since), self.records as f64);
        (time >= WINDOW && self.flushes >= WINDOW_FLUSHES).then(|| Measured {
            records_per_second: records / time.as_secs_f64(),
            records_per_flush: records / self.flushes as f64,
        })
    }
}

impl Phase {
    fn counting(counts: u32, counted: u64) -> Self {
        Phase::Counting { counts, counted, found: 0, quiet_from: Duration::ZERO, is_quiet: false }
    }
}

impl Rounds {
    /// What a flush is to do for which so many records are `waiting`. Flushes take about the time `flush`.
    pub(crate) fn advise(&mut self, now: Duration, waiting: u64, flush: Duration) -> Advice {
        if now.saturating_sub(self.last) > IDLE {
            *self = Self { last: now, ..Self::default() };
            self.free_from(now, 0);
        }
        let patience = (flush * 2).clamp(PATIENCE_MIN, PATIENCE_MAX);
        let held = now.saturating_sub(*self.held_from.get_or_insert(now));
        match &mut self.phase {
            Phase::Free => Advice::None,
            Phase::Counting { found, quiet_from, is_quiet, .. } => {
                // A few records of others don't count.
                if held.is_zero() || waiting > *found + *found / 16 {
                    (*found, *quiet_from) = (waiting, now);
                }
                *is_quiet = now.saturating_sub(*quiet_from) >= patience;
                match *is_quiet || held >= patience * LONGEST {
                    true => Advice::Begin,
                    false => Advice::Wait { at_most: patience / 4, records: u64::MAX },
                }
            }
            Phase::Gathering(gathering) => match gathering.wait(now, waiting, held, patience) {
                (Duration::ZERO, _) => Advice::Begin,
                (at_most, records) => Advice::Wait { at_most, records },
            },
        }
    }

    /// A flush of so many records begins.
    pub(crate) fn began(&mut self, now: Duration, records: u64) {
        (self.last, self.held_from) = (now, None);
        let measured = self.meter.count(now, records);
        match self.phase {
            Phase::Free => self.flushed_freely(now, measured),
            Phase::Counting { is_quiet: false, .. } => self.lose(now, false),
            Phase::Counting { counts, counted, .. } if !is_near(records, counted) => match counts + 1 {
                COUNTS_MAX.. => self.lose(now, false),
                counts => self.phase = Phase::counting(counts, records),
            },
            Phase::Counting { .. } if (records as f64) < self.free.records_per_flush * LARGER => {
                self.lose(now, false);
            }
            Phase::Counting { .. } => {
                self.phase = Phase::Gathering(Gathering {
                    round: records,
                    credit: CREDIT_FIRST,
                    ..Gathering::default()
                });
                // The rate without rounds is measured again before the next trial.
                self.until = next_trial(now + WINDOW, self.won).saturating_sub(WINDOW + WINDOW / 8);
                self.meter = Meter::new(now);
            }
            Phase::Gathering(gathering) => {
                let is_vain =
                    |rounds: Measured| rounds.records_per_second < self.free.records_per_second * GAIN;
                match gathering.after(records) {
                    None => self.lose(now, measured.is_some()),
                    Some(_) if measured.is_some_and(is_vain) => self.lose(now, true),
                    Some(_) if now >= self.until => {
                        (self.won, self.lost) = ((self.won + 2).min(DOUBLINGS), 0);
                        self.free_from(now, 0);
                    }
                    Some(next) => self.phase = Phase::Gathering(next),
                }
            }
        }
    }

    fn flushed_freely(&mut self, now: Duration, measured: Option<Measured>) {
        if let Some(measured) = measured {
            (self.free, self.meter) = (measured, Meter::new(now));
        }
        if now >= self.until {
            match self.free.records_per_flush >= RECORDS_MIN {
                true => self.phase = Phase::counting(0, 0),
                false => self.until = next_trial(now, 0),
            }
        }
    }

    /// A trial has failed, perhaps although the producers wait for their answers.
    fn lose(&mut self, now: Duration, has_rounds: bool) {
        let doublings =
            if has_rounds { self.lost.min(DOUBLINGS) } else { (self.lost + 2).min(DOUBLINGS_WITHOUT) };
        self.free_from(now, doublings);
        (self.won, self.lost) = (0, doublings + u32::from(has_rounds));
    }

    fn free_from(&mut self, now: Duration, doublings: u32) {
        (self.phase, self.until) = (Phase::Free, next_trial(now, doublings));
        (self.free, self.meter) = (Measured::default(), Meter::new(now));
    }
}

/// Whether so many records are a round, but for a few of others.
fn is_near(records: u64, round: u64) -> bool {
    records.abs_diff(round) <= round / 8
}

/// The next multiple of the term, if it is doubled so often.
fn next_trial(now: Duration, doublings: u32) -> Duration {
    let term = TERM.as_millis() << doublings;
    Duration::from_millis(u64::try_from((now.as_millis() / term + 1) * term).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests;
