//! Consumer groups (KIP-848).

use super::*;
use crate::harness::{commit, fetch};

/// Returns a stable group in epoch 3, in which `a` has had partition 0 since epoch 2, and `b` has partition 1.
fn two_members() -> LoggedGroup {
    let mut group = LoggedGroup::new(2);
    assert_eq!(group.beat("a", 0, &[]), assigned(2, &[0, 1]));
    assert_eq!(group.beat("b", 0, &[]), assigned(3, &[]));
    assert_eq!(group.beat("a", 2, &[0, 1]), assigned(2, &[0]));
    assert_eq!(group.beat("b", 3, &[]), assigned(3, &[]), "a has not given up the partition");
    assert_eq!(group.harness.state(), Some(GroupState::Reconciling));
    assert_eq!(group.beat("a", 2, &[0]), assigned(3, &[0]));
    assert_eq!(group.beat("b", 3, &[]), assigned(3, &[1]));
    assert_eq!(group.harness.state(), Some(GroupState::Stable));
    group
}

fn commit_of(member: &str, epoch: i32, partition: i32) -> OffsetCommitRequest {
    let mut request = OffsetCommitRequest { api_version: 9, ..commit(member, epoch, 5) };
    (request.topics[0].topic_id, request.topics[0].partitions[0].partition) = (T, partition);
    request
}

fn commit_error(group: &mut LoggedGroup, request: GroupRequest) -> ErrorCode {
    match group.send(request) {
        Some(GroupResponse::OffsetCommit(response)) => response.topics[0].partitions[0].1,
        other => panic!("{other:?}"),
    }
}

/// Pull request 21305.
#[test]
fn a_fenced_member_rejoins_with_epoch_0() {
    let mut group = two_members();
    assert_eq!(group.beat("a", 4, &[0]), Err(ErrorCode::FencedMemberEpoch));
    assert_eq!(group.beat("a", 0, &[]), assigned(3, &[0]));
    let with_instance =
        |epoch| ConsumerGroupHeartbeatRequest { instance_id: Some("i".into()), ..full("c", epoch, &[]) };
    assert_eq!(group.heartbeat(with_instance(0)), assigned(4, &[]));
    assert_eq!(group.heartbeat(with_instance(9)), Err(ErrorCode::FencedMemberEpoch));
    assert_eq!(group.heartbeat(with_instance(0)), assigned(4, &[]));
}

#[test]
fn the_previous_epoch_is_accepted_after_a_lost_response() {
    let mut group = two_members();
    assert_eq!(group.beat("a", 2, &[0]), assigned(3, &[0]));
    assert_eq!(group.beat("a", 2, &[0, 1]), Err(ErrorCode::FencedMemberEpoch));
    assert_eq!(group.beat("a", 1, &[0]), Err(ErrorCode::FencedMemberEpoch));
}

/// Pull request 21692.
#[test]
fn a_valid_commit_during_a_rebalance_is_accepted() {
    let mut group = two_members();
    for is_reloaded in [false, true] {
        for (member, epoch, partition, expected) in [
            ("a", 3, 0, ErrorCode::None),
            ("a", 2, 0, ErrorCode::None),
            ("a", 1, 0, ErrorCode::StaleMemberEpoch),
            ("a", 4, 0, ErrorCode::StaleMemberEpoch),
            ("a", 2, 1, ErrorCode::StaleMemberEpoch),
            ("b", 2, 1, ErrorCode::StaleMemberEpoch),
            ("c", 3, 0, ErrorCode::UnknownMemberId),
            ("", -1, 0, ErrorCode::UnknownMemberId),
        ] {
            let request = GroupRequest::OffsetCommit(commit_of(member, epoch, partition));
            assert_eq!(
                commit_error(&mut group, request),
                expected,
                "{member} {epoch} {partition} {is_reloaded}"
            );
        }
        group.fail_over(true);
    }
}

/// Pull request 21107.
#[test]
fn a_partition_has_one_owner_when_a_member_unsubscribes_and_subscribes_again() {
    let mut group = LoggedGroup::new(1);
    let unsubscribed = |owned| ConsumerGroupHeartbeatRequest {
        subscribed_topic_names: Some(Vec::new()),
        ..full("a", 2, owned)
    };
    assert_eq!(group.beat("a", 0, &[]), assigned(2, &[0]));
    assert_eq!(group.heartbeat(unsubscribed(&[0])), assigned(2, &[]));
    assert_eq!(group.beat("b", 0, &[]), assigned(4, &[]));
    assert_eq!(group.beat("a", 2, &[0]), assigned(2, &[]));
    assert_eq!(group.beat("b", 4, &[]), assigned(5, &[]));
    assert_eq!(group.beat("a", 2, &[]), assigned(5, &[]));
    assert_eq!(group.beat("b", 5, &[]), assigned(5, &[0]));
}

/// Pull requests 20907 and 21641: compaction can drop the record in which a member gave up a partition, and the one that
/// created the group.
#[test]
fn a_compacted_log_loads_to_the_same_group() {
    let mut group = two_members();
    assert_eq!(group.beat("c", 0, &[]), assigned(4, &[]));
    assert_eq!(group.beat("b", -1, &[]), Ok((-1, None)));
    assert_eq!(group.beat("c", 4, &[]), assigned(5, &[1]));
    assert_eq!(group.beat("a", 3, &[0]), assigned(5, &[0]));
    let described = group.execute(ModernOperation::DescribeConsumer).unwrap();
    for is_compacted in [false, true] {
        group.fail_over(is_compacted);
        assert_eq!(group.execute(ModernOperation::DescribeConsumer).unwrap(), described);
    }
    group.beat("a", -1, &[]).unwrap();
    group.beat("c", -1, &[]).unwrap();
    group.send(GroupRequest::DeleteGroups(DeleteGroupsRequest { groups: vec![GROUP.into()] }));
    for is_compacted in [false, true] {
        group.fail_over(is_compacted);
        assert_eq!(group.harness.state(), None);
    }
}

/// Pull request 19496.
#[test]
fn expiry_keeps_a_group_whose_offsets_are_in_an_open_transaction() {
    let mut group = LoggedGroup::new(1);
    group.beat("a", 0, &[]).unwrap();
    let transaction = TransactionalWrite { producer_id: 7, producer_epoch: 0, guard: None };
    let request =
        GroupRequest::TxnOffsetCommit(TxnOffsetCommitRequest { commit: commit_of("a", 2, 0), transaction });
    assert_eq!(commit_error(&mut group, request), ErrorCode::None);
    group.beat("a", -1, &[]).unwrap();
    group.pass(600_000);
    group.harness.handle(Event::TransactionEnded { producer_id: 7, next_epoch: 1, is_committed: true });
    assert_eq!((group.harness.state(), fetch(&mut group.harness)), (Some(GroupState::Empty), 5));
    group.pass(7 * 24 * 3_600_000);
    assert_eq!(group.harness.state(), None);
}

#[test]
fn members_that_are_silent_or_do_not_revoke_are_removed() {
    let mut group = LoggedGroup::new(2);
    group.beat("a", 0, &[]).unwrap();
    group.beat("b", 0, &[]).unwrap();
    assert_eq!(group.beat("a", 2, &[0, 1]), assigned(2, &[0]));
    group.pass(10_000);
    assert_eq!(group.beat("b", 3, &[]), assigned(4, &[0, 1]));
    group.pass(45_000);
    let reasons: Vec<_> = group.harness.gone.iter().map(|gone| gone.why.clone()).collect();
    assert_eq!(reasons, [DepartureReason::NotRevoked(10_000), DepartureReason::SessionExpired(45_000)]);
}

#[test]
fn a_static_member_returns_to_its_partitions_without_a_rebalance() {
    let mut group = LoggedGroup::new(2);
    let of = |member, epoch| ConsumerGroupHeartbeatRequest {
        instance_id: Some("i".into()),
        ..full(member, epoch, &[])
    };
    assert_eq!(group.heartbeat(of("old", 0)), assigned(2, &[0, 1]));
    assert_eq!(group.heartbeat(of("new", 0)), Err(ErrorCode::UnreleasedInstanceId));
    assert_eq!(group.heartbeat(of("old", -2)), Ok((-2, None)));
    group.fail_over(true);
    assert_eq!(group.heartbeat(of("new", 0)), assigned(2, &[0, 1]));
    group.fail_over(true);
    assert_eq!(group.heartbeat(of("old", 2)), Err(ErrorCode::FencedInstanceId));
}

#[test]
fn no_response_reveals_a_change_whose_write_failed() {
    let mut group = LoggedGroup::new(2);
    let join = |member| {
        modern(ModernOperation::ConsumerHeartbeat(HeartbeatSender::default(), full(member, 0, &[]), None))
    };
    assert_eq!(writes(&group.harness.send(join("a"))).len(), 1);
    assert_eq!(group.harness.send(join("b")), [], "one write is in flight at a time");
    let actions = group.harness.write_failed(0, ErrorCode::NotEnoughReplicas);
    let failed = GroupResponse::Modern(Err(ErrorCode::CoordinatorNotAvailable.into()));
    assert_eq!(actions[0], Action::Reply { request: RequestId(1), response: failed });
    assert!(matches!(group.complete(actions), Some(GroupResponse::Modern(Ok(_)))));
    // The second write has repeated the records of the first.
    group.fail_over(false);
    assert_eq!(group.beat("a", 2, &[0, 1]), assigned(2, &[0]));
}

#[test]
fn added_partitions_are_assigned_after_the_assignment_interval() {
    let mut group = LoggedGroup::new(1);
    group.cluster.settings.assignment_interval_ms = 1_000;
    group.set_topic("t", 1);
    assert_eq!(group.beat("a", 0, &[]), assigned(2, &[0]));
    group.set_topic("t", 2);
    assert_eq!(
        (group.beat("a", 2, &[0]), group.harness.state()),
        (assigned(2, &[0]), Some(GroupState::Assigning))
    );
    group.pass(1_000);
    assert_eq!(group.beat("a", 2, &[0]), assigned(3, &[0, 1]));
}

#[test]
fn limits_reject_a_member_and_release_their_charges() {
    let limits = ResourceLimits::default();
    let mut group = LoggedGroup::new(1);
    group.harness =
        Harness::with(CoordinatorConfig { limits: limits.clone(), ..CoordinatorConfig::default() });
    group.cluster.settings.max_size = 1;
    group.set_topic("t", 1_000);
    limits.set_max(CoordinatorResource::GroupBytes, 100_000);
    assert_eq!(group.beat("a", 0, &[]), Err(ErrorCode::PolicyViolation));
    assert_eq!(CoordinatorResource::ALL.map(|resource| limits.used(resource)), [0; 7]);
    limits.set_max(CoordinatorResource::GroupBytes, 1_000_000);
    group.beat("a", 0, &[]).unwrap();
    assert_eq!(group.beat("b", 0, &[]), Err(ErrorCode::GroupMaxSizeReached));
    group.beat("a", -1, &[]).unwrap();
    assert_eq!(limits.used(CoordinatorResource::GroupBytes), GROUP.len());
}

#[test]
fn a_revoking_member_loses_a_topic_that_it_unsubscribes_from() {
    let mut group = LoggedGroup::new(4);
    group.beat("a", 0, &[]).unwrap();
    group.beat("b", 0, &[]).unwrap();
    assert_eq!(group.beat("a", 2, &[0, 1, 2, 3]), assigned(2, &[0, 1]));
    let request = ConsumerGroupHeartbeatRequest {
        subscribed_topic_names: Some(Vec::new()),
        ..full("a", 2, &[0, 1, 2, 3])
    };
    assert_eq!(group.heartbeat(request), assigned(2, &[]));
}

#[test]
fn the_joins_during_a_large_assignment_share_the_next_one() {
    let mut group = LoggedGroup::new(1);
    group.cluster.settings.inline_assignment_max = 0;
    group.set_topic("t", 3);
    let finish_job = |group: &mut LoggedGroup| {
        assert_eq!(group.jobs.len(), 1);
        let actions = group.harness.handle(Event::Assigned(Box::new(group.jobs.remove(0).run())));
        group.complete(actions);
    };
    assert_eq!(
        ["a", "b", "c"].map(|member| group.beat(member, 0, &[])),
        [1; 3].map(|epoch| assigned(epoch, &[]))
    );
    finish_job(&mut group);
    assert_eq!(group.beat("b", 1, &[]), assigned(2, &[]));
    finish_job(&mut group);
    assert_eq!((group.beat("c", 1, &[]), group.jobs.len()), (assigned(4, &[2]), 0));
}
