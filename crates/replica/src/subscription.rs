//! Reconciles a follower's log with the leader's, using leader epochs (KIP-101, KIP-279) and never the high watermark.

use chronik_base::NodeId;

/// Identifies one stream to one follower of one partition. A node's later stream always compares greater than an
/// earlier one, even across restarts, because each registration increases the broker epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId {
    /// The follower's broker epoch.
    pub broker_epoch: i64,
    /// Incremented by the follower's process for each subscription.
    pub number: u64,
}

impl std::fmt::Display for StreamId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.broker_epoch, self.number)
    }
}

/// A follower's request for a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SubscriptionRequest {
    /// The leader epoch known to the follower.
    pub epoch: i32,
    /// The stream id, which the response, batches and acknowledgements carry.
    pub stream: StreamId,
    /// The follower's log end offset, which is the next offset it needs.
    pub log_end: i64,
    /// The offset up to which the follower's log is flushed; at most `log_end`.
    pub flushed_end: i64,
    /// The leader epoch of the last batch in the follower's log; -1 if the log is empty.
    pub last_epoch: i32,
}

/// The leader's response to a subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubscriptionResponse {
    /// The logs match. The leader streams batches from the follower's log end.
    Stream {
        /// The leader's high watermark.
        high_watermark: i64,
        /// The first offset of the leader's log.
        log_start: i64,
    },
    /// The logs have diverged. Carries the largest epoch in the leader's log that is not above the follower's last
    /// epoch, and its end offset.
    Diverged {
        /// That epoch; -1 if all epochs in the leader's log are later.
        epoch: i32,
        /// The end offset of that epoch.
        end_offset: i64,
        /// The first offset of the leader's log.
        log_start: i64,
    },
    /// The follower's log ends before the leader's starts, or may hold records that have since been deleted. The
    /// follower must restart at `log_start`.
    Reset {
        /// The first offset of the leader's log.
        log_start: i64,
    },
    /// The subscription is rejected.
    Refused(SubscriptionRefusal),
}

/// The reason a subscription is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SubscriptionRefusal {
    /// The follower's leader epoch is stale. It must wait for newer metadata.
    #[error("leader epoch {found} is stale, the current epoch is {current}: wait for newer metadata")]
    StaleEpoch {
        /// The follower's epoch.
        found: i32,
        /// The leader's epoch.
        current: i32,
    },
    /// The follower knows a later leader epoch. This leader was either replaced, or re-elected without knowing it yet.
    #[error("leader epoch {found} is newer than {current}, the latest epoch known to this leader: retry")]
    NewerEpoch {
        /// The follower's epoch.
        found: i32,
        /// The leader's epoch.
        current: i32,
    },
    /// The receiving node is not the partition's leader.
    #[error("the node is not the partition's leader: wait for newer metadata")]
    NotLeader,
    /// According to the leader's metadata, the sender is not a replica, or a different process is.
    #[error("node {0} is not a replica of the partition according to this leader's metadata: retry")]
    NotReplica(NodeId),
}

/// The leader epoch history of a log. Both sides of a subscription need it.
pub trait EpochLog {
    /// Returns the log start offset.
    fn log_start(&self) -> i64;
    /// Returns the offset after the last record.
    fn log_end(&self) -> i64;
    /// Returns the largest leader epoch in the log that is not above `epoch`, and the offset at which the next epoch
    /// starts (the log end for the last epoch). Returns `None` if all of the log's epochs are later.
    fn end_of_epoch(&self, epoch: i32) -> Option<(i32, i64)>;
}

/// The leader's log, for [`respond_to_subscription`].
#[derive(Clone, Copy, Debug)]
pub struct LeaderLog<'a, L: ?Sized> {
    /// The leader epoch.
    pub epoch: i32,
    /// The high watermark to include in the response.
    pub high_watermark: i64,
    /// A follower whose log ends below this offset may hold deleted records whose tombstones have been removed. See
    /// [`crate::Leader::compute_reset_below`].
    pub reset_below: i64,
    /// The offset at which a new replica must start: that of the first batch, which may be below the log start offset.
    pub first_offset: i64,
    /// The log.
    pub log: &'a L,
}

/// Computes the leader's response to the subscription `request`. After [`SubscriptionResponse::Stream`], call
/// [`crate::Leader::on_follower_subscribed`], which also checks that the node is a replica, and send batches from
/// `request.log_end` on.
pub fn respond_to_subscription<L: EpochLog + ?Sized>(
    request: &SubscriptionRequest,
    leader: LeaderLog<'_, L>,
) -> SubscriptionResponse {
    let (found, current) = (request.epoch, leader.epoch);
    if found < current {
        return SubscriptionResponse::Refused(SubscriptionRefusal::StaleEpoch { found, current });
    }
    if found > current {
        return SubscriptionResponse::Refused(SubscriptionRefusal::NewerEpoch { found, current });
    }
    let log = leader.log;
    let (log_start, log_end) = (leader.first_offset.min(log.log_start()), log.log_end());
    // A follower log that ends where the leader's starts has no records to keep.
    let stream = match request.log_end > log_start && request.log_end < leader.reset_below {
        true => SubscriptionResponse::Reset { log_start },
        false => SubscriptionResponse::Stream { high_watermark: leader.high_watermark, log_start },
    };
    // A log that was reset to the log start offset cannot append the batch that has this offset in its middle.
    let ends_in_batch = log_start < request.log_end && request.log_end == log.log_start();
    if request.log_end < log_start || ends_in_batch {
        return SubscriptionResponse::Reset { log_start };
    }
    if request.last_epoch < 0 {
        // An empty log cannot diverge, but it may have been reset to an offset beyond this leader's log end.
        return if request.log_end <= log_end { stream } else { SubscriptionResponse::Reset { log_start } };
    }
    match log.end_of_epoch(request.last_epoch) {
        Some((epoch, end_offset)) if epoch == request.last_epoch && request.log_end <= end_offset => stream,
        Some((epoch, end_offset)) => SubscriptionResponse::Diverged { epoch, end_offset, log_start },
        // All of the leader's records from those epochs are below its log start, so the logs share nothing.
        None if request.log_end == log_start => stream,
        None => SubscriptionResponse::Diverged { epoch: -1, end_offset: log_start, log_start },
    }
}
