//! A seeded simulation of the planner, the writer and the reader, against models of the object store, the metadata
//! and the local log.
//!
//! `CHRONIK_REMOTE_SEED` runs one seed, and `CHRONIK_RANDOM_SEEDS` sets their number. With `TINY_CAPACITIES=1`, pages
//! nest, segments have several blocks, and a trim takes several steps.

#![allow(clippy::unwrap_used, reason = "a failed assumption fails the test")]

mod scenarios;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{BoxFuture, Uuid};
use chronik_meta::RemoteLog;
use chronik_records::{BatchBuilder, BatchOptions};
use chronik_remote::{
    AbortedRange, FoundRecord, LedPartition, LocalBatches, LocalLog, PartitionPrefix, RemoteError,
    RemoteRead, RemoteReader, RemoteWriter, Step, TieringPolicy, delete_partition, log_start, next_step,
    upload_start,
};
use chronik_store::{ObjectStore, StoreError};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::oneshot;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep_until};

const SEEDS: u64 = 40;
const EVENTS: usize = 200;
const CACHE_BYTES: u64 = 16 << 10;
/// All delays are whole ticks.
const TICK_MS: u64 = 16;
const CLUSTER: Uuid = Uuid([1; 16]);
const TOPIC: Uuid = Uuid([2; 16]);

/// Uploads one batch per segment at once, and deletes nothing.
const KEEP: TieringPolicy = TieringPolicy {
    is_enabled: true,
    copies: true,
    is_compacted: false,
    retention_ms: -1,
    retention_bytes: -1,
    segment_bytes: 1,
    interval_ms: 0,
};

fn prefix() -> PartitionPrefix {
    PartitionPrefix::new(CLUSTER, TOPIC, 1)
}

fn directory() -> String {
    format!("{}/{}/1", CLUSTER.to_hex(), TOPIC.to_hex())
}

fn manifest_key(number: u64) -> String {
    format!("{}/{number:020}.manifest", directory())
}

fn read_from(offset: i64) -> RemoteRead {
    RemoteRead { offset, upper_bound: i64::MAX, max_bytes: usize::MAX, at_least_one: true }
}

/// SplitMix64.
#[derive(Default)]
struct Random(u64);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % bound
    }

    fn within(&mut self, range: Range<i64>) -> i64 {
        range.start + self.below((range.end - range.start) as u64) as i64
    }

    fn percent(&mut self, chance: u64) -> bool {
        self.below(100) < chance
    }
}

struct ModelBatch {
    base: i64,
    end: i64,
    leader_epoch: i32,
    timestamps: Vec<i64>,
    bytes: Bytes,
}

/// The state of the store, the metadata and the partition.
#[derive(Default)]
struct Model {
    random: Random,
    /// The percentage of requests that fail or hang.
    fault_percent: u64,
    is_store_down: bool,
    objects: BTreeMap<String, Bytes>,
    largest_object: u64,
    store_requests: usize,
    remote: Option<RemoteLog>,
    /// The manifest that was committed before the current one.
    previous_manifest: u64,
    leader_epoch: i32,
    /// Every batch that was ever produced.
    batches: Vec<ModelBatch>,
    aborted: Vec<AbortedRange>,
    local_start: i64,
    /// The offset below which retention, DeleteRecords or disabling has allowed records to be deleted.
    deletable: i64,
}

impl Model {
    fn committed(&self) -> RemoteLog {
        self.remote.unwrap_or_default()
    }

    fn end(&self) -> i64 {
        self.batches.last().map_or(0, |batch| batch.end)
    }

    /// Returns the batches from the one that contains `offset`.
    fn batches_from(&self, offset: i64) -> &[ModelBatch] {
        &self.batches[self.batches.partition_point(|batch| batch.end <= offset)..]
    }

    fn bytes_from(&self, offset: i64) -> u64 {
        self.batches_from(offset).iter().map(|batch| batch.bytes.len() as u64).sum()
    }

    fn aborted_in(&self, from: i64, to: i64) -> Vec<AbortedRange> {
        self.aborted.iter().filter(|one| one.marker >= from && one.first < to).copied().collect()
    }

    /// Appends batches with unordered timestamps. Some calls are an aborted transaction.
    fn produce(&mut self, batches: u64, wall_ms: i64) {
        let first = self.end();
        for _ in 0..batches {
            let (base, leader_epoch) = (self.end(), self.leader_epoch);
            let options = BatchOptions {
                base_offset: base,
                partition_leader_epoch: leader_epoch,
                ..Default::default()
            };
            let mut builder = BatchBuilder::new(options);
            let count = self.random.within(1..4);
            let timestamps: Vec<_> = (0..count).map(|_| wall_ms + self.random.within(-900..300)).collect();
            for timestamp in &timestamps {
                let value = vec![self.random.below(256) as u8; self.random.below(40) as usize];
                builder.append(*timestamp, None, Some(&value), &[]).unwrap();
            }
            let bytes = builder.finish().unwrap();
            self.batches.push(ModelBatch { base, end: base + count, leader_epoch, timestamps, bytes });
        }
        if self.random.percent(30) {
            self.aborted.push(AbortedRange { producer_id: first % 3, first, marker: self.end() - 1 });
        }
    }

    /// Raises `deletable` over the oldest batches that are outside retention.
    fn expire(&mut self, policy: &TieringPolicy, wall_ms: i64) {
        let (mut later_bytes, mut deletable) = (self.bytes_from(self.deletable) as i64, self.deletable);
        for batch in self.batches_from(deletable) {
            later_bytes -= batch.bytes.len() as i64;
            let age = wall_ms - batch.timestamps.iter().max().unwrap();
            if !(0..age).contains(&policy.retention_ms)
                && !(0..=later_bytes).contains(&policy.retention_bytes)
            {
                break;
            }
            deletable = batch.end;
        }
        self.deletable = deletable;
    }

    /// Applies a commit as the metadata does, and checks that it loses no records.
    fn commit(&mut self, leader_epoch: i32, next: RemoteLog, is_enabled: bool) -> Result<(), String> {
        let stored = self.committed();
        if leader_epoch != self.leader_epoch {
            return Err("the leader epoch is stale".to_owned());
        }
        if next.version != stored.version + 1 || next.manifest < stored.manifest {
            return Err("the version is stale".to_owned());
        }
        if !is_enabled {
            self.deletable = self.deletable.max(self.local_start);
        }
        if next.manifest != stored.manifest {
            self.previous_manifest = stored.manifest;
        }
        self.remote = Some(next);
        assert!(next.start >= stored.start, "the start moved back from {stored:?} to {next:?}");
        let start = log_start(&next, self.local_start);
        assert!(start <= self.deletable, "{next:?} deletes records at or above {}", self.deletable);
        assert!(self.local_start <= next.end.max(start), "{next:?} ends below the local log");
        self.check_listed_objects_exist();
        Ok(())
    }

    /// Returns the keys of the committed manifest, its pages and its segments, by the documented format.
    fn listed(&self) -> BTreeSet<String> {
        let document = |key: &str| -> Value {
            let bytes = self.objects.get(key).unwrap_or_else(|| panic!("{key} is committed but missing"));
            serde_json::from_str(str::from_utf8(bytes).unwrap().split_once('\n').unwrap().1).unwrap()
        };
        let number = self.committed().manifest;
        if number == 0 {
            return BTreeSet::new();
        }
        let (directory, mut keys) = (directory(), BTreeSet::from([manifest_key(number)]));
        let mut unvisited = vec![document(&manifest_key(number))["extents"].take()];
        while let Some(extents) = unvisited.pop() {
            for extent in extents.as_array().unwrap() {
                let [level, manifest, epoch, base, end, crc] =
                    ["level", "manifest", "leader_epoch", "base", "end", "crc"]
                        .map(|field| extent[field].as_u64().unwrap());
                let suffix = if level > 0 { "page" } else { "segment" };
                let key = format!("{directory}/{manifest:020}-{epoch}-{base}-{end}-{crc:08x}.{suffix}");
                if level > 0 {
                    unvisited.push(document(&key));
                }
                keys.insert(key);
            }
        }
        keys
    }

    fn check_listed_objects_exist(&self) {
        for key in self.listed() {
            assert!(self.objects.contains_key(&key), "{key} is committed but missing");
        }
    }

    fn check_no_orphans(&self) {
        let mut expected = self.listed();
        expected.extend((self.previous_manifest > 0).then(|| manifest_key(self.previous_manifest)));
        let stored: BTreeSet<_> = self.objects.keys().cloned().collect();
        let different: Vec<_> = stored.symmetric_difference(&expected).collect();
        assert!(different.is_empty(), "orphaned or missing objects: {different:#?}");
    }

    fn count(&self, suffix: &str) -> usize {
        self.objects.keys().filter(|key| key.ends_with(suffix)).count()
    }

    fn first_at_time(&self, remote: &RemoteLog, timestamp: i64) -> Option<FoundRecord> {
        let mut records = self.batches_from(remote.start).iter().flat_map(|batch| {
            let leader_epoch = batch.leader_epoch;
            let records = (batch.base..).zip(&batch.timestamps);
            records.map(move |(offset, &timestamp)| FoundRecord { timestamp, offset, leader_epoch })
        });
        records.find(|one| (remote.start..remote.end).contains(&one.offset) && one.timestamp >= timestamp)
    }
}

fn get_object(
    objects: &BTreeMap<String, Bytes>,
    key: String,
    range: Option<Range<u64>>,
) -> StoreResult<Bytes> {
    let bytes = objects.get(&key).ok_or(StoreError::NotFound(key))?;
    Ok(range.map_or_else(|| bytes.clone(), |range| bytes.slice(range.start as usize..range.end as usize)))
}

type StoreResult<T> = Result<T, StoreError>;

/// The objects at one instant, without delays or faults.
struct StoreSnapshot(BTreeMap<String, Bytes>);

impl ObjectStore for StoreSnapshot {
    fn get(&self, key: String, range: Option<Range<u64>>) -> BoxFuture<StoreResult<Bytes>> {
        Box::pin(std::future::ready(get_object(&self.0, key, range)))
    }

    fn create(&self, _: String, _: Vec<Bytes>) -> BoxFuture<StoreResult<()>> {
        panic!("a reader creates an object")
    }

    fn delete(&self, _: Vec<String>) -> BoxFuture<StoreResult<()>> {
        panic!("a reader deletes objects")
    }

    fn list(&self, _: String, _: Option<String>) -> BoxFuture<StoreResult<Vec<String>>> {
        panic!("a reader lists objects")
    }
}

/// The model with its clock and tasks. It is also the faulty object store.
#[derive(Clone)]
struct Simulation {
    model: Arc<Mutex<Model>>,
    policy: Arc<Mutex<TieringPolicy>>,
    tasks: Arc<Mutex<JoinSet<()>>>,
    started: Instant,
}

impl Simulation {
    fn new(seed: u64) -> Self {
        let model = Arc::new(Mutex::new(Model { random: Random(seed), ..Model::default() }));
        Self { model, policy: Arc::new(KEEP.into()), tasks: Arc::default(), started: Instant::now() }
    }

    fn wall_ms(&self) -> i64 {
        1_000_000 + self.started.elapsed().as_millis() as i64
    }

    fn below(&self, bound: u64) -> u64 {
        self.model.lock().random.below(bound)
    }

    fn committed(&self) -> RemoteLog {
        self.model.lock().committed()
    }

    fn produce(&self, batches: u64) {
        self.model.lock().produce(batches, self.wall_ms());
    }

    fn reader(&self) -> RemoteReader {
        RemoteReader::new(Arc::new(self.clone()), CACHE_BYTES, None)
    }

    async fn sleep(&self, ticks: u64, extra_ms: u64) {
        let tick = self.started.elapsed().as_millis() as u64 / TICK_MS + ticks;
        sleep_until(self.started + Duration::from_millis(tick * TICK_MS + extra_ms)).await;
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        self.tasks.lock().spawn(task)
    }

    /// Propagates the panics of finished tasks. Returns whether any task still runs.
    fn reap(&self) -> bool {
        let mut tasks = self.tasks.lock();
        while let Some(outcome) = tasks.try_join_next() {
            if let Some(panic) = outcome.err().and_then(|error| error.try_into_panic().ok()) {
                std::panic::resume_unwind(panic);
            }
        }
        !tasks.is_empty()
    }

    /// Sends a request that outlives its caller. `None` is a timeout: the request was lost, its response was lost, or
    /// it takes effect later.
    fn request<T: Send + 'static>(
        &self,
        effect: impl FnOnce(&mut Model) -> T + Send + 'static,
    ) -> BoxFuture<Option<T>> {
        let (ticks, fault) = {
            let model = &mut *self.model.lock();
            let fault = model.random.percent(model.fault_percent).then(|| model.random.below(5));
            (1 + model.random.below(3), fault)
        };
        let (hang, simulation) = (10 + self.below(200), self.clone());
        let (respond, response) = oneshot::channel();
        self.spawn(async move {
            simulation.sleep(ticks, 0).await;
            let apply = || effect(&mut simulation.model.lock());
            match fault {
                None => drop(respond.send(apply())),
                Some(0) => {}
                Some(1) => drop(apply()),
                Some(2) => {
                    drop(respond);
                    simulation.sleep(hang, 0).await;
                    apply();
                }
                Some(3) => {
                    simulation.sleep(hang, 0).await;
                    drop(respond.send(apply()));
                }
                Some(_) => {
                    let result = apply();
                    simulation.sleep(hang, 0).await;
                    drop(respond.send(result));
                }
            }
        });
        Box::pin(async { response.await.ok() })
    }

    fn store_request<T: Send + 'static>(
        &self,
        effect: impl FnOnce(&mut Model) -> StoreResult<T> + Send + 'static,
    ) -> BoxFuture<StoreResult<T>> {
        self.model.lock().store_requests += 1;
        let response = self.request(|model| (!model.is_store_down).then(|| effect(model)));
        Box::pin(async {
            response.await.flatten().unwrap_or(Err(StoreError::Failed("timed out".to_owned())))
        })
    }

    /// Elects a leader, which deposes the previous one.
    fn elect(&self) -> Leader {
        let mut model = self.model.lock();
        model.leader_epoch += 1;
        let epoch = model.leader_epoch;
        let writer = RemoteWriter::new(Arc::new(self.clone()), prefix(), epoch, format!("process-{epoch}"));
        let view = Mutex::new(model.remote);
        Leader { writer, partition: LeaderView { simulation: self.clone(), epoch, view, is_enabled: true } }
    }

    /// Moves the local log start and then the remote one, as DeleteRecords does.
    fn delete_records(&self) {
        let model = &mut *self.model.lock();
        let Some(remote) = model.remote else { return };
        let start = model.random.within(remote.start..model.end().min(remote.start + 40) + 1);
        (model.deletable, model.local_start) = (model.deletable.max(start), model.local_start.max(start));
        let next = RemoteLog { version: remote.version + 1, start, ..remote };
        model.commit(model.leader_epoch, next, true).unwrap();
    }

    /// Reads once, compares the result with the model, and returns the next offset.
    async fn check_read(
        &self,
        reader: &RemoteReader,
        remote: &RemoteLog,
        read: RemoteRead,
    ) -> Result<i64, RemoteError> {
        let result = reader.read(&prefix(), remote, read).await?;
        let model = self.model.lock();
        let all = model.batches_from(read.offset);
        let batches = &all[..all.partition_point(|batch| batch.base.max(read.offset) < result.next_offset)];
        let expected: Vec<&[u8]> = batches.iter().map(|batch| &batch.bytes[..]).collect();
        assert!(result.bytes == expected.concat(), "{read:?} of {remote:?} returns other bytes");
        assert_eq!(result.next_offset, batches.last().map_or(read.offset, |batch| batch.end));
        assert!(result.next_offset <= read.upper_bound.min(remote.end), "{read:?} passes its bound");
        let is_readable = all[0].end <= read.upper_bound;
        let fits = read.at_least_one || all[0].bytes.len() <= read.max_bytes;
        assert_eq!(!batches.is_empty(), is_readable && fits, "{read:?}");
        assert!(result.bytes.len() <= read.max_bytes || batches.len() == 1, "{read:?} returns too much");
        assert_eq!(result.aborted, model.aborted_in(read.offset, result.next_offset), "{read:?}");
        // The latest entry stays even if it exceeds the budget.
        let (cached, budget) =
            (reader.cached_bytes().0, CACHE_BYTES.max(model.largest_object + CACHE_BYTES / 4));
        assert!(cached <= budget, "the cache holds {cached} bytes");
        Ok(result.next_offset)
    }

    /// Looks up a time near that of a random record, which may be deleted.
    async fn check_lookup(&self, reader: &RemoteReader, remote: &RemoteLog) -> Result<(), RemoteError> {
        let timestamp = {
            let model = &mut *self.model.lock();
            let offset = model.random.within(remote.start.min(remote.end) - 10..remote.end + 1);
            let near = model.batches_from(offset).first().map_or(0, |batch| batch.timestamps[0]);
            near + model.random.within(-1..2)
        };
        let found = reader.offset_for_timestamp(&prefix(), remote, timestamp, 1 << 20).await?;
        assert_eq!(
            found,
            self.model.lock().first_at_time(remote, timestamp),
            "time {timestamp} in {remote:?}"
        );
        Ok(())
    }

    /// Reads the whole remote log with an empty cache and without faults.
    async fn check_remote_log(&self) {
        let (remote, objects) = (self.committed(), self.model.lock().objects.clone());
        let reader = RemoteReader::new(Arc::new(StoreSnapshot(objects)), CACHE_BYTES, None);
        let mut offset = remote.start;
        while offset < remote.end {
            offset = self.check_read(&reader, &remote, read_from(offset)).await.unwrap();
        }
        for _ in 0..4 {
            self.check_lookup(&reader, &remote).await.unwrap();
        }
        let largest = reader.max_timestamp(&prefix(), &remote).await.unwrap();
        assert_eq!(self.model.lock().first_at_time(&remote, largest + 1), None);
    }

    /// Reads at random through the faulty store while the log changes. A read may fail, but must not be wrong.
    async fn consume(self) {
        let reader = self.reader();
        loop {
            self.sleep(10, 0).await;
            let remote = self.committed();
            if remote.start >= remote.end {
                continue;
            }
            let read = {
                let random = &mut self.model.lock().random;
                let offset = random.within(remote.start..remote.end);
                let (upper_bound, max_bytes) = (offset + random.within(1..20), random.below(600) as usize);
                RemoteRead { offset, upper_bound, max_bytes, at_least_one: random.percent(50) }
            };
            let read = self.check_read(&reader, &remote, read).await.map(drop);
            for outcome in [read, self.check_lookup(&reader, &remote).await] {
                match outcome {
                    Ok(()) | Err(RemoteError::Store(StoreError::Failed(_))) => {}
                    Err(RemoteError::Store(StoreError::NotFound(_))) if self.committed() != remote => {}
                    Err(error) => panic!("{error}"),
                }
            }
        }
    }
}

impl ObjectStore for Simulation {
    fn create(&self, key: String, parts: Vec<Bytes>) -> BoxFuture<StoreResult<()>> {
        self.store_request(move |model| {
            let bytes = Bytes::from(parts.concat());
            model.largest_object = model.largest_object.max(bytes.len() as u64);
            let stored = model.objects.entry(key.clone()).or_insert(bytes.clone());
            if *stored == bytes { Ok(()) } else { Err(StoreError::Exists(key)) }
        })
    }

    fn get(&self, key: String, range: Option<Range<u64>>) -> BoxFuture<StoreResult<Bytes>> {
        self.store_request(|model| get_object(&model.objects, key, range))
    }

    fn delete(&self, mut keys: Vec<String>) -> BoxFuture<StoreResult<()>> {
        keys.sort();
        self.store_request(move |model| {
            let is_partial = model.random.percent(model.fault_percent);
            for key in keys.iter().step_by(if is_partial { 2 } else { 1 }) {
                model.objects.remove(key);
            }
            model.check_listed_objects_exist();
            if is_partial { Err(StoreError::Failed("some objects remain".to_owned())) } else { Ok(()) }
        })
    }

    fn list(&self, directory: String, after: Option<String>) -> BoxFuture<StoreResult<Vec<String>>> {
        let directory = directory + "/";
        self.store_request(move |model| {
            let is_listed = |key: &&String| key.starts_with(&directory) && Some(*key) > after.as_ref();
            Ok(model.objects.keys().rev().filter(is_listed).cloned().collect())
        })
    }
}

/// The partition as one leader sees it. Its metadata may lag.
struct LeaderView {
    simulation: Simulation,
    epoch: i32,
    view: Mutex<Option<RemoteLog>>,
    /// Whether tiered storage was enabled when the running step was planned.
    is_enabled: bool,
}

impl LedPartition for LeaderView {
    fn remote(&self) -> Option<RemoteLog> {
        let (model, mut view) = (&mut *self.simulation.model.lock(), self.view.lock());
        if !model.random.percent(model.fault_percent) {
            *view = model.remote;
        }
        *view
    }

    async fn commit(&self, remote: RemoteLog) -> Result<(), String> {
        let (epoch, is_enabled) = (self.epoch, self.is_enabled);
        let response = self.simulation.request(move |model| model.commit(epoch, remote, is_enabled));
        response.await.ok_or("timed out")??;
        *self.view.lock() = Some(remote);
        Ok(())
    }

    async fn read(&self, from: i64, to: i64, bytes: u64) -> Result<LocalBatches, String> {
        // The writer then uses a blocking thread. No other task runs between ticks, so the seed still fixes the order.
        self.simulation.sleep(1, 1 + self.epoch as u64 % (TICK_MS - 1)).await;
        let model = self.simulation.model.lock();
        if from < model.local_start {
            return Err(format!("offset {from} is deleted"));
        }
        let (mut parts, mut size, mut end) = (Vec::new(), 0, from);
        for batch in model.batches_from(from) {
            if batch.end > to || size >= bytes {
                break;
            }
            parts.push(batch.bytes.clone());
            (size, end) = (size + batch.bytes.len() as u64, batch.end);
        }
        Ok(LocalBatches { parts, aborted: model.aborted_in(from, end), compaction: (0, 0) })
    }
}

struct Leader {
    writer: RemoteWriter,
    partition: LeaderView,
}

impl Leader {
    /// Plans and executes one step, if one is due.
    async fn step(&mut self) -> Result<Option<Step>, RemoteError> {
        let (simulation, remote) = (self.partition.simulation.clone(), self.partition.remote());
        let (policy, wall_ms) = (*simulation.policy.lock(), simulation.wall_ms());
        let local = {
            let mut model = simulation.model.lock();
            if policy.is_enabled {
                model.expire(&policy, wall_ms);
            }
            let pending_bytes = model.bytes_from(upload_start(remote.as_ref(), model.local_start));
            let pending_ms = model.random.below(100);
            LocalLog {
                start: model.local_start,
                stable: model.end(),
                pending_bytes,
                pending_ms,
                ..LocalLog::default()
            }
        };
        let Some(step) = next_step(&policy, remote.as_ref(), &local, wall_ms) else { return Ok(None) };
        self.partition.is_enabled = policy.is_enabled;
        let before = remote.unwrap_or_default();
        self.writer.execute(&self.partition, (step, before), (&policy, &local), wall_ms).await?;
        Ok(Some(step))
    }

    /// Executes steps until none is due. All must succeed.
    async fn settle(&mut self) {
        for _ in 0..2_000 {
            let step = self.step().await;
            self.partition.simulation.reap();
            if step.unwrap().is_none() {
                return;
            }
        }
        panic!("the steps do not end");
    }

    /// Leads until it learns that it is deposed, which may be several steps late.
    async fn lead(mut self) {
        let (simulation, epoch) = (self.partition.simulation.clone(), self.partition.epoch);
        let is_leader = || simulation.model.lock().leader_epoch == epoch;
        while is_leader() || simulation.below(3) > 0 {
            let outcome = self.step().await;
            let is_current = is_leader() && *self.partition.view.lock() == simulation.model.lock().remote;
            match outcome {
                Ok(Some(_)) => continue,
                Ok(None) | Err(RemoteError::Local(_) | RemoteError::Store(StoreError::Failed(_))) => {}
                Err(RemoteError::OtherWriter(_) | RemoteError::Store(StoreError::NotFound(_)))
                    if !is_current => {}
                Err(error) => panic!("leader epoch {epoch}: {error}"),
            }
            simulation.sleep(3, 0).await;
        }
    }
}

fn random_policy(random: &mut Random) -> TieringPolicy {
    TieringPolicy {
        is_enabled: random.percent(80),
        copies: random.percent(90),
        is_compacted: false,
        retention_ms: if random.percent(40) { random.within(0..15_000) } else { -1 },
        retention_bytes: if random.percent(40) { random.within(0..8_000) } else { -1 },
        segment_bytes: 1 + random.below(700),
        interval_ms: random.below(100),
    }
}

async fn simulate(seed: u64) {
    let simulation = Simulation::new(seed);
    simulation.model.lock().fault_percent = [3, 10, 25][seed as usize % 3];
    simulation.policy.lock().segment_bytes = 300;
    let consumer = simulation.spawn(simulation.clone().consume());
    let mut leader = simulation.spawn(simulation.elect().lead());
    for _ in 0..EVENTS {
        match simulation.below(100) {
            0..45 => simulation.produce(1 + simulation.below(3)),
            45..57 => leader = simulation.spawn(simulation.elect().lead()),
            57..63 => {
                leader.abort();
                leader = simulation.spawn(simulation.elect().lead());
            }
            63..68 => simulation.delete_records(),
            68..76 => {
                let policy = random_policy(&mut simulation.model.lock().random);
                *simulation.policy.lock() = policy;
            }
            76..90 => {
                // Local retention.
                let model = &mut *simulation.model.lock();
                let uploaded = upload_start(model.remote.as_ref(), model.local_start);
                model.local_start = model.random.within(model.local_start..uploaded + 1);
            }
            90..94 => {
                let model = &mut *simulation.model.lock();
                model.is_store_down = model.random.percent(25);
            }
            _ => simulation.check_remote_log().await,
        }
        simulation.sleep(1 + simulation.below(20), 0).await;
        simulation.reap();
    }

    // Faults stop, and the requests of all earlier leaders end.
    {
        let mut model = simulation.model.lock();
        (model.fault_percent, model.is_store_down) = (0, false);
    }
    consumer.abort();
    simulation.elect();
    while simulation.reap() {
        simulation.sleep(50, 0).await;
    }
    *simulation.policy.lock() = TieringPolicy { segment_bytes: 700, ..KEEP };
    simulation.produce(1);
    simulation.elect().settle().await;
    assert_eq!(simulation.committed().end, simulation.model.lock().end());
    simulation.check_remote_log().await;
    simulation.model.lock().check_no_orphans();

    // The topic is deleted. The name of partition 10 starts with that of partition 1.
    let other = format!("{}0/{:020}.manifest", directory(), 1);
    {
        let mut model = simulation.model.lock();
        model.objects.insert(other.clone(), Bytes::new());
        (model.remote, model.fault_percent) = (None, 10);
    }
    while delete_partition(&simulation, &prefix()).await.is_err() {
        simulation.reap();
    }
    assert_eq!(simulation.model.lock().objects.keys().collect::<Vec<_>>(), [&other]);
}

#[test]
fn random_faults_lose_no_records_and_leave_no_orphans() {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let all = 0..number("CHRONIK_RANDOM_SEEDS").unwrap_or(SEEDS);
    for seed in number("CHRONIK_REMOTE_SEED").map_or(all, |seed| seed..seed + 1) {
        let outcome = std::panic::catch_unwind(|| {
            let runtime =
                tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
            runtime.unwrap().block_on(simulate(seed));
        });
        assert!(outcome.is_ok(), "seed {seed} failed; repeat it with CHRONIK_REMOTE_SEED={seed}");
    }
}
