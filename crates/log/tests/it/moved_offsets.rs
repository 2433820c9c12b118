//! No CRC covers a base offset. A batch that moves into a gap fits between the adjacent ones, and must be noticed anyway.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::common::*;
use bytes::Bytes;
use chronik_log::disk::{Disk, OpenMode};
use chronik_log::{CleanupPolicy, LogManager, PartitionLog, PartitionOptions, Patch};
use chronik_records::Batches;
use chronik_simulated_disk::{Crash, SimulatedDisk};

/// The offsets that compaction keeps. The first seven are in the first segment.
const KEPT: [i64; 9] = [3, 4, 5, 10, 15, 16, 20, 24, 25];
/// Batches of the first segment, each with an unused offset next to it.
const MOVES: [(usize, i64); 9] =
    [(0, 1), (2, 7), (3, 6), (3, 8), (3, 14), (4, 11), (5, 18), (6, 18), (6, 23)];
const END: i64 = 26;

struct Gapped {
    disk: SimulatedDisk,
    manager: Arc<LogManager>,
    log: Arc<PartitionLog>,
}

fn batch_at(offset: i64) -> Bytes {
    // Each batch that compaction removes has the key of the next one that it keeps.
    let tag = KEPT.into_iter().find(|kept| *kept >= offset).unwrap();
    let mut bytes = batch(1, 20, tag as u64).to_vec();
    bytes[..8].copy_from_slice(&offset.to_be_bytes());
    bytes.into()
}

fn batch_size() -> u64 {
    batch_at(0).len() as u64
}

impl Gapped {
    fn open(disk: SimulatedDisk, segment_batches: u64) -> Self {
        let manager = open_on(Arc::new(disk.clone()), Path::new("/data"), small_options()).0;
        let options = PartitionOptions {
            cleanup: CleanupPolicy { delete: false, compact: true },
            segment_bytes: segment_batches * batch_size(),
            min_cleanable_dirty_ratio: 0.0,
            ..PartitionOptions::default()
        };
        let log = manager.create_partition(key(0), topic(options)).unwrap();
        Self { disk, manager, log }
    }

    /// A log that has copied a compacted one, in several spills.
    fn copied() -> Self {
        let gapped = Self::open(SimulatedDisk::new(1), 7);
        for offset in KEPT {
            gapped.log.append_follower(batch_at(offset)).unwrap();
            if [10, 16].contains(&offset) {
                gapped.manager.checkpoint().unwrap();
            }
        }
        gapped.restart()
    }

    /// A log that has compacted itself.
    fn compacted() -> Self {
        let gapped = Self::open(SimulatedDisk::new(1), 24);
        for offset in 0..END {
            gapped.log.append_follower(batch_at(offset)).unwrap();
        }
        let gapped = gapped.restart();
        gapped.log.append_leader(batch(1, 22 * batch_size() as usize, 99), 0, 0).unwrap();
        gapped.clean();
        gapped.restart()
    }

    fn clean(&self) {
        self.manager.checkpoint().unwrap();
        self.log.set_high_watermark(self.log.log_end_offset());
        while self.manager.clean(10_000) {}
    }

    fn restart(self) -> Self {
        self.manager.close().unwrap();
        Self::open(self.disk.crash(Crash::Kill), self.log.options().segment_bytes / batch_size())
    }

    fn segment(&self) -> PathBuf {
        let logs = self.disk.files().into_iter().map(|file| file.0);
        logs.filter(|path| path.extension().is_some_and(|it| it == "log")).min().unwrap()
    }

    fn write_offset(&self, batch: usize, offset: i64) {
        let file = self.disk.open(&self.segment(), OpenMode::Write).unwrap();
        file.write_all_at(&offset.to_be_bytes(), batch as u64 * batch_size()).unwrap();
    }

    fn offsets_from(&self, offset: i64) -> Option<Vec<i64>> {
        let bytes = concatenate(&self.log.read(offset, 1 << 20, END, true).ok()?.chunks);
        Some(Batches::new(&bytes).map(|batch| batch.unwrap().header().base_offset).collect())
    }

    fn damage(&self) -> Vec<(i64, i64)> {
        self.log.damaged_ranges().iter().map(|range| (range.first_offset, range.next_offset)).collect()
    }

    fn repair_from(&self, other: &Self) {
        for mut patch in self.log.damaged_ranges().into_iter().map(Patch::new) {
            while let Some(offsets) = patch.wanted() {
                self.log.apply_patch(&mut patch, &other.log.read_for_repair(offsets).unwrap()).unwrap();
            }
        }
    }
}

/// Returns each kind of log with each move: the log, the batch's offset, and its wrong one.
fn moved() -> impl Iterator<Item = (Gapped, i64, i64)> {
    [Gapped::copied, Gapped::compacted].into_iter().flat_map(|make| {
        MOVES.into_iter().map(move |(batch, to)| {
            let gapped = make();
            gapped.write_offset(batch, to);
            (gapped, KEPT[batch], to)
        })
    })
}

#[test]
fn an_intact_log_with_gaps_is_not_corrupt() {
    for gapped in [Gapped::copied(), Gapped::compacted()] {
        gapped.manager.scrub();
        assert_eq!(gapped.damage(), []);
        assert_eq!(gapped.offsets_from(0).unwrap()[..7], KEPT[..7]);
    }
}

#[test]
fn no_read_skips_or_renumbers_a_moved_batch() {
    for start in [0, 6, 9, 12, 19] {
        for (gapped, from, to) in moved().filter(|(_, from, _)| *from >= start) {
            assert_eq!(gapped.offsets_from(start), None, "{from} to {to}, from {start}");
        }
    }
}

#[test]
fn the_scrubber_finds_a_moved_batch_and_a_replica_repairs_it() {
    let intact = Gapped::copied();
    for (gapped, from, to) in moved() {
        // A read must not rebuild the index from the wrong offset.
        gapped.offsets_from(from);
        gapped.manager.scrub();
        let [(first, next)] = gapped.damage()[..] else { panic!("{from} to {to}: {:?}", gapped.damage()) };
        assert_eq!(Vec::from_iter(KEPT.into_iter().filter(|kept| (first..next).contains(kept))), [from]);
        gapped.repair_from(&intact);
        gapped.manager.scrub();
        assert_eq!(gapped.damage(), [], "{from} to {to}");
        assert_eq!(gapped.offsets_from(0).unwrap()[..7], KEPT[..7]);
    }
}

#[test]
fn a_batch_that_moves_below_the_log_start_is_not_deleted() {
    let gapped = Gapped::copied();
    gapped.log.set_high_watermark(END);
    gapped.log.delete_records(9).unwrap();
    gapped.write_offset(3, 8);
    gapped.clean();
    gapped.write_offset(3, 10);
    gapped.manager.scrub();
    assert_eq!(gapped.offsets_from(9).unwrap()[..4], KEPT[3..7]);
}

#[test]
fn a_truncation_does_not_cut_at_a_moved_batch() {
    let gapped = Gapped::copied();
    gapped.write_offset(3, 14);
    assert!(gapped.log.truncate_to(12).is_err() && gapped.log.offline().is_some());
}

#[test]
fn a_rebuild_does_not_adopt_a_wrong_offset() {
    for (gapped, from, to) in moved() {
        gapped.manager.close().unwrap();
        gapped.disk.remove(Path::new("/data/checkpoint")).unwrap();
        assert!(Gapped::open(gapped.disk.crash(Crash::Kill), 24).log.offline().is_some(), "{from} to {to}");
    }
}

/// Its index then has the wrong offset too, so nothing shows the move.
#[test]
fn a_repair_ends_even_if_the_replica_has_copied_the_wrong_offset() {
    let (gapped, other) = (Gapped::copied(), Gapped::copied());
    [&gapped, &other].iter().for_each(|replica| replica.write_offset(3, 8));
    assert!(other.log.read_for_repair(6..15).is_err());
    other.disk.remove(&other.segment().with_extension("index")).unwrap();
    gapped.manager.scrub();
    assert_eq!(gapped.damage(), [(6, 15)]);
    gapped.repair_from(&other.restart());
    gapped.manager.scrub();
    assert_eq!(gapped.damage(), []);
}
