//! What becomes of an append: taken or refused, written, flushed, acknowledged by followers, or given up.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::{ErrorCode, NodeId, Timestamp};
use chronik_log::{AppendError, Appended, PartitionLog, VerificationGuard};
use chronik_replica::{Ack, AckTimeout, LeaderError, Settled, StreamId, WaitingOn};

use super::partition::{FeedOf, Partition};
use super::produce_wait::{ProduceShare, Wakers};
use super::role::ReplicaRole;
use crate::util::sync::{Hold, Share};

/// The largest record batch that fits into a frame between nodes: 127 MiB.
const REPLICATED_BATCH_BYTES_MAX: usize = chronik_peer::PAYLOAD_BYTES_MAX - (1 << 20);

/// When a produce request is answered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Acks {
    /// Never.
    None,
    /// When the leader's log has it.
    Leader,
    /// When every in-sync replica has flushed it.
    All,
}

impl Acks {
    /// The field of a produce request; other values are `INVALID_REQUIRED_ACKS`.
    pub(crate) fn from_wire(acks: i16) -> Option<Self> {
        match acks {
            0 => Some(Acks::None),
            1 => Some(Acks::Leader),
            -1 => Some(Acks::All),
            _ => None,
        }
    }
}

/// The times that one append is made with.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AppendTime {
    /// Wall clock, for records.
    pub(crate) wall_ms: Timestamp,
    /// Monotonic clock, for waits.
    pub(crate) now_ms: u64,
    /// When a wait for `acks=all` ends unacknowledged, on the monotonic clock.
    pub(crate) deadline_ms: u64,
    /// This node hears of no majority of the voters, which may have elected others. An append that lacks a
    /// follower may then never be acknowledged here.
    pub(crate) is_cut_off: bool,
}

/// What ends a transaction in a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct TransactionMarker {
    pub(crate) producer_id: i64,
    pub(crate) producer_epoch: i16,
    /// Whether the transaction is committed; else it is aborted.
    pub(crate) commit: bool,
    /// The leader epoch of the coordinator's partition.
    pub(crate) coordinator_epoch: i32,
    /// 2 if the producer's epoch is above that of the transaction's records.
    pub(crate) version: i16,
}

impl TransactionMarker {
    /// The first epoch that the producer's next transaction may have.
    pub(crate) fn next_epoch(&self) -> i16 {
        match self.version {
            2.. => self.producer_epoch,
            _ => self.producer_epoch.saturating_add(1),
        }
    }
}

/// Why an append was refused.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PartitionAppendError {
    /// Another node leads the partition, or this one does in another epoch.
    #[error("this node does not lead the partition")]
    NotLeader,
    /// Too few replicas are in sync for `acks=all`.
    #[error(transparent)]
    Leader(#[from] LeaderError),
    /// The batch, of this many bytes, could never reach the followers.
    #[error(
        "record batch of {0} bytes: a partition with several replicas accepts {REPLICATED_BATCH_BYTES_MAX} at most, \
         whatever max.message.bytes allows; send smaller batches"
    )]
    TooLargeToReplicate(usize),
    /// The log refused it.
    #[error(transparent)]
    Log(#[from] AppendError),
}

impl PartitionAppendError {
    pub(crate) fn error_code(&self) -> ErrorCode {
        match self {
            PartitionAppendError::Leader(LeaderError::NotEnoughReplicas { .. }) => {
                ErrorCode::NotEnoughReplicas
            }
            PartitionAppendError::Leader(_) | PartitionAppendError::NotLeader => {
                ErrorCode::NotLeaderOrFollower
            }
            PartitionAppendError::TooLargeToReplicate(_) => ErrorCode::MessageTooLarge,
            PartitionAppendError::Log(error) => error.error_code(),
        }
    }
}

/// What a flush of the log meant.
#[derive(Debug)]
pub(super) enum Flushed {
    Nothing,
    /// The high watermark moved.
    Advanced,
    /// The leader is to hear of it.
    Follower {
        leader: NodeId,
        ack: Ack,
    },
}

/// What the passing of time left of a partition to do.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Ticked {
    /// It has to be looked at again.
    pub(super) again: bool,
    /// It has followers, whose state may ask for another ISR.
    pub(super) is_replicated: bool,
}

/// How a wait for `acks=all` ended, for the producer.
pub(super) fn code_of(settled: Settled) -> ErrorCode {
    match settled {
        Settled::Acknowledged => ErrorCode::None,
        Settled::NotEnoughReplicas => ErrorCode::NotEnoughReplicasAfterAppend,
    }
}

impl Partition {
    /// Appends a validated batch. `share` is settled when the acknowledgement that `acks` asks for is there,
    /// or with the error if the append is refused. With `epoch`, the append is refused unless this node leads
    /// in that epoch.
    pub(crate) fn append(
        &self,
        batch: Bytes,
        acks: Acks,
        epoch: Option<i32>,
        share: ProduceShare,
        time: AppendTime,
    ) -> Result<Appended, PartitionAppendError> {
        self.append_with(batch, acks, epoch, share, time, |log, batch, epoch| {
            let appended = log.append_leader(batch, epoch, time.wall_ms)?;
            Ok((appended, appended.last_offset + 1, appended.duplicate))
        })
    }

    /// Appends a validated batch if the log ends at `offset`, and says whether it did. `share` is settled when
    /// every in-sync replica has what the log ends with then.
    pub(crate) fn append_at(
        &self,
        offset: i64,
        batch: Bytes,
        share: ProduceShare,
        time: AppendTime,
    ) -> Result<bool, PartitionAppendError> {
        self.append_with(batch, Acks::All, None, share, time, |log, batch, epoch| {
            // Whoever else appends as the leader waits for the lock of the role.
            let end = log.log_end_offset();
            if end != offset {
                return Ok((false, end, true));
            }
            let appended = log.append_leader(batch, epoch, time.wall_ms)?;
            Ok((true, appended.last_offset + 1, appended.duplicate))
        })
    }

    /// Like [`Partition::append`] for a batch of a transaction. One that opens the transaction here needs a guard: see
    /// [`chronik_log::PartitionLog::begin_verification`].
    pub(crate) fn append_transactional(
        &self,
        batch: Bytes,
        guard: Option<VerificationGuard>,
        acks: Acks,
        epoch: Option<i32>,
        share: ProduceShare,
        time: AppendTime,
    ) -> Result<Appended, PartitionAppendError> {
        self.append_with(batch, acks, epoch, share, time, |log, batch, epoch| {
            let appended = log.append_transactional(batch, epoch, time.wall_ms, guard)?;
            Ok((appended, appended.last_offset + 1, appended.duplicate))
        })
    }

    /// Ends a producer's transaction. `share` is settled when no in-sync replica can lose the marker any
    /// more, also if it was there before.
    pub(crate) fn append_marker(
        &self,
        marker: &TransactionMarker,
        share: ProduceShare,
        time: AppendTime,
    ) -> Result<Option<Appended>, PartitionAppendError> {
        self.append_with(Bytes::new(), Acks::All, None, share, time, |log, _, epoch| {
            let appended = log.append_marker(
                marker.producer_id,
                marker.producer_epoch,
                marker.commit,
                marker.coordinator_epoch,
                marker.version,
                epoch,
                time.wall_ms,
            )?;
            Ok((appended, log.log_end_offset(), appended.is_none()))
        })
    }

    /// Whether this node can't advance the high watermark for lack of followers. If it is cut off from the quorum
    /// as well, another node may lead the partition by now.
    pub(crate) fn is_stalled(&self, now_ms: u64) -> bool {
        match &self.role.hold().role {
            ReplicaRole::Leader(leader) => leader.is_stalled(now_ms),
            _ => true,
        }
    }

    /// Whether this node is not the leader, or can't reach a follower that could be elected in its place.
    pub(crate) fn has_rival(&self, now_ms: u64) -> bool {
        match &self.role.hold().role {
            ReplicaRole::Leader(leader) => leader.has_unreachable_follower(now_ms),
            _ => true,
        }
    }

    /// Appends with `append`, which gives its result, the offset to wait for, and whether that was there
    /// before.
    fn append_with<T>(
        &self,
        batch: Bytes,
        acks: Acks,
        epoch: Option<i32>,
        share: ProduceShare,
        time: AppendTime,
        append: impl FnOnce(&Arc<PartitionLog>, Bytes, i32) -> Result<(T, i64, bool), AppendError>,
    ) -> Result<T, PartitionAppendError> {
        // The log hears of its writes through the same lock, so an append is never acknowledged or failed
        // before its waiter is in the queue.
        let mut state = self.role.hold();
        let led = match &mut state.role {
            ReplicaRole::Leader(leader) if epoch.is_none_or(|epoch| epoch == leader.epoch()) => {
                // Also with `acks=1`: the record would be truncated when this node learns of its successor.
                if time.is_cut_off && leader.is_stalled(time.now_ms) {
                    Err(PartitionAppendError::NotLeader)
                } else if acks == Acks::All
                    && let Err(error) = leader.check_in_sync(time.now_ms)
                {
                    Err(error.into())
                } else {
                    Ok(leader)
                }
            }
            _ => Err(PartitionAppendError::NotLeader),
        };
        let appended = match led {
            Ok(leader) if batch.len() > REPLICATED_BATCH_BYTES_MAX && leader.has_followers() => {
                Err(PartitionAppendError::TooLargeToReplicate(batch.len()))
            }
            Ok(leader) => match append(&self.log, batch, leader.epoch()) {
                Ok((appended, end, was_there)) => Ok((appended, end, was_there, leader)),
                Err(error) => Err(error.into()),
            },
            Err(error) => {
                self.log.note_refused(&batch, error.error_code(), time.wall_ms);
                Err(error)
            }
        };
        match appended {
            Ok((appended, end, was_there, leader)) => {
                let timed = if acks == Acks::All { share.timed() } else { None };
                let at_once = match acks {
                    Acks::None => {
                        leader.on_appended(end, time.now_ms);
                        Some(share)
                    }
                    // The timeout is for the followers, as in Kafka. The write comes or fails in a moment, and who
                    // hears of a timeout sends the records again.
                    Acks::Leader => leader.wait_for_write(end, time.now_ms, u64::MAX, share),
                    Acks::All => leader.wait_for_commit(end, time.now_ms, time.deadline_ms, share),
                };
                match at_once {
                    Some(share) => share.settle_now(ErrorCode::None),
                    None if acks == Acks::All => {
                        if let Some(wait) = timed {
                            state.timed.push(end, wait);
                        }
                        self.publish(&state.role);
                        drop(state);
                        if was_there {
                            self.ask_followers_to_flush();
                        }
                    }
                    None => {}
                }
                Ok(appended)
            }
            Err(error) => {
                share.settle_now(error.error_code());
                Err(error)
            }
        }
    }

    /// The log is written up to `end`.
    pub(super) fn on_written(&self, end: i64, wakers: &mut Wakers) {
        {
            let mut state = self.role.hold();
            state.timed.on_written(end);
            let ReplicaRole::Leader(leader) = &mut state.role else { return };
            leader.on_written(end, |share| wakers.add(share.settle(ErrorCode::None)));
        }
        let key = self.key();
        for FeedOf { feed, is_awaited } in self.feeds.shared().iter() {
            feed.poke(key, *is_awaited);
        }
    }

    /// The log is flushed up to `end`.
    pub(super) fn on_flushed(&self, end: i64, wakers: &mut Wakers) -> Flushed {
        let (flushed, advanced) = self.change(wakers, |state, wakers| {
            state.timed.on_flushed(end);
            match &mut state.role {
                ReplicaRole::Leader(leader) => {
                    leader.on_flushed(end, |share| wakers.add(share.settle(ErrorCode::None)));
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

    /// An in-sync follower, or one that would be, has flushed further. True if the high watermark moved.
    pub(super) fn on_ack(
        &self,
        follower: NodeId,
        ack: &Ack,
        now_ms: u64,
        wakers: &mut Wakers,
    ) -> Result<bool, LeaderError> {
        let (taken, advanced) = self.change(wakers, |state, wakers| {
            let ReplicaRole::Leader(leader) = &mut state.role else { return Ok(()) };
            let (epoch, stream, end) = (ack.epoch, ack.stream, ack.flushed_end);
            let acknowledged = |share: ProduceShare| wakers.add(share.settle(ErrorCode::None));
            leader.on_follower_flushed(follower, epoch, stream, end, now_ms, acknowledged).map(|_| ())
        });
        taken.map(|()| advanced)
    }

    /// Appends from offset `from` on failed. A follower lost records that its leader has to send again, so
    /// its stream ends: gives the leader and the stream.
    pub(super) fn on_failed(&self, from: i64, wakers: &mut Wakers) -> Option<(NodeId, StreamId)> {
        let (over, _) = self.change(wakers, |state, wakers| {
            state.timed.clear();
            match &mut state.role {
                ReplicaRole::Leader(leader) => {
                    leader.on_cut(from);
                    // Only these: producers take the error for "not persisted" and send the records again,
                    // under another epoch.
                    leader.fail_above(from, |share| wakers.add(share.settle(ErrorCode::KafkaStorageError)));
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

    /// The partition is deleted, or leaves this node. All who wait are answered with `error`.
    pub(super) fn on_deleted(&self, error: ErrorCode, wakers: &mut Wakers) {
        self.change(wakers, |state, wakers| {
            if let ReplicaRole::Leader(leader) = &mut state.role {
                leader.fail_all(|share| wakers.add(share.settle(error)));
            }
            state.role = ReplicaRole::None;
            // Its log may be being cut, and what the metadata said before counts no more.
            state.next = None;
            state.timed.clear();
        });
        self.watchers.fire(wakers);
    }

    /// Time has passed: answers requests that waited for too long, or that can't be acknowledged any more.
    /// With `is_cut_off`, requests that lack a follower are told to look for another leader.
    pub(super) fn tick(
        &self,
        now_ms: u64,
        is_cut_off: bool,
        wakers: &mut Wakers,
        mut told: impl FnMut(i64, u64, Option<WaitingOn>),
    ) -> Ticked {
        let (ticked, _) = self.change(wakers, |state, wakers| {
            let ReplicaRole::Leader(leader) = &mut state.role else { return Ticked::default() };
            let waiting_on = leader.waiting_on(now_ms);
            leader.expire(now_ms, |AckTimeout { who, last_offset, waited_ms }| {
                told(last_offset, waited_ms, waiting_on);
                wakers.add(who.settle(ErrorCode::RequestTimedOut));
            });
            // A setting that was altered may be all that the high watermark waited for.
            leader.tick(now_ms, |share, settled| wakers.add(share.settle(code_of(settled))));
            if is_cut_off {
                leader.on_cut_off(now_ms, |share| wakers.add(share.settle(ErrorCode::NotLeaderOrFollower)));
            }
            Ticked {
                again: leader.has_waiters() || leader.next_tick_ms().is_some(),
                is_replicated: leader.has_followers(),
            }
        });
        ticked
    }
}
