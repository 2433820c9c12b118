//! Limits on the state that clients can create in the coordinators of a node.

use bytes::Bytes;
use chronik_base::ErrorCode;
use chronik_coordinator::*;

use crate::harness::*;

const REJECTED: ErrorCode = ErrorCode::PolicyViolation;

fn config(limits: &ResourceLimits) -> CoordinatorConfig {
    CoordinatorConfig { limits: limits.clone(), ..CoordinatorConfig::default() }
}

fn limited(resource: CoordinatorResource, max: usize) -> (Harness, ResourceLimits) {
    let limits = ResourceLimits::default();
    limits.set_max(resource, max);
    (Harness::with(config(&limits)), limits)
}

fn exceeded(group: &str, resource: CoordinatorResource, requested: usize) -> Action {
    Action::LimitExceeded(LimitExceeded { name: group.into(), resource, requested, principal: None })
}

fn offsets(group: &str, partitions: &[i32], metadata: &str) -> OffsetCommitRequest {
    let mut request = OffsetCommitRequest { group_id: group.into(), ..commit("", -1, 5) };
    let one =
        OffsetCommitPartition { metadata: Some(metadata.into()), ..request.topics[0].partitions[0].clone() };
    request.topics[0].partitions =
        partitions.iter().map(|&partition| OffsetCommitPartition { partition, ..one.clone() }).collect();
    request
}

/// Commits, in a transaction if a producer is given. Returns the error of each partition.
fn errors(h: &mut Harness, producer: Option<i64>, commit: OffsetCommitRequest) -> Vec<ErrorCode> {
    let actions = h.send(match producer {
        Some(producer_id) => {
            let transaction = TransactionalWrite { producer_id, ..TransactionalWrite::default() };
            GroupRequest::TxnOffsetCommit(TxnOffsetCommitRequest { commit, transaction })
        }
        None => GroupRequest::OffsetCommit(commit),
    });
    match h.persist_all(actions).pop() {
        Some(Action::Reply { response: GroupResponse::OffsetCommit(response), .. }) => {
            response.topics[0].partitions.iter().map(|(_, error)| *error).collect()
        }
        other => panic!("{other:?}"),
    }
}

fn delete(h: &mut Harness, group: &str) {
    let actions = h.send(GroupRequest::DeleteGroups(DeleteGroupsRequest { groups: vec![group.into()] }));
    h.persist_all(actions);
}

#[test]
fn coordinators_share_the_limit_on_groups() {
    let (mut first, limits) = limited(CoordinatorResource::Groups, 1);
    let mut second = Harness::with(config(&limits));
    assert_eq!(errors(&mut first, None, offsets("other", &[0], "")), [ErrorCode::None]);
    for producer in [None, Some(7)] {
        assert_eq!(errors(&mut second, producer, offsets(GROUP, &[0], "")), [REJECTED]);
    }
    let actions = second.send(GroupRequest::JoinGroup(consumer_join(0)));
    assert_eq!(
        actions,
        [exceeded(GROUP, CoordinatorResource::Groups, 1), join_refused(second.last(), REJECTED, "")]
    );
    assert_eq!(second.state(), None);
    assert_eq!(errors(&mut first, None, offsets("other", &[1], "")), [ErrorCode::None]);
    delete(&mut first, "other");
    second.stable_group(1);
}

#[test]
fn at_the_limit_on_offsets_existing_ones_can_be_committed() {
    let (mut h, limits) = limited(CoordinatorResource::Offsets, 2);
    let ok = ErrorCode::None;
    assert_eq!(errors(&mut h, None, offsets(GROUP, &[0, 0, 1, 2], "")), [ok, ok, ok, REJECTED]);
    assert_eq!(errors(&mut h, None, offsets(GROUP, &[2, 1], "")), [REJECTED, ok]);
    for _ in 0..2 {
        assert_eq!(errors(&mut h, Some(7), offsets(GROUP, &[2, 1], "")), [REJECTED, ok]);
    }
    // A second open transaction would hold another copy.
    assert_eq!(errors(&mut h, Some(8), offsets(GROUP, &[1], "")), [REJECTED]);
    assert_eq!(limits.used(CoordinatorResource::Offsets), 2);
    // A rejected commit is reported once, and leaves no group behind.
    let actions = h.send(GroupRequest::OffsetCommit(offsets("new", &[0, 1, 2], "")));
    assert_eq!((actions.len(), &actions[0]), (2, &exceeded("new", CoordinatorResource::Offsets, 1)));
    assert_eq!(limits.used(CoordinatorResource::Groups), 1);
}

#[test]
fn names_and_metadata_count_as_bytes() {
    let (mut h, limits) = limited(CoordinatorResource::GroupBytes, 5);
    assert_eq!(errors(&mut h, None, offsets("longer", &[0], "")), [REJECTED]);
    for producer in [None, Some(7)] {
        assert_eq!(errors(&mut h, producer, offsets("g", &[0], "12345")), [REJECTED]);
        assert_eq!(errors(&mut h, producer, offsets("g", &[0], "1234")), [ErrorCode::None]);
        assert_eq!(limits.used(CoordinatorResource::GroupBytes), 5);
    }
    delete(&mut h, "g");
    assert_eq!(CoordinatorResource::ALL.map(|resource| limits.used(resource)), [0; 7]);
}

#[test]
fn pending_member_ids_count_as_members() {
    let (mut h, limits) = limited(CoordinatorResource::Members, 2);
    let members = h.stable_group(1);
    let handed_out = h.send(GroupRequest::JoinGroup(consumer_join(1)));
    assert_eq!(joins(&handed_out)[0].1.error, ErrorCode::MemberIdRequired);
    let actions = h.send(GroupRequest::JoinGroup(consumer_join(2)));
    assert_eq!(
        actions,
        [exceeded(GROUP, CoordinatorResource::Members, 1), join_refused(h.last(), REJECTED, "")]
    );
    assert_eq!(h.state(), Some(GroupState::Stable));
    // Existing members rebalance as usual.
    assert_eq!(h.send(rejoin(1, &joins(&handed_out)[0].1.member_id)), []);
    assert_eq!(joins(&h.send(rejoin(0, &members[0]))).len(), 2);
    h.pass(100_000);
    assert_eq!(limits.used(CoordinatorResource::Members), 0);
    assert_eq!(limits.used(CoordinatorResource::GroupBytes), GROUP.len() + "consumer".len());
}

#[test]
fn subscriptions_and_assignments_count_as_bytes() {
    let (mut h, limits) = limited(CoordinatorResource::GroupBytes, 10_000);
    let leader = h.stable_group(1).remove(0);
    let large = Bytes::from(vec![0; 10_000]);
    for member_id in ["".into(), leader.clone()] {
        let protocols = vec![("range".into(), large.clone())];
        let actions =
            h.send(GroupRequest::JoinGroup(JoinGroupRequest { member_id, protocols, ..consumer_join(0) }));
        assert_eq!(joins(&actions)[0].1.error, REJECTED);
    }
    let mut assign = |generation, assignment: Bytes| {
        assert_eq!(joins(&h.send(rejoin(0, &leader)))[0].1.generation, generation);
        let assignments = vec![(leader.clone(), assignment)];
        let actions = h.send(GroupRequest::SyncGroup(SyncGroupRequest {
            assignments,
            ..sync_request(&leader, generation)
        }));
        match h.persist_all(actions).pop() {
            Some(Action::Reply { response: GroupResponse::SyncGroup(response), .. }) => response.error,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(assign(2, large.clone()), REJECTED);
    assert_eq!(assign(3, large.slice(..9_000)), ErrorCode::None);
    assert!(limits.used(CoordinatorResource::GroupBytes) > 9_000);
    assert_eq!(assign(4, large.slice(..9_000)), ErrorCode::None, "it replaces the last one");
}

#[test]
fn stored_state_above_the_limits_loads_and_is_served() {
    let mut before = Harness::new();
    let actions = before.send(GroupRequest::OffsetCommit(offsets(GROUP, &[0, 1], "note")));
    let limits = ResourceLimits::default();
    CoordinatorResource::ALL.into_iter().for_each(|resource| limits.set_max(resource, 0));
    let mut h = Harness::loading(config(&limits));
    writes(&actions)[0].1.iter().for_each(|record| h.coordinator.load_record(record.clone()));
    h.coordinator.loaded(h.now);
    assert_eq!(CoordinatorResource::ALL.map(|resource| limits.used(resource)), [1, 2, 0, 9, 0, 0, 0]);
    assert_eq!(fetch(&mut h), 5);
    assert_eq!(errors(&mut h, None, offsets(GROUP, &[1, 2], "next")), [ErrorCode::None, REJECTED]);
    h.coordinator.resign();
    assert_eq!(CoordinatorResource::ALL.map(|resource| limits.used(resource)), [0; 7]);
}

#[test]
fn a_group_counts_for_the_principal_that_last_added_to_it() {
    let (mut h, limits) = limited(CoordinatorResource::Offsets, 10);
    limits.set_principal_percent(50);
    let [alice, bob] = ["alice", "bob"].map(|name| RequestSource::Principal(name.into()));
    let usage = || ["alice", "bob"].map(|name| limits.used_by(name, CoordinatorResource::Offsets));
    let mut send = |source: &RequestSource, partitions: &[i32]| {
        let actions = h.send_from(source.clone(), GroupRequest::OffsetCommit(offsets(GROUP, partitions, "")));
        h.persist_all(actions).into_iter().find_map(|action| match action {
            Action::LimitExceeded(exceeded) => exceeded.principal,
            _ => None,
        })
    };
    assert_eq!((send(&alice, &[0, 1]), usage()), (None, [2, 0]));
    assert_eq!((send(&bob, &[0, 1]), usage()), (None, [2, 0]), "an update adds nothing");
    assert_eq!((send(&bob, &[2]), usage()), (None, [0, 3]));
    let at_limit = |name: &str| Some(PrincipalAtLimit { name: name.into(), used: 5, limit: 5 });
    assert_eq!((send(&RequestSource::Node, &[3, 4, 5]), usage()), (at_limit("bob"), [0, 5]));
    assert_eq!((send(&alice, &[5]), usage()), (at_limit("alice"), [0, 5]), "she would own all of it");
    assert_eq!((send(&RequestSource::Anonymous, &[5, 6]), usage()), (None, [0, 0]));
    assert_eq!(limits.used(CoordinatorResource::Offsets), 7);
}

#[test]
fn a_principal_is_charged_for_its_whole_group_until_the_coordinator_resigns() {
    let limits = ResourceLimits::default();
    let mut h = Harness::with(config(&limits));
    h.stable_group(2);
    let owned = || CoordinatorResource::ALL.map(|resource| limits.used_by("alice", resource));
    assert_eq!(owned(), [0; 7]);
    h.send_from(RequestSource::Principal("alice".into()), GroupRequest::JoinGroup(consumer_join(2)));
    assert_eq!(owned(), CoordinatorResource::ALL.map(|resource| limits.used(resource)));
    assert_eq!(limits.used_by("alice", CoordinatorResource::Members), 3);
    h.coordinator.resign();
    assert_eq!(owned(), [0; 7]);
}
