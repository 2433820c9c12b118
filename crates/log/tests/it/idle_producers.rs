//! An idle producer continues on a new leader, while one with batches in flight to the previous leader waits for them.
//!
//! In this model test, producers write, pause for days and resume in random order, while leadership moves and the node
//! restarts. Each producer's sequences must be in the log exactly once and in order.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use chronik_base::{Clock, ErrorCode};
use chronik_log::{AppendError, DataDir, LogManager, LogOptions, PartitionLog, PartitionOptions};
use chronik_simulated_disk::SimulatedDisk;
use proptest::prelude::*;

use crate::common::{Appends, Listener, idempotent, key, read_all, topic};

const HOUR: i64 = 3_600_000;
const DAY: i64 = 24 * HOUR;

struct Time(AtomicI64);

impl Clock for Time {
    fn wall_ms(&self) -> i64 {
        self.0.load(Ordering::SeqCst)
    }

    fn monotonic_ms(&self) -> u64 {
        self.wall_ms() as u64
    }
}

/// One node, and what its producers sent.
struct Node {
    disk: SimulatedDisk,
    time: Arc<Time>,
    manager: Arc<LogManager>,
    log: Arc<PartitionLog>,
    epoch: i32,
    /// The next sequence of each producer.
    next: BTreeMap<i64, i32>,
}

fn open(disk: &SimulatedDisk, time: &Arc<Time>) -> (Arc<LogManager>, Arc<PartitionLog>) {
    let dir = DataDir::unlocked(Path::new("/d"));
    // Time follows the test's clock, so the log's threads have no periodic work.
    let options = LogOptions {
        retention_check_ms: u64::MAX,
        checkpoint_interval_ms: u64::MAX,
        flush_ms: 60_000,
        ..LogOptions::default()
    };
    let (manager, _) =
        LogManager::open(dir, Arc::new(disk.clone()), time.clone(), options, Arc::new(Listener::default()))
            .unwrap();
    let kept = PartitionOptions { retention_ms: -1, ..PartitionOptions::default() };
    let log = manager.create_partition(key(0), topic(kept)).unwrap();
    (manager, log)
}

impl Node {
    fn new() -> Self {
        let (disk, time) = (SimulatedDisk::new(1), Arc::new(Time(AtomicI64::new(1_700_000_000_000))));
        let (manager, log) = open(&disk, &time);
        Self { disk, time, manager, log, epoch: 0, next: BTreeMap::new() }
    }

    fn pass(&self, ms: i64) {
        self.time.0.fetch_add(ms, Ordering::SeqCst);
    }

    /// The producer's batch that comes `ahead` batches after the next one.
    fn send(&self, producer: i64, ahead: i32) -> Result<(), AppendError> {
        let now = self.time.wall_ms();
        let next = self.next.get(&producer).copied().unwrap_or(0);
        let batch = idempotent(producer, 0, next + 2 * ahead, 2);
        let appended = self.log.append_leader(batch, self.epoch, now)?;
        assert!(!appended.duplicate);
        Ok(())
    }

    fn write(&mut self, producer: i64) {
        self.send(producer, 0).unwrap_or_else(|error| panic!("producer {producer} can't go on: {error}"));
        *self.next.entry(producer).or_default() += 2;
    }

    fn begin_to_lead(&mut self) {
        self.epoch += 1;
        self.log.begin_epoch(self.epoch);
    }

    fn start_again(&mut self) {
        self.manager.close().unwrap();
        (self.manager, self.log) = open(&self.disk, &self.time);
        self.begin_to_lead();
    }
}

#[derive(Clone, Debug)]
enum Step {
    Write(i64),
    /// With this many earlier batches in flight to another node.
    Overtake(i64, i32),
    Pass(i64),
    Lead,
    StartAgain,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let producer = 0i64..8;
    let step = prop_oneof![
        6 => producer.clone().prop_map(Step::Write),
        3 => (producer, 1i32..5).prop_map(|(producer, ahead)| Step::Overtake(producer, ahead)),
        3 => prop_oneof![Just(10), Just(HOUR), Just(3 * DAY)].prop_map(Step::Pass),
        2 => Just(Step::Lead),
        1 => Just(Step::StartAgain),
    ];
    proptest::collection::vec(step, 1..60)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 12, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn every_sequence_is_there_once_and_in_order(steps in steps()) {
        let mut node = Node::new();
        for step in steps {
            match step {
                Step::Write(producer) => node.write(producer),
                Step::Overtake(producer, ahead) => {
                    node.begin_to_lead();
                    let error = node.send(producer, ahead).expect_err("what comes before it is missing");
                    prop_assert_eq!(error.error_code(), ErrorCode::NotLeaderOrFollower, "{}", error);
                    // The batch was sent to the previous leader, and is retried here when that does not respond.
                    node.pass(20_000);
                    (0..=ahead).for_each(|_| node.write(producer));
                }
                Step::Pass(ms) => {
                    node.pass(ms);
                    node.manager.maintain(node.time.wall_ms());
                }
                Step::Lead => node.begin_to_lead(),
                Step::StartAgain => node.start_again(),
            }
        }
        node.manager.checkpoint().unwrap();
        let mut seen: BTreeMap<i64, i32> = BTreeMap::new();
        for batch in read_all(&node.log, 1 << 20) {
            let header = chronik_records::BatchHeader::parse(&batch).unwrap();
            let next = seen.entry(header.producer_id).or_default();
            prop_assert_eq!(header.base_sequence, *next);
            *next += 2;
        }
        prop_assert_eq!(seen, node.next);
        node.manager.close().unwrap();
    }
}
