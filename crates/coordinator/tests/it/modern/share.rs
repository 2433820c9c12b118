//! Share groups (KIP-932): membership, stored state and the delivery rules.

use chronik_coordinator::share_partition::AcknowledgeType::{Accept, Reject, Release, Renew};
use chronik_coordinator::share_partition::*;
use chronik_protocol::messages::share_group_heartbeat::ShareGroupHeartbeatRequest;
use chronik_protocol::messages::share_group_records::{ShareStateCall, ShareStateValue};

use super::*;

const RULES: DeliveryRules = DeliveryRules {
    lock_duration_ms: 1_000,
    delivery_limit: 3,
    max_locks: 100,
    has_dead_letters: false,
    has_pages: false,
    backoff: RedeliveryBackoff { initial_ms: 0, multiplier: 1.0, max_ms: 0, jitter: 0.0 },
};
const PAGED: DeliveryRules = DeliveryRules { has_pages: true, ..RULES };

fn starting_at(rules: DeliveryRules, end: i64) -> SharePartition {
    SharePartition::new(rules, end, ShareStateValue::default(), &[])
}

/// Loads the first write of a partition.
fn reloaded(rules: DeliveryRules, mut partition: SharePartition) -> SharePartition {
    let (state, mut pages) = partition.next_write();
    pages.retain(|page| !page.ranges.is_empty());
    SharePartition::new(rules, state.end_offset, state, &pages)
}

/// Acquires from a log of 200 records in batches of 10. Returns the first and last offsets and the delivery counts.
fn acquire(
    partition: &mut SharePartition,
    member: &str,
    wanted: i64,
    is_strict: bool,
) -> Vec<(i64, i64, i16)> {
    let mut acquisition = RecordAcquisition::new(member.into(), wanted, is_strict, 0);
    partition.activate_due(&acquisition);
    while let Some(offset) = partition.next_offset(&acquisition).filter(|offset| *offset < 200) {
        partition.offer(&mut acquisition, offset / 10 * 10, offset / 10 * 10 + 9);
    }
    acquisition.finish_partition().iter().map(|range| (range.first, range.last, range.deliveries)).collect()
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
    let mut partition = starting_at(RULES, 0);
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
    let mut partition = starting_at(RULES, 0);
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
    let mut partition = starting_at(DeliveryRules { has_dead_letters: true, ..RULES }, 198);
    for expected in [(198, 199, 1), (198, 199, 2), (198, 198, 3), (199, 199, 3)] {
        assert_eq!(acquire(&mut partition, "a", 10, false), [expected]);
        partition.release_all("a");
    }
    assert_eq!(acquire(&mut partition, "a", 10, false), []);
    let mut partition = reloaded(RULES, partition);
    let letters = (DeliveryRange { first: 198, last: 199, deliveries: 3 }, DeadLetterCause::DeliveryLimit);
    assert_eq!(partition.next_dead_letters(), Some(letters));
    partition.complete_dead_letters(letters.0, letters.1, true);
    assert_eq!((partition.start_offset(), partition.totals().dead_lettered), (200, 2));
}

#[test]
fn a_late_revert_keeps_the_records_of_the_members_next_fetch() {
    let mut partition = starting_at(RULES, 0);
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
    let mut partition = starting_at(RULES, 0);
    acquire(&mut partition, "a", 20, true);
    partition.release_all("a");
    let mut acquisition = RecordAcquisition::new("a".into(), 50, true, 0);
    assert!(partition.offer(&mut acquisition, 12, 13) && partition.offer(&mut acquisition, 5_000, 5_001));
    let (ShareStateValue { end_offset: end, pending, totals, .. }, _) = partition.next_write();
    assert_eq!(totals.compacted, 18);
    let pending: Vec<_> = pending.iter().map(|range| (range.first_offset, range.last_offset)).collect();
    assert_eq!((end, pending), (5_002, vec![(12, 13), (5_000, 5_001)]));
}

/// Pull request 21051.
#[test]
fn acquired_ranges_do_not_overlap_after_a_reload() {
    let mut partition = starting_at(RULES, 0);
    acquire(&mut partition, "a", 25, true);
    acknowledge(&mut partition, "a", &[(3, 12, Accept), (13, 14, Release), (18, 21, Reject)]).unwrap();
    let mut partition = reloaded(RULES, partition);
    assert_eq!(acquire(&mut partition, "b", 4, true), [(0, 2, 1), (13, 13, 2)]);
    assert_eq!(acquire(&mut partition, "c", 9, false), [(14, 14, 2), (15, 17, 1), (22, 29, 1)]);
}

#[test]
fn each_redelivery_halves_the_response_across_partitions() {
    let mut partitions = [0; 4].map(|end| starting_at(DeliveryRules { delivery_limit: 5, ..RULES }, end));
    let sizes = [0; 5].map(|now_ms| {
        let mut acquisition = RecordAcquisition::new("a".into(), 500, false, now_ms);
        let acquired = partitions.each_mut().map(|partition| {
            partition.offer(&mut acquisition, 0, 99);
            acquisition.finish_partition()
        });
        for (partition, acquired) in partitions.iter_mut().zip(acquired) {
            partition.note_response(&acquired, acquisition.count);
            partition.release_all("a");
        }
        acquisition.count
    });
    assert_eq!(sizes, [400, 200, 100, 50, 1]);
}

#[test]
fn the_write_of_an_acknowledgement_is_small_with_any_number_in_flight() {
    let mut partition = starting_at(PAGED, 0);
    partition.offer(&mut RecordAcquisition::new("a".into(), 500, false, 0), 0, 1_999);
    for offset in (0..2_000).map(|step| step * 761 % 2_000) {
        acknowledge(&mut partition, "a", &[(offset, offset, Accept)]).unwrap();
        let (state, pages) = partition.next_write();
        assert!(
            state.pending.is_empty() && pages.len() <= 2 && pages.iter().all(|page| page.ranges.len() < 200)
        );
    }
    assert_eq!(partition.start_offset(), 2_000);
}

#[test]
fn the_backoff_grows_to_its_maximum_and_keeps_its_jitter_there() {
    let backoff = RedeliveryBackoff { initial_ms: 100, multiplier: 3.0, max_ms: 900, jitter: 0.5 };
    let bounds =
        [1, 2, 3, 25].map(|deliveries| [0.0, 1.0].map(|random| backoff.delay_ms(deliveries, random)));
    assert_eq!(bounds, [[100, 150], [300, 450], [600, 900], [600, 900]]);
}

#[test]
fn delayed_records_take_no_locks_and_are_counted_if_retention_takes_them() {
    let mut partition = starting_at(PAGED, 0);
    partition.admit(199, (0..200).map(|offset| (offset, (offset < 199).then_some(1_000 - offset / 100))));
    assert_eq!(acquire(&mut partition, "a", 500, true), [(199, 199, 1)]);
    let mut partition = reloaded(PAGED, partition);
    for (wall_ms, expected) in [(998, (199, 199, 1)), (999, (100, 198, 1))] {
        partition.wall_ms = wall_ms;
        assert_eq!(acquire(&mut partition, "a", 500, true), [expected]);
    }
    partition.delete_before(205);
    assert_eq!(partition.counts(), IncompleteCounts { in_flight: 100, ..Default::default() });
    assert_eq!((partition.totals().deleted, partition.totals().invalid_due), (105, 1));
}

#[test]
fn an_earlier_state_moves_into_pages_and_lost_pages_lose_no_record() {
    let mut partition = starting_at(RULES, 0);
    acquire(&mut partition, "a", 9, true);
    acknowledge(&mut partition, "a", &[(0, 2, Accept), (5, 6, Accept)]).unwrap();
    let (state, pages) = reloaded(PAGED, partition).next_write();
    assert_eq!(
        acquire(&mut SharePartition::new(PAGED, 9, state.clone(), &pages), "a", 4, true),
        [(3, 4, 1), (7, 8, 1)]
    );
    assert_eq!(acquire(&mut SharePartition::new(PAGED, 9, state, &[]), "a", 4, true), [(3, 6, 1)]);
}

#[test]
fn a_delivery_that_a_new_leader_interrupts_does_not_count() {
    for rules in [RULES, PAGED] {
        let mut partition = starting_at(rules, 199);
        acquire(&mut partition, "a", 1, true);
        partition.release_all("a");
        assert_eq!(acquire(&mut partition, "a", 1, true), [(199, 199, 2)]);
        assert_eq!(acquire(&mut reloaded(rules, partition), "b", 1, true), [(199, 199, 2)]);
    }
}

#[test]
fn a_redelivery_is_written_although_the_stored_state_stays_the_same() {
    let mut partition = starting_at(PAGED, 199);
    acquire(&mut partition, "a", 1, true);
    partition.release_all("a");
    let sequence = partition.next_write().0.sequence;
    acquire(&mut partition, "a", 1, true);
    assert_eq!([0; 2].map(|_| partition.next_write().0.sequence), [sequence + 1; 2]);
}

#[test]
fn suspended_records_take_no_locks_and_keep_their_delivery_counts() {
    let mut partition = starting_at(PAGED, 0);
    acquire(&mut partition, "a", 100, true);
    acknowledge(&mut partition, "a", &[(1, 99, Release)]).unwrap();
    partition.suspend_below(90);
    assert_eq!(acquire(&mut partition, "b", 20, true), [(90, 99, 2), (100, 109, 1)]);
    partition.release_all("a");
    assert_eq!(acquire(&mut partition, "b", 79, true), [(110, 188, 1)]);
    assert_eq!((Vec::from_iter(partition.suspended()), partition.counts().ready), (vec![(0, 89)], 90));
    acknowledge(&mut partition, "b", &[(90, 188, Accept)]).unwrap();
    partition.resume_from(85);
    assert_eq!(acquire(&mut partition, "b", 6, true), [(85, 89, 2), (189, 189, 1)]);
    partition.resume_from(0);
    assert_eq!(acquire(&mut partition, "b", 85, true), [(0, 84, 2)]);
}

#[test]
fn known_gaps_are_neither_ready_nor_dropped() {
    let mut partition = starting_at(PAGED, 2);
    let gaps = &mut partition.unread_gaps;
    assert_eq!(gaps.next_offset(2, true), Some(2));
    // The second read is that of a concurrent report.
    for _ in 0..2 {
        gaps.add(2..10, true, [0..3, 4..6].into_iter());
    }
    gaps.add(10..14, true, std::iter::once(11..14));
    assert_eq!([2..20, 7..12, 8..8].map(|offsets| gaps.records_in(offsets)), [12, 1, 0]);
    partition.delete_before(12);
    assert_eq!(partition.totals().deleted, 4);
    assert_eq!([true, false].map(|level| partition.unread_gaps.next_offset(12, level)), [Some(14), Some(12)]);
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
    let call = ShareStateCall {
        group_id: GROUP.into(),
        topic_id: T,
        partition,
        is_open,
        state: state.clone(),
        ..Default::default()
    };
    group.execute(ModernOperation::ShareState(call)).map(|response| match response {
        ModernResponse::ShareState(opened) if is_open => opened.state,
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
