use std::collections::BTreeMap;

use chronik_meta::{Image, LinkCommand, MirrorEnd, MirrorState, MirrorStopCause};
use chronik_status::{ActiveSourceGroup, LinkStatus, LinkSyncKind, LinkSyncStatus, MirrorLag};

use super::lag::partition_lag;
use super::{LinkView, cutover_response, link_status};
use crate::controller::transition;
use crate::report::{ControllerReport, MirrorReport};
use crate::testing::{caught_up, linked_image, orders, reports, stopped_image};

fn synced() -> ControllerReport {
    let sync = |kind| LinkSyncStatus { success_age_ms: Some(0), ..LinkSyncStatus::new(kind) };
    ControllerReport {
        syncs: vec![sync(LinkSyncKind::Offsets), sync(LinkSyncKind::Clients), sync(LinkSyncKind::Topics)],
        ..Default::default()
    }
}

/// The status of "orders", whose first partition has caught up.
fn status(image: &Image, second: Option<MirrorReport>, controller: &ControllerReport) -> LinkStatus {
    let reports = reports(std::iter::once(caught_up(5)).chain(second));
    let view = LinkView {
        link: image.link("old").unwrap(),
        patterns: &[],
        reports: &reports,
        controller,
        wall_ms: 0,
    };
    link_status(image, &view, &[orders(image)], true)
}

#[test]
fn lag_is_never_negative_and_never_guessed() {
    let behind = || MirrorReport { source_end: Some(9), ..caught_up(5) };
    let copying = |time| MirrorReport { caught_up_age_ms: None, last_timestamp: Some(time), ..behind() };
    for (report, records, ms, stale) in [
        (MirrorReport { source_end: Some(0), ..caught_up(5) }, Some(0), Some(0), false),
        (behind(), Some(4), Some(100), false),
        (copying(400), Some(4), Some(600), false),
        (copying(2_000), Some(4), None, false),
        (copying(-1), Some(4), None, false),
        (
            MirrorReport { source_age_ms: Some(60_000), caught_up_age_ms: Some(60_000), ..caught_up(5) },
            Some(0),
            Some(60_000),
            true,
        ),
        (MirrorReport::default(), None, None, true),
    ] {
        assert_eq!(partition_lag(Some(&report), true, 1_000), MirrorLag { records, ms, stale }, "{report:?}");
    }
    assert_eq!(
        status(&linked_image(), None, &synced()).lag,
        MirrorLag { records: None, ms: None, stale: true }
    );
}

#[test]
fn a_small_lag_is_safe_but_a_producer_at_the_source_is_not() {
    let behind = || MirrorReport { source_end: Some(9), ..caught_up(5) };
    assert!(status(&linked_image(), Some(behind()), &synced()).safe_to_promote);
    for (report, expected) in [
        (MirrorReport { caught_up_age_ms: Some(60_000), ..behind() }, "4 records behind"),
        (MirrorReport { source_age_ms: Some(60_000), ..behind() }, "no recent response"),
        (MirrorReport { direct_write_age_ms: Some(5_000), ..behind() }, "last 5 s ago"),
        (MirrorReport { transactions: vec![(77, 2)], ..behind() }, "open transaction"),
    ] {
        let status = status(&linked_image(), Some(report), &synced());
        assert!(
            !status.safe_to_promote && status.topics[0].blockers[0].what.contains(expected),
            "{status:?}"
        );
    }
}

#[test]
fn active_or_unknown_groups_are_not_safe() {
    let is_safe = |controller: ControllerReport| {
        status(&linked_image(), Some(caught_up(5)), &controller).safe_to_promote
    };
    let consuming = |topic: &str| ControllerReport {
        groups: vec![ActiveSourceGroup { topics: vec![topic.into()], ..Default::default() }],
        ..synced()
    };
    assert!(is_safe(consuming("other")));
    assert!(!is_safe(consuming("orders")));
    assert!(!is_safe(ControllerReport { committing: consuming("orders").groups, ..synced() }));
    for (age_ms, expected) in [(15_000, true), (15_001, false)] {
        let mut aged = synced();
        aged.syncs[1].success_age_ms = Some(age_ms);
        assert_eq!(is_safe(aged), expected);
    }
    assert!(!is_safe(ControllerReport::default()));
    let mut without_topics = synced();
    without_topics.syncs.pop();
    assert!(!is_safe(without_topics));
    let mut failing = synced();
    failing.syncs[0].error = Some("denied".into());
    assert!(!is_safe(failing));
}

#[test]
fn stopped_partitions_share_one_cause_and_remedy() {
    let status = status(&stopped_image(MirrorStopCause::Truncated), Some(caught_up(5)), &synced());
    let [blocker] = &status.topics[0].blockers[..] else { panic!("{status:?}") };
    assert!(blocker.what.ends_with("truncated at offset 3 (and 1 more partition)"));
    assert!(blocker.action.contains("`chronik link recopy old --topics orders`"));
    assert_eq!((status.link.stopped_partitions, status.lag.stale), (2, true));
}

#[test]
fn a_failover_lists_what_is_missing() {
    let mut image = linked_image();
    let end = MirrorEnd { local_end: 5, source_end: Some(9), aborted_count: 3, aborted: vec![(77, 2)] };
    for state in
        [MirrorState::Sealing { is_failover: true }, MirrorState::Promoted { at_ms: 0, is_failover: true }]
    {
        assert!(!cutover_response("old", &[orders(&image)]).done);
        let topics =
            vec![transition(orders(&image), BTreeMap::from([(0, end.clone()), (1, MirrorEnd::default())]))];
        image.apply(&LinkCommand::ChangeState { state, rollback: None, topics }.into());
    }
    let response = cutover_response("old", &[orders(&image)]);
    let partitions = &response.topics[0].partitions;
    assert_eq!(
        (response.done, partitions[0].aborted_transactions_omitted, partitions[1].missing_records),
        (true, 2, None)
    );
    assert_eq!(response.notices[0].what, "at least 4 records are missing");
    assert_eq!(response.notices[2].what, "open transactions were aborted in 1 partition");
}
