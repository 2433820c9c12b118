//! The leader's side of a connection to one follower: which partitions it follows, and what of them it has
//! not been sent.
//!
//! Nothing is queued but the names of partitions that have news. Frames are made when the connection can take
//! them, from the log, one partition after the other, so that memory is bounded by what is being written, and
//! no partition waits for another's history. A frame carries only what is written in the leader's log: what a
//! failed write takes back was never sent.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;
use chronik_base::{Capacity, Chunk, NodeId};
use chronik_log::{PartitionKey, ReadError};
use chronik_peer::{InboundLink, OutFrame, Source};
use chronik_replica::StreamId;

use super::Replicas;
use super::messages::NO_ROOM;
use super::partition::Partition;
use super::throttle::Throttle;
use super::wire::{self, AppendHead, Marks};
use crate::util::rate_limit::RateLimit;
use crate::util::sync::Hold;

/// Bytes of record batches in one frame; a larger batch goes alone.
const FRAME_BYTES: Capacity = Capacity::new(256 << 10, 200);

/// What one follower is sent over one connection.
pub(super) struct Feed {
    pub(super) follower: NodeId,
    link: InboundLink,
    replicas: Weak<Replicas>,
    state: Mutex<State>,
    /// A follower that can't be sent a partition subscribes to it again and again.
    problem_lines: RateLimit,
    /// A timer will wake the connection for the balancer's throttle.
    has_timer: Arc<AtomicBool>,
}

#[derive(Default)]
struct State {
    followed: HashMap<PartitionKey, Followed>,
    /// Partitions with news, each once.
    live: VecDeque<PartitionKey>,
    /// The same, of those that no producer waits for: they wait for the others, and for the throttle.
    catching_up: VecDeque<PartitionKey>,
}

/// One partition that the follower follows.
#[derive(Clone)]
struct Followed {
    partition: Arc<Partition>,
    epoch: i32,
    stream: StreamId,
    next: i64,
    is_queued: bool,
    /// It waits among those that producers wait for.
    is_live: bool,
    /// What the follower was told last.
    high_watermark: i64,
    log_start: i64,
    /// The follower may have records that it was not asked to flush.
    lacks_flush: bool,
}

/// What becomes of a partition after its turn.
enum Turn {
    Frame { frame: OutFrame, more: bool },
    Nothing,
    Ended,
}

/// Which of the partitions that catch up a throttle delays.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wait {
    None,
    /// Only this one, which the balancer moves. There are at most `balancer.max.concurrent.moves` such partitions.
    This,
    All,
}

impl State {
    /// Lets a partition with news wait for its turn. True if the connection has to hear of it.
    fn queue(&mut self, key: PartitionKey, is_awaited: bool) -> bool {
        let Self { followed, live, catching_up } = self;
        let Some(one) = followed.get_mut(&key) else { return false };
        if one.is_queued {
            if one.is_live || !is_awaited {
                return false;
            }
            // Producers have begun to wait for it: not for the throttle as well. It is one of the last there.
            if let Some(at) = catching_up.iter().rposition(|other| *other == key) {
                catching_up.remove(at);
            }
        }
        (one.is_queued, one.is_live) = (true, is_awaited);
        let queue = if is_awaited { live } else { catching_up };
        queue.push_back(key);
        queue.len() == 1
    }

    /// Takes out the partition whose turn it is, and says whether producers wait for it. `None` if there is
    /// none, or `wait` says that those that catch up have to wait.
    fn begin_turn(&mut self, wait: &impl Fn(PartitionKey) -> Wait) -> Option<(PartitionKey, Followed, bool)> {
        loop {
            let (key, is_live) = match self.live.pop_front() {
                Some(key) => (key, true),
                None => {
                    let mut waits = self.catching_up.iter().map(|key| wait(*key)).enumerate();
                    let (at, Wait::None) = waits.find(|(_, wait)| *wait != Wait::This)? else { return None };
                    (self.catching_up.remove(at)?, false)
                }
            };
            if let Some(one) = self.followed.get_mut(&key) {
                // What comes during its turn is news again.
                one.is_queued = false;
                let turn = one.clone();
                // Who comes to wait during its turn may be too late for the frame to say so.
                one.lacks_flush = true;
                return Some((key, turn, is_live));
            }
        }
    }

    /// Notes what became of a partition in its turn, which left it as `after`. Gives the frame to send, if
    /// any: none of a stream that has ended meanwhile.
    fn end_turn(
        &mut self,
        key: PartitionKey,
        after: &Followed,
        is_live: bool,
        turn: Turn,
    ) -> Option<OutFrame> {
        let one = self.followed.get_mut(&key).filter(|one| one.stream == after.stream)?;
        one.lacks_flush = after.lacks_flush;
        match turn {
            Turn::Frame { frame, more } => {
                one.next = after.next;
                (one.high_watermark, one.log_start) = (after.high_watermark, after.log_start);
                if more && !one.is_queued {
                    (one.is_queued, one.is_live) = (true, is_live);
                    let queue = if is_live { &mut self.live } else { &mut self.catching_up };
                    queue.push_back(key);
                }
                Some(frame)
            }
            Turn::Nothing => None,
            Turn::Ended => {
                let place = wire::encode_place(key, one.stream);
                self.followed.remove(&key);
                Some(OutFrame::new(wire::ENDED, vec![Chunk::Bytes(place)]))
            }
        }
    }

    /// Somebody waits for the flush of what was sent. Gives the stream if the follower has to be asked for it:
    /// most frames have done that already.
    fn ask_for_flush(&mut self, key: PartitionKey) -> Option<StreamId> {
        let one = self.followed.get_mut(&key)?;
        std::mem::take(&mut one.lacks_flush).then_some(one.stream)
    }

    /// The follower could not be asked.
    fn still_lacks_flush(&mut self, key: PartitionKey, stream: StreamId) {
        if let Some(one) = self.followed.get_mut(&key).filter(|one| one.stream == stream) {
            one.lacks_flush = true;
        }
    }
}

/// The next frame, and its partition if no producer waits for it. `read` makes it, and may wait for the disk. The
/// lock is free meanwhile: the log's writer needs it to tell of new records, and writes nothing more before it has.
fn next_frame(
    state: &Mutex<State>,
    wait: impl Fn(PartitionKey) -> Wait,
    read: impl Fn(PartitionKey, &mut Followed, bool) -> Turn,
) -> Option<(OutFrame, Option<PartitionKey>)> {
    loop {
        let (key, mut one, is_live) = state.hold().begin_turn(&wait)?;
        let turn = read(key, &mut one, is_live);
        let frame = state.hold().end_turn(key, &one, is_live, turn);
        if let Some(frame) = frame {
            return Some((frame, (!is_live).then_some(key)));
        }
    }
}

impl Feed {
    pub(super) fn new(replicas: Weak<Replicas>, link: InboundLink) -> Arc<Self> {
        Arc::new(Self {
            follower: link.peer().node(),
            link,
            replicas,
            state: Mutex::default(),
            problem_lines: RateLimit::default(),
            has_timer: Arc::default(),
        })
    }

    /// Sends `partition` from `next` on, as its leader in `epoch`, in place of any earlier stream.
    pub(super) fn follow(&self, partition: &Arc<Partition>, epoch: i32, stream: StreamId, next: i64) {
        let key = partition.key();
        {
            let mut state = self.state.hold();
            let old = state.followed.get(&key).map(|old| (old.is_queued, old.is_live));
            let (is_queued, is_live) = old.unwrap_or_default();
            let followed = Followed {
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
        self.poke(key, false);
    }

    /// The partition has news. `is_awaited` says in which queue it waits.
    pub(super) fn poke(&self, key: PartitionKey, is_awaited: bool) {
        let wake = self.state.hold().queue(key, is_awaited);
        if wake {
            self.link.wake();
        }
    }

    /// The follower has no use for this stream any more.
    pub(super) fn leave(&self, key: PartitionKey, stream: StreamId) {
        let mut state = self.state.hold();
        if state.followed.get(&key).is_some_and(|one| one.stream == stream) {
            state.followed.remove(&key);
        }
    }

    /// Ends the stream and tells the follower. A follower that was removed from the replicas and added again
    /// may hear of both changes at once, see no difference, and wait for records for ever.
    pub(super) fn end_stream(&self, key: PartitionKey) {
        let followed = self.state.hold().followed.remove(&key);
        if let Some(one) = followed {
            self.tell(wire::ENDED, wire::encode_place(key, one.stream));
        }
    }

    /// Somebody waits for the flush of what was sent.
    pub(super) fn ask_for_flush(&self, key: PartitionKey) {
        let stream = self.state.hold().ask_for_flush(key);
        let Some(stream) = stream else { return };
        let place = vec![Chunk::Bytes(wire::encode_place(key, stream))];
        if let Err(error) = self.link.send(wire::FLUSH, place) {
            // Whoever waits asks again, and `flush.ms` limits the wait.
            tracing::debug!(follower = self.follower, "not asked for a flush: {error}");
            self.state.hold().still_lacks_flush(key, stream);
        }
    }

    /// Sends a small message ahead of the batches. The follower counts on it, and nobody repeats it: where the
    /// connection doesn't take it, that ends, and the follower subscribes again on the next.
    pub(super) fn tell(&self, kind: u8, payload: Bytes) {
        if let Err(error) = self.link.send(kind, vec![Chunk::Bytes(payload)]) {
            tracing::debug!(follower = self.follower, "not told: {error}");
            self.link.close(NO_ROOM);
        }
    }

    /// The streams that end with the connection.
    pub(super) fn end(&self) -> Vec<(Arc<Partition>, StreamId)> {
        let followed = std::mem::take(&mut self.state.hold().followed);
        followed.into_values().map(|one| (one.partition, one.stream)).collect()
    }

    /// True if the high watermark or the log start offset moved since the follower was told.
    pub(super) fn owes_marks(&self, key: PartitionKey) -> bool {
        self.state.hold().followed.get(&key).is_some_and(|one| {
            one.high_watermark < one.partition.high_watermark()
                || one.log_start < one.partition.log.log_start_offset()
        })
    }

    fn turn(
        follower: NodeId,
        key: PartitionKey,
        one: &mut Followed,
        is_live: bool,
        may_log: impl Fn() -> Option<u64>,
    ) -> Turn {
        let partition = &one.partition;
        let high_watermark = partition.high_watermark();
        let log_start = partition.log.log_start_offset();
        let end = partition.log.written_offset();
        // Looked at after the marks: a successor's say nothing of what the follower has from this leader.
        if partition.led_epoch() != Some(one.epoch) {
            return Turn::Ended;
        }
        if one.next >= end {
            // Records may be written, and sent, a moment before it is known that their producer waits.
            if one.lacks_flush && partition.wants_flush() {
                one.lacks_flush = false;
                let place = wire::encode_place(key, one.stream);
                let frame = OutFrame::new(wire::FLUSH, vec![Chunk::Bytes(place)]);
                // The marks may have moved as well.
                return Turn::Frame { frame, more: true };
            }
            if one.high_watermark >= high_watermark && one.log_start >= log_start {
                return Turn::Nothing;
            }
            (one.high_watermark, one.log_start) = (high_watermark, log_start);
            let (stream, leader_epoch) = (one.stream, one.epoch);
            let marks = Marks { key, stream, leader_epoch, high_watermark, log_start };
            let frame = OutFrame::new(wire::PROGRESS, vec![Chunk::Bytes(wire::encode_marks(&marks))]);
            return Turn::Frame { frame, more: false };
        }
        // A copy begins with the first batch, also where the log starts in the midst of it.
        match partition.log.read(one.next.max(log_start), FRAME_BYTES.get(), end, true) {
            Ok(plan) if plan.next_offset > one.next => {
                // One that is to come into sync is waited for, too.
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
                // Batches carry checksums of their own, which the follower looks at.
                chunks.extend(plan.chunks);
                (one.high_watermark, one.log_start) = (high_watermark, log_start);
                // The follower flushes all that it has.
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
                    return Turn::Ended;
                }
                Turn::Frame { frame, more: one.next < end }
            }
            // What was written a moment ago was taken back, or compaction is at work: the follower asks
            // again.
            Ok(_) => Turn::Ended,
            Err(ReadError::OutOfRange(_)) => Turn::Ended,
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
                Turn::Ended
            }
        }
    }
}

impl Source for Feed {
    /// The next frame, or `None` while there is nothing to send (or the throttle holds back what there is).
    fn next(&self) -> Option<OutFrame> {
        let replicas = self.replicas.upgrade()?;
        let throttle: &Throttle = &replicas.throttle;
        let balancing = &replicas.balancing;
        let wait = |key| {
            let now_ms = replicas.node.now_ms();
            if let Some(wait) = throttle.wait(now_ms) {
                let link = self.link.clone();
                replicas.later(wait, move || link.wake());
                return Wait::All;
            }
            let wait = balancing.is_copy(key, self.follower).then(|| balancing.throttle.wait(now_ms));
            let Some(Some(wait)) = wait else { return Wait::None };
            if !self.has_timer.swap(true, Ordering::AcqRel) {
                let (link, has_timer) = (self.link.clone(), self.has_timer.clone());
                replicas.later(wait, move || {
                    has_timer.store(false, Ordering::Release);
                    link.wake();
                });
            }
            Wait::This
        };
        let may_log = || self.problem_lines.allow(replicas.node.now_ms());
        let turn = |key, one: &mut Followed, is_live| Self::turn(self.follower, key, one, is_live, may_log);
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

#[cfg(test)]
mod tests {
    use super::super::partition_tests::World;
    use super::*;

    fn followed(world: &World) -> Followed {
        Followed {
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
    fn who_writes_does_not_wait_until_old_records_are_read() {
        let world = World::new();
        let (key, state) = (world.partition.key(), Mutex::new(State::default()));
        state.hold().followed.insert(key, followed(&world));
        assert!(state.hold().queue(key, false));
        let wait = |_| Wait::None;
        let sent = next_frame(&state, wait, |key, one, _| {
            // As the log does when it has written something.
            let mut state = state.try_lock().unwrap();
            assert!(state.queue(key, true), "the connection has to hear of it");
            one.next = 7;
            Turn::Frame { frame: OutFrame::new(wire::APPEND, Vec::new()), more: true }
        });
        assert!(sent.is_some_and(|(_, catching_up)| catching_up == Some(key)));
        {
            let state = state.hold();
            assert_eq!((state.live.len(), state.catching_up.len()), (1, 0), "it waits once");
            assert_eq!(state.followed.get(&key).map(|one| one.next), Some(7));
        }
        let sent = next_frame(&state, wait, |key, _, _| {
            state.hold().followed.remove(&key);
            Turn::Frame { frame: OutFrame::new(wire::APPEND, Vec::new()), more: true }
        });
        assert!(sent.is_none(), "the follower was told that the stream is over");
    }

    #[test]
    fn a_replica_that_gets_in_sync_while_it_waits_does_not_wait_for_the_throttle() {
        let world = World::new();
        let key = world.partition.key();
        let mut state = State::default();
        assert!(!state.queue(key, true), "nobody follows it");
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
        let mut state = State::default();
        for key in [moved, other] {
            state.followed.insert(key, followed(&world));
            state.queue(key, false);
        }
        let mut next = |of_moved, of_other| {
            state.begin_turn(&|key| if key == moved { of_moved } else { of_other }).map(|(key, ..)| key)
        };
        assert_eq!(next(Wait::This, Wait::All), None);
        assert_eq!((next(Wait::This, Wait::None), next(Wait::This, Wait::None)), (Some(other), None));
        assert_eq!(next(Wait::None, Wait::None), Some(moved));
    }

    #[test]
    fn a_flush_is_asked_for_only_where_no_frame_has_done_it() {
        let world = World::new();
        let (key, state) = (world.partition.key(), Mutex::new(State::default()));
        let one = followed(&world);
        let stream = one.stream;
        state.hold().followed.insert(key, one);
        let asks = || state.hold().ask_for_flush(key) == Some(stream);
        assert!(asks(), "the follower came with records of its own");
        assert!(!asks(), "it was asked a moment ago");
        let send = |flush: bool| {
            state.hold().queue(key, true);
            let read = |_: PartitionKey, one: &mut Followed, _: bool| {
                assert!(asks(), "the frame may be made too early to say that somebody waits");
                one.lacks_flush = !flush;
                Turn::Frame { frame: OutFrame::new(wire::APPEND, Vec::new()), more: false }
            };
            assert!(next_frame(&state, |_| Wait::None, read).is_some());
        };
        send(true);
        assert!(!asks(), "the frame has asked for it");
        send(false);
        assert!(asks() && !asks());
        state.hold().queue(key, true);
        assert!(next_frame(&state, |_| Wait::None, |_, _, _| Turn::Nothing).is_none());
        assert!(!asks(), "nothing more was sent");
    }

    #[test]
    fn a_flush_is_asked_for_where_a_record_was_sent_before_its_producer_was_known_to_wait() {
        let world = World::leading();
        let partition = &world.partition;
        let mut one = Followed { epoch: partition.leader_epoch(), ..followed(&world) };
        let mut turn = || match Feed::turn(2, partition.key(), &mut one, true, || None) {
            Turn::Frame { frame, .. } => Some(frame.payload_bytes()),
            Turn::Nothing => None,
            Turn::Ended => panic!("it leads"),
        };
        assert!(turn().is_some() && turn().is_none());
        partition.watchers.add(&Arc::default());
        let place = wire::encode_place(partition.key(), StreamId { broker_epoch: 1, number: 1 });
        assert_eq!((turn(), turn()), (Some(place.len()), None));
    }
}
