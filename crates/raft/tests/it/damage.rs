//! Torn files are truncated, and a node never starts on corrupt files.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crate::common::{Cluster, files, ids, large};
use bytes::Bytes;
use chronik_base::{BoxFuture, CallError, NodeId, Transport};
use chronik_raft::{RaftNode, RaftOptions, RaftStartError};
use tempfile::TempDir;

/// A network without other nodes.
struct NoTransport;

impl Transport for NoTransport {
    fn call(&self, to: NodeId, _: u8, _: Bytes, _: Duration) -> BoxFuture<Result<Bytes, CallError>> {
        Box::pin(async move { Err(CallError::UnknownNode(to)) })
    }
}

/// The directory of a single voter that wrote `commands` commands and was stopped.
async fn written(commands: usize, snapshot: bool) -> (TempDir, PathBuf) {
    let mut cluster = Cluster::of([1]).await;
    for nth in 0..commands {
        cluster.write(vec![large(10, nth)]).await;
    }
    if snapshot {
        cluster.nodes[&1].snapshot().await;
        crate::common::eventually("a snapshot is there", || cluster.nodes[&1].status().snapshot > 0).await;
        cluster.write(vec![ids(1)]).await;
    }
    cluster.stop(1).await;
    let path = cluster.path(1);
    (cluster.directory, path)
}

async fn start(path: &Path) -> Result<RaftNode, RaftStartError> {
    RaftNode::start(RaftOptions::new(1, path, Arc::new(NoTransport))).await
}

/// A copy of the directory, to be corrupted.
fn copy(path: &Path) -> TempDir {
    let directory = TempDir::new().expect("a temporary directory");
    for file in files(path, "") {
        fs::copy(&file, directory.path().join(file.file_name().expect("a name"))).expect("copied");
    }
    directory
}

/// The bytes without the preallocated zeros at the end.
fn used(bytes: &[u8]) -> usize {
    bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)
}

fn flip(path: &Path, position: usize) {
    let mut bytes = fs::read(path).expect("read");
    bytes[position] ^= 0x10;
    fs::write(path, bytes).expect("written");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_damaged_byte_of_vote_and_snapshot_is_found() {
    let (_directory, path) = written(2, true).await;
    for (name, every) in [("vote", 17), ("snapshot", 3)] {
        let length = fs::read(path.join(name)).expect("read").len();
        for position in (0..length.min(160)).chain((160..length).step_by(every)) {
            let copied = copy(&path);
            flip(&copied.path().join(name), position);
            let error = start(copied.path()).await.expect_err("it is damaged");
            let text = error.to_string();
            assert!(text.contains(&format!("/{name}")), "byte {position}: {text}");
            match error {
                RaftStartError::Foreign { .. } => assert!(position < 8, "byte {position}: {text}"),
                RaftStartError::Newer { known: 1, .. } => {
                    assert!((8..12).contains(&position), "{position}: {text}")
                }
                RaftStartError::Damaged { .. } => assert!(position >= 12, "byte {position}: {text}"),
                other => panic!("byte {position}: {other}"),
            }
        }
        for length in (1..length).step_by(every) {
            let copied = copy(&path);
            fs::File::options()
                .write(true)
                .open(copied.path().join(name))
                .and_then(|file| file.set_len(length as u64))
                .expect("cut");
            start(copied.path()).await.expect_err("it is cut short");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_vote_that_is_gone_is_taken_from_the_log() {
    let (_directory, path) = written(3, false).await;
    let term = start(&path).await.expect("it starts").status().term;
    for left in [None, Some(Vec::new()), Some(vec![0; 4096])] {
        let copied = copy(&path);
        let vote = copied.path().join("vote");
        match &left {
            None => fs::remove_file(vote).expect("removed"),
            Some(bytes) => fs::write(vote, bytes).expect("written"),
        }
        let node = start(copied.path()).await.expect("it starts");
        assert!(node.status().term >= term, "it votes in no term that is over");
        assert_eq!(node.image().offset(), 3);
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_damaged_byte_of_the_log_is_found() {
    let (_directory, path) = written(3, false).await;
    let log = files(&path, "log-").remove(0);
    let name = log.file_name().expect("a name").to_owned();
    let length = fs::read(&log).expect("read").len();
    for position in 0..used(&fs::read(&log).expect("read")) {
        let copied = copy(&path);
        flip(&copied.path().join(&name), position);
        // Corruption in the middle is self-evident. At the end it looks like a torn write, and only the commit hint
        // reveals it.
        let error = start(copied.path()).await.expect_err("it is damaged");
        assert!(error.to_string().contains("/log-"), "byte {position}: {error}");
        if let RaftStartError::Damaged { problem, .. } = &error {
            assert!(!problem.is_empty());
            assert!(error.to_string().contains("replace-a-node.md"), "it says what to do: {error}");
        }
    }
    // A failed start changes nothing.
    assert_eq!(fs::read(&log).expect("read").len(), length);
    start(&path).await.expect("the undamaged one starts");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_torn_tail_is_truncated_and_reported() {
    let (_directory, path) = written(3, false).await;
    let log = files(&path, "log-").remove(0);
    let name = log.file_name().expect("a name").to_owned();
    let mut whole = fs::read(&log).expect("read");
    whole.truncate(used(&whole));
    // A torn write leaves the start of a frame, and zeros where its bytes were not written.
    let frame = whole[whole.windows(4).rposition(|w| w == b"crf\x01").expect("a frame")..].to_vec();
    let half = [&frame[..frame.len() / 2], &[0; 5000]].concat();
    let tails =
        [vec![1], b"crf".to_vec(), b"crf\x01\0\0\0".to_vec(), frame[..frame.len() - 1].to_vec(), half];
    for tail in tails {
        let copied = copy(&path);
        let torn = copied.path().join(&name);
        fs::write(&torn, [whole.clone(), tail.clone()].concat()).expect("written");
        let node = start(copied.path()).await.expect("it starts");
        let truncation = node.truncation().cloned().expect("it is reported");
        assert_eq!((truncation.position, truncation.bytes), (whole.len() as u64, used(&tail) as u64));
        assert_eq!(node.image().offset(), 3);
        node.shutdown().await;
        assert!(fs::read(&torn).expect("read").starts_with(&whole));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_that_lost_its_end_or_its_beginning_is_found() {
    let (_directory, path) = written(3, false).await;
    let name = files(&path, "log-").remove(0).file_name().expect("a name").to_owned();
    let copied = copy(&path);
    fs::remove_file(copied.path().join(&name)).expect("removed");
    let error = start(copied.path()).await.expect_err("the log is gone").to_string();
    assert!(error.contains("the end of the log was lost"), "{error}");
    // A torn commit hint is ignored, and does not prevent the start.
    let copied = copy(&path);
    fs::write(copied.path().join("committed"), b"CHRONCMTtorn").expect("written");
    start(copied.path()).await.expect("it starts");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_directory_serves_one_node() {
    let (_directory, path) = written(1, false).await;
    let node = start(&path).await.expect("it starts");
    let error = start(&path).await.expect_err("it is in use");
    assert!(matches!(error, RaftStartError::InUse { .. }), "{error}");
    node.shutdown().await;
    start(&path).await.expect("it starts again");
}

#[tokio::test]
async fn invalid_options_are_rejected_with_a_reason() {
    let directory = TempDir::new().expect("a temporary directory");
    let mut options = RaftOptions::new(-1, directory.path(), Arc::new(NoTransport));
    let error = RaftNode::start(options).await.expect_err("a negative id").to_string();
    assert!(error.contains("node.id = -1"), "{error}");
    options = RaftOptions::new(1, directory.path(), Arc::new(NoTransport));
    options.timing.heartbeat = Duration::from_millis(300);
    let error = RaftNode::start(options).await.expect_err("too close").to_string();
    assert!(error.contains("quorum.election.timeout.ms = 400"), "{error}");
}
