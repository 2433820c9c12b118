//! The leader of a mirror topic, whose batches have the source's epochs.

use chronik_replica::{Leader, LeaderStart, SubscriptionRequest, SubscriptionResponse};

use crate::world::{decide, leader, start, stream, subscribe};

#[test]
fn a_leader_is_reconciled_once_every_electable_replica_has_subscribed() {
    let mut leader = leader(&[1, 2, 3], &[1, 2, 3], 10);
    subscribe(&mut leader, 2, 10, 0);
    assert!(!leader.is_reconciled());
    decide(&mut leader, 8, &[1, 2, 3], &[1, 2], 0);
    assert!(leader.is_reconciled());

    let below_min = Leader::<u32>::new(LeaderStart { min_insync_replicas: 2, ..start(&[1, 2], &[1], 10) });
    assert!(!below_min.is_reconciled());
}

#[test]
fn a_first_subscription_keeps_nothing_beyond_the_epoch_start() {
    let mut leader = leader(&[1, 2], &[1], 10);
    leader.on_appended(30, 0);
    let granted = SubscriptionResponse::Stream { high_watermark: 10, log_start: 0 };
    let check = |leader: &Leader<u32>, log_end, last_epoch| {
        let request =
            SubscriptionRequest { epoch: 3, stream: stream(2), log_end, flushed_end: log_end, last_epoch };
        leader.check_mirror_subscription(2, &request, granted)
    };
    assert_eq!(
        check(&leader, 20, 1),
        SubscriptionResponse::Diverged { epoch: 1, end_offset: 10, log_start: 0 }
    );
    assert_eq!(check(&leader, 10, 1), granted);
    assert_eq!(check(&leader, 20, -1), granted, "an empty log that starts at the end of the remote one");
    subscribe(&mut leader, 2, 10, 0);
    assert_eq!(check(&leader, 20, 1), granted);
}
