//! TxnOffsetCommit: offsets that are committed atomically with a transaction (KIP-98, KIP-447).

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::ErrorCode;

use crate::context::{OffsetKey, WriteCompletion};
use crate::coordinator::GroupCoordinator;
use crate::event::{RequestId, WriteToken};
use crate::group_offsets::{LogOrder, OffsetEntry};
use crate::offsets::begin_commit;
use crate::records::GroupRecord;
use crate::request::{TransactionalWrite, TxnOffsetCommitRequest};
use crate::response::{GroupResponse, OffsetCommitResponse};
use crate::transactions::ProducerIdAndEpoch;

/// The end of a producer's transaction, which covers everything that it wrote before `next_epoch`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EndOfTransaction {
    pub(crate) producer_id: i64,
    pub(crate) next_epoch: i16,
    pub(crate) is_committed: bool,
}

impl EndOfTransaction {
    fn ends(&self, producer: ProducerIdAndEpoch) -> bool {
        producer.id == self.producer_id && producer.epoch < self.next_epoch
    }
}

/// The offsets of open transactions.
#[derive(Debug, Default)]
pub(crate) struct TransactionalOffsets {
    /// The keys of the offsets that each producer has written to the log. The values are stored in the groups.
    open: BTreeMap<ProducerIdAndEpoch, BTreeSet<OffsetKey>>,
    /// Transaction ends that arrived before their writes completed, each with the token of the last such write.
    ended: Vec<(WriteToken, EndOfTransaction)>,
    /// Transaction ends that arrived during loading.
    pub(crate) ended_early: Vec<EndOfTransaction>,
    /// The number of offsets loaded.
    loaded: u64,
}

impl TransactionalOffsets {
    /// Returns the log position of the next loaded record.
    pub(crate) fn next_loaded(&mut self) -> LogOrder {
        self.loaded += 1;
        LogOrder::loaded(self.loaded)
    }

    /// Records that a producer's offset is in the log.
    pub(crate) fn add(&mut self, producer: ProducerIdAndEpoch, key: OffsetKey) {
        self.open.entry(producer).or_default().insert(key);
    }

    /// Handles a tombstone for this entry: offsets that transactions wrote before it never take effect.
    pub(crate) fn cancel(&mut self, key: &OffsetKey, entry: &OffsetEntry) {
        for (producer, _) in entry.transactions() {
            if self.open.get_mut(&producer).is_some_and(|keys| keys.remove(key) && keys.is_empty()) {
                self.open.remove(&producer);
            }
        }
    }
}

impl GroupCoordinator {
    /// Handles TxnOffsetCommit. As in Kafka, this creates the group regardless of the transaction's outcome.
    pub(crate) fn commit_in_transaction(&mut self, id: RequestId, request: &TxnOffsetCommitRequest) {
        let commit = &request.commit;
        // Unlike OffsetCommit, this API has no old clients that rely on an empty group id.
        let found = if commit.group_id.is_empty() {
            Err(ErrorCode::InvalidGroupId)
        } else {
            self.group_to_commit(commit, true, ErrorCode::GroupIdNotFound)
        };
        let (ctx, group) = match found {
            Ok(found) => found,
            Err(error) => {
                let response = OffsetCommitResponse::refusal(error, commit);
                return self.ctx.reply(id, GroupResponse::OffsetCommit(response));
            }
        };
        let TransactionalWrite { producer_id, producer_epoch, .. } = request.transaction;
        let producer = ProducerIdAndEpoch { id: producer_id, epoch: producer_epoch };
        let (offsets, response) = begin_commit(ctx, group, commit, Some(producer), None);
        if offsets.is_empty() {
            return ctx.reply(id, response);
        }
        let records = offsets.iter().map(|(key, value)| key.record(Some(value.clone()))).collect();
        let write = WriteCompletion::InTransaction { producer, offsets, reply: Some((id, response)) };
        ctx.persist_in(request.transaction, records, write);
    }

    /// Cancels the transactional commits of an offset whose tombstone is about to be applied.
    pub(crate) fn cancel_transactional(&mut self, key: &OffsetKey) {
        if let Some(entry) =
            self.groups.get(&key.group).and_then(|group| group.offsets.get(&key.topic, key.partition))
        {
            self.ctx.transactional.cancel(key, entry);
        }
    }

    /// Handles the end of a transaction. Its offsets either take effect now or are discarded.
    pub(crate) fn transaction_ended(&mut self, end: EndOfTransaction) {
        let is_of = |write: &WriteCompletion| matches!(write, WriteCompletion::InTransaction { producer, .. } if end.ends(*producer));
        let last = self.ctx.writes.iter().rev().find(|(_, pending)| is_of(&pending.write));
        match last.map(|(token, _)| *token) {
            Some(token) => self.ctx.transactional.ended.push((token, end)),
            None => self.end_transaction(end),
        }
    }

    /// Ends the transactions whose writes have all completed.
    pub(crate) fn end_transactions(&mut self) {
        if self.ctx.transactional.ended.is_empty() {
            return;
        }
        let writes = &self.ctx.writes;
        let is_over = |(token, _): &mut (WriteToken, EndOfTransaction)| !writes.contains_key(token);
        let over: Vec<_> = self.ctx.transactional.ended.extract_if(.., is_over).collect();
        for (_, end) in over {
            self.end_transaction(end);
        }
    }

    fn end_transaction(&mut self, end: EndOfTransaction) {
        let with_epoch = |epoch| ProducerIdAndEpoch { id: end.producer_id, epoch };
        let epochs = with_epoch(i16::MIN)..with_epoch(end.next_epoch);
        let over: Vec<_> = self.ctx.transactional.open.extract_if(epochs, |_, _| true).collect();
        for (producer, keys) in over {
            for key in keys {
                let Some(group) = self.groups.get_mut(&key.group) else { continue };
                group.in_log = true;
                self.ctx
                    .update_offset(group, &key, |entry| entry.end_transaction(producer, end.is_committed));
            }
        }
    }

    /// Applies a transactional record from the log during loading.
    pub fn load_record_in_transaction(&mut self, producer: ProducerIdAndEpoch, record: GroupRecord) {
        let GroupRecord::OffsetCommit { group, topic, partition, value: Some(value) } = record else {
            return;
        };
        if !self.is_loading() {
            return;
        }
        let order = self.ctx.transactional.next_loaded();
        let key = OffsetKey { group, topic, partition };
        self.load_offset(&key, true, |entry| entry.apply_in_transaction(producer, order, value));
        self.ctx.transactional.add(producer, key);
    }

    /// Applies a transaction marker from the log during loading.
    pub fn load_end_of_transaction(&mut self, producer_id: i64, is_committed: bool) {
        // The records after the marker are not loaded yet.
        self.end_transaction(EndOfTransaction { producer_id, next_epoch: i16::MAX, is_committed });
    }
}
