//! Members with a `group.instance.id` (KIP-345, KIP-814).

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ErrorCode;
use chronik_coordinator::*;

use crate::harness::*;

fn static_join(instance: &str, random: u8) -> JoinGroupRequest {
    JoinGroupRequest { group_instance_id: Some(instance.into()), random: [random; 16], ..consumer_join(0) }
}

/// Creates a stable group of the static members `i0` (the leader) and `i1`, in generation 1.
fn stable(h: &mut Harness) -> [Arc<str>; 2] {
    h.send(GroupRequest::JoinGroup(static_join("i0", 0)));
    h.send(GroupRequest::JoinGroup(static_join("i1", 1)));
    let actions = h.pass(1_000);
    let ids: Vec<_> = joins(&actions).iter().map(|(_, response)| response.member_id.clone()).collect();
    let ids: [Arc<str>; 2] = ids.try_into().unwrap();
    assert_eq!(joins(&actions)[0].1.leader, ids[0]);
    for (id, instance) in [(&ids[0], "i0"), (&ids[1], "i1")] {
        let assignments = ids.iter().map(|id| (id.clone(), assignment_of(id))).collect();
        let group_instance_id = Some(instance.into());
        let sync = SyncGroupRequest { assignments, group_instance_id, ..sync_request(id, 1) };
        let actions = h.send(GroupRequest::SyncGroup(sync));
        h.persist_all(actions);
    }
    assert_eq!(h.state(), Some(GroupState::Stable));
    ids
}

#[test]
fn no_second_join_is_needed() {
    let mut h = Harness::new();
    assert_eq!(h.send(GroupRequest::JoinGroup(static_join("i0", 0))), []);
    let actions = h.pass(50);
    assert_eq!(&*joins(&actions)[0].1.member_id, "i0-00000000-0000-4000-8000-000000000000");
}

#[test]
fn rejoining_causes_no_rebalance() {
    let mut h = Harness::new();
    let ids = stable(&mut h);
    let actions = h.send(GroupRequest::JoinGroup(static_join("i1", 9)));
    let new_id: Arc<str> = "i1-09090909-0909-4909-8909-090909090909".into();
    let [(1, [GroupRecord::GroupMetadata { value: Some(record), .. }])] = &writes(&actions)[..] else {
        panic!("{actions:?}")
    };
    let member = record.members.iter().find(|member| member.member_id == new_id).unwrap();
    assert_eq!(member.assignment, assignment_of(&ids[1]), "the assignment stays with the instance");
    assert_eq!(actions.len(), 1, "the response waits for the log");

    let expected = reply(h.last(), GroupResponse::JoinGroup(join_ok(1, &ids[0], &new_id)));
    assert_eq!(h.persisted(1), [expected]);
    assert_eq!(h.state(), Some(GroupState::Stable));
    let sync = SyncGroupRequest { group_instance_id: Some("i1".into()), ..sync_request(&new_id, 1) };
    assert_eq!(h.send(GroupRequest::SyncGroup(sync)), [sync_ok(h.last(), assignment_of(&ids[1]))]);
}

#[test]
fn rejoining_a_full_group_succeeds() {
    let mut h = Harness::with(CoordinatorConfig { max_group_size: 2, ..Default::default() });
    stable(&mut h);
    let actions = h.send(GroupRequest::JoinGroup(static_join("i1", 9)));
    let actions = h.persist_all(actions);
    assert_eq!(joins(&actions)[0].1.error, ErrorCode::None);
    let actions = h.send(GroupRequest::JoinGroup(static_join("i2", 2)));
    assert_eq!(joins(&actions)[0].1.error, ErrorCode::GroupMaxSizeReached, "there is none for another one");
}

#[test]
fn the_session_starts_with_the_response_after_the_write() {
    for is_written in [true, false] {
        let mut h = Harness::new();
        let ids = stable(&mut h);
        h.send(GroupRequest::JoinGroup(static_join("i1", 9)));
        for _ in 0..3 {
            h.pass(4_000);
            h.send(heartbeat(&ids[0], 1));
        }
        let actions =
            if is_written { h.persisted(1) } else { h.write_failed(1, ErrorCode::NotEnoughReplicas) };
        assert_eq!(joins(&actions).len(), 1);
        h.pass(9_000);
        h.send(heartbeat(&ids[0], 1));
        assert_eq!(
            (h.state(), h.gone.len()),
            (Some(GroupState::Stable), 0),
            "the client has time to continue"
        );
        h.pass(1_000);
        assert_eq!(h.gone.len(), 1, "a client without heartbeats times out");
    }
}

#[test]
fn the_previous_incarnation_is_fenced() {
    let mut h = Harness::new();
    let ids = stable(&mut h);
    let actions = h.send(GroupRequest::JoinGroup(static_join("i1", 9)));
    h.persist_all(actions);
    let instance = Some(Arc::from("i1"));
    let request = HeartbeatRequest {
        group_id: GROUP.into(),
        generation: 1,
        member_id: ids[1].clone(),
        group_instance_id: instance.clone(),
    };
    let fenced = ErrorCode::FencedInstanceId;
    assert_eq!(h.send(GroupRequest::Heartbeat(request)), [heartbeat_reply(h.last(), fenced)]);
    let request = SyncGroupRequest { group_instance_id: instance.clone(), ..sync_request(&ids[1], 1) };
    assert_eq!(h.send(GroupRequest::SyncGroup(request)), [sync_refused(h.last(), fenced)]);
    let request = OffsetCommitRequest { group_instance_id: instance, ..commit(&ids[1], 1, 5) };
    assert_eq!(h.send(GroupRequest::OffsetCommit(request)), [commit_reply(h.last(), fenced)]);
    let request = JoinGroupRequest { member_id: ids[1].clone(), ..static_join("i1", 1) };
    assert_eq!(h.send(GroupRequest::JoinGroup(request)), [join_refused(h.last(), fenced, &ids[1])]);
}

#[test]
fn a_join_that_waits_is_fenced_by_a_second_one() {
    let mut h = Harness::new();
    h.send(GroupRequest::JoinGroup(static_join("i0", 0)));
    let first = h.last();
    let actions = h.send(GroupRequest::JoinGroup(static_join("i0", 1)));
    assert_eq!(
        actions,
        [join_refused(first, ErrorCode::FencedInstanceId, "i0-00000000-0000-4000-8000-000000000000")]
    );
    let actions = h.pass(1_000);
    assert_eq!(joins(&actions).len(), 1);
}

#[test]
fn rejoining_before_the_first_generation_may_wait_longer_than_a_session() {
    let mut h = Harness::new();
    let ids = h.stable_group(1);
    h.send(GroupRequest::JoinGroup(static_join("i0", 8)));
    h.send(GroupRequest::JoinGroup(static_join("i0", 9)));
    let join = h.last();
    // The other member is busy, and joins late.
    for _ in 0..4 {
        assert_eq!(h.pass(SESSION_MS as u64 / 2), []);
        h.send(heartbeat(&ids[0], 1));
    }
    let actions = h.send(rejoin(0, &ids[0]));
    assert!(joins(&actions).iter().any(|(request, response)| *request == join && response.error.is_ok()));
}

#[test]
fn a_rejoining_leader_skips_the_assignment() {
    let mut h = Harness::new();
    stable(&mut h);
    let actions = h.send(GroupRequest::JoinGroup(static_join("i0", 9)));
    let actions = h.persist_all(actions);
    let response = joins(&actions)[0].1;
    assert!(response.skip_assignment);
    assert_eq!(response.leader, response.member_id);
    assert_eq!(response.members.len(), 2);
}

#[test]
fn before_version_9_a_rejoining_leader_sees_its_old_id_as_leader() {
    let mut h = Harness::new();
    let ids = stable(&mut h);
    let request = JoinGroupRequest { api_version: 8, ..static_join("i0", 9) };
    let actions = h.send(GroupRequest::JoinGroup(request));
    let actions = h.persist_all(actions);
    let response = joins(&actions)[0].1;
    assert!(!response.skip_assignment);
    assert_eq!(response.leader, ids[0]);
    assert_eq!(response.members, []);
}

#[test]
fn a_failed_write_returns_an_error_and_the_member_may_retry() {
    let mut h = Harness::new();
    stable(&mut h);
    h.send(GroupRequest::JoinGroup(static_join("i1", 9)));
    let refused = join_refused(h.last(), ErrorCode::CoordinatorNotAvailable, "");
    assert_eq!(h.write_failed(1, ErrorCode::NotEnoughReplicas), [refused]);
    assert_eq!(h.state(), Some(GroupState::Stable));
    let actions = h.send(GroupRequest::JoinGroup(static_join("i1", 10)));
    let actions = h.persist_all(actions);
    assert_eq!(joins(&actions)[0].1.error, ErrorCode::None);
}

#[test]
fn a_rebalance_that_begins_while_the_new_id_is_written_completes_the_join() {
    let mut h = Harness::new();
    let ids = stable(&mut h);
    h.send(GroupRequest::JoinGroup(static_join("i1", 9)));
    let join = h.last();
    let lead = JoinGroupRequest { member_id: ids[0].clone(), ..static_join("i0", 0) };
    let actions = h.send(GroupRequest::JoinGroup(lead));
    assert!(joins(&actions).iter().any(|(request, response)| *request == join && response.generation == 2));
    assert_eq!(h.persisted(1), [], "the response was already sent");
}

#[test]
fn another_choice_of_protocol_causes_a_rebalance() {
    let mut h = Harness::new();
    for instance in ["i0", "i1"] {
        let protocols = vec![("a".into(), Bytes::new()), ("b".into(), Bytes::new())];
        let random = instance.as_bytes()[1];
        h.send(GroupRequest::JoinGroup(JoinGroupRequest { protocols, ..static_join(instance, random) }));
    }
    let actions = h.pass(1_000);
    let id = joins(&actions)[0].1.leader.clone();
    let sync = SyncGroupRequest { protocol_name: Some("a".into()), ..sync_request(&id, 1) };
    let actions = h.send(GroupRequest::SyncGroup(sync));
    h.persist_all(actions);
    assert_eq!(h.state(), Some(GroupState::Stable));
    let protocols = vec![("b".into(), Bytes::new())];
    let actions = h.send(GroupRequest::JoinGroup(JoinGroupRequest { protocols, ..static_join("i1", 9) }));
    assert_eq!(actions, []);
    assert_eq!(h.state(), Some(GroupState::PreparingRebalance));
}

#[test]
fn rejoining_with_other_topics_causes_a_rebalance() {
    let cases: [(&[u8], GroupState); 2] = [
        // A change in the assignor's own data does not trigger a rebalance.
        (b"\0\0\0\0\0\x01\0\x01t, and more", GroupState::Stable),
        (b"\0\0\0\0\0\x02\0\x01t\0\x01u", GroupState::PreparingRebalance),
    ];
    for (metadata, state) in cases {
        let mut h = Harness::new();
        stable(&mut h);
        let protocols = vec![("range".into(), Bytes::from_static(metadata))];
        h.send(GroupRequest::JoinGroup(JoinGroupRequest { protocols, ..static_join("i1", 9) }));
        assert_eq!(h.state(), Some(state));
    }
}

#[test]
fn rejoining_during_the_assignment_causes_a_rebalance() {
    let mut h = Harness::new();
    h.send(GroupRequest::JoinGroup(static_join("i0", 0)));
    h.send(GroupRequest::JoinGroup(static_join("i1", 1)));
    h.pass(1_000);
    assert_eq!(h.state(), Some(GroupState::CompletingRebalance));
    assert_eq!(h.send(GroupRequest::JoinGroup(static_join("i1", 9))), []);
    assert_eq!(h.state(), Some(GroupState::PreparingRebalance));
}

#[test]
fn an_absent_member_stays_until_its_session_expires() {
    let mut h = Harness::new();
    let ids = stable(&mut h);
    let lead = JoinGroupRequest {
        member_id: ids[0].clone(),
        session_timeout_ms: 1_000_000,
        rebalance_timeout_ms: 5_000,
        ..static_join("i0", 0)
    };
    assert_eq!(h.send(GroupRequest::JoinGroup(lead)), []);
    // i1 sends no heartbeats, so its 10 s session expires before the 60 s rebalance timeout. It is removed, and i0
    // continues.
    let actions = h.pass(SESSION_MS as u64);
    assert_eq!(joins(&actions).len(), 1);
    assert_eq!(joins(&actions)[0].1.members.len(), 1);
}

#[test]
fn a_rebalance_keeps_static_members_that_are_away() {
    let mut h = Harness::new();
    for (instance, random) in [("i0", 0), ("i1", 1)] {
        let request = JoinGroupRequest {
            session_timeout_ms: 100_000,
            rebalance_timeout_ms: 5_000,
            ..static_join(instance, random)
        };
        h.send(GroupRequest::JoinGroup(request));
    }
    let actions = h.pass(1_000);
    let id = joins(&actions)[0].1.leader.clone();
    let actions = h.send(GroupRequest::SyncGroup(sync_request(&id, 1)));
    h.persist_all(actions);
    let lead = JoinGroupRequest {
        member_id: id,
        session_timeout_ms: 100_000,
        rebalance_timeout_ms: 5_000,
        ..static_join("i0", 0)
    };
    assert_eq!(h.send(GroupRequest::JoinGroup(lead)), []);
    let actions = h.pass(5_000);
    assert_eq!(joins(&actions)[0].1.members.len(), 2, "the other one is still assigned to");
}
