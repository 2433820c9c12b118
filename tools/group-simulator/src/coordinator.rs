//! The group coordinators and their log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ErrorCode;
use chronik_coordinator::{
    Action, CoordinatorConfig, Event, GroupCoordinator, GroupRecord, GroupRequest, GroupResponse, GroupState,
    MetadataView, ModernOperation, ModernRequest, ModernResponse, Now, RequestId, ResolvedRegex, WriteToken,
};
use chronik_simulation_host::reach::reach;

use crate::distributions::Distributions;
use crate::metadata::{GROUP, TOPICS, topic_named};
use crate::world::{GroupCaller, GroupWorld, GroupWorldEvent};

const WRITE_TIMEOUT_MS: u64 = 300;

/// The group's partition of `__consumer_offsets`, as its current leader has it.
#[derive(Default)]
pub(crate) struct OffsetsLog {
    batches: Vec<Vec<GroupRecord>>,
    /// The number of committed batches.
    committed: usize,
    /// No batch commits before this time.
    pub(crate) stalled_until: u64,
    /// Appends are rejected until this time.
    pub(crate) failing_until: u64,
    last_commit_ms: u64,
}

impl OffsetsLog {
    /// Keeps only the last record of each key in the first `length` batches.
    fn compact(&mut self, length: usize, keeps_tombstones: bool) {
        let mut seen = BTreeSet::new();
        for batch in self.batches[..length].iter_mut().rev() {
            batch.retain(|record| {
                let (key, has_value) = match record {
                    GroupRecord::Modern { key, value } => ((key.clone(), None), value.is_some()),
                    GroupRecord::GroupMetadata { value, .. } => ((Bytes::new(), None), value.is_some()),
                    GroupRecord::OffsetCommit { topic, partition, value, .. } => {
                        ((Bytes::new(), Some((topic_named(topic), *partition))), value.is_some())
                    }
                };
                seen.insert(key) && (has_value || keeps_tombstones)
            });
        }
    }
}

/// The coordinator of one epoch.
#[derive(Default)]
pub(crate) struct CoordinatorProcess {
    /// `None` before it has loaded, and after it has resigned.
    machine: Option<GroupCoordinator>,
    waiting: BTreeMap<RequestId, (GroupCaller, GroupRequest)>,
    /// The writes whose result is outstanding, each with the length of the log that includes it.
    writes: BTreeMap<WriteToken, usize>,
}

pub(crate) fn modern(operation: ModernOperation) -> GroupRequest {
    GroupRequest::Modern(Box::new(ModernRequest { group_id: GROUP.into(), operation }))
}

impl GroupWorld {
    pub(crate) fn coordinator_epoch(&self) -> usize {
        self.coordinators.len() - 1
    }

    pub(crate) fn coordinator(&self) -> Option<&GroupCoordinator> {
        self.coordinators.last()?.machine.as_ref()
    }

    fn clock(&self) -> Now {
        Now { monotonic_ms: self.now, wall_ms: 1_700_000_000_000 + self.now.cast_signed() }
    }

    // Failover.

    pub(crate) fn replace_coordinator(&mut self) {
        let (epoch, log) = (self.coordinators.len(), &mut self.log);
        let kept = self.random.between(log.committed as u64, log.batches.len() as u64) as usize;
        let lost = log.batches.len() - kept;
        log.batches.truncate(kept);
        (log.committed, log.stalled_until, log.last_commit_ms) = (kept, 0, 0);
        let compacted =
            [0, self.random.between(0, kept as u64) as usize, kept][self.random.below(3) as usize];
        log.compact(compacted, self.random.per_mille(500));
        self.note(|| format!("FAULT c{epoch} takes over {kept} batches, {compacted} compacted, {lost} lost"));
        if let Some(old) = epoch.checked_sub(1) {
            let most = if self.random.per_mille(500) { 1 } else { 2_000 };
            self.within(most, GroupWorldEvent::Resign(old));
            self.failovers += 1;
        }
        self.coordinators.push(CoordinatorProcess::default());
        self.within(200, GroupWorldEvent::Load(epoch));
    }

    pub(crate) fn load(&mut self, epoch: usize) {
        if epoch != self.coordinator_epoch() {
            return;
        }
        let mut machine =
            GroupCoordinator::new(CoordinatorConfig { min_session_timeout_ms: 1, ..Default::default() });
        machine.handle(Now::default(), Event::MetadataChanged(Arc::new(self.metadata.clone())));
        for record in self.log.batches.iter().flatten() {
            machine.load_record(record.clone());
        }
        let actions = machine.loaded(self.clock());
        let state = machine.group_states().next();
        self.note(|| format!("c{epoch} has loaded {state:?}"));
        reach(format_args!("a coordinator loads {state:?}"));
        self.coordinators[epoch].machine = Some(machine);
        self.perform(epoch, actions);
        self.check_after_loading();
    }

    pub(crate) fn resign(&mut self, epoch: usize) {
        let Some(mut machine) = self.coordinators[epoch].machine.take() else { return };
        self.perform(epoch, machine.resign());
        if let Some((_, (_, request))) = self.coordinators[epoch].waiting.pop_first() {
            self.fail(format!("c{epoch} has resigned without responding to {request:?}"));
        }
    }

    // Events.

    pub(crate) fn notify(&mut self, epoch: usize, event: Event) {
        let now = self.clock();
        if let Some(machine) = &mut self.coordinators[epoch].machine {
            let before = machine.group_states().next().filter(|(_, state)| *state != GroupState::Empty);
            let actions = machine.handle(now, event);
            let types = before.zip(machine.group_states().next()).map(|((from, _), (to, _))| (from, to));
            if let Some((from, to)) = types.filter(|(from, to)| from != to) {
                self.note(|| format!("c{epoch} migrates the group from {from:?} to {to:?}"));
                reach(format_args!("a group migrates from {from:?} to {to:?}"));
            }
            self.perform(epoch, actions);
        }
    }

    pub(crate) fn tick_coordinators(&mut self) {
        for epoch in 0..self.coordinators.len() {
            let deadline =
                self.coordinators[epoch].machine.as_ref().and_then(GroupCoordinator::next_deadline);
            if deadline.is_some_and(|at| at <= self.now) {
                self.notify(epoch, Event::Tick);
            }
        }
    }

    pub(crate) fn send_metadata(&mut self) {
        self.notify(self.coordinator_epoch(), Event::MetadataChanged(Arc::new(self.metadata.clone())));
    }

    pub(crate) fn on_request(&mut self, epoch: usize, caller: GroupCaller, request: GroupRequest) {
        if !self.arrives_in_order(caller) {
            return;
        }
        if self.coordinators[epoch].machine.is_none() {
            let response = GroupResponse::refusal(ErrorCode::NotCoordinator, &request);
            return self.transmit(GroupWorldEvent::Response(caller, response));
        }
        self.note(|| format!("c{epoch} <- {caller:?} {request:?}"));
        if let (GroupCaller::Member(member, _), GroupRequest::JoinGroup(_)) = (caller, &request) {
            self.note_classic_join(member);
        }
        let id = RequestId(self.next_number());
        self.coordinators[epoch].waiting.insert(id, (caller, request.clone()));
        self.notify(epoch, Event::Request { id, request, source: Default::default() });
    }

    /// Returns the current coordinator's immediate response to a read-only request.
    pub(crate) fn inspect(&mut self, request: GroupRequest) -> Option<GroupResponse> {
        let (epoch, now, id) = (self.coordinator_epoch(), self.clock(), RequestId(self.next_number()));
        let mut actions = self.coordinators[epoch]
            .machine
            .as_mut()?
            .handle(now, Event::Request { id, request, source: Default::default() });
        let is_reply =
            |action: &mut Action| matches!(action, Action::Reply { request, .. } if *request == id);
        let reply = actions.extract_if(.., is_reply).next();
        self.perform(epoch, actions);
        if let Some(Action::Reply { response, .. }) = reply { Some(response) } else { None }
    }

    // Actions.

    fn perform(&mut self, epoch: usize, actions: Vec<Action>) {
        for action in actions {
            match action {
                Action::Reply { request, response } => self.reply(epoch, request, response),
                Action::Persist { token, records } => self.append(epoch, token, records),
                Action::Assign(job) => {
                    let delay_ms = self.random.below(300);
                    self.after(delay_ms, GroupWorldEvent::Assigned(epoch, Box::new(job.run())));
                }
                Action::MemberLeft(gone) => {
                    self.note(|| format!("c{epoch} removes {}: {}", gone.member, gone.why))
                }
                other => self.fail(format!("unexpected {other:?}")),
            }
        }
    }

    fn reply(&mut self, epoch: usize, id: RequestId, response: GroupResponse) {
        let Some((caller, request)) = self.coordinators[epoch].waiting.remove(&id) else {
            return self.fail(format!("c{epoch} responds twice: {response:?}"));
        };
        self.note(|| format!("c{epoch} -> {caller:?} {response:?}"));
        match (&response, request) {
            (GroupResponse::OffsetCommit(response), GroupRequest::OffsetCommit(request)) => {
                self.check_commit(&request, response);
            }
            (GroupResponse::OffsetFetch(response), _) if epoch == self.coordinator_epoch() => {
                self.check_fetch(response);
            }
            (GroupResponse::Modern(Ok(response)), GroupRequest::Modern(mut request)) => {
                match (&**response, &mut request.operation) {
                    (
                        ModernResponse::UnresolvedRegex(regex),
                        ModernOperation::ConsumerHeartbeat(.., resolved),
                    ) => {
                        let topics = TOPICS.iter().filter_map(|name| Some(self.metadata.topic(name)?.name));
                        let (topics, version) = (topics.collect(), self.metadata.topics_version());
                        *resolved = Some(ResolvedRegex { regex: regex.clone(), topics, version });
                        return self.within(
                            3,
                            GroupWorldEvent::Request(epoch, caller, GroupRequest::Modern(request)),
                        );
                    }
                    (ModernResponse::StreamsHeartbeat(_, missing), _) => {
                        for topic in missing {
                            self.metadata.partitions[topic_named(&topic.name)] = topic.partitions;
                            self.within(100, GroupWorldEvent::MetadataArrives);
                        }
                    }
                    _ => {}
                }
            }
            _ => {}
        }
        self.transmit(GroupWorldEvent::Response(caller, response));
    }

    fn append(&mut self, epoch: usize, token: WriteToken, records: Vec<GroupRecord>) {
        self.note(|| format!("c{epoch} writes {token:?} {records:?}"));
        let written = |result| GroupWorldEvent::Written(epoch, token, result);
        let mut length = usize::MAX;
        if self.now < self.log.failing_until || self.misfortune(10) {
            self.after(0, written(Err(ErrorCode::NotEnoughReplicas)));
        } else {
            self.after(WRITE_TIMEOUT_MS, written(Err(ErrorCode::RequestTimedOut)));
            length = self.replicate(epoch, records);
        }
        self.coordinators[epoch].writes.insert(token, length);
    }

    /// Returns the length of the log with the new batch. The batch of a replaced coordinator never commits.
    fn replicate(&mut self, epoch: usize, records: Vec<GroupRecord>) -> usize {
        if epoch != self.coordinator_epoch() {
            return usize::MAX;
        }
        let log = &mut self.log;
        log.batches.push(records);
        log.last_commit_ms = (self.now + self.random.about(4)).max(log.stalled_until).max(log.last_commit_ms);
        let (delay, length) = (log.last_commit_ms - self.now, log.batches.len());
        self.after(delay, GroupWorldEvent::Committed(epoch, length));
        length
    }

    pub(crate) fn on_committed(&mut self, epoch: usize, length: usize) {
        if epoch == self.coordinator_epoch() {
            self.log.committed = length;
            if let Some((token, _)) = self.coordinators[epoch].writes.iter().find(|(_, end)| **end == length)
            {
                self.on_written(epoch, *token, Ok(()));
            }
        }
    }

    pub(crate) fn on_written(&mut self, epoch: usize, token: WriteToken, result: Result<(), ErrorCode>) {
        if self.coordinators[epoch].writes.remove(&token).is_some() {
            self.note(|| format!("c{epoch} {token:?} {result:?}"));
            self.notify(epoch, Event::Persisted { token, result });
        }
    }
}
