//! Share groups (KIP-932): membership, stored state and the delivery rules.

use chronik_coordinator::share_partition::AcknowledgeType::{Accept, Reject, Release, Renew};
use chronik_coordinator::share_partition::*;
use chronik_protocol::messages::share_group_heartbeat::ShareGroupHeartbeatRequest;
use chronik_protocol::messages::share_group_records::{ShareStateCall, ShareStateValue};

use super::*;

const RULES: DeliveryRules =
    DeliveryRules { lock_duration_ms: 1_000, delivery_limit: 3, max_locks: 100, has_dead_letters: false };

/// Acquires from a log of 200 records in batches of 10. Returns the first and last offsets and the delivery counts.
fn acquire(
    partition: &mut SharePartition,
    member: &str,
    wanted: i64,
    is_strict: bool,
) -> Vec<(i64, i64, i16)> {
    let mut acquisition = RecordAcquisition::new(member.into(), wanted, is_strict, 0);
    while let Some(offset) = partition.next_offset(&acquisition).filter(|offset| *offset < 200) {
        partition.offer(&mut acquisition, offset / 10 * 10, offset / 10 * 10 + 9);
    }
    acquisition.acquired.iter().map(|range| (range.first, range.last, range.deliveries)).collect()
}

fn acknowledge(
    partition: &mut SharePartition,
    member: &str,
    ranges: &[(i64, i64, AcknowledgeType)],
) -> Result<(), ErrorCode> {
    let ranges: Vec<_> =
        ranges.iter().map(|&(first, last, action)| RangeAcknowledgement { first, last, action }).collect();
    partition.acknowledge(member, &ranges, 500).map_err(|error| error.code)
}

#[test]
fn only_the_strict_mode_splits_batches() {
    let mut partition = SharePartition::new(RULES, 0, &[]);
    assert_eq!(acquire(&mut partition, "a", 15, true), [(0, 14, 1)]);
    assert_eq!(acquire(&mut partition, "b", 7, false), [(15, 29, 1)]);
    assert_eq!(acquire(&mut partition, "c", 500, true), [(30, 99, 1)], "the lock limit");
    assert_eq!(acquire(&mut partition, "c", 500, false), []);
    // One slow record does not stop the others.
    acknowledge(&mut partition, "c", &[(30, 99, Accept)]).unwrap();
    assert_eq!(acquire(&mut partition, "c", 500, true), [(100, 169, 1)]);
}

#[test]
fn acknowledgements_apply_together_and_only_for_the_holder() {
    let mut partition = SharePartition::new(RULES, 0, &[]);
    acquire(&mut partition, "a", 5, true);
    acquire(&mut partition, "b", 5, true);
    assert_eq!(
        acknowledge(&mut partition, "a", &[(0, 1, Release), (4, 5, Accept)]),
        Err(ErrorCode::InvalidRecordState)
    );
    assert_eq!(acknowledge(&mut partition, "b", &[(9, 10, Accept)]), Err(ErrorCode::InvalidRequest));
    acknowledge(&mut partition, "a", &[(0, 0, Renew), (1, 1, Accept), (2, 2, Release), (3, 3, Reject)])
        .unwrap();
    assert_eq!(acknowledge(&mut partition, "a", &[(1, 1, Release)]), Err(ErrorCode::InvalidRecordState));
    partition.expire_locks(1_000);
    assert_eq!(partition.next_deadline(), Some(1_500));
    assert_eq!(acquire(&mut partition, "c", 8, true), [(2, 2, 2), (4, 9, 2), (10, 10, 1)]);
}

#[test]
fn the_last_delivery_is_made_alone_and_then_the_record_is_a_dead_letter() {
    let mut partition = SharePartition::new(DeliveryRules { has_dead_letters: true, ..RULES }, 198, &[]);
    for expected in [(198, 199, 1), (198, 199, 2), (198, 198, 3), (199, 199, 3)] {
        assert_eq!(acquire(&mut partition, "a", 10, false), [expected]);
        partition.release_all("a");
    }
    assert_eq!(acquire(&mut partition, "a", 10, false), []);
    let (end, pending) = partition.snapshot();
    let mut partition = SharePartition::new(RULES, end, &pending);
    let letters = (DeliveryRange { first: 198, last: 199, deliveries: 3 }, DeadLetterCause::DeliveryLimit);
    assert_eq!(partition.next_dead_letters(), Some(letters));
    partition.complete_dead_letters(198, 199);
    assert_eq!(partition.snapshot(), (200, Vec::new()));
}

#[test]
fn a_late_revert_keeps_the_records_of_the_members_next_fetch() {
    let mut partition = SharePartition::new(RULES, 0, &[]);
    assert_eq!(acquire(&mut partition, "a", 5, true), [(0, 4, 1)]);
    // The member opens a new session while its first fetch waits for the coordinator.
    partition.release_all("a");
    assert_eq!(acquire(&mut partition, "a", 5, true), [(0, 4, 2)]);
    partition.revert("a", &[DeliveryRange { first: 0, last: 4, deliveries: 1 }]);
    assert_eq!(acquire(&mut partition, "b", 5, true), [(5, 9, 1)]);
    partition.revert("a", &[DeliveryRange { first: 0, last: 4, deliveries: 2 }]);
    assert_eq!(acquire(&mut partition, "b", 5, true), [(0, 4, 2)]);
}

#[test]
fn offsets_that_compaction_removed_are_complete() {
    let mut partition = SharePartition::new(RULES, 0, &[]);
    acquire(&mut partition, "a", 20, true);
    partition.release_all("a");
    let mut acquisition = RecordAcquisition::new("a".into(), 50, true, 0);
    assert!(partition.offer(&mut acquisition, 12, 13) && partition.offer(&mut acquisition, 5_000, 5_001));
    let (end, pending) = partition.snapshot();
    let pending: Vec<_> = pending.iter().map(|range| (range.first_offset, range.last_offset)).collect();
    assert_eq!((end, pending), (5_002, vec![(12, 13), (5_000, 5_001)]));
}

/// Pull request 21051.
#[test]
fn acquired_ranges_do_not_overlap_after_a_reload() {
    let mut partition = SharePartition::new(RULES, 0, &[]);
    acquire(&mut partition, "a", 25, true);
    acknowledge(&mut partition, "a", &[(3, 12, Accept), (13, 14, Release), (18, 21, Reject)]).unwrap();
    let (end, pending) = partition.snapshot();
    let mut partition = SharePartition::new(RULES, end, &pending);
    assert_eq!(acquire(&mut partition, "b", 4, true), [(0, 2, 2), (13, 13, 2)]);
    assert_eq!(acquire(&mut partition, "c", 9, false), [(14, 17, 2), (22, 24, 2), (25, 29, 1)]);
}

fn beat(group: &mut LoggedGroup, member: &str, epoch: i32) -> (i32, Vec<i32>) {
    let request = ShareGroupHeartbeatRequest {
        member_id: member.into(),
        member_epoch: epoch,
        subscribed_topic_names: Some(vec!["t".into()]),
        ..Default::default()
    };
    match group.execute(ModernOperation::ShareHeartbeat(HeartbeatSender::default(), request)) {
        Ok(ModernResponse::ShareHeartbeat(response)) => {
            let topics = response.assignment.into_iter().flat_map(|assignment| assignment.topic_partitions);
            (response.member_epoch, topics.flat_map(|topic| topic.partitions).collect())
        }
        other => panic!("{other:?}"),
    }
}

fn call(
    group: &mut LoggedGroup,
    partition: i32,
    is_open: bool,
    state: ShareStateValue,
) -> Result<ShareStateValue, ErrorCode> {
    let call =
        ShareStateCall { group_id: GROUP.into(), topic_id: T, partition, is_open, state: state.clone() };
    group.execute(ModernOperation::ShareState(call)).map(|response| match response {
        ModernResponse::ShareState(opened) => opened,
        _ => state,
    })
}

fn open(group: &mut LoggedGroup, partition: i32, leader_epoch: i32) -> Result<ShareStateValue, ErrorCode> {
    call(group, partition, true, ShareStateValue { leader_epoch, ..Default::default() })
}

#[test]
fn members_beyond_the_partition_count_share_partitions_evenly() {
    let mut group = LoggedGroup::new(2);
    let members = ["a", "b", "c", "d"];
    let epochs = members.map(|member| beat(&mut group, member, 0).0);
    let mut partitions: Vec<_> =
        members.iter().zip(epochs).map(|(member, epoch)| beat(&mut group, member, epoch).1).collect();
    partitions.sort();
    assert_eq!(partitions, [[0], [0], [1], [1]]);
    assert_eq!(group.beat("e", 0, &[]), Err(ErrorCode::GroupIdNotFound));
}

/// Pull request 22714.
#[test]
fn added_partitions_start_at_their_first_record() {
    let mut group = LoggedGroup::new(1);
    beat(&mut group, "a", 0);
    group.fail_over(true);
    group.set_topic("t", 2);
    let Ok(ModernResponse::ShareOffsets(progress)) = group.execute(ModernOperation::DescribeShareOffsets)
    else {
        panic!()
    };
    assert_eq!(
        Vec::from_iter(progress.iter().map(|one| one.start_offset)),
        [-1, 0],
        "its lag counts at once"
    );
    let ends = [0, 1].map(|partition| open(&mut group, partition, 0).unwrap().end_offset);
    assert_eq!(ends, [-1, 0], "only the first partition follows share.auto.offset.reset");
}

#[test]
fn only_the_last_leader_to_open_the_state_can_write_it() {
    let mut group = LoggedGroup::new(1);
    let write = |group: &mut LoggedGroup, opened: &ShareStateValue, sequence, end_offset| {
        call(group, 0, false, ShareStateValue { sequence, end_offset, ..opened.clone() }).map(drop)
    };
    let first = open(&mut group, 0, 1).unwrap();
    write(&mut group, &first, 2, 20).unwrap();
    write(&mut group, &first, 1, 10).unwrap();
    group.fail_over(true);
    let second = open(&mut group, 0, 2).unwrap();
    assert_eq!(second.end_offset, 20, "a delayed write changes nothing");
    group.fail_over(true);
    assert_eq!(write(&mut group, &first, 3, 30), Err(ErrorCode::FencedStateEpoch));
    assert_eq!(open(&mut group, 0, 1), Err(ErrorCode::FencedLeaderEpoch));

    beat(&mut group, "a", 0);
    let reset = ModernOperation::AlterShareOffsets(vec![(T, 0, 5)]);
    assert_eq!(group.execute(reset.clone()), Err(ErrorCode::NonEmptyGroup));
    beat(&mut group, "a", -1);
    group.execute(reset).unwrap();
    assert_eq!(write(&mut group, &second, 1, 30), Err(ErrorCode::FencedStateEpoch));
    assert_eq!(open(&mut group, 0, 2).unwrap().end_offset, 5);
}
