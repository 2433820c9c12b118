//! Shared test helpers.

pub mod expected;
pub mod node;

use std::collections::HashMap;
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Condvar, Mutex};

use std::time::{Duration, Instant};

use bytes::Bytes;
pub use chronik_base::Random;
use chronik_base::{Chunk, Clock, Uuid};
use chronik_log::disk::Disk;
use chronik_log::{
    AppendError, BatchOrigin, CleanerOptions, DataDir, FlushHeuristic, LogAppendInfo, LogError, LogListener,
    LogManager, LogOptions, LogProgress, PartitionKey, PartitionLog, PartitionOptions, ProducedBatch,
    ReadError, RecoverySummary, TransactionMarker, VerificationGuard,
};
use chronik_records::{Batch, BatchBuilder, BatchOptions};
use chronik_simulated_disk::SimulatedDisk;

/// The progress reported to the listener for one partition.
#[derive(Clone, Copy, Debug, Default)]
pub struct Reported {
    pub written: i64,

    pub flushed: i64,
    pub failed_from: Option<i64>,
}

#[derive(Default)]
pub struct Listener {
    reported: Mutex<HashMap<PartitionKey, Reported>>,
    news: Condvar,
    reliefs: AtomicU64,
}

impl Listener {
    /// Returns how often backpressure relief was reported.
    pub fn reliefs(&self) -> u64 {
        self.reliefs.load(Ordering::SeqCst)
    }

    pub fn reported(&self, key: PartitionKey) -> Reported {
        self.reported.lock().unwrap().get(&key).copied().unwrap_or_default()
    }

    pub fn wait(&self, key: PartitionKey, done: impl Fn(&Reported) -> bool) -> bool {
        let mut reported = self.reported.lock().unwrap();
        for _ in 0..200 {
            if done(reported.entry(key).or_default()) {
                return true;
            }
            reported = self.news.wait_timeout(reported, Duration::from_millis(50)).unwrap().0;
        }
        false
    }

    fn note(&self, progress: &[LogProgress], change: impl Fn(&mut Reported, i64)) {
        let mut reported = self.reported.lock().unwrap();
        for (partition, offset) in progress {
            change(reported.entry(partition.key()).or_default(), *offset);
        }
        self.news.notify_all();
    }
}

impl LogListener for Listener {
    fn on_written(&self, progress: &[LogProgress]) {
        self.note(progress, |h, offset| h.written = offset);
    }

    fn on_flushed(&self, progress: &[LogProgress]) {
        self.note(progress, |h, offset| h.flushed = offset);
    }

    fn on_failed(&self, from: &[LogProgress], _: &str) {
        self.note(from, |h, offset| h.failed_from = Some(offset));
    }

    fn on_pressure_relieved(&self) {
        self.reliefs.fetch_add(1, Ordering::SeqCst);
    }
}

/// The system clock.
pub struct RealClock;

impl Clock for RealClock {
    fn wall_ms(&self) -> i64 {
        std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_millis() as i64
    }

    fn monotonic_ms(&self) -> u64 {
        self.wall_ms() as u64
    }
}

pub fn key(n: i32) -> PartitionKey {
    PartitionKey { topic_id: Uuid([7; 16]), partition: n }
}

/// A batch of `count` records with self-describing values of `size` bytes.
pub fn batch(count: i32, size: usize, tag: u64) -> Bytes {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    for i in 0..count {
        let mut value = vec![(tag % 251) as u8; size];
        let text = format!("{tag}/{i}");
        let n = text.len().min(size);
        value[..n].copy_from_slice(&text.as_bytes()[..n]);
        builder.append(1_000 + tag as i64, Some(&tag.to_be_bytes()), Some(&value), &[]).unwrap();
    }
    builder.finish().unwrap()
}

/// Single-record batches as a leader sends them, from offset 0.
pub fn copies(count: i64, size: usize) -> Bytes {
    let mut all = Vec::new();
    for offset in 0..count {
        let begin = all.len();
        all.extend_from_slice(&batch(1, size, offset as u64));
        all[begin..begin + 8].copy_from_slice(&offset.to_be_bytes());
    }
    Bytes::from(all)
}

/// A batch of an idempotent producer.
pub fn idempotent(producer_id: i64, epoch: i16, sequence: i32, count: i32) -> Bytes {
    let options = BatchOptions {
        producer_id,
        producer_epoch: epoch,
        base_sequence: sequence,
        ..BatchOptions::default()
    };
    let mut builder = BatchBuilder::new(options);
    for i in 0..count {
        builder.append(1_000, None, Some(format!("{producer_id}/{}", sequence + i).as_bytes()), &[]).unwrap();
    }
    builder.finish().unwrap()
}

/// For tests that need to know which batches are in the journal: only a batch's own size makes it direct.
pub const BY_SIZE: Option<FlushHeuristic> = Some(FlushHeuristic::DirectByVolume);

pub fn small_options() -> LogOptions {
    LogOptions {
        direct_bytes: 4096,
        without: BY_SIZE,
        journal_segment_bytes: 1 << 20,
        flush_ms: 60_000,
        ..LogOptions::default()
    }
}

/// A cleaner that runs only when the test calls it, unthrottled, with room for `keys` keys in its key map.
pub fn cleaner_with_key_map(keys: usize) -> CleanerOptions {
    CleanerOptions {
        enabled: false,
        dedupe_buffer_bytes: keys * 56,
        io_bytes_per_second: 1e12,
        ..CleanerOptions::default()
    }
}

pub fn open_on(
    disk: Arc<dyn Disk>,
    path: &Path,
    options: LogOptions,
) -> (Arc<LogManager>, RecoverySummary, Arc<Listener>) {
    try_open_on(disk, path, options).unwrap()
}

/// A variant that tolerates the disk stopping.
pub fn try_open_on(
    disk: Arc<dyn Disk>,
    path: &Path,
    options: LogOptions,
) -> Result<(Arc<LogManager>, RecoverySummary, Arc<Listener>), LogError> {
    let listener = Arc::new(Listener::default());
    let dir = DataDir::unlocked(path);
    let (manager, summary) = LogManager::open(dir, disk, Arc::new(RealClock), options, listener.clone())?;
    Ok((manager, summary, listener))
}

/// Blocks further writes until the result is dropped, so that appends in the meantime form one group however fast the
/// writer is.
pub fn hold_writer(disk: &SimulatedDisk) -> Sender<()> {
    let (held, let_go) = channel();
    disk.meanwhile(".journal", move || {
        let _ = let_go.recv();
    });
    held
}

/// The seeds that `SEEDS` names, as `from..to` or a single one.
pub fn seeds() -> Range<u64> {
    let seeds = std::env::var("SEEDS").unwrap_or("100..200".to_owned());
    match seeds.split_once("..") {
        Some((from, to)) => from.parse().unwrap()..to.parse().unwrap(),
        None => {
            let seed = seeds.parse().unwrap();
            seed..seed + 1
        }
    }
}

/// Runs every seed and sums the results. Many run concurrently because they mostly wait, for example for the log to
/// notice free space.
pub fn sum_of_seeds(seeds: Range<u64>, run: impl Fn(u64) -> u64 + Sync) -> u64 {
    let (next, sum) = (AtomicU64::new(seeds.start), AtomicU64::new(0));
    std::thread::scope(|scope| {
        for _ in 0..16 {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::SeqCst);
                    if seed >= seeds.end {
                        return;
                    }
                    sum.fetch_add(run(seed), Ordering::SeqCst);
                }
            });
        }
    });
    sum.into_inner()
}

pub fn until(what: &str, done: impl Fn() -> bool) {
    let began = Instant::now();
    while !done() {
        assert!(began.elapsed() < Duration::from_secs(20), "never {what}");
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// All bytes of a chunk.
pub fn bytes_of(chunk: &Chunk) -> Bytes {
    match chunk {
        Chunk::Bytes(bytes) => bytes.clone(),
        Chunk::File(range) => {
            let file = std::fs::File::from(range.file.as_fd().try_clone_to_owned().unwrap());
            let mut bytes = vec![0; range.length as usize];
            std::os::unix::fs::FileExt::read_exact_at(&file, &mut bytes, range.position).unwrap();
            Bytes::from(bytes)
        }
    }
}

/// Returns the bytes of all chunks.
pub fn concatenate(chunks: &[Chunk]) -> Vec<u8> {
    chunks.iter().map(bytes_of).collect::<Vec<_>>().concat()
}

/// Reads a whole log, batch by batch, in reads of at most `max` bytes; checks that every batch is whole and
/// in order.
pub fn read_all(log: &PartitionLog, max: usize) -> Vec<Bytes> {
    try_read_all(log, max).unwrap()
}

/// A variant that tolerates the disk stopping.
pub fn try_read_all(log: &PartitionLog, max: usize) -> Result<Vec<Bytes>, ReadError> {
    let mut batches = Vec::new();
    let mut offset = log.log_start_offset();
    let end = log.written_offset();
    while offset < end {
        let plan = log.read(offset, max, end, true)?;
        assert!(!plan.chunks.is_empty(), "nothing at {offset} of {}..{end}", log.log_start_offset());
        let bytes: Vec<u8> = concatenate(&plan.chunks);
        assert_eq!(bytes.len(), plan.bytes);
        let mut rest = Bytes::from(bytes);
        while !rest.is_empty() {
            let batch = Batch::parse(&rest).unwrap();
            batch.verify_crc().unwrap();
            let header = *batch.header();
            assert!(header.last_offset() >= offset, "{} below {offset}", header.last_offset());
            offset = header.next_offset();
            batches.push(rest.split_to(header.total_size()));
        }
        let bases: Vec<i64> =
            batches.iter().rev().take(6).map(|b| i64::from_be_bytes(b[..8].try_into().unwrap())).collect();
        // Compaction may have left nothing after the last batch of a segment.
        assert!(
            plan.next_offset >= offset,
            "{} < {offset}; {log:?}: {} bytes, batches before {bases:?}",
            plan.next_offset,
            plan.bytes
        );
        offset = plan.next_offset;
    }
    Ok(batches)
}

pub fn topic(options: PartitionOptions) -> Arc<PartitionOptions> {
    Arc::new(options)
}

/// Returns a marker of the first coordinator.
pub fn marker_of(producer_id: i64, producer_epoch: i16, commit: bool, version: i16) -> TransactionMarker {
    TransactionMarker { producer_id, producer_epoch, commit, coordinator_epoch: 0, version }
}

type Appended = Result<LogAppendInfo, AppendError>;

/// Shorthands for the usual origins.
pub trait Appends {
    fn append_leader(&self, batch: Bytes, leader_epoch: i32, now_ms: i64) -> Appended;
    fn append_transactional(
        &self,
        batch: Bytes,
        leader_epoch: i32,
        now_ms: i64,
        guard: Option<VerificationGuard>,
    ) -> Appended;
    fn append_follower(&self, batches: Bytes) -> Appended;
}

impl Appends for Arc<PartitionLog> {
    fn append_leader(&self, batch: Bytes, leader_epoch: i32, now_ms: i64) -> Appended {
        self.append(batch, BatchOrigin::producer(leader_epoch, now_ms))
    }

    fn append_transactional(
        &self,
        batch: Bytes,
        leader_epoch: i32,
        now_ms: i64,
        guard: Option<VerificationGuard>,
    ) -> Appended {
        self.append(
            batch,
            BatchOrigin::Producer(ProducedBatch { leader_epoch, now_ms, guard, principal: &|| None }),
        )
    }

    fn append_follower(&self, batches: Bytes) -> Appended {
        self.append(batches, BatchOrigin::copy(false))
    }
}
