//! Quarantined records survive their log, crashes and time.

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use chronik_log::disk::{Disk, OsDisk};
use chronik_log::{
    KnownTopic, LogManager, PartitionLog, PartitionOptions, QuarantineEntry, QuarantineReason,
};
use chronik_simulated_disk::{Crash, SimulatedDisk};

use crate::common::{Appends, batch, key, open_on, read_all, small_options, topic};

const ROOT: &str = "/d";

fn orders() -> Option<KnownTopic> {
    Some(KnownTopic { name: "orders".to_owned(), partitions: 3 })
}

/// A log of 30 batches in several segments. The last ones are only in memory.
fn filled(manager: &LogManager) -> Arc<PartitionLog> {
    let options = topic(PartitionOptions { segment_bytes: 2_000, ..PartitionOptions::default() });
    let log = manager.create_partition(key(0), options).unwrap();
    for tag in 0..30 {
        log.append_leader(batch(2, 100, tag), 0, 0).unwrap();
        if tag == 20 {
            manager.checkpoint().unwrap();
        }
    }
    log
}

/// Returns the base offsets of an entry's batches, with -1 for each error.
fn offsets(disk: &dyn Disk, entry: &QuarantineEntry) -> Vec<i64> {
    let mut found = Vec::new();
    let _ = entry.walk::<()>(disk, &mut |batch| {
        found.push(batch.map_or(-1, |batch| batch.header().base_offset));
        ControlFlow::Continue(())
    });
    found
}

#[test]
fn a_crash_at_any_point_leaves_the_log_or_a_whole_entry() {
    for operations in 0.. {
        let disk = SimulatedDisk::new(operations);
        // An entry appears by the rename of its directory.
        disk.journal();
        let (manager, ..) = open_on(Arc::new(disk.clone()), Path::new(ROOT), small_options());
        let log = filled(&manager);
        manager.checkpoint().unwrap();
        disk.stop_after(operations);
        if manager.quarantine(&log, orders()).is_ok() {
            manager.delete_partition(&key(0));
            let _ = manager.checkpoint();
        }
        let (was_interrupted, disk) = (disk.is_stopped(), disk.crash(Crash::PowerLoss));
        let (manager, ..) = open_on(Arc::new(disk.clone()), Path::new(ROOT), small_options());
        let entries = manager.quarantined().unwrap();
        for entry in &entries {
            assert_eq!(offsets(&disk, entry), Vec::from_iter((0..60).step_by(2)), "{operations}");
            assert_eq!((entry.reason, &entry.topic), (QuarantineReason::Stray, &orders()));
        }
        if entries.is_empty() {
            assert_eq!(read_all(&manager.partition(&key(0)).unwrap(), 1 << 20).len(), 30, "{operations}");
        }
        assert!(disk.files().iter().all(|(path, _)| !path.to_str().unwrap().contains(".tmp")));
        if !was_interrupted {
            assert!(entries.len() == 1 && manager.partition(&key(0)).is_none() && operations > 10);
            break;
        }
    }
}

#[test]
fn an_entry_has_the_records_of_its_log_without_a_copy() {
    let dir = tempfile::tempdir().unwrap();
    let (manager, ..) = open_on(Arc::new(OsDisk), dir.path(), small_options());
    let log = filled(&manager);
    log.delete_records(5).unwrap();
    manager.checkpoint().unwrap();
    log.truncate_quickly(50).unwrap();
    log.append_leader(batch(3, 10, 99), 1, 0).unwrap();
    let path = manager.quarantine(&log, None).unwrap();
    let segments = Vec::from_iter(std::fs::read_dir(&path).unwrap().map(|file| file.unwrap().path()));
    let links = |path: &Path| std::os::unix::fs::MetadataExt::nlink(&path.metadata().unwrap());
    assert_eq!(segments.iter().filter(|path| links(path) == 2).count(), segments.len() - 1);
    manager.delete_partition(&key(0));
    manager.checkpoint().unwrap();
    manager.maintain(i64::MAX);
    let [entry] = &manager.quarantined().unwrap()[..] else { panic!() };
    assert_eq!((entry.start_offset, entry.end_offset, &entry.topic), (5, Some(53), &None));
    assert_eq!(offsets(&OsDisk, entry), Vec::from_iter((4..=50).step_by(2)));

    // Corruption is reported, and hides no other file.
    std::fs::write(segments.iter().min().unwrap(), [7; 100]).unwrap();
    let found = offsets(&OsDisk, entry);
    assert!(found[0] == -1 && found[1] > 4 && found.ends_with(&[48, 50]), "{found:?}");
    std::fs::remove_file(segments.iter().filter(|path| !path.ends_with("entry.txt")).max().unwrap()).unwrap();
    assert_eq!(offsets(&OsDisk, entry).last(), Some(&-1));
    std::fs::remove_file(path.join("entry.txt")).unwrap();
    assert_eq!(manager.quarantined().unwrap()[0].reason, QuarantineReason::Stray);
    entry.discard(&OsDisk).unwrap();
    assert_eq!(std::fs::read_dir(path.parent().unwrap()).unwrap().count(), 0);
}

#[test]
fn a_damaged_entry_reports_what_it_lacks_and_yields_the_rest() {
    let disk = SimulatedDisk::new(0);
    let (manager, ..) = open_on(Arc::new(disk.clone()), Path::new(ROOT), small_options());
    let log = filled(&manager);
    log.delete_records(4).unwrap();
    let path = manager.quarantine(&log, None).unwrap();
    let found = || offsets(&disk, &manager.quarantined().unwrap()[0]);
    let size = batch(2, 100, 0).len();
    let (count, segment) = (2_000 / size as i64, |base: i64| path.join(format!("{base:020}.log")));
    let mut expected = Vec::from_iter((4..60).step_by(2));

    // The length of a deleted batch, and the records of a live one.
    assert!(disk.flip(&segment(0), 8, 6));
    assert_eq!(found(), expected);
    assert!(disk.flip(&segment(0), 3 * size + 100, 0));
    expected[1] = -1;
    assert_eq!(found(), expected);

    disk.remove(&segment(2 * count)).unwrap();
    expected.splice(count as usize - 2..2 * count as usize - 2, [-1]);
    assert_eq!(found(), expected);
}

#[test]
fn a_corrupt_base_offset_in_an_entry_is_reported_and_costs_only_its_batch() {
    let size = batch(2, 100, 0).len();
    let count = 2_000 / size;
    for (index, (byte, bit)) in
        [0, 3, count - 1].into_iter().flat_map(|i| [(7, 1), (7, 4), (6, 0)].map(|b| (i, b)))
    {
        let disk = SimulatedDisk::new(0);
        let (manager, ..) = open_on(Arc::new(disk.clone()), Path::new(ROOT), small_options());
        let path = manager.quarantine(&filled(&manager), None).unwrap();
        assert!(disk.flip(&path.join(format!("{:020}.log", 2 * count)), index * size + byte, bit));
        let mut expected = Vec::from_iter((0..60).step_by(2));
        expected[count + index] = -1;
        assert_eq!(offsets(&disk, &manager.quarantined().unwrap()[0]), expected, "{index}, {byte}, {bit}");
    }
}

#[test]
fn only_the_copies_of_committed_records_outlive_a_week_and_their_partition() {
    let disk = SimulatedDisk::new(0);
    let (manager, ..) = open_on(Arc::new(disk.clone()), Path::new(ROOT), small_options());
    let log = filled(&manager);
    manager.checkpoint().unwrap();
    // Otherwise the checkpointer, if it starts late, finds a copy from 1970.
    disk.set_time(i64::MAX / 2);
    log.save_copy_from(10).unwrap();
    // A truncation that fails is repeated.
    (0..2).for_each(|_| _ = log.quarantine_from(56, orders(), QuarantineReason::Truncated).unwrap());
    let listed = || {
        let entries = manager.quarantined().unwrap();
        let mut listed =
            Vec::from_iter(entries.iter().map(|entry| (entry.reason.name(), offsets(&disk, entry).len())));
        listed.sort_unstable();
        listed
    };
    assert_eq!(listed(), [("diverged", 25), ("truncated", 2)]);
    manager.delete_partition(&key(0));
    manager.checkpoint().unwrap();
    manager.maintain(i64::MAX);
    assert_eq!(listed(), [("truncated", 2)]);
}
