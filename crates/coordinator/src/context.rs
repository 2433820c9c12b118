//! What the handlers of all groups share: time, timers, unfinished writes, and the actions that they cause.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::{ErrorCode, TopicPartition};

use crate::config::CoordinatorConfig;
use crate::event::{Action, Now, RequestId, WriteToken};
use crate::group::Group;
use crate::group_offsets::OffsetEntry;
use crate::limits::{LimitExceeded, Resource};
use crate::member::Member;
use crate::records::{GroupMetadataRecord, OffsetCommitRecord, Record};
use crate::request::{InTransaction, OffsetFetchRequest};
use crate::response::{HeartbeatResponse, JoinGroupResponse, Response, SyncGroupResponse};
use crate::timers::{Timer, TimerQueue};
use crate::transactional_offsets::TransactionalOffsets;
use crate::transactions::ProducerIdAndEpoch;

/// One offset of one group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OffsetKey {
    pub(crate) group: Arc<str>,
    pub(crate) topic: Arc<str>,
    pub(crate) partition: i32,
}

/// What to do when records are safely in the log, or when the write failed.
#[derive(Debug)]
pub(crate) enum WriteCompletion {
    /// A group without members: no request waits.
    EmptyGroup,
    /// The leader's assignment for each member of a generation.
    Assignment { group: Arc<str>, generation: i32, assignment: BTreeMap<Arc<str>, Bytes> },
    /// A static member came back with a new id and waits for the answer.
    StaticMember {
        group: Arc<str>,
        generation: i32,
        member: Arc<str>,
        request: RequestId,
        response: JoinGroupResponse,
    },
    /// Offsets were committed or removed.
    Offsets { offsets: Vec<(OffsetKey, Option<OffsetCommitRecord>)>, reply: Option<(RequestId, Response)> },
    /// Offsets that a transaction will commit.
    InTransaction {
        producer: ProducerIdAndEpoch,
        offsets: Vec<(OffsetKey, OffsetCommitRecord)>,
        reply: Option<(RequestId, Response)>,
    },
    /// Groups were removed.
    DeleteGroups { groups: Vec<Arc<str>>, reply: Option<(RequestId, Response)> },
}

impl WriteCompletion {
    /// The answer that waits for the write. A static member's join is answered through its member instead.
    pub(crate) fn into_reply(self) -> Option<(RequestId, Response)> {
        match self {
            WriteCompletion::Offsets { reply, .. }
            | WriteCompletion::InTransaction { reply, .. }
            | WriteCompletion::DeleteGroups { reply, .. } => reply,
            WriteCompletion::EmptyGroup
            | WriteCompletion::Assignment { .. }
            | WriteCompletion::StaticMember { .. } => None,
        }
    }
}

/// A write, and its result if it has ended.
#[derive(Debug)]
pub(crate) struct PendingWrite {
    pub(crate) write: WriteCompletion,
    pub(crate) result: Option<Result<(), ErrorCode>>,
    /// Fetches of offsets that came after it. A client that sends a commit and then a fetch, without waiting
    /// in between, gets what it committed.
    pub(crate) fetches: Vec<(RequestId, OffsetFetchRequest)>,
}

/// What the handlers of all groups share.
#[derive(Debug)]
pub(crate) struct GroupContext {
    pub(crate) config: CoordinatorConfig,
    pub(crate) now: Now,
    pub(crate) timers: TimerQueue,
    pub(crate) writes: BTreeMap<WriteToken, PendingWrite>,
    pub(crate) actions: Vec<Action>,
    /// Groups that have offsets of a topic, committed or not.
    pub(crate) groups_by_topic: BTreeMap<Arc<str>, BTreeSet<Arc<str>>>,
    /// What transactions will commit.
    pub(crate) transactional: TransactionalOffsets,
    next_token: WriteToken,
}

impl GroupContext {
    pub(crate) fn new(config: CoordinatorConfig) -> Self {
        Self {
            config,
            now: Now::default(),
            timers: TimerQueue::default(),
            writes: BTreeMap::new(),
            actions: Vec::new(),
            groups_by_topic: BTreeMap::new(),
            transactional: TransactionalOffsets::default(),
            next_token: WriteToken(0),
        }
    }

    /// Forgets everything except the settings and the tokens that were given out.
    pub(crate) fn clear(&mut self) {
        self.timers.clear();
        self.writes.clear();
        self.groups_by_topic.clear();
        self.transactional = TransactionalOffsets::default();
    }

    /// The monotonic time in `ms` milliseconds.
    pub(crate) fn after(&self, ms: u64) -> u64 {
        self.now.monotonic_ms.saturating_add(ms)
    }

    /// Checks that the node has room for what a request adds to a group, and reports it if not.
    pub(crate) fn admit(&mut self, group: &Arc<str>, growth: &[(Resource, usize)]) -> Result<(), ErrorCode> {
        self.config.limits.check(group, growth).map_err(|exceeded| {
            // Once for a request, however many of its partitions are rejected.
            if !matches!(self.actions.last(), Some(Action::LimitExceeded(_))) {
                self.actions.push(Action::LimitExceeded(exceeded));
            }
            LimitExceeded::ERROR
        })
    }

    // Answers.

    pub(crate) fn reply(&mut self, request: RequestId, response: Response) {
        self.actions.push(Action::Reply { request, response });
    }

    pub(crate) fn reply_join(&mut self, request: RequestId, response: JoinGroupResponse) {
        self.reply(request, Response::JoinGroup(response));
    }

    /// Refuses a join; `member_id` is what Kafka sends back with this error.
    pub(crate) fn reject_join(&mut self, request: RequestId, error: ErrorCode, member_id: Arc<str>) {
        self.reply_join(request, JoinGroupResponse::refusal(error, member_id));
    }

    pub(crate) fn reply_sync(&mut self, request: RequestId, response: SyncGroupResponse) {
        self.reply(request, Response::SyncGroup(response));
    }

    pub(crate) fn reject_sync(&mut self, request: RequestId, error: ErrorCode) {
        self.reply_sync(request, SyncGroupResponse::refusal(error));
    }

    pub(crate) fn reply_heartbeat(&mut self, request: RequestId, error: ErrorCode) {
        self.reply(request, Response::Heartbeat(HeartbeatResponse { error }));
    }

    // Writes.

    /// The token of the next write.
    pub(crate) fn next_token(&self) -> WriteToken {
        self.next_token
    }

    /// Writes records. `write` says what to do after that.
    pub(crate) fn persist(&mut self, records: Vec<Record>, write: WriteCompletion) -> WriteToken {
        let token = self.begin_write(write);
        self.actions.push(Action::Persist { token, records });
        token
    }

    /// Writes records that belong to a transaction.
    pub(crate) fn persist_in(
        &mut self,
        transaction: InTransaction,
        records: Vec<Record>,
        write: WriteCompletion,
    ) {
        let token = self.begin_write(write);
        self.actions.push(Action::PersistInTransaction { token, transaction, records });
    }

    fn begin_write(&mut self, write: WriteCompletion) -> WriteToken {
        let token = self.next_token;
        self.next_token = WriteToken(token.0 + 1);
        self.writes.insert(token, PendingWrite { write, result: None, fetches: Vec::new() });
        token
    }

    /// Writes a group's metadata.
    pub(crate) fn persist_group(
        &mut self,
        group: &Arc<str>,
        record: GroupMetadataRecord,
        write: WriteCompletion,
    ) -> WriteToken {
        self.persist(vec![Record::GroupMetadata { group: group.clone(), value: Some(record) }], write)
    }

    // Sessions.

    /// Restarts a member's session, which lasts `ms` milliseconds.
    pub(crate) fn start_session(&mut self, group: &Arc<str>, member: &mut Member, ms: u64) {
        member.session_deadline = self.after(ms);
        match member.session_timer {
            // A timer that fires too early is set again. So a heartbeat costs no work on the ordered
            // timers.
            Some(timer) if timer.deadline() <= member.session_deadline => {}
            timer => {
                self.timers.cancel(timer);
                self.set_session_timer(group, member);
            }
        }
    }

    /// A member sent a request, so it is alive.
    pub(crate) fn keep_session(&mut self, group: &Arc<str>, member: &mut Member) {
        self.start_session(group, member, member.session_timeout_ms);
    }

    pub(crate) fn set_session_timer(&mut self, group: &Arc<str>, member: &mut Member) {
        let timer = Timer::Session { group: group.clone(), member: member.id.clone() };
        member.session_timer = Some(self.timers.set(member.session_deadline, timer));
    }

    pub(crate) fn end_session(&mut self, member: &mut Member) {
        self.timers.cancel(member.session_timer.take());
    }

    // Offsets.

    /// Changes the entry of one partition in a group, and keeps [`Self::groups_by_topic`] up to date.
    pub(crate) fn update_offset(
        &mut self,
        group: &mut Group,
        key: &OffsetKey,
        change: impl FnOnce(&mut OffsetEntry),
    ) {
        // All groups share one copy of a topic's name.
        let (topic, is_indexed) = match self.groups_by_topic.get_key_value(&key.topic) {
            Some((topic, groups)) => (topic.clone(), groups.contains(&group.id)),
            None => (key.topic.clone(), false),
        };
        let exists = group.offsets.update(TopicPartition::new(topic, key.partition), change);
        if exists && !is_indexed {
            self.groups_by_topic.entry(key.topic.clone()).or_default().insert(group.id.clone());
        } else if !exists && group.offsets.of_topic(&key.topic).next().is_none() {
            self.unindex_topic(&key.topic, &group.id);
        }
    }

    pub(crate) fn unindex_topic(&mut self, topic: &str, group: &str) {
        if let Some(groups) = self.groups_by_topic.get_mut(topic) {
            groups.remove(group);
            if groups.is_empty() {
                self.groups_by_topic.remove(topic);
            }
        }
    }
}

impl OffsetKey {
    pub(crate) fn new(group: &Arc<str>, partition: &TopicPartition) -> Self {
        Self { group: group.clone(), topic: partition.topic.clone(), partition: partition.partition }
    }

    /// The record that sets the offset, or removes it.
    pub(crate) fn record(&self, value: Option<OffsetCommitRecord>) -> Record {
        Record::OffsetCommit {
            group: self.group.clone(),
            topic: self.topic.clone(),
            partition: self.partition,
            value,
        }
    }
}

/// The error for clients when the log refuses a write.
pub(crate) fn client_error(log_error: ErrorCode) -> ErrorCode {
    match log_error {
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::NotEnoughReplicas
        | ErrorCode::NotEnoughReplicasAfterAppend
        | ErrorCode::RequestTimedOut => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError => ErrorCode::NotCoordinator,
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge | ErrorCode::InvalidFetchSize => {
            ErrorCode::UnknownServerError
        }
        other => other,
    }
}
