//! Notices and metrics of given reports.

use chronik_meta::{Image, LinkCommand, LinkSettings, MirrorState, MirrorStopCause};
use chronik_metrics::MetricsPage;
use chronik_status::{LinkSyncKind, LinkSyncStatus};

use super::health::{LedMirrors, LinkHealth};
use super::metrics::write_metrics;
use super::notices::link_notices;
use crate::controller::transition;
use crate::report::{ControllerFaults, ControllerReport, MirrorReport};
use crate::testing::{LINK, ORDERS, caught_up, linked_image, orders, stopped_image};

/// The view of the metadata leader, which also leads the reported partitions.
fn health_of(image: &Image, partitions: Vec<MirrorReport>, faults: ControllerFaults) -> LinkHealth<'_> {
    let link = image.link_by_id(&LINK).unwrap();
    let reports = (0..).zip(partitions).map(|(index, report)| (ORDERS.0, index, report)).collect();
    let syncs = faults.failing_since_ms.keys().map(|kind| LinkSyncStatus::failed(*kind, "denied")).collect();
    LinkHealth {
        link,
        topics: vec![orders(image)],
        led: LedMirrors::new(image, link, reports, 0, 0),
        received_bytes: 0,
        controller: Some((ControllerReport { syncs, ..Default::default() }, faults)),
    }
}

fn problems(health: &LinkHealth<'_>, now_ms: u64) -> Vec<String> {
    link_notices(health, 1, now_ms).into_iter().map(|notice| notice.what).collect()
}

#[test]
fn a_lasting_failure_is_reported_once_unless_the_link_is_paused() {
    let (mut image, mut faults) = (linked_image(), ControllerFaults::default());
    for (has_failed, now_ms) in [(true, 0), (false, 500), (true, 1_000), (true, 2_000)] {
        faults.record_sync(LinkSyncKind::Offsets, has_failed, now_ms);
    }
    let health = health_of(&image, Vec::new(), faults.clone());
    assert!(problems(&health, 60_999).is_empty());
    assert_eq!(
        problems(&health, 61_000),
        ["link old: the sync of offsets has been failing for 60 s: denied"]
    );

    faults.record_contact(Some("timed out".to_owned()), 1_000);
    faults.record_contact(Some("refused".to_owned()), 2_000);
    let health = health_of(&image, Vec::new(), faults.clone());
    assert_eq!(problems(&health, 61_000), ["link old: the source has been unreachable for 60 s: refused"]);

    let (version, settings) = (health.link.version, LinkSettings { paused: true, ..Default::default() });
    image.apply(&LinkCommand::Alter { link: LINK, version, settings: settings.into() }.into());
    assert!(problems(&health_of(&image, Vec::new(), faults), 61_000).is_empty());
}

#[test]
fn a_failover_ends_a_stop_and_is_reported_if_it_does_not_finish() {
    let mut image = stopped_image(MirrorStopCause::Truncated);
    let stopped = problems(&health_of(&image, Vec::new(), ControllerFaults::default()), 0);
    assert!(stopped.len() == 1 && stopped[0].ends_with("1 more stopped partition)"), "{stopped:?}");

    let topics = vec![transition(orders(&image), Default::default())];
    let state = MirrorState::Sealing { is_failover: true };
    image.apply(&LinkCommand::ChangeState { state, rollback: None, topics }.into());
    let mut faults = ControllerFaults::default();
    faults.record_sealing(&image, LINK, 0);
    faults.record_sealing(&image, LINK, 5_000);
    let health = health_of(&image, Vec::new(), faults);
    assert!(problems(&health, 59_999).is_empty());
    assert_eq!(
        problems(&health, 60_000),
        ["link old: the cutover of orders has not finished, and writes are rejected"]
    );
}

#[test]
fn a_failing_partition_lags_in_time_although_it_knows_of_no_new_records() {
    let image = linked_image();
    let behind = MirrorReport { source_end: Some(12), ..caught_up(5) };
    let failing =
        MirrorReport { problem: Some("refused".into()), caught_up_age_ms: Some(90_500), ..caught_up(5) };
    let health = health_of(&image, vec![behind, failing], ControllerFaults::default());
    assert_eq!(problems(&health, 0), ["link old: node 1 cannot mirror 1 partition (orders-1: refused)"]);
    let mut page = MetricsPage::new();
    write_metrics(&[health], &mut page);
    let text = page.finish();
    for (name, value) in
        [("lag_records", 7.0), ("lag_seconds", 90.5), ("stale_partitions", 1.0), ("failing_partitions", 1.0)]
    {
        assert!(text.contains(&format!("chronik_link_{name}{{link=\"old\"}} {value}\n")), "{name}: {text}");
    }
    assert!(!text.contains("source_reachable"), "unknown before the first sync: {text}");
}
