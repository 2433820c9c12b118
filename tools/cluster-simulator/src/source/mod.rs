//! A model of the Kafka cluster that a link mirrors, with its producers, groups and faults.

mod handlers;
pub mod log;
pub mod transport;

use std::cell::{Cell, RefCell, RefMut};
use std::collections::BTreeMap;

use chronik_base::{NodeId, TopicId, random};
use chronik_records::{BatchOptions, EndTransaction, TimestampType};

use crate::clients::connection::message;
use crate::clients::producer::PendingBatch;
use crate::host::time::{after_ms, now_us, sleep_ms, wall_ms};
use crate::host::trace::{OrFail, note};
use crate::host::{chance, pick, within};
use crate::plan::{PartitionId, Topic};
use crate::world::World;
use log::ModelLog;

pub const TOPICS: [Topic; 3] = [Topic::SourceEvents, Topic::SourceTable, Topic::SourceLossy];
/// Gets the forwarded writes, and the groups' offsets.
pub const EVENTS: PartitionId = PartitionId { topic: Topic::SourceEvents, index: 0 };
/// Is overtaken during its first copy, and gets forwarded writes while its mirror is delayed.
pub const DELAYED: PartitionId = PartitionId { index: 1, ..EVENTS };
pub const TABLE: PartitionId = PartitionId { topic: Topic::SourceTable, index: 0 };
pub const LOSSY: PartitionId = PartitionId { topic: Topic::SourceLossy, index: 0 };
pub const PARTITIONS: [PartitionId; 4] = [EVENTS, DELAYED, TABLE, LOSSY];

/// Runs only at the source.
pub const FOLLOWING_GROUP: &str = "following";
/// Also commits in the simulated cluster.
pub const MOVED_GROUP: &str = "moved";

/// Both clusters issue this id.
pub const IDEMPOTENT_PRODUCER: i64 = 0;
const TRANSACTIONAL_PRODUCERS: [i64; 2] = [1, 2];
/// Only [`ModelSource::end_transactions`] ends its transaction.
pub const SLOW_PRODUCER: i64 = 3;

const BROKERS: [NodeId; 3] = [0, 1, 2];

pub struct ModelSource {
    /// Its history numbers the source's records too.
    pub world: &'static World,
    /// The offset that both groups have committed.
    pub group_offset: Cell<i64>,
    /// A share group that runs only at the source. Each source has its own, because the last one has run here.
    pub queue: String,
    /// Its start offset in [`EVENTS`].
    pub queue_start: Cell<i64>,
    /// Whether every write gets its response, so that only the link can cause a duplicate.
    pub is_reliable: Cell<bool>,
    /// Until this time, a quota leaves fetch responses empty.
    pub quota_until_us: Cell<u64>,
    /// The highest versions of Fetch and Metadata.
    versions: (i16, i16),
    topic_ids: BTreeMap<Topic, TopicId>,
    logs: BTreeMap<PartitionId, RefCell<ModelLog>>,
    coordinator: Cell<NodeId>,
    down_until_us: [Cell<u64>; BROKERS.len()],
}

impl ModelSource {
    /// Returns a source with a past: several epochs, gaps, and logs that start inside a batch or are empty.
    pub fn new(world: &'static World) -> &'static Self {
        let source: &Self = Box::leak(Box::new(Self {
            world,
            group_offset: Cell::default(),
            queue: format!("source-jobs-{}", now_us()),
            queue_start: Cell::default(),
            is_reliable: Cell::default(),
            quota_until_us: Cell::default(),
            // Kafka 2.4 has no topic ids, and 2.8 fetches by name.
            versions: pick(&[(11, 9), (12, 11), (18, 13)]),
            topic_ids: TOPICS.map(|topic| (topic, random::uuid())).into(),
            logs: PARTITIONS.map(|partition| (partition, RefCell::default())).into(),
            coordinator: Cell::default(),
            down_until_us: Default::default(),
        }));
        for partition in PARTITIONS {
            *world.history.borrow_mut().partition(partition) = Default::default();
            for _ in 0..3 {
                source.elect(partition, 30);
                (0..within(0..15)).for_each(|_| source.write(partition));
            }
            let end = source.log(partition).end;
            source.clean(partition, pick(&[0, end / 2, end]));
        }
        source
    }

    pub fn log(&self, partition: PartitionId) -> RefMut<'_, ModelLog> {
        self.logs[&partition].borrow_mut()
    }

    /// Appends a batch of any producer, or a marker.
    pub fn write(&self, partition: PartitionId) {
        let producer = pick(&TRANSACTIONAL_PRODUCERS);
        let is_open = self.log(partition).open.contains_key(&producer);
        if partition == LOSSY || chance(35) {
            self.write_as(partition, IDEMPOTENT_PRODUCER);
        } else if is_open && chance(70) {
            self.end_transaction(partition, producer);
        } else {
            self.write_as(partition, producer);
        }
    }

    pub fn write_as(&self, partition: PartitionId, producer_id: i64) {
        let mut log = self.log(partition);
        let base_sequence = log.next_sequence(producer_id).unwrap_or(0);
        let transactional = producer_id != IDEMPOTENT_PRODUCER;
        let options = message!(BatchOptions { producer_id, producer_epoch: 0, base_sequence, transactional });
        let request = PendingBatch::new(self.world, partition, options, None).request;
        log.append(request.topic_data[0].partition_data[0].records.as_deref().unwrap_or_default());
        log.direct_end = log.end;
    }

    fn end_transaction(&self, partition: PartitionId, producer: i64) {
        let end = EndTransaction { commit: chance(60), coordinator_epoch: 1_000 };
        let marker =
            end.to_batch(producer, 0, wall_ms(), TimestampType::CreateTime).or_fail("invalid marker");
        let mut log = self.log(partition);
        log.append(&marker);
        log.direct_end = log.end;
    }

    pub fn end_transactions(&self) {
        for partition in PARTITIONS {
            let open = self.log(partition).open.clone();
            open.into_keys().for_each(|producer| self.end_transaction(partition, producer));
        }
    }

    /// Compacts the table. Any other partition deletes its records below `start`, up to the last stable offset.
    pub fn clean(&self, partition: PartitionId, start: i64) {
        let (mut log, mut history) = (self.log(partition), self.world.history.borrow_mut());
        if partition == TABLE {
            log.compact(&history);
        } else {
            log.start = start.min(log.stable_end()).max(log.start);
            history.partition(partition).deleted_to = log.start;
        }
    }

    /// The groups commit any valid offset, also an earlier one. The queue completes some jobs.
    pub fn commit_offsets(&self) {
        let log = self.log(EVENTS);
        self.group_offset.set(within(log.start as u64..log.end as u64 + 1) as i64);
        self.queue_start.update(|start| (start + within(0..8) as i64).clamp(log.start, log.end));
    }

    pub fn elect(&self, partition: PartitionId, epochs_max: u64) {
        let mut log = self.log(partition);
        log.elect(pick(&BROKERS), 1 + within(0..epochs_max) as i32);
        note(format_args!("the source's {partition}: (leader, epoch) {:?} from {}", log.leadership, log.end));
    }

    /// Injects elections and outages that lose no records. Each election adds up to `epochs_max` epochs.
    pub async fn disturb(&self, events: u64, epochs_max: u64) {
        for _ in 0..events {
            sleep_ms(within(0..800)).await;
            match within(0..8) {
                0 => self.stop_all(within(10..2_000)),
                1..3 => self.stop(pick(&BROKERS), within(10..2_000)),
                3 => self.coordinator.set(pick(&BROKERS)),
                _ => self.elect(pick(&PARTITIONS), epochs_max),
            }
        }
    }

    pub fn stop_all(&self, ms: u64) {
        BROKERS.into_iter().for_each(|broker| self.stop(broker, ms));
    }

    fn stop(&self, broker: NodeId, ms: u64) {
        note(format_args!("FAULT broker {broker} of the source is down for {ms} ms"));
        self.logs.values().for_each(|log| log.borrow_mut().restart());
        self.down_until_us[broker as usize].update(|until_us| until_us.max(after_ms(ms)));
    }

    fn is_up(&self, broker: NodeId) -> bool {
        now_us() >= self.down_until_us[broker as usize].get()
    }
}
