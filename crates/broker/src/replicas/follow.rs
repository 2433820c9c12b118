//! The follower's side of replication: handles the leader's responses, and appends its records.
//!
//! Records are appended immediately, on the task that reads the connection.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::NodeId;
use chronik_log::AppendError;
use chronik_replica::{
    Append, FollowerAction, FollowerError, FollowerState, StreamId, SubscriptionRequest, SubscriptionResponse,
};

use super::Replicas;
use super::partition::Partition;
use super::produce_wait::Wakers;
use super::role::{LogEpochView, ReplicaRole};
use super::truncation::Truncation;
use super::wire::{self, BadFrame, LeaderOffsets, PartitionAck};

/// Handles a leader's responses to subscriptions.
pub(super) fn on_subscribed(replicas: &Arc<Replicas>, from: NodeId, payload: Bytes) -> Result<(), BadFrame> {
    let (mut later, mut truncations) = (Vec::new(), Vec::new());
    let mut wakers = Wakers::default();
    for (key, stream, response) in wire::decode_subscribed(payload)? {
        let Some(partition) = replicas.hosted(key) else { continue };
        let response = match response {
            SubscriptionResponse::Stream { log_start, .. }
            | SubscriptionResponse::Diverged { log_start, .. }
                if replicas.is_to_be_restored(&partition) =>
            {
                SubscriptionResponse::Reset { log_start }
            }
            other => other,
        };
        match partition.on_subscription_response(stream, response, &mut wakers) {
            Ok(FollowerAction::Stream) => {
                if partition.log.flushed_offset() < partition.log.log_end_offset() {
                    replicas.request_flush();
                    replicas.write();
                }
                partition.acknowledge_flushed(replicas);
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
    replicas.following.send_acks(&replicas.peers);
    replicas.truncate_logs(from, truncations);
    replicas.want_later(later);
    Ok(())
}

impl Replicas {
    /// Returns whether the log is corrupt or from a discarded history, and must be copied from the leader again. This
    /// is false while this node is electable, because it then counts as having these records.
    pub(super) fn is_to_be_restored(&self, partition: &Partition) -> bool {
        (partition.log.offline().is_some() || self.lost.is_suspect(partition.key()))
            && !self.is_eligible(partition, self.node.id)
    }

    /// Returns whether `node` is electable as leader according to the metadata. Also true for an unknown partition.
    pub(super) fn is_eligible(&self, partition: &Partition, node: NodeId) -> bool {
        let key = partition.key();
        let image = self.metadata.image();
        let state = image.topic_by_id(&key.topic_id).and_then(|topic| topic.partitions.get(key.partition));
        state.is_none_or(|state| state.is_electable(node))
    }

    /// Returns whether this follower receives nothing while the leader continues without it, so that a consumer here
    /// would wait in vain. A replica in the ISR is only about to subscribe, for example after an election.
    pub(crate) fn is_left_behind(&self, partition: &Partition) -> bool {
        let gets_nothing = match &partition.role.lock().role {
            ReplicaRole::Follower(follower) => follower.state() != FollowerState::Streaming,
            ReplicaRole::Leader(_) | ReplicaRole::None => false,
        };
        if !gets_nothing {
            return false;
        }
        let key = partition.key();
        let image = self.metadata.image();
        let state = image.topic_by_id(&key.topic_id).and_then(|topic| topic.partitions.get(key.partition));
        state.is_some_and(|state| !state.isr.contains(&self.node.id))
            || self.metadata.quorum().is_isolated(self.node.now_ms())
    }
}

/// Handles batches from a leader. The log write is started at the end of the socket read.
pub(super) fn on_append(replicas: &Arc<Replicas>, from: NodeId, payload: Bytes) -> Result<(), BadFrame> {
    let (head, batches) = wire::decode_append(payload)?;
    let Some(partition) = replicas.hosted(head.key) else { return Ok(()) };
    if partition.log.is_congested() {
        // The leader sends these records again once the disk has responded.
        if partition.stream_ended(head.stream) {
            replicas.want_later(vec![head.key]);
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
        Ok(()) if head.flush => replicas.request_flush(),
        Ok(()) if !partition.watchers.is_empty() && partition.has_unflushed() => {
            replicas.request_leader_flush(&partition);
        }
        Ok(())
        | Err(FollowError::Follower(FollowerError::StaleStream { .. } | FollowerError::Fenced { .. })) => {}
        Err(error) => {
            let following = &replicas.following;
            following.log_failure(
                replicas,
                &partition,
                from,
                "failed to append the leader's records",
                &error,
            );
            if matches!(error, FollowError::Log(_)) {
                following.unable(replicas, from, &[(head.key, head.stream)]);
            }
            replicas.want_later(vec![head.key]);
        }
    }
    wakers.wake_all();
    Ok(())
}

/// Handles a high watermark or log start offset update without records.
pub(super) fn on_progress(replicas: &Arc<Replicas>, payload: Bytes) -> Result<(), BadFrame> {
    let mut wakers = Wakers::default();
    let mut later = Vec::new();
    let has_trouble = replicas.storage.has_trouble();
    for marks in wire::decode_marks(payload)? {
        let Some(partition) = replicas.hosted(marks.key) else { continue };
        if has_trouble && replicas.is_full(&partition) && partition.delete_while_idle(&marks) {
            continue;
        }
        // Updates from a stream that has ended are ignored.
        if let Err(FollowError::Log(error)) = partition.marks_from_leader(&marks, &mut wakers) {
            tracing::debug!(topic = %partition.topic, partition = partition.index, %error, "failed to apply the leader's log start offset");
            later.push(marks.key);
        }
    }
    wakers.wake_all();
    replicas.want_later(later);
    Ok(())
}

/// Handles the leader's request to fsync the records that it sent.
pub(super) fn on_flush(replicas: &Arc<Replicas>, payload: Bytes) -> Result<(), BadFrame> {
    wire::decode_stream_keys(wire::FLUSH, payload)?;
    replicas.request_flush();
    Ok(())
}

/// Handles streams that the leader ended.
pub(super) fn on_ended(replicas: &Arc<Replicas>, payload: Bytes) -> Result<(), BadFrame> {
    let ended = wire::decode_stream_keys(wire::ENDED, payload)?;
    let mut later = Vec::with_capacity(ended.len());
    for (key, stream) in ended {
        if replicas.hosted(key).is_some_and(|partition| partition.stream_ended(stream)) {
            later.push(key);
        }
    }
    replicas.want_later(later);
    Ok(())
}

/// The reason why a follower did not append.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FollowError {
    #[error(transparent)]
    Follower(#[from] FollowerError),
    #[error(transparent)]
    Log(#[from] AppendError),
    #[error("the stream of epoch {0} contains records of a later leader epoch: resubscribing")]
    LaterEpoch(i32),
}

impl Partition {
    /// Returns the subscription to send to the leader as `stream`, or `None` if none is needed. An untrusted log
    /// reports no durable records, so that the leader counts none of them.
    pub(super) fn subscribe(
        &self,
        stream: StreamId,
        is_trusted: bool,
    ) -> Option<(NodeId, SubscriptionRequest)> {
        // After a truncation the high watermark may decrease here. No waiter needs to be woken for that.
        let (subscription, _) = self.change(&mut Wakers::default(), |state, _| {
            let ReplicaRole::Follower(follower) = &mut state.role else { return None };
            if state.is_truncating || follower.leader() < 0 || follower.state() != FollowerState::Idle {
                return None;
            }
            let flushed = if is_trusted { self.log.flushed_offset() } else { 0 };
            let subscription = follower.subscribe(stream, &LogEpochView(&self.log), flushed);
            Some((follower.leader(), subscription))
        });
        subscription
    }

    /// Returns the leader that this replica would subscribe to.
    pub(super) fn would_follow(&self) -> Option<NodeId> {
        match &self.role.lock().role {
            ReplicaRole::Follower(follower)
                if follower.leader() >= 0 && follower.state() == FollowerState::Idle =>
            {
                Some(follower.leader())
            }
            _ => None,
        }
    }

    /// Cancels any subscription to, or stream from, `leader`.
    pub(super) fn unsubscribe(&self, leader: NodeId) -> bool {
        match &mut self.role.lock().role {
            ReplicaRole::Follower(follower) if follower.leader() == leader => {
                follower.on_disconnected();
                true
            }
            _ => false,
        }
    }

    /// Applies the leader's log start offset on a follower that has no stream because its disk is full. Nothing below
    /// that offset is needed, whether or not the logs have diverged. Returns false if there is a stream.
    fn delete_while_idle(&self, marks: &LeaderOffsets) -> bool {
        let state = self.role.lock();
        let ReplicaRole::Follower(follower) = &state.role else { return false };
        if follower.state() != FollowerState::Idle {
            return false;
        }
        if follower.epoch() == marks.leader_epoch && !state.is_truncating {
            // After an error, the leader's next message retries this.
            let _ = self.log.delete_records(marks.log_start.min(self.log.flushed_offset()));
        }
        true
    }

    fn stream_ended(&self, stream: StreamId) -> bool {
        match &mut self.role.lock().role {
            ReplicaRole::Follower(follower) if follower.stream() == Some(stream) => {
                follower.on_disconnected();
                true
            }
            _ => false,
        }
    }

    pub(super) fn on_subscription_response(
        &self,
        stream: StreamId,
        response: SubscriptionResponse,
        wakers: &mut Wakers,
    ) -> Result<FollowerAction, FollowerError> {
        let (action, _) = self.change_locked(self.lock_for_log(), wakers, |state, _| {
            let ReplicaRole::Follower(follower) = &mut state.role else {
                return Err(FollowerError::StaleStream { found: stream });
            };
            let mut action = follower.on_subscription_response(stream, response, &LogEpochView(&self.log))?;
            if action == FollowerAction::Stream && self.log.is_truncation_pending() {
                // A truncation failed, for example on a full disk, and nothing can be appended until it completes.
                follower.on_disconnected();
                action = FollowerAction::TruncateTo(self.log.log_end_offset());
            }
            if matches!(action, FollowerAction::TruncateTo(_) | FollowerAction::ResetTo(_)) {
                state.is_truncating = true;
            } else if action == FollowerAction::Stream {
                (state.unconfirmed_end, state.conflict) = (None, None);
            }
            Ok(action)
        });
        action
    }

    /// Acknowledges the records fsynced since the subscription.
    fn acknowledge_flushed(&self, replicas: &Replicas) {
        let mut state = self.role.lock();
        if let ReplicaRole::Follower(follower) = &mut state.role
            && let Some(ack) = follower.on_flushed(self.log.flushed_offset())
        {
            let (leader, ack) = (follower.leader(), PartitionAck { key: self.key(), ack });
            drop(state);
            replicas.following.acknowledge(leader, ack);
        }
    }

    /// Applies the leader's high watermark and log start offset.
    fn marks_from_leader(&self, marks: &LeaderOffsets, wakers: &mut Wakers) -> Result<(), FollowError> {
        let (taken, _) = self.change(wakers, |state, _| {
            let ReplicaRole::Follower(follower) = &mut state.role else { return Ok(()) };
            let end = follower.log_end();
            follower.on_append(&Append {
                epoch: marks.leader_epoch,
                stream: marks.stream,
                base_offset: end,
                end_offset: end,
                high_watermark: marks.high_watermark,
                log_start: marks.log_start,
            })?;
            self.follow_log_start(&mut state.role)
        });
        taken
    }

    /// Appends batches from the leader.
    pub(super) fn append_from_leader(
        &self,
        append: &Append,
        batches: Bytes,
        wakers: &mut Wakers,
    ) -> Result<(), FollowError> {
        let (taken, _) = self.change_locked(self.lock_for_log(), wakers, |state, _| {
            let ReplicaRole::Follower(follower) = &mut state.role else { return Ok(()) };
            follower.on_append(append)?;
            // Large batches are sent from files. If the leader is replaced and truncates its log before they are sent,
            // those ranges may hold its successor's records. Appended after records that only the old leader had, they
            // would hide the divergence from every later leader.
            let is_doubted = state.doubted_epoch == Some(append.epoch);
            let epoch = if is_doubted { i32::MAX } else { append.epoch };
            // Compaction leaves gaps, so the last offsets of the sent range may not be in any batch.
            let appended = self.log.append_sent(batches, epoch, append.is_history());
            if let Err(error) = appended {
                follower.on_disconnected();
                if matches!(error, AppendError::LaterEpoch { .. }) {
                    state.doubted_epoch = Some(append.epoch);
                    return Err(FollowError::LaterEpoch(append.epoch));
                }
                return Err(error.into());
            }
            self.follow_log_start(&mut state.role)
        });
        taken
    }

    /// Deletes the records that the leader has deleted, up to the high watermark.
    fn follow_log_start(&self, role: &mut ReplicaRole) -> Result<(), FollowError> {
        // Readers must never see the log start offset above the high watermark.
        self.publish(role);
        let ReplicaRole::Follower(follower) = role else { return Ok(()) };
        let log_start = follower.leader_log_start().min(self.log.high_watermark());
        if log_start <= self.log.log_start_offset() {
            return Ok(());
        }
        self.log.delete_records(log_start).inspect_err(|_| {
            // The caller sees the error and resubscribes.
            follower.on_disconnected();
        })?;
        Ok(())
    }
}
