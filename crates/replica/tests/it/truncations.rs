//! A follower has records that its leader lacks.

use chronik_replica::{CommitEvidence, HANDOVER_MS, Leader, TruncationRequest, TruncationVerdict};

use crate::world::*;

const fn request(evidence: CommitEvidence) -> TruncationRequest {
    TruncationRequest { leader_epoch: 3, offset: 10, evidence }
}

/// A leader that was elected with 10 records, and has appended `more`.
fn elected(isr: &[i32], min_insync_replicas: usize, more: i64) -> Leader<u32> {
    let mut leader =
        Leader::new(chronik_replica::LeaderStart { min_insync_replicas, ..start(&[1, 2], isr, 10) });
    leader.on_flushed(10 + more, |_| {});
    leader
}

#[test]
fn the_longer_log_wins_over_an_unconfirmed_one_unless_that_costs_records() {
    use CommitEvidence::{Committed, MaybeGivenUp};
    use TruncationVerdict::*;
    // The verdicts with a confirmed and with an unconfirmed leader.
    for (isr, min_isr, more, evidence, expected) in [
        (&[1][..], 1, 0, CommitEvidence::None, [Truncate, HandOver]),
        (&[1, 2], 2, 5, CommitEvidence::None, [Truncate, HandOver]),
        (&[1], 2, 5, CommitEvidence::None, [Truncate, HandOver]),
        (&[1], 1, 5, CommitEvidence::None, [Truncate, Unconfirmed]),
        (&[1], 2, 5, Committed, [HandOver, HandOver]),
        (&[1], 1, 5, Committed, [Conflict, Conflict]),
        (&[1], 2, 5, MaybeGivenUp, [Truncate, HandOver]),
        (&[1], 1, 5, MaybeGivenUp, [Truncate, Conflict]),
    ] {
        let verdicts = [None, Some(10)]
            .map(|end| elected(isr, min_isr, more).on_truncation_request(2, request(evidence), end, true, 0));
        assert_eq!(verdicts, expected, "{isr:?}, {min_isr}, {more}, {evidence:?}");
    }
}

#[test]
fn a_handover_gives_up_no_older_records_than_a_member_of_the_isr_may_lack() {
    let verdict = |mut leader: Leader<u32>, now_ms| {
        leader.on_truncation_request(2, request(CommitEvidence::None), Some(10), true, now_ms)
    };
    let lag_ms = start(&[1, 2], &[1], 10).lag_time_max_ms;
    assert_eq!(verdict(elected(&[1], 2, 5), lag_ms), TruncationVerdict::HandOver);
    assert_eq!(verdict(elected(&[1], 2, 5), lag_ms + 1), TruncationVerdict::Unconfirmed);
    let in_later_epoch = chronik_replica::LeaderStart {
        min_insync_replicas: 2,
        high_watermark: 10,
        ..start(&[1, 2], &[1], 15)
    };
    assert_eq!(verdict(Leader::new(in_later_epoch), 0), TruncationVerdict::Unconfirmed);
}

#[test]
fn a_divergence_within_the_recovered_log_is_not_caused_by_the_restart() {
    let mut leader = elected(&[1, 2], 2, 5);
    let verdict = leader.on_truncation_request(2, request(CommitEvidence::None), Some(11), true, 0);
    assert_eq!(verdict, TruncationVerdict::Truncate);
}

#[test]
fn a_follower_that_cannot_be_elected_retries_and_delays_nothing() {
    let committed = request(CommitEvidence::Committed);
    let stale = TruncationRequest { leader_epoch: 2, ..committed };
    for (node, request, may_lead) in [(2, committed, false), (2, stale, true), (3, committed, true)] {
        let mut leader = elected(&[1], 1, 0);
        assert_eq!(leader.on_truncation_request(node, request, None, may_lead, 0), TruncationVerdict::Retry);
        assert_eq!(leader.on_flushed(15, |_| {}).high_watermark, 15);
    }
}

#[test]
fn nothing_is_committed_while_the_election_of_a_handover_may_succeed() {
    let mut leader = elected(&[1], 1, 0);
    let hand_over = |leader: &mut Leader<u32>| {
        let verdict = leader.on_truncation_request(2, request(CommitEvidence::None), Some(10), true, 0);
        assert_eq!(verdict, TruncationVerdict::HandOver);
    };
    hand_over(&mut leader);
    assert_eq!(leader.on_flushed(15, |_| {}).high_watermark, 10);
    hand_over(&mut leader);
    // The election has failed, or is still in flight.
    assert_eq!((propose(&mut leader, HANDOVER_MS - 1), leader.next_tick_ms()), (None, Some(HANDOVER_MS)));
    assert_eq!(nodes(&propose(&mut leader, HANDOVER_MS).unwrap()), [1]);
    assert_eq!(leader.high_watermark(), 10);
    decide(&mut leader, 8, &[1, 2], &[1], HANDOVER_MS);
    assert_eq!(leader.high_watermark(), 15);
}
