//! `journal.dir`: starts and shutdowns that a crash interrupts, and journals that are missing or foreign.

use std::path::Path;

use chronik_log::disk::{Disk, OpenMode};
use chronik_log::{DirError, LogDirs};
use chronik_simulated_disk::{Crash, SimulatedDisk};

use crate::common::{key, read_all, sum_of_seeds, until};
use crate::directories::{create, new_disk, open_with_journal_dir, place, write};

fn open(disk: &SimulatedDisk, journal_dir: Option<&str>) -> Result<LogDirs, DirError> {
    open_with_journal_dir(disk, &["/b"], journal_dir)
}

/// Returns a running node with a log in each directory, and the offsets that it has acknowledged.
fn running(disk: &SimulatedDisk, journal_dir: Option<&str>) -> (LogDirs, [i64; 2]) {
    let (dirs, mut acknowledged) = (open(disk, journal_dir).unwrap(), [0; 2]);
    (0..2).for_each(|dir| drop(create(&dirs, dir as i32, place(dir))));
    write_to_both(&dirs, &mut acknowledged).unwrap();
    (dirs, acknowledged)
}

fn write_to_both(dirs: &LogDirs, acknowledged: &mut [i64; 2]) -> Option<()> {
    (0..).zip(acknowledged).try_for_each(|(partition, end)| write(&dirs.partition(&key(partition))?, end))
}

fn assert_has(dirs: &LogDirs, acknowledged: [i64; 2]) {
    for (partition, end) in (0..).zip(acknowledged) {
        let log = dirs.partition(&key(partition)).unwrap();
        assert!(end > 0 && read_all(&log, 1 << 20).len() as i64 >= end, "{log:?} lacks offsets below {end}");
    }
}

/// Returns the top directories of the journal files.
fn places(disk: &SimulatedDisk) -> Vec<String> {
    let journals =
        disk.files().into_iter().filter(|(path, _)| path.extension().is_some_and(|e| e == "journal"));
    let mut tops = Vec::from_iter(journals.map(|(path, _)| path.to_str().unwrap()[..2].to_owned()));
    tops.dedup();
    tops
}

/// Replaces the files in `dir` with those of another disk.
fn restore(disk: &SimulatedDisk, backup: &SimulatedDisk, dir: &str) {
    disk.remove_dir_all(Path::new(dir)).unwrap();
    disk.create_dir_all(Path::new(dir)).unwrap();
    for (path, length) in backup.files().into_iter().filter(|(path, _)| path.starts_with(dir)) {
        let mut bytes = vec![0; length];
        backup.open(&path, OpenMode::Read).unwrap().read_at(&mut bytes, 0).unwrap();
        disk.create_dir_all(path.parent().unwrap()).unwrap();
        disk.open(&path, OpenMode::Create).unwrap().write_all_at(&bytes, 0).unwrap();
    }
}

#[test]
fn no_record_is_lost_wherever_starts_and_shutdowns_are_interrupted() {
    let interruptions = sum_of_seeds(0..400, |seed| {
        let (mut disk, mut random) = (new_disk(seed), chronik_base::Random::new(seed));
        let (dirs, mut acknowledged) = running(&disk, [None, Some("/j")][seed as usize % 2]);
        if seed % 4 < 2 {
            dirs.close().unwrap();
        }
        let mut interruptions = 0;
        for _ in 0..4 {
            disk = disk.crash([Crash::KillUnflushed, Crash::PowerLoss][random.below(2) as usize]);
            let stops_in_start = random.below(2) == 0;
            if stops_in_start {
                disk.stop_after(random.below(25));
            }
            match open(&disk, Some("/j")) {
                Ok(dirs) => {
                    write_to_both(&dirs, &mut acknowledged);
                    if !stops_in_start {
                        dirs.managers().iter().for_each(|manager| manager.checkpoint().unwrap());
                        disk.stop_after(random.below(30));
                    }
                    let _ = dirs.close();
                }
                Err(error) => assert!(disk.is_stopped(), "seed {seed}: {error}"),
            }
            interruptions += u64::from(disk.is_stopped());
        }
        let disk = disk.crash(Crash::PowerLoss);
        let dirs = open(&disk, Some("/j")).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        assert_has(&dirs, acknowledged);
        dirs.close().unwrap();
        assert_has(&open(&disk, None).unwrap(), acknowledged);
        interruptions
    });
    assert!(interruptions > 800, "{interruptions}");
}

#[test]
fn the_setting_changes_after_a_clean_shutdown() {
    let disk = new_disk(1);
    let (mut dirs, mut acknowledged) = running(&disk, None);
    for (journal_dir, expected) in [(Some("/j"), &["/j"][..]), (Some("/k"), &["/k"]), (None, &["/a", "/b"])] {
        dirs.close().unwrap();
        assert_eq!(disk.read_link(Path::new("/b/journal")).unwrap(), None);
        dirs = open(&disk, journal_dir).unwrap();
        write_to_both(&dirs, &mut acknowledged).unwrap();
        assert_has(&dirs, acknowledged);
        assert_eq!(places(&disk), expected);
    }
    assert_eq!(disk.list(Path::new("/j")).unwrap(), ["volume.txt"]);
}

#[test]
fn after_a_crash_the_journal_is_replayed_where_it_is() {
    let disk = new_disk(1);
    let (_dirs, acknowledged) = running(&disk, None);
    let crashed = disk.copy(Crash::PowerLoss);
    assert_has(&open(&crashed, Some("/j")).unwrap(), acknowledged);
    assert!(!places(&crashed).contains(&"/j".to_owned()));

    let disk = new_disk(1);
    let (_dirs, acknowledged) = running(&disk, Some("/j"));
    let crashed = disk.copy(Crash::PowerLoss);
    for journal_dir in [None, Some("/k")] {
        assert!(matches!(open(&crashed, journal_dir), Err(DirError::JournalElsewhere { .. })));
    }
    // The volume is mounted elsewhere.
    crashed.rename(Path::new("/j"), Path::new("/k")).unwrap();
    assert_has(&open(&crashed, Some("/k")).unwrap(), acknowledged);
}

#[test]
fn volumes_from_different_runs_or_nodes_are_rejected_and_stay_unchanged() {
    let first = new_disk(1);
    let (dirs, _) = running(&first, Some("/j"));
    let crashed = first.copy(Crash::Kill);
    dirs.close().unwrap();
    let (closed, later) = (first, crashed.copy(Crash::Kill));
    let (dirs, other) = (open(&later, Some("/j")).unwrap(), new_disk(2));
    write_to_both(&dirs, &mut [0; 2]).unwrap();
    let (_other_dirs, empty) = (running(&other, Some("/j")), new_disk(3));
    let (later, other) = (later.copy(Crash::Kill), other.copy(Crash::Kill));
    for (logs, journals, expected) in [
        (&crashed, &empty, "lacks the journal"),
        (&crashed, &other, "lacks the journal"),
        (&crashed, &later, "lacks the journal"),
        (&later, &crashed, "lacks the journal"),
        (&crashed, &closed, "lacks the journal"),
        (&closed, &empty, "is not the volume"),
        (&closed, &other, "is not the volume"),
        (&closed, &crashed, "is the journal of another node or another run"),
        (&empty, &crashed, "is the journal of another node or another run"),
    ] {
        let disk = logs.copy(Crash::Kill);
        restore(&disk, journals, "/j");
        let in_journal_dir =
            || Vec::from_iter(disk.files().into_iter().filter(|file| file.0.starts_with("/j")));
        let before = in_journal_dir();
        let error = open(&disk, Some("/j")).err().unwrap().to_string();
        assert!(error.contains(expected), "{error}");
        assert_eq!(in_journal_dir(), before);
    }
}

fn has_lost_journal(disk: &SimulatedDisk) -> bool {
    let _dirs = open(disk, Some("/j")).unwrap();
    disk.exists(Path::new("/a/journal.lost")).unwrap()
}

#[test]
fn an_earlier_snapshot_of_the_journal_is_a_lost_journal() {
    let disk = new_disk(1);
    let (dirs, mut acknowledged) = running(&disk, Some("/j"));
    let recorded =
        || chronik_log::disk::read_file(&disk, Path::new("/a/journal.end"), 100).unwrap_or_default();
    until("recorded", || !recorded().is_empty());
    let earlier = disk.copy(Crash::Kill);
    for _ in 0..2 {
        let before = recorded();
        write_to_both(&dirs, &mut acknowledged).unwrap();
        until("updated", || recorded() != before);
    }
    let (intact, skewed) = (disk.copy(Crash::Kill), disk.copy(Crash::Kill));
    restore(&skewed, &earlier, "/j");
    assert_eq!([intact, skewed].map(|disk| has_lost_journal(&disk)), [false, true]);
}

#[test]
fn a_log_directory_from_before_a_checkpoint_has_a_lost_journal() {
    let disk = new_disk(1);
    let (dirs, mut acknowledged) = running(&disk, Some("/j"));
    dirs.managers()[0].checkpoint().unwrap();
    let earlier = disk.copy(Crash::Kill);
    write_to_both(&dirs, &mut acknowledged).unwrap();
    dirs.managers()[0].checkpoint().unwrap();
    write_to_both(&dirs, &mut acknowledged).unwrap();
    let (intact, skewed) = (disk.copy(Crash::Kill), earlier);
    restore(&skewed, &intact, "/j");
    assert_eq!([intact, skewed].map(|disk| has_lost_journal(&disk)), [false, true]);
}

#[test]
fn the_idle_journal_of_another_node_is_kept() {
    let disk = new_disk(1);
    let (dirs, acknowledged) = running(&disk, Some("/j"));
    dirs.managers().iter().for_each(|manager| manager.checkpoint().unwrap());
    let (crashed, other) = (disk.copy(Crash::Kill), new_disk(2));
    let journals =
        ["/a/journal", "/b/journal"].map(|link| crashed.read_link(Path::new(link)).unwrap().unwrap());
    restore(&other, &crashed, "/j");
    journals.iter().for_each(|journal| other.create_dir_all(journal).unwrap());
    open(&other, Some("/j")).unwrap().close().unwrap();
    assert!(journals.iter().all(|journal| other.exists(journal).unwrap()));
    assert_has(&open(&crashed, Some("/j")).unwrap(), acknowledged);
}

#[test]
fn the_journal_of_an_offline_directory_is_kept() {
    let disk = new_disk(1);
    let (_dirs, acknowledged) = running(&disk, Some("/j"));
    let (crashed, unmounted) = (disk.copy(Crash::Kill), disk.copy(Crash::Kill));
    restore(&unmounted, &new_disk(2), "/b");
    open(&unmounted, Some("/j")).unwrap().close().unwrap();
    restore(&unmounted, &crashed, "/b");
    assert_has(&open(&unmounted, Some("/j")).unwrap(), acknowledged);
}

#[test]
fn a_disk_without_inodes_starts_after_a_crash() {
    let disk = new_disk(1);
    let (_dirs, acknowledged) = running(&disk, Some("/j"));
    let crashed = disk.copy(Crash::Kill);
    crashed.limit_inodes(Some(0));
    assert_has(&open(&crashed, Some("/j")).unwrap(), acknowledged);
}
