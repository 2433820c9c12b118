//! The clock, the network and the faults.

use std::collections::BTreeMap;

use chronik_base::{ErrorCode, Random};
use chronik_coordinator::{
    ComputedAssignment, GroupRequest, GroupResponse, GroupSettings, GroupType, WriteToken,
};
use chronik_simulation_host::{time, trace};

use crate::coordinator::{CoordinatorProcess, OffsetsLog};
use crate::distributions::Distributions;
use crate::member::MemberProcess;
use crate::metadata::{GroupPartition, HEARTBEAT_MS, SESSION_MS, SimulatedMetadata};
use crate::shares::{ShareCall, ShareReply, SharedTopics};

const FAULTS_END_MS: u64 = 8_000;
/// How long the group may take to settle after that.
const SETTLE_MS: u64 = 15_000;
/// The group must be found settled this many times in a row, one heartbeat interval apart.
const SETTLED_CHECKS: u32 = 3;

/// The sender of a request, and the request's number, which is unique in the history.
#[derive(Clone, Copy, Debug)]
pub(crate) enum GroupCaller {
    /// An index into [`GroupWorld::members`].
    Member(usize, u64),
    /// An index into [`SharedTopics::leaders`].
    Leader(usize, u64),
}

#[derive(Debug)]
pub(crate) enum GroupWorldEvent {
    Fault,
    CheckSettled,
    /// A request reaches the coordinator with this epoch.
    Request(usize, GroupCaller, GroupRequest),
    Response(GroupCaller, GroupResponse),
    /// The sender gives up on a request, unless it has its response.
    Timeout(GroupCaller),
    /// The log of the coordinator with this epoch is committed up to this length.
    Committed(usize, usize),
    Written(usize, WriteToken, Result<(), ErrorCode>),
    Assigned(usize, Box<ComputedAssignment>),
    Load(usize),
    Resign(usize),
    MetadataArrives,
    /// An application instance starts, as a new member process.
    Start(usize),
    Poll(usize),
    /// A member's request reaches a partition leader.
    ShareRequest(usize, GroupCaller, ShareCall),
    ShareResponse(GroupCaller, Result<ShareReply, ErrorCode>),
    DriveLeaders,
}

pub(crate) struct GroupWorld {
    pub(crate) now: u64,
    pub(crate) random: Random,
    pub(crate) group_type: GroupType,
    /// Of 1,000 starting members, how many use the classic protocol.
    pub(crate) classic_share: u64,
    pub(crate) metadata: SimulatedMetadata,
    pub(crate) log: OffsetsLog,
    /// Indexed by coordinator epoch.
    pub(crate) coordinators: Vec<CoordinatorProcess>,
    /// Every process that ever ran.
    pub(crate) members: Vec<MemberProcess>,
    pub(crate) shares: SharedTopics,
    /// The highest offsets whose commit was acknowledged.
    pub(crate) offsets: BTreeMap<GroupPartition, i64>,
    pub(crate) acknowledged: u64,
    pub(crate) reads: u64,
    pub(crate) failovers: u64,
    events: BTreeMap<(u64, u64), GroupWorldEvent>,
    numbers: u64,
    /// Of 1,000 messages, how many are lost, and how many are delayed.
    loss: u64,
    fault_interval_ms: u64,
    settled_checks: u32,
}

impl GroupWorld {
    pub(crate) fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let types = [GroupType::Consumer, GroupType::Consumer, GroupType::Share, GroupType::Streams];
        let group_type = types[(seed % 4) as usize];
        let is_migrating = group_type == GroupType::Consumer && seed % 4 == 1;
        let settings = GroupSettings {
            session_timeout_ms: SESSION_MS,
            heartbeat_interval_ms: HEARTBEAT_MS as i32,
            assignment_interval_ms: random.below(3) * 100,
            initial_delay_ms: random.below(2) * 50,
            inline_assignment_max: random.below(20) as usize,
            standby_replicas: random.below(3) as usize,
            ..GroupSettings::default()
        };
        let second = if group_type == GroupType::Streams { 0 } else { random.below(3) as i32 };
        let most = if group_type == GroupType::Share { 2 } else { 6 };
        Self {
            now: 0,
            group_type,
            classic_share: if is_migrating { random.between(400, 850) } else { 0 },
            metadata: SimulatedMetadata { partitions: [random.between(1, most) as i32, second, 0], settings },
            log: OffsetsLog::default(),
            coordinators: Vec::new(),
            members: Vec::new(),
            shares: SharedTopics::new(&mut random),
            offsets: BTreeMap::new(),
            acknowledged: 0,
            reads: 0,
            failovers: 0,
            events: BTreeMap::new(),
            numbers: 0,
            loss: random.below(4) * 20,
            fault_interval_ms: random.between(150, 700),
            settled_checks: 0,
            random,
        }
    }

    pub(crate) fn run(&mut self) {
        self.replace_coordinator();
        for instance in 0..self.random.between(2, 5) as usize {
            self.within(1_000, GroupWorldEvent::Start(instance));
        }
        if self.group_type == GroupType::Share {
            self.after(0, GroupWorldEvent::DriveLeaders);
        }
        self.within(1_000, GroupWorldEvent::Fault);
        self.after(FAULTS_END_MS, GroupWorldEvent::CheckSettled);
        while self.settled_checks < SETTLED_CHECKS {
            let Some(((at, _), event)) = self.events.pop_first() else { return };
            self.now = at;
            time::advance(at * 1_000);
            trace::record(&self.numbers.to_le_bytes());
            self.tick_coordinators();
            self.handle(event);
        }
    }

    fn handle(&mut self, event: GroupWorldEvent) {
        use GroupWorldEvent as E;
        if let E::Poll(member)
        | E::Response(GroupCaller::Member(member, _), _)
        | E::ShareResponse(GroupCaller::Member(member, _), _)
        | E::Timeout(GroupCaller::Member(member, _)) = event
        {
            let process = &self.members[member];
            if !process.is_running {
                return;
            } else if process.paused_until > self.now {
                return self.after(process.paused_until - self.now, event);
            }
        }
        match event {
            E::Fault => self.inject_fault(),
            E::CheckSettled => self.check_settled(),
            E::Request(epoch, caller, request) => self.on_request(epoch, caller, request),
            E::Response(GroupCaller::Member(member, number), response) => {
                if self.members[member].complete(number) {
                    self.on_member_response(member, response);
                }
            }
            E::Timeout(GroupCaller::Member(member, number)) => {
                if self.members[member].complete(number) {
                    self.on_member_error(member, ErrorCode::RequestTimedOut);
                }
            }
            E::ShareResponse(GroupCaller::Member(member, number), reply) => {
                if self.members[member].complete(number) {
                    self.on_share_response(member, reply);
                }
            }
            E::Response(GroupCaller::Leader(leader, number), GroupResponse::Modern(result)) => {
                self.on_state_response(leader, number, result.map_err(|error| error.code));
            }
            E::Timeout(GroupCaller::Leader(leader, number)) => {
                self.on_state_response(leader, number, Err(ErrorCode::RequestTimedOut));
            }
            E::Response(..) | E::ShareResponse(..) => self.fail(format!("misdirected {event:?}")),
            E::Committed(epoch, length) => self.on_committed(epoch, length),
            E::Written(epoch, token, result) => self.on_written(epoch, token, result),
            E::Assigned(epoch, computed) => {
                self.notify(epoch, chronik_coordinator::Event::Assigned(computed))
            }
            E::Load(epoch) => self.load(epoch),
            E::Resign(epoch) => self.resign(epoch),
            E::MetadataArrives => self.send_metadata(),
            E::Start(instance) => self.start_member(instance),
            E::Poll(member) => self.poll(member),
            E::ShareRequest(leader, caller, call) => self.on_share_request(leader, caller, call),
            E::DriveLeaders => self.drive_leaders(),
        }
    }

    pub(crate) fn has_faults(&self) -> bool {
        self.now < FAULTS_END_MS
    }

    /// Returns true in `of_1000` of 1,000 cases, and never after the faults have ended.
    pub(crate) fn misfortune(&mut self, of_1000: u64) -> bool {
        self.has_faults() && self.random.per_mille(of_1000)
    }

    pub(crate) fn fail(&self, text: String) {
        trace::fail(text)
    }

    pub(crate) fn note(&self, line: impl FnOnce() -> String) {
        if trace::is_printed() {
            trace::note(line());
        }
    }

    /// Returns a number that is higher than all earlier ones.
    pub(crate) fn next_number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    pub(crate) fn after(&mut self, ms: u64, event: GroupWorldEvent) {
        let key = (self.now + ms, self.next_number());
        self.events.insert(key, event);
    }

    pub(crate) fn within(&mut self, ms: u64, event: GroupWorldEvent) {
        let ms = self.random.below(ms);
        self.after(ms, event);
    }

    /// Sends a message, which may be lost or delayed.
    pub(crate) fn transmit(&mut self, message: GroupWorldEvent) {
        if !self.misfortune(self.loss) {
            let most = if self.misfortune(self.loss) { 1_500 } else { 8 };
            self.within(most, message);
        }
    }

    /// Returns false if a later request of the same member has arrived. A member's connection preserves order, and it
    /// is closed before the next one is used.
    pub(crate) fn arrives_in_order(&mut self, caller: GroupCaller) -> bool {
        let GroupCaller::Member(member, number) = caller else { return true };
        let last = &mut self.members[member].last_arrived;
        *last = number.max(*last);
        *last == number
    }

    pub(crate) fn running_members(&self) -> impl Iterator<Item = (usize, &MemberProcess)> {
        self.members.iter().enumerate().filter(|(_, process)| process.is_running)
    }

    fn inject_fault(&mut self) {
        if !self.has_faults() {
            return;
        }
        self.within(2 * self.fault_interval_ms, GroupWorldEvent::Fault);
        let running: Vec<usize> = self.running_members().map(|(member, _)| member).collect();
        let (member, ms) = (self.random.any_of(&running).copied(), self.random.below(2 * SESSION_MS));
        match (self.random.below(13), member) {
            (0 | 1, _) => self.replace_coordinator(),
            (2, _) => {
                self.note(|| format!("FAULT replication stalls for {} ms", ms / 2));
                self.log.stalled_until = self.now + ms / 2;
            }
            (3, _) => {
                self.note(|| format!("FAULT appends fail for {} ms", ms / 3));
                self.log.failing_until = self.now + ms / 3;
            }
            (4, _) => {
                let topic =
                    if self.group_type == GroupType::Streams { 0 } else { self.random.below(2) as usize };
                self.note(|| format!("FAULT topic {topic} gets a partition"));
                self.metadata.partitions[topic] += 1;
                self.within(300, GroupWorldEvent::MetadataArrives);
            }
            (5..=7, _) if self.group_type == GroupType::Share => self.replace_leader(),
            (5 | 8, Some(member)) => {
                self.note(|| format!("FAULT m{member} pauses for {ms} ms"));
                self.members[member].paused_until = self.now + ms;
            }
            (9, Some(member)) => {
                self.note(|| format!("FAULT m{member} crashes"));
                self.stop_member(member);
            }
            (10, Some(member)) => self.resubscribe(member),
            (_, Some(member)) => self.close_member(member),
            (_, None) => {}
        }
    }

    fn check_settled(&mut self) {
        match self.unsettled() {
            None => self.settled_checks += 1,
            Some(why) if self.now > FAULTS_END_MS + SETTLE_MS => {
                self.fail(format!("the group has not settled: {why}"));
            }
            Some(_) => self.settled_checks = 0,
        }
        self.after(HEARTBEAT_MS, GroupWorldEvent::CheckSettled);
    }
}
