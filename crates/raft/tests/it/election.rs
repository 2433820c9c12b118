//! Elections: there is one leader at a time, a dead one is soon replaced, and a live one stays while only
//! others have trouble.

use std::time::{Duration, Instant};

use crate::common::{Cluster, eventually, ids};
use chronik_raft::WriteError;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_and_five_voters_elect_one() {
    for voters in [vec![1, 2, 3], vec![10, 20, 30, 40, 50]] {
        let cluster = Cluster::of(voters.clone()).await;
        let leader = cluster.leader().await;
        for node in cluster.nodes.values() {
            eventually("all know the leader", || node.leader() == Some(leader)).await;
            assert_eq!(node.is_leader(), node.status().node == leader);
            assert_eq!(node.status().voters.keys().copied().collect::<Vec<_>>(), voters);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_leads_when_the_leader_is_killed() {
    let mut cluster = Cluster::of([1, 2, 3]).await;
    let mut gaps = Vec::new();
    for round in 1..=3u64 {
        cluster.write(vec![ids(1)]).await;
        let leader = cluster.leader().await;
        let term = cluster.nodes[&leader].status().term;
        cluster.kill(leader);
        let killed = Instant::now();
        let next = cluster.leader().await;
        gaps.push(killed.elapsed().as_millis());
        assert_ne!(next, leader);
        assert!(cluster.nodes[&next].status().term > term);
        cluster.start(leader).await;
        cluster.agree(round).await;
    }
    println!("another led after {gaps:?} ms");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_connection_to_the_leader_is_no_election_while_it_lives() {
    let cluster = Cluster::of([1, 2, 3]).await;
    let leader = cluster.leader().await;
    let term = cluster.nodes[&leader].status().term;
    let follower = (1..=3).find(|id| *id != leader).expect("a follower");
    for _ in 0..20 {
        cluster.nodes[&follower].on_refused(leader);
        cluster.write(vec![ids(1)]).await;
    }
    assert_eq!(cluster.leader().await, leader);
    assert_eq!(cluster.nodes[&leader].status().term, term);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_healed_partition_does_not_depose_the_leader() {
    let cluster = Cluster::of([1, 2, 3]).await;
    let leader = cluster.leader().await;
    let term = cluster.nodes[&leader].status().term;
    let away = (1..=3).find(|id| *id != leader).expect("a follower");
    cluster.network.isolate(away, [1, 2, 3]);
    eventually("it misses its leader", || cluster.nodes[&away].leader().is_none()).await;
    cluster.write(vec![ids(1)]).await;
    // Long enough for it to have requested votes several times.
    let started = Instant::now();
    eventually("time passes", || started.elapsed() > Duration::from_secs(2)).await;
    assert_eq!(cluster.nodes[&away].status().term, term, "it stands for no election that it can't win");
    cluster.network.heal();
    eventually("it is back", || cluster.nodes[&away].leader() == Some(leader)).await;
    cluster.write(vec![ids(1)]).await;
    cluster.agree(2).await;
    assert_eq!(cluster.leader().await, leader);
    assert_eq!(cluster.nodes[&leader].status().term, term);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_one_way_partition_does_not_depose_the_leader() {
    let cluster = Cluster::of([1, 2, 3]).await;
    let leader = cluster.leader().await;
    let term = cluster.nodes[&leader].status().term;
    let deaf = (1..=3).find(|id| *id != leader).expect("a follower");
    cluster.network.block(leader, deaf);
    eventually("it misses its leader", || cluster.nodes[&deaf].leader().is_none()).await;
    let missed = Instant::now();
    eventually("time passes", || missed.elapsed() > Duration::from_secs(2)).await;
    cluster.write(vec![ids(1)]).await;
    assert_eq!(cluster.leader().await, leader);
    assert_eq!(cluster.nodes[&leader].status().term, term);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partitioned_leader_stops_serving_before_another_starts() {
    let cluster = Cluster::of([1, 2, 3]).await;
    for round in 0..2 {
        let old = cluster.leader().await;
        cluster.network.isolate(old, [1, 2, 3]);
        let next = loop {
            // Check the new leader first. In the other order, the old one might stop and the new one start between the
            // two checks.
            let others = cluster.nodes.iter().filter(|(id, node)| **id != old && node.is_leader());
            let next = others.map(|(id, _)| *id).next();
            let old_serves = cluster.nodes[&old].is_leader();
            assert!(!(next.is_some() && old_serves), "two leaders serve at once");
            match next {
                Some(next) => break next,
                None => tokio::time::sleep(Duration::from_micros(200)).await,
            }
        };
        eventually("the old one knows that it has no majority", || cluster.nodes[&old].leader().is_none())
            .await;
        let refused = cluster.nodes[&old].write(vec![ids(1)]).await;
        assert!(
            matches!(refused, Err(WriteError::NoQuorum { responding: 1, voters: 3, needed: 2 })),
            "{refused:?}"
        );
        cluster.nodes[&next].write(vec![ids(1)]).await.expect("written").remove(0).expect("accepted");
        cluster.network.heal();
        eventually("the old one follows", || cluster.nodes[&old].leader() == Some(next)).await;
        cluster.agree(round + 1).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_can_resign() {
    let cluster = Cluster::of([1, 2, 3]).await;
    let old = cluster.leader().await;
    let begun = Instant::now();
    // On a busy machine it may happen that no node takes over in time, and the old leader leads again.
    while !cluster.nodes[&old].step_down().await {
        assert!(begun.elapsed() < crate::common::TIMEOUT, "no other node becomes leader");
    }
    assert!(!cluster.nodes[&old].is_leader());
    let next = cluster.leader().await;
    assert_ne!(next, old);
    cluster.write(vec![ids(1)]).await;
    cluster.agree(1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_voter_leads_at_once() {
    let mut cluster = Cluster::empty(|_| {});
    cluster.start(7).await;
    let begun = Instant::now();
    cluster.nodes[&7].initialize(crate::common::addresses([7])).await.expect("begins");
    cluster.leader().await;
    let first = begun.elapsed();
    cluster.write(vec![ids(1)]).await;
    cluster.stop(7).await;
    let begun = Instant::now();
    cluster.start(7).await;
    cluster.leader().await;
    println!("a single voter led after {first:?}, and after a restart after {:?}", begun.elapsed());
    cluster.agree(1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_can_be_watched() {
    let mut cluster = Cluster::of([1, 2, 3]).await;
    let leader = cluster.leader().await;
    let follower = (1..=3).find(|id| *id != leader).expect("a follower");
    let mut watch = cluster.nodes[&follower].watch();
    watch.wait_for(|known| known.leader == Some(leader)).await.expect("known");
    cluster.kill(leader);
    watch.wait_for(|known| known.leader.is_none()).await.expect("missed");
    watch.wait_for(|known| known.leader.is_some_and(|next| next != leader)).await.expect("elected");
}
