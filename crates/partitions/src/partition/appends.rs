//! The life of an append: accepted or rejected, written, fsynced, and then acknowledged by followers or failed.

use bytes::Bytes;
use chronik_base::{ErrorCode, NodeId, Timestamp};
use chronik_log::{
    AppendError, BatchOrigin, LogAppendInfo, PrincipalLookup, ProducedBatch, TransactionMarker,
    VerificationGuard,
};
use chronik_replica::{Ack, AckOutcome, AckTimeout, Leader, LeaderError, StreamId, WaitingOn};

use super::follower_feed::AttachedFeed;
use super::role::{ReplicaRole, RoleState};
use super::state::Partition;
use super::tiers::WriteSource;
use crate::delayed::produce::ProduceWaiter;
use crate::delayed::wakers::Wakers;

/// The largest record batch that fits into a frame between nodes: 127 MiB.
pub(crate) const REPLICATED_BATCH_BYTES_MAX: usize = chronik_peer::PAYLOAD_BYTES_MAX - (1 << 20);

/// When a produce request gets its response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Acks {
    /// Never.
    None,
    /// Once the leader has written the batch.
    Leader,
    /// Once every in-sync replica has fsynced the batch.
    All,
}

impl Acks {
    /// Parses the `acks` field. Other values are `INVALID_REQUIRED_ACKS`.
    #[inline]
    pub fn from_wire(acks: i16) -> Option<Self> {
        match acks {
            0 => Some(Acks::None),
            1 => Some(Acks::Leader),
            -1 => Some(Acks::All),
            _ => None,
        }
    }
}

/// The clock readings for one append.
#[derive(Clone, Copy, Debug)]
pub struct AppendTime {
    /// Wall-clock time, for record timestamps.
    pub wall_ms: Timestamp,
    /// Monotonic time, for timeouts.
    pub now_ms: u64,
    /// When an `acks=all` wait times out, on the monotonic clock.
    pub(crate) deadline_ms: u64,
    /// Whether this node has lost contact with a majority of the voters, which may have elected new leaders. An append
    /// that lacks a follower may then never be acknowledged here.
    pub is_isolated: bool,
}

/// What is known about the sender of a batch.
#[derive(Clone, Copy, Default)]
pub struct BatchSender<'a> {
    /// The append is rejected unless this node leads in this epoch.
    pub leader_epoch: Option<i32>,
    /// A transaction's first batch in the partition needs one from [`Partition::begin_verification`].
    pub guard: Option<VerificationGuard>,
    /// A producer id that is new to the partition counts for this principal.
    pub principal: Option<PrincipalLookup<'a>>,
}

/// The conditions of a leader's append.
#[derive(Clone, Copy)]
pub(crate) struct AppendTerms {
    /// The write source that the partition must have.
    pub(crate) source: WriteSource,
    /// The epoch in which this node must lead, or `None` for any.
    pub(crate) leader_epoch: Option<i32>,
    pub(crate) acks: Acks,
}

impl AppendTerms {
    const COORDINATOR: Self = Self { source: WriteSource::Producers, leader_epoch: None, acks: Acks::All };
}

/// What an append's waiter waits for.
pub(crate) enum AwaitedEnd {
    /// New records, up to this offset.
    Appended(i64),
    /// Records that were already in the log. No new frame makes the followers fsync them, so a request must.
    Repeated(i64),
    Nothing,
}

impl AwaitedEnd {
    fn after(appended: &LogAppendInfo) -> Self {
        let end = appended.last_offset + 1;
        if appended.duplicate { Self::Repeated(end) } else { Self::Appended(end) }
    }
}

/// The reason for rejecting an append.
#[derive(Debug, thiserror::Error)]
pub enum PartitionAppendError {
    /// Another node leads the partition, or this node leads it in another epoch.
    #[error("this node does not lead the partition")]
    NotLeader,
    /// Too few replicas are in sync for `acks=all`.
    #[error(transparent)]
    Leader(#[from] LeaderError),
    /// The batch, of this many bytes, could never reach the followers.
    #[error(
        "record batch of {0} bytes exceeds the limit of {REPLICATED_BATCH_BYTES_MAX} for a replicated \
         partition, regardless of max.message.bytes; send smaller batches"
    )]
    TooLargeToReplicate(usize),
    /// The partition's write source is a bucket.
    #[error("this topic is read-only in this read replica: write to the cluster that this one follows")]
    ReadOnly,
    /// The partition's write source is a cluster link.
    #[error(
        "this topic is a read-only mirror of a cluster link: write to the link's source, or promote the topic \
         with `chronik link promote`"
    )]
    Mirrored,
    /// The partition accepts writes once its promotion is complete.
    #[error("this mirror topic is being promoted: retry")]
    Sealing,
    /// The log rejected the batch.
    #[error(transparent)]
    Log(#[from] AppendError),
}

impl PartitionAppendError {
    /// Returns the error code for the producer.
    pub fn error_code(&self) -> ErrorCode {
        match self {
            PartitionAppendError::Leader(LeaderError::NotEnoughReplicas { .. }) => {
                ErrorCode::NotEnoughReplicas
            }
            PartitionAppendError::Leader(_) | PartitionAppendError::NotLeader => {
                ErrorCode::NotLeaderOrFollower
            }
            PartitionAppendError::TooLargeToReplicate(_) => ErrorCode::MessageTooLarge,
            PartitionAppendError::ReadOnly | PartitionAppendError::Mirrored => {
                ErrorCode::InvalidTopicException
            }
            // Every client retries this one, and knows that nothing was written.
            PartitionAppendError::Sealing => ErrorCode::NotEnoughReplicas,
            PartitionAppendError::Log(error) => error.error_code(),
        }
    }
}

/// The effect of an fsync of the log.
#[derive(Debug)]
pub(crate) enum Flushed {
    Nothing,
    /// The high watermark advanced.
    Advanced,
    /// An acknowledgement must be sent to the leader.
    Follower {
        leader: NodeId,
        ack: Ack,
    },
}

/// The follow-up work after a partition's tick.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Ticked {
    /// Whether the partition needs another tick.
    pub(crate) again: bool,
    /// Whether the partition has followers, whose state may require an ISR change.
    pub(crate) is_replicated: bool,
    /// Whether a new log start offset may be queued.
    pub(crate) needs_write: bool,
}

/// Maps the result of an `acks=all` wait to the producer's error code.
pub(crate) fn code_of(settled: AckOutcome) -> ErrorCode {
    match settled {
        AckOutcome::Acknowledged => ErrorCode::None,
        AckOutcome::NotEnoughReplicas => ErrorCode::NotEnoughReplicasAfterAppend,
    }
}

impl Partition {
    /// See [`chronik_log::PartitionLog::note_rejected`].
    pub fn note_rejected(&self, batch: &Bytes, code: ErrorCode, wall_ms: Timestamp) {
        self.log.note_rejected(batch, code, wall_ms);
    }

    /// Releases a guard of [`Partition::begin_verification`] that no batch will use.
    pub fn cancel_verification(&self, producer_id: i64, producer_epoch: i16, guard: VerificationGuard) {
        self.log.cancel_verification(producer_id, producer_epoch, guard);
    }

    /// Appends a validated batch. `waiter` is settled once the acknowledgement that `acks` requires has arrived, or with
    /// the error if the append is rejected.
    pub fn append(
        &self,
        batch: Bytes,
        acks: Acks,
        sender: BatchSender<'_>,
        waiter: ProduceWaiter,
        time: AppendTime,
    ) -> Result<LogAppendInfo, PartitionAppendError> {
        let terms = AppendTerms { source: WriteSource::Producers, leader_epoch: sender.leader_epoch, acks };
        self.append_with(batch, terms, waiter, time, |leader, batch| {
            let (leader_epoch, principal) = (leader.epoch(), sender.principal.unwrap_or(&|| None));
            let produced =
                ProducedBatch { leader_epoch, now_ms: time.wall_ms, guard: sender.guard, principal };
            let mut appended = self.log.append(batch, BatchOrigin::Producer(produced))?;
            appended.log_start_offset = self.log_start_with(appended.log_start_offset);
            Ok((appended, AwaitedEnd::after(&appended)))
        })
    }

    /// Appends a validated batch if the log ends at `offset`, and returns whether it did. `waiter` is settled once every
    /// in-sync replica has reached the resulting log end.
    pub fn append_at(
        &self,
        offset: i64,
        batch: Bytes,
        waiter: ProduceWaiter,
        time: AppendTime,
    ) -> Result<bool, PartitionAppendError> {
        self.append_with(batch, AppendTerms::COORDINATOR, waiter, time, |leader, batch| {
            // The role's lock excludes all other leader appends.
            let end = self.log.log_end_offset();
            if end != offset {
                return Ok((false, AwaitedEnd::Repeated(end)));
            }
            let appended = self.log.append(batch, BatchOrigin::producer(leader.epoch(), time.wall_ms))?;
            Ok((true, AwaitedEnd::after(&appended)))
        })
    }

    /// See [`chronik_log::PartitionLog::begin_verification`]. The role's lock keeps the guard from being left in a log
    /// that is being replaced.
    pub fn begin_verification(
        &self,
        producer_id: i64,
        producer_epoch: i16,
        sequence: i32,
        version: i16,
    ) -> Option<VerificationGuard> {
        let _role = self.role.lock();
        self.log.begin_verification(producer_id, producer_epoch, sequence, version)
    }

    /// Appends a transaction marker. `waiter` is settled once the marker is durable on every in-sync replica, even if it
    /// was already in the log.
    pub fn append_marker(
        &self,
        marker: &TransactionMarker,
        waiter: ProduceWaiter,
        time: AppendTime,
    ) -> Result<Option<LogAppendInfo>, PartitionAppendError> {
        let source = self.write_source();
        if source == WriteSource::Link && self.may_be_deposed(time.now_ms) {
            // The topic may have been promoted under another leader.
            waiter.settle_now(ErrorCode::NotLeaderOrFollower);
            return Err(PartitionAppendError::NotLeader);
        }
        if matches!(source, WriteSource::Bucket | WriteSource::Link) {
            // It has rejected all of the transaction's records.
            waiter.settle_now(ErrorCode::None);
            return Ok(None);
        }
        self.append_with(Bytes::new(), AppendTerms::COORDINATOR, waiter, time, |leader, _| {
            let appended = self.log.append_marker(marker, leader.epoch(), time.wall_ms)?;
            let end = self.log.log_end_offset();
            Ok((
                appended,
                if appended.is_some() { AwaitedEnd::Appended(end) } else { AwaitedEnd::Repeated(end) },
            ))
        })
    }

    /// Returns whether missing followers prevent this node from advancing the high watermark. If it is also isolated
    /// from the quorum, another node may lead the partition by now.
    pub fn is_stalled(&self, now_ms: u64) -> bool {
        match &self.role.lock().role {
            ReplicaRole::Leader(leader) => leader.is_stalled(now_ms),
            _ => true,
        }
    }

    /// Returns whether this node is not the leader, or cannot reach a follower that could be elected instead.
    pub fn may_be_deposed(&self, now_ms: u64) -> bool {
        match &self.role.lock().role {
            ReplicaRole::Leader(leader) => leader.has_unreachable_follower(now_ms),
            _ => true,
        }
    }

    /// Runs every append of a leader: admits it, lets `write` change the log, and queues `waiter`. `batch` is a
    /// producer's, or empty.
    pub(crate) fn append_with<T>(
        &self,
        batch: Bytes,
        terms: AppendTerms,
        waiter: ProduceWaiter,
        time: AppendTime,
        write: impl FnOnce(&Leader<ProduceWaiter>, Bytes) -> Result<(T, AwaitedEnd), AppendError>,
    ) -> Result<T, PartitionAppendError> {
        // Write completions take the same lock, so an append is never acknowledged or failed before its waiter is
        // queued.
        let mut state = self.lock_for_log();
        let admitted = self.admit(&mut state, terms, time);
        self.log.expect_fsync(terms.acks == Acks::All);
        let written = match admitted {
            Ok(leader) if batch.len() > REPLICATED_BATCH_BYTES_MAX && leader.has_followers() => {
                Err(PartitionAppendError::TooLargeToReplicate(batch.len()))
            }
            Ok(leader) => write(leader, batch).map(|written| (leader, written)).map_err(Into::into),
            Err(error) => {
                self.log.note_rejected(&batch, error.error_code(), time.wall_ms);
                Err(error)
            }
        };
        let (leader, (result, awaited)) = match written {
            Ok(written) => written,
            Err(error) => {
                waiter.settle_now(error.error_code());
                return Err(error);
            }
        };
        let (AwaitedEnd::Appended(end) | AwaitedEnd::Repeated(end)) = awaited else {
            waiter.settle_now(ErrorCode::None);
            return Ok(result);
        };
        let timed = if terms.acks == Acks::All { waiter.timed() } else { None };
        let at_once = match terms.acks {
            Acks::None => {
                leader.on_appended(end, time.now_ms);
                Some(waiter)
            }
            // As in Kafka, the timeout applies only to followers. The write completes or fails shortly, and a timeout
            // would make the producer resend the records.
            Acks::Leader => leader.wait_for_write(end, time.now_ms, u64::MAX, waiter),
            Acks::All => leader.wait_for_commit(end, time.now_ms, time.deadline_ms, waiter),
        };
        match at_once {
            Some(waiter) => waiter.settle_now(ErrorCode::None),
            None if terms.acks == Acks::All => {
                if let Some(wait) = timed {
                    state.timed.push(end, wait);
                }
                self.publish(&state.role);
                drop(state);
                if matches!(awaited, AwaitedEnd::Repeated(_)) {
                    self.request_follower_flush();
                }
            }
            None => {}
        }
        Ok(result)
    }

    /// Returns the leader if it may append on these terms.
    #[inline]
    fn admit<'a>(
        &self,
        state: &'a mut RoleState,
        terms: AppendTerms,
        time: AppendTime,
    ) -> Result<&'a mut Leader<ProduceWaiter>, PartitionAppendError> {
        let leader = self.leader_for(state, terms.source, terms.leader_epoch)?;
        // This includes `acks=1`: the record would be truncated when this node learns of its successor.
        if time.is_isolated && leader.is_stalled(time.now_ms) {
            return Err(PartitionAppendError::NotLeader);
        }
        // A link has its own rule, and a promotion's markers need none.
        if terms.acks == Acks::All && terms.source == WriteSource::Producers {
            leader.check_in_sync(time.now_ms)?;
        }
        Ok(leader)
    }

    /// Returns the leader, unless the write source or the leader epoch is another one.
    #[inline]
    pub(crate) fn leader_for<'a>(
        &self,
        state: &'a mut RoleState,
        source: WriteSource,
        epoch: Option<i32>,
    ) -> Result<&'a mut Leader<ProduceWaiter>, PartitionAppendError> {
        match (self.write_source(), &mut state.role) {
            (actual, _) if actual != source => Err(match actual {
                WriteSource::Link => PartitionAppendError::Mirrored,
                WriteSource::Sealing => PartitionAppendError::Sealing,
                WriteSource::Bucket | WriteSource::Producers => PartitionAppendError::ReadOnly,
            }),
            // A link decides what to write from the log's end, which is about to change.
            _ if state.is_truncating && source != WriteSource::Producers => {
                Err(PartitionAppendError::NotLeader)
            }
            (_, ReplicaRole::Leader(leader)) if epoch.is_none_or(|epoch| epoch == leader.epoch()) => {
                Ok(leader)
            }
            _ => Err(PartitionAppendError::NotLeader),
        }
    }

    /// Handles the log being written up to `end`.
    pub(crate) fn on_written(&self, end: i64, wakers: &mut Wakers) {
        {
            let mut state = self.role.lock();
            state.timed.on_written(end);
            let ReplicaRole::Leader(leader) = &mut state.role else { return };
            leader.on_written(end, |waiter| wakers.add(waiter.settle(ErrorCode::None)));
        }
        let key = self.key();
        for AttachedFeed { feed, is_awaited } in self.feeds.read().iter() {
            feed.mark_pending(key, *is_awaited);
        }
    }

    /// Handles the log being fsynced up to `end`.
    pub(crate) fn on_flushed(&self, end: i64, wakers: &mut Wakers) -> Flushed {
        let (flushed, advanced) = self.change(wakers, |state, wakers| {
            state.timed.on_flushed(end);
            match &mut state.role {
                ReplicaRole::Leader(leader) => {
                    leader.on_flushed(end, |waiter| wakers.add(waiter.settle(ErrorCode::None)));
                    Flushed::Nothing
                }
                ReplicaRole::Follower(follower) => match follower.on_flushed(end) {
                    Some(ack) => Flushed::Follower { leader: follower.leader(), ack },
                    None => Flushed::Nothing,
                },
                ReplicaRole::None => Flushed::Nothing,
            }
        });
        if advanced { Flushed::Advanced } else { flushed }
    }

    /// Handles an acknowledgement from a follower that is in sync or about to be. Returns whether the high watermark
    /// advanced.
    pub(crate) fn on_ack(
        &self,
        follower: NodeId,
        ack: &Ack,
        now_ms: u64,
        wakers: &mut Wakers,
    ) -> Result<bool, LeaderError> {
        let (taken, advanced) = self.change(wakers, |state, wakers| {
            let ReplicaRole::Leader(leader) = &mut state.role else { return Ok(()) };
            let (epoch, stream, end) = (ack.epoch, ack.stream, ack.flushed_end);
            let acknowledged = |waiter: ProduceWaiter| wakers.add(waiter.settle(ErrorCode::None));
            leader.on_follower_flushed(follower, epoch, stream, end, now_ms, acknowledged).map(|_| ())
        });
        taken.map(|()| advanced)
    }

    /// Handles the failure of appends from offset `from` on. A follower needs its leader to resend those records, so
    /// its stream ends: returns the leader and the stream.
    pub(crate) fn on_failed(&self, from: i64, wakers: &mut Wakers) -> Option<(NodeId, StreamId)> {
        let (over, _) = self.change(wakers, |state, wakers| {
            state.timed.clear();
            match &mut state.role {
                ReplicaRole::Leader(leader) => {
                    leader.on_truncated(from);
                    // Fail only these: producers interpret the error as "not persisted" and resend the records under a
                    // new epoch.
                    leader.fail_above(from, |waiter| wakers.add(waiter.settle(ErrorCode::KafkaStorageError)));
                    None
                }
                ReplicaRole::Follower(follower) => {
                    let over = follower.stream().map(|stream| (follower.leader(), stream));
                    follower.on_disconnected();
                    over
                }
                ReplicaRole::None => None,
            }
        });
        over
    }

    /// Handles the deletion of the partition or of its local replica. All waiters fail with `error`.
    pub(crate) fn on_deleted(&self, error: ErrorCode, wakers: &mut Wakers) {
        self.change(wakers, |state, wakers| {
            if let ReplicaRole::Leader(leader) = &mut state.role {
                leader.fail_all(|waiter| wakers.add(waiter.settle(error)));
            }
            state.role = ReplicaRole::None;
            self.retain_feeds(|_| None);
            // A truncation may be in progress, and the role that was deferred for it is obsolete.
            state.next = None;
            state.timed.clear();
        });
        self.watchers.fire(wakers);
    }

    /// Fails the requests that wait for a stalled disk. Their records may still be written, as after any timeout.
    pub(crate) fn on_stalled(&self, wakers: &mut Wakers) {
        self.change(wakers, |state, wakers| {
            if let ReplicaRole::Leader(leader) = &mut state.role {
                leader.fail_all(|waiter| wakers.add(waiter.settle(ErrorCode::RequestTimedOut)));
            }
            state.timed.clear();
        });
    }

    /// Fails requests that timed out or can no longer be acknowledged. With `is_isolated`, requests that lack a follower
    /// are redirected to find another leader.
    pub(crate) fn tick(
        &self,
        now_ms: u64,
        is_isolated: bool,
        wakers: &mut Wakers,
        mut on_timeout: impl FnMut(i64, u64, Option<WaitingOn>),
    ) -> Ticked {
        let (ticked, _) = self.change(wakers, |state, wakers| {
            let (mut waits_for_table, mut source_start) = (false, None);
            if let Some(link) = state.following_link() {
                waits_for_table = link.wait_for_table(self.table_hold(), now_ms, self.log.size());
                source_start =
                    Some(self.deletable_start(link)).filter(|start| *start > self.log.log_start_offset());
            }
            let ReplicaRole::Leader(leader) = &mut state.role else { return Ticked::default() };
            let is_start_pending =
                source_start.is_some_and(|start| self.apply_source_start(start)) || waits_for_table;
            let waiting_on = leader.waiting_on(now_ms);
            leader.expire(now_ms, |AckTimeout { requester, last_offset, waited_ms }| {
                on_timeout(last_offset, waited_ms, waiting_on);
                wakers.add(requester.settle(ErrorCode::RequestTimedOut));
            });
            // A config change may be all that the high watermark was waiting for.
            leader.tick(now_ms, |waiter, settled| wakers.add(waiter.settle(code_of(settled))));
            if is_isolated {
                leader
                    .on_isolated(now_ms, |waiter| wakers.add(waiter.settle(ErrorCode::NotLeaderOrFollower)));
            }
            Ticked {
                again: is_start_pending || leader.has_waiters() || leader.next_tick_ms().is_some(),
                is_replicated: leader.has_followers(),
                needs_write: source_start.is_some(),
            }
        });
        ticked
    }
}
