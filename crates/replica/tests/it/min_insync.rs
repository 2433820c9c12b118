//! `min.insync.replicas`: requests are rejected before the append and fail after it, and nothing is committed below the
//! minimum.

use chronik_replica::{AckOutcome, DISCONNECT_GRACE_MS, Leader, LeaderError, LeaderStart, PartitionUpdate};

use crate::world::{ack, decide, start, stream, subscribe};

const ALL: [i32; 3] = [1, 2, 3];

fn leader(isr: &[i32]) -> Leader<u32> {
    Leader::new(LeaderStart { min_insync_replicas: 2, ..start(&ALL, isr, 0) })
}

fn not_enough(in_sync: usize, present: usize) -> Result<(), LeaderError> {
    Err(LeaderError::NotEnoughReplicas { in_sync, present, needed: 2 })
}

#[test]
fn rejects_acks_all_while_too_few_are_in_sync() {
    let mut leader = leader(&[1]);
    assert_eq!(leader.check_in_sync(0), not_enough(1, 1));
    leader.set_min_insync_replicas(1);
    assert_eq!(leader.check_in_sync(0), Ok(()));
}

#[test]
fn rejects_acks_all_once_too_few_isr_members_are_connected() {
    let mut leader = leader(&ALL);
    let mut failed = Vec::new();
    [2, 3].into_iter().for_each(|node| subscribe(&mut leader, node, 0, 100));
    leader.wait_for_commit(5, 100, 60_000, 9);
    leader.on_follower_disconnected(2, stream(1), 1_000);
    leader.on_follower_disconnected(3, stream(1), 2_000);
    let due = 2_000 + DISCONNECT_GRACE_MS;
    assert_eq!(leader.check_in_sync(due - 1), Ok(()), "a connection may break and come back");
    leader.tick(due - 1, |requester, how| failed.push((requester, how)));
    assert_eq!(failed, []);
    assert_eq!(leader.next_tick_ms(), Some(1_000 + DISCONNECT_GRACE_MS));
    assert_eq!(leader.check_in_sync(due), not_enough(3, 1));
    leader.tick(due, |requester, how| failed.push((requester, how)));
    assert_eq!(failed, [(9, AckOutcome::NotEnoughReplicas)]);
    assert!(!leader.has_waiters());
}

#[test]
fn a_refused_connection_counts_at_once() {
    let mut leader = leader(&[1, 2]);
    leader.on_follower_refused(2, 10);
    assert_eq!(leader.check_in_sync(10), not_enough(2, 1));
}

#[test]
fn a_failed_dial_is_ignored_while_a_stream_is_active() {
    let mut leader = leader(&[1, 2]);
    subscribe(&mut leader, 2, 0, 0);
    leader.on_follower_refused(2, 10);
    assert_eq!(leader.check_in_sync(10_000), Ok(()));
}

#[test]
fn followers_have_the_grace_to_subscribe_to_a_new_leader() {
    let mut leader = leader(&[1, 2]);
    assert_eq!(leader.check_in_sync(DISCONNECT_GRACE_MS - 1), Ok(()));
    assert_eq!(leader.check_in_sync(DISCONNECT_GRACE_MS), not_enough(2, 1));
    subscribe(&mut leader, 2, 0, DISCONNECT_GRACE_MS);
    assert_eq!(leader.check_in_sync(DISCONNECT_GRACE_MS), Ok(()));
}

#[test]
fn a_shrink_below_the_minimum_fails_waiters_and_stops_the_high_watermark() {
    let mut leader = leader(&[1, 2]);
    subscribe(&mut leader, 2, 0, 0);
    leader.on_flushed(10, |_| {});
    leader.wait_for_commit(10, 0, 60_000, 9);
    ack(&mut leader, 2, 4, 1);
    assert_eq!(decide(&mut leader, 8, &ALL, &[1], 2), [(9, AckOutcome::NotEnoughReplicas)]);
    assert_eq!(leader.high_watermark(), 4, "KIP-966: what one replica has alone is not committed");
    decide(&mut leader, 9, &ALL, &[1, 2], 3);
    assert_eq!(ack(&mut leader, 2, 10, 4), []);
    assert_eq!(leader.high_watermark(), 10);
}

#[test]
fn the_minimum_is_capped_at_the_replication_factor() {
    let mut leader = Leader::<u32>::new(LeaderStart { min_insync_replicas: 2, ..start(&[1], &[1], 0) });
    assert_eq!(leader.check_in_sync(0), Ok(()));
    leader.on_flushed(3, |_| {});
    assert_eq!(leader.high_watermark(), 3);

    let mut leader = Leader::<u32>::new(LeaderStart { min_insync_replicas: 3, ..start(&[1, 2], &[1, 2], 0) });
    assert_eq!(leader.check_in_sync(0), Ok(()));
    decide(&mut leader, 8, &[1, 2], &[1], 0);
    assert_eq!(leader.check_in_sync(0), not_enough(1, 1));
}

#[test]
fn a_replica_that_is_being_added_does_not_raise_the_minimum() {
    let mut leader = Leader::<u32>::new(LeaderStart { min_insync_replicas: 2, ..start(&[1], &[1], 0) });
    let adding = PartitionUpdate {
        leader_epoch: 3,
        partition_epoch: 8,
        replicas: &[1, 2],
        isr: &[1],
        replication_factor: 1,
    };
    leader.on_partition(adding, 0, |_, _| {}).unwrap();
    assert_eq!(leader.check_in_sync(0), Ok(()));
    leader.on_flushed(3, |_| {});
    assert_eq!(leader.high_watermark(), 3);
    // The reassignment has completed, and the new replica has left the ISR.
    decide(&mut leader, 10, &[1, 2], &[1], 0);
    assert_eq!(leader.check_in_sync(0), not_enough(1, 1));
    leader.on_flushed(5, |_| {});
    assert_eq!(leader.high_watermark(), 3);
}

#[test]
fn only_a_follower_that_may_still_run_is_unreachable() {
    let mut leader = leader(&[1, 2]);
    subscribe(&mut leader, 2, 0, 0);
    leader.on_follower_disconnected(2, stream(1), 5_000);
    let later = 5_000 + DISCONNECT_GRACE_MS;
    assert!(!leader.has_unreachable_follower(later - 1) && !leader.is_stalled(later - 1));
    assert!(leader.has_unreachable_follower(later) && leader.is_stalled(later));
    leader.on_follower_refused(2, later);
    assert!(!leader.has_unreachable_follower(later) && leader.is_stalled(later));
}

#[test]
fn an_isolated_leader_fails_only_waits_for_a_missing_follower() {
    let mut leader = leader(&[1, 2]);
    subscribe(&mut leader, 2, 0, 0);
    leader.wait_for_write(10, 0, 60_000, 1);
    leader.wait_for_commit(10, 0, 60_000, 2);
    let mut failed_waiters = Vec::new();
    leader.on_isolated(5_000, |requester| failed_waiters.push(requester));
    assert_eq!(failed_waiters, [0; 0], "the follower is there");
    leader.on_follower_disconnected(2, stream(1), 5_000);
    leader.on_isolated(5_000 + DISCONNECT_GRACE_MS, |requester| failed_waiters.push(requester));
    assert_eq!(failed_waiters, [2]);
    leader.on_written(10, |requester| failed_waiters.push(requester));
    assert_eq!(failed_waiters, [2, 1], "acks=1 is acknowledged regardless");
}
