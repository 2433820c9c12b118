//! Consume-transform-produce clients. Each transaction includes the consumed offsets, so each input is processed
//! exactly once.

use std::collections::VecDeque;
use std::sync::Arc;

use chronik_base::{ErrorCode, TopicId};
use chronik_coordinator as group;
use chronik_replica::EpochLog;

use super::{TransactionContext, TransactionKey};
use crate::event::{Request, Tp};
use crate::world::{TOPICS, World};

/// The input partition.
pub(super) const INPUT: Tp = Tp { topic: 0, index: 0 };
/// Batches per transaction.
const TAKEN: usize = 4;

/// A client's progress in the input.
#[derive(Debug, Default)]
pub(crate) struct Inputs {
    /// The next offset. `None` if it must be fetched from the coordinator.
    pub(super) position: Option<i64>,
    /// The offsets that the transaction has yet to process.
    pub(super) taken: VecDeque<i64>,
}

fn group_id() -> Arc<str> {
    "inputs".into()
}

/// Returns a request for the committed offset.
pub(super) fn fetch() -> Request {
    let topic =
        group::TopicPartitions { topic: TOPICS[0].into(), topic_id: TopicId::ZERO, partitions: vec![0] };
    Request::Group(group::GroupRequest::OffsetFetch(group::OffsetFetchRequest {
        group_id: group_id(),
        topics: Some(vec![topic]),
        require_stable: true,
        member: None,
    }))
}

/// Returns the offset in a response, or `None` if it is unknown or a transaction may still change it.
pub(super) fn fetched(response: &group::GroupResponse) -> Option<i64> {
    let group::GroupResponse::OffsetFetch(fetched) = response else { return None };
    let topic = fetched.topics.first().filter(|topic| fetched.error.is_ok() && topic.unstable.is_empty())?;
    let (_, offset) = topic.partitions.first()?;
    Some(offset.as_ref().map_or(0, |found| found.offset))
}

/// Returns the result of a commit.
pub(super) fn committed(response: &group::GroupResponse) -> Result<(), ErrorCode> {
    let group::GroupResponse::OffsetCommit(done) = response else {
        return Err(ErrorCode::UnknownServerError);
    };
    let mut errors = done.topics.iter().flat_map(|topic| &topic.partitions).map(|(_, error)| *error);
    errors.find(|error| !error.is_ok()).map_or(Ok(()), Err)
}

/// Returns a transactional offset commit. The transaction's identity is stored with the offset, for the checks.
pub(super) fn commit(
    within: TransactionContext,
    (producer, of_epoch): TransactionKey,
    offset: i64,
) -> Request {
    let metadata = of_epoch.map(|number| number.to_string().into());
    let partition = group::OffsetCommitPartition { partition: 0, offset, leader_epoch: -1, metadata };
    let topic = group::OffsetCommitTopic {
        topic: TOPICS[0].into(),
        topic_id: TopicId::ZERO,
        partitions: vec![partition],
    };
    let commit = group::OffsetCommitRequest {
        group_id: group_id(),
        generation: -1,
        retention_time_ms: -1,
        topics: vec![topic],
        ..Default::default()
    };
    let transaction =
        group::TransactionalWrite { producer_id: producer.id, producer_epoch: producer.epoch, guard: None };
    Request::Offsets(within, group::TxnOffsetCommitRequest { commit, transaction })
}

impl World {
    /// Reads the next inputs at some replica, as a consumer with `read_committed` does.
    pub(super) fn take_inputs(&mut self, number: usize) {
        let up: Vec<_> = self.nodes.iter().filter(|node| node.on && !node.paused).map(|n| n.id).collect();
        let client = &mut self.clients[number];
        let Some(&id) = client.rng.pick(&up) else { return };
        let position = client.writer.as_ref().and_then(|writer| writer.inputs.as_ref()?.position);
        let Some(position) = position.filter(|_| self.node(id).roles.contains_key(&INPUT)) else { return };
        let stable = self.stable(id, INPUT);
        let Some(log) = self.node(id).logs.get(&INPUT) else { return };
        let from = position.max(log.log_start());
        let (shown, next) = crate::transactions::reader::shown(log, from, stable, TAKEN, i64::MIN);
        let taken = shown.iter().filter(|(_, is_shown)| *is_shown).map(|(batch, _)| batch.base).collect();
        if from > position {
            self.checker.transactions.on_deleted(from);
        }
        let writer = self.clients[number].writer.as_mut();
        if let Some(inputs) = writer.and_then(|writer| writer.inputs.as_mut()) {
            inputs.taken = taken;
            inputs.position = Some(next);
        }
    }
}
