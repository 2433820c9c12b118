//! TxnOffsetCommit: offsets that are committed atomically with a transaction (KIP-98, KIP-447).

use chronik_base::ErrorCode;

use crate::context::WriteCompletion;
use crate::coordinator::GroupCoordinator;
use crate::correlation::{RequestId, WriteToken};
use crate::group_offsets::OffsetKey;
use crate::offsets::begin_commit;
use crate::open_transactions::EndOfTransaction;
use crate::records::GroupRecord;
use crate::request::{TransactionalWrite, TxnOffsetCommitRequest};
use crate::response::{GroupResponse, OffsetCommitResponse};
use crate::transactions::ProducerIdAndEpoch;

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
