//! What clients have sent, been promised and read. Each observation must agree with all earlier ones.

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::NodeId;

use crate::host::trace::{OrFail, ensure};
use crate::plan::{PartitionId, Topic};

/// An index into [`History::records`]. Each record carries its own in a header.
pub type RecordId = usize;
/// An index into [`History::transactions`].
pub type TransactionId = usize;

#[derive(Debug)]
pub struct SentRecord {
    pub partition: PartitionId,
    pub key: u64,
    pub is_tombstone: bool,
    pub timestamp: i64,
    pub transaction: Option<TransactionId>,
    pub offset: Option<i64>,
}

#[derive(Debug, Default)]
pub struct SentTransaction {
    /// The producer's id and epoch.
    pub producer: (i64, i16),
    /// The group offset that it advances by one.
    pub input: Option<(usize, i64)>,
    pub is_commit_requested: bool,
    /// Whether it is committed, according to the first response or read that showed it.
    pub outcome: Option<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogEntry {
    Record(RecordId),
    Marker { producer_id: i64, epoch: i16, commits: bool },
}

/// The result of one fetch.
#[derive(Debug, Default)]
pub struct FetchedEntries {
    pub node: NodeId,
    pub offsets: std::ops::Range<i64>,
    /// With `read_committed`, each also says whether the consumer gets to see it.
    pub entries: Vec<(i64, LogEntry, Option<bool>)>,
    /// The leader epoch of each entry.
    pub epochs: Vec<i32>,
    pub high_watermark: i64,
    pub last_stable_offset: i64,
}

#[derive(Default)]
pub struct PartitionHistory {
    /// Everything that was acknowledged with `acks=all`, or read. It must never change.
    pub committed: BTreeMap<i64, LogEntry>,
    /// Records below this offset may be deleted.
    pub deleted_to: i64,
    /// The highest of any replica so far. A restarted replica's may be lower.
    pub high_watermark: i64,
    /// Its value when each last stable offset was first seen.
    stable_offsets: BTreeMap<i64, i64>,
}

impl PartitionHistory {
    /// Notes that the records below `offset` were stable while the high watermark was at most `high_watermark`.
    pub fn on_stable(&mut self, offset: i64, high_watermark: i64) {
        self.stable_offsets.entry(offset).or_insert(high_watermark.max(self.high_watermark).max(offset));
    }

    pub fn end(&self) -> i64 {
        self.committed.last_key_value().map_or(0, |(offset, _)| offset + 1)
    }
}

#[derive(Default)]
pub struct History {
    pub records: Vec<SentRecord>,
    pub transactions: Vec<SentTransaction>,
    partitions: BTreeMap<PartitionId, PartitionHistory>,
    producers: BTreeSet<(i64, i16)>,
}

impl History {
    pub fn partition(&mut self, partition: PartitionId) -> &mut PartitionHistory {
        self.partitions.entry(partition).or_default()
    }

    pub fn committed_count(&self) -> usize {
        self.partitions.values().map(|partition| partition.committed.len()).sum()
    }

    pub fn on_producer_id(&mut self, id: i64, epoch: i16) {
        ensure!(self.producers.insert((id, epoch)), "two producers have the id {id} and the epoch {epoch}");
    }

    pub fn on_committed(&mut self, partition: PartitionId, offset: i64, entry: LogEntry, node: NodeId) {
        if partition.topic == Topic::Lossy {
            return;
        }
        let known = *self.partition(partition).committed.entry(offset).or_insert(entry);
        ensure!(
            known == entry,
            "{partition}: node {node} has {entry:?} at {offset}, where {known:?} was committed"
        );
        if let LogEntry::Record(id) = entry {
            let sent = self.records.get_mut(id).filter(|sent| sent.partition == partition);
            let first =
                *sent.or_fail("a record was never sent to its partition").offset.get_or_insert(offset);
            ensure!(
                first == offset,
                "{partition}: record {id} is at {first} and, on node {node}, at {offset}"
            );
        }
    }

    pub fn on_outcome(&mut self, id: TransactionId, is_committed: bool, witness: impl std::fmt::Display) {
        let transaction = &mut self.transactions[id];
        let is_possible = transaction.is_commit_requested || !is_committed;
        ensure!(
            is_possible && *transaction.outcome.get_or_insert(is_committed) == is_committed,
            "{witness} shows transaction {id} as {}: {transaction:?}",
            if is_committed { "committed" } else { "aborted" }
        );
    }

    pub fn on_log_start(&mut self, partition: PartitionId, start: i64, node: NodeId) {
        let deleted_to = self.partition(partition).deleted_to;
        ensure!(
            start <= deleted_to || matches!(partition.topic, Topic::Expiring | Topic::Lossy),
            "{partition}: node {node} starts at {start}, but only records below {deleted_to} were deleted"
        );
    }

    pub fn on_fetch(&mut self, partition: PartitionId, fetched: &FetchedEntries) {
        let FetchedEntries { node, offsets, entries, high_watermark, .. } = fetched;
        if matches!(partition.topic, Topic::Events | Topic::Ledger) {
            let first = offsets.start.max(self.partition(partition).deleted_to);
            let found = entries.iter().map(|(offset, ..)| *offset).filter(|offset| *offset >= first);
            ensure!(
                found.clone().eq(first..offsets.end),
                "{partition}: node {node} skips records within {offsets:?}, and returns {:?}",
                found.collect::<Vec<_>>()
            );
        }
        for &(offset, entry, is_visible) in entries {
            self.on_committed(partition, offset, entry, *node);
            if let (LogEntry::Record(id), Some(is_visible)) = (entry, is_visible)
                && let Some(transaction) = self.records[id].transaction
            {
                self.on_outcome(
                    transaction,
                    is_visible,
                    format_args!("{partition} at {offset} on node {node}"),
                );
            }
        }
        let history = self.partition(partition);
        history.high_watermark = history.high_watermark.max(history.end()).max(*high_watermark);
        history.stable_offsets.entry(fetched.last_stable_offset).or_insert(history.high_watermark);
    }

    /// Returns the latest value of each key after these records, without aborted transactions.
    pub fn table_of(&self, entries: impl Iterator<Item = LogEntry>) -> BTreeMap<u64, RecordId> {
        let mut table = BTreeMap::new();
        for entry in entries {
            let LogEntry::Record(id) = entry else { continue };
            let record = &self.records[id];
            if record.transaction.is_none_or(|id| self.transactions[id].outcome == Some(true)) {
                if record.is_tombstone {
                    table.remove(&record.key)
                } else {
                    table.insert(record.key, id)
                };
            }
        }
        table
    }

    /// Checks the transactions, once all have ended and the ledger has been read.
    pub fn check_transactions(&self) {
        let mut inputs: BTreeMap<usize, Vec<i64>> = BTreeMap::new();
        for (group, offset) in
            self.transactions.iter().filter_map(|one| one.input.filter(|_| one.outcome == Some(true)))
        {
            inputs.entry(group).or_default().push(offset);
        }
        for mut offsets in inputs.into_values() {
            offsets.sort_unstable();
            let wrong = offsets.iter().zip(0..).find(|(offset, expected)| *offset != expected);
            ensure!(wrong.is_none(), "an input was processed twice or skipped (found, expected): {wrong:?}");
        }
        for (partition, history) in self.partitions.iter().filter(|(id, _)| id.topic == Topic::Ledger) {
            self.check_markers(*partition, history);
        }
    }

    fn check_markers(&self, partition: PartitionId, history: &PartitionHistory) {
        let (mut open, mut ended, mut epochs) = (BTreeMap::new(), BTreeSet::new(), BTreeMap::new());
        for (&offset, entry) in &history.committed {
            match *entry {
                LogEntry::Record(id) => {
                    let Some(transaction) = self.records[id].transaction else { continue };
                    let (producer_id, epoch) = self.transactions[transaction].producer;
                    let is_late = ended.contains(&transaction) || epochs.get(&producer_id) > Some(&epoch);
                    ensure!(
                        !is_late,
                        "{partition}: transaction {transaction} has a record at {offset}, after its end"
                    );
                    open.entry(producer_id).or_insert((transaction, offset));
                }
                LogEntry::Marker { producer_id, epoch, .. } => {
                    epochs.insert(producer_id, epoch);
                    let Some((transaction, first)) = open.remove(&producer_id) else { continue };
                    ended.insert(transaction);
                    let early =
                        history.stable_offsets.range(first + 1..=offset).find(|(_, high)| **high <= offset);
                    ensure!(
                        early.is_none(),
                        "{partition}: offset {first} was stable before its marker at {offset} was committed"
                    );
                }
            }
        }
        ensure!(open.is_empty(), "{partition}: transactions have no marker: {open:?}");
    }
}
