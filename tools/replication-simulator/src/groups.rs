//! The group coordinator on the node that leads its partition. Its records are replicated like any others.

use std::sync::Arc;

use chronik_base::{ErrorCode, NodeId};
use chronik_coordinator::transactions::ProducerIdAndEpoch;
use chronik_coordinator::{
    Action, Event, GroupRecord, GroupRequest, GroupResponse, OffsetFetchResponse, RequestId,
    TransactionalWrite, WriteToken,
};
use chronik_log::VerificationGuard;
use chronik_replica::EpochLog;

use crate::event::{ClientAttempt, Reply, Tp};
use crate::log::{Batch, Records};
use crate::node::{ReplicaRole, Waiter};
use crate::world::{OFFSETS, World};

/// The coordinator's partition.
pub(crate) const GROUPS: Tp = Tp { topic: OFFSETS, index: 0 };

impl World {
    /// Loads the coordinator from the log, once everything that the log held at the start of the leadership is
    /// committed.
    pub(crate) fn load_groups(&mut self, id: NodeId) {
        let now = self.now_at(id);
        let has_transactions = self.plan.has_transactions();
        let node = self.node_mut(id);
        let Some(groups) = node.groups.as_mut().filter(|groups| !groups.loaded) else { return };
        let (Some(ReplicaRole::Leader(leading)), Some(log)) =
            (node.roles.get(&GROUPS), node.logs.get(&GROUPS))
        else {
            return;
        };
        if leading.machine.high_watermark() < leading.machine.epoch_start() {
            return;
        }
        // With transactions, events during loading matter.
        let end = log.log_end();
        if has_transactions && groups.loading.is_none() {
            groups.loading = Some(end);
            return;
        }
        let end = groups.loading.unwrap_or(end);
        groups.loaded = true;
        for batch in log.batches().iter().take_while(|batch| batch.base < end) {
            let transaction = batch.transaction;
            if let Some((of, marker)) = transaction.and_then(|of| Some((of.producer.id, of.marker?))) {
                groups.machine.load_end_of_transaction(of, marker.commit);
            }
            let Records::Groups(records) = &batch.records else { continue };
            for record in records.iter().cloned() {
                match transaction {
                    Some(of) => groups.machine.load_record_in_transaction(of.producer, record),
                    None => groups.machine.load_record(record),
                }
            }
        }
        let actions = groups.machine.loaded(now);
        self.trace.line(self.now, || format!("n{id} coordinates, from {end} offsets"));
        self.run_group_actions(id, actions);
    }

    pub(crate) fn on_group_request(&mut self, id: NodeId, requester: ClientAttempt, request: GroupRequest) {
        let now = self.now_at(id);
        let Some(groups) = self.node_mut(id).groups.as_mut() else {
            return self.respond(id, requester, Reply::Produced(Err(ErrorCode::NotCoordinator)));
        };
        groups.requests += 1;
        let number = groups.requests;
        groups.requesters.insert(number, (requester, committing(&request)));
        let actions = groups.machine.handle(now, Event::Request { id: RequestId(number), request });
        self.run_group_actions(id, actions);
    }

    pub(crate) fn on_persisted(&mut self, id: NodeId, token: WriteToken, result: Result<(), ErrorCode>) {
        self.notify_group_coordinator(id, Event::Persisted { token, result });
    }

    pub(crate) fn notify_group_coordinator(&mut self, id: NodeId, event: Event) {
        let now = self.now_at(id);
        if let Some(groups) = self.node_mut(id).groups.as_mut() {
            let actions = groups.machine.handle(now, event);
            self.run_group_actions(id, actions);
        }
    }

    pub(crate) fn tick_groups(&mut self, id: NodeId) {
        if self.plan.has_transactions() {
            self.load_groups(id);
        }
        let now = self.now_at(id);
        if let Some(groups) = self.node_mut(id).groups.as_mut()
            && groups.machine.next_deadline().is_some_and(|at| at <= now.monotonic_ms)
        {
            let actions = groups.machine.handle(now, Event::Tick);
            self.run_group_actions(id, actions);
        }
    }

    pub(crate) fn resign_groups(&mut self, id: NodeId) {
        if let Some(mut groups) = self.node_mut(id).groups.take() {
            let actions = groups.machine.resign();
            for action in actions {
                if let Action::Reply { request, response } = action
                    && let Some((requester, _)) = groups.requesters.remove(&request.0)
                {
                    self.respond(id, requester, Reply::Group(response));
                }
            }
        }
    }

    fn run_group_actions(&mut self, id: NodeId, actions: Vec<Action>) {
        for action in actions {
            match action {
                Action::Reply { request, response } => self.reply_from_group(id, request.0, response),
                Action::LimitExceeded(_) => {}
                Action::MemberLeft(gone) => {
                    self.trace.line(self.now, || {
                        format!("n{id}: {} is out of {}: {}", gone.member, gone.group, gone.why)
                    });
                }
                Action::Persist { token, records } => self.write_groups(id, token, records, None),
                Action::PersistInTransaction { token, transaction, records } => {
                    self.write_groups(id, token, records, Some(transaction));
                }
            }
        }
    }

    fn write_groups(
        &mut self,
        id: NodeId,
        token: WriteToken,
        records: Vec<GroupRecord>,
        of: Option<TransactionalWrite>,
    ) {
        self.batch_ids += 1;
        let guard = of.and_then(|of| of.guard).map(VerificationGuard::from_number);
        let transaction = of.map(|of| crate::transactions::InTransaction {
            producer: ProducerIdAndEpoch { id: of.producer_id, epoch: of.producer_epoch },
            of_epoch: records.iter().find_map(transaction_of_epoch),
            sequence: -1,
            marker: None,
        });
        let batch = Batch {
            count: records.len() as i64,
            id: self.batch_ids,
            records: Records::Groups(Arc::new(records)),
            transaction,
            ..Batch::default()
        };
        let waiter = |base, end| Waiter::Group(token, base, end);
        if let Err(error) = self.append(id, GROUPS, batch, true, guard, waiter) {
            self.on_persisted(id, token, Err(error));
        }
    }

    fn reply_from_group(&mut self, id: NodeId, request: u64, response: GroupResponse) {
        let Some(groups) = self.node_mut(id).groups.as_mut() else { return };
        let Some((requester, offset)) = groups.requesters.remove(&request) else { return };
        let epoch = groups.epoch;
        let current = self.decided(GROUPS).is_some_and(|partition| partition.leader_epoch == epoch);
        let group = self.clients[requester.client].group();
        self.trace.line(self.now, || format!("n{id} responds to client {} {response:?}", requester.client));
        match &response {
            GroupResponse::OffsetCommit(committed) => {
                let errors = committed.topics.iter().flat_map(|topic| &topic.partitions);
                if errors.clone().all(|(_, error)| *error == ErrorCode::None) {
                    self.checker.on_offset_committed(group, offset);
                }
            }
            // A stale coordinator may return old offsets. The current one must not.
            GroupResponse::OffsetFetch(fetched) if current && fetched.error == ErrorCode::None => {
                let offsets = fetched.topics.iter().flat_map(|topic| &topic.partitions);
                let shown = offsets.filter_map(|(_, found)| found.as_ref()).map(|found| found.offset).next();
                self.checker.on_offset_fetched(group, shown.unwrap_or(-1));
            }
            _ => {}
        }
        // Kafka has the same gap: a client that resumes from an old offset processes its inputs twice.
        let is_old = !current && matches!(response, GroupResponse::OffsetFetch(_));
        let response = match is_old && self.clients[requester.client].writer.is_some() {
            true => GroupResponse::OffsetFetch(OffsetFetchResponse {
                error: ErrorCode::NotCoordinator,
                topics: Vec::new(),
            }),
            false => response,
        };
        self.respond(id, requester, Reply::Group(response));
    }
}

/// Returns the transaction number within the epoch, which the client stored with the offset.
fn transaction_of_epoch(record: &GroupRecord) -> Option<u64> {
    match record {
        GroupRecord::OffsetCommit { value: Some(value), .. } => value.metadata.parse().ok(),
        _ => None,
    }
}

/// Returns the offset in a commit request.
fn committing(request: &GroupRequest) -> i64 {
    let GroupRequest::OffsetCommit(request) = request else { return -1 };
    let offsets = request.topics.iter().flat_map(|topic| &topic.partitions);
    offsets.map(|partition| partition.offset).max().unwrap_or(-1)
}
