//! The expected contents of a log, for the models that truncate it.

use bytes::Bytes;
use chronik_log::PartitionLog;

/// Number of batches that a log caches per producer.
const REMEMBERED: usize = 5;

/// A truncation that failed before it completed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unfinished {
    BackTo(i64),
    Reset(i64),
}

#[derive(Clone)]
pub struct Stored {
    pub base: i64,
    pub next: i64,
    pub epoch: i32,
    /// The producer and its last sequence.
    pub sequence: Option<(i64, i32)>,
    /// The timestamp of its records.
    pub time: i64,
    pub bytes: Bytes,
}

/// The expected contents of a log.
#[derive(Clone, Default)]
pub struct Expected {
    pub start: i64,
    /// After a restart, the log start offset may be anywhere from here up to the current start.
    pub safe_start: i64,
    pub end: i64,
    /// Includes deleted batches, which a restart may restore.
    pub batches: Vec<Stored>,
    pub unfinished: Option<Unfinished>,
    /// The cached batches of each producer.
    pub remembered: [usize; 3],
}

impl Expected {
    pub fn push(&mut self, stored: Stored) {
        if let Some((producer, _)) = stored.sequence {
            let remembered = &mut self.remembered[producer as usize];
            *remembered = (*remembered + 1).min(REMEMBERED);
        }
        self.end = stored.next;
        self.batches.push(stored);
    }

    pub fn cut(&mut self, to: i64) {
        while let Some(last) = self.batches.pop_if(|last| last.next > to) {
            self.end = last.base;
            if let Some((producer, _)) = last.sequence {
                let remembered = &mut self.remembered[producer as usize];
                *remembered = remembered.saturating_sub(1);
            }
        }
        self.end = self.end.min(to);
        self.start = self.start.min(self.end);
        self.safe_start = self.safe_start.min(self.end);
    }

    pub fn apply(&mut self, cut: Unfinished) {
        match cut {
            Unfinished::BackTo(to) => self.cut(to),
            Unfinished::Reset(at) => {
                let unfinished = self.unfinished;
                *self = Self { start: at, safe_start: at, end: at, unfinished, ..Self::default() };
            }
        }
    }

    /// Returns the expected contents if the log shows that the failed truncation took effect.
    pub fn if_truncated(&self, log: &PartitionLog) -> Option<Self> {
        let cut = self.unfinished?;
        let mut after = self.clone();
        after.apply(cut);
        // A log that is empty for another reason may remember producers.
        let is_anew = matches!(cut, Unfinished::Reset(_));
        (after.fits(log) && (!is_anew || log.producers().is_empty())).then_some(after)
    }

    pub fn fits(&self, log: &PartitionLog) -> bool {
        let starts = self.safe_start..=self.start;
        log.log_end_offset() == self.end && starts.contains(&log.log_start_offset())
    }

    /// The batches that are not deleted.
    pub fn readable(&self) -> impl DoubleEndedIterator<Item = &Stored> {
        let start = self.start;
        self.batches.iter().filter(move |batch| batch.next > start)
    }

    pub fn next_sequence(&self, producer: i64) -> i32 {
        let last = self.batches.iter().rev().find_map(|b| b.sequence.filter(|(id, _)| *id == producer));
        last.map_or(0, |(_, last)| last + 1)
    }

    /// Returns the expected result of `end_offset_for_epoch`.
    pub fn end_of_epoch(&self, epoch: i32) -> Option<(i32, i64)> {
        let first = self.readable().next()?;
        if epoch < first.epoch {
            return Some((epoch, self.start));
        }
        let known = self.readable().rev().find(|b| b.epoch <= epoch).map_or(epoch, |b| b.epoch);
        Some((known, self.readable().find(|b| b.epoch > epoch).map_or(self.end, |b| b.base)))
    }
}
