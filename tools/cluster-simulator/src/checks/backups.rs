//! A copy of the records that comes from the bucket has everything that its report claims.

use std::collections::{BTreeMap, BTreeSet};

use chronik_status::{RestoredPartition, RestoredRecords};

use crate::clients::connection::SimulatedClient;
use crate::clients::consumer::fetch_unchecked;
use crate::history::{LogEntry, RecordId, TransactionId};
use crate::host::trace::ensure;
use crate::plan::{PartitionId, Topic};
use crate::world::{World, eventually};

/// The entries of a partition, each with whether a `read_committed` consumer sees it.
pub type CopiedLog = BTreeMap<i64, (LogEntry, bool)>;

/// What was committed at one moment, and must be in every later recovery point.
pub struct CommittedState {
    pub ends: BTreeMap<PartitionId, i64>,
    transactions: BTreeSet<TransactionId>,
    /// The offsets below which records may be deleted.
    starts: BTreeMap<PartitionId, i64>,
}

impl CommittedState {
    pub fn now(world: &World) -> Self {
        let mut history = world.history.borrow_mut();
        let partitions = world.plan.partitions();
        Self {
            ends: partitions.iter().map(|one| (*one, history.partition(*one).end())).collect(),
            starts: partitions.iter().map(|one| (*one, history.partition(*one).deleted_to)).collect(),
            transactions: (0..history.transactions.len())
                .filter(|id| history.transactions[*id].outcome == Some(true))
                .collect(),
        }
    }

    /// Excuses the deletions so far.
    pub fn allow_deletions(&mut self, world: &World) {
        self.starts = Self::now(world).starts;
    }

    /// Checks that a log that is not compacted has no gap.
    pub fn check_offsets(&self, partition: PartitionId, log: &CopiedLog) {
        let missing =
            (self.starts[&partition]..self.ends[&partition]).find(|offset| !log.contains_key(offset));
        ensure!(missing.is_none(), "{partition} lacks offset {missing:?} in its copy from the bucket");
    }
}

/// Reads `offsets` of a copy of `partition` in `cluster`. Its records must be those of `source`.
pub async fn read_copy(
    source: &World,
    cluster: &'static World,
    name: &str,
    partition: PartitionId,
    mut offsets: std::ops::Range<i64>,
) -> CopiedLog {
    let (mut client, mut log) = (SimulatedClient::new(cluster), CopiedLog::new());
    while !offsets.is_empty() {
        let fetched = eventually(60_000, async || {
            let leader =
                cluster.image().partition(name, partition.index).map_or(1, |state| state.leader.max(1));
            match fetch_unchecked(&mut client, leader, (name, partition.index), offsets.start, true).await {
                Ok(fetched) if !fetched.offsets.is_empty() => Ok(fetched),
                other => Err(format!("the copy of {partition} is unreadable within {offsets:?}: {other:?}")),
            }
        })
        .await;
        offsets.start = fetched.offsets.end;
        for (offset, entry, is_visible) in
            fetched.entries.into_iter().filter(|(offset, ..)| *offset < offsets.end)
        {
            let mut history = source.history.borrow_mut();
            if let LogEntry::Record(id) = entry {
                history.on_committed(partition, offset, entry, fetched.node);
                if let Some(transaction) =
                    history.records[id].transaction.filter(|_| is_visible == Some(true))
                {
                    history.on_outcome(transaction, true, format_args!("the copy of {partition}"));
                }
            }
            log.insert(offset, (entry, is_visible == Some(true)));
        }
    }
    log
}

/// Reads the restored partitions. Those that are reported as complete must have `expected`, and whole transactions.
pub async fn check_restore(
    source: &World,
    cluster: &'static World,
    reports: Vec<(PartitionId, &RestoredPartition)>,
    expected: &CommittedState,
) {
    let (mut ledgers, mut visible) = (BTreeSet::new(), BTreeSet::<RecordId>::new());
    for (partition, report) in reports {
        if matches!(partition.topic, Topic::Expiring | Topic::Lossy) {
            continue;
        }
        let log =
            read_copy(source, cluster, &report.topic, partition, report.start_offset..report.end_offset)
                .await;
        if report.records != RestoredRecords::Complete {
            continue;
        }
        ensure!(
            report.next_offset >= expected.ends[&partition],
            "{partition} would reuse offsets: {report:?}"
        );
        if partition.topic == Topic::Table {
            check_table(source, partition, &log, report.end_offset);
            continue;
        }
        expected.check_offsets(partition, &log);
        ledgers.insert(partition);
        visible.extend(
            log.into_values()
                .filter_map(|entry| if let (LogEntry::Record(id), true) = entry { Some(id) } else { None }),
        );
    }
    let history = source.history.borrow();
    let restored = BTreeSet::from_iter(visible.iter().filter_map(|id| history.records[*id].transaction));
    for (id, record) in history
        .records
        .iter()
        .enumerate()
        .filter(|(_, record)| record.offset.is_some() && ledgers.contains(&record.partition))
    {
        let is_due = record
            .transaction
            .is_some_and(|one| restored.contains(&one) || expected.transactions.contains(&one));
        ensure!(
            !is_due || visible.contains(&id),
            "a complete restore lacks part of a transaction: {record:?}"
        );
    }
}

/// Each key has its last value below `end`, or a later one from a transaction.
fn check_table(source: &World, partition: PartitionId, log: &CopiedLog, end: i64) {
    let committed = source.history.borrow_mut().partition(partition).committed.clone();
    let (history, mut last) = (source.history.borrow(), BTreeMap::new());
    for (offset, entry) in committed.range(..end) {
        if let LogEntry::Record(id) = entry {
            last.insert(history.records[*id].key, (*offset, &history.records[*id]));
        }
    }
    for (offset, record) in
        last.into_values().filter(|(_, record)| record.transaction.is_none() && !record.is_tombstone)
    {
        ensure!(
            log.contains_key(&offset),
            "the restored {partition} lacks its value at {offset}: {record:?}"
        );
    }
}
