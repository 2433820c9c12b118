//! Concurrent changes to the same resources: each is applied exactly once, and none undoes another.

use crate::common::*;
use chronik_base::{ErrorCode, NodeId};
use chronik_meta::{Command, Image, Results};
use chronik_quorum::{Quorum, QuorumMode, kind};
use tokio::task::JoinHandle;

/// The settings of a topic become `value`.
fn note(topic: u8, value: &str) -> Command {
    let changes = vec![("note".to_owned(), Some(value.to_owned()))];
    Command::AlterTopicConfigs { topic: topic_id(topic), changes }
}

fn noted(image: &Image, topic: u8) -> Option<&str> {
    image.topic_by_id(&topic_id(topic))?.configs.get("note").map(String::as_str)
}

fn delete(topic: u8) -> Command {
    Command::DeleteTopic { id: topic_id(topic) }
}

/// A node whose submission timeout outlasts the test.
fn long_timeout(node: NodeId) -> How {
    let mut how = How::new(node);
    (how.timing.request, how.timing.no_leader) = (LONG, LONG);
    how
}

/// The topics that a node changes: one has settings, one is deleted and made again, one is new.
fn topics_of(node: NodeId) -> [u8; 4] {
    [0, 1, 2, 3].map(|number| 10 * node as u8 + number)
}

/// `submitter` changes settings and topics, and the responses of `leader` are lost. Then `other` changes the same ones.
async fn change_with_lost_response(
    net: &Net,
    submitter: &Quorum,
    leader: &Quorum,
    other: &Quorum,
) -> JoinHandle<Results> {
    let (from, to) = (submitter.status().node, leader.status().node);
    let [settings, old, again, new] = topics_of(from);
    let create = |name: &str, id| topic(&format!("{name}-{from}"), id, &[&[from]]);
    done(submitter, vec![create("settings", settings), create("old", old)]).await;
    net.lose_responses(from, to, kind::SUBMIT);
    let (node, changes) = (submitter.clone(), vec![note(settings, "mine"), create("new", new), delete(old)]);
    let submitting = tokio::spawn(async move { node.commit(changes).await });
    until("it is carried out", || {
        let image = other.image();
        noted(&image, settings) == Some("mine") && image.topic_by_id(&topic_id(old)).is_none()
    })
    .await;
    done(other, vec![note(settings, "theirs"), delete(new), create("old", again)]).await;
    // If it needed a snapshot from the next leader, it could not determine which commands were applied.
    until("it has heard of that", || submitter.image().topic_by_id(&topic_id(again)).is_some()).await;
    submitting
}

/// The requests are reported as done, and the other node's later changes are intact.
async fn stays_as_the_other_one_left_it(submitting: JoinHandle<Results>, submitter: &Quorum) {
    let results = tokio::time::timeout(LONG, submitting).await.unwrap().unwrap();
    assert!(results.len() == 3 && results.iter().all(Result::is_ok), "{results:?}");
    let (image, [settings, _, again, new]) = (submitter.image(), topics_of(submitter.status().node));
    assert_eq!(noted(&image, settings), Some("theirs"));
    assert!(image.topic_by_id(&topic_id(new)).is_none());
    assert!(image.topic_by_id(&topic_id(again)).is_some());
}

/// Two of the submitters are voters, and one of them is the next leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_next_leader_repeats_nothing() {
    let net = Net::new();
    let mut nodes = Vec::new();
    for node in 1..=5 {
        let mode = if node <= 3 { voters(&[1, 2, 3]) } else { observer(&[1, 2, 3]) };
        nodes.push(net.start_as(node, mode, long_timeout(node)).await);
    }
    all_ready(&nodes.iter().collect::<Vec<_>>()).await;
    let mut leads = None;
    until("all know the leader", || {
        leads = nodes.iter().position(Quorum::is_leader);
        leads.is_some_and(|at| nodes.iter().all(|node| node.leader() == Some(nodes[at].status().node)))
    })
    .await;
    let (leader, other) = (nodes.remove(leads.unwrap()), nodes.pop().unwrap());
    let mut submitting = Vec::new();
    for submitter in &nodes {
        submitting.push(change_with_lost_response(&net, submitter, &leader, &other).await);
    }
    net.kill(leader.status().node, true).await;
    for (submitting, submitter) in submitting.into_iter().zip(&nodes) {
        stays_as_the_other_one_left_it(submitting, submitter).await;
    }
    net.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_that_starts_again_repeats_nothing() {
    let net = Net::new();
    let one = net.start(1, QuorumMode::Single).await;
    let two = net.start_as(2, observer(&[1]), long_timeout(2)).await;
    all_ready(&[&two]).await;
    let submitting = change_with_lost_response(&net, &two, &one, &one).await;
    let cluster = one.image().cluster_id();
    net.kill(1, true).await;
    net.heal();
    let one = net.start_as(1, QuorumMode::Single, How { cluster_id: Some(cluster), ..How::new(1) }).await;
    stays_as_the_other_one_left_it(submitting, &two).await;
    all_alike(&[&one, &two]).await;
    net.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrently_changed_settings_are_recomputed() {
    let net = Net::new();
    let one = net.start(1, QuorumMode::Single).await;
    let two = net.start(2, observer(&[1])).await;
    all_ready(&[&two]).await;
    done(&one, vec![topic("t", 1, &[&[1]])]).await;
    two.catch_up().await.unwrap();
    let seen = two.image();
    done(&one, vec![one.image().bind(note(1, "first"))]).await;
    for node in [&one, &two] {
        let refused = node.commit(vec![seen.bind(note(1, "second"))]).await.remove(0).unwrap_err();
        assert_eq!(refused.code(), ErrorCode::InvalidUpdateVersion, "{refused}");
    }
    assert_eq!(noted(&two.image(), 1), Some("first"));
    two.catch_up().await.unwrap();
    done(&two, vec![two.image().bind(note(1, "second"))]).await;
    assert_eq!(two.image().topic("t").unwrap().configs.len(), 1, "what it was based on is no setting");
    net.close().await;
}

/// Appends a word to a list setting, retrying on conflicts.
async fn add(node: Quorum, word: String) {
    loop {
        node.catch_up().await.unwrap();
        let image = node.image();
        let longer = noted(&image, 1).map_or(word.clone(), |list| format!("{list} {word}"));
        let Err(error) = node.commit(vec![image.bind(note(1, &longer))]).await.remove(0) else { return };
        assert_eq!(error.code(), ErrorCode::InvalidUpdateVersion, "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_appends_to_a_list_setting_are_all_kept() {
    let net = Net::new();
    let mut nodes = Vec::new();
    for node in 1..=3 {
        nodes.push(net.start_as(node, voters(&[1, 2, 3]), long_timeout(node)).await);
    }
    all_ready(&nodes.iter().collect::<Vec<_>>()).await;
    done(&nodes[0], vec![topic("t", 1, &[&[1]])]).await;
    let words: Vec<String> = (10..34).map(|word| word.to_string()).collect();
    let begin = |(word, node): (&String, &Quorum)| tokio::spawn(add(node.clone(), word.clone()));
    let adding: Vec<_> = words.iter().zip(nodes.iter().cycle()).map(begin).collect();
    for added in adding {
        added.await.unwrap();
    }
    nodes[0].catch_up().await.unwrap();
    let image = nodes[0].image();
    let mut there: Vec<&str> = noted(&image, 1).unwrap().split(' ').collect();
    there.sort_unstable();
    assert_eq!(there, words);
    net.close().await;
}
