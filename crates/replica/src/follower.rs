//! The follower of a partition: subscribing, receiving batches and acknowledging them.

use chronik_base::{NodeId, invariant};

use crate::subscription::{
    EpochLog, StreamId, SubscriptionRefusal, SubscriptionRequest, SubscriptionResponse,
};

/// The state of a follower's replication stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FollowerState {
    /// The follower has no stream and must subscribe.
    Idle,
    /// The follower has requested a stream.
    Subscribing,
    /// The follower is receiving a stream.
    Streaming,
}

/// The action to take on the follower's log after the leader's subscription response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FollowerAction {
    /// Durably truncate the log to this offset, then subscribe again.
    TruncateTo(i64),
    /// Durably delete the whole log, restart it at this offset, then subscribe again.
    ResetTo(i64),
    /// The leader streams batches from the follower's log end. Send the acknowledgement from [`Follower::ack`], if any.
    Stream,
    /// The subscription was rejected. Retry later, or after newer metadata arrives.
    Refused(SubscriptionRefusal),
}

/// The reason a follower rejects a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FollowerError {
    /// The message has a different leader epoch.
    #[error(
        "leader epoch {found} does not match the current epoch {current}: the sender is no longer the \
         leader, or newer metadata has not arrived yet"
    )]
    Fenced {
        /// The epoch in the message.
        found: i32,
        /// The follower's epoch.
        current: i32,
    },
    /// The message belongs to a stream that this follower abandoned or never requested, and must be ignored.
    #[error("stream {found} is not the current stream")]
    StaleStream {
        /// The stream in the message.
        found: StreamId,
    },
    /// Batches were skipped or duplicated. The follower must subscribe again.
    #[error("received offset {found} but expected {expected}: subscribe again")]
    Gap {
        /// The first offset in the message.
        found: i64,
        /// The offset that the log needs next.
        expected: i64,
    },
}

/// Batches received from the leader. If `end_offset` equals `base_offset`, the message has no batches and only updates
/// the high watermark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Append {
    /// The leader epoch of the sender.
    pub epoch: i32,
    /// The stream.
    pub stream: StreamId,
    /// The first offset.
    pub base_offset: i64,
    /// The offset after the last one.
    pub end_offset: i64,
    /// The leader's high watermark.
    pub high_watermark: i64,
    /// The first offset of the leader's log. Records below may be deleted.
    pub log_start: i64,
}

impl Append {
    /// Returns true if these batches were committed without this follower and more committed batches follow. No request
    /// then waits for the follower to fsync them. An in-sync replica never receives batches that are already committed.
    pub fn is_history(&self) -> bool {
        self.end_offset < self.high_watermark
    }
}

/// An acknowledgement for the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ack {
    /// The leader epoch.
    pub epoch: i32,
    /// The stream.
    pub stream: StreamId,
    /// Everything below this offset is flushed.
    pub flushed_end: i64,
}

/// One partition's follower in one leader epoch.
#[derive(Debug)]
pub struct Follower {
    leader: NodeId,
    epoch: i32,
    /// The leader's high watermark, which may be ahead of this log.
    leaders_high_watermark: i64,
    log_end: i64,
    flushed: i64,
    /// The flushed end offset last reported to the leader.
    acked: i64,
    leader_log_start: i64,
    state: FollowerState,
    stream: Option<StreamId>,
}

impl Follower {
    /// Creates a follower of `leader` in leader epoch `epoch`, with the last high watermark known to this node.
    pub fn new(leader: NodeId, epoch: i32, high_watermark: i64, log_end: i64) -> Self {
        Self {
            leader,
            epoch,
            leaders_high_watermark: high_watermark,
            log_end,
            flushed: 0,
            acked: 0,
            leader_log_start: 0,
            state: FollowerState::Idle,
            stream: None,
        }
    }

    /// Returns the leader's node id.
    pub fn leader(&self) -> NodeId {
        self.leader
    }

    /// Returns the leader epoch.
    pub fn epoch(&self) -> i32 {
        self.epoch
    }

    /// Returns the state of the stream.
    pub fn state(&self) -> FollowerState {
        self.state
    }

    /// Returns the requested or active stream.
    pub fn stream(&self) -> Option<StreamId> {
        self.stream
    }

    /// Returns the known high watermark, capped at this log's end.
    pub fn high_watermark(&self) -> i64 {
        self.leaders_high_watermark.min(self.log_end)
    }

    /// Returns the leader's log start offset, once it is known.
    pub fn leader_log_start(&self) -> i64 {
        self.leader_log_start
    }

    /// Returns the log end offset as tracked by this follower, which is the next offset that it accepts.
    pub fn log_end(&self) -> i64 {
        self.log_end
    }

    /// Requests a stream from the end of the log. `stream` must be an id that was never used before. From now on, all
    /// messages of earlier streams are rejected.
    pub fn subscribe(
        &mut self,
        stream: StreamId,
        log: &(impl EpochLog + ?Sized),
        flushed_end: i64,
    ) -> SubscriptionRequest {
        let log_end = log.log_end();
        self.log_end = log_end;
        // Truncated records are not committed in this log, even when it grows past that offset again.
        self.leaders_high_watermark = self.leaders_high_watermark.min(log_end);
        self.flushed = flushed_end.min(log_end);
        self.acked = self.flushed;
        self.state = FollowerState::Subscribing;
        self.stream = Some(stream);
        SubscriptionRequest {
            epoch: self.epoch,
            stream,
            log_end,
            flushed_end: self.acked,
            last_epoch: log.end_of_epoch(i32::MAX).map_or(-1, |(epoch, _)| epoch),
        }
    }

    /// Handles a broken connection to the leader, or an append that the log rejected. The follower must subscribe
    /// again.
    pub fn on_disconnected(&mut self) {
        self.state = FollowerState::Idle;
        self.stream = None;
    }

    /// Handles the leader's response to the subscription for `stream`.
    ///
    /// # Errors
    /// [`FollowerError::StaleStream`]: the response belongs to an earlier subscription and must be ignored.
    pub fn on_subscription_response(
        &mut self,
        stream: StreamId,
        response: SubscriptionResponse,
        log: &(impl EpochLog + ?Sized),
    ) -> Result<FollowerAction, FollowerError> {
        if self.stream != Some(stream) || self.state != FollowerState::Subscribing {
            return Err(FollowerError::StaleStream { found: stream });
        }
        match response {
            SubscriptionResponse::Stream { high_watermark, log_start } => {
                self.state = FollowerState::Streaming;
                self.learn(high_watermark, log_start);
                return Ok(FollowerAction::Stream);
            }
            SubscriptionResponse::Refused(refusal) => {
                self.on_disconnected();
                return Ok(FollowerAction::Refused(refusal));
            }
            SubscriptionResponse::Reset { .. } | SubscriptionResponse::Diverged { .. } => {
                self.on_disconnected()
            }
        }
        Ok(match response {
            SubscriptionResponse::Diverged { epoch, end_offset, log_start } => {
                // The logs match up to the lower of their two end offsets for this epoch (KIP-279).
                match log.end_of_epoch(epoch).map(|(_, own_end)| end_offset.min(own_end)) {
                    Some(common) if common >= log.log_start() => FollowerAction::TruncateTo(common),
                    // The logs have nothing in common, so restart at the leader's log start.
                    _ => FollowerAction::ResetTo(log_start),
                }
            }
            SubscriptionResponse::Reset { log_start } => FollowerAction::ResetTo(log_start),
            SubscriptionResponse::Stream { .. } | SubscriptionResponse::Refused(_) => FollowerAction::Stream,
        })
    }

    /// Validates received batches. On `Ok`, the caller appends them to the log unchanged.
    ///
    /// # Errors
    /// [`FollowerError`]. After a gap, the follower is idle and must subscribe again.
    pub fn on_append(&mut self, append: &Append) -> Result<(), FollowerError> {
        if append.epoch != self.epoch {
            return Err(FollowerError::Fenced { found: append.epoch, current: self.epoch });
        }
        if self.stream != Some(append.stream) || self.state != FollowerState::Streaming {
            return Err(FollowerError::StaleStream { found: append.stream });
        }
        if append.base_offset != self.log_end || append.end_offset < append.base_offset {
            let expected = self.log_end;
            self.on_disconnected();
            return Err(FollowerError::Gap { found: append.base_offset, expected });
        }
        self.log_end = append.end_offset;
        self.learn(append.high_watermark, append.log_start);
        Ok(())
    }

    /// Records that the log is flushed up to `end`. Returns the acknowledgement to send, if a stream is active and the
    /// leader does not have this offset yet.
    pub fn on_flushed(&mut self, end: i64) -> Option<Ack> {
        self.flushed = self.flushed.max(end.min(self.log_end));
        self.ack()
    }

    /// Returns the acknowledgement that the leader does not have yet. Also call this when the stream starts, because a
    /// flush may have completed between the subscription and its response.
    pub fn ack(&mut self) -> Option<Ack> {
        let stream = self.stream.filter(|_| self.state == FollowerState::Streaming)?;
        if self.flushed <= self.acked {
            return None;
        }
        invariant(self.flushed <= self.log_end, "a follower acknowledges only records that it has");
        self.acked = self.flushed;
        Some(Ack { epoch: self.epoch, stream, flushed_end: self.flushed })
    }

    fn learn(&mut self, high_watermark: i64, log_start: i64) {
        self.leaders_high_watermark = self.leaders_high_watermark.max(high_watermark);
        self.leader_log_start = self.leader_log_start.max(log_start);
    }
}
