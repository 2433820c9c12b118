//! The leader of a partition. It knows what the in-sync replicas hold, and derives the high watermark from
//! that.

use chronik_base::NodeId;

use crate::acks::{AckQueue, AckTimeout};
use crate::member::Member;
use crate::proposal::Proposals;
use crate::subscription::StreamId;

/// The state that a leader begins with.
#[derive(Clone, Copy, Debug)]
pub struct LeaderStart<'a> {
    /// This node.
    pub node: NodeId,
    /// The leader epoch that the quorum gave.
    pub epoch: i32,
    /// The partition epoch of that decision.
    pub partition_epoch: i32,
    /// All nodes that hold the partition or will hold it, including this one.
    pub replicas: &'a [NodeId],
    /// The in-sync replicas, including this node.
    pub isr: &'a [NodeId],
    /// Where this node's log ends: the start offset of the leader epoch.
    pub log_end: i64,
    /// How far the log is flushed.
    pub flushed_end: i64,
    /// The high watermark that this node knew before; 0 if none. Never above `log_end`.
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
    pub(crate) min_insync_replicas: usize,
    pub(crate) replication_factor: usize,
    pub(crate) lag_time_max_ms: u64,
    /// All replicas but this one.
    pub(crate) followers: Vec<Member>,
    pub(crate) proposals: Proposals,
    /// The log's end, including records that are not written yet.
    pub(crate) appended: i64,
    pub(crate) written: i64,
    pub(crate) flushed: i64,
    pub(crate) high_watermark: i64,
    pub(crate) on_write: AckQueue<T>,
    pub(crate) on_commit: AckQueue<T>,
}

/// What an event changed in the partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The high watermark now.
    pub high_watermark: i64,
    /// True if it moved.
    pub advanced: bool,
}

/// How a wait for `acks=all` ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Settled {
    /// The high watermark has reached its offset.
    Acknowledged,
    /// Too few replicas are in sync or connected to commit it: `NOT_ENOUGH_REPLICAS_AFTER_APPEND`.
    NotEnoughReplicas,
}

/// A follower's subscription that was answered with a stream.
#[derive(Clone, Copy, Debug)]
pub struct StreamStart {
    /// The follower.
    pub node: NodeId,
    /// The leader epoch that it subscribed in.
    pub epoch: i32,
    /// The stream, as the follower named it.
    pub stream: StreamId,
    /// How far its log is flushed. [`crate::answer_subscription`] has checked it against the leader's epochs.
    pub flushed_end: i64,
}

/// Why the leader does not accept a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LeaderError {
    /// It is of another leader epoch: fenced.
    #[error(
        "leader epoch {found} is not the current one, {current}: wait for newer metadata and subscribe again"
    )]
    Fenced {
        /// The epoch that was given.
        found: i32,
        /// The leader's.
        current: i32,
    },
    /// Fewer replicas are in sync and present than `min.insync.replicas` requires.
    #[error("{in_sync} replicas are in sync, {present} of them connected; min.insync.replicas is {needed}")]
    NotEnoughReplicas {
        /// How many are in sync, including the leader.
        in_sync: usize,
        /// How many of them are present: connected, or disconnected for less than
        /// [`crate::DISCONNECT_GRACE_MS`].
        present: usize,
        /// The setting, capped at the replication factor.
        needed: usize,
    },
    /// The sender is not a replica.
    #[error("node {0} is not a replica of the partition")]
    NotReplica(NodeId),
    /// The message belongs to a stream that has ended or never began.
    #[error("node {node} speaks of stream {found}, the current one is {}", Current(*current))]
    StaleStream {
        /// The sender.
        node: NodeId,
        /// The stream in the message.
        found: StreamId,
        /// The current stream, if there is one.
        current: Option<StreamId>,
    },
}

struct Current(Option<StreamId>);

impl std::fmt::Display for Current {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.0 {
            Some(stream) => stream.fmt(f),
            None => f.write_str("none"),
        }
    }
}

impl<T> Leader<T> {
    /// The leader that the quorum made with `start`. If it is alone in its ISR, everything that its log has
    /// flushed is committed at once.
    pub fn new(start: LeaderStart<'_>) -> Self {
        let LeaderStart { node, now_ms, log_end, flushed_end, .. } = start;
        let followers = start
            .replicas
            .iter()
            .chain(start.isr.iter().filter(|id| !start.replicas.contains(id)))
            .filter(|&&id| id != node)
            .map(|&id| Member::new(id, start.isr.contains(&id), now_ms))
            .collect();
        let mut leader = Self {
            node,
            epoch: start.epoch,
            partition_epoch: start.partition_epoch,
            epoch_start: log_end,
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

    /// This node.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// The leader epoch.
    pub fn epoch(&self) -> i32 {
        self.epoch
    }

    /// The partition epoch of the last decision of the quorum that arrived.
    pub fn partition_epoch(&self) -> i32 {
        self.partition_epoch
    }

    /// Where the log ended when this leader began.
    pub fn epoch_start(&self) -> i64 {
        self.epoch_start
    }

    /// Everything below this offset is flushed on every in-sync replica. Consumers read no further.
    pub fn high_watermark(&self) -> i64 {
        self.high_watermark
    }

    /// The topic's `min.insync.replicas` changed. Waits feel it with the next event.
    pub fn set_min_insync_replicas(&mut self, needed: usize) {
        self.min_insync_replicas = needed;
    }

    /// `min.insync.replicas`, capped at the replication factor as in Kafka.
    fn effective_min_isr(&self) -> usize {
        self.min_insync_replicas.min(self.replication_factor)
    }

    /// `replica.lag.time.max.ms` changed.
    pub fn set_lag_time_max_ms(&mut self, ms: u64) {
        self.lag_time_max_ms = ms;
    }

    /// The in-sync replicas that the quorum decided on: this node first, then the others in the order of the
    /// replicas.
    pub fn isr(&self) -> impl Iterator<Item = NodeId> {
        std::iter::once(self.node).chain(self.followers.iter().filter(|m| m.in_isr).map(|m| m.node))
    }

    /// Checks whether `acks=all` may be appended now: at least `min.insync.replicas` replicas must be in sync
    /// and present. So a producer is refused at once, even while the quorum that would shrink the ISR is
    /// down.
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

    /// Whether the high watermark waits for `follower`: it is in sync, or a proposal that the quorum may still
    /// accept has it in sync.
    pub fn waits_for(&self, follower: NodeId) -> bool {
        self.followers.iter().any(|member| member.node == follower && member.counts())
    }

    /// Whether the high watermark waits for a follower that is not present.
    pub fn lacks_follower(&self, now_ms: u64) -> bool {
        self.followers.iter().any(|member| member.counts() && !member.is_present(now_ms))
    }

    /// Whether the high watermark can't advance: it waits for an absent follower, or the ISR is smaller than
    /// `min.insync.replicas`. In both cases a replica that is not following this leader is eligible to replace it.
    pub fn is_stalled(&self, now_ms: u64) -> bool {
        self.lacks_follower(now_ms) || self.is_below_min()
    }

    /// Whether a member of the ISR is unreachable. Until the quorum has removed it from the ISR, this leader
    /// can't tell which of the two is isolated.
    pub fn has_unreachable_follower(&self, now_ms: u64) -> bool {
        self.followers.iter().any(|member| member.counts() && member.is_unreachable(now_ms))
    }

    /// The quorum may have replaced this leader without its knowledge. Ends all waits for `acks=all` if an
    /// in-sync follower is missing. Waits for `acks=1` go on: the leader's own write ends them in a moment.
    pub fn on_cut_off(&mut self, now_ms: u64, to: impl FnMut(T)) {
        if self.lacks_follower(now_ms) {
            self.on_commit.fail_all(to);
        }
    }

    /// The leader's own log has grown to `end_offset`, written or not. Starts the followers' lag timer. The
    /// `wait_for_*` methods call this; call it yourself for `acks=0`.
    pub fn on_appended(&mut self, end_offset: i64, now_ms: u64) {
        if end_offset > self.appended {
            self.appended = end_offset;
            let lag_ms = self.lag_time_max_ms;
            self.followers.iter_mut().for_each(|member| member.look(end_offset, now_ms, lag_ms));
        }
    }

    /// Lets `who` wait until everything below `end_offset` is in the leader's log (`acks=1`). Gives `who`
    /// back if it already is.
    pub fn wait_for_write(&mut self, end_offset: i64, now_ms: u64, deadline_ms: u64, who: T) -> Option<T> {
        self.on_appended(end_offset, now_ms);
        if end_offset <= self.written {
            return Some(who);
        }
        self.on_write.push(end_offset, now_ms, deadline_ms, who);
        None
    }

    /// Lets `who` wait until the high watermark reaches `end_offset` (`acks=all`). Gives `who` back if it
    /// already has.
    #[inline]
    pub fn wait_for_commit(&mut self, end_offset: i64, now_ms: u64, deadline_ms: u64, who: T) -> Option<T> {
        self.on_appended(end_offset, now_ms);
        if end_offset <= self.high_watermark {
            return Some(who);
        }
        self.on_commit.push(end_offset, now_ms, deadline_ms, who);
        None
    }

    /// The leader's own log is written up to `end_offset`.
    pub fn on_written(&mut self, end_offset: i64, to: impl FnMut(T)) {
        self.written = self.written.max(end_offset);
        self.appended = self.appended.max(end_offset);
        self.on_write.acknowledge(self.written, to);
    }

    /// The leader's own log is flushed up to `end_offset`.
    #[inline]
    pub fn on_flushed(&mut self, end_offset: i64, mut to: impl FnMut(T)) -> Progress {
        self.flushed = self.flushed.max(end_offset);
        self.on_written(end_offset, &mut to);
        self.settle(to)
    }

    /// A follower's subscription was answered with a stream. The follower's log equals the leader's up to its
    /// flushed end.
    ///
    /// # Errors
    /// [`LeaderError::Fenced`], [`LeaderError::NotReplica`], and [`LeaderError::StaleStream`] if the node has
    /// subscribed again since.
    pub fn on_follower_subscribed(
        &mut self,
        start: StreamStart,
        now_ms: u64,
        to: impl FnMut(T),
    ) -> Result<Progress, LeaderError> {
        self.check_epoch(start.epoch)?;
        let (log_end, lag_ms) = (self.appended, self.lag_time_max_ms);
        let member = self.member(start.node)?;
        if member.stream.is_some_and(|current| start.stream <= current) {
            let (found, current) = (start.stream, member.stream);
            return Err(LeaderError::StaleStream { node: start.node, found, current });
        }
        member.on_subscribed(start.stream, start.flushed_end, now_ms);
        member.look(log_end, now_ms, lag_ms);
        Ok(self.settle(to))
    }

    /// A follower has flushed everything below `end_offset`. It says so in leader epoch `epoch`, for its
    /// stream `stream`. Followers outside the ISR report too: that is how they get back into it.
    ///
    /// # Errors
    /// [`LeaderError::Fenced`], [`LeaderError::NotReplica`], [`LeaderError::StaleStream`]. Nothing changes
    /// then.
    #[inline]
    pub fn on_follower_flushed(
        &mut self,
        follower: NodeId,
        epoch: i32,
        stream: StreamId,
        end_offset: i64,
        now_ms: u64,
        to: impl FnMut(T),
    ) -> Result<Progress, LeaderError> {
        self.check_epoch(epoch)?;
        let (log_end, lag_ms) = (self.appended, self.lag_time_max_ms);
        let member = self.member(follower)?;
        if member.stream != Some(stream) {
            let current = member.stream;
            return Err(LeaderError::StaleStream { node: follower, found: stream, current });
        }
        member.on_flushed(end_offset, now_ms);
        member.look(log_end, now_ms, lag_ms);
        Ok(self.settle(to))
    }

    /// The lowest offset that some follower still has to copy; `i64::MAX` without followers. Compaction keeps
    /// tombstones from this offset on, even expired ones: the follower may hold the values that they delete.
    pub fn copied_from(&mut self, now_ms: u64) -> i64 {
        let mut from = i64::MAX;
        for member in self.followers.iter_mut().filter(|member| member.gets_tombstones) {
            if member.is_given_up(now_ms) {
                member.gets_tombstones = false;
            } else {
                from = from.min(member.flushed);
            }
        }
        from
    }

    /// Computes [`crate::LeaderLog::anew_below`] for a follower whose log ends at `log_end`. Tombstones below
    /// `forgotten_to` may be gone. The follower may have missed them, unless it is in sync or they were kept
    /// for it.
    pub fn begins_anew_below(&self, follower: NodeId, log_end: i64, forgotten_to: i64) -> i64 {
        let has_seen_them = self.followers.iter().any(|member| {
            member.node == follower
                && (member.counts() || member.gets_tombstones && log_end >= member.flushed)
        });
        if has_seen_them { i64::MIN } else { forgotten_to }
    }

    /// Whether `follower` is a replica that follows `stream`, which has not ended.
    pub fn is_followed(&self, follower: NodeId, stream: StreamId) -> bool {
        let mut members = self.followers.iter().filter(|member| member.node == follower);
        members.any(|member| member.is_up() && member.stream == Some(stream))
    }

    /// The follower's stream ended. What it has flushed still counts. It stays present only for
    /// [`crate::DISCONNECT_GRACE_MS`]. Ignored if the follower has a newer stream.
    pub fn on_follower_disconnected(&mut self, follower: NodeId, stream: StreamId, now_ms: u64) {
        if let Ok(member) = self.member(follower)
            && member.stream == Some(stream)
        {
            member.on_disconnected(now_ms);
        }
    }

    /// A follower that never subscribed in this leader epoch has had no connection since `since_ms`. It
    /// counts as disconnected, so it leaves the ISR early: `replica.lag.time.max.ms` is for followers that
    /// are connected.
    pub fn on_follower_unconnected(&mut self, follower: NodeId, since_ms: u64) {
        if let Ok(member) = self.member(follower) {
            member.on_unconnected(since_ms);
        }
    }

    /// The follower's connection ended at `since_ms`, and every stream with it. That is so also for one that this
    /// leader had ended already, if the follower has not subscribed again since: nobody else tells of its end.
    pub fn on_follower_closed(&mut self, follower: NodeId, since_ms: u64) {
        if let Ok(member) = self.member(follower) {
            member.on_disconnected(since_ms);
            member.on_unconnected(since_ms);
        }
    }

    /// The follower's address refuses connections, so its process is gone. The next proposal removes it from
    /// the ISR.
    pub fn on_follower_refused(&mut self, follower: NodeId, now_ms: u64) {
        if let Ok(member) = self.member(follower) {
            member.on_refused(now_ms);
        }
    }

    /// The follower can't write what it is sent, or it refuses to subscribe (`stream` is then a name that it
    /// has not used). Waiting won't help, so the next proposal removes it from the ISR. It comes back once it
    /// has subscribed again and caught up.
    pub fn on_follower_unable(&mut self, follower: NodeId, stream: StreamId, now_ms: u64) {
        if let Ok(member) = self.member(follower)
            && member.stream.is_none_or(|current| stream >= current)
        {
            member.on_unable(now_ms);
        }
    }

    /// Time has passed. Ends waits for `acks=all` while too few replicas are present. Call this at
    /// [`Leader::next_tick_ms`]; an early call does no harm. Call [`Leader::propose`] afterwards.
    pub fn tick(&mut self, now_ms: u64, to: impl FnMut(T, Settled)) {
        let (log_end, lag_ms) = (self.appended, self.lag_time_max_ms);
        self.followers.iter_mut().for_each(|member| member.look(log_end, now_ms, lag_ms));
        self.settle_or_fail(now_ms, to);
    }

    /// When to call [`Leader::tick`] if nothing else happens: a follower has to leave the ISR, a wait can't
    /// be met, or a proposal has to be repeated. `None` if nothing is due before the next event.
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

    /// Ends all waits that are past their deadline, for `acks=1` and `acks=all`.
    pub fn expire(&mut self, now_ms: u64, mut to: impl FnMut(AckTimeout<T>)) {
        self.on_write.expire(now_ms, &mut to);
        self.on_commit.expire(now_ms, &mut to);
    }

    /// Ends all waits: nothing more will be acknowledged in this epoch.
    pub fn fail_all(&mut self, mut to: impl FnMut(T)) {
        self.on_write.fail_all(&mut to);
        self.on_commit.fail_all(&mut to);
    }

    /// Records at `end_offset` and above were taken back. Ends the waits for them; waits for records below go
    /// on.
    pub fn fail_above(&mut self, end_offset: i64, mut to: impl FnMut(T)) {
        self.on_write.fail_above(end_offset, &mut to);
        self.on_commit.fail_above(end_offset, &mut to);
    }

    /// The log was cut back to `end_offset` because a write failed. Flushed records are never cut. If any of
    /// the removed records was sent to a follower, this leader must give up its epoch: two different records
    /// must never have the same epoch and offset.
    pub fn on_cut(&mut self, end_offset: i64) {
        self.written = self.written.min(end_offset.max(self.flushed));
        self.appended = self.appended.min(end_offset.max(self.flushed));
        let log_end = self.appended;
        self.followers.iter_mut().for_each(|member| member.on_cut(log_end));
    }

    /// Whether there are other replicas.
    pub fn has_followers(&self) -> bool {
        !self.followers.is_empty()
    }

    /// Whether anybody waits.
    pub fn has_waiters(&self) -> bool {
        !self.on_write.is_empty() || !self.on_commit.is_empty()
    }

    /// Whether a produce request waits for a commit. Followers then flush at once instead of waiting for
    /// `flush.ms`.
    pub fn wants_flush(&self) -> bool {
        !self.on_commit.is_empty()
    }

    pub(crate) fn check_epoch(&self, epoch: i32) -> Result<(), LeaderError> {
        if epoch != self.epoch {
            return Err(LeaderError::Fenced { found: epoch, current: self.epoch });
        }
        Ok(())
    }

    pub(crate) fn out_of_sync_at(&self, member: &Member) -> Option<u64> {
        member.out_of_sync_at(self.appended, self.high_watermark, self.lag_time_max_ms)
    }

    fn member(&mut self, node: NodeId) -> Result<&mut Member, LeaderError> {
        self.followers.iter_mut().find(|member| member.node == node).ok_or(LeaderError::NotReplica(node))
    }

    #[inline]
    fn settle(&mut self, to: impl FnMut(T)) -> Progress {
        let advanced = self.advance();
        self.on_commit.acknowledge(self.high_watermark, to);
        Progress { high_watermark: self.high_watermark, advanced }
    }

    pub(crate) fn settle_or_fail(&mut self, now_ms: u64, mut to: impl FnMut(T, Settled)) -> Progress {
        let progress = self.settle(|who| to(who, Settled::Acknowledged));
        if !self.on_commit.is_empty() && self.check_in_sync(now_ms).is_err() {
            self.on_commit.fail_all(|who| to(who, Settled::NotEnoughReplicas));
        }
        progress
    }

    /// True while the ISR that the quorum decided on is too small to commit anything (KIP-966).
    fn is_below_min(&self) -> bool {
        let needed = self.effective_min_isr();
        needed > 1 && 1 + self.followers.iter().filter(|member| member.in_isr).count() < needed
    }

    fn advance(&mut self) -> bool {
        let mut everywhere = self.flushed;
        for member in self.followers.iter().filter(|member| member.counts()) {
            everywhere = everywhere.min(member.flushed);
        }
        // It never goes back: a member that joins the ISR has caught up to it first.
        if everywhere <= self.high_watermark || self.is_below_min() {
            return false;
        }
        self.high_watermark = everywhere;
        true
    }
}
