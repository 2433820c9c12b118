//! Random histories of a partition with transactions on two replicas, checked against a simple model.
//!
//! The logs are real, on simulated disks. The model keeps every appended batch. For any log end it predicts the last
//! stable offset, the aborted transactions, and what a `read_committed` consumer sees. The consumer here behaves like
//! Apache Kafka's. A failure prints its seed and the shortest history found.
//!
//! `SEEDS=1..3000 cargo test -p chronik-log --test it -- --ignored transactions_of_many_seeds` explores; `SEEDS=17`
//! repeats one.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::{Capacity, ErrorCode};
use chronik_log::disk::Disk;
use chronik_log::{
    BatchOrigin, CleanupPolicy, LogAppendInfo, LogManager, LogOptions, PartitionLog, PartitionOptions,
    ProducerInfo,
};
use chronik_records::{Batch, BatchBuilder, BatchOptions, EndTransaction};
use chronik_simulated_disk::{Crash, SimulatedDisk};
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed, TestRunner};

use crate::common::*;

const PRODUCERS: i64 = 4;
const KEYS: u8 = 5;
const DELETE_RETENTION_MS: i64 = 1_000;
/// A log that was read from its segments merges its oldest transactions into one if there are too many. Its last
/// stable offset then stays lower than necessary until the high watermark has passed all their markers.
const MERGES_TRANSACTIONS: Capacity<bool> = Capacity::new(false, true);

#[derive(Clone, Copy, Debug)]
enum Stop {
    Close,
    Kill,
    PowerLoss,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Plain(u8),
    Write(i64, u8),
    End(i64, bool),
    /// A producer's last marker is retried.
    MarkAgain(i64),
    /// The follower copies this many batches.
    Copy(u8),
    Flush,
    /// The high watermark advances by this fraction of the possible distance.
    Settle(u8),
    /// The follower becomes leader, and the old leader truncates its unreplicated batches.
    Elect,
    /// Both logs lose committed batches: an unclean election.
    Truncate(u8),
    Restart {
        follower: bool,
        stop: Stop,
        lose_checkpoint: bool,
    },
    Delete(u8),
    Retain,
    /// After this many milliseconds, up to `passes` passes with a key map of this size.
    Clean {
        after_ms: u16,
        key_map: usize,
        passes: usize,
    },
}

fn step() -> impl Strategy<Value = Step> {
    let (producer, part) = (|| 0..PRODUCERS, || 0..=4u8);
    let stop = prop_oneof![Just(Stop::Close), Just(Stop::Kill), Just(Stop::PowerLoss)];
    prop_oneof![
        6 => (1..4u8).prop_map(Step::Plain),
        24 => (producer(), 1..4u8).prop_map(|(id, count)| Step::Write(id, count)),
        14 => (producer(), any::<bool>()).prop_map(|(id, commit)| Step::End(id, commit)),
        2 => producer().prop_map(Step::MarkAgain),
        12 => (1..12u8).prop_map(Step::Copy),
        6 => Just(Step::Flush),
        12 => part().prop_map(Step::Settle),
        2 => Just(Step::Elect),
        1 => part().prop_map(Step::Truncate),
        4 => (any::<bool>(), stop, any::<bool>())
            .prop_map(|(follower, stop, lose_checkpoint)| Step::Restart { follower, stop, lose_checkpoint }),
        2 => part().prop_map(Step::Delete),
        1 => Just(Step::Retain),
        6 => (0..3_000u16, prop_oneof![Just((100, usize::MAX)), (1..4usize, 1..4usize)])
            .prop_map(|(after_ms, (key_map, passes))| Step::Clean { after_ms, key_map, passes }),
    ]
}

type Value = (u8, u32);

#[derive(Clone, Debug)]
enum What {
    Plain,
    Data { producer: i64, epoch: i16, next: i32 },
    Marker { producer: i64, epoch: i16, commit: bool },
}

impl What {
    fn epoch_of(&self, id: i64) -> Option<i16> {
        match *self {
            What::Data { producer, epoch, .. } | What::Marker { producer, epoch, .. } => {
                (producer == id).then_some(epoch)
            }
            What::Plain => None,
        }
    }
}

/// A batch that was appended.
#[derive(Clone, Debug)]
struct Sent {
    base: i64,
    last: i64,
    what: What,
    values: Vec<Value>,
}

type Batches = Vec<(i64, i64)>;

/// The expected state of a log with these batches.
#[derive(Default, Debug)]
struct View {
    /// First and last offset of their batches, by producer.
    open: BTreeMap<i64, Batches>,
    /// The same for completed transactions, with their markers.
    ended: Vec<(Batches, i64)>,
    /// The visible records: committed or non-transactional.
    committed: BTreeMap<i64, Value>,
}

impl View {
    fn of(batches: &[Sent], end: i64) -> Self {
        let mut view = Self::default();
        let mut pending: BTreeMap<i64, Vec<(i64, Value)>> = BTreeMap::new();
        for sent in batches.iter().filter(|sent| sent.last < end) {
            let values = (sent.base..).zip(sent.values.iter().copied());
            match sent.what {
                What::Plain => view.committed.extend(values),
                What::Data { producer, .. } => {
                    view.open.entry(producer).or_default().push((sent.base, sent.last));
                    pending.entry(producer).or_default().extend(values);
                }
                What::Marker { producer, commit, .. } => {
                    let values = pending.remove(&producer).unwrap_or_default();
                    view.ended.extend(view.open.remove(&producer).map(|batches| (batches, sent.base)));
                    if commit {
                        view.committed.extend(values);
                    }
                }
            }
        }
        view
    }

    /// Bounds on the first unstable offset. An open transaction with no records above the log start offset is over, and
    /// restarts with its next batch.
    fn first_unstable(&self, high_watermark: i64, start: i64) -> [i64; 2] {
        let ended =
            || self.ended.iter().filter(|(_, marker)| *marker >= high_watermark).map(|(ended, _)| ended);
        let first_left = |batches: &Batches| Some(batches.iter().find(|(_, last)| *last >= start)?.0);
        let open = self.open.values().filter(|open| first_left(open).is_some());
        let least = ended().chain(open).map(|batches| batches[0].0).min();
        let most = ended().chain(self.open.values()).filter_map(first_left).min();
        [least, most].map(|first| first.map_or(i64::MAX, |first| first.max(start)))
    }

    /// Returns the producers with open transactions that have records from `start` on.
    fn open(&self, start: i64) -> BTreeSet<i64> {
        let open = self.open.iter().filter(|(_, batches)| batches.iter().any(|(_, last)| *last >= start));
        open.map(|(producer, _)| *producer).collect()
    }
}

struct Replica {
    disk: SimulatedDisk,
    manager: Arc<LogManager>,
    log: Arc<PartitionLog>,
    /// The log start offset at the last compaction, which drops deleted records. A lost checkpoint may lower the log
    /// start offset again, but does not restore them.
    dropped_below: i64,
}

impl Replica {
    fn open(disk: SimulatedDisk, compact: bool) -> Self {
        let options = LogOptions {
            direct_bytes: 500,
            without: BY_SIZE,
            journal_segment_bytes: 256 << 10,
            flush_ms: 60_000,
            checkpoint_interval_ms: 600_000,
            aborted_in_memory: 4,
            is_replicated: true,
            ..LogOptions::default()
        };
        let (manager, summary, _) = open_on(Arc::new(disk.clone()), Path::new("/data"), options);
        assert!(summary.offline.is_empty(), "{summary:?}");
        manager.set_cleaner(cleaner_with_key_map(1));
        let options = PartitionOptions {
            segment_bytes: 1_200,
            index_interval_bytes: 200,
            cleanup: CleanupPolicy { delete: !compact, compact },
            retention_ms: -1,
            retention_bytes: 4_000,
            delete_retention_ms: DELETE_RETENTION_MS,
            min_cleanable_dirty_ratio: 0.01,
            max_compaction_lag_ms: 5_000,
            ..PartitionOptions::default()
        };
        let log = manager.create_partition(key(0), topic(options)).unwrap();
        Self { disk, manager, log, dropped_below: 0 }
    }

    /// Returns the offset from which no deleted record is missing.
    fn complete_from(&self) -> i64 {
        self.log.log_start_offset().max(self.dropped_below)
    }

    /// Returns the producers that the log lists with an open transaction.
    fn listed_open(&self) -> BTreeSet<i64> {
        let open = self.log.producers().into_iter().filter(|info| info.current_txn_start_offset >= 0);
        open.map(|info| info.producer_id).collect()
    }

    fn flush(&self) {
        self.manager.request_flush();
        self.manager.kick();
        until(|| self.log.flushed_offset() >= self.log.log_end_offset());
    }
}

fn until(done: impl Fn() -> bool) {
    for _ in 0..200_000 {
        if done() {
            return;
        }
        std::thread::sleep(std::time::Duration::from_micros(50));
    }
    panic!("it takes too long");
}

struct History {
    compact: bool,
    /// The leader, then the follower.
    replicas: Vec<Replica>,
    epoch: i32,
    high_watermark: i64,
    now_ms: i64,
    counter: u32,
    /// The batches appended to the leader's log.
    sent: Vec<Sent>,
    /// The epoch that each producer has from its coordinator.
    epochs: [i16; PRODUCERS as usize],
    /// The epoch of each producer's last write. Its coordinator remembers it even if the batch is truncated.
    written_epochs: [Option<i16>; PRODUCERS as usize],
}

/// From version 2 on each transaction has its own epoch.
fn version(producer: i64) -> i16 {
    1 + (producer % 2) as i16
}

impl History {
    fn new(compact: bool) -> Self {
        let replicas = (0..2).map(|n| Replica::open(SimulatedDisk::new(n), compact)).collect();
        Self {
            compact,
            replicas,
            epoch: 0,
            high_watermark: 0,
            now_ms: 10_000,
            counter: 0,
            sent: Vec::new(),
            epochs: [0; 4],
            written_epochs: [None; 4],
        }
    }

    fn leader(&self) -> Arc<PartitionLog> {
        self.replicas[0].log.clone()
    }

    fn values(&mut self, count: u8) -> Vec<Value> {
        let next = |_| {
            self.counter += 1;
            ((self.counter * 7 % 11) as u8 % KEYS, self.counter)
        };
        (0..count).map(next).collect()
    }

    fn batch(&self, values: &[Value], options: BatchOptions) -> Bytes {
        let mut builder = BatchBuilder::new(options);
        for (key, value) in values {
            // Some batches are written directly.
            let size = if value % 23 == 0 { 600 } else { 20 };
            let mut bytes = vec![b'.'; size];
            bytes[..4].copy_from_slice(&value.to_be_bytes());
            builder.append(self.now_ms, Some(&[*key]), Some(&bytes), &[]).unwrap();
        }
        builder.finish().unwrap()
    }

    /// Returns the next sequence of a producer's epoch, according to the appended batches.
    fn next_in(&self, id: i64, epoch: i16) -> i32 {
        let next = self.sent.iter().rev().find_map(|sent| match sent.what {
            What::Data { producer, epoch: of, next } if (producer, of) == (id, epoch) => Some(next),
            _ => None,
        });
        next.unwrap_or(0)
    }

    /// Returns whether a producer has an open transaction with remaining records. If compaction may have dropped them
    /// all, only the log knows.
    fn is_open(&self, producer: i64) -> bool {
        let (view, leader) = (View::of(&self.sent, i64::MAX), &self.replicas[0]);
        view.open(leader.complete_from()).contains(&producer) || leader.listed_open().contains(&producer)
    }

    fn write(&mut self, producer: i64, count: u8) {
        if self.is_open(producer) && self.last_epoch(producer) < Some(self.epochs[producer as usize]) {
            // The producer restarted, so its coordinator first ends any open transaction.
            self.end(producer, false);
        }
        let epoch = self.epochs[producer as usize];
        let sequence = self.next_in(producer, epoch);
        let values = self.values(count);
        let options = BatchOptions {
            producer_id: producer,
            producer_epoch: epoch,
            base_sequence: sequence,
            transactional: true,
            ..BatchOptions::default()
        };
        let batch = self.batch(&values, options);
        let log = self.leader();
        let guard = log.begin_verification(producer, epoch, sequence, version(producer));
        assert_eq!(guard.is_none(), self.is_open(producer), "whether a transaction of {producer} is open");
        if guard.is_some() {
            let refused = log.append_leader(batch.clone(), self.epoch, self.now_ms).unwrap_err();
            assert_eq!(refused.error_code(), ErrorCode::InvalidTxnState, "{refused}");
        }
        let knows = |info: &ProducerInfo| {
            (info.producer_id, info.producer_epoch) == (producer, epoch) && info.last_sequence >= 0
        };
        let begins = version(producer) >= 2 && guard.is_some() && !log.producers().iter().any(knows);
        let appended = log.append_transactional(batch, self.epoch, self.now_ms, guard);
        if begins && sequence > 0 {
            // Its first batch was deleted, and has since been forgotten.
            let refused = appended.unwrap_err();
            assert_eq!(refused.error_code(), ErrorCode::OutOfOrderSequenceNumber, "{refused}");
            return;
        }
        let appended = appended.unwrap();
        self.written_epochs[producer as usize] = Some(epoch);
        let next = sequence + i32::from(count);
        let what = What::Data { producer, epoch, next };
        self.sent.push(Sent { base: appended.base_offset, last: appended.last_offset, what, values });
    }

    fn end(&mut self, producer: i64, commit: bool) {
        let version = version(producer);
        let last = self.last_epoch(producer).max(self.written_epochs[producer as usize]);
        let epoch = &mut self.epochs[producer as usize];
        if version >= 2 && last.is_none_or(|last| last >= *epoch) {
            *epoch += 1;
        }
        let epoch = *epoch;
        let log = self.leader();
        let marked =
            log.append_marker(&marker_of(producer, epoch, commit, version), self.epoch, self.now_ms).unwrap();
        self.note_marker(marked.unwrap(), What::Marker { producer, epoch, commit });
    }

    fn note_marker(&mut self, marked: LogAppendInfo, what: What) {
        let (base, last) = (marked.base_offset, marked.last_offset);
        self.sent.push(Sent { base, last, what, values: Vec::new() });
    }

    fn mark_again(&mut self, id: i64) {
        let last = self.sent.iter().rev().find_map(|sent| match sent.what {
            What::Marker { producer, epoch, commit } if producer == id => Some((epoch, commit, sent.base)),
            _ => None,
        });
        let Some((epoch, commit, base)) = last else { return };
        if version(id) < 2 && self.is_open(id) {
            // It is indistinguishable from this transaction's marker.
            return;
        }
        let again =
            self.leader().append_marker(&marker_of(id, epoch, commit, version(id)), self.epoch, self.now_ms);
        match again {
            Ok(None) => {}
            Ok(Some(again)) => {
                let is_forgotten = base < self.replicas[0].complete_from();
                assert!(version(id) < 2 || is_forgotten, "a marker is written twice");
                self.note_marker(again, What::Marker { producer: id, epoch, commit });
            }
            Err(refused) => assert_eq!(refused.error_code(), ErrorCode::InvalidProducerEpoch, "{refused}"),
        }
    }

    fn copy(&mut self, batches: u8) {
        self.replicas[1].dropped_below = self.replicas[1].dropped_below.max(self.replicas[0].dropped_below);
        let [leader, follower] = [&self.replicas[0], &self.replicas[1]];
        leader.manager.kick();
        until(|| leader.log.written_offset() >= leader.log.log_end_offset());
        if follower.log.log_end_offset() < leader.log.log_start_offset() {
            follower.log.reset_to(leader.log.first_offset().unwrap()).unwrap();
        }
        for _ in 0..batches {
            let from = follower.log.log_end_offset();
            let plan = leader.log.read(from, 1, i64::MAX, true).unwrap();
            if plan.chunks.is_empty() {
                break;
            }
            let bytes: Vec<u8> = concatenate(&plan.chunks);
            // A replica that has just caught up has direct and journalled batches in the same segment.
            let appended = match from % 2 {
                0 => follower.log.append(Bytes::from(bytes), BatchOrigin::copy(true)),
                _ => follower.log.append_follower(Bytes::from(bytes)),
            };
            appended.unwrap();
        }
        follower.flush();
        let start = leader.log.log_start_offset();
        if start <= follower.log.log_end_offset() {
            follower.log.delete_records(start).unwrap();
        }
    }

    fn settle(&mut self, part: u8) {
        let flushed = self.replicas.iter().map(|replica| replica.log.flushed_offset()).min().unwrap();
        let possible = (flushed - self.high_watermark).max(0);
        let most = self.high_watermark + possible * i64::from(part) / 4;
        // Replicas have whole batches.
        let ends = self.sent.iter().map(|sent| sent.last + 1).filter(|end| *end <= most);
        self.high_watermark = self.high_watermark.max(ends.max().unwrap_or(0));
        self.publish();
    }

    fn publish(&self) {
        for replica in &self.replicas {
            replica.log.set_high_watermark(self.high_watermark.min(replica.log.log_end_offset()));
        }
    }

    /// The epoch of a producer's last batch.
    fn last_epoch(&self, producer: i64) -> Option<i16> {
        self.sent.iter().rev().find_map(|sent| sent.what.epoch_of(producer))
    }

    /// Truncates the leader's log to `end`, and the other one to at most that. Producers resend uncommitted batches.
    /// One that lost a marker or committed batches restarts.
    fn ends_at(&mut self, end: i64) {
        let lost = self.sent.iter().filter(|sent| sent.last >= end);
        let anew: BTreeSet<i64> = lost
            .filter_map(|sent| match sent.what {
                What::Marker { producer, .. } => Some(producer),
                What::Data { producer, .. } if sent.last < self.high_watermark => Some(producer),
                _ => None,
            })
            .collect();
        for producer in anew {
            self.epochs[producer as usize] += 1;
        }
        self.sent.retain(|sent| sent.last < end);
        let end = self.leader().log_end_offset();
        self.replicas[1].log.truncate_to(end).unwrap();
        self.epoch += 1;
    }

    fn restart(&mut self, n: usize, stop: Stop, lose_checkpoint: bool) {
        // There is no guarantee for two simultaneous faults.
        let lose_checkpoint = lose_checkpoint && !matches!(stop, Stop::PowerLoss);
        let old = self.replicas.remove(n);
        if lose_checkpoint {
            old.flush();
        }
        let end = old.log.log_end_offset();
        let how = match stop {
            Stop::Close => {
                old.manager.close().unwrap();
                Crash::Kill
            }
            Stop::Kill => Crash::Kill,
            Stop::PowerLoss => Crash::PowerLoss,
        };
        let (disk, dropped_below) = (old.disk.clone(), old.dropped_below);
        drop(old);
        let disk = disk.crash(how);
        if lose_checkpoint {
            disk.remove(Path::new("/data/checkpoint")).unwrap();
        }
        self.replicas.insert(n, Replica { dropped_below, ..Replica::open(disk, self.compact) });
        // Without a checkpoint, truncated batches may reappear.
        self.replicas[n].log.truncate_to(end).unwrap();
        if n == 0 {
            self.ends_at(self.leader().log_end_offset());
        }
        self.publish();
    }

    fn step(&mut self, step: Step) {
        match step {
            Step::Plain(count) => {
                let values = self.values(count);
                let batch = self.batch(&values, BatchOptions::default());
                let appended = self.leader().append_leader(batch, self.epoch, self.now_ms).unwrap();
                let (base, last) = (appended.base_offset, appended.last_offset);
                self.sent.push(Sent { base, last, what: What::Plain, values });
            }
            Step::Write(producer, count) => self.write(producer, count),
            Step::End(producer, commit) => self.end(producer, commit),
            Step::MarkAgain(producer) => self.mark_again(producer),
            Step::Copy(batches) => self.copy(batches),
            Step::Flush => self.replicas[0].flush(),
            Step::Settle(part) => self.settle(part),
            Step::Elect => {
                self.replicas.swap(0, 1);
                self.ends_at(self.leader().log_end_offset());
            }
            Step::Truncate(part) if !self.compact => {
                let start = self.leader().log_start_offset();
                let end = start + (self.high_watermark - start).max(0) * i64::from(part) / 4;
                self.leader().truncate_to(end).unwrap();
                let end = self.leader().log_end_offset();
                self.ends_at(end);
                self.high_watermark = self.high_watermark.min(end);
                self.publish();
            }
            Step::Restart { follower, stop, lose_checkpoint } => {
                self.restart(usize::from(follower), stop, lose_checkpoint);
            }
            Step::Delete(part) => {
                let start = self.leader().log_start_offset();
                let to = start + (self.high_watermark - start).max(0) * i64::from(part) / 8;
                self.leader().delete_records(to).unwrap();
            }
            Step::Retain => {
                self.replicas[0].manager.checkpoint().unwrap();
                self.replicas[0].manager.maintain(self.now_ms);
            }
            Step::Clean { after_ms, key_map, passes } => {
                self.now_ms += i64::from(after_ms);
                for replica in &self.replicas {
                    replica.manager.checkpoint().unwrap();
                    replica.manager.set_cleaner(cleaner_with_key_map(key_map));
                    let _ = (0..passes).all(|_| replica.manager.clean(self.now_ms));
                    self.check_cleaned(&replica.log);
                }
                for replica in self.replicas.iter_mut().filter(|_| self.compact) {
                    replica.dropped_below = replica.dropped_below.max(replica.log.log_start_offset());
                }
            }
            Step::Truncate(_) => {}
        }
    }

    /// Aborted records are removed.
    fn check_cleaned(&self, log: &PartitionLog) {
        let committed = View::of(&self.sent, log.log_end_offset()).committed;
        for bytes in read_all(log, 2_000) {
            let batch = Batch::parse(&bytes).unwrap();
            if self.compact && !batch.header().attributes.is_control() {
                for record in batch.records(1 << 20).unwrap().iter() {
                    let offset = record.unwrap().offset;
                    let stays = offset >= log.cleaned().0 || committed.contains_key(&offset);
                    assert!(stays, "{offset} was aborted, and is there below {:?}", log.cleaned());
                }
            }
        }
    }

    fn check(&self) {
        for (n, replica) in self.replicas.iter().enumerate() {
            let log = &replica.log;
            replica.manager.kick();
            until(|| log.written_offset() >= log.log_end_offset());
            let (start, end) = (log.log_start_offset(), log.log_end_offset());
            let view = View::of(&self.sent, end);
            let [least, _] = view.first_unstable(log.high_watermark(), start);
            let [_, most] = view.first_unstable(log.high_watermark(), replica.complete_from());
            let is_unsettled = |sent: &Sent| {
                matches!(sent.what, What::Marker { .. }) && (log.high_watermark()..end).contains(&sent.base)
            };
            let may_lag = MERGES_TRANSACTIONS.get() && self.sent.iter().any(is_unsettled);
            let unstable = log.first_unstable_offset();
            let lags = may_lag && (start..least).contains(&unstable);
            let fits = lags || (least..=most).contains(&unstable);
            assert!(fits, "{n}: {unstable} of {least} to {most} is unstable in {log:?}: {view:?}");
            let stable = unstable.min(log.high_watermark());
            assert_eq!(log.last_stable_offset(), stable, "{n}");
            for (from, most) in [(start, 100_000), (start + (end - start) / 2, 400)] {
                let expected: BTreeMap<_, _> = view.committed.range(from..stable.max(from)).collect();
                let found = read_committed(log, from, most);
                for (offset, value) in &found {
                    assert_eq!(
                        expected.get(offset),
                        Some(&value),
                        "{n}: offset {offset} is read from {from}"
                    );
                }
                if !self.compact {
                    assert_eq!(found.len(), expected.len(), "{n}: what is read from {from}: {found:?}");
                }
                if lags {
                    // Compaction may have removed records whose successors are not readable yet.
                    continue;
                }
                let last = |values: &mut dyn Iterator<Item = Value>| values.collect::<BTreeMap<_, _>>();
                assert_eq!(
                    last(&mut found.range(replica.dropped_below..).map(|(_, value)| *value)),
                    last(&mut expected.range(replica.dropped_below..).map(|(_, value)| **value)),
                    "{n}: what each key is at last, from {from}"
                );
            }
            let (listed, certain, possible) =
                (replica.listed_open(), view.open(replica.complete_from()), view.open(start));
            let fits = certain.is_subset(&listed) && listed.is_subset(&possible);
            assert!(fits, "{n}: {listed:?} are open, not between {certain:?} and {possible:?}");
        }
    }
}

/// What a consumer with `read_committed` sees from an offset on.
pub fn read_committed(log: &PartitionLog, from: i64, most: usize) -> BTreeMap<i64, Value> {
    let (mut seen, mut offset) = (BTreeMap::new(), from);
    let stable = log.last_stable_offset();
    while offset < stable {
        let (plan, mut aborted) = log.read_committed(offset, most, stable, true).unwrap();
        if plan.next_offset <= offset {
            break;
        }
        aborted.sort_by_key(|aborted| std::cmp::Reverse(aborted.first_offset));
        let mut skipped = BTreeSet::new();
        let bytes: Vec<u8> = concatenate(&plan.chunks);
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            let batch = Batch::parse(rest).unwrap();
            rest = &rest[batch.bytes().len()..];
            let header = batch.header();
            while aborted.last().is_some_and(|aborted| aborted.first_offset <= header.last_offset()) {
                skipped.extend(aborted.pop().map(|aborted| aborted.producer_id));
            }
            if header.attributes.is_control() {
                if EndTransaction::read(&batch).is_some_and(|marker| !marker.commit) {
                    skipped.remove(&header.producer_id);
                }
                continue;
            }
            if header.attributes.is_transactional() && skipped.contains(&header.producer_id) {
                continue;
            }
            for record in batch.records(1 << 20).unwrap().iter() {
                let record = record.unwrap();
                let value = u32::from_be_bytes(record.value.unwrap()[..4].try_into().unwrap());
                if record.offset >= offset {
                    seen.insert(record.offset, (record.key.unwrap()[0], value));
                }
            }
        }
        offset = plan.next_offset;
    }
    seen
}

fn run(seed: u64) {
    let config = Config {
        cases: 1,
        failure_persistence: None,
        rng_seed: RngSeed::Fixed(seed),
        max_shrink_iters: 400,
        ..Config::default()
    };
    let history = (any::<bool>(), prop::collection::vec(step(), 1..120));
    let result = TestRunner::new(config).run(&history, |(compact, steps)| {
        let mut history = History::new(compact);
        history.publish();
        for step in steps {
            history.step(step);
            history.check();
        }
        Ok(())
    });
    result.unwrap_or_else(|failure| panic!("seed {seed}: {failure}"));
}

#[test]
fn transactions_match_the_model() {
    (1..=12).for_each(run);
}

/// Records are deleted and compacted, and then the checkpoint with the log start offset is lost.
#[test]
fn a_lost_checkpoint_does_not_restore_compacted_records() {
    run(133);
    // Here they were all records of an open transaction.
    run(1135);
}

/// The only batch of a producer's epoch is truncated, and then its transaction ends.
#[test]
fn a_transaction_ends_after_its_records_are_truncated() {
    run(511);
    // Here the abort raises the epoch of a producer that is about to write.
    run(1_798_853_550);
}

#[test]
#[ignore = "for exploring: SEEDS=from..to, or SEEDS=n"]
fn transactions_of_many_seeds() {
    seeds().for_each(run);
}
