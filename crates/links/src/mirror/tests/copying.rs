//! Mirroring that continues: offsets, epochs, log starts, lag and scheduling.

use super::harness::{MirrorHarness, STEP_MS, batch};
use crate::blockers::check_quiet;
use crate::source::{SourceError, SourceErrorKind};
use crate::testing::SOURCE_ORDERS;

#[test]
fn a_new_leader_resumes_at_the_log_end_and_keeps_the_log_start() {
    for mut link in MirrorHarness::both() {
        link.change_leader();
        link.source[0].write(1);
        assert_eq!(link.run(500), (25, None));
        assert_eq!((link.local[0].start, link.local[0].headers.len()), (0, 5));
    }
}

#[test]
fn an_idle_partition_follows_the_log_start() {
    for mut link in MirrorHarness::both() {
        link.source[0].start = 12;
        assert_eq!((link.run(100), link.local[0].start), ((20, None), 12));
    }
}

#[test]
fn a_first_copy_can_start_inside_a_batch() {
    let mut link = MirrorHarness::new(SOURCE_ORDERS);
    link.source[0].write(4);
    link.source[0].start = 7;
    assert_eq!(link.run(500), (20, None));
    assert_eq!((link.local[0].start, link.local[0].headers[0].base_offset), (7, 5));
}

#[test]
fn an_emptied_partition_has_no_lag() {
    let mut link = MirrorHarness::new(SOURCE_ORDERS);
    link.source[0].elect(0);
    (link.source[0].start, link.source[0].end) = (40, 40);
    link.run(500);
    let report = link.report();
    assert_eq!((report.log_start, report.high_watermark, report.source_end), (40, 40, Some(40)));
    link.change_leader();
    link.source[0].write(1);
    assert_eq!(link.run(500), (45, None));
}

#[test]
fn the_local_epoch_is_raised_before_a_later_batch_is_appended() {
    for mut link in MirrorHarness::both() {
        (0..12).for_each(|_| link.source[0].elect(20));
        link.source[0].write(1);
        assert_eq!(link.run(500), (25, None));
        assert_eq!((link.report().leader_epoch, link.local[0].headers[4].partition_leader_epoch), (22, 12));
    }
}

#[test]
fn a_batch_without_an_epoch_is_no_truncation() {
    for mut link in MirrorHarness::both() {
        link.source[0].elect(20);
        link.source[0].push(batch(20, -1, 0));
        assert_eq!(link.run(500), (25, None));
        link.change_leader();
        link.source[0].write(1);
        assert_eq!(link.run(500), (30, None));
    }
}

#[test]
fn a_high_watermark_that_is_behind_is_no_truncation() {
    for mut link in MirrorHarness::both() {
        link.source[0].elect(20);
        link.source[0].uncommitted = 10;
        assert_eq!(link.run(40_000), (20, None));
        assert_eq!(link.report().source_end, Some(20));
        assert!(link.report().problem.unwrap().contains("high watermark 10"));
        link.source[0].uncommitted = 0;
        link.source[0].write(1);
        assert_eq!((link.run(2_000), link.report().problem), ((25, None), None));
    }
}

#[test]
fn only_compaction_explains_missing_last_offsets() {
    for mut link in MirrorHarness::both() {
        link.source[0].end = 30;
        assert_eq!(link.run(1_000), (20, None));
        assert!(link.report().problem.unwrap().contains("no records from offset 20"));
        link.source[0].delete_retention_ms = Some(60_000);
        assert_eq!(link.run(2_000), (30, None));
        link.change_leader();
        link.source[0].write(1);
        assert_eq!(link.run(500), (35, None));
    }
}

#[test]
fn an_outage_is_reported_and_retried_with_backoff() {
    let mut link = MirrorHarness::mirrored(SOURCE_ORDERS);
    assert_eq!(link.report().direct_write_age_ms, None);
    (link.outage, link.requests) = (Some(SourceError::new(SourceErrorKind::Unreachable, "down")), 0);
    link.source[0].write(1);
    link.run(10_000);
    let report = link.report();
    assert_eq!((report.problem.as_deref(), report.source_end), (Some("down"), Some(20)));
    assert!(report.caught_up_age_ms > Some(9_900) && link.requests < 20, "{} requests", link.requests);
    link.outage = None;
    assert_eq!((link.run(2_000), link.report().problem), ((25, None), None));
    assert!(link.report().direct_write_age_ms.unwrap() < 2_000);
}

#[test]
fn a_pause_discards_the_response_in_flight() {
    let mut link = MirrorHarness::mirrored(SOURCE_ORDERS);
    link.source[0].write(1);
    link.run(STEP_MS);
    link.pause(500);
    assert_eq!((link.local[0].end(), link.report().source_end), (20, Some(20)));
    assert_eq!(link.run(500), (25, None));
}

#[test]
fn appends_that_were_rolled_back_are_fetched_again() {
    for mut link in MirrorHarness::both() {
        link.source[0].write(1);
        link.run(STEP_MS);
        link.local[0].headers.pop();
        assert_eq!((link.run(500), link.local[0].headers.len()), ((25, None), 5));
    }
}

#[test]
fn a_partition_that_awaits_its_replicas_delays_no_other() {
    let mut link = MirrorHarness::mirrored(SOURCE_ORDERS);
    link.local[0].is_unready = true;
    link.source.iter_mut().for_each(|log| log.write(1));
    assert_eq!((link.run(4_000), link.local[1].end()), ((20, None), 5));
    assert!(link.report().problem.unwrap().contains("min.insync.replicas"));
    link.local[0].is_unready = false;
    assert_eq!(link.run(2_000), (25, None));
}

#[test]
fn a_stalled_backfill_does_not_delay_the_tail() {
    let mut link = MirrorHarness::new(SOURCE_ORDERS);
    link.stalls_backfill = true;
    link.source[1].write(4);
    link.run(500);
    link.source[0].write(1);
    assert_eq!((link.run(2 * STEP_MS), link.local[1].end()), ((5, None), 0));
}

#[test]
fn the_throttle_limits_a_backfill_and_prefers_the_tail() {
    let mut link = MirrorHarness::new(SOURCE_ORDERS);
    // Ten responses per second, with ten offsets each.
    link.bytes_per_second = Some(2_800);
    link.source[1].write(200);
    link.run(5_000);
    assert!((490..=530).contains(&link.local[1].end()), "{}", link.local[1].end());
    link.source[0].write(1);
    assert_eq!(link.run(2 * STEP_MS), (5, None));
    link.bytes_per_second = None;
    link.run(1_000);
    assert_eq!(link.local[1].end(), 1_000);
}

#[test]
fn a_partition_that_never_catches_up_has_a_lag_in_time() {
    let mut link = MirrorHarness::new(SOURCE_ORDERS);
    // The link copies two batches per step, and so stays a second behind.
    link.source[0].write(200);
    for _ in 0..400 {
        link.source[0].write(2);
        link.run(STEP_MS);
    }
    let lag_ms = link.report().caught_up_age_ms.unwrap();
    assert!((1_000..1_400).contains(&lag_ms), "{lag_ms}");
}

#[test]
fn a_throttled_partition_keeps_knowing_its_lag() {
    for mut link in MirrorHarness::both() {
        link.bytes_per_second = Some(1);
        link.source[0].write(10);
        for end in [75, 80] {
            link.source[0].write(1);
            assert_eq!(link.run(20_000), (30, None));
            let report = link.report();
            assert_eq!((report.source_end, report.problem), (Some(end), None));
            assert!(report.source_age_ms.unwrap() < 6_000);
            link.pause(100);
        }
    }
}

#[test]
fn a_throttled_partition_is_not_caught_up_before_its_comparison() {
    let mut link = MirrorHarness::mirrored(SOURCE_ORDERS);
    link.bytes_per_second = Some(1);
    link.source[1].write(10);
    link.pause(100);
    link.run(20_000);
    let report = link.report();
    assert!(report.caught_up_age_ms > Some(20_000) && report.problem.unwrap().contains("--throttle"));
    link.bytes_per_second = None;
    assert_eq!((link.run(500), link.report().problem), ((20, None), None));
}

#[test]
fn only_the_current_config_explains_missing_last_offsets() {
    for (at_source, end) in [(None, 20), (Some(60_000), 30)] {
        let mut link = MirrorHarness::mirrored(SOURCE_ORDERS);
        link.local[0].assignment.delete_retention_ms = Some(60_000);
        (link.source[0].end, link.source[0].delete_retention_ms) = (30, at_source);
        for _ in 0..100 {
            link.run(STEP_MS);
            assert!(at_source.is_none() || link.report().problem.is_none());
        }
        assert_eq!((link.run(1_000), link.report().problem.is_some()), ((end, None), at_source.is_none()));
    }
}

#[test]
fn a_config_from_before_a_backfill_explains_no_missing_offsets() {
    let mut link = MirrorHarness::new(SOURCE_ORDERS);
    link.local[0].assignment.delete_retention_ms = Some(60_000);
    link.source[0].write(100);
    (link.source[0].end, link.source[0].delete_retention_ms) = (600, Some(60_000));
    assert!((1..500).contains(&link.run(200).0));
    link.source[0].delete_retention_ms = None;
    assert_eq!(link.run(2_000), (500, None));
}

#[test]
fn a_new_leader_must_watch_the_source_before_it_is_quiet() {
    let mut link = MirrorHarness::mirrored(SOURCE_ORDERS);
    for _ in 0..2 {
        link.run(1_000);
        let notice = check_quiet(&link.report(), 2_000).unwrap_err().notice("old", "orders", 0);
        assert_eq!(notice.what, "orders-0 has been watched for writes at the source for only 1 s of 2 s");
        link.run(1_000);
        assert_eq!(check_quiet(&link.report(), 2_000), Ok(()));
        link.change_leader();
        link.run(500);
    }
}

#[test]
fn a_partition_that_was_never_written_is_quiet_at_once() {
    let mut link = MirrorHarness::new(SOURCE_ORDERS);
    link.run(100);
    assert_eq!((link.report().source_end, check_quiet(&link.report(), 10_000)), (Some(0), Ok(())));
    link.source[0].write(1);
    link.run(100);
    assert!(check_quiet(&link.report(), 10_000).is_err());
}
