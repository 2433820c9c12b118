//! The partition leaders of a share group, which drive their state machines as the broker does, and the members' fetches
//! and acknowledgements.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use chronik_base::{ErrorCode, Random};
use chronik_coordinator::share_partition::{
    AcknowledgeType, DeliveryRange, DeliveryRules, RangeAcknowledgement, RecordAcquisition,
    RedeliveryBackoff, SharePartition,
};
use chronik_coordinator::{ModernOperation, ModernResponse};
use chronik_protocol::messages::share_group_records::{SharePage, ShareStateCall, ShareStateValue};

use crate::coordinator::modern;
use crate::distributions::Distributions;
use crate::member::REQUEST_TIMEOUT_MS;
use crate::metadata::{GROUP, GroupPartition, topic_id, topic_with};
use crate::records::{RecordHistory, RecordLock};
use crate::world::{GroupCaller, GroupWorld, GroupWorldEvent};

/// How long a response waits for the coordinator to store the state.
const STORE_TIMEOUT_MS: u64 = 600;
const DRIVE_MS: u64 = 50;

#[derive(Debug)]
pub(crate) enum ShareCall {
    /// A new session releases the records of the member's previous one.
    Fetch {
        is_new_session: bool,
    },
    Acknowledge(RangeAcknowledgement),
}

/// A leader, and the records that it delivers.
pub(crate) type ShareReply = (usize, Vec<DeliveryRange>);

/// The part of a member that only share groups have.
#[derive(Default)]
pub(crate) struct ShareClient {
    /// The leaders that it has a session with.
    sessions: BTreeSet<usize>,
    /// The records that it has not acknowledged, by leader.
    unacknowledged: Vec<(usize, DeliveryRange)>,
}

impl ShareClient {
    pub(crate) fn end_sessions(&mut self) {
        self.sessions.clear();
    }
}

#[derive(Default)]
struct SharedLog {
    /// The first and last offset of each batch.
    batches: Vec<(i64, i64)>,
    records: Vec<RecordHistory>,
}

/// A response that waits until a revision is stored.
struct DeferredShareReply {
    caller: GroupCaller,
    revision: u64,
    deadline_ms: u64,
    lock: RecordLock,
    acquired: Vec<DeliveryRange>,
    acknowledged: Option<RangeAcknowledgement>,
}

struct OpenedShareState {
    load: u64,
    machine: SharePartition,
    state: ShareStateValue,
    pages: Vec<SharePage>,
    stored: u64,
    /// The revision in `state`. It is being written while it exceeds `stored`.
    writing: u64,
}

/// The leader of one partition in one leader epoch.
pub(crate) struct ShareLeader {
    partition: GroupPartition,
    /// When it learns that it was replaced.
    until_ms: u64,
    opened: Option<OpenedShareState>,
    deferred: Vec<DeferredShareReply>,
    coordinator_epoch: usize,
    in_flight: Option<u64>,
}

pub(crate) struct SharedTopics {
    rules: DeliveryRules,
    logs: BTreeMap<GroupPartition, SharedLog>,
    /// A leader's index is also its epoch.
    pub(crate) leaders: Vec<ShareLeader>,
}

impl SharedTopics {
    pub(crate) fn new(random: &mut Random) -> Self {
        let rules = DeliveryRules {
            lock_duration_ms: random.between(300, 1_000),
            delivery_limit: random.between(2, 5) as i16,
            max_locks: random.between(4, 30).cast_signed(),
            has_dead_letters: random.per_mille(500),
            has_pages: random.per_mille(700),
            backoff: RedeliveryBackoff {
                initial_ms: random.below(2).cast_signed() * 20,
                multiplier: 2.0,
                max_ms: 100,
                jitter: 0.5,
            },
        };
        Self { rules, logs: BTreeMap::new(), leaders: Vec::new() }
    }
}

impl GroupWorld {
    // Members.

    pub(crate) fn poll_share(&mut self, member: usize) {
        let (leader, call) = if !self.members[member].share.unacknowledged.is_empty()
            && self.random.per_mille(750)
        {
            let action = if self.misfortune(400) {
                use AcknowledgeType::{Reject, Release, Renew};
                [Release, Release, Release, Reject, Renew][self.random.below(5) as usize]
            } else {
                AcknowledgeType::Accept
            };
            let splits = self.misfortune(300);
            let held = &mut self.members[member].share.unacknowledged;
            let (leader, range) = held.swap_remove(self.random.below(held.len() as u64) as usize);
            let skipped = if splits { self.random.between(0, range.last.abs_diff(range.first)) } else { 0 };
            let first = range.first + skipped.cast_signed();
            if action == AcknowledgeType::Renew {
                held.push((leader, range));
            } else if first > range.first {
                held.push((leader, DeliveryRange { last: first - 1, ..range }));
            }
            (leader, ShareCall::Acknowledge(RangeAcknowledgement { first, last: range.last, action }))
        } else {
            let (process, leaders) = (&mut self.members[member], &self.shares.leaders);
            let serves = |at: &usize| {
                leaders[*at].until_ms > self.now && process.owned.contains(&leaders[*at].partition)
            };
            let serving: Vec<usize> = (0..leaders.len()).filter(serves).collect();
            let Some(&leader) = self.random.any_of(&serving) else { return };
            (leader, ShareCall::Fetch { is_new_session: process.share.sessions.insert(leader) })
        };
        let caller = self.begin_request(member, REQUEST_TIMEOUT_MS);
        self.transmit(GroupWorldEvent::ShareRequest(leader, caller, call));
    }

    pub(crate) fn on_share_response(&mut self, member: usize, reply: Result<ShareReply, ErrorCode>) {
        if let Ok((leader, ranges)) = reply {
            self.members[member].share.unacknowledged.extend(ranges.into_iter().map(|range| (leader, range)));
        }
    }

    // Leadership.

    fn elect(&mut self, partition: GroupPartition) {
        self.shares.leaders.push(ShareLeader {
            partition,
            until_ms: u64::MAX,
            opened: None,
            deferred: Vec::new(),
            coordinator_epoch: self.coordinator_epoch(),
            in_flight: None,
        });
    }

    pub(crate) fn replace_leader(&mut self) {
        let leaders = &mut self.shares.leaders;
        let current: Vec<usize> = (0..leaders.len()).filter(|at| leaders[*at].until_ms == u64::MAX).collect();
        let Some(&old) = self.random.any_of(&current) else { return };
        leaders[old].until_ms = self.now + self.random.below(2) * self.random.below(2_000);
        let (partition, new) = (leaders[old].partition, leaders.len());
        self.note(|| format!("FAULT l{new} replaces l{old} as the leader of {partition:?}"));
        self.elect(partition);
        self.failovers += 1;
    }

    /// Produces records, and runs the leaders' timers and retries.
    pub(crate) fn drive_leaders(&mut self) {
        self.after(DRIVE_MS, GroupWorldEvent::DriveLeaders);
        let partitions: Vec<GroupPartition> = self.metadata.partitions_of(2).collect();
        for &partition in &partitions {
            if let Entry::Vacant(entry) = self.shares.logs.entry(partition) {
                entry.insert(SharedLog::default());
                self.elect(partition);
            }
        }
        if self.misfortune(300)
            && let Some(log) =
                self.random.any_of(&partitions).and_then(|partition| self.shares.logs.get_mut(partition))
        {
            let (first, is_gap) = (log.records.len() as i64, self.random.per_mille(150));
            let count = if is_gap { 1 } else { self.random.between(1, 5) };
            log.records.extend((0..count).map(|_| RecordHistory::new(is_gap)));
            log.batches.push((first, log.records.len() as i64 - 1));
        }
        for leader in 0..self.shares.leaders.len() {
            self.write_dead_letters(leader);
            self.drive(leader);
        }
    }

    fn write_dead_letters(&mut self, leader: usize) {
        let Some(opened) = &mut self.shares.leaders[leader].opened else { return };
        let Some((range, cause)) = opened.machine.next_dead_letters() else { return };
        opened.machine.complete_dead_letters(range, cause, true);
        self.update_records(leader, range.first, range.last, |record| record.is_dead_letter = true);
    }

    // Storing the state.

    /// Sends the responses that are due, and the next call to the coordinator.
    fn drive(&mut self, leader: usize) {
        let (now, led) = (self.now, &mut self.shares.leaders[leader]);
        if led.until_ms <= now {
            return self.close_state(leader);
        }
        if let Some(opened) = &mut led.opened {
            opened.machine.wall_ms = now.cast_signed();
            opened.machine.expire_locks(now);
            let stored = opened.stored;
            let due =
                led.deferred.extract_if(.., |reply| reply.revision <= stored || reply.deadline_ms <= now);
            for reply in due.collect::<Vec<_>>() {
                if reply.revision <= stored {
                    self.deliver(leader, reply)
                } else {
                    self.abandon(leader, reply)
                }
            }
        }
        let led = &mut self.shares.leaders[leader];
        let state = match &mut led.opened {
            _ if led.in_flight.is_some() => return,
            None => ShareStateValue { leader_epoch: leader as i32, ..Default::default() },
            Some(opened) if opened.writing > opened.stored => opened.state.clone(),
            Some(opened) if opened.machine.revision() > opened.stored => {
                (opened.state, opened.pages) = opened.machine.next_write();
                opened.writing = opened.machine.revision();
                opened.state.clone()
            }
            Some(_) => return,
        };
        let ((topic, partition), is_open, epoch) =
            (led.partition, led.opened.is_none(), led.coordinator_epoch);
        let pages = led.opened.as_ref().map(|opened| opened.pages.clone()).unwrap_or_default();
        let call = ShareStateCall {
            pages,
            must_exist: false,
            principal: Default::default(),
            group_id: GROUP.into(),
            topic_id: topic_id(topic),
            partition,
            is_open,
            state,
        };
        let number = self.next_number();
        self.shares.leaders[leader].in_flight = Some(number);
        let caller = GroupCaller::Leader(leader, number);
        self.after(REQUEST_TIMEOUT_MS, GroupWorldEvent::Timeout(caller));
        self.transmit(GroupWorldEvent::Request(epoch, caller, modern(ModernOperation::ShareState(call))));
    }

    pub(crate) fn on_state_response(
        &mut self,
        leader: usize,
        number: u64,
        result: Result<Box<ModernResponse>, ErrorCode>,
    ) {
        if self.shares.leaders[leader].in_flight.take_if(|sent| *sent == number).is_none() {
            return;
        }
        match result.map(|response| *response) {
            Ok(ModernResponse::ShareState(result)) if self.shares.leaders[leader].opened.is_none() => {
                let state = result.state;
                let machine = SharePartition::new(
                    self.shares.rules,
                    state.end_offset.max(0),
                    state.clone(),
                    &result.pages,
                );
                self.shares.leaders[leader].opened = Some(OpenedShareState {
                    load: number,
                    machine,
                    state,
                    pages: Vec::new(),
                    stored: 0,
                    writing: 0,
                });
            }
            Ok(_) => {
                let Some(opened) = &mut self.shares.leaders[leader].opened else { return };
                opened.stored = opened.writing;
            }
            Err(ErrorCode::FencedStateEpoch | ErrorCode::FencedLeaderEpoch | ErrorCode::GroupIdNotFound) => {
                return self.close_state(leader);
            }
            Err(_) => return self.shares.leaders[leader].coordinator_epoch = self.coordinator_epoch(),
        }
        self.drive(leader);
    }

    fn close_state(&mut self, leader: usize) {
        let led = &mut self.shares.leaders[leader];
        led.in_flight = None;
        if let (Some(opened), Some(log)) = (led.opened.take(), self.shares.logs.get_mut(&led.partition)) {
            log.records
                .iter_mut()
                .for_each(|record| record.on_interrupted(self.now, |lock| lock.load == opened.load));
        }
        for reply in std::mem::take(&mut led.deferred) {
            self.transmit(GroupWorldEvent::ShareResponse(reply.caller, Err(ErrorCode::NotLeaderOrFollower)));
        }
    }

    // Serving members.

    pub(crate) fn on_share_request(&mut self, leader: usize, caller: GroupCaller, call: ShareCall) {
        let GroupCaller::Member(member, _) = caller else { return };
        if !self.arrives_in_order(caller) {
            return;
        }
        self.note(|| format!("l{leader} <- m{member} {call:?}"));
        self.drive(leader);
        match self.serve(leader, member, caller, &call) {
            Ok(reply) => {
                self.shares.leaders[leader].deferred.push(reply);
                self.drive(leader);
            }
            Err(error) => self.transmit(GroupWorldEvent::ShareResponse(caller, Err(error))),
        }
    }

    fn serve(
        &mut self,
        leader: usize,
        member: usize,
        caller: GroupCaller,
        call: &ShareCall,
    ) -> Result<DeferredShareReply, ErrorCode> {
        let (now, number) = (self.now, self.next_number());
        let led = &mut self.shares.leaders[leader];
        let opened = led.opened.as_mut().ok_or(ErrorCode::NotLeaderOrFollower)?;
        let log = self.shares.logs.get_mut(&led.partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let (machine, load) = (&mut opened.machine, opened.load);
        let lock = RecordLock { number, load, member, until_ms: now + self.shares.rules.lock_duration_ms };
        let deadline_ms = now + STORE_TIMEOUT_MS;
        let mut reply = DeferredShareReply {
            caller,
            revision: 0,
            deadline_ms,
            lock,
            acquired: Vec::new(),
            acknowledged: None,
        };
        match *call {
            ShareCall::Acknowledge(range) => {
                machine.acknowledge(&self.members[member].id, &[range], now).map_err(|error| error.code)?;
                reply.revision = machine.revision();
                reply.acknowledged = Some(range);
                self.update_records(leader, range.first, range.last, |record| {
                    record.on_acknowledged(range.action, lock)
                });
            }
            ShareCall::Fetch { is_new_session } => {
                let id = &self.members[member].id;
                if is_new_session {
                    machine.release_all(id);
                    machine.touch();
                    log.records.iter_mut().for_each(|record| record.on_released(load, member));
                }
                let wanted = self.random.between(1, 10).cast_signed();
                let mut acquisition =
                    RecordAcquisition::new(id.clone(), wanted, self.random.per_mille(500), now);
                log.offer(machine, &mut acquisition);
                reply.acquired = acquisition.finish_partition();
                reply.revision = if reply.acquired.is_empty() { 0 } else { machine.revision() };
                machine.note_response(&reply.acquired, acquisition.count);
                for range in &reply.acquired {
                    self.note(|| format!("l{leader}: m{member} acquires {range:?}"));
                    self.check_records(leader, range.first, range.last, |record| {
                        record.on_acquired(lock, range.deliveries, now)
                    });
                }
            }
        }
        Ok(reply)
    }

    fn deliver(&mut self, leader: usize, reply: DeferredShareReply) {
        let (lock, limit) = (reply.lock, self.shares.rules.delivery_limit);
        self.note(|| format!("l{leader} -> m{} {:?} {:?}", lock.member, reply.acquired, reply.acknowledged));
        for range in &reply.acquired {
            self.reads += range.last.abs_diff(range.first) + 1;
            self.check_records(leader, range.first, range.last, |record| {
                record.on_delivered(lock, range.deliveries, limit)
            });
        }
        if let Some(range) = reply.acknowledged
            && matches!(range.action, AcknowledgeType::Accept | AcknowledgeType::Reject)
        {
            let number = self.next_number();
            self.acknowledged += range.last.abs_diff(range.first) + 1;
            self.update_records(leader, range.first, range.last, |record| record.on_confirmed(number));
        }
        if let Some(range) = reply.acknowledged.filter(|range| range.action == AcknowledgeType::Release) {
            let number = self.next_number();
            self.update_records(leader, range.first, range.last, |record| {
                record.on_release_confirmed(lock.number, number)
            });
        }
        self.transmit(GroupWorldEvent::ShareResponse(reply.caller, Ok((leader, reply.acquired))));
    }

    /// Fails a request whose changes were not stored in time.
    fn abandon(&mut self, leader: usize, reply: DeferredShareReply) {
        let (lock, now) = (reply.lock, self.now);
        self.note(|| format!("l{leader} times out for m{}, and reverts {:?}", lock.member, reply.acquired));
        let led = &mut self.shares.leaders[leader];
        if let (Some(opened), Some(log)) = (&mut led.opened, self.shares.logs.get_mut(&led.partition)) {
            opened.machine.revert(&self.members[lock.member].id, &reply.acquired);
            for offset in reply.acquired.iter().flat_map(|range| range.first..=range.last) {
                log.records[offset as usize].on_interrupted(now, |held| held.number == lock.number);
            }
        }
        self.transmit(GroupWorldEvent::ShareResponse(reply.caller, Err(ErrorCode::RequestTimedOut)));
    }

    // Checks.

    fn update_records(&mut self, leader: usize, first: i64, last: i64, update: impl Fn(&mut RecordHistory)) {
        self.check_records(leader, first, last, |record| {
            update(record);
            Ok(())
        });
    }

    fn check_records(
        &mut self,
        leader: usize,
        first: i64,
        last: i64,
        check: impl Fn(&mut RecordHistory) -> Result<(), String>,
    ) {
        let partition = self.shares.leaders[leader].partition;
        for offset in first..=last {
            let record =
                self.shares.logs.get_mut(&partition).and_then(|log| log.records.get_mut(offset as usize));
            if let Err(problem) = record.map_or_else(|| Err("does not exist".to_owned()), &check) {
                return self.fail(format!("l{leader}: record {offset} of {partition:?} {problem}"));
            }
        }
    }

    /// Returns which subscribed partition has incomplete records, and checks that no complete record was lost.
    pub(crate) fn unconsumed(&mut self) -> Option<String> {
        let progress = self.coordinator()?.share_progress().map(|(_, progress)| progress);
        let starts: BTreeMap<GroupPartition, i64> = progress
            .map(|one| ((topic_with(one.topic.id), one.partition), one.start_offset.max(0)))
            .collect();
        let topics = self.running_members().map(|(_, process)| process.topics).max().unwrap_or(0);
        for (partition, log) in &self.shares.logs {
            let (start, end) = (starts.get(partition).map_or(0, |start| *start as usize), log.records.len());
            let mut complete = log.records.iter().take(start);
            if let Some(offset) = complete.position(|record| !record.is_accounted_for(&self.shares.rules)) {
                self.fail(format!("record {offset} of {partition:?} was lost"));
                return None;
            }
            if partition.0 < topics && start != end {
                return Some(format!("{partition:?} is at offset {start} of {end}"));
            }
        }
        None
    }
}

impl SharedLog {
    /// Passes batches to an acquisition until it is complete.
    fn offer(&self, machine: &mut SharePartition, acquisition: &mut RecordAcquisition) {
        machine.activate_due(acquisition);
        while let Some(from) = machine.next_offset(acquisition)
            && let Some(&(first, last)) =
                self.batches.get(self.batches.partition_point(|(_, last)| *last < from))
        {
            if self.records[first as usize].is_gap {
                machine.skip(acquisition, last);
            } else {
                machine.offer(acquisition, first, last);
            }
        }
    }
}
