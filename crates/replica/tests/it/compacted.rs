//! Followers of a compacted log: where replication starts, and when it must restart because tombstones were removed.

use chronik_replica::{COPY_GRACE_MS, Follower, LeaderLog, SubscriptionResponse, respond_to_subscription};

use crate::world::{Log, ack, decide, leader, stream, subscribe};

/// Returns the response to a follower whose log holds `from..end`.
fn respond(from: i64, end: i64, leader: LeaderLog<'_, Log>) -> SubscriptionResponse {
    let epochs = vec![1; usize::try_from(end - from).unwrap()];
    let log = Log { start: from, epochs };
    respond_to_subscription(&Follower::new(1, 9, 0, end).subscribe(stream(1), &log, end), leader)
}

#[test]
fn a_copy_begins_with_the_first_batch() {
    // Records were deleted up to 4, in the middle of the batch at 2.
    let log = Log { start: 4, epochs: vec![1; 6] };
    let leader = |first_offset| LeaderLog {
        epoch: 9,
        high_watermark: 0,
        reset_below: i64::MIN,
        first_offset,
        log: &log,
    };
    assert_eq!(respond(0, 0, leader(2)), SubscriptionResponse::Reset { log_start: 2 });
    assert_eq!(respond(2, 2, leader(2)), SubscriptionResponse::Stream { high_watermark: 0, log_start: 2 });
    assert_eq!(respond(2, 2, leader(4)), SubscriptionResponse::Reset { log_start: 4 });
    assert_eq!(respond(4, 4, leader(2)), SubscriptionResponse::Reset { log_start: 2 });
    assert_eq!(respond(4, 4, leader(4)), SubscriptionResponse::Stream { high_watermark: 0, log_start: 4 });
}

#[test]
fn a_follower_that_may_have_missed_tombstones_is_reset() {
    let log = Log { start: 0, epochs: vec![1; 20] };
    let leader =
        |reset_below| LeaderLog { epoch: 9, high_watermark: 0, reset_below, first_offset: 0, log: &log };
    let goes_on = SubscriptionResponse::Stream { high_watermark: 0, log_start: 0 };
    assert_eq!(respond(0, 8, leader(9)), SubscriptionResponse::Reset { log_start: 0 });
    assert_eq!(respond(0, 9, leader(9)), goes_on);
    // An empty follower has no records that could have been deleted.
    assert_eq!(respond(0, 0, leader(9)), goes_on);
}

#[test]
fn tombstones_are_retained_for_replicating_followers() {
    let mut leader = leader(&[1, 2, 3], &[1, 2], 100);
    assert_eq!(leader.copied_from(0), i64::MAX);
    // A follower that is in sync but has not subscribed yet, and an unknown node.
    assert_eq!(leader.compute_reset_below(2, 100, 50), i64::MIN);
    assert_eq!(leader.compute_reset_below(3, 10, 50), 50);
    subscribe(&mut leader, 2, 100, 0);
    subscribe(&mut leader, 3, 10, 0);
    assert_eq!(leader.copied_from(0), 10);
    ack(&mut leader, 3, 30, 0);
    assert_eq!(leader.copied_from(0), 30);
    // The follower resumes where it stopped, unless it lost its data.
    leader.on_follower_disconnected(3, stream(1), 1_000);
    assert_eq!(leader.copied_from(1_000 + COPY_GRACE_MS - 1), 30);
    assert_eq!(leader.compute_reset_below(3, 30, 50), i64::MIN);
    assert_eq!(leader.compute_reset_below(3, 29, 50), 50);
    assert_eq!(leader.copied_from(1_000 + COPY_GRACE_MS), 100);
    assert_eq!(leader.compute_reset_below(3, 30, 50), 50);
    // The leader doesn't wait for a node that is no longer a replica.
    decide(&mut leader, 8, &[1], &[1], 2_000);
    assert_eq!(leader.copied_from(2_000), i64::MAX);
}
