//! State shared by the handlers of all groups: the time, timers, in-flight writes and the resulting actions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ErrorCode;

use crate::config::CoordinatorConfig;
use crate::correlation::{RequestId, WriteToken};
use crate::deletion_mark_key::DeletionMark;
use crate::event::Action;
use crate::group_offsets::OffsetKey;
use crate::limits::{Charge, CoordinatorResource, LimitExceeded, RequestSource, UsageAccount};
use crate::now::Now;
use crate::open_transactions::TransactionalOffsets;
use crate::records::{GroupMetadataRecord, GroupRecord, OffsetCommitRecord};
use crate::request::{OffsetFetchRequest, TransactionalWrite};
use crate::response::{GroupResponse, HeartbeatResponse, JoinGroupResponse, SyncGroupResponse};
use crate::timers::TimerQueue;
use crate::transactions::ProducerIdAndEpoch;
use crate::view::{MetadataView, NoTopics};

/// Each mark counts as one offset towards the node's limits.
pub(crate) type DeletionMarks = BTreeMap<DeletionMark, Charge>;

/// The work to do when a write's records are durable in the log, or when the write has failed.
#[derive(Debug)]
pub(crate) enum WriteCompletion {
    /// The group became empty. No request is waiting.
    EmptyGroup { group: Arc<str> },
    /// Records of a consumer, share or Streams group. The group holds the waiting responses.
    Membership { group: Arc<str> },
    /// The leader's assignment for each member of a generation.
    Assignment { group: Arc<str>, generation: i32, assignment: BTreeMap<Arc<str>, Bytes> },
    /// A static member rejoined with a new member id and is waiting for the response.
    StaticMember {
        group: Arc<str>,
        generation: i32,
        member: Arc<str>,
        request: RequestId,
        response: JoinGroupResponse,
    },
    /// Offsets were committed or deleted.
    Offsets {
        offsets: Vec<(OffsetKey, Option<OffsetCommitRecord>)>,
        reply: Option<(RequestId, GroupResponse)>,
    },
    /// Offsets that a transaction will commit.
    InTransaction {
        producer: ProducerIdAndEpoch,
        offsets: Vec<(OffsetKey, OffsetCommitRecord)>,
        reply: Option<(RequestId, GroupResponse)>,
    },
    /// Groups were deleted.
    DeleteGroups { groups: Vec<Arc<str>>, reply: Option<(RequestId, GroupResponse)> },
}

impl WriteCompletion {
    /// Returns the response that is waiting for the write. A static member's JoinGroup response is sent through the
    /// member instead.
    pub(crate) fn into_reply(self) -> Option<(RequestId, GroupResponse)> {
        match self {
            WriteCompletion::Offsets { reply, .. }
            | WriteCompletion::InTransaction { reply, .. }
            | WriteCompletion::DeleteGroups { reply, .. } => reply,
            WriteCompletion::EmptyGroup { .. }
            | WriteCompletion::Membership { .. }
            | WriteCompletion::Assignment { .. }
            | WriteCompletion::StaticMember { .. } => None,
        }
    }
}

/// An in-flight write, and its result once it has completed.
#[derive(Debug)]
pub(crate) struct PendingWrite {
    pub(crate) write: WriteCompletion,
    pub(crate) result: Option<Result<(), ErrorCode>>,
    /// OffsetFetch requests that arrived after the write. A client that pipelines a commit and a fetch reads its own
    /// commit.
    pub(crate) fetches: Vec<(RequestId, OffsetFetchRequest)>,
}

/// State shared by the handlers of all groups.
#[derive(Debug)]
pub(crate) struct GroupContext {
    pub(crate) config: CoordinatorConfig,
    pub(crate) now: Now,
    /// The sender of the request that is being handled.
    pub(crate) source: RequestSource,
    pub(crate) metadata: Arc<dyn MetadataView>,
    /// Counts the changes of `metadata`, from 1. A group compares it with the last one that it saw.
    pub(crate) metadata_number: u64,
    /// Counts the assignments of all groups.
    pub(crate) job_count: u64,
    pub(crate) timers: TimerQueue,
    pub(crate) writes: BTreeMap<WriteToken, PendingWrite>,
    pub(crate) actions: Vec<Action>,
    /// For each topic, the groups that have offsets for it, committed or not.
    pub(crate) groups_by_topic: BTreeMap<Arc<str>, BTreeSet<Arc<str>>>,
    /// The pending offsets of open transactions.
    pub(crate) transactional: TransactionalOffsets,
    pub(crate) deletion_marks: DeletionMarks,
    next_token: WriteToken,
}

impl GroupContext {
    pub(crate) fn new(config: CoordinatorConfig) -> Self {
        Self {
            config,
            now: Now::default(),
            source: RequestSource::Node,
            metadata: Arc::new(NoTopics),
            metadata_number: 1,
            job_count: 0,
            timers: TimerQueue::default(),
            writes: BTreeMap::new(),
            actions: Vec::new(),
            groups_by_topic: BTreeMap::new(),
            transactional: TransactionalOffsets::default(),
            deletion_marks: DeletionMarks::new(),
            next_token: WriteToken(0),
        }
    }

    /// Resets everything except the settings and the write token counter.
    pub(crate) fn clear(&mut self) {
        self.timers.clear();
        self.writes.clear();
        self.groups_by_topic.clear();
        self.deletion_marks.clear();
        self.transactional = TransactionalOffsets::default();
    }

    /// Returns the monotonic time `ms` milliseconds from now.
    pub(crate) fn after(&self, ms: u64) -> u64 {
        self.now.monotonic_ms.saturating_add(ms)
    }

    /// Checks that the state a request adds to a group fits the limits, and reports the violation if not.
    pub(crate) fn admit(
        &mut self,
        group: &Arc<str>,
        account: &UsageAccount,
        growth: &[(CoordinatorResource, usize)],
    ) -> Result<(), ErrorCode> {
        account.admit(group, &self.source, growth).map_err(|exceeded| {
            // Report once per request, however many of its partitions are rejected.
            if !matches!(self.actions.last(), Some(Action::LimitExceeded(_))) {
                self.actions.push(Action::LimitExceeded(exceeded));
            }
            LimitExceeded::ERROR
        })
    }

    // Responses.

    pub(crate) fn reply(&mut self, request: RequestId, response: GroupResponse) {
        self.actions.push(Action::Reply { request, response });
    }

    pub(crate) fn reply_join(&mut self, request: RequestId, response: JoinGroupResponse) {
        self.reply(request, GroupResponse::JoinGroup(response));
    }

    /// Rejects a JoinGroup request. `member_id` is the id that Kafka returns with this error.
    pub(crate) fn reject_join(&mut self, request: RequestId, error: ErrorCode, member_id: Arc<str>) {
        self.reply_join(request, JoinGroupResponse::refusal(error, member_id));
    }

    pub(crate) fn reply_sync(&mut self, request: RequestId, response: SyncGroupResponse) {
        self.reply(request, GroupResponse::SyncGroup(response));
    }

    pub(crate) fn reject_sync(&mut self, request: RequestId, error: ErrorCode) {
        self.reply_sync(request, SyncGroupResponse::refusal(error));
    }

    pub(crate) fn reply_heartbeat(&mut self, request: RequestId, error: ErrorCode) {
        self.reply(request, GroupResponse::Heartbeat(HeartbeatResponse { error }));
    }

    // Writes.

    /// Returns the token of the next write.
    pub(crate) fn next_token(&self) -> WriteToken {
        self.next_token
    }

    /// Writes records. `write` describes what to do on completion.
    pub(crate) fn persist(&mut self, records: Vec<GroupRecord>, write: WriteCompletion) -> WriteToken {
        let token = self.begin_write(write);
        self.actions.push(Action::Persist { token, records });
        token
    }

    /// Writes records that belong to a transaction.
    pub(crate) fn persist_in(
        &mut self,
        transaction: TransactionalWrite,
        records: Vec<GroupRecord>,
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
        self.persist(vec![GroupRecord::GroupMetadata { group: group.clone(), value: Some(record) }], write)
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
