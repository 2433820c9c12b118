//! The scrubber finds corruption in stored segments, and only the corrupt batches are lost.

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::common::*;
use chronik_base::ErrorCode;
use chronik_log::disk::{Disk, OpenMode};
use chronik_log::{
    CleanupPolicy, LogError, LogManager, PartitionLog, PartitionOptions, Patch, QuarantineReason,
    ReadRequest, ScrubberOptions,
};
use chronik_records::Batch;
use chronik_simulated_disk::{Crash, SimulatedDisk};

/// Batches of two records, ten in each segment. The last segment is the active one.
const BATCHES: i64 = 30;

struct Stored {
    disk: SimulatedDisk,
    manager: Arc<LogManager>,
    log: Arc<PartitionLog>,
    batch_size: usize,
}

fn stored(value_size: usize) -> Stored {
    stored_in_epoch(value_size, 0)
}

fn stored_in_epoch(value_size: usize, epoch: i32) -> Stored {
    let disk = SimulatedDisk::new(1);
    let open = || open_on(Arc::new(disk.clone()), Path::new("/data"), small_options()).0;
    let batch_size = batch(2, value_size, 0).len();
    let options = topic(PartitionOptions {
        segment_bytes: 10 * batch_size as u64,
        index_interval_bytes: 3 * batch_size as u64,
        retention_ms: -1,
        ..PartitionOptions::default()
    });
    let manager = open();
    let log = manager.create_partition(key(0), options.clone()).unwrap();
    (0..BATCHES)
        .for_each(|tag| assert!(log.append_leader(batch(2, value_size, tag as u64), epoch, 0).is_ok()));
    // Afterwards nothing is in memory.
    manager.close().unwrap();
    let manager = open();
    let log = manager.create_partition(key(0), options).unwrap();
    Stored { disk, manager, log, batch_size }
}

impl Stored {
    fn segment(&self, batch: i64) -> PathBuf {
        let name = format!("{:020}.log", batch / 10 * 20);
        self.disk.files().into_iter().map(|file| file.0).find(|path| path.ends_with(&name)).unwrap()
    }

    fn flip(&self, batch: i64, byte: usize, bit: u8) {
        assert!(self.disk.flip(&self.segment(batch), batch as usize % 10 * self.batch_size + byte, bit));
    }

    fn restart(self, how: Crash) -> Self {
        let disk = self.disk.crash(how);
        let manager = open_on(Arc::new(disk.clone()), Path::new("/data"), small_options()).0;
        let log = manager.create_partition(key(0), self.log.options()).unwrap();
        Self { disk, manager, log, batch_size: self.batch_size }
    }

    fn damage(&self) -> Vec<(i64, i64)> {
        self.log.damaged_ranges().iter().map(|range| (range.first_offset, range.next_offset)).collect()
    }

    /// Repairs each damaged range from `other`, up to the first error.
    fn repair_from(&self, other: &Stored) -> Result<(), LogError> {
        for mut patch in self.log.damaged_ranges().into_iter().map(Patch::new) {
            while let Some(offsets) = patch.wanted() {
                self.log.apply_patch(&mut patch, &other.log.read_for_repair(offsets)?)?;
            }
        }
        Ok(())
    }

    fn bytes(&self, batch: i64) -> Vec<u8> {
        let file = self.disk.open(&self.segment(batch), OpenMode::Read).unwrap();
        let mut bytes = vec![0; file.len().unwrap() as usize];
        file.read_at(&mut bytes, 0).unwrap();
        bytes
    }

    /// Checks that the only entry has all bytes from this corrupt batch on, and yields an error in its place.
    fn assert_quarantined_from(&self, batch: i64, case: &str) {
        let ([entry], mut found) =
            (<[_; 1]>::try_from(self.manager.quarantined().unwrap()).unwrap(), Vec::new());
        let bytes = (BATCHES - batch) as u64 * self.batch_size as u64;
        assert_eq!(
            (entry.reason, entry.start_offset, entry.bytes),
            (QuarantineReason::Corrupt, 2 * batch, bytes)
        );
        let _ = entry.walk::<()>(&self.disk, &mut |batch| {
            found.push(batch.ok().map(|batch| batch.header().base_offset));
            ControlFlow::Continue(())
        });
        let intact = (batch + 1..BATCHES).map(|batch| Some(2 * batch));
        assert_eq!(found, Vec::from_iter([None].into_iter().chain(intact)), "{case}");
    }

    /// Reads from every offset. Returns those that fail, and checks what the others return.
    fn unreadable(&self) -> Vec<i64> {
        let fails = |offset: &i64| {
            [(1, 2 * BATCHES), (1 << 24, 2 * BATCHES), (1 << 24, offset / 2 * 2 + 4)].iter().any(
                |&(max, end)| {
                    let plan = match self.log.read(*offset, max, end, true) {
                        Ok(plan) => plan,
                        Err(error) => {
                            assert_eq!(error.error_code(), ErrorCode::CorruptMessage, "{offset}: {error}");
                            return true;
                        }
                    };
                    let bytes: Vec<u8> = concatenate(&plan.chunks);
                    let mut next = offset / 2 * 2;
                    for bytes in bytes.chunks(self.batch_size) {
                        let batch = Batch::parse(bytes).unwrap();
                        batch.verify_crc().unwrap();
                        assert_eq!(batch.header().base_offset, next);
                        next += 2;
                    }
                    assert!(
                        next > *offset && next == plan.next_offset,
                        "{offset}: {next}, {}",
                        plan.next_offset
                    );
                    false
                },
            )
        };
        (self.log.log_start_offset()..2 * BATCHES).filter(fails).collect()
    }
}

#[test]
fn a_flipped_bit_anywhere_costs_its_batch_and_no_other() {
    let stored = stored(20);
    // The first and last of a segment, one whose epoch becomes negative, one with an index entry, and the last of the log.
    for batch in [0, 9, 11, 13, 14, 29] {
        for byte in 0..stored.batch_size {
            let bit = (byte as u8 + batch as u8) % 8;
            stored.flip(batch, byte, bit);
            stored.manager.scrub();
            assert_eq!(stored.damage(), [(2 * batch, 2 * batch + 2)], "batch {batch}, byte {byte}");
            assert_eq!(stored.unreadable(), [2 * batch, 2 * batch + 1], "batch {batch}, byte {byte}");
            assert!(stored.log.is_damaged() && stored.log.offline().is_none());
            stored.flip(batch, byte, bit);
        }
    }
    // The file was restored.
    stored.manager.scrub();
    assert!(!stored.log.is_damaged() && stored.unreadable().is_empty());
}

/// The log starts in the middle of batch 15 or 25. A header below that is not verified, unless it could hide records.
#[test]
fn a_corrupt_header_near_the_log_start_hides_no_record() {
    let length_of = |batches: usize| ((batches * batch(2, 20, 0).len() - 12) as u32).to_be_bytes();
    // The batch, the position of its offset delta or length, the new value, and whether live records are corrupt.
    let cases = [(5, 23, [0; 4], true), (4, 8, length_of(3), false), (2, 8, length_of(8), false)];
    for (segment, has_index, (index, position, value, is_live)) in
        [(10, true), (10, false), (20, true), (20, false)]
            .into_iter()
            .flat_map(|(segment, has_index)| cases.map(|case| (segment, has_index, case)))
    {
        let (stored, start) = (stored(20), 2 * segment + 11);
        let (path, case) = (stored.segment(segment), format!("batch {}, {has_index}", segment + index));
        stored.log.delete_records(start).unwrap();
        stored.manager.close().unwrap();
        let stored = stored.restart(Crash::Kill);
        let file = stored.disk.open(&path, OpenMode::Write).unwrap();
        file.write_all_at(&value, (index as usize * stored.batch_size + position) as u64).unwrap();
        if !has_index {
            stored.disk.remove(&path.with_extension("index")).unwrap();
        }
        let stored = stored.restart(Crash::Kill);
        if let Ok(plan) = stored.log.read(start, 1, 2 * BATCHES, true) {
            assert_eq!(plan.next_offset, start + 1, "{case}");
        }
        stored.manager.scrub();
        assert_eq!(stored.unreadable(), Vec::from_iter(is_live.then_some(start)), "{case}");
        assert_eq!(stored.log.is_damaged(), is_live, "{case}");
    }
}

#[test]
fn a_corrupt_header_in_a_segment_without_an_index_costs_only_its_batch() {
    for batch in [15, 25] {
        let stored = stored(20);
        stored.flip(batch, 8, 6);
        stored.disk.remove(&stored.segment(batch).with_extension("index")).unwrap();
        let stored = stored.restart(Crash::Kill);
        stored.manager.scrub();
        assert_eq!(stored.damage(), [(2 * batch, 2 * batch + 2)]);
        assert_eq!(stored.unreadable(), [2 * batch, 2 * batch + 1]);
    }
}

#[test]
fn large_batches_several_ranges_and_a_missing_file() {
    let stored = stored(150_000);
    stored.manager.scrub();
    assert_eq!(stored.damage(), []);
    assert_eq!(stored.manager.stats().scrubbed_bytes, stored.log.size());
    [2, 5, 6].into_iter().for_each(|batch| stored.flip(batch, 290_000, 0));
    stored.disk.remove(&stored.segment(10)).unwrap();
    (0..2).for_each(|_| stored.manager.scrub());
    assert_eq!(stored.damage(), [(4, 6), (10, 14), (20, 40)]);
    assert_eq!(stored.manager.stats().scrub_damaged_ranges, 3);
}

#[test]
fn replicas_repair_each_other_in_place() {
    // With the larger batches, a segment takes more than one piece.
    for value_size in [20, 250_000] {
        let (one, other, intact) = (stored(value_size), stored(value_size), stored(value_size));
        [0, 5, 6, 29].into_iter().for_each(|batch| one.flip(batch, 16, 0));

        one.disk.remove(&one.segment(10)).unwrap();
        [3, 25].into_iter().for_each(|batch| other.flip(batch, 70, 0));
        [&one, &other].into_iter().for_each(|stored| stored.manager.scrub());
        for (damaged, from) in [(&one, &other), (&other, &one)] {
            damaged.repair_from(from).unwrap();
            assert!(!damaged.log.is_damaged());
            assert!([0, 10, 20].into_iter().all(|batch| damaged.bytes(batch) == intact.bytes(batch)));
            assert!(value_size > 20 || damaged.unreadable().is_empty());
        }
    }
}

/// Each replica's cleaner chooses its own delete horizon, so the headers of a batch can differ.
#[test]
fn recovery_accepts_a_repaired_batch_that_the_journal_knew_with_another_header() {
    let (damaged, other) = (stored(5_000), stored(5_000));
    for (stored, tag) in [(&damaged, 30), (&other, 31)] {
        stored.log.append_leader(batch(2, 5_000, tag), 0, 0).unwrap();
        stored.manager.request_flush();
        stored.manager.kick();
        until("the fsync", || stored.log.flushed_offset() == 62);
    }
    damaged.flip(30, 100, 0);
    until("found", || !damaged.log.confirm_intact() && damaged.log.is_damaged());
    assert_eq!(damaged.damage(), [(60, 62)]);
    // Without the checkpoint nothing is written, and a later attempt succeeds.
    let corrupt = damaged.bytes(30);
    damaged.disk.set_capacity(Some(0));
    assert!(damaged.repair_from(&other).is_err());
    assert!(damaged.bytes(30) == corrupt && damaged.damage() == [(60, 62)]);
    damaged.disk.set_capacity(None);
    until("the repair", || damaged.repair_from(&other).is_ok());
    let repaired = damaged.restart(Crash::PowerLoss);
    assert_eq!((repaired.log.offline(), repaired.log.log_end_offset()), (None, 62));
    assert!(repaired.bytes(30) == other.bytes(30));
}

#[test]
fn a_scan_between_the_pieces_of_a_repair_does_not_abort_it() {
    let (damaged, intact) = (stored(250_000), stored(250_000));
    damaged.disk.remove(&damaged.segment(10)).unwrap();
    damaged.manager.scrub();
    let mut patch = Patch::new(damaged.log.damaged_ranges().remove(0));
    while let Some(offsets) = patch.wanted() {
        damaged.manager.scrub();
        damaged.log.apply_patch(&mut patch, &intact.log.read_for_repair(offsets).unwrap()).unwrap();
    }
    assert!(!damaged.log.is_damaged() && damaged.bytes(10) == intact.bytes(10));
}

#[test]
fn a_repair_writes_nothing_but_the_same_intact_batches() {
    let damaged = stored(20);
    [3, 4].into_iter().for_each(|batch| damaged.flip(batch, 70, 0));
    damaged.manager.scrub();
    let before = damaged.bytes(0);
    // Corruption that the other replica has not found yet: in a value, the magic byte, the offset and the epoch.
    let flipped = [(4, 71), (3, 16), (4, 16), (4, 7), (4, 15)].map(|(batch, byte)| {
        let other = stored(20);
        other.flip(batch, byte, 0);
        other
    });
    let short = stored(20);
    short.log.truncate_to(8).unwrap();
    for (case, other) in
        flipped.into_iter().chain([stored(19), stored(21), stored_in_epoch(20, 1), short]).enumerate()
    {
        assert!(damaged.repair_from(&other).is_err(), "{case}");
        assert!(damaged.bytes(0) == before && damaged.damage() == [(6, 10)], "{case}");
        assert_eq!(other.log.offline(), None, "{case}");
    }
}

#[test]
fn a_range_that_is_truncated_during_its_repair_is_not_written() {
    let (damaged, other) = (stored(20), stored(20));
    damaged.flip(3, 70, 0);
    damaged.manager.scrub();
    let mut patch = Patch::new(damaged.log.damaged_ranges().remove(0));
    let bytes = other.log.read_for_repair(6..8).unwrap();
    damaged.log.apply_patch(&mut patch, &bytes).unwrap();
    damaged.log.truncate_to(4).unwrap();
    assert!(damaged.log.apply_patch(&mut patch, &bytes).is_err());
    assert_eq!(damaged.bytes(0).len(), 2 * damaged.batch_size);
}

#[test]
fn damage_ends_with_the_records() {
    let stored = stored(20);
    [3, 15, 25].into_iter().for_each(|batch| stored.flip(batch, 16, 0));
    stored.manager.scrub();
    stored.log.delete_records(8).unwrap();
    assert_eq!(stored.unreadable(), [30, 31, 50, 51]);
    stored.log.truncate_to(40).unwrap();
    assert_eq!(stored.damage(), [(30, 32)]);
    stored.log.reset_to(0).unwrap();
    assert!(!stored.log.is_damaged());
}

#[test]
fn the_cleaner_does_not_take_a_log_with_known_damage_offline() {
    let stored = stored(20);
    let cleanup = CleanupPolicy { delete: false, compact: true };
    stored.log.set_options(topic(PartitionOptions { cleanup, ..(*stored.log.options()).clone() }));
    stored.flip(3, 70, 0);
    stored.manager.scrub();
    assert!(stored.manager.clean(10_000));
    assert_eq!(stored.unreadable(), [6, 7]);
}

#[test]
fn a_segment_that_is_compacted_or_removed_meanwhile_is_no_damage() {
    for compact in [false, true] {
        let stored = stored(20);
        let cleanup = CleanupPolicy { delete: !compact, compact };
        stored.log.set_options(topic(PartitionOptions {
            cleanup,
            retention_bytes: 1,
            ..(*stored.log.options()).clone()
        }));
        let (manager, before) = (stored.manager.clone(), stored.log.size());
        stored.disk.before_open(".log", move || {
            manager.clean(10_000);
            manager.maintain(10_000);
        });
        stored.manager.scrub();
        assert!(stored.log.size() < before);
        assert_eq!(stored.manager.stats().scrub_damaged_ranges, 0);
    }
}

#[test]
fn the_background_scrubber_keeps_to_its_rate() {
    let stored = stored(5_000);
    stored.flip(29, 100, 0);
    let began = Instant::now();
    stored
        .manager
        .set_scrubber(ScrubberOptions { io_bytes_per_second: stored.log.size() * 2, interval_ms: 1 });
    until("found", || stored.log.is_damaged());
    assert!(began.elapsed() >= Duration::from_millis(450), "{:?}", began.elapsed());
    // Closing does not wait for the throttle.
    stored.manager.set_scrubber(ScrubberOptions { io_bytes_per_second: 1, interval_ms: 1 });
    stored.manager.close().unwrap();
}

#[test]
fn a_segment_that_is_missing_empty_or_short_at_startup_is_never_skipped() {
    let intact = stored(20);
    for (batch, kept) in [(0, None), (10, None), (10, Some(0)), (10, Some(4))] {
        let damaged = stored(20);
        let path = damaged.segment(batch);
        damaged.disk.remove(&path.with_extension("index")).unwrap();
        match kept {
            None => damaged.disk.remove(&path).unwrap(),
            Some(kept) => damaged
                .disk
                .open(&path, OpenMode::Write)
                .unwrap()
                .set_len(kept * damaged.batch_size as u64)
                .unwrap(),
        }
        let lost = (2 * (batch + kept.unwrap_or(0) as i64), 2 * batch + 20);
        assert!(damaged.log.read(lost.0, 1 << 20, i64::MAX, true).is_err());
        until("located", || damaged.damage() == [lost]);
        damaged.repair_from(&intact).unwrap();
        assert!(damaged.bytes(batch) == intact.bytes(batch) && damaged.unreadable().is_empty());
    }
}

#[test]
fn a_missing_segment_outlasts_the_retention_of_earlier_ones_and_expires_with_later_ones() {
    let stored = stored(20);
    let path = stored.segment(10);
    [path.with_extension("index"), path].iter().for_each(|path| stored.disk.remove(path).unwrap());
    stored.log.delete_records(20).unwrap();
    stored.manager.maintain(0);
    let stored = stored.restart(Crash::Kill);
    assert!(stored.log.read(20, 1, i64::MAX, true).is_err());
    stored.log.set_options(topic(PartitionOptions { retention_ms: 1, ..(*stored.log.options()).clone() }));
    stored.manager.maintain(10_000);
    assert!(stored.log.log_start_offset() == 60 && !stored.log.is_damaged());
}

#[test]
fn findings_survive_a_restart() {
    let stored = stored(20);
    stored.flip(25, 70, 0);
    stored.manager.scrub();
    let stored = stored.restart(Crash::Kill);
    until("found again", || stored.damage() == [(50, 52)]);
}

#[test]
fn reads_verify_the_records_that_pass_through_memory() {
    let request = |offset, verifies| ReadRequest {
        offset,
        max_bytes: 1,
        upper_bound: 60,
        at_least_one: true,
        is_committed: false,
        verifies,
    };
    // The last is a zero-copy read.
    for (value_size, verifies, is_noticed) in [(5, false, true), (50_000, true, true), (50_000, false, false)]
    {
        let stored = stored(value_size);
        stored.flip(5, stored.batch_size - 2, 0);
        stored.log.load(&request(0, false)).outcome.unwrap();
        assert!(stored.log.try_read(&request(8, verifies)).is_some());
        if value_size > 5 || !chronik_base::Capacity::new(false, true).get() {
            assert_eq!(stored.log.try_read(&request(10, verifies)).is_none(), is_noticed);
        }
        assert!(stored.log.load(&request(10, false)).outcome.is_err());
        until("located", || stored.damage() == [(10, 12)]);
    }
}

#[test]
fn a_log_is_confirmed_only_after_all_of_it_was_verified() {
    let (intact, damaged) = (stored(20), stored(20));
    until("confirmed", || intact.log.confirm_intact());
    assert_eq!(intact.manager.stats().scrubbed_bytes, intact.log.size());
    damaged.flip(29, 70, 0);
    until("found", || {
        assert!(!damaged.log.confirm_intact());
        damaged.log.is_damaged()
    });
}

#[test]
fn the_batches_from_a_corrupt_one_on_are_quarantined_if_the_checkpoint_is_lost() {
    // In the length, the magic byte and the records.
    for (batch, byte) in [22, 29].into_iter().flat_map(|batch| [9, 16, 70].map(|byte| (batch, byte))) {
        let stored = stored(20);
        stored.disk.journal();
        stored.flip(batch, byte, 0);
        stored.manager.close().unwrap();
        stored.disk.remove(Path::new("/data/checkpoint")).unwrap();
        let stored = stored.restart(Crash::Kill).restart(Crash::PowerLoss);
        assert_eq!(stored.log.log_end_offset(), 2 * batch);
        stored.assert_quarantined_from(batch, &format!("batch {batch}, byte {byte}"));
    }
}

#[test]
fn a_torn_write_is_not_quarantined() {
    for (kept, zeros) in [(10, 0), (70, 0), (0, 500)] {
        let stored = stored(20);
        stored.manager.close().unwrap();
        let (file, size) =
            (stored.disk.open(&stored.segment(29), OpenMode::Write).unwrap(), 9 * stored.batch_size);
        [size + kept, size + kept + zeros].into_iter().for_each(|size| file.set_len(size as u64).unwrap());
        stored.disk.remove(Path::new("/data/checkpoint")).unwrap();
        let stored = stored.restart(Crash::Kill);
        assert_eq!((stored.log.log_end_offset(), stored.manager.quarantined().unwrap()), (58, Vec::new()));
    }
}

/// Bits of a base offset, by byte: they raise or lower it a little, within its segment, and far beyond it.
const OFFSET_BITS: [(usize, u8); 6] = [(7, 0), (7, 1), (7, 2), (7, 3), (7, 4), (6, 0)];

/// Returns each of the batches with each of [`OFFSET_BITS`].
fn offset_flips<const N: usize>(batches: [i64; N]) -> impl Iterator<Item = (i64, usize, u8)> {
    batches.into_iter().flat_map(|batch| OFFSET_BITS.map(|(byte, bit)| (batch, byte, bit)))
}

#[test]
fn a_corrupt_base_offset_and_a_lost_checkpoint_erase_no_other_batch() {
    for (batch, byte, bit) in offset_flips([19, 20, 22, 27]) {
        let stored = stored(20);
        stored.disk.journal();
        stored.flip(batch, byte, bit);
        stored.manager.close().unwrap();
        let (last, case) = (stored.bytes(20), format!("batch {batch}, byte {byte}, bit {bit}"));
        stored.disk.remove(Path::new("/data/checkpoint")).unwrap();
        let stored = stored.restart(Crash::Kill);
        if batch < 20 {
            assert!(stored.log.offline().is_some() && stored.bytes(20) == last, "{case}");
            continue;
        }
        assert_eq!(stored.log.log_end_offset(), 2 * batch, "{case}");
        stored.assert_quarantined_from(batch, &case);
    }
}

#[test]
fn compaction_leaves_a_segment_with_a_corrupt_base_offset_alone() {
    for (start, (batch, byte, bit)) in [0, 20, 24]
        .into_iter()
        .flat_map(|start| offset_flips([10, 12, 13, 19]).map(move |flip| (start, flip)))
    {
        let (stored, case) = (stored(20), format!("start {start}, batch {batch}, byte {byte}, bit {bit}"));
        stored.log.delete_records(start).unwrap();
        stored.manager.checkpoint().unwrap();
        stored.flip(batch, byte, bit);
        let before = stored.bytes(batch);
        let cleanup = CleanupPolicy { delete: false, compact: true };
        stored.log.set_options(topic(PartitionOptions { cleanup, ..(*stored.log.options()).clone() }));
        stored.manager.clean(10_000);
        assert!(stored.bytes(batch) == before, "{case}");
    }
}

#[test]
fn a_truncation_does_not_stop_at_a_raised_base_offset() {
    let stored = stored(20);
    stored.flip(12, 6, 0);
    let before = stored.bytes(12);
    assert!(stored.log.save_copy_from(20).is_err());
    assert!(stored.log.truncate_to(36).is_err());
    assert!(stored.log.offline().is_some() && stored.bytes(12) == before);
}

#[test]
fn a_missing_segment_is_noticed_without_a_manifest_or_without_a_checkpoint() {
    let (damaged, intact) = (stored(20), stored(20));
    let path = damaged.segment(10);
    for path in [path.with_extension("index"), path.with_file_name("segments.cleaned"), path.clone()] {
        damaged.disk.remove(&path).unwrap();
    }
    damaged.log.check_files();
    until("located", || damaged.damage() == [(20, 40)]);
    damaged.repair_from(&intact).unwrap();
    assert_eq!(damaged.unreadable(), []);

    [&path, Path::new("/data/checkpoint")].iter().for_each(|path| intact.disk.remove(path).unwrap());
    let offline = intact.restart(Crash::Kill);
    assert!(offline.log.offline().unwrap().contains("20.log"));
    // It does not look empty, and can still repair another replica.
    assert_eq!((offline.log.log_end_offset(), offline.log.latest_epoch()), (60, Some(0)));
    assert!(offline.log.read_for_repair(0..20).unwrap().starts_with(&damaged.bytes(0)[..offline.batch_size]));
}

#[test]
fn records_appended_to_a_removed_open_segment_survive() {
    // Small batches are spilled to the file, and large ones are written directly.
    for (value_size, by_shutdown) in [(20, false), (20, true), (50_000, false), (50_000, true)] {
        let stored = stored(value_size);
        let append = || stored.log.append_leader(batch(2, value_size, 0), 0, 0).unwrap();
        append();
        stored.manager.checkpoint().unwrap();
        stored.disk.remove(&stored.segment(30)).unwrap();
        append();
        if by_shutdown {
            stored.manager.close().unwrap();
        } else {
            stored.manager.checkpoint().unwrap();
        }
        let stored = stored.restart(Crash::PowerLoss);
        assert_eq!(read_all(&stored.log, 1).len(), BATCHES as usize + 2);
        assert!(!stored.log.is_damaged());
    }
}

#[test]
fn a_raised_leader_epoch_is_found_by_reads_and_by_the_scrubber_and_repaired() {
    for (value_size, by_read) in [(20, true), (50_000, true), (20, false)] {
        let (damaged, intact) = (stored_in_epoch(value_size, 2), stored_in_epoch(value_size, 2));
        // A later epoch makes the raised one plausible.
        damaged.log.begin_epoch(9);
        damaged.flip(13, 15, 0);
        if by_read {
            assert!(damaged.log.read(26, 1, i64::MAX, true).is_err());
        } else {
            damaged.manager.scrub();
        }
        until("located", || damaged.damage() == [(26, 28)]);
        damaged.repair_from(&intact).unwrap();
        assert!(damaged.bytes(10) == intact.bytes(10));
    }
}

#[test]
fn the_index_of_a_missing_segment_shows_its_loss_in_a_compacted_log_without_a_manifest() {
    let remove: FileLoss = |disk, path| disk.remove(path).unwrap();
    let empty: FileLoss = |disk, path| disk.open(path, OpenMode::Write).unwrap().set_len(0).unwrap();
    for (manifest, segment) in [(remove, remove), (remove, empty), (empty, remove), (empty, empty)] {
        check_loss_without_manifest(manifest, segment);
    }
}

#[test]
fn an_empty_segment_of_a_log_that_was_never_compacted_is_lost() {
    let (damaged, intact) = (stored(20), stored(20));
    let path = damaged.segment(10);
    for path in [path.with_extension("index"), path.with_file_name("segments.cleaned"), path] {
        damaged.disk.open(&path, OpenMode::Write).unwrap().set_len(0).unwrap();
    }
    assert!(damaged.log.read(20, 1, i64::MAX, true).is_err());
    until("located", || damaged.damage() == [(20, 40)]);
    // The broker then copies the whole log.
    assert!(matches!(damaged.repair_from(&intact), Err(LogError::RepairMismatch)));

    let mut accepted = damaged.restart(Crash::Kill);
    let manifest = accepted.segment(10).with_file_name("segments.cleaned");
    accepted.manager.close().unwrap();
    let file = accepted.disk.open(&manifest, OpenMode::Write).unwrap();
    file.set_len(0).and_then(|()| file.write_all_at(b"accept-loss\n", 0)).unwrap();
    accepted = accepted.restart(Crash::Kill);
    accepted.log.check_files();
    until("accepted", || accepted.log.read(20, 1, i64::MAX, true).is_ok());
}

type FileLoss = fn(&SimulatedDisk, &Path);

fn check_loss_without_manifest(lose_manifest: FileLoss, lose_segment: FileLoss) {
    let (damaged, intact) = (stored(20), stored(20));
    let cleanup = CleanupPolicy { delete: false, compact: true };
    damaged.log.set_options(topic(PartitionOptions { cleanup, ..(*damaged.log.options()).clone() }));
    let path = damaged.segment(10);
    lose_manifest(&damaged.disk, &path.with_file_name("segments.cleaned"));
    lose_segment(&damaged.disk, &path);
    assert!(damaged.log.read(20, 1, i64::MAX, true).is_err());
    until("located", || damaged.damage() == [(20, 40)]);
    damaged.repair_from(&intact).unwrap();
    assert_eq!(damaged.unreadable(), []);
}

#[test]
fn a_directory_that_is_removed_under_a_running_log_is_restored_from_open_files_or_reported() {
    for are_open in [true, false] {
        let (damaged, intact) = (stored(20), stored(20));
        let cleanup = CleanupPolicy { delete: false, compact: true };
        damaged.log.set_options(topic(PartitionOptions { cleanup, ..(*damaged.log.options()).clone() }));
        assert!(!are_open || damaged.unreadable().is_empty());
        damaged.disk.remove_dir_all(damaged.segment(0).parent().unwrap()).unwrap();
        damaged.log.append_leader(batch(2, 20, 0), 0, 0).unwrap();
        damaged.manager.close().unwrap();
        let damaged = damaged.restart(Crash::Kill);
        damaged.log.check_files();
        if !are_open {
            until("located", || damaged.damage() == [(0, 40), (40, 60)]);
            damaged.repair_from(&intact).unwrap();
        }
        assert!(read_all(&damaged.log, 1)[..BATCHES as usize] == read_all(&intact.log, 1));
    }
}

#[test]
fn a_verifying_read_finds_an_offset_that_was_raised_after_the_first_read() {
    // In the middle and at the end of the range, and at the end of the segment.
    for (batch, first, count) in [(15, 12, 6), (15, 12, 4), (19, 16, 4)] {
        let stored = stored(20);
        assert_eq!(stored.unreadable(), []);
        stored.flip(batch, 7, 0);
        let request = ReadRequest {
            offset: 2 * first,
            max_bytes: count * stored.batch_size,
            upper_bound: 60,
            at_least_one: true,
            is_committed: false,
            verifies: true,
        };
        assert!(stored.log.try_read(&request).is_none(), "{batch}, {count}");
    }
}

#[test]
fn a_sealed_segment_that_is_removed_while_open_is_restored_at_shutdown() {
    let stored = stored(20);
    assert_eq!(stored.unreadable(), []);
    stored.disk.remove(&stored.segment(10)).unwrap();
    stored.manager.close().unwrap();
    assert_eq!(stored.restart(Crash::PowerLoss).unreadable(), []);
}

#[test]
fn bytes_after_the_end_of_a_sealed_segment_are_ignored() {
    let stored = stored(20);
    let file = stored.disk.open(&stored.segment(10), OpenMode::Write).unwrap();
    file.write_all_at(&[7; 999], file.len().unwrap()).unwrap();
    stored.manager.scrub();
    assert_eq!((stored.damage(), stored.unreadable()), (vec![], vec![]));
}

#[test]
fn a_backup_that_is_written_over_a_short_last_segment_keeps_the_journalled_records() {
    let stored = stored(20);
    let append = || stored.log.append_leader(batch(2, 20, 0), 0, 0).unwrap();
    append();
    stored.manager.checkpoint().unwrap();
    let (path, backup) = (stored.segment(30), stored.bytes(30));
    stored.disk.open(&path, OpenMode::Write).unwrap().set_len(1).unwrap();
    append();
    stored.manager.request_flush();
    stored.manager.kick();
    until("flushed", || stored.log.flushed_offset() == 64);
    let stored = stored.restart(Crash::Kill);
    assert!(stored.log.offline().unwrap().contains("chronik log restore"));
    stored.manager.close().unwrap();
    stored.disk.open(&path, OpenMode::Write).unwrap().write_all_at(&backup, 0).unwrap();
    assert_eq!(read_all(&stored.restart(Crash::Kill).log, 1).len(), BATCHES as usize + 2);
}

#[test]
fn a_missing_journal_is_a_loss_unless_a_checkpoint_has_released_it() {
    for (is_released, has_checkpoint) in [(false, true), (false, false), (true, true), (true, false)] {
        let stored = stored(20);
        stored.log.append_leader(batch(2, 20, 0), 0, 0).unwrap();
        stored.manager.request_flush();
        stored.manager.kick();
        until("flushed", || stored.log.flushed_offset() == 62);
        if is_released {
            stored.manager.checkpoint().unwrap();
        }
        let disk = stored.disk.crash(Crash::Kill);
        for (path, _) in disk.files() {
            if path.starts_with("/data/journal") || (!has_checkpoint && path.ends_with("checkpoint")) {
                disk.remove(&path).unwrap();
            }
        }
        let (_, summary, _) = open_on(Arc::new(disk), Path::new("/data"), small_options());
        assert_eq!(summary.lost_journals.is_empty(), is_released, "with a checkpoint: {has_checkpoint}");
    }
}
