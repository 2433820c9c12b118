//! The results of forwarded writes.
//!
//! Every client retries `NOT_ENOUGH_REPLICAS` and `REQUEST_TIMED_OUT` with the same sequence. After a final or an
//! out-of-order error it renumbers its batches, which would duplicate one that the source may have.

use chronik_base::{ErrorCode, Timestamp};
use tokio::sync::oneshot;

pub(super) type ForwardResult = Result<ForwardAck, ForwardError>;

/// Where a forwarded batch is, in both clusters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ForwardAck {
    /// The offset of its first record.
    pub base_offset: i64,
    /// The source's timestamp with `message.timestamp.type=LogAppendTime`; otherwise -1.
    pub log_append_time: Timestamp,
    /// The log start offset.
    pub log_start_offset: i64,
}

/// Why a write to a mirror topic is not acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForwardError {
    /// The code for the producer.
    pub code: ErrorCode,
    /// The cause and the remedy.
    pub message: String,
    /// The source's log start offset, or -1. Java clients need it to recover from `UNKNOWN_PRODUCER_ID`.
    pub log_start_offset: i64,
}

impl ForwardError {
    pub(super) fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), log_start_offset: -1 }
    }

    /// Nothing was written, and the producer retries.
    pub(super) fn retriable(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::NotEnoughReplicas, message)
    }

    /// Nothing was written, and the producer fails the batch.
    pub(super) fn read_only(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::InvalidTopicException, message)
    }

    pub(super) fn not_leader() -> Self {
        Self::new(ErrorCode::NotLeaderOrFollower, "this node does not lead the partition")
    }

    /// Returns the error for a batch that the source may have. A redirect stays, as it does after a local append.
    pub(super) fn after_send(self) -> Self {
        match self.code {
            ErrorCode::NotLeaderOrFollower => self,
            _ => Self::new(
                ErrorCode::RequestTimedOut,
                format!("the batch may be written, but {}", self.message),
            ),
        }
    }
}

/// A batch on its way through the source. It makes progress without being awaited.
#[derive(Debug)]
pub struct ForwardedWrite {
    /// Whether many batches are waiting. The client's next request should then not be read before this one completes.
    pub is_congested: bool,
    /// Whether the mirror has recently held batches back. Unread requests could then time out at the client, and still be
    /// forwarded afterwards, so only a client that expects no response should get backpressure.
    pub is_delayed: bool,
    pub(super) result: oneshot::Receiver<ForwardResult>,
}

impl ForwardedWrite {
    /// Waits until both clusters have committed the batch.
    ///
    /// # Errors
    /// The source rejected the batch, the time is up, or this node stopped forwarding.
    pub async fn committed(self) -> Result<ForwardAck, ForwardError> {
        self.result.await.unwrap_or_else(|_| Err(ForwardError::not_leader()))
    }
}
