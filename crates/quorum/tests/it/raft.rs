//! A quorum of three, with brokers that observe it.

use std::time::{Duration, Instant};

use crate::common::*;
use chronik_meta::{Command, MetaError};
use chronik_quorum::Quorum;

async fn three(net: &Net) -> Vec<Quorum> {
    let mut nodes = Vec::new();
    for node in 1..=3 {
        nodes.push(net.start(node, voters(&[1, 2, 3])).await);
    }
    all_ready(&nodes.iter().collect::<Vec<_>>()).await;
    nodes
}

fn leader(nodes: &[Quorum]) -> Option<usize> {
    nodes.iter().position(Quorum::is_leader)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_takes_changes() {
    let net = Net::new();
    let nodes = three(&net).await;
    let cluster = nodes[0].image().cluster_id();
    assert!(!cluster.is_zero());
    for (index, node) in nodes.iter().enumerate() {
        let name = format!("from-{index}");
        done(node, vec![topic(&name, index as u8 + 1, &[&[1, 2, 3]])]).await;
        assert!(node.image().topic(&name).is_some());
        assert_eq!(node.image().cluster_id(), cluster);
    }
    let four = net.start(4, observer(&[2, 3])).await;
    all_ready(&[&four]).await;
    done(&four, vec![topic("from-four", 9, &[&[4, 1]])]).await;
    let all: Vec<_> = nodes.iter().chain([&four]).collect();
    all_alike(&all).await;
    assert_eq!(four.leader(), leader(&nodes).map(|index| index as i32 + 1));
    assert_eq!(four.status().voters.len(), 3);
    let status = nodes[leader(&nodes).unwrap()].status();
    assert_eq!(status.sessions.len(), 4, "{status:?}");
    net.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn catch_up_includes_changes_seen_by_other_nodes() {
    let net = Net::new();
    let mut nodes = three(&net).await;
    nodes.push(net.start(4, observer(&[1, 2, 3])).await);
    all_ready(&nodes.iter().collect::<Vec<_>>()).await;
    for number in 0..60_usize {
        let name = format!("t{number}");
        done(&nodes[number % 4], vec![topic(&name, number as u8 + 1, &[&[1]])]).await;
        let other = &nodes[(number + 1 + number / 4 % 3) % 4];
        other.catch_up().await.unwrap();
        assert!(other.image().topic(&name).is_some(), "{name}");
    }
    net.close().await;
}

/// For example, the leader's own broker has many partitions to open. The others are faster.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_busy_leader_catches_up_with_changes_seen_by_other_nodes() {
    let net = Net::new();
    let nodes = three(&net).await;
    let four = net.start(4, observer(&[1, 2, 3])).await;
    all_ready(&[&four]).await;
    let at = leader(&nodes).unwrap();
    let follower = &nodes[(at + 1) % 3];
    net.keep_busy(at as i32 + 1);
    let mut changes = Vec::new();
    for (id, name) in [(1, "first"), (2, "second")] {
        let node = follower.clone();
        changes.push(tokio::spawn(async move { done(&node, vec![topic(name, id, &[&[1]])]).await }));
        until("another node has it", || follower.image().topic(name).is_some()).await;
    }
    // It gets its metadata from the leader.
    four.catch_up().await.unwrap();
    assert!(four.image().topic("second").is_some());
    for change in changes {
        change.await.unwrap();
    }
    net.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_leader_is_fenced_and_its_partitions_go_to_others_soon() {
    let net = Net::new();
    let nodes = three(&net).await;
    let four = net.start(4, observer(&[1, 2, 3])).await;
    all_ready(&[&four]).await;
    let first = leader(&nodes).unwrap() as i32 + 1;
    let others: Vec<i32> = (1..=3).filter(|id| *id != first).collect();
    done(&four, vec![topic("a", 1, &[&[first, others[0], others[1]]])]).await;
    let begun = Instant::now();
    net.kill(first, true).await;
    let left: Vec<Quorum> = others.iter().map(|id| net.quorum(*id)).collect();
    until("another node leads the partition, and the observer knows", || {
        let image = four.image();
        let leads = leader_of(&image, "a", 0);
        leads != first && leads != -1 && image.broker(first).unwrap().fenced
    })
    .await;
    println!("failover took {:?}", begun.elapsed());
    assert!(!four.image().partition("a", 0).unwrap().isr.contains(&first));
    done(&four, vec![topic("b", 2, &[&[4]])]).await;
    all_alike(&[&left[0], &left[1], &four]).await;

    // It comes back with its old data, and catches up.
    let how = How { cluster_id: Some(four.image().cluster_id()), ..How::new(first) };
    let back = net.start_as(first, voters(&[1, 2, 3]), how).await;
    all_ready(&[&back]).await;
    all_alike(&[&left[0], &left[1], &four, &back]).await;
    net.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_unknown_to_an_earlier_version_are_not_written() {
    let net = Net::new();
    // These nodes register as the first release does.
    let nodes = three(&net).await;
    all_alike(&nodes.iter().collect::<Vec<_>>()).await;
    let written = |node: &Quorum| node.status().raft.unwrap().last_log;
    let before = written(&nodes[leader(&nodes).unwrap()]);
    for node in &nodes {
        let results = node.commit(vec![Command::CreateAcls { acls: Vec::new() }]).await;
        assert!(
            matches!(&results[..], [Err(error)] if error.to_string().contains("earlier version")),
            "{results:?}"
        );
    }
    assert_eq!(written(&nodes[leader(&nodes).unwrap()]), before);
    net.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_silent_leader_is_replaced_and_learns_of_it() {
    let net = Net::new();
    let nodes = three(&net).await;
    let first = leader(&nodes).unwrap();
    let first_id = first as i32 + 1;
    let second = (first + 1) % 3;
    done(&nodes[second], vec![topic("a", 1, &[&[first_id, second as i32 + 1]])]).await;
    net.isolate(first_id);
    until("it knows that it may be voted out", || nodes[first].is_isolated(net.now_ms())).await;
    assert!(!nodes[second].is_isolated(net.now_ms()));
    // A change submitted meanwhile is applied by the next leader.
    let results = nodes[second].commit(vec![topic("b", 2, &[&[second as i32 + 1]])]).await;
    assert!(results[0].is_ok(), "{results:?}");
    assert!(!nodes[first].is_leader());
    until("its partition has another leader", || {
        leader_of(&nodes[second].image(), "a", 0) == second as i32 + 1
    })
    .await;
    let refused = nodes[first].commit(vec![topic("c", 3, &[&[first_id]])]).await;
    assert!(matches!(refused[..], [Err(MetaError::NoQuorum | MetaError::TimedOut { .. })]), "{refused:?}");
    net.heal();
    until("it is let in again", || nodes[first].not_ready().is_none()).await;
    until("it hears of the others again", || !nodes[first].is_isolated(net.now_ms())).await;
    all_alike(&nodes.iter().collect::<Vec<_>>()).await;
    net.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_partitioned_from_the_leader_learns_that_it_is_fenced() {
    let net = Net::new();
    let nodes = three(&net).await;
    let first = leader(&nodes).unwrap();
    let (severed, third) = ((first + 1) % 3, (first + 2) % 3);
    let ids = [first, severed, third].map(|index| index as i32 + 1);
    done(&nodes[first], vec![topic("a", 1, &[&[ids[1], ids[2]]])]).await;
    all_alike(&nodes.iter().collect::<Vec<_>>()).await;
    net.sever(ids[0], ids[1]);
    until("it knows that its partition has another leader", || {
        leader_of(&nodes[severed].image(), "a", 0) == ids[2]
    })
    .await;
    assert!(nodes[severed].image().broker(ids[1]).unwrap().fenced);
    assert!(nodes[third].status().observers.is_empty());
    done(&nodes[first], vec![topic("b", 2, &[&[ids[0]]])]).await;
    until("it knows of a new topic", || nodes[severed].image().topic("b").is_some()).await;
    net.heal();
    until("it is let in again", || nodes[severed].not_ready().is_none()).await;
    done(&nodes[severed], vec![topic("c", 3, &[&[ids[1]]])]).await;
    all_alike(&nodes.iter().collect::<Vec<_>>()).await;
    // Its owner saw every change once, in order.
    let seen = net.changes(ids[1]);
    assert!(seen.iter().zip(seen.iter().skip(1)).all(|(one, next)| one.after == next.before), "{seen:?}");
    net.close().await;
}

/// Simulates a slow disk: Raft reports a commit to a voter only after the voter has fsynced the entry.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metadata_push_reaches_a_voter_before_raft_does() {
    let net = Net::new();
    let nodes = three(&net).await;
    let begun = Instant::now();
    for number in 1.. {
        assert!(begun.elapsed() < LONG, "it hears of nothing");
        until("a leader is elected", || leader(&nodes).is_some()).await;
        let Some(first) = leader(&nodes) else { continue };
        let late = (first + 1) % 3;
        let ids = [first, late, (first + 2) % 3].map(|index| index as i32 + 1);
        net.lose_calls(ids[0], ids[1], 2);
        // The third voter would also deliver the change after a while.
        net.sever(ids[1], ids[2]);
        let name = format!("t{number}");
        // On a busy machine, nodes may consider the leader dead meanwhile. Then nothing may be committed, or this node
        // stops following it.
        let made = nodes[first].commit(vec![topic(&name, number, &[&[ids[0]]])]).await;
        let has_seen = || nodes[late].image().topic(&name).is_some();
        if made.iter().all(Result::is_ok) {
            until("it has heard, or gives up", || has_seen() || nodes[late].leader().is_none()).await;
        }
        let is_done = has_seen() && nodes[first].is_leader();
        net.heal();
        if is_done {
            break;
        }
        all_alike(&nodes.iter().collect::<Vec<_>>()).await;
    }
    net.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_majority_changes_are_refused_soon_and_reads_go_on() {
    let net = Net::new();
    let nodes = three(&net).await;
    let four = net.start(4, observer(&[1, 2, 3])).await;
    all_ready(&[&four]).await;
    done(&four, vec![topic("a", 1, &[&[1, 2, 3]])]).await;
    all_alike(&[&nodes[0], &four]).await;
    net.kill(2, true).await;
    net.kill(3, true).await;
    for node in [&nodes[0], &four] {
        let begun = Instant::now();
        let refused = node.commit(vec![topic("b", 2, &[&[1]])]).await;
        assert!(
            matches!(refused[..], [Err(MetaError::NoQuorum | MetaError::TimedOut { .. })]),
            "{refused:?}"
        );
        assert!(begun.elapsed().as_secs() < 10, "{:?}", begun.elapsed());
        assert!(node.image().topic("a").is_some());
    }
    assert!(!nodes[0].is_isolated(net.now_ms()), "no other voter is running");
    until("no leader is known", || nodes[0].leader().is_none() && four.leader().is_none()).await;
    until("it is known for long enough", || nodes[0].status().leaderless_ms.is_some_and(|ms| ms > 2000))
        .await;
    until("the observer knows, too", || four.status().leaderless_ms.is_some_and(|ms| ms > 2000)).await;
    for node in [&nodes[0], &four] {
        let begun = Instant::now();
        let refused = node.commit(vec![topic("c", 3, &[&[1]])]).await;
        assert_eq!(refused, [Err(MetaError::NoQuorum)]);
        assert!(begun.elapsed().as_millis() < 500, "{:?}", begun.elapsed());
    }

    // With a second voter it goes on.
    let how = How { cluster_id: Some(four.image().cluster_id()), ..How::new(2) };
    let two = net.start_as(2, voters(&[1, 2, 3]), how).await;
    all_ready(&[&two, &four]).await;
    done(&four, vec![topic("d", 4, &[&[1]])]).await;
    all_alike(&[&nodes[0], &two, &four]).await;
    net.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_observer_may_vote_and_a_voter_may_observe() {
    let net = Net::new();
    let nodes = three(&net).await;
    let cluster = nodes[0].image().cluster_id();
    let four = net.start(4, observer(&[1])).await;
    all_ready(&[&four]).await;
    let adding = {
        let any = nodes[0].clone();
        tokio::spawn(async move { any.add_voter(4, address(4)).await })
    };
    until("node 4 is instructed to restart", || {
        net.restarts()
            .iter()
            .any(|(node, restart)| *node == 4 && matches!(restart, chronik_quorum::Restart::Vote { .. }))
    })
    .await;
    net.kill(4, false).await;
    let how = How { cluster_id: Some(cluster), ..How::new(4) };
    let four = net.start_as(4, voters(&[1, 2, 3, 4]), how).await;
    adding.await.unwrap().unwrap();
    all_ready(&[&four]).await;
    assert_eq!(four.status().voters.len(), 4);

    let removed = leader(&nodes).map_or(1, |index| (index as i32 + 1) % 3 + 1);
    four.remove_voter(removed).await.unwrap();
    let notified = || {
        net.restarts().into_iter().find_map(|(node, restart)| match restart {
            chronik_quorum::Restart::Observe { sources } if node == removed => Some(sources),
            _ => None,
        })
    };
    until("it is instructed to restart as an observer", || notified().is_some()).await;
    let others = (1..=4).filter(|node| *node != removed);
    assert_eq!(notified().unwrap(), others.map(|node| (node, address(node))).collect::<Vec<_>>());
    net.kill(removed, false).await;
    let how = How { cluster_id: Some(cluster), ..How::new(removed) };
    let observing = net.start_as(removed, observer(&[4]), how).await;
    all_ready(&[&observing]).await;
    done(&observing, vec![topic("a", 1, &[&[4]])]).await;
    all_alike(&[&four, &observing]).await;
    assert_eq!(four.status().voters.len(), 3);
    net.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_that_was_removed_while_it_was_away_observes() {
    let net = Net::new();
    let nodes = three(&net).await;
    let cluster = nodes[0].image().cluster_id();
    let at = leader(&nodes).unwrap();
    let (leads, removed) = (nodes[at].clone(), (at as i32 + 1) % 3 + 1);
    drop(nodes);
    net.kill(removed, true).await;
    leads.remove_voter(removed).await.unwrap();
    let how = How { cluster_id: Some(cluster), ..How::new(removed) };
    let back = net.start_as(removed, voters(&[1, 2, 3]), how).await;
    until("it finds out", || {
        net.restarts().iter().any(|(node, restart)| {
            *node == removed && matches!(restart, chronik_quorum::Restart::Observe { .. })
        })
    })
    .await;
    net.kill(removed, false).await;
    drop(back);
    let back = net.start_as(removed, observer(&[1, 2, 3]), how).await;
    all_ready(&[&back]).await;
    assert!(!net.dir(removed).join("raft").exists(), "its old vote counts for nothing");
    net.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_to_get_a_vote_waits_for_a_leader_that_does_not_reach_it() {
    let net = Net::new();
    let nodes = three(&net).await;
    let cluster = nodes[0].image().cluster_id();
    let at = leader(&nodes).unwrap();
    let (leads, id) = (nodes[at].clone(), at as i32 + 1);
    drop(nodes);
    let four = net.start(4, observer(&[1])).await;
    all_ready(&[&four]).await;
    let adding = tokio::spawn(async move { leads.add_voter(4, address(4)).await });
    until("node 4 is instructed to restart", || !net.restarts().is_empty()).await;
    net.kill(4, false).await;
    drop(four);
    // The leader gets no log acknowledgement from the node, so it does not promote it yet.
    for kind in [2, 3] {
        net.lose_responses(id, 4, kind);
    }
    let how = How { cluster_id: Some(cluster), ..How::new(4) };
    let four = net.start_as(4, voters(&[1, 2, 3, 4]), how).await;
    until("the leader speaks to it", || four.leader().is_some()).await;
    net.sever(id, 4);
    tokio::time::sleep(Duration::from_secs(7)).await;
    assert_eq!(net.restarts().len(), 1, "{:?}", net.restarts());
    adding.abort();
    net.close().await;
}

/// It is unreachable until its new address is registered, so no leader contacts it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_that_has_moved_registers() {
    let net = Net::new();
    let nodes = three(&net).await;
    let cluster = nodes[0].image().cluster_id();
    let at = leader(&nodes).unwrap();
    let (leads, moved) = (nodes[at].clone(), (at as i32 + 1) % 3 + 1);
    drop(nodes);
    let process = || leads.image().broker(moved).map(|broker| broker.incarnation);
    let before = process();
    net.kill(moved, true).await;
    net.move_away(moved);
    let how = How { cluster_id: Some(cluster), port: 9093, ..How::new(moved) };
    let back = net.start_as(moved, voters(&[1, 2, 3]), how).await;
    until("the leader knows where it is", || process() != before).await;
    // So do joining nodes, which contact the voters first.
    let voters = leads.status().voters;
    assert!(voters.iter().any(|voter| voter.address == format!("10.0.0.{moved}:9093")), "{voters:?}");
    net.heal();
    all_ready(&[&back]).await;
    net.close().await;
}

/// It was started with the same settings too, and so gives the same address.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_of_a_voter_does_not_replace_it() {
    let net = Net::new();
    let nodes = three(&net).await;
    let cluster = nodes[0].image().cluster_id();
    let copied = (leader(&nodes).unwrap() as i32 + 1) % 3 + 1;
    drop(nodes);
    net.kill(copied, true).await;
    let elsewhere = Net::new();
    let (from, to) = (net.dir(copied).join("raft"), elsewhere.dir(copied).join("raft"));
    std::fs::create_dir(&to).unwrap();
    for file in std::fs::read_dir(from).unwrap() {
        let file = file.unwrap();
        std::fs::copy(file.path(), to.join(file.file_name())).unwrap();
    }
    let mut how = How { cluster_id: Some(cluster), ..How::new(copied) };
    let original = net.start_as(copied, voters(&[1, 2, 3]), how).await;
    all_ready(&[&original]).await;
    let epoch = original.broker_epoch();
    how.timing.no_leader = Duration::from_millis(100);
    let copy = elsewhere.start_beside(&net, copied, voters(&[1, 2, 3]), how).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(original.broker_epoch(), epoch);
    assert_eq!(copy.broker_epoch(), None);
    copy.close().await;
    net.close().await;
}

/// The only voter must both add the new voter and unfence it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quorum_of_one_gets_another_voter() {
    let net = Net::new();
    let one = net.start(1, voters(&[1])).await;
    all_ready(&[&one]).await;
    let two = net.start(2, observer(&[1])).await;
    all_ready(&[&two]).await;
    let cluster = one.image().cluster_id();
    let adding = {
        let one = one.clone();
        tokio::spawn(async move { one.add_voter(2, address(2)).await })
    };
    until("node 2 is instructed to restart", || !net.restarts().is_empty()).await;
    net.kill(2, false).await;
    drop(two);
    let how = How { cluster_id: Some(cluster), ..How::new(2) };
    let two = net.start_as(2, voters(&[1, 2]), how).await;
    tokio::time::timeout(LONG, adding).await.expect("it gets its vote").unwrap().unwrap();
    all_ready(&[&two]).await;
    assert_eq!(one.status().voters.len(), 2);
    net.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_with_a_new_disk_gets_everything_again() {
    let net = Net::new();
    let nodes = three(&net).await;
    let any = &nodes[leader(&nodes).unwrap()];
    let wiped = (leader(&nodes).unwrap() as i32 + 1) % 3 + 1;
    done(any, vec![topic("a", 1, &[&[1, 2, 3]])]).await;
    all_alike(&nodes.iter().collect::<Vec<_>>()).await;
    net.kill(wiped, true).await;
    net.wipe(wiped);
    let back = net.start_as(wiped, voters(&[1, 2, 3]), How { directory: 77, ..How::new(wiped) }).await;
    all_ready(&[&back]).await;
    all_alike(&[any, &back]).await;
    let image = any.image();
    let partition = image.partition("a", 0).unwrap();
    until("it votes again", || any.status().voters.len() == 3).await;
    assert!(!partition.isr.contains(&wiped), "what its old disk held counts for nothing: {partition:?}");
    net.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_with_a_new_disk_votes_again_though_the_leader_that_let_it_in_is_gone() {
    let net = Net::new();
    let all = [1, 2, 3, 4, 5];
    let mut nodes = Vec::new();
    for node in all {
        nodes.push(net.start(node, voters(&all)).await);
    }
    all_ready(&nodes.iter().collect::<Vec<_>>()).await;
    let gone = leader(&nodes).unwrap() as i32 + 1;
    let wiped = gone % 5 + 1;
    net.kill(wiped, true).await;
    net.wipe(wiped);
    // The leader waits until the node has the log, but never learns that it does: the responses to its append and
    // snapshot calls are lost.
    for kind in [2, 3] {
        net.lose_responses(gone, wiped, kind);
    }
    let back = net.start_as(wiped, voters(&all), How { directory: 77, ..How::new(wiped) }).await;
    until("the leader has let it in", || back.leader() == Some(gone)).await;
    // The other voters have seen that too.
    tokio::time::sleep(Duration::from_millis(500)).await;
    net.kill(gone, true).await;
    let stays = net.quorum(wiped % 5 + 1);
    until("it votes again", || stays.status().voters.iter().any(|voter| voter.node == wiped)).await;
    net.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_two_voters_gets_everything_again() {
    let net = Net::new();
    let one = net.start(1, voters(&[1, 2])).await;
    let two = net.start(2, voters(&[1, 2])).await;
    all_ready(&[&one, &two]).await;
    done(&one, vec![topic("a", 1, &[&[1, 2]])]).await;
    all_alike(&[&one, &two]).await;
    // The leader loses the other voter, and can commit nothing until that one returns.
    let (stays, wiped) = if one.is_leader() { (one, 2) } else { (two, 1) };
    net.kill(wiped, true).await;
    net.wipe(wiped);
    let back = net.start_as(wiped, voters(&[1, 2]), How { directory: 77, ..How::new(wiped) }).await;
    all_ready(&[&stays, &back]).await;
    assert!(back.image().topic("a").is_some());
    done(&back, vec![topic("b", 2, &[&[1, 2]])]).await;
    all_alike(&[&stays, &back]).await;
    net.close().await;
}
