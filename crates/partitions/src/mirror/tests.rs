//! Replicas of a mirror partition on real logs. The tests deliver the messages between them.

use std::future::Future;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};

use crate::BatchSender;
use bytes::Bytes;
use chronik_base::{ErrorCode, NodeId};
use chronik_meta::MirrorState;
use chronik_records::{Attributes, BatchBuilder, BatchHeader, BatchOptions, Batches, HEADER_SIZE};
use chronik_replica::{Append, FollowerAction, StreamId};

use super::appends::MirrorWriteError;
use super::batches::{SourceBatchFault, SourceBatches};
use crate::delayed::produce::ProduceWait;
use crate::delayed::wakers::Wakers;
use crate::partition::appends::{Acks, AppendTime};
use crate::partition::leader::Subscriber;
use crate::partition::link::LinkStage;
use crate::partition::mirror::MirrorPosition;
use crate::partition::state::Partition;
use crate::partition::transitions::RoleContext;
use crate::partition_tests::World;

const NOW_MS: u64 = 1_000;
const MIRRORING: LinkStage =
    LinkStage { state: MirrorState::Mirroring, mirrored_end: i64::MAX, colliding_end: 1_000 };
const SEALING: LinkStage = LinkStage { state: MirrorState::Sealing { is_failover: true }, ..MIRRORING };

static STREAMS: AtomicU64 = AtomicU64::new(0);

fn promoted(mirrored_end: i64) -> LinkStage {
    LinkStage { state: MirrorState::Promoted { at_ms: 0, is_failover: true }, mirrored_end, ..MIRRORING }
}

/// Returns a batch of two records.
fn batch(options: BatchOptions) -> Bytes {
    let mut builder = BatchBuilder::new(options);
    for _ in 0..2 {
        builder.append(1_000, None, Some(b"value"), &[]).unwrap();
    }
    builder.finish().unwrap()
}

fn of_producer(producer_id: i64) -> BatchOptions {
    BatchOptions { producer_id, producer_epoch: 0, base_sequence: 0, ..BatchOptions::default() }
}

/// Returns batches with these base offsets and leader epochs.
fn batches(positions: &[(i64, i32)]) -> Bytes {
    let one = |&(base_offset, partition_leader_epoch): &(i64, i32)| {
        batch(BatchOptions { base_offset, partition_leader_epoch, ..BatchOptions::default() })
    };
    positions.iter().map(one).collect::<Vec<_>>().concat().into()
}

struct Replica {
    node: NodeId,
    world: World,
}

impl Replica {
    fn new(node: NodeId) -> Self {
        Self { node, world: World::new() }
    }

    /// The first member of `isr` leads.
    fn assign(&self, stage: LinkStage, leader_epoch: i32, isr: &[NodeId]) {
        let state = chronik_meta::Partition {
            leader: isr[0],
            leader_epoch,
            partition_epoch: leader_epoch,
            isr: isr.into(),
            ..self.world.state.clone()
        };
        let context =
            RoleContext { node: self.node, is_registered: true, lag_time_max_ms: 10_000, now_ms: NOW_MS };
        self.world.partition.follow_metadata(&state, Some(stage), context, &mut Wakers::default());
    }

    fn position(&self) -> MirrorPosition {
        self.world.partition.mirror_position().unwrap()
    }

    fn append(&self, records: Bytes) -> Result<(), MirrorWriteError> {
        let at = self.position();
        let verified = SourceBatches::verify(records, at.log_end).unwrap();
        self.world.partition.append_mirrored(at.leader_epoch, &verified, 1_000, NOW_MS)?;
        self.flush();
        Ok(())
    }

    fn produce(&self, batch: Bytes) -> Result<i64, ErrorCode> {
        let time = AppendTime { wall_ms: 1_000, now_ms: NOW_MS, deadline_ms: u64::MAX, is_isolated: false };
        let appended = self.world.partition.append(
            batch,
            Acks::All,
            BatchSender::default(),
            ProduceWait::new(1).waiter(0),
            time,
        );
        self.flush();
        appended.map(|appended| appended.base_offset).map_err(|error| error.error_code())
    }

    fn flush(&self) {
        self.world.flush();
        self.world.partition.on_flushed(self.world.partition.log_end(), &mut Wakers::default());
    }

    fn read(&self, mut offset: i64) -> Bytes {
        let (log, mut chunks) = (&self.world.partition.log, Vec::new());
        offset = offset.max(log.log_start_offset());
        while offset < log.log_end_offset() {
            let plan = log.read(offset, 1 << 20, i64::MAX, true).unwrap();
            assert!(plan.next_offset > offset, "no batch reaches the log end");
            offset = plan.next_offset;
            chunks.extend(plan.chunks);
        }
        chronik_log::join_chunks(&chunks).unwrap()
    }

    /// Returns the base offset and the leader epoch of each batch.
    fn contents(&self) -> Vec<(i64, i32)> {
        let bytes = self.read(0);
        let headers = Batches::new(&bytes).map(|batch| *batch.unwrap().header());
        headers.map(|header| (header.base_offset, header.partition_leader_epoch)).collect()
    }

    /// Subscribes, and truncates until the leader grants a stream.
    fn subscribe(&self, leader: &Self) -> StreamId {
        let (own, mut wakers) = (&self.world.partition, Wakers::default());
        own.unsubscribe(leader.node);
        for _ in 0..5 {
            let stream = StreamId { broker_epoch: 1, number: STREAMS.fetch_add(1, Ordering::Relaxed) };
            let (_, request) = own.subscribe(stream, true).unwrap();
            let subscriber = Subscriber { node: self.node, is_eligible: true };
            let first = leader.world.partition.log.first_offset().unwrap();
            let response =
                leader.world.partition.handle_subscription(subscriber, first, &request, NOW_MS, &mut wakers);
            match own.on_subscription_response(stream, response, &mut wakers).unwrap() {
                FollowerAction::Stream => return stream,
                FollowerAction::TruncateTo(offset) => own.log.truncate_quickly(offset).unwrap(),
                FollowerAction::ResetTo(offset) => own.log.reset_to(offset).unwrap(),
                FollowerAction::Refused(refusal) => panic!("{refusal}"),
            }
            own.role.lock().is_truncating = false;
        }
        panic!("the logs never match");
    }

    /// Copies and acknowledges the leader's log.
    fn follow(&self, leader: &Self) {
        let stream = self.subscribe(leader);
        let (own, led) = (&self.world.partition, &leader.world.partition);
        let append = Append {
            epoch: led.leader_epoch(),
            stream,
            base_offset: own.log_end(),
            end_offset: led.log_end(),
            high_watermark: led.high_watermark(),
            log_start: led.log_start(),
        };
        own.append_from_leader(&append, leader.read(own.log_end()), &mut Wakers::default()).unwrap();
        self.world.flush();
        let (_, acked) = own.acknowledge_flushed().unwrap();
        led.on_ack(self.node, &acked.ack, NOW_MS, &mut Wakers::default()).unwrap();
    }
}

/// Returns the leader of epoch 10, and its in-sync follower.
fn pair() -> (Replica, Replica) {
    let (one, two) = (Replica::new(1), Replica::new(2));
    one.assign(MIRRORING, 10, &[1, 2]);
    two.assign(MIRRORING, 10, &[1, 2]);
    two.subscribe(&one);
    (one, two)
}

/// Returns a pair whose leader alone has these batches after offset 2.
fn pair_with_tail(tail: &[(i64, i32)]) -> (Replica, Replica) {
    let (one, two) = pair();
    one.append(batches(&[(0, 1)])).unwrap();
    two.follow(&one);
    one.append(batches(tail)).unwrap();
    (one, two)
}

#[test]
fn replicas_keep_the_offsets_and_epochs_of_the_source() {
    let (one, two) = pair();
    one.append(batches(&[(0, -1), (2, 3), (50, -1), (52, 2), (1 << 40, 7)])).unwrap();
    assert!(one.world.partition.wants_flush());
    two.follow(&one);
    assert_eq!(two.contents(), [(0, 0), (2, 3), (50, 3), (52, 3), (1 << 40, 7)]);
    assert_eq!((one.position().high_watermark, one.position().last_epoch), ((1 << 40) + 2, Some(7)));
    assert_eq!(one.world.partition.log.end_offset_for_epoch(3), Some((3, 54)));
}

#[test]
fn appends_are_fenced() {
    let (one, _two) = pair();
    let append = |epoch, log_end| {
        let verified = SourceBatches::verify(batches(&[(4, 1)]), log_end).unwrap();
        one.world.partition.append_mirrored(epoch, &verified, 1_000, NOW_MS)
    };
    assert!(matches!(append(9, 0), Err(MirrorWriteError::Fenced)));
    assert!(matches!(append(10, 4), Err(MirrorWriteError::Moved { log_end: 0 })));
    assert!(matches!(
        one.append(batches(&[(0, 10)])),
        Err(MirrorWriteError::EpochTooLow { source_epoch: 10 })
    ));
    assert_eq!(one.produce(batches(&[(0, -1)])), Err(ErrorCode::InvalidTopicException));
    one.assign(SEALING, 20, &[1]);
    assert!(matches!(append(20, 0), Err(MirrorWriteError::Fenced)));
    assert_eq!(one.produce(batches(&[(0, -1)])), Err(ErrorCode::NotEnoughReplicas));
    assert_eq!(one.position().log_end, 0);
}

#[test]
fn a_link_does_not_outrun_its_followers() {
    let (one, two) = pair();
    for index in 0..32 {
        assert!(one.position().is_ready);
        one.append(batches(&[(2 * index, 1)])).unwrap();
    }
    assert!(!one.position().is_ready);
    two.follow(&one);
    assert!(one.position().is_ready);
}

#[test]
fn a_new_leader_waits_until_a_longer_follower_has_truncated() {
    for tail_epoch in [1, 5] {
        let (one, two) = pair_with_tail(&[(2, tail_epoch)]);
        one.assign(MIRRORING, 11, &[2, 1]);
        two.assign(MIRRORING, 11, &[2, 1]);
        assert!(matches!(two.append(batches(&[(8, 5)])), Err(MirrorWriteError::AwaitsReplicas)));
        one.subscribe(&two);
        two.append(batches(&[(8, 5)])).unwrap();
        one.follow(&two);
        assert_eq!(one.contents(), [(0, 1), (8, 5)]);
    }
}

#[test]
fn a_returning_replica_drops_its_copy_from_before_a_compaction() {
    // In the first case it has not learned that it left the ISR.
    for (stage, epoch, isr) in
        [(MIRRORING, 11, vec![2, 1]), (MIRRORING, 12, vec![2]), (promoted(10), 21, vec![2])]
    {
        let (one, two) = pair_with_tail(&[(2, 1), (4, 1)]);
        two.assign(MIRRORING, 11, &[2]);
        two.append(batches(&[(8, 1)])).unwrap();
        two.assign(stage, epoch, &[2]);
        one.assign(stage, epoch, &isr);
        one.follow(&two);
        assert_eq!(one.contents(), [(0, 1), (8, 1)], "epoch {epoch}");
    }
}

#[test]
fn an_electable_follower_keeps_records_above_its_high_watermark() {
    let (one, two) = pair_with_tail(&[(2, 1)]);
    assert_eq!(two.world.partition.high_watermark(), 0);
    one.assign(MIRRORING, 20, &[1, 2]);
    two.assign(MIRRORING, 20, &[1, 2]);
    two.subscribe(&one);
    assert_eq!(two.contents(), [(0, 1)]);
}

#[test]
fn an_idle_partition_applies_a_log_start_inside_a_batch_once_it_is_committed() {
    let (one, two) = pair();
    let led = &one.world.partition;
    one.append(batches(&[(100, 1)])).unwrap();
    led.set_source_start(10, 101).unwrap();
    // Retention at the source has overtaken the mirror.
    led.set_source_start(10, 103).unwrap();
    assert_eq!(led.log_start(), 0);
    two.follow(&one);
    assert!(!led.tick(NOW_MS, false, &mut Wakers::default(), |_, _, _| {}).again);
    assert_eq!(led.log_start(), 101);

    let new = Replica::new(2);
    new.assign(MIRRORING, 10, &[1]);
    new.follow(&one);
    assert_eq!((new.world.partition.log_start(), new.contents()), (101, vec![(100, 1)]));
}

fn hold_for_a_table(led: &Partition) {
    let configs = [("table.enable", "true"), ("table.retention.hold.ms", "50")];
    let configs = configs.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    let (settings, node) = (chronik_config::Settings::defaults(), chronik_config::NodeConfig::default());
    led.set_settings(chronik_context::TopicSettings::new("t", &configs, &settings, &node, 1));
}

fn start_after(led: &Partition, waited_ms: u64) -> i64 {
    led.tick(NOW_MS + waited_ms, false, &mut Wakers::default(), |_, _, _| {});
    led.log_start()
}

#[test]
fn the_hold_of_a_table_that_trails_a_moving_start_does_not_run_out() {
    let (one, two) = pair();
    let led = &one.world.partition;
    hold_for_a_table(led);
    for base_offset in [0, 2, 4] {
        one.append(batch(BatchOptions { base_offset, ..BatchOptions::default() })).unwrap();
    }
    two.follow(&one);
    for (waited_ms, table_offset) in [(0, 0), (40, 2), (80, 4)] {
        led.set_source_start(10, table_offset + 2).unwrap();
        led.log.set_table_offset(table_offset);
        assert_eq!(start_after(led, waited_ms), table_offset);
    }
    assert_eq!(start_after(led, 130), 6);
}

#[test]
fn a_table_holds_deleted_records_up_to_its_limit_but_no_open_transaction() {
    for transactional in [false, true] {
        let (one, two) = pair();
        let led = &one.world.partition;
        hold_for_a_table(led);
        one.append(batch(BatchOptions { transactional, ..of_producer(7) })).unwrap();
        two.follow(&one);
        led.set_source_start(10, 2).unwrap();
        let starts = [0, 49, 50].map(|waited_ms| start_after(led, waited_ms));
        assert_eq!(starts, if transactional { [2, 2, 2] } else { [0, 0, 2] });
    }
}

#[test]
fn the_mirror_of_an_emptied_partition_continues_at_its_end() {
    let (one, two) = pair();
    let gap = SourceBatches::gap(0, 100, -1).unwrap();
    one.world.partition.append_mirrored(10, &gap, 1_000, NOW_MS).unwrap();
    one.flush();
    two.follow(&one);
    one.world.partition.set_source_start(10, 100).unwrap();
    assert_eq!((one.position().log_start, one.position().high_watermark), (100, 100));
    two.assign(promoted(100), 21, &[2]);
    assert_eq!(two.produce(batches(&[(0, -1)])), Ok(100));
}

#[test]
fn sealing_aborts_open_transactions_in_the_local_epoch() {
    let (one, two) = pair();
    let led = &one.world.partition;
    one.append(batch(BatchOptions { transactional: true, ..of_producer(7) })).unwrap();
    two.follow(&one);
    assert!(matches!(led.abort_mirrored(10, 1_000, NOW_MS), Err(MirrorWriteError::Fenced)));
    one.assign(SEALING, 20, &[1, 2]);
    two.assign(SEALING, 20, &[1, 2]);
    two.subscribe(&one);
    assert_eq!(led.open_transactions(9), [(7, 0)]);
    for _ in 0..2 {
        assert_eq!(one.position().sealed_end, None);
        led.abort_mirrored(20, 1_000, NOW_MS).unwrap();
        one.flush();
    }
    two.follow(&one);
    assert_eq!((one.position().sealed_end, led.last_stable_offset()), (Some(2), 3));
    assert_eq!(two.contents(), [(0, 0), (2, 20)]);
    assert_eq!(led.log.aborted_with_markers(0, 3).unwrap().len(), 1);
}

#[test]
fn sealing_waits_for_a_follower_that_may_have_mirrored_more() {
    let (one, two) = pair_with_tail(&[(2, 1)]);
    two.subscribe(&one);
    one.assign(SEALING, 21, &[2, 1]);
    two.assign(SEALING, 21, &[2, 1]);
    assert_eq!((two.position().high_watermark, two.position().sealed_end), (2, None));
    one.subscribe(&two);
    assert_eq!((two.position().sealed_end, one.contents()), (Some(2), vec![(0, 1)]));
}

#[test]
fn a_colliding_producer_id_is_no_duplicate_after_the_promotion() {
    let (one, _two) = pair();
    one.append(batch(of_producer(7))).unwrap();
    one.append(batch(BatchOptions { base_offset: 2, ..of_producer(5_000) })).unwrap();
    one.assign(SEALING, 20, &[1]);
    for epoch in [20, 21] {
        one.assign(promoted(4), epoch, &[1]);
        assert_eq!(one.produce(batch(of_producer(7))), Ok(4));
        assert_eq!(one.produce(batch(of_producer(5_000))), Ok(2), "a forwarded batch is still a duplicate");
    }
}

#[test]
fn only_mirrored_records_complete_a_wait() {
    let (one, _two) = pair_with_tail(&[(2, 1)]);
    let mut context = Context::from_waker(Waker::noop());
    let mut mirrored = pin!(one.world.partition.wait_until_mirrored(4));
    let mut lost = pin!(one.world.partition.wait_until_mirrored(6));
    assert_eq!(mirrored.as_mut().poll(&mut context), Poll::Pending);
    one.assign(MIRRORING, 20, &[1]);
    assert_eq!(lost.as_mut().poll(&mut context), Poll::Pending);
    one.assign(promoted(4), 30, &[1]);
    assert_eq!(one.produce(batches(&[(0, -1)])), Ok(4));
    assert_eq!(mirrored.poll(&mut context), Poll::Ready(true));
    assert_eq!(lost.poll(&mut context), Poll::Ready(false));
}

#[test]
fn verification_returns_the_whole_new_batches_that_are_in_order() {
    let all = batches(&[(0, 1), (2, 1), (9, 2)]);
    let verify = |records, log_end| {
        let verified = SourceBatches::verify(records, log_end).map_err(|error| error.fault);
        verified.map(|verified| (verified.headers().count(), verified.end_offset()))
    };
    assert_eq!(verify(all.clone(), 2), Ok((2, 11)));
    assert_eq!(verify(all.slice(..all.len() - 1), 0), Ok((2, 4)));
    assert_eq!(verify(all.slice(..20), 0), Ok((0, 0)));
    assert_eq!(verify(batches(&[(4, 1), (0, 1), (6, 1)]), 4), Ok((1, 6)));
    assert_eq!(verify(all.clone(), 3), Err(SourceBatchFault::Overlap));
    let mut old = all.to_vec();
    old[16] = 1;
    assert_eq!(verify(old.into(), 0), Err(SourceBatchFault::OldFormat(1)));
}

#[test]
fn verification_rejects_invalid_headers_and_checksums() {
    let valid = batches(&[(0, 1)]);
    let (header, records) = (BatchHeader::parse(&valid).unwrap(), &valid[HEADER_SIZE..]);
    let invalid = [
        BatchHeader { base_offset: -1, ..header },
        BatchHeader { base_offset: i64::MAX, ..header },
        BatchHeader { base_offset: 9, last_offset_delta: -1, record_count: 0, ..header },
        BatchHeader { record_count: 3, ..header },
        BatchHeader { record_count: i32::MIN, ..header },
        BatchHeader { partition_leader_epoch: -2, ..header },
        BatchHeader { batch_length: i32::MAX, ..header },
        BatchHeader { attributes: Attributes(7), ..header },
        BatchHeader { attributes: Attributes(0).with_transactional(true), ..header },
    ];
    let with_crc = invalid.map(|header| BatchHeader { crc: header.compute_crc(records), ..header });
    for header in with_crc.into_iter().chain([BatchHeader { crc: !header.crc, ..header }]) {
        let error = SourceBatches::verify([&header.encode()[..], records].concat().into(), 0).unwrap_err();
        assert!(matches!(error.fault, SourceBatchFault::Invalid(_)), "{header:?}");
    }
    for end in [i64::MIN, 0, i64::MAX] {
        assert!(SourceBatches::gap(0, end, 0).is_err());
    }
}
