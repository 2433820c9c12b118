//! Decides which transaction markers must be written again because they were among lost records. It does no I/O.
//!
//! A consumer hides a producer's records from the start of an aborted transaction until it reads an abort marker. And
//! without any marker, a transaction stays open, and gets the outcome of the producer's next one.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;

use crate::producers::aborted::Aborted;

/// Markers by offset.
pub(super) type RestoredMarkers = BTreeMap<i64, RestoredMarker>;

#[derive(Clone, Copy, Debug)]
pub(super) struct RestoredMarker {
    pub(super) producer_id: i64,
    pub(super) epoch: i16,
    pub(super) commit: bool,
}

/// The surviving records of a transaction up to some point of the log.
#[derive(Clone, Debug)]
pub(super) struct OpenTransaction {
    pub(super) producer_id: i64,
    pub(super) epoch: i16,
    pub(super) offsets: Range<i64>,
}

/// What a log has recorded about its transactions, apart from their markers.
pub(super) struct RecordedOutcomes {
    /// By producer id, in log order.
    aborted: HashMap<i64, Vec<Aborted>>,
    /// The first offset of each producer's open transaction.
    open: HashMap<i64, i64>,
}

enum Outcome {
    Open,
    Aborted,
    /// Before this offset, at which the producer's next aborted or open transaction begins.
    CommittedBefore(i64),
}

impl RecordedOutcomes {
    /// `all` are in log order, and `open` has producer ids and first offsets.
    pub(super) fn new(all: Vec<Aborted>, open: Vec<(i64, i64)>) -> Self {
        let mut aborted = HashMap::<i64, Vec<Aborted>>::new();
        all.into_iter().for_each(|one| aborted.entry(one.producer_id).or_default().push(one));
        Self { aborted, open: HashMap::from_iter(open) }
    }

    fn of(&self, transaction: &OpenTransaction) -> Outcome {
        let (id, end) = (transaction.producer_id, transaction.offsets.end);
        let aborted =
            self.aborted.get(&id).and_then(|all| all.get(all.partition_point(|one| one.marker < end)));
        match (aborted.map_or(i64::MAX, |one| one.first), self.open.get(&id).copied().unwrap_or(i64::MAX)) {
            (aborted, _) if aborted < end => Outcome::Aborted,
            (_, open) if open < end => Outcome::Open,
            (aborted, open) => Outcome::CommittedBefore(aborted.min(open)),
        }
    }

    /// Returns the markers of the transactions that are `open` in a log that has lost its records from offset `end` on.
    pub(super) fn markers_at_end(&self, open: &[OpenTransaction], end: i64) -> RestoredMarkers {
        let markers = open.iter().filter_map(|one| match self.of(one) {
            Outcome::Open => None,
            outcome => Some(one.marker(!matches!(outcome, Outcome::Aborted))),
        });
        (end..).zip(markers).collect()
    }
}

impl OpenTransaction {
    fn marker(&self, commit: bool) -> RestoredMarker {
        RestoredMarker { producer_id: self.producer_id, epoch: self.epoch, commit }
    }
}

/// Follows the transactions through the surviving batches and the lost offsets of a log, in order.
#[derive(Default)]
pub(super) struct TransactionScan {
    pub(super) lost: Vec<Range<i64>>,
    open: BTreeMap<i64, OpenTransaction>,
    /// Those that lost offsets follow, each with the offset of its producer's next surviving batch.
    interrupted: Vec<(OpenTransaction, i64)>,
}

impl TransactionScan {
    /// Advances past a transactional batch or a marker.
    pub(super) fn note(&mut self, mut batch: OpenTransaction, is_marker: bool) {
        match self.open.remove(&batch.producer_id) {
            Some(open) if self.is_interrupted(&open) => self.interrupted.push((open, batch.offsets.start)),
            Some(open) => batch.offsets.start = open.offsets.start,
            None => {}
        }
        if !is_marker {
            self.open.insert(batch.producer_id, batch);
        }
    }

    fn is_interrupted(&self, open: &OpenTransaction) -> bool {
        self.lost.last().is_some_and(|lost| lost.start >= open.offsets.end)
    }

    /// Returns the transactions whose marker may be lost, once the whole log is scanned.
    pub(super) fn interrupted(&self) -> impl Iterator<Item = (&OpenTransaction, i64)> {
        let last = self.open.values().filter(|open| self.is_interrupted(open)).map(|open| (open, i64::MAX));
        self.interrupted.iter().map(|(open, next)| (open, *next)).chain(last)
    }

    /// Returns the markers that give every surviving record its outcome. Abort markers keep their offsets, which the log's
    /// index has. A commit marker is omitted if the producer's next transaction is committed too.
    pub(super) fn markers(&self, outcomes: &RecordedOutcomes) -> RestoredMarkers {
        let is_lost = |offset: i64| {
            self.lost
                .get(self.lost.partition_point(|lost| lost.end <= offset))
                .is_some_and(|it| it.start <= offset)
        };
        let aborted = outcomes.aborted.values().flatten().filter(|one| is_lost(one.marker));
        // A marker never lowers its producer's epoch.
        let abort = |one: &Aborted| RestoredMarker { producer_id: one.producer_id, epoch: 0, commit: false };
        let mut markers = RestoredMarkers::from_iter(aborted.map(|one| (one.marker, abort(one))));
        let mut commits =
            Vec::from_iter(self.interrupted().filter_map(|(open, next)| match outcomes.of(open) {
                Outcome::CommittedBefore(deadline) if next >= deadline => Some((open, deadline)),
                _ => None,
            }));
        commits.sort_by_key(|(open, _)| std::cmp::Reverse(open.offsets.end));
        // Each had a lost offset before its deadline, so the earliest deadline first finds one for all.
        let mut due = BTreeSet::new();
        for lost in &self.lost {
            while let Some((open, deadline)) = commits.pop_if(|(open, _)| open.offsets.end <= lost.start) {
                due.insert((deadline, open.producer_id, open.epoch));
            }
            for offset in lost.clone() {
                if let Entry::Vacant(free) = markers.entry(offset) {
                    let Some((_, producer_id, epoch)) = due.pop_first() else { break };
                    free.insert(RestoredMarker { producer_id, epoch, commit: true });
                }
            }
        }
        markers
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A producer's record, or its marker with the outcome.
    type Stored = (i64, Option<bool>);

    /// Returns the outcome of each record: that of its producer's next marker.
    fn outcomes(log: &BTreeMap<i64, Stored>) -> BTreeMap<i64, Option<bool>> {
        let outcome =
            |offset: i64, id| log.range(offset..).find_map(|(_, (of, end))| end.filter(|_| *of == id));
        log.iter()
            .filter(|(_, entry)| entry.1.is_none())
            .map(|(at, (id, _))| (*at, outcome(*at, *id)))
            .collect()
    }

    fn recorded(log: &BTreeMap<i64, Stored>) -> RecordedOutcomes {
        let (mut open, mut aborted) = (BTreeMap::new(), Vec::new());
        for (&offset, &(producer_id, end)) in log {
            match end {
                None => _ = open.entry(producer_id).or_insert(offset),
                Some(commit) => {
                    let first = open.remove(&producer_id).filter(|_| !commit);
                    aborted.extend(first.map(|first| Aborted { producer_id, first, marker: offset }));
                }
            }
        }
        RecordedOutcomes::new(aborted, Vec::from_iter(open))
    }

    /// Scans the entries that are not lost, and returns them.
    fn scan(entries: &[(Stored, bool)]) -> (TransactionScan, BTreeMap<i64, Stored>) {
        let (mut scan, mut left) = (TransactionScan::default(), BTreeMap::new());
        for (offset, &((producer_id, end), is_lost)) in (0..).zip(entries) {
            match scan.lost.last_mut() {
                Some(lost) if is_lost && lost.end == offset => lost.end += 1,
                _ if is_lost => scan.lost.push(offset..offset + 1),
                _ => {
                    scan.note(
                        OpenTransaction { producer_id, epoch: 0, offsets: offset..offset + 1 },
                        end.is_some(),
                    );
                    left.insert(offset, (producer_id, end));
                }
            }
        }
        (scan, left)
    }

    fn check(whole: &BTreeMap<i64, Stored>, mut left: BTreeMap<i64, Stored>, markers: RestoredMarkers) {
        let mut expected = outcomes(whole);
        expected.retain(|offset, _| left.contains_key(offset));
        for (offset, marker) in markers {
            assert!(left.insert(offset, (marker.producer_id, Some(marker.commit))).is_none());
        }
        assert_eq!(outcomes(&left), expected);
    }

    proptest! {
        #[test]
        fn surviving_records_keep_their_outcomes(
            mut entries in prop::collection::vec(((0..4_i64, any::<Option<bool>>()), prop::bool::weighted(0.3)), 0..40),
            end in 0..40_usize,
        ) {
            // A marker ends a transaction with records.
            let mut open = BTreeSet::new();
            entries.retain(|((id, end), _)| if end.is_some() { open.remove(id) } else { open.insert(*id); true });
            let whole = BTreeMap::from_iter((0..).zip(entries.iter().map(|(entry, _)| *entry)));
            let (scanned, left) = scan(&entries);
            check(&whole, left, scanned.markers(&recorded(&whole)));

            let (scanned, left) = scan(&Vec::from_iter(entries.iter().take(end).map(|(entry, _)| (*entry, false))));
            let (open, end) = (Vec::from_iter(scanned.open.into_values()), left.len() as i64);
            check(&whole, left, recorded(&whole).markers_at_end(&open, end));
        }
    }
}
