//! Fuzzes log recovery: corrupts the files of a data directory arbitrarily, then opens, reads, writes and reopens it.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::IoSlice;
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use chronik_base::{Chunk, ManualClock, Uuid};
use chronik_log::disk::{Disk, OpenMode};
use chronik_log::{
    BatchOrigin, DataDir, LogListener, LogManager, LogOptions, LogProgress, PartitionKey, PartitionLog,
    PartitionOptions,
};
use chronik_records::{Batch, BatchBuilder, BatchOptions, CRC_COVERS_FROM};
use chronik_simulated_disk::SimulatedDisk;

use crate::input::Input;

const ROOT: &str = "/data";
const PARTITIONS: i32 = 2;
const EDITS_MAX: usize = 12;
/// Records per batch.
const RECORDS: i64 = 2;

/// Reads `data` as edits to the files of a data directory, after a kill or a clean shutdown.
///
/// - Startup must succeed.
/// - An online partition may contain only batches that were appended to it, complete and in order, and must accept
///   appends.
/// - The next startup must find the same batches.
pub fn recovery(data: &[u8]) {
    let mut input = Input::new(data);
    let template = template(input.flag());
    let disk = SimulatedDisk::new(1);
    for (path, contents) in &template.files {
        write(&disk, path, contents);
    }
    let mut intact = true;
    let mut done = Edits::default();
    for _ in 0..EDITS_MAX {
        if input.is_empty() {
            break;
        }
        edit(&disk, &template.files, &mut input, &mut done);
        intact = false;
    }

    let manager = open(&disk);
    let mut found = BTreeMap::new();
    for partition in 0..PARTITIONS {
        let Some(log) = manager.partition(&key(partition)) else {
            assert!(!intact, "partition {partition} is gone");
            continue;
        };
        let sent = &template.sent[partition as usize];
        let Some(mut batches) = read(&log) else {
            assert!(!intact, "partition {partition} is offline: {:?}", log.offline());
            continue;
        };
        check(partition, &template.sent, &batches, &done);
        assert!(!intact || batches.len() == sent.len(), "partition {partition} lost batches");
        let more = batch(1_000 + partition as u64, 40);
        if let Ok(appended) = log.append(more.clone(), BatchOrigin::producer(9, 5)) {
            batches.push((appended.base_offset, more));
            found.insert(partition, batches);
        }
    }
    let closed = manager.close().is_ok();
    drop(manager);
    if closed {
        let manager = open(&disk);
        for (partition, expected) in found {
            let log = manager.partition(&key(partition)).expect("a closed partition exists");
            let batches = read(&log).expect("a partition that was closed is online");
            assert_eq!(offsets(&batches), offsets(&expected), "partition {partition}");
        }
    }
}

type Batches = Vec<(i64, Bytes)>;

fn offsets(batches: &Batches) -> Vec<i64> {
    batches.iter().map(|(offset, _)| *offset).collect()
}

/// The edits that a reader cannot detect.
#[derive(Default)]
struct Edits {
    /// One batch's records, which have their own CRC, may have replaced another's.
    copied: bool,
    /// Segments may be missing or end with an earlier batch, and the end of the log may be unknown. The last
    /// batch of a log can then have any offset, because the CRC does not cover it. It looks like a gap from
    /// compaction.
    shortened: bool,
}

/// Checks that offsets increase and that each batch was sent at its offset.
fn check(partition: i32, all_sent: &[Vec<Bytes>], found: &Batches, done: &Edits) {
    let content = |bytes: &Bytes| bytes.get(CRC_COVERS_FROM..).map(<[u8]>::to_vec);
    let place_in = |sent: &[Bytes], bytes| sent.iter().position(|sent| content(sent) == content(bytes));
    let mut next = 0;
    for (offset, bytes) in found {
        assert!(*offset >= next, "partition {partition} has a batch at {offset}, expected {next}");
        let batch = Batch::parse(bytes).expect("a read returns complete batches");
        next = batch.header().next_offset();
        // Startup does not re-read data covered by a checkpoint. The consumer's CRC check must detect corruption there.
        if batch.verify_crc().is_err() {
            continue;
        }
        let Some(place) = place_in(&all_sent[partition as usize], bytes) else {
            // A batch does not identify its partition, so one copied from another partition's segment is undetectable.
            if done.copied && all_sent.iter().any(|sent| place_in(sent, bytes).is_some()) {
                continue;
            }
            panic!("partition {partition} has a batch at {offset} that was not sent");
        };
        // The broker sets the leader epoch and base offset, which the batch CRC does not cover.
        assert!(
            done.copied || done.shortened || *offset == RECORDS * place as i64,
            "partition {partition} has batch {place} at offset {offset}"
        );
    }
}

struct Template {
    files: Vec<(PathBuf, Vec<u8>)>,
    /// Batches of each partition, in order.
    sent: Vec<Vec<Bytes>>,
}

/// Returns the unmodified data directory, which is built once.
fn template(closed: bool) -> &'static Template {
    static KILLED: OnceLock<Template> = OnceLock::new();
    static CLOSED: OnceLock<Template> = OnceLock::new();
    if closed { CLOSED.get_or_init(|| make(true)) } else { KILLED.get_or_init(|| make(false)) }
}

fn make(close: bool) -> Template {
    let disk = SimulatedDisk::new(1);
    let manager = open(&disk);
    let options = PartitionOptions { segment_bytes: 6_000, index_interval_bytes: 500, ..Default::default() };
    let options = Arc::new(options);
    let logs: Vec<_> = (0..PARTITIONS)
        .map(|partition| manager.create_partition(key(partition), options.clone()).expect("a new partition"))
        .collect();
    let mut sent = vec![Vec::new(); logs.len()];
    let mut tag = 0;
    for round in 0..3 {
        for (log, sent) in logs.iter().zip(&mut sent) {
            // The small ones go through the journal. The last one of each round goes straight to the segment.
            for size in [10, 300, 700, 3_000] {
                tag += 1;
                let bytes = batch(tag, size);
                log.append(bytes.clone(), BatchOrigin::producer(round, 5)).expect("an append to a new log");
                sent.push(bytes);
            }
        }
        if round == 1 {
            manager.checkpoint().expect("a checkpoint on a disk that works");
        }
    }
    for (log, sent) in logs.iter().zip(&mut sent) {
        tag += 1;
        let bytes = batch(tag, 20);
        log.append(bytes.clone(), BatchOrigin::producer(3, 5)).expect("an append to a new log");
        sent.push(bytes);
    }
    if close {
        manager.close().expect("a clean shutdown on a disk that works");
    }
    drop(manager);
    let mut files = disk.files();
    files.sort();
    let files = files
        .into_iter()
        .map(|(path, length)| {
            let mut contents = vec![0; length];
            let file = disk.open(&path, OpenMode::Read).expect("a file that is listed");
            file.read_at(&mut contents, 0).expect("a disk that works");
            (path, contents)
        })
        .collect();
    Template { files, sent }
}

/// Kinds of edits.
const SHORTEN: u8 = 1;
const REMOVE: u8 = 3;
const COPY: u8 = 5;

/// Edits a file and records the kind of edit.
fn edit(disk: &SimulatedDisk, files: &[(PathBuf, Vec<u8>)], input: &mut Input<'_>, done: &mut Edits) {
    let file = |input: &mut Input<'_>| &files[usize::from(input.byte()) % files.len()];
    let (path, contents) = file(input);
    let at = usize::from(input.u16()) % (contents.len() + 1);
    let put = |bytes: &[u8], at: usize| {
        // Do not recreate files that an earlier edit removed.
        if let Ok(file) = disk.open(path, OpenMode::Write) {
            file.write_at(&mut [IoSlice::new(bytes)], at as u64).expect("a disk that works");
        }
    };
    let kind = input.below(7);
    match kind {
        0 => put(input.bytes(32), at),
        SHORTEN => {
            if let Ok(file) = disk.open(path, OpenMode::Write) {
                file.set_len(at as u64).expect("a disk that works");
            }
        }
        2 => put(&vec![0; usize::from(input.byte()) * 8], at),
        REMOVE => disk.remove(path).expect("a disk that works"),
        4 => put(input.bytes(64), contents.len()),
        COPY => {
            // A misdirected write.
            let (_, other) = file(input);
            let from = usize::from(input.u16()) % (other.len() + 1);
            let end = other.len().min(from + usize::from(input.byte()) * 16);
            put(&other[from..end], at);
        }
        _ => {
            // A single bit flip.
            let bit = contents.get(at).copied().unwrap_or(0) ^ (1 << input.below(8));
            put(&[bit], at);
        }
    }
    done.copied |= kind == COPY;
    done.shortened |= kind == SHORTEN || kind == REMOVE || path.ends_with("checkpoint");
}

fn write(disk: &SimulatedDisk, path: &Path, contents: &[u8]) {
    let parent = path.parent().expect("a file has a parent directory");
    disk.create_dir_all(parent).expect("a disk that works");
    let file = disk.open(path, OpenMode::Create).expect("a disk that works");
    file.write_at(&mut [IoSlice::new(contents)], 0).expect("a disk that works");
}

fn open(disk: &SimulatedDisk) -> Arc<LogManager> {
    let options = LogOptions {
        direct_bytes: 2_000,
        // That decision depends on timing, and an input must always give the same files.
        without: Some(chronik_log::FlushHeuristic::DirectByVolume),
        journal_segment_bytes: 256 << 10,
        flush_ms: 60_000,
        checkpoint_interval_ms: 60_000,
        ..LogOptions::default()
    };
    let clock = Arc::new(ManualClock::new(1_000));
    let opened = LogManager::open(
        DataDir::unlocked(ROOT),
        Arc::new(disk.clone()),
        clock,
        options,
        Arc::new(NullListener),
    );
    opened.expect("corruption takes a partition offline, not the node").0
}

fn key(partition: i32) -> PartitionKey {
    PartitionKey { topic_id: Uuid([7; 16]), partition }
}

fn batch(tag: u64, size: usize) -> Bytes {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    let value = vec![tag as u8; size];
    builder.append(1_000 + tag as i64, Some(&tag.to_be_bytes()), Some(&value), &[]).expect("a small record");
    builder.append(1_000, None, None, &[]).expect("a small record");
    builder.finish().expect("a small batch")
}

/// Returns all batches with their base offsets, or `None` if the partition reports that it is unreadable.
fn read(log: &PartitionLog) -> Option<Batches> {
    let mut batches = Vec::new();
    let mut offset = log.log_start_offset();
    let end = log.log_end_offset();
    while offset < end {
        let start = offset;
        let Ok(plan) = log.read(start, 3_000, end, true) else {
            return None;
        };
        if plan.chunks.is_empty() {
            // With missing segments, the log may end in a gap. Later appends must be found after it.
            break;
        }
        let mut rest: Bytes = plan.chunks.iter().flat_map(bytes_of).collect::<Vec<u8>>().into();
        while !rest.is_empty() {
            let batch = Batch::parse(&rest).unwrap_or_else(|e| panic!("partial batch at {offset}: {e}"));
            let header = *batch.header();
            offset = header.next_offset();
            batches.push((header.base_offset, rest.split_to(header.total_size())));
        }
        // The read returns the next offset, possibly after a gap like one from compaction.
        assert!(plan.next_offset > start, "a read at {start} of {end} leads to {}", plan.next_offset);
        offset = plan.next_offset;
    }
    Some(batches)
}

fn bytes_of(chunk: &Chunk) -> Vec<u8> {
    match chunk {
        Chunk::Bytes(bytes) => bytes.to_vec(),
        Chunk::File(range) => {
            let file = File::from(range.file.as_fd().try_clone_to_owned().expect("one more descriptor"));
            let mut bytes = vec![0; range.length as usize];
            file.read_exact_at(&mut bytes, range.position).expect("the range exists");
            bytes
        }
    }
}

/// Ignores all notifications.
struct NullListener;

impl LogListener for NullListener {
    fn on_written(&self, _: &[LogProgress]) {}
    fn on_flushed(&self, _: &[LogProgress]) {}
    fn on_failed(&self, _: &[LogProgress], _: &str) {}
}
