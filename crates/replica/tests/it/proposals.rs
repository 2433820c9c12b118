//! ISR shrink and expand proposals, and the effect of an in-flight proposal on the high watermark (KIP-497).

use chronik_replica::{DISCONNECT_GRACE_MS, MemberState, PROPOSAL_RETRY_MS, ProposalFailure, StreamStart};

use crate::world::{LAG_MS, ack, decide, leader, nodes, propose, stream, subscribe};

const ALL: [i32; 3] = [1, 2, 3];

#[test]
fn a_member_that_lags_for_too_long_is_removed() {
    let mut leader = leader(&ALL, &ALL, 0);
    [2, 3].into_iter().for_each(|node| subscribe(&mut leader, node, 0, 0));
    // After a long idle period, the lag counts from the append.
    const AT: u64 = 7 * LAG_MS;
    leader.on_appended(10, AT);
    leader.on_flushed(10, |_| {});
    ack(&mut leader, 2, 10, AT + 100);
    assert_eq!(propose(&mut leader, AT + LAG_MS - 1), None);
    assert_eq!(leader.next_tick_ms(), Some(AT + LAG_MS));
    let proposal = propose(&mut leader, AT + LAG_MS).unwrap();
    assert_eq!(nodes(&proposal), [1, 2]);
    assert_eq!((proposal.leader_epoch, proposal.partition_epoch), (3, 7));
    assert_eq!(leader.high_watermark(), 0, "a removal counts once it is decided");
    decide(&mut leader, 8, &ALL, &[1, 2], AT + LAG_MS + 5);
    assert_eq!(leader.high_watermark(), 10);
}

#[test]
fn a_member_that_reaches_earlier_log_ends_in_time_stays() {
    let mut leader = leader(&[1, 2], &[1, 2], 0);
    subscribe(&mut leader, 2, 0, 0);
    // The follower is always one step behind, but never two.
    for step in 1..100 {
        leader.on_appended(step * 10, step as u64 * 1_000);
        leader.on_flushed(step * 10, |_| {});
        ack(&mut leader, 2, step * 10 - 5, step as u64 * 1_000);
        assert_eq!(propose(&mut leader, step as u64 * 1_000), None);
    }
}

#[test]
fn a_member_that_moves_but_never_catches_up_leaves() {
    let mut leader = leader(&[1, 2], &[1, 2], 0);
    subscribe(&mut leader, 2, 0, 0);
    leader.on_appended(1_000_000, 0);
    for now in 1..20 {
        ack(&mut leader, 2, now as i64, now * 500);
    }
    let proposal = propose(&mut leader, LAG_MS).unwrap();
    assert_eq!(nodes(&proposal), [1]);
}

#[test]
fn reaching_a_target_late_does_not_restart_the_lag_time() {
    let mut leader = leader(&[1, 2], &[1, 2], 0);
    subscribe(&mut leader, 2, 0, 0);
    leader.on_appended(10, 1_000);
    leader.on_appended(20, 1_000 + LAG_MS / 4);
    leader.on_appended(30, 1_000 + LAG_MS / 4 + 1);
    ack(&mut leader, 2, 10, 900 + LAG_MS);
    assert_eq!(leader.next_tick_ms(), Some(1_000 + LAG_MS / 4 + LAG_MS), "the append of 20 counts");
    ack(&mut leader, 2, 20, 950 + LAG_MS);
    assert_eq!(leader.next_tick_ms(), Some(900 + LAG_MS + LAG_MS), "rechecked on the acknowledgement");
    ack(&mut leader, 2, 30, 960 + LAG_MS);
    assert_eq!(leader.next_tick_ms(), None);
}

#[test]
fn a_member_that_is_gone_leaves_though_it_misses_nothing() {
    let mut leader = leader(&[1, 2], &[1, 2], 0);
    subscribe(&mut leader, 2, 0, 0);
    leader.on_follower_disconnected(2, stream(1), 500);
    assert_eq!(propose(&mut leader, 500 + DISCONNECT_GRACE_MS - 1), None);
    assert_eq!(nodes(&propose(&mut leader, 500 + DISCONNECT_GRACE_MS).unwrap()), [1]);
}

#[test]
fn a_member_that_never_came_has_the_lag_time_only_while_it_is_connected() {
    let mut leader = leader(&[1, 2, 3], &[1, 2, 3], 0);
    leader.on_follower_unconnected(2, 100);
    assert_eq!(leader.lag(100).next().unwrap().state, MemberState::NeverSubscribed);
    assert_eq!(propose(&mut leader, 100 + DISCONNECT_GRACE_MS - 1), None);
    assert_eq!(nodes(&propose(&mut leader, 100 + DISCONNECT_GRACE_MS).unwrap()), [1, 3]);
}

#[test]
fn a_streaming_member_is_not_marked_unconnected() {
    let mut leader = leader(&[1, 2], &[1, 2], 0);
    subscribe(&mut leader, 2, 0, 0);
    leader.on_follower_unconnected(2, 100);
    assert_eq!(propose(&mut leader, 100 + DISCONNECT_GRACE_MS), None);
}

#[test]
fn a_member_whose_connection_is_refused_leaves_at_once() {
    let mut leader = leader(&[1, 2], &[1, 2], 0);
    leader.on_follower_refused(2, 5);
    assert_eq!(leader.next_tick_ms(), Some(5));
    assert_eq!(nodes(&propose(&mut leader, 5).unwrap()), [1]);
}

#[test]
fn a_member_with_an_unwritable_disk_leaves_at_once_and_rejoins_after_subscribing() {
    let mut leader = leader(&[1, 2], &[1, 2], 0);
    subscribe(&mut leader, 2, 0, 0);
    leader.on_written(10, |_| {});
    leader.on_flushed(10, |_| {});
    leader.on_follower_unable(2, stream(0), 4);
    assert_eq!(propose(&mut leader, 4), None, "of an earlier stream");
    leader.on_follower_unable(2, stream(1), 5);
    assert_eq!(leader.lag(5).next().unwrap().state, MemberState::Unable);
    assert_eq!(leader.next_tick_ms(), Some(5));
    assert_eq!(nodes(&propose(&mut leader, 5).unwrap()), [1]);
    decide(&mut leader, 8, &[1, 2], &[1], 6);
    assert_eq!(leader.high_watermark(), 10);
    let again = StreamStart { node: 2, epoch: 3, stream: stream(2), flushed_end: 10 };
    assert_eq!(propose(&mut leader, 7), None, "not while it can't write");
    leader.on_follower_subscribed(again, 8, |_| {}).unwrap();
    assert_eq!(nodes(&propose(&mut leader, 8).unwrap()), [1, 2]);
}

#[test]
fn a_member_that_declines_to_subscribe_leaves_at_once() {
    let mut leader = leader(&[1, 2], &[1, 2], 0);
    leader.on_follower_unable(2, stream(3), 5);
    assert_eq!(nodes(&propose(&mut leader, 5).unwrap()), [1]);
}

#[test]
fn a_member_that_lost_what_is_committed_leaves_at_once() {
    let mut leader = leader(&[1, 2], &[1, 2], 0);
    subscribe(&mut leader, 2, 0, 0);
    leader.on_flushed(10, |_| {});
    ack(&mut leader, 2, 10, 1);
    let again = StreamStart { node: 2, epoch: 3, stream: stream(2), flushed_end: 6 };
    leader.on_follower_subscribed(again, 2, |_| {}).unwrap();
    assert_eq!(leader.high_watermark(), 10);
    assert_eq!(nodes(&propose(&mut leader, 2).unwrap()), [1]);
}

#[test]
fn joining_requires_the_high_watermark_and_the_epoch_start() {
    let mut leader = leader(&[1, 2], &[1], 10);
    assert_eq!(leader.high_watermark(), 10);
    subscribe(&mut leader, 2, 9, 0);
    assert_eq!(propose(&mut leader, 1), None);
    ack(&mut leader, 2, 10, 2);
    let proposal = propose(&mut leader, 2).unwrap();
    assert_eq!(proposal.isr, [(1, -1), (2, 50)], "with the broker epoch that it subscribed with");
    assert_eq!(propose(&mut leader, 3), None, "one at a time");
}

#[test]
fn a_disconnected_or_ineligible_follower_does_not_join() {
    let mut leader = leader(&[1, 2], &[1], 0);
    subscribe(&mut leader, 2, 0, 0);
    assert_eq!(leader.next_tick_ms(), Some(0));
    assert_eq!(leader.propose(5, |node, broker_epoch| (node, broker_epoch) != (2, 50)), None);
    assert_eq!(leader.next_tick_ms(), Some(5 + PROPOSAL_RETRY_MS), "rechecked only after the backoff");
    leader.on_follower_disconnected(2, stream(1), 6);
    assert_eq!(propose(&mut leader, 5 + PROPOSAL_RETRY_MS), None);
    assert_eq!(leader.next_tick_ms(), None);
}

#[test]
fn a_proposed_member_counts_immediately() {
    let mut leader = leader(&[1, 2], &[1], 0);
    subscribe(&mut leader, 2, 0, 0);
    propose(&mut leader, 1).unwrap();
    leader.on_flushed(5, |_| {});
    assert_eq!(leader.high_watermark(), 0);
    ack(&mut leader, 2, 5, 2);
    assert_eq!(leader.high_watermark(), 5);
}

#[test]
fn a_rejected_proposal_no_longer_counts() {
    let mut leader = leader(&[1, 2], &[1], 0);
    subscribe(&mut leader, 2, 0, 0);
    propose(&mut leader, 1).unwrap();
    leader.on_flushed(5, |_| {});
    leader.on_proposal_failed(7, ProposalFailure::Refused, 2);
    assert_eq!(leader.on_flushed(6, |_| {}).high_watermark, 6);
    assert!(!leader.is_proposing());
}

#[test]
fn a_proposal_without_a_response_still_counts_and_is_retried() {
    let mut leader = leader(&[1, 2], &[1], 0);
    subscribe(&mut leader, 2, 0, 0);
    let first = propose(&mut leader, 1).unwrap();
    leader.on_proposal_failed(7, ProposalFailure::Unknown, 2);
    assert_eq!(propose(&mut leader, 3), None);
    assert_eq!(leader.next_tick_ms(), Some(2 + PROPOSAL_RETRY_MS));
    assert_eq!(propose(&mut leader, 2 + PROPOSAL_RETRY_MS), Some(first));
    // The second copy is rejected, but the first may still be accepted.
    leader.on_proposal_failed(7, ProposalFailure::Refused, 500);
    leader.on_flushed(5, |_| {});
    assert_eq!(leader.high_watermark(), 0);
    decide(&mut leader, 8, &[1, 2], &[1], 600);
    assert_eq!(leader.high_watermark(), 5, "the partition epoch that it was made on has passed");
}

#[test]
fn uncertain_membership_is_resolved_by_proposing_the_unchanged_isr() {
    let mut leader = leader(&[1, 2], &[1], 0);
    subscribe(&mut leader, 2, 0, 0);
    propose(&mut leader, 1).unwrap();
    leader.on_proposal_failed(7, ProposalFailure::Unknown, 2);
    leader.on_follower_disconnected(2, stream(1), 3);
    leader.on_flushed(5, |_| {});
    assert_eq!(leader.high_watermark(), 0, "the dead candidate may be in the ISR");
    let due = leader.next_tick_ms().unwrap();
    assert_eq!(nodes(&propose(&mut leader, due).unwrap()), [1]);
    decide(&mut leader, 8, &[1, 2], &[1], due + 1);
    assert_eq!(leader.high_watermark(), 5);
}

#[test]
fn the_failure_of_an_earlier_proposal_does_not_affect_the_current_one() {
    let mut leader = leader(&ALL, &[1], 0);
    subscribe(&mut leader, 2, 0, 0);
    propose(&mut leader, 1).unwrap();
    decide(&mut leader, 8, &ALL, &[1, 2], 2);
    subscribe(&mut leader, 3, 0, 3);
    propose(&mut leader, 3).unwrap();
    leader.on_proposal_failed(7, ProposalFailure::Refused, 4);
    assert!(leader.is_proposing());
}

#[test]
fn replicas_come_and_go_by_decision() {
    let mut leader = leader(&[1, 2], &[1, 2], 0);
    decide(&mut leader, 8, &[1, 2, 4], &[1, 2], 0);
    subscribe(&mut leader, 4, 0, 1);
    decide(&mut leader, 9, &[1, 4], &[1, 4], 2);
    assert_eq!(leader.isr().collect::<Vec<_>>(), [1, 4]);
    leader.on_flushed(5, |_| {});
    ack(&mut leader, 4, 5, 3);
    assert_eq!(leader.high_watermark(), 5);
    assert!(leader.on_follower_flushed(2, 3, stream(1), 5, 4, |_| {}).is_err());
}
