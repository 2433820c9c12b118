//! Tests each row of the recovery decision table in docs/internals/storage-format.md with a matching log.

use std::path::Path;
use std::sync::Arc;

use crate::common::*;
use chronik_log::disk::{Disk, OpenMode};
use chronik_log::{LogManager, PartitionLog, PartitionOptions, RecoverySummary};
use chronik_simulated_disk::{Crash, SimulatedDisk};

/// The tag of the record at offset 0. It is large, so that its bytes occur nowhere else.
const TAGS: u64 = 1 << 40;

/// A finding from the table, and a disk that has it.
type Case = (&'static str, fn() -> SimulatedDisk);

const CASES: &[Case] = &[
    ("bytes past the log end", || {
        let disk = closed();
        let last = last_segment(&disk);
        set_length(&disk, &last.0, last.1 + 100);
        disk
    }),
    ("anything else", || {
        let disk = killed(1);
        spoil(&disk, "log", 0);
        disk
    }),
    ("unreadable or non-contiguous journal entry", || {
        let disk = killed(0);
        spoil(&disk, "journal", 4);
        disk
    }),
    ("unreadable or non-contiguous journal entry", || {
        let disk = killed(0);
        spoil(&disk, "journal", 1);
        disk
    }),
    ("marker without its batch", || {
        let disk = killed(0);
        spoil(&disk, "log", 3);
        disk
    }),
    ("marker without its batch", || {
        let disk = killed(0);
        spoil(&disk, "log", 0);
        disk
    }),
    ("invalid batch in the last segment", || {
        let disk = closed();
        let last = last_segment(&disk);
        set_length(&disk, &last.0, last.1 - 1);
        disk
    }),
    ("invalid batch in the last segment", || {
        let disk = closed();
        disk.remove(Path::new("/data/checkpoint")).unwrap();
        spoil(&disk, "log", BATCHES - 1);
        disk
    }),
    ("invalid batch in an earlier segment", || {
        let disk = closed();
        disk.remove(Path::new("/data/checkpoint")).unwrap();
        spoil(&disk, "log", 0);
        disk
    }),
];

/// Batches of a log that was closed; they fill several segments.
const BATCHES: u64 = 20;

fn open(disk: &SimulatedDisk) -> (Arc<LogManager>, RecoverySummary, Arc<Listener>) {
    open_on(Arc::new(disk.clone()), Path::new("/data"), small_options())
}

/// Appends a batch of one record, and waits until it is written.
fn append(manager: &LogManager, listener: &Listener, log: &Arc<PartitionLog>, size: usize) {
    let tag = TAGS + log.log_end_offset() as u64;
    let end = log.append_leader(batch(1, size, tag), 1, 0).unwrap().last_offset + 1;
    manager.kick();
    assert!(listener.wait(key(0), |reported| reported.written == end));
}

fn closed() -> SimulatedDisk {
    let disk = SimulatedDisk::new(1);
    let (manager, _, listener) = open(&disk);
    let options = topic(PartitionOptions { segment_bytes: 3_000, ..PartitionOptions::default() });
    let log = manager.create_partition(key(0), options).unwrap();
    (0..BATCHES).for_each(|_| append(&manager, &listener, &log, 500));
    manager.close().unwrap();
    disk.crash(Crash::Kill)
}

/// Records of a log whose process was killed.
const WRITTEN: i64 = 5;

/// A log of a killed process that starts at offset `start`. Offsets 0 and 3 were written directly, and the others are
/// in the journal. 3 and 4 were never flushed.
fn killed(start: i64) -> SimulatedDisk {
    let disk = SimulatedDisk::new(1);
    let (manager, _, listener) = open(&disk);
    let log = manager.create_partition(key(0), Arc::default()).unwrap();
    append(&manager, &listener, &log, 5_000);
    append(&manager, &listener, &log, 500);
    log.delete_records(start).unwrap();
    append(&manager, &listener, &log, 500);
    flush(&log);
    append(&manager, &listener, &log, 5_000);
    append(&manager, &listener, &log, 500);
    assert_eq!(log.log_end_offset(), WRITTEN);
    disk.crash(Crash::Kill)
}

/// Returns once the next write will carry a flush mark.
fn flush(log: &Arc<PartitionLog>) {
    assert_eq!(PartitionLog::flush_log_starts(std::slice::from_ref(log)), []);
}

fn segments(disk: &SimulatedDisk) -> Vec<(std::path::PathBuf, usize)> {
    disk.files().into_iter().filter(|f| f.0.extension().is_some_and(|e| e == "log")).collect()
}

fn last_segment(disk: &SimulatedDisk) -> (std::path::PathBuf, usize) {
    segments(disk).pop().unwrap()
}

fn set_length(disk: &SimulatedDisk, path: &Path, length: usize) {
    disk.open(path, OpenMode::Write).unwrap().set_len(length as u64).unwrap();
}

/// Flips a bit of the record at `offset`, in the file with this extension that holds it.
fn spoil(disk: &SimulatedDisk, extension: &str, offset: u64) {
    let tag = (TAGS + offset).to_be_bytes();
    for (path, length) in disk.files().into_iter().filter(|f| f.0.extension().is_some_and(|e| e == extension))
    {
        let mut bytes = vec![0; length];
        disk.open(&path, OpenMode::Read).unwrap().read_at(&mut bytes, 0).unwrap();
        if let Some(place) = bytes.windows(8).position(|window| window == tag) {
            assert!(disk.flip(&path, place, 0));
            return;
        }
    }
    panic!("offset {offset} is in no file of sort {extension}");
}

/// Returns what recovery does to the log, in the words of the table.
fn outcome(disk: &SimulatedDisk) -> &'static str {
    let bytes = |disk: &SimulatedDisk| segments(disk).iter().map(|f| f.1).sum::<usize>();
    let before = bytes(disk);
    let is_closed = disk.files().iter().all(|f| f.0.extension().is_none_or(|e| e != "journal"));
    let end = if is_closed { BATCHES as i64 } else { WRITTEN };
    let (manager, summary, _) = open(disk);
    let log = manager.partition(&key(0)).unwrap();
    if !summary.offline.is_empty() {
        assert!(log.append_leader(batch(1, 10, TAGS), 1, 0).is_err());
        return "take offline";
    }
    let found = read_all(&log, 10_000).len() as i64;
    assert_eq!(found, log.log_end_offset() - log.log_start_offset());
    if log.log_end_offset() < end || bytes(disk) < before { "truncate" } else { "keep" }
}

#[test]
fn recovery_follows_each_row_of_the_table() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/internals/storage-format.md");
    let text = std::fs::read_to_string(path).unwrap();
    let table = text.lines().skip_while(|line| !line.starts_with("| finding |"));
    let rows: Vec<&str> = table.skip(2).take_while(|line| line.starts_with('|')).collect();
    assert_eq!(rows.len(), CASES.len(), "each row has a case, in the same order");
    for (row, (found, disk)) in rows.iter().zip(CASES) {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        assert_eq!(cells[1], *found);
        assert_eq!(outcome(&disk()), cells[4], "{row}");
    }
}
