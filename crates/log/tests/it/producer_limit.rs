//! The count of producer ids on a node, and its limit.

use std::path::Path;
use std::sync::Arc;

use chronik_base::{Clock, ErrorCode};
use chronik_log::{BatchOrigin, LogManager, PartitionLog, PartitionOptions, ProducedBatch};
use chronik_records::BatchHeader;
use chronik_simulated_disk::{Crash, SimulatedDisk};

use crate::common::*;

const DAY: i64 = 86_400_000;

fn open(disk: &SimulatedDisk) -> (Arc<LogManager>, [Arc<PartitionLog>; 2]) {
    let (manager, _, _) = open_on(Arc::new(disk.clone()), Path::new("/data"), small_options());
    let options = topic(PartitionOptions { retention_ms: -1, ..PartitionOptions::default() });
    let logs = [0, 1].map(|n| manager.create_partition(key(n), options.clone()).unwrap());
    (manager, logs)
}

fn produce(log: &Arc<PartitionLog>, producer_id: i64, sequence: i32) -> Result<i64, ErrorCode> {
    let appended = log.append_leader(idempotent(producer_id, 0, sequence, 1), 0, RealClock.wall_ms());
    appended.map(|appended| appended.base_offset).map_err(|error| error.error_code())
}

#[test]
fn at_the_limit_only_new_producers_are_rejected() {
    let (manager, [first, second]) = open(&SimulatedDisk::new(1));
    manager.set_max_producer_ids(3, 100);
    for (log, producer_id) in [(&first, 1), (&first, 2), (&second, 1)] {
        produce(log, producer_id, 0).unwrap();
    }
    assert_eq!(produce(&first, 3, 0), Err(ErrorCode::PolicyViolation));
    assert_eq!(produce(&second, 2, 0), Err(ErrorCode::PolicyViolation));
    assert_eq!((manager.stats().producer_ids, manager.stats().producer_id_rejections), (3, 2));

    assert_eq!(produce(&first, 1, 1), Ok(2));
    assert_eq!(produce(&first, 2, 0), Ok(1), "a duplicate");
    first.append_leader(batch(1, 10, 0), 0, 0).unwrap();
    // Transactions must end, and followers must follow.
    first.append_marker(&marker_of(8, 1, false, 2), 0, 0).unwrap().unwrap();
    let mut replicated = idempotent(9, 0, 0, 1).to_vec();
    replicated[..8].copy_from_slice(&second.log_end_offset().to_be_bytes());
    second.append_follower(replicated.into()).unwrap();
    assert_eq!(manager.stats().producer_ids, 5);

    manager.set_max_producer_ids(6, 100);
    assert_eq!(produce(&first, 3, 0), Ok(5));
}

#[test]
fn the_count_follows_restarts_expiry_and_deletion() {
    let disk = SimulatedDisk::new(1);
    let (manager, logs) = open(&disk);
    for producer_id in 0..100 {
        logs.iter().for_each(|log| assert_eq!(produce(log, producer_id, 0), Ok(producer_id)));
        if producer_id == 50 {
            manager.checkpoint().unwrap();
        }
    }
    manager.kick();
    until("written", || logs.iter().all(|log| log.written_offset() == 100));
    drop((manager, logs));

    let (manager, [first, second]) = open(&disk.crash(Crash::Kill));
    assert_eq!(manager.stats().producer_ids, 200);
    manager.delete_partition(&second.key());
    assert_eq!(manager.stats().producer_ids, 100);
    manager.maintain(RealClock.wall_ms() + 2 * DAY);
    // The last few idle producers stay.
    assert!(first.producers().len() <= 32);
    assert_eq!(manager.stats().producer_ids, first.producers().len() as u64);
    first.reset_to(500).unwrap();
    assert_eq!(manager.stats().producer_ids, 0);
}

/// Sends first batches of the producers `ids` until one is rejected. Returns how many were appended.
fn add_producers(log: &Arc<PartitionLog>, principal: Option<&str>, ids: std::ops::Range<i64>) -> usize {
    let append = |id: &i64| {
        let lookup = || principal.map(Arc::from);
        log.append(
            idempotent(*id, 0, 0, 1),
            BatchOrigin::Producer(ProducedBatch {
                leader_epoch: 0,
                now_ms: RealClock.wall_ms(),
                guard: None,
                principal: &lookup,
            }),
        )
        .is_ok()
    };
    ids.take_while(append).count()
}

#[test]
fn a_principal_leaves_producer_ids_for_others_until_its_own_expire_or_are_deleted() {
    let (manager, [first, second]) = open(&SimulatedDisk::new(1));
    manager.set_max_producer_ids(200, 50);
    assert_eq!(add_producers(&first, Some("alice"), 0..60), 60);
    assert_eq!(add_producers(&second, Some("alice"), 0..200), 40);
    assert_eq!(add_producers(&second, Some("bob"), 200..400), 50);
    assert_eq!(add_producers(&second, None, 400..600), 50);
    assert_eq!(manager.stats().producer_id_rejections, 3);
    let unused = || panic!("a known producer needs no principal");
    first
        .append(
            idempotent(0, 0, 1, 1),
            BatchOrigin::Producer(ProducedBatch {
                leader_epoch: 0,
                now_ms: RealClock.wall_ms(),
                guard: None,
                principal: &unused,
            }),
        )
        .unwrap();

    manager.delete_partition(&second.key());
    assert_eq!(add_producers(&first, Some("alice"), 600..800), 40);
    manager.maintain(RealClock.wall_ms() + 2 * DAY);
    // The last few idle producers stay.
    let kept = first.producers().len();
    assert!(kept <= 32);
    assert_eq!(add_producers(&first, Some("alice"), 800..1_000), 100 - kept);
}

#[test]
fn producer_ids_without_an_owner_lock_no_principal_out() {
    for (is_replicated, restarts) in [(true, false), (false, false), (true, true)] {
        let disk = SimulatedDisk::new(1);
        let (mut manager, [mut led, other]) = open(&disk);
        for id in 0..300 {
            if is_replicated {
                let batch =
                    [&other.log_end_offset().to_be_bytes()[..], &idempotent(id, 0, 0, 1)[8..]].concat();
                other.append_follower(batch.into()).unwrap();
            } else {
                other.append_marker(&marker_of(id, 0, false, 1), 0, RealClock.wall_ms()).unwrap();
            }
        }
        if restarts {
            manager.close().unwrap();
            (manager, [led, _]) = open(&disk);
        }
        manager.set_max_producer_ids(200, 50);
        assert_eq!(manager.stats().producer_ids, 300);
        assert_eq!(add_producers(&led, Some("alice"), 0..200), 50);
        assert_eq!(add_producers(&led, Some("bob"), 200..400), 38);
        assert_eq!(add_producers(&led, None, 400..600), 0);
        manager.set_max_producer_ids(200, 100);
        assert_eq!(add_producers(&led, Some("carol"), 600..800), 0);
    }
}

#[test]
fn a_forwarded_producer_counts_for_its_principal_and_leaves_room_for_the_mirror() {
    let (manager, [log, _]) = open(&SimulatedDisk::new(1));
    manager.set_max_producer_ids(200, 50);
    let mirror = |id: &i64, forwarded_by: Option<&str>| {
        let (batch, now_ms, end) = (idempotent(*id, 0, 0, 1), RealClock.wall_ms(), log.log_end_offset());
        let header = BatchHeader::parse(&batch).unwrap().with_position(end, 0);
        forwarded_by.is_none_or(|name| log.check_forwarded(&header, now_ms, &|| Some(name.into())).is_ok())
            && log.append(batch.clone(), BatchOrigin::Link { header: &header, log_end: end, now_ms }).is_ok()
    };
    assert_eq!((0..200).take_while(|id| mirror(id, Some("alice"))).count(), 100);
    assert_eq!((200..400).take_while(|id| mirror(id, None)).count(), 50);
    assert_eq!((400..600).take_while(|id| mirror(id, Some("bob"))).count(), 25);
}
