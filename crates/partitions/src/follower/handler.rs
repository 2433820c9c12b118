//! The follower's side of replication: handles the leader's responses, and appends its records.
//!
//! Records are appended immediately, on the task that reads the connection.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::NodeId;
use chronik_peer::PeerInfo;
use chronik_replica::{Append, FollowerAction, FollowerError, SubscriptionResponse};

use super::truncation::{Truncation, Truncations};
use crate::context::ReplicaContext;
use crate::delayed::wakers::Wakers;
use crate::partition::follower::FollowError;
use crate::subscriptions::Subscriptions;
use crate::wire::{self, BadFrame};

/// Handles the messages of leaders.
pub(crate) struct FollowerHandler {
    context: Arc<ReplicaContext>,
    subscriptions: Arc<Subscriptions>,
    truncations: Arc<Truncations>,
}

impl FollowerHandler {
    pub(crate) fn new(
        context: &Arc<ReplicaContext>,
        subscriptions: &Arc<Subscriptions>,
        truncations: &Arc<Truncations>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            subscriptions: subscriptions.clone(),
            truncations: truncations.clone(),
        })
    }

    /// Handles a message from a leader, on this node's connection to it.
    pub(crate) fn on_reply_message(&self, from: &PeerInfo, kind: u8, payload: Bytes) {
        let from = from.node();
        let done = match kind {
            wire::APPEND => self.on_append(from, payload),
            wire::PROGRESS => self.on_progress(payload),
            wire::FLUSH => self.on_flush(payload),
            wire::ENDED => self.on_ended(payload),
            wire::SUBSCRIBED => self.on_subscribed(from, payload),
            _ => {
                tracing::warn!(node = from, kind, "dropped replication message of unknown kind");
                Ok(())
            }
        };
        if let Err(error) = done {
            tracing::warn!(node = from, %error, "dropped malformed replication message");
        }
    }

    /// Handles a leader's responses to subscriptions.
    fn on_subscribed(&self, from: NodeId, payload: Bytes) -> Result<(), BadFrame> {
        let (mut later, mut truncations) = (Vec::new(), Vec::new());
        let mut wakers = Wakers::default();
        for (key, stream, response) in wire::decode_subscribed(payload)? {
            let Some(partition) = self.context.hosted(key) else { continue };
            let response = match response {
                SubscriptionResponse::Stream { log_start, .. }
                | SubscriptionResponse::Diverged { log_start, .. }
                    if self.subscriptions.needs_full_copy(&partition) =>
                {
                    SubscriptionResponse::Reset { log_start }
                }
                other => other,
            };
            match partition.on_subscription_response(stream, response, &mut wakers) {
                Ok(FollowerAction::Stream) => {
                    if partition.log.flushed_offset() < partition.log.log_end_offset() {
                        self.context.storage.request_flush();
                        self.context.storage.write();
                    }
                    if let Some((leader, ack)) = partition.acknowledge_flushed() {
                        self.subscriptions.acks.acknowledge(leader, ack);
                    }
                }
                Ok(FollowerAction::Refused(refusal)) => {
                    tracing::debug!(topic = %partition.topic, partition = partition.index, leader = from, reason = %refusal, "leader rejected subscription; retrying");
                    later.push(key);
                }
                Ok(action @ (FollowerAction::TruncateTo(_) | FollowerAction::ResetTo(_))) => {
                    truncations.push(Truncation { partition, leader: from, response, action });
                }
                // The response is for an earlier subscription.
                Err(_) => {}
            }
        }
        wakers.wake_all();
        self.subscriptions.acks.send_acks(&self.context.peers);
        self.truncations.truncate_logs(from, truncations);
        self.subscriptions.retry_later(later);
        Ok(())
    }

    /// Handles batches from a leader. The log write is started at the end of the socket read.
    pub(crate) fn on_append(&self, from: NodeId, payload: Bytes) -> Result<(), BadFrame> {
        let (head, batches) = wire::decode_append(payload)?;
        let Some(partition) = self.context.hosted(head.key) else { return Ok(()) };
        if partition.log.is_congested() {
            // The leader sends these records again once the disk has responded.
            if partition.stream_ended(head.stream) {
                self.subscriptions.retry_later(vec![head.key]);
            }
            return Ok(());
        }
        let append = Append {
            epoch: head.leader_epoch,
            stream: head.stream,
            base_offset: head.from,
            end_offset: head.to,
            high_watermark: head.high_watermark,
            log_start: head.log_start,
        };
        let mut wakers = Wakers::default();
        partition.log.expect_fsync(head.flush);
        match partition.append_from_leader(&append, batches, &mut wakers) {
            // No request waits for these. The frame that reaches the high watermark fsyncs all of them.
            Ok(()) if append.is_history() => {}
            Ok(()) if head.flush => self.context.storage.request_flush(),
            Ok(()) if !partition.watchers.is_empty() && partition.has_unflushed() => {
                self.subscriptions.request_leader_flush(&partition);
            }
            Ok(())
            | Err(FollowError::Follower(FollowerError::StaleStream { .. } | FollowerError::Fenced { .. })) => {
            }
            Err(error) => {
                let following = &self.subscriptions;
                following.log_failure(&partition, from, "failed to append the leader's records", &error);
                if matches!(error, FollowError::Log(_)) {
                    following.send_unable(from, &[(head.key, head.stream)]);
                }
                self.subscriptions.retry_later(vec![head.key]);
            }
        }
        wakers.wake_all();
        Ok(())
    }

    /// Handles a high watermark or log start offset update without records.
    fn on_progress(&self, payload: Bytes) -> Result<(), BadFrame> {
        let mut wakers = Wakers::default();
        let mut later = Vec::new();
        let has_rejected_writes = self.context.storage.signals.has_rejected_writes();
        for offsets in wire::decode_leader_offsets(payload)? {
            let Some(partition) = self.context.hosted(offsets.key) else { continue };
            if has_rejected_writes
                && self.context.storage.is_full(&partition)
                && partition.delete_while_idle(&offsets)
            {
                continue;
            }
            // Updates from a stream that has ended are ignored.
            if let Err(FollowError::Log(error)) = partition.apply_leader_offsets(&offsets, &mut wakers) {
                tracing::debug!(topic = %partition.topic, partition = partition.index, %error, "failed to apply the leader's log start offset");
                later.push(offsets.key);
            }
        }
        wakers.wake_all();
        self.subscriptions.retry_later(later);
        Ok(())
    }

    /// Handles the leader's request to fsync the records that it sent.
    fn on_flush(&self, payload: Bytes) -> Result<(), BadFrame> {
        wire::decode_stream_keys(wire::FLUSH, payload)?;
        self.context.storage.request_flush();
        Ok(())
    }

    /// Handles streams that the leader ended.
    fn on_ended(&self, payload: Bytes) -> Result<(), BadFrame> {
        let ended = wire::decode_stream_keys(wire::ENDED, payload)?;
        let mut later = Vec::with_capacity(ended.len());
        for (key, stream) in ended {
            if self.context.hosted(key).is_some_and(|partition| partition.stream_ended(stream)) {
                later.push(key);
            }
        }
        self.subscriptions.retry_later(later);
        Ok(())
    }
}
