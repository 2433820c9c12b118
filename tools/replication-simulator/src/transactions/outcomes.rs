//! Tracks each transaction's actual outcome and the outcome reported to its producer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_coordinator::transactions::ProducerIdAndEpoch;

use super::TransactionKey;
use super::client::TIMEOUT_MS;
use super::holders::Holders;
use super::inputs::INPUT;
use crate::event::Tp;
use crate::log::Batch;

/// How long a transaction may outlast its timeout after all faults end, in microseconds. Allows for leader elections
/// and retries.
const SLACK_US: u64 = 8_000_000;

/// One transaction.
#[derive(Debug, Default)]
struct TransactionHistory {
    /// Whether the producer requested a commit.
    commit_requested: bool,
    /// The outcome reported to the producer.
    acknowledged: Option<bool>,
    /// The outcome in the markers.
    ended: Option<bool>,
    /// The batches whose write was acknowledged, and those that the marker of their partition covers.
    written: BTreeSet<(Tp, u64)>,
    covered: BTreeSet<(Tp, u64)>,
    /// The transaction's markers.
    markers: BTreeSet<(Tp, i64)>,
}

/// A transaction that is open in a partition.
#[derive(Debug)]
struct Open {
    first: i64,
    since_us: u64,
    batches: Vec<(TransactionKey, u64, i64)>,
}

/// The committed state of one partition.
#[derive(Debug, Default)]
struct Partition {
    /// By producer.
    open: BTreeMap<i64, Open>,
    /// Whether each transactional batch is committed, by its offset.
    counts: BTreeMap<i64, bool>,
    /// After each committed batch: where the log ends, and the first offset that is open then.
    stable: Vec<(i64, i64)>,
}

/// The history of all transactions.
#[derive(Debug, Default)]
pub(crate) struct Outcomes {
    all: BTreeMap<TransactionKey, TransactionHistory>,
    partitions: BTreeMap<Tp, Partition>,
    pub(super) holders: Holders,
    /// The last initialized epoch, by producer id.
    begun: BTreeMap<i64, i16>,
    /// The input of each output batch, by the batch's number.
    outputs: BTreeMap<u64, i64>,
    /// The inputs whose outputs are committed.
    inputs: BTreeSet<i64>,
    /// Inputs below this offset were deleted before they were read.
    deleted_to: i64,
    /// The number of committed transactions.
    pub(crate) committed: u64,
}

impl Outcomes {
    pub(crate) fn on_begun(&mut self, producer: ProducerIdAndEpoch) {
        let epoch = self.begun.entry(producer.id).or_default();
        *epoch = producer.epoch.max(*epoch);
    }

    pub(crate) fn on_requested(&mut self, of: TransactionKey, commit: bool) {
        self.all.entry(of).or_default().commit_requested |= commit;
    }

    pub(crate) fn on_written(&mut self, of: TransactionKey, tp: Tp, id: u64) {
        self.all.entry(of).or_default().written.insert((tp, id));
    }

    pub(crate) fn on_acknowledged(&mut self, of: TransactionKey, commit: bool) {
        self.committed += u64::from(commit);
        self.all.entry(of).or_default().acknowledged = Some(commit);
    }

    /// Records the output batch for an input.
    pub(super) fn on_output(&mut self, id: u64, input: i64) {
        self.outputs.insert(id, input);
    }

    pub(super) fn on_deleted(&mut self, to: i64) {
        self.deleted_to = self.deleted_to.max(to);
    }

    /// Records a committed batch. Returns the violation, if any.
    pub(crate) fn on_committed(&mut self, tp: Tp, batch: &Batch, now_us: u64) -> Option<String> {
        let partition = self.partitions.entry(tp).or_default();
        let mut wrong = None;
        if let Some(transaction) = batch.transaction {
            let producer = transaction.producer;
            if let Some(marker) = transaction.marker {
                for (of, id, base) in partition.open.remove(&producer.id).into_iter().flat_map(|o| o.batches)
                {
                    partition.counts.insert(base, marker.commit);
                    let input = self.outputs.get(&id).filter(|_| marker.commit);
                    if let Some(input) = input.filter(|input| !self.inputs.insert(**input)) {
                        wrong = Some(format!(
                            "the input at {input} was processed twice, the second time in {of:?}"
                        ));
                    }
                    let known = self.all.entry(of).or_default();
                    if !known.covered.insert((tp, id)) {
                        wrong = Some(format!("batch {id} of {of:?} is duplicated"));
                    }
                    known.markers.insert((tp, batch.base));
                    if known.markers.range((tp, 0)..=(tp, i64::MAX)).count() > 1 {
                        wrong = Some(format!("the transaction of {of:?} has ended twice: {known:?}"));
                    }
                    let before = known.ended.replace(marker.commit);
                    if before.is_some_and(|before| before != marker.commit) {
                        wrong = Some(format!("the transaction of {of:?} is partially committed: {known:?}"));
                    } else if marker.commit && !known.commit_requested {
                        wrong = Some(format!(
                            "the transaction of {of:?} is committed without a commit request: {known:?}"
                        ));
                    }
                }
            } else {
                let begun = self.begun.get(&producer.id).copied().unwrap_or(0);
                if producer.epoch < begun {
                    wrong = Some(format!("{batch:?} is committed, and its producer was fenced by {begun}"));
                }
                let open = Open { first: batch.base, since_us: now_us, batches: Vec::new() };
                let open = partition.open.entry(producer.id).or_insert(open);
                open.batches.push(((producer, transaction.of_epoch), batch.id, batch.base));
            }
        }
        let first = partition.open.values().map(|open| open.first).min().unwrap_or(i64::MAX);
        partition.stable.push((batch.end(), first));
        wrong
    }

    /// Checks a replica's last stable offset. Returns the violation, if any.
    pub(super) fn wrong_stable(&self, tp: Tp, start: i64, committed: i64, stable: i64) -> Option<String> {
        let known = self.partitions.get(&tp)?;
        let here = known.stable.partition_point(|(end, _)| *end <= committed).checked_sub(1);
        let first = here.and_then(|at| known.stable.get(at)).map_or(i64::MAX, |(_, first)| *first);
        let lowest = committed.min(first.max(start));
        let highest = committed.min(known.stable.last().map_or(i64::MAX, |(_, first)| *first).max(start));
        let is_right = (lowest..=highest).contains(&stable);
        (!is_right).then(|| format!("its last stable offset is {stable}, expected {lowest} to {highest}"))
    }

    /// Checks a batch that a `read_committed` consumer received or skipped. Returns the violation, if any.
    pub(super) fn wrong_read(&self, tp: Tp, batch: &Batch, is_shown: bool) -> Option<String> {
        let counts = self.counts(tp, batch.base);
        let verb = if is_shown { "shown" } else { "not shown" };
        (counts != Some(is_shown))
            .then(|| format!("{batch:?} is {verb}; whether it is committed: {counts:?}"))
    }

    /// Returns a transaction that has been open for too long, given that all faults ended at `healed_us`.
    pub(super) fn hangs(&self, now_us: u64, healed_us: u64) -> Option<(Tp, String)> {
        let most_us = TIMEOUT_MS as u64 * 1000 + SLACK_US;
        self.partitions.iter().find_map(|(tp, partition)| {
            let hangs = |open: &&Open| now_us > open.since_us.max(healed_us) + most_us;
            let open = partition.open.values().find(hangs)?;
            Some((*tp, format!("a transaction hangs: {open:?}")))
        })
    }

    pub(super) fn is_any_open(&self) -> Option<Tp> {
        self.partitions.iter().find(|(_, partition)| !partition.open.is_empty()).map(|(tp, _)| *tp)
    }

    /// Returns an input from `all` that was skipped.
    pub(crate) fn missing_input<'a>(&self, all: impl Iterator<Item = &'a Arc<Batch>>) -> Option<i64> {
        let last = *self.inputs.last()?;
        let mut inputs = all.filter(|batch| self.is_shown(INPUT, batch)).map(|batch| batch.base);
        inputs.find(|base| (self.deleted_to..last).contains(base) && !self.inputs.contains(base))
    }

    /// Returns whether a batch must be visible to consumers.
    pub(crate) fn is_shown(&self, tp: Tp, batch: &Batch) -> bool {
        batch.transaction.is_none() || self.counts(tp, batch.base) == Some(true)
    }

    fn counts(&self, tp: Tp, base: i64) -> Option<bool> {
        self.partitions.get(&tp)?.counts.get(&base).copied()
    }

    /// Checks the final state after convergence. Returns the violation, if any.
    pub(super) fn wrong_at_end(&self) -> Option<String> {
        self.all.iter().find_map(|(producer, known)| {
            let is_misreported = known
                .acknowledged
                .zip(known.ended)
                .is_some_and(|(acknowledged, ended)| acknowledged != ended);
            let lost = known.acknowledged == Some(true) && !known.written.is_subset(&known.covered);
            (is_misreported || lost).then(|| {
                format!("the transaction of {producer:?} does not match its acknowledged outcome: {known:?}")
            })
        })
    }
}
