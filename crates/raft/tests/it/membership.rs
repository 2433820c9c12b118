//! Adding and removing voters.

use crate::common::{Cluster, addresses, eventually, ids};
use chronik_raft::{ChangeError, RaftRole, WriteError};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn voters_are_added_and_the_first_ones_may_go() {
    let mut cluster = Cluster::of([1]).await;
    for _ in 0..5 {
        cluster.write(vec![ids(1)]).await;
    }
    for node in [2, 3] {
        cluster.start(node).await;
        assert!(!cluster.nodes[&node].is_initialized());
        cluster.add_voter(1, node, &format!("host-{node}:9092")).await;
    }
    cluster.agree(5).await;
    assert_eq!(cluster.nodes[&1].status().voters, addresses([1, 2, 3]));
    eventually("all know", || cluster.nodes[&3].status().voters == addresses([1, 2, 3])).await;
    // A leader may remove itself. The others then elect one of them.
    let leader = cluster.leader().await;
    cluster.nodes[&leader].remove_voter(leader).await.expect("removed");
    let next = cluster.leader_but(leader).await;
    cluster.voters(next, 2).await;
    assert!(!cluster.nodes[&next].status().voters.contains_key(&leader));
    cluster.kill(leader);
    cluster.write(vec![ids(1)]).await;
    cluster.agree(6).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_voter_is_not_disruptive_and_can_be_added_again() {
    let cluster = Cluster::of([1, 2, 3]).await;
    let leader = cluster.leader().await;
    let term = cluster.nodes[&leader].status().term;
    let gone = (1..=3).find(|id| *id != leader).expect("a follower");
    cluster.nodes[&leader].remove_voter(gone).await.expect("removed");
    eventually("it misses its leader", || cluster.nodes[&gone].leader().is_none()).await;
    for _ in 0..20 {
        cluster.write(vec![ids(1)]).await;
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    assert_eq!(cluster.nodes[&leader].status().term, term);
    assert!(cluster.nodes[&leader].is_leader());
    cluster.add_voter(leader, gone, "host-again:9092").await;
    cluster.agree(20).await;
    assert_eq!(cluster.nodes[&leader].status().voters[&gone], "host-again:9092");
    // A voter's address can change.
    cluster.add_voter(leader, gone, "elsewhere:9092").await;
    assert_eq!(cluster.nodes[&leader].status().voters[&gone], "elsewhere:9092");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_is_in_progress_until_it_is_committed() {
    let cluster = Cluster::of([1, 2, 3]).await;
    let leader = cluster.leader().await;
    let (node, gone) = (&cluster.nodes[&leader], (1..=3).find(|id| *id != leader).expect("a follower"));
    cluster.write(vec![ids(1)]).await;
    let entries = node.status().last_log;
    cluster.network.isolate(leader, [1, 2, 3]);
    assert!(node.remove_voter(gone).await.is_err());
    // On a stalled machine, the leader can notice its isolation before it begins.
    assert_eq!(node.status().changing, node.status().last_log > entries);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_changes_are_rejected_with_a_reason() {
    let mut cluster = Cluster::of([1]).await;
    let node = cluster.nodes[&1].clone();
    assert_eq!(node.remove_voter(1).await, Err(ChangeError::LastVoter(1)));
    assert_eq!(node.remove_voter(5).await, Err(ChangeError::NotAVoter { node: 5, voters: vec![1] }));
    node.add_learner(4, "nowhere:1".to_owned()).await.expect("it may come later");
    assert_eq!(node.status().learners, [(4, "nowhere:1".to_owned())].into());
    cluster.write(vec![ids(1)]).await;
    node.remove_voter(4).await.expect("a learner can be forgotten");
    assert!(node.status().learners.is_empty());
    cluster.start(2).await;
    assert_eq!(
        cluster.nodes[&2].add_learner(3, String::new()).await,
        Err(ChangeError::Write(WriteError::NotLeader { leader: None }))
    );
    assert_eq!(
        cluster.nodes[&2].initialize(addresses([1, 3])).await,
        Err(ChangeError::Voters { node: 2, voters: vec![1, 3] })
    );
    assert_eq!(cluster.nodes[&2].status().role, RaftRole::Learner);
    node.initialize(addresses([1, 2])).await.expect("does nothing on a node that has begun");
    assert_eq!(node.status().voters, addresses([1]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_follows_without_a_vote_stays_a_learner() {
    let mut cluster = Cluster::of([1, 2, 3]).await;
    let leader = cluster.leader().await;
    // A node added while it is down stays a learner, and catches up when it starts.
    cluster.nodes[&leader].add_learner(4, "host-4:9092".to_owned()).await.expect("it may come later");
    cluster.write(vec![ids(1)]).await;
    cluster.start(4).await;
    cluster.agree(1).await;
    let status = cluster.nodes[&4].status();
    assert_eq!(status.role, RaftRole::Learner);
    assert_eq!(status.leader, Some(leader));
    cluster.add_voter(leader, 4, "host-4:9092").await;
    assert_eq!(cluster.nodes[&leader].status().voters.len(), 4);
}
