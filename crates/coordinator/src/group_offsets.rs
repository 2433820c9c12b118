//! The offsets of one group: committed, being written, or part of an open transaction.

use std::sync::Arc;

use chronik_base::{Timestamp, TopicId, TopicPartition};

use crate::compact_map::CompactMap;
use crate::correlation::WriteToken;
use crate::limits::{Charge, CoordinatorResource, UsageAccount};
use crate::records::{GroupRecord, OffsetCommitRecord};
use crate::transactions::ProducerIdAndEpoch;

/// Identifies one offset of one group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OffsetKey {
    pub(crate) group: Arc<str>,
    pub(crate) topic: Arc<str>,
    pub(crate) partition: i32,
}

impl OffsetKey {
    pub(crate) fn new(group: &Arc<str>, partition: &TopicPartition) -> Self {
        Self { group: group.clone(), topic: partition.topic.clone(), partition: partition.partition }
    }

    /// Returns the record that sets or deletes the offset.
    pub(crate) fn record(&self, value: Option<OffsetCommitRecord>) -> GroupRecord {
        GroupRecord::OffsetCommit {
            group: self.group.clone(),
            topic: self.topic.clone(),
            partition: self.partition,
            value,
        }
    }
}

/// The relative position of a record in the log. Loaded records precede those written since.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LogOrder(i64);

impl LogOrder {
    /// Returns the position of a write's record.
    pub(crate) fn written(token: WriteToken) -> Self {
        Self(i64::try_from(token.0).unwrap_or(i64::MAX))
    }

    /// Returns the position of the loaded record with this `number`.
    pub(crate) fn loaded(number: u64) -> Self {
        Self(i64::MIN.saturating_add_unsigned(number))
    }
}

/// The state of one partition in one group. A node holds millions of these, so rarely used fields are boxed.
#[derive(Debug, Default)]
pub(crate) struct OffsetEntry {
    /// Whether the next six fields hold an offset that is durable in the log. Only such offsets are visible to
    /// clients.
    is_committed: bool,
    /// Whether a cluster link made the commit.
    is_synced: bool,
    offset: i64,
    leader_epoch: i32,
    topic_id: TopicId,
    commit_timestamp_ms: Timestamp,
    extras: Option<Box<OptionalOffsetFields>>,
    pending: Option<Box<PendingOffsetChanges>>,
}

/// The optional parts of a committed offset.
#[derive(Debug)]
struct OptionalOffsetFields {
    metadata: Arc<str>,
    expire_timestamp_ms: Option<Timestamp>,
    /// The offset at a link's source, if it differs.
    clamped_from: Option<i64>,
}

/// Pending changes to an offset. Writes complete in token order, so only the last one is tracked.
#[derive(Debug, Default)]
struct PendingOffsetChanges {
    /// The last in-flight write.
    write: Option<WriteToken>,
    /// The last in-flight write that is not a tombstone, and the length of the longest metadata among such writes.
    commit: Option<(WriteToken, usize)>,
    /// The offsets that open transactions have written to the log.
    transactions: CompactMap<ProducerIdAndEpoch, (LogOrder, OffsetCommitRecord)>,
    /// The total length of their metadata.
    transaction_bytes: usize,
    /// The log position of the committed offset; `None` if it precedes every open transaction.
    committed_order: Option<LogOrder>,
}

impl OffsetEntry {
    /// Returns the committed offset.
    pub(crate) fn committed(&self) -> Option<OffsetCommitRecord> {
        self.is_committed.then(|| OffsetCommitRecord {
            offset: self.offset,
            leader_epoch: self.leader_epoch,
            topic_id: self.topic_id,
            metadata: self.extras.as_ref().map(|extras| extras.metadata.clone()).unwrap_or_default(),
            commit_timestamp_ms: self.commit_timestamp_ms,
            expire_timestamp_ms: self.extras.as_ref().and_then(|extras| extras.expire_timestamp_ms),
            source_offset: self
                .is_synced
                .then(|| self.extras.as_ref().and_then(|extras| extras.clamped_from).unwrap_or(self.offset)),
        })
    }

    /// Returns true if a client of this cluster has committed the offset, or has it in an open transaction.
    pub(crate) fn is_local(&self) -> bool {
        (self.is_committed && !self.is_synced) || self.is_in_transaction()
    }

    /// Returns the committed offset, unless a write or transaction is about to change it.
    pub(crate) fn settled(&self) -> Option<OffsetCommitRecord> {
        if self.pending.is_none() { self.committed() } else { None }
    }

    /// Returns true if the log holds an offset or may soon hold one. Any in-flight write may still fail, including a
    /// tombstone.
    pub(crate) fn may_exist(&self) -> bool {
        self.is_committed || self.is_committing() || self.is_in_transaction()
    }

    fn is_committing(&self) -> bool {
        self.pending.as_ref().is_some_and(|pending| pending.commit.is_some())
    }

    /// Returns true if an open transaction may still change the offset.
    pub(crate) fn is_in_transaction(&self) -> bool {
        self.pending.as_ref().is_some_and(|pending| !pending.transactions.is_empty())
    }

    /// Iterates over the offsets of open transactions, by producer.
    pub(crate) fn transactions(&self) -> impl Iterator<Item = (ProducerIdAndEpoch, &OffsetCommitRecord)> {
        let open = self.pending.iter().flat_map(|pending| pending.transactions.iter_from(None));
        open.map(|(producer, (_, value))| (*producer, value))
    }

    /// Returns true if none of the entry's offsets, committed or not, can belong to the topic with this id.
    pub(crate) fn is_stale(&self, topic_id: TopicId) -> bool {
        !self.is_committing()
            && !self.committed().is_some_and(|value| value.is_for(topic_id))
            && !self.transactions().any(|(_, value)| value.is_for(topic_id))
    }

    /// Records the start of a write of a value or a tombstone.
    pub(crate) fn begin_write(&mut self, token: WriteToken, value: Option<&OffsetCommitRecord>) {
        let pending = self.pending.get_or_insert_default();
        pending.write = Some(token);
        if let Some(value) = value {
            let longest = pending.commit.map_or(0, |(_, bytes)| bytes).max(value.metadata.len());
            pending.commit = Some((token, longest));
        }
    }

    /// Records that a write has succeeded or failed.
    pub(crate) fn end_write(&mut self, token: WriteToken) {
        if let Some(pending) = &mut self.pending {
            pending.write = pending.write.filter(|last| *last > token);
            pending.commit = pending.commit.filter(|(last, _)| *last > token);
        }
    }

    /// Applies a non-transactional record from the log. A tombstone also cancels the offsets that open transactions
    /// wrote before it.
    pub(crate) fn apply(&mut self, order: LogOrder, value: Option<OffsetCommitRecord>) {
        let Some(value) = value else {
            (self.is_committed, self.extras) = (false, None);
            if let Some(pending) = &mut self.pending {
                **pending = PendingOffsetChanges {
                    write: pending.write,
                    commit: pending.commit,
                    ..PendingOffsetChanges::default()
                };
            }
            return;
        };
        let OffsetCommitRecord { metadata, expire_timestamp_ms, .. } = value;
        self.is_committed = true;
        self.offset = value.offset;
        self.leader_epoch = value.leader_epoch;
        self.topic_id = value.topic_id;
        self.commit_timestamp_ms = value.commit_timestamp_ms;
        self.is_synced = value.source_offset.is_some();
        let clamped_from = value.source_offset.filter(|source| *source != self.offset);
        self.extras = (!metadata.is_empty() || expire_timestamp_ms.is_some() || clamped_from.is_some())
            .then(|| Box::new(OptionalOffsetFields { metadata, expire_timestamp_ms, clamped_from }));
        if let Some(pending) = &mut self.pending {
            pending.committed_order = Some(order);
        }
    }

    /// Applies a transactional record from the log.
    pub(crate) fn apply_in_transaction(
        &mut self,
        producer: ProducerIdAndEpoch,
        order: LogOrder,
        value: OffsetCommitRecord,
    ) {
        let pending = self.pending.get_or_insert_default();
        pending.transaction_bytes += value.metadata.len();
        if let Some((_, replaced)) = pending.transactions.insert(producer, (order, value)) {
            pending.transaction_bytes -= replaced.metadata.len();
        }
    }

    /// Ends a transaction. If it was committed, its offset takes effect unless the log has a later one.
    pub(crate) fn end_transaction(&mut self, producer: ProducerIdAndEpoch, is_committed: bool) {
        let Some(pending) = &mut self.pending else { return };
        let Some((order, value)) = pending.transactions.remove(&producer) else { return };
        pending.transaction_bytes -= value.metadata.len();
        if is_committed && pending.committed_order < Some(order) {
            self.apply(order, Some(value));
        }
    }

    /// Returns the offsets and bytes that count against the limits. An offset that is about to replace the committed
    /// one shares its slot, so a group at the limit can keep committing, also in transactions.
    fn usage(&self) -> [usize; 2] {
        let count = usize::from(self.may_exist());
        let bytes = self.extras.as_ref().map_or(0, |extras| extras.metadata.len());
        let Some(pending) = &self.pending else { return [count, bytes] };
        let writing = pending.commit.map_or(0, |(_, bytes)| bytes);
        [count.max(pending.transactions.len()), bytes.max(writing).max(pending.transaction_bytes)]
    }

    /// Returns how much a commit with `bytes` of metadata adds to [`Self::usage`]. `producer` is set for a
    /// transactional commit.
    fn growth(&self, producer: Option<ProducerIdAndEpoch>, bytes: usize) -> [usize; 2] {
        let (mut count, mut bytes) = (1, bytes);
        if let (Some(producer), Some(pending)) = (producer, &self.pending) {
            let replaced = pending.transactions.get(&producer).map(|(_, value)| value.metadata.len());
            count += pending.transactions.len() - usize::from(replaced.is_some());
            bytes += pending.transaction_bytes - replaced.unwrap_or(0);
        }
        let [used_count, used_bytes] = self.usage();
        [count.saturating_sub(used_count), bytes.saturating_sub(used_bytes)]
    }

    /// Frees state that is no longer needed. Returns false if the entry is now empty.
    fn tidy(&mut self) -> bool {
        self.pending.take_if(|pending| pending.write.is_none() && pending.transactions.is_empty());
        self.is_committed || self.pending.is_some()
    }
}

/// The offsets of one group.
#[derive(Debug)]
pub(crate) struct GroupOffsets {
    entries: CompactMap<TopicPartition, OffsetEntry>,
    charge: Charge,
}

impl GroupOffsets {
    pub(crate) fn new(account: &UsageAccount) -> Self {
        let charge = account.charge([CoordinatorResource::Offsets, CoordinatorResource::GroupBytes], [0, 0]);
        Self { entries: CompactMap::default(), charge }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(crate) fn get(&self, topic: &Arc<str>, partition: i32) -> Option<&OffsetEntry> {
        self.entries.get(&TopicPartition::new(topic.clone(), partition))
    }

    /// Iterates over all entries, ordered by topic and partition.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (&TopicPartition, &OffsetEntry)> {
        self.entries.iter_from(None)
    }

    /// Iterates over the entries of one topic.
    pub(crate) fn of_topic(&self, topic: &Arc<str>) -> impl Iterator<Item = (&TopicPartition, &OffsetEntry)> {
        let first = TopicPartition::new(topic.clone(), i32::MIN);
        self.entries.iter_from(Some(&first)).take_while(move |(key, _)| key.topic == *topic)
    }

    /// Iterates over all committed offsets, ordered by topic and partition.
    pub(crate) fn committed(&self) -> impl Iterator<Item = (&Arc<str>, i32, OffsetCommitRecord)> {
        self.entries().filter_map(|(key, entry)| Some((&key.topic, key.partition, entry.committed()?)))
    }

    /// Returns the usage that a commit would add. `producer` is set for a transactional commit.
    pub(crate) fn growth(
        &self,
        key: &TopicPartition,
        producer: Option<ProducerIdAndEpoch>,
        value: &OffsetCommitRecord,
    ) -> [(CoordinatorResource, usize); 2] {
        let bytes = value.metadata.len();
        let [count, bytes] = self.entries.get(key).map_or([1, bytes], |entry| entry.growth(producer, bytes));
        [(CoordinatorResource::Offsets, count), (CoordinatorResource::GroupBytes, bytes)]
    }

    /// Updates an entry, creating or removing it as needed. Returns whether it exists afterwards.
    pub(crate) fn update(&mut self, key: TopicPartition, change: impl FnOnce(&mut OffsetEntry)) -> bool {
        let mut new = OffsetEntry::default();
        let existing = self.entries.get_mut(&key);
        let existed = existing.is_some();
        let entry = existing.unwrap_or(&mut new);
        let before = entry.usage();
        change(entry);
        let (exists, after, total) = (entry.tidy(), entry.usage(), self.charge.amounts());
        self.charge.set([total[0] - before[0] + after[0], total[1] - before[1] + after[1]]);
        if exists && !existed {
            self.entries.insert(key, new);
        } else if existed && !exists {
            self.entries.remove(&key);
        }
        exists
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(offset: i64) -> OffsetCommitRecord {
        OffsetCommitRecord {
            offset,
            leader_epoch: -1,
            topic_id: TopicId::ZERO,
            metadata: "".into(),
            commit_timestamp_ms: 0,
            expire_timestamp_ms: None,
            source_offset: None,
        }
    }

    #[test]
    fn only_written_offsets_are_visible() {
        let mut entry = OffsetEntry::default();
        entry.begin_write(WriteToken(1), Some(&value(5)));
        entry.begin_write(WriteToken(2), Some(&value(6)));
        assert_eq!((entry.committed(), entry.may_exist()), (None, true));
        entry.end_write(WriteToken(1));
        entry.apply(LogOrder::written(WriteToken(1)), Some(value(5)));
        assert!(entry.tidy());
        assert_eq!((entry.committed(), entry.settled()), (Some(value(5)), None));
        entry.end_write(WriteToken(2));
        assert!(entry.tidy());
        assert_eq!(entry.settled(), Some(value(5)));
    }

    #[test]
    fn a_failed_first_commit_leaves_nothing() {
        let limits = crate::ResourceLimits::default();
        let (mut offsets, key) =
            (GroupOffsets::new(&UsageAccount::new(&limits)), TopicPartition::new("t", 0));
        assert!(offsets.update(key.clone(), |entry| entry.begin_write(WriteToken(1), Some(&value(5)))));
        assert_eq!(limits.used(CoordinatorResource::Offsets), 1);
        assert!(!offsets.update(key, |entry| entry.end_write(WriteToken(1))));
        assert!(offsets.is_empty());
        assert_eq!(limits.used(CoordinatorResource::Offsets), 0);
    }

    #[test]
    fn a_committed_offset_takes_80_bytes() {
        assert!(size_of::<(TopicPartition, OffsetEntry)>() <= 80);
    }
}
