//! The invariants that are checked at every step, and the history that they need.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::NodeId;
use chronik_replica::EpochLog;

use crate::event::Tp;
use crate::log::{Batch, SimLog, latest};
use crate::plan::Plan;
use crate::transactions::Outcomes;

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The affected partition, if any.
    pub tp: Option<Tp>,
    /// The description.
    pub text: String,
}

impl Violation {
    pub(crate) fn at(tp: Option<Tp>, text: String) -> Self {
        Self { tp, text }
    }
}

impl std::fmt::Display for Violation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.tp {
            Some(tp) => write!(f, "{tp}: {}", self.text),
            None => f.write_str(&self.text),
        }
    }
}

/// The history of one partition.
#[derive(Debug, Default)]
struct PartitionHistory {
    /// Every batch that was ever below a high watermark, in order. These must never change.
    committed: Vec<Arc<Batch>>,
    /// The first offset that is not in `committed`.
    end: i64,
    /// The last committed sequence of each producer.
    sequences: BTreeMap<i64, i32>,
    /// How much the leader of each epoch has committed.
    by_epoch: BTreeMap<i32, i64>,
    /// Which leader acknowledged in each epoch.
    leaders: BTreeMap<i32, NodeId>,
    /// Whether an unclean election was allowed and happened.
    may_lose: bool,
}

impl PartitionHistory {
    fn from(&self, offset: i64) -> &[Arc<Batch>] {
        let at = self.committed.partition_point(|batch| batch.end() <= offset);
        self.committed.get(at..).unwrap_or_default()
    }
}

/// The history for all invariants, and the first violation.
#[derive(Debug)]
pub(crate) struct Checker {
    /// The topic that is compacted.
    compacted: Option<u8>,
    has_transactions: bool,
    known: BTreeMap<Tp, PartitionHistory>,
    /// The last acknowledged offset commit of each group.
    offsets: BTreeMap<usize, i64>,
    producer_ids: BTreeSet<i64>,
    pub(crate) transactions: Outcomes,
    pub(crate) now_us: u64,
    found: Option<Violation>,
    pub(crate) acknowledged: u64,
    pub(crate) reads: u64,
}

impl Checker {
    pub(crate) fn new(plan: &Plan) -> Self {
        let topics = (0u8..).zip(&plan.topics);
        let tps = topics.flat_map(|(topic, of)| (0..of.len() as i32).map(move |index| Tp { topic, index }));
        Self {
            compacted: plan.compacted.then_some(1),
            has_transactions: plan.has_transactions(),
            known: tps.map(|tp| (tp, PartitionHistory::default())).collect(),
            offsets: BTreeMap::new(),
            producer_ids: BTreeSet::new(),
            transactions: Outcomes::default(),
            now_us: 0,
            found: None,
            acknowledged: 0,
            reads: 0,
        }
    }

    pub(crate) fn take(&mut self) -> Option<Violation> {
        self.found.take()
    }

    /// Reports a violation. Only the first one is kept.
    pub(crate) fn report(&mut self, tp: Option<Tp>, text: String) {
        if self.found.is_none() {
            self.found = Some(Violation { tp, text });
        }
    }

    /// Records an allowed unclean election, which voids the guarantees for the partition's earlier records.
    pub(crate) fn allow_loss(&mut self, tp: Tp) {
        if let Some(known) = self.known.get_mut(&tp) {
            known.may_lose = true;
        }
    }

    pub(crate) fn may_lose(&self, tp: Tp) -> bool {
        self.known.get(&tp).is_none_or(|known| known.may_lose)
    }

    /// Checks that a new leader's log has everything that leaders of earlier epochs committed (points 1 and 2). If it
    /// learns of its election late, leaders of later epochs may have committed more.
    pub(crate) fn on_leader(&mut self, tp: Tp, node: NodeId, epoch: i32, log: &SimLog) {
        let Some(known) = self.known.get(&tp) else { return };
        let end = known.by_epoch.range(..epoch).map(|(_, end)| *end).max().unwrap_or(0);
        if let Some(text) = self.missing(tp, log, end) {
            self.report(Some(tp), format!("n{node} leads in epoch {epoch}, and {text}"));
        }
    }

    /// Describes the committed records that a log lacks, except those below its start.
    pub(crate) fn missing_at_end(&self, tp: Tp, log: &SimLog) -> Option<String> {
        self.missing(tp, log, self.known.get(&tp)?.end)
    }

    /// Checks the state of a compacted log: the last value of each key, and no deleted keys. Returns the mismatch.
    pub(crate) fn wrong_state(&self, tp: Tp, log: &SimLog) -> Option<String> {
        let known = self.known.get(&tp).filter(|known| !known.may_lose)?;
        let start = log.log_start();
        let counts = |batch: &&Arc<Batch>| self.transactions.is_shown(tp, batch);
        let expected = latest(known.committed.iter().filter(|batch| batch.base >= start).filter(counts));
        let found = latest(log.batches().iter().filter(counts));
        (found != expected)
            .then(|| format!("its keys are {found:?}, but the committed keys are {expected:?}"))
    }

    fn missing(&self, tp: Tp, log: &SimLog, end: i64) -> Option<String> {
        let known = self.known.get(&tp).filter(|known| !known.may_lose && end > 0)?;
        if log.log_end() < end {
            return Some(format!("its log ends at {}, but the committed end is {end}", log.log_end()));
        }
        // If two logs have the same batch of the same epoch, everything before it is equal too. So comparing
        // the last batch is enough, and the high watermarks are compared at every step.
        let last = known.from(end - 1).first()?;
        if last.base < log.log_start() {
            return None;
        }
        match log.at(last.base) {
            Some(batch) if batch.was(last) => None,
            None if self.compacted == Some(tp.topic) => None,
            found => Some(format!("at {} it has {found:?}, but {last:?} is committed", last.base)),
        }
    }

    /// Returns the committed batches of a partition.
    pub(crate) fn committed(&self, tp: Tp) -> &[Arc<Batch>] {
        self.known.get(&tp).map_or(&[], |known| &known.committed)
    }

    /// Records that a leader's high watermark is `end` in its epoch.
    pub(crate) fn on_leader_high_watermark(&mut self, tp: Tp, epoch: i32, end: i64) {
        if let Some(known) = self.known.get_mut(&tp) {
            known.by_epoch.insert(epoch, end);
        }
    }

    /// Checks a replica's high watermark advance. The covered records must match every other replica (points 2 and 4),
    /// with each producer's records once and in order (point 7).
    pub(crate) fn on_committed(&mut self, tp: Tp, node: NodeId, log: &SimLog, from: i64, to: i64) {
        let Some(known) = self.known.get_mut(&tp).filter(|known| !known.may_lose) else { return };
        let mut wrong = None;
        for batch in log.from(from).iter().take_while(|batch| batch.end() <= to) {
            if batch.base >= known.end {
                if let Some((id, sequence)) = batch.producer {
                    let last = known.sequences.insert(id, sequence);
                    if last.is_some_and(|last| sequence != last + 1) {
                        wrong = Some(format!("n{node} commits {batch:?} after sequence {last:?}"));
                    }
                }
                if self.has_transactions {
                    wrong = wrong.or(self.transactions.on_committed(tp, batch, self.now_us));
                }
                known.end = batch.end();
                known.committed.push(batch.clone());
            } else if known.from(batch.base).first().is_some_and(|other| !batch.was(other)) {
                let other = known.from(batch.base).first();
                wrong = Some(format!("n{node} commits {batch:?} where {other:?} is committed"));
            }
        }
        if let Some(text) = wrong {
            self.report(Some(tp), text);
        }
    }

    /// Checks a leader's acknowledgement of an offset range to an `acks=all` producer (points 1 and 3).
    pub(crate) fn on_ack(&mut self, tp: Tp, epoch: i32, node: NodeId, all: Option<(i64, i64)>) {
        self.acknowledged += 1;
        let Some(known) = self.known.get_mut(&tp) else { return };
        let first = *known.leaders.entry(epoch).or_insert(node);
        let (end, may_lose) = (known.end, known.may_lose);
        if first != node {
            self.report(Some(tp), format!("n{first} and n{node} acknowledge in epoch {epoch}"));
        }
        if let Some((base, to)) = all.filter(|(_, to)| *to > end && !may_lose) {
            self.report(
                Some(tp),
                format!("n{node} acknowledges {base}..{to}, but the committed end is {end}"),
            );
        }
    }

    /// Reports that the current leader lacks records of a producer, which only continues after an acknowledgement
    /// (point 7).
    pub(crate) fn on_gap(&mut self, tp: Tp, node: NodeId, producer: Option<(i64, i32)>) {
        if !self.may_lose(tp) {
            self.report(Some(tp), format!("n{node} lacks acknowledged records before {producer:?}"));
        }
    }

    /// Checks that a consumed batch is committed and never changes (point 2).
    pub(crate) fn on_read(&mut self, tp: Tp, node: NodeId, batch: &Arc<Batch>) {
        self.reads += 1;
        let Some(known) = self.known.get(&tp).filter(|known| !known.may_lose) else { return };
        let committed = known.from(batch.base).first();
        if !committed.is_some_and(|committed| batch.was(committed)) {
            let text = format!("a consumer read {batch:?} at n{node}, but {committed:?} is committed");
            self.report(Some(tp), text);
        }
    }

    /// Records an acknowledged offset commit.
    pub(crate) fn on_offset_committed(&mut self, group: usize, offset: i64) {
        let last = self.offsets.entry(group).or_insert(offset);
        *last = (*last).max(offset);
    }

    /// Checks an offset fetched from the current coordinator.
    pub(crate) fn on_offset_fetched(&mut self, group: usize, offset: i64) {
        let committed = self.offsets.get(&group).copied().unwrap_or(-1);
        if offset < committed && !self.may_lose(crate::groups::GROUPS) {
            let text = format!("group {group} committed {committed} but fetched {offset}");
            self.report(Some(crate::groups::GROUPS), text);
        }
    }

    /// Checks that an allocated producer id is unique.
    pub(crate) fn on_producer_id(&mut self, id: i64) {
        if !self.producer_ids.insert(id) {
            self.report(None, format!("two producers got the id {id}"));
        }
    }
}
