//! A power loss with two unflushed journal files may tear the first and keep the second. Data that was never flushed is
//! truncated; only flushed data counts as corrupt.

use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crate::common::*;
use chronik_log::disk::{Disk, OpenMode};
use chronik_log::{
    CleanerOptions, CleanupPolicy, FlushMode, LogManager, LogOptions, PartitionLog, PartitionOptions,
    RecoverySummary,
};
use chronik_simulated_disk::{Crash, SimulatedDisk};

const FILE: u64 = 64 << 10;
/// The tag of the record at offset 0; large, so that no offset in a batch's header has the same bytes.
const TAGS: u64 = 1 << 40;
/// Distance from a record's key back into its batch's header.
const BEFORE_KEY: usize = 60;
/// Batches that are flushed before the rest is written.
const FLUSHED: u64 = 10;

fn options(flush: FlushMode) -> LogOptions {
    LogOptions {
        flush,
        direct_bytes: 3_000,
        without: BY_SIZE,
        journal_segment_bytes: FILE,
        flush_ms: 60_000,
        checkpoint_interval_ms: 600_000,
        ..LogOptions::default()
    }
}

fn open(disk: &SimulatedDisk) -> (Arc<LogManager>, RecoverySummary) {
    let (manager, summary, _) = open_on(Arc::new(disk.clone()), Path::new("/data"), options(FlushMode::Disk));
    (manager, summary)
}

fn until(what: &str, done: impl Fn() -> bool) {
    for _ in 0..10_000 {
        if done() {
            return;
        }
        std::thread::sleep(Duration::from_millis(1));
    }
    panic!("never {what}");
}

fn append(manager: &LogManager, log: &Arc<PartitionLog>, batches: u64) {
    for _ in 0..batches {
        let tag = TAGS + log.log_end_offset() as u64;
        log.append_leader(batch(1, 500, tag), 1, 0).unwrap();
    }
    manager.kick();
    until("written", || log.written_offset() == log.log_end_offset());
}

/// Returns once the next write will carry a flush mark.
fn flush(log: &Arc<PartitionLog>) {
    assert_eq!(PartitionLog::flush_log_starts(std::slice::from_ref(log)), []);
}

fn journals(disk: &SimulatedDisk) -> Vec<(PathBuf, usize)> {
    disk.files().into_iter().filter(|f| f.0.extension().is_some_and(|e| e == "journal")).collect()
}

/// Where the key of the record at this offset is in a file.
fn place(disk: &SimulatedDisk, (path, length): &(PathBuf, usize), offset: u64) -> usize {
    let mut bytes = vec![0; *length];
    disk.open(path, OpenMode::Read).unwrap().read_at(&mut bytes, 0).unwrap();
    let key = (TAGS + offset).to_be_bytes();
    bytes.windows(8).position(|w| w == key).unwrap()
}

/// Returns a disk with a log whose first batches are flushed, while the rest of the journal file and the next file are
/// only written.
fn two_files(flush_mode: FlushMode) -> SimulatedDisk {
    let disk = SimulatedDisk::new(1);
    let (manager, _, _) = open_on(Arc::new(disk.clone()), Path::new("/data"), options(flush_mode));
    let log = manager.create_partition(key(0), Arc::default()).unwrap();
    append(&manager, &log, FLUSHED);
    flush(&log);
    while journals(&disk).len() < 2 {
        append(&manager, &log, 1);
    }
    append(&manager, &log, 3);
    if flush_mode == FlushMode::Disk {
        assert_eq!(log.flushed_offset(), FLUSHED as i64);
    }
    disk.crash(Crash::Kill)
}

/// Checks that the log ends at `end` without corruption, also after another kill.
fn is_truncated_at(disk: &SimulatedDisk, end: u64) {
    let (manager, summary) = open(disk);
    assert!(summary.offline.is_empty(), "{summary:?}");
    assert!(summary.cut.iter().all(|c| !c.contains("corrupt")) && !summary.cut.is_empty(), "{summary:?}");
    let log = manager.create_partition(key(0), Arc::default()).unwrap();
    assert_eq!(log.log_end_offset(), end as i64, "{summary:?}");
    assert_eq!(read_all(&log, 5_000).len() as u64, end);
    append(&manager, &log, 5);
    flush(&log);
    append(&manager, &log, 5);
    drop((manager, log));
    let (manager, summary) = open(&disk.crash(Crash::Kill));
    assert!(summary.offline.is_empty() && summary.cut.is_empty(), "{summary:?}");
    let log = manager.partition(&key(0)).unwrap();
    assert_eq!(log.log_end_offset(), end as i64 + 10);
    assert_eq!(read_all(&log, 5_000).len() as u64, end + 10);
}

#[test]
fn an_unflushed_tail_is_truncated_although_a_later_file_exists() {
    for torn in [FLUSHED, FLUSHED + 1, FLUSHED + 20] {
        let disk = two_files(FlushMode::Disk);
        let first = journals(&disk).remove(0);
        assert!(disk.flip(&first.0, place(&disk, &first, torn), 0));
        is_truncated_at(&disk, torn);
    }
}

#[test]
fn a_missing_tail_is_truncated_although_a_later_file_exists() {
    let disk = two_files(FlushMode::Disk);
    let (path, length) = journals(&disk).remove(0);
    let from = place(&disk, &(path.clone(), length), FLUSHED) - BEFORE_KEY;
    let zeros = vec![0; length - from];
    let file = disk.open(&path, OpenMode::Write).unwrap();
    file.write_at(&mut [IoSlice::new(&zeros)], from as u64).unwrap();
    is_truncated_at(&disk, FLUSHED);
}

#[test]
fn nothing_is_damage_where_nothing_is_flushed() {
    let disk = two_files(FlushMode::Os);
    let first = journals(&disk).remove(0);
    assert!(disk.flip(&first.0, place(&disk, &first, 5), 0));
    is_truncated_at(&disk, 5);
}

#[test]
fn corruption_in_the_flushed_part_is_detected_from_the_same_file() {
    let disk = two_files(FlushMode::Disk);
    let first = journals(&disk).remove(0);
    assert!(disk.flip(&first.0, place(&disk, &first, FLUSHED - 1), 0));
    let (_, summary) = open(&disk);
    assert_eq!(summary.offline.len(), 1, "{summary:?}");
}

#[test]
fn a_log_missing_a_flushed_batch_goes_offline_even_if_detected_later() {
    let disk = two_files(FlushMode::Disk);
    let first = journals(&disk).remove(0);
    // The entry itself is unreadable, so its partition is unknown.
    assert!(disk.flip(&first.0, place(&disk, &first, FLUSHED - 1) - BEFORE_KEY, 0));
    let (manager, summary) = open(&disk);
    assert_eq!(summary.offline.len(), 1, "{summary:?}");
    assert_eq!(manager.partition(&key(0)).unwrap().log_end_offset(), FLUSHED as i64 - 1);
}

#[test]
fn corruption_in_the_flushed_tail_is_detected_from_the_next_file() {
    for before_key in [0, BEFORE_KEY] {
        let disk = two_files(FlushMode::Disk);
        let last = {
            let (manager, summary) = open(&disk);
            assert!(summary.cut.is_empty(), "{summary:?}");
            let log = manager.create_partition(key(0), Arc::default()).unwrap();
            manager.checkpoint().unwrap();
            // The automatic checkpoint after recovery would leave the file half full.
            until("checkpointed", || manager.stats().checkpoints >= 2);
            // Fills one file, flushes it, and continues in the next.
            append(&manager, &log, 1);
            while journals(&disk).len() < 2 {
                flush(&log);
                append(&manager, &log, 1);
            }
            log.log_end_offset() as u64 - 2
        };
        let disk = disk.crash(Crash::Kill);
        let first = journals(&disk).remove(0);
        assert!(disk.flip(&first.0, place(&disk, &first, last) - before_key, 0));
        let (manager, summary) = open(&disk);
        assert_eq!(summary.offline.len(), 1, "{summary:?}");
        assert_eq!(manager.partition(&key(0)).unwrap().log_end_offset(), last as i64);
    }
}

/// A log whose last batches and the operation `last` are unflushed in the journal when the power fails. The batches
/// from offset `lost` on are lost, but the operation's entries survive.
fn lost_below(lost: u64, last: impl FnOnce(&Arc<PartitionLog>)) -> SimulatedDisk {
    let disk = SimulatedDisk::new(1);
    let (manager, _, _) = open_on(Arc::new(disk.clone()), Path::new("/data"), options(FlushMode::Os));
    let log = manager.create_partition(key(0), Arc::default()).unwrap();
    append(&manager, &log, FLUSHED + 10);
    let before = manager.stats().journal_bytes;
    disk.stop_after(2);
    last(&log);
    manager.kick();
    until("written", || manager.stats().journal_bytes > before);
    drop((manager, log));
    let disk = disk.crash(Crash::Kill);
    let journal = journals(&disk).remove(0);
    let last = FLUSHED + 9;
    let from = place(&disk, &journal, lost) - BEFORE_KEY;
    // Keep the end of the last batch's value, which the surviving entry follows.
    let to = place(&disk, &journal, last) + 400;
    let file = disk.open(&journal.0, OpenMode::Write).unwrap();
    file.write_at(&mut [IoSlice::new(&vec![0; to - from])], from as u64).unwrap();
    disk
}

#[test]
fn a_truncation_entry_never_extends_a_log_that_lost_batches() {
    // Either the last batch before the truncation is lost, or several are.
    for lost in [FLUSHED + 2, FLUSHED + 6] {
        let disk = lost_below(lost, |log| assert!(log.truncate_to(FLUSHED as i64 + 7).is_err()));
        is_truncated_at(&disk, lost);
    }
}

#[test]
fn a_start_that_outlives_what_it_left_leaves_an_empty_log() {
    let disk = lost_below(FLUSHED + 2, |log| assert!(log.delete_records(FLUSHED as i64 + 7).is_ok()));
    let (manager, summary) = open(&disk);
    assert!(summary.offline.is_empty() && !summary.cut.is_empty(), "{summary:?}");
    let log = manager.create_partition(key(0), Arc::default()).unwrap();
    let end = FLUSHED as i64 + 2;
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (end, end));
    append(&manager, &log, 5);
    drop((manager, log));
    let (manager, summary) = open(&disk.crash(Crash::Kill));
    assert!(summary.offline.is_empty() && summary.cut.is_empty(), "{summary:?}");
    let log = manager.partition(&key(0)).unwrap();
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (end, end + 5));
    assert_eq!(read_all(&log, 5_000).len(), 5);
}

#[test]
fn a_batch_lost_below_the_log_start_does_not_block_reads() {
    for compact in [false, true] {
        let disk = SimulatedDisk::new(1);
        let (manager, _) = open(&disk);
        let options = topic(PartitionOptions {
            segment_bytes: 10_000,
            index_interval_bytes: 500,
            cleanup: CleanupPolicy { delete: !compact, compact },
            min_cleanable_dirty_ratio: 0.01,
            ..PartitionOptions::default()
        });
        let log = manager.create_partition(key(0), options.clone()).unwrap();
        // Written directly, as the segment's first batch.
        log.append_leader(batch(2, 2_000, TAGS), 1, 0).unwrap();
        append(&manager, &log, 20);
        log.delete_records(5).unwrap();
        manager.kick();
        append(&manager, &log, 1);
        drop((manager, log));
        let disk = disk.crash(Crash::Kill);
        // Neither that batch nor an index was flushed when the power failed.
        let segment = disk.files().into_iter().find(|f| f.0.ends_with("00000000000000000000.log")).unwrap();
        let file = disk.open(&segment.0, OpenMode::Write).unwrap();
        file.write_at(&mut [IoSlice::new(&[0; 3_500])], 0).unwrap();
        for _ in 0..3 {
            let (manager, summary) = open(&disk);
            assert!(summary.offline.is_empty() && summary.cut.is_empty(), "{summary:?}");
            let log = manager.create_partition(key(0), options.clone()).unwrap();
            manager.checkpoint().unwrap();
            for (path, _) in disk.files() {
                if path.extension().is_some_and(|e| e == "index") {
                    disk.remove(&path).unwrap();
                }
            }
            drop((manager, log));
            let (manager, _) = open(&disk);
            let log = manager.create_partition(key(0), options.clone()).unwrap();
            assert_eq!((log.log_start_offset(), log.log_end_offset()), (5, 23));
            assert_eq!(read_all(&log, 1_000).len(), 18);
            assert!(log.offset_for_timestamp(0).unwrap().is_some_and(|found| found.offset == 5));
            manager.set_cleaner(CleanerOptions { backoff_ms: 600_000, ..CleanerOptions::default() });
            while manager.clean(1_000_000) {}
            assert_eq!(log.offline(), None);
            if !compact {
                assert_eq!(read_all(&log, 1_000).len(), 18);
            }
        }
    }
}

#[test]
fn a_file_that_is_written_over_ends_where_its_new_life_ends() {
    let disk = SimulatedDisk::new(1);
    let (manager, _) = open(&disk);
    let log = manager.create_partition(key(0), Arc::default()).unwrap();
    while journals(&disk).len() < 2 {
        append(&manager, &log, 1);
    }
    manager.checkpoint().unwrap();
    append(&manager, &log, 5);
    assert_eq!(journals(&disk).len(), 1);
    assert!(journals(&disk)[0].1 as u64 >= FILE, "a new file was made");
    let end = log.log_end_offset();
    let disk = disk.crash(Crash::Kill);
    drop((manager, log));

    let mut files = disk.files().into_iter().map(|f| f.0);
    let old_spare = files.find(|path| path.extension().unwrap_or_default() == "spare").unwrap();

    // Stale data after the end of a recycled file is neither replayed nor reported.
    let (manager, summary) = open(&disk);
    assert!(summary.offline.is_empty() && summary.cut.is_empty(), "{summary:?}");
    assert_eq!(summary.batches, 5);
    // The checkpoint that follows recovery may already have made a new spare file.
    assert!(disk.files().iter().all(|f| f.0 != old_spare));
    let log = manager.create_partition(key(0), Arc::default()).unwrap();
    assert_eq!(log.log_end_offset(), end);
    assert_eq!(read_all(&log, 5_000).len() as i64, end);
}

#[test]
fn files_kept_to_be_written_over_go_when_the_disk_is_full() {
    let spares = |disk: &SimulatedDisk| {
        disk.files().iter().filter(|f| f.0.extension().is_some_and(|e| e == "spare")).count()
    };
    let disk = SimulatedDisk::new(1);
    let (manager, _) = open(&disk);
    let log = manager.create_partition(key(0), Arc::default()).unwrap();
    // Too little to trigger an automatic checkpoint.
    while journals(&disk).len() < 2 {
        append(&manager, &log, 1);
    }
    manager.checkpoint().unwrap();
    append(&manager, &log, 1);
    assert_eq!(spares(&disk), 1);
    // There is no room for the segment.
    disk.set_capacity(Some(disk.files().iter().map(|f| f.1).sum()));
    assert!(manager.checkpoint().is_err());
    assert_eq!(spares(&disk), 0);
}
