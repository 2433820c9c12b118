//! A follower's transitions: subscribing, and appending the leader's records.

use bytes::Bytes;
use chronik_base::NodeId;
use chronik_log::{AppendError, BatchOrigin};
use chronik_records::BatchHeader;
use chronik_replica::{
    Append, FollowerAction, FollowerError, FollowerState, StreamId, SubscriptionRequest, SubscriptionResponse,
};

use super::role::{LogEpochView, ReplicaRole};
use super::state::Partition;
use crate::delayed::wakers::Wakers;
use crate::wire::{LeaderOffsets, PartitionAck};

/// The reason why a follower did not append.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FollowError {
    #[error(transparent)]
    Follower(#[from] FollowerError),
    #[error(transparent)]
    Log(#[from] AppendError),
    #[error("the stream of epoch {0} contains records of a later leader epoch: resubscribing")]
    LaterEpoch(i32),
    #[error("the leader's local log now starts at {0}, after the end of this one: resubscribing")]
    Overtaken(i64),
}

impl Partition {
    /// Returns the subscription to send to the leader as `stream`, or `None` if none is needed. An untrusted log
    /// reports no durable records, so that the leader counts none of them.
    pub(crate) fn subscribe(
        &self,
        stream: StreamId,
        is_trusted: bool,
    ) -> Option<(NodeId, SubscriptionRequest)> {
        // After a truncation the high watermark may decrease here. No waiter needs to be woken for that.
        let (subscription, _) = self.change(&mut Wakers::default(), |state, _| {
            let reconciled_end = state.reconciled_end(&self.log).unwrap_or(i64::MAX);
            let ReplicaRole::Follower(follower) = &mut state.role else { return None };
            if state.is_truncating || follower.leader() < 0 || follower.state() != FollowerState::Idle {
                return None;
            }
            let flushed = if is_trusted { self.log.flushed_offset().min(reconciled_end) } else { 0 };
            let subscription = follower.subscribe(stream, &LogEpochView(&self.log), flushed);
            Some((follower.leader(), subscription))
        });
        subscription
    }

    /// Returns the leader that this replica would subscribe to.
    pub(crate) fn would_follow(&self) -> Option<NodeId> {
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
    pub(crate) fn unsubscribe(&self, leader: NodeId) -> bool {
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
    pub(crate) fn delete_while_idle(&self, offsets: &LeaderOffsets) -> bool {
        let state = self.role.lock();
        let ReplicaRole::Follower(follower) = &state.role else { return false };
        if follower.state() != FollowerState::Idle {
            return false;
        }
        if follower.epoch() == offsets.leader_epoch && !state.is_truncating {
            // After an error, the leader's next message retries this.
            let _ = self.log.delete_records(offsets.log_start.min(self.log.flushed_offset()));
        }
        true
    }

    pub(crate) fn stream_ended(&self, stream: StreamId) -> bool {
        match &mut self.role.lock().role {
            ReplicaRole::Follower(follower) if follower.stream() == Some(stream) => {
                follower.on_disconnected();
                true
            }
            _ => false,
        }
    }

    pub(crate) fn on_subscription_response(
        &self,
        stream: StreamId,
        response: SubscriptionResponse,
        wakers: &mut Wakers,
    ) -> Result<FollowerAction, FollowerError> {
        let (action, _) = self.change_locked(self.lock_for_log(), wakers, |state, _| {
            let reconciled_end = state.reconciled_end(&self.log);
            let ReplicaRole::Follower(follower) = &mut state.role else {
                return Err(FollowerError::StaleStream { found: stream });
            };
            let spanning_batch = state.spanning_batch.take().filter(|_| self.log.size() == 0);
            let response = match response {
                SubscriptionResponse::Stream { log_start, .. } if spanning_batch.is_some() => {
                    SubscriptionResponse::Reset { log_start: spanning_batch.unwrap_or(log_start) }
                }
                SubscriptionResponse::Stream { log_start, .. } if self.is_unconfirmed(log_start) => {
                    SubscriptionResponse::Reset { log_start }
                }
                SubscriptionResponse::Stream { log_start, .. } => {
                    reconciled_end.map_or(response, |end_offset| SubscriptionResponse::Diverged {
                        epoch: i32::MAX,
                        end_offset,
                        log_start,
                    })
                }
                response => response,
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
                if let Some(link) = &mut state.link {
                    link.is_unreconciled = false;
                }
            }
            Ok(action)
        });
        action
    }

    /// Returns the leader, and the acknowledgement of the records fsynced since the subscription.
    pub(crate) fn acknowledge_flushed(&self) -> Option<(NodeId, PartitionAck)> {
        let ReplicaRole::Follower(follower) = &mut self.role.lock().role else { return None };
        let ack = follower.on_flushed(self.log.flushed_offset())?;
        Some((follower.leader(), PartitionAck { key: self.key(), ack }))
    }

    /// Applies the leader's high watermark and log start offset.
    pub(crate) fn apply_leader_offsets(
        &self,
        offsets: &LeaderOffsets,
        wakers: &mut Wakers,
    ) -> Result<(), FollowError> {
        let (taken, _) = self.change(wakers, |state, _| {
            let ReplicaRole::Follower(follower) = &mut state.role else { return Ok(()) };
            let end = follower.log_end();
            follower.on_append(&Append {
                epoch: offsets.leader_epoch,
                stream: offsets.stream,
                base_offset: end,
                end_offset: end,
                high_watermark: offsets.high_watermark,
                log_start: offsets.log_start,
            })?;
            self.follow_log_start(&mut state.role)
        });
        taken
    }

    /// Appends batches from the leader.
    pub(crate) fn append_from_leader(
        &self,
        append: &Append,
        batches: Bytes,
        wakers: &mut Wakers,
    ) -> Result<(), FollowError> {
        let (taken, _) = self.change_locked(self.lock_for_log(), wakers, |state, _| {
            let ReplicaRole::Follower(follower) = &mut state.role else { return Ok(()) };
            follower.on_append(append)?;
            if append.base_offset < append.log_start && self.would_keep_gap(&batches, append.log_start) {
                follower.on_disconnected();
                return Err(FollowError::Overtaken(append.log_start));
            }
            // Large batches are sent from files. If the leader is replaced and truncates its log before they are sent,
            // those ranges may hold its successor's records. Appended after records that only the old leader had, they
            // would hide the divergence from every later leader.
            let is_doubted = state.doubted_epoch == Some(append.epoch);
            let epoch = if is_doubted { i32::MAX } else { append.epoch };
            // Compaction leaves gaps, so the last offsets of the sent range may not be in any batch.
            let appended =
                self.log.append(batches, BatchOrigin::Leader { epoch, is_history: append.is_history() });
            if let Err(error) = appended {
                follower.on_disconnected();
                if matches!(error, AppendError::LaterEpoch { .. }) {
                    state.doubted_epoch = Some(append.epoch);
                    return Err(FollowError::LaterEpoch(append.epoch));
                }
                if let AppendError::NotContiguous { found, .. } = error {
                    state.spanning_batch = Some(found);
                }
                return Err(error.into());
            }
            self.follow_log_start(&mut state.role)
        });
        taken
    }

    /// Returns whether the leader's local retention has deleted the records between a tiered log and `batches`. Such a
    /// log does not follow the leader's start, so its readers would skip them, although the remote log has them.
    #[cold]
    fn would_keep_gap(&self, batches: &[u8], leader_start: i64) -> bool {
        let (tiering, end) = (self.settings().tiering, self.log.log_end_offset());
        (self.tier().is_some() || tiering.is_enabled && !tiering.is_compacted)
            && BatchHeader::parse(batches).is_ok_and(|first| end < first.base_offset.min(leader_start))
    }

    /// Returns how far this replica follows its leader's local log start. A leader may lack uploaded records only because
    /// it is a new replica, so each one applies local retention by itself. Corrupt records are not worth keeping.
    #[cold]
    fn followed_start_max(&self) -> i64 {
        let tier = self.tier().filter(|_| !self.log.is_damaged());
        tier.map_or(i64::MAX, |tier| tier.start.max(tier.recovery_offset))
    }

    /// Returns whether a tiered log ends where the leader's starts, and is not known to match the uploaded records.
    /// No subscription compares such a log.
    fn is_unconfirmed(&self, leader_start: i64) -> bool {
        let end = self.log.log_end_offset();
        let tier = self.tier().filter(|_| end == leader_start && self.log.log_start_offset() < end);
        tier.is_some_and(|tier| match tier.end == end {
            true => self.log.epoch_at(end - 1) != Some(tier.end_epoch),
            false => self.log.high_watermark() < end,
        })
    }

    /// Deletes a follower's records that the remote log has lost since the leader's last message. Returns whether it did.
    pub fn follow_remote_start(&self) -> bool {
        let before = self.log.log_start_offset();
        if self.remote().is_some_and(|remote| {
            remote.kind == chronik_meta::RemoteLogKind::Tier
                && before < remote.start.max(remote.recovery_offset)
        }) {
            let state = self.role.lock();
            if let ReplicaRole::Follower(follower) = &state.role
                && !state.is_truncating
            {
                let start =
                    follower.leader_log_start().min(self.log.high_watermark()).min(self.followed_start_max());
                // After an error, the next call tries again.
                return start > before && self.log.delete_records(start).is_ok();
            }
        }
        false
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
        let log_start = log_start.min(self.followed_start_max());
        if log_start <= self.log.log_start_offset() {
            return Ok(());
        }
        self.log.delete_records(log_start).inspect_err(|_| {
            // The caller sees the error and resubscribes.
            follower.on_disconnected();
        })?;
        Ok(())
    }

    /// Returns the offset from which this replica and its leader have different committed records, if they do.
    pub fn conflict(&self) -> Option<i64> {
        self.role.lock().conflict
    }
}
