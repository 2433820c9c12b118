//! The leader's side of the connection to one follower: its partitions and their send positions.
//!
//! Only the keys of partitions with pending data are queued. Frames are built from the log when the connection can
//! accept them, one partition at a time. Memory is thus bounded by the data being written, and no partition waits
//! behind another's backlog. A frame carries only records that are written to the leader's log, so records rolled back
//! by a failed write are never sent.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use chronik_base::sync::Mutex;
use chronik_base::{Capacity, Chunk, LogLimiter, NodeId};
use chronik_log::{PartitionKey, ReadError, ReadRequest};
use chronik_peer::{BulkSource, InboundLink, OutFrame};
use chronik_replica::StreamId;

use super::balancing::Balancing;
use crate::context::ReplicaContext;
use crate::options::throttle_rate;
use crate::partition::follower_feed::FollowerFeed;
use crate::partition::state::Partition;
use crate::reader::local::LocalReads;
use crate::throttle::ReplicationThrottle;
use crate::wire::{self, AppendHead, LeaderOffsets, SEND_QUEUE_FULL};

/// The record bytes per frame. A larger batch is sent alone.
const FRAME_BYTES: Capacity = Capacity::new(256 << 10, 200);

/// The reader and the throttles that all feeds share.
pub(crate) struct FeedSource {
    context: Arc<ReplicaContext>,
    pub(crate) reader: Arc<LocalReads>,
    pub(crate) throttle: ReplicationThrottle,
    pub(crate) balancing: Balancing,
}

impl FeedSource {
    pub(crate) fn new(context: &Arc<ReplicaContext>) -> Arc<Self> {
        let config = &context.settings.fixed;
        Arc::new(Self {
            context: context.clone(),
            reader: LocalReads::for_followers(),
            throttle: ReplicationThrottle::new(throttle_rate(config)),
            balancing: Balancing::new(config.balancer_throttle_bytes_per_sec),
        })
    }
}

/// The replication feed to one follower over one connection.
pub(crate) struct Feed {
    pub(crate) follower: NodeId,
    link: InboundLink,
    source: Weak<FeedSource>,
    state: Mutex<FeedState>,
    /// Rate-limits log lines, since a follower keeps resubscribing to a partition that cannot be sent.
    problem_lines: LogLimiter,
    /// A timer will wake the connection for the balancer's throttle.
    has_timer: Arc<AtomicBool>,
}

#[derive(Default)]
struct FeedState {
    followed: HashMap<PartitionKey, FeedPartition>,
    /// Partitions with pending data, without duplicates.
    live: VecDeque<PartitionKey>,
    /// Partitions with pending data that no producer waits for. They yield to the others, and are throttled.
    catching_up: VecDeque<PartitionKey>,
}

/// One partition that the follower replicates.
#[derive(Clone)]
struct FeedPartition {
    partition: Arc<Partition>,
    epoch: i32,
    stream: StreamId,
    next: i64,
    is_queued: bool,
    /// Whether it is in the queue of partitions that producers wait for.
    is_live: bool,
    /// The value last sent to the follower.
    high_watermark: i64,
    log_start: i64,
    /// Whether the follower may have records for which no fsync was requested.
    lacks_flush: bool,
}

/// The result of a partition's turn.
enum FeedTurn {
    Frame { frame: OutFrame, more: bool },
    Nothing,
    Ended,
}

/// Which catching-up partitions a throttle delays.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ThrottleScope {
    None,
    /// Only this one, which the balancer moves. There are at most `balancer.max.concurrent.moves` such partitions.
    This,
    All,
}

impl FeedState {
    /// Queues a partition with pending data. Returns whether the connection must be woken.
    fn queue(&mut self, key: PartitionKey, is_awaited: bool) -> bool {
        let Self { followed, live, catching_up } = self;
        let Some(one) = followed.get_mut(&key) else { return false };
        if one.is_queued {
            if one.is_live || !is_awaited {
                return false;
            }
            // Producers now wait for it, so it must bypass the throttle. It is near the end of that queue.
            if let Some(at) = catching_up.iter().rposition(|other| *other == key) {
                catching_up.remove(at);
            }
        }
        (one.is_queued, one.is_live) = (true, is_awaited);
        let queue = if is_awaited { live } else { catching_up };
        queue.push_back(key);
        queue.len() == 1
    }

    /// Dequeues the next partition, with whether producers wait for it. Returns `None` if there is none, or if `wait`
    /// throttles the catching-up partitions.
    fn begin_turn(
        &mut self,
        wait: &impl Fn(PartitionKey) -> ThrottleScope,
    ) -> Option<(PartitionKey, FeedPartition, bool)> {
        loop {
            let (key, is_live) = match self.live.pop_front() {
                Some(key) => (key, true),
                None => {
                    let mut waits = self.catching_up.iter().map(|key| wait(*key)).enumerate();
                    let (at, ThrottleScope::None) = waits.find(|(_, wait)| *wait != ThrottleScope::This)?
                    else {
                        return None;
                    };
                    (self.catching_up.remove(at)?, false)
                }
            };
            if let Some(one) = self.followed.get_mut(&key) {
                // Data that arrives during its turn queues it again.
                one.is_queued = false;
                let turn = one.clone();
                // A waiter that arrives during its turn may be too late for the frame's fsync flag.
                one.lacks_flush = true;
                return Some((key, turn, is_live));
            }
        }
    }

    /// Stores a partition's state `after` its turn. Returns the frame to send, unless there is none or the stream has
    /// ended meanwhile.
    fn end_turn(
        &mut self,
        key: PartitionKey,
        after: &FeedPartition,
        is_live: bool,
        turn: FeedTurn,
    ) -> Option<OutFrame> {
        let one = self.followed.get_mut(&key).filter(|one| one.stream == after.stream)?;
        one.lacks_flush = after.lacks_flush;
        match turn {
            FeedTurn::Frame { frame, more } => {
                one.next = after.next;
                (one.high_watermark, one.log_start) = (after.high_watermark, after.log_start);
                if more && !one.is_queued {
                    (one.is_queued, one.is_live) = (true, is_live);
                    let queue = if is_live { &mut self.live } else { &mut self.catching_up };
                    queue.push_back(key);
                }
                Some(frame)
            }
            FeedTurn::Nothing => None,
            FeedTurn::Ended => {
                let place = wire::encode_stream_key(key, one.stream);
                self.followed.remove(&key);
                Some(OutFrame::new(wire::ENDED, vec![Chunk::Bytes(place)]))
            }
        }
    }

    /// Records that a waiter needs the sent records fsynced. Returns the stream if the follower needs an explicit
    /// request, which most frames already include.
    fn request_flush(&mut self, key: PartitionKey) -> Option<StreamId> {
        let one = self.followed.get_mut(&key)?;
        std::mem::take(&mut one.lacks_flush).then_some(one.stream)
    }

    /// Records that the fsync request could not be sent.
    fn still_lacks_flush(&mut self, key: PartitionKey, stream: StreamId) {
        if let Some(one) = self.followed.get_mut(&key).filter(|one| one.stream == stream) {
            one.lacks_flush = true;
        }
    }
}

/// Returns the next frame, and its partition if no producer waits for it. `read` builds the frame from the
/// log. The lock is released meanwhile, because the log's writer needs it to signal new records, and writes nothing
/// more until it has.
fn next_frame(
    state: &Mutex<FeedState>,
    wait: impl Fn(PartitionKey) -> ThrottleScope,
    read: impl Fn(PartitionKey, &mut FeedPartition, bool) -> FeedTurn,
) -> Option<(OutFrame, Option<PartitionKey>)> {
    loop {
        let (key, mut one, is_live) = state.lock().begin_turn(&wait)?;
        let turn = read(key, &mut one, is_live);
        let frame = state.lock().end_turn(key, &one, is_live, turn);
        if let Some(frame) = frame {
            return Some((frame, (!is_live).then_some(key)));
        }
    }
}

impl Feed {
    pub(crate) fn new(source: Weak<FeedSource>, link: InboundLink) -> Arc<Self> {
        Arc::new(Self {
            follower: link.peer().node(),
            link,
            source,
            state: Mutex::default(),
            problem_lines: LogLimiter::default(),
            has_timer: Arc::default(),
        })
    }

    /// Starts streaming `partition` from `next`, as its leader in `epoch`. Replaces any earlier stream.
    pub(crate) fn follow(&self, partition: &Arc<Partition>, epoch: i32, stream: StreamId, next: i64) {
        let key = partition.key();
        {
            let mut state = self.state.lock();
            let old = state.followed.get(&key).map(|old| (old.is_queued, old.is_live));
            let (is_queued, is_live) = old.unwrap_or_default();
            let followed = FeedPartition {
                partition: partition.clone(),
                epoch,
                stream,
                next,
                is_queued,
                is_live,
                high_watermark: -1,
                log_start: -1,
                lacks_flush: true,
            };
            state.followed.insert(key, followed);
        }
        self.mark_pending(key, false);
    }

    /// Sends a control message ahead of the batches. The follower relies on it, and it is never resent. If the
    /// connection cannot accept it, the connection is closed and the follower resubscribes on the next one.
    pub(crate) fn send_control(&self, kind: u8, payload: Bytes) {
        if let Err(error) = self.link.send(kind, vec![Chunk::Bytes(payload)]) {
            tracing::debug!(follower = self.follower, %error, "failed to send control message to follower");
            self.link.close(SEND_QUEUE_FULL);
        }
    }

    /// Closes the feed and returns its streams.
    pub(crate) fn end(&self) -> Vec<(Arc<Partition>, StreamId)> {
        let followed = std::mem::take(&mut self.state.lock().followed);
        followed.into_values().map(|one| (one.partition, one.stream)).collect()
    }

    fn turn(
        reader: &Arc<LocalReads>,
        follower: NodeId,
        key: PartitionKey,
        one: &mut FeedPartition,
        is_live: bool,
        may_log: impl Fn() -> Option<u64>,
    ) -> FeedTurn {
        let partition = &one.partition;
        let high_watermark = partition.log.high_watermark();
        let log_start = partition.log.log_start_offset();
        let end = partition.log.written_offset();
        // Check this after reading the offsets: a successor's offsets do not apply to records from this leader.
        if partition.led_epoch() != Some(one.epoch) {
            return FeedTurn::Ended;
        }
        if one.next >= end {
            // Records may be written and sent just before their producer is known to be waiting.
            if one.lacks_flush && partition.wants_flush() {
                one.lacks_flush = false;
                let place = wire::encode_stream_key(key, one.stream);
                let frame = OutFrame::new(wire::FLUSH, vec![Chunk::Bytes(place)]);
                // The high watermark or log start offset may have moved too.
                return FeedTurn::Frame { frame, more: true };
            }
            if one.high_watermark >= high_watermark && one.log_start >= log_start {
                return FeedTurn::Nothing;
            }
            (one.high_watermark, one.log_start) = (high_watermark, log_start);
            let (stream, leader_epoch) = (one.stream, one.epoch);
            let offsets = LeaderOffsets { key, stream, leader_epoch, high_watermark, log_start };
            let frame =
                OutFrame::new(wire::PROGRESS, vec![Chunk::Bytes(wire::encode_leader_offsets(&offsets))]);
            return FeedTurn::Frame { frame, more: false };
        }
        // A copy starts with the first batch, even if the log start offset is inside it.
        let request = ReadRequest {
            offset: one.next.max(log_start),
            max_bytes: FRAME_BYTES.get(),
            upper_bound: end,
            at_least_one: true,
            is_committed: false,
            // A follower that rejects a corrupt batch resubscribes at its offset.
            verifies: one.high_watermark < 0,
        };
        // The other partitions go ahead, and the load queues this one again.
        let Some(read) = reader.read(partition, &request, None) else { return FeedTurn::Nothing };
        match read {
            Ok((plan, _)) if plan.next_offset > one.next => {
                // A follower that is catching up to join the ISR must fsync too.
                let flush = partition.wants_flush() || !is_live;
                let head = AppendHead {
                    key,
                    stream: one.stream,
                    leader_epoch: one.epoch,
                    from: one.next,
                    to: plan.next_offset,
                    high_watermark,
                    log_start,
                    flush,
                };
                let mut chunks = Vec::with_capacity(1 + plan.chunks.len());
                let head = wire::encode_append(&head);
                let checked_bytes = head.len();
                chunks.push(Chunk::Bytes(head));
                // Batches carry their own checksums, which the follower verifies.
                chunks.extend(plan.chunks);
                (one.high_watermark, one.log_start) = (high_watermark, log_start);
                // The follower's fsync covers all of its records.
                one.lacks_flush = !flush;
                one.next = plan.next_offset;
                let frame = OutFrame::partly_checked(wire::APPEND, chunks, checked_bytes);
                if frame.payload_bytes() > chronik_peer::PAYLOAD_BYTES_MAX {
                    // It was appended while the partition had one replica. Sending it would end the connection,
                    // and with it the replication of all other partitions.
                    if let Some(suppressed) = may_log() {
                        tracing::error!(
                            topic = %partition.topic,
                            partition = partition.index,
                            follower,
                            bytes = frame.payload_bytes(),
                            next_offset = plan.next_offset,
                            suppressed,
                            "record batch is too large to replicate; cancel the reassignment, or delete the records before next_offset"
                        );
                    }
                    return FeedTurn::Ended;
                }
                FeedTurn::Frame { frame, more: one.next < end }
            }
            // A recent write was rolled back, or compaction is running. The follower resubscribes.
            Ok(_) => FeedTurn::Ended,
            Err(ReadError::OutOfRange(_)) => FeedTurn::Ended,
            Err(error) => {
                if let Some(suppressed) = may_log() {
                    tracing::warn!(
                        topic = %partition.topic,
                        partition = partition.index,
                        follower,
                        %error,
                        suppressed,
                        "failed to read the log for a follower"
                    );
                }
                FeedTurn::Ended
            }
        }
    }
}

impl BulkSource for Feed {
    /// Returns the next frame, or `None` if there is nothing to send or everything is throttled.
    fn next(&self) -> Option<OutFrame> {
        let source = self.source.upgrade()?;
        let throttle: &ReplicationThrottle = &source.throttle;
        let balancing = &source.balancing;
        let wait = |key| {
            let now_ms = source.context.node.now_ms();
            if let Some(wait) = throttle.wait(now_ms) {
                let link = self.link.clone();
                source.context.run_after(wait, move || link.wake());
                return ThrottleScope::All;
            }
            let wait = balancing.is_copy(key, self.follower).then(|| balancing.throttle.wait(now_ms));
            let Some(Some(wait)) = wait else { return ThrottleScope::None };
            if !self.has_timer.swap(true, Ordering::AcqRel) {
                let (link, has_timer) = (self.link.clone(), self.has_timer.clone());
                source.context.run_after(wait, move || {
                    has_timer.store(false, Ordering::Release);
                    link.wake();
                });
            }
            ThrottleScope::This
        };
        let may_log = || self.problem_lines.allow(source.context.node.now_ms());
        let turn = |key, one: &mut FeedPartition, is_live| {
            Self::turn(&source.reader, self.follower, key, one, is_live, may_log)
        };
        let (frame, catching_up) = next_frame(&self.state, wait, turn)?;
        if let Some(key) = catching_up {
            throttle.spend(frame.payload_bytes());
            if balancing.is_copy(key, self.follower) {
                balancing.throttle.spend(frame.payload_bytes());
            }
        }
        Some(frame)
    }
}

impl FollowerFeed for Feed {
    fn follower(&self) -> NodeId {
        self.follower
    }

    fn mark_pending(&self, key: PartitionKey, is_awaited: bool) {
        let wake = self.state.lock().queue(key, is_awaited);
        if wake {
            self.link.wake();
        }
    }

    fn leave(&self, key: PartitionKey, stream: StreamId) {
        let mut state = self.state.lock();
        if state.followed.get(&key).is_some_and(|one| one.stream == stream) {
            state.followed.remove(&key);
        }
    }

    fn forget(&self, key: PartitionKey) {
        self.state.lock().followed.remove(&key);
    }

    fn end_stream(&self, key: PartitionKey) {
        let followed = self.state.lock().followed.remove(&key);
        if let Some(one) = followed {
            self.send_control(wire::ENDED, wire::encode_stream_key(key, one.stream));
        }
    }

    fn request_flush(&self, key: PartitionKey) {
        let stream = self.state.lock().request_flush(key);
        let Some(stream) = stream else { return };
        let place = vec![Chunk::Bytes(wire::encode_stream_key(key, stream))];
        if let Err(error) = self.link.send(wire::FLUSH, place) {
            // The waiter will retry, and `flush.ms` bounds the wait.
            tracing::debug!(follower = self.follower, %error, "failed to send fsync request to follower");
            self.state.lock().still_lacks_flush(key, stream);
        }
    }

    fn has_unsent_offsets(&self, key: PartitionKey) -> bool {
        self.state.lock().followed.get(&key).is_some_and(|one| {
            one.high_watermark < one.partition.log.high_watermark()
                || one.log_start < one.partition.log.log_start_offset()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition_tests::World;

    fn followed(world: &World) -> FeedPartition {
        FeedPartition {
            partition: world.partition.clone(),
            epoch: 0,
            stream: StreamId { broker_epoch: 1, number: 1 },
            next: 0,
            is_queued: false,
            is_live: false,
            high_watermark: -1,
            log_start: -1,
            lacks_flush: true,
        }
    }

    #[test]
    fn writers_are_not_blocked_by_reads_of_old_records() {
        let world = World::new();
        let (key, state) = (world.partition.key(), Mutex::new(FeedState::default()));
        state.lock().followed.insert(key, followed(&world));
        assert!(state.lock().queue(key, false));
        let wait = |_| ThrottleScope::None;
        let sent = next_frame(&state, wait, |key, one, _| {
            // Signal new data, as the log does after a write.
            let mut state = state.try_lock().unwrap();
            assert!(state.queue(key, true), "the connection has to hear of it");
            one.next = 7;
            FeedTurn::Frame { frame: OutFrame::new(wire::APPEND, Vec::new()), more: true }
        });
        assert!(sent.is_some_and(|(_, catching_up)| catching_up == Some(key)));
        {
            let state = state.lock();
            assert_eq!((state.live.len(), state.catching_up.len()), (1, 0), "it waits once");
            assert_eq!(state.followed.get(&key).map(|one| one.next), Some(7));
        }
        let sent = next_frame(&state, wait, |key, _, _| {
            state.lock().followed.remove(&key);
            FeedTurn::Frame { frame: OutFrame::new(wire::APPEND, Vec::new()), more: true }
        });
        assert!(sent.is_none(), "the follower was notified that the stream ended");
    }

    #[test]
    fn a_queued_follower_bypasses_the_throttle_once_it_joins_the_isr() {
        let world = World::new();
        let key = world.partition.key();
        let mut state = FeedState::default();
        assert!(!state.queue(key, true), "it has no follower");
        state.followed.insert(key, followed(&world));
        assert!(state.queue(key, false) && !state.queue(key, false));
        assert_eq!((state.live.len(), state.catching_up.len()), (0, 1));
        assert!(state.queue(key, true), "the connection may sleep until the throttle lets it go on");
        assert!(!state.queue(key, true) && !state.queue(key, false));
        assert_eq!((state.live.len(), state.catching_up.len()), (1, 0));
    }

    #[test]
    fn a_throttled_move_of_the_balancer_delays_no_other_replica() {
        let world = World::new();
        let moved = world.partition.key();
        let other = PartitionKey { partition: moved.partition + 1, ..moved };
        let mut state = FeedState::default();
        for key in [moved, other] {
            state.followed.insert(key, followed(&world));
            state.queue(key, false);
        }
        let mut next = |of_moved, of_other| {
            state.begin_turn(&|key| if key == moved { of_moved } else { of_other }).map(|(key, ..)| key)
        };
        assert_eq!(next(ThrottleScope::This, ThrottleScope::All), None);
        assert_eq!(
            (next(ThrottleScope::This, ThrottleScope::None), next(ThrottleScope::This, ThrottleScope::None)),
            (Some(other), None)
        );
        assert_eq!(next(ThrottleScope::None, ThrottleScope::None), Some(moved));
    }

    #[test]
    fn a_flush_is_requested_only_if_no_frame_requested_it() {
        let world = World::new();
        let (key, state) = (world.partition.key(), Mutex::new(FeedState::default()));
        let one = followed(&world);
        let stream = one.stream;
        state.lock().followed.insert(key, one);
        let needs_request = || state.lock().request_flush(key) == Some(stream);
        assert!(needs_request(), "the follower came with records of its own");
        assert!(!needs_request(), "the fsync was just requested");
        let send = |flush: bool| {
            state.lock().queue(key, true);
            let read = |_: PartitionKey, one: &mut FeedPartition, _: bool| {
                assert!(needs_request(), "the frame may be built before the waiter is known");
                one.lacks_flush = !flush;
                FeedTurn::Frame { frame: OutFrame::new(wire::APPEND, Vec::new()), more: false }
            };
            assert!(next_frame(&state, |_| ThrottleScope::None, read).is_some());
        };
        send(true);
        assert!(!needs_request(), "the frame has requested it");
        send(false);
        assert!(needs_request() && !needs_request());
        state.lock().queue(key, true);
        assert!(next_frame(&state, |_| ThrottleScope::None, |_, _, _| FeedTurn::Nothing).is_none());
        assert!(!needs_request(), "nothing more was sent");
    }

    #[test]
    fn a_flush_is_requested_for_a_record_sent_before_its_producer_waited() {
        let world = World::leading();
        let partition = &world.partition;
        let mut one = FeedPartition { epoch: partition.leader_epoch(), ..followed(&world) };
        let reader = LocalReads::for_followers();
        let mut turn = || match Feed::turn(&reader, 2, partition.key(), &mut one, true, || None) {
            FeedTurn::Frame { frame, .. } => Some(frame.payload_bytes()),
            FeedTurn::Nothing => None,
            FeedTurn::Ended => panic!("it leads"),
        };
        assert!(turn().is_some() && turn().is_none());
        partition.watchers.add(&Arc::default());
        let place = wire::encode_stream_key(partition.key(), StreamId { broker_epoch: 1, number: 1 });
        assert_eq!((turn(), turn()), (Some(place.len()), None));
    }
}
