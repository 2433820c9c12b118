//! A full disk: a voter waits for space, loses nothing, and can be stopped.

use std::fs;
use std::io::Read;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use crate::common::{Cluster, TIMEOUT, addresses, eventually, ids, large};
use chronik_node_launcher::{can_mount_or_skip, in_mount_namespace};
use chronik_raft::WriteError;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_waits_for_room_and_loses_nothing() {
    if !can_mount_or_skip() {
        return;
    }
    // A child process keeps a small file system mounted until its input closes. The test reaches it through /proc.
    let mount_point = tempfile::tempdir().expect("a directory");
    let mut mount = in_mount_namespace("mount -t tmpfs -o size=3m none \"$0\" && echo && exec cat");
    mount.arg(mount_point.path()).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = mount.spawn().expect("unshare starts");
    child.stdout.as_mut().expect("a pipe").read_exact(&mut [0]).expect("it is mounted");
    let disk = PathBuf::from(format!("/proc/{}/root{}", child.id(), mount_point.path().display()));
    fill_and_relieve(&disk).await;
    child.wait().expect("it exits");
}

async fn fill_and_relieve(disk: &Path) {
    let filler = disk.join("filler");
    fs::write(&filler, vec![1; 1_500_000]).expect("it fits");
    let mut cluster = Cluster::empty(|options| options.timing.write_timeout = Duration::from_secs(2));
    cluster.directory = tempfile::tempdir_in(disk).expect("a directory");
    cluster.start(1).await;
    cluster.nodes[&1].initialize(addresses([1])).await.expect("begins");
    cluster.leader().await;
    let mut written = 0;
    let refused = loop {
        match cluster.nodes[&1].write(vec![large(100_000, written as usize)]).await {
            Ok(_) => written += 1,
            Err(error) => break error,
        }
        assert!(written < 100, "the disk is not small");
    };
    assert!(matches!(refused, WriteError::TimedOut { .. }), "{refused:?}");
    assert_eq!(cluster.nodes[&1].status().problem, None, "it waits, and has not stopped");
    fs::remove_file(&filler).expect("removed");
    cluster.write(vec![ids(1)]).await;
    // The write with an unknown outcome was committed once there was space.
    let expected = written + 2;
    assert_eq!(cluster.nodes[&1].image().offset(), expected);
    cluster.kill(1);
    cluster.start(1).await;
    cluster.leader().await;
    assert_eq!(cluster.nodes[&1].image().offset(), expected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_that_waits_for_room_can_be_stopped() {
    let mut cluster = Cluster::empty(|_| {});
    cluster.start(1).await;
    // The file for its first vote rejects writes, as on a full disk.
    symlink("/dev/full", cluster.path(1).join("vote.new")).expect("a link");
    let node = cluster.nodes[&1].clone();
    tokio::spawn(async move { node.initialize(addresses([1])).await });
    // It votes for itself as soon as its log has begun.
    eventually("the log has begun", || cluster.nodes[&1].is_initialized()).await;
    let stopped = tokio::time::timeout(TIMEOUT, cluster.stop(1)).await;
    assert!(stopped.is_ok(), "it hangs waiting for disk space");
}
