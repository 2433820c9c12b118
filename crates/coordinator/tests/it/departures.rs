//! Every member that leaves its group is reported, with the reason.

use chronik_coordinator::*;

use crate::harness::*;

/// Returns the departure reasons reported since the last call, as text.
fn reasons(h: &mut Harness) -> Vec<String> {
    std::mem::take(&mut h.gone).iter().map(|gone| gone.why.to_string()).collect()
}

#[test]
fn leaving_reports_the_clients_reason() {
    let mut h = Harness::new();
    let ids = h.stable_group(2);
    assert_eq!(h.gone, []);
    let leaving = |id: &std::sync::Arc<str>, reason: Option<&str>| MemberIdentity {
        member_id: id.clone(),
        group_instance_id: None,
        reason: reason.map(Into::into),
    };
    let members =
        vec![leaving(&ids[1], Some("closed\nERROR")), leaving(&ids[0], None), leaving(&"no".into(), None)];
    h.send(GroupRequest::LeaveGroup(LeaveGroupRequest { group_id: GROUP.into(), members }));
    let gone = &h.gone[0];
    assert_eq!((&*gone.group, &gone.member, gone.generation), (GROUP, &ids[1], 1));
    assert!(gone.client_host.starts_with('/') && !gone.client_id.is_empty());
    // A client-supplied reason cannot forge a log line.
    assert_eq!(
        reasons(&mut h),
        ["the member left the group: \"closed\\nERROR\"", "the member left the group"]
    );
}

#[test]
fn timed_out_members_are_reported() {
    let mut h = Harness::new();
    let ids = h.stable_group(3);
    h.pass(SESSION_MS as u64 / 2);
    h.send(heartbeat(&ids[0], 1));
    h.send(heartbeat(&ids[1], 1));
    h.pass(SESSION_MS as u64 / 2);
    assert_eq!(h.gone[0].member, ids[2]);
    assert_eq!(
        reasons(&mut h),
        ["session timed out: no heartbeat for 10000 ms (the client's session.timeout.ms)"]
    );
    // The other members must rejoin. One does, while the other only sends heartbeats.
    assert_eq!(h.state(), Some(GroupState::PreparingRebalance));
    h.send(rejoin(0, &ids[0]));
    for _ in 0..2 * REBALANCE_MS / SESSION_MS {
        h.send(heartbeat(&ids[1], 1));
        h.pass(SESSION_MS as u64 / 2);
    }
    assert_eq!(h.gone.iter().map(|gone| &gone.member).collect::<Vec<_>>(), [&ids[1]]);
    assert!(reasons(&mut h)[0].starts_with("the member did not rejoin within 60000 ms"));
    // The member that rejoined never sends SyncGroup.
    for _ in 0..2 * REBALANCE_MS / SESSION_MS {
        h.send(heartbeat(&ids[0], 2));
        h.pass(SESSION_MS as u64 / 2);
    }
    assert!(reasons(&mut h)[0].starts_with("the member did not send SyncGroup within 60000 ms"));
}

#[test]
fn every_reason_has_a_kind() {
    let all = [
        DepartureReason::Left(None),
        DepartureReason::Silent(1),
        DepartureReason::NotRejoined(1),
        DepartureReason::NotSynced(1),
        DepartureReason::GroupFull(1),
        DepartureReason::NotRevoked(1),
    ];
    let kinds: Vec<_> = all.iter().map(|reason| DepartureReason::KINDS[reason.kind()]).collect();
    assert_eq!(kinds, DepartureReason::KINDS);
}
