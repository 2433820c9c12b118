//! The transaction coordinator on the node that leads its partition. Its records are replicated like any others.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::{ErrorCode, NodeId, TopicPartition};
use chronik_coordinator::WriteToken;
use chronik_coordinator::transactions::{
    EndingId, Marker, TransactionAction, TransactionCoordinator, TransactionEvent, TransactionRecord,
    TransactionRequest, TransactionResponse,
};
use chronik_coordinator::{Now, RequestId};
use chronik_meta::Command;
use chronik_replica::EpochLog;

use super::client::TIMEOUT_MS;
use super::{Call, IDS};
use crate::event::{ClientAttempt, Process, Reply, Tp};
use crate::log::{Batch, Records};
use crate::mutant::Mutant;
use crate::node::{QuorumRequest, ReplicaRole, Waiter};
use crate::world::{TOPICS, World};

/// An unconfirmed marker is retried after this time, in microseconds.
const AGAIN_US: u64 = 300_000;

/// The sender of a request to the coordinator.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Caller {
    Client(ClientAttempt),
    /// A partition leader, with its request number.
    Node(Process, u64),
}

/// A marker that a coordinator requests for a partition.
#[derive(Clone, Copy, Debug)]
pub struct MarkerFor {
    /// The partition.
    pub(crate) tp: Tp,
    pub(crate) ending: EndingId,
    pub(crate) marker: Marker,
    /// The coordinator's epoch.
    pub(crate) epoch: i32,
}

/// Identifies a marker: the coordinator epoch, the transaction end, and the partition.
pub(crate) type MarkerKey = (i32, EndingId, Tp);

/// The coordinator.
#[derive(Debug)]
pub(crate) struct TransactionCoordinatorState {
    machine: TransactionCoordinator,
    epoch: i32,
    /// The log end offset when loading began.
    loading: Option<i64>,
    loaded: bool,
    callers: BTreeMap<u64, Caller>,
    requests: u64,
    /// The unconfirmed markers, each with the times of its first and last request.
    markers: BTreeMap<(EndingId, Tp), (MarkerFor, u64, u64)>,
}

impl TransactionCoordinatorState {
    pub(crate) fn new(epoch: i32) -> Self {
        Self {
            machine: TransactionCoordinator::new(Default::default()),
            epoch,
            loading: None,
            loaded: false,
            callers: BTreeMap::new(),
            requests: 0,
            markers: BTreeMap::new(),
        }
    }
}

fn named(tp: Tp) -> TopicPartition {
    TopicPartition::new(TOPICS.get(usize::from(tp.topic)).copied().unwrap_or_default(), tp.index)
}

fn tp_of(partition: &TopicPartition) -> Option<Tp> {
    let topic = TOPICS.iter().position(|name| *name == &*partition.topic)?;
    Some(Tp { topic: topic as u8, index: partition.partition })
}

/// Returns the partition list for adding `tp` to a transaction.
pub(super) fn partitions(tp: Tp) -> Vec<TopicPartition> {
    vec![named(tp)]
}

/// Extracts the result for a partition leader.
fn joined(response: &TransactionResponse) -> Result<(), ErrorCode> {
    let of_partition = match response {
        TransactionResponse::Verify(Ok(partitions)) => partitions.iter().map(|(_, error)| *error).next(),
        _ => None,
    };
    response.error().or(of_partition.filter(|error| !error.is_ok())).map_or(Ok(()), Err)
}

impl World {
    pub(crate) fn now_at(&self, id: NodeId) -> Now {
        let wall_ms = self.now as i64 / 1000 + self.node(id).clock_jump_ms;
        Now { monotonic_ms: self.now / 1000, wall_ms }
    }

    /// Loads the coordinator, once everything that the log held at the start of the leadership is committed.
    pub(crate) fn load_ids(&mut self, id: NodeId) {
        let now = self.now_at(id);
        let node = self.node_mut(id);
        let Some(ids) = node.ids.as_mut().filter(|ids| !ids.loaded) else { return };
        let (Some(ReplicaRole::Leader(leading)), Some(log)) = (node.roles.get(&IDS), node.logs.get(&IDS))
        else {
            return;
        };
        if leading.machine.high_watermark() < leading.machine.epoch_start() {
            return;
        }
        let Some(end) = ids.loading else {
            ids.loading = Some(log.log_end());
            return;
        };
        ids.loaded = true;
        for batch in log.batches().iter().take_while(|batch| batch.base < end) {
            if let Records::Transactions(records) = &batch.records {
                records.iter().cloned().for_each(|record| ids.machine.load_record(record));
            }
        }
        let actions = ids.machine.loaded(now);
        self.trace.line(self.now, || format!("n{id} coordinates transactions, from {end} offsets"));
        self.run_transaction_actions(id, actions);
    }

    fn notify_transaction_coordinator(&mut self, id: NodeId, event: TransactionEvent) {
        let now = self.now_at(id);
        if let Some(ids) = self.node_mut(id).ids.as_mut() {
            let actions = ids.machine.handle(now, event);
            self.run_transaction_actions(id, actions);
        }
    }

    pub(crate) fn on_transaction_request(
        &mut self,
        id: NodeId,
        caller: Caller,
        mut request: TransactionRequest,
    ) {
        if let (TransactionRequest::Init(init), Caller::Client(requester)) = (&request, caller) {
            self.checker.transactions.holders.on_requested(&init.transactional_id, requester);
        }
        let takes_old_ends = self.mutant == Some(Mutant::OldEndTaken);
        let Some(ids) = self.node_mut(id).ids.as_mut() else {
            let refusal = TransactionResponse::refusal(&request, ErrorCode::NotCoordinator);
            return self.respond_to_caller(id, caller, refusal);
        };
        if let TransactionRequest::End(end) = &mut request
            && let Some(value) = ids.machine.transaction(&end.transactional_id)
            && takes_old_ends
        {
            end.producer = value.producer();
        }
        ids.requests += 1;
        let number = ids.requests;
        ids.callers.insert(number, caller);
        self.notify_transaction_coordinator(id, TransactionEvent::Request { id: RequestId(number), request });
    }

    fn respond_to_caller(&mut self, id: NodeId, caller: Caller, response: TransactionResponse) {
        match caller {
            Caller::Client(requester) => {
                self.trace
                    .line(self.now, || format!("n{id} responds to client {} {response:?}", requester.client));
                self.respond(id, requester, Reply::Transaction(response));
            }
            Caller::Node(process, number) => {
                let result = joined(&response);
                self.call(id, process.node, Call::Joined(number, result));
            }
        }
    }

    pub(crate) fn on_ids_persisted(&mut self, id: NodeId, token: WriteToken, result: Result<(), ErrorCode>) {
        self.notify_transaction_coordinator(id, TransactionEvent::Persisted { token, result });
    }

    pub(crate) fn on_new_producer_id(&mut self, id: NodeId, result: Result<i64, ErrorCode>) {
        self.notify_transaction_coordinator(id, TransactionEvent::ProducerId(result));
    }

    pub(crate) fn tick_ids(&mut self, id: NodeId) {
        self.load_ids(id);
        let now = self.now;
        let Some(ids) = self.node_mut(id).ids.as_mut() else { return };
        let late = ids.markers.values().filter(|(_, _, sent_us)| sent_us + AGAIN_US <= now);
        let late: Vec<MarkerFor> = late.map(|(marker, ..)| *marker).collect();
        let is_due = ids.machine.next_deadline().is_some_and(|at| at <= now / 1000);
        late.into_iter().for_each(|marker| self.request_marker(id, marker));
        if is_due {
            self.notify_transaction_coordinator(id, TransactionEvent::Tick);
        }
    }

    pub(crate) fn resign_ids(&mut self, id: NodeId) {
        let Some(mut ids) = self.node_mut(id).ids.take() else { return };
        for action in ids.machine.resign() {
            if let TransactionAction::Reply { request, response } = action
                && let Some(caller) = ids.callers.remove(&request.0)
            {
                self.respond_to_caller(id, caller, response);
            }
        }
    }

    fn run_transaction_actions(&mut self, id: NodeId, actions: Vec<TransactionAction>) {
        for action in actions {
            match action {
                TransactionAction::Reply { request, response } => {
                    let ids = self.node_mut(id).ids.as_mut();
                    if let Some(caller) = ids.and_then(|ids| ids.callers.remove(&request.0)) {
                        self.respond_to_caller(id, caller, response);
                    }
                }
                TransactionAction::Persist { token, records, .. } => {
                    self.batch_ids += 1;
                    self.trace.line(self.now, || format!("n{id} writes {records:?}"));
                    let changes_nothing = records.iter().all(TransactionRecord::changes_nothing);
                    let batch = Batch {
                        count: records.len() as i64,
                        id: self.batch_ids,
                        records: Records::Transactions(Arc::new(records)),
                        ..Batch::default()
                    };
                    let waiter = |base, end| Waiter::Ids(token, base, end);
                    let appended = self.append(id, IDS, batch, true, None, waiter);
                    let is_early = match self.mutant {
                        Some(Mutant::DecideBeforeDurable) => true,
                        Some(Mutant::StaleCoordinatorResponds) => changes_nothing,
                        _ => false,
                    };
                    if appended.is_err() || is_early {
                        self.on_ids_persisted(id, token, appended);
                    }
                }
                TransactionAction::WriteMarkers { ending, marker, mut partitions } => {
                    let Some(epoch) = self.node(id).ids.as_ref().map(|ids| ids.epoch) else { return };
                    if self.mutant == Some(Mutant::PartitionOmitted) && marker.commit && partitions.len() > 1
                    {
                        let omitted = partitions.split_off(partitions.len() - 1);
                        self.notify_transaction_coordinator(
                            id,
                            TransactionEvent::Marked { ending, partitions: omitted },
                        );
                    }
                    for tp in partitions.iter().filter_map(tp_of) {
                        self.request_marker(id, MarkerFor { tp, ending, marker, epoch });
                    }
                }
                TransactionAction::NeedProducerId => {
                    self.request_from_quorum(
                        id,
                        QuorumRequest::ProducerId,
                        vec![Command::AllocateProducerIds { count: 1 }],
                    );
                }
                TransactionAction::LimitExceeded(_) => {}
                TransactionAction::TimedOut { transactional_id, .. } => {
                    self.trace.line(self.now, || format!("n{id} aborts {transactional_id}, which timed out"));
                    self.checker.transactions.holders.on_late(&transactional_id);
                }
            }
        }
    }

    fn request_marker(&mut self, id: NodeId, mut marker: MarkerFor) {
        let now = self.now;
        let leader = self.node(id).partition(marker.tp).map_or(-1, |partition| partition.leader);
        let aborts_late = self.mutant == Some(Mutant::TimeoutAbortsCommit);
        let Some(ids) = self.node_mut(id).ids.as_mut() else { return };
        let entry = ids.markers.entry((marker.ending, marker.tp)).or_insert((marker, now, now));
        entry.2 = now;
        if aborts_late && now >= entry.1 + TIMEOUT_MS as u64 * 1000 {
            marker.marker.commit = false;
        }
        self.call(id, leader, Call::Mark(marker));
    }

    /// Handles a partition leader's response to a marker request.
    pub(crate) fn on_marked(&mut self, id: NodeId, marker: &MarkerFor, result: Result<(), ErrorCode>) {
        let Some(ids) = self.node_mut(id).ids.as_mut().filter(|ids| ids.epoch == marker.epoch) else {
            return;
        };
        match result {
            // A producer with a later epoch there began after this transaction had ended.
            Ok(()) | Err(ErrorCode::InvalidProducerEpoch) => {
                ids.markers.remove(&(marker.ending, marker.tp));
                self.marked.insert((marker.epoch, marker.ending, marker.tp));
                let partitions = vec![named(marker.tp)];
                self.notify_transaction_coordinator(
                    id,
                    TransactionEvent::Marked { ending: marker.ending, partitions },
                );
            }
            Err(ErrorCode::TransactionCoordinatorFenced) => {
                ids.markers.retain(|(ending, _), _| *ending != marker.ending);
            }
            Err(_) => {}
        }
    }
}
