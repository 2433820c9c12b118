//! Many remote reads at once, and a store or cache that does not respond. Opening a FIFO hangs as a dead mount does.

use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use chronik_base::ErrorCode;
use chronik_client::{Client, To};
use chronik_node_launcher::Signal;
use chronik_protocol::Str;
use chronik_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use chronik_protocol::messages::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use chronik_records::{BatchBuilder, BatchOptions};
use rustix::fs::{CWD, Mode, mkfifoat};
use serde_json::json;
use tempfile::TempDir;

use super::EARLIEST_LOCAL;
use crate::admin_commands::{column, expect};
use crate::common::Node;
use crate::fleet::wait_until;
use crate::log_dirs::{ok, with_client};

/// More than the threads of the blocking pool.
const PARTITIONS: i32 = 80;

/// Returns the error code and the offset of each partition.
async fn list_offsets(client: &Client, timestamp: i64, timeout_ms: i32) -> Vec<(i16, i64)> {
    let partition =
        |partition_index| ListOffsetsPartition { partition_index, timestamp, ..Default::default() };
    let topics = vec![ListOffsetsTopic {
        name: Str::from("events"),
        partitions: (0..PARTITIONS).map(partition).collect(),
    }];
    let request = ListOffsetsRequest { topics, timeout_ms, ..ListOffsetsRequest::default() };
    let response = client.send(To::Broker(1), &request).await.unwrap();
    response.topics[0].partitions.iter().map(|found| (found.error_code, found.offset)).collect()
}

/// Starts a node whose partitions each have one record, which is only remote.
fn start(folder: &Path) -> Node {
    let node = Node::start(&[
        &format!("--data-dir={}/data", folder.display()),
        &format!("--remote-storage-url=file://{}/bucket", folder.display()),
        "--remote-cache-disk-bytes=64MiB",
        "--remote-upload-interval-ms=200",
        "--checkpoint-interval-ms=200",
        "--log-retention-check-interval-ms=100",
    ]);
    ok(&node, &format!("topic create events -p {PARTITIONS}"));
    with_client(&node.bootstrap, async |client| {
        for partition in 0..PARTITIONS {
            let mut batch = BatchBuilder::new(BatchOptions::default());
            batch.append(UNIX_EPOCH.elapsed().unwrap().as_millis() as i64, None, Some(b"x"), &[]).unwrap();
            client
                .produce("events", partition, batch.finish().unwrap(), 1, Duration::from_secs(30))
                .await
                .unwrap();
        }
    });
    ok(&node, "topic alter events --set remote.storage.enable=true --set local.retention.ms=1");
    wait_until("the records are only remote", || {
        let starts =
            with_client(&node.bootstrap, async |client| list_offsets(client, EARLIEST_LOCAL, 0).await);
        starts == [(0, 1); PARTITIONS as usize]
    });
    node
}

fn assert_serves_and_stops(mut node: Node) {
    assert_eq!(node.send("GET", "/metrics", "", "").status, 200);
    node.signal(Signal::TERM);
    assert_eq!(node.wait(), Some(0));
}

fn hang_segments(path: &Path) {
    if path.extension().is_some_and(|extension| extension == "segment") {
        std::fs::remove_file(path).unwrap();
        mkfifoat(CWD, path, Mode::RWXU).unwrap();
    }
    std::fs::read_dir(path).into_iter().flatten().flatten().for_each(|entry| hang_segments(&entry.path()));
}

#[test]
fn a_share_group_starts_by_time_in_many_remote_partitions_although_the_cache_hangs() {
    let folder = TempDir::new().unwrap();
    let node = start(folder.path());
    // The cache numbers its files, so it works at first.
    for number in PARTITIONS..2 * PARTITIONS {
        mkfifoat(CWD, folder.path().join(format!("data/remote-cache/{number}")), Mode::RWXU).unwrap();
    }
    ok(&node, "group alter workers --set share.auto.offset.reset=by_duration:PT1H");
    let mut left = PARTITIONS as usize;
    wait_until("all records are delivered", || {
        left -= ok(&node, &format!("consume events --share-group workers --max {left}")).lines().count();
        left == 0
    });
    assert_serves_and_stops(node);
}

#[test]
fn local_sizes_say_that_they_omit_remote_records() {
    let folder = TempDir::new().unwrap();
    let node = start(folder.path());
    ok(&node, "topic create local");
    expect(&node, "topic size", 0, "1 topic has further records that are only in the object store");
    assert_eq!(column(&node, "topic size events local", "has_remote_records"), json!([true, false]));
    let [tiered, local] =
        ["events", "local"].map(|topic| node.send("GET", &format!("/v1/topics/{topic}"), "", "").json());
    assert_eq!(tiered["partition_details"][0]["local_start_offset"], 1);
    assert!(tiered["note"].is_string() && local["note"].is_null(), "{local}");
}

#[test]
fn a_store_that_hangs_delays_only_its_own_reads() {
    let folder = TempDir::new().unwrap();
    let node = start(folder.path());
    hang_segments(&folder.path().join("bucket"));
    with_client(&node.bootstrap, async |client| {
        let partition =
            |partition| FetchPartition { partition, partition_max_bytes: 1_000, ..Default::default() };
        let partitions = (0..PARTITIONS).map(partition).collect();
        let topics = vec![FetchTopic { topic: Str::from("events"), partitions, ..FetchTopic::default() }];
        let request = FetchRequest { topics, min_bytes: 1, ..FetchRequest::default() };
        let response = client.send_up_to(To::Broker(1), 12, |_| request).await.unwrap();
        assert!(response.responses[0].partitions.iter().all(|found| found.error_code == 0));
        let timed_out = (ErrorCode::RequestTimedOut.code(), -1);
        assert_eq!(list_offsets(client, 0, 100).await, [timed_out; PARTITIONS as usize]);
    });
    assert_serves_and_stops(node);
}
