//! Loading from the log, and resigning.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::{ErrorCode, TopicId};
use chronik_coordinator::*;

use crate::harness::*;

fn offset(partition: i32, offset: Option<i64>) -> GroupRecord {
    let value = offset.map(|offset| OffsetCommitRecord {
        offset,
        leader_epoch: -1,
        topic_id: TopicId::ZERO,
        metadata: "".into(),
        commit_timestamp_ms: START_WALL_MS,
        expire_timestamp_ms: None,
        source_offset: None,
    });
    GroupRecord::OffsetCommit { group: GROUP.into(), topic: "t".into(), partition, value }
}

fn group(generation: i32, members: &[&str]) -> GroupRecord {
    let members = members.iter().map(|id| MemberRecord {
        member_id: Arc::from(*id),
        group_instance_id: None,
        client_id: "c0".into(),
        client_host: "/127.0.0.1".into(),
        rebalance_timeout_ms: REBALANCE_MS,
        session_timeout_ms: SESSION_MS,
        subscription: Bytes::from_static(SUBSCRIBED_TO_T),
        assignment: assignment_of(id),
    });
    let members: Vec<_> = members.collect();
    let value = GroupMetadataRecord {
        protocol_type: "consumer".into(),
        generation,
        protocol: (!members.is_empty()).then(|| "range".into()),
        leader: members.first().map(|member| member.member_id.clone()),
        state_timestamp_ms: Some(START_WALL_MS - 1_000),
        members,
    };
    GroupRecord::GroupMetadata { group: GROUP.into(), value: Some(value) }
}

fn load(h: &mut Harness, records: impl IntoIterator<Item = GroupRecord>) -> Vec<Action> {
    records.into_iter().for_each(|record| h.coordinator.load_record(record));
    h.coordinator.loaded(h.now)
}

#[test]
fn requests_get_load_in_progress_until_loaded() {
    let mut h = Harness::loading(CoordinatorConfig::default());
    let error = ErrorCode::CoordinatorLoadInProgress;
    assert_eq!(h.send(GroupRequest::JoinGroup(consumer_join(0))), [join_refused(h.last(), error, "")]);
    assert_eq!(h.send(GroupRequest::OffsetCommit(commit("", -1, 5))), [commit_reply(h.last(), error)]);
    let leave = LeaveGroupRequest { group_id: GROUP.into(), members: vec![] };
    let refused = GroupResponse::LeaveGroup(LeaveGroupResponse { error, members: vec![] });
    assert_eq!(h.send(GroupRequest::LeaveGroup(leave)), [reply(h.last(), refused)]);
    assert_eq!(h.handle(Event::Tick), []);
    assert_eq!(load(&mut h, []), []);
    assert_eq!(h.send(heartbeat(&"m".into(), 1)), [heartbeat_reply(h.last(), ErrorCode::UnknownMemberId)]);
}

#[test]
fn heartbeats_are_accepted_during_loading() {
    let mut h = Harness::loading(CoordinatorConfig::default());
    let alive = heartbeat(&"m".into(), 1);
    assert_eq!(h.send(alive.clone()), [heartbeat_reply(h.last(), ErrorCode::None)]);
    let nameless = GroupRequest::Heartbeat(HeartbeatRequest::default());
    assert_ne!(h.send(nameless), [heartbeat_reply(h.last(), ErrorCode::None)]);
    load(&mut h, []);
    assert_eq!(h.send(alive), [heartbeat_reply(h.last(), ErrorCode::UnknownMemberId)]);
}

#[test]
fn a_group_without_offsets_survives_a_restart() {
    let mut h = Harness::loading(CoordinatorConfig::default());
    load(&mut h, [offset(0, Some(5)), offset(0, None)]);
    assert_eq!(h.state(), Some(GroupState::Empty));
}

#[test]
fn a_loaded_group_resumes_its_state() {
    let mut h = Harness::loading(CoordinatorConfig::default());
    load(&mut h, [group(3, &["a"]), offset(0, Some(5)), group(7, &["a", "b"])]);
    assert_eq!(h.state(), Some(GroupState::Stable));
    assert_eq!(fetch(&mut h), 5);
    assert_eq!(h.send(heartbeat(&"b".into(), 7)), [heartbeat_reply(h.last(), ErrorCode::None)]);
    assert_eq!(
        h.send(GroupRequest::SyncGroup(sync_request(&"b".into(), 7))),
        [sync_ok(h.last(), assignment_of("b"))]
    );
    h.pass(SESSION_MS as u64 - 1);
    h.send(heartbeat(&"b".into(), 7));
    h.pass(1);
    assert_eq!(h.state(), Some(GroupState::PreparingRebalance), "a has sent no heartbeat");
}

#[test]
fn the_last_record_in_the_log_wins() {
    let mut h = Harness::loading(CoordinatorConfig::default());
    let tombstone = GroupRecord::GroupMetadata { group: GROUP.into(), value: None };
    let records = [
        offset(0, Some(5)),
        group(1, &["a"]),
        offset(1, Some(1)),
        tombstone,
        offset(0, Some(7)),
        offset(1, None),
        offset(2, None),
    ];
    load(&mut h, records);
    assert_eq!(h.state(), Some(GroupState::Empty));
    let left: Vec<_> =
        h.coordinator.committed_offsets().map(|(_, _, partition, value)| (partition, value.offset)).collect();
    assert_eq!(left, [(0, 7)]);
}

#[test]
fn a_removed_group_is_gone() {
    let mut h = Harness::loading(CoordinatorConfig::default());
    let tombstone = GroupRecord::GroupMetadata { group: GROUP.into(), value: None };
    load(&mut h, [group(1, &["a"]), offset(0, Some(5)), offset(0, None), tombstone]);
    assert_eq!(h.state(), None);
}

#[test]
fn a_group_that_is_too_large_now_is_rebalanced() {
    let mut h = Harness::loading(CoordinatorConfig { max_group_size: 1, ..Default::default() });
    assert_eq!(load(&mut h, [group(1, &["a", "b"])]), []);
    assert_eq!(h.state(), Some(GroupState::PreparingRebalance));
    assert_eq!(h.send(rejoin(0, &"a".into())), []);
    let actions = h.send(rejoin(0, &"b".into()));
    assert_eq!(actions[0], join_refused(h.last(), ErrorCode::GroupMaxSizeReached, ""));
    assert_eq!(joins(&actions)[1].1.members.len(), 1, "the other member continues immediately");
}

#[test]
fn written_records_can_be_loaded() {
    let mut h = Harness::new();
    let ids = h.stable_group(3);
    let actions = h.send(GroupRequest::OffsetCommit(commit(&ids[0], 1, 5)));
    let mut records: Vec<GroupRecord> =
        writes(&actions).iter().flat_map(|(_, records)| records.to_vec()).collect();
    let actions = h.send(GroupRequest::JoinGroup(JoinGroupRequest {
        group_id: "other".into(),
        api_version: 3,
        ..consumer_join(0)
    }));
    assert_eq!(actions, []);
    let actions = h.pass(SESSION_MS as u64);
    records.extend(writes(&actions).iter().flat_map(|(_, records)| records.to_vec()));
    let mut again = Harness::loading(CoordinatorConfig::default());
    load(&mut again, records);
    assert_eq!(fetch(&mut again), 5);
}

#[test]
fn resigning_fails_all_pending_requests() {
    let mut h = Harness::new();
    h.new_member(consumer_join(0));
    let join = h.last();
    let request = OffsetCommitRequest { group_id: "other".into(), ..commit("", -1, 5) };
    h.send(GroupRequest::OffsetCommit(request));
    let written = h.last();
    let request =
        OffsetFetchRequest { member: None, group_id: "other".into(), topics: None, require_stable: false };
    assert_eq!(h.send(GroupRequest::OffsetFetch(request)), []);
    assert!(h.coordinator.has_writes());
    let error = ErrorCode::NotCoordinator;
    let id = "c0-00000000-0000-4000-8000-000000000000";
    let nothing = GroupResponse::OffsetFetch(OffsetFetchResponse { error, topics: vec![] });
    assert_eq!(
        h.coordinator.resign(),
        [join_refused(join, error, id), commit_reply(written, error), reply(h.last(), nothing)]
    );
    assert!(!h.coordinator.has_writes());
    assert_eq!(h.coordinator.next_deadline(), None);
    assert_eq!(h.persisted(0), []);
    assert_eq!(h.send(GroupRequest::JoinGroup(consumer_join(0))), [join_refused(h.last(), error, "")]);

    h.coordinator.start_loading();
    load(&mut h, [offset(0, Some(5))]);
    assert_eq!(fetch(&mut h), 5);
    let actions = h.send(GroupRequest::OffsetCommit(commit("", -1, 6)));
    assert_eq!(writes(&actions)[0].0, 1, "tokens are not used twice");
}
