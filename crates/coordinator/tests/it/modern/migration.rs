//! Online migration between the classic and the consumer protocol.

use chronik_protocol::messages::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, TopicPartition,
};
use chronik_protocol::{decode_member_payload, encode_payload};

use super::*;
use crate::harness::{consumer_join, heartbeat, sync_request};

fn of_t(partitions: &[i32]) -> Vec<TopicPartition> {
    vec![TopicPartition { topic: "t".into(), partitions: partitions.to_vec() }]
}

fn join(member: &Arc<str>, owned: &[i32]) -> GroupRequest {
    let subscription = ConsumerProtocolSubscription {
        topics: vec!["t".into()],
        owned_partitions: of_t(owned),
        ..Default::default()
    };
    let protocols = vec![("range".into(), encode_payload(&subscription, 1))];
    GroupRequest::JoinGroup(JoinGroupRequest {
        api_version: 3,
        member_id: member.clone(),
        protocols,
        ..consumer_join(1)
    })
}

fn joined(response: Option<GroupResponse>) -> JoinGroupResponse {
    match response {
        Some(GroupResponse::JoinGroup(response)) if response.error.is_ok() => response,
        other => panic!("{other:?}"),
    }
}

/// Syncs, as the leader if `assigns` is given, and returns the member's partitions.
fn sync(group: &mut LoggedGroup, member: &Arc<str>, generation: i32, assigns: Option<&[i32]>) -> Vec<i32> {
    let encode = |partitions| {
        encode_payload(
            &ConsumerProtocolAssignment { assigned_partitions: of_t(partitions), user_data: None },
            1,
        )
    };
    let assignments = assigns.map(|partitions| (member.clone(), encode(partitions))).into_iter().collect();
    match group
        .send(GroupRequest::SyncGroup(SyncGroupRequest { assignments, ..sync_request(member, generation) }))
    {
        Some(GroupResponse::SyncGroup(response)) if response.error.is_ok() => {
            let (_, assignment): (_, ConsumerProtocolAssignment) =
                decode_member_payload(response.assignment).unwrap();
            assignment.assigned_partitions.into_iter().flat_map(|topic| topic.partitions).collect()
        }
        other => panic!("{other:?}"),
    }
}

fn heartbeat_error(group: &mut LoggedGroup, member: &Arc<str>, generation: i32) -> ErrorCode {
    match group.send(heartbeat(member, generation)) {
        Some(GroupResponse::Heartbeat(response)) => response.error,
        other => panic!("{other:?}"),
    }
}

fn group_type(group: &LoggedGroup) -> GroupType {
    group.harness.coordinator.group_states().next().unwrap().0
}

/// Returns a classic group whose only member has both partitions.
fn classic(config: CoordinatorConfig) -> (LoggedGroup, Arc<str>) {
    let mut group = LoggedGroup::new(2);
    group.harness = Harness::with(CoordinatorConfig { initial_rebalance_delay_ms: 0, ..config });
    group.set_topic("t", 2);
    let member = joined(group.send(join(&"".into(), &[]))).member_id;
    assert_eq!(sync(&mut group, &member, 1, Some(&[0, 1])), [0, 1]);
    (group, member)
}

/// Returns a stable consumer group in epoch 3, in which a classic member has partition 0, and `new` has partition 1.
fn mixed() -> (LoggedGroup, Arc<str>) {
    let (mut group, old) = classic(CoordinatorConfig::default());
    assert_eq!(group.beat("new", 0, &[]), assigned(3, &[]));
    group.fail_over(true);
    assert_eq!(heartbeat_error(&mut group, &old, 1), ErrorCode::RebalanceInProgress);
    assert_eq!(joined(group.send(join(&old, &[0, 1]))).generation, 1);
    assert_eq!(sync(&mut group, &old, 1, None), [0]);
    assert_eq!(group.beat("new", 3, &[]), assigned(3, &[]), "the classic member has not revoked yet");
    assert_eq!(joined(group.send(join(&old, &[0]))).generation, 3);
    assert_eq!(sync(&mut group, &old, 3, None), [0]);
    assert_eq!(group.beat("new", 3, &[]), assigned(3, &[1]));
    assert_eq!(
        (heartbeat_error(&mut group, &old, 3), group_type(&group)),
        (ErrorCode::None, GroupType::Consumer)
    );
    (group, old)
}

/// Pull requests 20417 and 21663.
#[test]
fn a_downgrade_rebalances_even_if_the_coordinator_fails_meanwhile() {
    for fails_over in [false, true] {
        let (mut group, old) = mixed();
        group.beat("new", -1, &[]).unwrap();
        if fails_over {
            group.fail_over(false);
            // The log still has the member that left, until its session expires.
            for _ in 0..9 {
                assert_eq!(heartbeat_error(&mut group, &old, 3), ErrorCode::None);
                group.pass(5_000);
            }
        }
        assert_eq!(heartbeat_error(&mut group, &old, 3), ErrorCode::RebalanceInProgress);
        let response = joined(group.send(join(&old, &[0])));
        assert_eq!((response.generation, &response.leader), (4, &old));
        assert_eq!(sync(&mut group, &old, 4, Some(&[0, 1])), [0, 1]);
        let mut values = BTreeMap::new();
        for record in &group.log {
            if let GroupRecord::Modern { key, value } = record {
                values.insert(key.clone(), value.clone());
            }
        }
        assert!(!values.is_empty() && values.values().all(Option::is_none), "{values:?}");
        group.fail_over(true);
        assert_eq!(
            (heartbeat_error(&mut group, &old, 4), group_type(&group)),
            (ErrorCode::None, GroupType::Classic)
        );
    }
}

#[test]
fn the_policy_can_forbid_an_online_upgrade_but_not_an_offline_one() {
    let (mut group, _) = classic(CoordinatorConfig { allows_upgrade: false, ..CoordinatorConfig::default() });
    assert_eq!(group.beat("new", 0, &[]), Err(ErrorCode::GroupIdNotFound));
    group.pass(10_000);
    assert_eq!(group.beat("new", 0, &[]), assigned(2, &[0, 1]));
}
