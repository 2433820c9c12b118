//! After any sequence of events, lock-free readers of a partition see the state of its role.

use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use chronik_base::{Clock, ErrorCode, NodeId, Timestamp, Uuid};
use chronik_config::{NodeConfig, Settings};
use chronik_context::TopicSettings;
use chronik_log::disk::{Disk, OsDisk};
use chronik_log::{
    AppendError, DataDir, FlushMode, LogListener, LogManager, LogOptions, LogProgress, PartitionKey,
    PartitionLog, StorageState,
};
use chronik_protocol::Str;
use chronik_records::{BatchBuilder, BatchOptions};
use chronik_replica::{Ack, Append, FollowerAction, ProposalFailure, StreamId, SubscriptionResponse};
use chronik_simulated_disk::SimulatedDisk;
use proptest::prelude::*;

use crate::delayed::produce::ProduceWait;
use crate::delayed::wakers::Wakers;
use crate::leader::feed::Feed;
use crate::partition::appends::{Acks, AppendTime};
use crate::partition::leader::Subscriber;
use crate::partition::role::ReplicaRole;
use crate::partition::state::Partition;
use crate::partition::transitions::{RoleChange, RoleContext};
use crate::{BatchSender, message_tests};

const KEY: PartitionKey = PartitionKey { topic_id: Uuid([7; 16]), partition: 0 };
const BACK_TO_1: Truncation = |log| log.truncate_to(1);
const ANEW_AT_7: Truncation = |log| log.reset_to(7);

struct Stopped;

impl Clock for Stopped {
    fn wall_ms(&self) -> Timestamp {
        1_000
    }

    fn monotonic_ms(&self) -> u64 {
        1_000
    }
}

/// A log listener that does nothing. The test delivers log events itself.
struct Silent;

impl LogListener for Silent {
    fn on_written(&self, _: &[LogProgress]) {}
    fn on_flushed(&self, _: &[LogProgress]) {}
    fn on_failed(&self, _: &[LogProgress], _: &str) {}
    fn on_state(&self, _: &StorageState) {}
}

/// An event for a partition with replicas on nodes 1 (this one) and 2.
#[derive(Clone, Debug)]
enum Event {
    /// The metadata sets the leader, in the next epoch or the same one, and whether both replicas are in sync.
    Metadata {
        leader: NodeId,
        is_new_epoch: bool,
        both_in_sync: bool,
    },
    /// A producer sends a batch.
    Append(Acks),
    /// The log's threads have reached its end.
    Written,
    Flushed,
    /// The log failed to write the newer half of its records.
    Failed,
    /// Node 2 subscribes, with all or half of the records fsynced.
    Subscribed,
    Acknowledged {
        everything: bool,
    },
    /// This node follows node 2, and is sent a batch.
    Followed,
    /// Time passes.
    Tick {
        is_isolated: bool,
    },
    /// `min.insync.replicas` is altered.
    Settings {
        min_in_sync: usize,
    },
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        3 => (prop_oneof![Just(1), Just(2), Just(-1)], any::<bool>(), any::<bool>())
            .prop_map(|(leader, is_new_epoch, both_in_sync)| Event::Metadata { leader, is_new_epoch, both_in_sync }),
        4 => prop_oneof![Just(Acks::None), Just(Acks::Leader), Just(Acks::All)].prop_map(Event::Append),
        2 => Just(Event::Written),
        3 => Just(Event::Flushed),
        1 => Just(Event::Failed),
        2 => Just(Event::Subscribed),
        3 => any::<bool>().prop_map(|everything| Event::Acknowledged { everything }),
        3 => Just(Event::Followed),
        1 => any::<bool>().prop_map(|is_isolated| Event::Tick { is_isolated }),
        1 => (1..3usize).prop_map(|min_in_sync| Event::Settings { min_in_sync }),
    ]
}

/// A partition and the test's model of it.
pub(crate) struct World {
    pub(crate) partition: Arc<Partition>,
    pub(crate) state: chronik_meta::Partition,
    stream: u64,
    now_ms: u64,
    _log: Arc<LogManager>,
    _folder: tempfile::TempDir,
}

fn settings(min_in_sync: usize) -> Arc<TopicSettings> {
    TopicSettings::new("t", &Default::default(), &Settings::defaults(), &NodeConfig::default(), min_in_sync)
}

fn batch() -> Bytes {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.append(1_000, None, Some(b"value"), &[]).unwrap();
    builder.finish().unwrap()
}

impl World {
    pub(crate) fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        Self::on(Arc::new(OsDisk), DataDir::open(folder.path()).unwrap(), folder)
    }

    /// A partition that this node leads, with a record.
    pub(crate) fn leading() -> Self {
        let mut world = Self::new();
        world.happen(&Event::Metadata { leader: 1, is_new_epoch: true, both_in_sync: false });
        world.happen(&Event::Append(Acks::Leader));
        world.flush();
        world
    }

    fn on(disk: Arc<dyn Disk>, data_dir: DataDir, folder: tempfile::TempDir) -> Self {
        let options = LogOptions { flush: FlushMode::Os, is_replicated: true, ..LogOptions::default() };
        let opened = LogManager::open(data_dir, disk, Arc::new(Stopped), options, Arc::new(Silent));
        let (log, _) = opened.unwrap();
        let settings = settings(1);
        let own = log.create_partition(KEY, settings.log_options.clone()).unwrap();
        let partition = Partition::new(Str::from("t"), 0, own, settings, Arc::default());
        let mut image = chronik_meta::Image::default();
        image.apply(&chronik_meta::Command::CreateTopic {
            name: "t".to_owned(),
            id: KEY.topic_id,
            created: 0,
            assignments: vec![vec![1, 2]],
            configs: Default::default(),
        });
        let state = image.partition("t", 0).unwrap().clone();
        Self { partition, state, stream: 0, now_ms: 1_000, _log: log, _folder: folder }
    }

    fn stream(&self) -> StreamId {
        StreamId { broker_epoch: 1, number: self.stream }
    }

    fn happen(&mut self, event: &Event) {
        let (partition, now_ms) = (self.partition.clone(), self.now_ms);
        let mut wakers = Wakers::default();
        match event {
            Event::Metadata { leader, is_new_epoch, both_in_sync } => {
                if *is_new_epoch || *leader != self.state.leader {
                    self.state.leader = *leader;
                    self.state.leader_epoch += 1;
                }
                self.state.partition_epoch += 1;
                self.state.isr = if *both_in_sync { [1, 2].into() } else { [(*leader).max(1)].into() };
                let context = RoleContext { node: 1, is_registered: true, lag_time_max_ms: 10_000, now_ms };
                partition.follow_metadata(&self.state, None, context, &mut wakers);
            }
            Event::Append(acks) => {
                let wait = ProduceWait::new(1);
                let time =
                    AppendTime { wall_ms: 1_000, now_ms, deadline_ms: now_ms + 300, is_isolated: false };
                let _ = partition.append(batch(), *acks, BatchSender::default(), wait.waiter(0), time);
            }
            Event::Written => partition.on_written(partition.log.log_end_offset(), &mut wakers),
            Event::Flushed => {
                self.flush();
                partition.on_flushed(partition.log.flushed_offset(), &mut wakers);
            }
            Event::Failed => {
                partition.on_failed(partition.log.log_end_offset() / 2, &mut wakers);
            }
            Event::Subscribed => {
                self.stream += 1;
                let log_end = partition.log.log_end_offset();
                let subscription = chronik_replica::SubscriptionRequest {
                    epoch: partition.leader_epoch(),
                    stream: self.stream(),
                    log_end,
                    flushed_end: log_end / 2,
                    last_epoch: partition.log.end_offset_for_epoch(i32::MAX).map_or(-1, |(epoch, _)| epoch),
                };
                let subscriber = Subscriber { node: 2, is_eligible: true };
                partition.handle_subscription(subscriber, 0, &subscription, now_ms, &mut wakers);
            }
            Event::Acknowledged { everything } => {
                let end = partition.log.log_end_offset();
                let flushed_end = if *everything { end } else { end / 2 };
                let ack = Ack { epoch: partition.leader_epoch(), stream: self.stream(), flushed_end };
                let _ = partition.on_ack(2, &ack, now_ms, &mut wakers);
            }
            Event::Followed => {
                self.stream += 1;
                let stream = self.stream();
                if partition.subscribe(stream, true).is_none() {
                    return;
                }
                let end = partition.log.log_end_offset();
                let response = SubscriptionResponse::Stream { high_watermark: end / 2, log_start: 0 };
                partition.on_subscription_response(stream, response, &mut wakers).unwrap();
                let mut records = batch().to_vec();
                records[..8].copy_from_slice(&end.to_be_bytes());
                records[12..16].copy_from_slice(&partition.leader_epoch().to_be_bytes());
                let append = Append {
                    epoch: partition.leader_epoch(),
                    stream,
                    base_offset: end,
                    end_offset: end + 1,
                    high_watermark: end + 1,
                    log_start: end / 2,
                };
                partition.append_from_leader(&append, records.into(), &mut wakers).unwrap();
                partition.unsubscribe(2);
            }
            Event::Tick { is_isolated } => {
                self.now_ms += 200;
                partition.tick(self.now_ms, *is_isolated, &mut wakers, |_, _, _| {});
            }
            Event::Settings { min_in_sync } => partition.set_settings(settings(*min_in_sync)),
        }
    }

    /// Waits until the log has fsynced everything.
    pub(crate) fn flush(&self) {
        let (log, began) = (&self.partition.log, Instant::now());
        self._log.request_flush();
        self._log.kick();
        while log.flushed_offset() < log.log_end_offset() {
            assert!(began.elapsed() < Duration::from_secs(20), "the log flushes");
            std::thread::yield_now();
        }
    }

    fn check(&self) -> Result<(), TestCaseError> {
        let partition = &self.partition;
        let state = partition.role.lock();
        match &state.role {
            ReplicaRole::None => prop_assert!(!partition.is_leader()),
            ReplicaRole::Leader(leader) => {
                prop_assert_eq!(partition.led_epoch(), Some(leader.epoch()));
                prop_assert_eq!(partition.high_watermark(), leader.high_watermark());
                prop_assert_eq!(partition.epoch_start(), leader.epoch_start());
                prop_assert_eq!(partition.wants_flush(), leader.wants_flush());
            }
            ReplicaRole::Follower(follower) => {
                prop_assert_eq!((partition.led_epoch(), partition.leader_epoch()), (None, follower.epoch()));
                prop_assert_eq!(partition.high_watermark(), follower.high_watermark());
                prop_assert!(!partition.wants_flush());
            }
        }
        prop_assert!(partition.high_watermark() <= partition.log.log_end_offset());
        prop_assert!(partition.log.log_start_offset() <= partition.high_watermark());
        Ok(())
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn the_published_state_matches_the_role(events in proptest::collection::vec(event(), 1..100)) {
        let mut world = World::new();
        for event in &events {
            world.happen(event);
            world.check()?;
        }
        world.partition.on_deleted(ErrorCode::UnknownTopicOrPartition, &mut Wakers::default());
        world.check()?;
    }
}

#[test]
fn an_acks_1_wait_never_times_out() {
    let mut world = World::new();
    world.happen(&Event::Metadata { leader: 1, is_new_epoch: true, both_in_sync: false });
    let (partition, wait, mut wakers) = (&world.partition, ProduceWait::new(1), Wakers::default());
    let time = AppendTime { wall_ms: 1_000, now_ms: 1_000, deadline_ms: 1_000, is_isolated: false };
    partition.append(batch(), Acks::Leader, BatchSender::default(), wait.waiter(0), time).unwrap();
    partition.tick(60_000, false, &mut wakers, |_, _, _| {});
    assert_eq!(wait.error(0), ErrorCode::None);
    partition.on_written(partition.log.log_end_offset(), &mut wakers);
    assert!(wait.finish_submitting());
}

type Truncation = fn(&Arc<PartitionLog>) -> Result<(), AppendError>;

/// Creates a follower with three records whose truncation failed on a briefly full disk. The truncation may already be
/// in the journal.
fn after_a_failed(truncation: Truncation, is_in_journal: bool) -> World {
    let disk = SimulatedDisk::new(1);
    let data_dir = DataDir::unlocked(Path::new("/data"));
    let mut world = World::on(Arc::new(disk.clone()), data_dir, tempfile::tempdir().unwrap());
    let follows = Event::Metadata { leader: 2, is_new_epoch: true, both_in_sync: true };
    for event in [follows, Event::Followed, Event::Followed, Event::Followed] {
        world.happen(&event);
    }
    world.flush();
    let used: usize = disk.files().iter().map(|(_, size)| size).sum();
    disk.set_capacity(Some(if is_in_journal { used } else { 0 }));
    truncation(&world.partition.log).unwrap_err();
    disk.set_capacity(None);
    world
}

/// Completes the truncation, once the log has noticed that there is space.
fn finish_truncation(world: &World, end: i64) {
    let log = &world.partition.log;
    while log.truncate_to(log.log_end_offset()).is_err() {
        std::thread::sleep(Duration::from_millis(10));
    }
    assert_eq!(log.log_end_offset(), end);
    world.partition.role.lock().is_truncating = false;
}

#[test]
fn a_follower_completes_a_failed_truncation_even_if_the_leader_requires_none() {
    let mut world = after_a_failed(BACK_TO_1, true);
    world.stream += 1;
    let (stream, mut wakers) = (world.stream(), Wakers::default());
    world.partition.subscribe(stream, true).unwrap();
    let response = SubscriptionResponse::Stream { high_watermark: 0, log_start: 0 };
    let action = world.partition.on_subscription_response(stream, response, &mut wakers).unwrap();
    assert_eq!(action, FollowerAction::TruncateTo(world.partition.log.log_end_offset()));
    finish_truncation(&world, 1);
    world.happen(&Event::Followed);
    assert_eq!(world.partition.log.log_end_offset(), 2);
}

#[test]
fn a_replica_leads_only_after_completing_a_failed_truncation() {
    for (truncation, end) in [(BACK_TO_1, 1), (ANEW_AT_7, 7)] {
        let mut world = after_a_failed(truncation, true);
        world.happen(&Event::Metadata { leader: 1, is_new_epoch: true, both_in_sync: false });
        let partition = world.partition.clone();
        assert!(!partition.is_leader(), "nothing can be appended yet");
        finish_truncation(&world, end);
        let next = partition.role.lock().next.take().unwrap();
        let context = RoleContext { node: 1, is_registered: true, lag_time_max_ms: 10_000, now_ms: 1_000 };
        let change = partition.follow_metadata(&next, None, context, &mut Wakers::default());
        assert_eq!((change, partition.epoch_start()), (RoleChange::Leads, end));
        world.check().unwrap();
        world.happen(&Event::Append(Acks::Leader));
        assert_eq!(partition.log.log_end_offset(), end + 1);
    }
}

#[test]
fn a_replica_whose_log_reset_failed_leads_with_its_existing_records() {
    let mut world = after_a_failed(ANEW_AT_7, false);
    world.happen(&Event::Metadata { leader: 1, is_new_epoch: true, both_in_sync: false });
    assert!(world.partition.is_leader());
    while world._log.state() != StorageState::Writable {
        std::thread::sleep(Duration::from_millis(10));
    }
    world.happen(&Event::Append(Acks::Leader));
    assert_eq!(world.partition.log.log_end_offset(), 4);
}

#[test]
fn a_promoted_voters_metadata_applies_even_with_an_earlier_epoch() {
    let mut world = World::new();
    world.state.leader_epoch = 10;
    let leads = |leader| Event::Metadata { leader, is_new_epoch: true, both_in_sync: true };
    // The replaced voter elected this node, or found no eligible leader.
    for before in [1, -1] {
        for behind in [0, 1, 5] {
            world.happen(&leads(before));
            let epoch = world.partition.leader_epoch() - behind;
            world.state.leader_epoch = epoch - 1;
            world.happen(&leads(2));
            world.check().unwrap();
            assert_eq!((world.partition.led_epoch(), world.partition.leader_epoch()), (None, epoch));
            world.stream += 1;
            let requested = world
                .partition
                .subscribe(world.stream(), true)
                .map(|(leader, requested)| (leader, requested.epoch));
            assert_eq!(requested, Some((2, epoch)), "{before} led, {behind} epochs ago");
        }
    }
}

#[test]
fn a_leader_adopts_the_isr_of_a_promoted_voter() {
    let mut world = World::new();
    let metadata = |both_in_sync| Event::Metadata { leader: 1, is_new_epoch: false, both_in_sync };
    for behind in [0, 1, 3] {
        for _ in 0..5 {
            world.happen(&metadata(true));
        }
        let epoch = world.state.partition_epoch - behind;
        world.state.partition_epoch = epoch - 1;
        world.happen(&metadata(false));
        world.check().unwrap();
        let state = world.partition.role.lock();
        let ReplicaRole::Leader(leader) = &state.role else { panic!("it leads") };
        let in_sync: Vec<NodeId> = leader.isr().collect();
        assert_eq!((leader.partition_epoch(), in_sync), (epoch, vec![1]), "{behind} behind");
    }
}

#[test]
fn a_follower_rejects_records_of_a_later_epoch_from_a_deposed_leader() {
    let mut world = World::new();
    world.happen(&Event::Metadata { leader: 2, is_new_epoch: true, both_in_sync: true });
    let (partition, mut wakers) = (world.partition.clone(), Wakers::default());
    let epoch = partition.leader_epoch();
    // A replaced leader grants no second stream.
    for is_taken in [false, true] {
        world.stream += 1;
        let stream = world.stream();
        partition.subscribe(stream, true).unwrap();
        let response = SubscriptionResponse::Stream { high_watermark: 0, log_start: 0 };
        partition.on_subscription_response(stream, response, &mut wakers).unwrap();
        let mut records = batch().to_vec();
        records[12..16].copy_from_slice(&(epoch + 1).to_be_bytes());
        let append = Append { epoch, stream, base_offset: 0, end_offset: 1, high_watermark: 0, log_start: 0 };
        let taken = partition.append_from_leader(&append, records.into(), &mut wakers);
        assert_eq!((taken.is_ok(), partition.log.log_end_offset()), (is_taken, i64::from(is_taken)));
    }
}

#[test]
fn an_empty_follower_that_ends_within_a_batch_restarts_at_that_batch() {
    let mut world = World::new();
    world.partition.log.reset_to(7).unwrap();
    world.happen(&Event::Metadata { leader: 2, is_new_epoch: true, both_in_sync: false });
    let partition = world.partition.clone();
    let mut subscribe = || {
        world.stream += 1;
        let (stream, response) =
            (world.stream(), SubscriptionResponse::Stream { high_watermark: 8, log_start: 0 });
        partition.subscribe(stream, true).unwrap();
        (stream, partition.on_subscription_response(stream, response, &mut Wakers::default()).unwrap())
    };
    let mut builder = BatchBuilder::new(BatchOptions::default());
    (0..2).for_each(|_| builder.append(1_000, None, Some(b"value"), &[]).unwrap());
    let (epoch, mut records) = (partition.leader_epoch(), builder.finish().unwrap().to_vec());
    chronik_records::set_position(&mut records, 6, epoch);
    let stream = subscribe().0;
    let append = Append { epoch, stream, base_offset: 7, end_offset: 8, high_watermark: 8, log_start: 0 };
    partition.append_from_leader(&append, records.into(), &mut Wakers::default()).unwrap_err();
    assert_eq!(subscribe().1, FollowerAction::ResetTo(6));
}

#[test]
fn a_tiered_follower_accepts_no_gap_below_its_leaders_local_start() {
    for is_tiered in [true, false] {
        let mut world = World::new();
        world.happen(&Event::Metadata { leader: 2, is_new_epoch: true, both_in_sync: true });
        world.stream += 1;
        let (partition, stream, mut wakers) = (world.partition.clone(), world.stream(), Wakers::default());
        partition.set_remote(is_tiered.then(|| chronik_meta::RemoteLog { end: 5, ..Default::default() }));
        partition.subscribe(stream, true).unwrap();
        let response = SubscriptionResponse::Stream { high_watermark: 0, log_start: 0 };
        partition.on_subscription_response(stream, response, &mut wakers).unwrap();
        let (epoch, mut records) = (partition.leader_epoch(), batch().to_vec());
        chronik_records::set_position(&mut records, 5, epoch);
        let append = Append { epoch, stream, base_offset: 0, end_offset: 6, high_watermark: 6, log_start: 5 };
        let appended = partition.append_from_leader(&append, records.into(), &mut wakers);
        let expected = if is_tiered { (false, 0) } else { (true, 6) };
        assert_eq!((appended.is_ok(), partition.log.log_end_offset()), expected);
    }
}

#[test]
fn a_lagging_follower_writes_committed_records_directly_to_its_segment() {
    let mut world = World::new();
    world.happen(&Event::Metadata { leader: 2, is_new_epoch: true, both_in_sync: false });
    world.stream += 1;
    let (partition, stream, mut wakers) = (world.partition.clone(), world.stream(), Wakers::default());
    partition.subscribe(stream, true).unwrap();
    let (epoch, high_watermark) = (partition.leader_epoch(), 2);
    partition
        .on_subscription_response(
            stream,
            SubscriptionResponse::Stream { high_watermark, log_start: 0 },
            &mut wakers,
        )
        .unwrap();
    let mut journal_bytes_of = |base_offset: i64| {
        let mut records = BatchBuilder::new(BatchOptions::default());
        records.append(1_000, None, Some(&[7; 10_000]), &[]).unwrap();
        let mut records = records.finish().unwrap().to_vec();
        records[..8].copy_from_slice(&base_offset.to_be_bytes());
        records[12..16].copy_from_slice(&epoch.to_be_bytes());
        let end_offset = base_offset + 1;
        let append = Append { epoch, stream, base_offset, end_offset, high_watermark, log_start: 0 };
        let before = world._log.stats().journal_bytes;
        partition.append_from_leader(&append, records.into(), &mut wakers).unwrap();
        world.flush();
        world._log.stats().journal_bytes - before
    };
    assert!(journal_bytes_of(0) < 1_000, "it is written twice");
    assert!(journal_bytes_of(1) > 10_000, "with this one the replica may get in sync");
}

#[test]
fn a_follower_must_resubscribe_to_join_the_isr_after_skipped_metadata_updates() {
    for skipped in [0, 1] {
        let mut world = World::new();
        world.happen(&Event::Metadata { leader: 1, is_new_epoch: true, both_in_sync: false });
        world.happen(&Event::Subscribed);
        // One update may have removed the replica, and the next one added it back.
        world.state.partition_epoch += skipped;
        world.happen(&Event::Metadata { leader: 1, is_new_epoch: false, both_in_sync: false });
        let proposes = |world: &World| world.partition.propose(world.now_ms, |_, _| true).is_some();
        assert_eq!(proposes(&world), skipped == 0);
        world.happen(&Event::Subscribed);
        assert_eq!(proposes(&world), skipped > 0, "it is proposed once");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_feed_has_priority_once_producers_may_wait_for_its_follower() {
    let (follower, leader, link) = message_tests::connected().await;
    let mut world = World::new();
    world.happen(&Event::Metadata { leader: 1, is_new_epoch: true, both_in_sync: false });
    world.happen(&Event::Subscribed);
    let (partition, stream) = (world.partition.clone(), world.stream());
    let feed = Feed::new(Weak::new(), link);
    feed.follow(&partition, partition.leader_epoch(), stream, 0);
    partition.start_feed(&feed, stream);
    let comes_first = || partition.feeds().iter().map(|of| of.is_awaited).collect::<Vec<_>>();
    assert_eq!(comes_first(), [false]);
    for (failure, may_be_accepted) in [(ProposalFailure::Refused, false), (ProposalFailure::Unknown, true)] {
        let proposal = partition.propose(world.now_ms, |_, _| true).unwrap();
        assert_eq!(comes_first(), [true], "the quorum may have decided already");
        partition.on_proposal_failed(proposal.partition_epoch, failure, world.now_ms);
        assert_eq!(comes_first(), [may_be_accepted], "{failure:?}");
        world.now_ms += 1_000;
    }
    // The quorum has committed a different change.
    world.happen(&Event::Metadata { leader: 1, is_new_epoch: false, both_in_sync: false });
    assert_eq!(comes_first(), [false]);
    follower.close();
    leader.close();
}

/// The other replica has both records. This one is elected while the second is still queued.
#[test]
fn a_leader_recovers_if_a_full_disk_rejects_records_from_before_its_election() {
    let disk = SimulatedDisk::new(1);
    let data_dir = DataDir::unlocked(Path::new("/data"));
    let mut world = World::on(Arc::new(disk.clone()), data_dir, tempfile::tempdir().unwrap());
    let elect = |leader| Event::Metadata { leader, is_new_epoch: true, both_in_sync: true };
    [elect(2), Event::Followed, Event::Flushed].iter().for_each(|event| world.happen(event));
    let (held, release) = std::sync::mpsc::channel::<()>();
    disk.meanwhile(".journal", move || _ = release.recv());
    [Event::Followed, elect(1)].iter().for_each(|event| world.happen(event));
    let (partition, epoch) = (&world.partition, world.partition.leader_epoch());
    let streams_from = |log_end| {
        let (stream, last_epoch) = (world.stream(), epoch - 1);
        let request =
            chronik_replica::SubscriptionRequest { epoch, stream, log_end, flushed_end: log_end, last_epoch };
        let subscriber = Subscriber { node: 2, is_eligible: true };
        let response = partition.handle_subscription(subscriber, 0, &request, 1_000, &mut Wakers::default());
        matches!(response, SubscriptionResponse::Stream { .. })
    };
    assert!(!streams_from(2));
    partition.on_failed(1, &mut Wakers::default());
    assert!(streams_from(1));
    assert_eq!(partition.epoch_start(), 1);
    drop(held);
}

#[test]
fn a_leader_keeps_what_it_has_committed_even_if_retention_hides_the_divergence() {
    use chronik_replica::{CommitEvidence, TruncationRequest, TruncationVerdict};
    for (end_at_start, expected) in [(0, TruncationVerdict::Unconfirmed), (1, TruncationVerdict::HandOver)] {
        let mut world = World::leading();
        world.happen(&Event::Flushed);
        let partition = &world.partition;
        partition.role.lock().unconfirmed_end = Some(end_at_start);
        partition.log.delete_records(1).unwrap();
        let request = TruncationRequest {
            leader_epoch: partition.leader_epoch(),
            offset: 1,
            evidence: CommitEvidence::None,
        };
        assert_eq!(partition.check_truncation(&world.state, 2, request, true, world.now_ms), expected);
    }
}
