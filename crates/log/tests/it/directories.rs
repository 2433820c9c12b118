//! Several log directories: placement, missing directories, and moves that a crash interrupts.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use chronik_base::Uuid;
use chronik_log::disk::Disk;
use chronik_log::{
    Absence, DataDir, DirChoice, DirError, DirOptions, DirOwner, FoundDirs, LogDirs, LogMove, PartitionLog,
};
use chronik_simulated_disk::{Crash, SimulatedDisk};

use crate::common::{Appends, Listener, RealClock, batch, key, read_all, small_options, sum_of_seeds};

pub fn new_disk(seed: u64) -> SimulatedDisk {
    let disk = SimulatedDisk::new(seed);
    // A deletion renames a directory.
    disk.journal();
    ["/a", "/b", "/c", "/j", "/k"].iter().for_each(|path| disk.create_dir_all(Path::new(path)).unwrap());
    disk.sync_dir(Path::new("/")).unwrap();
    disk
}

/// Opens `/a` and `others`.
fn try_open(disk: &SimulatedDisk, others: &[&str]) -> Result<LogDirs, DirError> {
    open_with_journal_dir(disk, others, None)
}

pub fn open_with_journal_dir(
    disk: &SimulatedDisk,
    others: &[&str],
    journal_dir: Option<&str>,
) -> Result<LogDirs, DirError> {
    static IDS: AtomicU64 = AtomicU64::new(1);
    let others: Vec<PathBuf> = others.iter().map(PathBuf::from).collect();
    let lock = |path: &Path| Ok(DataDir::unlocked(path));
    let found = FoundDirs::find(DataDir::unlocked("/a"), &others, Uuid::ZERO, disk, &lock)?;
    let options = DirOptions {
        disk: Arc::new(disk.clone()),
        clock: Arc::new(RealClock),
        log: small_options(),
        listener: Arc::new(Listener::default()),
        owner: DirOwner { node: 1, cluster: Uuid::ZERO },
        new_id: &|| Uuid::from_random(u128::from(IDS.fetch_add(1, Ordering::Relaxed)).to_be_bytes()),
    };
    LogDirs::open(found.with_journal_dir(journal_dir.map(DataDir::unlocked)), options).map(|(dirs, _)| dirs)
}

pub fn create(dirs: &LogDirs, partition: i32, choice: DirChoice<'_>) -> Arc<PartitionLog> {
    let log = dirs.create_partition(key(partition), Arc::default(), choice).unwrap();
    dirs.persist_new().unwrap();
    log
}

pub fn place(dir: usize) -> DirChoice<'static> {
    DirChoice { preferred: Some(dir), cordoned: &[] }
}

/// Appends a small and a direct batch, and raises `acknowledged` to the offset that is durable.
pub fn write(log: &Arc<PartitionLog>, acknowledged: &mut i64) -> Option<()> {
    for size in [50, 5_000] {
        log.append_leader(batch(1, size, log.log_end_offset() as u64), 0, 0).ok()?;
    }
    LogDirs::flush_log_starts(vec![log.clone()]);
    *acknowledged = log.flushed_offset();
    Some(())
}

#[test]
fn a_new_log_whose_directory_fails_is_placed_again() {
    let disk = new_disk(1);
    let dirs = try_open(&disk, &["/b"]).unwrap();
    disk.fail_writes(true);
    dirs.create_partition(key(0), Arc::default(), place(1)).unwrap();
    while dirs.all()[1].is_writable() {
        std::thread::yield_now();
    }
    disk.fail_writes(false);
    assert_eq!(Vec::from_iter(dirs.persist_new().unwrap_err().0), [key(0)]);
    let log = create(&dirs, 0, place(1));
    assert_eq!(dirs.dir_of(&log).unwrap().0, 0);
    let restarted = try_open(&disk.crash(Crash::Kill), &["/b"]).unwrap();
    assert!(restarted.partition(&key(0)).is_some() && restarted.absent().is_empty());
}

fn copy_all(copy: &LogMove) -> Option<()> {
    while copy.copy(6_000).ok()? > 0 {}
    Some(())
}

/// Moves a log while it is written to. Returns `None` when the disk stops.
fn move_log(dirs: &LogDirs, source: &Arc<PartitionLog>, to: usize, acknowledged: &mut i64) -> Option<()> {
    dirs.request_moves(&[(key(0), to)]).ok()?;
    let copy = dirs.begin_move(key(0)).ok()?;
    copy_all(&copy)?;
    write(source, acknowledged)?;
    assert_ne!(dirs.commit_move(&copy), Ok(true), "the copy is behind");
    copy_all(&copy)?;
    dirs.commit_move(&copy).ok()?.then_some(())?;
    copy.hand_over();
    write(copy.future(), acknowledged)?;
    dirs.finish_move(&copy);
    dirs.managers().iter().try_for_each(|manager| manager.checkpoint().ok())
}

/// Checks that one directory has the log, with every acknowledged record. Returns that directory.
fn check(dirs: &LogDirs, acknowledged: i64) -> usize {
    let copies: Vec<_> = dirs.managers().iter().filter_map(|manager| manager.partition(&key(0))).collect();
    let [log] = copies.as_slice() else { panic!("{copies:?}") };
    assert_eq!((dirs.partitions().len(), dirs.absence(&key(0)), log.offline()), (1, None, None));
    assert!(
        log.log_start_offset() == 1 && log.log_end_offset() >= acknowledged,
        "{log:?} lacks {acknowledged}"
    );
    let expected =
        |offset: i64| batch(1, if offset % 2 == 0 { 50 } else { 5_000 }, offset as u64).slice(16..);
    let found: Vec<Bytes> = read_all(log, 1 << 20).iter().map(|batch| batch.slice(16..)).collect();
    assert!(found == (1..log.log_end_offset()).map(expected).collect::<Vec<_>>(), "{log:?} differs");
    dirs.dir_of(log).unwrap().0
}

/// Interrupts a move with `fault`. If that came too late, returns how often the move changed and used the disk.
fn interrupted_move(seed: u64, fault: impl Fn(&SimulatedDisk)) -> Option<(u64, u64)> {
    let (disk, from) = (new_disk(seed), (seed % 2) as usize);
    let dirs = try_open(&disk, &["/b"]).unwrap();
    let (source, mut acknowledged) = (create(&dirs, 0, place(from)), 0);
    write(&source, &mut acknowledged).unwrap();
    source.delete_records(1).unwrap();
    write(&source, &mut acknowledged).unwrap();
    fault(&disk);
    let before = (disk.operations(), disk.uses());
    let is_moved = move_log(&dirs, &source, 1 - from, &mut acknowledged).is_some();
    let steps = (disk.operations() - before.0, disk.uses() - before.1);
    if !is_moved {
        // Whatever the source still acknowledges must survive.
        let in_use = dirs.partitions().pop().unwrap();
        write(&in_use, &mut acknowledged);
    }
    let (cut, killed) = (disk.copy(Crash::PowerLoss), disk.crash(Crash::KillUnflushed));
    drop(dirs);
    let home = check(&try_open(&cut, &["/b"]).unwrap(), acknowledged);
    assert!(!is_moved || home != from);
    // What recovery deletes after a kill must not be needed after a power loss.
    let recovered = try_open(&killed, &["/b"]).unwrap();
    let home = check(&recovered, acknowledged);
    recovered.managers().iter().for_each(|manager| manager.checkpoint().unwrap());
    let cut = killed.crash(Crash::PowerLoss);
    drop(recovered);
    assert_eq!(check(&try_open(&cut, &["/b"]).unwrap(), acknowledged), home);
    is_moved.then_some(steps)
}

#[test]
fn a_crash_at_any_step_of_a_move_leaves_one_complete_copy() {
    let (steps, _) = interrupted_move(0, |_| {}).unwrap();
    let is_stopped = |seed| interrupted_move(seed, |disk| disk.stop_after(seed / 2)).is_none();
    let stopped = sum_of_seeds(0..2 * steps, |seed| is_stopped(seed).into());
    assert!(stopped > steps / 2, "{stopped} moves of {steps} steps were stopped");
}

#[test]
fn an_io_error_at_any_step_of_a_move_leaves_one_complete_copy() {
    let (_, steps) = interrupted_move(0, |_| {}).unwrap();
    let has_failed = |seed| interrupted_move(seed, |disk| disk.fail_after(seed)).is_none();
    let failed = sum_of_seeds(0..steps, |seed| has_failed(seed).into());
    assert!(failed > 0, "no error in {steps} steps stopped a move");
}

#[test]
fn new_logs_are_spread_over_the_directories_that_are_not_cordoned() {
    let dirs = try_open(&new_disk(1), &["/b", "/c"]).unwrap();
    let home = |partition, choice| dirs.dir_of(&create(&dirs, partition, choice)).unwrap().0;
    assert_eq!([0, 1, 2].map(|partition| home(partition, DirChoice::default())), [0, 1, 2]);
    let not_first = DirChoice { preferred: Some(0), cordoned: &[0] };
    assert_eq!([3, 4, 5].map(|partition| home(partition, not_first)), [1, 2, 1]);
    assert_eq!((home(6, place(1)), home(0, place(1))), (1, 0));
}

#[test]
fn directories_are_recognised_by_id_and_a_missing_one_is_never_replaced() {
    let disk = new_disk(2);
    let rename = |from: &str, to: &str| disk.rename(Path::new(from), Path::new(to)).unwrap();
    let dirs = try_open(&disk, &["/b"]).unwrap();
    let mut acknowledged = 0;
    write(&create(&dirs, 0, place(1)), &mut acknowledged).unwrap();
    dirs.close().unwrap();
    assert!(matches!(try_open(&disk, &["/c"]), Err(DirError::Removed { replicas: 1, .. })));

    rename("/b", "/d");
    let dirs = try_open(&disk, &["/b"]).unwrap();
    assert_eq!((dirs.absence(&key(0)), dirs.absent()), (Some(Absence::Offline), vec![key(0)]));
    assert!(dirs.create_partition(key(0), Arc::default(), DirChoice::default()).is_err());
    assert_eq!(dirs.dir_of(&create(&dirs, 1, place(1))).unwrap().0, 0);
    dirs.close().unwrap();

    let dirs = try_open(&disk, &["/c", "/d"]).unwrap();
    let log = create(&dirs, 0, DirChoice::default());
    assert_eq!((dirs.dir_of(&log).unwrap().0, log.log_end_offset()), (2, acknowledged));
    dirs.close().unwrap();

    ["/d/journal", "/d/partitions"].iter().for_each(|path| disk.remove_dir_all(Path::new(path)).unwrap());
    disk.remove(Path::new("/d/checkpoint")).unwrap();
    assert_eq!(try_open(&disk, &["/d"]).unwrap().absence(&key(0)), Some(Absence::Lost));

    disk.remove(Path::new("/a/log-dirs.txt")).unwrap();
    assert!(matches!(try_open(&disk, &["/d"]), Err(DirError::NoTable { .. })));
}

#[test]
fn an_outdated_table_does_not_delete_the_target_of_a_completed_move() {
    let disk = new_disk(4);
    let dirs = try_open(&disk, &["/b"]).unwrap();
    write(&create(&dirs, 0, place(0)), &mut 0).unwrap();
    dirs.request_moves(&[(key(0), 1)]).unwrap();
    let table = Path::new("/a/log-dirs.txt");
    let outdated = chronik_log::disk::read_file(&disk, table, 1 << 20).unwrap();
    let copy = dirs.begin_move(key(0)).unwrap();
    copy_all(&copy).unwrap();
    assert_eq!(dirs.commit_move(&copy), Ok(true));
    write(copy.future(), &mut 0).unwrap();
    dirs.close().unwrap();
    chronik_log::disk::replace_file(&disk, table, &outdated, true).unwrap();
    assert!(matches!(try_open(&disk, &["/b"]), Err(DirError::Conflict { .. })));
}

#[test]
fn a_lost_identity_is_restored_as_the_error_says() {
    let disk = new_disk(5);
    let dirs = try_open(&disk, &["/b"]).unwrap();
    write(&create(&dirs, 0, place(1)), &mut 0).unwrap();
    dirs.close().unwrap();
    let identity = Path::new("/b/directory.txt");
    disk.remove(identity).unwrap();
    let state = format!("{:?}", try_open(&disk, &["/b"]).unwrap().all()[1].state());
    let lines: Vec<&str> = state.split('`').skip(1).step_by(2).collect();
    chronik_log::disk::replace_file(&disk, identity, lines.join("\n").as_bytes(), true).unwrap();
    assert_eq!(try_open(&disk, &["/b"]).unwrap().partitions()[0].log_end_offset(), 2);
}

#[test]
fn the_source_of_a_committed_move_is_not_used_while_the_target_is_offline() {
    let disk = new_disk(3);
    let dirs = try_open(&disk, &["/b"]).unwrap();
    write(&create(&dirs, 0, place(0)), &mut 0).unwrap();
    dirs.request_moves(&[(key(0), 1)]).unwrap();
    let copy = dirs.begin_move(key(0)).unwrap();
    copy_all(&copy).unwrap();
    assert_eq!(dirs.commit_move(&copy), Ok(true));
    dirs.close().unwrap();
    disk.rename(Path::new("/b"), Path::new("/d")).unwrap();
    let dirs = try_open(&disk, &["/b"]).unwrap();
    assert_eq!((dirs.absence(&key(0)), dirs.partitions().len()), (Some(Absence::Offline), 0));
}

#[test]
fn a_moved_log_keeps_the_epochs_that_have_no_batches() {
    let dirs = try_open(&new_disk(6), &["/b"]).unwrap();
    let source = create(&dirs, 0, place(0));
    write(&source, &mut 0).unwrap();
    source.begin_epoch(3);
    dirs.request_moves(&[(key(0), 1)]).unwrap();
    let copy = dirs.begin_move(key(0)).unwrap();
    copy_all(&copy).unwrap();
    assert_eq!(dirs.commit_move(&copy), Ok(true));
    copy.hand_over();
    assert_eq!(copy.future().end_offset_for_epoch(4), Some((3, 2)));
}

#[test]
fn new_logs_are_appended_to_the_table_in_a_form_that_earlier_releases_read() {
    let disk = new_disk(7);
    let table = || chronik_log::disk::read_file(&disk, Path::new("/a/log-dirs.txt"), 1 << 20).unwrap();
    let dirs = try_open(&disk, &["/b"]).unwrap();
    create(&dirs, 0, place(1));
    let before = table();
    for partition in i32::MAX - 20..i32::MAX {
        dirs.create_partition(key(partition), Arc::default(), place(1)).unwrap();
    }
    dirs.persist_new().unwrap();
    let after = table();
    assert!(after.starts_with(&before));
    for length in (before.len()..=after.len()).step_by(512) {
        let (body, crc) = str::from_utf8(&after[..length]).unwrap().rsplit_once("crc ").unwrap();
        assert_eq!(crc.trim_end(), format!("{:08x}", crc32c::crc32c(body.as_bytes())));
        assert!(
            body.lines()
                .all(|line| ["#", "directory ", "replica "].iter().any(|kind| line.starts_with(kind)))
        );
    }
    assert_eq!(try_open(&disk.copy(Crash::PowerLoss), &["/b"]).unwrap().partitions().len(), 21);
    dirs.close().unwrap();
    for torn in [&b"replica"[..], &[0; 1024]] {
        let bytes = [&after[..], torn].concat();
        chronik_log::disk::replace_file(&disk, Path::new("/a/log-dirs.txt"), &bytes, true).unwrap();
        assert_eq!(try_open(&disk, &["/b"]).unwrap().partitions().len(), 21);
        assert_eq!(table(), after);
    }
}

#[test]
fn a_power_loss_keeps_every_log_whose_placement_was_persisted() {
    sum_of_seeds(0..60, |seed| {
        let disk = new_disk(seed);
        let dirs = try_open(&disk, &["/b"]).unwrap();
        create(&dirs, 0, place(1));
        // The table lists this copy as stale for a while.
        dirs.delete_partition(&key(0));
        create(&dirs, 100, place(1));
        disk.stop_after(seed / 2);
        let persists = |topic: &i32| {
            (0..10).all(|at| dirs.create_partition(key(topic * 10 + at), Arc::default(), place(1)).is_ok())
                && dirs.persist_new().is_ok()
        };
        let persisted = (0..5).take_while(persists).count() as i32 * 10;
        let recovered = try_open(&disk.crash(Crash::PowerLoss), &["/b"]).unwrap();
        let keys: Vec<_> = recovered.partitions().iter().map(|log| log.key()).collect();
        assert!((0..persisted).all(|partition| keys.contains(&key(partition))), "{keys:?}");
        1
    });
}

#[test]
fn files_without_a_log_are_kept_until_their_partition_is_deleted() {
    let disk = new_disk(1);
    try_open(&disk, &[]).unwrap().close().unwrap();
    let paths = [0, 1, 2].map(|partition| PathBuf::from(format!("/a/partitions/{}", key(partition))));
    paths.iter().for_each(|path| disk.create_dir_all(path).unwrap());
    let dirs = try_open(&disk, &[]).unwrap();
    write(&create(&dirs, 2, place(0)), &mut 0).unwrap();
    dirs.delete_orphans(&|key| key.partition > 0);
    dirs.close().unwrap();
    assert_eq!(paths.map(|path| disk.exists(&path).unwrap()), [true, false, true]);
}
