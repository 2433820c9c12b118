//! The leader of a partition. Tracks the offsets that the in-sync replicas hold, and derives the high watermark from
//! them.

use chronik_base::{NodeId, debug_invariant, invariant};

use crate::acks::{AckQueue, AckTimeout};
use crate::member::FollowerTracker;
use crate::proposal_state::Proposals;
use crate::subscription::StreamId;

/// The initial state of a leader.
#[derive(Clone, Copy, Debug)]
pub struct LeaderStart<'a> {
    /// This node.
    pub node: NodeId,
    /// The leader epoch assigned by the quorum.
    pub epoch: i32,
    /// The partition epoch of that decision.
    pub partition_epoch: i32,
    /// All current and future replicas of the partition, including this node.
    pub replicas: &'a [NodeId],
    /// The in-sync replicas, including this node.
    pub isr: &'a [NodeId],
    /// This node's log end offset, which is the start offset of the leader epoch.
    pub log_end: i64,
    /// The offset up to which the log is flushed.
    pub flushed_end: i64,
    /// The last high watermark known to this node, or 0. Never above `log_end`.
    pub high_watermark: i64,
    /// The topic's `min.insync.replicas`.
    pub min_insync_replicas: usize,
    /// The replication factor, which caps `min.insync.replicas`. During a reassignment it is the smaller of
    /// the factors before and after it, as in the controller's rules for eligible leaders.
    pub replication_factor: usize,
    /// `replica.lag.time.max.ms`.
    pub lag_time_max_ms: u64,
    /// The monotonic clock, in milliseconds.
    pub now_ms: u64,
}

/// One partition's leader in one leader epoch. `T` identifies a waiter for an acknowledgement, for example a
/// produce request.
#[derive(Debug)]
pub struct Leader<T> {
    pub(crate) node: NodeId,
    pub(crate) epoch: i32,
    pub(crate) partition_epoch: i32,
    pub(crate) epoch_start: i64,
    /// When this node began to lead in this epoch.
    pub(crate) started_ms: u64,
    pub(crate) min_insync_replicas: usize,
    pub(crate) replication_factor: usize,
    pub(crate) lag_time_max_ms: u64,
    /// All replicas except this one.
    pub(crate) followers: Vec<FollowerTracker>,
    pub(crate) proposals: Proposals,
    /// The log end offset, including records that are not written yet.
    pub(crate) appended: i64,
    pub(crate) written: i64,
    pub(crate) flushed: i64,
    pub(crate) high_watermark: i64,
    pub(crate) on_write: AckQueue<T>,
    pub(crate) on_commit: AckQueue<T>,
}

/// The effect of an event on the high watermark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WatermarkProgress {
    /// The current high watermark.
    pub high_watermark: i64,
    /// True if the high watermark advanced.
    pub advanced: bool,
}

/// The outcome of a wait for `acks=all`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AckOutcome {
    /// The high watermark has reached the waiter's offset.
    Acknowledged,
    /// Too few replicas are in sync or connected to commit the records: `NOT_ENOUGH_REPLICAS_AFTER_APPEND`.
    NotEnoughReplicas,
}

/// A follower's subscription that the leader accepted with a stream.
#[derive(Clone, Copy, Debug)]
pub struct StreamStart {
    /// The follower.
    pub node: NodeId,
    /// The leader epoch in which the follower subscribed.
    pub epoch: i32,
    /// The stream id chosen by the follower.
    pub stream: StreamId,
    /// The offset up to which the follower's log is flushed. [`crate::respond_to_subscription`] has checked it against the
    /// leader's epochs.
    pub flushed_end: i64,
}

/// The reason the leader rejects a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LeaderError {
    /// The message is fenced because it has a different leader epoch.
    #[error(
        "leader epoch {found} does not match the current epoch {current}: wait for newer metadata and \
         subscribe again"
    )]
    Fenced {
        /// The epoch in the message.
        found: i32,
        /// The leader's epoch.
        current: i32,
    },
    /// Fewer replicas are in sync and present than `min.insync.replicas` requires.
    #[error("{in_sync} replicas are in sync, {present} of them connected; min.insync.replicas is {needed}")]
    NotEnoughReplicas {
        /// The number of in-sync replicas, including the leader.
        in_sync: usize,
        /// The number of in-sync replicas that are present: connected, or disconnected for less than
        /// [`crate::DISCONNECT_GRACE_MS`].
        present: usize,
        /// The setting, capped at the replication factor.
        needed: usize,
    },
    /// The sender is not a replica.
    #[error("node {0} is not a replica of the partition")]
    NotReplica(NodeId),
    /// The message belongs to a stream that has ended or never began.
    #[error("node {node} sent a message for stream {found}, but the current stream is {}", OptionalStreamId(*current))]
    StaleStream {
        /// The sender.
        node: NodeId,
        /// The stream in the message.
        found: StreamId,
        /// The current stream, if there is one.
        current: Option<StreamId>,
    },
}

struct OptionalStreamId(Option<StreamId>);

impl std::fmt::Display for OptionalStreamId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.0 {
            Some(stream) => stream.fmt(f),
            None => f.write_str("none"),
        }
    }
}

impl<T> Leader<T> {
    /// Creates the leader that the quorum elected, from `start`. If it is the only member of the ISR, everything that
    /// its log has flushed is committed immediately.
    pub fn new(start: LeaderStart<'_>) -> Self {
        let LeaderStart { node, now_ms, log_end, flushed_end, .. } = start;
        let followers = start
            .replicas
            .iter()
            .chain(start.isr.iter().filter(|id| !start.replicas.contains(id)))
            .filter(|&&id| id != node)
            .map(|&id| FollowerTracker::new(id, start.isr.contains(&id), now_ms))
            .collect();
        let mut leader = Self {
            node,
            epoch: start.epoch,
            partition_epoch: start.partition_epoch,
            epoch_start: log_end,
            started_ms: now_ms,
            min_insync_replicas: start.min_insync_replicas,
            replication_factor: start.replication_factor,
            lag_time_max_ms: start.lag_time_max_ms,
            followers,
            proposals: Proposals::default(),
            appended: log_end,
            written: log_end,
            flushed: flushed_end.min(log_end),
            high_watermark: start.high_watermark.min(log_end).max(0),
            on_write: AckQueue::default(),
            on_commit: AckQueue::default(),
        };
        leader.advance();
        leader
    }

    /// Returns this node's id.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// Returns the leader epoch.
    pub fn epoch(&self) -> i32 {
        self.epoch
    }

    /// Returns the partition epoch of the latest update received from the quorum.
    pub fn partition_epoch(&self) -> i32 {
        self.partition_epoch
    }

    /// Returns the log end offset at the start of this leader epoch.
    pub fn epoch_start(&self) -> i64 {
        self.epoch_start
    }

    /// Returns the high watermark. Everything below it is flushed on every in-sync replica, and consumers read no
    /// further.
    pub fn high_watermark(&self) -> i64 {
        self.high_watermark
    }

    /// Updates the topic's `min.insync.replicas`. Pending waits are affected at the next event.
    pub fn set_min_insync_replicas(&mut self, needed: usize) {
        self.min_insync_replicas = needed;
    }

    /// Returns `min.insync.replicas`, capped at the replication factor as in Kafka.
    fn effective_min_isr(&self) -> usize {
        self.min_insync_replicas.min(self.replication_factor)
    }

    /// Returns the ISR committed by the quorum: this node first, then the others in replica order.
    pub fn isr(&self) -> impl Iterator<Item = NodeId> {
        std::iter::once(self.node).chain(self.followers.iter().filter(|m| m.in_isr).map(|m| m.node))
    }

    /// Checks whether an `acks=all` append is allowed: at least `min.insync.replicas` replicas must be in sync and
    /// present. A producer is thus rejected immediately, even while the quorum that would shrink the ISR is down.
    ///
    /// # Errors
    /// [`LeaderError::NotEnoughReplicas`].
    pub fn check_in_sync(&self, now_ms: u64) -> Result<(), LeaderError> {
        let needed = self.effective_min_isr();
        if needed <= 1 {
            return Ok(());
        }
        let mut in_sync = 1;
        let mut present = 1;
        for member in self.followers.iter().filter(|member| member.in_isr) {
            in_sync += 1;
            present += usize::from(member.is_present(now_ms));
        }
        if in_sync < needed || present < needed {
            return Err(LeaderError::NotEnoughReplicas { in_sync, present, needed });
        }
        Ok(())
    }

    /// Returns true if the high watermark waits for `follower`: it is in the ISR, or in a proposed ISR that the quorum
    /// may still accept.
    pub fn waits_for(&self, follower: NodeId) -> bool {
        self.followers.iter().any(|member| member.node == follower && member.counts())
    }

    /// Returns true if the high watermark waits for a follower that is not present.
    pub fn lacks_follower(&self, now_ms: u64) -> bool {
        self.followers.iter().any(|member| member.counts() && !member.is_present(now_ms))
    }

    /// Returns true if the high watermark cannot advance, because it waits for an absent follower or the ISR is smaller
    /// than `min.insync.replicas`. In both cases, a replica that is not following this leader is eligible to replace
    /// it.
    pub fn is_stalled(&self, now_ms: u64) -> bool {
        self.lacks_follower(now_ms) || self.is_below_min()
    }

    /// Returns true if an ISR member is unreachable. Until the quorum has removed that member from the ISR, this leader
    /// cannot determine which of the two is isolated.
    pub fn has_unreachable_follower(&self, now_ms: u64) -> bool {
        self.followers.iter().any(|member| member.counts() && member.is_unreachable(now_ms))
    }

    /// Handles isolation from the quorum, which may have replaced this leader without its knowledge. Fails all waits
    /// for `acks=all` if an in-sync follower is missing. Waits for `acks=1` continue, because the leader's own write
    /// completes them shortly.
    pub fn on_isolated(&mut self, now_ms: u64, to: impl FnMut(T)) {
        if self.lacks_follower(now_ms) {
            self.on_commit.fail_all(to);
        }
    }

    /// Records that the leader's log has grown to `end_offset`, whether written or not, and starts the followers' lag
    /// timer. The `wait_for_*` methods call this; call it directly for `acks=0`.
    pub fn on_appended(&mut self, end_offset: i64, now_ms: u64) {
        if end_offset > self.appended {
            self.appended = end_offset;
            let lag_ms = self.lag_time_max_ms;
            self.followers.iter_mut().for_each(|member| member.update_targets(end_offset, now_ms, lag_ms));
        }
    }

    /// Queues `requester` until everything below `end_offset` is in the leader's log (`acks=1`). Returns `requester` if that is
    /// already the case.
    pub fn wait_for_write(
        &mut self,
        end_offset: i64,
        now_ms: u64,
        deadline_ms: u64,
        requester: T,
    ) -> Option<T> {
        self.on_appended(end_offset, now_ms);
        if end_offset <= self.written {
            return Some(requester);
        }
        self.on_write.push(end_offset, now_ms, deadline_ms, requester);
        None
    }

    /// Queues `requester` until the high watermark reaches `end_offset` (`acks=all`). Returns `requester` if that is already the
    /// case.
    #[inline]
    pub fn wait_for_commit(
        &mut self,
        end_offset: i64,
        now_ms: u64,
        deadline_ms: u64,
        requester: T,
    ) -> Option<T> {
        self.on_appended(end_offset, now_ms);
        if end_offset <= self.high_watermark {
            return Some(requester);
        }
        self.on_commit.push(end_offset, now_ms, deadline_ms, requester);
        None
    }

    /// Records that the leader's log is written up to `end_offset`.
    pub fn on_written(&mut self, end_offset: i64, to: impl FnMut(T)) {
        self.written = self.written.max(end_offset);
        self.appended = self.appended.max(end_offset);
        self.on_write.acknowledge(self.written, to);
    }

    /// Records that the leader's log is flushed up to `end_offset`.
    #[inline]
    pub fn on_flushed(&mut self, end_offset: i64, mut to: impl FnMut(T)) -> WatermarkProgress {
        self.flushed = self.flushed.max(end_offset);
        self.on_written(end_offset, &mut to);
        self.settle(to)
    }

    /// Records that a follower's subscription was accepted with a stream. The follower's log matches the leader's up to
    /// its flushed end.
    ///
    /// # Errors
    /// [`LeaderError::Fenced`], [`LeaderError::NotReplica`], and [`LeaderError::StaleStream`] if the node has since
    /// subscribed again.
    pub fn on_follower_subscribed(
        &mut self,
        start: StreamStart,
        now_ms: u64,
        to: impl FnMut(T),
    ) -> Result<WatermarkProgress, LeaderError> {
        self.check_epoch(start.epoch)?;
        let (log_end, lag_ms) = (self.appended, self.lag_time_max_ms);
        let member = self.member(start.node)?;
        if member.stream.is_some_and(|current| start.stream <= current) {
            let (found, current) = (start.stream, member.stream);
            return Err(LeaderError::StaleStream { node: start.node, found, current });
        }
        member.on_subscribed(start.stream, start.flushed_end, now_ms);
        member.update_targets(log_end, now_ms, lag_ms);
        Ok(self.settle(to))
    }

    /// Handles a follower's acknowledgement, in leader epoch `epoch` and on `stream`, that it has flushed everything
    /// below `end_offset`. Followers outside the ISR also acknowledge, which is how they rejoin it.
    ///
    /// # Errors
    /// [`LeaderError::Fenced`], [`LeaderError::NotReplica`], [`LeaderError::StaleStream`]. The state is unchanged on
    /// error.
    #[inline]
    pub fn on_follower_flushed(
        &mut self,
        follower: NodeId,
        epoch: i32,
        stream: StreamId,
        end_offset: i64,
        now_ms: u64,
        to: impl FnMut(T),
    ) -> Result<WatermarkProgress, LeaderError> {
        self.check_epoch(epoch)?;
        let (log_end, lag_ms) = (self.appended, self.lag_time_max_ms);
        let member = self.member(follower)?;
        if member.stream != Some(stream) {
            let current = member.stream;
            return Err(LeaderError::StaleStream { node: follower, found: stream, current });
        }
        member.on_flushed(end_offset, now_ms);
        member.update_targets(log_end, now_ms, lag_ms);
        Ok(self.settle(to))
    }

    /// Returns the lowest offset that some follower has yet to replicate, or `i64::MAX` without followers. Compaction
    /// retains tombstones from this offset on, even expired ones, because the follower may hold the values that they
    /// delete.
    pub fn copied_from(&mut self, now_ms: u64) -> i64 {
        let mut from = i64::MAX;
        for member in self.followers.iter_mut().filter(|member| member.gets_tombstones) {
            if member.is_copy_grace_expired(now_ms) {
                member.gets_tombstones = false;
            } else {
                from = from.min(member.flushed);
            }
        }
        from
    }

    /// Computes [`crate::LeaderLog::reset_below`] for a follower whose log ends at `log_end`. Tombstones below
    /// `forgotten_to` may have been removed. The follower may have missed them, unless it is in sync or they were
    /// retained for it.
    pub fn compute_reset_below(&self, follower: NodeId, log_end: i64, forgotten_to: i64) -> i64 {
        let has_seen_them = self.followers.iter().any(|member| {
            member.node == follower
                && (member.counts() || member.gets_tombstones && log_end >= member.flushed)
        });
        if has_seen_them { i64::MIN } else { forgotten_to }
    }

    /// Returns true if `follower` is a replica and `stream` is its active stream.
    pub fn is_followed(&self, follower: NodeId, stream: StreamId) -> bool {
        let mut members = self.followers.iter().filter(|member| member.node == follower);
        members.any(|member| member.is_up() && member.stream == Some(stream))
    }

    /// Handles the end of a follower's stream. Its flushed offset still counts, but it remains present only for
    /// [`crate::DISCONNECT_GRACE_MS`]. Ignored if the follower has a newer stream.
    pub fn on_follower_disconnected(&mut self, follower: NodeId, stream: StreamId, now_ms: u64) {
        if let Ok(member) = self.member(follower)
            && member.stream == Some(stream)
        {
            member.on_disconnected(now_ms);
        }
    }

    /// Records that a follower that never subscribed in this leader epoch has had no connection since `since_ms`. It
    /// counts as disconnected and so leaves the ISR early: `replica.lag.time.max.ms` applies only to connected
    /// followers.
    pub fn on_follower_unconnected(&mut self, follower: NodeId, since_ms: u64) {
        if let Ok(member) = self.member(follower) {
            member.on_unconnected(since_ms);
        }
    }

    /// Records that the follower's connection closed at `since_ms`, which ends all of its streams. This also applies to
    /// a stream that this leader had already ended, if the follower has not resubscribed since: no other event reports
    /// that disconnection.
    pub fn on_follower_closed(&mut self, follower: NodeId, since_ms: u64) {
        if let Ok(member) = self.member(follower) {
            member.on_disconnected(since_ms);
            member.on_unconnected(since_ms);
        }
    }

    /// Records that the follower's address refuses connections, which means its process is down. The next proposal
    /// removes it from the ISR.
    pub fn on_follower_refused(&mut self, follower: NodeId, now_ms: u64) {
        if let Ok(member) = self.member(follower) {
            member.on_refused(now_ms);
        }
    }

    /// Records that the follower cannot write the batches it receives, or declines to subscribe (`stream` is then an
    /// unused id). Waiting would not help, so the next proposal removes it from the ISR. It rejoins once it has
    /// resubscribed and caught up.
    pub fn on_follower_unable(&mut self, follower: NodeId, stream: StreamId, now_ms: u64) {
        if let Ok(member) = self.member(follower)
            && member.stream.is_none_or(|current| stream >= current)
        {
            member.on_unable(now_ms);
        }
    }

    /// Advances time, and fails waits for `acks=all` while too few replicas are present. Call this at
    /// [`Leader::next_tick_ms`] (an early call is harmless), then call [`Leader::propose`].
    pub fn tick(&mut self, now_ms: u64, to: impl FnMut(T, AckOutcome)) {
        let (log_end, lag_ms) = (self.appended, self.lag_time_max_ms);
        self.followers.iter_mut().for_each(|member| member.update_targets(log_end, now_ms, lag_ms));
        self.settle_or_fail(now_ms, to);
    }

    /// Returns when to call [`Leader::tick`] if no other event occurs: when a follower must leave the ISR, a wait can
    /// no longer be met, or a proposal must be retried. Returns `None` if nothing is due before the next event.
    pub fn next_tick_ms(&self) -> Option<u64> {
        let mut next: Option<u64> = None;
        let mut at = |due: Option<u64>| {
            if let Some(due) = due {
                next = Some(next.map_or(due, |next: u64| next.min(due)));
            }
        };
        let waits = !self.on_commit.is_empty() && self.effective_min_isr() > 1;
        for member in self.followers.iter().filter(|member| member.in_isr) {
            if waits {
                at(member.absent_at());
            }
            if let Some(due) = self.out_of_sync_at(member) {
                at(self.proposals.not_before(due));
            }
        }
        if self.wants_to_grow() || self.wants_to_settle() {
            at(self.proposals.not_before(0));
        }
        next
    }

    /// Times out all waits for `acks=1` and `acks=all` that are past their deadline.
    pub fn expire(&mut self, now_ms: u64, mut to: impl FnMut(AckTimeout<T>)) {
        self.on_write.expire(now_ms, &mut to);
        self.on_commit.expire(now_ms, &mut to);
    }

    /// Fails all waits, because nothing more will be acknowledged in this epoch.
    pub fn fail_all(&mut self, mut to: impl FnMut(T)) {
        self.on_write.fail_all(&mut to);
        self.on_commit.fail_all(&mut to);
    }

    /// Fails the waits for records at `end_offset` and above, which were truncated. Waits for earlier records continue.
    pub fn fail_above(&mut self, end_offset: i64, mut to: impl FnMut(T)) {
        self.on_write.fail_above(end_offset, &mut to);
        self.on_commit.fail_above(end_offset, &mut to);
    }

    /// Records that the log was truncated to `end_offset` because a write failed. Flushed records are never truncated.
    /// If any of the removed records was sent to a follower, this leader must give up its epoch: two different records
    /// must never have the same epoch and offset.
    pub fn on_truncated(&mut self, end_offset: i64) {
        self.written = self.written.min(end_offset.max(self.flushed));
        self.appended = self.appended.min(end_offset.max(self.flushed));
        let log_end = self.appended;
        // The records may have been queued before the election. The high watermark and the followers must reach this offset.
        self.epoch_start = self.epoch_start.min(log_end);
        self.followers.iter_mut().for_each(|member| member.on_truncated(log_end));
        invariant(self.flushed <= self.written, "a failed write removes no fsynced record");
    }

    /// Returns the offset after the last append that has not been reported as failed.
    pub fn appended_end(&self) -> i64 {
        self.appended
    }

    /// Returns true if the partition has other replicas.
    pub fn has_followers(&self) -> bool {
        !self.followers.is_empty()
    }

    /// Returns true if any request is waiting.
    pub fn has_waiters(&self) -> bool {
        !self.on_write.is_empty() || !self.on_commit.is_empty()
    }

    /// Returns true if a produce request is waiting for a commit. Followers then fsync immediately instead of waiting
    /// for `flush.ms`.
    pub fn wants_flush(&self) -> bool {
        !self.on_commit.is_empty()
    }

    pub(crate) fn check_epoch(&self, epoch: i32) -> Result<(), LeaderError> {
        if epoch != self.epoch {
            return Err(LeaderError::Fenced { found: epoch, current: self.epoch });
        }
        Ok(())
    }

    pub(crate) fn out_of_sync_at(&self, member: &FollowerTracker) -> Option<u64> {
        member.out_of_sync_at(self.appended, self.high_watermark, self.lag_time_max_ms)
    }

    fn member(&mut self, node: NodeId) -> Result<&mut FollowerTracker, LeaderError> {
        self.followers.iter_mut().find(|member| member.node == node).ok_or(LeaderError::NotReplica(node))
    }

    #[inline]
    fn settle(&mut self, to: impl FnMut(T)) -> WatermarkProgress {
        let advanced = self.advance();
        self.on_commit.acknowledge(self.high_watermark, to);
        invariant(self.flushed <= self.written, "a leader's fsynced records are written");
        invariant(self.written <= self.appended, "a leader's written records are appended");
        debug_invariant(|| self.on_write.is_above(self.written), "no request waits for a written record");
        debug_invariant(
            || self.on_commit.is_above(self.high_watermark),
            "no request waits for a committed record",
        );
        WatermarkProgress { high_watermark: self.high_watermark, advanced }
    }

    pub(crate) fn settle_or_fail(
        &mut self,
        now_ms: u64,
        mut to: impl FnMut(T, AckOutcome),
    ) -> WatermarkProgress {
        let progress = self.settle(|requester| to(requester, AckOutcome::Acknowledged));
        if !self.on_commit.is_empty() && self.check_in_sync(now_ms).is_err() {
            self.on_commit.fail_all(|requester| to(requester, AckOutcome::NotEnoughReplicas));
        }
        progress
    }

    /// Returns true while the quorum's ISR is too small to commit anything (KIP-966).
    pub(crate) fn is_below_min(&self) -> bool {
        let needed = self.effective_min_isr();
        needed > 1 && 1 + self.followers.iter().filter(|member| member.in_isr).count() < needed
    }

    fn advance(&mut self) -> bool {
        let mut everywhere = self.flushed;
        for member in self.followers.iter().filter(|member| member.counts()) {
            everywhere = everywhere.min(member.flushed);
        }
        // The high watermark never decreases: a replica catches up to it before joining the ISR.
        if everywhere <= self.high_watermark || self.is_below_min() {
            return false;
        }
        invariant(everywhere <= self.appended, "the high watermark is within the log");
        self.high_watermark = everywhere;
        true
    }
}
