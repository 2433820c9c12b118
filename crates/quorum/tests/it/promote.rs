//! A follower is made the voter, and the earlier voter comes back.

use crate::common::*;
use chronik_base::{NodeId, Random};
use chronik_meta::{Command, Reply};
use chronik_quorum::{Invitation, InviteResponse, Quorum, QuorumMode, QuorumRole, kind};
use std::time::{Duration, SystemTime};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_takes_over_and_the_old_voter_steps_back() {
    let net = Net::new();
    let one = net.start(1, QuorumMode::Single).await;
    let two = net.start(2, observer(&[1])).await;
    let three = net.start(3, observer(&[1])).await;
    all_ready(&[&two, &three]).await;
    done(&one, vec![topic("kept", 1, &[&[1, 2, 3]])]).await;
    all_alike(&[&one, &two, &three]).await;
    let cluster = one.image().cluster_id();

    // For a while the voter continues with changes that are not replicated.
    net.isolate(1);
    done(&one, vec![topic("lost", 2, &[&[1]])]).await;
    net.kill(1, true).await;
    net.heal();
    assert!(three.promote().await.is_ok());
    assert_eq!(three.status().role, QuorumRole::Voter);
    assert!(three.promote().await.unwrap_err().contains("already"));
    until("node 2 follows node 3", || two.leader() == Some(3)).await;
    until("the dead voter is fenced", || two.image().broker(1).unwrap().fenced).await;
    all_ready(&[&two, &three]).await;
    done(&two, vec![topic("new", 3, &[&[2, 3]])]).await;
    all_alike(&[&two, &three]).await;
    assert_ne!(leader_of(&two.image(), "kept", 0), 1);

    // The old voter starts as it always did.
    let how = How { cluster_id: Some(cluster), ..How::new(1) };
    let one = net.start_as(1, QuorumMode::Single, how).await;
    until("it steps back", || one.status().role == QuorumRole::Observer && one.leader() == Some(3)).await;
    all_ready(&[&one]).await;
    all_alike(&[&one, &two, &three]).await;
    assert!(one.image().topic("lost").is_none());
    assert!(one.image().topic("new").is_some());
    done(&one, vec![topic("by-the-old-one", 4, &[&[1]])]).await;

    // The roles survive a restart, regardless of the start mode.
    for node in [1, 3] {
        net.kill(node, true).await;
    }
    let three = net.start_as(3, observer(&[1]), How { cluster_id: Some(cluster), ..How::new(3) }).await;
    assert_eq!(three.status().role, QuorumRole::Voter);
    let one = net.start_as(1, QuorumMode::Single, how).await;
    assert_eq!(one.status().role, QuorumRole::Observer);
    all_ready(&[&one, &two, &three]).await;
    all_alike(&[&one, &two, &three]).await;
    net.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partitioned_voter_steps_down_too() {
    let net = Net::new();
    let one = net.start(1, QuorumMode::Single).await;
    let two = net.start(2, observer(&[1])).await;
    all_ready(&[&two]).await;
    net.isolate(1);
    two.promote().await.unwrap();
    done(&two, vec![topic("new", 1, &[&[2]])]).await;
    assert!(one.is_leader(), "it has not been notified yet");
    net.heal();
    until("it hears", || !one.is_leader() && one.leader() == Some(2)).await;
    all_ready(&[&one]).await;
    all_alike(&[&one, &two]).await;
    assert_eq!(one.status().generation, 1);
    net.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replaced_voter_is_not_ready_with_its_own_metadata() {
    let net = Net::new();
    let one = net.start(1, QuorumMode::Single).await;
    let two = net.start(2, observer(&[1])).await;
    all_ready(&[&one, &two]).await;
    net.lose_calls(1, 2, kind::FETCH_METADATA);
    two.promote().await.unwrap();
    until("it steps down", || one.status().role == QuorumRole::Observer).await;
    assert!(one.not_ready().is_some_and(|reason| reason.contains("promoted")), "{:?}", one.not_ready());
    net.heal();
    all_ready(&[&one]).await;
    done(&one, vec![topic("new", 1, &[&[1]])]).await;
    net.close().await;
}

/// The first of a thousand producer ids that a node is given.
async fn producer_ids(node: &Quorum) -> i64 {
    match node.commit(vec![Command::AllocateProducerIds { count: 1_000 }]).await.remove(0) {
        Ok(Reply::ProducerIds { first, .. }) => first,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_producer_id_is_given_out_by_two_voters() {
    let net = Net::new();
    let one = net.start(1, QuorumMode::Single).await;
    let two = net.start(2, observer(&[1])).await;
    let three = net.start(3, observer(&[1])).await;
    all_ready(&[&two, &three]).await;
    for node in [1, 2, 3] {
        net.isolate(node);
    }
    let mut firsts = vec![producer_ids(&one).await];
    for node in [&two, &three] {
        node.promote().await.unwrap();
        firsts.push(producer_ids(node).await);
    }
    assert!(firsts[1] > firsts[2], "node 2 will go on, and would come to what node 3 gave out: {firsts:?}");
    firsts.sort_unstable();
    assert!(firsts.windows(2).all(|pair| pair[1] - pair[0] >= 1_000), "{firsts:?}");
    net.close().await;
}

/// A follower that learned of a new voter, and joined a Raft quorum before it had that voter's metadata.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quorum_hands_on_its_metadata_whatever_its_voters_followed_before() {
    let net = Net::new();
    let standing = "format = 1\ngeneration = 1\ndata_generation = 0\nsources = \"\"\n";
    std::fs::write(net.dir(1).join("quorum.toml"), standing).unwrap();
    let one = net.start(1, voters(&[1])).await;
    all_ready(&[&one]).await;
    let two = net.start(2, observer(&[1])).await;
    all_ready(&[&two]).await;
    all_alike(&[&one, &two]).await;
    net.close().await;
}

/// Two operators on opposite sides of a network partition.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_two_that_were_promoted_at_once_one_goes_on() {
    let net = Net::new();
    let one = net.start(1, QuorumMode::Single).await;
    let two = net.start(2, observer(&[1])).await;
    let three = net.start(3, observer(&[1])).await;
    all_ready(&[&two, &three]).await;
    for node in [1, 2, 3] {
        net.isolate(node);
    }
    for (node, id) in [(&two, 2), (&three, 3)] {
        node.promote().await.unwrap();
        done(node, vec![topic(&format!("of-{id}"), id as u8, &[&[id]])]).await;
    }
    net.heal();
    until("one decides", || [&one, &two, &three].iter().all(|node| node.leader() == Some(2))).await;
    all_alike(&[&one, &two, &three]).await;
    assert!(three.image().topic("of-2").is_some() && three.image().topic("of-3").is_none());
    assert_eq!(three.status().role, QuorumRole::Observer);
    net.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_invitation_of_a_replaced_voter_is_no_problem_once_it_follows() {
    let net = Net::new();
    let one = net.start(1, QuorumMode::Single).await;
    let two = net.start(2, observer(&[1])).await;
    all_ready(&[&two]).await;
    net.isolate(1);
    two.promote().await.unwrap();
    let invitation = Invitation {
        cluster_id: one.image().cluster_id(),
        leader: 1,
        leader_address: address(1),
        node_id: 2,
    };
    let response = two.handle(1, kind::INVITE, invitation.encode()).await.unwrap();
    assert!(matches!(InviteResponse::decode(response).unwrap(), InviteResponse::Refused(_)));
    let complains = || two.status().problems.iter().any(|problem| problem.contains("with the same data"));
    assert!(complains());
    net.heal();
    until("it follows", || one.leader() == Some(2) && !complains()).await;
    net.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn isolated_voters_assign_different_epochs() {
    let net = Net::new();
    let one = net.start(1, QuorumMode::Single).await;
    let two = net.start(2, observer(&[1])).await;
    let three = net.start(3, observer(&[1])).await;
    let nodes = [&one, &two, &three];
    all_ready(&[&two, &three]).await;
    done(&one, vec![topic("t", 1, &[&[2, 3, 1]])]).await;
    all_alike(&nodes).await;
    for node in [1, 2, 3] {
        net.isolate(node);
    }
    two.promote().await.unwrap();
    three.promote().await.unwrap();
    until("each has itself for the leader", || {
        nodes.iter().all(|node| leader_of(&node.image(), "t", 0) == node.status().node)
    })
    .await;
    let epochs = nodes.map(|node| node.image().partition("t", 0).unwrap().leader_epoch);
    assert!(epochs[0] + 1_000 < epochs[2] && epochs[2] + 1_000 < epochs[1], "{epochs:?}");
    net.heal();
    until("one decides", || nodes.iter().all(|node| node.leader() == Some(2))).await;
    all_alike(&nodes).await;
    assert!(two.image().partition("t", 0).unwrap().leader_epoch >= epochs[1]);
    net.close().await;
}

/// Voters are isolated and replaced at random moments, even while they are still receiving their predecessor's
/// metadata. Changes that only the replaced voter committed are discarded on all nodes or on none.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn however_voters_are_replaced_all_nodes_come_to_the_same_metadata() {
    let first = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64;
    let runs: Vec<_> = (first..first + 6).map(|seed| tokio::spawn(replace_voters(seed))).collect();
    for run in runs {
        run.await.unwrap();
    }
}

async fn replace_voters(seed: u64) {
    println!("seed {seed}");
    let mut random = Random::new(seed);
    let net = Net::new();
    let mut nodes = vec![net.start(1, QuorumMode::Single).await];
    for node in [2, 3] {
        nodes.push(net.start(node, observer(&[1])).await);
    }
    all_ready(&nodes.iter().collect::<Vec<_>>()).await;
    let mut voter = 0;
    for round in 1..=5_u8 {
        let next = (voter + 1 + random.below(2) as usize) % 3;
        net.isolate(voter as NodeId + 1);
        nodes[next].promote().await.unwrap();
        let (old, new) = (nodes[voter].clone(), nodes[next].clone());
        // The old voter commits an unreplicated change at the moment when it is replaced.
        let lost = tokio::spawn(async move {
            for change in 0..4 {
                let name = format!("lost-{round}-{change}");
                let _ = old.commit(vec![topic(&name, 100 + round * 10 + change, &[&[1]])]).await;
            }
        });
        // It accepts topics as soon as it has unfenced itself.
        let (id, name) = (new.status().node, format!("kept-{round}"));
        let taken = async {
            while new.image().topic(&name).is_none() {
                let _ = new.commit(vec![topic(&name, round, &[&[id]])]).await;
            }
        };
        tokio::time::timeout(LONG, taken).await.unwrap();
        tokio::time::sleep(Duration::from_millis(random.below(20))).await;
        net.heal();
        until("all have heard of it", || {
            nodes.iter().all(|node| node.status().generation >= u64::from(round))
        })
        .await;
        tokio::time::sleep(Duration::from_millis(random.below(4))).await;
        lost.await.unwrap();
        voter = next;
    }
    all_alike(&nodes.iter().collect::<Vec<_>>()).await;
    assert!(nodes[0].image().topic("kept-5").is_some());
    net.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn observers_of_a_quorum_are_not_promoted() {
    let net = Net::new();
    let one = net.start(1, voters(&[1, 2])).await;
    let two = net.start(2, voters(&[1, 2])).await;
    let three = net.start(3, observer(&[1, 2])).await;
    all_ready(&[&one, &two, &three]).await;
    assert!(three.promote().await.unwrap_err().contains("they elect a leader automatically"));
    assert!(one.promote().await.unwrap_err().contains("Raft"));
    net.close().await;
}

/// Both remember the promotion when they become voters. From then on, the quorum's commits are authoritative.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_promoted_before_a_quorum_follows_after_it() {
    let net = Net::new();
    let one = net.start(1, QuorumMode::Single).await;
    let two = net.start(2, observer(&[1])).await;
    all_ready(&[&two]).await;
    net.isolate(1);
    two.promote().await.unwrap();
    net.heal();
    until("the earlier voter follows", || one.leader() == Some(2)).await;
    all_ready(&[&one]).await;
    all_alike(&[&one, &two]).await;
    let cluster = one.image().cluster_id();
    let how = |node| How { cluster_id: Some(cluster), ..How::new(node) };
    for node in [1, 2] {
        net.kill(node, true).await;
    }
    drop((one, two));
    let two = net.start_as(2, voters(&[1, 2]), how(2)).await;
    let one = net.start_as(1, voters(&[1, 2]), how(1)).await;
    all_ready(&[&one, &two]).await;
    until("both vote", || [&one, &two].iter().all(|node| node.status().voters.len() == 2)).await;
    done(&one, vec![topic("of-both", 1, &[&[1]])]).await;

    let removed = async {
        while one.status().voters.len() > 1 {
            if let Err(problem) = one.remove_voter(2).await {
                println!("{problem}");
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(LONG, removed).await.unwrap();
    net.kill(2, true).await;
    drop(two);
    until("the other one decides", || one.is_leader()).await;
    let two = net.start_as(2, observer(&[1]), how(2)).await;
    assert_eq!(two.status().role, QuorumRole::Observer);
    all_ready(&[&two]).await;
    all_alike(&[&one, &two]).await;
    assert!(two.image().topic("of-both").is_some());

    // The last voter goes on alone, though it was replaced before.
    net.kill(1, true).await;
    drop(one);
    let one = net.start_as(1, QuorumMode::Single, how(1)).await;
    assert_eq!(one.status().role, QuorumRole::Voter);
    assert!(one.image().topic("of-both").is_some());
    net.close().await;
}

/// It was killed after its promotion became visible, and before it had raised the epochs.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_promotion_that_was_interrupted_is_completed_once() {
    let net = Net::new();
    let one = net.start(1, QuorumMode::Single).await;
    let two = net.start(2, observer(&[1])).await;
    all_ready(&[&two]).await;
    done(&one, vec![topic("t", 1, &[&[2, 1]])]).await;
    all_alike(&[&one, &two]).await;
    let before = two.image();
    for node in [1, 2] {
        net.kill(node, true).await;
    }
    let standing = "format = 1\ngeneration = 1\ndata_generation = 0\ndecides = true\nsources = \"1\"\n";
    std::fs::write(net.dir(2).join("quorum.toml"), standing).unwrap();

    let how = How { cluster_id: Some(before.cluster_id()), ..How::new(2) };
    let epoch = |node: &Quorum| node.image().partition("t", 0).unwrap().leader_epoch;
    let two = net.start_as(2, observer(&[1]), how).await;
    let (first, ids) = (epoch(&two), two.image().next_producer_id());
    assert!(first >= before.partition("t", 0).unwrap().leader_epoch + 10_000, "{first}");
    assert!(ids > before.next_producer_id(), "{ids}");
    assert_eq!(two.status().generation, 2, "others may know the first one without the new epochs");

    net.kill(2, true).await;
    let two = net.start_as(2, observer(&[1]), how).await;
    assert!(epoch(&two) < first + 10_000);
    assert_eq!((two.image().next_producer_id(), two.status().generation), (ids, 2));
    net.close().await;
}
